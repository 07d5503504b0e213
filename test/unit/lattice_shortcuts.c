/* The shortcuts of writes (cache/shortcuts.h) against the long way, which a shard takes while a client watches one of its keys. */
#include <stdckdint.h>

#include "lattice/cache/shortcuts.h"
#include "lattice/shard.h"
#include "test/unit/lattice_nodes.h"

#define STEPS 400U
#define WORDS 80U

static size_t told;
static void count_added(void *arg, uint64_t key_hash, enum key_type type, uint32_t writer) {
    (void)arg;
    told += key_hash + type + writer;
}
static void count_gone(void *arg, uint64_t key_hash) { (void)arg, told += key_hash; }

/* Mostly short. Some are too long for a small collection or a run, and some for a shortcut. */
static struct bytes some_value(void) {
    static const char *const numbers[] = {"0", "-7", "1.5", "2.0", "01", "9223372036854775806"};
    if (!rng_below(&rng, 3)) return bytes_str(numbers[rng_below(&rng, COUNT(numbers))]);
    static const char text[3000] = "values of several lengths";
    uint64_t most = rng_below(&rng, 40) ? 30 : rng_below(&rng, 4) ? 300 : sizeof text;
    return bytes_of(text, rng_below(&rng, most));
}

static void write_fields(int at, struct key_ref key, enum key_type type) {
    static const char letters[] = "abcdefghijklmnopqrstuvwxyz0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ";
    struct bytes words[WORDS];
    size_t count = 1 + rng_below(&rng, rng_below(&rng, 4) ? 5 : WORDS / 2), step = type == KEY_HASH ? 2 : 1;
    for (size_t i = 0; i < count; i++) {
        words[i * step] = bytes_of(letters + (rng_below(&rng, 30) ? i : 0), 2);
        if (type == KEY_HASH) words[i * step + 1] = some_value();
    }
    if (shard_begin_fields(node[at], key, type, words, count, now)) return;
    for (size_t i = 0; i < count; i++)
        shard_write_field(node[at], key, type, words[i * step], type == KEY_HASH ? words[i * step + 1] : (struct bytes){0}, now);
}

static void push_items(int at, struct key_ref key) {
    struct bytes values[WORDS];
    size_t count = 1 + rng_below(&rng, WORDS / 2);
    for (size_t i = 0; i < count; i++) values[i] = some_value();
    shard_push_items(node[at], key, rng_below(&rng, 2), values, count, now);
}

/* Ids mostly grow. */
static void add_entries(int at, struct key_ref key) {
    for (uint64_t i = rng_below(&rng, 30); i > 0; i--) {
        uint64_t id[2] = {htobe64((uint64_t)now), htobe64(rng_below(&rng, 10) ? 100 - i : i)};
        shard_write_field(node[at], key, KEY_STREAM, bytes_of(id, sizeof id), some_value(), now);
    }
}

static bool may_be(int at, struct key_ref key, enum key_type type) {
    const struct key *there = shard_peek(node[at], key, now);
    return !there || key_type(node[at], there) == type;
}

/* The result must fit the text that GET shows. */
static void add_integer(int at, struct key_ref key) {
    static struct scratch scratch;
    struct key *there = shard_find(node[at], key, now);
    int64_t by = (int64_t)rng_next(&rng), sum = 0, wanted = 0;
    by >>= rng_below(&rng, 64);
    bool is_integer = !there || bytes_to_i64(key_string(node[at], there, &scratch), &wanted);
    enum status status = !is_integer ? STATUS_ERR_INVALID : ckd_add(&wanted, wanted, by) ? STATUS_ERR_OVERFLOW : STATUS_OK;
    assert_int_equal(shard_add_integer(node[at], key, there, by, now, &sum), status);
    assert_int_equal(sum, status == STATUS_OK ? wanted : 0);
}

/* A key mostly keeps its type, so that lists and streams get long. */
static void some_command(int at) {
    uint64_t number = rng_below(&rng, 7), what = rng_below(&rng, 12) ? number : rng_below(&rng, 7), other = rng_below(&rng, 10);
    struct key_ref key = named(in_database(number == 1, nth((int)number)));
    int64_t at_ms = now + (int64_t)rng_below(&rng, 300);
    if (rng_below(&rng, 8)) shard_write_at(node[at], shard_tick(node[at], now));
    if (other < 2)
        shard_expire(node[at], key, rng_below(&rng, 5) ? at_ms : EXPIRY_NEVER, now);
    else if (other == 2 && what < 5)
        shard_delete(node[at], key, now);
    else if ((what == 1 || what == 2) && other > 6 && may_be(at, key, KEY_STRING))
        add_integer(at, key);
    else if (what < 2)
        shard_set_until(node[at], key, some_value(), other % 2 ? at_ms : EXPIRY_NEVER, now);
    else if (what == 2)
        shard_increase(node[at], key, FIXED_ONE / 2 * (int64_t)other, now);
    else if (what < 5)
        write_fields(at, key, what == 3 ? KEY_HASH : KEY_SET);
    else if (what == 6)
        add_entries(at, key);
    else if (may_be(at, key, KEY_LIST))
        push_items(at, key);
    end_command(at);
}

/* All that peers and clients can learn of the node. */
static uint64_t state_of(int at, uint64_t after) {
    struct wire_writer w;
    uint64_t upto;
    wire_init(&w, cast.replicas[at]);
    if (shard_own(node[at]) > after) assert_int_equal(shard_write_delta(node[at], &w, after, &upto), STATUS_OK);
    struct buf message = finished(&w);
    uint64_t counts[] = {shard_digest(node[at]),
                         shard_key_count(node[at]),
                         shard_expiring_count(node[at]),
                         shard_log_bytes(node[at]),
                         node[at]->account.pieces,
                         shard_has_void(node[at]),
                         hash_content(buf_bytes(&message), 0),
                         shard_database_counts(node[at], 1).expiring,
                         told};
    buf_fini(&message);
    return hash_content(bytes_of(counts, sizeof counts), 0);
}

static void live(uint64_t seed, bool is_watched, uint64_t states[STEPS]) {
    static const struct shard_listener listener = {.added = count_added, .gone = count_gone};
    start_again();
    rng_seed(&rng, seed);
    told = 0;
    for (int at = A; at <= B; at++) {
        node[at]->tells_all = is_watched;
        cache_of(node[at])->listener = &listener;
    }
    for (size_t i = 0; i < STEPS; i++, now += (int64_t)rng_below(&rng, 4)) {
        int at = rng_below(&rng, 4) ? A : B;
        uint64_t own = shard_own(node[at]);
        int64_t next_ms;
        some_command(at);
        if (!rng_below(&rng, 20)) shard_expire_due(node[at], now, 0, SIZE_MAX, &next_ms);
        const char *wrong = i % 10 ? NULL : shard_recount(node[at], &(struct shard_facts){0});
        if (wrong) fail_msg("seed %d, step %zu, %s: %s", (int)seed, i, is_watched ? "long way" : "shortcuts", wrong);
        states[i] = state_of(at, own);
        int other = at == A ? B : A;
        if (!rng_below(&rng, 3) && shard_own(node[at]) > applied(&cast, other, at)) push(at, other);
    }
}

static void a_shortcut_writes_what_the_long_way_writes(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 12; seed++) {
        uint64_t by_shortcuts[STEPS], by_long_way[STEPS];
        live(seed, false, by_shortcuts);
        live(seed, true, by_long_way);
        for (size_t i = 0; i < STEPS; i++)
            if (by_shortcuts[i] != by_long_way[i]) fail_msg("seed %d differs at step %zu", (int)seed, i);
    }
}

static void the_usual_writes_take_their_shortcuts(void **state) {
    (void)state;
    const struct bytes words[] = {bytes_str("f"), bytes_str("1"), bytes_str("g"), bytes_str("2")};
    for (int i = 0; i < 40; i++) insert(A, "list", i, "item");
    for (int i = 0; i < 40; i++) put(A, "stream", KEY_STREAM, text_of("%02d", i), "entry");
    shard_write_at(node[A], shard_tick(node[A], now));
    for (int again = 0; again < 2; again++) {
        assert_true(shortcut_set(node[A], named("k"), words[0], EXPIRY_NEVER, now));
        assert_true(shortcut_set(node[A], named("session"), words[0], now + 100, now));
        assert_true(shortcut_increase(node[A], named("n"), FIXED_ONE, now));
        assert_int_equal(shortcut_push(node[A], named("list"), again, words, COUNT(words), now), COUNT(words));
        assert_int_equal(shortcut_append(node[A], named("stream"), bytes_str("40"), words[0], now), !again);
        assert_int_equal(shortcut_begin(node[A], named("hash"), KEY_HASH, words, 2, now), !again);
    }
    has_text(&cast, A, "n", "2");
    assert_true(shortcut_add_integer(node[A], named("n"), stored(A, "n"), 3, now, &(int64_t){0}));
    has_text(&cast, A, "n", "5");
}

/* ------------------------------------------------------------------ merges */

#define SESSIONS 6

static bool merges_quickly;
static size_t quick_merges[3]; /* new keys, replaced keys, refreshes */

static bool merge_and_count(struct shard *shard, const struct timed_write *w) {
    bool is_merged = merges_quickly && shortcut_merge(shard, w);
    quick_merges[!w->value ? 2 : w->removal != NULL] += is_merged;
    return is_merged;
}

static void use_a_session(int at) {
    const char *name = nth((int)rng_below(&rng, SESSIONS));
    uint64_t what = rng_below(&rng, 20);
    int64_t at_ms = rng_below(&rng, 12) ? now + 1 + (int64_t)rng_below(&rng, 150) : EXPIRY_NEVER;
    shard_write_at(node[at], shard_tick(node[at], now));
    if (what < 8)
        shard_set_until(node[at], named(name), some_value(), at_ms, now);
    else if (what < 16)
        expire(at, name, at_ms);
    else if (what < 18)
        del(at, name);
    else if (what == 18)
        shard_set(node[at], named(name), some_value(), true, now);
    else
        incr(at, name);
    end_command(at);
}

/* Lifetimes, due repairs, and the ranks for eviction. */
static uint64_t sessions_of(int at) {
    uint64_t sum = cache_of(node[at])->doubts.count + 7 * cache_of(node[at])->due.count + 1000 * (uint64_t)cache_of(node[at])->heat.credit;
    for (int i = 0; i < SESSIONS; i++) {
        const struct key *key = stored(at, nth(i));
        sum = 31 * sum + (key ? (uint64_t)key_expiry(key) + *uses_note(node[at], key, named(nth(i)).hash) : 0);
    }
    return sum;
}

/* Users mostly stay with one node, and writes reach the others late. */
static void live_with_sessions(uint64_t seed, uint64_t states[STEPS]) {
    static const struct shard_listener listener = {.added = count_added, .gone = count_gone};
    static struct hooks hooks;
    hooks = cache_hooks;
    hooks.merges_timed = merge_and_count;
    start_again();
    rng_seed(&rng, seed);
    told = 0;
    for (int at = A; at <= C; at++) {
        node[at]->hooks = &hooks;
        cache_of(node[at])->listener = &listener;
        set(at, "other", "keeps the table");
        shard_watch_use(node[at], true);
        shard_share_uses(node[at], (struct sharing){.hears = true});
        shard_set_peers(node[at], seed % 3, 0);
    }
    for (size_t i = 0, home = A; i < STEPS; i++, now += (int64_t)rng_below(&rng, 4)) {
        if (!rng_below(&rng, 8)) home = A + rng_below(&rng, 3);
        use_a_session((int)home);
        int from = rng_below(&rng, 3) ? (int)home : A + (int)rng_below(&rng, 3), to = A + (int)rng_below(&rng, 3);
        uint64_t own = shard_own(node[to]);
        if (from != to && !rng_below(&rng, 10)) take_all(&cast, from, to);
        if (from != to && shard_own(node[from]) > applied(&cast, to, from) && offer(from, to) == STATUS_ERR_GAP)
            take_all(&cast, from, to); /* the delta names a reset that has not come yet */
        states[i] = sessions_of(to);
        if (shard_has_void(node[to])) shard_remove_void(node[to], now, true);
        if (!rng_below(&rng, 10)) shard_expire_due(node[to], now, 0, SIZE_MAX, &(int64_t){0});
        states[i] += state_of(to, own);
    }
}

static void a_shortcut_merges_what_the_long_way_merges(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 60; seed++) {
        uint64_t states[2][STEPS];
        for (int way = 0; way < 2; way++) {
            merges_quickly = way;
            live_with_sessions(seed, states[way]);
        }
        for (size_t i = 0; i < STEPS; i++)
            if (states[0][i] != states[1][i]) fail_msg("seed %d differs at step %zu", (int)seed, i);
    }
    for (size_t i = 0; i < COUNT(quick_merges); i++) assert_in_range(quick_merges[i], 300, SIZE_MAX);
}

#define SESSION_BYTES 700U /* no buffer has about this size */
static size_t copies;
static void count_copy(const void *freed, size_t size) { (void)freed, copies += size > SESSION_BYTES && size < SESSION_BYTES + 100; }

static void a_refreshed_session_is_not_copied_on_either_node(void **state) {
    (void)state;
    static const char value[SESSION_BYTES];
    shard_set_until(node[A], named("session"), bytes_of(value, sizeof value), now + 1000, now);
    for (int i = 0; i < 5; i++) {
        now++;
        expire(A, "session", now + 1000);
        push(A, B);
        heap.before_free = count_copy; /* the first refresh may change the size of the key */
    }
    assert_int_equal(copies, 0);
    assert_int_equal(key_expiry(stored(B, "session")), now + 1000);
}

int main(void) {
    const struct CMUnitTest tests[] = {CASE(a_shortcut_writes_what_the_long_way_writes), CASE(the_usual_writes_take_their_shortcuts),
                                       CASE(a_shortcut_merges_what_the_long_way_merges),
                                       CASE(a_refreshed_session_is_not_copied_on_either_node)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
