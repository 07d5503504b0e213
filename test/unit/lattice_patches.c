/* Long strings that are changed in parts: what that costs, and that it comes to the same as writing them whole. */
#include "lattice/replication/patches.h"
#include "test/unit/lattice_pull.h"

enum { LONG = 2000, HUGE = 100000 };

static struct bytes text_in(struct shard *shard, const char *key) {
    static struct scratch scratch;
    const struct key *found = shard_peek(shard, named(key), now);
    return found ? key_string(shard, found, &scratch) : (struct bytes){0};
}

static void patch(int at, size_t offset, const char *part) { shard_patch(node[at], named("k"), offset, bytes_str(part), now); }
static void append(int at, const char *part) { patch(at, text_in(node[at], "k").len, part); }
static void assert_same(int at, int other) { assert_true(bytes_equal(text_in(node[at], "k"), text_in(node[other], "k"))); }

static enum status read_delta(struct cast *c, int to, struct bytes message, struct patch_bases *bases) {
    struct wire_reader r;
    assert_int_equal(wire_open(&r, message, c->replicas[to]), STATUS_OK);
    enum status status = shard_read_delta_of_series(c->shard[to], &r, bases, now);
    wire_close(&r);
    return status;
}

/* Returns the bytes of the delta. */
static size_t send_expecting(int from, int to, enum status status) {
    struct buf message = {0};
    delta(&cast, from, to, &message);
    assert_int_equal(read_delta(&cast, to, buf_bytes(&message), NULL), status);
    size_t len = message.len;
    buf_fini(&message);
    return len;
}
static size_t send(int from, int to) { return send_expecting(from, to, STATUS_OK); }

static void begin_with(size_t len) {
    patch(A, len - 1, "x");
    assert_in_range(send(A, B), len, len + 100);
}

/* ------------------------------------------------------------------- costs */

static void a_delta_has_the_changed_bytes_only(void **state) {
    (void)state;
    for (size_t len = HUGE; len <= (size_t)10 * HUGE; len *= 10) {
        begin_with(len);
        for (int i = 0; i < 100; i++) append(A, "0123456789");
        patch(A, 7, "front");
        assert_in_range(send(A, B), 1000, 1100);
        assert_same(A, B);
        assert_int_equal(shard_digest(node[A]), shard_digest(node[B]));
        start_again();
    }
}

static void a_string_keeps_its_place_and_grows_in_few_steps(void **state) {
    (void)state;
    unsigned moves[2] = {0};
    begin_with(HUGE);
    for (int i = 0; i < 1000; i++) {
        const uint8_t *before[] = {text_in(node[A], "k").data, text_in(node[B], "k").data};
        append(A, zeros(100));
        send(A, B);
        for (int at = A; at <= B; at++) moves[at] += text_in(node[at], "k").data != before[at];
    }
    assert_in_range(moves[A], 0, 5);
    assert_in_range(moves[B], 0, 5);
    assert_in_range(key_mem_bytes(stored(B, "k"), 0), 2 * HUGE, 2 * HUGE * 5 / 4);
}

static void a_string_of_set_with_an_expiry_and_a_tag_is_a_base(void **state) {
    (void)state;
    struct note note;
    shard_set_until(node[A], named("k"), bytes_str(zeros(LONG)), 5000, now);
    tag(A, "k", "t");
    send(A, B);
    for (int i = 0; i < 3; i++) {
        now++;
        append(A, "more");
        assert_in_range(send(A, B), 4, 300);
    }
    assert_same(A, B);
    assert_int_equal(key_expiry(stored(B, "k")), 5000);
    assert_true(shard_read_note(node[B], stored(B, "k"), &note));
    assert_int_equal(note.tag_count, 1);
}

static void a_short_string_stays_in_one_piece(void **state) {
    (void)state;
    patch(A, PATCHABLE_BYTES_MIN - 2, "x");
    assert_true(key_is_plain(stored(A, "k")));
    append(A, "y");
    assert_false(key_is_plain(stored(A, "k")));
    set(A, "k", "v");
    assert_true(key_is_plain(stored(A, "k")));
}

/* ------------------------------------------------------------------- bases */

static void a_patch_fits_a_value_that_a_pull_has_brought_meanwhile(void **state) {
    (void)state;
    struct buf late = {0};
    begin_with(LONG);
    uint64_t base = shard_own(node[A]);
    append(A, "one");
    pull_all(A, B);
    append(A, "two");
    struct wire_writer w;
    wire_init(&w, cast.replicas[A]);
    assert_int_equal(shard_write_delta(node[A], &w, base, &base), STATUS_OK);
    late = finished(&w);
    assert_in_range(late.len, 6, 100);
    deliver(&cast, B, &late, now);
    assert_same(A, B);
}

static void a_node_that_has_deleted_the_base_pulls(void **state) {
    (void)state;
    begin_with(LONG);
    del(B, "k");
    append(A, "wins");
    send_expecting(A, B, STATUS_ERR_GAP);
    assert_false(exists(B, "k"));
    pull_all(A, B);
    assert_same(A, B);
}

static void a_string_that_two_nodes_write_is_sent_whole_for_a_second(void **state) {
    (void)state;
    begin_with(LONG);
    append(B, "b");
    assert_in_range(send(B, A), LONG, LONG + 100);
    now += 999;
    append(B, "b");
    assert_in_range(send(B, A), LONG, LONG + 100);
    now++;
    append(B, "b");
    assert_in_range(send(B, A), 1, 100);
}

static void a_value_that_was_evicted_is_no_base(void **state) {
    (void)state;
    begin_with(LONG);
    assert_int_equal(evict_all(A), 1);
    give_back(B, A, "k");
    append(A, "a");
    assert_in_range(send(A, B), LONG, LONG + 100);
    assert_int_equal(evict_all(B), 1);
    give_back(A, B, "k");
    append(A, "a");
    assert_in_range(send_expecting(A, B, STATUS_ERR_GAP), 1, 100);
}

static void a_watcher_hears_of_a_patch(void **state) {
    (void)state;
    struct watch watch;
    begin_with(LONG);
    shard_watch(node[B], named("k"), now, &watch);
    patch(A, 3, "y");
    send(A, B);
    assert_true(shard_watch_broken(node[B], named("k"), &watch, now));
    shard_unwatch(node[B], named("k"));
}

/* A delta of A's second write, with one range. */
static enum status read_made_up(uint64_t kind, uint64_t clock, uint64_t back, uint64_t count, uint64_t at) {
    struct wire_writer w;
    wire_init(&w, cast.replicas[A]);
    wire_dot(&w, dot_make(shard_self(node[A]), 2));
    const uint64_t head[] = {1, 0, 1, kind, FLAG_NAMED | FLAG_LIVE | FLAG_PATCH}, rest[] = {clock, back, count, at};
    for (size_t i = 0; i < COUNT(head); i++) wire_u64(&w, head[i]);
    wire_bytes(&w, bytes_str("k"));
    for (size_t i = 0; i < COUNT(rest); i++) wire_u64(&w, rest[i]);
    wire_bytes(&w, bytes_str("new"));
    wire_u64(&w, 0);
    struct buf message = finished(&w);
    enum status status = read_delta(&cast, B, buf_bytes(&message), NULL);
    buf_fini(&message);
    return status;
}

static void a_wrong_patch_changes_nothing(void **state) {
    (void)state;
    begin_with(LONG);
    assert_int_equal(read_made_up(KIND_EXPIRY, MARK_PATCHABLE, 1, 1, 0), STATUS_ERR_MALFORMED);
    assert_int_equal(read_made_up(KIND_STRING, 0, 1, 1, 0), STATUS_ERR_MALFORMED);
    assert_int_equal(read_made_up(KIND_STRING, MARK_PATCHABLE, 0, 1, 0), STATUS_ERR_MALFORMED);
    assert_int_equal(read_made_up(KIND_STRING, MARK_PATCHABLE, 2, 1, 0), STATUS_ERR_MALFORMED);
    assert_int_equal(read_made_up(KIND_STRING, MARK_PATCHABLE, 1, 0, 0), STATUS_ERR_MALFORMED);
    assert_int_equal(read_made_up(KIND_STRING, MARK_PATCHABLE, 1, UINT64_MAX, 0), STATUS_ERR_MALFORMED);
    assert_int_equal(read_made_up(KIND_STRING, MARK_PATCHABLE, 1, 1, UINT64_MAX), STATUS_ERR_MALFORMED);
    assert_int_equal(read_made_up(KIND_STRING, MARK_PATCHABLE, 1, 1, LONG + 1), STATUS_ERR_GAP);
    assert_int_equal(shard_digest(node[A]), shard_digest(node[B]));
    assert_int_equal(read_made_up(KIND_STRING, MARK_PATCHABLE, 1, 1, LONG), STATUS_OK);
    assert_int_equal(text_in(node[B], "k").len, LONG + 3);
}

/* ------------------------------------------------------------------- model
 * A second cast does the same, but copies each string and sends it whole. A, B and C write. D reads their streams in the end. */

struct game {
    struct cast whole;
    struct buf streams[D]; /* deltas for the store, each behind its length */
    uint64_t stored[D];
};

static void patch_both(struct game *g, int at, const char *key) {
    struct bytes old = text_in(g->whole.shard[at], key);
    size_t offset = !old.len ? rng_below(&rng, LONG) : rng_percent(&rng, 40) ? old.len : rng_below(&rng, old.len + 600);
    struct bytes part = bytes_str(text_of("%d", (int)rng_below(&rng, 100000)));
    size_t len = offset + part.len > old.len ? offset + part.len : old.len;
    uint8_t *copy = mem_zero(len, 1);
    if (old.len) memcpy(copy, old.data, old.len);
    memcpy(copy + offset, part.data, part.len);
    shard_edit(g->whole.shard[at], named(key), bytes_of(copy, len), now);
    shard_patch(node[at], named(key), offset, part, now);
    mem_free(copy);
}

static void write_other(struct shard *shard, const char *key, uint64_t what) {
    if (what < 4)
        shard_delete(shard, named(key), now);
    else if (what < 8)
        shard_set(shard, named(key), bytes_str(zeros(LONG)), false, now);
    else if (what < 11)
        shard_expire(shard, named(key), now + 1000000, now);
    else if (what < 13)
        shard_write_note(shard, named(key), &(struct note){.flags = 1}, now);
    else
        shard_flush(shard, now);
}

static void store(struct game *g, int at) {
    struct wire_writer w;
    struct delta_series series = {.is_closed = true};
    wire_init(&w, cast.replicas[at]);
    enum status status = delta_write(node[at], &w, g->stored[at], &g->stored[at], &series);
    struct buf message = finished(&w);
    if (status == STATUS_OK) buf_put(&g->streams[at], &message.len, sizeof message.len);
    if (status == STATUS_OK) buf_put_bytes(&g->streams[at], buf_bytes(&message));
    buf_fini(&message);
}

static void exchange(struct game *g, int from, int to) {
    struct buf message = {0};
    for (int at = A; at < D; at++) store(g, at);
    if (from == to || applied(&cast, to, from) == shard_own(node[from])) return;
    delta(&cast, from, to, &message);
    bool pulls = rng_percent(&rng, 10) || read_delta(&cast, to, buf_bytes(&message), NULL) == STATUS_ERR_GAP;
    if (pulls) take_all(&cast, from, to);
    if (pulls) take_all(&g->whole, from, to);
    if (!pulls) tell(&g->whole, from, to, now);
    assert_int_equal(read_delta(&cast, to, buf_bytes(&message), NULL), STATUS_OK);
    buf_fini(&message);
}

static void read_stream(struct buf *stream) {
    struct patch_bases bases = {0};
    for (size_t at = 0, len = 0; at < stream->len; at += sizeof len + len) {
        memcpy(&len, stream->data + at, sizeof len);
        assert_int_equal(read_delta(&cast, D, bytes_of(stream->data + at + sizeof len, len), &bases), STATUS_OK);
    }
    patch_bases_fini(&bases);
    buf_fini(stream);
}

static void play(struct game *g) {
    for (int step = 0, at = A; step < 150; step++) {
        const char *key = rng_percent(&rng, 50) ? "k" : "l";
        uint64_t what = rng_below(&rng, 100);
        now += (int64_t)rng_below(&rng, 700) + 1;
        if (rng_percent(&rng, 15)) at = (int)rng_below(&rng, D);
        if (what < 14) write_other(node[at], key, what);
        if (what < 14) write_other(g->whole.shard[at], key, what);
        if (what >= 14 && what < 65) patch_both(g, at, key);
        if (what >= 65) exchange(g, at, (int)rng_below(&rng, D));
        for (int i = 0; i < 2 * D; i++)
            assert_true(bytes_equal(text_in(node[i / 2], i % 2 ? "k" : "l"), text_in(g->whole.shard[i / 2], i % 2 ? "k" : "l")));
    }
}

static void patches_come_to_the_same_as_whole_values(void **state) {
    (void)state;
    uint64_t read = 0, refused = 0;
    for (uint64_t seed = 0; seed < 100; seed++) {
        struct game g = {0};
        rng_seed(&rng, seed);
        cast_init(&g.whole, 1 << 20);
        play(&g);
        for (int at = A; at < D; at++) store(&g, at);
        if (seed % 2) take_all(&cast, B, D); /* a checkpoint */
        for (uint64_t i = 0; i < D; i++) read_stream(&g.streams[(seed + i) % D]);
        take_all(&cast, B, A);
        take_all(&cast, C, A);
        assert_int_equal(shard_digest(node[D]), shard_digest(node[A]));
        read += shard_paths(node[B])->patches_read;
        refused += shard_paths(node[B])->patches_refused;
        cast_fini(&g.whole);
        start_again();
    }
    assert_true(read > 100 && refused > 10);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(a_delta_has_the_changed_bytes_only),
        CASE(a_string_keeps_its_place_and_grows_in_few_steps),
        CASE(a_string_of_set_with_an_expiry_and_a_tag_is_a_base),
        CASE(a_short_string_stays_in_one_piece),
        CASE(a_patch_fits_a_value_that_a_pull_has_brought_meanwhile),
        CASE(a_node_that_has_deleted_the_base_pulls),
        CASE(a_string_that_two_nodes_write_is_sent_whole_for_a_second),
        CASE(a_value_that_was_evicted_is_no_base),
        CASE(a_watcher_hears_of_a_patch),
        CASE(a_wrong_patch_changes_nothing),
        CASE(patches_come_to_the_same_as_whole_values),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
