/* All metrics of a node. Folders that count declare their own (gossip.h, keeper.h, archive.h, host.h). Here are those that are looked
 * up when somebody asks, and the sections of INFO.
 *
 *     lists      SERVER, CLIENTS ...: a line for each metric that is looked up
 *     snapshot   the values of all metrics at one time: a field for each line, and what the other folders have counted
 *     take_...   fill in the snapshot, a section at a time: INFO of one section waits only for the locks that this one needs
 *     sections   which tables each section has, in the order of INFO */
#include "net/metrics.h"

#include <stdio.h>

#include "core/sampled.h"
#include "core/log.h"
#include "core/version.h"
#include "gossip/replication/behind.h"
#include "gossip/replication/grace.h"
#include "gossip/replication/joining.h"
#include "lattice/replication/conflicts.h"
#include "lattice/access/readers.h"
#include "net/clients/import_status.h"
#include "net/tools/doctor/doctor.h"
#include "net/tools/doctor/health.h"
#include "net/leaf/forwarding.h"
#include "net/leaf/member/commands.h"
#include "net/leaf/copies/copies.h"
#include "net/leaf/member/roster.h"
#include "net/leaf/messages.h"
#include "net/leaf/order.h"
#include "net/clients/leaf_status.h"
#include "net/routing/invalidation/copy_index.h"
#include "net/routing/forwarding/route.h"
#include "net/clients/session.h"
#include "net/clients/tracking.h"
#include "net/engine/command.h"
#include "net/node/defrag.h"
#include "net/routing/locating/cross_slot.h"
#include "net/groups/overview.h"
#include "net/node/mesh.h"
#include "net/options/options.h"
#include "net/ordered/ordering.h"
#include "net/node/dropped_data.h"
#include "net/node/tier/tier.h"
#include "net/decided/raft/voter_status.h"
#include "persist/archive/archive.h"
#include "persist/disk/keeper.h"
#include "net/decided/destination.h"
#include "net/groups/group.h"

#define SERVER(X)                                                                                           \
    X(redis_version, TEXT, NONE, "the version of Redis whose commands and replies this node follows")       \
    X(server_name, TEXT, NONE, "anneal")                                                                    \
    X(redis_mode, TEXT, NONE, "cluster for clients of cluster-client-port, sentinel for those of sentinel-port, else standalone") \
    X(os, TEXT, NONE, "the operating system")                                                               \
    X(arch_bits, GAUGE, BITS, "the size of a pointer")                                                      \
    X(process_id, GAUGE, NUMBER, "the id of the process")                                                   \
    X(run_id, TEXT, NONE, "a random id of this process")                                                \
    X(tcp_port, GAUGE, NUMBER, "the port for clients; tls-port if it is the only one")                                    \
    X(uptime_in_seconds, GAUGE, SECONDS, "time since the node started")                                     \
    X(uptime_in_days, GAUGE, DAYS, "time since the node started")                                           \
    X(server_time_usec, GAUGE, NUMBER, "the cluster's time, in microseconds since 1970") \
    X(log_lines_dropped, COUNTER, COUNT, "lines that the log file lacks, because its reader stalled or a write failed") \
    X(config_file, TEXT, NONE, "the configuration file, or none") \
    X(anneal_version, TEXT, NONE, "the release of anneal") \
    X(multiplexing_api, TEXT, NONE, "epoll") \
    X(hz, GAUGE, NUMBER, "expiry cycles per second") \
    X(io_threads, GAUGE, COUNT, "threads that serve clients")                                               \
    X(node_id, TEXT, NONE, "the id of this node, which it keeps across restarts")                      \
    X(incarnation, TEXT, NONE, "the replica id under which this process writes; new with each start")               \
    X(shards, GAUGE, COUNT, "parts into which the keys are divided, equal on all nodes")

#define TLS(X)                                                                                                            \
    X(tls_enabled, GAUGE, YES, "whether the node has a port with TLS")                                                    \
    X(tls_certificate_left_seconds, GAUGE, SECONDS, "time until the first certificate in tls-cert-file expires; 0 without TLS") \
    X(tls_certificate_left_days, GAUGE, DAYS, "tls_certificate_left_seconds in whole days")                                                  \
    X(tls_ca_left_seconds, GAUGE, SECONDS, "time until the first certificate in tls-ca-cert-file expires; 0 without that file")

#define CLIENTS(X)                                                                                 \
    X(connected_clients, GAUGE, COUNT, "clients that are connected")                               \
    X(maxclients, GAUGE, COUNT, "the most clients that may be connected")                          \
    X(blocked_clients, GAUGE, COUNT, "clients that wait, for example in WAIT or for CLIENT PAUSE") \
    X(pubsub_clients, GAUGE, COUNT, "clients that have subscribed to something") \
    X(client_recent_max_input_buffer, GAUGE, BYTES, "the largest input buffer of any client") \
    X(client_recent_max_output_buffer, GAUGE, BYTES, "the largest output buffer of any client") \
    X(tracking_clients, GAUGE, COUNT, "clients that cache keys (CLIENT TRACKING)")                 \
    X(watching_clients, GAUGE, COUNT, "clients that watch keys (WATCH)")                           \
    X(total_watched_keys, GAUGE, COUNT, "keys that clients watch; one that several watch counts for each of them")

#define MEMORY(X)                                                                                 \
    X(used_memory, GAUGE, BYTES, "memory for keys, values and the replication log")               \
    X(used_memory_human, TEXT, NONE, "used_memory in readable units")                              \
    X(lazyfree_pending_objects, GAUGE, COUNT, "large keys whose memory is being freed in slices") \
    X(used_memory_peak, GAUGE, BYTES, "the peak of used_memory")                       \
    X(used_memory_peak_human, TEXT, NONE, "used_memory_peak in readable units")                         \
    X(used_memory_rss, GAUGE, BYTES, "memory of the whole process, as the operating system says") \
    X(used_memory_rss_human, TEXT, NONE, "used_memory_rss in readable units")                          \
    X(used_memory_dataset, GAUGE, BYTES, "memory for keys and values")                            \
    X(mem_replication_backlog, GAUGE, BYTES, "memory for the replication log")                    \
    X(mem_fragmentation_ratio, TEXT, NONE, "used_memory_rss / used_memory")                       \
    X(mem_fragmentation_bytes, GAUGE, BYTES, "used_memory_rss - used_memory") \
    X(used_memory_overhead, GAUGE, BYTES, "used_memory - used_memory_dataset") \
    X(mem_idle_times, GAUGE, BYTES, "memory for the times at which keys were used; a part of used_memory") \
    X(mem_clients_normal, GAUGE, BYTES, "memory for requests and replies")                        \
    X(allocator_allocated, GAUGE, BYTES, "all allocations of the process; 0 without jemalloc, like all allocator metrics") \
    X(allocator_active, GAUGE, BYTES, "the pages that hold allocations") \
    X(allocator_resident, GAUGE, BYTES, "all pages of the allocator, with free ones and its own tables") \
    X(allocator_frag_ratio, TEXT, NONE, "1 + allocator_frag_bytes / allocator_allocated") \
    X(allocator_frag_bytes, GAUGE, BYTES, "free memory between allocations, which activedefrag reclaims") \
    X(active_defrag_running, GAUGE, COUNT, "percent of a thread's time that defragmentation gets in the background; 0: not running") \
    X(total_system_memory, GAUGE, BYTES, "memory of the machine, or the limit of the container if that is less") \
    X(maxmemory, GAUGE, BYTES, "how large used_memory may be; 0: there is no limit")              \
    X(maxmemory_human, TEXT, NONE, "maxmemory in readable units")                                \
    X(maxmemory_policy, TEXT, NONE, "the eviction policy")                                        \
    X(maxmemory_short, GAUGE, YES, "whether nothing more can be evicted, so that writes are refused: the node is too small") \
    X(bookkeeping_budget_bytes, GAUGE, BYTES, "memory that may be kept for other members: the other bookkeeping metrics, and expired_keys_held_bytes") \
    X(bookkeeping_log_bytes, GAUGE, BYTES, "the replication log, from which a member catches up") \
    X(bookkeeping_resets_bytes, GAUGE, BYTES, "deleted and overwritten counters that not all members have confirmed") \
    X(bookkeeping_revocations_bytes, GAUGE, BYTES, "revoked keys, also those of final-deletes")   \
    X(remembered_deletes_bytes, GAUGE, BYTES, "deletes and evictions that are remembered until all members have them, so that no older write undoes them") \
    X(deletes_forgotten_early, COUNTER, COUNT, "DELs that were forgotten for lack of room, before all members had them") \
    X(keys_in_memory, GAUGE, COUNT, "keys of all databases that are at least partly in memory. DBSIZE also counts those that are evicted or on the SSD") \
    X(evicted_values, GAUGE, COUNT, "values that were evicted here, and that other nodes keep")

#define PERSISTENCE(X)                                                                                             \
    X(loading, GAUGE, YES, "whether the node has just started, and clients get LOADING")                           \
    X(loading_start_time, GAUGE, UNIX_TIME, "when the node started; 0 unless it is loading")                       \
    X(loading_total_bytes, GAUGE, BYTES, "size of what the node is reading: its dir, its SSD, the object store or the files of Redis") \
    X(loading_loaded_bytes, GAUGE, BYTES, "the part of loading_total_bytes that is read")                          \
    X(loading_loaded_perc, GAUGE, NUMBER, "that part in percent; during the initial sync, the part of the shards") \
    X(loading_eta_seconds, GAUGE, SECONDS, "estimated time until loading_total_bytes are read; 0: unknown")        \
    X(joining, GAUGE, YES, "whether the node has loaded its own data, and is still syncing with its peers")        \
    X(joining_shards_left, GAUGE, COUNT, "shards that the initial sync has yet to complete")                       \
    X(joining_stage, TEXT, NONE, "what the initial sync waits for: peers, writes, values; or done")                \
    X(joining_stalled_ms, GAUGE, MILLISECONDS, "time since the initial sync last made progress; 0 when it is done") \
    X(rdb_bgsave_in_progress, GAUGE, YES, "whether a checkpoint is being written to the disk")                     \
    X(rdb_last_save_time, GAUGE, UNIX_TIME, "when the last checkpoint was complete, or the node started")          \
    X(rdb_last_bgsave_status, GAUGE, OK, "how the last checkpoint ended")                                          \
    X(rdb_changes_since_last_save, GAUGE, COUNT, "writes of all nodes since the last checkpoint, or the node started") \
    X(rdb_saves, COUNTER, COUNT, "checkpoints that succeeded or failed")                                           \
    X(aof_enabled, GAUGE, YES, "whether the node keeps a write-ahead log")                                         \
    X(aof_rewrite_in_progress, GAUGE, YES, "the same as rdb_bgsave_in_progress: a checkpoint replaces older logs") \
    X(aof_last_bgrewrite_status, GAUGE, OK, "the same as rdb_last_bgsave_status")                                  \
    X(aof_last_write_status, GAUGE, OK, "whether the disk takes writes; while it does not, clients cannot write")

#define DISK_LOG(X)                                                              \
    X(aof_current_size, GAUGE, BYTES, "size of the write-ahead log and the last checkpoint") \
    X(aof_base_size, GAUGE, BYTES, "size of the last checkpoint")

#define OBJECT_STORE_SWITCH(X) \
    X(object_store_enabled, GAUGE, YES, "whether the node writes to an object store")

#define OBJECT_STORE(X)                                                                                                    \
    X(object_store_state, TEXT, NONE, "what the node does with the store: streaming, when all is well")                    \
    X(object_store_behind_ms, GAUGE, MILLISECONDS, "age of the oldest write of this node that is not stored yet, or for how long the store cannot be read") \
    X(object_store_shards_behind, GAUGE, COUNT, "shards whose writes reach the store only with the whole shard, or with a checkpoint") \
    X(object_store_buffer_bytes, GAUGE, BYTES, "memory of writes that wait for the store, and of objects on their way")    \
    X(object_store_manifest, GAUGE, NUMBER, "the number of the newest manifest, which says what a checkpoint consists of") \
    X(object_store_to_read, GAUGE, COUNT, "objects still to be read, as far as known")                                     \
    X(object_store_checkpoint_in_progress, GAUGE, YES, "whether this node is storing a checkpoint")                        \
    X(object_store_failing_uploads, GAUGE, COUNT, "uploads that keep failing; they are retried")                           \
    X(object_store_lacks_object, GAUGE, YES, "whether the restore waits for a missing or damaged object")                  \
    X(object_store_last_error, TEXT, MESSAGE, "the last failure; /metrics leaves its names and numbers out")

#define THREADS(X)                                                                                         \
    X(total_commands_processed, COUNTER, COUNT, "commands run")                                            \
    X(shard_lock_waits, COUNTER, COUNT, "times that a thread had to wait for a shard that another one had") \
    X(shard_shared_reads, COUNTER, COUNT, "reads that came to a shard while a hot key kept it open to all threads")

#define TRAFFIC(X)                                                                                     \
    X(instantaneous_ops_per_sec, GAUGE, COUNT, "commands per second, over the last 1.6 seconds")         \
    X(total_net_input_bytes, COUNTER, BYTES, "bytes that clients have sent")                           \
    X(total_net_output_bytes, COUNTER, BYTES, "bytes that were sent to clients")                       \
    X(total_reads_processed, COUNTER, COUNT, "reads from client connections")              \
    X(total_writes_processed, COUNTER, COUNT, "writes to client connections")            \
    X(instantaneous_input_kbps, TEXT, NONE, "kB per second that clients send, over the last 1.6 seconds") \
    X(instantaneous_output_kbps, TEXT, NONE, "kB per second sent to clients, over the last 1.6 seconds")                      \
    X(keyspace_hits, COUNTER, COUNT, "keys that clients wanted to read, and that existed")             \
    X(keyspace_misses, COUNTER, COUNT, "keys that clients wanted to read, and that did not exist")

#define CONNECTIONS(X)                                                                            \
    X(active_defrag_hits, COUNTER, COUNT, "allocations that defragmentation has moved") \
    X(active_defrag_misses, COUNTER, COUNT, "allocations that defragmentation has left where they were") \
    X(total_active_defrag_time, COUNTER, MILLISECONDS, "time that defragmentation has worked") \
    X(cache_keys_dropped, COUNTER, COUNT, "keys of cache-keys that this node deleted because a write to them arrived late") \
    X(cache_keys_nx_conflicts, COUNTER, COUNT, "keys of cache-keys that this node deleted because a SET NX would have won over a concurrent SET") \
    X(evicted_keys, COUNTER, COUNT, "keys evicted because the data took more than maxmemory")          \
    X(evicted_keys_lost, COUNTER, COUNT, "evicted keys that were deleted when they were asked for, since no node had their values") \
    X(evicted_keys_everywhere, COUNTER, COUNT, "keys that were deleted on larger nodes too, since their names and counters filled this one") \
    X(expired_keys_held, GAUGE, COUNT, "expired keys that are hidden, and wait until no member can have extended their TTL") \
    X(expired_keys_held_bytes, GAUGE, BYTES, "memory of expired_keys_held") \
    X(expired_keys_budget_bytes, GAUGE, BYTES, "memory that held keys may take while a member is unreachable") \
    X(expired_keys_early, COUNTER, COUNT, "expired keys that were removed for lack of memory, though a member may have extended their TTL") \
    X(members_in_grace, GAUGE, COUNT, "members that are gone, and whose data are merged if they come back") \
    X(late_counts_dropped, COUNTER, COUNT, "counter totals of partitioned nodes, dropped because the counter's reset was forgotten") \
    X(pubsub_channels, GAUGE, COUNT, "channels that clients of this node have subscribed to")       \
    X(pubsub_patterns, GAUGE, COUNT, "patterns that clients of this node have subscribed to")       \
    X(pubsubshard_channels, GAUGE, COUNT, "channels that clients of this node have subscribed to with SSUBSCRIBE")                    \
    X(tracking_total_keys, GAUGE, COUNT, "keys that clients cache, as CLIENT TRACKING knows them") \
    X(rejected_connections, COUNTER, COUNT, "connections closed because there were maxclients already")

#define REPLICATION(X)                                                                                       \
    X(role, TEXT, NONE, "master, since every node takes writes; on cluster-client-port, the role in CLUSTER NODES") \
    X(connected_slaves, GAUGE, COUNT, "0; on cluster-client-port, the nodes that are listed as replicas of this one") \
    X(master_repl_offset, GAUGE, COUNT, "0; on cluster-client-port, 1 + the writes that this node has applied") \
    X(peers, GAUGE, COUNT, "other members of the cluster")                                                   \
    X(peers_up, GAUGE, COUNT, "peers that are connected and reachable")                                      \
    X(missing_values, GAUGE, COUNT, "values that this node knows of and has yet to fetch; 0 on a full or smaller node, which has evicted_values") \
    X(conflicts, COUNTER, COUNT, "concurrent writes with different values that were merged here; the last writer wins") \
    X(refused, GAUGE, YES, "whether the cluster is full and has refused this node, which then serves no clients") \
    X(format_level, GAUGE, COUNT, "the format level of what this node writes and sends")                     \
    X(format_level_highest, GAUGE, COUNT, "the highest level that this release knows, which is always format_level") \
    X(stranded, GAUGE, YES, "whether this node is incompatible with the existing members, and so serves no clients") \
    X(unfit, TEXT, NONE, "why this node does not fit its cluster, and serves no clients: version, cluster-name, shards, cluster-key-file, node-id, group, gossip-advertise, refused; or no") \
    X(peers_differing, GAUGE, COUNT, "peers with other values of options that should be equal; ANNEAL NODES names them") \
    X(cluster_keys, TEXT, NONE, "fingerprints of the keys in cluster-key-file; the first one encrypts") \
    X(time_from, TEXT, NONE, "which clocks decide expiry: majority, own (no other is known), or undecided") \
    X(clock_offset_ms, GAUGE, MILLISECONDS, "by how much this node's clock is ahead of the cluster's time")  \
    X(removes_expired, GAUGE, YES, "whether expired keys are removed; if not, too few clocks are known, and they are only hidden")

#define SEQUENCER(X) \
    X(ordered_sequencer, TEXT, NONE, "the node id of the sequencer of this node's group, or none") \
    X(ordered_via, TEXT, NONE, "the id of the member that forwards for this node, if this node does not reach the sequencer; else none")

#define DECIDED_SWITCH(X) X(decided_enabled, GAUGE, YES, "whether there are decided keys or voters; without them, the other lines of this section are left out")

#define DECIDED(X)                                                                                                       \
    X(decided_role, TEXT, NONE, "this node's Raft role: leader, follower, catching-up, founding, spare, or none with voter no") \
    X(decided_leader, TEXT, NONE, "the node id of the Raft leader, or none")                                              \
    X(decided_term, GAUGE, NUMBER, "Raft's term, which grows with each election")                                        \
    X(decided_index, GAUGE, NUMBER, "the last entry of the leader's Raft log")                                           \
    X(decided_voters, GAUGE, COUNT, "nodes with a vote")                                                                 \
    X(decided_voters_up, GAUGE, COUNT, "reachable voters that can write their Raft log")                                 \
    X(decided_lag, GAUGE, COUNT, "committed entries that the slowest reachable voter lacks")                             \
    X(decided_sync_ms, GAUGE, MILLISECONDS, "the slowest recent sync of a voter's Raft log, which may be in progress")      \
    X(decided_voters_full, GAUGE, COUNT, "reachable voters that have no room for more decided keys")                \
    X(decided_options_differ, GAUGE, YES, "whether a reachable voter has other decided-keys or decided-databases than this node") \
    X(decided_disk_failed, GAUGE, YES, "whether this voter cannot write its Raft log or its snapshot")                 \
    X(decided_split_brain, GAUGE, YES, "whether this voter reaches the leader of a separate set of voters")     \
    X(decided_rule, TEXT, NONE, "settled; or after a change of decided-keys or decided-databases: waiting, copying or sweeping") \
    X(decided_store_behind_ms, GAUGE, MILLISECONDS, "for how long this node has waited for the object store to take decided keys; 0: it does not") \
    X(decided_store_lacks_object, GAUGE, YES, "whether the restore of decided keys waits for a missing or damaged object") \
    X(decided_store_last_error, TEXT, MESSAGE, "the last failure of the object store for decided keys")                     \
    X(decided_store_failures, COUNTER, COUNT, "failed store requests for decided keys; they are retried")                \
    X(decided_keys, GAUGE, COUNT, "decided keys, as the leader has last said")                                           \
    X(decided_memory, GAUGE, BYTES, "memory of the decided keys on each voter, which is part of its used_memory")

#define SSD_SWITCH(X) X(ssd_enabled, GAUGE, YES, "whether this node has an ssd-dir")
#define SSD(X) X(ssd_memory_hits, COUNTER, COUNT, "the part of keyspace_hits that was found in memory")

#define LEAF_SWITCH(X) X(leaf_enabled, GAUGE, YES, "this node is a leaf; the other lines of this section are left out otherwise")
#define GROUPS_SWITCH(X) X(groups_enabled, GAUGE, YES, "whether the node has the option group; without it, the other lines that begin with `group` are left out") \
    X(cross_slot_unsplittable, COUNTER, COUNT, "commands, transactions and scripts with keys of several slots, which get CROSSSLOT if these are in different groups") \
    X(cross_slot_splittable, COUNTER, COUNT, "requests with keys of several slots that work across groups, but are not atomic there")

#define GOSSIP(X)                                                                                                 \
    X(gossip_paused, GAUGE, YES, "whether DEBUG GOSSIP PAUSE has stopped the exchange with peers")                \
    X(gossip_strangers, GAUGE, COUNT, "connections to the gossip port that are not authenticated yet") \
    X(gossip_strangers_ended, COUNTER, COUNT, "unauthenticated gossip connections that this node has closed")

#define CPU(X)                                                                                     \
    X(used_cpu_sys, COUNTER, MICROSECONDS, "system CPU time of this process") \
    X(used_cpu_user, COUNTER, MICROSECONDS, "user CPU time of this process")

#define REDIS_CLUSTER(X) \
    X(cluster_enabled, GAUGE, YES, "whether the asking client has come by cluster-client-port")

struct snapshot {
    struct host *host;
    struct port_view port;
    SERVER(METRIC_FIELD)
    TLS(METRIC_FIELD)
    CLIENTS(METRIC_FIELD)
    MEMORY(METRIC_FIELD)
    struct queue_stats queues;
    PERSISTENCE(METRIC_FIELD)
    DISK_LOG(METRIC_FIELD)
    OBJECT_STORE_SWITCH(METRIC_FIELD)
    OBJECT_STORE(METRIC_FIELD)
    HOST_COUNTERS(METRIC_FIELD)
    THREADS(METRIC_FIELD)
    TRAFFIC(METRIC_FIELD)
    CONNECTIONS(METRIC_FIELD)
    REPLICATION(METRIC_FIELD)
    SEQUENCER(METRIC_FIELD)
    DECIDED_SWITCH(METRIC_FIELD)
    DECIDED(METRIC_FIELD)
    SSD_SWITCH(METRIC_FIELD)
    SSD(METRIC_FIELD)
    GROUPS_SWITCH(METRIC_FIELD)
    LEAF_SWITCH(METRIC_FIELD)
    GOSSIP(METRIC_FIELD)
    CPU(METRIC_FIELD)
    REDIS_CLUSTER(METRIC_FIELD)
    struct process_usage usage; /* taken first: several sections have a part of it */
    struct keeper_status keeper;
    struct archive_status archive;
    struct gossip_stats gossip;
    struct import_status import;
    struct ordering_status ordering;
    struct route_counts route;
    struct doctor_counts doctor;
    struct removal_stats removals;
    struct health_counts health;
    struct voter_status raft_status;
    struct group_metrics groups;
    struct tier_status tier;
    struct upstream_status upstream;
    struct forwarding_counts forwarding;
    struct messages_counts leaf_messages;
    struct copies_stats copies;
    struct order_stats order;
    struct leaves_status leaves;
    struct copy_index_counts copy_index;
    struct served_counts served;
    struct member_info *members; /* this node first */
    size_t member_count;
    struct region_list regions;
    struct database_counts databases[DATABASES_MAX];
};

/* -------------------------------------------------------------- a snapshot */

#define MEMBERS_MAX 256 /* in INFO */

#define set_text(field, ...) snprintf(field, sizeof field, __VA_ARGS__)

static void take_server(struct host *h, struct snapshot *s) {
    struct replica_id self = gossip_self(h->node->gossip);
    set_text(s->redis_version, "%s", VERSION_AS_REDIS);
    set_text(s->server_name, "anneal");
    set_text(s->redis_mode, "%s", s->port.mode);
    set_text(s->os, "%s", s->usage.os);
    s->arch_bits = sizeof(void *) * 8;
    s->log_lines_dropped = log_dropped();
    s->process_id = s->usage.pid;
    set_text(s->run_id, "%016llx%016llx", (unsigned long long)h->run_id[0], (unsigned long long)h->run_id[1]);
    s->tcp_port = atomic_load(&h->port);
    s->uptime_in_seconds = (node_now(h->node).mono_us - h->started.mono_us) / 1000000;
    s->uptime_in_days = s->uptime_in_seconds / 86400;
    s->server_time_usec = node_now(h->node).wall_ms * 1000;
    set_text(s->config_file, "%s", h->config_file ? h->config_file : "none");
    set_text(s->anneal_version, ANNEAL_VERSION);
    set_text(s->multiplexing_api, "epoll");
    s->hz = 10;
    s->io_threads = host_threads(h);
    set_text(s->node_id, "%016llx", (unsigned long long)self.node);
    set_text(s->incarnation, "%016llx", (unsigned long long)self.incarnation);
    s->shards = h->node->shard_count;
    int64_t expires_s = atomic_load(&h->tls_expires_s);
    s->tls_enabled = expires_s != 0;
    s->tls_certificate_left_seconds = expires_s ? expires_s - node_now(h->node).wall_ms / 1000 : 0;
    s->tls_certificate_left_days = s->tls_certificate_left_seconds / 86400;
    expires_s = atomic_load(&h->tls_ca_expires_s);
    s->tls_ca_left_seconds = expires_s ? expires_s - node_now(h->node).wall_ms / 1000 : 0;
}

static void raise_to(int64_t *most, const _Atomic uint64_t *shown) {
    int64_t bytes = (int64_t)atomic_load_explicit(shown, memory_order_relaxed);
    if (bytes > *most) *most = bytes;
}

static void take_clients(struct host *h, struct snapshot *s) {
    pthread_mutex_lock(&h->lock);
    s->connected_clients = (int64_t)h->session_count;
    for (const struct session *one = h->sessions; one; one = one->next) {
        uint64_t watching = atomic_load_explicit(&one->shown.watching, memory_order_relaxed);
        s->watching_clients += watching > 0;
        s->total_watched_keys += (int64_t)watching;
        s->pubsub_clients += pubsub_is_subscribed(one);
        raise_to(&s->client_recent_max_input_buffer, &one->shown.requests);
        raise_to(&s->client_recent_max_output_buffer, &one->shown.replies);
    }
    pthread_mutex_unlock(&h->lock);
    s->tracking_clients = (int64_t)trackers_clients(h->trackers);
    s->maxclients = config_integer(h->config, OPTION_MAXCLIENTS);
    s->blocked_clients = (int64_t)atomic_load(&h->parked);
}

/* As Redis does: 1.50M */
static void take_human(char text[METRIC_TEXT_BYTES], int64_t bytes) {
    static const char units[] = "BKMGTP";
    double value = (double)bytes;
    int unit = 0;
    for (; value >= 1024 && units[unit + 1]; unit++) value /= 1024;
    snprintf(text, METRIC_TEXT_BYTES, unit ? "%.2f%c" : "%.0f%c", value, units[unit]);
}

static void take_allocator(const struct defrag *defrag, struct snapshot *s) {
    struct heap_usage heap = defrag ? SAMPLED(heap_usage(), node_now(s->host->node).mono_us) : (struct heap_usage){0};
    s->allocator_allocated = (int64_t)heap.allocated;
    s->allocator_active = (int64_t)heap.active;
    s->allocator_resident = (int64_t)heap.resident;
    s->allocator_frag_bytes = (int64_t)heap.holes;
    set_text(s->allocator_frag_ratio, "%.2f", heap.allocated ? 1 + (double)heap.holes / (double)heap.allocated : 0);
    s->active_defrag_running = (int64_t)defrag_stats(defrag).percent;
}

static void take_memory(struct host *h, struct snapshot *s) {
    uint64_t logs, bytes = node_mem_bytes(h->node, &logs), most = node_mem_most(h->node);
    struct buf policy = {0};
    s->used_memory = (int64_t)bytes;
    s->lazyfree_pending_objects = (int64_t)atomic_load(&h->node->memory.reclaims);
    s->used_memory_peak = (int64_t)(most > bytes ? most : bytes);
    s->used_memory_rss = (int64_t)s->usage.rss_bytes;
    s->mem_idle_times = (int64_t)atomic_load(&h->node->idle_bytes);
    s->used_memory_overhead = (int64_t)(logs + atomic_load(&h->node->copy_index_bytes)) + s->mem_idle_times;
    s->used_memory_dataset = s->used_memory - s->used_memory_overhead;
    s->mem_replication_backlog = (int64_t)logs;
    s->mem_fragmentation_bytes = s->used_memory_rss - s->used_memory;
    s->mem_clients_normal = (int64_t)s->usage.client_buffer_bytes;
    take_allocator(h->node->defrag, s);
    s->total_system_memory = h->ports.memory_bytes ? (int64_t)h->ports.memory_bytes() : 0;
    s->maxmemory = config_integer(h->config, OPTION_MAXMEMORY);
    queues_stats(&h->node->queues, &s->queues);
    s->maxmemory_short = room_is_short(h->node);
    s->bookkeeping_budget_bytes = (int64_t)budget_bytes(h->node);
    s->bookkeeping_log_bytes = (int64_t)logs;
    s->bookkeeping_resets_bytes = (int64_t)atomic_load(&h->node->memory.reset_bytes);
    s->remembered_deletes_bytes = (int64_t)atomic_load(&h->node->memory.deletes_bytes);
    s->deletes_forgotten_early = atomic_load(&h->node->memory.deletes_forgotten);
    s->bookkeeping_revocations_bytes = (int64_t)atomic_load(&h->node->memory.revoked_bytes);
    s->keys_in_memory = (int64_t)databases_count_resident(h->node);
    s->evicted_values = (int64_t)atomic_load(&h->node->memory.ghosts);
    take_human(s->used_memory_human, s->used_memory);
    take_human(s->used_memory_peak_human, s->used_memory_peak);
    take_human(s->used_memory_rss_human, s->used_memory_rss);
    take_human(s->maxmemory_human, s->maxmemory);
    set_text(s->mem_fragmentation_ratio, "%.2f", bytes ? (double)s->usage.rss_bytes / (double)bytes : 0);
    config_text(h->config, OPTION_MAXMEMORY_POLICY, &policy);
    set_text(s->maxmemory_policy, "%.*s", (int)policy.len, (const char *)policy.data);
    buf_fini(&policy);
}

static void take_object_store(struct host *h, struct snapshot *s) {
    struct archive *archive = h->node->archive;
    s->object_store_enabled = archive != NULL;
    if (!archive) return;
    archive_status(archive, node_now(h->node).mono_us, &s->archive);
    set_text(s->object_store_state, "%s%s", archive_phase_text(s->archive.phase), s->archive.unreadable ? " but the store cannot be read" : "");
    s->object_store_behind_ms = (s->archive.behind_us + 999) / 1000;
    s->object_store_shards_behind = s->archive.shards_behind;
    s->object_store_buffer_bytes = (int64_t)s->archive.buffer_bytes;
    s->object_store_manifest = (int64_t)s->archive.manifest;
    s->object_store_to_read = (int64_t)s->archive.to_read;
    s->object_store_checkpoint_in_progress = s->archive.checkpointing;
    s->object_store_failing_uploads = s->archive.failing_uploads;
    s->object_store_lacks_object = s->archive.lacks_object;
    set_text(s->object_store_last_error, "%s", s->archive.why);
}

static void take_loading(struct host *h, struct snapshot *s) {
    struct load_figures load = load_progress_look(&h->load_progress, node_now(h->node).mono_us);
    int64_t shards = h->node->shard_count;
    bool copies = s->joining && !load.source && strcmp(s->joining_stage, "peers") != 0;
    s->loading_start_time = h->started.wall_ms / 1000;
    s->loading_total_bytes = load.total_bytes;
    s->loading_loaded_bytes = load.loaded_bytes;
    s->loading_loaded_perc = copies ? 100 * (shards - s->joining_shards_left) / shards : load.percent;
    s->loading_eta_seconds = load.left_s;
}

static void take_persistence(struct host *h, struct snapshot *s) {
    struct keeper *keeper = h->node->keeper;
    if (keeper) keeper_status(keeper, &s->keeper);
    s->loading = atomic_load(&h->loading);
    s->joining = atomic_load(&h->joining);
    s->joining_shards_left = gossip_joining_left(h->node->gossip);
    struct first_copy copy = gossip_first_copy(h->node->gossip);
    set_text(s->joining_stage, "%s", copy.word);
    s->joining_stalled_ms = copy.stalled_ms;
    if (s->loading) take_loading(h, s);
    s->rdb_bgsave_in_progress = s->aof_rewrite_in_progress = s->keeper.saving;
    s->rdb_last_save_time = (s->keeper.saved_at_ms ? s->keeper.saved_at_ms : h->started.wall_ms) / 1000;
    s->rdb_last_bgsave_status = s->aof_last_bgrewrite_status = s->keeper.last_save == STATUS_OK;
    s->rdb_saves = s->keeper.saves;
    int64_t changes = s->loading ? 0 : (int64_t)(node_write_count(h->node) - atomic_load(&h->writes_saved));
    s->rdb_changes_since_last_save = changes > 0 ? changes : 0;
    s->aof_enabled = s->keeper.logs;
    s->aof_last_write_status = s->keeper.failure == STATUS_OK;
    s->aof_current_size = (int64_t)(s->keeper.log_bytes + s->keeper.checkpoint_bytes);
    s->aof_base_size = (int64_t)s->keeper.checkpoint_bytes;
    take_object_store(h, s);
}

static void take_traffic(struct host *h, struct snapshot *s) {
    struct host_rates rates = host_rates(h);
    struct host_traffic now = host_traffic_counted(h);
    s->instantaneous_ops_per_sec = (int64_t)rates.commands;
    set_text(s->instantaneous_input_kbps, "%.2f", (double)rates.received / 1024);
    set_text(s->instantaneous_output_kbps, "%.2f", (double)rates.sent / 1024);
    s->total_net_input_bytes = now.received;
    s->total_net_output_bytes = now.sent;
    s->total_reads_processed = now.reads;
    s->total_writes_processed = now.writes;
    command_lookups(h, &s->keyspace_hits, &s->keyspace_misses);
}

static void take_threads(struct host *h, struct snapshot *s) {
    s->total_commands_processed = lanes_sum(&h->commands);
    s->shard_lock_waits = s->shard_shared_reads = 0;
    for (uint32_t i = 0; i < h->node->shard_count; i++) {
        struct shard_contention of_shard = shard_contention(h->node->shards[i]);
        s->shard_lock_waits += of_shard.lock_waits;
        s->shard_shared_reads += of_shard.shared_reads;
    }
}

static void take_stats(struct host *h, struct snapshot *s) {
    take_threads(h, s);
    take_traffic(h, s);
#define X(name, ...) s->name = atomic_load(&h->name);
    HOST_COUNTERS(X)
#undef X
    struct defrag_stats defrag = defrag_stats(h->node->defrag);
    s->active_defrag_hits = defrag.hits;
    s->active_defrag_misses = defrag.misses;
    s->total_active_defrag_time = defrag.total_us / 1000;
    s->cache_keys_dropped = h->node->cache_keys.dropped;
    s->cache_keys_nx_conflicts = h->node->cache_keys.dropped_adds;
    s->evicted_keys = atomic_load(&h->node->room.evicted);
    s->expired_keys_held = (int64_t)atomic_load(&h->node->memory.held_keys);
    s->expired_keys_held_bytes = (int64_t)atomic_load(&h->node->memory.held_bytes);
    s->expired_keys_budget_bytes = (int64_t)budget_for_expired(h->node);
    s->evicted_keys_everywhere = atomic_load(&h->node->room.oom.deleted);
    s->evicted_keys_lost = atomic_load(&h->node->room.lost);
    s->expired_keys_early = atomic_load(&h->node->expire.early);
    s->members_in_grace = gossip_count_in_grace(h->node->gossip);
    s->late_counts_dropped = dropped_data_count(h->node->dropped_data);
    s->pubsub_channels = (int64_t)pubsub_names(h->channels, SUBJECT_CHANNEL);
    s->pubsub_patterns = (int64_t)pubsub_names(h->channels, SUBJECT_PATTERN);
    s->pubsubshard_channels = (int64_t)pubsub_names(h->channels, SUBJECT_SHARD_CHANNEL);
    s->tracking_total_keys = (int64_t)trackers_keys(h->trackers);
    s->rejected_connections = s->usage.connections_rejected - atomic_load(&h->rejected_before);
}

static void take_replication(struct host *h, struct snapshot *s) {
    struct gossip *gossip = h->node->gossip;
    s->members = mem_alloc(MEMBERS_MAX * sizeof *s->members);
    size_t known = gossip_members(gossip, s->members, MEMBERS_MAX);
    s->member_count = known < MEMBERS_MAX ? known : MEMBERS_MAX;
    gossip_regions(gossip, &s->regions);
    s->missing_values = (int64_t)gossip_first_copy(gossip).values_left;
    set_text(s->role, "%s", s->port.is_replica ? "slave" : "master");
    s->connected_slaves = (int64_t)s->port.replicas;
    s->master_repl_offset = s->port.offset;
    s->peers = (int64_t)known - 1;
    for (size_t i = 1; i < s->member_count; i++) s->peers_up += s->members[i].status == MEMBER_UP && s->members[i].connected;
    s->conflicts = conflicts_count(h->node->conflicts);
    s->refused = s->members[0].status == MEMBER_REFUSED;
    s->format_level = FORMAT_LEVEL;
    s->format_level_highest = FORMAT_LEVEL;
    s->stranded = gossip_is_stranded(gossip, NULL);
    enum unfit unfit = gossip_unfit(gossip);
    set_text(s->unfit, "%s", unfit_text(unfit == UNFIT_UNANSWERED ? UNFIT_NOT : unfit)->word);
    for (size_t i = 1; i < s->member_count; i++) s->peers_differing += *s->members[i].differs != 0;
    set_text(s->cluster_keys, "%s", s->members[0].keys.text);
    set_text(s->time_from, "%s", time_from_text(gossip_time_from(gossip)));
    s->clock_offset_ms = s->members[0].clock_offset_ms;
    s->removes_expired = gossip_removes_expired(gossip);
    set_text(s->import.import_state, "none");
    if (h->ports.import_status) h->ports.import_status(h->ports.arg, &s->import);
    char *const texts[] = {s->import.import_source, s->import.import_skipped_names, s->import.import_failed_names, s->import.import_last_error,
                           s->import.import_missing, s->import.import_warning, s->import.import_unloaded};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++)
        if (!*texts[i]) snprintf(texts[i], METRIC_TEXT_BYTES, "none");
}

static bool is_leaf(const struct snapshot *s) { return s->host->upstream; }
static bool is_member(const struct snapshot *s) { return s->host->leaves; }

static void take_leaf(struct host *h, struct snapshot *s) {
    s->leaf_enabled = is_leaf(s);
    if (!is_leaf(s)) return;
    upstream_status(h->upstream, &s->upstream);
    s->forwarding = forwarding_counts(h);
    s->leaf_messages = messages_counts(h);
    copies_stats(host_copies(h), &s->copies);
    order_stats(h->upstream, &s->order);
}

static void take_leaves(struct host *h, struct snapshot *s) {
    if (!is_member(s)) return;
    leaves_status(h->leaves, &s->leaves);
    s->copy_index = copy_index_counts(host_copy_index(h));
    s->served = served_counts(h);
}

static void take_ordered(struct host *h, struct snapshot *s) {
    s->ordering = ordering_status(h);
    set_text(s->ordered_sequencer, s->ordering.sequencer ? "%016llx" : "none", (unsigned long long)s->ordering.sequencer);
    set_text(s->ordered_via, s->ordering.via ? "%016llx" : "none", (unsigned long long)s->ordering.via);
}

static void take_decided(struct host *h, struct snapshot *s) {
    const struct voter_status *raft_status = &s->raft_status;
    voter_status_read(host_consensus(h)->voter_table, &s->raft_status);
    route_counts(host_consensus(h)->route, &s->route);
    const struct voter_status_line *own = voter_status_find(raft_status, gossip_self(h->node->gossip).node);
    s->decided_enabled = raft_status->count || host_rule(h) || config_bool(h->config, OPTION_VOTER);
    set_text(s->decided_role, "%s", own ? own->role : config_bool(h->config, OPTION_VOTER) ? "spare" : "none");
    set_text(s->decided_leader, raft_status->leader ? "%016llx" : "none", (unsigned long long)raft_status->leader);
    s->decided_term = (int64_t)raft_status->term;
    s->decided_index = (int64_t)raft_status->index;
    s->decided_voters = (int64_t)raft_status->voters;
    s->decided_voters_up = (int64_t)raft_status->voters_up;
    set_text(s->decided_rule, "%s", rule_progress(host_rule(h)));
    s->decided_store_behind_ms = atomic_load(&host_consensus(h)->backup_behind_ms);
    s->decided_store_failures = atomic_load(&host_consensus(h)->backup_failures);
    s->decided_store_lacks_object = atomic_load(&host_consensus(h)->restore_lacks_object);
    pthread_mutex_lock(&host_consensus(h)->lock);
    set_text(s->decided_store_last_error, "%s", host_consensus(h)->backup_error);
    pthread_mutex_unlock(&host_consensus(h)->lock);
    s->decided_lag = (int64_t)raft_status->lag;
    s->decided_sync_ms = raft_status->sync_ms;
    s->decided_voters_full = (int64_t)raft_status->voters_full;
    s->decided_disk_failed = atomic_load(&host_consensus(h)->disk_fails);
    s->decided_split_brain = voter_table_rival(host_consensus(h)->voter_table, &(struct voter_announcement){0}) != 0;
    s->decided_options_differ = raft_status->options_differ;
    s->decided_memory = (int64_t)raft_status->summary.bytes;
    for (unsigned i = 0; i < DATABASES_MAX; i++) s->decided_keys += (int64_t)raft_status->summary.databases[i].keys;
}

static void take_groups(struct host *h, struct snapshot *s) {
    s->cross_slot_unsplittable = cross_slot_total(h, CROSS_SLOT_REFUSED);
    s->cross_slot_splittable = cross_slot_total(h, CROSS_SLOT_SPLIT);
    s->groups_enabled = host_group(h) != NULL;
    if (host_group(h)) group_metrics_take(host_group(h), &s->groups);
}

static void take_ssd(struct host *h, struct snapshot *s) {
    s->ssd_enabled = h->node->tier != NULL;
    if (!h->node->tier) return;
    tier_status(h->node->tier, &s->tier);
    take_stats(h, s);
    s->ssd_memory_hits = tier_memory_hits(h->node->tier, s->keyspace_hits);
}

static void take_health(struct host *h, struct snapshot *s) {
    health_tick(host_front(h));
    s->health = health_count(host_front(h));
}

static void take_removals(struct host *h, struct snapshot *s) { s->removals = removal_stats(&host_front(h)->node->removals); }
static void take_doctor(struct host *h, struct snapshot *s) { s->doctor = doctor_count(host_front(h)); }

static void take_gossip(struct host *h, struct snapshot *s) {
    s->gossip_paused = gossip_paused(h->node->gossip);
    s->gossip_strangers = (int64_t)s->usage.strangers;
    s->gossip_strangers_ended = s->usage.strangers_ended;
    node_gossip_stats(h->node, &s->gossip);
}

static void take_cpu(struct host *h, struct snapshot *s) {
    (void)h;
    s->used_cpu_sys = s->usage.cpu_system_us;
    s->used_cpu_user = s->usage.cpu_user_us;
}

static void take_nothing(struct host *h, struct snapshot *s) { (void)h, (void)s; }

static void take_keyspace(struct host *h, struct snapshot *s) {
    voter_status_read(host_consensus(h)->voter_table, &s->raft_status);
    struct database_counts stored[UINT8_MAX + 1] = {0};
    for (uint32_t i = 0; i < h->node->shard_count; i++) shard_add_counts(h->node->shards[i], stored);
    for (unsigned i = 0; i < config_integer(h->config, OPTION_DATABASES); i++) {
        s->databases[i] = stored[databases_stored(&h->node->databases, i)];
        s->databases[i].keys += s->raft_status.summary.databases[i].keys;
        s->databases[i].expiring += s->raft_status.summary.databases[i].expiring;
    }
}

/* ---------------------------------------------------------------- sections */

static bool keeps_log(const struct snapshot *s) { return s->aof_enabled; }
static bool has_object_store(const struct snapshot *s) { return s->object_store_enabled; }

/* The name comes from a peer, and must not end its field or its line. */
static void put_region_name(const char *field, const char *name, struct buf *out) {
    buf_put_str(out, field);
    for (const uint8_t *c = (const uint8_t *)name; *c; c++) buf_printf(out, *c <= ' ' || *c > '~' || strchr(",=:\\", *c) ? "\\x%02x" : "%c", *c);
}

static void put_regions(const struct region_list *regions, struct buf *out) {
    for (size_t i = 0; i < regions->count; i++) {
        buf_printf(out, "region%zu:", i);
        put_region_name("name=", regions->at[i].name, out);
#define X(name, ...) buf_printf(out, "," #name "=%lld", (long long)regions->at[i].name);
        REGION_METRICS(X)
#undef X
        buf_put_str(out, "\r\n");
    }
}

static void put_peers(const struct snapshot *s, struct buf *out) {
    buf_put_bytes(out, buf_bytes(&s->port.lines));
    for (size_t i = 1; i < s->member_count; i++) {
        const struct member_info *m = &s->members[i];
        buf_printf(out, "peer%zu:node=%016llx,address=%s,state=%s,link=%s,ack_us=%lld,unacked=%llu,missing=%llu", i - 1,
                   (unsigned long long)m->id.node, m->address, member_status_text(m->status), m->connected ? "up" : "down",
                   (long long)m->ack_us, (unsigned long long)m->unacked, (unsigned long long)m->missing);
        if (*m->region) put_region_name(",region=", m->region, out);
        if (m->clock_known) buf_printf(out, ",clock_offset_ms=%lld", (long long)m->clock_offset_ms);
        buf_put_str(out, "\r\n");
    }
    put_regions(&s->regions, out);
}

static bool has_decided(const struct snapshot *s) { return s->decided_enabled; }

static void put_voters(const struct snapshot *s, struct buf *out) {
    for (size_t i = 0; i < s->raft_status.count; i++) {
        const struct voter_status_line *line = &s->raft_status.lines[i];
        buf_printf(out, "voter%zu:node=%016llx,role=%s,state=%s,lag=%llu\r\n", i, (unsigned long long)line->node, line->role,
                   line->is_up ? "up" : "down", (unsigned long long)line->lag);
    }
}

static bool has_ssd(const struct snapshot *s) { return s->ssd_enabled; }
static bool has_groups(const struct snapshot *s) { return s->groups_enabled; }
static void put_groups(const struct snapshot *s, struct buf *out) {
    group_metrics_put_lines(&s->groups, out);
    cross_slot_put_info(s->host, out);
}

/* Of merged and decided keys together. */
static struct database_ttls ttls_of(const struct snapshot *s, unsigned selected) {
    struct database_ttls own = node_database_ttls(s->host->node, databases_stored(&s->host->node->databases, selected));
    struct database_ttls decided = s->raft_status.summary.ttls[selected];
    uint64_t all = s->databases[selected].expiring, theirs = s->raft_status.summary.databases[selected].expiring;
    double share = !decided.mean_ms ? 0 : theirs < all ? (double)theirs / (double)all : 1;
    return (struct database_ttls){(uint64_t)((1 - share) * (double)own.mean_ms + share * (double)decided.mean_ms), own.timed_hashes + decided.timed_hashes};
}

static void put_databases(const struct snapshot *s, struct buf *out) {
    for (unsigned i = 0; i < DATABASES_MAX; i++) {
        const struct database_counts *counts = &s->databases[i];
        if (!counts->keys) continue;
        struct database_ttls ttls = ttls_of(s, i);
        buf_printf(out, "db%u:keys=%llu,expires=%llu,avg_ttl=%llu,subexpiry=%llu\r\n", i, (unsigned long long)counts->keys,
                   (unsigned long long)counts->expiring, (unsigned long long)ttls.mean_ms, (unsigned long long)ttls.timed_hashes);
    }
}

/* Calls `visit` for each command that was called. */
static void each_called(const struct snapshot *s, struct buf *out, void (*visit)(const char *name, const struct command_totals *t, struct buf *out)) {
    struct command_totals *totals = mem_alloc(sizeof *totals);
    for (size_t i = 0; i < command_count_all(); i++)
        if (command_totals(s->host, i, totals)) visit(command_at(i)->name, totals, out);
    mem_free(totals);
}

static void put_command_stats(const char *name, const struct command_totals *t, struct buf *out) {
    buf_printf(out, "cmdstat_%s:calls=%llu,usec=%llu,usec_per_call=%.2f,rejected_calls=%llu,failed_calls=%llu\r\n", name, (unsigned long long)t->calls,
               (unsigned long long)t->us, t->calls ? (double)t->us / (double)t->calls : 0.0, (unsigned long long)t->rejected,
               (unsigned long long)t->failed);
}

static void put_percentiles(const char *name, const struct command_totals *t, struct buf *out) {
    if (!t->timed) return;
    buf_printf(out, "latency_percentiles_usec_%s:p50=%llu.000,p99=%llu.000,p99.9=%llu.000\r\n", name,
               (unsigned long long)command_percentile_us(t, 0.5), (unsigned long long)command_percentile_us(t, 0.99),
               (unsigned long long)command_percentile_us(t, 0.999));
}

static void put_error_code(void *out, const char *code, uint64_t count) {
    buf_printf(out, "errorstat_%s:count=%llu\r\n", code, (unsigned long long)count);
}

static void put_commands(const struct snapshot *s, struct buf *out) { each_called(s, out, put_command_stats); }
static void put_latencies(const struct snapshot *s, struct buf *out) { each_called(s, out, put_percentiles); }
static void put_errors(const struct snapshot *s, struct buf *out) { each_error_code(s->host, put_error_code, out); }

#define X(...) METRIC_ROW(struct import_status, __VA_ARGS__)
static const struct metric_table import_metrics = METRIC_TABLE("", IMPORT_METRICS(X));
#undef X

#define X(...) METRIC_ROW(struct ordering_status, __VA_ARGS__)
static const struct metric_table ordering_metrics = METRIC_TABLE("ordered_", ORDERING_COUNTS(X));
#undef X

#define X(...) METRIC_ROW(struct route_counts, __VA_ARGS__)
static const struct metric_table route_metrics = METRIC_TABLE("decided_", ROUTE_COUNTS(X));
#undef X

#define X(...) METRIC_ROW(struct snapshot, __VA_ARGS__)
#define LOOKED_UP(list) .table = &(const struct metric_table)METRIC_TABLE("", list(X))
#define COUNTED(field, its_table) .table = &its_table, .offset = offsetof(struct snapshot, field)
#define SOURCES_MAX 8
static const struct section {
    const char *title; /* INFO's argument, in any case */
    void (*take)(struct host *h, struct snapshot *s);
    struct source {
        const struct metric_table *table;
        size_t offset; /* of the struct that has the table's fields */
        bool (*is_there)(const struct snapshot *s); /* NULL: always */
    } sources[SOURCES_MAX]; /* unused ones have no table */
    /* Lines with several values each; NULL: there are none. */
    void (*put_more)(const struct snapshot *s, struct buf *out);
    const char *more; /* what they say */
    bool is_extra;    /* INFO without arguments leaves it out */
} sections[] = {
    {"Server", take_server, .sources = {{LOOKED_UP(SERVER)}, {LOOKED_UP(TLS)}}},
    {"Clients", take_clients, .sources = {{LOOKED_UP(CLIENTS)}}},
    {"Memory", take_memory, .sources = {{LOOKED_UP(MEMORY)}, {COUNTED(queues, queue_metrics)}}},
    {"SSD", take_ssd, .sources = {
        {LOOKED_UP(SSD_SWITCH)},
        {LOOKED_UP(SSD), .is_there = has_ssd},
        {COUNTED(tier, tier_metrics), .is_there = has_ssd},
        {COUNTED(tier.files, tier_file_metrics), .is_there = has_ssd}}},
    {"Persistence", take_persistence, .sources = {
        {LOOKED_UP(PERSISTENCE)},
        {LOOKED_UP(DISK_LOG), .is_there = keeps_log},
        {COUNTED(keeper, keeper_log_metrics), .is_there = keeps_log},
        {COUNTED(keeper.recovery, keeper_recovery_metrics)},
        {LOOKED_UP(OBJECT_STORE_SWITCH)},
        {LOOKED_UP(OBJECT_STORE), .is_there = has_object_store},
        {COUNTED(archive, archive_metrics), .is_there = has_object_store}}},
    {"Stats", take_stats, .sources = {{LOOKED_UP(HOST_COUNTERS)}, {LOOKED_UP(THREADS)}, {LOOKED_UP(TRAFFIC)}, {LOOKED_UP(CONNECTIONS)}}},
    {"Removals", take_removals, .sources = {{COUNTED(removals, removal_metrics)}}},
    {"Replication", take_replication, .sources = {{LOOKED_UP(REPLICATION)}, {COUNTED(import, import_metrics)}}, put_peers,
     "`peer0`, `peer1` ...: a line for each peer, with what `ANNEAL NODES` and `ANNEAL LAG` say of it. "
     "`region0`, `region1` ...: a line for [each other region](monitoring.md#other-regions)"},
    {"Ordered", take_ordered, .sources = {
        {LOOKED_UP(SEQUENCER), .is_there = is_member},
        {COUNTED(ordering, ordering_metrics), .is_there = is_member}}},
    {"Decided", take_decided, .sources = {
        {LOOKED_UP(DECIDED_SWITCH)},
        {LOOKED_UP(DECIDED), .is_there = has_decided},
        {COUNTED(route, route_metrics), .is_there = has_decided}},
     put_voters, "`voter0`, `voter1` ...: a line for each voter and spare, with what `ANNEAL VOTERS` says of it"},
    {"Groups", take_groups, .sources = {
        {LOOKED_UP(GROUPS_SWITCH)},
        {COUNTED(groups, groups_state_metrics), .is_there = has_groups},
        {COUNTED(groups, groups_traffic_metrics), .is_there = has_groups}},
     put_groups, "`group0`, `group1` ...: a line for each group, with what `ANNEAL GROUPS` says of it. "
                 "`cross_slot_cmd_exec`, `cross_slot_cmd_mget` ...: the two `cross_slot` counters for each command. `CONFIG RESETSTAT` sets them to 0"},
    {"Leaf", take_leaf, .sources = {
        {LOOKED_UP(LEAF_SWITCH)},
        {COUNTED(upstream, upstream_metrics), .is_there = is_leaf},
        {COUNTED(forwarding, forwarding_metrics), .is_there = is_leaf},
        {COUNTED(leaf_messages, messages_metrics), .is_there = is_leaf},
        {COUNTED(copies, copies_metrics), .is_there = is_leaf},
        {COUNTED(order, order_metrics), .is_there = is_leaf},
    }},
    {"Leaves", take_leaves, .sources = {
        {COUNTED(leaves, leaves_metrics), .is_there = is_member},
        {COUNTED(copy_index, copy_index_metrics), .is_there = is_member},
        {COUNTED(served, served_metrics), .is_there = is_member},
    }},
    {"Gossip", take_gossip, .sources = {{LOOKED_UP(GOSSIP)}, {COUNTED(gossip, gossip_metrics)}}},
    {"Health", take_health, .sources = {{COUNTED(health, health_metrics)}}},
    {"Doctor", take_doctor, .sources = {{COUNTED(doctor, doctor_metrics)}}},
    {"CPU", take_cpu, .sources = {{LOOKED_UP(CPU)}}},
    {"Commandstats", take_nothing, .put_more = put_commands, .is_extra = true,
     .more = "`cmdstat_get`, `cmdstat_client|list` ...: for each command that was called, how often (`calls`), how many microseconds that took "
             "(`usec`, `usec_per_call`), how often it was refused before it ran (`rejected_calls`), and how often it replied with an error "
             "(`failed_calls`)"},
    {"Errorstats", take_nothing, .put_more = put_errors, .more = "`errorstat_ERR`, `errorstat_WRONGTYPE` ...: replies that were errors, by their first word"},
    {"Latencystats", take_nothing, .put_more = put_latencies, .is_extra = true,
     .more = "`latency_percentiles_usec_get` ...: for each command, its p50, p99 and p99.9 latency in microseconds"},
    {"Cluster", take_nothing, .sources = {{LOOKED_UP(REDIS_CLUSTER)}}},
    {"Keyspace", take_keyspace, .put_more = put_databases,
     .more = "`db0`, `db1` ...: how many keys the database has (`keys`), and how many of them have a time to live (`expires`). "
             "Their mean TTL in milliseconds (`avg_ttl`) and the number of hashes with field TTLs (`subexpiry`) are estimated from samples. "
             "With groups, these are the keys that this node holds; `DBSIZE` counts those of all groups"},
};
#undef X
#define SECTION_COUNT (sizeof sections / sizeof *sections)

static void put_metrics(const struct section *section, const struct snapshot *s, struct buf *out) {
    for (const struct source *from = section->sources; from < section->sources + SOURCES_MAX && from->table; from++) {
        const struct metric_table *table = from->table;
        if (from->is_there && !from->is_there(s)) continue;
        for (size_t i = 0; i < table->count; i++) {
            buf_put_str(out, table->prefix);
            buf_put_str(out, table->rows[i].name);
            buf_put_byte(out, ':');
            metric_put_value(&table->rows[i], (const char *)s + from->offset, out);
            buf_put_str(out, "\r\n");
        }
    }
    if (section->put_more) section->put_more(s, out);
}

static bool is_wanted(const struct section *section, const struct bytes *names, size_t count) {
    for (size_t i = 0; i < count; i++)
        if (bytes_is(names[i], section->title) || bytes_is(names[i], "all") || (bytes_is(names[i], "default") && !section->is_extra) ||
            bytes_is(names[i], "everything"))
            return true;
    return !count && !section->is_extra;
}

static struct snapshot *begin_snapshot(struct host *h) {
    struct snapshot *s = mem_alloc(sizeof *s);
    explicit_bzero(s, sizeof *s); /* for so large a piece, calloc asks the kernel for new pages */
    s->host = h;
    s->port.mode = "standalone";
    s->usage = h->ports.usage ? h->ports.usage(h->ports.arg) : (struct process_usage){.os = "none"};
    return s;
}

void metrics_free(struct snapshot *s) {
    mem_free(s->members);
    overview_fini(&s->groups.overview);
    mem_free(s);
}

void metrics_info(struct host *h, const struct port_view *port, const struct bytes *names, size_t count, struct buf *out) {
    struct snapshot *s = begin_snapshot(h);
    size_t before = out->len;
    if (port) s->port = *port;
    s->cluster_enabled = s->port.is_cluster;
    for (const struct section *section = sections; section < sections + SECTION_COUNT; section++) {
        if (!is_wanted(section, names, count)) continue;
        buf_printf(out, "%s# %s\r\n", out->len > before ? "\r\n" : "", section->title);
        section->take(h, s);
        put_metrics(section, s, out);
    }
    metrics_free(s);
}

/* ------------------------------------------------------------ for programs */

struct snapshot *metrics_take(struct host *h) {
    struct snapshot *s = begin_snapshot(h);
    for (const struct section *section = sections; section < sections + SECTION_COUNT; section++) section->take(h, s);
    return s;
}

void metrics_each(const struct snapshot *s, metrics_visit *visit, void *arg) {
    for (const struct section *section = sections; section < sections + SECTION_COUNT; section++)
        for (const struct source *from = section->sources; from < section->sources + SOURCES_MAX && from->table; from++)
            for (size_t i = 0; (!from->is_there || from->is_there(s)) && i < from->table->count; i++)
                visit(arg, from->table->prefix, &from->table->rows[i], (const char *)s + from->offset);
}

const struct member_info *metrics_members(const struct snapshot *s, size_t *count) {
    *count = s->member_count;
    return s->members;
}

const struct region_list *metrics_regions(const struct snapshot *s) { return &s->regions; }

const struct database_counts *metrics_databases(const struct snapshot *s) { return s->databases; }

/* -------------------------------------------------------------- metrics.md */

static void list_table(const struct metric_table *table, struct buf *out) {
    for (size_t i = 0; i < table->count; i++) {
        const struct metric *m = &table->rows[i];
        buf_printf(out, "| `%s%s` | %s | %s | %s |\n", table->prefix, m->name, metric_type_text(m->type), metric_unit_text(m->unit),
                   m->help);
    }
}

void metrics_list_markdown(struct buf *out) {
    buf_put_str(out, "# Metrics\n\n`make metrics` writes this list from the tables in the sources. `INFO` prints these metrics.\n"
                     "A counter only grows, until the node starts again; `CONFIG RESETSTAT` sets those in Stats to 0.\n"
                     "A gauge is a current value.\n"
                     "Lines about the write-ahead log and the object store are left out of `INFO` while these are off.\n\n"
                     "The path `/metrics` of [http-port](monitoring.md) has the same for Prometheus, and some more for each peer and each command.\n"
                     "There a name begins with `anneal_`. Times are in seconds and end in `_seconds`, sizes end in `_bytes`, and counters in\n"
                     "`_total`. So `used_cpu_user` is `anneal_used_cpu_user_seconds_total`. Texts are labels: `anneal_role_info{value=\"master\"} 1`.\n"
                     "Texts of changing numbers, such as `used_memory_human`, are left out there, and so is the ending `_count`.\n");
    for (const struct section *section = sections; section < sections + SECTION_COUNT; section++) {
        buf_printf(out, "\n## %s\n\n", section->title);
        if (section->sources->table) buf_put_str(out, "| name | type | unit | what it says |\n|---|---|---|---|\n");
        for (const struct source *from = section->sources; from < section->sources + SOURCES_MAX && from->table; from++) list_table(from->table, out);
        if (section->more) buf_printf(out, "%s%s.\n", section->sources->table ? "\n" : "", section->more);
    }
}
