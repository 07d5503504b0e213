/* anneal-sim: simulates whole clusters in one thread, from one seed.
 *
 * Clients write and read on every node while faults happen. Then the faults end. After a while all nodes must show the same data, and the
 * naive model (model.h) must allow it. README.md lists all checks. */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#include "core/minmax.h"
#include "sim/command_line.h"
#include "sim/far/far.h"
#include "sim/groups/groups.h"
#include "sim/judges/decided.h"
#include "sim/judges/far_values.h"
#include "sim/judges/fitting.h"
#include "sim/judges/drills.h"
#include "sim/judges/resets.h"
#include "sim/judges/returns.h"
#include "sim/judges/run.h"
#include "sim/judges/stopping.h"
#include "sim/leaves/leaves.h"
#include "sim/ordered/episodes.h"

/* A seed may take SEED_SECONDS of processor time and SEED_MB of memory, and as much again for every SEED_OPS commands. */
#define SEED_SECONDS 240
#define SEED_MB 1000
#define SEED_OPS 2000
#define MEMORY_CHECK_US 10000
/* Of so many seeds, one is run a second time with groups, one with groups and SSDs, one with pages, two with leaves, and two with ordered commands. */
#define GROUPS_EVERY 20
#define SSD_BYTES 200000

struct total {
    uint64_t seeds, failed, trace;
    struct world_stats world;
    struct run_counts counts;
    struct app_counts apps;
    struct group_counts groups;
    struct far_counts far;
    struct edge_counts edge;
    struct episode_counts episodes;
    struct shard_facts facts;
    struct shard_paths paths;
    struct gossip_stats gossip;
};

/* -------------------------------------------------------------------- a run */

static void add_all(void *into, const void *from, size_t size) {
    uint64_t *to = into;
    for (size_t i = 0; i < size / sizeof *to; i++) to[i] += ((const uint64_t *)from)[i];
}

/* Adds up what a node has counted, before its memory is freed. */
static void collect(struct run *r, uint32_t index) {
    const struct node *node = world_node(r->world, index);
    struct gossip_stats stats;
    struct replica_id none = {0};
    uint32_t known = 0;
    gossip_stats(node->gossip, &stats);
    add_all(&r->gossip, &stats, sizeof stats);
    note_issued(r, node); /* a full node also writes without a client */
    for (uint32_t s = 0; s < node->shard_count; s++) add_all(&r->paths, shard_paths(node->shards[s]), sizeof r->paths);
    if (replicas_intern(node->replicas, none, &known) == STATUS_OK && known > 256) r->counts.chunks++;
}

static void on_restart(void *arg, uint32_t node, enum world_change change) {
    struct run *r = arg;
    if (change == WORLD_UP) {
        r->standings[node].self = self_of(world_node(r->world, node));
        if (r->swarm.disks) promises_checked(r, node);
        else if (r->swarm.stores) wholes_checked(r, node);
        if (r->swarm.stores) stored_checked(r, node);
        return;
    }
    journal_note_end(node);
    memset(r->watched_keys[node], 0, sizeof r->watched_keys[node]);
    if (r->swarm.stores) r->standings[node].behind = true;
    if (r->swarm.disks || r->swarm.stores) promises_lost(r, node, change);
    if (change != WORLD_DIED) collect(r, node);
    else note_issued(r, world_node(r->world, node)); /* it may have copied a purge */
    voters_lost(r, node, change == WORLD_DIED);
    client_lost(r, node, change == WORLD_DIED);
}

static void on_kept(void *arg, uint32_t node, bool well) { promises_kept(arg, node, well); }

static void on_loads(void *arg, uint32_t node) { stored_due(arg, node); }

static void on_stored(void *arg, uint32_t node) { stored_promised(arg, node); }

static void on_stopped(void *arg, uint32_t node, const char *why) { run_fail(arg, node, "its archive has stopped: %s", why); }

static void on_step(void *arg, uint32_t node, const struct gossip_event *event) { watch(arg, node, event); }

static int64_t on_part(void *arg, uint32_t node, unsigned part) { return voters_step(arg, node, part); }

static bool may_lose(void *arg, uint32_t node) { return voter_changes_allows_loss(arg, node); }

static void on_mutation(void *arg, const struct node *node, const struct mutation *m) {
    struct run *r = arg;
    if (r->verbose && r->watch && m->key == journal_key(node, 0, r->watch))
        printf("%10lld n%u %s %s, as mutation %llu, for %s\n", (long long)world_now_us(r->world), m->node, m->deletes ? "deletes" : "writes", r->watch,
               (unsigned long long)m->counter, (const char *[]){"upkeep", "a command", "eviction", "a resync", "a loser"}[m->cause]);
    if (m->cause != CAUSE_COMMAND) note_issued(r, node);
    removals_note(r, node, m);
}

static void run_seed(struct run *r) {
    struct world_ports ports = {on_restart, on_kept, on_loads, on_stored, on_stopped, r->watch ? on_step : NULL, on_part, may_lose, r};
    r->world = world_new(r->seed, &r->swarm, &ports);
    r->model = model_new();
    returns_watch(r);
    journal_open(r->world, on_mutation, r);
    far_values_open(r);
    apps_open(r);
    voters_open(r);
    world_verbose(r->world, r->verbose);
    world_run(r->world, 500000 + 1000 * r->swarm.calm_ms);
    world_faults_begin(r->world);
    for (int64_t i = 0; i < r->swarm.ops && !r->failed; i++) {
        fitting_look(r);
        reasons_look(r, (uint64_t)i);
        stopping_acts(r);
        voter_changes_acts(r);
        client_acts(r);
        world_run(r->world, world_now_us(r->world) + (int64_t)rng_below(world_rng(r->world), (uint64_t)r->swarm.pause_us));
    }
    verdicts_calm(r);
    if (!r->failed) check_settled(r);
    verdicts_settled(r);
    if (!r->failed) fitting_check(r);
    check_ended(r);
    if (!r->failed && r->swarm.stores) check_comes_back(r);
    verdicts_last(r);
    if (!r->failed && r->swarm.drills) drills_prepare(r);
    world_clear_up(r->world);
    for (uint32_t i = 0; i < world_node_count(r->world); i++)
        if (world_node(r->world, i)) on_restart(r, i, WORLD_DOWN);
    returns_check(r);
    returns_watch(NULL);
    if (r->gossip.audit_mismatches) run_fail(r, 0, "an audit found different content on nodes with the same writes");
    if (!r->failed && r->swarm.drills) drills_check(r);
}

static void run_free(struct run *r) {
    for (int i = 0; i < WORLD_NODES_MAX; i++) buf_fini(&r->watched[i]);
    buf_fini(&r->whole);
    journal_close();
    far_values_close();
    apps_close(r);
    voters_close(r);
    checks_fini(r);
    promises_fini(r);
    world_free(r->world);
    model_free(r->model);
}

static struct {
    uint64_t seed;
    const struct swarm *given;
    const struct swarm *tallied; /* NULL without --tally, and between runs */
    volatile int64_t memory_mb;  /* never falls, since the peak is that of the whole process */
} now_running;

static void begin_run(const struct command_line *line, uint64_t seed, struct swarm *swarm) {
    excuses_reset();
    resets_watch();
    swarm_pick(seed, &line->given, swarm);
    now_running.seed = seed;
    now_running.given = &line->given;
    now_running.tallied = line->tally ? swarm : NULL;
}

static void print_tally(void) {
    const struct swarm *swarm = now_running.tallied;
    if (!swarm) return;
    now_running.tallied = NULL;
    swarm_print_features(swarm);
    excuses_print(false);
    fflush(stdout);
}

/* The simulator has crashed, for example by a failed assertion in a node: prints the command that replays the seed. The crash may have
 * come inside printf, whose lock then never becomes free. So an alarm ends the process after some seconds. */
static void on_crash(int number) {
    signal(number, SIG_DFL);
    signal(SIGALRM, SIG_DFL);
    alarm(5);
    if (number == SIGPROF) printf("seed %llu: stopped, since it has used up its processor time\n", (unsigned long long)now_running.seed);
    else if (number == SIGVTALRM)
        printf("seed %llu: stopped, since it takes over %lld MB of memory\n", (unsigned long long)now_running.seed, (long long)now_running.memory_mb);
    else printf("seed %llu: signal %d\n", (unsigned long long)now_running.seed, number);
    print_tally();
    command_line_replay(now_running.seed, now_running.given);
    raise(number);
}

static void catch_crashes(void) {
    static const int numbers[] = {SIGABRT, SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGTERM, SIGPROF};
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) signal(numbers[i], on_crash);
}

/* An rlimit would not do, since sanitizers reserve terabytes. */
static void check_memory(int number) {
    struct rusage usage;
    if (getrusage(RUSAGE_SELF, &usage) == 0 && usage.ru_maxrss / 1024 > now_running.memory_mb) on_crash(number);
}

static void limit_memory(int64_t mb) {
    now_running.memory_mb = max_i64(now_running.memory_mb, mb);
    sigaction(SIGVTALRM, &(struct sigaction){.sa_handler = check_memory, .sa_flags = SA_RESTART}, NULL);
    setitimer(ITIMER_VIRTUAL, &(struct itimerval){.it_value.tv_usec = MEMORY_CHECK_US, .it_interval.tv_usec = MEMORY_CHECK_US}, NULL);
}

/* SIGPROF ends a seed that would run for ever. The limit is in processor time, so that a busy machine does not matter. Ordinary seeds
 * need less than a twentieth of it, or less than a tenth in builds with sanitizers. */
static void limit_run(const struct command_line *line, int64_t ops) {
    struct itimerval limit = {.it_value.tv_sec = SEED_SECONDS + SEED_SECONDS * ops / SEED_OPS};
    setitimer(ITIMER_PROF, &limit, NULL);
    limit_memory(line->memory_mb ? line->memory_mb : SEED_MB + SEED_MB * ops / SEED_OPS);
}

static bool run_without_groups(const struct command_line *line, uint64_t seed, struct total *total) {
    struct run *run = mem_zero(1, sizeof *run);
    struct world_stats stats;
    run->seed = seed;
    run->verbose = line->verbose;
    run->watch = line->watch;
    begin_run(line, seed, &run->swarm);
    limit_run(line, run->swarm.ops + run->swarm.nodes * run->swarm.nodes);
    run_seed(run);
    print_tally();
    bool failed = run->failed;
    world_stats(run->world, &stats);
    total->failed += failed;
    total->trace ^= world_trace_hash(run->world);
    add_all(&total->world, &stats, sizeof stats);
    add_all(&total->counts, &run->counts, sizeof run->counts);
    add_all(&total->apps, &run->app_counts, sizeof run->app_counts);
    add_all(&total->facts, &run->facts, sizeof run->facts);
    add_all(&total->paths, &run->paths, sizeof run->paths);
    add_all(&total->gossip, &run->gossip, sizeof run->gossip);
    run_free(run);
    mem_free(run);
    return !failed;
}

static bool run_with_groups(const struct command_line *line, uint64_t seed, struct total *total) {
    struct swarm swarm;
    begin_run(line, seed, &swarm);
    limit_run(line, swarm.ops + swarm.nodes * swarm.nodes / 4);
    struct group_result result = groups_run(seed, &swarm, line->verbose, line->watch);
    print_tally();
    total->failed += result.has_failed;
    total->trace ^= result.trace;
    add_all(&total->groups, &result.counts, sizeof result.counts);
    return !result.has_failed;
}

static bool run_with_pages(const struct command_line *line, uint64_t seed, struct total *total) {
    struct swarm swarm;
    begin_run(line, seed, &swarm);
    limit_run(line, 0);
    struct far_result result = far_run(seed, &swarm, line->verbose);
    print_tally();
    total->failed += result.has_failed;
    total->trace ^= result.trace;
    add_all(&total->far, &result.counts, sizeof result.counts);
    return !result.has_failed;
}

static bool run_with_leaves(const struct command_line *line, uint64_t seed, struct total *total) {
    struct swarm swarm;
    begin_run(line, seed, &swarm);
    limit_run(line, swarm.ops + swarm.leaf_nodes);
    struct edge_result result = edge_run(seed, &swarm, line->verbose, line->watch);
    print_tally();
    total->failed += result.has_failed;
    total->trace ^= result.trace;
    add_all(&total->edge, &result.counts, sizeof result.counts);
    return !result.has_failed;
}

static bool run_with_ordering(const struct command_line *line, uint64_t seed, struct total *total) {
    struct swarm swarm;
    begin_run(line, seed, &swarm);
    limit_run(line, swarm.ops);
    struct episodes_result result = episodes_run(seed, &swarm, line->verbose, line->watch);
    print_tally();
    total->failed += result.has_failed;
    total->trace ^= result.trace;
    add_all(&total->episodes, &result.counts, sizeof result.counts);
    return !result.has_failed;
}

static bool run_one(const struct command_line *line, uint64_t seed, struct total *total) {
    if (line->given.ordered > 0) return run_with_ordering(line, seed, total);
    if (line->given.load > 0) return run_with_pages(line, seed, total);
    if (line->given.leaf_nodes > 0) return run_with_leaves(line, seed, total);
    return line->given.groups > 0 ? run_with_groups(line, seed, total) : run_without_groups(line, seed, total);
}

/* Changes the given settings into those of the seed's second run. False: it has none. */
static bool give_second_run(uint64_t seed, struct swarm *given) {
    static const int64_t loads[] = {50, 200, 50, 120, 65};
    bool has_ssds = seed % GROUPS_EVERY == GROUPS_EVERY / 2;
    if (given->groups != SWARM_UNSET || given->nodes != SWARM_UNSET || given->load != SWARM_UNSET) return false;
    if (given->leaf_nodes != SWARM_UNSET || given->ordered != SWARM_UNSET) return false;
    if (seed % (GROUPS_EVERY / 2) == 7) {
        swarm_unset(given); /* the judges of ordered commands expect no other faults than their own */
        given->ordered = 1;
        return true;
    }
    if (seed % (GROUPS_EVERY / 2) == 3) {
        given->leaf_nodes = 2 + (int64_t)(seed % 3);
        return true;
    }
    if (seed % GROUPS_EVERY == GROUPS_EVERY / 4) {
        swarm_unset(given); /* the judge of pages expects no other faults than its own */
        given->load = loads[seed / GROUPS_EVERY % (sizeof loads / sizeof *loads)];
        return true;
    }
    if (seed % GROUPS_EVERY && !has_ssds) return false;
    given->groups = has_ssds ? 1 + (int64_t)(seed / GROUPS_EVERY % 2) : 2 + (int64_t)(seed / GROUPS_EVERY % 3);
    if (has_ssds) given->ssds = SSD_BYTES;
    return true;
}

static bool run_again(const struct command_line *line, uint64_t seed, struct total *total) {
    struct command_line again = *line;
    if (!give_second_run(seed, &again.given)) return true;
    bool right = run_one(&again, seed, total);
    if (!right) command_line_replay(seed, &again.given);
    now_running.given = &line->given;
    return right;
}

/* ------------------------------------------------------------------ summary */

/* Prints a "took" line. Summed over many seeds, none of these may be 0 (run-seeds.sh). */
static void print_taken(uint64_t count, const char *what) { printf("%14llu took: %s\n", (unsigned long long)count, what); }
static void print_also(uint64_t count, const char *what) {
    if (count) printf("%14llu also: %s\n", (unsigned long long)count, what);
}

static void print_leaves(const struct total *t) {
#define X(name, help) print_taken(t->edge.name, help);
    EDGE_COUNTS(X)
#undef X
}

static void print_episodes(const struct total *t) {
#define X(name, help) print_taken(t->episodes.name, help);
    EPISODE_COUNTS(X)
#undef X
}

static void print_total(const struct total *t) {
    print_leaves(t);
    print_episodes(t);
#define X(name, help) print_taken(t->counts.name, help);
    RUN_COUNTS(X)
#undef X
#define X(name, help) print_taken(t->apps.name, help);
    APP_COUNTS(X)
#undef X
#define X(name, help) print_taken(t->groups.name, help);
    GROUP_COUNTS(X)
#undef X
#define X(name, help) print_taken(t->far.name, help);
    FAR_COUNTS(X)
#undef X
#define X(name, help) print_taken(t->world.name, help);
    WORLD_STATS(X)
#undef X
#define X(name, help) print_taken(t->world.disks.name, help);
    DISK_STATS(X)
#undef X
#define X(name, help) print_taken(t->world.bucket.name, help);
    BUCKET_RUN_STATS(X)
#undef X
#define X(name, help) print_taken(t->paths.name, help);
    SHARD_PATHS(X)
#undef X
#define X(name, help) print_taken(t->facts.name, help ", seen when shards were counted again");
    SHARD_FACTS(X)
#undef X
    print_taken(t->gossip.deltas_gap, "batches that did not continue what was applied");
    print_taken(t->gossip.resets, "nodes that were declared gone and started over");
    print_taken(t->gossip.pulls_failed, "pulls without an answer in time");
    print_taken(t->gossip.frames_key, "frames that no key opened");
#define X(name, type, unit, help) print_also((uint64_t)t->gossip.name, help);
    GOSSIP_STATS(X)
#undef X
}

static void print_summary(const struct total *t, double seconds) {
    uint64_t ops = t->counts.commands + 2 * t->counts.waits;
    uint64_t all = ops + t->counts.questions;
    double per = seconds > 0 ? 1 / seconds : 0;
    printf("%llu client operations in %.1f s of one core: %.0f a second, %.0f with what the judge asks\n", (unsigned long long)ops, seconds,
           (double)ops * per, (double)all * per);
    printf("%llu seeds, %llu failed, trace %016llx\n", (unsigned long long)t->seeds, (unsigned long long)t->failed, (unsigned long long)t->trace);
}

static bool seed_fails(const struct command_line *line, void *arg) {
    struct total total = {0};
    (void)arg;
    return !run_one(line, line->seed, &total);
}

static void show(const struct command_line *line, uint64_t seed) {
    struct swarm s;
    swarm_pick(seed, &line->given, &s);
    printf("seed %llu:", (unsigned long long)seed);
    swarm_print(&s);
    printf("\n");
}

static int print_draws(const struct command_line *line) {
    excuses_print(true);
    for (uint64_t i = 0; i < line->seeds; i++) {
        struct swarm given = line->given, s;
        do {
            swarm_pick(line->seed + i, &given, &s);
            swarm_print_features(&s);
        } while (give_second_run(line->seed + i, &given));
    }
    return 0;
}

int main(int argc, char **argv) {
    struct command_line line;
    bool help;
    if (!command_line_read(argc, argv, &line, &help)) return command_line_usage(!help);
    if (line.draws) return print_draws(&line);
    if (line.shrink) return shrink(&line, seed_fails, NULL);
    catch_crashes();
    struct total total = {0};
    clock_t start = clock();
    for (uint64_t i = 0; i < line.seeds; i++) {
        if (line.show) show(&line, line.seed + i);
        total.seeds++;
        bool right = run_one(&line, line.seed + i, &total);
        if (!right) command_line_replay(line.seed + i, &line.given);
        right = right && run_again(&line, line.seed + i, &total);
        if (line.progress) fputc('.', stderr);
        if (!right && line.stop) break;
    }
    if (line.given.ordered > 0) print_episodes(&total);
    else if (line.given.leaf_nodes > 0) print_leaves(&total);
    else if (line.given.load <= 0) print_total(&total);
    print_summary(&total, (double)(clock() - start) / CLOCKS_PER_SEC);
    return total.failed != 0;
}
