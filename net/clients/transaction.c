#include "net/clients/transaction.h"

#include "core/hot.h"
#include "lattice/access/loans.h"
#include "net/clients/session.h"

/* A short transaction is one allocation with its commands. */
struct allocation {
    struct transaction transaction;
    size_t used;
    _Alignas(struct queued) uint8_t room[384];
};

static struct transaction *transaction_of(struct session *s) {
    if (s->transaction) return s->transaction;
    struct allocation *a = mem_alloc(sizeof *a);
    a->transaction = (struct transaction){.end = &a->transaction.first};
    a->used = 0;
    return s->transaction = &a->transaction;
}

static struct queued *queued_new(struct transaction *t, size_t bytes) {
    struct allocation *a = (struct allocation *)t;
    if (bytes > sizeof a->room - a->used) return mem_alloc(bytes);
    void *q = a->room + a->used;
    a->used += bytes + -bytes % _Alignof(struct queued);
    return q;
}

static void queued_free(struct transaction *t, struct queued *q) {
    if ((uintptr_t)q - (uintptr_t)t >= sizeof(struct allocation)) mem_free(q);
}

/* Other threads read these numbers for CLIENT LIST. */
static INLINED void show(struct session *s) {
    const struct transaction *t = s->transaction;
    atomic_store_explicit(&s->shown.queued, transaction_is_open(t) ? (int64_t)t->count : -1, memory_order_relaxed);
    atomic_store_explicit(&s->shown.watching, t ? t->watch_count + t->keys_elsewhere : 0, memory_order_relaxed);
    atomic_store_explicit(&s->shown.queued_bytes, t ? t->bytes : 0, memory_order_relaxed);
}

void transaction_open(struct session *s) {
    transaction_of(s)->open = true;
    show(s);
}

static bool has_room(const struct session *s, size_t bytes) { return s->transaction->bytes + bytes <= s->host->limits.query_bytes_max; }

/* Counts what EXEC will need besides, so that a million short commands do not take much more than their share. */
#define BYTES_AT_EXEC 128u

struct queued *transaction_add(struct session *s, const struct command *command, const struct bytes *argv, size_t argc) {
    struct transaction *t = s->transaction;
    struct queued *q;
    size_t bytes = sizeof *q + argc * sizeof *argv;
    for (size_t i = 0; i < argc; i++) bytes += argv[i].len;
    if (!has_room(s, bytes + BYTES_AT_EXEC)) return NULL;
    q = queued_new(t, bytes);
    *q = (struct queued){.command = command, .argc = argc};
    uint8_t *at = (uint8_t *)&q->argv[argc];
    for (size_t i = 0; i < argc; i++) {
        if (argv[i].len) memcpy(at, argv[i].data, argv[i].len);
        q->argv[i] = bytes_of(at, argv[i].len);
        at += argv[i].len;
    }
    *t->end = q;
    t->end = &q->next;
    t->count++;
    t->bytes += bytes + BYTES_AT_EXEC;
    show(s);
    return q;
}

/* A key that is watched twice has two entries. The first one notices all that the second one does. */
bool transaction_watch(struct session *s, struct shard *shard, struct key_ref ref, int64_t now_ms) {
    struct transaction *t = transaction_of(s);
    struct watching *w;
    size_t bytes = sizeof *w + ref.name.len;
    if (!has_room(s, bytes)) return false;
    w = mem_alloc(bytes);
    *w = (struct watching){.next = t->watches, .selected = atomic_load(&s->database), .shard = shard, .ref = {bytes_of(w + 1, ref.name.len), ref.hash}};
    if (ref.name.len) memcpy(w + 1, ref.name.data, ref.name.len);
    shard_watch(shard, ref, now_ms, &w->watch);
    t->watches = w;
    t->watch_count++;
    t->bytes += bytes;
    show(s);
    return true;
}

void transaction_watch_elsewhere(struct session *s, unsigned destination, size_t keys) {
    struct transaction *t = transaction_of(s);
    t->is_watched_apart |= t->watches_elsewhere++ && t->watched_destination != destination;
    t->watched_destination = destination;
    t->keys_elsewhere += keys;
    show(s);
}

bool transaction_is_broken(const struct transaction *t, int64_t now_ms) {
    for (const struct watching *w = t->watches; w; w = w->next)
        if (shard_watch_broken(w->shard, w->ref, &w->watch, now_ms)) return true;
    return false;
}

void transaction_unwatch(struct transaction *t, bool locked) {
    while (t->watches) {
        struct watching *w = t->watches;
        if (!locked) shard_borrow(w->shard);
        shard_unwatch(w->shard, w->ref);
        if (!locked) shard_give_back(w->shard);
        t->watches = w->next;
        mem_free(w);
    }
    t->watch_count = 0;
}

struct transaction *transaction_take(struct session *s) {
    struct transaction *t = s->transaction;
    s->transaction = NULL;
    show(s);
    return t;
}

void transaction_return(struct session *s, struct transaction *t) {
    s->transaction = t;
    show(s);
}

void transaction_free(struct transaction *t) {
    transaction_unwatch(t, false);
    while (t->first) {
        struct queued *q = t->first;
        t->first = q->next;
        queued_free(t, q);
    }
    mem_free(t);
}

void transaction_discard(struct session *s) {
    if (s->transaction) transaction_free(transaction_take(s));
}
