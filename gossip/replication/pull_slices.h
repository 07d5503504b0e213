/* The interface between pulls.c and pull_slices.c. */
#ifndef ANNEAL_GOSSIP_REPLICATION_PULL_SLICES_H
#define ANNEAL_GOSSIP_REPLICATION_PULL_SLICES_H

#include "gossip/replication/replication.h"
#include "lattice/merging/merging.h"
#include "lattice/replication/exchange.h"

enum { ANSWER_NEEDS_CELLS, ANSWER_FOLLOWS, ANSWER_NEEDS_FINER, ANSWER_PIECE, ANSWER_FORMS };

/* pulls.c */
void pull_send(struct gossip *g, uint32_t shard, struct member *m);
void pull_merged(struct gossip *g, uint32_t shard, bool is_far);
uint64_t piece_bytes_for(const struct gossip *g, const struct member *m);
bool has_room_for_answer(const struct gossip *g, const struct member *m);
/* Completes an answer whose form is at `form_at`, after its piece was written with this result. True if the asker has all now. */
bool answer_end(struct gossip *g, struct wire_writer *w, size_t form_at, const struct pull_request *request, enum status status);

/* pull_slices.c */
void pull_slices_expect(struct gossip *g, uint32_t shard); /* peers will pull its latest writes, so its replication log is to keep these */
void pull_slices_soon(struct gossip *g);
/* Takes over a merge that has begun; the shard is locked. */
void pull_slices_merge(struct gossip *g, uint32_t shard, struct merge **merge, bool is_far);
void pull_slices_answer(struct gossip *g, struct pull_request *request);
void sliced_answer_free(struct sliced_answer *a); /* NULL is allowed */
void pull_slices_forget(struct gossip *g);

#endif
