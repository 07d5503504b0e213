/* A node with little memory beside a store that is away, or that lists late. */
#include "test/unit/archive_world.h"
#include "test/unit/texts.h"

enum { PAGE = 1000, MEMORY = 8000 };

static struct world w;
static struct site *small, *large;

static int begin(void **state) {
    (void)state;
    open_world(&w, 1);
    w.options.settings.rewrite_percent = 0;
    w.options.settings.memory_bytes = MEMORY;
    start_two(&w, &small, &large);
    archive_alive(large->archive, &small->id, 1);
    archive_alive(small->archive, &large->id, 1);
    return 0;
}

static int end(void **state) {
    (void)state;
    close_world(&w);
    return 0;
}

static struct archive_status status_at(struct site *s) {
    struct archive_status status;
    archive_status(s->archive, w.now_us, &status);
    return status;
}

static void set_away(bool is_away) { bucket_sim_faults(w.bucket, &(struct bucket_faults){.out = is_away}); }

static struct site *restored(void) {
    if (w.sites[2]) stop(w.sites[2]);
    struct site *s = start(&w, 2, 9 + w.incarnations);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 60 * SECOND));
    return s;
}

static void write_pages(struct site *s) {
    for (uint32_t key = 0; key < KEYS; key++) {
        write_key(s, key, zeros(PAGE));
        archive_capture(s->archive, key % SHARDS);
        run(&w, SECOND);
    }
}

static void evict_while_away(void) {
    set_away(true);
    write_pages(small);
    merge(large, small);
    for (int s = 0; s < SHARDS; s++) {
        shard_set_elsewhere(small->shards[s], shard_applied(small->shards[s]));
        assert_int_equal(shard_evict_all(small->shards[s]), 0);
    }
    assert_in_range(status_at(small).buffer_bytes, PAGE, MEMORY);
    assert_int_equal(status_at(small).shards_behind, SHARDS);
    set_away(false);
    assert_false(flushes(&w, small, 60 * SECOND));
    assert_true(archive_owes(small->archive));
    assert_true(status_at(small).behind_us > (60 + KEYS / 2) * SECOND);
}

static void assert_store_has_pages(void) {
    struct site *s = restored();
    for (uint32_t key = 0; key < KEYS; key++) assert_true(has(s, key, zeros(PAGE)));
    assert_false(archive_lacks_values(s->archive));
}

static void a_peer_makes_one_checkpoint_of_values_that_were_evicted_before_they_were_stored(void **state) {
    (void)state;
    evict_while_away();
    archive_doubt(large->archive, &small->id, 1);
    run(&w, 300 * SECOND);
    assert_int_equal(status_at(large).checkpoints, 1);
    assert_int_equal(status_at(small).shards_behind, 0);
    assert_int_equal(status_at(small).behind_us, 0);
    assert_store_has_pages();
}

static void it_does_so_after_their_writer_has_died(void **state) {
    (void)state;
    evict_while_away();
    stop(small);
    archive_alive(large->archive, NULL, 0);
    run(&w, 60 * SECOND);
    assert_store_has_pages();
}

static void a_restore_before_that_knows_that_values_are_missing_and_shows_no_older_ones(void **state) {
    (void)state;
    write_key(small, KEYS - 1, "old");
    run(&w, SECOND);
    evict_while_away();
    struct site *s = restored();
    assert_true(archive_lacks_values(s->archive));
    assert_true(has(s, 0, zeros(PAGE)));
    assert_false(has(s, KEYS - 1, "old"));
}

/* The reset is lost with its node. Without the image, the store would have the increment and the SET, and show their sum. */
static void a_forgotten_reset_holds_in_a_store_that_has_a_later_write(void **state) {
    (void)state;
    struct shard *shard = small->shards[0];
    struct key_ref ref = shard_ref(shard, bytes_str("k0"));
    shard_increase(shard, ref, FIXED_ONE, now_of(&w).wall_ms);
    archive_dirty(small->archive, 0);
    run(&w, SECOND);
    merge(large, small);
    shard_delete(large->shards[0], ref, now_of(&w).wall_ms);
    merge(small, large);
    stop(large);
    assert_false(archive_may_forget(small->archive, 0, shard_applied(shard), false));
    assert_true(archive_may_forget(small->archive, 0, shard_applied(shard), true));
    for (int pass = 0; pass < 2; pass++) shard_forget_among(shard, NULL);
    assert_null(shard_resets_await(shard));
    write_key(small, 0, "10");
    run(&w, SECOND);
    assert_true(archive_may_forget(small->archive, 0, shard_applied(shard), false));
    assert_true(has(restored(), 0, "10"));
}

static void writes_that_have_waited_are_stored_in_segments_of_the_usual_size(void **state) {
    (void)state;
    w.options.settings.memory_bytes = 0;
    archive_set(large->archive, &w.options.settings);
    uint64_t before = status_at(large).segments;
    set_away(true);
    write_pages(large);
    set_away(false);
    assert_true(flushes(&w, large, 60 * SECOND));
    assert_int_equal(status_at(large).segments - before, KEYS);
    assert_store_has_pages();
}

static void writes_count_as_stored_only_when_their_stream_is_listed(void **state) {
    (void)state;
    w.options.awaits_listing = true;
    bucket_sim_faults(w.bucket, &(struct bucket_faults){.list_lag_us = 30 * SECOND});
    struct site *s = restored();
    write_key(s, 0, "new");
    assert_false(flushes(&w, s, 20 * SECOND));
    assert_true(status_at(s).behind_us > 0);
    assert_true(flushes(&w, s, 20 * SECOND));
    assert_true(has(restored(), 0, "new"));
}

int main(void) {
#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)
    const struct CMUnitTest tests[] = {
        TEST(a_peer_makes_one_checkpoint_of_values_that_were_evicted_before_they_were_stored),
        TEST(it_does_so_after_their_writer_has_died),
        TEST(a_restore_before_that_knows_that_values_are_missing_and_shows_no_older_ones),
        TEST(a_forgotten_reset_holds_in_a_store_that_has_a_later_write),
        TEST(writes_that_have_waited_are_stored_in_segments_of_the_usual_size),
        TEST(writes_count_as_stored_only_when_their_stream_is_listed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
