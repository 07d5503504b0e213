/* The commands that simulated clients send. The first letter of a key says who uses it, and how it is checked:
 *
 *   m0, m1 ...   commands that the model knows: it judges each read
 *   u0, u1 ...   all other commands: nodes must agree in the end
 *   l0, l1 ...   lists: nodes must agree in the end
 *   b0, b1 ...   large collections: nodes must agree in the end
 *   a0, a1 ...   long strings that are changed in parts (long_strings.c)
 *   order:0 ...  hashes that are read by position (field_orders.c)
 *   p0, p1 ...   HyperLogLogs: nodes must agree in the end
 *   x0, x1 ...   streams, with consumer groups: nodes must agree in the end
 *   j0, j1       queues of jobs (jobs.c)
 *   t0, t1 ...   keys with a time to live (lifetime.c)
 *   r0, r1 ...   keys that are revoked (revocations.c)
 *   g0, g1 ...   keys with tags (tags.c)
 *   w0, w1 ...   written before a WAIT (client.c)
 *   sess:1 ...   sessions; also limit:2, conf:3 and note:4 (apps.c)
 *   {x0}s ...    written by transactions (transaction.c) */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "sim/judges/run.h"

#define OTHER_KEYS 12
#define LIST_KEYS 3
#define OTHER_VALUES 8
#define SKETCH_KEYS 4
#define STREAM_KEYS 3
#define SKETCH_MEMBERS 100000
#define BIG_KEYS 2 /* a set and a hash; runs with sorted sets have a third key */
#define BIG_FIELDS 4000
#define BIG_AT_ONCE 60

/* --------------------------------------------------------------- the model */

/* `after`: the last mutation of the command. */
static void record_op(struct run *r, struct node *node, struct model_op op, uint64_t before, uint64_t after, const struct model_seen *seen,
                      uint32_t count) {
    struct replica_id self = self_of(node);
    if (after == before) return; /* nothing was written */
    op.at = (struct model_seen){self.node, self.incarnation, after};
    op.seen = seen;
    op.seen_count = count;
    model_add(r->model, op);
    r->counts.writes++;
}

static const char *const MODEL_COMMANDS[MODEL_KINDS] = {"SET", "INCRBY", "DEL", "SADD", "SREM", "HSET", "HDEL", "HINCRBY", "ZADD", "ZREM", "ZINCRBY"};

static enum model_kind pick_kind(struct run *r, uint32_t key) {
    const struct swarm *s = &r->swarm;
    unsigned type = s->typed ? 1u << key % (s->zsets ? 4 : 3) : MODEL_ANY;
    int64_t weights[MODEL_KINDS] = {s->strings, s->counters, s->deletes / 3, s->sets,
                                    s->sets ? s->deletes : 0, s->hashes, s->hashes ? s->deletes / 2 : 0, s->counters / 3,
                                    s->zsets, s->zsets ? s->deletes / 2 : 0, s->zsets ? s->counters / 3 : 0};
    int64_t all = 0;
    for (int i = 0; i < MODEL_KINDS; i++) {
        if (!(model_type_of((enum model_kind)i) & type)) weights[i] = 0;
        all += weights[i];
    }
    if (!all) return type & MODEL_STRING ? MODEL_SET : type & MODEL_MEMBERS ? MODEL_SADD : type & MODEL_HASH ? MODEL_HSET : MODEL_ZADD;
    int64_t pick = (int64_t)rng_below(world_rng(r->world), (uint64_t)all);
    int kind = 0;
    while (pick >= weights[kind]) pick -= weights[kind++];
    return (enum model_kind)kind;
}

/* A write that was done must have taken a dot. Without one, a concurrent removal would delete what it wrote. A write that was refused
 * must not have taken any. */
static void judge_dot(struct run *r, uint32_t index, const struct model_op *op, struct bytes reply, bool took) {
    bool wrote = model_takes_away(op->kind) ? reply.data[1] != '0' : true;
    if (reply.data[0] == '-' && took && !was_lost(reply) && !excuse(EXCUSE_MISCONF_WROTE, was_in_doubt(reply)))
        run_fail(r, index, "%s was refused and took a dot", MODEL_COMMANDS[op->kind]);
    if (reply.data[0] != '-' && wrote && !took) run_fail(r, index, "%s was done and took no dot", MODEL_COMMANDS[op->kind]);
}

/* Puts the words of the command into argv, in the order that the command wants. Returns their number. */
static int model_words(const struct model_op *op, const char *key, const char *field, const char *value, const char *argv[4]) {
    bool first = op->kind == MODEL_ZADD || op->kind == MODEL_ZINCR; /* the number comes before the name */
    bool named = op->kind >= MODEL_SADD, valued = op->kind != MODEL_SADD && !model_takes_away(op->kind);
    int argc = 2;
    argv[0] = MODEL_COMMANDS[op->kind];
    argv[1] = key;
    if (valued && first) argv[argc++] = value;
    if (named) argv[argc++] = field;
    if (valued && !first) argv[argc++] = value;
    return argc;
}

static void model_write(struct run *r, uint32_t index) {
    struct rng *rng = world_rng(r->world);
    struct node *node = world_node(r->world, index);
    struct model_op op = {.key = (uint32_t)rng_below(rng, (uint64_t)r->swarm.keys)};
    op.kind = pick_kind(r, op.key);
    char key[16], field[16], value[24];
    const char *argv[4];
    name_key(key, sizeof key, 'm', op.key);
    if (op.kind >= MODEL_SADD) op.field = (uint32_t)rng_below(rng, MODEL_FIELDS);
    name_key(field, sizeof field, 'f', op.field);
    if (op.kind != MODEL_SADD && op.kind != MODEL_SREM) op.value = (int64_t)rng_below(rng, 2001) - 1000;
    snprintf(value, sizeof value, "%lld", (long long)op.value);
    int argc = model_words(&op, key, field, value, argv);

    struct model_seen seen[ORIGINS_MAX];
    op.shard = node_shard_of(node, bytes_str(key));
    uint64_t hash = key_of(r, index, key);
    struct bytes reply = client_may_await(r, index, argc, argv);
    const struct mutation *wrote = client_wrote(r, hash);
    judge_dot(r, index, &op, reply, wrote);
    if (!wrote) return;
    r->counts.in_doubt += was_in_doubt(reply);
    r->counts.unanswered += was_lost(reply);
    op.timestamp = wrote->timestamp;
    op.outdated = wrote->is_outdated;
    if (!was_lost(reply) && (int64_t)(op.timestamp >> 16) < node_now(node).wall_ms) run_fail(r, index, "%s has a timestamp from the past", argv[0]);
    record_op(r, node, op, 0, wrote->counter, seen, vector_of(node, op.shard, seen));
}

/* The keys of the model that the node shows, as bits. */
static uint32_t shown_keys(struct run *r, uint32_t index) {
    uint32_t shown = 0;
    char key[16];
    r->checking = true;
    for (uint32_t i = 0; i < r->swarm.keys; i++) {
        name_key(key, sizeof key, 'm', i);
        bool is_evicted = world_node(r->world, index) && client_lacks(r, index, key);
        shown |= (uint32_t)(client_ask(r, index, 2, (const char *[]){"EXISTS", key}).data[1] == '1' || is_evicted) << i;
    }
    r->checking = false;
    return shown;
}

static bool is_in(const struct node *node, uint32_t key, uint32_t shard) {
    char name[16];
    name_key(name, sizeof name, 'm', key);
    return node_shard_of(node, bytes_str(name)) == shard;
}

/* What a shard had when it was flushed. */
struct flushed {
    uint64_t before, one_by_one;
    uint32_t count;
    struct model_seen *seen;
};

/* Tells the model which of its keys were deleted: all that the node had seen, also if they were gone already. That is one write. FLUSHALL then
 * writes the node's own settings again, such as libraries. But where the shard had keys of
 * other databases, FLUSHDB deletes only the keys that are there, and of its own database. So does any flush beside an unfinished copy. */
static void record_flush(struct run *r, struct node *node, uint32_t shard, const struct flushed *f, uint32_t shown) {
    struct model_op op = {.kind = MODEL_DEL, .key = MODEL_KEYS, .shard = shard};
    uint64_t after = shard_own(node->shards[shard]);
    if (shard_paths(node->shards[shard])->databases_deleted == f->one_by_one) {
        if (after > f->before) revocations_flushed(r, node, shard);
        if (after > f->before) tags_flushed(r, node, shard);
        record_op(r, node, op, f->before, after > f->before ? f->before + 1 : after, f->seen, f->count);
        return;
    }
    for (op.key = 0; op.key < MODEL_KEYS; op.key++)
        if (shown >> op.key & 1 && is_in(node, op.key, shard)) record_op(r, node, op, f->before, after, f->seen, f->count);
}

static void flush(struct run *r, uint32_t index, const char *command, uint32_t shown) {
    struct node *node = world_node(r->world, index);
    struct model_seen seen[ORIGINS_MAX];
    struct flushed *at = mem_zero(node->shard_count, sizeof *at);
    for (uint32_t s = 0; s < node->shard_count; s++) {
        at[s].count = vector_of(node, s, seen);
        at[s].before = shard_own(node->shards[s]);
        at[s].one_by_one = shard_paths(node->shards[s])->databases_deleted;
        at[s].seen = mem_alloc((at[s].count + 1) * sizeof *seen);
        memcpy(at[s].seen, seen, at[s].count * sizeof *seen);
    }
    client_ask(r, index, 1, &command);
    for (uint32_t number = r->attempt + 1; number <= journal_count(); number++) { /* it may first shorten the expiry of an unfinished copy */
        const struct mutation *m = journal_at(number);
        at[m->shard].before += m->node == index && m->key && !m->deletes && m->counter == at[m->shard].before + 1;
    }
    lifetimes_end(r);
    for (uint32_t s = 0; s < node->shard_count; s++) {
        record_flush(r, node, s, &at[s], shown);
        mem_free(at[s].seen);
    }
    mem_free(at);
    r->counts.flushes++;
}

static void flush_some(struct run *r, uint32_t index) {
    /* FLUSHALL would end all histories of decided keys, so verdicts.c sends it last. */
    bool one = r->swarm.voters || (r->swarm.databases && rng_percent(world_rng(r->world), 50));
    uint32_t shown = one || r->swarm.large ? shown_keys(r, index) : 0;
    if (!world_node(r->world, index)) return;
    apps_flush_begins(r, index);
    flush(r, index, one ? "FLUSHDB" : "FLUSHALL", shown);
    if (client_wrote(r, 0)) journal_note_flush(world_process(r->world, index), !one);
    apps_flush_ends(r);
}

void flush_database(struct run *r, uint32_t index, unsigned database) {
    if (!select_database(r, index, database)) return;
    flush(r, index, "FLUSHDB", 0);
    select_database(r, index, 0);
}

/* ---------------------------------------------------------- everything else */

/* Commands that the model does not know. Single capital letters are replaced: K by a key, L by the key of a list, H by that of a
 * HyperLogLog, X by that of a stream, I by an id that may be taken, V by a value, M by one of many members, N by a number, S by some seconds.
 *
 *   IF       the reply nil or 0 says that nothing was written
 *   COPIES   the second key must then show what the first one showed
 *   TIMED    sets or removes an expiry */
enum { IF = 1, COPIES = 2, TIMED = 4 };
static const struct other {
    int flags;
    const char *words[7];
} OTHERS[] = {
    {TIMED, {"SET", "K", "V", "PX", "N"}}, {TIMED, {"SETEX", "K", "S", "V"}}, {IF, {"SET", "K", "V", "NX"}},
    {IF, {"SET", "K", "V", "XX", "GET"}}, {0, {"SET", "K", "V", "KEEPTTL"}}, {0, {"GETSET", "K", "V"}}, {IF, {"GETDEL", "K"}},
    {0, {"APPEND", "K", "V"}}, {0, {"MSET", "K", "V", "K", "V"}}, {IF, {"MSETNX", "K", "V", "K", "V"}}, {0, {"INCR", "K"}},
    {0, {"DECRBY", "K", "N"}}, {0, {"INCRBYFLOAT", "K", "0.1"}}, {IF | TIMED, {"EXPIRE", "K", "S"}},
    {IF | TIMED, {"PEXPIRE", "K", "N", "GT"}}, {IF | TIMED, {"EXPIRE", "K", "1000000"}}, {IF | TIMED, {"PERSIST", "K"}},
    {0, {"DEL", "K", "K"}}, {0, {"SADD", "K", "V", "V"}}, {IF, {"SREM", "K", "V"}}, {0, {"HSET", "K", "V", "V"}},
    {0, {"HINCRBYFLOAT", "K", "V", "1.5"}}, {IF, {"HDEL", "K", "V", "V"}}, {IF, {"HSETNX", "K", "V", "V"}}, {IF, {"SPOP", "K"}},
    {IF, {"SMOVE", "K", "K", "V"}}, {0, {"SUNIONSTORE", "K", "K", "K"}}, {0, {"SINTERSTORE", "K", "K", "K"}},
    {0, {"SDIFFSTORE", "K", "K", "K"}}, {COPIES, {"RENAME", "K", "K"}}, {IF | COPIES, {"COPY", "K", "K", "REPLACE"}},
    {0, {"SETRANGE", "K", "3", "V"}}, {TIMED, {"GETEX", "K", "PX", "N"}}, {IF | COPIES, {"RENAMENX", "K", "K"}},
    /* The last SORTED_FORMS use sorted sets: */
    {0, {"ZADD", "K", "N", "V"}}, {0, {"ZADD", "K", "0.1", "V", "inf", "V"}}, {0, {"ZADD", "K", "CH", "GT", "N", "V"}},
    {IF, {"ZADD", "K", "NX", "INCR", "1.5", "V"}}, {0, {"ZINCRBY", "K", "0.1", "V"}}, {0, {"ZINCRBY", "K", "-inf", "V"}},
    {IF, {"ZREM", "K", "V", "V"}}, {IF, {"ZPOPMIN", "K"}}, {IF, {"ZPOPMAX", "K", "2"}}, {IF, {"ZMPOP", "2", "K", "K", "MIN"}},
    {0, {"ZRANGESTORE", "K", "K", "1", "3"}}, {0, {"ZUNIONSTORE", "K", "2", "K", "K"}}, {0, {"ZINTERSTORE", "K", "2", "K", "K"}},
    {0, {"ZDIFFSTORE", "K", "2", "K", "K"}}, {IF, {"ZREMRANGEBYSCORE", "K", "-inf", "N"}}, {IF, {"ZREMRANGEBYRANK", "K", "0", "1"}},
    {IF, {"ZREMRANGEBYLEX", "K", "[v2", "(v4"}}, {IF | COPIES, {"COPY", "K", "K", "REPLACE"}}, {COPIES, {"RENAME", "K", "K"}},
};
#define OTHER_FORMS (sizeof OTHERS / sizeof *OTHERS)
#define SORTED_FORMS 19u

static const struct other SKETCHES[] = {
    {IF, {"PFADD", "H", "M"}}, {IF, {"PFADD", "H", "M", "M", "M", "M"}}, {IF, {"PFADD", "H", "M", "M", "M", "M"}}, {0, {"PFMERGE", "H", "H"}},
    {IF, {"GETDEL", "H"}}, {IF | COPIES, {"COPY", "H", "H", "REPLACE"}}, {COPIES, {"RENAME", "H", "H"}}, {IF, {"PFADD", "H"}},
};

static const struct other *pick_sketch(struct run *r) {
    return &SKETCHES[rng_below(world_rng(r->world), sizeof SKETCHES / sizeof *SKETCHES)];
}

static const struct other STREAMS[] = {
    {0, {"XADD", "X", "*", "V", "V"}}, {0, {"XADD", "X", "*", "V", "V"}}, {0, {"XADD", "X", "MAXLEN", "5", "*", "V", "V"}}, {0, {"XADD", "X", "I", "V", "V"}},
    {IF, {"XDEL", "X", "I", "I", "I"}}, {IF, {"XTRIM", "X", "MAXLEN", "3"}}, {IF, {"XTRIM", "X", "MINID", "I"}}, {IF | COPIES, {"COPY", "X", "X", "REPLACE"}},
    {COPIES, {"RENAME", "X", "X"}}, {0, {"XSETID", "X", "I"}}, {0, {"DEL", "X"}},
    {0, {"XGROUP", "CREATE", "X", "g1", "0", "MKSTREAM"}}, {0, {"XGROUP", "CREATE", "X", "g2", "$"}}, {0, {"XGROUP", "SETID", "X", "g1", "I"}},
    {IF, {"XGROUP", "DESTROY", "X", "g2"}}, {0, {"XGROUP", "DELCONSUMER", "X", "g1", "V"}}, {0, {"XREADGROUP", "GROUP", "g1", "V", "STREAMS", "X", ">"}},
    {0, {"XREADGROUP", "GROUP", "g2", "V", "STREAMS", "X", ">"}}, {0, {"XREADGROUP", "GROUP", "g1", "V", "STREAMS", "X", ">"}},
    {0, {"XREADGROUP", "GROUP", "g1", "V", "STREAMS", "X", "0"}}, {IF, {"XACK", "X", "g1", "I", "I", "I"}}, {0, {"XCLAIM", "X", "g1", "V", "0", "I", "FORCE"}},
    {0, {"XAUTOCLAIM", "X", "g1", "V", "0", "0"}},
};

static const struct other *pick_stream(struct run *r) { return &STREAMS[rng_below(world_rng(r->world), sizeof STREAMS / sizeof *STREAMS)]; }

static const struct other LISTS[] = {
    {0, {"RPUSH", "L", "V"}}, {0, {"LPUSH", "L", "V"}}, {0, {"RPUSH", "L", "V", "V", "V"}}, {0, {"LPUSH", "L", "V", "V", "V"}},
    {0, {"RPUSH", "L", "V", "V", "V", "V", "V"}}, {IF, {"RPUSHX", "L", "V", "V"}}, {IF, {"LPOP", "L"}}, {IF, {"RPOP", "L"}}, {IF, {"LPOP", "L", "3"}},
    {IF, {"LMPOP", "2", "L", "L", "LEFT", "COUNT", "2"}}, {IF, {"LMOVE", "L", "L", "LEFT", "RIGHT"}}, {IF, {"RPOPLPUSH", "L", "L"}},
    {IF, {"LINSERT", "L", "BEFORE", "V", "V"}}, {IF, {"LINSERT", "L", "AFTER", "V", "V"}}, {0, {"LSET", "L", "0", "V"}}, {0, {"LSET", "L", "-2", "V"}},
    {IF, {"LREM", "L", "1", "V"}}, {IF, {"LREM", "L", "-2", "V"}}, {0, {"LTRIM", "L", "0", "30"}}, {0, {"LTRIM", "L", "1", "-2"}},
    {COPIES, {"RENAME", "L", "L"}}, {IF | COPIES, {"COPY", "L", "L", "REPLACE"}}, {0, {"DEL", "L"}}, {0, {"SET", "L", "V"}}, {0, {"RPUSH", "K", "V", "V"}},
};

static const struct other *pick_other(struct run *r) {
    struct rng *rng = world_rng(r->world);
    bool timed = rng_percent(rng, (unsigned)r->swarm.expiries);
    const struct other *form;
    if (!timed && r->swarm.lists && rng_percent(rng, (unsigned)r->swarm.lists)) return &LISTS[rng_below(rng, sizeof LISTS / sizeof *LISTS)];
    do form = &OTHERS[rng_below(rng, r->swarm.zsets ? OTHER_FORMS : OTHER_FORMS - SORTED_FORMS)];
    while (!!(form->flags & TIMED) != timed);
    return form;
}

static int fill_in(struct rng *rng, const struct other *form, char texts[7][32], const char *argv[7]) {
    int argc = 0;
    for (; argc < 7 && form->words[argc]; argc++) {
        char *text = texts[argc], word = form->words[argc][1] ? 0 : form->words[argc][0];
        argv[argc] = word >= 'A' ? text : form->words[argc];
        if (word == 'K') name_key(text, 32, 'u', rng_below(rng, OTHER_KEYS));
        if (word == 'H') name_key(text, 32, 'p', rng_below(rng, SKETCH_KEYS));
        if (word == 'X') name_key(text, 32, 'x', rng_below(rng, STREAM_KEYS));
        if (word == 'I') snprintf(text, 32, "%u-1", 1 + (unsigned)rng_below(rng, 20));
        if (word == 'M') name_key(text, 32, 'm', rng_below(rng, SKETCH_MEMBERS));
        if (word == 'L') name_key(text, 32, 'l', rng_below(rng, LIST_KEYS));
        if (word == 'V') name_key(text, 32, 'v', rng_below(rng, OTHER_VALUES));
        if (word == 'N') snprintf(text, 32, "%u", 1 + (unsigned)rng_below(rng, 20000));
        if (word == 'S') snprintf(text, 32, "%u", 1 + (unsigned)rng_below(rng, 60));
    }
    return argc;
}

int words_of_any_command(struct rng *rng, char texts[7][32], const char *argv[7]) {
#define TABLE(forms) {forms, sizeof forms / sizeof *forms}
    static const struct {
        const struct other *forms;
        size_t count;
    } tables[] = {TABLE(OTHERS), TABLE(OTHERS), TABLE(OTHERS), TABLE(LISTS), TABLE(STREAMS), TABLE(SKETCHES)};
#undef TABLE
    size_t table = rng_below(rng, sizeof tables / sizeof *tables);
    return fill_in(rng, &tables[table].forms[rng_below(rng, tables[table].count)], texts, argv);
}

/* A node with a limit also tidies up other keys while it makes room for a command. */
static bool has_written(struct run *r, uint32_t index, int argc, const char *const *argv) {
    for (int i = 1; i < argc; i++)
        if (client_wrote(r, swarm_limit(&r->swarm, index) ? key_of(r, index, argv[i]) : 0)) return true;
    return false;
}

static void other_write(struct run *r, uint32_t index, const struct other *form) {
    char texts[7][32];
    const char *argv[7];
    int argc = fill_in(world_rng(r->world), form, texts, argv);
    bool copies = form->flags & COPIES;
    uint64_t from = copies ? dump_key(r, index, argv[1]) : 0;
    struct bytes reply = (copies ? client_ask : client_may_await)(r, index, argc, argv);
    bool nothing = reply.data[0] == ':' ? reply.data[1] == '0' : reply.data[0] == '$' ? reply.data[1] == '-' : reply.data[0] == '*' && reply.data[1] <= '0';
    bool refused = reply.data[0] == '-' || (form->flags & IF && nothing);
    r->counts.unmodelled++;
    r->counts.refused += refused;
    if (refused && !was_lost(reply) && has_written(r, index, argc, argv) && !excuse(EXCUSE_MISCONF_WROTE, was_in_doubt(reply)))
        run_fail(r, index, "%s %s was refused and wrote", argv[0], argv[1]);
    if (refused || !copies) return;
    r->counts.copies++;
    if (dump_key(r, index, argv[2]) != from && world_node(r->world, index)) run_fail(r, index, "%s %s %s did not copy", argv[0], argv[1], argv[2]);
}

/* Adds or removes many elements of a large collection. With so many, repair has to cut its cells (lattice/shard.h) into finer parts. */
static void add_to_large(struct run *r, uint32_t index) {
    struct rng *rng = world_rng(r->world);
    char key[16], fields[BIG_AT_ONCE][16];
    const char *argv[2 + 2 * BIG_AT_ONCE] = {NULL, key};
    uint64_t number = rng_below(rng, r->swarm.zsets ? BIG_KEYS + 1 : BIG_KEYS);
    bool removes = rng_percent(rng, 20);
    static const char *const commands[BIG_KEYS + 1][2] = {{"SADD", "SREM"}, {"HSET", "HDEL"}, {"ZADD", "ZREM"}};
    int argc = 2;
    name_key(key, sizeof key, 'b', number);
    argv[0] = commands[number][removes];
    uint64_t first = rng_below(rng, BIG_FIELDS);
    for (int i = 0; i < BIG_AT_ONCE; i++) {
        name_key(fields[i], sizeof fields[i], 'f', first + (uint64_t)i);
        if (number == 2 && !removes) argv[argc++] = i % 2 ? "1" : "2.5";
        argv[argc++] = fields[i];
        if (number == 1 && !removes) argv[argc++] = "1";
    }
    client_ask(r, index, argc, argv);
    r->counts.bulk++;
}

/* Adds many items to a list, or removes some. */
static void add_to_large_list(struct run *r, uint32_t index) {
    struct rng *rng = world_rng(r->world);
    char items[BIG_AT_ONCE][16];
    const char *argv[2 + BIG_AT_ONCE] = {rng_percent(rng, 50) ? "RPUSH" : "LPUSH", "blist"};
    for (int i = 0; i < BIG_AT_ONCE; i++) {
        name_key(items[i], sizeof items[i], 'i', rng_below(rng, BIG_FIELDS));
        argv[2 + i] = items[i];
    }
    if (rng_percent(rng, 30)) client_ask(r, index, 3, (const char *[]){"LPOP", "blist", "50"});
    else if (rng_percent(rng, 10)) client_ask(r, index, 4, (const char *[]){"LTRIM", "blist", "10", "2000"});
    else client_ask(r, index, 2 + BIG_AT_ONCE, argv);
    r->counts.bulk++;
}

/* ---------------------------------------------------------------- operators */

static void leave(struct run *r) {
    struct rng *rng = world_rng(r->world);
    uint32_t index = (uint32_t)rng_below(rng, world_node_count(r->world));
    if (!world_node(r->world, index) || world_stands_still(r->world, index)) return;
    world_gives_up(r->world, index);
    if (was_lost(client_ask(r, index, 2, (const char *[]){"ANNEAL", "LEAVE"}))) return;
    world_run(r->world, world_now_us(r->world) + (int64_t)rng_below(rng, 100000));
    world_stop(r->world, index, 1000 + (int64_t)rng_below(rng, 10000000));
    r->counts.leaves++;
}

static void forget(struct run *r) {
    struct rng *rng = world_rng(r->world);
    uint32_t index = (uint32_t)rng_below(rng, world_node_count(r->world));
    char id[20];
    snprintf(id, sizeof id, "%016x", 1 + (unsigned)rng_below(rng, world_node_count(r->world)));
    if (!world_node(r->world, index) || world_stands_still(r->world, index)) return;
    /* FINAL spares the first node: two sides that have given each other up for good no longer dial each other. */
    bool is_final = strtoul(id, NULL, 16) != 1 && world_now_us(r->world) % 2;
    struct bytes reply = client_ask(r, index, is_final ? 4 : 3, (const char *[]){"ANNEAL", "FORGET", id, "FINAL"});
    if (reply.data[0] != '+') return;
    r->counts.forgotten++;
}

static void operator_acts(struct run *r) {
    struct rng *rng = world_rng(r->world);
    int64_t leaves = r->swarm.leaves, all = leaves + r->swarm.forgets, now = world_now_us(r->world);
    if (!all || now < r->next_operator_us) return;
    if (r->next_operator_us && (int64_t)rng_below(rng, (uint64_t)all) < leaves)
        leave(r);
    else if (r->next_operator_us)
        forget(r);
    r->next_operator_us = now + (int64_t)rng_below(rng, (uint64_t)(2 * 60000000 / all));
}

void client_acts(struct run *r) {
    const struct swarm *s = &r->swarm;
    struct rng *rng = world_rng(r->world);
    operator_acts(r);
    apps_tick(r);
    clients_retry(r);
    uint32_t index = (uint32_t)rng_below(rng, world_node_count(r->world));
    if (!world_node(r->world, index) || world_stands_still(r->world, index)) return;
    /* A node removes void values and mends expiries when a client uses a shard. Let it do so now, since the checks below look at what a command writes. */
    if (s->revokes || rng_percent(rng, 6)) client_expires(r, index);
    client_touches(r, index);
    if (!world_node(r->world, index)) return;
    if (rng_percent(rng, 2)) check_state(r, index);
    if (s->users) users_tick(r, index);
    if (!world_node(r->world, index)) return;
    if (s->users && rng_percent(rng, (unsigned)s->users)) users_act(r, index);
    else if (s->editions && rng_percent(rng, (unsigned)s->editions)) large_renames_act(r, index);
    else if (s->pages && rng_percent(rng, (unsigned)s->pages)) full_acts(r, index);
    else if (s->apps && rng_percent(rng, (unsigned)s->apps)) apps_act(r, index);
    else if (s->patches && rng_percent(rng, (unsigned)s->patches)) long_strings_act(r, index);
    else if (s->orders && rng_percent(rng, (unsigned)s->orders)) field_orders_act(r, index);
    else if (s->lives && rng_percent(rng, (unsigned)s->lives)) lifetime_acts(r, index);
    else if (s->revokes && rng_percent(rng, (unsigned)s->revokes)) revocations_act(r, index);
    else if (s->tags && rng_percent(rng, (unsigned)s->tags)) tags_act(r, index);
    else if (s->transactions && rng_percent(rng, (unsigned)s->transactions)) transaction_acts(r, index);
    else if (s->jobs && rng_percent(rng, (unsigned)s->jobs)) jobs_act(r, index);
    else if (s->caches && rng_percent(rng, (unsigned)s->caches)) cache_acts(r, index);
    else if (s->posts && rng_percent(rng, (unsigned)s->posts)) posts_act(r, index);
    else if (s->databases && rng_percent(rng, (unsigned)s->databases)) databases_act(r, index);
    else if (s->travels && rng_percent(rng, (unsigned)s->travels)) traveller_acts(r, index);
    else if ((int64_t)rng_below(rng, 1000) < s->flushes) flush_some(r, index);
    else if (rng_percent(rng, (unsigned)s->waits)) (s->lists || s->jobs) && rng_percent(rng, 50) ? client_pop(r, index) : client_wait(r, index);
    else if (rng_percent(rng, (unsigned)s->big)) s->lists && rng_percent(rng, 30) ? add_to_large_list(r, index) : add_to_large(r, index);
    else if (s->streams && rng_percent(rng, (unsigned)s->streams)) other_write(r, index, pick_stream(r));
    else if (s->sketches && rng_percent(rng, (unsigned)s->sketches)) other_write(r, index, pick_sketch(r));
    else if (rng_percent(rng, (unsigned)s->others)) other_write(r, index, pick_other(r));
    else if (rng_percent(rng, 25)) check_key(r, index, (uint32_t)rng_below(rng, (uint64_t)s->keys));
    else model_write(r, index);
}
