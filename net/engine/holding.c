#include "net/engine/holding.h"

#include <assert.h>
#include <time.h>

#include "lattice/access/loans.h"
#include "lattice/transfer/key_history.h"
#include "net/clients/session.h"
#include "persist/disk/keeper.h"

static bool holds(const struct holding *h, uint32_t shard) { return h->every || h->held[shard / 64] >> (shard % 64) & 1; }

static void note(struct holding *h, uint32_t shard) {
    h->held[shard / 64] |= UINT64_C(1) << (shard % 64);
    h->shards[h->count++] = shard;
    shard_view_purges(h->call->node->shards[shard], &h->purges);
}

/* If the shard's clock is later than that of the script, all its shards go on with the later one. */
static void join_clock(struct holding *h, uint32_t shard) {
    struct shard **shards = h->call->node->shards;
    uint64_t tick = shard_tick(shards[shard], h->call->now_ms);
    if (tick <= h->clock) {
        shard_write_at(shards[shard], h->clock);
        return;
    }
    h->clock = clock_aligned(tick);
    for (size_t i = 0; i < h->count; i++)
        if (shard_clock(shards[h->shards[i]]) <= h->clock) shard_write_at(shards[h->shards[i]], h->clock);
}

static void say_slow(const struct holding *h, uint32_t shard, bool slow) { node_set_slow(h->call->node, shard, slow); }

/* Waits for a slow script. So this one is slow as well. */
static void wait_for(struct holding *h, uint32_t shard) {
    holding_slow(h);
    while (!node_wait(h->call->node, shard)) {
        holding_lend(h);
        nanosleep(&(struct timespec){.tv_nsec = 100000}, NULL);
    }
}

static void tell_log(const struct holding *h, const uint32_t *shards, size_t count) {
    if (h->call->node->keeper) keeper_script_writes(h->call->node->keeper, shards, count);
}

static enum held lock_one(struct holding *h, uint32_t shard) {
    struct node *node = h->call->node;
    if (holds(h, shard)) return HELD;
    assert(h->heavy || !h->writes); /* a confined script has all its shards */
    bool locked = h->heavy ? node_enter_merging(node, shard) : node_try_lock(node, shard);
    if (!locked && !h->heavy) return HELD_NOT;
    if (!locked && !h->writes && !h->waits) return HELD_SLOW;
    if (!locked) wait_for(h, shard);
    note(h, shard);
    if (h->slow) say_slow(h, shard, true);
    if (h->writes) join_clock(h, shard);
    if (h->writes) tell_log(h, &shard, 1);
    return HELD;
}

/* From now on the script cannot begin anew. */
static bool begin_writing(struct holding *h) {
    if (h->every) h->writes = true;
    if (h->writes) return true;
    if (!h->heavy && !h->is_confined) {
        if (pthread_mutex_trylock(&h->call->node->growing) != 0) return false;
        if (h->slow) node_set_slow_growing(h->call->node, true);
        h->heavy = true;
    }
    h->writes = true;
    tell_log(h, h->shards, h->count);
    for (size_t i = 0; i < h->count; i++) {
        uint64_t tick = shard_tick(h->call->node->shards[h->shards[i]], h->call->now_ms);
        if (tick > h->clock) h->clock = clock_aligned(tick);
    }
    for (size_t i = 0; i < h->count; i++) shard_write_at(h->call->node->shards[h->shards[i]], h->clock);
    return true;
}

/* Locks the first shards. */
static enum held enter(struct holding *h, const struct command_locks *locks) {
    struct node *node = h->call->node;
    if (!h->heavy && !node_enter_several(node, locks->index, locks->count)) return HELD_SLOW;
    for (size_t i = 0; i < locks->count; i++) {
        if (h->heavy && lock_one(h, locks->index[i]) != HELD) return HELD_SLOW;
        if (!h->heavy) note(h, locks->index[i]);
    }
    return HELD;
}

enum held holding_begin(struct holding *h, struct call *call, bool heavy, bool waits) {
    struct command_locks locks;
    h->call = call;
    h->every = call->holds_every_shard;
    h->heavy = heavy && !h->every;
    h->waits = waits;
    h->writes = h->slow = h->is_confined = false;
    h->clock = 0;
    h->count = 0;
    h->backed_up = touching_matters(call);
    h->touching = (struct touching){.has_several = h->backed_up && h->every};
    h->purges = (struct purges_view){0};
    memset(h->held, 0, (call->node->shard_count + 63) / 64 * sizeof *h->held);
    if (h->every) return HELD;
    if (h->heavy && waits) pthread_mutex_lock(&call->node->growing);
    else if (h->heavy && !node_grow(call->node)) return h->heavy = false, HELD_SLOW;
    command_choose(call, false, &locks);
    enum held held = enter(h, &locks);
    while (held != HELD && waits && !h->heavy) {
        nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL);
        held = enter(h, &locks);
    }
    command_chosen(&locks);
    if (held != HELD) holding_end(h);
    return held;
}

enum held holding_add(struct holding *h, struct call *command) {
    struct command_locks locks;
    enum held held = HELD;
    holding_lend(h);
    command->holds_every_shard = h->every;
    if (!h->every) {
        command_choose(command, true, &locks);
        for (size_t i = 0; i < locks.count && held == HELD; i++) held = lock_one(h, locks.index[i]);
        command_chosen(&locks);
    }
    if (h->backed_up) touching_add(&h->touching, command);
    bool acts = command->command->flags & (COMMAND_WRITE | COMMAND_PUBSUB); /* what reaches others must not happen twice */
    return held == HELD && acts && !begin_writing(h) ? HELD_NOT : held;
}

/* For a transaction, which has locked all shards. */
static void say_all_slow(const struct holding *h, bool slow) {
    for (uint32_t i = 0; i < h->call->node->shard_count; i++) say_slow(h, i, slow);
}

void holding_slow(struct holding *h) {
    if (h->slow) return;
    h->slow = true;
    if (h->every) say_all_slow(h, true);
    for (size_t i = 0; i < h->count; i++) say_slow(h, h->shards[i], true);
    if (h->heavy) node_set_slow_growing(h->call->node, true);
    if (h->call->session && h->call->session->takes_long) h->call->session->takes_long(h->call->session->owner);
}

void holding_lend(const struct holding *h) {
    const struct node *node = h->call->node;
    if (!h->slow || !loans_are_asked()) return;
    for (uint32_t i = 0; i < node->shard_count; i++)
        if (holds(h, i)) shard_lend(node->shards[i], (h->writes || h->every) && shard_wrote_since_mark(node->shards[i]));
}

static void tell_backups(struct holding *h) {
    for (uint32_t i = 0; i < h->call->node->shard_count && h->writes && !h->backed_up; i++)
        if (holds(h, i)) touching_add_shard(&h->touching, h->call->node, i);
    touching_end(&h->touching, h->call);
}

void holding_end(struct holding *h) {
    struct node *node = h->call->node;
    if (h->backed_up || touching_matters(h->call)) tell_backups(h);
    if (h->every && h->slow) say_all_slow(h, false);
    if (h->writes) node_tie(node, h->shards, h->count);
    if (h->writes && node->logs) session_awaits_commit(h->call->session);
    while (h->count) {
        uint32_t shard = h->shards[--h->count];
        if (h->slow) say_slow(h, shard, false);
        shard_view_purges(node->shards[shard], NULL);
        session_unlock(h->call->session, node, shard);
    }
    purges_view_fini(&h->purges);
    if (h->heavy && h->slow) node_set_slow_growing(node, false);
    if (h->heavy) pthread_mutex_unlock(&node->growing);
    h->heavy = false;
}
