/* The scripts and libraries that all nodes know. They are the fields of a hash, node->code, which is replicated and stored like the data of
 * clients. Its name begins as those of settings do (lattice/values/database.h), so clients do not see it.
 *
 * These functions lock the shard of this key, unless the call is part of a transaction, which has locked all shards. */
#ifndef ANNEAL_NET_COMMANDS_CODE_H
#define ANNEAL_NET_COMMANDS_CODE_H

#include "net/engine/command.h"

/* The first letter of a field. */
enum code_kind {
    CODE_SCRIPT = 's',  /* s + SHA1: the text of a script that came with SCRIPT LOAD */
    CODE_LIBRARY = 'l', /* l + name: the text of a library */
    CODE_FLUSHES = 'f', /* f: how often SCRIPT FLUSH was called */
};

/* Appends the text to `out`. False: there is none. `out` may be NULL. */
bool code_get(struct call *call, enum code_kind kind, struct bytes name, struct buf *out);
void code_set(struct call *call, enum code_kind kind, struct bytes name, struct bytes text);
/* Removes all texts of a kind, or the one with this name. False: there was none. */
bool code_remove(struct call *call, enum code_kind kind, const struct bytes *name);
/* Counts a SCRIPT FLUSH. */
void code_count_flush(struct call *call);
/* Calls `visit` for all texts of a kind, in no order, with the shard locked. */
void code_each(struct call *call, enum code_kind kind, void (*visit)(void *arg, struct bytes name, struct bytes text), void *arg);

/* Sends changes of what the whole cluster shares to the other groups (groups/global_state.h), and frees them. */
void call_tell_groups(const struct call *call, struct buf *news);

/* FLUSHALL of this shard, which is locked: scripts and libraries stay. */
void code_flush_shard(struct call *call, uint32_t index);

#endif
