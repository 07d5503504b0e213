#include "core/aead.h"

#include <limits.h>
#include <openssl/evp.h>
#include <pthread.h>
#include <sodium.h>
#include <stdlib.h>

_Static_assert(crypto_aead_xchacha20poly1305_ietf_ABYTES == AEAD_MAC_BYTES, "the size of the MAC");

static EVP_CIPHER *cipher; /* NULL where OpenSSL is limited to the ciphers of FIPS */

static void fetch_cipher(void) { cipher = EVP_CIPHER_fetch(NULL, "ChaCha20-Poly1305", NULL); }

static bool is_for_openssl(size_t len) {
    static pthread_once_t fetched = PTHREAD_ONCE_INIT;
    return len >= AEAD_LONG_BYTES && len <= INT_MAX && pthread_once(&fetched, fetch_cipher) == 0 && cipher;
}

static bool run(struct aead with, bool seals, struct bytes from, uint8_t *to, uint8_t mac[AEAD_MAC_BYTES]) {
    uint8_t subkey[crypto_core_hchacha20_OUTPUTBYTES], iv[12] = {0};
    int len;
    crypto_core_hchacha20(subkey, with.nonce, with.key, NULL);
    memcpy(iv + 4, with.nonce + crypto_core_hchacha20_INPUTBYTES, sizeof iv - 4);
    EVP_CIPHER_CTX *context = EVP_CIPHER_CTX_new();
    if (!context) abort();
    bool done = EVP_CipherInit_ex2(context, cipher, subkey, iv, seals, NULL) &&
                (!with.header.len || EVP_CipherUpdate(context, NULL, &len, with.header.data, (int)with.header.len)) &&
                EVP_CipherUpdate(context, to, &len, from.data, (int)from.len) &&
                (seals || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, AEAD_MAC_BYTES, mac) > 0) &&
                EVP_CipherFinal_ex(context, to + from.len, &len) &&
                (!seals || EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_GET_TAG, AEAD_MAC_BYTES, mac) > 0);
    EVP_CIPHER_CTX_free(context);
    sodium_memzero(subkey, sizeof subkey);
    return done;
}

void aead_seal(struct aead with, struct bytes plain, uint8_t *out) {
    if (!is_for_openssl(plain.len))
        crypto_aead_xchacha20poly1305_ietf_encrypt(out, NULL, plain.data, plain.len, with.header.data, with.header.len, NULL, with.nonce,
                                                   with.key);
    else if (!run(with, true, plain, out, out + plain.len))
        abort(); /* OpenSSL fails only for lack of memory, which mem_alloc treats alike */
}

bool aead_open(struct aead with, struct bytes sealed, uint8_t *out) {
    if (sealed.len < AEAD_MAC_BYTES) return false;
    struct bytes text = bytes_of(sealed.data, sealed.len - AEAD_MAC_BYTES);
    uint8_t mac[AEAD_MAC_BYTES];
    memcpy(mac, text.data + text.len, sizeof mac);
    if (!is_for_openssl(text.len))
        return !crypto_aead_xchacha20poly1305_ietf_decrypt_detached(out, NULL, text.data, text.len, mac, with.header.data, with.header.len,
                                                                    with.nonce, with.key);
    bool opens = run(with, false, text, out, mac);
    if (!opens) memset(out, 0, text.len);
    return opens;
}
