/* The interface by which shards spill values, and the reader threads. */
#include <stdio.h>

#include "core/locks.h"
#include "core/log.h"
#include "net/node/tier/state.h"

#define BACKGROUND_REQUESTS 64U /* background reads are queued only up to this queue length */
#define READ_TRIES 3U
#define KEPT_BYTES (16U << 10) /* each reader keeps this much of each buffer allocated */
#define HUNG_MS 2000
#define KEY_BYTES_MAX (RECORD_MESSAGE_BYTES_MAX / 8 * 5) /* the longest string fits */
#define WRITE_MS 20                                      /* how long a short write waits for more records */

int64_t tier_now_us(const struct tier *t) { return t->node->clock.now(t->node->clock.self).mono_us; }

static void ring(const struct tier *t, enum tier_thread thread) { t->config.ring(t->config.arg, thread); }
static void ring_writer(void *tier) { ring(tier, TIER_WRITER); }
static size_t count_requests(const struct tier *t) { return (t->requests.len - t->requests_at) / sizeof(struct read_request); }

static bool add_request(struct tier *t, const struct read_request *request, bool is_for_client) {
    pthread_mutex_lock(&t->lock);
    bool is_added = is_for_client || count_requests(t) < BACKGROUND_REQUESTS;
    if (is_added) buf_put(&t->requests, request, sizeof *request);
    pthread_mutex_unlock(&t->lock);
    return is_added;
}

/* --------------------------------------------------------------------- port */

static bool port_put(void *tier, const struct spill_record *record, uint64_t *place) {
    struct tier *t = tier;
    bool is_put = ssd_put(t->ssd, SSD_FRESH, record, place);
    if (!is_put) ring(t, TIER_MAINTENANCE);
    return is_put;
}

static void port_release(void *tier, uint64_t place) { ssd_release(((struct tier *)tier)->ssd, place); }

static bool port_want(void *tier, uint32_t shard, struct spilled_key key, bool is_for_client) {
    struct tier *t = tier;
    bool is_added = add_request(t, &(struct read_request){key, shard, tier_now_us(t)}, is_for_client);
    if (is_added) ring(t, TIER_READER);
    return is_added;
}

static void port_read_now(void *tier, uint32_t shard, uint64_t key_hash) { tier_read_now(tier, shard, key_hash); }

enum status tier_open(struct node *node, const struct tier_config *config, struct buf *error) {
    struct tier *t = mem_zero(1, sizeof *t);
    struct ssd_config files = {config->disk,        config->keys, gossip_self(node->gossip).node, config->bytes_max,
                               .wake = ring_writer, .arg = t,     .queues = &node->queues};
    keyring_cluster(&files.keys, bytes_str(node->cluster_name), node->shard_count);
    for (size_t i = 0; i < 2; i++) files.entropy[i] = node->clock.entropy(node->clock.self);
    t->node = node;
    t->config = *config;
    t->ssd = ssd_new(&files);
    t->port = (struct spill_port){
        port_put, port_release, port_want, port_read_now, t, config->bytes_max / 8 < KEY_BYTES_MAX ? config->bytes_max / 8 : KEY_BYTES_MAX};
    t->searches = mem_zero(node->shard_count, sizeof *t->searches);
    lock_init(&t->lock, LOCK_TIER);
    rwlock_init(&t->persistence_lock, LOCK_TIER_PERSISTENCE);
    persistence_init(t);
    node->tier = t;
    gossip_spills(node->gossip, INT64_MAX); /* before room_set too, or an answer would unpin keys that it has not pinned */
    room_begin_replay(&node->room);
    for (uint32_t i = 0; i < node->shard_count; i++) shard_spill_to(node->shards[i], &t->port);
    return ssd_find_files(t->ssd, error);
}

void tier_free(struct tier *t) {
    task_end(t);
    ssd_free(t->ssd);
    ssd_buffers_fini(&t->buffers);
    buf_fini(&t->files);
    buf_fini(&t->requests);
    buf_fini(&t->deferred);
    mem_free((void *)t->searches);
    pthread_mutex_destroy(&t->lock);
    pthread_rwlock_destroy(&t->persistence_lock);
    mem_free(t);
}

/* ------------------------------------------------------------------ reading */

const struct spill_record *tier_read_record(struct tier *t, struct spilled_key key, struct ssd_buffers *b, struct spill_record *out) {
    enum status status = STATUS_ERR_IO;
    for (unsigned i = 0; i < READ_TRIES && status == STATUS_ERR_IO; i++) status = ssd_read(t->ssd, key.place, b, out);
    return status == STATUS_OK && out->key_hash == key.key_hash ? out : NULL;
}

void tier_give_back(struct tier *t, uint32_t shard, struct spilled_key key, const struct spill_record *record) {
    enum unspill result = shard_unspill(t->node->shards[shard], key, record);
    if (result == UNSPILL_DONE && !atomic_load(&t->node->room.replays))
        shard_end_purged(t->node->shards[shard], key.key_hash, node_now(t->node).wall_ms);
    if (result != UNSPILL_LOST) return;
    uint64_t damaged = atomic_fetch_add(&t->damaged, 1) + 1;
    tier_note_missing(t, shard);
    if (!(damaged & (damaged - 1)))
        log_line(LOG_WARNING,
                 "ssd: %llu records could not be read so far; their values are fetched from peers or the object store, if these have them",
                 (unsigned long long)damaged);
}

static void count_read(struct tier *t, int64_t since_us) {
    uint64_t us = (uint64_t)(tier_now_us(t) - since_us);
    pthread_mutex_lock(&t->lock);
    t->reads++;
    t->read_us += us;
    t->latencies[0][latency_bucket_of(us)]++;
    pthread_mutex_unlock(&t->lock);
}

void tier_read_now(struct tier *t, uint32_t shard, uint64_t key_hash) {
    struct ssd_buffers buffers = {0};
    struct spill_record record;
    struct spilled_key key;
    int64_t since_us = tier_now_us(t);
    if (!shard_spilled_key(t->node->shards[shard], key_hash, &key)) return;
    tier_give_back(t, shard, key, tier_read_record(t, key, &buffers, &record));
    ssd_buffers_fini(&buffers);
    count_read(t, since_us);
}

static bool take_request(struct tier *t, struct read_request *out) {
    pthread_mutex_lock(&t->lock);
    bool has_one = count_requests(t);
    if (has_one) {
        memcpy(out, t->requests.data + t->requests_at, sizeof *out);
        t->requests_at += sizeof *out;
    }
    if (has_one && 2 * t->requests_at >= t->requests.len) {
        buf_drop_front(&t->requests, t->requests_at);
        t->requests_at = 0;
    }
    pthread_mutex_unlock(&t->lock);
    return has_one;
}

/* False: a slow script has the shard. */
static bool serve(struct tier *t, const struct read_request *request, struct ssd_buffers *buffers) {
    struct node *node = t->node;
    struct spill_record record;
    if (node_is_slow(node, request->shard)) return false;
    const struct spill_record *found = tier_read_record(t, request->key, buffers, &record);
    if (!node_enter(node, request->shard)) return false;
    tier_give_back(t, request->shard, request->key, found);
    bool wrote = node_unlock(node, request->shard);
    t->config.has_read(t->config.arg);
    count_read(t, request->since_us);
    buf_empty(&buffers->raw, KEPT_BYTES);
    buf_empty(&buffers->plain, KEPT_BYTES);
    uint64_t evicted = atomic_load(&node->room.evicted);
    room_make(node);
    if (wrote || atomic_load(&node->room.evicted) != evicted) node_flush(node);
    return true;
}

/* Requests that cannot be served are deferred, and the maintenance thread retries them. */
bool tier_read(struct tier *t, struct ssd_buffers *buffers) {
    struct read_request request;
    if (!take_request(t, &request)) return false;
    pthread_rwlock_rdlock(&t->persistence_lock);
    bool is_served = serve(t, &request, buffers);
    pthread_rwlock_unlock(&t->persistence_lock);
    if (is_served) return true;
    pthread_mutex_lock(&t->lock);
    buf_put(&t->deferred, &request, sizeof request);
    pthread_mutex_unlock(&t->lock);
    return true;
}

void tier_retry_reads(struct tier *t) {
    pthread_mutex_lock(&t->lock);
    size_t count = t->deferred.len / sizeof(struct read_request);
    buf_pour(&t->deferred, &t->requests);
    pthread_mutex_unlock(&t->lock);
    for (size_t i = 0; i < count; i++) ring(t, TIER_READER);
}

/* ------------------------------------------------------------------ writing */

int64_t tier_write(struct tier *t) {
    int64_t now_us = tier_now_us(t);
    bool is_due = now_us >= t->written_us + WRITE_MS * MS;
    if (is_due) t->written_us = now_us;
    bool wrote = ssd_write(t->ssd, is_due);
    struct ssd_status status = ssd_status(t->ssd);
    if (status.failure != STATUS_OK) ring(t, TIER_MAINTENANCE);
    return !status.has_waiting || status.failure != STATUS_OK ? 1000 * MS : wrote ? 0 : WRITE_MS * MS;
}

/* --------------------------------------------------------- the rest of a node */

static bool fetch_by(__typeof__(gossip_fetch) *ask_peers, struct node *node, uint32_t shard, uint64_t key_hash, int64_t now_us) {
    struct tier *t = node->tier;
    if (!t) return ask_peers(node->gossip, shard, key_hash, now_us);
    bool is_read = shard_want(node->shards[shard], key_hash, true);
    if (!shard_lacks_key(node->shards[shard], key_hash)) return is_read;
    bool awaits_store = atomic_load(&t->searches[shard]) >= SEARCH_WANTED && !(gossip_company_traits(node->gossip) & COMPANY_BACKED);
    if (awaits_store || atomic_load(&t->claims) == CLAIMS_RUN) return true;
    return ask_peers(node->gossip, shard, key_hash, now_us) || tier_seeks(t, shard) || is_read;
}

bool node_fetch(struct node *node, uint32_t shard, uint64_t key_hash, int64_t now_us) {
    return fetch_by(gossip_fetch, node, shard, key_hash, now_us);
}

bool node_fetch_optional(struct node *node, uint32_t shard, uint64_t key_hash, int64_t now_us) {
    return fetch_by(gossip_fetch_optional, node, shard, key_hash, now_us);
}

/* A hit on the SSD is counted when its client begins to wait, and in all_hits only afterwards. Prometheus would take a dip for a restart. */
uint64_t tier_memory_hits(struct tier *t, uint64_t all_hits) {
    uint64_t hits = atomic_load(&t->hits), before = atomic_load(&t->memory_hits);
    while (all_hits > hits + before)
        if (atomic_compare_exchange_weak(&t->memory_hits, &before, all_hits - hits)) return all_hits - hits;
    return before;
}

void tier_reset_hits(struct tier *t) {
    atomic_store(&t->hits, 0);
    atomic_store(&t->memory_hits, 0);
}

void tier_count_hit(struct tier *t) { atomic_fetch_add_explicit(&t->hits, 1, memory_order_relaxed); }

bool tier_has_backlog(const struct tier *t) {
    uint64_t most = atomic_load(&t->node->room.most);
    return most && !room_evicts(t->node) && room_bytes_over(t->node, most) > budget_slack(t->node);
}

bool tier_lags(struct tier *t) {
    if (!tier_has_backlog(t) || !ssd_is_congested(t->ssd)) return false;
    uint64_t written = ssd_status(t->ssd).written_bytes;
    if (written != t->progress.bytes || !t->progress.at_us) t->progress = (struct ssd_progress){written, tier_now_us(t)};
    return tier_now_us(t) - t->progress.at_us < HUNG_MS * MS;
}

bool tier_expects_room(const struct tier *t) { return !atomic_load(&t->is_stuck); }
bool tier_takes_more(const struct tier *t) { return atomic_load(&t->takes_more); }
uint64_t tier_bytes_max(const struct tier *t) { return t->config.bytes_max; }

#define X(...) METRIC_ROW(struct tier_status, __VA_ARGS__)
const struct metric_table tier_metrics = METRIC_TABLE("ssd_", TIER_COUNTS(X));
#undef X
#define X(...) METRIC_ROW(struct ssd_status, __VA_ARGS__)
const struct metric_table tier_file_metrics = METRIC_TABLE("ssd_", SSD_COUNTS(X));
#undef X

static int64_t p99_us(const struct tier *t) {
    uint64_t both[LATENCY_BUCKETS];
    for (unsigned i = 0; i < LATENCY_BUCKETS; i++) both[i] = t->latencies[0][i] + t->latencies[1][i];
    return (int64_t)latency_percentile_us(both, 0.99);
}

void tier_status(struct tier *t, struct tier_status *out) {
    *out = (struct tier_status){.files = ssd_status(t->ssd), .keys = (int64_t)atomic_load(&t->node->memory.records)};
    out->failed = out->files.is_closed || out->files.failure != STATUS_OK;
    out->full = !out->failed && atomic_load(&t->is_stuck);
    bool starts = atomic_load(&t->claims) != CLAIMS_OVER;
    snprintf(out->state, sizeof out->state, "%s", out->failed ? "failed" : starts ? "starting" : out->full ? "full" : "ok");
    out->index_bytes = (int64_t)spill_index_bytes(&t->node->memory);
    out->hits = atomic_load(&t->hits);
    out->damaged = atomic_load(&t->damaged);
    out->evicted_keys = atomic_load(&t->evicted);
    out->found_keys = atomic_load(&t->found);
    pthread_mutex_lock(&t->lock);
    out->reads = t->reads;
    out->read_seconds = t->read_us;
    out->read_p99_seconds = p99_us(t);
    out->reads_waiting = (int64_t)count_requests(t);
    pthread_mutex_unlock(&t->lock);
}
