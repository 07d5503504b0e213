#include "net/frontend/tls/client_openssl.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "core/log.h"
#include "core/mem.h"
#include "net/options/options.h"
#include "net/frontend/tls/context_openssl.h"

struct identity {
    int certificate, key, passphrase; /* option numbers */
};

static const struct identity AS_CLIENT = {OPTION_TLS_CLIENT_CERT_FILE, OPTION_TLS_CLIENT_KEY_FILE, OPTION_TLS_CLIENT_KEY_FILE_PASS},
                             AS_SERVER = {OPTION_TLS_CERT_FILE, OPTION_TLS_KEY_FILE, OPTION_TLS_KEY_FILE_PASS};

/* An empty option is no error. */
static bool load(SSL_CTX *context, const struct config *config, int option, int (*use)(SSL_CTX *, const char *), struct buf *error) {
    char *path = config_c_string(config, option);
    bool good = !*path || use(context, path) == 1 ||
                BUF_FAIL(error, "cannot load %s '%s': %s", option_table[option].name, path, tls_client_error(NULL, "unknown error"));
    mem_free(path);
    return good;
}

static bool load_authorities(SSL_CTX *context, const struct config *config, struct buf *error) {
    if (config_has_text(config, OPTION_TLS_CLIENT_CA_CERT_FILE))
        return load(context, config, OPTION_TLS_CLIENT_CA_CERT_FILE, SSL_CTX_load_verify_file, error);
    if (!config_has_text(config, OPTION_TLS_CA_CERT_FILE) && !config_has_text(config, OPTION_TLS_CA_CERT_DIR))
        SSL_CTX_set_default_verify_paths(context);
    return load(context, config, OPTION_TLS_CA_CERT_FILE, SSL_CTX_load_verify_file, error) &&
           load(context, config, OPTION_TLS_CA_CERT_DIR, SSL_CTX_load_verify_dir, error);
}

static int use_key(SSL_CTX *context, const char *path) { return SSL_CTX_use_PrivateKey_file(context, path, SSL_FILETYPE_PEM); }

static bool load_key(SSL_CTX *context, const struct config *config, struct identity own, struct buf *error) {
    char *passphrase = config_c_string(config, own.passphrase);
    SSL_CTX_set_default_passwd_cb_userdata(context, passphrase); /* even if empty, or OpenSSL would prompt on the terminal */
    bool good = load(context, config, own.key, use_key, error) ||
                BUF_FAIL(error, "; check it against %s and %s", option_table[own.certificate].name, option_table[own.passphrase].name);
    SSL_CTX_set_default_passwd_cb_userdata(context, NULL);
    mem_free(passphrase);
    return good;
}

/* A renewed key may come with a new passphrase in its file. */
static bool load_identity(SSL_CTX *context, struct config *config, struct buf *error) {
    struct identity own = config_has_text(config, AS_CLIENT.certificate) && config_has_text(config, AS_CLIENT.key) ? AS_CLIENT : AS_SERVER;
    if (!config_has_text(config, own.certificate) || !config_has_text(config, own.key)) return true;
    if (!load(context, config, own.certificate, SSL_CTX_use_certificate_chain_file, error)) return false;
    struct buf ignored = {0};
    bool good = load_key(context, config, own, &ignored);
    if (!good) config_reread_secret(config, own.passphrase, &ignored);
    buf_fini(&ignored);
    return good || load_key(context, config, own, error);
}

/* Certificates and SNI have a name without its trailing dot (RFC 6066, section 3). */
static bool expect_host(SSL *tls, const char *host) {
    char name[TLSEXT_MAXLEN_host_name + 1];
    int len = (int)strlen(host);
    if (snprintf(name, sizeof name, "%.*s", len - (len > 1 && host[len - 1] == '.'), host) >= (int)sizeof name) return false;
    SSL_set_verify(tls, SSL_VERIFY_PEER, NULL);
    return X509_VERIFY_PARAM_set1_ip_asc(SSL_get0_param(tls), name) || (SSL_set1_host(tls, name) && SSL_set_tlsext_host_name(tls, name));
}

static SSL *new_connection(struct config *config, struct buf *error) {
    SSL_CTX *context = SSL_CTX_new(TLS_client_method());
    bool good = context && tls_context_restrict_client(context, config, error) && load_authorities(context, config, error) &&
                load_identity(context, config, error);
    SSL *tls = good ? SSL_new(context) : NULL;
    if (!tls && !error->len) buf_put_str(error, "OpenSSL cannot start");
    SSL_CTX_free(context);
    return tls;
}

SSL *tls_client_new(struct config *config, const char *host, int fd, struct buf *error) {
    SSL *tls = new_connection(config, error);
    if (tls && !(expect_host(tls, host) && SSL_set_fd(tls, fd))) {
        buf_put_str(error, tls_client_error(NULL, "the host's name is too long"));
        SSL_free(tls);
        tls = NULL;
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

bool tls_client_check(struct config *config, struct buf *error) {
    if (config_has_text(config, AS_CLIENT.certificate) != config_has_text(config, AS_CLIENT.key))
        log_line(LOG_WARNING, "tls-client-cert-file and tls-client-key-file have no effect unless both are set");
    SSL *tls = new_connection(config, error);
    if (!tls) return false;
    SSL_free(tls);
    return true;
}
