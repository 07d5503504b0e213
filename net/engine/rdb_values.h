/* Turns the value of a key into a dump (rdb.h), and writes a dump to a key. Hold the key's shard. */
#ifndef ANNEAL_NET_ENGINE_RDB_VALUES_H
#define ANNEAL_NET_ENGINE_RDB_VALUES_H

#include "net/engine/command.h"
#include "persist/rdb/rdb.h"
#include "persist/rdb/value.h"

/* Redis 7.0 cannot read streams that include their consumers' active times. */
enum dump_reader { DUMP_FOR_REDIS, DUMP_FOR_NODES };
/* `out` must be empty. Returns false if this release does not know the type. */
bool dump_value(const struct rdb_key *key, enum dump_reader reader, struct buf *out) MUST_CHECK;
/* False: an error was appended. Else the caller frees the value, and passes *work to reply_limit_release. */
bool restore_read(struct call *call, struct bytes dump, struct rdb_value *value, size_t *work) MUST_CHECK;
/* Replaces place->key. If the expiry has passed, the key is only removed. */
void restore_value(struct call *call, struct place *place, const struct rdb_value *value, int64_t at_ms);
void restore_element(const struct call *call, const struct place *to, enum key_type type, const struct rdb_element *e);
/* Writes only the consumer groups, to a stream that has none. */
void restore_groups(const struct call *call, const struct place *to, const struct rdb_value *value);

#endif
