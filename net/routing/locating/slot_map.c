#include "net/routing/locating/slot_map.h"

#include "core/locks.h"
#include "net/routing/destination.h"

struct group_id group_named(struct bytes text) {
    struct group_id name = {0};
    if (!text.len || text.len >= sizeof name.text) return name;
    memcpy(name.text, text.data, text.len);
    if (strspn(name.text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") != text.len) name = (struct group_id){0};
    return name;
}

struct slot_map *slot_map_new(struct node *node, const char *group) {
    struct slot_map *a = mem_zero(1, sizeof *a);
    a->node = node;
    a->thawed_ms = mem_zero(node->shard_count, sizeof *a->thawed_ms);
    a->trusted_until_us = INT64_MAX;
    a->names[GROUP_OWN] = group_named(bytes_str(group));
    atomic_store(&a->named, GROUP_FIRST_OTHER);
    atomic_store(&a->changes, 1);
    lock_init(&a->lock, LOCK_SLOT_MAP);
    return a;
}

void slot_map_free(struct slot_map *a) {
    pthread_mutex_destroy(&a->lock);
    mem_free((void *)a->thawed_ms);
    mem_free(a);
}

uint64_t slot_map_refresh(struct host *h, uint64_t nodes) {
    atomic_fetch_or(&host_slot_map(h)->asked_nodes, nodes);
    uint64_t refresh_id = atomic_fetch_add(&host_slot_map(h)->refreshes_wanted, 1) + 1;
    destination_kind(GROUP_OWN)->wake(h);
    return refresh_id;
}

struct holders slot_map_holders(struct slot_map *a) {
    pthread_mutex_lock(&a->lock);
    struct holders holders = a->holders;
    pthread_mutex_unlock(&a->lock);
    return holders;
}

/* ------------------------------------------------------------------ finding */

static uint32_t shard_of(const struct node *node, unsigned database, struct bytes key) {
    if (!database && !database_has_head(key)) return node_shard_of(node, key);
    uint8_t *stored = mem_alloc(DATABASE_HEAD_BYTES + key.len);
    uint32_t shard = node_shard_of(node, database_store(database, key, stored));
    mem_free(stored);
    return shard;
}

struct key_location slot_map_locate_moving(const struct slot_map *a, uint64_t word, unsigned stored_database, struct bytes key) {
    uint32_t shard = shard_of(a->node, stored_database, key);
    uint8_t owner = (uint8_t)word, to = (uint8_t)(word >> 8);
    bool is_frozen = slot_freezes(word, shard);
    return (struct key_location){slot_holder(word, shard), owner, is_frozen, is_frozen && to == GROUP_OWN, slot_concerns_us(word)};
}

bool slot_map_shows(const struct slot_map *a, struct bytes stored_name) {
    if (!a || atomic_load_explicit(&a->is_whole, memory_order_relaxed)) return true;
    struct bytes key = database_shown(stored_name);
    return slot_map_locate(a, slot_of(key), database_of(stored_name), key).group == GROUP_OWN;
}

void slot_map_own_slots(const struct slot_map *a, uint32_t shard, struct slot_set *out) {
    *out = (struct slot_set){0};
    for (unsigned slot = 0; slot < SLOTS; slot++) {
        uint64_t word = atomic_load_explicit(&a->words[slot], memory_order_acquire);
        if (slot_holder(word, shard) == GROUP_OWN) slot_set_add(out, slot);
    }
}

bool slot_map_freezes(struct slot_map *a, uint32_t shard) {
    if (!a || !slot_map_is_unsettled(a, node_now(a->node).mono_us)) return false;
    for (unsigned slot = 0; slot < SLOTS; slot++) {
        uint64_t word = atomic_load_explicit(&a->words[slot], memory_order_relaxed);
        if (slot_freezes(word, shard) && slot_concerns_us(word)) return true;
    }
    return false;
}
