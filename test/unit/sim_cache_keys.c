/* Judges cache-keys in simulated clusters of three regions. FIRST and SEEDS in the environment choose other runs.
 *
 * Applications cache rows, and invalidate them as libraries do. Each value tells when it was filled. The promises:
 *
 *   once the nodes have caught up, none has a fill that is over a second older than its row's last invalidation
 *   without a fault, and through a rolling restart, each fill that no invalidation came near is still there
 *   keys outside the rule, and counters under it, lose no write */
#include "test/unit/sim_cluster.h"

#include "sim/world/bandwidth.h"

enum { REGIONS = 3, ROWS = 600, ROWS_A_TAG = 3, LATE_MS = 1000, STEP_US = 20000, TICK_US = 100000, PAGE_BYTES = 5000 };
enum style { BY_DEL, BY_TAG, BY_PATTERN, BY_FLUSH, IF_FOUND, STYLES };
enum fault { CALM, ROLLING_RESTART, PARTITION, CRASH_IN_PARTITION, CUTS, FREEZES, CRASHES, FAULTS };

static struct run {
    uint64_t seed;
    const char *rule;
    struct swarm swarm;
    enum style style;
    enum fault fault;
    bool has_pages;
    int64_t tick_us, filled_ms[ROWS], invalidated_ms[ROWS];
    unsigned carts, versions;
} run;

/* ------------------------------------------------------------------- servers */

static unsigned index_of(const struct server *s) { return (unsigned)(s - servers); }

static void open_server(void *server) {
    struct server *s = server;
    struct config *config = options_new();
    struct buf text = {0}, why = {0};
    buf_printf(&text, "%s\nmaxmemory %lld\n", run.rule, (long long)swarm_limit(&run.swarm, index_of(s)));
    assert_int_equal(config_load_text(config, "test", buf_bytes(&text), &why), STATUS_OK);
    buf_fini(&text);
    host_init(&s->host, world_node(world, index_of(s)), config, NULL);
    s->host.loading = true;
    worker_init(&s->worker, &s->host);
    connection_open(&s->client, &s->worker, selected);
}

static void on_restart(void *arg, uint32_t index, enum world_change change) {
    (void)arg;
    if (change == WORLD_UP && world) world_enter(world, index, open_server, &servers[index]);
    if (change != WORLD_UP && servers[index].host.config) close_server(&servers[index]);
}

static void tick_server(void *server) {
    struct server *s = server;
    if (!s->host.config) open_server(s);
    if (s->host.loading) s->host.loading = !gossip_has_joined(s->host.node->gossip);
    worker_expire(&s->worker);
    worker_flush(&s->worker);
}

static bool serves(unsigned i) { return servers[i].host.config && !servers[i].host.loading && !world_stands_still(world, i); }

static void step(int64_t us) {
    pass(us);
    if (world_now_us(world) < run.tick_us) return;
    run.tick_us = world_now_us(world) + TICK_US;
    for (unsigned i = 0; i < nodes; i++)
        if (!world_stands_still(world, i)) world_enter(world, i, tick_server, &servers[i]);
}

static void rest(int seconds) {
    for (int64_t i = 0; i < seconds * SECOND / TICK_US; i++) step(TICK_US);
}

struct request {
    struct server *server;
    const char *const *argv;
};

static void serve(void *request) {
    struct request *r = request;
    size_t argc = 0;
    while (r->argv && r->argv[argc]) argc++;
    if (argc) connection_put(&r->server->client, r->argv, argc);
    r->argv = NULL;
    connection_serve(&r->server->client);
    assert_int_equal(worker_commit(&r->server->worker), STATUS_OK);
    worker_flush(&r->server->worker);
}

/* NULL after an error, or if the node has crashed meanwhile. */
#define TRY(index, ...) try(index, (const char *[WORDS_MAX]){__VA_ARGS__})
static const char *try(unsigned index, const char *const *argv) {
    static char text[256];
    struct request r = {&servers[index], argv};
    struct bytes reply;
    for (; r.server->host.config && !r.server->host.loading; step(1000)) {
        if (!serves(index) || !world_enter(world, index, serve, &r) || !connection_reply(&r.server->client, &reply)) continue;
        snprintf(text, sizeof text, "%.*s", (int)reply.len, (const char *)reply.data);
        return *text == '-' ? NULL : text;
    }
    return NULL;
}

/* -------------------------------------------------------------- applications */

struct name {
    char text[24];
};

static struct name name_of(const char *format, unsigned row) {
    struct name name;
    snprintf(name.text, sizeof name.text, format, row / ROWS_A_TAG, row);
    return name;
}
#define KEY(row) name_of("c:%u:%u", row).text
#define TAG(row) name_of("c:tag:%u", row).text

static bool is_hash(unsigned row) { return row % 4 == 3; }

/* When the node's entry was filled. 0: a miss; -1: an error. */
static int64_t read_row(unsigned node, unsigned row) {
    const char *reply = is_hash(row) ? TRY(node, "HGET", KEY(row), "d") : TRY(node, "GET", KEY(row));
    return reply ? strtoll(strchr(reply, '\n'), NULL, 10) : -1;
}

static void visit(unsigned node, unsigned row) {
    static char value[PAGE_BYTES + 1];
    if (read_row(node, row) || (run.style == BY_TAG && !TRY(node, "SADD", TAG(row), KEY(row)))) return;
    int64_t now_ms = world_time_ms(world);
    snprintf(value, sizeof value, "%-*lld", run.has_pages && row % 5 < 2 ? PAGE_BYTES : 100, (long long)now_ms);
    const char *reply = is_hash(row) ? TRY(node, "HSET", KEY(row), "d", value)
                        : row % 4    ? TRY(node, "SET", KEY(row), value, row % 4 == 1 ? "NX" : NULL)
                                     : TRY(node, "SET", KEY(row), value, "EX", "3600");
    if (reply && *reply != '$') run.filled_ms[row] = now_ms;
}

static bool delete_listed(unsigned node, const char *reply) {
    char names[256], *rest_of_names = names;
    if (!reply) return false;
    snprintf(names, sizeof names, "%s", reply);
    for (const char *line; (line = strsep(&rest_of_names, "\r\n"));)
        if (*line == 'c' && !TRY(node, "DEL", line)) return false;
    return true;
}

static bool delete_if_found(unsigned node, unsigned row) {
    int64_t filled_ms = read_row(node, row);
    return !filled_ms || (filled_ms > 0 && TRY(node, "DEL", KEY(row)));
}

static void change(unsigned node, unsigned row) {
    int64_t now_ms = world_time_ms(world);
    unsigned count = run.style == BY_DEL || run.style == IF_FOUND ? 1 : run.style == BY_FLUSH ? ROWS : ROWS_A_TAG;
    bool is_done = run.style == BY_DEL       ? TRY(node, "DEL", KEY(row)) != NULL
                   : run.style == IF_FOUND   ? delete_if_found(node, row)
                   : run.style == BY_TAG     ? delete_listed(node, TRY(node, "SMEMBERS", TAG(row)))
                   : run.style == BY_PATTERN ? delete_listed(node, TRY(node, "KEYS", name_of("c:%u:*", row).text))
                                             : !draw(30) && TRY(node, draw(2) ? "FLUSHDB" : "FLUSHALL");
    for (unsigned i = 0; is_done && i < count; i++) run.invalidated_ms[row / count * count + i] = now_ms;
}

/* With some seeds only the first node changes rows, so that no other one makes up for it. */
static void work(int64_t us) {
    for (int64_t end_us = world_now_us(world) + us; world_now_us(world) < end_us; step(STEP_US)) {
        unsigned reader = draw(nodes), writer = run.seed % 3 ? 0 : draw(nodes);
        if (serves(reader)) visit(reader, draw(ROWS));
        if (serves(reader) && !draw(20)) run.versions += TRY(reader, "INCR", "c:version") != NULL;
        if (serves(reader) && !draw(20)) run.carts += TRY(reader, "SET", name_of("cart:%u:%u", run.carts).text, "v") != NULL;
        if (serves(writer) && !draw(5)) change(writer, draw(ROWS));
    }
}

/* ------------------------------------------------------------------- the run */

static void restart_in_turn(void) {
    for (unsigned i = 0; i < nodes; i++) {
        step(TICK_US); /* a server that stops waits for its peers */
        world_stop(world, i, 3 * SECOND);
        while (!serves(i)) work(SECOND);
    }
}

static void suffer(void) {
    bool is_cut = run.fault == PARTITION || run.fault == CRASH_IN_PARTITION;
    world_faults_begin(world);
    work(3 * SECOND);
    if (run.fault == ROLLING_RESTART) restart_in_turn();
    if (is_cut) world_isolate_region(world, draw(REGIONS), draw(2));
    work((3 + draw(12)) * SECOND);
    if (run.fault == CRASH_IN_PARTITION) world_crash(world, 0, SECOND);
    if (run.fault == CRASH_IN_PARTITION) rest((int)draw(20));
    world_heal(world);
    work(draw(2) * (int64_t)draw(2 * SECOND));
    rest(20);
}

static void open_run(uint64_t seed, const char *rule) {
    struct rng rng;
    rng_seed(&rng, seed);
    run = (struct run){seed, rule, .style = seed % STYLES, .fault = seed % FAULTS, .has_pages = rng_percent(&rng, 50)};
    struct swarm *s = &run.swarm;
    *s = (struct swarm){.regions = REGIONS, .far_us = 75000, .shards = 4, .disks = 1, .sync = 1, .rewrite_bytes = 1 << 20, .ssd_us = 100};
    s->nodes = rng_percent(&rng, 50) ? REGIONS : NODES_MAX;
    s->large = rng_percent(&rng, 30) ? 8 : 0; /* answers are merged in slices */
    if (rng_percent(&rng, 40)) s->caps = 4 << 20, s->ssds = 64 << 20, s->ssd_spills = 2;
    s->cuts = run.fault == CUTS ? 20 : 0;
    s->stops = run.fault == FREEZES ? 20 : 0;
    s->crashes = run.fault == CRASHES ? 20 : 0;
    world = NULL;
    open_world(seed, s, &(struct world_ports){.restart = on_restart});
    world_verbose(world, getenv("V"));
    rest(2);
}

struct outcome {
    unsigned stale, cold, lost;
};

static void judge(unsigned node, struct outcome *o) {
    assert_true(serves(node));
    for (unsigned row = 0; row < ROWS; row++) {
        int64_t filled_ms = read_row(node, row);
        assert_true(filled_ms >= 0);
        o->stale += filled_ms && filled_ms + LATE_MS < run.invalidated_ms[row];
        o->cold += !filled_ms && run.filled_ms[row] > run.invalidated_ms[row] + LATE_MS && run.fault <= ROLLING_RESTART;
    }
    if (run.style == BY_FLUSH) return;
    for (unsigned i = 0; i < run.carts; i++) o->lost += TRY(node, "EXISTS", name_of("cart:%u:%u", i).text)[1] == '0';
    o->lost += strtoul(TRY(node, "INCRBY", "c:version", "0") + 1, NULL, 10) != run.versions;
}

/* The last node is judged first: a read on the one that has invalidated could fetch a value, and delete it for all. */
static struct outcome play(uint64_t seed, const char *rule) {
    struct outcome o = {0};
    open_run(seed, rule);
    suffer();
    for (unsigned node = nodes; node--;) judge(node, &o);
    close_cluster();
    return o;
}

static uint64_t from_environment(const char *name, uint64_t usual) {
    const char *text = getenv(name);
    return text ? strtoull(text, NULL, 10) : usual;
}

static void no_fill_outlives_an_invalidation_and_restarts_keep_the_cache_warm(void **state) {
    uint64_t first = from_environment("FIRST", 1), failed = 0;
    (void)state;
    for (uint64_t seed = first; seed < first + from_environment("SEEDS", (uint64_t)STYLES * FAULTS); seed++) {
        struct outcome o = play(seed, "cache-keys c:");
        if (!o.stale && !o.cold && !o.lost) continue;
        printf("FIRST=%llu SEEDS=1: style %u, fault %u, %u nodes%s%s: %u stale, %u cold, %u lost\n", (unsigned long long)seed, run.style,
               run.fault, nodes, run.swarm.ssds ? ", SSDs" : "", run.has_pages ? ", pages" : "", o.stale, o.cold, o.lost);
        failed++;
    }
    assert_int_equal(failed, 0);
}

/* In this run, a tag's new member arrives as a ghost, since its sender has it on an SSD. */
static void a_late_member_on_an_ssd_drops_its_entry(void **state) {
    (void)state;
    assert_int_equal(play(3503878641, "cache-keys c:").stale, 0);
}

/* In this run, a restarted node gets a set's new member as a ghost, and then the whole set. */
static void earlier_members_of_such_a_set_keep_their_entries(void **state) {
    (void)state;
    assert_int_equal(play(3693831821, "cache-keys c:").cold, 0);
}

static void without_the_rule_a_partition_leaves_stale_fills(void **state) {
    (void)state;
    for (uint64_t i = 0; i < STYLES; i++) /* flushes are rare, so a run may have none that races */
        for (uint64_t run_number = 0; !play(PARTITION + (i + run_number * STYLES) * FAULTS, "").stale; run_number++)
            assert_true(run_number < 3);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_fill_outlives_an_invalidation_and_restarts_keep_the_cache_warm),
        cmocka_unit_test(a_late_member_on_an_ssd_drops_its_entry),
        cmocka_unit_test(earlier_members_of_such_a_set_keep_their_entries),
        cmocka_unit_test(without_the_rule_a_partition_leaves_stale_fills),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
