/* The rights of a user, and the rules of ACL SETUSER that give them (https://redis.io/docs/management/security/acl).
 *
 * A user that other threads can see never changes. A change is made on a copy, which then takes its place (users.h). */
#ifndef ANNEAL_NET_USERS_USER_H
#define ANNEAL_NET_USERS_USER_H

#include <stdatomic.h>

#include "net/users/rights.h"

#define USER_HASH_BYTES 32 /* SHA-256 */

/* The parts that change and merge independently. Their numbers are stored (versions.h). */
enum user_part { USER_FLAGS, USER_PASSWORDS, USER_RIGHTS, USER_LIMITS, USER_PARTS };
#define USER_ALL_PARTS ((1U << USER_PARTS) - 1)

enum user_limit { LIMIT_REQUESTS, LIMIT_BYTES, LIMIT_CONNECTIONS, LIMITS };
extern const char *const user_limit_names[LIMITS];

struct user {
    atomic_size_t references;
    bool enabled, nopass;
    enum { SANITIZE_UNSAID, SANITIZE, SANITIZE_SKIP } sanitize; /* only shown: RESTORE always checks its payload */
    struct buf hashes;                                          /* password hashes */
    struct rights root;
    size_t selector_count;
    struct rights *selectors;
    int64_t limits[LIMITS]; /* 0: none */
};

/* `all_channels`: acl-pubsub-default says that new users and selectors may use all channels. */
struct user_rules {
    const struct bytes *words;
    size_t count;
    bool all_channels, lenient; /* lenient: see rights_apply */
};

struct user *user_new(bool all_channels); /* disabled, and may do nothing */
struct user *user_copy(const struct user *u);
struct user *user_keep(struct user *u);
void user_drop(struct user *u); /* accepts NULL */

/* Returns false at the first wrong rule, and explains it in *error; *u must then be dropped. *parts gets a bit for each part that a rule is
 * about, even if it changes nothing. */
bool user_apply(struct user *u, const struct user_rules *rules, unsigned *parts, struct buf *error);
/* Like user_apply, for rules that are separated by spaces. The other fields of `how` count. */
bool user_apply_text(struct user *u, struct bytes text, struct user_rules how, struct buf *error);
/* Appends the rules that make some parts of *u from a new user. Each has a space before it. */
void user_put(const struct user *u, unsigned parts, struct buf *out);
bool user_is_same(const struct user *a, const struct user *b, unsigned parts);
void user_take_part(struct user *to, const struct user *from, enum user_part part);
/* Removes from one part of *u the rights that `other` lacks. */
void user_intersect(struct user *u, const struct user *other, enum user_part part);

/* The timing reveals nothing about the passwords. `u` may be NULL. */
bool user_accepts(const struct user *u, struct bytes password);
static inline bool user_is_open(const struct user *u) { return u->enabled && u->nopass; }
/* The root comes first, then the selectors. */
static inline const struct rights *user_rights(const struct user *u, size_t i) { return i ? &u->selectors[i - 1] : &u->root; }
static inline bool user_has_rates(const struct user *u) { return u->limits[LIMIT_REQUESTS] || u->limits[LIMIT_BYTES]; }
/* True if one selector allows the command, and `need` on the key in all databases. `key` may be NULL. */
bool user_may(const struct user *u, const char *command, const struct bytes *key, unsigned need);
bool user_may_in(const struct user *u, const char *command, unsigned database, struct bytes key, unsigned need);
bool user_may_all_keys(const struct user *u, const char *command, unsigned need);
bool user_may_listen(const struct user *u, struct bytes channel, bool is_pattern);

#endif
