#include "lattice/storage/removal_log.h"

#include "core/minmax.h"
#include "lattice/storage/ghosts.h"
#include "lattice/storage/state.h"

#define SUSPECTS_KEPT_BYTES 256U

#define X(REASON, name, class, text) [REMOVAL_##REASON] = {#name, text, class},
const struct removal_row removal_table[REMOVAL_END] = {REMOVAL_REASONS(X)};
#undef X

#define X(REASON, name, class, text)                                                                                                       \
    {#name, METRIC_COUNTER, METRIC_COUNT, offsetof(struct removal_stats, of[REMOVAL_##REASON]), "removals because " text},
const struct metric_table removal_metrics = METRIC_TABLE("removed_", REMOVAL_REASONS(X));
#undef X

struct removal_log {
    struct removal_counts *counts;
    uint32_t room; /* entries of each ring */
    unsigned halvings;
    struct ring {
        struct removed_key *at; /* NULL until the first entry */
        uint32_t next, count;
        int64_t forgotten_ms;
    } rings[REMOVAL_RINGS];
    struct buf suspects;
};

struct suspect {
    uint64_t key_hash;
    bool is_delete;
};

void shard_log_removals(struct shard *shard, struct removal_counts *counts, size_t bytes) {
    shard->removal_log = mem_zero(1, sizeof *shard->removal_log);
    shard->removal_log->counts = counts;
    shard->removal_log->room = (uint32_t)max_u64(1, bytes / REMOVAL_RINGS / sizeof(struct removed_key));
}

void removal_log_free(struct shard *shard) {
    if (!shard->removal_log) return;
    for (size_t i = 0; i < REMOVAL_RINGS; i++) mem_free(shard->removal_log->rings[i].at);
    buf_fini(&shard->removal_log->suspects);
    mem_free(shard->removal_log);
}

struct removal_stats removal_stats(const struct removal_counts *counts) {
    struct removal_stats stats = {0};
    for (unsigned lane = 0; lane < counts->lanes.count; lane++)
        for (size_t i = 0; i < REMOVAL_END; i++)
            stats.of[i] += atomic_load_explicit(lanes_at(&counts->lanes, lane) + i, memory_order_relaxed);
    return stats;
}

/* ---------------------------------------------------------------- recording */

static void halve(struct removal_log *log) {
    for (struct ring *ring = log->rings; ring < log->rings + REMOVAL_RINGS; ring++) {
        while (ring->count) ring->forgotten_ms = max_i64(ring->forgotten_ms, ring->at[--ring->count].at_ms);
        mem_free(ring->at);
        *ring = (struct ring){.forgotten_ms = ring->forgotten_ms};
    }
    log->room -= log->room / 2;
    log->halvings++;
}

static void add(struct removal_log *log, unsigned class, struct removed_key one, uint64_t keys) {
    struct ring *ring = &log->rings[class % HAS_USER];
    struct lanes *lanes = &log->counts->lanes;
    if (class & HAS_USER && log->counts->sign) log->counts->sign(&one);
    while (log->halvings < atomic_load_explicit(&log->counts->halvings, memory_order_relaxed)) halve(log);
    if (!ring->at) ring->at = mem_alloc(log->room * sizeof *ring->at);
    if (ring->count < log->room)
        ring->count++;
    else
        ring->forgotten_ms = max_i64(ring->forgotten_ms, ring->at[ring->next].at_ms);
    ring->at[ring->next] = one;
    ring->next = ring->next + 1 < log->room ? ring->next + 1 : 0;
    __builtin_prefetch(&ring->at[ring->next + 1]); /* the next removal reads what it overwrites */
    atomic_fetch_add_explicit(lanes_at(lanes, lanes_own(lanes)) + one.reason, keys, memory_order_relaxed);
}

static void note(struct shard *shard, uint64_t key_hash, enum removal_reason reason, int64_t at_ms, uint64_t keys) {
    if (shard->removal_log && reason)
        add(shard->removal_log, removal_table[reason].class, (struct removed_key){key_hash, at_ms, .reason = (uint8_t)reason}, keys);
}

void removal_note(struct shard *shard, uint64_t key_hash, enum removal_reason reason, int64_t at_ms) {
    note(shard, key_hash, reason, at_ms, 1);
}

void removal_note_absent(struct shard *shard, uint64_t key_hash, enum removal_reason reason, int64_t at_ms) {
    note(shard, key_hash, reason, at_ms, 0);
}

void removal_note_database(struct shard *shard, unsigned database, enum removal_reason reason, int64_t at_ms) {
    uint64_t keys = shard_database_counts(shard, database % DATABASES_MAX).keys;
    for (const struct base *base = shard->bases; database == DATABASES_MAX && base; base = base->next)
        if (!database_is_hidden(base->database)) keys += shard_database_counts(shard, base->database).keys;
    if (keys) note(shard, database, reason, at_ms, keys);
}

/* ------------------------------------------------------------------- merges */

static struct suspect *last_suspect(const struct removal_log *log, uint64_t key_hash) {
    struct suspect *last = log && log->suspects.len ? (struct suspect *)(void *)(log->suspects.data + log->suspects.len) - 1 : NULL;
    return last && last->key_hash == key_hash ? last : NULL;
}

void removal_suspect(struct shard *shard, uint64_t key_hash) {
    struct removal_log *log = shard->removal_log;
    if (log && !last_suspect(log, key_hash)) buf_put(&log->suspects, &(struct suspect){key_hash, false}, sizeof(struct suspect));
}

void removal_is_delete(struct shard *shard, uint64_t key_hash) {
    struct suspect *last = last_suspect(shard->removal_log, key_hash);
    if (last) last->is_delete = true;
}

void removal_merge_ends(struct shard *shard, uint32_t origin, uint64_t clock, bool is_replay) {
    struct removal_log *log = shard->removal_log;
    if (!log || !log->suspects.len) return;
    struct removed_key one = {.at_ms = clock_ms(clock), .reason = REMOVAL_PEER};
    const struct suspect *all = (const void *)log->suspects.data;
    if (origin) one.origin = replicas_id(shard->config.replicas, origin).node;
    for (size_t i = 0; i < log->suspects.len / sizeof *all; i++) {
        const struct key *key = shard_key_by_hash(shard, one.key_hash = all[i].key_hash);
        if (!(key && key_live(key)) && (key_is_whole(shard, one.key_hash) || !ghosts_have_value(shard, one.key_hash)))
            add(log, all[i].is_delete ? RING_DELETES : RING_ROUTINE, one, !is_replay);
    }
    buf_empty(&log->suspects, SUSPECTS_KEPT_BYTES);
}

/* ------------------------------------------------------------------ reading */

static bool concerns(const struct removed_key *one, unsigned database, uint64_t key_hash) {
    if (!(removal_table[one->reason].class & OF_DATABASE)) return one->key_hash == key_hash;
    return one->key_hash == database || one->key_hash == DATABASES_MAX;
}

/* A revocation says more than the removal of a write that it has made void, by this node or a peer. */
static bool supersedes(const struct removed_key *one, const struct removed_key *last, bool is_revoked) {
    bool is_void = is_revoked && (one->reason == REMOVAL_REVOKED_WRITE || one->reason == REMOVAL_PEER);
    return one->at_ms >= last->at_ms && !(is_void && last->reason == REMOVAL_REVOKED);
}

struct removal_history removal_history(const struct shard *shard, unsigned database, uint64_t key_hash, bool is_revoked) {
    const struct removal_log *log = shard->removal_log;
    if (!log) return (struct removal_history){0};
    struct removal_history history = {.deletes_ms = max_i64(log->rings[RING_DELETES].forgotten_ms, log->rings[RING_RARE].forgotten_ms),
                                      .expiries_ms = log->rings[RING_ROUTINE].forgotten_ms};
    for (const struct ring *ring = log->rings; ring < log->rings + REMOVAL_RINGS; ring++)
        for (uint32_t i = 0; i < ring->count; i++) {
            const struct removed_key *one = &ring->at[(ring->next + i) % ring->count];
            if (concerns(one, database, key_hash) && supersedes(one, &history.last, is_revoked)) history.last = *one;
        }
    return history;
}
