/* Takes a step (values/past.h) in a shard: the increments of retired replicas are added to one entry of the past.
 *
 *   before   a: 5   b: 2   c: 1           a and b are retired by the step past:1700
 *   after    a: reset   b: reset   c: 1   past: 7, with n = 1700
 *
 * One node does that, and the others pull it like any write. But a reset on another node may be concurrent: it resets `a` and `b`, and the
 * 7 would survive it. So a step is planned first. While a shard lacks the planned step, each reset adds a floor for it, which waits for the
 * entry as floors do. gossip/replication/retire.c makes sure that all resets without that floor have arrived before the step is taken.
 *
 * A step's number is a time, and only generations that began before it are folded. So a plan that is never carried out leaves floors in old
 * counters only. */
#include "lattice/replication/units.h"
#include "lattice/values/past.h"

static bool began_before(const struct increment *i, struct dot step) {
    return increment_live(i) && clock_ms(i->clock) <= (int64_t)dot_counter(step);
}

/* An element whose names are copied, so that it may move in memory. */
struct named {
    struct buf names;
    struct unit unit;
};

static bool find_named(struct shard *shard, struct element_name name, struct handle *handle, struct named *out) {
    struct key *key = shard_key_by_hash(shard, name.key_hash);
    if (!key || !handle_find(shard, key, name.key_hash, name.field_hash, IN_NO_RUN, handle)) return false;
    size_t key_len = key_name(key).len;
    out->names.len = 0;
    buf_reserve(&out->names, 1);
    buf_put_bytes(&out->names, key_name(key));
    if (handle->field) buf_put_bytes(&out->names, field_name(handle->field));
    out->unit = (struct unit){.flags = FLAG_NAMED,
                              .key_hash = name.key_hash,
                              .field_hash = name.field_hash,
                              .key = bytes_of(out->names.data, key_len),
                              .field = bytes_of(out->names.data + key_len, out->names.len - key_len)};
    return true;
}

/* Merges the entries into the element, as if another node had sent them. */
static void join_entries(struct shard *shard, const struct unit *u, const struct increment *entries, size_t count) {
    struct handle handle;
    struct key_ref ref = {u->key, u->key_hash};
    handle_make(shard, ref, shard_key_by_ref(shard, ref), u->field_hash, u->field, &handle);
    bool was_live = key_live(handle.key);
    handle_begin_change(shard, &handle);
    for (size_t i = 0; i < count; i++) handle_join_increment(shard, &handle, &entries[i]);
    handle_end_change(shard, &handle);
    if (was_live && !key_live(handle.key)) removal_suspect(shard, u->key_hash); /* a floor has reset the counter */
    handle_settle(shard, &handle, was_live);
}

void fold_join_entry(struct shard *shard, struct element_name name, const struct increment *entry) {
    struct named named = {0};
    struct handle handle;
    if (find_named(shard, name, &handle, &named)) join_entries(shard, &named.unit, entry, 1);
    buf_fini(&named.names);
}

/* ------------------------------------------------------------------- resets */

void fold_note_reset(struct shard *shard, const struct handle *handle) {
    struct dot plan = past_plan(shard->config.replicas);
    if (!plan.v || dot_counter(plan) <= vclock_get(&shard->context.applied, dot_replica(plan))) return;
    for (uint32_t i = 0; i < handle->element->increment_count; i++) {
        const struct increment *entry = &handle->element->increments[i];
        if (entry->replica == self_of(shard) || !began_before(entry, plan)) continue;
        struct planned_reset reset = {{handle->key_hash, handle->field_hash}, plan};
        buf_put(&replication_of(shard)->planned_resets, &reset, sizeof reset);
        return;
    }
}

void fold_add_floors(struct shard *shard) {
    struct buf *resets = &replication_of(shard)->planned_resets;
    struct planned_reset reset;
    struct named named = {0};
    struct handle handle;
    for (size_t at = 0; at < resets->len; at += sizeof reset) {
        memcpy(&reset, resets->data + at, sizeof reset);
        if (!find_named(shard, reset.name, &handle, &named)) continue;
        const struct increment *folded = element_increment(handle.element, dot_replica(reset.step));
        struct increment floor = {
            .replica = dot_replica(reset.step), .floor_n = dot_counter(reset.step), .floor = folded ? folded->total : 0};
        join_entries(shard, &named.unit, &floor, 1);
    }
    buf_fini(&named.names);
    buf_fini(resets);
}

/* -------------------------------------------------------------------- steps */

struct folding {
    struct dot step;
    struct context after; /* the shard's vector with the step */
    struct buf elements;  /* struct element_name */
};

static bool is_folded(const struct shard *shard, const struct folding *f, const struct increment *i) {
    return replica_is_retired(shard->config.replicas, i->replica) && vclock_get(&f->after.applied, i->replica) == DOT_COUNTER_MAX &&
           began_before(i, f->step);
}

/* A single entry is left unchanged: folding would not make it smaller. */
static void look_for_folds(struct shard *shard, struct handle *handle, void *arg) {
    struct folding *f = arg;
    const struct element *e = handle->element;
    const struct increment *past = element_increment(e, dot_replica(f->step));
    uint32_t count = past && increment_live(past);
    for (uint32_t i = 0; i < e->increment_count; i++) count += is_folded(shard, f, &e->increments[i]);
    struct element_name name = {handle->key_hash, handle->field_hash};
    if (count > 1 && !(past && past->floor_n >= dot_counter(f->step))) buf_put(&f->elements, &name, sizeof name);
}

/* The sum is as new as the newest of its parts, and made under an expiry if all of them were. */
static uint64_t joint_clock(uint64_t a, uint64_t b) { return ((clock_of(a) > clock_of(b) ? a : b) & ~MARK_TIMED) | (a & b & MARK_TIMED); }

static void fold(struct shard *shard, const struct folding *f, const struct element *e, const struct unit *u) {
    const struct increment *before = element_increment(e, dot_replica(f->step));
    struct increment *entries = mem_alloc((e->increment_count + 1) * sizeof *entries);
    struct increment past = before ? *before : (struct increment){.replica = dot_replica(f->step)};
    uint64_t clock = increment_live(&past) ? past.clock : MARK_TIMED;
    __int128 sum = 0;
    size_t count = 0;
    for (const struct increment *i = e->increments; i < e->increments + e->increment_count; i++) {
        if (!is_folded(shard, f, i)) continue;
        sum = fixed_add(sum, increment_value(i));
        clock = joint_clock(clock, i->clock);
        entries[count++] = (struct increment){.replica = i->replica, .floor_n = i->n, .floor = i->total};
    }
    increment_increase(&past, dot_counter(f->step), clock, sum);
    past.clock = clock;
    entries[count++] = past;
    join_entries(shard, u, entries, count);
    shard->paths.counters_folded++;
    mem_free(entries);
}

void shard_take_step(struct shard *shard, struct dot step) {
    shard_assert_held(shard);
    if (dot_counter(step) <= vclock_get(&shard->context.applied, dot_replica(step))) return;
    struct folding f = {.step = step};
    struct element_name name;
    struct named named = {0};
    struct handle handle;
    struct key *key;
    vclock_copy(&f.after.applied, &shard->context.applied);
    vclock_raise(&f.after.applied, dot_replica(step), dot_counter(step));
    vclock_inherit(&f.after.applied, shard->config.replicas);
    for (struct keys_at at = {0}; (key = keys_next(shard, &at));)
        if (key_may_count(key)) key_each_live(shard, key, look_for_folds, &f);
    shard->hooks->folds(shard, true);
    for (size_t at = 0; at < f.elements.len; at += sizeof name) {
        memcpy(&name, f.elements.data + at, sizeof name);
        if (find_named(shard, name, &handle, &named)) fold(shard, &f, handle.element, &named.unit);
    }
    shard->hooks->folds(shard, false);
    /* The replication log has no record of the step. */
    vclock_raise(&replication_of(shard)->forgotten, dot_replica(step), dot_counter(step));
    vclock_inherit(&replication_of(shard)->forgotten, shard->config.replicas);
    shard_join_context(shard, &f.after);
    if (f.elements.len)
        resets_join(shard, &(struct vclock){.at = &(struct vclock_entry){dot_replica(step), dot_counter(step)}, .count = 1});
    context_fini(&f.after);
    buf_fini(&f.elements);
    buf_fini(&named.names);
}

bool fold_is_among(const struct shard *shard, const struct increment *entries, uint32_t count) {
    for (const struct increment *i = entries; i < entries + count; i++)
        if (i->n > vclock_get(&shard->context.applied, i->replica) && replica_is_past(shard->config.replicas, i->replica)) return true;
    return false;
}

void shard_join_context(struct shard *shard, const struct context *other) {
    VCLOCK_EACH(e, other->applied.heirs ? &shard->context.applied : &(struct vclock){0}) {
        if (vclock_get(&other->applied, e->replica) == DOT_COUNTER_MAX) shard->retired_writes += e->counter;
    }
    context_merge(&shard->context, other);
    context_merge_applied(&shard->context, other);
    resets_drop_retired(shard);
}

enum status shard_judge_steps(const struct shard *shard, const struct wire_reader *reader, const struct context *theirs) {
    struct replicas *replicas = shard->config.replicas;
    if (reader->source == WIRE_STORED) {
        past_trust(replicas, &theirs->applied);
        past_trust(replicas, &theirs->prefix);
        return STATUS_OK;
    }
    enum past_verdict verdict = past_judge(replicas, &theirs->applied);
    if (verdict == PAST_UNKNOWN || past_judge(replicas, &theirs->prefix) == PAST_UNKNOWN) return STATUS_ERR_GAP;
    return verdict == PAST_TOO_OLD ? STATUS_ERR_STALE : STATUS_OK;
}
