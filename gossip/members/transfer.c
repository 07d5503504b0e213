/* Cuts messages into frames, and joins them again.
 *
 *   message ── cut ── part ── sealed ── frame ... frame ── opened ── part ── joined ── message
 *   part := sender's node:8 incarnation:8 message:6 broadcast:6 index:2 stays:1bit count:15bits bytes
 *
 * A message to one member waits in that member's outbox (struct parcel). Each part is encrypted only when the link is about to take it, so a long
 * message does not keep the node from sending small writes. If an outbox is full, new messages to this member are dropped. It will learn from a
 * later digest what it has missed. Most messages to another region pass through a flow first (flow.h).
 *
 * A receiver joins one message of each sender at a time, the newest. Links mostly keep the order of frames, so few parts arrive too
 * early. Some of these are kept until their turn comes. */
#include <assert.h>

#include "core/big_endian.h"
#include "gossip/members/bundles.h"

#define PARTS_A_TURN 8u /* of a long message; then new writes are sent, however fast the link is */
#define SHORT_BYTES 4096u /* such messages, as confirmations and requests, are not dropped for the sake of maxmemory */
#define PART_BYTES (GOSSIP_FRAME_BYTES_MAX - SEAL_OVERHEAD_BYTES - PART_HEADER)

/* ---------------------------------------------------------------- parcels */

/* Who gets a message. Relays forward what is sent to all (relay.c). */
enum audience { TO_ONE, TO_REGION, TO_ALL };
#define STAYS (1u << 15) /* in the field `count`: relays do not forward the part */

void message_begin(const struct gossip *g, struct wire_writer *message, enum message_kind kind) {
    wire_init(message, g->config.replicas);
    wire_u64(message, kind);
}

bool message_next_shard(const struct gossip *g, struct wire_reader *r, uint32_t *shard) {
    uint64_t number = r->bad ? 0 : wire_read_u64(r);
    if (number > g->config.shard_count) r->bad = true;
    *shard = (uint32_t)number - 1;
    return number && !r->bad;
}

static uint32_t parcel_parts(const struct parcel *parcel) { return (uint32_t)(parcel_len(parcel) / PART_BYTES + 1); }

/* Appends the bytes of the message from `at` up to `end`. */
void parcel_put_range(const struct parcel *parcel, size_t at, size_t end, struct buf *out) {
    size_t head = parcel->head.len, border = head < at ? at : head < end ? head : end;
    if (at < border) buf_put(out, parcel->head.data + at, border - at);
    if (border < end) buf_put(out, parcel->body.data + (border - head), end - border);
}

/* A relay forwards each message as one part, since it may have to leave out large values. `header` is of any of its parts. */
static void relay_message(struct gossip *g, const uint8_t *header, struct bytes front, struct bytes rest) {
    struct buf *out = relay_take(g, PART_HEADER + front.len + rest.len);
    if (!out) return;
    buf_put(out, header, PART_HEADER - 4);
    buf_put(out, (uint8_t[]){0, 0, 0, 1}, 4); /* index and count */
    buf_put_bytes(out, front);
    buf_put_bytes(out, rest);
}

static void relay_part(struct gossip *g, struct bytes part) {
    struct buf *out = relay_take(g, part.len);
    if (out) buf_put_bytes(out, part);
}

static void write_header(struct gossip *g, const struct parcel *parcel, uint32_t index, size_t len, enum audience audience, uint8_t *header) {
    put_big_endian(header, parcel->sender.node, 8);
    put_big_endian(header + 8, parcel->sender.incarnation, 8);
    put_big_endian(header + 16, parcel->number, 6);
    put_big_endian(header + 22, audience == TO_ONE ? 0 : window_number(g, len), 6);
    put_big_endian(header + 28, index, 2);
    put_big_endian(header + 30, parcel_parts(parcel) | (audience == TO_REGION ? STAYS : 0), 2);
}

/* Replaces `frame` by a part of the message. */
static void seal_part(struct gossip *g, const struct parcel *parcel, uint32_t index, enum audience audience, struct buf *frame) {
    uint8_t header[PART_HEADER];
    size_t at = (size_t)index * PART_BYTES, len = index + 1 == parcel_parts(parcel) ? parcel_len(parcel) - at : PART_BYTES;
    write_header(g, parcel, index, len, audience, header);
    g->transfer.plain.len = frame->len = 0;
    buf_put(&g->transfer.plain, header, sizeof header);
    parcel_put_range(parcel, at, at + len, &g->transfer.plain);
    frame_seal(&g->config.keys, &g->transfer.sealer, SEAL_VERSION, buf_bytes(&g->transfer.plain), frame);
    if (audience == TO_ALL && !index) relay_message(g, header, buf_bytes(&parcel->head), buf_bytes(&parcel->body));
}

void parcel_release(struct parcel *parcel) {
    if (!parcel || --parcel->refs) return;
    buf_fini(&parcel->head);
    buf_fini(&parcel->body);
    mem_free(parcel);
}

struct parcel *parcel_of(struct gossip *g, struct wire_writer *message) {
    struct parcel *parcel = mem_alloc(sizeof *parcel);
    *parcel = (struct parcel){.refs = 1, .sender = g->config.self, .number = ++g->transfer.message_number, .body = message->body};
    message->body = (struct buf){0};
    wire_end(message, &parcel->head);
    if (parcel_len(parcel) > g->config.message_bytes_max) {
        gossip_note(g, "a message of %zu bytes is larger than peers accept", parcel_len(parcel));
        parcel_release(parcel);
        return NULL;
    }
    assert(parcel_parts(parcel) < STAYS);
    return parcel;
}

/* --------------------------------------------------------------- outboxes */

static void outbox_pop(struct outbox *o) {
    struct parcel *parcel = o->parcels[o->head];
    o->bytes -= parcel_len(parcel);
    o->head = (o->head + 1) % OUTBOX_PARCELS;
    o->count--;
    o->at = 0;
    buf_fini(&o->frame);
    parcel_release(parcel);
}

uint64_t transfer_queued_for_all(const struct gossip *g) {
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < g->member_count; i++) bytes += transfer_queued(g->members[i]);
    return bytes;
}

/* An empty queue takes a message of any size, since a large one could never be sent otherwise. All members share one limit. Each is sure of
 * an equal part of it, so that frozen members leave room for the others. */
bool transfer_has_room(const struct gossip *g, const struct member *m, uint64_t queued, size_t len) {
    if (!queued) return true;
    if (queued + len > OUTBOX_BYTES_MAX) return false;
    uint64_t most = queues_limit(g->config.queues, QUEUE_OUTBOXES, UINT64_MAX);
    return (queued + len) * g->member_count <= most || transfer_queued_for_all(g) - transfer_queued(m) + queued + len <= most;
}

static bool outbox_push(const struct gossip *g, struct member *m, struct parcel *parcel) {
    struct outbox *o = &m->transfer.outbox;
    size_t len = parcel_len(parcel);
    if (o->count == OUTBOX_PARCELS) return false;
    if (len <= SHORT_BYTES ? o->bytes + len > OUTBOX_BYTES_MAX : !transfer_has_room(g, m, o->bytes, len)) return false;
    o->parcels[(o->head + o->count++) % OUTBOX_PARCELS] = parcel;
    o->bytes += parcel_len(parcel);
    parcel->refs++;
    return true;
}

static enum status send_frame(struct gossip *g, int link, struct bytes frame) {
    enum status status = g->config.transport.send(g->config.transport.self, link, frame);
    if (status == STATUS_OK) {
        g->stats.frames_sent++;
        g->stats.bytes_sent += frame.len;
    }
    return status;
}

void transfer_flush(struct gossip *g, struct member *m) {
    struct outbox *o = &m->transfer.outbox;
    while (o->count && m->up) {
        const struct parcel *parcel = o->parcels[o->head];
        if (!o->frame.len) seal_part(g, parcel, o->at, TO_ONE, &o->frame);
        if (send_frame(g, m->link, buf_bytes(&o->frame)) != STATUS_OK) return;
        m->transfer.bytes_sent += o->frame.len;
        o->frame.len = 0;
        if (++o->at == parcel_parts(parcel)) outbox_pop(o);
        if (o->at % PARTS_A_TURN == PARTS_A_TURN - 1) {
            g->transfer.interrupted = true;
            return;
        }
    }
}

int64_t transfers_tick(struct gossip *g) {
    if (!g->transfer.interrupted) return INT64_MAX;
    g->transfer.interrupted = false;
    for (uint32_t i = 0; i < g->member_count; i++) {
        transfer_flush(g, g->members[i]);
        members_tell(g, MEMBER_HAS_ROOM, g->members[i]);
    }
    return g->transfer.interrupted ? g->now.mono_us : INT64_MAX;
}

static void send_parcel(struct gossip *g, struct member *m, struct parcel *parcel) {
    if (!parcel || !m->up || flow_takes(g, m, parcel)) return;
    if (outbox_push(g, m, parcel))
        transfer_flush(g, m);
    else
        g->stats.outbox_dropped++;
}

uint64_t transfer_queued(const struct member *m) { return m->transfer.outbox.bytes + flow_queued_in_all(m); }

void transfer_send(struct gossip *g, struct member *m, struct wire_writer *message) {
    transfer_send_some(g, &m, 1, message);
}

void transfer_send_some(struct gossip *g, struct member *const *members, uint32_t count, struct wire_writer *message) {
    struct parcel *parcel = parcel_of(g, message);
    for (uint32_t i = 0; i < count; i++) send_parcel(g, members[i], parcel);
    parcel_release(parcel);
}

/* A node that is alone in its region encrypts no long message for neighbours. True: the message is dealt with. */
static bool only_relay(struct gossip *g, const struct parcel *parcel, enum audience audience) {
    uint8_t header[PART_HEADER];
    if (parcel_len(parcel) < LARGE_VALUE_BYTES || !g->relay.active || has_neighbours(g)) return false;
    write_header(g, parcel, 0, 0, audience, header);
    if (audience == TO_ALL) relay_message(g, header, buf_bytes(&parcel->head), buf_bytes(&parcel->body));
    return true;
}

static void broadcast(struct gossip *g, struct wire_writer *message, enum audience audience) {
    struct parcel *parcel = parcel_of(g, message);
    struct buf frame = {0};
    uint32_t parts = !parcel || only_relay(g, parcel, audience) ? 0 : parcel_parts(parcel);
    for (uint32_t i = 0; i < parts; i++) {
        seal_part(g, parcel, i, audience, &frame);
        g->config.transport.broadcast(g->config.transport.self, buf_bytes(&frame));
        g->stats.broadcasts_sent++;
        g->stats.frames_sent++;
        g->stats.bytes_sent += frame.len;
    }
    buf_fini(&frame);
    parcel_release(parcel);
}

void transfer_broadcast(struct gossip *g, struct wire_writer *message) { broadcast(g, message, TO_ALL); }
void transfer_spread(struct gossip *g, struct wire_writer *message) { broadcast(g, message, TO_REGION); }

/* Sends a join message, to a node that may not be a member yet. Only its first frame is sent. It is repeated if no answer comes. */
void transfer_send_link(struct gossip *g, int link, struct wire_writer *message) {
    struct parcel *parcel = parcel_of(g, message);
    struct buf frame = {0};
    if (!parcel) return;
    seal_part(g, parcel, 0, TO_ONE, &frame);
    (void)send_frame(g, link, buf_bytes(&frame));
    buf_fini(&frame);
    parcel_release(parcel);
}

static void inbox_clear(struct gossip *g, struct inbox *in) {
    for (uint32_t i = 0; i < INBOX_EARLY; i++) {
        g->transfer.inbox_bytes -= in->early[i].bytes.len;
        buf_fini(&in->early[i].bytes);
    }
    g->transfer.inbox_bytes -= in->message.len;
    buf_fini(&in->message);
    *in = (struct inbox){.number = in->number};
}

void transfer_give_up(struct gossip *g, struct member *m) {
    flow_give_up(g, m);
    for (enum way way = DIRECT; way < WAYS; way++) {
        if (!m->transfer.inbox[way].count) continue;
        g->stats.parts_dropped += m->transfer.inbox[way].next;
        inbox_clear(g, &m->transfer.inbox[way]);
    }
}

void transfer_forget(struct gossip *g, struct member *m) {
    flow_give_up(g, m);
    flow_free(m);
    bundles_forget(m);
    while (m->transfer.outbox.count) outbox_pop(&m->transfer.outbox);
    for (enum way way = DIRECT; way < WAYS; way++) inbox_clear(g, &m->transfer.inbox[way]);
}

/* --------------------------------------------------------------- arriving */

static bool is_stranger(const struct message *m) { return !m->from || !member_may_write(m->from); }

static enum status message_open(struct gossip *g, struct message *m, struct bytes bytes, struct replica_id sender) {
    *m = (struct message){.bytes = bytes, .sender = sender, .from = member_find(g, sender)};
    enum status status = wire_open_from(&m->r, bytes, g->config.replicas, is_stranger(m) || !m->from->had_same_past ? WIRE_FOREIGN : WIRE_PEER);
    if (status == STATUS_OK) m->kind = wire_read_u64(&m->r);
    return status;
}

static void message_read(struct gossip *g, struct message *m) {
    bool known = m->kind < MESSAGE_KINDS && g->kinds[m->kind].read;
    if (is_stranger(m) && !(known && g->kinds[m->kind].flags & KIND_OPEN)) g->stats.frames_stranger++;
    else if (known) g->kinds[m->kind].read(g, &m->r, m->from);
    else m->r.bad = true;
    if (m->r.bad) g->stats.messages_malformed++;
}

void transfer_take(struct gossip *g, struct bytes bytes, struct replica_id sender) {
    struct message m;
    if (message_open(g, &m, bytes, sender) != STATUS_OK) {
        g->stats.messages_malformed++;
        return;
    }
    message_read(g, &m);
    wire_close(&m.r);
}

struct part {
    uint64_t number;
    uint32_t index, count;
    uint64_t broadcast; /* its number among its sender's broadcast frames; 0: it is none */
    enum way way;
    bool stays;
    struct bytes bytes; /* behind a header of PART_HEADER bytes */
};

static void append_part(struct inbox *in, struct bytes bytes) {
    buf_put_bytes(&in->message, bytes);
    in->next++;
}

/* Finds a part that arrived early. Index 0 finds an unused place. */
static struct early_part *early_at(struct inbox *in, uint32_t index) {
    for (uint32_t i = 0; i < INBOX_EARLY; i++)
        if (in->early[i].index == index) return &in->early[i];
    return NULL;
}

static void keep_early(struct inbox *in, const struct part *part) {
    struct early_part *place = early_at(in, 0);
    place->index = part->index;
    buf_put_bytes(&place->bytes, part->bytes);
}

static void take_early(struct inbox *in) {
    struct early_part *early;
    while ((early = early_at(in, in->next))) {
        append_part(in, buf_bytes(&early->bytes));
        buf_fini(&early->bytes);
        early->index = 0;
    }
}

/* Adds a part to its message. Returns true when the message is complete. */
static bool join_part(struct gossip *g, struct inbox *in, const struct part *part) {
    if (part->number > in->number) {
        if (in->count) g->stats.parts_dropped += in->next;
        inbox_clear(g, in);
        in->number = part->number;
        in->count = part->count;
    }
    bool lacked = part->number == in->number && part->count == in->count && part->index >= in->next;
    bool early = lacked && part->index > in->next;
    if (!lacked || (early && early_at(in, part->index))) {
        g->stats.parts_dropped++;
        return false;
    }
    if (g->transfer.inbox_bytes + part->bytes.len > g->config.message_bytes_max || (early && !early_at(in, 0))) {
        g->stats.parts_dropped += in->next + 1;
        inbox_clear(g, in); /* the message can never be complete now, and others need the memory */
        return false;
    }
    uint64_t whole = (uint64_t)part->count * PART_BYTES;
    if (!g->transfer.inbox_bytes && whole <= g->config.message_bytes_max) buf_reserve(&in->message, whole); /* growing would copy it again and again */
    g->transfer.inbox_bytes += part->bytes.len;
    if (early) {
        keep_early(in, part);
    } else {
        append_part(in, part->bytes);
        take_early(in);
    }
    return in->next == in->count;
}

static bool is_for_relay(const struct member *from, const struct part *part) { return part->way == BROADCAST && !part->stays && from->near; }

/* Notes that a member is alive, if the part is newer than all before. An attacker may repeat old frames, which proves nothing. */
static void hear(struct gossip *g, struct member *from, const struct part *part) {
    if (part->way != RELAYED) from->transfer.bytes_received += part->bytes.len + PART_HEADER + SEAL_OVERHEAD_BYTES;
    uint64_t *newest = &from->transfer.newest[part->way];
    uint32_t *newest_index = &from->transfer.newest_index[part->way];
    bool is_new = part->way == BROADCAST && window_heard(g, from, part->broadcast, part->bytes.len);
    if (is_new && is_for_relay(from, part) && part->count == 1)
        relay_part(g, bytes_of(part->bytes.data - PART_HEADER, part->bytes.len + PART_HEADER));
    if (part->number < *newest || (part->number == *newest && part->index <= *newest_index)) return;
    *newest = part->number;
    *newest_index = part->index;
    bool was_silent = g->now.mono_us - from->transfer.fresh_us >= g->config.suspect_ms * MS;
    if (was_silent && from->transfer.returned_us <= from->transfer.active_us) from->transfer.returned_us = g->now.mono_us;
    if (part->way == BROADCAST || part->way == RELAYED || part->count > 1) from->transfer.active_us = g->now.mono_us;
    from->transfer.fresh_us = g->now.mono_us;
    members_heard(g, from, part->way != RELAYED);
    if (part->count > 1) from->transfer.progress_us = g->now.mono_us;
}

static void take_part(struct gossip *g, struct replica_id sender, const struct part *part) {
    struct member *from = member_known(g, sender);
    if (from) hear(g, from, part);
    else duplicate_stranger(g, sender);
    if (from && !from->present) from = NULL; /* the frame is a repeated one, or the member has left, or there is no place for it */
    if (part->count == 1) {
        transfer_take(g, part->bytes, sender);
    } else if (!from) {
        g->stats.frames_stranger++;
    } else if (join_part(g, &from->transfer.inbox[part->way], part)) {
        /* The message is taken out of the inbox first, since the member may be forgotten while it is read. */
        struct inbox *in = &from->transfer.inbox[part->way];
        struct buf whole = in->message;
        in->message = (struct buf){0};
        g->transfer.inbox_bytes -= whole.len;
        *in = (struct inbox){.number = part->number};
        if (is_for_relay(from, part)) relay_message(g, part->bytes.data - PART_HEADER, buf_bytes(&whole), (struct bytes){0});
        transfer_take(g, buf_bytes(&whole), sender);
        buf_fini(&whole);
    }
}

static void count_refused(struct gossip *g, enum status status) {
    switch (status) {
    case STATUS_ERR_VERSION: g->stats.frames_version++; break;
    case STATUS_ERR_CLUSTER: g->stats.frames_cluster++; break;
    case STATUS_ERR_KEY: g->stats.frames_key++; break;
    default: g->stats.frames_malformed++; break;
    }
}

/* part->bytes points into `plain`. */
static enum status parse_part(struct bytes plain, struct replica_id *sender, struct part *part) {
    if (plain.len < PART_HEADER) return STATUS_ERR_MALFORMED;
    const uint8_t *at = plain.data;
    uint32_t count = (uint32_t)take_big_endian(at + 30, 2);
    *sender = (struct replica_id){take_big_endian(at, 8), take_big_endian(at + 8, 8)};
    *part = (struct part){.number = take_big_endian(at + 16, 6), .index = (uint32_t)take_big_endian(at + 28, 2), .count = count & ~STAYS,
                          .stays = count & STAYS, .broadcast = take_big_endian(at + 22, 6), .bytes = bytes_of(at + PART_HEADER, plain.len - PART_HEADER)};
    part->way = part->broadcast ? BROADCAST : DIRECT;
    return part->count && part->index < part->count ? STATUS_OK : STATUS_ERR_MALFORMED;
}

/* Decrypts a frame into g->transfer.opened. */
static enum status open_part(struct gossip *g, struct bytes frame, struct replica_id *sender, struct part *part) {
    g->transfer.opened.len = 0;
    enum status status = frame_open(&g->config.keys, frame, &g->transfer.opened);
    return status == STATUS_OK ? parse_part(buf_bytes(&g->transfer.opened), sender, part) : status;
}

static void count_frame(struct gossip *g, struct bytes frame) {
    g->stats.frames_received++;
    g->stats.bytes_received += frame.len;
}

static struct bytes whole_message(const struct part *part) { return part->count == 1 ? part->bytes : (struct bytes){0}; }

/* False: the frame may be of another group. Not even its replicas may be taken. */
static bool is_of_group(struct gossip *g, struct replica_id sender, const struct part *part) {
    struct sender_info info;
    if (!groups_suspect(g, sender)) return true;
    if (sender_info_of_message(g, whole_message(part), &info)) return groups_admit(g, sender, &info);
    duplicate_stranger(g, sender);
    g->stats.frames_stranger++;
    return false;
}

/* Takes a frame whose version is not read here. False: the cluster's keys do not open it, so anybody may have sent it. */
static bool take_foreign(struct gossip *g, struct bytes frame) {
    struct replica_id sender = {0};
    struct part part;
    if (frame_open_any(&g->config.keys, frame, &g->transfer.opened) != STATUS_OK) return false;
    bool parsed = parse_part(buf_bytes(&g->transfer.opened), &sender, &part) == STATUS_OK;
    foreign_frame(g, sender, frame_version(frame), parsed ? whole_message(&part) : (struct bytes){0});
    return true;
}

/* Takes a frame of another cluster, or under another key. */
static void take_misfit(struct gossip *g, struct bytes frame, enum status status) {
    struct replica_id sender;
    struct part part;
    if (status == STATUS_ERR_KEY || frame_decrypt(&g->config.keys, frame, &g->transfer.opened) != STATUS_OK) mismatch_undecryptable(g, frame);
    else if (parse_part(buf_bytes(&g->transfer.opened), &sender, &part) == STATUS_OK) mismatch_frame(g, sender, frame, whole_message(&part));
}

void transfer_frame(struct gossip *g, struct bytes frame) {
    struct replica_id sender;
    struct part part;
    count_frame(g, frame);
    if (!g->config.is_mesh && gossip_is_for_mesh(g, frame)) return;
    enum status status = open_part(g, frame, &sender, &part);
    if (status == STATUS_ERR_VERSION && take_foreign(g, frame)) return;
    if (status == STATUS_ERR_CLUSTER || status == STATUS_ERR_KEY) take_misfit(g, frame, status);
    if (status != STATUS_OK)
        count_refused(g, status);
    else if (foreign_admits(g, sender, frame_version(frame), whole_message(&part)) && is_of_group(g, sender, &part))
        take_part(g, sender, &part);
}

bool transfer_relayed(struct gossip *g, struct bytes plain) {
    struct replica_id sender;
    struct part part;
    if (parse_part(plain, &sender, &part) != STATUS_OK || !part.broadcast || part.stays) return false;
    part.way = RELAYED;
    take_part(g, sender, &part);
    return true;
}

bool transfer_urgent(struct gossip *g, struct bytes frame) {
    struct replica_id sender;
    struct part part;
    struct message m;
    if (open_part(g, frame, &sender, &part) != STATUS_OK || part.count != 1) return false;
    if (groups_suspect(g, sender)) return false;
    if (message_open(g, &m, part.bytes, sender) != STATUS_OK) return false;
    bool urgent = m.kind < MESSAGE_KINDS && g->kinds[m.kind].flags & KIND_URGENT;
    bool taken = urgent && !is_stranger(&m) && m.from->process.is_known && m.from->owns_address; /* else it may move in: that hangs up */
    if (taken) {
        count_frame(g, frame);
        hear(g, m.from, &part);
        message_read(g, &m);
    }
    wire_close(&m.r);
    return taken;
}
