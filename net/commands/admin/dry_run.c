#include "net/commands/admin/dry_run.h"

#include "net/engine/slices.h"
#include "net/engine/steps.h"
#include "net/engine/rdb_values.h"

#define BYTES_MOST (64U << 10) /* limit on the total size of the copies */
#define COMMANDS_MOST 1000U
#define DECLARED_MOST 64 /* limit of the keys compared */
#define SAMPLES 4U

bool dry_run_is_needed(const struct call *script) {
    const struct mem_total *memory = &script->node->memory;
    return (memory->evicts && memory->ghosts) || node_has_busy_keys(script->node, script->now_ms);
}

bool dry_run_is_declared(const struct call *script, const struct call *command) {
    struct description d = {.made = false};
    int64_t count = 0;
    description_make(command, &d);
    bool is_declared = bytes_to_i64(script->argv[2], &count) && command->database == script->database;
    for (size_t i = 0; i < d.count && is_declared; i++) {
        is_declared = false;
        for (int64_t k = 0; k < count && k < DECLARED_MOST && !is_declared; k++)
            is_declared = bytes_equal(script->argv[3 + k], command->argv[d.at[i].at]);
    }
    description_fini(&d);
    return is_declared;
}

static struct node *copies_new(const struct node *of) {
    struct node_config config = {.clock = of->clock, .shards = 1, .cluster_name = of->cluster_name, .node_id = 1};
    config.gossip = (struct gossip_config){GOSSIP_CONFIG_DEFAULT};
    config.has_raft_format = true;
    return node_new(&config);
}

/* The script holds other shards, so it must not wait. No other thread uses the shard of the copies. */
static void lock_copies(struct node *copies) {
    if (!shard_try_lock(copies->shards[0])) assert(false);
}

static bool copy_value(struct dry_run *run, struct call restore, const struct rdb_key *from, struct bytes name) {
    struct buf dump = {0}, reply = {0};
    char digits[24];
    run->bytes += key_mem_bytes(from->key, SAMPLES);
    if (run->bytes > BYTES_MOST || !dump_value(from, DUMP_FOR_REDIS, &dump)) return false;
    struct bytes until = bytes_of(digits, bytes_from_i64(key_expiry(from->key) == EXPIRY_NEVER ? 0 : key_expiry(from->key), digits));
    struct bytes argv[] = {bytes_str("restore"), name, until, buf_bytes(&dump), bytes_str("absttl"), bytes_str("replace")};
    restore.command = command_named(argv[0]);
    restore.argv = argv;
    restore.argc = sizeof argv / sizeof *argv;
    restore.out = &reply;
    gate_run_locked(&restore);
    bool is_restored = reply.len && reply.data[0] == '+';
    buf_fini(&dump);
    buf_fini(&reply);
    return is_restored;
}

static bool is_copied(const struct dry_run *run, uint64_t hash) { return run->copied.count && sorted_has(&run->copied, hash); }

/* If the key is still evicted, this command does not need its value. The key is skipped, and the next command checks it again. */
static bool copy_key(struct dry_run *run, const struct call *trial, const struct call *command, const struct key_use *use) {
    struct place from = use_locate(command, use);
    if (use->flags & (USE_ELSEWHERE | USE_PATTERN)) return false;
    if (is_copied(run, from.ref.hash)) return true;
    if (use_need(use) != NEEDS_NOTHING && shard_has_ghosts(from.shard, from.ref.hash)) return true;
    run->copied.width = sizeof from.ref.hash;
    sorted_add(&run->copied, &from.ref.hash, &run->account);
    from.key = shard_peek(from.shard, from.ref, command->now_ms);
    if (!from.key || key_is_purged(from.shard, from.key)) return true;
    return copy_value(run, *trial, &(struct rdb_key){from.shard, from.key, command->node->replicas, command->now_ms},
                      command->argv[use->at]);
}

static bool run_on_copies(struct dry_run *run, struct node *copies, const struct call *command, const struct description *d) {
    struct call trial = {copies,          command->command,           command->argv, command->argc, command->out,
                         command->now_ms, .mono_us = command->mono_us};
    trial.in_transaction = trial.in_script = trial.holds_every_shard = true;
    trial.database = command->database;
    trial.names = call_names(command);
    bool runs = !(command->command->flags & COMMAND_CLIENT);
    lock_copies(copies);
    for (size_t i = 0; i < d->count && runs; i++) runs = copy_key(run, &trial, command, &d->at[i]);
    if (runs) gate_run_locked(&trial);
    shard_unlock(copies->shards[0]);
    return runs;
}

/* Runs the steps of the gate that refuse an unavailable key. */
static bool reaches_keys(const struct dry_run *run, struct call *command, const struct description *d) {
    if (node_has_busy_keys(command->node, command->now_ms) && busy_prepare(command, d) != GATE_RUN) return false;
    for (struct key_use *use = d->at; use < d->at + d->keys; use++) {
        struct description one = {.made = true, .keys = 1, .count = 1, .at = use};
        if (!is_copied(run, use_locate(command, use).ref.hash) && evicted_prepare(command, &one) != GATE_RUN) return false;
    }
    return true;
}

static bool only_reads_originals(const struct dry_run *run, const struct call *command, const struct description *d) {
    for (size_t i = 0; i < d->keys; i++)
        if (is_copied(run, use_locate(command, &d->at[i]).ref.hash)) return false;
    return !(command->command->flags & (COMMAND_WRITE | COMMAND_PUBSUB));
}

bool dry_run_command(struct dry_run *run, struct node **copies, struct call *command) {
    struct description own = {.made = false};
    command->description = &own;
    const struct description *d = call_description(command);
    bool goes_on = ++run->commands <= COMMANDS_MOST;
    if (!*copies) *copies = copies_new(command->node);
    if (!reaches_keys(run, command, d)) {
        buf_put_bytes(&run->refusal, buf_bytes(command->out));
        goes_on = false;
    } else if (command->command->flags & COMMAND_PUBLISHES) {
        resp_integer(command->out, 0);
    } else if (only_reads_originals(run, command, d)) {
        gate_run_locked(command);
    } else {
        goes_on = goes_on && d->keys && run_on_copies(run, *copies, command, d);
    }
    description_fini(&own);
    command->description = NULL;
    return goes_on;
}

void dry_run_fini(struct dry_run *run, struct node *copies) {
    lock_copies(copies);
    shard_reset(copies->shards[0], shard_self(copies->shards[0]));
    shard_unlock(copies->shards[0]);
    sorted_fini(&run->copied, &run->account);
    buf_fini(&run->refusal);
    *run = (struct dry_run){0};
}
