#include "lattice/cache/losers.h"

#include "lattice/eviction/lacked.h"
#include "lattice/cache/writes.h"
#include "lattice/storage/field_ttl.h"

/* Which siblings of a key's elements to remove. */
struct verdict {
    sibling_test *loses;
    struct void_range values;
    int64_t now_ms;
    bool has_loser, has_other;
};

/* ------------------------------------------------------------------- the rules */

static bool is_register(const struct handle *handle) {
    return handle->field_hash == KIND_STRING || kind_of(handle->field_hash) == KIND_FIELD;
}

/* A counter or HyperLogLog has additions of several clients, which survive a delete. */
static bool is_void(const struct shard *shard, const struct handle *handle, const struct sibling *s, const void *arg) {
    const struct verdict *v = arg;
    (void)shard;
    if (dot_replica(s->dot) != dot_replica(v->values.dot) || clock_of(s->clock) > v->values.clock) return false;
    if (element_has_increments(handle->element)) return false;
    return handle->field_hash == KIND_STRING ? !hll_is(bytes_of(s->data, s->len)) : is_update_clock(s->clock);
}

/* A timed field beside one that has begun the key is left over from an expired key. */
static bool has_ended(const struct shard *shard, const struct handle *handle, const struct sibling *value, const struct sibling *add,
                      int64_t now_ms) {
    if (handle->field_hash == KIND_STRING) return lifetime_end_of_string(shard, handle->key, value) <= now_ms;
    if (value->clock & MARK_TIMED && add->clock & MARK_FIRST) return true;
    if (lifetime_first_end(handle->key) <= now_ms) return true;
    return key_ttl_index(handle->key) && field_end_of_value(shard, handle->key, field_name(handle->field), value) <= now_ms;
}

/* A void value stays beside one of this node, until another node removes it. */
static bool is_left_void(const struct shard *shard, const struct handle *handle, const struct sibling *s) {
    return last_deletes_would_void(shard, handle->key_hash, kind_of(handle->field_hash),
                                   &(struct payload){.dot = s->dot, .clock = s->clock}, NULL);
}

/* Only the replica that wrote an NX knows that it had not seen the other value. Elsewhere, also after a restart, the removal of that value
 * may still be on its way. */
static bool is_refused_add(const struct shard *shard, const struct handle *handle, const struct sibling *s, const void *arg) {
    const struct verdict *v = arg;
    const struct element *e = handle->element;
    const struct replicas *replicas = shard->config.replicas;
    bool is_own_add = is_add_clock(s->clock) && dot_is_own(s->dot, shard);
    for (const struct sibling *other = e->siblings; is_own_add && other < e->siblings + e->sibling_count; other++)
        if (sibling_is_newer(s, other, replicas) && !bytes_equal(bytes_of(s->data, s->len), bytes_of(other->data, other->len)) &&
            !has_ended(shard, handle, other, s, v->now_ms) && !is_left_void(shard, handle, other))
            return true;
    return false;
}

/* -------------------------------------------------------------- during merges */

void losers_joined(struct shard *shard, const struct handle *handle) {
    struct buf *adds = &cache_of(shard)->adds;
    if (!is_register(handle) || !is_add_clock(element_newest(handle->element, shard->config.replicas)->clock)) return;
    if (database_is_hidden(database_of(key_name(handle->key)))) return;
    if (!adds->len || memcmp(adds->data + adds->len - sizeof handle->key_hash, &handle->key_hash, sizeof handle->key_hash) != 0)
        buf_put(adds, &handle->key_hash, sizeof handle->key_hash);
    shard->may_repair = true;
}

void losers_arrived(struct shard *shard, const struct arrival *a) {
    enum kind kind = kind_of(a->field_hash);
    for (size_t i = 0; (kind == KIND_STRING || kind == KIND_FIELD) && i < a->count; i++)
        last_deletes_judge(shard, a->key.hash, kind, a->values[i].dot, a->values[i].clock);
}

/* ---------------------------------------------------------------- after merges */

static void count_losers(struct shard *shard, struct handle *handle, void *arg) {
    struct verdict *v = arg;
    const struct element *e = handle->element;
    if (handle->field_hash == KIND_EXPIRY || kind_is_remark(kind_of(handle->field_hash))) return;
    v->has_other |= element_has_increments(e);
    for (uint32_t i = 0; i < e->sibling_count; i++)
        *(is_register(handle) && v->loses(shard, handle, &e->siblings[i], v) ? &v->has_loser : &v->has_other) = true;
}

static void remove_from_element(struct shard *shard, struct handle *handle, void *arg) {
    const struct verdict *v = arg;
    if (is_register(handle)) remove_siblings(shard, handle, v->loses, v, v->now_ms);
}

static bool is_that_string(enum kind kind, struct dot dot, const void *that) {
    return kind == KIND_STRING && dot.v == ((const struct dot *)that)->v;
}

/* A key with ghosts is left to the nodes that have its values, unless its only value is a void ghost. */
static void remove_from_key_of(struct shard *shard, struct verdict *v) {
    uint64_t hash = v->values.key_hash;
    struct key *key = shard_key_by_hash(shard, hash);
    bool is_live = key && key_live(key);
    if (key_is_unfinished(shard, key)) return;
    if (!key_is_whole(shard, hash))
        v->has_loser = !is_live && lacked_any(shard, hash, (struct dot){0}) && lacked_all(shard, hash, is_that_string, &v->values.dot);
    else if (is_live)
        key_each_live(shard, key, count_losers, v);
    if (!v->has_loser) return;
    shard->paths.losers_removed++;
    if (!v->has_other) {
        key_end(shard, key, hash, REMOVAL_LATE_WRITE, v->now_ms);
        return;
    }
    key_each_live(shard, key, remove_from_element, v);
    repair_removed(shard, key, hash);
    key_settle(shard, key, hash, true);
    repair_merge_ends(shard);
}

void losers_remove(struct shard *shard, int64_t now_ms) {
    struct buf *voids = &replication_of(shard)->deletes.found, *adds = &cache_of(shard)->adds;
    struct buf found = *voids, hashes = *adds;
    *voids = *adds = (struct buf){0};
    for (size_t at = 0; at < found.len; at += sizeof(struct void_range)) {
        struct verdict v = {is_void, .now_ms = now_ms};
        memcpy(&v.values, found.data + at, sizeof v.values);
        if (key_is_busy(shard, v.values.key_hash))
            buf_put(voids, &v.values, sizeof v.values);
        else
            remove_from_key_of(shard, &v);
    }
    for (size_t at = 0; at < hashes.len; at += sizeof(uint64_t)) {
        struct verdict v = {is_refused_add, .now_ms = now_ms};
        memcpy(&v.values.key_hash, hashes.data + at, sizeof(uint64_t));
        if (key_is_busy(shard, v.values.key_hash))
            buf_put(adds, &v.values.key_hash, sizeof(uint64_t));
        else
            remove_from_key_of(shard, &v);
    }
    buf_fini(&found);
    buf_fini(&hashes);
}
