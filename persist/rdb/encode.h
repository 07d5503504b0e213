/* Primitives of Redis's RDB and DUMP format: lengths, strings, scores and the checksum. Any thread. */
#ifndef ANNEAL_PERSIST_RDB_ENCODE_H
#define ANNEAL_PERSIST_RDB_ENCODE_H

#include "core/bytes.h"

/* The versions of the format that are written, each named for the first release that reads it. */
enum { RDB_OF_REDIS_5_0 = 9, RDB_OF_REDIS_7_0 = 10, RDB_OF_REDIS_7_2 = 11, RDB_OF_REDIS_7_4 = 12, RDB_OF_VALKEY_9 = 80 };

/* The form of all types that Redis lacks. Only anneal reads it.
 *   value := kind count (name [value])*        the kind of the elements; they have values if the type has `read` (lattice/values/type.h) */
#define RDB_TYPE_ELEMENTS 200U

/* `crc` is the checksum of the bytes before these, or 0. */
uint64_t rdb_crc64(uint64_t crc, struct bytes text);

void rdb_put_length(struct buf *out, uint64_t length);
void rdb_put_text(struct buf *out, struct bytes text);
void rdb_put_score(struct buf *out, double score);
void rdb_put_little_endian(struct buf *out, uint64_t number, unsigned size);
/* Ends the dump that begins at the front of `out`, with its version and checksum. */
void rdb_end(struct buf *out, unsigned version);

/* An entry of a listpack is followed by its length, with seven bits in each byte. Redis 7.0 takes a byte more than it needs for 16383,
 * 2097151 and 268435455. */
static inline unsigned rdb_back_length_bytes(size_t len) {
    return len <= 127 ? 1 : len < 16383 ? 2 : len < 2097151 ? 3 : len < 268435455 ? 4 : 5;
}

#endif
