/* A member keeps those dependencies of a leaf that it has not met, and those of other groups, whose serving node may change.
 *
 * Stability is found in **rounds**. A round begins with a copy of the shards' vectors, and ends with STABLE when all members have them. */
#include "net/leaf/member/leaves_private.h"

#include "core/fifo.h"
#include "core/minmax.h"
#include "gossip/services/lost_writes.h"
#include "lattice/merging/merging.h"
#include "net/engine/monotonic.h"
#include "net/engine/permit.h"
#include "net/engine/renames.h"
#include "net/leaf/member/invalidations.h"
#include "net/routing/destination.h"
#include "net/routing/routing.h"
#include "net/groups/global_facts.h"

#define LOOK_US (250 * MS)
#define ROUND_US (5 * SECOND_US) /* at least; by then the members' disks have the writes, too */
#define ROUNDS_TO_FOLD 2U
#define TABLE_BYTES_MAX (16U << 20) /* further items of a leaf are ignored */
#define PURGES_MAX 2048U

struct shared {
    struct host *host;
    struct copy_changes *changes;
    struct fifo orders;
    struct gossip_reach reach;
    struct vclock *applied; /* at round_us */
    int64_t round_us, look_us;
};

struct order {
    struct shared *shared;
    struct leaf *leaf;
    struct fifo_link link;
    struct dependencies *dependencies;
    struct replica_id self; /* a resync changes it */
    struct buf processes;
    bool *unmet; /* for each shard: it needs a review. NULL: none does */
    bool is_complete;
    uint64_t charged, sent, table_bytes, purges;
    unsigned rounds_left;
};

struct dependencies *leaf_dependencies(const struct leaf *leaf) {
    return ((struct order *)leaf_state(leaf, LEAF_ORDER))->dependencies;
}

static void charge(struct order *o) {
    uint64_t bytes = dependencies_size(o->dependencies).bytes;
    if (bytes != o->charged) leaf_charge(o->leaf, (int64_t)(bytes - o->charged));
    o->charged = bytes;
}

static void tell_reach(struct order *o) {
    struct gossip_reach reach = o->shared->reach;
    dependencies_tell(o->dependencies, &(struct dependency){DEPENDS_REACH, .id = reach.reached, .clock = reach.members});
}

static void review(struct order *o) {
    struct node *node = o->shared->host->node;
    bool any = false;
    for (uint32_t s = 0; o->unmet && s < node->shard_count; s++) {
        if (o->unmet[s] && node_enter(node, s)) {
            o->unmet[s] = !monotonic_review(o->dependencies, node, s);
            if (!o->unmet[s]) monotonic_tell_applied(o->dependencies, node, s);
            node_unlock(node, s);
        }
        any |= o->unmet[s];
    }
    if (any) return;
    mem_free(o->unmet);
    o->unmet = NULL;
}

/* --------------------------------------------------------- the leaf's table */

/* With its old clock, a purge removes no newer value. Tag 0 would stand for all tags. */
static void repeat_purge(struct order *o, const struct dependency *d) {
    struct host *h = o->shared->host;
    enum purge_how how = d->kind == DEPENDS_PURGE ? PURGE_HARD : PURGE_SOFT;
    uint64_t latest = (uint64_t)(gossip_latest_ms(node_wide(h->node), node_now(h->node).mono_us) + 1) << 16;
    if (!d->id || ++o->purges > PURGES_MAX || purges_of(&h->node->purges, d->id).clock[how] >= d->clock) return;
    struct user *user = users_user(&h->accounts->users, leaf_account(o->leaf));
    struct bytes argv[] = {bytes_str("purge"), bytes_str("tag")};
    struct call purge = {h->node, command_named(argv[0]), argv, .argc = 2};
    bool may = user && permit_check(user, &purge).denied == DENIED_NOT;
    user_drop(user);
    if (!may || (h->renames && renames_concern(h->renames, purge.command))) return;
    struct buf fact = {0};
    facts_pack_purge(&fact, d->id, how, min_u64(d->clock, latest));
    if (!facts_join(h->node, buf_bytes(&fact), &(size_t){0})) leaf_fail(o->leaf, "a slow script keeps the member from repeating a PURGE");
    routing_broadcast(h, &fact);
    node_flush(h->node);
}

/* A state that is met still exempts its key from a FOLDED that is not. */
static bool is_needless(struct order *o, const struct dependency *d) {
    struct node *node = o->shared->host->node;
    struct dependency folded = {DEPENDS_FOLDED, d->group, .shard = d->shard};
    if (!node_enter(node, d->shard)) return false;
    bool is_met = monotonic_is_met(o->dependencies, node, d);
    node_unlock(node, d->shard);
    bool has_folded = dependencies_find(o->dependencies, &folded);
    dependency_fini(&folded);
    return is_met && !has_folded;
}

static void take_dependency(struct order *o, const struct dependency *d) {
    uint32_t shards = o->shared->host->node->shard_count;
    if (d->shard >= shards) return; /* of another cluster */
    o->table_bytes += 2 * sizeof *d + d->count * sizeof *d->dots;
    if (o->table_bytes > TABLE_BYTES_MAX) return;
    if (d->group == dependencies_config(o->dependencies)->group) {
        if (!o->unmet) o->unmet = mem_zero(shards, sizeof *o->unmet);
        o->unmet[d->shard] = true;
        if (is_needless(o, d)) return;
    }
    dependencies_add(o->dependencies, d);
}

static void complete(struct order *o) {
    o->is_complete = true;
    buf_fini(&o->processes);
    dependencies_begin_wait(o->dependencies, node_now(o->shared->host->node).mono_us);
    gossip_check_ended(o->shared->host->node->gossip);
    review(o);
    dependencies_tell(o->dependencies, &(struct dependency){.kind = DEPENDS_COMPLETE});
}

static void take(void *state, struct unpacker *frame) {
    struct order *o = state;
    if (frame->rest.len > 2 * (size_t)DEPENDENCIES_FRAME_BYTES) unpack_fail(frame);
    for (struct dependency d; dependency_unpack(frame, &o->processes, &d); dependency_fini(&d)) {
        if (o->is_complete || (d.kind > DEPENDS_FOLDED && d.kind != DEPENDS_COMPLETE))
            unpack_fail(frame);
        else if (d.kind == DEPENDS_COMPLETE)
            complete(o);
        else if (d.kind == DEPENDS_PURGE || d.kind == DEPENDS_SOFT_PURGE)
            repeat_purge(o, &d);
        else
            take_dependency(o, &d);
    }
    charge(o);
}

/* ------------------------------------------------------------------- rounds */

/* This node has no vectors of other groups. It trusts that a node which has been up for a round has passed its writes on. The homes of ordered
 * commands are sources, too. */
static void list_sources(const struct host *h, struct dependency *stable) {
    if (!h->node->mesh && !atomic_load(&h->router->orders)) return;
    struct member_info *members = NULL;
    size_t count = node_list_members(h->node->mesh ? h->node->mesh : h->node, &members);
    for (size_t i = 0; i < count; i++)
        if (members[i].status <= MEMBER_UP) dependency_raise(stable, (struct named_dot){members[i].id, 1});
    mem_free(members);
}

static void begin_round(struct shared *all, int64_t now_us) {
    gossip_copy_applied(all->host->node->gossip, all->applied);
    all->round_us = now_us;
}

static void end_round(struct shared *all) {
    struct dependency stable = {.kind = DEPENDS_STABLE};
    list_sources(all->host, &stable);
    for (struct fifo_link *link = all->orders.first; link; link = link->behind) {
        struct order *o = link->item;
        uint64_t sent = dependencies_size(o->dependencies).sent;
        if (sent != o->sent) o->rounds_left = ROUNDS_TO_FOLD;
        o->sent = sent;
        if (!o->rounds_left) continue;
        o->rounds_left--;
        dependencies_tell(o->dependencies, &stable);
    }
    dependency_fini(&stable);
}

/* A client may have heard of a logout by an event or an invalidation, without a read. */
static void tell_removals(struct host *h, struct copy_changes *from) {
    struct buf changes = copy_index_take_changes(host_copy_index(h), from);
    for (size_t at = 0; at < changes.len; at += sizeof(struct copy_change)) {
        const struct copy_change *c = (const struct copy_change *)(changes.data + at);
        if (!node_enter_merging(h->node, c->shard)) continue;
        if (shard_try_merge_key(h->node->shards[c->shard], c->key_hash))
            monotonic_note_change(leaf_dependencies(((struct invalidations *)c->holder)->leaf), h->node, c->shard, c->key_hash);
        node_unlock(h->node, c->shard);
    }
    buf_fini(&changes);
}

static int64_t step(void *shared, int64_t now_us) {
    struct shared *all = shared;
    const struct node *node = all->host->node;
    tell_removals(all->host, all->changes);
    if (!all->orders.first) return INT64_MAX;
    if (now_us < all->look_us) return all->look_us;
    struct gossip_reach before = all->reach;
    struct replica_id self = gossip_self(node->gossip);
    all->reach = gossip_reach(node_wide(node));
    for (struct fifo_link *link = all->orders.first; link; link = link->behind) {
        struct order *o = link->item;
        if (replica_id_compare(self, o->self) != 0) leaf_fail(o->leaf, "the member resyncs");
        if (before.reached != all->reach.reached || before.members != all->reach.members) tell_reach(o);
        if (o->is_complete) review(o);
        charge(o);
    }
    if (now_us >= all->round_us + ROUND_US && gossip_members_have(node->gossip, all->applied)) {
        end_round(all);
        begin_round(all, now_us);
    }
    return all->look_us = now_us + LOOK_US;
}

/* -------------------------------------------------------------- the service */

static void send_items(void *leaf, struct bytes items) { leaf_send(leaf, LEAF_ORDER, LANE_URGENT, items); }

static void *attach(void *shared, struct leaf *leaf) {
    struct shared *all = shared;
    const struct host *h = all->host;
    struct order *o = mem_alloc(sizeof *o);
    uint32_t group = host_dependency_group(h, GROUP_OWN);
    *o = (struct order){all, leaf, .self = gossip_self(h->node->gossip)};
    o->dependencies = dependencies_new(&(struct dependencies_config){h->run_id[0], group, .self = replicas_find(h->node->replicas, o->self),
                                                                     .send = send_items, .arg = leaf, .options = h->config});
    dependencies_begin_wait(o->dependencies, node_now(h->node).mono_us);
    if (!all->orders.first) {
        all->reach = gossip_reach(node_wide(h->node));
        begin_round(all, node_now(h->node).mono_us);
    }
    fifo_add(&all->orders, &o->link, o);
    tell_reach(o);
    return o;
}

static void detach(void *state) {
    struct order *o = state;
    fifo_remove(&o->shared->orders, &o->link);
    leaf_charge(o->leaf, -(int64_t)o->charged);
    dependencies_close(o->dependencies);
    buf_fini(&o->processes);
    mem_free(o->unmet);
    mem_free(o);
}

static void *open_shared(struct host *h, struct leaf_runner *r) {
    struct shared *all = mem_alloc(sizeof *all);
    *all = (struct shared){h, leaf_runner_changes(r), .applied = mem_zero(h->node->shard_count, sizeof *all->applied)};
    return all;
}

static void close_shared(void *shared) {
    struct shared *all = shared;
    for (uint32_t s = 0; s < all->host->node->shard_count; s++) vclock_fini(&all->applied[s]);
    mem_free(all->applied);
    mem_free(all);
}

const struct member_service order_member_service = {
    .open = open_shared, .close = close_shared, .attach = attach, .detach = detach, .take = take, .step = step};
