/* The parts of anneal-server, and how its node is made from the options. For main.c. */
#ifndef ANNEAL_NET_MAIN_START_POSIX_H
#define ANNEAL_NET_MAIN_START_POSIX_H

#include "net/main/durable_posix.h"
#include "net/main/jobs_posix.h"
#include "net/options.h"
#include "net/peers/replicator_nng.h"
#include "net/server/clients.h"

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
    struct status_thread *status;        /* NULL: systemd does not listen */
    struct slots_threads *slots;         /* NULL: this node is in no group */
    struct consensus_threads *consensus; /* NULL: this node is not a voter */
    struct stepper *rule_thread, *leaves_thread;
    int64_t store_deadline_us; /* of a node that stops: when it gives up uploading */
    char address[GOSSIP_ADDRESS_MAX];
    char *cluster_name, *region, *group;
    struct buf join, error;
};

/* Returns the text of an option, which the caller must free. */
static inline char *option_text(const struct app *a, int option) { return config_c_string(a->config, option); }
bool is_loopback(const char *host);
static inline int64_t us_until(const struct node *node, int64_t due_us) { return due_us - node_now(node).mono_us; }
static inline void gossip_for(struct app *a, int64_t us) { replicator_run(a->replicator, a->node, -1, node_now(a->node).mono_us + us); }
uint32_t start_thread_count(const struct app *a);
void wake_sessions(void *app); /* lets parked sessions try again, also those of leaves */
/* Needs the replicator and the address. False: a->error says why. */
bool start_node(struct app *a);
bool start_check(struct app *a); /* for check_posix.h; needs the address */

#endif
