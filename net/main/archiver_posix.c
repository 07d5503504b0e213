#define _GNU_SOURCE /* strptime, timegm */
#include "net/main/archiver_posix.h"

#include <stdlib.h>
#include <time.h>

#include "core/config_posix.h"
#include "core/log.h"
#include "core/os_posix.h"
#include "net/tools/doctor/health.h"
#include "net/options/options.h"
#include "net/node/tier/tier.h"
#include "net/node/tier/watchdog_posix.h"
#include "persist/store/reopen_posix.h"

#define BUFFER_BYTES (3u << 20) /* the store's buffers take so much, and such a part of maxmemory */
#define BUFFER_PART 16u
#define SSD_PATIENCE_US 2000000

static void let_clients_in(void) { nanosleep(&(struct timespec){.tv_nsec = REPLAY_PAUSE_US * 1000L}, NULL); }

struct archiver {
    struct host *host;
    struct store store, past; /* `past` is that of restore-from; its submit is NULL if there is none */
    struct archive *archive;
    struct watchdog *watchdog; /* NULL: there is no SSD */
    struct buf place;
    unsigned reloads; /* host.reloads, when the keys were read */
};

bool archiver_wanted(const struct config *config) {
    return config_has_text(config, OPTION_OBJECT_STORE) || config_has_text(config, OPTION_RESTORE_FROM) ||
           config_has_text(config, OPTION_RESTORE_TO);
}

void archiver_tell_wait(struct host *h, const char *why) {
    atomic_store(&h->load_progress.awaits_store, *why);
    health_remark(h, REMARK_START_WAITS, why);
}

static void say(void *arg, const char *text) {
    (void)arg;
    log_line(LOG_WARNING, "object store: %s", text);
}

static const char *finish_shedding(void *node) { return shedding_finish(node); }

/* ----------------------------------------------------------------- options */

bool archiver_read_keys(const struct host *h, const char *cluster, struct keyring *keys, struct buf *error) {
    enum status status = config_read_keys(h->config, OPTION_OBJECT_STORE_KEY_FILE, KEYRING_OBJECTS, keys, error);
    keyring_cluster(keys, bytes_str(cluster), h->node->shard_count);
    return status == STATUS_OK || status == STATUS_ERR_NOT_FOUND;
}

/* reload_posix.c reports a file that is invalid. */
static void reread_keys(struct archiver *r) {
    struct keyring keys = {0};
    struct buf why = {0};
    if (config_read_keys(r->host->config, OPTION_OBJECT_STORE_KEY_FILE, KEYRING_OBJECTS, &keys, &why) == STATUS_OK)
        keyring_log_change("object-store-key-file", archive_set_keys(r->archive, &keys), keys.count);
    explicit_bzero(&keys, sizeof keys);
    buf_fini(&why);
}

/* Reads a time such as 2026-11-21T11:12:13Z or 2026-11-21T11:12:13.456Z. */
static bool read_time(const char *text, int64_t *out_ms) {
    struct tm tm = {0};
    const char *end = strptime(text, "%Y-%m-%dT%H:%M:%S", &tm);
    int64_t ms = 0;
    if (!end) return false;
    if (*end == '.') {
        char *after;
        ms = strtol(end + 1, &after, 10);
        if (after != end + 4) return false;
        end = after;
    }
    *out_ms = (int64_t)timegm(&tm) * 1000 + ms;
    return strcmp(end, "Z") == 0;
}

static bool read_target(const char *text, struct archive_source *source) {
    source->until_ms = INT64_MAX;
    if (!*text) return true;
    if (strspn(text, "0123456789") != strlen(text)) return read_time(text, &source->until_ms);
    source->manifest = strtoull(text, NULL, 10);
    return source->manifest != 0;
}

static bool open_past(const struct config *config, const struct store_settings *settings, bool only_checks, struct archive_source *source,
                      struct buf *error) {
    struct buf from = {0}, to = {0}, home = {0};
    config_string(config, OPTION_RESTORE_FROM, &from);
    config_string(config, OPTION_RESTORE_TO, &to);
    config_string(config, OPTION_OBJECT_STORE, &home);
    bool any = from.len || to.len, good = true, same = bytes_equal(buf_bytes(&from), buf_bytes(&home));
    buf_put_byte(&from, 0);
    buf_put_byte(&to, 0);
    if (any && (from.len == 1 || !home.len || same)) {
        buf_put_str(error, "to restore, set restore-from to the store that is read, and object-store to another URL or prefix, for the data of the restored "
                           "cluster; the old store still has later writes, which would be merged in");
        good = false;
    } else if (!read_target((char *)to.data, source)) {
        buf_printf(error, "restore-to %s: this must be a time such as 2026-11-21T11:12:13Z, or the number of a manifest, which anneal-inspect lists", (char *)to.data);
        good = false;
    } else if (any) {
        struct store_settings only_read = *settings;
        only_read.read_only = true;
        good = store_open((char *)from.data, &only_read, only_checks ? NULL : &source->store, error) == STATUS_OK;
    }
    buf_fini(&from);
    buf_fini(&to);
    buf_fini(&home);
    return good;
}

/* ------------------------------------------------------------------- making */

bool archiver_check(const struct config *config, struct buf *error) {
    struct store_options options;
    enum status keys = config_read_keys(config, OPTION_OBJECT_STORE_KEY_FILE, KEYRING_OBJECTS, &(struct keyring){0}, error);
    store_options_read(config, OPTION_OBJECT_STORE, &options);
    bool good = (keys == STATUS_OK || keys == STATUS_ERR_NOT_FOUND) && open_past(config, &options.settings, true, &(struct archive_source){0}, error) &&
                store_open(store_options_url(&options), &options.settings, NULL, error) == STATUS_OK;
    store_options_fini(&options);
    return good;
}

/* Only invalid options keep a node with data from starting. */
static bool open_home(struct store_options *options, bool has_own_data, struct store *home, struct buf *error) {
    size_t before = error->len;
    options->settings.never_waits = has_own_data;
    enum status status = store_open(store_options_url(options), &options->settings, home, error);
    if (status == STATUS_OK || status == STATUS_ERR_INVALID || !has_own_data) return status == STATUS_OK;
    error->len = before;
    *home = store_open_on_demand(options);
    return true;
}

bool archiver_open_stores(const struct host *h, struct waker waker, const struct archiver_folders *folders, struct store *home,
                          struct archive_source *source, struct buf *error) {
    struct store_options options;
    store_options_read(h->config, OPTION_OBJECT_STORE, &options);
    options.settings.clock = h->node->clock;
    options.settings.ready = waker.ring;
    options.settings.ready_arg = waker.arg;
    options.settings.folder = folders ? folders->past : NULL;
    bool opened = open_past(h->config, &options.settings, false, source, error);
    options.settings.folder = folders ? folders->home : NULL;
    opened = opened && open_home(&options, h->has_own_data, home, error);
    store_options_fini(&options);
    return opened;
}

static bool open_stores(struct archiver *r, struct waker waker, const struct archiver_folders *folders, struct archive_source *source, struct buf *error) {
    bool opened = archiver_open_stores(r->host, waker, folders, &r->store, source, error);
    r->past = source->store;
    return opened;
}

void archiver_close(struct archiver *r) {
    if (r->store.submit) store_close(&r->store);
    if (r->past.submit) store_close(&r->past);
    if (r->archive) archive_free(r->archive);
    if (r->watchdog) watchdog_close(r->watchdog);
    buf_fini(&r->place);
    mem_free(r);
}

/* Requests to a directory cost nothing. */
static int64_t idle_us(const struct config *config) {
    struct buf url = {0};
    config_string(config, OPTION_OBJECT_STORE, &url);
    bool is_billed = url.len >= 3 && memcmp(url.data, "s3:", 3) == 0;
    buf_fini(&url);
    return is_billed ? config_integer(config, OPTION_OBJECT_STORE_IDLE_MS) * 1000 : 0;
}

struct archiver *archiver_open(struct host *host, const char *dir, const char *cluster, const struct archiver_folders *folders,
                               struct waker waker, struct buf *error) {
    struct archiver *r = mem_zero(1, sizeof *r);
    struct node *node = host->node;
    struct archive_config config = {ARCHIVE_CONFIG_DEFAULT};
    r->host = host;
    if (os_place(dir, &r->place, error) != STATUS_OK || !archiver_read_keys(host, cluster, &config.keys, error) || 
        !open_stores(r, waker, folders, &config.source, error)) {
        archiver_close(r);
        return NULL;
    }
    if (node->tier && !(r->watchdog = watchdog_open(node_stored_values(node), &node->room.replays, SSD_PATIENCE_US))) {
        buf_put_str(error, "cannot start a thread");
        archiver_close(r);
        return NULL;
    }
    config.store = r->store;
    config.wake = waker.ring;
    config.wake_arg = waker.arg;
    config.pause = let_clients_in;
    config.clock = node->clock;
    config.shards = node->shards;
    config.shard_count = node->shard_count;
    config.replicas = node->replicas;
    config.values = r->watchdog ? watchdog_values(r->watchdog) : node_stored_values(node);
    config.self = gossip_self(node->gossip);
    config.before = gossip_previous_process(node->gossip);
    if (strcmp(cluster, CLUSTER_NAME_DEFAULT) != 0) config.cluster = cluster;
    config.place = (char *)r->place.data;
    config.unconditional = config_bool(host->config, OPTION_OBJECT_STORE_UNCONDITIONAL);
    config.awaits_listing = true;
    config.idle_us = idle_us(host->config);
    config.threads = host->node->threads;
    config.changing = node_reads_shard;
    config.changed = node_read_shard;
    config.stream_closed = node_was_closed;
    config.stream_taken = node_was_reverted;
    config.disk_data_checked = node_judged;
    if (!r->past.submit) config.members_read = node_heard_members; /* a new cluster does not wait for the members of the old one */
    config.all_read = finish_shedding;
    config.note = say;
    config.arg = node;
    r->archive = archive_new(&config);
    archiver_follow_options(r);
    return r;
}

struct archive *archiver_archive(struct archiver *r) { return r->archive; }
bool archiver_restores(const struct archiver *r) { return r->past.submit != NULL; }

void archiver_follow_options(struct archiver *r) {
    const struct config *config = r->host->config;
    uint64_t most = atomic_load(&r->host->node->room.most);
    struct archive_settings settings = {
        .segment_us = config_integer(config, OPTION_SEGMENT_INTERVAL_MS) * 1000,
        .rewrite_percent = (uint64_t)config_integer(config, OPTION_REWRITE_PERCENTAGE),
        .rewrite_bytes_min = (uint64_t)config_integer(config, OPTION_REWRITE_MIN_SIZE),
        .checkpoints = (uint32_t)config_integer(config, OPTION_OBJECT_STORE_CHECKPOINTS),
        .keep_ms = config_integer(config, OPTION_OBJECT_STORE_KEEP) * 1000,
        .allows_loss = config_bool(config, OPTION_RESTORE_ALLOW_LOSS),
        .memory_bytes = most ? BUFFER_BYTES + most / BUFFER_PART : 0};
    archive_set(r->archive, &settings);
    unsigned reloads = atomic_load(&r->host->reloads);
    if (reloads != r->reloads) reread_keys(r);
    r->reloads = reloads;
}
