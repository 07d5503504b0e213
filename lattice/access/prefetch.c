/* Prefetches what a command needs of its shard, so that the cache misses overlap. */
#include "lattice/access/prefetch.h"

#include "lattice/access/readers.h"
#include "lattice/cache/state.h"
#include "lattice/replication/delta.h"

#define CACHE_LINE 64U
#define KEY_BYTES_MOST 640U
#define NEAR_KEYS 5000U /* a node with fewer keys has them in the core's own cache */
/* With jemalloc a shard begins at the start of a cache line, so the compiler knows which lines the members from `first` to `last` have. */
#define FETCH_MEMBERS(shard, first, last) fetch_lines(shard, offsetof(struct shard_cache, first), offsetof(struct shard_cache, last))
static inline void fetch_lines(const struct shard *shard, size_t first, size_t last) {
#pragma GCC unroll 8
    for (size_t line = first / CACHE_LINE; line <= last / CACHE_LINE; line++) table_fetch((const char *)shard + line * CACHE_LINE);
}

void shard_expect_state(const struct shard *shard) {
    FETCH_MEMBERS(shard, replication.shard.lock, replication.shard.config.total);
    FETCH_MEMBERS(shard, replication.shard.clock, replication.shard.live);
    FETCH_MEMBERS(shard, replication.log.newest, replication.overtaken.account.held);
    FETCH_MEMBERS(shard, last_tracked, held.latest_ms);
}

bool prefetch_pays(const struct shard *typical, uint32_t shard_count) { return shard_key_count(typical) * shard_count >= NEAR_KEYS; }

void shard_expect(const struct shard *shard, uint64_t key_hash, bool writes) {
    shard_expect_state(shard);
    shard_expect_held(shard, key_hash, writes);
}

void shard_expect_held(const struct shard *shard, uint64_t key_hash, bool writes) {
    if (writes) table_fetch(&shard->cells[cell_index(key_hash, KIND_STRING)]);
    if (writes) table_fetch(&shard->cells[cell_index(key_hash, KIND_EXPIRY)]);
    key_expect(shard, key_hash);
}

const void *shard_guess(struct shard *shard, struct key_ref ref, bool writes) {
    shard_assert_held(shard);
    const struct heat *heat = &cache_of(shard)->heat;
    if (writes && cache_of(shard)->watches_use && heat->gone) table_fetch(gone_place(heat, ref.hash));
    table_fetch(shard->context.applied.at);
    if (writes) table_fetch(replication_of(shard)->log.newest);
    if (writes) table_fetch(replication_of(shard)->log.end);
    return key_guess(shard, ref);
}

/* A key's length is unknown until it is loaded, so this uses the mean. Larger keys are often collections in many pieces. */
void prefetch_keys(const struct shard *typical, const void *const *keys, size_t count) {
    uint64_t mean = __atomic_load_n(&typical->told_bytes, __ATOMIC_RELAXED) / (shard_key_count(typical) + 1);
    for (size_t i = 0; i < count; i++) table_fetch(keys[i]);
    for (size_t i = 0; i < count; i++) {
        const char *key = keys[i];
        table_fetch(key + CACHE_LINE);
        table_fetch(key + 96); /* a key may begin late in its cache line */
        for (size_t at = 96 + CACHE_LINE; at < mean && mean <= KEY_BYTES_MOST; at += CACHE_LINE) table_fetch(key + at);
    }
}

#define DELTAS_MAX 12U
#define UNITS_ENOUGH 24U
#define KEYS_MAX (UNITS_ENOUGH + LOOK_AHEAD)

struct ahead {
    struct shard *const *shards;
    uint32_t shard_count;
    size_t count, next;
    struct parsed_delta {
        struct shard *shard;
        const uint8_t *from, *to; /* in the message */
        struct delta delta;
    } deltas[DELTAS_MAX];
};

struct ahead *ahead_new(struct shard *const *shards, uint32_t shard_count) {
    struct ahead *a = mem_zero(1, sizeof *a);
    a->shards = shards;
    a->shard_count = shard_count;
    return a;
}

void ahead_free(struct ahead *a) {
    for (size_t i = 0; a && i < DELTAS_MAX; i++) parsed_fini(&a->deltas[i].delta.parsed);
    mem_free(a);
}

static bool parse(struct parsed_delta *one, struct shard *shard, struct wire_reader *r) {
    struct delta *d = &one->delta;
    parsed_empty(&d->parsed);
    d->last_value = d->last_ghost = 0;
    d->parsed.is_only_copied = true;
    one->shard = shard;
    one->from = r->at;
    bool is_valid = delta_parse(shard, r, d);
    one->to = r->at;
    return is_valid;
}

/* The units whose keys are prefetched. */
static const struct unit *end_of(const struct parsed *p) { return p->units + (p->unit_count < LOOK_AHEAD ? p->unit_count : LOOK_AHEAD); }
static bool has_new_key(const struct parsed *p, const struct unit *u) { return u == p->units || u->key_hash != u[-1].key_hash; }

static void expect(const struct parsed_delta *one) {
    const struct parsed *p = &one->delta.parsed;
    shard_expect_state(one->shard);
    for (const struct unit *u = p->units; p->unit_count && u < end_of(p); u++) {
        table_fetch(&one->shard->cells[cell_index(u->key_hash, u->field_hash)]);
        if (has_new_key(p, u)) key_expect(one->shard, u->key_hash);
    }
}

/* Returns how many keys it has added. The fields of a large collection are prefetched when their delta is applied. */
static size_t guess(struct parsed_delta *one, const void **keys) {
    const struct parsed *p = &one->delta.parsed;
    size_t found = 0;
    one->delta.is_prefetched = false;
    if (!p->unit_count || !shard_try_lock_closed(one->shard)) return 0;
    for (const struct unit *u = p->units; u < end_of(p); u++)
        if (has_new_key(p, u) && (keys[found] = shard_guess(one->shard, (struct key_ref){u->key, u->key_hash}, true))) found++;
    one->delta.is_prefetched = !one->shard->tallies;
    shard_unlock(one->shard);
    return found;
}

/* The parsed delta that begins here; NULL if there is none. Those before it were skipped. */
static struct parsed_delta *parsed_at(struct ahead *a, const uint8_t *at) {
    while (a->next < a->count && a->deltas[a->next].from < at) a->next++;
    return a->next < a->count && a->deltas[a->next].from == at ? &a->deltas[a->next] : NULL;
}

void ahead_look(struct ahead *a, struct wire_reader r, uint32_t shard) {
    const void *keys[KEYS_MAX];
    size_t found = 0;
    if (parsed_at(a, r.at)) return;
    a->count = a->next = 0;
    for (size_t units = 0; parse(&a->deltas[a->count], a->shards[shard], &r);) {
        expect(&a->deltas[a->count]);
        units += a->deltas[a->count++].delta.parsed.unit_count;
        uint64_t number = wire_read_u64(&r);
        if (a->count == DELTAS_MAX || units >= UNITS_ENOUGH || !number || number > a->shard_count) break;
        shard = (uint32_t)number - 1;
    }
    for (size_t i = 0; i < a->count; i++) found += guess(&a->deltas[i], keys + found);
    if (found) prefetch_keys(a->deltas->shard, keys, found);
}

enum status ahead_offer_delta(struct ahead *a, struct shard *shard, struct wire_reader *r, int64_t now_ms) {
    struct parsed_delta *one = a ? parsed_at(a, r->at) : NULL;
    if (!one) return shard_offer_delta(shard, r, now_ms);
    a->next++;
    r->at = one->to;
    return shard_offer_parsed(shard, r, &one->delta, now_ms);
}
