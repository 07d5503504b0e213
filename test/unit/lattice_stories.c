/* Four replicas A, B, C and D, and what happens between them step by step: cases that random tests seldom reach. */
#include <math.h>
#include <stdio.h>

#include "lattice/replication/feed.h"
#include "lattice/invalidation/note.h"
#include "sim/recount/shard.h"
#include "lattice/values/score.h"
#include "lattice/cache/unread.h"
#include "test/unit/exchange.h"
#include "test/unit/later_type.h"
#include "test/unit/lattice_cast.h"
#include "test/unit/notes.h"

/* B's answer to what A had when it asked. */
static void answer(struct cast *c, int from, const struct shard_summary *asked, struct buf *out) {
    struct wire_writer w;
    struct shard_summary seen;
    exchange_summary(c->replicas[A], asked, c->replicas[from], &seen);
    wire_init(&w, c->replicas[from]);
    assert_int_equal(shard_write_answer(c->shard[from], &w, &seen), STATUS_OK);
    wire_finish(&w, out);
    wire_fini(&w);
    shard_summary_fini(&seen);
}

static void ask_by_cells(struct cast *c, int from, const struct shard_summary *asked) {
    struct buf message = {0};
    struct wire_reader r;
    answer(c, from, asked, &message);
    assert_int_equal(wire_open(&r, buf_bytes(&message), c->replicas[A]), STATUS_OK);
    assert_int_equal(shard_read_answer(c->shard[A], &r, asked, 1000), STATUS_OK);
    assert_int_equal(shard_paths(c->shard[A])->answers_cells, 1);
    wire_close(&r);
    buf_fini(&message);
}

/* Returns the key as `from` has it, less the parts that `at` has removed. */
static struct shard *shown_at(struct cast *c, int at, int from, const char *name) {
    struct buf message = {0};
    struct wire_writer w;
    struct wire_reader r;
    wire_init(&w, c->replicas[from]);
    shard_write_key(c->shard[from], &w, ref(c, from, name).hash);
    wire_finish(&w, &message);
    wire_fini(&w);
    assert_int_equal(wire_open(&r, buf_bytes(&message), c->replicas[at]), STATUS_OK);
    struct shard *shown = shard_shown(c->shard[at], &r, NULL);
    assert_non_null(shown);
    wire_close(&r);
    buf_fini(&message);
    return shown;
}

static uint64_t fields_shown(struct cast *c, int at, int from, const char *name, enum key_type type) {
    struct shard *shown = shown_at(c, at, from, name);
    struct key *key = shard_find(shown, ref(c, at, name), 1000);
    uint64_t count = key && key_type(shown, key) == type ? key_field_count(key, type) : 0;
    shard_free(shown);
    return count;
}

static int64_t number_shown(struct cast *c, int at, int from, const char *name, int64_t now) {
    struct scratch scratch;
    struct shard *shown = shown_at(c, at, from, name);
    struct key *key = shard_find(shown, ref(c, at, name), now);
    int64_t number = -1;
    if (key) assert_true(bytes_to_i64(key_string(shown, key, &scratch), &number));
    shard_free(shown);
    return number;
}

static void a_key_of_another_node_is_shown_without_what_was_removed_here(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    struct shard *a = c.shard[A], *b = c.shard[B];
    shard_set(a, ref(&c, A, "k"), bytes_str("5"), false, 1000);
    shard_expire(a, ref(&c, A, "k"), 9000, 1000);
    shard_increase(a, ref(&c, A, "n"), fixed_from_i64(7), 1000);
    shard_set_field(a, ref(&c, A, "h"), bytes_str("f"), bytes_str("v"), 1000);
    shard_set_field(a, ref(&c, A, "h"), bytes_str("g"), bytes_str("v"), 1000);
    for (uint64_t i = 0; i < 200; i++) shard_insert_item(a, ref(&c, A, "l"), i, bytes_str("item"), 1000);
    assert_int_equal(number_shown(&c, B, A, "k", 2000), 5);
    assert_int_equal(number_shown(&c, B, A, "k", 9001), -1);
    assert_int_equal(number_shown(&c, B, A, "n", 2000), 7);
    assert_int_equal(number_shown(&c, B, A, "none", 2000), -1);
    assert_int_equal(fields_shown(&c, B, A, "h", KEY_HASH), 2);
    assert_int_equal(fields_shown(&c, B, A, "l", KEY_LIST), 200);
    assert_int_equal(shard_key_count(b), 0);

    tell(&c, A, B, 2000);
    shard_delete(b, ref(&c, B, "k"), 3000);
    shard_delete(b, ref(&c, B, "n"), 3000);
    shard_delete(b, ref(&c, B, "h"), 3000);
    shard_remove_items(b, ref(&c, B, "l"), KEY_LIST, 0, 200, 3000);
    assert_int_equal(number_shown(&c, B, A, "k", 3000), -1);
    assert_int_equal(number_shown(&c, B, A, "n", 3000), -1);
    assert_int_equal(fields_shown(&c, B, A, "h", KEY_HASH), 0);
    assert_int_equal(fields_shown(&c, B, A, "l", KEY_LIST), 0);
    shard_set_field(a, ref(&c, A, "h"), bytes_str("new"), bytes_str("v"), 4000);
    shard_increase(a, ref(&c, A, "n"), fixed_from_i64(2), 4000);
    assert_int_equal(fields_shown(&c, B, A, "h", KEY_HASH), 1);
    cast_fini(&c);
}

static void assert_refused(struct cast *c, int at, struct buf *delta) {
    struct wire_reader r;
    assert_int_equal(wire_open(&r, buf_bytes(delta), c->replicas[at]), STATUS_OK);
    assert_int_equal(shard_read_delta(c->shard[at], &r, 1000), STATUS_ERR_GAP);
    wire_close(&r);
    buf_fini(delta);
}

/* B stands still for so long that it takes A for one that has left, and forgets what it had told A. Then A's delta from before is read. */
static void a_late_delta_brings_no_forgotten_count_back(void **state) {
    (void)state;
    struct cast c;
    struct buf late = {0};
    cast_init(&c, 1 << 20);
    shard_increase(c.shard[A], ref(&c, A, "n"), fixed_from_i64(5), 1000);
    tell(&c, A, B, 1000);
    shard_increase(c.shard[A], ref(&c, A, "n"), fixed_from_i64(2), 1000);
    delta(&c, A, B, &late);
    shard_delete(c.shard[B], ref(&c, B, "n"), 1000);
    forget_dead(&c, B);
    assert_refused(&c, B, &late);
    assert_int_equal(type_at(&c, B, "n"), KEY_NONE);
    cast_fini(&c);
}

/* A counts 5, 2 and 1. B deletes the counter after the 5 and after the 2, and forgets that. A's late delta with the 1 knows only of the first
 * deletion. C had got the delta in time, and knows of both. */
static void a_late_delta_brings_no_count_back_that_a_second_reset_had_removed(void **state) {
    (void)state;
    struct cast c;
    struct buf late = {0};
    cast_init(&c, 1 << 20);
    shard_increase(c.shard[A], ref(&c, A, "n"), fixed_from_i64(5), 1000);
    tell(&c, A, B, 1000);
    shard_delete(c.shard[B], ref(&c, B, "n"), 1000);
    shard_increase(c.shard[A], ref(&c, A, "n"), fixed_from_i64(2), 1000);
    tell(&c, B, A, 1000);
    tell(&c, A, B, 1000);
    shard_increase(c.shard[A], ref(&c, A, "n"), fixed_from_i64(1), 1000);
    delta(&c, A, B, &late);
    take_all(&c, A, C);
    shard_delete(c.shard[B], ref(&c, B, "n"), 1000);
    tell(&c, B, C, 1000);
    forget_dead(&c, B);
    assert_refused(&c, B, &late);
    assert_int_equal(type_at(&c, B, "n"), KEY_NONE);
    take_all(&c, C, B);
    has_text(&c, B, "n", "1");
    cast_fini(&c);
}

static void of_two_types_the_later_one_is_shown(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    shard_set(c.shard[A], ref(&c, A, "k"), bytes_str("v"), false, 1000);
    shard_add_member(c.shard[B], ref(&c, B, "k"), bytes_str("m"), 2000);
    shard_set_field(c.shard[B], ref(&c, B, "l"), bytes_str("f"), bytes_str("v"), 3000);
    shard_set(c.shard[A], ref(&c, A, "l"), bytes_str("v"), false, 4000);
    tell(&c, A, B, 5000);
    tell(&c, B, A, 5000);
    for (int i = A; i <= B; i++) {
        assert_int_equal(type_at(&c, i, "k"), KEY_SET);
        assert_int_equal(type_at(&c, i, "l"), KEY_STRING);
    }
    cast_fini(&c);
}

/* Only a write to the whole key removes both types. */
static void emptied_by_members_a_key_shows_the_type_behind(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    shard_set_field(c.shard[A], ref(&c, A, "k"), bytes_str("f"), bytes_str("v"), 1000);
    shard_add_member(c.shard[B], ref(&c, B, "k"), bytes_str("m"), 2000);
    tell(&c, A, B, 3000);
    tell(&c, B, C, 3000);
    shard_add_member(c.shard[B], ref(&c, B, "k"), bytes_str("n"), 4000);
    assert_int_equal(type_at(&c, B, "k"), KEY_SET);
    assert_true(shard_remove_field(c.shard[B], ref(&c, B, "k"), KEY_SET, bytes_str("m"), 4000));
    assert_true(shard_remove_field(c.shard[B], ref(&c, B, "k"), KEY_SET, bytes_str("n"), 4000));
    assert_int_equal(type_at(&c, B, "k"), KEY_HASH);
    shard_delete(c.shard[C], ref(&c, C, "k"), 4000);
    assert_int_equal(type_at(&c, C, "k"), KEY_NONE);
    cast_fini(&c);
}

static void hearing_of_a_later_clock_moves_our_own(void **state) {
    (void)state;
    struct cast c;
    struct scratch scratch;
    cast_init(&c, 1 << 20);
    shard_set(c.shard[A], ref(&c, A, "other"), bytes_str("x"), false, 90000);
    tell(&c, A, B, 1000);
    shard_set(c.shard[B], ref(&c, B, "k"), bytes_str("after"), false, 1000);
    shard_set(c.shard[C], ref(&c, C, "k"), bytes_str("before"), false, 50000);
    tell(&c, C, B, 1000);
    struct key *key = shard_find(c.shard[B], ref(&c, B, "k"), 0);
    assert_true(bytes_equal(key_string(c.shard[B], key, &scratch), bytes_str("after")));
    cast_fini(&c);
}

static void a_clock_that_is_far_ahead_does_not_take_ours_along(void **state) {
    (void)state;
    enum { MINUTE = 60000 };
    struct cast c;
    struct scratch scratch;
    cast_init(&c, 1 << 20);
    shard_set(c.shard[A], ref(&c, A, "other"), bytes_str("x"), false, INT64_C(100000) * MINUTE);
    tell(&c, A, B, MINUTE);
    shard_set(c.shard[B], ref(&c, B, "k"), bytes_str("before"), false, MINUTE);
    shard_set(c.shard[C], ref(&c, C, "k"), bytes_str("after"), false, 7 * MINUTE);
    tell(&c, C, B, 7 * MINUTE);
    struct key *key = shard_find(c.shard[B], ref(&c, B, "k"), 0);
    assert_true(bytes_equal(key_string(c.shard[B], key, &scratch), bytes_str("after")));
    cast_fini(&c);
}

/* A node whose clock is far ahead added the member, so B's write of it is older than the string, which shows now. */
static void a_member_that_is_added_again_may_change_the_type(void **state) {
    (void)state;
    enum { MINUTE = 60000 };
    struct cast c;
    struct watch watch;
    cast_init(&c, 1 << 20);
    shard_add_member(c.shard[A], ref(&c, A, "k"), bytes_str("m"), INT64_C(100000) * MINUTE);
    shard_set(c.shard[C], ref(&c, C, "k"), bytes_str("v"), false, INT64_C(50000) * MINUTE);
    tell(&c, A, B, MINUTE);
    tell(&c, C, B, MINUTE);
    assert_int_equal(type_at(&c, B, "k"), KEY_SET);
    shard_watch(c.shard[B], ref(&c, B, "k"), MINUTE, &watch);
    shard_add_member(c.shard[B], ref(&c, B, "k"), bytes_str("m"), MINUTE);
    assert_int_equal(type_at(&c, B, "k"), KEY_STRING);
    assert_true(shard_watch_broken(c.shard[B], ref(&c, B, "k"), &watch, MINUTE));
    shard_unwatch(c.shard[B], ref(&c, B, "k"));
    cast_fini(&c);
}

static void a_member_added_beside_the_removal_of_the_last_one_keeps_the_expiry(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    shard_add_member(c.shard[A], ref(&c, A, "s"), bytes_str("m"), 1000);
    shard_expire(c.shard[A], ref(&c, A, "s"), 9000, 1000);
    tell(&c, A, B, 1000);
    shard_remove_field(c.shard[A], ref(&c, A, "s"), KEY_SET, bytes_str("m"), 1000);
    shard_add_member(c.shard[B], ref(&c, B, "s"), bytes_str("n"), 1000);
    tell(&c, B, A, 1000);
    tell(&c, A, B, 1000);
    for (int i = A; i <= B; i++) {
        shard_remove_void(c.shard[i], 1000, true);
        struct key *key = shard_find(c.shard[i], ref(&c, i, "s"), 1000);
        assert_non_null(key);
        assert_int_equal(key_expiry(key), 9000);
    }
    cast_fini(&c);
}

/* An answer to A that comes in pieces. */
struct pieces {
    struct shard_summary asked;
    struct shard *gathered;
    struct buf rest;
    unsigned count;
};

static void pieces_end(struct pieces *p) {
    shard_summary_fini(&p->asked);
    if (p->gathered) shard_free(p->gathered);
    buf_fini(&p->rest);
}

/* The next piece, of one element or sibling if there is no room for more. True: there are others. */
static enum status ask_piece(struct cast *c, int from, struct pieces *p, size_t bytes, bool *more) {
    struct wire_writer w;
    struct wire_reader r;
    struct shard_summary seen;
    struct buf message = {0};
    exchange_summary(c->replicas[A], &p->asked, c->replicas[from], &seen);
    wire_init(&w, c->replicas[from]);
    enum status status = shard_write_piece(c->shard[from], &w, &seen, &p->rest, bytes);
    *more = p->rest.len > 0;
    shard_summary_fini(&seen);
    wire_finish(&w, &message);
    wire_fini(&w);
    if (status == STATUS_OK) {
        assert_int_equal(wire_open(&r, buf_bytes(&message), c->replicas[A]), STATUS_OK);
        if (*more) assert_int_equal(shard_read_piece(c->shard[A], &r, &p->gathered), STATUS_OK);
        else assert_int_equal(shard_read_last_piece(c->shard[A], &r, &p->asked, p->gathered, 1000), STATUS_OK);
        assert_ptr_equal(r.at, r.end);
        wire_close(&r);
        p->count++;
    }
    buf_fini(&message);
    return status;
}

static void ask_rest(struct cast *c, int from, struct pieces *p, size_t bytes) {
    for (bool more = true; more;) assert_int_equal(ask_piece(c, from, p, bytes, &more), STATUS_OK);
}

/* Three writes that do not know of each other, of one key: together they may be larger than a message. */
static void siblings_come_in_pieces(void **state) {
    (void)state;
    struct cast c;
    struct pieces p = {0};
    char value[1000] = {0};
    cast_init(&c, 1 << 20);
    for (int i = B; i <= D; i++) {
        value[0] = (char)i;
        shard_set(c.shard[i], ref(&c, i, "k"), bytes_of(value, sizeof value), false, 1000);
        if (i != B) tell(&c, i, B, 1000);
    }
    ask_rest(&c, B, &p, 500);
    assert_true(p.count >= 3);
    assert_int_equal(shard_digest(c.shard[A]), shard_digest(c.shard[B]));
    pieces_end(&p);
    cast_fini(&c);
}

static void write_ten(struct cast *c, int at) {
    char name[2] = "a";
    for (int i = 0; i < 10; i++, name[0]++) {
        shard_set(c->shard[at], ref(c, at, name), bytes_str("v"), false, 1000);
        shard_add_member(c->shard[at], ref(c, at, "s"), bytes_str(name), 1000);
    }
    shard_increase(c->shard[at], ref(c, at, "n"), fixed_from_i64(5), 1000);
}

/* A shows nothing of an answer until it has all pieces. Then it shows what the sender had at the last one. */
static void an_answer_in_pieces_is_of_one_moment(void **state) {
    (void)state;
    struct cast c;
    for (int after = 1; after < 22; after++) {
        struct pieces p = {0};
        bool more = true;
        cast_init(&c, 1 << 20);
        write_ten(&c, B);
        shard_set(c.shard[A], ref(&c, A, "own"), bytes_str("v"), false, 1000);
        shard_summarise(c.shard[A], after % 2, &p.asked);
        for (int i = 0; i < after; i++) assert_int_equal(ask_piece(&c, B, &p, 1, &more), STATUS_OK);
        assert_true(more);
        assert_int_equal(shard_key_count(c.shard[A]), 1);
        shard_delete(c.shard[B], ref(&c, B, "a"), 1000);
        shard_delete(c.shard[B], ref(&c, B, "n"), 1000);
        shard_set(c.shard[B], ref(&c, B, "b"), bytes_str("w"), false, 1000);
        shard_remove_field(c.shard[B], ref(&c, B, "s"), KEY_SET, bytes_str("c"), 1000);
        if (after % 3 == 0) shard_delete(c.shard[B], ref(&c, B, "s"), 1000);
        tell(&c, A, B, 1000);
        ask_rest(&c, B, &p, 1);
        assert_int_equal(shard_digest(c.shard[A]), shard_digest(c.shard[B]));
        assert_int_equal(applied(&c, A, B), applied(&c, B, B));
        pieces_end(&p);
        cast_fini(&c);
    }
}

/* A is ahead of B in what C did. Then B hears of it too, and its log does not say what that has changed. */
static void an_answer_in_pieces_begins_anew_if_the_log_is_too_short(void **state) {
    (void)state;
    struct cast c;
    for (int how = 0; how < 3; how++) {
        struct pieces p = {0};
        bool more = true;
        cast_init(&c, 1 << 20);
        write_ten(&c, B);
        tell(&c, B, C, 1000);
        shard_delete(c.shard[C], ref(&c, C, "s"), 1000);
        if (how < 2) tell(&c, C, A, 1000);
        shard_summarise(c.shard[A], false, &p.asked);
        for (int i = 0; i < 15; i++) assert_int_equal(ask_piece(&c, B, &p, 1, &more), STATUS_OK);
        if (how == 1) shard_flush(c.shard[C], 1000);
        tell(&c, C, B, 1000);
        if (how != 1) shard_stable(c.shard[B], shard_applied(c.shard[B]));
        assert_int_equal(ask_piece(&c, B, &p, 1, &more), STATUS_ERR_GAP);
        pieces_end(&p);
        cast_fini(&c);
    }
}

/* What must come to the same on all: a score, then whatever is done on A and on B at once. */
enum act { ADD, ADD_LATER, INCREASE, REMOVE, TO_INFINITY, ACTS };

static void act_on_score(struct cast *c, int at, enum act act) {
    static const double scores[] = {[ADD] = 7, [ADD_LATER] = 9, [TO_INFINITY] = -INFINITY};
    uint8_t packed[SCORE_BYTES_MAX];
    struct key_ref k = ref(c, at, "k");
    int64_t now = act == ADD_LATER ? 3000 : 2000;
    if (act == REMOVE) assert_true(shard_remove_field(c->shard[at], k, KEY_ZSET, bytes_str("m"), now));
    else if (act == INCREASE) shard_add_to_field(c->shard[at], k, KEY_ZSET, bytes_str("m"), fixed_from_i64(2), now);
    else shard_write_field(c->shard[at], k, KEY_ZSET, bytes_str("m"), score_pack(scores[act], packed), now);
}

static void scores_written_at_once_come_to_this(void **state) {
    (void)state;
    static const struct {
        enum act here, there;
        double score; /* NAN: the member is gone */
    } table[] = {
        {REMOVE, INCREASE, 2}, {INCREASE, INCREASE, 8.1}, {ADD, ADD_LATER, 9}, {ADD, INCREASE, 9}, {ADD, REMOVE, 7}, {REMOVE, REMOVE, NAN},
        {TO_INFINITY, INCREASE, -INFINITY}, {TO_INFINITY, REMOVE, -INFINITY}, {TO_INFINITY, ADD_LATER, 9},
    };
    for (size_t i = 0; i < 2 * sizeof table / sizeof *table; i++) {
        struct cast c;
        uint8_t packed[SCORE_BYTES_MAX];
        int here = i % 2 ? B : A, there = i % 2 ? A : B;
        cast_init(&c, 1 << 20);
        shard_write_field(c.shard[A], ref(&c, A, "k"), KEY_ZSET, bytes_str("m"), score_pack(4.1, packed), 1000);
        shard_write_field(c.shard[A], ref(&c, A, "k"), KEY_ZSET, bytes_str("other"), score_pack(5, packed), 1000);
        for (int to = B; to <= C; to++) tell(&c, A, to, 1000);
        act_on_score(&c, here, table[i / 2].here);
        act_on_score(&c, there, table[i / 2].there);
        tell(&c, A, B, 4000);
        tell(&c, B, A, 4000);
        tell(&c, B, C, 4000);
        tell(&c, A, C, 4000);
        for (int at = A; at <= C; at++) {
            struct key *key = shard_find(c.shard[at], ref(&c, at, "k"), 4000);
            struct field *m = key_field(c.shard[at], key, KEY_ZSET, bytes_str("m")), *other = key_field(c.shard[at], key, KEY_ZSET, bytes_str("other"));
            double want = table[i / 2].score;
            assert_int_equal(!m, isnan(want));
            if (m) assert_true(field_score(c.shard[at], m) == want);
            assert_int_equal(key_field_rank(c.shard[at], key, KEY_ZSET, other), m && want < 5);
        }
        cast_fini(&c);
    }
}

static void a_sorted_set_comes_in_pieces(void **state) {
    (void)state;
    struct cast c;
    struct pieces p = {0};
    char name[2] = "a";
    uint8_t packed[SCORE_BYTES_MAX];
    cast_init(&c, 1 << 20);
    for (int i = 0; i < 20; i++, name[0]++)
        shard_write_field(c.shard[B], ref(&c, B, "k"), KEY_ZSET, bytes_str(name), score_pack(i % 7, packed), 1000);
    ask_rest(&c, B, &p, 1);
    assert_true(p.count >= 20);
    assert_int_equal(shard_digest(c.shard[A]), shard_digest(c.shard[B]));
    pieces_end(&p);
    cast_fini(&c);
}

/* The items of the list k, with spaces between them. */
static void list_is(struct cast *c, int at, const char *want) {
    struct key *key = shard_find(c->shard[at], ref(c, at, "k"), 5000);
    struct buf text = {0};
    for (uint64_t i = 0; key && i < key_field_count(key, KEY_LIST); i++) {
        struct scratch scratch;
        if (i) buf_put_byte(&text, ' ');
        buf_put_bytes(&text, field_value(c->shard[at], KEY_LIST, order_at(key_order(key, KEY_LIST), i), &scratch));
    }
    buf_put_byte(&text, 0);
    assert_string_equal((const char *)text.data, want);
    buf_fini(&text);
}

static void push_items(struct cast *c, int at, uint64_t rank, bool in_front, const char *items) {
    for (; *items; items++, rank += !in_front) shard_insert_item(c->shard[at], ref(c, at, "k"), rank, bytes_of(items, 1), 1000);
}

/* Half of a short list is in the pieces already when its items are popped and many others are pushed, so that it needs another form. */
static void a_list_that_changes_meanwhile_comes_in_pieces(void **state) {
    (void)state;
    bool more = true;
    for (int after = 1; more; after++) {
        struct cast c;
        struct pieces p = {0};
        cast_init(&c, 1 << 20);
        push_items(&c, B, 0, false, "abcdefghij");
        shard_add_member(c.shard[B], ref(&c, B, "s"), bytes_str("m"), 1000);
        shard_add_member(c.shard[B], ref(&c, B, "t"), bytes_str("m"), 1000);
        for (int i = 0; i < after && more; i++) assert_int_equal(ask_piece(&c, B, &p, 1, &more), STATUS_OK);
        shard_remove_items(c.shard[B], ref(&c, B, "k"), KEY_LIST, 0, 9, 1000);
        for (int i = 0; i < 5; i++) push_items(&c, B, 1, false, "ABCDEFGHIJKLMNOPQRST");
        if (more) ask_rest(&c, B, &p, 1 << 20);
        if (more) assert_int_equal(shard_digest(c.shard[A]), shard_digest(c.shard[B]));
        pieces_end(&p);
        cast_fini(&c);
        assert_true(more || after > 10);
    }
}

static void exchange_all(struct cast *c) {
    for (int from = A; from <= C; from++)
        for (int to = A; to <= C; to++)
            if (applied(c, to, from) < shard_own(c->shard[from])) tell(c, from, to, 4000);
}

enum list_act { POP, PUSH, SET, SET_LATER, INSERT, DELETE };

static void act_on_list(struct cast *c, int at, enum list_act act) {
    struct shard *s = c->shard[at];
    struct key_ref k = ref(c, at, "k");
    if (act == POP) shard_remove_item(s, k, 0, 2000);
    else if (act == PUSH) shard_insert_item(s, k, 3, bytes_str("p"), 2000);
    else if (act == INSERT) shard_insert_item(s, k, 1, bytes_str("i"), 2000);
    else if (act == DELETE) shard_delete(s, k, 2000);
    else shard_replace_item(s, k, 0, bytes_str(act == SET ? "s" : "t"), act == SET ? 2000 : 3000);
}

static void lists_written_at_once_come_to_this(void **state) {
    (void)state;
    static const struct {
        enum list_act here, there;
        const char *want;
    } table[] = {
        {POP, POP, "y z"}, {POP, PUSH, "y z p"}, {POP, SET, "s y z"}, {SET, SET_LATER, "t y z"}, {SET, INSERT, "s i y z"}, {POP, INSERT, "i y z"},
        {DELETE, PUSH, "p"}, {DELETE, SET, "s"}, {DELETE, POP, ""}, {PUSH, INSERT, "x i y z p"},
    };
    for (size_t i = 0; i < 2 * sizeof table / sizeof *table; i++) {
        struct cast c;
        cast_init(&c, 1 << 20);
        push_items(&c, A, 0, false, "xyz");
        exchange_all(&c);
        act_on_list(&c, i % 2 ? B : A, table[i / 2].here);
        act_on_list(&c, i % 2 ? A : B, table[i / 2].there);
        exchange_all(&c);
        for (int at = A; at <= C; at++) list_is(&c, at, table[i / 2].want);
        cast_fini(&c);
    }
}

/* Of short lists, which are a single allocation, and of longer ones. */
static void what_two_nodes_push_at_once_stays_together(void **state) {
    (void)state;
    static const char *const before[] = {"", "xyz", "0123456789abcdefghijklmnopqrstuvwxyz"};
    for (size_t i = 0; i < sizeof before / sizeof *before; i++) {
        struct cast c;
        size_t length = strlen(before[i]);
        cast_init(&c, 1 << 20);
        push_items(&c, A, 0, false, before[i]);
        exchange_all(&c);
        push_items(&c, A, length, false, "ABC");
        push_items(&c, B, length, false, "DEF");
        push_items(&c, A, 0, true, "GHI");
        push_items(&c, B, 0, true, "JKL");
        exchange_all(&c);
        char text[100], want[400];
        struct scratch scratch;
        struct key *key = shard_find(c.shard[A], ref(&c, A, "k"), 5000);
        const struct ranked *order = key_order(key, KEY_LIST);
        assert_int_equal(order->count, length + 12);
        for (uint64_t at = 0; at < order->count; at++) text[at] = (char)*field_value(c.shard[A], KEY_LIST, order_at(order, at), &scratch).data;
        text[order->count] = 0;
        bool a_first = strstr(text, "IHG") < strstr(text, "LKJ");
        snprintf(want, sizeof want, "%s%s%s", a_first ? "IHGLKJ" : "LKJIHG", before[i], strstr(text, "ABC") < strstr(text, "DEF") ? "ABCDEF" : "DEFABC");
        if (length) assert_string_equal(text, want);
        else for (const char *run = "ABC\0DEF\0IHG\0LKJ\0"; *run; run += 4) assert_non_null(strstr(text, run));
        for (int at = B; at <= C; at++) assert_int_equal(shard_digest(c.shard[at]), shard_digest(c.shard[A]));
        cast_fini(&c);
    }
}

/* The hash of a long string is put off until somebody asks for the digest. */
static void long_strings_are_in_the_digest(void **state) {
    (void)state;
    struct cast c;
    uint8_t text[3000] = {0};
    uint64_t before = 0;
    cast_init(&c, 1 << 20);
    for (int i = 0; i < 60; i++) {
        const char *name = i % 7 < 4 ? "x" : i % 7 < 6 ? "y" : "short";
        text[i] = 1;
        if (i % 11 == 10) shard_delete(c.shard[A], ref(&c, A, name), 1000 + i);
        else shard_set(c.shard[A], ref(&c, A, name), bytes_of(text, *name == 's' ? 3 : sizeof text), false, 1000 + i);
        if (i % 5) continue;
        struct shard_facts facts = {0};
        tell(&c, A, B, 1000 + i);
        assert_int_equal(shard_digest(c.shard[A]), shard_digest(c.shard[B]));
        assert_true(shard_digest(c.shard[A]) != before);
        before = shard_digest(c.shard[A]);
        assert_null(shard_recount(c.shard[A], &facts));
    }
    cast_fini(&c);
}

/* A node that does not know a type passes its elements on, in deltas, answers and pieces. DEL removes them. */
static void a_type_that_is_not_known_is_passed_on(void **state) {
    (void)state;
    struct cast c;
    struct pieces p = {0};
    cast_init(&c, 1 << 20);
    assert_int_equal(later_type_arrives(c.shard[B], c.replicas[B], "k", 1000), STATUS_OK);
    assert_int_equal(type_at(&c, B, "k"), KEY_UNKNOWN);
    assert_int_equal(shard_key_count(c.shard[B]), 1);
    ask_rest(&c, B, &p, 1);
    take_all(&c, B, C);
    assert_int_equal(later_type_arrives(c.shard[D], c.replicas[D], "k", 1000), STATUS_OK);
    for (int i = A; i < ALL; i++) assert_int_equal(shard_digest(c.shard[i]), shard_digest(c.shard[B]));
    shard_add_member(c.shard[C], ref(&c, C, "k"), bytes_str("m"), 2000);
    assert_true(shard_delete(c.shard[A], ref(&c, A, "k"), 2000));
    tell(&c, A, C, 2000);
    assert_int_equal(type_at(&c, C, "k"), KEY_SET);
    tell(&c, A, B, 2000);
    assert_int_equal(type_at(&c, B, "k"), KEY_NONE);
    pieces_end(&p);
    cast_fini(&c);
}

/* ------------------------------------------------------------------ groups */

static void write_group(struct cast *c, int at, uint64_t group, enum group_part part, const char *rest, const struct group_position *position) {
    struct buf name = {0}, value = {0};
    if (position) group_put_position(&value, position, bytes_str("g"));
    shard_write_field(c->shard[at], ref(c, at, "k"), KEY_GROUP, group_write_name(&(struct group_name){group, part, bytes_str(rest)}, &name),
                      buf_bytes(&value), 1000);
    buf_fini(&name);
    buf_fini(&value);
}

static void write_entry(struct cast *c, int at, uint64_t ms) {
    uint8_t name[STREAM_ID_BYTES];
    shard_write_field(c->shard[at], ref(c, at, "k"), KEY_STREAM, stream_write_id((struct stream_id){ms, 0}, name), bytes_str("\2\1f\1v"), 1000);
}

/* Entries and groups are two kinds of elements, and one type for clients, also where only one of them has arrived. DEL removes both. */
static void a_stream_and_its_groups_are_one_key(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    write_entry(&c, A, 1);
    write_group(&c, B, 7, GROUP_POSITION, "node", &(struct group_position){0});
    assert_int_equal(type_at(&c, B, "k"), KEY_STREAM);
    tell(&c, A, B, 1000);
    tell(&c, B, A, 1000);
    for (int i = A; i <= B; i++) assert_int_equal(type_at(&c, i, "k"), KEY_STREAM);
    assert_int_equal(key_field_count(shard_find(c.shard[A], ref(&c, A, "k"), 1000), KEY_STREAM), 1);
    shard_set(c.shard[C], ref(&c, C, "k"), bytes_str("v"), false, 2000);
    tell(&c, C, A, 2000);
    assert_int_equal(type_at(&c, A, "k"), KEY_STRING);
    assert_true(shard_delete(c.shard[A], ref(&c, A, "k"), 2000));
    assert_int_equal(type_at(&c, A, "k"), KEY_NONE);
    cast_fini(&c);
}

static uint64_t searches_from(struct cast *c, uint64_t group, uint64_t base) {
    return shard_unread_from(c->shard[A], ref(c, A, "k").hash, group, &(struct group_position){.base = {base, 0}}).ms;
}

static void a_group_searches_from_the_entry_that_came_late(void **state) {
    (void)state;
    struct cast c;
    struct group_position read = {.base = {9, 0}};
    cast_init(&c, 1 << 20);
    write_entry(&c, A, 9);
    write_entry(&c, B, 5);
    write_group(&c, A, 7, GROUP_POSITION, "node", &read);
    assert_int_equal(searches_from(&c, 7, 9), 0); /* nothing is known yet */
    shard_read_up_to(c.shard[A], ref(&c, A, "k").hash, 7, &read, (struct stream_id){9, 1});
    assert_int_equal(searches_from(&c, 7, 9), 9);
    assert_int_equal(searches_from(&c, 7, 8), 0); /* XGROUP SETID went back */
    assert_int_equal(searches_from(&c, 8, 9), 0);
    tell(&c, B, A, 1000);
    assert_int_equal(searches_from(&c, 7, 9), 5);
    for (uint64_t group = 100; group < 1000; group++) /* groups that are gone are not remembered for ever */
        shard_read_up_to(c.shard[A], ref(&c, A, "k").hash, group, &read, (struct stream_id){9, 1});
    assert_int_equal(searches_from(&c, 7, 9), 5);
    assert_int_equal(searches_from(&c, 100, 9), 0);
    cast_fini(&c);
}

/* ------------------------------------------------------------------- notes */

static struct note note_at(struct cast *c, int at, const char *name) {
    struct note note = NOTE_EMPTY;
    const struct key *key = shard_find(c->shard[at], ref(c, at, name), 1000);
    if (key) shard_read_note(c->shard[at], key, &note);
    return note;
}

static void set_flags(struct cast *c, int at, const char *value, uint32_t flags, int64_t now) {
    shard_lock(c->shard[at]);
    shard_set(c->shard[at], ref(c, at, "k"), bytes_str(value), false, now);
    shard_write_note(c->shard[at], ref(c, at, "k"), &(struct note){.flags = flags}, now);
    shard_unlock(c->shard[at]);
}

static void add_tag(struct cast *c, int at, uint64_t tag) {
    struct note note = note_at(c, at, "k");
    assert_true(note_add_tag(&note, (struct tag){tag, 1}));
    shard_write_note(c->shard[at], ref(c, at, "k"), &note, 1000);
}

static void a_note_belongs_to_one_value(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    set_flags(&c, A, "x", 5, 1000);
    tell(&c, A, B, 1000);
    assert_int_equal(type_at(&c, B, "k"), KEY_STRING);
    assert_int_equal(note_at(&c, B, "k").flags, 5);
    shard_increase(c.shard[B], ref(&c, B, "k"), 0, 1000); /* keeps the write */
    assert_int_equal(note_at(&c, B, "k").flags, 5);
    shard_edit(c.shard[B], ref(&c, B, "k"), bytes_str("xx"), 1000); /* so does APPEND */
    assert_int_equal(note_at(&c, B, "k").flags, 5);
    shard_set(c.shard[C], ref(&c, C, "k"), bytes_str("y"), false, 2000); /* at the same time, and later */
    tell(&c, C, A, 2000);
    has_text(&c, A, "k", "y");
    assert_int_equal(note_at(&c, A, "k").flags, 0);
    shard_set(c.shard[B], ref(&c, B, "k"), bytes_str("z"), false, 1000);
    assert_int_equal(note_at(&c, B, "k").flags, 0);
    cast_fini(&c);
}

static void tags_that_two_nodes_add_at_once_all_count(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    set_flags(&c, A, "x", 0, 1000);
    tell(&c, A, B, 1000);
    add_tag(&c, A, 7);
    add_tag(&c, B, 3);
    tell(&c, B, A, 1000);
    tell(&c, A, B, 1000);
    for (int i = A; i <= B; i++) {
        struct note note = note_at(&c, i, "k");
        assert_int_equal(note.tag_count, 2);
        assert_true(note_has_tag(&note, 3) && note_has_tag(&note, 7) && !note_has_tag(&note, 5));
    }
    for (uint64_t tag = 100; tag < 100 + NOTE_TAGS_MAX - 2; tag++) add_tag(&c, A, tag);
    struct note full = note_at(&c, A, "k");
    assert_false(note_add_tag(&full, (struct tag){1, 1}));
    assert_true(note_add_tag(&full, (struct tag){7, 1}));
    add_tag(&c, B, 1); /* together they have one more than a note can hold */
    tell(&c, B, A, 1000);
    tell(&c, A, B, 1000);
    for (int i = A; i <= B; i++) {
        struct note note = note_at(&c, i, "k");
        assert_int_equal(note.tag_count, NOTE_TAGS_MAX);
        assert_true(note_has_tag(&note, 1) && !note_has_tag(&note, 100 + NOTE_TAGS_MAX - 3));
    }
    cast_fini(&c);
}

/* A key with nothing but a note does not exist, and is not kept. But the note may be the first thing that a node hears of a value. */
static void a_note_is_no_key(void **state) {
    (void)state;
    struct cast c;
    int64_t next;
    cast_init(&c, 1 << 20);
    shard_add_member(c.shard[A], ref(&c, A, "k"), bytes_str("m"), 1000);
    tell(&c, A, B, 1000);
    add_tag(&c, B, 3);
    tell(&c, B, C, 1000);
    assert_int_equal(type_at(&c, C, "k"), KEY_NONE);
    assert_int_equal(shard_key_count(c.shard[C]), 0);
    assert_int_equal(shard_expire_due(c.shard[C], 5000, 0, SIZE_MAX, &next), 0);
    tell(&c, A, C, 1000);
    assert_int_equal(type_at(&c, C, "k"), KEY_SET);
    assert_int_equal(note_at(&c, C, "k").tag_count, 1);
    assert_true(shard_remove_field(c.shard[A], ref(&c, A, "k"), KEY_SET, bytes_str("m"), 2000)); /* A knows no note */
    tell(&c, A, B, 2000);
    assert_int_equal(type_at(&c, B, "k"), KEY_NONE);
    assert_int_equal(shard_expire_due(c.shard[B], 5000, 0, SIZE_MAX, &next), 1); /* B does, and removes it */
    tell(&c, B, C, 5000);
    tell(&c, A, C, 5000);
    assert_int_equal(shard_digest(c.shard[B]), shard_digest(c.shard[C]));
    shard_add_member(c.shard[C], ref(&c, C, "k"), bytes_str("n"), 5000);
    add_tag(&c, C, 4);
    assert_true(shard_remove_field(c.shard[C], ref(&c, C, "k"), KEY_SET, bytes_str("n"), 5000)); /* the last member takes the note along */
    assert_int_equal(shard_expire_due(c.shard[C], 9000, 0, SIZE_MAX, &next), 0);
    cast_fini(&c);
}

static void a_version_grows_with_each_write(void **state) {
    (void)state;
    struct cast c;
    uint64_t before = 0;
    cast_init(&c, 1 << 20);
    for (int i = 0; i < 40; i++) {
        int at = i % 2;
        struct note note = note_at(&c, at, "k");
        if (i % 4 == 2) shard_increase(c.shard[at], ref(&c, at, "k"), 1, 1577836800000);
        else if (i % 4 == 3) note.stale = shard_new_version(c.shard[at], 1577836800000);
        else shard_set(c.shard[at], ref(&c, at, "k"), bytes_str("1"), false, 1577836800000);
        if (i % 4 == 3) shard_write_note(c.shard[at], ref(&c, at, "k"), &note, 1577836800000);
        tell(&c, at, !at, 1577836800000);
        for (int on = A; on <= B; on++) {
            note = note_at(&c, on, "k");
            uint64_t version = shard_version(c.shard[on], shard_find(c.shard[on], ref(&c, on, "k"), 1000), &note);
            if (on == A) assert_true(version > before);
            else assert_int_equal(version, before);
            before = version;
        }
    }
    cast_fini(&c);
}

/* A pulls with cells. Before B's answer arrives, A receives a write that B had applied and removed. Its cell was equal, so
 * it is not in the answer, but the answer's context has the write's dot. So A must remove it. */
static void writes_that_the_sender_has_removed_are_removed(void **state) {
    (void)state;
    struct cast c;
    struct buf late = {0};
    struct shard_summary asked;
    cast_init(&c, 1 << 20);
    shard_set(c.shard[A], ref(&c, A, "own"), bytes_str("v"), false, 1000);
    shard_add_member(c.shard[C], ref(&c, C, "s"), bytes_str("m"), 1000);
    delta(&c, C, A, &late);
    tell(&c, C, B, 1000);
    shard_remove_field(c.shard[B], ref(&c, B, "s"), KEY_SET, bytes_str("m"), 1000);
    shard_stable(c.shard[B], shard_applied(c.shard[B])); /* its log is cut */
    shard_summarise(c.shard[A], true, &asked);
    deliver(&c, A, &late, 1000);
    assert_int_equal(type_at(&c, A, "s"), KEY_SET);
    ask_by_cells(&c, B, &asked);
    shard_summary_fini(&asked);
    assert_int_equal(type_at(&c, A, "s"), KEY_NONE);
    cast_fini(&c);
}

/* Whoever joins while others forget may have the increment from one who had not heard of its reset,
 * and hear of the reset from one who has forgotten both. */
static void an_answer_takes_along_what_its_sender_has_forgotten(void **state) {
    (void)state;
    struct cast c;
    struct shard_summary asked;
    cast_init(&c, 1 << 20);
    shard_increase(c.shard[C], ref(&c, C, "n"), fixed_from_i64(5), 1000);
    tell(&c, C, A, 1000);
    tell(&c, C, B, 1000);
    shard_delete(c.shard[B], ref(&c, B, "n"), 1000);
    for (int round = 0; round < 3; round++) shard_stable(c.shard[B], shard_applied(c.shard[B]));
    assert_int_equal(shard_paths(c.shard[B])->resets_forgotten, 1);
    shard_summarise(c.shard[A], true, &asked);
    ask_by_cells(&c, B, &asked);
    shard_summary_fini(&asked);
    assert_int_equal(type_at(&c, A, "n"), KEY_NONE);
    assert_int_equal(shard_digest(c.shard[A]), shard_digest(c.shard[B]));
    cast_fini(&c);
}

/* A range may overlap what was applied; its increments, reset and forgotten since, stay so. */
static void forgotten_increments_stay_forgotten(void **state) {
    (void)state;
    struct cast c;
    struct buf overlaps = {0};
    cast_init(&c, 1 << 20);
    shard_increase(c.shard[A], ref(&c, A, "n"), fixed_from_i64(5), 1000);
    tell(&c, A, B, 1000);
    shard_delete(c.shard[B], ref(&c, B, "n"), 1000);
    for (int round = 0; round < 3; round++) shard_stable(c.shard[B], shard_applied(c.shard[B]));
    assert_int_equal(shard_paths(c.shard[B])->resets_forgotten, 1);
    shard_set(c.shard[A], ref(&c, A, "other"), bytes_str("v"), false, 1000);
    delta(&c, A, C, &overlaps);
    deliver(&c, B, &overlaps, 1000);
    assert_int_equal(type_at(&c, B, "other"), KEY_STRING);
    assert_int_equal(type_at(&c, B, "n"), KEY_NONE);
    cast_fini(&c);
}

/* C has left, and its increments have not reached all members yet. */
static void a_floor_waits_for_what_it_resets(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    shard_increase(c.shard[A], ref(&c, A, "n"), fixed_from_i64(5), 1000);
    tell(&c, A, C, 1000);
    shard_delete(c.shard[C], ref(&c, C, "n"), 1000);
    tell(&c, C, B, 1000);
    forget_dead(&c, B);
    tell(&c, A, B, 1000);
    assert_int_equal(type_at(&c, B, "n"), KEY_NONE);
    assert_int_equal(shard_paths(c.shard[B])->resets_forgotten, 0);
    forget_dead(&c, B);
    assert_int_equal(shard_paths(c.shard[B])->resets_forgotten, 1);
    cast_fini(&c);
}

/* A and B show the same, so their cells are equal. But B knows of a reset of an increment that neither has. */
static void an_answer_by_cells_brings_floors_where_all_is_equal(void **state) {
    (void)state;
    struct cast c;
    struct shard_summary asked;
    cast_init(&c, 1 << 20);
    shard_set(c.shard[B], ref(&c, B, "other"), bytes_str("v"), false, 1000);
    tell(&c, B, A, 1000);
    shard_increase(c.shard[C], ref(&c, C, "n"), fixed_from_i64(5), 1000);
    tell(&c, C, D, 1000);
    shard_delete(c.shard[D], ref(&c, D, "n"), 1000);
    tell(&c, D, B, 1000);
    forget_dead(&c, B);
    shard_summarise(c.shard[A], true, &asked);
    ask_by_cells(&c, B, &asked);
    shard_summary_fini(&asked);
    tell(&c, C, A, 1000);
    assert_int_equal(type_at(&c, A, "n"), KEY_NONE);
    cast_fini(&c);
}

/* B resets C's first increment, which all have heard of, and forgets it; A and D hear of the reset, or do not. D resets the second, and
 * tells A, who has not heard of it; nor has B. */
static void two_increments_are_reset(struct cast *c, bool first_is_told) {
    shard_increase(c->shard[C], ref(c, C, "n"), fixed_from_i64(5), 1000);
    for (int i = A; i <= D; i++)
        if (i != C) tell(c, C, i, 1000);
    shard_delete(c->shard[B], ref(c, B, "n"), 1000);
    for (int i = A; i <= D && first_is_told; i += D) tell(c, B, i, 1000);
    forget_dead(c, B);
    shard_increase(c->shard[C], ref(c, C, "n"), fixed_from_i64(3), 1000);
    tell(c, C, D, 1000);
    shard_delete(c->shard[D], ref(c, D, "n"), 1000);
    tell(c, D, A, 1000);
}

/* B has forgotten C's first increment and its reset. It does not know of the second one, which D has reset. */
static void an_answer_leaves_floors_that_its_sender_could_not_know(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    two_increments_are_reset(&c, false);
    take_all(&c, B, A);
    tell(&c, C, A, 1000);
    assert_int_equal(type_at(&c, A, "n"), KEY_NONE);
    cast_fini(&c);
}

/* B has forgotten both increments of C. D knows the floor of the first alone, and tells B of it again; C knows of no reset. */
static void an_old_floor_brings_nothing_back(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    shard_increase(c.shard[C], ref(&c, C, "n"), fixed_from_i64(5), 1000);
    tell(&c, C, A, 1000);
    shard_delete(c.shard[A], ref(&c, A, "n"), 1000);
    tell(&c, A, D, 1000);
    shard_increase(c.shard[C], ref(&c, C, "n"), fixed_from_i64(3), 1000);
    tell(&c, C, B, 1000);
    tell(&c, A, B, 1000);
    shard_delete(c.shard[B], ref(&c, B, "n"), 1000);
    forget_dead(&c, B);
    assert_int_equal(shard_paths(c.shard[B])->resets_forgotten, 1);
    take_all(&c, D, B);
    take_all(&c, C, B);
    assert_int_equal(type_at(&c, B, "n"), KEY_NONE);
    tell(&c, C, A, 1000);
    assert_int_equal(type_at(&c, A, "n"), KEY_STRING);
    take_all(&c, B, A);
    assert_int_equal(type_at(&c, A, "n"), KEY_NONE);
    cast_fini(&c);
}

/* B has forgotten C's first increment; A holds it still, dead, and has heard of the reset of the second, which neither has. */
static void a_floor_that_is_ahead_comes_with_what_was_forgotten(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    two_increments_are_reset(&c, true);
    take_all(&c, A, B);
    tell(&c, C, B, 1000);
    assert_int_equal(type_at(&c, B, "n"), KEY_NONE);
    assert_int_equal(shard_digest(c.shard[B]), shard_digest(c.shard[D]));
    cast_fini(&c);
}

/* C counts 5, and 3 more that D alone hears of. A and B reset the 5; A forgets them, as if C were gone. D would tell A that C has counted
 * 8, and A does not know any more that 5 of them are reset. */
static void an_answer_that_lacks_a_forgotten_reset_brings_back_no_count(void **state) {
    (void)state;
    struct cast c;
    struct shard_summary asked;
    struct buf message = {0};
    struct wire_reader r;
    cast_init(&c, 1 << 20);
    shard_increase(c.shard[C], ref(&c, C, "n"), fixed_from_i64(5), 1000);
    tell(&c, C, A, 1000);
    tell(&c, C, B, 1000);
    shard_delete(c.shard[A], ref(&c, A, "n"), 1000);
    tell(&c, A, B, 1000);
    forget_dead(&c, A);
    shard_increase(c.shard[C], ref(&c, C, "n"), fixed_from_i64(3), 1000);
    tell(&c, C, D, 1000);
    shard_summarise(c.shard[A], false, &asked);
    answer(&c, D, &asked, &message);
    assert_int_equal(wire_open(&r, buf_bytes(&message), c.replicas[A]), STATUS_OK);
    assert_int_equal(shard_read_answer(c.shard[A], &r, &asked, 1000), STATUS_OK);
    assert_int_equal(type_at(&c, A, "n"), KEY_NONE);
    assert_int_equal(applied(&c, A, C), 2);
    take_all(&c, D, B);
    has_text(&c, B, "n", "3");
    wire_close(&r);
    buf_fini(&message);
    shard_summary_fini(&asked);
    cast_fini(&c);
}

static void set_many(struct cast *c, int at, int count) {
    char name[16];
    for (int i = 0; i < count; i++) {
        snprintf(name, sizeof name, "k%d", i);
        shard_set(c->shard[at], ref(c, at, name), bytes_str("v"), false, 1000);
    }
}

/* The expiry of a few keys, often. */
static void put_off(struct cast *c, int at) {
    static const char *const names[] = {"k1", "k2", "k3", "gone"};
    shard_set(c->shard[at], ref(c, at, "gone"), bytes_str("v"), false, 1000);
    shard_expire(c->shard[at], ref(c, at, "gone"), 2000, 1000);
    shard_delete(c->shard[at], ref(c, at, "gone"), 1000);
    for (int i = 0; i < 30000; i++) shard_expire(c->shard[at], ref(c, at, names[i % 3]), 2000 + i / 2, 1000);
}

/* Hints are renewed from the keys of A, and from the hints of B: looking at all its keys each time would take some seconds. */
static void expiries_are_put_off_among_many_keys_as_among_few(void **state) {
    (void)state;
    struct cast c;
    int64_t next;
    cast_init(&c, 1 << 20);
    set_many(&c, A, 10);
    set_many(&c, B, 200000);
    for (int i = A; i <= B; i++) {
        put_off(&c, i);
        assert_int_equal(shard_expire_due(c.shard[i], 16997, 0, SIZE_MAX, &next), 0);
        assert_int_equal(shard_expire_due(c.shard[i], 16998, 0, SIZE_MAX, &next), 1);
        assert_int_equal(next, 16999);
        assert_int_equal(shard_expire_due(c.shard[i], 16999, 0, SIZE_MAX, &next), 2);
        assert_int_equal(next, EXPIRY_NEVER);
    }
    cast_fini(&c);
}

/* B does not know the cluster's time, and its clock is far ahead. It may remove expired keys that it wrote itself, but not
 * A's. */
static void expired_keys_of_others_stay_until_the_time_is_known(void **state) {
    (void)state;
    struct cast c;
    int64_t next;
    cast_init(&c, 1 << 20);
    for (int i = A; i <= B; i++) {
        struct key_ref key = ref(&c, i, i == A ? "of A" : "of B");
        shard_set(c.shard[i], key, bytes_str("v"), false, 1000);
        shard_expire(c.shard[i], key, 9000, 1000);
    }
    tell(&c, A, B, 1000);
    assert_int_equal(shard_expire_due(c.shard[B], 900000, GRACE_FOREVER, SIZE_MAX, &next), 1);
    assert_null(shard_find(c.shard[B], ref(&c, B, "of A"), 900000));
    assert_non_null(shard_find(c.shard[B], ref(&c, B, "of A"), 2000)); /* which it turns out to be */
    assert_int_equal(shard_expire_due(c.shard[B], next, 0, SIZE_MAX, &next), 1);
    cast_fini(&c);
}

/* While a member is down, the others keep the log records that it lacks, until the log reaches its limit. */
static void contexts_of_flushes_count_as_log(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    for (int i = 0; i < 20000; i++) shard_flush(c.shard[A], 1000);
    assert_true(shard_paths(c.shard[A])->records_cut > 0);
    assert_true(shard_mem_bytes(c.shard[A]) <= 1 << 20);
    forget_dead(&c, A);
    assert_int_equal(shard_mem_bytes(c.shard[A]), 0);
    cast_fini(&c);
}

enum { LARGE = 50000 }; /* would take seconds if it went by the square */

/* A key with many members is deleted on nodes that have it, and on nodes that have not received it yet. */
static void a_large_key_is_removed(void **state) {
    (void)state;
    struct cast c;
    char name[16];
    cast_init(&c, 64 << 20);
    for (int i = 0; i < LARGE; i++) {
        snprintf(name, sizeof name, "%d", i);
        shard_add_member(c.shard[A], ref(&c, A, "k"), bytes_str(name), 1000);
    }
    struct buf late = {0};
    delta(&c, A, D, &late);
    tell(&c, A, B, 1000);
    shard_delete(c.shard[B], ref(&c, B, "k"), 1000);
    take_all(&c, B, A); /* there is no delta of such a DEL: lattice_large.c */
    take_all(&c, B, C);
    take_all(&c, C, D);
    for (int i = A; i < ALL; i++) assert_int_equal(type_at(&c, i, "k"), KEY_NONE);
    deliver(&c, D, &late, 1000);
    assert_int_equal(type_at(&c, D, "k"), KEY_NONE);
    cast_fini(&c);
}

/* C receives the removals before the members that they remove. */
static void many_members_are_removed(void **state) {
    (void)state;
    struct cast c;
    char name[16];
    cast_init(&c, 64 << 20);
    for (int i = 0; i < LARGE / 2; i++) {
        snprintf(name, sizeof name, "%d", i);
        shard_add_member(c.shard[A], ref(&c, A, "k"), bytes_str(name), 1000);
    }
    tell(&c, A, B, 1000);
    for (int i = 0; i < LARGE / 2; i++) {
        snprintf(name, sizeof name, "%d", i);
        assert_true(shard_remove_field(c.shard[B], ref(&c, B, "k"), KEY_SET, bytes_str(name), 1000));
    }
    tell(&c, B, C, 1000);
    tell(&c, A, C, 1000);
    assert_int_equal(type_at(&c, C, "k"), KEY_NONE);
    cast_fini(&c);
}

/* As a digest of many shards, in a cluster that has seen many starts. */
static void vectors_of_a_long_past_are_written(void **state) {
    (void)state;
    enum { STARTS = 1000, VECTORS = 1024 };
    struct replicas *replicas = replicas_new(), *others = replicas_new();
    struct vclock v = {0};
    struct wire_writer w;
    struct wire_reader r;
    struct buf bytes = {0};
    for (uint64_t i = 1; i <= STARTS; i++) {
        uint32_t index;
        assert_int_equal(replicas_intern(replicas, (struct replica_id){i % 3, i}, &index), STATUS_OK);
        vclock_raise(&v, index, i);
    }
    wire_init(&w, replicas);
    for (int i = 0; i < VECTORS; i++) wire_vclock(&w, &v);
    wire_finish(&w, &bytes);
    assert_int_equal(wire_open(&r, buf_bytes(&bytes), others), STATUS_OK);
    for (int i = 0; i < VECTORS; i++) {
        struct vclock read = {0};
        wire_read_vclock(&r, &read);
        assert_true(vclock_covers(&read, &v) && vclock_covers(&v, &read));
        vclock_fini(&read);
    }
    assert_true(!r.bad && r.at == r.end);
    wire_close(&r);
    wire_fini(&w);
    buf_fini(&bytes);
    vclock_fini(&v);
    replicas_free(others);
    replicas_free(replicas);
}

/* What B could write if it lied; A has made one mutation. */
enum lie { TRUTH, OF_ITSELF, BEYOND_ITS_END, REMOVES_OUR_NEXT, FLUSHES_OUR_NEXT, SHORT_EXPIRY, BEGINS_AFTER_ITS_END, LIES };

static void write_lie(struct wire_writer *w, enum lie lie, uint32_t ours, uint32_t theirs) {
    enum { FLUSH, KEY, INCREMENT = 3, EXPIRY, NAMED = 1, LIVE = 2, REMOVED = 4, INCREMENTS = 8 };
    struct context seen = {0};
    wire_dot(w, dot_make(lie == OF_ITSELF ? ours : theirs, 2));
    wire_u64(w, 0);
    wire_u64(w, 0); /* clock */
    wire_u64(w, lie == BEYOND_ITS_END ? 3 : 1);
    if (lie == FLUSHES_OUR_NEXT) {
        wire_u64(w, FLUSH);
        wire_u64(w, 0);
        context_apply(&seen, ours, 2);
        wire_context(w, &seen);
        context_fini(&seen);
    } else if (lie == REMOVES_OUR_NEXT) {
        wire_u64(w, KEY);
        wire_u64(w, REMOVED);
        wire_u64(w, 1); /* hash */
        wire_u64(w, 1);
        wire_dot(w, dot_make(ours, 2));
    } else if (lie == SHORT_EXPIRY) {
        wire_u64(w, EXPIRY);
        wire_u64(w, NAMED | LIVE);
        wire_bytes(w, bytes_str("k"));
        wire_u64(w, 0);
        wire_bytes(w, bytes_str("1234567"));
    } else if (lie == BEGINS_AFTER_ITS_END) {
        wire_u64(w, INCREMENT);
        wire_u64(w, NAMED | INCREMENTS);
        wire_bytes(w, bytes_str("k"));
        wire_u64(w, 1);
        wire_dot(w, dot_make(theirs, 1));
        wire_u64(w, 2); /* gen */
        wire_u64(w, 0);
        wire_fixed(w, 0);
        wire_u64(w, 0);
        wire_fixed(w, 0);
    } else {
        wire_u64(w, KEY);
        wire_u64(w, 0);
        wire_u64(w, 1);
    }
    wire_u64(w, 0);
}

static uint32_t index_of(struct cast *c, int at, int of) {
    uint32_t index;
    assert_int_equal(replicas_intern(c->replicas[at], (struct replica_id){(uint64_t)of + 1, 7}, &index), STATUS_OK);
    return index;
}

static void messages_that_no_honest_replica_sends_are_refused(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    shard_set(c.shard[A], ref(&c, A, "own"), bytes_str("v"), false, 1000);
    uint64_t digest = shard_digest(c.shard[A]);
    for (int lie = LIES - 1; lie >= TRUTH; lie--) {
        struct wire_writer w;
        struct wire_reader r;
        struct buf message = {0};
        wire_init(&w, c.replicas[B]);
        write_lie(&w, (enum lie)lie, index_of(&c, B, A), index_of(&c, B, B));
        wire_finish(&w, &message);
        wire_fini(&w);
        assert_int_equal(wire_open(&r, buf_bytes(&message), c.replicas[A]), STATUS_OK);
        assert_int_equal(shard_read_delta(c.shard[A], &r, 1000), lie == TRUTH ? STATUS_OK : STATUS_ERR_MALFORMED);
        assert_int_equal(applied(&c, A, A), 1);
        assert_int_equal(applied(&c, A, B), lie == TRUTH ? 2 : 0);
        assert_int_equal(shard_digest(c.shard[A]), digest);
        wire_close(&r);
        buf_fini(&message);
    }
    cast_fini(&c);
}

/* If the node believed this, its next write would count as seen and removed. */
static void an_answer_that_knows_our_next_write_is_refused(void **state) {
    (void)state;
    struct cast c;
    struct context context = {0};
    struct shard_summary asked;
    struct wire_writer w;
    struct wire_reader r;
    struct buf message = {0};
    cast_init(&c, 1 << 20);
    shard_set(c.shard[A], ref(&c, A, "own"), bytes_str("v"), false, 1000);
    context_apply(&context, index_of(&c, B, A), 2);
    wire_init(&w, c.replicas[B]);
    wire_u64(&w, 2); /* all */
    wire_context(&w, &context);
    for (int i = 0; i < 3; i++) wire_u64(&w, 0); /* clock, records, elements */
    wire_finish(&w, &message);
    wire_fini(&w);
    context_fini(&context);
    shard_summarise(c.shard[A], false, &asked);
    assert_int_equal(wire_open(&r, buf_bytes(&message), c.replicas[A]), STATUS_OK);
    assert_int_equal(shard_read_answer(c.shard[A], &r, &asked, 1000), STATUS_ERR_MALFORMED);
    assert_int_equal(type_at(&c, A, "own"), KEY_STRING);
    assert_int_equal(applied(&c, A, A), 1);
    wire_close(&r);
    shard_summary_fini(&asked);
    buf_fini(&message);
    cast_fini(&c);
}

/* The order in which nodes store the types must not matter. */
static void all_nodes_show_the_same_of_two_types_with_one_clock(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    shard_set(c.shard[A], ref(&c, A, "k"), bytes_str("v"), false, 1000);
    shard_add_member(c.shard[B], ref(&c, B, "k"), bytes_str("m"), 1000);
    shard_add_member(c.shard[C], ref(&c, C, "l"), bytes_str("m"), 1000);
    shard_set(c.shard[D], ref(&c, D, "l"), bytes_str("v"), false, 1000);
    for (int from = A; from < ALL; from++)
        for (int to = A; to < ALL; to++)
            if (from != to) tell(&c, from, to, 1000);
    for (int i = A; i < ALL; i++) {
        assert_int_equal(type_at(&c, i, "k"), KEY_SET);
        assert_int_equal(type_at(&c, i, "l"), KEY_STRING);
    }
    cast_fini(&c);
}

static void the_last_member_leaves_a_string_behind_it(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    shard_set(c.shard[A], ref(&c, A, "k"), bytes_str("v"), false, 1000);
    shard_add_member(c.shard[B], ref(&c, B, "k"), bytes_str("m"), 2000);
    tell(&c, B, A, 3000);
    assert_true(shard_remove_field(c.shard[A], ref(&c, A, "k"), KEY_SET, bytes_str("m"), 3000));
    assert_int_equal(type_at(&c, A, "k"), KEY_STRING);
    cast_fini(&c);
}

static void a_set_that_keeps_the_expiry_keeps_that_of_another_type(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    shard_add_member(c.shard[A], ref(&c, A, "k"), bytes_str("m"), 1000);
    shard_expire(c.shard[A], ref(&c, A, "k"), 9000, 1000);
    shard_set(c.shard[A], ref(&c, A, "k"), bytes_str("v"), true, 1000);
    assert_int_equal(type_at(&c, A, "k"), KEY_STRING);
    assert_int_equal(key_expiry(shard_find(c.shard[A], ref(&c, A, "k"), 1000)), 9000);
    cast_fini(&c);
}

/* The old value must be removed, not only hidden: a node whose clock is behind would still show it. */
static void an_expired_value_is_removed_by_the_next_write(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    for (int i = A; i <= B; i++) {
        shard_set(c.shard[i], ref(&c, i, "k"), bytes_str("5"), false, 1000);
        shard_expire(c.shard[i], ref(&c, i, "k"), 2000, 1000);
    }
    assert_false(shard_delete(c.shard[A], ref(&c, A, "k"), 3000));
    assert_int_equal(type_at(&c, A, "k"), KEY_NONE);
    shard_increase(c.shard[B], ref(&c, B, "k"), fixed_from_i64(1), 3000);
    has_text(&c, B, "k", "1");
    assert_int_equal(key_expiry(shard_find(c.shard[B], ref(&c, B, "k"), 3000)), EXPIRY_NEVER);
    cast_fini(&c);
}

/* D has reset an increment of C that B has not received yet. B writes the key meanwhile. */
static void a_reset_leaves_floors_that_are_ahead(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    shard_increase(c.shard[C], ref(&c, C, "n"), fixed_from_i64(5), 1000);
    tell(&c, C, D, 1000);
    shard_delete(c.shard[D], ref(&c, D, "n"), 1000);
    tell(&c, D, B, 1000);
    shard_set(c.shard[B], ref(&c, B, "n"), bytes_str("1"), false, 2000);
    tell(&c, C, B, 2000);
    has_text(&c, B, "n", "1");
    cast_fini(&c);
}

/* A command on several keys gives all their shards one clock, until it releases the locks. */
static void a_clock_is_held_until_the_lock_is_given_back(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    shard_lock(c.shard[A]);
    shard_write_at(c.shard[A], shard_tick(c.shard[A], 1000));
    shard_set(c.shard[A], ref(&c, A, "k"), bytes_str("1"), false, 1000);
    shard_unlock(c.shard[A]);
    shard_lock(c.shard[A]);
    shard_set(c.shard[A], ref(&c, A, "k"), bytes_str("later"), false, 5000);
    shard_unlock(c.shard[A]);
    shard_set(c.shard[C], ref(&c, C, "k"), bytes_str("before"), false, 3000);
    tell(&c, C, A, 5000);
    has_text(&c, A, "k", "later");
    cast_fini(&c);
}

/* Its earlier writes may still be on other nodes, and its new ones must be later. */
static void a_node_that_starts_over_keeps_its_clock(void **state) {
    (void)state;
    struct cast c;
    uint32_t again;
    cast_init(&c, 1 << 20);
    shard_set(c.shard[A], ref(&c, A, "k"), bytes_str("1"), false, 90000);
    assert_int_equal(replicas_intern(c.replicas[A], (struct replica_id){1, 8}, &again), STATUS_OK);
    shard_reset(c.shard[A], again);
    shard_set(c.shard[A], ref(&c, A, "k"), bytes_str("later"), false, 1000);
    shard_set(c.shard[C], ref(&c, C, "k"), bytes_str("before"), false, 50000);
    tell(&c, C, A, 1000);
    has_text(&c, A, "k", "later");
    cast_fini(&c);
}

/* Resets that all members have applied are kept until the disk log and the object store have them, also on a node that
 * started over. */
static void resets_are_kept_until_all_readers_have_them(void **state) {
    (void)state;
    for (int over = 0; over < 2; over++) {
        struct cast c;
        uint32_t again;
        struct buf message = {0};
        struct wire_writer w;
        struct wire_reader r;
        uint64_t upto;
        cast_init(&c, 1 << 20);
        feed_hold(c.shard[A], FEED_DISK, 9);
        feed_hold(c.shard[A], FEED_STORE, 0);
        assert_int_equal(replicas_intern(c.replicas[A], (struct replica_id){1, 8}, &again), STATUS_OK);
        if (over) shard_reset(c.shard[A], again);
        if (over) feed_hold(c.shard[A], FEED_DISK, 9);
        shard_increase(c.shard[A], ref(&c, A, "n"), fixed_from_i64(5), 1000);
        shard_delete(c.shard[A], ref(&c, A, "n"), 1000);
        forget_dead(&c, A);
        assert_int_equal(shard_paths(c.shard[A])->resets_forgotten, 0);
        wire_init(&w, c.replicas[A]);
        assert_int_equal(shard_write_delta(c.shard[A], &w, 0, &upto), STATUS_OK);
        wire_finish(&w, &message);
        wire_fini(&w);
        assert_int_equal(wire_open(&r, buf_bytes(&message), c.replicas[B]), STATUS_OK);
        assert_int_equal(shard_read_delta(c.shard[B], &r, 1000), STATUS_OK);
        wire_close(&r);
        buf_fini(&message);
        feed_hold(c.shard[A], FEED_STORE, upto);
        forget_dead(&c, A);
        assert_int_equal(shard_paths(c.shard[A])->resets_forgotten, 1);
        cast_fini(&c);
    }
}

/* Two nodes each remove one of a set's two members, and one of them also runs PERSIST. The PERSIST is left over without a
 * key, and must be removed although no command may ever name this key again. */
static void an_expiry_left_over_is_removed_in_time(void **state) {
    (void)state;
    struct cast c;
    int64_t next;
    cast_init(&c, 1 << 20);
    shard_add_member(c.shard[A], ref(&c, A, "k"), bytes_str("m"), 1000);
    shard_add_member(c.shard[A], ref(&c, A, "k"), bytes_str("n"), 1000);
    for (int i = B; i <= D; i++) tell(&c, A, i, 1000);
    shard_remove_field(c.shard[B], ref(&c, B, "k"), KEY_SET, bytes_str("m"), 1000);
    shard_expire(c.shard[C], ref(&c, C, "k"), EXPIRY_NEVER, 1000);
    shard_remove_field(c.shard[C], ref(&c, C, "k"), KEY_SET, bytes_str("n"), 1000);
    tell(&c, C, D, 1000);
    assert_int_equal(type_at(&c, D, "k"), KEY_SET);
    tell(&c, B, D, 1000);
    assert_int_equal(type_at(&c, D, "k"), KEY_NONE);
    assert_int_equal(shard_expire_due(c.shard[D], 9000, 0, SIZE_MAX, &next), 1);
    cast_fini(&c);
}

static void counters_of_several_saturate_together(void **state) {
    (void)state;
    __int128 most = (__int128)(((unsigned __int128)1 << 127) - 1);
    for (int sign = -1; sign <= 1; sign += 2) {
        struct cast c;
        struct scratch one, two;
        cast_init(&c, 1 << 20);
        for (int i = A; i <= C; i++) shard_increase(c.shard[i], ref(&c, i, "n"), sign * most, 1000);
        tell(&c, B, A, 1000);
        struct bytes alone = key_string(c.shard[C], shard_find(c.shard[C], ref(&c, C, "n"), 1000), &one);
        struct bytes together = key_string(c.shard[A], shard_find(c.shard[A], ref(&c, A, "n"), 1000), &two);
        assert_true(bytes_equal(alone, together));
        cast_fini(&c);
    }
}

/* One by one by somebody whose order is another, and whose word comes first. */
static void many_members_are_written_again(void **state) {
    (void)state;
    enum { MEMBERS = 1 << 16 };
    struct cast c;
    char name[16];
    cast_init(&c, 64 << 20);
    for (unsigned i = 0; i < MEMBERS; i++) {
        snprintf(name, sizeof name, "%u", i);
        shard_add_member(c.shard[A], ref(&c, A, "k"), bytes_str(name), 1000);
    }
    tell(&c, A, B, 1000);
    for (unsigned i = 0; i < MEMBERS; i++) {
        snprintf(name, sizeof name, "%u", i * 7919u % MEMBERS);
        shard_add_member(c.shard[B], ref(&c, B, "k"), bytes_str(name), 1000);
    }
    tell(&c, B, C, 1000);
    for (unsigned i = 0; i < 10000; i++) shard_set(c.shard[C], ref(&c, C, "meanwhile"), bytes_str("v"), false, 1000);
    tell(&c, A, C, 1000);
    assert_int_equal(key_field_count(shard_find(c.shard[C], ref(&c, C, "k"), 1000), KEY_SET), MEMBERS);
    cast_fini(&c);
}

/* Each command asks which of the two types is shown, so this must be fast. */
static void of_two_large_types_the_later_one_is_shown(void **state) {
    (void)state;
    enum { MEMBERS = 100000, WRITES = 20000 };
    struct cast c;
    char name[16];
    cast_init(&c, 64 << 20);
    for (int i = 0; i < MEMBERS; i++) {
        snprintf(name, sizeof name, "%d", i);
        shard_add_member(c.shard[A], ref(&c, A, "k"), bytes_str(name), 1000);
        shard_set_field(c.shard[B], ref(&c, B, "k"), bytes_str(name), bytes_str("v"), 2000);
    }
    tell(&c, A, B, 2000);
    tell(&c, B, A, 2000);
    for (int i = 0; i < WRITES; i++) {
        assert_int_equal(type_at(&c, A, "k"), KEY_HASH);
        snprintf(name, sizeof name, "%d", i);
        if (i % 2) shard_set_field(c.shard[A], ref(&c, A, "k"), bytes_str(name), bytes_str("w"), 2000);
        else assert_true(shard_remove_field(c.shard[A], ref(&c, A, "k"), KEY_HASH, bytes_str(name), 2000));
    }
    tell(&c, A, B, 2000);
    assert_int_equal(type_at(&c, B, "k"), KEY_HASH);
    shard_add_member(c.shard[B], ref(&c, B, "k"), bytes_str("late"), 3000);
    assert_int_equal(type_at(&c, B, "k"), KEY_SET);
    tell(&c, B, A, 3000);
    assert_int_equal(type_at(&c, A, "k"), KEY_SET);
    assert_true(shard_remove_field(c.shard[A], ref(&c, A, "k"), KEY_SET, bytes_str("late"), 3000));
    assert_int_equal(type_at(&c, A, "k"), KEY_HASH);
    cast_fini(&c);
}

/* As nodes learn of each other: not in one order. */
static void replicas_are_known_again_in_any_order(void **state) {
    (void)state;
    enum { STARTS = 60000 };
    struct replicas *replicas = replicas_new();
    uint32_t index;
    for (int round = 0; round < 3; round++)
        for (uint64_t i = 0; i < STARTS; i++) {
            uint64_t start = round ? i * 7919 % STARTS : i;
            assert_int_equal(replicas_intern(replicas, (struct replica_id){start % 7, start + 1}, &index), STATUS_OK);
            assert_int_equal(index, start + 1);
        }
    for (uint64_t i = STARTS + 1; i <= REPLICAS_MAX; i++)
        assert_int_equal(replicas_intern(replicas, (struct replica_id){9, i}, &index), STATUS_OK);
    assert_int_equal(replicas_intern(replicas, (struct replica_id){9, 1}, &index), STATUS_ERR_LIMIT);
    assert_int_equal(replicas_intern(replicas, (struct replica_id){3, 4}, &index), STATUS_OK);
    assert_int_equal(index, 4);
    replicas_free(replicas);
}

/* As a node that is new in a cluster of many starts hears of it, in an order that is not its own. */
static void a_counter_of_many_replicas_is_merged(void **state) {
    (void)state;
    enum { STARTS = 40000, STRING = 2, NAMED = 1 };
    static const struct shard_summary nothing;
    struct cast c;
    struct replicas *others = replicas_new();
    struct context context = {0};
    struct wire_writer w;
    struct wire_reader r;
    struct buf message = {0};
    struct scratch scratch;
    uint32_t index;
    cast_init(&c, 1 << 20);
    for (uint64_t i = 1; i <= STARTS; i++) {
        assert_int_equal(replicas_intern(others, (struct replica_id){100, i}, &index), STATUS_OK);
        context_apply(&context, index, 1);
    }
    for (uint64_t i = 0; i < STARTS; i++) {
        struct replica_id id = {100, i * 7919 % STARTS + 1};
        assert_int_equal(replicas_intern(c.replicas[A], id, &index), STATUS_OK);
    }
    wire_init(&w, others);
    wire_u64(&w, SCOPE_ALL);
    wire_context(&w, &context);
    wire_u64(&w, 1000 << 16);
    wire_u64(&w, 0);
    wire_u64(&w, STRING);
    wire_u64(&w, NAMED);
    wire_bytes(&w, bytes_str("n"));
    wire_u64(&w, 0);
    wire_u64(&w, STARTS);
    for (uint64_t i = 1; i <= STARTS; i++) {
        wire_dot(&w, dot_make((uint32_t)i, 1));
        wire_u64(&w, 1);
        wire_u64(&w, 1000 << 16);
        wire_fixed(&w, fixed_from_i64(1));
        wire_u64(&w, 0);
        wire_fixed(&w, 0);
    }
    wire_u64(&w, 0);
    wire_finish(&w, &message);
    assert_int_equal(wire_open(&r, buf_bytes(&message), c.replicas[A]), STATUS_OK);
    assert_int_equal(shard_read_answer(c.shard[A], &r, &nothing, 1000), STATUS_OK);
    struct key *key = shard_find(c.shard[A], ref(&c, A, "n"), 1000);
    assert_non_null(key);
    assert_true(bytes_equal(key_string(c.shard[A], key, &scratch), bytes_str("40000")));
    wire_close(&r);
    wire_fini(&w);
    buf_fini(&message);
    context_fini(&context);
    replicas_free(others);
    cast_fini(&c);
}

/* A delta has each reset once, however often the key was deleted. */
static void a_large_key_is_removed_and_filled_again_and_again(void **state) {
    (void)state;
    enum { FIELDS = 3000, TIMES = 3000 };
    struct cast c;
    struct scratch scratch;
    struct buf message = {0};
    char name[16];
    cast_init(&c, 64 << 20);
    for (int i = 0; i < FIELDS; i++) {
        snprintf(name, sizeof name, "%d", i);
        shard_increase_field(c.shard[A], ref(&c, A, "k"), bytes_str(name), fixed_from_i64(1), 1000);
    }
    tell(&c, A, B, 1000);
    shard_increase_field(c.shard[B], ref(&c, B, "k"), bytes_str("7"), fixed_from_i64(5), 1000);
    for (int i = 0; i < TIMES; i++) {
        assert_true(shard_delete(c.shard[A], ref(&c, A, "k"), 1000));
        shard_increase_field(c.shard[A], ref(&c, A, "k"), bytes_str("f"), fixed_from_i64(2), 1000);
        shard_set_field(c.shard[A], ref(&c, A, "k"), bytes_str("g"), bytes_str("v"), 1000);
    }
    delta(&c, A, B, &message);
    assert_true(message.len < FIELDS * 128);
    deliver(&c, B, &message, 1000);
    tell(&c, B, A, 1000);
    for (int i = A; i <= B; i++) {
        struct key *key = shard_find(c.shard[i], ref(&c, i, "k"), 1000);
        assert_int_equal(key_field_count(key, KEY_HASH), 3);
        assert_true(bytes_equal(field_value(c.shard[i], KEY_HASH, key_field(c.shard[i], key, KEY_HASH, bytes_str("f")), &scratch), bytes_str("2")));
        assert_true(bytes_equal(field_value(c.shard[i], KEY_HASH, key_field(c.shard[i], key, KEY_HASH, bytes_str("7")), &scratch), bytes_str("5")));
    }
    cast_fini(&c);
}

/* While a member is down they are kept. */
static void dead_counters_are_not_touched_again(void **state) {
    (void)state;
    enum { FIELDS = 4000, TIMES = 3000 };
    struct cast c;
    struct shard_facts facts = {0};
    char name[16];
    cast_init(&c, 64 << 20);
    for (int i = 0; i < FIELDS; i++) {
        snprintf(name, sizeof name, "%d", i);
        shard_increase_field(c.shard[A], ref(&c, A, "k"), bytes_str(name), fixed_from_i64(1), 1000);
    }
    for (int i = 0; i < TIMES; i++) {
        assert_true(shard_delete(c.shard[A], ref(&c, A, "k"), 1000));
        shard_set_field(c.shard[A], ref(&c, A, "k"), bytes_str("f"), bytes_str("v"), 1000);
    }
    tell(&c, A, B, 1000);
    assert_null(shard_recount(c.shard[A], &facts));
    assert_int_equal(facts.dead_increments, FIELDS);
    forget_dead(&c, A);
    facts = (struct shard_facts){0};
    assert_null(shard_recount(c.shard[A], &facts));
    assert_int_equal(facts.dead_increments, 0);
    assert_int_equal(key_field_count(shard_find(c.shard[B], ref(&c, B, "k"), 1000), KEY_HASH), 1);
    cast_fini(&c);
}

#define ELSEWHERE DATABASE_HEAD "\1"

/* B has seen the keys of A, and flushes a database. C hears of that before it hears of the keys. */
static void only_one_database_is_flushed(void **state) {
    (void)state;
    struct cast c;
    cast_init(&c, 1 << 20);
    shard_set(c.shard[A], ref(&c, A, "k"), bytes_str("here"), false, 1000);
    shard_set(c.shard[A], ref(&c, A, ELSEWHERE "k"), bytes_str("there"), false, 1000);
    shard_increase(c.shard[A], ref(&c, A, ELSEWHERE "n"), fixed_from_i64(5), 1000);
    tell(&c, A, B, 1000);
    shard_flush_database(c.shard[B], 1, 1000);
    shard_set(c.shard[C], ref(&c, C, ELSEWHERE "new"), bytes_str("v"), false, 1000);
    tell(&c, B, C, 1000);
    tell(&c, A, C, 1000);
    tell(&c, B, A, 1000);
    for (int i = A; i <= C; i++) {
        has_text(&c, i, "k", "here");
        assert_int_equal(type_at(&c, i, ELSEWHERE "k"), KEY_NONE);
        assert_int_equal(type_at(&c, i, ELSEWHERE "n"), KEY_NONE);
        assert_int_equal(shard_database_counts(c.shard[i], 0).keys, 1);
        assert_int_equal(shard_database_counts(c.shard[i], 1).keys, i == C);
    }
    has_text(&c, C, ELSEWHERE "new", "v");
    cast_fini(&c);
}

/* A shard without keys of other databases is flushed by one write, however many keys there are. */
static void a_database_that_is_alone_is_flushed_by_one_write(void **state) {
    (void)state;
    struct cast c;
    char name[32];
    cast_init(&c, 1 << 20);
    for (int i = 0; i < 100; i++) {
        snprintf(name, sizeof name, ELSEWHERE "%d", i);
        shard_set(c.shard[A], ref(&c, A, name), bytes_str("v"), false, 1000);
    }
    tell(&c, A, B, 1000);
    uint64_t before = shard_own(c.shard[B]);
    shard_flush_database(c.shard[B], 0, 1000); /* there is nothing to do */
    assert_int_equal(shard_key_count(c.shard[B]), 100);
    shard_flush_database(c.shard[B], 1, 1000);
    assert_int_equal(shard_key_count(c.shard[B]), 0);
    assert_int_equal(shard_own(c.shard[B]), before + 1);
    tell(&c, B, A, 1000);
    assert_int_equal(shard_key_count(c.shard[A]), 0);
    cast_fini(&c);
}

/* Elements are sent in the order of their hashes, whatever their databases, and a piece may end anywhere. */
static void keys_of_several_databases_come_in_pieces(void **state) {
    (void)state;
    struct cast c;
    struct pieces p = {0};
    enum { KEYS = 200 };
    bool more = true;
    char name[32];
    cast_init(&c, 1 << 20);
    for (int i = 0; i < KEYS; i++) {
        snprintf(name, sizeof name, DATABASE_HEAD "%c%d", 1 + i % 5, i);
        shard_set(c.shard[B], ref(&c, B, i % 5 ? name : name + DATABASE_HEAD_BYTES), bytes_str("v"), false, 1000);
    }
    shard_summarise(c.shard[A], false, &p.asked);
    while (more) assert_int_equal(ask_piece(&c, B, &p, 1, &more), STATUS_OK);
    assert_int_equal(shard_digest(c.shard[A]), shard_digest(c.shard[B]));
    for (unsigned i = 0; i < 6; i++) assert_int_equal(shard_database_counts(c.shard[A], i).keys, i == 1 ? 0 : KEYS / 5);
    pieces_end(&p);
    cast_fini(&c);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_key_of_another_node_is_shown_without_what_was_removed_here),
        cmocka_unit_test(of_two_types_the_later_one_is_shown),
        cmocka_unit_test(a_late_delta_brings_no_forgotten_count_back),
        cmocka_unit_test(a_late_delta_brings_no_count_back_that_a_second_reset_had_removed),
        cmocka_unit_test(emptied_by_members_a_key_shows_the_type_behind),
        cmocka_unit_test(hearing_of_a_later_clock_moves_our_own),
        cmocka_unit_test(a_clock_that_is_far_ahead_does_not_take_ours_along),
        cmocka_unit_test(a_member_added_beside_the_removal_of_the_last_one_keeps_the_expiry),
        cmocka_unit_test(a_member_that_is_added_again_may_change_the_type),
        cmocka_unit_test(writes_that_the_sender_has_removed_are_removed),
        cmocka_unit_test(forgotten_increments_stay_forgotten),
        cmocka_unit_test(a_floor_that_is_ahead_comes_with_what_was_forgotten),
        cmocka_unit_test(an_answer_takes_along_what_its_sender_has_forgotten),
        cmocka_unit_test(a_floor_waits_for_what_it_resets),
        cmocka_unit_test(an_answer_by_cells_brings_floors_where_all_is_equal),
        cmocka_unit_test(an_answer_leaves_floors_that_its_sender_could_not_know),
        cmocka_unit_test(an_old_floor_brings_nothing_back), cmocka_unit_test(an_answer_that_lacks_a_forgotten_reset_brings_back_no_count),
        cmocka_unit_test(expiries_are_put_off_among_many_keys_as_among_few),
        cmocka_unit_test(contexts_of_flushes_count_as_log),
        cmocka_unit_test(a_large_key_is_removed),
        cmocka_unit_test(many_members_are_removed),
        cmocka_unit_test(vectors_of_a_long_past_are_written),
        cmocka_unit_test(messages_that_no_honest_replica_sends_are_refused),
        cmocka_unit_test(an_answer_that_knows_our_next_write_is_refused),
        cmocka_unit_test(an_expiry_left_over_is_removed_in_time),
        cmocka_unit_test(counters_of_several_saturate_together),
        cmocka_unit_test(all_nodes_show_the_same_of_two_types_with_one_clock),
        cmocka_unit_test(the_last_member_leaves_a_string_behind_it),
        cmocka_unit_test(a_set_that_keeps_the_expiry_keeps_that_of_another_type),
        cmocka_unit_test(an_expired_value_is_removed_by_the_next_write),
        cmocka_unit_test(a_reset_leaves_floors_that_are_ahead),
        cmocka_unit_test(a_clock_is_held_until_the_lock_is_given_back),
        cmocka_unit_test(a_node_that_starts_over_keeps_its_clock),
        cmocka_unit_test(resets_are_kept_until_all_readers_have_them),
        cmocka_unit_test(many_members_are_written_again),
        cmocka_unit_test(of_two_large_types_the_later_one_is_shown),
        cmocka_unit_test(replicas_are_known_again_in_any_order),
        cmocka_unit_test(expired_keys_of_others_stay_until_the_time_is_known),
        cmocka_unit_test(a_counter_of_many_replicas_is_merged),
        cmocka_unit_test(a_large_key_is_removed_and_filled_again_and_again),
        cmocka_unit_test(dead_counters_are_not_touched_again),
        cmocka_unit_test(siblings_come_in_pieces),
        cmocka_unit_test(an_answer_in_pieces_is_of_one_moment),
        cmocka_unit_test(an_answer_in_pieces_begins_anew_if_the_log_is_too_short),
        cmocka_unit_test(scores_written_at_once_come_to_this),
        cmocka_unit_test(a_sorted_set_comes_in_pieces),
        cmocka_unit_test(lists_written_at_once_come_to_this),
        cmocka_unit_test(long_strings_are_in_the_digest),
        cmocka_unit_test(what_two_nodes_push_at_once_stays_together),
        cmocka_unit_test(a_list_that_changes_meanwhile_comes_in_pieces),
        cmocka_unit_test(a_type_that_is_not_known_is_passed_on),
        cmocka_unit_test(only_one_database_is_flushed),
        cmocka_unit_test(a_database_that_is_alone_is_flushed_by_one_write),
        cmocka_unit_test(keys_of_several_databases_come_in_pieces),
        cmocka_unit_test(a_stream_and_its_groups_are_one_key),
        cmocka_unit_test(a_group_searches_from_the_entry_that_came_late),
        cmocka_unit_test(a_note_belongs_to_one_value),
        cmocka_unit_test(tags_that_two_nodes_add_at_once_all_count),
        cmocka_unit_test(a_note_is_no_key),
        cmocka_unit_test(a_version_grows_with_each_write),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
