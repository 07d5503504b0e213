#include "net/routing/serving/runners.h"

#include "core/locks.h"
#include "core/sorted.h"
#include "lattice/values/hash.h"
#include "net/routing/serving/node_request.h"
#include "net/routing/serving/relayed_writes.h"

#define QUEUED_BYTES_MAX (32U << 20)
#define CHANGES_BYTES_MAX (1U << 20) /* beyond it, FLUSHED stands for them */
#define KEPT_BYTES (16U << 10)
#define KEPT_REPLY_BYTES (512U << 10) /* of all sessions of a downstream */

/* A reply carries the messages that its script or transaction has published, and subscribers expect them in the order of the writes. So
 * each such message draws a **sequence number** while its shards are locked, and the replies of all runners (runners.h) leave in that order.
 *
 * Only the owner of the downstream calls these functions, except for the first. */

/* Replies that wait for earlier sequence numbers. Starts as {0}. */
struct ordered_replies {
    struct waiting_replies *first;
    bool have_reads; /* some of the replies are for tracked reads */
    _Atomic uint64_t last_seq;
};

/* The sequence numbers of one served_sessions. Starts as {0}. */
struct seqs {
    struct buf drawn;       /* (offset in the served sessions' `out`, sequence number)* */
    _Atomic uint64_t first; /* of `drawn`; 0: none */
    uint64_t last_added;
};

struct waiting_replies {
    struct waiting_replies *next;
    uint64_t seq;
    struct relayed_writes *relayed;
    struct buf items;
};

static void append(struct waiting_replies *w, struct downstream *whole, struct bytes items) {
    buf_put_bytes(&w->items, items);
    atomic_fetch_add(&whole->unsent.bytes, (int64_t)items.len);
}

/* In the served sessions' thread. */
static void ordered_replies_draw(struct ordered_replies *all, const struct served_sessions *served, struct seqs *t) {
    uint64_t seq = atomic_fetch_add(&all->last_seq, 1) + 1;
    if (!t->drawn.len) atomic_store(&t->first, seq);
    pack_number(&t->drawn, served->out.len);
    pack_number(&t->drawn, seq);
}

/* Copies the served sessions' `out`, and takes its sequence numbers and relayed writes. */
static void ordered_replies_add(struct ordered_replies *all, const struct served_sessions *served, struct seqs *t,
                                struct relayed_writes **relayed) {
    struct unpacker seqs = {buf_bytes(&t->drawn), false};
    struct waiting_replies **at = &all->first;
    for (size_t from = 0, to; from < served->out.len; from = to) {
        to = unpack_more(&seqs) ? unpack_number(&seqs) : served->out.len;
        while (*at && (*at)->seq <= t->last_added) at = &(*at)->next;
        if (to > from) {
            struct waiting_replies *w = mem_alloc(sizeof *w);
            *w = (struct waiting_replies){*at, t->last_added, .relayed = *relayed};
            *relayed = NULL;
            append(*at = w, served->whole, bytes_of(served->out.data + from, to - from));
        }
        if (unpack_more(&seqs)) t->last_added = unpack_number(&seqs);
    }
    buf_fini(&t->drawn);
    atomic_store(&t->first, 0);
}

/* Appends to whole->out. */
static void ordered_replies_release(struct ordered_replies *all, struct downstream *whole, uint64_t before) {
    for (struct waiting_replies *w; (w = all->first) && w->seq < before; mem_free(w)) {
        all->first = w->next;
        relayed_writes_take(whole, &w->relayed);
        buf_put_bytes(&whole->out, buf_bytes(&w->items));
        atomic_fetch_sub(&whole->unsent.bytes, (int64_t)w->items.len);
        buf_fini(&w->items);
    }
    all->have_reads &= all->first != NULL;
}

/* Resent after the replies. */
static void ordered_replies_note_change(struct ordered_replies *all, struct downstream *whole, struct bytes item) {
    struct waiting_replies *w = all->have_reads ? all->first : NULL;
    while (w && w->next) w = w->next;
    if (w) append(w, whole, item);
}

struct group_served {
    struct served_sessions base; /* must be first */
    bool has_failed, has_ended;
    /* These four go with the replies in base.out. */
    bool has_written;
    struct buf reads; /* the keys that the replies track */
    struct seqs seqs;
    struct relayed_writes *relayed;
    atomic_size_t batches; /* passed, and not finished yet */
    /* Only the owner uses the rest. */
    enum downstream_stage sent_stage;
    struct buf changes; /* (key-hash item)*, while base.is_tracking. The hash 0 stands for all keys */
};

struct group_served_list {
    struct ordered_replies replies;
    struct group_served *at[]; /* by runner; each may be NULL */
};

struct batch {
    struct fifo_link link;
    struct group_served *served;
    struct session_items items;
    uint8_t bytes[];
};

struct group_runner {
    struct node_runner node; /* must be first */
    struct runners *all;
    int64_t due_us;
    uint64_t served; /* requests that are not in commands_served yet */
    bool has_served;
    pthread_mutex_t lock; /* guards the rest */
    struct fifo batches;
    uint64_t bytes, counted;
    LINE_GAP(behind);
};

struct runners {
    struct host *host;
    const struct serving_kind *kind;
    unsigned count;
    _Atomic uint64_t bytes; /* the sum of `counted` */
    struct group_runner at[];
};

void runners_wake(struct runners *all, unsigned i) { runner_wake(&all->at[i].node.base); }

/* -------------------------------------------------------------------- queue */

static void count_queued(struct group_runner *r, uint64_t bytes) {
    uint64_t before = r->counted;
    queues_count(&r->all->host->node->queues, QUEUE_STREAMS, &r->counted, r->bytes = bytes);
    if (r->counted != before) atomic_fetch_add(&r->all->bytes, r->counted - before);
}

bool runners_are_full(const struct runners *all) {
    return atomic_load(&all->bytes) >= queues_limit(&all->host->node->queues, QUEUE_STREAMS, QUEUED_BYTES_MAX);
}

static void put_batch(struct group_runner *r, struct group_served *served, const struct session_items *items) {
    struct batch *b = mem_alloc(sizeof *b + items->bytes.len);
    *b = (struct batch){.served = served, .items = *items};
    b->items.bytes.data = items->bytes.len ? memcpy(b->bytes, items->bytes.data, items->bytes.len) : NULL;
    forwarded_scripts_keep(items->scripts);
    served->sent_stage = items->stage;
    atomic_fetch_add(&served->batches, 1);
    pthread_mutex_lock(&r->lock);
    fifo_add(&r->batches, &b->link, b);
    count_queued(r, r->bytes + sizeof *b + b->items.bytes.len);
    pthread_mutex_unlock(&r->lock);
    runner_wake(&r->node.base);
}

static bool must_wait(const struct batch *b) { return served_has_aside(&b->served->base, &b->items.session); }

static struct batch *take_batch(struct group_runner *r) {
    pthread_mutex_lock(&r->lock);
    struct fifo_link *link = r->batches.first;
    while (link && must_wait(link->item)) link = link->behind;
    struct batch *b = link ? fifo_remove(&r->batches, link) : NULL;
    if (b) count_queued(r, r->bytes - sizeof *b - b->items.bytes.len);
    pthread_mutex_unlock(&r->lock);
    if (b) fifo_add(&r->node.served_list, &b->served->base.link, b->served);
    return b;
}

static void batch_free(struct batch *b) {
    atomic_fetch_sub(&b->served->batches, 1);
    forwarded_scripts_drop(&b->items.scripts);
    mem_free(b);
}

/* --------------------------------------------------------------- served sessions */

static struct group_served *served_new(struct group_runner *r, struct downstream *whole) {
    struct group_served *served = mem_alloc(sizeof *served);
    *served = (struct group_served){.base = {.runner = &r->node, .whole = whole}};
    return served;
}

static void served_free(struct group_runner *r, struct group_served *served) {
    served_fini(&served->base);
    served->base.whole->served_list->at[r - r->all->at] = NULL;
    buf_fini(&served->reads);
    buf_fini(&served->seqs.drawn);
    buf_fini(&served->changes);
    relayed_writes_free(served->relayed);
    mem_free(served);
}

/* Each node numbers its sessions from 1, so its id spreads the first ones. */
void runners_pass(struct runners *all, struct downstream *peer, const struct session_items *items) {
    size_t i = (items->session + peer->node % all->count) % all->count;
    if (!peer->served_list) peer->served_list = mem_zero(1, sizeof *peer->served_list + all->count * sizeof(struct group_served *));
    if (!peer->served_list->at[i] && peer->stage == DOWNSTREAM_WELCOME) peer->served_list->at[i] = served_new(&all->at[i], peer);
    if (peer->served_list->at[i]) put_batch(&all->at[i], peer->served_list->at[i], items);
}

bool runners_end(struct runners *all, struct downstream *peer) {
    bool have_ended = true;
    for (unsigned i = 0; peer->served_list && i < all->count; i++) {
        struct group_served *served = peer->served_list->at[i];
        if (served && served->sent_stage != peer->stage) put_batch(&all->at[i], served, &(struct session_items){.stage = peer->stage});
        have_ended &= !served;
    }
    return have_ended;
}

/* ------------------------------------------------------------ invalidations */

static uint64_t hash_of(const struct runners *all, struct bytes key) { return hash_key(&all->host->node->seed, key) | 1; }

void runners_note_change(const struct runners *all, struct downstream *peer, const struct bytes *key, struct bytes item) {
    if (peer->served_list) ordered_replies_note_change(&peer->served_list->replies, peer, item);
    for (unsigned i = 0; peer->served_list && i < all->count; i++) {
        struct group_served *served = peer->served_list->at[i];
        if (!served || !atomic_load(&served->base.is_tracking) || served->changes.len >= CHANGES_BYTES_MAX) continue;
        pack_number(&served->changes, key ? hash_of(all, *key) : 0);
        pack_text(&served->changes, item);
    }
}

/* The client's node tracks a key only from the reply on, so it has ignored these invalidations. */
static void repeat_changes(const struct runners *all, const struct group_served *served, struct buf *out) {
    struct sorted read = {.width = sizeof(uint64_t)};
    struct mem_account account = {0};
    for (struct unpacker u = {buf_bytes(&served->reads), false}; unpack_more(&u);) {
        unpack_number(&u);
        uint64_t hash = hash_of(all, unpack_text(&u));
        if (!sorted_has(&read, hash)) sorted_add(&read, &hash, &account);
    }
    for (struct unpacker u = {buf_bytes(&served->changes), false}; unpack_more(&u);) {
        uint64_t hash = unpack_number(&u);
        struct bytes item = unpack_text(&u);
        if (!hash || sorted_has(&read, hash)) buf_put_bytes(out, item);
    }
    if (served->changes.len >= CHANGES_BYTES_MAX) pack_number(out, ITEM_FLUSHED);
    sorted_fini(&read, &account);
}

/* ------------------------------------------------------------------ running */

static void note_reply(struct served_sessions *base, const struct session *s, struct bytes outcome) {
    struct group_served *served = (struct group_served *)base;
    ((struct group_runner *)base->runner)->served++;
    buf_put_bytes(&served->reads, buf_bytes(&s->routing->remote.reads));
    served->has_written |= outcome.len > 0;
    if (outcome.len && ((struct group_runner *)base->runner)->all->kind->spreads_relayed) relayed_writes_note(&served->relayed, s);
}

static void draw_seq(struct served_sessions *base) {
    ordered_replies_draw(&base->whole->served_list->replies, base, &((struct group_served *)base)->seqs);
}

/* The loop ends, since a client sends its next batch only after the replies were collected. */
static void run_batches(struct runner *runner) {
    for (struct batch *b; (b = take_batch((struct group_runner *)runner)); batch_free(b)) {
        struct group_served *served = b->served;
        if (served->has_failed) b->items.bytes.len = 0; /* only the stage still counts */
        if (!served_take(&served->base, &b->items)) served->has_failed = true;
        if (served->base.stage == DOWNSTREAM_LEFT) served_end_sessions(&served->base); /* before one of them pops an item */
    }
}

static void count_served(struct group_runner *r) {
    r->all->kind->count(r->all->host, r->served, !r->has_served);
    r->has_served = true;
    r->served = 0;
}

static bool may_end(const struct served_sessions *served) {
    return !served_has_aside(served, NULL) &&
           (served->stage == DOWNSTREAM_LEFT || (served->stage == DOWNSTREAM_LEAVING && served_is_idle(served)));
}

/* After an error of the write-ahead log, each stream with unsent replies fails. */
static void commit(struct group_runner *r) {
    if (runner_commit(&r->node.base) == STATUS_OK) return;
    for (const struct fifo_link *link = r->node.served_list.first; link; link = link->behind) {
        struct group_served *served = link->item;
        served->has_failed |= served->base.out.len > 0;
    }
}

bool runners_run(struct runners *all, unsigned i) {
    struct group_runner *r = &all->at[i];
    if (!runner_take_wake(&r->node.base)) return false;
    run_batches(&r->node.base);
    r->due_us = node_runner_step(&r->node, node_now(all->host->node).mono_us);
    for (const struct fifo_link *link = r->node.served_list.first; link; link = link->behind) {
        struct group_served *served = link->item;
        if (served->base.stage == DOWNSTREAM_LEAVING && !served_has_aside(&served->base, NULL)) served_withdraw(&served->base);
        served->has_ended = may_end(&served->base);
        if (served->has_ended) served_end_sessions(&served->base);
    }
    commit(r);
    if (r->served) count_served(r);
    if (r->due_us != INT64_MAX && r->due_us <= node_now(all->host->node).mono_us) {
        r->due_us = INT64_MAX;
        runner_wake(&r->node.base);
    }
    return true;
}

/* --------------------------------------------------------------- collecting */

static uint64_t first_open_seq(const struct runners *all, const struct group_served_list *served_list) {
    uint64_t first = UINT64_MAX;
    for (unsigned i = 0; i < all->count; i++) {
        uint64_t seq = served_list->at[i] ? atomic_load(&served_list->at[i]->seqs.first) : 0;
        if (seq && seq < first) first = seq;
    }
    return first;
}

static void collect(const struct runners *all, struct group_served *served) {
    struct downstream *whole = served->base.whole;
    struct ordered_replies *ordered = &whole->served_list->replies;
    whole->has_failed |= served->has_failed;
    buf_put_bytes(&whole->stale, buf_bytes(&served->base.stale));
    if (served->changes.len && served->reads.len) repeat_changes(all, served, &served->base.out);
    if (ordered->first || served->seqs.drawn.len) {
        ordered->have_reads |= served->reads.len > 0;
        ordered_replies_add(ordered, &served->base, &served->seqs, &served->relayed);
        ordered_replies_release(ordered, whole, first_open_seq(all, whole->served_list));
    } else {
        relayed_writes_take(whole, &served->relayed);
        buf_put_bytes(&whole->out, buf_bytes(&served->base.out));
    }
    buf_empty(&served->base.stale, KEPT_BYTES);
    buf_empty(&served->base.out, KEPT_REPLY_BYTES / all->count);
    buf_empty(&served->reads, KEPT_BYTES);
}

static void end_tracking(struct group_served *served) {
    if (!atomic_load(&served->base.is_tracking) || served_has_aside(&served->base, NULL))
        return; /* a slow script's reads are still to come */
    atomic_store(&served->base.is_tracking, false);
    buf_fini(&served->changes);
}

int64_t runners_collect(struct runners *all, unsigned i, void (*send)(void *arg, struct downstream *peer, bool has_written), void *arg) {
    struct group_runner *r = &all->at[i];
    for (const struct fifo_link *link = r->node.served_list.first; link;) {
        struct group_served *served = link->item;
        link = link->behind;
        bool has_news = served->base.out.len || served->seqs.drawn.len || served->has_failed || served->has_ended;
        if (has_news) collect(all, served);
        end_tracking(served);
        if (has_news) send(arg, served->base.whole, served->has_written);
        served->has_written = false;
        served_count_unsent(&served->base);
        if (served->has_ended && !atomic_load(&served->batches)) served_free(r, served);
    }
    return r->due_us;
}

/* ----------------------------------------------------------------- lifetime */

struct runners *runners_new(struct host *host, const struct serving_kind *kind, const struct thread_port *threads, unsigned count) {
    struct runners *all = mem_zero(1, sizeof *all + count * sizeof *all->at);
    all->host = host;
    all->kind = kind;
    all->count = count;
    for (struct group_runner *r = all->at; r < all->at + count; r++) {
        r->all = all;
        r->node = (struct node_runner){{*threads++, .catch_up = run_batches}, .note_reply = note_reply, .note_message = draw_seq};
        runner_init_worker(&r->node.base, host);
        lock_init(&r->lock, LOCK_RUNNERS);
    }
    return all;
}

void runners_free(struct runners *all) {
    for (struct group_runner *r = all->at; r < all->at + all->count; r++) {
        for (struct batch *b; (b = take_batch(r));) batch_free(b);
        while (r->node.served_list.first) {
            struct group_served *served = r->node.served_list.first->item;
            ordered_replies_release(&served->base.whole->served_list->replies, served->base.whole, UINT64_MAX);
            served_free(r, served);
        }
        node_runner_fini(&r->node);
        pthread_mutex_destroy(&r->lock);
    }
    mem_free(all);
}
