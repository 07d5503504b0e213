#include "net/frontend/http/history.h"

#include "net/clients/host.h"
#include "net/engine/command.h"
#include "net/leaf/copies/copies.h"
#include "net/clients/leaf_status.h"
#include "net/node/tier/tier.h"

struct history {
    struct host *host;
    int64_t next_us;
    uint64_t count; /* samples so far */
    struct history_sample samples[HISTORY_SAMPLES];
    struct command_totals before, now, one; /* `took` of all commands together, at the last sample and at this one */
};

struct history *history_new(struct host *h) {
    struct history *history = mem_zero(1, sizeof *history);
    history->host = h;
    return history;
}

void history_free(struct history *history) { mem_free(history); }

/* Commands that wait would show how long clients waited, not how fast the node is. */
static bool is_timed(const struct command *c) { return !(c->flags & COMMAND_WAITS); }

static void add_up(struct history *history) {
    struct command_totals *now = &history->now, *one = &history->one;
    *now = (struct command_totals){0};
    for (size_t i = 0; i < command_count_all(); i++) {
        if (!is_timed(command_at(i)) || !command_totals(history->host, i, one)) continue;
        now->timed += one->timed;
        for (unsigned b = 0; b < LATENCY_BUCKETS; b++) now->took[b] += one->took[b];
    }
}

/* The latencies since the last sample. After CONFIG RESETSTAT the counts begin at 0 again. */
static void take_latencies(struct history *history, struct history_sample *out) {
    struct command_totals *since = &history->one, *now = &history->now;
    add_up(history);
    *since = *now;
    if (now->timed >= history->before.timed) since->timed -= history->before.timed;
    for (unsigned b = 0; b < LATENCY_BUCKETS; b++)
        if (now->took[b] >= history->before.took[b]) since->took[b] -= history->before.took[b];
    history->before = *now;
    out->p50_us = (int64_t)command_percentile_us(since, 0.5);
    out->p99_us = (int64_t)command_percentile_us(since, 0.99);
}

static void take_ssd(struct node *node, struct history_sample *out) {
    struct tier_status tier;
    struct gossip_stats gossip;
    tier_status(node->tier, &tier);
    gossip_stats(node->gossip, &gossip);
    out->ssd_hits = (int64_t)tier.hits;
    out->fetched = (int64_t)gossip.fetches_answered;
    out->ssd_reads = (int64_t)tier.reads;
    out->ssd_read_us = (int64_t)tier.read_seconds;
    out->ssd_read_bytes = (int64_t)tier.files.read_bytes;
    out->ssd_written_bytes = (int64_t)tier.files.written_bytes;
    out->ssd_used_bytes = tier.files.used_bytes;
    out->ssd_live_bytes = tier.files.live_bytes;
    out->ssd_p99_us = tier.read_p99_seconds;
}

static void take_leaf(struct host *h, struct history_sample *out) {
    struct upstream_status upstream;
    struct copies_stats copies;
    upstream_status(h->upstream, &upstream);
    copies_stats(host_copies(h), &copies);
    out->hits = (int64_t)copies.hits;
    out->misses = (int64_t)copies.misses;
    out->upstream_received = (int64_t)upstream.received_bytes;
    out->upstream_sent = (int64_t)upstream.sent_bytes;
    out->stale_ms = upstream.silent_ms;
    out->copies = copies.copies;
}

static struct history_sample take(struct history *history, int64_t now_us) {
    struct host *h = history->host;
    struct host_traffic traffic = host_traffic(h);
    uint64_t hits, misses;
    command_lookups(h, &hits, &misses);
    struct history_sample s = {.at_ms = now_us / 1000, .commands = (int64_t)traffic.commands, .hits = (int64_t)hits, .misses = (int64_t)misses,
                               .received = (int64_t)traffic.received, .sent = (int64_t)traffic.sent, .written = (int64_t)node_write_count(h->node),
                               .memory = (int64_t)node_mem_bytes(h->node, NULL)};
    take_latencies(history, &s);
    if (h->node->tier) take_ssd(h->node, &s);
    if (h->upstream) take_leaf(h, &s);
    return s;
}

int64_t history_tick(struct history *history, int64_t now_us) {
    if (now_us < history->next_us) return history->next_us;
    history->samples[history->count++ % HISTORY_SAMPLES] = take(history, now_us);
    return history->next_us = now_us + HISTORY_STEP_MS * 1000;
}

void history_put(const struct history *history, int64_t since_ms, struct buf *out) {
    uint64_t at = history->count > HISTORY_SAMPLES ? history->count - HISTORY_SAMPLES : 0;
    const char *comma = "";
    bool has_ssd = history->host->node->tier, is_leaf = history->host->upstream;
#define X(name) ",\"" #name "\""
    buf_put_str(out, "{\"fields\":[");
    buf_put_str(out, &(HISTORY_FIELDS(X))[1]);
    if (has_ssd) buf_put_str(out, HISTORY_SSD_FIELDS(X));
    if (is_leaf) buf_put_str(out, HISTORY_LEAF_FIELDS(X));
#undef X
    buf_put_str(out, "],\"samples\":[");
    for (; at < history->count; at++) {
        const struct history_sample *s = &history->samples[at % HISTORY_SAMPLES];
        if (s->at_ms <= since_ms) continue;
        buf_printf(out, "%s[", comma);
        comma = "";
#define X(name) buf_printf(out, "%s%lld", comma, (long long)s->name), comma = ",";
        HISTORY_FIELDS(X)
        if (has_ssd) {
            HISTORY_SSD_FIELDS(X)
        }
        if (is_leaf) {
            HISTORY_LEAF_FIELDS(X)
        }
#undef X
        buf_put_byte(out, ']');
    }
    buf_put_str(out, "]}");
}
