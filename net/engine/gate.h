/* The gate that every command passes before its handler runs: from RESP, from memcached, from a transaction or from a script.
 *
 *     describe   the command's row says which keys the call uses, in which database, and what it needs of each (keys.h)
 *     admit      may this caller run this command now? Nothing is locked
 *     route      the call runs here, or is forwarded (net/routing/routing.h)
 *     prepare    makes the keys ready. Their shards are locked
 *
 * Each stage is a table of steps in gate.c. A step of `prepare` works from the description alone. It is built when the first step needs it,
 * so a node that uses no such feature pays one test for each step. */
#ifndef ANNEAL_NET_ENGINE_GATE_H
#define ANNEAL_NET_ENGINE_GATE_H

#include "net/clients/wait.h"
#include "net/engine/command.h"

/* call->command is NULL for an unknown command. A transaction's commands are admitted when queued, and again together at EXEC. */
enum verdict gate_admit(struct call *call) MUST_CHECK;
/* For a call that was admitted: locks its shards, prepares its keys, runs its handler, and unlocks. */
void gate_run(struct call *call);
/* Like gate_run, for a call whose shards a transaction or script has locked. The call cannot wait. */
void gate_run_locked(struct call *call);
/* EXEC and EVAL wait in advance for the values that their calls need, and are refused as a whole if any is missing. EXEC has locked the
 * shards of its calls, and EVAL has not. */
enum verdict gate_gather(struct call *waiter, const struct call *calls, size_t count) MUST_CHECK;
/* Starts the fetches of a request behind a parked one. Call it in request order while lookahead_is_wanted, with no locks. `c` may be
 * NULL. */
void gate_look_ahead(struct session *s, const struct command *c, const struct bytes *argv, size_t argc, uint64_t position);
/* True if writes are refused because the write-ahead log has failed. The error was appended. */
bool gate_disk_failed(struct call *call);
void gate_note_removal(struct removed_key *one);                /* for removal_counts.sign */
enum verdict gate_refuse(struct call *call, const char *error); /* replies with the error, and returns GATE_REFUSE */

#endif
