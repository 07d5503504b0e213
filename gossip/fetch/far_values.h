/* Fetches values from another region (fetch.c).
 *
 *   WANT := number reason (shard + 1, key hash, prefix, is-part, count dot*)* 0       HELD answers
 *
 * The dots are those of the missing values. With `is-part`, the sender has the rest of the key, and gets only these. eviction/prefixes.h
 * describes the prefix. */
#ifndef ANNEAL_GOSSIP_FETCH_FAR_VALUES_H
#define ANNEAL_GOSSIP_FETCH_FAR_VALUES_H

#include "gossip/members/bundles.h"
#include "gossip/eviction/prefixes.h"
#include "gossip/services/services.h"

#define LACKED_DOTS_MAX 4096U

/* SOONER: a client has begun to wait for a key that was asked for TO_FILL. NO_MORE: the key has come in another way. */
enum want_reason { WANT_TO_FILL, WANT_FOR_CLIENT, WANT_SOONER, WANT_NO_MORE, WANT_REASONS };

/* ------------------------------------------------- far_fetch.c: the node that asks */

struct lacked {
    bool is_known, is_part;
    bool was_here; /* this node evicted all the missing values itself */
    uint64_t sum;  /* shard_evicted_sum */
    struct buf dots;
};
struct lacked lacked_find(struct gossip *g, uint32_t shard, uint64_t key_hash);
void lacked_write(struct wire_writer *w, const struct lacked *lacked);
/* True if the member's link has a long queue, so that a third region is asked first. */
bool far_is_avoided(const struct gossip *g, const struct member *m);
void far_detour_failed(struct gossip *g); /* the third region lacked a value */
/* True if `a` is a better source than `b`. Both must be present members. */
bool far_is_better(const struct gossip *g, const struct member *a, const struct member *b, uint32_t shard, const struct lacked *lacked,
                   bool fills);

static inline uint64_t ghosts_learned(const struct gossip *g) { return g->config.memory ? atomic_load(&g->config.memory->learned) : 0; }

struct far_wait {
    uint64_t node;              /* the node whose answer is awaited; 0: none */
    uint64_t number;            /* the number of the last request */
    uint64_t sum, learned;      /* shard_evicted_sum (or 0) and ghosts_learned at that request */
    int64_t fill_us, client_us; /* when the key was requested to fill, and for a client; 0: it was not */
    bool is_outdated;           /* the answer had another value than the missing one */
};
struct far_wait far_wait_begin(const struct gossip *g, const struct member *m, const struct lacked *lacked, bool for_client);
struct member *far_wait_member(struct gossip *g, struct far_wait *wait); /* NULL: no answer is coming, and the wait has ended */
void far_wait_answered(const struct far_wait *wait, struct member *from, uint64_t number);

/* Forwards HELD to the neighbours, with the number 0. `keys` is where the old number ends. */
void far_pass_on(struct gossip *g, const struct wire_reader *r, const uint8_t *keys);

/* Appends bytes of a message to one that has no dot yet. */
void far_copy(struct wire_writer *w, const struct wire_reader *r, const uint8_t *from, const uint8_t *to);

/* ------------------------------ outdated.c: values that were written while they travelled */

/* Keeps the bytes from `begun` up to r->at. */
void outdated_keep(struct gossip *g, uint32_t shard, uint64_t key_hash, const struct wire_reader *r, const uint8_t *begun);
int64_t outdated_tick(struct gossip *g); /* returns when to call again */
uint64_t outdated_bytes(const struct gossip *g);
node_listener outdated_free;

/* -------------------------------------------- far_answers.c: the node that answers */

message_reader want_read;
member_listener wants_serve, wants_drop;
node_listener wants_free;

/* Writes one key of HELD: only the elements with these dots, or all if `dots` is NULL. The shard is locked. */
void fetch_write_held(const struct gossip *g, const struct member *to, struct shard *shard, struct wire_writer *w, uint64_t key_hash,
                      const struct dot *dots, size_t dot_count);

#endif
