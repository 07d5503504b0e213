/* Finds the floors of a new manifest: for each stream, the first segment that has writes which its checkpoint lacks, or bases for them.
 * The manifest keeps what the one before it covers, so the search begins at the floors of that one. */
#include "core/minmax.h"
#include "persist/archive/state.h"

/* The objects that an operator has given up may have had the writes below the older floors. */
static const struct manifest *inherited(const struct compactor *c) { return c->has_newest && !c->given_up.count ? &c->newest : NULL; }

void floors_begin(struct archive *a) {
    struct compactor *c = &a->compactor;
    struct bounds *wanted = &c->segments.bounds;
    struct vclock *older = inherited(c) ? compact_coverage(a, inherited(c)) : NULL;
    archive_free_vectors(a, c->covered);
    c->covered = compact_coverage(a, &c->mine);
    for (uint32_t s = 0; older && s < a->config.shard_count; s++) vclock_join(&c->covered[s], &older[s]);
    archive_free_vectors(a, older);
    bounds_set_floors(&c->new_floors, inherited(c) ? inherited(c) : &(struct manifest){0});
    listing_begin(a, &c->segments, &a->config.store, "segment/");
    wanted->skips_others = true;
    for (uint32_t i = 0; i < c->here_count; i++) {
        struct bound floor = bounds_of(&c->new_floors, c->here[i].writer);
        if (floor.first <= c->here[i].number || tail_is_open(a, floor.writer)) *bounds_add(wanted, floor.writer) = floor;
    }
    c->is_searching = false;
}

static void visit_stream(struct archive *a, size_t from, size_t covered, size_t to) {
    struct compactor *c = &a->compactor;
    struct replica_id writer;
    uint64_t number;
    (void)to;
    if (covered == from || !layout_read_segment_key(bytes_str(c->segments.keys[covered - 1].key), &writer, &number)) return;
    struct bound *floor = bounds_add(&c->new_floors, writer);
    floor->first = max_u64(floor->first, number + 1);
}

bool floors_over(struct archive *a) {
    struct compactor *c = &a->compactor;
    if (!c->is_searching && !listing_over(a, &c->segments)) return false;
    if (!c->is_searching) search_begin(&c->search, &c->segments, &a->config.store, c->covered);
    c->is_searching = c->search.keeps_series = true;
    if (!search_over(a, &c->search, visit_stream, NULL)) return false;
    c->mine.floors = mem_realloc(c->mine.floors, c->here_count * sizeof *c->mine.floors);
    for (uint32_t i = 0; i < c->here_count; i++)
        c->mine.floors[i] = (struct manifest_mark){c->here[i].writer, bounds_of(&c->new_floors, c->here[i].writer).first};
    c->mine.floor_count = c->here_count;
    bounds_fini(&c->new_floors);
    return true;
}
