#include "net/tls/client_openssl.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "core/mem.h"
#include "net/options.h"

/* Returns NULL if the option is empty. */
static const char *path_of(const struct config *config, enum option option, struct buf *text) {
    config_string(config, (int)option, text);
    buf_put_byte(text, 0);
    return text->len > 1 ? (const char *)text->data : NULL;
}

static bool load_files(SSL_CTX *context, const struct config *config) {
    struct buf texts[4] = {{0}};
    const char *authority = path_of(config, OPTION_TLS_CA_CERT_FILE, &texts[0]),
               *folder = path_of(config, OPTION_TLS_CA_CERT_DIR, &texts[1]);
    const char *certificate = path_of(config, OPTION_TLS_CERT_FILE, &texts[2]), *key = path_of(config, OPTION_TLS_KEY_FILE, &texts[3]);
    char *password = config_c_string(config, OPTION_TLS_KEY_FILE_PASS);
    SSL_CTX_set_default_passwd_cb_userdata(context, password); /* also an empty one, or OpenSSL would ask at the terminal */
    bool good = authority || folder ? SSL_CTX_load_verify_locations(context, authority, folder) : SSL_CTX_set_default_verify_paths(context);
    if (good && certificate && key)
        good = SSL_CTX_use_certificate_chain_file(context, certificate) && SSL_CTX_use_PrivateKey_file(context, key, SSL_FILETYPE_PEM);
    SSL_CTX_set_default_passwd_cb_userdata(context, NULL);
    mem_free(password);
    for (size_t i = 0; i < 4; i++) buf_fini(&texts[i]);
    return good;
}

static SSL *new_connection(const struct config *config) {
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    SSL *tls = context && SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION) && load_files(context, config) ? SSL_new(context) : NULL;
    SSL_CTX_free(context);
    return tls;
}

SSL *tls_client_new(const struct config *config, const char *host, int fd) {
    SSL *tls = new_connection(config);
    if (!tls) return NULL;
    SSL_set_verify(tls, SSL_VERIFY_PEER, NULL);
    bool is_named =
        X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(tls), host) || (SSL_set1_host(tls, host) && SSL_set_tlsext_host_name(tls, host));
    if (!is_named || !SSL_set_fd(tls, fd)) {
        SSL_free(tls);
        return NULL;
    }
    ERR_clear_error();
    return tls;
}

const char *tls_client_error(const SSL *tls, const char *otherwise) {
    long verdict = tls ? SSL_get_verify_result(tls) : X509_V_OK;
    const char *why = verdict != X509_V_OK ? X509_verify_cert_error_string(verdict) : ERR_reason_error_string(ERR_peek_last_error());
    if (ERR_SYSTEM_ERROR(ERR_peek_error())) why = strerror(ERR_GET_REASON(ERR_peek_error()));
    ERR_clear_error();
    return why ? why : otherwise;
}

bool tls_client_check(const struct config *config, struct buf *error) {
    SSL *tls = new_connection(config);
    if (!tls)
        return BUF_FAIL(error, "cannot load tls-ca-cert-file, tls-cert-file or tls-key-file: %s", tls_client_error(NULL, "unknown error"));
    SSL_free(tls);
    return true;
}
