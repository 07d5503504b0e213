#include "net/clients/slowlog.h"

#include <pthread.h>

#include "core/locks.h"
#include "core/mem.h"

struct slowlog {
    pthread_mutex_t lock;
    struct slow_command *newest;
    uint64_t count, next_id;
};

struct slowlog *slowlog_new(void) {
    struct slowlog *log = mem_zero(1, sizeof *log);
    lock_init(&log->lock, LOCK_SLOWLOG);
    return log;
}

static void free_entries(struct slow_command *e) {
    while (e) {
        struct slow_command *older = e->older;
        for (size_t i = 0; i < e->arg_count; i++) buf_fini(&e->args[i]);
        buf_fini(&e->peer);
        buf_fini(&e->name);
        mem_free(e);
        e = older;
    }
}

void slow_command_free(struct slow_command *entry) { free_entries(entry); }

void slowlog_free(struct slowlog *log) {
    free_entries(log->newest);
    pthread_mutex_destroy(&log->lock);
    mem_free(log);
}

struct slow_command *slow_command_blank(size_t arg_count) {
    struct slow_command *e = mem_zero(1, sizeof *e + arg_count * sizeof *e->args);
    e->arg_count = arg_count;
    return e;
}

struct slow_command *slow_command_new(const struct bytes *argv, size_t argc) {
    struct slow_command *e = slow_command_blank(argc > SLOWLOG_ARGS_MAX ? SLOWLOG_ARGS_MAX : argc);
    for (size_t i = 0; i < e->arg_count; i++) {
        size_t shown = argv[i].len > SLOWLOG_ARG_BYTES_MAX ? SLOWLOG_ARG_BYTES_MAX : argv[i].len;
        if (argc > SLOWLOG_ARGS_MAX && i + 1 == SLOWLOG_ARGS_MAX) {
            buf_printf(&e->args[i], "... (%zu more arguments)", argc - i);
            break;
        }
        buf_put(&e->args[i], argv[i].data, shown);
        if (shown < argv[i].len) buf_printf(&e->args[i], "... (%zu more bytes)", argv[i].len - shown);
    }
    return e;
}

/* Cuts the list behind the newest `keep` entries, and returns the others. */
static struct slow_command *cut(struct slowlog *log, uint64_t keep) {
    struct slow_command **at = &log->newest;
    if (log->count <= keep) return NULL;
    for (uint64_t i = 0; i < keep; i++) at = &(*at)->older;
    struct slow_command *rest = *at;
    *at = NULL;
    log->count = keep;
    return rest;
}

void slowlog_add(struct slowlog *log, struct slow_command *entry, uint64_t entries_max) {
    pthread_mutex_lock(&log->lock);
    entry->id = log->next_id++;
    entry->older = log->newest;
    log->newest = entry;
    log->count++;
    struct slow_command *dropped = cut(log, entries_max);
    pthread_mutex_unlock(&log->lock);
    free_entries(dropped);
}

void slowlog_reset(struct slowlog *log) {
    pthread_mutex_lock(&log->lock);
    struct slow_command *dropped = cut(log, 0);
    pthread_mutex_unlock(&log->lock);
    free_entries(dropped);
}

uint64_t slowlog_count(struct slowlog *log) {
    pthread_mutex_lock(&log->lock);
    uint64_t count = log->count;
    pthread_mutex_unlock(&log->lock);
    return count;
}

void slowlog_each(struct slowlog *log, uint64_t most, void (*begin)(void *arg, uint64_t count),
                  void (*visit)(void *arg, const struct slow_command *entry), void *arg) {
    pthread_mutex_lock(&log->lock);
    uint64_t count = log->count < most ? log->count : most;
    begin(arg, count);
    for (const struct slow_command *e = log->newest; count; count--, e = e->older) visit(arg, e);
    pthread_mutex_unlock(&log->lock);
}
