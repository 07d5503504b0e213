#include "gossip/members/seal.h"

#include <assert.h>
#include <sodium.h>

#include "core/aead.h"
#include "core/big_endian.h"

static const uint8_t MAGIC[4] = {'A', 'N', 'N', 'L'};
enum { VERSION_AT = 4, TAG_AT = 5, NONCE_AT = 13, BODY_AT = 37 };
_Static_assert(crypto_aead_xchacha20poly1305_ietf_NPUBBYTES == 24, "the nonce of the frame");
_Static_assert(BODY_AT + crypto_aead_xchacha20poly1305_ietf_ABYTES == SEAL_OVERHEAD_BYTES, "the frame's parts");
_Static_assert(crypto_aead_xchacha20poly1305_ietf_KEYBYTES == KEYRING_KEY_BYTES, "the key");

/* ----------------------------------------------------------------- frames */

void frame_seal(const struct keyring *ring, struct sealer *sealer, unsigned version, struct bytes plain, struct buf *out) {
    assert(ring->count > 0);
    buf_reserve(out, SEAL_OVERHEAD_BYTES + plain.len);
    uint8_t *frame = out->data + out->len;
    memcpy(frame, MAGIC, sizeof MAGIC);
    frame[VERSION_AT] = (uint8_t)version;
    put_big_endian(frame + TAG_AT, ring->tag, 8);
    memcpy(frame + NONCE_AT, sealer->prefix, sizeof sealer->prefix);
    put_big_endian(frame + NONCE_AT + 16, sealer->count++, 8);
    aead_seal((struct aead){ring->key[0], frame + NONCE_AT, bytes_of(frame, NONCE_AT)}, plain, frame + BODY_AT);
    out->len += SEAL_OVERHEAD_BYTES + plain.len;
}

static bool is_frame(struct bytes frame) { return frame.len >= SEAL_OVERHEAD_BYTES && memcmp(frame.data, MAGIC, sizeof MAGIC) == 0; }

unsigned frame_version(struct bytes frame) { return frame.data[VERSION_AT]; }

enum status frame_open(const struct keyring *ring, struct bytes frame, struct buf *out) {
    if (!is_frame(frame)) return STATUS_ERR_MALFORMED;
    if (frame_version(frame) < SEAL_VERSION_OLDEST || frame_version(frame) > SEAL_VERSION) return STATUS_ERR_VERSION;
    return frame_open_any(ring, frame, out);
}

bool frame_is_tagged(struct bytes frame, uint64_t tag) {
    uint8_t word[8];
    put_big_endian(word, tag, 8);
    return is_frame(frame) && memcmp(frame.data + TAG_AT, word, sizeof word) == 0;
}

bool frame_has_tag(const struct keyring *ring, struct bytes frame) { return frame_is_tagged(frame, ring->tag); }

enum status frame_open_any(const struct keyring *ring, struct bytes frame, struct buf *out) {
    return is_frame(frame) && !frame_has_tag(ring, frame) ? STATUS_ERR_CLUSTER : frame_decrypt(ring, frame, out);
}

enum status frame_decrypt(const struct keyring *ring, struct bytes frame, struct buf *out) {
    if (!is_frame(frame)) return STATUS_ERR_MALFORMED;
    buf_reserve(out, frame.len - SEAL_OVERHEAD_BYTES + 1);
    for (uint32_t i = 0; i < ring->count; i++) {
        struct aead with = {ring->key[i], frame.data + NONCE_AT, bytes_of(frame.data, NONCE_AT)};
        if (aead_open(with, bytes_of(frame.data + BODY_AT, frame.len - BODY_AT), out->data + out->len)) {
            out->len += frame.len - SEAL_OVERHEAD_BYTES;
            return STATUS_OK;
        }
    }
    return STATUS_ERR_KEY;
}
