#include "lattice/invalidation/copied.h"

#include "lattice/invalidation/note.h"
#include "lattice/storage/ghosts.h"

static void add(struct key_summary *s, enum kind kind, uint64_t hash) {
    if (kind == KIND_EXPIRY || kind == KIND_GROUP) return;
    s->digest += hash;
    s->has_notes |= kind == KIND_NOTE;
    if (!kind_is_remark(kind)) s->types |= 1U << type_of_kind(kind);
}

static void add_element(struct shard *shard, struct handle *handle, void *summary) {
    enum kind kind = kind_of(handle->field_hash);
    bool is_lease = kind == KIND_NOTE && handle->field && note_is_lease(field_name(handle->field));
    if (element_live(handle->element)) add(summary, kind, is_lease ? 0 : handle_hash(shard, handle));
}

struct key_summary shard_summarise_key(struct shard *shard, uint64_t key_hash) {
    struct key *key = shard_key_by_hash(shard, key_hash);
    struct key_summary summary = {0};
    struct ghost ghost;
    if (key) key_each_live(shard, key, add_element, &summary);
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        add(&summary, kind_of(ghost.field_hash), ghost.hash);
    return summary;
}
