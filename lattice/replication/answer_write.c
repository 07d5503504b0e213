/* Writes answers to pulls: all writes that the asker lacks, by any replica, whole or in pieces.
 *
 *   answer  := scope context clock [resets floors] records* units*
 *   records := dot key-hash field-hash              what the receiver adds to its own log */
#include <assert.h>
#include <stdlib.h>

#include "core/order.h"
#include "lattice/replication/exchange.h"
#include "lattice/replication/lean.h"
#include "lattice/replication/orders.h"
#include "lattice/storage/ghosts.h"
#include "lattice/storage/ranges.h"

static struct element_name name_of(const struct record *r) { return (struct element_name){r->key_hash, r->field_hash}; }

/* qsort takes ten times as long for whole records, since it sorts pointers to them. */
struct sort_key {
    struct element_name name;
    struct dot dot;
    size_t at;
};

static int by_element(const void *a, const void *b) {
    const struct sort_key *x = a, *y = b;
    int order = element_name_compare(&x->name, &y->name);
    return order ? order : x->dot.v < y->dot.v ? -1 : x->dot.v > y->dot.v;
}

static void sort_records(struct record *records, size_t count) {
    struct sort_key *keys = mem_alloc((count + 1) * sizeof *keys);
    for (size_t i = 0; i < count; i++) keys[i] = (struct sort_key){name_of(&records[i]), records[i].dot, i};
    qsort(keys, count, sizeof *keys, by_element);
    for (size_t first = 0; first < count; first++) { /* moves each cycle of the permutation */
        struct record moved = records[first];
        size_t to = first;
        for (size_t from; (from = keys[to].at) != first; to = from) records[to] = records[from], keys[to].at = to;
        records[to] = moved;
        keys[to].at = to;
    }
    mem_free(keys);
}

/* The elements of which a piece needs the records. A long replication log would otherwise be sorted as a whole for each piece. */
struct span {
    struct element_name from, last; /* `last` is set with `is_cut` */
    size_t most;                    /* records, about; 0: all */
    bool is_cut;
};

static bool span_has(const struct span *s, struct element_name name) {
    if (s->is_cut && element_name_compare(&name, &s->last) > 0) return false;
    return kind_of(name.field_hash) == KIND_KEY ? name.key_hash >= s->from.key_hash : element_name_compare(&name, &s->from) >= 0;
}

/* Returns how many of the records stay. The span ends after `from`, so that each piece gets further. */
static size_t span_cut(struct span *s, struct record *records, size_t count) {
    sort_records(records, count);
    struct element_name last = name_of(&records[s->most]);
    if (element_name_compare(&last, &s->from) <= 0) return count;
    s->last = last;
    s->is_cut = true;
    while (!span_has(s, name_of(&records[count - 1]))) count--;
    return count;
}

/* Returns the log's records that the asker lacks. If a replica wrote an element several times, only the last one. */
static struct record *records_beyond(const struct shard *shard, const struct vclock *asker, struct span *span, size_t *count) {
    struct record *found = mem_alloc((replication_of(shard)->log.count + 1) * sizeof *found), record;
    size_t n = 0, kept = 0, cut_at = span->most ? 2 * span->most : SIZE_MAX;
    for (struct records_at at = records_first(&replication_of(shard)->log); records_next(&at, &record);) {
        if (dot_counter(record.dot) <= vclock_get(asker, dot_replica(record.dot))) continue;
        record.field_hash = element_of(record.field_hash);
        if (span_has(span, name_of(&record))) found[n++] = record;
        if (n >= cut_at) cut_at = 2 * (n = span_cut(span, found, n));
    }
    sort_records(found, n);
    for (size_t i = 0; i < n; i++) {
        bool last = i + 1 == n || found[i + 1].key_hash != found[i].key_hash ||
                    found[i + 1].field_hash != found[i].field_hash ||
                    dot_replica(found[i + 1].dot) != dot_replica(found[i].dot);
        if (last) found[kept++] = found[i];
        else if (found[i].cause > found[i + 1].cause) record_set_reason(&found[i + 1], found[i].cause);
    }
    *count = kept;
    return found;
}

static bool has_floors(const struct element *e) {
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (e->increments[i].floor_n) return true;
    return false;
}

struct answer_writer {
    struct wire_writer *wire;
    const struct mask *mask; /* SCOPE_CELLS: the cells that differ */
    size_t end;              /* a message of this length is full: the rest goes into the next piece */
    struct element_name at;  /* the last element that was written, in the order of element_name_compare */
    struct buf *name;        /* its name, if it is in a list or stream, which are written in their own order; NULL: they are written by hashes, too */
    uint32_t siblings;       /* if it has more siblings: how many of them were written */
    bool again;              /* also write which elements were removed: an earlier piece may have them */
    bool full;
    size_t lean_from;        /* large values that would end beyond this length are left out; 0: none is */
    bool left_out;
    uint64_t large_bytes; /* as in the summary */
    bool lists_all;           /* any value may have been a ghost when its piece was written */
    struct unit_marks *marks; /* NULL: none are wanted */
    size_t marks_end;         /* a piece is full when their list is so long */
    uint64_t reads_left;      /* see write_counted */
    const struct key *unordered; /* the hash whose fields were written last, until write_order */
    uint64_t unordered_hash;
};

static void mark(const struct answer_writer *a, struct unit_mark one) {
    one.at = a->wire->body.len;
    if (a->marks) buf_put(&a->marks->list, &one, sizeof one);
}

/* Call it after the last element. */
static void write_order(const struct shard *shard, struct answer_writer *a) {
    uint8_t room[FIELD_ORDER_BYTES_MAX];
    struct bytes order = order_to_send(shard, a->unordered, a->unordered_hash, room);
    if (order.len > FIELD_ORDER_ENTRY_BYTES) {
        mark(a, (struct unit_mark){.name = {a->unordered_hash, KIND_ORDER}, .what = MARKS_ELEMENT, .replaces = a->again});
        order_write_for_answer(a->wire, key_name(a->unordered), order);
    }
    a->unordered = NULL;
}

#define LARGE_BYTES 65u /* a shorter value takes about as much as its ghost, and as a ghost a field would lose its place */

/* True if the asker can get a ghost in place of the element. */
static bool may_leave_out(const struct handle *handle) {
    const struct element *e = handle->element;
    return e->sibling_count == 1 && !e->increment_count && e->siblings->len >= LARGE_BYTES && !kind_is_remark(kind_of(handle->field_hash)) &&
           ghost_takes_dot(e->siblings->dot) && ghost_takes_database(database_of(key_name(handle->key)));
}

static bool is_large(uint64_t large_bytes, const struct handle *handle, const struct sibling *s) {
    enum kind kind = kind_of(handle->field_hash);
    if (!large_bytes) return false;
    size_t name = handle->field && !lean_needs_name(kind, handle->element->increment_count) ? field_name(handle->field).len : 0;
    return s->len + name >= large_bytes && lean_may_omit(key_name(handle->key), kind, s->dot);
}

/* False if the element must go into the next piece. Each piece has at least one element. */
static bool has_room(struct answer_writer *a) {
    a->full = a->full || a->wire->body.len >= a->end || (a->marks && a->marks->list.len >= a->marks_end);
    return !a->full;
}

/* How many siblings fit into this piece, from `from` on; at least one. */
static uint32_t siblings_that_fit(const struct answer_writer *a, const struct element *e, uint32_t from) {
    size_t len = a->wire->body.len;
    uint32_t to = from;
    while (to < e->sibling_count && (to == from || len < a->end || a->marks)) len += e->siblings[to++].len;
    return to - from;
}

/* < 0 if the element comes before the last one that was written. */
static int compare_to_last(const struct answer_writer *a, const struct handle *handle) {
    struct element_name name = {handle->key_hash, handle->field_hash};
    enum kind kind = kind_of(name.field_hash);
    bool neighbour = name.key_hash == a->at.key_hash && kind == kind_of(a->at.field_hash);
    return neighbour && a->name && kind_has_runs(kind) ? bytes_compare(field_name(handle->field), buf_bytes(a->name)) : element_name_compare(&name, &a->at);
}

/* `e` is the handle's element, or a part of it. */
static bool write_element(struct shard *shard, struct answer_writer *a, const struct handle *handle, const struct element *e) {
    struct element_name name = {handle->key_hash, handle->field_hash};
    int order = compare_to_last(a, handle);
    if (order < 0 || (order == 0 && !a->siblings)) return true;
    if (!e->sibling_count && !e->increment_count) return true;
    /* cells do not show whether the asker has the floors, so elements with floors are always sent */
    if (a->mask && !has_floors(e) && !mask_has(a->mask, handle->key_hash, handle->field_hash)) return true;
    if (a->lean_from && may_leave_out(handle) && a->wire->body.len + e->siblings->len > a->lean_from) return a->left_out = true;
    if (!has_room(a)) return false;
    if (a->unordered && a->unordered != handle->key) write_order(shard, a);
    if (kind_of(name.field_hash) == KIND_FIELD) a->unordered = handle->key, a->unordered_hash = name.key_hash;
    uint32_t from = order == 0 && a->siblings < e->sibling_count ? a->siblings : 0, count = siblings_that_fit(a, e, from);
    bool done = from + count == e->sibling_count;
    mark(a, (struct unit_mark){.name = name, .what = MARKS_ELEMENT, .replaces = a->again});
    wire_u64(a->wire, kind_of(handle->field_hash));
    wire_u64(a->wire, FLAG_NAMED | (from ? FLAG_GOES_ON : 0u));
    wire_element_name(a->wire, handle);
    wire_u64(a->wire, count);
    for (uint32_t i = from; i < from + count; i++) {
        const struct sibling *s = &e->siblings[i];
        wire_dot(a->wire, s->dot);
        wire_u64(a->wire, s->clock);
        wire_bytes(a->wire, bytes_of(s->data, s->len));
    }
    wire_increments(a->wire, done ? e : &(struct element){0});
    a->at = name;
    if (a->name && kind_has_runs(kind_of(name.field_hash))) a->name->len = 0, buf_put_bytes(a->name, field_name(handle->field));
    a->siblings = done ? 0 : from + count;
    a->full = !done;
    return done;
}

/* Writes that an element, or everything of a key, was removed. An earlier piece may have had it. */
static bool write_gone(struct answer_writer *a, const struct element_name *name) {
    if (element_name_compare(name, &a->at) <= 0) return true;
    if (!has_room(a)) return false;
    mark(a, (struct unit_mark){.name = *name, .what = MARKS_GONE, .replaces = true});
    wire_u64(a->wire, kind_of(name->field_hash));
    wire_u64(a->wire, 0);
    wire_element_hashes(a->wire, name->key_hash, name->field_hash);
    a->at = *name;
    a->siblings = 0;
    return true;
}

static bool write_whole(struct shard *shard, struct handle *handle, void *arg) {
    struct answer_writer *a = arg;
    const struct element *e = handle->element;
    uint32_t large = 0;
    for (uint32_t i = 0; a->large_bytes && i < e->sibling_count; i++) large += is_large(a->large_bytes, handle, &e->siblings[i]);
    if (!large) return write_element(shard, a, handle, e);
    if (large == e->sibling_count && !e->increment_count)
        return !a->again || write_gone(a, &(struct element_name){handle->key_hash, handle->field_hash});
    struct element rest = {mem_alloc(e->sibling_count * sizeof *e->siblings), 0, e->increment_count, e->increments};
    for (uint32_t i = 0; i < e->sibling_count; i++)
        if (!is_large(a->large_bytes, handle, &e->siblings[i])) rest.siblings[rest.sibling_count++] = e->siblings[i];
    bool goes_on = write_element(shard, a, handle, &rest);
    mem_free(rest.siblings);
    return goes_on;
}

/* Ends the piece after so many elements, whether they were sent or not. */
static bool write_counted(struct shard *shard, struct handle *handle, void *arg) {
    struct answer_writer *a = arg;
    if (compare_to_last(a, handle) <= 0) return write_whole(shard, handle, a);
    if (!write_whole(shard, handle, a)) return false;
    if (--a->reads_left) return true;
    walk_stop_at(handle, &a->at, a->name);
    a->siblings = 0;
    a->full = true;
    return false;
}

static bool write_recorded(struct shard *shard, struct answer_writer *a, const struct record *r) {
    struct key *key = shard_key_of(shard, r->key_hash, r->dot);
    struct element_name name = name_of(r);
    struct handle handle;
    if (kind_of(r->field_hash) == KIND_KEY) {
        if (a->again && !write_gone(a, &name)) return false;
        return !key || key_each_from(shard, key, r->key_hash, &a->at, NULL, write_whole, a);
    }
    if (key && handle_find(shard, key, r->key_hash, r->field_hash, r->name, &handle) && (handle.element->sibling_count || handle.element->increment_count))
        return write_whole(shard, &handle, a);
    return !a->again || write_gone(a, &name);
}

void answer_write_value(struct wire_writer *w, const struct unit *of, const struct payload *value) {
    wire_u64(w, kind_of(of->field_hash));
    wire_u64(w, FLAG_NAMED);
    wire_bytes(w, of->key);
    if (kind_has_field(kind_of(of->field_hash))) wire_bytes(w, of->field);
    wire_u64(w, 1);
    wire_dot(w, value->dot);
    wire_u64(w, value->clock);
    wire_bytes(w, value->value);
    wire_increments(w, &(struct element){0});
}

void answer_write_ghost(struct wire_writer *w, const struct ghost *ghost) {
    wire_u64(w, kind_of(ghost->field_hash));
    wire_u64(w, FLAG_EVICTED | (ghost->timed ? FLAG_UNTIL : 0u) | (ghost->database ? FLAG_DATABASE : 0u) | (ghost->key.data ? FLAG_KEYED : 0u));
    if (ghost->key.data) wire_bytes(w, ghost->key);
    else wire_u64(w, ghost->key_hash);
    if (kind_has_field(kind_of(ghost->field_hash))) wire_u64(w, ghost->field_hash);
    wire_dot(w, ghost->dot);
    wire_u64(w, ghost->hash);
    if (ghost->field_hash == KIND_EXPIRY) wire_u64(w, (uint64_t)ghost->at_ms);
    if (ghost->database) wire_u64(w, ghost->database);
}

static void write_if_large(struct shard *shard, struct handle *handle, void *arg) {
    const struct answer_writer *a = arg;
    if (a->mask && !mask_has(a->mask, handle->key_hash, handle->field_hash)) return;
    bool any = a->lists_all ? ghost_takes_database(database_of(key_name(handle->key))) : a->left_out && may_leave_out(handle);
    for (uint32_t i = 0; i < handle->element->sibling_count; i++) {
        const struct sibling *s = &handle->element->siblings[i];
        bool large = is_large(a->large_bytes, handle, s);
        if (!large && !any) continue;
        struct ghost ghost = ghost_of_sibling(shard, handle, s);
        if (large) ghost.key = key_name(handle->key);
        if (ghost_takes_dot(s->dot) && ghost_takes_time(ghost.at_ms)) answer_write_ghost(a->wire, &ghost);
    }
}

/* Writes ghosts of all values that may have been left out. The asker passes over those whose values it has. */
static void write_left_out(struct shard *shard, struct answer_writer *a, enum scope scope, const struct record *records, size_t count) {
    struct key *key;
    struct handle handle;
    for (struct keys_at at = {0}; scope != SCOPE_NAMED && (key = keys_next(shard, &at));) key_each(shard, key, write_if_large, a);
    a->mask = NULL;
    for (size_t i = 0, whole = SIZE_MAX; (scope == SCOPE_NAMED || (scope == SCOPE_CELLS && a->large_bytes)) && i < count; i++) {
        const struct record *r = &records[i];
        if (whole < i && records[whole].key_hash == r->key_hash) continue;
        if (i && r[-1].key_hash == r->key_hash && r[-1].field_hash == r->field_hash) continue;
        if (kind_of(r->field_hash) == KIND_KEY) whole = i;
        if (!(key = shard_key_by_hash(shard, r->key_hash))) continue;
        if (kind_of(r->field_hash) == KIND_KEY) key_each(shard, key, write_if_large, a);
        else if (handle_find(shard, key, r->key_hash, r->field_hash, r->name, &handle)) write_if_large(shard, &handle, a);
    }
}

static void write_elements(struct shard *shard, struct wire_writer *w, uint64_t key_hash, struct unit_marks *marks) {
    struct key *key = shard_key_by_hash(shard, key_hash);
    struct answer_writer a = {.wire = w, .end = SIZE_MAX, .again = true, .marks = marks, .marks_end = SIZE_MAX};
    if (key) key_each_from(shard, key, key_hash, &(struct element_name){0}, NULL, write_whole, &a);
    write_order(shard, &a);
}

/* The receiver gets ghosts for values that are evicted here. They are in the last piece, so their list is as new as the context. */
static void write_ghosts(const struct shard *shard, struct wire_writer *w, enum scope scope, const struct mask *mask, const struct record *records, size_t count) {
    struct ghost ghost;
    if (!ghosts_count(&shard->ghosts)) return;
    for (size_t i = 0; i < count; i++)
        for (struct ghost_walk walk = ghosts_of(shard, records[i].key_hash); ghosts_seek(shard, &walk, records[i].field_hash, &ghost);)
            if (kind_of(records[i].field_hash) == KIND_KEY || ghost.field_hash == records[i].field_hash) answer_write_ghost(w, &ghost);
    for (struct ghost_walk walk = ghosts_all(); scope != SCOPE_NAMED && ghosts_next(shard, &walk, &ghost);)
        if (scope == SCOPE_ALL || mask_has(mask, ghost.key_hash, ghost.field_hash)) answer_write_ghost(w, &ghost);
}

static void write_lacked_ghosts(const struct shard *shard, struct wire_writer *w) {
    struct ghost ghost;
    for (struct ghost_walk walk = ghosts_all(); shard_lacks_values(shard) && ghosts_next(shard, &walk, &ghost);)
        if (ghost.learned) answer_write_ghost(w, &ghost);
}

static void write_named(struct shard *shard, struct answer_writer *a, struct record *records, size_t count) {
    for (size_t i = 0; i < count; i++) {
        if (i % LOOK_AHEAD == 0) shard_expect_keys(shard, &records[i], count - i < LOOK_AHEAD ? count - i : LOOK_AHEAD);
        if (!write_recorded(shard, a, &records[i])) break;
    }
}

/* ------------------------------------------------------- answers in pieces
 * An answer that is too large for one message goes out in pieces. Each is made when the asker asks for it. The asker keeps the pieces
 * apart from its shard until it has the last one.
 *
 * Elements change between two pieces, so the sender goes over its shard more than once. The first pass is over all that the asker lacks,
 * the second over what was touched since the first began, and so on. A pass that fits into one piece is the last: now all that was sent
 * is as the sender has it at this moment, and the whole is an answer like any other. Each pass may have larger pieces than the one
 * before, so there is a last one however much is written meanwhile.
 *
 * The sender remembers nothing between two pieces. `struct rest` travels with each piece, and comes back with the pull for the next. */

struct rest {
    uint64_t scope;
    uint64_t pass;          /* counted from 0 */
    struct vclock first;    /* the last piece names all elements that were written after this */
    struct vclock since;    /* after the first pass: sends what was written after this */
    struct vclock until;    /* where the next pass continues: what was applied when this one began */
    struct element_name at; /* as in struct answer_writer */
    struct buf name;
    uint32_t siblings;
    uint64_t filled; /* refills.count when the first piece was written */
    uint64_t value_bytes; /* as in the summary, but only 1 after the first piece */
    bool left_out;
    uint64_t large_bytes; /* as in the summary */
    struct shard_refinement refinement;
    struct mask mask;
    struct unit_marks *marks; /* not sent; see answer_write_slice */
    const struct vclock *asker; /* not sent; writes that the asker is known to have */
    bool omits_spilled;       /* not sent; as in the summary */
    enum record_cause cause;  /* not sent; of the evictions that the asker may lack */
    bool *may_grow;           /* not sent; see shard_write_slice. NULL: there are no slices */
};

static void rest_fini(struct rest *r) {
    vclock_fini(&r->first);
    vclock_fini(&r->since);
    vclock_fini(&r->until);
    buf_fini(&r->name);
    mem_free(r->mask.bits);
}

static enum status rest_begin(struct shard *shard, const struct shard_summary *asker, struct rest *r) {
    r->scope = answer_scope(shard, asker);
    if (r->scope == SCOPE_CELLS && !asker->has_cells) return STATUS_ERR_GAP;
    r->refinement = asker->refinement;
    r->filled = replication_of(shard)->refills.count;
    r->value_bytes = asker->value_bytes;
    r->large_bytes = asker->large_bytes;
    if (r->scope == SCOPE_CELLS) r->mask = mask_new(shard, asker, NULL);
    vclock_copy(&r->first, r->scope == SCOPE_NAMED ? &asker->context.applied : &shard->context.applied);
    vclock_copy(&r->since, &r->first);
    return STATUS_OK;
}

static void write_rest(const struct shard *shard, const struct rest *r, struct buf *out) {
    struct wire_writer w;
    wire_init(&w, shard->config.replicas);
    wire_u64(&w, r->scope);
    wire_u64(&w, r->pass);
    wire_vclock(&w, &r->first);
    wire_vclock(&w, &r->since);
    wire_vclock(&w, &r->until);
    wire_u64(&w, r->at.key_hash);
    wire_u64(&w, r->at.field_hash);
    wire_u64(&w, r->siblings);
    wire_u64(&w, r->filled);
    wire_u64(&w, r->value_bytes ? 1u + r->left_out : 0);
    wire_u64(&w, r->refinement.bits);
    wire_bytes(&w, bytes_of(r->refinement.cells, sizeof r->refinement.cells));
    wire_bytes(&w, bytes_of(r->mask.bits, r->mask.bits ? mask_bytes(&r->refinement) : 0));
    wire_bytes(&w, buf_bytes(&r->name));
    if (r->large_bytes) wire_u64(&w, r->large_bytes);
    wire_end(&w, out);
}

static bool read_rest_mask(struct wire_reader *w, struct rest *r) {
    uint64_t bits = wire_read_u64(w);
    struct bytes cells = wire_read_bytes(w), mask = wire_read_bytes(w);
    if (w->bad || bits > SHARD_FINE_BITS_MOST || cells.len != sizeof r->refinement.cells) return false;
    r->refinement.bits = (uint8_t)bits;
    memcpy(r->refinement.cells, cells.data, cells.len);
    if (mask.len != (r->scope == SCOPE_CELLS ? mask_bytes(&r->refinement) : 0)) return false;
    if (mask.len) r->mask.bits = memcpy(mem_alloc(mask.len), mask.data, mask.len);
    return true;
}

static bool read_rest(const struct shard *shard, struct bytes bytes, struct rest *r) {
    struct wire_reader w;
    if (wire_open(&w, bytes, shard->config.replicas) != STATUS_OK) return false;
    r->scope = wire_read_u64(&w);
    r->pass = wire_read_u64(&w);
    wire_read_vclock(&w, &r->first);
    wire_read_vclock(&w, &r->since);
    wire_read_vclock(&w, &r->until);
    r->at.key_hash = wire_read_u64(&w);
    r->at.field_hash = wire_read_u64(&w);
    r->siblings = (uint32_t)wire_read_u64(&w);
    r->filled = wire_read_u64(&w);
    uint64_t lean = wire_read_u64(&w);
    r->value_bytes = lean != 0;
    r->left_out = lean > 1;
    bool good = read_rest_mask(&w, r);
    buf_put_bytes(&r->name, wire_read_bytes(&w));
    if (w.at < w.end) r->large_bytes = wire_read_u64(&w);
    good = good && !w.bad && r->scope <= SCOPE_ALL && element_of(r->at.field_hash) == r->at.field_hash;
    wire_close(&w);
    return good;
}

/* STATUS_ERR_GAP if the log no longer has all writes since the first piece. Then no vector says which ones are missing,
 * because the asker may be ahead of this node in some replicas. The same if very many evicted values came back meanwhile,
 * unless the answer is lean. */
static enum status rest_continue(const struct shard *shard, struct bytes bytes, struct rest *r) {
    if (!read_rest(shard, bytes, r)) return STATUS_ERR_MALFORMED;
    const struct vclock *forgotten = &replication_of(shard)->forgotten;
    bool named = vclock_covers(&r->first, forgotten) && vclock_covers(&r->since, forgotten) && vclock_covers(&r->until, forgotten);
    if (!vclock_covers(&shard->context.applied, &r->until)) return STATUS_ERR_GAP; /* the shard was reset */
    const uint64_t *hashes;
    size_t count;
    if (!r->large_bytes && !refills_since(shard, r->filled, &hashes, &count)) return STATUS_ERR_GAP;
    return named && !shard_flushed_since(shard, &r->until) ? STATUS_OK : STATUS_ERR_GAP;
}

/* Lists a base for each key of which the records name a part (remainders.h). */
static void list_bases(const struct shard *shard, const struct vclock *asker, const struct record *records, size_t count, struct buf *out) {
    uint64_t last = 0;
    for (const struct record *r = records; r && r < records + count; r++) {
        if (r->key_hash == last || !kind_has_field(kind_of(r->field_hash)) || kind_is_remark(kind_of(r->field_hash))) continue;
        last = r->key_hash;
        struct record base = {remainders_base(shard, shard_key_by_hash(shard, last), last, asker), last, KIND_KEY, .cause = CAUSE_BASE};
        if (base.dot.v) buf_put(out, &base, sizeof base);
    }
}

static void write_records(struct wire_writer *w, const struct record *records, size_t count) {
    for (size_t i = 0; i < count; i++) {
        wire_dot(w, records[i].dot);
        wire_u64(w, records[i].key_hash);
        wire_u64(w, records[i].field_hash | record_reason(&records[i]) << CAUSE_SHIFT);
    }
}

static bool has_earlier_records(const struct rest *r) { return r->pass && !r->marks && !vclock_covers(&r->first, &r->since); }

/* Writes the beginning of an answer. `records` are those of this pass. If it is not the first one, the log is read again
 * for all of them. */
static void write_head(const struct shard *shard, struct wire_writer *w, const struct rest *r, const struct record *records, size_t count) {
    struct buf bases = {0};
    const struct vclock *resets = resets_to_tell(shard, 0);
    wire_u64(w, r->scope | (resets ? SCOPE_RESETS : 0) | (r->scope == SCOPE_NAMED ? 0 : r->cause << CAUSE_SHIFT));
    wire_context(w, &shard->context);
    wire_u64(w, shard->clock);
    if (resets) {
        wire_vclock(w, resets);
        floors_write(shard, w, r->asker);
    }
    if (r->mask.bits) wire_bytes(w, bytes_of(r->mask.bits, mask_bytes(&r->refinement)));
    struct record *all = has_earlier_records(r) ? records_beyond(shard, &r->first, &(struct span){0}, &count) : NULL;
    if (all) records = all;
    if (r->marks) count = 0;
    if (r->scope == SCOPE_NAMED && !shard_has_raft_format(shard)) list_bases(shard, &r->first, records, count, &bases);
    remainders_list(shard, &bases);
    last_deletes_list(shard, r->asker, &bases);
    wire_u64(w, count + bases.len / sizeof *records);
    write_records(w, records, count);
    write_records(w, (const void *)bases.data, bases.len / sizeof *records);
    buf_fini(&bases);
    mem_free(all);
}

/* After a piece: the same pass goes on, or the next one begins. */
static void rest_move(struct rest *r, const struct answer_writer *a) {
    r->at = a->at;
    r->siblings = a->siblings;
    if (a->full) return;
    r->pass++;
    r->at = (struct element_name){0};
    vclock_replace(&r->since, &r->until);
}

#define PIECE_BYTES_MOST ((size_t)1 << 29) /* with one more value, a piece must still fit into a message and into a log record */

static size_t piece_end(size_t from, uint64_t pass, size_t bytes_max) {
    if (bytes_max == SIZE_MAX) return SIZE_MAX;
    for (; pass && bytes_max < PIECE_BYTES_MOST; pass--) bytes_max *= 2;
    return from + (bytes_max < PIECE_BYTES_MOST ? bytes_max : PIECE_BYTES_MOST);
}

/* Writes the small values of these keys, each key once. */
static void write_refilled_lean(struct shard *shard, struct wire_writer *w, uint64_t large_bytes, const uint64_t *hashes, size_t count) {
    uint64_t *sorted = memcpy(mem_alloc(count * sizeof *hashes), hashes, count * sizeof *hashes);
    qsort(sorted, count, sizeof *sorted, order_u64);
    for (size_t i = 0; i < count; i++) {
        struct key *key = i && sorted[i] == sorted[i - 1] ? NULL : shard_key_by_hash(shard, sorted[i]);
        struct answer_writer a = {.wire = w, .end = SIZE_MAX, .large_bytes = large_bytes};
        if (key) key_each_from(shard, key, sorted[i], &(struct element_name){0}, NULL, write_whole, &a);
        write_order(shard, &a);
    }
    mem_free(sorted);
}

/* The end of the last piece: ghosts, and the keys whose values have come back, since they may have been ghosts when their piece was written. */
static void write_evicted(struct shard *shard, struct wire_writer *w, const struct rest *r, const struct record *records, size_t count) {
    struct record *all = has_earlier_records(r) ? records_beyond(shard, &r->first, &(struct span){0}, &count) : NULL;
    const uint64_t *hashes;
    size_t refilled = 0;
    bool noted = refills_since(shard, r->filled, &hashes, &refilled), omits = r->left_out || r->large_bytes;
    if (refilled && r->large_bytes)
        write_refilled_lean(shard, w, r->large_bytes, hashes, refilled);
    else
        for (size_t i = 0; i < refilled; i++) write_elements(shard, w, hashes[i], r->marks);
    mark(&(struct answer_writer){.wire = w, .marks = r->marks}, (struct unit_mark){.what = MARKS_END});
    if (r->omits_spilled) write_lacked_ghosts(shard, w);
    else write_ghosts(shard, w, (enum scope)r->scope, &r->mask, all ? all : records, r->marks ? 0 : count);
    struct answer_writer a = {.wire = w, .mask = r->mask.bits ? &r->mask : NULL, .left_out = r->left_out, .large_bytes = r->large_bytes, .lists_all = !noted};
    void *names = omits && all ? records_find_names(shard, all, count) : NULL;
    if (omits) write_left_out(shard, &a, (enum scope)r->scope, all ? all : records, count);
    mem_free(names);
    mem_free(all);
}

/* Writes one piece. False if it was the last one. */
static bool write_pass(struct shard *shard, struct wire_writer *w, struct rest *r, size_t bytes_max) {
    bool by_names = r->scope == SCOPE_NAMED || r->pass, begins = !r->at.key_hash && !r->at.field_hash;
    size_t count = 0, head = w->body.len;
    struct span span = {r->at, .most = bytes_max == SIZE_MAX ? 0 : piece_end(0, r->pass, r->marks ? r->marks->most : 8 * shard_step_most(shard))};
    struct record *records = by_names ? records_beyond(shard, &r->since, &span, &count) : NULL;
    void *names = by_names ? records_find_names(shard, records, count) : NULL; /* the records point into it */
    struct answer_writer marker = {.wire = w, .marks = r->marks};
    size_t marked = r->marks ? r->marks->list.len : 0;
    if (begins) {
        mark(&marker, (struct unit_mark){.what = MARKS_HEAD});
        vclock_replace(&r->until, &shard->context.applied);
        if (!span.is_cut) write_head(shard, w, r, records, count);
    }
    size_t units = w->body.len;
    struct answer_writer a = {.wire = w, .mask = r->mask.bits && !r->pass ? &r->mask : NULL, .end = piece_end(units, r->pass, bytes_max),
                              .at = r->at, .name = by_names ? NULL : &r->name, .siblings = r->siblings, .again = r->pass > 0,
                              .lean_from = r->value_bytes && !r->pass ? units + r->value_bytes : 0, .large_bytes = r->large_bytes, .marks = r->marks};
    if (r->marks) a.marks_end = piece_end(r->marks->list.len, r->pass, r->marks->most * sizeof(struct unit_mark));
    a.reads_left = shard_step_most(shard) / 2;
    if (by_names)
        write_named(shard, &a, records, count);
    else
        shard_each_from(shard, &r->at, &r->name, r->may_grow ? write_counted : write_whole, &a);
    write_order(shard, &a);
    if (span.is_cut && !a.full) {
        if (element_name_compare(&a.at, &span.last) < 0) a.at = span.last, a.siblings = 0;
        a.full = true;
    }
    if (r->may_grow) *r->may_grow = !a.reads_left;
    r->left_out = r->left_out || a.left_out;
    if (begins && !a.full) write_evicted(shard, w, r, records, count);
    mem_free(names);
    mem_free(records);
    if (!begins || a.full) mark(&marker, (struct unit_mark){.what = MARKS_NOTHING});
    wire_u64(w, 0); /* 0 ends the units: KIND_FLUSH is no element */
    if (begins && !a.full) return false;
    if (!r->marks) { /* only the last piece has a head */
        memmove(w->body.data + head, w->body.data + units, w->body.len - units);
        w->body.len -= units - head;
    } else if (begins) {
        ((struct unit_mark *)(void *)(r->marks->list.data + marked))->what = MARKS_NOTHING;
    }
    rest_move(r, &a);
    refills_note(shard);
    return true;
}

enum status shard_write_piece(struct shard *shard, struct wire_writer *w, const struct shard_summary *asker, struct buf *rest, size_t bytes_max) {
    return answer_write_slice(shard, w, asker, rest, bytes_max, NULL);
}

static enum status write_piece(struct shard *shard, struct wire_writer *w, const struct shard_summary *asker, struct buf *rest, size_t bytes_max, struct rest r) {
    shard_assert_held(shard);
    assert(bytes_max > 0);
    assert(!replication_of(shard)->unmerged);
    r.omits_spilled = shard->spill && asker->omits_spilled;
    enum status status = rest->len ? rest_continue(shard, buf_bytes(rest), &r) : rest_begin(shard, asker, &r);
    r.mask.refinement = &r.refinement;
    r.asker = !rest->len ? &asker->context.applied : r.scope == SCOPE_NAMED ? &r.first : &(struct vclock){0};
    r.cause = remainders_cause_for(shard, rest->len ? &(struct vclock){0} : &asker->context.applied);
    rest->len = 0;
    if (status == STATUS_OK && write_pass(shard, w, &r, bytes_max)) write_rest(shard, &r, rest);
    rest_fini(&r);
    return status;
}

enum status answer_write_slice(struct shard *shard, struct wire_writer *w, const struct shard_summary *asker, struct buf *rest, size_t bytes_max,
                               struct unit_marks *marks) {
    return write_piece(shard, w, asker, rest, bytes_max, (struct rest){.marks = marks});
}

enum status shard_write_slice(struct shard *shard, struct wire_writer *w, const struct shard_summary *asker, struct buf *rest, size_t bytes_max, bool *may_grow) {
    *may_grow = false;
    shard->paths.answer_slices++;
    return write_piece(shard, w, asker, rest, bytes_max, (struct rest){.may_grow = may_grow});
}

/* The first pass counts as begun, so a second one follows, with what was written since `first`. */
void answer_begin_with_sums(struct shard *shard, const struct shard_summary *asker, const uint32_t *fine, const struct vclock *first, struct buf *rest) {
    struct rest r = {.scope = SCOPE_CELLS, .first = *first, .since = *first, .until = *first, .at = {0, KIND_KEY},
                     .filled = replication_of(shard)->refills.count, .value_bytes = asker->value_bytes, .large_bytes = asker->large_bytes,
                     .refinement = asker->refinement, .mask = mask_new(shard, asker, fine)};
    refills_note(shard);
    write_rest(shard, &r, rest);
    mem_free(r.mask.bits);
}

bool shard_is_large(const struct shard *shard) { return elements_and_ghosts(shard) > 2 * shard_step_most(shard); }

void shard_keep_log(struct shard *shard, bool keeps) { __atomic_fetch_add(&replication_of(shard)->images, keeps ? 1U : -1U, __ATOMIC_RELAXED); }

void shard_write_key(struct shard *shard, struct wire_writer *w, uint64_t key_hash) {
    shard_assert_held(shard);
    write_elements(shard, w, key_hash, NULL);
    wire_u64(w, 0);
}

static void end_held(const struct shard *shard, struct wire_writer *w, uint64_t key_hash) {
    write_ghosts(shard, w, SCOPE_NAMED, NULL, &(struct record){.key_hash = key_hash, .field_hash = KIND_KEY}, 1);
    wire_u64(w, 0);
    wire_vclock(w, &shard->context.applied);
}

void shard_write_held(struct shard *shard, struct wire_writer *w, uint64_t key_hash) {
    shard_assert_held(shard);
    write_elements(shard, w, key_hash, NULL);
    end_held(shard, w, key_hash);
}

struct wanted {
    struct answer_writer *writer;
    const struct dot *dots;
    size_t count;
};

static void write_if_wanted(struct shard *shard, struct handle *handle, void *arg) {
    const struct wanted *wanted = arg;
    const struct element *e = handle->element;
    for (uint32_t i = 0; i < e->sibling_count; i++) {
        if (!bsearch(&e->siblings[i].dot, wanted->dots, wanted->count, sizeof *wanted->dots, dot_compare)) continue;
        wanted->writer->at = (struct element_name){0}; /* the elements come in any order */
        write_element(shard, wanted->writer, handle, &(struct element){.siblings = &e->siblings[i], .sibling_count = 1});
    }
}

void shard_write_held_of(struct shard *shard, struct wire_writer *w, uint64_t key_hash, const struct dot *dots, size_t count) {
    shard_assert_held(shard);
    struct key *key = count ? shard_key_by_hash(shard, key_hash) : NULL;
    struct answer_writer a = {.wire = w, .end = SIZE_MAX};
    if (key) key_each(shard, key, write_if_wanted, &(struct wanted){&a, dots, count});
    write_order(shard, &a);
    end_held(shard, w, key_hash);
}

enum status shard_write_answer(struct shard *shard, struct wire_writer *w, const struct shard_summary *asker) {
    struct buf rest = {0};
    enum status status = shard_write_piece(shard, w, asker, &rest, SIZE_MAX);
    assert(!rest.len);
    return status;
}
