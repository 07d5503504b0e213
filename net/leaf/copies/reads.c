/* Runs the reads of clients on copies, at once or after their fetches. */
#include "lattice/readers.h"
#include "net/clients/session.h"
#include "net/commands/engine/copied.h"
#include "net/commands/engine/fitting.h"
#include "net/commands/engine/permit.h"
#include "net/leaf/copies/state.h"
#include "net/routing/routing.h"

#define KEY_BYTES_MAX 8192U /* reads of longer names are forwarded */
#define UNLEASED_BYTES_MAX (256U << 10)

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

static inline bool needs_touch(const struct copy *c) { return c->uses < COPY_USES_MAX || !c->is_read || !c->is_used; }

static inline void touch(struct copy *c, const struct call *call) {
    if (call->no_touch) return;
    if (c->uses < COPY_USES_MAX && c->content != CONTENT_NONE) c->uses++;
    c->is_read = c->is_used = true;
}

/* Of the gate's steps, a copy needs only that for CLIENT TRACKING. False: the member must answer, and nothing was appended. */
static inline bool run_handler(struct call *call, const struct copy *c) {
    size_t before = call->out->len;
    copied_key = (struct copied_key){.version = c->version, .is_copy = true, .is_stale = c->is_marked_stale};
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
                   run_handler(call, c);
    shard_leave(shard, reader);
    return has_run;
}

static bool read_one(struct copies *all, struct call *call) {
    uint32_t index = command_shard_of_one(call);
    unsigned reader = call->session->worker->reader;
    if (reader && read_shared(all, call, reader)) return true;
    shard_lock(all->node->shards[index]);
    struct copy *c = copy_find(all, index, call->first_ref.hash);
    bool has_run = is_hit(all, c, call) && run_handler(call, c);
    if (has_run && needs_touch(c)) touch(c, call);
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
static bool may_use_outdated(const struct held_read *held, const struct description *d) {
    return held && !held->has_failed && d->keys == 1 && !held->is_behind;
}

/* A group may be down before the heartbeats show it as silent. */
static bool may_use_unchecked(const struct copies *all, const struct copy *c, const struct held_read *held) {
    return held && c->is_unreachable && c->state == STATE_SUSPECT && copy_is_young(all, c, held->began_us);
}

/* Several copies must have held at one moment. Valid ones do, since all invalidations of a write precede its values. */
static bool run_locked(struct copies *all, struct call *call, const struct held_read *held) {
    const struct description *d = call_description(call);
    int64_t began_us = held ? held->began_us : time_of(all, call);
    uint32_t first_epoch = 0, last_epoch = UINT32_MAX;
    bool is_stale = false;
    struct copy *c = NULL;
    for (size_t i = 0; i < d->keys; i++) {
        c = copy_of(all, call, &d->at[i]);
        if (!is_readable(c, call)) return false;
        if (!is_fresh(all, c, began_us) && !may_use_outdated(held, d) && !may_use_unchecked(all, c, held)) return false;
        if (c->first_epoch > first_epoch) first_epoch = c->first_epoch;
        if (c->state == STATE_SUSPECT && c->last_epoch < last_epoch) last_epoch = c->last_epoch;
        is_stale |= c->state == STATE_SUSPECT || copy_is_silent(all, c);
        if (!held) touch(c, call);
    }
    if (!c || d->count > d->keys || (d->keys > 1 && first_epoch > last_epoch)) return false;
    bool has_run = is_permitted(all->tables[c->shard].user, call) && run_handler(call, c);
    if (call->command->flags & COMMAND_WRITE) c->needed_member = !has_run;
    if (has_run && is_stale && !(held && held->is_miss)) lanes_add(&all->stale_hits, 1);
    return has_run;
}

static __attribute__((noinline)) bool read_any(struct copies *all, struct call *call, const struct held_read *held) {
    struct description d;
    struct command_locks locks;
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

/* False: the read must be forwarded. It does not wait for a fetch that is unlikely to help, so it takes one round trip. */
static bool want_copy(struct copies *all, struct copy *c, const struct call *call, struct held_read *held) {
    touch(c, call);
    if (call->now_ms < c->until_ms && is_fresh(all, c, held->began_us)) return copy_has_content(c);
    bool is_first = !c->fetch, may_lease = call->command->flags & COMMAND_WRITE;
    if (is_first && may_copy(all, c->shard, copy_shown_name(c))) fetches_begin(all, c, FETCH_PLAIN);
    if (!c->fetch || c->content == CONTENT_UNCOPIED) return false;
    c->fetch->is_for_lease |= may_lease;
    if (may_lease && (c->needed_member || (is_first && expects_lease(all, c, call)))) return false;
    fetch_await(all, c->fetch, held);
    return true;
}

static bool want_key(struct copies *all, const struct call *call, const struct key_use *use, struct held_read *held) {
    struct key_ref ref;
    uint32_t shard = use_shard(call, use, &ref);
    copies_lock(all, shard);
    struct copy *c = copy_find(all, shard, ref.hash);
    if (!c && may_copy(all, shard, call->argv[use->at])) c = copy_add(all, shard, ref);
    bool will_have = c && want_copy(all, c, call, held);
    copies_unlock(all, shard);
    return will_have;
}

/* While a read of several keys waits, its valid copies may change. Their new values then come in the same round trip. */
static void want_if_changed(struct copies *all, const struct call *call, const struct key_use *use, struct held_read *held) {
    struct key_ref ref;
    uint32_t shard = use_shard(call, use, &ref);
    copies_lock(all, shard);
    struct copy *c = copy_find(all, shard, ref.hash);
    if (is_readable(c, call) && is_followed(all, c)) {
        if (!c->fetch && fetches_have_spare_room(all)) fetches_begin(all, c, FETCH_IF_CHANGED);
        if (c->fetch && c->fetch->kind == FETCH_IF_CHANGED) fetch_await(all, c->fetch, held);
    }
    copies_unlock(all, shard);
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

static struct held_read *hold_keys(struct copies *all, const struct call *call, const struct description *d) {
    struct held_read *held = mem_alloc(sizeof *held + d->keys * sizeof *held->waiters);
    bool will_have = true;
    *held = (struct held_read){.session = call->session, .began_us = time_of(all, call)};
    for (size_t i = 0; i < d->keys; i++) will_have &= want_key(all, call, &d->at[i], held);
    held->is_miss = held->count || !will_have;
    if (will_have && d->keys > 1 && (held->is_miss || routing_has_pending(call->session)))
        for (size_t i = 0; i < d->keys && held->count < d->keys; i++) want_if_changed(all, call, &d->at[i], held);
    if (held->is_miss || held->count) fetches_flush(all);
    if (held->is_miss) count_miss(all);
    if (will_have) return held;
    release(all, held);
    return NULL;
}

static void *hold(void *state, struct call *call, bool is_behind) {
    struct description d = {.made = false};
    description_make(call, &d);
    struct held_read *held = d.keys && d.count == d.keys && copies_user_may(state, call) ? hold_keys(state, call, &d) : NULL;
    if (held) held->is_behind = is_behind;
    description_fini(&d);
    return held;
}

static enum local_outcome resume(void *state, void *handle, struct call *call) {
    struct copies *all = state;
    const struct held_read *held = handle;
    if (held->open) return LOCAL_WAITS;
    bool has_run = read_any(all, call, held);
    if (!held->is_miss && has_run) lanes_add(&all->hits, 1);
    if (!held->is_miss && !has_run) count_miss(all);
    return has_run ? LOCAL_ANSWERED : LOCAL_FORWARD;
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

const struct local_commands copies_commands = {
    .answer = answer, .hold = hold, .resume = resume, .release = release, .prefetch = prefetch, .forwards = copies_note_forwarded};
