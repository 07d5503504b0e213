/* The member's end of LEAF_ORDER. Its frames hold items of net/commands/engine/dependencies.h. */
#ifndef ANNEAL_NET_LEAF_MEMBER_ORDER_H
#define ANNEAL_NET_LEAF_MEMBER_ORDER_H

#include "net/commands/engine/dependencies.h"
#include "net/leaf/member/leaves.h"

extern const struct member_service order_member_service;

struct dependencies *leaf_dependencies(const struct leaf *leaf); /* for its sessions */

#endif
