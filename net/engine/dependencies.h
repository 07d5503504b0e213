/* The **dependencies** of a leaf: for each key that it has used, the writes that a node needs before it may show that key to the leaf
 * again. monotonic.h makes and checks them, and net/leaf/README.md has the design.
 *
 * A table of them is kept by the leaf, by its member, and for one request by a node of another group. It is bounded: old dependencies are
 * **folded** into one vector for all other keys of their shard. That puts more keys in doubt, and a folded logout cannot be repeated.
 *
 *   item    := kind group shard id clock digest until-ms is-fetch is-expiry has-sibling count (process counter)*
 *   process := index [node incarnation]       the next unused index defines a process, for the rest of the connection
 *
 * Threads: any, with any locks held. */
#ifndef ANNEAL_NET_ENGINE_DEPENDENCIES_H
#define ANNEAL_NET_ENGINE_DEPENDENCIES_H

#include "core/pack.h"
#include "lattice/values/dot.h"

#define DEPENDENCY_DOTS_MAX 1024U
#define DEPENDENCIES_FRAME_BYTES (32U << 10) /* the leaf ends a frame after the item that reaches this size */

/* These numbers are on the wire. */
enum dependency_kind {
    /* The state of the key whose hash is `id`. */
    DEPENDS_STRING, /* a string that is not a counter. clock: that of its value */
    DEPENDS_VALUE,  /* a value of any other type */
    DEPENDS_ABSENT,
    DEPENDS_REVOKED, /* clock: the revocation's timestamp */
    DEPENDS_FLUSH,   /* id: 1 + the stored database, or 0 for all */
    DEPENDS_PURGE,   /* id: the tag */
    DEPENDS_SOFT_PURGE,
    DEPENDS_FOLDED,
    /* Updates from the node that serves the shard. */
    DEPENDS_APPLIED, /* the node's vector, sent before each state. digest: its dependency_source. clock: orders one source's states */
    DEPENDS_ENDED,   /* these processes have no further writes, so FOLDED is lowered */
    DEPENDS_REFUSED, /* a command got TRYAGAIN for lack of these writes */
    DEPENDS_LOST,    /* a command has run without these writes, since they are lost or overdue */
    /* Updates about the connection. */
    DEPENDS_STABLE,   /* all members have the states from before the last STABLE, if their source is one of these processes */
    DEPENDS_COMPLETE, /* the leaf has sent its table; the member has taken it */
    DEPENDS_REACH,    /* the member's first item: it reaches `id` of `clock` members */
    DEPENDENCY_KINDS
};
static inline bool depends_on_key(enum dependency_kind kind) { return kind <= DEPENDS_REVOKED; }

struct named_dot {
    struct replica_id process;
    uint64_t counter;
};

struct dependency {
    enum dependency_kind kind;
    uint32_t group, shard; /* group: dependency_group */
    uint32_t digest;       /* lattice/transfer/key_history.h */
    uint64_t id, clock;
    int64_t until_ms; /* when the value or revocation expires; 0: never */
    bool is_fetch;    /* the leaf gets this state as a copy */
    bool is_expiry;   /* the key is absent only because it has expired */
    bool has_sibling; /* the dots include a missing value, which this string hides */
    uint32_t count;
    struct named_dot *dots; /* owned */
};
void dependency_fini(struct dependency *d);
uint64_t dependency_counter(const struct dependency *d, struct replica_id process);
void dependency_raise(struct dependency *d, struct named_dot dot); /* a full vector drops its oldest entry */
uint32_t dependency_group(const char *name);                       /* 0 for "" */
uint32_t dependency_source(struct replica_id process);

/* `processes` holds the indexes of one direction of a connection, and starts empty. */
void dependency_pack(struct buf *out, struct buf *processes, const struct dependency *d);
bool dependency_unpack(struct unpacker *u, struct buf *processes, struct dependency *out); /* false: the end, or `u` is bad */

/* ------------------------------------------------------------------ a table */

struct dependencies_config {
    uint64_t seed;          /* hash seed, since an untrusted leaf chooses the ids */
    uint32_t group, source; /* this node's dependency_group and dependency_source */
    uint32_t self;          /* this node's replica id, if the table omits dependencies that it has met; else 0 */
    /* Gets the items of dependencies_tell, with the table locked. NULL: they wait for dependencies_end_request. */
    void (*send)(void *arg, struct bytes items);
    void *arg;
    const struct config *options; /* set on a member */
};
struct dependencies *dependencies_new(const struct dependencies_config *config);
struct dependencies *dependencies_keep(struct dependencies *all); /* adds a reference. This and the next function accept NULL */
void dependencies_drop(struct dependencies *all);
void dependencies_close(struct dependencies *all); /* ends the calls of `send`, and drops the reference */
const struct dependencies_config *dependencies_config(const struct dependencies *all);
/* The wait for missing writes begins with a connection or remote session, and again when a leaf has handed its table over. */
void dependencies_begin_wait(struct dependencies *all, int64_t now_us);
int64_t dependencies_waited_us(const struct dependencies *all, int64_t now_us);

void dependencies_add(struct dependencies *all, const struct dependency *d);
/* Sends an item to the leaf. Also adds it to the table, unless this node's own data already guarantee it. */
void dependencies_tell(struct dependencies *all, const struct dependency *d);
typedef void dependency_taker(struct dependencies *all, const struct dependency *d);
void dependencies_unpack(struct dependencies *all, struct bytes items, dependency_taker *take); /* items with indexes of their own */
void dependencies_end_request(struct dependencies *all, struct buf *packed);                    /* empties the table */

/* Fills in the dependency with the kind, group, shard and id of *d. All states of a key count as one kind. */
bool dependencies_find(struct dependencies *all, struct dependency *d);
void dependencies_remove(struct dependencies *all, const struct dependency *d);
/* Calls `test` with the table locked, until it returns true. */
bool dependencies_any(struct dependencies *all, bool (*test)(void *arg, const struct dependency *d), void *arg);
/* Visits the items that the leaf's next member needs, FOLDED first. Drops APPLIED, since that member may lack those writes. */
void dependencies_hand_over(struct dependencies *all, void (*visit)(void *arg, const struct dependency *d), void *arg);

struct dependencies_size {
    uint64_t keys, bytes, sent; /* told: the states sent so far */
};
struct dependencies_size dependencies_size(struct dependencies *all);

#endif
