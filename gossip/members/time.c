/* One time for the cluster.
 *
 * SET k v EX 10 on one node stores the time at which k expires. Other nodes compare that with their own time. If a clock were wrong,
 * keys would vanish too early, or on some nodes only. So each node works out the time that most members agree on, and uses that.
 *
 *   cluster's time  =  own monotonic clock  +  median of the members' offsets
 *   offset          =  what a member's wall clock shows  -  what our monotonic clock shows at that moment
 *
 * Nodes tell each other what their wall clocks show, and never the time that they worked out, so that a mistake does not spread.
 * clocks.c finds the offsets.
 *
 * Example: the clocks of A and C are right, and that of B is an hour ahead. The median of (0, 0, 1 h) is 0, on all three nodes.
 *
 * Until a majority agrees, EX 10 counts from the latest clock that is known, and keys expire by the earliest. So if only A and B are there, a
 * key with EX 10 lives for 10 s or longer, and never less. (The middle of a few clocks may be wrong.)
 *
 * When a majority has agreed on a time, that stays in force until a majority agrees on another one. It goes on by the monotonic clock.
 * So nothing changes if the network is cut, a member stops, or somebody sets a clock. */
#include <assert.h>
#include <stdlib.h>

#include "gossip/members/state.h"

static int64_t offset_of(struct now now) { return now.wall_ms - now.mono_us / MS; }

/* ------------------------------------------------------------------ the time */

static void adopt(struct gossip *g, int64_t early_ms, int64_t late_ms) {
    struct cluster_time *t = &g->time;
    int64_t by_ms = early_ms - atomic_load(&t->early_ms);
    if (llabs(by_ms) <= CLOCK_STEADY_MS && llabs(late_ms - atomic_load(&t->late_ms)) <= CLOCK_STEADY_MS) return;
    atomic_store(&t->early_ms, early_ms);
    atomic_store(&t->late_ms, late_ms);
    if (llabs(by_ms) <= CLOCK_AGREE_MS) return;
    g->stats.time_steps++;
    if (atomic_load(&t->from) == TIME_MAJORITY)
        gossip_note(g, "the clocks of most members were set %.1f s %s, and TTLs follow them", (double)llabs(by_ms) / 1000, by_ms > 0 ? "forward" : "back");
}

static int by_size(const void *a, const void *b) {
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;
    return (x > y) - (x < y);
}

static bool shows_time(const struct gossip *g, const struct member *m) {
    return member_counts(m) && !m->unidentified && m->clock.known && member_status_of(g, m) < MEMBER_DOWN;
}

/* Collects the offsets of all members that are up, and of this node, and sorts them. Members that are down do not count. Otherwise a
 * node that crashes again and again, and starts under other ids, could form a majority with its wrong clock. A clock that
 * others tell may be this node's own, under its former id. So it does not count until another one is known. */
static uint32_t take_offsets(struct gossip *g, int64_t *offsets) {
    struct cluster_time *t = &g->time;
    uint32_t known = 1;
    bool all_may_be_own = true;
    t->others = 0;
    t->up = 1;
    offsets[0] = t->own_ms = offset_of(g->config.clock.now(g->config.clock.self));
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (!member_counts(m) || m->unidentified) continue;
        t->others++;
        if (member_status_of(g, m) >= MEMBER_DOWN) continue;
        t->up++;
        if (m->clock.known) offsets[known++] = m->clock.offset_ms;
        if (m->clock.known && (!m->clock.is_indirect || llabs(m->clock.offset_ms - t->own_ms) > CLOCK_AGREE_MS)) all_may_be_own = false;
    }
    if (all_may_be_own) known = 1;
    qsort(offsets, known, sizeof *offsets, by_size);
    return known;
}

/* Counts the clocks that agree with an offset. A member counts once it was heard after the newest one was found. Otherwise a node that has
 * crashed, and started again under another id, would count twice until its former id is down. */
static uint32_t count_near(const struct gossip *g, int64_t to_ms) {
    int64_t newest_us = 0;
    uint32_t near = llabs(g->time.own_ms - to_ms) <= CLOCK_AGREE_MS;
    for (uint32_t i = 0; i < g->known_count; i++)
        if (shows_time(g, g->known[i]) && g->known[i]->found_us > newest_us) newest_us = g->known[i]->found_us;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        near += shows_time(g, m) && !clock_is_doubted(&m->clock) && m->heard_us > newest_us && llabs(m->clock.offset_ms - to_ms) <= CLOCK_AGREE_MS;
    }
    return near;
}

static void find_extremes(struct gossip *g) {
    int64_t earliest_ms = atomic_load(&g->time.early_ms);
    int64_t late_ms = atomic_load(&g->time.late_ms), latest_ms = g->time.own_ms > late_ms ? g->time.own_ms : late_ms;
    for (uint32_t i = 0; i < g->known_count; i++) {
        const struct member *m = g->known[i];
        if (!m->clock.heard) continue;
        int64_t least_ms = clock_is_doubted(&m->clock) ? m->clock.least_ms : m->clock.offset_ms;
        if (member_counts(m) && m->clock.offset_ms > latest_ms) latest_ms = m->clock.offset_ms;
        if (least_ms < earliest_ms) earliest_ms = least_ms;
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

/* Offsets may be too small by the time that a message takes, so a margin is added. */
int64_t gossip_latest_ms(const struct gossip *g, int64_t mono_us) { return mono_us / MS + atomic_load(&g->time.latest_ms) + CLOCK_AGREE_MS; }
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
    if (out->clock_known) out->clock_offset_ms = (m ? m->clock.offset_ms : g->time.own_ms) - atomic_load(&g->time.early_ms);
}

/* ------------------------------------------------------------------- the log */

/* True if a difference has changed enough for another line in the log. A clock that drifts would cause one every second otherwise. */
static bool has_changed(int64_t *noted_ms, int64_t ms) {
    if (llabs(ms) <= (*noted_ms ? CLOCK_AGREE_MS / 2 : CLOCK_AGREE_MS)) ms = 0;
    if (llabs(ms - *noted_ms) <= (ms ? CLOCK_AGREE_MS + llabs(*noted_ms) / 10 : 0)) return false;
    *noted_ms = ms;
    return true;
}

static void note_difference(struct gossip *g) {
    struct cluster_time *t = &g->time;
    int64_t early_ms = atomic_load(&t->early_ms), apart_ms = atomic_load(&t->late_ms) - early_ms;
    int64_t ahead_ms = atomic_load(&t->from) == TIME_MAJORITY ? t->own_ms - early_ms : 0;
    if (has_changed(&t->noted_apart_ms, apart_ms)) {
        if (t->noted_apart_ms)
            gossip_note(g, "the clocks of the members differ by %.1f s, and no majority agrees: keys expire by the earlier one, and TTLs count from the later one", (double)apart_ms / 1000);
        else
            gossip_note(g, "the clocks of the members agree, or a majority does");
    }
    if (has_changed(&t->noted_ahead_ms, ahead_ms)) {
        if (t->noted_ahead_ms)
            gossip_note(g, "the clock of this node is %.1f s %s those of the other members: TTLs follow the cluster time", (double)llabs(ahead_ms) / 1000,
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
        gossip_note(g, "the cluster time is known: expired keys are removed again");
    else
        gossip_note(g, "the clocks of %u of %u members are known: without a majority, expired keys are hidden and not removed", t->known, t->others + 1);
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
