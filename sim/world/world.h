/* The simulated world: time, clocks, a network with faults, and processes that crash.
 *
 * Everything runs in one thread, from one seed. The same seed gives the same run, frame by frame, and the same trace hash. The nodes
 * are the shipped code; only their ports (clock, random numbers, network, disk, object store) are simulated.
 *
 * Links behave like nng's: frames arrive in order, a lost connection is dialled again, and the queue has a limit. Faults come on top
 * once world_faults_begin was called. Frames are lost, repeated or damaged, and overtake each other. Nodes are slow, stand still, or
 * lose their memory and come back. Clocks are wrong. */
#ifndef ANNEAL_SIM_WORLD_H
#define ANNEAL_SIM_WORLD_H

#include "core/rng.h"
#include "net/node/node.h"
#include "net/node/mailbox.h"
#include "sim/devices/disk.h"
#include "sim/devices/store.h"
#include "sim/world/excuses.h"
#include "sim/world/swarm.h"

#define WORLD_STATS(X)                                                                                 \
    X(events, "events")                                                                                \
    X(frames, "frames")                                                                                \
    X(ssd_reads, "values read back from SSDs by nodes that ended")                                     \
    X(ssd_found, "values that restarted nodes found on their SSDs")                                    \
    X(ssd_rots, "bits that flipped on SSDs")                                                           \
    X(ssd_damaged, "records on SSDs that could not be read")                                           \
    X(ssd_failures, "writes and syncs of SSDs that failed")                                            \
    X(lost, "frames lost")                                                                             \
    X(duplicated, "frames repeated")                                                                   \
    X(reordered, "frames that overtook others")                                                        \
    X(corrupted, "frames damaged")                                                                     \
    X(refused_busy, "frames refused by a full queue")                                                  \
    X(queued_long, "frames that waited for over a second in a link between regions")                   \
    X(floods, "times that foreign traffic filled such a link")                                         \
    X(cuts, "partitions into two sides")                                                               \
    X(cuts_one_way, "partitions of one direction")                                                     \
    X(cuts_bridged, "partitions with one node between both sides")                                     \
    X(cuts_uneven, "partitions of single connections")                                                 \
    X(crashes, "crashes")                                                                              \
    X(stops, "nodes that stood still")                                                                 \
    X(slows, "nodes that became slow")                                                                 \
    X(skewed, "clocks that were wrong from the start")                                                 \
    X(drifting, "clocks that drifted")                                                                 \
    X(jumps, "clock jumps")                                                                            \
    X(joins, "nodes that joined late")                                                                 \
    X(dead, "dead members that the first node knew from the start")                                    \
    X(pods, "restarts with a new id and address")                                                      \
    X(rekeys, "key files that were changed")                                                           \
    X(misfits, "nodes that started with another cluster-name, other shards or another key")            \
    X(copies, "processes that started with the id of a node that ran")                                 \
    X(lookups, "lookups of the name that nodes join by")                                               \
    X(power_lost, "crashes that lost what was not synced")                                             \
    X(ooms_step, "nodes whose memory ran out while they gossiped")                                     \
    X(ooms_command, "nodes whose memory ran out in a command")                                         \
    X(ooms_keeper, "nodes whose memory ran out while they wrote to their disk")                        \
    X(ooms_part, "nodes whose memory ran out in their voter, or with clients of decided keys")         \
    X(ooms_start, "nodes whose memory ran out while they started")                                     \
    X(crashes_all, "crashes of all nodes at once")                                                     \
    X(fulls, "disks that were full")                                                                   \
    X(rots, "bits that flipped on disks")                                                              \
    X(disk_stops, "nodes that closed their disk log in good order")                                    \
    X(recovered_images, "recoveries with checkpoints")                                                 \
    X(recovered_messages, "recoveries with writes from the log")                                       \
    X(recovered_gaps, "recoveries that left out writes because earlier ones were missing")             \
    X(recovered_torn, "recoveries that skipped a torn tail")                                           \
    X(recovered_damage, "recoveries that skipped damage")                                              \
    X(recovered_gone, "recovered nodes that had been declared gone")                                   \
    X(starts_failed, "starts that failed because of the disk")                                         \
    X(checkpoints, "checkpoints written to disk")                                                      \
    X(checkpoints_failed, "checkpoints on disk that failed")                                           \
    X(segments, "segments stored")                                                                     \
    X(store_images, "whole shards stored in segments")                                                 \
    X(store_tails, "last writes of dead processes that other nodes stored")                            \
    X(store_checkpoints, "checkpoints stored in the object store")                                     \
    X(store_merged, "manifests whose number another node had taken")                                   \
    X(store_given_up, "checkpoints given up because another node had stored a better one")             \
    X(store_deleted, "objects deleted as garbage")                                                     \
    X(store_compared, "objects read to see who had stored them")                                       \
    X(store_again, "times that reading from the store started again")                                  \
    X(store_read, "objects read back")                                                                 \
    X(store_outs, "outages of the object store")                                                       \
    X(disks_lost, "disks that were lost with their machine")                                           \
    X(ooms_archive, "nodes whose memory ran out while they streamed to the store")                     \
    X(disk_failures, "nodes that refused writes because their disk failed")                            \
    X(blackouts, "nodes that ended between two operations on their disk")                              \
    X(dying, "nodes that crashed right after their disk had failed")                                   \
    X(disk_heals, "nodes that accepted writes again after their disk had failed")

struct world_stats {
#define X(name, help) uint64_t name;
    WORLD_STATS(X)
#undef X
    struct disk_stats disks;
    struct bucket_stats bucket;
};

struct world;

/* What happened to a node. UP: it has started. DOWN: it crashed between two events. STOPPED: it closed its disk log without an error,
 * then ended. DIED: it ended in the middle of its code, so its locks may be held, and no function that locks may be called on it. */
enum world_change { WORLD_UP, WORLD_DOWN, WORLD_STOPPED, WORLD_DIED };

/* Callbacks by which the world tells its owner what happens to nodes. Any may be NULL. */
struct world_ports {
    /* A node is about to lose its memory, or has started again. */
    void (*restart)(void *arg, uint32_t node, enum world_change change);
    /* A node's keeper, which writes the log to its disk, has made a step. `well` is false while the log cannot be written. */
    void (*kept)(void *arg, uint32_t node, bool well);
    /* A node begins to read the object store. */
    void (*loads)(void *arg, uint32_t node);
    /* All that a node has written is in the object store. */
    void (*stored)(void *arg, uint32_t node);
    /* A node's archive, which streams to the object store, has stopped for good. */
    void (*stopped)(void *arg, uint32_t node, const char *why);
    /* A node's gossip has made a step, to handle `event`. */
    void (*step)(void *arg, uint32_t node, const struct gossip_event *event);
    /* In runs with voters or groups: runs a step of a node's part, inside its code, and returns when to call again. Part 0 is woken at the start. */
    int64_t (*part)(void *arg, uint32_t node, unsigned part);
    /* In runs with voters: a fault is about to take the node's disk. False forbids that. */
    bool (*may_lose)(void *arg, uint32_t node);
    void *arg;
};
#define WORLD_PARTS 17

/* Runs a process that is no member, such as a leaf, between the events of the world. It must not move, and must outlive the last world_run. */
struct world_timer {
    void (*fire)(void *arg);
    void *arg;
    int64_t at_us; /* 0: it is not set */
};
void world_set_timer(struct world *w, struct world_timer *timer, int64_t at_us); /* unless it fires sooner */

/* The nodes start at the addresses n0:1, n1:1 and so on. `swarm` is not copied and must outlive the world. Faults begin later, with
 * world_faults_begin. */
struct world *world_new(uint64_t seed, const struct swarm *swarm, const struct world_ports *ports);
void world_free(struct world *w);

/* NULL while the node is down, or still reads the object store. */
struct node *world_node(struct world *w, uint32_t index);
const struct node *world_process(const struct world *w, uint32_t index); /* also while it loads, or has just died */
uint64_t world_heap_bytes(const struct world *w, uint32_t index); /* in runs with leaves: all that its process has allocated */
uint64_t world_deaths(const struct world *w); /* processes that have ended inside their code */
/* Calls gossip_members for a node. Memory that the call allocates belongs to that node, so it is freed if the node runs out of memory. */
size_t world_members(struct world *w, uint32_t index, struct member_info *out, size_t max);
/* Runs code of a node's process. False: the node is down, or its process ended inside that code, for example because memory ran out.
 * Then world_node returns NULL, but pointers into the node stay valid until the next world_clear_up. */
bool world_enter(struct world *w, uint32_t index, void (*code)(void *arg), void *arg);
struct waker world_waker(struct world *w, uint32_t index, unsigned part);
void world_resume_parts(struct world *w, uint32_t index); /* before world_heal, which ends a pause but leaves their timers at its end */
/* A voter's part begins a sync, and does not run until that has ended. */
void world_begin_sync(struct world *w, uint32_t index, unsigned part);
void world_set_syncs(struct world *w, uint32_t index, int64_t us); /* later syncs of the node take so long; 0: as the faults say */
struct disk_port world_disk(struct world *w, uint32_t index); /* in runs with voters, each node has one */
struct store world_store(struct world *w, uint32_t index); /* a new client of the object store, which a part polls; {0}: there is no store */
bool world_stands_still(const struct world *w, uint32_t index);
uint64_t world_node_id(const struct world *w, uint32_t index); /* a restart may have changed it */
uint32_t world_others_before(const struct world *w, uint32_t index); /* how many other ids the node had before */
uint32_t world_node_count(const struct world *w);
bool world_has_loaded_within(const struct world *w, int64_t us); /* some node has read the store for its start */
struct rng *world_rng(struct world *w);
int64_t world_now_us(const struct world *w);
int64_t world_time_ms(const struct world *w); /* the right time: what a clock without faults shows */

/* Frees the memory of processes that ended in the middle of their code, and plans their restart. world_run and world_heal call it. */
void world_clear_up(struct world *w);
/* Handles all events up to `until_us`. */
void world_run(struct world *w, int64_t until_us);
/* Lets the faults happen that the swarm asks for. */
void world_faults_begin(struct world *w);
/* Lets one more of them happen after this time. */
void world_ambush(struct world *w, int64_t after_us);
/* Ends the cuts, and starts the nodes that are down. New faults follow. */
void world_mend(struct world *w);
/* Cuts a node off from all others, until world_heal. */
void world_isolate(struct world *w, uint32_t index);
/* Loses the frames from one node to another, until world_mend. With `breaks`, the sender's connections to that node break. */
void world_cut(struct world *w, uint32_t from, uint32_t to, bool breaks);
void world_freeze(struct world *w, uint32_t index, int64_t for_us);
/* Ends all faults: links work, nodes that are down start, clocks are right. */
void world_heal(struct world *w);
void world_end_slow_slices(struct world *w);
/* lost_power: the node's last crash was one of the whole machine, which loses what was not synced. has_rotted: bits on the node's disk
 * have flipped, or the disk was lost. */
bool world_lost_power(const struct world *w, uint32_t index);
bool world_has_rotted(const struct world *w, uint32_t index);
/* The node came back from its disk, but others had closed its stream in the object store meanwhile. So it started over as a new
 * replica, perhaps several times, before it was up. */
bool world_is_void(const struct world *w, uint32_t index);
/* Notes that an operator or another node declared this node gone, or that it left. */
void world_gives_up(struct world *w, uint32_t index);
bool world_has_first_process(const struct world *w); /* some node has run since the world began */
bool world_was_declared_gone(const struct world *w, uint32_t index); /* given up, or gone with a grace period */
uint64_t world_times_given_up(const struct world *w, uint32_t index); /* under any of its ids */
/* Other nodes closed this node's stream in the object store although it had neither left nor been declared gone. That is a bug. */
bool world_was_ended_alive(const struct world *w, uint32_t index);
/* Since the node last came up, its machine stopped before the writes of an earlier process were safe on the disk. Either they had not
 * been synced yet, or their sync had failed and they had not been written again. */
bool world_lost_doubted(const struct world *w, uint32_t index);
/* Stops the node in good order: it closes its disk log first. It starts again after down_us. */
void world_stop(struct world *w, uint32_t index, int64_t down_us);
/* Crashes the node: it loses its memory, and starts again after down_us. Without a disk it is then empty, and another replica. With one
 * it has what the disk kept. */
void world_crash(struct world *w, uint32_t index, int64_t down_us);

/* Crashes a node without a disk. After down_us, one with a new id and address starts in its place. */
void world_replace(struct world *w, uint32_t index, int64_t down_us);

/* Saves the memory of a node in a run with `drills`, and takes it back there. It must have no disk or store. */
void world_snapshot(struct world *w, uint32_t index);
void world_revert(struct world *w, uint32_t index);

/* Starts a stray (strays.c) that joins by `contact`. With UNFIT_NODE_ID it has the id of `original`. False: there is one already, or these nodes
 * have not run for long. */
bool world_stray_comes(struct world *w, enum unfit fault, uint32_t contact, uint32_t original);
void world_stray_goes(struct world *w);
struct node *world_stray(struct world *w); /* NULL: there is none */

/* Crashes the node and throws its disk away. */
bool world_has_ssd(const struct world *w, uint32_t index);
uint64_t world_ssd_rots(const struct world *w); /* so far */
void world_rot_ssd(struct world *w, uint32_t index);
void world_replace_ssd(struct world *w, uint32_t index, int64_t down_us); /* stops the node, which comes back with an empty one */
void world_read_ssd(struct world *w, uint32_t index);                     /* all its values are to come back into memory */
void world_scrub_ssd(struct world *w, uint32_t index);                    /* also those that are in memory are read again */
void world_pause_spills(struct world *w, bool pause);                     /* those that ssd_spills forces */
void world_lose(struct world *w, uint32_t index, int64_t down_us);
/* Asks all nodes to bring everything to the object store soon. world_is_flushed tells whether it is there. */
void world_flush(struct world *w);
bool world_is_flushed(struct world *w);
const struct bucket_sim *world_bucket(const struct world *w, uint32_t index);
void world_set_store_out(struct world *w, bool is_out);
bool world_has_stored(struct world *w, uint32_t index); /* all that this node has written */

void world_stats(const struct world *w, struct world_stats *out);
uint64_t world_trace_hash(const struct world *w);
void world_trace_add(struct world *w, struct bytes bytes); /* adds what clients do to the trace hash */
/* Prints what happens to nodes and network. */
void world_verbose(struct world *w, bool verbose);

#endif
