#include "net/engine/rdb_values.h"

#include <assert.h>

#include "core/big_endian.h"
#include "lattice/operations/consumers.h"
#include "lattice/values/score.h"
#include "net/clients/wait.h"
#include "net/engine/reply_limit.h"

bool dump_value(const struct rdb_key *key, enum dump_reader reader, struct buf *out) {
    struct rdb_form form;
    if (!rdb_form_of(key, &form)) return false;
    if (reader == DUMP_FOR_NODES) rdb_form_with_active_times(&form);
    buf_put_byte(out, form.type);
    rdb_put_value(out, key, &form);
    rdb_end(out, form.version > RDB_OF_REDIS_7_0 ? form.version : RDB_OF_REDIS_7_0);
    return true;
}

struct reading {
    struct call *call;
    size_t work; /* see reply_limit_reserve */
    bool is_refused;
};

static bool take_memory(void *arg, size_t bytes) {
    struct reading *r = arg;
    r->is_refused = r->is_refused || !reply_limit_reserve(r->call, &r->work, bytes);
    return !r->is_refused;
}

bool restore_read(struct call *call, struct bytes dump, struct rdb_value *value, size_t *work) {
    struct reading r = {.call = call};
    if (!rdb_is_intact(dump)) {
        resp_error(call->out, "ERR DUMP payload version or checksum are wrong");
    } else if (!rdb_read_within(dump, (struct rdb_quota){take_memory, &r}, value)) {
        if (!r.is_refused) resp_error(call->out, "ERR Bad data format");
        reply_limit_release(call, r.work);
    } else {
        *work = r.work;
        return true;
    }
    return false;
}

static void write_group_part(const struct call *call, const struct place *to, struct group_name name, struct bytes value) {
    struct buf text = {0};
    shard_write_field(to->shard, to->ref, KEY_GROUP, group_write_name(&name, &text), value, call->now_ms);
    buf_fini(&text);
}

static void write_group(const struct call *call, const struct place *to, const struct group_copy *group) {
    const struct group_content *c = &group->content;
    uint64_t hash = shard_ref(to->shard, group->name).hash;
    uint8_t node[sizeof(uint64_t)], pending[GROUP_PENDING_BYTES];
    struct buf value = {0};
    put_big_endian(node, replicas_id(call->node->replicas, shard_self(to->shard)).node, sizeof node);
    group_put_position(&value, &(struct group_position){.read = group->read, .base = group->last}, group->name);
    write_group_part(call, to, (struct group_name){hash, GROUP_POSITION, bytes_of(node, sizeof node)}, buf_bytes(&value));
    for (size_t i = 0; i < c->consumer_count; i++)
        consumer_write(to->shard, to->ref, (struct consumer_ref){hash, c->consumers[i].name}, c->consumers[i].times, call->now_ms);
    for (size_t i = 0; i < c->pending_count; i++) {
        struct bytes name = group_write_pending_name(hash, c->pending[i].id, pending);
        value.len = 0;
        group_put_pending(&value, &c->pending[i].pending);
        shard_write_field(to->shard, to->ref, KEY_GROUP, name, buf_bytes(&value), call->now_ms);
    }
    buf_fini(&value);
}

void restore_groups(const struct call *call, const struct place *to, const struct rdb_value *value) {
    for (size_t i = 0; i < value->group_count; i++) write_group(call, to, &value->groups[i]);
}

void restore_element(const struct call *call, const struct place *to, enum key_type type, const struct rdb_element *e) {
    uint8_t score[SCORE_BYTES_MAX];
    int64_t at_ms = e->expires_ms;
    assert(!at_ms || type == KEY_HASH);
    if (type == KEY_STRING)
        shard_set(to->shard, to->ref, e->name, false, call->now_ms);
    else if (type == KEY_LIST)
        shard_push_items(to->shard, to->ref, true, &e->name, 1, call->now_ms);
    else if (!at_ms || at_ms == EXPIRY_NEVER)
        shard_write_field(to->shard, to->ref, type, e->name, type == KEY_ZSET ? score_pack(e->score, score) : e->value, call->now_ms);
    else if (at_ms > call->now_ms)
        shard_set_field_until(to->shard, to->ref, e->name, e->value, at_ms < FIELD_EXPIRY_MAX ? at_ms : FIELD_EXPIRY_MAX, call->now_ms);
}

#define AT_ONCE 32U

/* Returns false, and writes nothing, unless the value is a small hash or set. */
static bool write_small(struct call *call, const struct place *to, const struct rdb_value *value) {
    struct bytes words[2 * AT_ONCE], *word = words;
    if ((value->type != KEY_HASH && value->type != KEY_SET) || value->count > AT_ONCE || value->fields_expire) return false;
    for (size_t i = 0; i < value->count; i++) {
        *word++ = value->elements[i].name;
        if (value->type == KEY_HASH) *word++ = value->elements[i].value;
    }
    return shard_begin_fields(to->shard, to->ref, value->type, words, value->count, call->now_ms);
}

static void write_value(struct call *call, const struct place *to, const struct rdb_value *value) {
    if (write_small(call, to, value)) return;
    for (size_t i = 0; i < value->count; i++) restore_element(call, to, value->type, &value->elements[i]);
    restore_groups(call, to, value);
}

void restore_value(struct call *call, struct place *place, const struct rdb_value *value, int64_t at_ms) {
    if (place->key) shard_remove(place->shard, place->ref, REMOVAL_REPLACED, call->now_ms);
    if (at_ms > call->now_ms) {
        write_value(call, place, value);
        if (value->fields_expire) call_place_again(call, place); /* all fields may have expired */
        if (at_ms != EXPIRY_NEVER && (place->key || !value->fields_expire)) shard_expire(place->shard, place->ref, at_ms, call->now_ms);
    }
}
