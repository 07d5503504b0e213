/* Out of memory: the last resorts when eviction (room.h) does not make room.
 *
 *   the memory is taken by                   the node
 *   values that no larger node has confirmed lets writes wait, and then refuses them. Values of peers go after the node's **patience**, or once
 *                                            they pass the **overdraft**. Its own values go only if it reaches no larger node
 *   ghosts and counters                      deletes the keys that were written longest ago, on all nodes. Beside a larger node, that needs
 *                                            `evict-everywhere yes`
 *   resets that peers have yet to confirm    lets writes wait, and evicts keys without counters, since only these free memory at once
 *
 * A node that uses less than the **floor** of 1 MB gives up nothing here, and takes writes beyond its limit.
 *
 * Threads: any, with no shard locked. */
#ifndef ANNEAL_NET_NODE_OOM_H
#define ANNEAL_NET_NODE_OOM_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

/* Part of a node's room. */
struct oom {
    uint64_t floor_bytes; /* tests lower it */
    _Atomic int64_t patience_us;
    atomic_bool deletes;          /* evict-everywhere */
    atomic_bool sheds;            /* evict-everywhere was not explicitly set to no (load_limit.h) */
    atomic_bool has_unconfirmed;  /* the last search after the patience has found own values that wait for a peer */
    atomic_bool is_crowded;       /* see oom_is_crowded */
    _Atomic uint64_t residue;     /* the last estimate of oom_watch_residue */
    _Atomic int64_t watch_us;     /* when the next estimate is due */
    _Atomic uint64_t deleted;     /* keys deleted so far */
    _Atomic uint64_t began_bytes; /* the excess over the limit when eviction first failed; 0: it has succeeded since */
    atomic_bool is_overdue;       /* eviction has failed for longer than the patience */
    _Atomic uint64_t granted;     /* bytes beyond the slack, while stuck resets would leave no room for keys */
    _Atomic int64_t estimate_us;  /* when ghosts and counters are estimated next */
    _Atomic int64_t surplus;      /* bytes of ghosts and counters still to delete */
    _Atomic int64_t resets_us;    /* since when writes have waited for resets; 0: no wait */
    _Atomic int64_t again_us;     /* when keys are next evicted for resets */
};

struct node;
struct eviction;
void oom_init(struct oom *s);
void oom_set(struct oom *s, int64_t evicted_writes_ms, bool deletes, bool sheds);
uint64_t oom_residue_bytes(struct node *node); /* estimates the memory left if all values were evicted */
int64_t oom_patience_us(const struct node *node);
uint64_t oom_overdraft(uint64_t most);
bool oom_has_larger_member(const struct node *node);
bool oom_is_below_floor(const struct node *node);
/* True if keys without a TTL must stay, since this node would delete them on a peer with a volatile- policy. */
bool oom_spares_lasting(const struct node *node);
/* True if there is no room because a larger peer, which this node reaches, has yet to confirm values. */
bool oom_awaits_peer(const struct node *node);
/* Call it about every 100 ms. */
void oom_watch_residue(struct node *node, uint64_t most);
bool oom_is_crowded(const struct node *node); /* beside a larger node, ghosts and counters take about half of maxmemory, or more */

/* Before a round of evictions in front of a larger node: keeps a quarter of the room for values. */
void oom_limit_residue(struct node *node, uint64_t most, struct eviction how);
/* Applies the last resorts after eviction has failed for `short_us`. Returns true if there is room now. */
bool oom_give_up(struct node *node, uint64_t most, struct eviction how, int64_t short_us);
/* After a round that has found no keys. True if stuck resets are the reason, and the node may use more memory now. */
bool oom_grant(struct node *node, uint64_t most);
/* True if a client that cannot wait for room may exceed the limit. */
bool oom_lends(const struct node *node);
/* Call it after a round of evictions that has made room. */
void oom_end(struct oom *s);
/* False while resets take the node too far beyond its limit. */
bool oom_limit_resets(struct node *node, uint64_t most);
bool oom_resets_are_overdue(const struct node *node); /* resets have blocked writes for too long to keep waiting */

/* A key that alone fills maxmemory is evicted first, since evicting all other keys would not help.
 *
 * An oversized key stays while a client reads it, or until a larger peer has confirmed it. Its memory then evicts no other
 * key, and writes wait, for the node's patience at most. If the policy exempts the key, writes are refused until it is deleted.
 *
 * Threads: any, with no shard locked. */

/* Part of a node's room. Starts as {0}. */
struct oversized {
    _Atomic uint64_t staying_bytes;
    atomic_bool is_exempt;
    _Atomic int64_t since_us;        /* since when an oversized key has been kept; 0: there is none */
    _Atomic int64_t again_us;        /* the earliest time of the next search */
    _Atomic uint64_t searched_bytes; /* a search starts earlier if the large shards differ much from this size */
    _Atomic int64_t resets_us;       /* until then, the counter resets left by an oversized key evict no other key */
    _Atomic int64_t warns_us;
};

/* Call it before other keys are evicted. True: the node has less to evict now. */
bool oversized_evict(struct node *node);

#endif
