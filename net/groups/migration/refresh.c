/* Asks nodes for their slot maps, for commands that cannot wait for an announcement.
 *
 * ANNEAL AWAIT needs the maps of the nodes in its token. And a process that was paused may have been forgotten meanwhile, so that slots have
 * migrated without it. It asks all nodes before its next write, since the announcements in its queues are stale. */
#include "gossip/services/trips.h"
#include "net/groups/migration/state.h"

#define ANSWER_MS 2000 /* without an answer in this time, the node serves as in a partition */
#define AGAIN_MS 20

static uint64_t *streams_of(const struct refresh *r) { return (uint64_t *)(void *)r->streams.data; }
static size_t count_streams(const struct refresh *r) { return r->streams.len / sizeof(uint64_t); }
static int64_t patience_us(const struct migrator *m) { return ANSWER_MS * MS + 2 * gossip_trip_us(m->mesh); }

static void close_stream(struct migrator *m, size_t at) {
    struct refresh *r = &m->refresh;
    gossip_stream_close(m->mesh, streams_of(r)[at]);
    streams_of(r)[at] = streams_of(r)[count_streams(r) - 1];
    r->streams.len -= sizeof(uint64_t);
}

/* A round serves all refreshes that were asked for before it. */
static void begin_round(struct migrator *m) {
    struct refresh *r = &m->refresh;
    r->refresh_id = atomic_load(&m->slot_map->refreshes_wanted);
    r->began_us = m->now_us;
    uint64_t asked = atomic_exchange(&m->slot_map->asked_nodes, 0);
    ROSTER_EACH (f, &m->nodes) {
        if (f->is_self || !f->is_up || !(asked & slot_map_node_bit(f->node))) continue;
        uint64_t stream = gossip_stream_open(m->mesh, STREAM_MAP, f->node, &r->mail.user);
        gossip_stream_send(m->mesh, stream, buf_bytes(&m->packed));
        buf_put(&r->streams, &stream, sizeof stream);
    }
}

static void take_answers(struct migrator *m) {
    struct refresh *r = &m->refresh;
    struct letter letter;
    for (struct unpacker letters = mailbox_take(&r->mail); letter_next(&letters, &letter);) {
        for (size_t i = count_streams(r); i--;) {
            if (streams_of(r)[i] != letter.stream) continue;
            if (!letter.is_end && letter.bytes.len && grouped_learn_packed(m->grouped, letter.bytes)) r->answered_us = r->began_us;
            close_stream(m, i);
        }
    }
    while (r->streams.len && m->now_us >= r->began_us + patience_us(m)) close_stream(m, 0);
}

static bool is_idle(const struct migrator *m) { return atomic_load(&m->slot_map->refreshes_done) == m->refresh.refresh_id; }

static void recheck_stale_map(struct migrator *m) {
    struct refresh *r = &m->refresh;
    if (!r->stale_since_us || m->now_us >= r->stepped_us + STALL_US) r->stale_since_us = m->now_us;
    bool is_sure = r->answered_us >= r->stale_since_us && is_idle(m), is_alone = m->nodes.count == 1 || !m->is_open;
    if (is_sure || is_alone || m->now_us >= r->stale_since_us + patience_us(m)) {
        r->stale_since_us = 0;
        atomic_store(&m->slot_map->trusted_until_us, m->now_us + STALL_US);
        maps_wake_clients(m);
    } else if (is_idle(m) && m->now_us >= r->began_us + AGAIN_MS * MS) {
        slot_map_refresh(m->host, UINT64_MAX);
    }
}

int64_t refresh_step(struct migrator *m) {
    struct refresh *r = &m->refresh;
    take_answers(m);
    if (!is_idle(m) && !r->streams.len && (maps_settle(m) || !m->is_open)) {
        atomic_store(&m->slot_map->refreshes_done, r->refresh_id);
        maps_wake_clients(m);
    }
    grouped_note_running(m->grouped, m->now_us);
    if (slot_map_may_be_stale(m->slot_map, m->now_us)) recheck_stale_map(m);
    r->stepped_us = m->now_us;
    if (!is_idle(m) || r->refresh_id == atomic_load(&m->slot_map->refreshes_wanted))
        return r->stale_since_us ? m->now_us + AGAIN_MS * MS : INT64_MAX;
    begin_round(m);
    return m->now_us;
}

void refresh_init(struct migrator *m, struct waker waker) { mailbox_init(&m->refresh.mail, m->mesh, waker); }

void refresh_fini(struct migrator *m) {
    atomic_store(&m->slot_map->trusted_until_us, INT64_MAX);
    mailbox_fini(&m->refresh.mail);
    buf_fini(&m->refresh.streams);
}
