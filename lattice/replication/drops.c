#include "lattice/replication/drops.h"

#include "lattice/replication/state.h"

void shard_report_drops(struct shard *shard, struct drop_listener listener) { replication_of(shard)->drops.listener = listener; }

bool shard_stable_among(struct shard *shard, const struct vclock *stable, const struct vclock *among) {
    shard_assert_held(shard);
    return forget_stable(shard, stable, among);
}

/* A node that loads reads images in any order, so a later one may have the floor. */
void drops_begin(struct shard *shard, bool is_pulled) {
    replication_of(shard)->drops.sifts = shard_level(shard) >= LEVEL_GRACE && (is_pulled || shard->paths.resets_forgotten);
}

struct increment drops_sift(struct shard *shard, const struct element *here, const struct arrived_increment *one) {
    const struct increment *from = one->entry;
    struct drops *drops = &replication_of(shard)->drops;
    struct increment entry = *from;
    if (!drops->sifts) return entry;
    if (!increment_misses_reset(element_increment(here, from->replica), from, vclock_get(&shard->context.applied, from->replica)))
        return entry;
    if (drops->listener.dropped) drops->listener.dropped(drops->listener.arg, shard->index, one);
    drops->has_dropped = true;
    entry.floor_n = entry.n;
    entry.floor = entry.total;
    return entry;
}

/* The dot has no log record. So peers compare cells, which brings all floors, and the disk and the store get an image. */
void drops_end(struct shard *shard, int64_t now_ms) {
    struct shard_replication *r = replication_of(shard);
    if (r->drops.has_dropped) {
        vclock_raise(&r->forgotten, self_of(shard), next_dot(shard, now_ms));
        resets_note_own(shard);
    }
    r->drops.sifts = r->drops.has_dropped = false;
}
