/* XChaCha20-Poly1305 (draft-irtf-cfrg-xchacha). libsodium does short texts. Long ones go to OpenSSL's ChaCha20-Poly1305 under libsodium's
 * HChaCha20, which gives the same bytes in a third of the time. Any thread. */
#ifndef ANNEAL_CORE_AEAD_H
#define ANNEAL_CORE_AEAD_H

#include "core/bytes.h"
#include "core/status.h"

#define AEAD_MAC_BYTES 16U
#define AEAD_LONG_BYTES 1024U

struct aead {
    const uint8_t *key;   /* 32 bytes */
    const uint8_t *nonce; /* 24 bytes */
    struct bytes header;  /* is authenticated, but not encrypted */
};

/* Writes plain.len + AEAD_MAC_BYTES. `out` may be where `plain` is. */
void aead_seal(struct aead with, struct bytes plain, uint8_t *out);
/* Writes sealed.len - AEAD_MAC_BYTES. False: the text is forged or damaged, or has another key, and `out` has nothing of it. */
bool aead_open(struct aead with, struct bytes sealed, uint8_t *out) MUST_CHECK;

#endif
