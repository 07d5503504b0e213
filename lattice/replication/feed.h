/* The feed gives a node's own writes to those that need all of them: the peers, the disk log, and the object store. Each of
 * these readers has a position: the counter of the last write that it was given. It reads everything after that as one
 * delta. Example, after eight writes:
 *
 *     disk log      at 6   reads first: (6, 8] is encoded
 *     peers         at 6   get the same bytes
 *     object store  at 3   is behind, so a new delta (3, 8] is encoded. Values that later writes replaced are not in it
 *
 * So a write is encoded once while all readers keep up. The feed keeps the bytes until the last reader at that position has
 * them, and only if they are short: at most a quarter of the log's limit, and 4 kB on a node with maxmemory.
 *
 * A reader may get bytes that were encoded a moment ago, when some values have changed since. That is like a message that
 * took long to arrive, and merges allow for it.
 *
 * Threads: hold the shard's lock for every call. `position` belongs to its reader. */
#ifndef ANNEAL_LATTICE_FEED_H
#define ANNEAL_LATTICE_FEED_H

#include "lattice/replication/exchange.h"

enum feed_reader { FEED_PEERS, FEED_DISK, FEED_STORE, FEED_READERS };

/* Appends the shard's number + 1 and a delta of all own writes after *position. *position always moves to the newest write.
 * If the call fails, nothing is appended, and the reader must get the writes in another way, such as from an image of the
 * shard.
 * STATUS_ERR_GAP: the log no longer has all of these writes. STATUS_ERR_TOO_LARGE: the message would be longer than
 * writer->body_bytes_max.
 * STATUS_ERR_NOT_FOUND: there are no new writes. */
enum status feed_read(struct shard *shard, enum feed_reader reader, uint64_t *position, struct wire_writer *writer) MUST_CHECK;
/* feed_read for a delta that is tied to the next one in its message (ties.h). Its number is a uint 32 of msgpack, which no shard needs. */
enum status feed_read_tied(struct shard *shard, enum feed_reader reader, uint64_t *position, struct wire_writer *writer) MUST_CHECK;
#define FEED_TIED_TAG 0xceU
static inline bool feed_is_tied(const uint8_t *number) { return *number == FEED_TIED_TAG; }
/* Peers apply the next delta only after all writes that the shard has now. See resets.h. */
void feed_follow_all(struct shard *shard);

bool feed_reaches(const struct shard *shard, uint64_t position); /* false: feed_read would find a gap */

/* The object store's deltas form **series**. A patch (patches.h) only has a base that is in its series, so a reader of the whole series needs
 * nothing else. The current one has the writes after `after`. */
void feed_set_series(struct shard *shard, uint64_t after);
/* The bytes of the bases that the store was given since the last call. While there are none, no series has begun. */
uint64_t feed_take_base_bytes(struct shard *shard);

/* The reader passes over all writes so far, since there is nobody to give them to. */
void feed_skip(struct shard *shard, enum feed_reader reader);

/* Says that the reader has all own writes up to `position`: 0, or what its image had. From now on the log keeps the writes
 * that this reader has not read, even if all members have applied them. The shard also remembers what these writes reset. A
 * reader that never calls this may get
 * STATUS_ERR_GAP. The peers never do. */
void feed_hold(struct shard *shard, enum feed_reader reader, uint64_t position);
/* Until its next feed_hold, the reader waits for an image. The shard keeps no records, resets or values for it meanwhile. */
void feed_owe(struct shard *shard, enum feed_reader reader);

#endif
