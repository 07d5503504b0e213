#include "sim/judges/retired.h"

#include <assert.h>
#include <stdlib.h>

#include "lattice/storage/state.h"

/* Not in memory of core/mem.h, which would belong to the node that takes the step. */
static struct covered {
    struct replica_id past, id;
    uint64_t step, counter;
    uint32_t shard;
} * notes;
static size_t note_count;

/* The Makefile puts this in the way of shard_take_step. */
void __real_shard_take_step(struct shard *shard, struct dot step); /* NOLINT(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
void __wrap_shard_take_step(struct shard *shard, struct dot step); /* NOLINT(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
void __wrap_shard_take_step(struct shard *shard, struct dot step) { /* NOLINT(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
    const struct replicas *replicas = shard->config.replicas;
    VCLOCK_EACH(e, shard_applied(shard)) {
        if (!replica_is_retired(replicas, e->replica)) continue;
        struct covered *more = realloc(notes, (note_count + 1) * sizeof *notes);
        assert(more);
        notes = more;
        notes[note_count++] =
            (struct covered){replicas_id(replicas, dot_replica(step)), replicas_id(replicas, e->replica), dot_counter(step), e->counter, shard->index};
    }
    __real_shard_take_step(shard, step);
}

static bool is_covered(struct replicas *replicas, const struct vclock *v, const struct covered *note) {
    uint32_t past = replicas_find(replicas, note->past), replica = replicas_find(replicas, note->id);
    if (!past || vclock_get(v, past) < note->step) return false;
    return !replica || !replica_is_retired(replicas, replica) || vclock_get(v, replica) == DOT_COUNTER_MAX;
}

uint64_t retired_counter(struct replicas *replicas, uint32_t shard, const struct vclock *v, struct replica_id id) {
    uint64_t counter = vclock_get(v, replicas_find(replicas, id));
    if (counter == DOT_COUNTER_MAX) counter = 0;
    for (size_t i = 0; v->heirs && i < note_count; i++) {
        const struct covered *note = &notes[i];
        if (note->shard == shard && note->counter > counter && !replica_id_compare(note->id, id) && is_covered(replicas, v, note))
            counter = note->counter;
    }
    return counter;
}

static uint32_t add_seen(struct model_seen *out, uint32_t count, uint32_t most, struct replica_id id, uint64_t counter) {
    uint32_t at = 0;
    while (at < count && (out[at].node != id.node || out[at].incarnation != id.incarnation)) at++;
    assert(at < most);
    if (at == count || out[at].counter < counter) out[at] = (struct model_seen){id.node, id.incarnation, counter};
    return count + (at == count);
}

uint32_t retired_expand(struct replicas *replicas, uint32_t shard, const struct vclock *v, struct model_seen *out, uint32_t most) {
    uint32_t count = 0;
    assert(v->count <= most);
    VCLOCK_EACH(e, v) {
        struct replica_id id = replicas_id(replicas, e->replica);
        if (!is_past(id)) out[count++] = (struct model_seen){id.node, id.incarnation, e->counter};
    }
    for (size_t i = 0; v->heirs && i < note_count; i++)
        if (notes[i].shard == shard && is_covered(replicas, v, &notes[i])) count = add_seen(out, count, most, notes[i].id, notes[i].counter);
    return count;
}

void retired_fini(void) {
    free(notes);
    notes = NULL;
    note_count = 0;
}
