#include "lattice/cache/shortcuts.h"

#include <stdckdint.h>

#include "lattice/invalidation/copied.h"
#include "lattice/cache/unread.h"
#include "lattice/storage/plain.h"
#include "lattice/values/position.h"

#define NO_FIELD ((struct bytes){0})

static bool skip_hooks(const struct shard *shard, struct key_ref ref) { return !shard->tells_all || shard_announce_write(shard, ref.hash); }

/* Tags are written again with each part of a value, and a removal must be noted for them. */
static bool has_tags(const struct shard *shard) { return cache_of(shard)->sweep.has_tags; }

/* Does what key_for_write does for a key that is absent or visible. False for all others, which need a removal first. */
static inline bool choose_for(struct shard *shard, struct key_ref ref, const struct key *key, int64_t now_ms) {
    int64_t at_ms = key && key_live(key) ? key_expiry(key) : INT64_MIN;
    if ((key && at_ms <= now_ms) || key_lacks_values(shard, key, ref.hash) || held_find(shard, ref.hash)) return false;
    choose_marks(shard, at_ms, now_ms);
    return true;
}

static struct sibling own_write(const struct shard *shard, uint64_t n, uint64_t clock, struct bytes value) {
    return (struct sibling){dot_make(self_of(shard), n), clock, (uint8_t *)(uintptr_t)value.data, (uint32_t)value.len};
}

/* The current write removes the sibling of a packed element. */
static void see(struct shard *shard, const struct view *view) {
    if (view->element.sibling_count) see_and_remove(view->element.siblings->dot, &shard);
}

/* ----------------------------------------------------------------- strings */

static void tell_expiry(struct shard *shard, uint64_t key_hash, int64_t at_ms) {
    if (due_covers(&cache_of(shard)->due, at_ms)) expiry_hint(shard, at_ms, key_hash);
}

/* The write of key_clear_all. The key stays in memory, since the next write replaces all of it. */
static void log_clear(struct shard *shard, const struct plain *plain, int64_t now_ms) {
    uint64_t n = next_dot(shard, now_ms);
    see(shard, &plain->string);
    see(shard, &plain->expiry);
    log_key_write(shard, n, plain->ref.hash, KIND_KEY);
    shard_tell_gone(shard, plain->ref.hash);
}

bool shortcut_set(struct shard *shard, struct key_ref ref, struct bytes value, int64_t at_ms, int64_t now_ms) {
    struct plain plain;
    if (!skip_hooks(shard, ref) || !plain_open(shard, ref, shard_key_by_ref(shard, ref), PLAIN_BOTH, &plain)) return false;
    if (plain.string.element.increment_count || !choose_for(shard, ref, plain.key, now_ms)) return false;
    bool clears = set_clears(plain.key);
    if (clears && has_tags(shard)) return false;
    bool is_update = clears && cache_of(shard)->marks == MARK_TIMED && is_update_of(shard, ref.hash, &plain.string.element, false);
    if (clears) log_clear(shard, &plain, now_ms);
    choose_marks(shard, INT64_MIN, now_ms);
    if (cache_of(shard)->marks && at_ms != EXPIRY_NEVER) cache_of(shard)->marks |= MARK_TIMED;
    uint64_t n = next_dot(shard, now_ms);
    struct sibling write = own_write(shard, n, marked_clock(shard, ref.hash), value);
    if (is_update) write.clock = conditional_clock(shard, write.clock, WRITE_IF_PRESENT);
    if (!clears) see(shard, &plain.string);
    log_key_write(shard, n, ref.hash, KIND_STRING);
    shard->own_bytes += value.len;
    if (at_ms == EXPIRY_NEVER) {
        plain_set(shard, &plain, &write, NULL);
        return true;
    }
    uint64_t text = htobe64((uint64_t)at_ms), clock = clock_of(write.clock) | (cache_of(shard)->marks ? MARK_OWN : 0);
    n = next_dot(shard, now_ms);
    struct sibling end = own_write(shard, n, clock, bytes_of(&text, EXPIRY_BYTES));
    log_key_write(shard, n, ref.hash, KIND_EXPIRY);
    plain_set(shard, &plain, &write, &end);
    tell_expiry(shard, ref.hash, at_ms);
    return true;
}

bool shortcut_expiry(struct shard *shard, struct key_ref ref, struct key *key, int64_t at_ms, uint64_t n, uint64_t clock) {
    struct plain plain;
    if (!key || at_ms == EXPIRY_NEVER || !skip_hooks(shard, ref) || !plain_open(shard, ref, key, PLAIN_EXPIRY, &plain)) return false;
    uint64_t text = htobe64((uint64_t)at_ms);
    struct sibling end = own_write(shard, n, clock, bytes_of(&text, EXPIRY_BYTES));
    see(shard, &plain.expiry);
    log_key_write(shard, n, ref.hash, KIND_EXPIRY);
    plain_expire(shard, &plain, &end);
    tell_expiry(shard, ref.hash, at_ms);
    return true;
}

/* Dead increments need later cleanup, so they take the slow path. */
static bool increase(struct shard *shard, struct plain *plain, __int128 by, int64_t now_ms) {
    const struct element *string = &plain->string.element;
    if (string->increment_count == PACKED_COUNTS_MAX || element_has_dead(string)) return false;
    if (!skip_hooks(shard, plain->ref) || !choose_for(shard, plain->ref, plain->key, now_ms)) return false;
    uint64_t n = next_dot(shard, now_ms), clock = marked_clock(shard, plain->ref.hash);
    log_key_write(shard, n, plain->ref.hash, KIND_STRING_INC);
    plain_increase(shard, plain, n, clock, by);
    return true;
}

bool shortcut_increase(struct shard *shard, struct key_ref ref, __int128 by, int64_t now_ms) {
    struct plain plain;
    return plain_open(shard, ref, shard_key_by_ref(shard, ref), PLAIN_STRING, &plain) && increase(shard, &plain, by, now_ms);
}

bool shortcut_add_integer(struct shard *shard, struct key_ref ref, struct key *key, int64_t by, int64_t now_ms, int64_t *sum) {
    struct plain plain;
    if (!plain_open(shard, ref, key, PLAIN_STRING, &plain) || !string_integer(shard, &plain.string.element, sum)) return false;
    return !ckd_add(sum, *sum, by) && increase(shard, &plain, fixed_from_i64(by), now_ms);
}

/* ------------------------------------------------------------------ merges
 * A lone timed value ends with its lone expiry. If that is a SET's or an EXPIRE's, and has not passed, repair.h has nothing to repair. */

static bool is_ordinary(const struct shard *shard, const struct sibling *expiry) {
    int64_t at_ms = expiry_time(expiry->data);
    return (marks_of(expiry->clock) == MARK_OWN || marks_of(expiry->clock) == MARK_TIED) && at_ms != EXPIRY_NEVER &&
           at_ms > clock_ms(shard->clock);
}

/* An own write may have to be kept for its delta (overtaken.h). */
static bool is_replaced(const struct shard *shard, const struct view *old, const struct removal *removal) {
    if (!removal || !old->element.sibling_count || !removal->gone(old->one.dot, removal->arg)) return false;
    return dot_replica(old->one.dot) != self_of(shard);
}

static bool may_merge(const struct shard *shard, const struct plain *plain, const struct timed_write *w) {
    const struct payload *value = w->value;
    if (value && (value->clock & (MARK_TIMED | MARK_PATCHABLE)) != MARK_TIMED) return false;
    if (!plain->key) return value;
    if (plain->string.element.increment_count || !is_replaced(shard, &plain->expiry, w->removal)) return false;
    if (!(plain->string.one.clock & MARK_TIMED) || !is_ordinary(shard, &plain->expiry.one)) return false;
    return !value || is_replaced(shard, &plain->string, w->removal);
}

bool shortcut_merge(struct shard *shard, const struct timed_write *w) {
    const struct doubts *doubts = &cache_of(shard)->doubts;
    struct sibling end = payload_sibling(w->expiry);
    struct plain plain;
    uint64_t hash = w->key.hash;
    if (shard->tells_all || shard->spill || !shard_is_whole(shard) || !is_ordinary(shard, &end)) return false;
    if ((doubts->count && doubts->items[doubts->count - 1].key_hash == hash) || held_find(shard, hash)) return false;
    if (!plain_open(shard, w->key, shard_key_by_ref(shard, w->key), PLAIN_BOTH, &plain) || !may_merge(shard, &plain, w)) return false;
    if (w->value) {
        struct sibling write = payload_sibling(w->value);
        if (plain.key) shard_tell_gone(shard, hash);
        if (plain.key) uses_replaced(shard, plain.key, hash);
        plain_set(shard, &plain, &write, &end);
        if (cache_of(shard)->uses.sharing.hears) uses_written(shard, shard_key_by_ref(shard, w->key), hash);
    } else {
        plain_expire(shard, &plain, &end);
    }
    tell_expiry(shard, hash, expiry_time(end.data));
    return true;
}

/* ------------------------------------------------------------- collections */

static void take_dot(struct shard *shard, uint64_t key_hash, struct plain_write *w, int64_t now_ms) {
    uint64_t n = next_dot(shard, now_ms);
    w->dot = dot_make(self_of(shard), n);
    w->clock = marked_clock(shard, key_hash);
    log_mutation(shard, n, key_hash, w->hash, w->name);
}

static void tell_added(const struct shard *shard, uint64_t key_hash, enum key_type type) {
    const struct shard_listener *listener = cache_of(shard)->listener;
    if (listener) listener->added(listener->arg, key_hash, type, self_of(shard));
}

bool shortcut_begin(struct shard *shard, struct key_ref ref, enum key_type type, const struct bytes *words, size_t count, int64_t now_ms) {
    struct plain_write writes[PLAIN_FIELDS_MAX];
    if (!count || count > PLAIN_FIELDS_MAX || has_tags(shard) || !replication_of(shard)->clock_held) return false;
    if (shard_key_by_ref(shard, ref) || !skip_hooks(shard, ref) || !choose_for(shard, ref, NULL, now_ms)) return false;
    for (size_t i = 0; i < count; i++) {
        writes[i].name = *words++;
        writes[i].value = type == KEY_HASH ? *words++ : NO_FIELD;
        writes[i].hash = shard_field_hash(shard, type_kind(type), writes[i].name);
    }
    if (!plain_can_begin(shard, ref.hash, writes, count)) return false;
    for (size_t i = 0; i < count; i++) take_dot(shard, ref.hash, &writes[i], now_ms);
    plain_begin(shard, ref, writes, count);
    for (size_t i = 0; i < count; i++) tell_added(shard, ref.hash, type);
    return true;
}

/* A long list or stream, and the name of the element at the end that is written. */
struct end {
    struct key *key;
    struct bytes name;
    bool behind;
};

static bool open_end(struct shard *shard, struct key_ref ref, enum kind kind, int64_t now_ms, struct end *end) {
    end->key = !has_tags(shard) && skip_hooks(shard, ref) ? shard_key_by_ref(shard, ref) : NULL;
    const struct ranked *order = end->key ? plain_order(shard, end->key, kind) : NULL;
    if (!order || !choose_for(shard, ref, end->key, now_ms)) return false;
    end->name = field_name(order_at(order, end->behind ? order->count - 1 : 0));
    return true;
}

/* Flattened: the calls among its many small steps would add a third to the instructions of a long push. */
__attribute__((flatten, noinline)) static bool push(struct shard *shard, struct key_ref ref, const struct end *end, enum key_type type,
                                                    struct plain_write *w, int64_t now_ms) {
    int order = bytes_compare(w->name, end->name);
    if ((end->behind ? order <= 0 : order >= 0) || !plain_can_push(w->name, w->value)) return false;
    w->hash = shard_field_hash(shard, type_kind(type), w->name);
    take_dot(shard, ref.hash, w, now_ms);
    shard->own_added += w->value.len;
    plain_push(shard, end->key, end->behind, w);
    tell_added(shard, ref.hash, type);
    return true;
}

size_t shortcut_push(struct shard *shard, struct key_ref ref, bool right, const struct bytes *values, size_t count, int64_t now_ms) {
    struct end end = {.behind = right};
    struct buf *position = &cache_of(shard)->position;
    uint8_t last[RUN_NAME_MAX];
    size_t pushed = 0;
    if (!open_end(shard, ref, KIND_ITEM, now_ms, &end)) return 0;
    for (; pushed < count; pushed++) {
        position_between(right ? end.name : NO_FIELD, right ? NO_FIELD : end.name, next_position_writer(shard), position);
        if (!push(shard, ref, &end, KEY_LIST, &(struct plain_write){.name = buf_bytes(position), .value = values[pushed]}, now_ms)) break;
        end.name = bytes_of(memcpy(last, position->data, position->len), position->len);
    }
    if (pushed) plain_pushed(shard, end.key);
    return pushed;
}

bool shortcut_append(struct shard *shard, struct key_ref ref, struct bytes name, struct bytes value, int64_t now_ms) {
    struct end end = {.behind = true};
    if (!open_end(shard, ref, KIND_ENTRY, now_ms, &end)) return false;
    if (!push(shard, ref, &end, KEY_STREAM, &(struct plain_write){.name = name, .value = value}, now_ms)) return false;
    if (cache_of(shard)->unread) unread_added(shard, ref.hash, name);
    plain_pushed(shard, end.key);
    return true;
}
