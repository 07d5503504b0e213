/* Removes what a shard keeps only for members that lack it, once all members have it: records in the log, and dead
 * increments.
 *
 * Example: `a` counts 5, and `b` runs SET k 0. `b` keeps the dead entry of `a`, because another member may still send it
 * the 5. The entry is forgotten when all members have applied what `b` had applied when the entry died.
 *
 * Only `a` can add to its entry. So a shard that is short of memory waits for `a` alone (shard_forget_among). A member that was not waited
 * for drops the entry when it pulls, since the answer has none (answer_read.c). Entries of replicas that are not heard are **stuck**.
 *
 *   recent -> waiting -> late, recent -> late, waiting -> stuck -> compact (floors.h)
 *
 * The first two lists take turns at the pace of the prompt members. A member that is far or busy never confirms in time for that. So its
 * entries go through two more lists, at the pace of the slowest member that is heard. */
#include <stdlib.h>

#include "lattice/replication/state.h"

static int by_name(const void *a, const void *b) {
    const struct element_name *x = a, *y = b;
    if (x->key_hash != y->key_hash) return x->key_hash < y->key_hash ? -1 : 1;
    return (x->field_hash > y->field_hash) - (x->field_hash < y->field_hash);
}

static void sort_names(struct element_names *g) {
    size_t kept = 0;
    if (!g->count) return;
    qsort(g->names, g->count, sizeof *g->names, by_name);
    for (size_t i = 0; i < g->count; i++)
        if (i == 0 || by_name(&g->names[i], &g->names[i - 1]) != 0) g->names[kept++] = g->names[i];
    g->bytes = g->bytes / g->count * kept;
    g->count = kept;
}

#define LISTED_BYTES 24u /* a name in a list, with its share of the free places */

static uint64_t dead_weight(const struct handle *handle) { return LISTED_BYTES + element_dead_bytes(handle); }

static void add_name(struct element_names *g, struct element_name name, uint64_t bytes) {
    /* Removing repeats first keeps the list about as short as the number of such elements, however long a member is down. */
    bool full = g->count == g->cap;
    if (full) sort_names(g);
    if (full && g->count * 2 >= g->cap) {
        g->cap = g->cap ? g->cap * 2 : 8;
        g->names = mem_realloc(g->names, g->cap * sizeof *g->names);
    }
    g->names[g->count++] = name;
    g->bytes += bytes;
}

void forget_later(struct shard *shard, const struct handle *handle) {
    uint64_t bytes = dead_weight(handle);
    add_name(&replication_of(shard)->dead_recent, (struct element_name){handle->key_hash, handle->field_hash}, bytes);
    shard->told_quick -= bytes; /* the shard's size may stay the same, and the total must hear of its new shares all the same */
}

static bool has_name(const struct element_names *g, const struct element_name *name) {
    return g->count && bsearch(name, g->names, g->count, sizeof *name, by_name);
}

struct forgetting {
    const struct vclock *applied;
    const struct vclock *among; /* NULL: all replicas */
    struct element_names awaiting; /* elements whose floors wait for their increments */
    bool is_late;                  /* only `late_waiting_at` is confirmed */
    bool expects_more;             /* entries that stay become late, not stuck */
    bool compacts;                 /* the floors of the entries that go are kept */
};

#define COMPACTED_LEAST 16u /* fewer are not worth a table */
#define NAMED_LEAST 64u
#define NAMED_PART 32u

static uint64_t elements_about(const struct shard *shard) { return shard_key_total(shard) + shard->elements; }

/* With its name in a list, a deleted counter takes more memory than a live one, and a full node could have nothing else. So many stuck
 * entries are not listed, but found by reading the shard. */
static void add_stuck(struct shard *shard, struct element_name name, uint64_t bytes) {
    struct shard_replication *r = replication_of(shard);
    if (r->stuck_unnamed) {
        r->stuck_unnamed++;
        r->dead_stuck.bytes += bytes - LISTED_BYTES;
        return;
    }
    add_name(&r->dead_stuck, name, bytes);
    if (r->dead_stuck.count <= NAMED_LEAST + elements_about(shard) / NAMED_PART) return;
    mem_free(r->dead_stuck.names);
    r->dead_stuck = (struct element_names){.bytes = r->dead_stuck.bytes - r->dead_stuck.count * LISTED_BYTES};
    r->stuck_unnamed = 1;
}

static bool may_forget(const struct increment *i, const void *arg) {
    const struct forgetting *f = arg;
    return increment_over(i, f->applied) && (!f->among || vclock_get(f->among, i->replica));
}

/* Removes the element's dead increments. If some have to stay, it is listed again. */
static void forget_resets(struct shard *shard, const struct element_name *name, struct forgetting *f) {
    struct key *key = shard_key_by_hash(shard, name->key_hash);
    struct handle handle;
    if (!key || !handle_find(shard, key, name->key_hash, name->field_hash, IN_NO_RUN, &handle) || !handle.element->increment_count) return;
    bool was_live = key_live(key);
    for (uint32_t i = 0; f->compacts && i < handle.element->increment_count; i++)
        if (may_forget(&handle.element->increments[i], f)) floors_keep(shard, &handle, &handle.element->increments[i], f->expects_more);
    handle_forget_if(shard, &handle, may_forget, f);
    bool awaits = element_awaits(handle.element, f->applied);
    shard->paths.resets_forgotten += !awaits;
    shard->paths.resets_early += f->among != NULL;
    if (awaits) add_name(&f->awaiting, *name, dead_weight(&handle));
    else if (element_has_dead(handle.element) && f->expects_more) add_name(&replication_of(shard)->late_recent, *name, dead_weight(&handle));
    else if (element_has_dead(handle.element)) add_stuck(shard, *name, dead_weight(&handle));
    handle_settle(shard, &handle, was_live);
}

/* True if the element may have a reset that is newer than what was confirmed. */
static bool has_died_again(const struct shard *shard, const struct element_name *name, const struct forgetting *f) {
    const struct shard_replication *r = replication_of(shard);
    return has_name(&r->dead_recent, name) || (f->is_late && (has_name(&r->dead_waiting, name) || has_name(&r->late_recent, name)));
}

/* Empties the list. */
static void forget_listed(struct shard *shard, struct element_names *list, struct forgetting *f) {
    struct element_names over = *list;
    *list = (struct element_names){0};
    for (size_t i = over.count; i--;) /* backwards, since they are sorted: see core/table.h */
        if (!has_died_again(shard, &over.names[i], f)) forget_resets(shard, &over.names[i], f);
    mem_free(over.names);
}

static void list_if_dead(struct shard *shard, struct handle *handle, void *list) {
    (void)shard;
    if (element_has_dead(handle->element)) add_name(list, (struct element_name){handle->key_hash, handle->field_hash}, 0);
}

/* Without names, a counter that changes again is added twice. So the entries are also counted anew from time to time. */
static void forget_stuck(struct shard *shard, struct forgetting *f) {
    struct shard_replication *r = replication_of(shard);
    bool is_due = !f->among || !vclock_covers(&r->stuck_among, f->among) || r->stuck_unnamed > NAMED_LEAST + elements_about(shard) / 2;
    vclock_fini(&r->stuck_among);
    if (f->among) vclock_copy(&r->stuck_among, f->among);
    if (!is_due) return;
    struct key *key;
    for (struct keys_at at = {0}; r->stuck_unnamed && (key = keys_next(shard, &at));)
        if (key_may_count(key)) key_each(shard, key, list_if_dead, &r->dead_stuck);
    r->stuck_unnamed = 0;
    sort_names(&r->dead_stuck);
    forget_listed(shard, &r->dead_stuck, f);
    r->stuck_unnamed = r->stuck_unnamed != 0;
}

static void forget_oldest(struct shard *shard, struct forgetting *f) {
    struct shard_replication *r = replication_of(shard);
    floors_forget(shard, f->among, f->is_late ? &r->late_waiting_at : &r->dead_waiting_at);
    forget_stuck(shard, f);
    forget_listed(shard, &r->late_waiting, f);
    vclock_replace(&r->late_waiting_at, &r->dead_waiting_at);
}

/* True if a reader of the feed still needs a delta of these resets. A delta can only have resets that are remembered. If
 * the log no longer has them, the reader gets an image, which needs no resets. */
static bool is_reset_unwritten(const struct shard *shard) {
    uint64_t upto = feed_read_by_all(shard);
    return vclock_get(&replication_of(shard)->dead_waiting_at, shard->config.self) > upto && vclock_get(&replication_of(shard)->forgotten, shard->config.self) <= upto;
}

static bool has_dead(const struct shard_replication *r) {
    return r->dead_recent.cap || r->dead_waiting.cap || r->late_recent.cap || r->late_waiting.cap || r->dead_stuck.cap || r->stuck_unnamed || r->floors;
}

/* Forgets increments that died before `dead_waiting_at`, and have not changed since. All members have applied that. So no
 * member can send them again: each has applied the reset, and everything that it did before is applied here. */
static void forget_dead(struct shard *shard, const struct vclock *among, bool expects_more) {
    struct shard_replication *r = replication_of(shard);
    if (is_reset_unwritten(shard)) return;
    shard->told_quick = UINT64_MAX / 2; /* the shares change */
    if (!has_dead(r)) {
        vclock_fini(&r->dead_waiting_at);
        return;
    }
    struct forgetting f = {.applied = &shard->context.applied, .among = among, .expects_more = expects_more};
    sort_names(&r->dead_recent);
    if (!expects_more) {
        forget_oldest(shard, &f);
        forget_listed(shard, &r->late_recent, &f);
    }
    forget_listed(shard, &r->dead_waiting, &f);
    r->dead_waiting = r->dead_recent;
    r->dead_recent = f.awaiting;
    vclock_replace(&r->dead_waiting_at, &shard->context.applied);
}

const struct vclock *shard_resets_await(const struct shard *shard) {
    return dead_bytes(shard) ? &replication_of(shard)->dead_waiting_at : NULL;
}

bool shard_has_many_resets(const struct shard *shard) { return replication_of(shard)->dead_recent.count >= SHARD_LARGE / 4; }

void shard_forget_among(struct shard *shard, const struct vclock *among) {
    shard_assert_held(shard);
    forget_dead(shard, among, false);
}

void shard_forget_prompt(struct shard *shard, const struct vclock *among) {
    shard_assert_held(shard);
    forget_dead(shard, among, true);
}

const struct vclock *shard_late_resets_await(const struct shard *shard) {
    const struct shard_replication *r = replication_of(shard);
    return r->late_recent.bytes || r->late_waiting.bytes || r->dead_stuck.bytes || r->floors ? &r->late_waiting_at : NULL;
}

static void end_late(struct shard *shard, struct forgetting *f) {
    for (size_t i = 0; i < f->awaiting.count; i++)
        add_name(&replication_of(shard)->dead_recent, f->awaiting.names[i], f->awaiting.bytes / f->awaiting.count);
    mem_free(f->awaiting.names);
    shard->told_quick = UINT64_MAX / 2;
}

void shard_forget_late(struct shard *shard, const struct vclock *among) {
    shard_assert_held(shard);
    struct shard_replication *r = replication_of(shard);
    struct forgetting f = {.applied = &shard->context.applied, .among = among, .is_late = true};
    sort_names(&r->dead_recent);
    sort_names(&r->late_recent);
    forget_oldest(shard, &f);
    r->late_waiting = r->late_recent;
    r->late_recent = (struct element_names){0};
    end_late(shard, &f);
}

void shard_forget_shed(struct shard *shard) {
    shard_assert_held(shard);
    struct shard_replication *r = replication_of(shard);
    struct forgetting f = {.applied = &shard->context.applied};
    for (struct dot dot; records_peek(&r->log, &dot);) shard_log_drop(shard);
    sort_names(&r->dead_recent);
    struct element_names all = r->dead_recent;
    r->dead_recent = (struct element_names){0};
    for (size_t i = all.count; i--;) {
        if (shard->hooks->is_shed(shard, all.names[i].key_hash)) forget_resets(shard, &all.names[i], &f);
        else add_name(&r->dead_recent, all.names[i], all.bytes / all.count);
    }
    mem_free(all.names);
    end_late(shard, &f);
}

void shard_compact_resets(struct shard *shard, uint64_t bytes_max) {
    shard_assert_held(shard);
    struct shard_replication *r = replication_of(shard);
    struct forgetting f = {.applied = &shard->context.applied, .is_late = true, .compacts = true};
    if (!r->dead_stuck.bytes || !resets_to_tell(shard, 0) || floors_bytes(shard) >= bytes_max) return;
    sort_names(&r->dead_recent);
    sort_names(&r->late_recent);
    forget_stuck(shard, &f);
    end_late(shard, &f);
}

void shard_compact_late_resets(struct shard *shard) {
    shard_assert_held(shard);
    struct shard_replication *r = replication_of(shard);
    struct forgetting f = {.applied = &shard->context.applied, .is_late = true, .expects_more = true, .compacts = true};
    struct element_names recent = r->late_recent;
    if (recent.count + r->late_waiting.count < COMPACTED_LEAST || !resets_to_tell(shard, 0)) return;
    r->late_recent = (struct element_names){0};
    sort_names(&r->dead_recent);
    sort_names(&recent);
    forget_listed(shard, &recent, &f);
    forget_listed(shard, &r->late_waiting, &f);
    end_late(shard, &f);
}

void forget_fini(struct shard *shard) {
    struct shard_replication *r = replication_of(shard);
    floors_forget(shard, NULL, NULL);
    resets_fini(&r->resets);
    mem_free(r->dead_recent.names);
    mem_free(r->dead_waiting.names);
    mem_free(r->late_recent.names);
    mem_free(r->late_waiting.names);
    mem_free(r->dead_stuck.names);
    vclock_fini(&r->late_waiting_at);
    vclock_fini(&r->dead_waiting_at);
    vclock_fini(&r->stuck_among);
}

struct unneeded {
    const struct vclock *stable;
    struct dot read; /* the last own write that all readers of the feed have */
};

static bool is_unneeded(struct dot dot, const void *arg) {
    const struct unneeded *u = arg;
    return (dot_replica(dot) != dot_replica(u->read) || dot.v <= u->read.v) && vclock_get(u->stable, dot_replica(dot)) >= dot_counter(dot);
}

bool forget_stable(struct shard *shard, const struct vclock *stable, const struct vclock *among) {
    uint64_t upto = feed_read_by_all(shard);
    bool confirmed = vclock_covers(stable, &replication_of(shard)->dead_waiting_at);
    if (confirmed) forget_dead(shard, among, false);
    if (image_is_under_way(shard)) return confirmed;
    if (upto >= shard_own(shard) && vclock_covers(stable, &shard->context.applied) && records_drop_all(&replication_of(shard)->log))
        vclock_join(&replication_of(shard)->forgotten, &shard->context.applied);
    shard_log_drop_while(shard, is_unneeded, &(struct unneeded){stable, dot_make(self_of(shard), upto < DOT_COUNTER_MAX ? upto : DOT_COUNTER_MAX)});
    return confirmed;
}
