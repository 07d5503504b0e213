#include "lattice/storage/field_ttl.h"

#include "core/big_endian.h"
#include "core/rng.h"
#include "lattice/storage/inline_ttls.h"
#include "lattice/values/past.h"
#include "lattice/values/revived.h"

#define TIME_NEVER ((UINT64_C(1) << 8 * FIELD_TTL_TIME_BYTES) - 1)
#define NO_END INT64_MIN

/* ------------------------------------------------------------------ entries */

struct entry {
    int64_t at_ms;
    uint32_t root, tie;
};

static void put_number(struct buf *out, uint64_t number, unsigned bytes) {
    number = htobe64(number);
    buf_put(out, (const uint8_t *)&number + sizeof number - bytes, bytes);
}

static void put_entry(struct buf *out, struct entry entry) {
    assert(entry.at_ms == EXPIRY_NEVER || (entry.at_ms > 0 && (uint64_t)entry.at_ms < TIME_NEVER));
    put_number(out, entry.at_ms == EXPIRY_NEVER ? TIME_NEVER : (uint64_t)entry.at_ms, FIELD_TTL_TIME_BYTES);
    put_number(out, entry.root, FIELD_TTL_TIE_BYTES);
    put_number(out, entry.tie, FIELD_TTL_TIE_BYTES);
}

struct entry_walk {
    const struct element *ttl;
    uint32_t sibling, at;
};

static bool next_entry(struct entry_walk *w, struct entry *out) {
    for (; w->sibling < w->ttl->sibling_count; w->sibling++, w->at = 0) {
        const struct sibling *s = &w->ttl->siblings[w->sibling];
        if (s->len - w->at < FIELD_TTL_ENTRY_BYTES) continue;
        const uint8_t *at = s->data + w->at;
        uint64_t time = take_big_endian(at, FIELD_TTL_TIME_BYTES);
        out->at_ms = time == TIME_NEVER ? EXPIRY_NEVER : time ? (int64_t)time : 1;
        out->root = (uint32_t)take_big_endian(at + FIELD_TTL_TIME_BYTES, FIELD_TTL_TIE_BYTES);
        out->tie = (uint32_t)take_big_endian(at + FIELD_TTL_TIME_BYTES + FIELD_TTL_TIE_BYTES, FIELD_TTL_TIE_BYTES);
        w->at += FIELD_TTL_ENTRY_BYTES;
        return true;
    }
    return false;
}

/* ------------------------------------------------------------ which TTL applies */

/* A field and its TTLs. Must not be copied, since the elements may point into the views. */
struct elements {
    const struct replicas *replicas;
    const struct element *value, *ttls[FIELD_TTL_SORTS];
    struct trailer trailer;
    struct view views[FIELD_TTL_SORTS + 1];
};

void field_ttl_name(struct buf *out, struct bytes field, enum field_ttl_sort sort) {
    buf_set(out, field);
    buf_put(out, &(uint8_t){(uint8_t)sort}, 1);
}

struct bytes field_ttl_name_in(uint8_t *room, struct bytes field, enum field_ttl_sort sort) {
    if (field.len) memcpy(room, field.data, field.len);
    room[field.len] = (uint8_t)sort;
    return bytes_of(room, field.len + 1);
}

uint64_t field_ttl_hash(const struct shard *shard, struct bytes field, enum field_ttl_sort sort) {
    uint8_t few[SMALL_NAME_MAX + 1], *room = field.len < sizeof few ? few : mem_alloc(field.len + 1);
    uint64_t hash = shard_field_hash(shard, KIND_FIELD_TTL, field_ttl_name_in(room, field, sort));
    if (room != few) mem_free(room);
    return hash;
}

struct ttl_ref {
    struct bytes field;
    enum field_ttl_sort sort;
};

static bool is_ttl_of(void *item, const void *arg) {
    const struct ttl_ref *ref = arg;
    struct bytes name = field_name(item);
    return name.len && name.data[name.len - 1] == ref->sort && bytes_equal(field_ttl_field(name), ref->field);
}

struct field *field_ttl_separate(const struct shard *shard, const struct key *key, struct bytes field, enum field_ttl_sort sort) {
    const struct table *table = key_fields(key, KIND_FIELD_TTL);
    return table->count ? table_find(table, field_ttl_hash(shard, field, sort), is_ttl_of, &(struct ttl_ref){field, sort}) : NULL;
}

/* `field` is NULL if the value is absent. */
static void read_elements(const struct shard *shard, const struct key *key, const struct field *field, struct bytes name,
                          struct elements *e) {
    static const struct element nothing;
    struct view *view = &e->views[FIELD_TTL_SORTS];
    e->replicas = shard->config.replicas;
    e->value = !field ? &nothing : is_small(key) ? small_view(key, field, view) : field_element(field, view);
    inline_read(shard, key, field, &e->trailer);
    for (enum field_ttl_sort sort = 0; sort < FIELD_TTL_SORTS; sort++) {
        view = &e->views[sort];
        view->one = ttl_sibling(&e->trailer.ttls[sort]);
        view->element = (struct element){.siblings = &view->one, .sibling_count = view->one.dot.v != 0};
        const struct field *separate = view->one.dot.v ? NULL : field_ttl_separate(shard, key, name, sort);
        e->ttls[sort] = separate ? field_element(separate, view) : &view->element;
    }
}

/* Returns the field's hash. */
static uint64_t find_elements(const struct shard *shard, const struct key *key, struct bytes name, struct elements *e) {
    uint64_t hash = shard_field_hash(shard, KIND_FIELD, name);
    read_elements(shard, key, inline_host(key, name, hash), name, e);
    return hash;
}

/* The result is odd, since 0 stands for a field with only increments. */
uint32_t field_ttl_tie(const struct replicas *replicas, const struct sibling *value) {
    struct replica_id id = replicas_id(replicas, dot_replica(value->dot));
    uint64_t state = clock_of(value->clock) ^ id.incarnation;
    state = rng_mix(&state) ^ id.node;
    return (uint32_t)rng_mix(&state) | 1U;
}

/* The time is NO_END if no TTL is meant for this value. A revived value stands for the old field and the new one, so it takes any given
 * time. */
static struct entry end_of_value(const struct elements *e, const struct sibling *value) {
    uint32_t tie = field_ttl_tie(e->replicas, value);
    struct entry end = {NO_END, tie, tie}, one;
    for (struct entry_walk w = {.ttl = e->ttls[FIELD_TTL_CARRIED]}; next_entry(&w, &one);)
        if (one.tie == tie && (one.at_ms > end.at_ms || (one.at_ms == end.at_ms && one.root > end.root))) end = one;
    int64_t given_ms = NO_END;
    for (struct entry_walk w = {.ttl = e->ttls[FIELD_TTL_GIVEN]}; next_entry(&w, &one);)
        if ((one.root == end.root || is_revived(KIND_FIELD, value->clock)) && one.at_ms > given_ms) given_ms = one.at_ms;
    if (given_ms != NO_END) end.at_ms = given_ms;
    return end;
}

int64_t field_end_of_value(const struct shard *shard, const struct key *key, struct bytes name, const struct sibling *value) {
    struct elements e;
    find_elements(shard, key, name, &e);
    int64_t end_ms = end_of_value(&e, value).at_ms;
    return end_ms == NO_END ? EXPIRY_NEVER : end_ms;
}

/* Only the first entry of each write counts, since the others belong to losing values. */
static struct entry latest_in(const struct element *ttl) {
    struct entry latest = {.at_ms = NO_END}, one;
    for (struct entry_walk w = {.ttl = ttl}; next_entry(&w, &one); w.sibling++, w.at = 0)
        if (one.at_ms > latest.at_ms || (one.at_ms == latest.at_ms && one.root > latest.root)) latest = one;
    return latest;
}

int64_t field_ttl_time(struct sibling ttl) { return latest_in(&(struct element){.siblings = &ttl, .sibling_count = 1}).at_ms; }

static bool has_write_of(const struct element *ttl, uint32_t replica) {
    for (uint32_t i = 0; i < ttl->sibling_count; i++)
        if (dot_replica(ttl->siblings[i].dot) == replica) return true;
    return false;
}

/* Increments of retired replicas no longer tell who made them. */
static bool all_have_carried(const struct elements *e) {
    for (uint32_t i = 0; i < e->value->increment_count; i++) {
        const struct increment *one = &e->value->increments[i];
        if (increment_live(one) && !has_write_of(e->ttls[FIELD_TTL_CARRIED], one->replica) && !replica_is_past(e->replicas, one->replica))
            return false;
    }
    return true;
}

/* True if the value's writer later incremented the field without it. The value's removal is then in flight. */
static bool is_outlived(const struct elements *e, const struct sibling *value) {
    const struct element *ttl = e->ttls[FIELD_TTL_CARRIED];
    for (uint32_t i = 0; i < ttl->sibling_count && e->value->increment_count; i++)
        if (dot_replica(ttl->siblings[i].dot) == dot_replica(value->dot) && dot_counter(ttl->siblings[i].dot) > dot_counter(value->dot))
            return true;
    return false;
}

/* Increments may arrive before the value that they were added to. So they keep the root and the tie of their TTL. */
static struct entry end_of_field(const struct elements *e) {
    const struct sibling *value = e->value->sibling_count ? element_newest(e->value, e->replicas) : NULL;
    struct entry end = value ? end_of_value(e, value) : (struct entry){.at_ms = NO_END};
    if (value && (end.at_ms != NO_END || !is_outlived(e, value))) return end;
    end = latest_in(e->ttls[FIELD_TTL_GIVEN]);
    return end.at_ms == NO_END && all_have_carried(e) ? latest_in(e->ttls[FIELD_TTL_CARRIED]) : end;
}

struct field_life field_life(const struct shard *shard, const struct key *key, struct bytes name) {
    struct elements e;
    uint64_t hash = find_elements(shard, key, name, &e);
    struct field_life life = {.field_hash = hash, .is_live = element_live(e.value), .end_ms = EXPIRY_NEVER};
    for (enum field_ttl_sort sort = 0; sort < FIELD_TTL_SORTS && !life.field_ttl_hash; sort++) {
        if (!e.ttls[sort]->sibling_count) continue;
        life.field_ttl_hash = field_ttl_hash(shard, name, sort);
        life.origin = dot_replica(element_newest(e.ttls[sort], e.replicas)->dot);
    }
    if (!life.is_live || !life.field_ttl_hash) return life;
    struct entry end = end_of_field(&e);
    life.root = end.root;
    life.has_end = end.at_ms != NO_END;
    if (life.has_end) life.end_ms = end.at_ms;
    return life;
}

int64_t field_end(const struct shard *shard, const struct key *key, const struct field *field) {
    struct elements e;
    read_elements(shard, key, field, field_name(field), &e);
    int64_t end_ms = element_live(e.value) ? end_of_field(&e).at_ms : NO_END;
    return end_ms == NO_END ? EXPIRY_NEVER : end_ms;
}

uint32_t field_tie(const struct shard *shard, const struct key *key, struct bytes name) {
    struct elements e;
    find_elements(shard, key, name, &e);
    return e.value->sibling_count ? field_ttl_tie(e.replicas, element_newest(e.value, e.replicas)) : 0;
}

int64_t field_expiry(const struct shard *shard, const struct key *key, const struct field *field) {
    shard_assert_held(shard);
    return key_ttl_index(key) ? field_end(shard, key, field) : EXPIRY_NEVER;
}

void field_ttl_text(const struct shard *shard, const struct key *key, struct bytes name, enum field_ttl_sort sort, int64_t at_ms,
                    struct buf *out) {
    struct elements e;
    find_elements(shard, key, name, &e);
    struct entry own = end_of_field(&e);
    own.at_ms = at_ms;
    put_entry(out, own);
    for (uint32_t i = 0; e.value->sibling_count > 1 && i < e.value->sibling_count; i++) {
        struct entry other = end_of_value(&e, &e.value->siblings[i]);
        /* A value of this node without an expiry gets an entry too, or is_outlived would be true for it. */
        if (other.at_ms == NO_END && sort == FIELD_TTL_CARRIED && dot_replica(e.value->siblings[i].dot) == self_of(shard))
            other.at_ms = EXPIRY_NEVER;
        if (other.at_ms != NO_END && (sort == FIELD_TTL_GIVEN ? other.root != own.root : other.tie != own.tie)) put_entry(out, other);
    }
}

void field_ttl_text_of_new(const struct shard *shard, const struct key *key, struct bytes name, const uint32_t *root, int64_t at_ms,
                           struct buf *out) {
    struct elements e;
    find_elements(shard, key, name, &e);
    assert(e.value->sibling_count == 1);
    uint32_t tie = field_ttl_tie(e.replicas, e.value->siblings);
    put_entry(out, (struct entry){at_ms, root ? *root : tie, tie});
}

/* ------------------------------------------------------------------- changes */

/* False if the element is neither a field of a hash nor a TTL of one. */
static bool life_at(const struct shard *shard, const struct handle *handle, struct field_life *out) {
    enum kind kind = kind_of(handle->field_hash);
    if (kind != KIND_FIELD && kind != KIND_FIELD_TTL) return false;
    struct bytes name = handle->field ? field_name(handle->field) : handle->field_name;
    if (kind == KIND_FIELD_TTL && !name.len) return false;
    *out = field_life(shard, handle->key, kind == KIND_FIELD_TTL ? field_ttl_field(name) : name);
    return true;
}

void field_ttl_begin_change(struct shard *shard, struct handle *handle) { (void)life_at(shard, handle, &shard->was_life); }

/* The new TTL index has the field's current expiry, but field_ttl_end_change expects the one before the change. */
void field_ttl_loosened(struct shard *shard, const struct handle *handle) {
    struct field_life is;
    if (life_at(shard, handle, &is)) ttl_index_move(shard, handle->key, is.field_hash, is.end_ms, shard->was_life.end_ms);
}

static bool is_shown(const struct ttl_index *ttl_index, const struct field_life *life) {
    return life->is_live && life->end_ms > ttl_index->held_until_ms;
}

void field_ttl_end_change(struct shard *shard, struct handle *handle) {
    struct ttl_index *ttl_index = key_ttl_index(handle->key);
    const struct field_life *was = &shard->was_life;
    struct field_life is;
    if (!life_at(shard, handle, &is)) return;
    bool same_end = was->end_ms == is.end_ms;
    ttl_index_move(shard, handle->key, is.field_hash, was->end_ms, is.end_ms);
    handle->is_unseen =
        (!is_shown(ttl_index, was) && !is_shown(ttl_index, &is)) || (kind_of(handle->field_hash) == KIND_FIELD_TTL && same_end);
    handle->field_ends = life_is_timed(&is);
    if (!handle->is_same) shard->hooks->life_changed(shard, handle->key, handle->key_hash, &is);
}
