/* A parsed delta, for the files that read one. */
#ifndef ANNEAL_LATTICE_REPLICATION_DELTA_H
#define ANNEAL_LATTICE_REPLICATION_DELTA_H

#include "lattice/replication/units.h"

struct delta {
    uint32_t origin;
    uint64_t lo, hi, clock;
    uint64_t last_value, last_ghost; /* the greatest counters among the units so far */
    bool is_prefetched;              /* the keys of the first LOOK_AHEAD units */
    struct parsed parsed;
};

/* False: the delta is malformed. `past` is the number with which the unit begins. */
bool delta_read_head(struct wire_reader *r, struct delta *d);
bool delta_read_unit(const struct shard *shard, struct wire_reader *r, struct delta *d, uint64_t past);

bool delta_parse(const struct shard *shard, struct wire_reader *r, struct delta *d); /* call parsed_fini also after a failure */
/* shard_offer_delta for a delta that was parsed without the lock, with `is_only_copied`. */
enum status shard_offer_parsed(struct shard *shard, const struct wire_reader *reader, struct delta *d, int64_t now_ms) MUST_CHECK;

/* For a unit with FLAG_EVICTED, whose name was read. */
bool lean_read_ghost(struct wire_reader *r, struct delta *d, struct unit *u);
void lean_add_ghost(struct shard *shard, const struct parsed *p, const struct unit *u);
/* Call it before any unit is applied: an APPEND to a key with tags first clears the key. */
void lean_tell_prefixes(struct shard *shard, const struct parsed *p);
/* For an answer to a pull. Its ghosts do not say whether a patch has made them, so each replaced string may be a prefix. */
void lean_guess_prefixes(struct shard *shard, const struct parsed *p);

/* For units with FLAG_HASHED. lean_patch_ghost turns a patch into the ghost of its result. False: its base is not a ghost. */
void lean_write_hash(const struct shard *shard, struct wire_writer *w, const struct handle *handle, const struct sibling *value);
bool lean_patch_ghost(const struct shard *shard, struct parsed *p, struct unit *u);

#endif
