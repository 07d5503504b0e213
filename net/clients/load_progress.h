/* How far a starting node has read its data, for the log file, /readyz and the fields loading_* of INFO. One thread at a time reports, and any
 * may look. */
#ifndef ANNEAL_NET_CLIENTS_LOAD_PROGRESS_H
#define ANNEAL_NET_CLIENTS_LOAD_PROGRESS_H

#include <stdatomic.h>
#include <stdint.h>

#include "core/bytes.h"

struct load_progress {
    _Atomic(const char *) source; /* NULL: nothing is being read */
    _Atomic uint64_t loaded_bytes, total_bytes;
    _Atomic int64_t began_us;
    atomic_bool awaits_store; /* its requests fail */
    int64_t logged_us;
};

/* `source` is a static text such as "the object store". Another source than the last one begins anew. */
void load_progress_set(struct load_progress *p, const char *source, uint64_t loaded_bytes, uint64_t total_bytes, int64_t now_us);
/* Also gives a long load a log line every 2 s. */
void load_progress_report(struct load_progress *p, const char *source, uint64_t loaded_bytes, uint64_t total_bytes, int64_t now_us);
static inline void load_progress_end(struct load_progress *p) { atomic_store(&p->source, NULL); }

struct load_figures {
    const char *source; /* NULL: all are 0 */
    int64_t loaded_bytes, total_bytes, percent, left_s;
};
struct load_figures load_progress_look(const struct load_progress *p, int64_t now_us);
/* Appends "the object store: 42 % of 120.0 MB, about 7 s left". Nothing if there is no source. */
void load_progress_describe(const struct load_progress *p, int64_t now_us, struct buf *out);

#endif
