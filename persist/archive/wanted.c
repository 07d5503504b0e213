/* Tracks writes whose values the store lacks until some node makes a checkpoint.
 *
 * A full node cannot keep its writes for an unreachable store. It evicts their values, which a larger node has. So the image that it stores
 * afterwards has ghosts, and the segment's head names it with an empty vector. Each node that reads such a head **wants** the writer's
 * writes to that shard in a checkpoint. A node that has the values makes that checkpoint (compact.c), and all stop wanting when they read
 * its manifest.
 *
 * Nodes read heads when they start, and those of dead processes. A living writer says in its digests that it is not durable, and then its
 * peers read its heads too (tail.c). */
#include "lattice/eviction/lacked.h"
#include "lattice/access/loans.h"
#include "persist/archive/state.h"

#define AGAIN_US INT64_C(5000000) /* the retry delay after a checkpoint that still lacked values */
#define AGAIN_DOUBLINGS 4U

static bool is_covered(const struct wanted *w, uint32_t shard, uint32_t writer, uint64_t counter) {
    return counter <= (w->covered ? vclock_get(&w->covered[shard], writer) : 0);
}

static void recount(struct archive *a) {
    struct wanted *w = &a->wanted;
    uint32_t shards = 0;
    bool has_own = false;
    for (uint32_t s = 0; w->writes && s < a->config.shard_count; s++) {
        shards += w->writes[s].count > 0;
        has_own |= vclock_get(&w->writes[s], a->self_index) > 0;
    }
    atomic_store(&w->shards, shards);
    if (!shards) w->attempts = 0, w->again_us = 0;
    if (has_own == (atomic_load(&w->own_us) != 0)) return;
    int64_t since_us = atomic_load(&a->out_us) ? atomic_load(&a->out_us) : a->now.mono_us;
    atomic_store(&w->own_us, has_own ? since_us | 1 : 0);
    archive_log(a, has_own ? "values have left this node's memory before they were stored: a node that has them will make a checkpoint"
                           : "the store has all values of this node again");
}

void wanted_add(struct archive *a, uint32_t shard, uint32_t writer, uint64_t counter) {
    struct wanted *w = &a->wanted;
    if (is_covered(w, shard, writer, counter)) return;
    if (!w->writes) w->writes = mem_zero(a->config.shard_count, sizeof *w->writes);
    if (counter <= vclock_get(&w->writes[shard], writer)) return;
    vclock_raise(&w->writes[shard], writer, counter);
    recount(a);
}

void wanted_saw_head(struct archive *a, const struct segment_head *head) {
    uint32_t writer;
    if (replicas_intern(a->config.replicas, head->writer, &writer) != STATUS_OK) return;
    for (uint32_t i = 0; i < head->image_count; i++)
        if (!head->images[i].applied.count) wanted_add(a, head->images[i].shard, writer, head->upto[head->images[i].shard]);
}

void wanted_saw_manifest(struct archive *a, const struct manifest *m) {
    struct wanted *w = &a->wanted;
    struct vclock *before = w->covered;
    w->covered = compact_coverage(a, m);
    for (uint32_t s = 0; before && s < a->config.shard_count; s++) vclock_join(&w->covered[s], &before[s]);
    archive_free_vectors(a, before);
    for (uint32_t s = 0; w->writes && s < a->config.shard_count; s++) {
        struct vclock left = {0};
        VCLOCK_EACH(e, &w->writes[s]) {
            if (!is_covered(w, s, e->replica, e->counter)) vclock_raise(&left, e->replica, e->counter);
        }
        vclock_fini(&w->writes[s]);
        w->writes[s] = left;
    }
    recount(a);
}

static bool is_here(struct archive *a, uint32_t shard) {
    const struct vclock *writes = a->wanted.writes ? &a->wanted.writes[shard] : NULL;
    struct vclock here = {0};
    bool any = false;
    if (!writes || !writes->count) return false;
    shard_borrow(a->config.shards[shard]);
    vclock_copy(&here, shard_applied(a->config.shards[shard]));
    bool has_values = !shard_lacked_count(a->config.shards[shard]) || shard_limit_to_values(a->config.shards[shard], &here);
    shard_give_back(a->config.shards[shard]);
    VCLOCK_EACH(e, writes) any |= vclock_get(&here, e->replica) >= e->counter;
    vclock_fini(&here);
    return has_values && any;
}

bool wanted_is_due(struct archive *a) {
    for (uint32_t s = 0; s < a->config.shard_count && a->now.mono_us >= a->wanted.again_us; s++)
        if (is_here(a, s)) return true;
    return false;
}

/* Backs off, or a store that stays too slow would get one checkpoint after another. */
void wanted_attempt(struct archive *a) {
    struct wanted *w = &a->wanted;
    if (!atomic_load(&w->shards)) return;
    w->again_us = a->now.mono_us + (AGAIN_US << w->attempts);
    w->attempts += w->attempts < AGAIN_DOUBLINGS;
}

void wanted_fini(struct archive *a) {
    struct wanted *w = &a->wanted;
    archive_free_vectors(a, w->writes);
    archive_free_vectors(a, w->covered);
    w->writes = w->covered = NULL;
}

void wanted_resync(struct archive *a) { atomic_store(&a->wanted.own_us, 0); }

bool archive_lacks_values(struct archive *a) { return atomic_load(&a->wanted.shards) > 0; }
