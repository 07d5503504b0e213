/* A hash lists its fields as Redis does, on each node and by each way on which they get there. */
#include "lattice/merging/merging.h"
#include "lattice/replication/feed.h"
#include "lattice/replication/image.h"
#include "lattice/storage/field_order.h"
#include "test/unit/lattice_pull.h"

#define NAMES "abcdefghijklmnopqrstuvwxyzABCDEF" /* as many as keep their order */
#define NAME_COUNT (sizeof NAMES - 1)
#define REDIS_VALUE_BYTES 64
#define KEY "hash"

static void restart(void) {
    nodes_stop(NULL);
    nodes_start(NULL);
}

static const char *some_value(void) { return zeros(1 + (int)rng_below(&rng, REDIS_VALUE_BYTES)); }

static void add_name(struct field *field, void *text) { strncat(text, (const char *)field_name(field).data, 1); }

static void has_order(int at, const char *right) {
    const struct key *key = shard_peek(node[at], named(KEY), now);
    char listed[2 * NAME_COUNT] = "", scanned[2 * NAME_COUNT] = "";
    size_t cursor = 0;
    for (struct field *field; key && (field = key_field_next(key, KEY_HASH, &cursor));) add_name(field, listed);
    if (key) assert_int_equal(key_field_scan(node[at], key, KEY_HASH, 0, 1, add_name, scanned), TABLE_TAGS);
    assert_string_equal(listed, right);
    assert_string_equal(scanned, right);
}

/* One HSET of a field for each letter. */
static void write_values(int at, const char *names, const char *value) {
    shard_write_at(node[at], shard_tick(node[at], ++now));
    for (; *names; names++) hset(at, KEY, text_of("%c", *names), value);
    end_command(at);
}

static void write_fields(int at, const char *names) { write_values(at, names, "1"); }

static void exchange(int one, int other) {
    struct buf there = {0}, back = {0};
    delta(&cast, one, other, &there);
    delta(&cast, other, one, &back);
    deliver(&cast, other, &there, now);
    deliver(&cast, one, &back, now);
}

static struct buf delta_for_store(int from, uint64_t *position) {
    struct wire_writer w;
    wire_init(&w, cast.replicas[from]);
    assert_int_equal(feed_read(node[from], FEED_STORE, position, &w), STATUS_OK);
    return finished(&w);
}

static void restore(int to, struct buf segment) {
    struct wire_reader r = opened(to, &segment);
    assert_int_equal(wire_read_u64(&r), 1);
    assert_int_equal(shard_read_delta(node[to], &r, now), STATUS_OK);
    wire_close(&r);
    buf_fini(&segment);
}

/* ------------------------------------------------------------------ one writer */

/* Redis's rule: a new field comes last, and a changed one stays where it is. */
static void change(char *order, size_t names) {
    char name[] = {NAMES[rng_below(&rng, names)], 0}, *place = strchr(order, *name);
    uint64_t what = rng_below(&rng, 100);
    now += (int64_t)rng_below(&rng, 2);
    if (!what) {
        del(A, KEY);
        *order = 0;
    } else if (what < 15) {
        hdel(A, KEY, name);
        if (place) memmove(place, place + 1, strlen(place));
    } else if (what < 18) {
        shard_expire_field(node[A], named(KEY), bytes_str(name), now + 1000000, now);
    } else {
        if (what < 35)
            hincr(A, KEY, name);
        else
            hset(A, KEY, name, some_value());
        if (!place) memcpy(order + strlen(order), name, sizeof name);
    }
}

static void pull_in_pieces(int from, int to) {
    for (struct pull p = pull_begin(from, to, 0); pull_next(&p, 100);) continue;
}

/* A shard with such a threshold merges each answer in slices, and each hash as a large one. */
static void pull_in_slices(int from, int to) {
    struct pull p = pull_begin(from, to, 0);
    struct wire_writer w;
    wire_init(&w, cast.replicas[from]);
    assert_int_equal(shard_write_answer(node[from], &w, &p.seen), STATUS_OK);
    struct buf answer = finished(&w);
    struct wire_reader r = opened(to, &answer);
    struct merge *m = merge_new(node[to], (struct merge_listener){0});
    node[to]->config.large = 2;
    assert_true(merge_read_last_piece(m, shard_glance(node[to]), &r, &p.asked));
    assert_int_equal(merge_begin(m, &r, now), STATUS_OK);
    shard_finish_merge(node[to]);
    merge_free(m);
    wire_close(&r);
    buf_fini(&answer);
    shard_summary_fini(&p.asked);
    shard_summary_fini(&p.seen);
}

static void read_image(int from, int to) { take_all(&cast, from, to); }

static void each_way_to_a_peer_keeps_the_order_of_insertion(void **state) {
    (void)state;
    void (*const ways[])(int from, int to) = {push, pull_all, pull_in_pieces, pull_in_slices, read_image};
    for (uint64_t seed = 0; seed < 20 * COUNT(ways); seed++, restart()) {
        char order[NAME_COUNT + 1] = "";
        rng_seed(&rng, seed);
        size_t names = seed / COUNT(ways) % 2 ? NAME_COUNT : 2 + rng_below(&rng, 10);
        for (int round = 0; round < 100; round++) {
            for (uint64_t left = 1 + rng_below(&rng, 10); left; left--) change(order, names);
            has_order(A, order);
            if (shard_own(node[A]) > applied(&cast, B, A)) ways[seed % COUNT(ways)](A, B);
            has_order(B, order);
            for (int at = A; at <= B && round % 10 == 0; at++) forget_dead(&cast, at);
        }
    }
}

static void an_image_that_is_written_in_slices_has_the_last_order(void **state) {
    (void)state;
    static const struct shard_summary nothing;
    struct wire_writer w;
    write_fields(A, "dcba");
    write_fields(A, "c");
    wire_init(&w, cast.replicas[A]);
    struct image *image = image_begin(node[A], &w, 3, false);
    assert_false(image_go_on(image));
    hdel(A, KEY, "d");
    write_fields(A, "db");
    while (!image_go_on(image)) continue;
    image_end(image);
    struct buf message = finished(&w);
    struct wire_reader r = opened(B, &message);
    assert_int_equal(shard_read_answer(node[B], &r, &nothing, now), STATUS_OK);
    wire_close(&r);
    buf_fini(&message);
    has_order(B, "cbad");
}

static void an_old_image_does_not_undo_a_later_order(void **state) {
    (void)state;
    write_fields(A, "abc");
    push(A, B);
    hdel(A, KEY, "a");
    write_fields(A, "a");
    read_image(B, A);
    has_order(A, "bca");
    struct pull p = pull_begin(B, C, 0); /* an image in pieces */
    for (p.to = A; pull_next(&p, 1);) continue;
    has_order(A, "bca");
}

static void an_evicted_hash_comes_back_in_its_order(void **state) {
    (void)state;
    write_fields(A, "fedcba");
    write_fields(A, "ce");
    push(A, B);
    assert_int_equal(evict_all(B), 1);
    write_fields(A, "f");
    push(A, B);
    give_back(A, B, KEY);
    has_order(B, "fedcba");
}

/* -------------------------------------------------------------- several writers */

static void conflicts_move_no_field(void **state) {
    (void)state;
    for (size_t count = 2; count <= NAME_COUNT; count++, restart()) {
        char names[NAME_COUNT + 1];
        (void)snprintf(names, count + 1, "%s", NAMES);
        for (int round = 0; round < 6; round++) {
            const char *one = text_of("%c", names[rng_below(&rng, count)]);
            for (int at = A; at <= B; at++) write_values(at, round % 3 ? one : names, some_value());
            exchange(A, B);
            for (int at = A; at <= B; at++) has_order(at, names);
        }
        write_fields(A, names); /* ends the conflicts */
        push(A, B);
        pull_all(B, C);
        for (int at = A; at <= C; at++) has_order(at, names);
    }
}

static void a_field_that_a_peer_overwrites_twice_in_one_delta_stays(void **state) {
    (void)state;
    write_fields(A, "abc");
    push(A, B);
    write_fields(B, "a");
    write_fields(B, "a");
    push(B, A);
    has_order(A, "abc");
}

static void a_new_field_comes_after_one_that_was_overwritten_meanwhile(void **state) {
    (void)state;
    write_fields(A, "ab");
    push(A, B);
    write_fields(A, "c");
    write_fields(B, "ab");
    pull_all(B, C); /* which learns that the fields were overwritten */
    push(A, C);
    exchange(A, B);
    for (int at = A; at <= C; at++) has_order(at, "abc");
}

static void fields_that_two_nodes_add_are_in_the_order_of_their_clocks(void **state) {
    (void)state;
    for (int way = 0; way < 4; way++, restart()) {
        const char *value = zeros(way % 2 ? 200 : 1); /* loose, or small */
        write_values(A, "abcdef", value);
        push(A, B);
        write_fields(B, "z");
        write_fields(A, "y");
        write_fields(B, "xa");
        if (way < 2) {
            exchange(A, B);
        } else {
            pull_all(A, C);
            pull_all(B, A);
            pull_all(C, B);
        }
        for (int at = A; at <= B; at++) has_order(at, "abcdefzyx");
    }
}

static void a_restore_may_read_the_writes_of_the_later_node_first(void **state) {
    (void)state;
    uint64_t stored[ALL] = {0};
    write_fields(A, "abc");
    struct buf first = delta_for_store(A, &stored[A]);
    push(A, B);
    write_fields(B, "cad");
    struct buf second = delta_for_store(B, &stored[B]);
    write_fields(B, "da");
    struct buf third = delta_for_store(B, &stored[B]);
    restore(C, second);
    restore(C, third);
    restore(C, first);
    has_order(C, "abcd");
}

static void a_pull_from_a_node_that_lacks_some_fields_moves_none(void **state) {
    (void)state;
    for (int in_pieces = 0; in_pieces < 2; in_pieces++, restart()) {
        write_fields(A, "abcde");
        write_fields(B, "ad");
        pull_all(B, A);
        write_fields(B, "ad");
        (in_pieces ? pull_in_slices : pull_all)(B, A);
        has_order(A, "abcde");
    }
}

static void a_node_whose_clock_is_far_behind_adds_the_last_field(void **state) {
    (void)state;
    now += 2 * CLOCK_AHEAD_MS_MAX;
    write_fields(A, "ab");
    now -= 2 * CLOCK_AHEAD_MS_MAX;
    push(A, B);
    write_fields(B, "c");
    push(B, A);
    for (int at = A; at <= B; at++) has_order(at, "abc");
}

/* ----------------------------------------------------------------------- bounds */

static void a_hash_with_more_or_longer_fields_takes_no_memory_for_an_order(void **state) {
    (void)state;
    write_values(A, NAMES, zeros(REDIS_VALUE_BYTES));
    write_values(B, NAMES, zeros(REDIS_VALUE_BYTES));
    assert_non_null(key_part(stored(A, KEY), KIND_FIELD)->elements.notes);
    write_fields(A, "0");
    write_values(B, "a", zeros(SMALL_ELEMENT_MAX));
    for (int at = A; at <= B; at++) assert_null(key_part(stored(at, KEY), KIND_FIELD)->elements.notes);
}

static void any_bytes_are_harmless_as_an_order(void **state) {
    (void)state;
    uint8_t room[FIELD_ORDER_BYTES_MAX], order[2 * FIELD_ORDER_BYTES_MAX];
    write_fields(A, NAMES);
    write_values(B, NAMES, zeros(REDIS_VALUE_BYTES));
    for (int round = 0; round < 200; round++) {
        struct key *key = stored(A + round % 2, KEY);
        struct bytes right = field_order_encode(key, room);
        for (size_t at = 0; at < sizeof order; at += FIELD_ORDER_ENTRY_BYTES)
            memcpy(order + at, right.data + rng_below(&rng, right.len - FIELD_ORDER_ENTRY_BYTES), FIELD_ORDER_ENTRY_BYTES);
        field_order_apply(key, bytes_of(order, rng_below(&rng, sizeof order)));
        field_order_apply(key, right);
        has_order(A + round % 2, NAMES);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {CASE(each_way_to_a_peer_keeps_the_order_of_insertion),
                                       CASE(an_image_that_is_written_in_slices_has_the_last_order),
                                       CASE(an_old_image_does_not_undo_a_later_order),
                                       CASE(an_evicted_hash_comes_back_in_its_order),
                                       CASE(conflicts_move_no_field),
                                       CASE(a_field_that_a_peer_overwrites_twice_in_one_delta_stays),
                                       CASE(a_new_field_comes_after_one_that_was_overwritten_meanwhile),
                                       CASE(fields_that_two_nodes_add_are_in_the_order_of_their_clocks),
                                       CASE(a_restore_may_read_the_writes_of_the_later_node_first),
                                       CASE(a_pull_from_a_node_that_lacks_some_fields_moves_none),
                                       CASE(a_node_whose_clock_is_far_behind_adds_the_last_field),
                                       CASE(a_hash_with_more_or_longer_fields_takes_no_memory_for_an_order),
                                       CASE(any_bytes_are_harmless_as_an_order)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
