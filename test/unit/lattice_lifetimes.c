/* How long values live: expiries, revocations, purged tags and leases. And what watchers are told when keys change. */
#include "lattice/invalidation/copied.h"
#include "test/unit/lattice_nodes.h"
#include "test/unit/notes.h"

#define GRACE 500
#define LOOK_AGAIN 30000

static int64_t next_ms;

/* Sets the time, and returns how many keys the node removes then. */
static size_t removed_at(int at, int64_t at_ms) { return shard_expire_due(node[at], now = at_ms, GRACE, SIZE_MAX, &next_ms); }

static void is_removed_at(int at, int64_t at_ms) {
    assert_int_equal(removed_at(at, at_ms - 1), 0);
    assert_int_equal(next_ms, at_ms);
    assert_int_equal(removed_at(at, at_ms), 1);
}

/* ---------------------------------------------------------------- expiries */

static void the_writer_of_the_latest_expiry_removes_the_key_first(void **state) {
    (void)state;
    enum { NOTHING, OWN_PART, EVERYTHING };
    for (int evicted = NOTHING; evicted <= EVERYTHING; evicted++, start_again()) {
        set_until(A, "k", 2000);
        set_until(B, "k", 3000);
        push(A, C);
        push(B, D);
        for (int at = A; at <= B && evicted == OWN_PART; at++) evict_all(at);
        take_all(&cast, D, A);
        take_all(&cast, C, B);
        for (int at = A; at <= B && evicted == EVERYTHING; at++) evict_all(at);
        for (int at = A; at <= B && evicted; at++) {
            int64_t expiry = 0;
            assert_true(shard_is_evicted(node[at], named("k"), 2999, &expiry));
            assert_int_equal(expiry, 3000);
            assert_false(shard_is_evicted(node[at], named("k"), 3000, &expiry));
        }
        is_removed_at(B, 3000);
        is_removed_at(A, 3000 + GRACE);
        assert_int_equal(next_ms, EXPIRY_NEVER);
        assert_false(stored(A, "k") || has_ghosts(A, "k"));
    }
}

/* B gets the key while its time is an hour behind, so its clock does not follow that write. A's clock is a little ahead. */
static void an_expiry_counts_if_its_node_is_behind_the_writes_of_the_key(void **state) {
    (void)state;
    const int64_t hour = 3600000;
    for (int is_set = 0; is_set < 2; is_set++, start_again()) {
        now = hour + 200;
        is_set ? sadd(A, "k", "m") : set(A, "k", "v");
        tell(&cast, A, B, 0);
        now = hour;
        expire(B, "k", 2 * hour);
        tell(&cast, B, A, now);
        shard_remove_void(node[A], hour + 300, true);
        assert_int_equal(key_expiry(stored(A, "k")), 2 * hour);
    }
}

static void no_more_keys_are_removed_at_once_than_was_asked(void **state) {
    (void)state;
    for (int i = 0; i < 5; i++) set_until(A, nth(i), 2000 + i);
    assert_int_equal(shard_expire_due(node[A], 3000, GRACE, 2, &next_ms), 2);
    assert_int_equal(next_ms, 2002);
    assert_int_equal(shard_expiring_count(node[A]), 3);
}

static void many_keys_expire_on_time_with_few_hints(void **state) {
    (void)state;
    for (int evicted = 0; evicted < 2; evicted++, start_again()) {
        for (int i = 0; i < 320; i++) {
            set_until(A, nth(i), 2000 + 10 * (i * 7 % 320));
            if (evicted) evict_all(A);
        }
        set(A, "stays", "v");
        assert_true(cache_of(node[A])->due.is_cut);
        for (int i = 0; i < 320; i++) {
            bool renews = !due_covers(&cache_of(node[A])->due, 2000 + 10 * i);
            size_t hints = cache_of(node[A])->due.count;
            assert_int_equal(removed_at(A, 2000 + 10 * i), 1);
            if (!renews) assert_int_equal(cache_of(node[A])->due.count, hints - 1);
            if (renews) assert_int_equal(cache_of(node[A])->due.count, i < 240 ? 64 + (321 - i) / 16 : 319 - i);
            if (i < 319) assert_int_equal(next_ms, cache_of(node[A])->due.count ? now + 10 : now + 1);
        }
        assert_int_equal(next_ms, EXPIRY_NEVER);
    }
}

/* As removed_at, but in calls of 100 keys, none of which may do much more. */
static size_t removed_in_slices(int64_t at_ms) {
    size_t removed = 0;
    do {
        uint64_t before = shard_expiry_work(node[A]);
        removed += shard_expire_due(node[A], now = at_ms, GRACE, 100, &next_ms);
        assert_in_range(shard_expiry_work(node[A]) - before, 0, 1700);
        assert_in_range(cache_of(node[A])->due.count, 0, 4200);
    } while (next_ms <= at_ms);
    return removed;
}

static void keys_of_a_large_shard_expire_on_time_and_in_slices(void **state) {
    (void)state;
    enum { KEYS = 12000 };
    for (int times = 1; times <= 40; times += 39)
        for (int evicted = 0; evicted < 2; evicted++, start_again()) {
            for (int i = 0; i < KEYS; i++) {
                set_until(A, nth(i), 2000 + 10 * (i % times));
                if (evicted && i == KEYS / 2) evict_all(A);
            }
            assert_int_equal(removed_in_slices(1999), 0);
            for (int i = 0; i < times; i++) assert_int_equal(removed_in_slices(2000 + 10 * i), KEYS / times);
            assert_int_equal(next_ms, EXPIRY_NEVER);
        }
}

static void an_expiry_is_not_missed_if_it_is_written_behind_the_slice_that_is_being_read(void **state) {
    (void)state;
    for (int i = 0; i < 6000; i++) set_until(A, nth(i), 9000);
    assert_int_equal(shard_expire_due(node[A], now, GRACE, 100, &next_ms), 0);
    assert_true(cache_of(node[A])->hints_tag);
    for (int i = 0; i < 50; i++) expire(A, nth(i), 3000);
    assert_int_equal(removed_in_slices(3000), 50);
    assert_int_equal(next_ms, 9000);
}

static void an_expiry_that_is_refreshed_leaves_few_hints(void **state) {
    (void)state;
    set(A, "k", "v");
    for (int i = 1; i <= 65 + 66; i++) {
        expire(A, "k", 2000 + i);
        assert_int_equal(cache_of(node[A])->due.count, i < 65 ? i : (i - 65) % 66 + 1);
    }
    is_removed_at(A, 2000 + 65 + 66);
}

static void a_persist_that_outlives_its_key_is_removed(void **state) {
    (void)state;
    set(A, "k", "v");
    push(A, B);
    push(A, C);
    now = 2000;
    expire(B, "k", EXPIRY_NEVER);
    now = 2100;
    expire(C, "k", EXPIRY_NEVER);
    del(A, "k");
    push(B, A);
    push(C, A);
    is_removed_at(A, 2000 + GRACE);
    assert_null(stored(A, "k"));
}

static void an_evicted_key_that_was_made_persistent_stays(void **state) {
    (void)state;
    int64_t expiry = 0;
    set_until(A, "persist", 2000);
    expire(A, "persist", EXPIRY_NEVER);
    set_until(A, "set", 2000);
    set(A, "set", "v");
    evict_all(A);
    assert_int_equal(removed_at(A, 9000), 0);
    assert_true(shard_is_evicted(node[A], named("persist"), now, &expiry));
    assert_int_equal(expiry, EXPIRY_NEVER);
}

static void an_evicted_expiry_without_a_value_stays_until_its_time_unless_it_is_a_persist(void **state) {
    (void)state;
    for (int i = 0; i < 2; i++) {
        key_write_expiry(node[A], named(nth(i)), 2000, now);
        key_write_expiry(node[A], named(nth(i)), i ? 5000 : EXPIRY_NEVER, now);
    }
    evict_all(A);
    assert_int_equal(removed_at(A, 2000), 1);
    is_removed_at(A, 5000);
}

static void an_edit_replaces_an_expired_value_and_keeps_the_expiry_of_another(void **state) {
    (void)state;
    set_until(A, "k", 2000);
    set(B, "k", "v");
    push(B, A);
    shard_edit(node[A], named("k"), bytes_str("a"), 1999);
    assert_int_equal(shard_own(node[A]), 3);
    assert_int_equal(key_expiry(stored(A, "k")), 2000);
    shard_edit(node[A], named("k"), bytes_str("b"), 2000);
    assert_int_equal(key_expiry(stored(A, "k")), EXPIRY_NEVER);
}

static void a_ghost_that_a_peer_sent_expires(void **state) {
    (void)state;
    set_until(B, "k", 2000);
    evict_all(B);
    assert_false(shard_lacks_values(node[B]));
    take_all(&cast, B, A);
    assert_true(shard_lacks_values(node[A]));
    assert_int_equal(cache_of(node[A])->due.items->at_ms, 2000);
    is_removed_at(A, 2000 + GRACE);
    assert_false(shard_lacks_values(node[A]));
}

static void keepttl_keeps_an_evicted_expiry_unless_it_has_passed(void **state) {
    (void)state;
    set_until(A, "early", 2000);
    set_until(A, "late", 3000);
    evict_all(A);
    now = 2000;
    shard_set(node[A], named("early"), bytes_str("v"), true, now);
    shard_set(node[A], named("late"), bytes_str("v"), true, now);
    assert_false(key_has_expiry(stored(A, "early")));
    assert_int_equal(key_expiry(stored(A, "late")), 3000);
}

static void the_only_key_that_has_not_expired_is_found_at_random(void **state) {
    (void)state;
    for (int i = 0; i < 200; i++) set_until(A, nth(i), 2000);
    set(A, "k", "v");
    for (int i = 0; i < 40; i++) assert_ptr_equal(shard_key_random(node[A], 0, &rng, 2000), stored(A, "k"));
    hset(A, "h", "stays", "v");
    for (int i = 0; i < 200; i++) {
        hincr(A, "h", nth(i));
        hdel(A, "h", nth(i));
    }
    for (int i = 0; i < 40; i++) assert_true(bytes_is(field_name(key_field_random(stored(A, "h"), KEY_HASH, &rng)), "stays"));
}

static void random_keys_and_fields_are_equally_likely(void **state) {
    (void)state;
    int keys[10] = {0}, fields[10] = {0};
    for (int i = 0; i < 10; i++) {
        set(A, nth(i), "v");
        hincr(B, "h", nth(i));
    }
    for (int i = 0; i < 3000; i++) {
        keys[key_name(shard_key_random(node[A], 0, &rng, now)).data[1] - '0']++;
        fields[field_name(key_field_random(stored(B, "h"), KEY_HASH, &rng)).data[1] - '0']++;
    }
    for (int i = 0; i < 10; i++) {
        assert_in_range(keys[i], 240, 360);
        assert_in_range(fields[i], 240, 360);
    }
}

static void each_database_counts_its_own_keys(void **state) {
    (void)state;
    for (int database = 0; database < 3; database++) {
        set(A, in_database(database, "k"), "v");
        for (int i = 0; i <= database; i++) set_until(A, in_database(database, nth(i)), 2000);
    }
    for (unsigned database = 0; database < 4; database++) {
        assert_int_equal(shard_database_counts(node[A], database).keys, database < 3 ? database + 2 : 0);
        assert_int_equal(shard_database_counts(node[A], database).expiring, database < 3 ? database + 1 : 0);
    }
    shard_reset(node[A], 1);
    assert_int_equal(shard_database_counts(node[A], 1).keys + shard_database_counts(node[A], 1).expiring, 0);
}

/* ------------------------------------------------------------- revocations */

static bool revoke_until(int at, const char *key, int64_t until_ms) { return shard_revoke(node[at], named(key), until_ms, 0, now); }
static int64_t revoked_until(int at, const char *key) { return shard_revoked_until(node[at], named(key).hash); }
static void all_have_applied(int at) { shard_stable(node[at], shard_applied(node[at])); }

static void a_revocation_only_gets_longer(void **state) {
    (void)state;
    set(A, "k", "v");
    assert_true(revoke_until(A, "k", 5000));
    assert_false(revoke_until(A, "k", 5000));
    assert_false(revoke_until(A, "k", 4000));
    assert_int_equal(shard_own(node[A]), 3);
    assert_int_equal(revoked_until(A, "k"), 5000);
    shard_tick(node[A], now + 70); /* the clocks of writes are ahead */
    revoke_until(A, "k", 6000);
    assert_int_equal(revoked_until(A, "k"), 6070);
    assert_int_equal(totals[A].revoked, 1);
    now = 2000;
    revoke_until(A, "other", 7000);
    shard_flush(node[A], now);
    push(A, B);
    assert_int_equal(revoked_until(B, "k"), 6070);
    assert_int_equal(revoked_until(B, "other"), 7000);
    assert_false(shard_has_void(node[B]));
}

static void a_revocation_ends_after_three_rounds_of_all_members(void **state) {
    (void)state;
    revoke_until(A, "k", 2000);
    revoke_until(A, "other", 900000);
    all_have_applied(A);
    assert_false(shard_remembers(node[A]));
    assert_int_equal(removed_at(A, 2000), 0);
    assert_true(shard_remembers(node[A]));
    all_have_applied(A);
    revoke_until(A, "k", 3000);
    all_have_applied(A);
    assert_false(shard_remembers(node[A]));
    for (int round = 0; round < 3; round++) {
        assert_int_equal(removed_at(A, now + LOOK_AGAIN), 0);
        assert_int_equal(next_ms, now + LOOK_AGAIN);
        all_have_applied(A);
        for (int i = 0; i < 2; i++) shard_stable(node[A], &(struct vclock){0}); /* a member is behind */
    }
    assert_int_equal(removed_at(A, now + LOOK_AGAIN), 1);
    assert_int_equal(revoked_until(A, "k"), INT64_MIN);
    assert_int_equal(totals[A].revoked, 1);
    assert_int_equal(cache_of(node[A])->revoked.quotas.owners->use.unknown, 1);
    all_have_applied(A);
    assert_false(shard_remembers(node[A]));
}

static void removed_revocations_are_forgotten_every_ten_seconds(void **state) {
    (void)state;
    revoke_until(A, "first", 2000);
    revoke_until(A, "second", 2001);
    revoke_until(A, "stays", 2000);
    removed_at(A, 1500);
    del(A, in_database(DATABASE_REVOKED, "first"));
    del(A, in_database(DATABASE_REVOKED, "second"));
    removed_at(A, 2000);
    assert_int_equal(totals[A].revoked, 2);
    removed_at(A, 11999);
    assert_int_equal(totals[A].revoked, 2);
    removed_at(A, 12000);
    assert_int_equal(totals[A].revoked, 1);
    assert_int_equal(revoked_until(A, "stays"), 2000);
}

static void a_shard_takes_only_so_many_revocations(void **state) {
    (void)state;
    set(A, "evicted", "v");
    evict_all(A);
    set(A, "known", "v");
    for (int i = 0; i < 16384; i++) {
        if (i == 2047 || i == 2048) assert_int_equal(shard_may_revoke(node[A], named("new"), 0, &(uint64_t){0}, now), i < 2048 ? REVOCABLE : REVOKED_TOO_MANY_UNKNOWN);
        if (i == 16383) assert_int_equal(shard_may_revoke(node[A], named("known"), 0, &(uint64_t){0}, now), REVOCABLE);
        if (i == 16383) assert_int_equal(shard_may_revoke(node[A], named("evicted"), 0, &(uint64_t){0}, now), REVOCABLE);
        revoke_until(A, nth(i), 5000 + i);
    }
    assert_int_equal(shard_may_revoke(node[A], named("known"), 0, &(uint64_t){0}, now), REVOKED_TOO_MANY);
    assert_int_equal(shard_may_revoke(node[A], named("k0"), 0, &(uint64_t){0}, now), REVOCABLE);
}

static void each_void_key_is_removed_by_one_write(void **state) {
    (void)state;
    for (int evicted = 0; evicted < 2; evicted++, start_again()) {
        for (int i = 0; i < 9; i++) {
            revoke_until(A, nth(i), 5000);
            sadd(B, nth(i), "a");
            sadd(B, nth(i), "b");
        }
        if (evicted) evict_all(B);
        take_all(&cast, B, A);
        push(A, B);
        for (int at = A; at <= B; at++) {
            uint64_t own = shard_own(node[at]);
            assert_int_equal(cache_of(node[at])->revoked.arrived_count, 9);
            shard_remove_void(node[at], now, true);
            assert_false(shard_has_void(node[at]));
            assert_int_equal(shard_own(node[at]), own + 9);
            assert_int_equal(shard_key_count(node[at]) + shard_evicted_count(node[at]), 0);
        }
        set(C, "k0", "v");
        push(C, A);
        assert_true(shard_has_void(node[A]));
    }
}

static void after_a_revocation_the_clock_of_a_write_decides(void **state) {
    (void)state;
    static const struct {
        int64_t written, arrives;
        bool sure, stays;
    } rows[] = {{4999, 5000, true, false}, {5000, 5000, true, true}, {5000, 4999, true, false}, {5000, 4999, false, true}, {4999, 4999, false, false}};
    for (size_t i = 0; i < COUNT(rows); i++, start_again()) {
        revoke_until(A, "k", 5000);
        revoke_until(A, "n", 5000);
        now = rows[i].written;
        set(B, "k", "v");
        incr(C, "n");
        now = 6000;
        expire(B, "k", 9000);
        push(B, A);
        push(C, A);
        shard_remove_void(node[A], rows[i].arrives, rows[i].sure);
        assert_int_equal(stored(A, "k") != NULL, rows[i].stays);
        assert_int_equal(exists(A, "n"), rows[i].stays);
    }
}

static void only_the_void_members_of_a_small_set_are_removed(void **state) {
    (void)state;
    for (int i = 0; i < 8; i++) {
        revoke_until(A, nth(i), 5000);
        sadd(B, nth(i), "void");
        shard_add_member(node[C], named(nth(i)), bytes_str("valid"), 6000);
    }
    push(B, A);
    push(C, A);
    shard_remove_void(node[A], 6000, true);
    for (int i = 0; i < 8; i++) assert_int_equal(key_field_count(stored(A, nth(i)), KEY_SET), 1);
}

static void only_the_void_fields_of_a_hash_are_removed(void **state) {
    (void)state;
    struct note note = {.flags = 5};
    revoke_until(A, "h", 5000);
    hset(B, "h", "void", "v");
    now = 6000;
    hset(B, "h", "valid", "v");
    shard_write_note(node[B], named("h"), &note, now);
    push(B, A);
    shard_remove_void(node[A], now, true);
    push(A, B);
    for (int at = A; at <= B; at++) {
        assert_int_equal(key_field_count(stored(at, "h"), KEY_HASH), 1);
        assert_non_null(key_field(node[at], stored(at, "h"), KEY_HASH, bytes_str("valid")));
        assert_true(shard_read_note(node[at], stored(at, "h"), &note));
    }
}

/* -------------------------------------------------------------------- tags */

static void set_tagged(int at, const char *key, const char *name) {
    set(at, key, "1");
    tag(at, key, name);
}

static void purge(int at, const char *name, enum purge_how how) { shard_purge(node[at], bytes_str(name), how, now, now); }
static struct purge purge_of(int at, const char *name) { return purges_of(&purges[at], named(name).hash); }
static bool is_purged(int at, const char *key) { return key_is_purged(node[at], stored(at, key)); }

static int sweep(int at) {
    int calls = 1;
    for (shard_sweep_purged(node[at], now); cache_of(node[at])->sweep.runs && calls < 100; calls++) shard_sweep_purged(node[at], now);
    return calls;
}

static void a_purge_is_later_than_all_tags_and_purges_that_its_node_knows(void **state) {
    (void)state;
    now = 9000;
    set_tagged(B, "k", "t");
    now = 1000;
    push(B, A);
    purge(A, "t", PURGE_HARD);
    purge(A, "t", PURGE_SOFT);
    assert_int_equal(purge_of(A, "t").clock[PURGE_HARD], CLOCK(9000) + 1);
    assert_int_equal(purge_of(A, "t").clock[PURGE_SOFT], CLOCK(9000) + 2);
    assert_int_equal(purge_of(A, "t").heard, 2);
    assert_int_equal(shard_tag(node[A], bytes_str("t"), now).clock, CLOCK(9000) + 3);
    shard_remove_purged(node[A], named("k"), now);
    assert_null(stored(A, "k"));
    shard_purge(node[A], bytes_str("u"), PURGE_HARD, 20000, now);
    assert_int_equal(purge_of(A, "u").clock[PURGE_HARD], CLOCK(20000));
    assert_int_equal(node[A]->clock >> 16, 9000);
}

static void only_the_tags_of_a_note_count_for_its_purges(void **state) {
    (void)state;
    struct note note = {.tag_count = 2, .tags = {shard_tag(node[A], bytes_str("t"), now), shard_tag(node[A], bytes_str("u"), now)}};
    purge(A, "u", PURGE_HARD);
    assert_int_equal(note_purges(node[A], &note).clock[PURGE_HARD], CLOCK(now));
    note.tag_count = 1;
    assert_int_equal(note_purges(node[A], &note).clock[PURGE_HARD], 0);
}

static void of_concurrent_purges_of_a_tag_the_later_one_goes_into_the_floor(void **state) {
    (void)state;
    purges_limit(&purges[A], 1);
    for (int i = 0; i < 64; i++) {
        now = 1000 + i;
        purge(A, nth(i), PURGE_HARD);
        now = 2000 + i;
        purge(B, nth(i), PURGE_HARD);
    }
    push(B, A);
    sweep(A);
    assert_int_equal(purge_of(A, "any").clock[PURGE_HARD], CLOCK(2007));
}

static void a_sweep_goes_through_all_databases_once(void **state) {
    (void)state;
    for (int i = 0; i < 60; i++) set_tagged(A, in_database(i % 3, nth(i)), i % 2 ? "odd" : "even");
    assert_int_equal(sweep(A), 1);
    now = 2000;
    purge(A, "odd", PURGE_HARD);
    assert_int_equal(sweep(A), 6); /* 16 of 20 keys in a call */
    for (int i = 0; i < 60; i++) assert_int_equal(exists(A, in_database(i % 3, nth(i))), i % 2 == 0);
    set_tagged(A, "new", "odd");
    assert_int_equal(sweep(A), 1);
    set_tagged(B, "late", "odd"); /* with the very clock of the purge */
    push(B, A);
    assert_int_equal(sweep(A), 3);
    assert_false(exists(A, "late"));
    assert_true(exists(A, "new"));
}

static void the_oldest_purges_become_one_of_all_tags(void **state) {
    (void)state;
    purges_limit(&purges[A], UINT64_MAX);
    assert_int_equal(purges[A].most, PURGES_MOST);
    purges_limit(&purges[A], 900);
    assert_int_equal(purges[A].most, 74);
    purges_limit(&purges[A], 1);
    purges_limit(&purges[B], 0);
    purges_limit(&purges[C], 1);
    for (int i = 0; i < 64; i++, now++) purge(A, nth(i), i % 2 ? PURGE_SOFT : PURGE_HARD);
    assert_int_equal(purges_count(&purges[A]), 64);
    push(A, C);
    sweep(C);
    assert_int_equal(purges_count(&purges[C]), 56);
    purge(A, "one more", PURGE_SOFT);
    assert_int_equal(purge_of(A, "any").heard, 65);
    push(A, B);
    sweep(B);
    for (int at = A; at <= B; at++) {
        assert_int_equal(purges_count(&purges[at]), 57);
        assert_int_equal(key_field_count(stored(at, PURGES_KEY), KEY_HASH), 58);
        assert_int_equal(purge_of(at, "any").clock[PURGE_HARD], CLOCK(1007));
        assert_int_equal(purge_of(at, "k8").clock[PURGE_HARD], CLOCK(1008));
    }
    shard_flush(node[A], now);
    assert_int_equal(purges_bytes(node[A]), 0);
    assert_int_equal(purge_of(A, "any").clock[PURGE_HARD], CLOCK(1064));
    shard_reset(node[B], 1);
    assert_int_equal(purge_of(B, "k8").clock[PURGE_HARD], 0);
    shard_flush(node[D], now);
    assert_null(stored(D, PURGES_KEY));
}

static void purges_that_are_malformed_or_known_do_not_count(void **state) {
    (void)state;
    static const struct {
        const char *name;
        size_t name_len;
        const char *clock;
        uint64_t heard, tags;
    } rows[] = {
        {"\2any tag.", 9, "55555555", 0, 0}, {"\1any tag", 8, "55555555", 0, 0},  {"\1any tag.", 9, "5555555", 0, 0},  {"\1any tag.", 9, "\2005555555", 0, 0},
        {"\1any tag.", 9, "55555555", 1, 1}, {"\1any tag.", 9, "55555555", 1, 1}, {"", 0, "55555555", 2, 0},           {"\1any tag.", 9, "55555555", 2, 0},
        {"\0any tag.", 9, "\177\377\377\377\377\377\377\377", 3, 1},
    };
    for (size_t i = 0; i < COUNT(rows); i++) {
        purges_field_arrives(node[A], bytes_of(rows[i].name, rows[i].name_len), bytes_str(rows[i].clock));
        assert_int_equal(purges_heard(&purges[A]), rows[i].heard);
        assert_int_equal(purges_count(&purges[A]), rows[i].tags);
    }
    purge(A, "t", PURGE_HARD);
    assert_int_equal(purges_heard(&purges[A]), 4);
}

static void an_evicted_value_with_tags_may_be_purged(void **state) {
    (void)state;
    set_tagged(A, "k", "t");
    set(A, "plain", "v");
    push(A, B);
    evict_all(A);
    take_all(&cast, A, C);
    assert_false(shard_may_be_purged(node[C], named("k").hash));
    purge(C, "t", PURGE_HARD);
    assert_true(shard_may_be_purged(node[C], named("k").hash));
    assert_false(shard_may_be_purged(node[C], named("plain").hash));
    give_back(B, C, "k");
    assert_true(is_purged(C, "k"));
}

/* D hears of C's DEL, and not of the removal that B had made before. */
static void older_members_go_with_their_tags(void **state) {
    (void)state;
    sadd(A, "s", "a");
    tag(A, "s", "t");
    sadd(A, "s", "b");
    for (int to = B; to <= D; to++) push(A, to);
    shard_remove_field(node[B], named("s"), KEY_SET, bytes_str("a"), now);
    push(B, C);
    del(C, "s");
    push(C, D);
    assert_false(exists(D, "s"));
}

static void a_write_to_a_removed_collection_brings_its_tags_along(void **state) {
    (void)state;
    set_tagged(A, "k", "t");
    sadd(A, "s", "a");
    tag(A, "s", "t");
    push(A, B);
    del(A, "k");
    assert_false(shard_has_untagged(node[A]));
    purge(A, "t", PURGE_HARD);
    sweep(A);
    assert_true(shard_has_untagged(node[A]));
    assert_false(shard_has_untagged(node[A]));
    sadd(B, "s", "b");
    incr(B, "k");
    push(B, A);
    assert_true(is_purged(A, "s"));
    assert_true(is_purged(A, "k"));
}

static void of_too_many_concurrent_tags_the_least_count(void **state) {
    (void)state;
    struct note note;
    set(A, "k", "v");
    push(A, B);
    for (uint32_t at = A; at <= B; at++) {
        note = (struct note){.flags = 7 + at, .stale = 9 - at};
        for (uint64_t i = NOTE_TAGS_MAX; i--;) assert_true(note_add_tag(&note, (struct tag){2 * i + at, 5}));
        assert_false(note_add_tag(&note, (struct tag){999, 5}));
        assert_true(note_add_tag(&note, (struct tag){at, 4}));
        assert_true(note_add_tag(&note, (struct tag){at, 6}));
        shard_write_note(node[at], named("k"), &note, now);
    }
    push(B, A);
    assert_true(shard_read_note(node[A], stored(A, "k"), &note));
    assert_int_equal(note.flags, 8);
    assert_int_equal(note.stale, 9);
    assert_int_equal(note.tag_count, NOTE_TAGS_MAX);
    for (uint64_t i = 0; i < NOTE_TAGS_MAX; i++) {
        assert_true(note_has_tag(&note, i));
        assert_int_equal(note.tags[i].clock, i < 2 ? 4 : 5);
    }
    assert_false(note_has_tag(&note, NOTE_TAGS_MAX));
    note_clear(&note);
    assert_false(note_has_tag(&note, 0));
    assert_true(note_add_tag(&note, (struct tag){0, 9}));
    assert_true(note_add_tag(&note, (struct tag){7, 9}));
    assert_int_equal(note.tag_count, 2);
    assert_int_equal(note.tags[1].hash, 7);
}

static void a_note_is_read_as_far_as_its_fields_are_whole(void **state) {
    (void)state;
    static const char text[] = "\x09\0\0" "\1\0\4\0\0\0\5" "\2\0\1x" "\3\0\x11" "the tag.a clock.x"; /* unknown, flags, a short mark, a tag and a byte */
    struct note note;
    sadd(A, "s", "m");
    for (size_t len = 0; len < sizeof text; len++) {
        write_note(node[A], named("s"), stored(A, "s"), bytes_str(""), bytes_of(text, len), 1, now);
        assert_int_equal(shard_read_note(node[A], stored(A, "s"), &note), len >= 10);
        assert_int_equal(note.flags, len >= 10 ? 5 : 0);
        assert_int_equal(note.stale, 0);
        assert_int_equal(note.tag_count, len == sizeof text - 1);
    }
    shard_write_note(node[A], named("s"), &NOTE_EMPTY, now);
    assert_false(shard_read_note(node[A], stored(A, "s"), &note));
}

static void a_note_does_not_count_for_a_concurrent_value(void **state) {
    (void)state;
    struct note note = {.flags = 5};
    set(A, "k", "a");
    set(B, "k", "b");
    shard_write_note(node[A], named("k"), &note, now);
    push(A, B);
    assert_false(shard_read_note(node[B], stored(B, "k"), &note));
    push(A, C);
    shard_write_note(node[C], named("k"), &(struct note){.flags = 6}, now);
    set(A, "k", "again");
    push(C, A);
    assert_false(shard_read_note(node[A], stored(A, "k"), &note));
}

static void a_note_only_replaces_one_with_the_same_tags(void **state) {
    (void)state;
    struct note note;
    struct view view;
    set_tagged(A, "k", "t");
    tag(A, "k", "u");
    tag(A, "k", "t");
    assert_true(shard_read_note(node[A], stored(A, "k"), &note));
    assert_int_equal(note.tag_count, 2);
    struct part_walk notes = {.part = key_part(stored(A, "k"), KIND_NOTE)};
    assert_int_equal(notes.part->live, 2);
    assert_int_equal(field_element(part_next(&notes), &view)->siblings->clock, CLOCK(now)); /* that of the value */
}

static void an_increment_changes_the_version_even_if_its_clock_is_earlier(void **state) {
    (void)state;
    shard_set(node[A], named("k"), bytes_str("1"), false, 5000);
    uint64_t version = shard_version(node[A], stored(A, "k"), NULL);
    incr(B, "k");
    push(B, A);
    assert_int_equal(shard_version(node[A], stored(A, "k"), NULL), version + 1);
}

static void a_concurrent_increment_with_the_same_clock_raises_the_version(void **state) {
    (void)state;
    for (int from = A; from <= D; from++)
        for (int to = A; to <= D; to++, start_again()) {
            if (from == to) continue;
            incr(from, "k");
            incr(to, "k");
            uint64_t version = shard_version(node[to], stored(to, "k"), NULL);
            push(from, to);
            assert_true(shard_version(node[to], stored(to, "k"), NULL) > version);
        }
}

static void each_soft_purge_changes_the_version(void **state) {
    (void)state;
    struct note note;
    set_tagged(A, "k", "t");
    shard_read_note(node[A], stored(A, "k"), &note);
    uint64_t fresh = shard_version(node[A], stored(A, "k"), &note);
    now = 65521; /* the clock is a multiple of the prime that versions use */
    for (uint64_t i = 1; i < 3; i++) {
        purge(A, "t", PURGE_SOFT);
        assert_int_equal(shard_version(node[A], stored(A, "k"), &note), fresh + i);
        assert_int_equal(note_purges(node[A], &note).heard, i);
        assert_false(is_purged(A, "k"));
    }
}

/* ------------------------------------------------------------------ leases */

static void a_lease_ends_with_its_time_or_with_its_value(void **state) {
    (void)state;
    struct lease written = {.token = 11, .version = 22, .until_ms = 3000, .heard = 33, .of_value = true}, read = {0};
    set(A, "k", "v");
    push(A, B);
    shard_write_lease(node[A], named("k"), &written, now);
    assert_true(shard_read_lease(node[A], named("k"), 2999, &read));
    assert_true(read.token == 11 && read.version == 22 && read.until_ms == 3000 && read.heard == 33 && read.of_value);
    assert_false(shard_read_lease(node[A], named("k"), 3000, &read));
    push(A, C);
    assert_false(shard_read_lease(node[C], named("k"), now, &read));
    expire(A, "k", 2000);
    assert_false(shard_read_lease(node[A], named("k"), 2000, &read));
    del(B, "k");
    push(B, A);
    assert_false(shard_read_lease(node[A], named("k"), now, &read));
    assert_false(shard_read_lease(node[A], named("none"), now, &read));
}

static void leases_without_a_value_are_removed_when_the_last_one_ends(void **state) {
    (void)state;
    lease(A, "k", 3000);
    push(A, B);
    lease(B, "k", 2000);
    is_removed_at(A, 3000);
    is_removed_at(B, 3000 + GRACE);
}

static void a_note_of_another_node_waits_for_its_value(void **state) {
    (void)state;
    set(A, "k", "v");
    push(A, B);
    tag(B, "k", "t");
    push(B, C);
    purge(C, "t", PURGE_HARD);
    sweep(C);
    assert_int_equal(removed_at(C, 900000), 0);
    assert_int_equal(evict_all_by(C, (struct eviction){.how = EVICT_KEYS}), 0);
    push(A, C);
    assert_true(is_purged(C, "k"));
    del(A, "k");
    push(A, B);
    assert_int_equal(removed_at(B, now), 1);
}

/* ---------------------------------------------------------------- watchers */

static char heard[1024];

static void hear(const char *text) { strcat(strcat(heard, *heard ? ", " : ""), text); }

#define HEARD(text)                       \
    do {                                  \
        end_command(A);                   \
        assert_string_equal(heard, text); \
        *heard = 0;                       \
    } while (0)

static void tracked(void *arg, uint32_t shard, struct key_ref key) {
    (void)arg, (void)shard;
    hear(key.hash ? text_of("%.*s", (int)key.name.len, key.name.data) : "all");
}

static void a_tracker_hears_of_a_key_once_in_a_command(void **state) {
    (void)state;
    static const struct shard_tracker tracker = {tracked, NULL};
    shard_track(node[A], &tracker);
    set_until(A, "k", 2000);
    sadd(A, "s", "m");
    HEARD("k, s");
    sadd(A, "s", "n");
    HEARD("s");
    sadd(A, "s", "m");
    tag(A, "k", "t");
    put(A, "stream", KEY_GROUP, "g", "v");
    HEARD("");
    removed_at(A, 2000);
    HEARD("k");
    shard_flush(node[A], now);
    set(A, "k", "v");
    HEARD("all, k");
    push(A, B);
    shard_flush(node[B], now);
    set(B, "b", "v");
    push(B, A);
    HEARD("all, b");
    set(A, in_database(1, "k"), "v");
    HEARD(in_database(1, "k"));
    shard_flush_database(node[A], 1, now);
    incr(A, "n");
    HEARD("all, n");
    assert_int_equal(shard_paths(node[A])->databases_deleted, 1);
    shard_reset(node[A], 1);
    HEARD("all");
    shard_track(node[A], NULL);
    assert_null(cache_of(node[A])->watched);
}

static void followed(void *arg, uint32_t shard, uint64_t key_hash, bool by_flush) {
    (void)arg, (void)shard;
    assert_int_equal(key_hash, named("k").hash);
    hear(by_flush ? "flushed" : "outdated");
}

static void a_follower_hears_once_for_each_copy_and_before_a_tracker(void **state) {
    (void)state;
    static const struct shard_follower follower = {followed, NULL, NULL};
    static const struct shard_tracker tracker = {tracked, NULL};
    shard_follow(node[A], &follower);
    set_until(A, "k", 2000);
    set(A, "k", "v");
    HEARD("outdated");
    shard_track(node[A], &tracker);
    shard_follow(node[A], &follower);
    set(A, "k", "w");
    HEARD("outdated, k");
    shard_follow(node[A], &follower);
    push(A, B);
    shard_flush(node[B], now);
    push(B, A);
    HEARD("flushed, all");
    shard_track(node[A], NULL);
    shard_follow(node[A], NULL);
    assert_false(node[A]->tells_all);
}

static void observed(void *arg, const struct shard_change *change) {
    static const char *const kinds[] = {[CHANGE_EXPIRED] = "expired", [CHANGE_BEGINS] = "begins", [CHANGE_ENDS] = "ends"};
    (void)arg;
    assert_int_equal(change->shard, 9);
    assert_int_equal(change->key.hash, named("k").hash);
    char sign = change->lives ? '+' : '-';
    if (change->kind == CHANGE_ELEMENT) hear(text_of("%c%s", sign, type_table[change->type].name));
    else if (change->kind == CHANGE_EXPIRY) hear(text_of("%cexpiry after %d", sign, change->was_due == EXPIRY_NEVER ? -1 : (int)change->was_due));
    else hear(kinds[change->kind]);
}

static void unlocks(void *arg) { hear(arg); }

static void an_observer_hears_what_changes_at_a_key(void **state) {
    (void)state;
    static const struct shard_observer observer = {observed, unlocks, "done", NULL};
    node[A]->index = 9;
    shard_observe_changes(node[A], &observer);
    set_until(B, "k", 2000);
    push(B, A);
    HEARD("+string, begins, +expiry after -1, done");
    HEARD("");
    expire(B, "k", 3000);
    push(B, A);
    HEARD("-expiry after 2000, +expiry after -1, done");
    removed_at(A, 9000);
    HEARD("expired, ends, done");
    sadd(A, "k", "m");
    del(A, "k");
    HEARD("+set, begins, -set, ends, done");
    shard_add_to_field(node[A], named("k"), KEY_ZSET, bytes_str("m"), FIXED_ONE, now);
    HEARD("+zset, begins, done");
    shard_add_to_field(node[A], named("k"), KEY_ZSET, bytes_str("m"), 0, now);
    HEARD("");
    shard_add_to_field(node[A], named("k"), KEY_ZSET, bytes_str("m"), FIXED_ONE, now);
    HEARD("+zset, done");
    shard_flush(node[A], now);
    HEARD("");
    assert_int_equal(shard_paths(node[A])->flush_resets, 1);
    shard_observe_changes(node[A], NULL);
    assert_null(cache_of(node[A])->watched);
}

static void added(void *arg, uint64_t key_hash, enum key_type type, uint32_t writer) {
    (void)arg;
    assert_int_equal(key_hash, named("k").hash);
    hear(text_of("%s by %u", type_table[type].name, writer));
}

static void gone(void *arg, uint64_t key_hash) {
    (void)arg;
    assert_int_equal(key_hash, named("k").hash);
    hear("gone");
}

static void a_listener_hears_of_new_elements_and_removed_keys(void **state) {
    (void)state;
    static const struct shard_listener listener = {added, gone, NULL};
    shard_listen(node[A], &listener);
    insert(A, "k", 0, "v");
    tag(A, "k", "t");
    put(A, "k", KEY_GROUP, "g", "v");
    del(A, "k");
    HEARD("list by 1, gone");
    hincr(B, "k", "f");
    push(B, A);
    del(B, "k");
    push(B, A);
    HEARD("hash by 2, gone");
}

static void a_watch_is_broken_by_what_clients_can_see(void **state) {
    (void)state;
    static const char *const keys[] = {"expired", "expires", "purged", "long", "absent"};
    struct watch watches[COUNT(keys)];
    set_until(B, "expired", 2000);
    set_until(A, "expires", 3000);
    set_tagged(A, "purged", "t");
    set(B, "long", zeros(2000));
    push(B, A);
    for (size_t i = 0; i < COUNT(keys); i++) shard_watch(node[A], named(keys[i]), 2000, &watches[i]);
    del(B, "expired");
    take_all(&cast, B, A);
    purge(A, "t", PURGE_HARD);
    for (size_t i = 0; i < COUNT(keys); i++) assert_int_equal(shard_watch_broken(node[A], named(keys[i]), &watches[i], 3000), i == 1 || i == 2);
    shard_unwatch(node[A], named("long"));
    shard_reset(node[A], 1);
    assert_true(shard_watch_broken(node[A], named("absent"), &watches[4], 3000));
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(the_writer_of_the_latest_expiry_removes_the_key_first),
        CASE(an_expiry_counts_if_its_node_is_behind_the_writes_of_the_key),
        CASE(no_more_keys_are_removed_at_once_than_was_asked),
        CASE(many_keys_expire_on_time_with_few_hints),
        CASE(keys_of_a_large_shard_expire_on_time_and_in_slices),
        CASE(an_expiry_is_not_missed_if_it_is_written_behind_the_slice_that_is_being_read),
        CASE(an_expiry_that_is_refreshed_leaves_few_hints),
        CASE(a_persist_that_outlives_its_key_is_removed),
        CASE(an_evicted_key_that_was_made_persistent_stays),
        CASE(an_evicted_expiry_without_a_value_stays_until_its_time_unless_it_is_a_persist),
        CASE(an_edit_replaces_an_expired_value_and_keeps_the_expiry_of_another),
        CASE(a_ghost_that_a_peer_sent_expires),
        CASE(keepttl_keeps_an_evicted_expiry_unless_it_has_passed),
        CASE(the_only_key_that_has_not_expired_is_found_at_random),
        CASE(random_keys_and_fields_are_equally_likely),
        CASE(each_database_counts_its_own_keys),
        CASE(a_revocation_only_gets_longer),
        CASE(a_revocation_ends_after_three_rounds_of_all_members),
        CASE(removed_revocations_are_forgotten_every_ten_seconds),
        CASE(a_shard_takes_only_so_many_revocations),
        CASE(each_void_key_is_removed_by_one_write),
        CASE(after_a_revocation_the_clock_of_a_write_decides),
        CASE(only_the_void_members_of_a_small_set_are_removed),
        CASE(only_the_void_fields_of_a_hash_are_removed),
        CASE(a_purge_is_later_than_all_tags_and_purges_that_its_node_knows),
        CASE(only_the_tags_of_a_note_count_for_its_purges),
        CASE(of_concurrent_purges_of_a_tag_the_later_one_goes_into_the_floor),
        CASE(a_sweep_goes_through_all_databases_once),
        CASE(the_oldest_purges_become_one_of_all_tags),
        CASE(purges_that_are_malformed_or_known_do_not_count),
        CASE(an_evicted_value_with_tags_may_be_purged),
        CASE(older_members_go_with_their_tags),
        CASE(a_write_to_a_removed_collection_brings_its_tags_along),
        CASE(of_too_many_concurrent_tags_the_least_count),
        CASE(a_note_is_read_as_far_as_its_fields_are_whole),
        CASE(a_note_does_not_count_for_a_concurrent_value),
        CASE(a_note_only_replaces_one_with_the_same_tags),
        CASE(an_increment_changes_the_version_even_if_its_clock_is_earlier),
        CASE(a_concurrent_increment_with_the_same_clock_raises_the_version),
        CASE(each_soft_purge_changes_the_version),
        CASE(a_lease_ends_with_its_time_or_with_its_value),
        CASE(leases_without_a_value_are_removed_when_the_last_one_ends),
        CASE(a_note_of_another_node_waits_for_its_value),
        CASE(a_tracker_hears_of_a_key_once_in_a_command),
        CASE(a_follower_hears_once_for_each_copy_and_before_a_tracker),
        CASE(an_observer_hears_what_changes_at_a_key),
        CASE(a_listener_hears_of_new_elements_and_removed_keys),
        CASE(a_watch_is_broken_by_what_clients_can_see),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
