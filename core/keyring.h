/* The secret keys that encrypt frames between nodes, or stored objects.
 *
 * The first key of a file encrypts, and all of them decrypt. So a key can be changed while the cluster runs: add the new key as the last
 * line on every node, then move it to the first line everywhere, then remove the old one.
 * Threads: all may read a keyring, but none during keyring_take. */
#ifndef ANNEAL_CORE_KEYRING_H
#define ANNEAL_CORE_KEYRING_H

#include "core/bytes.h"
#include "core/status.h"

#define KEYRING_MAX 16
#define KEYRING_KEY_BYTES 32

struct keyring {
    uint8_t key[KEYRING_MAX][KEYRING_KEY_BYTES]; /* derived from the file's keys, differently for each purpose */
    uint32_t count;
    uint64_t tag; /* a hash of the cluster's name and its number of shards */
};

#define KEYRING_GOSSIP "anneal gossip frame 1"
#define KEYRING_OBJECTS "anneal object 1"
#define KEYRING_SSD "anneal ssd 1"

/* Reads the text of a key file: 64 hex digits per line. Empty lines and '#' comments are skipped. `purpose` is one of
 * the three above. Returns STATUS_ERR_INVALID for a bad line, and names it in *error. */
enum status keyring_parse(struct keyring *ring, const char *purpose, struct bytes text, struct buf *error) MUST_CHECK;
/* Replaces the keys of a ring by those of `fresh`. The tag stays. */
enum keyring_change { KEYRING_SAME, KEYRING_CHANGED, KEYRING_LOST_FIRST };
enum keyring_change keyring_take(struct keyring *ring, const struct keyring *fresh);
void keyring_log_change(const char *option, enum keyring_change change, uint32_t count);
/* Eight hex digits for each key, in the file's order and separated by commas. They reveal nothing of the keys. */
struct fingerprints {
    char text[KEYRING_MAX * 9];
};
struct fingerprints keyring_fingerprints(const struct keyring *ring);
/* Fills the ring with a key that is no secret, for clusters without a key file. It encrypts nothing from an attacker. */
void keyring_well_known(struct keyring *ring, const char *purpose);
bool keyring_has_well_known(const struct keyring *ring, const char *purpose); /* a line of zeros gives that key */
/* Sets the tag. */
void keyring_cluster(struct keyring *ring, struct bytes name, uint32_t shards);

#endif
