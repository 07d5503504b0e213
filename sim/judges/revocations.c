/* Checks that a revoked key stays absent.
 *
 * The keys r0, r1 ... are revoked for some seconds, by REVOKE or by a final delete, and written by nodes that may not know it. Each value says
 * when it was written, in simulated time. A node that has applied a revocation must not show a value that was written before its end, not even long
 * afterwards, and must refuse writes until then. In these runs only one node's clock is wrong.
 *
 * Clocks decide which writes are void. So this is only checked where the writer and the node that revoked used the time of a majority, and where no
 * wrong clock had pushed theirs ahead before. Delays of the network are tolerated. */
#include <stdio.h>
#include <stdlib.h>

#include "sim/judges/run.h"

#define KEYS 5u
#define TOLERANCE_US INT64_C(1000000)
#define SLOW_US INT64_C(3000000) /* most that a slow node delays a message */

static int64_t tolerance_us(const struct run *r) { return TOLERANCE_US + 2 * (r->swarm.latency_us + (r->swarm.slows ? SLOW_US : 0)); }

/* True if the time of the node's next write to the shard is right. */
static bool is_exact(struct run *r, const struct node *node, uint32_t shard) {
    if (gossip_time_from(node->gossip) != TIME_MAJORITY) return false;
    shard_lock(node->shards[shard]);
    int64_t next_ms = (int64_t)(shard_tick(node->shards[shard], 0) >> 16);
    shard_unlock(node->shards[shard]);
    return next_ms - world_time_ms(r->world) < tolerance_us(r) / 2000;
}

static const struct revoked_key *known_end(const struct run *r, const struct node *node, unsigned key) {
    const struct revoked_key *longest = NULL;
    for (uint64_t i = r->revoked_next; i > 0 && i + REVOKED_KEYS > r->revoked_next; i--) {
        const struct revoked_key *one = &r->revoked[(i - 1) % REVOKED_KEYS];
        if (one->key != key) continue;
        bool lacks = applied_of(node, one->shard, one->by) < one->counter;
        if (lacks || (longest && one->end_us <= longest->end_us)) continue;
        if (!excuse(EXCUSE_REVOKE_WRONG_CLOCK, !one->exact)) longest = one;
    }
    return longest;
}

/* Ends the key in one of the ways that final-deletes covers. False if the reply does not say that it has ended. */
static bool end_key(struct run *r, uint32_t index, const char *name) {
    static const char *const pops[] = {"SPOP", "LPOP"};
    uint64_t which = rng_below(world_rng(r->world), 6);
    if (which < 2) {
        struct bytes reply = client_ask(r, index, 3, (const char *[]){pops[which], name, "1000000"});
        return reply.data[0] == '*' && reply.data[1] != '0' && reply.data[1] != '-';
    }
    if (which == 2) return client_ask(r, index, 3, (const char *[]){"EXPIRE", name, "0"}).data[1] == '1';
    if (which == 3) return client_ask(r, index, 5, (const char *[]){"SET", name, "0x", "PXAT", "1"}).data[0] == '+';
    client_ask(r, index, 2, (const char *[]){"DEL", name});
    return true;
}

static void revoke(struct run *r, uint32_t index, unsigned key, const char *name) {
    const struct node *node = world_node(r->world, index);
    uint32_t shard = node_shard_of(node, bytes_str(name));
    bool exact = is_exact(r, node, shard), final = rng_percent(world_rng(r->world), 40);
    int64_t now_us = world_now_us(r->world), lasts_ms = 1000 + (int64_t)rng_below(world_rng(r->world), rng_percent(world_rng(r->world), 50) ? 3000 : 30000);
    char ms[24];
    snprintf(ms, sizeof ms, "%lld", (long long)lasts_ms);
    if (final) lasts_ms = SIM_FINAL_SECONDS * 1000;
    if (final && !end_key(r, index, name)) return;
    if (!final) client_ask(r, index, 4, (const char *[]){"REVOKE", name, "PX", ms});
    if (!client_wrote(r, 0)) return; /* refused, or revoked for longer already */
    r->revoked[r->revoked_next++ % REVOKED_KEYS] = (struct revoked_key){.key = key, .shard = shard, .by = self_of(node), .exact = exact,
                                                                        .counter = shard_own(node->shards[shard]), .end_us = now_us + lasts_ms * 1000};
    r->counts.revoked++;
}

static bool is_void(const struct run *r, const struct revoked_key *known, int64_t written_us, bool exact) {
    int64_t left_us = known->end_us - written_us;
    return left_us > 0 && !excuse(EXCUSE_CLOCK_TOLERANCE, left_us <= tolerance_us(r)) && !excuse(EXCUSE_REVOKE_WRONG_CLOCK, !exact);
}

static void write_key(struct run *r, uint32_t index, unsigned key, const char *name) {
    const struct node *node = world_node(r->world, index);
    const struct revoked_key *known = known_end(r, node, key);
    bool exact = is_exact(r, node, node_shard_of(node, bytes_str(name)));
    int64_t now_us = world_now_us(r->world);
    char value[32];
    snprintf(value, sizeof value, "%lld%c", (long long)now_us, exact ? 'e' : 'x');
    static const char *const commands[] = {"SET", "SADD", "RPUSH"};
    struct bytes reply;
    uint64_t which = rng_below(world_rng(r->world), 4);
    if (which < 3) reply = client_ask(r, index, 3, (const char *[]){commands[which], name, value});
    else reply = client_ask(r, index, 4, (const char *[]){"HSET", name, value, value});
    if (reply.data[0] == '-') return;
    bool refused = reply.data[1] == '-' || reply.data[1] == '0';
    r->counts.void_writes += refused;
    if (!refused && known && is_void(r, known, now_us, exact)) run_fail(r, index, "%s was written while it was revoked", name);
}

/* A value is the time of its write, with "e" if that was exact. Sets and lists have only values, hashes also names, which are the same. */
static void judge(struct run *r, uint32_t index, const char *name, struct bytes reply, const struct revoked_key *known) {
    char text[32];
    while (!r->failed && next_text(&reply, text, sizeof text)) {
        int64_t written_us = atoll(text);
        if (written_us && is_void(r, known, written_us, strchr(text, 'e')))
            run_fail(r, index, "%s shows what was written at %lld us, %lld ms before the end of its revocation", name, (long long)written_us,
                     (long long)(known->end_us - written_us) / 1000);
    }
}

static void read_key(struct run *r, uint32_t index, unsigned key, const char *name) {
    char type[16];
    const char *argv[5];
    struct bytes reply = client_ask(r, index, 2, (const char *[]){"TYPE", name});
    if (reply.data[0] == '-' || !next_text(&reply, type, sizeof type)) return;
    const struct revoked_key *known = known_end(r, world_node(r->world, index), key);
    if (!known) return;
    r->counts.stayed_away += !strcmp(type, "none");
    int argc = words_to_read(type, name, argv);
    reply = argc ? client_ask(r, index, argc, argv) : (struct bytes){0};
    if (reply.len && reply.data[0] != '-') judge(r, index, name, reply, known);
}

void revocations_act(struct run *r, uint32_t index) {
    struct rng *rng = world_rng(r->world);
    unsigned key = (unsigned)rng_below(rng, KEYS);
    char name[16];
    name_key(name, sizeof name, 'r', key);
    uint64_t what = rng_below(rng, 100);
    if (what < 15) revoke(r, index, key, name);
    else if (what < 60) write_key(r, index, key, name);
    else read_key(r, index, key, name);
}

/* FLUSHALL writes the revocations again that its node knows. Others know them from then on if they have applied that. */
void revocations_flushed(struct run *r, const struct node *node, uint32_t shard) {
    for (uint32_t i = 0; i < REVOKED_KEYS; i++) {
        struct revoked_key *one = &r->revoked[i];
        if (!one->counter || one->shard != shard || applied_of(node, one->shard, one->by) < one->counter) continue;
        one->by = self_of(node);
        one->counter = shard_own(node->shards[shard]);
    }
}

void revocations_check(struct run *r, uint32_t index) {
    char name[16];
    for (unsigned key = 0; key < KEYS && !r->failed; key++) {
        name_key(name, sizeof name, 'r', key);
        read_key(r, index, key, name);
    }
}
