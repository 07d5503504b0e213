/* Tells downstream nodes (serving/downstream.h) which keys their clients have read, and sends them keyspace events. */
#include "net/clients/tracking.h"
#include "net/engine/command.h"
#include "net/routing/serving/node_session.h"

bool routing_tracks_reads(const struct session *s) { return s->routing && s->routing->remote.tracks; }

/* A copy of the reply is valid until the key expires. A key with field TTLs is not copied. */
static void track_for_node(const struct call *call, const struct key_use *use, struct remote_request *request) {
    struct key_ref ref;
    uint32_t shard = use_shard(call, use, &ref);
    const struct key *key = shard_peek(call->node->shards[shard], ref, call->now_ms);
    tracking_read(request->listener, shard, ref);
    request->lasts_ms = !key ? COPY_MS : key_has_field_expiries(key) ? 0 : (uint64_t)(key_expiry(key) - call->now_ms);
    if (call->shown || shard_has_ghosts(call->node->shards[shard], ref.hash)) request->lasts_ms = 0;
}

/* In a group, invalidations name a key without its database, as in Redis. */
void routing_report_reads(struct call *call, const struct description *d) {
    struct remote_request *request = &call->session->routing->remote;
    for (size_t i = 0; i < d->keys; i++) {
        if (request->listener && request->reads.len >= TRACKED_READS_BYTES_MAX) return;
        if (request->listener) track_for_node(call, &d->at[i], request);
        pack_number(&request->reads, request->listener ? 0 : atomic_load_explicit(&call->session->database, memory_order_relaxed));
        pack_text(&request->reads, call->argv[d->at[i].at]);
    }
}

int64_t routing_event_classes(const struct host *h) { return atomic_load_explicit(&h->router->event_classes, memory_order_relaxed); }

void routing_send_event(struct host *h, unsigned class, struct bytes name, unsigned database, struct bytes stored_name) {
    struct buf item = {0};
    if (!h->router->hold_event) return;
    pack_number(&item, ITEM_EVENT);
    pack_number(&item, class);
    pack_text(&item, name);
    pack_number(&item, database);
    pack_text(&item, database_shown(stored_name));
    h->router->hold_event(h, class, stored_name, buf_bytes(&item));
    buf_fini(&item);
}

void routing_note_events_sent(struct host *h, uint32_t shard) {
    if (h->router->note_events_sent) h->router->note_events_sent(h, shard);
}
