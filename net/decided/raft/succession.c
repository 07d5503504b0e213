/* Chooses the next leader, and hands over when another voter would serve better: this one's disk hangs or is full, its memory is full,
 * or it has `voter only`.
 *
 * A successor must be clearly better, so equal voters never pass the leadership around. Until a full leader has handed over, it goes by
 * the successor's memory limit: as a follower it would store those writes, too. */
#include "core/log.h"
#include "core/minmax.h"
#include "net/decided/raft/state.h"

#define HANG_MS 2000                          /* a disk counts as hung if it takes this much longer than those of a majority */
#define HANG_TIMES 4                          /* a hung disk must also take this many times as long */
#define FULL_MS (2 * VOTER_ANNOUNCE_EVERY_MS) /* voters that fill up together have announced it within this time */
#define AGAIN_MS 10000                        /* the pause between transfers, since even a failed one stalls clients */

/* The ranking of successors. A higher bit outweighs all lower ones. */
enum merit { HOLDS_CACHE = 1, HAS_ROOM = 2, SYNCS = 4, IS_CURRENT = 8, IS_UP = 16, IS_HEALTHY = IS_UP | IS_CURRENT | SYNCS };

static bool is_other_voter(struct voter *v, const struct raft_member *m, struct voter_announcement *out) {
    return m->votes && m->id != v->raft_log.id && voter_table_member(v->config.voter_table, m, out);
}

/* ------------------------------------------------------------------- memory */

static uint64_t maxmemory_of(struct voter *v, const struct raft_member *m) {
    struct voter_announcement b;
    return voter_table_member(v->config.voter_table, m, &b) ? b.capacity.maxmemory : UINT64_MAX;
}

/* Followers refuse no entry. So one large voter must not lead a majority beyond their maxmemory. */
static uint64_t maxmemory_of_majority(struct voter *v, const struct membership *membership, uint64_t own) {
    uint64_t sizes[RAFT_MEMBERS_MAX], most = 0;
    size_t count = 0;
    for (const struct raft_member *m = membership->at; m < membership->at + membership->count; m++)
        if (m->votes) sizes[count++] = m->id == v->raft_log.id ? own : maxmemory_of(v, m);
    for (size_t i = 0; i < count; i++) {
        size_t as_large = 0;
        for (size_t k = 0; k < count; k++) as_large += sizes[k] >= sizes[i];
        if (as_large > count / 2) most = max_u64(most, sizes[i]);
    }
    return count ? most : UINT64_MAX;
}

static void note_limits(struct voter *v, const struct membership *membership) {
    struct voter_announcement b;
    uint64_t offered = 0;
    for (const struct raft_member *m = membership->at; m < membership->at + membership->count; m++)
        if (is_other_voter(v, m, &b)) offered = max_u64(offered, b.capacity.offered);
    /* The leader applies its own maxmemory itself, so CONFIG SET acts at once. */
    atomic_store(&v->succession.ceiling, maxmemory_of_majority(v, membership, UINT64_MAX));
    atomic_store(&v->succession.offered, min_u64(offered, maxmemory_of_majority(v, membership, v->announced.capacity.maxmemory)));
}

uint64_t voter_memory_limit(struct voter *v, uint64_t own) {
    return max_u64(min_u64(own, atomic_load(&v->succession.ceiling)), atomic_load(&v->succession.offered));
}

/* --------------------------------------------------------------- successors */

static unsigned merits_of(struct voter *v, const struct raft_member *m) {
    struct voter_announcement b;
    if (!is_other_voter(v, m, &b)) return 0;
    bool syncs = b.sync_ms < max_u64(HANG_MS, (uint64_t)HANG_TIMES * v->sync_ms);
    bool has_room = min_u64(b.capacity.offered, atomic_load(&v->succession.offered)) > v->announced.summary.bytes;
    return IS_UP | (member_has_caught_up(v, m->node, m->id) ? IS_CURRENT : 0U) | (syncs ? SYNCS : 0U) | (has_room ? HAS_ROOM : 0U) |
           (b.is_voter_only ? 0U : HOLDS_CACHE);
}

static const struct raft_member *successor(struct voter *v, const struct membership *membership, unsigned needed) {
    const struct raft_member *best = NULL;
    unsigned most = 0;
    for (const struct raft_member *m = membership->at; m < membership->at + membership->count; m++) {
        unsigned merits = merits_of(v, m);
        if ((merits & needed) != needed || merits < most) continue;
        if (!best || merits > most || member_match(v, m->id) > member_match(v, best->id)) best = m;
        most = merits;
    }
    return best;
}

bool succession_hand_over(struct voter *v, const struct membership *membership) {
    const struct raft_member *best = successor(v, membership, IS_UP);
    return best && consensus_transfer(v, best->id);
}

/* ------------------------------------------------------------------ reasons */

/* The others have committed entries that this disk lacks, so they can also elect a leader without it. */
static bool disk_hangs(struct voter *v) {
    int64_t began_us = v->disk.write.began_us, *overtaken_us = &v->succession.overtaken_us;
    if (!v->disk.write.kind || raft_commit_index(&v->raft.raft) <= v->disk.saved) return false;
    if (*overtaken_us < began_us) *overtaken_us = v->now_us;
    return v->now_us - *overtaken_us > max_i64(HANG_MS, (int64_t)HANG_TIMES * v->sync_ms) * MS;
}

static void yield(struct voter *v, const struct membership *membership, unsigned needed, const char *why) {
    const struct raft_member *best = v->now_us >= v->succession.again_us ? successor(v, membership, needed) : NULL;
    if (!best) return;
    log_line(LOG_NOTICE, "voter: this node transfers the leadership to node %016llx, since %s", (unsigned long long)best->node, why);
    v->succession.again_us = v->now_us + AGAIN_MS * MS;
    consensus_transfer(v, best->id);
}

void succession_tick(struct voter *v) {
    struct membership membership;
    if (!v->raft.runs) return;
    membership_now(v, &membership);
    note_limits(v, &membership);
    if (v->announced.capacity.limit > v->announced.summary.bytes) v->succession.had_room_us = v->now_us;
    if (!v->leadership) return;
    v->succession.has_successor = successor(v, &membership, IS_UP | HAS_ROOM);
    if (disk_hangs(v))
        yield(v, &membership, IS_HEALTHY, "its disk does not answer");
    else if (v->disk.snapshot_failed)
        yield(v, &membership, IS_HEALTHY | HAS_ROOM, "it cannot write its snapshot");
    else if (v->now_us - v->succession.had_room_us > FULL_MS * MS)
        yield(v, &membership, IS_HEALTHY | HAS_ROOM, "it has reached maxmemory");
    else if (v->config.voter_only)
        yield(v, &membership, IS_HEALTHY | HAS_ROOM | HOLDS_CACHE, "it has voter only");
}
