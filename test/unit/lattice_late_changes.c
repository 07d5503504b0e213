/* Records of late changes that arrive twice, or damaged. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "lattice/transfer/tombstones/tombstones.h"
#include "lattice/transfer/late_changes.h"
#include "lattice/shard.h"

#define NOW_MS INT64_C(1700000000000)

static struct replicas *replicas;
static struct shard *old, *owner;
static struct key_ref ref;
static struct buf additions;

static struct shard *shard_of_node(uint64_t node) {
    struct shard_config config = {replicas, .log_bytes_max = 1 << 20};
    assert_int_equal(replicas_intern(replicas, (struct replica_id){node, 1}, &config.self), STATUS_OK);
    return shard_new(0, &config);
}

static int set_up(void **state) {
    (void)state;
    replicas = replicas_new();
    old = shard_of_node(1);
    owner = shard_of_node(2);
    ref = shard_ref(old, bytes_str("k"));
    return 0;
}

static int tear_down(void **state) {
    (void)state;
    buf_fini(&additions);
    shard_free(old);
    shard_free(owner);
    replicas_free(replicas);
    return 0;
}

static void list_key(void) {
    struct tombstone_writer writer = {.ballot = NOW_MS};
    assert_true(tombstones_add(&writer, old, shard_peek(old, ref, NOW_MS), 0, true, NOW_MS));
    tombstones_flush(&writer, old, NOW_MS);
    tombstone_writer_fini(&writer);
}

static void send_twice(void) {
    struct tombstone_index index = {0};
    additions.len = 0;
    assert_true(late_changes_pack(old, &index, NOW_MS, shard_peek(old, ref, NOW_MS), NOW_MS, &additions));
    tombstone_index_fini(&index);
    for (int i = 0; i < 2; i++)
        assert_int_not_equal(late_changes_add(owner, ref, buf_bytes(&additions), EXPIRY_NEVER, NOW_MS), LATE_MALFORMED);
}

static void increments_count_once_and_copied_ones_not_at_all(void **state) {
    int64_t count = 0;
    (void)state;
    shard_increase(old, ref, 100 * FIXED_ONE, NOW_MS);
    list_key();
    for (int i = 0; i < 2; i++) {
        shard_increase(old, ref, -3 * FIXED_ONE, NOW_MS);
        send_twice();
    }
    assert_true(key_integer(owner, shard_peek(owner, ref, NOW_MS), &count));
    assert_int_equal(count, -6);
}

static void equal_items_arrive_once_each(void **state) {
    (void)state;
    for (int i = 0; i < 3; i++) {
        shard_insert_item(old, ref, 0, bytes_str("x"), NOW_MS);
        (i ? send_twice : list_key)();
    }
    assert_int_equal(key_field_count(shard_peek(owner, ref, NOW_MS), KEY_LIST), 2);
}

static void damaged_records_are_refused_or_merged(void **state) {
    unsigned refused = 0;
    (void)state;
    shard_set_field(old, ref, bytes_str("a"), bytes_str("1"), NOW_MS);
    shard_increase_field(old, ref, bytes_str("b"), FIXED_ONE, NOW_MS);
    send_twice();
    for (size_t at = 0; at < additions.len; at++) {
        for (int i = 0; i <= UINT8_MAX; i++) {
            additions.data[at]++;
            shard_flush(owner, NOW_MS);
            if (late_changes_add(owner, ref, buf_bytes(&additions), EXPIRY_NEVER, NOW_MS) != LATE_MALFORMED) continue;
            assert_null(shard_peek(owner, ref, NOW_MS));
            refused++;
        }
    }
    assert_true(refused);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(increments_count_once_and_copied_ones_not_at_all, set_up, tear_down),
        cmocka_unit_test_setup_teardown(equal_items_arrive_once_each, set_up, tear_down),
        cmocka_unit_test_setup_teardown(damaged_records_are_refused_or_merged, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
