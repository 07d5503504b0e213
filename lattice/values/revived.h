/* The clock of a value that a node has rewritten because its key's TTL was extended (expiry/revival.h). */
#ifndef ANNEAL_LATTICE_VALUES_REVIVED_H
#define ANNEAL_LATTICE_VALUES_REVIVED_H

#include "lattice/values/type.h"

/* How a write changes a part of a string. If the string had expired only on the writer's node, its old bytes are joined with the new ones. */
enum string_change { CHANGE_NONE, CHANGE_APPEND, CHANGE_BITS, CHANGE_BYTES };

/* A revived collection element has both marks. So has SET with EX, so a revived string gets the last clock of its millisecond instead. */
static inline uint64_t revived_clock(uint64_t field_hash, uint64_t clock) {
    return clock_of(clock) | (field_hash == KIND_STRING ? MARK_TIMED | UINT16_MAX : MARK_FIRST | MARK_TIMED);
}
static inline bool is_revived(uint64_t field_hash, uint64_t clock) { return clock == revived_clock(field_hash, clock); }

#endif
