#include "lattice/storage/terms.h"

#include "core/big_endian.h"
#include "core/rng.h"
#include "lattice/storage/inline_terms.h"
#include "lattice/values/past.h"
#include "lattice/values/revived.h"

#define TIME_NEVER ((UINT64_C(1) << 8 * TERM_TIME_BYTES) - 1)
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
    put_number(out, entry.at_ms == EXPIRY_NEVER ? TIME_NEVER : (uint64_t)entry.at_ms, TERM_TIME_BYTES);
    put_number(out, entry.root, TERM_TIE_BYTES);
    put_number(out, entry.tie, TERM_TIE_BYTES);
}

struct entry_walk {
    const struct element *term;
    uint32_t sibling, at;
};

static bool next_entry(struct entry_walk *w, struct entry *out) {
    for (; w->sibling < w->term->sibling_count; w->sibling++, w->at = 0) {
        const struct sibling *s = &w->term->siblings[w->sibling];
        if (s->len - w->at < TERM_ENTRY_BYTES) continue;
        const uint8_t *at = s->data + w->at;
        uint64_t time = take_big_endian(at, TERM_TIME_BYTES);
        out->at_ms = time == TIME_NEVER ? EXPIRY_NEVER : time ? (int64_t)time : 1;
        out->root = (uint32_t)take_big_endian(at + TERM_TIME_BYTES, TERM_TIE_BYTES);
        out->tie = (uint32_t)take_big_endian(at + TERM_TIME_BYTES + TERM_TIE_BYTES, TERM_TIE_BYTES);
        w->at += TERM_ENTRY_BYTES;
        return true;
    }
    return false;
}

/* ------------------------------------------------------------ which TTL applies */

/* A field and its TTLs. Must not be copied, since the elements may point into the views. */
struct elements {
    const struct replicas *replicas;
    const struct element *value, *terms[TERM_SORTS];
    struct trailer trailer;
    struct view views[TERM_SORTS + 1];
};

void term_name(struct buf *out, struct bytes field, enum term_sort sort) {
    out->len = 0;
    buf_put_bytes(out, field);
    buf_put(out, &(uint8_t){(uint8_t)sort}, 1);
}

struct bytes term_name_in(uint8_t *room, struct bytes field, enum term_sort sort) {
    if (field.len) memcpy(room, field.data, field.len);
    room[field.len] = (uint8_t)sort;
    return bytes_of(room, field.len + 1);
}

uint64_t term_hash(const struct shard *shard, struct bytes field, enum term_sort sort) {
    uint8_t few[SMALL_NAME_MAX + 1], *room = field.len < sizeof few ? few : mem_alloc(field.len + 1);
    uint64_t hash = shard_field_hash(shard, KIND_TERM, term_name_in(room, field, sort));
    if (room != few) mem_free(room);
    return hash;
}

struct term_ref {
    struct bytes field;
    enum term_sort sort;
};

static bool is_term_of(void *item, const void *arg) {
    const struct term_ref *ref = arg;
    struct bytes name = field_name(item);
    return name.len && name.data[name.len - 1] == ref->sort && bytes_equal(term_field(name), ref->field);
}

struct field *term_separate(const struct shard *shard, const struct key *key, struct bytes field, enum term_sort sort) {
    const struct table *table = key_fields(key, KIND_TERM);
    return table->count ? table_find(table, term_hash(shard, field, sort), is_term_of, &(struct term_ref){field, sort}) : NULL;
}

/* `field` is NULL if the value is absent. */
static void read_elements(const struct shard *shard, const struct key *key, const struct field *field, struct bytes name,
                          struct elements *e) {
    static const struct element nothing;
    struct view *view = &e->views[TERM_SORTS];
    e->replicas = shard->config.replicas;
    e->value = !field ? &nothing : is_small(key) ? small_view(key, field, view) : field_element(field, view);
    inline_read(shard, key, field, &e->trailer);
    for (enum term_sort sort = 0; sort < TERM_SORTS; sort++) {
        view = &e->views[sort];
        view->one = term_sibling(&e->trailer.terms[sort]);
        view->element = (struct element){.siblings = &view->one, .sibling_count = view->one.dot.v != 0};
        const struct field *separate = view->one.dot.v ? NULL : term_separate(shard, key, name, sort);
        e->terms[sort] = separate ? field_element(separate, view) : &view->element;
    }
}

/* Returns the field's hash. */
static uint64_t find_elements(const struct shard *shard, const struct key *key, struct bytes name, struct elements *e) {
    uint64_t hash = shard_field_hash(shard, KIND_FIELD, name);
    read_elements(shard, key, inline_host(key, name, hash), name, e);
    return hash;
}

/* The result is odd, since 0 stands for a field with only increments. */
uint32_t term_tie(const struct replicas *replicas, const struct sibling *value) {
    struct replica_id id = replicas_id(replicas, dot_replica(value->dot));
    uint64_t state = clock_of(value->clock) ^ id.incarnation;
    state = rng_mix(&state) ^ id.node;
    return (uint32_t)rng_mix(&state) | 1U;
}

/* The time is NO_END if no TTL is meant for this value. A revived value stands for the old field and the new one, so it takes any given
 * time. */
static struct entry end_of_value(const struct elements *e, const struct sibling *value) {
    uint32_t tie = term_tie(e->replicas, value);
    struct entry end = {NO_END, tie, tie}, one;
    for (struct entry_walk w = {.term = e->terms[TERM_CARRIED]}; next_entry(&w, &one);)
        if (one.tie == tie && (one.at_ms > end.at_ms || (one.at_ms == end.at_ms && one.root > end.root))) end = one;
    int64_t given_ms = NO_END;
    for (struct entry_walk w = {.term = e->terms[TERM_GIVEN]}; next_entry(&w, &one);)
        if ((one.root == end.root || is_revived(KIND_FIELD, value->clock)) && one.at_ms > given_ms) given_ms = one.at_ms;
    if (given_ms != NO_END) end.at_ms = given_ms;
    return end;
}

/* Only the first entry of each write counts, since the others belong to losing values. */
static struct entry latest_in(const struct element *term) {
    struct entry latest = {.at_ms = NO_END}, one;
    for (struct entry_walk w = {.term = term}; next_entry(&w, &one); w.sibling++, w.at = 0)
        if (one.at_ms > latest.at_ms || (one.at_ms == latest.at_ms && one.root > latest.root)) latest = one;
    return latest;
}

int64_t term_time(struct sibling term) { return latest_in(&(struct element){.siblings = &term, .sibling_count = 1}).at_ms; }

static bool has_write_of(const struct element *term, uint32_t replica) {
    for (uint32_t i = 0; i < term->sibling_count; i++)
        if (dot_replica(term->siblings[i].dot) == replica) return true;
    return false;
}

/* Increments of retired replicas no longer tell who made them. */
static bool all_have_carried(const struct elements *e) {
    for (uint32_t i = 0; i < e->value->increment_count; i++) {
        const struct increment *one = &e->value->increments[i];
        if (increment_live(one) && !has_write_of(e->terms[TERM_CARRIED], one->replica) && !replica_is_past(e->replicas, one->replica))
            return false;
    }
    return true;
}

/* True if the value's writer later incremented the field without it. The value's removal is then in flight. */
static bool is_outlived(const struct elements *e, const struct sibling *value) {
    const struct element *term = e->terms[TERM_CARRIED];
    for (uint32_t i = 0; i < term->sibling_count && e->value->increment_count; i++)
        if (dot_replica(term->siblings[i].dot) == dot_replica(value->dot) && dot_counter(term->siblings[i].dot) > dot_counter(value->dot))
            return true;
    return false;
}

/* Increments may arrive before the value that they were added to. So they keep the root and the tie of their TTL. */
static struct entry end_of_field(const struct elements *e) {
    const struct sibling *value = e->value->sibling_count ? element_newest(e->value, e->replicas) : NULL;
    struct entry end = value ? end_of_value(e, value) : (struct entry){.at_ms = NO_END};
    if (value && (end.at_ms != NO_END || !is_outlived(e, value))) return end;
    end = latest_in(e->terms[TERM_GIVEN]);
    return end.at_ms == NO_END && all_have_carried(e) ? latest_in(e->terms[TERM_CARRIED]) : end;
}

struct field_life field_life(const struct shard *shard, const struct key *key, struct bytes name) {
    struct elements e;
    uint64_t hash = find_elements(shard, key, name, &e);
    struct field_life life = {.field_hash = hash, .is_live = element_live(e.value), .end_ms = EXPIRY_NEVER};
    for (enum term_sort sort = 0; sort < TERM_SORTS && !life.term_hash; sort++) {
        if (!e.terms[sort]->sibling_count) continue;
        life.term_hash = term_hash(shard, name, sort);
        life.origin = dot_replica(element_newest(e.terms[sort], e.replicas)->dot);
    }
    if (!life.is_live || !life.term_hash) return life;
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
    return e.value->sibling_count ? term_tie(e.replicas, element_newest(e.value, e.replicas)) : 0;
}

int64_t field_expiry(const struct shard *shard, const struct key *key, const struct field *field) {
    shard_assert_held(shard);
    return key_agenda(key) ? field_end(shard, key, field) : EXPIRY_NEVER;
}

void term_text(const struct shard *shard, const struct key *key, struct bytes name, enum term_sort sort, int64_t at_ms, struct buf *out) {
    struct elements e;
    find_elements(shard, key, name, &e);
    struct entry own = end_of_field(&e);
    own.at_ms = at_ms;
    put_entry(out, own);
    for (uint32_t i = 0; e.value->sibling_count > 1 && i < e.value->sibling_count; i++) {
        struct entry other = end_of_value(&e, &e.value->siblings[i]);
        /* A value of this node without an expiry gets an entry too, or is_outlived would be true for it. */
        if (other.at_ms == NO_END && sort == TERM_CARRIED && dot_replica(e.value->siblings[i].dot) == self_of(shard))
            other.at_ms = EXPIRY_NEVER;
        if (other.at_ms != NO_END && (sort == TERM_GIVEN ? other.root != own.root : other.tie != own.tie)) put_entry(out, other);
    }
}

void term_text_of_new(const struct shard *shard, const struct key *key, struct bytes name, const uint32_t *root, int64_t at_ms,
                      struct buf *out) {
    struct elements e;
    find_elements(shard, key, name, &e);
    assert(e.value->sibling_count == 1);
    uint32_t tie = term_tie(e.replicas, e.value->siblings);
    put_entry(out, (struct entry){at_ms, root ? *root : tie, tie});
}

/* ------------------------------------------------------------------- changes */

/* False if the element is neither a field of a hash nor a TTL of one. */
static bool life_at(const struct shard *shard, const struct handle *handle, struct field_life *out) {
    enum kind kind = kind_of(handle->field_hash);
    if (kind != KIND_FIELD && kind != KIND_TERM) return false;
    struct bytes name = handle->field ? field_name(handle->field) : handle->field_name;
    if (kind == KIND_TERM && !name.len) return false;
    *out = field_life(shard, handle->key, kind == KIND_TERM ? term_field(name) : name);
    return true;
}

void terms_begin_change(struct shard *shard, struct handle *handle) { (void)life_at(shard, handle, &shard->was_life); }

/* The new agenda has the field's current expiry, but terms_end_change expects the one before the change. */
void terms_loosened(struct shard *shard, const struct handle *handle) {
    struct field_life is;
    if (life_at(shard, handle, &is)) agenda_move(shard, handle->key, is.field_hash, is.end_ms, shard->was_life.end_ms);
}

static bool is_shown(const struct agenda *agenda, const struct field_life *life) { return life->is_live && life->end_ms > agenda->told_ms; }

void terms_end_change(struct shard *shard, struct handle *handle) {
    struct agenda *agenda = key_agenda(handle->key);
    const struct field_life *was = &shard->was_life;
    struct field_life is;
    if (!life_at(shard, handle, &is)) return;
    bool same_end = was->end_ms == is.end_ms;
    agenda_move(shard, handle->key, is.field_hash, was->end_ms, is.end_ms);
    handle->is_unseen = (!is_shown(agenda, was) && !is_shown(agenda, &is)) || (kind_of(handle->field_hash) == KIND_TERM && same_end);
    handle->field_ends = life_is_timed(&is);
    if (!handle->is_same) shard->hooks->life_changed(shard, handle->key, handle->key_hash, &is);
}
