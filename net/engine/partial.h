/* Commands that can run on a collection whose large elements are still in another region (lattice/eviction/partial.h). Their rows have
 * PARTIAL. All others wait for the whole key (evicted.c). */
#ifndef ANNEAL_NET_ENGINE_PARTIAL_H
#define ANNEAL_NET_ENGINE_PARTIAL_H

#include "lattice/eviction/partial.h"

/* How the missing elements affect a call, from best to worst. */
enum partial_effect {
    PARTIAL_EXACT,    /* the result does not depend on them */
    PARTIAL_DELAYED,  /* the result is as if their writes had not arrived yet */
    PARTIAL_REORDERS, /* the call may take queue items out of order */
    PARTIAL_WRONG,
};

struct call;
struct key_use;
typedef enum partial_effect partial_rule(const struct call *call, const struct key_use *use);

struct partial_use {
    enum key_type type; /* KEY_NONE: any collection */
    partial_rule *rule; /* NULL: the command needs whole keys */
};
#define PARTIAL(type, rule) .partial = {type, rule}

partial_rule partial_exact, partial_delayed, partial_reorders;
partial_rule partial_named; /* exact, unless an argument behind the key names a missing element */

/* The shards of the call are locked. */
enum partial_effect partial_effect_of(const struct call *call, const struct key_use *use);
/* True if the call need not wait for the rest of this key. */
bool partial_is_enough(const struct call *call, const struct key_use *use);

#endif
