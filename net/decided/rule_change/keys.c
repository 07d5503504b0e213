#include "net/decided/rule_change/keys.h"

#include "net/routing/transfer/key_transfer.h"

#define SLICE_KEYS 1024U
#define WINDOW_MOST 1024U
#define PATIENCE_US 5000000 /* for a value that no node sends */
#define SAMPLES 8U

static uint64_t maxmemory(const struct rule_keys *k) { return atomic_load(&k->node->room.most); }

static bool is_wanted(const void *keys, struct bytes stored_name) {
    const struct rule_keys *k = keys;
    unsigned database = database_selected(&k->order, database_of(stored_name));
    struct bytes name = database_shown(stored_name);
    bool belongs_here = rule_stored_kind(k->rule, database, name) == k->kind;
    if (belongs_here == (k->work == RULE_DELETE)) return false;
    if (rule_phase(k->rule) == RULE_COPYING && !rule_changes_key(k->rule, database, name)) return false;
    return !k->slots || slot_set_has(k->slots, slot_of(name));
}

void rule_keys_fini(struct rule_keys *k) {
    const uint64_t *hashes = (const uint64_t *)(const void *)k->pinned.data;
    for (size_t i = k->pinned.len / sizeof *hashes; i--;) room_unpin(&k->node->room, hashes[i]);
    buf_fini(&k->pinned);
    key_filter_fini(&k->filter, k->node);
    key_walk_fini(&k->walk);
    *k = (struct rule_keys){0};
}

/* ------------------------------------------------------------------ walking */

static void begin_shard(struct rule_keys *k, int64_t now_ms, struct buf *records) {
    k->walk = (struct key_walk){
        k->node, k->shard, is_wanted, k, &k->filter, .window = k->fetches, .is_optional = true, .history = k->walk.history};
    if (k->work == RULE_PACK) key_walk_pack_revocations(&k->walk, now_ms, true, records);
    if (k->work == RULE_DELETE) key_walk_end_revocations(&k->walk, now_ms);
}

static enum key_walk_slice pin(struct rule_keys *k, const struct walked_key *key) {
    if (!key->is_wanted || !room_evicts(k->node) || k->bytes > maxmemory(k) / 2) return KEY_SLICE_DONE;
    room_pin(&k->node->room, key->hash);
    buf_put(&k->pinned, &key->hash, sizeof key->hash);
    return KEY_SLICE_DONE;
}

static enum key_walk_slice visit(struct rule_keys *k, const struct walked_key *key, int64_t now_ms, struct buf *records) {
    uint64_t bytes = key->key ? key_mem_bytes(key->key, SAMPLES) : 0;
    k->walk.cursor.target_reads_slices = true;
    enum key_walk_slice slice = k->work == RULE_PACK     ? key_walk_pack_slice(&k->walk, key, now_ms, records)
                                : k->work == RULE_DELETE ? key_walk_delete_slice(&k->walk, key, now_ms)
                                                         : pin(k, key);
    k->refused_us = 0;
    if (slice != KEY_SLICE_DONE) return slice;
    k->keys += key->is_wanted;
    k->bytes += key->is_wanted ? bytes : 0;
    if (!key->was_evicted) return slice;
    k->fetched++;
    k->cold_bytes += key->is_wanted ? bytes : 0;
    room_drop_fetched(k->node, k->shard, key->hash);
    return slice;
}

static enum rule_keys_step miss(struct rule_keys *k, int64_t now_us) {
    if (!k->refused_us) k->refused_us = now_us;
    if (!k->skipped && now_us - k->refused_us < PATIENCE_US) return RULE_KEYS_WAIT;
    if (!k->may_skip || k->walk.cursor.type) return RULE_KEYS_UNREACHABLE;
    k->skipped++;
    key_walk_skip(&k->walk);
    return RULE_KEYS_MORE;
}

/* The shard is locked. Returns DONE at the end of the shard. */
static enum rule_keys_step walk_shard(struct rule_keys *k, size_t *looks, struct buf *records) {
    struct now now = node_now(k->node);
    if (!k->walk.node) begin_shard(k, now.wall_ms, records);
    for (; *looks < SLICE_KEYS && records->len < RULE_BATCH_BYTES; ++*looks) {
        struct walked_key key;
        if (k->walk.is_listed) k->walk.window = WINDOW_MOST; /* a listed key may be evicted before its turn */
        enum key_walk_step step = key_walk_next(&k->walk, now, &key);
        if (step == KEY_WALK_UNREACHABLE) return miss(k, now.mono_us);
        if (step != KEY_WALK_KEY) return step == KEY_WALK_END ? RULE_KEYS_DONE : RULE_KEYS_WAIT;
        enum key_walk_slice slice = visit(k, &key, now.wall_ms, records);
        if (slice == KEY_SLICE_UNKNOWN) return RULE_KEYS_UNREADABLE;
        if (slice != KEY_SLICE_DONE) return slice == KEY_SLICE_PART ? RULE_KEYS_MORE : RULE_KEYS_WAIT;
    }
    return RULE_KEYS_MORE;
}

enum rule_keys_step rule_keys_step(struct rule_keys *k, struct buf *batch) {
    enum rule_keys_step step = RULE_KEYS_DONE;
    size_t looks = 0;
    k->order = databases_order(&k->node->databases);
    if (!batch->len) buf_put(batch, &k->order, sizeof k->order);
    while (step == RULE_KEYS_DONE && k->shard < k->node->shard_count) {
        bool filters = k->fetches && !k->walk.node;
        enum key_filter_step filter = filters ? key_filter_step(&k->filter, k->node, k->shard, is_wanted, k) : KEY_FILTER_DONE;
        step = filter == KEY_FILTER_MORE ? RULE_KEYS_MORE : RULE_KEYS_WAIT;
        if (filter != KEY_FILTER_DONE || !node_enter(k->node, k->shard)) break;
        step = walk_shard(k, &looks, batch);
        if (step == RULE_KEYS_DONE) looks += shard_key_count(k->node->shards[k->shard]) / SAMPLES; /* listing them has taken time, too */
        node_unlock(k->node, k->shard);
        if (step == RULE_KEYS_DONE) key_walk_fini(&k->walk);
        k->shard += step == RULE_KEYS_DONE;
    }
    if (batch->len == sizeof k->order) batch->len = 0;
    return step;
}

/* ------------------------------------------------------------------ writing */

static bool write_locked(struct key_writer *writer, struct call *call, struct place *to, struct key_transfer *t) {
    if (!key_transfer_revokes(t) && place_is_revoked(call, to)) return true;
    if (writer) return !(writer->failure = key_writer_write(writer, call, to, t));
    t->is_hidden = true;
    t->note.tag_count = 0; /* PURGE does not reach the voters */
    return key_transfer_write(call, to, t);
}

/* The two nodes may store a database under different numbers. */
static enum rule_keys_step write_record(struct node *node, struct key_writer *writer, const struct database_order *order,
                                        struct key_transfer *t) {
    struct buf stored = {0}, error = {0};
    struct now now = node_now(node);
    struct call call = {.node = node, .out = &error, .now_ms = now.wall_ms, .mono_us = now.mono_us};
    struct place to = {0};
    struct bytes name = database_shown(t->name);
    enum rule_keys_step step = RULE_KEYS_WAIT;
    unsigned database = databases_stored(&node->databases, database_selected(order, database_of(t->name)));
    buf_grow(&stored, DATABASE_HEAD_BYTES + name.len);
    uint32_t index = node_locate(node, database || database_has_head(name) ? database_store(database, name, stored.data) : name, &to.ref);
    to.shard = node->shards[index];
    if (node_enter(node, index)) {
        bool waits = writer && writer->has_part && slice_pace_waits(&writer->pace, node, index, now.mono_us);
        if (!waits) step = write_locked(writer, &call, &to, t) ? RULE_KEYS_DONE : RULE_KEYS_UNREADABLE;
        node_unlock(node, index);
    }
    buf_fini(&stored);
    buf_fini(&error);
    return step;
}

static bool read_order(struct bytes batch, struct database_order *out) {
    if (batch.len < sizeof *out) return false;
    memcpy(out, batch.data, sizeof *out);
    for (uint8_t i = 0; i < DATABASES_MAX; i++)
        if (!memchr(out->stored, i, sizeof out->stored)) return false;
    return true;
}

enum rule_keys_step rule_keys_write(struct node *node, struct key_writer *writer, struct bytes batch, size_t *at) {
    struct database_order order;
    if (!read_order(batch, &order)) return RULE_KEYS_UNREADABLE;
    if (!*at) *at = sizeof order;
    struct unpacker u = {bytes_of(batch.data + *at, batch.len - *at), false};
    for (struct key_transfer t; key_transfer_unpack(&u, &t); *at = batch.len - u.rest.len) {
        enum rule_keys_step step = write_record(node, writer, &order, &t);
        if (step != RULE_KEYS_DONE) return step;
    }
    return u.bad ? RULE_KEYS_UNREADABLE : RULE_KEYS_DONE;
}
