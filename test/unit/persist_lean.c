/* The write-ahead log and the object store of nodes that have writes without their values. */
#include "test/unit/archive_world.h"
#include "test/unit/lean.h"
#include "test/unit/texts.h"

static struct world w;
static struct site *a, *b;

static int begin(void **state) {
    (void)state;
    open_world(&w, 1);
    start_two(&w, &a, &b);
    return 0;
}

static int end(void **state) {
    (void)state;
    close_world(&w);
    return 0;
}

static void write_large(struct site *at, uint64_t key, int len) {
    write_key(at, key, zeros(len));
    lean_push(at->shards[key % SHARDS], (at == a ? b : a)->shards[key % SHARDS], now_of(&w).wall_ms);
}

static uint64_t first_key(void) { return shard_ref(a->shards[0], bytes_str("k0")).hash; }

static void checkpoints_go_on_while_all_nodes_lack_values(void **state) {
    (void)state;
    uint64_t bytes;
    for (int round = 0; round <= 200; round++) {
        for (uint64_t key = 0; key < KEYS; key++) write_large(key % 2 ? a : b, key, LARGE + round);
        run(&w, 20 * SECOND);
    }
    nine_hours_of_checkpoints(&w, a);
    assert_in_range(count_of(&w, "segment/", &bytes), 0, 50);
    assert_in_range(count_of(&w, "checkpoint/", &bytes), 1, 50);
    struct site *reader = start(&w, 2, 9);
    assert_true(reaches(&w, reader, ARCHIVE_STREAMING, 60 * SECOND));
    for (uint64_t key = 0; key < KEYS; key++) assert_true(has(reader, key, key == 5 ? "x" : zeros(LARGE + 200)));
}

static void the_store_is_searched_once_for_values_of_a_dead_writer(void **state) {
    (void)state;
    write_large(a, 0, LARGE);
    assert_true(flushes(&w, a, 10 * SECOND));
    write_large(a, 3, LARGE);
    uint64_t stored = first_key(), lost = shard_ref(a->shards[0], bytes_str("k3")).hash;
    stop(a);
    assert_true(archive_seeks(b->archive, 0, stored));
    assert_true(archive_seeks(b->archive, 0, lost));
    run(&w, 60 * SECOND);
    assert_true(has(b, 0, zeros(LARGE)));
    assert_false(archive_seeks(b->archive, 0, lost));
}

static void a_record_of_values_fills_ghosts(void **state) {
    (void)state;
    struct wire_writer wire;
    struct buf record = {0};
    struct replay_counts counts = {0};
    struct replay_sink sink = {.to = {b->shards, SHARDS, b->replicas, NULL}, .counts = &counts};
    write_large(a, 0, LARGE);
    wire_init(&wire, a->replicas);
    wire_u64(&wire, 0), wire_u64(&wire, 0), wire_u64(&wire, 1), wire_u64(&wire, first_key());
    shard_write_held(a->shards[0], &wire, first_key());
    wire_u64(&wire, 0);
    wire_finish(&wire, &record);
    replay_read_deltas(&sink, bytes_of(record.data, record.len - 20));
    assert_true(counts.malformed == 1 && !has(b, 0, zeros(LARGE)));
    replay_read_deltas(&sink, buf_bytes(&record));
    assert_true(counts.messages == 1 && has(b, 0, zeros(LARGE)));
    wire_fini(&wire);
    buf_fini(&record);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(checkpoints_go_on_while_all_nodes_lack_values, begin, end),
        cmocka_unit_test_setup_teardown(the_store_is_searched_once_for_values_of_a_dead_writer, begin, end),
        cmocka_unit_test_setup_teardown(a_record_of_values_fills_ghosts, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
