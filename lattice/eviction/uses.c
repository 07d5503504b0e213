#include "lattice/eviction/uses.h"

#include "core/minmax.h"
#include "lattice/invalidation/copied.h"
#include "lattice/cache/state.h"
#include "lattice/cache/writes.h"
#include "lattice/storage/ghosts.h"
#include "lattice/storage/inline_ttls.h"

#define EPOCH_TICKS 16U
#define ARRIVAL_TICKS 2U    /* the least age that eviction does not treat as just used */
#define REPEATS_A_COUNT 16U /* for LRU: one request may use its key several times, which does not make the key popular */
#define UNSENT_MAX 1024U
#define OFTEN 8U        /* use count remembered for a key that has yet to arrive */
#define LARGE_TIMES 16U /* a large key's size relative to its ghosts, which may take 1/16 of the memory */
#define ROUND_BITS 20U  /* fixed-point precision of the CLOCK hand's round */
#define HURRIED_MAX 64U /* most keys spared in a row with `hurries` */

uint64_t key_ghost_bytes(const struct key *key) {
    uint64_t value = key_has_fields(key) ? (key_live_elements(key) + key_field_ttl_count(key)) * GHOST_OTHER_BYTES : GHOST_STRING_BYTES;
    return value + (key_has_expiry(key) ? GHOST_OTHER_BYTES : 0);
}

bool key_is_large(const struct key *key) { return key_ghost_bytes(key) * LARGE_TIMES <= key_mem_bytes(key, 2); }

void shard_share_uses(struct shard *shard, struct sharing sharing) {
    shard_assert_held(shard);
    struct heat *heat = &cache_of(shard)->heat;
    bool begins = cache_of(shard)->watches_use && sharing.repeats && !cache_of(shard)->uses.sharing.repeats;
    if (begins) heat_advance(heat, shard, EPOCH_TICKS - heat->tick % EPOCH_TICKS); /* so each key's next use is reported */
    /* The CLOCK hand was idle while a larger node existed, so all evicted keys would look used. */
    if (cache_of(shard)->watches_use && sharing.hears && !cache_of(shard)->uses.sharing.hears && !shard->spill)
        ghosts_set_all_unwanted(shard);
    cache_of(shard)->uses.sharing = cache_of(shard)->watches_use ? sharing : (struct sharing){0};
}

uint16_t *uses_note(struct shard *shard, const struct key *key, uint64_t hash) {
    struct heat *heat = &cache_of(shard)->heat;
    const struct table *table = shard_table(shard, key_name(key));
    if (heat_lag(heat) || !table->notes) heat_sync(heat, shard);
    return table_note(table, hash, key);
}

/* A key that comes from a peer or the SSD counts as used only when a client has found it. */
void uses_refilled(struct shard *shard, const struct key *key, uint64_t hash) {
    uint16_t *note = uses_note(shard, key, hash);
    *note = heat_note(&cache_of(shard)->heat, 0, heat_count(*note));
}

void uses_ended(struct shard *shard, const struct key *key, uint64_t hash) {
    const struct table *table = shard_table(shard, key_name(key));
    if (table->notes) heat_key_ends(&cache_of(shard)->heat, *table_note(table, hash, key));
}

/* ------------------------------------------------------------------ reporting */

static void put_use(struct buf *out, uint64_t hash, unsigned count) {
    uint64_t bytes = htole64(hash);
    buf_put(out, &bytes, sizeof bytes);
    buf_put_byte(out, (uint8_t)count);
}

static void tell(struct uses *uses, uint64_t hash, unsigned count) {
    if (uses->unsent.len >= (size_t)UNSENT_MAX * USE_BYTES) return;
    put_use(&uses->unsent, hash, count);
    __atomic_store_n(&uses->any, true, __ATOMIC_RELAXED);
}

static void count_first_use(struct shard *shard, uint16_t *note, uint64_t hash) {
    struct heat *heat = &cache_of(shard)->heat;
    *note = heat_note(heat, 0, heat_missed(heat, hash));
    heat_follow(heat, shard);
}

static void count_further_use(struct shard *shard, uint16_t *note, uint64_t hash) {
    struct shard_cache *cache = cache_of(shard);
    struct heat *heat = &cache->heat;
    unsigned age = heat_age(heat, *note), count = heat_count(*note) + 1;
    if (!age && heat_is_lru(heat) && rng_mix(&cache->uses.random) % REPEATS_A_COUNT) return;
    if (cache->uses.sharing.tells) {
        bool doubles = count <= HEAT_COUNT_MAX && !(count & (count - 1));
        if (doubles || (cache->uses.sharing.repeats && age > heat->tick % EPOCH_TICKS)) tell(&cache->uses, hash, count);
    }
    *note = heat_note(heat, 0, count < HEAT_COUNT_MAX ? count : HEAT_COUNT_MAX);
    heat->credit += age < HEAT_TICKS ? age : HEAT_TICKS;
    if (heat->credit > heat->credit_max) heat_sync(heat, shard);
}

void uses_found(struct shard *shard, const struct key *key, uint64_t hash) {
    uint16_t *note = uses_note(shard, key, hash);
    if (heat_count(*note)) {
        count_further_use(shard, note, hash);
        return;
    }
    count_first_use(shard, note, hash);
    if (cache_of(shard)->uses.sharing.tells) tell(&cache_of(shard)->uses, hash, heat_count(*note));
}

/* Peers learn of a new key's first use from its write. */
void note_written(struct shard *shard, struct key_ref ref, bool only_if_new) {
    const struct key *key = shard_key_by_ref(shard, ref);
    if (!key) return;
    uint16_t *note = uses_note(shard, key, ref.hash);
    if (!heat_count(*note))
        count_first_use(shard, note, ref.hash);
    else if (!only_if_new)
        count_further_use(shard, note, ref.hash);
}

void shard_copy_used(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    const struct key *key = shard_peek(shard, ref, now_ms);
    if (key && cache_of(shard)->watches_use) {
        uint16_t *note = uses_note(shard, key, ref.hash);
        *note = heat_note(&cache_of(shard)->heat, 0, (unsigned)min_u64(heat_count(*note) + OFTEN, HEAT_COUNT_MAX));
        if (cache_of(shard)->uses.sharing.tells) tell(&cache_of(shard)->uses, ref.hash, heat_count(*note));
    }
    if (key || key_is_whole(shard, ref.hash)) return;
    ghosts_set_wanted(shard, ref.hash, true);
    if (cache_of(shard)->uses.sharing.tells) tell(&cache_of(shard)->uses, ref.hash, OFTEN);
}

void shard_key_arrived(struct shard *shard, struct key_ref ref, unsigned uses) {
    struct shard_cache *cache = cache_of(shard);
    const struct key *key = cache->watches_use ? shard_key_by_ref(shard, ref) : NULL;
    if (!key) return;
    uint16_t *note = uses_note(shard, key, ref.hash);
    if (uses > HEAT_COUNT_MAX) uses = HEAT_COUNT_MAX;
    *note = heat_note(&cache->heat, ARRIVAL_TICKS, uses ? uses : 1);
    if (cache->uses.sharing.tells && uses > 1) tell(&cache->uses, ref.hash, uses);
}

bool uses_is_hottest(const struct shard *shard, const struct key *key, uint64_t hash) {
    const struct table *table = shard_table(shard, key_name(key));
    uint16_t note = table->notes ? *table_note(table, hash, key) : 0;
    const struct heat *heat = &cache_of(shard)->heat;
    return heat_count(note) == HEAT_COUNT_MAX && !heat_age(heat, note) && !heat_lag(heat);
}

bool shard_has_uses(const struct shard *shard) { return __atomic_load_n(&cache_of(shard)->uses.any, __ATOMIC_RELAXED); }

void shard_write_uses(struct shard *shard, struct wire_writer *writer) {
    shard_assert_held(shard);
    struct uses *uses = &cache_of(shard)->uses;
    wire_bytes(writer, buf_bytes(&uses->unsent));
    buf_fini(&uses->unsent);
    __atomic_store_n(&uses->any, false, __ATOMIC_RELAXED);
}

static void put_table(const struct shard *shard, const struct table *table, struct buf *out) {
    for (size_t at = 0; table->notes && at < table_end(table); at++) {
        if (!table->slots[at]) continue;
        unsigned count = heat_count(table->notes[at]), age = heat_age(&cache_of(shard)->heat, table->notes[at]);
        if (count < (age < HEAT_TICKS / 2 ? 1 : 2)) continue;
        put_use(out, key_hash(shard, table_slot_item(table->slots[at])), count);
        if (age) put_use(out, age, 0);
    }
}

size_t shard_write_all_uses(struct shard *shard, struct wire_writer *writer) {
    shard_assert_held(shard);
    struct buf all = {0};
    put_table(shard, &shard->keys, &all);
    for (const struct base *base = shard->bases; base; base = base->next) put_table(shard, &base->keys, &all);
    size_t bytes = all.len;
    wire_bytes(writer, buf_bytes(&all));
    buf_fini(&all);
    return bytes;
}

/* ------------------------------------------------------------------ receiving */

/* The key was used `age` ticks ago, and at least `count` times lately. All nodes get this report, so this node need not repeat it. */
static void warm(struct shard *shard, const struct key *key, uint64_t hash, unsigned count, uint64_t age) {
    const struct heat *heat = &cache_of(shard)->heat;
    if (!cache_of(shard)->uses.sharing.of_large && key_is_large(key)) return;
    uint16_t *note = uses_note(shard, key, hash);
    age = min_u64(age, heat_count(*note) ? heat_age(heat, *note) : HEAT_TICK_MAX / 2);
    *note = heat_note(heat, (unsigned)age, (unsigned)max_u64(heat_count(*note), min_u64(count, HEAT_COUNT_MAX)));
}

/* The writer reports its further uses, since most commands find a key before they change it. */
void uses_written(struct shard *shard, const struct key *key, uint64_t hash) {
    struct heat *heat = &cache_of(shard)->heat;
    bool is_expected = heat_gone(heat, hash) == GONE_EXPECTED;
    warm(shard, key, hash, is_expected ? OFTEN : heat_missed(heat, hash) > 1 ? 2 : 1, 0);
    if (is_expected) heat_set_gone(heat, hash, GONE_SETTLED); /* or the key could never cool down */
    heat_follow(heat, shard);
}

/* In a full cluster, most deletes are evictions. */
void uses_deleted(struct shard *shard, uint64_t hash) {
    if (cache_of(shard)->uses.sharing.hears) heat_set_gone(&cache_of(shard)->heat, hash, GONE_SETTLED);
}

void uses_replaced(struct shard *shard, const struct key *key, uint64_t hash) {
    const struct table *table = shard_table(shard, key_name(key));
    uses_deleted(shard, hash);
    uses_ended(shard, key, hash);
    if (table->notes) *table_note(table, hash, key) = table->fresh;
}

struct use {
    uint64_t number;
    unsigned count;
};

/* Returns {0} past the end. */
static struct use use_at(struct bytes uses, size_t at) {
    uint64_t number;
    if (at + USE_BYTES > uses.len) return (struct use){0};
    memcpy(&number, uses.data + at, sizeof number);
    return (struct use){le64toh(number), uses.data[at + sizeof number]};
}

void shard_read_uses(struct shard *shard, struct bytes uses) {
    shard_assert_held(shard);
    for (size_t at = 0; cache_of(shard)->uses.sharing.hears && at < uses.len; at += USE_BYTES) {
        struct use use = use_at(uses, at), next = use_at(uses, at + USE_BYTES);
        if (!use.count) continue;
        uint64_t hash = use.number;
        const struct key *key = shard_key_by_hash(shard, hash);
        if (key) warm(shard, key, hash, use.count, next.count ? 0 : next.number);
        if (!key && use.count >= OFTEN) heat_set_gone(&cache_of(shard)->heat, hash, GONE_EXPECTED);
        if (!key || key_is_partial(shard, hash)) ghosts_set_wanted(shard, hash, true);
    }
}

/* ----------------------------------------------------------------- the CLOCK hand */

/* New keys alone would make too few ticks where large values replace each other among many small keys, or where few keys have a TTL. */
void uses_pass(struct shard *shard, uint64_t bytes, bool expiring) {
    struct heat *heat = &cache_of(shard)->heat;
    uint64_t part = (bytes << ROUND_BITS) / (2 * (shard->account.held + shard->aside.held + bytes)), keys = shard_key_total(shard) + 1;
    uint64_t speed = expiring ? max_u64(1, keys / (shard->timed + evicted_expiries(shard) + 1)) : 1;
    cache_of(shard)->uses.way = part << (64 - ROUND_BITS);
    heat->credit += (int64_t)((min_u64(part * speed, 1U << ROUND_BITS) * keys * HEAT_TICKS) >> ROUND_BITS);
    heat_sync(heat, shard);
}

bool uses_next_cold(struct shard *shard, bool hurries, uint64_t *key_hash) {
    struct uses *uses = &cache_of(shard)->uses;
    for (unsigned spared = 0; ghosts_next_key(shard, uses->hand, key_hash) || ghosts_next_key(shard, 0, key_hash); spared++) {
        uint64_t step = *key_hash - uses->hand + 1;
        if (!hurries && (!step || step > uses->way)) break;
        uses->way -= hurries ? 0 : step;
        uses->hand += step;
        /* Among few ghosts, the hand comes round before a peer can report its uses again. */
        if (hurries && ghosts_count(&shard->ghosts) <= HURRIED_MAX && heat_gone(&cache_of(shard)->heat, *key_hash) == GONE_EXPECTED) {
            if (spared >= HURRIED_MAX) break;
            continue;
        }
        if (!ghosts_set_wanted(shard, *key_hash, false) || (hurries && spared == HURRIED_MAX)) return true;
    }
    uses->hand += uses->way;
    uses->way = 0;
    return false;
}
