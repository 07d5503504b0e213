/* Finds and changes one element, whatever form it is stored in.
 *
 * Every change stands between handle_begin_change and handle_end_change. The first one takes the element out of all sums
 * and counts, the second one adds it again as it is then. */
#include <assert.h>

#include "lattice/storage/field_order.h"
#include "lattice/storage/inline_ttls.h"
#include "lattice/values/element.h"

/* ------------------------------------------------------------------- handles */

static bool in_small(const struct handle *handle) { return handle->key && is_small(handle->key); }

static bool in_noted(const struct handle *handle) { return handle->field == (const void *)&handle->note; }

void handle_refresh(struct handle *handle) {
    enum kind kind = kind_of(handle->field_hash);
    const void *packed = NULL;
    handle->loose = NULL;
    if (handle->field && in_small(handle) && kind != KIND_FIELD_TTL) {
        handle->element = small_view(handle->key, handle->field, &handle->view);
        return;
    }
    if (handle->field && is_in_run(handle->field)) {
        handle->element = field_element(handle->field, &handle->view);
        return;
    }
    if (kind_has_field(kind) && handle->field && form_of(handle->field) == FORM_LOOSE)
        handle->loose = &handle->field->element;
    else if (kind_has_field(kind))
        packed = handle->field;
    else if (handle->key && form_of(handle->key) == FORM_LOOSE)
        handle->loose = kind == KIND_STRING ? &handle->key->string : &handle->key->expiry;
    else
        packed = handle->key;
    handle->element = handle->loose ? handle->loose : &handle->view.element;
    if (!handle->loose && !packed) handle->view.element = (struct element){0};
    if (packed && kind == KIND_EXPIRY) packed_view_expiry(packed, &handle->view);
    else if (packed && is_small(packed)) handle->view.element = (struct element){0};
    else if (packed) packed_view(packed, &handle->view);
}

void handle_init(struct handle *handle, struct key *key, uint64_t key_hash, uint64_t field_hash) {
    handle->key = key;
    handle->field = NULL;
    handle->key_hash = key_hash;
    handle->field_hash = field_hash;
    handle->rank = RANK_UNKNOWN;
    handle->is_unseen = handle->keeps_place = handle->pins = handle->has_added = false;
    handle->key_name = handle->field_name = (struct bytes){0};
}

/* Looks for the element in the runs of a list or stream. */
static struct field *find_in_runs(const struct shard *shard, const struct key *key, uint64_t hash, struct bytes name, struct in_run *out) {
    const struct part *part = kind_has_runs(kind_of(hash)) ? key_part(key, kind_of(hash)) : NULL;
    if (!part) return NULL;
    return (name.data ? runs_find(part, name, out) : runs_find_hash(shard, part, hash, out)) ? (struct field *)out : NULL;
}

/* Does not look into runs and hosts. */
static struct field *find_named(const struct key *key, uint64_t hash, struct bytes name) {
    if (is_small(key)) return small_kind(key) == kind_of(hash) ? small_find_stored(key, name) : NULL;
    return table_find(key_fields(key, kind_of(hash)), hash, field_is_named, &name);
}

bool handle_find(struct shard *shard, struct key *key, uint64_t hash, uint64_t field, struct bytes name, struct handle *out) {
    struct hash_ref ref = {shard, element_of(field)};
    enum kind kind = kind_of(ref.hash);
    assert(kind >= KIND_STRING);
    handle_init(out, key, hash, ref.hash);
    if (kind == KIND_EXPIRY && !key_has_expiry(key)) return false;
    if (kind == KIND_NOTE && packed_is_noted(key)) {
        struct field *note = noted_show(shard, key, &out->note);
        if (field_hash(shard, note, kind) != ref.hash) return false;
        out->field = note;
    } else if (kind_has_field(kind)) {
        if (!name.len) out->field = is_small(key) ? small_by_hash(shard, key, ref.hash) : table_find(key_fields(key, kind), ref.hash, field_has_hash, &ref);
        else out->field = find_named(key, ref.hash, name);
        if (!out->field && !is_small(key)) out->field = find_in_runs(shard, key, ref.hash, name, &out->in);
        if (!out->field && kind == KIND_FIELD_TTL) inline_find(shard, out, name);
        if (!out->field) return false;
    }
    handle_refresh(out);
    return true;
}

void handle_note(const struct shard *shard, struct key *noted, uint64_t hash, struct handle *out) {
    handle_field(shard, noted, hash, KIND_NOTE, noted_show(shard, noted, &out->note), out);
}

/* True if the key's present form may have room for such an element, so that it need not get the loose form first. */
static bool has_place(const struct key *key, enum kind kind) {
    if (kind == KIND_FIELD_TTL) return key && is_small(key) && small_kind(key) == KIND_FIELD;
    if (kind == KIND_NOTE) return key && packed_takes_note(key);
    if (key && packed_is_noted(key)) return false;
    if (!kind_has_field(kind)) return kind == KIND_EXPIRY || !key || !is_small(key);
    return !key || (is_small(key) && small_kind(key) == kind);
}

static void prepare(struct shard *shard, struct key_ref ref, struct key *key, uint64_t hash, struct bytes name, struct handle *out) {
    handle_init(out, has_place(key, kind_of(hash)) ? key : key_loosen(shard, key, ref), ref.hash, hash);
    out->key_name = ref.name;
    out->field_name = name;
}

void handle_make_new(struct shard *shard, struct key_ref ref, struct key *key, uint64_t field, struct bytes name, struct handle *out) {
    prepare(shard, ref, key, field, name, out);
    handle_refresh(out);
}

void handle_make(struct shard *shard, struct key_ref ref, struct key *key, uint64_t field, struct bytes name,
               struct handle *out) {
    uint64_t hash = element_of(field);
    enum kind kind = kind_of(hash);
    prepare(shard, ref, key, hash, name, out);
    if (kind_has_field(kind) && out->key) out->field = find_named(out->key, hash, name);
    if (kind == KIND_FIELD_TTL && !out->field) inline_find(shard, out, name);
    if (kind_has_field(kind) && out->key && !out->field && !is_small(out->key) && find_in_runs(shard, out->key, hash, name.len ? name : IN_NO_RUN, &out->in)) {
        struct part *part = key_part(out->key, kind); /* the element may need more room than a run has */
        out->field = runs_take_out(shard, part, &out->in, hash);
        runs_join_order(shard, part, out->field);
    }
    handle_refresh(out);
    out->keeps_place = out->field && element_live(out->element);
}

static void *packed_of(const struct handle *handle) { return handle->field ? (void *)handle->field : handle->key; }

void handle_drop_if(struct shard *shard, struct handle *handle, bool (*gone)(struct dot dot, const void *arg), const void *arg) {
    if (handle->loose) {
        element_drop_if(handle->loose, gone, arg, &shard->account);
        return;
    }
    if (!handle->element->sibling_count || !gone(handle->element->siblings[0].dot, arg)) return;
    if (handle->field_hash == KIND_EXPIRY) packed_drop_expiry(handle->key);
    else if (handle_is_inline(handle)) inline_drop(shard, handle);
    else if (in_small(handle)) small_drop(handle->key, handle->field);
    else if (handle->field && is_in_run(handle->field)) run_drop(((struct in_run *)handle->field)->run, ((struct in_run *)handle->field)->place);
    else packed_drop_write(packed_of(handle));
    if (in_noted(handle)) noted_drop(handle->key);
    handle->view.element.sibling_count = 0;
}

void handle_reset_increments(struct handle *handle) {
    if (handle->loose) {
        element_reset_increments(handle->loose);
    } else if (handle->element->increment_count) {
        if (in_small(handle)) small_reset(handle->key, handle->field);
        else packed_reset(packed_of(handle));
        handle_refresh(handle);
    }
}

void handle_drop_increments_if(struct shard *shard, struct handle *handle, bool (*gone)(const struct increment *i, const void *arg), const void *arg) {
    if (handle->loose) {
        element_drop_increments_if(handle->loose, gone, arg, &shard->account);
    } else if (handle->element->increment_count) {
        if (in_small(handle)) small_drop_counts_if(handle->key, handle->field, gone, arg);
        else packed_drop_counts_if(packed_of(handle), gone, arg);
        handle_refresh(handle);
    }
}

void handle_forget_if(struct shard *shard, struct handle *handle, bool (*gone)(const struct increment *i, const void *arg), const void *arg) {
    const struct part *part = handle->field ? key_part(handle->key, kind_of(handle->field_hash)) : NULL;
    bool counted = handle->element->increment_count;
    handle_drop_increments_if(shard, handle, gone, arg);
    if (part && part->tally) part->tally->counting -= counted && !handle->element->increment_count;
}

static void key_moved(struct shard *shard, struct handle *handle, void *to) {
    if (!handle->key) table_insert(table_make(shard, database_of(key_name(to))), handle->key_hash, to, &shard->account);
    else if (to != handle->key) table_replace(shard_table(shard, key_name(to)), handle->key_hash, handle->key, to);
    handle->key = to;
}

/* The trailer of a host refers to its write, so it is encoded anew. False if it does not fit. */
static bool renew_trailer(const struct shard *shard, const void *small, const void *host, const struct element *e, size_t value_len, uint8_t *room, struct bytes *out) {
    struct trailer trailer;
    inline_read(shard, small, host, &trailer);
    *out = trailer_encode(&trailer, shard->config.replicas, e->sibling_count ? e->siblings : &(struct sibling){0}, room);
    return small_takes_trailer(small, host, value_len, out->len);
}

/* Stores the element in a small collection. False if it does not fit. */
static bool put_small(struct shard *shard, struct handle *handle, const struct element *e) {
    uint8_t counted[SMALL_WRITE_ROOM], room[TRAILER_BYTES_MAX];
    struct small_write write = small_write_of(handle->key, handle->field_name, handle->field_hash, e, counted);
    void *small = handle->key, *host = small && small_has_ttl_index(small) ? small_find_host(small, write.name) : NULL;
    void *old = host ? host : handle->field;
    enum kind kind = kind_of(handle->field_hash);
    struct bytes trailer = {0};
    if (!small_takes(small, old, &write) || (host && !renew_trailer(shard, small, host, e, write.value.len, room, &trailer))) return false;
    bool stays = handle->keeps_place && !kind_has_order(kind);
    write.is_pinned = handle->pins || (stays && old && small_is_pinned(old));
    if (small) {
        const void *before = stays ? old : kind == KIND_FIELD ? field_order_place(shard, small, e) : small_place(shard, small, e, write.name);
        handle->field = small_put(&small, old, before, &write, &shard->account);
    } else {
        small = small_new(handle->key_name, NULL, kind, &write, &shard->account);
        handle->field = (struct field *)(uintptr_t)small_walk(small).at;
    }
    if (host) handle->field = small_set_trailer(&small, handle->field, trailer, &shard->account);
    key_moved(shard, handle, small);
    if (write.is_counted) {
        handle_refresh(handle);
    } else {
        handle->view.one = (struct sibling){write.dot, write.clock, (uint8_t *)(uintptr_t)small_value(handle->field).data, (uint32_t)write.value.len};
        handle->view.element = (struct element){.siblings = &handle->view.one, .sibling_count = 1};
    }
    return true;
}

/* Stores a note behind the value of a packed key. False if it does not fit. */
static bool put_noted(struct shard *shard, struct handle *handle, const struct element *e) {
    struct sibling string;
    if (!packed_takes_note(handle->key)) return false;
    packed_write(handle->key, &string);
    if (!noted_takes(shard, &string, handle->field_name, e->siblings)) return false;
    packed_put(handle->note.bytes, handle->field_name, e, NULL);
    handle->field = (struct field *)(void *)&handle->note;
    key_moved(shard, handle, noted_add(handle->key, e->siblings, &shard->account));
    handle_refresh(handle);
    return true;
}

static bool has_loose_key(const struct handle *handle) { return handle->key && form_of(handle->key) == FORM_LOOSE; }

/* Makes a field of an element that is being changed, and that is in a run. */
static void leave_run(struct shard *shard, struct handle *handle) {
    handle->field = runs_take_out(shard, key_part(handle->key, kind_of(handle->field_hash)), (struct in_run *)handle->field, handle->field_hash);
}

/* Makes the key of a field that is being changed loose. The part counts the field as it was before, which handle_end_change expects. */
static void loosen_key(struct shard *shard, struct handle *handle) {
    enum kind kind = kind_of(handle->field_hash);
    if (kind == KIND_FIELD && handle->field) handle->rank = field_order_rank(handle->key, handle->field);
    handle->key = key_loosen(shard, handle->key, (struct key_ref){handle->key_name, handle->key_hash});
    struct part *part = part_make(shard, handle->key, kind);
    handle->field = table_find(&part->elements, handle->field_hash, field_is_named, &handle->field_name);
    if (handle->field && field_live(handle->field) && kind_has_order(kind)) part_leave_order(shard, part, handle->field);
    if (!handle->field) handle->field = find_in_runs(shard, handle->key, handle->field_hash, handle->field_name, &handle->in);
    handle_refresh(handle);
    part->live += (uint32_t)handle->was_live - element_live(handle->element);
    part->timed += (uint32_t)handle->was_timed - element_is_timed(handle->element);
    shard->counted_bytes -= field_counted_bytes(handle);
    if (key_ttl_index(handle->key)) field_ttl_loosened(shard, handle);
}

/* Gives an element that is being changed a place of its own, outside of small collections, runs and hosts. */
static void stand_alone(struct shard *shard, struct handle *handle) {
    enum kind kind = kind_of(handle->field_hash);
    if (kind == KIND_FIELD_TTL) inline_take_out(shard, handle);
    if (!has_loose_key(handle)) loosen_key(shard, handle);
    if (handle->field && is_in_run(handle->field)) leave_run(shard, handle);
    handle_refresh(handle);
}

/* Adds a new element to a run. False if it does not fit. */
static bool put_in_run(struct shard *shard, struct handle *handle, const struct element *e) {
    enum kind kind = kind_of(handle->field_hash);
    const struct sibling *s = e->siblings;
    if (handle->field || !kind_has_runs(kind) || !e->sibling_count || e->increment_count || !run_takes(handle->field_name, s->len)) return false;
    struct run_write write = {handle->field_name, bytes_of(s->data, s->len), s->dot, s->clock};
    runs_add(shard, part_make(shard, handle->key, kind), handle->rank, &write, &handle->in);
    handle->field = (struct field *)&handle->in;
    handle->view.one = (struct sibling){s->dot, s->clock, (uint8_t *)(uintptr_t)run_value(handle->in.run, handle->in.place).data, s->len};
    handle->view.element = (struct element){.siblings = &handle->view.one, .sibling_count = 1};
    handle->element = &handle->view.element;
    return true;
}

static void put_packed(struct shard *shard, struct handle *handle, const struct element *e, const struct element *expiry) {
    enum kind kind = kind_of(handle->field_hash);
    bool is_field = kind_has_field(kind);
    uint64_t hash = is_field ? handle->field_hash : handle->key_hash;
    struct bytes name = is_field ? handle->field_name : handle->key_name;
    void *old = is_field ? (void *)handle->field : handle->key, *item = old;
    struct table *table = is_field ? &part_make(shard, handle->key, kind)->elements : old ? shard_table(shard, name) : table_make(shard, database_of(name));
    if (!old)
        table_insert(table, hash, item = packed_new(name, e, expiry, &shard->account), &shard->account);
    else if (!packed_renew(&item, name, e, expiry, &shard->account))
        table_replace(table, hash, old, item);
    if (is_field)
        handle->field = item;
    else
        handle->key = item;
    handle_refresh(handle);
}

static void put_host(struct shard *shard, struct handle *handle, const struct element *e) {
    struct trailer trailer;
    inline_read(shard, handle->key, handle->field, &trailer);
    put_packed(shard, handle, e, NULL);
    handle->field = inline_restore(shard, handle->key, handle->field, handle->field_hash, &trailer);
    handle_refresh(handle);
}

/* Stores the new content of an element that is not loose, in the smallest form that has room for it. A packed key also has
 * its expiry, or its string, which stays as it is. */
static void put_compact(struct shard *shard, struct handle *handle, const struct element *e) {
    struct view view;
    static const struct element nothing;
    if (kind_of(handle->field_hash) == KIND_FIELD_TTL) {
        if (inline_put(shard, handle, e)) return;
        stand_alone(shard, handle);
        put_packed(shard, handle, e, NULL);
    } else if (kind_has_field(kind_of(handle->field_hash))) {
        bool is_note = kind_of(handle->field_hash) == KIND_NOTE;
        if (!has_loose_key(handle) && (is_note ? put_noted(shard, handle, e) : put_small(shard, handle, e))) return;
        if (!has_loose_key(handle)) stand_alone(shard, handle);
        if (handle->field && packed_is_host(handle->field)) put_host(shard, handle, e);
        else if (!put_in_run(shard, handle, e)) put_packed(shard, handle, e, NULL);
    } else if (handle->field_hash == KIND_EXPIRY && handle->key) {
        key_moved(shard, handle, packed_with_expiry(handle->key, e->siblings, &shard->account));
        handle_refresh(handle);
    } else if (handle->field_hash == KIND_EXPIRY) {
        put_packed(shard, handle, &nothing, e);
    } else {
        put_packed(shard, handle, e, handle->key ? key_expiry_element(handle->key, &view) : NULL);
    }
}

static struct element *handle_loosen(struct shard *shard, struct handle *handle) {
    enum kind kind = kind_of(handle->field_hash);
    if (handle->loose) return handle->loose;
    if (kind_has_field(kind)) {
        struct trailer trailer;
        stand_alone(shard, handle);
        inline_read(shard, handle->key, handle->field, &trailer);
        handle->field = field_loosen(shard, &part_make(shard, handle->key, kind)->elements, handle->field, handle->field_hash, handle->field_name);
        inline_restore(shard, handle->key, handle->field, handle->field_hash, &trailer);
    } else {
        handle->key = key_loosen(shard, handle->key, (struct key_ref){handle->key_name, handle->key_hash});
    }
    handle_refresh(handle);
    return handle->loose;
}

static void note_added(struct shard *shard, struct handle *handle, struct dot dot) {
    if (kind_of(handle->field_hash) != KIND_FIELD) return;
    handle->has_added = true;
    if (!handle->keeps_place && dot_replica(dot) == self_of(shard) && dot_counter(dot) > shard->field_added) shard->field_added = dot_counter(dot);
}

void handle_add(struct shard *shard, struct handle *handle, struct dot dot, uint64_t clock, struct bytes value) {
    handle->pins |= handle->keeps_place;
    note_added(shard, handle, dot);
    if (handle->loose || handle->element->sibling_count || clock & MARK_PATCHABLE) {
        element_add(handle_loosen(shard, handle), dot, clock, value, &shard->account);
        return;
    }
    struct sibling one = {dot, clock, (uint8_t *)(uintptr_t)value.data, (uint32_t)value.len};
    struct element with = *handle->element;
    with.siblings = &one;
    with.sibling_count = 1;
    put_compact(shard, handle, &with);
}

struct bytes handle_lengthen(struct shard *shard, struct handle *handle, size_t len, struct dot dot) {
    void *item = handle->key;
    struct bytes value = packed_lengthen(&item, len, dot, &shard->account);
    key_moved(shard, handle, item);
    handle_refresh(handle);
    return value;
}

void handle_mark_timed(struct handle *handle, struct dot dot) {
    struct sibling *write = (struct sibling *)(uintptr_t)element_find(handle->element, dot);
    write->clock |= MARK_TIMED;
    if (!handle->loose) packed_set_clock(write);
}

static void put_increment(struct shard *shard, struct handle *handle, const struct increment *i) {
    note_added(shard, handle, dot_make(i->replica, i->n));
    if (kind_is_remark(kind_of(handle->field_hash))) stand_alone(shard, handle);
    bool room = handle->element->increment_count < PACKED_COUNTS_MAX || element_increment(handle->element, i->replica);
    if (handle->loose || !room || !packed_takes_count(i)) {
        element_put_increment(handle_loosen(shard, handle), i, &shard->account);
        return;
    }
    struct element with = *handle->element;
    struct increment counts[PACKED_COUNTS_MAX]; /* the view is read again if the key becomes loose */
    for (uint32_t k = 0; k < with.increment_count; k++) counts[k] = with.increments[k];
    with.increments = counts;
    element_place_increment(&with, i);
    put_compact(shard, handle, &with);
}

void handle_join_increment(struct shard *shard, struct handle *handle, const struct increment *from) {
    /* not the whole context: it includes writes that a FLUSHALL saw, and whose floors are still to come */
    uint64_t applied = vclock_get(&shard->context.applied, from->replica);
    struct increment joined;
    if (increment_heard(element_increment(handle->element, from->replica), from, applied, &joined)) put_increment(shard, handle, &joined);
}

void handle_increase(struct shard *shard, struct handle *handle, uint64_t n, uint64_t clock, __int128 by) {
    const struct increment *mine = element_increment(handle->element, shard->config.self);
    struct increment next = mine ? *mine : (struct increment){.replica = shard->config.self};
    increment_increase(&next, n, clock, by);
    put_increment(shard, handle, &next);
}

void handle_settle(struct shard *shard, struct handle *handle, bool key_was_live) {
    if (handle->field && has_loose_key(handle)) {
        if (handle_is_inline(handle)) inline_settle(shard, handle);
        else field_settle(shard, handle->key, handle->field, handle->field_hash);
    }
    if (handle->key) key_shape(shard, handle->key, handle->key_hash, key_was_live);
}

static uint64_t *cell_of(struct shard *shard, const struct handle *handle) {
    return &shard->cells[cell_index(handle->key_hash, handle->field_hash)];
}

uint64_t handle_hash(const struct shard *shard, const struct handle *handle) {
    const struct element *e = handle->element;
    const struct replicas *replicas = shard->config.replicas;
    if (!e->sibling_count && !e->increment_count) return 0;
    if (handle->loose || e->increment_count) return element_hash(e, replicas, handle->key_hash, handle->field_hash);
    return sibling_hash_with(e->siblings, packed_content_hash(e->siblings), replicas, handle->key_hash, handle->field_hash);
}

/* ------------------------------------------------------------ changes */

static bool is_put_off(const struct shard *shard, const struct handle *handle) {
    return shard->put_off.key_hash == handle->key_hash && shard->put_off.field_hash == handle->field_hash;
}

const uint64_t *shard_cells(const struct shard *shard) {
    struct element_name *name = (struct element_name *)(uintptr_t)&shard->put_off;
    struct handle handle;
    if (!name->field_hash) return shard->cells;
    handle_init(&handle, shard_key_by_hash(shard, name->key_hash), name->key_hash, name->field_hash);
    handle_refresh(&handle);
    *name = (struct element_name){0};
    *cell_of((struct shard *)(uintptr_t)shard, &handle) += handle_hash(shard, &handle);
    return shard->cells;
}

/* Returns the element's hash, or 0 if it is added to its cell later. Clients that watch keys compare hashes, so while there are such clients the hash is computed at once. */
static uint64_t hash_or_put_off(struct shard *shard, const struct handle *handle) {
    const struct element *e = handle->element;
    if (handle->field_hash != KIND_STRING || !e->sibling_count || e->siblings->len < PACKED_HASHED_BYTES || shard->tells_all) return handle_hash(shard, handle);
    shard_cells(shard);
    shard->put_off = (struct element_name){handle->key_hash, handle->field_hash};
    return 0;
}

void handle_begin_change(struct shard *shard, struct handle *handle) {
    handle->is_unseen = false;
    handle->in_order.rank = RANK_UNKNOWN;
    if (kind_of(handle->field_hash) == KIND_FIELD_TTL || (kind_of(handle->field_hash) == KIND_FIELD && handle->key && key_ttl_index(handle->key)))
        field_ttl_begin_change(shard, handle);
    handle->was_live = element_live(handle->element);
    handle->was_timed = handle->field && element_is_timed(handle->element);
    handle->was_expiring = handle->element->sibling_count > 0;
    handle->was_due = handle->field_hash == KIND_EXPIRY ? expiry_latest(handle->element) : EXPIRY_NEVER;
    if (shard->tells_all) shard_cells(shard);
    handle->was_hash = is_put_off(shard, handle) ? 0 : handle_hash(shard, handle);
    if (is_put_off(shard, handle)) shard->put_off = (struct element_name){0};
    *cell_of(shard, handle) -= handle->was_hash;
    ages_begin_change(shard, handle);
    if (!handle->field || !has_loose_key(handle)) return;
    struct part *part = key_part(handle->key, kind_of(handle->field_hash));
    if (handle->element->increment_count) shard->counted_bytes -= field_counted_bytes(handle);
    if (part->tally) tally_leave(part->tally, handle, handle->was_hash);
    if (!handle->was_live || !kind_has_order(part->kind) || is_in_run(handle->field)) return;
    if (kind_has_runs(part->kind)) part_leave_order(shard, part, handle->field);
    else handle->in_order = part_place(shard, part, handle->field);
}

void handle_change_again(struct shard *shard, struct handle *handle) {
    if (!shard->tells_all || element_live(handle->element)) return;
    handle_end_change(shard, handle);
    handle_begin_change(shard, handle);
}

void count_timed(struct shard *shard, struct bytes key_name, int64_t was_ms, int64_t is_ms) {
    uint64_t more = (uint64_t)(is_ms != EXPIRY_NEVER) - (uint64_t)(was_ms != EXPIRY_NEVER);
    if (!more) return;
    __atomic_store_n(&shard->timed, shard->timed + more, __ATOMIC_RELAXED);
    struct base *base = shard->bases ? base_find(shard, database_of(key_name)) : NULL;
    if (base) __atomic_store_n(&base->timed, base->timed + more, __ATOMIC_RELAXED);
}

static void count_expiry(struct shard *shard, struct handle *handle) {
    if (handle->loose) handle->key->verdict = VERDICT_LATEST; /* until key_shape looks at the key as it is now */
    shard->expiring += (uint64_t)(handle->element->sibling_count > 0) - (uint64_t)handle->was_expiring;
    if (handle->key) count_timed(shard, key_name(handle->key), handle->was_due, expiry_latest(handle->element));
}

static void count_field(struct shard *shard, struct handle *handle, bool live, uint64_t hash) {
    ages_end_change(shard, handle);
    if (small_has_ttl_index(handle->key)) field_ttl_end_change(shard, handle);
    if (!has_loose_key(handle)) return;
    struct part *part = key_part(handle->key, kind_of(handle->field_hash));
    if (handle->element->increment_count) shard->counted_bytes += field_counted_bytes(handle);
    part->timed += (uint32_t)element_is_timed(handle->element) - handle->was_timed;
    if (live && !handle->was_live) part->live++;
    if (!live && handle->was_live) {
        assert(part->live > 0);
        part->live--;
    }
    if (handle->has_added && (part_has_ranks(part) || part->elements.count == 1)) field_order_written(shard, part, handle);
    bool has_stayed = handle->in_order.rank != RANK_UNKNOWN && part_stay_or_leave(shard, part, handle->in_order, handle->field, handle->element);
    if (live && !has_stayed && kind_has_order(part->kind) && !is_in_run(handle->field)) part_join_order(shard, part, handle->field);
    if (part_is_tallied(shard, part)) tally_join(shard, part, handle, hash);
    if (part->kind == KIND_FIELD_TTL || (part->next && key_ttl_index(handle->key))) field_ttl_end_change(shard, handle);
}

void handle_end_change(struct shard *shard, struct handle *handle) {
    uint64_t hash = hash_or_put_off(shard, handle);
    *cell_of(shard, handle) += hash;
    handle->is_same = hash && hash == handle->was_hash;
    shard->touched |= !handle->is_same;
    if (handle->field_hash == KIND_EXPIRY) count_expiry(shard, handle);
    bool live = element_live(handle->element);
    shard->elements += (uint64_t)live - (uint64_t)handle->was_live;
    if (handle->field) count_field(shard, handle, live, hash);
    if (shard->tells_all || (live && handle->field_hash != KIND_STRING) || element_has_dead(handle->element))
        shard->hooks->element_changed(shard, handle, hash - handle->was_hash);
}

static void each_small(struct shard *shard, struct key *key, uint64_t hash, bool live_only, void (*visit)(struct shard *, struct handle *, void *), void *arg) {
    struct small_walk walk = small_walk(key);
    enum kind kind = small_kind(key);
    for (struct field *field; (field = live_only ? small_next(&walk) : small_next_stored(&walk));) {
        struct handle handle;
        handle_field(shard, key, hash, kind, field, &handle);
        visit(shard, &handle, arg);
    }
}

struct bytes handle_field(const struct shard *shard, struct key *key, uint64_t hash, enum kind kind, struct field *field, struct handle *out) {
    struct in_run *in = (struct in_run *)field;
    if (!is_in_run(field)) {
        handle_init(out, key, hash, field_hash(shard, field, kind));
        out->field = field;
        handle_refresh(out);
        return field_name(field);
    }
    struct run_write w = run_read(in->run, in->place, in->name); /* its name and its write at once */
    handle_init(out, key, hash, shard_field_hash(shard, kind, w.name));
    out->field = field;
    out->loose = NULL;
    out->element = &out->view.element;
    out->view.element = (struct element){.siblings = &out->view.one, .sibling_count = 1};
    out->view.one = (struct sibling){w.dot, w.clock, (uint8_t *)(uintptr_t)w.value.data, (uint32_t)w.value.len};
    return w.name;
}

static void each_field(struct shard *shard, struct key *key, uint64_t hash, const struct part *part, bool live_only,
                       void (*visit)(struct shard *, struct handle *, void *), void *arg) {
    struct part_walk walk = {.part = part};
    for (struct field *field; (field = part_next(&walk));) {
        if (live_only && !field_live(field)) continue;
        struct handle handle;
        handle_field(shard, key, hash, part->kind, field, &handle);
        visit(shard, &handle, arg);
    }
}

/* Dead elements may be many, and computing a field's hash takes longer than looking whether it is live. */
static void each_element(struct shard *shard, struct key *key, bool live_only, void (*visit)(struct shard *, struct handle *, void *), void *arg) {
    uint64_t hash = key_hash(shard, key);
    struct handle handle;
    if (handle_find(shard, key, hash, KIND_STRING, (struct bytes){0}, &handle)) visit(shard, &handle, arg);
    if (handle_find(shard, key, hash, KIND_EXPIRY, (struct bytes){0}, &handle)) visit(shard, &handle, arg);
    if (is_small(key)) each_small(shard, key, hash, live_only, visit, arg);
    if (packed_is_noted(key) && !noted_is_gone(key)) {
        handle_note(shard, key, hash, &handle);
        visit(shard, &handle, arg);
    }
    for (const struct part *part = form_of(key) == FORM_LOOSE ? key->parts : NULL; part; part = part->next)
        if (part->live || !live_only) each_field(shard, key, hash, part, live_only, visit, arg);
    if (key_ttl_index(key)) inline_each(shard, key, hash, visit, arg);
}

void key_each(struct shard *shard, struct key *key,
              void (*visit)(struct shard *, struct handle *, void *), void *arg) {
    each_element(shard, key, false, visit, arg);
}

void key_each_live(struct shard *shard, struct key *key, void (*visit)(struct shard *, struct handle *, void *), void *arg) {
    each_element(shard, key, true, visit, arg);
}

uint64_t key_each_beside(struct shard *shard, struct key *key, uint64_t hash, enum kind kind, const struct field *first, uint64_t most,
                         void (*visit)(struct shard *, struct handle *, void *), void *arg, struct handle *last) {
    if (!is_in_run(first)) return 0;
    last->in = *(const struct in_run *)first;
    const struct run *run = last->in.run;
    uint64_t count = 0;
    for (unsigned rank = run_rank(run, last->in.place); count < most && rank < run->live; count++) {
        last->in.place = (uint16_t)run_place(run, rank);
        struct bytes name = handle_field(shard, key, hash, kind, (struct field *)&last->in, last);
        last->field_name = name;
        visit(shard, last, arg);
    }
    return count;
}
