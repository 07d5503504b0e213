/* Sends revocations and late writes (late_writes.h) to the groups that own their slots. They were made by a stale slot map, or by one that
 * has lost against another (net/groups/claims.h).
 *
 * One node of the owner gets JOIN, which keeps that group's slots in place, then ADOPT or MERGE, and HOLD. Each member sends the
 * revocations that it finds, and then ends its own copies. Late writes come from orphans.c. */
#include "net/routing/transfer/key_transfer.h"
#include "net/groups/migration/state.h"

#define RETRY_MS 200
#define ANSWER_MS 10000

static void request(struct migrator *m, enum move_request kind, uint64_t number, struct bytes text) {
    request_one(m, &m->handover.receiver, kind, number, text);
}

static void connect_to(struct migrator *m, const struct roster_node *receiver) {
    m->handover.receiver.stream = gossip_stream_open(m->mesh, STREAM_MOVE, receiver->node, &m->handover.mail.user);
    request(m, MOVE_JOIN, m->hash, buf_bytes(&m->packed));
}

bool handover_send_keys(struct migrator *m, const struct group_id *to, uint32_t shard, struct bytes records) {
    struct handover *h = &m->handover;
    const struct roster_node *receiver = best_node_of(m, to, true);
    if (!receiver || h->receiver.stream || m->now_us < h->due_us) return false;
    connect_to(m, receiver);
    request(m, MOVE_MERGE, shard, records);
    request(m, MOVE_HOLD, 0, (struct bytes){0});
    h->is_sending_keys = true;
    h->has_sent_keys = false;
    h->due_us = m->now_us + ANSWER_MS * MS;
    return true;
}

struct search {
    struct migrator *migrator;
    uint32_t shard;
    int64_t now_ms;
    bool has_found;
    const struct roster_node *receiver; /* for the first revocation whose group is up */
    struct buf batch;
};

static void pack_if_foreign(void *search, const struct revoked_key *key) {
    struct search *s = search;
    struct migrator *m = s->migrator;
    const struct claim *c = ranges_find(&m->map.claims, slot_of(database_shown(key->name)));
    const struct group_id *group = claim_holder(c, s->shard);
    if (key->until_ms <= s->now_ms || database_of(key->name) >= DATABASES_MAX || claim_concerns(c, m->group)) return;
    s->has_found = true;
    if (!s->receiver) s->receiver = best_node_of(m, group, true);
    if (!s->receiver || !group_is(&s->receiver->group, group)) return;
    key_transfer_pack_revocation(key, true, &s->batch);
    pack_text(&m->handover.names, key->name);
}

static void send_to_one_group(struct migrator *m) {
    struct handover *h = &m->handover;
    struct search s = {m, .now_ms = node_now(m->node).wall_ms};
    for (; s.shard < m->node->shard_count && node_enter(m->node, s.shard); s.shard++) {
        shard_scan_revocations(m->node->shards[s.shard], 0, SIZE_MAX, pack_if_foreign, &s);
        node_unlock(m->node, s.shard);
        if (s.receiver && !h->receiver.stream) connect_to(m, s.receiver);
        if (s.batch.len) request(m, MOVE_ADOPT, s.shard, buf_bytes(&s.batch));
        buf_fini(&s.batch);
    }
    if (s.receiver) request(m, MOVE_HOLD, 0, (struct bytes){0});
    h->founded = m->map.founded;
    h->is_due = s.has_found || s.shard < m->node->shard_count;
    h->due_us = m->now_us + (s.receiver ? ANSWER_MS : h->is_due ? 5 * RETRY_MS : 0) * MS;
}

static void end_copies(struct migrator *m) {
    for (struct unpacker u = {buf_bytes(&m->handover.names), false}; unpack_more(&u);) {
        struct key_ref ref;
        uint32_t shard = node_locate(m->node, unpack_text(&u), &ref);
        if (claim_concerns(ranges_find(&m->map.claims, slot_of(database_shown(ref.name))), m->group)) continue; /* by a newer map */
        if (!node_enter_merging(m->node, shard)) return;
        shard_unrevoke(m->node->shards[shard], ref, node_now(m->node).wall_ms);
        node_unlock(m->node, shard);
    }
}

static void disconnect(struct migrator *m, bool is_done) {
    struct handover *h = &m->handover;
    if (is_done && h->founded == m->map.founded) end_copies(m);
    gossip_stream_close(m->mesh, h->receiver.stream);
    buf_fini(&h->names);
    h->has_sent_keys |= is_done && h->is_sending_keys;
    h->is_sending_keys = false;
    h->receiver = (struct participant_stream){0};
    h->due_us = m->now_us + (is_done ? 0 : (int64_t)rng_below(&m->rng, 2 * RETRY_MS * MS));
}

void handover_step(struct migrator *m) {
    struct handover *h = &m->handover;
    struct letter letter;
    for (struct unpacker letters = mailbox_take(&h->mail); letter_next(&letters, &letter);) {
        if (letter.stream != h->receiver.stream) continue;
        bool is_done = !letter.is_end && unpack_number(&(struct unpacker){letter.bytes, false});
        h->due_us = m->now_us + ANSWER_MS * MS;
        if (!is_done || !--h->receiver.unanswered) disconnect(m, is_done);
    }
    size_t backlog = h->receiver.stream ? gossip_stream_backlog(m->mesh, h->receiver.stream) : 0;
    if (backlog && backlog < h->backlog) h->due_us = m->now_us + ANSWER_MS * MS; /* a large key is crossing a slow link */
    h->backlog = backlog;
    if (m->now_us < h->due_us) return;
    if (h->receiver.stream)
        disconnect(m, false);
    else if (m->handover.is_due && !m->participant.stream && maps_settle(m))
        send_to_one_group(m);
}

void handover_init(struct migrator *m, struct waker waker) { mailbox_init(&m->handover.mail, m->mesh, waker); }

void handover_fini(struct migrator *m) {
    mailbox_fini(&m->handover.mail);
    buf_fini(&m->handover.names);
}
