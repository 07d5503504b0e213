/* The two times of a consumer of a stream: when it last asked for entries (seen), and when it last got a pending one (active).
 *
 * The consumer's element has only the first (lattice/values/group.h). While the times differ, a second
 * element has both. It belongs to a group with the inverted hash, which has no position, so no command shows it. It counts only while its
 * seen time is that of the consumer.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_OPERATIONS_CONSUMERS_H
#define ANNEAL_LATTICE_OPERATIONS_CONSUMERS_H

#include "lattice/shard.h"
#include "lattice/values/group.h"

struct consumer_ref {
    uint64_t group;
    struct bytes name;
};

static inline uint64_t consumer_times_group(uint64_t group) { return ~group; }

/* False: there is no such consumer, and *out is untouched. */
bool consumer_read(const struct shard *shard, const struct key *key, struct consumer_ref consumer, struct group_times *out);
void consumer_write(struct shard *shard, struct key_ref ref, struct consumer_ref consumer, struct group_times times, int64_t now_ms);
void consumer_remove(struct shard *shard, struct key_ref ref, struct consumer_ref consumer, int64_t now_ms);

#endif
