/* The writes of one client, for WAIT where peers may get ghosts in place of values (written.c). Any thread, but one at a time for each
 * list. */
#ifndef ANNEAL_GOSSIP_SERVICES_WRITTEN_H
#define ANNEAL_GOSSIP_SERVICES_WRITTEN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct dot_set;
struct gossip;
struct gossip_mark;
struct written; /* free it with mem_free */

/* True once writes have to be listed. Call it with the lock of the shard that was written. */
bool gossip_lists_writes(const struct gossip *g);
struct written *written_new(bool has_earlier); /* has_earlier: the client wrote before listing began */
/* Adds what was written to a locked shard since shard_mark_own. */
void written_note(struct gossip *g, struct written **list, uint32_t shard);
/* Adds at least those writes of `from` that no earlier call has taken. Either list may be NULL. */
void written_take(struct gossip *g, struct written **list, struct written *from);

/* The writes that a client waits for. Without a list, all values up to the marks count. */
struct awaited_writes {
    const struct gossip_mark *marks;
    size_t count;
    const struct written *list;
    bool near;
};
/* Records that eviction gives up these writes, which peers may lack. Shards may be locked. */
void gossip_note_evicted(struct gossip *g, uint32_t shard, const struct dot_set *dots);
/* True if eviction has given up one of the writes, so no peer may be counted. */
bool gossip_has_evicted(struct gossip *g, const struct awaited_writes *writes);
/* WAIT has confirmed the writes so far, or reported their loss. From the next write on, gossip_has_evicted ignores them. NULL is
 * allowed. */
void written_answered(struct written *list);
/* How many peers have applied all writes up to the marks, and have had the values of the list. */
uint32_t gossip_count_holders(struct gossip *g, const struct awaited_writes *writes);
/* gossip_count_holders for the region that has the fewest. This node counts in its own, and a region counts until all its members are
 * gone. */
uint32_t gossip_count_in_each_region(struct gossip *g, const struct awaited_writes *writes);
/* True if no reachable peer lacks a write up to the marks. Ghosts count, and marks from before a resync are ignored. */
bool gossip_all_have_applied(struct gossip *g, const struct gossip_mark *marks, size_t count);
/* Asks the peers that have ghosts; `fetches`: they shall get the values. Returns after how many µs to ask again; 0: none was asked. */
int64_t gossip_request_values(struct gossip *g, const struct awaited_writes *writes, bool fetches);

#endif
