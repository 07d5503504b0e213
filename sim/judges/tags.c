/* Checks that no purged value is ever seen, and that a value which is written after a purge is there.
 *
 * The keys g0, g1 ... are strings, sets, lists and hashes. Each has one of two tags, and each value that is written to them is a new number. A purge
 * dooms the numbers with its tag that its node shows. In runs where all clocks are right, it dooms all that were written before it, on any node. A node
 * that has applied the purge must not show a doomed number, however late that arrives.
 *
 * Clients also take leases on these keys, mark them as stale and purge softly. Nodes must agree on the result. */
#include <stdio.h>
#include <stdlib.h>

#include "sim/judges/run.h"

#define KEYS 8u
#define NO_TAG 2u /* of a value that has made its key anew, just after eviction deleted that */
#define TOLERANCE_US 50000 /* nodes leave their time as it is while it is wrong by a few milliseconds */

enum shape { STRING, SET, LIST, HASH };
static enum shape shape_of(unsigned key) { return key / 2; }
static unsigned tag_of(unsigned key) { return key % 2; }
static const char *const TAGS[] = {"even", "odd"}, *const TYPES[] = {"string", "set", "list", "hash"};

static struct bytes read_whole(struct run *r, uint32_t index, unsigned key) {
    char name[16];
    const char *argv[5];
    name_key(name, sizeof name, 'g', key);
    struct bytes reply = client_ask(r, index, words_to_read(TYPES[shape_of(key)], name, argv), argv);
    return reply.data[0] == '-' ? bytes_str("") : reply;
}

static bool knows(const struct run *r, const struct node *node, uint32_t purge) {
    return applied_of(node, node->purges.shard, r->tags.purges[purge].by) >= r->tags.purges[purge].counter;
}

static void judge(struct run *r, uint32_t index, unsigned key) {
    char text[32];
    struct bytes reply = read_whole(r, index, key);
    while (!r->failed && next_text(&reply, text, sizeof text)) {
        uint32_t purge = r->tags.values[atoi(text)].doomed_by;
        if (purge && knows(r, world_node(r->world, index), purge)) run_fail(r, index, "g%u shows %s, which was purged", key, text);
    }
}

/* Returns the number of the purge, or 0 if there is no room. */
static uint32_t note_purge(struct run *r, const struct node *node) {
    if (r->tags.purge_count + 1 == TAGGED_MAX) return 0;
    r->tags.purges[++r->tags.purge_count] = (struct purge_made){self_of(node), shard_own(node->shards[node->purges.shard])};
    return r->tags.purge_count;
}

static void purge(struct run *r, uint32_t index, unsigned tag) {
    bool shown[TAGGED_MAX] = {0}, exact = !r->swarm.skew_ms && !r->swarm.jumps && !r->swarm.drift;
    char text[32];
    for (unsigned key = tag; key < KEYS && world_node(r->world, index); key += 2)
        for (struct bytes reply = read_whole(r, index, key); next_text(&reply, text, sizeof text);) shown[atoi(text)] = true;
    const struct node *node = world_node(r->world, index);
    if (!node) return;
    bool done = client_ask(r, index, 2, (const char *[]){"PURGE", TAGS[tag]}).data[0] == '+';
    uint32_t number = note_purge(r, node);
    for (uint32_t i = 1; done && i <= r->tags.value_count; i++) {
        struct tagged_value *v = &r->tags.values[i];
        if (v->tag != tag || v->doomed_by) continue;
        bool is_recent = v->written_us + TOLERANCE_US >= world_now_us(r->world);
        if (!shown[i] && (excuse(EXCUSE_PURGE_WRONG_CLOCK, !exact) || excuse(EXCUSE_CLOCK_TOLERANCE, is_recent))) continue;
        v->doomed_by = number;
        r->counts.purged_unseen += !shown[i];
    }
}

static struct bytes add(struct run *r, uint32_t index, enum shape shape, const char *name, const char *value) {
    static const char *const commands[] = {[SET] = "SADD", [LIST] = "RPUSH", [HASH] = "HSET"};
    return client_ask(r, index, shape == HASH ? 4 : 3, (const char *[]){commands[shape], name, value, value});
}

/* A collection begins with the number 0, which is never doomed, and is tagged then. If it shows another number, it has its tag already. */
static bool is_tagged(struct run *r, uint32_t index, unsigned key, const char *name) {
    char text[32];
    for (struct bytes reply = read_whole(r, index, key); next_text(&reply, text, sizeof text);)
        if (atoi(text) && r->tags.values[atoi(text)].tag != NO_TAG) return true;
    return world_node(r->world, index) && add(r, index, shape_of(key), name, "0").data[0] == ':' &&
           bytes_equal(client_ask(r, index, 3, (const char *[]){"TAG", name, TAGS[tag_of(key)]}), bytes_str(":1\r\n"));
}

static void write_value(struct run *r, uint32_t index, unsigned key, const char *name) {
    char value[16], text[32];
    if (r->tags.value_count + 1 == TAGGED_MAX || (shape_of(key) != STRING && !is_tagged(r, index, key, name))) return;
    r->tags.values[++r->tags.value_count] = (struct tagged_value){.tag = tag_of(key), .written_us = world_now_us(r->world)};
    snprintf(value, sizeof value, "%u", r->tags.value_count);
    struct bytes reply = shape_of(key) == STRING ? client_ask(r, index, 5, (const char *[]){"SET", name, value, "TAG", TAGS[tag_of(key)]})
                                                 : add(r, index, shape_of(key), name, value);
    if (shape_of(key) != STRING && client_evicted(r, key_of(r, index, name))) r->tags.values[r->tags.value_count].tag = NO_TAG;
    if (reply.data[0] == '-' || !(reply = read_whole(r, index, key)).len) return;
    while (next_text(&reply, text, sizeof text))
        if (!strcmp(text, value)) return;
    run_fail(r, index, "%s does not show %s, which was written just now", name, value);
}

void tags_act(struct run *r, uint32_t index) {
    struct rng *rng = world_rng(r->world);
    unsigned key = (unsigned)rng_below(rng, KEYS);
    char name[16];
    name_key(name, sizeof name, 'g', key);
    uint64_t what = rng_below(rng, 100);
    if (what < 10) purge(r, index, tag_of(key));
    else if (what < 12) client_ask(r, index, 3, (const char *[]){"PURGE", TAGS[tag_of(key)], "SOFT"});
    else if (what < 16) client_ask(r, index, 2, (const char *[]){"STALE", name});
    else if (what < 24) client_ask(r, index, 3, (const char *[]){"GETLEASE", name, "700"});
    else if (what < 60) write_value(r, index, key, name);
    else judge(r, index, key);
}

/* FLUSHALL replaces all purges that its node knows by one. */
void tags_flushed(struct run *r, const struct node *node, uint32_t shard) {
    if (r->swarm.tags && shard == node->purges.shard) note_purge(r, node);
}

void tags_check(struct run *r, uint32_t index) {
    for (unsigned key = 0; key < KEYS && !r->failed; key++) judge(r, index, key);
}
