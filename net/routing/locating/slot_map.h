/* The slot map says which group has a key. net/groups publishes it, and commands read it without a lock.
 *
 * A change for one shard is published while that shard is locked. So a command that has checked its keys under their locks may write them,
 * and a migration that has frozen a shard sees all such writes.
 *
 * Group numbers are local to this node, and are never reused. */
#ifndef ANNEAL_NET_ROUTING_LOCATING_SLOT_MAP_H
#define ANNEAL_NET_ROUTING_LOCATING_SLOT_MAP_H

#include "net/node/node.h"
#include "net/routing/invalidation/hot_copies.h"

#define GROUPS_MAX 200U /* in one map */

struct group_id {
    char text[GOSSIP_GROUP_MAX];
};
struct group_id group_named(struct bytes text); /* empty if the name is invalid */
static inline bool group_is(const struct group_id *a, const struct group_id *b) { return strcmp(a->text, b->text) == 0; }

enum { GROUP_NONE = 0, GROUP_OWN = 1, GROUP_FIRST_OTHER = 4, GROUP_NUMBERS = 256 }; /* destination.h has the numbers between */

#define SLOT_FROZEN_AT 16
#define SLOT_FROZEN (7U << SLOT_FROZEN_AT) /* bits of slot_map.words: 0, or n if 2^(n-1) shards are frozen */
#define SLOT_DONE_AT 19
_Static_assert(NODE_SHARDS_MAX < 1U << (32 - SLOT_DONE_AT), "a word has room for all shards");
#define SLOT_END_AT 32
static inline uint32_t slot_done(uint64_t word) { return (uint32_t)word >> SLOT_DONE_AT; }
/* The group that has a slot's keys in this shard. */
static inline uint8_t slot_holder(uint64_t word, uint32_t shard) {
    return (uint8_t)(shard < slot_done(word) || shard >= word >> SLOT_END_AT ? word >> 8 : word);
}
static inline uint32_t slot_frozen_count(uint64_t word) { return 1U << ((word & SLOT_FROZEN) >> SLOT_FROZEN_AT) >> 1; }
static inline bool slot_freezes(uint64_t word, uint32_t shard) {
    return shard >= slot_done(word) && shard < slot_done(word) + slot_frozen_count(word);
}
static inline bool slot_concerns_us(uint64_t word) { return (uint8_t)word == GROUP_OWN || (uint8_t)(word >> 8) == GROUP_OWN; }

struct slot_map {
    struct node *node;
    struct group_id names[GROUP_NUMBERS]; /* the first `named` entries never change */
    atomic_uint named;
    atomic_uint changes;                /* counts published changes */
    atomic_bool is_whole;               /* this group has all slots, and none moves */
    _Atomic int64_t unsettled_until_us; /* until then, a migration is planned, running or just over */
    _Atomic uint64_t words[SLOTS];      /* owner:8 to:8 frozen:3 done:13 end:32; 0 until the first map is published */
    _Atomic int64_t *thawed_ms;         /* by shard: when this group's last migration of it ended; 0: never */
    struct staleness staleness;         /* invalidation counters of hot copies, by slot */
    struct copy_index *copies;          /* the copies that leaves keep; may be NULL */
    _Atomic uint64_t learned;           /* counts changes to the claims, published or not; 0: no claims yet */
    atomic_bool is_mapless;             /* the wait for the first map has timed out */
    atomic_bool is_unconfirmed;         /* the map may be stale, and no node has confirmed it in time */
    _Atomic int64_t trusted_until_us;   /* a running process keeps extending this; slots may move while it is stalled */
    _Atomic uint64_t asked_nodes, refreshes_wanted, refreshes_done;
    pthread_mutex_t lock; /* guards `holders` */
    struct holders {
        uint8_t groups[GROUPS_MAX]; /* groups that own or receive slots, by name */
        size_t count;
        uint64_t epoch; /* changes with each move */
    } holders;
};

struct slot_map *slot_map_new(struct node *node, const char *group);
void slot_map_free(struct slot_map *a);

static inline uint64_t slot_map_learned(const struct slot_map *a) { return atomic_load(&a->learned); }
static inline bool slot_map_is_published(const struct slot_map *a) { return atomic_load(&a->words[SLOTS - 1]); }
static inline bool slot_map_may_be_stale(const struct slot_map *a, int64_t now_us) {
    return now_us >= atomic_load(&a->trusted_until_us) || atomic_load(&a->node->memory.missed_ballot);
}
/* True if no key needs to be looked up. `a` may be NULL. */
static inline bool slot_map_owns_all(const struct slot_map *a) { return !a || atomic_load_explicit(&a->is_whole, memory_order_acquire); }
/* Asks `nodes` (slot_map_node_bit) for their maps. The maps are published once refreshes_done reaches the returned id. */
struct host;
uint64_t slot_map_refresh(struct host *h, uint64_t nodes);
static inline uint64_t slot_map_node_bit(uint64_t node) { return UINT64_C(1) << node % 64; }
struct holders slot_map_holders(struct slot_map *a);

/* The group of a key. */
struct key_location {
    uint8_t group;    /* GROUP_NONE: no map is published */
    uint8_t owner;    /* the slot's owner, as cluster clients see it */
    bool is_frozen;   /* `group` is giving the key away */
    bool is_incoming; /* frozen, and moving to this group */
    bool is_near;     /* the key's slot is migrating from or to this group */
};
struct key_location slot_map_locate_moving(const struct slot_map *a, uint64_t word, unsigned stored_database, struct bytes key);
static inline uint64_t slot_map_word(const struct slot_map *a, unsigned slot) {
    return atomic_load_explicit(&a->words[slot], memory_order_acquire);
}
static inline struct key_location slot_map_locate_by(const struct slot_map *a, uint64_t word, unsigned stored_database, struct bytes key) {
    uint8_t owner = (uint8_t)word;
    return owner == (uint8_t)(word >> 8) ? (struct key_location){.group = owner, .owner = owner}
                                         : slot_map_locate_moving(a, word, stored_database, key);
}
static inline struct key_location slot_map_locate(const struct slot_map *a, unsigned slot, unsigned stored_database, struct bytes key) {
    return slot_map_locate_by(a, slot_map_word(a, slot), stored_database, key);
}
/* False for a copy that a migration is making or has not removed yet: clients must not see it. `a` may be NULL. */
bool slot_map_shows(const struct slot_map *a, struct bytes stored_name);
/* Returns the slots whose keys in this locked shard are visible to clients. */
void slot_map_own_slots(const struct slot_map *a, uint32_t shard, struct slot_set *out);
bool slot_map_freezes(struct slot_map *a, uint32_t shard); /* keys of this locked shard are moving in or out */
static inline bool slot_map_is_unsettled(const struct slot_map *a, int64_t now_us) { return now_us < atomic_load(&a->unsettled_until_us); }

#endif
