/* The other nodes during a load. A DEL of a key that has not arrived yet would be undone, so the peers answer LOADING too:
 *
 *     the loading node                                   a peer that is empty, or has just started
 *     sends FILE_LOAD_RUNS                               refuses clients, and sends FILE_LOAD_AWAITED
 *     loads, and waits until the peers have the keys
 *     sends FILE_LOAD_NONE                               serves, and sends FILE_LOAD_NONE
 *     serves
 *
 * An interrupted load will be resumed. So the peers keep waiting until that node is back or forgotten, and keep its id in the file
 * anneal-loader for their own restarts. A new node waits as long as they do.
 *
 * A serving peer with data never waits, so a stray file cannot stop a cluster. In the main thread. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_FILES_PEERS_POSIX_H
#define ANNEAL_NET_TOOLS_IMPORT_FILES_PEERS_POSIX_H

#include "net/clients/host.h"

struct load_peers {
    struct host *host;
    bool (*meanwhile)(void *arg); /* runs gossip for a moment; false: the node must stop */
    void *arg;
    bool is_stopped;
};
bool load_peers_gossip(struct load_peers *p); /* false: is_stopped */

struct others {
    int64_t count, before;               /* before: those whose turn comes before this node's */
    bool some_unreachable, have_written; /* have_written: peers have writes that this node lacks */
};
struct others load_peers_look(const struct load_peers *p);
bool load_peers_have_data(const struct load_peers *p); /* also true if this node has data */

/* The steps of the loading node. */
void load_peers_join(struct load_peers *p, bool may_load, bool resumes);
void load_peers_hold(struct load_peers *p, bool resumes);
void load_peers_await_turn(struct load_peers *p);
void load_peers_release(struct load_peers *p, bool awaits_answers);

/* For the other nodes: returns when no load is unfinished. Clients get LOADING meanwhile. */
void load_peers_await(struct load_peers *p);

#endif
