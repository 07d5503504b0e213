/* Reads keys and fields for clients, without removed elements. */

#include "lattice/values/score.h"
#include "lattice/storage/field_order.h"
#include "lattice/storage/plain.h"

/* ----------------------------------------------------------------- reading */

bool key_is_counter(const struct key *key) {
    struct view view;
    return element_has_increments(key_string_element(key, &view));
}

struct bytes key_string(const struct shard *shard, const struct key *key, struct scratch *scratch) {
    shard_assert_held(shard);
    if ((form_of(key) & (FORM_PACKED | FORM_WRITE | FORM_COUNTED)) == (FORM_PACKED | FORM_WRITE)) {
        struct sibling write;
        packed_write(key, &write);
        return bytes_of(write.data, write.len);
    }
    struct view view;
    const struct element *e = key_string_element(key, &view);
    if (e->sibling_count == 1 && !e->increment_count) return bytes_of(e->siblings->data, e->siblings->len);
    return type_table[KEY_STRING].read(e, shard->config.replicas, scratch);
}

static __attribute__((noinline)) bool text_integer(const struct shard *shard, const struct element *e, int64_t *out) {
    struct scratch scratch;
    return bytes_to_i64(type_table[KEY_STRING].read(e, shard->config.replicas, &scratch), out);
}

bool string_integer(const struct shard *shard, const struct element *e, int64_t *out) {
    int64_t base = 0;
    if (e->sibling_count > 1 || (e->sibling_count && !bytes_to_i64(bytes_of(e->siblings->data, e->siblings->len), &base))) return text_integer(shard, e, out);
    return fixed_to_i64(fixed_add(fixed_from_i64(base), element_sum(e)), out);
}

bool key_integer(const struct shard *shard, const struct key *key, int64_t *out) {
    struct view view;
    return string_integer(shard, key_string_element(key, &view), out);
}

struct bytes field_value(const struct shard *shard, enum key_type type, const struct field *field, struct scratch *scratch) {
    shard_assert_held(shard);
    const struct in_run *in = (const struct in_run *)field;
    struct view view;
    if (!type_table[type].read) return (struct bytes){0};
    if (is_in_run(field)) return run_value(in->run, in->place); /* there is only one write, and it is read as it is */
    return type_table[type].read(field_element(field, &view), shard->config.replicas, scratch);
}

struct bytes field_text(const struct shard *shard, enum key_type type, const struct field *field, struct scratch *scratch) {
    struct scratch value;
    struct bytes read = field_value(shard, type, field, type_table[type].print ? &value : scratch);
    return type_table[type].print ? type_table[type].print(read, scratch) : read;
}

double field_score(const struct shard *shard, const struct field *field) {
    shard_assert_held(shard);
    struct view view;
    return score_of(field_element(field, &view), shard->config.replicas);
}

/* True if the key is a small collection of this type. */
static bool is_small_of(const struct key *key, enum key_type type) { return is_small(key) && small_kind(key) == type_kind(type); }

const char *key_encoding(const struct key *key, enum key_type type) {
    if (small_has_ttl_index(key)) return "listpackex";
    return (type == KEY_HASH || type == KEY_ZSET || type == KEY_SET) && is_small_of(key, type) ? "listpack" : type_table[type].encoding;
}

static const struct ttl_index *ttl_index_for(const struct key *key, enum key_type type) { return type == KEY_HASH ? key_ttl_index(key) : NULL; }

/* True if clients see the field of a loose key. */
static bool is_shown(const struct key *key, enum key_type type, const struct field *field) {
    const struct ttl_index *ttl_index = ttl_index_for(key, type);
    return field_live(field) && !(ttl_index && ttl_index_hides(ttl_index, key, field));
}

static bool small_hides(const struct key *key, const struct field *field) {
    return small_has_ttl_index(key) && field && ttl_index_hides(small_ttl_index(key), key, field);
}

uint64_t key_field_count(const struct key *key, enum key_type type) {
    if (is_small_of(key, type)) return small_count(key) - (small_has_ttl_index(key) ? ttl_index_ended(key) : 0);
    const struct part *part = key_part(key, type_kind(type));
    const struct ttl_index *ttl_index = ttl_index_for(key, type);
    return part ? part->live - (ttl_index ? ttl_index_ended(key) : 0) : 0;
}

struct field *key_field(const struct shard *shard, const struct key *key, enum key_type type, struct bytes name) {
    shard_assert_held(shard);
    if (is_small_of(key, type)) {
        struct field *field = small_find(key, name);
        return small_hides(key, field) ? NULL : field;
    }
    uint64_t hash = shard_field_hash(shard, type_kind(type), name);
    struct field *field = table_find(key_fields(key, type_kind(type)), hash, field_is_named, &name);
    if (!field && kind_has_runs(type_kind(type))) return order_find(key_order(key, type), name);
    return field && is_shown(key, type, field) ? field : NULL;
}

struct dot key_field_dot(const struct shard *shard, const struct key *key, const struct field *field) {
    shard_assert_held(shard);
    struct view view;
    const struct element *e = is_small(key) ? small_view(key, field, &view) : field_element(field, &view);
    const struct sibling *newest = element_newest(e, shard->config.replicas);
    return newest ? newest->dot : (struct dot){0};
}

uint64_t key_field_rank(const struct shard *shard, const struct key *key, enum key_type type, const struct field *field) {
    shard_assert_held(shard);
    struct view view;
    if (!is_small(key)) return part_rank(shard, key_part(key, type_kind(type)), field);
    return order_rank(shard, type_kind(type), small_order(key), field_element(field, &view), field_name(field));
}

const struct ranked *key_order(const struct key *key, enum key_type type) {
    static const struct ranked nothing;
    if (is_small_of(key, type)) return small_order(key);
    const struct part *part = key_part(key, type_kind(type));
    return part ? part->order : &nothing;
}

uint64_t key_fields_below(const struct key *key, enum key_type type, struct bytes name) { return order_below(key_order(key, type), name); }

/* *at has two offsets into the key: of the next element, and of the end. */
static struct field *small_at(const struct key *key, size_t *at) {
    const uint8_t *from = (const uint8_t *)key;
    struct small_walk walk = *at ? (struct small_walk){from + (*at & UINT32_MAX), from + (*at >> 32)} : small_walk(key);
    struct field *field = small_next(&walk);
    while (small_hides(key, field)) field = small_next(&walk);
    *at = (size_t)(walk.end - from) << 32 | (size_t)(walk.at - from);
    return field;
}

static struct field *next_in_table(const struct key *key, enum key_type type, size_t *at) {
    struct field *field;
    while ((field = table_next(key_fields(key, type_kind(type)), at)))
        if (is_shown(key, type, field)) return field;
    return NULL;
}

struct field *key_field_next(const struct key *key, enum key_type type, size_t *at) {
    struct field *field;
    if (is_small_of(key, type)) return small_at(key, at);
    if (kind_has_runs(type_kind(type))) return *at < key_order(key, type)->count ? order_at(key_order(key, type), (*at)++) : NULL;
    const struct part *part = key_part(key, type_kind(type));
    if (!part_has_ranks(part)) return next_in_table(key, type, at);
    while ((field = ranked_field_next(part, at, NULL)))
        if (is_shown(key, type, field)) return field;
    return NULL;
}

/* The counts change meanwhile, so for a moment the others may seem to have more than there are. */
static uint64_t without(uint64_t all, uint64_t others) { return all > others ? all - others : 0; }
static uint64_t shown(const uint64_t *all, const uint64_t *hidden, const uint64_t *spilled) {
    return without(__atomic_load_n(all, __ATOMIC_RELAXED), __atomic_load_n(hidden, __ATOMIC_RELAXED)) + __atomic_load_n(spilled, __ATOMIC_RELAXED);
}

uint64_t shard_key_count(const struct shard *shard) { return shown(&shard->live, &shard->hidden.keys, &shard->spilled.keys); }
uint64_t shard_expiring_count(const struct shard *shard) { return shown(&shard->timed, &shard->hidden.timed, &shard->spilled.timed); }
uint64_t shard_resident_count(const struct shard *shard) { return shown(&shard->live, &shard->hidden.keys, &(uint64_t){0}); }

struct database_counts shard_database_counts(const struct shard *shard, unsigned database) {
    struct database_counts others = {0};
    for (const struct base *base = __atomic_load_n(&shard->bases, __ATOMIC_ACQUIRE); base; base = base->next) {
        struct database_counts counts = {shown(&base->live, &base->hidden.keys, &base->evicted.keys), shown(&base->timed, &base->hidden.timed, &base->evicted.timed)};
        if (base->database == database) return counts;
        others.keys += counts.keys;
        others.expiring += counts.expiring;
    }
    if (database) return (struct database_counts){0};
    return (struct database_counts){without(shown(&shard->live, &shard->hidden.keys, &shard->evicted.keys), others.keys),
                                    without(shown(&shard->timed, &shard->hidden.timed, &shard->evicted.timed), others.expiring)};
}

void shard_add_counts(const struct shard *shard, struct database_counts sums[UINT8_MAX + 1]) {
    const struct base *base = __atomic_load_n(&shard->bases, __ATOMIC_ACQUIRE);
    for (unsigned database = 0;; database = base->database, base = base->next) {
        struct database_counts counts = shard_database_counts(shard, database);
        sums[database].keys += counts.keys;
        sums[database].expiring += counts.expiring;
        if (!base) return;
    }
}

static struct field *small_random(const struct key *key, enum key_type type, struct rng *rng) {
    uint64_t count = key_field_count(key, type);
    size_t at = 0;
    if (count == small_count(key)) return ranked_at(small_order(key), rng_below(rng, count));
    for (uint64_t skipped = count ? rng_below(rng, count) : 0; skipped; skipped--) small_at(key, &at);
    return small_at(key, &at);
}

#define RANDOM_TRIES 32

struct field *key_field_random(const struct key *key, enum key_type type, struct rng *rng) {
    if (is_small_of(key, type)) return small_random(key, type, rng);
    const struct table *table = key_fields(key, type_kind(type));
    for (int i = 0; i < RANDOM_TRIES; i++) {
        struct field *field = table_random(table, rng);
        if (field && is_shown(key, type, field)) return field;
    }
    size_t at = table->count ? (size_t)rng_below(rng, table_end(table)) : 0;
    struct field *field = next_in_table(key, type, &at);
    at = 0;
    return field ? field : key_field_next(key, type, &at);
}

struct field_visit {
    const struct key *key;
    enum key_type type;
    void (*visit)(struct field *field, void *arg);
    void *arg;
};

static void visit_live(void *item, void *arg) {
    const struct field_visit *v = arg;
    struct field *field = item;
    if (is_shown(v->key, v->type, field)) v->visit(field, v->arg);
}

uint32_t key_field_scan(const struct shard *shard, const struct key *key, enum key_type type, uint32_t cursor, size_t want,
                        void (*visit)(struct field *field, void *arg), void *arg) {
    struct field_visit v = {key, type, visit, arg};
    if (is_small_of(key, type) || part_has_ranks(key_part(key, type_kind(type)))) {
        size_t at = 0;
        /* The key may have become small since the scan began. Elements before the cursor were visited then. */
        for (struct field *field; (field = key_field_next(key, type, &at));)
            if (!cursor || table_tag(field_hash(shard, field, type_kind(type))) >= cursor) visit(field, arg);
        return TABLE_TAGS;
    }
    return table_scan(key_fields(key, type_kind(type)), cursor, want, visit_live, &v);
}

bool key_has_increments(const struct key *key) {
    struct field *field;
    struct view view;
    if (!key_may_count(key)) return false;
    if (is_small(key) || key_string_element(key, &view)->increment_count) return true;
    for (const struct part *part = form_of(key) == FORM_LOOSE ? key->parts : NULL; part; part = part->next)
        for (size_t at = 0; kind_may_count(part->kind) && (field = table_next(&part->elements, &at));) {
            if (part->tally ? part->tally->counting : field_element(field, &view)->increment_count) return true;
            if (part->tally) break;
        }
    return false;
}

uint64_t key_live_elements(const struct key *key) {
    if (form_of(key) & FORM_PACKED) return packed_live(key);
    uint64_t count = is_small(key) ? small_count(key) : (uint64_t)element_live(&key->string);
    for (const struct part *part = is_small(key) ? NULL : key->parts; part; part = part->next) count += part_live(part) ? part->live : 0;
    return count;
}
