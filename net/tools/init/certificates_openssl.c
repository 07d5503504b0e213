/* The extensions are those that strict clients ask for, as Python does from 3.13 on. */
#include "net/tools/init/plan.h"

#include <openssl/pem.h>
#include <openssl/x509v3.h>

#define NODE_DAYS 365
#define CA_DAYS 7300
#define SERIAL_BITS 127

static bool take_pem(BIO *pem, bool was_written, struct buf *out) {
    char *text = NULL;
    long len = was_written ? BIO_get_mem_data(pem, &text) : 0;
    if (len > 0) buf_put(out, text, (size_t)len);
    BIO_free(pem);
    return len > 0;
}

bool certificate_make_key(struct buf *out) {
    EVP_PKEY *key = EVP_EC_gen("P-256");
    BIO *pem = BIO_new(BIO_s_secmem());
    bool made = take_pem(pem, key && PEM_write_bio_PrivateKey(pem, key, NULL, NULL, 0, NULL, NULL), out);
    EVP_PKEY_free(key);
    return made;
}

static EVP_PKEY *read_key(struct bytes text) {
    BIO *pem = BIO_new_mem_buf(text.data, (int)text.len);
    EVP_PKEY *key = pem ? PEM_read_bio_PrivateKey(pem, NULL, NULL, NULL) : NULL; /* asks for the passphrase of an encrypted key */
    BIO_free(pem);
    return key;
}

static bool extend(X509 *certificate, X509 *issuer, int kind, const char *value) {
    X509V3_CTX context;
    X509V3_set_ctx(&context, issuer, certificate, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_conf_nid(NULL, &context, kind, value);
    bool added = extension && X509_add_ext(certificate, extension, -1);
    X509_EXTENSION_free(extension);
    return added;
}

/* It is valid from yesterday, since a host's clock may be behind. */
static bool fill(X509 *c, X509 *issuer, const struct certificate_request *r) {
    bool is_ca = c == issuer;
    BIGNUM *serial = BN_new();
    bool good =
        serial && BN_rand(serial, SERIAL_BITS, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) && BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(c));
    BN_free(serial);
    return good && X509_set_version(c, X509_VERSION_3) &&
           X509_NAME_add_entry_by_txt(X509_get_subject_name(c), "CN", MBSTRING_UTF8, (const unsigned char *)r->name, -1, -1, 0) &&
           X509_set_issuer_name(c, X509_get_subject_name(issuer)) && X509_time_adj_ex(X509_getm_notBefore(c), -1, 0, NULL) &&
           X509_time_adj_ex(X509_getm_notAfter(c), is_ca ? CA_DAYS : NODE_DAYS, 0, NULL) &&
           extend(c, issuer, NID_basic_constraints, is_ca ? "critical,CA:TRUE,pathlen:0" : "critical,CA:FALSE") &&
           extend(c, issuer, NID_key_usage, is_ca ? "critical,keyCertSign,cRLSign" : "critical,digitalSignature") &&
           extend(c, issuer, NID_subject_key_identifier, "hash") &&
           (is_ca ||
            (extend(c, issuer, NID_authority_key_identifier, "keyid") && extend(c, issuer, NID_ext_key_usage, "serverAuth,clientAuth") &&
             extend(c, issuer, NID_subject_alt_name, r->alternative_names)));
}

bool certificate_make(const struct certificate_request *r, struct buf *out) {
    EVP_PKEY *key = read_key(r->key), *ca_key = read_key(r->ca_key);
    BIO *ca_pem = r->ca.len ? BIO_new_mem_buf(r->ca.data, (int)r->ca.len) : NULL, *pem = BIO_new(BIO_s_mem());
    X509 *certificate = X509_new(), *ca = ca_pem ? PEM_read_bio_X509(ca_pem, NULL, NULL, NULL) : NULL;
    X509 *issuer = r->alternative_names ? ca : certificate;
    bool is_signed = key && ca_key && certificate && issuer && X509_set_pubkey(certificate, key) &&
                     X509_check_private_key(issuer, ca_key) && fill(certificate, issuer, r) && X509_sign(certificate, ca_key, EVP_sha256());
    bool made = take_pem(pem, is_signed && PEM_write_bio_X509(pem, certificate), out);
    X509_free(certificate);
    X509_free(ca);
    BIO_free(ca_pem);
    EVP_PKEY_free(key);
    EVP_PKEY_free(ca_key);
    return made;
}
