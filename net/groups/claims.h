/* The slot map says which group has each slot. Nodes exchange maps and join them, in any order and any number of times.
 *
 * Each slot has a **claim**. Claims are totally ordered, and a join takes the greater one for each slot. So the join is idempotent,
 * commutative and associative, and the bottom is the empty map. Only the owner of a slot raises its claim, and only while all its members
 * take part (net/groups/README.md). So no two groups can get one slot.
 *
 * A slot moves shard by shard, since a shard is what a node can lock and list. Example, with two shards:
 *
 *     epoch  done  ballot  frozen
 *       1      0      0      no      a has the slot
 *       2      0      0      no      it moves from a to b
 *       2      0     71      yes     no node writes its keys in shard 0
 *       2      1     71      no      b has these keys
 *       2      1     72      yes
 *       2      1     72      no      that attempt was given up, and a still has shard 1
 *       2      1     73      yes
 *       2      2     73      no
 *       3      0     74      no      b has the slot
 *
 * A migration can be cancelled. It stops, and a **return** brings back the shards below `end`:
 *
 *       2      1     72      no      cancelled: no further shard moves to b
 *       3      0      0      no      it returns from b to a, with end 1. No key has moved by this step
 *       3      1     74      no
 *       4      0      0      no      a has the slot
 *
 * The **plan** says where operators want the slots to be. The newest plan wins. Two parts of a new cluster that have not met may each
 * create (**found**) a map. The older map then replaces the other one as a whole.
 *
 *   map    := founded plan-stamp plan-limit ranges ranges [drained]      the claims, then the plan; nothing if it is not founded
 *   ranges := count (last-slot owner to epoch done ballot state coordinator [end])*       packed as core/pack.h says
 *   state  := frozen + 8 * course
 *   frozen := 0 | span_log + 1
 *   drained := count name* */
#ifndef ANNEAL_NET_GROUPS_CLAIMS_H
#define ANNEAL_NET_GROUPS_CLAIMS_H

#include "core/pack.h"
#include "net/routing/locating/slot_map.h"

/* Adds a name to a sorted list, unless it is there or the list has GROUPS_MAX. Returns the new count. */
size_t groups_add(struct group_id *names, size_t count, const struct group_id *name);

enum course { COURSE_FORWARD, COURSE_CANCELLED, COURSE_RETURN }; /* the numbers are part of the formats */

struct claim {
    struct group_id owner, to; /* equal unless the slot moves */
    uint64_t epoch;
    uint32_t done;        /* `to` has the keys of the shards below this one */
    uint64_t ballot;      /* identifies the last attempt to move a shard. After the migration: a time later than its writes, or 0 */
    bool is_frozen;       /* the attempt to move shard `done` has not ended */
    uint64_t coordinator; /* the node that runs that attempt */
    unsigned span_log;    /* a frozen attempt has 2^span_log shards from `done` on */
    enum course course;
    uint32_t end; /* for a return: `to` has kept the shards from this one on */
};
/* The owner has the shards from `done` up to this one, and `to` has all others. */
static inline uint32_t claim_end(const struct claim *c, uint32_t shards) {
    return c->course == COURSE_RETURN && c->end < shards ? c->end : shards;
}
static inline const struct group_id *claim_holder(const struct claim *c, uint32_t shard) {
    return shard < c->done || shard >= claim_end(c, NODE_SHARDS_MAX) ? &c->to : &c->owner;
}
uint32_t claim_shards_held(const struct claim *c, const struct group_id *group, uint32_t shards);
struct claim claim_return(const struct claim *cancelled);
#define CLAIM_SPAN_LOG_MAX 6U
static inline uint32_t claim_span_end(const struct claim *c) { return c->done + (1U << c->span_log); }
static inline bool claim_moves(const struct claim *c) { return !group_is(&c->owner, &c->to); }
static inline bool claim_concerns(const struct claim *c, const struct group_id *g) { return group_is(&c->owner, g) || group_is(&c->to, g); }

/* Neighbours with equal claims are one range. Ranges, if there are any, cover all slots. */
struct slot_range {
    unsigned first, last;
    struct claim claim;
};
struct ranges {
    struct slot_range *at;
    size_t count;
};
/* NOLINTBEGIN(bugprone-macro-parentheses): the first argument names a new variable */
#define RANGES_EACH(range, ranges)                                                                                                         \
    for (const struct slot_range *range = (ranges)->at; (ranges)->count && (range) < (ranges)->at + (ranges)->count; (range)++)
/* NOLINTEND(bugprone-macro-parentheses) */
void ranges_append(struct ranges *r, unsigned last, const struct claim *claim);
const struct claim *ranges_find(const struct ranges *r, unsigned slot);
void ranges_fini(struct ranges *r);

/* Starts as {0}. */
struct map {
    uint64_t founded; /* creation time; 0: the map is empty */
    struct ranges claims;
    struct plan {
        uint64_t stamp;        /* 0: there is no plan */
        uint64_t limit;        /* bytes a second; 0: as the option says */
        struct ranges targets; /* the planned owners */
        struct buf drained;    /* packed; empty in a stored plan of release 0.2.0 */
    } plan;
};

void map_fini(struct map *m);
bool map_join(struct map *m, const struct map *other); /* true if *m has changed */
/* Sets the claim of each slot in `slots` whose current claim is lower. */
bool map_raise(struct map *m, const struct slot_set *slots, const struct claim *claim);
void map_pack(const struct map *m, struct buf *out);
bool map_unpack(struct bytes packed, struct map *out) MUST_CHECK;

/* A migration consists of all slots whose claims have the same groups, epoch and direction. They always share one claim. */
bool claim_is_of_move(const struct claim *c, const struct claim *move);
void map_slots_of_move(const struct map *m, const struct claim *move, struct slot_set *out);
const struct claim *map_find_move(const struct map *m, const struct claim *move);      /* NULL: the migration has ended */
const struct claim *map_find_ballot(const struct map *m, const struct claim *attempt); /* NULL unless that attempt is frozen */
const struct claim *map_frozen_for(const struct map *m, const struct group_id *group); /* NULL: there is none */
/* Ends an attempt, unless it has ended. With `commits`, its shards go to the new group. */
bool map_end_attempt(struct map *m, const struct claim *attempt, bool commits);

uint64_t map_epoch(const struct map *m);  /* the highest epoch of any claim */
uint64_t map_weight(const struct map *m); /* monotonic among maps with the same `founded` */
/* Stores the groups that own or get slots, sorted, and returns how many. */
size_t map_groups(const struct map *m, struct group_id out[GROUPS_MAX]);

#endif
