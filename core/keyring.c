#include "core/keyring.h"

#include <assert.h>
#include <sodium.h>
#include <stdio.h>

#include "core/log.h"
#include "core/text.h"

static void add_key(struct keyring *ring, const char *purpose, const uint8_t secret[KEYRING_KEY_BYTES]) {
    int failed = crypto_generichash(ring->key[ring->count++], KEYRING_KEY_BYTES, (const uint8_t *)purpose, strlen(purpose), secret,
                                    KEYRING_KEY_BYTES);
    assert(!failed);
    (void)failed;
}

static bool read_key(struct bytes line, uint8_t secret[KEYRING_KEY_BYTES]) {
    size_t len = 0;
    const char *end;
    return line.len == 2 * KEYRING_KEY_BYTES &&
           sodium_hex2bin(secret, KEYRING_KEY_BYTES, (const char *)line.data, line.len, NULL, &len, &end) == 0 &&
           len == KEYRING_KEY_BYTES;
}

/* Errors name the number of a line and never quote it, since it may hold most of a key. */
enum status keyring_parse(struct keyring *ring, const char *purpose, struct bytes text, struct buf *error) {
    if (sodium_init() < 0) return STATUS_ERR_IO;
    struct keyring read = {.tag = ring->tag};
    uint8_t secret[KEYRING_KEY_BYTES];
    unsigned number = 1;
    enum status status = STATUS_ERR_INVALID;
    text_skip_bom(&text);
    for (; text.len; number++) {
        struct bytes whole = text_take_line(&text), line = text_trim(text_take_until(&whole, '#'));
        if (!line.len) continue;
        if (!read_key(line, secret)) {
            buf_printf(error, "line %u: a key is 64 hex digits; make one with: openssl rand -hex 32", number);
            goto out;
        }
        if (read.count == KEYRING_MAX) {
            buf_printf(error, "line %u: there are more than %d keys; remove old ones", number, KEYRING_MAX);
            goto out;
        }
        add_key(&read, purpose, secret);
    }
    if (!read.count) {
        buf_put_str(error, "the file has no key; make one with: openssl rand -hex 32");
        goto out;
    }
    *ring = read;
    status = STATUS_OK;
out:
    sodium_memzero(secret, sizeof secret);
    sodium_memzero(&read, sizeof read);
    return status;
}

static bool has_key(const struct keyring *ring, const uint8_t key[KEYRING_KEY_BYTES]) {
    bool has = false;
    for (uint32_t i = 0; i < ring->count; i++) has |= sodium_memcmp(ring->key[i], key, KEYRING_KEY_BYTES) == 0;
    return has;
}

enum keyring_change keyring_take(struct keyring *ring, const struct keyring *fresh) {
    enum keyring_change change = has_key(fresh, ring->key[0]) ? KEYRING_CHANGED : KEYRING_LOST_FIRST;
    if (ring->count == fresh->count && sodium_memcmp(ring->key, fresh->key, (size_t)ring->count * KEYRING_KEY_BYTES) == 0) return KEYRING_SAME;
    memcpy(ring->key, fresh->key, sizeof ring->key);
    ring->count = fresh->count;
    return change;
}

void keyring_log_change(const char *option, enum keyring_change change, uint32_t count) {
    if (change != KEYRING_SAME) log_line(LOG_NOTICE, "%s has changed: %u %s in use", option, count, count == 1 ? "key is" : "keys are");
    if (change == KEYRING_LOST_FIRST)
        log_line(LOG_WARNING, "%s no longer has the previous encryption key, so data encrypted with it cannot be read; "
                              "to undo that, add it as the last line and send SIGHUP again", option);
}

struct fingerprints keyring_fingerprints(const struct keyring *ring) {
    struct fingerprints out = {""};
    uint8_t hash[crypto_generichash_BYTES_MIN];
    for (size_t i = 0; i < ring->count; i++) {
        crypto_generichash(hash, sizeof hash, (const uint8_t *)"fingerprint", 11, ring->key[i], KEYRING_KEY_BYTES);
        sodium_bin2hex(out.text + 9 * i, 9, hash, 4);
        if (i) out.text[9 * i - 1] = ',';
    }
    return out;
}

void keyring_well_known(struct keyring *ring, const char *purpose) {
    int failed = sodium_init() < 0;
    assert(!failed);
    (void)failed;
    static const uint8_t nothing[KEYRING_KEY_BYTES];
    ring->count = 0;
    add_key(ring, purpose, nothing);
}

bool keyring_has_well_known(const struct keyring *ring, const char *purpose) {
    struct keyring known;
    keyring_well_known(&known, purpose);
    return has_key(ring, known.key[0]);
}

void keyring_cluster(struct keyring *ring, struct bytes name, uint32_t shards) {
    char purpose[48];
    uint8_t hash[16];
    crypto_generichash_state state;
    snprintf(purpose, sizeof purpose, "anneal cluster of %u shards", shards);
    crypto_generichash_init(&state, NULL, 0, sizeof hash);
    crypto_generichash_update(&state, (const uint8_t *)purpose, strlen(purpose) + 1);
    if (name.len) crypto_generichash_update(&state, name.data, name.len);
    crypto_generichash_final(&state, hash, sizeof hash);
    ring->tag = 0;
    for (int i = 0; i < 8; i++) ring->tag = ring->tag << 8 | hash[i];
}
