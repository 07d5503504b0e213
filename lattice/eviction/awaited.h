/* The names of keys whose values were evicted, or have come as ghosts in lean messages (replication/lean.h), while clients listen for
 * changes.
 *
 * Clients must be notified when such a key is removed. But ghosts and deletes have only its hash.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_EVICTION_AWAITED_H
#define ANNEAL_LATTICE_EVICTION_AWAITED_H

#include "core/table.h"
#include "lattice/storage/hooks.h"

struct awaited_key {
    uint64_t hash;
    uint32_t name_len;
    bool has_expired; /* clients were notified of the expiry */
    uint8_t name[];
};
static inline struct key_ref awaited_ref(const struct awaited_key *one) {
    return (struct key_ref){bytes_of(one->name, one->name_len), one->hash};
}
uint64_t awaited_bytes(size_t name_len); /* the approximate memory of one entry */

/* Starts as {0}; awaited_fini resets it. */
struct awaited_keys {
    struct table table;
    struct mem_account account;
};
struct awaited_key *awaited_find(const struct awaited_keys *all, uint64_t key_hash);
struct awaited_key *awaited_add(struct awaited_keys *all, struct key_ref ref);
void awaited_remove(struct awaited_keys *all, struct awaited_key *one);
void awaited_fini(struct awaited_keys *all);

/* watch.c. The shard's `watched` must not be NULL. */
void watched_ghost_comes(struct shard *shard, const struct bare_write *write); /* the write must have its key's name */
void watched_ghosts_go(struct shard *shard, uint64_t key_hash, enum kind kind, int64_t was_due);
void watched_keep_name(struct shard *shard, struct key_ref ref);
void watched_ghosts_expire(struct shard *shard, uint64_t key_hash);
void watched_ghosts_extended(struct shard *shard, uint64_t key_hash);
void watched_refilled(struct shard *shard, uint64_t key_hash);
/* The functions below allow `watched` to be NULL. */
/* True while the values of an expired key are evicted or come back. The key stays held meanwhile, or it would expire twice. */
bool watched_keeps_held(const struct shard *shard, uint64_t key_hash);
const struct awaited_key *watched_awaited(const struct shard *shard, uint64_t key_hash);
uint64_t watched_names_bytes(const struct shard *shard);

#endif
