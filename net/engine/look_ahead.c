/* Starts the asks and fetches of a request before its turn (clients/lookahead.h). A wrong guess costs a message, and changes no reply. */
#include "net/clients/lookahead.h"
#include "net/engine/permit.h"
#include "net/engine/steps.h"
#include "net/routing/routing.h"

static void start_miss(const struct call *call, const struct key_use *use, uint32_t shard, struct key_ref ref) {
    struct session *s = call->session;
    struct question *question = NULL;
    bool fetches = false;
    if (s->host->upstream) {
        fetches = routing_prefetch(call, use);
    } else if (routing_shows(s->host, ref.name) && node_enter_merging(call->node, shard)) {
        fetches = evicted_start_early(call, use, shard, ref);
        question = ask_start_early(call, use, shard, ref);
        node_unlock(call->node, shard);
    }
    if (fetches || question) lookahead_add(s->lookahead, ref.hash, question, call->mono_us);
}

static void look_at_keys(const struct call *call, struct lookahead *l) {
    const struct description *d = call_description(call);
    for (const struct key_use *use = d->at; use < d->at + d->keys && lookahead_is_wanted(call->session); use++) {
        struct key_ref ref;
        uint32_t shard = use_shard(call, use, &ref);
        if (!sorted_has(&l->written, ref.hash)) start_miss(call, use, shard, ref);
        if (use->flags & USE_WRITES && call->command->flags & COMMAND_ADDS) lookahead_note_write(l, ref.hash);
    }
}

void gate_look_ahead(struct session *s, const struct command *c, const struct bytes *argv, size_t argc, uint64_t position) {
    struct lookahead *l = lookahead_of(s);
    struct node *node = s->host->node;
    struct now now = node_now(node);
    struct description d = {.made = false};
    const struct name *names = s->names.newest;
    l->position = position;
    if (!c || !command_arity_fits(c, argc)) return;
    struct call call = {node, c, argv, argc, NULL, now.wall_ms, now.mono_us, s, .in_transaction = l->in_multi, .description = &d};
    call.database = (uint8_t)databases_stored(&node->databases, l->database);
    if (c->flags & COMMAND_SELECTS) call_is_database(&call, argv[1], &l->database);
    if (c->flags & COMMAND_AT_ONCE) l->in_multi = c->import == IMPORT_MULTI;
    if (argc > 1 && command_specs(c)->any && !(c->flags & COMMAND_ALONE) && !permit_check_session(&call).denied) look_at_keys(&call, l);
    description_fini(&d);
    names_forget(&s->names, names);
}
