#include "net/routing/forwarding/batching.h"

#include "net/clients/tracking.h"
#include "net/routing/forwarding/forward_call.h"
#include "net/routing/cross_group/multi_key.h"

/* Adds the flags of the transaction's commands. False: it needs the client's state, or is about more than keys and channels. */
static bool is_plain_transaction(const struct transaction *t, unsigned *flags) {
    for (const struct queued *q = t->first; q; q = q->next) {
        const struct command *c = q->command;
        if (!command_specs(c)->any && !c->is_independent && !(c->flags & COMMAND_PUBLISHES)) return false;
        *flags |= c->flags;
    }
    return !t->watches && !t->watches_elsewhere;
}

/* A command must not overtake one that takes or releases a lock. The keys of one memcached `get` have no order. */
static bool may_add_kind(const struct session *s, enum key_kinds kind) {
    return s->routing->kinds == kind || (s->reply_number && s->routing->first->reply_number == s->reply_number);
}

static bool has_unsent_to(const struct session_routing *f, unsigned destination) {
    return destination < f->sender_count && f->senders[destination] && f->senders[destination]->unsent;
}

/* A transaction's message leaves with its reply, so it must not overtake a write to another group, or a deferred PUBLISH. */
static bool may_publish_at(const struct session_routing *f, unsigned destination) {
    for (unsigned other = 0; f->writes && other < f->sender_count; other++)
        if (other != destination && has_unsent_to(f, other)) return false;
    return destination != GROUP_OWN && !f->defers_message;
}

/* The local part of a split command takes the route to this node. Local commands follow it there, or they would overtake it. */
static bool can_batch_in_groups(const struct call *call, const struct key_groups *keys, unsigned flags) {
    struct session_routing *f = call->session->routing;
    if (f->home && f->target.destination == f->home && !keys->has_wild_pattern) return ordered_destination.can_batch(call);
    if (f->blocks || call->session->cluster_port || keys->has_wild_pattern || call->command->watches) return false;
    if (keys->is_cross_group) {
        f->target.how = TARGET_SPLIT;
        return split_is_by_key(call->command->split) && !f->home;
    }
    if (f->target.destination != GROUP_OWN) return true;
    if (!has_unsent_to(f, GROUP_OWN)) f->target.how = TARGET_HERE;
    return (keys->has_keys || call->session->reply_number) && !(flags & (COMMAND_WAITS | COMMAND_SCRIPT));
}

static bool can_batch_keys(const struct call *call) {
    struct session *s = call->session;
    struct session_routing *f = s->routing;
    unsigned flags = call->command->flags;
    struct location where;
    if (call_is_exec(call) ? !is_plain_transaction(s->transaction, &flags) : !command_specs(call->command)->any) return false;
    if (!(f->kinds & KEYS_MERGED)) f->map_changes = map_changes(s);
    locate_request(call, &where);
    if (where.is_changing) return false;
    const struct key_groups *keys = &where.key_groups;
    enum key_kinds kind = where.used & KEYS_DECIDED ? KEYS_DECIDED : KEYS_MERGED;
    unsigned destination = kind == KEYS_DECIDED ? DESTINATION_LEADER : keys->has_keys ? keys->group : GROUP_OWN;
    if (f->home && kind == KEYS_MERGED && key_groups_is_here(keys)) destination = f->home;
    f->target = (struct batch_target){TARGET_FORWARDED, destination, keys->slot};
    if (where.used == KEYS_BOTH || where.local_only || !may_add_kind(s, kind)) return false;
    if ((flags & COMMAND_PUBLISHES && !may_publish_at(f, destination)) || (flags & COMMAND_SCRIPT && f->defers_message)) return false;
    if (kind == KEYS_DECIDED) return true;
    note_located(s, keys, f->map_changes);
    return f->map_changes == map_changes(s) && can_batch_in_groups(call, keys, flags);
}

/* The call need not be admitted yet. */
static bool can_batch(const struct call *call) {
    const struct session *s = call->session;
    const struct command *c = call->command;
    const struct destination_kind *sole = s->host->router->sole;
    if (!c || !command_arity_fits(c, call->argc) || (c->fan_out && !sole) || !forward_has_room(s)) return false;
    if (tracking_choice(s) && (c->flags & COMMAND_WAITS || s->routing->blocks)) return false; /* such a batch holds no invalidation back */
    s->routing->target.how = c->flags & COMMAND_PUBLISHES ? TARGET_DEFERRED : TARGET_HERE;
    if (transaction_is_open(s->transaction) && !call_is_exec(call)) return !(c->flags & COMMAND_AT_ONCE); /* it is only queued */
    if (sole) return sole->can_batch(call);
    return c->is_independent || (c->flags & COMMAND_PUBLISHES && c->flags & COMMAND_PUBSUB) || can_batch_keys(call);
}

enum verdict routing_admit_behind(struct call *call) {
    struct session *s = call->session;
    if (s->routing->is_alone) return GATE_RUN; /* this command is retried to take its own reply */
    if (!can_batch(call)) {
        forward_park(s, call->argv, call->argc);
        s->wait.is_early = true;
        return GATE_WAIT;
    }
    enum verdict verdict = gate_admit(call);
    if (verdict == GATE_WAIT) forward_send(s);
    return verdict;
}

static void publish_in_turn(struct session *s, const struct command *command, struct bytes arguments, size_t parts, struct buf *out) {
    struct unpacker u = {arguments, false};
    struct bytes argv[3];
    (void)parts;
    for (size_t i = 0; i < 3; i++) argv[i] = unpack_text(&u);
    if (!s->closing)
        command->handler(&(struct call){.node = s->host->node, .session = s, .command = command, .argv = argv, .argc = 3, .out = out});
}

/* A message leaves only when the writes before it have been answered. */
static void defer_message(const struct call *call) {
    struct buf arguments = {0};
    for (size_t i = 0; i < call->argc; i++) pack_text(&arguments, call->argv[i]);
    forward_defer(call->session, call->command, publish_in_turn, buf_bytes(&arguments), 0);
    call->session->routing->defers_message = true;
    buf_fini(&arguments);
}

void batching_run(struct call *call) {
    struct session *s = call->session;
    struct batch_target to = s->routing->target;
    if (to.how == TARGET_HERE)
        routing_run_in_own_group(call);
    else if (to.how == TARGET_SPLIT)
        multi_key_begin(call);
    else if (to.how == TARGET_DEFERRED)
        defer_message(call);
    else if (to.destination < GROUP_FIRST_OTHER)
        forward_call(call, (struct forward_options){.destination = to.destination});
    else
        forward_read(call, to.destination, to.slot);
    if (s->wait.parked) forward_send(s);
}
