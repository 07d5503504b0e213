#include "lattice/values/past.h"

#include <stdatomic.h>

#include "core/big_endian.h"
#include "core/locks.h"
#include "core/mem.h"
#include "core/rng.h"

#define STEPS_MAX 4096U   /* per past, in a message */
#define RETIRED_MAX 4096U /* per step */

struct step {
    uint64_t number;
    struct retired retired;
};

/* The steps of one past, oldest first. */
struct timeline {
    uint32_t past;
    uint64_t forgotten;
    struct step *steps;
    uint32_t count;
};

struct timelines {
    struct timeline *at;
    uint32_t count;
};

struct past {
    pthread_mutex_t lock;
    struct timelines timelines;
    uint32_t self;
    atomic_bool self_retired;
    _Atomic uint64_t plan, changes;
};

/* -------------------------------------------------------------------- timelines */

void retired_fini(struct retired *retired) {
    vclock_fini(&retired->points);
    vclock_fini(&retired->writes);
}

static void timelines_fini(struct timelines *timelines) {
    for (struct timeline *timeline = timelines->at; timeline && timeline < timelines->at + timelines->count; timeline++) {
        for (uint32_t i = 0; i < timeline->count; i++) retired_fini(&timeline->steps[i].retired);
        mem_free(timeline->steps);
    }
    mem_free(timelines->at);
    *timelines = (struct timelines){0};
}

static struct timeline *timeline_of(const struct timelines *timelines, uint32_t past) {
    for (uint32_t i = 0; i < timelines->count; i++)
        if (timelines->at[i].past == past) return &timelines->at[i];
    return NULL;
}

static struct timeline *timeline_make(struct timelines *timelines, uint32_t past) {
    struct timeline *timeline = timeline_of(timelines, past);
    if (timeline) return timeline;
    timelines->at = mem_realloc(timelines->at, (timelines->count + 1) * sizeof *timelines->at);
    timelines->at[timelines->count] = (struct timeline){.past = past};
    return &timelines->at[timelines->count++];
}

static uint64_t last_of(const struct timeline *timeline) {
    return timeline->count ? timeline->steps[timeline->count - 1].number : timeline->forgotten;
}

static uint32_t place_of(const struct timeline *timeline, uint64_t number) {
    uint32_t at = timeline->count;
    while (at && timeline->steps[at - 1].number >= number) at--;
    return at;
}

static bool knows(const struct timeline *timeline, uint64_t number) {
    if (!timeline) return false;
    uint32_t at = place_of(timeline, number);
    return number <= timeline->forgotten || (at < timeline->count && timeline->steps[at].number == number);
}

/* True if the timeline has changed. A step that was learned from a stored vector has no replicas yet. */
static bool add_step(struct timeline *timeline, uint64_t number, const struct retired *retired) {
    uint32_t at = place_of(timeline, number);
    bool known = at < timeline->count && timeline->steps[at].number == number;
    if (number <= timeline->forgotten || (known && timeline->steps[at].retired.points.count >= retired->points.count)) return false;
    if (!known) {
        timeline->steps = mem_realloc(timeline->steps, (timeline->count + 1) * sizeof *timeline->steps);
        memmove(timeline->steps + at + 1, timeline->steps + at, (timeline->count++ - at) * sizeof *timeline->steps);
        timeline->steps[at] = (struct step){.number = number};
    }
    vclock_join(&timeline->steps[at].retired.points, &retired->points);
    vclock_join(&timeline->steps[at].retired.writes, &retired->writes);
    return true;
}

static bool forget_up_to(struct timeline *timeline, uint64_t number) {
    if (number <= timeline->forgotten) return false;
    uint32_t gone = place_of(timeline, number + 1);
    for (uint32_t i = 0; i < gone; i++) retired_fini(&timeline->steps[i].retired);
    timeline->count -= gone;
    if (gone) memmove(timeline->steps, timeline->steps + gone, timeline->count * sizeof *timeline->steps);
    timeline->forgotten = number;
    return true;
}

/* ------------------------------------------------------------------- changes */

struct past *past_new(void) {
    struct past *p = mem_zero(1, sizeof *p);
    lock_init(&p->lock, LOCK_PAST);
    return p;
}

void past_free(struct past *p) {
    timelines_fini(&p->timelines);
    pthread_mutex_destroy(&p->lock);
    mem_free(p);
}

static struct past *lock(const struct replicas *replicas) {
    struct past *p = replicas_past(replicas);
    pthread_mutex_lock(&p->lock);
    return p;
}

static void unlock(struct past *p) { pthread_mutex_unlock(&p->lock); }

static void give_heir(struct replicas *replicas, uint32_t index, struct dot heir) {
    struct past *p = replicas_past(replicas);
    if (index == p->self)
        atomic_store(&p->self_retired, true);
    else if (!replicas_heir(replicas, index).v && !replica_is_past(replicas, index))
        replicas_set_heir(replicas, index, heir);
}

static void raise_plan(const struct replicas *replicas, struct dot step) {
    struct past *p = replicas_past(replicas);
    struct dot plan = past_plan(replicas);
    bool wins_tie = replica_id_compare(replicas_id(replicas, dot_replica(step)), replicas_id(replicas, dot_replica(plan))) > 0;
    if (dot_counter(step) == dot_counter(plan) ? !wins_tie : dot_counter(step) < dot_counter(plan)) return;
    atomic_store(&p->plan, step.v);
    atomic_fetch_add(&p->changes, 1);
}

/* The heirs are set first: a thread that finds the step known relies on them. */
static void learn_step(struct replicas *replicas, struct dot step, const struct retired *retired) {
    struct past *p = replicas_past(replicas);
    VCLOCK_EACH(e, &retired->points) give_heir(replicas, e->replica, step);
    if (add_step(timeline_make(&p->timelines, dot_replica(step)), dot_counter(step), retired)) atomic_fetch_add(&p->changes, 1);
    raise_plan(replicas, step);
}

void past_set_self(struct replicas *replicas, uint32_t self) {
    struct past *p = lock(replicas);
    p->self = self;
    atomic_store(&p->self_retired, false);
    unlock(p);
}

bool past_has_retired_self(const struct replicas *replicas) { return atomic_load(&replicas_past(replicas)->self_retired); }

void past_on_resync(struct replicas *replicas, uint32_t self) {
    struct past *p = lock(replicas);
    timelines_fini(&p->timelines);
    for (uint32_t i = 1; i < replicas_count(replicas); i++) replicas_set_heir(replicas, i, (struct dot){0});
    p->self = self;
    atomic_store(&p->self_retired, false);
    atomic_store(&p->plan, 0);
    atomic_fetch_add(&p->changes, 1);
    unlock(p);
}

struct dot past_plan(const struct replicas *replicas) {
    return (struct dot){atomic_load(&replicas_past(replicas)->plan)};
}

void past_set_plan(struct replicas *replicas, struct dot step) {
    struct past *p = lock(replicas);
    raise_plan(replicas, step);
    unlock(p);
}

void past_take_step(struct replicas *replicas, struct dot step, const struct retired *retired, uint32_t keep) {
    struct past *p = lock(replicas);
    learn_step(replicas, step, retired);
    struct timeline *timeline = timeline_make(&p->timelines, dot_replica(step));
    uint32_t at = timeline->count;
    for (uint32_t kept = 0; at && (kept += timeline->steps[at - 1].retired.points.count + 1) <= keep;) at--;
    if (at && at < timeline->count) forget_up_to(timeline, timeline->steps[at - 1].number);
    unlock(p);
}

void past_hear_heir(struct replicas *replicas, uint32_t index, struct dot heir, enum wire_source source) {
    if (replicas_heir(replicas, index).v) return;
    struct past *p = lock(replicas);
    const struct timeline *timeline = timeline_of(&p->timelines, dot_replica(heir));
    bool counts = knows(timeline, dot_counter(heir)) && (source == WIRE_PEER || dot_counter(heir) > timeline->forgotten);
    if (counts || source == WIRE_STORED) give_heir(replicas, index, heir);
    unlock(p);
}

void past_trust(struct replicas *replicas, const struct vclock *stored) {
    if (!stored->heirs) return;
    struct past *p = lock(replicas);
    VCLOCK_EACH(e, stored)
    if (replica_is_past(replicas, e->replica)) learn_step(replicas, dot_make(e->replica, e->counter), &(struct retired){0});
    unlock(p);
}

/* ----------------------------------------------------------------- queries */

uint64_t past_changes(const struct replicas *replicas) { return atomic_load(&replicas_past(replicas)->changes); }

static uint64_t hash_dot(const struct replicas *replicas, uint32_t past, uint64_t number, uint64_t more) {
    uint64_t state = replicas_id(replicas, past).incarnation << 32 ^ number;
    state = rng_mix(&state) + more;
    return rng_mix(&state);
}

uint64_t past_sum(const struct replicas *replicas) {
    struct past *p = lock(replicas);
    struct dot plan = past_plan(replicas);
    uint64_t sum = hash_dot(replicas, dot_replica(plan), dot_counter(plan), UINT64_MAX);
    for (const struct timeline *timeline = p->timelines.at; timeline && timeline < p->timelines.at + p->timelines.count; timeline++) {
        sum += hash_dot(replicas, timeline->past, timeline->forgotten, UINT64_MAX - 1);
        for (uint32_t s = 0; s < timeline->count; s++)
            sum += hash_dot(replicas, timeline->past, timeline->steps[s].number, timeline->steps[s].retired.points.count);
    }
    unlock(p);
    return plan.v ? sum | 1 : 0;
}

struct dot past_last(const struct replicas *replicas) {
    struct past *p = lock(replicas);
    struct dot last = {0};
    for (uint32_t i = 0; i < p->timelines.count; i++) {
        const struct timeline *timeline = &p->timelines.at[i];
        if (!last.v || replica_id_compare(replicas_id(replicas, timeline->past), replicas_id(replicas, dot_replica(last))) < 0)
            last = dot_make(timeline->past, last_of(timeline));
    }
    unlock(p);
    return last;
}

uint64_t past_forgotten(const struct replicas *replicas, uint32_t past) {
    struct past *p = lock(replicas);
    const struct timeline *timeline = timeline_of(&p->timelines, past);
    uint64_t forgotten = timeline ? timeline->forgotten : 0;
    unlock(p);
    return forgotten;
}

bool past_recalls(const struct replicas *replicas, uint32_t index, uint64_t *point, uint64_t *writes) {
    struct dot heir = replicas_heir(replicas, index);
    struct past *p = lock(replicas);
    const struct timeline *timeline = heir.v ? timeline_of(&p->timelines, dot_replica(heir)) : NULL;
    uint32_t at = timeline ? place_of(timeline, dot_counter(heir)) : 0;
    const struct retired *retired = timeline && at < timeline->count ? &timeline->steps[at].retired : NULL;
    bool recalls = retired && vclock_get(&retired->points, index);
    if (recalls) *point = vclock_get(&retired->points, index) - 1, *writes = vclock_get(&retired->writes, index);
    unlock(p);
    return recalls;
}

bool past_has_forgotten(const struct replicas *replicas, uint32_t index) {
    struct dot heir = replicas_heir(replicas, index);
    return heir.v && dot_counter(heir) <= past_forgotten(replicas, dot_replica(heir));
}

enum past_verdict past_judge(const struct replicas *replicas, const struct vclock *v) {
    enum past_verdict verdict = PAST_FITS;
    if (!v->heirs) return verdict;
    struct past *p = lock(replicas);
    VCLOCK_EACH(e, v) {
        if (!replica_is_past(replicas, e->replica)) continue;
        const struct timeline *timeline = timeline_of(&p->timelines, e->replica);
        if (!knows(timeline, e->counter))
            verdict = PAST_UNKNOWN;
        else if (e->counter < timeline->forgotten && verdict == PAST_FITS)
            verdict = PAST_TOO_OLD;
    }
    unlock(p);
    return verdict;
}

/* ------------------------------------------------------------------ messages */

static void write_timeline(const struct replicas *replicas, struct wire_writer *w, const struct timeline *timeline) {
    wire_u64(w, replicas_id(replicas, timeline->past).incarnation);
    wire_u64(w, timeline->forgotten);
    wire_u64(w, timeline->count);
    for (uint32_t s = 0; s < timeline->count; s++) {
        wire_u64(w, timeline->steps[s].number);
        wire_u64(w, timeline->steps[s].retired.points.count);
        VCLOCK_EACH(e, &timeline->steps[s].retired.points) {
            struct replica_id id = replicas_id(replicas, e->replica);
            wire_u64(w, id.node);
            wire_u64(w, id.incarnation);
            wire_u64(w, e->counter);
            wire_u64(w, vclock_get(&timeline->steps[s].retired.writes, e->replica));
        }
    }
}

void past_write(const struct replicas *replicas, struct buf *out) {
    struct wire_writer w;
    struct past *p = lock(replicas);
    struct dot plan = past_plan(replicas);
    wire_init(&w, replicas);
    wire_u64(&w, plan.v ? replicas_id(replicas, dot_replica(plan)).incarnation : 0);
    wire_u64(&w, dot_counter(plan));
    wire_u64(&w, p->timelines.count);
    for (uint32_t i = 0; i < p->timelines.count; i++) write_timeline(replicas, &w, &p->timelines.at[i]);
    unlock(p);
    wire_end(&w, out);
}

static uint64_t read_most(struct wire_reader *r, uint64_t most) {
    uint64_t number = wire_read_u64(r);
    r->bad = r->bad || number > most;
    return r->bad ? 0 : number;
}

static uint32_t intern(struct wire_reader *r, struct replica_id id) {
    uint32_t index = 0;
    r->bad = r->bad || replicas_intern(r->replicas, id, &index) != STATUS_OK;
    return index;
}

static void read_step(struct wire_reader *r, struct timeline *timeline) {
    uint64_t number = read_most(r, DOT_COUNTER_MAX);
    uint64_t count = read_most(r, RETIRED_MAX);
    struct retired retired = {0};
    r->bad = r->bad || number <= last_of(timeline);
    for (; count && !r->bad; count--) {
        struct replica_id id = {.node = wire_read_u64(r)};
        id.incarnation = wire_read_u64(r);
        uint32_t index = intern(r, id);
        vclock_raise(&retired.points, index, wire_read_u64(r));
        vclock_raise(&retired.writes, index, wire_read_u64(r));
    }
    if (!r->bad) add_step(timeline, number, &retired);
    retired_fini(&retired);
}

static void read_timeline(struct wire_reader *r, struct timelines *timelines) {
    struct replica_id id = {PAST_NODE, wire_read_u64(r)};
    r->bad = r->bad || !is_past(id);
    struct timeline *timeline = timeline_make(timelines, intern(r, id));
    forget_up_to(timeline, read_most(r, DOT_COUNTER_MAX));
    for (uint64_t count = read_most(r, STEPS_MAX); count && !r->bad; count--) read_step(r, timeline);
    r->bad = r->bad || !last_of(timeline);
}

/* Two parts of a cluster have each taken steps without the other: of one past, or of two pasts for the same replica. Each has folded the
 * same increments, which would count twice. Returns the step of this node's history that is in conflict, or {0}. */
static struct dot find_fork(const struct replicas *replicas, const struct timelines *ours, const struct timeline *theirs) {
    const struct timeline *same = timeline_of(ours, theirs->past);
    if (same) return knows(same, last_of(theirs)) || knows(theirs, last_of(same)) ? (struct dot){0} : dot_make(same->past, last_of(same));
    for (uint32_t s = 0; s < theirs->count; s++) VCLOCK_EACH(e, &theirs->steps[s].retired.points) {
            struct dot heir = replicas_heir(replicas, e->replica);
            const struct timeline *other = heir.v ? timeline_of(ours, dot_replica(heir)) : NULL;
            if (other) return dot_make(other->past, last_of(other));
        }
    return (struct dot){0};
}

/* If the peer has forgotten all steps that this node knows, they may be from another side of a partition. */
static bool drop_outdated_heirs(struct replicas *replicas, const struct timeline *ours, const struct timeline *theirs) {
    if (!ours || last_of(ours) >= theirs->forgotten) return false;
    for (uint32_t i = 1; i < replicas_count(replicas); i++)
        if (dot_replica(replicas_heir(replicas, i)) == ours->past) replicas_set_heir(replicas, i, (struct dot){0});
    return true;
}

static enum past_relation merge(struct replicas *replicas, const struct timelines *theirs, struct dot plan, enum wire_source source) {
    struct past *p = replicas_past(replicas);
    enum past_relation relation = PAST_MERGED;
    for (uint32_t i = 0; i < theirs->count; i++) {
        struct dot ours = find_fork(replicas, &p->timelines, &theirs->at[i]);
        if (ours.v) return dot_counter(ours) < last_of(&theirs->at[i]) ? PAST_FORKED_BEHIND : PAST_FORKED_AHEAD;
    }
    for (uint32_t i = 0; i < theirs->count; i++) {
        const struct timeline *timeline = &theirs->at[i];
        if (source != WIRE_STORED && drop_outdated_heirs(replicas, timeline_of(&p->timelines, timeline->past), timeline))
            relation = PAST_REPLACED;
        for (uint32_t s = 0; s < timeline->count; s++)
            learn_step(replicas, dot_make(timeline->past, timeline->steps[s].number), &timeline->steps[s].retired);
        if (forget_up_to(timeline_make(&p->timelines, timeline->past), timeline->forgotten)) atomic_fetch_add(&p->changes, 1);
    }
    raise_plan(replicas, plan);
    return relation;
}

static enum past_relation read_history(struct replicas *replicas, struct bytes history, enum wire_source source) {
    struct wire_reader r;
    struct timelines theirs = {0};
    enum past_relation relation = PAST_MALFORMED;
    if (wire_open(&r, history, replicas) != STATUS_OK) return relation;
    struct replica_id planner = {PAST_NODE, wire_read_u64(&r)};
    uint64_t planned = read_most(&r, DOT_COUNTER_MAX);
    struct dot plan = planned && is_past(planner) ? dot_make(intern(&r, planner), planned) : (struct dot){0};
    for (uint64_t count = read_most(&r, history.len); count && !r.bad; count--) read_timeline(&r, &theirs);
    if (!r.bad) {
        struct past *p = lock(replicas);
        relation = merge(replicas, &theirs, plan, source);
        unlock(p);
    }
    timelines_fini(&theirs);
    wire_close(&r);
    return relation;
}

enum past_relation past_read(struct replicas *replicas, struct bytes history) { return read_history(replicas, history, WIRE_PEER); }

/* table := members history length:4 TAG */
static const char TAG[] = "\xc1"
                          "history"; /* msgpack never uses the first byte */
#define TAG_BYTES (sizeof TAG - 1)
#define LENGTH_BYTES 4U

void past_append(const struct replicas *replicas, struct buf *table) {
    uint8_t length[LENGTH_BYTES];
    size_t begun = table->len;
    if (!past_plan(replicas).v) return;
    past_write(replicas, table);
    put_big_endian(length, table->len - begun, LENGTH_BYTES);
    buf_put(table, length, sizeof length);
    buf_put(table, TAG, TAG_BYTES);
}

void past_read_appended(struct replicas *replicas, struct bytes table) {
    if (table.len < LENGTH_BYTES + TAG_BYTES || memcmp(table.data + table.len - TAG_BYTES, TAG, TAG_BYTES) != 0) return;
    size_t end = table.len - LENGTH_BYTES - TAG_BYTES, len = take_big_endian(table.data + end, LENGTH_BYTES);
    if (len <= end) read_history(replicas, bytes_of(table.data + end - len, len), WIRE_STORED);
}
