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
struct line {
    uint32_t past;
    uint64_t forgotten;
    struct step *steps;
    uint32_t count;
};

struct lines {
    struct line *at;
    uint32_t count;
};

struct past {
    pthread_mutex_t lock;
    struct lines lines;
    uint32_t self;
    atomic_bool self_retired;
    _Atomic uint64_t plan, changes;
};

/* -------------------------------------------------------------------- timelines */

void retired_fini(struct retired *retired) {
    vclock_fini(&retired->points);
    vclock_fini(&retired->writes);
}

static void lines_fini(struct lines *lines) {
    for (struct line *line = lines->at; line && line < lines->at + lines->count; line++) {
        for (uint32_t i = 0; i < line->count; i++) retired_fini(&line->steps[i].retired);
        mem_free(line->steps);
    }
    mem_free(lines->at);
    *lines = (struct lines){0};
}

static struct line *line_of(const struct lines *lines, uint32_t past) {
    for (uint32_t i = 0; i < lines->count; i++)
        if (lines->at[i].past == past) return &lines->at[i];
    return NULL;
}

static struct line *line_make(struct lines *lines, uint32_t past) {
    struct line *line = line_of(lines, past);
    if (line) return line;
    lines->at = mem_realloc(lines->at, (lines->count + 1) * sizeof *lines->at);
    lines->at[lines->count] = (struct line){.past = past};
    return &lines->at[lines->count++];
}

static uint64_t last_of(const struct line *line) { return line->count ? line->steps[line->count - 1].number : line->forgotten; }

static uint32_t place_of(const struct line *line, uint64_t number) {
    uint32_t at = line->count;
    while (at && line->steps[at - 1].number >= number) at--;
    return at;
}

static bool knows(const struct line *line, uint64_t number) {
    if (!line) return false;
    uint32_t at = place_of(line, number);
    return number <= line->forgotten || (at < line->count && line->steps[at].number == number);
}

/* True if the timeline has changed. A step that was learned from a stored vector has no replicas yet. */
static bool add_step(struct line *line, uint64_t number, const struct retired *retired) {
    uint32_t at = place_of(line, number);
    bool known = at < line->count && line->steps[at].number == number;
    if (number <= line->forgotten || (known && line->steps[at].retired.points.count >= retired->points.count)) return false;
    if (!known) {
        line->steps = mem_realloc(line->steps, (line->count + 1) * sizeof *line->steps);
        memmove(line->steps + at + 1, line->steps + at, (line->count++ - at) * sizeof *line->steps);
        line->steps[at] = (struct step){.number = number};
    }
    vclock_join(&line->steps[at].retired.points, &retired->points);
    vclock_join(&line->steps[at].retired.writes, &retired->writes);
    return true;
}

static bool forget_up_to(struct line *line, uint64_t number) {
    if (number <= line->forgotten) return false;
    uint32_t gone = place_of(line, number + 1);
    for (uint32_t i = 0; i < gone; i++) retired_fini(&line->steps[i].retired);
    line->count -= gone;
    if (gone) memmove(line->steps, line->steps + gone, line->count * sizeof *line->steps);
    line->forgotten = number;
    return true;
}

/* ------------------------------------------------------------------- changes */

struct past *past_new(void) {
    struct past *p = mem_zero(1, sizeof *p);
    lock_init(&p->lock, LOCK_PAST);
    return p;
}

void past_free(struct past *p) {
    lines_fini(&p->lines);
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
    if (add_step(line_make(&p->lines, dot_replica(step)), dot_counter(step), retired)) atomic_fetch_add(&p->changes, 1);
    raise_plan(replicas, step);
}

void past_set_self(struct replicas *replicas, uint32_t self) {
    struct past *p = lock(replicas);
    p->self = self;
    atomic_store(&p->self_retired, false);
    unlock(p);
}

bool past_has_retired_self(const struct replicas *replicas) { return atomic_load(&replicas_past(replicas)->self_retired); }

void past_start_over(struct replicas *replicas, uint32_t self) {
    struct past *p = lock(replicas);
    lines_fini(&p->lines);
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
    struct line *line = line_make(&p->lines, dot_replica(step));
    uint32_t at = line->count;
    for (uint32_t kept = 0; at && (kept += line->steps[at - 1].retired.points.count + 1) <= keep;) at--;
    if (at && at < line->count) forget_up_to(line, line->steps[at - 1].number);
    unlock(p);
}

void past_hear_heir(struct replicas *replicas, uint32_t index, struct dot heir, enum wire_source source) {
    if (replicas_heir(replicas, index).v) return;
    struct past *p = lock(replicas);
    const struct line *line = line_of(&p->lines, dot_replica(heir));
    bool counts = knows(line, dot_counter(heir)) && (source == WIRE_PEER || dot_counter(heir) > line->forgotten);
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
    for (const struct line *line = p->lines.at; line && line < p->lines.at + p->lines.count; line++) {
        sum += hash_dot(replicas, line->past, line->forgotten, UINT64_MAX - 1);
        for (uint32_t s = 0; s < line->count; s++)
            sum += hash_dot(replicas, line->past, line->steps[s].number, line->steps[s].retired.points.count);
    }
    unlock(p);
    return plan.v ? sum | 1 : 0;
}

struct dot past_last(const struct replicas *replicas) {
    struct past *p = lock(replicas);
    struct dot last = {0};
    for (uint32_t i = 0; i < p->lines.count; i++) {
        const struct line *line = &p->lines.at[i];
        if (!last.v || replica_id_compare(replicas_id(replicas, line->past), replicas_id(replicas, dot_replica(last))) < 0)
            last = dot_make(line->past, last_of(line));
    }
    unlock(p);
    return last;
}

uint64_t past_forgotten(const struct replicas *replicas, uint32_t past) {
    struct past *p = lock(replicas);
    const struct line *line = line_of(&p->lines, past);
    uint64_t forgotten = line ? line->forgotten : 0;
    unlock(p);
    return forgotten;
}

bool past_recalls(const struct replicas *replicas, uint32_t index, uint64_t *point, uint64_t *writes) {
    struct dot heir = replicas_heir(replicas, index);
    struct past *p = lock(replicas);
    const struct line *line = heir.v ? line_of(&p->lines, dot_replica(heir)) : NULL;
    uint32_t at = line ? place_of(line, dot_counter(heir)) : 0;
    const struct retired *retired = line && at < line->count ? &line->steps[at].retired : NULL;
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
        const struct line *line = line_of(&p->lines, e->replica);
        if (!knows(line, e->counter))
            verdict = PAST_UNKNOWN;
        else if (e->counter < line->forgotten && verdict == PAST_FITS)
            verdict = PAST_TOO_OLD;
    }
    unlock(p);
    return verdict;
}

/* ------------------------------------------------------------------ messages */

static void write_line(const struct replicas *replicas, struct wire_writer *w, const struct line *line) {
    wire_u64(w, replicas_id(replicas, line->past).incarnation);
    wire_u64(w, line->forgotten);
    wire_u64(w, line->count);
    for (uint32_t s = 0; s < line->count; s++) {
        wire_u64(w, line->steps[s].number);
        wire_u64(w, line->steps[s].retired.points.count);
        VCLOCK_EACH(e, &line->steps[s].retired.points) {
            struct replica_id id = replicas_id(replicas, e->replica);
            wire_u64(w, id.node);
            wire_u64(w, id.incarnation);
            wire_u64(w, e->counter);
            wire_u64(w, vclock_get(&line->steps[s].retired.writes, e->replica));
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
    wire_u64(&w, p->lines.count);
    for (uint32_t i = 0; i < p->lines.count; i++) write_line(replicas, &w, &p->lines.at[i]);
    unlock(p);
    wire_finish(&w, out);
    wire_fini(&w);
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

static void read_step(struct wire_reader *r, struct line *line) {
    uint64_t number = read_most(r, DOT_COUNTER_MAX);
    uint64_t count = read_most(r, RETIRED_MAX);
    struct retired retired = {0};
    r->bad = r->bad || number <= last_of(line);
    for (; count && !r->bad; count--) {
        struct replica_id id = {.node = wire_read_u64(r)};
        id.incarnation = wire_read_u64(r);
        uint32_t index = intern(r, id);
        vclock_raise(&retired.points, index, wire_read_u64(r));
        vclock_raise(&retired.writes, index, wire_read_u64(r));
    }
    if (!r->bad) add_step(line, number, &retired);
    retired_fini(&retired);
}

static void read_line(struct wire_reader *r, struct lines *lines) {
    struct replica_id id = {PAST_NODE, wire_read_u64(r)};
    r->bad = r->bad || !is_past(id);
    struct line *line = line_make(lines, intern(r, id));
    forget_up_to(line, read_most(r, DOT_COUNTER_MAX));
    for (uint64_t count = read_most(r, STEPS_MAX); count && !r->bad; count--) read_step(r, line);
    r->bad = r->bad || !last_of(line);
}

/* Two parts of a cluster have each taken steps without the other: of one past, or of two pasts for the same replica. Each has folded the
 * same increments, which would count twice. Returns the step of this node's history that is in conflict, or {0}. */
static struct dot find_fork(const struct replicas *replicas, const struct lines *ours, const struct line *theirs) {
    const struct line *same = line_of(ours, theirs->past);
    if (same) return knows(same, last_of(theirs)) || knows(theirs, last_of(same)) ? (struct dot){0} : dot_make(same->past, last_of(same));
    for (uint32_t s = 0; s < theirs->count; s++) VCLOCK_EACH(e, &theirs->steps[s].retired.points) {
            struct dot heir = replicas_heir(replicas, e->replica);
            const struct line *other = heir.v ? line_of(ours, dot_replica(heir)) : NULL;
            if (other) return dot_make(other->past, last_of(other));
        }
    return (struct dot){0};
}

/* If the peer has forgotten all steps that this node knows, they may be from another side of a partition. */
static bool drop_outdated_heirs(struct replicas *replicas, const struct line *ours, const struct line *theirs) {
    if (!ours || last_of(ours) >= theirs->forgotten) return false;
    for (uint32_t i = 1; i < replicas_count(replicas); i++)
        if (dot_replica(replicas_heir(replicas, i)) == ours->past) replicas_set_heir(replicas, i, (struct dot){0});
    return true;
}

static enum past_relation merge(struct replicas *replicas, const struct lines *theirs, struct dot plan, enum wire_source source) {
    struct past *p = replicas_past(replicas);
    enum past_relation relation = PAST_MERGED;
    for (uint32_t i = 0; i < theirs->count; i++) {
        struct dot ours = find_fork(replicas, &p->lines, &theirs->at[i]);
        if (ours.v) return dot_counter(ours) < last_of(&theirs->at[i]) ? PAST_FORKED_BEHIND : PAST_FORKED_AHEAD;
    }
    for (uint32_t i = 0; i < theirs->count; i++) {
        const struct line *line = &theirs->at[i];
        if (source != WIRE_STORED && drop_outdated_heirs(replicas, line_of(&p->lines, line->past), line)) relation = PAST_REPLACED;
        for (uint32_t s = 0; s < line->count; s++)
            learn_step(replicas, dot_make(line->past, line->steps[s].number), &line->steps[s].retired);
        if (forget_up_to(line_make(&p->lines, line->past), line->forgotten)) atomic_fetch_add(&p->changes, 1);
    }
    raise_plan(replicas, plan);
    return relation;
}

static enum past_relation read_history(struct replicas *replicas, struct bytes history, enum wire_source source) {
    struct wire_reader r;
    struct lines theirs = {0};
    enum past_relation relation = PAST_MALFORMED;
    if (wire_open(&r, history, replicas) != STATUS_OK) return relation;
    struct replica_id planner = {PAST_NODE, wire_read_u64(&r)};
    uint64_t planned = read_most(&r, DOT_COUNTER_MAX);
    struct dot plan = planned && is_past(planner) ? dot_make(intern(&r, planner), planned) : (struct dot){0};
    for (uint64_t count = read_most(&r, history.len); count && !r.bad; count--) read_line(&r, &theirs);
    if (!r.bad) {
        struct past *p = lock(replicas);
        relation = merge(replicas, &theirs, plan, source);
        unlock(p);
    }
    lines_fini(&theirs);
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
