/* Each thread has a stack of outboxes in which messages wait, and each outbox has a stack of messages:
 *
 *     outboxes.waiting -> outbox -> outbox
 *                           |
 *                          sent -> entry -> entry     the newest first; reversed when they are delivered
 *                                    |         |
 *                                 message   message   shared with other outboxes
 *
 * Senders push with compare-and-swap. The thread takes a whole stack at once, never a single entry, so there is no ABA problem.
 *
 * `listed` says that an outbox is in its thread's stack. The thread sets it to false *before* it takes the messages. A message that is
 * sent meanwhile puts the outbox into the stack again, so it is not forgotten. At worst the thread finds an outbox empty. */
#include "net/clients/outbox.h"

#include <assert.h>

#include "core/mem.h"

struct message {
    atomic_size_t refs;
    size_t len;
    atomic_size_t *counted;
    uint8_t data[];
};

struct entry {
    struct entry *next;
    struct message *message;
};

struct outbox {
    atomic_size_t refs;
    struct outboxes *thread;
    struct outbox *next; /* in the thread's stack */
    struct entry *_Atomic sent;
    atomic_size_t bytes; /* of messages that are not delivered yet */
    atomic_size_t bytes_max;
    atomic_bool listed, full, closed;
    /* Only the client's thread uses the rest. */
    void *client; /* NULL: the client is gone */
    bool told_full, paused;
};

struct message *message_new(struct bytes bytes) {
    struct message *m = mem_alloc(sizeof *m + bytes.len);
    atomic_init(&m->refs, 1);
    m->len = bytes.len;
    m->counted = NULL;
    if (bytes.len) memcpy(m->data, bytes.data, bytes.len);
    return m;
}

void message_count(struct message *m, atomic_size_t *bytes) {
    m->counted = bytes;
    atomic_fetch_add(bytes, m->len);
}

static void message_keep(struct message *m) { atomic_fetch_add_explicit(&m->refs, 1, memory_order_relaxed); }

void message_drop(struct message *m) {
    size_t before = atomic_fetch_sub(&m->refs, 1);
    assert(before > 0);
    if (before > 1) return;
    if (m->counted) atomic_fetch_sub(m->counted, m->len);
    mem_free(m);
}

struct outbox *outbox_new(struct outboxes *thread, void *client, size_t bytes_max) {
    struct outbox *o = mem_zero(1, sizeof *o);
    atomic_init(&o->refs, 1);
    o->thread = thread;
    o->client = client;
    atomic_init(&o->bytes_max, bytes_max);
    return o;
}

void outbox_limit(struct outbox *o, size_t bytes_max) { atomic_store(&o->bytes_max, bytes_max); }

void outbox_keep(struct outbox *o) { atomic_fetch_add_explicit(&o->refs, 1, memory_order_relaxed); }

/* Empties the outbox, and returns its messages with the oldest first. */
static struct entry *take_entries(struct outbox *o) {
    struct entry *newest = atomic_exchange(&o->sent, NULL), *oldest = NULL;
    while (newest) {
        struct entry *next = newest->next;
        newest->next = oldest;
        oldest = newest;
        newest = next;
    }
    return oldest;
}

static size_t weight(const struct message *m) { return sizeof(struct entry) + m->len; }

/* Returns the next entry. */
static struct entry *free_entry(struct outbox *o, struct entry *entry) {
    struct entry *next = entry->next;
    atomic_fetch_sub(&o->bytes, weight(entry->message));
    message_drop(entry->message);
    mem_free(entry);
    return next;
}

static void empty(struct outbox *o) {
    for (struct entry *entry = take_entries(o); entry;) entry = free_entry(o, entry);
}

void outbox_drop(struct outbox *o) {
    size_t before = atomic_fetch_sub(&o->refs, 1);
    assert(before > 0);
    if (before > 1) return;
    empty(o);
    mem_free(o);
}

/* Adds the outbox to its thread's stack. If the stack was empty, the thread may be asleep and is woken. */
static void list(struct outbox *o) {
    struct outboxes *t = o->thread;
    if (atomic_exchange(&o->listed, true)) return;
    outbox_keep(o);
    struct outbox *first = atomic_load(&t->waiting);
    do o->next = first;
    while (!atomic_compare_exchange_weak(&t->waiting, &first, o));
    if (!first && t->wake) t->wake(t->arg);
}

bool outbox_send(struct outbox *o, struct message *m) {
    if (atomic_load(&o->closed) || atomic_load(&o->full)) return false;
    if (atomic_fetch_add(&o->bytes, weight(m)) + weight(m) > o->bytes_max) {
        atomic_fetch_sub(&o->bytes, weight(m));
        atomic_store(&o->full, true);
        list(o);
        return false;
    }
    struct entry *entry = mem_alloc(sizeof *entry);
    message_keep(m);
    entry->message = m;
    entry->next = atomic_load(&o->sent);
    while (!atomic_compare_exchange_weak(&o->sent, &entry->next, entry)) {}
    list(o);
    return true;
}

void outbox_ring(struct outbox *o) {
    struct message *m = message_new((struct bytes){0});
    outbox_send(o, m);
    message_drop(m);
}

void outbox_close(struct outbox *o) {
    atomic_store(&o->closed, true);
    o->client = NULL;
    empty(o);
}

void outbox_pause(struct outbox *o, bool paused) {
    o->paused = paused;
    if (!paused) list(o);
}

void outbox_deliver(struct outbox *o, const struct outbox_receiver *to) {
    if (o->paused) return;
    bool full = atomic_load(&o->full); /* read before the messages are taken, so that all that were sent before it was full are among them */
    for (struct entry *entry = take_entries(o); entry; entry = free_entry(o, entry))
        if (o->client && !o->told_full) to->message(o->client, bytes_of(entry->message->data, entry->message->len));
    if (!full || !o->client || o->told_full) return;
    o->told_full = true;
    to->full(o->client);
}

/* Empties the thread's stack, and delivers the messages of its outboxes, unless `to` is NULL. The outbox that came first is first. */
static void take_waiting(struct outboxes *t, const struct outbox_receiver *to) {
    struct outbox *last = atomic_exchange(&t->waiting, NULL), *first = NULL;
    while (last) {
        struct outbox *next = last->next;
        last->next = first;
        first = last;
        last = next;
    }
    while (first) {
        struct outbox *o = first;
        first = o->next; /* read now: once `listed` is false, a sender may add the outbox again, which changes `next` */
        atomic_store(&o->listed, false);
        if (to) outbox_deliver(o, to);
        outbox_drop(o);
    }
}

void outboxes_deliver(struct outboxes *thread, const struct outbox_receiver *to) {
    if (atomic_load_explicit(&thread->waiting, memory_order_relaxed)) take_waiting(thread, to);
}

void outboxes_fini(struct outboxes *thread) { take_waiting(thread, NULL); }
