/* Writes and reads single objects of the store; object.h describes the format. Reading checks in this order: the
 * checksum of the head, the version, the cluster, the checksum of the whole, then decryption, then decompression.
 * Each length is checked before memory is allocated for it. */
#include "persist/archive/object.h"

#include <assert.h>
#include <endian.h>
#include <lz4.h>
#include <sodium.h>

#include "core/aead.h"
#include "core/bytes.h"
#include "core/compress.h"
#include "core/mem.h"
#include "persist/crc32c.h"

static const uint8_t MAGIC[4] = {'A', 'N', 'R', 'O'};
enum { LEVEL_AT = 4, KIND_AT = 5, FLAGS_AT = 6, CLUSTER_AT = 8, HEAD_AT = 32, BODY_AT = 36, PLAIN_AT = 44, CRC_AT = 52 };
enum { FLAG_LZ4 = 1, FLAG_SEALED = 2, FLAG_ZSTD = 4, FLAG_ALL = 7 };
static const uint8_t FLAG_OF[] = {[CODEC_NONE] = 0, [CODEC_LZ4] = FLAG_LZ4, [CODEC_ZSTD] = FLAG_ZSTD};
#define CRC_BYTES 4u
#define SAMPLES 8u
#define SAMPLE_BYTES 16384u
#define RATIO_MAX 255u /* LZ4 never compresses better than this, and Zstandard is not allowed to */
_Static_assert(CRC_AT + CRC_BYTES == OBJECT_FIXED_BYTES, "the parts of the fixed part");

const char *object_kind_name(enum object_kind kind) {
    static const char *const names[] = {"?",
#define X(symbol, name) name,
                                        OBJECT_KINDS(X)
#undef X
    };
    return kind < OBJECT_KIND_COUNT ? names[kind] : names[0];
}

const char *object_codec_name(enum object_codec codec) {
    static const char *const names[] = {
#define X(symbol, name) name,
        OBJECT_CODECS(X)
#undef X
    };
    return names[codec];
}

static void put_le(uint8_t *at, uint64_t value, size_t len) {
    for (size_t i = 0; i < len; i++) at[i] = (uint8_t)(value >> (8 * i));
}
static uint64_t get_le(const uint8_t *at, size_t len) {
    uint64_t value = 0;
    while (len--) value = value << 8 | at[len];
    return value;
}
static void put_crc(struct buf *out, size_t from) {
    uint8_t crc[CRC_BYTES];
    put_le(crc, crc32c(0, bytes_of(out->data + from, out->len - from)), sizeof crc);
    buf_put(out, crc, sizeof crc);
}

/* The nonce for the encryption has 24 bytes: the object's own nonce, which no other object has, and zeros. */
static void seal_nonce(const uint8_t nonce[OBJECT_NONCE_BYTES], uint8_t out[crypto_aead_xchacha20poly1305_ietf_NPUBBYTES]) {
    memset(out, 0, crypto_aead_xchacha20poly1305_ietf_NPUBBYTES);
    memcpy(out, nonce, OBJECT_NONCE_BYTES);
}

/* ----------------------------------------------------------------- writing */

/* Appends the compressed text. False, and nothing is appended, if it would not be smaller. */
static bool pack_lz4(struct bytes plain, struct buf *out) {
    if (plain.len > LZ4_MAX_INPUT_SIZE) return false;
    buf_reserve(out, (size_t)LZ4_compressBound((int)plain.len));
    int len = LZ4_compress_default((const char *)plain.data, (char *)out->data + out->len, (int)plain.len, LZ4_compressBound((int)plain.len));
    if (len <= 0 || (size_t)len >= plain.len) return false;
    out->len += (size_t)len;
    return true;
}

static bool pack_zstd(struct bytes plain, struct buf *out) {
    size_t before = out->len;
    compress_bytes(plain, out);
    size_t len = out->len - before;
    if (len < plain.len && plain.len / RATIO_MAX < len) return true;
    out->len = before;
    return false;
}

static enum object_codec put_body(enum object_kind kind, struct bytes plain, struct buf *out) {
    if (plain.len && kind == OBJECT_PART && pack_zstd(plain, out)) return CODEC_ZSTD;
    if (plain.len && pack_lz4(plain, out)) return CODEC_LZ4;
    buf_put_bytes(out, plain);
    return CODEC_NONE;
}

/* Encrypts everything from body_at on in place, and authenticates what lies before it. */
static void seal(struct buf *out, size_t start, size_t body_at, const uint8_t nonce[OBJECT_NONCE_BYTES], const uint8_t *key) {
    uint8_t full[crypto_aead_xchacha20poly1305_ietf_NPUBBYTES];
    seal_nonce(nonce, full);
    buf_reserve(out, AEAD_MAC_BYTES);
    uint8_t *body = out->data + body_at;
    aead_seal((struct aead){key, full, bytes_of(out->data + start, body_at - start)}, bytes_of(body, out->len - body_at), body);
    out->len += AEAD_MAC_BYTES;
}

bool object_compresses_well(struct bytes plain) {
    struct buf packed = {0};
    size_t step = plain.len / SAMPLES, len = step < SAMPLE_BYTES ? step : SAMPLE_BYTES;
    for (size_t i = 0; i < SAMPLES; i++) put_body(OBJECT_SEGMENT, bytes_of(plain.data + i * step, len), &packed);
    bool is_well = packed.len <= SAMPLES * len / 2;
    buf_fini(&packed);
    return is_well;
}

void object_write(enum object_kind kind, const uint8_t nonce[OBJECT_NONCE_BYTES], struct bytes head, struct bytes plain,
                  const struct keyring *keys, struct buf *out) {
    object_write_taking(kind, nonce, head, plain, NULL, keys, out);
}

/* Appends the head, and room for the fixed part. Returns where the object begins. */
static size_t begin_object(struct bytes head, struct buf *out) {
    buf_put(out, (uint8_t[OBJECT_FIXED_BYTES]){0}, OBJECT_FIXED_BYTES);
    buf_put_bytes(out, head);
    return out->len - head.len - OBJECT_FIXED_BYTES;
}

static void end_object(enum object_kind kind, const uint8_t nonce[OBJECT_NONCE_BYTES], struct bytes head, enum object_codec codec,
                       uint64_t plain_bytes, const struct keyring *keys, struct buf *out, size_t start) {
    bool sealed = keys->count > 0;
    uint8_t fixed[OBJECT_FIXED_BYTES] = {0};
    assert(head.len <= OBJECT_HEAD_BYTES_MAX && plain_bytes <= OBJECT_PLAIN_BYTES_MAX);
    size_t body_at = start + sizeof fixed + head.len, body_bytes = out->len - body_at;
    memcpy(fixed, MAGIC, sizeof MAGIC);
    fixed[LEVEL_AT] = FORMAT_LEVEL;
    fixed[KIND_AT] = (uint8_t)kind;
    put_le(fixed + FLAGS_AT, FLAG_OF[codec] | (sealed ? FLAG_SEALED : 0u), 2);
    put_le(fixed + CLUSTER_AT, keys->tag, 8);
    memcpy(fixed + OBJECT_NONCE_AT, nonce, OBJECT_NONCE_BYTES);
    put_le(fixed + HEAD_AT, head.len, 4);
    put_le(fixed + BODY_AT, body_bytes + (sealed ? AEAD_MAC_BYTES : 0), 8);
    put_le(fixed + PLAIN_AT, plain_bytes, 8);
    put_le(fixed + CRC_AT, crc32c(crc32c(0, bytes_of(fixed, CRC_AT)), head), CRC_BYTES);
    memcpy(out->data + start, fixed, sizeof fixed);
    if (sealed) seal(out, start, body_at, nonce, keys->key[0]);
    put_crc(out, start);
}

void object_write_taking(enum object_kind kind, const uint8_t nonce[OBJECT_NONCE_BYTES], struct bytes head, struct bytes plain,
                         struct buf *taken, const struct keyring *keys, struct buf *out) {
    size_t start = begin_object(head, out);
    enum object_codec codec = taken ? CODEC_NONE : put_body(kind, plain, out);
    if (taken) buf_put_taken(out, taken);
    end_object(kind, nonce, head, codec, plain.len, keys, out, start);
}

void object_write_long(enum object_kind kind, const uint8_t nonce[OBJECT_NONCE_BYTES], struct bytes head, struct bytes plain,
                       struct packed_text *tail, const struct keyring *keys, struct buf *out) {
    size_t start = begin_object(head, out), least = (plain.len + tail->plain_bytes) / RATIO_MAX + 1;
    if (tail->frames.len < least) packed_text_pad(tail, least - tail->frames.len);
    compress_bytes(plain, out);
    buf_put_taken(out, &tail->frames);
    end_object(kind, nonce, head, CODEC_ZSTD, plain.len + tail->plain_bytes, keys, out, start);
    packed_text_fini(tail);
}

/* ----------------------------------------------------------------- reading */

enum status object_read_head(struct bytes bytes, const struct keyring *keys, struct object *out, size_t *need) {
    *need = OBJECT_FIXED_BYTES;
    if (bytes.len < OBJECT_FIXED_BYTES) return STATUS_ERR_GAP;
    const uint8_t *at = bytes.data;
    if (memcmp(at, MAGIC, sizeof MAGIC) != 0) return STATUS_ERR_MALFORMED;
    uint64_t flags = get_le(at + FLAGS_AT, 2), head = get_le(at + HEAD_AT, 4);
    if (head > OBJECT_HEAD_BYTES_MAX) return STATUS_ERR_MALFORMED;
    *need = OBJECT_FIXED_BYTES + head;
    if (bytes.len < *need) return STATUS_ERR_GAP;
    *out = (struct object){.level = at[LEVEL_AT],
                           .kind = (enum object_kind)at[KIND_AT],
                           .codec = flags & FLAG_ZSTD ? CODEC_ZSTD : flags & FLAG_LZ4 ? CODEC_LZ4 : CODEC_NONE,
                           .sealed = flags & FLAG_SEALED,
                           .cluster = get_le(at + CLUSTER_AT, 8),
                           .head = bytes_of(at + OBJECT_FIXED_BYTES, head),
                           .plain_bytes = get_le(at + PLAIN_AT, 8)};
    memcpy(out->nonce, at + OBJECT_NONCE_AT, OBJECT_NONCE_BYTES);
    if (get_le(at + CRC_AT, CRC_BYTES) != crc32c(crc32c(0, bytes_of(at, CRC_AT)), out->head)) return STATUS_ERR_MALFORMED;
    if (out->level < FORMAT_LEVEL_OLDEST || out->level > FORMAT_LEVEL || flags > FLAG_ALL) return STATUS_ERR_VERSION;
    if (at[KIND_AT] == OBJECT_NONE || at[KIND_AT] >= OBJECT_KIND_COUNT || (flags & FLAG_LZ4 && flags & FLAG_ZSTD)) return STATUS_ERR_MALFORMED;
    return keys && keys->tag != out->cluster ? STATUS_ERR_CLUSTER : STATUS_OK;
}

static enum status unseal(const struct object *o, struct bytes before, struct bytes body, const struct keyring *keys, struct buf *out) {
    uint8_t nonce[crypto_aead_xchacha20poly1305_ietf_NPUBBYTES];
    if (body.len < AEAD_MAC_BYTES) return STATUS_ERR_MALFORMED;
    seal_nonce(o->nonce, nonce);
    buf_reserve(out, body.len);
    for (uint32_t i = 0; keys && i < keys->count; i++)
        if (aead_open((struct aead){keys->key[i], nonce, before}, body, out->data)) {
            out->len = body.len - AEAD_MAC_BYTES;
            return STATUS_OK;
        }
    return STATUS_ERR_KEY;
}

/* Decompresses the body. False unless the result has exactly `len` bytes. */
static bool unpack(enum object_codec codec, struct bytes body, size_t len, struct buf *plain) {
    if (codec == CODEC_ZSTD) return compress_undo(body, len, plain);
    if (len > LZ4_MAX_INPUT_SIZE || body.len > LZ4_MAX_INPUT_SIZE) return false;
    buf_reserve(plain, len + 1); /* so that plain->data is not NULL, even if nothing is in the object */
    if (LZ4_decompress_safe((const char *)body.data, (char *)plain->data + plain->len, (int)body.len, (int)len) != (int)len) return false;
    plain->len += len;
    return true;
}

static bool may_expand(const struct object *o, struct bytes body) {
    return o->plain_bytes <= body.len * RATIO_MAX && o->plain_bytes <= OBJECT_PLAIN_BYTES_MAX;
}

static enum status expand(const struct object *o, struct bytes body, struct buf *plain) {
    if (o->codec == CODEC_NONE) {
        if (body.len != o->plain_bytes) return STATUS_ERR_MALFORMED;
        buf_put_bytes(plain, body);
        return STATUS_OK;
    }
    return may_expand(o, body) && unpack(o->codec, body, o->plain_bytes, plain) ? STATUS_OK : STATUS_ERR_MALFORMED;
}

/* Checks and decrypts. *body points into `bytes` or *opened. */
static enum status open_body(struct bytes bytes, const struct keyring *keys, struct object *out, struct buf *opened, struct bytes *body) {
    size_t need;
    enum status status = object_read_head(bytes, keys, out, &need);
    if (status == STATUS_ERR_GAP) return STATUS_ERR_MALFORMED; /* the object ends too early */
    if (status != STATUS_OK) return status;
    uint64_t body_bytes = get_le(bytes.data + BODY_AT, 8);
    if (bytes.len < need + CRC_BYTES || body_bytes != bytes.len - need - CRC_BYTES) return STATUS_ERR_MALFORMED;
    if (get_le(bytes.data + bytes.len - CRC_BYTES, CRC_BYTES) != crc32c(0, bytes_of(bytes.data, bytes.len - CRC_BYTES))) return STATUS_ERR_MALFORMED;
    *body = bytes_of(bytes.data + need, body_bytes);
    if (out->sealed) {
        status = unseal(out, bytes_of(bytes.data, need), *body, keys, opened);
        *body = buf_bytes(opened);
    }
    return status;
}

enum status object_read(struct bytes bytes, const struct keyring *keys, struct object *out, struct buf *plain) {
    struct buf opened = {0};
    struct bytes body;
    enum status status = open_body(bytes, keys, out, &opened, &body);
    if (status == STATUS_OK) status = expand(out, body, plain);
    buf_fini(&opened);
    return status;
}

enum status object_read_text(struct buf *bytes, const struct keyring *keys, size_t long_bytes, struct object *out, struct text_reader *text) {
    struct bytes body;
    enum status status = open_body(buf_bytes(bytes), keys, out, &text->kept, &body);
    if (status != STATUS_OK) return status;
    bool is_long = out->plain_bytes > long_bytes, needs_bytes = !out->sealed;
    if (out->codec == CODEC_NONE && body.len == out->plain_bytes) {
        text->ready = body;
    } else if (out->codec == CODEC_ZSTD && is_long && may_expand(out, body)) {
        text->frames = body;
        text->packed_left = out->plain_bytes;
    } else {
        status = expand(out, body, &text->window);
        text->ready = buf_bytes(&text->window);
        buf_fini(&text->kept);
        needs_bytes = false;
    }
    if (is_long && !needs_bytes) {
        bytes->data = mem_realloc(bytes->data, bytes->cap = bytes->len = OBJECT_FIXED_BYTES + out->head.len);
        out->head.data = bytes->data + OBJECT_FIXED_BYTES;
        mem_purge();
    }
    return status;
}

/* ----------------------------------------------------------------- records */

#define RECORD_BYTES 5u /* the kind, and the length of the payload */

size_t object_record_begin(struct buf *body, enum object_record kind) {
    uint8_t header[RECORD_BYTES] = {(uint8_t)kind};
    buf_put(body, header, sizeof header);
    return body->len;
}

void object_record_end(struct buf *body, size_t begun) { object_record_end_with(body, begun, 0); }

void object_record_end_with(struct buf *body, size_t begun, uint64_t tail_bytes) {
    assert(body->len - begun + tail_bytes <= UINT32_MAX);
    put_le(body->data + begun - RECORD_BYTES + 1, body->len - begun + tail_bytes, 4);
}

void object_record_drop(struct buf *body, size_t begun) { body->len = begun - RECORD_BYTES; }

bool object_record_next(struct bytes body, size_t *at, enum object_record *kind, struct bytes *payload, bool *bad) {
    *bad = false;
    if (*at == body.len) return false;
    size_t left = body.len - *at;
    uint64_t len = left >= RECORD_BYTES ? get_le(body.data + *at + 1, 4) : 0;
    *bad = left < RECORD_BYTES || len > left - RECORD_BYTES;
    if (*bad) return false;
    *kind = (enum object_record)body.data[*at];
    *payload = bytes_of(body.data + *at + RECORD_BYTES, len);
    *at += RECORD_BYTES + len;
    return true;
}

bool object_record_read_head(struct text_reader *text, enum object_record *kind, uint64_t *len) {
    struct bytes head = text_peek(text, RECORD_BYTES);
    if (head.len < RECORD_BYTES) return false;
    *kind = (enum object_record)head.data[0];
    *len = get_le(head.data + 1, 4);
    text_skip(text, RECORD_BYTES);
    return *len <= text_left(text);
}
