/* Patches: a delta has the changed bytes of a long string in place of its value.
 *
 *   patch := n-base count (distance bytes)+          `distance` counts from the end of the range before
 *
 * The **base** is an earlier write of the same replica to the same string. The ranges cover all that its writes after the base have
 * changed, and have the bytes as they are now. So they also fit every value between the base and the new one. README.md ("Long strings")
 * says when a patch is sent, and why each reader can apply it.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_REPLICATION_PATCHES_H
#define ANNEAL_LATTICE_REPLICATION_PATCHES_H

#include "lattice/replication/units.h"

/* The records of patches that a delta has met so far, oldest first. Starts as {0}. */
struct patch_trail {
    struct patch_step {
        uint64_t n;
        struct record_patch patch;
    } * steps;
    size_t step_count, step_cap;
    struct record_patch *ranges; /* the result of patch_trail_follow */
    size_t range_count, range_cap;
    uint64_t base;
};
void patch_trail_add(struct patch_trail *trail, const struct record *record);
/* True if the write `n`, which was added last, can be sent as a patch to a reader that has the writes up to `lo`. */
bool patch_trail_follow(struct patch_trail *trail, uint64_t n, uint64_t lo, const struct delta_series *series);
void patch_trail_write(struct patch_trail *trail, struct wire_writer *wire, const struct sibling *value);
void patch_trail_fini(struct patch_trail *trail);

/* Reads the clock and the patch of a unit. The unit has no value until patches_find_bases has given it one. False: it is malformed. */
bool patch_read(struct wire_reader *r, struct parsed *p, struct unit *u, struct dot dot);
/* Finds each patch's base before the delta is applied. False: one is missing. `is_due`: all earlier writes are applied. `bases` may be
 * NULL. */
bool patches_find_bases(struct shard *shard, struct parsed *p, enum wire_source source, struct patch_bases *bases, bool is_due);
/* Call it after the element has released the base. The unit then has a whole value. */
void patch_apply(struct parsed *p, const struct unit *u);

/* True if the write-ahead log has the value's bytes, so that it may be a base. */
bool patch_base_is_logged(const struct shard *shard, const struct sibling *value);
/* Returns the value as patchable bytes, with a reference for the caller. */
struct bytes patch_base_hold(const struct sibling *value);

#endif
