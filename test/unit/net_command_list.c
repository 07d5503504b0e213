/* Commands on lists: what a client sees. Replies to wrong arguments are compared with those of redis-server by `make differential`. */
#include "core/rng.h"
#include "test/unit/net_says.h"

#define LENGTH_MAX 300u

/* A list as an array. */
struct model {
    unsigned items[LENGTH_MAX + 1];
    size_t length;
};

static void put(struct model *m, size_t at, unsigned item) {
    memmove(m->items + at + 1, m->items + at, (m->length++ - at) * sizeof *m->items);
    m->items[at] = item;
}
static void take(struct model *m, size_t at) { memmove(m->items + at, m->items + at + 1, (--m->length - at) * sizeof *m->items); }

static size_t find(const struct model *m, unsigned item) {
    size_t at = 0;
    while (at < m->length && m->items[at] != item) at++;
    return at;
}

static void runs(const char *format, unsigned a, unsigned b) {
    struct buf line = {0}, out = {0};
    buf_printf(&line, format, a, b);
    buf_put_byte(&line, 0);
    ask(n, (const char *)line.data, &out);
    assert_int_not_equal(out.data[0], '-');
    buf_fini(&line);
    buf_fini(&out);
}

static void change(struct model *m, struct rng *rng, unsigned item) {
    size_t at = m->length ? (size_t)rng_below(rng, m->length) : 0;
    unsigned pivot = m->length ? m->items[at] : 0;
    switch (m->length && m->length < LENGTH_MAX ? rng_below(rng, 12) : m->length ? 8 + rng_below(rng, 4) : 0) {
    case 0: case 1: runs("RPUSH k %u", item, 0), put(m, m->length, item); break;
    case 2: case 3: runs("LPUSH k %u", item, 0), put(m, 0, item); break;
    case 4: runs("LINSERT k BEFORE %u %u", pivot, item), put(m, find(m, pivot), item); break;
    case 5: runs("LINSERT k AFTER %u %u", pivot, item), put(m, find(m, pivot) + 1, item); break;
    case 6: runs("LSET k %u %u", (unsigned)at, item), m->items[at] = item; break;
    case 7: runs("LMOVE k k LEFT RIGHT", 0, 0), put(m, m->length, m->items[0]), take(m, 0); break;
    case 8: runs("LPOP k", 0, 0), take(m, 0); break;
    case 9: runs("RPOP k", 0, 0), take(m, m->length - 1); break;
    case 10: runs("LREM k 1 %u", pivot, 0), take(m, find(m, pivot)); break;
    case 11: runs("LTRIM k 1 -2", 0, 0), take(m, 0), m->length -= m->length > 0; break;
    }
}

static void a_list_is_like_an_array(void **state) {
    (void)state;
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct rng rng;
        struct model m = {.length = 0};
        rng_seed(&rng, seed);
        says(n, "FLUSHALL", OK);
        for (unsigned i = 0; i < 1000; i++) {
            struct buf want = {0};
            change(&m, &rng, i);
            if (m.length > 20 && rng_percent(&rng, 1)) runs("LTRIM k 5 %u", 20, 0), m.length = 21, memmove(m.items, m.items + 5, (m.length -= 5) * sizeof *m.items);
            buf_printf(&want, "*%zu\r\n", m.length);
            for (size_t at = 0; at < m.length; at++) {
                char text[24];
                buf_printf(&want, "$%zu\r\n%u\r\n", bytes_from_i64(m.items[at], text), m.items[at]);
            }
            buf_put_byte(&want, 0);
            says(n, "LRANGE k 0 -1", (const char *)want.data);
            buf_fini(&want);
        }
    }
}

static void a_list_that_gives_its_last_item_to_itself_keeps_its_expiry(void **state) {
    (void)state;
    says(n, "RPUSH k a", ":1\r\n");
    says(n, "EXPIRE k 100", ":1\r\n");
    says(n, "RPOPLPUSH k k", "$1\r\na\r\n");
    says(n, "LMOVE k k LEFT LEFT", "$1\r\na\r\n");
    says(n, "TTL k", ":100\r\n");
    says(n, "LPOP k", "$1\r\na\r\n");
    says(n, "RPUSH k a", ":1\r\n");
    says(n, "TTL k", ":-1\r\n");
}

static void the_wrong_type_is_refused_and_left_alone(void **state) {
    (void)state;
    static const char *const lines[] = {"LPUSH x a", "RPUSHX x a", "LPOP x", "LPOP x 1", "LLEN x", "LINDEX x 0", "LRANGE x 0 1", "LSET x 0 a", "LTRIM x 0 1",
                                        "LREM x 0 a", "LINSERT x AFTER a b", "LPOS x a", "LMOVE x l LEFT LEFT", "RPOPLPUSH l x", "LMPOP 2 none x LEFT"};
    says(n, "SET x 1", OK);
    says(n, "RPUSH l a", ":1\r\n");
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++) says(n, lines[i], WRONG);
    says(n, "GET x", "$1\r\n1\r\n");
    says(n, "LRANGE l 0 -1", "*1\r\n$1\r\na\r\n");
    says(n, "SADD l a", WRONG);
}

/* An item that is popped leaves no memory behind, once all members know of it. */
static void a_queue_leaves_nothing_behind(void **state) {
    (void)state;
    uint64_t before = 0;
    for (unsigned i = 0; i < 30000; i++) {
        runs("RPUSH q %u", i, 0);
        if (i >= 100) runs("LPOP q", 0, 0);
        if (i % 10000) continue;
        for (uint32_t s = 0; s < n->shard_count; s++) {
            shard_lock(n->shards[s]);
            struct vclock all;
            vclock_copy(&all, shard_applied(n->shards[s]));
            shard_stable(n->shards[s], &all);
            vclock_fini(&all);
            shard_unlock(n->shards[s]);
        }
        if (i == 10000) before = node_mem_bytes(n, NULL);
        if (i > 10000) assert_in_range(node_mem_bytes(n, NULL), 1, before + before / 10);
    }
}

static void emptying_a_list_takes_as_many_writes_as_deleting_it(void **state) {
    (void)state;
    static const char *const ways[] = {"DEL l", "LPOP l 3", "LTRIM l 1 0"};
    struct shard *shard = n->shards[node_shard_of(n, bytes_str("l"))];
    uint64_t writes[3];
    for (size_t i = 0; i < 3; i++) {
        says(n, "RPUSH l a b c", ":3\r\n");
        uint64_t before = shard_own(shard);
        runs(ways[i], 0, 0);
        writes[i] = shard_own(shard) - before;
        assert_int_equal(writes[i], writes[0]);
    }
}

int main(void) {
    const struct CMUnitTest tests[] = {
        ON_A_NODE(a_list_is_like_an_array),
        ON_A_NODE(a_list_that_gives_its_last_item_to_itself_keeps_its_expiry),
        ON_A_NODE(the_wrong_type_is_refused_and_left_alone),
        ON_A_NODE(a_queue_leaves_nothing_behind),
        ON_A_NODE(emptying_a_list_takes_as_many_writes_as_deleting_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
