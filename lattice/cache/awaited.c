#include "lattice/cache/awaited.h"

static bool has_hash(void *item, const void *hash) { return ((const struct awaited_key *)item)->ref.hash == *(const uint64_t *)hash; }

struct awaited_key *awaited_find(const struct awaited_keys *all, uint64_t key_hash) {
    return all->table.count ? table_find(&all->table, key_hash, has_hash, &key_hash) : NULL;
}

struct awaited_key *awaited_add(struct awaited_keys *all, struct key_ref ref) {
    struct awaited_key *one = mem_take(&all->account, sizeof *one + ref.name.len);
    one->ref = (struct key_ref){bytes_of(one->name, ref.name.len), ref.hash};
    one->has_expired = false;
    memcpy(one->name, ref.name.data, ref.name.len);
    table_insert(&all->table, ref.hash, one, &all->account);
    return one;
}

void awaited_remove(struct awaited_keys *all, struct awaited_key *one) {
    table_remove(&all->table, one->ref.hash, one, &all->account);
    mem_give(&all->account, one, sizeof *one + one->ref.name.len);
    if (!all->table.count) awaited_fini(all);
}

void awaited_fini(struct awaited_keys *all) {
    size_t at = 0;
    for (struct awaited_key *one; (one = table_next(&all->table, &at));) mem_give(&all->account, one, sizeof *one + one->ref.name.len);
    table_fini(&all->table, &all->account);
    *all = (struct awaited_keys){0};
}
