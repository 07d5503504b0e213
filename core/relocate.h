/* Offers the allocations of a container to a function that may move them, for defragmentation (heap.h). Contents and order stay.
 *
 * Each walk goes on from *at, which starts as 0, until `left` is used up. It returns true at its end. If the container changes between two
 * calls, some items may be skipped or offered twice. */
#ifndef ANNEAL_CORE_RELOCATE_H
#define ANNEAL_CORE_RELOCATE_H

#include "core/ranked.h"
#include "core/sorted.h"
#include "core/table.h"

struct relocator {
    void *(*move)(void *arg, void *piece); /* returns the new address */
    void *arg;
    int64_t left; /* allocations still to offer in this slice; may be exceeded slightly */
};

static inline void *relocate(struct relocator *r, void *piece) {
    r->left -= piece != NULL;
    return piece ? r->move(r->arg, piece) : NULL;
}

/* Relocates an item and all that it owns, and returns its address. */
typedef void *item_relocate(struct relocator *r, void *item, void *arg);
void *relocate_plain(struct relocator *r, void *item, void *unused); /* for items that own nothing */

bool relocate_table(struct relocator *r, struct table *t, size_t *at, item_relocate *each, void *arg);
bool relocate_ranked(struct relocator *r, struct ranked *order, size_t *at, item_relocate *each, void *arg);
bool relocate_sorted(struct relocator *r, struct sorted *s, size_t *at);

#endif
