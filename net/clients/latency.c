#include "net/clients/latency.h"

#include <string.h>

#include "core/locks.h"
#include "net/clients/host.h"
#include "net/options/options.h"

const char *const latency_event_names[LATENCY_EVENT_COUNT] = {
#define X(symbol, name, about) name,
    LATENCY_EVENTS(X)
#undef X
};

void latencies_init(struct latencies *l) { lock_init(&l->lock, LOCK_LATENCY); }
void latencies_fini(struct latencies *l) { pthread_mutex_destroy(&l->lock); }

static void add(struct latency_history *of, int64_t at_s, uint32_t ms) {
    struct latency_sample *last = of->count ? &of->samples[of->count - 1] : NULL;
    if (ms > of->max_ms) of->max_ms = ms;
    if (last && last->at_s == at_s) {
        if (ms > last->ms) last->ms = ms;
        return;
    }
    if (of->count == LATENCY_SAMPLES) memmove(of->samples, of->samples + 1, --of->count * sizeof *of->samples);
    of->samples[of->count++] = (struct latency_sample){at_s, ms};
}

void latency_took(struct host *h, enum latency_event event, int64_t us) {
    int64_t least_ms = config_integer(h->config, OPTION_LATENCY_MONITOR_THRESHOLD), ms = us / 1000;
    if (!least_ms || ms < least_ms) return;
    int64_t now_s = node_now(h->node).wall_ms / 1000;
    pthread_mutex_lock(&h->latencies.lock);
    add(&h->latencies.of[event], now_s, ms > UINT32_MAX ? UINT32_MAX : (uint32_t)ms);
    pthread_mutex_unlock(&h->latencies.lock);
}

void latency_read(struct host *h, enum latency_event event, struct latency_history *out) {
    pthread_mutex_lock(&h->latencies.lock);
    *out = h->latencies.of[event];
    pthread_mutex_unlock(&h->latencies.lock);
}

bool latency_reset(struct host *h, enum latency_event event) {
    pthread_mutex_lock(&h->latencies.lock);
    bool had = h->latencies.of[event].count > 0;
    h->latencies.of[event] = (struct latency_history){0};
    pthread_mutex_unlock(&h->latencies.lock);
    return had;
}
