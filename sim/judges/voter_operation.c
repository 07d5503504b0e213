/* Checks that three or more voters are safe to operate, when all else is well:
 *
 * - Slow disks cause no election. An election ends in spite of them.
 * - A leader whose disk hangs hands over. So does a full one, and no write is refused meanwhile.
 * - A voter that fails while it gets its vote back leaves the others a majority.
 * - A rolling restart that follows readiness keeps the majority, also if a voter comes back without its Raft log.
 *
 * A read needs a commit as a write does. The key "other" is in no history. */
#include <assert.h>

#include "net/decided/destination.h"
#include "persist/decided/raft_log_file.h"
#include "sim/judges/decided.h"

#define SECOND_US INT64_C(1000000)
#define PATIENCE_US (120 * SECOND_US)
#define HANG_US (30 * SECOND_US)
#define STEP_US INT64_C(5000)
#define SHORT_LOG_BYTES 2048
#define TERMS_MAX 5 /* for one election */

static int64_t after(const struct run *r, int64_t us) { return world_now_us(r->world) + us; }
static size_t voter_count(const struct run *r) { return r->decided->admin.membership.count; }
static uint32_t voter_at(const struct run *r, size_t i) {
    assert(voter_count(r));
    return node_of_member(&r->decided->admin.membership.at[i % voter_count(r)]);
}

static void check_reads(struct run *r, uint32_t index, const char *when) {
    for (int64_t end_us = after(r, PATIENCE_US); !r->failed;) {
        if (reply_begins(verdicts_ask(r, index, (const char *[]){"EXISTS", "other", NULL}, PATIENCE_US), ":")) return;
        if (!verdicts_wait(r, end_us)) run_fail(r, index, "does not serve decided keys %s", when);
    }
}

static uint64_t term_at(struct run *r, uint32_t index) {
    struct voter_announcement leader;
    voter_table_leader(host_consensus(&r->clients[index].host)->voter_table, &(uint64_t){0}, &leader);
    return leader.term;
}

/* Returns the leader's place in the membership, or the number of voters if none leads. */
static size_t find_leader(struct run *r) {
    size_t i = 0;
    while (i < voter_count(r) && !voter_look(r->decided->nodes[voter_at(r, i)].voting->voter).leadership) i++;
    return i;
}

/* These runs set decided-timeout-ms, so it does not follow the disks by itself. */
static void set_syncs(struct run *r, int64_t us) {
    char ms[24];
    ms[bytes_from_i64(decided_timeout_ms(r) + 10 * us / 1000, ms)] = 0;
    for (size_t i = 0; i < voter_count(r); i++) {
        world_set_syncs(r->world, voter_at(r, i), us);
        verdicts_ask(r, voter_at(r, i), (const char *[]){"CONFIG", "SET", "decided-timeout-ms", ms, NULL}, PATIENCE_US);
    }
}

static void check_slow_disks(struct run *r) {
    size_t leader = find_leader(r);
    uint32_t other = voter_at(r, leader + 1);
    uint64_t term = term_at(r, voter_at(r, leader));
    int64_t sync_us = SECOND_US / 2 + (int64_t)rng_below(&r->decided->rng, 3 * SECOND_US);
    set_syncs(r, sync_us);
    for (uint64_t reads = rng_below(&r->decided->rng, 4); reads; reads--) check_reads(r, other, "with slow disks");
    if (term_at(r, other) != term) run_fail(r, other, "has a new leader, only because a sync takes %lld us", (long long)sync_us);
    world_isolate(r->world, voter_at(r, leader));
    check_reads(r, other, "after an election with slow disks");
    if (term_at(r, other) > term + TERMS_MAX) run_fail(r, other, "has needed over %d terms for an election with slow disks", TERMS_MAX);
    world_heal(r->world);
    set_syncs(r, 0);
    world_run(r->world, after(r, sync_us));
}

static void check_hung_disk(struct run *r) {
    size_t leader = find_leader(r);
    uint32_t hung = voter_at(r, leader), other = voter_at(r, leader + 1);
    uint64_t term = term_at(r, hung);
    int64_t end_us = after(r, HANG_US);
    world_set_syncs(r->world, hung, HANG_US);
    check_reads(r, other, "while the leader's disk hangs");
    while (term_at(r, other) == term && !r->failed)
        if (!verdicts_wait(r, end_us)) run_fail(r, hung, "goes on leading while its disk hangs");
    check_reads(r, hung, "while its disk hangs");
    world_set_syncs(r->world, hung, 0);
    world_run(r->world, end_us + SECOND_US);
}

static void set_maxmemory(struct run *r, uint32_t index, const char *bytes) {
    const char *words[] = {"CONFIG", "SET", "maxmemory-policy", "noeviction", "maxmemory", bytes, NULL};
    if (!reply_begins(verdicts_ask(r, index, words, PATIENCE_US), "+OK")) run_fail(r, index, "refuses a maxmemory");
}

static void check_full_leader(struct run *r) {
    size_t leader = find_leader(r);
    uint32_t full = voter_at(r, leader), other = voter_at(r, leader + 1);
    set_maxmemory(r, full, "1");
    int64_t end_us = after(r, PATIENCE_US);
    for (size_t is = leader; (is == leader || is == voter_count(r)) && !r->failed; is = find_leader(r)) {
        struct bytes reply = verdicts_ask(r, other, (const char *[]){"SET", "other", "1", NULL}, PATIENCE_US);
        bool is_compacted = excuse(EXCUSE_REPLY_COMPACTED, !reply.len && r->swarm.voter_log_bytes < SHORT_LOG_BYTES);
        if (!reply_begins(reply, "+OK") && !is_compacted) run_fail(r, other, "fails a write while only the leader is full");
        if (!verdicts_wait(r, end_us)) run_fail(r, full, "goes on leading while it is full");
    }
    if (!reply_begins(verdicts_ask(r, full, (const char *[]){"DEL", "other", NULL}, PATIENCE_US), ":1"))
        run_fail(r, full, "has lost a write that it took while it was full");
    set_maxmemory(r, full, "0");
}

static bool is_ready(struct run *r, uint32_t index) {
    return world_node(r->world, index) && r->decided->nodes[index].voting && !consensus_why_unready(&r->clients[index].host);
}

static void restart(struct run *r, uint32_t index, bool loses_log) {
    struct disk_port disk = world_disk(r->world, index);
    world_crash(r->world, index, SECOND_US);
    if (loses_log && disk.remove(disk.self, RAFT_LOG_FILE) != STATUS_OK) run_fail(r, index, "keeps its Raft log");
}

static void await_ready(struct run *r, uint32_t index) {
    for (int64_t end_us = after(r, PATIENCE_US); !is_ready(r, index) && !r->failed;)
        if (!verdicts_wait(r, end_us)) run_fail(r, index, "does not get ready after a restart");
}

static void check_restart(struct run *r) {
    size_t first = rng_below(&r->decided->rng, voter_count(r));
    restart(r, voter_at(r, first), rng_percent(&r->decided->rng, 70));
    await_ready(r, voter_at(r, first));
    world_isolate(r->world, voter_at(r, first + 1));
    check_reads(r, voter_at(r, first + 2), "in a rolling restart that follows readiness");
    world_heal(r->world);
}

static uint64_t commit_at(struct run *r, uint32_t index) {
    struct voting *v = r->decided->nodes[index].voting;
    return world_node(r->world, index) && v ? voter_look(v->voter).commit : 0;
}

static void check_second_failure(struct run *r) {
    size_t place = find_leader(r);
    uint32_t leader = voter_at(r, place), index = voter_at(r, place + 1);
    restart(r, index, true);
    int64_t end_us = after(r, PATIENCE_US);
    while (commit_at(r, index) < commit_at(r, leader) && after(r, 0) < end_us && !r->failed) world_run(r->world, after(r, STEP_US));
    world_run(r->world, after(r, STEP_US << rng_below(&r->decided->rng, 7))); /* the leader changes the membership meanwhile */
    restart(r, index, rng_percent(&r->decided->rng, 50));
    world_isolate(r->world, index);
    world_run(r->world, after(r, SECOND_US));
    check_reads(r, leader, "after one voter has failed twice");
    world_heal(r->world);
    await_ready(r, index);
}

void voter_operation_check(struct run *r) {
    static void (*const checks[])(struct run *) = {check_slow_disks, check_hung_disk, check_full_leader, check_restart,
                                                   check_second_failure};
    if (voter_count(r) < 3) return;
    r->decided->admin.is_whole = false; /* a node that restarts keeps its disk */
    for (size_t i = 0; i < voter_count(r); i++) check_reads(r, voter_at(r, i), "although all is well");
    if (!r->failed) checks[rng_below(&r->decided->rng, sizeof checks / sizeof *checks)](r);
    for (uint32_t i = 0; i < world_node_count(r->world); i++) check_reads(r, i, "although all is well again");
    if (r->failed) voter_changes_explain(r);
}
