/* LATENCY: what took longer than latency-monitor-threshold, and when. The last 160 seconds in which that happened are kept for each event.
 *
 * Threads: a lock guards the samples. It is taken only for something that was slow. */
#ifndef ANNEAL_NET_CLIENTS_LATENCY_H
#define ANNEAL_NET_CLIENTS_LATENCY_H

#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* symbol, name (as Redis has it, where it has one), what it is about, for LATENCY DOCTOR */
#define LATENCY_EVENTS(X)                                                                                                         \
    X(COMMAND, "command", "commands that look at many keys or elements, or wait for keys; SLOWLOG GET shows which")               \
    X(FAST_COMMAND, "fast-command", "commands that should take microseconds; the machine may be busy, or short of memory")        \
    X(AOF_WRITE, "aof-write", "writing to the disk log; the disk may be busy, or appendfsync may be 'always' on a slow disk")     \
    X(EXPIRE_CYCLE, "expire-cycle", "removing expired keys; very many may have expired at the same time")                     \
    X(KEY_WAIT, "key-wait", "waiting for keys of other nodes or of the SSD; SLOWLOG GET shows which")
enum latency_event {
#define X(symbol, name, about) LATENCY_##symbol,
    LATENCY_EVENTS(X)
#undef X
        LATENCY_EVENT_COUNT
};
extern const char *const latency_event_names[LATENCY_EVENT_COUNT];

#define LATENCY_SAMPLES 160u
struct latency_history {
    struct latency_sample {
        int64_t at_s; /* Unix time */
        uint32_t ms;  /* the longest of this second */
    } samples[LATENCY_SAMPLES]; /* the oldest first */
    size_t count;
    uint32_t max_ms; /* since the last reset */
};

struct latencies {
    pthread_mutex_t lock;
    struct latency_history of[LATENCY_EVENT_COUNT];
};
void latencies_init(struct latencies *l);
void latencies_fini(struct latencies *l);

struct host;
/* Notes that something took so long, if that is at least the threshold. */
void latency_took(struct host *h, enum latency_event event, int64_t us);
/* Copies the history of an event. */
void latency_read(struct host *h, enum latency_event event, struct latency_history *out);
/* Returns false if there was nothing to forget. */
bool latency_reset(struct host *h, enum latency_event event);

#endif
