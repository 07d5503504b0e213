/* Shared by the commands of sorted sets and the geo commands, whose places are members of sorted sets. */
#ifndef ANNEAL_NET_COMMANDS_ZSET_H
#define ANNEAL_NET_COMMANDS_ZSET_H

#include "net/engine/command.h"

/* Finds the sorted set argv[arg]. Returns false after the error WRONGTYPE. */
bool zset_at(struct call *call, size_t arg, struct place *place);
struct field *zset_member(const struct place *place, struct bytes name); /* NULL: there is none */
/* How many members have lower scores. That is the rank of the first member with this score. */
uint64_t zset_below(const struct place *place, double score);

struct zadd_options {
    bool nx, xx, gt, lt, ch, incr;
};
/* Adds members to the sorted set argv[1], and replies as ZADD does. From argv[first] on, each member takes `words` arguments, of which the
 * last one is its name. There is a score for each. */
void zset_add(struct call *call, const struct zadd_options *o, size_t first, size_t words, const double *scores);

#endif
