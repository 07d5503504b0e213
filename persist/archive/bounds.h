/* Which segments of each stream a listing wants. The store may keep a long history (object-store-keep), and a listing jumps over it.
 *
 *   stream a   0 ........... first ====== last ...........
 *   stream b   0 ................................ first ==           a listing asks for = and skips the dots */
#ifndef ANNEAL_PERSIST_ARCHIVE_BOUNDS_H
#define ANNEAL_PERSIST_ARCHIVE_BOUNDS_H

#include "persist/archive/layout.h"

struct bound {
    struct replica_id writer;
    uint64_t first, last; /* last 0: the stream has no upper bound */
};

/* {0} wants all. */
struct bounds {
    struct bound *at; /* sorted by writer */
    size_t count;
    uint64_t others_last; /* `last` of the streams that are not in `at` */
    bool skips_others;
};

struct bound *bounds_add(struct bounds *b, struct replica_id writer); /* or finds it. Valid until the next call */
struct bound bounds_of(const struct bounds *b, struct replica_id writer);
void bounds_copy(struct bounds *to, const struct bounds *from);
void bounds_fini(struct bounds *b);
void bounds_set_floors(struct bounds *b, const struct manifest *m); /* `first` of each stream; 0 if the manifest has no floor for it */
void bounds_set_ceilings(struct bounds *b, const struct manifest *m, uint64_t slack); /* `last` is so far beyond each of its marks */

/* The key after which a listing of this stream begins. The segment before `first` is listed too, since it may be the stream's newest. */
void bounds_start(const struct bounds *b, struct replica_id writer, char after[LAYOUT_KEY_BYTES]);

enum bounds_place { BOUNDS_WITHIN, BOUNDS_BELOW, BOUNDS_BEYOND };
enum bounds_place bounds_place_of(const struct bounds *b, struct replica_id writer, uint64_t number);
/* The key after which a listing goes on that has got beyond the bounds of this stream. False: no later stream is wanted. */
bool bounds_next(const struct bounds *b, struct replica_id writer, char after[LAYOUT_KEY_BYTES]);

#endif
