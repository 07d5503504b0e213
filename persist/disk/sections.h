/* Critical sections that threads of different lanes (core/lanes.h) may be in at the same time. A thread writes only its lane's cache line.
 *
 * As with RCU, another thread can wait for the sections that have begun. To keep all threads out, it first sets a flag that they check
 * after entering. */
#ifndef ANNEAL_PERSIST_DISK_SECTIONS_H
#define ANNEAL_PERSIST_DISK_SECTIONS_H

#include "core/lanes.h"

struct sections {
    struct lanes locks, numbers; /* a lane's number is odd during a section */
};

/* Identifies one critical section of a thread. {0} counts as ended. */
struct section {
    uint64_t number;
    unsigned lane;
};

void sections_init(struct sections *s, enum lock_rank rank);
void sections_fini(struct sections *s);
struct section sections_enter(struct sections *s, unsigned lane);
void sections_leave(struct sections *s, struct section own);

static inline struct section sections_current(const struct sections *s, unsigned lane) {
    return (struct section){atomic_load(lanes_at(&s->numbers, lane)), lane};
}
static inline bool sections_has_ended(const struct sections *s, struct section one) {
    return one.number % 2 == 0 || sections_current(s, one.lane).number != one.number;
}

/* Call the functions below outside a section. */
void sections_await(struct sections *s, struct section one);
void sections_await_all(struct sections *s);

#endif
