/* How expiries of fields are stored: their bytes, and changes between the forms. */
#include <stdio.h>

#include "lattice/cache/reclaim.h"
#include "lattice/eviction/uses.h"
#include "lattice/shard.h"
#include "lattice/storage/ghosts.h"
#include "lattice/values/format.h"
#include "lattice/storage/trailer.h"
#include "test/unit/lattice_cast.h"

#define HOUR_MS INT64_C(3600000)

static struct cast cast;
static int64_t now_ms;

static void begin(void) {
    now_ms = INT64_C(1800000000000);
    cast_init(&cast, 1 << 26);
    for (int at = 0; at < ALL; at++) shard_set_peers(cast.shard[at], true, 0);
}

static struct key_ref hash(void) { return ref(&cast, A, "h"); }
static const struct key *found_at(int at) { return shard_find(cast.shard[at], hash(), now_ms); }

static struct bytes digits(uint64_t number, int width) {
    static char text[256];
    return bytes_of(text, (size_t)snprintf(text, sizeof text, "%0*u", width, (unsigned)number));
}

static void tell_new(int from, int to) {
    if (applied(&cast, to, from) < shard_own(cast.shard[from])) tell(&cast, from, to, now_ms);
}

/* -------------------------------------------------------------------- bytes */

enum command { HSET, HSETEX, HEXPIRE };

/* A sends commands of ten fields each, and B gets their deltas. */
static void write_all(enum command command, unsigned fields) {
    struct shard *shard = cast.shard[A];
    for (unsigned i = 0; i < fields; i++) {
        struct bytes name = digits(i, 10);
        if (i % 10 == 0) shard_write_at(shard, shard_tick(shard, ++now_ms));
        if (command == HEXPIRE)
            shard_expire_field(shard, hash(), name, now_ms + HOUR_MS, now_ms);
        else
            shard_set_field_until(shard, hash(), name, name, command == HSET ? EXPIRY_NEVER : now_ms + HOUR_MS, now_ms);
    }
    tell_new(A, B);
    now_ms += 60000;
}

/* The most bytes of the hash: on its writer, on a peer, and after a restart. */
static uint64_t bytes_after(enum command first, enum command then, int times, unsigned fields) {
    uint64_t most = 0;
    begin();
    write_all(first, fields);
    while (times--) write_all(then, fields);
    take_all(&cast, A, C);
    for (int at = A; at <= C; at++) {
        assert_int_equal(shard_digest(cast.shard[at]), shard_digest(cast.shard[A]));
        assert_int_equal(key_field_count(found_at(at), KEY_HASH), fields);
        if (key_mem_bytes(found_at(at), 0) > most) most = key_mem_bytes(found_at(at), 0);
    }
    cast_fini(&cast);
    return most;
}

static void an_expiry_takes_at_most_32_bytes(void **state) {
    (void)state;
    for (unsigned fields = 10; fields <= 10000; fields *= 1000) {
        uint64_t plain = bytes_after(HSET, HSET, 0, fields), most = plain + UINT64_C(32) * fields;
        int times = fields == 10 ? 200 : 1;
        assert_in_range(bytes_after(HSETEX, HSETEX, times, fields), plain + 1, most);
        assert_in_range(bytes_after(HSET, HEXPIRE, times, fields), plain + 1, most);
    }
}

static void a_hash_that_loses_its_expiries_frees_their_bytes(void **state) {
    (void)state;
    for (unsigned fields = 10; fields <= 100; fields *= 10)
        assert_int_equal(bytes_after(HSETEX, HSET, 2, fields), bytes_after(HSET, HSET, 2, fields));
}

static uint64_t data_bytes(const struct shard *shard) { return shard_mem_bytes(shard) - shard_log_bytes(shard); }

static void a_large_hash_does_not_grow_while_it_is_evicted_or_deleted_in_slices(void **state) {
    (void)state;
    begin();
    write_all(HSETEX, 6000);
    struct shard *deletes = cast.shard[A], *evicts = cast.shard[B];
    uint64_t before = data_bytes(evicts);
    shard_set_elsewhere(evicts, shard_applied(evicts));
    shard_evict_key(evicts, &(struct eviction){.how = EVICT_VALUES, .all_sizes = true}, hash().hash, now_ms);
    while (shard_reclaim(evicts, true, now_ms)) assert_in_range(data_bytes(evicts), 0, before + before / 20);
    assert_true(shard_evicted_count(evicts) > 7000);
    assert_int_equal(shard_digest(evicts), shard_digest(deletes));
    before = data_bytes(deletes);
    while (shard_delete_slice(deletes, hash().hash, REMOVAL_DELETED, now_ms)) assert_in_range(data_bytes(deletes), 0, before);
    assert_int_equal(shard_key_count(deletes), 0);
    cast_fini(&cast);
}

/* The ghost of a term is larger than the term. */
static void eviction_counts_the_ghosts_of_ttls(void **state) {
    (void)state;
    for (unsigned fields = 6000; fields >= 10; fields /= 600) {
        begin();
        write_all(HSETEX, fields);
        write_all(HEXPIRE, fields);
        struct shard *shard = cast.shard[B];
        uint64_t before = data_bytes(shard), estimate = key_ghost_bytes(found_at(B));
        shard_set_elsewhere(shard, shard_applied(shard));
        shard_evict_key(shard, &(struct eviction){.how = EVICT_VALUES}, hash().hash, now_ms);
        while (shard_reclaim(shard, true, now_ms)) {
        }
        assert_in_range(data_bytes(shard), 0, before);
        assert_int_equal(estimate, 3 * fields * GHOST_OTHER_BYTES);
        cast_fini(&cast);
    }
}

/* ------------------------------------------------------------------ content */

static struct sibling any_write(struct rng *rng) {
    uint32_t replica = 1 + (uint32_t)rng_below(rng, 2);
    struct dot dot = dot_make(replica, 1 + rng_below(rng, DOT_COUNTER_MAX));
    return (struct sibling){.dot = dot, .clock = rng_next(rng)};
}

/* A peer may send any clock and any text. */
static void a_trailer_keeps_every_bit_of_its_ttls(void **state) {
    (void)state;
    struct rng rng;
    rng_seed(&rng, 1);
    begin();
    applied(&cast, A, B);
    for (int i = 0; i < 1000; i++) {
        struct sibling value = i % 10 ? any_write(&rng) : (struct sibling){0};
        struct trailer in, out;
        uint8_t room[TRAILER_BYTES_MAX];
        for (struct inline_ttl *t = in.ttls; t < in.ttls + FIELD_TTL_SORTS; t++) {
            struct sibling write = any_write(&rng);
            *t = (struct inline_ttl){.dot = write.dot, .clock = write.clock};
            for (size_t k = 0; k < sizeof t->text; k++) t->text[k] = (uint8_t)rng_next(&rng);
        }
        trailer_decode(trailer_encode(&in, cast.replicas[A], &value, room), cast.replicas[A], &value, &out);
        for (int sort = 0; sort < FIELD_TTL_SORTS; sort++)
            assert_memory_equal(&in.ttls[sort], &out.ttls[sort], offsetof(struct inline_ttl, text) + FIELD_TTL_ENTRY_BYTES);
    }
    cast_fini(&cast);
}

static void remove_expired(struct shard *shard) {
    for (int round = 0; round < 2; round++) {
        for (int64_t next_ms = now_ms; next_ms <= now_ms;) shard_expire_due(shard, now_ms, 5000, 16, &next_ms);
        shard_ask_about_expiries(shard);
        shard_confirm_expiries(shard);
    }
}

/* Among 10,000 fields, some 50 pairs have one tag. */
static void fields_with_equal_tags_expire_at_their_own_times(void **state) {
    (void)state;
    begin();
    for (unsigned i = 0; i < 10000; i++)
        shard_set_field_until(cast.shard[A], hash(), digits(i, 1), bytes_str("v"), now_ms + 1 + i % 2, now_ms);
    for (uint64_t left = 10000; left; left -= 5000) {
        uint64_t writes = shard_own(cast.shard[A]);
        assert_int_equal(key_field_count(found_at(A), KEY_HASH), left);
        now_ms++;
        remove_expired(cast.shard[A]);
        assert_int_equal(shard_own(cast.shard[A]) - writes, 10000); /* values and terms */
    }
    assert_int_equal(shard_key_count(cast.shard[A]), 0);
    cast_fini(&cast);
}

/* `odd` is the percentage of names and values that are long, and of increments. */
static void write_any(struct rng *rng, struct shard *shard, uint64_t fields, unsigned odd) {
    static const uint8_t zeros[5000];
    static const size_t lengths[] = {0, 100, 200, 220, sizeof zeros};
    uint64_t number = rng_below(rng, fields), choice = rng_below(rng, 100);
    struct bytes name = digits(number, rng_percent(rng, odd) ? 126 + (int)(number % 2) : 1);
    struct bytes value = rng_percent(rng, odd) ? bytes_of(zeros, lengths[rng_below(rng, 5)]) : bytes_str("7");
    int64_t at_ms = rng_percent(rng, 10) ? EXPIRY_NEVER : now_ms + 1 + (int64_t)rng_below(rng, 300 * fields);
    if (rng_percent(rng, odd))
        shard_increase_field(shard, hash(), name, fixed_from_i64(1), now_ms);
    else if (choice < 50)
        shard_set_field_until(shard, hash(), name, value, choice < 10 ? FIELD_KEEPS_EXPIRY : at_ms, now_ms);
    else if (choice < 80)
        shard_expire_field(shard, hash(), name, at_ms, now_ms);
    else if (choice < 90)
        shard_remove_field(shard, hash(), KEY_HASH, name, now_ms);
    else if (choice < 97)
        remove_expired(shard);
    else if (choice < 99)
        shard_expire(shard, hash(), at_ms, now_ms);
    else
        shard_delete(shard, hash(), now_ms);
}

static void count_field(struct field *field, void *count) { *(uint64_t *)count += field != NULL; }

/* Checks that all reads show the same fields. Returns the sum of their expiries. */
static uint64_t read_all(int at, struct shard_facts *facts) {
    struct shard *shard = cast.shard[at];
    const char *wrong = shard_recount(shard, facts);
    const struct key *key = found_at(at);
    const struct field *field;
    uint64_t walked = 0, scanned = 0, sum = 0;
    struct rng rng;
    assert_string_equal(wrong ? wrong : "", "");
    if (!key) return 0;
    for (size_t next = 0; (field = key_field_next(key, KEY_HASH, &next)); walked++) {
        assert_true(field_expiry(shard, key, field) > now_ms);
        sum += (uint64_t)field_expiry(shard, key, field);
    }
    key_field_scan(shard, key, KEY_HASH, 0, SIZE_MAX, count_field, &scanned);
    assert_true(walked && scanned == walked && key_field_count(key, KEY_HASH) == walked);
    rng_seed(&rng, sum);
    assert_true(field_expiry(shard, key, key_field_random(key, KEY_HASH, &rng)) > now_ms);
    return sum;
}

static void run_seed(unsigned seed, struct shard_facts *facts) {
    static const uint64_t sizes[] = {1, 3, 12, 70};
    struct rng rng;
    rng_seed(&rng, seed);
    begin();
    for (int step = 0; step < 300; step++) {
        int at = (int)rng_below(&rng, D);
        now_ms += (int64_t)rng_below(&rng, 50);
        write_any(&rng, cast.shard[at], sizes[seed % 4], seed % 3 * 4);
        for (int to = A; to < D; to++) {
            if (rng_percent(&rng, 20 + seed % 5 * 20)) tell_new(at, to);
            read_all(to, facts);
        }
    }
    for (int i = 0; i < 2 * D * D; i++) tell_new(i % D, i / D % D);
    take_all(&cast, A, D);
    for (int at = B; at < ALL; at++) {
        assert_int_equal(shard_digest(cast.shard[at]), shard_digest(cast.shard[A]));
        assert_int_equal(read_all(at, facts), read_all(A, facts));
    }
    cast_fini(&cast);
}

static void replicas_agree_while_hashes_change_their_forms(void **state) {
    (void)state;
    struct shard_facts facts = {0};
    for (unsigned seed = 0; seed < 12; seed++) run_seed(seed, &facts);
    assert_true(facts.inline_terms > 10000 && facts.small > 1000 && facts.concurrent > 1000);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_expiry_takes_at_most_32_bytes),
        cmocka_unit_test(a_hash_that_loses_its_expiries_frees_their_bytes),
        cmocka_unit_test(a_large_hash_does_not_grow_while_it_is_evicted_or_deleted_in_slices),
        cmocka_unit_test(eviction_counts_the_ghosts_of_ttls),
        cmocka_unit_test(a_trailer_keeps_every_bit_of_its_ttls),
        cmocka_unit_test(fields_with_equal_tags_expire_at_their_own_times),
        cmocka_unit_test(replicas_agree_while_hashes_change_their_forms),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
