/* A naive model, which says what a node may show for a key. It shares no code with lattice/, and has no joins, contexts or logs.
 *
 * The model keeps every write, with the writes that its node had seen before. The writes that a node has applied are its cut, given as a
 * vector of counters. Two rules say what a node with this cut shows:
 *
 *   - A write that removes (DEL, SREM, a SET of an existing key) removes exactly what its node showed at that time.
 *   - All other writes in the cut are there.
 *
 * For example, n0 adds a member, and n1 deletes the set before it has seen that SADD. Then the member is there on all nodes in the end. If
 * several concurrent SETs are there, the one with the latest timestamp wins. Eviction is a DEL that may also remove concurrent writes.
 * A SET that is older than a concurrent DEL is outdated (journal.h), and may be there or not. logins.c demands that it goes.
 *
 * A write is "open" if the model allows both that it is there and that it is not. There are two reasons:
 *
 *   - Writes of different nodes may overtake each other. Say that B removes A, and that C comes from a node that has seen B. A node that
 *     has applied A and C, but not B yet, may show A or not.
 *   - A delta has its elements as they are when it is sent. If A was removed by then, A is missing before the removal itself arrives.
 *
 * When all nodes agree, each has applied all writes that the others have seen, and no write is open. */
#ifndef ANNEAL_SIM_MODEL_H
#define ANNEAL_SIM_MODEL_H

#include <stdbool.h>
#include <stdint.h>

#define MODEL_KEYS 24
#define MODEL_FIELDS 6

enum model_kind {
    MODEL_SET,
    MODEL_INCR,
    MODEL_DEL,
    MODEL_SADD,
    MODEL_SREM,
    MODEL_HSET,
    MODEL_HDEL,
    MODEL_HINCR,
    MODEL_ZADD,
    MODEL_ZREM,
    MODEL_ZINCR,
    MODEL_KINDS
};

/* The type of key that a command writes, as a bit. DEL has the bits of all types. */
enum model_type { MODEL_STRING = 1, MODEL_MEMBERS = 2, MODEL_HASH = 4, MODEL_ZSET = 8, MODEL_ANY = 15 };
enum model_type model_type_of(enum model_kind kind);
bool model_takes_away(enum model_kind kind); /* DEL, SREM, HDEL, ZREM: they only remove */

struct model_seen {
    uint64_t node, incarnation, counter;
};

struct model_op {
    enum model_kind kind;
    uint32_t key;   /* MODEL_KEYS: all keys of the shard */
    uint32_t field; /* member or field */
    int64_t value;  /* of SET, HSET, ZADD; amount of an increment */
    uint32_t shard;
    struct model_seen at;          /* its replica, and the last counter that it took */
    const struct model_seen *seen; /* the writes that its node had applied before */
    uint32_t seen_count;
    uint64_t timestamp;
    bool evicts; /* a DEL by eviction */
    /* Filled in by the model: */
    uint32_t origin;   /* the model's number for this replica */
    uint64_t *had;     /* the same as `seen`, by origin */
    uint32_t had_count;
    uint32_t *removed; /* the writes that it removed: their numbers, sorted */
    uint32_t removed_count;
    uint32_t *dead; /* the increments in `removed` that another write had already reset; sorted */
    uint32_t dead_count;
    bool dropped;  /* see model_drop */
    bool outdated; /* see model_outdate */
};

struct model;
struct model *model_new(void);
void model_free(struct model *m);
/* Adds a write. op.seen is copied. */
void model_add(struct model *m, struct model_op op);

/* A node has dropped the increments with this kind, key and field, of one replica up to like->at. They are open from now on. */
void model_drop(struct model *m, const struct model_op *like);

/* The SET with this key and dot is older than a concurrent DEL. */
void model_outdate(struct model *m, uint32_t key, struct model_seen at);
/* The write `at` has removed a loser. Like any write, it also removes its replica's earlier SETs, which must have been replaced. */
void model_outdate_replaced(struct model *m, uint32_t key, struct model_seen at);

/* The writes to one shard that a node has applied. */
struct model_cut {
    uint32_t shard, count;
    uint64_t *upto; /* counters, by origin */
    uint64_t node;  /* the node's id; only used if it is behind */
    bool behind;    /* it may have own increments whose reset the others have forgotten */
    /* The cut may have a write without a reset that its node had seen. The increments of that reset are then open. */
    bool lacks_resets;
};
struct model_cut model_cut(struct model *m, uint32_t shard, const struct model_seen *seen, uint32_t count);
void model_cut_fini(struct model_cut *cut);
bool model_allows_absent(const struct model *m, const struct model_cut *cut, uint32_t key);
bool model_allows_type(const struct model *m, const struct model_cut *cut, uint32_t key, enum model_type type); /* the one written last */
bool model_allows_string(const struct model *m, const struct model_cut *cut, uint32_t key, int64_t value);
/* `members` has one bit for each member that the node shows. */
bool model_allows_set(const struct model *m, const struct model_cut *cut, uint32_t key, uint32_t members);
/* For a hash, its fields and their values; for a sorted set, its members and their scores. `fields` has one bit for each. */
bool model_allows_values(const struct model *m, const struct model_cut *cut, uint32_t key, enum model_type type, uint32_t fields,
                         const int64_t values[MODEL_FIELDS]);
/* Checks the writes that a node claims to have seen although they are not in its cut: those in `claims`, and all up to `claimed_upto`.
 * Each of them must have been removed by a node that had seen it. That removal need not be in the cut yet. Returns a write that was
 * never removed, or NULL. */
const struct model_op *model_unfounded(struct model *m, const struct model_cut *cut, const struct model_seen *claims, uint32_t count,
                                       const struct model_cut *claimed_upto);
/* Prints the writes of a key that are in the cut. */
void model_explain(const struct model *m, const struct model_cut *cut, uint32_t key);

#endif
