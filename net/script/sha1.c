/* OpenSSL's newer calls load its providers, which take 2 MB of a node that has no other use for them. */
#define OPENSSL_API_COMPAT 10101
#include "net/script/sha1.h"

#include <openssl/sha.h>

void sha1_hex(struct bytes text, char out[SHA1_HEX_BYTES]) {
    uint8_t digest[SHA_DIGEST_LENGTH];
    SHA_CTX context;
    SHA1_Init(&context);
    SHA1_Update(&context, text.data, text.len);
    SHA1_Final(digest, &context);
    for (size_t i = 0; i < SHA1_HEX_BYTES; i++) out[i] = "0123456789abcdef"[digest[i / 2] >> (i % 2 ? 0 : 4) & 15];
}
