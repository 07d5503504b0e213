#include "net/clients/audit_log.h"

#include "core/locks.h"
#include "core/log.h"
#include "core/mem.h"
#include "core/minmax.h"

#define PAIRS_MAX 128U /* further pairs share the limits of these */
#define BURST_LINES 50
#define LINE_US INT64_C(10000000)

struct audit_log {
    pthread_mutex_t lock;
    size_t count;
    struct pair_limit {
        uint64_t hash, unlogged;
        int64_t rested_us; /* when a whole burst is allowed again */
        struct buf last;
    } pairs[PAIRS_MAX];
};

static void write_if_allowed(struct pair_limit *p, int64_t now_us) {
    if (!p->unlogged || p->rested_us - now_us > (BURST_LINES - 1) * LINE_US) return;
    if (p->unlogged > 1) buf_printf(&p->last, " (and %llu before it that were not logged)", (unsigned long long)p->unlogged - 1);
    log_line(LOG_NOTICE, "audit log: %.*s", (int)p->last.len, (const char *)p->last.data);
    p->rested_us = max_i64(p->rested_us, now_us) + LINE_US;
    p->unlogged = 0;
    buf_fini(&p->last);
}

void audit_log_add(struct audit_log *log, uint64_t pair_hash, struct bytes line, int64_t now_us) {
    pthread_mutex_lock(&log->lock);
    size_t at = 0;
    while (at < log->count && log->pairs[at].hash != pair_hash) at++;
    if (at == log->count && at < PAIRS_MAX) log->pairs[log->count++].hash = pair_hash;
    struct pair_limit *p = &log->pairs[at < PAIRS_MAX ? at : pair_hash % PAIRS_MAX];
    buf_set(&p->last, line);
    p->unlogged++;
    write_if_allowed(p, now_us);
    pthread_mutex_unlock(&log->lock);
}

void audit_log_tick(struct audit_log *log, int64_t now_us) {
    pthread_mutex_lock(&log->lock);
    for (size_t i = 0; i < log->count; i++) write_if_allowed(&log->pairs[i], now_us);
    pthread_mutex_unlock(&log->lock);
}

struct audit_log *audit_log_new(void) {
    struct audit_log *log = mem_zero(1, sizeof *log);
    lock_init(&log->lock, LOCK_AUDIT_LOG);
    return log;
}

void audit_log_free(struct audit_log *log) {
    audit_log_tick(log, INT64_MAX / 2);
    pthread_mutex_destroy(&log->lock);
    mem_free(log);
}
