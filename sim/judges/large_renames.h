/* A publisher on each node builds a large collection under one name, and renames it over the one that clients on all nodes read.
 *
 * The promise: a reader gets one whole edition, or after faults none. It never gets a part of one, or a mix of two. These are the only
 * clients whose commands work in slices (net/engine/slices.h), with all faults between two slices. */
#ifndef ANNEAL_SIM_JUDGES_LARGE_RENAMES_H
#define ANNEAL_SIM_JUDGES_LARGE_RENAMES_H

#include "net/node/node.h"

struct run;

struct publisher {
    struct session *session, *reader; /* NULL: none yet */
    struct resp_client *resp, *reader_resp;
    struct buf reply;
    struct replica_id self; /* a node that resyncs has forgotten its editions, and takes a new name */
    uint32_t name, edition;
    enum { BUILDS, TRIMS, RENAMES } next;
};

void large_renames_act(struct run *r, uint32_t index);
/* All faults are over: the commands that have begun come to their end. */
void large_renames_finish(struct run *r);
void publisher_free(struct publisher *p);

#endif
