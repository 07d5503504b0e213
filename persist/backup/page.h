/* The requests and replies of ANNEAL BACKUP. Each is one bulk string, with the fields of its struct packed in order (core/pack.h).
 *
 *   ANNEAL BACKUP @outline           the places that have keys
 *   ANNEAL BACKUP @code              the entries of all libraries and scripts
 *   ANNEAL BACKUP place question     with a `round`: the keys to read again (gossip/services/touched.h)
 *   ANNEAL BACKUP place question     a page of one shard. The place is a group, @merged in a cluster without groups, or @decided */
#ifndef ANNEAL_PERSIST_BACKUP_PAGE_H
#define ANNEAL_PERSIST_BACKUP_PAGE_H

#include "persist/backup/entry.h"

#define BACKUP_OUTLINE "@outline"
#define BACKUP_CODE "@code"
#define BACKUP_MERGED "@merged"
#define BACKUP_DECIDED "@decided"
#define BACKUP_NO_PLACE "NOPLACE" /* the code of the error for a place that has no keys any more */
#define BACKUP_VERSION 1U

struct backup_outline {
    uint64_t version, now_ms, shards, databases;
    uint64_t rule;                /* changes with the rule of decided keys; 0: there are none */
    uint64_t order;               /* changes with SWAPDB */
    struct bytes cluster, places; /* places: their names, each packed, without @decided */
};

struct backup_question {
    uint64_t shard, cursor; /* 0 begins a shard */
    uint64_t window;        /* copied from the place's last page */
    uint64_t process;       /* copied from the place's last page. Any other process first catches up with its peers */
    uint64_t is_partial;    /* 1: continue even if the node cannot catch up */
    uint64_t backup, round, pause_ms;
    struct bytes ranges; /* a set of key ranges, from this shard on; empty: all keys and revocations */
};

struct backup_touched {
    uint64_t members, is_behind;
    struct bytes ranges;
};

struct backup_page {
    uint64_t cursor; /* 0: the shard has ended */
    uint64_t window; /* how many evicted values to fetch for the next page */
    uint64_t process, order;
    uint64_t is_behind;               /* 1: the node could not catch up */
    uint64_t lost_before, lost_after; /* evicted_keys_lost, unless all nodes may evict keys anyway */
    struct bytes slots;               /* a bit for each slot whose keys of this shard the place has */
    struct bytes entries;
};

/* The unpacked structs point into the bytes. False: the bytes are malformed. */
void backup_outline_pack(const struct backup_outline *o, struct buf *out);
bool backup_outline_unpack(struct bytes packed, struct backup_outline *out) MUST_CHECK;
void backup_question_pack(const struct backup_question *q, struct buf *out);
bool backup_question_unpack(struct bytes packed, struct backup_question *out) MUST_CHECK;
void backup_touched_pack(const struct backup_touched *t, struct buf *out);
bool backup_touched_unpack(struct bytes packed, struct backup_touched *out) MUST_CHECK;
void backup_page_pack(const struct backup_page *p, struct buf *out); /* the caller appends the entries */
bool backup_page_unpack(struct bytes packed, struct backup_page *out) MUST_CHECK;

#endif
