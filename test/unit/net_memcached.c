/* A memcached client without a socket: exact limits and times, requests that arrive in pieces, stats, and what differs from memcached. */
#include "lattice/values/format.h"
#include "net/frontend/memcached/client.h"
#include "test/unit/captured_log.h"
#include "test/unit/net_talk.h"

#define BAD_FORMAT "CLIENT_ERROR bad command line format;"
#define TOO_LARGE "SERVER_ERROR object too large for cache;"

static void *client; /* it uses the session of c */
static size_t piece_bytes;

static void reconnect(bool local) {
    memcached_protocol.close(client);
    go(&c);
    come(&c, &p->worker, 3);
    c.session->local = local;
    client = memcached_protocol.open(c.session);
}

static int begin(void **state) {
    begin_talk(state);
    client = memcached_protocol.open(c.session);
    piece_bytes = SIZE_MAX;
    return 0;
}

static int end(void **state) {
    memcached_protocol.close(client);
    return end_talk(state);
}

#define WITH_CLIENT(test) cmocka_unit_test_setup_teardown(test, begin, end)

/* The protocol gets a copy without room around it, so that the address sanitizer sees each byte that is read too much. */
static void arrive(const uint8_t *piece, size_t len) {
    buf_put(&c.query, piece, len);
    void *copy = memcpy(mem_alloc(c.query.len), c.query.data, c.query.len);
    struct bytes left = bytes_of(copy, c.query.len);
    if (!memcached_protocol.data(client, &left, &c.out)) buf_put_str(&c.out, "(closed)");
    buf_drop_front(&c.query, c.query.len - left.len);
    mem_free(copy);
}

/* A semicolon stands for a line end. */
static const char *asks(const char *lines, const char *want) {
    struct buf sent = {0};
    for (const char *at = lines; *at; at++) buf_put_bytes(&sent, *at == ';' ? bytes_str("\r\n") : bytes_of(at, 1));
    for (size_t at = 0; at < sent.len; at += piece_bytes) arrive(sent.data + at, sent.len - at < piece_bytes ? sent.len - at : piece_bytes);
    buf_fini(&sent);
    buf_put_byte(&c.out, 0);
    for (char *at = (char *)c.out.data; (at = strstr(at, "\r\n")); *at = ';') memmove(at, at + 1, strlen(at));
    c.out.len = 0;
    expect(lines, (char *)c.out.data, want);
    return (char *)c.out.data;
}

static unsigned long long version_of(const char *key) { return strtoull(asks(text_of("mg %s c;", key), "HD c...") + 4, NULL, 10); }

static void requests_may_arrive_in_pieces(void **state) {
    (void)state;
    set(p, "memcached-max-item-size", "1024");
    for (piece_bytes = 1; piece_bytes < 3000; piece_bytes *= 7) {
        asks("set k 7 0 1;b;append k 0 0 1 noreply;c;prepend k 0 0 1;a;get x k  k\n\n", "STORED;STORED;VALUE k 7 3;abc;VALUE k 7 3;abc;END;ERROR;");
        asks(text_of("add k 0 0 965;%s;mg k s;ms k 965;%s;mg k s;", zeros(965), zeros(965)), TOO_LARGE "HD s3;" TOO_LARGE "EN;");
        asks("set k 0 0 1;x..ms k 1 !;x;mn;", "CLIENT_ERROR bad data chunk;CLIENT_ERROR invalid flag;MN;");
    }
    assert_int_equal(p->host.total_error_replies, 5 * 5);
    asks(text_of("set k 0 0 964;%s;append k 0 0 1;x;set k 1 0 961;%s;", zeros(964), zeros(961)), "STORED;NOT_STORED;" TOO_LARGE);
    asks(text_of("ms k 961 F1;%s;ms k 961;%s;ms k 960 F1;%s;", zeros(961), zeros(961), zeros(960)), TOO_LARGE "HD;HD;");
    struct buf keys = {0}, lines = {0};
    for (int i = 0; i < 700; i++) buf_printf(&keys, " %d", i), buf_printf(&lines, "mg key:%d q;", i);
    asks(text_of("gats 0%.*s k;%.*smn;quit;mn;", (int)keys.len, keys.data, (int)lines.len, lines.data), "VALUE k 1 960 ...0;END;MN;(closed)");
    buf_fini(&keys);
    buf_fini(&lines);
}

static void lines_and_numbers_have_exact_limits(void **state) {
    (void)state;
    asks(text_of("get %s;get %s;mg %s;mg %s;", zeros(250), zeros(251), zeros(250), zeros(251)), "END;" BAD_FORMAT "EN;" BAD_FORMAT);
    asks(text_of("mg k O%s;mg k O%s;", zeros(31), zeros(32)), "EN O0...0;CLIENT_ERROR opaque token too long;");
    asks("ms k 0 F4294967295 T4294967295;;mg k f;mg k F4294967296;mg k T4294967296;",
         "HD;HD f4294967295;" BAD_FORMAT "CLIENT_ERROR bad token in command line format;");
    asks("mg x v c f t k s u R1 C1 F1 J1 D1 MS I O P L;mg x v c f t k s u R1 C1 F1 J1 D1 MS I O P L q;", "EN kx O;CLIENT_ERROR options flags are too long;");
    asks("mg x 1 2 3 4 5 6 7 8 9 1 2 3 4 5 6 7 8 9 1 2 3 4 5 6 7 8 9 1 2 3 4 5 6 7 8 9;", "CLIENT_ERROR options flags are too long;");
    asks("mg k MSS;md k v v;",
         "CLIENT_ERROR incorrect length for M token;CLIENT_ERROR invalid or duplicate flag;");
    asks("ms k 0 MX;;ma k MX;mg ! b;", "CLIENT_ERROR invalid mode for ms M token;CLIENT_ERROR invalid mode for ma M token;CLIENT_ERROR error decoding key;");
    asks("delete noreply;delete k 0 noreply;delete k 0;delete k 1;ms k;get;", "NOT_FOUND;NOT_FOUND;CLIENT_ERROR bad ... [noreply];" BAD_FORMAT "ERROR;");
    asks("ms n 6;  +19 ;incr n 1;decr n 21;incr n 18446744073709551616;", "HD;20;0;CLIENT_ERROR invalid numeric delta argument;");
    asks("incr n 9223372036854775807;incr n 1;mg n v;", "9223372036854775807;9223372036854775808;VA 19;9223372036854775808;");
    asks("set k 4294967295 0 0;;ms YWJjZGVm 0 b k;;", "STORED;HD kYWJjZGVm b;");
    asks("ms n 2;1x;incr n 1;incr x 1;", "HD;CLIENT_ERROR cannot increment or decrement non-numeric value;NOT_FOUND;");
    asks("set k 0 0 2147483646;set k 0 0 2147483645;", BAD_FORMAT TOO_LARGE);
    reconnect(true);
    asks(text_of("%s\n%s\nmn;", zeros(2048), zeros(2049)), "ERROR;CLIENT_ERROR line is too long;(closed)");
    reconnect(true);
    asks("GET / HTTP/1.1;mn;", "ERROR HTTP is not spoken here;(closed)");
    reconnect(true);
    asks("mn;\x80\x0b;", "MN;ERROR;"); /* only the first byte chooses the protocol */
    reconnect(true);
    arrive((const uint8_t[25]){0x80, 0x0a, [15] = 7, [24] = 'g'}, 25);
    assert_memory_equal(c.out.data, ((uint8_t[24]){0x81, 0x0a, [15] = 7}), 24);
    assert_int_equal(c.out.len, 24 + strlen("(closed)"));
    assert_int_equal(p->host.protocol_errors, 3);
}

static void clients_on_other_machines_need_a_password(void **state) {
    (void)state;
    reconnect(false);
    asks("get k;set k 0 0 3;me ;", "CLIENT_ERROR unauthenticated;CLIENT_ERROR authentication failure;");
    set(p, "requirepass", "pw");
    asks(text_of("set k 0 0 16384;%s;", zeros(16384)), "CLIENT_ERROR bad authentication token format;");
    asks(text_of("set k 0 0 16385;%s;set k 0 0 5;me pw;get k;", zeros(16385)), "CLIENT_ERROR unauthenticated;STORED;END;");
    assert_int_equal(p->host.acl_access_denied_auth, 1);
    reconnect(true);
    asks("mn;", "CLIENT_ERROR unauthenticated;");
    set(p, "requirepass", "");
    asks("mn;", "MN;");
    p->host.loading = true;
    asks("get a b;mn;", "SERVER_ERROR LOADING anneal is loading the dataset in memory;MN;");
    p->host.loading = false;
    asks("get a b;", "END;");
}

static void times_are_exact(void **state) {
    (void)state;
    mono_us = INT64_C(3000000) * 1000000;
    asks("ms k 0 T2592000;;mg k t;ms k 0 T3000005;;mg k t T7;mg k T9 t;mg k T3000000 t;mg k;", "HD;HD t2592000;HD;HD t5;HD t9;HD t0;EN;");
    asks("ms l 0 T3000000;;", "HD;");
    talk(&a, "DBSIZE", ":0");
    asks("ms k 1;v;mg k t;touch k 2;gat 3 k;me x;", "HD;HD t-1;TOUCHED;VALUE k 0 1;v;END;EN;");
    mono_us += 2999000;
    asks("me aw== b;", text_of("ME aw== exp=1 cas=%llu size=%s la=0 fetch=no;", version_of("k"), answer(&a, "MEMORY USAGE k") + 1));
    for (int i = 0; i < 60; i++) asks(text_of("ms %d 0 q;;", i), "");
    asks("touch k 0;flush_all 1;flush_all 2 noreply;", "TOUCHED;OK;");
    for (int ms = 1999; ms <= 2000; ms++) {
        mono_us += ms == 1999 ? 1999000 : 1000;
        worker_expire(&p->worker);
        talk(&a, "DBSIZE", ms == 1999 ? ":61" : ":0");
    }
    mono_us += 1000;
    asks("ms k 0 T5;;ms k 0;;", "HD;HD;");
    worker_expire(&p->worker);
    asks("mg k t;gats 4 k;mg aw== b k t;gets k;mg k t;", "HD t-1;VALUE ...END;HD kaw== b t4;VALUE ...END;HD t4;");
    asks("ms k 0;;flush_all 3000005;mg k;ms k 0;;flush_all 0;mg k;flush_all x;", "HD;OK;EN;HD;OK;EN;CLIENT_ERROR invalid exptime argument;");
}

static void leases_and_stale_values(void **state) {
    (void)state;
    asks("mg k N9 t;mg k T20;mg k t;get k;add k 0 0 0;;md k I;mg k;md k I;", "HD t9 W;HD Z;HD t20 Z;VALUE k 0 0;;END;NOT_STORED;HD;EN;NF;");
    asks("mg l N9;", "HD W;");
    asks(text_of("ms l 0 C%llu;;", version_of("l")), "HD;");
    for (int i = 0; i < 4; i++) { /* each invalidation gives a greater version */
        unsigned long long before = version_of("l");
        asks("md l I;", "HD;");
        assert_true(version_of("l") > before);
    }
    asks("ms k 1 T100;a;md k I T50;mg k t;mg k;", "HD;HD;HD t50 X W;HD Z X;");
    asks("ms k 1 C1 I F5;b;mg k v f t;", "HD;VA 1 f5 t50 Z X;b;");
    mono_us += 30001000;
    asks("mg k;append k 0 0 1;c;mg k u v f;", "HD X W;STORED;VA 2 f5;bc;");
    asks("ms k 1 C1 I;d;mg k;", "HD;HD X W;");
    asks(text_of("ms k 1 C%llu I c;e;md k C1;md x C1;cas k 0 0 1 %llu;f;", version_of("k") + 1, version_of("k")), "EX c0;EX;NF;STORED;");
    unsigned long long told = strtoull(asks("ms k 0 c;;", "HD c...") + 4, NULL, 10);
    asks("gets k;md k q;md k k;", text_of("VALUE k 0 0 %llu;;END;NF kk;", told));
    asks("ma n;ma n N-1;ma n N9 J5 v t q;ma n MD D2 T7 q;ma n C1;ma n v t;", "NF;NS;VA 1 t9;5;EX;VA 1 t7;4;");
    talk(&a, "SADD s m; DECR minus; CONFIG SET final-deletes 'f 9'", ":1 :-1 +OK");
    asks("mg s N9;md s I;add s 0 0 0;;replace s 0 0 0;;md s;incr minus 2;", "EN;NF;NOT_STORED;NOT_STORED;HD;2;");
    asks("delete f;ms f 0;;ms f 0 C1;;mg f N9;", "NOT_FOUND;NS;NF;EN;");
}

/* memcached 1.6.18, which the replies are compared with, has none of these flags. */
static void items_can_be_created_by_append_and_emptied(void **state) {
    (void)state;
    asks("ms k 1 MA s;a;ms k 1 MA N9 T5 F3 s;a;ms k 2 MP N99 F4 s;bc;mg k v t f;", "NS s1;HD s1;HD s3;VA 3 t9 f3;bca;");
    asks("md k x C1;md k x;mg k v t f;md k x I T7 F2 q;mg k s t f;md k x T-1;mg k;md k x;", "EX;HD;VA 0 t-1 f0;;HD s0 t7 f2 X W;HD;EN;NF;");
    talk(&a, "SADD s m", ":1");
    asks("ms s 1 MA N9;a;md s x;ms k 1 MR N9;a;", "NS;NF;NS;");
    talk(&a, "SCARD s", ":1");
}

static void a_chosen_cas_holds_until_the_item_changes(void **state) {
    (void)state;
    asks("ms k 1 E5 c T9;1;gets k;touch k 8;mg k c t;ms k 1 C4;2;ms k 1 C5 E6 F3;2;mg k c f E9;", "HD c5;VALUE k 0 1 5;1;END;TOUCHED;HD c5 t8;EX;HD;HD c6 f3;");
    asks("ma k C6 E7 c v;ma k C6 E8;ms k 1 MA E8 c;0;md k I C8 E9;mg k c;", "VA 1 c7;3;EX;HD c8;HD;HD c9 X W;");
    asks("ms k 1 C3 I E10;4;mg k c;ms k 1 C11 I;5;md k x E12;mg k c s;", "HD;HD c10 Z X;EX;HD;HD c12 s0;");
    asks("mg l N9 E20 c;mg l N9 E21 c;cas l 0 0 1 20;x;ma n N9 E30 c;ms n 0 Ex;;", "HD c20 W;HD c20 Z;STORED;HD c30;CLIENT_ERROR bad token...;");
    static const char *const changes[] = {"INCR k", "APPEND k 1", "SET k 1", "STALE k", "INCRBYFLOAT k 1.5"};
    for (size_t i = 0; i < sizeof changes / sizeof *changes; i++) {
        asks("ms k 1 E5;1;", "HD;");
        answer(&a, changes[i]);
        asks("md k C5;", "EX;");
    }
}

static void flags_tell_whether_and_when_an_item_was_read(void **state) {
    (void)state;
    asks("mg k h;add k 0 0 1;1;", "EN;STORED;");
    mono_us += 5500000;
    asks("mg k u h l;me k;md k C1;ma k C1;mg k l h;mg k h l;", "HD h0 l5;ME k ... la=5 fetch=no;EX;EX;HD l5 h0;HD h1 l0;");
    mono_us += 3000000;
    asks("mg k u h l;incr k 1;mg k u h l;append k 0 0 1;0;incr k 1;add k 0 0 0;;mg k u h;", "HD h1 l3;2;HD h1 l0;STORED;21;NOT_STORED;HD h0;");
    talk(&a, "GET k", "21");
    asks("mg k h;ms k 0;;mg k h;mg l N9 h l;mg l h;", "HD h1;HD;HD h0;HD h0 l0 W;HD h1 Z;");
}

/* Requests that write wait for a pause, and those that read the old value wait for an evicted one. */
static void the_flags_decide_what_kind_of_command_it_is(void **state) {
    (void)state;
    static const char *const rows[][2] = {{"mg k;", "mg"}, {"mg k T1;", "mg_write"}, {"ms k 0 MS;;", "ms"}, {"ms k 0 MA;;", "ms_read"},
                                          {"ms k 0 C1;;", "ms_read"}, {"md k;", "md"}, {"md k I;", "md_read"}, {"md k x;", "md_read"}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        asks(rows[i][0], "...");
        talk(&a, "CLIENT LIST ID 3", text_of("... cmd=memcached|%s ...", rows[i][1]));
    }
}

static void stats_count_since_their_reset(void **state) {
    (void)state;
    asks("get k;stats reset;flush_all;ms k 0;;add l 0 0 0;;cas l 0 0 0 1;;touch k 0;gats 0 x;mg k;mg x u;",
         "END;RESET;OK;HD;STORED;EXISTS;TOUCHED;END;HD;EN;");
    asks("stats;", "...;STAT version 1.6...;STAT time 1;STAT curr_items 2;STAT cmd_get 3;STAT cmd_set 3;STAT cmd_touch 2;STAT cmd_flush 1;"
                   "STAT total_items 2;STAT cas_badval 1;STAT cas_hits 0;...STAT touch_hits 1;STAT touch_misses 1;END;");
    asks("stats;", "STAT ...;STAT curr_connections 3;...STAT get_hits 1;STAT get_misses 2;...");
    assert_int_equal(lanes_sum(&p->host.commands), 12);
    asks("stats settings;", "STAT maxbytes 0;STAT maxconns ...;STAT item_size_max 1048576;STAT idle_timeout 0;END;");
    asks("stats items;stats slabs;stats x;verbosity 1;", "STAT items:1:number 2;END;END;ERROR;OK;");
    talk(&a, "CONFIG GET loglevel", "[loglevel verbose]");
    capture_log(LOG_WARNING);
    asks("verbosity 2;", "OK;");
    log_line(LOG_DEBUG, "a line");
    assert_string_equal(logged(), ". a line\n");
}

static void a_read_with_the_flag_u_is_no_use(void **state) {
    (void)state;
    talk(&a, "SET k v; CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lfu", "+OK +OK");
    worker_expire(&p->worker);
    talk(&a, "SET l v; OBJECT FREQ l", "+OK :...");
    struct key_ref ref;
    struct shard *shard = p->node->shards[node_locate(p->node, bytes_str("k"), &ref)];
    for (int used = 0; used < 2; used++) {
        asks(used ? "mg k;mg k;mg k;" : "mg k u;mg k u;me k;", "HD;HD;...");
        shard_lock(shard);
        int uses = shard_key_uses(shard, shard_peek(shard, ref, 1000));
        shard_unlock(shard);
        assert_int_equal(uses > 0, used);
    }
}

static void an_exptime_in_the_past_is_a_final_delete(void **state) {
    (void)state;
    static const struct {
        const char *command, *rest;
        bool if_here, if_unknown; /* whether it is final */
    } rows[] = {{"delete", "", true, true},        {"md", "", true, true},          {"set", " 0 -1 1;w", true, true},
                {"ms", " 1 T-1;w", true, true},    {"touch", " -1", true, true},    {"gat -1", "", true, true},
                {"gats -1", "", true, true},       {"mg", " T-1", true, true},      {"replace", " 0 -1 1;w", true, false},
                {"md", " I T-1", true, false},     {"ma", " T-1", true, false},     {"add", " 0 -1 1;w", false, false},
                {"append", " 0 -1 1;w", false, false}, {"touch", " 5", false, false}, {"md", " I", false, false}};
    talk(&a, "CONFIG SET final-deletes 'f 9' memcached-max-item-size 1kb", "+OK");
    for (size_t i = 0; i < 2 * sizeof rows / sizeof *rows; i++) {
        bool here = i % 2, final = here ? rows[i / 2].if_here : rows[i / 2].if_unknown;
        if (here) asks(text_of("set f%zu 0 0 1;1;", i), "STORED;");
        assert_null(strstr(asks(text_of("%s f%zu%s;", rows[i / 2].command, i, rows[i / 2].rest), "..."), "ERROR"));
        asks(text_of("set f%zu 0 0 1;2;", i), final ? "NOT_STORED;" : "STORED;");
    }
    asks(text_of("set f 0 0 1;1;set f 0 0 2000;%s;get f;set f 0 0 1;2;", zeros(2000)), "STORED;" TOO_LARGE "END;STORED;");
}

int main(void) {
    const struct CMUnitTest tests[] = {
        WITH_CLIENT(requests_may_arrive_in_pieces),
        WITH_CLIENT(lines_and_numbers_have_exact_limits),
        WITH_CLIENT(clients_on_other_machines_need_a_password),
        WITH_CLIENT(times_are_exact),
        WITH_CLIENT(an_exptime_in_the_past_is_a_final_delete),
        WITH_CLIENT(leases_and_stale_values),
        WITH_CLIENT(items_can_be_created_by_append_and_emptied),
        WITH_CLIENT(a_chosen_cas_holds_until_the_item_changes),
        WITH_CLIENT(flags_tell_whether_and_when_an_item_was_read),
        WITH_CLIENT(the_flags_decide_what_kind_of_command_it_is),
        WITH_CLIENT(stats_count_since_their_reset),
        WITH_CLIENT(a_read_with_the_flag_u_is_no_use),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
