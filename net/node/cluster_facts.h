/* Represents scripts, libraries, users and the order of databases as **facts**, which groups can merge.
 *
 * Groups share no causal context, so a fact has a clock. Of two facts with one name the greater wins: by the clock, then a deletion, then
 * by the hash of the text. A **floor** is a fact that deletes all facts of its family whose clock is not later. So SCRIPT FLUSH leaves one
 * fact, however many scripts there were. Both rules take a maximum, so the join is idempotent, commutative and associative.
 *
 *   name                    text            its floor
 *   's' SHA1                a script        'S'
 *   'l' name                a library       'L'
 *   'u' part id:8 name      a version       'U' part id:4 name
 *   'o'                     the order       none
 *
 * The id of a user's version (net/users/versions.h) begins with its writer, which has replaced all its own earlier versions. So a floor
 * deletes only versions that are replaced, and those that two groups wrote at the same time both stay.
 *
 * The texts stay where all nodes read them: in node->code, and in DATABASE_ORDER. Each gets a **stamp**, in the same locked step:
 *
 *   field := 'c' name       value := clock:8 is_there:1 hash:8       the field 'c' alone is the mark: all members write stamps
 *
 * The stamps are fields of node->code, except that the order's stamp has its own hash in the order's shard. A text without a stamp has the
 * clock 1. Inside a group, concurrent writes leave siblings. The fact is the greatest of them, but readers see the latest, so a fact is
 * **settled** by writing it again.
 *
 * Threads: each function needs the lock of the shard that it names. `news` gets the facts to send to other groups. */
#ifndef ANNEAL_NET_NODE_CLUSTER_FACTS_H
#define ANNEAL_NET_NODE_CLUSTER_FACTS_H

#include "core/pack.h"
#include "net/node/node.h"

#define FACT_ORDER "o"

/*   fact := text(name) clock is_there text(text)        see core/pack.h */
struct fact {
    struct bytes name, text;
    uint64_t clock; /* 0: there is no such fact */
    bool is_there;  /* false for deletions and floors */
};
void fact_pack(struct buf *out, const struct fact *fact);
struct fact fact_unpack(struct unpacker *u);

/* Commands call these after writing, with node->code.shard locked. Without groups they do nothing. */
void cluster_facts_note_field(struct node *node, struct bytes field, int64_t now_ms, struct buf *news); /* after a write or a removal */
void cluster_facts_note_flush(struct node *node, uint8_t letter, int64_t now_ms, struct buf *news);     /* after removing a whole family */
uint64_t cluster_facts_version_id(struct node *node, uint64_t random, int64_t now_ms);                  /* for a user's next version */
void cluster_facts_note_order(struct node *node, int64_t now_ms, struct buf *news); /* needs node->databases.shard instead */
uint64_t cluster_facts_order_clock(struct node *node, int64_t now_ms); /* needs node->databases.shard; 0: there was no SWAPDB */

/* Call these around FLUSHALL of any shard, and pass the result of the first to the second. */
uint64_t cluster_facts_flush_begins(struct node *node, uint32_t shard, int64_t now_ms);
void cluster_facts_flush_ends(struct node *node, uint64_t order_clock, int64_t now_ms);

/* A **fact set** gives access to the facts of one shard. */
enum fact_set_kind { FACT_SET_CODE, FACT_SET_ORDER, FACT_SETS };
struct fact_set {
    struct node *node;
    enum fact_set_kind kind;
    struct shard *shard;
    struct key_ref stamps;
    int64_t now_ms;
    struct buf field, floor; /* scratch for names */
    bool is_unsettled;       /* a floor has risen */
};
uint32_t fact_set_shard(const struct node *node, enum fact_set_kind kind);
struct fact_set fact_set_open(struct node *node, enum fact_set_kind kind, int64_t now_ms);
void fact_set_close(struct fact_set *b);
bool fact_set_is_marked(struct fact_set *b);
void fact_set_mark(struct fact_set *b);
/* Returns true if the fact was new. Ignores a fact of another set. */
bool fact_set_join(struct fact_set *b, const struct fact *fact);
/* Visits all facts, and settles them. `hash` is that of the text. `visit` may be NULL, and must not change the shard. */
void fact_set_read(struct fact_set *b, void (*visit)(void *arg, const struct fact *fact, uint64_t hash), void *arg);
/* Returns a hash that is equal for all facts of one user, so that they travel together. */
uint64_t fact_place(const struct fact *fact);

#endif
