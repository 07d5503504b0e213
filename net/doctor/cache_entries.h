/* Tells the entries of cache libraries from other keys, by their names and the first bytes of their values. Pure functions. */
#ifndef ANNEAL_NET_DOCTOR_CACHE_ENTRIES_H
#define ANNEAL_NET_DOCTOR_CACHE_ENTRIES_H

#include "net/doctor/patterns.h"

/* The prefix that a library would have given the key, such as wp:* or :1:*; empty if there is none. Unlike other patterns, it may have
 * digits, + and /. So show it only if several keys share it. */
struct key_pattern cache_prefix_of(struct bytes key);
bool cache_has_name(struct bytes key);
bool cache_has_value(struct bytes key, struct bytes value);
bool cache_holds_session(struct bytes key, struct bytes value); /* frameworks store sessions through their cache libraries */

/* Sets of `except` clauses, for keys whose writes must not be dropped. Each is a bit. */
#define CACHE_USUAL_EXCEPTIONS 7U               /* sessions, carts and locks, which a sample may miss */
uint32_t cache_exception_for(struct bytes key); /* 0: none fits */
/* For the hashes in which this entry's library indexes its tags. A sample would miss so few keys. */
uint32_t cache_exception_beside(struct bytes value);
void cache_put_exceptions(uint32_t exceptions, struct buf *out);

#endif
