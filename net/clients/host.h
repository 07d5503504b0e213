/* Shared by all clients of a node: the node, its options, the list of sessions, and counters. Sans-I/O: the server passes functions
 * for what needs the operating system (struct host_ports). The simulator passes none.
 *
 * Threads: counters are atomic, a lock guards the list of sessions, and the rest does not change. */
#ifndef ANNEAL_NET_CLIENTS_HOST_H
#define ANNEAL_NET_CLIENTS_HOST_H

#include <pthread.h>
#include <stdatomic.h>

#include "core/config.h"
#include "core/metric.h"
#include "core/port.h"
#include "net/clients/counts.h"
#include "net/clients/latency.h"
#include "net/clients/limits.h"
#include "net/clients/monitors.h"
#include "net/clients/key_uses.h"
#include "net/clients/load_progress.h"
#include "net/clients/quota.h"
#include "net/clients/peer_guard.h"
#include "net/clients/write_guards.h"
#include "net/node/node.h"

#define VERSION_AS_REDIS "7.4.0" /* whose commands and replies clients may expect */

/* Commands and bytes of all clients so far. */
struct host_traffic {
    int64_t at_us;
    uint64_t commands;
    uint64_t received, sent; /* bytes */
    uint64_t reads, writes;  /* of their sockets */
};

struct import_status;
struct job;
struct host_ports {
    bool (*kill)(void *arg, uint64_t session_id); /* closes a connection soon */
    void (*shutdown)(void *arg);                  /* ends the process soon */
    void (*wake)(void *arg);                      /* lets parked sessions try again */
    /* Runs a job in a thread of its own (job.h), and calls `wake` when it is done. False: there are too many. */
    bool (*run)(void *arg, struct job *job);
    /* Writes the options back to the config file. On failure *error says why. */
    enum status (*rewrite)(void *arg, struct buf *error);
    /* Replaces config_set, for options that can fail to take effect. */
    enum status (*set)(void *arg, const struct config_pair *pairs, size_t count, size_t *failed, struct buf *error);
    struct process_usage (*usage)(void *arg);
    uint64_t (*memory_bytes)(void); /* that the process may use */
    void (*traffic)(void *arg, struct host_traffic *out); /* fills in all but at_us and commands */
    /* ANNEAL IMPORT: see net/tools/import/importer_posix.h. */
    const char *(*import_begin)(void *arg, struct bytes url, bool is_cluster);
    bool (*import_end)(void *arg);
    void (*import_status)(void *arg, struct import_status *out);
    void *arg;
};

/* CONFIG RESETSTAT sets them to 0. */
#define HOST_COUNTERS(X)                                                                                                         \
    X(total_connections_received, COUNTER, COUNT, "connections accepted from clients")                                           \
    X(total_error_replies, COUNTER, COUNT, "replies that were errors")                                                           \
    X(revoked_writes, COUNTER, COUNT, "writes that had no effect because their key is revoked")                                  \
    X(key_waits, COUNTER, COUNT, "commands that waited for a key, and forwarded batches that took 1 ms or more")                 \
    X(key_wait_time, COUNTER, MICROSECONDS, "total duration of key_waits")                                                       \
    X(protocol_errors, COUNTER, COUNT, "clients disconnected because their requests could not be read")                          \
    X(rest_syncs_missed, COUNTER, COUNT, "requests over HTTP that ran without the writes of their sync token")                   \
    X(acl_access_denied_auth, COUNTER, COUNT, "attempts to log in with a wrong user or password")                                \
    X(acl_access_denied_cmd, COUNTER, COUNT, "commands refused because the user may not run them")                               \
    X(acl_access_denied_key, COUNTER, COUNT, "commands refused because the user may not use a key")                              \
    X(acl_access_denied_channel, COUNTER, COUNT, "commands refused because the user may not use a channel")                      \
    X(acl_access_denied_db, COUNTER, COUNT, "commands refused because the user may not use a database")                          \
    X(acl_limit_refusals, COUNTER, COUNT, "commands and logins refused because a user had reached one of its limits")            \
    X(acl_logins_delayed, COUNTER, COUNT, "logins whose answer had to wait because others had failed")                           \
    X(tls_handshakes, COUNTER, COUNT, "completed TLS handshakes")                                                   \
    X(tls_handshakes_resumed, COUNTER, COUNT, "completed handshakes that resumed a session")                                     \
    X(tls_handshakes_failed, COUNTER, COUNT, "failed TLS handshakes")                                       \
    X(tls_renewals, COUNTER, COUNT, "changes of the TLS files that the node has noticed and loaded")                             \
    X(tls_renewals_refused, COUNTER, COUNT, "changes of the TLS files that were unusable, so that the old ones stayed in use")   \
    X(protected_mode_refused, COUNTER, COUNT, "connections refused because of protected-mode")                                   \
    X(client_output_buffer_limit_disconnections, COUNTER, COUNT, "clients disconnected because they did not read their replies") \
    X(evicted_clients, COUNTER, COUNT, "clients disconnected because all clients together took too much memory")                 \
    X(replies_refused, COUNTER, COUNT, "replies that were replaced by an error, since they did not fit into maxmemory-clients")  \
    X(pubsub_messages_dropped, COUNTER, COUNT, "messages of PUBLISH that did not fit the queue for other nodes, and gaps in those from other nodes") \
    X(pubsub_subscribers_closed, COUNTER, COUNT, "subscribers that were disconnected, since messages from another node were lost") \
    X(expired_keys, COUNTER, COUNT, "keys removed because their TTL had ended")

#define TRAFFIC_SAMPLES 16u /* the last ones, from which rates are computed */
struct host_rates {
    double commands, received, sent; /* a second */
};

struct session;
struct scripts;
struct slowlog;
struct waiters;
struct worker;
struct host {
    struct node *node;
    struct config *config;
    struct router *router; /* the way to keys that are elsewhere (net/routing/routing.h) */
    struct upstream *upstream; /* of a leaf (net/leaf/upstream.h); NULL on a member */
    struct leaves *leaves;     /* of a member (net/leaf/member/leaves.h); else NULL */
    struct host *front; /* only in the host of the decided keys: that of the same node's clients, whose users and slow log it shares */
    struct host_ports ports;
    struct request_limits limits;
    _Atomic size_t out_bytes_max; /* that may wait for a client: the hard limit of the class `normal` */
    /* By class: true for subscribers. They change with client-output-buffer-limit, and `limited` then counts up. */
    struct host_limit {
        _Atomic size_t hard, soft; /* SIZE_MAX: none */
        _Atomic int64_t soft_ms;
    } out_limits[2];
    atomic_uint limited;
    struct quota quota;
    atomic_uint reloads; /* counts SIGHUP */
    struct now started;
    atomic_bool no_last_save; /* SHUTDOWN NOSAVE */
    atomic_bool loading; /* what the node had before: most commands are refused, */
    atomic_bool joining; /* and then, until it has what the other nodes have */
    struct load_progress load_progress;
    bool has_own_data; /* dir had merged keys or a Raft log at the start, so the node starts without its object store */
    struct write_guards write_guards;
    const struct renames *renames; /* rename-command; NULL: none */
    uint64_t run_id[2];
    _Atomic uint16_t port; /* that clients are served on; 0: none */
    _Atomic uint16_t http_port; /* of the page about this node, if users of other nodes' pages can reach it, too; else 0 */
    _Atomic int64_t tls_expires_s; /* when the certificate of the node expires, since 1970; 0: it has none */
    _Atomic int64_t tls_ca_expires_s; /* when the first authority of tls-ca-cert-file expires; 0: there is none */
    pthread_mutex_t lock; /* of sessions and their names, and of the list of workers */
    struct worker *worker_list;
    struct session *sessions;
    uint64_t session_count;
    _Atomic uint64_t parked; /* number of parked sessions */
    struct waiters *waiters; /* the ones that wait for items in keys */
    struct accounts *accounts; /* users */
    struct sentinel *sentinel;
    struct key_uses key_uses;
    struct doctor *doctor; /* NULL in the host of the decided keys, as is `health` */
    struct health *health;
    _Atomic uint64_t writes_saved; /* node_write_count, at the last good checkpoint */
    struct peer_guard peer_guard;
    const char *config_file; /* NULL: none */
    struct slowlog *slowlog;
    struct audit_log *audit_log; /* NULL in the host of the decided keys */
    struct scripts *scripts;
    struct trackers *trackers; /* clients that cache keys */
    struct channels *channels; /* pub/sub */
    struct events *events; /* keyspace notifications */
    _Atomic uint64_t databases_followed; /* node->databases.changes, as far as clients know of them */
    _Atomic uint64_t purges_followed;    /* purges_heard, as far as clients know of them */
    _Atomic int64_t flush_at_ms;         /* when memcached's flush_all with a delay empties database 0; 0: never */
    _Atomic uint32_t workers; /* threads that run commands: see worker.h */
    /* CLIENT PAUSE; changed with the lock. */
    _Atomic int64_t paused_until_us;
    atomic_bool paused_all;
    struct lanes commands; /* how many were run */
    _Atomic uint8_t doctor_samples[96]; /* left in this second (net/tools/doctor/signs.h) */
    LINE_GAP(before_counters);
#define X(name, ...) _Atomic uint64_t name;
    HOST_COUNTERS(X)
#undef X
    LINE_GAP(behind_counters);
    struct host_counts counts; /* of commands */
    struct latencies latencies; /* what was slow */
    struct monitors monitors; /* clients that see each command */
    _Atomic uint64_t rejected_before; /* what counted connections_rejected when the counters were reset */
    struct host_traffic traffic_before; /* the same for traffic; changed with the lock */
    struct {
        struct host_traffic at[TRAFFIC_SAMPLES];
        unsigned next;
    } samples; /* changed with the lock */
};

/* node and config must outlive it. ports may be NULL. */
void host_init(struct host *h, struct node *node, struct config *config, const struct host_ports *ports);
/* The host that runs commands on the decided keys, which are those of `node`. It has no clients of its own, and evicts nothing. */
void host_init_behind(struct host *h, struct node *node, struct host *front);
static inline struct host *host_front(struct host *h) { return h->front ? h->front : h; } /* the host of this node's clients */
void host_fini(struct host *h);
/* Call it when the limits of requests and replies may have changed. */
void host_set_limits(struct host *h);
size_t host_outbox_limit(const struct host *h, size_t hard); /* for a client with this hard limit */
uint32_t host_threads(const struct host *h); /* the option `threads`, or what its 0 has come to */
void host_reset_stats(struct host *h);
void host_set_room(struct host *h); /* maxmemory or its policy has changed */
void host_set_asks(struct host *h); /* passes on the options that concern other nodes, such as ask-peers */
struct host_traffic host_traffic(const struct host *h); /* since the start */
struct host_traffic host_traffic_counted(struct host *h); /* since CONFIG RESETSTAT */
/* Call it about every 100 ms. The rates of host_rates are those of the last 16 calls. */
void host_sample(struct host *h);
struct host_rates host_rates(struct host *h);
/* CLIENT PAUSE: delays writes, or all commands, of all clients. If a pause is in force, a new one can only extend it, or make it hold
 * for all commands. */
void host_pause(struct host *h, int64_t until_us, bool all, int64_t now_us);
void host_unpause(struct host *h);
/* Returns a reference to the outbox of a client, which the caller must drop, or NULL if the client is gone. Any thread. */
struct outbox *host_outbox(struct host *h, uint64_t session_id);

#endif
