/* Limits and counts the bytes that wait for peers, for voters, for the write-ahead log and for the SSD.
 *
 * On a node with maxmemory, these queues have a **budget** outside used_memory: 8 MB and a sixteenth of maxmemory. Each kind of queue is
 * limited to a part of it. The parts add up to more than the budget, since few queues are full at the same time, and an empty queue takes a
 * message of any size. Bytes beyond the budget count in used_memory, up to half of maxmemory, so eviction makes room for them.
 *
 * Threads: any. `struct queues` may be NULL in queues_limit and queues_count: nothing is limited or counted then. */
#ifndef ANNEAL_CORE_QUEUES_H
#define ANNEAL_CORE_QUEUES_H

#include "core/mem.h"
#include "core/metric.h"

/* symbol, name in INFO, sixteenths of the budget, help */
#define QUEUE_KINDS(X)                                                                                                                     \
    X(BROADCASTS, broadcasts, 8, "frames to all peers that the slowest one has not read")                                                  \
    X(LINKS, links, 1, "frames to single peers that wait for their connections")                                                           \
    X(OUTBOXES, outboxes, 4, "messages to single peers and to other regions that are not split into frames yet")                           \
    X(RECEIVED, received, 2, "frames of peers that are not handled yet")                                                                   \
    X(PIECES, pieces, 2, "parts of long messages and answers that wait for their rest")                                                    \
    X(EARLY, early, 2, "deltas, patches and values that wait for earlier writes")                                                          \
    X(PUBSUB, pubsub, 8, "messages of PUBLISH that wait for other nodes, or are kept for them")                                            \
    X(STREAMS, streams, 4, "forwarded requests, their replies and Raft's messages")                                                        \
    X(RAFT, raft, 4, "a voter's Raft log and snapshots")                                                                                   \
    X(DISK, disk, 2, "records of the write-ahead log and of a checkpoint that are not written yet")                                        \
    X(SSD, ssd, 3, "values that are not written to the SSD yet")

enum queue_kind {
#define X(symbol, name, parts, help) QUEUE_##symbol,
    QUEUE_KINDS(X)
#undef X
        QUEUE_KIND_COUNT
};

struct queues {
    struct mem_total *memory; /* is charged for the bytes beyond the budget */
    _Atomic uint64_t maxmemory;
    LINE_GAP(before_sums);
    _Atomic uint64_t bytes[QUEUE_KIND_COUNT], sum, peak, excess;
    LINE_GAP(behind_sums);
};

void queues_set_maxmemory(struct queues *q, uint64_t maxmemory);
/* The limit of a queue: its kind's part of the budget, or `usual` if that is less or maxmemory is 0. */
uint64_t queues_limit(const struct queues *q, enum queue_kind kind, uint64_t usual);
uint64_t queues_limit_with(uint64_t maxmemory, enum queue_kind kind, uint64_t usual); /* queues_limit for another node */
/* The part of maxmemory that is not in use. UINT64_MAX without a limit. */
uint64_t queues_free_memory(const struct queues *q);

/* Reports a queue's size in whole QUEUE_STEP_BYTES, so small messages cost nothing. The queue's lock guards *counted, initially 0. */
void queues_count(struct queues *q, enum queue_kind kind, uint64_t *counted, uint64_t bytes);
#define QUEUE_STEP_BYTES (UINT64_C(16) << 10)

#define QUEUE_SUMS(X)                                                                                                                      \
    X(all, GAUGE, BYTES, "memory of all queues for peers, voters, the write-ahead log and the SSD")                                        \
    X(peak, GAUGE, BYTES, "the peak of mem_queues_all")                                                                                    \
    X(budget, GAUGE, BYTES, "memory that queues may take outside used_memory; 0 without maxmemory")                                        \
    X(excess, GAUGE, BYTES, "memory of queues beyond mem_queues_budget, which is part of used_memory")
struct queue_stats {
    QUEUE_SUMS(METRIC_FIELD)
    int64_t bytes[QUEUE_KIND_COUNT];
};
extern const struct metric_table queue_metrics;
void queues_stats(const struct queues *q, struct queue_stats *out);

#endif
