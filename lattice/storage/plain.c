#include "lattice/storage/plain.h"

#include <assert.h>

#include "core/hot.h"
#include "lattice/values/element.h"

static void add_to_cell(struct shard *shard, uint64_t key_hash, uint64_t field_hash, uint64_t by) {
    shard->cells[cell_index(key_hash, field_hash)] += by;
    shard->touched = true;
}

/* Updates the checksum for an element without increments. `was` and `is` may be NULL. Returns by how much the sum has changed. */
static inline uint64_t count_change(struct shard *shard, uint64_t key_hash, uint64_t field_hash, const struct sibling *was,
                                    const struct sibling *is) {
    uint64_t by = is ? sibling_hash(is, shard->config.replicas, key_hash, field_hash) : 0;
    if (was) by -= sibling_hash(was, shard->config.replicas, key_hash, field_hash);
    add_to_cell(shard, key_hash, field_hash, by);
    shard->elements += (uint64_t)(is != NULL) - (uint64_t)(was != NULL);
    return by;
}

/* ------------------------------------------------------------- packed keys */

static const struct sibling *sibling_in(const struct view *view) { return view->element.sibling_count ? &view->one : NULL; }
static int64_t time_of(const struct sibling *expiry) { return expiry ? expiry_time(expiry->data) : EXPIRY_NEVER; }

static INLINED void count_expiry(struct shard *shard, const struct plain *plain, const struct sibling *is) {
    const struct sibling *was = sibling_in(&plain->expiry);
    count_change(shard, plain->ref.hash, KIND_EXPIRY, was, is);
    if (!was != !is) shard->expiring += is ? 1 : UINT64_MAX;
    count_timed(shard, plain->ref.name, time_of(was), time_of(is));
}

static void insert(struct shard *shard, struct table *table, uint64_t key_hash, void *key) {
    table_insert(table, key_hash, key, &shard->account);
    key_shape(shard, key, key_hash, false);
}

static inline void settle(struct shard *shard, const struct plain *plain, struct key *key) {
    if (key != plain->key) table_replace(shard_table(shard, packed_name(key)), plain->ref.hash, plain->key, key);
    if (shard->tells_keys) key_shape(shard, key, plain->ref.hash, true);
}

static uint64_t stored_hash(const struct shard *shard, const struct plain *plain, const struct sibling *write) {
    return sibling_hash_with(write, packed_content_hash(write), shard->config.replicas, plain->ref.hash, KIND_STRING);
}

void plain_set(struct shard *shard, struct plain *plain, struct sibling *write, struct sibling *expiry) {
    const struct sibling *old = sibling_in(&plain->string);
    uint64_t was = old ? stored_hash(shard, plain, old) : 0;
    struct sibling stored = *write;
    struct table *table = plain->key ? NULL : table_make(shard, database_of(plain->ref.name)); /* before the database's counts change */
    if (expiry || sibling_in(&plain->expiry)) count_expiry(shard, plain, expiry);
    void *key = table ? packed_new(plain->ref.name, &ELEMENT_OF(write), &ELEMENT_OF(expiry), &shard->account)
                      : packed_with_write(plain->key, old, write, expiry, &shard->account);
    if (write->len >= PACKED_HASHED_BYTES) packed_write(key, &stored);
    add_to_cell(shard, plain->ref.hash, KIND_STRING, stored_hash(shard, plain, &stored) - was);
    shard->elements += !old;
    if (table)
        insert(shard, table, plain->ref.hash, key);
    else
        settle(shard, plain, key);
}

void plain_expire(struct shard *shard, struct plain *plain, struct sibling *expiry) {
    count_expiry(shard, plain, expiry);
    settle(shard, plain, packed_with_expiry(plain->key, expiry, &shard->account));
}

static struct increment *own_entry(const struct shard *shard, struct view *view) {
    struct element *e = &view->element;
    e->increments = view->counts;
    if (!e->increment_count) view->counts[e->increment_count++] = (struct increment){.replica = self_of(shard)};
    if (view->counts->replica == self_of(shard)) return view->counts;
    if (!element_increment(e, self_of(shard))) element_place_increment(e, &(struct increment){.replica = self_of(shard)});
    return element_increment(e, self_of(shard));
}

void plain_increase(struct shard *shard, struct plain *plain, uint64_t n, uint64_t clock, __int128 by) {
    struct increment *own = own_entry(shard, &plain->string);
    uint64_t hash = plain->ref.hash, was = increment_hash(own, shard->config.replicas, hash, KIND_STRING);
    increment_increase(own, n, clock, by);
    add_to_cell(shard, hash, KIND_STRING, increment_hash(own, shard->config.replicas, hash, KIND_STRING) - was);
    shard->elements += !plain->key;
    if (plain->key)
        settle(shard, plain, packed_with_counts(plain->key, &plain->string.element, &shard->account));
    else
        insert(shard, table_make(shard, database_of(plain->ref.name)), hash,
               packed_new(plain->ref.name, &plain->string.element, NULL, &shard->account));
}

/* ------------------------------------------------------------- collections */

static uint64_t count_new(struct shard *shard, uint64_t key_hash, const struct plain_write *w) {
    struct sibling one = {w->dot, w->clock, (uint8_t *)(uintptr_t)w->value.data, (uint32_t)w->value.len};
    return count_change(shard, key_hash, w->hash, NULL, &one);
}

static struct small_write as_small(const struct plain_write *w) {
    return (struct small_write){w->name, w->value, w->hash, w->dot, w->clock, false, false};
}

bool plain_can_begin(const struct shard *shard, uint64_t key_hash, const struct plain_write *writes, size_t count) {
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        struct small_write w = as_small(&writes[i]);
        if (!small_takes_next(&bytes, i, &w)) return false;
        for (size_t k = 0; k < i; k++)
            if (writes[k].hash == w.hash) return false;
    }
    return !ages_are_of(shard, key_hash); /* each write would have to update them */
}

void plain_begin(struct shard *shard, struct key_ref ref, const struct plain_write *writes, size_t count) {
    struct small_write all[PLAIN_FIELDS_MAX];
    assert(count > 0 && count <= PLAIN_FIELDS_MAX);
    for (size_t i = 0; i < count; i++) {
        count_new(shard, ref.hash, &writes[i]);
        all[i] = as_small(&writes[i]);
    }
    if (kind_of(writes->hash) == KIND_FIELD) shard->field_added = dot_counter(all[count - 1].dot);
    void *key = small_new_all(ref.name, kind_of(writes->hash), all, count, &shard->account);
    insert(shard, table_make(shard, database_of(ref.name)), ref.hash, key);
}

const struct ranked *plain_order(const struct shard *shard, const struct key *key, enum kind kind) {
    const struct part *part = form_of(key) == FORM_LOOSE && key->verdict == VERDICT_LATEST ? key->parts : NULL;
    if (!part || part->kind != kind || !part->live || ages_are_of(shard, key->hash)) return NULL;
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
