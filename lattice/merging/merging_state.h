/* Shared by the sources of merging.h. */
#ifndef ANNEAL_LATTICE_MERGING_MERGING_STATE_H
#define ANNEAL_LATTICE_MERGING_MERGING_STATE_H

#include "lattice/cache/state.h"
#include "lattice/merging/merging.h"
#include "lattice/replication/answer.h"
#include "lattice/storage/ranges.h"

struct merge {
    struct unmerged unmerged; /* must be first, since the shard points to it */
    struct shard *shard;
    struct merge_listener listener;
    struct vclock before; /* for the listener; empty: unknown */
    struct answer answer;
    uint64_t pieces;
    bool is_large, is_under_way;
    /* Only for a large answer: */
    struct shard_summary asked;
    struct buf texts;       /* the parts of the message that `answer` points into */
    struct context context; /* the shard's context before the merge; swapped in while keys are merged */
    int64_t now_ms;
    uint64_t keys, slices; /* the estimated keys to merge; the slices so far */
    struct buf logged;     /* the records of the keys that are being merged */
    struct buf uses;
    struct large_merge *large;
    bool has_wanted; /* a client waits for the large key `wanted` */
    uint64_t wanted;
};

/* aside.c: an empty shard like this one, which only its creator sees. Needs no lock. */
struct shard *shard_new_staging(const struct shard *shard);

/* merging_read.c */
struct answer merge_part(const struct merge *m, uint64_t key_hash); /* the caller frees `sent`, `entries` and `names` */
void merge_list_named(const struct merge *m, struct hash_range range, struct buf *hashes); /* lists the keys that records and ghosts name */
static inline bool part_names_key(const struct answer *part) { return part->record_count && part->records->field_hash == KIND_KEY; }
bool part_names_element(const struct answer *part, uint64_t field_hash);

/* merging_large.c: answer_key_comes and answer_merge_key in slices. */
struct large_merge *large_merge_new(struct shard *shard, struct answer part);
bool large_merge_slice(struct large_merge *l);         /* true after the last slice */
struct answer large_merge_free(struct large_merge *l); /* returns the part */

#endif
