/* rename-command: the names by which clients and their scripts call commands.
 *
 * A call gets the command's original name as soon as it is looked up. So ACL rules, statistics, other nodes and the node's own callers
 * know only original names, and SLOWLOG and MONITOR show no secret one. A forwarded script takes the renames of its client's node along.
 * Renames never change after the start. A session may be NULL below, and has no renames then. */
#ifndef ANNEAL_NET_ENGINE_RENAMES_H
#define ANNEAL_NET_ENGINE_RENAMES_H

#include "core/config.h"
#include "net/engine/command.h"

struct renames;

/* *out stays NULL if no command is renamed. Returns false if a line is wrong, explained in *error. */
bool renames_read(const struct config *config, struct renames **out, struct buf *error) MUST_CHECK;
void renames_free(struct renames *r); /* accepts NULL */
bool renames_concern(const struct renames *r, const struct command *c);
/* For tools: the name to send for a command. `r` may be NULL. */
struct bytes renames_to_send(const struct renames *r, struct bytes original);

/* The renames that apply to a session, for a forwarded request: (original name)*, packed. The name of a disabled command is empty. */
struct bytes renames_packed(const struct session *s);
struct bytes renames_of_host(const struct host *h);
/* The renames for a leaf's client. A command that this node has renamed is disabled, unless the leaf gives it the same name. */
void renames_combine(const struct host *h, struct bytes of_leaf, struct buf *out);
/* Like command_find and command_named, with the session's renames. */
const struct command *renames_find(const struct session *s, const struct bytes *argv, size_t argc);
const struct command *renames_named(const struct session *s, struct bytes name);
/* Like renames_find, for a call that will run. It overwrites a new name in argv[0] with the original one. */
const struct command *renames_resolve(const struct session *s, const struct bytes *argv, size_t argc);
/* For imports: only overwrites argv[0]. Original names stay valid, since Redis replicates the commands that it rewrites by those. */
void renames_undo(const struct host *h, const struct bytes *argv);
bool renames_disable(const struct session *s, const struct command *c);
/* memcached's commands cannot be renamed, so they are disabled if their Redis counterpart is renamed or disabled. Call it only if the host
 * has renames. */
bool renames_forbid_unnamed(const struct call *call);

#endif
