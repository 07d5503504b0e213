/* Encrypts and decrypts frames between nodes. Without the cluster's key, nobody can read or forge them. The cipher is XChaCha20-Poly1305
 * (core/aead.h).
 *
 *   frame := "ANNL" version:1 tag:8 nonce:24 ciphertext+mac
 *
 * `tag` is a hash of the cluster's name and its number of shards. By it, a frame of another cluster can be told from one with an
 * unknown key. The header is authenticated, too. A nonce must not repeat under a key, so it is made of 16 random bytes of this process
 * and a counter.
 *
 * `version` is one more than the sender's format level. All versions have this layout, so a node can tell a member that
 * it cannot speak with from a stranger.
 *
 * Threads: a sealer belongs to one thread. */
#ifndef ANNEAL_GOSSIP_SEAL_H
#define ANNEAL_GOSSIP_SEAL_H

#include "core/bytes.h"
#include "core/keyring.h"
#include "core/status.h"
#include "lattice/values/format.h"

#define SEAL_OVERHEAD_BYTES (4 + 1 + 8 + 24 + 16)

struct sealer {
    uint8_t prefix[16];
    uint64_t count;
};
/* A node of 0.5.0 sends a lower version until it has heard a node of this level. */
enum { SEAL_VERSION = FORMAT_LEVEL + 1, SEAL_VERSION_OLDEST = FORMAT_LEVEL_OLDEST + 1 };
/* Appends the frame. */
void frame_seal(const struct keyring *ring, struct sealer *sealer, unsigned version, struct bytes plain, struct buf *out);
/* Appends the decrypted bytes. On ERR_MALFORMED, ERR_VERSION, ERR_CLUSTER and ERR_KEY, `out` does not change. */
enum status frame_open(const struct keyring *ring, struct bytes frame, struct buf *out) MUST_CHECK;
/* Like frame_open, for frames of any version. */
enum status frame_open_any(const struct keyring *ring, struct bytes frame, struct buf *out) MUST_CHECK;
/* Like frame_open_any, for frames of any cluster. */
enum status frame_decrypt(const struct keyring *ring, struct bytes frame, struct buf *out) MUST_CHECK;
unsigned frame_version(struct bytes frame); /* of a frame that is not malformed */
bool frame_has_tag(const struct keyring *ring, struct bytes frame); /* the frame is not malformed */
bool frame_is_tagged(struct bytes frame, uint64_t tag);             /* false if it is malformed */

#endif
