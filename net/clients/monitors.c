#include "net/clients/monitors.h"

#include <assert.h>

#include "core/locks.h"
#include "net/clients/session.h"

void monitors_init(struct monitors *m) { lock_init(&m->lock, LOCK_MONITORS); }

void monitors_fini(struct monitors *m) {
    assert(!m->first);
    pthread_mutex_destroy(&m->lock);
}

void monitors_add(struct session *s) {
    struct monitors *m = &s->host->monitors;
    if (atomic_load(&s->monitors)) return;
    pthread_mutex_lock(&m->lock);
    s->next_monitor = m->first;
    m->first = s;
    atomic_store(&s->monitors, true);
    atomic_fetch_add(&m->count, 1);
    pthread_mutex_unlock(&m->lock);
}

void monitors_remove(struct session *s) {
    struct monitors *m = &s->host->monitors;
    if (!atomic_load(&s->monitors)) return;
    pthread_mutex_lock(&m->lock);
    struct session **at = &m->first;
    while (*at != s) at = &(*at)->next_monitor;
    *at = s->next_monitor;
    atomic_store(&s->monitors, false);
    atomic_fetch_sub(&m->count, 1);
    pthread_mutex_unlock(&m->lock);
}

void monitors_tell(struct monitors *m, struct bytes line) {
    struct message *message = message_new(line);
    pthread_mutex_lock(&m->lock);
    if (m->first) message_count(message, &m->first->host->quota.bytes);
    for (const struct session *s = m->first; s; s = s->next_monitor) outbox_send(s->outbox, message);
    pthread_mutex_unlock(&m->lock);
    message_drop(message);
}
