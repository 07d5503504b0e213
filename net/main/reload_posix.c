#include "net/main/reload_posix.h"

#include <signal.h>
#include <unistd.h>

#include "core/config_posix.h"
#include "core/os_posix.h"
#include "core/thread_posix.h"
#include "net/clients/accounts.h"
#include "net/main/logfile_posix.h"
#include "net/node/mesh.h"
#include "net/tls/tls.h"

struct reloader {
    struct app *app;
    pthread_t thread;
    atomic_bool stopping;
    bool ends_with_terminal;
};

static void warn(const char *what, const struct buf *why) {
    log_line(LOG_WARNING, "SIGHUP: %s: %.*s", what, (int)why->len, (char *)why->data);
}

static void reread_cluster_keys(struct app *a) {
    struct keyring keys = {0};
    struct buf why = {0};
    enum status status = config_read_keys(a->config, OPTION_CLUSTER_KEY_FILE, KEYRING_GOSSIP, &keys, &why);
    if (status == STATUS_OK) keyring_log_change("cluster-key-file", node_set_keys(a->node, &keys), keys.count);
    if (why.len) warn("the cluster's keys stay as they are", &why);
    explicit_bzero(&keys, sizeof keys);
    buf_fini(&why);
}

static void reread_secrets(struct app *a) {
    for (int i = 0; i < OPTION_COUNT; i++) {
        struct buf why = {0};
        struct bytes name = bytes_str(option_table[i].name);
        enum config_reread result = config_reread_secret(a->config, i, &why);
        if (result == CONFIG_REREAD_CHANGED) log_line(LOG_NOTICE, "%s has changed", option_table[i].name);
        if (result == CONFIG_REREAD_CHANGED) options_warn(a->config, &name);
        if (result == CONFIG_REREAD_CHANGED && i == OPTION_REQUIREPASS) accounts_follow_password(&a->host, NULL);
        if (result == CONFIG_REREAD_FAILED)
            log_line(LOG_WARNING, "SIGHUP: %s stays as it is: %.*s", option_table[i].name, (int)why.len, (char *)why.data);
        buf_fini(&why);
    }
}

static void reread_certificates(struct app *a) {
    struct buf why = {0};
    if (tls_reload(a->tls, &why))
        log_line(LOG_NOTICE, "SIGHUP: the certificates were read");
    else
        warn("the old certificates stay in use", &why);
    buf_fini(&why);
}

static void reload(struct app *a) {
    logfile_reopen();
    reread_cluster_keys(a);
    reread_secrets(a);
    if (a->tls) reread_certificates(a);    /* after the secrets, which have the passphrase */
    atomic_fetch_add(&a->host.reloads, 1); /* the thread of the object store reads its keys itself */
    log_line(LOG_NOTICE, "SIGHUP: the log file was reopened, and the files of keys and secrets were read");
}

static void *run(void *arg) {
    struct reloader *r = arg;
    sigset_t hangup;
    int signal;
    sigemptyset(&hangup);
    sigaddset(&hangup, SIGHUP);
    while (sigwait(&hangup, &signal) == 0 && !atomic_load(&r->stopping)) {
        if (r->ends_with_terminal && !isatty(STDERR_FILENO))
            kill(getpid(), SIGTERM);
        else
            reload(r->app);
    }
    return NULL;
}

/* A server in the foreground ends when its terminal is closed, unless it runs under nohup. */
static bool ends_with_terminal(const struct app *a) {
    struct sigaction hangup;
    return isatty(STDERR_FILENO) && !config_bool(a->config, OPTION_DAEMONIZE) && sigaction(SIGHUP, NULL, &hangup) == 0 &&
           hangup.sa_handler != SIG_IGN;
}

struct reloader *reloader_open(struct app *app) {
    struct reloader *r = mem_zero(1, sizeof *r);
    r->app = app;
    r->ends_with_terminal = ends_with_terminal(app);
    if (thread_start(&r->thread, run, r)) return r;
    buf_put_str(&app->error, "cannot start a thread");
    mem_free(r);
    return NULL;
}

void reloader_close(struct reloader *r) {
    atomic_store(&r->stopping, true);
    pthread_kill(r->thread, SIGHUP);
    pthread_join(r->thread, NULL);
    mem_free(r);
}
