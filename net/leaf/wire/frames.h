/* The frames between a leaf and its upstream, which share one connection. ../README.md has the protocol.
 *
 * A frame belongs to one **service**, whose own header describes its bytes (core/pack.h). It travels in one **lane**. Urgent frames keep their order, and so do the bulk frames of one service. An urgent frame may overtake bulk frames, but no frame overtakes an urgent one that was sent before it. So a reply or
 * message never arrives ahead of the invalidations that its member had made before. */
#ifndef ANNEAL_NET_LEAF_WIRE_FRAMES_H
#define ANNEAL_NET_LEAF_WIRE_FRAMES_H

#include "core/pack.h"

#define LEAF_PROTOCOL 1
/* Each end announces its revision (link.h). One that announces none is refused. */
#define LEAF_REVISION 1U

enum leaf_service {
    LEAF_LINK,     /* heartbeats, flow control, and the reason for a close */
    LEAF_COPIES,   /* fetches and invalidations */
    LEAF_COMMANDS, /* forwarded commands */
    LEAF_MESSAGES, /* subscriptions and their messages */
    LEAF_ORDER,    /* the writes that a new upstream must have */
    LEAF_SERVICES
};

/* LANE_LARGE is a queue of bulk frames beside those of the services, so their short frames pass it. */
enum leaf_lane { LANE_URGENT, LANE_BULK, LANE_LARGE, LEAF_LANES };

#endif
