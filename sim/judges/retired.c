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

static bool is_covered(struct replicas *replicas, uint32_t shard, const struct vclock *v, const struct covered *note) {
    return note->shard == shard && vclock_get(v, replicas_find(replicas, note->past)) == note->step;
}

static void add_note(struct covered note) {
    struct covered *more = realloc(notes, (note_count + 1) * sizeof *notes);
    assert(more);
    notes = more;
    notes[note_count++] = note;
}

/* The Makefile puts this in the way of shard_take_step. A step has the notes of the step before, unless all nodes have lost that. */
void __real_shard_take_step(struct shard *shard, struct dot step);  /* NOLINT(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
void __wrap_shard_take_step(struct shard *shard, struct dot step);  /* NOLINT(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
void __wrap_shard_take_step(struct shard *shard, struct dot step) { /* NOLINT(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
    struct replicas *replicas = shard->config.replicas;
    struct covered note = {.past = replicas_id(replicas, dot_replica(step)), .step = dot_counter(step), .shard = shard->index};
    for (size_t i = 0, count = note_count; i < count; i++) {
        if (replica_id_compare(notes[i].past, note.past) || !is_covered(replicas, shard->index, shard_applied(shard), &notes[i])) continue;
        note.id = notes[i].id;
        note.counter = notes[i].counter;
        add_note(note);
    }
    VCLOCK_EACH(e, shard_applied(shard)) {
        note.id = replicas_id(replicas, e->replica);
        note.counter = e->counter;
        if (replica_is_retired(replicas, e->replica)) add_note(note);
    }
    __real_shard_take_step(shard, step);
}

uint64_t retired_counter(struct replicas *replicas, uint32_t shard, const struct vclock *v, struct replica_id id) {
    uint64_t counter = vclock_get(v, replicas_find(replicas, id));
    if (counter == DOT_COUNTER_MAX) counter = 0;
    for (size_t i = 0; v->heirs && i < note_count; i++) {
        const struct covered *note = &notes[i];
        if (note->counter > counter && !replica_id_compare(note->id, id) && is_covered(replicas, shard, v, note)) counter = note->counter;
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
        if (is_covered(replicas, shard, v, &notes[i])) count = add_seen(out, count, most, notes[i].id, notes[i].counter);
    return count;
}

void retired_forget(void) {
    free(notes);
    notes = NULL;
    note_count = 0;
}
