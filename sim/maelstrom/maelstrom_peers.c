/* Gossip's transport over Maelstrom's network.
 *
 * Gossip expects links that come up and go down, as nng's do. When a link comes up again, gossip starts over at once, and need not
 * find out by timeouts what was lost. Maelstrom has no connections, so this file derives them from silence:
 *
 *   up      the peer was heard within 2.6 heartbeats. Gossip sends to every peer at each heartbeat
 *   down    the peer is silent. It gets a hello every HELLO_MS until it is heard again
 *   hello   means "I had lost you". The receiver takes its own link down and up again, because its messages were lost as well
 *
 * Maelstrom starts nodes one after the other. If a node sends a message to one that Maelstrom has not started yet, Maelstrom stops
 * reading from the sender, and the test fails. So a node sends no hello until it gets one, or a request other than init, since clients
 * begin when all nodes have started. After QUIET_MS it does so anyway. */
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>

#include "sim/maelstrom/maelstrom_state.h"

#define HEARTBEATS_A_SECOND 12 /* the most that a node gets from all its peers together */
#define HELLO_MS 200
#define QUIET_MS 10000
#define FRAMES_WAIT_BYTES (4u << 20) /* frames are refused when this much output waits */

static void put_head(struct maelstrom *m, int peer, const char *type) {
    buf_put_str(&m->out, "{\"src\":");
    text_put_string(&m->out, buf_bytes(&m->peers[m->self].name));
    buf_put_str(&m->out, ",\"dest\":");
    text_put_string(&m->out, buf_bytes(&m->peers[peer].name));
    buf_printf(&m->out, ",\"body\":{\"type\":\"%s\"", type);
}

/* ----------------------------------------------------------------- the port */

static enum status dial(void *self, int link, const char *address, bool broadcasts) {
    struct maelstrom *m = self;
    char *end;
    unsigned long peer = strtoul(address, &end, 10);
    if (!*address || *end || peer >= m->peer_count) return STATUS_ERR_INVALID;
    m->links[link] = (struct link){.peer = (int)peer, .broadcasts = broadcasts};
    return STATUS_OK;
}

static void hangup(void *self, int link) { ((struct maelstrom *)self)->links[link] = (struct link){.peer = -1}; }

static enum status send_frame(void *self, int link, struct bytes frame) {
    struct maelstrom *m = self;
    struct link *l = &m->links[link];
    if (l->peer < 0 || !l->up) return STATUS_ERR_NOT_FOUND;
    if (m->out.len >= FRAMES_WAIT_BYTES) {
        l->refused = true;
        return STATUS_ERR_BUSY;
    }
    put_head(m, l->peer, "anneal");
    buf_put_str(&m->out, ",\"frame\":\"");
    size_t size = sodium_base64_ENCODED_LEN(frame.len, sodium_base64_VARIANT_ORIGINAL);
    buf_reserve(&m->out, size);
    sodium_bin2base64((char *)m->out.data + m->out.len, size, frame.data, frame.len, sodium_base64_VARIANT_ORIGINAL);
    m->out.len += size - 1; /* without the 0 at the end */
    buf_put_str(&m->out, "\"}}\n");
    return STATUS_OK;
}

/* Maelstrom has no broadcast, so each peer gets a message of its own. */
static void broadcast(void *self, struct bytes frame) {
    for (int i = 0; i < GOSSIP_LINKS; i++)
        if (((struct maelstrom *)self)->links[i].broadcasts && send_frame(self, i, frame) == STATUS_ERR_BUSY) return;
}

struct transport_port peers_port(struct maelstrom *m) { return (struct transport_port){dial, hangup, send_frame, broadcast, m}; }

static void step(struct maelstrom *m, struct gossip_event event) { gossip_step(m->node->gossip, &event, node_now(m->node)); }

/* Tells gossip which links have room again, after a frame was refused. */
void peers_room(struct maelstrom *m) {
    for (int i = 0; i < GOSSIP_LINKS && m->out.len < FRAMES_WAIT_BYTES / 2; i++) {
        if (!m->links[i].refused) continue;
        m->links[i].refused = false;
        step(m, (struct gossip_event){.kind = GOSSIP_SENT, .link = i});
    }
}

/* ----------------------------------------------------------------- arriving */

int peers_find(const struct maelstrom *m, struct bytes name) {
    for (uint32_t i = 0; i < m->peer_count; i++)
        if (i != m->self && bytes_equal(buf_bytes(&m->peers[i].name), name)) return (int)i;
    return -1;
}

/* Tells gossip if the links to a peer came up or went down. */
static void tell_links(struct maelstrom *m, int peer) {
    bool up = m->peers[peer].up;
    for (int i = 0; i < GOSSIP_LINKS; i++) {
        if (m->links[i].peer != peer || m->links[i].up == up) continue;
        m->links[i].up = up;
        m->links[i].refused = false;
        step(m, (struct gossip_event){.kind = up ? GOSSIP_UP : GOSSIP_DOWN, .link = i});
    }
}

static void set_up(struct maelstrom *m, int peer, bool up) {
    m->peers[peer].up = up;
    tell_links(m, peer);
}

static void heard(struct maelstrom *m, int peer) {
    m->peers[peer].heard_us = node_now(m->node).mono_us;
    set_up(m, peer, true);
}

void peers_hello(struct maelstrom *m, int peer) {
    peers_known(m);
    set_up(m, peer, false);
    heard(m, peer);
}

void peers_frame(struct maelstrom *m, int peer, yyjson_val *body) {
    struct bytes text;
    struct buf frame = {0};
    if (!text_of(yyjson_obj_get(body, "frame"), &text)) text = (struct bytes){0};
    buf_reserve(&frame, text.len / 4 * 3 + 3);
    bool decodes = text.len && sodium_base642bin(frame.data, frame.cap, (const char *)text.data, text.len, NULL, &frame.len, NULL,
                                                 sodium_base64_VARIANT_ORIGINAL) == 0;
    if (decodes) {
        heard(m, peer);
        step(m, (struct gossip_event){.kind = GOSSIP_FRAME, .frame = buf_bytes(&frame)});
    } else {
        COUNT(m, frames_foreign, "a frame that is none");
    }
    buf_fini(&frame);
}

/* -------------------------------------------------------------------- time */

/* Here a heartbeat is a message for each peer, so a large cluster has them less often than each second. Writes do not wait for them. */
int64_t peers_heartbeat_ms(const struct maelstrom *m) {
    return m->peer_count > HEARTBEATS_A_SECOND ? 1000 * (m->peer_count - 1) / HEARTBEATS_A_SECOND : 1000;
}

void peers_quiet(struct maelstrom *m) { m->quiet_until_us = node_now(m->node).mono_us + QUIET_MS * 1000; }

void peers_known(struct maelstrom *m) { m->quiet_until_us = 0; }

static int64_t peer_tick(struct maelstrom *m, int peer, int64_t now_us) {
    struct peer *p = &m->peers[peer];
    int64_t silent_us = 2600 * peers_heartbeat_ms(m);
    if (p->up && now_us - p->heard_us >= silent_us) set_up(m, peer, false);
    if (p->up) return p->heard_us + silent_us;
    if (now_us < m->quiet_until_us) return m->quiet_until_us;
    if (!p->hello_us || now_us - p->hello_us >= HELLO_MS * 1000) {
        p->hello_us = now_us;
        put_head(m, peer, "anneal_hello");
        buf_put_str(&m->out, "}}\n");
    }
    return p->hello_us + HELLO_MS * 1000;
}

int64_t peers_tick(struct maelstrom *m, struct now now) {
    int64_t next = INT64_MAX;
    for (uint32_t i = 0; i < m->peer_count; i++) {
        if (i == m->self) continue;
        int64_t due = peer_tick(m, (int)i, now.mono_us);
        if (due < next) next = due;
        tell_links(m, (int)i); /* for links that were dialled since the peer came up */
    }
    return next;
}
