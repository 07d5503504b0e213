/* The types of values, one row for each, and the kinds of elements that they consist of.
 *
 * A type only decides how its elements are read: which commands work on them, how they are sorted, what TYPE says. Merges,
 * deltas, hashes and the log are the same for all elements. So a node also keeps, merges and passes on elements of kinds
 * that its build does not know. To its clients such a key has the type "unknown". README.md explains how to add a type. */
#ifndef ANNEAL_LATTICE_TYPE_H
#define ANNEAL_LATTICE_TYPE_H

#include <stdbool.h>
#include <stdint.h>

#include "lattice/values/element.h"
#include "lattice/values/hll.h"

/* The kind of element in a log record, or in a part of a delta. It is stored in the low bits of a field hash. The first eight kinds
 * fit into three bits. Kinds of later types are KIND_LATER(1) to KIND_LATER(61), whose lowest three bits are 0. */
enum kind {
    KIND_FLUSH,      /* the whole shard */
    KIND_KEY,        /* every element of a key */
    KIND_STRING,     /* the string of a key, and a reset of its increments */
    KIND_STRING_INC, /* increments of the string only */
    KIND_EXPIRY,
    KIND_MEMBER,    /* a member of a set */
    KIND_FIELD,     /* a field of a hash, and a reset of its increments */
    KIND_FIELD_INC, /* increments of the field only */
#define KIND_LATER(n) (16 * (n))
    KIND_SCORED = KIND_LATER(1), /* a member of a sorted set */
    KIND_ITEM = KIND_LATER(2),   /* an item of a list */
    KIND_ENTRY = KIND_LATER(3),  /* an entry of a stream, or its state */
    KIND_GROUP = KIND_LATER(4),  /* a part of a consumer group of a stream: group.h */
    KIND_NOTE = KIND_LATER(5),   /* what clients say of the key's value: note.h. It is no type, so type.c has no row for it */
    KIND_FIELD_TTL = KIND_LATER(6),   /* an expiry of a field of a hash: field_ttl.h. It is no type either */
    KIND_LAST_DELETE = KIND_LATER(62), /* no element, but a record of an answer: last_deletes.h */
    KIND_ORDER = KIND_LATER(63),       /* only in messages: the order of a hash's fields (replication/orders.h) */
};
#define KIND_LATER_INC 8u /* added to a later kind, this means: increments only */
#define KIND_SHORT_MASK 7u
#define KIND_MASK 1023u

static inline enum kind kind_of(uint64_t field_hash) {
    uint64_t low = field_hash & KIND_SHORT_MASK;
    return (enum kind)(low ? low : field_hash & KIND_MASK);
}
static inline uint64_t kind_mask(enum kind kind) { return kind & KIND_SHORT_MASK ? KIND_SHORT_MASK : KIND_MASK; }
static inline bool kind_is_later(enum kind kind) { return kind && !(kind & KIND_SHORT_MASK); }
/* True for all kinds that are possible, also those that this build does not know. */
static inline bool kind_exists(uint64_t kind) {
    return kind <= KIND_FIELD_INC || (kind <= KIND_MASK && !(kind & KIND_SHORT_MASK) && kind >= KIND_LATER(1));
}
/* True for fields, members, and so on: elements that have a name besides the key's. */
static inline bool kind_has_field(enum kind kind) { return kind >= KIND_MEMBER; }
/* True for elements that say something about a value, and are no part of it. */
static inline bool kind_is_remark(enum kind kind) { return kind == KIND_NOTE || kind == KIND_FIELD_TTL; }
/* True if a record or unit is only about increments. */
static inline bool kind_adds(enum kind kind) {
    return kind == KIND_STRING_INC || kind == KIND_FIELD_INC || (kind_is_later(kind) && kind & KIND_LATER_INC);
}
/* The kind for increments of such elements. */
static inline enum kind kind_adding(enum kind kind) { return (enum kind)(kind + (kind_is_later(kind) ? KIND_LATER_INC : 1)); }
/* The field hash of the element itself, for a hash whose kind may mean its increments only. */
static inline uint64_t element_of(uint64_t field_hash) {
    enum kind kind = kind_of(field_hash);
    return kind_adds(kind) ? field_hash - (kind_is_later(kind) ? KIND_LATER_INC : 1) : field_hash;
}

/* An element, by the hashes of its names. */
struct element_name {
    uint64_t key_hash, field_hash;
};

/* Messages carry these numbers, so a new type goes right before KEY_TYPES. */
enum key_type { KEY_NONE, KEY_STRING, KEY_SET, KEY_HASH, KEY_ZSET, KEY_LIST, KEY_STREAM, KEY_GROUP, KEY_UNKNOWN, KEY_TYPES };

/* Memory for a value that is computed: a number as text, or the merge of concurrent HyperLogLogs. */
struct scratch {
    char text[HLL_DENSE_BYTES];
};

struct type {
    const char *name;     /* as TYPE prints it */
    enum key_type within; /* a key with such elements is shown as this type; KEY_NONE: they are a type of their own */
    const char *encoding; /* as OBJECT ENCODING prints it; NULL: depends on the value */
    enum kind kind;       /* the kind of its elements; KIND_FLUSH: none */
    /* Turns an element's concurrent writes and increments into the one value that clients read. To copy an element, write
     * this value to another key. NULL: elements have names only. */
    struct bytes (*read)(const struct element *e, const struct replicas *replicas, struct scratch *scratch);
    /* Turns that value into text for clients. NULL: it is text already. */
    struct bytes (*print)(struct bytes value, struct scratch *scratch);
    /* The live elements are sorted: by the number that rank_by returns, and by name if numbers are equal. NULL: by name alone. */
    bool sorted;
    double (*rank_by)(const struct element *e, const struct replicas *replicas);
    bool in_runs; /* most elements share allocations with their neighbours: see runs.h. They are sorted by name alone, and have no increments */
    bool is_awaited; /* blocking commands wait for its elements */
    bool (*is_joinable)(struct bytes value); /* `read` joins such siblings, so a migration joins them too. NULL: the last writer wins */
};

extern const struct type type_table[];
extern uint8_t type_by_kind[KIND_MASK + 1];
/* The type whose elements are of this kind; KEY_UNKNOWN if no row names it. */
static inline enum key_type type_of_kind(enum kind kind) { return (enum key_type)type_by_kind[kind]; }
/* The type that clients see if a key has elements of this kind. */
enum key_type type_shown(enum kind kind);
static inline bool kind_has_order(enum kind kind) { return kind_is_later(kind) && type_table[type_of_kind(kind)].sorted; }
/* True for items of lists and entries of streams. */
static inline bool kind_has_runs(enum kind kind) { return kind_is_later(kind) && type_table[type_of_kind(kind)].in_runs; }
/* False for elements that have no increments: expiries, members of sets, and what is in runs. */
static inline bool kind_may_count(enum kind kind) {
    return kind != KIND_EXPIRY && kind != KIND_MEMBER && !kind_has_runs(kind_adds(kind) ? (enum kind)element_of(kind) : kind);
}

#endif
