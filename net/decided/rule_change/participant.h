/* A node's part in a change of the rule: it runs the leader's requests on its merged keys, in order. Every node has one.
 *
 * The requests (net/routing/transfer/requests.h) come on STREAM_RULE.
 *
 *   answer := status token keys bytes order text       order: a hash of the database order. text: an error, or the result */
#ifndef ANNEAL_NET_DECIDED_RULE_CHANGE_PARTICIPANT_H
#define ANNEAL_NET_DECIDED_RULE_CHANGE_PARTICIPANT_H

#include "net/clients/host.h"
#include "net/node/mailbox.h"
#include "net/routing/transfer/requests.h"

enum rule_request {
    /* text: lineage, and the rule to work by; number: 1. Answers with the keys in memory that will leave, and
     * with the node's maxmemory and slots. */
    RULE_JOIN,
    RULE_FENCE, /* number: of a logged rule, or 0. Waits until all commands follow it. The token covers the writes before that */
    RULE_AWAIT, /* text: tokens, whose writes the node waits for */
    RULE_CLEAR, /* number: as for PULL. Deletes copies that the rule does not want */
    RULE_PULL,  /* number: 1 if unreachable values may be skipped. Answers with a batch (keys.h), and the keys and cold bytes so far */
    RULE_PUSH,  /* text: a batch to write */
    RULE_HOLD,  /* AWAIT, and then waits until the writes are as durable as this node makes any */
    RULE_REQUESTS
};
/* PENDING is no answer yet, but shows that a long request makes progress. MORE: a further PULL brings further keys. */
enum rule_status { RULE_FAILED, RULE_PENDING, RULE_MORE, RULE_DONE };

struct rule_participant *rule_participant_new(struct host *host);
void rule_participant_free(struct rule_participant *p);
void rule_participant_note_rule(void *participant); /* the node has a new rule. Any thread, with any locks held */

/* The node's tick steps the participant, until a thread of its own takes over by giving its waker. */
void rule_participant_tick(struct rule_participant *p);
void rule_participant_wake_by(struct rule_participant *p, struct waker waker);
int64_t rule_participant_step(struct rule_participant *p); /* returns when to call again */

/* The file anneal-rule has the last rule that this node has learned from the voters. After a restart, its options may name fewer keys. It
 * would then treat the others as merged until it reaches a voter. */
void rule_file_read(struct host *h); /* after the node has opened its dir, and before it serves clients */

#endif
