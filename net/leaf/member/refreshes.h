/* Runs the REFRESH items of one leaf (../wire/copies.h), in its runner. */
#ifndef ANNEAL_NET_LEAF_MEMBER_REFRESHES_H
#define ANNEAL_NET_LEAF_MEMBER_REFRESHES_H

#include "core/fifo.h"
#include "net/leaf/member/leaves.h"

/* Starts as {0}. */
struct refreshes {
    struct fifo open;
    size_t count;
};

void refreshes_take(struct refreshes *all, struct leaf *leaf, struct unpacker *item);
void refreshes_fini(struct refreshes *all);

#endif
