/* The server's options; names as in redis.conf wherever Redis has one. */
#ifndef ANNEAL_NET_OPTIONS_H
#define ANNEAL_NET_OPTIONS_H

#include "core/config.h"
#include "lattice/values/hash.h"
#include "net/options/tls_options.h"
#include "persist/store/options.h"

/* name, symbol, kind, flags, initial, least, most, choices, help. --help prints them in this order, under the headings of
 * OPTION_SECTIONS. Before you move a row, see the ranges of options in net/main/leaf_posix.c. */
#define OPTIONS(X)                                                                                                                                   \
    /* Clients */                                                                                                                                    \
    X("port", PORT, CONFIG_INTEGER, 0, "6379", 0, 65535, "", "TCP port for clients; 0: none if there is a tls-port, else any free one")              \
    X("bind", BIND, CONFIG_STRING, CONFIG_WORDS, "127.0.0.1", 0, 0, "",                                                                              \
      "IP addresses or host names on which clients connect; 0.0.0.0 or * for all of IPv4, :: for all of IPv6; one with a leading - is skipped if "   \
      "it is unavailable")                                                                                                                           \
    X("unixsocket", UNIXSOCKET, CONFIG_STRING, 0, "", 0, 0, "", "path of a Unix socket for clients on this machine; empty: none")                    \
    X("unixsocketperm", UNIXSOCKETPERM, CONFIG_STRING, 0, "0", 0, 0, "", "permissions of unixsocket in octal, such as 770; 0: by the umask")         \
    X("databases", DATABASES, CONFIG_INTEGER, CONFIG_CLAMPED, "16", 1, 100, "", "how many databases clients can SELECT; the same on all nodes")      \
    X("threads", THREADS, CONFIG_INTEGER, 0, "0", 0, 128, "", "number of threads that serve clients; 0: one for each core that the process may use") \
    X("maxclients", MAXCLIENTS, CONFIG_INTEGER, CONFIG_LIVE | CONFIG_CLAMPED, "10000", 1, 1000000, "",                                               \
      "how many clients may be connected at one time; fewer if the system allows too few open files (ulimit -n)")                                    \
    X("timeout", TIMEOUT, CONFIG_INTEGER, CONFIG_LIVE | CONFIG_CLAMPED, "0", 0, 1000000000, "", "disconnect a client after it was idle for this many seconds; 0: never") \
    X("tcp-keepalive", TCP_KEEPALIVE, CONFIG_INTEGER, CONFIG_LIVE | CONFIG_CLAMPED, "300", 0, 86400, "",                                             \
      "seconds between TCP keepalive probes, which find clients that are gone; 0: no probes")                                                        \
    X("tcp-backlog", TCP_BACKLOG, CONFIG_INTEGER, CONFIG_CLAMPED, "511", 0, 65535, "", "how many new connections may wait until they are accepted")  \
    X("proto-max-bulk-len", PROTO_MAX_BULK_LEN, CONFIG_BYTES, CONFIG_LIVE | CONFIG_CLAMPED, "512mb", 1 << 20, 1LL << 30, "", "largest argument of a command, such as a value") \
    X("client-query-buffer-limit", CLIENT_QUERY_BUFFER_LIMIT, CONFIG_BYTES, CONFIG_LIVE, "1gb", 1 << 20, INT64_MAX, "",                              \
      "largest command, with all its arguments")                                                                                                     \
    X("client-output-buffer-limit", CLIENT_OUTPUT_BUFFER_LIMIT, CONFIG_BUFFER_LIMIT, CONFIG_WORDS | CONFIG_LIVE,                                     \
      "normal 1gb 0 0 pubsub 32mb 8mb 60", 1 << 20, INT64_MAX, "",                                                                                   \
      "limits on the unread replies of a client, as CLASS HARD SOFT SECONDS with the class normal or pubsub; a client may exceed SOFT for "          \
      "SECONDS; 0: only maxmemory-clients applies")                                                                                                  \
    X("tracking-table-max-keys", TRACKING_TABLE_MAX_KEYS, CONFIG_INTEGER, CONFIG_LIVE, "1000000", 0, INT64_MAX, "",                                  \
      "how many keys CLIENT TRACKING tracks; beyond that, some are invalidated; 0: no limit")                                                        \
    X("notify-keyspace-events", NOTIFY_KEYSPACE_EVENTS, CONFIG_EVENTS, CONFIG_LIVE | CONFIG_CLAMPED, "", 0, 0, "",                                   \
      "which changes of keys are published on __keyspace@0__:KEY (K) and __keyevent@0__:EVENT (E): g general, $ strings, l lists, s sets, h hashes, " \
      "z sorted sets, t streams, x expired, e evicted, A all these, n new keys, m missing keys; empty: none")                                        \
    X("note-idle-times", NOTE_IDLE_TIMES, CONFIG_BOOL, 0, "no", 0, 0, "",                                                                            \
      "track access times from startup, for OBJECT IDLETIME; no: tracking begins with its first use")                                                \
    /* Memory */                                                                                                                                     \
    X("maxmemory", MAXMEMORY, CONFIG_BYTES, CONFIG_LIVE | CONFIG_PERCENT_OF_MEMORY, "0", 0, INT64_MAX, "",                                           \
      "memory limit for the data, such as 2gb, or 70% of the container's or machine's memory; the process takes up to 1.25 times as much, plus 40 "  \
      "MB and maxmemory-clients; 0: no limit")                                                                                                       \
    X("maxmemory-policy", MAXMEMORY_POLICY, CONFIG_CHOICE, CONFIG_LIVE, "noeviction", 0, 0,                                                          \
      "volatile-lru|volatile-lfu|volatile-random|volatile-ttl|allkeys-lru|allkeys-lfu|allkeys-random|noeviction",                                    \
      "which keys are evicted at maxmemory; allkeys: any key, volatile: only keys with a TTL; lru: longest idle first, lfu: least used first, ttl: " \
      "nearest expiry first; noeviction: writes that need memory are errors")                                                                        \
    X("maxmemory-clients", MAXMEMORY_CLIENTS, CONFIG_BYTES, CONFIG_LIVE | CONFIG_PERCENT_OF_LIMIT, "4gb", 0, INT64_MAX, "",                          \
      "how much memory the requests and replies of all clients may take together, or a share of maxmemory such as 10%; a reply that does not fit "   \
      "is refused, and the clients that use most are disconnected; 0: no limit")                                                                     \
    X("evict-last", EVICT_LAST, CONFIG_KEYS, CONFIG_WORDS | CONFIG_LIST | CONFIG_LIVE, "", 0, 0, "",                                                 \
      "keys that a full node evicts only when its maxmemory-policy finds no others, such as sessions beside a cache, with rules as in "              \
      "local-keys; empty: none")                                                                                                                     \
    X("evict-everywhere", EVICT_EVERYWHERE, CONFIG_BOOL, CONFIG_LIVE, "no", 0, 1, "",                                                                \
      "yes: a full node may delete keys that a larger peer, or one with a volatile- policy, would keep; no: it refuses writes, and grows with its "  \
      "peers' writes. An explicit no also stops a lone node from deleting keys while it loads")                                                      \
    X("evicted-reads-ms", EVICTED_READS_MS, CONFIG_INTEGER, CONFIG_LIVE | CONFIG_AUTO, "20", 0, 60000, "",                                           \
      "how long a read waits for a value that this node has evicted; auto: 20, and more if other nodes are far; 0: no command waits")                \
    X("evicted-writes-ms", EVICTED_WRITES_MS, CONFIG_INTEGER, CONFIG_LIVE | CONFIG_AUTO, "3000", 0, 60000, "",                                       \
      "how long a write, transaction or script waits for an evicted value, or for a larger peer to confirm values, before it is refused;"            \
      " at least evicted-reads-ms; auto: 3000, and more if other nodes are far")                                                                     \
    X("activedefrag", ACTIVEDEFRAG, CONFIG_BOOL, CONFIG_LIVE, "yes", 0, 1, "",                                                                       \
      "defragment memory by moving values; near maxmemory this runs as fast as writes need it, whatever the active-defrag options say")              \
    X("active-defrag-ignore-bytes", ACTIVE_DEFRAG_IGNORE_BYTES, CONFIG_BYTES, CONFIG_LIVE, "100mb", 0, INT64_MAX, "",                                \
      "how much free memory between values starts defragmentation in the background, if active-defrag-threshold-lower is reached too")               \
    X("active-defrag-threshold-lower", ACTIVE_DEFRAG_THRESHOLD_LOWER, CONFIG_INTEGER, CONFIG_LIVE, "10", 0, 1000, "",                                \
      "the fragmentation, in percent of the allocated memory, from which defragmentation gets active-defrag-cycle-min")                              \
    X("active-defrag-threshold-upper", ACTIVE_DEFRAG_THRESHOLD_UPPER, CONFIG_INTEGER, CONFIG_LIVE, "100", 0, 1000, "",                               \
      "the fragmentation, in percent of the allocated memory, from which defragmentation gets active-defrag-cycle-max")                              \
    X("active-defrag-cycle-min", ACTIVE_DEFRAG_CYCLE_MIN, CONFIG_INTEGER, CONFIG_LIVE, "1", 1, 99, "",                                               \
      "the least CPU time for defragmentation in the background, in percent of one thread")                                                          \
    X("active-defrag-cycle-max", ACTIVE_DEFRAG_CYCLE_MAX, CONFIG_INTEGER, CONFIG_LIVE, "25", 1, 99, "",                                              \
      "the most CPU time for defragmentation in the background, in percent of one thread")                                                           \
    X("removal-log-bytes", REMOVAL_LOG_BYTES, CONFIG_BYTES, 0, "0", 0, INT64_C(16) << 30, "",                                                         \
      "memory beside maxmemory for the recent removals that ANNEAL KEY reports, at 48 bytes each; 0: a 128th of maxmemory, at most 64 MB, or "       \
      "8 MB without maxmemory")                                                                                                                      \
    X("disable-thp", DISABLE_THP, CONFIG_BOOL, 0, "yes", 0, 0, "",                                                                                   \
      "turn transparent huge pages off for this process; with them, it can take much more memory than maxmemory")                                    \
    /* SSD */                                                                                                                                        \
    X("ssd-dir", SSD_DIR, CONFIG_STRING, 0, "", 0, 0, "",                                                                                            \
      "a directory for cold values, which a full node moves there before maxmemory-policy applies; it needs maxmemory and ssd-max-size")             \
    X("ssd-max-size", SSD_MAX_SIZE, CONFIG_BYTES, 0, "0", 0, INT64_C(3) << 40, "",                                                                   \
      "size limit for the files in ssd-dir; when they are full, maxmemory-policy decides")                                                           \
    X("ssd-key-file", SSD_KEY_FILE, CONFIG_STRING, 0, "", 0, 0, "",                                                                                  \
      "a file with keys that encrypt the values in ssd-dir, in the form of cluster-key-file; it is read at the start")                               \
    X("ssd-threads", SSD_THREADS, CONFIG_INTEGER, 0, "8", 1, 256, "",                                                                                \
      "how many values are read from ssd-dir at the same time")                                                                                      \
    /* Sessions */                                                                                                                                   \
    X("final-deletes", FINAL_DELETES, CONFIG_KEYS, CONFIG_WORDS | CONFIG_LIST | CONFIG_LIVE, "", 1, 315360000, "",                                   \
      "keys that stay deleted for some seconds, even if they are written again; a rename, removing the last element and an expiry in the past "      \
      "count as deletes; rules are PREFIX SECONDS, match PATTERN SECONDS or database N SECONDS, each with any number of except PATTERN, and "        \
      "with in-database N if it is for one database, such as: sess: 86400 except "                                                                   \
      "*_LOCK cart: 3600; empty: a later write can create a deleted key anew")                                                                      \
    X("ask-peers", ASK_PEERS, CONFIG_KEYS, CONFIG_WORDS | CONFIG_LIST | CONFIG_LIVE | CONFIG_AUTO, "match *[Ss][Ee][Ss][Ss]*", 1, 60000, "",         \
      "keys that are looked up on peers after a local miss, with rules as in final-deletes, such as: sess: except *_LOCK match cart:*:items 5; a "   \
      "number limits the wait in milliseconds, which otherwise adapts to the round-trip time; empty: none")                                          \
    /* Ordered commands */                                                                                                                           \
    X("local-keys", LOCAL_KEYS, CONFIG_KEYS, CONFIG_WORDS | CONFIG_LIST | CONFIG_LIVE, "", 0, 0, "",                                                 \
      "keys whose commands are never ordered, so each node runs them at once and two may both win: prefixes or match PATTERN, each with any "        \
      "number of except PATTERN, such as: hits: match *:seen; match * orders nothing; the same on all nodes")                                        \
    X("sequencer-region", SEQUENCER_REGION, CONFIG_STRING, CONFIG_LIVE, "", 0, 0, "",                                                                \
      "the region whose members are preferred as the sequencer, which runs ordered commands; empty: any; the same on all nodes")                     \
    /* Caches */                                                                                                                                     \
    X("cache-keys", CACHE_KEYS, CONFIG_KEYS, CONFIG_WORDS | CONFIG_LIST | CONFIG_LIVE | CONFIG_AUTO, "", 1, 3600000, "",                             \
      "keys that only cache other data, with rules as in final-deletes, such as: wp: except *:lock page: 5000; a write that reaches a member late "  \
      "is deleted if it may have missed an invalidation; a number says what is late, in milliseconds, and is 1000 by default; empty: none")          \
    /* Scripts */                                                                                                                                    \
    X("busy-reply-threshold", BUSY_REPLY_THRESHOLD, CONFIG_INTEGER, CONFIG_LIVE | CONFIG_CLAMPED, "5000", 0, INT64_MAX / 1000, "",                   \
      "a script is slow after this many milliseconds: other clients get BUSY for its keys, and SCRIPT KILL can stop it; 0: never")                   \
    X("script-memory-max", SCRIPT_MEMORY_MAX, CONFIG_BYTES, 0, "256mb", 1 << 20, 1LL << 40, "",                                                      \
      "how much memory the scripts of each thread may use; one that needs more fails")                                                               \
    /* Security */                                                                                                                                   \
    X("requirepass", REQUIREPASS, CONFIG_STRING, CONFIG_LIVE | CONFIG_PASSWORD, "", 0, 0, "",                                                        \
      "password of the default user, for AUTH; empty: none is needed")                                                                               \
    X("protected-mode", PROTECTED_MODE, CONFIG_BOOL, CONFIG_LIVE, "yes", 0, 0, "",                                                                   \
      "while there is no password, refuse clients from other machines")                                                                              \
    X("user", USER, CONFIG_STRING, CONFIG_WORDS | CONFIG_LIST | CONFIG_LINES, "", 0, 0, "",                                                          \
      "a user and its rules, as for ACL SETUSER, such as: app on >password ~app:* +@read; one line for each user")                                   \
    X("aclfile", ACLFILE, CONFIG_STRING, 0, "", 0, 0, "",                                                                                            \
      "file with user lines, for ACL LOAD and ACL SAVE; empty: none")                                                                                \
    X("acl-replicate", ACL_REPLICATE, CONFIG_BOOL, 0, "no", 0, 0, "",                                                                                \
      "replicate changes that ACL commands make to users, and persist them like data; the same on all nodes")                                        \
    X("acl-pubsub-default", ACL_PUBSUB_DEFAULT, CONFIG_CHOICE, CONFIG_LIVE, "resetchannels", 0, 0, "resetchannels|allchannels",                      \
      "whether a new user may use no channels, or all")                                                                                              \
    X("acllog-max-len", ACLLOG_MAX_LEN, CONFIG_INTEGER, CONFIG_LIVE, "128", 0, INT64_MAX, "", "how many entries ACL LOG keeps")                      \
    X("rename-command", RENAME_COMMAND, CONFIG_STRING, CONFIG_WORDS | CONFIG_LIST | CONFIG_LINES, "", 0, 0, "",                                      \
      "a command, and the name by which clients of this node call it; an empty name in quotes disables it; one line for each command")               \
    X("login-delay-max-ms", LOGIN_DELAY_MAX_MS, CONFIG_INTEGER, CONFIG_LIVE, "1000", 0, 1000, "",                                                    \
      "after many failed logins, the next ones wait up to this many milliseconds, or 5 times as long if many wait at once; 0: no delay")             \
    X("enable-debug-command", ENABLE_DEBUG_COMMAND, CONFIG_CHOICE, 0, "no", 0, 0, "no|yes|local",                                                    \
      "allow DEBUG; local: only for clients on this machine")                                                                                        \
    /* TLS */                                                                                                                                        \
    TLS_OPTIONS(X)                                                                                                                                   \
    /* Cluster */                                                                                                                                    \
    X("join", JOIN, CONFIG_STRING, CONFIG_WORDS | CONFIG_LIST, "", 0, 0, "",                                                                         \
      "gossip addresses of nodes to join, as host:port,host:port; the default port is the gossip-port of this node; one node with the data is "      \
      "enough, and it may start later; a DNS name stands for all its addresses, and is resolved again every few seconds")                            \
    X("join-patience-ms", JOIN_PATIENCE_MS, CONFIG_INTEGER, CONFIG_AUTO, "60000", 0, 86400000, "",                                                   \
      "longest time that a starting node answers LOADING during its initial sync; auto: no limit for a new node, and for one with its own data "     \
      "as long as the sync makes progress, and 60 s more")                                                                                           \
    X("new-cluster-ms", NEW_CLUSTER_MS, CONFIG_INTEGER, 0, "6000", 0, 86400000, "",                                                                  \
      "how long a node whose join resolves only to itself looks for peers before it serves clients; also how long an empty node whose join "         \
      "is empty or silent waits for an existing cluster, before it founds the first slot map or Raft log")                                           \
    X("cluster-name", CLUSTER_NAME, CONFIG_STRING, 0, CLUSTER_NAME_DEFAULT, 0, 0, "", "name of the cluster, the same on all its nodes; nodes of other clusters are refused") \
    X("cluster-key-file", CLUSTER_KEY_FILE, CONFIG_STRING, 0, "", 0, 0, "",                                                                          \
      "file with the keys that encrypt traffic between nodes, the same on all nodes: one key per line, of 64 hex digits; the first encrypts, all "   \
      "of them decrypt; needed unless all nodes are on this machine, and clients need no login")                                                     \
    X("gossip-port", GOSSIP_PORT, CONFIG_INTEGER, 0, "0", 0, 65535, "",                                                                              \
      "TCP port on which other nodes connect; 0: port + 10000, or tls-port + 10000 if port is 0")                                                    \
    X("gossip-broadcast-port", GOSSIP_BROADCAST_PORT, CONFIG_INTEGER, 0, "0", 0, 65535, "",                                                          \
      "a second TCP port, to which peers of 0.5.0 send their broadcasts; 0: these come to gossip-port, like all other gossip")                     \
    X("gossip-bind", GOSSIP_BIND, CONFIG_STRING, 0, "127.0.0.1", 0, 0, "", "address on which other nodes connect; 0.0.0.0 for all")                  \
    X("gossip-advertise", GOSSIP_ADVERTISE, CONFIG_STRING, 0, "", 0, 0, "",                                                                          \
      "host:port at which other nodes reach gossip-port, or host:port@port for gossip-broadcast-port as well; empty: gossip-bind and these ports")   \
    X("node-id", NODE_ID, CONFIG_STRING, 0, "", 0, 0, "",                                                                                            \
      "16 hex digits that identify this node; empty: chosen at the first start, and kept in dir")                                                    \
    X("shards", SHARDS, CONFIG_INTEGER, 0, "256", 1, 4096, "",                                                                                       \
      "number of parts that the keys are divided into, the same on all nodes; it cannot be changed later")                                           \
    X("region", REGION, CONFIG_STRING, 0, "", 0, 0, "",                                                                                              \
      "region of this node, such as eu or us-east; between regions each write travels once, and not once for each node")                             \
    X("may-differ", MAY_DIFFER, CONFIG_STRING, CONFIG_WORDS | CONFIG_LIST, "", 0, 0, "ask-peers|object-store|users",                                 \
      "which of ask-peers, object-store and users differ on this node on purpose, so that no node reports it")                                       \
    X("gossip-gone-ms", GOSSIP_GONE_MS, CONFIG_INTEGER, 0, "86400000", 1000, INT64_MAX, "",                                                          \
      "a node that is unreachable for this many milliseconds is declared gone; if it comes back within its grace period, its data are merged")       \
    X("gossip-replaced-ms", GOSSIP_REPLACED_MS, CONFIG_INTEGER, 0, "60000", 1000, INT64_MAX, "",                                                     \
      "an unreachable node without a disk is declared gone this many milliseconds after a new node has replaced it")                                 \
    X("retire-after-ms", RETIRE_AFTER_MS, CONFIG_INTEGER, 0, "10000", 0, 86400000, "",                                                               \
      "free the metadata of an old replica id after this many milliseconds, plus 10 s for each MB of data; 0: never")                                \
    /* Replication */                                                                                                                                \
    X("gossip-batch-us", GOSSIP_BATCH_US, CONFIG_INTEGER, 0, "2000", 0, 1000000, "",                                                                 \
      "while there are many writes, collect them for up to this many microseconds before they are sent to other nodes")                              \
    X("region-batch-ms", REGION_BATCH_MS, CONFIG_INTEGER, 0, "10", 0, 10000, "",                                                                     \
      "while there are many writes, collect them for up to this many milliseconds before they are sent to other regions")                            \
    X("gossip-log-bytes", GOSSIP_LOG_BYTES, CONFIG_BYTES, 0, "64mb", 1 << 20, 1LL << 40, "",                                                         \
      "size of the replication log, from which a lagging peer catches up; a peer that missed more needs anti-entropy, which is slower")              \
    X("min-replicas-to-write", MIN_REPLICAS_TO_WRITE, CONFIG_INTEGER, CONFIG_LIVE, "0", 0, INT32_MAX, "",                                            \
      "writes to merged keys get NOREPLICAS while fewer other nodes of this group are reachable; 0: a node accepts writes in any partition")         \
    X("min-replicas-max-lag", MIN_REPLICAS_MAX_LAG, CONFIG_INTEGER, CONFIG_LIVE, "10", 0, INT32_MAX, "",                                             \
      "a node counts for min-replicas-to-write until it is down, or silent for more than this many seconds; 0: turns that option off")               \
    X("shutdown-timeout", SHUTDOWN_TIMEOUT, CONFIG_INTEGER, CONFIG_LIVE | CONFIG_CLAMPED, "10", 0, 86400, "",                                        \
      "how many seconds a stopping node waits for its peers and its object store to get its writes; if writes are lost, the exit code is 2")         \
    /* Leaves */                                                                                                                                     \
    X("upstream", UPSTREAM, CONFIG_STRING, CONFIG_WORDS | CONFIG_LIST | CONFIG_LIVE, "", 0, 0, "",                                                   \
      "makes this node a leaf: HOST:PORT of client ports of members, separated by commas; empty: it is a member")                                    \
    X("upstream-user", UPSTREAM_USER, CONFIG_STRING, 0, "default", 0, 0, "",                                                                         \
      "the user that a leaf logs in as; the leaf and its clients can do only what this user may")                                                    \
    X("upstream-password-file", UPSTREAM_PASSWORD_FILE, CONFIG_STRING, 0, "", 0, 0, "",                                                              \
      "file with the password of upstream-user, read for each connection; empty: none is needed")                                                    \
    X("upstream-tls", UPSTREAM_TLS, CONFIG_BOOL, 0, "no", 0, 0, "",                                                                                  \
      "connect to the upstream with TLS; see tls-client-ca-cert-file and tls-client-cert-file")                                                      \
    X("upstream-timeout-ms", UPSTREAM_TIMEOUT_MS, CONFIG_INTEGER, CONFIG_LIVE | CONFIG_AUTO, "2000", 100, 600000, "",                                \
      "a leaf disconnects from a member that is silent for this many milliseconds; auto: longer if the round-trip time is high")                     \
    X("leaf-name", LEAF_NAME, CONFIG_STRING, 0, "", 0, 0, "",                                                                                        \
      "name under which members list this leaf; empty: the machine's name and the port")                                                             \
    X("leaf-stale-ms", LEAF_STALE_MS, CONFIG_KEYS, CONFIG_WORDS | CONFIG_LIST | CONFIG_LIVE | CONFIG_FALLBACK, "5000", 0, 2592000000, "",            \
      "how long a leaf serves copies while its upstream is unreachable: a number, then rules by prefix, such as 5000 page: 3600000 sess: 1000")      \
    X("leaf-serve-expired", LEAF_SERVE_EXPIRED, CONFIG_KEYS, CONFIG_WORDS | CONFIG_LIST | CONFIG_LIVE, "", 0, 0, "",                                 \
      "prefixes of keys whose copies an offline leaf also serves past their expiry, within leaf-stale-ms, such as page:; empty: none")               \
    X("leaf-defer-refresh", LEAF_DEFER_REFRESH, CONFIG_KEYS, CONFIG_WORDS | CONFIG_LIST | CONFIG_LIVE, "", 0, 0, "",                                 \
      "prefixes of keys whose TTL a leaf extends on its copy, and on the upstream in the background, such as sess:; empty: none")                    \
    X("leaf-max-value-bytes", LEAF_MAX_VALUE_BYTES, CONFIG_BYTES, CONFIG_LIVE, "4mb", 0, 64 << 20, "",                                               \
      "a leaf keeps no copy of a larger key, and forwards its reads")                                                                                \
    X("leaf-max-copies", LEAF_MAX_COPIES, CONFIG_INTEGER, CONFIG_LIVE, "4000000", 1, 1000000000, "",                                                 \
      "how many copies a member tracks for one leaf; beyond that it invalidates others")                                                             \
    X("leaf-missing-writes-ms", LEAF_MISSING_WRITES_MS, CONFIG_INTEGER, CONFIG_LIVE, "5000", 0, 2592000000, "",                                      \
      "how long a member refuses keys to a leaf that has seen writes which the member lacks; 0: for as long as those writes may still arrive")       \
    /* Groups */                                                                                                                                     \
    X("group", GROUP, CONFIG_STRING, 0, "", 0, 0, "",                                                                                                \
      "name of the group of nodes that hold the same keys as this one; each group owns a part of the slots; empty: every node holds every key")      \
    X("groups", GROUPS, CONFIG_INTEGER, 0, "1", 1, 200, "",                                                                                          \
      "how many groups must have joined before a new cluster assigns its slots; after that only ANNEAL REBALANCE and ANNEAL DRAIN move them")        \
    X("move-bytes-per-second", MOVE_BYTES_PER_SECOND, CONFIG_BYTES, CONFIG_LIVE, "0", 0, INT64_MAX, "",                                              \
      "how fast a group sends keys to another one, unless the command that began the slot migration has a LIMIT; 0: no limit")                       \
    X("split-transactions", SPLIT_TRANSACTIONS, CONFIG_BOOL, CONFIG_LIVE, "no", 0, 0, "",                                                            \
      "whether a transaction without WATCH may have keys of several groups; it is then atomic only within each group; no: it gets CROSSSLOT")        \
    X("hot-copies-bytes", HOT_COPIES_BYTES, CONFIG_BYTES, CONFIG_LIVE, "32mb", 0, INT64_MAX, "",                                                     \
      "memory for hot copies, which cache often read keys of other groups; 0: every read goes to the group of its key")                              \
    /* Decided keys */                                                                                                                               \
    X("decided-keys", DECIDED_KEYS, CONFIG_KEYS, CONFIG_WORDS | CONFIG_LIST | CONFIG_LIVE, "", 0, 0, "",                                             \
      "keys that are strongly consistent (Raft), for locks and queues: prefixes or match PATTERN, each with any number of except PATTERN, such"      \
      " as: lock: bull: match *_LOCK; the same on all nodes")                                                                                        \
    X("decided-databases", DECIDED_DATABASES, CONFIG_NUMBERS, CONFIG_WORDS | CONFIG_LIST | CONFIG_LIVE, "", 0, 99, "",                               \
      "databases whose keys are all decided, such as: 2 3; the same on all nodes")                                                                   \
    X("voter", VOTER, CONFIG_CHOICE, 0, "no", 0, 0, "no|yes|only",                                                                                   \
      "yes: this node may be one of the voters, which keep the decided keys in dir and elect a leader; only: it also holds no merged keys")          \
    X("voters", VOTERS, CONFIG_INTEGER, 0, "3", 1, 9, "",                                                                                            \
      "how many nodes with voter yes must have joined before the first election; after that only ANNEAL VOTER changes the voters")                   \
    X("decided-timeout-ms", DECIDED_TIMEOUT_MS, CONFIG_INTEGER, CONFIG_LIVE | CONFIG_AUTO, "3000", 1000, 3600000, "",                                \
      "commands on decided keys fail when no leader is reachable for this many milliseconds; a script on them may run for half as long. auto: 20 "   \
      "round trips between the voters or to the leader, at least 3000; scripts get 1500")                                                            \
    X("decided-election-ms", DECIDED_ELECTION_MS, CONFIG_INTEGER, CONFIG_AUTO, "500", 100, 60000, "",                                                \
      "voters elect a new leader when theirs is unreachable for one to two times this long. auto: 4 round trips, at least 500")                      \
    /* Files */                                                                                                                                      \
    X("dir", DIR, CONFIG_STRING, 0, ".", 0, 0, "", "directory for the files of this node; each node needs its own")                                  \
    X("dbfilename", DBFILENAME, CONFIG_STRING, 0, "dump.rdb", 0, 0, "", "RDB file in dir that a cluster without data loads; it is never written")    \
    X("appenddirname", APPENDDIRNAME, CONFIG_STRING, 0, "appendonlydir", 0, 0, "", "folder in dir with the AOF files of Redis 7 and later")          \
    X("appendfilename", APPENDFILENAME, CONFIG_STRING, 0, "appendonly.aof", 0, 0, "",                                                                \
      "name of Redis's AOF, which a cluster without data loads with appendonly yes; it is never written")                                            \
    X("aof-load-truncated", AOF_LOAD_TRUNCATED, CONFIG_BOOL, CONFIG_LIVE, "yes", 0, 0, "",                                                           \
      "load an AOF of Redis whose last command or transaction is incomplete; no: exit with an error")                                                \
    /* Write-ahead log */                                                                                                                            \
    X("appendonly", APPENDONLY, CONFIG_BOOL, 0, "yes", 0, 0, "", "keep a write-ahead log in dir, and replay it at the next start; no on a leaf")     \
    X("appendfsync", APPENDFSYNC, CONFIG_CHOICE, CONFIG_LIVE, "everysec", 0, 0, "no|everysec|always",                                                \
      "when the write-ahead log is synced to disk: when the kernel decides, every second, or before each reply")                                     \
    X("save", SAVE, CONFIG_SCHEDULE, CONFIG_LIVE | CONFIG_WORDS, "", 0, 0, "",                                                                       \
      "pairs of SECONDS WRITES: write a checkpoint when both are reached, and at shutdown; with appendonly no, the default is 3600 1 300 100 60 "    \
      "10000, and an empty value runs the node from memory alone")                                                                                   \
    X("stop-writes-on-bgsave-error", STOP_WRITES_ON_BGSAVE_ERROR, CONFIG_BOOL, CONFIG_LIVE, "no", 0, 0, "",                                          \
      "with save: after a checkpoint has failed, refuse writes and delay shutdown until one succeeds; with appendonly no, the default is yes")       \
    X("auto-aof-rewrite-percentage", REWRITE_PERCENTAGE, CONFIG_INTEGER, CONFIG_LIVE | CONFIG_CLAMPED, "100", 0, 1000000, "",                        \
      "replace the write-ahead log with a new checkpoint once it reaches this percentage of the last checkpoint's size; 0: never")                   \
    X("auto-aof-rewrite-min-size", REWRITE_MIN_SIZE, CONFIG_BYTES, CONFIG_LIVE | CONFIG_CLAMPED, "64mb", 1 << 20, INT64_MAX, "",                     \
      "make no checkpoint while the write-ahead log is smaller than this")                                                                           \
    /* Object store */                                                                                                                               \
    STORE_OPTIONS(X)                                                                                                                                 \
    X("object-store-key-file", OBJECT_STORE_KEY_FILE, CONFIG_STRING, 0, "", 0, 0, "",                                                                \
      "file with the keys that encrypt stored objects, in the form of cluster-key-file; empty: objects are not encrypted")                           \
    X("object-store-checkpoints", OBJECT_STORE_CHECKPOINTS, CONFIG_INTEGER, CONFIG_LIVE, "2", 1, 100, "",                                            \
      "number of checkpoints to keep; with 2, nothing is lost when any one object is damaged")                                                       \
    X("object-store-keep", OBJECT_STORE_KEEP, CONFIG_INTEGER, CONFIG_LIVE, "0", 0, 1000000000, "",                                                   \
      "keep old objects for this many seconds, so that restore-to can go back as far; 0: only what a start needs")                                   \
    X("object-store-unconditional", OBJECT_STORE_UNCONDITIONAL, CONFIG_BOOL, 0, "no", 0, 0, "",                                                      \
      "accept a store without conditional writes; only safe if no other node uses the store")                                                        \
    X("object-store-patience-ms", OBJECT_STORE_PATIENCE_MS, CONFIG_INTEGER, 0, "10000", 0, 86400000, "",                                             \
      "at the start, wait this long for a store that does not answer, then go on with the data in dir; a node without data waits until it answers")  \
    X("object-store-idle-ms", OBJECT_STORE_IDLE_MS, CONFIG_INTEGER, 0, "120000", 0, 86400000, "",                                                    \
      "while no node writes, poll an S3 store only this often; 0: an idle node polls as often as a busy one")                                        \
    X("segment-interval-ms", SEGMENT_INTERVAL_MS, CONFIG_INTEGER, CONFIG_LIVE, "500", 10, 3600000, "",                                               \
      "send new writes to the store after this many milliseconds at the latest")                                                                     \
    /* Restoring */                                                                                                                                  \
    X("restore-from", RESTORE_FROM, CONFIG_STRING, 0, "", 0, 0, "",                                                                                  \
      "start a new cluster with the data of this object store, which is only read; object-store must be another one")                                \
    X("restore-to", RESTORE_TO, CONFIG_STRING, 0, "", 0, 0, "",                                                                                      \
      "restore the data as it was at this time, such as 2026-11-21T11:12:13Z, or in the manifest of this number; empty: the latest data")            \
    X("restore-allow-loss", RESTORE_ALLOW_LOSS, CONFIG_BOOL, CONFIG_LIVE, "no", 0, 0, "",                                                            \
      "a start from an object store goes on without missing or damaged objects, and loses their writes; no: it waits for them")                      \
    /* Monitoring */                                                                                                                                 \
    X("http-port", HTTP_PORT, CONFIG_INTEGER, 0, "0", 0, 65535, "",                                                                                  \
      "port for the dashboard, /metrics for Prometheus, and /healthz and /readyz for load balancers; 0: none")                                       \
    X("http-bind", HTTP_BIND, CONFIG_STRING, 0, "127.0.0.1", 0, 0, "", "IP address or host name of http-port; 0.0.0.0 for all of IPv4, :: for all")  \
    X("doctor-accept", DOCTOR_ACCEPT, CONFIG_STRING, CONFIG_WORDS | CONFIG_LIST | CONFIG_LIVE, "", 0, 0,                                             \
      "undone_logouts|unsaved_data|unloaded_files|short_waits|voters_in_one_region|memory_limit|cross_slot|revoked_writes|small_member|"             \
      "large_shards|stale_caches|lost_updates|early_misses|far_homes|merged_locks|merged_queues",                                                    \
      "kinds of findings that ANNEAL DOCTOR, the log file, the dashboard and the metrics leave out, such as: lost_updates unsaved_data; "            \
      "merged_locks and merged_queues are findings of 0.5.0, and have no effect")                                                                    \
    X("slowlog-log-slower-than", SLOWLOG_LOG_SLOWER_THAN, CONFIG_INTEGER, CONFIG_LIVE, "10000", -1, INT64_MAX, "",                                   \
      "SLOWLOG keeps commands that took at least this many microseconds; -1: none")                                                                  \
    X("slowlog-max-len", SLOWLOG_MAX_LEN, CONFIG_INTEGER, CONFIG_LIVE, "128", 0, INT64_MAX, "", "how many commands SLOWLOG keeps")                   \
    X("latency-monitor-threshold", LATENCY_MONITOR_THRESHOLD, CONFIG_INTEGER, CONFIG_LIVE, "0", 0, INT64_MAX, "",                                    \
      "LATENCY records events that took at least this many milliseconds; 0: none")                                                                   \
    /* Log file */                                                                                                                                   \
    X("logfile", LOGFILE, CONFIG_STRING, 0, "", 0, 0, "", "file for log messages; empty: standard error")                                            \
    X("loglevel", LOGLEVEL, CONFIG_CHOICE, CONFIG_LIVE, "notice", 0, 0, "debug|verbose|notice|warning|nothing",                                      \
      "log messages of this level and above")                                                                                                        \
    X("log-format", LOG_FORMAT, CONFIG_CHOICE, CONFIG_LIVE | CONFIG_CLAMPED, "legacy", 0, 0, "legacy|logfmt|json",                                   \
      "form of log messages; legacy: plain text; the others have the fields of Valkey")                                                              \
    X("log-timestamp-format", LOG_TIMESTAMP_FORMAT, CONFIG_CHOICE, CONFIG_LIVE | CONFIG_CLAMPED, "legacy", 0, 0, "legacy|iso8601|milliseconds",      \
      "form of the time in log messages; iso8601: local time with its offset; milliseconds: Unix time")                                              \
    /* Running as a service */                                                                                                                       \
    X("daemonize", DAEMONIZE, CONFIG_BOOL, 0, "no", 0, 0, "",                                                                                        \
      "run in the background; the command returns when the data are loaded and clients are served")                                                  \
    X("supervised", SUPERVISED, CONFIG_CHOICE, 0, "auto", 0, 0, "no|systemd|auto",                                                                   \
      "tell systemd when the data are loaded, if it has asked for that; daemonize has no effect then")                                               \
    X("pidfile", PIDFILE, CONFIG_STRING, 0, "", 0, 0, "", "file for the process id, while the data are loaded and clients are served; empty: none")  \
    /* Sentinel clients */                                                                                                                           \
    X("sentinel-names", SENTINEL_NAMES, CONFIG_STRING, CONFIG_WORDS | CONFIG_LIST | CONFIG_LIVE, "mymaster", 0, 0, "",                               \
      "names of masters for which clients may ask with SENTINEL")                                                                                    \
    X("sentinel-port", SENTINEL_PORT, CONFIG_INTEGER, 0, "0", 0, 65535, "",                                                                          \
      "TCP port on which INFO, HELLO and ROLE say sentinel, as StackExchange.Redis requires; 0: none")                                               \
    X("sentinel-replicas", SENTINEL_REPLICAS, CONFIG_BOOL, CONFIG_LIVE, "no", 0, 0, "",                                                              \
      "SENTINEL REPLICAS lists the other ready nodes of the region, so that clients read from them")                                                 \
    X("replica-announce-ip", REPLICA_ANNOUNCE_IP, CONFIG_STRING, 0, "", 0, 0, "",                                                                    \
      "IP address that SENTINEL and CLUSTER give for this node; empty: one of bind, or else the host of gossip-advertise")                           \
    X("replica-announce-port", REPLICA_ANNOUNCE_PORT, CONFIG_INTEGER, CONFIG_LIVE, "0", 0, 65535, "",                                                \
      "port that SENTINEL gives for this node; 0: port, or tls-port if that is the only one")                                                        \
    /* Redis Cluster clients */                                                                                                                      \
    X("cluster-client-port", CLUSTER_CLIENT_PORT, CONFIG_INTEGER, 0, "0", 0, 65535, "",                                                              \
      "TCP port for clients that are set up for Redis Cluster, on the addresses of bind; 0: none")                                                   \
    X("cluster-announce-ip", CLUSTER_ANNOUNCE_IP, CONFIG_STRING, CONFIG_LIVE | CONFIG_HOST, "", 0, 255, "",                                          \
      "address that cluster clients get for this node; empty: the one that SENTINEL gives")                                                          \
    X("cluster-announce-hostname", CLUSTER_ANNOUNCE_HOSTNAME, CONFIG_STRING, CONFIG_LIVE | CONFIG_HOST, "", 0, 255, "",                              \
      "host name that cluster clients get for this node; see cluster-preferred-endpoint-type")                                                       \
    X("cluster-announce-port", CLUSTER_ANNOUNCE_PORT, CONFIG_INTEGER, CONFIG_LIVE, "0", 0, 65535, "",                                                \
      "port that cluster clients get for this node; 0: cluster-client-port")                                                                         \
    X("cluster-announce-tls-port", CLUSTER_ANNOUNCE_TLS_PORT, CONFIG_INTEGER, CONFIG_LIVE, "0", 0, 65535, "",                                        \
      "port that cluster clients with TLS get for this node; 0: cluster-client-tls-port")                                                            \
    X("cluster-announce-bus-port", CLUSTER_ANNOUNCE_BUS_PORT, CONFIG_INTEGER, CONFIG_LIVE, "0", 0, 65535, "",                                        \
      "bus port that CLUSTER NODES shows for this node; other nodes connect to gossip-advertise instead")                                            \
    X("cluster-announce-human-nodename", CLUSTER_ANNOUNCE_HUMAN_NODENAME, CONFIG_STRING, CONFIG_LIVE | CONFIG_HOST, "", 0, 255, "",                  \
      "name that ANNEAL GROUPS shows for this node")                                                                                                 \
    X("cluster-preferred-endpoint-type", CLUSTER_PREFERRED_ENDPOINT_TYPE, CONFIG_CHOICE, CONFIG_LIVE, "ip", 0, 0, "ip|hostname|unknown-endpoint",    \
      "how this node names all nodes in MOVED, CLUSTER SLOTS and CLUSTER SHARDS; unknown-endpoint: clients keep their host, and change the port")    \
    /* Memcached clients */                                                                                                                          \
    X("memcached-port", MEMCACHED_PORT, CONFIG_INTEGER, 0, "0", 0, 65535, "",                                                                        \
      "TCP port for memcached clients, on the addresses of bind; they use the strings of database 0; 0: none")                                       \
    X("memcached-max-item-size", MEMCACHED_MAX_ITEM_SIZE, CONFIG_BYTES, CONFIG_LIVE, "1mb", 1 << 10, 512 << 20, "",                                  \
      "largest item that memcached clients may store")                                                                                               \
    /* HTTP clients */                                                                                                                               \
    X("rest-port", REST_PORT, CONFIG_INTEGER, 0, "0", 0, 65535, "",                                                                                  \
      "TCP port for commands over HTTP, as Upstash's clients send them, on the addresses of bind; 0: none")                                          \
    X("rest-sync-timeout-ms", REST_SYNC_TIMEOUT_MS, CONFIG_INTEGER, CONFIG_LIVE, "2000", 1, 60000, "",                                               \
      "how long a request over HTTP waits for the writes that its client has made on another node; it then runs without them")

/* The topics, each with its first option. */
#define OPTION_SECTIONS(X)                          \
    X("Clients", PORT)                              \
    X("Memory", MAXMEMORY)                          \
    X("SSD", SSD_DIR)                               \
    X("Sessions", FINAL_DELETES)                    \
    X("Ordered commands", LOCAL_KEYS)               \
    X("Caches", CACHE_KEYS)                         \
    X("Scripts", BUSY_REPLY_THRESHOLD)              \
    X("Security", REQUIREPASS)                      \
    X("TLS", TLS_PORT)                              \
    X("Cluster", JOIN)                              \
    X("Replication", GOSSIP_BATCH_US)               \
    X("Leaves", UPSTREAM)                           \
    X("Groups", GROUP)                              \
    X("Decided keys", DECIDED_KEYS)                 \
    X("Files", DIR)                                 \
    X("Write-ahead log", APPENDONLY)                \
    X("Object store", OBJECT_STORE)                 \
    X("Restoring", RESTORE_FROM)                    \
    X("Monitoring", HTTP_PORT)                      \
    X("Log file", LOGFILE)                          \
    X("Running as a service", DAEMONIZE)            \
    X("Sentinel clients", SENTINEL_NAMES)           \
    X("Redis Cluster clients", CLUSTER_CLIENT_PORT) \
    X("Memcached clients", MEMCACHED_PORT)          \
    X("HTTP clients", REST_PORT)

/* --help, the manual and the sample configuration list these options before the topics. */
#define COMMON_OPTIONS_HEADING "Common options"
#define COMMON_OPTIONS                                                                                                            \
    OPTION_PORT, OPTION_BIND, OPTION_REQUIREPASS, OPTION_MAXMEMORY, OPTION_MAXMEMORY_POLICY, OPTION_DIR, OPTION_APPENDONLY,       \
    OPTION_OBJECT_STORE, OPTION_JOIN, OPTION_GOSSIP_BIND, OPTION_GOSSIP_ADVERTISE, OPTION_CLUSTER_KEY_FILE, OPTION_FINAL_DELETES, \
    OPTION_ASK_PEERS, OPTION_HTTP_PORT

enum option {
#define X(name, symbol, kind, flags, initial, least, most, choices, help) OPTION_##symbol,
    OPTIONS(X)
#undef X
        OPTION_COUNT
};

extern const struct config_option option_table[OPTION_COUNT];
/* The options of Redis 6.0 to 8.8, Valkey 7 to 9 and KeyDB that are not in option_table. */
extern const struct config_foreign redis_options[];
extern const size_t redis_option_count;
static inline bool options_voter_only(const struct config *config) { return config_integer(config, OPTION_VOTER) == 2; }
/* busy-reply-threshold, as a time that can be added to the clock. */
static inline int64_t options_busy_us(const struct config *config) {
    int64_t us = 1000 * config_integer(config, OPTION_BUSY_REPLY_THRESHOLD);
    return us && us < INT64_MAX / 2 ? us : INT64_MAX / 2;
}
/* Makes a config with both tables. */
struct config *options_new(void);
/* Sets the defaults that depend on other options. Call it when all options are loaded. */
void options_complete(struct config *config);
void options_default_as_leaf(struct config *config); /* a part of options_complete */
/* Logs the options of Redis that have no effect here, and then config_doubts. `file` may be NULL. */
void options_log_doubts(const struct config *config, const char *file);
/* Logs a warning if the password begins or ends with a space. `source` says where it is from. */
void options_warn_of_spaces(const char *source, struct bytes password);
/* Logs warnings for valid values that are hardly meant: a small maxmemory, a prefix with a comma or a star, a password with spaces.
 * `only`: the name of one option, or NULL for all. */
void options_warn(const struct config *config, const struct bytes *only);

#endif
