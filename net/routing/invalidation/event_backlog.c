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
