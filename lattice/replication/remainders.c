#include "lattice/replication/remainders.h"

#include <stdlib.h>

#include "core/order.h"
#include "lattice/replication/state.h"
#include "lattice/storage/ghosts.h"

#define IN_PULL_LEAST 32U
#define LOOKS_MOST 64U /* writes searched for a base. Without one, the writer's node still finds the remainder */

struct suspect {
    uint64_t key_hash;
    enum { BY_UNKNOWN, BY_CLIENT, BY_EVICTION } removed;
    bool by_answer; /* the key is a remainder only if the sender has none of its writes */
};

static struct remainders *remainders_of(const struct shard *shard) { return &replication_of(shard)->remainders; }

/* Like each_write, but also visits the ghosts of values. */
static bool each_value(const struct shard *shard, const struct key *key, uint64_t key_hash, write_visit *visit, void *arg) {
    struct ghost ghost;
    if (key && !each_write(key, visit, arg)) return false;
    if (shard_is_whole(shard)) return true;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (ghost_is_value(&ghost) && !visit((struct write){ghost.dot, ghost.timed ? MARK_TIMED : 0}, arg)) return false;
    return true;
}

static bool all_values(const struct shard *shard, uint64_t key_hash, write_visit *hold, const void *arg) {
    return each_value(shard, shard_key_by_hash(shard, key_hash), key_hash, hold, (void *)(uintptr_t)arg);
}

static bool is_none(struct write w, void *arg) { return (void)w, (void)arg, false; }
static bool is_untimed(struct write w, void *arg) { return (void)arg, !(w.clock & MARK_TIMED); }
static bool is_unseen(struct write w, void *context) { return !context_has(context, w.dot); }

/* A write after a PERSIST has no mark, but the node that evicted the key may not have known of the PERSIST. */
static bool may_have_been_timed(const struct shard *shard, uint64_t key_hash) {
    const struct key *key = shard_key_by_hash(shard, key_hash);
    return (key && key_has_expiry(key)) || !all_values(shard, key_hash, is_untimed, NULL);
}

uint64_t elements_and_ghosts(const struct shard *shard) { return shard->elements + ghosts_count(&shard->ghosts); }

bool key_has_values(const struct shard *shard, uint64_t key_hash) {
    const struct key *key = shard_key_by_hash(shard, key_hash);
    return (key && key_live(key)) || !each_value(shard, NULL, key_hash, is_none, NULL);
}

/* -------------------------------------------------------------------- senders */

struct search {
    const struct vclock *applied; /* NULL: any write will do, except later ones of the replica of `after` */
    struct dot after, found;
    unsigned looks;
};

static bool seek_base(struct write w, void *arg) {
    struct search *s = arg;
    if (s->applied ? dot_counter(w.dot) <= vclock_get(s->applied, dot_replica(w.dot))
                   : dot_replica(w.dot) != dot_replica(s->after) || w.dot.v <= s->after.v)
        s->found = w.dot;
    return !s->found.v && ++s->looks < LOOKS_MOST;
}

struct dot remainders_base(const struct shard *shard, const struct key *key, uint64_t key_hash, const struct vclock *applied) {
    struct search s = {.applied = applied};
    each_value(shard, key, key_hash, seek_base, &s);
    return s.found;
}

struct dot remainders_base_of_delta(const struct shard *shard, const struct key *key, uint64_t key_hash, uint64_t after) {
    struct search s = {.after = dot_make(self_of(shard), after)};
    each_value(shard, key, key_hash, seek_base, &s);
    return s.found;
}

void remainders_list(const struct shard *shard, struct buf *records) {
    struct sorted_at at = {0};
    for (const uint64_t *hash; (hash = sorted_next(&remainders_of(shard)->found, &at)); at.at++)
        buf_put(records, &(struct record){dot_make(self_of(shard), 0), *hash, KIND_KEY, .cause = CAUSE_BASE}, sizeof(struct record));
}

enum record_cause remainders_cause_for(const struct shard *shard, const struct vclock *asker) {
    return vclock_covers(asker, &remainders_of(shard)->evictions) ? CAUSE_NONE : remainders_of(shard)->cause;
}

/* ------------------------------------------------------------- what is left */

struct look {
    const struct context *theirs;
    bool stays;
};

/* A partly reset counter entry has lost its first increment. */
static void look_at(struct shard *shard, struct handle *handle, void *arg) {
    struct look *l = arg;
    const struct element *e = handle->element;
    (void)shard;
    if (handle->field_hash == KIND_EXPIRY || kind_is_remark(kind_of(handle->field_hash))) return;
    for (const struct sibling *s = e->siblings; s && s < e->siblings + e->sibling_count; s++)
        l->stays |= handle->field_hash == KIND_STRING || marks_of(s->clock) == MARK_FIRST || (l->theirs && context_has(l->theirs, s->dot));
    for (const struct increment *i = e->increments; i && i < e->increments + e->increment_count; i++) {
        bool is_intact = i->floor_n < i->gen;
        if (!increment_live(i)) continue;
        l->stays |=
            (is_intact && i->clock & MARK_FIRST) || (l->theirs && context_has(l->theirs, dot_make(i->replica, is_intact ? i->gen : i->n)));
    }
}

static bool is_remainder(struct shard *shard, uint64_t key_hash, const struct context *theirs) {
    struct key *key = shard_key_by_hash(shard, key_hash);
    struct look l = {.theirs = theirs};
    struct ghost ghost;
    if (!key_has_values(shard, key_hash) || (key && database_is_hidden(database_of(key_name(key))))) return false;
    if (key && theirs && !key_may_count(key) && !all_values(shard, key_hash, is_unseen, theirs)) return false; /* quick for a large key */
    if (key) key_each_live(shard, key, look_at, &l);
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        l.stays |= ghost.field_hash == KIND_STRING || (ghost_is_value(&ghost) && theirs && context_has(theirs, ghost.dot));
    return !l.stays;
}

/* --------------------------------------------------------------------- merges */

static void suspect(struct shard *shard, struct suspect one) {
    struct buf *all = &remainders_of(shard)->suspects;
    const struct suspect *last = all->len ? (const void *)(all->data + all->len - sizeof one) : NULL;
    if (!last || last->key_hash != one.key_hash || last->removed != one.removed || last->by_answer != one.by_answer)
        buf_put(all, &one, sizeof one);
}

static void note_eviction(struct shard *shard, struct dot eviction, enum record_cause cause) {
    struct remainders *r = remainders_of(shard);
    vclock_raise(&r->evictions, dot_replica(eviction), dot_counter(eviction));
    if (cause > r->cause) r->cause = cause;
}

static void add_hash(struct shard *shard, struct sorted *set, uint64_t key_hash) {
    set->width = sizeof key_hash;
    if (!set->count || !sorted_has(set, key_hash)) sorted_add(set, &key_hash, &shard->aside);
}

static void add_found(struct shard *shard, uint64_t key_hash) {
    add_hash(shard, &remainders_of(shard)->found, key_hash);
    shard->may_repair = true;
}

struct outliving {
    const struct shard *shard;
    const struct context *theirs; /* NULL: the eviction has been applied */
    bool has_own;
};

static bool is_seen_or_part(struct write w, void *arg) {
    struct outliving *o = arg;
    if (o->theirs && context_has(o->theirs, w.dot)) return true;
    o->has_own |= dot_is_own(w.dot, o->shard);
    return marks_of(w.clock) != MARK_FIRST;
}

/* The same message may recreate the key, which would then have this node's write to the old one. */
static void note_own_remainder(struct shard *shard, uint64_t key_hash, const struct context *theirs) {
    const struct key *key = shard_key_by_hash(shard, key_hash);
    struct outliving o = {shard, theirs, false};
    if (!key || !key_has_fields(key) || database_is_hidden(database_of(key_name(key)))) return;
    if (!each_write(key, is_seen_or_part, &o) || !o.has_own) return;
    add_hash(shard, &remainders_of(shard)->own, key_hash);
    add_found(shard, key_hash);
}

static bool take_hash(struct shard *shard, struct sorted *set, uint64_t key_hash) {
    bool had = set->count && sorted_has(set, key_hash);
    if (had) sorted_remove(set, sorted_find(set, key_hash), &shard->aside);
    return had;
}

void remainders_cells_leave(struct shard *shard) {
    struct remainders *r = remainders_of(shard);
    sorted_fini(&r->in_pull, &shard->aside);
    r->in_pull_most = IN_PULL_LEAST + shard_key_total(shard) + ghosts_count(&shard->ghosts);
}

void remainders_note_key(struct shard *shard, const struct record *eviction) {
    struct remainders *r = remainders_of(shard);
    note_eviction(shard, eviction->dot, eviction->cause);
    if (r->in_pull.count < r->in_pull_most) add_hash(shard, &r->in_pull, eviction->key_hash);
}

void remainders_cells_come_to(struct shard *shard, uint64_t key_hash) {
    const struct sorted *in_pull = &remainders_of(shard)->in_pull;
    if (in_pull->count && sorted_has(in_pull, key_hash) && !key_has_values(shard, key_hash))
        suspect(shard, (struct suspect){key_hash, BY_EVICTION, false});
}

void remainders_cells_end(struct shard *shard) {
    sorted_fini(&remainders_of(shard)->in_pull, &shard->aside);
    remainders_of(shard)->in_pull_most = 0;
}

void remainders_cells_come(struct shard *shard) {
    struct sorted_at at = {0};
    for (const uint64_t *hash; (hash = sorted_next(&remainders_of(shard)->in_pull, &at)); at.at++) remainders_cells_come_to(shard, *hash);
    remainders_cells_end(shard);
}

void remainders_base_comes(struct shard *shard, uint64_t key_hash, struct dot base) {
    if (!dot_counter(base))
        suspect(shard, (struct suspect){key_hash, BY_EVICTION, false});
    else if (remainders_of(shard)->cause && context_has(&shard->context, base) && !key_has_values(shard, key_hash))
        suspect(shard, (struct suspect){.key_hash = key_hash});
}

void remainders_key_removed(struct shard *shard, uint64_t key_hash, bool has_evicted_something) {
    struct sorted *found = &remainders_of(shard)->found;
    if (!has_evicted_something && !found->count) return;
    if (!key_has_values(shard, key_hash)) {
        take_hash(shard, found, key_hash);
        take_hash(shard, &remainders_of(shard)->own, key_hash);
    } else if (has_evicted_something) {
        note_own_remainder(shard, key_hash, NULL);
        suspect(shard, (struct suspect){key_hash, BY_EVICTION, false});
    }
}

static bool may_be_evicted(struct shard *shard, uint64_t key_hash, const struct context *theirs) {
    if (all_values(shard, key_hash, is_unseen, theirs)) return false;
    suspect(shard, (struct suspect){key_hash, BY_EVICTION, true});
    return true;
}

void remainders_eviction_comes(struct shard *shard, uint64_t key_hash, const struct context *theirs) {
    if (may_be_evicted(shard, key_hash, theirs)) note_own_remainder(shard, key_hash, theirs);
}

bool remainders_note_evictions(struct shard *shard, const struct context *theirs, enum record_cause cause) {
    VCLOCK_EACH(e, &theirs->applied) {
        if (e->counter > vclock_get(&shard->context.applied, e->replica)) note_eviction(shard, dot_make(e->replica, e->counter), cause);
    }
    return !vclock_covers(&theirs->applied, &shard->context.applied);
}

static void key_may_be_evicted(struct shard *shard, const struct key *key, const struct context *theirs, enum record_cause cause) {
    if (!key_has_fields(key) && !key_may_count(key)) return;
    uint64_t hash = key_hash(shard, key);
    if (cause == CAUSE_EVICTED || may_have_been_timed(shard, hash)) may_be_evicted(shard, hash, theirs);
}

static void ghosts_may_be_evicted(struct shard *shard, struct ghost_walk w, const struct context *theirs, enum record_cause cause) {
    uint64_t looked_at = 0; /* each check reads all ghosts of the key */
    for (struct ghost ghost; ghosts_next(shard, &w, &ghost);) {
        if (ghost.key_hash == looked_at || !kind_has_field(kind_of(ghost.field_hash))) continue;
        if ((cause == CAUSE_EVICTED || ghost.timed) && !context_has(theirs, ghost.dot))
            may_be_evicted(shard, looked_at = ghost.key_hash, theirs);
    }
}

void remainders_evictions_come_to(struct shard *shard, uint64_t key_hash, const struct context *theirs, enum record_cause cause) {
    const struct key *key = shard_key_by_hash(shard, key_hash);
    if (key) key_may_be_evicted(shard, key, theirs, cause);
    ghosts_may_be_evicted(shard, ghosts_of(shard, key_hash), theirs, cause);
}

void remainders_evictions_come(struct shard *shard, const struct context *theirs, enum record_cause cause) {
    struct keys_at at = {0};
    if (!remainders_note_evictions(shard, theirs, cause)) return;
    for (const struct key *key; (key = keys_next(shard, &at));) key_may_be_evicted(shard, key, theirs, cause);
    ghosts_may_be_evicted(shard, ghosts_all(), theirs, cause);
}

/* Looks the suspects up in the replication log. They must be sorted and unique. */
static void ask_log(const struct shard *shard, struct suspect *all, size_t count) {
    struct record record;
    for (struct records_at at = records_first(&replication_of(shard)->log); records_next(&at, &record);) {
        struct suspect *one = record.field_hash == KIND_KEY ? bsearch(&record.key_hash, all, count, sizeof *all, order_u64) : NULL;
        if (one && one->removed != BY_EVICTION) one->removed = record.cause ? BY_EVICTION : BY_CLIENT;
    }
}

void remainders_merge_ends(struct shard *shard, const struct context *theirs) {
    struct remainders *r = remainders_of(shard);
    struct suspect *all = (void *)r->suspects.data;
    size_t count = r->suspects.len / sizeof *all, unknown = 0;
    if (!count) return;
    qsort(all, count, sizeof *all, order_u64);
    for (size_t i = 0; i < count; i++) {
        if (!is_remainder(shard, all[i].key_hash, all[i].by_answer ? theirs : NULL)) continue;
        if (all[i].removed == BY_EVICTION)
            add_found(shard, all[i].key_hash);
        else if (!unknown || all[unknown - 1].key_hash != all[i].key_hash)
            all[unknown++] = all[i];
    }
    if (unknown) ask_log(shard, all, unknown);
    for (size_t i = 0; i < unknown; i++) {
        bool may_go = r->cause == CAUSE_EVICTED || may_have_been_timed(shard, all[i].key_hash);
        if (all[i].removed == BY_EVICTION || (all[i].removed == BY_UNKNOWN && may_go)) add_found(shard, all[i].key_hash);
    }
    buf_fini(&r->suspects);
}

bool remainders_next(struct shard *shard, uint64_t *key_hash) {
    struct sorted *found = &remainders_of(shard)->found;
    while (found->count) {
        struct sorted_at at = {0};
        memcpy(key_hash, sorted_next(found, &at), sizeof *key_hash);
        sorted_remove(found, at, &shard->aside);
        bool has_own_part = take_hash(shard, &remainders_of(shard)->own, *key_hash) && key_has_values(shard, *key_hash);
        if (!has_own_part && !is_remainder(shard, *key_hash, NULL)) continue;
        /* Peers must apply the first eviction before this one, or they would show the key without its last writes. */
        resets_join(shard, &remainders_of(shard)->evictions);
        return true;
    }
    return false;
}

void remainders_stable(struct shard *shard, const struct vclock *stable) {
    struct remainders *r = remainders_of(shard);
    if (!r->cause || !vclock_covers(stable, &r->evictions)) return;
    vclock_fini(&r->evictions);
    sorted_fini(&r->in_pull, &shard->aside);
    r->cause = CAUSE_NONE;
}

void remainders_fini(struct shard *shard) {
    struct remainders *r = remainders_of(shard);
    vclock_fini(&r->evictions);
    buf_fini(&r->suspects);
    sorted_fini(&r->found, &shard->aside);
    sorted_fini(&r->own, &shard->aside);
    sorted_fini(&r->in_pull, &shard->aside);
}
