/* Groups of commands, as in a transaction: the shards of all commands are locked together. */
#include <stdio.h>
#include <unistd.h>

#include "net/engine/gate.h"
#include "test/unit/net_says.h"

#define CALLS_MAX 16

/* Makes calls from lines of words, which are separated by single spaces. The lines are changed. */
struct group {
    char lines[CALLS_MAX][64];
    struct bytes words[CALLS_MAX][8];
    struct call calls[CALLS_MAX];
    size_t count;
    struct buf out;
};

static void add(struct group *g, struct node *node, const char *line) {
    size_t at = g->count++, argc = 0;
    char *rest = g->lines[at];
    assert_true(at < CALLS_MAX);
    snprintf(rest, sizeof g->lines[at], "%s", line);
    while (rest) g->words[at][argc++] = bytes_str(strsep(&rest, " "));
    g->calls[at] = (struct call){.node = node, .command = command_find(g->words[at], argc), .argv = g->words[at], .argc = argc,
                                 .out = &g->out, .now_ms = wall_ms};
    assert_int_equal(gate_admit(&g->calls[at]), GATE_RUN);
}

static void run(struct group *g) {
    struct command_locks locks;
    alarm(20); /* whoever locks what is held would wait for ever */
    assert_true(command_lock(g->calls, g->count, &locks));
    for (size_t i = 0; i < g->count; i++) g->calls[i].command->handler(&g->calls[i]);
    command_unlock(g->calls, &locks);
    alarm(0);
    buf_put_byte(&g->out, 0);
}

static void commands_on_all_keys_run_in_a_group(void **state) {
    (void)state;
    static const char *const lines[] = {"SET a 1", "FLUSHALL", "DBSIZE", "RANDOMKEY", "MSET b 2 {b}c 3", "KEYS b", "SCAN 0 MATCH b",
                                        "DBSIZE", "GET a", "DEL b {b}c x", "SET d 4", "RANDOMKEY"};
    struct group g = {0};
    says(n, "MSET o 1 p 1 q 1 r 1", OK);
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) add(&g, n, lines[i]);
    run(&g);
    assert_string_equal((char *)g.out.data, OK OK ":0\r\n" NIL OK "*1\r\n$1\r\nb\r\n*2\r\n$1\r\n0\r\n*1\r\n$1\r\nb\r\n:2\r\n" NIL ":2\r\n" OK "$1\r\nd\r\n");
    says(n, "KEYS *", "*1\r\n$1\r\nd\r\n"); /* and nothing is locked any more */
    buf_fini(&g.out);
}

/* Each shard is unlocked exactly once. Otherwise the next command on these keys would wait for ever, or see half of the writes. */
static void a_group_locks_each_shard_once(void **state) {
    (void)state;
    struct group g = {0};
    char line[64];
    for (int i = 0; i < CALLS_MAX; i++) {
        snprintf(line, sizeof line, "MSET k%d v {k}%d v k%d w", i % 5, i, i + 1);
        add(&g, n, line);
    }
    run(&g);
    says(n, "MGET k0 k16", "*2\r\n$1\r\nv\r\n$1\r\nw\r\n");
    says(n, "DBSIZE", ":33\r\n");
    buf_fini(&g.out);
}

static void one_call_is_a_group_too(void **state) {
    (void)state;
    static const char *const lines[] = {"SET a 1", "MSET b 2 c 3", "DBSIZE", "FLUSHALL", "PING"};
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) {
        struct group g = {0};
        add(&g, n, lines[i]);
        run(&g);
        buf_fini(&g.out);
    }
    says(n, "DBSIZE", ":0\r\n");
}

/* Each shard has its own clock. Here one shard's clock is ahead on node a, and another's on node b. */
static void of_concurrent_groups_one_wins_all_keys(void **state) {
    (void)state;
    struct node *a = fresh_node(), *b = node_beside(2);
    struct group of_a = {0}, of_b = {0};
    for (int i = 0; i < 9; i++) {
        says(a, "SET {k}x 0", OK);
        says(b, "SET {l}x 0", OK);
    }
    add(&of_a, a, "SET k 1");
    add(&of_a, a, "SET l 1");
    add(&of_b, b, "SET l 2");
    add(&of_b, b, "SET k 2");
    run(&of_a);
    run(&of_b);
    tell(a, b);
    tell(b, a);
    struct buf seen = {0}, other = {0};
    ask(a, "MGET k l", &seen);
    ask(b, "MGET k l", &other);
    assert_string_equal((char *)seen.data, (char *)other.data);
    if (strcmp((char *)seen.data, "*2\r\n$1\r\n1\r\n$1\r\n1\r\n") != 0) assert_string_equal((char *)seen.data, "*2\r\n$1\r\n2\r\n$1\r\n2\r\n");
    buf_fini(&of_a.out);
    buf_fini(&of_b.out);
    buf_fini(&seen);
    buf_fini(&other);
    node_free(a);
    node_free(b);
}

/* SCAN returns all keys although many of the others have expired, and no call visits more keys than its COUNT. */
static void a_scan_goes_on_behind_what_has_expired(void **state) {
    (void)state;
    char line[64];
    for (int i = 0; i < 2000; i++) {
        snprintf(line, sizeof line, "SET %d v%s", i, i % 100 ? " PX 1" : "");
        says(n, line, OK);
    }
    wall_ms += 10;
    unsigned long cursor = 0;
    size_t keys = 0, calls = 0;
    do {
        struct buf out = {0};
        int found = 0;
        snprintf(line, sizeof line, "SCAN %lu COUNT 10", cursor);
        ask(n, line, &out);
        assert_int_equal(sscanf((char *)out.data, "*2 $%*d %lu *%d", &cursor, &found), 2);
        keys += (size_t)found;
        calls++;
        buf_fini(&out);
    } while (cursor && calls < 1000);
    assert_int_equal(keys, 20);
    assert_true(cursor == 0 && calls > 100);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        ON_A_NODE(commands_on_all_keys_run_in_a_group),
        ON_A_NODE(a_group_locks_each_shard_once),
        ON_A_NODE(one_call_is_a_group_too),
        cmocka_unit_test(of_concurrent_groups_one_wins_all_keys),
        ON_A_NODE(a_scan_goes_on_behind_what_has_expired),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
