/* Receipts: a peer's fast acknowledgement that it has applied this node's writes, for clients in WAIT.
 *
 *   the end of DELTAS := (shard + 1)* 0                       which of my writes to these shards have you applied? It may be left out
 *   RECEIPT           := node incarnation (shard + 1, counter)* 0      this many writes of that process
 *
 * The request travels behind the deltas that it asks for, so it cannot overtake them. The thread that applies them answers at once. A
 * digest tells the same, but it looks at all shards, and needs the gossip thread on both nodes.
 *
 * A client that has sent WAIT will probably send it again after its next write. So the next batch asks for a receipt by itself, which is
 * then in flight while the client reads the write's reply. There is at most one such batch for each WAIT.
 *
 * A receipt also says that the values have come. A shard that has got ghosts answers by HAD instead (holdings.c).
 *
 * A receipt counts for WAIT, and for a node that stops. Stability needs the peer's own counters from the same moment, and these are in
 * digests. A lost request or receipt is not repeated: the next digest replaces it. */
#include "gossip/eviction/holdings.h"

/* ------------------------------------------------------------------ asking */

bool receipts_want(struct gossip *g, uint32_t shard, uint64_t counter) {
    struct receipts *r = &g->replication->receipts;
    struct receipt_shard *s = &r->shards[shard];
    if (counter <= s->asked) return false;
    assert(s->wanted > s->asked || r->open_count < g->config.shard_count);
    if (s->wanted <= s->asked) r->open[r->open_count++] = shard;
    if (counter > s->wanted) s->wanted = counter;
    return true;
}

static bool is_due(const struct gossip *g, uint32_t shard) {
    return g->replication->shards[shard].published >= g->replication->receipts.shards[shard].wanted;
}

bool receipts_are_due(const struct gossip *g) {
    const struct receipts *r = &g->replication->receipts;
    for (uint32_t i = 0; i < r->open_count; i++)
        if (is_due(g, r->open[i])) return true;
    return false;
}

/* A shard whose writes are held back (publish.c) stays open, for the batch that has them. */
void receipts_ask(struct gossip *g, struct wire_writer *w) {
    struct receipts *r = &g->replication->receipts;
    uint32_t kept = 0;
    for (uint32_t i = 0; i < r->open_count; i++) {
        uint32_t shard = r->open[i];
        assert(r->shards[shard].wanted > r->shards[shard].asked);
        if (is_due(g, shard)) {
            wire_u64(w, shard + 1);
            r->shards[shard].asked = g->replication->shards[shard].published;
        } else {
            r->open[kept++] = shard;
        }
    }
    if (kept < r->open_count) wire_u64(w, 0);
    r->open_count = kept;
}

/* --------------------------------------------------------------- answering */

void receipts_answer(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct wire_writer w;
    struct had had = {0};
    message_begin(g, &w, MESSAGE_RECEIPT);
    wire_u64(&w, from->id.node);
    wire_u64(&w, from->id.incarnation);
    size_t empty = w.body.len;
    for (uint32_t index, count = 0; message_next_shard(g, r, &index);) {
        r->bad = ++count > g->config.shard_count;
        if (r->bad || !shard_view_try_lock(g, index)) continue;
        uint64_t counter = vclock_get(shard_applied(g->config.shards[index]), from->replica);
        bool has_ghosts = had_add_latest(g, &had, from, index);
        shard_unlock(g->config.shards[index]);
        if (has_ghosts) continue;
        wire_u64(&w, index + 1);
        wire_u64(&w, counter);
    }
    bool is_needless = had.is_open && w.body.len == empty;
    had_send(g, &had, from, 0, HAD_UNKNOWN);
    wire_u64(&w, 0);
    if (r->bad || is_needless)
        wire_fini(&w);
    else
        transfer_send(g, from, &w);
}

void receipt_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct replica_id of;
    of.node = wire_read_u64(r);
    of.incarnation = wire_read_u64(r);
    if (r->bad || replica_id_compare(of, g->config.self) != 0) return; /* this node has resynced, or another node had its address */
    uint64_t **counters = &from->replication->receipts;
    if (!*counters) *counters = mem_zero(g->config.shard_count, sizeof **counters);
    for (uint32_t index; message_next_shard(g, r, &index);) {
        uint64_t counter = wire_read_u64(r);
        if (!r->bad && counter > (*counters)[index]) (*counters)[index] = counter;
    }
    g->stats.receipts_received++;
    if (g->config.acked) g->config.acked(g->config.arg);
}

uint64_t member_confirmed(const struct gossip *g, const struct member *m, uint32_t shard, uint32_t replica) {
    uint64_t reported = vclock_get(&m->replication->digests.latest[shard], replica);
    uint64_t receipt = replica == g->config.self_index && m->replication->receipts ? m->replication->receipts[shard] : 0;
    if (replica == g->config.self_index && holdings_applied(m, shard) > receipt) receipt = holdings_applied(m, shard);
    return receipt > reported ? receipt : reported;
}

/* ---------------------------------------------------------- begin and end */

void receipts_init(struct gossip *g) {
    struct receipts *r = &g->replication->receipts;
    r->shards = mem_zero(g->config.shard_count, sizeof *r->shards);
    r->open = mem_zero(g->config.shard_count, sizeof *r->open);
}

void receipts_end(struct gossip *g, struct member *m) {
    (void)g;
    mem_free(m->replication->receipts);
    m->replication->receipts = NULL;
}

void receipts_on_resync(struct gossip *g) {
    struct receipts *r = &g->replication->receipts;
    memset(r->shards, 0, g->config.shard_count * sizeof *r->shards);
    r->open_count = 0;
    for (uint32_t i = 0; i < g->member_count; i++) receipts_end(g, g->members[i]);
}

void receipts_free(struct gossip *g) {
    mem_free(g->replication->receipts.shards);
    mem_free(g->replication->receipts.open);
}
