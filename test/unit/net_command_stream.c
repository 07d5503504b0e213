/* Streams: the replies, also to wrong calls, are those of Redis 7.0.15. What nodes add at the same time is merged. */
#include <stdio.h>

#include "test/unit/net_says.h"

#define B(len, text) "$" #len "\r\n" text "\r\n"
#define ENTRY(id, field, value) "*2\r\n" B(3, id) "*2\r\n" B(1, field) B(1, value)
#define BAD_ID "-ERR Invalid stream ID specified as stream command argument\r\n"
#define TOO_SMALL "-ERR The ID specified in XADD is equal or smaller than the target stream top item\r\n"

static void entries_are_read_in_ranges(void **state) {
    (void)state;
    says(n, "XADD k 1-1 a 1", B(3, "1-1"));
    says(n, "XADD k 1-* a 2", B(3, "1-2"));
    says(n, "XADD k 5 a 3", B(3, "5-0"));
    says(n, "XLEN k", ":3\r\n");
    says(n, "TYPE k", "+stream\r\n");
    says(n, "XRANGE k - +", "*3\r\n" ENTRY("1-1", "a", "1") ENTRY("1-2", "a", "2") ENTRY("5-0", "a", "3"));
    says(n, "XRANGE k (1-1 1", "*1\r\n" ENTRY("1-2", "a", "2"));
    says(n, "XREVRANGE k + 1-2 COUNT 1", "*1\r\n" ENTRY("5-0", "a", "3"));
    says(n, "XREAD COUNT 1 STREAMS none k 0 1-1", "*1\r\n*2\r\n" B(1, "k") "*1\r\n" ENTRY("1-2", "a", "2"));
    says(n, "XREAD STREAMS k $", "*-1\r\n");
    says(n, "XADD {k}2 7-7 x y", B(3, "7-7"));
    says(n, "XADD {k}3 8-8 z w", B(3, "8-8"));
    says(n, "XREAD STREAMS {k}2 {k}3 0 8-8", "*1\r\n*2\r\n" B(4, "{k}2") "*1\r\n" ENTRY("7-7", "x", "y"));
    says(n, "XRANGE none - +", NONE);
}

static void ids_must_grow(void **state) {
    (void)state;
    says(n, "XADD k 0-0 a 1", "-ERR The ID specified in XADD must be greater than 0-0\r\n");
    says(n, "EXISTS k", ":0\r\n");
    says(n, "XADD k NOMKSTREAM 5-5 a 1", NIL);
    says(n, "XADD k 5-5 a 1", B(3, "5-5"));
    says(n, "XADD k 5-5 a 1", TOO_SMALL);
    says(n, "XADD k 4-* a 1", TOO_SMALL);
    says(n, "XADD k x a 1", BAD_ID);
    says(n, "XADD k 6-6 a 1 b", "-ERR wrong number of arguments for 'xadd' command\r\n");
    says(n, "XDEL k 5-5 5-5", ":1\r\n"); /* an id is never used again */
    says(n, "XLEN k", ":0\r\n");
    says(n, "XADD k 5-5 a 1", TOO_SMALL);
    says(n, "XSETID k 9-0", OK);
    says(n, "XADD one 1-1 f v", "$3\r\n1-1\r\n");
    says(n, "XSETID one 9-0 ENTRIESADDED 0", "-ERR The entries_added specified in XSETID is smaller than the target stream length\r\n");
    says(n, "XADD k 9-* a 1", B(3, "9-1"));
    says(n, "XADD k 18446744073709551615-18446744073709551615 a 1", "$41\r\n18446744073709551615-18446744073709551615\r\n");
    says(n, "XADD k * a 1", "-ERR The stream has exhausted the last possible ID, unable to add more items\r\n");
    says(n, "SET s 1", OK);
    says(n, "XADD s 1-1 a 1", WRONG);
}

static void streams_are_trimmed(void **state) {
    (void)state;
    char line[64], reply[64];
    for (int i = 1; i <= 250; i++) {
        snprintf(line, sizeof line, "XADD k %d-0 a 1", 100 + i);
        snprintf(reply, sizeof reply, B(5, "%d-0"), 100 + i);
        says(n, line, reply);
    }
    says(n, "XTRIM k MAXLEN ~ 100", ":100\r\n"); /* a hundred at a time */
    says(n, "XTRIM k MAXLEN 149", ":1\r\n");
    says(n, "XTRIM k MINID 348-0", ":146\r\n");
    says(n, "XADD k MAXLEN 2 999-0 a 1", B(5, "999-0"));
    says(n, "XLEN k", ":2\r\n");
    says(n, "XTRIM k MAXLEN 1 LIMIT 1", "-ERR syntax error, LIMIT cannot be used without the special ~ option\r\n");
    says(n, "XTRIM k MAXLEN 0", ":2\r\n");
    says(n, "EXISTS k", ":1\r\n");
    says(n, "XINFO STREAM k",
         "*20\r\n" B(6, "length") ":0\r\n" B(15, "radix-tree-keys") ":0\r\n" B(16, "radix-tree-nodes") ":1\r\n" B(17, "last-generated-id") B(5, "999-0")
         B(20, "max-deleted-entry-id") B(3, "0-0") B(13, "entries-added") ":251\r\n" B(23, "recorded-first-entry-id") B(3, "0-0") B(6, "groups") ":0\r\n"
         B(11, "first-entry") NIL B(10, "last-entry") NIL);
}

static void entries_of_all_nodes_merge(void **state) {
    (void)state;
    struct node *b = node_beside(2);
    struct buf mine = {0}, other = {0};
    ask(n, "XADD k * a 1", &mine); /* in the same millisecond */
    ask(b, "XADD k * a 2", &other);
    assert_false(bytes_equal(buf_bytes(&mine), buf_bytes(&other)));
    tell(n, b);
    tell(b, n);
    says(n, "XLEN k", ":2\r\n");
    says(b, "XLEN k", ":2\r\n");
    for (int i = 0; i < 1000; i++) { /* ids grow, also when there are many in a millisecond */
        other.len = 0;
        ask(i % 2 ? n : b, "XADD k * a 3", &other);
        assert_int_equal(other.data[0], '$');
    }
    tell(n, b);
    tell(b, n);
    says(n, "XLEN k", ":1002\r\n");
    says(b, "XLEN k", ":1002\r\n");
    buf_fini(&mine);
    buf_fini(&other);
    node_free(b);
}

static void concurrent_removals_forget_no_id(void **state) {
    (void)state;
    struct node *b = node_beside(2);
    says(n, "XADD k 1-1 a 1", B(3, "1-1"));
    says(n, "XADD k 2-2 a 1", B(3, "2-2"));
    says(n, "XADD k 3-3 a 1", B(3, "3-3"));
    tell(n, b);
    says(n, "XDEL k 3-3", ":1\r\n");
    wall_ms++;
    says(b, "XADD k 4-4 a 1", B(3, "4-4"));
    says(b, "XDEL k 4-4", ":1\r\n");
    says(b, "XDEL k 1-1", ":1\r\n");
    wall_ms++;
    says(n, "XSETID k 3-5", OK); /* the later write, of a lower id */
    tell(n, b);
    tell(b, n);
    struct node *both[] = {n, b};
    for (int i = 0; i < 2; i++) {
        says(both[i], "XRANGE k - +", "*1\r\n" ENTRY("2-2", "a", "1"));
        says(both[i], "XADD k 4-4 a 1", TOO_SMALL);
    }
    node_free(b);
}

static void clients_may_choose_one_id_on_two_nodes(void **state) {
    (void)state;
    struct node *b = node_beside(2);
    says(n, "XADD k 1-1 a 1", B(3, "1-1"));
    wall_ms++;
    says(b, "XADD k 1-1 a 2", B(3, "1-1"));
    tell(n, b);
    tell(b, n);
    says(n, "XRANGE k - +", "*1\r\n" ENTRY("1-1", "a", "2"));
    says(b, "XRANGE k - +", "*1\r\n" ENTRY("1-1", "a", "2"));
    says(b, "XDEL k 1-1", ":1\r\n");
    says(b, "XLEN k", ":0\r\n");
    node_free(b);
}

int main(void) {
    const struct CMUnitTest tests[] = {ON_A_NODE(entries_are_read_in_ranges), ON_A_NODE(ids_must_grow), ON_A_NODE(streams_are_trimmed),
                                       ON_A_NODE(entries_of_all_nodes_merge), ON_A_NODE(concurrent_removals_forget_no_id),
                                       ON_A_NODE(clients_may_choose_one_id_on_two_nodes)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
