/* A large key goes from the node n to another one in slices, where no slot map hides it. */
#include <assert.h>

#include "net/routing/transfer/key_transfer.h"
#include "test/unit/net_says.h"

#define MEMBERS 3000U

static struct node *target;
static struct key_cursor cursor;

static struct place enter(struct node *node) {
    struct place place = {0};
    place.shard = node->shards[node_locate(node, bytes_str("k"), &place.ref)];
    shard_lock(place.shard);
    place.key = shard_peek(place.shard, place.ref, wall_ms);
    return place;
}

static int open_both(void **state) {
    start(state);
    target = node_beside(2);
    cursor = (struct key_cursor){0};
    struct place from = enter(n);
    for (unsigned i = 0; i < MEMBERS; i++) shard_add_member(from.shard, from.ref, bytes_of(&i, sizeof i), wall_ms);
    shard_unlock(from.shard);
    return 0;
}

static int close_both(void **state) {
    node_free(target);
    return stop(state);
}

static struct buf next_slice(void) {
    struct place from = enter(n);
    struct buf record = {0};
    assert_int_not_equal(key_slices_pack(&cursor, &(struct rdb_key){from.shard, from.key, n->replicas, wall_ms}, &record), PACKED_NOTHING);
    shard_unlock(from.shard);
    return record;
}

/* Frees the record. */
static bool write_record(struct buf record) {
    struct place to = enter(target);
    struct buf error = {0};
    struct key_transfer t;
    bool is_written = key_transfer_unpack(&(struct unpacker){buf_bytes(&record), false}, &t) &&
                      key_transfer_write(&(struct call){.node = target, .out = &error, .now_ms = wall_ms}, &to, &t);
    shard_unlock(to.shard);
    buf_fini(&error);
    buf_fini(&record);
    return is_written;
}

static bool clients_wait(void) {
    struct place to = enter(target);
    bool waits = shard_is_filling(to.shard, to.ref.hash, wall_ms);
    shard_unlock(to.shard);
    return waits;
}

/* Returns the number of slices. */
static unsigned transfer_slowly(void) {
    unsigned slices = 0;
    do {
        assert_true(write_record(next_slice()));
        assert_int_equal(clients_wait(), cursor.type != KEY_NONE);
        wall_ms += FILLING_MS / 2;
    } while (slices++, cursor.type);
    return slices;
}

static void clients_wait_until_the_key_is_whole(void **state) {
    (void)state;
    says(target, "SET k old", "+OK\r\n");
    assert_int_equal(transfer_slowly(), 3);
    says(target, "SCARD k", ":3000\r\n");
    says(target, "TTL k", ":-1\r\n");
}

static void a_long_string_goes_in_slices(void **state) {
    (void)state;
    says(n, "SET k first", "+OK\r\n");
    says(n, "SETRANGE k 5000000 last", ":5000004\r\n");
    assert_true(transfer_slowly() > 100);
    says(target, "GETRANGE k 0 4", "$5\r\nfirst\r\n");
    says(target, "GETRANGE k 5000000 -1", "$4\r\nlast\r\n");
    says(target, "TTL k", ":-1\r\n");
}

static void a_part_expires_and_takes_no_further_slice(void **state) {
    (void)state;
    assert_true(write_record(next_slice()));
    wall_ms += FILLING_MS;
    while (cursor.type) assert_false(write_record(next_slice()));
    says(target, "EXISTS k", ":0\r\n");
}

static void a_lost_slice_deletes_the_part(void **state) {
    (void)state;
    assert_true(write_record(next_slice()));
    struct buf lost = next_slice();
    assert_false(write_record(next_slice()));
    assert_false(write_record(lost));
    says(target, "EXISTS k", ":0\r\n");
}

static void an_abort_deletes_only_a_part(void **state) {
    struct buf first = {0}, second = {0};
    (void)state;
    assert_true(write_record(next_slice()));
    key_slices_pack_abort(&cursor, bytes_str("k"), &first);
    key_slices_pack_abort(&cursor, bytes_str("k"), &second);
    assert_true(write_record(first));
    says(target, "SETNX k new", ":1\r\n");
    assert_true(write_record(second));
    says(target, "EXISTS k", ":1\r\n");
}

static void a_key_that_changes_begins_again(void **state) {
    (void)state;
    assert_true(write_record(next_slice()));
    says(n, "SADD k another", ":1\r\n");
    assert_int_equal(transfer_slowly(), 3);
    says(target, "SCARD k", ":3001\r\n");
}

static void damaged_slices_do_not_hinder_the_next_transfer(void **state) {
    struct buf sound = next_slice();
    unsigned refused = 0;
    (void)state;
    for (unsigned bit = 0; bit < 8 * 24; bit++) {
        struct buf record = {0};
        buf_put_bytes(&record, buf_bytes(&sound));
        assert(record.data);
        record.data[bit / 8] ^= (uint8_t)(1U << bit % 8);
        refused += !write_record(record);
    }
    assert_true(refused > 0);
    assert_true(write_record(sound));
    transfer_slowly();
    says(target, "SCARD k", ":3000\r\n");
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, open_both, close_both)

int main(void) {
    const struct CMUnitTest tests[] = {
        TEST(clients_wait_until_the_key_is_whole),
        TEST(a_long_string_goes_in_slices),
        TEST(a_part_expires_and_takes_no_further_slice),
        TEST(a_lost_slice_deletes_the_part),
        TEST(an_abort_deletes_only_a_part),
        TEST(a_key_that_changes_begins_again),
        TEST(damaged_slices_do_not_hinder_the_next_transfer),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
