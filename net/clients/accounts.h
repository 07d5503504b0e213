/* The users of a host, and how they change: by commands, by options and files (user_files.h), and by other nodes.
 *
 * A change applies from the next command of each client. Connections end if their user is deleted, or loses the right to a subscribed
 * channel. Any thread may call these functions, with no shard locked. `by` is the client that asks for a change, or NULL. */
#ifndef ANNEAL_NET_CLIENTS_ACCOUNTS_H
#define ANNEAL_NET_CLIENTS_ACCOUNTS_H

#include "net/users/denials.h"
#include "net/users/guesses.h"
#include "net/users/users.h"

struct host;
struct session;

struct accounts {
    struct users users;
    struct guesses guesses;
    struct denials denials;
    pthread_mutex_t changing;
    struct shared_users *shared; /* NULL without acl-replicate */
    atomic_bool were_changed;    /* a command has changed the users, so CONFIG REWRITE writes them */
};

void accounts_open(struct host *h);
void accounts_close(struct host *h); /* free the sessions first */
struct user_rules accounts_rules(const struct host *h, const struct bytes *words, size_t count);

/* ACL SETUSER. Returns false if name or rules are wrong, and explains it in *error; nothing changes then. */
bool accounts_set(struct host *h, struct bytes name, const struct user_rules *rules, struct session *by, struct buf *error);
/* Returns false if there is no such user. Not for the default user. */
bool accounts_delete(struct host *h, struct bytes name, struct session *by);
/* Replaces all users with `fresh`. `everywhere`: on all nodes, if users are replicated. */
void accounts_replace(struct host *h, struct users *fresh, bool everywhere, struct session *by);
/* Makes requirepass the only password of the default user. Call it when that option changes. */
void accounts_follow_password(struct host *h, struct session *by);
void accounts_follow_certificates(struct host *h); /* call it when tls-auth-clients may have changed */
/* Applies the changes of other nodes. Call it about every 100 ms, and with `now` before a node that has started serves data. */
void accounts_follow_cluster(struct host *h, bool now);

bool accounts_is_name(struct bytes name);
/* Counts a refusal, and adds it to ACL LOG with the present time. */
void accounts_deny(struct host *h, struct denial denial);

/* Call it with `changing` held. Takes over the reference to `user`; NULL deletes the account. `ends_all` closes its
 * connections. Returns a reference to the account, or NULL if it was deleted. */
struct account *accounts_install(struct host *h, struct bytes name, struct user *user, bool ends_all, struct session *by);

#endif
