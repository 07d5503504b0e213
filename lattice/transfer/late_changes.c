/* Applies additions and removals in the key's new group. */
#include "lattice/transfer/late_changes.h"

#include "lattice/transfer/tombstones/tombstone_format.h"
#include "lattice/cache/writes.h"
#include "lattice/shard.h"
#include "lattice/values/score.h"

#define APPLIED_MS (INT64_C(3600) * 1000)

/* -------------------------------------------------------------------- copies */

static bool is_copied(struct write w, void *arg) { return (void)arg, is_copy_clock(w.clock); }
static bool is_not_copied(struct write w, void *arg) { return !is_copied(w, arg); }
static bool is_copied_or_before(struct write w, void *ms) { return is_copy_clock(w.clock) || !write_is_after(w, ms); }

void late_changes_set_clock(struct shard *shard, bool are_copies, int64_t now_ms) {
    uint64_t clock = shard_tick(shard, now_ms);
    shard_write_at(shard, clock + (are_copies ? (CLOCK_OF_COPY - clock) & CLOCK_OF_COPY_MASK : is_copy_clock(clock)));
}

#define NO_COPY UINT64_MAX

static uint64_t check_of_copy(const struct element *e) {
    const struct sibling *s = e->siblings;
    return e->sibling_count == 1 && is_copy_clock(s->clock) ? tombstone_check(bytes_of(s->data, s->len)) : NO_COPY;
}

/* ------------------------------------------------------------------- one key */

struct target {
    struct shard *shard;
    struct key_ref ref;
    enum key_type type;
    int64_t now_ms;
    bool has_noted;
};

static const struct element nothing;

static struct key *key_of(const struct target *t) { return shard_peek(t->shard, t->ref, t->now_ms); }
static uint64_t length_of(const struct target *t) { return key_of(t) ? key_field_count(key_of(t), t->type) : 0; }

static const struct element *find(const struct target *t, uint64_t field_hash, struct bytes name, struct handle *handle) {
    struct key *key = key_of(t);
    if (!key || !handle_find(t->shard, key, t->ref.hash, field_hash, name.len ? name : IN_NO_RUN, handle)) return &nothing;
    return t->type == KEY_HASH && !key_field(t->shard, key, KEY_HASH, field_name(handle->field)) ? &nothing : handle->element;
}

static uint64_t check_of_item(const struct target *t, uint64_t rank) {
    struct key *key = key_of(t);
    struct handle handle;
    handle_field(t->shard, key, t->ref.hash, KIND_ITEM, order_at(key_order(key, KEY_LIST), rank), &handle);
    return check_of_copy(handle.element);
}

static void increase(const struct target *t, struct bytes name, __int128 by) {
    if (t->type == KEY_STRING)
        shard_increase(t->shard, t->ref, by, t->now_ms);
    else
        shard_add_to_field(t->shard, t->ref, t->type, name, by, t->now_ms);
}

static struct bytes noted(const struct target *t, uint64_t id) {
    return tombstone_hash_get(t->shard, HASH_APPLIED, tombstone_name_of(t->ref.hash, id));
}

static void note(struct target *t, uint64_t id, struct bytes value) {
    struct tombstone_hash_name name;
    tombstone_hash_put(t->shard, HASH_APPLIED, tombstone_name_of(t->ref.hash, id), value, t->now_ms);
    if (!t->has_noted) shard_expire(t->shard, tombstone_hash_ref(t->shard, HASH_APPLIED, &name), t->now_ms + APPLIED_MS, t->now_ms);
    t->has_noted = true;
}

/* Records that the item is applied. False if it already was. */
static bool take_item(struct target *t, uint64_t field_hash) {
    if (noted(t, field_hash).len) return false;
    note(t, field_hash, bytes_str("1"));
    return true;
}

/* ----------------------------------------------------------------- additions */

struct addition {
    struct bytes name, value, increments;
    uint64_t field_hash, flags, check;
    int64_t written_ms, end_ms;
};

static bool next_addition(const struct target *t, struct unpacker *u, struct addition *a) {
    if (!unpack_more(u)) return false;
    a->name = unpack_text(u);
    a->flags = unpack_number(u);
    a->value = unpack_text(u);
    a->written_ms = (int64_t)unpack_at_most(u, INT64_MAX);
    a->check = unpack_at_most(u, UINT32_MAX);
    a->end_ms = end_of_number(unpack_at_most(u, t->type == KEY_HASH ? FIELD_EXPIRY_MAX : 0));
    a->increments = unpack_text(u);
    a->field_hash = t->type == KEY_STRING ? KIND_STRING : shard_field_hash(t->shard, type_kind(t->type), a->name);
    if ((a->increments.len && !kind_may_count(type_kind(t->type))) || (!type_table[t->type].read && a->value.len)) unpack_fail(u);
    return !u->bad;
}

static void add_increments(struct target *t, const struct addition *a) {
    for (struct unpacker u = {a->increments, false}; unpack_more(&u);) {
        uint64_t id = unpack_number(&u) ^ a->field_hash;
        struct bytes from = u.rest;
        uint64_t n = unpack_number(&u);
        __int128 total = unpack_fixed(&u);
        from.len -= u.rest.len;
        uint64_t base_n = unpack_number(&u);
        __int128 base = unpack_fixed(&u);
        struct unpacker before = {noted(t, id), false};
        uint64_t applied_n = unpack_number(&before);
        if (u.bad || n <= applied_n) continue;
        increase(t, a->name, total_since(total, applied_n > base_n ? unpack_fixed(&before) : base));
        note(t, id, from);
    }
}

/* Some concurrent values are read as their join, such as HyperLogLogs and states of a stream. */
static bool unite(const struct target *t, const struct addition *a, const struct element *e) {
    struct scratch own, both;
    bool (*is_joinable)(struct bytes) = type_table[t->type].is_joinable;
    if (!is_joinable || !e->sibling_count || !is_joinable(a->value)) return false;
    struct bytes here = type_table[t->type].read(e, t->shard->config.replicas, &own);
    if (!is_joinable(here)) return false;
    struct sibling pair[] = {{e->siblings->dot, 1, (uint8_t *)(uintptr_t)here.data, (uint32_t)here.len},
                             {e->siblings->dot, 2, (uint8_t *)(uintptr_t)a->value.data, (uint32_t)a->value.len}};
    struct buf joined = {0}; /* a copy, since `read` may return the value that the write frees */
    buf_put_bytes(&joined, type_table[t->type].read(&(struct element){pair, .sibling_count = 2}, t->shard->config.replicas, &both));
    if (t->type == KEY_STRING)
        shard_edit(t->shard, t->ref, buf_bytes(&joined), t->now_ms);
    else
        shard_write_field(t->shard, t->ref, t->type, a->name, buf_bytes(&joined), t->now_ms);
    buf_fini(&joined);
    return true;
}

static bool wins(const struct target *t, const struct addition *a, const struct element *e) {
    if (!e->sibling_count) return true;
    if (a->flags & ADDITION_IS_LISTED && check_of_copy(e) == a->check) return a->flags & ADDITION_BEATS_COPY;
    return a->written_ms > clock_ms(element_newest(e, t->shard->config.replicas)->clock);
}

/* Returns true if it has written the value. Increments here were concurrent, so they stay. */
static bool add_value(const struct target *t, const struct addition *a, int64_t key_end_ms) {
    struct handle handle;
    const struct element *e = find(t, a->field_hash, a->name, &handle);
    if (!(a->flags & ADDITION_HAS_VALUE) || unite(t, a, e) || !wins(t, a, e)) return false;
    __int128 sum = element_sum(e);
    if (t->type == KEY_STRING)
        shard_set_until(t->shard, t->ref, a->value, key_end_ms, t->now_ms);
    else if (a->end_ms != EXPIRY_NEVER)
        shard_set_field_until(t->shard, t->ref, a->name, a->value, a->end_ms, t->now_ms);
    else
        shard_write_field(t->shard, t->ref, t->type, a->name, a->value, t->now_ms);
    if (sum) increase(t, a->name, sum);
    return true;
}

static bool add_element(struct target *t, const struct addition *a, bool may_count, int64_t key_end_ms) {
    struct handle handle;
    bool is_new = !element_live(find(t, a->field_hash, a->name, &handle));
    if (a->end_ms <= t->now_ms || (a->increments.len && !may_count && !is_new)) return false;
    bool has_written = add_value(t, a, key_end_ms);
    add_increments(t, a);
    if (is_new && !has_written && a->end_ms != EXPIRY_NEVER) shard_expire_field(t->shard, t->ref, a->name, a->end_ms, t->now_ms);
    return has_written;
}

/* Positions differ in the copied list. So an item goes to the head or the tail, unless it replaces a listed one. */
static void add_item(struct target *t, const struct addition *a, uint64_t *at_head) {
    if (!(a->flags & ADDITION_BEATS_COPY) || !take_item(t, a->field_hash)) return;
    uint64_t length = length_of(t), rank = a->flags & ADDITION_IS_LISTED ? 0 : length;
    while (rank < length && check_of_item(t, rank) != a->check) rank++;
    if (rank < length)
        shard_replace_item(t->shard, t->ref, rank, a->value, t->now_ms);
    else
        shard_insert_item(t->shard, t->ref, a->flags & ADDITION_IS_AT_HEAD ? (*at_head)++ : length, a->value, t->now_ms);
}

/* Resolves a conflict of types: the last writer wins. */
static bool make_way(const struct target *t, int64_t written_ms, int64_t listed_ms) {
    const struct key *key = key_of(t);
    uint64_t latest = 0;
    if (!key) return true;
    if (!key_is_purged(t->shard, key)) {
        if (key_type(t->shard, key) == t->type) return true;
        each_write(key, take_latest_clock, &latest);
        bool is_copy = listed_ms && each_write(key, is_copied, NULL); /* a copy loses if a wrong clock has dated it in the future */
        if (is_copy ? written_ms < listed_ms && listed_ms <= t->now_ms : written_ms < clock_ms(latest)) return false;
    }
    shard_remove(t->shard, t->ref, REMOVAL_REPEATED, t->now_ms);
    return true;
}

enum late_result late_changes_add(struct shard *shard, struct key_ref ref, struct bytes additions, int64_t end_ms, int64_t now_ms) {
    struct unpacker u = {additions, false};
    struct target t = {shard, ref, type_of_kind((enum kind)unpack_at_most(&u, KIND_MASK)), .now_ms = now_ms};
    uint64_t flags = unpack_number(&u), at_head = 0;
    int64_t listed_end_ms = end_of_number(unpack_number(&u)), listed_ms = (int64_t)unpack_at_most(&u, INT64_MAX);
    int64_t oldest_ms = INT64_MAX, newest_ms = 0;
    struct unpacker all = u;
    struct addition a;
    if (t.type == KEY_UNKNOWN || type_table[t.type].within) return LATE_MALFORMED;
    while (next_addition(&t, &all, &a)) {
        if (a.written_ms < oldest_ms) oldest_ms = a.written_ms;
        if (a.written_ms > newest_ms) newest_ms = a.written_ms;
    }
    if (all.bad) return LATE_MALFORMED;
    if (end_ms <= now_ms || shard_revoked_until(shard, ref.hash) > oldest_ms || !make_way(&t, newest_ms, listed_ms)) return LATE_MERGED;
    bool is_new = !key_of(&t), may_count = is_new || flags & ADDITIONS_ARE_SURE, has_string = false;
    if (is_new && flags & ADDITIONS_ARE_PART && listed_end_ms <= now_ms) return LATE_MERGED; /* the rest has expired */
    shard_repeat_lift(shard, ref.hash, now_ms);
    while (next_addition(&t, &u, &a)) {
        if (t.type != KEY_LIST)
            has_string |= add_element(&t, &a, may_count, end_ms) && t.type == KEY_STRING;
        else if (may_count)
            add_item(&t, &a, &at_head);
    }
    if (!key_of(&t)) return LATE_MERGED;
    if (!has_string && end_ms != EXPIRY_NEVER && (is_new || (!listed_ms && end_ms > key_expiry(key_of(&t)))))
        shard_expire(shard, ref, end_ms, now_ms);
    return is_new || has_string ? LATE_REPLACED : LATE_MERGED;
}

/* ------------------------------------------------------------------ removals */

struct late_removal {
    uint64_t field_hash, check;
    struct bytes name;
    int64_t old_end_ms, new_end_ms;
    __int128 kept;
};

/* Reads the next removal, skipping those for another type. */
static bool next_removal(const struct target *t, struct unpacker *u, struct late_removal *r) {
    while (unpack_more(u)) {
        r->field_hash = unpack_number(u);
        r->name = unpack_text(u);
        r->check = unpack_at_most(u, UINT32_MAX);
        r->old_end_ms = end_of_number(unpack_number(u));
        r->new_end_ms = end_of_number(unpack_at_most(u, FIELD_EXPIRY_MAX));
        r->kept = unpack_fixed(u);
        if (!u->bad && (t->type == KEY_STRING ? r->field_hash : kind_of(r->field_hash)) == type_kind(t->type)) return true;
    }
    return false;
}

static int64_t merged_end(int64_t here_ms, int64_t old_ms, int64_t new_ms) {
    return here_ms == old_ms || new_ms > here_ms ? new_ms : here_ms;
}

/* A value of 0 replaces the copy, so that the counter keeps its TTL. */
static void keep_count(const struct target *t, struct bytes name, __int128 count) {
    char zero[SCORE_BYTES_MAX];
    if (t->type == KEY_STRING)
        shard_edit(t->shard, t->ref, bytes_str("0"), t->now_ms);
    else if (t->type == KEY_HASH)
        shard_set_field_until(t->shard, t->ref, name, bytes_str("0"), FIELD_KEEPS_EXPIRY, t->now_ms);
    else
        shard_write_field(t->shard, t->ref, t->type, name, t->type == KEY_ZSET ? score_pack(0, zero) : bytes_str("0"), t->now_ms);
    increase(t, name, count);
}

static void remove_copy(const struct target *t, const struct late_removal *r) {
    struct handle handle;
    struct buf copy = {0};
    const struct element *e = find(t, r->field_hash, r->name, &handle);
    if (e == &nothing || check_of_copy(e) != r->check || (t->type == KEY_STREAM && !r->name.len)) return;
    if (handle.field) buf_put_bytes(&copy, field_name(handle.field));
    struct bytes name = copy.len ? buf_bytes(&copy) : bytes_str("");
    bool is_expiry = t->type == KEY_HASH && r->old_end_ms != r->new_end_ms;
    int64_t end_ms = is_expiry ? merged_end(field_expiry(t->shard, handle.key, handle.field), r->old_end_ms, r->new_end_ms) : 0;
    if (end_ms > t->now_ms)
        shard_expire_field(t->shard, t->ref, name, end_ms, t->now_ms);
    else if (!is_expiry && kind_may_count(type_kind(t->type)) && (r->kept || element_has_increments(e)))
        keep_count(t, name, fixed_add(r->kept, element_sum(e)));
    else if (t->type == KEY_STRING)
        shard_remove(t->shard, t->ref, REMOVAL_REPEATED, t->now_ms);
    else
        shard_remove_field(t->shard, t->ref, t->type, name, t->now_ms);
    buf_fini(&copy);
}

struct wanted_item {
    uint64_t check, count;
};

/* Items are known only by their values. So equal ones are taken from the end at which the other group has removed some. */
static void remove_items(struct target *t, struct unpacker *u, uint64_t flags) {
    struct sorted wanted = {.width = sizeof(struct wanted_item)};
    struct mem_account account = {0};
    uint64_t left = 0;
    for (struct late_removal r; next_removal(t, u, &r);) {
        if (!take_item(t, r.field_hash)) continue;
        if (!sorted_get(&wanted, r.check)) sorted_add(&wanted, &(struct wanted_item){r.check, 0}, &account);
        ((struct wanted_item *)sorted_get(&wanted, r.check))->count++;
        left++;
    }
    for (uint64_t kept = 0, length = length_of(t); left && kept < length;) {
        uint64_t rank = flags & REMOVALS_KEEP_HEAD ? length - 1 - kept : kept;
        struct wanted_item *item = sorted_get(&wanted, check_of_item(t, rank));
        if (item && item->count) {
            shard_remove_item(t->shard, t->ref, rank, t->now_ms);
            item->count--, left--, length--;
        } else {
            kept++;
        }
    }
    sorted_fini(&wanted, &account);
}

/* The TTL was not meant for a string that has replaced the copy, nor for writes after it has passed. */
static void change_end(const struct target *t, int64_t old_ms, int64_t new_ms) {
    const struct key *key = key_of(t);
    int64_t end_ms = merged_end(key_expiry(key), old_ms, new_ms);
    if (end_ms == key_expiry(key) || (t->type == KEY_STRING && each_write(key, is_not_copied, NULL))) return;
    if (end_ms > t->now_ms)
        shard_expire(t->shard, t->ref, end_ms, t->now_ms);
    else if (each_write(key, is_copied_or_before, &end_ms))
        shard_remove(t->shard, t->ref, REMOVAL_REPEATED, t->now_ms);
}

/* A stream without entries still has its state, whose name is empty. */
static bool is_emptied_stream(const struct target *t) {
    const struct key *key = t->type == KEY_STREAM ? key_of(t) : NULL;
    uint64_t length = key ? length_of(t) : 0;
    return key && (!length || (length == 1 && !field_name(order_at(key_order(key, KEY_STREAM), 0)).len)) &&
           each_write(key, is_copied, NULL);
}

bool late_changes_remove(struct shard *shard, struct bytes removals, int64_t now_ms) {
    struct unpacker u = {removals, false};
    uint64_t hash = unpack_number(&u), flags = unpack_number(&u);
    int64_t old_ms = end_of_number(unpack_number(&u)), new_ms = end_of_number(unpack_number(&u));
    const struct key *key = u.bad ? NULL : shard_peek_hash(shard, hash, now_ms);
    struct buf name = {0};
    if (!key || database_of(key_name(key)) >= DATABASES_MAX || key_type(shard, key) == KEY_UNKNOWN) return !u.bad;
    buf_put_bytes(&name, key_name(key));
    struct target t = {shard, {name.len ? buf_bytes(&name) : bytes_str(""), hash}, key_type(shard, key), .now_ms = now_ms};
    if (old_ms != new_ms) change_end(&t, old_ms, new_ms);
    if (t.type == KEY_LIST) remove_items(&t, &u, flags);
    for (struct late_removal r; next_removal(&t, &u, &r);) remove_copy(&t, &r);
    if (flags & REMOVALS_END_KEY && is_emptied_stream(&t)) shard_remove(shard, t.ref, REMOVAL_REPEATED, now_ms);
    buf_fini(&name);
    return !u.bad;
}
