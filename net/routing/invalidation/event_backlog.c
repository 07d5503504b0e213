#include "net/routing/invalidation/event_backlog.h"

#include "core/minmax.h"

#define BYTES_MAX (16U << 20)
#define PAGE_BYTES (32U << 10)
#define PAGES_LEAST 8U

size_t event_backlog_limit(const struct node *node) { return queues_limit(&node->queues, QUEUE_STREAMS, BYTES_MAX); }

static void drop_first(struct event_backlog *b, struct node *node) {
    struct event_backlog_page *page = fifo_pop(&b->pages);
    queues_count(&node->queues, QUEUE_STREAMS, &b->counted, b->bytes -= page->cap);
    mem_free(page);
}

static struct event_backlog_page *add_page(struct event_backlog *b, struct node *node, size_t cap) {
    struct event_backlog_page *page = mem_alloc(sizeof *page + cap);
    *page = (struct event_backlog_page){.cap = cap};
    fifo_add(&b->pages, &page->link, page);
    queues_count(&node->queues, QUEUE_STREAMS, &b->counted, b->bytes += cap);
    return page;
}

void event_backlog_add(struct event_backlog *b, struct node *node, struct bytes records, size_t bytes_max) {
    if (!records.len || records.len > bytes_max) return;
    struct event_backlog_page *last = fifo_last(&b->pages);
    if (!last || last->len + records.len > last->cap) {
        size_t usual = min_u64(PAGE_BYTES, bytes_max / PAGES_LEAST) - sizeof *last, cap = records.len > usual / 4 ? records.len : usual;
        while (b->pages.first && b->bytes + cap > bytes_max) drop_first(b, node);
        last = add_page(b, node, cap);
    }
    memcpy(last->records + last->len, records.data, records.len);
    last->len += records.len;
    last->last_us = node_now(node).mono_us;
}

void event_backlog_expire(struct event_backlog *b, struct node *node) {
    const struct event_backlog_page *page;
    while ((page = fifo_first(&b->pages)) && page->last_us < node_now(node).mono_us - EVENT_BACKLOG_MS * MS) drop_first(b, node);
}

void event_backlog_clear(struct event_backlog *b, struct node *node) {
    while (b->pages.first) drop_first(b, node);
}

#define SOURCES_MAX (1U << 18) /* the events of further sources may be repeated */

struct counter {
    uint64_t source, counter;
    int64_t at_ms;
};

void event_cursor_raise(struct event_cursor *c, uint64_t source, uint64_t counter) {
    struct counter *old = sorted_get(&c->counters, source), raised = {source, old ? max_u64(old->counter, counter) : counter, c->at_ms};
    c->counters.width = sizeof raised;
    if (old)
        *old = raised;
    else if (c->counters.count < SOURCES_MAX)
        sorted_add(&c->counters, &raised, &c->account);
}

bool event_cursor_covers(const struct event_cursor *c, uint64_t source, uint64_t counter) {
    const struct counter *known = sorted_get(&c->counters, source);
    return known && known->counter >= counter;
}

void event_cursor_pack(const struct event_cursor *c, struct buf *out) {
    struct sorted_at at = {0};
    pack_number(out, c->is_whole);
    pack_number(out, (uint64_t)c->since_ms);
    pack_number(out, (uint64_t)c->at_ms);
    pack_number(out, c->counters.count);
    for (const struct counter *one; (one = sorted_next(&c->counters, &at)); at.at++) {
        pack_number(out, one->source);
        pack_number(out, one->counter);
    }
}

/* A whole cursor lacks retired replicas, but backlogs have their events for a while. */
static void drop_retired(struct event_cursor *c) {
    struct sorted_at at = {0};
    struct event_cursor kept = {c->is_whole, c->since_ms, c->at_ms, .counters.width = sizeof(struct counter)};
    for (const struct counter *one; (one = sorted_next(&c->counters, &at)); at.at++)
        if (one->at_ms >= c->at_ms - INT64_C(2) * EVENT_BACKLOG_MS) sorted_add(&kept.counters, one, &kept.account);
    event_cursor_clear(c);
    *c = kept;
}

void event_cursor_join(struct event_cursor *c, struct unpacker *packed) {
    bool is_whole = unpack_number(packed);
    int64_t since_ms = (int64_t)unpack_at_most(packed, INT64_MAX);
    c->at_ms = (int64_t)unpack_at_most(packed, INT64_MAX);
    for (size_t left = unpack_count(packed); left && !packed->bad; left--) {
        uint64_t source = unpack_number(packed);
        event_cursor_raise(c, source, unpack_number(packed));
    }
    if (!is_whole || packed->bad) return;
    if (c->is_whole)
        drop_retired(c);
    else
        c->since_ms = since_ms;
    c->is_whole = true;
}

void event_cursor_clear(struct event_cursor *c) {
    sorted_fini(&c->counters, &c->account);
    *c = (struct event_cursor){0};
}
