/* A state is folded when it is stable, or the oldest of too many. A state that its shard's node lacks is **held** instead: folding it would
 * put all keys of the shard in doubt. */
#include "net/engine/dependencies.h"

#include <stdatomic.h>

#include "core/fifo.h"
#include "core/locks.h"
#include "core/minmax.h"
#include "core/table.h"
#include "lattice/values/hash.h"

#define LAST_SENT 128U

enum list { SHARDS, PURGES, HELD, LOGOUTS, RECENT, LISTS };
static const size_t BYTES_MAX[LISTS] = {[PURGES] = 128U << 10, [HELD] = 2U << 20, [LOGOUTS] = 2U << 20, [RECENT] = 2U << 20};

struct entry {
    struct dependency d;
    struct fifo_link link;
    enum list list;
    uint32_t round;
    uint32_t source; /* this and `order` are from the APPLIED before it */
    uint64_t order;
};

struct dependencies {
    struct dependencies_config config;
    atomic_uint references;
    _Atomic int64_t waits_since_us;
    pthread_mutex_t lock; /* guards the fields below */
    struct table entries;
    struct mem_account account;
    struct {
        struct fifo queue;
        size_t count, bytes;
    } lists[LISTS];
    uint32_t round; /* STABLE items so far */
    uint64_t sent_count;
    struct buf packed, processes;
    uint64_t last_sent[LAST_SENT]; /* hashes of items, by their name */
    bool is_closed;
};

/* ------------------------------------------------------------------ entries */

struct name {
    uint64_t id, place;
};

static struct name name_of(const struct dependency *d) {
    return (struct name){d->id, (uint64_t)d->group << 32 | d->shard << 8 | (depends_on_key(d->kind) ? 0U : d->kind)};
}

static uint64_t hash_of(const struct dependencies *all, const struct dependency *d) {
    struct name name = name_of(d);
    return hash_content(bytes_of(&name, sizeof name), all->config.seed);
}

static bool is_named_like(void *entry, const void *d) {
    struct name a = name_of(&((struct entry *)entry)->d), b = name_of(d);
    return a.id == b.id && a.place == b.place;
}

static struct entry *find(const struct dependencies *all, const struct dependency *d) {
    return all->entries.count ? table_find(&all->entries, hash_of(all, d), is_named_like, d) : NULL;
}

static struct entry *of_shard(const struct dependencies *all, enum dependency_kind kind, const struct dependency *d) {
    return find(all, &(struct dependency){kind, .group = d->group, .shard = d->shard});
}

static struct entry *oldest(const struct dependencies *all, enum list list) { return fifo_first(&all->lists[list].queue); }

static size_t bytes_of_entry(const struct entry *e) { return sizeof *e + e->d.count * sizeof *e->d.dots; }

static void enlist(struct dependencies *all, struct entry *e, enum list list) {
    e->list = list;
    fifo_add(&all->lists[list].queue, &e->link, e);
    all->lists[list].count++;
    all->lists[list].bytes += bytes_of_entry(e);
}

static void unlist(struct dependencies *all, struct entry *e) {
    fifo_remove(&all->lists[e->list].queue, &e->link);
    all->lists[e->list].count--;
    all->lists[e->list].bytes -= bytes_of_entry(e);
}

static void discard(struct dependencies *all, struct entry *e) {
    if (!e) return;
    unlist(all, e);
    table_remove(&all->entries, hash_of(all, &e->d), e, &all->account);
    dependency_fini(&e->d);
    mem_free(e);
}

static struct dependency copy_of(const struct dependency *d) {
    struct dependency copy = *d;
    copy.dots = d->count ? memcpy(mem_alloc(d->count * sizeof *d->dots), d->dots, d->count * sizeof *d->dots) : NULL;
    return copy;
}

static struct entry *put(struct dependencies *all, const struct dependency *d, enum list list) {
    struct entry *e = mem_alloc(sizeof *e);
    *e = (struct entry){.d = copy_of(d), .round = all->round};
    discard(all, find(all, d));
    table_insert(&all->entries, hash_of(all, d), e, &all->account);
    enlist(all, e, list);
    return e;
}

/* ------------------------------------------------------------------ folding */

static void raise_folded(struct dependencies *all, const struct dependency *d) {
    struct entry *folded = of_shard(all, DEPENDS_FOLDED, d);
    if (!folded) folded = put(all, &(struct dependency){DEPENDS_FOLDED, .group = d->group, .shard = d->shard}, SHARDS);
    unlist(all, folded);
    for (uint32_t i = 0; i < d->count; i++) dependency_raise(&folded->d, d->dots[i]);
    folded->d.clock = max_u64(folded->d.clock, d->clock);
    enlist(all, folded, SHARDS);
}

static void lower_folded(struct dependencies *all, const struct dependency *in, struct named_dot last) {
    struct entry *folded = of_shard(all, DEPENDS_FOLDED, in);
    uint32_t kept = 0;
    if (!folded) return;
    unlist(all, folded);
    for (uint32_t i = 0; i < folded->d.count; i++) {
        struct named_dot dot = folded->d.dots[i];
        if (replica_id_compare(dot.process, last.process) == 0) dot.counter = min_u64(dot.counter, last.counter);
        if (dot.counter) folded->d.dots[kept++] = dot;
    }
    folded->d.count = kept;
    enlist(all, folded, SHARDS);
}

static void fold(struct dependencies *all, struct entry *e) {
    if (e->d.count) raise_folded(all, &e->d);
    discard(all, e);
}

/* The APPLIED of the state's shard, if it covers the state. */
static const struct entry *covering(const struct dependencies *all, const struct dependency *d) {
    const struct entry *applied = of_shard(all, DEPENDS_APPLIED, d);
    for (uint32_t i = 0; applied && i < d->count; i++)
        if (dependency_counter(&applied->d, d->dots[i].process) < d->dots[i].counter) return NULL;
    return applied;
}

static bool may_be_logout(const struct dependency *d) { return d->kind >= DEPENDS_ABSENT && d->count; }

/* A lost logout can be repeated only while its key is known, so logouts may stay in half of HELD. */
static void shorten(struct dependencies *all, enum list list) {
    while (all->lists[list].bytes > BYTES_MAX[list]) {
        struct entry *e = oldest(all, list);
        unlist(all, e);
        enlist(all, e, HELD);
        if (covering(all, &e->d) && !(may_be_logout(&e->d) && all->lists[HELD].bytes < BYTES_MAX[HELD] / 2)) fold(all, e);
    }
}

static void make_room(struct dependencies *all) {
    shorten(all, LOGOUTS);
    shorten(all, RECENT);
    while (all->lists[HELD].bytes > BYTES_MAX[HELD]) fold(all, oldest(all, HELD));
    while (all->lists[PURGES].bytes > BYTES_MAX[PURGES]) discard(all, oldest(all, PURGES));
}

/* Source 0 is the member itself. */
static bool names_source(const struct dependency *stable, uint32_t source) {
    for (uint32_t i = 0; source && i < stable->count; i++)
        if (dependency_source(stable->dots[i].process) == source) return true;
    return !source;
}

static void fold_stable(struct dependencies *all, const struct dependency *stable) {
    for (enum list list = HELD; list <= RECENT; list++)
        for (struct fifo_link *link = all->lists[list].queue.first, *next; link; link = next) {
            struct entry *e = link->item;
            const struct entry *applied = e->round == all->round ? NULL : covering(all, &e->d);
            next = link->behind;
            if (applied && names_source(stable, applied->d.digest)) fold(all, e);
        }
    all->round++;
}

/* ------------------------------------------------------------------- adding */

/* Two sessions may collect their replies from another group in either order.
 * Logouts have their own list, so that the values and misses of a busy leaf do not displace them. */
static void add_state(struct dependencies *all, const struct dependency *d) {
    const struct entry *applied = of_shard(all, DEPENDS_APPLIED, d), *old = find(all, d);
    if (applied && old && old->source == applied->d.digest && old->order > applied->d.clock) return;
    bool is_logout = may_be_logout(d) && (!d->is_fetch || d->kind == DEPENDS_REVOKED || (old && old->list == LOGOUTS));
    struct entry *e = put(all, d, is_logout ? LOGOUTS : RECENT);
    e->d.is_fetch &= !is_logout; /* so the next member chooses the same list */
    e->source = applied ? applied->d.digest : 0;
    e->order = applied ? applied->d.clock : 0;
}

/* A process that leaves a node's vector was retired. */
static void add_applied(struct dependencies *all, const struct dependency *d) {
    const struct entry *old = find(all, d);
    for (uint32_t i = 0; old && old->d.digest == d->digest && old->d.clock <= d->clock && i < old->d.count; i++)
        if (!dependency_counter(d, old->d.dots[i].process)) lower_folded(all, d, (struct named_dot){old->d.dots[i].process, 0});
    put(all, d, SHARDS);
}

static void add(struct dependencies *all, const struct dependency *d) {
    if (d->kind <= DEPENDS_FLUSH) add_state(all, d);
    if (d->kind == DEPENDS_PURGE || d->kind == DEPENDS_SOFT_PURGE) put(all, d, PURGES);
    if (d->kind == DEPENDS_FOLDED) raise_folded(all, d);
    if (d->kind == DEPENDS_APPLIED) add_applied(all, d);
    if (d->kind == DEPENDS_STABLE) fold_stable(all, d);
    for (uint32_t i = 0; d->kind == DEPENDS_ENDED && i < d->count; i++) lower_folded(all, d, d->dots[i]);
    make_room(all);
}

void dependencies_add(struct dependencies *all, const struct dependency *d) {
    pthread_mutex_lock(&all->lock);
    add(all, d);
    pthread_mutex_unlock(&all->lock);
}

/* A node's own shards never lose writes, so for them it keeps only the dependencies that it has not met yet. */
static bool is_needed(const struct dependencies *all, const struct dependency *d) {
    if (d->kind == DEPENDS_PURGE || d->kind == DEPENDS_SOFT_PURGE) return false;
    return d->kind == DEPENDS_STABLE || d->group != all->config.group || find(all, d) || of_shard(all, DEPENDS_FOLDED, d);
}

/* Skips items that were just sent, which hot keys and looping scripts would repeat. */
static void pack_unless_sent(struct dependencies *all, const struct dependency *d) {
    size_t from = all->packed.len, processes = all->processes.len;
    dependency_pack(&all->packed, &all->processes, d);
    if (!depends_on_key(d->kind) && d->kind != DEPENDS_APPLIED) return;
    uint64_t *last = &all->last_sent[hash_of(all, d) % LAST_SENT];
    uint64_t hash = hash_content(bytes_of(all->packed.data + from, all->packed.len - from), all->round);
    if (hash == *last && processes == all->processes.len) all->packed.len = from;
    *last = hash;
}

void dependencies_tell(struct dependencies *all, const struct dependency *d) {
    pthread_mutex_lock(&all->lock);
    if (is_needed(all, d)) add(all, d);
    all->sent_count += d->kind == DEPENDS_APPLIED;
    if (!all->is_closed) pack_unless_sent(all, d);
    if (all->packed.len && all->config.send) {
        all->config.send(all->config.arg, buf_bytes(&all->packed));
        all->packed.len = 0;
    }
    pthread_mutex_unlock(&all->lock);
}

void dependencies_unpack(struct dependencies *all, struct bytes items, dependency_taker *take) {
    struct unpacker u = {items, false};
    struct buf processes = {0};
    for (struct dependency d; dependency_unpack(&u, &processes, &d); dependency_fini(&d)) take(all, &d);
    buf_fini(&processes);
}

/* ---------------------------------------------------------------- the table */

bool dependencies_find(struct dependencies *all, struct dependency *d) {
    pthread_mutex_lock(&all->lock);
    const struct entry *e = find(all, d);
    if (e) *d = copy_of(&e->d);
    pthread_mutex_unlock(&all->lock);
    return e;
}

void dependencies_remove(struct dependencies *all, const struct dependency *d) {
    pthread_mutex_lock(&all->lock);
    discard(all, find(all, d));
    pthread_mutex_unlock(&all->lock);
}

bool dependencies_any(struct dependencies *all, bool (*test)(void *arg, const struct dependency *d), void *arg) {
    bool any = false;
    pthread_mutex_lock(&all->lock);
    for (enum list list = 0; list < LISTS; list++)
        for (struct fifo_link *link = all->lists[list].queue.first; link && !any; link = link->behind)
            any = test(arg, &((struct entry *)link->item)->d);
    pthread_mutex_unlock(&all->lock);
    return any;
}

void dependencies_hand_over(struct dependencies *all, void (*visit)(void *arg, const struct dependency *d), void *arg) {
    pthread_mutex_lock(&all->lock);
    for (enum list list = 0; list < LISTS; list++)
        for (struct fifo_link *link = all->lists[list].queue.first, *next; link; link = next) {
            struct entry *e = link->item;
            next = link->behind;
            e->round = all->round;
            if (e->d.kind == DEPENDS_APPLIED)
                discard(all, e);
            else
                visit(arg, &e->d);
        }
    pthread_mutex_unlock(&all->lock);
}

struct dependencies_size dependencies_size(struct dependencies *all) {
    pthread_mutex_lock(&all->lock);
    struct dependencies_size size = {0, all->account.held, all->sent_count};
    for (enum list list = HELD; list <= RECENT; list++) size.keys += all->lists[list].count;
    for (enum list list = 0; list < LISTS; list++) size.bytes += all->lists[list].bytes;
    pthread_mutex_unlock(&all->lock);
    return size;
}

static void clear(struct dependencies *all) {
    for (enum list list = 0; list < LISTS; list++)
        while (oldest(all, list)) discard(all, oldest(all, list));
    table_fini(&all->entries, &all->account);
    buf_fini(&all->packed);
    buf_fini(&all->processes);
    all->round++; /* invalidates last_sent */
}

void dependencies_end_request(struct dependencies *all, struct buf *packed) {
    pthread_mutex_lock(&all->lock);
    buf_pour(&all->packed, packed);
    clear(all);
    pthread_mutex_unlock(&all->lock);
}

struct dependencies *dependencies_new(const struct dependencies_config *config) {
    struct dependencies *all = mem_zero(1, sizeof *all);
    all->config = *config;
    lock_init(&all->lock, LOCK_DEPENDENCIES);
    return dependencies_keep(all);
}

const struct dependencies_config *dependencies_config(const struct dependencies *all) { return &all->config; }
void dependencies_begin_wait(struct dependencies *all, int64_t now_us) { all->waits_since_us = now_us; }
int64_t dependencies_waited_us(const struct dependencies *all, int64_t now_us) { return now_us - all->waits_since_us; }

struct dependencies *dependencies_keep(struct dependencies *all) {
    if (all) atomic_fetch_add(&all->references, 1);
    return all;
}

void dependencies_drop(struct dependencies *all) {
    if (!all || atomic_fetch_sub(&all->references, 1) > 1) return;
    clear(all);
    pthread_mutex_destroy(&all->lock);
    mem_free(all);
}

void dependencies_close(struct dependencies *all) {
    pthread_mutex_lock(&all->lock);
    all->is_closed = true;
    pthread_mutex_unlock(&all->lock);
    dependencies_drop(all);
}
