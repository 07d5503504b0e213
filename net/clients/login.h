/* The user that a client is logged in as. Only the client's thread calls these functions. */
#ifndef ANNEAL_NET_CLIENTS_LOGIN_H
#define ANNEAL_NET_CLIENTS_LOGIN_H

#include "net/users/users.h"

struct host;
struct session;

struct login {
    /* The client is logged in, may do everything and has no limits, so the gate skips its checks. A change of the user clears it. */
    atomic_bool is_free;
    bool has_all, has_rates; /* has_all: `user` has all rights and no limits; has_rates: it has rate limits */
    struct user *user;       /* as of the last login_look */
    size_t unbilled;         /* bytes of LIMIT errors, which are not charged to a client that retries */
    /* The host's lock guards changes of the next two fields. */
    struct account *account; /* the default account while the client is not logged in */
    bool is_counted;         /* the client counts as a connection of the account */
};

void login_init(struct session *s);
void login_copy(struct session *to, const struct session *from); /* for a session that is in no list */
void login_fini(struct session *s);

/* These return false, and change nothing, if the user is at its connection limit. */
bool login_as(struct session *s, struct account *account);
bool login_if_open(struct session *s); /* logs in as the default user, if that needs no password */
void login_out(struct session *s);
void login_borrow(struct session *s, struct account *account); /* for a remote session, which does not count as a connection */

void login_look(struct session *s); /* refreshes `user`; call it if !login_is_current, or if is_free may be set again */
static inline bool login_is_current(const struct login *l) {
    return l->user == atomic_load_explicit(&l->account->user, memory_order_relaxed);
}
static inline bool login_is_free(const struct login *l) { return atomic_load_explicit(&l->is_free, memory_order_relaxed); }
const struct user *login_user(struct session *s);
void login_charge_replies(struct session *s, size_t bytes); /* call it if has_rates */

/* A login attempt with a password, over any protocol and on any thread. */
struct attempt {
    const char *peer, *context; /* context: see struct denial */
    struct bytes name, password;
    bool any_name;       /* an unknown name means the default user */
    bool needs_password; /* a user with nopass is refused */
    struct bytes client; /* for ACL LOG */
};
/* Returns a reference to the account, or NULL if name or password are wrong. */
struct account *login_verify(struct host *h, const struct attempt *attempt);
struct account *login_open_default(struct host *h); /* NULL if the default user needs a password */
/* Counts and logs the result, and returns how many microseconds the client must wait for it (guesses.h). */
int64_t login_note(struct host *h, const struct attempt *attempt, bool is_right);

#endif
