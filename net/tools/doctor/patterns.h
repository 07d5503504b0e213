/* Patterns that match a key and similar keys, without their ids: lock:* for lock:7, and *:lock for order:7:lock.
 *
 * A pattern never has a whole key. It has only letters, the separators : _ - . | { } and a star at one or both ends, so it needs no quoting. */
#ifndef ANNEAL_NET_TOOLS_DOCTOR_PATTERNS_H
#define ANNEAL_NET_TOOLS_DOCTOR_PATTERNS_H

#include "core/bytes.h"

struct key_pattern {
    char text[80]; /* empty: no part of the key may be shown */
};

enum topic { TOPIC_LOCK, TOPIC_QUEUE, TOPIC_SESSION, TOPIC_LIMIT, TOPIC_ID };

/* False if the key has no word of the topic, such as "mutex". `out` may be NULL. */
bool key_pattern_by_topic(struct bytes key, enum topic topic, struct key_pattern *out);
bool key_is_of_queue_library(struct bytes key);             /* it has the default prefix of one */
struct key_pattern key_pattern_by_prefix(struct bytes key); /* up to the first colon, or else the first separator */
bool key_pattern_fits(const struct key_pattern *p, struct bytes key);
void key_pattern_put_rule(const struct key_pattern *p, struct buf *out); /* as core/matcher.h reads it */

#endif
