/* A key can have several types after concurrent writes, such as SET k x and SADD k a. Clients see the one that was written
 * last.
 *
 * To find it, all elements must be read, and every command asks. So the answer is cached for the key that was looked up
 * last, and updated when its elements change. */
#include "lattice/storage/state.h"

/* -------------------------------------------------------------------- ages */

int age_compare(struct age a, struct age b) {
    if (a.clock != b.clock) return a.clock < b.clock ? -1 : 1;
    return replica_id_compare(a.id, b.id);
}

static void age_raise(struct age *age, uint64_t clock, struct replica_id id) {
    struct age other = {clock_of(clock), id};
    if (age_compare(other, *age) > 0) *age = other;
}

static void age_element(const struct shard *shard, struct age *age, const struct element *e) {
    const struct sibling *newest = element_newest(e, shard->config.replicas);
    if (newest) age_raise(age, newest->clock, replicas_id(shard->config.replicas, dot_replica(newest->dot)));
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (increment_live(&e->increments[i]))
            age_raise(age, e->increments[i].clock, replicas_id(shard->config.replicas, e->increments[i].replica));
}

struct age shard_age(const struct shard *shard, const struct element *e) {
    struct age age = {0};
    age_element(shard, &age, e);
    return age;
}

static struct type_age *type_age_of(const struct shard *shard, uint64_t key_hash, enum kind kind) {
    struct type_ages *c = shard->type_ages;
    if (!ages_are_of(shard, key_hash) || !kind_has_field(kind)) return NULL;
    for (unsigned i = 0; i < TYPE_AGES_MAX; i++)
        if (c->ages[i].kind == kind) return &c->ages[i];
    return NULL;
}

void ages_begin_change(struct shard *shard, const struct handle *handle) {
    struct type_age *newest = type_age_of(shard, handle->key_hash, kind_of(handle->field_hash));
    if (newest && age_compare(shard_age(shard, handle->element), newest->age) == 0) newest->known = false;
}

void ages_end_change(struct shard *shard, const struct handle *handle) {
    struct type_age *newest = type_age_of(shard, handle->key_hash, kind_of(handle->field_hash));
    if (!newest) return;
    struct age age = shard_age(shard, handle->element);
    if (age_compare(age, newest->age) >= 0) *newest = (struct type_age){newest->kind, true, age};
}

/* Returns a free entry in the cache, which holds one key. NULL if that has more types than the cache has entries. */
static struct type_age *type_age_place(const struct shard *shard, uint64_t key_hash) {
    struct type_ages *c = shard->type_ages;
    if (!ages_are_of(shard, key_hash)) *c = (struct type_ages){.key_hash = key_hash};
    ((struct shard *)(uintptr_t)shard)->has_ages = true;
    for (unsigned i = 0; i < TYPE_AGES_MAX; i++)
        if (c->ages[i].kind == KIND_FLUSH) return &c->ages[i];
    return NULL;
}

static struct age part_age(const struct shard *shard, const struct key *key, const struct part *part) {
    uint64_t hash = key_hash(shard, key);
    struct type_age *newest = type_age_of(shard, hash, part->kind);
    if (newest && newest->known) return newest->age;
    struct age age = {0};
    struct view view;
    struct part_walk walk = {.part = part};
    for (struct field *field; (field = part_next(&walk));) age_element(shard, &age, field_element(field, &view));
    if (!newest) newest = type_age_place(shard, hash);
    if (newest) *newest = (struct type_age){part->kind, true, age};
    return age;
}

static enum key_type newest_type(const struct shard *shard, const struct key *key) {
    struct age best = shard_age(shard, &key->string);
    enum key_type type = element_live(&key->string) ? KEY_STRING : KEY_NONE;
    for (const struct part *part = key->parts; part; part = part->next) {
        if (!part_live(part)) continue;
        struct age age = part_age(shard, key, part);
        if (type != KEY_NONE && age_compare(age, best) <= 0) continue;
        best = age;
        type = type_shown(part->kind);
    }
    return type;
}

enum key_type key_type(const struct shard *shard, const struct key *key) {
    shard_assert_held(shard);
    if (form_of(key) != FORM_LOOSE) return !key_live(key) ? KEY_NONE : is_small(key) ? type_shown(small_kind(key)) : KEY_STRING;
    enum key_type only = element_live(&key->string) ? KEY_STRING : KEY_NONE;
    int count = only != KEY_NONE;
    for (const struct part *part = key->parts; part; part = part->next) {
        if (!part_live(part)) continue;
        enum key_type type = type_shown(part->kind);
        count += type != only; /* the entries of a stream and its groups are one type */
        if (type > only) only = type;
    }
    return count <= 1 ? only : newest_type(shard, key);
}
