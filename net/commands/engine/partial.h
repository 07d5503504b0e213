/* Commands that can run on a collection whose large elements are still in another region (lattice/cache/partial.h). Their rows have
 * PARTIAL. All others wait for the whole key (evicted.c). */
#ifndef ANNEAL_NET_COMMANDS_PARTIAL_H
#define ANNEAL_NET_COMMANDS_PARTIAL_H

#include "lattice/cache/partial.h"

/* What a call does without the missing elements, from best to worst. */
enum partial_effect {
    PARTIAL_EXACT,    /* the same as with them */
    PARTIAL_DELAYED,  /* the same as if their writes had not arrived yet */
    PARTIAL_REORDERS, /* it may take later items of a queue before them */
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
