#include "lattice/lazy_flush.h"

#include "lattice/storage/state.h"

struct flushed_keys {
    struct flushed_keys *next;
    struct shard *holder;
    struct keys_at at;
};

bool shard_resets_lazily(const struct shard *shard) { return shard->config.lazy_flushes && shard_key_total(shard) >= shard_large(shard); }

static void move_table(struct table *to, struct table *from) {
    *to = *from;
    *from = (struct table){0};
}

struct flushed_keys *lazy_flush_begin(struct shard *shard) {
    struct flushed_keys *keys = mem_zero(1, sizeof *keys);
    struct shard *holder = keys->holder = shard_new(0, &(struct shard_config){0});
    move_table(&holder->keys, &shard->keys);
    for (struct base *base = shard->bases; base; base = base->next) move_table(table_make(holder, base->database), &base->keys);
    holder->tallies = shard->tallies;
    if (holder->tallies) holder->tallies->from = &holder->tallies;
    shard->tallies = NULL;
    return keys;
}

void lazy_flush_end(struct shard *shard, struct flushed_keys *keys) {
    struct lazy_flushes *all = shard->config.lazy_flushes;
    keys->holder->account = shard->account;
    keys->holder->aside = shard->aside;
    shard->account = shard->aside = (struct mem_account){0};
    atomic_fetch_add(&all->count, 1);
    keys->next = atomic_load(&all->added);
    while (!atomic_compare_exchange_weak(&all->added, &keys->next, keys)) continue;
}

void lazy_flushes_sweep(struct lazy_flushes *all, size_t most) {
    while (most && (all->taken || (all->taken = atomic_exchange(&all->added, NULL)))) {
        struct flushed_keys *keys = all->taken;
        most = storage_free_keys(keys->holder, &keys->at, most);
        if (!most) return;
        all->taken = keys->next;
        shard_free(keys->holder);
        mem_free(keys);
        atomic_fetch_sub(&all->count, 1);
    }
}
