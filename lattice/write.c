/* Writes of clients: which keys and elements each one clears and writes (cache/writes.h). */
#include <assert.h>

#include "lattice/cache/note.h"
#include "lattice/values/position.h"
#include "lattice/cache/writes.h"
#include "lattice/shard.h"

/* Call it after each write of a part of a value. The tags are written after the part, because a note takes only earlier writes along (note.h). */
static inline void part_written(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    if (cache_of(shard)->sweep.has_tags) note_repeat_tags(shard, ref, now_ms);
    key_written(shard, ref, true);
}

/* ----------------------------------------------------------------- strings */

/* Returns the key for a write that replaces all of it. */
static struct key *key_for_set(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    struct key *key = key_for_write(shard, ref, now_ms);
    choose_marks(shard, INT64_MIN, now_ms);
    if (!key || !(key_has_expiry(key) || key_has_fields(key))) return key;
    key_clear(shard, key, now_ms);
    return shard_key_by_ref(shard, ref);
}

/* Call it right after the write of a string. */
static void write_own_expiry(struct shard *shard, struct key_ref ref, int64_t at_ms, int64_t now_ms) {
    uint64_t clock = shard->clock | (cache_of(shard)->marks ? MARK_OWN : 0), n = next_dot(shard, now_ms);
    write_expiry(shard, ref, shard_key_by_ref(shard, ref), at_ms, n, clock);
}

/* The write removes the concurrent values, and so an expiry that was a loser's may begin to count. Then it is replaced. */
static void set_keeping_expiry(struct shard *shard, struct key_ref ref, struct bytes value, int64_t now_ms) {
    int64_t at_ms = EXPIRY_NEVER;
    bool evicted = shard_is_evicted(shard, ref, now_ms, &at_ms);
    struct key *key = key_for_write(shard, ref, now_ms);
    bool may_differ = evicted || (key && !key_is_plain(key));
    bool is_visible = may_differ && key && key_visible(key, now_ms), has_losers = is_visible && lifetime_has_losers(shard, key);
    if (evicted) choose_marks(shard, at_ms, now_ms);
    else at_ms = is_visible ? key_expiry(key) : EXPIRY_NEVER;
    if (key && key_has_fields(key)) {
        key_clear(shard, key, now_ms);
        key = shard_key_by_ref(shard, ref);
    }
    write_element(shard, ref, key, KIND_STRING, (struct bytes){0}, value, now_ms);
    if (!may_differ || (key_expiry(key = shard_key_by_ref(shard, ref)) == at_ms && !has_losers)) return;
    if (at_ms == EXPIRY_NEVER) key_clear_expiry(shard, key, now_ms);
    else write_own_expiry(shard, ref, at_ms, now_ms);
}

void shard_set(struct shard *shard, struct key_ref ref, struct bytes value, bool keep_ttl, int64_t now_ms) {
    if (keep_ttl) set_keeping_expiry(shard, ref, value, now_ms);
    else write_element(shard, ref, key_for_set(shard, ref, now_ms), KIND_STRING, (struct bytes){0}, value, now_ms);
    key_written(shard, ref, false);
}

void shard_set_until(struct shard *shard, struct key_ref ref, struct bytes value, int64_t at_ms, int64_t now_ms) {
    struct key *key = key_for_set(shard, ref, now_ms);
    if (cache_of(shard)->marks && at_ms != EXPIRY_NEVER) cache_of(shard)->marks |= MARK_TIMED;
    write_element(shard, ref, key, KIND_STRING, (struct bytes){0}, value, now_ms);
    if (at_ms != EXPIRY_NEVER) write_own_expiry(shard, ref, at_ms, now_ms);
    key_written(shard, ref, false);
}

void shard_edit(struct shard *shard, struct key_ref ref, struct bytes value, int64_t now_ms) {
    const struct key *key = shard_find(shard, ref, now_ms);
    struct note note;
    bool noted = key && shard_read_note(shard, key, &note);
    shard_set(shard, ref, value, true, now_ms);
    if (noted) shard_write_note(shard, ref, &note, now_ms);
}

void shard_patch(struct shard *shard, struct key_ref ref, size_t at, struct bytes part, int64_t now_ms) {
    struct key *key = shard_peek(shard, ref, now_ms);
    struct scratch scratch;
    struct bytes old = key ? key_string(shard, key, &scratch) : (struct bytes){0};
    size_t len = at + part.len > old.len ? at + part.len : old.len;
    assert(part.len > 0);
    if (len == old.len && key_is_patchable(key)) {
        choose_marks(shard, key_expiry(key), now_ms);
        write_patched(shard, ref, key, KIND_STRING, (struct bytes){0}, old, &(struct patch){at, part}, now_ms);
        return;
    }
    uint8_t *text = mem_alloc(len);
    if (old.len) memcpy(text, old.data, old.len);
    memset(text + old.len, 0, len - old.len);
    memcpy(text + at, part.data, part.len);
    shard_edit(shard, ref, bytes_of(text, len), now_ms);
    mem_free(text);
}

void shard_increase(struct shard *shard, struct key_ref ref, __int128 by, int64_t now_ms) {
    write_increase(shard, ref, KIND_STRING_INC, (struct bytes){0}, by, now_ms);
    part_written(shard, ref, now_ms);
}

void shard_add_to_field(struct shard *shard, struct key_ref ref, enum key_type type, struct bytes name, __int128 by, int64_t now_ms) {
    write_increase(shard, ref, kind_adding(type_kind(type)), name, by, now_ms);
    part_written(shard, ref, now_ms);
}

void shard_write_field(struct shard *shard, struct key_ref ref, enum key_type type, struct bytes name, struct bytes value, int64_t now_ms) {
    write_element(shard, ref, key_for_write(shard, ref, now_ms), shard_field_hash(shard, type_kind(type), name), name, value, now_ms);
    part_written(shard, ref, now_ms);
}

/* Ends a removal of some fields. If only timed writes are left of a key that did not expire, it must go on doing so. */
static void settle_removal(struct shard *shard, struct key_ref ref, struct handle *handle, int64_t now_ms) {
    const struct key *key = handle->key;
    bool would_end = key_expiry(key) == EXPIRY_NEVER && lifetime_end(key, lifetime_verdict(shard, key)) != EXPIRY_NEVER;
    handle_settle(shard, handle, true);
    if (would_end) give_expiry(shard, ref, shard_key_by_ref(shard, ref), EXPIRY_NEVER, now_ms);
}

/* Removes a live field of a visible key. */
static void remove_field(struct shard *shard, struct key_ref ref, struct key *key, struct field *field, uint64_t hash, int64_t now_ms) {
    /* Removing the last element removes the key and its expiry, as in Redis. */
    if (key_live_elements(key) == 1) {
        key_clear(shard, key, now_ms);
        return;
    }
    struct handle handle;
    handle_init(&handle, key, ref.hash, hash);
    handle.field = field;
    handle_refresh(&handle);
    remove_element(shard, &handle, field_name(field), now_ms);
    settle_removal(shard, ref, &handle, now_ms);
}

bool shard_remove_field(struct shard *shard, struct key_ref ref, enum key_type type, struct bytes name, int64_t now_ms) {
    struct key *key = shard_find(shard, ref, now_ms);
    struct field *field = key ? key_field(shard, key, type, name) : NULL;
    if (field) remove_field(shard, ref, key, field, shard_field_hash(shard, type_kind(type), name), now_ms);
    return field != NULL;
}

/* ------------------------------------------------------------------- lists */

static struct bytes name_at(const struct ranked *order, uint64_t rank) {
    return rank < order->count ? field_name(order_at(order, rank)) : (struct bytes){0};
}

/* A position between two others is new. A faulty node may have sent items between which none fits. Then there could be an equal position. */
static bool is_new(struct bytes position, struct bytes right) { return !right.len || bytes_compare(position, right) < 0; }

static void add_item(struct shard *shard, struct key_ref ref, struct key *key, uint64_t rank, struct bytes name, struct bytes value, int64_t now_ms) {
    uint64_t hash = shard_field_hash(shard, KIND_ITEM, name);
    uint64_t n = next_dot(shard, now_ms);
    struct handle handle;
    handle_make_new(shard, ref, key, hash, name, &handle);
    handle.rank = rank;
    bool was_live = handle.key && key_live(handle.key);
    handle_begin_change(shard, &handle);
    handle_add(shard, &handle, dot_make(self_of(shard), n), marked_clock(shard, ref.hash), value);
    handle_end_change(shard, &handle);
    log_mutation(shard, n, ref.hash, hash, name);
    handle_settle(shard, &handle, was_live);
}

void shard_insert_item(struct shard *shard, struct key_ref ref, uint64_t rank, struct bytes value, int64_t now_ms) {
    static const struct ranked nothing;
    struct key *key = key_for_write(shard, ref, now_ms);
    const struct ranked *order = key && key_live(key) ? key_order(key, KEY_LIST) : &nothing;
    if (!cache_of(shard)->writer) cache_of(shard)->writer = position_writer_id(replicas_id(shard->config.replicas, self_of(shard)));
    struct position_writer writer = {cache_of(shard)->writer, shard_own(shard) + 1};
    assert(rank <= order->count);
    struct bytes right = name_at(order, rank);
    position_between(rank ? name_at(order, rank - 1) : (struct bytes){0}, right, writer, &cache_of(shard)->position);
    struct bytes name = buf_bytes(&cache_of(shard)->position);
    if (is_new(name, right)) add_item(shard, ref, key, rank, name, value, now_ms);
    else write_element(shard, ref, key, shard_field_hash(shard, KIND_ITEM, name), name, value, now_ms);
    part_written(shard, ref, now_ms);
}

void shard_replace_item(struct shard *shard, struct key_ref ref, uint64_t rank, struct bytes value, int64_t now_ms) {
    struct bytes name = name_at(key_order(shard_find(shard, ref, now_ms), KEY_LIST), rank);
    cache_of(shard)->position.len = 0;
    buf_put_bytes(&cache_of(shard)->position, name); /* a copy, since the write may move the item */
    shard_write_field(shard, ref, KEY_LIST, buf_bytes(&cache_of(shard)->position), value, now_ms);
}

static void remove_item(struct shard *shard, struct handle *handle, void *now_ms) {
    remove_element(shard, handle, handle->field_name, *(const int64_t *)now_ms);
}

void shard_remove_items(struct shard *shard, struct key_ref ref, enum key_type type, uint64_t rank, uint64_t count, int64_t now_ms) {
    struct key *key = shard_find(shard, ref, now_ms);
    for (uint64_t removed; count; count -= removed) {
        const struct ranked *order = key_order(key, type);
        struct field *field = order_at(order, rank);
        uint64_t left = order->count - 1; /* the last one takes the key along */
        struct handle last;
        removed = key_each_beside(shard, key, ref.hash, type_kind(type), field, count < left ? count : left, remove_item, &now_ms, &last);
        if (removed) {
            settle_removal(shard, ref, &last, now_ms);
        } else {
            remove_field(shard, ref, key, field, field_hash(shard, field, type_kind(type)), now_ms);
            removed = 1;
        }
        if (count > removed) key = shard_key_by_ref(shard, ref); /* it may have become small */
    }
}

void shard_expire(struct shard *shard, struct key_ref ref, int64_t at_ms, int64_t now_ms) {
    struct key *key = shard_find(shard, ref, now_ms);
    if (key) give_expiry(shard, ref, key, at_ms, now_ms);
}
