/* Finds the home of an ordered call, and runs it there. */
#include "core/minmax.h"
#include "gossip/services/trips.h"
#include "lattice/values/hash.h"
#include "net/engine/ask.h"
#include "net/engine/ordered.h"
#include "net/ordered/state.h"
#include "net/routing/cross_group/split_exec.h"
#include "net/routing/locating/fence.h"
#include "net/routing/locating/locate.h"
#include "net/routing/serving/node_session.h"

#define POLL_US 200
#define POLL_US_MAX 10000
#define GRANT_US 20000   /* a neighbour may get a GRANT before the delegate does */
#define RECALL_US 100000 /* plus three round trips; a script cannot wait longer, since the RETURN may wait for its shards */

/* --------------------------------------------------------------------- keys */

static void add_name(struct ordered_keys *keys, uint64_t name) {
    for (size_t i = 0; i < keys->count; i++)
        if (keys->names[i] == name) return;
    if (keys->count < DELEGATED_KEYS_MAX)
        keys->names[keys->count++] = name;
    else
        buf_put(&keys->more, &name, sizeof name);
}

/* BullMQ passes empty names for keys that a script does not need. */
static void add_keys(struct ordered_keys *keys, const struct call *call) {
    struct description d = {.made = false};
    if (command_specs(call->command)->any) description_make(call, &d);
    for (const struct key_use *use = d.at; d.made && use < d.at + d.keys; use++) {
        struct key_ref ref;
        if (use->flags & USE_NOT_KEY || (!call->argv[use->at].len && call->command->flags & COMMAND_SCRIPT)) continue;
        use_shard(call, use, &ref);
        add_name(keys, delegated_name(ref.hash));
    }
    description_fini(&d);
}

static void add_transaction(struct ordered_keys *keys, const struct call *exec) {
    const struct transaction *t = exec->session->transaction;
    unsigned selected = atomic_load(&exec->session->database);
    for (const struct watching *w = t->watches; w; w = w->next) add_name(keys, delegated_name(w->ref.hash));
    for (const struct queued *q = t->first; q; q = q->next) {
        struct call queued = call_of_queued(exec, q);
        queued.database = (uint8_t)databases_stored(&exec->node->databases, selected);
        add_keys(keys, &queued);
        if (q->command->flags & COMMAND_SELECTS) call_is_database(exec, q->argv[1], &selected);
        keys->stays |= q->command->flags & COMMAND_SCRIPT; /* it could not begin anew at the sequencer */
    }
    keys->stays |= transaction_has_watches(t);
}

static uint64_t script_of(const struct call *call) { return hash_content(call->argv[1], 1) | 1; }

static void collect_keys(const struct call *call, struct ordered_keys *keys) {
    (call_is_exec(call) ? add_transaction : add_keys)(keys, call);
    if (call->command->flags & COMMAND_SCRIPT) keys->script = script_of(call);
    keys->stays |= !keys->count || keys->more.len || call->command->watches || call->command->flags & COMMAND_WAITS;
}

/* A transaction runs where its first WATCH has. */
static bool is_ordered(struct call *call) {
    const struct session *s = call->session;
    const struct transaction *t = s->transaction;
    bool follows_watch = transaction_has_watches(t) && (call->command->watches || call_is_exec(call));
    if (s->background || (transaction_is_open(t) && !call_is_exec(call))) return false;
    return follows_watch ? t->watches_elsewhere || t->is_watched_at_home : call_is_ordered(call);
}

/* --------------------------------------------------------- finding the home */

struct home_wait {
    int64_t since_us;
};
static const struct wait_reason HOME = {.name = "the home of its keys", .state_bytes = sizeof(struct home_wait)};

static int64_t waited_us(const struct call *call) {
    const struct home_wait *w = wait_state(call->session, &HOME);
    return w && w->since_us ? call->mono_us - w->since_us : 0;
}

static const struct ordering_peer *asker_of(const struct ordering *o, const struct session *s) {
    return session_remote(s) && s->owner ? election_peer(o, remote_downstream(s)->node) : NULL;
}

static enum home home_for_member(struct ordering *o, const struct call *call, struct ordered_keys *keys) {
    const struct ordering_peer *asker = asker_of(o, call->session);
    enum delegation found = keys->count ? delegations_find(o, keys, call->mono_us) : DELEGATED_NOT;
    if (found == DELEGATED && o->delegations.delegate == o->self.node) {
        delegations_use(o, keys, call->mono_us);
        return HOME_HERE;
    }
    bool is_grant_due = asker && keys->count && !keys->stays && asker->said.region == o->self.region && waited_us(call) < GRANT_US;
    bool is_lost = session_remote(call->session) && session_remote(call->session)->hops >= HOPS_MAX;
    if (found == DELEGATED_SOON || is_lost || (found == DELEGATED_NOT && is_grant_due)) return HOME_UNKNOWN;
    if (found == DELEGATED) return HOME_DELEGATE;
    /* A command that is sent into a partition would cost its client the connection. */
    if (!election_is_fresh(election_peer(o, election_target(o)), call->mono_us)) return HOME_UNKNOWN;
    /* A round waits until the asker has its request back, and the detour would wait for that round. */
    if (asker && o->via) return HOME_UNKNOWN;
    delegations_give_back(o, keys);
    return HOME_SEQUENCER;
}

/* HOME_HERE counts the call as running. The count comes first, so a node that gives its keys up sees it. */
static enum home find_home(struct ordering *o, const struct call *call, struct ordered_keys *keys) {
    enum home home = HOME_UNKNOWN;
    atomic_fetch_add(&o->running, 1);
    if (call->mono_us < atomic_load(&o->has_all_until_us)) return HOME_HERE;
    bool has_regions = atomic_load(&o->has_regions);
    if (has_regions) collect_keys(call, keys);
    pthread_mutex_lock(&o->lock);
    if (has_regions != atomic_load(&o->has_regions))
        home = HOME_UNKNOWN;
    else if (o->self.role == ROLE_FOLLOWS)
        home = home_for_member(o, call, keys);
    else if (election_serves(o, call->mono_us) && delegations_claim(o, keys, asker_of(o, call->session), call->mono_us))
        home = HOME_HERE;
    pthread_mutex_unlock(&o->lock);
    buf_fini(&keys->more);
    if (home != HOME_HERE) atomic_fetch_sub(&o->running, 1);
    return home;
}

static void await_home(struct ordering *o, struct call *call) {
    int64_t us = waited_us(call);
    if (us >= HOME_WAIT_US) {
        atomic_fetch_add(&o->commands_refused, 1);
        if (call_is_exec(call)) transaction_discard(call->session);
        ordered_destination.put_down_error(o->host, DESTINATION_SEQUENCER, call->out);
        return;
    }
    struct home_wait *w = call_park(call, &HOME, call->mono_us + min_i64(POLL_US + us / 16, POLL_US_MAX));
    if (!w->since_us) ordering_ring(o);
    if (!w->since_us) w->since_us = call->mono_us;
}

/* ------------------------------------------------------------ running here */

static void release(struct ordering *o, const struct ordered_keys *keys, bool has_run, int64_t now_us) {
    if (keys->count) {
        pthread_mutex_lock(&o->lock);
        delegations_release(o, keys, has_run, now_us);
        pthread_mutex_unlock(&o->lock);
    }
    atomic_fetch_sub(&o->running, 1);
}

/* A script in a thread of its own, or a command in slices, counts as running while its client is parked. */
struct running_call {
    struct ordered_keys keys;
    bool has_ended;
};

static void end_running(struct session *s, void *state) {
    const struct running_call *r = state;
    if (!r->has_ended) release(host_ordering(s->host), &r->keys, false, 0);
}

static const struct wait_reason RUNNING = {.name = "ordered command", .state_bytes = sizeof(struct running_call), .cancel = end_running};

static bool goes_on(const struct call *call) {
    const struct wait *w = &call->session->wait;
    return wait_must_end(w) || (w->begun && !(call->command->flags & COMMAND_WAITS));
}

static bool has_replied_well(const struct call *call, size_t before) { return call->out->len > before && call->out->data[before] != '-'; }

static void note_forwarded(struct ordering *o, const struct call *call) {
    if (!session_remote(call->session) || !(call->command->flags & (COMMAND_WRITE | COMMAND_SCRIPT))) return;
    pthread_mutex_lock(&o->lock);
    const struct ordering_peer *asker = asker_of(o, call->session);
    uint64_t node = asker ? asker->said.node : 0;
    pthread_mutex_unlock(&o->lock);
    if (node) ask_note_forwarded(call, node);
}

static void run_here(struct ordering *o, struct call *call, const struct ordered_keys *keys) {
    struct session *s = call->session;
    struct home_wait *waited = s->wait.reason ? wait_state(s, &HOME) : NULL;
    size_t before = call->out->len;
    if (waited) waited->since_us = 0;
    s->has_ordered = true;
    s->has_claimed_keys = keys->count || keys->stays;
    gate_run(call);
    s->has_claimed_keys = false;
    if (ask_has_far_peers(call->node) && has_replied_well(call, before)) note_forwarded(o, call);
    if (call->command->watches && s->transaction) s->transaction->is_watched_at_home = true;
    if (s->wait.parked && goes_on(call))
        *(struct running_call *)wait_keep(s, &RUNNING) = (struct running_call){.keys = *keys};
    else
        release(o, keys, has_replied_well(call, before), call->mono_us);
}

static void resume(struct ordering *o, struct call *call) {
    size_t before = call->out->len;
    gate_run(call);
    struct running_call *r = wait_state(call->session, &RUNNING);
    if (!r || r->has_ended || (call->session->wait.parked && goes_on(call))) return;
    r->has_ended = true;
    release(o, &r->keys, has_replied_well(call, before), call->mono_us);
}

/* --------------------------------------------------------------- forwarding */

static void forward(struct ordering *o, struct call *call, unsigned destination) {
    struct session *s = call->session;
    struct location where = {0};
    if (call_is_exec(call)) locate_request(call, &where);
    if (!routing_has_pending(s)) wait_restart(s, NULL); /* a blocked client keeps waiting at the new home */
    forward_sender(s, destination);
    atomic_fetch_add(&o->commands_forwarded, 1);
    if (where.local_only)
        split_exec_begin(call, &where, destination);
    else
        forward_call(call, (struct forward_options){.destination = destination});
}

void dispatch_run(struct call *call) {
    struct session *s = call->session;
    struct ordering *o = host_ordering(s->host);
    if (goes_on(call)) {
        resume(o, call);
        return;
    }
    if (!is_ordered(call)) {
        gate_run(call);
        return;
    }
    struct ordered_keys keys = {0};
    enum home home = find_home(o, call, &keys);
    const struct transaction *t = call_is_exec(call) ? s->transaction : NULL;
    bool has_lost_watch = t && (home == HOME_HERE ? t->watches_elsewhere > 0 : t->watches != NULL);
    if (home == HOME_UNKNOWN) {
        await_home(o, call);
    } else if (has_lost_watch) {
        if (home == HOME_HERE) release(o, &keys, false, call->mono_us);
        transaction_discard(s);
        resp_null_array(call->out);
    } else if (home == HOME_HERE) {
        run_here(o, call, &keys);
    } else {
        forward(o, call, home == HOME_DELEGATE ? DESTINATION_DELEGATE : DESTINATION_SEQUENCER);
    }
}

/* Local commands follow the batch to its home, where they see its writes. A read that blocks, or that the client caches, waits instead. */
bool dispatch_can_batch(const struct call *call) {
    struct session *s = call->session;
    struct ordering *o = host_ordering(s->host);
    struct ordered_keys keys = {0};
    struct call copy = *call;
    if (s->routing->blocks || call->command->watches) return false;
    if (!call->command->order || !is_ordered(&copy)) return !(call->command->flags & COMMAND_WAITS) && !s->tracking;
    bool fits = s->routing->home == DESTINATION_SEQUENCER;
    if (atomic_load(&o->has_regions)) {
        collect_keys(call, &keys);
        pthread_mutex_lock(&o->lock);
        if (o->self.role == ROLE_FOLLOWS && fits) delegations_give_back(o, &keys);
        if (o->self.role == ROLE_FOLLOWS && !fits) fits = delegations_find(o, &keys, call->mono_us) == DELEGATED;
        pthread_mutex_unlock(&o->lock);
        buf_fini(&keys.more);
    }
    if (fits) atomic_fetch_add(&o->commands_forwarded, 1);
    return fits;
}

/* -------------------------------------------------------- keys of a script */

struct recalling {
    struct ordering *ordering;
    const struct ordered_keys *keys;
    int64_t until_us;
};

static bool are_pinned(const struct call *command, void *recalling) {
    const struct recalling *r = recalling;
    struct ordering *o = r->ordering;
    int64_t now_us = node_now(command->node).mono_us;
    bool are_here = true;
    pthread_mutex_lock(&o->lock);
    for (size_t i = 0; i < r->keys->count && o->self.role == ROLE_SERVES; i++) are_here &= delegations_pin(o, r->keys->names[i], now_us);
    pthread_mutex_unlock(&o->lock);
    if (!are_here) waker_ring(&o->waker); /* its thread sends the RECALL */
    return are_here || now_us >= r->until_us;
}

/* A delegate gives the script up, and the sequencer takes the key back. A script that has written cannot begin anew, so it waits in place. */
bool dispatch_uses_undeclared(const struct call *script, const struct call *command, bool has_written) {
    struct ordering *o = host_ordering(script->session->host);
    pthread_mutex_lock(&o->lock);
    delegations_note_undeclared(o, script_of(script));
    bool is_delegate = delegations_are_held(o);
    pthread_mutex_unlock(&o->lock);
    bool must_go_on = has_written || script->in_transaction;
    if (is_delegate) return must_go_on;
    struct ordered_keys keys = {0};
    add_keys(&keys, command);
    struct recalling r = {o, &keys, node_now(script->node).mono_us + RECALL_US + 3 * gossip_trip_us(ordering_gossip(o))};
    bool are_here = are_pinned(command, &r);
    if (!are_here && must_go_on) call_wait_in_place(command, are_pinned, &r);
    buf_fini(&keys.more);
    return are_here || must_go_on;
}
