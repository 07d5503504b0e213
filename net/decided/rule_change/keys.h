/* Walks over the keys that a change of the rule concerns, among a node's merged keys or the leader's decided ones, and writes their copies.
 *
 *   batch := order record*          order: the source's struct database_order; records: net/routing/transfer/key_transfer.h
 *
 * One thread, with no shard locked. Each call works on a slice. */
#ifndef ANNEAL_NET_DECIDED_RULE_CHANGE_KEYS_H
#define ANNEAL_NET_DECIDED_RULE_CHANGE_KEYS_H

#include "net/routing/transfer/key_walk.h"
#include "net/routing/transfer/key_writer.h"
#include "net/routing/locating/rule.h"
#include "net/routing/locating/slots.h"

#define RULE_BATCH_BYTES (96U << 10) /* a batch takes no further key from this size on */

enum rule_work {
    RULE_MEASURE, /* the keys in memory that will leave. A node that evicts pins them, or their copies would push them out */
    RULE_PACK,    /* the keys that leave */
    RULE_DELETE   /* the keys of the other kind; while the rule is copying, only those that are about to arrive */
};

/* The caller sets the fields up to may_skip. The others start as 0. */
struct rule_keys {
    struct node *node;
    enum key_kinds kind; /* of that node's keys */
    const struct rule *rule;
    enum rule_work work;
    const struct slot_set *slots;                       /* NULL: all */
    bool fetches;                                       /* keys that are evicted or on the SSD count, too */
    bool may_skip;                                      /* values that no node sends are given up after a while */
    uint64_t keys, bytes, cold_bytes, fetched, skipped; /* so far */
    int64_t refused_us;                                 /* when the next value became unreachable; 0: it is reachable */
    struct database_order order;
    uint32_t shard;
    struct key_filter filter;
    struct key_walk walk;
    struct buf pinned;
};
void rule_keys_fini(struct rule_keys *k);

enum rule_keys_step { RULE_KEYS_MORE, RULE_KEYS_WAIT, RULE_KEYS_DONE, RULE_KEYS_UNREACHABLE, RULE_KEYS_UNREADABLE };
enum rule_keys_step rule_keys_step(struct rule_keys *k, struct buf *batch); /* RULE_PACK fills `batch`, or leaves it empty */

/* Writes a batch from byte *at on, which starts as 0. `writer` is NULL for decided keys, which lose their tags. Returns DONE, WAIT or UNREADABLE. */
enum rule_keys_step rule_keys_write(struct node *node, struct key_writer *writer, struct bytes batch, size_t *at);

#endif
