#include "lattice/eviction/awaited.h"

#define SLOT_BYTES 12U /* a table slot, with its share of the free slots */

static size_t size_of(size_t name_len) { return sizeof(struct awaited_key) + name_len; }

uint64_t awaited_bytes(size_t name_len) { return mem_held(size_of(name_len)) + SLOT_BYTES; }

static bool has_hash(void *item, const void *hash) { return ((const struct awaited_key *)item)->hash == *(const uint64_t *)hash; }

struct awaited_key *awaited_find(const struct awaited_keys *all, uint64_t key_hash) {
    return all->table.count ? table_find(&all->table, key_hash, has_hash, &key_hash) : NULL;
}

struct awaited_key *awaited_add(struct awaited_keys *all, struct key_ref ref) {
    struct awaited_key *one = mem_take(&all->account, size_of(ref.name.len));
    one->hash = ref.hash;
    one->name_len = (uint32_t)ref.name.len;
    one->has_expired = false;
    if (ref.name.len) memcpy(one->name, ref.name.data, ref.name.len);
    table_insert(&all->table, ref.hash, one, &all->account);
    return one;
}

void awaited_remove(struct awaited_keys *all, struct awaited_key *one) {
    table_remove(&all->table, one->hash, one, &all->account);
    mem_give(&all->account, one, size_of(one->name_len));
    if (!all->table.count) awaited_fini(all);
}

void awaited_fini(struct awaited_keys *all) {
    size_t at = 0;
    for (struct awaited_key *one; (one = table_next(&all->table, &at));) mem_give(&all->account, one, size_of(one->name_len));
    table_fini(&all->table, &all->account);
    *all = (struct awaited_keys){0};
}
