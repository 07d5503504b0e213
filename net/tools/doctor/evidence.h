/* Records risky client behaviour by key pattern. The size is fixed: a kind that is full takes no new patterns.
 *
 * Threads: any. */
#ifndef ANNEAL_NET_TOOLS_DOCTOR_EVIDENCE_H
#define ANNEAL_NET_TOOLS_DOCTOR_EVIDENCE_H

#include "net/tools/doctor/doctor.h"
#include "net/tools/doctor/patterns.h"
#include "net/tools/doctor/signs.h"

#define CLUES_OF_A_KIND 12U
#define CLUES_MAX 48U

struct clue {
    enum finding_kind kind;
    enum cross_slot_remedy remedy;
    unsigned database; /* the number that clients SELECT */
    struct key_pattern pattern;
    bool needs_database; /* no pattern covers these keys and those that are used with them */
    int64_t seen_us;
    uint64_t count; /* sampled writes to revoked keys, or samples with conflicts */
    size_t key_len;
    uint8_t key[128]; /* both ends of the last key, to tell whether a rule covers it. It is never shown */
};
static inline struct bytes clue_key(const struct clue *c) { return bytes_of(c->key, c->key_len); }
void clue_keep_key(struct clue *c, struct bytes key);

struct clues {
    size_t count;
    struct clue at[CLUES_MAX];
};
#define CLUES_EACH(c, clues) for (const struct clue *(c) = (clues)->at; (c) < (clues)->at + (clues)->count; (c)++)

struct evidence {
    pthread_mutex_t lock;
    struct clues clues;
    struct clue leases[SIGN_BUCKETS]; /* have only the last leased keys */
    atomic_bool was_cleared;          /* tells the next examination to drop its own samples */
};
struct evidence *host_evidence(const struct host *h);

struct key_list {
    size_t count;
    struct bytes at[32];
};

/* One request cannot mix decided and merged keys. So the pattern is widened until it fits the request's other keys, if they are given. */
void evidence_add(struct evidence *e, struct clue clue, struct bytes key, const struct key_list *others);
void evidence_lease(struct evidence *e, struct bytes key);
bool evidence_has_lease(struct evidence *e, const struct key_pattern *p);
/* Drops the clues for which is_over returns true, and copies the others. */
void evidence_sift(struct evidence *e, bool (*is_over)(const struct clue *c, const void *arg), const void *arg, struct clues *out);
void evidence_clear(struct evidence *e);

#endif
