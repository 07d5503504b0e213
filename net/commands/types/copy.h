/* Copies a key within one node, for RENAME, MOVE and COPY.
 *
 * This is a key transfer (net/routing/transfer/key_transfer.h) without a dump: the elements go straight from key to key, and those of a large
 * collection in slices (lattice/cache/filling.h). */
#ifndef ANNEAL_NET_COMMANDS_COPY_H
#define ANNEAL_NET_COMMANDS_COPY_H

#include "net/engine/command.h"

/* Replaces `to`, and with `moves` deletes `from`. False: an error is replied, or the call is parked. */
bool copy_key(struct call *call, struct place *from, struct place *to, bool moves) MUST_CHECK;
/* Resumes a copy that copy_key has parked; a handler calls this first. Returns false if there is none. Otherwise *done is copy_key's
 * result. */
bool copy_goes_on(struct call *call, bool moves, bool *done) MUST_CHECK;

#endif
