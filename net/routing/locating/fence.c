#include "net/routing/locating/fence.h"

#include "core/hot.h"
#include "net/options/options.h"
#include "net/routing/locating/locate.h"

#define PATIENCE_US 15000000 /* longer than a migration takes to give up on an unreachable node */
#define LOOK_US 100000
#define SOON_US 2000

static const struct wait_reason MOVES = {.name = "slots that move", .state_bytes = sizeof(int64_t)};

static unsigned located_at(const struct session *s) { return s->routing ? s->routing->located_at : 0; }
static bool has_reserved_key(const struct call *call) { return call->command->split == SPLIT_STEP && located_at(call->session); }

/* ----------------------------------------------------------------- the rule */

static const struct wait_reason RULE = {.name = "keys that move to or from the voters"};

static bool rule_is_new(const struct call *call) {
    return call->mono_us < atomic_load_explicit(&call->session->host->router->rule_is_new_until_us, memory_order_relaxed);
}

bool fence_awaits_rule(struct call *call, const struct location *where) {
    struct session *s = call->session;
    if (s->wait.begun && where->used == KEYS_DECIDED) wait_restart(s, NULL); /* a blocked client keeps waiting at the leader */
    if (!where->is_changing || !rule_is_new(call) || (s->background && !s->imports)) return false;
    call_park(call, &RULE, call->mono_us + LOOK_US);
    return true;
}

void fence_restart(struct call *call) {
    wait_restart(call->session, NULL);
    call_park(call, &RULE, call->mono_us);
}

/* The call was located or admitted by an earlier rule, or has been blocked since then. */
static enum verdict check_rule(struct call *waiter, const struct call *calls, size_t count) {
    const struct session *s = waiter->session;
    struct location where;
    if (!host_rule(s->host) || (s->wait.begun && !waiter->in_script && !(waiter->command->flags & COMMAND_WAITS))) return GATE_RUN;
    if (call_is_exec(waiter))
        locate_request(waiter, &where);
    else /* EXEC comes here again with its shards locked, and has then taken the transaction from its session */
        locate_calls(count ? calls : waiter, count ? count : 1, &where);
    if (waiter->command->fan_out || !(where.is_changing || where.used & (s->host->front ? KEYS_MERGED : KEYS_DECIDED))) return GATE_RUN;
    if (s->host->front || waiter->in_script) return gate_refuse(waiter, "TRYAGAIN the key is moving to or from the voters");
    if (!s->background || s->imports) call_park(waiter, &RULE, waiter->mono_us);
    return GATE_WAIT;
}

/* ------------------------------------------------------------- the slot map */

INLINED bool routing_needs_fence(const struct call *call) {
    const struct slot_map *map = host_slot_map(call->session->host);
    if (rule_is_new(call)) return true;
    return unlikely(map) &&
           (call->in_script || located_at(call->session) != atomic_load(&map->changes) || slot_map_may_be_stale(map, call->mono_us));
}

static bool may_write(const struct call *call) {
    unsigned flags = call->command->flags;
    return flags & COMMAND_WRITE || (flags & (COMMAND_SCRIPT | COMMAND_READ)) == COMMAND_SCRIPT;
}

static enum verdict refuse_in_script(struct call *call, const struct key_groups *s) {
    if (!key_groups_is_here(s) || s->has_wild_pattern)
        return gate_refuse(call, "CROSSSLOT the script uses a key of another group; pass its keys in KEYS, and give them one {tag}");
    return gate_refuse(call,
                       "TRYAGAIN the script uses a key that is moving to another group; pass it in KEYS, and the script waits for it");
}

static enum verdict await_map(struct call *call, int64_t look_us) {
    struct session *s = call->session;
    struct slot_map *map = host_slot_map(s->host);
    const int64_t *kept = wait_state(s, &MOVES);
    int64_t until_us = kept ? *kept : call->mono_us + PATIENCE_US;
    if (s->background && !s->imports) return GATE_WAIT;
    if (atomic_load(&map->is_mapless) && !slot_map_learned(map))
        return gate_refuse(
            call, options_voter_only(s->host->config)
                      ? "CLUSTERDOWN this node has voter only, and waits for nodes that have the option group"
                      : "CLUSTERDOWN no group has slots yet; they are given out when as many groups have met as the option groups says");
    if (atomic_load(&map->is_unconfirmed))
        return gate_refuse(call,
                           "CLUSTERDOWN slots may have moved while this node was away, and it reaches no node that knows; see its log");
    if (call->mono_us >= until_us && !s->wait.begun)
        return gate_refuse(call, "TRYAGAIN the key is moving to another group, and that waits for nodes that are down; see ANNEAL GROUPS");
    if (!kept) atomic_fetch_add(&s->host->router->commands_delayed, 1);
    bool is_outdated = located_at(s) && located_at(s) != atomic_load(&map->changes);
    *(int64_t *)call_park(call, &MOVES, is_outdated ? call->mono_us : call->mono_us + look_us) = until_us;
    return GATE_WAIT;
}

enum verdict routing_fence_all(struct call *waiter, const struct call *calls, size_t count) {
    const struct session *session = waiter->session;
    struct key_groups s = {.slot_map = host_slot_map(session->host)};
    bool writes = false, loads = session->imports && atomic_load(&session->host->loading);
    if ((waiter->in_transaction && !waiter->in_script) || wait_must_end(&session->wait) || loads)
        return GATE_RUN; /* EXEC has passed the fence; a migration waits for sliced commands */
    enum verdict by_rule = rule_is_new(waiter) && !has_reserved_key(waiter) ? check_rule(waiter, calls, count) : GATE_RUN;
    if (by_rule != GATE_RUN || !s.slot_map) return by_rule;
    bool doubts = !waiter->in_script && slot_map_may_be_stale(host_slot_map(session->host), waiter->mono_us);
    if (slot_map_owns_all(host_slot_map(session->host)) && !doubts) return GATE_RUN;
    for (const struct call *call = calls; call < calls + count; call++) {
        key_groups_add_call(&s, call, call->database);
        writes |= may_write(call);
    }
    s.is_frozen &= !has_reserved_key(waiter);
    s.is_frozen |= doubts && s.has_keys;
    if (key_groups_is_here(&s) && !s.is_incoming && !(s.is_frozen && writes) && !(waiter->in_script && s.has_wild_pattern)) return GATE_RUN;
    /* A write of many keys is split again after each batch of a migration, although the maps agree. */
    if (key_groups_is_here(&s) && session_remote(session) && session_remote(session)->hops) session_remote(session)->hops = 1;
    return waiter->in_script ? refuse_in_script(waiter, &s) : await_map(waiter, LOOK_US);
}

enum verdict routing_fence(struct call *call, const struct description *d) {
    enum fan_out fan_out = call->command->fan_out;
    (void)d;
    if (call->in_script && fan_out_uses_keys(fan_out) && fan_out != FAN_OUT_SWAP && !slot_map_owns_all(host_slot_map(call->session->host)))
        return gate_refuse(call, "CROSSSLOT a script cannot use the keys of all groups");
    return routing_fence_all(call, call, 1);
}

unsigned fence_sends_script(const struct call *command) {
    const struct session *session = command->session;
    struct key_groups s = {.slot_map = host_slot_map(session->host)};
    key_groups_add_call(&s, command, command->database);
    if (s.is_cross_group || (session_remote(session) && session_remote(session)->hops >= HOPS_MAX)) return 0;
    if (!key_groups_is_here(&s)) return s.group;
    return s.is_incoming || (s.is_frozen && !command->reads_only) ? GROUP_OWN : 0;
}

void fence_restart_script(struct call *call, unsigned group) {
    wait_restart(call->session, group == GROUP_OWN ? &MOVES : NULL);
    if (!host_slot_map(call->session->host))
        call_park(call, &RULE, call->mono_us + (host_rule(call->session->host) ? 0 : SOON_US)); /* else a key is being recalled */
    else if (group == GROUP_OWN)
        await_map(call, SOON_US);
    else
        forward_call(call, (struct forward_options){.destination = group, .is_alone = true});
}
