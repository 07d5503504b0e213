/* The users of a node, by name. An **account** is a name with its present user (user.h) and with what its connections share.
 *
 * Threads: any thread may read. Only one at a time may call users_set and users_delete; net/clients/accounts.h sees to that. */
#ifndef ANNEAL_NET_USERS_USERS_H
#define ANNEAL_NET_USERS_USERS_H

#include <pthread.h>

#include "net/users/user.h"

#define USER_DEFAULT "default"

/* A token bucket that holds the tokens of one second. It is one number, the time at which it will be full again (the generic cell rate
 * algorithm), so threads share it without a lock. Starts as {0}, which is full. `rate` is in tokens a second, and above 0. */

struct token_bucket {
    _Atomic int64_t full_ns;
};

/* Takes tokens even if the bucket is empty. The debt must be paid before token_bucket_wait_us returns 0 again. */
void token_bucket_charge(struct token_bucket *b, int64_t rate, uint64_t tokens, int64_t now_us);

struct account {
    struct user *_Atomic user; /* only for comparison: users_user returns a reference */
    atomic_bool is_deleted;    /* the user of a deleted account may do nothing */
    atomic_size_t references;
    struct bytes name;
    /* For the thread that changes users: see versions.h. */
    atomic_bool is_shared;
    uint64_t deaths, versions;
    /* Written often, so kept off the cache line that all commands read. */
    uint8_t gap[64];
    struct token_bucket requests, bytes;
    _Atomic int64_t connections;
};

struct users {
    pthread_mutex_t lock;
    struct account **accounts; /* in the order of their names */
    size_t count;
    struct account *fallback; /* "default", which is never deleted */
    struct buf summary;       /* empty after a change */
};

/* There is one user at first, who needs no password and may do everything. */
void users_init(struct users *u);
void users_fini(struct users *u);
struct user *users_first_default(void);

struct account *account_keep(struct account *a);
void account_drop(struct account *a); /* accepts NULL */

/* These return references, which the caller drops. */
struct account *users_find(struct users *u, struct bytes name); /* NULL: there is none */
struct user *users_user(struct users *u, const struct account *a);
struct account **users_list(struct users *u, size_t *count);
void users_free_list(struct account **list, size_t count);
/* Appends some names, a zero byte, and a hash of all names, rules and passwords. */
void users_put_summary(struct users *u, struct buf *out);

/* Gives an account its user, and makes the account if it is new. Takes the reference to `user`. Returns a reference to the account. */
struct account *users_set(struct users *u, struct bytes name, struct user *user);
void users_delete(struct users *u, struct account *a);

/* Charges a request of `bytes` and returns 0, or returns the microseconds to wait and sets *limit to the cause. */
int64_t account_admit(struct account *a, const struct user *user, uint64_t bytes, int64_t now_us, enum user_limit *limit);

#endif
