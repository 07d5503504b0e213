/* The users that all nodes share with acl-replicate. Their versions (net/users/versions.h) are fields of the hash that holds the scripts,
 * so they are replicated and stored like data, are never evicted, and outlive FLUSHALL, even on nodes of earlier releases.
 *
 * A user of the cluster takes the place of a node's own user of that name. The caller holds accounts.changing. */
#ifndef ANNEAL_NET_CLIENTS_SHARED_USERS_H
#define ANNEAL_NET_CLIENTS_SHARED_USERS_H

#include "net/users/user.h"

struct host;
struct session;
struct shared_users;

struct shared_users *shared_users_new(struct host *h);
void shared_users_free(struct shared_users *s);

/* Reads the versions, and installs the changed users. Without `now` it runs only when due, and waits for no slow script. */
void shared_users_follow(struct shared_users *s, bool now, struct session *by);
/* Writes some parts of a user, or its deletion if `user` is NULL. This replaces the versions that shared_users_follow read last. */
void shared_users_write(struct shared_users *s, struct bytes name, const struct user *user, unsigned parts, struct session *by);

#endif
