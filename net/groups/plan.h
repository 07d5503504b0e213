/* Plans which group gets which slots (claims.h). All functions are pure. */
#ifndef ANNEAL_NET_GROUPS_PLAN_H
#define ANNEAL_NET_GROUPS_PLAN_H

#include "net/groups/claims.h"

/* Makes the first map, in which these groups have equal ranges of slots. */
void plan_initial(const struct group_id *groups, size_t count, uint64_t stamp, struct map *out);

/* The groups that are to own slots. */
struct takers {
    const struct group_id *groups;
    size_t count;
    const uint64_t *weights; /* each above 0; NULL: they are equal */
    const struct pinned_slot {
        unsigned slot;
        size_t taker;
    } * pins;
    size_t pin_count;
};
/* Sets a plan that gives the takers slots in proportion to their weights and all others none, moving as few slots as possible. A running
 * migration counts as done, and its slots are the first to go back. */
void plan_rebalance(struct map *m, const struct takers *takers, uint64_t stamp, uint64_t limit);
/* Sets a plan that leaves each slot where its last complete migration has put it. Returns how many slots go back. */
unsigned plan_cancel(struct map *m, uint32_t shards, uint64_t stamp, uint64_t limit);
/* A plan remembers the drained groups, since new ones are just as empty. */
void plan_set_drained(struct map *m, const struct group_id *groups, size_t count);
bool plan_has_drained(const struct map *m, const struct group_id *group);
/* The group that has the slot when its migration is over, if it is in one. */
static inline const struct group_id *plan_next_owner(const struct claim *c) { return c->course == COURSE_CANCELLED ? &c->owner : &c->to; }
unsigned plan_slots_wanted(const struct map *m, const struct claim *move); /* the migration's slots that the plan gives to its target */

/* These find a group to which `from` owes slots that are not moving yet, and those slots. `draw` picks among groups. False: none are
 * owed. */
bool plan_next_move(const struct map *m, const struct group_id *from, uint64_t draw, struct group_id *to);
bool plan_slots_to_give(const struct map *m, const struct group_id *from, const struct group_id *to, struct slot_set *slots);

struct share {
    unsigned slots, planned;    /* slots owned now, and once the plan is reached */
    unsigned leaving, arriving; /* slots in running migrations */
};
struct share plan_share(const struct map *m, const struct group_id *group);
/* How many slots the group has still to give away, rounded up. One that is half moved counts as a half. */
unsigned plan_slots_left(const struct map *m, const struct group_id *group, uint32_t shards);
bool plan_is_reached(const struct map *m);

#endif
