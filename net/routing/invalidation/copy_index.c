/*   entry := id (48 bits) | number of the holder (16 bits)
 *
 * The entries are one ordered set, so the holders of an id are neighbours. A holder drops all its entries at once by giving up its number.
 * They are **dead** then. Ticks sweep them out, and the number is free again when the last one has gone. */
#include "net/routing/invalidation/copy_index.h"

#include "core/hash_set.h"
#include "core/locks.h"
#include "core/minmax.h"
#include "lattice/invalidation/copied.h"
#include "net/options/options.h"

#define NUMBER_BITS 16
#define NUMBER_MAX 0xffffU
#define ENTRY_BYTES 8U
#define MEMORY_SHARE 8U     /* the entries take at most 1/8 of maxmemory */
#define FLUSHED_MOST 16384U /* a flush that removes more copies of a holder invalidates all of them, by one message */
#define FLUSH_TICKS 50U     /* a flush counts as over after so many ticks without a removal */
#define SWEEP_ENTRIES 4096U /* entries examined per hold of the lock */
#define SHRINK_ENTRIES 32U  /* entries displaced per hold of the lock */
#define CHANGES_MOST 16384U
#define TICK_SLICES 64U

#define X(...) METRIC_ROW(struct copy_index_counts, __VA_ARGS__)
const struct metric_table copy_index_metrics = METRIC_TABLE("", COPY_INDEX_COUNTS(X));
#undef X

struct numbered {
    struct copy_holder *holder; /* NULL: the entries are dead */
    uint64_t entries;
};

struct copy_index {
    struct host *host;
    struct shard_follower follower;
    atomic_bool follows; /* a shard may have the follower */
    atomic_uint holder_count, leaf_count;
    _Atomic uint64_t asked_keys; /* a hash of ask-peers */
    struct lanes lock;           /* guards the fields below. A write to a key without copies locks only its own lane */
    struct hash_set entries;
    struct fifo holders;
    struct numbered *numbers;
    uint32_t number_count;
    unsigned flush_ticks;
    uint64_t dead, swept; /* how many entries are dead; where the sweep goes on */
    uint64_t invalidations, displaced;
};

static uint64_t entry_of(uint64_t id, uint32_t number) { return id << NUMBER_BITS | number; }
static struct numbered *numbered_of(const struct copy_index *x, uint64_t entry) { return &x->numbers[entry & NUMBER_MAX]; }

static bool has_id(const struct copy_index *x, uint64_t id) {
    return hash_set_find(&x->entries, entry_of(id, 0), entry_of(id, NUMBER_MAX), &(uint64_t){0});
}

static void lock(struct copy_index *x) { lanes_lock_all(&x->lock); }

static void unlock(struct copy_index *x) {
    struct node *node = x->host->node;
    uint64_t bytes = x->entries.account.held;
    if (bytes != atomic_load(&node->copy_index_bytes)) mem_tell(&node->memory, atomic_exchange(&node->copy_index_bytes, bytes), bytes);
    lanes_unlock_all(&x->lock);
}

/* ------------------------------------------------------------------ holders */

static bool take_number(struct copy_index *x, struct copy_holder *h) {
    uint32_t number = 1;
    while (number < x->number_count && (x->numbers[number].holder || x->numbers[number].entries)) number++;
    if (number > NUMBER_MAX) return false;
    if (number >= x->number_count) x->numbers = mem_realloc(x->numbers, (x->number_count = number + 1) * sizeof *x->numbers);
    x->numbers[h->number = number] = (struct numbered){.holder = h};
    return true;
}

/* False: the holder has had no entry since the last call. */
static bool drop_entries(struct copy_index *x, struct copy_holder *h) {
    if (!h->number) return false;
    x->dead += x->numbers[h->number].entries;
    x->numbers[h->number].holder = NULL;
    h->number = h->flushed = 0;
    return true;
}

void copy_index_join(struct copy_index *x, struct copy_holder *h) {
    lock(x);
    fifo_add(&x->holders, &h->link, h);
    x->holder_count++;
    x->leaf_count += h->kind->is_leaf;
    unlock(x);
}

static void drop_changes(const struct copy_holder *h) {
    struct copy_change *changes = (struct copy_change *)h->changes->list.data;
    size_t kept = 0;
    for (size_t i = 0; i < h->changes->list.len / sizeof *changes; i++)
        if (changes[i].holder != h) changes[kept++] = changes[i];
    h->changes->list.len = kept * sizeof *changes;
}

void copy_index_leave(struct copy_index *x, struct copy_holder *h) {
    lock(x);
    if (h->changes) drop_changes(h);
    drop_entries(x, h);
    fifo_remove(&x->holders, &h->link);
    x->holder_count--;
    x->leaf_count -= h->kind->is_leaf;
    unlock(x);
}

bool copy_index_has_leaves(const struct copy_index *x) { return atomic_load(&x->leaf_count); }

/* ------------------------------------------ callbacks of hash_set_remove_if */

static bool forget_entry(uint64_t entry, void *index) {
    struct copy_index *x = index;
    numbered_of(x, entry)->entries--;
    x->dead -= !numbered_of(x, entry)->holder;
    return true;
}

static bool sweep_entry(uint64_t entry, void *index) { return !numbered_of(index, entry)->holder && forget_entry(entry, index); }

static bool invalidate_entry(uint64_t entry, void *index) {
    struct copy_index *x = index;
    struct copy_holder *h = numbered_of(x, entry)->holder;
    if (h) h->kind->invalid(h, entry >> NUMBER_BITS);
    x->invalidations += h != NULL;
    return forget_entry(entry, x);
}

struct changing {
    struct copy_index *index;
    struct copy_change change;
};

static bool change_entry(uint64_t entry, void *changing) {
    struct changing *c = changing;
    struct copy_index *x = c->index;
    struct copy_holder *h = c->change.holder = numbered_of(x, entry)->holder;
    if (h && h->kind->has_changes && h->changes->list.len < CHANGES_MOST * sizeof c->change) {
        buf_put(&h->changes->list, &c->change, sizeof c->change);
        if (!atomic_exchange(&h->changes->has_any, true)) h->kind->has_changes(h);
    }
    return invalidate_entry(entry, x);
}

static bool flush_entry(uint64_t entry, void *index) {
    struct copy_index *x = index;
    struct copy_holder *h = numbered_of(x, entry)->holder;
    x->flush_ticks = FLUSH_TICKS;
    if (h && ++h->flushed > FLUSHED_MOST && drop_entries(x, h)) h->kind->flushed(h);
    return invalidate_entry(entry, x);
}

/* ------------------------------------------------------------------- adding */

static bool is_too_large(const struct copy_index *x) {
    uint64_t most = atomic_load(&x->host->node->room.most);
    return most && x->entries.count > 1 + most / MEMORY_SHARE / ENTRY_BYTES;
}

/* Invalidates and returns the next entry after `entry` with this holder number (0: any). The entry must exist. */
static uint64_t displace(struct copy_index *x, uint64_t entry, uint32_t number) {
    do
        if (!hash_set_find(&x->entries, entry + 1, UINT64_MAX, &entry)) hash_set_find(&x->entries, 0, UINT64_MAX, &entry);
    while (number && (entry & NUMBER_MAX) != number);
    x->displaced += numbered_of(x, entry)->holder != NULL;
    hash_set_remove_if(&x->entries, entry, entry, invalidate_entry, x);
    return entry;
}

/* In a full index, a holder with more than an equal share loses its own entries, so that it cannot crowd out the others. */
static void make_room(struct copy_index *x, const struct copy_holder *h, uint64_t id, uint64_t most) {
    uint64_t own = x->numbers[h->number].entries, behind = entry_of(id, NUMBER_MAX);
    if (own > most)
        displace(x, behind, h->number);
    else if (is_too_large(x))
        displace(x, behind, own > 1 + x->entries.count / x->holder_count ? h->number : 0);
}

bool copy_index_add(struct copy_index *x, struct copy_holder *h, uint64_t id, uint64_t most) {
    lock(x);
    bool has_number = h->number || take_number(x, h);
    if (has_number && hash_set_add(&x->entries, entry_of(id, h->number))) {
        x->numbers[h->number].entries++;
        for (int i = 0; i < 2; i++) make_room(x, h, id, most); /* twice, so that a lowered limit is reached */
    }
    unlock(x);
    return has_number;
}

bool copy_index_has(struct copy_index *x, const struct copy_holder *h, uint64_t id) {
    lanes_lock_own(&x->lock);
    bool has = hash_set_find(&x->entries, entry_of(id, h->number), entry_of(id, h->number), &(uint64_t){0});
    lanes_unlock_own(&x->lock);
    return has;
}

bool copy_index_forget(struct copy_index *x, struct copy_holder *h, uint64_t id) {
    lock(x);
    uint64_t before = x->entries.count;
    hash_set_remove_if(&x->entries, entry_of(id, h->number), entry_of(id, h->number), forget_entry, x);
    bool was_last = x->entries.count < before && !has_id(x, id);
    unlock(x);
    return was_last;
}

void copy_index_follow(struct copy_index *x, struct shard *shard) {
    shard_follow(shard, &x->follower);
    if (!atomic_load(&x->follows)) atomic_store(&x->follows, true);
}

/* ------------------------------------------------------------------ changes */

static void invalidate(struct copy_index *x, uint64_t id, bool (*remove)(uint64_t entry, void *arg), void *arg) {
    lanes_lock_own(&x->lock);
    bool is_held = has_id(x, id);
    lanes_unlock_own(&x->lock);
    if (!is_held) return;
    lock(x);
    hash_set_remove_if(&x->entries, entry_of(id, 0), entry_of(id, NUMBER_MAX), remove, arg);
    unlock(x);
}

void copy_index_invalidate(struct copy_index *x, uint64_t id) { invalidate(x, id, invalidate_entry, x); }

struct buf copy_index_take_changes(struct copy_index *x, struct copy_changes *from) {
    if (!atomic_load(&from->has_any)) return (struct buf){0};
    lock(x);
    struct buf changes = from->list;
    from->list = (struct buf){0};
    atomic_store(&from->has_any, false);
    unlock(x);
    return changes;
}

void copy_index_suspect(struct copy_index *x, enum copy_audience audience, const struct slot_set *slots) {
    if (!slot_set_count(slots)) return;
    lock(x);
    for (struct copy_holder *h = fifo_first(&x->holders); h; h = fifo_next(&h->link)) {
        if (h->number && h->kind->is_leaf == (audience == COPIES_OF_LEAVES)) h->kind->suspect(h, slots);
    }
    unlock(x);
}

void copy_index_suspect_all(struct copy_index *x) {
    struct slot_set all;
    slot_set_fill(&all);
    lock(x);
    for (struct copy_holder *h = fifo_first(&x->holders); h; h = fifo_next(&h->link)) {
        if (drop_entries(x, h)) h->kind->suspect(h, &all);
    }
    unlock(x);
}

static void on_changed(void *index, uint32_t shard, uint64_t key_hash, bool by_flush) {
    if (by_flush)
        invalidate(index, copy_id(key_hash), flush_entry, index);
    else
        invalidate(index, copy_id(key_hash), change_entry, &(struct changing){index, {NULL, key_hash, shard}});
}

static void on_reset(void *index) { copy_index_suspect_all(index); }

static void on_swap(void *index) {
    struct copy_index *x = index;
    lock(x);
    for (struct copy_holder *h = fifo_first(&x->holders); h; h = fifo_next(&h->link)) {
        if (drop_entries(x, h)) h->kind->flushed(h);
    }
    unlock(x);
}

static void on_purge(void *index, uint64_t tag, enum purge_how how, uint64_t clock) {
    struct copy_index *x = index;
    if (!copy_index_has_leaves(x)) return;
    lanes_lock_own(&x->lock);
    for (struct copy_holder *h = fifo_first(&x->holders); h; h = fifo_next(&h->link)) {
        if (h->kind->purged) h->kind->purged(h, tag, how, clock);
    }
    lanes_unlock_own(&x->lock);
}

/* -------------------------------------------------------------------- ticks */

static void sweep(struct copy_index *x) {
    uint64_t width = UINT64_MAX / (1 + x->entries.count / SWEEP_ENTRIES), last = x->swept + min_u64(width, UINT64_MAX - x->swept);
    hash_set_remove_if(&x->entries, x->swept, last, sweep_entry, x);
    x->swept = last + 1;
}

/* Returns true if work remains. The index is too large only after maxmemory was lowered. */
static bool shrink(struct copy_index *x) {
    lock(x);
    if (x->dead) sweep(x);
    for (unsigned i = 0; i < SHRINK_ENTRIES && !x->dead && is_too_large(x); i++) x->swept = displace(x, x->swept, 0);
    bool goes_on = x->dead || is_too_large(x);
    unlock(x);
    return goes_on;
}

static void end_flush(struct copy_index *x) {
    lock(x);
    if (x->flush_ticks && !--x->flush_ticks)
        for (struct copy_holder *h = fifo_first(&x->holders); h; h = fifo_next(&h->link)) h->flushed = 0;
    unlock(x);
}

/* Without a follower, writes take their fast paths again. */
static void stop_following(struct copy_index *x) {
    struct node *node = x->host->node;
    if (!atomic_exchange(&x->follows, false)) return;
    for (uint32_t i = 0; i < node->shard_count; i++) {
        bool has_entered = node_enter(node, i);
        if (has_entered && !x->holder_count)
            shard_follow(node->shards[i], NULL);
        else
            atomic_store(&x->follows, true);
        if (has_entered) node_unlock(node, i);
    }
}

void copy_index_tick(struct copy_index *x) {
    if (!x->holder_count) stop_following(x);
    if (!x->holder_count && !atomic_load(&x->host->node->copy_index_bytes)) return;
    for (unsigned i = 0; i < TICK_SLICES && shrink(x); i++) {
    }
    end_flush(x);
}

/* ----------------------------------------------------------------- lifetime */

/* Leaves must not go on answering that a key is absent once ask-peers covers it. */
void copy_index_follow_options(struct copy_index *x) {
    struct buf rules = {0};
    config_string(x->host->config, OPTION_ASK_PEERS, &rules);
    uint64_t hash = hash_content(buf_bytes(&rules), 0);
    buf_fini(&rules);
    if (atomic_exchange(&x->asked_keys, hash) != hash) copy_index_suspect_all(x);
}

struct copy_index *copy_index_new(struct host *host) {
    struct copy_index *x = mem_zero(1, sizeof *x);
    x->host = host;
    x->follower = (struct shard_follower){on_changed, on_reset, x};
    lanes_init_lock(&x->lock, LOCK_COPY_INDEX);
    purges_listen(&host->node->purges, on_purge, x);
    host->node->databases.arg = x;
    host->node->databases.swaps = on_swap;
    copy_index_follow_options(x);
    return x;
}

void copy_index_free(struct copy_index *x) {
    stop_following(x);
    purges_listen(&x->host->node->purges, NULL, NULL);
    x->host->node->databases.swaps = NULL;
    lock(x);
    hash_set_fini(&x->entries);
    unlock(x);
    lanes_fini_lock(&x->lock);
    mem_free(x->numbers);
    mem_free(x);
}

struct copy_index_counts copy_index_counts(struct copy_index *x) {
    lanes_lock_own(&x->lock);
    struct copy_index_counts counts = {(int64_t)(x->entries.count - x->dead), (int64_t)x->entries.account.held, x->invalidations,
                                       x->displaced};
    lanes_unlock_own(&x->lock);
    return counts;
}
