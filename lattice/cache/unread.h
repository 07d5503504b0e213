/* Finds entries that arrive late, for consumer groups: those of other nodes that come below the last id that a group has delivered
 * (group.h).
 *
 * A search through the whole stream would find them, but take too long for each XREADGROUP. So each shard notes for its groups from which
 * id on there may be entries that the group has not read. An entry that arrives lowers this id. These notes are no data: they are not
 * replicated, and after a start the first search begins at 0-0. When they may be wrong, because the group's position went back, they are
 * ignored.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_UNREAD_H
#define ANNEAL_LATTICE_UNREAD_H

#include "lattice/values/group.h"
#include "lattice/storage/keys.h"

/* Returns an id. All entries of the stream with lower ids have been delivered, if `position` is where the group is. */
struct stream_id shard_unread_from(const struct shard *shard, uint64_t key_hash, uint64_t group, const struct group_position *position);
/* Notes that all entries with lower ids than `from` have been delivered at this position. */
void shard_read_up_to(struct shard *shard, uint64_t key_hash, uint64_t group, const struct group_position *position, struct stream_id from);
/* True if the entry's write has arrived here, or its removal. So if the entry is not in the stream, it was removed. */
bool shard_has_heard_of(const struct shard *shard, uint64_t writer, uint64_t counter);

/* For handle.c and shard.c. */
void unread_added(struct shard *shard, uint64_t key_hash, struct bytes entry); /* only if cache_of(shard)->unread is not NULL */
void unread_free(struct shard *shard);

#endif
