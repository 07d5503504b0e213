/* Clients meet writes that have come without their values. */
#include "test/unit/lean.h"
#include "test/unit/net_talk.h"

static struct node *far;

static int begin(void **state) {
    begin_talk(state);
    far = node_new(&(struct node_config){.clock = {.now = now, .entropy = entropy},
                                         .shards = 16,
                                         .cluster_name = "c",
                                         .node_id = 2,
                                         .log_bytes_max = 1 << 20,
                                         .gossip = {GOSSIP_CONFIG_DEFAULT}});
    return 0;
}

static int end(void **state) {
    node_free(far);
    return end_talk(state);
}

static void exchange(bool fetches) {
    for (uint32_t s = 0; s < far->shard_count; s++) {
        struct shard *from = far->shards[s], *to = p->node->shards[s];
        uint64_t hashes[8];
        shard_lock(from), shard_lock(to);
        lean_push(from, to, node_now(far).wall_ms);
        for (size_t i = fetches ? shard_evicted_keys(to, 0, hashes, 8) : 0; i--;) lean_fetch(from, to, hashes[i]);
        shard_unlock(to), shard_unlock(from);
    }
}

/* Runs a command on the far node, and sends its news. The word @ stands for a large value. */
static void afar(const char *line) {
    struct bytes words[8];
    struct buf out = {0};
    size_t count = 0;
    for (size_t len; (len = strcspn(line, " ")); line += len + (line[len] != 0))
        words[count++] = *line == '@' ? bytes_str(zeros(LARGE)) : bytes_of(line, len);
    mono_us += 1000;
    command_run(far, words, count, &out);
    assert_int_not_equal(*out.data, '-');
    buf_fini(&out);
    exchange(false);
}

static void told(const char *events) {
    struct buf want = {0};
    for (size_t len; (len = strcspn(events, " ")); events += len + (events[len] != 0))
        buf_printf(&want, "%s[message __keyspace@0__:k %.*s]", want.len ? " " : "", (int)len, events);
    buf_put_byte(&want, 0);
    talk(&b, "", (char *)want.data);
    buf_fini(&want);
}

static void events_are_those_of_whole_writes(void **state) {
    (void)state;
    talk(&b, "CONFIG SET notify-keyspace-events KAn; SUBSCRIBE __keyspace@0__:k", "+OK ...");
    afar("SET k @"), told("new set");
    afar("SET k @"), told("set");
    exchange(true), told("");
    afar("SET k @"), told("set");
    afar("SET k small"), told("set");
    afar("SET k @ EX 9"), told("set expire");
    afar("EXPIRE k 10"), told("expire");
    afar("SET k @"), told("set");
    afar("DEL k"), told("del");
    afar("HSET k f @"), told("new hset");
    afar("HSET k g small"), told("hset");
    afar("HDEL k f"), told("hdel");
    afar("HSET k g @"), told("hset");
    talk(&a, "DEL k", ":1"), told("del");
    afar("SET k @ EX 1"), told("new set expire");
    mono_us += 2000000;
    worker_expire(&p->worker), told("expired");
    afar("SET k @ EX 1"), told("new set expire");
    mono_us += 2000000;
    worker_expire(&p->worker), told("expired");
    exchange(true), worker_expire(&p->worker), told("");
    afar("DEL k"), told("");
}

static void only_the_changed_key_is_invalidated(void **state) {
    (void)state;
    afar("SET early @");
    afar("SET k old");
    talk(&a, "HELLO 3; CLIENT TRACKING ON; GET k; EXISTS early", "{...} +OK old :1");
    afar("SET other @"), talk(&a, "", "");
    afar("SET k @"), talk(&a, "", "<invalidate [k]>");
    talk(&a, "GET k", "nil");
    afar("DEL early"), talk(&a, "", "<invalidate [early]>");
    exchange(true), talk(&a, "", "<invalidate [k]>");
}

static void a_ghost_breaks_a_watch(void **state) {
    (void)state;
    afar("SET expired v PX 1");
    mono_us += 5000;
    talk(&a, "WATCH k", "+OK"), talk(&b, "WATCH expired", "+OK");
    afar("SET k @"), afar("SET expired @");
    talk(&a, "MULTI; EXEC", "+OK nil"), talk(&b, "MULTI; EXEC", "+OK nil");
}

static void keys_end_without_their_values(void **state) {
    (void)state;
    static const char *const ends[] = {"PURGE t", "REVOKE k PX 1", "DEL k", "PEXPIRE k 1", "FLUSHDB", "FLUSHALL"};
    for (size_t i = 0; i < 2 * sizeof ends / sizeof *ends; i++) {
        afar(i % 2 ? "HSET k f @" : "SET k @ EX 100 TAG t");
        if (i % 2) afar("TAG k t");
        talk(&a, "CONFIG SET evicted-reads-ms 0; EXISTS k; CONFIG SET evicted-reads-ms 20", "+OK :1 +OK");
        afar(ends[i / 2]);
        mono_us += 1000000;
        talk(&a, "EXISTS k; TTL k; HLEN k", ":0 :-2 :0");
    }
}

static void a_write_that_meets_a_revocation_is_void(void **state) {
    (void)state;
    talk(&a, "REVOKE k EX 100", ":0");
    afar("SET k @");
    talk(&a, "EXISTS k", ":0");
}

static void blocked_clients_get_items_when_these_have_come(void **state) {
    (void)state;
    talk(&a, "CONFIG SET evicted-reads-ms 20; BLPOP l 0", "+OK"), talk(&b, "XREAD BLOCK 0 STREAMS s $", "");
    afar("RPUSH l @"), afar("XADD s 1-1 f @");
    for (int i = 0; i < 3; i++, mono_us += 5000000) talk(&a, "", ""), talk(&b, "", "");
    exchange(true);
    mono_us += 1000000;
    talk(&a, "", "[l 000...]"), talk(&b, "", "[[s [[1-1 [f 000...]]]]]");
}

#define LEAN(test) cmocka_unit_test_prestate_setup_teardown(test, begin, end, (char[]){"evicted-reads-ms 0"})

int main(void) {
    const struct CMUnitTest tests[] = {
        LEAN(events_are_those_of_whole_writes),
        LEAN(only_the_changed_key_is_invalidated),
        LEAN(a_ghost_breaks_a_watch),
        LEAN(keys_end_without_their_values),
        LEAN(a_write_that_meets_a_revocation_is_void),
        LEAN(blocked_clients_get_items_when_these_have_come),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
