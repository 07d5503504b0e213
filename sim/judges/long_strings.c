/* Long strings that clients change in parts: a0, a1 ... Each has a node that writes it most, and other nodes interfere.
 *
 * The promise: a change of a part is a write of the whole string. So a node only ever shows, byte for byte, what some write has left on the
 * writer's node. And it shows the last one, if that node had seen all others. */
#include <stdio.h>

#include "sim/judges/far_values.h"
#include "sim/judges/story.h"

#define KEYS 4U
#define WRITES_MAX 2048U
#define FIRST_BYTES 1100U
#define FIRST_BYTES_PADDED 4200U /* with --pads: large enough to be a ghost between regions */
#define GROWTH_BYTES 500U

struct long_write {
    uint64_t hash;
    struct replica_id by;
    uint64_t counter;
    bool saw_all;
};

struct long_strings {
    struct long_key {
        char name[8];
        uint32_t count;
        struct long_write writes[WRITES_MAX];
        struct model_seen seen[ORIGINS_MAX]; /* by the last writer */
        uint32_t seen_count;
    } keys[KEYS];
};

struct text {
    uint8_t data[FIRST_BYTES_PADDED + 2 * GROWTH_BYTES];
    size_t len; /* 0: the key is absent */
};

static uint64_t hash_of(const struct text *text) { return hash_content(bytes_of(text->data, text->len), 0); }

static bool is_at(const struct node *node, const struct long_key *key, const struct long_write *write) {
    return applied_of(node, node_shard_of(node, bytes_str(key->name)), write->by) >= write->counter;
}

/* The last write has not replaced values that a flush or an eviction had taken from its node. They show until that arrives. */
static bool awaits_removal(struct run *r, uint32_t index, const struct long_key *key) {
    for (const struct model_seen *s = key->seen; s < key->seen + key->seen_count; s++)
        if (!is_at(world_node(r->world, index), key, &(struct long_write){.by = {s->node, s->incarnation}, .counter = s->counter}))
            return !r->is_over && key_removed(r, index, key->name);
    return false;
}

static void judge(struct run *r, uint32_t index, const struct long_key *key, const struct text *shown) {
    uint64_t hash = hash_of(shown);
    uint32_t at = key->count;
    while (at && key->writes[at - 1].hash != hash) at--;
    if (!at && shown->len) run_fail(r, index, "%s has %zu bytes that no write has left", key->name, shown->len);
    r->counts.long_read += shown->len > 0;
    if (!key->count) return;
    const struct long_write *last = &key->writes[key->count - 1];
    bool may_be_gone = !shown->len && key_may_be_absent(r, index, key->name);
    if (!last->saw_all || !is_at(world_node(r->world, index), key, last)) return;
    for (uint32_t i = 0; i < key->count; i++)
        if (!is_at(world_node(r->world, index), key, &key->writes[i])) return;
    if (hash != last->hash && !shown->len && far_value_was_lost(r, index, key->name)) return;
    if (hash != last->hash && !may_be_gone && !awaits_removal(r, index, key))
        run_fail(r, index, "%s is not what its last write has left", key->name);
    r->counts.long_last += !may_be_gone;
}

/* False: the node does not say. */
static bool read_text(struct run *r, uint32_t index, const struct long_key *key, struct text *out) {
    struct bytes reply = client_may_await(r, index, 2, (const char *[]){"GET", key->name});
    if (reply.data[0] != '$' || !world_node(r->world, index) || client_lacks(r, index, key->name)) return false;
    const uint8_t *value = (const uint8_t *)memchr(reply.data, '\n', reply.len) + 1;
    out->len = reply.data[1] == '-' ? 0 : reply.len - (size_t)(value - reply.data) - 2;
    if (out->len > sizeof out->data) run_fail(r, index, "%s is longer than any client has made it", key->name);
    if (r->failed) return false;
    memcpy(out->data, value, out->len);
    judge(r, index, key, out);
    return true;
}

static void put(struct text *text, size_t at, struct bytes part) {
    if (at > text->len) memset(text->data + text->len, 0, at - text->len);
    memcpy(text->data + at, part.data, part.len);
    if (at + part.len > text->len) text->len = at + part.len;
}

/* Eviction may delete the key to make room for this very command. */
static void send_change(struct run *r, uint32_t index, int argc, const char *const *argv, struct text *text) {
    client_ask(r, index, argc, argv);
    if (client_evicted(r, key_of(r, index, argv[1]))) text->len = 0;
}

static uint8_t byte_at(const struct text *text, size_t at) { return at < text->len ? text->data[at] : 0; }

/* Sends a command, and changes `text` as Redis would. */
static void change(struct run *r, uint32_t index, const char *name, struct text *text) {
    struct rng *rng = world_rng(r->world);
    uint64_t what = rng_below(rng, 100);
    size_t at = rng_below(rng, text->len + 20);
    size_t first_bytes = r->swarm.pads ? FIRST_BYTES_PADDED : FIRST_BYTES;
    char part[FIRST_BYTES_PADDED + 1], offset[24];
    (void)snprintf(part, sizeof part, "%u", (unsigned)rng_below(rng, 256));
    if (!text->len || text->len > first_bytes + GROWTH_BYTES || what < 4) {
        memset(part + strlen(part), 'x', first_bytes - strlen(part));
        part[first_bytes] = 0;
        text->len = 0;
        put(text, 0, bytes_str(part));
        client_ask(r, index, 3, (const char *[]){"SET", name, part});
    } else if (what < 8) {
        text->len = 0;
        client_ask(r, index, 2, (const char *[]){"DEL", name});
    } else if (what < 40) {
        send_change(r, index, 3, (const char *[]){"APPEND", name, part}, text);
        put(text, text->len, bytes_str(part));
    } else if (what < 65) {
        (void)snprintf(offset, sizeof offset, "%zu", at);
        send_change(r, index, 4, (const char *[]){"SETRANGE", name, offset, part}, text);
        put(text, at, bytes_str(part));
    } else if (what < 85) {
        bool bit = !(byte_at(text, at) & 1);
        (void)snprintf(offset, sizeof offset, "%zu", 8 * at + 7);
        send_change(r, index, 4, (const char *[]){"SETBIT", name, offset, bit ? "1" : "0"}, text);
        put(text, at, bytes_of(&(uint8_t){(uint8_t)((byte_at(text, at) & ~1) | bit)}, 1));
    } else {
        at %= text->len;
        (void)snprintf(offset, sizeof offset, "#%zu", at);
        send_change(r, index, 6, (const char *[]){"BITFIELD", name, "INCRBY", "u8", offset, "7"}, text);
        put(text, at, bytes_of(&(uint8_t){(uint8_t)(byte_at(text, at) + 7)}, 1));
    }
}

static void write_key(struct run *r, uint32_t index, struct long_key *key, struct text *text) {
    const struct node *node = world_node(r->world, index);
    const struct shard *shard = node->shards[node_shard_of(node, bytes_str(key->name))];
    struct long_write write = {.by = self_of(node), .saw_all = true};
    for (uint32_t i = 0; i < key->count; i++) write.saw_all = write.saw_all && is_at(node, key, &key->writes[i]);
    change(r, index, key->name, text);
    write.counter = shard_own(shard);
    write.hash = hash_of(text);
    if (!client_wrote(r, key_of(r, index, key->name))) return;
    key->writes[key->count++] = write;
    key->seen_count = vector_of(node, node_shard_of(node, bytes_str(key->name)), key->seen);
}

void long_strings_act(struct run *r, uint32_t index) {
    struct rng *rng = world_rng(r->world);
    struct text text;
    if (!r->long_strings) r->long_strings = mem_zero(1, sizeof *r->long_strings);
    bool is_home = index < KEYS && rng_percent(rng, 75);
    uint64_t number = is_home ? index : rng_below(rng, KEYS);
    struct long_key *key = &r->long_strings->keys[number];
    name_key(key->name, sizeof key->name, 'a', number);
    if (read_text(r, index, key, &text) && key->count < WRITES_MAX && (is_home || rng_percent(rng, 15))) write_key(r, index, key, &text);
}

void long_strings_check(struct run *r, uint32_t index) {
    struct text text;
    for (uint32_t i = 0; r->long_strings && i < KEYS && !r->failed; i++)
        if (r->long_strings->keys[i].count) read_text(r, index, &r->long_strings->keys[i], &text);
}
