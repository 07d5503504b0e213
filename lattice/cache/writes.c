#include "lattice/cache/writes.h"

#include <math.h>

#include "core/hot.h"
#include "core/minmax.h"
#include "lattice/eviction/awaited.h"
#include "lattice/cache/deleted.h"
#include "lattice/eviction/lacked.h"
#include "lattice/eviction/partial.h"
#include "lattice/cache/shortcuts.h"
#include "lattice/cache/filling.h"
#include "lattice/values/score.h"

struct key *shard_peek(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    shard_assert_held(shard);
    struct key *key = shard_key_by_ref(shard, ref);
    if (!key || !key_visible(key, now_ms) || (key_is_partial(shard, ref.hash) && !partial_is_open(shard, ref.hash, NULL))) return NULL;
    return held_may_hide(&cache_of(shard)->held, now_ms) && held_is_hidden(shard, ref.hash) ? NULL : key;
}

struct key *shard_peek_hash(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    const struct key *key = shard_key_by_hash(shard, key_hash);
    return key ? shard_peek(shard, (struct key_ref){key_name(key), key_hash}, now_ms) : NULL;
}

INLINED struct key *shard_find(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    struct key *key = shard_peek(shard, ref, now_ms);
    if (key)
        key_used(shard, key, ref.hash);
    else if (cache_of(shard)->watches_use)
        heat_missed(&cache_of(shard)->heat, ref.hash); /* an evicted session never comes back under its name */
    return key;
}

static bool may_be_tagged_collection(const struct shard *shard, const struct key *key, uint64_t hash) {
    return shard_may_be_purged(shard, hash) || (key && key_has_notes(key) && !(key_live(key) && key_type(shard, key) == KEY_STRING));
}

bool key_has_value(const struct shard *shard, const struct key *key, uint64_t hash) {
    if (key && key_live(key)) return !database_is_hidden(database_of(key_name(key)));
    return !shard_is_whole(shard) && lacked_any(shard, hash, (struct dot){0});
}

void key_may_be_gone(struct shard *shard, uint64_t hash, enum removal_reason reason, int64_t now_ms) {
    if (!key_has_value(shard, shard_key_by_hash(shard, hash), hash)) removal_note(shard, hash, reason, now_ms);
}

/* Clients lose a key when it expires, which may be long before its removal. */
static void note_removal(struct shard *shard, const struct key *key, uint64_t hash, enum removal_reason reason, int64_t now_ms) {
    if (!reason || !key_has_value(shard, key, hash)) return;
    int64_t due_ms = reason == REMOVAL_EXPIRED ? expiry_due(shard, key, hash, NULL) : 0;
    removal_note(shard, hash, reason, due_ms > 0 && due_ms < now_ms ? due_ms : now_ms);
}

static void remove_all(struct shard *shard, struct key *key, uint64_t hash, enum removal_reason reason, enum record_cause cause,
                       bool is_del, int64_t now_ms) {
    note_removal(shard, key, hash, reason, now_ms);
    if (cache_of(shard)->sweep.has_tags && may_be_tagged_collection(shard, key, hash)) cache_of(shard)->sweep.untagged = true;
    bool was_live = key && key_live(key), unseen = key && cache_of(shard)->watched && !key_visible(key, now_ms);
    uint64_t n = next_dot(shard, now_ms);
    if (unseen && was_live && key_expiry(key) <= now_ms) watched_expired(shard, key, hash);
    if (cache_of(shard)->watched && watched_awaited(shard, hash) && expiry_due(shard, key, hash, NULL) <= now_ms)
        watched_ghosts_expire(shard, hash);
    if (unseen) watched_pause(shard, true); /* only leftovers are removed */
    if (key && shard->tallies) key_free_large_lazily(shard, key, may_free_own_lazily);
    key_drop_all(shard, key, hash, clear_element, see_and_remove, &shard);
    log_own(shard,
            &(struct record){
                .dot = dot_make(self_of(shard), n), .key_hash = hash, .field_hash = KIND_KEY, .cause = (uint8_t)cause, .is_del = is_del});
    if (unseen) watched_pause(shard, false);
    if (key) key_settle(shard, key, hash, was_live);
    shard_tell_gone(shard, hash);
}

void key_end(struct shard *shard, struct key *key, uint64_t hash, enum removal_reason reason, int64_t now_ms) {
    remove_all(shard, key, hash, reason, CAUSE_NONE, false, now_ms);
}

void key_clear_all(struct shard *shard, struct key *key, uint64_t hash, enum removal_reason reason, int64_t now_ms) {
    revival_key_deleted(shard, hash, now_ms);
    remove_all(shard, key, hash, reason, CAUSE_NONE, false, now_ms);
}

static bool is_string(enum kind kind, struct dot dot, const void *arg) { return (void)dot, (void)arg, kind == KIND_STRING; }

/* False for a string, whose writes replace all of it, unless it is a counter. */
static bool may_have_parts(const struct shard *shard, const struct key *key, uint64_t hash) {
    struct view view;
    if (!key || !key_live(key)) return !lacked_all(shard, hash, is_string, NULL);
    const struct element *e = key_string_element(key, &view);
    if (database_is_hidden(database_of(key_name(key)))) return false;
    return !e->sibling_count || e->increment_count || e->siblings->len <= FIXED_TEXT_MAX;
}

static void remember_delete(struct shard *shard, uint64_t hash, enum delete_kind kind, int64_t before_ms) {
    if (!shard_has_raft_format(shard))
        last_deletes_add(shard, hash, dot_make(self_of(shard), shard_own(shard)), delete_word(kind, before_ms));
}

/* Older strings would have lost against this one. 0: the key has none in memory. */
static int64_t string_written_ms(const struct shard *shard, const struct key *key, struct dot *dot) {
    struct view view;
    const struct sibling *value = key ? element_newest(key_string_element(key, &view), shard->config.replicas) : NULL;
    if (value) *dot = value->dot;
    return value ? min_i64(clock_ms(value->clock), clock_ms(shard->clock)) : 0;
}

/* Returns the time before which a string must not outlive this eviction. 0: no older string can be on its way. */
static int64_t evicted_before_ms(struct shard *shard, const struct key *key, uint64_t hash, int64_t now_ms) {
    const struct vclock *stable = &replication_of(shard)->deletes.stable;
    struct dot dot;
    int64_t written_ms = string_written_ms(shard, key, &dot);
    if (written_ms) return dot_counter(dot) > vclock_get(stable, dot_replica(dot)) ? written_ms : 0;
    bool is_ghost = !(key && key_live(key)) && lacked_all(shard, hash, is_string, NULL);
    return is_ghost && key_dots_exceed(shard, hash, stable) ? now_ms - DELETE_MARGIN_MS : 0;
}

static void evict(struct shard *shard, struct key *key, uint64_t hash, enum removal_reason reason, enum record_cause if_untimed,
                  int64_t now_ms) {
    enum record_cause cause = CAUSE_NONE;
    if (!shard_has_raft_format(shard) &&
        (watched_is_observed(shard) || may_have_parts(shard, key, hash))) /* peers choose their keyspace event by the cause */
        cause = expiry_due(shard, key, hash, NULL) == EXPIRY_NEVER ? if_untimed : CAUSE_EVICTED_TIMED;
    int64_t before_ms = cache_of(shard)->held.has_members && reason != REMOVAL_LOST ? evicted_before_ms(shard, key, hash, now_ms) : 0;
    watched_evicts(shard, hash);
    revival_key_deleted(shard, hash, now_ms);
    remove_all(shard, key, hash, reason, cause, false, now_ms);
    if (before_ms > 0) remember_delete(shard, hash, DELETE_EVICTION, before_ms);
}

void key_evict(struct shard *shard, struct key *key, uint64_t hash, enum removal_reason reason, int64_t now_ms) {
    evict(shard, key, hash, reason, CAUSE_EVICTED, now_ms);
}

/* The expiry of a remainder may have gone with its key. Peers must not conclude that keys without one are evicted, too. */
void key_evict_remainder(struct shard *shard, uint64_t hash, int64_t now_ms) {
    enum record_cause cause = replication_of(shard)->remainders.cause;
    evict(shard, shard_key_by_hash(shard, hash), hash, REMOVAL_REMAINDER, cause ? cause : CAUSE_EVICTED_TIMED, now_ms);
}

#define ORPHAN_MS 5000

/* The writes of a new orphan may be valid: their expiry may only be late. A client's write joins them, as if they had come after it. */
static bool awaits_expiry(const struct shard *shard, const struct key *key, int64_t now_ms) {
    const struct held_key *held = key_verdict(key) == VERDICT_ORPHAN ? held_find(shard, key_hash(shard, key)) : NULL;
    return key_verdict(key) == VERDICT_ORPHAN && (!held || now_ms - held->since_ms < ORPHAN_MS);
}

/* A hash loses its expiry when its last field expires. The fields are still held, since another node may have refreshed them. */
static bool end_expiry_with_fields(struct shard *shard, struct key_ref ref, struct key *key, int64_t now_ms) {
    if (!key_has_expiry(key) || key_has_notes(key) || !cache_of(shard)->held.has_members) return false;
    if (!key_fields_ended(key, now_ms) || !key_is_whole(shard, ref.hash) || held_find(shard, ref.hash)) return false;
    if (cache_of(shard)->watched) watched_pause(shard, true);
    key_clear_expiry(shard, key, now_ms);
    key_renew_verdict(shard, shard_key_by_ref(shard, ref), ref.hash);
    if (cache_of(shard)->watched) watched_pause(shard, false);
    return true;
}

/* Returns the key for a write; NULL if it does not exist. If it has expired, has leftovers or is evicted, it is cleared first. Dead
 * increments may remain. */
struct key *key_for_part(struct shard *shard, struct key_ref ref, enum key_type type, int64_t now_ms) {
    struct key *key = shard_key_by_ref(shard, ref);
    int64_t at_ms = key && key_live(key) ? key_expiry(key) : INT64_MIN;
    bool keeps_ttls = false;
    if (key && key_ttl_index(key)) {
        fields_hold(shard, key, ref.hash, now_ms);
        if (type == KEY_HASH && at_ms > now_ms && end_expiry_with_fields(shard, ref, key, now_ms)) {
            choose_marks(shard, INT64_MIN, now_ms);
            return shard_key_by_ref(shard, ref);
        }
        /* A write to one field must not remove the others: another node may have refreshed them. */
        keeps_ttls = type == KEY_HASH && !key_has_expiry(key) && !key_has_notes(key) && !key_verdict(key);
        if (key_fields_ended(key, now_ms) && !keeps_ttls) at_ms = INT64_MIN;
    }
    if (held_may_hide(&cache_of(shard)->held, now_ms) && held_is_hidden(shard, ref.hash)) at_ms = INT64_MIN;
    bool stays = !key || at_ms > now_ms || keeps_ttls || !key_has_leftovers(key) || awaits_expiry(shard, key, now_ms);
    if (key_lacks_values(shard, key, ref.hash)) stays = partial_is_open(shard, ref.hash, &at_ms);
    choose_marks(shard, stays ? at_ms : INT64_MIN, now_ms);
    if (stays) return key;
    if (cache_of(shard)->watched && shard_is_evicted(shard, ref, now_ms, &at_ms))
        watched_ends(shard, ref); /* so the key is not reported as new */
    revival_key_begins(shard, ref, key, type, now_ms);
    bool has_expired = expiry_due(shard, key, ref.hash, NULL) <= now_ms;
    key_end(shard, key, ref.hash, has_expired ? REMOVAL_EXPIRED : REMOVAL_NONE, now_ms);
    if (has_expired && cache_of(shard)->held.has_members && (type == KEY_NONE || type == KEY_HASH))
        remember_delete(shard, ref.hash, DELETE_EXPIRY, now_ms);
    return shard_key_by_ref(shard, ref);
}

/* Returns the score of a member as clients see it, 0 if it has none, and NAN if it does not exist. NAN differs from every score. */
static double shown(const struct shard *shard, const struct handle *handle) {
    if (!element_live(handle->element)) return NAN;
    return kind_of(handle->field_hash) == KIND_SCORED ? score_of(handle->element, shard->config.replicas) : 0;
}

/* A write that adds a member again, or does not change its score, takes a new dot, so that a concurrent removal does not win. Clients that
 * watch the key need not know. So changes of members are not noted during the write, but at the end, if there is a difference. All
 * other writes are noted, whatever they write. This is needed only if clients watch keys of the shard. */
static bool may_repeat(const struct handle *handle) {
    enum kind kind = kind_of(handle->field_hash);
    return kind == KIND_MEMBER || kind == KIND_SCORED;
}
struct seen {
    double score;
    enum key_type type; /* a key with two types shows the one written last */
};
static struct seen what_is_seen(const struct shard *shard, const struct handle *handle) {
    return (struct seen){shown(shard, handle), handle->key ? key_type(shard, handle->key) : KEY_NONE};
}
static struct seen begin_watched(struct shard *shard, const struct handle *handle) {
    if (!may_repeat(handle)) return (struct seen){0};
    watched_pause(shard, true);
    return what_is_seen(shard, handle);
}
static void end_watched(struct shard *shard, const struct handle *handle, struct seen before) {
    if (may_repeat(handle)) {
        watched_pause(shard, false);
        struct seen now = what_is_seen(shard, handle);
        if (now.score == before.score && now.type == before.type) return;
    }
    watched_changed(shard, handle, 1);
}

static struct bytes patch_value(struct shard *shard, struct handle *handle, struct bytes old, const struct patch *patch, uint64_t n) {
    size_t end = patch->at + patch->bytes.len;
    if (patch->is_patchable) return patchable_write(old, patch->at, patch->bytes);
    if (end > old.len) old = handle_lengthen(shard, handle, end, dot_make(self_of(shard), n));
    memcpy((uint8_t *)(uintptr_t)old.data + patch->at, patch->bytes.data, patch->bytes.len);
    return old;
}

/* Replaces all siblings of the element by one, and resets its increments. With a patch, `value` is the old value. */
static void write_dotted(struct shard *shard, struct key_ref ref, struct key *key, uint64_t field_hash, struct bytes field,
                         struct bytes value, const struct patch *patch, uint64_t n, uint64_t clock) {
    struct handle handle;
    handle_make(shard, ref, key, field_hash, field, &handle);
    bool was_live = handle.key && key_live(handle.key);
    struct seen before = {0};
    if (cache_of(shard)->watched) before = begin_watched(shard, &handle);
    if (element_live(handle.element)) {
        bool is_field = kind_of(field_hash) == KIND_FIELD;
        if (marks_of(clock) == MARK_TIMED && (is_field || field_hash == KIND_STRING) &&
            is_update_of(shard, ref.hash, handle.element, is_field))
            clock = conditional_clock(shard, clock, WRITE_IF_PRESENT);
        begin_clearing(shard, &handle);
        handle_change_again(shard, &handle);
    } else {
        handle_begin_change(shard, &handle);
        shard->own_added += kind_has_field(kind_of(field_hash)) ? value.len : 0;
    }
    if (patch) value = patch_value(shard, &handle, value, patch, n);
    if (patch && patch->is_patchable) clock |= MARK_PATCHABLE;
    handle_add(shard, &handle, dot_make(self_of(shard), n), clock, value);
    handle_end_change(shard, &handle);
    if (partial_is_open(shard, ref.hash, NULL)) lacked_drop(shard, ref.hash, field_hash);
    shard->own_bytes += patch ? patch->bytes.len : value.len;
    if (patch && patch->is_patchable) patchable_release(value, NULL);
    log_write(shard, n, ref.hash, field_hash, field, patch && patch->record.base ? &patch->record : NULL);
    if (cache_of(shard)->watched) end_watched(shard, &handle, before);
    handle_settle(shard, &handle, was_live);
}

void write_patched(struct shard *shard, struct key_ref ref, struct key *key, uint64_t field_hash, struct bytes field, struct bytes value,
                   const struct patch *patch, int64_t now_ms) {
    uint64_t n = next_dot(shard, now_ms);
    write_dotted(shard, ref, key, field_hash, field, value, patch, n, marked_clock(shard, ref.hash));
}

/* key_for_write that keeps other nodes' leases, or two nodes could cancel each other's for ever. */
static struct key *key_for_lease(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    struct key *key = shard_key_by_ref(shard, ref);
    return key && key_is_only_note(key) && !key_lacks_values(shard, key, ref.hash) ? key : key_for_write(shard, ref, now_ms);
}

/* Notes of other nodes about the same value stay. Otherwise a third node could receive the new note before the value, and delete
 * the key: then the value would arrive there without the flags that its writer gave it. */
void write_note(struct shard *shard, struct key_ref ref, struct key *key, struct bytes name, struct bytes text, uint64_t clock,
                int64_t now_ms) {
    bool was_live = key != NULL;
    if (!was_live) key = key_for_lease(shard, ref, now_ms);
    uint64_t hash = shard_field_hash(shard, KIND_NOTE, name), n = next_dot(shard, now_ms);
    struct handle handle;
    handle_make(shard, ref, key, hash, name, &handle);
    handle_begin_change(shard, &handle);
    handle_drop_if(shard, &handle, dot_is_own, shard);
    handle_add(shard, &handle, dot_make(self_of(shard), n), clock, text);
    handle_end_change(shard, &handle);
    log_mutation(shard, n, ref.hash, hash, name);
    handle_settle(shard, &handle, was_live);
}

void write_expiry(struct shard *shard, struct key_ref ref, struct key *key, int64_t at_ms, uint64_t n, uint64_t clock) {
    if (shortcut_expiry(shard, ref, key, at_ms, n, clock)) return;
    uint64_t text = htobe64((uint64_t)at_ms);
    write_dotted(shard, ref, key, KIND_EXPIRY, (struct bytes){0}, bytes_of(&text, EXPIRY_BYTES), NULL, n, clock);
}

void key_write_expiry(struct shard *shard, struct key_ref ref, int64_t at_ms, int64_t now_ms) {
    uint64_t n = next_dot(shard, now_ms);
    write_expiry(shard, ref, shard_key_by_ref(shard, ref), at_ms, n, filling_avoid(shard->clock));
}

/* For a visible key. SET and EXPIRE in one transaction act as SET with EX. */
static void mark_timed(struct shard *shard, struct key_ref ref, struct key *key) {
    struct handle handle;
    if (!handle_find(shard, key, ref.hash, KIND_STRING, (struct bytes){0}, &handle)) return;
    if (cache_of(shard)->watched) watched_pause(shard, true);
    handle_begin_change(shard, &handle);
    handle_mark_timed(&handle, element_newest(handle.element, shard->config.replicas)->dot);
    handle_end_change(shard, &handle);
    if (cache_of(shard)->watched) watched_pause(shard, false);
}

void give_expiry(struct shard *shard, struct key_ref ref, struct key *key, int64_t at_ms, int64_t now_ms) {
    uint64_t n = next_dot(shard, now_ms), clock = lifetime_expiry_clock(shard, key);
    if (marks_of(clock) == MARK_OWN && at_ms != EXPIRY_NEVER) mark_timed(shard, ref, key);
    write_expiry(shard, ref, key, at_ms, n, filling_avoid(clock));
}

void settle_removal(struct shard *shard, struct key_ref ref, struct handle *handle, int64_t now_ms) {
    const struct key *key = handle->key;
    bool would_end = key_expiry(key) == EXPIRY_NEVER && key_live(key) && lifetime_end(key, lifetime_verdict(shard, key)) != EXPIRY_NEVER;
    handle_settle(shard, handle, true);
    if (would_end) give_expiry(shard, ref, shard_key_by_ref(shard, ref), EXPIRY_NEVER, now_ms);
}

void write_increase(struct shard *shard, struct key_ref ref, struct key *key, enum kind kind, struct bytes field, __int128 by,
                    int64_t now_ms) {
    uint64_t n = next_dot(shard, now_ms), hash = shard_field_hash(shard, kind, field);
    struct handle handle;
    handle_make(shard, ref, key, hash, field, &handle);
    bool was_live = handle.key && key_live(handle.key);
    struct seen before = {0};
    if (cache_of(shard)->watched) before = begin_watched(shard, &handle);
    handle_begin_change(shard, &handle);
    handle_increase(shard, &handle, n, marked_clock(shard, ref.hash), by);
    handle_end_change(shard, &handle);
    log_mutation(shard, n, ref.hash, hash, field);
    if (cache_of(shard)->watched) end_watched(shard, &handle, before);
    handle_settle(shard, &handle, was_live);
}

/* An orphan waits for its expiry, and no client has seen it here. */
static bool hides_additions(const struct shard *shard, const struct key *key) {
    struct view view;
    if (!key || key_verdict(key) != VERDICT_ORPHAN) return false;
    return key_type(shard, key) != KEY_STRING || element_has_increments(key_string_element(key, &view));
}

bool shard_remove(struct shard *shard, struct key_ref ref, enum removal_reason reason, int64_t now_ms) {
    shard_assert_held(shard);
    struct key *key = shard_key_by_ref(shard, ref);
    int64_t expiry;
    bool evicted = key_lacks_values(shard, key, ref.hash);
    bool is_marked = !shard_has_raft_format(shard);
    bool is_remembered = reason == REMOVAL_DELETED && is_marked && cache_of(shard)->held.has_members;
    revival_key_deleted(shard, ref.hash, now_ms);
    if (!key && !evicted && !is_remembered) return false;
    bool visible = evicted ? shard_is_evicted(shard, ref, now_ms, &expiry) : key && key_visible(key, now_ms);
    if (!visible && key && key_is_unfinished(shard, key)) return unfinished_disown(shard, ref, now_ms), false;
    if (!visible && reason == REMOVAL_DELETED && hides_additions(shard, key)) return false;
    if (visible && evicted && cache_of(shard)->watched) watched_ends(shard, ref);
    bool is_del = visible && removal_table[reason].class != RING_RARE && is_marked; /* by a client */
    enum delete_kind kind = visible || evicted || (key && key_live(key)) ? DELETE_OF_VALUE : DELETE_OF_ABSENT;
    int64_t written_ms = is_remembered ? string_written_ms(shard, key, &(struct dot){0}) : 0;
    if (visible || evicted || (key && key_has_leftovers(key)))
        remove_all(shard, key, ref.hash, visible ? reason : REMOVAL_EXPIRED, CAUSE_NONE, is_del, now_ms);
    else if (is_remembered)
        log_key_write(shard, next_dot(shard, now_ms), ref.hash, KIND_KEY); /* it removes nothing, but carries the time */
    if (is_remembered) remember_delete(shard, ref.hash, kind, max_i64(max_i64(now_ms - DELETE_MARGIN_MS, written_ms), 1));
    return visible;
}
