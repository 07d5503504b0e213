#include "net/frontend/server/deadlines.h"

#include "core/mem.h"

static void put(struct deadlines *all, size_t place, struct deadline *one) {
    all->heap[place] = one;
    one->place = place;
}

/* Sifts the entry up or down from the free position. */
static void settle(struct deadlines *all, size_t place, struct deadline *one) {
    for (; place > 1 && one->at_us < all->heap[place / 2]->at_us; place /= 2) put(all, place, all->heap[place / 2]);
    for (size_t child; (child = 2 * place) <= all->count; place = child) {
        child += child < all->count && all->heap[child + 1]->at_us < all->heap[child]->at_us;
        if (all->heap[child]->at_us >= one->at_us) break;
        put(all, place, all->heap[child]);
    }
    put(all, place, one);
}

void deadlines_set(struct deadlines *all, struct deadline *one, int64_t at_us) {
    if (all->count + 1 >= all->cap) all->heap = mem_realloc(all->heap, (all->cap = 2 * all->cap + 8) * sizeof(struct deadline *));
    one->at_us = at_us;
    settle(all, one->place ? one->place : ++all->count, one);
}

void deadlines_clear(struct deadlines *all, struct deadline *one) {
    if (!one->place) return;
    struct deadline *last = all->heap[all->count--];
    if (last != one) settle(all, one->place, last);
    one->place = 0;
    if (all->count) return;
    mem_free(all->heap);
    *all = (struct deadlines){0};
}
