#include "net/main/start_posix.h"

#include <errno.h>
#include <semaphore.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <time.h>

#include "core/config_posix.h"
#include "core/log.h"
#include "core/thread_posix.h"
#include "net/node/tier/tier.h"
#include "net/options/options.h"
#include "net/frontend/server/clients.h"
#include "persist/disk/disk_posix.h"

#define SIZE_LEAST (INT64_C(1) << 20)

struct ssd_threads {
    struct app *app;
    struct disk *disk;
    sem_t requests;
    struct bell writer, maintenance;
    pthread_t *threads;
    size_t thread_count;
    atomic_bool stops;
};

static void ring(void *ssd, enum tier_thread thread) {
    struct ssd_threads *t = ssd;
    if (thread == TIER_READER)
        sem_post(&t->requests);
    else
        bell_ring(thread == TIER_WRITER ? &t->writer : &t->maintenance);
}

static void has_read(void *ssd) {
    struct app *a = ((struct ssd_threads *)ssd)->app;
    if (a->clients) clients_wake(a->clients);
}

static void pause_load(void) { nanosleep(&(struct timespec){.tv_nsec = 1000000}, NULL); }

static void *run_reader(void *ssd) {
    struct ssd_threads *t = ssd;
    struct ssd_buffers buffers = {0};
    mem_drop_thread_cache();
    while (!atomic_load(&t->stops))
        if (sem_wait(&t->requests) == 0) tier_read(t->app->node->tier, &buffers);
    ssd_buffers_fini(&buffers);
    return NULL;
}

static void *run_writer(void *ssd) {
    struct ssd_threads *t = ssd;
    mem_drop_thread_cache();
    while (!atomic_load(&t->stops)) bell_sleep(&t->writer, tier_write(t->app->node->tier));
    return NULL;
}

static void *run_maintenance(void *ssd) {
    struct ssd_threads *t = ssd;
    while (!atomic_load(&t->stops)) bell_sleep(&t->maintenance, tier_maintain(t->app->node->tier));
    return NULL;
}

bool ssd_threads_start(struct app *a) {
    struct ssd_threads *t = a->ssd;
    if (!t) return true;
    size_t count = 2 + (size_t)config_integer(a->config, OPTION_SSD_THREADS);
    t->threads = mem_alloc(count * sizeof *t->threads);
    for (; t->thread_count < count; t->thread_count++) {
        void *(*run)(void *) = t->thread_count == 0 ? run_writer : t->thread_count == 1 ? run_maintenance : run_reader;
        if (!thread_start(&t->threads[t->thread_count], run, t)) return BUF_FAIL(&a->error, "cannot start a thread");
    }
    return true;
}

/* Returns what is wrong with the options, or NULL. */
static const char *check_options(const struct config *config, bool has_dir) {
    int64_t size = config_integer(config, OPTION_SSD_MAX_SIZE);
    if (!has_dir) return size ? "ssd-max-size needs ssd-dir, the directory for the files" : NULL;
    if (size < SIZE_LEAST) return "ssd-dir needs ssd-max-size, which says how much its files may take: 1mb at least";
    return config_integer(config, OPTION_MAXMEMORY) ? NULL : "ssd-dir needs maxmemory, since values move there when memory is full";
}

static void warn_of_size(struct app *a, const char *dir) {
    struct statvfs room;
    struct tier_status status;
    tier_status(a->node->tier, &status);
    if (statvfs(dir, &room) != 0) return;
    uint64_t possible = (uint64_t)room.f_bavail * room.f_frsize + (uint64_t)status.files.used_bytes;
    if (possible < (uint64_t)status.files.limit_bytes)
        log_line(LOG_WARNING,
                 "ssd: the disk of %s has room for %llu MB, which is less than ssd-max-size: lower that, or the disk will fill up", dir,
                 (unsigned long long)(possible >> 20));
}

static bool open_dir(struct ssd_threads *t, const char *dir, struct buf *why) {
    struct app *a = t->app;
    struct tier_config config = {.bytes_max = (uint64_t)config_integer(a->config, OPTION_SSD_MAX_SIZE), ring, has_read, t, pause_load};
    enum status keys = config_read_keys(a->config, OPTION_SSD_KEY_FILE, KEYRING_SSD, &config.keys, why);
    if (keys != STATUS_OK && why->len) return false;
    if (mkdir(dir, 0750) != 0 && errno != EEXIST) return BUF_FAIL(why, "cannot create it: %s", strerror(errno));
    if (!(t->disk = disk_open(dir, why))) return false;
    if (!disk_take(t->disk, "a file in ssd-dir")) return BUF_FAIL(why, "another node uses it: give each one a directory of its own");
    config.disk = disk_port(t->disk);
    return tier_open(a->node, &config, why) == STATUS_OK;
}

bool ssd_check(struct app *a) {
    char *dir = option_text(a, OPTION_SSD_DIR);
    bool has_dir = *dir;
    const char *wrong = check_options(a->config, has_dir);
    mem_free(dir);
    if (wrong) return BUF_FAIL(&a->error, "%s", wrong);
    enum status keys = has_dir ? config_read_keys(a->config, OPTION_SSD_KEY_FILE, KEYRING_SSD, &(struct keyring){0}, &a->error) : STATUS_OK;
    return keys == STATUS_OK || keys == STATUS_ERR_NOT_FOUND;
}

bool ssd_threads_open(struct app *a) {
    char *dir = option_text(a, OPTION_SSD_DIR);
    const char *wrong = check_options(a->config, *dir);
    struct buf why = {0};
    bool is_good = !wrong;
    if (wrong) buf_put_str(&a->error, wrong);
    if (is_good && *dir) {
        struct ssd_threads *t = a->ssd = mem_zero(1, sizeof *t);
        t->app = a;
        sem_init(&t->requests, 0, 0);
        bell_init(&t->writer);
        bell_init(&t->maintenance);
        is_good = open_dir(t, dir, &why);
        if (is_good) warn_of_size(a, dir);
        if (!is_good) buf_printf(&a->error, "ssd-dir %s: %.*s", dir, (int)why.len, (const char *)why.data);
    }
    buf_fini(&why);
    mem_free(dir);
    return is_good;
}

void ssd_threads_stop(struct app *a) {
    struct ssd_threads *t = a->ssd;
    if (!t) return;
    atomic_store(&t->stops, true);
    bell_ring(&t->writer);
    bell_ring(&t->maintenance);
    for (size_t i = 0; i < t->thread_count; i++) sem_post(&t->requests);
    for (size_t i = 0; i < t->thread_count; i++) pthread_join(t->threads[i], NULL);
    if (a->host.node->tier) tier_write_index(a->host.node->tier);
}

void ssd_threads_free(struct app *a) {
    struct ssd_threads *t = a->ssd;
    if (!t) return;
    disk_close(t->disk);
    sem_destroy(&t->requests);
    bell_fini(&t->writer);
    bell_fini(&t->maintenance);
    mem_free(t->threads);
    mem_free(t);
}
