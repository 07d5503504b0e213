#include "lattice/cache/revoked.h"

#include "lattice/cache/writes.h"

/* A shard takes no more revocations than this from its clients. With 256 shards these are 4 million keys, and 500,000 that nobody knows: else a client
 * that makes up names could fill the memory of all nodes. */
#define REVOKED_MOST 16384u
#define REVOKED_UNKNOWN_MOST 2048u

#define ROUNDS 3u /* see revoked_stable */
#define TIDY_MS 10000
#define KEY_BYTES 20u   /* of a revocation's key, besides its name */
#define SLOTS_BYTES 24u /* in two tables */

/* ------------------------------------------------------------------- the table */

static bool is_of_key(void *item, const void *key_hash) { return ((const struct revocation *)item)->key_hash == *(const uint64_t *)key_hash; }

struct revocation *revoked_find(const struct shard *shard, uint64_t key_hash) {
    return table_find(&cache_of(shard)->revoked.table, key_hash, is_of_key, &key_hash);
}

static void count_total(const struct shard *shard, uint64_t more, uint64_t bytes) {
    cache_of(shard)->revoked.bytes += bytes;
    if (!shard->config.total) return;
    atomic_fetch_add_explicit(&shard->config.total->revoked, more, memory_order_relaxed);
    atomic_fetch_add_explicit(&shard->config.total->revoked_bytes, bytes, memory_order_relaxed);
}

static void forget(struct shard *shard, struct revocation *one) {
    struct revoked *r = &cache_of(shard)->revoked;
    r->waiting -= one->goes_at != 0;
    r->unknown -= one->of_unknown;
    table_remove(&r->table, one->key_hash, one, &shard->aside);
    count_total(shard, (uint64_t)-1, (uint64_t)0 - one->bytes);
    mem_give(&shard->aside, one, sizeof *one);
}

/* Returns the revocation, with an end that is not before until_ms. */
static struct revocation *raise(struct shard *shard, uint64_t key_hash, struct key_ref own, int64_t until_ms) {
    struct revoked *r = &cache_of(shard)->revoked;
    struct revocation *one = revoked_find(shard, key_hash);
    if (!one) {
        one = mem_take(&shard->aside, sizeof *one);
        *one = (struct revocation){.key_hash = key_hash, .own_hash = own.hash, .until_ms = until_ms,
                                   .bytes = (uint32_t)(mem_held(own.name.len + KEY_BYTES) + mem_held(sizeof *one) + SLOTS_BYTES)};
        table_insert(&r->table, key_hash, one, &shard->aside);
        count_total(shard, 1, one->bytes);
    }
    if (until_ms <= one->until_ms) return one;
    one->until_ms = until_ms;
    r->waiting -= one->goes_at != 0;
    one->goes_at = 0;
    return one;
}

/* ------------------------------------------------------------ what is void */

static void look_later(struct shard *shard, const struct revocation *one) {
    struct revoked *r = &cache_of(shard)->revoked;
    struct key_until *last = r->arrived_count ? &r->arrived[r->arrived_count - 1] : NULL;
    if (last && last->key_hash == one->key_hash && last->until_ms == one->until_ms) return;
    if (r->arrived_count == r->arrived_cap) {
        r->arrived_cap = r->arrived_cap ? r->arrived_cap * 2 : 4;
        r->arrived = mem_realloc(r->arrived, r->arrived_cap * sizeof *r->arrived);
    }
    r->arrived[r->arrived_count++] = (struct key_until){one->key_hash, one->until_ms};
}

void revoked_arrives(struct shard *shard, struct bytes name, uint64_t key_hash) {
    bool revokes = database_of(name) == DATABASE_REVOKED;
    const struct key *key = revokes ? shard_key_by_ref(shard, (struct key_ref){name, key_hash}) : NULL;
    if (revokes && (!key || key_expiry(key) == EXPIRY_NEVER)) return;
    const struct revocation *one = revokes ? raise(shard, shard_ref(shard, database_shown(name)).hash, (struct key_ref){name, key_hash}, key_expiry(key))
                                           : revoked_find(shard, key_hash);
    if (one && (!revokes || !shard_is_whole(shard) || shard_key_by_hash(shard, one->key_hash))) look_later(shard, one);
}

bool shard_has_void(const struct shard *shard) { return cache_of(shard)->revoked.arrived_count | cache_of(shard)->doubts.count; }

/* How many elements were written before a clock, and how many later. */
struct ages_around {
    uint64_t clock;
    uint64_t before, later;
    int64_t now_ms;
};

/* A counter is as old as its oldest generation, since a total does not tell which part of it came later. */
static bool is_before(const struct shard *shard, const struct element *e, uint64_t clock) {
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (increment_live(&e->increments[i]) && clock_of(e->increments[i].clock) < clock) return true;
    const struct sibling *newest = element_newest(e, shard->config.replicas);
    return newest && clock_of(newest->clock) < clock;
}

static void count_by_age(struct shard *shard, struct handle *handle, void *arg) {
    struct ages_around *a = arg;
    if (handle->field_hash == KIND_EXPIRY || kind_is_remark(kind_of(handle->field_hash)) || !element_live(handle->element)) return;
    *(is_before(shard, handle->element, a->clock) ? &a->before : &a->later) += 1;
}

static void clear_if_before(struct shard *shard, struct handle *handle, void *arg) {
    const struct ages_around *a = arg;
    if (kind_of(handle->field_hash) == KIND_NOTE) return; /* it belongs to a value, and counts as long as that */
    if (!is_before(shard, handle->element, a->clock)) return;
    remove_element(shard, handle, handle->field ? field_name(handle->field) : (struct bytes){0}, a->now_ms);
}

/* Removes what was written to the key before `clock`. The key may not exist, and may be freed. */
static void key_clear_before(struct shard *shard, uint64_t hash, uint64_t clock, int64_t now_ms) {
    struct key *key = shard_key_by_hash(shard, hash);
    struct ages_around ages = {.clock = clock, .now_ms = now_ms};
    if (!key || !key_live(key)) return;
    key_each_live(shard, key, count_by_age, &ages);
    if (ages.before && !ages.later && !key_is_partial(shard, hash)) {
        key_clear_all(shard, key, hash, now_ms);
    } else if (ages.before) {
        key_each_live(shard, key, clear_if_before, &ages);
        mend_removed(shard, key, hash);
        key_settle(shard, key, hash, true);
        mend_merge_ends(shard);
    }
}

static void remove_void(struct shard *shard, const struct key_until *at, int64_t now_ms, bool sure) {
    struct key *key = shard_key_by_hash(shard, at->key_hash);
    bool evicted = !key_is_whole(shard, at->key_hash);
    if (!sure || now_ms >= at->until_ms) key_clear_before(shard, at->key_hash, (uint64_t)at->until_ms << 16, now_ms);
    else if (evicted || (key && key_live(key))) key_clear_all(shard, key, at->key_hash, now_ms);
}

/* It does not matter whether the revocation is still there: each node that has got a void value removes it. */
void shard_remove_void(struct shard *shard, int64_t now_ms, bool sure) {
    shard_assert_held(shard);
    struct revoked *r = &cache_of(shard)->revoked;
    for (size_t i = 0; i < r->arrived_count; i++) remove_void(shard, &r->arrived[i], now_ms, sure);
    mem_free(r->arrived);
    r->arrived = NULL;
    r->arrived_count = r->arrived_cap = 0;
    mend_lifetimes(shard, now_ms);
}

/* ---------------------------------------------------------------- for clients */

int64_t shard_revoked_until(const struct shard *shard, uint64_t key_hash) {
    shard_assert_held(shard);
    const struct revocation *one = revoked_find(shard, key_hash);
    return one ? one->until_ms : INT64_MIN;
}

static bool is_budget_spent(const struct mem_total *total) {
    uint64_t most = total ? atomic_load_explicit(&total->revoked_bytes_max, memory_order_relaxed) : 0;
    return most && atomic_load_explicit(&total->revoked_bytes, memory_order_relaxed) >= most;
}

enum shard_revocable shard_may_revoke(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    shard_assert_held(shard);
    int64_t expiry;
    if (revoked_find(shard, ref.hash)) return REVOCABLE;
    if (cache_of(shard)->revoked.table.count >= REVOKED_MOST) return REVOKED_TOO_MANY;
    if (is_budget_spent(shard->config.total)) return REVOKED_TOO_LARGE;
    bool known = cache_of(shard)->revoked.unknown < REVOKED_UNKNOWN_MOST || shard_find(shard, ref, now_ms) || shard_is_evicted(shard, ref, now_ms, &expiry);
    return known ? REVOCABLE : REVOKED_TOO_MANY_UNKNOWN;
}

/* The name under which the revocation of a key is stored. */
static struct key_ref name_revocation(const struct shard *shard, struct bytes key, struct buf *name) {
    buf_put(name, DATABASE_HEAD, DATABASE_HEAD_BYTES - 1);
    buf_put_byte(name, DATABASE_REVOKED);
    buf_put_bytes(name, key);
    return shard_ref(shard, buf_bytes(name));
}

bool shard_revoke(struct shard *shard, struct key_ref ref, int64_t until_ms, int64_t now_ms) {
    shard_assert_held(shard);
    struct buf name = {0};
    const struct revocation *before = revoked_find(shard, ref.hash);
    int64_t ahead_ms = (int64_t)(shard->clock >> 16) - now_ms, had_ms = before ? before->until_ms : INT64_MIN;
    bool existed = shard_delete(shard, ref, now_ms);
    if (ahead_ms > 0) until_ms += ahead_ms; /* clocks of writes may be ahead of the time, and decide what is void */
    if (until_ms > had_ms) {
        struct key_ref own = name_revocation(shard, ref.name, &name);
        key_write_expiry(shard, own, until_ms, now_ms);
        struct revocation *one = raise(shard, ref.hash, own, until_ms);
        one->of_unknown = one->of_unknown || (!before && !existed);
        cache_of(shard)->revoked.unknown += !before && !existed;
    }
    buf_fini(&name);
    return existed;
}

void shard_join_revocation(struct shard *shard, struct bytes key, int64_t until_ms, int64_t now_ms) {
    struct buf name = {0};
    if (until_ms <= now_ms || until_ms <= shard_revoked_until(shard, shard_ref(shard, key).hash)) return;
    struct key_ref own = name_revocation(shard, key, &name);
    key_write_expiry(shard, own, until_ms, now_ms);
    revoked_arrives(shard, own.name, own.hash);
    buf_fini(&name);
}

/* ------------------------------------------------------------------- its end */

/* Round 1 ends when all members have applied the revocation, and this node all that they wrote before. So no member makes a void write any more,
 * and each has removed its own. Round 2 ends when all have applied that. One more is needed because the first may have begun before. */
bool revoked_stays(struct shard *shard, const struct key *key) {
    struct bytes name = key_name(key);
    if (database_of(name) != DATABASE_REVOKED) return false;
    struct revocation *one = raise(shard, shard_ref(shard, database_shown(name)).hash, (struct key_ref){name, key_hash(shard, key)}, key_expiry(key));
    if (!one->goes_at) {
        one->goes_at = cache_of(shard)->revoked.round + ROUNDS;
        cache_of(shard)->revoked.waiting++;
        shard->told_quick -= one->bytes; /* as in forget_later */
    }
    return one->goes_at > cache_of(shard)->revoked.round;
}

void revoked_stable(struct shard *shard, const struct vclock *stable) {
    struct revoked *r = &cache_of(shard)->revoked;
    if (!r->waiting || !vclock_covers(stable, &r->round_at)) return;
    r->round++;
    vclock_fini(&r->round_at);
    vclock_copy(&r->round_at, &shard->context.applied);
}

uint64_t revoked_keys(const struct shard *shard) {
    const struct base *base = shard->bases ? base_find(shard, DATABASE_REVOKED) : NULL;
    return base ? base->keys.count : 0;
}

uint64_t revoked_ended_bytes(const struct shard *shard) {
    const struct revoked *r = &cache_of(shard)->revoked;
    return r->waiting ? r->bytes / r->table.count * r->waiting : 0;
}

void revoked_tidy(struct shard *shard, int64_t now_ms) {
    struct revoked *r = &cache_of(shard)->revoked;
    struct revocation *one, **over;
    size_t at = 0, count = 0;
    if (r->table.count <= revoked_keys(shard) || now_ms < r->look_ms) return;
    r->look_ms = now_ms + TIDY_MS;
    over = mem_alloc(r->table.count * sizeof *over);
    while ((one = table_next(&r->table, &at)))
        if (one->until_ms <= now_ms && !shard_key_by_hash(shard, one->own_hash)) over[count++] = one;
    while (count) forget(shard, over[--count]);
    mem_free(over);
}

/* ------------------------------------------------------------------ FLUSHALL */

void shard_each_revocation(const struct shard *shard, void (*visit)(void *arg, struct bytes name, int64_t until_ms), void *arg) {
    const struct base *base = shard->bases ? base_find(shard, DATABASE_REVOKED) : NULL;
    const struct key *key;
    for (size_t at = 0; base && (key = table_next(&base->keys, &at));) visit(arg, database_shown(key_name(key)), key_expiry(key));
}

void revoked_copy(const struct shard *shard, struct buf *out) {
    const struct base *base = shard->bases ? base_find(shard, DATABASE_REVOKED) : NULL;
    const struct key *key;
    for (size_t at = 0; base && (key = table_next(&base->keys, &at));) {
        struct bytes name = key_name(key);
        int64_t until_ms = key_expiry(key);
        buf_put(out, &until_ms, sizeof until_ms);
        buf_put(out, &name.len, sizeof name.len);
        buf_put_bytes(out, name);
    }
}

void revoked_write(struct shard *shard, struct buf *copy, int64_t now_ms) {
    for (size_t at = 0; at < copy->len;) {
        int64_t until_ms;
        size_t len;
        memcpy(&until_ms, copy->data + at, sizeof until_ms);
        memcpy(&len, copy->data + at + sizeof until_ms, sizeof len);
        at += sizeof until_ms + sizeof len;
        key_write_expiry(shard, shard_ref(shard, bytes_of(copy->data + at, len)), until_ms, now_ms);
        at += len;
    }
    buf_fini(copy);
}

void revoked_fini(struct shard *shard) {
    struct revoked *r = &cache_of(shard)->revoked;
    struct revocation *one;
    for (size_t at = 0; (one = table_next(&r->table, &at));) mem_give(&shard->aside, one, sizeof *one);
    count_total(shard, (uint64_t)0 - r->table.count, (uint64_t)0 - r->bytes);
    table_fini(&r->table, &shard->aside);
    mem_free(r->arrived);
    vclock_fini(&r->round_at);
    *r = (struct revoked){0};
}
