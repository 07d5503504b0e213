#include "net/clients/load_progress.h"

#include "core/log.h"
#include "core/minmax.h"

#define LOG_US INT64_C(2000000)

void load_progress_set(struct load_progress *p, const char *source, uint64_t loaded_bytes, uint64_t total_bytes, int64_t now_us) {
    if (atomic_load(&p->source) != source) atomic_store(&p->began_us, p->logged_us = now_us);
    atomic_store(&p->total_bytes, total_bytes);
    atomic_store(&p->loaded_bytes, loaded_bytes);
    atomic_store(&p->source, source);
}

void load_progress_report(struct load_progress *p, const char *source, uint64_t loaded_bytes, uint64_t total_bytes, int64_t now_us) {
    struct buf text = {0};
    load_progress_set(p, source, loaded_bytes, total_bytes, now_us);
    if (now_us - p->logged_us < LOG_US || !total_bytes) return;
    p->logged_us = now_us;
    load_progress_describe(p, now_us, &text);
    log_line(LOG_NOTICE, "loading %.*s", (int)text.len, (const char *)text.data);
    buf_fini(&text);
}

struct load_figures load_progress_look(const struct load_progress *p, int64_t now_us) {
    struct load_figures f = {.source = atomic_load(&p->source)};
    if (!f.source) return f;
    f.total_bytes = (int64_t)atomic_load(&p->total_bytes);
    f.loaded_bytes = min_i64((int64_t)atomic_load(&p->loaded_bytes), f.total_bytes);
    if (!f.loaded_bytes) return f;
    double took_s = (double)max_i64(now_us - atomic_load(&p->began_us), 0) / 1e6;
    f.percent = 100 * f.loaded_bytes / f.total_bytes;
    f.left_s = 1 + (int64_t)(took_s * (double)(f.total_bytes - f.loaded_bytes) / (double)f.loaded_bytes);
    return f;
}

void load_progress_describe(const struct load_progress *p, int64_t now_us, struct buf *out) {
    struct load_figures f = load_progress_look(p, now_us);
    if (f.source) buf_put_str(out, f.source);
    if (f.total_bytes) buf_printf(out, ": %lld %% of %.1f MB", (long long)f.percent, (double)f.total_bytes / 1e6);
    if (f.left_s) buf_printf(out, ", about %lld s left", (long long)f.left_s);
}
