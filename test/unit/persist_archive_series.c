/* Patches of long strings in the object store: they take little room, and their bases stay as long as they are needed. */
#include "lattice/values/format.h"
#include "test/unit/archive_world.h"

enum { LONG = 100000 };

static struct world world;
static struct site *a, *b;

static struct key_ref the_key(const struct site *s) { return shard_ref(s->shards[0], bytes_str("long")); }

static size_t length(const struct site *s) {
    struct scratch scratch;
    const struct key *key = shard_peek(s->shards[0], the_key(s), 0);
    return key ? key_string(s->shards[0], key, &scratch).len : 0;
}

static void append(struct site *s, size_t len) {
    uint8_t *part = mem_alloc(len);
    for (size_t i = 0; i < len; i++) part[i] = (uint8_t)rng_next(&world.rng);
    shard_patch(s->shards[0], the_key(s), length(s), bytes_of(part, len), now_of(&world).wall_ms);
    mem_free(part);
    archive_dirty(s->archive, 0);
    assert_true(flushes(&world, s, 10 * SECOND));
}

static void delete_at(struct site *s) {
    assert_true(shard_delete(s->shards[0], the_key(s), now_of(&world).wall_ms));
    archive_dirty(s->archive, 0);
}

static uint64_t segment_bytes(void) {
    uint64_t bytes;
    count_of(&world, "segment/", &bytes);
    return bytes;
}

static void make_checkpoints(struct site *by) {
    for (int i = 0; i < 3; i++) {
        write_key(by, 4, "new");
        archive_save(by->archive);
        run(&world, 15 * SECOND);
    }
    assert_true(count_of(&world, "manifest/", &(uint64_t){0}) > 0);
}

static struct site *start_anew(void) {
    struct site *fresh = start(&world, 2, 3);
    assert_true(reaches(&world, fresh, ARCHIVE_STREAMING, 10 * SECOND));
    return fresh;
}

static int begin(void **state) {
    (void)state;
    open_world(&world, 1);
    world.options.settings.rewrite_percent = 0;
    world.options.series_us = 200 * SECOND;
    start_two(&world, &a, &b);
    archive_alive(a->archive, &b->id, 1); /* or each would read the other's stream */
    archive_alive(b->archive, &a->id, 1);
    append(a, LONG);
    return 0;
}

static int end(void **state) {
    (void)state;
    close_world(&world);
    return 0;
}

static void segments_have_the_changed_bytes_only(void **state) {
    (void)state;
    uint64_t before = segment_bytes();
    for (int i = 0; i < 20; i++) append(a, 10);
    assert_in_range(segment_bytes() - before, 200, 20 * 400);
    assert_same_data(start_anew(), a);
}

/* The checkpoints contain the segment with the whole value, and have deleted that value. */
static void delete_unheard(void) {
    append(a, 10);
    merge(b, a);
    delete_at(b);
    make_checkpoints(b);
    append(a, 10);
    make_checkpoints(b);
}

static void a_patch_survives_checkpoints_that_have_deleted_its_base(void **state) {
    (void)state;
    delete_unheard();
    struct site *fresh = start_anew();
    merge(a, b);
    assert_int_equal(length(fresh), LONG + 20);
    assert_same_data(fresh, a);
}

static void a_node_that_has_deleted_the_base_reads_the_patch_of_a_dead_one(void **state) {
    (void)state;
    struct replica_id dead = a->id;
    delete_unheard();
    stop(a);
    assert_true(learns_that_it_is_closed(&world, b, dead, true, true, 60 * SECOND));
    assert_int_equal(length(b), LONG + 20);
}

static void a_series_that_has_ended_is_deleted(void **state) {
    (void)state;
    append(a, 10);
    make_checkpoints(a);
    assert_true(segment_bytes() > LONG);
    run(&world, 200 * SECOND);
    merge(b, a);
    make_checkpoints(b);
    assert_true(segment_bytes() < LONG / 10);
    delete_at(b);
    make_checkpoints(b);
    append(a, 10);
    assert_int_equal(length(start_anew()), LONG + 20);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(segments_have_the_changed_bytes_only, begin, end),
        cmocka_unit_test_setup_teardown(a_patch_survives_checkpoints_that_have_deleted_its_base, begin, end),
        cmocka_unit_test_setup_teardown(a_node_that_has_deleted_the_base_reads_the_patch_of_a_dead_one, begin, end),
        cmocka_unit_test_setup_teardown(a_series_that_has_ended_is_deleted, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
