/* The nodes that are ready, for the commands by which clients find one: SENTINEL and CLUSTER. */
#ifndef ANNEAL_NET_COMMANDS_ADMIN_SURVEY_H
#define ANNEAL_NET_COMMANDS_ADMIN_SURVEY_H

#include "net/clients/sentinel.h"
#include "net/commands/engine/command.h"

#define SURVEY_ID_BYTES 41

struct survey {
    struct buf list;
    struct sentinel_node *nodes; /* the master first */
    size_t count;
};

/* Returns false if the call is parked. Otherwise the caller frees s->list. */
bool survey(struct call *call, struct survey *s);
void survey_id(uint64_t node, char out[SURVEY_ID_BYTES]); /* the id has the length of a Redis node id */
void survey_put_id(struct buf *out, uint64_t node);       /* appends that id as a reply */

#endif
