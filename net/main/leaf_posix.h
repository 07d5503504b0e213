/* The options and the node of a leaf (net/leaf), which has no peers and no files. */
#ifndef ANNEAL_NET_MAIN_LEAF_POSIX_H
#define ANNEAL_NET_MAIN_LEAF_POSIX_H

#include "net/main/start_posix.h"

/* False: a->error says why. */
bool leaf_check(struct app *a); /* the first step of leaf_start_node, which only reads */
bool leaf_start_node(struct app *a);
bool leaf_is_not_meant(struct app *a); /* for a node without `upstream` */
/* For CONFIG SET. Returns false if pairs[*failed] does not fit this node's role as leaf or member. */
bool leaf_allows(const struct app *a, const struct config_pair *pairs, size_t count, size_t *failed, struct buf *error);

#endif
