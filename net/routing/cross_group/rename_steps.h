/* The requests that make up a RENAME or COPY across groups (cross_rename.h). They are commands without a name, so only nodes can send them.
 * The client's node has checked the user's rights.
 *
 *   READ    key database flags patience-ms           reserves the source; replies with records (key_transfer.h) and a byte: 1 if more follow
 *   WRITE   key database flags patience-ms records   reserves the target; writes it once it has all records (key_transfer.h)
 *   AWAIT   1 timeout-ms                             WAIT, unless no peer is up
 *   DELETE  key database flags patience-ms           deletes and releases the source
 *   UNDO    key database flags patience-ms           deletes and releases the target
 *   RELEASE pause-ms                                 releases both keys, and replies after the pause
 *
 * `database` is the stored one. A reservation (lattice/replication/reserved.h) belongs to the remote session, and ends with it at the latest.
 * A slot migration waits for it. A step is never forwarded again, and waits at most patience-ms to reserve its key; 0: no limit. */
#ifndef ANNEAL_NET_ROUTING_CROSS_GROUP_RENAME_STEPS_H
#define ANNEAL_NET_ROUTING_CROSS_GROUP_RENAME_STEPS_H

#include "net/engine/command.h"

enum rename_step { STEP_READ, STEP_WRITE, STEP_AWAIT, STEP_DELETE, STEP_UNDO, STEP_RELEASE, RENAME_STEPS };
enum step_flag {
    STEP_FIRST = 1,    /* the first READ or WRITE of the key */
    STEP_MOVES = 2,    /* RENAME rather than COPY */
    STEP_REPLACES = 4, /* WRITE: the target may exist */
    STEP_YIELDS = 8,   /* DELETE: if a peer has written the key meanwhile, apply that write and reply STEP_AGAIN. WRITE: apply it first */
};
/* The integer replies. STEP_AGAIN: the key is busy, has changed, is in another group, or has lost its reservation; or the
 * node waits for its temporary write-ahead log. */
enum step_result { STEP_DONE, STEP_MISSING, STEP_EXISTS, STEP_REVOKED, STEP_AGAIN, STEP_REPLACED /* done, over an old value */ };

extern const struct command_table rename_step_commands;
static inline const struct command *rename_step_command(enum rename_step step) { return command_unnamed(&rename_step_commands, step); }
void rename_step_run(struct call *call); /* in place of gate_run */
void rename_steps_end_session(struct session *s);

#endif
