/* The context that is in use, and how it is replaced. OpenSSL counts references, so an old one lives until its last connection ends. */
#include "net/tls/settings_openssl.h"

#include "core/log.h"
#include "core/mem.h"
#include "net/clients/host.h"
#include "net/options.h"
#include "net/tls/context_openssl.h"

#define FIRST_OPTION OPTION_TLS_CERT_FILE
#define LAST_OPTION OPTION_TLS_SESSION_CACHE_TIMEOUT

struct tls {
    struct host *host;
    pthread_mutex_t changing; /* held while files are read, so that the context fits the options */
    pthread_mutex_t lock;     /* guards the pointer to the context; a handshake waits for no file */
    SSL_CTX *context;
};

static void put_to_use(struct tls *tls, SSL_CTX *context) {
    int64_t expires_s = tls_context_expires_s(context);
    if (expires_s < node_now(tls->host->node).wall_ms / 1000)
        log_line(LOG_WARNING, "a certificate in tls-cert-file has expired, so clients may refuse it");
    pthread_mutex_lock(&tls->lock);
    SSL_CTX *old = tls->context;
    tls->context = context;
    pthread_mutex_unlock(&tls->lock);
    atomic_store(&tls->host->tls_expires_s, expires_s);
    SSL_CTX_free(old);
}

bool tls_is_wanted(const struct config *config) {
    return config_integer(config, OPTION_TLS_PORT) || config_integer(config, OPTION_MEMCACHED_TLS_PORT) ||
           config_integer(config, OPTION_HTTP_TLS_PORT) || config_integer(config, OPTION_CLUSTER_CLIENT_TLS_PORT);
}

struct tls *tls_open(struct host *host, struct buf *error) {
    struct tls *tls = mem_zero(1, sizeof *tls);
    tls->host = host;
    pthread_mutex_init(&tls->changing, NULL);
    pthread_mutex_init(&tls->lock, NULL);
    if (tls_reload(tls, error)) return tls;
    tls_close(tls);
    return NULL;
}

void tls_close(struct tls *tls) {
    SSL_CTX_free(tls->context);
    pthread_mutex_destroy(&tls->changing);
    pthread_mutex_destroy(&tls->lock);
    mem_free(tls);
}

bool tls_reload(struct tls *tls, struct buf *error) {
    pthread_mutex_lock(&tls->changing);
    SSL_CTX *context = tls_context_new(tls->host->config, error);
    if (context) put_to_use(tls, context);
    pthread_mutex_unlock(&tls->changing);
    return context != NULL;
}

static bool is_about_tls(struct bytes name) {
    for (int i = FIRST_OPTION; i <= LAST_OPTION; i++)
        if (bytes_is(name, option_table[i].name)) return true;
    return false;
}

static enum status copy_options(const struct config *from, struct config *to, struct buf *error) {
    enum status status = STATUS_OK;
    for (int i = FIRST_OPTION; i <= LAST_OPTION && status == STATUS_OK; i++) {
        struct buf text = {0};
        size_t failed;
        config_text(from, i, &text);
        if (text.len) status = config_set(to, &(struct config_pair){bytes_str(option_table[i].name), buf_bytes(&text)}, 1, &failed, error);
        buf_fini(&text);
    }
    return status;
}

/* Tries the pairs on a copy of the options first. */
static enum status set_and_reload(struct tls *tls, const struct config_pair *pairs, size_t count, size_t *failed, struct buf *error) {
    size_t first = *failed;
    struct config *trial = options_new();
    enum status status = copy_options(tls->host->config, trial, error);
    if (status == STATUS_OK) status = config_set(trial, pairs, count, failed, error);
    SSL_CTX *context = status == STATUS_OK ? tls_context_new(trial, error) : NULL;
    config_free(trial);
    if (status != STATUS_OK) return status;
    *failed = first;
    status = context ? config_set(tls->host->config, pairs, count, failed, error) : STATUS_ERR_INVALID;
    if (status == STATUS_OK)
        put_to_use(tls, context);
    else
        SSL_CTX_free(context);
    return status;
}

enum status tls_set_options(struct tls *tls, const struct config_pair *pairs, size_t count, size_t *failed, struct buf *error) {
    size_t first = 0;
    while (first < count && !is_about_tls(pairs[first].name)) first++;
    if (first == count) return config_set(tls->host->config, pairs, count, failed, error);
    *failed = first;
    pthread_mutex_lock(&tls->changing);
    enum status status = set_and_reload(tls, pairs, count, failed, error);
    pthread_mutex_unlock(&tls->changing);
    return status;
}

SSL *tls_new_connection(struct tls *tls) {
    pthread_mutex_lock(&tls->lock);
    SSL *ssl = SSL_new(tls->context);
    pthread_mutex_unlock(&tls->lock);
    return ssl;
}

struct host *tls_host(const struct tls *tls) {
    return tls->host;
}
