/* Compact floors: counter resets that wait for an absent or late member, stored without the counters' names.
 *
 * Example: `c` counts 5, and is partitioned. `a` deletes the counter. Its dead entry takes as much memory as the counter did, until `c` is
 * back. So a full node keeps only the element's hash and the floor, in 16 bytes. When `c` comes back with a total of 8, the counter is 3.
 *
 * A compact floor merges like any other, so it may be applied twice or late. It is applied to each entry that arrives. Answers and images
 * carry the floors that their reader may lack, and the reader applies them to its entries.
 * Other tables are sent empty. The reader then knows that these resets are not forgotten, and keeps its dead entries.
 *
 *   floors := count (replica:0 vector count (hash floor_n floor)*)*
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_REPLICATION_FLOORS_H
#define ANNEAL_LATTICE_REPLICATION_FLOORS_H

#include "lattice/values/element.h"
#include "lattice/values/wire.h"

struct floors; /* a table of one replica; a shard has a list of them */
struct handle;
struct shard;

/* Makes compact floors of the stuck resets (forget.c), unless the shard has `bytes_max` of them. */
void shard_compact_resets(struct shard *shard, uint64_t bytes_max);
void shard_compact_late_resets(struct shard *shard); /* compacts the resets that wait for a reachable member */

/* Keeps the floor of a dead entry. A late floor will soon be forgotten, so eviction makes no room for it. */
void floors_keep(struct shard *shard, const struct handle *handle, const struct increment *dead, bool is_late);
/* Raises the floor of an entry of this element. False: no later floor is stored. */
bool floors_apply(const struct shard *shard, const struct handle *handle, struct increment *entry);
bool floors_have(const struct shard *shard, uint32_t replica, uint64_t key_hash, uint64_t field_hash);
/* Drops the floors that are confirmed: the replicas `among` have applied the writes `confirmed`. NULL means all, for either. */
void floors_forget(struct shard *shard, const struct vclock *among, const struct vclock *confirmed);
uint64_t floors_bytes(const struct shard *shard);

void floors_write(const struct shard *shard, struct wire_writer *w, const struct vclock *asker);
/* Skips encoded floors, and sets `bad` if they are malformed. `replicas` gets an entry for each replica with a table. */
void floors_skip(struct wire_reader *r, struct vclock *replicas);
/* Merges floors that floors_skip has checked. Their sender had applied `theirs`. */
void floors_merge(struct shard *shard, struct wire_reader r, const struct vclock *theirs);

#endif
