/* Ties are the edges of a graph of shards, with a bit at either end. A command links its shards to the first of them. A reader clears a
 * shard's own bits when it reads that shard, so a bit without its counterpart marks a command that is half read. */
#include "lattice/replication/ties.h"

#include "lattice/replication/state.h"

struct ties {
    struct shard *const *shards;
    struct ties_locks locks;
    size_t words;            /* words per set of shards */
    _Atomic uint64_t *edges; /* for each shard, a set for the peers and one for the store */
};

struct ties *ties_new(struct shard *const *shards, uint32_t count, struct ties_locks locks) {
    assert(count <= TIED_SHARDS_MAX);
    struct ties *t = mem_alloc(sizeof *t);
    *t = (struct ties){shards, locks, .words = (count + 63) / 64};
    t->edges = mem_zero(2 * t->words * count, sizeof *t->edges);
    return t;
}

void ties_free(struct ties *t) {
    mem_free((void *)t->edges);
    mem_free(t);
}

struct ties *shard_ties(const struct shard *shard) {
    return shard->config.ties;
}

static _Atomic uint64_t *edges_of(const struct ties *t, uint32_t shard, enum feed_reader reader) {
    return t->edges + (2 * shard + (reader == FEED_STORE)) * t->words;
}

static uint64_t load(const _Atomic uint64_t *word) { return atomic_load_explicit(word, memory_order_relaxed); }

static void set_tied(struct shard *shard, enum feed_reader reader, bool is_tied) {
    __atomic_store_n(&replication_of(shard)->feed.is_tied[reader], is_tied, __ATOMIC_RELAXED);
}

bool shard_is_tied(const struct shard *shard, enum feed_reader reader) {
    return __atomic_load_n(&replication_of(shard)->feed.is_tied[reader], __ATOMIC_RELAXED);
}

static void add_edge(struct ties *t, uint32_t from, uint32_t to, enum feed_reader reader) {
    _Atomic uint64_t *word = edges_of(t, from, reader) + to / 64;
    atomic_store_explicit(word, load(word) | UINT64_C(1) << to % 64, memory_order_relaxed);
    set_tied(t->shards[from], reader, true);
}

/* Earlier unread writes count, too: a DEL in a transaction writes nothing if its key has just been deleted. */
static void tie_unread(struct ties *t, const uint32_t *shards, size_t count, enum feed_reader reader) {
    const uint32_t *first = NULL;
    for (const uint32_t *at = shards; at < shards + count; at++) {
        const struct shard *shard = t->shards[*at];
        if (replication_of(shard)->feed.readers[reader].position == shard_own(shard)) continue;
        if (!first) {
            first = at;
            continue;
        }
        add_edge(t, *first, *at, reader);
        add_edge(t, *at, *first, reader);
    }
}

void ties_add(struct ties *t, const uint32_t *shards, size_t count) {
    size_t unwritten = 0;
    while (unwritten < count && !shard_wrote_since_mark(t->shards[shards[unwritten]])) unwritten++;
    if (unwritten == count) return;
    tie_unread(t, shards, count, FEED_PEERS);
    if (replication_of(t->shards[*shards])->feed.readers[FEED_STORE].holds) tie_unread(t, shards, count, FEED_STORE);
}

void shard_untie(struct shard *shard, enum feed_reader reader, uint64_t *unread) {
    shard_assert_held(shard);
    if (!shard_is_tied(shard, reader)) return;
    const struct ties *t = shard->config.ties;
    _Atomic uint64_t *edges = edges_of(t, shard->index, reader);
    for (uint32_t word = 0; word < t->words; word++) {
        for (uint64_t bits = unread ? load(edges + word) : 0; bits; bits &= bits - 1) {
            const _Atomic uint64_t *back = edges_of(t, word * 64 + (uint32_t)__builtin_ctzll(bits), reader);
            if (load(back + shard->index / 64) >> shard->index % 64 & 1) unread[word] |= bits & -bits;
        }
        atomic_store_explicit(edges + word, 0, memory_order_relaxed);
    }
    set_tied(shard, reader, false);
}

/* -------------------------------------------------------------------- locks */

void tied_begin(struct tied *tied, struct ties *t) {
    tied->ties = t;
    tied->count = 0;
    memset(tied->set, 0, t->words * sizeof *tied->set);
    tied->may_wait = t->locks.begin(t->locks.self);
}

bool tied_lock(struct tied *tied, uint32_t shard) {
    assert(!tied_has(tied, shard));
    if (!tied->ties->locks.lock(tied->ties->locks.self, shard, tied->may_wait)) return false;
    tied->set[shard / 64] |= UINT64_C(1) << shard % 64;
    tied->shards[tied->count++] = (uint16_t)shard;
    return true;
}

void tied_end(struct tied *tied) {
    if (tied->may_wait) tied->ties->locks.end(tied->ties->locks.self);
}

bool tied_lock_all(struct tied *tied, const struct shard *first, enum feed_reader reader) {
    struct ties *t = first->config.ties;
    tied_begin(tied, t);
    bool has_all = tied_lock(tied, first->index);
    for (uint32_t i = 0; i < tied->count; i++)
        for (uint32_t word = 0; word < t->words; word++)
            for (uint64_t bits = load(edges_of(t, tied->shards[i], reader) + word) & ~tied->set[word]; bits; bits &= bits - 1)
                has_all &= tied_lock(tied, word * 64 + (uint32_t)__builtin_ctzll(bits));
    tied_end(tied);
    return has_all;
}
