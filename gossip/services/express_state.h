/* The state of express.c. */
#ifndef ANNEAL_GOSSIP_SERVICES_EXPRESS_STATE_H
#define ANNEAL_GOSSIP_SERVICES_EXPRESS_STATE_H

#include "gossip/members/state.h"

/* A ring of copies, numbered from `first` up to `end`. */
struct express_queue {
    struct queued_copy **ring; /* NULL until first used */
    uint64_t first, end;
    uint64_t overflowed;               /* 1 + the number of the last copy dropped for lack of room */
    uint64_t put_bytes, dropped_bytes; /* totals since startup */
};

/* The progress of sending this node's copies to one member. */
struct express_cursor {
    uint64_t sent, taken; /* 1 + the number of the last copy sent, and of the last acknowledged */
    int64_t next_us;      /* the earliest time of the next message */
    int64_t awaited_us;   /* since when an acknowledgement is awaited */
    unsigned repeats;
};

struct express {
    atomic_bool is_on; /* there are other members */
    atomic_bool has_own;
    pthread_mutex_t lock; /* guards `own` */
    struct express_queue own, held;
    struct express_cursor near; /* one cursor for all neighbours, which send no acknowledgements */
    int64_t tidy_us;
};

void express_init(struct gossip *g);
int64_t express_send(struct gossip *g); /* returns when to call again */
int64_t express_tick(struct gossip *g); /* sends, and writes the copies that are due; returns when to call again */
message_reader express_read;
void express_free(struct gossip *g);

#endif
