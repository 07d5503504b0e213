/* Open fetches, and the reads that wait for them.
 *
 * A fetch is cancelled when its last client leaves. The key's next fetch is not, or a page that always takes longer than its clients wait
 * would never be copied. */
#include "net/clients/session.h"
#include "net/leaf/copies/state.h"
#include "net/options/options.h"

#define FETCHES_SHARE 8U /* open fetches may take 1/8 of the memory */
#define VALUE_SHARE 16U
#define FRAME_BYTES 4000U

static uint64_t bytes_held(const struct copy_fetch *f) { return sizeof *f + copy_size(f->copy); }

bool fetches_have_room(const struct copies *all) {
    return copies_are_online(all) && atomic_load(&all->fetches.bytes) < copies_memory_limit(all) / FETCHES_SHARE;
}

/* Speculative fetches must not delay those for misses. */
bool fetches_have_spare_room(const struct copies *all) {
    return copies_are_online(all) && all->fetches.count < FETCHES_OPEN_MAX / 2 &&
           all->fetches.bytes < copies_memory_limit(all) / FETCHES_SHARE / 2;
}

static void pack_fetch(const struct copies *all, const struct copy_fetch *f, struct buf *out) {
    uint64_t bytes_max = (uint64_t)config_integer(all->host->config, OPTION_LEAF_MAX_VALUE_BYTES);
    if (f->declines_large) bytes_max = min_u64(bytes_max, COPY_LARGE_BYTES);
    if (f->refresh.until_ms) {
        pack_number(out, COPY_REFRESH);
        pack_number(out, f->refresh.command);
        pack_number(out, (uint64_t)f->refresh.until_ms);
    }
    pack_number(out, COPY_FETCH);
    pack_number(out, f->number);
    copy_pack_key(f->copy, out);
    pack_number(out, f->kind);
    pack_number(out, f->digest);
    pack_number(out, min_u64(bytes_max, copies_memory_limit(all) / VALUE_SHARE));
}

static void pack_cancel(const struct copy_fetch *f, struct buf *out) {
    pack_number(out, COPY_CANCEL);
    pack_number(out, f->number);
}

static void send_frame(struct copies *all) {
    upstream_send(all->host->upstream, all->connection, LEAF_COPIES, LANE_URGENT, buf_bytes(&all->fetches.frame));
    all->fetches.frame.len = 0;
}

static bool may_send(const struct copies *all) {
    return all->connection && all->fetches.unsent.first && all->fetches.sent.count < FETCHES_OPEN_MAX;
}

/* If the connection has just ended, the driver's thread fails the fetches. */
static void send_unsent(struct copies *all) {
    while (may_send(all)) {
        struct copy_fetch *f = fifo_pop(&all->fetches.unsent);
        f->number = ++all->fetches.numbers;
        all->fetches.unstarted++;
        table_insert(&all->fetches.sent, hash_of_number(f->number), f, &all->fetches.account);
        pack_fetch(all, f, &all->fetches.frame);
        if (f->is_abandoned) pack_cancel(f, &all->fetches.frame);
        if (!may_send(all) || all->fetches.frame.len >= FRAME_BYTES) send_frame(all);
    }
}

void fetches_flush(struct copies *all) {
    pthread_mutex_lock(&all->fetches.lock);
    send_unsent(all);
    pthread_mutex_unlock(&all->fetches.lock);
}

static void ask(struct copies *all, struct copy_fetch *f, enum fetch_flag kind) {
    *f = (struct copy_fetch){f->copy, .digest = f->copy->digest, .asked_us = age_now_us(all), .kind = kind, .waiters = f->waiters};
    f->declines_large = costs_decline_large(f->copy);
    f->may_cancel = kind == FETCH_PLAIN && !f->copy->was_cancelled;
    if (kind != FETCH_IF_CHANGED) atomic_fetch_add(kind == FETCH_CHECK ? &all->counts.checks : &all->counts.fetches, 1);
    fifo_add(&all->fetches.unsent, &f->unsent, f);
}

static void begin(struct copies *all, struct copy *c, enum fetch_flag kind, struct sent_refresh refresh) {
    assert(!c->fetch);
    pthread_mutex_lock(&all->fetches.lock);
    if (all->connection) {
        c->fetch = mem_take(&all->tables[c->shard].account, sizeof *c->fetch);
        *c->fetch = (struct copy_fetch){.copy = c};
        all->fetches.bytes += bytes_held(c->fetch);
        all->fetches.count++;
        ask(all, c->fetch, kind);
        c->fetch->refresh = refresh;
    }
    pthread_mutex_unlock(&all->fetches.lock);
}

void fetches_begin(struct copies *all, struct copy *c, enum fetch_flag kind) { begin(all, c, kind, (struct sent_refresh){0}); }

void fetches_begin_refresh(struct copies *all, struct copy *c, struct sent_refresh refresh) {
    begin(all, c, FETCH_PLAIN, refresh);
    fetches_flush(all);
}

/* The tags of the value are not known yet, so any purge may concern it. */
static bool may_join(const struct copies *all, const struct copy_fetch *f, int64_t began_us) {
    if (f->outcome != STATE_VALID || (f->has_started && f->purges != atomic_load(&all->tags.received))) return false;
    return began_us - age_with_heartbeat(all, f->copy, f->asked_us) < f->copy->stale_ms * MS;
}

void fetch_await(struct copies *all, struct copy_fetch *f, struct held_read *read) {
    pthread_mutex_lock(&all->fetches.lock);
    struct fetch_waiter *w = &read->waiters[read->count++];
    *w = (struct fetch_waiter){.read = read, .fetch = f, .needs_next = !may_join(all, f, read->began_us)};
    fifo_add(&f->waiters, &w->link, w);
    read->open++;
    pthread_mutex_unlock(&all->fetches.lock);
}

static void abandon(struct copies *all, struct copy_fetch *f) {
    if (f->waiters.first || !f->may_cancel) return;
    f->is_abandoned = true;
    if (f->unsent.item) return;
    pack_cancel(f, &all->fetches.frame);
    send_frame(all);
}

void fetches_leave(struct copies *all, struct held_read *read) {
    pthread_mutex_lock(&all->fetches.lock);
    for (struct fetch_waiter *w = read->waiters; w < read->waiters + read->count; w++)
        if (w->link.item && fifo_remove(&w->fetch->waiters, &w->link) && read->session->closing) abandon(all, w->fetch);
    pthread_mutex_unlock(&all->fetches.lock);
}

static bool has_number(void *fetch, const void *number) { return ((struct copy_fetch *)fetch)->number == *(const uint64_t *)number; }

struct copy_fetch *fetch_find(struct copies *all, uint64_t number) {
    pthread_mutex_lock(&all->fetches.lock);
    struct copy_fetch *f = table_find(&all->fetches.sent, hash_of_number(number), has_number, &number);
    pthread_mutex_unlock(&all->fetches.lock);
    return f;
}

void fetch_note_start(struct copies *all, struct copy_fetch *f) {
    f->has_started = true;
    f->purges = all->tags.received;
    pthread_mutex_lock(&all->fetches.lock);
    all->fetches.unstarted--;
    pthread_mutex_unlock(&all->fetches.lock);
}

static void wake_waiters(struct copy_fetch *f, enum fetch_end how) {
    for (struct fifo_link *link = f->waiters.first, *next; link; link = next) {
        struct fetch_waiter *w = link->item;
        bool stays = how == END_NEEDS_VALUE || (how == END_ANSWERED && w->needs_next);
        next = link->behind;
        w->needs_next = false;
        if (stays) continue;
        fifo_remove(&f->waiters, link);
        w->read->has_failed |= how == END_FAILED;
        if (!--w->read->open) worker_add_ready(w->read->session->worker, w->read->session);
    }
}

void fetch_end(struct copies *all, struct copy_fetch *f, enum fetch_end how) {
    struct copy *c = f->copy;
    pthread_mutex_lock(&all->fetches.lock);
    if (!fifo_remove(&all->fetches.unsent, &f->unsent))
        table_remove(&all->fetches.sent, hash_of_number(f->number), f, &all->fetches.account);
    wake_waiters(f, how);
    if (f->waiters.first) {
        ask(all, f, FETCH_PLAIN);
    } else {
        all->fetches.bytes -= bytes_held(f);
        all->fetches.count--;
        mem_give(&all->tables[c->shard].account, f, sizeof *f);
        c->fetch = NULL;
    }
    send_unsent(all);
    pthread_mutex_unlock(&all->fetches.lock);
    if (c->refresh) refresh_send(all, c);
    (c->content == CONTENT_NONE && !copy_is_pinned(c) && !c->was_cancelled ? copy_remove : eviction_enqueue)(all, c);
}

void fetches_set_connection(struct copies *all, uint64_t connection) {
    pthread_mutex_lock(&all->fetches.lock);
    all->connection = connection;
    if (!connection) all->fetches.unstarted = 0;
    pthread_mutex_unlock(&all->fetches.lock);
}
