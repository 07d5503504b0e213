#include "lattice/cache/purges.h"

#include <stdlib.h>

#include "core/big_endian.h"
#include "core/hlc.h"
#include "core/order.h"
#include "lattice/cache/note.h"
#include "lattice/shard_state.h"

#define NAME_BYTES 9u
#define CLOCK_BYTES 8u
#define CLOCK_MOST (UINT64_MAX >> 1) /* later clocks of peers are not believed, so that there is always a later one */

/* ------------------------------------------------------------------- the table */

void purges_init(struct purges *p, uint32_t shard) {
    *p = (struct purges){.shard = shard, .most = PURGES_MOST};
    pthread_mutex_init(&p->lock, NULL);
}

#define PURGE_BYTES 90u /* in the table and in the hidden hash */
#define PURGES_LEAST 64u

void purges_limit(struct purges *p, uint64_t bytes) {
    uint64_t most = PURGES_LEAST + bytes / PURGE_BYTES;
    atomic_store(&p->most, bytes && most < PURGES_MOST ? most : PURGES_MOST);
}

static uint64_t later(uint64_t a, uint64_t b) { return a > b ? a : b; }

/* Drops the tags whose purges are not later than `clock`. */
static void drop_upto(struct purges *p, uint64_t clock) {
    struct purge *one, **old = mem_alloc(p->table.count * sizeof *old);
    size_t at = 0, count = 0;
    while ((one = table_next(&p->table, &at)))
        if (later(one->clock[PURGE_HARD], one->clock[PURGE_SOFT]) <= clock) old[count++] = one;
    while (count--) {
        table_remove(&p->table, old[count]->tag, old[count], &p->account);
        mem_give(&p->account, old[count], sizeof *one);
    }
    if (!p->table.count) table_fini(&p->table, &p->account);
    mem_free(old);
}

void purges_fini(struct purges *p) {
    drop_upto(p, UINT64_MAX);
    pthread_mutex_destroy(&p->lock);
}

static bool is_of_tag(void *item, const void *tag) { return ((const struct purge *)item)->tag == *(const uint64_t *)tag; }

struct purge purges_of(struct purges *p, uint64_t tag) {
    if (!p || !purges_heard(p)) return (struct purge){.tag = tag};
    pthread_mutex_lock(&p->lock);
    const struct purge *one = table_find(&p->table, tag, is_of_tag, &tag);
    struct purge found = one ? *one : (struct purge){.tag = tag};
    found.clock[PURGE_HARD] = later(found.clock[PURGE_HARD], p->floor.clock[PURGE_HARD]);
    found.heard = later(found.heard, p->floor.heard);
    pthread_mutex_unlock(&p->lock);
    return found;
}

uint64_t purges_count(struct purges *p) {
    pthread_mutex_lock(&p->lock);
    uint64_t count = p->table.count;
    pthread_mutex_unlock(&p->lock);
    return count;
}

static void saw_clock(struct purges *p, uint64_t clock) {
    uint64_t newest = atomic_load(&p->newest);
    while (clock > newest && clock < CLOCK_MOST && !atomic_compare_exchange_weak(&p->newest, &newest, clock)) {}
}

static struct purge *find_or_add(struct purges *p, uint64_t tag) {
    struct purge *one = table_find(&p->table, tag, is_of_tag, &tag);
    if (one) return one;
    one = mem_take(&p->account, sizeof *one);
    *one = (struct purge){.tag = tag};
    table_insert(&p->table, tag, one, &p->account);
    return one;
}

static void raise_clock(struct purges *p, struct purge *one, enum purge_how how, uint64_t clock) {
    if (clock <= one->clock[how]) return;
    one->clock[how] = clock;
    one->heard = atomic_fetch_add(&p->heard, 1) + 1;
    saw_clock(p, clock);
}

/* ------------------------------------------------------------- the hidden hash */

/* The table, if this shard has the hidden hash. Shards that only gather the pieces of an answer are not shared, and do not count. */
static struct purges *table_fed_by(const struct shard *shard) {
    struct purges *p = shard->config.purges;
    return p && shard->config.shared && shard->index == p->shard ? p : NULL;
}

static uint64_t clock_in(struct bytes value) {
    uint64_t clock = value.len == CLOCK_BYTES ? take_big_endian(value.data, CLOCK_BYTES) : 0;
    return clock <= CLOCK_MOST ? clock : 0;
}

void purges_field_arrives(struct shard *shard, struct bytes name, struct bytes value) {
    struct purges *p = table_fed_by(shard);
    uint64_t clock = clock_in(value);
    if (!p) return;
    pthread_mutex_lock(&p->lock);
    bool counts = clock > p->floor.clock[PURGE_HARD];
    if (counts && !name.len) {
        raise_clock(p, &p->floor, PURGE_HARD, clock);
        drop_upto(p, clock);
    } else if (counts && name.len == NAME_BYTES && name.data[0] < PURGE_HOWS) {
        raise_clock(p, find_or_add(p, take_big_endian(name.data + 1, 8)), name.data[0], clock);
    }
    pthread_mutex_unlock(&p->lock);
}

static struct key_ref hidden_key(const struct shard *shard) { return shard_ref(shard, bytes_str(PURGES_KEY)); }

static void write_field(struct shard *shard, struct bytes name, uint64_t clock, int64_t now_ms) {
    uint8_t value[CLOCK_BYTES];
    put_big_endian(value, clock, CLOCK_BYTES);
    shard_set_field(shard, hidden_key(shard), name, bytes_of(value, sizeof value), now_ms);
    purges_field_arrives(shard, name, bytes_of(value, sizeof value));
}

/* Only the thread that holds this shard changes the floor, so it reads the floor without the table's lock. */
static void write_floor(struct shard *shard, uint64_t clock, int64_t now_ms) {
    write_field(shard, bytes_str(""), later(clock, shard->config.purges->floor.clock[PURGE_HARD]), now_ms);
}

struct stored {
    uint64_t clock; /* first, for order_u64 */
    uint8_t name[NAME_BYTES];
};

static struct stored stored_in(const struct field *field) {
    struct view view;
    struct stored one = {0};
    const struct element *e = field_element(field, &view);
    for (uint32_t i = 0; i < e->sibling_count; i++) one.clock = later(one.clock, clock_in(bytes_of(e->siblings[i].data, e->siblings[i].len)));
    memcpy(one.name, field_name(field).data, NAME_BYTES);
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
        if (field_name(field).len == NAME_BYTES) all[count++] = stored_in(field);
    qsort(all, count, sizeof *all, order_u64);
    if (count > kept) write_floor(shard, all[count - kept - 1].clock, now_ms);
    for (size_t i = 0; i + kept < count; i++) shard_remove_field(shard, hidden_key(shard), KEY_HASH, bytes_of(all[i].name, NAME_BYTES), now_ms);
    mem_free(all);
}

void shard_purge(struct shard *shard, struct bytes tag, enum purge_how how, int64_t latest_ms, int64_t now_ms) {
    struct purges *p = table_fed_by(shard);
    assert(p);
    fold_oldest(shard, now_ms);
    uint64_t clock = atomic_load(&p->newest);
    uint8_t name[NAME_BYTES] = {(uint8_t)how};
    put_big_endian(name + 1, shard_ref(shard, tag).hash, 8);
    write_field(shard, bytes_of(name, sizeof name), hlc_tick(&clock, latest_ms), now_ms);
}

void purges_flushed(struct shard *shard, int64_t now_ms) {
    struct purges *p = table_fed_by(shard);
    const struct purge *one;
    if (!p) return;
    uint64_t last = p->floor.clock[PURGE_HARD];
    for (size_t at = 0; (one = table_next(&p->table, &at));) last = later(last, later(one->clock[PURGE_HARD], one->clock[PURGE_SOFT]));
    if (last) write_floor(shard, last, now_ms);
}

uint64_t purges_bytes(const struct shard *shard) { return table_fed_by(shard) ? shard->config.purges->account.held : 0; }

void purges_reset(struct shard *shard) {
    struct purges *p = table_fed_by(shard);
    if (!p) return;
    pthread_mutex_lock(&p->lock);
    drop_upto(p, UINT64_MAX);
    p->floor = (struct purge){0};
    pthread_mutex_unlock(&p->lock);
}

/* --------------------------------------------------------------- purged values */

void purges_saw_tag(struct shard *shard, uint64_t tag, uint64_t clock) {
    struct purges *p = shard->config.purges;
    if (!p) return;
    saw_clock(p, clock);
    shard->sweep.has_tags = true;
    if (clock <= purges_of(p, tag).clock[PURGE_HARD]) shard->sweep.heard = 0; /* it has come late, so another pass is needed */
}

bool key_is_purged(const struct shard *shard, const struct key *key) {
    struct note note;
    return shard->sweep.has_tags && shard_read_note(shard, key, &note) && note_purges(shard, &note).clock[PURGE_HARD];
}

/* A note without a value stays: the value may be on its way, and would have no tags then. */
static void remove_if_purged(struct shard *shard, struct key *key, int64_t now_ms) {
    if (key && key_live(key) && key_is_purged(shard, key)) key_clear(shard, key, now_ms);
}

void shard_remove_purged(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    if (shard->sweep.has_tags) remove_if_purged(shard, shard_key_by_ref(shard, ref), now_ms);
}

bool shard_may_be_purged(const struct shard *shard, uint64_t key_hash) {
    struct ghost ghost;
    if (!shard->config.purges || !purges_heard(shard->config.purges)) return false;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (kind_of(ghost.field_hash) == KIND_NOTE) return true;
    return false;
}

#define SWEEP_KEYS 16u /* with 256 shards and ten calls a second, a pass over a million keys takes 25 s */

static void collect_noted(void *key, void *keys) {
    if (key_part(key, KIND_NOTE)) buf_put(keys, &key, sizeof key);
}

void shard_sweep_purged(struct shard *shard, int64_t now_ms) {
    struct sweep *s = &shard->sweep;
    struct buf noted = {0};
    if (table_fed_by(shard)) fold_oldest(shard, now_ms);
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

bool shard_has_untagged(struct shard *shard) {
    bool untagged = shard->sweep.untagged;
    shard->sweep.untagged = false;
    return untagged;
}
