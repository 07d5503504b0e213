/* Slots, the map of their claims, and plans (net/groups). Random maps are compared with a model that has a claim for each slot. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "core/rng.h"
#include "net/groups/plan.h"
#include "test/unit/counted_memory.h"

#define ROUNDS 200

static struct rng rng;
static struct group_id names[GROUPS_MAX];

static int set_up(void **state) {
    (void)state;
    count_memory();
    rng_seed(&rng, 1);
    for (unsigned i = 0; i < GROUPS_MAX; i++) snprintf(names[i].text, sizeof names[i].text, "g%03u", i);
    return 0;
}

static int tear_down(void **state) {
    (void)state;
    assert_no_leak();
    return 0;
}

/* -------------------------------------------------------------------- slots */

static void slots_are_those_of_redis(void **state) {
    static const struct {
        const char *key;
        unsigned slot;
    } known[] = {{"", 0},
                 {"123456789", 12739},
                 {"foo", 12182},
                 {"{user1000}.following", 3443},
                 {"user1000", 3443},
                 {"foo{}{bar}", 8363},
                 {"foo{{bar}}zap", 4015},
                 {"foo{bar}{zap}", 5061},
                 {"}a{", 11710},
                 {"{a", 10276},
                 {"\xff\x80", 4727}};
    (void)state;
    for (size_t i = 0; i < sizeof known / sizeof *known; i++) assert_int_equal(slot_of(bytes_str(known[i].key)), known[i].slot);
    uint8_t key[40];
    for (unsigned len = 1, crc = 0; len <= sizeof key; len++) {
        key[len - 1] = (uint8_t)(255 - 7 * len);
        crc ^= (unsigned)key[len - 1] << 8;
        for (int bit = 0; bit < 8; bit++) crc = crc << 1 ^ (crc & 0x8000 ? 0x1021U : 0U);
        assert_int_equal(slot_of(bytes_of(key, len)), crc % SLOTS);
    }
}

/* -------------------------------------------------------------- random maps */

static unsigned below(unsigned bound) { return (unsigned)rng_below(&rng, bound); }

/* Few values, so that claims often differ only in their last fields. */
static struct claim any_claim(void) {
    struct claim c = {.owner = names[below(2)]};
    c.to = names[below(3)];
    c.epoch = 1 + below(2);
    c.done = below(2);
    c.ballot = below(2);
    c.is_frozen = claim_moves(&c) && below(2);
    c.coordinator = below(2);
    c.course = claim_moves(&c) ? (enum course)below(3) : COURSE_FORWARD;
    c.end = c.course == COURSE_RETURN ? below(2) : 0;
    return c;
}

/* Borders often meet, or miss each other by one slot. */
static void any_ranges(struct ranges *out, bool are_targets) {
    for (unsigned last = 0; last < SLOTS - 1;) {
        struct claim c = any_claim();
        unsigned step = 1 + below(3);
        last = below(3) ? (last / 2048 + step) * 2048 - 1 : last + step;
        last = last < SLOTS ? last : SLOTS - 1;
        ranges_append(out, last, are_targets ? &(struct claim){c.to, c.to, .epoch = 0} : &c);
        last += last < SLOTS - 2;
    }
}

static struct map any_map(void) {
    static const uint64_t foundings[] = {0, 5, 7, 7, 7, 7, 7, 7};
    struct map m = {.founded = foundings[below(8)]};
    if (!m.founded) return m;
    any_ranges(&m.claims, false);
    m.plan.stamp = below(3);
    if (m.plan.stamp) m.plan.limit = below(2);
    if (m.plan.stamp) any_ranges(&m.plan.targets, true);
    return m;
}

static bool are_equal(const struct map *a, const struct map *b) {
    struct buf x = {0}, y = {0};
    map_pack(a, &x);
    map_pack(b, &y);
    bool is_equal = bytes_equal(buf_bytes(&x), buf_bytes(&y));
    buf_fini(&x);
    buf_fini(&y);
    return is_equal;
}

/* Also checks that the join says whether it has changed anything. */
static struct map joined(const struct map *a, const struct map *b) {
    struct map m = {0};
    map_join(&m, a);
    assert_true(are_equal(&m, a));
    bool has_changed = map_join(&m, b);
    assert_int_equal(has_changed, !are_equal(&m, a));
    return m;
}

static void the_join_is_idempotent_commutative_and_associative(void **state) {
    (void)state;
    for (unsigned round = 0; round < ROUNDS; round++) {
        struct map a = any_map(), b = any_map(), c = any_map();
        struct map aa = joined(&a, &a), ab = joined(&a, &b), ba = joined(&b, &a), bc = joined(&b, &c);
        struct map ab_c = joined(&ab, &c), a_bc = joined(&a, &bc);
        struct map *all[] = {&a, &b, &c, &aa, &ab, &ba, &bc, &ab_c, &a_bc};
        assert_true(are_equal(&aa, &a));
        assert_true(are_equal(&ab, &ba));
        assert_true(are_equal(&ab_c, &a_bc));
        for (size_t i = 0; i < sizeof all / sizeof all[0]; i++) map_fini(all[i]);
    }
}

/* ---------------------------------------------------------------- the model */

/* A claim as a number whose digits are its fields, in the order of their importance. */
static unsigned rank_of(const struct claim *c) {
    const uint64_t digits[] = {c->epoch,
                               c->done,
                               c->ballot,
                               !c->is_frozen,
                               c->coordinator,
                               c->course,
                               c->end,
                               (uint64_t)c->owner.text[3] % 4,
                               (uint64_t)c->to.text[3] % 4};
    uint64_t rank = 0;
    for (size_t i = 0; i < sizeof digits / sizeof *digits; i++) rank = 10 * rank + digits[i];
    return (unsigned)rank;
}

static void raise_model(unsigned *model, unsigned first, unsigned last, const struct claim *c) {
    for (unsigned slot = first, rank = rank_of(c); slot <= last; slot++) model[slot] = rank > model[slot] ? rank : model[slot];
}

static void assert_agrees(const struct map *m, const unsigned *model) {
    unsigned slot = 0;
    RANGES_EACH (range, &m->claims) {
        unsigned rank = rank_of(&range->claim);
        assert_int_equal(range->first, slot);
        assert_true(!slot || model[slot - 1] != rank);
        assert_ptr_equal(ranges_find(&m->claims, range->first), &range->claim);
        assert_ptr_equal(ranges_find(&m->claims, range->last), &range->claim);
        while (slot <= range->last && model[slot] == rank) slot++;
    }
    assert_int_equal(slot, SLOTS);
}

static void each_slot_gets_its_greatest_claim_of_the_oldest_founding(void **state) {
    static unsigned model[SLOTS];
    struct map m = {0};
    (void)state;
    for (unsigned round = 0; round < ROUNDS; round++) {
        struct map other = any_map();
        if (round % 4 == 0) map_fini(&m);
        bool replaces = other.founded && (!m.founded || other.founded < m.founded), counts = replaces || other.founded == m.founded;
        uint64_t stamp = replaces || (counts && other.plan.stamp > m.plan.stamp) ? other.plan.stamp : m.plan.stamp;
        if (replaces) memset(model, 0, sizeof model);
        RANGES_EACH (range, &other.claims)
            if (counts) raise_model(model, range->first, range->last, &range->claim);
        map_join(&m, &other);
        map_fini(&other);
        assert_int_equal(m.plan.stamp, stamp);
        if (m.founded) assert_agrees(&m, model);
    }
    map_fini(&m);
}

static void raising_changes_only_the_named_slots_with_lesser_claims(void **state) {
    static unsigned model[SLOTS];
    struct map m;
    (void)state;
    plan_initial(names, 1, 1, &m);
    raise_model(model, 0, SLOTS - 1, &m.claims.at->claim);
    for (unsigned round = 0; round < 30; round++) {
        const unsigned chosen[] = {0, 1, 63, 64, SLOTS - 2, SLOTS - 1, below(SLOTS)};
        struct slot_set slots = {0};
        struct claim c = any_claim();
        for (size_t i = 0; i < sizeof chosen / sizeof *chosen; i++) {
            if (below(2)) continue;
            slot_set_add(&slots, chosen[i]);
            raise_model(model, chosen[i], chosen[i], &c);
        }
        map_raise(&m, &slots, &c);
        assert_agrees(&m, model);
    }
    map_fini(&m);
}

static void an_attempt_ends_once_and_a_commit_outranks_a_thaw(void **state) {
    struct claim attempt = {names[0], names[1], .epoch = 2, .ballot = 71, .is_frozen = true, .coordinator = 9};
    struct map thawed, committed = {0};
    (void)state;
    plan_initial(names, 2, 1, &thawed);
    assert_true(map_raise(&thawed, &(struct slot_set){{5}}, &attempt));
    assert_non_null(map_frozen_for(&thawed, &names[1]));
    assert_null(map_frozen_for(&thawed, &names[2]));
    map_join(&committed, &thawed);
    assert_true(map_end_attempt(&thawed, &attempt, false));
    assert_false(map_end_attempt(&thawed, &attempt, true));
    assert_null(map_frozen_for(&thawed, &names[1]));
    assert_true(map_end_attempt(&committed, &attempt, true));
    assert_false(map_join(&committed, &thawed));
    for (unsigned slot = 0; slot < 4; slot++) assert_int_equal(ranges_find(&committed.claims, slot)->done, slot % 2 == 0);
    map_fini(&thawed);
    map_fini(&committed);
}

/* ------------------------------------------------------------------ packing */

static void a_packed_map_reads_back_but_not_cut_or_with_more_bytes(void **state) {
    (void)state;
    for (unsigned round = 0; round < 30; round++) {
        struct map m = any_map(), back;
        struct buf packed = {0};
        map_pack(&m, &packed);
        for (size_t len = 1; len < packed.len; len++) assert_false(map_unpack(bytes_of(packed.data, len), &back));
        if (m.plan.stamp) plan_set_drained(&m, names, round % 3);
        packed.len = 0;
        map_pack(&m, &packed);
        assert_true(map_unpack(buf_bytes(&packed), &back));
        assert_int_equal(plan_has_drained(&back, &names[1]), m.plan.stamp && round % 3 == 2);
        assert_false(map_join(&back, &m));
        assert_false(map_join(&m, &back));
        map_fini(&back);
        buf_put_byte(&packed, 0);
        assert_false(map_unpack(buf_bytes(&packed), &back));
        buf_fini(&packed);
        map_fini(&m);
    }
}

static void the_format_stays_and_a_map_that_breaks_a_rule_is_refused(void **state) {
    /* Slots 0 to 9 are at rest in a. The others move from a to b, and are frozen. */
    uint8_t packed[] = {7, 0, 0, 2, 9, 1, 'a', 0, 1, 0, 0, 0, 0, 0xff, 0x7f, 1, 'a', 1, 'b', 2, 3, 71, 1, 5, 0};
    static const uint8_t faults[][2] = {
        {0, 0} /* not founded */, {1, 1} /* a plan without targets */,    {6, ' '} /* no name */,   {11, 1} /* frozen at rest */,
        {14, 0x7e} /* too few */, {18, 0} /* no name of the new group */, {22, 24} /* no course */,
    };
    struct map m;
    (void)state;
    assert_true(map_unpack(bytes_of(packed, sizeof packed), &m));
    assert_int_equal(ranges_find(&m.claims, 10)->ballot, 71);
    assert_int_equal(ranges_find(&m.claims, 10)->done, 3);
    assert_int_equal(plan_share(&m, &m.claims.at->claim.owner).leaving, SLOTS - 10);
    map_fini(&m);
    for (size_t i = 0; i < sizeof faults / sizeof *faults; i++) {
        uint8_t right = packed[faults[i][0]];
        packed[faults[i][0]] = faults[i][1];
        assert_false(map_unpack(bytes_of(packed, sizeof packed), &m));
        packed[faults[i][0]] = right;
    }
}

/* -------------------------------------------------------------------- plans */

static void assert_even(unsigned slots, size_t groups) { assert_in_range(slots, SLOTS / groups, (SLOTS + groups - 1) / groups); }

/* Makes the moves of the plan, and returns how many slots they had. */
static unsigned follow(struct map *m, size_t groups) {
    unsigned moved = 0;
    for (size_t from = 0; from < groups; from++) {
        struct slot_set slots;
        for (struct group_id to; plan_next_move(m, &names[from], rng_next(&rng), &to); moved += slot_set_count(&slots)) {
            assert_false(plan_is_reached(m));
            assert_true(plan_slots_to_give(m, &names[from], &to, &slots));
            assert_true(map_raise(m, &slots, &(struct claim){to, to, .epoch = map_epoch(m) + 1}));
        }
    }
    assert_true(plan_is_reached(m));
    return moved;
}

/* A group can keep its even share, and some can keep one slot more. */
static unsigned fewest_moves(const struct map *m, const struct group_id *takers, unsigned count) {
    unsigned kept = 0, spare = SLOTS % count;
    for (size_t i = 0; i < count; i++) {
        unsigned has = plan_share(m, &takers[i]).slots;
        bool keeps_more = has > SLOTS / count && spare;
        spare -= keeps_more;
        kept += has > SLOTS / count ? SLOTS / count + keeps_more : has;
    }
    return SLOTS - kept;
}

static void plans_give_even_shares_by_the_fewest_moves_and_drained_groups_nothing(void **state) {
    enum { GROUPS = 9 };
    struct map m;
    (void)state;
    plan_initial(names, 3, 1, &m);
    for (unsigned round = 0; round < 15; round++) {
        struct group_id takers[GROUPS];
        unsigned chosen = 1 + below((1U << GROUPS) - 1), count = 0, left = 0;
        for (unsigned i = 0; i < GROUPS; i++)
            if (chosen >> i & 1) takers[count++] = names[i];
        if (!count) continue;
        unsigned fewest = fewest_moves(&m, takers, count);
        plan_rebalance(&m, &(struct takers){takers, .count = count}, 1, 0);
        assert_int_equal(m.plan.stamp, round + 1); /* although the clock stands still */
        for (unsigned i = 0; i < GROUPS; i++) left += plan_slots_left(&m, &names[i], 8);
        assert_int_equal(left, fewest);
        assert_int_equal(follow(&m, GROUPS), fewest);
        for (unsigned i = 0; i < GROUPS; i++)
            if (chosen >> i & 1)
                assert_even(plan_share(&m, &names[i]).slots, count);
            else
                assert_int_equal(plan_share(&m, &names[i]).slots, 0);
    }
    map_fini(&m);
}

static void a_new_map_is_even_for_any_number_of_groups(void **state) {
    static const size_t counts[] = {1, 2, 3, 7, GROUPS_MAX};
    (void)state;
    for (const size_t *count = counts; count < counts + sizeof counts / sizeof *counts; count++) {
        struct group_id found[GROUPS_MAX];
        struct map m;
        plan_initial(names, *count, 1, &m);
        assert_int_equal(map_groups(&m, found), *count);
        for (size_t i = 0; i < *count; i++) assert_even(plan_share(&m, &names[i]).slots, *count);
        plan_rebalance(&m, &(struct takers){names, .count = *count}, 1, 0);
        assert_true(plan_is_reached(&m));
        map_fini(&m);
    }
}

static void a_move_that_has_begun_goes_to_its_end_and_back_if_the_plan_says_so(void **state) {
    struct map m;
    struct group_id to;
    (void)state;
    plan_initial(names, 1, 1, &m);
    map_raise(&m, &(struct slot_set){{UINT64_MAX}}, &(struct claim){names[0], names[1], .epoch = 2, .done = 2});
    plan_rebalance(&m, &(struct takers){names, .count = 1}, 1, 0);
    assert_int_equal(plan_slots_left(&m, &names[0], 3), 32);
    assert_int_equal(plan_slots_left(&m, &names[1], 3), 64);
    assert_int_equal(plan_share(&m, &names[1]).arriving, 64);
    assert_int_equal(plan_share(&m, &names[1]).planned, 0);
    assert_false(plan_next_move(&m, &names[1], 0, &to));
    assert_false(plan_is_reached(&m));
    map_fini(&m);
}

static void a_cancelled_plan_counts_only_what_goes_back(void **state) {
    struct map m;
    (void)state;
    plan_initial(names, 1, 1, &m);
    map_raise(&m, &(struct slot_set){{UINT64_MAX}}, &(struct claim){names[0], names[1], .epoch = 2, .done = 1, .course = COURSE_CANCELLED});
    assert_int_equal(plan_cancel(&m, 3, 1, 0), 64);
    assert_int_equal(plan_share(&m, &names[1]).planned, 0);
    map_raise(&m, &(struct slot_set){{UINT64_MAX}}, &(struct claim){names[0], names[1], .epoch = 5, .done = 3});
    assert_int_equal(plan_cancel(&m, 3, 2, 0), 0);
    assert_int_equal(plan_share(&m, &names[1]).planned, 64);
    map_fini(&m);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(slots_are_those_of_redis),
        CASE(the_join_is_idempotent_commutative_and_associative),
        CASE(each_slot_gets_its_greatest_claim_of_the_oldest_founding),
        CASE(raising_changes_only_the_named_slots_with_lesser_claims),
        CASE(an_attempt_ends_once_and_a_commit_outranks_a_thaw),
        CASE(a_packed_map_reads_back_but_not_cut_or_with_more_bytes),
        CASE(the_format_stays_and_a_map_that_breaks_a_rule_is_refused),
        CASE(plans_give_even_shares_by_the_fewest_moves_and_drained_groups_nothing),
        CASE(a_new_map_is_even_for_any_number_of_groups),
        CASE(a_move_that_has_begun_goes_to_its_end_and_back_if_the_plan_says_so),
        CASE(a_cancelled_plan_counts_only_what_goes_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
