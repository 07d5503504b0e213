#include "net/slots/runners.h"

#include "core/locks.h"
#include "core/sorted.h"
#include "lattice/values/hash.h"
#include "net/routing/serving/codes.h"
#include "net/slots/group.h"
#include "net/slots/ordered_replies.h"
#include "net/slots/relayed_writes.h"

#define QUEUED_BYTES_MAX (32U << 20)
#define CHANGES_BYTES_MAX (1U << 20) /* beyond it, FLUSHED stands for them */
#define KEPT_BYTES (16U << 10)
#define KEPT_REPLY_BYTES (512U << 10) /* of all shares of a downstream */

struct share {
    struct downstream peer; /* must be first: it is cast to `struct share` */
    bool is_listed, has_ended;
    atomic_size_t batches; /* passed, and not finished yet */
    /* Only the owner uses the rest. */
    enum downstream_stage told;
    uint64_t last_ticket;
    struct buf changes; /* (key-hash item)*, while peer.is_tracking. The hash 0 stands for all keys */
};

struct shares {
    struct ordered_replies replies;
    struct share *at[]; /* by runner; each may be NULL */
};

/* Items of one session, and the state of their downstream when they came. */
struct batch {
    struct fifo_link link;
    struct share *share;
    uint64_t session, message;
    enum downstream_stage stage;
    unsigned wants;
    struct session *listener;
    struct codes *codes;
    size_t len;
    uint8_t items[];
};

struct runner {
    struct downstreams shares; /* must be first: it is cast to `struct runner` */
    struct runners *all;
    struct worker worker;
    int64_t due_us;
    bool has_served;
    atomic_bool is_woken;
    pthread_mutex_t lock; /* guards the rest */
    struct fifo batches;
    uint64_t bytes, counted;
    LINE_GAP(behind);
};

struct runners {
    struct host *host;
    unsigned count;
    _Atomic uint64_t bytes; /* the sum of `counted` */
    struct runner at[];
};

static void wake(void *runner) {
    struct runner *r = runner;
    if (!atomic_exchange(&r->is_woken, true)) r->shares.thread.wake(r->shares.thread.arg);
}

void runner_wake(struct runners *all, unsigned i) { wake(&all->at[i]); }

/* -------------------------------------------------------------------- queue */

static void count_queued(struct runner *r, uint64_t bytes) {
    uint64_t before = r->counted;
    queues_count(&r->all->host->node->queues, QUEUE_STREAMS, &r->counted, r->bytes = bytes);
    if (r->counted != before) atomic_fetch_add(&r->all->bytes, r->counted - before);
}

bool runners_are_full(const struct runners *all) {
    return atomic_load(&all->bytes) >= queues_limit(&all->host->node->queues, QUEUE_STREAMS, QUEUED_BYTES_MAX);
}

static void put_batch(struct runner *r, struct share *share, uint64_t session, struct bytes items) {
    const struct downstream *peer = share->peer.whole;
    struct batch *b = mem_alloc(sizeof *b + items.len);
    *b = (struct batch){{0}, share, session, peer->messages, peer->stage, peer->wants, peer->listener, codes_keep(peer->codes), items.len};
    if (items.len) memcpy(b->items, items.data, items.len);
    share->told = peer->stage;
    atomic_fetch_add(&share->batches, 1);
    pthread_mutex_lock(&r->lock);
    fifo_add(&r->batches, &b->link, b);
    count_queued(r, r->bytes + sizeof *b + b->len);
    pthread_mutex_unlock(&r->lock);
    wake(r);
}

static bool must_wait(const struct batch *b) { return downstream_is_aside(&b->share->peer, b->session); }

static struct batch *take_batch(struct runner *r) {
    pthread_mutex_lock(&r->lock);
    struct fifo_link *link = r->batches.first;
    while (link && must_wait(link->item)) link = link->behind;
    struct batch *b = link ? fifo_remove(&r->batches, link) : NULL;
    if (b) count_queued(r, r->bytes - sizeof *b - b->len);
    pthread_mutex_unlock(&r->lock);
    if (b && !b->share->is_listed) {
        b->share->is_listed = true;
        b->share->peer.next = r->shares.first;
        r->shares.first = &b->share->peer;
    }
    return b;
}

static void batch_free(struct batch *b) {
    atomic_fetch_sub(&b->share->batches, 1);
    codes_drop(&b->codes);
    mem_free(b);
}

/* ------------------------------------------------------------------- shares */

static struct share *share_new(struct downstream *whole) {
    struct share *share = mem_zero(1, sizeof *share);
    share->peer = (struct downstream){.whole = whole, .line = whole->line, .node = whole->node, .origin = whole->origin};
    return share;
}

/* Unlinks the share at *at. Its sessions have ended. */
static void share_free(struct runner *r, struct downstream **at) {
    struct share *share = (struct share *)*at;
    struct buf *buffers[] = {&share->peer.out, &share->peer.stale, &share->peer.reads, &share->peer.tickets, &share->changes};
    *at = share->peer.next;
    share->peer.whole->shares->at[r - r->all->at] = NULL;
    for (size_t i = 0; i < sizeof buffers / sizeof(struct buf *); i++) buf_fini(buffers[i]);
    relayed_writes_free(share->peer.owner_state);
    mem_free(share);
}

/* Each node numbers its sessions from 1, so its id spreads the first ones. */
void runners_pass(struct runners *all, struct downstream *peer, uint64_t session, struct bytes items) {
    size_t i = (session + peer->node % all->count) % all->count;
    if (!peer->shares) peer->shares = mem_zero(1, sizeof *peer->shares + all->count * sizeof(struct share *));
    if (!peer->shares->at[i] && peer->stage == DOWNSTREAM_WELCOME) peer->shares->at[i] = share_new(peer);
    if (peer->shares->at[i]) put_batch(&all->at[i], peer->shares->at[i], session, items);
}

bool runners_end(struct runners *all, struct downstream *peer) {
    bool have_ended = true;
    for (unsigned i = 0; peer->shares && i < all->count; i++) {
        struct share *share = peer->shares->at[i];
        if (share && share->told != peer->stage) put_batch(&all->at[i], share, 0, (struct bytes){0});
        have_ended &= !share;
    }
    return have_ended;
}

/* ------------------------------------------------------------ invalidations */

static uint64_t hash_of(const struct runners *all, struct bytes key) { return hash_key(&all->host->node->seed, key) | 1; }

void runners_note_change(const struct runners *all, struct downstream *peer, const struct bytes *key, struct bytes item) {
    if (peer->shares) ordered_replies_note_change(&peer->shares->replies, peer, item);
    for (unsigned i = 0; peer->shares && i < all->count; i++) {
        struct share *share = peer->shares->at[i];
        if (!share || !atomic_load(&share->peer.is_tracking) || share->changes.len >= CHANGES_BYTES_MAX) continue;
        pack_number(&share->changes, key ? hash_of(all, *key) : 0);
        pack_text(&share->changes, item);
    }
}

/* The client's node tracks a key only from the reply on, so it has ignored these invalidations. */
static void repeat_changes(const struct runners *all, const struct share *share, struct buf *out) {
    struct sorted read = {.width = sizeof(uint64_t)};
    struct mem_account account = {0};
    for (struct unpacker u = {buf_bytes(&share->peer.reads), false}; unpack_more(&u);) {
        unpack_number(&u);
        uint64_t hash = hash_of(all, unpack_text(&u));
        if (!sorted_has(&read, hash)) sorted_add(&read, &hash, &account);
    }
    for (struct unpacker u = {buf_bytes(&share->changes), false}; unpack_more(&u);) {
        uint64_t hash = unpack_number(&u);
        struct bytes item = unpack_text(&u);
        if (!hash || sorted_has(&read, hash)) buf_put_bytes(out, item);
    }
    if (share->changes.len >= CHANGES_BYTES_MAX) pack_number(out, ITEM_FLUSHED);
    sorted_fini(&read, &account);
}

/* ------------------------------------------------------------------ running */

static void note_write(struct downstreams *peers, struct downstream *peer, const struct session *s, struct bytes outcome) {
    (void)peers, (void)outcome;
    peer->has_written = true;
    relayed_writes_note(peer, s);
}

/* This ends, since a client sends its next batch only after the replies were handed in. */
static void run_batches(struct downstreams *shares) {
    for (struct batch *b; (b = take_batch((struct runner *)shares)); batch_free(b)) {
        struct downstream *peer = &b->share->peer;
        if (b->stage > peer->stage) peer->stage = b->stage;
        if (b->message >= peer->messages) peer->wants = b->wants;
        if (b->listener) peer->listener = b->listener;
        peer->messages = b->message;
        peer->codes = b->codes;
        if (!peer->has_failed && !downstream_take_items(shares, peer, bytes_of(b->items, b->len))) peer->has_failed = true;
        if (peer->stage == DOWNSTREAM_LEFT) downstream_end_sessions(shares, peer); /* before one of them pops an item */
    }
}

static void count_served(struct runner *r) {
    if (!r->has_served) atomic_fetch_add(&host_group(r->all->host)->serving_threads, 1);
    r->has_served = true;
    atomic_fetch_add(&r->all->host->router->commands_served, r->shares.served);
    r->shares.served = 0;
}

static bool may_end(const struct downstream *peer) {
    return !peer->aside && (peer->stage == DOWNSTREAM_LEFT || (peer->stage == DOWNSTREAM_LEAVING && downstream_is_idle(peer)));
}

bool runner_run(struct runners *all, unsigned i) {
    struct runner *r = &all->at[i];
    if (!atomic_load(&r->is_woken) || !atomic_exchange(&r->is_woken, false)) return false;
    run_batches(&r->shares);
    r->due_us = downstreams_go_on(&r->shares, node_now(all->host->node).mono_us);
    for (struct downstream *peer = r->shares.first; peer; peer = peer->next) {
        ((struct share *)peer)->has_ended = may_end(peer);
        if (((struct share *)peer)->has_ended) downstream_end_sessions(&r->shares, peer);
    }
    downstreams_commit(&r->shares);
    if (r->shares.served) count_served(r);
    if (r->due_us != INT64_MAX && r->due_us <= node_now(all->host->node).mono_us) {
        r->due_us = INT64_MAX;
        wake(r);
    }
    return true;
}

/* --------------------------------------------------------------- handing in */

static uint64_t first_open_ticket(const struct runners *all, const struct shares *shares) {
    uint64_t first = UINT64_MAX;
    for (unsigned i = 0; i < all->count; i++) {
        uint64_t ticket = shares->at[i] ? atomic_load(&shares->at[i]->peer.first_ticket) : 0;
        if (ticket && ticket < first) first = ticket;
    }
    return first;
}

static void hand_in(const struct runners *all, struct share *share) {
    struct downstream *peer = &share->peer, *whole = peer->whole;
    struct ordered_replies *ordered = &whole->shares->replies;
    whole->has_failed |= peer->has_failed;
    whole->has_written |= peer->has_written;
    peer->has_written = false;
    buf_put_bytes(&whole->stale, buf_bytes(&peer->stale));
    if (share->changes.len && peer->reads.len) repeat_changes(all, share, &peer->out);
    if (ordered->first || peer->tickets.len) {
        ordered_replies_add(ordered, peer, &share->last_ticket);
        ordered_replies_release(ordered, whole, first_open_ticket(all, whole->shares));
    } else {
        relayed_writes_take(whole, &peer->owner_state);
        buf_put_bytes(&whole->out, buf_bytes(&peer->out));
    }
    buf_empty(&peer->stale, KEPT_BYTES);
    buf_empty(&peer->out, KEPT_REPLY_BYTES / all->count);
    buf_empty(&peer->reads, KEPT_BYTES);
}

static void end_tracking(struct share *share) {
    if (!atomic_load(&share->peer.is_tracking) || share->peer.aside) return; /* a slow script's reads are still to come */
    atomic_store(&share->peer.is_tracking, false);
    buf_fini(&share->changes);
}

int64_t runner_hand_in(struct runners *all, unsigned i, void (*send)(void *arg, struct downstream *peer), void *arg) {
    struct runner *r = &all->at[i];
    for (struct downstream **at = &r->shares.first, *peer; (peer = *at);) {
        struct share *share = (struct share *)peer;
        bool has_news = peer->out.len || peer->tickets.len || peer->has_failed || share->has_ended;
        if (has_news) hand_in(all, share);
        end_tracking(share);
        if (has_news) send(arg, peer->whole);
        downstream_count_unsent(&r->shares, peer);
        if (share->has_ended && !atomic_load(&share->batches))
            share_free(r, at);
        else
            at = &peer->next;
    }
    return r->due_us;
}

/* ----------------------------------------------------------------- lifetime */

struct runners *runners_new(struct host *host, const struct thread_port *threads, unsigned count) {
    struct runners *all = mem_zero(1, sizeof *all + count * sizeof *all->at);
    all->host = host;
    all->count = count;
    for (struct runner *r = all->at; r < all->at + count; r++) {
        r->all = all;
        r->shares = (struct downstreams){.worker = &r->worker, .note_write = note_write, .catch_up = run_batches, .thread = *threads++};
        worker_init_aside(&r->worker, host);
        r->worker.outboxes.wake = wake;
        r->worker.outboxes.arg = r;
        lock_init(&r->lock, LOCK_RUNNERS);
    }
    return all;
}

void runners_free(struct runners *all) {
    for (struct runner *r = all->at; r < all->at + all->count; r++) {
        for (struct batch *b; (b = take_batch(r));) batch_free(b);
        while (r->shares.first) {
            downstream_end_sessions(&r->shares, r->shares.first);
            ordered_replies_release(&r->shares.first->whole->shares->replies, r->shares.first->whole, UINT64_MAX);
            share_free(r, &r->shares.first);
        }
        downstreams_fini(&r->shares);
        worker_fini(&r->worker);
        pthread_mutex_destroy(&r->lock);
    }
    mem_free(all);
}
