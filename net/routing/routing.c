#include "net/routing/routing.h"

#include "core/hot.h"
#include "net/engine/ordered.h"
#include "net/routing/cross_group/cross_rename.h"
#include "net/routing/locating/cross_slot.h"
#include "net/routing/cross_group/fan_out.h"
#include "net/routing/locating/fence.h"
#include "net/routing/forwarding/forward_call.h"
#include "net/routing/forwarding/batching.h"
#include "net/routing/locating/locate.h"
#include "net/routing/cross_group/multi_key.h"
#include "net/routing/cross_group/rename_steps.h"
#include "net/routing/cross_group/split_exec.h"

static INLINED bool has_destinations(const struct session *s) {
    return host_slot_map(s->host) || (host_rule(s->host) && !s->host->front) || session_has_forwarded(s);
}

INLINED void routing_run_in_own_group(struct call *call) {
    if (unlikely(atomic_load_explicit(&call->session->host->router->orders, memory_order_relaxed)) && !call_is_plainly_local(call))
        ordered_destination.run(call);
    else
        gate_run(call);
}

bool routing_uses_undeclared(const struct call *script, const struct call *command, bool has_written) {
    return ordered_destination.uses_undeclared(script, command, has_written);
}

OUTLINED enum verdict routing_admit(struct call *call) {
    struct location s;
    enum key_kinds other = call->session->host->front ? KEYS_MERGED : KEYS_DECIDED;
    if (call->in_script) cross_slot_note_in_script(call);
    if (call->in_script && !host_rule(call->session->host)) return GATE_RUN;
    locate_call(call, &s);
    if (s.is_changing) return locate_refuse_changing(call), GATE_REFUSE;
    if (call->command->fan_out && !call->in_script) return GATE_RUN; /* the client's node runs the other part */
    if (!(s.used & other)) return GATE_RUN;
    locate_refuse_other(call, &s, other);
    return GATE_REFUSE;
}

bool routing_stores_elsewhere(const struct call *call) {
    struct location s;
    const struct host *h = call->session->host;
    if (h->router->sole) return true;
    if (call->in_script || routing_has_all_keys(h)) return false;
    (call_is_exec(call) ? locate_request : locate_call)(call, &s);
    if (s.used & KEYS_DECIDED) return s.used == KEYS_DECIDED && !h->front && !atomic_load(&h->loading); /* the leader checks for room */
    return !slot_map_owns_all(host_slot_map(h)) && !key_groups_is_here(&s.key_groups);
}

bool routing_is_remote(const struct call *call) {
    struct location s;
    if (call->in_script || !has_destinations(call->session)) return false;
    (call_is_exec(call) ? locate_request : locate_call)(call, &s);
    return !key_groups_is_here(&s.key_groups) || s.used == KEYS_DECIDED;
}

/* ------------------------------------------------------------------- groups */

/* Clients that have only used local keys are spared the lookup. */
bool routing_seems_remote(const struct session *s, struct bytes key) {
    const struct slot_map *map = session_has_forwarded(s) ? host_slot_map(s->host) : NULL;
    return !slot_map_owns_all(map) && !slot_concerns_us(slot_map_word(map, slot_of(key)));
}

/* Clients differ in how they handle MOVED in a transaction, and a half-moved slot has no single owner. Both cases are forwarded. */
static bool redirects(struct call *call, const struct key_groups *keys) {
    struct session *s = call->session;
    if (!s->cluster_port || keys->is_near || s->transaction || call->command->watches) return false;
    if (!destination_kind(keys->group)->redirect(call, keys->owner, keys->slot)) return false;
    atomic_fetch_add(&s->host->router->commands_redirected, 1);
    return true;
}

/* Returns the group that has all watched keys of the transaction, or GROUP_NONE. */
static unsigned watching_group(const struct transaction *t, const struct slot_map *slot_map) {
    struct key_groups keys = {.slot_map = slot_map};
    bool is_at_home = t->watches_elsewhere && destination_is_home(t->watched_destination);
    if (t->watches_elsewhere)
        return t->is_watched_apart ? GROUP_NONE : is_at_home ? GROUP_OWN : t->watches ? GROUP_NONE : t->watched_destination;
    for (const struct watching *w = t->watches; w && slot_map; w = w->next)
        key_groups_add(&keys, database_of(w->ref.name), database_shown(w->ref.name));
    return key_groups_is_here(&keys) ? GROUP_OWN : GROUP_NONE;
}

static void fail_watch(struct call *exec) {
    transaction_discard(exec->session);
    resp_null_array(exec->out);
}

/* Returns false if it has replied. Keys that have moved since WATCH count as changed. */
static bool follow_watches(struct call *call, struct location *where, unsigned changes) {
    const struct transaction *t = call->session->transaction;
    struct key_groups *keys = &where->key_groups;
    if (!t->watches && !t->watches_elsewhere) return true;
    unsigned group = watching_group(t, keys->slot_map);
    if (!keys->has_keys) keys->group = (uint8_t)(keys->slot_map ? group : GROUP_OWN);
    keys->has_keys = true;
    if (group && group == keys->group) return true;
    if (t->watched_at == changes) {
        locate_refuse_cross_group(call, where);
        return false;
    }
    fail_watch(call);
    return false;
}

static void advance_rename(struct call *call) {
    static const struct wait_reason RESTART = {.name = "rename of keys that go to the voters"};
    bool must_restart = false;
    if (!cross_rename_advance(call, &must_restart)) forward_park(call->session, call->argv, call->argc);
    if (must_restart) call_park(call, &RESTART, call->mono_us);
}

static void run_across_groups(struct call *call, const struct location *where, unsigned changes) {
    struct session *s = call->session;
    session_routing(s)->map_changes = changes;
    if (split_is_by_key(call->command->split)) {
        multi_key_begin(call);
    } else if (call->command->split) {
        wait_restart(s, NULL);
        advance_rename(call);
    } else if (call_is_exec(call) && split_exec_is_allowed(s) && !where->fans_out && !where->key_groups.has_wild_pattern) {
        split_exec_begin(call, where, SPLIT_BY_GROUP);
    } else {
        locate_refuse_cross_group(call, where);
    }
}

static void run_in_group(struct call *call, struct location *where, unsigned changes) {
    struct session *s = call->session;
    const struct key_groups *keys = &where->key_groups;
    bool is_exec = call_is_exec(call), is_lost = session_remote(s) && session_remote(s)->hops >= HOPS_MAX;
    bool is_wild = keys->has_wild_pattern && slot_map_holders(host_slot_map(s->host)).count > 1;
    if (keys->is_cross_group && !is_lost) {
        run_across_groups(call, where, changes);
        return;
    }
    if (is_wild || (is_exec && where->fans_out && fan_out_has_groups(s))) {
        locate_refuse_cross_group(call, where);
        return;
    }
    if (is_exec && !follow_watches(call, where, changes)) return;
    note_located(s, keys, changes);
    if (key_groups_is_here(keys)) {
        routing_run_in_own_group(call);
    } else if (is_lost) {
        gate_run(call);
    } else if (is_exec && where->local_only) {
        split_exec_begin(call, where, keys->group);
    } else if (!redirects(call, keys)) {
        wait_restart(s, NULL); /* a blocked client keeps waiting at the key's new group */
        forward_read(call, keys->group, keys->slot);
        s->routing->map_changes = changes;
    }
}

/* ------------------------------------------------------------------ running */

/* Keys that have gone to or from the voters count as changed. Only the node that has run a WATCH knows its keys. */
static bool rule_breaks_watch(const struct session *s, const struct location *where) {
    const struct transaction *t = s->transaction;
    bool is_apart = t->watches_elsewhere && (where->used == KEYS_BOTH || t->is_watched_apart);
    return (is_apart && s->routing->watched_rule != where->rule) || locate_watch_has_moved(s->host, t);
}

/* If false, a key from Redis's files is loaded locally, and the first leader adopts it. */
static bool is_at_voters(const struct location *where) {
    return where->used == KEYS_DECIDED && !where->is_changing && !rule_is_assumed(where->rule);
}

static void run_fresh(struct call *call) {
    struct session *s = call->session;
    unsigned changes = map_changes(s);
    bool is_first_watch = call->command->watches && !s->transaction;
    struct location where;
    locate_request(call, &where);
    if (s->imports && atomic_load(&s->host->loading) && !is_at_voters(&where)) {
        gate_run(call);
        return;
    }
    if (fence_awaits_rule(call, &where)) return;
    if (where.used == KEYS_DECIDED) router_note_decided(s->host->router, s->database);
    if (call_is_exec(call) && rule_breaks_watch(s, &where))
        fail_watch(call);
    else if (call->command->fan_out)
        fan_out_begin(call, where.rule, where.rule ? where.used : KEYS_MERGED);
    else if (where.used == KEYS_BOTH)
        locate_refuse_mixed(call, &where);
    else if (where.used == KEYS_DECIDED && where.local_only && call_is_exec(call))
        split_exec_begin(call, &where, DESTINATION_LEADER);
    else if (where.used == KEYS_DECIDED)
        forward_call(call, (struct forward_options){0});
    else if (host_slot_map(s->host))
        run_in_group(call, &where, changes);
    else
        routing_run_in_own_group(call);
    if (is_first_watch && s->transaction) s->transaction->watched_at = changes;
}

static void take_own_reply(struct call *call) {
    call->is_reported = call->session->routing->first->is_reported;
    forward_take_reply(call->session, call->out);
}

static __attribute__((noinline)) void dispatch(struct call *call) {
    struct session *s = call->session;
    const struct wait *w = &s->wait;
    if (w->reason && fan_out_has_begun(s))
        fan_out_resume(call);
    else if (w->reason && split_exec_has_begun(s))
        split_exec_resume(call);
    else if (w->reason && cross_rename_has_begun(s))
        advance_rename(call);
    else if (call->command->split == SPLIT_STEP)
        rename_step_run(call);
    else if (routing_has_pending(s) && s->routing->is_alone)
        take_own_reply(call);
    else if (routing_has_pending(s))
        batching_run(call);
    else if (wait_must_end(w) || (w->begun && !(call->command->flags & COMMAND_WAITS)))
        routing_run_in_own_group(call);
    else
        run_fresh(call);
}

static INLINED void route(struct call *call) {
    if (unlikely(has_destinations(call->session)))
        dispatch(call);
    else
        routing_run_in_own_group(call);
}

static __attribute__((noinline)) void count_and_route(struct call *call) {
    struct wait *w = &call->session->wait;
    if (!w->is_routed) cross_slot_note(call);
    route(call);
    w->is_routed = w->parked;
}

void routing_run(struct call *call) {
    const struct destination_kind *sole = call->session->host->router->sole;
    if (unlikely(sole))
        sole->run(call);
    else if (unlikely(cross_slot_concerns(call->command)))
        count_and_route(call);
    else
        route(call);
}

bool routing_prefetch(const struct call *call, const struct key_use *use) { return call->session->host->router->sole->prefetch(call, use); }
