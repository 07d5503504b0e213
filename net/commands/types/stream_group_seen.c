/* Notes when consumers are seen, for `idle` and `inactive` of XINFO CONSUMERS.
 *
 * A read that finds nothing counts, and a client of any node may ask, so the time is replicated. Workers poll in tight loops, so a poll
 * writes it at most once in POLL_MS. Polls in between only go to a small cache of their node. */
#include "lattice/operations/consumers.h"
#include "lattice/values/hash.h"
#include "net/clients/events.h"
#include "net/clients/session.h"
#include "net/commands/types/stream_group.h"

#define ACTIVE_MS 10
#define POLL_MS 1000

/* An entry of node->polls is a tag plus the milliseconds since the stored time. That time is part of the tag, so a write outdates it. */
static _Atomic uint64_t *poll_entry(const struct call *call, const struct stream *s, struct consumer_ref consumer, int64_t stored_ms,
                                    uint64_t *tag) {
    *tag = hash_content(consumer.name, s->place.ref.hash ^ consumer.group ^ (uint64_t)stored_ms);
    return &call->node->polls[*tag % NODE_POLLS];
}

int64_t last_seen_ms(const struct call *call, const struct stream *s, uint64_t group, const struct consumer *c) {
    uint64_t tag;
    _Atomic uint64_t *entry = poll_entry(call, s, (struct consumer_ref){group, c->name}, c->times.seen_ms, &tag);
    uint64_t later_ms = atomic_load_explicit(entry, memory_order_relaxed) - tag;
    return c->times.seen_ms + (later_ms < POLL_MS ? (int64_t)later_ms : 0);
}

void see_consumer(const struct call *call, const struct stream *s, uint64_t group, struct bytes name, bool is_active) {
    struct consumer_ref consumer = {group, name};
    struct group_times times = {.active_ms = GROUP_NEVER_ACTIVE};
    int64_t now_ms = call->now_ms;
    bool is_new = !consumer_read(s->place.shard, s->place.key, consumer, &times);
    if (is_new || times.seen_ms <= now_ms - POLL_MS || (is_active && times.active_ms <= now_ms - ACTIVE_MS)) {
        consumer_write(s->place.shard, s->place.ref, consumer, (struct group_times){now_ms, is_active ? now_ms : times.active_ms}, now_ms);
    } else if (now_ms > times.seen_ms) {
        uint64_t tag;
        _Atomic uint64_t *entry = poll_entry(call, s, consumer, times.seen_ms, &tag);
        atomic_store_explicit(entry, tag + (uint64_t)(now_ms - times.seen_ms), memory_order_relaxed);
    }
    if (is_new && call->session) events_send(call->session->host, EVENT_STREAM, "xgroup-createconsumer", s->place.ref.name);
}
