/* The serving node's end of copy_streams.h. */
#include "core/locks.h"
#include "net/engine/dependencies.h"
#include "net/options/options.h"
#include "net/routing/invalidation/copy_index.h"
#include "net/routing/invalidation/copy_streams.h"

#define WAITING_BYTES_MAX (1U << 20) /* beyond it, all copies become suspect */
#define KEPT_BYTES 4096U

struct downstream_copies {
    struct copy_holder holder; /* must be first: it is cast to this struct */
    struct worker *worker;
    _Atomic uint64_t most;
    uint64_t ping;        /* the time of the unanswered COPIES_PING; 0: none */
    pthread_mutex_t lock; /* guards the fields below */
    struct buf invalid;
    struct slot_set suspect;
    bool has_suspect;
};

static void wake(const struct downstream_copies *c) {
    if (c->worker->outboxes.wake) c->worker->outboxes.wake(c->worker->outboxes.arg);
}

static void on_suspect(struct copy_holder *holder, const struct slot_set *slots) {
    struct downstream_copies *c = (struct downstream_copies *)holder;
    pthread_mutex_lock(&c->lock);
    for (size_t i = 0; i < SLOTS / 64; i++) c->suspect.bits[i] |= slots->bits[i];
    c->has_suspect = true;
    pthread_mutex_unlock(&c->lock);
    wake(c);
}

static void on_flushed(struct copy_holder *holder) {
    struct slot_set all;
    slot_set_fill(&all);
    on_suspect(holder, &all);
}

static void pack_invalid(struct buf *out, uint64_t id) {
    pack_number(out, ITEM_COPY_INVALID);
    pack_number(out, id);
}

static void on_invalid(struct copy_holder *holder, uint64_t id) {
    struct downstream_copies *c = (struct downstream_copies *)holder;
    pthread_mutex_lock(&c->lock);
    size_t waiting = c->invalid.len;
    if (waiting < WAITING_BYTES_MAX) pack_invalid(&c->invalid, id);
    pthread_mutex_unlock(&c->lock);
    if (waiting >= WAITING_BYTES_MAX) on_flushed(holder);
    if (!waiting) wake(c);
}

static struct downstream_copies *copies_of(struct downstream *peer) {
    static const struct copy_holder_kind node = {.invalid = on_invalid, .flushed = on_flushed, .suspect = on_suspect};
    if (peer->copies) return peer->copies;
    struct downstream_copies *c = mem_zero(1, sizeof *c);
    c->holder.kind = &node;
    c->worker = peer->worker;
    c->most = (uint64_t)config_integer(c->worker->host->config, OPTION_LEAF_MAX_COPIES);
    lock_init(&c->lock, LOCK_COPY_STREAMS_SERVING);
    copy_index_join(host_copy_index(c->worker->host), &c->holder);
    peer->copies = c;
    return c;
}

bool downstream_copies_add(struct downstream *peer, uint64_t id) {
    pthread_mutex_lock(&peer->copies_lock);
    struct downstream_copies *c = copies_of(peer);
    bool is_added = copy_index_add(host_copy_index(c->worker->host), &c->holder, id, c->most);
    pthread_mutex_unlock(&peer->copies_lock);
    return is_added;
}

void downstream_copies_take(struct downstreams *peers, struct downstream *peer, enum forwarding_item item, struct unpacker *u) {
    const struct host *h = peers->worker->host;
    if (!host_slot_map(h)) {
        unpack_fail(u);
        return;
    }
    pthread_mutex_lock(&peer->copies_lock);
    struct downstream_copies *c = copies_of(peer);
    pthread_mutex_unlock(&peer->copies_lock);
    if (item == ITEM_COPY_FORGET) {
        copy_index_forget(host_copy_index(h), &c->holder, unpack_at_most(u, COPY_ID_MAX));
        return;
    }
    c->ping = unpack_number(u);
    c->most = unpack_number(u);
    if (!c->most) downstream_copies_end(peer);
}

void downstream_copies_note_relayed(struct buf *stale, struct bytes dependencies) {
    struct unpacker u = {dependencies, false};
    struct buf processes = {0};
    for (struct dependency d; dependency_unpack(&u, &processes, &d); dependency_fini(&d))
        if (depends_on_key(d.kind) && !d.is_fetch) pack_invalid(stale, copy_id(d.id));
    buf_fini(&processes);
}

static bool sees_changes(const struct host *h) { return !slot_map_may_be_stale(host_slot_map(h), node_now(h->node).mono_us); }

void downstream_copies_put(struct downstream *peer) {
    struct downstream_copies *c = peer->copies;
    if (!c) return;
    bool answers = c->ping && sees_changes(c->worker->host);
    pthread_mutex_lock(&c->lock);
    buf_put_bytes(&peer->stale, buf_bytes(&c->invalid));
    buf_empty(&c->invalid, KEPT_BYTES);
    if (c->has_suspect) {
        pack_number(&peer->stale, ITEM_COPIES_SUSPECT);
        slot_set_pack(&c->suspect, &peer->stale);
        c->suspect = (struct slot_set){0};
        c->has_suspect = false;
    }
    pthread_mutex_unlock(&c->lock);
    if (!answers) return;
    pack_number(&peer->stale, ITEM_COPIES_PONG);
    pack_number(&peer->stale, c->ping);
    c->ping = 0;
}

void downstream_copies_end(struct downstream *peer) {
    pthread_mutex_lock(&peer->copies_lock);
    struct downstream_copies *c = atomic_exchange(&peer->copies, NULL);
    pthread_mutex_unlock(&peer->copies_lock);
    if (!c) return;
    copy_index_leave(host_copy_index(c->worker->host), &c->holder);
    pthread_mutex_destroy(&c->lock);
    buf_fini(&c->invalid);
    mem_free(c);
}
