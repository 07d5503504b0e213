/* The memory of a shard: in which form keys are stored, what they are said to take, and which ones are evicted first. */
#include "lattice/values/position.h"
#include "test/unit/lattice_nodes.h"

/* ------------------------------------------------------------------- forms */

static bool is_packed(const void *item) { return form_of(item) & FORM_PACKED; }

static void a_collection_is_small_up_to_its_limits(void **state) {
    (void)state;
    static const struct {
        int count, name, value;
        bool small;
    } rows[] = {{32, 2, 1, true},   {33, 2, 1, false},   {1, 124, 1, true}, {1, 125, 1, false},
                {1, 4, 220, true}, {1, 4, 221, false}, {7, 2, 137, true}, {7, 2, 138, false}}; /* 7 * 143 bytes, and 23 for a long stamp */
    for (size_t i = 0; i < COUNT(rows); i++, start_again()) {
        shard_write_at(node[A], CLOCK(now));
        for (int k = 0; k < 2 * rows[i].count; k++) hset(A, "h", text_of("%.*d", rows[i].name, k % rows[i].count), zeros(rows[i].value));
        assert_string_equal(key_encoding(stored(A, "h"), KEY_HASH), rows[i].small ? "listpack" : "hashtable");
        assert_int_equal(key_field_count(stored(A, "h"), KEY_HASH), rows[i].count);
    }
}

static void a_collection_becomes_small_again_well_below_its_limits(void **state) {
    (void)state;
    static const struct {
        enum key_type type;
        int count, name, value; /* a field takes 13 bytes more, or 14 with a long value; an item is taken for 15 */
        bool small;
    } rows[] = {{KEY_HASH, 16, 2, 1, true},  {KEY_HASH, 17, 2, 1, false},  {KEY_HASH, 1, 124, 1, true}, {KEY_HASH, 1, 125, 1, false},
                {KEY_HASH, 1, 2, 208, true}, {KEY_HASH, 1, 2, 209, false}, {KEY_HASH, 8, 2, 49, true},  {KEY_HASH, 8, 2, 50, false},
                {KEY_LIST, 16, 2, 15, true}, {KEY_LIST, 16, 2, 16, false}, {KEY_LIST, 17, 2, 1, false}, {KEY_ZSET, 16, 2, 1, true}};
    for (size_t i = 0; i < COUNT(rows); i++, start_again()) {
        put(A, "k", rows[i].type, "xx", zeros(250));
        for (int k = 0; k < rows[i].count; k++) put(A, "k", rows[i].type, text_of("%.*d", rows[i].name, k), zeros(rows[i].value));
        expire(A, "k", 5000);
        push(A, B);
        assert_true(shard_remove_field(node[A], named("k"), rows[i].type, bytes_str("xx"), now));
        take_all(&cast, A, B);
        for (int at = A; at <= B; at++) {
            assert_int_equal(is_small(stored(at, "k")), rows[i].small);
            assert_true(rows[i].small || !stored(at, "k")->lighter);
        }
    }
}

static void a_counter_of_up_to_32_replicas_is_one_allocation(void **state) {
    (void)state;
    for (uint64_t replicas = 1; replicas <= 33; replicas++) {
        uint32_t self;
        assert_int_equal(replicas_intern(cast.replicas[B], (struct replica_id){99, replicas}, &self), STATUS_OK);
        shard_reset(node[B], self);
        incr(B, "n");
        push(B, A);
        assert_int_equal(is_packed(stored(A, "n")), replicas <= 32);
        set(A, "n", "0");
        set(C, "n", "0");
        push(C, A);
        set(A, "n", "0");
        assert_int_equal(is_packed(stored(A, "n")), replicas <= 32);
    }
    forget_dead(&cast, A);
    assert_true(is_packed(stored(A, "n")));
    assert_int_equal(shard_paths(node[A])->resets_forgotten, 1);
}

static void a_field_is_packed_again_when_its_concurrent_writes_are_settled(void **state) {
    (void)state;
    hset(A, "h", "f", "a");
    hset(B, "h", "f", "b");
    push(B, A);
    assert_false(is_small(stored(A, "h")));
    hset(A, "h", "f", "c");
    assert_true(is_small(stored(A, "h")));
}

static void a_second_replica_in_a_counter_costs_one_allocation(void **state) {
    (void)state;
    incr(B, "n");
    push(B, A);
    uint64_t before = heap.allocations;
    incr(A, "n");
    assert_int_equal(heap.allocations, before + 1);
}

static void a_hash_is_not_copied_while_only_a_part_of_it_is_written_anew(void **state) {
    (void)state;
    static const char *const commands[] = {"abcde", "bcde", "a", "e", "ad"};
    for (size_t i = 0; i < COUNT(commands); i++, now++) {
        shard_write_at(node[A], CLOCK(now));
        assert_int_equal(node[A]->clock, CLOCK(now));
        for (const char *field = commands[i]; *field; field++) hset(A, "h", text_of("%c", *field), "v");
        struct small_walk all = small_walk(stored(A, "h"));
        assert_int_equal(all.end - all.at, 5 * 6 + 3 * (i == 0 ? 0 : i == 1 ? 4 : 5)); /* a stamp that differs from the first command's takes 3 bytes more */
    }
}

static void a_field_keeps_its_dot_however_many_writes_of_the_command_came_before(void **state) {
    (void)state;
    shard_write_at(node[A], CLOCK(now));
    hset(A, "h", "", "v");
    for (uint64_t n = 2; n < 70; n++) {
        hset(A, "h", "f", "v");
        assert_int_equal(dot_counter(key_field_dot(node[A], stored(A, "h"), key_field(node[A], stored(A, "h"), KEY_HASH, bytes_str("f")))), n);
    }
}

static void a_long_name_is_not_found_in_a_value_of_a_small_hash(void **state) {
    (void)state;
    hset(A, "h", "0", zeros(200));
    assert_null(key_field(node[A], stored(A, "h"), KEY_HASH, bytes_str(zeros(129))));
}

static void the_last_item_of_a_run_takes_the_expiry_along(void **state) {
    (void)state;
    for (int i = 0; i < 40; i++) insert(A, "l", i, "v");
    expire(A, "l", 5000);
    shard_remove_items(node[A], named("l"), KEY_LIST, 0, 40, now);
    assert_null(stored(A, "l"));
}

static void an_item_is_added_even_if_no_position_fits_between_its_neighbours(void **state) {
    (void)state;
    put(A, "l", KEY_LIST, "\xff", zeros(250));
    put(A, "l", KEY_LIST, "\xff\1", "v");
    put(A, "l", KEY_LIST, "\xff\2", "v");
    struct buf next = {0};
    position_between(bytes_str("\xff"), bytes_str("\xff\1"), (struct position_writer){position_writer_id((struct replica_id){1, 7}), 5}, &next);
    shard_write_field(node[A], named("l"), KEY_LIST, buf_bytes(&next), bytes_str("has the same position"), now);
    insert(A, "l", 1, "new");
    assert_int_equal(key_field_count(stored(A, "l"), KEY_LIST), 4);
    assert_true(bytes_is(field_value(node[A], KEY_LIST, key_field(node[A], stored(A, "l"), KEY_LIST, buf_bytes(&next)), NULL), "new"));
    buf_fini(&next);
}

static void writes_of_the_same_size_allocate_nothing(void **state) {
    (void)state;
    uint64_t before = 0;
    shard_write_at(node[A], CLOCK(now));
    for (int round = 0; round < 2; round++) {
        before = heap.allocations;
        set(A, "k", "value");
        expire(A, "k", 5000);
        if (round) before = heap.allocations;
        expire(A, "k", 5001);
        shard_patch(node[A], named("k"), 3, bytes_str("id"), now);
        incr(A, "n");
        hset(A, "h", "f", "v");
        hincr(A, "c", "f");
    }
    assert_int_equal(heap.allocations, before);
    has_text(&cast, A, "k", "valid");
    shard_patch(node[A], named("k"), 7, bytes_str("x"), now);
    assert_true(bytes_equal(key_string(node[A], stored(A, "k"), &(struct scratch){0}), bytes_of("valid\0\0x", 8)));
}

static void a_hash_that_one_command_writes_anew_is_as_short_as_before(void **state) {
    (void)state;
    static const char *const orders[] = {"abc", "cba", "acb", "bca", "abc"};
    size_t size = 0;
    for (size_t i = 0; i < COUNT(orders); i++, now += 1000) {
        shard_write_at(node[A], CLOCK(now));
        for (int k = 0; k < 3; k++) hset(A, "h", text_of("%c", orders[i][k]), "v");
        if (!i) size = small_size(stored(A, "h"));
        assert_int_equal(small_size(stored(A, "h")), size);
    }
}

/* How many items each allocation of the list has. */
static const char *runs_of(int at, const char *key, enum key_type type) {
    const struct ranked *order = key_order(stored(at, key), type);
    const char *text = "";
    for (uint64_t rank = 0; rank < order->count; rank += ranked_run_at(order, rank).weight)
        text = text_of("%s%s%u", text, rank ? " " : "", (unsigned)ranked_run_at(order, rank).weight);
    return text;
}

static const struct run *first_run(const char *key, enum key_type type) { return ranked_end(key_order(stored(A, key), type), false).item; }

static void items_that_are_pushed_at_either_end_share_allocations(void **state) {
    (void)state;
    for (int left = 0; left < 2; left++, start_again()) {
        for (int i = 0; i < 45; i++) insert(A, "l", left ? 0 : i, zeros(100));
        push(A, B);
        for (int at = A; at <= B; at++) assert_string_equal(runs_of(at, "l", KEY_LIST), left ? "7 19 19" : "19 19 7");
        const struct run *full = ranked_run_at(key_order(stored(A, "l"), KEY_LIST), 20).item;
        assert_int_equal(full->bytes, sizeof *full + 19 * 102 + 4); /* one stamp, at the 17th item */
        assert_false(full->timed);
        assert_int_equal(((struct run *)ranked_end(key_order(stored(A, "l"), KEY_LIST), !left).item)->bytes, 1024); /* it has room for more */
    }
}

static void an_item_between_others_joins_their_run_unless_that_is_nearly_full(void **state) {
    (void)state;
    static const struct {
        int count, len;
        const char *name, *runs;
    } rows[] = {{12, 100, "15", "13"}, {18, 100, "15", "4 15"}, {12, 300, "15", "3 1 9"}, {12, 100, "155", "3 1 9"}, {12, 100, "00", "1 12"}};
    for (size_t i = 0; i < COUNT(rows); i++, start_again()) {
        for (int k = 0; k < rows[i].count; k++) put(A, "l", KEY_LIST, text_of("%d", 10 + 2 * k), zeros(100));
        put(A, "l", KEY_LIST, rows[i].name, zeros(rows[i].len));
        assert_string_equal(runs_of(A, "l", KEY_LIST), rows[i].runs);
        if (strlen(rows[i].name) == 3) assert_in_range(first_run("l", KEY_LIST)->bytes, 300, 420);
    }
}

static void only_the_last_long_string_waits_for_its_hash(void **state) {
    (void)state;
    shard_edit(node[A], named("short"), bytes_str(zeros(1023)), now);
    hset(A, "h", "f", zeros(1024));
    assert_int_equal(node[A]->put_off.field_hash, 0);
    shard_edit(node[A], named("first"), bytes_str(zeros(1024)), now);
    shard_edit(node[A], named("last"), bytes_str(zeros(1024)), now);
    assert_int_equal(node[A]->put_off.key_hash, named("last").hash);
}

static void the_age_of_each_type_at_a_key_is_remembered(void **state) {
    (void)state;
    static const enum key_type types[] = {KEY_SET, KEY_HASH, KEY_ZSET, KEY_LIST, KEY_STREAM};
    const struct type_age *ages = node[A]->type_ages->ages;
    for (size_t i = 0; i < 2 * COUNT(types); i++, now++) {
        put(A, "k", types[i % COUNT(types)], nth((int)i), "v");
        assert_int_equal(type_at(&cast, A, "k"), types[i % COUNT(types)]);
    }
    sadd(A, "other", "m");
    hdel(A, "k", "k1");
    put(A, "k", KEY_SET, "k5", "");
    for (size_t i = 0; i < TYPE_AGES_MAX; i++) assert_true(ages[i].known && ages[i].kind == type_kind(types[i]));
    take_all(&cast, A, A);
    assert_true(ages[0].known);
    sadd(A, "other", "n");
    shard_remove_field(node[A], named("k"), KEY_SET, bytes_str("k5"), now);
    assert_int_equal(type_at(&cast, A, "k"), KEY_STREAM);
    assert_true(ages[0].known);
    hincr(A, "one type", "f");
    assert_int_equal(type_at(&cast, A, "one type"), KEY_HASH);
    assert_int_equal(node[A]->type_ages->key_hash, named("k").hash);
    shard_reset(node[A], 1);
}

/* ---------------------------------------------------------------- accounts */

/* The memory of A's only key, by the shard's account. The key has one slot of the table. */
static uint64_t held_by_key(void) { return node[A]->account.held - mem_held(table_end(&node[A]->keys) * sizeof(uint64_t)) + sizeof(uint64_t); }

static void usage_is_exact(void) { assert_int_equal(key_mem_bytes(stored(A, "k"), 0), held_by_key()); }

static void the_memory_usage_of_a_key_is_what_it_has_allocated(void **state) {
    (void)state;
    set_until(A, "k", 5000);
    usage_is_exact();
    del(A, "k");
    hset(A, "k", "f", "v");
    usage_is_exact();
    hset(A, "k", "long", zeros(300));
    usage_is_exact();
    hincr(A, "k", "dead");
    hdel(A, "k", "dead");
    hset(B, "k", "f", zeros(50));
    hincr(B, "k", "f");
    set_until(C, "k", 5000);
    push(B, A);
    push(C, A);
    assert_in_range(key_mem_bytes(stored(A, "k"), 0), held_by_key() - 1, held_by_key()); /* an average is rounded */
}

static void the_memory_usage_of_a_long_key_is_estimated_from_samples(void **state) {
    (void)state;
    for (int i = 0; i < 64; i++) put(A, "k", KEY_ZSET, nth(i), "1");
    assert_in_range(key_mem_bytes(stored(A, "k"), 1), held_by_key() * 9 / 10, held_by_key() * 11 / 10);
    del(A, "k");
    insert(A, "k", 0, zeros(4000));
    for (int i = 1; i < 9; i++) insert(A, "k", i, zeros(100));
    uint64_t all = key_mem_bytes(stored(A, "k"), 0);
    assert_in_range(all, held_by_key() - 32, held_by_key());
    assert_in_range(key_mem_bytes(stored(A, "k"), 1), 9 * 4096, 10 * 4096); /* the long item is the sample */
}

static void the_node_hears_of_memory_in_steps(void **state) {
    (void)state;
    set_until(A, "k", 5000);
    end_command(A);
    uint64_t told = node[A]->account.held + shard_log_bytes(node[A]) + 4 * sizeof(struct due);
    assert_int_equal(totals[A].bytes, told);
    assert_int_equal(shard_mem_about(node[A]), told);
    totals[A].step = 18; /* two records */
    for (int i = 1; i <= 4; i++) {
        shard_edit(node[A], named("k"), bytes_str(zeros(100)), now);
        end_command(A);
        assert_int_equal(totals[A].bytes, told + (unsigned)i / 2 * 18);
    }
}

static void the_log_is_cut_at_its_limit_or_at_a_part_of_the_data(void **state) {
    (void)state;
    node[A]->config.log_bytes_max = 45;
    node[B]->config.log_bytes_max = 1;
    for (int i = 0; i < 20; i++) {
        set(A, "k", "v");
        set(B, "k", zeros(27 * 128 - 30));
    }
    assert_int_equal(shard_log_bytes(node[A]), 45);
    assert_int_equal(shard_paths(node[A])->records_cut, 15);
    assert_int_equal(shard_log_bytes(node[B]), 27);
}

static void a_busy_shard_uses_the_log_that_others_leave_free(void **state) {
    (void)state;
    node[A]->config.log_bytes_max = 45;
    totals[A].log_bytes_max = 4 * 900;
    for (int i = 0; i < 200; i++) set(A, "k", "v");
    assert_in_range(shard_log_bytes(node[A]), 890, 900);
    totals[A].log_bytes += 4 * 900 + 1; /* of other shards */
    set(A, "k", "v");
    assert_in_range(shard_log_bytes(node[A]), 36, 45);
    totals[A].log_bytes -= 4 * 900 + 1;
}

/* Whole chunks go at once, and those with several writers record by record. */
static void stable_records_go_up_to_the_first_that_is_needed(void **state) {
    (void)state;
    for (uint64_t upto = 1; upto < 900; upto += 37, start_again()) {
        struct vclock stable = {0};
        for (int i = 0; i < 900; i++) {
            set(A, "k", "v");
            if (i % 300 == 150) set(B, "other", "v"), push(B, A);
        }
        vclock_join(&stable, shard_applied(node[A]));
        vclock_drop(&stable, shard_self(node[A]));
        vclock_raise(&stable, shard_self(node[A]), upto);
        shard_stable(node[A], &stable);
        vclock_fini(&stable);
        const struct shard_replication *r = replication_of(node[A]);
        assert_int_equal(vclock_get(&r->forgotten, shard_self(node[A])), upto);
        assert_int_equal(r->log.count, 900 - upto + (upto < 151) + (upto < 451) + (upto < 751));
        while (r->log.count) shard_log_drop(node[A]);
        assert_int_equal(r->log.bytes, 0);
    }
}

static void the_log_keeps_what_a_member_or_the_disk_lacks(void **state) {
    (void)state;
    set(B, "k", "v");
    push(B, A);
    for (int i = 0; i < 5; i++) set(A, "k", "v");
    feed_hold(node[A], FEED_DISK, 0);
    forget_dead(&cast, A);
    assert_int_equal(replication_of(node[A])->log.count, 5);
    feed_hold(node[A], FEED_DISK, 3);
    shard_stable(node[A], &(struct vclock){.at = (struct vclock_entry[]){{1, 2}}, .count = 1});
    assert_int_equal(replication_of(node[A])->log.count, 3);
    assert_int_equal(vclock_get(&replication_of(node[A])->forgotten, 1), 2);
    forget_dead(&cast, A);
    assert_int_equal(replication_of(node[A])->log.count, 2);
    feed_hold(node[A], FEED_DISK, 5);
    shard_stable(node[A], &(struct vclock){0});
    assert_int_equal(replication_of(node[A])->log.count, 2);
    forget_dead(&cast, A);
    assert_int_equal(shard_log_bytes(node[A]), 0);
}

static void a_reset_is_forgotten_once_its_increment_has_come(void **state) {
    (void)state;
    incr(C, "n");
    push(C, B);
    del(B, "n");
    push(B, A);
    forget_dead(&cast, A);
    assert_true(shard_remembers(node[A]));
    push(C, D);
    push(B, D);
    forget_dead(&cast, B);
    take_all(&cast, B, A);
    forget_dead(&cast, A);
    assert_null(stored(A, "n"));
    take_all(&cast, B, D);
    assert_null(stored(D, "n")); /* its sender has forgotten it */
}

static void a_reset_does_not_wait_for_a_reader_that_needs_an_image_anyway(void **state) {
    (void)state;
    feed_hold(node[A], FEED_DISK, 0);
    incr(A, "n");
    del(A, "n");
    forget_dead(&cast, A);
    assert_non_null(stored(A, "n"));
    shard_log_drop(node[A]);
    forget_dead(&cast, A);
    assert_null(stored(A, "n"));
}

static void a_shard_that_starts_over_keeps_nothing_for_its_readers_but_waits_for_them(void **state) {
    (void)state;
    struct wire_writer w;
    uint64_t peers = 0, disk = 0;
    wire_init(&w, cast.replicas[A]);
    feed_hold(node[A], FEED_DISK, 0);
    set(A, "k", "v");
    assert_int_equal(feed_read(node[A], FEED_PEERS, &peers, &w), STATUS_OK);
    size_t len = w.body.len - 1; /* without the shard's number */
    node[A]->config.log_bytes_max = 4 * len;
    assert_int_equal(feed_read(node[A], FEED_DISK, &disk, &w), STATUS_OK);
    set(A, "k", "v");
    assert_int_equal(feed_read(node[A], FEED_DISK, &disk, &w), STATUS_OK);
    assert_int_equal(shard_log_bytes(node[A]), replication_of(node[A])->log.bytes + len);
    wire_fini(&w);
    shard_reset(node[A], 1);
    assert_int_equal(shard_log_bytes(node[A]), 0);
    set(A, "k", "v");
    assert_int_equal(evict_all(A), 0);
    feed_hold(node[A], FEED_DISK, 1);
    assert_int_equal(evict_all(A), 1);
    assert_true(has_ghosts(A, "k"));
}

static void counters_that_are_reset_again_and_again_are_listed_once(void **state) {
    (void)state;
    for (int i = 0; i < 300; i++) {
        hincr(A, nth(i % 2), nth(i % 3));
        del(A, nth(i % 2));
    }
    assert_int_equal(replication_of(node[A])->dead_recent.cap, 16);
    shard_stable(node[A], shard_applied(node[A]));
    assert_int_equal(replication_of(node[A])->dead_waiting.count, 6);
    forget_dead(&cast, A);
    assert_int_equal(node[A]->account.bytes, 0);
    assert_int_equal(shard_paths(node[A])->resets_forgotten, 6);
    assert_false(shard_remembers(node[A]));
}

/* ---------------------------------------------------------------- eviction */

static size_t evict_one(struct eviction how) { return shard_evict(node[A], &how, &rng, 1, now); }
static int uses_of(const char *key) { return shard_key_uses(node[A], stored(A, key)); }

static void use(const char *key, int times) {
    while (times--) assert_non_null(shard_find(node[A], named(key), now));
}

static void fill(int count) {
    for (int i = 0; i < count; i++) set(A, nth(i), zeros(1000));
    share_all(A);
}

static void a_value_stays_until_a_peer_and_the_disk_have_it(void **state) {
    (void)state;
    fill(3);
    shard_set_elsewhere(node[A], &(struct vclock){.at = (struct vclock_entry[]){{1, 1}}, .count = 1});
    assert_int_equal(evict_all_by(A, (struct eviction){0}), 1);
    feed_hold(node[A], FEED_DISK, 2);
    assert_int_equal(evict_all(A), 1);
    assert_true(exists(A, "k2"));
    for (int i = 0; i < 3; i++) set(B, "of b", "v");
    push(B, A);
    assert_int_equal(evict_all(A), 1);
    assert_int_equal(totals[A].ghosts, 3);
    assert_true(totals[A].evicts);
}

static void a_key_stays_if_its_ghosts_would_not_be_smaller(void **state) {
    (void)state;
    set(A, "a", "v"); /* 24 bytes; the ghost would take 27 */
    set(A, "b", zeros(10));
    hset(A, "c", "f", zeros(15));
    hset(A, "c", "g", zeros(15));
    assert_int_equal(key_mem_bytes(stored(A, "c"), 0), 2 * 36);
    set(A, "d", zeros(25));
    expire(A, "d", 5000);
    assert_int_equal(key_mem_bytes(stored(A, "d"), 0), 72);
    set_until(A, "absurd", INT64_C(1) << 61);
    share_all(A);
    assert_int_equal(evict_all_by(A, (struct eviction){0}), 2);
    assert_true(has_ghosts(A, "b") && has_ghosts(A, "d"));
}

static void keys_that_expire_first_go_first(void **state) {
    (void)state;
    for (int i = 0; i < 10; i++) {
        set(A, nth(i), zeros(1000));
        expire(A, nth(i), i < 9 ? 5000 + i : EXPIRY_NEVER);
    }
    set(A, "for ever", zeros(1000));
    share_all(A);
    for (int i = 0; i < 10; i++) {
        assert_int_equal(evict_one((struct eviction){.by = EVICT_TTL, .expiring = true}), i < 9);
        assert_int_equal(has_ghosts(A, nth(i)), i < 9);
    }
    evict_all(A);
    for (int tries = 0; tries < 50; tries++) evict_one((struct eviction){.by = EVICT_TTL, .how = EVICT_GHOSTS, .expiring = true});
    assert_int_equal(shard_evicted_count(node[A]), 3);
    evict_all_by(A, (struct eviction){.how = EVICT_GHOSTS});
    assert_int_equal(shard_evicted_count(node[A]), 0);
}

static void note_first(void *first, uint64_t key_hash) {
    if (!*(uint64_t *)first) *(uint64_t *)first = key_hash;
}

static void of_some_ghosts_the_one_that_expires_first_is_deleted(void **state) {
    (void)state;
    for (uint64_t seed = 0; seed < 5; seed++, start_again()) {
        uint64_t first = 0, hashes[32];
        int last = 0; /* every sample has the key with the greatest hash */
        for (int i = 0; i < 8; i++) last = named(nth(i)).hash > named(nth(last)).hash ? i : last;
        for (int i = 0; i < 8; i++) set_until(A, nth(i), i == last ? 4000 : 5000);
        evict_all(A);
        assert_int_equal(shard_evicted_keys(node[A], 0, hashes, 3), 3);
        assert_int_equal(shard_evicted_keys(node[A], named(nth(last)).hash, hashes, 32), 1);
        shard_listen(node[A], &(struct shard_listener){.gone = note_first, .arg = &first});
        rng_seed(&rng, seed);
        evict_one((struct eviction){.by = EVICT_TTL, .how = EVICT_GHOSTS, .expiring = true});
        assert_int_equal(first, named(nth(last)).hash);
    }
}

static void keys_go_by_their_age_divided_by_the_weight_of_their_uses(void **state) {
    (void)state;
    static const struct {
        unsigned age, count;
    } order[] = {{900, 0}, {900, 1}, {100, 0}, {900, 5}, {400, 1}, {900, 9}, {100, 1}, {900, 31}, {0, 1}, {0, 31}};
    fill(COUNT(order));
    shard_watch_use(node[A], true);
    for (int i = 0; i < (int)COUNT(order); i++)
        *table_note(&node[A]->keys, named(nth(i)).hash, stored(A, nth(i))) = heat_note(&cache_of(node[A])->heat, order[i].age, order[i].count);
    for (int i = 0; i < (int)COUNT(order); i++) {
        assert_int_equal(evict_one((struct eviction){.how = EVICT_KEYS}), 1);
        assert_false(exists(A, nth(i)));
    }
}

static void uses_are_counted_and_a_key_that_comes_back_counts_twice(void **state) {
    (void)state;
    fill(200);
    set(A, in_database(1, "k"), "v");
    assert_int_equal(uses_of("k0"), -1);
    shard_watch_use(node[A], true);
    use(in_database(1, "k"), 1);
    assert_int_not_equal(uses_of(in_database(1, "k")), -1);
    set(A, "new", "v");
    assert_int_equal(uses_of("new"), 1);
    use("new", 3);
    assert_int_equal(uses_of("new"), 4);
    set_until(A, "back", 5000);
    set_until(A, "filled", 5000);
    push(A, B);
    share_all(A);
    assert_int_equal(evict_all_by(A, (struct eviction){.expiring = true}), 2);
    cache_of(node[A])->heat.own.is_lru = true; /* LFU gives some more */
    set(A, "back", "v");
    assert_int_equal(uses_of("back"), 2);
    heat_advance(&cache_of(node[A])->heat, node[A], 1);
    set(A, "back", "v");
    assert_int_equal(uses_of("back"), 3);
    give_back(B, A, "filled");
    assert_int_equal(uses_of("filled"), 0); /* its client has not read it yet */
    assert_null(shard_recount(node[A], &(struct shard_facts){0}));
    shard_watch_use(node[A], false);
    assert_int_equal(uses_of("k0"), -1);
    assert_null(cache_of(node[A])->heat.gone);
}

static void counts_of_uses_are_halved_in_all_databases(void **state) {
    (void)state;
    struct heat *heat = &cache_of(node[A])->heat;
    set(A, "k", "v");
    set(A, in_database(1, "k"), "v");
    shard_watch_use(node[A], true);
    use("k", 20);
    use(in_database(1, "k"), 12);
    for (int round = 1; round <= 2; round++) {
        for (unsigned i = 0; i <= HEAT_TICK_MAX; i++) {
            heat_advance(heat, node[A], 1);
            uses_refilled(node[A], stored(A, "k"), named("k").hash); /* recent, but not used */
            uses_refilled(node[A], stored(A, in_database(1, "k")), named(in_database(1, "k")).hash);
        }
        assert_in_range(uses_of("k"), 18 >> round, 20 >> round);
        assert_in_range(uses_of(in_database(1, "k")), 10 >> round, 12 >> round);
    }
    assert_int_equal(node[A]->keys.fresh, heat_note(heat, 2, 0));
}

static void the_memory_for_evicted_keys_follows_the_number_of_keys(void **state) {
    (void)state;
    static const int steps[][2] = {{0, 16}, {16, 16}, {17, 32}, {1024, 1024}, {256, 1024}, {128, 128}};
    struct heat *heat = &cache_of(node[A])->heat;
    for (size_t i = 0; i < COUNT(steps); i++) {
        for (int key = 0; key < 1024; key++) shard_delete(node[A], named(nth(key)), now);
        fill(steps[i][0]);
        shard_watch_use(node[A], true);
        assert_int_equal(node[A]->aside.bytes, steps[i][1]);
        assert_int_equal(heat_gone(heat, 0xa5) != GONE_UNKNOWN, i && steps[i][1] == steps[i - 1][1]);
        heat_set_gone(heat, 0xa5, GONE_SETTLED);
    }
}

static void an_old_key_never_seems_new_again(void **state) {
    (void)state;
    struct heat *heat = &cache_of(node[A])->heat;
    fill(50);
    shard_watch_use(node[A], true);
    for (int step = 0; step < 2000; step++) {
        heat_advance(heat, node[A], step < 2 ? 512 : (uint32_t)rng_below(&rng, 700));
        for (int i = 0; step && i < 50; i++) assert_true(heat_age(heat, *uses_note(node[A], stored(A, nth(i)), named(nth(i)).hash)) >= 1024);
    }
}

static void no_more_is_evicted_than_was_asked_and_at_most_a_small_part(void **state) {
    (void)state;
    const struct eviction how = {.by = EVICT_RANDOM, .how = EVICT_KEYS};
    fill(300);
    assert_int_equal(shard_evict(node[A], &how, &rng, 0, now), 0);
    assert_int_equal(shard_evict(node[A], &how, &rng, 3 * (1024 - 9), now), 3); /* each deletion adds a record */
    assert_int_equal(shard_evict(node[A], &how, &rng, UINT64_MAX, now), 10);
}

static void a_key_that_is_chosen_twice_is_evicted_once(void **state) {
    (void)state;
    for (int i = 0; i < 1000; i++) set(A, text_of("ghost %d", i), "v"); /* so that 600 bytes are a small part of the shard */
    evict_all(A);
    for (int i = 0; i < 28; i++) set_until(A, nth(i), 5000 + i);
    size_t count = shard_evict(node[A], &(struct eviction){.by = EVICT_TTL, .how = EVICT_KEYS}, &rng, 600, 2000);
    assert_int_equal(count, 4); /* each frees 160 bytes */
    assert_int_equal(node[A]->clock >> 16, 2000);
    for (int i = 0; i < 28; i++) assert_int_equal(exists(A, nth(i)), i >= (int)count);
}

static void a_key_of_which_only_a_part_comes_back_stays_hidden(void **state) {
    (void)state;
    hset(A, "h", "f", "v");
    push(A, B);
    hset(A, "h", "g", "v");
    evict_all(A);
    give_back(B, A, "h");
    assert_non_null(stored(A, "h"));
    assert_false(exists(A, "h"));
}

static void the_only_key_of_another_database_is_found_for_eviction(void **state) {
    (void)state;
    set(A, in_database(1, "k"), "v");
    for (int tries = 0; tries < 20; tries++) evict_one((struct eviction){.how = EVICT_KEYS});
    assert_int_equal(shard_key_count(node[A]), 0);
}

static void keys_of_all_databases_are_deleted_alike_but_no_settings(void **state) {
    (void)state;
    set(A, in_database(DATABASE_SETTINGS, "k"), "v");
    for (int i = 0; i < 300; i++) set(A, in_database(i % 3, nth(i)), zeros(100));
    for (int i = 0; i < 120; i++) assert_int_equal(evict_one((struct eviction){.how = EVICT_KEYS}), 1);
    for (unsigned database = 0; database < 3; database++) assert_in_range(shard_database_counts(node[A], database).keys, 48, 72);
    assert_int_equal(evict_all(A), 300 - 120);
    for (int i = 0; i < 30; i++) evict_all_by(A, (struct eviction){.how = EVICT_KEYS});
    assert_int_equal(shard_key_count(node[A]), 1);
}

static void only_keys_with_writes_that_no_larger_node_has_are_unshared(void **state) {
    (void)state;
    for (int counter = 0; counter < 2; counter++, start_again()) {
        for (int i = 0; i < 2; i++) {
            share_all(A);
            if (counter) incr(A, nth(i));
            else set(A, nth(i), "v");
            set(B, "of b", "v");
            set(C, "of b", "v");
        }
        push(B, A);
        push(C, A);
        assert_int_equal(evict_all_by(A, (struct eviction){.how = EVICT_UNSHARED, .own_only = true}), 1);
        assert_true(exists(A, "k0") && exists(A, "of b"));
        assert_int_equal(evict_all_by(A, (struct eviction){.how = EVICT_UNSHARED}), 1);
        assert_true(exists(A, "k0"));
        assert_int_equal(shard_evicted_count(node[A]), 0);
    }
}

static void a_full_node_ends_its_own_leases_first(void **state) {
    (void)state;
    lease(A, "own", 5000);
    lease(B, "other", 5000);
    push(B, A);
    assert_int_equal(evict_all_by(A, (struct eviction){0}), 1);
    assert_null(stored(A, "own"));
    assert_int_equal(evict_all_by(A, (struct eviction){.how = EVICT_KEYS}), 1);
    assert_null(stored(A, "other"));
}

static void a_flush_removes_ghosts_with_database_0(void **state) {
    (void)state;
    for (unsigned database = 0; database < 3; database++, start_again()) {
        fill(6);
        evict_all(A);
        set(A, in_database(1, "k"), "v");
        shard_flush_database(node[A], database, now);
        assert_int_equal(shard_evicted_count(node[A]), database ? 6 : 0);
        assert_int_equal(shard_key_count(node[A]), database != 1);
        shard_flush(node[A], now);
        assert_int_equal(shard_evicted_count(node[A]), 0);
    }
}

static void an_evicted_expiry_or_note_is_no_key(void **state) {
    (void)state;
    int64_t expiry;
    set(B, "k", "v");
    push(B, C);
    expire(C, "k", 5000);
    lease(C, "k", 5000);
    push(C, A);
    assert_int_equal(evict_all(A), 1);
    assert_false(shard_is_evicted(node[A], named("k"), now, &expiry));
    push(B, A);
    assert_true(shard_is_evicted(node[A], named("k"), now, &expiry));
    give_back(B, A, "k");
    assert_false(exists(A, "k"));
    give_back(C, A, "k");
    assert_true(exists(A, "k"));
    assert_int_equal(node[A]->ghosts.partial.count, 0);
}

static void count_visit(struct field *field, void *visits) { ((int *)visits)[field_name(field).data[1] - '0']++; }

static void a_scan_repeats_nothing_when_its_key_becomes_small(void **state) {
    (void)state;
    int visits[10] = {0};
    for (int i = 0; i < 9; i++) hset(A, "h", nth(i), "v");
    hset(A, "h", "k9", text_of("%0230d", 0));
    end_command(A);
    uint32_t cursor = key_field_scan(node[A], stored(A, "h"), KEY_HASH, 0, 4, count_visit, visits);
    hdel(A, "h", "k9");
    end_command(A);
    assert_true(cursor < TABLE_TAGS && is_small(stored(A, "h")));
    assert_int_equal(key_field_scan(node[A], stored(A, "h"), KEY_HASH, cursor, 4, count_visit, visits), TABLE_TAGS);
    for (int i = 0; i < 9; i++) assert_int_equal(visits[i], 1);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(a_collection_is_small_up_to_its_limits),
        CASE(a_collection_becomes_small_again_well_below_its_limits),
        CASE(a_counter_of_up_to_32_replicas_is_one_allocation),
        CASE(a_field_is_packed_again_when_its_concurrent_writes_are_settled),
        CASE(a_second_replica_in_a_counter_costs_one_allocation),
        CASE(a_hash_is_not_copied_while_only_a_part_of_it_is_written_anew),
        CASE(a_field_keeps_its_dot_however_many_writes_of_the_command_came_before),
        CASE(a_long_name_is_not_found_in_a_value_of_a_small_hash),
        CASE(the_last_item_of_a_run_takes_the_expiry_along),
        CASE(an_item_is_added_even_if_no_position_fits_between_its_neighbours),
        CASE(writes_of_the_same_size_allocate_nothing),
        CASE(a_hash_that_one_command_writes_anew_is_as_short_as_before),
        CASE(items_that_are_pushed_at_either_end_share_allocations),
        CASE(an_item_between_others_joins_their_run_unless_that_is_nearly_full),
        CASE(only_the_last_long_string_waits_for_its_hash),
        CASE(the_age_of_each_type_at_a_key_is_remembered),
        CASE(the_memory_usage_of_a_key_is_what_it_has_allocated),
        CASE(the_memory_usage_of_a_long_key_is_estimated_from_samples),
        CASE(the_node_hears_of_memory_in_steps),
        CASE(the_log_is_cut_at_its_limit_or_at_a_part_of_the_data),
        CASE(a_busy_shard_uses_the_log_that_others_leave_free),
        CASE(stable_records_go_up_to_the_first_that_is_needed),
        CASE(the_log_keeps_what_a_member_or_the_disk_lacks),
        CASE(a_reset_is_forgotten_once_its_increment_has_come),
        CASE(a_reset_does_not_wait_for_a_reader_that_needs_an_image_anyway),
        CASE(a_shard_that_starts_over_keeps_nothing_for_its_readers_but_waits_for_them),
        CASE(counters_that_are_reset_again_and_again_are_listed_once),
        CASE(a_value_stays_until_a_peer_and_the_disk_have_it),
        CASE(a_key_stays_if_its_ghosts_would_not_be_smaller),
        CASE(keys_that_expire_first_go_first),
        CASE(of_some_ghosts_the_one_that_expires_first_is_deleted),
        CASE(keys_go_by_their_age_divided_by_the_weight_of_their_uses),
        CASE(uses_are_counted_and_a_key_that_comes_back_counts_twice),
        CASE(counts_of_uses_are_halved_in_all_databases),
        CASE(the_memory_for_evicted_keys_follows_the_number_of_keys),
        CASE(an_old_key_never_seems_new_again),
        CASE(no_more_is_evicted_than_was_asked_and_at_most_a_small_part),
        CASE(a_key_that_is_chosen_twice_is_evicted_once),
        CASE(a_key_of_which_only_a_part_comes_back_stays_hidden),
        CASE(the_only_key_of_another_database_is_found_for_eviction),
        CASE(keys_of_all_databases_are_deleted_alike_but_no_settings),
        CASE(only_keys_with_writes_that_no_larger_node_has_are_unshared),
        CASE(a_full_node_ends_its_own_leases_first),
        CASE(a_flush_removes_ghosts_with_database_0),
        CASE(an_evicted_expiry_or_note_is_no_key),
        CASE(a_scan_repeats_nothing_when_its_key_becomes_small),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
