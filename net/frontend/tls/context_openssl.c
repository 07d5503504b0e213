/* OpenSSL's errors about files say little, such as "no start line". So the files are read here, to give better errors. */
#define _GNU_SOURCE /* for memmem */
#include "net/frontend/tls/context_openssl.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <openssl/err.h>
#include <openssl/x509v3.h>
#include <sodium.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "core/mem.h"
#include "net/options/options.h"

#define DER_SEQUENCE 0x30 /* the first byte of DER and PKCS #12 */

enum auth_clients { AUTH_NO, AUTH_YES, AUTH_OPTIONAL };

struct making {
    const struct config *config;
    SSL_CTX *context;
    struct buf *error;
    bool is_client;
    int option;      /* the option being applied */
    char *text;      /* the option's value */
    struct buf file; /* the content of the file that the option names */
};

static const char *take_option(struct making *m, int option) {
    m->option = option;
    mem_free(m->text);
    return m->text = config_c_string(m->config, option);
}

static bool refuse(struct making *m, const char *why) {
    return BUF_FAIL(m->error, "%s '%s': %s", option_table[m->option].name, m->text, why);
}

static bool refuse_as_openssl(struct making *m) {
    const char *why = ERR_reason_error_string(ERR_peek_last_error());
    return refuse(m, why ? why : "OpenSSL cannot use it");
}

static bool file_has(const struct making *m, const char *text) { return memmem(m->file.data, m->file.len, text, strlen(text)) != NULL; }

#define FILE_BYTES_MAX (4 << 20)
#define REHASHED_NAME "????????.[0-9]*" /* OpenSSL looks at no other files of a directory */

static const char *read_whole(int fd, struct buf *out) {
    struct stat about;
    if (fstat(fd, &about) != 0) return strerror(errno);
    if (!S_ISREG(about.st_mode)) return "it is no regular file";
    if (about.st_size > FILE_BYTES_MAX) return "it is larger than 4 MB";
    buf_reserve(out, (size_t)about.st_size + 1);
    ssize_t got = read(fd, out->data, (size_t)about.st_size);
    if (got <= 0) return got ? strerror(errno) : "it is empty";
    out->len = (size_t)got;
    return NULL;
}

static const char *read_at(int directory, const char *path, struct buf *out) {
    int fd = openat(directory, path, O_RDONLY | O_CLOEXEC | O_NONBLOCK); /* a named pipe would block */
    if (fd < 0) return strerror(errno);
    const char *why = read_whole(fd, out);
    close(fd);
    return why;
}

/* Reads a file into an empty buffer. Returns NULL, or why it failed. Call tls_file_wipe in both cases. */
static const char *tls_file_read(const char *path, struct buf *out) { return read_at(AT_FDCWD, path, out); }

static void tls_file_wipe(struct buf *file) {
    if (file->cap) explicit_bzero(file->data, file->cap);
    buf_fini(file);
}

/* 0 for a file that cannot be read. */
static uint64_t hash_file(int directory, const char *path) {
    static const uint8_t key[crypto_shorthash_KEYBYTES];
    struct buf file = {0};
    uint64_t hash = 0;
    if (!read_at(directory, path, &file)) crypto_shorthash((uint8_t *)&hash, file.data, file.len, key);
    tls_file_wipe(&file);
    return hash;
}

static uint64_t hash_directory(const char *path) {
    DIR *directory = opendir(path);
    if (!directory) return 0;
    uint64_t sum = 1;
    for (const struct dirent *entry; (entry = readdir(directory));)
        if (fnmatch(REHASHED_NAME, entry->d_name, 0) == 0) sum += hash_file(dirfd(directory), entry->d_name);
    closedir(directory);
    return sum;
}

uint64_t tls_files_hash(const struct config *config) {
    static const int options[] = {OPTION_TLS_CERT_FILE, OPTION_TLS_KEY_FILE, OPTION_TLS_CA_CERT_FILE, OPTION_TLS_CA_CERT_DIR};
    uint64_t hash = 0;
    for (size_t i = 0; i < sizeof options / sizeof *options; i++) {
        char *path = config_c_string(config, options[i]);
        if (*path) hash = hash * 31 + (options[i] == OPTION_TLS_CA_CERT_DIR ? hash_directory(path) : hash_file(AT_FDCWD, path));
        mem_free(path);
    }
    return hash;
}

/* Returns NULL after an error. */
static BIO *open_pem(struct making *m, int option) {
    const char *path = take_option(m, option);
    tls_file_wipe(&m->file);
    const char *why = *path ? tls_file_read(path, &m->file) : "a port with TLS needs this option";
    if (!why && !file_has(m, "-----BEGIN "))
        why = m->file.data[0] == DER_SEQUENCE ? "it is not PEM, but seems to be DER or PKCS #12; openssl x509, pkey or pkcs12 converts it"
                                              : "it is not PEM: there is no line with -----BEGIN in ASCII";
    if (!why) return BIO_new_mem_buf(m->file.data, (int)m->file.len);
    refuse(m, why);
    return NULL;
}

/* Passes each certificate of a file to `use`, which takes references of its own. */
static bool each_certificate(struct making *m, int option, bool (*use)(SSL_CTX *context, X509 *certificate, int index)) {
    BIO *pem = open_pem(m, option);
    if (!pem) return false;
    int count = 0;
    bool used = true;
    for (X509 *certificate; used && (certificate = PEM_read_bio_X509_AUX(pem, NULL, NULL, "")); count++) {
        used = use(m->context, certificate, count);
        X509_free(certificate);
    }
    BIO_free(pem);
    if (!used) return refuse_as_openssl(m);
    if (ERR_GET_REASON(ERR_peek_last_error()) != PEM_R_NO_START_LINE) return refuse(m, "a certificate in it is damaged or cut off");
    ERR_clear_error();
    return count || refuse(m, file_has(m, "PRIVATE KEY-----") ? "it has a private key, but no certificate; are the files swapped?"
                                                              : "it has no certificate");
}

static bool use_own(SSL_CTX *context, X509 *certificate, int index) {
    return index ? SSL_CTX_add1_chain_cert(context, certificate) == 1 : SSL_CTX_use_certificate(context, certificate) == 1;
}

static bool use_authority(SSL_CTX *context, X509 *certificate, int index) {
    (void)index;
    return X509_STORE_add_cert(SSL_CTX_get_cert_store(context), certificate) == 1;
}

static const char *why_no_key(const struct making *m, bool has_passphrase) {
    if (!file_has(m, "PRIVATE KEY-----"))
        return file_has(m, "CERTIFICATE-----") ? "it has a certificate, but no private key" : "it has no private key";
    if (!file_has(m, "ENCRYPTED")) return "the key is damaged, or of a kind that OpenSSL does not read";
    return has_passphrase ? "tls-key-file-pass does not decrypt it" : "it is encrypted, and tls-key-file-pass is not set";
}

static bool use_key(struct making *m) {
    BIO *pem = open_pem(m, OPTION_TLS_KEY_FILE);
    if (!pem) return false;
    struct buf passphrase = {0};
    config_string(m->config, OPTION_TLS_KEY_FILE_PASS, &passphrase);
    buf_put_byte(&passphrase, 0);
    EVP_PKEY *key = PEM_read_bio_PrivateKey(pem, NULL, NULL, passphrase.data); /* with NULL, OpenSSL would prompt on the terminal */
    const char *why = key ? NULL : why_no_key(m, passphrase.len > 1);
    if (key && X509_check_private_key(SSL_CTX_get0_certificate(m->context), key) != 1)
        why = "it is not the key of the first certificate in tls-cert-file";
    bool used = why ? refuse(m, why) : SSL_CTX_use_PrivateKey(m->context, key) == 1 || refuse_as_openssl(m);
    explicit_bzero(passphrase.data, passphrase.len);
    buf_fini(&passphrase);
    EVP_PKEY_free(key);
    BIO_free(pem);
    return used;
}

static bool use_authorities(struct making *m) {
    static const int modes[] = {
        [AUTH_NO] = SSL_VERIFY_NONE, [AUTH_YES] = SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, [AUTH_OPTIONAL] = SSL_VERIFY_PEER};
    int64_t auth = config_integer(m->config, OPTION_TLS_AUTH_CLIENTS);
    SSL_CTX_set_verify(m->context, modes[auth], NULL);
    bool has_file = *take_option(m, OPTION_TLS_CA_CERT_FILE);
    if (has_file && !each_certificate(m, OPTION_TLS_CA_CERT_FILE, use_authority)) return false;
    const char *path = take_option(m, OPTION_TLS_CA_CERT_DIR);
    if (*path) {
        DIR *directory = opendir(path); /* OpenSSL would check it only when a client connects */
        if (!directory) return refuse(m, strerror(errno));
        closedir(directory);
        return SSL_CTX_load_verify_locations(m->context, NULL, path) == 1 || refuse_as_openssl(m);
    }
    if (has_file || auth == AUTH_NO) return true;
    return BUF_FAIL(
        m->error,
        "tls-ca-cert-file or tls-ca-cert-dir is needed to check the certificates of clients; if they have none, set tls-auth-clients no");
}

/* A client skips older versions, since a node without a TLS port accepts any redis.conf that lists them. */
static bool use_protocols(struct making *m) {
    bool two = false, three = false;
    for (const char *at = take_option(m, OPTION_TLS_PROTOCOLS); *(at += strspn(at, " "));) {
        struct bytes word = bytes_of(at, strcspn(at, " "));
        at += word.len;
        if (bytes_is(word, "tlsv1.2"))
            two = true;
        else if (bytes_is(word, "tlsv1.3"))
            three = true;
        else if (!m->is_client)
            return refuse(m, "only TLSv1.2 and TLSv1.3 are spoken");
    }
    SSL_CTX_set_min_proto_version(m->context, three && !two ? TLS1_3_VERSION : TLS1_2_VERSION);
    SSL_CTX_set_max_proto_version(m->context, two && !three ? TLS1_2_VERSION : TLS1_3_VERSION);
    return true;
}

static bool use_ciphers(struct making *m, int option, int (*set)(SSL_CTX *context, const char *names)) {
    const char *names = take_option(m, option);
    return !*names || set(m->context, names) == 1 || refuse(m, "OpenSSL knows none of these ciphers");
}

static bool use_algorithms(struct making *m) {
    return use_protocols(m) && use_ciphers(m, OPTION_TLS_CIPHERS, SSL_CTX_set_cipher_list) &&
           use_ciphers(m, OPTION_TLS_CIPHERSUITES, SSL_CTX_set_ciphersuites);
}

bool tls_context_restrict_client(SSL_CTX *context, const struct config *config, struct buf *error) {
    struct making m = {.config = config, .context = context, .error = error, .is_client = true};
    bool good = use_algorithms(&m);
    mem_free(m.text);
    return good;
}

static void use_sessions(SSL_CTX *context, const struct config *config) {
    static const unsigned char ID[] = "anneal"; /* without one, sessions with client certificates cannot be resumed */
    SSL_CTX_set_session_id_context(context, ID, sizeof ID);
    SSL_CTX_sess_set_cache_size(context, config_integer(config, OPTION_TLS_SESSION_CACHE_SIZE));
    SSL_CTX_set_timeout(context, config_integer(config, OPTION_TLS_SESSION_CACHE_TIMEOUT));
    if (config_bool(config, OPTION_TLS_SESSION_CACHING)) return;
    SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);
    SSL_CTX_set_options(context, SSL_OP_NO_TICKET);
    SSL_CTX_set_num_tickets(context, 0);
}

/* Reading ahead takes a record with one system call instead of two. Without AUTO_RETRY, a client that sends only key updates cannot keep a
 * thread in one read. Requests are self-delimiting, so a client may leave without close_notify. */
static void use_modes(SSL_CTX *context, const struct config *config) {
    SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_COMPRESSION | SSL_OP_IGNORE_UNEXPECTED_EOF);
    if (config_bool(config, OPTION_TLS_PREFER_SERVER_CIPHERS)) SSL_CTX_set_options(context, SSL_OP_CIPHER_SERVER_PREFERENCE);
    SSL_CTX_set_mode(context, SSL_MODE_ENABLE_PARTIAL_WRITE | SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER | SSL_MODE_RELEASE_BUFFERS);
    SSL_CTX_clear_mode(context, SSL_MODE_AUTO_RETRY);
    SSL_CTX_set_read_ahead(context, 1);
    SSL_CTX_set_max_cert_list(context, TLS_HANDSHAKE_BYTES_MAX);
}

SSL_CTX *tls_context_new(const struct config *config, struct buf *error) {
    struct making m = {.config = config, .context = SSL_CTX_new(TLS_server_method()), .error = error};
    if (!m.context) buf_put_str(error, "OpenSSL cannot start");
    bool made =
        m.context && each_certificate(&m, OPTION_TLS_CERT_FILE, use_own) && use_key(&m) && use_authorities(&m) && use_algorithms(&m);
    tls_file_wipe(&m.file);
    mem_free(m.text);
    ERR_clear_error();
    if (!made) {
        SSL_CTX_free(m.context);
        return NULL;
    }
    use_sessions(m.context, config);
    use_modes(m.context, config);
    return m.context;
}

static int64_t seconds_of(const ASN1_TIME *time) {
    struct tm parts;
    return ASN1_TIME_to_tm(time, &parts) == 1 ? timegm(&parts) : 0;
}

static int64_t expires_s(const X509 *certificate) { return seconds_of(X509_get0_notAfter(certificate)); }

int64_t tls_context_expires_s(SSL_CTX *context) {
    int64_t first_s = expires_s(SSL_CTX_get0_certificate(context));
    STACK_OF(X509) *chain = NULL;
    SSL_CTX_get0_chain_certs(context, &chain);
    for (int i = 0; i < sk_X509_num(chain); i++) {
        int64_t end_s = expires_s(sk_X509_value(chain, i));
        if (end_s < first_s) first_s = end_s;
    }
    return first_s;
}

int64_t tls_context_ca_expires_s(SSL_CTX *context) {
    STACK_OF(X509_OBJECT) *all = X509_STORE_get0_objects(SSL_CTX_get_cert_store(context));
    int64_t first_s = 0;
    for (int i = 0; i < sk_X509_OBJECT_num(all); i++) {
        int64_t end_s = expires_s(X509_OBJECT_get0_X509(sk_X509_OBJECT_value(all, i)));
        if (!i || end_s < first_s) first_s = end_s;
    }
    return first_s;
}

static bool has_intermediate_for(SSL_CTX *context, X509 *leaf) {
    STACK_OF(X509) *chain = NULL;
    SSL_CTX_get0_chain_certs(context, &chain);
    for (int i = 0; i < sk_X509_num(chain); i++) {
        X509 *issuer = sk_X509_value(chain, i);
        if (X509_check_issued(issuer, leaf) == X509_V_OK && X509_check_issued(issuer, issuer) != X509_V_OK) return true;
    }
    return false;
}

const char *tls_context_why_worse(SSL_CTX *renewed, SSL_CTX *old, int64_t now_s) {
    X509 *leaf = SSL_CTX_get0_certificate(renewed);
    if (expires_s(SSL_CTX_get0_certificate(old)) < now_s) return NULL;
    if (expires_s(leaf) < now_s) return "has expired";
    if (seconds_of(X509_get0_notBefore(leaf)) > now_s) return "is not valid yet";
    if (has_intermediate_for(old, leaf) && !has_intermediate_for(renewed, leaf)) return "lacks its intermediate certificate";
    return NULL;
}
