#include "core/locks.h"
#include "core/log.h"
#include "net/clients/host.h"
#include "net/tools/doctor/conditions.h"

#define SECOND_US INT64_C(1000000)
#define TICK_US 900000
#define LINGER_US 2500000 /* a fault that comes and goes is one condition */

enum severity { WARNING, CRITICAL };

static const struct row {
    const char *name, *headline;
    enum severity severity;
    int64_t after_s;
    void (*find)(struct checkup *c);
    size_t count_at;
} KINDS[] = {
#define X(name, severity, after_s, headline) {#name, headline, severity, after_s, find_##name, offsetof(struct health_counts, name)},
    CONDITIONS(X)
#undef X
};
#define KIND_COUNT (sizeof KINDS / sizeof *KINDS)

#define ROW(name, help) {#name, METRIC_GAUGE, METRIC_COUNT, offsetof(struct health_counts, name), help},
#define X(name, severity, after_s, headline) ROW(name, "1 during the condition: " headline)
const struct metric_table health_metrics =
    METRIC_TABLE("health_", ROW(critical, "health conditions that fail commands or endanger data") ROW(warnings, "other health conditions")
                                CONDITIONS(X) ROW(low_format_level, "always 0"));
#undef X

struct health {
    pthread_mutex_t ticking;
    pthread_mutex_t lock; /* guards the texts */
    int64_t tick_us;
    struct state {
        struct streak streak;
        bool has_begun;
        int64_t first_us, last_us;
        uint64_t subject;
        struct buf text; /* empty until the condition has lasted long enough */
    } states[KIND_COUNT];
    struct buf remarks[REMARKS];
};

static void swap_text(struct health *health, struct state *s, struct buf *text) {
    pthread_mutex_lock(&health->lock);
    struct buf old = s->text;
    s->text = *text;
    *text = old;
    pthread_mutex_unlock(&health->lock);
}

static void note_present(const struct row *k, struct state *s, struct checkup *c) {
    if (!s->has_begun) s->first_us = c->now_us;
    s->has_begun = true;
    s->last_us = c->now_us;
    if (s->last_us - s->first_us < k->after_s * SECOND_US) return;
    if (!s->text.len || s->subject != c->subject)
        log_line(LOG_WARNING, "health: %s: %s. %.*s", k->name, k->headline, (int)c->text.len, (const char *)c->text.data);
    s->subject = c->subject;
    swap_text(c->host->health, s, &c->text);
}

static void note_absent(const struct row *k, struct state *s, struct checkup *c) {
    if (!s->has_begun || c->now_us - s->last_us < LINGER_US) return;
    if (s->text.len) log_line(LOG_WARNING, "health: %s has ended", k->name);
    s->has_begun = false;
    swap_text(c->host->health, s, &c->text);
}

void health_tick(struct host *h) {
    struct health *health = h->health;
    if (pthread_mutex_trylock(&health->ticking)) return;
    int64_t now_us = node_now(h->node).mono_us;
    bool is_due = now_us >= health->tick_us;
    if (is_due) health->tick_us = now_us + TICK_US;
    for (size_t i = 0; is_due && i < KIND_COUNT; i++) {
        struct checkup c = {.host = h, .now_us = now_us, .streak = &health->states[i].streak};
        KINDS[i].find(&c);
        (c.text.len ? note_present : note_absent)(&KINDS[i], &health->states[i], &c);
        buf_fini(&c.text);
    }
    pthread_mutex_unlock(&health->ticking);
}

void health_each(const struct host *h, void (*visit)(void *arg, const struct condition *c), void *arg) {
    pthread_mutex_lock(&h->health->lock);
    for (size_t i = 0; i < KIND_COUNT; i++) {
        struct condition c = {KINDS[i].name, KINDS[i].headline, KINDS[i].severity == CRITICAL, buf_bytes(&h->health->states[i].text)};
        if (c.text.len) visit(arg, &c);
    }
    pthread_mutex_unlock(&h->health->lock);
}

struct health_counts health_count(const struct host *h) {
    struct health_counts counts = {0};
    pthread_mutex_lock(&h->health->lock);
    for (size_t i = 0; i < KIND_COUNT; i++) {
        int64_t is_there = h->health->states[i].text.len != 0;
        memcpy((char *)&counts + KINDS[i].count_at, &is_there, sizeof is_there);
        *(KINDS[i].severity == CRITICAL ? &counts.critical : &counts.warnings) += is_there;
    }
    pthread_mutex_unlock(&h->health->lock);
    return counts;
}

void health_remark(const struct host *h, enum remark which, const char *text) {
    pthread_mutex_lock(&h->health->lock);
    buf_set(&h->health->remarks[which], bytes_str(text));
    pthread_mutex_unlock(&h->health->lock);
}

void health_put_remark(const struct host *h, enum remark which, struct buf *out) {
    pthread_mutex_lock(&h->health->lock);
    buf_put_bytes(out, buf_bytes(&h->health->remarks[which]));
    pthread_mutex_unlock(&h->health->lock);
}

struct health *health_new(void) {
    struct health *health = mem_zero(1, sizeof *health);
    lock_init(&health->ticking, LOCK_HEALTH_TICKING);
    lock_init(&health->lock, LOCK_HEALTH_TEXTS);
    return health;
}

void health_free(struct health *health) {
    for (size_t i = 0; i < KIND_COUNT; i++) buf_fini(&health->states[i].text);
    for (size_t i = 0; i < REMARKS; i++) buf_fini(&health->remarks[i]);
    pthread_mutex_destroy(&health->ticking);
    pthread_mutex_destroy(&health->lock);
    mem_free(health);
}
