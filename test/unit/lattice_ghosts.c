/* Ghosts in all kinds of messages: values come back in any order, small nodes get ghosts in their place, and a peer says what it lacks
 * (lattice/replication/refill.c, answer_write.c). */
#include "lattice/eviction/lacked.h"
#include "test/unit/lattice_pull.h"

#define END 90000

static void agrees(int at, int with) {
    const char *wrong = shard_recount(node[at], &(struct shard_facts){0});
    if (wrong) fail_msg("%s", wrong);
    assert_int_equal(shard_digest(node[at]), shard_digest(node[with]));
}

static void has_all_values(int at, int of) {
    agrees(at, of);
    assert_int_equal(shard_evicted_count(node[at]), 0);
    assert_int_equal(node[at]->ghosts.partial.count, 0);
    assert_false(shard_lacks_values(node[at]));
    assert_int_equal(shard_key_count(node[at]), shard_key_count(node[of]));
}

static void evict_everything(int at) {
    share_all(at);
    assert_int_equal(shard_evict_all(node[at]), 0);
}

static bool is_evicted(int at, const char *key) { return shard_is_evicted(node[at], named(key), now, &(int64_t){0}); }

/* Asks as SEEK does. Returns what shard_read_held says that `from` lacks. */
static uint64_t seek(int from, int to, uint64_t key_hash) {
    struct wire_writer w;
    uint64_t lacked = 1;
    wire_init(&w, cast.replicas[from]);
    shard_write_held(node[from], &w, key_hash);
    struct buf message = finished(&w);
    struct wire_reader r = opened(to, &message);
    assert_int_equal(shard_read_held(node[to], &r, key_hash, &lacked), STATUS_OK);
    assert_true(r.at == r.end);
    wire_close(&r);
    buf_fini(&message);
    return lacked;
}

static void seek_all(int from, int to) {
    for (uint64_t hash; shard_evicted_keys(node[to], 0, &hash, 1);) {
        assert_int_equal(seek(from, to, hash), 0);
        assert_false(shard_has_ghosts(node[to], hash));
    }
}

static void add_score(int at, const char *key, int member) {
    uint8_t score[SCORE_BYTES_MAX];
    shard_write_field(node[at], named(key), KEY_ZSET, bytes_str(nth(member)), score_pack(member, score), now);
}

/* Keys of all types and forms. */
static void write_all_kinds(int at) {
    set(at, "text", zeros(100));
    set(at, "short", "v");
    shard_set_until(node[at], named("timed"), bytes_str(zeros(100)), END, now);
    set(at, in_database(3, "text"), zeros(100));
    set(at, "tagged", zeros(100));
    tag(at, "tagged", "t");
    incr(at, "counter");
    hincr(at, "mixed", "n");
    hset(at, "mixed", "f", zeros(100));
    expire(at, "mixed", END);
    for (int i = 0; i < 3; i++) hset(at, "small", nth(i), zeros(70));
    for (int i = 0; i < 40; i++) {
        hset(at, "hash", nth(i), zeros(70));
        insert(at, "list", i, zeros(i % 5 ? 70 : 1));
        sadd(at, "set", nth(i));
        add_score(at, "scores", i);
    }
}

static void change_some(int at) {
    set(at, "text", zeros(101));
    del(at, "small");
    expire(at, "timed", END + 1);
    hincr(at, "hash", "n");
    hset(at, "hash", "k1", zeros(71));
    hdel(at, "hash", "k2");
    insert(at, "list", 20, zeros(72));
    shard_remove_items(node[at], named("list"), KEY_LIST, 0, 3, now);
    set(at, in_database(3, "new"), zeros(100));
}

/* ------------------------------------------------- the order of images and deltas */

/* A delta, or an image in one or more pieces, that can be read again and again. */
struct saved {
    bool is_delta;
    struct buf pieces[64];
    size_t count;
};

static struct saved delta_after(uint64_t counter) {
    struct wire_writer w;
    wire_init(&w, cast.replicas[A]);
    assert_int_equal(shard_write_delta(node[A], &w, counter, &(uint64_t){0}), STATUS_OK);
    return (struct saved){.is_delta = true, .pieces = {finished(&w)}, .count = 1};
}

static struct saved image_of(int at, size_t piece_bytes) {
    struct saved image = {0};
    struct buf rest = {0};
    do {
        struct wire_writer w;
        wire_init(&w, cast.replicas[at]);
        assert_int_equal(shard_write_piece(node[at], &w, &(struct shard_summary){0}, &rest, piece_bytes), STATUS_OK);
        assert_true(image.count < COUNT(image.pieces));
        image.pieces[image.count++] = finished(&w);
    } while (rest.len);
    buf_fini(&rest);
    assert_int_equal(image.count > 1, piece_bytes != SIZE_MAX);
    return image;
}

static struct saved image_with_ghosts(size_t piece_bytes) {
    take_all(&cast, A, B);
    evict_everything(B);
    return image_of(B, piece_bytes);
}

/* False: it is a delta, and earlier writes are missing. */
static bool read_saved(int at, const struct saved *s) {
    struct shard *gathered = NULL;
    enum status status = STATUS_OK;
    for (size_t i = 0; i < s->count && status == STATUS_OK; i++) {
        struct wire_reader r = opened(at, &s->pieces[i]);
        status = s->is_delta        ? shard_read_delta(node[at], &r, now)
                 : i + 1 < s->count ? shard_read_piece(node[at], &r, &gathered)
                                    : shard_read_last_piece(node[at], &r, &(struct shard_summary){0}, gathered, now);
        wire_close(&r);
    }
    if (gathered) shard_free(gathered);
    assert_true(status == STATUS_OK || (s->is_delta && status == STATUS_ERR_GAP));
    return status == STATUS_OK;
}

static void free_saved(struct saved *all, size_t count) {
    for (struct saved *s = all; s < all + count; s++)
        while (s->count) buf_fini(&s->pieces[--s->count]);
}

/* A delta that comes too early waits for the next message, as it does when a log is read. */
static void read_in_each_order(const struct saved *const four[4]) {
    for (unsigned order = 0; order < 24; order++) {
        const struct saved *left[4] = {four[0], four[1], four[2], four[3]}, *early = NULL;
        shard_reset(node[C], node[C]->config.self);
        for (unsigned count = 4, digits = order; count; digits /= count--) {
            const struct saved *next = left[digits % count];
            left[digits % count] = left[count - 1];
            if (!read_saved(C, next))
                early = next;
            else if (early && read_saved(C, early))
                early = NULL;
        }
        has_all_values(C, A);
    }
}

static void images_and_deltas_give_all_values_in_any_order(void **state) {
    (void)state;
    start_again();
    write_all_kinds(A);
    uint64_t middle = shard_own(node[A]);
    struct saved first[] = {delta_after(0), image_of(A, SIZE_MAX), image_of(A, 1000)}, ghosts[2] = {image_with_ghosts(SIZE_MAX)};
    change_some(A);
    struct saved second[] = {delta_after(middle), delta_after(0), image_of(A, SIZE_MAX), image_of(A, 1000)};
    ghosts[1] = image_with_ghosts(1);
    for (size_t i = 0; i < COUNT(first); i++)
        for (size_t k = 0; k < COUNT(second); k++)
            read_in_each_order((const struct saved *[]){&first[i], &second[k], &ghosts[0], &ghosts[1]});
    free_saved(first, COUNT(first));
    free_saved(second, COUNT(second));
    free_saved(ghosts, COUNT(ghosts));
}

static void a_delta_that_overlaps_an_image_gives_the_values_of_its_ghosts(void **state) {
    (void)state;
    start_again();
    write_all_kinds(A);
    struct saved two[2] = {image_with_ghosts(SIZE_MAX)};
    change_some(A);
    two[1] = delta_after(0);
    assert_true(read_saved(C, &two[0]) && shard_lacks_values(node[C]) && read_saved(C, &two[1]));
    has_all_values(C, A);
    free_saved(two, COUNT(two));
}

static void an_old_image_gives_no_value_to_the_ghost_of_a_later_write(void **state) {
    (void)state;
    set(A, "k", zeros(100));
    take_all(&cast, A, D);
    set(A, "k", zeros(100));
    push(A, B);
    evict_everything(B);
    take_all(&cast, D, B);
    assert_true(is_evicted(B, "k") && !stored(B, "k"));
    agrees(B, A);
}

static void a_long_answer_goes_on_while_values_come_back(void **state) {
    (void)state;
    start_again();
    write_all_kinds(A);
    for (int i = 0; i < 30; i++) incr(A, nth(i));
    push(A, B);
    evict_everything(B);
    struct pull p = pull_begin(B, C, 0);
    for (uint64_t hash; pull_next(&p, 1);)
        if (shard_evicted_keys(node[B], rng_next(&rng), &hash, 1) || shard_evicted_keys(node[B], 0, &hash, 1)) seek(A, B, hash);
    has_all_values(B, A);
    has_all_values(C, A);
}

/* ------------------------------------------------------- answers for a small node */

/* C is about to pull all kinds of keys from B. A has all values. */
static void prepare(enum scope scope) {
    start_again();
    set(B, "old", zeros(100));
    if (scope != SCOPE_ALL) push(B, C);
    write_all_kinds(B);
    push(B, A);
    if (scope == SCOPE_CELLS) forget_dead(&cast, B);
}

static void has_answered(enum scope scope) {
    const struct shard_paths *paths = shard_paths(node[C]);
    assert_int_equal(scope == SCOPE_NAMED ? paths->answers_named : scope == SCOPE_CELLS ? paths->answers_cells : paths->answers_whole, 1);
}

static void a_small_node_gets_ghosts_for_large_values_in_each_scope(void **state) {
    (void)state;
    enum { LARGE = 5 + 3 + 40 + 32 }; /* values of 64 bytes and more, without "old" */
    static const uint64_t room[] = {1, 3000, 1000000};
    for (unsigned i = 0; i < 3 * COUNT(room) * 2; i++) {
        enum scope scope = i % 3;
        uint64_t value_bytes = room[i / 3 % COUNT(room)], large = LARGE + (scope == SCOPE_ALL);
        bool in_pieces = i >= 3 * COUNT(room);
        prepare(scope);
        struct pull p = pull_begin(B, C, value_bytes);
        while (pull_next(&p, in_pieces ? 500 : SIZE_MAX)) {
        }
        has_answered(scope);
        agrees(C, B);
        uint64_t values = large - shard_evicted_count(node[C]);
        if (value_bytes == 1) assert_int_equal(values, 0);
        if (value_bytes > 1 && !in_pieces) assert_in_range(values, value_bytes > 3000 ? large : 1, value_bytes / 70);
        if (in_pieces) assert_in_range(values, 0, 500 / 70 + 1); /* only the first piece has large values */
        assert_true(exists(C, "short") && exists(C, "set") && exists(C, "counter"));
        assert_int_equal(exists(C, "old"), scope != SCOPE_ALL || !has_ghosts(C, "old"));
        seek_all(B, C);
        has_all_values(C, B);
    }
}

static void act(int at) {
    static const char *const texts[] = {"text", "short", "timed", "tagged", "new"}, *const hashes[] = {"hash", "small", "mixed"};
    const char *text = texts[rng_below(&rng, COUNT(texts))], *hash = hashes[rng_below(&rng, COUNT(hashes))];
    int some = (int)rng_below(&rng, 4), len = rng_percent(&rng, 70) ? 80 : 1;
    uint64_t what = rng_below(&rng, 8);
    if (at == B) seek_all(A, B);
    if (what == 0) set(at, text, zeros(len));
    if (what == 1) del(at, rng_percent(&rng, 70) ? text : hash);
    if (what == 2) hset(at, hash, nth(some), zeros(len));
    if (what == 3) hdel(at, hash, nth(some));
    if (what == 4) hincr(at, hash, nth(some));
    if (what == 5) expire(at, text, END + some);
    if (what == 6) insert(at, "list", 0, zeros(len));
    if (what == 7) set(at, in_database(some, "text"), zeros(len));
}

static void push_news(int from, int to) {
    if (applied(&cast, to, from) < applied(&cast, from, from)) push(from, to);
}

/* B and D write concurrently, and B evicts values and gets them back. */
static void change_sender(void) {
    uint64_t hash;
    act(rng_percent(&rng, 70) ? B : D);
    push_news(B, A);
    push_news(D, A);
    push_news(D, B);
    if (rng_percent(&rng, 30)) evict_everything(B);
    if (rng_percent(&rng, 30) && shard_evicted_keys(node[B], rng_next(&rng), &hash, 1)) seek(A, B, hash);
}

static void an_answer_for_a_small_node_is_right_whatever_happens_between_its_pieces(void **state) {
    (void)state;
    for (uint64_t seed = 0; seed < 150; seed++) {
        prepare(seed % 3);
        rng_seed(&rng, seed);
        for (int i = 0; i < 5 && rng_percent(&rng, 50); i++) change_sender();
        struct pull p = pull_begin(B, C, rng_percent(&rng, 20) ? 0 : 1 + rng_below(&rng, 500));
        for (size_t bytes = 100 + rng_below(&rng, 1000); pull_next(&p, bytes);) change_sender();
        has_answered(seed % 3);
        agrees(C, B);
        seek_all(A, C);
        has_all_values(C, A);
    }
}

/* ------------------------------------------------------------------ databases */

static void other_databases_have_ghosts_and_settings_have_none(void **state) {
    (void)state;
    set(A, in_database(1, "k"), zeros(100));
    set(A, in_database(DATABASE_SETTINGS, "k"), zeros(100));
    struct pull p = pull_begin(A, B, 1);
    pull_next(&p, SIZE_MAX);
    evict_all(A);
    for (int at = A; at <= B; at++) {
        assert_true(is_evicted(at, in_database(1, "k")));
        assert_int_equal(shard_evicted_count(node[at]), 1);
    }
}

/* C has learned the ghosts from B. */
static void flushdb_deletes_the_ghosts_of_its_database_only(void **state) {
    (void)state;
    static const int databases[] = {0, 1, DATABASES_MAX - 1};
    for (unsigned i = 0; i < 2 * COUNT(databases); i++) {
        int flushed = databases[i / 2], at = i % 2 ? B : C;
        start_again();
        for (size_t k = 0; k < COUNT(databases); k++) {
            set_until(A, in_database(databases[k], "k"), END);
            hset(A, in_database(databases[k], "partial"), "f", zeros(100));
            if (databases[k] != 1) hincr(A, in_database(databases[k], "partial"), "n");
        }
        push(A, B);
        evict_everything(B);
        take_all(&cast, B, C);
        shard_flush_database(node[at], 2, now);
        assert_int_equal(shard_own(node[at]), 0);
        shard_flush_database(node[at], (unsigned)flushed, now);
        push(at, A);
        agrees(at, A);
        for (size_t k = 0; k < 2 * COUNT(databases); k++) {
            const char *key = in_database(databases[k / 2], k % 2 ? "k" : "partial");
            assert_int_equal(is_evicted(at, key), databases[k / 2] != flushed);
            assert_int_equal(exists(A, key), databases[k / 2] != flushed);
        }
    }
}

static void flushdb_is_one_write_if_all_ghosts_are_of_its_database(void **state) {
    (void)state;
    start_again();
    for (int i = 0; i < 5; i++) set(A, in_database(1, nth(i)), zeros(100));
    evict_everything(A);
    shard_flush_database(node[A], 1, now);
    assert_int_equal(shard_own(node[A]), 6);
    assert_int_equal(shard_evicted_count(node[A]), 0);
}

/* ---------------------------------------------------------------- collections */

static void a_key_with_increments_keeps_them_and_its_expiry(void **state) {
    (void)state;
    int64_t expiry;
    start_again();
    hincr(A, "h", "n");
    hset(A, "h", "f", zeros(200));
    expire(A, "h", END);
    push(A, B);
    share_all(A);
    assert_int_equal(evict_all_by(A, (struct eviction){0}), 1);
    assert_int_equal(shard_evicted_count(node[A]), 1);
    assert_true(stored(A, "h") && !exists(A, "h") && shard_is_evicted(node[A], named("h"), now, &expiry) && expiry == END);
    hincr(B, "h", "n");
    push(B, A);
    give_back(B, A, "h");
    has_all_values(A, B);
    assert_true(
        bytes_is(field_value(node[A], KEY_HASH, key_field(node[A], stored(A, "h"), KEY_HASH, bytes_str("n")), &(struct scratch){0}), "2"));
}

/* An answer has whole elements, so it brings the evicted value along with its rival. The expiry is an element of its own. */
static void an_evicted_expiry_is_unsure_when_concurrent_values_are_back(void **state) {
    (void)state;
    start_again();
    shard_set_until(node[A], named("k"), bytes_str(zeros(100)), END, now);
    push(A, B);
    evict_everything(A);
    assert_false(shard_expiry_is_unsure(node[A], named("k")));
    now++;
    set(C, "k", "lasting");
    push(C, B);
    pull_all(B, A);
    assert_int_equal(shard_evicted_count(node[A]), 1);
    assert_true(shard_expiry_is_unsure(node[A], named("k")));
    seek_all(B, A);
    assert_non_null(shard_find(node[A], named("k"), END + 1));
}

static void an_evicted_string_does_not_end_by_the_evicted_expiry_of_another_value(void **state) {
    (void)state;
    start_again();
    set(A, "k", zeros(100));
    push(A, B);
    expire(A, "k", END);
    push(A, C);
    evict_everything(C);
    assert_false(shard_expiry_is_unsure(node[C], named("k")));
    now++;
    set(B, "k", zeros(101));
    push(A, B);
    push(B, C);
    evict_everything(C);
    assert_int_equal(shard_evicted_count(node[C]), 2);
    assert_non_null(shard_find(node[B], named("k"), END + 1));
    assert_true(shard_may_be_evicted(node[C], 0, named("k").hash, END + 1));
    assert_true(shard_expiry_is_unsure(node[C], named("k")));
}

/* The key has nothing but its expiry once the reset is forgotten. */
static void an_evicted_key_with_a_deleted_counter_lives_until_its_end(void **state) {
    (void)state;
    for (int persists = 0; persists < 2; persists++) {
        int64_t next_ms;
        start_again();
        hincr(A, "h", "n");
        hset(A, "h", "f", zeros(200));
        hdel(A, "h", "n");
        expire(A, "h", END);
        if (persists) expire(A, "h", EXPIRY_NEVER);
        push(A, B);
        evict_everything(A);
        forget_dead(&cast, A);
        assert_int_equal(shard_expire_due(node[A], now = END - 1, 0, SIZE_MAX, &next_ms), 0);
        assert_true(is_evicted(A, "h"));
        assert_int_equal(shard_expire_due(node[A], now = END, 0, SIZE_MAX, &next_ms), !persists);
        assert_int_equal(has_ghosts(A, "h"), persists);
        give_back(B, A, "h");
        assert_int_equal(exists(A, "h"), persists);
    }
}

static void large_collections_are_evicted_and_come_back_in_their_order(void **state) {
    (void)state;
    enum { MANY = 2000 };
    start_again();
    for (int i = 0; i < MANY; i++) {
        hset(A, "hash", nth(i), zeros(100));
        insert(A, "list", i % 2 ? 0 : i, text_of("%0100d", i));
    }
    push(A, B);
    share_all(B);
    assert_int_equal(evict_all_by(B, (struct eviction){0}), 2);
    assert_int_equal(shard_evicted_count(node[B]), 2 * MANY);
    assert_int_equal(shard_key_total(node[B]), 0);
    agrees(B, A);
    seek_all(A, B);
    has_all_values(B, A);
    assert_int_equal(key_field_count(stored(B, "hash"), KEY_HASH), MANY);
    assert_int_equal(key_field_count(stored(B, "list"), KEY_LIST), MANY);
}

static void a_large_collection_that_must_stay_is_not_looked_at_again_at_once(void **state) {
    (void)state;
    for (int i = 0; i < 1000; i++) hset(A, "h", nth(i), zeros(100));
    assert_int_equal(evict_all_by(A, (struct eviction){0}), 0);
    share_all(A);
    assert_int_equal(evict_all_by(A, (struct eviction){0}), 0);
    now += 2;
    assert_int_equal(evict_all_by(A, (struct eviction){0}), 1);
}

/* ------------------------------------------------------------ what a peer lacks */

static void a_peer_lacks_what_it_has_evicted_or_never_heard_of_but_not_what_it_has_removed(void **state) {
    (void)state;
    uint64_t hash = named("h").hash;
    hset(A, "h", "f", "v");
    push(A, B);
    hset(A, "h", "g", "v");
    push(A, C);
    evict_everything(A);
    evict_everything(C);
    uint64_t sum = shard_evicted_sum(node[A], hash);
    assert_int_not_equal(sum, 0);
    assert_int_equal(seek(C, A, hash), sum);
    assert_int_equal(seek(D, A, hash), sum);
    uint64_t rest = seek(B, A, hash); /* B has one of the two fields */
    assert_true(rest && rest != sum && rest == shard_evicted_sum(node[A], hash));
    del(C, "h");
    assert_int_equal(seek(C, A, hash), 0);
    assert_true(is_evicted(A, "h"));
}

static void a_lost_key_is_deleted_for_all_unless_its_ghosts_have_changed(void **state) {
    (void)state;
    uint64_t hash = named("h").hash;
    hset(A, "h", "f", "v");
    evict_everything(A);
    take_all(&cast, A, B);
    uint64_t before = shard_evicted_sum(node[A], hash);
    hset(C, "h", "g", "v");
    push(C, A);
    evict_everything(A);
    assert_false(shard_end_lost(node[A], hash, before, now));
    assert_true(shard_end_lost(node[A], hash, shard_evicted_sum(node[A], hash), now));
    pull_all(A, B);
    assert_false(has_ghosts(A, "h") || has_ghosts(B, "h"));
    set(A, "h", "v");
    assert_false(shard_end_lost(node[A], hash, 0, now));
    assert_true(exists(A, "h"));
}

static void ghosts_of_large_collections_are_found_by_their_fields(void **state) {
    (void)state;
    enum { FIELDS = 1500 };
    uint64_t hash = named("h").hash, found;
    for (int i = 0; i < 2 * FIELDS; i++) hset(A, i % 2 ? "h" : "other", nth(i / 2), zeros(100));
    push(A, B);
    evict_everything(B);
    assert_int_equal(shard_evicted_count(node[B]), 2 * FIELDS);
    assert_int_equal(node[B]->ghosts.others.count, 2 * 256); /* only these are searched one by one */
    ghosts_learn(node[B], &(struct ghost){.key_hash = hash, .field_hash = KIND_FIELD, .dot = dot_make(1, 1)});
    assert_true(ghosts_next_learned(node[B], 0, &found) && found == hash);
    assert_int_equal(ghosts_drop_if(node[B], hash, KIND_FIELD, dot_is_any, NULL), 1);
    ghosts_set_learned(node[B], hash, true);
    assert_int_equal(ghosts_summarise(node[B], hash).lacked, FIELDS);
    for (int i = 0; i < FIELDS; i++) {
        uint64_t field = shard_field_hash(node[B], KIND_FIELD, bytes_str(nth(i)));
        assert_true(has_ghosts(B, "h") && lacked_element(node[B], hash, field));
        hset(A, "h", nth(i), "new");
        push(A, B);
        assert_false(lacked_element(node[B], hash, field));
    }
    for (int left = FIELDS; left > 300; left--) { /* in the order of the walk, so the first 256 run out */
        struct ghost_walk w = ghosts_of(node[B], named("other").hash);
        struct ghost ghost;
        assert_true(has_ghosts(B, "other") && ghosts_next(node[B], &w, &ghost));
        assert_int_equal(ghosts_drop_if(node[B], ghost.key_hash, ghost.field_hash, dot_is_any, NULL), 1);
    }
    give_back(A, B, "other");
    assert_int_equal(key_field_count(stored(B, "other"), KEY_HASH), 300);
    assert_int_equal(shard_evicted_count(node[B]), 0);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(images_and_deltas_give_all_values_in_any_order),
        CASE(a_delta_that_overlaps_an_image_gives_the_values_of_its_ghosts),
        CASE(an_old_image_gives_no_value_to_the_ghost_of_a_later_write),
        CASE(a_long_answer_goes_on_while_values_come_back),
        CASE(a_small_node_gets_ghosts_for_large_values_in_each_scope),
        CASE(an_answer_for_a_small_node_is_right_whatever_happens_between_its_pieces),
        CASE(other_databases_have_ghosts_and_settings_have_none),
        CASE(flushdb_deletes_the_ghosts_of_its_database_only),
        CASE(flushdb_is_one_write_if_all_ghosts_are_of_its_database),
        CASE(a_key_with_increments_keeps_them_and_its_expiry),
        CASE(an_evicted_expiry_is_unsure_when_concurrent_values_are_back),
        CASE(an_evicted_string_does_not_end_by_the_evicted_expiry_of_another_value),
        CASE(an_evicted_key_with_a_deleted_counter_lives_until_its_end),
        CASE(large_collections_are_evicted_and_come_back_in_their_order),
        CASE(a_large_collection_that_must_stay_is_not_looked_at_again_at_once),
        CASE(a_peer_lacks_what_it_has_evicted_or_never_heard_of_but_not_what_it_has_removed),
        CASE(ghosts_of_large_collections_are_found_by_their_fields),
        CASE(a_lost_key_is_deleted_for_all_unless_its_ghosts_have_changed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
