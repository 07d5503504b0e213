/* The data of an entry of the Raft log that holds a piece of a proposal.
 *
 *   piece := flags bytes | flags length compressed-bytes          the second form needs format level 3 */
#ifndef ANNEAL_PERSIST_DECIDED_PIECE_H
#define ANNEAL_PERSIST_DECIDED_PIECE_H

#include "core/bytes.h"

enum { PIECE_COMPRESSED = 4 }; /* a flag beside PROPOSAL_FIRST and PROPOSAL_LAST */

void piece_compress(struct buf *piece); /* leaves the piece as it is if compression saves nothing */
/* Returns the proposal's bytes, which may be in *scratch. A malformed piece has none, so its image is too short to apply. */
struct bytes piece_content(struct bytes piece, struct buf *scratch);
size_t piece_plain_bytes(struct bytes piece); /* the length before piece_compress */

#endif
