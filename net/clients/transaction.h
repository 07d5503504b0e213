/* The transaction of a client: the commands that wait for EXEC, and the keys that it watches.
 *
 * `session->transaction` is NULL for all other clients. Commands see EXEC in commands/admin/transaction.c. Used by the client's thread only. */
#ifndef ANNEAL_NET_CLIENTS_TRANSACTION_H
#define ANNEAL_NET_CLIENTS_TRANSACTION_H

#include "core/bytes.h"
#include "lattice/shard.h"

struct command;
struct session;

/* A command that waits for EXEC, with a copy of its arguments. One allocation. */
struct queued {
    struct queued *next;
    const struct command *command;
    /* Hash and shard of the key argv[1], if they are known (pipeline.h); else `located` is false. */
    bool located;
    uint32_t shard;
    uint64_t hash;
    size_t argc;
    struct bytes argv[];
};

/* A key that the client watches. One allocation. */
struct watching {
    struct watching *next;
    unsigned selected; /* the number of its database */
    struct shard *shard;
    struct key_ref ref;
    struct watch watch;
};

struct transaction {
    bool open;    /* after MULTI */
    bool refused; /* a command was refused after MULTI, so EXEC will run none */
    bool writes;  /* a command in the queue writes */
    bool grows;   /* one may need more memory */
    bool loaded;  /* a command in the queue needs the node's data, so it cannot run while the node loads it */
    bool alone;   /* a command in the queue cannot run while shards are locked (COMMAND_ALONE) */
    bool selects; /* the queue has a SELECT; `selected` is the database of the last one */
    unsigned selected;
    struct queued *first, **end;
    size_t count;
    struct watching *watches;
    size_t watch_count;
    size_t keys_elsewhere;    /* watched keys of other nodes, for CLIENT LIST */
    size_t watches_elsewhere; /* its WATCH commands that other nodes have run, */
    unsigned watched_destination;   /* and where (destination.h) */
    bool is_watched_apart;    /* at several destinations */
    bool is_watched_at_home;  /* `watches` were made while this node was the sequencer */
    unsigned watched_at;      /* slot_map.changes at its first WATCH */
    size_t bytes; /* memory of all this */
};

static inline bool transaction_is_open(const struct transaction *t) { return t && t->open; }
static inline bool transaction_has_watches(const struct transaction *t) { return t && (t->watches || t->watches_elsewhere); }
void transaction_open(struct session *s);
/* Adds a command to the queue, and returns it. NULL: all that waits would take more memory than client-query-buffer-limit. */
struct queued *transaction_add(struct session *s, const struct command *command, const struct bytes *argv, size_t argc);
/* Watches a key, whose shard is locked. False: as above. */
bool transaction_watch(struct session *s, struct shard *shard, struct key_ref ref, int64_t now_ms);
void transaction_watch_elsewhere(struct session *s, unsigned destination, size_t keys);
/* True if a watched key has changed. The shards of all watched keys are locked. */
bool transaction_is_broken(const struct transaction *t, int64_t now_ms);
/* Ends all watches. `locked`: the shards of the watched keys are locked already. */
void transaction_unwatch(struct transaction *t, bool locked);
/* Takes the transaction away from its session, so that the session has none. The caller must free it. */
struct transaction *transaction_take(struct session *s);
void transaction_return(struct session *s, struct transaction *t); /* gives it back */
void transaction_free(struct transaction *t);
/* DISCARD: the session has no transaction and no watches any more. */
void transaction_discard(struct session *s);

#endif
