/* Moves values to the SSD. A full shard **spills** a cold key: it gives the key's bytes to a port, as one **record**, and keeps ghosts
 * (ghosts.h) and the record's **place**.
 *
 * In a shard that spills, each ghost that is not `learned` is in its key's record. The others are **lacked**: only another node, or the
 * object store, can have them. A value comes back only in place of the ghost of the same write. So an outdated record does no harm, and a
 * delete writes nothing.
 *
 * A key that was read back is **resident**, and keeps its record while a write in the record is live. If unchanged, it spills again without
 * a write. The record is also needed because the last checkpoint may have only the key's ghosts.
 *
 * Threads: hold the shard's lock for every call. The port is called with that lock, so only read_now may wait for a disk. */
#ifndef ANNEAL_LATTICE_SSD_SPILL_H
#define ANNEAL_LATTICE_SSD_SPILL_H

#include "lattice/cache/features.h"

#define SPILL_PLACE_BITS 52U
#define SPILL_ENTRY_BYTES 19U /* memory for each record, including free slots */

struct spill_record {
    uint32_t shard;
    uint64_t key_hash;
    uint64_t sum;         /* the sum of the hashes of the key's ghosts */
    struct bytes message; /* the output of shard_write_key */
};

struct spilled_key {
    uint64_t key_hash, place;
};

struct spill_port {
    bool (*put)(void *self, const struct spill_record *record, uint64_t *place); /* false: there is no room now */
    void (*release)(void *self, uint64_t place);                                 /* the record is no longer needed */
    /* Requests an asynchronous read that ends in shard_unspill. False: the queue is full, and no client needs the key. */
    bool (*want)(void *self, uint32_t shard, struct spilled_key key, bool is_for_client);
    void (*read_now)(void *self, uint32_t shard, uint64_t key_hash); /* a blocking `want` */
    void *self;
    uint64_t key_bytes_max; /* larger keys stay in memory */
};

/* Call it before the shard has keys. The port must outlive the shard. */
void shard_spill_to(struct shard *shard, const struct spill_port *port);
bool shard_is_spilled(const struct shard *shard, uint64_t key_hash); /* some value of the key is in its record, and not in memory */
bool shard_lacks_key(const struct shard *shard, uint64_t key_hash);  /* some value of the key is neither here nor in its record */
uint64_t shard_lacked_count(const struct shard *shard);              /* values that are missing */
/* Like shard_evicted_keys, for missing values. */
size_t shard_lacked_keys(const struct shard *shard, uint64_t from, uint64_t *out, size_t most);
bool shard_spilled_key(const struct shard *shard, uint64_t key_hash, struct spilled_key *out); /* false: the key is not spilled */

/* The approximate memory of all entries, and of the ghosts that they stand for. */
uint64_t spill_index_bytes(const struct mem_total *total);

/* ----------------------------------------------------------------- reading back */

/* Asks the port for a key, unless that has been done. False: the key is not spilled. */
bool shard_want(struct shard *shard, uint64_t key_hash, bool is_for_client);
bool shard_wants(const struct shard *shard, uint64_t key_hash); /* the port has been asked, and has not answered yet */
/* Restores the key's values. `record` is NULL if it could not be read: the values then count as missing. MOVED: the record has moved, and
 * was requested again. */
enum unspill { UNSPILL_DONE, UNSPILL_NEEDLESS, UNSPILL_MOVED, UNSPILL_LOST };
enum unspill shard_unspill(struct shard *shard, struct spilled_key key, const struct spill_record *record);
void shard_end_purged(struct shard *shard, uint64_t key_hash, int64_t now_ms); /* deletes a key that has come back, if it is purged */
/* The next spilled key of the database that exists, from this hash on. False: there is none. */
bool shard_spilled_next(const struct shard *shard, unsigned database, uint64_t from, struct spilled_key *out);
uint64_t shard_spilled_count(const struct shard *shard, unsigned database); /* spilled keys with nothing live in memory */

/* ------------------------------------------------------------ keeping the files */

/* Appends a struct spilled_key for each record whose place is chosen. A NULL `chooses` selects all. */
void shard_list_records(const struct shard *shard, bool (*chooses)(void *arg, uint64_t place), void *arg, struct buf *out);
/* True if the record at this place is still needed. If not, it is released. */
bool shard_needs_record(struct shard *shard, const struct spill_record *record, uint64_t place);
/* Points the key to a copy of its record, and releases the old one. False: it was released meanwhile. */
bool shard_move_record(struct shard *shard, struct spilled_key key, uint64_t to);
/* Releases a record that cannot be relied on. Read it back first. */
void shard_drop_record(struct shard *shard, struct spilled_key key);
/* Frees space on a full SSD: deletes the key, or drops its values if `how` allows that and another node has them. A key that was read
 * since the last call stays. Returns true if the record is released. If `record` is NULL and is needed, the call waits for the disk. */
bool shard_cull_record(struct shard *shard, struct spilled_key key, const struct spill_record *record, const struct eviction *how,
                       int64_t now_ms);
/* True if the event `evicted` needs the key's name from the record. */
bool shard_cull_needs_record(const struct shard *shard, const struct eviction *how);

/* The `sum` by which a later process can claim the key's record without its message. 0: it must read the record. */
uint64_t shard_spilled_sum(const struct shard *shard, uint64_t key_hash);
/* Offers a record of an earlier process. KEPT: it is the key's record now. READ: it has filled ghosts, but the key has another record. */
enum claim_news { CLAIM_NEEDLESS, CLAIM_KEPT, CLAIM_READ };
enum claim_news shard_claim_record(struct shard *shard, const struct spill_record *record, uint64_t place);

#endif
