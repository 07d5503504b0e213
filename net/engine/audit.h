/* Logs the commands that change much, with their time, user and address. A row opts in by `audit`, which gives the arguments as the log
 * file may show them: secret_hidden, or one of the functions below. */
#ifndef ANNEAL_NET_ENGINE_AUDIT_H
#define ANNEAL_NET_ENGINE_AUDIT_H

#include "net/engine/secrets.h"

struct bytes audit_user_rules(const struct call *call, size_t i); /* hides passwords and their hashes */
struct bytes audit_key_pattern(const struct call *call,
                               size_t i); /* hides a first argument without a final *, which may be a session's id */

/* command.c puts this function in place of the row's handler, so that other commands pay nothing. It logs a call when that has replied or
 * first waits, unless the reply is an error. */
void audit_run(struct call *call);
void audit_note(const struct call *call, const char *remark);

#endif
