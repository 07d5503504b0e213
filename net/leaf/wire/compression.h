/* A frame of any service may travel with its values compressed:
 *
 *   frame := FRAME_COMPRESSED length plain (value-length compressed plain)* padding       plain, compressed: texts
 *
 * Each value is compressed by itself, so its size on the wire tells nothing about another one. The padding bounds the work that a short
 * frame can cause. Any thread, with no shard locked. */
#ifndef ANNEAL_NET_LEAF_WIRE_COMPRESSION_H
#define ANNEAL_NET_LEAF_WIRE_COMPRESSION_H

#include "core/pack.h"

#define FRAME_COMPRESSED 127U /* no service has an item of this kind */
#define COMPRESSED_BYTES_LEAST 1024U
#define COMPRESSED_BYTES_MAX (8U << 20) /* more would hold up a thread for too long */

static inline bool compression_suits(size_t bytes) { return bytes >= COMPRESSED_BYTES_LEAST && bytes <= COMPRESSED_BYTES_MAX; }

/* Starts as {.frame = frame}. */
struct compression {
    struct buf *frame;
    struct buf out;
    size_t done; /* bytes of the frame processed */
};
void compression_add(struct compression *z, struct bytes value); /* ignored unless it lies in the frame, after the previous value */
void compression_end(struct compression *z);                     /* replaces the frame if a value has shrunk */

/* Decompresses a frame into the empty buffer `room`, and points `frame` there. The unpacker fails if the frame is damaged, or exceeds
 * bytes_max. */
void compression_undo(struct unpacker *frame, size_t bytes_max, struct buf *room);

#endif
