/* Which keys an import has written: a hash of 8 bytes for each. After a second snapshot, those that it lacks are deleted, since the source
 * has deleted them meanwhile. Keys that only clients have written stay. Sans-I/O. */
#ifndef ANNEAL_NET_IMPORT_IMPORTED_H
#define ANNEAL_NET_IMPORT_IMPORTED_H

#include "net/import/writer.h"

/* Starts as {0}. */
struct imported {
    struct buf hashes; /* of uint64_t, with repeats */
    size_t earlier;    /* so many are from before the present snapshot */
    size_t tidied;     /* so many were left by the last tidying */
    size_t searched;   /* so many were there at the last imported_has */
};

void imported_add(struct imported *keys, const struct node *node, unsigned database, struct bytes key);
bool imported_has(struct imported *keys, const struct node *node, unsigned database, struct bytes key); /* not during a snapshot */
void imported_begin_snapshot(struct imported *keys);
/* These two may select any database. Not in a transaction. The first returns false if a command was refused: see the writer's reply. */
bool imported_end_snapshot(struct imported *keys, struct writer *w);
void imported_tidy(struct imported *keys, struct writer *w); /* drops repeats, and keys that are gone */
bool imported_is_untidy(const struct imported *keys);
void imported_fini(struct imported *keys);

#endif
