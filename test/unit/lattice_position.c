/* Positions of items in lists: always between their neighbours, different, short, and together for what one node pushes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "core/mem.h"
#include "core/rng.h"
#include "lattice/values/position.h"

#define WRITERS 4u

/* A list of positions, kept in the order in which they were meant to stand. */
struct list {
    struct buf *at;
    size_t count, cap;
    uint64_t next[WRITERS]; /* the writers' next numbers */
};

static struct bytes at(const struct list *l, size_t rank) { return rank < l->count ? buf_bytes(&l->at[rank]) : (struct bytes){0}; }

static struct position_writer writer(struct list *l, unsigned who) {
    return (struct position_writer){position_writer_id((struct replica_id){who + 1, 7}), l->next[who]++};
}

/* Inserts by the writer, and checks that the new position is between its neighbours. Returns its length. */
static size_t insert(struct list *l, size_t rank, unsigned who) {
    struct buf fresh = {0};
    struct bytes left = rank ? at(l, rank - 1) : (struct bytes){0}, right = at(l, rank);
    position_between(left, right, writer(l, who), &fresh);
    assert_true(bytes_compare(left, buf_bytes(&fresh)) < 0);
    if (right.len) assert_true(bytes_compare(buf_bytes(&fresh), right) < 0);
    if (l->count == l->cap) l->at = mem_realloc(l->at, (l->cap = l->cap ? 2 * l->cap : 64) * sizeof *l->at);
    memmove(l->at + rank + 1, l->at + rank, (l->count++ - rank) * sizeof *l->at);
    l->at[rank] = fresh;
    return fresh.len;
}

static void drop(struct list *l, size_t rank) {
    buf_fini(&l->at[rank]);
    memmove(l->at + rank, l->at + rank + 1, (--l->count - rank) * sizeof *l->at);
}

static struct list list_new(uint64_t first) {
    struct list l = {0};
    for (unsigned i = 0; i < WRITERS; i++) l.next[i] = first;
    return l;
}

static void list_free(struct list *l) {
    while (l->count) drop(l, l->count - 1);
    mem_free(l->at);
}

static size_t somewhere(struct rng *rng, const struct list *l) {
    uint64_t pick = rng_below(rng, 4);
    return pick == 0 ? 0 : pick == 1 ? l->count : (size_t)rng_below(rng, l->count + 1);
}

/* Neighbours are in order after each insertion, so all positions are different. */
static void there_is_always_room_between_two(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 300; seed++) {
        struct rng rng;
        rng_seed(&rng, seed);
        struct list l = list_new(UINT64_C(1) << rng_below(&rng, 47));
        for (int i = 0; i < 300; i++) {
            if (l.count && rng_percent(&rng, 40)) drop(&l, somewhere(&rng, &l) % l.count);
            else insert(&l, somewhere(&rng, &l), (unsigned)rng_below(&rng, WRITERS));
            if (rng_percent(&rng, 2)) l.next[rng_below(&rng, WRITERS)] = 1 + rng_below(&rng, 1000); /* as after COPY from another shard */
        }
        list_free(&l);
    }
}

/* Two nodes write in turns. Each case inserts at one end and removes at one, or inserts beside one item, and removes nothing. */
static void positions_stay_short(void **state) {
    (void)state;
    enum { COUNT = 200000, BESIDE = 5000 };
    static const struct {
        bool in_front, out_front;
        enum { AT_END, BEFORE_ITEM, BEHIND_ITEM } where;
        size_t most;
    } cases[] = {{false, true, AT_END, 12}, {true, false, AT_END, 12}, {true, true, AT_END, 12}, {false, false, AT_END, 12},
                 {.where = BEFORE_ITEM, .most = 20}, {.where = BEHIND_ITEM, .most = 20}};
    for (size_t c = 0; c < sizeof cases / sizeof *cases; c++) {
        struct list l = list_new(1);
        size_t longest = 0;
        for (unsigned i = 0; i < 6; i++) insert(&l, l.count, 2);
        for (unsigned i = 0; i < (cases[c].where ? BESIDE : COUNT); i++) {
            size_t rank = cases[c].where == BEFORE_ITEM ? 3 + i : cases[c].where ? 3 : cases[c].in_front ? 0 : l.count;
            size_t len = insert(&l, rank, i % 2);
            if (len > longest) longest = len;
            if (!cases[c].where) drop(&l, cases[c].out_front ? 0 : l.count - 1);
        }
        assert_in_range(longest, 1, cases[c].most);
        list_free(&l);
    }
}

struct pushed {
    struct bytes position;
    unsigned who;
};

static int by_position(const void *a, const void *b) { return bytes_compare(((const struct pushed *)a)->position, ((const struct pushed *)b)->position); }

/* Several nodes know the same list, and each inserts a run at one place of it. Merged, each run is in one piece and in its order. */
static void runs_do_not_interleave(void **state) {
    (void)state;
    enum { RUN = 5 };
    for (uint64_t seed = 1; seed <= 2000; seed++) {
        struct rng rng;
        rng_seed(&rng, seed);
        struct list lists[WRITERS];
        struct pushed all[WRITERS * RUN];
        size_t length = (size_t)rng_below(&rng, 8), rank = somewhere(&rng, &(struct list){.count = length});
        bool backwards = rank == 0 && rng_percent(&rng, 50); /* LPUSH */
        for (unsigned who = 0; who < WRITERS; who++) {
            struct rng same;
            rng_seed(&same, seed + 10000);
            lists[who] = list_new(5);
            for (size_t i = 0; i < length; i++) insert(&lists[who], somewhere(&same, &lists[who]), (unsigned)rng_below(&same, WRITERS));
            for (size_t i = 0; i < RUN; i++) insert(&lists[who], backwards ? rank : rank + i, who);
            for (size_t i = 0; i < RUN; i++) all[who * RUN + i] = (struct pushed){at(&lists[who], rank + i), who};
        }
        qsort(all, WRITERS * RUN, sizeof *all, by_position);
        for (size_t i = 0; i < WRITERS * RUN; i++) assert_int_equal(all[i].who, all[i - i % RUN].who);
        for (unsigned who = 0; who < WRITERS; who++) list_free(&lists[who]);
    }
}

/* Names that no honest node writes neither stop a push nor let it come before its left neighbour. */
static void malformed_neighbours_do_no_harm(void **state) {
    (void)state;
    struct rng rng;
    struct buf out = {0};
    rng_seed(&rng, 1);
    for (int i = 0; i < 200000; i++) {
        uint8_t bytes[2][40];
        size_t len[2], shared = (size_t)rng_below(&rng, 20);
        for (int side = 0; side < 2; side++) {
            len[side] = (size_t)rng_below(&rng, sizeof bytes[side] + 1);
            for (size_t b = 0; b < sizeof bytes[side]; b++) bytes[side][b] = rng_percent(&rng, 50) ? (uint8_t)rng_below(&rng, 256) : rng_percent(&rng, 50) ? 0xff : 0x80;
        }
        memcpy(bytes[1], bytes[0], shared);
        struct bytes left = bytes_of(bytes[0], len[0]);
        position_between(left, bytes_of(bytes[1], len[1]), (struct position_writer){rng_below(&rng, 1 << 30), 1 + rng_below(&rng, 1 << 20)}, &out);
        assert_true(bytes_compare(left, buf_bytes(&out)) < 0);
    }
    buf_fini(&out);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(there_is_always_room_between_two),
        cmocka_unit_test(positions_stay_short),
        cmocka_unit_test(runs_do_not_interleave),
        cmocka_unit_test(malformed_neighbours_do_no_harm),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
