/* The log of one shard: which write changed which element, oldest first. It has names (as hashes), not values. Deltas are
 * made from it.
 *
 *   record := head | [replica counter] | key hash | [field hash] | [count, removed dots] | [length, name] | [patch or reason]
 *   head   := kind, if that fits into 3 bits | 8 if the dot follows that of the record before | 16 if it removed dots | 32 for a later kind
 *             | 64 if it has a name | 128 if it has a patch or a reason
 *
 * Records are packed into chunks of 1 KiB, so a SET takes 9 bytes. Each chunk begins with a complete dot, so that it can be
 * read without the one before. Old records are freed chunk by chunk.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_RECORDS_H
#define ANNEAL_LATTICE_RECORDS_H

#include <stddef.h>

#include "core/bytes.h"
#include "lattice/values/dot.h"
#include "lattice/values/type.h"

/* The writes that a FLUSHALL had seen, and removes on all nodes. */
struct flush {
    struct context seen;
};

/* A write that has changed only these bytes of an earlier own write (patches.h). */
struct record_patch {
    uint64_t base : 63, base_is_patchable : 1;
    uint32_t at, len;
};

/* Why a whole key was removed (remainders.h). CAUSE_BASE is only in answers, whose record then names a live write of the key. */
enum record_cause { CAUSE_NONE, CAUSE_EVICTED_TIMED /* the key had an expiry */, CAUSE_EVICTED, CAUSE_BASE };
#define CAUSE_SHIFT 3u /* an answer has the cause above a record's KIND_KEY, and above its scope */

struct record {
    struct dot dot;
    uint64_t key_hash, field_hash;
    struct bytes name; /* of an element of a list or stream, if it is short (runs.h); else empty */
    struct flush *flush;   /* FLUSHALL only */
    const void *removed;   /* the dots of other replicas that the write removed, unaligned; own records only */
    uint32_t removed_count;
    uint8_t cause;         /* KIND_KEY only: an enum record_cause */
    bool is_del;           /* KIND_KEY only: a command has deleted a visible key */
    const void *patch;     /* a struct record_patch, unaligned; own records only. NULL: the write has replaced all */
};
struct dot record_removed(const struct record *record, uint32_t at);

/* The log and answers have `cause` and `is_del` as one number. A DEL has no cause. */
#define REASON_DEL (CAUSE_BASE + 1u)
static inline unsigned record_reason(const struct record *record) { return record->is_del ? REASON_DEL : record->cause; }
static inline void record_set_reason(struct record *record, uint64_t reason) {
    record->is_del = reason == REASON_DEL;
    record->cause = record->is_del ? CAUSE_NONE : (uint8_t)reason;
}

struct chunk;
/* A position in the log. It is valid until the log changes. */
struct records_at {
    const struct chunk *chunk;
    size_t at;
    struct dot before;
};
#define RECORDS_MARKS 4u /* how many positions of readers of own records are remembered: the peers', the disk log's, the store's */
struct records {
    struct chunk *oldest;
    size_t oldest_at; /* offset of the oldest record in its chunk ... */
    struct dot before; /* ... and the dot of the record before it */
    struct records_mark {
        uint64_t own; /* own records up to this counter are before `place`, later ones behind it */
        struct records_at place; /* if its chunk is NULL, this mark is free */
    } marks[RECORDS_MARKS];
    uint32_t next_mark;
    struct chunk *newest;
    const void *end;  /* of the newest record, only for prefetching */
    struct dot last;  /* dot of the newest record */
    uint64_t bytes;   /* memory of the records, and of what FLUSHALLs had seen */
    size_t count, flushes; /* records, and FLUSHALLs among them */
};

/* Empties the log without reading its records. Returns false, and does nothing, if it is empty or has a FLUSHALL, whose memory its owner frees. */
bool records_drop_all(struct records *r);
/* Appends a record. It copies `removed`, and takes over `flush`, which must not change any more. Initialise `struct
 * records` with {0}. */
void records_add(struct records *r, const struct record *record, uint32_t self);
/* The same for an own write that has only a dot, a key and a kind without fields. */
void records_add_bare(struct records *r, struct dot dot, uint64_t key_hash, enum kind kind);
/* Removes the oldest record and returns it without `removed`. The caller frees its `flush`. False if there is none. */
bool records_pop(struct records *r, struct record *out);
bool records_peek(const struct records *r, struct dot *out);
/* The greatest dot of the oldest chunk, if that can be removed without reading it: all its records are of one replica. Else {0}. */
struct dot records_peek_chunk(const struct records *r);
void records_drop_chunk(struct records *r);

struct records_at records_first(const struct records *r);
/* A position from which records_next finds all own records after `after`. A few earlier ones may come first. */
struct records_at records_own_beyond(const struct records *r, uint64_t after);
bool records_next(struct records_at *at, struct record *out); /* out->removed points into the log */
/* Remembers the end of the log for a reader that has read everything, up to the own write `own`. It will ask for the
 * records after it. */
void records_mark(struct records *r, uint64_t own);

#endif
