/* A node that takes the place of a Redis gets the defaults on which Redis's files rely, above all that of `save`. */
#ifndef ANNEAL_NET_MAIN_FROM_REDIS_POSIX_H
#define ANNEAL_NET_MAIN_FROM_REDIS_POSIX_H

#include "core/config.h"

/* Returns true if the options or the data in dir are from Redis, Valkey or KeyDB. It has then set and logged those defaults. Call it
 * before clients are served. `marks_dir`: dir is claimed, and gets a marker file. */
bool from_redis_adopt(struct config *config, bool marks_dir);
/* Release 0.2.0 ran beside an AOF without loading it. That AOF is outdated, so an upgrade must not load it. Call it before dir is
 * claimed. */
void from_redis_keep_ignoring(const struct config *config);

#endif
