#include "lattice/invalidation/purges.h"

#include "core/big_endian.h"
#include "core/locks.h"
#include "lattice/eviction/lacked.h"
#include "lattice/cache/state.h"

#define CLOCK_MOST (UINT64_MAX >> 1) /* later clocks of peers are not believed, so that there is always a later one */

/* ------------------------------------------------------------------- the table */

void purges_init(struct purges *p, uint32_t shard) {
    *p = (struct purges){.shard = shard, .most = PURGES_MOST};
    lanes_init_lock(&p->lock, LOCK_PURGES);
}

void purges_listen(struct purges *p, purge_visit *listener, void *arg) {
    lanes_lock_all(&p->lock);
    p->listener = listener;
    p->listener_arg = arg;
    lanes_unlock_all(&p->lock);
}

#define PURGE_BYTES 90u /* in the table and in the hidden hash */
#define PURGES_LEAST 64u

void purges_limit(struct purges *p, uint64_t bytes) {
    uint64_t most = PURGES_LEAST + bytes / PURGE_BYTES;
    atomic_store(&p->most, bytes && most < PURGES_MOST ? most : PURGES_MOST);
}

static size_t bucket_of(uint64_t tag) { return table_tag(tag) / (TABLE_TAGS / PURGES_BUCKETS); }

static uint64_t sum_of(const struct purges *p, const struct purge *one) {
    uint64_t sum = 0;
    for (enum purge_how how = 0; how < PURGE_HOWS; how++) {
        uint64_t state = one->clock[how] * PURGE_HOWS + how;
        if (one->clock[how] > p->floor.clock[PURGE_HARD]) sum += rng_mix(&(uint64_t){rng_mix(&state) + one->tag});
    }
    return sum;
}

static void sum_anew(struct purges *p) {
    const struct purge *one;
    if (!p->sums) return;
    memset(p->sums, 0, PURGES_BUCKETS * sizeof *p->sums);
    for (size_t at = 0; (one = table_next(&p->table, &at));) p->sums[bucket_of(one->tag)] += sum_of(p, one);
}

/* Drops the tags whose purges are not later than `clock`. */
static void drop_upto(struct purges *p, uint64_t clock) {
    struct purge *one, **old = mem_alloc(p->table.count * sizeof *old);
    size_t at = 0, count = 0;
    while ((one = table_next(&p->table, &at)))
        if (later_clock(one->clock[PURGE_HARD], one->clock[PURGE_SOFT]) <= clock) old[count++] = one;
    while (count--) {
        table_remove(&p->table, old[count]->tag, old[count], &p->account);
        mem_give(&p->account, old[count], sizeof *one);
    }
    if (!p->table.count) table_fini(&p->table, &p->account);
    mem_free(old);
    sum_anew(p);
}

void purges_fini(struct purges *p) {
    drop_upto(p, UINT64_MAX);
    lanes_fini_lock(&p->lock);
    mem_free(p->sums);
}

static bool is_of_tag(void *item, const void *tag) { return ((const struct purge *)item)->tag == *(const uint64_t *)tag; }

struct purge purges_of(struct purges *p, uint64_t tag) {
    if (!p || !purges_heard(p)) return (struct purge){.tag = tag};
    lanes_lock_own(&p->lock);
    const struct purge *one = table_find(&p->table, tag, is_of_tag, &tag);
    struct purge found = one ? *one : (struct purge){.tag = tag};
    found.clock[PURGE_HARD] = later_clock(found.clock[PURGE_HARD], p->floor.clock[PURGE_HARD]);
    found.heard = later_clock(found.heard, p->floor.heard);
    lanes_unlock_own(&p->lock);
    return found;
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
    uint64_t *sum = p->sums && one != &p->floor ? &p->sums[bucket_of(one->tag)] : NULL;
    if (sum) *sum -= sum_of(p, one);
    one->clock[how] = clock;
    if (sum) *sum += sum_of(p, one);
    one->heard = atomic_fetch_add(&p->heard, 1) + 1;
    saw_clock(p, clock);
    if (p->listener) p->listener(p->listener_arg, one->tag, how, clock);
}

/* ----------------------------------------------------------------------- views */

void shard_view_purges(struct shard *shard, struct purges_view *view) { cache_of(shard)->sweep.view = view; }

static struct purge *viewed(const struct purges_view *view, uint64_t tag) {
    return view && view->tags.count ? sorted_with(&view->tags, sorted_find(&view->tags, tag), tag) : NULL;
}

struct purge shard_purges_of(const struct shard *shard, uint64_t tag) {
    struct purges_view *view = cache_of(shard)->sweep.view;
    const struct purge *seen = viewed(view, tag);
    struct purge found = seen ? *seen : purges_of(shard->config.purges, tag);
    if (seen || !view) return found;
    view->tags.width = sizeof found;
    sorted_add(&view->tags, &found, &view->account);
    return found;
}

/* A transaction or script sees its own purges. */
static void renew_view(const struct shard *shard, struct bytes name) {
    struct purges_view *view = cache_of(shard)->sweep.view;
    struct purge *seen = name.len == PURGE_NAME_BYTES ? viewed(view, take_big_endian(name.data + 1, 8)) : NULL;
    if (seen) *seen = purges_of(shard->config.purges, seen->tag);
    if (view && !name.len) purges_view_fini(view);
}

/* ---------------------------------------------------------------- other groups */

void purges_share(struct purges *p) {
    lanes_lock_all(&p->lock);
    if (!p->sums) p->sums = mem_alloc(PURGES_BUCKETS * sizeof *p->sums);
    sum_anew(p);
    lanes_unlock_all(&p->lock);
}

void purges_sums(struct purges *p, uint64_t sums[PURGES_BUCKETS]) {
    lanes_lock_own(&p->lock);
    memcpy(sums, p->sums, PURGES_BUCKETS * sizeof *sums);
    lanes_unlock_own(&p->lock);
}

uint64_t purges_floor(struct purges *p) {
    lanes_lock_own(&p->lock);
    uint64_t clock = p->floor.clock[PURGE_HARD];
    lanes_unlock_own(&p->lock);
    return clock;
}

void purges_each(struct purges *p, size_t bucket, purge_visit *visit, void *arg) {
    const struct purge *one;
    uint32_t first = (uint32_t)bucket * (TABLE_TAGS / PURGES_BUCKETS);
    lanes_lock_own(&p->lock);
    size_t at = table_first(&p->table, table_home(&p->table, first), first);
    while ((one = table_next(&p->table, &at)) && bucket_of(one->tag) <= bucket)
        for (enum purge_how how = 0; how < PURGE_HOWS && bucket_of(one->tag) == bucket; how++)
            if (one->clock[how] > p->floor.clock[PURGE_HARD]) visit(arg, one->tag, how, one->clock[how]);
    lanes_unlock_own(&p->lock);
}

/* ------------------------------------------------------------- the hidden hash */

/* The table, if this shard has the hidden hash. Shards that only gather the pieces of an answer are not shared, and do not count. */
struct purges *purges_fed_by(const struct shard *shard) {
    struct purges *p = shard->config.purges;
    return p && shard->config.shared && shard->index == p->shard ? p : NULL;
}

uint64_t purge_clock_in(struct bytes value) {
    uint64_t clock = value.len == PURGE_CLOCK_BYTES ? take_big_endian(value.data, PURGE_CLOCK_BYTES) : 0;
    return clock <= CLOCK_MOST ? clock : 0;
}

void purges_field_arrives(struct shard *shard, struct bytes name, struct bytes value) {
    struct purges *p = purges_fed_by(shard);
    uint64_t clock = purge_clock_in(value);
    if (!p) return;
    lanes_lock_all(&p->lock);
    bool counts = clock > p->floor.clock[PURGE_HARD];
    if (counts && !name.len) {
        raise_clock(p, &p->floor, PURGE_HARD, clock);
        drop_upto(p, clock);
    } else if (counts && name.len == PURGE_NAME_BYTES && name.data[0] < PURGE_HOWS) {
        raise_clock(p, find_or_add(p, take_big_endian(name.data + 1, 8)), name.data[0], clock);
    }
    lanes_unlock_all(&p->lock);
    renew_view(shard, name);
}

uint64_t purges_bytes(const struct shard *shard) { return purges_fed_by(shard) ? shard->config.purges->account.held : 0; }

void purges_reset(struct shard *shard) {
    struct purges *p = purges_fed_by(shard);
    if (!p) return;
    lanes_lock_all(&p->lock);
    drop_upto(p, UINT64_MAX);
    p->floor = (struct purge){0};
    lanes_unlock_all(&p->lock);
}

/* --------------------------------------------------------------- purged values */

void purges_saw_tag(struct shard *shard, uint64_t tag, uint64_t clock) {
    struct purges *p = shard->config.purges;
    if (!p) return;
    saw_clock(p, clock);
    cache_of(shard)->sweep.has_tags = true;
    if (clock <= purges_of(p, tag).clock[PURGE_HARD]) cache_of(shard)->sweep.heard = 0; /* it has come late, so another pass is needed */
}

bool shard_may_be_purged(const struct shard *shard, uint64_t key_hash) {
    return shard->config.purges && purges_heard(shard->config.purges) &&
           (key_lacks_notes(shard, key_hash) || shard_lacked_purged(shard, key_hash) != PURGED_NOT);
}

bool shard_has_untagged(struct shard *shard) {
    bool untagged = cache_of(shard)->sweep.untagged;
    cache_of(shard)->sweep.untagged = false;
    return untagged;
}
