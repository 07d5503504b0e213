/* Plays the stories of gossip/WALKTHROUGHS.md on whole nodes. Each diagram there is the expected trace of its case. The examples in
 * gossip/MESSAGES.md and persist/FORMATS.md are compared byte by byte. */
#define _GNU_SOURCE
#include <ctype.h>

#include "persist/archive/archive.h"
#include "persist/disk/keeper.h"
#include "sim/devices/disk.h"
#include "sim/devices/store.h"
#include "test/unit/message_trace.h"

#define START_US INT64_C(1000000000)

static struct home *const a = &homes[1], *const b = &homes[2];
static struct disk_sim *disk;
static struct bucket_sim *bucket;
static struct store store;

/* -------------------------------------------------------------- the pages */

/* Returns the page from this heading on. The text lasts until the next call. */
static char *section(const char *path, const char *heading) {
    static char page[1 << 17];
    FILE *file = fopen(path, "r");
    assert_non_null(file);
    page[fread(page, 1, sizeof page - 1, file)] = 0;
    fclose(file);
    assert_non_null(strstr(page, heading));
    return strstr(page, heading);
}

/* Returns the lines of the first fenced block after the heading. */
static char *block(const char *path, const char *heading) {
    char *lines = strchr(strstr(section(path, heading), "```"), '\n');
    *strstr(lines, "```") = 0;
    return lines;
}

static void assert_trace_is_diagram(const char *heading) {
    struct buf arrows = {0};
    for (char *line = strtok(block("gossip/WALKTHROUGHS.md", heading), "\n"); line; line = strtok(NULL, "\n"))
        if (strstr(line, "->>") || strstr(line, "-x")) buf_printf(&arrows, "%s\n", line + strspn(line, " "));
    bool is_same = bytes_equal(buf_bytes(&arrows), buf_bytes(&trace));
    buf_fini(&arrows);
    if (!is_same) fprintf(stderr, "The diagram under \"%s\" should have these arrows:\n%.*s", heading, TEXT(trace));
    assert_true(is_same);
}

/* Each line of an example begins with bytes in hex. Two spaces end them. */
static void assert_bytes_are_example(const struct buf *bytes, const char *path, const char *heading) {
    struct buf shown = {0};
    for (char *line = strtok(block(path, heading), "\n"); line; line = strtok(NULL, "\n"))
        for (; isxdigit(line[0]) && isxdigit(line[1]) && line[2] == ' '; line += 3) buf_put_byte(&shown, (uint8_t)strtol(line, NULL, 16));
    bool is_same = bytes_equal(buf_bytes(&shown), buf_bytes(bytes));
    buf_fini(&shown);
    if (!is_same) fprintf(stderr, "The example in %s should have these bytes:\n", path);
    for (size_t i = 0; !is_same && i < bytes->len; i++) fprintf(stderr, "%02x%c", bytes->data[i], i + 1 < bytes->len ? ' ' : '\n');
    assert_true(is_same);
}

/* -------------------------------------------------------------- the nodes */

/* Delivers frames until no node has anything more to say. That takes no time. */
static void deliver(void) {
    for (int quiet = 0, turn = 0; quiet < 4; turn++) {
        struct home *h = turn % 2 ? b : a;
        say_frames(h, "->>", "page");
        quiet = step_home(h) ? 0 : quiet + 1;
    }
}

static void run_ms(int ms) {
    for (deliver(); ms > 0; ms -= 10) {
        clock_us += 10000;
        if (bucket) {
            bucket_sim_now(bucket, clock_us);
            archive_step(a->node->archive, node_now(a->node));
            keeper_step(a->node->keeper, node_now(a->node));
        }
        room_follow(b->node);
        deliver();
    }
}

static void client(struct home *h, const char *command) {
    char node = letter_of((uint64_t)(h - homes));
    SAY("client->>%c: %s\n", node, command);
    for (ask(h, "%s", command); h->session->wait.parked; buf_put_byte(&h->out, 0)) {
        deliver();
        h->out.len = 0;
        request_retry(h->session, &h->out);
        assert_false(h->session->wait.parked);
    }
    const char *reply = (char *)h->out.data;
    if (*reply == '$')
        SAY("%c-->>client: (%ld bytes)\n", node, strtol(reply + 1, NULL, 10));
    else
        SAY("%c-->>client: %.*s\n", node, (int)strcspn(reply + 1, "\r"), reply + 1);
}

static void lose_frames_to(struct home *h) {
    step_home(h == a ? b : a);
    say_frames(h, "-x", "");
    h->frames.len = 0;
}

static void open_nodes(const char *options_of_b) {
    clock_us = START_US;
    entropy_given = 0;
    home_shards = 1;
    open_home(1, "");
    open_home(2, options_of_b);
}

static void give_a_disk_and_a_store(void) {
    struct node *node = a->node;
    disk = disk_sim_new(1);
    struct keeper *keeper = keeper_new(&(struct keeper_config){trace_disk(disk_sim_port(disk)), node->shards, node->shard_count,
                                                               node->replicas, node->cluster_name, .logs = true, .sync = SYNC_ALWAYS});
    assert_int_equal(keeper_recover(keeper, node_now(node).wall_ms, &(struct keeper_recovery){0}, &a->out), STATUS_OK);
    node_keep(node, keeper, false);

    bucket = bucket_sim_new(1);
    bucket_sim_now(bucket, clock_us);
    struct store_settings settings = STORE_SETTINGS_DEFAULT;
    store = trace_store(store_sim_open(bucket, &settings));
    struct archive_config config = {ARCHIVE_CONFIG_DEFAULT,
                                    .store = store,
                                    .clock = node->clock,
                                    .shards = node->shards,
                                    .shard_count = 1,
                                    .replicas = node->replicas,
                                    .self = gossip_self(node->gossip),
                                    .place = "here"};
    keyring_cluster(&config.keys, bytes_str(node->cluster_name), node->shard_count);
    node_stream(node, archive_new(&config));
}

/* The nodes meet. The trace begins just after a heartbeat. */
static void begin_trace(void) {
    run_ms(20100);
    trace.len = 0;
}

static int close_nodes(void **state) {
    (void)state;
    if (bucket) {
        store_close(&store);
        archive_free(a->node->archive);
        node_stream(a->node, NULL);
        bucket_sim_free(bucket);
        keeper_free(a->node->keeper);
        node_keep(a->node, NULL, false);
        disk_sim_free(disk);
        bucket = NULL;
    }
    close_home(a);
    close_home(b);
    buf_fini(&trace);
    buf_fini(&last_deltas);
    buf_fini(&last_record);
    return 0;
}

/* -------------------------------------------------------------- the cases */

TEST(a_write_reaches_the_disk_a_peer_and_the_store) {
    open_nodes("");
    give_a_disk_and_a_store();
    begin_trace();

    client(a, "SET k v");
    run_ms(0);
    client(a, "WAIT 1 0");
    run_ms(1000);

    assert_trace_is_diagram("## A write goes to a peer and to S3");
    assert_string_equal(ask(b, "GET k"), "$1\r\nv\r\n");
}

TEST(a_gap_makes_a_node_pull) {
    open_nodes("");
    begin_trace();

    client(a, "SET x 1");
    run_ms(10);
    client(a, "SET y 2");
    lose_frames_to(b);
    run_ms(10);
    client(a, "SET z 3");
    run_ms(10);
    assert_string_equal(ask(b, "MGET y z"), "*2\r\n$1\r\n2\r\n$1\r\n3\r\n");

    client(a, "SET x 4");
    lose_frames_to(b);
    run_ms(1200);

    assert_trace_is_diagram("## A gap and its pull");
    assert_string_equal(ask(b, "GET x"), "$1\r\n4\r\n");
}

TEST(a_read_fetches_an_evicted_value) {
    open_nodes("maxmemory 400000\nmaxmemory-policy allkeys-lru\nenable-debug-command yes\n");
    begin_trace();

    client(a, "SETRANGE page 499 x");
    run_ms(1000);
    client(b, "DEBUG EVICT");
    assert_int_equal(info(b, "keys_in_memory"), 0);
    deliver();
    client(b, "GET page");
    client(b, "GET page");

    assert_trace_is_diagram("## A fetch of an evicted value");
}

TEST(the_examples_have_the_bytes_of_a_write) {
    open_nodes("");
    give_a_disk_and_a_store();
    begin_trace();
    client(a, "SET k v");
    deliver();
    assert_bytes_are_example(&last_record, "persist/FORMATS.md", "### An example");
    assert_bytes_are_example(&last_deltas, "gossip/MESSAGES.md", "### An example");
}

TEST(each_kind_of_message_has_a_row_with_its_number) {
    char *page = section("gossip/MESSAGES.md", "## Kinds of messages"), name[32];
    unsigned rows = 0;
    *strstr(page, "\n## ") = 0;
    for (char *line = strtok(page, "\n"); line; line = strtok(NULL, "\n")) {
        if (sscanf(line, "| %*[0-9] | %31[A-Z] |", name) != 1) continue;
        while (rows < MESSAGE_KINDS && !kind_names[rows]) rows++; /* reserved numbers */
        assert_int_equal(strtol(line + 1, NULL, 10), rows);
        assert_true(rows < MESSAGE_KINDS);
        assert_string_equal(name, kind_names[rows++]);
    }
    assert_int_equal(rows, MESSAGE_KINDS);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_write_reaches_the_disk_a_peer_and_the_store, close_nodes),
        cmocka_unit_test_teardown(a_gap_makes_a_node_pull, close_nodes),
        cmocka_unit_test_teardown(a_read_fetches_an_evicted_value, close_nodes),
        cmocka_unit_test_teardown(the_examples_have_the_bytes_of_a_write, close_nodes),
        cmocka_unit_test(each_kind_of_message_has_a_row_with_its_number),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
