/* The facts that groups have in common: the laws of their join, and what clients see when groups have exchanged them. */
#include "net/groups/global_facts.h"
#include "test/unit/net_place.h"
#include "test/unit/net_tell.h"
#include "test/unit/notes.h"

#define OK "+OK\r\n"
#define NIL "$-1\r\n"
#define LOAD(name, word)                                                                                                                   \
    "FUNCTION LOAD REPLACE \"#!lua name=" name "\\nredis.register_function('" name "', function() return '" word "' end)\"\r\n"
#define SHA_OF_ONE "e0e1f9fabfc9d4800c877a703b823ac0578ff8db" /* "return 1" */

/* A node with a client. The test plays the network. */
struct site {
    struct place_to_be *place;
    struct node *node;
    struct client client;
    struct sums sums;
};

static const char *next_group;

static void configure(struct node_config *node, struct config *options) {
    struct buf error = {0};
    node->gossip.group = next_group;
    assert_int_equal(config_load_text(options, "test", bytes_str("acl-replicate yes\n"), &error), STATUS_OK);
}

static struct site *open_in(const char *group) {
    struct site *s = mem_zero(1, sizeof *s);
    next_group = group;
    before_place_opens = configure;
    place_number++;
    s->place = open_place("");
    s->node = s->place->node;
    s->client = connect(s->place);
    return s;
}

static struct site *open_site(void) { return open_in("b"); }

static void close_site(struct site *s) {
    hang_up(&s->client);
    close_place(s->place);
    mem_free(s);
}

static void sum_up(struct site *s) {
    for (enum fact_set_kind kind = 0; kind < FACT_SETS; kind++) assert_true(facts_sum_set(s->node, kind, false, &s->sums));
    facts_sum_purges(s->node, &s->sums);
}

static size_t join(struct site *s, struct bytes facts) {
    size_t news_bytes = 0;
    assert_true(facts_join(s->node, facts, &news_bytes));
    return news_bytes;
}

/* `to` gets the buckets that differ. Returns the bytes that were news. */
static size_t carry(struct site *from, struct site *to) {
    bool wanted[FACTS_BUCKETS];
    size_t news_bytes = 0;
    sum_up(from);
    sum_up(to);
    for (size_t i = 0; i < FACTS_BUCKETS; i++) wanted[i] = from->sums.of[i] != to->sums.of[i];
    for (size_t next = 0; next < FACTS_BUCKETS;) {
        struct buf facts = {0};
        facts_pack_floor(from->node, &facts);
        assert_true(facts_pack_buckets(from->node, &from->sums, wanted, &next, &facts));
        news_bytes += join(to, buf_bytes(&facts));
        buf_fini(&facts);
    }
    accounts_follow_cluster(&to->place->host, true);
    return news_bytes;
}

static void exchange(struct site *a, struct site *b) {
    carry(a, b);
    carry(b, a);
}

/* Inside a group. */
static void replicate(struct site *a, struct site *b) {
    struct site *both[] = {a, b};
    for (int i = 0; i < 2; i++) {
        struct node *to = both[!i]->node;
        tell_at(both[i]->node, to, mono_us / 1000);
        atomic_fetch_add(&to->code.changes, 1);
        shard_lock(to->shards[to->databases.shard]);
        databases_look(to, to->databases.shard);
        shard_unlock(to->shards[to->databases.shard]);
    }
}

static void assert_same(struct site *a, struct site *b) {
    sum_up(a);
    sum_up(b);
    assert_memory_equal(a->sums.of, b->sums.of, sizeof a->sums.of);
    assert_int_equal(purges_floor(&a->node->purges), purges_floor(&b->node->purges));
}

static void run(struct site *s, const char *lines) {
    mono_us += 1000;
    assert_true(send(&s->client, lines));
    assert_int_not_equal(s->client.out.len, 0);
    assert_int_not_equal(*s->client.out.data, '-');
    s->client.out.len = 0;
}

static bool replies_with(struct site *s, const char *lines, const char *part) {
    assert_true(send(&s->client, lines));
    buf_put_byte(&s->client.out, 0);
    s->client.out.len = 0;
    return strstr((char *)s->client.out.data, part);
}

/* -------------------------------------------------------------------- laws */

static const struct {
    const char *name;
    int floor; /* its index; -1: it is a floor, or has none */
} NAMES[] = {{"S", -1},
             {"L", -1},
             {"U1AAAAann", -1},
             {"p", -1},
             {"sone", 0},
             {"stwo", 0},
             {"lone", 1},
             {"u1AAAAxxxxann", 2},
             {"u1AAAAyyyyann", 2},
             {"u1BBBBxxxxann", -1},
             {"p\1tag-one.", 3},
             {"p\1tag-two.", 3},
             {FACT_ORDER, -1}};
enum { NAME_COUNT = sizeof NAMES / sizeof *NAMES, FACTS = 24 };

static struct fact any_fact(struct rng *rng, size_t name) {
    struct fact fact = {.name = bytes_str(NAMES[name].name), .clock = 1 + rng_below(rng, name < 4 ? 4 : 7)};
    uint8_t letter = *fact.name.data;
    fact.is_there = letter == 'o' || letter == 'u' || ((letter == 's' || letter == 'l') && rng_percent(rng, 70));
    if (fact.is_there) fact.text = bytes_str(rng_percent(rng, 50) ? "x" : "y");
    return fact;
}

static void join_one(struct site *s, const struct fact *fact) {
    struct buf packed = {0};
    fact_pack(&packed, fact);
    join(s, buf_bytes(&packed));
    buf_fini(&packed);
}

/* The model: of each name the latest fact, unless its floor is as late. */
static void assert_clocks(struct site *s, const uint64_t latest[NAME_COUNT]) {
    bool all[FACTS_BUCKETS];
    uint64_t found[NAME_COUNT] = {0};
    struct buf facts = {0};
    size_t next = 0;
    memset(all, true, sizeof all);
    facts_pack_floor(s->node, &facts);
    assert_true(facts_pack_buckets(s->node, &s->sums, all, &next, &facts));
    for (struct unpacker u = {buf_bytes(&facts), false}; unpack_more(&u);) {
        struct fact fact = fact_unpack(&u);
        for (size_t i = 0; i < NAME_COUNT; i++) found[i] += bytes_equal(fact.name, bytes_str(NAMES[i].name)) ? fact.clock : 0;
    }
    for (size_t i = 0; i < NAME_COUNT; i++)
        assert_int_equal(found[i], NAMES[i].floor >= 0 && latest[i] <= latest[NAMES[i].floor] ? 0 : latest[i]);
    buf_fini(&facts);
}

static void the_join_is_idempotent_commutative_and_associative(void **state) {
    (void)state;
    for (uint64_t seed = 0; seed < 60; seed++) {
        struct site *forwards = open_site(), *backwards = open_site(), *halves[] = {open_site(), open_site()};
        struct fact facts[FACTS];
        uint64_t latest[NAME_COUNT] = {0};
        struct rng rng;
        rng_seed(&rng, seed);
        for (size_t i = 0; i < FACTS; i++) {
            size_t name = rng_below(&rng, NAME_COUNT);
            facts[i] = any_fact(&rng, name);
            latest[name] = later_clock(latest[name], facts[i].clock);
        }
        for (size_t i = 0; i < FACTS; i++) {
            join_one(forwards, &facts[i]);
            join_one(backwards, &facts[FACTS - 1 - i]);
            join_one(backwards, &facts[rng_below(&rng, FACTS)]);
            join_one(halves[i % 2], &facts[i]);
        }
        exchange(halves[0], halves[1]);
        assert_same(forwards, backwards);
        assert_clocks(forwards, latest);
        uint64_t writes = node_write_count(forwards->node);
        for (size_t i = 0; i < FACTS; i++) join_one(forwards, &facts[i]);
        assert_int_equal(node_write_count(forwards->node), writes);
        for (int i = 0; i < 2; i++) {
            assert_same(forwards, halves[i]);
            close_site(halves[i]);
        }
        close_site(forwards);
        close_site(backwards);
    }
}

static void facts_that_are_malformed_or_of_the_map_are_left_out(void **state) {
    (void)state;
    struct site *s = open_site();
    static const char *const names[] = {"", "gmap", "c", "cS", "f", "u1short", "U1", "pshort", "p\2tag-one.", "Sx", "oo"};
    for (size_t i = 0; i < 2 * sizeof names / sizeof *names; i++)
        join_one(s, &(struct fact){.name = bytes_str(names[i / 2]), .clock = 5, .is_there = i % 2});
    join_one(s, &(struct fact){.name = bytes_str("S"), .clock = UINT64_MAX});
    join_one(s, &(struct fact){.name = bytes_str("sone"), .is_there = true});
    struct buf packed = {0};
    fact_pack(&packed, &(struct fact){bytes_str("sone"), bytes_str("text"), 5, true});
    for (size_t len = 0; len < packed.len; len++) assert_int_equal(join(s, bytes_of(packed.data, len)), 0);
    assert_int_equal(node_write_count(s->node), 0);
    assert_int_equal(join(s, buf_bytes(&packed)), packed.len);
    buf_fini(&packed);
    close_site(s);
}

/* ----------------------------------------------------------------- stories */

static struct site *a, *a2, *b; /* a and a2 are one group */

static int open_three(void **state) {
    (void)state;
    a = open_in("a");
    a2 = open_in("a");
    b = open_site();
    return 0;
}

static int close_three(void **state) {
    (void)state;
    close_site(a);
    close_site(a2);
    close_site(b);
    return 0;
}

static void data_from_before_groups_travels_and_stays_deleted(void **state) {
    (void)state;
    close_site(a2);
    a2 = open_in("");
    run(a2, "SCRIPT LOAD \"return 1\"\r\n" LOAD("f", "old") "ACL SETUSER ann on\r\nSWAPDB 0 1\r\n");
    replicate(a, a2);
    assert_int_not_equal(carry(a, b), 0);
    assert_int_equal(carry(a, b), 0);
    says(&b->client, "EVALSHA " SHA_OF_ONE " 0\r\nFCALL f 0\r\n", ":1\r\n$3\r\nold\r\n");
    assert_true(replies_with(b, "ACL USERS\r\n", "ann"));
    assert_int_equal(databases_stored(&b->node->databases, 0), 1);
    replicate(a, a2); /* the member without a group gets the mark */
    run(a2, "SCRIPT FLUSH\r\nFUNCTION DELETE f\r\nACL DELUSER ann\r\nSWAPDB 0 1\r\nFLUSHALL\r\n");
    replicate(a, a2);
    exchange(b, a);
    for (int i = 0; i < 2; i++) {
        struct site *s = i ? b : a;
        says(&s->client, "SCRIPT EXISTS " SHA_OF_ONE "\r\nFUNCTION LIST\r\n", "*1\r\n:0\r\n*0\r\n");
        assert_false(replies_with(s, "ACL USERS\r\n", "ann"));
        assert_int_equal(databases_stored(&s->node->databases, 0), 0);
    }
}

static void an_older_fact_that_a_member_writes_later_does_not_win(void **state) {
    (void)state;
    run(b, LOAD("f", "old") LOAD("g", "old") "SWAPDB 0 1\r\n");
    carry(b, a);
    run(a, LOAD("f", "new") "FUNCTION DELETE g\r\nSWAPDB 0 2\r\n");
    mono_us += 1000;
    carry(b, a2);
    replicate(a, a2);
    run(a, "FLUSHALL\r\n");
    sum_up(a2);
    for (int i = 0; i < 2; i++) {
        struct site *s = i ? a2 : a;
        says(&s->client, "FCALL f 0\r\nFCALL g 0\r\n", "$3\r\nnew\r\n-ERR Function not found\r\n");
        assert_int_equal(databases_stored(&s->node->databases, 0), 2);
    }
    assert_same(a, a2);
}

static void a_flush_leaves_one_fact_and_spares_later_loads(void **state) {
    (void)state;
    run(a, LOAD("f", "old") LOAD("g", "old") LOAD("h", "old") "FUNCTION DELETE h\r\n");
    carry(a, b);
    run(b, LOAD("f", "new"));
    run(a, "FUNCTION FLUSH\r\n");
    exchange(a, b);
    assert_same(a, b);
    assert_int_equal(a->sums.count, 2);
    says(&a->client, "FCALL f 0\r\nFCALL g 0\r\n", "$3\r\nnew\r\n-ERR Function not found\r\n");
}

static void a_right_stays_away_however_often_another_group_changes_the_user(void **state) {
    (void)state;
    run(a, "ACL SETUSER ann on +get +set\r\n");
    carry(a, b);
    size_t count = a->sums.count;
    run(b, "ACL SETUSER ann -set\r\n");
    for (int i = 0; i < 100; i++) run(a, i % 2 ? "ACL SETUSER ann +del\r\n" : "ACL SETUSER ann -del\r\n");
    exchange(b, a);
    assert_same(a, b);
    assert_int_equal(a->sums.count, count + 2); /* a second version, and one floor */
    assert_true(replies_with(a, "ACL GETUSER ann\r\n", "+get"));
    assert_false(replies_with(a, "ACL GETUSER ann\r\n", "+set"));
}

/* A group serves no keys until it has slots, so a node without one stands for `b`. */
static void let_b_have_keys(void) {
    close_site(b);
    b = open_in("");
    purges_share(&b->node->purges);
}

static void flushall_keeps_the_purges_and_raises_no_floor(void **state) {
    (void)state;
    let_b_have_keys();
    run(b, "SET kept 1 TAG other\r\nSET gone 1 TAG t\r\n");
    run(a, "PURGE t\r\nFLUSHALL\r\n");
    replicate(a, a2);
    carry(a2, b);
    says(&b->client, "GET kept\r\nGET gone\r\n", "$1\r\n1\r\n" NIL);
}

static void the_floor_of_a_small_group_purges_in_all(void **state) {
    (void)state;
    char line[32];
    let_b_have_keys();
    run(b, "SET gone 1 TAG t0\r\n");
    purges_limit(&a->node->purges, 1);
    for (int i = 0; i < 100; i++) {
        snprintf(line, sizeof line, "PURGE t%d\r\n", i);
        run(a, line);
    }
    carry(a, b);
    assert_same(a, b);
    assert_in_range(purges_count(&b->node->purges), 1, 64);
    says(&b->client, "GET gone\r\n", NIL);
}

int main(void) {
#define STORY(name) cmocka_unit_test_setup_teardown(name, open_three, close_three)
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_join_is_idempotent_commutative_and_associative),
        cmocka_unit_test(facts_that_are_malformed_or_of_the_map_are_left_out),
        STORY(data_from_before_groups_travels_and_stays_deleted),
        STORY(an_older_fact_that_a_member_writes_later_does_not_win),
        STORY(a_flush_leaves_one_fact_and_spares_later_loads),
        STORY(a_right_stays_away_however_often_another_group_changes_the_user),
        STORY(flushall_keeps_the_purges_and_raises_no_floor),
        STORY(the_floor_of_a_small_group_purges_in_all),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
