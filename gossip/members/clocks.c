/* Estimates the clocks of the members. One message cannot tell a clock that is 15 s behind from a queue of 15 s. So messages only give
 * bounds, as in NTP (RFC 5905):
 *
 *   any message   offset >= its clock - when it arrived
 *   an answer     offset <= its clock - when the question left
 *
 * A member's offset begins as that of this node's own clock, and moves when a bound excludes it. Delay only widens the bounds. So nodes
 * with equal clocks use them unchanged on any link. A clock that is ahead shows in its first message, and one that is behind a round trip
 * later. Only members that look behind are asked, so a cluster on a fast network sends no questions.
 *
 *   DIGEST  := ... wall-clock                       the sender's own; every heartbeat, and at once when a link comes up
 *   MEMBERS := ... count (member wall-clock)*       of others, as the sender has heard them itself
 *   CLOCK   := token [wall-clock]                   a question, or its answer
 *
 * A token tells its sender when it has asked.
 *
 * A member's own clock is only taken from a message that is newer than all before, since an attacker may replay old ones. While a member
 * sends nothing to this node, the clock that other members report for it is used, and they are asked by tables. So a node that reaches only
 * one member knows the clocks of all. */
#include "core/minmax.h"
#include "gossip/members/state.h"

#define SILENT_MS 20000                /* if a member was silent for this long, its clock is taken from others */
#define RETURN_MS 5                    /* an answer moves an offset this far towards the local clock, within its bounds */
#define CALM_BEATS 4                   /* least pause between queries about gaps under a second */
#define PAUSE_TRIPS 4                  /* between queries to another region. Queueing makes clocks look behind, and queries add to it */
#define TABLE_WEIGHT 10                /* large clusters query this many times less often by tables */
#define WALL_MS_MAX (INT64_C(1) << 46) /* the year 4199; the time of a write (core/hlc.h) cannot be later */

static int64_t within(int64_t x, int64_t least, int64_t most) { return x > most ? most : max_i64(x, least); }

/* ------------------------------------------------------------------- bounds */

/* Guesses the offset of a new or stepped clock. If the local clock is no guide, the lower bound is safest: keys then expire late, not
 * early. */
static int64_t guess(const struct gossip *g, int64_t least_ms, int64_t most_ms) {
    return g->time.own_ms > most_ms ? least_ms : max_i64(g->time.own_ms, least_ms);
}

static void take_least(const struct gossip *g, struct clock_heard *c, int64_t least_ms, bool is_indirect) {
    if (!c->known) c->offset_ms = g->time.own_ms;
    c->least_ms = least_ms;
    bool is_new = least_ms - c->offset_ms > CLOCK_AGREE_MS || (c->is_indirect && !is_indirect && !clock_is_doubted(c));
    c->offset_ms = is_new ? guess(g, least_ms, least_ms + CLOCK_AGREE_MS) : max_i64(c->offset_ms, least_ms);
    c->known = c->known || !clock_is_doubted(c);
    c->heard = true;
    c->heard_us = g->now.mono_us;
    c->is_indirect = is_indirect;
}

/* Applies the upper bound: the last message was written after `asked_us`. */
static void take_most(const struct gossip *g, struct clock_heard *c, int64_t asked_us) {
    assert(c->heard_us == g->now.mono_us);
    int64_t most_ms = c->least_ms + g->now.mono_us / MS - asked_us / MS, own_ms = g->time.own_ms;
    if (c->offset_ms > most_ms) {
        c->offset_ms = !c->known || c->offset_ms - most_ms > CLOCK_AGREE_MS ? guess(g, c->least_ms, most_ms) : most_ms;
    } else if (own_ms >= c->least_ms && own_ms <= most_ms && most_ms - c->least_ms <= CLOCK_AGREE_MS) {
        c->offset_ms = within(own_ms, c->offset_ms - RETURN_MS, c->offset_ms + RETURN_MS);
    }
    c->known = true; /* even with wide bounds, or a node behind a lasting queue would never remove expired keys */
}

/* By how much an answer could move the offset. */
static int64_t gap_ms(const struct gossip *g, const struct clock_heard *c) {
    return c->heard ? max_i64(c->offset_ms, guess(g, c->least_ms, c->least_ms + CLOCK_AGREE_MS)) - c->least_ms : 0;
}

/* ---------------------------------------------------------------- questions */

/* Tokens of joins are small numbers, and other processes of this node have other bases. */
static uint64_t token_base(const struct gossip *g) {
    uint64_t state = g->config.self.incarnation;
    return rng_mix(&state) >> 3 | UINT64_C(1) << 61;
}

/* False: the token is unknown, or a later query was answered. */
static bool take_token(const struct gossip *g, struct clock_heard *c, uint64_t token) {
    uint64_t asked_us = token - token_base(g);
    if (asked_us <= (uint64_t)c->answered_us || asked_us > (uint64_t)c->asked_us) return false;
    c->answered_us = (int64_t)asked_us;
    return true;
}

/* The pause grows with the cluster, since every node may be asking every other. */
static bool is_due(const struct gossip *g, const struct member *m, int64_t about_ms, bool by_table) {
    if (about_ms <= CLOCK_STEADY_MS) return false;
    int64_t count = g->member_count, load = by_table ? count * within(count, 1, TABLE_WEIGHT) : count;
    int64_t beats = about_ms > CLOCK_AGREE_MS || m->clock.answered_us < m->found_us ? 1 + load / 32 : max_i64(CALM_BEATS, load);
    int64_t pause_us = max_i64(beats * g->config.heartbeat_ms * MS, m->near || !m->clock.known ? 0 : PAUSE_TRIPS * m->ack_us);
    return !m->clock.asked_us || m->clock.asked_us < m->found_us || g->now.mono_us - m->clock.asked_us >= pause_us;
}

void clocks_ask(struct gossip *g, struct member *m) {
    struct clock_heard *c = &m->clock;
    struct wire_writer w;
    bool by_table = c->reported_gap_ms > CLOCK_STEADY_MS;
    if (!is_due(g, m, max_i64(c->is_indirect ? 0 : gap_ms(g, c), c->reported_gap_ms), by_table) || !member_is_heard(g, m)) return;
    c->asked_us = g->now.mono_us;
    uint64_t token = token_base(g) + (uint64_t)c->asked_us;
    if (by_table) {
        members_write_join(g, &w, token - 1); /* each token is accepted once */
        transfer_send(g, m, &w);
    }
    message_begin(g, &w, MESSAGE_CLOCK);
    wire_u64(&w, token);
    transfer_send(g, m, &w);
}

bool clocks_are_awaited(const struct gossip *g) {
    for (uint32_t i = 0; i < g->member_count && gossip_time_from(g) != TIME_MAJORITY; i++) {
        const struct member *m = g->members[i];
        const struct clock_heard *c = &m->clock;
        bool is_open = m->beat_us && c->heard && !c->known;
        if (is_open && member_counts(m) && g->now.mono_us - m->found_us < g->config.down_ms * MS) return true;
    }
    return false;
}

/* ----------------------------------------------------------------- messages */

static void write_clock(struct wire_writer *w, int64_t wall_ms) { wire_u64(w, (uint64_t)within(wall_ms, 0, WALL_MS_MAX)); }

/* Reads a wall clock, and returns the lower bound of its offset. */
static int64_t read_clock(const struct gossip *g, struct wire_reader *r) {
    uint64_t wall_ms = wire_read_u64(r);
    if (wall_ms > WALL_MS_MAX) r->bad = true;
    return r->bad ? 0 : (int64_t)wall_ms - g->now.mono_us / MS;
}

void clocks_write_own(struct gossip *g, struct wire_writer *w) { write_clock(w, g->config.clock.now(g->config.clock.self).wall_ms); }

static void take_reading(struct gossip *g, struct clock_heard *c, int64_t least_ms, bool answers) {
    take_least(g, c, least_ms, false);
    if (answers) take_most(g, c, c->answered_us);
    time_settle(g);
}

int64_t clocks_read_own(struct gossip *g, struct wire_reader *r, struct member *from) {
    int64_t least_ms = read_clock(g, r);
    bool fresh = from->transfer.fresh_us == g->now.mono_us;
    if (r->bad || !fresh) return 0;
    take_reading(g, &from->clock, least_ms, false);
    return g->now.wall_ms - (from->clock.offset_ms - least_ms);
}

void clock_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    struct wire_writer w;
    uint64_t token = wire_read_u64(r);
    if (r->bad) return;
    if (r->at < r->end) {
        int64_t least_ms = read_clock(g, r);
        if (!r->bad && take_token(g, &from->clock, token)) take_reading(g, &from->clock, least_ms, true);
        return;
    }
    message_begin(g, &w, MESSAGE_CLOCK);
    wire_u64(&w, token);
    clocks_write_own(g, &w);
    transfer_send(g, from, &w);
}

/* Omits members that are down: a starting node assumes that all are up. */
static bool tells_of(const struct gossip *g, const struct member *m) {
    return m->clock.known && !m->clock.is_indirect && !clock_is_doubted(&m->clock) && member_status_of(g, m) < MEMBER_DOWN;
}

void clocks_write(const struct gossip *g, struct wire_writer *w) {
    uint64_t count = 0;
    for (uint32_t i = 0; i < g->member_count; i++) count += tells_of(g, g->members[i]);
    wire_u64(w, count);
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (!tells_of(g, m)) continue;
        wire_dot(w, dot_make(m->replica, 0));
        write_clock(w, m->clock.offset_ms + g->now.mono_us / MS);
    }
}

/* Returns the gap that justifies a query. A newly found member will soon send its own clock. */
static int64_t hear_of(const struct gossip *g, struct member *m, int64_t least_ms, int64_t asked_us) {
    struct clock_heard *c = &m->clock;
    if (c->known && !c->is_indirect && g->now.mono_us - c->heard_us < SILENT_MS * MS) return 0;
    take_least(g, c, least_ms, true);
    if (asked_us) take_most(g, c, asked_us);
    return clock_is_doubted(c) || g->now.mono_us - m->found_us >= g->config.suspect_ms * MS ? gap_ms(g, c) : 0;
}

void clocks_read(struct gossip *g, struct wire_reader *r, uint64_t answered) {
    struct member *from = member_find(g, message_with(r)->sender);
    uint64_t count = r->bad ? 0 : wire_read_u64(r);
    int64_t widest_ms = 0, asked_us = from && take_token(g, &from->clock, answered) ? from->clock.answered_us : 0;
    if (count > MEMBERS_MAX) r->bad = true;
    for (uint64_t i = 0; i < count && !r->bad; i++) {
        uint32_t replica = dot_replica(wire_read_dot(r));
        int64_t least_ms = read_clock(g, r);
        struct member *m = r->bad ? NULL : member_find(g, replicas_id(g->config.replicas, replica));
        if (m) widest_ms = max_i64(widest_ms, hear_of(g, m, least_ms, asked_us));
    }
    if (from) from->clock.reported_gap_ms = widest_ms;
    time_settle(g);
}
