/* DUMP and RESTORE. The bytes in this file are what redis-server 7.0.15 dumped, or what older versions did. */
#include <math.h>
#include <stdio.h>

#include "persist/rdb/rdb.h"
#include "test/unit/net_says.h"

#define B(len, text) "$" #len "\r\n" text "\r\n"
#define BAD_DATA "-ERR Bad data format\r\n"

/* Appends the version and the checksum, and restores the key. */
static void restores(const char *key, struct bytes body, const char *reply) {
    struct buf dump = {0}, out = {0};
    buf_put_bytes(&dump, body);
    rdb_end(&dump, RDB_OF_REDIS_7_0);
    command_run(n, (struct bytes[]){bytes_str("RESTORE"), bytes_str(key), bytes_str("0"), buf_bytes(&dump), bytes_str("REPLACE")}, 5, &out);
    buf_put_byte(&out, 0);
    assert_string_equal((char *)out.data, reply);
    buf_fini(&dump);
    buf_fini(&out);
}
#define BODY(text) bytes_of(text, sizeof text - 1)

static void dumps_are_those_of_redis(void **state) {
    (void)state;
    const struct { const char *set; struct bytes dump; } cases[] = {
        {"SET k hello", BODY("\x00\x05hello\x0a\x00\x63\x72\xdf\x76\x65\x34\x20\x0a")},
        {"SET k 123", BODY("\x00\xc0\x7b\x0a\x00\x48\xe2\x53\xe1\x00\x7a\x67\xb9")},
        {"SET k -70000", BODY("\x00\xc2\x90\xee\xfe\xff\x0a\x00\x28\x75\xde\x7b\x13\xeb\x28\x00")},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct buf out = {0}, want = {0};
        says(n, cases[i].set, OK);
        ask(n, "DUMP k", &out);
        resp_bulk(&want, cases[i].dump);
        buf_put_byte(&want, 0);
        assert_true(bytes_equal(buf_bytes(&out), buf_bytes(&want)));
        buf_fini(&out);
        buf_fini(&want);
    }
    says(n, "DUMP none", NIL);
}

static void move(const char *from, const char *to) {
    struct buf out = {0}, dump = {0};
    command_run(n, (struct bytes[]){bytes_str("DUMP"), bytes_str(from)}, 2, &dump);
    const uint8_t *data = (const uint8_t *)strchr((char *)dump.data, '\n') + 1;
    struct bytes bytes = bytes_of(data, dump.len - 2 - (size_t)(data - dump.data));
    command_run(n, (struct bytes[]){bytes_str("RESTORE"), bytes_str(to), bytes_str("5000"), bytes}, 4, &out);
    assert_true(bytes_equal(buf_bytes(&out), bytes_str(OK)));
    buf_fini(&out);
    buf_fini(&dump);
}

static void every_type_comes_back(void **state) {
    (void)state;
    says(n, "INCRBY c 5", ":5\r\n");
    says(n, "RPUSH l b a b", ":3\r\n");
    says(n, "SADD s x", ":1\r\n");
    says(n, "HSET h f 7 g \"\"", ":2\r\n");
    says(n, "ZADD z 0.5 a -inf b", ":2\r\n");
    const char *keys[][2] = {{"c", "c2"}, {"l", "l2"}, {"s", "s2"}, {"h", "h2"}, {"z", "z2"}};
    for (size_t i = 0; i < 5; i++) move(keys[i][0], keys[i][1]);
    says(n, "INCR c2", ":6\r\n");
    says(n, "LRANGE l2 0 -1", "*3\r\n" B(1, "b") B(1, "a") B(1, "b"));
    says(n, "SMEMBERS s2", "*1\r\n" B(1, "x"));
    says(n, "HMGET h2 f g", "*2\r\n" B(1, "7") B(0, ""));
    says(n, "ZRANGE z2 0 -1 WITHSCORES", "*4\r\n" B(1, "b") B(4, "-inf") B(1, "a") B(3, "0.5"));
    says(n, "PTTL z2", ":5000\r\n");
}

/* Their elements are in several pieces of memory. */
static void long_lists_and_streams_come_back(void **state) {
    (void)state;
    const char *show[][2] = {{"LRANGE l 0 -1", "LRANGE l2 0 -1"}, {"XRANGE x - +", "XRANGE x2 - +"}};
    for (int i = 0; i < 500; i++) {
        char text[64];
        struct buf out = {0};
        snprintf(text, sizeof text, "RPUSH l %d", i * i);
        ask(n, text, &out);
        snprintf(text, sizeof text, "XADD x %d-%d f %d", i / 3 + 1, i + 1, i * i);
        ask(n, text, &out);
        buf_fini(&out);
    }
    move("l", "l2");
    move("x", "x2");
    for (size_t i = 0; i < 2; i++) {
        struct buf a = {0}, b = {0};
        ask(n, show[i][0], &a);
        ask(n, show[i][1], &b);
        assert_true(a.len > 5000 && bytes_equal(buf_bytes(&a), buf_bytes(&b)));
        buf_fini(&a);
        buf_fini(&b);
    }
}

static void compact_forms_are_read(void **state) {
    (void)state;
    restores("k", BODY("\x00\xc3\x09\x40\x64\x01xx\xe0\x55\x00\x01xx"), BAD_DATA); /* 98 bytes are promised as 100 */
    restores("k", BODY("\x00\xc3\x05\x14\x00x\xe0\x0a\x00"), OK); /* x, and 19 times the same */
    says(n, "GET k", "$20\r\nxxxxxxxxxxxxxxxxxxxx\r\n");
    restores("k", BODY("\x0b\x0c\x02\x00\x00\x00\x02\x00\x00\x00\xff\xff\x07\x00"), OK); /* intset */
    says(n, "SORT k", "*2\r\n" B(2, "-1") B(1, "7"));
    says(n, "SADD k 5", ":1\r\n"); /* the next one replaces what is there */
    restores("k", BODY("\x02\x01\xc0\x07"), OK);
    says(n, "SMEMBERS k", "*1\r\n" B(1, "7"));
    restores("k", BODY("\x0d\x17\x17\x00\x00\x00\x12\x00\x00\x00\x04\x00\x00\x01" "a\x03\xf2\x02\x01" "b\x03\x02xy\xff"), OK); /* ziplist */
    says(n, "HMGET k a b", "*2\r\n" B(1, "1") B(2, "xy"));
    restores("k", BODY("\x10\x12\x12\x00\x00\x00\x04\x00\x81" "a\x02\x01\x01\x81" "b\x02\xdf\xff\x02\xff"), OK); /* listpack */
    says(n, "HMGET k a b", "*2\r\n" B(1, "1") B(2, "-1"));
    restores("k", BODY("\x09\x0c\x02\x01" "a\x01\x00" "1\x01" "b\x01\x01" "2?\xff"), BAD_DATA); /* zipmap: a byte less than its length */
    restores("k", BODY("\x09\x0d\x02\x01" "a\x01\x00" "1\x01" "b\x01\x01" "2?\xff"), OK);
    says(n, "HMGET k a b", "*2\r\n" B(1, "1") B(1, "2"));
    restores("k", BODY("\x03\x02\x01" "a\x03" "2.5\x01" "b\xff"), OK); /* scores as text */
    says(n, "ZRANGE k 0 -1 WITHSCORES", "*4\r\n" B(1, "b") B(4, "-inf") B(1, "a") B(3, "2.5"));
    restores("k", BODY("\x12\x02\x01\x01z\x02\x0a\x0a\x00\x00\x00\x01\x00\x81" "a\x02\xff"), OK); /* quicklist: a plain item, and a listpack */
    says(n, "LRANGE k 0 -1", "*2\r\n" B(1, "z") B(1, "a"));
}

static void bad_dumps_are_refused(void **state) {
    (void)state;
    says(n, "SET k old", OK);
    says(n, "RESTORE k 0 x", "-BUSYKEY Target key name already exists.\r\n");
    says(n, "RESTORE k 0 x REPLACE", "-ERR DUMP payload version or checksum are wrong\r\n");
    says(n, "RESTORE k 0 \"\\x00\\xc0\\x7b\\x0a\\x00\\x48\\xe2\\x53\\xe1\\x00\\x7a\\x67\\xb8\" REPLACE", "-ERR DUMP payload version or checksum are wrong\r\n");
    says(n, "RESTORE k -1 x REPLACE", "-ERR Invalid TTL value, must be >= 0\r\n");
    says(n, "RESTORE k x x REPLACE", NOT_INTEGER);
    says(n, "RESTORE k 0 x REPLACE FREQ 256", "-ERR Invalid FREQ value, must be >= 0 and <= 255\r\n");
    says(n, "RESTORE k 0 x REPLACE IDLETIME -1", "-ERR Invalid IDLETIME value, must be >= 0\r\n");
    says(n, "RESTORE k 0 x FREQ 1 IDLETIME 1", SYNTAX);
    restores("k", BODY(""), BAD_DATA);
    restores("k", BODY("\x00\x05" "abc"), BAD_DATA);
    restores("k", BODY("\x02\x00"), BAD_DATA);                     /* an empty set */
    restores("k", BODY("\x02\x02\x01" "a\x01" "a"), BAD_DATA);     /* a member twice */
    restores("k", BODY("\x05\x01\x01" "a\x00\x00\x00\x00\x00\x00\xf8\x7f"), BAD_DATA); /* a score that is no number */
    restores("k", BODY("\x04\x81\xff\xff\xff\xff\xff\xff\xff\xff"), BAD_DATA);
    says(n, "GET k", "$3\r\nold\r\n");
}

static void a_time_that_is_over_removes_the_key(void **state) {
    (void)state;
    says(n, "SET k old", OK);
    says(n, "RESTORE k 999999 \"\\x00\\xc0\\x7b\\x0a\\x00\\x48\\xe2\\x53\\xe1\\x00\\x7a\\x67\\xb9\" REPLACE ABSTTL", OK);
    says(n, "EXISTS k", ":0\r\n");
    says(n, "RESTORE k 1000500 \"\\x00\\xc0\\x7b\\x0a\\x00\\x48\\xe2\\x53\\xe1\\x00\\x7a\\x67\\xb9\" ABSTTL IDLETIME 5", OK);
    says(n, "PTTL k", ":500\r\n");
    says(n, "GET k", "$3\r\n123\r\n");
}

/* ------------------------------------------------------------- forms, byte by byte */

/* The dump is restored, but no part of it, and not with a byte more. */
static void only_whole(struct bytes body) {
    struct buf longer = {0};
    for (size_t len = 0; len < body.len; len++) restores("k", bytes_of(body.data, len), BAD_DATA);
    buf_put_bytes(&longer, body);
    buf_put_byte(&longer, 0);
    restores("k", buf_bytes(&longer), BAD_DATA);
    restores("k", body, OK);
    buf_fini(&longer);
}

/* `front` is the type. The compact form has a header of so many bytes, which is not read. */
static void restores_compact(const char *front, size_t header, struct bytes entries, const char *reply) {
    struct buf form = {0}, body = {0};
    while (header--) buf_put_byte(&form, 0);
    buf_put_bytes(&form, entries);
    buf_put_byte(&form, 0xff);
    buf_put_str(&body, front);
    rdb_put_text(&body, buf_bytes(&form));
    restores("k", buf_bytes(&body), reply);
    buf_fini(&form);
    buf_fini(&body);
}
#define ZIPLIST "\x0a", 10
#define LISTPACK "\x12\x01\x02", 6

static void each_kind_of_entry_of_the_old_forms_is_read(void **state) {
    (void)state;
    restores_compact(ZIPLIST, BODY("\0\x40\x01x" "\0\x80\0\0\0\x01y" "\xfe\0\1\0\0\x01z"), OK);
    says(n, "LRANGE k 0 -1", "*3\r\n" B(1, "x") B(1, "y") B(1, "z"));
    restores_compact(ZIPLIST, BODY("\0\xc0\xfe\xff" "\0\xd0\0\0\0\1" "\0\xe0\0\0\0\0\1\0\0\0" "\0\xf0\0\0\1" "\0\xfe\xfd" "\0\xf1" "\0\xfd"), OK);
    says(n, "LRANGE k 0 -1", "*7\r\n" B(2, "-2") B(8, "16777216") B(10, "4294967296") B(5, "65536") B(2, "-3") B(1, "0") B(2, "12"));
    restores_compact("\x0e\x01", 10, BODY("\0\x01x"), OK); /* a list of ziplists */
    says(n, "LRANGE k 0 -1", "*1\r\n" B(1, "x"));
    restores_compact("\x0c", 10, BODY("\0\x01x\0\xf3"), OK);
    says(n, "ZSCORE k x", B(1, "2"));
    restores_compact("\x09", 1, BODY("\xfe\1\0\0\0x\x01\0y"), OK); /* zipmap */
    says(n, "HGET k x", B(1, "y"));
    only_whole(BODY("\x03\x02\x01x\xfe\x01y\x01" "5"));
    says(n, "ZMSCORE k x y", "*2\r\n" B(3, "inf") B(1, "5"));
    only_whole(BODY("\x00\x81\0\0\0\0\0\0\0\x01x"));
    says(n, "GET k", B(1, "x"));
}

static void malformed_parts_are_refused(void **state) {
    (void)state;
    const struct bytes bodies[] = {
        BODY("\x06\x01\x01x"), BODY("\x14\x01\x01x"), BODY("\xff\x01\x01x"), /* unknown types */
        BODY("\x00\x82\0\0\0\0\0\0\0\x01x"), BODY("\x00\xc4"), BODY("\x01\xc1\x01x"), /* unknown kinds of lengths */
        BODY("\x00\xc3\x03\x01\x00x\x00"),         /* compressed: a byte to copy is missing */
        BODY("\x00\xc3\x05\x01\x03wxyz"),          /* more is copied than promised */
        BODY("\x00\xc3\x04\x04\x00x\x20\x01"),     /* a repeat from before the beginning */
        BODY("\x00\xc3\x03\x04\x00x\x20"),         /* half a repeat */
        BODY("\x00\xc3\x05\x02\x00x\xe0\xff\x00"), /* more is repeated than promised */
        BODY("\x0b\x0b\x03\0\0\0\x01\0\0\0xyz"), BODY("\x0b\x0b\x02\0\0\0\x01\0\0\0xyz"), /* intsets with three bytes */
        BODY("\x03\x01\x01x\xfd"), BODY("\x03\x01\x01x\x01y"),                            /* scores that are no numbers */
        BODY("\x12\x02\x01\x01x\x03\x02yz"),                                              /* an unknown kind of part of a list */
        BODY("\x02\x03\x01x\x01y\x01x"), BODY("\x04\x02\x01x\x01y\x01x\x01z"),            /* a name twice */
        BODY("\xc8\x30\x01\x01x\x01y"), BODY("\xc8\x05\x01\x01x"),    /* RDB_TYPE_ELEMENTS with the kinds of a stream and a set, */
        BODY("\xc8\x42\x80\x01\x01x"), BODY("\xc8\x44\x10\x01\x01x"), /* an unknown kind, and one beyond KIND_MASK */
    };
    for (size_t i = 0; i < sizeof bodies / sizeof *bodies; i++) restores("k", bodies[i], BAD_DATA);
    restores_compact(ZIPLIST, BODY("\0\x01x\0\xc1"), BAD_DATA);
    restores_compact(ZIPLIST, BODY("\0\x01x\0\xff"), BAD_DATA);
    restores_compact(LISTPACK, BODY("\x01\x01\xf5\x01"), BAD_DATA);
    restores_compact(LISTPACK, BODY("\x01\x01\xff"), BAD_DATA);
    restores_compact("\x10", 6, BODY("\x01\x01"), BAD_DATA);          /* a field without a value */
    restores_compact("\x11", 6, BODY("\x01\x01\x81x\x02"), BAD_DATA); /* the score x */
    says(n, "DBSIZE", ":0\r\n");
}

/* Appends a stream with one listpack at the id 5-0. `parts` are words of up to 63 bytes; rdb_stream.c says what they mean. */
static void put_stream(struct buf *body, uint8_t type, const char *parts, struct bytes rest) {
    struct buf pack = {0};
    buf_put_str(&pack, "header");
    for (int len; (len = (int)strcspn(parts, " ")); parts += len + (parts[len] == ' ')) buf_printf(&pack, "%c%.*s%c", 0x80 | len, len, parts, len + 1);
    buf_put_byte(&pack, 0xff);
    buf_put_byte(body, type);
    buf_put_bytes(body, BODY("\x01\x10\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0\0"));
    rdb_put_text(body, buf_bytes(&pack));
    buf_put_bytes(body, rest);
    buf_fini(&pack);
}

static void restores_stream(uint8_t type, const char *parts, struct bytes rest, bool good) {
    struct buf body = {0};
    put_stream(&body, type, parts, rest);
    if (good) only_whole(buf_bytes(&body));
    else restores("k", buf_bytes(&body), BAD_DATA);
    buf_fini(&body);
}

enum { OLD_STREAM = 15, STREAM = 19 };
#define FIRST_ENTRY "2 0 1 f 0 " "2 0 1 v 4 "        /* 5-1 with the common field f */
#define ENTRIES FIRST_ENTRY "0 0 2 1 g w 6"          /* and 5-2 */
#define FACTS "\x02" "\x05\x09" "\x05\x01" "\0\0\x02" /* length, last id, first id, greatest removed id, entries ever added */

static void a_stream_must_agree_with_itself(void **state) {
    (void)state;
    const char *malformed[] = {FIRST_ENTRY, FIRST_ENTRY "0 0 2 1 g w", FIRST_ENTRY "0 0 2 9 g w 6", FIRST_ENTRY "0 0 2 0 4", FIRST_ENTRY "0 x 2 1 g w 6",
                               FIRST_ENTRY "2 0 1 w 4", FIRST_ENTRY "2 0 0 w 4", FIRST_ENTRY "2 0 10 w 4", "2 0 -1 f 0", ""};
    for (size_t i = 0; i < sizeof malformed / sizeof *malformed; i++) restores_stream(STREAM, malformed[i], BODY(FACTS "\0"), false);
    restores_stream(STREAM, ENTRIES, BODY("\x02\x05\x09\x05\x01\0\0\x01\0"), false);     /* fewer were added than there are */
    restores_stream(STREAM, FIRST_ENTRY, BODY("\x01\x05\x00\x05\x01\0\0\x01\0"), false); /* the only entry is beyond the last id */
    restores_stream(STREAM, ENTRIES, BODY(FACTS "\0"), true);
    says(n, "XRANGE k - +", "*2\r\n*2\r\n" B(3, "5-1") "*2\r\n" B(1, "f") B(1, "v") "*2\r\n" B(3, "5-2") "*2\r\n" B(1, "g") B(1, "w"));
    move("k", "copy");
    says(n, "XADD copy 5-* f v", B(4, "5-10"));
}

#define ID(number) "\0\0\0\0\0\0\0\x05\0\0\0\0\0\0\0" number
#define TIME "\x39\x42\x0f\0\0\0\0\0" /* 7 ms ago */
#define GROUP "\x01g\x05\x02\x02"     /* name, last id, entries read */
#define PENDING(first, second) "\x02" ID(first) TIME "\x03" ID(second) TIME "\x04"
#define OWNS(name, number) name TIME "\x01" ID(number)

static void each_pending_entry_must_have_one_consumer(void **state) {
    (void)state;
    const struct bytes malformed[] = {
        BODY(FACTS "\x01" GROUP PENDING("\1", "\2") "\x01" OWNS("\1x", "\1")),
        BODY(FACTS "\x01" GROUP PENDING("\1", "\2") "\x02" OWNS("\1x", "\1") OWNS("\1y", "\1")),
        BODY(FACTS "\x01" GROUP PENDING("\1", "\2") "\x02" OWNS("\1x", "\1") OWNS("\1y", "\3")),
        BODY(FACTS "\x01" GROUP PENDING("\2", "\1") "\x02" OWNS("\1x", "\1") OWNS("\1y", "\2")),
        BODY(FACTS "\x02" GROUP "\0\0" GROUP "\0\0"),
    };
    const char *pending = "*2\r\n*4\r\n" B(3, "5-1") B(1, "y") ":7\r\n:3\r\n*4\r\n" B(3, "5-2") B(0, "") ":7\r\n:4\r\n";
    for (size_t i = 0; i < sizeof malformed / sizeof *malformed; i++) restores_stream(STREAM, ENTRIES, malformed[i], false);
    restores_stream(STREAM, ENTRIES, BODY(FACTS "\x01" GROUP PENDING("\1", "\2") "\x02" OWNS("\0", "\2") OWNS("\1y", "\1")), true);
    says(n, "XPENDING k g - + 9", pending);
    restores_stream(OLD_STREAM, ENTRIES, BODY("\x02\x05\x09" "\x01\x01g\x05\x02" PENDING("\1", "\2") "\x02" OWNS("\0", "\2") OWNS("\1y", "\1")), true);
    move("k", "copy");
    says(n, "XPENDING copy g - + 9", pending);
}

/* All entries share the name of their field, which has 20,000 bytes. An entry takes 10 bytes of the dump. */
static void a_small_dump_cannot_take_much_memory(void **state) {
    (void)state;
    struct buf pack = {0}, body = {0};
    buf_put_bytes(&pack, BODY("header\0\1\0\1\1\1\xf0\x20\x4e\0\0"));
    buf_printf(&pack, "%20000s", "");
    buf_put_bytes(&pack, BODY("\x01\x9c\xa5\0\1"));
    for (int i = 1; i <= 2560; i++) buf_put(&pack, (uint8_t[]){2, 1, (uint8_t)(i / 128), 1, (uint8_t)(i % 128), 1, 0, 1, 4, 1}, 10);
    buf_put_byte(&pack, 0xff);
    buf_put_bytes(&body, BODY("\x0f\x01\x10" ID("\0")));
    rdb_put_text(&body, buf_bytes(&pack));
    buf_put_bytes(&body, BODY("\x4a\x00" "\x3f\0" "\0")); /* 2560 entries, the last id, no groups */
    restores("k", buf_bytes(&body), BAD_DATA);
    buf_fini(&pack);
    buf_fini(&body);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        ON_A_NODE(dumps_are_those_of_redis),
        ON_A_NODE(every_type_comes_back),
        ON_A_NODE(long_lists_and_streams_come_back),
        ON_A_NODE(compact_forms_are_read),
        ON_A_NODE(bad_dumps_are_refused),
        ON_A_NODE(a_time_that_is_over_removes_the_key),
        ON_A_NODE(each_kind_of_entry_of_the_old_forms_is_read),
        ON_A_NODE(malformed_parts_are_refused),
        ON_A_NODE(a_stream_must_agree_with_itself),
        ON_A_NODE(each_pending_entry_must_have_one_consumer),
        ON_A_NODE(a_small_dump_cannot_take_much_memory),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
