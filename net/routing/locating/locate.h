/* Finds whether a command or transaction uses decided keys, merged keys or both (rule.h), and which groups have the merged keys. Also
 * builds the errors for calls that no single destination can run. */
#ifndef ANNEAL_NET_ROUTING_LOCATING_LOCATE_H
#define ANNEAL_NET_ROUTING_LOCATING_LOCATE_H

#include "net/clients/transaction.h"
#include "net/engine/gate.h"
#include "net/routing/destination.h"

/* The caller sets `slot_map`, and zeroes the other fields. A key that is about to arrive counts as one of this group. */
struct key_groups {
    const struct slot_map *slot_map;
    bool has_keys;
    uint8_t group, owner; /* the first key's location */
    unsigned slot;        /* the first key's slot */
    uint64_t word;        /* the map's entry for `slot`; read once, or a migration could split two keys of one tag */
    bool is_cross_group, has_other_slots;
    bool is_frozen, is_incoming, is_near; /* each is true if it holds for any key */
    bool has_wild_pattern;                /* a pattern, as in SORT BY, may name keys in any slot */
    struct bytes first, other;            /* keys in different groups */
};
void key_groups_add(struct key_groups *s, unsigned stored_database, struct bytes key);
void key_groups_add_call(struct key_groups *s, const struct call *call, unsigned stored_database);
static inline bool key_groups_is_here(const struct key_groups *s) { return !s->has_keys || (s->group == GROUP_OWN && !s->is_cross_group); }

struct location {
    const struct rule *rule; /* may be NULL */
    unsigned selected, used;
    bool is_changing; /* a key is about to become decided or merged */
    struct example {
        const char *command; /* a command that uses all keys; NULL: see `key` */
        struct bytes key;
    } of[KEYS_BOTH];
    const struct command *local_only; /* a command about the connection or this node, which cannot be forwarded */
    const struct command *fans_out;   /* a command that uses the keys of all groups */
    struct key_groups key_groups;     /* without a slot map, all keys are here */
};

bool locate_is_local_only(const struct command *c);
void locate_call(const struct call *call, struct location *out);
/* Like locate_call, but EXEC covers its transaction and the kinds of its watched keys. A command being queued uses no keys. */
void locate_request(const struct call *call, struct location *out);
void locate_calls(const struct call *calls, size_t count, struct location *out); /* the calls of one transaction; count > 0 */
/* True if a key that is watched on this host has gone to or from the voters, or is about to. `t` may be NULL. */
bool locate_watch_has_moved(const struct host *h, const struct transaction *t);

/* Between the next two calls, this thread's scripts use one fixed rule, so that a new rule stops no script halfway. A shard must be locked
 * all that time, since a change of the rule waits for each shard. Repeating locate_keep_rule does nothing. */
void locate_keep_rule(const struct host *h);
void locate_release_rule(void);

/* Each appends an error. For EXEC, it also discards the transaction. */
void locate_refuse_mixed(struct call *call, const struct location *s);
void locate_refuse_other(struct call *call, const struct location *s, enum key_kinds other); /* for routing_admit */
void locate_refuse_changing(struct call *call);
void locate_refuse_cross_group(struct call *call, const struct location *s);
void locate_refuse_keys(struct call *call, const struct command *c, const struct key_groups *keys); /* `c` has keys in two groups */
void locate_refuse_local_only(struct call *call, const struct location *s);

#endif
