#include "lattice/storage/plain.h"

#include <assert.h>

static uint64_t hash_of(const struct shard *shard, uint64_t key_hash, uint64_t field_hash, const struct element *e) {
    return e->sibling_count || e->increment_count ? element_hash(e, shard->config.replicas, key_hash, field_hash) : 0;
}

/* Returns by how much the sum has changed. */
static uint64_t count_change(struct shard *shard, uint64_t key_hash, uint64_t field_hash, const struct element *was,
                             const struct element *is) {
    uint64_t by = hash_of(shard, key_hash, field_hash, is) - hash_of(shard, key_hash, field_hash, was);
    shard->cells[cell_index(key_hash, field_hash)] += by;
    shard->elements += (uint64_t)element_live(is) - (uint64_t)element_live(was);
    shard->touched = true;
    return by;
}

/* ------------------------------------------------------------- packed keys */

bool plain_open(const struct shard *shard, struct key_ref ref, struct key *key, struct plain *out) {
    out->ref = ref;
    out->key = key;
    out->string.element = out->expiry.element = (struct element){0};
    if (!key) return true;
    if (!key_is_plain(key) || !packed_live(key) || shard->put_off.key_hash == ref.hash) return false;
    packed_view(key, &out->string);
    if (key_has_expiry(key)) packed_view_expiry(key, &out->expiry);
    return true;
}

void plain_store(struct shard *shard, struct plain *plain, const struct element *string, const struct element *expiry) {
    const struct element *old_string = &plain->string.element, *old_expiry = &plain->expiry.element;
    struct key_ref ref = plain->ref;
    void *old = plain->key, *key = old;
    struct table *table = old ? shard_table(shard, ref.name) : table_make(shard, database_of(ref.name)); /* before its database counts */
    if (string) count_change(shard, ref.hash, KIND_STRING, old_string, string);
    if (expiry) {
        count_change(shard, ref.hash, KIND_EXPIRY, old_expiry, expiry);
        shard->expiring += (uint64_t)expiry->sibling_count - old_expiry->sibling_count;
        count_timed(shard, ref.name, expiry_latest(old_expiry), expiry_latest(expiry));
    }
    if (!string) string = old_string;
    if (!expiry) expiry = old_expiry;
    if (!old) {
        key = packed_new(ref.name, string, expiry, &shard->account);
        table_insert(table, ref.hash, key, &shard->account);
    } else if (!packed_renew(&key, ref.name, string, expiry, &shard->account)) {
        table_replace(table, ref.hash, old, key);
    }
    plain->key = key;
    if (!old || shard->tells_keys) key_shape(shard, key, ref.hash, old != NULL);
}

/* ------------------------------------------------------------- collections */

/* True if type_ages caches this key, so each write would have to update it. */
static bool has_ages(const struct shard *shard, uint64_t key_hash) {
    return shard->type_ages->there && shard->type_ages->key_hash == key_hash;
}

static uint64_t count_new(struct shard *shard, uint64_t key_hash, const struct plain_write *w) {
    struct sibling one = {w->dot, w->clock, (uint8_t *)(uintptr_t)w->value.data, (uint32_t)w->value.len};
    return count_change(shard, key_hash, w->hash, &(struct element){0}, &(struct element){.siblings = &one, .sibling_count = 1});
}

static struct small_write small_write_of(const struct plain_write *w) {
    return (struct small_write){w->name, w->value, w->hash, w->dot, w->clock};
}

bool plain_can_begin(const struct shard *shard, uint64_t key_hash, const struct plain_write *writes, size_t count) {
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        struct small_write w = small_write_of(&writes[i]);
        if (!small_takes_next(&bytes, i, &w)) return false;
        for (size_t k = 0; k < i; k++)
            if (writes[k].hash == w.hash) return false;
    }
    return !has_ages(shard, key_hash);
}

void plain_begin(struct shard *shard, struct key_ref ref, const struct plain_write *writes, size_t count) {
    struct small_write all[SMALL_COUNT_MAX];
    assert(count > 0 && count <= SMALL_COUNT_MAX);
    for (size_t i = 0; i < count; i++) {
        count_new(shard, ref.hash, &writes[i]);
        all[i] = small_write_of(&writes[i]);
    }
    void *key = small_new_all(ref.name, kind_of(writes->hash), all, count, &shard->account);
    table_insert(table_make(shard, database_of(ref.name)), ref.hash, key, &shard->account);
    key_shape(shard, key, ref.hash, false);
}

const struct ranked *plain_order(const struct shard *shard, const struct key *key, enum kind kind) {
    const struct part *part = form_of(key) == FORM_LOOSE && key->verdict == VERDICT_LATEST ? key->parts : NULL;
    if (!part || part->kind != kind || !part->live || has_ages(shard, key->hash)) return NULL;
    return !part->next || (part->next->kind == KIND_GROUP && !part->next->next) ? part->order : NULL;
}

bool plain_can_push(struct bytes name, struct bytes value) { return run_takes(name, value.len); }

/* Not inlined: the caller of plain_push inlines all else, and a new tally calls much. */
static __attribute__((noinline)) void tally_pushed(struct shard *shard, struct key *key, const struct plain_write *w, uint64_t hash) {
    struct handle added;
    handle_init(&added, key, key->hash, w->hash);
    added.was_live = false;
    added.element = &(struct element){.siblings = &(struct sibling){.dot = w->dot}, .sibling_count = 1};
    tally_join(shard, key->parts, &added, hash);
}

void plain_push(struct shard *shard, struct key *key, bool behind, const struct plain_write *w) {
    struct part *part = key->parts;
    struct in_run in;
    uint64_t hash = count_new(shard, key->hash, w);
    runs_add(shard, part, behind ? part->order->count : 0, &(struct run_write){w->name, w->value, w->dot, w->clock}, &in);
    part->live++;
    part->timed += (w->clock & MARK_TIMED) != 0;
    if (part_is_tallied(shard, part)) tally_pushed(shard, key, w, hash);
}

void plain_pushed(struct shard *shard, struct key *key) { key_shape(shard, key, key->hash, true); }
