/* Computes the finer checksums in slices, while the shard changes.
 *
 * A part is left out of an answer if its sums are equal. The asker then drops the writes that it got after its summary. So a write that
 * came after the beginning must not count as equal: it spoils the sum of its part. The sender names all elements that were written after
 * its own beginning, as in any answer in pieces. */
#include "lattice/replication/exchange.h"
#include "lattice/replication/units.h"
#include "lattice/storage/ghosts.h"
#include "lattice/storage/ranges.h"

struct fine_sums {
    struct shard *shard;
    struct shard_refinement refinement;
    uint32_t *sums;
    struct context context; /* the shard's context when the scan began */
    uint32_t spoiler;       /* differs between nodes, and is not 0 */
    struct element_name next;
    struct buf next_name;
    uint64_t work; /* work done in this slice */
    bool may_stop; /* the slice may end within the current key */
};

struct fine_sums *fine_sums_begin(struct shard *shard, const struct shard_refinement *refinement) {
    shard_assert_held(shard);
    struct replica_id self = replicas_id(shard->config.replicas, self_of(shard));
    struct fine_sums *f = mem_alloc(sizeof *f);
    *f = (struct fine_sums){shard, *refinement, .sums = mem_zero(parts_count(refinement) + 1, sizeof *f->sums)};
    f->spoiler = (uint32_t)hash_content(bytes_of(&self, sizeof self), 0) | 1;
    context_copy(&f->context, &shard->context);
    return f;
}

void fine_sums_free(struct fine_sums *f) {
    if (!f) return;
    mem_free(f->sums);
    context_fini(&f->context);
    buf_fini(&f->next_name);
    mem_free(f);
}

static bool is_old(const struct context *context, const struct element *e) {
    for (uint32_t i = 0; i < e->sibling_count; i++)
        if (!context_has(context, e->siblings[i].dot)) return false;
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (e->increments[i].n > vclock_get(&context->applied, e->increments[i].replica)) return false;
    return true;
}

static bool add_element(struct shard *shard, struct handle *handle, void *arg) {
    struct fine_sums *f = arg;
    size_t part;
    if (f->work++ >= shard_step_most(shard) / 2 && f->may_stop) {
        walk_stop_at(handle, &f->next, &f->next_name);
        return false;
    }
    if (!cell_part(&f->refinement, handle->key_hash, handle->field_hash, &part)) return true;
    f->sums[part] += (uint32_t)handle_hash(shard, handle) + (is_old(&f->context, handle->element) ? 0 : f->spoiler);
    f->work += element_extra_work(handle->element);
    return true;
}

/* False if the slice has ended within the key. It never ends within a key with ghosts: a value that came back between two slices would be
 * missed. A value that is evicted in between counts twice, and is merely sent again. */
static bool add_key(struct fine_sums *f, uint64_t hash) {
    struct key *key = shard_key_by_hash(f->shard, hash);
    struct ghost ghost;
    size_t part;
    f->may_stop = key_is_whole(f->shard, hash);
    if (key && !key_each_from(f->shard, key, hash, &f->next, &f->next_name, add_element, f)) return false;
    if (f->may_stop) return true;
    for (struct ghost_walk w = ghosts_of(f->shard, hash); ghosts_next(f->shard, &w, &ghost); f->work++)
        if (cell_part(&f->refinement, hash, ghost.field_hash, &part))
            f->sums[part] += (uint32_t)ghost.hash + (context_has(&f->context, ghost.dot) ? 0 : f->spoiler);
    return true;
}

bool fine_sums_slice(struct fine_sums *f) {
    struct shard *shard = f->shard;
    struct hash_range range = range_from(f->next.key_hash, shard_large(shard), shard_key_total(shard) + ghosts_count(&shard->ghosts));
    struct buf list = {0};
    bool goes_on = true;
    shard_assert_held(shard);
    range_list_keys(shard, range, &list);
    hashes_sort(&list);
    f->work = 0;
    for (size_t i = 0; goes_on && i < list.len / sizeof(uint64_t); i++) goes_on = add_key(f, ((const uint64_t *)(void *)list.data)[i]);
    buf_fini(&list);
    if (goes_on) f->next = (struct element_name){.key_hash = range.last + 1};
    return goes_on && range.last == UINT64_MAX;
}

void fine_sums_ask(struct fine_sums *f, struct shard_summary *summary) {
    if (!parts_count(&f->refinement)) return;
    summary->refinement = f->refinement;
    summary->fine = f->sums;
    f->sums = NULL;
}

bool shard_needs_fine_sums(const struct shard *shard, const struct shard_summary *asker) {
    return asker->refinement.bits && answer_scope(shard, asker) == SCOPE_CELLS;
}

void fine_sums_answer(const struct fine_sums *f, const struct shard_summary *asker, struct buf *rest) {
    answer_begin_with_sums(f->shard, asker, f->sums, &f->context.applied, rest);
}
