/* HyperLogLogs, in the format of Redis: a string that estimates how many different members were added to it.
 *
 * A hash sends each member to one of 16384 registers, and gives it a rank, 1 to 51. High ranks are rare. A register keeps the greatest rank
 * that it has seen, so two HyperLogLogs are merged by the maximum of each register. That is idempotent, commutative and associative.
 *
 *   string := header (16 bytes) | registers
 *   header := "HYLL" | 0 dense, 1 sparse | 0 0 0 | the last count (8 bytes, little-endian; its highest bit says that it is out of date)
 *   dense  := 6 bits for each register, the lowest bits first: 12,304 bytes in all
 *   sparse := run+            00nnnnnn  n + 1 registers are 0          01nnnnnn nnnnnnnn  the same, for up to 16384
 *                             1rrrrrnn  n + 1 registers are r + 1
 *
 * A string becomes dense when a rank exceeds 32, or when it would grow beyond 3,000 bytes. A change leaves the same bytes as in Redis.
 * These functions take any bytes. Nothing here keeps state. */
#ifndef ANNEAL_LATTICE_HLL_H
#define ANNEAL_LATTICE_HLL_H

#include "core/bytes.h"

#define HLL_REGISTERS 16384u
#define HLL_RANK_MAX 63u
#define HLL_HEADER_BYTES 16u
#define HLL_DENSE_BYTES (HLL_HEADER_BYTES + HLL_REGISTERS * 6 / 8)
#define HLL_SPARSE_BYTES_MAX 3000u

/* One byte for each register. */
struct hll_registers {
    uint8_t rank[HLL_REGISTERS];
};

/* True if the string has the header of a HyperLogLog. Its registers may still be corrupted. */
bool hll_is(struct bytes text);
static inline bool hll_is_dense(struct bytes text) { return text.data[4] == 0; }
/* Raises each register to that of `text`. False: `text` is corrupted, and nothing was raised. hll_is(text) must be true. */
bool hll_join(struct hll_registers *into, struct bytes text);
/* How many registers have each rank. */
struct hll_ranks {
    uint32_t with[HLL_RANK_MAX + 1];
};
void hll_count_ranks(const struct hll_registers *registers, struct hll_ranks *out);
bool hll_count_sparse(struct bytes text, struct hll_ranks *out); /* false: `text` is corrupted */
/* Writes a HyperLogLog with these registers, dense if it must be, and returns it. Equal registers give equal bytes. */
struct bytes hll_write(const struct hll_registers *from, bool dense, uint8_t out[HLL_DENSE_BYTES]);

/* One register in a string. */
struct hll_place {
    unsigned index, rank;
    size_t at, before; /* sparse: the run that has the register, and the one before it */
    unsigned first;    /* sparse: the first register of that run */
};
/* False: the string is corrupted. */
bool hll_find(struct bytes text, unsigned index, struct hll_place *out);
/* Sets the register to a higher rank. `text` is the string that hll_find has read, or a copy. False: it is corrupted. */
bool hll_raise(struct buf *text, const struct hll_place *place, unsigned rank);
/* The same as patches, for a dense string. The first call returns the offset of the bytes that have the register, and puts the new ones into
 * `out`. The second one returns the offset of the byte that says that the last count is out of date, or 0 if it says so already. */
#define HLL_GROUP_BYTES 3u
size_t hll_raised_group(struct bytes text, const struct hll_place *place, unsigned rank, uint8_t out[HLL_GROUP_BYTES]);
size_t hll_outdated_byte(struct bytes text, uint8_t *out);

#endif
