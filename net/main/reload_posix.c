#include "net/main/start_posix.h"

#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "core/config_posix.h"
#include "core/cores_posix.h"
#include "core/os_posix.h"
#include "core/thread_posix.h"
#include "net/clients/accounts.h"
#include "net/clients/user_files.h"
#include "net/tools/doctor/health.h"
#include "net/main/logfile_posix.h"
#include "net/node/mesh.h"
#include "net/frontend/tls/tls.h"

struct reloader {
    struct app *app;
    pthread_t thread;
    atomic_bool stopping;
    bool ends_with_terminal;
    uint64_t files[OPTION_COUNT]; /* hashes of the content in use, for some options that name a file */
    struct buf refusals;          /* of the current reload */
};

/* Logs `why` and frees it, unless it is empty. */
static void refuse(struct reloader *r, const char *what, struct buf *why) {
    if (why->len) log_line(LOG_WARNING, "SIGHUP: %s: %.*s", what, (int)why->len, (char *)why->data);
    if (why->len) buf_printf(&r->refusals, "%s%s", r->refusals.len ? "; " : "Since SIGHUP, ", what);
    buf_fini(why);
}

static uint64_t hash_of_file(const struct config *config, int option) {
    char *path = config_c_string(config, option);
    struct buf text = {0}, ignored = {0};
    uint64_t hash = *path && config_read_file(config, path, &text, &ignored) ? hash_content(buf_bytes(&text), 0) : 0;
    if (text.data) explicit_bzero(text.data, text.len);
    buf_fini(&text);
    buf_fini(&ignored);
    mem_free(path);
    return hash;
}

static uint64_t hash_of_option(const struct config *config, int option) {
    struct buf text = {0};
    config_text(config, option, &text);
    uint64_t hash = hash_content(buf_bytes(&text), 0);
    buf_fini(&text);
    return hash;
}

static bool names_file_of_start(int option) { return option == OPTION_SSD_KEY_FILE || option == OPTION_OBJECT_STORE_CA_FILE; }

static void reread_keys(struct reloader *r) {
    struct keyring keys = {0};
    struct buf why = {0};
    enum status status = config_read_keys(r->app->config, OPTION_CLUSTER_KEY_FILE, KEYRING_GOSSIP, &keys, &why);
    if (status == STATUS_OK) keyring_log_change("cluster-key-file", node_set_keys(r->app->node, &keys), keys.count);
    refuse(r, "the cluster's keys stay as they are", &why);
    if (config_read_keys(r->app->config, OPTION_OBJECT_STORE_KEY_FILE, KEYRING_OBJECTS, &keys, &why) != STATUS_OK)
        refuse(r, "the keys of the object store stay as they are", &why);
    atomic_fetch_add(&r->app->host.reloads, 1); /* the threads of the object store read its keys themselves */
    explicit_bzero(&keys, sizeof keys);
}

static void reread_secrets(struct reloader *r) {
    struct app *a = r->app;
    for (int i = 0; i < OPTION_COUNT; i++) {
        struct buf why = {0};
        struct bytes name = bytes_str(option_table[i].name);
        char what[80];
        enum config_reread result = config_reread_secret(a->config, i, &why);
        if (result == CONFIG_REREAD_CHANGED) log_line(LOG_NOTICE, "%s has changed", option_table[i].name);
        if (result == CONFIG_REREAD_CHANGED) options_warn(a->config, &name);
        if (result == CONFIG_REREAD_CHANGED && i == OPTION_REQUIREPASS) accounts_follow_password(&a->host, NULL);
        if (names_file_of_start(i) && hash_of_file(a->config, i) != r->files[i])
            buf_put_str(&why, "it has changed, and is read at the next start");
        snprintf(what, sizeof what, "%s stays as it is", option_table[i].name);
        refuse(r, what, &why);
    }
}

/* An unchanged file is skipped, so that a reload for another reason does not undo ACL SETUSER. */
static void reread_users(struct reloader *r) {
    uint64_t hash = hash_of_file(r->app->config, OPTION_ACLFILE);
    struct buf why = {0};
    if (hash == r->files[OPTION_ACLFILE]) return;
    if (atomic_load(&r->app->host.loading) && r->app->host.accounts->shared) {
        buf_put_str(&why, "replicated users cannot change before the node is ready; reload again then");
    } else if (user_files_reload(&r->app->host, &why)) {
        r->files[OPTION_ACLFILE] = hash;
        log_line(LOG_NOTICE, "audit log: SIGHUP has replaced the users by those of the aclfile");
    }
    refuse(r, "the users of the aclfile stay as they are", &why);
}

static void reread_certificates(struct reloader *r) {
    struct buf why = {0};
    if (tls_reload(r->app->tls, &why)) log_line(LOG_NOTICE, "SIGHUP: the certificates were read");
    refuse(r, "the old certificates stay in use", &why);
}

/* Most options need a restart, so none is applied. An option counts if it was edited, and CONFIG SET has not given it that value. */
static void compare_options(struct reloader *r) {
    struct buf why = {0}, names = {0};
    struct config *fresh = options_new();
    config_know_memory(fresh, os_memory_bytes);
    bool is_valid = start_load_options(r->app, fresh, &why);
    for (int i = 0; i < OPTION_COUNT && is_valid; i++) {
        uint64_t hash = hash_of_option(fresh, i);
        if (hash != r->app->loaded[i] && hash != hash_of_option(r->app->config, i)) buf_printf(&names, " %s", option_table[i].name);
    }
    if (names.len) buf_printf(&why, "a restart or CONFIG SET applies its changes of%.*s", (int)names.len, (char *)names.data);
    refuse(r, "the configuration file is not applied", &why);
    buf_fini(&names);
    config_free(fresh);
}

static void reload(struct reloader *r) {
    logfile_reopen();
    reread_keys(r);
    reread_secrets(r);
    reread_users(r);
    if (r->app->tls) reread_certificates(r); /* after the secrets, which have the passphrase */
    if (r->app->config_file) compare_options(r);
    bool is_whole = !r->refusals.len;
    buf_printf(&r->refusals, "%s%c", is_whole ? "" : ". The log file says why. Reload again when that is fixed, or restart.", 0);
    health_remark(&r->app->host, REMARK_RELOAD, (char *)r->refusals.data);
    buf_fini(&r->refusals);
    log_line(LOG_NOTICE, "SIGHUP: the log file was reopened, and %s",
             is_whole ? "the files of keys and secrets were read" : "some files were not applied");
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
            reload(r);
    }
    return NULL;
}

/* A server in the foreground ends when its terminal is closed, unless it runs under nohup. */
static bool ends_with_terminal(const struct app *a) {
    struct sigaction hangup;
    return isatty(STDERR_FILENO) && !config_bool(a->config, OPTION_DAEMONIZE) && sigaction(SIGHUP, NULL, &hangup) == 0 &&
           hangup.sa_handler != SIG_IGN;
}

void reloader_note_options(struct app *app) {
    for (int i = 0; i < OPTION_COUNT; i++) app->loaded[i] = hash_of_option(app->config, i);
}

struct reloader *reloader_open(struct app *app) {
    struct reloader *r = mem_zero(1, sizeof *r);
    r->app = app;
    r->ends_with_terminal = ends_with_terminal(app);
    for (int i = 0; i < OPTION_COUNT; i++)
        if (i == OPTION_ACLFILE || names_file_of_start(i)) r->files[i] = hash_of_file(app->config, i);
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
