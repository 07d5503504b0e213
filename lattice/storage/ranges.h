/* Helpers for scanning a large shard in slices, by ascending ranges of key hashes. Hold the shard's lock for every call. */
#ifndef ANNEAL_LATTICE_STORAGE_RANGES_H
#define ANNEAL_LATTICE_STORAGE_RANGES_H

#include "lattice/storage/state.h"

struct hash_range {
    uint64_t first, last;
};
/* The range from `first` on that holds about `some` keys, out of `keys` in all. */
struct hash_range range_from(uint64_t first, uint64_t some, uint64_t keys);
/* Appends the hashes of the keys in the range, evicted ones too. They may repeat. */
void range_list_keys(const struct shard *shard, struct hash_range range, struct buf *hashes);
void hashes_sort(struct buf *hashes); /* also drops duplicates */

/* Sets the place from which key_each_from visits this element first. */
void walk_stop_at(const struct handle *handle, struct element_name *from, struct buf *name);

#define ELEMENT_WORK_BYTES 1024U /* copying or hashing this many bytes takes about as long as the rest of an element's work */
static inline uint64_t element_extra_work(const struct element *e) { return e->sibling_count ? e->siblings->len / ELEMENT_WORK_BYTES : 0; }

/* Items that are added in the order of their hashes pile up in a table that is too small (core/table.h). These make room for the keys of
 * `from` that the shard lacks, or for the elements of one key. */
void shard_expect_all_of(struct shard *shard, const struct shard *from);
void key_expect_all_of(struct shard *shard, const struct shard *from, uint64_t key_hash);

#endif
