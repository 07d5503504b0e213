/* Reassembles messages from chunks, one at a time in each class. A message that lacks a chunk is lost, as any message may be. */
#include "core/compress.h"
#include "gossip/members/flow_state.h"

struct chunk {
    uint64_t traffic, number, index, flags, block_len;
    struct bytes bytes;
};

static size_t held(const struct flow_inbox *in) { return in->block.len + in->message.len; }

static void clear(struct gossip *g, struct flow_inbox *in) {
    assert(g->transfer.inbox_bytes >= held(in));
    g->transfer.inbox_bytes -= held(in);
    g->stats.parts_dropped += in->chunks;
    buf_fini(&in->block);
    buf_fini(&in->message);
    in->chunks = 0;
}

void flow_give_up(struct gossip *g, struct member *m) {
    for (enum traffic t = 0; m->flow && t < TRAFFIC_CLASSES; t++) clear(g, &m->flow->inboxes[t]);
}

/* False: the chunk is malformed. */
static bool append(struct flow_inbox *in, const struct chunk *c) {
    if (in->block.len + c->bytes.len > c->block_len) return false;
    buf_put_bytes(&in->block, c->bytes);
    in->chunks++;
    if (!(c->flags & CHUNK_ENDS_BLOCK)) return !(c->flags & CHUNK_ENDS_MESSAGE);
    bool good = !(c->flags & CHUNK_COMPRESSED) || compress_undo(buf_bytes(&in->block), c->block_len, &in->message);
    if (!(c->flags & CHUNK_COMPRESSED)) buf_put_bytes(&in->message, buf_bytes(&in->block));
    buf_fini(&in->block);
    return good;
}

static bool continues(struct gossip *g, struct flow_inbox *in, const struct chunk *c) {
    if (c->number > in->number) {
        clear(g, in);
        in->number = c->number;
    }
    if (c->number != in->number || c->index != in->chunks) return false;
    if (g->transfer.inbox_bytes + c->block_len <= g->config.message_bytes_max) return true;
    clear(g, in);
    return false;
}

/* The message leaves its inbox first, since the member may be forgotten while it is read. */
static void deliver(struct gossip *g, struct flow_inbox *in, struct replica_id sender) {
    assert(!in->block.len);
    assert(!g->transfer.reads_chunks);
    struct buf message = in->message;
    g->transfer.inbox_bytes -= message.len;
    *in = (struct flow_inbox){.number = in->number + 1};
    g->transfer.reads_chunks = true;
    transfer_take(g, buf_bytes(&message), sender);
    g->transfer.reads_chunks = false;
    buf_fini(&message);
}

void chunk_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct chunk c;
    struct flow_inbox single = {0};
    uint64_t *const fields[] = {&c.traffic, &c.number, &c.index, &c.flags, &c.block_len};
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) *fields[i] = wire_read_u64(r);
    c.bytes = wire_read_bytes(r);
    if (c.traffic >= TRAFFIC_CLASSES || c.flags > CHUNK_FLAGS || c.block_len > BLOCK_BYTES || g->transfer.reads_chunks) r->bad = true;
    if (!r->bad && r->at < r->end) probe_read(g, r, from);
    if (r->bad) return;
    struct flow_inbox *in = !c.index && c.flags & CHUNK_ENDS_MESSAGE ? &single : &flow_of(g, from)->inboxes[c.traffic];
    if (in != &single && !continues(g, in, &c)) {
        g->stats.parts_dropped++;
        return;
    }
    if (in != &single) from->transfer.progress_us = g->now.mono_us;
    g->transfer.inbox_bytes -= held(in);
    r->bad = !append(in, &c);
    g->transfer.inbox_bytes += held(in);
    if (r->bad) clear(g, in);
    if (!r->bad && c.flags & CHUNK_ENDS_MESSAGE) deliver(g, in, from->id);
}
