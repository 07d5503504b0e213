#include "lattice/cache/filling.h"

#include "lattice/cache/writes.h"
#include "lattice/replication/resets.h"

#define RENEW_MS 1000
#define GRID_MS 256
#define ON_GRID_MS 211
#define AHEAD_MS_MOST 600000
#define KEPT_MS 60000

/* A filling expiry has the last clock of a millisecond, which own writes avoid (filling_avoid). Stored data may have it after 65,535
 * others in that millisecond. So its time is on a grid, too, and it only counts if that is near. */
static bool has_last_clock(uint64_t clock) { return !marks_of(clock) && (clock & UINT16_MAX) == UINT16_MAX; }

uint64_t filling_avoid(uint64_t clock) { return clock - has_last_clock(clock); }

static bool expiry_is_of_filling(const struct sibling *expiry) {
    int64_t at_ms = expiry_time(expiry->data);
    return has_last_clock(expiry->clock) && at_ms % GRID_MS == ON_GRID_MS && at_ms < clock_ms(expiry->clock) + AHEAD_MS_MOST;
}

/* The time of the filling expiry; 0: the key is not being filled. */
static int64_t filled_until(const struct element *expiry) {
    int64_t until_ms = 0;
    for (const struct sibling *one = expiry->siblings; one && one < expiry->siblings + expiry->sibling_count; one++)
        if (expiry_is_of_filling(one) && expiry_time(one->data) > until_ms) until_ms = expiry_time(one->data);
    return until_ms;
}

static int64_t key_filled_until(const struct key *key) {
    struct view view;
    return key && key_has_expiry(key) ? filled_until(key_expiry_element(key, &view)) : 0;
}

bool key_is_being_filled(const struct key *key, int64_t now_ms) { return key_filled_until(key) > now_ms; }

struct filled {
    uint64_t hash;
    int64_t replaced_ms;         /* the expiry that the key had before; INT64_MIN: none */
    int64_t kept_ms, awaited_ms; /* see unfinished_keep */
};

static struct filled *noted(const struct shard *shard) { return (struct filled *)(void *)cache_of(shard)->filled.data; }
static size_t noted_count(const struct shard *shard) { return cache_of(shard)->filled.len / sizeof(struct filled); }

static struct filled *find_noted(const struct shard *shard, uint64_t key_hash) {
    for (size_t i = 0; i < noted_count(shard); i++)
        if (noted(shard)[i].hash == key_hash) return &noted(shard)[i];
    return NULL;
}

bool key_is_unfinished(const struct shard *shard, const struct key *key) {
    int64_t until_ms = noted_count(shard) ? key_filled_until(key) : 0;
    return until_ms && until_ms == key_expiry(key) && !shard_reserver(shard, key_hash(shard, key));
}

bool shard_has_unfinished(const struct shard *shard) {
    for (size_t i = 0; i < noted_count(shard); i++)
        if (key_is_unfinished(shard, shard_key_by_hash(shard, noted(shard)[i].hash))) return true;
    return false;
}

/* The expiry's clock must not be before those of the elements, or peers would take it for a leftover (repair.h). */
static void renew(struct shard *shard, struct key_ref ref, struct key *key, int64_t now_ms) {
    uint64_t n = next_dot(shard, now_ms), clock = clock_of(lifetime_expiry_clock(shard, key)) | UINT16_MAX;
    struct view view;
    const struct element *old = key_expiry_element(key, &view);
    for (uint32_t i = 0; i < old->sibling_count; i++)
        if (expiry_is_of_filling(&old->siblings[i]) && old->siblings[i].clock > clock) clock = old->siblings[i].clock;
    write_expiry(shard, ref, key, (now_ms + FILLING_MS) / GRID_MS * GRID_MS - GRID_MS + ON_GRID_MS, n, clock);
}

bool shard_is_filling(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    struct key *key = noted_count(shard) ? shard_key_by_hash(shard, key_hash) : NULL;
    const struct filled *one = find_noted(shard, key_hash);
    struct buf name = {0};
    if (one && one->awaited_ms > now_ms && one->awaited_ms <= now_ms + FILLING_MS && key_is_unfinished(shard, key)) return true;
    if (key_filled_until(key) <= now_ms + FILLING_MS + FILLING_MS) return key_is_being_filled(key, now_ms);
    if (!key_is_unfinished(shard, key)) return false;
    buf_put_bytes(&name, key_name(key));
    renew(shard, (struct key_ref){buf_bytes(&name), key_hash}, key, now_ms);
    buf_fini(&name);
    return true;
}

/* Drops complete keys, and `except`, from the list. */
static void forget_filled(struct shard *shard, uint64_t except) {
    size_t kept = 0;
    for (size_t i = 0; i < noted_count(shard); i++) {
        uint64_t hash = noted(shard)[i].hash;
        if (hash != except && key_filled_until(shard_key_by_hash(shard, hash))) noted(shard)[kept++] = noted(shard)[i];
    }
    cache_of(shard)->filled.len = kept * sizeof(struct filled);
}

bool shard_is_filling_any(struct shard *shard, int64_t now_ms) {
    forget_filled(shard, 0);
    for (size_t i = 0; i < noted_count(shard); i++)
        if (shard_is_filling(shard, noted(shard)[i].hash, now_ms)) return true;
    return false;
}

void shard_begin_filling(struct shard *shard) { resets_join(shard, &shard->context.applied); }

void shard_keep_filling(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    struct key *key = shard_key_by_ref(shard, ref);
    if (key_filled_until(key) <= now_ms + FILLING_MS - RENEW_MS) renew(shard, ref, key, now_ms);
}

static int64_t replaced_ms(const struct shard *shard, uint64_t key_hash) {
    const struct filled *one = find_noted(shard, key_hash);
    return one ? one->replaced_ms : INT64_MIN;
}

void filling_expiry_lost(struct shard *shard, const struct key *key, uint64_t key_hash, const struct sibling *expiry) {
    if (!expiry_is_of_filling(expiry))
        repair_expiry_lost(shard, key, key_hash, expiry);
    else if (replaced_ms(shard, key_hash) != INT64_MIN)
        repair_expiry_missed(shard, key_hash, replaced_ms(shard, key_hash));
}

static void raise_filled_until(const struct shard *shard, int64_t until_ms) {
    if (!shard->config.total) return;
    int64_t was_ms = atomic_load(&shard->config.total->filled_until_ms);
    while (was_ms < until_ms && !atomic_compare_exchange_weak(&shard->config.total->filled_until_ms, &was_ms, until_ms)) {
    }
}

void filling_noted(struct shard *shard, uint64_t key_hash, const struct element *expiry) {
    int64_t until_ms = has_last_clock(expiry->siblings->clock) || expiry->sibling_count > 1 ? filled_until(expiry) : 0;
    if (!until_ms) return;
    const struct doubts *d = &cache_of(shard)->doubts;
    struct filled one = {key_hash, .replaced_ms = INT64_MIN};
    for (size_t i = d->sifted; i < d->count; i++)
        if (d->items[i].key_hash == key_hash && d->items[i].lost_ms > one.replaced_ms) one.replaced_ms = d->items[i].lost_ms;
    forget_filled(shard, key_hash);
    buf_put(&cache_of(shard)->filled, &one, sizeof one);
    raise_filled_until(shard, until_ms);
}

/* ------------------------------------------------------------- unfinished copies */

bool unfinished_is_of(const struct shard *shard, uint64_t key_hash, struct replica_id writer) {
    const struct key *key = shard_key_by_hash(shard, key_hash);
    struct view view;
    if (!key_is_unfinished(shard, key)) return false;
    const struct element *e = key_expiry_element(key, &view);
    for (const struct sibling *one = e->siblings; one < e->siblings + e->sibling_count; one++)
        if (replica_id_compare(replicas_id(shard->config.replicas, dot_replica(one->dot)), writer) != 0) return false;
    return true;
}

void unfinished_keep(struct shard *shard, uint64_t key_hash, int64_t awaited_ms, int64_t now_ms) {
    struct filled *one = find_noted(shard, key_hash);
    if (!one) return;
    one->kept_ms = now_ms + KEPT_MS;
    if (awaited_ms) one->awaited_ms = awaited_ms;
    raise_filled_until(shard, awaited_ms);
}

bool unfinished_is_kept(const struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    const struct filled *one = find_noted(shard, key_hash);
    return one && one->kept_ms > now_ms && key_is_unfinished(shard, shard_key_by_hash(shard, key_hash));
}

/* Writes the same expiry again, with a dot of this node. */
void unfinished_disown(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    struct key *key = shard_key_by_ref(shard, ref);
    struct view view;
    if (!unfinished_is_kept(shard, ref.hash, now_ms)) return;
    uint64_t clock = key_expiry_element(key, &view)->siblings->clock;
    if (cache_of(shard)->watched) watched_pause(shard, true);
    write_expiry(shard, ref, key, key_expiry(key), next_dot(shard, now_ms), clock);
    if (cache_of(shard)->watched) watched_pause(shard, false);
}

void unfinished_remove(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    key_clear_all(shard, shard_key_by_hash(shard, key_hash), key_hash, REMOVAL_UNFINISHED, now_ms);
    shard_begin_filling(shard);
}
