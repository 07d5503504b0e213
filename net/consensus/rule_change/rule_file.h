/* The file anneal-rule has the last rule that this node has learned from the voters. After a restart, its options may name fewer keys. It
 * would then treat the others as merged until it reaches a voter. */
#ifndef ANNEAL_NET_CONSENSUS_RULE_CHANGE_RULE_FILE_H
#define ANNEAL_NET_CONSENSUS_RULE_CHANGE_RULE_FILE_H

#include "net/clients/host.h"

void rule_file_read(struct host *h); /* after the node has opened its dir, and before it serves clients */

/* Starts as {0}. */
struct rule_file {
    uint64_t hash; /* of the content that was last written */
    bool has_failed;
};
bool rule_file_follow(struct rule_file *f, struct host *h); /* writes the rule if it is new. False: call again later */

#endif
