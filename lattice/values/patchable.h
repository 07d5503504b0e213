/* The bytes of a long string that is changed in place: by APPEND, SETRANGE, SETBIT, BITFIELD and PFADD.
 *
 *   head | bytes | spare room          a sibling points to the bytes
 *
 * The head has the sum of the hashes of all blocks, so a change hashes only the blocks that it touches. That sum is not the hash that other
 * values have. So the write says which one counts, by MARK_PATCHABLE (marks.h). Every sibling and every payload
 * with this mark points to such bytes.
 *
 * The bytes may have several holders, such as a message and the element that it was merged into. A change copies them then.
 *
 * Threads: all holders of the same bytes must use the same lock. */
#ifndef ANNEAL_LATTICE_VALUES_PATCHABLE_H
#define ANNEAL_LATTICE_VALUES_PATCHABLE_H

#include "core/bytes.h"
#include "core/mem.h"

#define PATCHABLE_BYTES_MIN 1024U /* a shorter string is copied, and stays in one allocation with its key */

struct patchable {
    uint64_t sum;
    int64_t shared_ms; /* when a write of this node last replaced one of another node; 0: not lately */
    uint32_t holders;
    bool is_refilled; /* the bytes were evicted and have come back, so the write-ahead log may lack them */
};

static inline struct patchable *patchable_head(const uint8_t *data) { return (struct patchable *)(uintptr_t)data - 1; }
/* The memory that a string of this length takes. The allocator rounds up anyway, so the spare room costs nothing. */
static inline size_t patchable_size(size_t len) { return mem_usable(sizeof(struct patchable) + len); }

struct bytes patchable_new(struct bytes from); /* a copy, with the caller as its holder */
/* Add and drop a reference; the last release frees the bytes. They are charged to `account`, which may be NULL. */
void patchable_hold(struct bytes text, struct mem_account *account);
void patchable_release(struct bytes text, struct mem_account *account);
/* Writes `part` at an offset. A string that is too short gets zeros first. The caller holds `text` without an account, and holds the result
 * in its place. */
struct bytes patchable_write(struct bytes text, size_t at, struct bytes part);
uint64_t patchable_sum(struct bytes text); /* hashes any bytes; not cached */

#endif
