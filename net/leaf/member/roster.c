#include <stdlib.h>

#include "core/minmax.h"
#include "core/order.h"
#include "net/leaf/member/leaves_private.h"

#define X(...) METRIC_ROW(struct leaves_status, __VA_ARGS__)
const struct metric_table leaves_metrics = METRIC_TABLE("leaves_", LEAVES_METRICS(X));
#undef X

static struct leaf_info info_of(struct leaf *leaf, int64_t now_us) {
    pthread_mutex_lock(&leaf->lock);
    struct leaf_info info = leaf->info;
    info.buffer_bytes = leaf_bytes(leaf);
    pthread_mutex_unlock(&leaf->lock);
    info.connected_ms = (uint64_t)max_i64(now_us - leaf->since_us, 0) / MS;
    info.report.stale_ms = (uint64_t)max_i64((int64_t)info.report.stale_ms, (now_us - leaf->pinged_us) / MS);
    return info;
}

void leaves_status(struct leaves *all, struct leaves_status *out) {
    int64_t now_us = node_now(all->host->node).mono_us;
    pthread_mutex_lock(&all->lock);
    *out = all->past;
    out->connected = (int64_t)all->count;
    for (const struct fifo_link *link = all->connected.first; link; link = link->behind) {
        struct leaf_info info = info_of(link->item, now_us);
        out->received_bytes += info.received_bytes;
        out->sent_bytes += info.sent_bytes;
        out->buffer_bytes += (int64_t)info.buffer_bytes;
        out->stale_max_ms = max_i64(out->stale_max_ms, (int64_t)info.report.stale_ms);
    }
    pthread_mutex_unlock(&all->lock);
}

static int by_name(const void *a, const void *b) {
    const struct leaf_info *x = a, *y = b;
    int order = strcmp(x->name, y->name);
    return order ? order : order_u64(&x->id, &y->id);
}

size_t leaves_list(struct leaves *all, struct leaf_info **out) {
    size_t count = 0;
    *out = NULL;
    if (!all) return 0;
    int64_t now_us = node_now(all->host->node).mono_us;
    pthread_mutex_lock(&all->lock);
    *out = mem_zero(all->count + 1, sizeof **out);
    for (const struct fifo_link *link = all->connected.first; link; link = link->behind)
        if (!((const struct leaf *)link->item)->is_probe) (*out)[count++] = info_of(link->item, now_us);
    pthread_mutex_unlock(&all->lock);
    qsort(*out, count, sizeof **out, by_name);
    return count;
}
