/* Reads that ask other nodes (ask-peers).
 *
 * A command that reads one key, and does not find it here, asks other nodes for it, if the option says so for this key. Its client is parked until
 * one of them has answered, or until the time is over (clients/wait.h). Then the command runs as usual, but on a shard that shows the key as the other node
 * has it (shard_shown). This node's own shard does not change.
 *
 * The command is run from the beginning, since it has not been run yet, so `wait.begun` stays false. In transactions and scripts nothing is
 * asked. */
#include "net/clients/session.h"
#include "net/commands/engine/steps.h"
#include "net/options.h"

static bool reads_one_key(const struct call *call, const struct description *d) {
    bool plain = command_specs(call->command)->at->first == 1 && !call->command->describe; /* OBJECT and SORT_RO ask about more than the value */
    return (call->command->flags & (COMMAND_READ | COMMAND_WAITS)) == COMMAND_READ && plain && d->count == 1 && d->at->at == 1;
}

static bool is_here(const struct call *call, const struct place *place) {
    int64_t expiry;
    return shard_find(place->shard, place->ref, call->now_ms) || shard_is_evicted(place->shard, place->ref, call->now_ms, &expiry);
}

/* Notes whose data the client has seen, for ANNEAL TOKEN. */
static void note_seen(struct session *s, const struct gossip_token *by) {
    struct gossip_token *seen = (struct gossip_token *)(void *)s->seen.data;
    for (size_t i = 0; i < s->seen.len / sizeof *seen; i++) {
        if (replica_id_compare(seen[i].of, by->of) != 0) continue;
        if (by->point > seen[i].point) seen[i] = *by;
        return;
    }
    buf_put(&s->seen, by, sizeof *by);
}

static void show(struct call *call, struct shard *shard, struct bytes told, const struct gossip_token *by) {
    struct wire_reader r;
    if (!told.len || !gossip_told_open(call->node->gossip, told, &r)) return;
    call->shown = shard_shown(shard, &r);
    wire_close(&r);
    if (call->shown) note_seen(call->session, by);
}

struct asking {
    struct question *question;
    int64_t until_us;
};

static void end_asking(struct session *s, void *state) { gossip_ask_end(s->host->node->gossip, ((struct asking *)state)->question); }

static const struct wait_reason PEERS = {.name = "ask-peers", .state_bytes = sizeof(struct asking), .cancel = end_asking};

enum verdict ask_prepare(struct call *call, const struct description *d) {
    struct session *s = call->session;
    struct bytes told;
    struct gossip_token by;
    if (!s || call->in_transaction || !reads_one_key(call, d)) return GATE_RUN;
    struct place place = call_locate(call, call->argv[1]);
    if (is_here(call, &place) || place_is_revoked(call, &place)) return GATE_RUN;
    struct asking first, *a = wait_state(s, &PEERS);
    if (!a) {
        int64_t patience_us = 1000 * matcher_number(config_matcher(s->host->config, OPTION_ASK_PEERS, &s->asked_keys), call->argv[1]);
        if (!patience_us) return GATE_RUN;
        uint32_t shard = call_shard_of(call, call->argv[1], &place.ref);
        first = (struct asking){gossip_ask(call->node->gossip, shard, place.ref.hash, patience_us), call->mono_us + patience_us};
        a = &first;
    } else if (gossip_told(call->node->gossip, a->question, &told, &by) || call->mono_us >= a->until_us) {
        show(call, place.shard, told, &by);
        return GATE_RUN;
    }
    *(struct asking *)call_park(call, &PEERS, a->until_us) = *a;
    return GATE_WAIT;
}
