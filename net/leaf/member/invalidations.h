/* Sends one leaf the invalidations from the index of copies, in urgent frames. Any thread. */
#ifndef ANNEAL_NET_LEAF_MEMBER_INVALIDATIONS_H
#define ANNEAL_NET_LEAF_MEMBER_INVALIDATIONS_H

#include "lattice/invalidation/note.h"
#include "net/leaf/member/leaves.h"
#include "net/routing/invalidation/copy_index.h"

struct invalidations {
    struct copy_holder holder; /* must be first: it is cast to this struct */
    struct leaf *leaf;
    atomic_bool has_tags; /* until then, the leaf needs no purges */
};

void invalidations_init(struct invalidations *v, struct leaf *leaf);
void invalidations_fini(struct invalidations *v);
void invalidations_note_tag(struct invalidations *v, struct tag tag, bool is_stale); /* before the leaf gets a value with this tag */
void invalidations_tell_ages(struct invalidations *v);                               /* before each heartbeat */

#endif
