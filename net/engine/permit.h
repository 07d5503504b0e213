/* The gate's step for users: is the client logged in, may its user make this call, and is it within its limits? */
#ifndef ANNEAL_NET_ENGINE_PERMIT_H
#define ANNEAL_NET_ENGINE_PERMIT_H

#include "net/clients/accounts.h"
#include "net/engine/gate.h"

struct permit {
    enum denied denied;
    size_t at; /* the argument with the key or the channel */
};

/* Checks the user's rights for a call of valid arity. Needs no lock, and has no side effects. */
struct permit permit_check(const struct user *user, const struct call *call);
/* These check all users of the session: see routing_second_user. */
struct permit permit_check_session(const struct call *call);
bool permit_key(struct session *s, const char *command, struct bytes key, unsigned need); /* in the selected database */

/* For clients without login.is_free (login.h). */
enum verdict permit_admit(struct call *call, unsigned flags) MUST_CHECK;
/* EXEC checks each command again, since the user may have changed after it was queued. */
enum verdict permit_queued(struct call *call) MUST_CHECK;
/* True if the caller may read every key with this command, as the patterns of SORT need it. */
bool permit_reads_all(const struct call *call);

/* For commands like AUTH. LOG_IN_LATER: the call is parked, or its error was appended. */
#define LOGIN_WRONG "WRONGPASS invalid username-password pair or user is disabled."
/* A leaf recognises this text, and does not conclude that its user was deleted. */
#define LOGIN_WRONG_WHILE_LOADING LOGIN_WRONG " This node is still loading its users."
enum log_in { LOG_IN_DONE, LOG_IN_WRONG, LOG_IN_LATER };
struct attempt;
enum log_in call_log_in(struct call *call, struct attempt *attempt) MUST_CHECK;
void reply_too_many_connections(struct call *call, const struct account *account);

/* Appends a line of CLIENT LIST. For the session of another thread, the host's lock must be held. */
void client_line(const struct session *s, int64_t now_us, struct buf *out);
void permit_log(struct session *s, enum denied reason, bool in_script, bool in_multi, struct bytes object); /* adds to ACL LOG */

#endif
