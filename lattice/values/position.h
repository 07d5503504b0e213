/* Positions of the items of a list.
 *
 * Each item has a position, which is the name of its element. It never changes, and items are sorted by it, byte by byte. So nodes agree
 * on the order of items that were pushed concurrently. Between two positions there is always room for another one.
 *
 *   position := step+
 *   step     := place | writer (5 bytes) | number           place and number take 1 to 9 bytes each
 *
 * A **run** is what one node pushes at one place: its steps begin alike, and only the number grows. Example: the list is [x], and two
 * nodes push three items each, before they hear of each other. x has the place 0, so both runs have the place 1. All nodes then read
 * [x a1 a2 a3 b1 b2 b3] or [x b1 b2 b3 a1 a2 a3], as the writers are sorted.
 *
 *   RPUSH    The last item is of the same writer: its run goes on. Else a new run begins, one place higher.
 *   LPUSH    The same with negative numbers, and one place lower.
 *   LINSERT  If there is no number and no place between the neighbours, a step is added to the position of the left one.
 *
 * So positions in a queue stay short, however many items go through it: 8 to 10 bytes at first, and 17 after 2^40 pushes by nodes that take
 * turns. Many LINSERTs beside one item add 9 bytes once. Positions grow further only if each item is inserted between the two that were
 * inserted last, from both sides in turns: by some 10 bytes for two items.
 *
 * Items that two nodes LINSERT at one place at the same time stay apart, too, if each item comes behind the one before it. In the other direction,
 * the items of one node may end up on both sides of the other's.
 *
 * Runs are those of LogootSplit (Andre et al. 2013). */
#ifndef ANNEAL_LATTICE_POSITION_H
#define ANNEAL_LATTICE_POSITION_H

#include "core/bytes.h"
#include "lattice/values/dot.h"

struct position_writer {
    uint64_t id;     /* see position_writer_id */
    uint64_t number; /* must be greater in each call; below 2^48 */
};

/* Returns 40 bits that are different for each replica. (Two replicas of a cluster with 200 nodes share them with a chance of 1 in 50
 * million, and even then two items only collide if they also have equal places and numbers.) */
uint64_t position_writer_id(struct replica_id replica);

/* Replaces the content of `out` by a position between two neighbours. `left` or `right` is empty at an end of the list. They may come from
 * other nodes: if they are malformed, so that nothing fits between them, the result is behind `left`. */
void position_between(struct bytes left, struct bytes right, struct position_writer writer, struct buf *out);

/* One writer's pushes mostly get positions that differ only in their last number: the write's counter, negative at the front. */
#define POSITION_PREFIX_BYTES 6u
#define POSITION_PUSHED_BYTES_MAX 16u
struct bytes position_with_prefix(const uint8_t *prefix, int64_t number, uint8_t out[POSITION_PUSHED_BYTES_MAX]);
int64_t position_after_prefix(struct bytes position, const uint8_t *prefix); /* the reverse; 0 if no number gives this position */

#endif
