/* Completes the image of a shard that spills, so that it can be read without the files.
 *
 * The image is written without the ghosts of spilled values (shard_summary.omits_spilled). The values follow when the shard is free again.
 * They are those of the moment of the image, so no file may be removed in between. */
#ifndef ANNEAL_LATTICE_SSD_SPILL_IMAGE_H
#define ANNEAL_LATTICE_SSD_SPILL_IMAGE_H

#include "lattice/ssd/spill.h"

/* Starts as {0}. */
struct spilled_rest {
    struct buf keys; /* struct spilled_key, in the order of their places */
    struct buf ghosts;
    size_t done; /* keys added so far */
};

/* Call it in the critical section that ended the image. */
void spilled_rest_begin(struct spilled_rest *rest, const struct shard *shard);
void spilled_rest_sort(struct spilled_rest *rest); /* call it after spilled_rest_begin; needs no lock */
/* Peeks `by` keys past the next one. NULL: there are fewer. */
const struct spilled_key *spilled_rest_ahead(const struct spilled_rest *rest, size_t by);
/* Adds the next key to the image, with the shard locked. False: its record is NULL or lacks values, so the image gets their ghosts. */
bool spilled_rest_add(struct spilled_rest *rest, const struct shard *shard, const struct spill_record *record, struct wire_writer *image);
void spilled_rest_fini(struct spilled_rest *rest);

#endif
