/* An answer after parsing, and the steps of its merge (answer_read.c), for lattice/merging/merging.h.
 *
 * Threads: hold the shard's lock, unless a comment says otherwise. */
#ifndef ANNEAL_LATTICE_REPLICATION_ANSWER_H
#define ANNEAL_LATTICE_REPLICATION_ANSWER_H

#include "lattice/replication/units.h"

struct answer {
    uint64_t scope, clock;
    enum record_cause cause; /* the cause of evictions that come without records */
    struct context context;
    struct bytes mask;
    struct wire_reader floors; /* `at` is NULL if the answer has no floors */
    struct vclock compacted;   /* the replicas of which the sender has compact floors */
    struct record *records;
    size_t record_count, record_cap;
    void *names; /* names of elements that the records name by hashes */
    struct parsed parsed;
    struct shard *gathered; /* the content of the earlier pieces, and then of this one; NULL: there were none */
    struct dot *sent;       /* the dots of all siblings in the answer, sorted */
    struct entry {
        uint64_t key_hash, field_hash, n;
        uint32_t replica;
    } * entries; /* the increments in the answer, sorted */
    size_t sent_count, sent_cap, entry_count, entry_cap;
    const struct shard_summary *asked;
    bool is_joined; /* the shard already has exactly the answer's units */
    /* Only in the part of an answer that is about one key: */
    uint64_t key_hash;
    size_t base_count; /* records with CAUSE_BASE, which follow the others */
    bool has_evicted;  /* before the merge, the shard knew of evictions that a member may lack */
};

/* Reads only the shard's configuration and its own counter. False: the answer is malformed. */
bool parse_answer(const struct shard *shard, struct wire_reader *r, struct answer *a);
void answer_fini(struct answer *a);
/* Begins the merge, or fails as shard_read_answer does. `gathered` must have the units of the last piece, too. */
enum status answer_admit(struct shard *shard, const struct wire_reader *reader, struct answer *a, int64_t now_ms) MUST_CHECK;
void answer_ends(struct shard *shard, int64_t now_ms); /* after the last key of an admitted answer */
void answer_merge_all(struct shard *shard, struct answer *a, int64_t now_ms);

/* Replaces answer_merge_all, for one key at a time. The shard must have its context from before the merge. */
void answer_key_comes(struct shard *shard, const struct answer *part);
void gathered_comes(struct shard *gathered, struct handle *handle, void *to);
void answer_merge_key(struct shard *shard, struct answer *part); /* takes the key out of `gathered` */
void answer_keys_end(struct shard *shard, const struct answer *a);
void log_answer(struct shard *shard, const struct answer *a);

/* The functions below replace answer_merge_key, for one element at a time. Neither side may have ghosts of the key. */
/* Sets *out to what the sender has removed of the shard's element. It is valid until the next call. False: nothing. */
bool answer_removes(struct answer *part, const struct handle *here, bool is_named, struct removal *out);
void add_gathered(struct shard *gathered, struct handle *handle, void *to);
void gathered_forget(struct shard *gathered, const struct unit *u);

#endif
