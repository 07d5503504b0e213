/* An intrusive queue, which allocates nothing. Queues and links start as {0}. */
#ifndef ANNEAL_CORE_FIFO_H
#define ANNEAL_CORE_FIFO_H

#include <stddef.h>

struct fifo_link {
    struct fifo_link *before, *behind;
    void *item; /* NULL: the link is in no queue */
};
struct fifo {
    struct fifo_link *first, *last;
};

static inline void fifo_add(struct fifo *q, struct fifo_link *link, void *item) {
    if (link->item) return;
    *link = (struct fifo_link){q->last, NULL, item};
    q->last = *(q->last ? &q->last->behind : &q->first) = link;
}

/* Returns the item, or NULL if it was not queued. */
static inline void *fifo_remove(struct fifo *q, struct fifo_link *link) {
    void *item = link->item;
    if (!item) return NULL;
    *(link->before ? &link->before->behind : &q->first) = link->behind;
    *(link->behind ? &link->behind->before : &q->last) = link->before;
    link->item = NULL;
    return item;
}

/* These return an item, or NULL if there is none. */
static inline void *fifo_first(const struct fifo *q) { return q->first ? q->first->item : NULL; }
static inline void *fifo_last(const struct fifo *q) { return q->last ? q->last->item : NULL; }
static inline void *fifo_next(const struct fifo_link *link) { return link->behind ? link->behind->item : NULL; }
static inline void *fifo_pop(struct fifo *q) { return q->first ? fifo_remove(q, q->first) : NULL; }

#endif
