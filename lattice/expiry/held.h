/* Expired keys that wait for their removal.
 *
 * Example: node a is partitioned, and sess:1 expires there. Meanwhile b has extended its TTL. If a removed the key now, b would lose it
 * when they meet again. So a only **holds** it: clients are told that it has expired, and it is not counted. If the longer expiry arrives,
 * the key is back, whole.
 *
 * Each held key has a sequence number, and gets a new one when it changes. Gossip asks for all sequence numbers so far, finds out that no member can have
 * refreshed these keys (gossip/replication/expired.c), and confirms them.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_EXPIRY_HELD_H
#define ANNEAL_LATTICE_EXPIRY_HELD_H

#include "core/sorted.h"
#include "lattice/expiry/due.h"
#include "lattice/storage/lifetime.h"

struct shard;
struct key;

struct held_key {
    uint64_t key_hash;
    int64_t seq;
    int64_t since_ms;
    uint32_t bytes; /* the memory of the key and of this entry */
    uint8_t database;
    uint8_t parts; /* elements changed since the expiry last did; saturates */
    bool hidden;   /* the key has a value that its expiry hides. Otherwise only an expiry or a ghost is left */
    bool timed;    /* the key is hidden or has no value here, and is counted among the keys that expire */
};

/* Part of a shard. Starts as HELD_EMPTY. */
struct held_keys {
    struct sorted keys;       /* struct held_key */
    int64_t latest_ms;        /* no key was held at a later time */
    struct due_heap waiting;  /* (sequence number, key) */
    struct due_heap ripe;     /* (time, key): confirmed keys that another node is to remove first */
    int64_t seq;              /* the last sequence number issued */
    int64_t asked, confirmed; /* the highest sequence numbers asked for, and confirmed */
    int64_t doubt_ms;         /* see shard_set_peers */
    int64_t spared_ms;        /* see shard_spare_expired */
    uint64_t bytes;
    bool has_members; /* false: sequence numbers need no confirmation */
};
#define HELD_EMPTY ((struct held_keys){.keys.width = sizeof(struct held_key)})

#define LOOK_AGAIN_MS 30000     /* retry interval for keys and fields that cannot be removed yet; there may be many */
#define CONFIRMED_GRACE_MS 3000 /* head start for the expiry's writer, whose confirmation comes at about the same time */

static inline bool held_may_hide(const struct held_keys *h, int64_t now_ms) {
    return now_ms < h->latest_ms && now_ms >= h->latest_ms - STEP_BACK_MS;
}
bool held_goes_first(const struct shard *shard, uint32_t origin); /* true: do not wait for the expiry's writer to remove the key */
int64_t held_next_seq(struct shard *shard);                       /* issues a new sequence number */
/* Holds the key, unless it is held already. `key` is NULL if it is fully evicted. */
void held_add(struct shard *shard, const struct key *key, uint64_t key_hash, int64_t now_ms);
/* Call it after a key has changed, if any key is held. A key that is no longer due is released. */
void held_changed(struct shard *shard, const struct key *key, uint64_t key_hash);
/* held_changed for the per-element hooks, where searching the ghosts for the expiry each time would be quadratic. */
void held_part_changed(struct shard *shard, const struct key *key, uint64_t key_hash);
void held_expiry_changes(struct shard *shard, uint64_t key_hash);
/* Call it with the current time, since the clock may have been set back. */
void held_check_time(struct shard *shard, int64_t now_ms);
static inline bool held_is_confirmed(const struct held_keys *h, int64_t seq) { return !h->has_members || seq <= h->confirmed; }
/* Dequeues the key with the oldest sequence number; it stays held. False: there is none, it is unconfirmed, or *tries is 0. Each queue entry, even a
 * stale one, uses a try. */
bool held_next(struct shard *shard, bool confirmed_only, size_t *tries, uint64_t *key_hash);
void held_put_last(struct shard *shard, uint64_t key_hash); /* requeues the key with a new sequence number */
/* Keys with a write from before this time stay held when their sequence numbers are confirmed, since a member that is gone may have refreshed them.
 * They go when memory is short. 0: none stay. */
void shard_spare_expired(struct shard *shard, int64_t written_before_ms);
bool held_is_spared(struct shard *shard, uint64_t key_hash);
/* The earliest expiry of the key or its fields, even a past one. */
int64_t shard_first_end_ms(const struct shard *shard, uint64_t key_hash);
uint64_t held_queue_bytes(const struct held_keys *h);
void held_fini(struct shard *shard);

#endif
