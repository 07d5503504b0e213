/* Purges tags, and removes purged values, by writes like those of clients (invalidation/purges.h). */
#include <stdlib.h>

#include "core/big_endian.h"
#include "core/hlc.h"
#include "core/minmax.h"
#include "core/order.h"
#include "lattice/eviction/lacked.h"
#include "lattice/cache/writes.h"
#include "lattice/shard.h"

static struct key_ref hidden_key(const struct shard *shard) { return shard_ref(shard, bytes_str(PURGES_KEY)); }

static void write_field(struct shard *shard, struct bytes name, uint64_t clock, int64_t now_ms) {
    uint8_t value[PURGE_CLOCK_BYTES];
    put_big_endian(value, clock, PURGE_CLOCK_BYTES);
    shard_set_field(shard, hidden_key(shard), name, bytes_of(value, sizeof value), now_ms);
    purges_field_arrives(shard, name, bytes_of(value, sizeof value));
}

static void write_purge(struct shard *shard, uint64_t tag, enum purge_how how, uint64_t clock, int64_t now_ms) {
    uint8_t name[PURGE_NAME_BYTES] = {(uint8_t)how};
    put_big_endian(name + 1, tag, 8);
    write_field(shard, bytes_of(name, sizeof name), clock, now_ms);
}

/* Only the thread that holds this shard changes the floor, so it reads the floor without the table's lock. */
static void write_floor(struct shard *shard, uint64_t clock, int64_t now_ms) {
    write_field(shard, bytes_str(""), later_clock(clock, shard->config.purges->floor.clock[PURGE_HARD]), now_ms);
}

struct stored {
    uint64_t clock; /* must be first, for order_u64 */
    uint8_t name[PURGE_NAME_BYTES];
};

static struct stored stored_in(const struct field *field) {
    struct view view;
    struct stored one = {0};
    const struct element *e = field_element(field, &view);
    for (uint32_t i = 0; i < e->sibling_count; i++)
        one.clock = later_clock(one.clock, purge_clock_in(bytes_of(e->siblings[i].data, e->siblings[i].len)));
    memcpy(one.name, field_name(field).data, PURGE_NAME_BYTES);
    return one;
}

/* Replaces the oldest purges by the floor, if there are too many. */
static void fold_oldest(struct shard *shard, int64_t now_ms) {
    const struct key *key = shard_peek(shard, hidden_key(shard), now_ms);
    size_t most = atomic_load(&shard->config.purges->most), kept = most / 8 * 7;
    if (!key || key_field_count(key, KEY_HASH) < most) return;
    struct stored *all = mem_alloc(key_field_count(key, KEY_HASH) * sizeof *all);
    size_t at = 0, count = 0;
    for (const struct field *field; (field = key_field_next(key, KEY_HASH, &at));)
        if (field_name(field).len == PURGE_NAME_BYTES) all[count++] = stored_in(field);
    qsort(all, count, sizeof *all, order_u64);
    if (count > kept) write_floor(shard, all[count - kept - 1].clock, now_ms);
    for (size_t i = 0; i + kept < count; i++)
        shard_remove_field(shard, hidden_key(shard), KEY_HASH, bytes_of(all[i].name, PURGE_NAME_BYTES), now_ms);
    mem_free(all);
}

void shard_purge(struct shard *shard, struct bytes tag, enum purge_how how, int64_t latest_ms, int64_t now_ms) {
    struct purges *p = purges_fed_by(shard);
    assert(p);
    fold_oldest(shard, now_ms);
    uint64_t clock = atomic_load(&p->newest);
    write_purge(shard, shard_ref(shard, tag).hash, how, hlc_tick(&clock, latest_ms), now_ms);
}

bool shard_join_purge(struct shard *shard, struct bytes field, uint64_t clock, int64_t now_ms) {
    struct purges *p = purges_fed_by(shard);
    assert(p);
    bool is_of_tag = field.len == PURGE_NAME_BYTES && field.data[0] < PURGE_HOWS;
    if ((field.len && !is_of_tag) || clock <= p->floor.clock[PURGE_HARD]) return false;
    if (is_of_tag && clock <= purges_of(p, take_big_endian(field.data + 1, 8)).clock[field.data[0]]) return false;
    write_field(shard, field, clock, now_ms);
    fold_oldest(shard, now_ms);
    return true;
}

/* The floor stays in the past, or it would take values of all tags that other nodes write next. */
void purges_flushed(struct shard *shard, int64_t now_ms) {
    const struct purges *p = purges_fed_by(shard);
    const struct purge *one;
    if (!p) return;
    uint64_t last = p->floor.clock[PURGE_HARD], now = (uint64_t)now_ms << 16;
    for (size_t at = 0; !p->sums && (one = table_next(&p->table, &at));)
        last = later_clock(last, min_u64(now, later_clock(one->clock[PURGE_HARD], one->clock[PURGE_SOFT])));
    if (last) write_floor(shard, last, now_ms);
    for (size_t at = 0; (one = table_next(&p->table, &at));) /* the table has these purges already, so it does not change */
        for (enum purge_how how = 0; how < PURGE_HOWS; how++)
            if (one->clock[how] > p->floor.clock[PURGE_HARD]) write_purge(shard, one->tag, how, one->clock[how], now_ms);
}

/* ------------------------------------------------------------- purged values */

/* A note without a value stays: the value may be in flight, and would have no tags then. */
static void remove_if_purged(struct shard *shard, struct key *key, int64_t now_ms) {
    if (!key || !key_has_notes(key)) return;
    bool is_whole = shard_is_whole(shard) || key_is_whole(shard, key_hash(shard, key));
    if (is_whole ? key_live(key) && key_is_purged(shard, key) : shard_lacked_purged(shard, key_hash(shard, key)) == PURGED_SURELY)
        key_clear(shard, key, REMOVAL_PURGED, now_ms);
}

void shard_remove_purged(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    if (cache_of(shard)->sweep.has_tags) remove_if_purged(shard, shard_key_by_ref(shard, ref), now_ms);
}

#define SWEEP_KEYS 16u /* with 256 shards and ten calls a second, a pass over a million keys takes 25 s */

static void collect_noted(void *key, void *keys) {
    if (key_has_notes(key)) buf_put(keys, &key, sizeof key);
}

void shard_sweep_purged(struct shard *shard, int64_t now_ms) {
    struct sweep *s = &cache_of(shard)->sweep;
    struct buf noted = {0};
    if (purges_fed_by(shard)) fold_oldest(shard, now_ms);
    if (shard->spill) spill_sweep_purged(shard);
    if (!s->has_tags || (!s->runs && s->heard == purges_heard(shard->config.purges))) return;
    if (!s->runs) *s = (struct sweep){.has_tags = true, .untagged = s->untagged, .runs = true, .heard = purges_heard(shard->config.purges)};
    const struct base *base = s->database ? base_find(shard, s->database) : NULL, *next = base ? base->next : shard->bases;
    s->cursor = table_scan(base ? &base->keys : &shard->keys, s->cursor, SWEEP_KEYS, collect_noted, &noted);
    for (size_t i = 0; i < noted.len / sizeof(struct key *); i++) remove_if_purged(shard, ((struct key **)(void *)noted.data)[i], now_ms);
    buf_fini(&noted);
    if (s->cursor < TABLE_TAGS) return;
    while (next && database_is_hidden(next->database)) next = next->next;
    s->cursor = 0;
    s->runs = next != NULL;
    if (next) s->database = next->database;
}
