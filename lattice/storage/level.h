/* Format levels. A cluster has one level, and its nodes write and send only what that level allows. So nodes of two releases can run
 * side by side until ANNEAL UPGRADE raises the level. A node reads all levels that it knows, whatever its own is. */
#ifndef ANNEAL_LATTICE_LEVEL_H
#define ANNEAL_LATTICE_LEVEL_H

enum {
    LEVEL_FIRST = 1,
    LEVEL_LIFETIMES = 2, /* writes say under which expiry they were made */
    LEVEL_FAR_LINKS = 3, /* between regions, messages have traffic classes, and deltas may have ghosts */
    LEVEL_HIGHEST = LEVEL_FAR_LINKS,
};

struct shard;
/* Any thread may call these, without the shard's lock. A new shard has LEVEL_FIRST. shard_reset keeps the level. */
unsigned shard_level(const struct shard *shard);
void shard_set_level(struct shard *shard, unsigned level);

#endif
