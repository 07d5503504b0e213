#include "lattice/replication/resets.h"

#include "lattice/replication/state.h"

void resets_fini(struct resets *resets) {
    vclock_fini(&resets->last);
    vclock_fini(&resets->awaited);
}

void resets_note_own(struct shard *shard) {
    struct resets *r = &replication_of(shard)->resets;
    r->carried_by = shard_own(shard);
    vclock_raise(&r->last, self_of(shard), r->carried_by);
}

/* The step that has retired a replica stands for its resets. */
void resets_drop_retired(struct shard *shard) {
    struct vclock *last = &replication_of(shard)->resets.last, steps = {0};
    VCLOCK_EACH(e, last) {
        struct dot step = replicas_heir(shard->config.replicas, e->replica);
        if (step.v && vclock_get(&shard->context.applied, e->replica) == DOT_COUNTER_MAX)
            vclock_raise(&steps, dot_replica(step), dot_counter(step));
    }
    VCLOCK_EACH(e, &steps) vclock_raise(last, e->replica, e->counter);
    vclock_inherit(last, shard->config.replicas);
    vclock_fini(&steps);
}

static bool has_any(const struct shard *shard, const struct vclock *writes) {
    VCLOCK_EACH(e, writes) {
        if (e->counter <= vclock_get(&shard->context.applied, e->replica)) return true;
    }
    return false;
}

/* Stored deltas wait for nothing, since the reset may be lost. Peers must then not wait for it either. */
void resets_join(struct shard *shard, const struct vclock *theirs) {
    struct resets *r = &replication_of(shard)->resets;
    if (!theirs->count) return;
    VCLOCK_EACH(e, theirs) {
        uint64_t applied = vclock_get(&shard->context.applied, e->replica), counter = e->counter < applied ? e->counter : applied;
        if (counter <= vclock_get(&r->last, e->replica)) continue;
        vclock_raise(&r->last, e->replica, counter);
        r->carried_by = shard_own(shard) + 1;
        r->heard++;
    }
    resets_drop_retired(shard);
    if (has_any(shard, &r->awaited)) vclock_fini(&r->awaited);
}

const struct vclock *resets_to_tell(const struct shard *shard, uint64_t after) {
    const struct resets *r = &replication_of(shard)->resets;
    return r->carried_by > after && !shard_has_raft_format(shard) ? &r->last : NULL;
}

bool resets_delay(struct shard *shard, const struct vclock *theirs, uint32_t origin) {
    VCLOCK_EACH(e, theirs) {
        if (e->replica == origin || e->counter <= vclock_get(&shard->context.applied, e->replica)) continue;
        vclock_raise(&replication_of(shard)->resets.awaited, e->replica, e->counter);
        return true;
    }
    return false;
}

bool shard_awaits_reset(const struct shard *shard) { return replication_of(shard)->resets.awaited.count; }
uint64_t shard_resets_merged(const struct shard *shard) { return replication_of(shard)->resets.heard; }

void shard_report_drops(struct shard *shard, struct drop_listener listener) { replication_of(shard)->drops.listener = listener; }

bool shard_stable_among(struct shard *shard, const struct vclock *stable, const struct vclock *among) {
    shard_assert_held(shard);
    return forget_stable(shard, stable, among);
}

/* A node that loads reads images in any order, so a later one may have the floor. */
void drops_begin(struct shard *shard, bool is_pulled) {
    replication_of(shard)->drops.sifts = !shard_has_raft_format(shard) && (is_pulled || shard->paths.resets_forgotten);
}

struct increment drops_sift(struct shard *shard, const struct element *here, const struct arrived_increment *one) {
    const struct increment *from = one->entry;
    struct drops *drops = &replication_of(shard)->drops;
    struct increment entry = *from;
    if (!drops->sifts) return entry;
    if (!increment_misses_reset(element_increment(here, from->replica), from, vclock_get(&shard->context.applied, from->replica)))
        return entry;
    if (drops->listener.dropped) drops->listener.dropped(drops->listener.arg, shard->index, one);
    drops->has_dropped = true;
    entry.floor_n = entry.n;
    entry.floor = entry.total;
    return entry;
}

/* The dot has no log record. So peers compare cells, which brings all floors, and the disk and the store get an image. */
void drops_end(struct shard *shard, int64_t now_ms) {
    struct shard_replication *r = replication_of(shard);
    if (r->drops.has_dropped) {
        vclock_raise(&r->forgotten, self_of(shard), next_dot(shard, now_ms));
        resets_note_own(shard);
    }
    r->drops.sifts = r->drops.has_dropped = false;
}
