/* Runs a story about the key k on four nodes: for each type and form, with deltas and with pulls. */
#ifndef ANNEAL_TEST_LATTICE_LIFETIMES_H
#define ANNEAL_TEST_LATTICE_LIFETIMES_H

#include "test/unit/exchange.h"
#include "test/unit/lattice_nodes.h"

#define END 5000
#define LATER_END 90000
#define GRACE 500
#define LONG_WAIT 10000 /* after it, no node waits for another one to remove a key first */
#define MANY 300        /* elements: too many for the small form */

static bool by_pull, by_cells_only;
static bool pulls_after_gap; /* a delta may name a reset that its receiver lacks */

/* -------------------------------------------------------------- the cluster */

static inline void begin(void) {
    start_again();
    pulls_after_gap = false;
    for (int at = A; at < ALL; at++) shard_set_peers(node[at], true, 0);
}

static inline void recount(int at) {
    const char *wrong = shard_recount(node[at], &(struct shard_facts){0});
    if (wrong) fail_msg("node %d: %s", at, wrong);
}

/* False: the log of `from` does not reach back far enough. */
static inline bool ask_while(int from, int to, bool by_cells, void (*meanwhile)(int to)) {
    struct shard_summary asked, seen;
    struct wire_writer w;
    shard_summarise(node[to], by_cells, &asked);
    exchange_summary(cast.replicas[to], &asked, cast.replicas[from], &seen);
    wire_init(&w, cast.replicas[from]);
    bool answered = shard_write_answer(node[from], &w, &seen) == STATUS_OK;
    struct buf message = finished(&w);
    if (meanwhile) meanwhile(to);
    if (answered) {
        struct wire_reader r = opened(to, &message);
        assert_int_equal(shard_read_answer(node[to], &r, &asked, now), STATUS_OK);
        wire_close(&r);
    }
    buf_fini(&message);
    shard_summary_fini(&asked);
    shard_summary_fini(&seen);
    return answered;
}

static inline bool ask(int from, int to, bool by_cells) { return ask_while(from, to, by_cells, NULL); }
static inline void pull(int from, int to) { assert_true(ask(from, to, false) || ask(from, to, true)); }

/* False if `to` had all writes of `from`. */
static inline bool carry(int from, int to) {
    if (applied(&cast, to, from) >= applied(&cast, from, from)) return false;
    end_command(from);
    end_command(to);
    while (by_cells_only && replication_of(node[from])->log.count) shard_log_drop(node[from]);
    while (by_cells_only && replication_of(node[to])->log.count) shard_log_drop(node[to]);
    if (by_pull || (pulls_after_gap && offer(from, to) == STATUS_ERR_GAP))
        pull(from, to);
    else if (!pulls_after_gap)
        push(from, to);
    if (shard_has_void(node[to])) shard_remove_void(node[to], now, true);
    end_command(to);
    recount(to);
    return true;
}

/* All nodes hear each other until none has anything to say. */
static inline void meet(void) {
    bool news = true;
    for (int round = 0; news; round++) {
        assert_true(round < 6);
        news = false;
        for (int i = 0; i < ALL * ALL; i++) news |= carry(i / ALL, i % ALL);
    }
    for (int at = B; at < ALL; at++) assert_int_equal(shard_digest(node[at]), shard_digest(node[A]));
}

/* Returns how many keys the node removes. */
static inline size_t look(int at) {
    int64_t next_ms;
    size_t removed = shard_expire_due(node[at], now, GRACE, SIZE_MAX, &next_ms);
    end_command(at);
    recount(at);
    return removed;
}

static inline void confirm(int at) {
    shard_ask_about_expiries(node[at]);
    shard_confirm_expiries(node[at]);
}

static inline size_t remove_early(int at, uint64_t bytes) {
    size_t unconfirmed;
    look(at);
    shard_expire_early(node[at], bytes, now, &unconfirmed);
    end_command(at);
    recount(at);
    return unconfirmed;
}

/* Stands in for gossip and the ticks while all members are reachable. */
static inline void tidy(void) {
    for (int round = 0; round < 2; round++, now += LONG_WAIT) {
        for (int at = A; at < ALL; at++) look(at);
        for (int at = A; at < ALL; at++) {
            confirm(at);
            look(at);
            meet();
        }
    }
}

/* -------------------------------------------------------- types and forms */

static inline void append_to(int at, int i) { shard_edit(node[at], named("k"), bytes_str(nth(i)), now); }
static inline void count_up(int at, int i) { (void)i, incr(at, "k"); }
static inline void add_member(int at, int i) { sadd(at, "k", nth(i)); }
static inline void add_field(int at, int i) { hset(at, "k", nth(i), "v"); }
static inline void count_field(int at, int i) { hincr(at, "k", nth(i)); }
static inline void add_item(int at, int i) { insert(at, "k", 0, nth(i)); }

static inline void add_score(int at, int i) {
    uint8_t score[SCORE_BYTES_MAX];
    shard_write_field(node[at], named("k"), KEY_ZSET, bytes_str(nth(i)), score_pack(i, score), now);
}

static const struct build {
    void (*write)(int at, int i);
    enum key_type type;
    int size;
} forms[] = {
    {append_to, KEY_STRING, 1}, {count_up, KEY_STRING, 3},   {add_member, KEY_SET, 3},   {add_member, KEY_SET, MANY},
    {add_field, KEY_HASH, 3},   {add_field, KEY_HASH, MANY}, {count_field, KEY_HASH, 3}, {count_field, KEY_HASH, MANY},
    {add_score, KEY_ZSET, 3},   {add_score, KEY_ZSET, MANY}, {add_item, KEY_LIST, 3},    {add_item, KEY_LIST, MANY},
};
static const struct build *form;

static inline void write_more(int at) {
    form->write(at, 1000 + at);
    end_command(at);
}

/* A makes the key k, which expires at END. */
static inline void make_key(void) {
    for (int i = 0; i < form->size; i++) form->write(A, i);
    end_command(A);
    expire(A, "k", END);
    end_command(A);
}

/* As gossip does it: the delta may have to wait for others. */
static inline void make_key_on_all(void) {
    make_key();
    meet();
    now = 2000;
}

static inline void run(void **state) {
    void (*const *story)(void) = *state;
    for (size_t i = 0; i < 2 * COUNT(forms); i++) {
        by_pull = i % 2;
        form = &forms[i / 2];
        begin();
        (*story)();
    }
}

/* ----------------------------------------------------------- what clients see */

static inline void check(bool holds, int at, const char *what) {
    if (!holds) fail_msg("node %d, form %d, by %s, at %d ms: %s", at, (int)(form - forms), by_pull ? "pull" : "delta", (int)now, what);
}

static inline void ends_at(int64_t at_ms) {
    for (int at = A; at < ALL; at++) {
        check(exists(at, "k"), at, "the key is absent");
        check(key_expiry(stored(at, "k")) == at_ms, at, "the key has another expiry");
    }
}

static inline void reads(const char *text) {
    for (int at = A; at < ALL; at++) has_text(&cast, at, "k", text);
}

/* Of a counter, its value. */
static inline void has_size(int size) {
    if (form->write == count_up) reads(text_of("%d", size));
    for (int at = A; at < ALL && form->type != KEY_STRING; at++)
        check(exists(at, "k") && key_field_count(stored(at, "k"), form->type) == (uint64_t)size, at, "the key has another size");
}

static inline void is_gone_for_good(void) {
    for (int at = A; at < ALL; at++) check(!exists(at, "k"), at, "the key is there");
    tidy();
    for (int at = A; at < ALL; at++) {
        check(!shard_find(node[at], named("k"), INT64_MIN) && !has_ghosts(at, "k"), at, "the key is still stored");
        check(!shard_key_count(node[at]) && !shard_expiring_count(node[at]), at, "a key is counted");
        check(!totals[at].held_keys && !totals[at].held_bytes, at, "a key is held");
    }
}

static inline void lives_until(int64_t at_ms) {
    ends_at(at_ms);
    now = at_ms;
    is_gone_for_good();
}

#define STORY(story)                                                                                                                       \
    {                                                                                                                                      \
#story, run, nodes_start, nodes_stop, &(void (*)(void)) { story }                                                                  \
    }

#endif
