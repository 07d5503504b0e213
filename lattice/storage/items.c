/* How keys and fields are stored.
 *
 *   shard ── keys (table by key hash) ── key ── string (element)
 *                                           ├── expiry (element)
 *                                           └── parts, one for each type (table by field hash) ── element each
 *
 * This is the loose form of a key, with separate allocations. A key that was written once is a single allocation: name,
 * dot, value and expiry (packed.h). So is a key with few short elements (small.h). Concurrent writes need more room, so
 * they split such a key into separate elements. */
#include <assert.h>

#include "lattice/storage/field_order.h"
#include "lattice/storage/inline_ttls.h"

/* ------------------------------------------------------------------ tables The tables find items by hash. Packed items do
 * not store their hash, so it is computed from the name when needed. */

struct bytes key_name(const struct key *key) {
    return form_of(key) == FORM_LOOSE ? bytes_of(key->name, key->name_len) : packed_name(key);
}
struct bytes field_name(const struct field *field) {
    struct in_run *in = (struct in_run *)(uintptr_t)field;
    if (form_of(field) == FORM_LOOSE) return bytes_of(field->name, field->name_len);
    if (is_in_run(field)) return run_name(in->run, in->place, in->name);
    return is_small(field) ? small_name(field) : packed_name(field);
}

static bool same_key(void *item, const void *arg) { return bytes_equal(key_name(item), *(const struct bytes *)arg); }
bool field_is_named(void *item, const void *arg) { return bytes_equal(field_name(item), *(const struct bytes *)arg); }

struct key_record {
    const struct shard *shard;
    uint64_t hash;
    struct dot dot;
};

uint64_t key_hash(const struct shard *shard, const struct key *key) {
    return form_of(key) == FORM_LOOSE ? key->hash : hash_key(&shard->config.seed, packed_name(key));
}

uint64_t field_hash(const struct shard *shard, const struct field *field, enum kind kind) {
    return form_of(field) == FORM_LOOSE ? field->hash : shard_field_hash(shard, kind, field_name(field));
}

static inline bool key_has_hash(void *item, const void *arg) {
    const struct hash_ref *ref = arg;
    return key_hash(ref->shard, item) == ref->hash;
}

bool field_has_hash(void *item, const void *arg) {
    const struct hash_ref *ref = arg;
    return field_hash(ref->shard, item, kind_of(ref->hash)) == ref->hash;
}

/* A mutation writes one element: an item that holds it needs no hash to be known again. */
static bool is_key_of(void *item, const void *arg) {
    const struct key_record *ref = arg;
    if (form_of(item) & FORM_PACKED && packed_dot(item).v == ref->dot.v) return true;
    return key_hash(ref->shard, item) == ref->hash;
}

struct key_ref shard_ref(const struct shard *shard, struct bytes name) {
    return (struct key_ref){name, hash_key(&shard->config.seed, name)};
}

uint64_t shard_field_hash(const struct shard *shard, enum kind kind, struct bytes name) {
    if (!kind_has_field(kind)) return kind;
    return (hash_key(&shard->config.seed, name) & ~kind_mask(kind)) | kind;
}

/* A hash does not say to which database its key belongs. */
static struct key *find_in_all(const struct shard *shard, uint64_t hash, bool (*match)(void *item, const void *arg), const void *arg) {
    struct key *key = table_find(&shard->keys, hash, match, arg);
    for (const struct base *base = shard->bases; base && !key; base = base->next) key = table_find(&base->keys, hash, match, arg);
    return key;
}

struct key *shard_key_by_hash(const struct shard *shard, uint64_t hash) {
    struct hash_ref ref = {shard, hash};
    return find_in_all(shard, hash, key_has_hash, &ref);
}

struct key *shard_key_of(const struct shard *shard, uint64_t hash, struct dot dot) {
    struct key_record ref = {shard, hash, dot};
    return find_in_all(shard, hash, is_key_of, &ref);
}

struct key *shard_key_by_ref(const struct shard *shard, struct key_ref ref) {
    return table_find(shard_table(shard, ref.name), ref.hash, same_key, &ref.name);
}

static void hint(const struct table *table, uint64_t key_hash, enum shard_hint step) {
    if (step == SHARD_HINT_PLACE) table_expect(table, key_hash);
    if (step == SHARD_HINT_PLACE && table->notes) table_fetch(&table->notes[table_home(table, table_tag(key_hash))]);
    if (step == SHARD_HINT_KEY) table_expect_item(table, key_hash);
}

/* --------------------------------------------------------------- databases */

struct base *base_find(const struct shard *shard, unsigned database) {
    struct base *base = __atomic_load_n(&shard->bases, __ATOMIC_ACQUIRE);
    while (base && base->database != database) base = base->next;
    return base;
}

struct table *table_among_bases(const struct shard *shard, struct bytes name) {
    static struct table none;
    unsigned database = database_of(name);
    struct base *base = database ? base_find(shard, database) : NULL;
    return !database ? (struct table *)(uintptr_t)&shard->keys : base ? &base->keys : &none;
}

struct table *table_make(struct shard *shard, unsigned database) {
    if (!database) return &shard->keys;
    struct base *base = base_find(shard, database);
    if (base) return &base->keys;
    base = mem_zero(1, sizeof *base);
    base->database = database;
    base->next = shard->bases;
    __atomic_store_n(&shard->bases, base, __ATOMIC_RELEASE);
    return &base->keys;
}

uint64_t shard_key_total(const struct shard *shard) {
    uint64_t count = shard->keys.count;
    for (const struct base *base = shard->bases; base; base = base->next) count += base->keys.count;
    return count;
}

struct key *keys_next(const struct shard *shard, struct keys_at *at) {
    struct key *key = table_next(at->base ? &at->base->keys : &shard->keys, &at->slot);
    while (!key && (at->base = at->base ? at->base->next : shard->bases)) {
        at->slot = 0;
        key = table_next(&at->base->keys, &at->slot);
    }
    return key;
}

struct key **keys_list(const struct shard *shard, size_t *count) {
    struct key **keys = mem_alloc((shard_key_total(shard) + 1) * sizeof *keys), *key;
    *count = 0;
    for (struct keys_at at = {0}; (key = keys_next(shard, &at));) keys[(*count)++] = key;
    return keys;
}

void tables_trim(struct shard *shard) {
    if (!shard->keys.count) table_fini(&shard->keys, &shard->account);
    for (struct base *base = shard->bases; base; base = base->next)
        if (!base->keys.count) table_fini(&base->keys, &shard->account);
}

void shard_hint(const struct shard *shard, uint64_t key_hash, enum shard_hint step) {
    hint(&shard->keys, key_hash, step);
    if (step == SHARD_HINT_PLACE) table_fetch(&shard->cells[cell_index(key_hash, KIND_STRING)]);
    if (step == SHARD_HINT_PLACE && shard->expiring) table_fetch(&shard->cells[cell_index(key_hash, KIND_EXPIRY)]);
    if (shard->ghosts.strings.count) sorted_expect(&shard->ghosts.strings, key_hash, step == SHARD_HINT_KEY);
    for (const struct base *base = shard->bases; base; base = base->next) hint(&base->keys, key_hash, step);
}

struct field *small_by_hash(const struct shard *shard, const struct key *small, uint64_t hash) {
    struct small_walk walk = small_walk(small);
    enum kind kind = small_kind(small);
    if (kind != kind_of(hash)) return NULL;
    for (struct field *field; (field = small_next_stored(&walk));)
        if (small_may_have_hash(field, hash) && field_hash(shard, field, kind) == hash) return field;
    return NULL;
}

const struct table *key_fields(const struct key *key, enum kind kind) {
    static const struct table none;
    const struct part *part = key_part(key, kind);
    return part ? &part->elements : &none;
}

/* ------------------------------------------------------- loose and packed An item gets the loose form when an element no
 * longer fits, and is packed again after a change if it fits. */

size_t part_size(enum kind kind) {
    return sizeof(struct part) + (kind == KIND_FIELD_TTL ? sizeof(struct loose_ttl_index) : kind_has_order(kind) ? sizeof(struct ranked) : 0);
}

bool part_is_empty(const struct part *part) {
    if (part->elements.count) return false;
    return part->kind == KIND_FIELD_TTL ? !pairs_count(&part_ttl_index(part)->index) : !(kind_has_order(part->kind) && part->order->count);
}

struct part *part_make(struct shard *shard, struct key *key, enum kind kind) {
    struct part *part = key_part(key, kind);
    if (part) return part;
    assert(form_of(key) == FORM_LOOSE);
    part = mem_take(&shard->account, part_size(kind));
    memset(part, 0, part_size(kind));
    part->kind = kind;
    struct part **at = &key->parts;
    while (*at && (*at)->kind < kind) at = &(*at)->next;
    part->next = *at;
    *at = part;
    if (kind == KIND_FIELD_TTL) part_ttl_index(part)->ttl_index = ttl_index_empty(shard);
    return part;
}

/* The part must be empty. */
void part_free(struct shard *shard, struct key *key, struct part *part) {
    struct part **at = &key->parts;
    if (part->kind == KIND_FIELD_TTL) {
        pairs_fini(&part_ttl_index(part)->ends, &shard->aside);
        pairs_fini(&part_ttl_index(part)->index, &shard->aside);
    }
    while (*at != part) at = &(*at)->next;
    *at = part->next;
    part_fini(shard, part);
}

void part_fini(struct shard *shard, struct part *part) {
    tally_end(shard, part);
    table_fini(&part->elements, &shard->account);
    if (kind_has_order(part->kind)) ranked_fini(part->order, &shard->account);
    mem_give(&shard->account, part, part_size(part->kind));
}

/* Copies the sibling and the increments of a packed item to an element. */
static void unpack_into(struct shard *shard, const struct element *from, struct element *e) {
    const struct sibling *s = from->siblings;
    if (from->sibling_count) element_add(e, s->dot, s->clock, bytes_of(s->data, s->len), &shard->account);
    if (!from->increment_count) return;
    size_t bytes = from->increment_count * sizeof *from->increments;
    e->increments = memcpy(mem_take(&shard->account, bytes), from->increments, bytes);
    e->increment_count = from->increment_count;
}

double order_number(const struct order_key *key, const struct element *e) { return key->by ? key->by(e, key->replicas) : 0; }

static double rank_key(const void *field, const void *arg) {
    const struct order_key *key = arg;
    struct view view;
    return key->by ? key->by(field_element(field, &view), key->replicas) : 0;
}

struct order_key order_key(const struct shard *shard, enum kind kind) {
    return (struct order_key){type_table[type_of_kind(kind)].rank_by, shard->config.replicas};
}

static void add_element(struct shard *shard, struct part *part, struct bytes name, const struct element *e) {
    const struct sibling *s = e->siblings;
    struct run_write write = {name, bytes_of(s->data, s->len), s->dot, s->clock};
    struct in_run in;
    if (run_takes(name, s->len)) {
        runs_add(shard, part, RANK_UNKNOWN, &write, &in);
        return;
    }
    void *field = packed_new(name, e, NULL, &shard->account);
    table_insert(&part->elements, shard_field_hash(shard, part->kind, name), field, &shard->account);
    runs_join_order(shard, part, field);
}

/* Adds the elements of a small list or stream to a part, in the order in which they were written, as far as the first and the last one
 * tell. */
static void unpack_into_runs(struct shard *shard, const void *small, struct part *part) {
    const struct ranked *order = small_order(small);
    struct view first, last;
    bool back = small_view(small, ranked_at(order, 0), &first)->siblings->dot.v > small_view(small, ranked_at(order, order->count - 1), &last)->siblings->dot.v;
    for (uint64_t i = 0; i < order->count; i++) {
        struct view view;
        const struct field *field = ranked_at(order, back ? order->count - 1 - i : i);
        add_element(shard, part, field_name(field), small_view(small, field, &view));
        part->live++;
        part->timed += element_is_timed(&view.element);
    }
}

/* Makes a packed field of each element of the small collection. */
static void unpack_small(struct shard *shard, struct key *small, struct key *key) {
    struct small_walk walk = small_walk(small);
    struct part *part = part_make(shard, key, small_kind(small));
    struct order_key by = order_key(shard, part->kind);
    void *items[SMALL_SET_COUNT_MAX];
    if (kind_has_runs(part->kind)) {
        unpack_into_runs(shard, small, part);
        return;
    }
    for (void *element; (element = small_next_stored(&walk));) {
        struct view view;
        void *item = packed_new(small_name(element), small_view(small, element, &view), NULL, &shard->account);
        uint64_t hash = shard_field_hash(shard, part->kind, small_name(element));
        if (part->kind == KIND_FIELD) field_order_insert(shard, part, hash, item, small, element);
        else table_insert(&part->elements, hash, item, &shard->account);
        if (small_live(element)) items[part->live++] = item;
        shard->counted_bytes += loose_counted_bytes(part->kind, small_name(element), &view.element);
        part->timed += element_is_timed(&view.element);
    }
    if (kind_has_order(part->kind)) ranked_build(part->order, items, part->live, &(struct ranked_key){rank_key, &by}, &shard->account);
}

static void unpack_note(struct shard *shard, const struct key *noted, struct key *key) {
    struct noted_field room;
    struct view view;
    const struct field *note = noted_show(shard, noted, &room);
    struct part *part = part_make(shard, key, KIND_NOTE);
    void *item = packed_new(field_name(note), packed_view(note, &view), NULL, &shard->account);
    table_insert(&part->elements, field_hash(shard, note, KIND_NOTE), item, &shard->account);
    part->live++;
}

struct key *key_loosen(struct shard *shard, struct key *old, struct key_ref ref) {
    if (old && form_of(old) == FORM_LOOSE) return old;
    if (old && is_small(old)) small_sort(shard, old);
    struct key *key = mem_take(&shard->account, sizeof *key + ref.name.len);
    *key = (struct key){.form = FORM_LOOSE, .hash = ref.hash, .name_len = (uint32_t)ref.name.len};
    if (ref.name.len) memcpy(key->name, ref.name.data, ref.name.len);
    if (!old) {
        table_insert(table_make(shard, database_of(ref.name)), ref.hash, key, &shard->account);
        return key;
    }
    struct view view;
    key->lighter = !key_live(old); /* such as a key with only an expiry, which may get the field of a small hash */
    if (is_small(old) && small_has_elements(old)) unpack_small(shard, old, key);
    if (small_has_ttl_index(old)) inline_loosen(shard, old, key);
    if (packed_is_noted(old) && !noted_is_gone(old)) unpack_note(shard, old, key);
    unpack_into(shard, key_string_element(old, &view), &key->string);
    unpack_into(shard, packed_view_expiry(old, &view), &key->expiry);
    table_replace(shard_table(shard, ref.name), ref.hash, old, key);
    key_free(shard, old);
    return key;
}

struct field *field_loosen(struct shard *shard, struct table *table, struct field *old, uint64_t hash,
                                  struct bytes name) {
    struct field *field = mem_take(&shard->account, sizeof *field + name.len);
    *field = (struct field){.form = FORM_LOOSE, .hash = hash, .name_len = (uint32_t)name.len};
    if (name.len) memcpy(field->name, name.data, name.len);
    if (!old) {
        table_insert(table, hash, field, &shard->account);
        return field;
    }
    struct view view;
    unpack_into(shard, packed_view(old, &view), &field->element);
    table_replace(table, hash, old, field);
    packed_free(old, &shard->account);
    return field;
}

static bool element_empty(const struct element *e) { return !e->sibling_count && !e->increment_count; }

void field_free(struct shard *shard, struct field *field) {
    if (form_of(field) != FORM_LOOSE) {
        packed_free(field, &shard->account);
        return;
    }
    element_fini(&field->element, &shard->account);
    mem_give(&shard->account, field, sizeof *field + field->name_len);
}

void key_free(struct shard *shard, struct key *key) {
    if (is_small(key)) {
        small_free(key, &shard->account);
        return;
    }
    if (form_of(key) != FORM_LOOSE) {
        packed_free(key, &shard->account);
        return;
    }
    element_fini(&key->string, &shard->account);
    element_fini(&key->expiry, &shard->account);
    mem_give(&shard->account, key, sizeof *key + key->name_len);
}

static bool field_empty(const struct field *field) {
    return form_of(field) == FORM_LOOSE ? element_empty(&field->element) : packed_empty(field);
}

/* True if the field fits into a smaller form. */
static bool field_packs(const struct field *field) {
    return form_of(field) == FORM_LOOSE ? packed_takes(&field->element) : packed_has_slack(field);
}

/* ------------------------------------------------------------------- order
 * Parts whose type has an order keep their live elements in it. handle_begin_change notes an element's place, and handle_end_change
 * moves it if necessary. The order must not be searched in between. */

struct order_probe {
    struct order_key key;
    double of;
    struct bytes name;
};

static bool is_below(const void *field, const void *arg) {
    const struct order_probe *probe = arg;
    double key = rank_key(field, &probe->key);
    return key != probe->of ? key < probe->of : bytes_compare(field_name(field), probe->name) < 0;
}

static struct order_probe probe_for(const struct shard *shard, enum kind kind, const struct element *e, struct bytes name) {
    struct order_probe probe = {.key = order_key(shard, kind), .name = name};
    probe.of = order_number(&probe.key, e);
    return probe;
}

/* Where an element with this name is, or belongs. */
uint64_t order_rank(const struct shard *shard, enum kind kind, const struct ranked *order, const struct element *e, struct bytes name) {
    struct order_probe probe = probe_for(shard, kind, e, name);
    return ranked_find(order, probe.of, is_below, &probe);
}

struct ranked_place part_place(const struct shard *shard, const struct part *part, const struct field *field) {
    struct view view;
    struct order_probe probe = probe_for(shard, part->kind, field_element(field, &view), field_name(field));
    return ranked_place_of(part->order, field, probe.of, is_below, &probe);
}

uint64_t part_rank(const struct shard *shard, const struct part *part, const struct field *field) {
    if (!type_table[type_of_kind(part->kind)].rank_by) return order_below(part->order, field_name(field));
    return part_place(shard, part, field).rank;
}

bool part_stay_or_leave(struct shard *shard, struct part *part, struct ranked_place place, struct field *field, const struct element *e) {
    if (place.slot && element_live(e)) {
        struct order_probe probe = probe_for(shard, part->kind, e, field_name(field));
        if (is_below(place.slot[-1], &probe) && !is_below(place.slot[1], &probe)) {
            *place.slot = field;
            return true;
        }
    }
    ranked_remove(part->order, place.rank, &shard->account);
    return false;
}

const struct ranked *small_order(const void *small) {
    static _Thread_local void *elements[SMALL_SET_COUNT_MAX + 1];
    static _Thread_local struct ranked order;
    struct small_walk walk = small_walk(small);
    uint64_t count = 0;
    while ((elements[count] = small_next(&walk))) count++;
    order = (struct ranked){.slots = elements, .count = count & 0xff, .width = count & 0xff};
    return &order;
}

const void *small_place(const struct shard *shard, const void *small, const struct element *e, struct bytes name) {
    enum kind kind = small_kind(small);
    if (!kind_has_order(kind)) return kind == KIND_FIELD ? field_order_by_clock(small, e) : NULL;
    struct order_probe probe = probe_for(shard, kind, e, name);
    const void *first = small_first(small);
    if (!first || !is_below(first, &probe)) return first; /* lists mostly grow at their ends */
    const struct ranked *order = small_order(small);
    if (is_below(ranked_at(order, order->count - 1), &probe)) return NULL;
    uint64_t rank = ranked_find(order, probe.of, is_below, &probe);
    return ranked_at(order, rank);
}

void small_sort(const struct shard *shard, void *small) {
    if (!(form_of(small) & FORM_UNSORTED)) return;
    *(uint8_t *)small &= (uint8_t)~FORM_UNSORTED;
    for (uint32_t i = 1; i < small_count(small); i++) {
        struct ranked sorted = *small_order(small);
        struct field *field = ranked_at(&sorted, i);
        struct view view;
        sorted.count = sorted.width = i & 0xff;
        uint64_t rank = order_rank(shard, small_kind(small), &sorted, field_element(field, &view), field_name(field));
        if (rank < i) small_move(field, ranked_at(&sorted, rank));
    }
}

void part_leave_order(struct shard *shard, struct part *part, const struct field *field) {
    const void *left = ranked_remove(part->order, part_rank(shard, part, field), &shard->account);
    assert(left == field);
    (void)left;
}

void part_join_order(struct shard *shard, struct part *part, struct field *field) {
    struct order_key key = order_key(shard, part->kind);
    struct view view;
    if (kind_has_runs(part->kind)) {
        runs_join_order(shard, part, field);
        return;
    }
    uint64_t rank = order_rank(shard, part->kind, part->order, field_element(field, &view), field_name(field));
    ranked_insert(part->order, rank, field, &(struct ranked_key){rank_key, &key}, &shard->account);
}

/* field_settle for an element in a run. */
static void in_run_settle(struct shard *shard, struct key *key, struct part *part, const struct in_run *in) {
    if (run_has(in->run, in->place)) return;
    runs_settle(shard, part, in->run);
    if (part_is_empty(part)) part_free(shard, key, part);
    key->lighter = true;
}

/* Returns the field's new address. */
static struct field *field_pack(struct shard *shard, struct key *key, struct part *part, struct field *field, uint64_t hash) {
    struct view view;
    struct trailer trailer;
    void *packed = packed_new(field_name(field), field_element(field, &view), NULL, &shard->account);
    table_replace(&part->elements, hash, field, packed);
    if (kind_has_order(part->kind) && field_live(field)) ranked_replace(part->order, part_rank(shard, part, field), packed);
    if (packed_is_host(field)) {
        inline_read(shard, key, field, &trailer);
        packed = inline_restore(shard, key, packed, hash, &trailer);
    }
    key->lighter = true;
    field_free(shard, field);
    return packed;
}

void field_settle(struct shard *shard, struct key *key, struct field *field, uint64_t hash) {
    struct part *part = key_part(key, kind_of(hash));
    struct table *table = &part->elements;
    if (is_in_run(field)) {
        in_run_settle(shard, key, part, (const struct in_run *)field);
        return;
    }
    if (packed_is_host(field)) field = inline_trim(shard, key, field, hash);
    if (field_empty(field)) {
        table_remove(table, hash, field, &shard->account);
        if (!table->count) table_fini(table, &shard->account);
        if (part_is_empty(part)) part_free(shard, key, part);
        key->lighter = true;
        field_free(shard, field);
        return;
    }
    if (field_packs(field)) field = field_pack(shard, key, part, field, hash);
    if (key->parts->next && key_fields(key, KIND_FIELD_TTL)->count) inline_adopt(shard, key, field, hash);
}

static bool key_empty(const struct key *key) {
    if (form_of(key) != FORM_LOOSE) return packed_empty(key);
    return element_empty(&key->string) && element_empty(&key->expiry) && !key->parts;
}

void parts_free(struct shard *shard, struct key *key) {
    struct field *field;
    while (key->parts) {
        if (kind_has_runs(key->parts->kind)) runs_free(shard, key->parts); /* first, since it looks at all items of the order */
        for (size_t at = 0; (field = table_next(&key->parts->elements, &at));) field_free(shard, field);
        part_free(shard, key, key->parts);
    }
}

#define SMALL_AGAIN_COUNT_MAX (SMALL_COUNT_MAX / 2) /* well below the limit for small collections, so that a key does not change back and forth */
#define SMALL_AGAIN_BYTES_MAX (SMALL_BYTES_MAX / 2)
#define SMALL_AGAIN_TRAILERS_MAX (SMALL_BYTES_MAX / 4) /* more bytes for a hash with field TTLs */
#define PACKED_BYTES 15u /* of an element, besides its name and value */

/* True if the element has one write and no increments. */
static bool is_plain(const struct field *field) {
    return is_in_run(field) || (form_of(field) & (FORM_PACKED | FORM_WRITE | FORM_COUNTED)) == (FORM_PACKED | FORM_WRITE);
}

/* True if no other part follows, except for inline field TTLs. */
static bool is_only_part(const struct part *part) {
    const struct part *next = part->next;
    return !next || (next->kind == KIND_FIELD_TTL && !next->elements.count && !next->next);
}

/* True if the key is likely to fit into a small collection. This is checked after an element was removed or packed, not at each write. */
static bool becomes_small(const struct key *key) {
    const struct part *part = key->parts;
    struct part_walk walk = {.part = part};
    size_t bytes = 0, bytes_max = SMALL_AGAIN_BYTES_MAX + (part->next ? SMALL_AGAIN_TRAILERS_MAX : 0);
    if (!key->lighter || kind_is_remark(part->kind) || !is_only_part(part) || part->live > SMALL_AGAIN_COUNT_MAX || part->elements.count > SMALL_AGAIN_COUNT_MAX || !element_empty(&key->string))
        return false;
    for (const struct field *field; (field = part_next(&walk));) {
        struct view view;
        bool fits = is_plain(field) || (form_of(field) != FORM_LOOSE && !part->next); /* a trailer refers to its field's write */
        if (!fits || packed_trailer(field).len > SMALL_TRAILER_MAX) return false;
        size_t size = is_in_run(field) ? PACKED_BYTES + field_name(field).len + field_element(field, &view)->siblings->len : packed_size(field);
        bytes += size;
        if (field_name(field).len > SMALL_NAME_MAX || size > SMALL_ELEMENT_MAX || bytes > bytes_max) return false;
    }
    return true;
}

/* Adds a field of a loose key to *small, which is NULL at first. False if it does not fit. */
static bool add_to_small(struct shard *shard, const struct key *key, const struct field *field, bool is_pinned, void **small) {
    enum kind kind = key->parts->kind;
    struct view view, expiry;
    uint8_t room[SMALL_WRITE_ROOM];
    const struct element *e = field_element(field, &view);
    struct small_write write = small_write_of(*small, field_name(field), field_hash(shard, field, kind), e, room);
    write.is_pinned = is_pinned;
    if (!small_takes(*small, NULL, &write)) return false;
    if (*small) small_put(small, NULL, part_has_ranks(key->parts) ? NULL : small_place(shard, *small, e, write.name), &write, &shard->account);
    else *small = small_new(key_name(key), key_expiry_element(key, &expiry), kind, &write, &shard->account);
    return true;
}

/* NULL if the key does not fit. */
static void *small_from(struct shard *shard, const struct key *key) {
    struct part_walk walk = {.part = key->parts};
    void *small = NULL;
    const struct field *field;
    bool has_ranks = part_has_ranks(key->parts), fits = true, is_pinned;
    for (size_t at = 0; fits && has_ranks && (field = ranked_field_next(key->parts, &at, &is_pinned));)
        fits = add_to_small(shard, key, field, is_pinned, &small);
    while (fits && (field = part_next(&walk)))
        if (!has_ranks || !field_live(field)) fits = add_to_small(shard, key, field, false, &small);
    if (!fits && small) small_free(small, &shard->account);
    if (!fits) return NULL;
    struct view view;
    for (struct small_walk all = small_walk(small); (field = small_next(&all));)
        shard->counted_bytes -= loose_counted_bytes(key->parts->kind, small_name(field), small_view(NULL, field, &view));
    if (key->parts->next) inline_pack(shard, key, &small);
    return small;
}

static const struct field *first_note(const struct key *key) { return table_next(&key->parts->elements, &(size_t){0}); }

/* True if all that the key has besides a string and an expiry is a note that fits behind them. */
static bool becomes_noted(const struct shard *shard, const struct key *key) {
    const struct part *part = key->parts;
    struct view view;
    if (part->kind != KIND_NOTE || part->next || part->elements.count != 1) return false;
    if (key->string.sibling_count != 1 || key->string.increment_count || !is_plain(first_note(key))) return false;
    return noted_takes(shard, key->string.siblings, field_name(first_note(key)), packed_view(first_note(key), &view)->siblings);
}

static void *noted_from(struct shard *shard, const struct key *key) {
    struct view view;
    void *packed = packed_new(key_name(key), &key->string, &key->expiry, &shard->account);
    return noted_add(packed, packed_view(first_note(key), &view)->siblings, &shard->account);
}

/* True if the key fits into a smaller form. */
static bool key_packs(const struct shard *shard, const struct key *key) {
    if (form_of(key) != FORM_LOOSE) return packed_has_slack(key);
    if (key->string.sibling_count && sibling_is_patchable(key->string.siblings)) return false;
    return !key->verdict && packed_takes(&key->string) && key->expiry.sibling_count <= 1 && (!key->parts || becomes_small(key) || becomes_noted(shard, key));
}

bool key_live(const struct key *key) {
    if (form_of(key) != FORM_LOOSE) return packed_live(key);
    for (const struct part *part = key->parts; part; part = part->next)
        if (part_live(part)) return true;
    return element_live(&key->string);
}

bool key_is_only_note(const struct key *key) {
    return form_of(key) == FORM_LOOSE && !key_live(key) && !key->expiry.sibling_count && key_part(key, KIND_NOTE);
}

bool key_may_count(const struct key *key) { return is_small(key) ? small_has_counts(key) : form_of(key) == FORM_LOOSE || form_of(key) & FORM_COUNTED; }

/* NULL: the key does not fit after all. */
static void *pack_key(struct shard *shard, const struct key *key) {
    struct view string, expiry;
    if (form_of(key) == FORM_LOOSE && key->parts) return key->parts->kind == KIND_NOTE ? noted_from(shard, key) : small_from(shard, key);
    return packed_new(key_name(key), key_string_element(key, &string), key_expiry_element(key, &expiry), &shard->account);
}

static void count_live(struct shard *shard, const struct key *key, bool was_live, bool live) {
    uint64_t more = (uint64_t)live - (uint64_t)was_live;
    if (!more) return;
    __atomic_store_n(&shard->live, shard->live + more, __ATOMIC_RELAXED);
    struct base *base = shard->bases ? base_find(shard, database_of(key_name(key))) : NULL;
    if (base) __atomic_store_n(&base->live, base->live + more, __ATOMIC_RELAXED);
}

/* True if it has changed. */
static bool renew_verdict(struct shard *shard, struct key *key) {
    uint16_t before = key->verdict;
    key->verdict = lifetime_verdict(shard, key);
    return key->verdict != before;
}

static struct key *settle_small_ttls(struct shard *shard, struct key *key, uint64_t hash) {
    key = inline_trim_small(shard, key, hash);
    bool has_only_ttls = small_has_ttl_index(key) && !small_count(key);
    return has_only_ttls ? key_loosen(shard, key, (struct key_ref){key_name(key), hash}) : key;
}

void key_recount(struct shard *shard, struct key *key, uint64_t hash, bool was_live) {
    bool live = key_live(key), renewed = form_of(key) == FORM_LOOSE && renew_verdict(shard, key);
    count_live(shard, key, was_live, live);
    bool may_have_ghosts = !shard_is_whole(shard) && (!was_live || key_is_partial(shard, hash));
    if (!live || renewed || may_have_ghosts || shard->tells_keys || shard->tells_all) shard->hooks->key_changed(shard, key, hash, was_live, renewed);
}

void key_shape(struct shard *shard, struct key *key, uint64_t hash, bool was_live) {
    if (small_has_ttl_index(key)) key = settle_small_ttls(shard, key, hash);
    if (packed_is_noted(key) && packed_has_slack(key) && !noted_is_gone(key)) /* the note has outlived the value or the expiry */
        key = key_loosen(shard, key, (struct key_ref){key_name(key), hash});
    key_recount(shard, key, hash, was_live);
    if (is_small(key) && small_has_elements(key)) {
        small_sort(shard, key);
        struct key *trimmed = small_has_slack(key) ? small_trim(key, &shard->account) : key;
        if (trimmed != key) table_replace(shard_table(shard, key_name(trimmed)), hash, key, trimmed);
        return;
    }
    void *packed;
    if (key_empty(key)) {
        struct table *table = shard_table(shard, key_name(key));
        table_remove(table, hash, key, &shard->account);
        if (!table->count) table_fini(table, &shard->account);
    } else if (key_packs(shard, key) && (packed = pack_key(shard, key))) {
        table_replace(shard_table(shard, key_name(key)), hash, key, packed);
    } else {
        if (form_of(key) == FORM_LOOSE) key->lighter = false;
        return;
    }
    if (form_of(key) == FORM_LOOSE) parts_free(shard, key);
    key_free(shard, key);
}

/* Collects the fields that change first, because removing one moves others in the table. Then goes backwards, which moves
 * none. */
static void fields_settle(struct shard *shard, struct key *key, const struct part *part) {
    const struct table *table = &part->elements;
    enum kind kind = part->kind;
    struct field **changes = mem_alloc(table->count * sizeof *changes), *field;
    size_t count = 0, at = 0;
    while ((field = table_next(table, &at))) {
        if (!field_empty(field) && !field_packs(field) && !inline_has_slack(field)) continue;
        changes[count++] = field;
    }
    while (count--) field_settle(shard, key, changes[count], field_hash(shard, changes[count], kind));
    mem_free(changes);
}

static void part_settle(struct shard *shard, struct key *key, struct part *part) {
    if (kind_has_runs(part->kind)) {
        uint64_t had = part->order->count;
        runs_settle_all(shard, part);
        if (part->order->count != had) key->lighter = true;
    }
    if (part->elements.count) fields_settle(shard, key, part);
    else if (part_is_empty(part)) part_free(shard, key, part);
}

static void settle(struct shard *shard, struct key *key, uint64_t hash, bool was_live, bool large_too) {
    for (struct part *part = form_of(key) == FORM_LOOSE ? key->parts : NULL, *next; part; part = next) {
        next = part->next;
        if (large_too || !part->tally) part_settle(shard, key, part);
    }
    key_shape(shard, key, hash, was_live);
}

void key_settle(struct shard *shard, struct key *key, uint64_t hash, bool was_live) { settle(shard, key, hash, was_live, true); }
void key_settle_small(struct shard *shard, struct key *key, uint64_t hash, bool was_live) { settle(shard, key, hash, was_live, false); }

void key_renew_verdict(struct shard *shard, struct key *key, uint64_t hash) {
    if (!key_lacks_verdict(shard, key)) return;
    struct buf name = {0};
    buf_put_bytes(&name, key_name(key));
    key_shape(shard, key_loosen(shard, key, (struct key_ref){buf_bytes(&name), hash}), hash, true);
    buf_fini(&name);
}

int element_name_compare(const struct element_name *a, const struct element_name *b) {
    if (a->key_hash != b->key_hash) return a->key_hash < b->key_hash ? -1 : 1;
    if (kind_of(a->field_hash) != kind_of(b->field_hash)) return kind_of(a->field_hash) < kind_of(b->field_hash) ? -1 : 1;
    return (a->field_hash > b->field_hash) - (a->field_hash < b->field_hash);
}
