/* Encrypts and decrypts frames between nodes. Without the cluster's key, nobody can read or forge them. The cipher is XChaCha20-Poly1305
 * (draft-irtf-cfrg-xchacha), of libsodium.
 *
 *   frame := "ANNL" version:1 tag:8 nonce:24 ciphertext+mac
 *
 * `tag` is a hash of the cluster's name and its number of shards. By it, a frame of another cluster can be told from one with an
 * unknown key. The header is authenticated, too. A nonce must not repeat under a key, so it is made of 16 random bytes of this process
 * and a counter.
 *
 * Threads: a sealer belongs to one thread. */
#ifndef ANNEAL_GOSSIP_SEAL_H
#define ANNEAL_GOSSIP_SEAL_H

#include "core/bytes.h"
#include "core/keyring.h"
#include "core/status.h"

#define SEAL_OVERHEAD_BYTES (4 + 1 + 8 + 24 + 16)

struct sealer {
    uint8_t prefix[16];
    uint64_t count;
};
/* Appends the frame. */
void frame_seal(const struct keyring *ring, struct sealer *sealer, struct bytes plain, struct buf *out);
/* Appends the decrypted bytes. On ERR_MALFORMED, ERR_VERSION, ERR_CLUSTER and ERR_KEY, `out` does not change. */
enum status frame_open(const struct keyring *ring, struct bytes frame, struct buf *out) MUST_CHECK;

#endif
