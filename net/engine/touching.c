#include "net/engine/touching.h"

#include "gossip/services/touched.h"
#include "net/clients/session.h"

#define LOOK_US 2000

static bool is_writing_script(const struct call *call) {
    return (call->command->flags & (COMMAND_SCRIPT | COMMAND_READ)) == COMMAND_SCRIPT;
}

void touching_add(struct touching *t, const struct call *call) {
    struct description d = {.made = false};
    t->has_several |= is_writing_script(call); /* a script records its own keys */
    if (!(call->command->flags & COMMAND_WRITE)) return;
    description_make(call, &d);
    for (size_t i = 0; i < d.keys; i++) {
        struct key_ref ref;
        uint32_t shard = use_shard(call, &d.at[i], &ref), range = key_range_of(shard, call->node->shard_count, table_tag(ref.hash));
        if (t->ranges.len && ref.hash == t->last_hash) continue;
        t->has_several |= t->ranges.len > 0;
        t->last_hash = ref.hash;
        buf_put(&t->ranges, &range, sizeof range);
    }
    description_fini(&d);
}

void touching_add_shard(struct touching *t, const struct node *node, uint32_t shard) {
    uint32_t count = key_ranges_per_shard(node->shard_count);
    for (uint32_t range = shard * count; range < (shard + 1) * count; range++) buf_put(&t->ranges, &range, sizeof range);
    t->has_several = true;
}

void touching_end(struct touching *t, const struct call *call) {
    if (t->has_several) touched_note(call->node->gossip, (const void *)t->ranges.data, t->ranges.len / sizeof(uint32_t), call->mono_us);
    buf_fini(&t->ranges);
    *t = (struct touching){0};
}

/* MSET and DEL read no value, so they take nothing from one key to another. Neither does a pop from the first of several queues. */
static bool moves_data(const struct call *call, const struct description *d) {
    bool reads = false, adds = false;
    if (call->in_transaction || d->keys < 2 || !(call->command->flags & COMMAND_WRITE)) return false;
    for (size_t i = 0; i < d->keys; i++) {
        reads |= use_need(&d->at[i]) == NEEDS_VALUE;
        adds |= (d->at[i].flags & (USE_WRITES | USE_OW | USE_MOVES)) != 0;
    }
    return reads && adds;
}

static enum verdict wait_if_paused(struct call *call) {
    static const struct wait_reason BACKUP = {.name = "end of a backup"};
    if (!call->session || call->in_transaction || call->session->imports || wait_must_end(&call->session->wait)) return GATE_RUN;
    if (!touched_must_wait(call->node->gossip, call->mono_us)) return GATE_RUN;
    call_park(call, &BACKUP, call->mono_us + LOOK_US);
    return GATE_WAIT;
}

enum verdict touching_prepare(struct call *call, const struct description *d) {
    return moves_data(call, d) ? wait_if_paused(call) : GATE_RUN;
}

enum verdict touching_gather(struct call *waiter, const struct call *calls, size_t count) {
    struct touching t = {0};
    for (size_t i = 0; i < count && !t.has_several; i++) touching_add(&t, &calls[i]);
    buf_fini(&t.ranges);
    return t.has_several && waiter->session && !waiter->session->wait.begun ? wait_if_paused(waiter) : GATE_RUN;
}

void touching_finish(struct call *call, const struct description *d) {
    struct touching t = {0};
    if (!moves_data(call, d)) return;
    touching_add(&t, call);
    touching_end(&t, call);
}
