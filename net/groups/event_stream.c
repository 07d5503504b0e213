/*   record := time counters item      counters := (source counter)*, as one text */
#include "net/groups/event_stream.h"

#include "core/locks.h"
#include "lattice/merging/merging.h"
#include "lattice/values/hash.h"
#include "net/routing/invalidation/event_backlog.h"
#include "net/routing/invalidation/expiry_events.h"
#include "net/routing/serving/downstream.h"
#include "net/groups/group.h"

#define WAITING_BYTES_MAX (32U << 20) /* further events are dropped, as messages of PUBLISH are */
#define RECORDS_BYTES (64U << 10)     /* this many queued bytes wake the serving thread */
#define REFRESH_MS 1000
#define LAG_MS 250 /* nodes notice the expiry of a field within this time of each other */

struct event_stream {
    struct host *host;
    pthread_mutex_t lock;
    struct buf waiting;          /* items for the next step */
    struct vclock *sent;         /* by shard: the writes whose events were queued */
    struct event_cursor changes; /* changes of `sent` since the last step */
    struct buf records;          /* for the backlog, in the next step */
    struct buf counters;         /* scratch */
    uint64_t taken_bytes;        /* of `items` */
    uint64_t counted;            /* in the node's queues */
    /* Only the serving thread uses the fields below. */
    struct event_backlog backlog;
    struct buf items, changed_cursor, whole_cursor; /* valid during the current step */
    int64_t refresh_us;
};

static bool keeps_backlog(const struct host *h) { return (events_chosen(h) | routing_event_classes(h)) & CURSOR_CLASSES; }

static uint64_t source_of(const struct node *node, uint32_t shard, uint32_t replica) {
    struct replica_id id = replicas_id(node->replicas, replica);
    uint64_t words[] = {id.node, id.incarnation};
    return hash_content(bytes_of(words, sizeof words), shard);
}

/* --------------------------------------------------------------- collecting */

static void add_record(struct event_stream *s, uint32_t shard, struct bytes item) {
    struct node *node = s->host->node;
    VCLOCK_EACH(entry, shard_applied(node->shards[shard])) {
        if (entry->counter <= vclock_get(&s->sent[shard], entry->replica)) continue;
        pack_number(&s->counters, source_of(node, shard, entry->replica));
        pack_number(&s->counters, entry->counter);
    }
    pack_number(&s->records, (uint64_t)node_now(node).wall_ms);
    pack_text(&s->records, buf_bytes(&s->counters));
    pack_text(&s->records, item);
    s->counters.len = 0;
}

/* A step copies the items to a downstream, and from there to its stream. Eviction must make room for a copy before that. */
static void count(struct event_stream *s) {
    queues_count(&s->host->node->queues, QUEUE_PUBSUB, &s->counted, 2 * (s->waiting.len + s->taken_bytes) + s->records.len);
}

static bool is_due(const struct event_stream *s) { return s->waiting.len || s->records.len >= RECORDS_BYTES; }

void event_stream_hold(struct host *h, unsigned class, struct bytes stored_name, struct bytes item) {
    struct event_stream *s = host_group(h)->events;
    bool is_kept = class & CURSOR_CLASSES && keeps_backlog(h) && !atomic_load(&h->loading);
    uint64_t waiting_max = queues_limit(&h->node->queues, QUEUE_PUBSUB, WAITING_BYTES_MAX);
    pthread_mutex_lock(&s->lock);
    bool was_due = is_due(s);
    if (is_kept && s->records.len + item.len < event_backlog_limit(h->node) / 2) add_record(s, node_shard_of(h->node, stored_name), item);
    if (routing_event_classes(h) & class && s->waiting.len < waiting_max) buf_put_bytes(&s->waiting, item);
    count(s);
    bool wakes = !was_due && is_due(s);
    pthread_mutex_unlock(&s->lock);
    if (wakes) grouped_ring(host_group(h), &host_group(h)->serving);
}

static void note_sent(struct event_stream *s, uint32_t shard) {
    const struct node *node = s->host->node;
    const struct vclock *applied = shard_applied(node->shards[shard]);
    pthread_mutex_lock(&s->lock);
    VCLOCK_EACH(entry, applied)
    if (entry->counter > vclock_get(&s->sent[shard], entry->replica))
        event_cursor_raise(&s->changes, source_of(node, shard, entry->replica), entry->counter);
    vclock_replace(&s->sent[shard], applied);
    pthread_mutex_unlock(&s->lock);
}

/* During a merge, the shard's vector covers writes whose events are yet to come. */
void event_stream_note_sent(struct host *h, uint32_t shard) {
    if (keeps_backlog(h) && !shard_is_merging(h->node->shards[shard])) note_sent(host_group(h)->events, shard);
}

/* Some writes cause no event on this node, such as those that it has loaded. */
static void refresh(struct event_stream *s) {
    struct node *node = s->host->node;
    for (uint32_t shard = 0; shard < node->shard_count; shard++) {
        if (!node_enter(node, shard)) continue;
        if (!events_collected) note_sent(s, shard);
        node_unlock(node, shard);
    }
    s->refresh_us = node_now(node).mono_us + REFRESH_MS * MS;
}

/* ------------------------------------------------------------------ sending */

/* An event without counters is due to the clock, or to a part of a long delta. */
static bool was_sent(const struct event_cursor *cursor, int64_t at_ms, struct unpacker counters) {
    if (at_ms < cursor->since_ms - LAG_MS || at_ms < cursor->at_ms - EVENT_BACKLOG_MS) return true;
    if (!unpack_more(&counters)) return at_ms < cursor->at_ms - LAG_MS;
    while (unpack_more(&counters)) {
        uint64_t source = unpack_number(&counters);
        if (!event_cursor_covers(cursor, source, unpack_number(&counters))) return false;
    }
    return true;
}

static void put_missed(const struct event_stream *s, const struct event_cursor *cursor, struct buf *out) {
    for (const struct event_backlog_page *page = fifo_first(&s->backlog.pages); page; page = fifo_next(&page->link)) {
        for (struct unpacker u = {event_backlog_records(page), false}; unpack_more(&u);) {
            int64_t at_ms = (int64_t)unpack_number(&u);
            struct bytes counters = unpack_text(&u), item = unpack_text(&u);
            if (!was_sent(cursor, at_ms, (struct unpacker){counters, false})) buf_put_bytes(out, item);
        }
    }
}

static void put_cursor(struct event_cursor *cursor, const struct node *node, struct buf *out) {
    cursor->at_ms = node_now(node).wall_ms;
    if (cursor->is_whole) cursor->since_ms = cursor->at_ms;
    pack_number(out, ITEM_CURSOR);
    event_cursor_pack(cursor, out);
    event_cursor_clear(cursor);
}

static void make_whole_cursor(struct event_stream *s) {
    const struct node *node = s->host->node;
    struct event_cursor whole = {.is_whole = true};
    for (uint32_t shard = 0; shard < node->shard_count; shard++)
        VCLOCK_EACH(entry, &s->sent[shard]) event_cursor_raise(&whole, source_of(node, shard, entry->replica), entry->counter);
    put_cursor(&whole, node, &s->whole_cursor);
}

/* WELCOME waits for the writes that the last serving node had. Their events are then in the backlog, where the cursor filters them. */
static bool takes_events(const struct downstream *peer) {
    return peer->wanted_events && peer->stage != DOWNSTREAM_LEFT && (peer->stage >= DOWNSTREAM_WELCOME || !peer->events.cursor.is_whole);
}

static bool needs_whole_cursor(const struct downstream *peer) {
    return takes_events(peer) && peer->wanted_events & CURSOR_CLASSES && !peer->events.has_cursor;
}

void event_stream_take(struct event_stream *s, const struct downstream *first) {
    struct node *node = s->host->node;
    bool has_cursors = keeps_backlog(s->host), needs_whole = false;
    for (const struct downstream *peer = first; has_cursors && peer; peer = peer->next) needs_whole |= needs_whole_cursor(peer);
    bool refreshes = has_cursors && (needs_whole || node_now(node).mono_us >= s->refresh_us);
    if (refreshes) refresh(s);
    buf_fini(&s->items);
    buf_fini(&s->changed_cursor);
    buf_fini(&s->whole_cursor);
    pthread_mutex_lock(&s->lock);
    struct buf records = s->records;
    s->items = s->waiting;
    s->records = s->waiting = (struct buf){0};
    s->taken_bytes = s->items.len;
    count(s);
    if (refreshes || s->changes.counters.count) put_cursor(&s->changes, node, &s->changed_cursor);
    if (needs_whole) make_whole_cursor(s);
    pthread_mutex_unlock(&s->lock);
    event_backlog_add(&s->backlog, node, buf_bytes(&records), event_backlog_limit(node));
    event_backlog_expire(&s->backlog, node);
    buf_fini(&records);
}

void event_stream_put(struct event_stream *s, struct downstream *peer) {
    struct event_progress *p = &peer->events;
    size_t before = peer->out.len;
    if (!takes_events(peer)) return;
    if (p->cursor.is_whole)
        put_missed(s, &p->cursor, &peer->out);
    else
        buf_put_bytes(&peer->out, buf_bytes(&s->items));
    if (p->expired_since_ms) expiry_events_put_backlog(s->host, p->expired_since_ms, &peer->out);
    if (peer->wanted_events & CURSOR_CLASSES) {
        buf_put_bytes(&peer->out, buf_bytes(p->has_cursor ? &s->changed_cursor : &s->whole_cursor));
        p->has_cursor |= s->whole_cursor.len > 0;
    }
    p->expired_since_ms = 0;
    event_cursor_clear(&p->cursor);
    peer->notice_bytes += peer->out.len - before;
}

/* ----------------------------------------------------------------- lifetime */

struct event_stream *event_stream_new(struct host *h) {
    struct event_stream *s = mem_zero(1, sizeof *s);
    s->host = h;
    s->sent = mem_zero(h->node->shard_count, sizeof *s->sent);
    lock_init(&s->lock, LOCK_EVENT_STREAM);
    return s;
}

void event_stream_free(struct event_stream *s) {
    struct buf *all[] = {&s->waiting, &s->records, &s->counters, &s->items, &s->changed_cursor, &s->whole_cursor};
    for (size_t i = 0; i < sizeof all / sizeof(struct buf *); i++) buf_fini(all[i]);
    for (uint32_t shard = 0; shard < s->host->node->shard_count; shard++) vclock_fini(&s->sent[shard]);
    event_cursor_clear(&s->changes);
    event_backlog_clear(&s->backlog, s->host->node);
    queues_count(&s->host->node->queues, QUEUE_PUBSUB, &s->counted, 0);
    pthread_mutex_destroy(&s->lock);
    mem_free(s->sent);
    mem_free(s);
}
