/* The state of express.c. */
#ifndef ANNEAL_GOSSIP_SERVICES_EXPRESS_H
#define ANNEAL_GOSSIP_SERVICES_EXPRESS_H

#include "gossip/members/state.h"

/* Copies by their numbers, from `first` up to `end`. */
struct express_queue {
    struct queued_copy **ring; /* NULL: it was never used */
    uint64_t first, end;
    uint64_t overflowed;               /* the number behind the last copy that was dropped for lack of room */
    uint64_t put_bytes, dropped_bytes; /* since the start */
};

/* How far the own copies have gone to one member. */
struct express_cursor {
    uint64_t sent, taken; /* numbers behind the last such copy */
    int64_t next_us;      /* no message leaves before */
    int64_t awaited_us;   /* since when an acknowledgement is awaited */
    unsigned repeats;
};

struct express {
    atomic_bool is_on; /* there are other members, and the format level allows copies */
    atomic_bool has_own;
    pthread_mutex_t lock; /* of `own` */
    struct express_queue own, held;
    struct express_cursor near; /* of all neighbours, which acknowledge nothing */
    int64_t tidy_us;
};

void express_init(struct gossip *g);
int64_t express_send(struct gossip *g); /* returns when to call again */
int64_t express_tick(struct gossip *g); /* sends, and writes the copies that are due; returns when to call again */
message_reader express_read;
void express_free(struct gossip *g);

#endif
