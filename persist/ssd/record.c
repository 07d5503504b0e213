#include "persist/ssd/record.h"

#include <assert.h>
#include <sodium.h>

#include "core/aead.h"
#include "core/big_endian.h"
#include "persist/crc32c.h"

#define OFFSET_BITS 26U
#define MANTISSA_BITS 9U
#define LENGTH_BITS 14U
#define SEALED (UINT32_C(1) << 31)
#define CHECK_SEED UINT32_C(0x414e5353)
#define LABEL_BYTES 18U /* shard, key hash, sum */

_Static_assert(PLACE_SLOTS == UINT64_C(1) << (SPILL_PLACE_BITS - OFFSET_BITS - LENGTH_BITS), "a place has room for all three");
_Static_assert(RECORD_NONCE_BYTES == crypto_aead_xchacha20poly1305_ietf_NPUBBYTES, "the nonce is that of the cipher");

/* A length is rounded up to 9 bits and an exponent, so that an index needs 16 bytes for a key. That wastes 0.4 % at most. */
static uint64_t code_of(uint64_t bytes) {
    uint64_t units = (bytes + RECORD_UNIT - 1) / RECORD_UNIT, exponent = 0;
    for (; units >> MANTISSA_BITS; exponent++) units = (units + 1) / 2;
    return exponent << MANTISSA_BITS | units;
}

uint64_t place_make(uint32_t slot, uint64_t offset, uint64_t bytes) {
    return ((uint64_t)slot << OFFSET_BITS | offset / RECORD_UNIT) << LENGTH_BITS | code_of(bytes);
}
uint32_t place_slot(uint64_t place) { return (uint32_t)(place >> (OFFSET_BITS + LENGTH_BITS)); }
uint64_t place_offset(uint64_t place) { return (place >> LENGTH_BITS & ((1U << OFFSET_BITS) - 1)) * RECORD_UNIT; }
uint64_t place_bytes(uint64_t place) {
    return ((place & ((1U << MANTISSA_BITS) - 1)) << ((place & ((1U << LENGTH_BITS) - 1)) >> MANTISSA_BITS)) * RECORD_UNIT;
}

static uint64_t padded(uint64_t body_bytes) { return place_bytes(code_of(RECORD_HEAD_BYTES + body_bytes)); }

void record_write(const struct spill_record *record, const struct keyring *keys, const uint8_t nonce[RECORD_NONCE_BYTES], struct buf *out) {
    assert(record->message.len <= RECORD_MESSAGE_BYTES_MAX);
    size_t plain_bytes = LABEL_BYTES + record->message.len, before = keys->count ? RECORD_NONCE_BYTES : 0;
    size_t body_bytes = before + plain_bytes + (keys->count ? AEAD_MAC_BYTES : 0), all = padded(body_bytes);
    buf_reserve(out, all);
    uint8_t *head = out->data + out->len, *body = head + RECORD_HEAD_BYTES, *plain = body + before;
    put_big_endian(plain, record->shard, 2);
    put_big_endian(plain + 2, record->key_hash, 8);
    put_big_endian(plain + 10, record->sum, 8);
    memcpy(plain + LABEL_BYTES, record->message.data, record->message.len);
    if (keys->count) {
        memcpy(body, nonce, RECORD_NONCE_BYTES);
        aead_seal((struct aead){.key = keys->key[0], .nonce = nonce}, bytes_of(plain, plain_bytes), plain);
    }
    memset(body + body_bytes, 0, all - RECORD_HEAD_BYTES - body_bytes);
    put_big_endian(head, body_bytes | (keys->count ? SEALED : 0), 4);
    put_big_endian(head + 4, crc32c(CHECK_SEED, bytes_of(head, 4)), 4);
    put_big_endian(head + 8, crc32c(0, bytes_of(body, body_bytes)), 4);
    out->len += all;
}

static size_t body_bytes_of(const uint8_t *head) { return take_big_endian(head, 4) & (SEALED - 1); }

uint64_t record_length(const uint8_t *head) {
    return take_big_endian(head + 4, 4) == crc32c(CHECK_SEED, bytes_of(head, 4)) ? padded(body_bytes_of(head)) : 0;
}

static bool unseal(struct bytes body, const struct keyring *keys, struct buf *plain) {
    plain->len = 0;
    buf_reserve(plain, body.len);
    for (uint32_t i = 0; i < keys->count; i++) {
        struct bytes sealed = bytes_of(body.data + RECORD_NONCE_BYTES, body.len - RECORD_NONCE_BYTES);
        if (!aead_open((struct aead){.key = keys->key[i], .nonce = body.data}, sealed, plain->data)) continue;
        plain->len = body.len - RECORD_NONCE_BYTES - AEAD_MAC_BYTES;
        return true;
    }
    return false;
}

enum status record_read(struct bytes bytes, const struct keyring *keys, struct buf *plain, struct spill_record *out) {
    uint64_t length = bytes.len >= RECORD_HEAD_BYTES ? record_length(bytes.data) : 0;
    if (!length || length > bytes.len) return STATUS_ERR_MALFORMED;
    struct bytes body = bytes_of(bytes.data + RECORD_HEAD_BYTES, body_bytes_of(bytes.data));
    bool is_sealed = take_big_endian(bytes.data, 4) & SEALED;
    if (body.len < LABEL_BYTES + (is_sealed ? RECORD_NONCE_BYTES + AEAD_MAC_BYTES : 0)) return STATUS_ERR_MALFORMED;
    if (crc32c(0, body) != take_big_endian(bytes.data + 8, 4)) return STATUS_ERR_MALFORMED;
    if (is_sealed && !unseal(body, keys, plain)) return STATUS_ERR_KEY;
    if (is_sealed) body = buf_bytes(plain);
    *out = (struct spill_record){(uint32_t)take_big_endian(body.data, 2), take_big_endian(body.data + 2, 8),
                                 take_big_endian(body.data + 10, 8), bytes_of(body.data + LABEL_BYTES, body.len - LABEL_BYTES)};
    return STATUS_OK;
}
