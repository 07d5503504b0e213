/* Arguments that may hold passwords. SLOWLOG and MONITOR show "(redacted)" for them.
 *
 * A command's row names one of the rules below as `is_secret`. A rule also sees calls whose syntax is wrong. */
#ifndef ANNEAL_NET_ENGINE_SECRETS_H
#define ANNEAL_NET_ENGINE_SECRETS_H

#include "net/engine/command.h"

bool secret_arguments(const struct call *call, size_t i);    /* hides all arguments: AUTH, ACL SETUSER */
bool secret_login(const struct call *call, size_t i);        /* AUTH username password */
bool secret_remote_login(const struct call *call, size_t i); /* AUTH password, and AUTH2 username password */
bool secret_options(const struct call *call, size_t i);      /* shows only option names, and values of public settable options */
bool secret_inner_command(const struct call *call,
                          size_t i); /* the arguments of a command that is only described, if it may have secrets */

#define SECRET_REDACTED "(redacted)"
/* argv[i], or SECRET_REDACTED. */
struct bytes secret_hidden(const struct call *call, size_t i);
/* True if any argument is hidden. An unknown command counts, since it may be a mistyped or renamed AUTH. */
bool secret_is_in(const struct call *call);

#endif
