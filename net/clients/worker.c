#include "net/clients/worker.h"

#include "core/locks.h"
#include "net/clients/accounts.h"
#include "net/clients/events.h"
#include "net/clients/scripts.h"
#include "net/clients/session.h"
#include "net/leaf/member/leaves.h"
#include "net/options/options.h"
#include "net/node/reclaim.h"
#include "net/clients/tracking.h"
#include "net/clients/waiters.h"
#include "persist/disk/keeper.h"
#include "net/routing/routing.h"

void worker_init_aside(struct worker *w, struct host *host) {
    *w = (struct worker){.host = host, .number = UINT32_MAX, .counts = counts_new(host)};
    lock_init(&w->ready_lock, LOCK_WORKER_READY);
    hotkeys_init(&w->hotkeys, host->run_id[0]);
}

void worker_init(struct worker *w, struct host *host) {
    worker_init_aside(w, host);
    w->number = atomic_fetch_add(&host->workers, 1);
    w->reader = w->number + 1 < host->node->seats.count ? w->number + 1 : 0;
    pthread_mutex_lock(&host->lock);
    w->next = host->worker_list;
    host->worker_list = w;
    pthread_mutex_unlock(&host->lock);
}

void worker_fini(struct worker *w) {
    if (w->interpreter) interpreter_free(w->host->scripts, w->interpreter);
    pthread_mutex_lock(&w->host->lock);
    struct worker **at = &w->host->worker_list;
    while (*at && *at != w) at = &(*at)->next;
    if (*at) *at = w->next;
    pthread_mutex_unlock(&w->host->lock);
    routing_end_worker(w);
    hotkeys_fini(&w->hotkeys);
    outboxes_fini(&w->outboxes);
    pthread_mutex_destroy(&w->ready_lock);
}

void worker_split(struct session *s) {
    struct worker *usual = s->worker, *own = mem_alloc(sizeof *own);
    struct session **at = &usual->unsettled;
    if (!usual->interpreter) usual->interpreter = interpreter_new(s->host->scripts); /* a transaction may be slow, too */
    *own = (struct worker){.host = s->host, .interpreter = usual->interpreter};
    lock_init(&own->ready_lock, LOCK_WORKER_READY);
    hotkeys_init(&own->hotkeys, 0);
    usual->interpreter = interpreter_borrow(s->host->scripts);
    while (s->unsettled.listed && *at != s) at = &(*at)->unsettled.next;
    if (s->unsettled.listed) *at = s->unsettled.next;
    s->unsettled.listed = false;
    if (s->outbox) outbox_pause(s->outbox, true);
    s->counts = interpreter_counts(own->interpreter, s->host);
    s->worker = own;
}

void worker_rejoin(struct worker *usual, struct session *s) {
    struct worker *own = s->worker;
    interpreter_give_back(s->host->scripts, usual->interpreter);
    usual->interpreter = own->interpreter;
    s->worker = usual;
    s->counts = usual->counts;
    s->unsettled.listed = false;
    if (s->unsettled.places.len) worker_add_unsettled(usual, s);
    if (s->outbox) outbox_pause(s->outbox, false);
    routing_end_worker(own);
    hotkeys_fini(&own->hotkeys);
    pthread_mutex_destroy(&own->ready_lock);
    mem_free(own);
}

/* ------------------------------------------------------------------- ready */

void worker_add_ready(struct worker *w, struct session *s) {
    pthread_mutex_lock(&w->ready_lock);
    bool added = !s->wait.ready;
    if (added) {
        *(w->ready ? &w->last_ready->wait.next_ready : &w->ready) = s;
        w->last_ready = s;
        s->wait.next_ready = NULL;
        s->wait.ready = true;
    }
    pthread_mutex_unlock(&w->ready_lock);
    if (added && w->outboxes.wake) w->outboxes.wake(w->outboxes.arg);
}

static struct session *take_ready(struct worker *w) {
    pthread_mutex_lock(&w->ready_lock);
    struct session *s = w->ready;
    if (s) {
        w->ready = s->wait.next_ready;
        s->wait.ready = false;
    }
    pthread_mutex_unlock(&w->ready_lock);
    return s;
}

struct session *worker_next_ready(struct worker *w) {
    struct session *s = take_ready(w);
    while (s && routing_runs_detached(s)) s = take_ready(w);
    return s;
}

void worker_drop_ready(struct worker *w, struct session *s) {
    pthread_mutex_lock(&w->ready_lock);
    struct session *before = NULL;
    for (struct session *at = s->wait.ready ? w->ready : s; at != s; at = at->wait.next_ready) before = at;
    if (s->wait.ready) *(before ? &before->wait.next_ready : &w->ready) = s->wait.next_ready;
    if (s->wait.ready && !s->wait.next_ready) w->last_ready = before;
    s->wait.ready = false;
    pthread_mutex_unlock(&w->ready_lock);
}

/* ------------------------------------------------------------------ writes */

void worker_add_unsettled(struct worker *w, struct session *s) {
    if (s->unsettled.listed) return;
    s->unsettled.listed = true;
    s->unsettled.next = w->unsettled;
    w->unsettled = s;
}

enum status worker_commit(struct worker *w) {
    bool has_saved = last_invalidation_save(w->host->node) && w->host->node->logs;
    if (!w->unsettled && !has_saved) return STATUS_OK;
    bool is_awaited = w->unsettled;
    bool timed = config_integer(w->host->config, OPTION_LATENCY_MONITOR_THRESHOLD);
    int64_t began_us = timed ? node_now(w->host->node).mono_us : 0;
    enum status status = keeper_commit(w->host->node->keeper);
    if (timed) latency_took(w->host, LATENCY_AOF_WRITE, node_now(w->host->node).mono_us - began_us);
    while (w->unsettled) {
        struct session *s = w->unsettled;
        w->unsettled = s->unsettled.next;
        s->unsettled.listed = false;
        session_settled(s, status);
    }
    return is_awaited ? status : STATUS_OK; /* a read does not fail with the disk */
}

void worker_flush(struct worker *w) { node_flush(w->host->node); }

/* After a SWAPDB, here or on another node, clients wait for other keys than before, and copies that they keep may be wrong. */
static void follow_databases(struct host *h) {
    uint64_t changes = atomic_load(&h->node->databases.changes);
    if (changes % 2 || atomic_exchange(&h->databases_followed, changes) == changes) return;
    if (waiters_try_wake(h->waiters)) tracking_tell_all(h->trackers);
    else atomic_store(&h->databases_followed, changes - 1); /* the next tick tries again */
}

/* No node knows which keys have a tag. So after a purge, any copy that a client keeps may be wrong. */
static void follow_purges(struct host *h) {
    uint64_t heard = purges_heard(&h->node->purges);
    if (atomic_exchange(&h->purges_followed, heard) != heard) tracking_tell_all(h->trackers);
}

static void flush_if_due(struct host *h) {
    int64_t at_ms = atomic_load(&h->flush_at_ms);
    if (!at_ms || node_now(h->node).wall_ms < at_ms || node_has_slow(h->node) || !atomic_compare_exchange_strong(&h->flush_at_ms, &at_ms, 0)) return;
    if (cache_keys_are_set(&h->node->cache_keys)) last_invalidation_note(h->node, at_ms);
    for (uint32_t i = 0; i < h->node->shard_count; i++) {
        node_lock(h->node, i);
        shard_flush_database(h->node->shards[i], databases_stored(&h->node->databases, 0), at_ms);
        node_unlock(h->node, i);
    }
}

static void follow_cache_keys(struct host *h) {
    bool serves = !atomic_load(&h->loading);
    last_invalidation_tick(h->node, serves, h->leaves && leaves_count(h->leaves));
    if (serves) missed_entries_tick(h->node);
}

/* Removes nothing while the node loads its data: a key may seem expired until a later record, which extends its life, is read. A leaf keeps
 * expired copies for the same reason. */
size_t worker_expire(struct worker *w) {
    if (w->number == 0) host_sample(w->host);
    if (w->number == 0 && cache_keys_are_set(&w->host->node->cache_keys)) follow_cache_keys(w->host);
    if (atomic_load(&w->host->loading)) return 0;
    if (w->number == 0) room_shrink(w->host->node);
    if (w->number == 0) node_reclaim(w->host->node, false);
    if (w->number == 0) lazy_flushes_sweep(&w->host->node->lazy_flushes, SHARD_LARGE);
    if (w->number == 0) room_follow(w->host->node);
    if (w->number == 0) gossip_too_small(w->host->node->gossip, room_is_short(w->host->node));
    int64_t began_us = node_now(w->host->node).mono_us;
    w->expiry.only_hides = w->host->upstream || atomic_load(&w->host->paused_until_us) > began_us;
    size_t removed = expire_slice(w->host->node, w->number, atomic_load(&w->host->workers), &w->expiry);
    latency_took(w->host, LATENCY_EXPIRE_CYCLE, node_now(w->host->node).mono_us - began_us);
    follow_databases(w->host);
    follow_purges(w->host);
    flush_if_due(w->host);
    if (removed) atomic_fetch_add(&w->host->expired_keys, removed);
    return removed;
}

bool worker_is_behind(const struct worker *w) {
    struct node *node = w->host->node;
    bool frees = w->number == 0 && (room_shrinks(node) || node_has_reclaims(node) || atomic_load(&node->lazy_flushes.count));
    return !atomic_load(&w->host->loading) && (w->expiry.goes_on || frees);
}

void worker_tick(struct worker *w) {
    int64_t now_us = node_now(w->host->node).mono_us;
    atomic_store_explicit(&w->alive_us, now_us, memory_order_relaxed);
    hotkeys_cool(&w->hotkeys, now_us);
    accounts_follow_cluster(w->host, false);
    if (w->number == 0 && !atomic_load(&w->host->loading)) events_tick(w->host->events);
    routing_tick(w);
}
