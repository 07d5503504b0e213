/* While a backup runs, each member notes the keys that its clients have **touched** with writes of several keys, such as RENAME. Only the
 * writer's node knows these, since peers get each shard by itself. The backup collects them in rounds (net/tools/backup/take.c).
 *
 * Any thread. No shard may be locked for the calls on a poll. */
#ifndef ANNEAL_GOSSIP_SERVICES_TOUCHED_H
#define ANNEAL_GOSSIP_SERVICES_TOUCHED_H

#include "lattice/values/key_ranges.h"

struct gossip;

void touched_set_flag(struct gossip *g, atomic_bool *is_noting); /* *is_noting is kept true while a backup runs */
void touched_note(struct gossip *g, const uint32_t *ranges, size_t count, int64_t mono_us);
bool touched_must_wait(struct gossip *g, int64_t mono_us); /* a backup has paused writes of several keys */

/* Begins a round on all members, and gathers the keys of the round before. The caller sets the fields above `ranges`, and zeroes the
 * others. */
struct touched_poll {
    uint64_t backup, round; /* rounds count from 1; UINT64_MAX ends the backup */
    uint64_t pause_ms;      /* multi-key writes pause for this time, or until the next round */
    bool skips_down;        /* members that are not up are left out */
    struct buf ranges;
    uint64_t members; /* a checksum of the processes that have answered */
    struct buf answered;
    int64_t asks_us;
    struct touched_poll *next;
};

/* Returns the id of a member whose answer is missing, or 0. Poll it until then. */
uint64_t touched_poll(struct gossip *g, struct touched_poll *p, int64_t mono_us);
void touched_poll_stop(struct gossip *g, struct touched_poll *p); /* the caller may then read the results, and frees `ranges` */

#endif
