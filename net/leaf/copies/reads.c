/* Runs the reads of clients on copies. */
#include "lattice/access/readers.h"
#include "net/clients/session.h"
#include "net/engine/reply_limit.h"
#include "net/engine/gate.h"
#include "net/engine/on_leaf.h"
#include "net/engine/permit.h"
#include "net/leaf/copies/reads.h"

#define ASSUMED_LEASE_MS 1000U

/* The member sends only keys that the user may read. */
static inline bool is_permitted(const struct user *user, const struct call *call) {
    const struct command *command = call->command;
    if (!user->selector_count && command->flags & COMMAND_READ && rights_have_command(&user->root, command_right(command))) return true;
    return !permit_check(user, call).denied;
}

static inline bool needs_touch(const struct copy *c) { return c->uses < COPY_USES_MAX || !c->is_read || !c->is_used || c->unpaid; }

/* Of the gate's steps, a copy needs only that for CLIENT TRACKING. False: the member must answer, and nothing was appended. */
static inline bool run_handler(struct call *call, const struct copy *c, bool is_stale, bool is_leased) {
    size_t before = call->out->len;
    copied_key = (struct copied_key){.version = c->version, .is_copy = true, .is_stale = is_stale, .is_leased = is_leased};
    reply_limit_begin(call);
    if (call->session->tracking)
        client_caches_read(call, c);
    else
        call->command->handler(call);
    reply_limit_end(call);
    copied_key.is_copy = false;
    if (copied_key.needs_member) call->out->len = before;
    return !copied_key.needs_member;
}

/* ------------------------------------------------------------ a hit of one key */

static inline bool is_hit(const struct copies *all, const struct copy *c, const struct call *call) {
    return is_readable(c, call) && is_fresh(all, c, time_of(all, call)) && is_permitted(all->tables[call->first_shard].user, call);
}

/* Several threads read a hot key together, as on a member (lattice/access/readers.h). */
static bool read_shared(struct copies *all, struct call *call, unsigned reader) {
    uint32_t index = call->first_shard;
    struct shard *shard = all->node->shards[index];
    bool exists;
    if (!shard_try_begin_read(shard, reader) && !(shard_is_hot(shard, reader, call->first_ref.hash) && node_open(all->node, index, reader)))
        return false;
    const struct copy *c = copy_find(all, index, call->first_ref.hash);
    bool has_run = is_hit(all, c, call) && is_followed(all, c) && !needs_touch(c) && !call->session->tracking &&
                   shard_read_changes_nothing(shard, call->first_ref, call->command->shares == SHARES_ANY, call->now_ms, &exists) &&
                   run_handler(call, c, c->is_marked_stale, false);
    shard_end_read(shard, reader);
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
    struct buf *unpaid; /* a transaction's keys, for costs_note_keys; else NULL */
};

/* The copies must all have been current at one moment. Valid copies are, since all invalidations of a write precede its values. */
static bool snapshot_add(struct snapshot *s, const struct call *call, const struct description *d) {
    const struct copies *all = s->all;
    int64_t began_us = s->held ? s->held->began_us : time_of(all, call);
    for (size_t i = 0; i < d->keys; i++, s->keys++) {
        struct copy *c = s->last = copy_of(all, call, &d->at[i]);
        if (!c || (!is_readable(c, call) && !copy_outlasts_expiry(s->all, c, call->now_ms))) return false;
        if (!is_fresh(all, c, began_us) && !s->takes_outdated && !may_use_unchecked(all, c, s->held)) return false;
        if (c->first_epoch > s->first_epoch) s->first_epoch = c->first_epoch;
        if (c->state == STATE_SUSPECT && c->last_epoch < s->last_epoch) s->last_epoch = c->last_epoch;
        s->is_stale |= c->state == STATE_SUSPECT || copy_is_silent(all, c);
        if (!s->held) touch(c, call);
        if (d->keys > 1) c->unpaid = 0; /* the key's share of the reply is unknown */
        if (c->unpaid && s->unpaid) buf_put(s->unpaid, &(struct paying_key){c->hash, .shard = c->shard}, sizeof(struct paying_key));
    }
    if (!d->keys || d->count > d->keys || (s->keys > 1 && s->first_epoch > s->last_epoch)) return false;
    return is_permitted(all->tables[s->last->shard].user, call);
}

static void count_stale_hit(const struct snapshot *s) {
    if (s->is_stale && !(s->held && s->held->is_miss)) lanes_add(&s->all->stale_hits, 1);
}

/* A read that is forwarded for a lease gets it, or finds it taken. So other reads need not ask until a fetch reports the lease's end. */
static void assume_lease(struct copy *c, const struct call *call) {
    if (!copied_key.lease_ms) return;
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
    if (!has_run && held) assume_lease(c, call);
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

__attribute__((noinline)) bool reads_run(struct copies *all, struct call *call, const struct held_read *held) {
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

bool reads_answer(void *state, struct call *call) {
    struct copies *all = state;
    if (!(call->command->shares ? read_one(all, call) : reads_run(all, call, NULL))) return false;
    lanes_add(&all->hits, 1);
    return true;
}
