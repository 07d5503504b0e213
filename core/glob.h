/* The patterns of KEYS, SCAN MATCH, CONFIG GET and PSUBSCRIBE: * ? [abc] [^a-z], and \ before a byte that has no special meaning. They
 * match bytes, not characters. The time is at most proportional to the product of both lengths. */
#ifndef ANNEAL_CORE_GLOB_H
#define ANNEAL_CORE_GLOB_H

#include "core/bytes.h"

bool glob_match(struct bytes pattern, struct bytes text, bool nocase);

#endif
