/* The metrics of a node: one list of them for INFO and for metrics.md. core/metric.h says how a metric is declared.
 *
 * Not with a shard's lock: some values need the locks of shards and of gossip. */
#ifndef ANNEAL_NET_METRICS_H
#define ANNEAL_NET_METRICS_H

#include "core/bytes.h"

struct database_counts;
struct host;
struct member_info;
struct metric;
/* The fields of INFO that depend on the client's port (commands/admin/role.h). */
struct port_view {
    const char *mode;
    bool is_cluster, is_replica;
    size_t replicas;
    int64_t offset;
    struct buf lines; /* about its master or its replicas */
};
/* Appends INFO's text: the sections with these names, in any case. All sections if there are no names, or for one of "all",
 * "default" and "everything". `port` may be NULL for the ordinary one. */
void metrics_info(struct host *h, const struct port_view *port, const struct bytes *names, size_t count, struct buf *out);

/* All metrics at one time, for programs. */
struct snapshot;
struct snapshot *metrics_take(struct host *h);
void metrics_free(struct snapshot *s);
/* `values`: the struct that has the metric's field. */
typedef void metrics_visit(void *arg, const char *prefix, const struct metric *m, const void *values);
void metrics_each(const struct snapshot *s, metrics_visit *visit, void *arg);
const struct member_info *metrics_members(const struct snapshot *s, size_t *count); /* this node first */
const struct region_list *metrics_regions(const struct snapshot *s); /* gossip/replication/behind.h */
const struct database_counts *metrics_databases(const struct snapshot *s); /* DATABASES_MAX, as clients select them */

/* The list of metrics, as metrics.md has it. */
void metrics_list_markdown(struct buf *out);

#endif
