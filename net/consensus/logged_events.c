#include "net/consensus/logged_events.h"

#include "persist/decided/batch.h"

void logged_events_put(struct buf *batch, int64_t classes, struct bytes items) {
    struct buf text = {0};
    pack_number(&text, ORIGIN_OF_EVENTS);
    pack_number(&text, (uint64_t)classes);
    buf_put_bytes(&text, items);
    batch_put(batch, PART_OUTCOME, buf_bytes(&text));
    buf_fini(&text);
}

struct bytes logged_events_of(struct bytes batch) {
    struct unpacker u;
    enum batch_part kind;
    batch_open(&u, batch);
    for (struct bytes text; batch_next(&u, &kind, &text);) {
        struct unpacker part = {text, false};
        if (kind != PART_OUTCOME || unpack_number(&part) != ORIGIN_OF_EVENTS) continue;
        unpack_number(&part);
        return part.rest;
    }
    return (struct bytes){0};
}

void logged_events_follow(struct logged_events *all, struct lineage lineage) {
    event_backlog_expire(&all->backlog, all->node);
    if (lineage_is_same(all->lineage, lineage)) return;
    event_backlog_clear(&all->backlog, all->node);
    all->lineage = lineage;
    all->index = 0;
}

void logged_events_keep(struct logged_events *all, uint64_t index, struct bytes items) {
    struct buf record = {0};
    if (!items.len || index <= all->index) return;
    pack_number(&record, all->index = index);
    pack_text(&record, items);
    event_backlog_add(&all->backlog, all->node, buf_bytes(&record), event_backlog_limit(all->node));
    buf_fini(&record);
}

void logged_events_apply(struct logged_events *all, uint64_t index, struct bytes part) {
    struct unpacker u = {part, false};
    int64_t classes = (int64_t)unpack_at_most(&u, INT32_MAX);
    if (u.bad) return;
    all->classes = classes;
    logged_events_keep(all, index, u.rest);
}

void logged_events_put_backlog(const struct logged_events *all, uint64_t after_index, struct buf *items) {
    for (const struct event_backlog_page *page = fifo_first(&all->backlog.pages); page; page = fifo_next(&page->link)) {
        for (struct unpacker u = {event_backlog_records(page), false}; unpack_more(&u);) {
            bool is_missed = unpack_number(&u) > after_index;
            struct bytes text = unpack_text(&u);
            if (is_missed) buf_put_bytes(items, text);
        }
    }
}
