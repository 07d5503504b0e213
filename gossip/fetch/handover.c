/* A node that is about to stop may have the only copies of values, since the others have evicted them.
 *
 *   LACKING := number [(shard + 1, hash)* 0]           which keys have you evicted? Fetch them now if you have room, and these first
 *   LACKED  := number fills (shard + 1, hash*, 0)* 0   these; `fills` is 1 if the sender will fetch some
 *
 * In a round, the members are asked one after the other, the one with most room first, until no key is left that all of them lack. Usually
 * the first one lacks nothing. Keys are named only where ghosts travel between regions, since a member may
 * never get through all its ghosts there. */
#include <stdlib.h>

#include "core/order.h"
#include "gossip/eviction/holdings.h"
#include "gossip/services/services.h"

#define PATIENCE_MS 1000 /* plus four round trips */
#define MISSES_MAX 6U
#define URGED_MAX 128U
#define BATCH 256U

struct lacked_key {
    uint64_t hash, shard;
};
_Static_assert(offsetof(struct lacked_key, hash) == 0, "order_u64 compares the first field");

static void write_evicted(struct shard *shard, struct wire_writer *w) {
    uint64_t hashes[BATCH], from = 0;
    for (size_t count = BATCH; count == BATCH;) {
        count = shard_lacked_keys(shard, from, hashes, BATCH);
        for (size_t i = 0; i < count; i++)
            if (hashes[i]) wire_u64(w, hashes[i]);
        if (count && !(from = hashes[count - 1] + 1)) break;
    }
    wire_u64(w, 0);
}

static void fetch_urged(struct gossip *g, struct wire_reader *r) {
    for (uint32_t s, count = 0; r->at != r->end && message_next_shard(g, r, &s);) {
        uint64_t hash = wire_read_u64(r);
        r->bad = r->bad || ++count > URGED_MAX;
        if (r->bad || !fill_has_room(g) || !shard_view_try_lock(g, s)) continue;
        bool lacks = shard_lacks_key(g->config.shards[s], hash);
        shard_unlock(g->config.shards[s]);
        if (lacks) gossip_fetch_optional(g, s, hash, g->now.mono_us);
    }
}

void lacking_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct wire_writer w;
    uint64_t number = wire_read_u64(r);
    fetch_urged(g, r);
    if (r->bad) return;
    fill_soon(g);
    message_begin(g, &w, MESSAGE_LACKED);
    wire_u64(&w, number);
    wire_u64(&w, fill_has_room(g) || fill_lacks_persistent(g));
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        if (!shard_view_try_lock(g, s)) { /* a slow script holds the shard, so its ghosts are unknown */
            wire_fini(&w);
            return;
        }
        wire_u64(&w, s + 1);
        write_evicted(g->config.shards[s], &w);
        shard_unlock(g->config.shards[s]);
    }
    wire_u64(&w, 0);
    transfer_send(g, from, &w);
}

/* ------------------------------------------------------ the node that stops */

static bool was_asked(const struct handover *h, const struct member *m) {
    for (uint32_t i = 0; i < h->asked_count; i++)
        if (h->asked[i] == m->id.node) return true;
    return false;
}

/* A member that is still joining lacks more than its ghosts. It is waited for, and not asked. */
static struct member *next_member(struct gossip *g) {
    struct handover *h = &g->services->handover;
    struct member *best = NULL;
    for (uint32_t i = 0; i < g->member_count; i++) {
        struct member *m = g->members[i];
        if (!member_answers(g, m) || was_asked(h, m)) continue;
        if (!m->replication->report.joined)
            h->fills = true;
        else if (!best || maxmemory_of(m) > maxmemory_of(best))
            best = m;
    }
    return best;
}

/* True if the writer is reachable and never evicts. Its values are safe, even if a frequently written key has ghosts on every member. */
static bool keeps_its_writes(const void *gossip, uint32_t replica, bool is_learned) {
    const struct gossip *g = gossip;
    (void)is_learned;
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (m->replica == replica) return member_answers(g, m) && maxmemory_of(m) == UINT64_MAX && !m->replication->room.spill_memory;
    }
    return false;
}

static uint64_t count_keys(struct gossip *g) {
    struct handover *h = &g->services->handover;
    uint64_t count = 0;
    struct lacked_key key;
    h->urged.len = 0;
    for (uint32_t s = 0; !h->answers && s < g->config.shard_count; s++) count += shard_key_count(g->config.shards[s]);
    for (size_t at = 0; at < h->lacked.len; at += sizeof key) {
        memcpy(&key, h->lacked.data + at, sizeof key);
        if (!shard_view_try_lock(g, (uint32_t)key.shard)) continue;
        struct shard *shard = g->config.shards[key.shard];
        bool counts = shard_holds_whole(shard, key.hash, g->now.wall_ms) &&
                      !(ghosts_travel(g) && shard_values_are_by(shard, key.hash, keeps_its_writes, g));
        shard_unlock(shard);
        count += counts;
        if (counts && count <= URGED_MAX && ghosts_travel(g)) buf_put(&h->urged, &key, sizeof key);
    }
    return count;
}

static void write_urged(const struct handover *h, struct wire_writer *w) {
    struct lacked_key key;
    for (size_t at = 0; at < h->urged.len; at += sizeof key) {
        memcpy(&key, h->urged.data + at, sizeof key);
        wire_u64(w, key.shard + 1);
        wire_u64(w, key.hash);
    }
    wire_u64(w, 0);
}

static void ask_next(struct gossip *g) {
    struct handover *h = &g->services->handover;
    struct wire_writer w;
    struct member *m = h->answers && !h->lacked.len ? NULL : next_member(g);
    assert(h->runs);
    h->number++;
    if (!m) {
        h->runs = false;
        h->has_news = true;
        h->found = (struct gossip_handover){.keys = count_keys(g), .sure = h->answers, .alone = true, .fills = h->fills};
        for (uint32_t i = 0; i < g->known_count; i++) h->found.alone = h->found.alone && !member_counts(g->known[i]);
        return;
    }
    h->asked = mem_realloc(h->asked, (h->asked_count + 1) * sizeof *h->asked);
    h->asked[h->asked_count++] = m->id.node;
    h->late_us = g->now.mono_us + ((PATIENCE_MS * MS + 4 * round_trip_us(m)) << (m->near ? 0 : h->misses));
    message_begin(g, &w, MESSAGE_LACKING);
    wire_u64(&w, h->number);
    if (h->urged.len && !h->fills) write_urged(h, &w); /* one member with room is enough */
    transfer_send(g, m, &w);
}

void lacked_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct handover *h = &g->services->handover;
    struct buf both = {0};
    uint64_t number = wire_read_u64(r), fills = wire_read_u64(r);
    if (r->bad || !h->runs || number != h->number || from->id.node != h->asked[h->asked_count - 1]) return;
    size_t before = h->lacked.len / sizeof(struct lacked_key);
    for (uint32_t s; message_next_shard(g, r, &s);)
        for (struct lacked_key key = {.shard = s}; (key.hash = wire_read_u64(r)) && !r->bad;)
            if (!h->answers || bsearch(&key, h->lacked.data, before, sizeof key, order_u64)) buf_put(&both, &key, sizeof key);
    if (r->bad) {
        buf_fini(&both);
        return;
    }
    if (both.len) qsort(both.data, both.len / sizeof(struct lacked_key), sizeof(struct lacked_key), order_u64);
    buf_fini(&h->lacked);
    h->lacked = both;
    h->answers++;
    h->fills = h->fills || fills;
    ask_next(g);
}

/* A long answer takes time on a slow link. So a reachable far member is asked again, with a longer timeout. */
static void give_up(struct gossip *g) {
    struct handover *h = &g->services->handover;
    assert(h->asked_count > 0);
    const struct member *m = member_of_node(g, h->asked[h->asked_count - 1]);
    if (m && !m->near && member_answers(g, m) && h->misses < MISSES_MAX) {
        h->misses++;
        h->asked_count--;
        if (!h->found.sure) h->found.keys = count_keys(g); /* for the log file, if time runs out */
    }
    ask_next(g);
}

static void begin_round(struct gossip *g) {
    struct handover *h = &g->services->handover;
    h->asked_count = h->answers = 0;
    h->lacked.len = 0;
    h->fills = false;
    h->runs = true;
    ask_next(g);
}

bool gossip_hand_over(struct gossip *g, struct gossip_handover *out) {
    struct handover *h = &g->services->handover;
    gossip_enter(g);
    if (!h->runs && !h->has_news) {
        begin_round(g);
    } else if (h->runs && g->now.mono_us >= h->late_us) {
        give_up(g);
    }
    bool has_news = h->has_news;
    h->has_news = false;
    *out = h->found;
    pthread_mutex_unlock(&g->lock);
    return has_news;
}

void handover_drop_round(struct gossip *g) {
    struct handover *h = &g->services->handover;
    handover_free(g);
    *h = (struct handover){.number = h->number};
}

void handover_free(struct gossip *g) {
    mem_free(g->services->handover.asked);
    buf_fini(&g->services->handover.lacked);
    buf_fini(&g->services->handover.urged);
}
