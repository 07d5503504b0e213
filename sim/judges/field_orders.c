/* Hashes that programs read by position: order:0, order:1 ... All writers give the fields in the order of the alphabet.
 *
 * The promise: every node lists them in that order, unless it still lacks one of the earlier fields.
 *
 * Clients always write all fields of a **bucket**, and may delete it or let it expire. A **record** is made once. Clients then change
 * single fields of it, and add a field when all nodes have the one before. */
#include <stdio.h>

#include "sim/judges/run.h"

#define BUCKETS 2U
#define OPEN_RECORDS 2U
#define FIRST_FIELDS 4U
#define FIELDS_MAX 10U
#define RECORD_WRITES 25U
#define VALUE_BYTES_MAX 64U /* up to which Redis keeps the order */
#define CONSTANT 'b'        /* a record without this field was removed, and a concurrent write has begun it anew */

struct record_story {
    uint32_t number, fields, writes;
    struct replica_id adder; /* with `counter`: the write that added the last field */
    uint64_t counter;
};

struct field_orders {
    uint32_t records;
    uint32_t doubted;     /* records with lower numbers were there when a node last came back with only some of its writes */
    uint64_t rolled_back; /* such starts so far */
    struct record_story open[OPEN_RECORDS];
};

struct listing {
    char key[24];
    char fields[FIELDS_MAX + 1];
};

static uint32_t doubted_records(struct run *r) {
    struct field_orders *all = r->field_orders;
    if (all->rolled_back != r->counts.rolled_back && (r->swarm.disks || r->swarm.stores)) all->doubted = BUCKETS + all->records;
    all->rolled_back = r->counts.rolled_back;
    return all->doubted;
}

/* False: the node does not say. */
static bool read_fields(struct run *r, uint32_t index, uint32_t number, struct listing *out) {
    char name[8];
    bool is_sorted = true;
    unsigned letters = 0;
    *out = (struct listing){0};
    (void)snprintf(out->key, sizeof out->key, "order:%u", number);
    struct bytes reply = client_may_await(r, index, 2, (const char *[]){"HKEYS", out->key});
    if (reply.data[0] != '*' || !world_node(r->world, index)) return false;
    for (size_t i = 0; i < FIELDS_MAX && next_text(&reply, name, sizeof name); i++) {
        out->fields[i] = *name;
        is_sorted &= !i || out->fields[i - 1] < *name;
        letters |= 1U << (*name - 'a');
    }
    bool has_gaps = letters & (letters + 1);
    if (number >= BUCKETS && (has_gaps || !strchr(out->fields, CONSTANT))) return true;
    if (!is_sorted && !excuse(EXCUSE_FIELD_ORDER_AFTER_LOSS, number >= BUCKETS && number < doubted_records(r)))
        run_fail(r, index, "%s lists its fields as %s", out->key, out->fields);
    r->counts.field_orders += strlen(out->fields) > 1;
    return !r->failed;
}

static const char *any_value(struct run *r, char out[VALUE_BYTES_MAX + 1]) {
    size_t len = 1 + rng_below(world_rng(r->world), rng_percent(world_rng(r->world), 50) ? 8 : VALUE_BYTES_MAX);
    memset(out, '7', len);
    out[len] = 0;
    return out;
}

static void write_first_fields(struct run *r, uint32_t index, const char *key) {
    char text[VALUE_BYTES_MAX + 1];
    const char *value = any_value(r, text);
    client_ask(r, index, 2 + 2 * FIRST_FIELDS, (const char *[]){"HSET", key, "a", value, "b", value, "c", "0", "d", value});
}

static void change_bucket(struct run *r, uint32_t index, const char *key) {
    uint64_t what = rng_below(world_rng(r->world), 20);
    if (what == 0)
        client_ask(r, index, 2, (const char *[]){"DEL", key});
    else if (what < 3)
        client_ask(r, index, 3, (const char *[]){"PEXPIRE", key, what == 1 ? "300" : "5000"});
    else
        write_first_fields(r, index, key);
}

/* Every fourth field is a counter. */
static void write_field(struct run *r, uint32_t index, const char *key, char name) {
    char text[VALUE_BYTES_MAX + 1];
    bool counts = (name - 'c') % 4 == 0;
    client_ask(r, index, 4, (const char *[]){counts ? "HINCRBY" : "HSET", key, (char[]){name, 0}, counts ? "1" : any_value(r, text)});
}

static bool all_have_last_field(struct run *r, const struct record_story *s, const char *key) {
    for (uint32_t i = 0; i < world_node_count(r->world); i++) {
        const struct node *node = world_node(r->world, i);
        if (node && applied_of(node, node_shard_of(node, bytes_str(key)), s->adder) < s->counter) return false;
    }
    return true;
}

static void change_record(struct run *r, uint32_t index, struct record_story *s, const struct listing *shown) {
    const struct node *node = world_node(r->world, index);
    const struct shard *shard = node->shards[node_shard_of(node, bytes_str(shown->key))];
    struct rng *rng = world_rng(r->world);
    size_t count = strlen(shown->fields);
    s->writes++;
    if (!s->fields) {
        s->fields = FIRST_FIELDS;
        write_first_fields(r, index, shown->key);
    } else if (count == s->fields && count < FIELDS_MAX && rng_percent(rng, 30) && all_have_last_field(r, s, shown->key)) {
        write_field(r, index, shown->key, (char)('a' + s->fields++));
    } else {
        char name = shown->fields[count ? rng_below(rng, count) : 0];
        if (name && name != CONSTANT) write_field(r, index, shown->key, name);
        return;
    }
    s->adder = self_of(node);
    s->counter = shard_own(shard);
}

void field_orders_act(struct run *r, uint32_t index) {
    struct listing shown;
    if (!r->field_orders) r->field_orders = mem_zero(1, sizeof *r->field_orders);
    struct field_orders *all = r->field_orders;
    uint32_t pick = (uint32_t)rng_below(world_rng(r->world), BUCKETS + 2 * OPEN_RECORDS);
    struct record_story *s = pick < BUCKETS ? NULL : &all->open[pick % OPEN_RECORDS];
    doubted_records(r); /* before a new record begins */
    if (s && (!s->number || s->writes == RECORD_WRITES)) *s = (struct record_story){.number = BUCKETS + all->records++};
    if (!read_fields(r, index, s ? s->number : pick, &shown)) return;
    if (s)
        change_record(r, index, s, &shown);
    else
        change_bucket(r, index, shown.key);
}

void field_orders_check(struct run *r, uint32_t index) {
    struct listing shown;
    for (uint32_t i = 0; r->field_orders && i < BUCKETS + r->field_orders->records && !r->failed; i++) read_fields(r, index, i, &shown);
}
