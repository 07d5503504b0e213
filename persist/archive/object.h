/* The format of one object in the store: a head that says what it is, and a body that is compressed and perhaps
 * encrypted.
 *
 *   object := "ANRO" version:1 kind:1 flags:2 cluster:8 nonce:16 head-length:4 body-length:8 plain-length:8 head-crc:4
 *             head body crc:4                                                       little-endian
 *
 * version     the format level (lattice/values/format.h) of its writer
 * cluster     a hash of the cluster's name and its number of shards
 * nonce       a random number of this object. If the reply to an upload was lost, the writer compares it to see whose object it is
 * head-crc    CRC-32C of everything before it, and of the head; in every version of the format
 * crc         CRC-32C of everything before it
 *
 * The head is never encrypted, so anybody can read which writes the body contains, but not the writes. It can be read
 * without the rest of the object.
 *
 * The body is compressed if that makes it smaller: objects of checkpoints with Zstandard, since they are written
 * seldom and kept long, all others with LZ4 unless they have a long image (replay.h). A body is never compressed to less than 1/255, so readers can limit how
 * much memory they need. Then it is encrypted with the first key, if there are keys (XChaCha20-Poly1305). Readers try
 * all keys. The encryption also authenticates everything before the body. */
#ifndef ANNEAL_PERSIST_ARCHIVE_OBJECT_H
#define ANNEAL_PERSIST_ARCHIVE_OBJECT_H

#include "core/bytes.h"
#include "core/keyring.h"
#include "core/long_text.h"
#include "core/status.h"
#include "lattice/values/format.h"

#define OBJECT_FIXED_BYTES 56u
#define OBJECT_NONCE_AT 16u
#define OBJECT_NONCE_BYTES 16u
#define OBJECT_HEAD_BYTES_MAX (64u << 20)
#define OBJECT_PLAIN_BYTES_MAX ((uint64_t)1 << 32)

#define OBJECT_KINDS(X) \
    X(SEGMENT, "segment") X(PART, "checkpoint") X(MANIFEST, "manifest") X(CLAIM, "claim") X(VERDICT, "verdict") X(DECIDED, "decided")
enum object_kind {
    OBJECT_NONE,
#define X(kind, name) OBJECT_##kind,
    OBJECT_KINDS(X)
#undef X
        OBJECT_KIND_COUNT
};
const char *object_kind_name(enum object_kind kind); /* the first name of its key, such as "segment"; never NULL */

#define OBJECT_CODECS(X) X(NONE, "none") X(LZ4, "lz4") X(ZSTD, "zstd")
enum object_codec {
#define X(codec, name) CODEC_##codec,
    OBJECT_CODECS(X)
#undef X
};
const char *object_codec_name(enum object_codec codec);

struct object {
    unsigned level; /* also after ERR_VERSION */
    enum object_kind kind;
    enum object_codec codec; /* of the body */
    bool sealed;
    uint64_t cluster;
    uint8_t nonce[OBJECT_NONCE_BYTES];
    struct bytes head; /* points into the bytes that were read */
    uint64_t plain_bytes;
};

/* Appends an object to *out. If `keys` has no key, the object is not encrypted, but still has the tag of the cluster. */
void object_write(enum object_kind kind, const uint8_t nonce[OBJECT_NONCE_BYTES], struct bytes head, struct bytes plain,
                  const struct keyring *keys, struct buf *out);
/* `taken`, unless it is NULL, holds `plain`. Its memory becomes that of the object, which is not compressed then. */
void object_write_taking(enum object_kind kind, const uint8_t nonce[OBJECT_NONCE_BYTES], struct bytes head, struct bytes plain,
                         struct buf *taken, const struct keyring *keys, struct buf *out);
/* The body is `plain`, and then `tail`, whose memory becomes that of the object. */
void object_write_long(enum object_kind kind, const uint8_t nonce[OBJECT_NONCE_BYTES], struct bytes head, struct bytes plain,
                       struct packed_text *tail, const struct keyring *keys, struct buf *out);
bool object_compresses_well(struct bytes plain); /* to a half, by some samples */
/* Reads the head from the first bytes of an object. ERR_MALFORMED, ERR_VERSION: the bytes are damaged, or from a
 * newer version. ERR_CLUSTER: the object belongs to another cluster than `keys` say; NULL accepts any. ERR_GAP:
 * `bytes` ends within the head; at least *need bytes are needed. */
enum status object_read_head(struct bytes bytes, const struct keyring *keys, struct object *out, size_t *need) MUST_CHECK;
/* Reads a whole object and appends the body to *plain. Errors as for the head, and ERR_KEY if no key decrypts it. */
enum status object_read(struct bytes bytes, const struct keyring *keys, struct object *out, struct buf *plain) MUST_CHECK;

/* object_read, but a body of more than long_bytes is expanded only as it is read. *text may point into *bytes. If it does not, a long
 * object is cut to its head. Free *text after an error, too. */
enum status object_read_text(struct buf *bytes, const struct keyring *keys, size_t long_bytes, struct object *out, struct text_reader *text) MUST_CHECK;

/* The records in the body of a segment or a checkpoint object. Their payloads are described in replay.h. */
enum object_record { OBJECT_DELTAS = 1, OBJECT_IMAGE = 2 };
/* To write a payload directly into the body: begin, append the payload, then end. Drop removes the record instead. */
size_t object_record_begin(struct buf *body, enum object_record kind);
void object_record_end(struct buf *body, size_t begun);
void object_record_end_with(struct buf *body, size_t begun, uint64_t tail_bytes); /* the payload goes on after the body */
void object_record_drop(struct buf *body, size_t begun);
/* Reads the record at *at and moves *at behind it. False at the end; *bad is then true if the body ends in the middle
 * of a record. */
bool object_record_next(struct bytes body, size_t *at, enum object_record *kind, struct bytes *payload, bool *bad);
/* Reads the kind and the length of the text's next record. False if the text has no whole one. */
bool object_record_read_head(struct text_reader *text, enum object_record *kind, uint64_t *len);

#endif
