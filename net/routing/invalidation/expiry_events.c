#include "net/routing/invalidation/expiry_events.h"

#include "core/locks.h"
#include "core/minmax.h"
#include "lattice/values/hash.h"
#include "net/clients/events.h"
#include "net/routing/invalidation/event_backlog.h"
#include "net/routing/forwarding/route.h"
#include "net/routing/routing.h"

#define HALF_BYTES_MAX (1U << 20)
#define HALF_BYTES_LEAST 1024U
#define HALF_SHARE 128U /* each half of `delivered` takes at most 1/128 of maxmemory */
#define SKEW_MS 100     /* the node that has left an expired key behind may have a faster clock */

struct expiry {
    int64_t at_ms;
    unsigned database;
    struct bytes key;
};

/* A set of hashes, with linear probing. */
struct delivered {
    uint64_t *slots;
    size_t count, cap;
    int64_t latest_ms;
};

/* Index 0 is the newer half. */
struct expiry_events {
    pthread_mutex_t lock;
    struct event_backlog backlog; /* EXPIRED items */
    struct delivered delivered[2];
    int64_t forgotten_ms; /* the latest expiry time of the dropped halves of `delivered` */
};

struct expiry_events *expiry_events_new(void) {
    struct expiry_events *all = mem_zero(1, sizeof *all);
    lock_init(&all->lock, LOCK_EXPIRY_EVENTS);
    return all;
}

void expiry_events_free(struct expiry_events *all, struct node *node) {
    event_backlog_clear(&all->backlog, node);
    for (int half = 0; half < 2; half++) mem_free(all->delivered[half].slots);
    pthread_mutex_destroy(&all->lock);
    mem_free(all);
}

static size_t half_bytes(const struct host *h) {
    uint64_t most = atomic_load(&h->node->room.most), share = most / HALF_SHARE;
    return !most || share > HALF_BYTES_MAX ? HALF_BYTES_MAX : share < HALF_BYTES_LEAST ? HALF_BYTES_LEAST : share;
}

static void put_item(const struct expiry *e, struct buf *out) {
    pack_number(out, ITEM_EXPIRED);
    pack_number(out, (uint64_t)e->at_ms);
    pack_number(out, e->database);
    pack_text(out, e->key);
}

static struct expiry read_fields(struct unpacker *u) {
    struct expiry e = {.at_ms = (int64_t)unpack_at_most(u, INT64_MAX - 1)};
    e.database = (unsigned)unpack_at_most(u, DATABASES_MAX - 1);
    e.key = unpack_text(u);
    return e;
}

/* --------------------------------------------------------------- delivering */

static uint64_t *slot_for(const struct delivered *d, uint64_t hash) {
    size_t at = (hash >> 1) % d->cap;
    while (d->slots[at] && d->slots[at] != hash) at = (at + 1) % d->cap;
    return &d->slots[at];
}

static bool has(const struct delivered *d, uint64_t hash) { return d->cap && *slot_for(d, hash); }

static void note_delivered(struct expiry_events *all, uint64_t hash, int64_t at_ms, size_t bytes) {
    struct delivered *newer = &all->delivered[0], *older = &all->delivered[1];
    if (newer->count >= newer->cap / 2) {
        all->forgotten_ms = max_i64(all->forgotten_ms, older->latest_ms);
        mem_free(older->slots);
        *older = *newer;
        *newer = (struct delivered){mem_zero(bytes / sizeof hash, sizeof hash), .cap = bytes / sizeof hash};
    }
    *slot_for(newer, hash) = hash;
    newer->count++;
    newer->latest_ms = max_i64(newer->latest_ms, at_ms);
}

/* Returns false for a repeat. */
static bool deliver(struct host *h, const struct expiry *e) {
    struct expiry_events *all = h->router->expiry_events;
    if (!(events_chosen(h) & EVENT_EXPIRED)) return true;
    uint64_t hash = hash_content(e->key, (uint64_t)e->at_ms * DATABASES_MAX + e->database) | 1;
    pthread_mutex_lock(&all->lock);
    bool is_new = !has(&all->delivered[0], hash) && !has(&all->delivered[1], hash);
    if (is_new) note_delivered(all, hash, e->at_ms, half_bytes(h));
    pthread_mutex_unlock(&all->lock);
    if (is_new) events_publish(h, EVENT_EXPIRED, bytes_str("expired"), e->database, e->key);
    return is_new;
}

int64_t expiry_events_known_ms(struct host *h) {
    struct expiry_events *all = h->router->expiry_events;
    pthread_mutex_lock(&all->lock);
    int64_t forgotten_ms = all->forgotten_ms;
    pthread_mutex_unlock(&all->lock);
    return max_i64(forgotten_ms + 1, node_now(h->node).wall_ms - EVENT_BACKLOG_MS);
}

/* ------------------------------------------------------------------ sending */

static void add_to_backlog(struct host *h, struct bytes item) {
    struct expiry_events *all = h->router->expiry_events;
    pthread_mutex_lock(&all->lock);
    event_backlog_expire(&all->backlog, h->node);
    event_backlog_add(&all->backlog, h->node, item, 2 * half_bytes(h));
    pthread_mutex_unlock(&all->lock);
}

static void send_on(struct host *h, const struct expiry *e) {
    struct buf item = {0};
    put_item(e, &item);
    if (host_slot_map(h)) add_to_backlog(h, buf_bytes(&item));
    if (routing_event_classes(h) & EVENT_EXPIRED) h->router->hold_event(h, EVENT_EXPIRED, (struct bytes){0}, buf_bytes(&item));
    buf_fini(&item);
}

void expiry_events_take(struct host *h, struct unpacker *item, bool is_of_own_group) {
    struct expiry e = read_fields(item);
    if (!item->bad && deliver(h, &e) && is_of_own_group) send_on(h, &e);
}

void expiry_events_put_backlog(struct host *h, int64_t since_ms, struct buf *items) {
    struct expiry_events *all = h->router->expiry_events;
    pthread_mutex_lock(&all->lock);
    for (const struct event_backlog_page *page = fifo_first(&all->backlog.pages); page; page = fifo_next(&page->link)) {
        for (struct unpacker u = {event_backlog_records(page), false}; unpack_number(&u) == ITEM_EXPIRED;) {
            struct expiry e = read_fields(&u);
            if (e.at_ms >= since_ms) put_item(&e, items);
        }
    }
    pthread_mutex_unlock(&all->lock);
}

void expiry_events_note_rule(struct host *h) {
    const struct rule *rule = host_rule(h);
    if (rule && rule_phase(rule) == RULE_COPYING)
        atomic_store(&h->router->rule_copied_ms, INT64_MAX);
    else if (atomic_load(&h->router->rule_copied_ms) == INT64_MAX)
        atomic_store(&h->router->rule_copied_ms, node_now(h->node).wall_ms);
}

static bool counts_by_rule(const struct host *h, const struct expiry *e) {
    const struct rule *rule = host_rule(h);
    if (!rule || rule_stored_kind(rule, e->database, e->key) == (h->front ? KEYS_DECIDED : KEYS_MERGED)) return true;
    return e->at_ms - SKEW_MS <= atomic_load(&h->router->rule_copied_ms);
}

static bool counts_by_slot(const struct slot_map *map, const struct expiry *e, struct bytes stored_name) {
    if (!map) return true;
    struct key_location spot = slot_map_locate(map, slot_of(e->key), database_of(stored_name), e->key);
    if (spot.group == GROUP_OWN || spot.is_incoming) return true;
    return e->at_ms - SKEW_MS <= atomic_load(&map->thawed_ms[node_shard_of(map->node, stored_name)]);
}

bool routing_send_expiry(struct host *h, unsigned database, struct bytes stored_name, int64_t at_ms) {
    struct expiry e = {at_ms, database, database_shown(stored_name)};
    bool may_move = host_slot_map(h) || host_rule(h) || atomic_load(&h->router->rule_copied_ms);
    if (!may_move) return false;
    if (at_ms <= EXPIRY_OF_ABORTED_COPY || at_ms == EXPIRY_NEVER) return false;
    if (!counts_by_rule(h, &e) || !counts_by_slot(host_slot_map(h), &e, stored_name)) return true;
    if (!h->front) deliver(h, &e);
    send_on(h, &e);
    return true;
}
