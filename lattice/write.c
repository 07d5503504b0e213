/* Writes of clients: which keys and elements each one clears and writes (cache/writes.h). */
#include <assert.h>

#include "lattice/invalidation/note.h"
#include "lattice/eviction/partial.h"
#include "lattice/values/position.h"
#include "lattice/cache/shortcuts.h"
#include "lattice/operations/patch.h"
#include "lattice/shard.h"

/* Call it after each write of a part of a value. The tags are written after the part, because a note takes only earlier writes along (note.h). */
static inline void part_written(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    if (cache_of(shard)->sweep.has_tags) note_repeat_tags(shard, ref, now_ms);
    key_written(shard, ref, true);
}

/* ----------------------------------------------------------------- strings */

/* Returns the key for a write that replaces all of it. */
static struct key *key_for_set(struct shard *shard, struct key_ref ref, int64_t now_ms, bool *is_update) {
    struct key *key = key_for_write(shard, ref, now_ms);
    struct view view;
    *is_update = key && cache_of(shard)->marks == MARK_TIMED && is_update_of(shard, ref.hash, key_string_element(key, &view), false);
    choose_marks(shard, INT64_MIN, now_ms);
    if (!set_clears(key)) return key;
    key_clear(shard, key, REMOVAL_NONE, now_ms);
    return shard_key_by_ref(shard, ref);
}

/* Call it right after the write of a string. */
static void write_own_expiry(struct shard *shard, struct key_ref ref, int64_t at_ms, int64_t now_ms) {
    uint64_t clock = shard->clock | (cache_of(shard)->marks ? MARK_OWN : 0), n = next_dot(shard, now_ms);
    write_expiry(shard, ref, shard_key_by_ref(shard, ref), at_ms, n, clock);
}

/* The write removes the concurrent values, and so an expiry that was a loser's may begin to count. Then it is replaced. */
static void set_keeping_expiry(struct shard *shard, struct key_ref ref, struct bytes value, const struct patch *patch, int64_t now_ms) {
    int64_t at_ms = EXPIRY_NEVER;
    bool evicted = shard_is_evicted(shard, ref, now_ms, &at_ms);
    struct key *key = key_for_part(shard, ref, hll_is(value) ? KEY_STRING : KEY_NONE, now_ms);
    bool may_differ = evicted || (key && !key_is_plain(key));
    bool is_visible = may_differ && key && key_visible(key, now_ms), has_losers = is_visible && lifetime_has_losers(shard, key);
    if (evicted) choose_marks(shard, at_ms, now_ms);
    else at_ms = is_visible ? key_expiry(key) : EXPIRY_NEVER;
    if (key && key_has_fields(key)) {
        key_clear(shard, key, REMOVAL_NONE, now_ms);
        key = shard_key_by_ref(shard, ref);
    }
    write_patched(shard, ref, key, KIND_STRING, (struct bytes){0}, value, patch, now_ms);
    if (!may_differ || (key_expiry(key = shard_key_by_ref(shard, ref)) == at_ms && !has_losers)) return;
    if (at_ms == EXPIRY_NEVER) key_clear_expiry(shard, key, now_ms);
    else write_own_expiry(shard, ref, at_ms, now_ms);
}

static void replace_key(struct shard *shard, struct key_ref ref, struct bytes value, const struct patch *patch, int64_t at_ms, int64_t now_ms) {
    bool is_update;
    struct key *key = key_for_set(shard, ref, now_ms, &is_update);
    uint64_t plain = is_update ? shard_begin_condition(shard, WRITE_IF_PRESENT) : 0;
    if (cache_of(shard)->marks && at_ms != EXPIRY_NEVER) cache_of(shard)->marks |= MARK_TIMED;
    write_patched(shard, ref, key, KIND_STRING, (struct bytes){0}, value, patch, now_ms);
    if (at_ms != EXPIRY_NEVER) write_own_expiry(shard, ref, at_ms, now_ms);
    if (is_update) shard_end_condition(shard, plain);
}

void shard_set(struct shard *shard, struct key_ref ref, struct bytes value, bool keep_ttl, int64_t now_ms) {
    if (keep_ttl) set_keeping_expiry(shard, ref, value, NULL, now_ms);
    else if (!shortcut_set(shard, ref, value, EXPIRY_NEVER, now_ms)) replace_key(shard, ref, value, NULL, EXPIRY_NEVER, now_ms);
    key_written(shard, ref, false);
}

void string_set_until(struct shard *shard, struct key_ref ref, struct bytes value, const struct patch *patch, int64_t at_ms, int64_t now_ms) {
    replace_key(shard, ref, value, patch, at_ms, now_ms);
    key_written(shard, ref, false);
}

void shard_set_until(struct shard *shard, struct key_ref ref, struct bytes value, int64_t at_ms, int64_t now_ms) {
    if (shortcut_set(shard, ref, value, at_ms, now_ms)) key_written(shard, ref, false);
    else string_set_until(shard, ref, value, NULL, at_ms, now_ms);
}

void string_edit(struct shard *shard, struct key_ref ref, struct bytes value, const struct patch *patch, int64_t now_ms) {
    const struct key *key = shard_find(shard, ref, now_ms);
    struct note note;
    bool noted = key && shard_read_note(shard, key, &note);
    set_keeping_expiry(shard, ref, value, patch, now_ms);
    key_written(shard, ref, false);
    if (noted) shard_write_note(shard, ref, &note, now_ms);
}

void shard_edit(struct shard *shard, struct key_ref ref, struct bytes value, int64_t now_ms) { string_edit(shard, ref, value, NULL, now_ms); }

void shard_increase(struct shard *shard, struct key_ref ref, __int128 by, int64_t now_ms) {
    if (!shortcut_increase(shard, ref, by, now_ms))
        write_increase(shard, ref, key_for_part(shard, ref, KEY_STRING, now_ms), KIND_STRING_INC, (struct bytes){0}, by, now_ms);
    part_written(shard, ref, now_ms);
}

enum status shard_add_integer(struct shard *shard, struct key_ref ref, struct key *key, int64_t by, int64_t now_ms, int64_t *sum) {
    int64_t value = 0;
    if (key && shortcut_add_integer(shard, ref, key, by, now_ms, &value)) {
        part_written(shard, ref, now_ms);
    } else {
        if (key && !key_integer(shard, key, &value)) return STATUS_ERR_INVALID;
        if (__builtin_add_overflow(value, by, &value)) return STATUS_ERR_OVERFLOW;
        shard_increase(shard, ref, fixed_from_i64(by), now_ms);
    }
    *sum = value;
    return STATUS_OK;
}

/* ------------------------------------------------------------------ fields */

/* Returns what the field TTLs say of a field that is about to be written. One that has expired is removed first, so *key may change. */
static struct field_life life_for_write(struct shard *shard, struct key_ref ref, struct key **key, struct bytes name, bool adds, int64_t now_ms) {
    const struct ttl_index *ttl_index = *key ? key_ttl_index(*key) : NULL;
    if (ttl_index) {
        struct field_life life = field_life(shard, *key, name);
        if (!life.field_ttl_hash || (life.is_live && life.end_ms > ttl_index->now_ms)) return life;
        if (adds) revival_field_begins(shard, ref, *key, &life, now_ms);
        field_drop(shard, ref, name, now_ms);
        *key = shard_key_by_ref(shard, ref);
    }
    return (struct field_life){.end_ms = EXPIRY_NEVER};
}

/* Clients that watch the key hear of the write that carries the expiry, and not of an expiry that it has only kept. */
static void write_kept_ttl(struct shard *shard, struct key_ref ref, struct bytes name, struct buf *text, bool alone, int64_t now_ms) {
    if (cache_of(shard)->watched) watched_pause(shard, true);
    field_write_ttl(shard, ref, name, FIELD_TTL_CARRIED, buf_bytes(text), alone, now_ms);
    if (cache_of(shard)->watched) watched_pause(shard, false);
}

static bool has_own_write(struct shard *shard, struct key_ref ref, struct key *key, enum kind kind, struct bytes name) {
    struct handle handle;
    if (!handle_find(shard, key, ref.hash, shard_field_hash(shard, kind, name), name, &handle)) return false;
    for (uint32_t i = 0; i < handle.element->sibling_count; i++)
        if (dot_is_own(handle.element->siblings[i].dot, shard)) return true;
    return false;
}

/* A peer may still have a value of this node that a third one has removed. This node's next carried field TTL replaces the expiry of that value
 * there. So an empty write removes the value, too. */
static void remove_former_value(struct shard *shard, struct key_ref ref, struct key *key, struct bytes name, int64_t now_ms) {
    struct buf ttl_name = {0};
    field_ttl_name(&ttl_name, name, FIELD_TTL_CARRIED);
    if (!has_own_write(shard, ref, key, KIND_FIELD_TTL, buf_bytes(&ttl_name)) && !has_own_write(shard, ref, key, KIND_FIELD, name))
        log_mutation(shard, next_dot(shard, now_ms), ref.hash, shard_field_hash(shard, KIND_FIELD, name), name);
    buf_fini(&ttl_name);
}

static void carry_ttl(struct shard *shard, struct key_ref ref, struct key *key, struct bytes name, int64_t at_ms, int64_t now_ms) {
    struct buf text = {0};
    if (cache_of(shard)->held.has_members) remove_former_value(shard, ref, key, name, now_ms);
    field_ttl_text(shard, key, name, FIELD_TTL_CARRIED, at_ms, &text);
    write_kept_ttl(shard, ref, name, &text, false, now_ms);
    buf_fini(&text);
}

void shard_add_to_field(struct shard *shard, struct key_ref ref, enum key_type type, struct bytes name, __int128 by, int64_t now_ms) {
    struct key *key = key_for_part(shard, ref, type, now_ms);
    int64_t at_ms = type == KEY_HASH ? life_for_write(shard, ref, &key, name, true, now_ms).end_ms : EXPIRY_NEVER;
    if (at_ms != EXPIRY_NEVER) {
        carry_ttl(shard, ref, key, name, at_ms, now_ms);
        key = shard_key_by_ref(shard, ref);
    }
    write_increase(shard, ref, key, kind_adding(type_kind(type)), name, by, now_ms);
    part_written(shard, ref, now_ms);
}

static void write_timed_field(struct shard *shard, struct key_ref ref, struct key *key, struct bytes name, struct bytes value, int64_t at_ms,
                              int64_t now_ms) {
    struct field_life was = life_for_write(shard, ref, &key, name, false, now_ms);
    bool keeps = at_ms == FIELD_KEEPS_EXPIRY && life_is_timed(&was);
    struct buf text = {0};
    if (at_ms == FIELD_KEEPS_EXPIRY) at_ms = was.end_ms;
    write_element(shard, ref, key, shard_field_hash(shard, KIND_FIELD, name), name, value, now_ms);
    if (was.field_ttl_hash && !keeps) field_drop_ttls(shard, ref, name, now_ms);
    if (at_ms == EXPIRY_NEVER) return;
    field_ttl_text_of_new(shard, shard_key_by_ref(shard, ref), name, keeps ? &was.root : NULL, at_ms, &text);
    if (keeps) write_kept_ttl(shard, ref, name, &text, true, now_ms);
    else field_write_ttl(shard, ref, name, FIELD_TTL_CARRIED, buf_bytes(&text), true, now_ms);
    buf_fini(&text);
}

bool shard_begin_fields(struct shard *shard, struct key_ref ref, enum key_type type, const struct bytes *words, size_t count, int64_t now_ms) {
    assert(type == KEY_HASH || type == KEY_SET);
    bool written = shortcut_begin(shard, ref, type, words, count, now_ms);
    if (written) part_written(shard, ref, now_ms);
    return written;
}

void shard_write_field(struct shard *shard, struct key_ref ref, enum key_type type, struct bytes name, struct bytes value, int64_t now_ms) {
    if (type == KEY_STREAM && shortcut_append(shard, ref, name, value, now_ms)) {
        part_written(shard, ref, now_ms);
        return;
    }
    struct key *key = key_for_part(shard, ref, type, now_ms);
    if (type == KEY_HASH && key && key_ttl_index(key)) write_timed_field(shard, ref, key, name, value, EXPIRY_NEVER, now_ms);
    else write_element(shard, ref, key, shard_field_hash(shard, type_kind(type), name), name, value, now_ms);
    part_written(shard, ref, now_ms);
}

void shard_set_field_until(struct shard *shard, struct key_ref ref, struct bytes name, struct bytes value, int64_t at_ms, int64_t now_ms) {
    write_timed_field(shard, ref, key_for_part(shard, ref, KEY_HASH, now_ms), name, value, at_ms, now_ms);
    part_written(shard, ref, now_ms);
}

/* True if the field has only increments, and those of this node would never end once the given field TTL is removed. */
static bool counts_without_ttl(struct shard *shard, struct key_ref ref, struct bytes name) {
    struct key *key = shard_key_by_ref(shard, ref);
    struct handle handle;
    struct buf ttl_name = {0};
    if (!handle_find(shard, key, ref.hash, shard_field_hash(shard, KIND_FIELD, name), name, &handle)) return false;
    const struct increment *own = element_increment(handle.element, self_of(shard));
    if (handle.element->sibling_count || !own || !increment_live(own)) return false;
    field_ttl_name(&ttl_name, name, FIELD_TTL_CARRIED);
    bool has_carried = has_own_write(shard, ref, key, KIND_FIELD_TTL, buf_bytes(&ttl_name));
    buf_fini(&ttl_name);
    return !has_carried;
}

void shard_expire_field(struct shard *shard, struct key_ref ref, struct bytes name, int64_t at_ms, int64_t now_ms) {
    const struct key *key = shard_peek(shard, ref, now_ms);
    struct buf text = {0};
    if (!key || !key_field(shard, key, KEY_HASH, name)) return;
    fields_hold(shard, key, ref.hash, now_ms);
    field_ttl_text(shard, key, name, FIELD_TTL_GIVEN, at_ms, &text);
    field_write_ttl(shard, ref, name, FIELD_TTL_GIVEN, buf_bytes(&text), true, now_ms);
    buf_fini(&text);
    if (at_ms != EXPIRY_NEVER && cache_of(shard)->held.has_members && counts_without_ttl(shard, ref, name))
        carry_ttl(shard, ref, shard_key_by_ref(shard, ref), name, at_ms, now_ms);
}

/* Removes a live field of a visible key. */
static void remove_field(struct shard *shard, struct key_ref ref, struct key *key, struct field *field, uint64_t hash, int64_t now_ms) {
    /* Removing the last element removes the key and its expiry, as in Redis. */
    if (key_live_elements(key) == 1 && !key_is_partial(shard, ref.hash)) {
        key_end(shard, key, ref.hash, REMOVAL_EMPTIED, now_ms);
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
    revival_field_deleted(shard, ref.hash, type, name, now_ms);
    if (partial_remove(shard, ref, type, name, now_ms)) return true;
    struct key *key = shard_find(shard, ref, now_ms);
    struct field *field = key ? key_field(shard, key, type, name) : NULL;
    if (!field) return false;
    if (type == KEY_HASH && key_ttl_index(key) && key_live_elements(key) > 1) field_drop(shard, ref, name, now_ms);
    else remove_field(shard, ref, key, field, shard_field_hash(shard, type_kind(type), name), now_ms);
    return true;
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
    shard->own_bytes += value.len;
    shard->own_added += value.len;
    bool was_live = handle.key && key_live(handle.key);
    handle_begin_change(shard, &handle);
    handle_add(shard, &handle, dot_make(self_of(shard), n), marked_clock(shard, ref.hash), value);
    handle_end_change(shard, &handle);
    log_mutation(shard, n, ref.hash, hash, name);
    handle_settle(shard, &handle, was_live);
}

void shard_insert_item(struct shard *shard, struct key_ref ref, uint64_t rank, struct bytes value, int64_t now_ms) {
    static const struct ranked nothing;
    struct key *key = key_for_part(shard, ref, KEY_LIST, now_ms);
    const struct ranked *order = key && key_live(key) ? key_order(key, KEY_LIST) : &nothing;
    struct position_writer writer = next_position_writer(shard);
    assert(rank <= order->count);
    struct bytes right = name_at(order, rank);
    position_between(rank ? name_at(order, rank - 1) : (struct bytes){0}, right, writer, &cache_of(shard)->position);
    struct bytes name = buf_bytes(&cache_of(shard)->position);
    if (is_new(name, right)) add_item(shard, ref, key, rank, name, value, now_ms);
    else write_element(shard, ref, key, shard_field_hash(shard, KIND_ITEM, name), name, value, now_ms);
    part_written(shard, ref, now_ms);
}

void shard_push_items(struct shard *shard, struct key_ref ref, bool right, const struct bytes *values, size_t count, int64_t now_ms) {
    for (size_t at = 0, pushed; at < count; at += pushed) {
        if ((pushed = shortcut_push(shard, ref, right, values + at, count - at, now_ms))) {
            part_written(shard, ref, now_ms);
            continue;
        }
        const struct key *key = right ? key_for_part(shard, ref, KEY_LIST, now_ms) : NULL;
        shard_insert_item(shard, ref, key ? key_field_count(key, KEY_LIST) : 0, values[at], now_ms);
        pushed = 1;
    }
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
    else if (partial_is_open(shard, ref.hash, NULL)) key_write_expiry(shard, ref, at_ms, now_ms);
}
