/* The general write path, which applies the rules of all cache features.
 *
 * An invisible key may still have leftovers: an expiry that a concurrent DEL did not remove, or a value that has expired.
 * The next write to the key removes them first. Each write of a value gets marks (marks.h) that depend on the key's state. */
#ifndef ANNEAL_LATTICE_CACHE_WRITES_H
#define ANNEAL_LATTICE_CACHE_WRITES_H

#include "lattice/cache/state.h"
#include "lattice/values/position.h"

/* Chooses the marks for a write to a key that expires at `at_ms`. */
static inline void choose_marks(struct shard *shard, int64_t at_ms, int64_t now_ms) {
    cache_of(shard)->marks = at_ms == EXPIRY_NEVER ? 0 : at_ms > now_ms ? MARK_TIMED : MARK_FIRST;
}

/* Call it after next_dot. All writes of a command that creates a key get MARK_FIRST, so their clocks are equal. */
static inline uint64_t marked_clock(struct shard *shard, uint64_t key_hash) {
    if (cache_of(shard)->marks == MARK_FIRST)
        cache_of(shard)->begun.key_hash = key_hash, cache_of(shard)->begun.clock = shard->clock;
    else if (!cache_of(shard)->marks && cache_of(shard)->begun.clock == shard->clock && cache_of(shard)->begun.key_hash == key_hash)
        cache_of(shard)->marks = MARK_FIRST;
    return shard->clock | cache_of(shard)->marks;
}

/* True if a write that replaces `old`, in a key with a TTL, counts as an update, which a concurrent DEL makes void (last_deletes.h).
 * The last of concurrent values may have recreated the key after that DEL. A field that was added is an addition to the hash until all
 * members have it, and so are its updates. */
static inline bool is_update_of(const struct shard *shard, uint64_t key_hash, const struct element *old, bool is_field) {
    const struct shard_replication *r = replication_of(shard);
    if (!cache_of(shard)->held.has_members || !old->sibling_count || !r->clock_held) return false;
    if (is_copy_clock(shard->clock) || clock_is_conditional(shard->clock)) return false;
    const struct sibling *last = old->sibling_count == 1 ? old->siblings : element_newest(old, shard->config.replicas);
    if (!is_update_clock(last->clock)) {
        uint32_t writer = dot_replica(last->dot);
        if (old->sibling_count > 1 || (writer == self_of(shard) && dot_counter(last->dot) > feed_sent(shard))) return false;
        if (is_field && marks_of(last->clock) == MARK_TIMED && dot_counter(last->dot) > vclock_get(&r->deletes.stable, writer))
            return false;
    }
    return !last_deletes_any(&r->deletes) || !last_deletes_pause_marks(shard, key_hash);
}

static inline void note_dropped(const struct shard *shard) {
    struct mem_total *total = shard->config.total;
    if (total && !atomic_load_explicit(&total->has_dropped, memory_order_relaxed)) atomic_store(&total->has_dropped, true);
}

/* The writer part of the next list item's position. */
static inline struct position_writer next_position_writer(struct shard *shard) {
    if (!cache_of(shard)->writer) cache_of(shard)->writer = position_writer_id(replicas_id(shard->config.replicas, self_of(shard)));
    return (struct position_writer){cache_of(shard)->writer, shard_own(shard) + 1};
}

static inline void key_used(struct shard *shard, const struct key *key, uint64_t hash) {
    if (cache_of(shard)->watches_use) uses_found(shard, key, hash);
}

/* A client has written the key. Commands that change a part have found the key before, so their write counts only if the key is new. */
void note_written(struct shard *shard, struct key_ref ref, bool only_if_new);
static inline void key_written(struct shard *shard, struct key_ref ref, bool only_if_new) {
    if (cache_of(shard)->watches_use) note_written(shard, ref, only_if_new);
}

/* One write that removes everything that this node has seen of the key, also what is evicted. `key` is NULL if nothing else is here. The
 * key may be freed. */
void key_clear_all(struct shard *shard, struct key *key, uint64_t hash, enum removal_reason reason, int64_t now_ms);
/* key_clear_all for eviction, or after a part was lost. It also removes concurrent writes to parts (remainders.h). */
void key_evict(struct shard *shard, struct key *key, uint64_t hash, enum removal_reason reason, int64_t now_ms);
void key_evict_remainder(struct shard *shard, uint64_t hash, int64_t now_ms);
/* key_clear_all for expired or empty keys, and FLUSHALL. An earlier copy may still be revived (revival.h). */
void key_end(struct shard *shard, struct key *key, uint64_t hash, enum removal_reason reason, int64_t now_ms);
static inline void key_clear(struct shard *shard, struct key *key, enum removal_reason reason, int64_t now_ms) {
    key_clear_all(shard, key, key_hash(shard, key), reason, now_ms);
}
bool key_has_value(const struct shard *shard, const struct key *key, uint64_t hash); /* of a client, even if expired or evicted */
/* Call it after elements of a live key were removed one by one. It records the key's removal if none is left. */
void key_may_be_gone(struct shard *shard, uint64_t hash, enum removal_reason reason, int64_t now_ms);

/* Prepares a write to one element of this type. */
struct key *key_for_part(struct shard *shard, struct key_ref ref, enum key_type type, int64_t now_ms);
static inline struct key *key_for_write(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    return key_for_part(shard, ref, KEY_NONE, now_ms);
}
/* Ends a removal of fields. A key without a TTL keeps none, even if only timed writes are left. */
void settle_removal(struct shard *shard, struct key_ref ref, struct handle *handle, int64_t now_ms);

/* An in-place change of a string, applied once the element has released the old value. */
struct patch {
    size_t at;
    struct bytes bytes;
    bool is_patchable; /* the value is patchable (patchable.h), and the write takes the caller's reference. Otherwise it is packed */
    struct record_patch record; /* base 0: deltas carry the whole value */
};
void write_patched(struct shard *shard, struct key_ref ref, struct key *key, uint64_t field_hash, struct bytes field, struct bytes value,
                   const struct patch *patch, int64_t now_ms);
static inline void write_element(struct shard *shard, struct key_ref ref, struct key *key, uint64_t field_hash, struct bytes field,
                                 struct bytes value, int64_t now_ms) {
    write_patched(shard, ref, key, field_hash, field, value, NULL, now_ms);
}
void write_increase(struct shard *shard, struct key_ref ref, struct key *key, enum kind kind, struct bytes field, __int128 by,
                    int64_t now_ms);
void write_expiry(struct shard *shard, struct key_ref ref, struct key *key, int64_t at_ms, uint64_t n, uint64_t clock);
void give_expiry(struct shard *shard, struct key_ref ref, struct key *key, int64_t at_ms, int64_t now_ms);
void key_write_expiry(struct shard *shard, struct key_ref ref, int64_t at_ms, int64_t now_ms); /* works even if the key does not exist */
/* Writes a note with the clock of the value that it belongs to: see note.c. `key` is NULL if clients do not see it. */
void write_note(struct shard *shard, struct key_ref ref, struct key *key, struct bytes name, struct bytes text, uint64_t clock,
                int64_t now_ms);

#endif
