/* A command that works on a key in slices **reserves** it, since the shard is unlocked in between. Until it releases the key, other clients
 * of the key wait, the key is not evicted, and writes of peers to it wait with them: these stay concurrent to the whole command.
 *
 * Hold the shard's lock for every call. */
#ifndef ANNEAL_LATTICE_REPLICATION_RESERVED_H
#define ANNEAL_LATTICE_REPLICATION_RESERVED_H

#include "lattice/replication/exchange.h"

/* `owner` identifies the command. The key must not be reserved already. config.total counts reservations in `reserved`. */
void shard_reserve(struct shard *shard, uint64_t key_hash, const void *owner);
void shard_release(struct shard *shard, uint64_t key_hash);
const void *shard_reserver(const struct shard *shard, uint64_t key_hash); /* NULL: the key is not reserved */
/* True if a command other than `owner`, which may be NULL, has reserved a key. */
bool shard_has_reserved(const struct shard *shard, const void *owner);

/* The last delta of a peer that had to wait for a reserved key. `counter` is 0 if there was none. */
struct waiting_write {
    uint32_t origin;
    uint64_t counter;
};
struct waiting_write shard_waiting_write(const struct shard *shard, uint64_t key_hash);
bool reserved_delays(struct shard *shard, uint64_t key_hash, struct waiting_write write); /* false: the key is not reserved */

/* shard_read_delta, but STATUS_ERR_GAP if the delta touches a reserved key. */
enum status shard_offer_delta(struct shard *shard, struct wire_reader *reader, int64_t now_ms) MUST_CHECK;
/* Skips a delta, and tells whether it would have to wait: STATUS_ERR_BUSY for a reserved key, STATUS_ERR_GAP for other writes. */
enum status shard_check_delta(struct shard *shard, struct wire_reader *reader) MUST_CHECK;

/* A shard is quiet while none of its keys is reserved. Reservations that span round trips may overlap for ever, so new ones
 * give way to work that needs a quiet shard: a pull, a flush, a backup or a migration. Times are monotonic. Hold the shard's lock. */

/* True if only `owner`, which may be NULL, has reserved keys. If not, ask again within 50 ms. */
bool shard_ask_quiet(struct shard *shard, const void *owner, int64_t now_us);
bool shard_wants_quiet(const struct shard *shard, int64_t now_us); /* a new reservation should wait */

#endif
