/* Commands on data, where a comparison with Redis shows nothing: the exact millisecond, the limits of a node, and how many writes they make. */
#include "test/unit/later_type.h"
#include "test/unit/net_place.h"

#define OK "+OK\r\n"
#define NIL "$-1\r\n"
#define TOO_LONG "-ERR the reply would exceed client-output-buffer-limit\r\n"
#define DUMP_OF_123 "\"\\x00\\xc0\\x7b\\x0a\\x00\\x48\\xe2\\x53\\xe1\\x00\\x7a\\x67\\xb9\""

static struct place_to_be *p;
static struct client c;

/* The clock stands at 1000 ms. */
static int open_node(void **state) {
    (void)state;
    p = open_place("");
    c = connect(p);
    return 0;
}

static int close_node(void **state) {
    (void)state;
    hang_up(&c);
    close_place(p);
    return 0;
}

static void replies(const char *line, const char *want) {
    buf_put_str(&c.query, line);
    says(&c, "\r\n", want);
}

static uint64_t writes(void) {
    uint64_t sum = 0;
    for (uint32_t i = 0; i < p->node->shard_count; i++) sum += shard_own(p->node->shards[i]);
    return sum;
}

/* Returns how many writes the command has made. */
static uint64_t does(const char *line) {
    uint64_t before = writes();
    buf_put_str(&c.query, line);
    assert_true(send(&c, "\r\n"));
    if (*c.out.data == '-') fail_msg("%s: %.*s", line, (int)c.out.len, c.out.data);
    c.out.len = 0;
    return writes() - before;
}

static void a_key_that_expires_now_is_removed_at_once(void **state) {
    (void)state;
    const char *lines[] = {"GETEX k PXAT 1000", "PEXPIREAT k 1000", "PEXPIRE k 0", "RESTORE k 1000 " DUMP_OF_123 " REPLACE ABSTTL"};
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) {
        does("SET k v");
        assert_int_equal(does(lines[i]), 1);
        replies("DBSIZE", ":0\r\n");
    }
}

static void times_and_counts_are_taken_up_to_their_limits(void **state) {
    (void)state;
    replies("SET k v PXAT 9223372036854775807", "-ERR invalid expire time in 'set' command\r\n");
    replies("RESTORE k 9223372036854775807 " DUMP_OF_123 " ABSTTL", "-ERR invalid expire time in 'restore' command\r\n");
    replies("RESTORE k 9223372036854775806 " DUMP_OF_123, "-ERR invalid expire time in 'restore' command\r\n");
    replies("RESTORE k 0 " DUMP_OF_123 " FREQ x", "-ERR value is not an integer or out of range\r\n");
    replies("RESTORE k 0 " DUMP_OF_123 " FREQ", "-ERR syntax error\r\n");
    replies("RESTORE k 0 " DUMP_OF_123 " FREQ 255", OK);
    replies("RESTORE k 0 " DUMP_OF_123 " REPLACE IDLETIME 0", OK);
    replies("SET k v PXAT 9223372036854775806", OK);
    does("XGROUP CREATE x g 0 MKSTREAM");
    replies("XAUTOCLAIM x g c 0 0 COUNT 1099511627776", "*3\r\n$3\r\n0-0\r\n*0\r\n*0\r\n");
    does("SETRANGE long 8191 x"); /* the table would have 8193 * 8192 cells */
    does("SETRANGE short 8190 x");
    replies("LCS long short LEN", "-ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len\r\n");
}

static void seconds_are_rounded_to_the_nearest(void **state) {
    (void)state;
    does("SET k v PXAT 3500");
    replies("TTL k", ":3\r\n");
    mono_us += 1000;
    replies("TTL k", ":2\r\n");
}

static void a_reply_beyond_the_output_limit_becomes_an_error(void **state) {
    (void)state;
    does("RPUSH l 1 2 3 4 5 6 7 8 9");
    does("XADD x 1 field value");
    does("XADD x 2 field value");
    does("XADD x 3 field value");
    p->host.out_bytes_max = 80;
    replies("SORT l GET # GET #", TOO_LONG);
    replies("XRANGE x - +", TOO_LONG);
    replies("XREAD STREAMS x x 2 2", TOO_LONG);
}

static void a_value_of_a_later_version_is_not_dumped(void **state) {
    (void)state;
    assert_int_equal(later_type_arrives(p->node->shards[node_shard_of(p->node, bytes_str("k"))], p->node->replicas, "k", 1000), STATUS_OK);
    replies("DUMP k", "-ERR the value has a type that this version of anneal does not know, so it cannot be dumped here\r\n");
}

/* Each write is sent to all other nodes, and may win over a concurrent one there. */
static void commands_write_only_what_they_change(void **state) {
    (void)state;
    static const struct {
        const char *line;
        uint64_t writes;
    } story[] = {
        {"SET k v", 1}, {"GETEX k", 0}, {"GETEX k PERSIST", 0}, {"PERSIST k", 0}, {"SETRANGE k 0 \"\"", 0}, {"SWAPDB 1 1", 0},
        {"RESTORE r 0 " DUMP_OF_123, 1}, {"GETDEL none", 0}, {"SPOP none 5", 0}, {"SORT none STORE to", 0}, {"SUNIONSTORE to none", 0},
        {"BITFIELD k SET u8 0 118", 0}, {"BITFIELD k SET u8 0 1", 1},
        {"PFADD h a", 1}, {"PFADD h a", 0}, {"PFMERGE h h", 0}, {"PFCOUNT h", 0},
        {"RPUSH l a b", 2}, {"LTRIM l 0 -1", 0}, {"LREM l 0 c", 0}, {"LPOP l 0", 0},
        {"XADD x 1 f v", 1}, {"XADD x 2 f v", 1}, {"XADD x MAXLEN 3 3 f v", 1}, {"XTRIM x MAXLEN 3", 0}, {"XDEL x 9", 0},
        {"XGROUP CREATE x g 0", 1},
        {"XREADGROUP GROUP g c COUNT 1 STREAMS x >", 3}, /* the consumer, the position, the pending entry */
        {"XREADGROUP GROUP g c NOACK STREAMS x >", 1}, {"XREADGROUP GROUP g c STREAMS x >", 0}, {"XREADGROUP GROUP g c STREAMS x 0", 1},
        {"XCLAIM x g c 0 9 LASTID 3", 0}, {"XGROUP CREATECONSUMER x g c", 0}, {"XGROUP DESTROY x h", 0}, {"XACK x g 2", 0}, {"XGROUP DESTROY x g", 3},
    };
    for (size_t i = 0; i < sizeof story / sizeof *story; i++) {
        uint64_t made = does(story[i].line);
        if (made != story[i].writes) fail_msg("%s: %d writes", story[i].line, (int)made);
    }
}

static void a_scan_returns_as_many_keys_as_it_is_asked_for(void **state) {
    (void)state;
    char line[64];
    for (int i = 0; i < 40; i++) {
        snprintf(line, sizeof line, "SET %d v", i);
        does(line);
    }
    for (int count = 1, found; count <= 40; count++) {
        snprintf(line, sizeof line, "SCAN 0 COUNT %d\r\n", count);
        assert_true(send(&c, line));
        buf_put_byte(&c.out, 0);
        assert_int_equal(sscanf((char *)c.out.data, "*2 $%*d %*d *%d", &found), 1);
        assert_int_equal(found, count);
        c.out.len = 0;
    }
    replies("SCAN -1", "*2\r\n$1\r\n0\r\n*0\r\n"); /* the greatest cursor */
}

static void a_lease_and_a_tag_need_their_arguments(void **state) {
    (void)state;
    replies("SET k v LEASE x", NIL);
    replies("SET k v LEASE", "-ERR syntax error\r\n");
    replies("SET k v TAG", "-ERR syntax error\r\n");
}

static void a_bitfield_that_only_reads_counts_as_a_hit_or_a_miss(void **state) {
    (void)state;
    does("BITFIELD k GET u8 0");
    does("BITFIELD k SET u8 0 1");
    does("BITFIELD k GET u8 0");
    does("BITFIELD k GET u8 0");
    assert_true(send(&c, "INFO stats\r\n"));
    buf_put_byte(&c.out, 0);
    assert_non_null(strstr((char *)c.out.data, "keyspace_hits:2\r\nkeyspace_misses:1\r\n"));
}

static void ids_of_a_stream_follow_the_clock_and_grow_to_the_last_one(void **state) {
    (void)state;
    assert_true(send(&c, "XADD x * f v\r\n"));
    buf_put_byte(&c.out, 0);
    assert_non_null(strstr((char *)c.out.data, "\r\n1000-"));
    c.out.len = 0;
    does("XADD x 18446744073709551614-18446744073709551615 f v");
    does("XADD x * f v");
    does("XADD x 18446744073709551615-1099511627776 f v"); /* the number of the id before has only the 40 bits of this node */
    does("XADD x 18446744073709551615-18446744073709551614 f v");
    replies("XADD x * f v", "-ERR The stream has exhausted the last possible ID, unable to add more items\r\n");
}

#define WITH_A_CLIENT(test) cmocka_unit_test_setup_teardown(test, open_node, close_node)

int main(void) {
    const struct CMUnitTest tests[] = {
        WITH_A_CLIENT(a_key_that_expires_now_is_removed_at_once),
        WITH_A_CLIENT(times_and_counts_are_taken_up_to_their_limits),
        WITH_A_CLIENT(seconds_are_rounded_to_the_nearest),
        WITH_A_CLIENT(a_reply_beyond_the_output_limit_becomes_an_error),
        WITH_A_CLIENT(a_value_of_a_later_version_is_not_dumped),
        WITH_A_CLIENT(commands_write_only_what_they_change),
        WITH_A_CLIENT(a_scan_returns_as_many_keys_as_it_is_asked_for),
        WITH_A_CLIENT(a_lease_and_a_tag_need_their_arguments),
        WITH_A_CLIENT(a_bitfield_that_only_reads_counts_as_a_hit_or_a_miss),
        WITH_A_CLIENT(ids_of_a_stream_follow_the_clock_and_grow_to_the_last_one),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
