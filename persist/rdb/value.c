#include "persist/rdb/value.h"

enum { TYPE_STRING = 0, TYPE_LIST = 1, TYPE_SET = 2, TYPE_HASH = 4, TYPE_ZSET = 5, TYPE_STREAM = 19 };
enum { TYPE_ACTIVE_STREAM = 21, TYPE_TIMED_HASH_OF_VALKEY = 22, TYPE_TIMED_HASH = 24 };

bool rdb_form_of(const struct rdb_key *k, struct rdb_form *out) {
    static const struct rdb_form forms[KEY_TYPES] = {
        [KEY_STRING] = {TYPE_STRING, RDB_OF_REDIS_5_0}, [KEY_LIST] = {TYPE_LIST, RDB_OF_REDIS_5_0},
        [KEY_SET] = {TYPE_SET, RDB_OF_REDIS_5_0},       [KEY_HASH] = {TYPE_HASH, RDB_OF_REDIS_5_0},
        [KEY_ZSET] = {TYPE_ZSET, RDB_OF_REDIS_5_0},     [KEY_STREAM] = {TYPE_STREAM, RDB_OF_REDIS_7_0}};
    enum key_type type = key_type(k->shard, k->key);
    if (type == KEY_NONE || type == KEY_UNKNOWN) return false;
    *out = type == KEY_HASH && key_has_field_expiries(k->key) ? (struct rdb_form){TYPE_TIMED_HASH, RDB_OF_REDIS_7_4} : forms[type];
    if (!out->version) *out = (struct rdb_form){RDB_TYPE_ELEMENTS, RDB_OF_REDIS_5_0}; /* a type that Redis lacks needs no row */
    return true;
}

void rdb_form_with_active_times(struct rdb_form *form) {
    if (form->type == TYPE_STREAM) *form = (struct rdb_form){TYPE_ACTIVE_STREAM, RDB_OF_REDIS_7_2};
}

void rdb_form_for_valkey(struct rdb_form *form) {
    if (form->type == TYPE_TIMED_HASH) *form = (struct rdb_form){TYPE_TIMED_HASH_OF_VALKEY, RDB_OF_VALKEY_9};
}

static void put_field(struct buf *out, const struct shard *shard, enum key_type type, const struct field *field) {
    struct scratch scratch;
    if (type != KEY_LIST) rdb_put_text(out, field_name(field)); /* the name of an item is its position */
    if (type != KEY_ZSET && type_table[type].read) rdb_put_text(out, field_value(shard, type, field, &scratch));
    if (type == KEY_ZSET) rdb_put_score(out, field_score(shard, field));
}

static void put_fields(struct buf *out, const struct rdb_key *k) {
    enum key_type type = key_type(k->shard, k->key);
    size_t at = 0;
    bool ordered = type_table[type].sorted;
    struct order_walk walk = {0};
    if (ordered) walk = order_walk(key_order(k->key, type), 0);
    rdb_put_length(out, key_field_count(k->key, type));
    for (const struct field *field; (field = ordered ? order_next(&walk) : key_field_next(k->key, type, &at));)
        put_field(out, k->shard, type, field);
}

/* earliest time (8) | count | (time - earliest time + 1, or 0 | field | value)* */
static void put_timed_hash(struct buf *out, const struct rdb_key *k) {
    const struct field *field;
    int64_t earliest_ms = EXPIRY_NEVER;
    for (size_t at = 0; (field = key_field_next(k->key, KEY_HASH, &at));) {
        int64_t at_ms = field_expiry(k->shard, k->key, field);
        if (at_ms < earliest_ms) earliest_ms = at_ms;
    }
    rdb_put_little_endian(out, (uint64_t)earliest_ms, 8);
    rdb_put_length(out, key_field_count(k->key, KEY_HASH));
    for (size_t at = 0; (field = key_field_next(k->key, KEY_HASH, &at));) {
        int64_t at_ms = field_expiry(k->shard, k->key, field);
        rdb_put_length(out, at_ms == EXPIRY_NEVER ? 0 : (uint64_t)(at_ms - earliest_ms) + 1);
        put_field(out, k->shard, KEY_HASH, field);
    }
}

/* count | (field | value | time (8), or -1)* */
static void put_timed_hash_of_valkey(struct buf *out, const struct rdb_key *k) {
    const struct field *field;
    rdb_put_length(out, key_field_count(k->key, KEY_HASH));
    for (size_t at = 0; (field = key_field_next(k->key, KEY_HASH, &at));) {
        int64_t at_ms = field_expiry(k->shard, k->key, field);
        put_field(out, k->shard, KEY_HASH, field);
        rdb_put_little_endian(out, at_ms == EXPIRY_NEVER ? UINT64_MAX : (uint64_t)at_ms, 8);
    }
}

void rdb_put_value(struct buf *out, const struct rdb_key *k, const struct rdb_form *form) {
    struct scratch scratch;
    if (form->type == TYPE_STRING) {
        rdb_put_text(out, key_string(k->shard, k->key, &scratch));
    } else if (form->type == TYPE_STREAM || form->type == TYPE_ACTIVE_STREAM) {
        rdb_put_entries(out, k);
        rdb_put_groups(out, k, form->type == TYPE_ACTIVE_STREAM);
    } else if (form->type == TYPE_TIMED_HASH) {
        put_timed_hash(out, k);
    } else if (form->type == TYPE_TIMED_HASH_OF_VALKEY) {
        put_timed_hash_of_valkey(out, k);
    } else {
        if (form->type == RDB_TYPE_ELEMENTS) rdb_put_length(out, type_table[key_type(k->shard, k->key)].kind);
        put_fields(out, k);
    }
}
