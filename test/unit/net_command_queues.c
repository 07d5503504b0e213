/* Workers that wait for entries or items on one node, while those of another node wait as well: what they take, and when they look again. */
#include "gossip/services/services.h"
#include "net/frontend/server/request.h"
#include "test/unit/net_place.h"
#include "test/unit/net_tell.h"

#define WORK "XREADGROUP GROUP g c BLOCK 0 STREAMS k >"
#define POLL "XREADGROUP GROUP g c STREAMS k >"

static struct place_to_be *here, *there;
static struct client worker, near, far; /* `far` is a client of `there` */

static void sends(struct client *c, const char *line) {
    buf_put_str(&c->query, line);
    assert_true(send(c, "\r\n"));
}

static void does(struct client *c, const char *line) {
    sends(c, line);
    assert_true(c->out.len && *c->out.data != '-');
    c->out.len = 0;
}

/* The clock begins at 1000 ms. */
static int open_two(void **state) {
    (void)state;
    place_number = 1;
    here = open_place("");
    place_number = 2;
    there = open_place("");
    worker = connect(here);
    near = connect_from(here, 2, "127.0.0.1:4001", true);
    far = connect(there);
    does(&near, "XGROUP CREATE k g 0 MKSTREAM");
    return 0;
}

static int close_two(void **state) {
    (void)state;
    hang_up(&worker);
    hang_up(&near);
    hang_up(&far);
    close_place(here);
    close_place(there);
    return 0;
}

static void arrive(void) { tell_at(there->node, here->node, mono_us / 1000); }

/* Adds the entries 1000-first to 1000-last. */
static void add(struct client *c, int first, int last) {
    char line[64];
    for (int i = first; i <= last; i++) {
        snprintf(line, sizeof line, "XADD k 1000-%d f v", i);
        does(c, line);
    }
    if (c == &far) arrive();
}

/* The reply has the entries 1000-first to 1000-last, and no others. */
static void got(struct client *c, int first, int last) {
    struct buf want = {0};
    buf_printf(&want, "*1\r\n*2\r\n$1\r\nk\r\n*%d\r\n", last - first + 1);
    for (int i = first; i <= last; i++) buf_printf(&want, "*2\r\n$%d\r\n1000-%d\r\n*2\r\n$1\r\nf\r\n$1\r\nv\r\n", snprintf(NULL, 0, "1000-%d", i), i);
    buf_put_byte(&want, 0);
    hears(c, (char *)want.data);
    buf_fini(&want);
}

static void takes(const char *line, int first, int last) {
    sends(&worker, line);
    got(&worker, first, last);
}

static bool retries(void) { return request_retry(worker.session, &worker.out); }

static void looks_again_in(int64_t us) {
    assert_true(worker.session->wait.parked);
    assert_int_equal(worker.session->wait.due_us, mono_us + us);
}

static uint64_t hash_of(const char *name) { return shard_ref(here->node->shards[0], bytes_str(name)).hash; }

/* The other node has said that its clients wait for this key or group. They get a millisecond to take what was written there. */
static void is_awaited_there(uint64_t hash) {
    struct awaited *a = &here->node->gossip->services->awaited;
    a->there = mem_alloc(sizeof *a->there);
    a->there[a->there_count++] = (struct awaited_there){.node = 2, .heard_us = mono_us, .keys = mem_alloc(sizeof hash), .key_count = 1};
    *a->there->keys = hash;
}
static void others_work(void) { is_awaited_there(hash_of("k") ^ hash_of("g")); }

static void a_worker_takes_the_entries_of_its_node_first(void **state) {
    (void)state;
    others_work();
    add(&far, 1, 2);
    add(&near, 3, 4);
    add(&far, 5, 5);
    add(&near, 6, 6);
    takes(WORK, 3, 4);
    takes(WORK, 6, 6);
    takes("XREADGROUP GROUP g c COUNT 2 BLOCK 0 STREAMS k >", 1, 2);
    takes(WORK, 5, 5);
}

static void entries_come_in_order_unless_workers_wait_on_both_nodes(void **state) {
    (void)state;
    add(&far, 1, 1);
    add(&near, 2, 2);
    takes(WORK, 1, 2);
    others_work();
    add(&far, 3, 3);
    add(&near, 4, 4);
    takes(POLL, 3, 4);
    add(&near, 5, 5); /* the first entry is this node's, so none is passed */
    add(&far, 6, 6);
    takes(WORK, 5, 6);
}

static void entries_are_left_to_others_for_a_second(void **state) {
    (void)state;
    others_work();
    add(&far, 1, 1);
    add(&near, 2, 2);
    mono_us += 1000000;
    takes(WORK, 2, 2);
    takes(WORK, 1, 1);
    add(&far, 3, 3);
    add(&near, 4, 4);
    mono_us += 1000;
    takes(WORK, 3, 4);
}

static void a_worker_looks_at_a_hundred_entries_for_one_of_its_node(void **state) {
    (void)state;
    others_work();
    add(&far, 1, 99);
    add(&near, 100, 100);
    takes(WORK, 100, 100);
    takes(WORK, 1, 99);
    add(&far, 101, 200);
    add(&near, 201, 201);
    takes(WORK, 101, 201);
}

static void an_entry_of_another_node_is_taken_after_the_turn_of_its_workers(void **state) {
    (void)state;
    others_work();
    sends(&worker, WORK);
    looks_again_in(1000000);
    add(&far, 1, 1);
    assert_false(retries());
    looks_again_in(1000);
    mono_us += 1000;
    assert_true(retries());
    got(&worker, 1, 1);
}

static void an_item_of_another_node_is_taken_after_the_turn_of_its_workers(void **state) {
    (void)state;
    is_awaited_there(hash_of("l"));
    sends(&worker, "BLPOP l 5");
    looks_again_in(5000000);
    does(&far, "RPUSH l a");
    arrive();
    assert_false(retries());
    looks_again_in(1000);
    mono_us += 1000;
    assert_true(retries());
    hears(&worker, "*2\r\n$1\r\nl\r\n$1\r\na\r\n");
}

static void only_a_client_that_does_not_wait_overtakes_a_worker(void **state) {
    (void)state;
    sends(&worker, "XREADGROUP GROUP g c BLOCK 50 STREAMS k >");
    looks_again_in(50000);
    add(&near, 1, 2);
    sends(&near, "XREADGROUP GROUP g d COUNT 1 STREAMS k >");
    got(&near, 1, 1);
    says(&near, WORK "\r\n", "");
    assert_true(retries());
    got(&worker, 2, 2);
}

static void only_the_first_of_the_idle_workers_looks_whether_the_group_is_gone(void **state) {
    (void)state;
    sends(&worker, WORK);
    sends(&near, WORK);
    looks_again_in(1000000);
    assert_int_equal(near.session->wait.due_us, INT64_MAX);
    tell_at(here->node, there->node, mono_us / 1000);
    does(&far, "PEXPIRE k 1");
    arrive();
    mono_us += 1000000;
    assert_true(retries());
    hears(&worker, "-NOGROUP No such key 'k' or consumer group 'g' in XREADGROUP with GROUP option\r\n");
    assert_ptr_equal(worker_next_ready(&here->worker), near.session);
    assert_true(request_retry(near.session, &near.out));
    hears(&near, "-NOGROUP No such key 'k' or consumer group 'g' in XREADGROUP with GROUP option\r\n");
}

static void a_pause_holds_back_a_worker_until_it_ends(void **state) {
    (void)state;
    sends(&worker, WORK);
    add(&near, 1, 1);
    host_pause(&here->host, mono_us + 100000, false, mono_us);
    assert_false(retries());
    looks_again_in(100000);
    mono_us += 100000;
    assert_true(retries());
    got(&worker, 1, 1);
}

static void a_worker_that_has_waited_gets_a_thousand_entries_at_most(void **state) {
    (void)state;
    sends(&worker, WORK);
    add(&near, 1, 1001);
    assert_true(retries());
    got(&worker, 1, 1000);
}

/* One entry arrives below 10,050 that were delivered. The search for the next one passes them all, in two steps. */
static void a_long_search_lets_other_clients_go_first(void **state) {
    (void)state;
    add(&near, 2, 10051);
    does(&near, "XREADGROUP GROUP g c NOACK STREAMS k >");
    add(&far, 1, 1);
    takes("XREADGROUP GROUP g c COUNT 1 STREAMS k >", 1, 1);
    add(&near, 10052, 10052);
    sends(&worker, WORK);
    looks_again_in(0);
    assert_true(retries());
    got(&worker, 10052, 10052);
    does(&near, "XGROUP CREATE k h 1000-10051"); /* a new group need not look at the entries before its id */
    takes("XREADGROUP GROUP h c BLOCK 0 STREAMS k >", 10052, 10052);
}

static void a_client_that_does_not_wait_searches_to_the_end(void **state) {
    (void)state;
    add(&near, 2, 10051);
    does(&near, "XREADGROUP GROUP g c NOACK STREAMS k >");
    add(&far, 1, 1);
    takes("XREADGROUP GROUP g c COUNT 1 STREAMS k >", 1, 1);
    add(&near, 10052, 10052);
    takes(POLL, 10052, 10052);
}

/* The reply for one entry has 34 bytes. */
static void a_delivery_ends_at_half_of_the_output_limit(void **state) {
    (void)state;
    add(&near, 1, 5);
    here->host.out_bytes_max = 2 * 3 * 34;
    takes(POLL, 1, 3);
    takes(POLL, 4, 5);
    takes("XREADGROUP GROUP g c STREAMS k 0", 1, 3);
}

static void a_reader_goes_on_waiting_while_its_key_has_another_type(void **state) {
    (void)state;
    sends(&worker, "XREAD BLOCK 0 STREAMS k $");
    does(&near, "SET k text");
    assert_false(retries());
    does(&near, "DEL k");
    assert_false(retries());
    add(&near, 1, 1);
    assert_true(retries());
    got(&worker, 1, 1);
}

#define ON_TWO_NODES(test) cmocka_unit_test_setup_teardown(test, open_two, close_two)

int main(void) {
    const struct CMUnitTest tests[] = {
        ON_TWO_NODES(a_worker_takes_the_entries_of_its_node_first),
        ON_TWO_NODES(entries_come_in_order_unless_workers_wait_on_both_nodes),
        ON_TWO_NODES(entries_are_left_to_others_for_a_second),
        ON_TWO_NODES(a_worker_looks_at_a_hundred_entries_for_one_of_its_node),
        ON_TWO_NODES(an_entry_of_another_node_is_taken_after_the_turn_of_its_workers),
        ON_TWO_NODES(an_item_of_another_node_is_taken_after_the_turn_of_its_workers),
        ON_TWO_NODES(only_a_client_that_does_not_wait_overtakes_a_worker),
        ON_TWO_NODES(only_the_first_of_the_idle_workers_looks_whether_the_group_is_gone),
        ON_TWO_NODES(a_pause_holds_back_a_worker_until_it_ends),
        ON_TWO_NODES(a_worker_that_has_waited_gets_a_thousand_entries_at_most),
        ON_TWO_NODES(a_long_search_lets_other_clients_go_first),
        ON_TWO_NODES(a_client_that_does_not_wait_searches_to_the_end),
        ON_TWO_NODES(a_delivery_ends_at_half_of_the_output_limit),
        ON_TWO_NODES(a_reader_goes_on_waiting_while_its_key_has_another_type),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
