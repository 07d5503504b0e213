/* The parts of anneal-server, and how main.c starts and stops each. start_posix.c makes the node from the options. */
#ifndef ANNEAL_NET_MAIN_START_POSIX_H
#define ANNEAL_NET_MAIN_START_POSIX_H

#include "core/thread_posix.h"
#include "gossip/services/before_stop.h"
#include "net/main/durable_posix.h"
#include "net/main/jobs_posix.h"
#include "net/options/options.h"
#include "net/peers/address.h"
#include "net/peers/replicator_nng.h"
#include "net/frontend/server/clients.h"

struct app {
    struct config *config;
    struct renames *renames;
    const char *config_file; /* NULL: none */
    int argc;                /* the options of the command line */
    char **argv;
    uint64_t loaded[OPTION_COUNT]; /* hashes of the options as they were read, for a reload */
    struct node *node;
    struct host host;
    struct replicator *replicator; /* NULL on a leaf */
    struct clients *clients;
    struct jobs jobs; /* slow scripts */
    struct web *web;  /* NULL: there is no http-port */
    struct tls *tls;  /* NULL: no port has TLS */
    struct durable *durable;
    struct ssd_threads *ssd; /* NULL: there is no ssd-dir */
    struct importer *importer;
    struct status_thread *status; /* NULL: systemd does not listen */
    struct ordering_thread *ordering;
    struct slots_threads *slots;         /* NULL: this node is in no group */
    struct consensus_threads *consensus; /* NULL: this node is not a voter */
    struct stepper *rule_thread, *leaves_thread;
    int64_t store_deadline_us; /* of a node that stops: when it gives up uploading */
    char address[GOSSIP_ADDRESS_MAX];
    char *cluster_name, *region, *group;
    struct buf join, error;
    struct buf known_peers; /* the text of the file node-peers */
    struct peering_probe {  /* peering_is_vacant */
        char address[GOSSIP_ADDRESS_MAX];
        struct address to;
        struct dialler *dialler;          /* NULL: the probe has ended */
        char refused[GOSSIP_ADDRESS_MAX]; /* the last such address, until gossip has been told */
        int64_t next_us;
    } probe;
};

/* Returns the text of an option, which the caller must free. */
static inline char *option_text(const struct app *a, int option) { return config_c_string(a->config, option); }
bool is_loopback(const char *host);
static inline int64_t us_until(const struct node *node, int64_t due_us) { return due_us - node_now(node).mono_us; }
static inline void gossip_for(struct app *a, int64_t us) { replicator_run(a->replicator, a->node, -1, node_now(a->node).mono_us + us); }
uint32_t start_thread_count(const struct app *a);
void wake_sessions(void *app); /* lets parked sessions try again, also those of leaves */
/* Loads the app's file, the environment and its arguments into `config`. False: *error says why. */
bool start_load_options(const struct app *a, struct config *config, struct buf *error);
/* Needs the replicator and the address. False: a->error says why. */
bool start_node(struct app *a);
/* Shrinks the log after maxmemory was lowered, since the log counts towards the memory bound. */
void start_fit_removal_log(struct app *a);
struct peer_guard start_peer_guard(const struct app *a); /* of a member; needs the addresses */
bool start_check(struct app *a);                         /* for check_config; needs the address */

/* check_posix.c: anneal-server --check-config. It does not listen, dial, lock or write, so it may run beside a node. */

/* Removes --check-config from the arguments. Returns false if it is not among them. */
bool check_take_flag(int *argc, char **argv);
/* Needs the loaded options. Prints warnings and errors, and returns the exit code. */
bool check_owners(struct app *a); /* of the files in dir and ssd-dir; also for a start. False: a->error says why */
int check_config(struct app *a);

/* leaf_posix.c: the options and the node of a leaf (net/leaf), which has no peers and no files. */

/* False: a->error says why. */
bool leaf_check(struct app *a); /* the first step of leaf_start_node, which only reads */
bool leaf_start_node(struct app *a);
bool leaf_is_not_meant(struct app *a); /* for a node without `upstream` */
/* For CONFIG SET. Returns false if pairs[*failed] does not fit this node's role as leaf or member. */
bool leaf_allows(const struct app *a, const struct config_pair *pairs, size_t count, size_t *failed, struct buf *error);

/* peering_posix.c: opens the ports for peers as the options say, and looks up the names in `join`. */

/* Sets a->replicator and a->address, and a->join to addresses that all have a port. False: a->error says why. */
bool peering_open(struct app *a);
bool peering_check(struct app *a, struct peer_ports *ports); /* sets the addresses, but does not listen */
bool peering_is_vacant(void *app, const char *address);      /* for gossip_config; only the main thread */

struct peering_names {
    struct app *app;
    struct stepper stepper;
    size_t count;
    struct join_name {
        char entry[GOSSIP_ADDRESS_MAX];
        struct address address;
        int64_t due_us;
        uint64_t lookups, misses; /* misses: consecutive failed lookups */
        bool has_failed;
    } at[GOSSIP_JOINS_MAX];
};

/* Needs the node. Call it before the first step of gossip. False: a->error says why. */
bool peering_names_open(struct app *a, struct peering_names *names);
void peering_names_close(struct peering_names *names);

/* known_peers_posix.c: a node without `join` and without a write-ahead log notes its peers in dir, and joins them at its next start. */

void known_peers_recall(struct app *a); /* call it before `join` is read */
void known_peers_note(struct app *a);   /* call it now and then while the node serves */

/* listeners_posix.c: the ports and the Unix socket for clients, and the limits that the options set for them. */

/* These three return false on failure, explained in a->error. */
bool listeners_fit_clients(struct app *a); /* lowers maxclients if clients could take all file descriptors */
bool listeners_open(struct app *a);        /* needs the host */
bool listeners_check(struct app *a);       /* for check_config */
void listeners_close(struct app *a);

/* For CONFIG SET. Returns false if the process may not open enough files for a new maxclients; *failed and *error are as in config_set. */
bool listeners_allow(const struct app *a, const struct config_pair *pairs, size_t count, size_t *failed, struct buf *error);
void listeners_follow_options(struct app *a);

/* ssd_posix.c: the directory and the threads of a node's values on the SSD (node/tier/tier.h). */

/* Call it right after start_node. It does nothing without ssd-dir. False: a->error says why. */
bool ssd_threads_open(struct app *a);
bool ssd_threads_start(struct app *a); /* when clients may be woken */
void ssd_threads_stop(struct app *a);  /* call it after the last checkpoint, which needs the threads */
void ssd_threads_free(struct app *a);  /* after node_free */
bool ssd_check(struct app *a);         /* for check_config */

/* consensus_posix.c: the threads and the disk of a node with `voter yes` (net/decided/voting.h). */

/* Does nothing on other nodes. False: a->error says why. */
bool consensus_threads_open(struct app *a, bool (*is_interrupted)(void *arg), void *arg);
/* Lets another voter lead, so that no client waits for an election. Call it while clients are still served. */
void consensus_threads_hand_over(struct app *a);
void consensus_threads_close(struct app *a); /* when no client is left */

/* slots_posix.c: the threads of a node in a group (net/groups): slot migration, forwarded requests and global state. */

/* Call these in this order. They do nothing without the option `group`. False: a->error says why. */
bool slots_threads_open(struct app *a);
bool slots_threads_joined(struct app *a);       /* when the node has the data of its group: starts replicating the global state */
void slots_threads_hand_over(struct app *a);    /* lets other nodes turn to another member, so that none of their commands fails */
void slots_threads_stop_serving(struct app *a); /* after the node's own clients are gone */
void slots_threads_close(struct app *a);

/* ordering_posix.c */
bool ordering_thread_open(struct app *a);
void ordering_thread_hand_over(struct app *a, void (*begin)(struct host *h)); /* waits for a phase of net/ordered/ordering.h */
void ordering_thread_close(struct app *a);                                    /* after the node's own clients are gone */

/* leaves_posix.c: serves a member's leaves on its client threads, with one further thread as their timer (net/leaf/member/leaves.h). */

bool leaves_thread_open(struct app *a);
void leaves_thread_hand_over(struct app *a); /* says goodbye, and waits briefly until the leaves have gone */
void leaves_thread_stop(struct app *a);      /* after the clients' connections are closed */
void leaves_thread_free(struct app *a);      /* when no other thread runs */

/* reload_posix.c: on SIGHUP, the log file is reopened, and the files of keys and secrets are read again. A thread of its own does that,
 * so it works while the node loads its data, and a slow file holds up no gossip. */

struct reloader;

/* SIGHUP must be blocked in all threads. Needs the node and the host. Returns NULL if no thread can be started. */
void reloader_note_options(struct app *app); /* call it before any option is changed */
struct reloader *reloader_open(struct app *app);
void reloader_close(struct reloader *r);

/* status_posix.c: keeps the line "Status:" of systemctl status current: why the node is not ready, or its first health condition. */

/* Starts a thread, since the main thread is busy while the node loads. NULL: that has failed. */
struct status_thread *status_thread_open(struct host *h);
void status_thread_close(struct status_thread *t); /* accepts NULL */
void status_tell(struct bytes text);               /* does nothing without systemd */

/* stop_posix.c: how anneal-server stops without losing writes. */

enum stop_code { STOP_WELL, STOP_FAILED, STOP_LOST_WRITES }; /* the exit code of the process */

/* Returns the next signal of a signalfd; 0: there is none. */
uint32_t stop_take_signal(int signals);
int64_t stop_store_deadline_us(const struct app *a); /* for a stop that begins now */
/* Waits until the peers and the object store have this node's writes, for shutdown-timeout at most, and closes a->durable. No client may write any more.
 * The signal that ends the server must have been taken. */
enum stop_code stop_node(struct app *a, struct before_stop *before_stop, int signals);

#endif
