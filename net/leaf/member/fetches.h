/* The member's end of net/leaf/wire/copies.h. */
#ifndef ANNEAL_NET_LEAF_MEMBER_FETCHES_H
#define ANNEAL_NET_LEAF_MEMBER_FETCHES_H

#include "net/leaf/member/leaves.h"

extern const struct member_service copies_member_service;

#endif
