/* The settings of a run, picked by its seed: the size of the cluster, the mix of commands, and how often each fault happens.
 *
 * Each seed leaves many features and faults out (swarm testing: Groce, Zhang, Eide, Chen, Regehr 2012). Such runs reach states that a
 * run with everything in it hardly ever reaches. For example, keys only grow large in a run without deletes.
 *
 * All settings are in one table, SWARM. The options of the command line, what a seed picks, and what --shrink makes smaller all follow
 * from it. */
#ifndef ANNEAL_SIM_SWARM_H
#define ANNEAL_SIM_SWARM_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

#define WORLD_NODES_MAX 200
#define WORLD_GROUPS_MAX 20
#define WORLD_REGIONS_MAX 10
#define ORDERED_NODES_MAX 30 /* in runs with --ordered, whose sets of nodes are words */
#define SWARM_UNSET (-1)

/* name, least, most, help */
#define SWARM(X)                                                                                                                    \
    X(nodes, 1, WORLD_NODES_MAX, "nodes of the cluster")                                                                            \
    X(ops, 0, 10000000, "commands that clients send")                                                                               \
    X(shards, 1, 256, "parts of the key space")                                                                                     \
    X(log_bytes, 0, 1 << 30, "most bytes of each shard's log in memory")                                                            \
    X(heartbeat_ms, 50, 10000, "time between two heartbeats; a silent member is suspected after 3.5 of them, and down after 10")    \
    X(gone_ms, 1000, INT64_C(86400000), "a majority declares a member gone after this silence")                                     \
    X(batch_us, 0, 1000000, "least time between two sends of writes to peers")                                                      \
    X(writers, 0, 1, "1: clients' threads send writes to peers and write the log; 0: gossip and the keeper do")                     \
    X(past, 0, 2000, "most former replicas that each node knows when it starts")                                                    \
    X(pause_us, 1, 10000000, "most time between two commands")                                                                      \
    X(keys, 1, 24, "keys that the model checks")                                                                                    \
    X(typed, 0, 1, "1: each key is used as one type only")                                                                          \
    X(strings, 0, 100, "weight of SET")                                                                                             \
    X(counters, 0, 100, "weight of INCRBY, HINCRBY, ZINCRBY")                                                                       \
    X(deletes, 0, 100, "weight of DEL, SREM, HDEL, ZREM")                                                                           \
    X(sets, 0, 100, "weight of SADD")                                                                                               \
    X(hashes, 0, 100, "weight of HSET")                                                                                             \
    X(zsets, 0, 100, "weight of ZADD; 0: no sorted sets at all")                                                                    \
    X(sketches, 0, 100, "percent of commands that use HyperLogLogs")                                                                \
    X(patches, 0, 100, "percent of commands that change parts of long strings")                                                     \
    X(orders, 0, 100, "percent of commands that use hashes whose fields are read by position; needs no eviction")      \
    X(streams, 0, 100, "percent of commands that use streams")                                                                      \
    X(lists, 0, 100, "percent of the other commands that use lists")                                                             \
    X(flushes, 0, 1000, "FLUSHALLs in 1000 commands")                                                                               \
    X(others, 0, 100, "percent of commands that the model does not know")                                                           \
    X(expiries, 0, 100, "percent of these other commands that change an expiry")                                                    \
    X(big, 0, 100, "percent of commands that add to large collections")                                                             \
    X(waits, 0, 100, "percent of commands that are a SET and a WAIT")                                                               \
    X(lives, 0, 100, "percent of commands that check how long keys live; then only one clock is wrong")                             \
    X(transactions, 0, 100, "percent of commands that are transactions")                                                            \
    X(scripts, 0, 100, "percent of transactions that are scripts")                                                                  \
    X(jobs, 0, 100, "percent of commands that add jobs to queues, or take some, with consumer groups")                               \
    X(caches, 0, 100, "percent of commands that check a client's copy of a key")                                                    \
    X(posts, 0, 100, "percent of commands that publish messages, and read those of others")                                         \
    X(databases, 0, 100, "percent of commands that use other databases than 0")                                                     \
    X(travels, 0, 100, "percent of commands of a client that takes tokens from node to node")                                       \
    X(latency_us, 1, 10000000, "most time that a frame travels")                                                                    \
    X(loss, 0, 100, "percent of frames that are lost")                                                                              \
    X(duplicates, 0, 100, "percent of frames that are repeated")                                                                    \
    X(reorders, 0, 100, "percent of frames that overtake others")                                                                   \
    X(corrupts, 0, 100, "percent of frames that are damaged")                                                                       \
    X(cuts, 0, 1000, "changes of network partitions a minute")                                                                      \
    X(crashes, 0, 1000, "nodes a minute that crash and lose their memory")                                                          \
    X(ooms, 0, 1000, "nodes a minute whose memory runs out")                                                                        \
    X(stops, 0, 1000, "nodes a minute that stand still for a while")                                                                \
    X(slows, 0, 1000, "nodes a minute that become slow, or fast again")                                                             \
    X(leaves, 0, 1000, "nodes a minute that leave, and join later: empty, or with what their disk has")                             \
    X(forgets, 0, 1000, "members a minute that an operator declares gone")                                                          \
    X(jumps, 0, 1000, "clocks a minute that jump")                                                                                  \
    X(skew_ms, 0, INT64_C(100000000), "most that a clock is ahead or behind")                                                       \
    X(drift, 0, 500, "most that a clock drifts, in 1/1000")                                                                         \
    X(late, 0, WORLD_NODES_MAX - 1, "nodes that join after the others have begun")                                                  \
    X(disks, 0, 1, "1: nodes keep a log on disk")                                                                                   \
    X(sync, 0, 2, "when the log is synced: 0 never, 1 every second, 2 always")                                                      \
    X(rewrite_bytes, 1, 1 << 30, "size at which the log is compacted")                                                              \
    X(power, 0, 100, "percent of crashes that lose what was not synced")                                                            \
    X(crashes_all, 0, 1000, "crashes of all nodes at once, a minute")                                                               \
    X(fulls, 0, 1000, "disks a minute that are full for a while")                                                                   \
    X(rots, 0, 1000, "bits a minute that flip on disks")                                                                            \
    X(disk_fails, 0, 1000000, "writes and syncs that fail, of a million")                                                           \
    X(dying, 0, 100, "percent of failed disks whose node then crashes, once or more often")                                         \
    X(holes, 0, 100, "percent of unsynced files that lose earlier parts and keep later ones when the machine stops")                \
    X(blackouts, 0, 1000, "nodes a minute that end between two operations on their disk")                                           \
    X(stores, 0, 1, "1: nodes stream to an object store")                                                                           \
    X(segment_ms, 1, 100000, "time between two segments that a node stores")                                                        \
    X(waiting_bytes, 1, 1 << 30, "most bytes of writes that wait for the store")                                                    \
    X(store_fails, 0, 1000000, "requests to the store that go wrong, of a million, for each kind of fault")                         \
    X(store_outs, 0, 1000, "outages of the store a minute")                                                                         \
    X(disks_lost, 0, 1000, "machines a minute that are lost with their disks, if there is a store or a voter")                      \
    X(list_lag_ms, 0, 1000000, "time until a new object is listed")                                                                 \
    X(short_pages, 0, 90, "percent of the pages of lists that end early, or are empty")                                             \
    X(store_expires, 0, 1000000, "of a million requests to the store, those whose token has expired")                               \
    X(store_proxied, 0, 1000000, "of a million requests to the store, those that a proxy answers with an error")                    \
    X(store_withholds, 0, 100, "percent of the listed objects that a restore is told are missing")                                  \
    X(store_locked, 0, 1, "the store refuses to delete")                                                                            \
    X(store_keep_ms, 0, 1000000, "object-store-keep: the store keeps a history of this time")                                       \
    X(drills, 0, 1, "1: the run ends with a start, a stop beside a slow store, a replaced SSD node or a reverted process")          \
    X(page_names, 0, 1000, "names in a page of a list; 0: as many as S3 has")                                                       \
    X(piece_bytes, 1, 1 << 30, "an answer to a pull is sent in pieces of about this size")                                          \
    X(regions, 0, WORLD_REGIONS_MAX, "regions that the nodes are in; 0: none")                                                      \
    X(far_us, 0, 10000000, "time that a frame takes between the two regions that are the farthest apart")                           \
    X(dead, 0, 1000, "dead members that the first node knows when it starts")                                                       \
    X(pods, 0, 100, "percent of restarts with a new id and address, without disk and store")                                        \
    X(rooms, 0, 1 << 30, "maxmemory of all nodes but the large ones; they evict values. 0: no limit")       \
    X(larges, 1, 9, "the first so many nodes have no limit in such a run")                                                                 \
    X(caps, 0, 1 << 30, "maxmemory of all nodes, with --rooms of the large ones; they delete keys. 0: no limit")             \
    X(pages, 0, 100, "percent of commands of clients of a full cache")                                                                     \
    X(budget, 0, 1 << 30, "the least budget for bookkeeping of nodes without a limit; 0: the usual one")                                   \
    X(apps, 0, 100, "percent of commands of applications: sessions, rate limiters, settings; then at most one clock is wrong")      \
    X(fields, 0, 100, "percent of the commands of applications that use fields with expiries")                                      \
    X(races, 0, 100, "percent of the commands of applications that race: logouts, best scores, NX")                                 \
    X(revokes, 0, 100, "percent of commands that revoke keys, or write or read such keys")                                          \
    X(tags, 0, 100, "percent of commands that purge tags, or write or read keys with tags")                                \
    X(retire_ms, 0, 1000000, "replicas that have ended are retired after this time; 0: never")                                     \
    X(replaced_ms, 0, 1000000, "a member without a disk whose place a new node has taken is declared gone after this time; 0: never") \
    X(misfits, 0, 1000, "nodes a minute that start or end with another cluster-name, other shards or another key")                  \
    X(copies, 0, 1000, "processes a minute that start or end with the id of a node that runs, if there is no store")                     \
    X(names, 0, 100, "nodes join by one name, which lists this percentage of them while faults happen; 0: by addresses")            \
    X(terms, 0, 1000, "nodes that stop as by SIGTERM, for a thousand commands")                                                    \
    X(users, 0, 100, "percent of commands that change the users of the cluster; no node then ends inside its code")                 \
    X(large, 0, 4096, "elements that make a collection large, so that it is freed lazily or in slices; 0: the usual number")        \
    X(editions, 0, 100, "percent of commands that rename large collections in slices, or read them; needs --large")                  \
    X(rekeys, 0, 1000, "nodes a minute that take the next step of a change of the cluster's key")                          \
    X(voters, 0, 9, "nodes that begin as the voters of decided keys; 0: no key is decided")                                         \
    X(spares, 0, 8, "further nodes with voter yes; fewer than voters, or two groups could begin")                                   \
    X(reseats, 0, 1000, "changes of the voters a minute")                                                                           \
    X(sundries, 0, 1000, "most commands in a pipeline of all types on decided keys; 0: there are none")                             \
    X(election_ms, 100, 60000, "decided-election-ms")                                                                               \
    X(voter_log_bytes, 1, 1 << 30, "a voter makes a snapshot when its log is longer")                                               \
    X(voter_piece_bytes, 1, 1 << 30, "longer batches take several entries of that log")                                             \
    X(voter_sync_ms, 0, 60000, "most time of a voter's sync during the faults")                                                     \
    X(calm_ms, 0, 1000000, "faults begin so much later, so that the voters have met")                                               \
    X(wake_us, 1, 1000000, "most time until a thread of a voter, or of a node in a group, runs that was woken")                     \
    X(groups, 0, WORLD_GROUPS_MAX, "groups that share the keys; such a run has its own clients and judges. 0: none")                \
    X(plans, 0, 1000, "times a minute that an operator sends ANNEAL REBALANCE or DRAIN")                                            \
    X(ambushes, 0, 100, "percent of the frozen shards that meet a further fault")                                                   \
    X(voter_only, 0, 1, "1: with voters and three groups or more, the nodes of the last group have voter only")                     \
    X(ssds, 0, 1 << 30, "ssd-max-size of the nodes with a limit; with groups, of three nodes in four. 0: no node has an SSD")        \
    X(ssd_spills, 0, 100, "percent of the steps of gossip after which all values of a shard move to the SSD")                       \
    X(ssd_us, 1, 1000000, "most time that an SSD takes")                                                                            \
    X(ssd_fails, 0, 1000000, "writes and syncs of SSDs that fail, in a million; SSDs then also run full")                           \
    X(ssd_rots, 0, 600, "bits that flip on each SSD in a minute")                                                                   \
    X(saves, 0, 2, "with groups and disks. 1: nodes write checkpoints and no log; 2: those of every other group do")                \
    X(link_kbit, 0, 10000000, "kbit/s from one region to another, for all connections together; 0: no limit")                       \
    X(link_queue_ms, 0, 600000, "such a link queues so much before its senders notice")                                             \
    X(floods, 0, 1000, "times a minute that foreign traffic fills such a queue; with --load and no partition, once")                \
    X(pads, 0, 100, "percent of the clients' values that get padding, which their judges do not see")                               \
    X(pad_bytes, 16, 1 << 20, "size of that padding")                                                                               \
    X(load, 0, 1000, "compressed pages, in percent of link_kbit; such a run has its own clients and judges. 0: none")               \
    X(load_ms, 0, 3600000, "pages are written for this time")                                                                       \
    X(page_bytes, 0, 1 << 24, "size of these pages")                                                                                \
    X(page_noise, 0, 100, "percent of a page that cannot be compressed")                                                            \
    X(page_keys, 0, 100000, "pages that a region writes again and again; 0: each is new")                                           \
    X(page_shape, 0, 2, "pages are written by 0 SET, 1 HSET, 2 SET and APPEND")                                                     \
    X(page_regions, 0, WORLD_REGIONS_MAX, "the first so many regions write pages")                                                  \
    X(page_visits, 0, 1, "1: some readers of pages wait for the value")                                                             \
    X(small_bytes, 0, 1 << 30, "with --load, maxmemory of the last node; 0: no limit")                                              \
    X(cut_ms, 0, 3600000, "with --load, the last region is cut off once for this time")                                             \
    X(cut_breaks, 0, 1, "1: its connections break; 0: they lose all frames")                                                        \
    X(shortages, 0, 1, "1: nodes use the last resorts of net/node/oom.h although they are below 1 MB")                              \
    X(strands, 0, 1, "with --rooms, 1: small nodes may lose the large ones, and then delete keys; 0: no node ends")                 \
    X(policy, 0, 7, "1 to 4: volatile-lru, -lfu, -random, -ttl; 5 to 7: allkeys-lru, -lfu, -random; 0: by seed and node")           \
    X(patience, 0, 100, "percent of the time that clients may spend waiting for evicted values and for room")                       \
    X(fresh, 0, 100, "percent of the counters of a full cache that have a new name")                                                \
    X(defaults, 0, 1, "1: nodes have the default options of the server")                                                            \
    X(leaf_nodes, 0, 10000, "leaves in front of the cluster; such a run has its own clients and judges. 0: none")                   \
    X(ungrouped, 0, 1, "with leaves and one group, 1: the members do not have the option group")                                    \
    X(leaf_us, 1, 200000, "time that bytes take between a leaf and a member")                                                       \
    X(leaf_kbit, 500, 10000000, "kbit/s of a leaf's connection, in each direction")                                                 \
    X(leaf_cuts, 0, 1000, "times a minute that a leaf's link stalls, goes silent or is reset")                                      \
    X(leaf_crashes, 0, 1000, "leaves a minute that restart or stand still")                                                         \
    X(leaf_skew_ms, 0, 100000000, "most that the clock of a leaf is ahead or behind")                                               \
    X(leaf_room, 0, 1 << 30, "maxmemory of every second leaf; 0: that of the others")                                               \
    X(leaf_pads, 0, 100, "with leaves, percent of the keys whose values have pad_bytes more")                                       \
    X(leaf_waits, 0, 1, "1: members have leaf-missing-writes-ms 0, so leaves wait until writes are lost")                           \
    X(ordered, 0, 1, "1: nodes order commands; such a run has its own clients, faults and judges")                                  \
    X(ordered_fault, 0, 9, "1 none, 2 stop, 3 rolling restart, 4 crash, 5 freeze, 6 link, 7 partition, 8 migration, 9 idle; 0: any") \
    X(sequencer_region, 0, WORLD_REGIONS_MAX, "with --ordered, sequencer-region: 1 is the first region; 0: the option is not set")  \
    X(measures, 0, 1, "1: a run with groups, leaves or --load has the server's settings and only the given faults, and prints figures")

struct swarm {
#define X(name, least, most, help) int64_t name;
    SWARM(X)
#undef X
};

/* Picks all settings from the seed, except those that are set in `given`. */
void swarm_pick(uint64_t seed, const struct swarm *given, struct swarm *out);
static inline bool swarm_is_voter_only(const struct swarm *s, uint32_t group) { return s->voter_only && group + 1 == s->groups; }
static inline uint32_t swarm_group(const struct swarm *s, uint32_t index) { return (uint32_t)(index * s->groups / s->nodes); }
static inline uint32_t swarm_region(const struct swarm *s, uint32_t index) { return s->regions ? (uint32_t)(index % s->regions) : 0; }
/* The one-way delay between the regions of two nodes. */
int64_t swarm_far_us(const struct swarm *s, uint32_t a, uint32_t b);
/* The maxmemory of a node; 0: it has none. */
static inline int64_t swarm_limit(const struct swarm *s, uint32_t index) { return s->rooms && index >= s->larges ? s->rooms : s->caps; }
/* Eviction may have to delete keys. */
static inline bool swarm_deletes(const struct swarm *s) { return s->caps || (s->rooms && s->strands); }
static inline bool swarm_is_volatile(const struct swarm *s) { return s->policy >= 1 && s->policy <= 4; }
/* Makes all settings SWARM_UNSET. */
void swarm_unset(struct swarm *s);

/* The same table as an array, for the options and for --shrink. */
struct swarm_field {
    const char *name; /* the option is --name */
    int64_t least, most;
    const char *help;
};
extern const struct swarm_field swarm_table[];
extern const int swarm_count;
int64_t *swarm_at(struct swarm *s, int field);
/* Prints the settings that are set, as options: " --nodes 3 --ops 1000". */
void swarm_print(const struct swarm *given);
/* features.c: prints the line "drawn: +log -store ...", with + for each feature that the run uses. */
void swarm_print_features(const struct swarm *s);
bool swarm_only_saves(const struct swarm *s, uint32_t index); /* the node has `save`, and no log */

#endif
