/* Streams. An entry is an element whose name is its id, so entries are sorted by id, and those of all nodes merge. One more element, which
 * has no name and so comes first, holds the **state**: what the entries themselves do not tell. It is written when entries are removed, so
 * that ids are not used again and an empty stream goes on to exist.
 *
 *   id     := milliseconds (8) | number (8)             big-endian, so that byte order is the order of ids
 *   entry  := count | (length | text)*                  fields and values in turns; count and lengths are varints
 *   state  := 0 | last id | greatest removed id | how many entries were removed (8)
 *
 * The last id of a stream is that of its state or of its last entry, whichever is greater. Each part of the state only grows, unless a
 * client sets it (XSETID), so the greatest of concurrent ones is right. If two nodes remove entries at the same time, only those of one of
 * them are counted.
 *
 * The functions take any bytes, since a peer may have sent them. */
#ifndef ANNEAL_LATTICE_STREAM_H
#define ANNEAL_LATTICE_STREAM_H

#include "core/bytes.h"

#define STREAM_ID_BYTES 16u
#define STREAM_STATE_BYTES (1 + 2 * STREAM_ID_BYTES + 8)

struct stream_id {
    uint64_t ms, number;
};

struct stream_state {
    struct stream_id last, removed; /* the last id that was used; the greatest id that was removed */
    uint64_t removed_count;
};

static inline int stream_id_compare(struct stream_id a, struct stream_id b) {
    if (a.ms != b.ms) return a.ms < b.ms ? -1 : 1;
    return a.number != b.number ? a.number < b.number ? -1 : 1 : 0;
}

/* A name that is too short is read as if zeros followed. */
struct stream_id stream_read_id(struct bytes name);
struct bytes stream_write_id(struct stream_id id, uint8_t out[STREAM_ID_BYTES]);

/* An entry has at least a field and a value, so it does not begin with 0. */
static inline bool stream_is_state(struct bytes value) { return value.len == STREAM_STATE_BYTES && !value.data[0]; }
struct stream_state stream_read_state(struct bytes value); /* {0} if it is none */
struct bytes stream_write_state(const struct stream_state *state, uint8_t out[STREAM_STATE_BYTES]);
/* Raises each part of the state `into` to that of `from`. */
void stream_join_state(uint8_t into[STREAM_STATE_BYTES], struct bytes from);

/* Begins an entry with `count` texts. Then append each of them. */
void stream_begin_entry(struct buf *out, uint64_t count);
void stream_put_text(struct buf *out, struct bytes text);
/* Walks over the texts of an entry, which begins with *at = 0. False: there are no more. */
bool stream_next_text(struct bytes entry, size_t *at, struct bytes *out);
/* Returns how many texts stream_next_text finds. */
uint64_t stream_text_count(struct bytes entry);

#endif
