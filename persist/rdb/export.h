/* Writes the keys and libraries of a node as a file that Redis loads, a part at a time. Sans-I/O.
 *
 *   file := "REDIS" version | (0xfa name text)* | (0xf5 library)* | key* | 0xff | checksum
 *   key  := [0xfe database] [0xfc expiry] type name value
 *
 * The version comes first and depends on the data, so a first pass without `out` determines it.
 *
 * The keys of a shard go in the order of their hashes. So the shard may be unlocked and changed between two calls: a key that exists all
 * the time is written, and none is written twice, which Redis would not load.
 *
 * Threads: hold the lock of the shard that is passed. */
#ifndef ANNEAL_PERSIST_RDB_EXPORT_H
#define ANNEAL_PERSIST_RDB_EXPORT_H

#include "persist/rdb/value.h"

#define RDB_EXPORT_BYTES (128U << 10) /* rdb_export_keys returns at this size of `out`, after finishing its key */

/* The caller sets the fields up to more_bytes, and zeroes the rest. */
struct rdb_export {
    const struct replicas *replicas;
    struct database_order order;
    bool for_valkey; /* see rdb_form_for_valkey */
    bool for_anneal; /* the file may have types that Redis lacks */
    int64_t now_ms;  /* keys that have expired then are left out */
    /* True for a merged key that a decided key in the same file hides. May be NULL. */
    bool (*skips)(const void *arg, unsigned database, struct bytes name);
    const void *arg;
    /* If set, it gets the keys, and appends them to `out` in a format of its own. False: it does not know the key's type. */
    bool (*takes)(void *taker, const struct rdb_key *key);
    void *taker;
    size_t more_bytes; /* bytes that `out` may take beyond RDB_EXPORT_BYTES */
    unsigned version;  /* the RDB version that the data need */
    uint32_t cursor;   /* the position in the current shard, as for shard_key_scan */
    uint32_t until;    /* if not 0, the cursor stops at this tag */
    uint64_t passed;   /* the caller may set it: evicted keys of the present shard with a lower hash are left out */
    unsigned database; /* the file's currently selected database */
    uint64_t keys, crc;
};

enum rdb_progress {
    RDB_GOES_ON,
    RDB_SHARD_DONE,   /* the next call begins another shard */
    RDB_EVICTED,      /* the next key is evicted (rdb_export_evicted), and is not skipped */
    RDB_UNKNOWN_TYPE, /* this release does not know the next key's type, or the reader lacks it */
};

void rdb_export_begin(struct rdb_export *e, struct buf *out); /* call it after the first pass */
/* Exports the libraries, if they are in this shard. */
void rdb_export_libraries(struct rdb_export *e, struct shard *shard, struct buf *out);
/* Exports the shard's next keys, for about a millisecond. */
enum rdb_progress rdb_export_keys(struct rdb_export *e, struct shard *shard, struct buf *out) MUST_CHECK;
/* Stores the hashes of the next evicted keys, and returns how many. */
size_t rdb_export_evicted(const struct rdb_export *e, const struct shard *shard, uint64_t *out, size_t most);
/* The next two functions export only the keys in `ranges` (lattice/values/key_ranges.h), which begin with those of this shard. Empty: all
 * keys. */
enum rdb_progress rdb_export_keys_in(struct rdb_export *e, struct shard *shard, struct bytes ranges, uint32_t shards,
                                     struct buf *out) MUST_CHECK;
size_t rdb_export_evicted_in(const struct rdb_export *e, const struct shard *shard, struct bytes ranges, uint32_t shards, uint64_t *out,
                             size_t most);
/* For data outside the shards. */
struct rdb_name {
    unsigned database; /* as clients select it */
    struct bytes name;
    int64_t expiry;
};
struct rdb_name rdb_export_name(const struct rdb_export *e, const struct key *key);
void rdb_export_value(struct rdb_export *e, struct rdb_name key, struct bytes type_and_value, struct buf *out);
void rdb_export_library(struct rdb_export *e, struct bytes code, struct buf *out);
void rdb_export_string(struct rdb_export *e, struct rdb_name key, struct bytes value, struct buf *out);
/* False: the dump is too short. */
bool rdb_export_dump(struct rdb_export *e, struct rdb_name key, struct bytes dump, struct buf *out) MUST_CHECK;
/* Appends the keys of another export, written without header and footer. They must come last. */
void rdb_export_keys_of(struct rdb_export *e, unsigned version, uint64_t count, struct bytes keys, struct buf *out);
void rdb_export_end(struct rdb_export *e, struct buf *out);

#endif
