#include "net/engine/code.h"

#include "lattice/access/loans.h"
#include "net/node/cluster_facts.h"
#include "net/routing/routing.h"

struct access {
    enum code_kind kind;
    struct buf field; /* the whole name of the field */
    struct bytes text;
    struct buf *out;
    bool found;
    void (*visit)(void *arg, struct bytes name, struct bytes text);
    void *arg;
    struct buf news; /* for other groups */
};

static struct shard *shard_of(const struct call *call) { return call->node->shards[call->node->code.shard]; }

static struct key *find(const struct call *call) {
    struct key *key = shard_find(shard_of(call), call->node->code.key, call->now_ms);
    return key && key_type(shard_of(call), key) == KEY_HASH ? key : NULL;
}

void call_tell_groups(const struct call *call, struct buf *news) { routing_broadcast(call->session ? call->session->host : NULL, news); }

/* Calls `act` with the shard locked. */
static void with_shard(struct call *call, struct access *a, const struct bytes *name, call_visit act) {
    buf_put_byte(&a->field, (uint8_t)a->kind);
    if (name) buf_put_bytes(&a->field, *name);
    call_shard(call, call->node->code.shard, act, a);
    buf_fini(&a->field);
    call_tell_groups(call, &a->news);
}

/* Scripts cannot change code, so it may be read beside a slow one. */
static void read_shard(struct call *call, struct access *a, struct bytes name, call_visit act) {
    buf_put_byte(&a->field, (uint8_t)a->kind);
    buf_put_bytes(&a->field, name);
    if (!call->holds_every_shard) shard_borrow(shard_of(call));
    act(call, call->node->code.shard, a);
    if (!call->holds_every_shard) shard_give_back(shard_of(call));
    buf_fini(&a->field);
}

/* Threads compare this number to learn that they must look again. */
static void note_change(const struct call *call) { atomic_fetch_add(&call->node->code.changes, 1); }

static bool get(struct call *call, uint32_t index, void *arg) {
    struct access *a = arg;
    const struct key *key = find(call);
    const struct field *field = key ? key_field(shard_of(call), key, KEY_HASH, buf_bytes(&a->field)) : NULL;
    struct scratch scratch;
    (void)index;
    a->found = field != NULL;
    if (field && a->out) buf_put_bytes(a->out, field_value(shard_of(call), KEY_HASH, field, &scratch));
    return true;
}

bool code_get(struct call *call, enum code_kind kind, struct bytes name, struct buf *out) {
    struct access a = {.kind = kind, .out = out};
    read_shard(call, &a, name, get);
    return a.found;
}

static bool set(struct call *call, uint32_t index, void *arg) {
    struct access *a = arg;
    (void)index;
    shard_set_field(shard_of(call), call->node->code.key, buf_bytes(&a->field), a->text, call->now_ms);
    cluster_facts_note_field(call->node, buf_bytes(&a->field), call->now_ms, &a->news);
    return true;
}

void code_set(struct call *call, enum code_kind kind, struct bytes name, struct bytes text) {
    struct access a = {.kind = kind, .text = text};
    with_shard(call, &a, &name, set);
    note_change(call);
}

static bool increase(struct call *call, uint32_t index, void *arg) {
    const struct access *a = arg;
    (void)index;
    shard_increase_field(shard_of(call), call->node->code.key, buf_bytes(&a->field), fixed_from_i64(1), call->now_ms);
    return true;
}

void code_count_flush(struct call *call) {
    struct access a = {.kind = CODE_FLUSHES};
    with_shard(call, &a, NULL, increase);
    note_change(call);
}

static bool each(struct call *call, uint32_t index, void *arg) {
    struct access *a = arg;
    const struct key *key = find(call);
    struct scratch scratch;
    size_t at = 0;
    (void)index;
    for (const struct field *field; key && (field = key_field_next(key, KEY_HASH, &at));) {
        struct bytes name = field_name(field);
        if (!name.len || name.data[0] != a->kind) continue;
        a->visit(a->arg, bytes_of(name.data + 1, name.len - 1), field_value(shard_of(call), KEY_HASH, field, &scratch));
    }
    return true;
}

void code_each(struct call *call, enum code_kind kind, void (*visit)(void *arg, struct bytes name, struct bytes text), void *arg) {
    struct access a = {.kind = kind, .visit = visit, .arg = arg};
    read_shard(call, &a, (struct bytes){0}, each);
}

/* Names of fields, each with its length before it: removing a field moves others. */
static void put_name(void *arg, struct bytes name, struct bytes text) {
    struct buf *names = arg;
    (void)text;
    buf_put(names, &name.len, sizeof name.len);
    buf_put_bytes(names, name);
}

static bool remove_one(struct call *call, uint32_t index, void *arg) {
    struct access *a = arg;
    (void)index;
    a->found = shard_remove_field(shard_of(call), call->node->code.key, KEY_HASH, buf_bytes(&a->field), call->now_ms);
    return true;
}

static bool remove_named(struct call *call, uint32_t index, void *arg) {
    struct access *a = arg;
    remove_one(call, index, a);
    if (a->found) cluster_facts_note_field(call->node, buf_bytes(&a->field), call->now_ms, &a->news);
    return true;
}

static bool remove_all(struct call *call, uint32_t index, void *arg) {
    struct access *a = arg;
    struct buf names = {0};
    a->visit = put_name;
    a->arg = &names;
    each(call, index, a);
    for (size_t at = 0, len; at < names.len; at += len) {
        memcpy(&len, names.data + at, sizeof len);
        at += sizeof len;
        a->field.len = 1;
        buf_put(&a->field, names.data + at, len);
        remove_one(call, index, a);
    }
    a->found = names.len > 0;
    cluster_facts_note_flush(call->node, (uint8_t)a->kind, call->now_ms, &a->news);
    buf_fini(&names);
    return true;
}

bool code_remove(struct call *call, enum code_kind kind, const struct bytes *name) {
    struct access a = {.kind = kind};
    with_shard(call, &a, name, name ? remove_named : remove_all);
    note_change(call);
    return a.found;
}

/* ------------------------------------------------------------------ FLUSHALL */

static void put_field(struct buf *out, struct bytes text) {
    buf_put(out, &text.len, sizeof text.len);
    buf_put_bytes(out, text);
}

static struct bytes take_field(struct bytes *from) {
    size_t len;
    memcpy(&len, from->data, sizeof len);
    struct bytes text = bytes_of(from->data + sizeof len, len);
    *from = bytes_of(text.data + len, from->len - sizeof len - len);
    return text;
}

void code_flush_shard(struct call *call, uint32_t index) {
    struct shard *shard = call->node->shards[index];
    struct buf kept = {0};
    struct scratch scratch;
    size_t at = 0;
    uint64_t order_clock = cluster_facts_flush_begins(call->node, index, call->now_ms);
    const struct key *key = index == call->node->code.shard ? find(call) : NULL;
    for (const struct field *field; key && (field = key_field_next(key, KEY_HASH, &at));) {
        put_field(&kept, field_name(field));
        put_field(&kept, field_value(shard, KEY_HASH, field, &scratch));
    }
    databases_flush(call->node, index, call->now_ms);
    for (struct bytes left = buf_bytes(&kept); left.len;) {
        struct bytes name = take_field(&left);
        shard_set_field(shard, call->node->code.key, name, take_field(&left), call->now_ms);
    }
    cluster_facts_flush_ends(call->node, order_clock, call->now_ms);
    buf_fini(&kept);
}
