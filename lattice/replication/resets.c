#include "lattice/replication/resets.h"

#include "lattice/replication/state.h"

void resets_fini(struct resets *resets) {
    vclock_fini(&resets->last);
    vclock_fini(&resets->awaited);
}

void resets_note_own(struct shard *shard) {
    struct resets *r = &replication_of(shard)->resets;
    r->told_by = shard_own(shard);
    vclock_raise(&r->last, self_of(shard), r->told_by);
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
        r->told_by = shard_own(shard) + 1;
        r->heard++;
    }
    resets_drop_retired(shard);
    if (has_any(shard, &r->awaited)) vclock_fini(&r->awaited);
}

const struct vclock *resets_to_tell(const struct shard *shard, uint64_t after) {
    const struct resets *r = &replication_of(shard)->resets;
    return r->told_by > after && shard_level(shard) >= LEVEL_COUNTER_RESETS ? &r->last : NULL;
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
uint64_t shard_resets_heard(const struct shard *shard) { return replication_of(shard)->resets.heard; }
