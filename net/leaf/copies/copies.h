/* The **copies** of a leaf: the keys that its clients read, whole, in the local shards. This is the leaf's end of ../wire/copies.h. */
#ifndef ANNEAL_NET_LEAF_COPIES_COPIES_H
#define ANNEAL_NET_LEAF_COPIES_COPIES_H

#include "net/leaf/local_commands.h"
#include "net/leaf/upstream.h"

#define COPIES_METRICS(X)                                                                                                                  \
    X(hits, COUNTER, COUNT, "reads that copies have answered at once")                                                                     \
    X(misses, COUNTER, COUNT, "reads that found no usable copy, and needed the upstream")                                                  \
    X(stale_hits, COUNTER, COUNT, "hits on copies whose invalidations the leaf may have missed, as while it is offline")                   \
    X(refusals, COUNTER, COUNT, "misses while the leaf was offline, which got TRYAGAIN")                                                   \
    X(fetches, COUNTER, COUNT, "keys that the leaf has asked for because of its clients")                                                  \
    X(cancelled_fetches, COUNTER, COUNT, "fetches that ended without a value, since their clients had left")                               \
    X(declined_fetches, COUNTER, COUNT, "fetches that left a large key upstream, since it changes too often for its few reads")            \
    X(checks, COUNTER, COUNT, "suspect copies that the leaf has asked about in the background")                                            \
    X(unchanged, COUNTER, COUNT, "fetches and checks that needed no value, since the copy was still valid")                                \
    X(invalidations, COUNTER, COUNT, "copies that a change or a purge has made invalid")                                                   \
    X(evictions, COUNTER, COUNT, "copies removed for lack of memory")                                                                      \
    X(deferred_refreshes, COUNTER, COUNT, "refreshes of a TTL that copies have answered, by leaf-defer-refresh")                           \
    X(lost_refreshes, COUNTER, COUNT, "keys whose deferred refresh the upstream has refused, or has not got before their expiry")          \
    X(copies, GAUGE, COUNT, "keys of which the leaf has the value, or knows the absence")                                                  \
    X(suspect_copies, GAUGE, COUNT, "copies that must be checked, since changes may have been missed")                                     \
    X(memory_limit, GAUGE, BYTES, "the memory that copies may take: maxmemory, or 256 MB without one")
struct copies_stats {
    COPIES_METRICS(METRIC_FIELD)
};
extern const struct metric_table copies_metrics;

extern const struct upstream_service copies_upstream_service;
extern const struct local_commands copies_commands;

struct copies;
static inline struct copies *host_copies(const struct host *h) { return upstream_state(h->upstream, LEAF_COPIES); }

void copies_stats(const struct copies *all, struct copies_stats *out);               /* any thread, with any locks held */
void copies_follow_options(struct copies *all);                                      /* any thread, with no shard locked */
void copies_describe(struct copies *all, struct bytes stored_name, struct buf *out); /* for ANNEAL KEY; any thread, with no lock held */
/* True if a copy is likely to answer this write, by leaf-defer-refresh. It then counts as a read. The client's thread, with no lock held. */
bool copies_may_refresh(struct copies *all, const struct call *call);

/* ------------------------------------ the driver's thread, with no lock held */

void copies_invalidate_suspect(struct copies *all, uint64_t id); /* spares the copies whose changes the member reports */
void copies_purge(struct copies *all, uint64_t tag, uint64_t clock, bool is_soft);
void copies_note_reply(struct copies *all, struct bytes request, size_t bytes); /* counts a forwarded request's reply; locks may be held */

#endif
