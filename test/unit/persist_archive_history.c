/* A store that keeps a long history (object-store-keep). What a node asks of it must follow the live data. */
#include "test/unit/archive_world.h"

enum { PAGE_NAMES = 20, WRITES_A_CHECKPOINT = 30, SHORT = 8, LONG = 10 * SHORT };
#define DAY_MS INT64_C(86400000)

static struct world w;
static struct site *a, *b;
static unsigned written;

static void begin(int64_t keep_ms) {
    open_world(&w, 1);
    w.options.page_names = PAGE_NAMES;
    w.options.settings.keep_ms = keep_ms;
    w.options.settings.rewrite_percent = 0;
    start_two(&w, &a, &b);
    archive_alive(a->archive, &b->id, 1);
    archive_alive(b->archive, &a->id, 1);
    written = 0;
}

static struct archive_status status_at(struct site *s) {
    struct archive_status status;
    archive_status(s->archive, w.now_us, &status);
    return status;
}

static const char *value_of(unsigned number) {
    static char text[16];
    snprintf(text, sizeof text, "%06u", number);
    return text;
}

static void write_some(unsigned count) {
    for (unsigned i = 0; i < count; i++) {
        written++;
        write_key(a, 0, value_of(written));
        write_key(b, 1, value_of(written));
        run(&w, SECOND / 4);
    }
}

static void checkpoint(struct site *s) {
    uint64_t before = status_at(s).checkpoints;
    archive_save(s->archive);
    for (int i = 0; i < 600 && status_at(s).checkpoints == before; i++) run(&w, SECOND / 10);
    assert_int_equal(status_at(s).checkpoints, before + 1);
    run(&w, 3 * SECOND);
}

static void make_history(unsigned checkpoints) {
    for (unsigned i = 0; i < checkpoints; i++) {
        write_some(WRITES_A_CHECKPOINT);
        merge(a, b);
        merge(b, a);
        checkpoint(i % 2 ? a : b);
    }
}

struct cost {
    uint64_t lists_and_puts, gets, bytes;
};

static struct cost cost_since(struct cost before) {
    return (struct cost){w.dear_requests - before.lists_and_puts, w.cheap_requests - before.gets, 0};
}

/* All machines are lost, and a node starts with this id. Returns what that has cost. */
static struct cost restore(uint64_t node, unsigned expected) {
    for (int i = 0; i < NODES; i++)
        if (w.sites[i]) stop(w.sites[i]);
    struct cost before = cost_since((struct cost){0});
    struct site *s = start(&w, 0, node);
    assert_true(reaches(&w, s, ARCHIVE_STREAMING, 600 * SECOND));
    struct cost cost = cost_since(before);
    cost.bytes = status_at(s).read_bytes;
    assert_true(has(s, 0, value_of(expected)));
    assert_true(has(s, 1, value_of(expected)));
    return cost;
}

static struct cost cost_of_restore(int64_t keep_ms, unsigned checkpoints, bool has_old_id) {
    begin(keep_ms);
    make_history(checkpoints);
    write_some(5);
    struct cost cost = restore(has_old_id ? a->id.node : 9, written);
    close_world(&w);
    return cost;
}

static void a_restore_costs_the_same_with_any_history(void **state) {
    (void)state;
    for (int has_old_id = 0; has_old_id < 2; has_old_id++) {
        struct cost none = cost_of_restore(0, SHORT, has_old_id), kept = cost_of_restore(DAY_MS, LONG, has_old_id);
        assert_in_range(kept.bytes, 1, 2 * none.bytes);
        assert_in_range(kept.gets, 1, none.gets + 2);
        assert_in_range(kept.lists_and_puts, 1, none.lists_and_puts + 1 + LONG / PAGE_NAMES);
    }
}

static uint64_t lists_of_a_minute(unsigned checkpoints) {
    begin(DAY_MS);
    make_history(checkpoints);
    run(&w, 10 * SECOND);
    uint64_t before = w.dear_requests;
    run(&w, 60 * SECOND);
    uint64_t lists = w.dear_requests - before;
    close_world(&w);
    return lists;
}

/* Two nodes poll about once a second. */
static void a_poll_takes_one_list_of_segments_and_one_of_manifests(void **state) {
    (void)state;
    assert_in_range(lists_of_a_minute(SHORT), 2 * 2 * 45, 2 * 2 * 70);
    assert_in_range(lists_of_a_minute(LONG), 2 * 2 * 45, 2 * 2 * 70);
}

static void polls_find_growth_and_unknown_nodes_behind_a_history(void **state) {
    (void)state;
    begin(DAY_MS);
    make_history(SHORT);
    for (uint64_t node = 0; node < 4; node += 3) { /* before and after the known streams */
        struct site *stranger = start(&w, 2, node);
        assert_true(reaches(&w, stranger, ARCHIVE_STREAMING, 60 * SECOND));
        write_key(stranger, 2 + node, "strange");
        assert_true(flushes(&w, stranger, 10 * SECOND));
        stop(stranger);
        run(&w, 40 * SECOND);
        assert_true(has(a, 2 + node, "strange"));
    }
    uint64_t before = status_at(a).checkpoints;
    struct archive_settings settings = w.options.settings;
    settings.rewrite_percent = 100;
    archive_set(a->archive, &settings);
    for (int i = 0; i < 200; i++) write_key(b, 1, value_of(++written)), run(&w, SECOND / 4);
    assert_true(status_at(a).checkpoints > before);
    close_world(&w);
}

static struct cost cost_of_checkpoints(unsigned kept) {
    begin(DAY_MS);
    int64_t began_us = w.now_us;
    make_history(kept);
    struct archive_settings settings = w.options.settings;
    settings.keep_ms = (w.now_us - began_us) / 1000;
    archive_set(a->archive, &settings);
    archive_set(b->archive, &settings);
    make_history(SHORT);
    struct cost before = cost_since((struct cost){0});
    uint64_t deletes = w.deletes, bytes;
    make_history(SHORT);
    struct cost cost = cost_since(before);
    assert_in_range(w.deletes - deletes, (SHORT - 2) * 2 * WRITES_A_CHECKPOINT, (SHORT + 2) * 2 * (WRITES_A_CHECKPOINT + 3));
    assert_in_range(count_of(&w, "manifest/", &bytes), kept - 2, kept + 3);
    assert_in_range(count_of(&w, "checkpoint/", &bytes), kept - 2, (kept + 3) * SHARDS);
    restore(9, written);
    close_world(&w);
    return cost;
}

static void garbage_is_found_without_reading_the_history(void **state) {
    (void)state;
    struct cost shorter = cost_of_checkpoints(3 * SHORT), longer = cost_of_checkpoints(LONG);
    assert_in_range(longer.gets, 1, shorter.gets * 11 / 10);
    assert_in_range(longer.lists_and_puts, 1, shorter.lists_and_puts * 11 / 10);
}

static struct cost restore_to(int64_t until_ms, unsigned expected) {
    struct store_settings settings = STORE_SETTINGS_DEFAULT;
    if (w.other) bucket_sim_free(w.bucket);
    if (!w.other) w.other = w.bucket;
    w.bucket = bucket_sim_new(2);
    bucket_sim_now(w.bucket, w.now_us);
    w.options.source = (struct archive_source){store_sim_open(w.other, &settings), 0, until_ms};
    struct cost cost = restore(9, expected);
    store_close(&w.options.source.store);
    stop(w.sites[0]);
    return cost;
}

static void a_restore_to_a_time_reads_only_around_that_time(void **state) {
    (void)state;
    struct {
        int64_t until_ms;
        unsigned written;
    } moments[4];
    begin(DAY_MS);
    for (int i = 0; i < 4; i++) {
        write_some(7);
        moments[i].until_ms = now_of(&w).wall_ms;
        moments[i].written = written;
        run(&w, SECOND);
        make_history(LONG / 4);
    }
    stop(a), stop(b);
    uint64_t first_bytes = restore_to(moments[0].until_ms, moments[0].written).bytes;
    for (int i = 1; i < 4; i++) assert_in_range(restore_to(moments[i].until_ms, moments[i].written).bytes, 1, 2 * first_bytes);
    assert_in_range(first_bytes, 1, 10000);
    close_world(&w);
}

/* The node that makes the checkpoints never gets the other one's writes, so its manifests need all of that stream. */
static void segments_that_no_checkpoint_covers_are_restored(void **state) {
    (void)state;
    begin(DAY_MS);
    for (int i = 0; i < SHORT; i++) {
        write_some(WRITES_A_CHECKPOINT);
        if (!i) write_key(b, 2, "early");
        checkpoint(a);
    }
    restore(9, written);
    assert_true(has(w.sites[0], 2, "early"));
    close_world(&w);
}

static void a_damaged_checkpoint_is_replaced_by_the_history_before_it(void **state) {
    struct store_request list = {.op = STORE_LIST, .key = bytes_str("checkpoint/"), .limit = STORE_PAGE_MAX};
    char key[LAYOUT_KEY_BYTES];
    (void)state;
    begin(DAY_MS);
    make_history(SHORT);
    ask(&w, &list);
    int64_t newest_ms = 0, began_ms;
    for (int pass = 0; pass < 2; pass++)
        for (size_t i = 0; i < list.count; i++) {
            assert_true(layout_read_part_key(list.entries[i].key, &(struct replica_id){0}, &began_ms, &(uint32_t){0}));
            if (began_ms > newest_ms) newest_ms = began_ms;
            snprintf(key, sizeof key, "%.*s", (int)list.entries[i].key.len, (const char *)list.entries[i].key.data);
            if (pass && began_ms == newest_ms) put(&w, key, "damaged");
        }
    store_request_fini(&list);
    restore(9, written);
    assert_true(status_at(w.sites[0]).read_damaged > 0);
    close_world(&w);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_restore_costs_the_same_with_any_history),
        cmocka_unit_test(a_poll_takes_one_list_of_segments_and_one_of_manifests),
        cmocka_unit_test(polls_find_growth_and_unknown_nodes_behind_a_history),
        cmocka_unit_test(garbage_is_found_without_reading_the_history),
        cmocka_unit_test(a_restore_to_a_time_reads_only_around_that_time),
        cmocka_unit_test(segments_that_no_checkpoint_covers_are_restored),
        cmocka_unit_test(a_damaged_checkpoint_is_replaced_by_the_history_before_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
