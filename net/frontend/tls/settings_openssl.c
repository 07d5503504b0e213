/* The context that is in use, and how it is replaced. OpenSSL counts references, so an old one lives until its last connection ends.
 *
 * A renewal may write its files one by one, and in pieces. So changed files are loaded only after they have stayed the same for SETTLE_S.
 * Files that were refused are tried again, since time alone may make them valid. */
#include "net/frontend/tls/settings_openssl.h"

#include <limits.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "core/locks.h"
#include "core/log.h"
#include "core/mem.h"
#include "core/thread_posix.h"
#include "net/clients/host.h"
#include "net/options/options.h"
#include "net/frontend/tls/context_openssl.h"

#define FIRST_OPTION OPTION_TLS_CERT_FILE
#define LAST_OPTION OPTION_TLS_SESSION_CACHE_TIMEOUT
#define SETTLE_S 1
#define RETRY_S 10

struct tls {
    struct host *host;
    pthread_mutex_t changing; /* held while files are read, so that the context fits the options */
    pthread_mutex_t lock;     /* guards the pointer to the context; a handshake waits for no file */
    SSL_CTX *context;
    struct tls_watcher *watcher;
    uint64_t loaded_hash, seen_hash; /* hashes of the files: before the context was made, and at the last check */
    bool has_warned;                 /* about the files of seen_hash */
};

static void put_to_use(struct tls *tls, SSL_CTX *context, uint64_t files_hash) {
    tls->loaded_hash = tls->seen_hash = files_hash;
    atomic_store(&tls->host->tls_ca_expires_s, tls_context_ca_expires_s(context));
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

/* Returns NULL on failure. No operator has asked for this reload, so it is stricter than SIGHUP. */
static SSL_CTX *renewed_context(struct tls *tls, struct buf *error) {
    if (config_reread_secret(tls->host->config, OPTION_TLS_KEY_FILE_PASS, error) == CONFIG_REREAD_FAILED) buf_put_str(error, "; ");
    SSL_CTX *context = tls_context_new(tls->host->config, error);
    const char *why = context ? tls_context_why_worse(context, tls->context, node_now(tls->host->node).wall_ms / 1000) : NULL;
    if (!why) return context;
    buf_printf(error, "the certificate in tls-cert-file %s; SIGHUP loads it anyway", why);
    SSL_CTX_free(context);
    return NULL;
}

static void renew(struct tls *tls) {
    struct buf why = {0};
    SSL_CTX *context = renewed_context(tls, &why);
    if (tls_files_hash(tls->host->config) != tls->seen_hash) {
        SSL_CTX_free(context); /* the files changed while they were read */
    } else if (context) {
        put_to_use(tls, context, tls->seen_hash);
        log_line(LOG_NOTICE, "the TLS files have changed, and new connections use them");
        atomic_fetch_add(&tls->host->tls_renewals, 1);
    } else if (!tls->has_warned) {
        tls->has_warned = true;
        log_line(LOG_WARNING, "the TLS files have changed, but the old ones stay in use: %.*s", (int)why.len, (char *)why.data);
        atomic_fetch_add(&tls->host->tls_renewals_refused, 1);
    }
    buf_fini(&why);
}

static int64_t check_interval_s(const struct tls *tls) {
    const struct config *config = tls->host->config;
    return config_bool(config, OPTION_TLS_ROTATION) ? config_integer(config, OPTION_TLS_AUTO_RELOAD_INTERVAL) : 0;
}

/* Returns the seconds until the next check. */
static int64_t check_files(void *arg) {
    struct tls *tls = arg;
    int64_t pause_s = check_interval_s(tls);
    if (!pause_s) return 0;
    pthread_mutex_lock(&tls->changing);
    uint64_t hash = tls_files_hash(tls->host->config);
    if (hash != tls->seen_hash) {
        tls->seen_hash = hash;
        tls->has_warned = false;
        pause_s = SETTLE_S;
    } else if (hash != tls->loaded_hash) {
        renew(tls);
        if (pause_s > RETRY_S) pause_s = RETRY_S;
    }
    pthread_mutex_unlock(&tls->changing);
    return pause_s;
}

bool tls_is_wanted(const struct config *config) {
    return config_integer(config, OPTION_TLS_PORT) || config_integer(config, OPTION_MEMCACHED_TLS_PORT) ||
           config_integer(config, OPTION_HTTP_TLS_PORT) || config_integer(config, OPTION_CLUSTER_CLIENT_TLS_PORT) ||
           config_integer(config, OPTION_SENTINEL_TLS_PORT) || config_integer(config, OPTION_REST_TLS_PORT);
}

/* The thread that checks for renewed certificates. It polls, since inotify sees neither NFS nor a symbolic link that is swapped further up
 * the path. */

struct tls_watcher {
    int64_t (*check)(void *arg);
    void *arg;
    int64_t pause_s;
    int wake;
    atomic_bool stopping;
    pthread_t thread;
};

static int timeout_ms(int64_t pause_s) {
    if (!pause_s) return -1;
    return pause_s < INT_MAX / 1000 ? (int)pause_s * 1000 : INT_MAX;
}

static void *run(void *arg) {
    struct tls_watcher *w = arg;
    for (;;) {
        eventfd_t count;
        if (poll(&(struct pollfd){.fd = w->wake, .events = POLLIN}, 1, timeout_ms(w->pause_s)) > 0) eventfd_read(w->wake, &count);
        if (atomic_load(&w->stopping)) return NULL;
        w->pause_s = w->check(w->arg);
    }
}

/* Calls `check` after pause_s, and again after the seconds that it returns. A pause of 0 is infinite. Returns NULL if no thread can be
 * started. */
static struct tls_watcher *tls_watcher_open(int64_t pause_s, int64_t (*check)(void *arg), void *arg) {
    struct tls_watcher *w = mem_alloc(sizeof *w);
    *w = (struct tls_watcher){.check = check, .arg = arg, .pause_s = pause_s, .wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK)};
    if (w->wake >= 0 && thread_start(&w->thread, run, w)) return w;
    if (w->wake >= 0) close(w->wake);
    mem_free(w);
    return NULL;
}

/* Ends the current pause. Any thread. */
static void tls_watcher_wake(struct tls_watcher *w) { eventfd_write(w->wake, 1); }

static void tls_watcher_close(struct tls_watcher *w) {
    atomic_store(&w->stopping, true);
    tls_watcher_wake(w);
    pthread_join(w->thread, NULL);
    close(w->wake);
    mem_free(w);
}

struct tls *tls_open(struct host *host, struct buf *error) {
    struct tls *tls = mem_zero(1, sizeof *tls);
    tls->host = host;
    lock_init(&tls->changing, LOCK_TLS_CHANGING);
    lock_init(&tls->lock, LOCK_TLS_CONTEXT);
    if (tls_reload(tls, error)) {
        tls->watcher = tls_watcher_open(check_interval_s(tls), check_files, tls);
        if (tls->watcher) return tls;
        buf_put_str(error, "cannot start a thread");
    }
    tls_close(tls);
    return NULL;
}

void tls_close(struct tls *tls) {
    if (tls->watcher) tls_watcher_close(tls->watcher);
    SSL_CTX_free(tls->context);
    pthread_mutex_destroy(&tls->changing);
    pthread_mutex_destroy(&tls->lock);
    mem_free(tls);
}

bool tls_reload(struct tls *tls, struct buf *error) {
    pthread_mutex_lock(&tls->changing);
    uint64_t hash = tls_files_hash(tls->host->config);
    SSL_CTX *context = tls_context_new(tls->host->config, error);
    if (context) put_to_use(tls, context, hash);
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
    uint64_t hash = tls_files_hash(trial);
    SSL_CTX *context = status == STATUS_OK ? tls_context_new(trial, error) : NULL;
    config_free(trial);
    if (status != STATUS_OK) return status;
    *failed = first;
    status = context ? config_set(tls->host->config, pairs, count, failed, error) : STATUS_ERR_INVALID;
    if (status == STATUS_OK)
        put_to_use(tls, context, hash);
    else
        SSL_CTX_free(context);
    return status;
}

static enum status set_options(struct tls *tls, const struct config_pair *pairs, size_t count, size_t *failed, struct buf *error) {
    size_t first = 0;
    while (first < count && !is_about_tls(pairs[first].name)) first++;
    if (first == count) return config_set(tls->host->config, pairs, count, failed, error);
    *failed = first;
    pthread_mutex_lock(&tls->changing);
    enum status status = set_and_reload(tls, pairs, count, failed, error);
    pthread_mutex_unlock(&tls->changing);
    return status;
}

enum status tls_set_options(struct tls *tls, const struct config_pair *pairs, size_t count, size_t *failed, struct buf *error) {
    int64_t before_s = check_interval_s(tls);
    enum status status = set_options(tls, pairs, count, failed, error);
    if (check_interval_s(tls) != before_s) tls_watcher_wake(tls->watcher);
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
