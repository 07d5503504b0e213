#include "lattice/storage/lazy_free.h"

#include "lattice/storage/state.h"

#define RUN_STEPS 4U /* a run's cost in elements: it takes longer to find */

bool key_may_free_lazily(const struct key *key, const struct tally *tally) {
    return !tally->counting && !kind_is_remark(tally->kind) && !key_ttl_index(key);
}

void shard_count_reclaims(struct shard *shard, int by) {
    __atomic_store_n(&shard->reclaims, shard->reclaims + (uint32_t)by, __ATOMIC_RELAXED);
    if (shard->config.total) atomic_fetch_add_explicit(&shard->config.total->reclaims, (uint64_t)by, memory_order_relaxed);
}

/* Returns the sum of the hashes that were removed. */
static uint64_t leave_key(struct shard *shard, struct key *key, struct part *part) {
    uint64_t sum = 0;
    struct part **at = &key->parts;
    while (*at != part) at = &(*at)->next;
    *at = part->next;
    for (unsigned i = 0; i < SHARD_CELLS; i++) {
        shard->cells[i] -= part->tally->cells[i];
        sum += part->tally->cells[i];
    }
    shard->elements -= part->live;
    shard->touched = key->lighter = true;
    if (ages_are_of(shard, part->tally->key_hash)) shard->has_ages = false;
    tally_end(shard, part);
    return sum;
}

/* Copies a survivor from the detached part, which the temporary key `detached` holds. Returns the hash that it adds. */
static uint64_t bring_back(struct shard *shard, struct key *key, struct key *detached, const struct survivor *one) {
    struct handle old, back;
    if (!handle_find(shard, detached, key->hash, one->field_hash, one->name, &old)) return 0;
    handle_make(shard, (struct key_ref){key_name(key), key->hash}, key, one->field_hash, field_name(old.field), &back);
    if (element_live(back.element) || !element_live(old.element)) return 0;
    handle_begin_change(shard, &back);
    for (uint32_t i = 0; i < old.element->sibling_count; i++) {
        const struct sibling *s = &old.element->siblings[i];
        handle_add(shard, &back, s->dot, s->clock, bytes_of(s->data, s->len));
    }
    handle_end_change(shard, &back);
    return handle_hash(shard, &back);
}

void key_free_lazily(struct shard *shard, struct key *key, const struct tally *tally, const struct survivor *survivors, size_t count) {
    static const struct element nothing;
    struct part *part = key_part(key, tally->kind);
    struct key detached = {.form = FORM_LOOSE, .parts = part};
    uint64_t hash_by = -leave_key(shard, key, part);
    part->next = NULL;
    shard->hooks->folds(shard, true); /* the survivors stay as they are */
    for (size_t i = 0; i < count; i++) hash_by += bring_back(shard, key, &detached, &survivors[i]);
    shard->hooks->folds(shard, false);

    struct handle all;
    handle_init(&all, key, key->hash, part->kind);
    all.element = &nothing;
    if (shard->tells_all) shard->hooks->element_changed(shard, &all, hash_by);

    struct part **at = shard->lazy_free.first ? &shard->lazy_free.first->next : &shard->lazy_free.first; /* the first may be half swept */
    part->next = *at;
    *at = part;
    shard->paths.lazy_frees++;
    shard->paths.survivors += count > 0;
    shard_count_reclaims(shard, 1);
}

/* Frees the order first, since telling runs from fields means reading each item. Returns what is left of `most`. */
static size_t sweep_order(struct shard *shard, struct part *part, size_t most) {
    for (; most && part->order->count; most -= most < RUN_STEPS ? most : RUN_STEPS) {
        struct ranked_run last = ranked_end(part->order, true);
        ranked_remove(part->order, last.start, &shard->account);
        if (form_of(last.item) == FORM_RUN) run_free(last.item, &shard->account);
    }
    return most;
}

bool shard_sweep(struct shard *shard, size_t most) {
    struct lazy_free *g = &shard->lazy_free;
    while (g->first && most) {
        struct part *part = g->first;
        if (kind_has_runs(part->kind)) most = sweep_order(shard, part, most);
        for (struct field *field; most && (field = table_next(&part->elements, &g->at)); most--) field_free(shard, field);
        if (!most) break;
        *g = (struct lazy_free){.first = part->next};
        part_fini(shard, part);
        shard_count_reclaims(shard, -1);
    }
    return g->first;
}
