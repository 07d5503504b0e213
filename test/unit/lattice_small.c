/* Tests of small.h: a small collection reads back exactly as it was written, and elements that do not fit are refused. A
 * shard shows the same content whether a collection is small or not. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "core/rng.h"
#include "sim/recount/shard.h"
#include "lattice/values/score.h"
#include "lattice/shard.h"
#include "lattice/storage/small.h"

static const struct bytes KEY = {(const uint8_t *)"key", 3};

/* ------------------------------------------------------------ by themselves */

struct one {
    uint8_t name[SMALL_NAME_MAX], value[SMALL_ELEMENT_MAX];
    struct small_write write;
};

/* A collection, and the elements that it must have, in order. */
struct held {
    void *small;
    struct one *ones[SMALL_COUNT_MAX];
    uint32_t count;
    struct sibling time; /* no data: it has no expiry */
    uint8_t at[EXPIRY_BYTES];
    struct mem_account account;
};

static void holds(const struct held *h) {
    struct small_walk walk = small_walk(h->small);
    struct view view;
    assert_true(is_small(h->small) && packed_live(h->small) && !packed_has_slack(h->small));
    assert_true(bytes_equal(packed_name(h->small), KEY));
    assert_int_equal(small_kind(h->small), KIND_SCORED);
    assert_int_equal(small_count(h->small), h->count);
    assert_int_equal(small_size(h->small), h->account.bytes);
    assert_int_equal(h->account.pieces, 1);
    for (uint32_t i = 0; i < h->count; i++) {
        const struct small_write *w = &h->ones[i]->write;
        void *element = small_next(&walk);
        assert_true(element && is_small(element) && small_may_have_hash(element, w->hash));
        assert_ptr_equal(small_find(h->small, w->name), element);
        assert_true(bytes_equal(small_name(element), w->name) && bytes_equal(small_value(element), w->value));
        const struct element *e = small_view(h->small, element, &view);
        assert_true(e->sibling_count == 1 && !e->increment_count);
        assert_int_equal(e->siblings->dot.v, w->dot.v);
        assert_int_equal(e->siblings->clock, w->clock);
    }
    assert_null(small_next(&walk));
    const struct element *expiry = packed_view_expiry(h->small, &view);
    assert_int_equal(expiry->sibling_count, h->time.data != NULL);
    if (h->time.data) assert_true(expiry->siblings->dot.v == h->time.dot.v && !memcmp(expiry->siblings->data, h->at, EXPIRY_BYTES));
}

/* The dot and clock of the next write: mostly of the same command, sometimes of another command or another replica. */
static void stamp(struct rng *rng, struct small_write *w) {
    static uint64_t counter = 1, clock = UINT64_C(1) << 40;
    if (rng_percent(rng, 20)) clock += rng_next(rng) >> (16 + rng_below(rng, 48));
    w->dot = dot_make(1, ++counter);
    w->clock = clock;
    if (rng_percent(rng, 90)) return;
    w->dot = dot_make((uint32_t)(1 + rng_below(rng, REPLICAS_MAX)), 1 + (rng_next(rng) >> (16 + rng_below(rng, 48))));
    w->clock = rng_next(rng);
}

static size_t some_len(struct rng *rng, size_t most) { return rng_percent(rng, 95) ? rng_below(rng, 12) : rng_below(rng, most + 1); }

static void some_value(struct rng *rng, struct one *one) {
    size_t len = some_len(rng, SMALL_ELEMENT_MAX - one->write.name.len);
    for (size_t i = 0; i < len; i++) one->value[i] = (uint8_t)rng_next(rng);
    one->write.value = bytes_of(one->value, len);
    stamp(rng, &one->write);
}

/* NULL: there is one with this name. */
static struct one *some_one(struct rng *rng, const struct held *h) {
    struct one *one = test_malloc(sizeof *one);
    size_t len = some_len(rng, SMALL_NAME_MAX);
    for (size_t i = 0; i < len; i++) one->name[i] = (uint8_t)('a' + rng_below(rng, 3));
    one->write = (struct small_write){.name = bytes_of(one->name, len), .hash = rng_next(rng) << 10 | KIND_SCORED};
    some_value(rng, one);
    if (!h->small || !small_find(h->small, one->write.name)) return one;
    test_free(one);
    return NULL;
}

static void *element_at(const struct held *h, uint32_t at) { return at < h->count ? small_find(h->small, h->ones[at]->write.name) : NULL; }

static void insert(struct held *h, uint32_t at, struct one *one) {
    memmove(&h->ones[at + 1], &h->ones[at], (h->count - at) * sizeof *h->ones);
    h->ones[at] = one;
    h->count++;
}

static struct one *take_out(struct held *h, uint32_t at) {
    struct one *one = h->ones[at];
    h->count--;
    memmove(&h->ones[at], &h->ones[at + 1], (h->count - at) * sizeof *h->ones);
    return one;
}

static void add(struct rng *rng, struct held *h) {
    struct one *one = some_one(rng, h);
    if (!one) return;
    bool takes = small_takes(h->small, NULL, &one->write);
    if (!takes || h->count == SMALL_COUNT_MAX) {
        assert_false(takes);
        test_free(one);
        return;
    }
    uint32_t at = (uint32_t)rng_below(rng, h->count + 1);
    void *put = small_put(&h->small, NULL, element_at(h, at), &one->write, &h->account);
    assert_ptr_equal(put, small_find(h->small, one->write.name));
    insert(h, at, one);
}

/* Gives the element another value, and another position. */
static void write_again(struct rng *rng, struct held *h, uint32_t from, bool stays) {
    void *old = element_at(h, from);
    struct one *one = take_out(h, from);
    uint32_t to = stays ? from : (uint32_t)rng_below(rng, h->count + 1);
    small_drop(h->small, old);
    assert_null(small_find(h->small, one->write.name));
    some_value(rng, one);
    if (!small_takes(h->small, old, &one->write)) one->write.value.len = 0;
    void *put = small_put(&h->small, old, stays ? old : element_at(h, to), &one->write, &h->account);
    assert_ptr_equal(put, small_find(h->small, one->write.name));
    insert(h, to, one);
}

static void copy(struct held *h) {
    if (h->time.data) h->small = packed_with_expiry(h->small, &h->time, &h->account);
    else packed_drop_expiry(h->small);
    h->small = small_trim(h->small, &h->account);
}

static void drop_some(struct rng *rng, struct held *h) {
    for (uint32_t i = h->count; i-- > 0 && h->count > 1;) {
        if (!rng_percent(rng, 30)) continue;
        small_drop(h->small, element_at(h, i));
        test_free(take_out(h, i));
    }
    copy(h);
}

static void set_expiry(struct rng *rng, struct held *h) {
    for (int i = 0; i < EXPIRY_BYTES; i++) h->at[i] = (uint8_t)rng_next(rng);
    h->time = (struct sibling){dot_make(3, 1 + rng_below(rng, 1000)), rng_next(rng), rng_percent(rng, 50) ? h->at : NULL, EXPIRY_BYTES};
    copy(h);
}

static void elements_read_back_as_they_were_written(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct rng rng;
        struct held h = {0};
        rng_seed(&rng, seed);
        struct one *first = some_one(&rng, &h);
        h.small = small_new(KEY, NULL, KIND_SCORED, &first->write, &h.account);
        insert(&h, 0, first);
        holds(&h);
        for (int i = 0; i < 200; i++) {
            uint64_t what = rng_below(&rng, 100);
            if (what < 50) add(&rng, &h);
            else if (what < 90) write_again(&rng, &h, (uint32_t)rng_below(&rng, h.count), what < 70);
            else if (what < 92) for (uint32_t k = 0; k < h.count; k++) write_again(&rng, &h, k, true);
            else if (what < 95) drop_some(&rng, &h);
            else set_expiry(&rng, &h);
            holds(&h);
        }
        small_free(h.small, &h.account);
        assert_true(!h.account.bytes && !h.account.pieces);
        while (h.count) test_free(take_out(&h, 0));
    }
}

/* ------------------------------------------------------------- in a shard */

#define FIELDS 80

struct world {
    struct replicas *replicas;
    struct shard *shard;
    struct mem_account none;
    uint8_t text[400];
    size_t len[FIELDS]; /* of each field's value, and 1; 0: it is not there */
};

static void world_init(struct world *w) {
    uint32_t self;
    *w = (struct world){.replicas = replicas_new()};
    assert_int_equal(replicas_intern(w->replicas, (struct replica_id){1, 1}, &self), STATUS_OK);
    w->shard = shard_new(0, &(struct shard_config){.replicas = w->replicas, .self = self, .log_bytes_max = 1 << 20});
    for (size_t i = 0; i < sizeof w->text; i++) w->text[i] = (uint8_t)('a' + i % 26);
    shard_lock(w->shard);
}

static void world_fini(struct world *w) {
    shard_unlock(w->shard);
    shard_free(w->shard);
    replicas_free(w->replicas);
}

/* Most are short. There is an empty one, one of 300 bytes, and one of the longest that a small collection takes, and one more. */
static struct bytes name_of(const struct world *w, unsigned field) {
    static const size_t long_ones[] = {0, 300, SMALL_NAME_MAX, SMALL_NAME_MAX + 1};
    return field < 4 ? bytes_of(w->text, long_ones[field]) : bytes_of(w->text + field, 2 + field % 7);
}

static struct bytes value_of(const struct world *w, enum key_type type, unsigned field, void *score) {
    if (type == KEY_SET) return (struct bytes){0};
    return type == KEY_ZSET ? score_pack((double)w->len[field], score) : bytes_of(w->text, w->len[field] - 1);
}

/* By name, in order, and one after the other. */
static void shows(struct world *w, enum key_type type, const struct key *key) {
    uint64_t count = 0, seen = 0;
    size_t at = 0;
    double last = 0;
    for (unsigned i = 0; i < FIELDS; i++) {
        uint8_t score[SCORE_BYTES_MAX];
        struct scratch scratch;
        const struct field *field = key ? key_field(w->shard, key, type, name_of(w, i)) : NULL;
        assert_int_equal(field != NULL, w->len[i] > 0);
        if (!field) continue;
        assert_true(bytes_equal(field_value(w->shard, type, field, &scratch), value_of(w, type, i, score)));
        if (type_table[type].sorted) {
            const struct field *there = order_at(key_order(key, type), key_field_rank(w->shard, key, type, field));
            assert_true(type == KEY_LIST ? bytes_equal(field_name(there), name_of(w, i)) : there == field);
        }
        count++;
    }
    assert_int_equal(key ? key_field_count(key, type) : 0, count);
    while (key && key_field_next(key, type, &at)) seen++;
    assert_int_equal(seen, count);
    for (uint64_t i = 0; type == KEY_ZSET && i < count; i++) {
        double score = field_score(w->shard, ranked_at(key_order(key, type), i));
        assert_true(last <= score);
        last = score;
    }
}

static void step(struct world *w, struct rng *rng, enum key_type type, unsigned fields, int64_t now_ms) {
    struct key_ref ref = shard_ref(w->shard, KEY);
    unsigned field = (unsigned)rng_below(rng, fields);
    if (rng_percent(rng, 55)) {
        uint8_t score[SCORE_BYTES_MAX];
        w->len[field] = 1 + (rng_percent(rng, 98) ? rng_below(rng, 9) : rng_below(rng, 300));
        shard_write_field(w->shard, ref, type, name_of(w, field), value_of(w, type, field, score), now_ms);
    } else {
        assert_int_equal(shard_remove_field(w->shard, ref, type, name_of(w, field), now_ms), w->len[field] > 0);
        w->len[field] = 0;
    }
}

static void a_shard_shows_the_same_in_either_form(void **state) {
    (void)state;
    static const enum key_type types[] = {KEY_SET, KEY_HASH, KEY_ZSET, KEY_LIST};
    struct shard_facts facts = {0};
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct world w;
        struct rng rng;
        enum key_type type = types[seed % 4];
        unsigned fields = 1;
        rng_seed(&rng, seed);
        world_init(&w);
        for (int i = 0; i < 600; i++) {
            if (i % 100 == 0) fields = rng_percent(&rng, 50) ? FIELDS : 4 + (unsigned)rng_below(&rng, 20);
            step(&w, &rng, type, fields, 1000 + i);
            shows(&w, type, shard_find(w.shard, shard_ref(w.shard, KEY), 1000));
            const char *wrong = shard_recount(w.shard, &facts);
            if (wrong) fail_msg("seed %llu: %s", (unsigned long long)seed, wrong);
        }
        world_fini(&w);
    }
    assert_true(facts.small > 1000 && facts.loose > 1000);
}

static uint64_t write_session(struct world *w, int64_t now_ms) {
    shard_write_at(w->shard, shard_tick(w->shard, now_ms)); /* as each command does */
    for (unsigned i = 10; i < 20; i++) shard_set_field(w->shard, shard_ref(w->shard, KEY), name_of(w, i), bytes_str("value"), now_ms);
    shard_unlock(w->shard);
    shard_lock(w->shard);
    shard_stable(w->shard, shard_applied(w->shard)); /* no log */
    return shard_mem_bytes(w->shard);
}

static void a_session_that_is_written_anew_needs_no_more_memory(void **state) {
    (void)state;
    struct world w;
    world_init(&w);
    uint64_t bytes = write_session(&w, 1000);
    for (int i = 1; i < 8; i++) assert_int_equal(write_session(&w, 1000 + i * 100000), bytes);
    world_fini(&w);
}

static void a_collection_that_shrinks_is_small_again(void **state) {
    (void)state;
    struct world w;
    world_init(&w);
    struct key_ref ref = shard_ref(w.shard, KEY);
    uint64_t bytes = write_session(&w, 1000);
    shard_set_field(w.shard, ref, bytes_str("long"), bytes_of(w.text, 300), 2000);
    assert_true(shard_mem_bytes(w.shard) > 2 * bytes);
    assert_true(shard_remove_field(w.shard, ref, KEY_HASH, bytes_str("long"), 3000));
    shard_stable(w.shard, shard_applied(w.shard));
    assert_in_range(shard_mem_bytes(w.shard), bytes, bytes + 3 * 10 + 32); /* the base may be another of the ten writes, and malloc rounds up */
    world_fini(&w);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(elements_read_back_as_they_were_written),
        cmocka_unit_test(a_shard_shows_the_same_in_either_form),
        cmocka_unit_test(a_session_that_is_written_anew_needs_no_more_memory),
        cmocka_unit_test(a_collection_that_shrinks_is_small_again),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
