/* Checks how long keys with a time to live are shown.
 *
 * The keys t0, t1 ... are written once each, with a time to live, and read before and after their end. In these runs only one node's
 * clock is wrong. It may be off by any amount, jump and drift. There are two errors, measured in simulated time:
 *
 *   too short   A node that has applied the write does not show the key before its end. This is an error if both this node and the
 *               writer knew other clocks than their own.
 *   too long    A node shows the key after its end. This is an error if both this node and the writer used the time of a majority.
 *
 * Nodes compare their clocks by messages, so the delays of the network are tolerated. Clocks that differ by less than a second agree. So of
 * two nodes, the writer may count from a clock that is 0.6 s ahead, and the reader may go by the same clock after it has jumped to 0.6 s behind. */
#include <stdio.h>

#include "sim/judges/far_values.h"
#include "sim/judges/run.h"

#define TOLERANCE_US INT64_C(1000000)
#define SLOW_US INT64_C(3000000) /* most that a slow node delays a message */

static enum time_from time_of(struct run *r, uint32_t index) {
    const struct node *node = world_node(r->world, index);
    return node ? gossip_time_from(node->gossip) : TIME_OWN;
}

/* Writes the key with PX, PXAT or PEXPIRE. All three must have the same effect. PXAT gets its moment from a right clock. */
static struct bytes write_key(struct run *r, uint32_t index, const char *key, int64_t life_ms) {
    char ms[24], at[24];
    snprintf(ms, sizeof ms, "%lld", (long long)life_ms);
    snprintf(at, sizeof at, "%lld", (long long)(world_time_ms(r->world) + life_ms));
    switch (rng_below(world_rng(r->world), 3)) {
    case 0: return client_ask(r, index, 5, (const char *[]){"SET", key, "v", "PX", ms});
    case 1: return client_ask(r, index, 5, (const char *[]){"SET", key, "v", "PXAT", at});
    default: break;
    }
    struct bytes reply = client_ask(r, index, 3, (const char *[]){"SET", key, "v"});
    return reply.data[0] == '-' ? reply : client_ask(r, index, 3, (const char *[]){"PEXPIRE", key, ms});
}

static void begin(struct run *r, uint32_t index) {
    const struct node *node = world_node(r->world, index);
    enum time_from from = time_of(r, index);
    struct lifetime *l = &r->lifetimes[r->lifetime_next++ % LIFETIMES];
    int64_t life_ms = 1 + (int64_t)rng_below(world_rng(r->world), rng_percent(world_rng(r->world), 50) ? 2000 : 20000);
    char key[24];
    *l = (struct lifetime){0};
    if (excuse(EXCUSE_TTL_OWN_CLOCK, from == TIME_OWN)) return;
    name_key(key, sizeof key, 't', r->lifetime_next);
    struct bytes reply = write_key(r, index, key, life_ms);
    if (reply.data[0] == '-') return;
    uint32_t shard = node_shard_of(node, bytes_str(key));
    int64_t lead_us = 1000 * (gossip_later_ms(node->gossip, world_now_us(r->world)) - world_time_ms(r->world));
    *l = (struct lifetime){.number = r->lifetime_next, .shard = shard, .by = self_of(node), .counter = shard_own(node->shards[shard]),
                           .end_us = world_now_us(r->world) + life_ms * 1000, .exact = from == TIME_MAJORITY,
                           .lead_us = lead_us > 0 && lead_us <= TOLERANCE_US ? lead_us : 0};
}

static void judge(struct run *r, uint32_t index, const struct lifetime *l) {
    const struct node *node = world_node(r->world, index);
    enum time_from from = time_of(r, index);
    int64_t left_us = l->end_us - world_now_us(r->world), tolerance_us = TOLERANCE_US + 2 * (r->swarm.latency_us + (r->swarm.slows ? SLOW_US : 0));
    char key[24];
    if (!l->number || excuse(EXCUSE_TTL_OWN_CLOCK, from == TIME_OWN) || applied_of(node, l->shard, l->by) < l->counter) return;
    name_key(key, sizeof key, 't', l->number);
    struct bytes reply = client_ask(r, index, 2, (const char *[]){"GET", key});
    if (reply.data[0] != '$') return;
    bool shown = reply.data[1] != '-', exact = l->exact && from == TIME_MAJORITY;
    if (!shown && left_us > tolerance_us && !key_evicted(r, index, key) && !far_value_was_lost(r, index, key)) run_fail(r, index, "%s is gone %lld ms before its end", key, (long long)left_us / 1000);
    if (shown && -left_us > tolerance_us + l->lead_us && !excuse(EXCUSE_TTL_NO_MAJORITY, !exact))
        run_fail(r, index, "%s is shown %lld ms after its end", key, (long long)-left_us / 1000);
    excuse(EXCUSE_CLOCK_TOLERANCE, shown ? -left_us > 1000 && -left_us <= tolerance_us + l->lead_us : left_us > 1000 && left_us <= tolerance_us);
    r->counts.lived += shown && left_us > 0;
    r->counts.ended += !shown && left_us < 0;
}

void lifetime_acts(struct run *r, uint32_t index) {
    if (rng_percent(world_rng(r->world), 30)) begin(r, index);
    else judge(r, index, &r->lifetimes[rng_below(world_rng(r->world), LIFETIMES)]);
}

void lifetimes_end(struct run *r) { memset(r->lifetimes, 0, sizeof r->lifetimes); }

void lifetimes_left_to(struct run *r, uint32_t index) {
    struct member_info m[WORLD_NODES_MAX + 1];
    if (!r->swarm.lives || time_of(r, index) != TIME_OWN) return;
    size_t count = world_members(r->world, index, m, WORLD_NODES_MAX + 1);
    for (size_t i = 1; i < count; i++)
        if (m[i].address[0] && m[i].status != MEMBER_LEFT && m[i].status != MEMBER_GONE) return;
    for (size_t i = 0; i < LIFETIMES; i++) excuse(EXCUSE_TTL_OWN_CLOCK, r->lifetimes[i].number);
    lifetimes_end(r);
}
