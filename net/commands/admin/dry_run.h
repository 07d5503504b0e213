/* A script cannot roll back. So it must not discover after a write that an undeclared key is unavailable.
 *
 * While its node lacks values, such a script has a **dry run** first. That begins at the first write, and changes only copies of the keys,
 * in a node of their own. It fetches each value that the script needs. If one does not come, the script is refused, and has written
 * nothing. Otherwise the script restarts, and its shards stay locked in between.
 *
 * A dry run ends early at a command that cannot run on copies, or whose keys are too large to copy. */
#ifndef ANNEAL_NET_COMMANDS_DRY_RUN_H
#define ANNEAL_NET_COMMANDS_DRY_RUN_H

#include "net/engine/command.h"

/* Starts as {0}. */
struct dry_run {
    struct sorted copied; /* hashes of keys */
    struct mem_account account;
    size_t bytes, commands;
    struct buf refusal; /* the error reply for the script; empty: the script may run */
};

bool dry_run_is_needed(const struct call *script);
bool dry_run_is_declared(const struct call *script, const struct call *command); /* true if KEYS lists all keys of the command */
/* Replaces gate_run_locked. *copies is created on first use, and the caller keeps it for other scripts. False: the dry run ends. */
bool dry_run_command(struct dry_run *run, struct node **copies, struct call *command) MUST_CHECK;
void dry_run_fini(struct dry_run *run, struct node *copies);

#endif
