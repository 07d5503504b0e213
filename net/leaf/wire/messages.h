/* The service LEAF_MESSAGES. A frame is a sequence of items. The leaf sends, as urgent frames:
 *
 *   SUBSCRIBERS  subject name count      its clients that have subscribed; 0 unsubscribes. subject: 0 channel, 1 pattern, 2 shard channel
 *   EVENTS       classes                 its notify-keyspace-events, as bits (net/clients/events.h)
 *   PREFIXES     number count prefix*    all that its clients track with BCAST
 *
 * The member sends, as bulk frames:
 *
 *   POSTED       subject name [channel] text     the channel is there for a pattern
 *   ENDED        subject name why                the member has refused the subscription, or dropped it with some of its messages
 *   TRACKED      number                          answers PREFIXES
 *   CHANGED      key writer                      for BCAST. writer: the leaf's client with NOLOOP that has made the change, or 0
 *   ALL_CHANGED */
#ifndef ANNEAL_NET_LEAF_WIRE_MESSAGES_H
#define ANNEAL_NET_LEAF_WIRE_MESSAGES_H

#include "net/leaf/wire/frames.h"

#define MESSAGE_PREFIXES_MAX 64U      /* a leaf with more prefixes tracks all keys */
#define MESSAGE_PREFIX_BYTES_MAX 256U /* a leaf truncates longer prefixes */
#define MESSAGE_NAME_BYTES_MAX 65536U

enum message_request { MESSAGE_SUBSCRIBERS, MESSAGE_EVENTS, MESSAGE_PREFIXES };
enum message_notice { MESSAGE_POSTED, MESSAGE_ENDED, MESSAGE_TRACKED, MESSAGE_CHANGED, MESSAGE_ALL_CHANGED };

#endif
