#include "net/routing/cross_group/redo.h"

#include "core/log.h"
#include "gossip/services/catch_up.h"
#include "gossip/services/successor.h"
#include "lattice/cache/filling.h"
#include "lattice/transfer/intents.h"
#include "lattice/merging/merging.h"
#include "net/clients/names.h"
#include "net/engine/gate.h"
#include "net/routing/destination.h"
#include "net/routing/locating/locate.h"
#include "net/routing/routing.h"

#define TOKEN_US 1000000
#define FETCH_US 60000000

struct redo {
    struct buf intents; /* the intents of processes that have ended */
    struct catch_up catch_up;
    int64_t behind_us; /* when this node last lacked writes of a member */
};

static struct place place_of(const struct node *node, struct bytes stored) {
    struct place place = {0};
    place.shard = node->shards[node_locate(node, stored, &place.ref)];
    return place;
}

/* ---------------------------------------------------------------- one intent */

static bool is_ready(const struct call *call, struct place place, bool fetches) {
    if (shard_is_merging(place.shard) || shard_reserver(place.shard, place.ref.hash)) return false;
    if (!fetches || !shard_has_ghosts(place.shard, place.ref.hash)) return true;
    room_fetch_to_read(call->node, node_shard_of(call->node, place.ref.name), place.ref.hash, call->mono_us);
    return false;
}

static bool may_write(const struct host *h, struct bytes stored) {
    struct key_groups where = {.slot_map = host_slot_map(h)};
    if (where.slot_map) key_groups_add(&where, database_of(stored), database_shown(stored));
    return !where.is_frozen && routing_shows(h, stored);
}

/* `call` is the COPY, and has its locks. */
static void redo_locked(const struct host *h, struct call *call, const struct intent *intent, bool fetches) {
    struct place from = place_of(h->node, intent->source), to = place_of(h->node, intent->target);
    call_place_again(call, &to);
    bool is_own = intent->writer.node == replicas_id(h->node->replicas, shard_self(to.shard)).node;
    if (!is_own && key_is_being_filled(to.key, call->now_ms)) return; /* more may come through the store */
    if (!is_ready(call, from, fetches) || !is_ready(call, to, fetches) || !intent_remove(from.shard, intent, call->now_ms)) return;
    if (!unfinished_is_of(to.shard, to.ref.hash, intent->writer) || !may_write(h, intent->source) || !may_write(h, intent->target)) return;
    call_place_again(call, &from);
    enum source_fate fate = key_is_being_filled(from.key, call->now_ms) ? SOURCE_GONE : intent_source_fate(intent, from.key);
    unfinished_remove(to.shard, to.ref.hash, call->now_ms);
    if (fate != SOURCE_GONE) gate_run_locked(call);
    call_place_again(call, &to);
    if (to.key && intent->moves && fate == SOURCE_UNWRITTEN) shard_delete(from.shard, from.ref, call->now_ms);
}

static void redo(const struct host *h, const struct intent *intent, bool fetches) {
    struct database_order order = databases_order(&h->node->databases);
    unsigned database = database_of(intent->target), selected = database_selected(&order, database);
    char digits[24];
    const struct bytes argv[] = {bytes_str("COPY"), database_shown(intent->source), database_shown(intent->target), bytes_str("DB"),
                                 bytes_of(digits, bytes_from_i64(selected, digits))};
    struct now now = node_now(h->node);
    struct names names = {0};
    struct buf reply = {0};
    struct command_locks locks;
    struct call call = {.node = h->node, .argv = argv, .out = &reply, .now_ms = now.wall_ms, .mono_us = now.mono_us, .names = &names};
    call.database = (uint8_t)database_of(intent->source);
    call.argc = call.database == database ? 3 : 5; /* the option DB locks all shards */
    call.command = command_find(argv, call.argc);
    if (command_lock(&call, 1, &locks)) {
        if (databases_stored(&h->node->databases, selected) == database) redo_locked(h, &call, intent, fetches);
        command_unlock(&call, &locks);
    }
    if (reply.len) log_line(LOG_NOTICE, "a large RENAME or COPY that a crash had interrupted was run again");
    names_forget(&names, NULL);
    buf_fini(&reply);
}

/* --------------------------------------------------------------- all intents */

static void keep_target(struct node *node, const struct intent *intent, int64_t awaited_ms) {
    struct key_ref ref;
    uint32_t index = node_locate(node, intent->target, &ref);
    if (!node_enter_merging(node, index)) return;
    if (unfinished_is_of(node->shards[index], ref.hash, intent->writer))
        unfinished_keep(node->shards[index], ref.hash, awaited_ms, node_now(node).wall_ms);
    node_unlock(node, index);
}

/* A node that starts may not know yet which processes have ended, so its clients wait for all targets. */
static void list_interrupted(struct node *node, bool starts, struct buf *out) {
    struct buf all = {0};
    struct intent intent;
    for (uint32_t i = 0; i < node->shard_count; i++) {
        if (!shard_database_counts(node->shards[i], DATABASE_SETTINGS).keys || !node_enter_merging(node, i)) continue;
        intents_list(node->shards[i], node_now(node).wall_ms, &all);
        node_unlock(node, i);
    }
    for (struct unpacker u = {buf_bytes(&all), false}, before = u; all.data && intent_unpack(&u, &intent); before = u) {
        keep_target(node, &intent, starts ? node_now(node).wall_ms + FILLING_MS : 0);
        if (gossip_successor(node->gossip, intent.writer)) buf_put(out, before.rest.data, before.rest.len - u.rest.len);
    }
    buf_fini(&all);
}

static void advance(const struct host *h, struct redo *r) {
    struct gossip *g = h->node->gossip;
    struct now now = node_now(h->node);
    struct intent intent;
    bool is_behind = gossip_catch_up(g, &r->catch_up, now, now.mono_us + TOKEN_US);
    if (is_behind || !r->behind_us) r->behind_us = now.mono_us;
    for (struct unpacker u = {buf_bytes(&r->intents), false}; intent_unpack(&u, &intent);) {
        keep_target(h->node, &intent, r->catch_up.began.wall_ms + FILLING_MS);
        if (!is_behind && gossip_successor(g, intent.writer) == gossip_self(g).node)
            redo(h, &intent, now.mono_us < r->behind_us + FETCH_US);
    }
}

void redo_tick(struct host *h) {
    struct redo **r = &h->router->redo;
    struct buf intents = {0};
    list_interrupted(h->node, atomic_load(&h->loading), &intents);
    if (*r && !bytes_equal(buf_bytes(&intents), buf_bytes(&(*r)->intents))) redo_stop(h);
    if (!intents.len) return;
    if (!*r) *r = mem_zero(1, sizeof **r);
    buf_fini(&(*r)->intents);
    (*r)->intents = intents;
    advance(h, *r);
}

void redo_stop(struct host *h) {
    struct redo *r = h->router->redo;
    if (!r) return;
    buf_fini(&r->intents);
    buf_fini(&r->catch_up.tokens);
    mem_free(r);
    h->router->redo = NULL;
}
