/* Immutable, reference-counted bytes that threads may share. */
#ifndef ANNEAL_CORE_BLOB_H
#define ANNEAL_CORE_BLOB_H

#include "core/bytes.h"
#include "core/mem.h"

struct blob {
    atomic_uint references;
    struct buf bytes;
};

/* Takes ownership of *from. The caller has one reference. */
static inline struct blob *blob_take(struct buf *from) {
    struct blob *b = mem_alloc(sizeof *b);
    atomic_init(&b->references, 1);
    b->bytes = *from;
    *from = (struct buf){0};
    return b;
}

static inline struct blob *blob_copy(struct bytes bytes) {
    struct buf copy = {.data = mem_alloc(bytes.len + 1), .cap = bytes.len + 1};
    buf_put_bytes(&copy, bytes);
    return blob_take(&copy);
}

/* The functions below take NULL as an empty blob. */
static inline struct bytes blob_bytes(const struct blob *b) { return b ? buf_bytes(&b->bytes) : (struct bytes){0}; }

static inline struct blob *blob_keep(struct blob *b) {
    if (b) atomic_fetch_add(&b->references, 1);
    return b;
}

static inline void blob_drop(struct blob *b) {
    if (!b || atomic_fetch_sub(&b->references, 1) > 1) return;
    buf_fini(&b->bytes);
    mem_free(b);
}

#endif
