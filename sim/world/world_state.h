/* The state of the simulated world. Only the files of this folder include this header. */
#ifndef ANNEAL_SIM_WORLD_STATE_H
#define ANNEAL_SIM_WORLD_STATE_H

#include "persist/disk/keeper.h"
#include "persist/store/store.h"
#include "sim/devices/disk.h"
#include "sim/devices/memory.h"
#include "sim/world/world.h"

#define MINUTE_US INT64_C(60000000)

enum event_kind { EVENT_TICK, EVENT_CONNECT, EVENT_DISCONNECT, EVENT_ARRIVE, EVENT_SENT, EVENT_START, EVENT_FAULT, EVENT_KEEPER, EVENT_ROOM,
                  EVENT_ARCHIVE, EVENT_STORE_BACK, EVENT_CRASH, EVENT_LOOKUP, EVENT_PART, EVENT_SSD, EVENT_TIMER };

struct event {
    int64_t at_us;
    uint64_t seq;
    enum event_kind kind;
    uint32_t node, from; /* from: the sender; for SENT, the size of the frame; for CRASH, how long the node is down; for PART and SSD, the thread;
                          * for FAULT, 1 if no other follows from it */
    uint64_t life, generation; /* the event is dropped if the node has restarted since, or the link was lost */
    int link;
    struct buf *frame;
    int64_t waited_us; /* the part of the frame's delay that it spends inside a slow receiver */
    struct world_timer *timer;
};

struct link {
    int64_t waited_us; /* of the last frame */
    int target; /* -1: not dialled */
    uint32_t port;
    uint64_t generation, target_life;
    bool connected, broadcasts;
    uint32_t frames;
    uint64_t bytes;
    int64_t last_us, last_broadcast_us; /* when the last frame arrives, by `send` and by `broadcast`: each keeps its own order */
};

struct sim_node {
    struct world *world;
    uint32_t index;
    struct node *node; /* NULL: down */
    uint64_t life;     /* changes whenever the node starts or ends */
    uint64_t reverts;  /* each ends the connections to the node, since its TCP has forgotten bytes that it had confirmed */
    int64_t skew_ms, drift; /* errors of its clock; drift is in 1/1000 */
    int64_t stopped_until_us;
    int64_t slow_us; /* frames to this node are late by up to this time */
    int64_t tick_at_us;
    int64_t up_us;    /* when its process started */
    bool is_up;       /* it has loaded its data */
    bool is_replaced; /* its next start has a new id */
    uint64_t id;
    uint32_t port; /* its present port; port 1 always leads to the node, like a DNS name */
    char address[32];
    char join[32], region[16], group[16];
    struct link links[2 * GOSSIP_LINKS]; /* the second half is that of the mesh */
    struct disk_sim *disk; /* NULL: the node has no disk */
    struct keeper *keeper; /* NULL while the node is down */
    uint64_t incarnation;  /* the one that it recovered from disk; 0: there was none */
    uint64_t rooms;        /* how often the disk was full */
    enum status failure;   /* the keeper's, after its last step */
    uint64_t saves;
    bool lost_power, rotten, is_void;
    bool given_up, ended_alive; /* see world_was_ended_alive */
    uint64_t times_given_up;
    bool had_grace_period;
    bool dark_power;       /* if the disk ends the process, the machine stops as well */
    bool lost_doubted;     /* see world.h */
    struct memory *memory; /* the memory of its process; NULL: it never runs out */
    const uint64_t *only;  /* memory runs out only in code whose ends this counter counts; NULL: in any code */
    bool dead;             /* the process ended in the middle of its code, and world_clear_up has not been called since */
    struct store store;      /* submit is NULL if there is no object store */
    struct archive *archive; /* NULL while the node is down */
    int64_t archive_at_us;
    bool loading;            /* the node still reads the object store, and does nothing else */
    struct {
        struct disk_sim *disk; /* NULL: the node has none */
        int64_t at_us[3];      /* by enum tier_thread */
        int64_t faults_us, full_until_us;
    } ssd;
    struct sim_part {
        struct sim_node *node;
        int64_t at_us, blocked_until_us;
    } parts[WORLD_PARTS];
    int64_t sync_us; /* see world_set_syncs */
};

struct world {
    struct rng rng;
    struct rng rare; /* for faults that were added later, so that old seeds without them still run the same way */
    const struct swarm *swarm;
    bool hostile; /* faults happen */
    bool pauses_spills;
    int64_t now_us;
    int64_t loaded_us; /* when a node last ended its load of the store */
    uint64_t seq;
    struct event *heap;
    size_t count, cap;
    struct sim_node nodes[WORLD_NODES_MAX + 1]; /* the stray is behind the last node */
    struct stray {
        enum unfit fault;
        uint32_t contact, original;
    } stray;
    struct link saved_links[2 * GOSSIP_LINKS]; /* see world_snapshot */
    uint32_t node_count, dead_count;
    uint64_t deaths;
    uint32_t wrong_clock; /* if lifetimes of keys are checked: the only node whose clock is wrong */
    bool cut[WORLD_NODES_MAX][WORLD_NODES_MAX]; /* [from][to] */
    struct far_link {
        int64_t queue_us, updated_us; /* how long its queue was, and when */
        int64_t flood_until_us;
        uint64_t bytes;
    } far_links[WORLD_REGIONS_MAX][WORLD_REGIONS_MAX]; /* [from][to] */
    struct world_stats stats;
    uint64_t trace;
    bool verbose;
    struct world_ports ports;
    struct bucket_sim *buckets[WORLD_GROUPS_MAX]; /* the object store of each group, or of all nodes; NULL: there is none */
    bool store_out;
};

/* world.c */
void event_push(struct world *w, struct event event);
int64_t world_between(struct world *w, int64_t least, int64_t most); /* a random number */
struct node_config node_config_of(struct sim_node *n);
void node_begin_life(struct sim_node *n);
void node_start(struct sim_node *n);
void node_is_up(struct sim_node *n);
void node_step(struct sim_node *n, struct gossip_event event);
/* Runs code of the node's process. False: the process ended inside it. If its memory ran out, that is counted in `ends`. */
bool node_runs(struct sim_node *n, uint64_t *ends, void (*code)(void *arg), void *arg);

/* world_disk.c. False: the node cannot start. */
bool node_recover(struct sim_node *n);
void node_forget_disk(struct sim_node *n, bool power); /* call it before the node is freed. power: the machine stops too */
void node_throw_disk_away(struct sim_node *n);
void disk_counts(const struct disk_sim *disk, struct disk_stats *sum);
void node_forget_all(struct sim_node *n);              /* the process ended in the middle of its code */
bool node_is_dark(const struct sim_node *n);           /* the disk has ended the process */
void node_keeps(struct sim_node *n);                   /* runs a step of the keeper */
void node_recovered_step(struct sim_node *n);          /* call it after each step of gossip */
void disk_fills(struct world *w, struct sim_node *n);
void disk_has_room(struct sim_node *n, uint64_t times);
void disk_heals(struct sim_node *n);
bool disk_may_be_lost(struct sim_node *n);

/* parts.c */
void parts_begin(struct sim_node *n); /* the node is up */
void parts_wake(struct sim_node *n);  /* as when values have come */
void part_is_due(struct sim_node *n, const struct event *e);

/* world_ssd.c */
void ssd_open(struct sim_node *n); /* the node has just been made */
void ssd_loaded(struct sim_node *n, bool has_data);
void ssd_spill_some(struct sim_node *n);
void ssd_is_due(struct sim_node *n, const struct event *e);
void ssd_heals(struct sim_node *n);
void ssd_count(struct sim_node *n); /* before the node is freed */
void ssd_ends(struct sim_node *n);  /* after its process has ended */
void ssd_throw_away(struct sim_node *n);

/* rekeys.c */
void keys_of(const struct sim_node *n, struct keyring *out); /* what its key file holds now */
void next_key_file_changes(struct world *w);

/* world_store.c */
struct bucket_sim *bucket_of(const struct sim_node *n);
void world_store_open(struct world *w, uint64_t seed);
void world_store_close(struct world *w);
void store_faults(struct world *w);
void store_goes_out(struct world *w);
void store_is_back(struct world *w);
void node_open_archive(struct sim_node *n);
void node_forget_archive(struct sim_node *n, bool whole); /* before the node is freed. whole: it ended in good order */
void node_archives(struct sim_node *n);                   /* runs a step of the archive */

/* links.c: the port by which gossip sends frames, and their way to the peer. */
struct transport_port links_port(struct sim_node *n);
struct transport_port links_mesh_port(struct sim_node *n);
bool links_find_vacant(void *node, const char *address); /* for gossip_config.is_vacant */
void links_clear(struct sim_node *n); /* a starting node has no connections */
void links_revert(struct sim_node *n, const struct link *saved); /* the links are dialled as then, and their connections break */
void links_lose(struct world *w, uint32_t target);
static inline uint64_t node_inbound_life(const struct sim_node *n) { return n->life + n->reverts; } /* of the frames that reach it */
void link_connect(struct sim_node *n, int link);
void link_disconnect(struct sim_node *n, int link);
void link_sent(struct sim_node *n, const struct event *e);
void link_arrive(struct world *w, const struct event *e);

/* bandwidth.c. `from` and `to` are nodes. */
bool bandwidth_limits(const struct world *w, uint32_t from, uint32_t to);
int64_t bandwidth_take(struct world *w, uint32_t from, uint32_t to, size_t len); /* queues a frame; returns how long it takes to get out */
void flood_begins(struct world *w);
void floods_end(struct world *w);

/* names.c */
const char *name_to_join(const struct sim_node *n);
void name_is_asked(struct sim_node *n); /* the node has just been made */
void name_is_looked_up(struct sim_node *n);

/* strays.c */
void copy_comes_or_goes(struct world *w);
void misfit_comes_or_goes(struct world *w);
void stray_loses(struct world *w, uint32_t index); /* this node has ended */
void stray_connects(struct sim_node *n, int link); /* any node has got a connection */

/* faults.c */
void clock_goes_wrong(struct world *w, struct sim_node *n);
void fault_happens(struct world *w, bool is_extra);

#endif
