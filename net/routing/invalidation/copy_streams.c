/* The member's end of copy_streams.h. */
#include "net/routing/invalidation/copy_streams.h"

#include "core/locks.h"
#include "net/options/options.h"
#include "net/routing/invalidation/copy_index.h"

#define PING_US 100000

struct copy_streams {
    struct host *host;
    int64_t ping_us;                            /* when the next ping is due; 0: the node has no leaves */
    _Atomic int64_t complete_us[GROUP_NUMBERS]; /* the group's changes before this time have come */
    pthread_mutex_t lock;                       /* guards the fields below */
    unsigned map_changes;                       /* when `slots` was made */
    struct buf slots;                           /* (group text)*, with the packed slots of each group that has some */
};

/* Both groups have keys of a slot that moves. */
static void slots_of(const struct slot_map *map, unsigned group, struct slot_set *out) {
    *out = (struct slot_set){0};
    for (unsigned slot = 0; slot < SLOTS; slot++) {
        uint64_t word = slot_map_word(map, slot);
        if ((uint8_t)word == group || (uint8_t)(word >> 8) == group) slot_set_add(out, slot);
    }
}

/* ------------------------------------------------------------------ sending */

static struct route *route_to(const struct copy_streams *c, unsigned group) { return destination_kind(group)->route(c->host, group); }

static void tell_groups(const struct copy_streams *c, struct buf *items) {
    struct holders holders = slot_map_holders(host_slot_map(c->host));
    for (size_t i = 0; i < holders.count; i++)
        if (holders.groups[i] > GROUP_OWN) route_tell(route_to(c, holders.groups[i]), buf_bytes(items));
    gossip_streams_flush(node_wide(c->host->node));
    buf_fini(items);
}

/* A group is not told when a leaf goes, so the limit has room for entries that no leaf needs any more. */
static uint64_t most_entries(const struct host *h) {
    return (uint64_t)(2 * copy_index_counts(host_copy_index(h)).leaves_tracked_copies + config_integer(h->config, OPTION_LEAF_MAX_COPIES));
}

/* No copy is older than the first leaf, so its first heartbeat need not wait for the groups that have a stream. */
static void begin_pings(struct copy_streams *c, int64_t now_us) {
    struct holders holders = slot_map_holders(host_slot_map(c->host));
    for (const uint8_t *group = holders.groups; group < holders.groups + holders.count; group++)
        if (*group > GROUP_OWN && route_look(route_to(c, *group)).is_welcome) atomic_store(&c->complete_us[*group], now_us);
}

int64_t copy_streams_step(struct copy_streams *c, int64_t now_us) {
    bool has_leaves = copy_index_has_leaves(host_copy_index(c->host));
    struct buf ping = {0};
    if (!has_leaves && !c->ping_us) return INT64_MAX;
    if (now_us < c->ping_us) return c->ping_us;
    if (!c->ping_us) begin_pings(c, now_us);
    pack_number(&ping, ITEM_COPIES_PING);
    pack_number(&ping, (uint64_t)now_us);
    pack_number(&ping, has_leaves ? most_entries(c->host) : 0);
    tell_groups(c, &ping);
    c->ping_us = has_leaves ? now_us + PING_US : 0;
    return has_leaves ? c->ping_us : INT64_MAX;
}

void copy_streams_forget(struct copy_streams *c, const uint64_t *ids, size_t count) {
    struct buf items = {0};
    for (size_t i = 0; i < count; i++) {
        pack_number(&items, ITEM_COPY_FORGET);
        pack_number(&items, ids[i]);
    }
    if (count) tell_groups(c, &items);
}

/* ---------------------------------------------------------------- receiving */

/* Slots that this node's map gives to other groups became suspect when they moved. */
static void suspect(const struct route_link *link, const struct slot_set *among) {
    struct slot_set slots;
    if (!copy_index_has_leaves(host_copy_index(link->host)) || link->number == GROUP_OWN) return;
    slots_of(host_slot_map(link->host), link->number, &slots);
    for (size_t i = 0; among && i < SLOTS / 64; i++) slots.bits[i] &= among->bits[i];
    copy_index_suspect(host_copy_index(link->host), COPIES_OF_LEAVES, &slots);
}

void copy_streams_lost(const struct route_link *link) { suspect(link, NULL); }

void copy_streams_take(const struct route_link *link, enum serving_item item, struct unpacker *u) {
    struct copy_streams *c = link->host->router->copy_streams;
    struct slot_set slots;
    if (!c) {
        unpack_fail(u);
    } else if (item == ITEM_COPY_INVALID) {
        copy_index_invalidate(host_copy_index(c->host), unpack_at_most(u, COPY_ID_MAX));
    } else if (item == ITEM_COPIES_PONG) {
        atomic_store(&c->complete_us[link->number], (int64_t)unpack_at_most(u, INT64_MAX));
    } else {
        slot_set_unpack(u, &slots);
        suspect(link, &slots);
    }
}

/* --------------------------------------------------------------------- ages */

static void list_slots(struct copy_streams *c, const struct slot_map *map) {
    struct buf packed = {0};
    struct slot_set slots;
    c->map_changes = atomic_load(&map->changes);
    c->slots.len = 0;
    for (unsigned group = GROUP_OWN; group < atomic_load(&map->named); group++, packed.len = 0) {
        slots_of(map, group, &slots);
        if (!slot_set_count(&slots)) continue;
        slot_set_pack(&slots, &packed);
        pack_number(&c->slots, group);
        pack_text(&c->slots, buf_bytes(&packed));
    }
    buf_fini(&packed);
}

/* This node's own group also has an age while its slots may have moved unnoticed. */
void copy_streams_each_age(struct copy_streams *c, void (*visit)(void *arg, uint64_t age_ms, struct bytes slots), void *arg) {
    const struct slot_map *map = host_slot_map(c->host);
    pthread_mutex_lock(&c->lock);
    int64_t now_us = node_now(c->host->node).mono_us;
    if (!slot_map_may_be_stale(map, now_us)) atomic_store(&c->complete_us[GROUP_OWN], now_us);
    if (c->map_changes != atomic_load(&map->changes)) list_slots(c, map);
    for (struct unpacker u = {buf_bytes(&c->slots), false}; unpack_more(&u);) {
        int64_t complete_us = atomic_load(&c->complete_us[unpack_number(&u)]);
        struct bytes slots = unpack_text(&u);
        if (complete_us < now_us) visit(arg, (uint64_t)(now_us - complete_us + MS - 1) / MS, slots);
    }
    pthread_mutex_unlock(&c->lock);
}

/* ----------------------------------------------------------------- lifetime */

struct copy_streams *copy_streams_new(struct host *host) {
    struct copy_streams *c = mem_zero(1, sizeof *c);
    c->host = host;
    lock_init(&c->lock, LOCK_COPY_STREAMS);
    return c;
}

void copy_streams_free(struct copy_streams *c) {
    pthread_mutex_destroy(&c->lock);
    buf_fini(&c->slots);
    mem_free(c);
}
