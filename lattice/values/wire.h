/* Messages between nodes, written and read as msgpack.
 *
 * A message begins with a dictionary of replica ids, 16 bytes each, and 10 more for the heir of a retired one (past.h). After that a
 * dot is two small numbers: position in the dictionary, and counter.
 *
 * The writer uses msgpack-c. The reader is our own, because msgpack-c allocates memory for as many items as a message
 * claims to have. Our reader does not, so peers cannot exhaust the memory. After an error `bad` stays set: read the whole
 * message, and check it once at the end. */
#ifndef ANNEAL_LATTICE_WIRE_H
#define ANNEAL_LATTICE_WIRE_H

#include "core/bytes.h"
#include "core/status.h"
#include "lattice/values/dot.h"

struct wire_writer {
    const struct replicas *replicas;
    struct buf body;
    size_t body_bytes_max; /* shard_write_delta fails if the body gets longer; 0: no limit */
    uint32_t *ids; /* the dictionary, as replica indexes */
    uint32_t id_count;
    uint32_t *places; /* a hash table of positions in `ids`, from 1 on; NULL while there are few */
    uint32_t place_count;
    uint32_t part_ids; /* how much of the dictionary was used since wire_part_begin */
};

void wire_init(struct wire_writer *writer, const struct replicas *replicas);
void wire_fini(struct wire_writer *writer);
static inline bool wire_has_room(const struct wire_writer *w, size_t more) { return !w->body_bytes_max || w->body.len + more <= w->body_bytes_max; }
void wire_put_long(struct buf *buf, uint64_t value);
/* Numbers below 128 are one byte in msgpack. Most are, so this saves a call. */
static inline void wire_u64(struct wire_writer *writer, uint64_t value) {
    if (value < 0x80) buf_put_byte(&writer->body, (uint8_t)value);
    else wire_put_long(&writer->body, value);
}
void wire_bytes(struct wire_writer *writer, struct bytes bytes);
void wire_fixed(struct wire_writer *writer, __int128 value);
void wire_dot(struct wire_writer *writer, struct dot dot);
void wire_mention(struct wire_writer *writer, uint32_t replica); /* adds it to the dictionary, so that readers learn its heir */
void wire_vclock(struct wire_writer *writer, const struct vclock *v);
void wire_context(struct wire_writer *writer, const struct context *context);
/* Appends the dictionary and the body to `out`. */
void wire_finish(struct wire_writer *writer, struct buf *out);
void wire_end(struct wire_writer *writer, struct buf *out); /* wire_finish, then wire_fini */

/* Bytes of one message that can be copied into others. Its dots name replicas by their positions in the dictionary. So it
 * fits into a message whose dictionary has the same replicas there, or is still shorter. Initialise it with {0}. */
struct wire_part {
    struct buf bytes;
    struct buf ids; /* uint32_t replica indexes: how the dictionary must begin */
};
size_t wire_part_begin(struct wire_writer *writer);
/* replaces `out` with everything that was written since */
void wire_part_end(const struct wire_writer *writer, size_t begun, struct wire_part *out);
bool wire_put_part(struct wire_writer *writer, const struct wire_part *part); /* false: it does not fit, and nothing was written */
void wire_part_empty(struct wire_part *part, size_t keep); /* see buf_empty */

/* Whose word a message is, when it tells of retired replicas (past.h). FOREIGN: of a node that may have another history. */
enum wire_source { WIRE_PEER, WIRE_FOREIGN, WIRE_STORED };

struct wire_reader {
    const uint8_t *at, *end;
    bool bad;
    enum wire_source source;
    struct replicas *replicas;
    uint32_t *ids; /* owned: the dictionary, as replica indexes of this node */
    uint32_t id_count;
};

/* Starts to read. Byte strings that are read point into `message`, so keep it until the end. STATUS_ERR_MALFORMED, or STATUS_ERR_LIMIT
 * if there are more replicas than a node can hold; the reader needs no wire_close then. */
enum status wire_open(struct wire_reader *reader, struct bytes message, struct replicas *replicas) MUST_CHECK;
/* The same for a message from a disk or an object store, which may tell of steps that the history lacks (past.h). */
enum status wire_open_stored(struct wire_reader *reader, struct bytes message, struct replicas *replicas) MUST_CHECK;
enum status wire_open_from(struct wire_reader *reader, struct bytes message, struct replicas *replicas, enum wire_source source) MUST_CHECK;
void wire_close(struct wire_reader *reader);
/* These return 0 or nothing, and set `bad`, if the next item is not of this type. */
uint64_t wire_read_long(struct wire_reader *reader); /* a number of more than one byte */
static inline uint64_t wire_read_u64(struct wire_reader *r) { return r->at != r->end && *r->at < 0x80 ? *r->at++ : wire_read_long(r); }
struct bytes wire_read_bytes(struct wire_reader *reader);
__int128 wire_read_fixed(struct wire_reader *reader);
struct dot wire_read_dot(struct wire_reader *reader); /* never of replica 0 */
void wire_read_vclock(struct wire_reader *reader, struct vclock *into); /* takes the greater counter of each replica */
/* `into` must be {0}. False if it is malformed; then `bad` is set. */
bool wire_read_context(struct wire_reader *reader, struct context *into);

#endif
