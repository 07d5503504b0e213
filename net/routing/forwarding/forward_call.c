#include "net/routing/forwarding/forward_call.h"

#include "net/engine/monotonic.h"
#include "net/engine/traits.h"
#include "net/routing/locating/cross_slot.h"

static void add_needs(struct call *call, struct forward_options *kind, struct attached *attached) {
    unsigned flags = call->command->flags;
    kind->writes |= command_has_effects(call->command);
    kind->is_alone |= flags & COMMAND_SELECTS; /* later requests need its database */
    if (call->command->brings) call->command->brings(call, attached);
}

uint32_t host_dependency_group(const struct host *h, unsigned group) {
    return host_slot_map(h) ? dependency_group(host_slot_map(h)->names[group].text) : 0;
}

static void put_dependencies(struct session *s, const struct command *c, const struct bytes *argv, size_t argc) {
    struct call call = {s->host->node, c, argv, argc, .session = s, .database = (uint8_t)session_database(s)};
    struct session_routing *f = s->routing;
    struct buf items = {0};
    unsigned group = 0;
    while (f->senders[group] != f->last->sender) group++;
    if (group == DESTINATION_LEADER) return;
    monotonic_pack(&call, host_dependency_group(s->host, destination_is_home(group) ? GROUP_OWN : group), &items);
    forward_put(s, 0, NULL, 0);
    pack_text(&f->last->bytes, buf_bytes(&items));
    f->bytes += items.len;
    buf_fini(&items);
}

void forward_put_command(struct session *s, const struct command *c, const struct bytes *argv, size_t argc) {
    if (s->dependencies) put_dependencies(s, c, argv, argc);
    forward_put(s, command_number(c) < command_count() ? 0 : command_number(c) - command_count() + 1, argv, argc);
}

static void note_watch(const struct call *call, unsigned destination) {
    struct session *s = call->session;
    bool is_first = !s->transaction || !s->transaction->watches_elsewhere;
    if (is_first) s->routing->watched_rule = host_rule(s->host);
    cross_slot_note_forwarded_watch(call, is_first);
    transaction_watch_elsewhere(s, destination, call->argc - 1);
}

void forward_add_call(struct call *call, struct forward_options kind) {
    struct session *s = call->session;
    const struct transaction *t = call_is_exec(call) ? s->transaction : NULL;
    struct attached attached = {0};
    kind.command = call->command;
    kind.blocks = call->command->flags & COMMAND_WAITS;
    kind.is_alone |= s->background;
    kind.is_part |= t && session_remote(s) && session_remote(s)->is_part;
    add_needs(call, &kind, &attached);
    for (const struct queued *q = t ? t->first : NULL; q; q = q->next) {
        struct call queued = call_of_queued(call, q);
        add_needs(&queued, &kind, &attached);
    }
    if (session_remote(s)) attached_copy(&attached, &session_remote(s)->attached);
    forward_begin(s, &kind, &attached);
    if (t) forward_put(s, 0, &(struct bytes){(const uint8_t *)"multi", 5}, 1);
    for (const struct queued *q = t ? t->first : NULL; q; q = q->next) forward_put_command(s, q->command, q->argv, q->argc);
    forward_put_command(s, call->command, call->argv, call->argc);
    if (t) transaction_discard(s);
    if (call->command->watches) note_watch(call, kind.destination);
}

void forward_call(struct call *call, struct forward_options kind) {
    kind.is_reported = call->is_reported = true;
    forward_add_call(call, kind);
    if (call->session->routing->is_alone) forward_park(call->session, call->argv, call->argc);
}

void forward_part(struct call *call, unsigned destination, const struct bytes *argv, size_t argc, bool is_part) {
    unsigned flags = call->command->flags;
    struct forward_options kind = {call->command,         destination,      flags & COMMAND_WRITE,
                                   flags & COMMAND_WAITS, .is_alone = true, .is_part = is_part};
    forward_begin(call->session, &kind, &(struct attached){0});
    forward_put_command(call->session, call->command, argv, argc);
}

/* --------------------------------------------------------------- hot copies */

/* Of memcached's commands, only get and gets tell nothing that changes with time. A change of a consumer group invalidates no copy. */
static bool depends_on_value_alone(const void *command) {
    const struct command *c = command;
    if (command_number(c) >= command_count()) return c->shares;
    return !c->only_looks && c->on_leaf != ON_LEAF_UPSTREAM && !traits_has(c, "nondeterministic_output");
}

/* A copy would hide the read from WATCH and CLIENT TRACKING, and could overtake a write or an MGET of the batch, or be older than a leaf's. */
static bool may_use_copy(const struct call *call) {
    const struct session *s = call->session;
    unsigned flags = call->command->flags & (COMMAND_READ | COMMAND_WRITE | COMMAND_SCRIPT | COMMAND_WAITS);
    return flags == COMMAND_READ && command_specs(call->command)->only && !session_remote(s) && !s->transaction && !s->tracking &&
           !s->background && !s->for_leaf && !(s->routing && (s->routing->writes || s->routing->reads_several));
}

static uint32_t stamp_of(const struct call *call, unsigned slot) {
    const struct slot_map *map = host_slot_map(call->session->host);
    uint64_t others = purges_heard(&call->node->purges) + atomic_load(&call->node->databases.changes) + atomic_load(&map->changes);
    return atomic_load(&map->staleness.counts[slot]) + atomic_load(&map->staleness.counts[SLOTS]) + (uint32_t)others;
}

static struct bytes question_of(const struct call *call, struct buf *text) {
    pack_number(text, command_number(call->command));
    pack_number(text, 2U * call->database + call->session->resp3);
    pack_number(text, call->session->request_tag);
    for (size_t i = 1; i < call->argc; i++) pack_text(text, call->argv[i]);
    return buf_bytes(text);
}

void forward_read(struct call *call, unsigned group, unsigned slot) {
    struct session *s = call->session;
    struct forward_options kind = {.destination = group};
    struct bytes copy = {0};
    uint64_t *read = &session_routing(s)->read_slots[slot / 64 % READ_SLOT_WORDS], bit = UINT64_C(1) << (slot % 64);
    if (may_use_copy(call) && hot_cache_cares(worker_hot_cache(s->worker), slot)) {
        struct hot_cache *hot_cache = worker_hot_cache(s->worker);
        struct hot_lookup q = {question_of(call, hot_cache_scratch(hot_cache)),
                               slot,
                               stamp_of(call, slot),
                               call->mono_us,
                               depends_on_value_alone,
                               call->command,
                               (*read & bit) != 0};
        copy = hot_cache_find(hot_cache, &q, &kind.fill_id);
    }
    if (!copy.len) {
        *read |= bit;
        forward_call(call, kind);
        return;
    }
    report_repeat_lookup(call, copy.data[--copy.len]);
    forward_sender(s, group); /* ANNEAL TOKEN covers the read */
    buf_put_bytes(call->out, copy);
}
