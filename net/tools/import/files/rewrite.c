/* A key's partition follows from its name alone, so MOVE, SWAPDB and flushes work within each pass. RENAME a b needs both keys in one
 * pass. The survey finds such linked keys, and they all are in partition 0. */
#include "net/tools/import/files/rewrite.h"

#include <assert.h>

#include "core/minmax.h"
#include "net/engine/renames.h"
#include "net/options/options.h"
#include "persist/rdb/export.h"

#define PARTITIONS 1024u
#define SHARDS 64u
#define LINKED_BITS (1u << 23)
#define BUDGET_BYTES_MIN (4u << 20)

/* The private node. */
struct pass {
    struct node *node;
    struct host host;
    struct applier applier;
    uint64_t budget_bytes, peak_bytes;
    uint32_t shards_taken;
};

struct rewrite {
    struct host *real;
    struct config *config;
    struct pass *pass;
    uint64_t first, count; /* the partitions of this pass */
    struct form form;      /* the current command */
    struct rdb_export export;
    bool has_header, in_transaction, links_all;
    uint8_t linked[LINKED_BITS / 8]; /* by the hash of a name; a collision only makes partition 0 larger */
};

struct rewrite *rewrite_new(struct host *real) {
    struct rewrite *r = mem_zero(1, sizeof *r);
    struct buf text = {0}, error = {0};
    r->real = real;
    r->count = PARTITIONS;
    r->export = (struct rdb_export){.for_anneal = true, .version = RDB_OF_REDIS_7_4};
    r->config = options_new();
    buf_printf(&text, "databases %lld", (long long)config_integer(real->config, OPTION_DATABASES));
    enum status status = config_load_text(r->config, "", buf_bytes(&text), &error);
    assert(status == STATUS_OK);
    buf_fini(&text);
    return r;
}

static void pass_free(struct pass *p) {
    if (!p) return;
    applier_fini(&p->applier);
    host_fini(&p->host);
    node_free(p->node);
    mem_free(p);
}

void rewrite_free(struct rewrite *r) {
    pass_free(r->pass);
    form_fini(&r->form);
    config_free(r->config);
    mem_free(r);
}

/* ------------------------------------------------------------------ partitions */

static bool is_in_pass(const struct rewrite *r, struct bytes key) {
    if (r->count == PARTITIONS) return true;
    uint64_t hash = hash_content(key, 0), bit = hash % LINKED_BITS;
    uint64_t partition = r->links_all || r->linked[bit / 8] >> bit % 8 & 1 ? 0 : 1 + (hash >> 32) % (PARTITIONS - 1);
    return partition >= r->first && partition < r->first + r->count;
}

/* Returns NULL, and no keys, for a command that anneal lacks. */
static const struct command *describe(struct rewrite *r, const struct bytes *argv, size_t argc, struct description *d) {
    renames_undo(r->real, argv);
    form_read(&r->form, argv, argc, 0);
    const struct command *c = r->form.command;
    if (!c) return NULL;
    description_make(&(struct call){.node = r->real->node, .command = c, .argv = r->form.argv, .argc = r->form.argc}, d);
    return c;
}

/* True for SORT with BY or GET, and for scripts. */
static bool uses_unnamed_keys(const struct command *c, const struct description *d) {
    return d->count > d->keys || c->flags & COMMAND_SCRIPT;
}

static bool begins_or_ends_transaction(const struct command *c) { return c->import == IMPORT_MULTI || c->flags & COMMAND_EXECUTES; }

bool rewrite_survey(struct rewrite *r, const struct bytes *argv, size_t argc) {
    struct description d = {.made = false};
    const struct command *c = describe(r, argv, argc, &d);
    r->links_all |= r->form.kind == FORM_ENVELOPE;
    if (!c) return r->in_transaction;
    if (begins_or_ends_transaction(c)) r->in_transaction = c->import == IMPORT_MULTI;
    r->links_all |= uses_unnamed_keys(c, &d);
    for (size_t i = 0; i < d.keys && d.keys > 1 && !split_is_by_key(c->split); i++) {
        uint64_t bit = hash_content(r->form.argv[d.at[i].at], 0) % LINKED_BITS;
        r->linked[bit / 8] |= (uint8_t)(1u << bit % 8);
    }
    description_fini(&d);
    return r->in_transaction;
}

/* ------------------------------------------------------------------- replaying */

static bool wants_record(void *rewrite, enum rdb_found found, const struct rdb_reader *reader) {
    const struct rewrite *r = rewrite;
    return found == RDB_FOUND_KEY || found == RDB_FOUND_MEMBER_EXPIRY ? is_in_pass(r, reader->key) : r->first == 0;
}

/* No other client could end a wait. */
static bool give_up(void *arg) { return (void)arg, false; }

static struct pass *pass_new(struct rewrite *r) {
    const struct node *real = r->real->node;
    struct node_config config = {.clock = real->clock, .shards = SHARDS, .cluster_name = real->cluster_name, .node_id = 1};
    config.gossip = (struct gossip_config){GOSSIP_CONFIG_DEFAULT};
    struct pass *p = mem_zero(1, sizeof *p);
    p->node = node_new(&config);
    host_init(&p->host, p->node, r->config, NULL);
    p->applier = (struct applier){.remembers = true, .filter = {.wants = wants_record, .arg = r}};
    writer_init(&p->applier.writer, &p->host, counts_new(&p->host), give_up, NULL);
    return p;
}

static uint64_t maxmemory(const struct rewrite *r) { return (uint64_t)config_integer(r->real->config, OPTION_MAXMEMORY); }

static uint64_t pass_budget(const struct rewrite *r) {
    uint64_t free = sub_or_zero(maxmemory(r), node_mem_about(r->real->node));
    return maxmemory(r) ? max_u64(max_u64(free, maxmemory(r) / 4), BUDGET_BYTES_MIN) : UINT64_MAX;
}

bool rewrite_begin_pass(struct rewrite *r) {
    const struct pass *last = r->pass;
    uint64_t budget = pass_budget(r);
    if (last && last->shards_taken < SHARDS) {
        if (r->count == 1 || r->links_all) return false;
        r->count /= 2;
    } else if (last) {
        r->first += r->count;
        uint64_t fitting = budget / 8 * 7 / (last->peak_bytes / r->count + 1);
        r->count = min_u64(max_u64(fitting, 1), PARTITIONS - r->first);
    }
    pass_free(r->pass);
    r->pass = pass_new(r);
    r->pass->budget_bytes = r->count == 1 ? max_u64(budget, maxmemory(r)) : budget;
    return true;
}

/* Each file begins in database 0, and only adds to the keys of the earlier ones. */
void rewrite_begin_file(struct rewrite *r) {
    struct applier *a = &r->pass->applier;
    rdb_reader_fini(&a->reader);
    a->reader = (struct rdb_reader){0};
    a->database = 0;
}

enum applied rewrite_snapshot(struct rewrite *r, struct bytes *bytes) { return apply_snapshot(&r->pass->applier, bytes); }

/* Runs DEL or MSET without the keys of other passes. */
static enum applied apply_own_keys(struct rewrite *r, const struct bytes *argv, size_t argc, const struct description *d) {
    struct bytes *own = mem_alloc(argc * sizeof *own);
    size_t count = 0, key = 0;
    bool keeps = true;
    for (size_t at = 0; at < argc; at++) {
        if (key < d->keys && d->at[key].at == at) keeps = is_in_pass(r, argv[d->at[key++].at]);
        if (keeps) own[count++] = argv[at];
    }
    enum applied applied = count > d->at->at ? apply_command(&r->pass->applier, own, count) : APPLIED_ALL;
    mem_free(own);
    return applied;
}

/* Commands that anneal lacks, and libraries, belong to the first pass. A private node needs no transactions. */
static bool runs_in_pass(const struct rewrite *r, const struct command *c, const struct bytes *argv, const struct description *d) {
    if (r->form.kind == FORM_DROP_SLOTS) return true;
    if (r->form.kind == FORM_FOREIGN) return is_in_pass(r, argv[1]);
    if (!c) return r->first == 0;
    if (d->keys) return is_in_pass(r, argv[d->at->at]);
    return !begins_or_ends_transaction(c) && (r->first == 0 || c->flags & COMMAND_SELECTS || c->fan_out);
}

enum applied rewrite_command(struct rewrite *r, const struct bytes *argv, size_t argc) {
    struct description d = {.made = false};
    const struct command *c = describe(r, argv, argc, &d);
    enum applied applied = APPLIED_ALL;
    if (c && d.keys > 1 && split_is_by_key(c->split))
        applied = apply_own_keys(r, r->form.argv, r->form.argc, &d);
    else if (runs_in_pass(r, c, r->form.argv, &d))
        applied = apply_command(&r->pass->applier, argv, argc);
    description_fini(&d);
    return applied;
}

/* The private node has no peer that could miss a write. */
static void forget_history(struct shard *shard) {
    while (shard_has_reclaims(shard) && shard_reclaim(shard, true, 1)) continue;
    shard_stable(shard, shard_applied(shard));
}

bool rewrite_is_full(struct rewrite *r) {
    struct pass *p = r->pass;
    writer_flush(&p->applier.writer);
    for (uint32_t i = 0; i < SHARDS; i++) {
        shard_lock(p->node->shards[i]);
        forget_history(p->node->shards[i]);
        shard_unlock(p->node->shards[i]);
    }
    p->peak_bytes = max_u64(p->peak_bytes, node_mem_about(p->node));
    return p->peak_bytes > p->budget_bytes;
}

const struct applier *rewrite_applier(const struct rewrite *r) { return &r->pass->applier; }

/* ---------------------------------------------------------------- the snapshot */

static void take_header(struct rewrite *r, struct buf *out) {
    struct shard *code = r->pass->node->shards[r->pass->node->code.shard];
    rdb_export_begin(&r->export, out);
    shard_lock(code);
    rdb_export_libraries(&r->export, code, out);
    shard_unlock(code);
    r->has_header = true;
}

bool rewrite_take(struct rewrite *r, struct buf *out) {
    struct pass *p = r->pass;
    struct shard *shard = p->node->shards[p->shards_taken];
    r->export.replicas = p->node->replicas;
    r->export.order = databases_order(&p->node->databases);
    r->export.now_ms = node_now(r->real->node).wall_ms;
    if (!r->has_header) take_header(r, out);
    shard_lock(shard);
    enum rdb_progress progress = rdb_export_keys(&r->export, shard, out);
    assert(progress == RDB_GOES_ON || progress == RDB_SHARD_DONE);
    if (progress == RDB_SHARD_DONE) {
        shard_flush(shard, r->export.now_ms);
        forget_history(shard);
        p->shards_taken++;
    }
    shard_unlock(shard);
    if (rewrite_is_done(r)) rdb_export_end(&r->export, out);
    return p->shards_taken < SHARDS;
}

bool rewrite_is_done(const struct rewrite *r) { return r->first + r->count == PARTITIONS && r->pass->shards_taken == SHARDS; }

double rewrite_progress(const struct rewrite *r, double replayed) {
    double of_pass = (replayed + (double)r->pass->shards_taken / SHARDS) / 2;
    return ((double)r->first + of_pass * (double)r->count) / PARTITIONS;
}
