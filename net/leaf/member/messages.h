/* LEAF_MESSAGES on a member (../wire/messages.h): pub/sub, keyspace events and CLIENT TRACKING for the clients of leaves. */
#ifndef ANNEAL_NET_LEAF_MEMBER_MESSAGES_H
#define ANNEAL_NET_LEAF_MEMBER_MESSAGES_H

#include "net/leaf/member/leaves.h"

extern const struct member_service messages_member_service;

/* Prepares a leaf session for a forwarded command. `tracks`: its client caches the reply, so invalidations come to the session's outbox.
 * `writer`: the client's number on the leaf, if it has NOLOOP. */
void messages_prepare_tracking(struct session *s, bool tracks, uint32_t writer);

#endif
