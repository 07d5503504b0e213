/* Values as DUMP returns them and RESTORE takes them, for moving keys between groups. The key's shard is locked. */
#ifndef ANNEAL_NET_COMMANDS_DUMP_H
#define ANNEAL_NET_COMMANDS_DUMP_H

#include "net/commands/engine/command.h"
#include "persist/rdb/value.h"

struct rdb_value;
bool dump_value(const struct rdb_key *key, struct buf *out) MUST_CHECK; /* `out` is empty. False: this release does not know the type */
/* False: an error was appended. Else the caller frees the value, and passes *work to fitting_give. */
bool restore_read(struct call *call, struct bytes dump, struct rdb_value *value, size_t *work) MUST_CHECK;
/* Replaces place->key. If its time is over already, the key is only removed. */
void restore_value(struct call *call, struct place *place, const struct rdb_value *value, int64_t at_ms);

#endif
