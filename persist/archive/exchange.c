/* Requests that are repeated until the store gives a final answer, and the creation of objects.
 *
 * An object is created only if its name is free. If the name is taken, the object there may be ours, because an
 * earlier try succeeded and its reply was lost. So its nonce is read and compared. Some stores have no conditional
 * writes; with `unconditional`, HEAD checks first whether the name is free. */
#include <stdio.h>

#include "persist/archive/state.h"

#define BACKOFF_US INT64_C(100000)
#define BACKOFF_MAX_US INT64_C(10000000)
#define FAILURES_BY_CHANCE 2 /* a request that fails more often has a lasting cause */

/* ------------------------------------------------------------- one request */

void fetch_begin(struct archive *a, struct fetch *f, const struct store *store, enum store_op op, const char *key) {
    fetch_fini(f);
    snprintf(f->key, sizeof f->key, "%s", key);
    f->request = (struct store_request){.op = op, .key = bytes_str(f->key), .user = f};
    f->store = store;
    f->state = FETCH_DUE;
    f->at_us = 0;
    f->failures = 0;
    f->cursor = NULL;
    a->progress = true;
}

void fetch_next_page(struct archive *a, struct fetch *f) {
    if (f->request.count > 0) f->failures = 0;
    store_request_fini(&f->request);
    store_cursor_ask(f->cursor, &f->request);
    f->state = FETCH_DUE;
    f->at_us = 0;
    a->progress = true;
}

void fetch_get(struct archive *a, struct fetch *f, const struct store *store, const char *key, uint64_t offset, uint64_t len, uint64_t bytes_max) {
    fetch_begin(a, f, store, STORE_GET, key);
    f->request.offset = offset;
    f->request.len = len;
    f->request.bytes_max = bytes_max ? bytes_max : 1;
}

bool fetch_over(struct archive *a, struct fetch *f) {
    int64_t latest_us = a->now.mono_us + STORE_HURRIED_PAUSE_US;
    if (f->at_us > latest_us && atomic_load(&a->flushing)) f->at_us = latest_us;
    if (f->state == FETCH_DUE && a->now.mono_us >= f->at_us) {
        enum status status = store_submit(f->store, &f->request);
        if (status == STATUS_OK) {
            f->state = FETCH_OUT;
            a->asking++;
        } else if (status == STATUS_ERR_BUSY) {
            f->at_us = a->now.mono_us + BACKOFF_US;
        } else {
            archive_stop(a, "%s cannot be requested: %s", f->key, status_text(status));
        }
    }
    if (f->state == FETCH_DUE) archive_wake_by(a, f->at_us);
    return f->state == FETCH_OVER;
}

static bool is_final(const struct store_request *r) {
    if (r->result == STORE_TOO_LARGE) return r->op == STORE_GET;
    return r->result == STORE_DONE || r->result == STORE_EXISTS || r->result == STORE_MISSING;
}

static bool is_upload(const struct fetch *f) { return f->request.op == STORE_PUT || f->request.op == STORE_CREATE; }

static void forget_failing(struct fetch *f) {
    if (f->counted_in && is_upload(f)) f->counted_in->failing_uploads--;
    else if (f->counted_in && --f->counted_in->failing_reads == 0) atomic_store(&f->counted_in->unreadable_us, 0);
    f->counted_in = NULL;
}

/* A store that takes writes and cannot be read is no backup, so the node must not report that all is stored. */
static void note_failing(struct archive *a, struct fetch *f) {
    bool lasts = f->request.result != STORE_TRANSIENT || f->failures >= FAILURES_BY_CHANCE;
    if (f->counted_in || !lasts || f->request.op == STORE_DELETE) return;
    f->counted_in = a;
    if (is_upload(f)) a->failing_uploads++;
    else if (a->failing_reads++ == 0) atomic_store(&a->unreadable_us, a->now.mono_us ? a->now.mono_us : 1);
}

/* The token may be the cause, for example if it has expired. The last key leads to the same place. */
static void note_failing_list(struct archive *a, struct fetch *f) {
    if (f->request.result != STORE_TRANSIENT || f->failures >= FAILURES_BY_CHANCE) f->request.token.len = 0;
    if (f->request.result != STORE_MALFORMED || f->failures == 0) return;
    pthread_mutex_lock(&a->lock);
    a->status.invalid_lists++;
    pthread_mutex_unlock(&a->lock);
}

void fetch_answered(struct archive *a, struct fetch *f) {
    const struct store_request *r = &f->request;
    a->progress = true;
    a->asking--;
    if (f->cursor) store_cursor_advance(f->cursor, &f->request);
    if (is_final(r)) {
        if (!r->more || r->count > 0) forget_failing(f); /* an empty page does not show that a list works again */
        f->state = FETCH_OVER;
        return;
    }
    archive_count(a, failures, 1);
    archive_log_failure(a, "%s: %s, %s", f->key, store_result_text(f->request.result), f->request.why);
    if (r->op == STORE_DELETE && r->result == STORE_REFUSED) { /* a lock may last for years, and checkpoints must go on */
        f->state = FETCH_OVER;
        return;
    }
    note_failing(a, f);
    if (f->cursor) note_failing_list(a, f);
    int64_t wait_us = BACKOFF_US << (f->failures < 10 ? f->failures : 10);
    if (wait_us > BACKOFF_MAX_US || f->request.result != STORE_TRANSIENT) wait_us = BACKOFF_MAX_US;
    f->failures++;
    f->at_us = a->now.mono_us + wait_us / 2 + archive_random(a, wait_us / 2);
    f->state = FETCH_DUE;
    store_request_fini(&f->request);
}

/* Must not be called while the store has the request. */
void fetch_fini(struct fetch *f) {
    forget_failing(f);
    if (f->state != FETCH_IDLE) store_request_fini(&f->request);
    f->state = FETCH_IDLE;
}

/* --------------------------------------------------------------- creations */

static void send(struct archive *a, struct creation *c) {
    c->state = CREATION_SENDING;
    fetch_begin(a, &c->fetch, &a->config.store, a->config.unconditional ? STORE_PUT : STORE_CREATE, c->key);
    c->fetch.request.body = buf_bytes(&c->object);
}

static void check_name(struct archive *a, struct creation *c) {
    if (!a->config.unconditional) {
        send(a, c);
        return;
    }
    c->state = CREATION_LOOKING;
    fetch_begin(a, &c->fetch, &a->config.store, STORE_HEAD, c->key);
}

static void create(struct archive *a, struct creation *c, const char *key, enum object_kind kind, struct bytes head, struct bytes plain, struct buf *taken,
                   struct packed_text *tail) {
    uint64_t nonce[2];
    snprintf(c->key, sizeof c->key, "%s", key);
    for (int i = 0; i < 2; i++) nonce[i] = a->config.clock.entropy(a->config.clock.self);
    memcpy(c->nonce, nonce, sizeof c->nonce);
    buf_empty(&c->object, KEPT_SEGMENTS * archive_segment_bytes(a));
    if (tail) object_write_long(kind, c->nonce, head, plain, tail, &a->config.keys, &c->object);
    else object_write_taking(kind, c->nonce, head, plain, taken, &a->config.keys, &c->object);
    check_name(a, c);
}

void creation_begin(struct archive *a, struct creation *c, const char *key, enum object_kind kind, struct bytes head, struct bytes plain) {
    create(a, c, key, kind, head, plain, NULL, NULL);
}

void creation_begin_taking(struct archive *a, struct creation *c, const char *key, enum object_kind kind, struct bytes head, struct buf *plain,
                           struct packed_text *tail) {
    bool is_large = archive_exceeds_buffers(a, plain->len);
    if (is_large) mem_purge(); /* of the pages that it had while it grew */
    create(a, c, key, kind, head, buf_bytes(plain), is_large && !object_compresses_well(buf_bytes(plain)) ? plain : NULL, tail->plain_bytes ? tail : NULL);
}

/* The name is taken. The object may be ours, if an earlier try succeeded and its reply was lost: compare the nonce. */
static void compare(struct archive *a, struct creation *c) {
    c->state = CREATION_COMPARING;
    archive_count(a, compared, 1);
    fetch_get(a, &c->fetch, &a->config.store, c->key, OBJECT_NONCE_AT, OBJECT_NONCE_BYTES, OBJECT_NONCE_BYTES);
}

void creation_repeat(struct archive *a, struct creation *c) {
    archive_count(a, failures, 1);
    archive_log_failure(a, "%s: the store says that it exists, but does not return it; check the store and any proxy", c->key);
    check_name(a, c);
    c->fetch.at_us = a->now.mono_us + BACKOFF_MAX_US;
}

bool creation_over(struct archive *a, struct creation *c) {
    while (c->state != CREATION_MADE && c->state != CREATION_TAKEN) {
        if (!fetch_over(a, &c->fetch)) return false;
        const struct store_request *r = &c->fetch.request;
        bool there = r->result == STORE_DONE || r->result == STORE_EXISTS;
        if (c->state == CREATION_SENDING && r->result == STORE_DONE) {
            c->state = CREATION_MADE;
        } else if (c->state == CREATION_COMPARING && r->result == STORE_DONE) {
            bool ours = bytes_equal(buf_bytes(&r->data), bytes_of(c->nonce, sizeof c->nonce));
            c->state = ours ? CREATION_MADE : CREATION_TAKEN;
        } else if (c->state != CREATION_COMPARING && there) {
            compare(a, c);
        } else if (c->state == CREATION_LOOKING && r->result == STORE_MISSING) {
            send(a, c);
        } else if (c->state == CREATION_COMPARING && r->result == STORE_MISSING) {
            check_name(a, c); /* the object was deleted meanwhile */
        } else {
            creation_repeat(a, c);
        }
    }
    return true;
}

void creation_fini(struct creation *c) {
    fetch_fini(&c->fetch);
    buf_fini(&c->object);
    *c = (struct creation){0};
}
