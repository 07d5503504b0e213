#include "lattice/cache/uses.h"

#include "lattice/cache/arrival.h"
#include "lattice/cache/copied.h"
#include "lattice/cache/state.h"
#include "lattice/cache/writes.h"
#include "lattice/storage/ghosts.h"
#include "lattice/storage/inline_terms.h"

#define EPOCH_TICKS 16U
#define ARRIVAL_TICKS 2U /* the least age at which eviction does not take a key for just used */
#define UNTOLD_MAX 1024U
#define OFTEN 8U        /* use count remembered for a key that has yet to arrive */
#define LARGE_TIMES 16U /* a large key's size relative to its ghosts, which may take 1/16 of the memory */
#define ROUND_BITS 20U  /* fixed-point precision of the CLOCK hand's round */
#define HURRIED_MAX 64U /* most keys spared in a row with `hurries` */

uint64_t key_ghost_bytes(const struct key *key) {
    uint64_t value = key_has_fields(key) ? (key_live_elements(key) + key_term_count(key)) * GHOST_OTHER_BYTES : GHOST_STRING_BYTES;
    return value + (key_has_expiry(key) ? GHOST_OTHER_BYTES : 0);
}

bool key_is_large(const struct key *key) { return key_ghost_bytes(key) * LARGE_TIMES <= key_mem_bytes(key, 2); }

void shard_share_uses(struct shard *shard, struct sharing sharing) {
    shard_assert_held(shard);
    struct heat *heat = &cache_of(shard)->heat;
    bool begins = cache_of(shard)->watches_use && sharing.repeats && !cache_of(shard)->uses.sharing.repeats;
    for (unsigned ticks = begins ? EPOCH_TICKS - heat->tick % EPOCH_TICKS : 0; ticks; ticks--)
        heat_tick(heat, shard); /* each next use is told */
    /* The CLOCK hand was idle while a larger node existed, so all evicted keys would look used. */
    if (cache_of(shard)->watches_use && sharing.hears && !cache_of(shard)->uses.sharing.hears && !shard->spill)
        ghosts_set_all_unwanted(shard);
    cache_of(shard)->uses.sharing = cache_of(shard)->watches_use ? sharing : (struct sharing){0};
}

/* ------------------------------------------------------------------ telling */

static void put_use(struct buf *out, uint64_t hash, unsigned count) {
    uint64_t bytes = htole64(hash);
    buf_put(out, &bytes, sizeof bytes);
    buf_put_byte(out, (uint8_t)count);
}

static void tell(struct uses *uses, uint64_t hash, unsigned count) {
    if (uses->untold.len >= (size_t)UNTOLD_MAX * USE_BYTES) return;
    put_use(&uses->untold, hash, count);
    __atomic_store_n(&uses->any, true, __ATOMIC_RELAXED);
}

/* Peers count a new key as used once. So each use that doubles the count is reported at once. */
void uses_found(struct shard *shard, const struct key *key, uint64_t hash) {
    struct shard_cache *cache = cache_of(shard);
    struct table *table = shard_table(shard, key_name(key));
    if (!table->notes) table_set_notes(table, true, &shard->account);
    uint16_t *note = table_note(table, hash, key);
    unsigned count = heat_count(*note) + 1;
    bool doubles = count <= HEAT_COUNT_MAX && !(count & (count - 1));
    bool repeats = cache->uses.sharing.repeats && heat_age(&cache->heat, *note) > cache->heat.tick % EPOCH_TICKS;
    if (cache->uses.sharing.tells && count > 1 && (doubles || repeats)) tell(&cache->uses, hash, count);
    heat_use(&cache->heat, shard, note);
}

void shard_copy_used(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    const struct key *key = shard_peek(shard, ref, now_ms);
    for (unsigned i = 0; key && i < OFTEN; i++) key_used(shard, key, ref.hash);
    if (key || key_is_whole(shard, ref.hash)) return;
    ghosts_set_wanted(shard, ref.hash, true);
    if (cache_of(shard)->uses.sharing.tells) tell(&cache_of(shard)->uses, ref.hash, OFTEN);
}

void shard_key_arrived(struct shard *shard, struct key_ref ref, unsigned uses) {
    struct shard_cache *cache = cache_of(shard);
    const struct key *key = cache->watches_use ? shard_key_by_ref(shard, ref) : NULL;
    struct table *table = key ? shard_table(shard, ref.name) : NULL;
    if (!table || !table->notes) return;
    if (uses > HEAT_COUNT_MAX) uses = HEAT_COUNT_MAX;
    *table_note(table, ref.hash, key) = heat_note(&cache->heat, ARRIVAL_TICKS, uses ? uses : 1);
    if (cache->uses.sharing.tells && uses > 1) tell(&cache->uses, ref.hash, uses);
}

/* In a small shard each use makes a tick, so no key is younger than 1. */
bool uses_is_hottest(const struct shard *shard, const struct key *key, uint64_t hash) {
    const struct table *table = shard_table(shard, key_name(key));
    uint16_t note = table->notes ? *table_note(table, hash, key) : 0;
    return heat_count(note) == HEAT_COUNT_MAX && heat_age(&cache_of(shard)->heat, note) <= 1;
}

bool shard_has_uses(const struct shard *shard) { return __atomic_load_n(&cache_of(shard)->uses.any, __ATOMIC_RELAXED); }

void shard_write_uses(struct shard *shard, struct wire_writer *writer) {
    shard_assert_held(shard);
    struct uses *uses = &cache_of(shard)->uses;
    wire_bytes(writer, buf_bytes(&uses->untold));
    buf_fini(&uses->untold);
    __atomic_store_n(&uses->any, false, __ATOMIC_RELAXED);
}

static void put_table(const struct shard *shard, const struct table *table, struct buf *out) {
    for (size_t at = 0; table->notes && at < table_end(table); at++)
        if (table->slots[at] && heat_count(table->notes[at]) > 1)
            put_use(out, key_hash(shard, table_slot_item(table->slots[at])), heat_count(table->notes[at]));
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

/* ------------------------------------------------------------------ hearing */

/* The key was used at least `count` times lately. Its age stays unless it is new, or this node would never tell of its own uses. */
static void warm(struct shard *shard, const struct key *key, uint64_t hash, unsigned count) {
    const struct heat *heat = &cache_of(shard)->heat;
    struct table *table = shard_table(shard, key_name(key));
    if (!cache_of(shard)->uses.sharing.of_large && key_is_large(key)) return;
    table_set_notes(table, true, &shard->account); /* the first key makes the table */
    uint16_t *note = table_note(table, hash, key);
    unsigned had = heat_count(*note);
    if (count > had) *note = heat_note(heat, had ? heat_age(heat, *note) : 0, count < HEAT_COUNT_MAX ? count : HEAT_COUNT_MAX);
}

/* The writer tells of its further uses, since most commands find a key before they change it. */
void uses_written(struct shard *shard, const struct handle *handle) {
    if (handle->field_hash == KIND_EXPIRY || !element_live(handle->element)) return;
    struct heat *heat = &cache_of(shard)->heat;
    uint64_t hash = handle->key_hash;
    bool is_expected = heat_is_expected(heat, hash);
    warm(shard, handle->key, hash, is_expected ? OFTEN : heat_comes_back(heat, hash) ? USES_OF_BACK : 1);
    if (is_expected) heat_evicted(heat, hash); /* or the key could never cool down */
}

void shard_read_uses(struct shard *shard, struct bytes uses) {
    shard_assert_held(shard);
    for (size_t at = 0; cache_of(shard)->uses.sharing.hears && at + USE_BYTES <= uses.len; at += USE_BYTES) {
        uint64_t hash;
        memcpy(&hash, uses.data + at, sizeof hash);
        hash = le64toh(hash);
        const struct key *key = shard_key_by_hash(shard, hash);
        if (key) warm(shard, key, hash, uses.data[at + sizeof hash]);
        if (!key && uses.data[at + sizeof hash] >= OFTEN) heat_expect(&cache_of(shard)->heat, hash);
        if (!key || key_is_partial(shard, hash)) ghosts_set_wanted(shard, hash, true);
    }
}

/* ----------------------------------------------------------------- the hand */

/* Eviction also advances the LFU time. Otherwise a quiet node would report uses too seldom for its peers' CLOCK hands. */
void uses_pass(struct shard *shard, uint64_t bytes) {
    struct uses *uses = &cache_of(shard)->uses;
    uint64_t part = (bytes << ROUND_BITS) / (2 * (shard->account.held + shard->aside.held + bytes));
    for (uses->time += part * HEAT_TICKS; uses->time >> ROUND_BITS; uses->time -= 1U << ROUND_BITS)
        heat_tick(&cache_of(shard)->heat, shard);
    uses->way = part << (64 - ROUND_BITS);
}

bool uses_next_cold(struct shard *shard, bool hurries, uint64_t *key_hash) {
    struct uses *uses = &cache_of(shard)->uses;
    for (unsigned spared = 0; ghosts_next_key(shard, uses->hand, key_hash) || ghosts_next_key(shard, 0, key_hash); spared++) {
        uint64_t step = *key_hash - uses->hand + 1;
        if (!hurries && (!step || step > uses->way)) break;
        uses->way -= hurries ? 0 : step;
        uses->hand += step;
        /* Among few ghosts, the hand comes round before a peer can tell its uses again. */
        if (hurries && ghosts_count(&shard->ghosts) <= HURRIED_MAX && heat_is_expected(&cache_of(shard)->heat, *key_hash)) {
            if (spared >= HURRIED_MAX) break;
            continue;
        }
        if (!ghosts_set_wanted(shard, *key_hash, false) || (hurries && spared == HURRIED_MAX)) return true;
    }
    uses->hand += uses->way;
    uses->way = 0;
    return false;
}
