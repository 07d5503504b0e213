/* Prefetches the keys of commands further down a pipeline, so that their cache misses overlap.
 *
 * The second argument of each command is taken for its key. Its hash and shard are computed here, and reused when the command runs. A
 * second argument that is not a key costs a little time, and changes no result. */
#ifndef ANNEAL_NET_SERVER_PIPELINE_H
#define ANNEAL_NET_SERVER_PIPELINE_H

#include "net/engine/command.h"

#define PIPELINE_AHEAD 16u /* commands whose keys are prefetched together */

/* Points into the query, which must not move while the pipeline is used. */
struct pipeline {
    size_t upto; /* the query was read ahead up to this offset */
    size_t count, next;
    bool writes; /* false: the commands only read */
    bool needs_values; /* all of them do, so those on an SSD are read together */
    const uint8_t *keys[PIPELINE_AHEAD]; /* in the query; refs has their stored names */
    struct key_ref refs[PIPELINE_AHEAD];
    uint32_t shards[PIPELINE_AHEAD];
};

/* Leaves the arrays uninitialised, since clearing them would cost more than a command. */
static inline void pipeline_init(struct pipeline *p) {
    p->upto = p->count = p->next = 0;
    p->writes = true;
    p->needs_values = false;
}
/* Notes the key of a command that is still to run. The pipeline must have fewer than PIPELINE_AHEAD. */
void pipeline_add(struct pipeline *p, struct session *s, struct bytes key);
/* Prefetches the keys that were noted. Locks their shards, one at a time. */
void pipeline_fetch(const struct pipeline *p, struct node *node);
/* Gives the call the hash and shard of its first key, if they were computed. Calls must come in the order of the query. */
void pipeline_take(struct pipeline *p, struct call *call);

#endif
