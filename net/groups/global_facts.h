/* All facts that groups have in common: those of cluster_facts.h, and the purges (lattice/invalidation/purges.h). The name of a purge is 'p' and its
 * field, so 'p' alone is their floor.
 *
 * Facts are spread over **buckets**, each with a sum of their hashes. Two nodes find what differs by comparing the sums.
 *
 * Threads: unless a comment says otherwise, these functions lock one shard at a time, so the caller holds none. They return false if a slow
 * script has a shard, and may be called again. One thread uses a `struct sums`. */
#ifndef ANNEAL_NET_GROUPS_GLOBAL_FACTS_H
#define ANNEAL_NET_GROUPS_GLOBAL_FACTS_H

#include "net/node/cluster_facts.h"

/* Bucket 0 holds the order of databases. Purges come last, since a new node needs its users first. */
#define FACT_SET_BUCKETS 256U
#define FACTS_BUCKETS (FACT_SET_BUCKETS + PURGES_BUCKETS)
#define FACTS_BATCH_BYTES (128U << 10)

struct sums {
    uint64_t of[FACTS_BUCKETS];
    size_t bytes[FACT_SET_BUCKETS]; /* size of each bucket's facts */
    size_t count;                   /* facts in node->code */
    bool is_marked;                 /* node->code has the mark */
};

/* For the command PURGE, which holds the shard of the purges. */
void facts_note_purge(struct node *node, struct bytes tag, enum purge_how how, struct buf *news);
/* These need no shard lock. */
purge_visit facts_pack_purge; /* appends to a struct buf */
void facts_pack_floor(struct node *node, struct buf *out);

/* Joins packed facts into the hidden keys, and adds the size of the new ones to *news_bytes. Skips malformed facts. Call node_flush
 * afterwards. */
bool facts_join(struct node *node, struct bytes facts, size_t *news_bytes) MUST_CHECK;
/* Computes the sums of a set, and settles its facts. With `marks` the set gets the mark. */
bool facts_sum_set(struct node *node, enum fact_set_kind kind, bool marks, struct sums *sums) MUST_CHECK;
/* Cheap, and needs no shard. purges_share must have been called. */
void facts_sum_purges(struct node *node, struct sums *sums);
/* Packs about FACTS_BATCH_BYTES of facts from the wanted buckets, starting at *next, and advances *next. */
bool facts_pack_buckets(struct node *node, const struct sums *sums, const bool wanted[FACTS_BUCKETS], size_t *next,
                        struct buf *out) MUST_CHECK;

#endif
