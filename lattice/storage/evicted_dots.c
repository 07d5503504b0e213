#include "lattice/storage/evicted_dots.h"

#include "lattice/storage/ghosts.h"

bool evicted_dots_exceed(const struct shard *shard, uint64_t key_hash, const struct vclock *vector) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (database_is_hidden(ghost.database) || dot_counter(ghost.dot) > vclock_get(vector, dot_replica(ghost.dot))) return true;
    return false;
}

uint64_t evicted_untimed_sum(const struct shard *shard, uint64_t key_hash) {
    uint64_t sum = 0;
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (ghost_is_value(&ghost) && !ghost.timed && !ghost.learned) sum += ghost.dot.v;
    return sum;
}
