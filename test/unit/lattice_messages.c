/* Messages between replicas of a shard carry all that is needed and no more. Malformed messages are refused, and leave no trace.
 *
 * Messages are written as words:  7 a number   B:2 a dot   'k bytes   x32 so many bytes 0   @1 the clock after one tick in the first millisecond
 *                                 #k the hash of a key   .f the hash of a field of a hash   STRING a kind   NAMED+LIVE flags   ONE a total of 1
 *                                 ^@1 that clock with MARK_FIRST */
#include <ctype.h>

#include "lattice/replication/conflicts.h"
#include "test/unit/exchange.h"
#include "lattice/access/prefetch.h"
#include "test/unit/lattice_nodes.h"
#include "test/unit/notes.h"

static uint64_t number_of(const char *word) {
    static const struct {
        const char *name;
        uint64_t value;
    } names[] = {{"FLUSH", KIND_FLUSH}, {"KEY", KIND_KEY},         {"STRING", KIND_STRING},     {"INCR", KIND_STRING_INC}, {"EXPIRY", KIND_EXPIRY},
                 {"FIELD", KIND_FIELD}, {"MEMBER", KIND_MEMBER},   {"ITEM", KIND_ITEM},         {"NAMED", FLAG_NAMED},     {"LIVE", FLAG_LIVE},
                 {"BY_LOG", SCOPE_NAMED}, {"REMOVED", FLAG_REMOVED}, {"COUNTS", FLAG_INCREMENTS}, {"EVICTED", FLAG_EVICTED}, {"BASE", FLAG_DATABASE},
                 {"CELLS", SCOPE_CELLS}, {"DEL", FLAG_DEL}, {"RESETS", FLAG_RESETS},
                 {"BY_CLIENT", KIND_KEY | REASON_DEL << CAUSE_SHIFT}, {"BEGAN", KIND_KEY | CAUSE_BASE << CAUSE_SHIFT},
                 {"WHOLE", SCOPE_ALL},  {"ONE", 2 * FIXED_ONE},    {"TWO", 4 * FIXED_ONE}};
    if (isdigit(*word)) return strtoull(word, NULL, 0);
    if (*word == '@') return CLOCK(1000) + number_of(word + 1);
    if (*word == '^') return MARK_FIRST | number_of(word + 1);
    if (*word == '#') return named(word + 1).hash;
    if (*word == '.') return shard_field_hash(node[A], KIND_FIELD, bytes_str(word + 1));
    uint64_t sum = 0;
    for (size_t i = 0; i < COUNT(names); i++) sum += strstr(word, names[i].name) ? names[i].value : 0;
    return sum;
}

static struct buf message_of(const char *words) {
    static const uint8_t nothing[1 << 16];
    struct wire_writer w;
    char word[128];
    uint32_t replica = 0;
    wire_init(&w, cast.replicas[D]);
    for (int used; sscanf(words, "%127s%n", word, &used) == 1; words += used) {
        if (word[1] == ':') {
            assert_int_equal(replicas_intern(cast.replicas[D], (struct replica_id){(uint64_t)(*word - 'A' + 1), 7}, &replica), STATUS_OK);
            wire_dot(&w, dot_make(replica, number_of(word + 2)));
        } else if (*word == '\'' || *word == 'x') {
            wire_bytes(&w, *word == 'x' ? bytes_of(nothing, number_of(word + 1)) : bytes_str(word + 1));
        } else {
            wire_u64(&w, number_of(word));
        }
    }
    return finished(&w);
}

/* --------------------------------------------------------------- refusals */

static bool is_read_ahead(struct wire_reader r) {
    struct ahead *ahead = ahead_new(node, 1);
    shard_unlock(node[A]);
    ahead_look(ahead, r, 0);
    shard_lock(node[A]);
    enum status status = ahead_offer_delta(ahead, node[A], &r, now);
    ahead_free(ahead);
    return status != STATUS_ERR_MALFORMED;
}

enum sort { DELTA, SKIPPED, ANSWER, PIECE, VALUE, HELD, SHOWN, SUMMARY, REFINEMENT, REST };

static bool is_read(enum sort sort, struct wire_reader *r) {
    struct shard *other = NULL;
    struct wire_reader again = *r;
    struct shard_summary summary = {0};
    enum status status = STATUS_ERR_MALFORMED;
    if (sort == DELTA) status = shard_read_delta(node[A], r, now);
    if (sort == SKIPPED) status = shard_skip_delta(node[A], r);
    if (sort == ANSWER) status = shard_read_answer(node[A], r, &summary, now);
    if (sort == PIECE) status = shard_read_piece(node[A], r, &other);
    if (sort == VALUE) status = shard_read_key(node[A], r);
    if (sort == HELD) status = shard_read_held(node[A], r, named("k").hash, &(uint64_t){0});
    if (sort == SHOWN && (other = shard_shown(node[A], r, NULL))) status = STATUS_OK;
    if (sort == REFINEMENT && shard_read_refinement(r, &summary.refinement)) status = STATUS_OK;
    if (sort == SUMMARY && shard_read_summary(r, &summary)) status = STATUS_OK;
    if (sort == DELTA) assert_int_equal(is_read_ahead(again), status == STATUS_OK);
    if (status == STATUS_OK) shard_summary_fini(&summary);
    else assert_int_equal(status, STATUS_ERR_MALFORMED);
    if (other) shard_free(other);
    return status == STATUS_OK;
}

static enum status continued(struct bytes from) {
    struct buf rest = {0};
    struct wire_writer w;
    buf_put_bytes(&rest, from);
    wire_init(&w, cast.replicas[A]);
    enum status status = shard_write_piece(node[A], &w, NULL, &rest, 100);
    wire_fini(&w);
    buf_fini(&rest);
    return status;
}

/* A reads a copy that has no room behind it, so the address sanitizer sees a read beyond the end. */
static bool is_taken(enum sort sort, const uint8_t *data, size_t len) {
    struct wire_reader r;
    if (sort == REST) return continued(bytes_of(data, len)) != STATUS_ERR_MALFORMED;
    uint8_t *copy = memcpy(mem_alloc(len), data, len);
    enum status status = wire_open(&r, bytes_of(copy, len), cast.replicas[A]);
    bool taken = status == STATUS_OK && is_read(sort, &r);
    if (status == STATUS_OK) wire_close(&r);
    mem_free(copy);
    return taken;
}

/* `form` has %s where the good or the bad words stand. A has written one key, as A:1. */
struct refusal {
    enum sort sort;
    const char *form, *good, *bad[6];
};

static void check_refusals(const struct refusal *rows, size_t count) {
    for (const struct refusal *row = rows; row < rows + count; row++, start_again()) {
        set(A, "k", "v");
        uint64_t digest = shard_digest(node[A]);
        for (size_t i = 0; i < COUNT(row->bad) && row->bad[i]; i++) {
            struct buf bad = message_of(text_of(row->form, row->bad[i]));
            if (is_taken(row->sort, bad.data, bad.len)) fail_msg("taken: %s", text_of(row->form, row->bad[i]));
            buf_fini(&bad);
        }
        struct buf good = message_of(text_of(row->form, row->good));
        for (size_t len = 1; len < good.len; len += 1 + len / 128 * 50) assert_false(is_taken(row->sort, good.data, len));
        assert_int_equal(shard_digest(node[A]), digest);
        assert_int_equal(applied(&cast, A, B), 0);
        if (!is_taken(row->sort, good.data, good.len)) fail_msg("refused: %s", text_of(row->form, row->good));
        buf_fini(&good);
    }
}

static void malformed_deltas_are_refused(void **state) {
    (void)state;
    static const struct refusal rows[] = {
        {DELTA, "%s @0 0", "B:1 0", {"B:1 1", "B:1 2", "A:1 0", "0 1 0"}},
        {SKIPPED, "%s @0 1 KEY 0 #k 0", "A:5 0", {"A:5 5"}},
        {DELTA, "B:1 0 @0 %s #k 0", "1 KEY 0", {"2 KEY 0", "1 1025 0", "1 KEY 128", "1 KEY NAMED"}},
        {DELTA, "B:1 0 @0 1 FIELD 0 #k %s 0", ".f", {"MEMBER", "'f"}},
        {DELTA, "B:1 0 @0 1 %s @0 'v 0", "STRING NAMED+LIVE 'k", {"STRING LIVE #k", "KEY NAMED+LIVE 'k", "INCR NAMED+LIVE 'k", "EXPIRY NAMED+LIVE 'k"}},
        {DELTA, "B:1 0 @0 1 KEY REMOVED #k 2 C:5 %s 0", "A:1", {"A:2", "2 1", "0 0x1000000000000"}},
        {DELTA, "B:1 0 @0 1 FLUSH 0 %s 0", "1 A:1 1 A:1 1 C:5", {"1 A:2 0 0", "0 1 A:2 0", "0 0 1 A:2", "0 0 99"}},
        {DELTA, "B:1 0 @0 1 INCR NAMED+COUNTS 'n 1 %s @0 ONE 0 0 0", "B:1 1", {"B:1 2", "A:2 1"}},
        {DELTA, "B:1 0 @0 1 INCR NAMED+COUNTS 'n 1 B:1 1 @0 %s 0 0 0", "x16", {"x15", "x17"}},
        {DELTA, "B:1 0 @0 1 %s NAMED+COUNTS 'h 'f 1 B:1 1 @0 ONE 0 0 0", "FIELD", {"MEMBER", "ITEM"}},
    };
    check_refusals(rows, COUNT(rows));
}

static void malformed_answers_are_refused(void **state) {
    (void)state;
    static const struct refusal rows[] = {
        {ANSWER, "%s @0 0 0", "WHOLE 1 B:1 0 0", {"3 1 B:1 0 0", "3"}},
        {ANSWER, "CELLS 1 B:1 0 0 @0 %s 0 0", "x32", {"x31", "x33"}},
        {ANSWER, "BY_LOG 1 B:1 0 0 @0 1 %s 0", "B:1 #k STRING", {"B:2 #k STRING", "B:1 #k FLUSH", "B:1 #k INCR", "B:1 #k 0x102", "B:1 #k 0x104"}},
        {ANSWER, "WHOLE 1 B:1 0 0 @0 0 %s 'k 1 B:1 @0 'v 0 0", "STRING NAMED", {"INCR NAMED", "1026 NAMED", "KEY NAMED", "STRING 17", "EXPIRY NAMED"}},
        {ANSWER, "WHOLE 1 B:1 0 0 @0 0 STRING NAMED 'k 1 %s @0 'v 0 0", "B:1", {"B:0", "A:2"}},
        {ANSWER, "WHOLE 1 B:1 0 0 @0 0 %s B:1 77 0", "FIELD EVICTED #h .f", {"KEY EVICTED #h", "FIELD EVICTED #h MEMBER"}},
        {ANSWER, "WHOLE 1 B:1 0 0 @0 0 STRING EVICTED #e %s 77 0", "B:1", {"B:0", "A:2", "B:0x80000000001"}},
        {ANSWER, "WHOLE 1 B:1 0 0 @0 0 EXPIRY EVICTED #e B:1 77 %s 0", "0", {"0xfffffffffffffff", "0xffffffffffffffff"}},
        {ANSWER, "WHOLE 1 B:1 0 0 @0 0 STRING EVICTED+BASE #e B:1 77 %s 0", "99", {"100", "127", "256", "'1"}},
        {ANSWER, "WHOLE 1 B:1 0 0 @0 0 STRING EVICTED #e %s 77 0", "B:1", {"B:0x4000000000"}},
        {ANSWER, "WHOLE 1 B:1 0 0 @0 0 STRING %s 'k 1 B:1 @0 'v 0 0", "NAMED", {"NAMED+BASE"}},
        {HELD, "STRING EVICTED #k B:1 77 0 %s", "1 B:1", {"", "2 B:1", "'x"}},
        {ANSWER, "WHOLE 1 B:1 0 0 @0 0 %s 0", "", {"KEY 0 #k", "STRING 0 #k", "STRING 0"}},
        {PIECE, "%s 0", "KEY 0 #k STRING 0 #k STRING 17 'k 0 0", {"STRING EVICTED #e B:1 77", "KEY NAMED 'k 0 0", "STRING NAMED+LIVE 'k 0 0"}},
        {VALUE, "%s 0", "STRING NAMED 'k 1 B:1 @0 'v 0", {"STRING 0 #k"}},
        {SHOWN, "%s 0", "STRING NAMED 'k 1 B:1 @0 'v 0", {"STRING 0 #k"}},
    };
    check_refusals(rows, COUNT(rows));
}

static void malformed_pulls_are_refused(void **state) {
    (void)state;
    static const struct refusal rows[] = {
        {SUMMARY, "1 B:1 %s", "1 x2048", {"1 x2047", "1 x2049", "3 x1024", "2 x1024 1 x32 x0"}},
        {SUMMARY, "1 B:1 2 x1024 1 '@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@@ %s", "x256", {"x255", "x257"}}, /* @ has one bit: 32 cells of 2 parts */
        {REFINEMENT, "%s", "12 x32", {"0 x32", "13 x32", "1 x31", "1 x33"}},
        {REST, "WHOLE 0 0 0 1 A:1 5 STRING 0 0 0 %s x0", "12 x32 x0", {"13 x32 x0", "0 x31 x0", "0 x32 x32"}},
        {REST, "CELLS 0 0 0 0 5 STRING 0 0 0 0 x32 %s x0", "x32", {"x0", "x33"}},
        {REST, "%s 0 0 0 0 x32 x0 x0", "WHOLE 0 0 0 0 5 STRING", {"3 0 0 0 0 5 STRING", "WHOLE 0 0 0 0 5 INCR"}},
    };
    check_refusals(rows, COUNT(rows));
}

/* ----------------------------------------------------------------- deltas */

static void message_is(struct buf message, const char *words) {
    struct buf expected = message_of(words);
    if (!bytes_equal(buf_bytes(&message), buf_bytes(&expected))) fail_msg("the message is not: %s", words);
    buf_fini(&message);
    buf_fini(&expected);
}

static void a_tells_b(const char *words) {
    struct buf message = {0};
    delta(&cast, A, B, &message);
    message_is(message, words);
    push(A, B);
    assert_int_equal(shard_digest(node[A]), shard_digest(node[B]));
}

static void a_delta_has_the_last_write_of_each_element(void **state) {
    (void)state;
    set(A, "k", "old");
    set(A, "k", "new");
    incr(A, "n");
    incr(A, "n");
    a_tells_b("A:4 0 @3   2 STRING NAMED+LIVE 'k ^@1 'new   4 INCR NAMED+COUNTS 'n 1 A:4 3 ^@2 TWO 0 0   0");
    set(B, "k", "b");
    push(B, A);
    set(A, "k", "old");
    set(A, "k", "new");
    a_tells_b("A:6 4 @6   1 STRING NAMED+REMOVED 'k 1 B:1   2 STRING NAMED+LIVE 'k ^@6 'new   0");
    hset(A, "h", "f", "v");
    del(A, "h");
    del(A, "h");
    a_tells_b("A:8 6 @8   1 FIELD 0 #h .f   2 KEY DEL #h   0");
}

static void a_delta_has_the_floors_of_a_deleted_key_once(void **state) {
    (void)state;
    incr(B, "n");
    push(B, A);
    del(A, "n");
    incr(A, "n");
    del(A, "n");
    del(A, "n");
    a_tells_b("A:3 0 @3   1 KEY DEL #n   2 INCR NAMED+COUNTS 'n 1 A:2 2 ^@2 ONE 2 ONE   3 KEY DEL #n"
              "   3 INCR NAMED+COUNTS 'n 2 A:2 2 ^@2 ONE 2 ONE B:0 0 0 0 1 ONE   1 FLUSH RESETS 1 A:3   0");
}

static void a_removed_item_is_named_unless_its_key_is_long(void **state) {
    (void)state;
    for (int len = 64; len <= 65; len++, start_again()) {
        put(A, zeros(len), KEY_LIST, "p", "v");
        put(A, zeros(len), KEY_LIST, "q", "v");
        push(A, B);
        shard_remove_item(node[A], named(zeros(len)), 0, now);
        unsigned long long hash = shard_field_hash(node[A], KIND_ITEM, bytes_str("p"));
        a_tells_b(len == 64 ? text_of("A:3 2 @2 1 ITEM NAMED '%s 'p 0", zeros(len)) : text_of("A:3 2 @2 1 ITEM 0 #%s %llu 0", zeros(len), hash));
    }
}

static void items_that_are_named_by_hashes_are_found_in_every_run(void **state) {
    (void)state;
    for (int i = 0; i < 80; i++) insert(A, zeros(65), i, zeros(i % 20 == 9 ? 300 : 200));
    push(A, B);
    for (uint64_t left = 80; left; left--) {
        insert(A, zeros(65), 0, "never seen by B");
        shard_remove_item(node[A], named(zeros(65)), 0, now);
        shard_remove_item(node[A], named(zeros(65)), rng_below(&rng, left), now);
        push(A, B);
        assert_int_equal(shard_digest(node[A]), shard_digest(node[B]));
    }
}

static void a_delta_ends_as_soon_as_it_is_too_long(void **state) {
    (void)state;
    struct wire_writer w;
    uint64_t upto;
    for (int i = 0; i < 40; i++) set(A, nth(i), zeros(1000));
    wire_init(&w, cast.replicas[A]);
    w.body_bytes_max = 100;
    assert_int_equal(shard_write_delta(node[A], &w, 40, &upto), STATUS_ERR_NOT_FOUND);
    assert_int_equal(shard_write_delta(node[A], &w, 0, &upto), STATUS_ERR_TOO_LARGE);
    assert_in_range(w.body.len, 101, 150);
    wire_fini(&w);
}

static void there_is_no_delta_of_an_evicted_string_or_field(void **state) {
    (void)state;
    for (int field = 0; field < 2; field++, start_again()) {
        struct wire_writer w;
        uint64_t upto = 0;
        incr(A, "n");
        if (field) hset(A, "k", "f", "v");
        else set(A, "k", "v");
        wire_init(&w, cast.replicas[A]);
        assert_int_equal(shard_write_delta(node[A], &w, 0, &upto), STATUS_OK);
        assert_int_equal(upto, 2);
        evict_all(A);
        assert_int_equal(shard_write_delta(node[A], &w, 0, &upto), STATUS_ERR_GAP);
        wire_fini(&w);
    }
}

static void keys_that_are_deleted_in_turns_bring_their_floors_once(void **state) {
    (void)state;
    for (int i = 0; i < 4; i++) {
        incr(A, nth(i % 2));
        del(A, nth(i % 2));
    }
    push(A, B);
    assert_int_equal(replication_of(node[B])->log.count, 2 + 4 + 2); /* the last increments, the deletions, the floors */
}

static void many_removals_may_come_before_their_writes(void **state) {
    (void)state;
    for (int i = 0; i < 20; i++) hset(C, nth(i % 2), nth(i), "v");
    push(C, B);
    del(B, "k1");
    del(B, "k0");
    push(B, A);
    push(C, A);
    push(B, C);
    assert_int_equal(shard_key_total(node[A]) + shard_key_total(node[C]), 0);
}

static void a_write_that_arrives_twice_counts_once(void **state) {
    (void)state;
    struct buf first = {0}, again = {0}, longer = {0};
    shard_flush(node[A], now);
    delta(&cast, A, B, &first);
    delta(&cast, A, B, &again);
    set(A, "k", "v");
    delta(&cast, A, B, &longer);
    deliver(&cast, B, &first, now);
    deliver(&cast, B, &again, now);
    assert_int_equal(shard_paths(node[B])->flushes_heard, 1);
    deliver(&cast, B, &longer, now);
    assert_int_equal(replication_of(node[B])->log.count, 2);
}

/* ---------------------------------------------------------------- answers */

/* A pull of A from B. */
static struct {
    struct shard_summary asked, seen;
    struct buf rest, sent; /* sent: all pieces so far */
    struct shard *gathered;
    enum status status;
    unsigned pieces;
    bool is_ahead; /* A has writes that B lacks */
} pull;

/* Returns into how many parts B wants the cells to be divided, as a number of bits. */
static unsigned ask(void) {
    struct shard_refinement finer, again;
    memset(&pull, 0, sizeof pull);
    memset(&finer, 0xff, sizeof finer);
    shard_summarise(node[A], true, &pull.asked);
    exchange_summary(cast.replicas[A], &pull.asked, cast.replicas[B], &pull.seen);
    bool wants = shard_wants_finer(node[B], &pull.seen, &finer);
    shard_summary_fini(&pull.seen);
    if (wants) {
        shard_summary_fini(&pull.asked);
        shard_summarise_finely(node[A], &finer, &pull.asked);
    }
    exchange_summary(cast.replicas[A], &pull.asked, cast.replicas[B], &pull.seen);
    assert_false(shard_wants_finer(node[B], &pull.seen, &again));
    return wants ? finer.bits : 0;
}

/* False after the last piece, or after an error. */
static bool next_piece(size_t bytes) {
    struct wire_writer w;
    wire_init(&w, cast.replicas[B]);
    pull.status = shard_write_piece(node[B], &w, &pull.seen, &pull.rest, bytes);
    struct buf piece = finished(&w);
    struct wire_reader r = opened(A, &piece);
    if (pull.rest.len) pull.status = shard_read_piece(node[A], &r, &pull.gathered);
    else if (pull.status == STATUS_OK) pull.status = shard_read_last_piece(node[A], &r, &pull.asked, pull.gathered, now);
    assert_true(r.at == r.end && ++pull.pieces < 1000);
    buf_put_bytes(&pull.sent, buf_bytes(&piece));
    wire_close(&r);
    buf_fini(&piece);
    return pull.rest.len;
}

#define MARK "<value>"

/* Takes the remaining pieces. Returns how often all pieces had MARK. */
static unsigned end_pull(size_t bytes, enum status status) {
    unsigned marks = 0;
    while (next_piece(bytes)) {}
    assert_int_equal(pull.status, status);
    if (status == STATUS_OK && !pull.is_ahead) assert_int_equal(shard_digest(node[A]), shard_digest(node[B]));
    if (status == STATUS_OK && pull.gathered) assert_int_equal(shard_key_total(pull.gathered), 0);
    for (size_t i = 0; i + strlen(MARK) <= pull.sent.len; i++) marks += !memcmp(pull.sent.data + i, MARK, strlen(MARK));
    if (pull.gathered) shard_free(pull.gathered);
    shard_summary_fini(&pull.asked);
    shard_summary_fini(&pull.seen);
    buf_fini(&pull.rest);
    buf_fini(&pull.sent);
    return marks;
}

static struct buf answer_of(int from, int to) {
    struct shard_summary asked, seen;
    struct wire_writer w;
    shard_summarise(node[to], false, &asked);
    exchange_summary(cast.replicas[to], &asked, cast.replicas[from], &seen);
    wire_init(&w, cast.replicas[from]);
    assert_int_equal(shard_write_answer(node[from], &w, &seen), STATUS_OK);
    shard_summary_fini(&asked);
    shard_summary_fini(&seen);
    return finished(&w);
}

static void an_answer_from_the_log_names_each_element_once(void **state) {
    (void)state;
    shard_flush(node[B], now);
    push(B, A);
    set(B, "k", "old");
    set(B, "k", "new");
    set(C, "k", "c");
    push(C, B);
    message_is(answer_of(B, A), "BY_LOG 2 B:3 C:1 0 0 @2   2 B:3 #k STRING C:1 #k STRING   STRING NAMED 'k 2 B:3 ^@2 'new C:1 ^@0 'c 0   0");
    ask();
    push(C, A);
    end_pull(SIZE_MAX, STATUS_OK);
    assert_int_equal(replication_of(node[A])->log.count, 3);
    assert_int_equal(node[A]->clock, node[B]->clock);
    del(B, "k");
    message_is(answer_of(B, A), "BY_LOG 2 B:4 C:1 0 0 @3   1 B:4 #k BY_CLIENT   0");
    push(B, A);
    take_all(&cast, B, A);
    assert_int_equal(replication_of(node[A])->forgotten.count, 0);
}

static void an_answer_has_the_ghosts_that_the_asker_lacks_only(void **state) {
    (void)state;
    struct ghost ghost;
    hset(B, "h", "known", "v");
    push(B, A);
    hset(B, "h", "f", "v");
    evict_all(B);
    for (struct ghost_walk walk = ghosts_all(); ghosts_next(node[B], &walk, &ghost) && dot_counter(ghost.dot) != 2;) {}
    message_is(answer_of(B, A), text_of("BY_LOG 1 B:2 0 0 @1   2 B:2 #h .f B:1 #h BEGAN   FIELD EVICTED #h .f B:2 %llu   0", (unsigned long long)ghost.hash));
}

static void a_value_that_comes_with_its_own_ghost_is_not_evicted(void **state) {
    (void)state;
    struct buf both = message_of("WHOLE 1 B:1 0 0 @0 0   FIELD NAMED 'h 'f 1 B:1 @0 'v 0   FIELD EVICTED #h .f B:1 77   0");
    assert_true(is_taken(ANSWER, both.data, both.len));
    assert_true(exists(A, "h"));
    buf_fini(&both);
}

static void a_counter_may_have_an_increment_of_each_replica(void **state) {
    (void)state;
    for (uint32_t count = REPLICAS_MAX; count <= REPLICAS_MAX + 1; count++) {
        struct parsed parsed = {0};
        char words[32];
        snprintf(words, sizeof words, "%u B:0 0 0 0 0 0", count);
        struct buf message = message_of(words);
        size_t one = message.len - 7; /* the seven numbers of an increment take a byte each */
        buf_reserve(&message, 7 * count);
        for (uint32_t i = 1; i < count; i++) buf_put(&message, message.data + one, 7);
        struct wire_reader r = opened(A, &message);
        assert_int_equal(unit_read_increments(node[A], &r, &parsed, &(struct unit){.field_hash = KIND_STRING}), count == REPLICAS_MAX);
        parsed_fini(&parsed);
        wire_close(&r);
        buf_fini(&message);
    }
}

static void dots_and_increments_may_come_in_any_order(void **state) {
    (void)state;
    struct buf message = message_of("B:2 0 @0   1 FLUSH 0 0 0 9 D:9 D:8 D:7 D:6 D:5 D:4 D:3 D:2 D:1   2 KEY REMOVED #s 3 C:3 C:2 C:1"
                                    "   2 FIELD NAMED+COUNTS 'h 'f 3 D:0 0 0 0 1 0 B:2 2 @0 ONE 0 0 C:0 0 0 0 1 0   0");
    for (int i = 0; i < 3; i++) sadd(C, "s", nth(i));
    assert_int_equal(applied(&cast, A, B), 0);
    push(C, A);
    deliver(&cast, A, &message, now);
    assert_false(exists(A, "s"));
    assert_non_null(key_field(node[A], stored(A, "h"), KEY_HASH, bytes_str("f")));

    struct parsed parsed = {0};
    message = message_of("4 C:1 1 0 0 0 0 D:1 1 0 0 0 0 A:0 0 0 0 0 0 B:1 1 0 0 0 0");
    struct wire_reader r = opened(A, &message);
    assert_true(unit_read_increments(node[A], &r, &parsed, &(struct unit){.field_hash = KIND_STRING}));
    for (int i = 0; i < 4; i++) assert_int_equal(parsed.increments[i].replica, i + 1);
    parsed_fini(&parsed);
    wire_close(&r);
    buf_fini(&message);
}

static void a_node_that_passes_a_write_on_names_the_last_one(void **state) {
    (void)state;
    struct buf message = message_of("C:2 0 @0   2 KEY 0 #k   1 KEY 0 #k   0");
    set(B, "known", "v");
    push(B, A);
    deliver(&cast, B, &message, now);
    message_is(answer_of(B, A), "BY_LOG 2 B:1 C:2 0 0 @0   1 C:2 #k KEY   0");
}

static void the_names_of_many_items_are_found_at_once(void **state) {
    (void)state;
    struct record records[90];
    struct unit units[COUNT(records)];
    for (int i = 0; i < 90; i++) {
        const char *key = i % 9 ? "long" : "small", *name = text_of("%.16d", i);
        if (i % 7) put(A, key, KEY_STREAM, name, "v");
        records[i] = (struct record){.key_hash = named(key).hash, .field_hash = shard_field_hash(node[A], KIND_ENTRY, bytes_str(name))};
        units[i] = (struct unit){.key_hash = records[i].key_hash, .field_hash = records[i].field_hash};
    }
    void *names = records_find_names(node[A], records, 64), *more = units_find_names(node[A], &(struct parsed){.units = units, .unit_count = 90});
    for (int i = 0; i < 90; i++) {
        assert_true(units[i].field.data && bytes_is(units[i].field, i % 7 ? text_of("%.16d", i) : ""));
        assert_true(i < 64 ? bytes_equal(records[i].name, units[i].field) : !records[i].name.data);
    }
    assert_null(key_field(node[A], stored(A, "long"), KEY_STREAM, bytes_str("behind the last")));
    mem_free(names);
    mem_free(more);
}

static void an_answer_tells_of_writes_that_were_removed_before_they_came(void **state) {
    (void)state;
    set(D, "k", "v");
    push(D, C);
    del(C, "k");
    push(C, B);
    take_all(&cast, B, A);
    push(D, A);
    assert_null(stored(A, "k"));
}

/* After this, B answers A in this way. Both have a key that B must not send. */
static void prepare(enum scope scope) {
    if (scope == SCOPE_ALL) return;
    set(B, "known", MARK);
    push(B, A);
    if (scope == SCOPE_NAMED) return;
    set(B, "cut from the log", "v");
    forget_dead(&cast, B);
}

static void each_value_is_sent_once_however_small_the_pieces_are(void **state) {
    (void)state;
    static const size_t sizes[] = {1, 200, SIZE_MAX};
    for (unsigned i = 0; i < 9; i++, start_again()) {
        enum scope scope = i / 3;
        prepare(scope);
        for (int k = 0; k < 6; k++) {
            insert(B, "list", k, k == 3 ? text_of(MARK "%s", zeros(300)) : MARK);
            insert(B, "short list", 0, MARK);
            hset(B, "hash", nth(k), MARK);
            set(B, in_database(k % 3, nth(k)), MARK);
            hset(C, "list", nth(k), MARK);
        }
        for (int at = B; at <= D; at++) {
            set(at, "siblings", MARK);
            expire(at, "siblings", 5000);
        }
        push(C, B);
        push(D, B);
        ask();
        assert_int_equal(end_pull(sizes[i % 3], STATUS_OK), 33);
        if (sizes[i % 3] == 1) assert_int_equal(pull.pieces, 33 + 3 + (scope == SCOPE_CELLS) + 1); /* with the expiries, and the last piece */
        struct shard_paths paths = {.answers_named = scope == SCOPE_NAMED, .answers_cells = scope == SCOPE_CELLS, .answers_whole = scope == SCOPE_ALL,
                                    .answers_in_pieces = sizes[i % 3] != SIZE_MAX, .pieces = pull.pieces - 1};
        assert_memory_equal(shard_paths(node[A]), &paths, sizeof paths);
    }
}

static void later_passes_have_what_changed_in_larger_pieces(void **state) {
    (void)state;
    for (int i = 0; i < 8; i++) set(B, nth(i), MARK);
    ask();
    for (int per_piece = 1; per_piece < 8; per_piece *= 2) {
        for (int i = 0; i < 8 / per_piece; i++) assert_true(next_piece(28)); /* a key takes 28 bytes */
        for (int i = 0; i < 8; i++) set(B, nth(i), MARK);
    }
    assert_int_equal(end_pull(28, STATUS_OK), 32);
    assert_int_equal(pull.pieces, 8 + 4 + 2 + 1);
}

static void what_is_removed_between_two_pieces_is_told_once(void **state) {
    (void)state;
    for (int i = 0; i < 3; i++) {
        set(B, nth(i), MARK);
        put(B, "l", KEY_LIST, nth(i), MARK);
    }
    ask();
    for (int i = 0; i < 6; i++) assert_true(next_piece(1));
    del(B, "k0");
    del(B, "k1");
    set(B, "k1", MARK);
    shard_remove_items(node[B], named("l"), KEY_LIST, 0, 2, now);
    for (int i = 0; i < 5; i++) assert_true(next_piece(1));
    del(B, "k2");
    assert_int_equal(end_pull(1, STATUS_OK), 7);
    assert_int_equal(pull.pieces, 12);
}

static void a_long_answer_begins_anew_if_its_pieces_cannot_be_mended(void **state) {
    (void)state;
    enum { NOTHING, FILLED, FLUSHED, RESET, CUT, FILLED_OFTEN };
    for (int meanwhile = NOTHING; meanwhile <= FILLED_OFTEN; meanwhile++, start_again()) {
        for (int i = 0; i < 3; i++) set(B, nth(i), "v");
        push(B, C);
        evict_all(B);
        give_back(C, B, "k0");
        give_back(C, B, "k1");
        ask();
        assert_true(next_piece(1));
        if (meanwhile == FLUSHED) shard_flush(node[B], now);
        if (meanwhile == RESET) shard_reset(node[B], 1);
        if (meanwhile == CUT) set(B, "k", "v");
        if (meanwhile == FILLED) give_back(C, B, "k2");
        for (int i = 0; meanwhile == FILLED_OFTEN && i <= 4096; i++) evict_all(B), give_back(C, B, "k2");
        if (meanwhile != FLUSHED) forget_dead(&cast, B);
        end_pull(1, meanwhile > FILLED ? STATUS_ERR_GAP : STATUS_OK);
        assert_int_equal(exists(A, "k2"), meanwhile == FILLED);
    }
    struct buf ahead = message_of("WHOLE 0 0 0 1 A:1 5 STRING 0 0 0 0 x32 x0 x0");
    assert_int_equal(continued(buf_bytes(&ahead)), STATUS_ERR_GAP);
    buf_fini(&ahead);
}

static void ghosts_on_either_side_are_merged_as_values(void **state) {
    (void)state;
    for (unsigned i = 0; i < 6; i++, start_again()) {
        enum scope scope = i / 2;
        prepare(scope);
        if (scope == SCOPE_ALL) shard_flush(node[B], now);
        set(C, "removed", "v");
        push(C, A);
        evict_all(A);
        set(C, "stays", "v");
        hset(C, "h", "f", "v");
        push(C, A);
        push(C, B);
        del(B, "removed");
        hset(B, "h", "g", "v");
        set(B, "anew", "v");
        del(B, "anew");
        set_until(B, "anew", 5000);
        evict_all(B);
        set(B, "k0", "v");
        set(B, "k1", "v");
        ask();
        end_pull(i % 2 ? 1 : SIZE_MAX, STATUS_OK);
        assert_true(exists(A, "stays") && has_ghosts(A, "anew") && has_ghosts(A, "h"));
        assert_false(exists(A, "h") || has_ghosts(A, "removed"));
    }
}

static void counters_stay_if_an_answer_has_them(void **state) {
    (void)state;
    for (int in_pieces = 0; in_pieces < 2; in_pieces++, start_again()) {
        for (int i = 0; i < 30; i++) hincr(B + i % 3, nth(i % 2), nth(i % 5));
        for (int i = 0; i < 9; i++) shard_add_to_field(node[B], named("k0"), KEY_ZSET, bytes_str(nth(i)), FIXED_ONE, now);
        push(C, B);
        push(D, B);
        ask();
        take_all(&cast, B, A);
        end_pull(in_pieces ? 1 : SIZE_MAX, STATUS_OK);
    }
}

static void pieces_that_lack_a_forgotten_reset_bring_back_no_count(void **state) {
    (void)state;
    for (int forgotten = 0; forgotten < 2; forgotten++, start_again()) {
        hincr(B, "n", "f");
        push(B, A);
        if (forgotten) del(A, "n");
        forget_dead(&cast, A);
        hincr(B, "n", "f");
        set(B, "k", "v");
        ask();
        pull.is_ahead = forgotten;
        end_pull(1, STATUS_OK);
        assert_int_equal(exists(A, "n"), !forgotten);
    }
}

static void a_write_that_came_after_the_pull_is_counted_if_the_answer_removes_it(void **state) {
    (void)state;
    prepare(SCOPE_CELLS);
    set(C, "k", "v");
    push(C, B);
    del(B, "k");
    ask();
    push(C, A);
    end_pull(SIZE_MAX, STATUS_OK);
    assert_int_equal(shard_paths(node[A])->learned_late, 1);
}

static void cells_are_divided_until_a_part_has_about_one_element(void **state) {
    (void)state;
    for (int i = 0; i < 1022; i++) set(B, nth(i), MARK);
    push(B, A);
    for (unsigned more = 1; more <= 3; more++) {
        static const unsigned bits[] = {0, 0, 2, 3}; /* for 1023, 1024 and 1025 keys */
        bool differs[SHARD_CELLS << 3] = {0};
        unsigned expected = 0, shift = 56 - bits[more];
        if (more == 3) evict_all(A);
        for (int i = 1000; i < 1022 + (int)more; i++) {
            set(B, nth(i), MARK);
            differs[cell_bits(named(nth(i)).hash, KIND_STRING) >> shift] = true;
        }
        for (int i = 0; i < 1022 + (int)more; i++) expected += differs[cell_bits(named(nth(i)).hash, KIND_STRING) >> shift];
        forget_dead(&cast, B);
        assert_int_equal(ask(), bits[more]);
        assert_int_equal(end_pull(300, STATUS_OK), expected);
        assert_int_equal(shard_paths(node[A])->answers_finer, more - 1);
    }
    set(B, "k", "v");
    del(B, "k");
    forget_dead(&cast, B);
    assert_int_equal(ask(), 0);
    assert_int_equal(end_pull(300, STATUS_OK), 0);
}

static void a_cell_is_sent_whole_if_it_differs_and_none_of_its_parts_does(void **state) {
    (void)state;
    struct shard_summary asked;
    shard_summarise_finely(node[A], &(struct shard_refinement){.bits = 2, .cells = {0x07}}, &asked);
    asked.cells[0] = asked.cells[1] = asked.cells[3] = UINT64_C(1) << 32;
    asked.fine[4] = 1;
    struct mask mask = mask_new(node[B], &asked, NULL);
    const uint8_t expected[SHARD_CELLS_BYTES + 2] = {0x08, [SHARD_CELLS_BYTES] = 0x1f};
    assert_memory_equal(mask.bits, expected, sizeof expected);
    mem_free(mask.bits);
    shard_summary_fini(&asked);
    assert_null(asked.fine);
}

static void tables_grow_at_once_for_the_keys_of_an_answer(void **state) {
    (void)state;
    for (int in_pieces = 0; in_pieces < 2; in_pieces++, start_again()) {
        struct table fitting = {0};
        struct mem_account account = {0};
        for (int i = 0; i < 50; i++) {
            set_until(B, nth(i), 5000);
            incr(B, in_database(DATABASE_SETTINGS, nth(i)));
        }
        ask();
        end_pull(in_pieces ? 1000 : SIZE_MAX, STATUS_OK);
        table_reserve(&fitting, 50, &account);
        assert_int_equal(node[A]->keys.cap, fitting.cap);
        assert_int_equal(node[A]->bases->keys.cap, fitting.cap);
        table_fini(&fitting, &account);
    }
}

static void no_table_stays_for_keys_that_were_removed_before_their_pieces_came(void **state) {
    (void)state;
    set(B, "k", "v");
    set(B, in_database(1, "k"), "v");
    ask();
    push(B, A);
    shard_flush(node[A], now);
    pull.is_ahead = true;
    end_pull(1, STATUS_OK);
    assert_int_equal(node[A]->account.bytes, 0);
}

static void pieces_and_shown_keys_do_not_count_as_data_of_the_node(void **state) {
    (void)state;
    struct conflicts *conflicts = node[A]->config.conflicts = conflicts_new();
    set(B, "k", "b");
    set(C, "k", "c");
    push(C, B);
    shard_purge(node[B], bytes_str("t"), PURGE_HARD, now, now);
    ask();
    for (int i = 0; i < 3; i++) assert_true(next_piece(1));
    struct buf key = message_of("STRING NAMED 'k 2 B:1 @0 'b C:1 @0 'c 0 0");
    assert_true(is_taken(SHOWN, key.data, key.len));
    assert_int_equal(conflicts_count(conflicts) + purges_count(&purges[A]), 0);
    end_pull(1, STATUS_OK);
    assert_int_equal(conflicts_count(conflicts), 1);
    assert_int_equal(purges_count(&purges[A]), 1);
    buf_fini(&key);
    conflicts_free(conflicts);
}

struct visits {
    struct element_name names[64];
    size_t count, most;
};

static bool visited(struct shard *shard, struct handle *handle, void *arg) {
    struct visits *v = arg;
    (void)shard;
    v->names[v->count++] = (struct element_name){handle->key_hash, handle->field_hash};
    return v->count < v->most;
}

static void a_walk_begins_and_stops_at_any_element(void **state) {
    (void)state;
    struct visits all = {.most = 64};
    for (int i = 0; i < 6; i++) {
        set_until(A, in_database(i % 3, nth(i)), 5000);
        hset(B, "k0", nth(i), "v");
        insert(C, "k0", i, "v");
        sadd(A, "s", nth(i));
    }
    push(B, A);
    push(C, A);
    assert_true(shard_each_from(node[A], &(struct element_name){0}, NULL, visited, &all));
    assert_int_equal(all.count, 31); /* with the empty string of s */
    for (size_t i = 0; i + 1 < all.count; i++) {
        struct visits two = {.most = 2};
        assert_true(element_name_compare(&all.names[i], &all.names[i + 1]) < 0);
        assert_false(shard_each_from(node[A], &all.names[i], NULL, visited, &two));
        assert_int_equal(two.count, 2);
        assert_memory_equal(two.names, &all.names[i], 2 * sizeof *two.names);
    }
}

static void keys_whose_hashes_begin_alike_are_told_apart(void **state) {
    (void)state;
    static uint16_t with_tag[TABLE_TAGS];
    int pair[2] = {0, 1};
    for (uint32_t tag; !(pair[0] = with_tag[tag = table_tag(named(nth(pair[1])).hash)]); pair[1]++) with_tag[tag] = (uint16_t)pair[1];
    for (int first = 0; first < 2; first++, start_again()) {
        set(B, nth(pair[first]), MARK);
        set(B, nth(pair[!first]), MARK);
        ask();
        assert_int_equal(end_pull(1, STATUS_OK), 2);
        push(B, C);
        assert_int_equal(shard_digest(node[C]), shard_digest(node[B]));
    }
    for (int other = 0, pairs = 0; pairs < 6; other++) {
        int twin = with_tag[table_tag(named(in_database(1, nth(other))).hash)];
        if (!twin) continue;
        set(B, nth(twin), MARK);
        set(B, in_database(1, nth(other)), MARK);
        pairs++;
    }
    ask();
    assert_int_equal(end_pull(1, STATUS_OK), 12);
}

static void a_cell_has_at_most_4096_parts(void **state) {
    (void)state;
    struct shard_refinement finer;
    prepare(SCOPE_CELLS);
    ask();
    node[B]->elements += 1 << 24;
    assert_true(shard_wants_finer(node[B], &pull.seen, &finer));
    assert_int_equal(finer.bits, 12);
    node[B]->elements -= 1 << 24;
    end_pull(1, STATUS_OK);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        CASE(malformed_deltas_are_refused),
        CASE(malformed_answers_are_refused),
        CASE(malformed_pulls_are_refused),
        CASE(a_delta_has_the_last_write_of_each_element),
        CASE(a_delta_has_the_floors_of_a_deleted_key_once),
        CASE(a_removed_item_is_named_unless_its_key_is_long),
        CASE(items_that_are_named_by_hashes_are_found_in_every_run),
        CASE(a_delta_ends_as_soon_as_it_is_too_long),
        CASE(there_is_no_delta_of_an_evicted_string_or_field),
        CASE(keys_that_are_deleted_in_turns_bring_their_floors_once),
        CASE(many_removals_may_come_before_their_writes),
        CASE(a_write_that_arrives_twice_counts_once),
        CASE(an_answer_from_the_log_names_each_element_once),
        CASE(an_answer_has_the_ghosts_that_the_asker_lacks_only),
        CASE(a_value_that_comes_with_its_own_ghost_is_not_evicted),
        CASE(a_counter_may_have_an_increment_of_each_replica),
        CASE(dots_and_increments_may_come_in_any_order),
        CASE(a_node_that_passes_a_write_on_names_the_last_one),
        CASE(the_names_of_many_items_are_found_at_once),
        CASE(an_answer_tells_of_writes_that_were_removed_before_they_came),
        CASE(each_value_is_sent_once_however_small_the_pieces_are),
        CASE(later_passes_have_what_changed_in_larger_pieces),
        CASE(what_is_removed_between_two_pieces_is_told_once),
        CASE(a_long_answer_begins_anew_if_its_pieces_cannot_be_mended),
        CASE(ghosts_on_either_side_are_merged_as_values),
        CASE(counters_stay_if_an_answer_has_them),
        CASE(pieces_that_lack_a_forgotten_reset_bring_back_no_count),
        CASE(a_write_that_came_after_the_pull_is_counted_if_the_answer_removes_it),
        CASE(cells_are_divided_until_a_part_has_about_one_element),
        CASE(a_cell_is_sent_whole_if_it_differs_and_none_of_its_parts_does),
        CASE(tables_grow_at_once_for_the_keys_of_an_answer),
        CASE(no_table_stays_for_keys_that_were_removed_before_their_pieces_came),
        CASE(pieces_and_shown_keys_do_not_count_as_data_of_the_node),
        CASE(a_walk_begins_and_stops_at_any_element),
        CASE(keys_whose_hashes_begin_alike_are_told_apart),
        CASE(a_cell_has_at_most_4096_parts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
