/* Writes the value of a key as Redis does in files and dumps, in the plain forms: strings, and elements one after the other.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_PERSIST_RDB_VALUE_H
#define ANNEAL_PERSIST_RDB_VALUE_H

#include "lattice/shard.h"
#include "lattice/values/group.h"
#include "persist/rdb/encode.h"

/* A key that is visible at now_ms. */
struct rdb_key {
    const struct shard *shard;
    const struct key *key;
    const struct replicas *replicas;
    int64_t now_ms;
};

struct rdb_form {
    uint8_t type;    /* the byte in front of the value */
    uint8_t version; /* the oldest RDB version with this type */
};

/* False: this release does not know the key's type. */
bool rdb_form_of(const struct rdb_key *k, struct rdb_form *out) MUST_CHECK;
/* Valkey has a type of its own for hashes whose fields expire, and does not read that of Redis. */
void rdb_form_for_valkey(struct rdb_form *form);
void rdb_form_with_active_times(struct rdb_form *form); /* adds the active times of a stream's consumers, as in Redis 7.2 */
void rdb_put_value(struct buf *out, const struct rdb_key *k, const struct rdb_form *form);

/* The two parts of a stream's value. rdb_stream.c, which reads them, has their grammar. */
void rdb_put_entries(struct buf *out, const struct rdb_key *k);
void rdb_put_groups(struct buf *out, const struct rdb_key *k, bool with_active_times);
/* The position of a consumer group as one id, without dots. It needs no fini. */
struct group_position rdb_group_position(const struct rdb_key *k, uint64_t group);

#endif
