/* The cache layer of a shard: each feature's state, and the calls between features. Hold the shard's lock for every call. */
#ifndef ANNEAL_LATTICE_CACHE_STATE_H
#define ANNEAL_LATTICE_CACHE_STATE_H

#include "lattice/invalidation/cache_keys.h"
#include "lattice/eviction/dots.h"
#include "lattice/expiry/due.h"
#include "lattice/cache/features.h"
#include "lattice/expiry/fields.h"
#include "lattice/cache/filling.h"
#include "lattice/eviction/heat.h"
#include "lattice/expiry/held.h"
#include "lattice/expiry/repair.h"
#include "lattice/eviction/oversized.h"
#include "lattice/invalidation/purges.h"
#include "lattice/cache/reclaim.h"
#include "lattice/expiry/revival.h"
#include "lattice/invalidation/revoked.h"
#include "lattice/eviction/shed.h"
#include "lattice/ssd/spill_state.h"
#include "lattice/eviction/uses.h"
#include "lattice/replication/reserved.h"
#include "lattice/replication/state.h"

/* The part of cache_keys.h that only the cache layer uses. Hold the shard's lock for every call. */

struct stale_fills {
    struct matcher *rules;
    struct buf found; /* keys to delete, since a merge must not write */
    struct buf names;
    struct sorted undated;
};

void cache_keys_arrived(struct shard *shard, const struct arrival *a);
void cache_keys_ghost_arrived(struct shard *shard, const struct bare_write *write);
void undated_fetch(struct shard *shard, uint64_t key_hash); /* has shard_next_undated list the key until it is whole */
void cache_keys_delete_stale(struct shard *shard, int64_t now_ms);
void cache_keys_fini(struct shard *shard);

struct shard_cache {
    struct shard_replication replication;
    struct shares { /* memory last reported to config.total */
        uint64_t log, resets, stuck, ended;
    } shares;
    uint64_t not_taken;    /* atomic: the complement of shard_set_taken's counter, so that a new shard waits for no peer */
    struct unread *unread; /* unread entries of consumer groups; NULL: none are noted */
    struct shed shed;
    const struct shard_listener *listener; /* NULL: there is none */
    struct watched *watched;               /* keys that clients watch, the tracker and the observer; NULL: none of them */
    uint64_t last_tracked;                 /* hash of the key last reported to the tracker; 0: none since the shard was locked */
    struct due_heap due;                   /* when keys expire. shard_reset clears this and all that follows */
    uint64_t marks;                        /* the marks of the current write (marks.h) */
    struct {
        uint64_t key_hash, clock;
    } begun;          /* the key that a client created last. All writes of that command get MARK_FIRST */
    bool watches_use; /* uses are counted, in the notes of the key table */
    struct heat heat;
    struct sweep sweep;
    struct held_keys held;
    uint32_t hints_tag;   /* keys from this tag on are still to be read for `due`; 0: none are */
    uint64_t expiry_work; /* see shard_expiry_work */
    int64_t expired_ms;   /* when shard_expire_due was called last */
    struct expiring_fields fields;
    bool has_unconfirmed; /* atomic: see shard_has_unconfirmed_expiries */
    struct doubts doubts;
    struct revivals revivals;
    struct buf removals; /* removals that a merge has found, and that are not written yet (tombstones.h) */
    struct buf strays;   /* hashes of keys for strays_remove */
    struct revoked revoked;
    struct uses uses;
    int64_t large_ms;              /* eviction skips keys with many elements until this time */
    struct buf leaving;            /* large keys that are being freed in slices (reclaim.c) */
    struct buf filled;             /* hashes of keys that may be being filled: filling.c */
    struct vclock elsewhere;       /* for each replica, up to which counter another member has its writes */
    struct dot_set dots_elsewhere; /* single dots beyond `elsewhere` */
    struct sorted opened;          /* partial keys that a command is using (partial.h) */
    struct buf position;           /* the position of the list item being written */
    uint64_t writer;               /* position_writer_id of this node; 0: not computed yet */
    struct oversized_ghosts oversized;
    struct stale_fills stale;
    struct buf adds; /* hashes of keys in which an NX may hide an earlier value (losers.h) */
};
static inline struct shard_cache *cache_of(const struct shard *shard) { return (struct shard_cache *)shard; }

extern const struct hooks cache_hooks;

/* Code that adds to one of these lists also sets `may_repair`, since they are too scattered to be read for each command. */
static inline bool repair_is_due(const struct shard *shard) {
    return cache_of(shard)->revoked.arrived_count | cache_of(shard)->doubts.count | cache_of(shard)->fields.lost.len |
           cache_of(shard)->revivals.item_count | replication_of(shard)->remainders.found.count | cache_of(shard)->removals.len |
           cache_of(shard)->strays.len | cache_of(shard)->stale.found.len | cache_of(shard)->adds.len |
           replication_of(shard)->deletes.found.len;
}

/* True while a merge or a command works on the key in slices. Repairs wait until then. */
static inline bool key_is_busy(struct shard *shard, uint64_t key_hash) {
    const struct unmerged *unmerged = replication_of(shard)->unmerged;
    return (unmerged && unmerged_has(unmerged, key_hash)) || shard_reserver(shard, key_hash);
}

/* The result is valid until another key is held or released. */
static inline struct held_key *held_find(const struct shard *shard, uint64_t key_hash) {
    return sorted_get(&cache_of(shard)->held.keys, key_hash);
}

static inline bool held_is_hidden(const struct shard *shard, uint64_t key_hash) {
    const struct held_key *one = held_find(shard, key_hash);
    return one && one->hidden;
}

/* evict.c: true if a client watches the key, works on it, or waits for it. */
bool eviction_spares(const struct shard *shard, const struct eviction *how, uint64_t key_hash);

/* ------------------------------------------------- hints.c: when keys expire */

void expiry_hint(struct shard *shard, int64_t at_ms, uint64_t key_hash); /* schedules an expiry check */
/* When to check the key's expiry, even if it is partly evicted. *origin wrote that expiry. `key` and `origin` may be NULL. */
int64_t expiry_due(const struct shard *shard, const struct key *key, uint64_t key_hash, uint32_t *origin);
void expiry_note_due(struct shard *shard, const struct key *key, uint64_t key_hash);
/* True if the heap's cutoff time has passed, or its rebuild is unfinished. */
static inline bool expiry_lacks_hints(const struct shard *shard, int64_t now_ms) {
    return cache_of(shard)->hints_tag || !due_covers(&cache_of(shard)->due, now_ms);
}
bool expiry_goes_in_slices(const struct shard *shard);
size_t expiry_renew_hints(struct shard *shard); /* continues the rebuild; returns the keys read */

/* ------------------------------------------------------ note.c: flags, tags, leases */

/* For a key with only notes: when its last lease ends, or 0. */
int64_t notes_due(const struct key *key);
/* For a key with only notes: false if a value that they belong to may still arrive. *origin is the replica that removes them first. */
bool notes_may_go(const struct shard *shard, const struct key *key, uint32_t *origin);
void note_arrives(struct shard *shard, struct bytes text); /* a note has arrived from a peer, a disk or a store */
/* Writes the tags of a visible key again, if it has some. */
void note_repeat_tags(struct shard *shard, struct key_ref ref, int64_t now_ms);

/* --------------------------------------------------- watch.c: keys that clients watch */

/* `watched` must not be NULL below, unless a comment allows it. `by`: how the sum of the hashes of the key's elements has changed, or 1 for
 * a write of this node. */
void watched_changed(struct shard *shard, const struct handle *handle, uint64_t by);
void watched_expired(struct shard *shard, const struct key *key, uint64_t key_hash); /* the key is about to be removed */
void watched_hidden(struct shard *shard, const struct key *key, uint64_t key_hash);  /* the key is about to be held */
void watched_shown(struct shard *shard, const struct key *key, uint64_t key_hash);   /* a held key is back */
void watched_fields_expired(struct shard *shard, const struct key *key, uint64_t key_hash);
/* Call it before and after a flush removes all keys one by one. */
void watched_flush(struct shard *shard, bool begins);
void watched_pause(struct shard *shard, bool pause);                                           /* changes do not count meanwhile */
void watched_lives(struct shard *shard, const struct key *key, uint64_t key_hash, bool lives); /* the key exists now, or no longer */
/* Mutes the observer while a value is evicted or restored. */
void watched_hush(struct shard *shard, bool hush);
bool watched_has(const struct shard *shard, uint64_t key_hash);       /* a client watches the key; `watched` may be NULL */
bool watched_is_observed(const struct shard *shard);                  /* there is an observer; `watched` may be NULL */
bool watched_wants_evictions(const struct shard *shard);              /* `watched` may be NULL */
void watched_evicts(struct shard *shard, uint64_t key_hash);          /* an eviction is about to delete the key; `watched` may be NULL */
void watched_ends(struct shard *shard, struct key_ref ref);           /* an evicted key is about to be deleted */
void watched_unnamed(struct shard *shard, uint64_t key_hash);         /* a write has come without its name and value */
uint64_t watched_state(const struct shard *shard, uint64_t key_hash); /* the key must be watched */
void watched_outdates_copies(const struct shard *shard, uint64_t key_hash); /* tells the follower (copied.h) */
void watched_unlocks(struct shard *shard);
void watched_reset(struct shard *shard); /* all keys have changed */
void watched_free(struct shard *shard);

#endif
