/* Texts that are too long to be in memory as a whole. They are kept compressed (compress.h), and written and read in parts. */
#ifndef ANNEAL_CORE_LONG_TEXT_H
#define ANNEAL_CORE_LONG_TEXT_H

#include "core/bytes.h"

/* A series of Zstandard frames, which compress_undo reads as one text. Starts as {0}. */
struct packed_text {
    struct buf frames;
    uint64_t plain_bytes;
};
void packed_text_add(struct packed_text *t, struct bytes plain);
void packed_text_pad(struct packed_text *t, size_t bytes); /* lengthens `frames` by at least so many bytes, which readers skip */
void packed_text_fini(struct packed_text *t);

/* Reads a text from its beginning. For one that is in memory, set only `ready`. */
struct text_reader {
    struct bytes ready;  /* the next bytes */
    struct bytes frames; /* those after them, compressed */
    uint64_t packed_left;
    struct buf window, kept; /* are freed with the reader, so `ready` and `frames` may point into them */
    void *context;
};
static inline uint64_t text_left(const struct text_reader *r) { return r->ready.len + r->packed_left; }
/* Returns the next `len` bytes, or fewer if the text ends or is damaged. They are valid until the next call. */
struct bytes text_peek(struct text_reader *r, size_t len);
void text_skip(struct text_reader *r, size_t len); /* of the bytes that text_peek has returned */
void text_reader_fini(struct text_reader *r);

#endif
