/* Any thread may **learn** of newer claims (claims.h). The migration thread **publishes** them in the slot map, which routing reads. */
#include "core/log.h"
#include "lattice/merging/merging.h"
#include "net/routing/invalidation/copy_index.h"
#include "net/groups/group.h"
#include "net/groups/plan.h"

#define SETTLE_US 5000000 /* other nodes know of a migration by then */

static bool has_other_owners(const struct map *a, const struct map *b) {
    for (unsigned slot = 0; slot < SLOTS; slot++)
        if (!group_is(&ranges_find(&a->claims, slot)->owner, &ranges_find(&b->claims, slot)->owner)) return true;
    return false;
}

bool grouped_learn_map(struct group_state *g, const struct map *map) {
    pthread_mutex_lock(&g->lock);
    if (map->founded && map->founded < g->map.founded && has_other_owners(&g->map, map))
        log_line(LOG_WARNING,
                 "groups: other nodes had assigned the slots before this node reached them, and their slot map applies from now on. "
                 "Keys that were written to the wrong group meanwhile are not served");
    bool is_news = map_join(&g->map, map);
    g->slot_map->learned += is_news;
    if (is_news) waker_ring(&g->migrator);
    pthread_mutex_unlock(&g->lock);
    return is_news;
}

bool grouped_learn_packed(struct group_state *g, struct bytes packed) {
    struct map map;
    if (!map_unpack(packed, &map)) return false;
    grouped_learn_map(g, &map);
    map_fini(&map);
    return true;
}

uint64_t grouped_copy_map(struct group_state *g, struct map *out) {
    map_fini(out);
    pthread_mutex_lock(&g->lock);
    map_join(out, &g->map);
    uint64_t learned = g->slot_map->learned;
    pthread_mutex_unlock(&g->lock);
    return learned;
}

/* GROUP_NONE: there are too many groups. */
static unsigned number_of(struct slot_map *a, const struct group_id *name) {
    unsigned number = GROUP_OWN;
    pthread_mutex_lock(&a->lock);
    unsigned named = atomic_load(&a->named);
    while (number < named && (destination_is_home(number) || !group_is(&a->names[number], name))) number++;
    if (number == named && named < GROUP_NUMBERS) {
        a->names[number] = *name;
        atomic_store(&a->named, named + 1);
    }
    pthread_mutex_unlock(&a->lock);
    return number % GROUP_NUMBERS;
}

/* --------------------------------------------------------------- publishing */

static uint64_t word_of(struct slot_map *a, const struct claim *c) {
    unsigned owner = number_of(a, &c->owner), to = number_of(a, &c->to);
    return owner | to << 8 | (c->is_frozen ? (c->span_log + 1) << SLOT_FROZEN_AT : 0) | c->done << SLOT_DONE_AT |
           (uint64_t)claim_end(c, NODE_SHARDS_MAX) << SLOT_END_AT;
}

/* For expiry_events.h. The slots of a new range may have had different words. */
static void note_thawed(struct slot_map *a, const struct slot_range *range, uint64_t word) {
    int64_t now_ms = node_now(a->node).wall_ms;
    for (uint64_t slot = range->first, last = word; slot <= range->last; slot++) {
        uint64_t old = atomic_load_explicit(&a->words[slot], memory_order_relaxed);
        if (old == word || old == last || !slot_concerns_us(old)) continue;
        for (uint32_t s = slot_done(old); slot_freezes(old, s) && s < a->node->shard_count; s++) atomic_store(&a->thawed_ms[s], now_ms);
        last = old;
    }
}

/* The slots in which some keys change their group, and the subset in which this group loses keys. */
struct moved_slots {
    struct slot_set all, own;
};

static void find_moved(const struct slot_map *a, const struct slot_range *range, uint64_t word, struct moved_slots *out) {
    bool moves = false, leaves = false;
    uint64_t last = word;
    for (unsigned slot = range->first; slot <= range->last; slot++) {
        uint64_t old = slot_map_word(a, slot);
        if (old != last) moves = leaves = false;
        for (uint32_t s = 0; old != last && s < a->node->shard_count; s++) {
            moves |= slot_holder(old, s) != slot_holder(word, s);
            leaves |= slot_holder(old, s) == GROUP_OWN && slot_holder(word, s) != GROUP_OWN;
        }
        last = old;
        if (moves) slot_set_add(&out->all, slot);
        if (leaves) slot_set_add(&out->own, slot);
    }
}

static void suspect_copies(const struct slot_map *a, const struct moved_slots *moved) {
    if (!a->copies) return;
    copy_index_suspect(a->copies, COPIES_OF_LEAVES, &moved->all);
    copy_index_suspect(a->copies, COPIES_OF_NODES, &moved->own);
}

/* The new group does not know which nodes have copies. So copies become suspect before it can reply, and again afterwards, for the fetches
 * in between. */
static void store_words(struct slot_map *a, const struct slot_range *range, uint64_t word) {
    struct moved_slots moved = {0};
    find_moved(a, range, word, &moved);
    suspect_copies(a, &moved);
    for (unsigned slot = range->first; slot <= range->last; slot++) atomic_store_explicit(&a->words[slot], word, memory_order_release);
    atomic_fetch_add(&a->changes, 1);
    suspect_copies(a, &moved);
}

/* A participant sees every step of a migration. So only the shards of one attempt become frozen, and the earlier ones were frozen before. */
static bool publish_range(struct slot_map *a, const struct slot_range *range) {
    uint64_t word = word_of(a, &range->claim), old = atomic_load(&a->words[range->first]), frozen = word & SLOT_FROZEN ? word : old;
    uint32_t shards[1U << CLAIM_SPAN_LOG_MAX], count = 0;
    unsigned same = range->first;
    while (same <= range->last && atomic_load_explicit(&a->words[same], memory_order_relaxed) == word) same++;
    if (same > range->last) return true;
    for (uint32_t s = slot_done(frozen); slot_concerns_us(word) && slot_freezes(frozen, s) && s < a->node->shard_count; s++)
        shards[count++] = s;
    for (size_t i = 0; i < count && old & SLOT_FROZEN; i++) expire_catch_up(a->node, shards[i]); /* expired keys were not copied */
    if (!node_enter_several(a->node, shards, count)) return false;
    bool is_due = true; /* expire_catch_up skips a shard that is merging */
    for (size_t i = 0; i < count && old & SLOT_FROZEN; i++) is_due &= !shard_is_merging(a->node->shards[shards[i]]);
    if (is_due) {
        note_thawed(a, range, word);
        store_words(a, range, word);
    }
    while (count) node_unlock(a->node, shards[--count]);
    return is_due;
}

static struct holders holders_of(struct slot_map *a, const struct map *map) {
    struct group_id names[GROUPS_MAX];
    struct holders h = {.count = map_groups(map, names), .epoch = map_epoch(map)};
    for (size_t i = 0; i < h.count; i++) h.groups[i] = (uint8_t)number_of(a, &names[i]);
    return h;
}

bool slot_map_publish(struct slot_map *a, const struct map *map) {
    struct holders holders = holders_of(a, map);
    bool is_whole = holders.count == 1 && holders.groups[0] == GROUP_OWN, is_reached = plan_is_reached(map);
    if (!is_whole) atomic_store(&a->is_whole, false);
    if (!is_reached) atomic_store(&a->unsettled_until_us, INT64_MAX);
    RANGES_EACH (range, &map->claims)
        if (!publish_range(a, range)) return false;
    atomic_store(&a->is_whole, is_whole);
    pthread_mutex_lock(&a->lock);
    bool has_moved = a->holders.count && a->holders.epoch != holders.epoch;
    if (is_reached && (has_moved || atomic_load(&a->unsettled_until_us) == INT64_MAX))
        atomic_store(&a->unsettled_until_us, node_now(a->node).mono_us + SETTLE_US);
    a->holders = holders;
    pthread_mutex_unlock(&a->lock);
    return true;
}
