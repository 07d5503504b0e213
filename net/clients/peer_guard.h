/* Without cluster-key-file, gossip has a key that everybody knows. Any process on this machine could then join, and use all data without a
 * login. So such a node cannot both have peers and ask its clients to log in:
 *
 * - A node alone takes a random key while it asks them, which keeps all peers out.
 * - A node with peers refuses the start, or the change, since a random key would split its cluster. */
#ifndef ANNEAL_NET_CLIENTS_PEER_GUARD_H
#define ANNEAL_NET_CLIENTS_PEER_GUARD_H

#include "net/users/user.h"

struct host;

struct peer_guard {
    bool is_keyless; /* a member without cluster-key-file. On other nodes the guard does nothing */
    bool has_join;   /* `join` names another node */
    bool has_tls;    /* some port has TLS */
    bool is_closed;  /* gossip has a random key */
};

/* These return false if the node may not go on like that, and explain it in *error. */
bool peer_guard_allows_login(const struct host *h, struct buf *error); /* a change that is known to ask for one */
bool peer_guard_allows(const struct host *h, const struct user *default_user, struct buf *error);
bool peer_guard_allows_start(struct host *h, struct buf *error); /* when the stored members and users are loaded */

/* Call it after the default user or tls-auth-clients has changed, with accounts.changing held. */
void peer_guard_follow(struct host *h);

#endif
