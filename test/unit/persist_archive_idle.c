/* An archive sends few requests while nothing happens (persist/archive/idle.c), and still notices what its checks are for.
 * With the argument "costs", the program prints the table of net/docs/figures.md instead. */
#include "lattice/values/format.h"
#include "test/unit/archive_world.h"

#define MINUTE (60 * SECOND)
#define HOUR (60 * MINUTE)
#define IDLE_US (2 * MINUTE)
#define CHECK_US (16 * SECOND) /* the longest time between two checks, and that of their requests */
#define READ_US (12 * SECOND)  /* from the check that lists a stream until it is read */
#define HOURS_A_MONTH 720

static struct world w;
static struct site *node[NODES];

static void hear_each_other(void) {
    struct replica_id ids[NODES];
    for (int i = 0; i < NODES; i++) ids[i] = node[i]->id;
    for (int i = 0; i < NODES; i++) archive_alive(node[i]->archive, ids, NODES);
}

static void write_and_tell(int at, const char *value) {
    write_key(node[at], 1, value);
    for (int i = 0; i < NODES; i++)
        if (i != at) merge_shard(node[i], node[at], 1);
}

/* Three nodes with the server's defaults. */
static void start_cluster(int64_t idle_us) {
    open_world(&w, 1);
    w.options = (struct archive_config){ARCHIVE_CONFIG_DEFAULT, .idle_us = idle_us, .keys = w.options.keys, .place = "here"};
    for (uint32_t i = 0; i < NODES; i++) node[i] = start(&w, i, i + 1);
    hear_each_other();
    run(&w, SECOND);
    write_and_tell(0, "first");
    run(&w, MINUTE);
}

static int begin(void **state) {
    (void)state;
    start_cluster(IDLE_US);
    return 0;
}

static int end(void **state) {
    (void)state;
    close_world(&w);
    return 0;
}

static void assert_cheap_hour(void) {
    w.dear_requests = w.cheap_requests = 0;
    run(&w, HOUR);
    assert_in_range((w.dear_requests + w.cheap_requests) * HOURS_A_MONTH, 1, 400000);
    assert_in_range(w.dear_requests * HOURS_A_MONTH, 1, 80000);
}

static size_t manifests(void) { return count_of(&w, "manifest/", &(uint64_t){0}); }

static void delete_all(const char *prefix) {
    struct store_request list = {.op = STORE_LIST, .key = bytes_str(prefix), .limit = STORE_PAGE_MAX};
    ask(&w, &list);
    for (size_t i = 0; i < list.count; i++) {
        struct store_request request = {.op = STORE_DELETE, .key = list.entries[i].key};
        ask(&w, &request);
        store_request_fini(&request);
    }
    store_request_fini(&list);
}

static struct site *start_elsewhere(void) {
    w.options.place = "there";
    return start(&w, NODES, 1);
}

static void write_steadily(void) {
    for (int i = 0; i < 70; i++, run(&w, SECOND)) write_and_tell(0, "more");
}

/* ------------------------------------------------------------------- checks */

static void idle_nodes_send_few_requests_also_after_a_restart(void **state) {
    (void)state;
    assert_cheap_hour();
    stop(node[0]);
    node[0] = start(&w, 0, 1);
    hear_each_other();
    assert_true(reaches(&w, node[0], ARCHIVE_STREAMING, SECOND));
    run(&w, MINUTE);
    assert_cheap_hour();
}

static void a_write_of_an_idle_node_is_stored_within_the_interval(void **state) {
    (void)state;
    write_and_tell(1, "second");
    run(&w, w.options.settings.segment_us);
    assert_int_equal(archive_stored(node[1]->archive, 1), 1);
}

static void idle_nodes_fill_a_store_that_was_emptied(void **state) {
    (void)state;
    delete_all("segment/");
    run(&w, IDLE_US + CHECK_US);
    assert_true(manifests());
    run(&w, 2 * IDLE_US);
    delete_all("manifest/");
    run(&w, 5 * (IDLE_US + CHECK_US));
    assert_true(manifests());
}

static void writes_to_an_emptied_store_bring_a_check_and_do_not_hide_the_loss(void **state) {
    (void)state;
    delete_all("segment/");
    for (int i = 0; i < NODES; i++) write_and_tell(i, "second");
    run(&w, CHECK_US);
    assert_true(manifests());
}

static void a_node_that_is_only_in_the_store_is_found_and_then_followed_closely(void **state) {
    (void)state;
    struct site *apart = start(&w, NODES, 9);
    run(&w, 2 * HOUR);
    write_key(apart, 2, "found");
    run(&w, IDLE_US + CHECK_US + READ_US);
    assert_true(has(node[0], 2, "found"));
    for (uint64_t key = 3; key < 8; key++) {
        run(&w, MINUTE);
        write_key(apart, key, "followed");
        run(&w, CHECK_US + READ_US);
        assert_true(has(node[0], key, "followed"));
    }
    stop(apart);
    run(&w, HOUR + MINUTE);
    assert_cheap_hour();
}

static void the_stream_of_a_peer_that_is_partitioned_is_followed_at_once(void **state) {
    (void)state;
    write_and_tell(2, "it has a stream");
    run(&w, 2 * HOUR);
    archive_alive(node[0]->archive, &node[1]->id, 1);
    run(&w, 2 * CHECK_US);
    write_key(node[2], 2, "cut off");
    run(&w, CHECK_US + READ_US);
    assert_true(has(node[0], 2, "cut off"));
}

/* ------------------------------------------------------------------- claims */

static void assert_copy_is_refused(void) {
    struct site *copy = start_elsewhere();
    assert_false(reaches(&w, copy, ARCHIVE_READING, 40 * SECOND));
    assert_int_equal(archive_phase(copy->archive), ARCHIVE_STOPPED);
    assert_int_equal(archive_phase(node[0]->archive), ARCHIVE_STREAMING);
    stop(copy);
}

static void a_copy_is_refused_whenever_it_starts(void **state) {
    (void)state;
    for (int seconds = 0; seconds < 45; seconds += 7) {
        write_steadily();
        run(&w, seconds * SECOND);
        assert_copy_is_refused();
    }
}

static void two_copies_that_start_together_are_both_refused(void **state) {
    (void)state;
    struct site *first = start_elsewhere(), *second = start(&w, NODES + 1, 1);
    run(&w, 36 * SECOND);
    assert_true(archive_phase(first->archive) == ARCHIVE_STOPPED && archive_phase(second->archive) == ARCHIVE_STOPPED);
}

static void an_idle_node_that_stands_still_is_replaced_and_then_stops(void **state) {
    (void)state;
    w.sites[0] = NULL;
    assert_true(reaches(&w, start_elsewhere(), ARCHIVE_STREAMING, 36 * SECOND)); /* it waits 34 s, and its requests take time */
    w.sites[0] = node[0];
    assert_true(reaches(&w, node[0], ARCHIVE_STOPPED, SECOND));
}

static void assert_replaced_soon(void) {
    stop(node[0]);
    assert_true(reaches(&w, start_elsewhere(), ARCHIVE_READING, 5 * SECOND));
}

static void a_node_that_has_stopped_is_replaced_soon(void **state) {
    (void)state;
    archive_flush(node[0]->archive);
    archive_step(node[0]->archive, now_of(&w));
    assert_false(archive_is_flushed(node[0]->archive));
    assert_true(flushes(&w, node[0], SECOND));
    assert_replaced_soon();
}

static void a_busy_node_that_dies_is_replaced_soon(void **state) {
    (void)state;
    write_steadily();
    assert_replaced_soon();
}

/* -------------------------------------------------------------------- costs */

struct load {
    const char *name;
    int writers;
    int64_t every_us, segment_us, idle_us;
};

static void print_cost(const struct load *load) {
    enum { HOURS = 12 };
    start_cluster(load->idle_us);
    w.options.settings.segment_us = load->segment_us;
    for (int i = 0; i < NODES; i++) archive_set(node[i]->archive, &w.options.settings);
    w.dear_requests = w.cheap_requests = w.deletes = 0;
    for (int64_t us = 0; us < HOURS * HOUR; us += load->every_us) {
        for (int i = 0; i < load->writers; i++) write_and_tell(i, "value");
        run(&w, load->every_us);
    }
    double scale = 1e-6 * HOURS_A_MONTH / HOURS, dear = (double)w.dear_requests * scale, cheap = (double)w.cheap_requests * scale;
    printf("| %s | %.2f | %.2f | %.2f | %.2f |\n", load->name, dear, cheap, (double)w.deletes * scale, dear * 5 + cheap * 0.4);
    close_world(&w);
}

static int print_costs(void) {
    static const struct load loads[] = {
        {"no writes", 0, HOUR, SECOND / 2, IDLE_US},
        {"one write a minute", 1, MINUTE, SECOND / 2, IDLE_US},
        {"steady writes on each node", NODES, SECOND / 2, SECOND / 2, IDLE_US},
        {"steady writes, `segment-interval-ms 5000`", NODES, 5 * SECOND, 5 * SECOND, IDLE_US},
        {"steady writes, `segment-interval-ms 60000`", NODES, 5 * SECOND, MINUTE, IDLE_US},
        {"no writes, `object-store-idle-ms 0`", 0, HOUR, SECOND / 2, 0},
    };
    puts("| three nodes, 30 days | PUT and LIST, millions | GET and HEAD, millions | DELETE, millions | US$ |\n|---|---|---|---|---|");
    for (size_t i = 0; i < sizeof loads / sizeof *loads; i++) print_cost(&loads[i]);
    return 0;
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(int argc, char **argv) {
    const struct CMUnitTest tests[] = {
        TEST(idle_nodes_send_few_requests_also_after_a_restart),
        TEST(a_write_of_an_idle_node_is_stored_within_the_interval),
        TEST(idle_nodes_fill_a_store_that_was_emptied),
        TEST(writes_to_an_emptied_store_bring_a_check_and_do_not_hide_the_loss),
        TEST(a_node_that_is_only_in_the_store_is_found_and_then_followed_closely),
        TEST(the_stream_of_a_peer_that_is_partitioned_is_followed_at_once),
        TEST(a_copy_is_refused_whenever_it_starts),
        TEST(two_copies_that_start_together_are_both_refused),
        TEST(an_idle_node_that_stands_still_is_replaced_and_then_stops),
        TEST(a_node_that_has_stopped_is_replaced_soon),
        TEST(a_busy_node_that_dies_is_replaced_soon),
    };
    return argc > 1 && strcmp(argv[1], "costs") == 0 ? print_costs() : cmocka_run_group_tests(tests, NULL, NULL);
}
