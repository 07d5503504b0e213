/* A member of a tagged set never outlives the tags, in whatever order removals arrive. Logs and object stores keep no order between nodes, and a member
 * without tags could not be purged any more. */
#include "test/unit/lattice_nodes.h"

#define STEPS 60u
#define RUNS 600u

/* What a node has of the set s, evicted or not. */
struct held {
    uint64_t members; /* a bit for each number */
    bool tags;
};

static void add_to_held(struct held *held, uint64_t field_hash) {
    static uint64_t hashes[STEPS];
    for (int i = 0; !hashes[STEPS - 1]; i++) hashes[i] = shard_field_hash(node[A], KIND_MEMBER, bytes_str(nth(i)));
    for (unsigned i = 0; i < STEPS; i++) held->members |= (uint64_t)(hashes[i] == field_hash) << i;
    held->tags = held->tags || kind_of(field_hash) == KIND_NOTE;
}

static void add_element(struct shard *shard, struct handle *handle, void *held) {
    (void)shard;
    if (handle->element->sibling_count) add_to_held(held, handle->field_hash);
}

static struct held held_at(int at) {
    struct held held = {0};
    struct ghost ghost;
    if (stored(at, "s")) key_each(node[at], stored(at, "s"), add_element, &held);
    for (struct ghost_walk w = ghosts_of(node[at], named("s").hash); ghosts_next(node[at], &w, &ghost);) add_to_held(&held, ghost.field_hash);
    return held;
}

static void add(int at, int member) {
    sadd(at, "s", nth(member));
    if (!held_at(at).tags) tag(at, "s", "t");
}

static void pull(int from, int to, bool cells) {
    struct shard_summary asked;
    struct wire_writer w;
    struct wire_reader r;
    wire_init(&w, cast.replicas[to]);
    shard_summarise(node[to], cells, &asked);
    shard_write_summary(&w, &asked);
    struct buf message = finished(&w);
    struct shard_summary heard;
    r = opened(from, &message);
    assert_true(shard_read_summary(&r, &heard));
    wire_close(&r);
    buf_fini(&message);

    wire_init(&w, cast.replicas[from]);
    bool answered = shard_write_answer(node[from], &w, &heard) == STATUS_OK;
    message = finished(&w);
    if (answered) {
        r = opened(to, &message);
        assert_int_equal(shard_read_answer(node[to], &r, &asked, now), STATUS_OK);
        wire_close(&r);
    }
    buf_fini(&message);
    shard_summary_fini(&heard);
    shard_summary_fini(&asked);
}

/* B removes member 0, while A adds member 1. C has seen both, and removes the set: its write names member 1 and the tags, and not member 0. */
static void remove_in_two_parts(struct buf *first_add, struct buf *second_add) {
    add(A, 0);
    delta(&cast, A, D, first_add);
    push(A, B);
    del(B, "s");
    add(A, 1);
    delta(&cast, A, B, second_add);
    push(A, C);
    push(B, C);
    assert_int_equal(held_at(C).members, 1 << 1);
    del(C, "s");
}

static void the_later_removal_takes_the_members_of_the_earlier_one(void **state) {
    (void)state;
    for (int way = 0; way < 4; way++, start_again()) {
        bool evicted = way == 3;
        int adds_before = evicted ? 2 : way; /* how many of A's two writes arrive before the removal */
        struct buf adds[2] = {0};
        remove_in_two_parts(&adds[0], &adds[1]);
        for (int i = 0; i < adds_before; i++) deliver(&cast, D, &adds[i], now);
        if (evicted) assert_int_equal(evict_all(D), 1);
        push(C, D);
        for (int i = adds_before; i < 2; i++) deliver(&cast, D, &adds[i], now);
        assert_false(stored(D, "s") || has_ghosts(D, "s"));
    }
}

static void members_go_with_their_tags_however_a_node_hears_of_that(void **state) {
    (void)state;
    enum { WRITER_PULLS, WRITER_SENDS_ALL, WRITER_KNOWS_AND_ANSWERS, WRITER_KNOWS_AND_PUSHES, WAYS };
    for (int i = 0; i < WAYS * 2; i++, start_again()) {
        int way = i / 2, receiver = way == WRITER_PULLS ? A : D, holder = way <= WRITER_SENDS_ALL ? A : D;
        struct buf adds[2] = {0};
        remove_in_two_parts(&adds[0], &adds[1]);
        if (holder == D) {
            deliver(&cast, D, &adds[0], now);
            push(C, A);
        }
        if (way != WRITER_KNOWS_AND_PUSHES) push(C, D);
        if (i % 2) assert_int_equal(evict_all(holder), 1);
        if (way == WRITER_PULLS) take_all(&cast, D, A);
        if (way == WRITER_SENDS_ALL) take_all(&cast, A, D);
        if (way == WRITER_KNOWS_AND_ANSWERS) pull(A, D, false);
        if (way == WRITER_KNOWS_AND_PUSHES) { /* its delta is as it was before the removal */
            push(A, D);
            assert_true(key_has_notes(stored(D, "s")));
            push(C, D);
        }
        assert_int_equal(held_at(receiver).members, 0);
        buf_fini(&adds[0]);
        buf_fini(&adds[1]);
    }
}

static void a_member_that_was_added_after_the_removed_tags_stays(void **state) {
    (void)state;
    add(A, 0);
    push(A, B);
    del(B, "s");
    push(B, A);
    sadd(A, "s", nth(1)); /* the next write of A after its note, to a new set without tags */
    push(A, C);
    push(B, C);
    assert_int_equal(held_at(C).members, 1 << 1);
    assert_false(held_at(C).tags);
}

/* Deltas that were made and have not arrived. */
static struct buf on_the_way[ALL][ALL];

static void send_or_deliver(int from, int to) {
    struct buf *message = &on_the_way[from][to];
    struct wire_writer w;
    uint64_t upto;
    if (message->len) {
        deliver(&cast, to, message, now);
        return;
    }
    wire_init(&w, cast.replicas[from]);
    if (shard_write_delta(node[from], &w, applied(&cast, to, from), &upto) == STATUS_OK) wire_finish(&w, message);
    wire_fini(&w);
}

static void write_something(int at, int step) {
    uint64_t what = rng_below(&rng, 20);
    if (what < 11) add(at, step);
    else if (what < 15) del(at, "s");
    else if (what < 16) shard_flush(node[at], now);
    else if (!has_ghosts(at, "s")) shard_remove_field(node[at], named("s"), KEY_SET, bytes_str(nth((int)rng_below(&rng, (uint64_t)step + 1))), now);
}

static void exchange_something(int at) {
    int other = (at + 1 + (int)rng_below(&rng, ALL - 1)) % ALL;
    uint64_t how = rng_below(&rng, 10);
    if (how < 7) send_or_deliver(other, at);
    else if (how < 9) pull(other, at, how == 8);
    else take_all(&cast, other, at);
}

static void in_any_order_members_have_tags_and_only_removed_ones_go(void **state) {
    (void)state;
    for (uint64_t run = 0; run < RUNS; run++, start_again()) {
        uint64_t added = 0, removed = 0;
        rng_seed(&rng, run);
        for (int step = 0; step < (int)STEPS; step++) {
            int at = (int)rng_below(&rng, ALL);
            uint64_t before = held_at(at).members;
            write_something(at, step);
            added |= held_at(at).members & ~before;
            removed |= before & ~held_at(at).members;
            for (int i = 0; i < 4; i++) {
                at = (int)rng_below(&rng, ALL);
                if (run % 2 && rng_percent(&rng, 10)) evict_all(at);
                exchange_something(at);
                if (held_at(at).members && !held_at(at).tags) fail_msg("run %d, step %d: node %d has members without tags", (int)run, step, at);
            }
        }
        for (int i = 0; i < ALL * ALL; i++) buf_fini(&on_the_way[i / ALL][i % ALL]);
        for (int at = B; at < ALL; at++) pull(at, A, true);
        for (int at = B; at < ALL; at++) pull(A, at, true);
        for (int at = A; at < ALL; at++) assert_int_equal(held_at(at).members, added & ~removed);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(the_later_removal_takes_the_members_of_the_earlier_one),
        CASE(members_go_with_their_tags_however_a_node_hears_of_that),
        CASE(a_member_that_was_added_after_the_removed_tags_stays),
        CASE(in_any_order_members_have_tags_and_only_removed_ones_go),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
