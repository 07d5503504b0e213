#include "core/queues.h"

#include "core/minmax.h"

#define BUDGET_BYTES_LEAST (UINT64_C(8) << 20)

static uint64_t maxmemory_of(const struct queues *q) { return q ? atomic_load(&q->maxmemory) : 0; }
static uint64_t budget_of(uint64_t maxmemory) { return maxmemory ? BUDGET_BYTES_LEAST + maxmemory / 16 : 0; }

uint64_t queues_limit_with(uint64_t maxmemory, enum queue_kind kind, uint64_t usual) {
#define X(symbol, name, parts, help) parts,
    static const uint8_t sixteenths[] = {QUEUE_KINDS(X)};
#undef X
    return maxmemory ? min_u64(budget_of(maxmemory) / 16 * sixteenths[kind], usual) : usual;
}

uint64_t queues_limit(const struct queues *q, enum queue_kind kind, uint64_t usual) {
    return queues_limit_with(maxmemory_of(q), kind, usual);
}

uint64_t queues_free_memory(const struct queues *q) {
    uint64_t maxmemory = maxmemory_of(q);
    return maxmemory ? sub_or_zero(maxmemory, atomic_load(&q->memory->bytes)) : UINT64_MAX;
}

/* The bytes charged to used_memory. Raft has a higher cap, since snapshots take up to three times the size of the decided keys. */
static uint64_t excess_of(const struct queues *q) {
    uint64_t maxmemory = maxmemory_of(q);
    uint64_t budget = budget_of(maxmemory), raft = sub_or_zero(atomic_load(&q->bytes[QUEUE_RAFT]), budget);
    return raft > maxmemory / 2 ? min_u64(raft, maxmemory - maxmemory / 4)
                                : min_u64(sub_or_zero(atomic_load(&q->sum), budget), maxmemory / 2);
}

/* Repeats if another thread has changed the sum meanwhile. Adds before it subtracts, so that used_memory cannot wrap around. */
static void tell_excess(struct queues *q) {
    for (;;) {
        uint64_t was = atomic_load(&q->excess), now = excess_of(q), larger = was > now ? was : now;
        if (was == now) return;
        mem_tell(q->memory, was, larger);
        mem_tell(q->memory, larger, atomic_compare_exchange_strong(&q->excess, &(uint64_t){was}, now) ? now : was);
    }
}

void queues_set_maxmemory(struct queues *q, uint64_t maxmemory) {
    atomic_store(&q->maxmemory, maxmemory);
    tell_excess(q);
}

void queues_count(struct queues *q, enum queue_kind kind, uint64_t *counted, uint64_t bytes) {
    uint64_t more = bytes - bytes % QUEUE_STEP_BYTES - *counted;
    if (!q || !more) return;
    *counted += more;
    atomic_fetch_add(&q->bytes[kind], more);
    uint64_t sum = atomic_fetch_add(&q->sum, more) + more, peak = atomic_load(&q->peak);
    while (sum > peak && !atomic_compare_exchange_weak(&q->peak, &peak, sum)) {
    }
    tell_excess(q);
}

#define SUM_ROW(...) METRIC_ROW(struct queue_stats, __VA_ARGS__)
#define KIND_ROW(symbol, name, parts, help) {#name, METRIC_GAUGE, METRIC_BYTES, offsetof(struct queue_stats, bytes[QUEUE_##symbol]), help},
const struct metric_table queue_metrics = METRIC_TABLE("mem_queues_", QUEUE_SUMS(SUM_ROW) QUEUE_KINDS(KIND_ROW));

void queues_stats(const struct queues *q, struct queue_stats *out) {
    *out = (struct queue_stats){.all = (int64_t)atomic_load(&q->sum),
                                .peak = (int64_t)atomic_load(&q->peak),
                                .budget = (int64_t)budget_of(maxmemory_of(q)),
                                .excess = (int64_t)atomic_load(&q->excess)};
    for (enum queue_kind kind = 0; kind < QUEUE_KIND_COUNT; kind++) out->bytes[kind] = (int64_t)atomic_load(&q->bytes[kind]);
}
