/* Walks over chosen keys of one shard, and has each of them in memory when its turn comes, for a key transfer (key_transfer.h).
 *
 * A key that is evicted or on the SSD has no name in memory. So the walk fetches all of these, a window at a time. The first step lists the
 * keys, and later ones are left out. Hold the shard's lock for each call but key_walk_fini. Fetches need node_flush, as writes do. */
#ifndef ANNEAL_NET_ROUTING_TRANSFER_KEY_WALK_H
#define ANNEAL_NET_ROUTING_TRANSFER_KEY_WALK_H

#include "net/node/name_scan.h"
#include "net/node/node.h"
#include "net/routing/transfer/key_slices.h"

/* Fetched keys are pinned, and their sizes are unknown in advance. So with `maxmemory`, the window starts small and adapts to them. */
struct fetch_history {
    uint64_t keys, largest_bytes;
};

/* Finds the evicted keys that a walk does not want, by asking peers for their names. The walk then need not fetch their values.
 * The filter runs a little ahead of a walk over all shards, so that small shards share a round trip.
 * Where all nodes evict, most ghosts are of keys that no member has any more. These are unwanted too.
 *
 * Threads: one at a time, with no shard locked. */

/* Starts as {0}. */
struct key_filter {
    struct name_scan scan;
    struct sorted unwanted; /* hashes */
    struct mem_account account;
};
void key_filter_fini(struct key_filter *f, struct node *node);

typedef bool key_test(const void *arg, struct bytes stored_name);
enum key_filter_step { KEY_FILTER_MORE, KEY_FILTER_WAIT, KEY_FILTER_DONE /* the walk may begin with `shard` */ };
enum key_filter_step key_filter_step(struct key_filter *f, struct node *node, uint32_t shard, key_test *wants, const void *arg);

/* The caller sets the fields up to is_optional, and may pass on the history of the last shard. The others start as 0. */
struct key_walk {
    struct node *node;
    uint32_t shard;
    bool (*wants)(const void *arg, struct bytes stored_name);
    const void *arg;
    struct key_filter *filter; /* may be NULL */
    size_t window;             /* the most keys that are fetched at a time; 0: evicted keys are left out */
    bool is_optional;          /* the caller can do without a value (room_fetch_to_read) */
    struct fetch_history history;
    bool is_listed;
    struct buf hashes;
    size_t at, first_evicted, pinned_to; /* indexes of hashes; those from `at` to pinned_to are pinned */
    struct key_cursor cursor;            /* in the key at `at` */
    struct buf sliced_name;              /* the name of that key, in case it expires between two slices */
    bool is_deleting;
};
void key_walk_fini(struct key_walk *w); /* keeps the history */

struct walked_key {
    uint64_t hash;
    struct key *key; /* NULL: it is gone */
    bool is_wanted, was_evicted;
};
enum key_walk_step { KEY_WALK_KEY, KEY_WALK_FETCHING, KEY_WALK_UNREACHABLE /* no node can send the value now */, KEY_WALK_END };
/* The walk moves on only with KEY_WALK_KEY, or by key_walk_skip. */
enum key_walk_step key_walk_next(struct key_walk *w, struct now now, struct walked_key *out);
void key_walk_skip(struct key_walk *w);

/* These two do a slice of the work. Call them after each KEY_WALK_KEY, also if the key is not wanted: it may have ended between two slices.
 * After PART or WAITS the walk returns the same key again, so unlock the shard first. */
enum key_walk_slice {
    KEY_SLICE_DONE,
    KEY_SLICE_PART,
    KEY_SLICE_WAITS,  /* the key is an unfinished copy, which ends or expires soon */
    KEY_SLICE_UNKNOWN /* this release does not know the key's type */
};
enum key_walk_slice key_walk_pack_slice(struct key_walk *w, const struct walked_key *k, int64_t now_ms, struct buf *out) MUST_CHECK;
enum key_walk_slice key_walk_delete_slice(struct key_walk *w, const struct walked_key *k, int64_t now_ms) MUST_CHECK;

void key_walk_pack_revocations(const struct key_walk *w, int64_t ending_after_ms, bool with_owners, struct buf *out);
/* A key's new home may end its revocation. A copy that stayed here would count again when the key comes back. */
void key_walk_end_revocations(const struct key_walk *w, int64_t now_ms);

#endif
