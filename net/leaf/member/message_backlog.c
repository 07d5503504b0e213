#include "net/leaf/member/message_backlog.h"

#include "core/table.h"

struct item {
    struct fifo_link link;
    uint64_t topic;
    size_t topic_bytes; /* only in the first item of a topic, while the backlog sheds */
    size_t len;
    uint8_t data[];
};

static size_t weight(const struct item *item) { return mem_held(sizeof *item + item->len); }

static void drop(struct message_backlog *b, struct item *item) {
    b->bytes -= weight(item);
    mem_free(fifo_remove(&b->items, &item->link));
}

void message_backlog_add(struct message_backlog *b, uint64_t topic, struct bytes item) {
    struct item *one = mem_alloc(sizeof *one + item.len);
    *one = (struct item){.topic = topic, .len = item.len};
    memcpy(one->data, item.data, item.len);
    fifo_add(&b->items, &one->link, one);
    b->bytes += weight(one);
}

void message_backlog_take(struct message_backlog *b, size_t enough_bytes, struct buf *frame) {
    while (b->items.first && frame->len < enough_bytes) {
        struct item *item = b->items.first->item;
        buf_put(frame, item->data, item->len);
        drop(b, item);
    }
}

static bool has_topic(void *item, const void *topic) { return ((struct item *)item)->topic == *(const uint64_t *)topic; }
static struct item *first_like(const struct table *firsts, const struct item *item) {
    return table_find(firsts, item->topic, has_topic, &item->topic);
}

/* Returns the bytes of the largest topic. */
static size_t weigh_topics(const struct message_backlog *b, struct table *firsts, struct mem_account *account) {
    size_t most = 0;
    for (const struct fifo_link *link = b->items.first; link; link = link->behind) {
        struct item *item = link->item, *first = first_like(firsts, item);
        if (!item->topic) continue;
        item->topic_bytes = 0;
        if (!first) table_insert(firsts, item->topic, first = item, account);
        first->topic_bytes += weight(item);
        if (first->topic_bytes > most) most = first->topic_bytes;
    }
    return most;
}

/* All topics above half of the largest go, so a few calls are enough for any number of topics. */
bool message_backlog_shed(struct message_backlog *b, void (*dropped)(void *arg, struct bytes item), void *arg) {
    struct table firsts = {0};
    struct mem_account account = {0};
    size_t most = weigh_topics(b, &firsts, &account);
    for (const struct fifo_link *link = b->items.last; link;) {
        struct item *item = link->item, *first = first_like(&firsts, item);
        link = link->before;
        if (!first || first->topic_bytes <= most / 2) continue;
        if (item == first) {
            table_remove(&firsts, item->topic, item, &account);
            dropped(arg, bytes_of(item->data, item->len));
        }
        drop(b, item);
    }
    table_fini(&firsts, &account);
    return most > 0;
}

void message_backlog_fini(struct message_backlog *b) {
    while (b->items.first) drop(b, b->items.first->item);
}
