/* Deletes and conditional writes that race with writes of another region, with default options. */
#include "lattice/replication/state.h"
#include "test/unit/net_far.h"

#define SESSIONS "SET s user EX 600; HSET h user 7 seen 1; EXPIRE h 600"
#define SAVES "SET s user EX 600; HSET h seen 2; EXPIRE h 600"

static void on_all(const char *commands) {
    answer(&a, commands);
    pass_ms(4000);
}

/* Client a sends its commands, and the far client d its own `gap_ms` later. With a negative gap, d comes first. */
static void race(const char *home, int gap_ms, const char *far) {
    answer(gap_ms < 0 ? &d : &a, gap_ms < 0 ? far : home);
    pass_ms(abs(gap_ms));
    answer(gap_ms < 0 ? &a : &d, gap_ms < 0 ? home : far);
}

static void race_in_partition(const char *home, int gap_ms, const char *far) {
    is_cut = true;
    race(home, gap_ms, far);
    pass_ms(1000);
    is_cut = false;
}

static void never_shows(struct client *who, const char *command, const char *want) {
    for (int ms = 0; ms < 3000; ms++, pass_ms(1)) talk(who, command, want);
}

static void an_older_string_does_not_outlive_a_delete(void **state) {
    (void)state;
    static const char *const deletes[] = {"DEL k",
                                          "UNLINK k",
                                          "SET k new; DEL k",
                                          "SET k new; GETDEL k",
                                          "SET k new; EXPIRE k 0",
                                          "SET k new; RENAME k other",
                                          "MULTI; DEL k; EXEC"};
    for (size_t i = 0; i < sizeof deletes / sizeof *deletes; i++) {
        race(deletes[i], -40, i % 2 ? "SET k old" : "SET k old EX 600");
        never_shows(&a, "GET k", "nil");
        all_say("GET k", "nil");
        race_in_partition(deletes[i], -3000, "SET k old");
        never_shows(&a, "GET k", "nil");
        all_say("GET k", "nil");
    }
}

static void a_later_string_outlives_a_delete(void **state) {
    (void)state;
    on_all("SET untimed old; SET ends old PX 4020");
    race("DEL untimed fresh ends lock", 30, "SET untimed new; SET fresh new EX 600; SET ends new EX 600; SET lock new NX EX 600");
    all_say("MGET untimed fresh ends lock", "[new new new new]");
}

static void a_string_within_the_margin_outlives_a_delete(void **state) {
    (void)state;
    race("DEL k", -10, "SET k new");
    all_say("GET k", "new");
}

static void additions_outlive_a_later_delete(void **state) {
    (void)state;
    race_in_partition("DEL n m p s l h z", -3000, "INCR n; SET m 5; INCR m; PFADD p x; SADD s x; RPUSH l x; HSET h f x; ZADD z 1 x");
    all_say("MGET n m; PFCOUNT p; EXISTS s l h z", "[1 6] :1 :4");
}

static void a_save_does_not_undo_a_logout(void **state) {
    (void)state;
    static const char *const saves[] = {SAVES, "SET s user; EXPIRE s 600; HSET h user 7 seen 2",
                                        "APPEND s x; HSETEX h EX 99 FIELDS 1 seen 2",
                                        "SET s user XX KEEPTTL; MULTI; HSET h seen 2; EXPIRE h 600; EXEC"};
    static const int gaps_ms[] = {-30, 1, 30};
    for (size_t i = 0; i < sizeof saves / sizeof *saves * 3; i++) {
        on_all(SESSIONS);
        race("DEL s h", gaps_ms[i % 3], saves[i / 3]);
        never_shows(&a, "EXISTS s h", ":0");
        all_say("EXISTS s h", ":0");
    }
}

static void saves_during_a_partition_do_not_undo_a_logout(void **state) {
    (void)state;
    on_all(SESSIONS);
    is_cut = true;
    talk(&a, "DEL s h; DEL s h", ":2 :0");
    for (int i = 0; i < 100; i++, pass_ms(100)) answer(i % 2 ? &d : &e, SAVES);
    is_cut = false;
    never_shows(&a, "EXISTS s h", ":0");
    all_say("EXISTS s h", ":0");
}

static void a_logout_holds_while_both_regions_save(void **state) {
    (void)state;
    on_all(SESSIONS);
    for (int i = 0; i < 200; i++, pass_ms(10)) {
        if (i == 50) talk(&a, "DEL s h", ":2");
        struct client *who = i % 3 == 0 ? &a : i % 3 == 1 ? &d : &e;
        if (strcmp(answer(who, "EXISTS s h"), ":0") != 0) answer(who, SAVES);
    }
    all_say("EXISTS s h", ":0");
}

static void a_question_to_peers_does_not_undo_a_logout(void **state) {
    (void)state;
    on_all(SESSIONS);
    write_unheard(&a, "DEL s h");
    write_unheard(&d, SAVES);
    replies_within(2000, "GET s", "nil");
    replies_within(2000, "HGET h seen", "nil");
}

static void a_program_deletes_and_stores_through_two_nodes_of_a_region(void **state) {
    (void)state;
    on_all(SESSIONS);
    talk(&d, "DEL s", ":1");
    talk(&e, "SET s new EX 600", "+OK");
    for (int i = 0; i < 20; i++, pass_ms(50)) answer(&e, "SET s newer EX 600");
    all_say("GET s", "newer");
}

static void a_key_that_is_made_again_takes_updates(void **state) {
    (void)state;
    for (int after_ms = 100; after_ms < 4000; after_ms *= 2) {
        on_all(SESSIONS);
        talk(&a, "DEL s h", ":2");
        pass_ms(after_ms);
        answer(&d, SESSIONS "; " SAVES);
        for (int i = 0; i < 30; i++, pass_ms(i)) answer(i % 2 ? &d : &e, SAVES);
        all_say("GET s; HGET h seen", "user 2");
    }
}

static void a_key_that_the_other_side_makes_again_takes_updates(void **state) {
    (void)state;
    on_all("SET deleted old EX 600; SET lock old PX 4500");
    is_cut = true;
    talk(&a, "DEL deleted lock", ":2");
    pass_ms(1000);
    talk(&d, "DEL deleted; SET deleted new EX 600; SET lock new NX EX 600", ":1 +OK +OK");
    pass_ms(1000);
    talk(&d, "SET deleted newer EX 600; SET lock newer XX EX 600", "+OK +OK");
    is_cut = false;
    all_say("MGET deleted lock", "[newer newer]");
}

static void a_cart_keeps_its_new_items(void **state) {
    (void)state;
    on_all("HSET cart milk 1 bread 1; EXPIRE cart 600");
    is_cut = true;
    talk(&a, "DEL cart", ":1");
    for (int count = 1; count < 5; count++, pass_ms(1000)) answer(&d, text_of("HSET cart tea %d milk 2; HINCRBY cart eggs 3", count));
    is_cut = false;
    all_say("HMGET cart milk bread tea eggs; EXPIRE cart 9999 LT", "[nil nil 4 12] :0");
    answer(&d, "HSET cart tea 5");
    all_say("HGET cart tea", "5");
}

static void two_saves_by_del_and_hset_leave_a_hash(void **state) {
    (void)state;
    for (int gap_ms = -60; gap_ms <= 60; gap_ms += 30) {
        on_all(SESSIONS);
        race("MULTI; DEL h; HSET h user 7 seen 2; EXPIRE h 600; EXEC", gap_ms, "DEL h; HSET h user 7 seen 2; EXPIRE h 600");
        all_say("HMGET h user seen", "[7 2]");
    }
}

static void evict_keys(void) {
    struct rng rng;
    rng_seed(&rng, 1);
    for (uint32_t i = 0; i < p->node->shard_count; i++) {
        shard_lock(p->node->shards[i]);
        shard_evict(p->node->shards[i], &(struct eviction){.how = EVICT_KEYS, .all_sizes = true}, &rng, 1 << 20, mono_us / 1000);
        shard_unlock(p->node->shards[i]);
    }
    talk(&a, "DBSIZE", ":0");
}

static void a_refilled_hash_has_no_field_of_the_evicted_one(void **state) {
    (void)state;
    for (int by_pull = 0; by_pull < 2; by_pull++) {
        on_all("DEL h; HSET h version 1");
        is_cut = by_pull;
        evict_keys();
        race("HSET h version 2", 30, "HSET h derived 1");
        pass_ms(500);
        is_cut = false;
        all_say("HGET h derived", "nil");
    }
}

static void a_string_that_has_expired_on_one_side_keeps_its_bytes(void **state) {
    (void)state;
    on_all("SET log login; SET bits \"\\x80\"; SET range abcd; SET fields ab; SET replaced old; SET ended old");
    answer(&a, "PEXPIRE log 900; PEXPIRE bits 900; PEXPIRE range 900; PEXPIRE fields 900; PEXPIRE replaced 900; PEXPIRE ended 900");
    pass_ms(300);
    race_in_partition("EXPIRE log 600; EXPIRE bits 600; EXPIRE range 600; EXPIRE fields 600; EXPIRE replaced 600", 1000,
                      "APPEND log -cart; APPEND log -pay; SETBIT bits 1 1; SETBIT bits 9999 1; SETRANGE range 1 XY; "
                      "BITFIELD fields SET u8 8 99; APPEND replaced x; SET replaced new; APPEND replaced er; APPEND ended new");
    all_say("MGET log range fields replaced ended; BITCOUNT bits; EXPIRE log 9999 LT", "[login-cart-pay aXYd ac newer new] :3 :0");
}

static void an_older_string_does_not_outlive_an_eviction(void **state) {
    (void)state;
    is_cut = true;
    race("MSET k new later old", -1000, "SET k old");
    pass_ms(100);
    talk(&d, "SET later new", "+OK");
    pass_ms(100);
    evict_keys();
    is_cut = false;
    never_shows(&a, "GET k", "nil");
    all_say("MGET k later", "[nil new]");
}

static uint64_t remembered(int node) {
    uint64_t count = 0;
    for (uint32_t i = 0; i < sites[node].place->node->shard_count; i++)
        count += replication_of(sites[node].place->node->shards[i])->deletes.rings[0].cap;
    return count;
}

static void the_oldest_deletes_are_forgotten_when_memory_is_short(void **state) {
    (void)state;
    is_cut = true;
    talk(&d, "MSET {t}first old {t}last old {t}kept old", "+OK");
    pass_ms(100);
    atomic_store(&p->node->memory.deletes_bytes_max, 4096);
    talk(&a, "DEL {t}first", ":0");
    for (int i = 0; i < 1000; i++) talk(&a, text_of("DEL {t}%d", i), ":0");
    talk(&a, "DEL {t}last", ":0");
    assert_int_equal(remembered(0), 64);
    is_cut = false;
    all_say("MGET {t}first {t}last {t}kept", "[old nil old]");
    pass_ms(5000);
    for (int node = 0; node < NODES; node++) assert_int_equal(remembered(node), 0);
}

/* ------------------------------------------------------------------ conditions */

static void zadd_keeps_the_best_score(void **state) {
    (void)state;
    for (int gap_ms = -5; gap_ms <= 5; gap_ms += 5) {
        on_all("DEL z; ZADD z 50 most 50 least");
        race("ZADD z GT 900 most 900 new; ZADD z LT 3 least", gap_ms, "ZADD z GT 60 most 60 new; ZADD z LT 40 least");
        never_shows(&a, "ZMSCORE z most new least", "[900 900 3]");
        all_say("ZRANGE z 0 -1 WITHSCORES", "[least 3 most 900 new 900]");
    }
}

static void zadd_runs_in_the_order_of_time(void **state) {
    (void)state;
    race("ZADD z GT 900 plain; ZADD z 5 greater 5 less 5 absent; ZADD z NX 1 first", 5,
         "ZADD z 1 plain; ZADD z GT 7 greater 3 less; ZADD z NX 2 absent 2 first");
    all_say("ZMSCORE z plain greater less absent first", "[1 7 5 5 1]");
}

static void nx_loses_to_an_earlier_value(void **state) {
    (void)state;
    static const char *const firsts[] = {"SET k first; HSET h f first", "SETNX k first; HSETNX h f first",
                                         "SET k first NX EX 600; HSETEX h FNX EX 600 FIELDS 1 f first"};
    static const char *const adds[] = {"SET k second NX; HSETNX h f second", "SET k second NX EX 5; HSETEX h FNX EX 5 FIELDS 1 f second",
                                       "MSETNX k second l v; MULTI; HSETNX h f second; EXEC"};
    for (size_t i = 0; i < 9; i++) {
        on_all("DEL k l h");
        (i % 2 ? race : race_in_partition)(firsts[i / 3], 30, adds[i % 3]);
        pass_ms(3000);
        all_say("GET k; HGET h f", "first first");
    }
}

static void nx_wins_over_a_value_that_has_expired(void **state) {
    (void)state;
    race_in_partition(
        "SET k dead NX PX 500; SETNX l dead; PEXPIRE l 500; HSETEX h FNX PX 500 FIELDS 1 f dead; HSET g f dead; PEXPIRE g 500", 100,
        "SET k live NX EX 600; SET l live NX EX 600; HSETNX h f live; HSETEX g FNX EX 600 FIELDS 1 f live; EXPIRE g 600");
    all_say("MGET k l; HGET h f; HGET g f", "[live live] live live");
}

static void conditions_keep_the_order_of_transactions(void **state) {
    (void)state;
    for (int before = 0; before < 8; before++) {
        on_all("SET timed old EX 600; SET plain old");
        for (int i = 0; i < before; i++) answer(&a, "SET plain old");
        race("MULTI; SET plain home; SET timed home EX 600; EXEC", 0, "MULTI; SET plain far; SET timed far EX 600; EXEC");
        pass_ms(4000);
        const char *both = answer(&e, "MGET plain timed");
        assert_true(strcmp(both, "[home home]") == 0 || strcmp(both, "[far far]") == 0);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        FAR(an_older_string_does_not_outlive_a_delete, ""),
        FAR(a_later_string_outlives_a_delete, ""),
        FAR(a_string_within_the_margin_outlives_a_delete, ""),
        FAR(additions_outlive_a_later_delete, ""),
        FAR(a_save_does_not_undo_a_logout, ""),
        FAR(saves_during_a_partition_do_not_undo_a_logout, ""),
        FAR(a_logout_holds_while_both_regions_save, ""),
        FAR(a_question_to_peers_does_not_undo_a_logout, "ask-peers s h"),
        FAR(a_program_deletes_and_stores_through_two_nodes_of_a_region, ""),
        FAR(a_key_that_is_made_again_takes_updates, ""),
        FAR(a_key_that_the_other_side_makes_again_takes_updates, ""),
        FAR(a_cart_keeps_its_new_items, ""),
        FAR(two_saves_by_del_and_hset_leave_a_hash, ""),
        FAR(an_older_string_does_not_outlive_an_eviction, ""),
        FAR(a_refilled_hash_has_no_field_of_the_evicted_one, ""),
        FAR(a_string_that_has_expired_on_one_side_keeps_its_bytes, ""),
        FAR(the_oldest_deletes_are_forgotten_when_memory_is_short, ""),
        FAR(zadd_keeps_the_best_score, ""),
        FAR(zadd_runs_in_the_order_of_time, ""),
        FAR(nx_loses_to_an_earlier_value, ""),
        FAR(nx_wins_over_a_value_that_has_expired, ""),
        FAR(conditions_keep_the_order_of_transactions, ""),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
