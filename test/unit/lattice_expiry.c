/* A key lives as long as its clients have asked, whatever other nodes do meanwhile. Each story runs with deltas, and with pulls. */
#include "test/unit/lattice_lifetimes.h"

static void lives_for_ever(void) {
    ends_at(EXPIRY_NEVER);
    now = LATER_END;
    tidy();
    ends_at(EXPIRY_NEVER);
    for (int at = A; at < ALL; at++) check(shard_key_count(node[at]) == 1 && !shard_expiring_count(node[at]), at, "the counts are wrong");
}

static void set_ex(int at, const char *value, int64_t at_ms) {
    shard_set_until(node[at], named("k"), bytes_str(value), at_ms, now += 10);
    end_command(at);
}

/* ------------------------------------------------- a write under an expiry ends */

static void a_write_wins_over_del_and_keeps_its_expiry(void) {
    make_key_on_all();
    write_more(C);
    del(B, "k");
    meet();
    has_size(1);
    lives_until(END);
}

/* The first DEL removes the expiry. The second one removes the older of the two writes that are left then. */
static void a_write_wins_over_two_dels_that_arrive_together_and_keeps_its_expiry(void) {
    make_key_on_all();
    write_more(A);
    carry(A, C);
    carry(A, D);
    now += 10;
    write_more(C);
    del(B, "k");
    del(D, "k");
    for (int from = B; from <= D; from += 2) {
        end_command(from);
        (by_pull ? pull : push)(from, C);
    }
    shard_remove_void(node[C], now, true);
    check(exists(C, "k") && key_expiry(stored(C, "k")) == END, C, "the key has lost its expiry");
    meet();
    has_size(1);
    lives_until(END);
}

/* B has missed the first DEL. The second one removes several weak expiries there, of which only B's covers the first writes. */
static void a_key_keeps_its_expiry_on_a_node_that_hears_only_the_second_del(void) {
    make_key_on_all();
    del(D, "k");
    for (int at = A; at <= C; at += C - A) {
        write_more(at);
        carry(D, at);
        carry(at, B);
    }
    carry(A, C);
    carry(B, C);
    del(C, "k");
    carry(C, B);
    check(!exists(B, "k") || key_expiry(stored(B, "k")) == END, B, "the key has lost its expiry");
    meet();
    is_gone_for_good();
}

/* D only keeps the values for C, as an SSD does. */
static void an_evicted_write_wins_over_del_and_keeps_its_expiry(void) {
    for (int flushes = 0; flushes < 2; flushes++) {
        begin();
        make_key_on_all();
        write_more(C);
        carry(C, D);
        evict_all(C);
        flushes ? shard_flush(node[B], now) : (void)del(B, "k");
        carry(B, C);
        give_back(D, C, "k");
        shard_remove_void(node[C], now, true);
        check(exists(C, "k") && key_expiry(stored(C, "k")) == END, C, "the write is lost");
        meet();
        has_size(1);
        lives_until(END);
    }
}

/* A's weak expiry replaces its first one. */
static void an_evicted_key_keeps_its_expiry_until_the_del_arrives(void) {
    make_key_on_all();
    evict_all(C);
    write_more(A);
    del(B, "k");
    carry(B, A);
    carry(A, C);
    give_back(D, C, "k");
    shard_remove_void(node[C], now, true);
    check(key_expiry(stored(C, "k")) == END, C, "the key has lost its expiry");
    meet();
    lives_until(END);
}

static void a_key_made_anew_does_not_get_the_expiry_that_was_evicted_with_it(void) {
    make_key_on_all();
    write_more(A);
    del(B, "k");
    carry(B, D);
    now = 2100;
    write_more(D);
    carry(D, C);
    evict_all(C);
    carry(B, A);
    carry(A, C);
    carry(B, C);
    give_back(D, C, "k");
    shard_remove_void(node[C], now, true);
    meet();
    if (form->write != count_up && form->write != count_field) lives_for_ever(); /* counters are not evicted */
}

static void a_write_wins_over_flushall_and_keeps_its_expiry(void) {
    make_key_on_all();
    write_more(B);
    shard_flush(node[C], now);
    meet();
    has_size(1);
    lives_until(END);
}

static void a_write_that_has_survived_can_be_prolonged(void) {
    make_key_on_all();
    write_more(C);
    del(B, "k");
    meet();
    now = 3000;
    expire(D, "k", LATER_END);
    meet();
    has_size(1);
    lives_until(LATER_END);
}

static void a_write_beside_the_removal_of_its_key_ends_too(void) {
    make_key_on_all();
    now = END - 1;
    write_more(B);
    now = END;
    assert_int_equal(remove_early(A, UINT64_MAX), 1);
    meet();
    is_gone_for_good();
}

/* The writer is not heard again, so it cannot write the expiry anew. */
static void a_write_that_comes_after_the_removal_is_not_shown(void) {
    make_key_on_all();
    write_more(B);
    now = END;
    remove_early(A, UINT64_MAX);
    carry(B, A);
    check(!exists(A, "k"), A, "the key is there");
    meet();
    is_gone_for_good();
}

static void a_write_beside_an_eviction_ends_too(void) {
    make_key_on_all();
    write_more(B);
    assert_int_equal(evict_all_by(A, (struct eviction){.how = EVICT_KEYS, .all_sizes = true}), 1);
    meet();
    now = END; /* the remainder of a collection has gone already (lattice_whole.c) */
    is_gone_for_good();
}

/* ------------------------------------------------ a value without one never ends */

static void a_key_made_anew_after_del_outlives_an_old_write(void) {
    make_key_on_all();
    write_more(C);
    now = 2100;
    del(B, "k");
    end_command(B);
    write_more(B);
    meet();
    has_size(2);
    lives_for_ever();
}

/* C has given its write the old expiry again when it hears of the new key. */
static void a_key_made_anew_outlives_a_write_that_has_survived_del(void) {
    make_key_on_all();
    write_more(C);
    now = 2100;
    del(B, "k");
    carry(B, C);
    now = 2200;
    write_more(B);
    meet();
    has_size(2);
    lives_for_ever();
}

static void a_key_made_anew_after_del_outlives_an_old_expire(void) {
    make_key_on_all();
    expire(C, "k", END + 1000);
    now = 2100;
    del(B, "k");
    end_command(B);
    write_more(B);
    meet();
    has_size(1);
    lives_for_ever();
}

static void a_node_that_never_heard_of_an_expired_key_begins_it_anew(void) {
    make_key();
    carry(A, B);
    now = END + 1000;
    look(A);
    write_more(C);
    meet();
    has_size(1);
    lives_for_ever();
}

static void a_key_begun_anew_keeps_its_own_expiry(void) {
    make_key();
    now = END + 1000;
    write_more(C);
    expire(C, "k", LATER_END);
    meet();
    has_size(1);
    lives_until(LATER_END);
}

static void a_held_key_that_is_written_begins_anew(void) {
    make_key_on_all();
    now = END;
    for (int at = A; at < ALL; at++) look(at);
    write_more(B);
    meet();
    has_size(1);
    lives_for_ever();
}

/* -------------------------------------------------------------------- strings */

static void of_two_sets_the_expiry_of_the_winner_counts(void) {
    static const int64_t ends[] = {END, LATER_END, EXPIRY_NEVER};
    for (size_t i = 0; i < COUNT(ends) * COUNT(ends) * 2; i++) {
        int64_t winners = ends[i / 2 % COUNT(ends)];
        begin();
        set_ex(B, "loser", ends[i / 2 / COUNT(ends)]);
        set_ex(A, "winner", winners);
        meet();
        reads("winner");
        if (i % 2) shard_edit(node[C], named("k"), bytes_str("winner, and more"), now += 10);
        meet();
        winners == EXPIRY_NEVER ? lives_for_ever() : lives_until(winners);
    }
}

static void an_expire_of_the_old_value_does_not_end_a_set(void) {
    for (int64_t expire_ms = 1900; expire_ms <= 2100; expire_ms += 200) {
        begin();
        set_ex(A, "old", EXPIRY_NEVER);
        meet();
        shard_expire(node[B], named("k"), END, expire_ms);
        now = 2000;
        set_ex(C, "new", EXPIRY_NEVER);
        now = 2200;
        meet();
        reads("new");
        lives_for_ever();
    }
}

static void a_loser_does_not_end_with_the_expiry_of_another_loser(void) {
    for (int is_older = 0; is_older < 2; is_older++) {
        begin();
        if (is_older) set_ex(B, "stays", EXPIRY_NEVER);
        set_ex(A, "ends", END);
        if (!is_older) set_ex(B, "stays", EXPIRY_NEVER);
        now = END;
        set_ex(C, "wins", EXPIRY_NEVER);
        carry(A, B);
        carry(C, B);
        carry(A, C);
        shard_set_peers(node[C], false, 0); /* or its DEL would also end the older strings that it has not seen */
        del(C, "k");
        shard_set_peers(node[C], true, 0);
        meet();
        reads("stays");
        lives_for_ever();
    }
}

static void a_loser_of_an_expired_key_is_no_base_for_a_new_counter(void) {
    set_ex(B, "10", EXPIRY_NEVER);
    set_ex(A, "20", END);
    carry(A, B);
    now = END + 10;
    incr(C, "k");
    carry(C, B);
    meet();
    reads("1");
}

static void an_expire_after_both_sets_counts(void) {
    set_ex(A, "loser", LATER_END);
    set_ex(B, "winner", EXPIRY_NEVER);
    meet();
    expire(C, "k", END);
    meet();
    lives_until(END);
}

/* D sees the last APPEND beside an expiry that its writer had already lost. */
static void an_append_under_a_restored_expiry_gets_no_older_one(void) {
    set_ex(A, "short", END);
    meet();
    set_ex(A, "long", LATER_END);
    carry(A, C);
    carry(A, D);
    set_ex(C, "lasting", EXPIRY_NEVER);
    now += 10;
    append_to(B, 1);
    push(B, C);
    shard_remove_void(node[C], now, true);
    carry(C, A);
    carry(B, A);
    now += 10;
    append_to(A, 2);
    push(A, D);
    carry(C, D);
    meet();
    lives_until(END);
}

static void an_expiry_that_comes_after_concurrent_appends_is_not_written_again(void) {
    set_ex(A, "v", END);
    carry(A, B);
    append_to(A, 1);
    now++;
    append_to(B, 2);
    push(B, C);
    carry(A, C);
    assert_int_equal(shard_own(node[C]), 0);
    meet();
    lives_until(END);
}

/* Clients have seen that the key does not expire, and HDEL changes no key's expiry. */
static void the_last_field_without_an_expiry_is_removed(void) {
    hset(A, "k", "old", "v");
    expire(A, "k", END);
    meet();
    now = 2000;
    hset(A, "k", "timed", "v");
    del(B, "k");
    end_command(B);
    hset(B, "k", "untimed", "v");
    meet();
    ends_at(EXPIRY_NEVER);
    now = 3000;
    hdel(C, "k", "untimed");
    meet();
    lives_for_ever();
}

/* -------------------------------------------------------------------- holding */

static void a_key_that_was_prolonged_elsewhere_comes_back_whole(void) {
    for (int persists = 0; persists < 2; persists++) {
        begin();
        make_key_on_all();
        expire(B, "k", persists ? EXPIRY_NEVER : LATER_END);
        for (now = END; now < 4 * LONG_WAIT; now += LONG_WAIT) assert_int_equal(look(A) + look(C), 0);
        assert_true(!exists(A, "k") && !shard_key_count(node[A]) && totals[A].held_keys == 1);
        meet();
        assert_true(shard_key_count(node[A]) == 1 && !totals[A].held_keys && !totals[A].held_bytes);
        has_size(form->size);
        persists ? lives_for_ever() : lives_until(LATER_END);
    }
}

static void a_confirmation_covers_only_what_was_asked_for(void) {
    set_until(A, "first", END);
    set_until(A, "second", END + 1);
    assert_false(shard_has_unconfirmed_expiries(node[A]));
    now = END;
    look(A);
    assert_true(shard_has_unconfirmed_expiries(node[A]));
    shard_ask_about_expiries(node[A]);
    now++;
    assert_int_equal(look(A), 0);
    shard_confirm_expiries(node[A]);
    assert_int_equal(look(A), 1);
    assert_true(!stored(A, "first") && stored(A, "second") && shard_has_unconfirmed_expiries(node[A]));
    confirm(A);
    assert_int_equal(look(A), 1);
    confirm(A);
    assert_false(shard_has_unconfirmed_expiries(node[A]));
}

/* The members have confirmed the key as it was when this node asked. */
static void a_key_that_changes_needs_a_new_confirmation(void) {
    for (int writes = 0; writes < 2; writes++) {
        begin();
        make_key_on_all();
        writes ? write_more(B) : expire(B, "k", END + 100);
        now = END + 200;
        look(A);
        shard_ask_about_expiries(node[A]);
        carry(B, A);
        shard_confirm_expiries(node[A]);
        for (int i = 0; i < 3; i++, now += LONG_WAIT) assert_int_equal(look(A), 0);
        is_gone_for_good();
    }
}

static void another_node_removes_the_key_if_its_writer_does_not(void) {
    make_key_on_all();
    now = END;
    look(B);
    confirm(B);
    assert_int_equal(look(B), 0);
    now += LONG_WAIT;
    assert_int_equal(look(B), 1);
    is_gone_for_good();
}

static void a_lone_node_holds_nothing(void) {
    shard_set_peers(node[A], false, 0);
    make_key();
    now = END;
    assert_int_equal(look(A), 1);
    assert_int_equal(totals[A].held_keys, 0);
}

static void a_held_key_is_back_when_the_time_is_set_back(void) {
    make_key_on_all();
    now = LATER_END;
    look(A);
    shard_ask_about_expiries(node[A]);
    now = 3000;
    shard_confirm_expiries(node[A]);
    assert_int_equal(look(A), 0);
    assert_true(shard_key_count(node[A]) == 1 && !totals[A].held_keys);
    has_size(form->size);
    lives_until(END);
}

static void has_counts(int database, uint64_t keys, uint64_t expiring) {
    struct database_counts counts = shard_database_counts(node[A], (unsigned)database);
    assert_int_equal(counts.keys, keys);
    assert_int_equal(counts.expiring, expiring);
}

static void held_keys_are_counted_in_no_database(void) {
    for (int database = 0; database < 3; database++) {
        set(A, in_database(database, "stays"), "v");
        for (int i = 0; i <= database; i++) set_until(A, in_database(database, nth(i)), END);
    }
    meet();
    expire(B, in_database(2, nth(0)), LATER_END);
    has_counts(2, 4, 3);
    now = END;
    look(A);
    for (int database = 0; database < 3; database++) has_counts(database, 1, 0);
    assert_true(shard_key_count(node[A]) == 3 && totals[A].held_keys == 6);
    meet();
    shard_flush_database(node[A], 1, now);
    for (int round = 0; round < 2; round++, tidy()) {
        has_counts(0, 1, 0);
        has_counts(1, 0, 0);
        has_counts(2, 2, 1);
    }
    assert_int_equal(totals[A].held_keys, 0);
}

static void the_oldest_keys_are_removed_early(void) {
    for (int i = 0; i < 10; i++) set_until(A, nth(i), END + i);
    set_until(A, "lives", LATER_END);
    now = END + 1;
    look(A);
    confirm(A);
    assert_int_equal(look(A), 2);
    now = END + 10;
    look(A);
    assert_int_equal(remove_early(A, totals[A].held_bytes / 2), 4);
    for (int i = 0; i < 10; i++) assert_int_equal(stored(A, nth(i)) != NULL, i >= 6);
    confirm(A);
    assert_int_equal(remove_early(A, UINT64_MAX), 0); /* no member can have prolonged these */
    assert_true(!totals[A].held_keys && exists(A, "lives"));
}

static void an_evicted_key_is_held_too(void) {
    make_key_on_all();
    evict_all(C);
    expire(B, "k", LATER_END);
    for (now = END; now < 4 * LONG_WAIT; now += LONG_WAIT) assert_int_equal(look(C), 0);
    meet();
    assert_int_equal(totals[C].held_keys, 0);
    give_back(A, C, "k");
    has_size(form->size);
    ends_at(LATER_END);
    evict_all(C);
    now = LATER_END;
    is_gone_for_good();
}

/* C would go by the loser's expiry, since it cannot see which value has won. */
static void a_node_that_has_evicted_the_winner_does_not_end_it(void) {
    set_ex(B, "loser", END);
    set_ex(A, zeros(100), EXPIRY_NEVER);
    meet();
    evict_all(C);
    now = END;
    look(C);
    confirm(C);
    look(C);
    meet();
    tidy();
    give_back(A, C, "k");
    reads(zeros(100));
    lives_for_ever();
}

/* --------------------------------------------------------------- random runs */

static void act(int at) {
    int64_t at_ms = rng_percent(&rng, 20) ? EXPIRY_NEVER : now + 1 + (int64_t)rng_below(&rng, 2000);
    const struct build *other = &forms[rng_below(&rng, COUNT(forms))];
    switch (rng_below(&rng, 12)) {
    case 0:
        set_ex(at, "7", at_ms);
        break;
    case 1:
        del(at, "k");
        break;
    case 2:
        shard_flush(node[at], now);
        break;
    case 3:
        remove_early(at, UINT64_MAX);
        break;
    case 4:
        look(at);
        break;
    case 5:
        hdel(at, "k", nth((int)rng_below(&rng, 3)));
        break;
    case 6:
    case 7:
        if (exists(at, "k")) expire(at, "k", at_ms);
        break;
    default:
        if (exists(at, "k") && key_type(node[at], stored(at, "k")) != other->type) break;
        if (other->write != append_to) other->write(at, (int)rng_below(&rng, 3));
    }
    end_command(at);
    recount(at);
}

static int64_t end_seen_by(int at) { return exists(at, "k") ? key_expiry(stored(at, "k")) : INT64_MIN; }

static void nodes_agree_on_the_end_of_a_key_whatever_happens(void **state) {
    (void)state;
    form = forms;
    for (uint64_t seed = 1; seed <= 2000; seed++) {
        begin();
        rng_seed(&rng, seed);
        pulls_after_gap = true;
        for (int step = 0; step < 30; step++, now += (int64_t)rng_below(&rng, 200)) {
            by_pull = rng_percent(&rng, 50);
            act((int)rng_below(&rng, ALL));
            for (int i = 0; i < 2; i++) {
                int from = (int)rng_below(&rng, ALL);
                carry(from, (int)rng_below(&rng, ALL));
            }
        }
        meet();
        for (int at = B; at < ALL; at++) check(end_seen_by(at) == end_seen_by(A), at, text_of("seed %d: another end", (int)seed));
        bool stays = end_seen_by(A) == EXPIRY_NEVER;
        now = LATER_END;
        stays ? lives_for_ever() : is_gone_for_good();
    }
}

enum { DELTAS = 4 };

static void write_in_turn(int at) {
    int64_t at_ms = LATER_END + (int64_t)rng_below(&rng, 1000);
    bool is_string = !exists(at, "k") || key_type(node[at], stored(at, "k")) == KEY_STRING;
    uint64_t choice = rng_below(&rng, 9);
    now++;
    if (choice == 0) set_ex(at, "v", at_ms);
    if (choice == 1 || choice == 2) shard_set(node[at], named("k"), bytes_str("v"), choice == 2, now);
    if (choice == 3) del(at, "k");
    if (choice == 4 && exists(at, "k")) expire(at, "k", rng_percent(&rng, 30) ? EXPIRY_NEVER : at_ms);
    if (choice > 4 && is_string && (choice < 8 || exists(at, "k"))) append_to(at, 1);
    if (choice == 8 && !(is_string && exists(at, "k"))) add_field(at, (int)rng_below(&rng, 3));
    end_command(at);
}

/* The node writes after it has heard of all before. Its stream has a delta for every few writes. */
static void write_stream(int at, struct buf stream[DELTAS]) {
    uint64_t upto = 0;
    for (int from = A; from < at; from++) carry(from, at);
    for (int i = 0; i < DELTAS; i++) {
        struct wire_writer w;
        for (uint64_t writes = rng_below(&rng, 4); writes; writes--) write_in_turn(at);
        if (shard_own(node[at]) == upto) continue;
        wire_init(&w, cast.replicas[at]);
        assert_int_equal(shard_write_delta(node[at], &w, upto, &upto), STATUS_OK);
        stream[i] = finished(&w);
    }
}

/* A, B and C are three starts of one node, and D reads their streams from the object store. */
static void a_key_has_its_end_in_whatever_order_the_streams_are_read(void **state) {
    (void)state;
    form = forms;
    by_pull = true;
    for (uint64_t seed = 1; seed <= 4000; seed++) {
        struct buf streams[D][DELTAS] = {0};
        int read[D] = {0};
        begin();
        rng_seed(&rng, seed);
        for (int at = A; at < D; at++) write_stream(at, streams[at]);
        for (int left = D * DELTAS; left;) {
            int from = (int)rng_below(&rng, D);
            for (uint64_t some = 1 + rng_below(&rng, DELTAS); some && read[from] < DELTAS; some--, left--, read[from]++)
                if (streams[from][read[from]].len) deliver(&cast, D, &streams[from][read[from]], now);
        }
        if (shard_has_void(node[D])) shard_remove_void(node[D], now, true);
        check(end_seen_by(D) == end_seen_by(C), D, text_of("seed %d: the end is %lld", (int)seed, (long long)end_seen_by(D)));
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        STORY(a_write_wins_over_del_and_keeps_its_expiry),
        STORY(a_write_wins_over_two_dels_that_arrive_together_and_keeps_its_expiry),
        STORY(a_key_keeps_its_expiry_on_a_node_that_hears_only_the_second_del),
        STORY(an_evicted_write_wins_over_del_and_keeps_its_expiry),
        STORY(an_evicted_key_keeps_its_expiry_until_the_del_arrives),
        STORY(a_key_made_anew_does_not_get_the_expiry_that_was_evicted_with_it),
        STORY(a_write_wins_over_flushall_and_keeps_its_expiry),
        STORY(a_write_that_has_survived_can_be_prolonged),
        STORY(a_write_beside_the_removal_of_its_key_ends_too),
        STORY(a_write_that_comes_after_the_removal_is_not_shown),
        STORY(a_write_beside_an_eviction_ends_too),
        STORY(a_key_made_anew_after_del_outlives_an_old_write),
        STORY(a_key_made_anew_outlives_a_write_that_has_survived_del),
        STORY(a_key_made_anew_after_del_outlives_an_old_expire),
        STORY(a_node_that_never_heard_of_an_expired_key_begins_it_anew),
        STORY(a_key_begun_anew_keeps_its_own_expiry),
        STORY(a_held_key_that_is_written_begins_anew),
        STORY(of_two_sets_the_expiry_of_the_winner_counts),
        STORY(an_expire_of_the_old_value_does_not_end_a_set),
        STORY(a_loser_does_not_end_with_the_expiry_of_another_loser),
        STORY(a_loser_of_an_expired_key_is_no_base_for_a_new_counter),
        STORY(an_expire_after_both_sets_counts),
        STORY(an_append_under_a_restored_expiry_gets_no_older_one),
        STORY(an_expiry_that_comes_after_concurrent_appends_is_not_written_again),
        STORY(the_last_field_without_an_expiry_is_removed),
        STORY(a_key_that_was_prolonged_elsewhere_comes_back_whole),
        STORY(a_confirmation_covers_only_what_was_asked_for),
        STORY(a_key_that_changes_needs_a_new_confirmation),
        STORY(another_node_removes_the_key_if_its_writer_does_not),
        STORY(a_lone_node_holds_nothing),
        STORY(a_held_key_is_back_when_the_time_is_set_back),
        STORY(held_keys_are_counted_in_no_database),
        STORY(the_oldest_keys_are_removed_early),
        STORY(an_evicted_key_is_held_too),
        STORY(a_node_that_has_evicted_the_winner_does_not_end_it),
        CASE(nodes_agree_on_the_end_of_a_key_whatever_happens),
        CASE(a_key_has_its_end_in_whatever_order_the_streams_are_read),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
