/* One time for the cluster.
 *
 * SET k v EX 10 on one node stores the time at which k expires. Other nodes compare that with their own time. If a clock were wrong,
 * keys would vanish too early, or on some nodes only. So each node works out the time that most members agree on, and uses that.
 *
 *   cluster's time  =  own monotonic clock  +  median of the members' offsets
 *   offset          =  what a member's wall clock shows  -  what our monotonic clock shows at that moment
 *
 * Nodes tell each other what their wall clocks show, and never the time that they worked out, so that a mistake does not spread. A
 * message takes some time, which makes an offset look too small. So the largest offset of the last seconds is used: its message was the
 * fastest.
 *
 * Example: the clocks of A and C are right, and that of B is an hour ahead. The median of (0, 0, 1 h) is 0, on all three nodes.
 *
 * Until a majority agrees, EX 10 counts from the latest clock that is known, and keys expire by the earliest. So if only A and B are there, a
 * key with EX 10 lives for 10 s or longer, and never less. (The middle of a few clocks may be wrong.)
 *
 * When a majority has agreed on a time, that stays in force until a majority agrees on another one. It goes on by the monotonic clock.
 * So nothing changes if the network is cut, a member stops, or somebody sets a clock.
 *
 *   DIGEST  := ... wall-clock                       the sender's own; every heartbeat, and at once when a link comes up
 *   MEMBERS := ... count (member wall-clock)*       of others, as the sender has heard them itself
 *
 * A member's own clock is only taken from a message that is newer than all before, since an attacker may repeat old ones. While a
 * member sends nothing to this node, the clock that others tell for it is used. So a node that reaches only one member knows the clocks
 * of all. */
#include <assert.h>
#include <stdlib.h>

#include "gossip/members/state.h"

#define WINDOW_MS 4000            /* the largest offset of the last two such windows is used */
#define SILENT_MS 20000           /* if a member was silent for this long, its clock is taken from others */
#define AGREE_MS 1000             /* clocks agree if they differ by no more than this */
#define STEADY_MS 10              /* smaller differences do not change the time */
#define WALL_MS_MAX (INT64_C(1) << 46) /* the year 4199; the time of a write (core/hlc.h) cannot be later */

/* ------------------------------------------------------------------ offsets */

static int64_t offset_of(struct now now) { return now.wall_ms - now.mono_us / MS; }
static int64_t least_delayed(const struct clock_heard *c) { return c->offset_ms > c->before_ms ? c->offset_ms : c->before_ms; }

static void hear(struct clock_heard *c, int64_t offset_ms, bool told, int64_t now_us) {
    bool speaks = c->known && !c->told && now_us - c->since_us < SILENT_MS * MS;
    if (told && speaks) return;
    if (!c->known || c->told != told) {
        *c = (struct clock_heard){.known = true, .told = told, .offset_ms = offset_ms, .before_ms = offset_ms, .since_us = now_us};
    } else if (now_us - c->since_us >= WINDOW_MS * MS) {
        c->before_ms = c->offset_ms;
        c->offset_ms = offset_ms;
        c->since_us = now_us;
    } else if (offset_ms > c->offset_ms) {
        c->offset_ms = offset_ms;
    }
}

/* ----------------------------------------------------------------- messages */

static void write_clock(struct wire_writer *w, int64_t wall_ms) {
    wire_u64(w, wall_ms < 0 ? 0 : wall_ms > WALL_MS_MAX ? (uint64_t)WALL_MS_MAX : (uint64_t)wall_ms);
}

/* Reads a wall clock, and returns it as an offset. */
static int64_t read_clock(const struct gossip *g, struct wire_reader *r) {
    uint64_t wall_ms = wire_read_u64(r);
    if (wall_ms > WALL_MS_MAX) r->bad = true;
    return r->bad ? 0 : (int64_t)wall_ms - g->now.mono_us / MS;
}

void time_write_own(struct gossip *g, struct wire_writer *w) { write_clock(w, g->config.clock.now(g->config.clock.self).wall_ms); }

int64_t time_read_own(struct gossip *g, struct wire_reader *r, struct member *from) {
    if (r->bad || r->at == r->end) return g->now.wall_ms; /* an older version of anneal does not send its clock */
    int64_t offset_ms = read_clock(g, r);
    bool fresh = from->transfer.fresh_us == g->now.mono_us;
    if (r->bad || !fresh) return 0;
    hear(&from->clock, offset_ms, false, g->now.mono_us);
    time_settle(g);
    return g->now.wall_ms - (least_delayed(&from->clock) - offset_ms);
}

/* True if others are told the clock of this member. Members that are down are left out: a node that has just started takes every member
 * for up. */
static bool tells_of(const struct gossip *g, const struct member *m) {
    return m->clock.known && !m->clock.told && member_status_of(g, m) < MEMBER_DOWN;
}

void time_write(const struct gossip *g, struct wire_writer *w) {
    uint64_t count = 0;
    for (uint32_t i = 0; i < g->member_count; i++) count += tells_of(g, g->members[i]);
    wire_u64(w, count);
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (!tells_of(g, m)) continue;
        wire_dot(w, dot_make(m->replica, 0));
        write_clock(w, least_delayed(&m->clock) + g->now.mono_us / MS);
    }
}

void time_read(struct gossip *g, struct wire_reader *r) {
    uint64_t count = r->bad || r->at == r->end ? 0 : wire_read_u64(r);
    if (count > MEMBERS_MAX) r->bad = true;
    for (uint64_t i = 0; i < count && !r->bad; i++) {
        uint32_t replica = dot_replica(wire_read_dot(r));
        int64_t offset_ms = read_clock(g, r);
        struct member *m = r->bad ? NULL : member_find(g, replicas_id(g->config.replicas, replica));
        if (m) hear(&m->clock, offset_ms, true, g->now.mono_us);
    }
    time_settle(g);
}

/* ------------------------------------------------------------------ the time */

static void adopt(struct gossip *g, int64_t early_ms, int64_t late_ms) {
    struct cluster_time *t = &g->time;
    int64_t by_ms = early_ms - atomic_load(&t->early_ms);
    if (llabs(by_ms) <= STEADY_MS && llabs(late_ms - atomic_load(&t->late_ms)) <= STEADY_MS) return;
    atomic_store(&t->early_ms, early_ms);
    atomic_store(&t->late_ms, late_ms);
    if (llabs(by_ms) <= AGREE_MS) return;
    g->stats.time_steps++;
    if (atomic_load(&t->from) == TIME_MAJORITY)
        gossip_note(g, "the clocks of most members are set %.1f s %s, and expiries go by them", (double)llabs(by_ms) / 1000, by_ms > 0 ? "forward" : "back");
}

static int by_size(const void *a, const void *b) {
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;
    return (x > y) - (x < y);
}

static bool shows_time(const struct gossip *g, const struct member *m) {
    return member_counts(m) && !m->unidentified && m->clock.known && member_status_of(g, m) < MEMBER_DOWN;
}

/* Collects the offsets of all members that are up, and of this node, and sorts them. Members that are down do not count. Otherwise a
 * node that crashes again and again, and starts under other ids, could form a majority with its wrong clock. */
static uint32_t take_offsets(struct gossip *g, int64_t *offsets) {
    struct cluster_time *t = &g->time;
    uint32_t known = 1;
    t->others = 0;
    t->up = 1;
    offsets[0] = t->own_ms = offset_of(g->config.clock.now(g->config.clock.self));
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (!member_counts(m) || m->unidentified) continue;
        t->others++;
        if (member_status_of(g, m) >= MEMBER_DOWN) continue;
        t->up++;
        if (m->clock.known) offsets[known++] = least_delayed(&m->clock);
    }
    qsort(offsets, known, sizeof *offsets, by_size);
    return known;
}

/* Counts the clocks that agree with an offset. A member counts once it was heard after the newest one was found. Otherwise a node that has
 * crashed, and started again under another id, would count twice until its former id is down. */
static uint32_t count_near(const struct gossip *g, int64_t to_ms) {
    int64_t newest_us = 0;
    uint32_t near = llabs(g->time.own_ms - to_ms) <= AGREE_MS;
    for (uint32_t i = 0; i < g->known_count; i++)
        if (shows_time(g, g->known[i]) && g->known[i]->found_us > newest_us) newest_us = g->known[i]->found_us;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        near += shows_time(g, m) && m->heard_us > newest_us && llabs(least_delayed(&m->clock) - to_ms) <= AGREE_MS;
    }
    return near;
}

static void find_extremes(struct gossip *g) {
    int64_t earliest_ms = atomic_load(&g->time.early_ms);
    int64_t late_ms = atomic_load(&g->time.late_ms), latest_ms = g->time.own_ms > late_ms ? g->time.own_ms : late_ms;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (!m->clock.known) continue;
        if (member_counts(m) && least_delayed(&m->clock) > latest_ms) latest_ms = least_delayed(&m->clock);
        if (least_delayed(&m->clock) < earliest_ms) earliest_ms = least_delayed(&m->clock);
    }
    atomic_store(&g->time.earliest_ms, earliest_ms);
    atomic_store(&g->time.latest_ms, latest_ms);
}

void time_settle(struct gossip *g) {
    struct cluster_time *t = &g->time;
    int64_t offsets[KNOWN_MAX + 1];
    uint32_t known = t->known = take_offsets(g, offsets);
    int64_t early_ms = offsets[(known - 1) / 2], late_ms = offsets[known / 2];
    bool majority = known > 1 && known * 2 > t->up, agrees = majority && count_near(g, early_ms) * 2 > t->up;
    bool agreed = t->others && (agrees || atomic_load(&t->from) == TIME_MAJORITY);
    if (agrees) adopt(g, early_ms, late_ms);
    else if (!agreed) adopt(g, offsets[0], offsets[known - 1]);
    atomic_store(&t->from, agreed ? TIME_MAJORITY : known > 1 ? TIME_UNDECIDED : TIME_OWN);
    find_extremes(g);
    atomic_store(&t->removes, !t->others || majority || agreed);
}

struct now gossip_now(const struct gossip *g, struct now now) {
    now.wall_ms = now.mono_us / MS + atomic_load_explicit(&g->time.early_ms, memory_order_relaxed);
    return now;
}

void gossip_set_time(struct gossip *g, struct now now) {
    _Atomic int64_t *const offsets[] = {&g->time.early_ms, &g->time.late_ms, &g->time.earliest_ms, &g->time.latest_ms};
    for (size_t i = 0; i < sizeof offsets / sizeof *offsets; i++) atomic_store_explicit(offsets[i], offset_of(now), memory_order_relaxed);
}

int64_t gossip_later_ms(const struct gossip *g, int64_t mono_us) {
    return mono_us / MS + atomic_load_explicit(&g->time.late_ms, memory_order_relaxed);
}

/* Offsets look too small by the time that a message takes, so a margin is added. */
int64_t gossip_latest_ms(const struct gossip *g, int64_t mono_us) { return mono_us / MS + atomic_load(&g->time.latest_ms) + AGREE_MS; }
int64_t gossip_earliest_ms(const struct gossip *g, int64_t mono_us) { return mono_us / MS + atomic_load(&g->time.earliest_ms); }

bool gossip_removes_expired(const struct gossip *g) { return atomic_load(&g->time.removes); }
enum time_from gossip_time_from(const struct gossip *g) { return atomic_load_explicit(&g->time.from, memory_order_relaxed); }

const char *time_from_text(enum time_from from) {
    static const char *const texts[] = {"own", "undecided", "majority"};
    assert(from <= TIME_MAJORITY);
    return texts[from];
}

void time_info(const struct gossip *g, const struct member *m, struct member_info *out) {
    out->clock_known = !m || m->clock.known;
    if (out->clock_known) out->clock_offset_ms = (m ? least_delayed(&m->clock) : g->time.own_ms) - atomic_load(&g->time.early_ms);
}

/* ------------------------------------------------------------------- the log */

/* True if a difference has changed enough for another line in the log. A clock that drifts would cause one every second otherwise. */
static bool has_changed(int64_t *noted_ms, int64_t ms) {
    if (llabs(ms) <= (*noted_ms ? AGREE_MS / 2 : AGREE_MS)) ms = 0;
    if (llabs(ms - *noted_ms) <= (ms ? AGREE_MS + llabs(*noted_ms) / 10 : 0)) return false;
    *noted_ms = ms;
    return true;
}

static void note_difference(struct gossip *g) {
    struct cluster_time *t = &g->time;
    int64_t early_ms = atomic_load(&t->early_ms), apart_ms = atomic_load(&t->late_ms) - early_ms;
    int64_t ahead_ms = atomic_load(&t->from) == TIME_MAJORITY ? t->own_ms - early_ms : 0;
    if (has_changed(&t->noted_apart_ms, apart_ms)) {
        if (t->noted_apart_ms)
            gossip_note(g, "the clocks of the members differ by %.1f s, and no majority agrees: keys expire by the earlier one, and times to live "
                           "count from the later one", (double)apart_ms / 1000);
        else
            gossip_note(g, "the clocks of the members agree, or a majority does");
    }
    if (has_changed(&t->noted_ahead_ms, ahead_ms)) {
        if (t->noted_ahead_ms)
            gossip_note(g, "the clock of this node is %.1f s %s those of the other members: expiries go by theirs", (double)llabs(ahead_ms) / 1000,
                        ahead_ms > 0 ? "ahead of" : "behind");
        else
            gossip_note(g, "the clock of this node agrees with those of the other members");
    }
}

static void note_removal(struct gossip *g) {
    struct cluster_time *t = &g->time;
    bool removes = atomic_load(&t->removes);
    if (removes == !t->noted_hiding) return;
    t->noted_hiding = !removes;
    if (removes)
        gossip_note(g, "the time is known: expired keys are removed again");
    else
        gossip_note(g, "the clocks of %u of %u members are known: until it is a majority, what expires is hidden and not removed", t->known, t->others + 1);
}

void time_tick(struct gossip *g) {
    if (g->now.mono_us < g->time.next_us) return;
    g->time.next_us = g->now.mono_us + g->config.heartbeat_ms * MS;
    time_settle(g);
    note_difference(g);
    note_removal(g);
}

void time_start(struct gossip *g) {
    int64_t own_ms = offset_of(g->config.clock.now(g->config.clock.self));
    atomic_store(&g->time.early_ms, own_ms);
    atomic_store(&g->time.late_ms, own_ms);
    time_settle(g);
}
