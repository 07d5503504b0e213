/* Runs the reads of clients on copies, at once or after their fetches. */
#include "lattice/readers.h"
#include "net/clients/session.h"
#include "net/commands/engine/copied.h"
#include "net/commands/engine/fitting.h"
#include "net/commands/engine/gate.h"
#include "net/commands/engine/on_leaf.h"
#include "net/commands/engine/permit.h"
#include "net/leaf/copies/state.h"
#include "net/routing/routing.h"

#define KEY_BYTES_MAX 8192U /* reads of longer names are forwarded */
#define UNLEASED_BYTES_MAX (256U << 10)
#define ASSUMED_LEASE_MS 1000U

/* The commands of a pipeline share one reading of the clocks. */
static inline int64_t time_of(const struct copies *all, const struct call *call) {
    static _Thread_local struct {
        const struct copies *of;
        int64_t mono_us, now_us;
    } last;
    if (last.mono_us == call->mono_us && last.of == all) return last.now_us;
    last.of = all;
    last.mono_us = call->mono_us;
    return last.now_us = age_now_us(all);
}

static inline bool is_readable(const struct copy *c, const struct call *call) {
    return c && copy_has_content(c) && call->now_ms < c->until_ms;
}
static inline bool is_followed(const struct copies *all, const struct copy *c) {
    return c->state == STATE_VALID && !copy_is_silent(all, c);
}

/* A suspect copy is served only while the leaf cannot check it. */
static inline bool is_fresh(const struct copies *all, const struct copy *c, int64_t now_us) {
    if (c->state != STATE_VALID && (c->state == STATE_INVALID || (copies_are_online(all) && !copy_is_silent(all, c)))) return false;
    return !all->is_flushing && copy_is_young(all, c, now_us);
}

/* The member sends only keys that the user may read. */
static inline bool is_permitted(const struct user *user, const struct call *call) {
    const struct command *command = call->command;
    if (!user->selector_count && command->flags & COMMAND_READ && rights_have_command(&user->root, command_right(command))) return true;
    return !permit_check(user, call).denied;
}

static inline bool needs_touch(const struct copy *c) { return c->uses < COPY_USES_MAX || !c->is_read || !c->is_used || c->unpaid; }

static inline void touch(struct copy *c, const struct call *call) {
    if (call->no_touch) return;
    if (c->uses < COPY_USES_MAX && c->content != CONTENT_NONE) c->uses++;
    c->is_read = c->is_used = true;
}

/* Of the gate's steps, a copy needs only that for CLIENT TRACKING. False: the member must answer, and nothing was appended. */
static inline bool run_handler(struct call *call, const struct copy *c, bool is_stale, bool is_leased) {
    size_t before = call->out->len;
    copied_key = (struct copied_key){.version = c->version, .is_copy = true, .is_stale = is_stale, .is_leased = is_leased};
    fitting_begin(call);
    if (call->session->tracking)
        client_caches_read(call, c);
    else
        call->command->handler(call);
    fitting_end(call);
    copied_key.is_copy = false;
    if (copied_key.needs_member) call->out->len = before;
    return !copied_key.needs_member;
}

/* ------------------------------------------------------------ a hit of one key */

static inline bool is_hit(const struct copies *all, const struct copy *c, const struct call *call) {
    return is_readable(c, call) && is_fresh(all, c, time_of(all, call)) && is_permitted(all->tables[call->first_shard].user, call);
}

/* Several threads read a hot key together, as on a member (lattice/readers.h). */
static bool read_shared(struct copies *all, struct call *call, unsigned reader) {
    uint32_t index = call->first_shard;
    struct shard *shard = all->node->shards[index];
    bool exists;
    if (!shard_enter(shard, reader) && !(shard_is_hot(shard, reader, call->first_ref.hash) && node_open(all->node, index, reader)))
        return false;
    const struct copy *c = copy_find(all, index, call->first_ref.hash);
    bool has_run = is_hit(all, c, call) && is_followed(all, c) && !needs_touch(c) && !call->session->tracking &&
                   shard_read_changes_nothing(shard, call->first_ref, call->command->shares == SHARES_ANY, call->now_ms, &exists) &&
                   run_handler(call, c, c->is_marked_stale, false);
    shard_leave(shard, reader);
    return has_run;
}

static bool read_one(struct copies *all, struct call *call) {
    uint32_t index = command_shard_of_one(call);
    unsigned reader = call->session->worker->reader;
    if (reader && read_shared(all, call, reader)) return true;
    shard_lock(all->node->shards[index]);
    struct copy *c = copy_find(all, index, call->first_ref.hash);
    bool has_run = is_hit(all, c, call) && run_handler(call, c, c->is_marked_stale, false);
    if (has_run && needs_touch(c)) touch(c, call);
    if (has_run && c->unpaid) costs_note_read(all, c, call->out->len - resp_guard.start);
    if (has_run && !is_followed(all, c)) lanes_add(&all->stale_hits, 1);
    shard_unlock(all->node->shards[index]);
    return has_run;
}

/* -------------------------------------------------------------------- any read */

static struct copy *copy_of(const struct copies *all, const struct call *call, const struct key_use *use) {
    struct key_ref ref;
    uint32_t shard = use_shard(call, use, &ref);
    return copy_find(all, shard, ref.hash);
}

/* A held read may use a value that was current when the read began, unless the member has since shown its client a later state. */
static bool may_use_outdated(const struct held_read *held) { return held && !held->has_failed && held->keys == 1 && !held->is_behind; }

/* A group may be down before the heartbeats show it as silent. */
static bool may_use_unchecked(const struct copies *all, const struct copy *c, const struct held_read *held) {
    return held && c->is_unreachable && c->state == STATE_SUSPECT && copy_is_young(all, c, held->began_us);
}

/* The copies that one command or transaction reads. Their shards are locked. */
struct snapshot {
    struct copies *all;
    const struct held_read *held; /* may be NULL */
    bool takes_outdated, is_stale;
    uint32_t first_epoch, last_epoch;
    size_t keys;
    struct copy *last;
    struct buf *unpaid; /* of a transaction, for costs_note_keys; else NULL */
};

/* Several copies must have held at one moment. Valid ones do, since all invalidations of a write precede its values. */
static bool snapshot_add(struct snapshot *s, const struct call *call, const struct description *d) {
    const struct copies *all = s->all;
    int64_t began_us = s->held ? s->held->began_us : time_of(all, call);
    for (size_t i = 0; i < d->keys; i++, s->keys++) {
        struct copy *c = s->last = copy_of(all, call, &d->at[i]);
        if (!is_readable(c, call) && !copy_outlasts_expiry(s->all, c, call->now_ms)) return false;
        if (!is_fresh(all, c, began_us) && !s->takes_outdated && !may_use_unchecked(all, c, s->held)) return false;
        if (c->first_epoch > s->first_epoch) s->first_epoch = c->first_epoch;
        if (c->state == STATE_SUSPECT && c->last_epoch < s->last_epoch) s->last_epoch = c->last_epoch;
        s->is_stale |= c->state == STATE_SUSPECT || copy_is_silent(all, c);
        if (!s->held) touch(c, call);
        if (d->keys > 1) c->unpaid = 0; /* its share of the reply is unknown */
        if (c->unpaid && s->unpaid) buf_put(s->unpaid, &(struct paying_key){c->hash, .shard = c->shard}, sizeof(struct paying_key));
    }
    if (!d->keys || d->count > d->keys || (s->keys > 1 && s->first_epoch > s->last_epoch)) return false;
    return is_permitted(all->tables[s->last->shard].user, call);
}

static void count_stale_hit(const struct snapshot *s) {
    if (s->is_stale && !(s->held && s->held->is_miss)) lanes_add(&s->all->stale_hits, 1);
}

/* A read that is forwarded for a lease gets it, or finds it taken. So other reads need not ask, until a fetch tells its end. */
static void assume_lease(const struct copies *all, struct copy *c, const struct call *call) {
    if (!copied_key.lease_ms || !upstream_revision(all->host->upstream)) return;
    c->leased_until_ms = call->now_ms + min_i64(copied_key.lease_ms, ASSUMED_LEASE_MS);
    c->refetches = true;
}

/* While no member can grant a lease, a value is served as if another client had one. */
static bool run_locked(struct copies *all, struct call *call, const struct held_read *held) {
    struct snapshot s = {all, held, may_use_outdated(held), .last_epoch = UINT32_MAX};
    if (!snapshot_add(&s, call, call_description(call))) return false;
    struct copy *c = s.last;
    if (call_is_refresh(call)) return refresh_run(all, c, call);
    bool is_marked = c->is_marked_stale && !c->is_only_leased;
    bool has_run =
        run_handler(call, c, is_marked, call->now_ms < c->leased_until_ms) || (s.is_stale && run_handler(call, c, is_marked, true));
    if (call->command->flags & COMMAND_WRITE) c->needed_member = !has_run;
    if (has_run && c->unpaid) costs_note_read(all, c, call->out->len - resp_guard.start);
    if (has_run) count_stale_hit(&s);
    if (!has_run && held) assume_lease(all, c, call);
    return has_run;
}

static bool may_run_queued(void *snapshot, const struct call *calls, size_t count) {
    bool may = true;
    for (const struct call *call = calls; may && call < calls + count; call++) {
        struct description d = {.made = false};
        if (command_on_leaf(call->command) != ON_LEAF_COPY) continue;
        description_make(call, &d);
        may = snapshot_add(snapshot, call, &d);
        description_fini(&d);
    }
    return may;
}

static bool read_queued(struct copies *all, struct call *exec, const struct held_read *held) {
    struct buf unpaid = {0};
    size_t before = exec->out->len;
    struct snapshot s = {all, held, .last_epoch = UINT32_MAX, .unpaid = &unpaid};
    copied_exec = (struct copied_exec){may_run_queued, &s};
    gate_run(exec);
    copied_exec = (struct copied_exec){0};
    costs_note_keys(all, &unpaid, exec->out->len - before);
    if (exec->session->transaction) return false;
    if (exec->session->tracking) all->client_caches.has_grown = true;
    count_stale_hit(&s);
    return true;
}

static __attribute__((noinline)) bool read_any(struct copies *all, struct call *call, const struct held_read *held) {
    struct description d;
    struct command_locks locks;
    if (call->command->flags & COMMAND_EXECUTES) return read_queued(all, call, held);
    d.made = false;
    call->description = &d;
    bool is_locked = command_lock_one(call, &locks), has_run = is_locked && run_locked(all, call, held);
    if (is_locked) command_unlock(call, &locks);
    description_fini(&d);
    call->description = NULL;
    return has_run;
}

static bool answer(void *state, struct call *call) {
    struct copies *all = state;
    if (!(call->command->shares ? read_one(all, call) : read_any(all, call, NULL))) return false;
    lanes_add(&all->hits, 1);
    return true;
}

/* ------------------------------------------------------------------ held reads */

static bool may_copy(const struct copies *all, uint32_t shard, struct bytes key) {
    return key.len <= KEY_BYTES_MAX && fetches_have_room(all) && age_limit_ms(all->tables[shard].stale_rules, key);
}

/* Only the member grants a lease, so a read that may need one is forwarded beside its fetch. If the member has a fresh value, that
 * travels twice. So this pauses while such reads keep finding one. */
static bool expects_lease(const struct copies *all, const struct copy *c, const struct call *call) {
    bool may_hold = c->content == CONTENT_VALUE && c->state != STATE_INVALID && !c->is_marked_stale && call->now_ms < c->until_ms;
    return !may_hold && all->unleased_bytes < UNLEASED_BYTES_MAX;
}

/* A lease invalidates a stale copy, but leaves its value. */
static bool may_be_leased(const struct copy *c, const struct call *call) {
    return is_readable(c, call) && (c->is_marked_stale || call->now_ms < c->leased_until_ms);
}

/* False: the read must be forwarded. It does not wait for a fetch that is unlikely to help, so it takes one round trip. */
static bool want_copy(struct copies *all, struct copy *c, const struct call *call, struct held_read *held) {
    touch(c, call);
    if (c->unpaid && c->content == CONTENT_UNCOPIED) costs_note_read(all, c, 0);
    bool is_first = !c->fetch, may_lease = call->command->flags & COMMAND_WRITE && !call_is_refresh(call);
    held->may_need_member |= may_lease || (c->is_marked_stale && call->command->as && !call->command->shares);
    bool lasts = call->now_ms < c->until_ms || copy_outlasts_expiry(all, c, call->now_ms);
    if (lasts && is_fresh(all, c, held->began_us)) return copy_has_content(c);
    if (is_first && may_copy(all, c->shard, copy_shown_name(c))) fetches_begin(all, c, FETCH_PLAIN);
    if (!c->fetch || c->content == CONTENT_UNCOPIED) return false;
    c->fetch->is_for_lease |= may_lease;
    if (may_lease && !may_be_leased(c, call) && (c->needed_member || (is_first && expects_lease(all, c, call)))) return false;
    fetch_await(all, c->fetch, held);
    return true;
}

/* A key of a read, whose shard is locked. */
struct read_key {
    struct copies *all;
    const struct call *call;
    struct copy *copy; /* may be NULL */
    struct key_ref ref;
    uint32_t shard;
};

/* Returns true if all visits do. */
static bool visit_keys(struct copies *all, const struct call *call, bool (*visit)(struct read_key *k, struct held_read *held),
                       struct held_read *held) {
    bool is_true = true;
    for (struct call_walk w = call_walk(call); call_walk_next(&w);) {
        struct description d = {.made = false};
        description_make(&w.call, &d);
        for (size_t i = 0; i < d.keys; i++) {
            struct read_key k = {all, .call = &w.call};
            k.shard = use_shard(k.call, &d.at[i], &k.ref);
            copies_lock(all, k.shard);
            k.copy = copy_find(all, k.shard, k.ref.hash);
            is_true &= visit(&k, held);
            copies_unlock(all, k.shard);
        }
        description_fini(&d);
    }
    return is_true;
}

static bool want_key(struct read_key *k, struct held_read *held) {
    if (!k->copy && may_copy(k->all, k->shard, database_shown(k->ref.name))) k->copy = copy_add(k->all, k->shard, k->ref);
    return k->copy && want_copy(k->all, k->copy, k->call, held);
}

/* While a read waits, its valid copies may change. Their new values then come in the same round trip. */
static bool want_if_changed(struct read_key *k, struct held_read *held) {
    struct copy *c = k->copy;
    if (held->count == held->keys || !is_readable(c, k->call) || !is_followed(k->all, c)) return false;
    if (!c->fetch && fetches_have_spare_room(k->all)) fetches_begin(k->all, c, FETCH_IF_CHANGED);
    if (c->fetch && c->fetch->kind == FETCH_IF_CHANGED) fetch_await(k->all, c->fetch, held);
    return true;
}

static bool has_leased_value(struct read_key *k, struct held_read *held) {
    (void)held;
    return may_be_leased(k->copy, k->call);
}

static bool want_if_invalid(struct read_key *k, struct held_read *held) {
    return k->copy && k->copy->state == STATE_INVALID && want_key(k, held);
}

/* A forwarded write would have ended the copy. */
static bool has_valid_value(struct read_key *k, struct held_read *held) {
    (void)held;
    return k->copy && k->copy->content == CONTENT_VALUE && k->copy->state == STATE_VALID;
}

static void release(void *state, void *handle) {
    struct held_read *held = handle;
    if (held->count) fetches_leave(state, held);
    mem_free(held);
}

static void count_miss(struct copies *all) {
    atomic_fetch_add(&all->counts.misses, 1);
    if (upstream_stage(all->host->upstream) == UPSTREAM_OFFLINE) atomic_fetch_add(&all->counts.refusals, 1);
}

/* Only the handler can tell whether a call such as mg needs the member. In its turn, that would take a second round trip. */
static bool passes_dry_run(struct copies *all, const struct call *call, const struct held_read *held) {
    struct buf reply = {0};
    struct call dry = *call;
    dry.out = &reply;
    bool has_run = read_any(all, &dry, held);
    buf_fini(&reply);
    return has_run;
}

/* 0: copies cannot answer the call. */
static size_t count_keys(const struct copies *all, const struct call *call) {
    size_t keys = 0;
    for (struct call_walk w = call_walk(call); call_walk_next(&w);) {
        struct description d = {.made = false};
        description_make(&w.call, &d);
        description_fini(&d);
        if (!d.keys || d.count > d.keys || !copies_user_may(all, &w.call)) return 0;
        keys += d.keys;
    }
    return keys;
}

static void *hold(void *state, struct call *call, bool is_behind, bool is_written) {
    struct copies *all = state;
    size_t keys = count_keys(all, call);
    if (!keys || (is_written && !visit_keys(all, call, has_valid_value, NULL))) return NULL;
    struct held_read *held = mem_alloc(sizeof *held + keys * sizeof *held->waiters);
    *held = (struct held_read){.session = call->session, .began_us = time_of(all, call), .is_behind = is_behind, .keys = keys};
    bool will_have = visit_keys(all, call, want_key, held) && (held->count || !held->may_need_member || passes_dry_run(all, call, held));
    held->is_miss = held->count || !will_have;
    if (will_have && keys > 1 && (held->is_miss || routing_has_pending(call->session))) visit_keys(all, call, want_if_changed, held);
    if (held->is_miss || held->count) fetches_flush(all);
    if (held->is_miss) count_miss(all);
    if (will_have) return held;
    release(all, held);
    return NULL;
}

static bool stays(void *state, void *handle, struct call *call) {
    struct held_read *held = handle;
    if (held->is_miss && !visit_keys(state, call, has_leased_value, held)) return false;
    held->is_behind = true;
    if (!held->count) visit_keys(state, call, want_if_changed, held);
    fetches_flush(state);
    return true;
}

/* An earlier read of the batch may have got the lease. The fetch then brings no value, but each forwarded read would. */
static bool awaits_leased_copy(struct copies *all, const struct call *call, struct held_read *held) {
    fetches_leave(all, held);
    held->count = 0;
    held->is_miss = true;
    bool waits = visit_keys(all, call, want_if_invalid, held);
    fetches_flush(all);
    return waits;
}

static enum local_outcome resume(void *state, void *handle, struct call *call) {
    struct copies *all = state;
    struct held_read *held = handle;
    if (held->open) return LOCAL_WAITS;
    if (read_any(all, call, held)) {
        if (!held->is_miss) lanes_add(&all->hits, 1);
        return LOCAL_ANSWERED;
    }
    if (held->is_miss) return LOCAL_FORWARD;
    count_miss(all);
    if (!held->is_behind || !visit_keys(all, call, has_leased_value, held)) return LOCAL_FORWARD;
    return awaits_leased_copy(all, call, held) ? LOCAL_WAITS : LOCAL_LEASES;
}

static bool prefetch(void *state, const struct call *call, const struct key_use *use) {
    struct copies *all = state;
    struct key_ref ref;
    if (!fetches_have_spare_room(all) || !copies_user_may(all, call)) return false;
    uint32_t shard = use_shard(call, use, &ref);
    copies_lock(all, shard);
    struct copy *c = copy_find(all, shard, ref.hash);
    bool has_it = c && (c->fetch || (call->now_ms < c->until_ms && is_fresh(all, c, time_of(all, call))));
    bool begins = !has_it && may_copy(all, shard, call->argv[use->at]) && (c || (c = copy_add(all, shard, ref)));
    if (begins) fetches_begin(all, c, FETCH_PLAIN);
    copies_unlock(all, shard);
    if (begins) fetches_flush(all);
    return begins;
}

const struct local_commands copies_commands = {.answer = answer,
                                               .hold = hold,
                                               .stays = stays,
                                               .resume = resume,
                                               .release = release,
                                               .prefetch = prefetch,
                                               .forwards = copies_note_forwarded,
                                               .refuses = copies_note_refused};
