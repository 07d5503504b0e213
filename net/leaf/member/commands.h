/* The member's end of LEAF_COMMANDS (../wire/commands.h): it runs the commands that a leaf forwards, in one session for each client. */
#ifndef ANNEAL_NET_LEAF_MEMBER_COMMANDS_H
#define ANNEAL_NET_LEAF_MEMBER_COMMANDS_H

#include "net/leaf/member/leaves.h"

extern const struct member_service commands_member_service;

#define SERVED_COUNTS(X)                                                                                                                   \
    X(leaves_commands, COUNTER, COUNT, "commands and transactions that this node has run for clients of leaves")                           \
    X(leaves_serving_threads, GAUGE, COUNT, "client threads that have run commands for clients of leaves")                                 \
    X(leaves_clients, GAUGE, COUNT, "clients of leaves that have a session on this node")
struct served_counts {
    SERVED_COUNTS(METRIC_FIELD)
};
extern const struct metric_table served_metrics;
struct served_counts served_counts(const struct host *h); /* any thread */

#endif
