#include "persist/disk/sections.h"

#include "core/locks.h"

void sections_init(struct sections *s, enum lock_rank rank) {
    lanes_init_lock(&s->locks, rank);
    lanes_init(&s->numbers, 1);
}

void sections_fini(struct sections *s) {
    lanes_fini_lock(&s->locks);
    lanes_fini(&s->numbers);
}

struct section sections_enter(struct sections *s, unsigned lane) {
    pthread_mutex_lock(lanes_mutex(&s->locks, lane));
    return (struct section){atomic_fetch_add(lanes_at(&s->numbers, lane), 1) + 1, lane};
}

void sections_leave(struct sections *s, struct section own) {
    atomic_store_explicit(lanes_at(&s->numbers, own.lane), own.number + 1, memory_order_release);
    pthread_mutex_unlock(lanes_mutex(&s->locks, own.lane));
}

void sections_await(struct sections *s, struct section one) {
    if (sections_has_ended(s, one)) return;
    pthread_mutex_lock(lanes_mutex(&s->locks, one.lane));
    pthread_mutex_unlock(lanes_mutex(&s->locks, one.lane));
}

void sections_await_all(struct sections *s) {
    for (unsigned lane = 0; lane < s->locks.count; lane++) sections_await(s, sections_current(s, lane));
}
