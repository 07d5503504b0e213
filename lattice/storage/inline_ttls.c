#include "lattice/storage/inline_ttls.h"

#define HOST_VALUE_BYTES_MAX 4096U /* a longer value takes long to copy, and gains little */

/* -------------------------------------------------------------------- hosts */

static struct bytes trailer_of(const struct field *field) { return is_small(field) ? small_trailer(field) : packed_trailer(field); }
static bool has_ttl(const struct field *field, enum field_ttl_sort sort) { return trailer_hash_byte(trailer_of(field), sort) != NO_TTL; }

/* The write that the trailer refers to, even if it was removed. */
static struct sibling value_of(const struct key *key, const struct field *host) {
    struct view view;
    struct sibling value = {0};
    if (is_small(host)) return *small_view(key, host, &view)->siblings;
    if (form_of(host) & FORM_WRITTEN) packed_write(host, &value);
    return value;
}

static bool may_host(const struct key *key, const struct field *field) {
    if (!field || form_of(field) == FORM_LOOSE) return false;
    return is_small(field) ||
           (packed_live(field) && packed_name(field).len <= SMALL_NAME_MAX && value_of(key, field).len <= HOST_VALUE_BYTES_MAX);
}

struct field *inline_host(const struct key *key, struct bytes name, uint64_t field_hash) {
    if (!is_small(key)) return table_find(key_fields(key, KIND_FIELD), field_hash, field_is_named, &name);
    return small_kind(key) == KIND_FIELD ? small_find_host(key, name) : NULL;
}

void inline_read(const struct shard *shard, const struct key *key, const struct field *host, struct trailer *out) {
    struct bytes bytes = host ? trailer_of(host) : (struct bytes){0};
    struct sibling value = bytes.len ? value_of(key, host) : (struct sibling){0};
    trailer_decode(bytes, shard->config.replicas, &value, out);
}

static struct bytes encode(const struct shard *shard, const struct key *key, const struct field *host, const struct trailer *trailer,
                           uint8_t room[TRAILER_BYTES_MAX]) {
    struct sibling value = value_of(key, host);
    return trailer_encode(trailer, shard->config.replicas, &value, room);
}

static struct field *store_packed(struct shard *shard, struct key *key, struct field *host, uint64_t hash, const struct trailer *trailer) {
    uint8_t room[TRAILER_BYTES_MAX];
    struct field *moved = packed_set_trailer(host, encode(shard, key, host, trailer, room), &shard->account);
    if (moved != host) table_replace(&key_part(key, KIND_FIELD)->elements, hash, host, moved);
    return moved;
}

static struct key *small_moved(struct shard *shard, uint64_t key_hash, const struct key *old, struct key *moved) {
    if (moved != old) table_replace(shard_table(shard, key_name(moved)), key_hash, old, moved);
    return moved;
}

static void add_ttl_index(struct shard *shard, void **small, struct ttl_index ttl_index) {
    small_set_ttl_index(small, memcpy(mem_take(&shard->account, sizeof ttl_index), &ttl_index, sizeof ttl_index), &shard->account);
}

/* -------------------------------------------------------------------- TTLs */

uint64_t key_field_ttl_count(const struct key *key) {
    const struct part *part = key_part(key, KIND_FIELD_TTL);
    if (!small_has_ttl_index(key)) return part ? part->live : 0;
    struct small_walk walk = small_walk(key);
    uint64_t count = 0;
    for (const struct field *host; (host = small_next_host(&walk));)
        for (enum field_ttl_sort sort = 0; sort < FIELD_TTL_SORTS; sort++) count += has_ttl(host, sort);
    return count;
}

static enum field_ttl_sort sort_of(struct bytes name) { return name.data[name.len - 1]; }
static bool is_ttl_name(struct bytes name) { return name.len && name.data[name.len - 1] < FIELD_TTL_SORTS; }
static uint64_t host_hash(const struct shard *shard, struct bytes name) {
    return shard_field_hash(shard, KIND_FIELD, field_ttl_field(name));
}

static bool fits_inline(struct bytes name, const struct element *e) {
    return is_ttl_name(name) && e->sibling_count == 1 && !e->increment_count && e->siblings->len == FIELD_TTL_ENTRY_BYTES;
}

static struct inline_ttl ttl_from(const struct sibling *s, uint64_t hash) {
    struct inline_ttl ttl = {.dot = s->dot, .clock = s->clock, .hash_byte = ttl_hash_byte(hash)};
    memcpy(ttl.text, s->data, sizeof ttl.text);
    return ttl;
}

static struct field *show(struct field *host, enum field_ttl_sort sort, const struct inline_ttl *ttl, struct shown_ttl *out) {
    uint8_t room[SMALL_NAME_MAX + 1];
    struct sibling one = ttl_sibling(ttl);
    packed_put(out->bytes, field_ttl_name_in(room, field_name(host), sort), &(struct element){.siblings = &one, .sibling_count = 1}, NULL);
    out->host = host;
    return (struct field *)(void *)out->bytes;
}

/* ---------------------------------------------------------------- the index */

/* An entry is (high bits of the TTL's hash, tag of the host | sort), about 5 bytes. Entries may be equal, so a search checks each host. */
#define INDEX_BITS 22

static struct pairs *index_of(const struct key *key) { return &key_loose_ttl_index(key)->index; }
static int64_t index_key(uint64_t field_ttl_hash) { return (int64_t)(field_ttl_hash >> (64 - INDEX_BITS)); }

static struct pair index_entry(uint64_t field_ttl_hash, uint64_t field_hash, enum field_ttl_sort sort) {
    return (struct pair){index_key(field_ttl_hash), (uint64_t)table_tag(field_hash) * FIELD_TTL_SORTS + sort};
}

struct search {
    const struct shard *shard;
    const uint64_t *hash; /* NULL: any hash */
    inline_visit *visit;
    void *arg;
    struct pair entry;
};

static bool is_sought(const struct search *s, struct inline_place *place) {
    int hash_byte = trailer_hash_byte(trailer_of(place->host), place->sort);
    if (hash_byte == NO_TTL || (s->hash && hash_byte != ttl_hash_byte(*s->hash))) return false;
    place->hash = field_ttl_hash(s->shard, field_name(place->host), place->sort);
    return !s->hash || place->hash == *s->hash;
}

static void search_host(const struct search *s, struct field *host) {
    for (struct inline_place place = {.host = host}; place.sort < FIELD_TTL_SORTS; place.sort++)
        if (is_sought(s, &place)) s->visit(place, s->arg);
}

static void search_all(const struct key *key, const struct search *s) {
    struct small_walk walk = is_small(key) ? small_walk(key) : (struct small_walk){0};
    struct field *host;
    while ((host = small_next_host(&walk))) search_host(s, host);
    for (size_t at = 0; (host = table_next(key_fields(key, KIND_FIELD), &at));) search_host(s, host);
}

static bool visit_if_indexed(void *field, const void *arg) {
    const struct search *s = arg;
    struct inline_place place = {.host = field, .sort = s->entry.value % FIELD_TTL_SORTS};
    if (is_sought(s, &place) && index_key(place.hash) == s->entry.key) s->visit(place, s->arg);
    return false;
}

static void search_index(const struct key *key, uint64_t rank, int64_t last_key, struct search *s) {
    while (pairs_next(index_of(key), &rank, &s->entry) && s->entry.key <= last_key)
        field_with_tag(key, (uint32_t)(s->entry.value / FIELD_TTL_SORTS), visit_if_indexed, s);
}

void inline_scan(const struct shard *shard, const struct key *key, uint32_t tag, inline_visit *visit, void *arg) {
    const int64_t keys_of_tag = 1 << (INDEX_BITS - TABLE_TAG_BITS);
    struct search s = {.shard = shard, .visit = visit, .arg = arg};
    if (is_small(key)) {
        search_all(key, &s);
        return;
    }
    uint64_t rank = pairs_until(index_of(key), tag * keys_of_tag - 1);
    if (rank < pairs_count(index_of(key))) search_index(key, rank, pairs_at(index_of(key), rank).key | (keys_of_tag - 1), &s);
}

struct each {
    struct shard *shard;
    struct key *key;
    uint64_t key_hash;
    void (*visit)(struct shard *, struct handle *, void *);
    void *arg;
};

static void visit_handle(struct inline_place place, void *arg) {
    const struct each *e = arg;
    struct handle handle;
    handle_init(&handle, e->key, e->key_hash, place.hash);
    inline_show(e->shard, &handle, place.host, place.sort);
    handle_refresh(&handle);
    e->visit(e->shard, &handle, e->arg);
}

void inline_each(struct shard *shard, struct key *key, uint64_t key_hash, void (*visit)(struct shard *, struct handle *, void *),
                 void *arg) {
    search_all(key, &(struct search){.shard = shard, .visit = visit_handle, .arg = &(struct each){shard, key, key_hash, visit, arg}});
}

/* --------------------------------------------------- fields of loose hashes */

/* Makes a separate item of a TTL, which `field` has hosted. */
static struct field *separate(struct shard *shard, struct key *key, struct field *field, enum field_ttl_sort sort,
                              const struct inline_ttl *t) {
    struct shown_ttl shown;
    size_t size = packed_size(show(field, sort, t, &shown));
    struct field *item = memcpy(mem_take(&shard->account, size), shown.bytes, size);
    uint64_t hash = field_hash(shard, item, KIND_FIELD_TTL);
    pairs_remove(index_of(key), index_entry(hash, field_hash(shard, field, KIND_FIELD), sort), &shard->aside);
    table_insert(&key_part(key, KIND_FIELD_TTL)->elements, hash, item, &shard->account);
    return item;
}

static void separate_all(struct shard *shard, struct key *key, struct field *field, const struct trailer *trailer) {
    for (enum field_ttl_sort sort = 0; sort < FIELD_TTL_SORTS; sort++)
        if (trailer->ttls[sort].dot.v) separate(shard, key, field, sort, &trailer->ttls[sort]);
}

struct field *inline_restore(struct shard *shard, struct key *key, struct field *field, uint64_t field_hash,
                             const struct trailer *trailer) {
    if (may_host(key, field)) return store_packed(shard, key, field, field_hash, trailer);
    separate_all(shard, key, field, trailer);
    return packed_is_host(field) ? store_packed(shard, key, field, field_hash, &(struct trailer){0}) : field;
}

bool inline_has_slack(const struct field *field) {
    return packed_is_host(field) && (!packed_live(field) || trailer_has_slack(packed_trailer(field)));
}

struct field *inline_trim(struct shard *shard, struct key *key, struct field *host, uint64_t field_hash) {
    struct trailer trailer;
    if (!inline_has_slack(host)) return host;
    inline_read(shard, key, host, &trailer);
    key->lighter = true;
    return inline_restore(shard, key, host, field_hash, &trailer);
}

/* Returns the host's new address, or NULL if the TTL does not fit. */
static struct field *put_in_loose(struct shard *shard, struct key *key, struct bytes name, uint64_t hash, const struct inline_ttl *ttl) {
    uint64_t field_hash = host_hash(shard, name);
    struct field *host = inline_host(key, field_ttl_field(name), field_hash);
    struct trailer trailer;
    if (!may_host(key, host)) return NULL;
    inline_read(shard, key, host, &trailer);
    trailer.ttls[sort_of(name)] = *ttl;
    part_make(shard, key, KIND_FIELD_TTL);
    pairs_add(index_of(key), index_entry(hash, field_hash, sort_of(name)), &shard->aside);
    return store_packed(shard, key, host, field_hash, &trailer);
}

/* Returns the host's new address, or NULL if the TTL stays separate. */
static struct field *adopt_ttl(struct shard *shard, struct key *key, struct field *item, uint64_t hash) {
    struct table *table = &key_part(key, KIND_FIELD_TTL)->elements;
    struct view view;
    const struct element *e = field_element(item, &view);
    if (!fits_inline(field_name(item), e)) return NULL;
    struct inline_ttl ttl = ttl_from(e->siblings, hash);
    struct field *host = put_in_loose(shard, key, field_name(item), hash, &ttl);
    if (!host) return NULL;
    table_remove(table, hash, item, &shard->account);
    if (!table->count) table_fini(table, &shard->account);
    field_free(shard, item);
    key->lighter = true;
    return host;
}

void inline_adopt(struct shard *shard, struct key *key, struct field *item, uint64_t hash) {
    if (kind_of(hash) == KIND_FIELD_TTL) adopt_ttl(shard, key, item, hash);
    for (enum field_ttl_sort sort = 0; kind_of(hash) == KIND_FIELD && sort < FIELD_TTL_SORTS; sort++) {
        struct field *ttl = field_ttl_separate(shard, key, field_name(item), sort);
        struct field *host = ttl ? adopt_ttl(shard, key, ttl, field_hash(shard, ttl, KIND_FIELD_TTL)) : NULL;
        if (host) item = host;
    }
}

/* ------------------------------------------------------------- small hashes */

static struct field *put_in_small(struct shard *shard, struct handle *handle, const struct inline_ttl *ttl) {
    struct bytes name = field_ttl_field(handle->field_name);
    void *small = handle->key;
    struct field *host = handle->field ? handle->ttl.host : small_find_host(small, name);
    uint8_t room[TRAILER_BYTES_MAX];
    struct trailer trailer;
    if (!host) return NULL;
    inline_read(shard, small, host, &trailer);
    trailer.ttls[sort_of(handle->field_name)] = *ttl;
    struct bytes bytes = encode(shard, small, host, &trailer, room);
    if (!small_takes_trailer(small, host, small_value(host).len, bytes.len)) return NULL;
    if (!small_has_ttl_index(small)) {
        add_ttl_index(shard, &small, ttl_index_empty(shard));
        host = small_find_host(small, name);
    }
    host = small_set_trailer(&small, host, bytes, &shard->account);
    if (handle->field) small_ttl_index(small)->has_slack = false; /* the removed TTL was this one */
    handle->key = small_moved(shard, handle->key_hash, handle->key, small);
    return host;
}

struct key *inline_trim_small(struct shard *shard, struct key *small, uint64_t key_hash) {
    struct ttl_index *ttl_index = small_ttl_index(small);
    if (!ttl_index->has_slack) return small;
    struct small_walk walk = small_walk(small);
    void *moved = small;
    bool has_ttls = false;
    for (struct field *host; (host = small_next_host(&walk)); has_ttls |= small_trailer(host).len > 0) {
        uint8_t room[TRAILER_BYTES_MAX];
        struct trailer trailer;
        if (!trailer_has_slack(small_trailer(host))) continue;
        inline_read(shard, moved, host, &trailer);
        host = small_set_trailer(&moved, host, encode(shard, moved, host, &trailer, room), &shard->account);
        walk = (struct small_walk){(const uint8_t *)host + small_element_size(host), small_walk(moved).end};
    }
    ttl_index->has_slack = false;
    if (!has_ttls) {
        small_set_ttl_index(&moved, NULL, &shard->account);
        mem_give(&shard->account, ttl_index, sizeof *ttl_index);
    }
    return small_moved(shard, key_hash, small, moved);
}

static void loosen_host(struct shard *shard, const struct key *small, struct field *host, struct key *loose) {
    struct part *part = key_part(loose, KIND_FIELD_TTL);
    uint64_t hash = field_hash(shard, host, KIND_FIELD);
    struct trailer trailer;
    inline_read(shard, small, host, &trailer);
    for (enum field_ttl_sort sort = 0; sort < FIELD_TTL_SORTS; sort++) {
        if (!trailer.ttls[sort].dot.v) continue;
        pairs_add(index_of(loose), index_entry(field_ttl_hash(shard, small_name(host), sort), hash, sort), &shard->aside);
        part->live++;
        part->timed += (trailer.ttls[sort].clock & MARK_TIMED) != 0;
    }
    if (small_live(host))
        store_packed(shard, loose, inline_host(loose, small_name(host), hash), hash, &trailer);
    else
        separate_all(shard, loose, host, &trailer);
    ttl_index_move(shard, loose, hash, EXPIRY_NEVER, field_end(shard, small, host));
}

void inline_loosen(struct shard *shard, const struct key *small, struct key *loose) {
    struct small_walk walk = small_walk(small);
    struct ttl_index *ttl_index = small_ttl_index(small);
    part_make(shard, loose, KIND_FIELD_TTL);
    ttl_index->timed = 0;
    *key_ttl_index(loose) = *ttl_index;
    for (struct field *host; (host = small_next_host(&walk));) loosen_host(shard, small, host, loose);
    mem_give(&shard->account, ttl_index, sizeof *ttl_index);
}

void inline_pack(struct shard *shard, const struct key *loose, void **small) {
    const struct field *field;
    add_ttl_index(shard, small, *key_ttl_index(loose));
    for (size_t at = 0; (field = table_next(key_fields(loose, KIND_FIELD), &at));)
        small_set_trailer(small, small_find(*small, packed_name(field)), packed_trailer(field), &shard->account);
}

/* --------------------------------------------------------- handles of TTLs */

void inline_show(const struct shard *shard, struct handle *handle, struct field *host, enum field_ttl_sort sort) {
    struct trailer trailer;
    inline_read(shard, handle->key, host, &trailer);
    handle->field = show(host, sort, &trailer.ttls[sort], &handle->ttl);
}

static void take_place(struct inline_place place, void *out) { *(struct inline_place *)out = place; }

void inline_find(const struct shard *shard, struct handle *handle, struct bytes name) {
    const struct key *key = handle->key;
    struct inline_place place = {0};
    struct search s = {.shard = shard, .hash = &handle->field_hash, .visit = take_place, .arg = &place};
    if (!key_ttl_index(key)) return;
    if (is_ttl_name(name)) {
        place.host = inline_host(key, field_ttl_field(name), is_small(key) ? 0 : host_hash(shard, name));
        place.sort = sort_of(name);
    } else if (is_small(key)) {
        search_all(key, &s);
    } else {
        search_index(key, pairs_until(index_of(key), index_key(*s.hash) - 1), index_key(*s.hash), &s);
    }
    if (place.host && has_ttl(place.host, place.sort)) inline_show(shard, handle, place.host, place.sort);
}

void inline_drop(struct shard *shard, struct handle *handle) {
    struct bytes name = packed_name(handle->field);
    trailer_drop(trailer_of(handle->ttl.host), sort_of(name));
    packed_drop_write(handle->field);
    if (is_small(handle->key))
        small_ttl_index(handle->key)->has_slack = true;
    else
        pairs_remove(index_of(handle->key), index_entry(handle->field_hash, host_hash(shard, name), sort_of(name)), &shard->aside);
}

bool inline_put(struct shard *shard, struct handle *handle, const struct element *e) {
    struct bytes name = handle->field_name;
    if ((handle->field && !handle_is_inline(handle)) || !fits_inline(name, e)) return false;
    struct inline_ttl ttl = ttl_from(e->siblings, handle->field_hash);
    struct field *host =
        is_small(handle->key) ? put_in_small(shard, handle, &ttl) : put_in_loose(shard, handle->key, name, handle->field_hash, &ttl);
    if (!host) return false;
    handle->field = show(host, sort_of(name), &ttl, &handle->ttl);
    handle_refresh(handle);
    return true;
}

/* The new part counts the TTL as it was before the change, which handle_end_change expects. */
static void loosen_in_change(struct shard *shard, struct handle *handle) {
    handle->key = key_loosen(shard, handle->key, (struct key_ref){handle->key_name, handle->key_hash});
    struct part *part = part_make(shard, handle->key, KIND_FIELD_TTL);
    part->live += (uint32_t)handle->was_live - element_live(handle->element);
    part->timed += (uint32_t)handle->was_timed - element_is_timed(handle->element);
    field_ttl_loosened(shard, handle);
}

void inline_take_out(struct shard *shard, struct handle *handle) {
    struct bytes name = handle->field_name;
    struct trailer trailer;
    if (is_small(handle->key)) loosen_in_change(shard, handle);
    if (!handle_is_inline(handle)) return;
    uint64_t hash = host_hash(shard, name);
    struct field *host = inline_host(handle->key, field_ttl_field(name), hash);
    struct inline_ttl *ttl = &trailer.ttls[sort_of(name)];
    inline_read(shard, handle->key, host, &trailer);
    if (ttl->dot.v) separate(shard, handle->key, host, sort_of(name), ttl);
    *ttl = (struct inline_ttl){0};
    if (host) store_packed(shard, handle->key, host, hash, &trailer);
    handle->field = field_ttl_separate(shard, handle->key, field_ttl_field(name), sort_of(name));
}

void inline_settle(struct shard *shard, struct handle *handle) {
    struct part *part = key_part(handle->key, KIND_FIELD_TTL);
    if (element_live(handle->element)) return;
    inline_trim(shard, handle->key, handle->ttl.host, field_hash(shard, handle->ttl.host, KIND_FIELD));
    if (part_is_empty(part)) part_free(shard, handle->key, part);
}
