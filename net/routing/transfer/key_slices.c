#include "net/routing/transfer/key_slices.h"

#include <math.h>

#include "core/big_endian.h"
#include "core/minmax.h"
#include "lattice/operations/consumers.h"
#include "lattice/values/group.h"
#include "net/engine/rdb_values.h"
#include "net/routing/transfer/key_transfer.h"

#define SLICE_BYTES (48U << 10) /* larger deltas are paced */
#define WRITE_BYTES 24U         /* a delta's overhead for each element */
#define STRING_BYTES_MAX (UINT64_C(1) << 31)
#define SIZE_SAMPLES 64U
#define LASTING_MS 86400000 /* a field with such a TTL outlives the transfer */

enum { FLAG_FIRST = 1, FLAG_LAST = 2 };

struct sent_element {
    struct bytes name, value;
    uint64_t number;
};

union score_bits {
    double score;
    uint64_t bits;
};

/* Returns the number of elements, or the length of a string. */
static uint64_t size_of(const struct shard *shard, const struct key *key) {
    struct scratch scratch;
    enum key_type type = key_type(shard, key);
    if (type == KEY_STRING) return key_string(shard, key, &scratch).len;
    return key_field_count(key, type) + (type == KEY_STREAM ? key_field_count(key, KEY_GROUP) : 0);
}

/* ------------------------------------------------------------------ reading */

/* 4 MB by default. A string in slices is written by patches, and a node that loads cannot evict those. */
static uint64_t whole_string_most(const struct shard *shard) { return max_u64(SLICE_BYTES, UINT64_C(2048) * shard_large(shard)); }

static bool is_large(const struct rdb_key *k) {
    if (!rdb_form_of(k, &(struct rdb_form){0})) return false;
    uint64_t size = size_of(k->shard, k->key);
    if (key_type(k->shard, k->key) == KEY_STRING) return size > whole_string_most(k->shard);
    return size > shard_slice(k->shard) || key_mem_bytes(k->key, 0) > SLICE_BYTES;
}

static bool key_slices_are_needed(const struct rdb_key *key) { return !shard_has_raft_format(key->shard) && is_large(key); }

struct reading {
    struct key_cursor *cursor;
    const struct rdb_key *key;
    struct slice_head head;
    struct buf elements;
    size_t count;
};

static bool is_slice_full(const void *reading) {
    const struct reading *r = reading;
    return r->count >= shard_slice(r->key->shard) || r->elements.len + r->count * (WRITE_BYTES + key_name(r->key->key).len) >= SLICE_BYTES;
}

static void add(struct reading *r, struct sent_element e) {
    struct slice_head *next = &r->cursor->next;
    int64_t until_ms = r->head.type == KEY_HASH && e.number ? (int64_t)e.number : EXPIRY_NEVER;
    uint64_t size = r->head.type == KEY_STRING ? e.value.len : 1;
    pack_text(&r->elements, e.name);
    pack_text(&r->elements, e.value);
    pack_number(&r->elements, e.number);
    r->count++;
    next->most += size;
    if (until_ms > r->key->now_ms + LASTING_MS) next->least += size;
    if (until_ms > next->lasts_ms) next->lasts_ms = until_ms;
}

static void add_field(struct field *field, void *arg) {
    struct reading *r = arg;
    const struct rdb_key *k = r->key;
    struct scratch scratch;
    struct sent_element e = {.name = r->head.type == KEY_LIST ? (struct bytes){0} : field_name(field)};
    int64_t until_ms = r->cursor->has_field_expiries ? field_expiry(k->shard, k->key, field) : EXPIRY_NEVER;
    if (until_ms != EXPIRY_NEVER) e.number = (uint64_t)until_ms;
    if (r->head.type == KEY_ZSET)
        e.number = (union score_bits){field_score(k->shard, field)}.bits;
    else
        e.value = field_value(k->shard, r->head.type, field, &scratch);
    add(r, e);
}

/* Slots of a table move when dead counters are forgotten, so its cursor is that of a scan. */
bool key_slices_walk(const struct shard *shard, const struct key *key, enum key_type type, uint64_t *cursor,
                     void (*visit)(struct field *field, void *arg), bool (*is_full)(const void *arg), void *arg) {
    if (type_table[type].in_runs) {
        const struct ranked *order = key_order(key, type);
        for (struct order_walk walk = order_walk(order, *cursor); *cursor < order->count && !is_full(arg); ++*cursor)
            visit(order_next(&walk), arg);
        return *cursor < order->count;
    }
    for (size_t looked = 0; *cursor < TABLE_TAGS && !is_full(arg) && looked < shard_large(shard); looked++)
        *cursor = key_field_scan(shard, key, type, (uint32_t)*cursor, 1, visit, arg);
    return *cursor < TABLE_TAGS;
}

/* The read_ functions return false at the end of the key. */
static bool read_string(struct reading *r) {
    struct scratch scratch;
    struct bytes all = key_string(r->key->shard, r->key->key, &scratch);
    size_t len = min_u64(all.len - r->cursor->at, SLICE_BYTES);
    add(r, (struct sent_element){.value = bytes_of(all.data + r->cursor->at, len)});
    return (r->cursor->at += len) < all.len;
}

static bool read_elements(struct reading *r) {
    return key_slices_walk(r->key->shard, r->key->key, r->head.type, &r->cursor->at, add_field, is_slice_full, r);
}

/* A stream that was deleted while another node used a group has no state, and needs one at the target. */
static bool read_stream(struct reading *r) {
    uint8_t state[STREAM_STATE_BYTES];
    if (read_elements(r)) return true;
    if (!r->cursor->at) add(r, (struct sent_element){.value = stream_write_state(&(struct stream_state){.removed_count = 0}, state)});
    r->cursor->next.type = KEY_GROUP;
    r->cursor->at = 0;
    return key_field_count(r->key->key, KEY_GROUP);
}

static uint64_t group_rank(const struct key *key, uint64_t group, unsigned part) {
    uint8_t prefix[GROUP_PREFIX_BYTES];
    return key_fields_below(key, KEY_GROUP, group_write_prefix(group, part, prefix));
}

static const struct field *group_element(const struct key *key, uint64_t rank) {
    struct ranked_walk walk = ranked_walk(key_order(key, KEY_GROUP), rank);
    return ranked_next(&walk);
}

/* Positions and pending entries name dots, which mean nothing at the target. */
static void add_group_element(struct reading *r, const struct field *field) {
    struct scratch scratch;
    struct group_name name;
    struct buf text = {0};
    struct bytes value = field_value(r->key->shard, KEY_GROUP, field, &scratch);
    if (!group_read_name(field_name(field), &name)) return;
    if (name.part == GROUP_POSITION) {
        struct group_position position = rdb_group_position(r->key, name.group);
        group_put_position(&text, &position, r->head.group);
    } else if (name.part == GROUP_PENDING) {
        struct group_pending pending = group_read_pending(value);
        pending.writer = pending.counter = 0;
        group_put_pending(&text, &pending);
    } else {
        struct group_times times = {0};
        uint8_t both[GROUP_TIMES_BYTES];
        consumer_read(r->key->shard, r->key->key, (struct consumer_ref){name.group, name.rest}, &times);
        buf_put_bytes(&text, group_write_times(times, both));
        bool takes_two = times.active_ms != times.seen_ms; /* elements at the target */
        r->cursor->next.least += takes_two;
        r->cursor->next.most += takes_two;
    }
    add(r, (struct sent_element){field_name(field), .value = text.len ? buf_bytes(&text) : value});
    buf_fini(&text);
}

/* A slice has elements of one group. The positions of all nodes become one, and a group without any does not exist. */
static bool read_group(struct reading *r) {
    const struct key *key = r->key->key;
    uint64_t *at = &r->cursor->at, count = key_order(key, KEY_GROUP)->count;
    struct group_name name;
    struct scratch scratch;
    if (*at >= count || !group_read_name(field_name(group_element(key, *at)), &name)) return ++*at < count;
    uint64_t first = group_rank(key, name.group, GROUP_POSITION), consumers = group_rank(key, name.group, GROUP_CONSUMER),
             end = group_rank(key, name.group, GROUP_PENDING + 1);
    if (first == consumers || *at >= end) return (*at = max_u64(end, *at + 1)) < count;
    r->head.group = group_position_name(field_value(r->key->shard, KEY_GROUP, group_element(key, first), &scratch));
    for (; *at < end && !is_slice_full(r); *at = max_u64(*at + 1, consumers)) add_group_element(r, group_element(key, *at));
    return *at < count;
}

static void pack_slice(struct key_transfer *t, const struct slice_head *h, struct bytes elements, struct buf *out) {
    const uint64_t numbers[] = {
        (h->is_first ? FLAG_FIRST : 0U) | (h->is_last ? FLAG_LAST : 0U), h->type, h->key_bytes, h->least, h->most, (uint64_t)h->lasts_ms};
    struct buf text = {0};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) pack_number(&text, numbers[i]);
    pack_text(&text, h->group);
    buf_put_bytes(&text, elements);
    t->kind = TRANSFER_SLICE;
    t->value = buf_bytes(&text);
    key_transfer_pack(t, out);
    buf_fini(&text);
}

static enum packed pack_whole(const struct rdb_key *key, unsigned uses, struct buf *out) {
    struct key_transfer t;
    if (!key_transfer_read(key, DUMP_FOR_NODES, &t)) return PACKED_NOTHING;
    t.uses = uses;
    key_transfer_pack(&t, out);
    key_transfer_fini(&t);
    return PACKED_ALL;
}

static bool has_changed(const struct key_cursor *c, const struct rdb_key *k) {
    if (c->type != key_type(k->shard, k->key)) return true;
    return c->has_field_expiries ? size_of(k->shard, k->key) > c->size : size_of(k->shard, k->key) != c->size;
}

static struct key_cursor cursor_of(const struct rdb_key *k) {
    enum key_type type = key_type(k->shard, k->key);
    return (struct key_cursor){type, size_of(k->shard, k->key), .has_field_expiries = type == KEY_HASH && key_has_field_expiries(k->key),
                               .next = {.is_first = true, .type = type, .key_bytes = key_mem_bytes(k->key, SIZE_SAMPLES)}};
}

enum packed key_slices_pack(struct key_cursor *cursor, const struct rdb_key *key, struct buf *out) {
    static bool (*const readers[KEY_TYPES])(struct reading *
                                            r) = {[KEY_STRING] = read_string, [KEY_STREAM] = read_stream, [KEY_GROUP] = read_group};
    struct key_transfer t;
    unsigned uses = shard_has_raft_format(key->shard) ? 0 : cursor->uses;
    if (has_changed(cursor, key))
        *cursor = (cursor->target_reads_slices ? is_large : key_slices_are_needed)(key) ? cursor_of(key) : (struct key_cursor){0};
    if (!cursor->type) return pack_whole(key, uses, out);
    struct reading r = {cursor, key, .head = cursor->next};
    cursor->next.is_first = false;
    r.head.is_last = !(readers[r.head.type] ? readers[r.head.type] : read_elements)(&r);
    key_transfer_read_head(key, &t);
    t.uses = uses;
    pack_slice(&t, &r.head, buf_bytes(&r.elements), out);
    buf_fini(&r.elements);
    if (r.head.is_last) *cursor = (struct key_cursor){0};
    return r.head.is_last ? PACKED_ALL : PACKED_PART;
}

void key_slices_pack_abort(struct key_cursor *cursor, struct bytes stored_name, struct buf *out) {
    struct key_transfer t = {.name = stored_name, .until_ms = EXPIRY_NEVER};
    pack_slice(&t, &(struct slice_head){.is_last = true}, (struct bytes){0}, out);
    *cursor = (struct key_cursor){0};
}

/* ---------------------------------------------------------------- unpacking */

static bool next_element(struct unpacker *u, struct sent_element *out) {
    if (!unpack_more(u)) return false;
    out->name = unpack_text(u);
    out->value = unpack_text(u);
    out->number = unpack_number(u);
    return !u->bad;
}

static bool is_valid(const struct slice_head *h, const struct sent_element *e) {
    struct group_name name;
    switch (h->type) {
    case KEY_STRING:
        return h->least == h->most && h->most + e->value.len <= STRING_BYTES_MAX;
    case KEY_HASH:
        return e->number <= FIELD_EXPIRY_MAX;
    case KEY_ZSET:
        return !isnan(((union score_bits){.bits = e->number}).score);
    case KEY_STREAM:
        return e->name.len ? e->name.len == STREAM_ID_BYTES : stream_is_state(e->value);
    case KEY_GROUP:
        return h->least && group_read_name(e->name, &name);
    default:
        return h->type != KEY_NONE && (type_table[h->type].read || !e->value.len);
    }
}

void key_slices_unpack(struct unpacker *u, struct key_transfer *t) {
    struct unpacker text = {t->value, false};
    struct slice_head *h = &t->slice;
    uint64_t flags = unpack_at_most(&text, FLAG_FIRST | FLAG_LAST);
    *h = (struct slice_head){flags & FLAG_FIRST, flags & FLAG_LAST, .type = (enum key_type)unpack_at_most(&text, KEY_TYPES - 1)};
    h->key_bytes = unpack_number(&text);
    h->least = unpack_number(&text);
    h->most = unpack_at_most(&text, h->is_first ? 0 : INT64_MAX);
    h->lasts_ms = (int64_t)unpack_at_most(&text, INT64_MAX);
    h->group = unpack_text(&text);
    t->value = text.rest;
    for (struct sent_element e; next_element(&text, &e);)
        if (!is_valid(h, &e) || (h->type == KEY_STRING && text.rest.len)) unpack_fail(&text);
    if (text.bad || h->least > h->most || h->type == KEY_UNKNOWN) unpack_fail(u);
}

/* ------------------------------------------------------------------ writing */

static void write_group_element(const struct call *call, const struct place *to, struct bytes group, const struct sent_element *e) {
    uint8_t node[sizeof(uint64_t)];
    struct group_name name;
    struct buf text = {0};
    if (!group_read_name(e->name, &name)) return;
    put_big_endian(node, replicas_id(call->node->replicas, shard_self(to->shard)).node, sizeof node);
    name.group = shard_ref(to->shard, group).hash;
    if (name.part == GROUP_POSITION) name.rest = bytes_of(node, sizeof node);
    if (name.part == GROUP_CONSUMER)
        consumer_write(to->shard, to->ref, (struct consumer_ref){name.group, name.rest}, group_read_times(e->value), call->now_ms);
    else
        shard_write_field(to->shard, to->ref, KEY_GROUP, group_write_name(&name, &text), e->value, call->now_ms);
    buf_fini(&text);
}

static void write_one(const struct call *call, const struct place *to, const struct slice_head *h, const struct sent_element *e) {
    struct rdb_element element = {h->type == KEY_LIST ? e->value : e->name, e->value, (union score_bits){.bits = e->number}.score,
                                  h->type == KEY_HASH ? (int64_t)e->number : 0};
    if (h->type == KEY_STRING)
        shard_patch(to->shard, to->ref, h->most, e->value, call->now_ms);
    else if (h->type == KEY_GROUP)
        write_group_element(call, to, h->group, e);
    else
        restore_element(call, to, h->type, &element);
}

static bool is_part(const struct key *key, const struct key_transfer *t, int64_t now_ms) {
    return t->is_hidden || key_is_being_filled(key, now_ms);
}

static bool has_earlier_slices(const struct shard *shard, const struct key *key, const struct key_transfer *t, int64_t now_ms) {
    const struct slice_head *h = &t->slice;
    if (!key) return !h->least && h->lasts_ms <= now_ms;
    if (!is_part(key, t, now_ms) || key_type(shard, key) != (h->type == KEY_GROUP ? KEY_STREAM : h->type)) return false;
    return size_of(shard, key) >= h->least && size_of(shard, key) <= h->most;
}

/* A hidden key has its own expiry from the first slice on, so that a volatile policy can evict it on a smaller peer. */
static void end_slice(const struct call *call, const struct place *to, const struct key_transfer *t) {
    const struct key *key = shard_peek(to->shard, to->ref, call->now_ms);
    if (!key) return; /* all fields so far have expired */
    bool needs_expiry = key_expiry(key) != t->until_ms || key_is_being_filled(key, call->now_ms);
    if (t->slice.is_last)
        key_transfer_write_attributes(call, to, t, needs_expiry);
    else if (!t->is_hidden)
        shard_keep_filling(to->shard, to->ref, call->now_ms);
    else if (needs_expiry)
        shard_expire(to->shard, to->ref, t->until_ms, call->now_ms);
}

bool key_slices_write(struct call *call, struct place *to, const struct key_transfer *t) {
    const struct key *key = shard_peek(to->shard, to->ref, call->now_ms);
    bool has_ended = !t->slice.type || t->until_ms <= call->now_ms;
    to->key = NULL;
    if (has_ended || (!t->slice.is_first && !has_earlier_slices(to->shard, key, t, call->now_ms))) {
        if (is_part(key, t, call->now_ms)) shard_remove(to->shard, to->ref, REMOVAL_UNFINISHED, call->now_ms);
        if (!has_ended) resp_error(call->out, "TRYAGAIN the copy of a large key was changed or has timed out before it was complete");
        return has_ended;
    }
    if (t->slice.is_first) {
        shard_repeat_lift(to->shard, to->ref.hash, call->now_ms);
        shard_remove(to->shard, to->ref, REMOVAL_REPLACED, call->now_ms);
        if (!t->is_hidden) shard_begin_filling(to->shard);
    }
    struct unpacker u = {t->value, false};
    for (struct sent_element e; next_element(&u, &e);) write_one(call, to, &t->slice, &e);
    end_slice(call, to, t);
    return true;
}
