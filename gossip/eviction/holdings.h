/* Tracks which applied writes reached a member with their values (holdings.c). Hold the lock of gossip. */
#ifndef ANNEAL_GOSSIP_EVICTION_HOLDINGS_H
#define ANNEAL_GOSSIP_EVICTION_HOLDINGS_H

#include "gossip/replication/replication.h"
#include "lattice/eviction/dots.h"

/* True if the cluster has several regions, and so sends ghosts in place of large values. */
bool ghosts_travel(const struct gossip *g);
/* True if the member's digests do not tell which values it has had. */
bool holdings_are_partial(const struct gossip *g, const struct member *m);
bool holdings_any_partial(const struct gossip *g);

/* True if the member is known to have had all values of the range, or has seen them replaced. */
bool holdings_cover(const struct gossip *g, const struct member *m, uint32_t shard, struct dot_range range);
/* Adds the dots of the range that the member may lack. */
void holdings_find_gaps(const struct gossip *g, const struct member *m, uint32_t shard, struct dot_range range, struct dot_set *gaps);
/* Adds to `whole` and `dots` all values that a member with partial holdings has had. */
void holdings_join(const struct member *m, uint32_t shard, const struct vclock *upto /* NULL: all */, struct vclock *whole,
                   struct dot_set *dots);
uint64_t holdings_applied(const struct member *m, uint32_t shard); /* the last write of this node that the member reports as applied */
bool member_is_full(const struct member *m);                       /* the member's last answer reported no room for more values */

enum query { QUERY_ASKS, QUERY_OFFERS, QUERY_FETCHES, QUERIES }; /* OFFERS: the member fetches what it lacks if it has room */
/* Queues a query for holdings_send or the next tick. It is not retried. */
void holdings_ask(struct gossip *g, struct member *m, uint32_t shard, struct dot_range range, enum query query);
void holdings_send(struct gossip *g);
void holdings_follow(struct gossip *g, struct member *m); /* asks soon for this node's writes since the last call */
/* Call it on a digest, before its vectors are read. `lacked`: LACKS_VALUES of the previous digest. */
void holdings_note_digest(struct gossip *g, struct member *m, bool lacked);
int64_t holdings_tick(struct gossip *g);

/* An answer that is being written. Initialise it with {0}. */
struct had {
    struct wire_writer w;
    bool is_open;
    size_t ranges;
};
bool holdings_read_set(struct wire_reader *r, struct dot_set *out) MUST_CHECK; /* `out` is empty after a failure */
/* The shard is locked. `keys` is as for shard_find_had. */
void had_add(struct gossip *g, struct had *had, const struct member *to, uint32_t shard, const struct dot_set *asked, struct buf *keys);
/* Returns false, and adds nothing, if a receipt suffices for the shard. */
bool had_add_latest(struct gossip *g, struct had *had, const struct member *to, uint32_t shard);
enum had_room { HAD_UNKNOWN, HAD_ROOM, HAD_FULL };
void had_send(struct gossip *g, struct had *had, struct member *to, uint64_t number, enum had_room room);

message_reader had_read;
member_listener holdings_end;
node_listener holdings_on_resync;

/* elsewhere.c: true if this node evicts, and may drop the values that the member has. */
bool elsewhere_counts(const struct gossip *g, const struct member *m);
bool elsewhere_awaits(const struct gossip *g, const struct member *m); /* writers wait until the member has their values */
void elsewhere_joined(struct gossip *g); /* clients may write at once, so eviction needs the peers' sizes now */

#endif
