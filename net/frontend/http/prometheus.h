/* All metrics in the text format of Prometheus, for the page /metrics. The names follow from the tables that INFO prints (net/metrics.h):
 * used_memory is anneal_used_memory_bytes. metrics.md explains the rule.
 *
 * Not with a shard's lock. No lock is held for longer than some microseconds at a time. */
#ifndef ANNEAL_NET_HTTP_PROMETHEUS_H
#define ANNEAL_NET_HTTP_PROMETHEUS_H

#include "core/bytes.h"

struct host;
void prometheus_put(struct host *h, struct buf *out);

#endif
