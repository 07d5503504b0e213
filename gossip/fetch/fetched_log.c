/* Appends fetched values to the write-ahead log, which has only their ghosts so far. persist/replay.h has the format. */
#include "gossip/services/services.h"
#include "lattice/replication/lean.h"

static void log_values(struct gossip *g, struct bytes message) {
    struct wire_reader r;
    struct buf record = {0};
    if (wire_open(&r, message, g->config.replicas) != STATUS_OK) return;
    buf_put(&record, message.data, (size_t)(r.at - message.data));
    for (int i = 0; i < 2; i++) (void)wire_read_u64(&r); /* the kind, and the request's number */
    buf_put(&record, (uint8_t[]){0, 0}, 2);
    buf_put(&record, r.at, (size_t)(r.end - r.at));
    g->config.applied.deltas(g->config.applied.self, buf_bytes(&record));
    wire_close(&r);
    buf_fini(&record);
}

static bool take_fetched(const struct gossip *g, unsigned which) {
    bool any = false;
    for (uint32_t s = 0; s < g->config.shard_count; s++) {
        if (!(shard_fetched(g->config.shards[s]) & which)) continue;
        shard_forget_fetched(g->config.shards[s]);
        any = true;
    }
    return any;
}

/* A node with a limit does not log a value that it has evicted, or each read of a cold key would be a write. */
void fetched_log(struct gossip *g, struct bytes message, bool is_mail) {
    bool keeps_all = own_maxmemory(g) == UINT64_MAX;
    if (!g->config.applied.deltas || (g->config.has_disk && !g->config.has_disk(g->config.applied.self))) return;
    if (take_fetched(g, keeps_all ? FETCHED_NEW | FETCHED_AGAIN : FETCHED_NEW) || is_mail) log_values(g, message);
}
