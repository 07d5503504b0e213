/* Writes, reads and drops migration tombstones and their seals. */
#include "core/big_endian.h"
#include "core/minmax.h"
#include "lattice/cache/deleted.h"
#include "lattice/transfer/tombstones/tombstone_format.h"
#include "lattice/expiry/revival_copy.h"
#include "lattice/cache/writes.h"
#include "lattice/storage/ghosts.h"
#include "lattice/storage/tally.h"

#define TOMBSTONE_BYTES (32U << 10)
#define SLICE_LEAST 1024U /* in elements */

/* ------------------------------------------------------------- hidden hashes */

struct key_ref tombstone_hash_ref(const struct shard *shard, enum tombstone_hash which, struct tombstone_hash_name *name) {
    uint8_t text[] = {'m', 'o', 'v', 'e', 'd', (uint8_t)which, (uint8_t)(shard->index >> 8), (uint8_t)shard->index};
    return shard_ref(shard, database_store(DATABASE_SETTINGS, bytes_of(text, sizeof text), name->text));
}

static struct key *hash_of(const struct shard *shard, enum tombstone_hash which) {
    struct tombstone_hash_name name;
    struct key *key = base_keys(shard, DATABASE_SETTINGS)->count ? shard_key_by_ref(shard, tombstone_hash_ref(shard, which, &name)) : NULL;
    return key && key_live(key) && key_type(shard, key) == KEY_HASH ? key : NULL;
}

struct tombstone_name tombstone_name_of(uint64_t ballot, uint64_t number) {
    struct tombstone_name name;
    put_big_endian(name.text, ballot, 8);
    put_big_endian(name.text + 8, number, 8);
    return name;
}

static bool find_field(struct shard *shard, enum tombstone_hash which, const struct tombstone_name *name, struct handle *out) {
    struct key *key = hash_of(shard, which);
    struct bytes text = bytes_of(name->text, sizeof name->text);
    return key && handle_find(shard, key, key_hash(shard, key), shard_field_hash(shard, KIND_FIELD, text), text, out) &&
           out->element->sibling_count;
}

void tombstone_hash_put(struct shard *shard, enum tombstone_hash which, struct tombstone_name name, struct bytes value, int64_t now_ms) {
    struct tombstone_hash_name key_name;
    struct key_ref ref = tombstone_hash_ref(shard, which, &key_name);
    struct bytes text = bytes_of(name.text, sizeof name.text);
    write_element(shard, ref, key_for_write(shard, ref, now_ms), shard_field_hash(shard, KIND_FIELD, text), text, value, now_ms);
}

struct bytes tombstone_hash_get(struct shard *shard, enum tombstone_hash which, struct tombstone_name name) {
    struct handle handle;
    if (!find_field(shard, which, &name, &handle)) return (struct bytes){0};
    const struct sibling *newest = element_newest(handle.element, shard->config.replicas);
    return bytes_of(newest->data, newest->len);
}

bool tombstone_hash_next(struct shard *shard, enum tombstone_hash which, struct tombstone_field *f) {
    const struct key *key = hash_of(shard, which);
    for (const struct field *field; key && (field = key_field_next(key, KEY_HASH, &f->at));) {
        if (field_name(field).len != sizeof f->name.text) continue;
        memcpy(f->name.text, field_name(field).data, sizeof f->name.text);
        f->ballot = take_big_endian(f->name.text, 8);
        f->value = tombstone_hash_get(shard, which, f->name);
        if (f->value.len) return true;
    }
    return false;
}

static void drop_field(struct shard *shard, enum tombstone_hash which, const struct tombstone_name *name, int64_t now_ms) {
    struct handle handle;
    if (!find_field(shard, which, name, &handle)) return;
    remove_element(shard, &handle, bytes_of(name->text, sizeof name->text), now_ms);
    handle_settle(shard, &handle, true);
}

/* ---------------------------------------------------------- the newest dots */

struct newest {
    enum kind kind;
    struct vclock *vector;
};

static bool raise_by_element(struct shard *shard, struct handle *handle, void *newest) {
    const struct newest *n = newest;
    const struct element *e = handle->element;
    (void)shard;
    if (kind_of(handle->field_hash) != n->kind) return false;
    for (uint32_t i = 0; i < e->sibling_count; i++)
        vclock_raise(n->vector, dot_replica(e->siblings[i].dot), dot_counter(e->siblings[i].dot));
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (increment_live(&e->increments[i])) vclock_raise(n->vector, e->increments[i].replica, e->increments[i].n);
    return true;
}

/* Raises the vector to a bound of the dots of one kind, without a pass over a large collection. */
static void raise_by_kind(struct shard *shard, struct key *key, enum kind kind, struct vclock *vector) {
    const struct tally *tally = tally_next(key, NULL);
    struct element_name from = {key_hash(shard, key), kind};
    while (tally && tally->kind != kind) tally = tally_next(key, tally);
    if (!tally) key_each_from(shard, key, from.key_hash, &from, &(struct buf){0}, raise_by_element, &(struct newest){kind, vector});
    for (uint32_t i = 0; tally && i < tally->writer_count; i++)
        if (tally->writers[i].writes) vclock_raise(vector, tally->writers[i].replica, tally->writers[i].newest);
}

static bool kind_exceeds(struct shard *shard, struct key *key, enum kind kind, const struct vclock *vector) {
    struct vclock newest = {0};
    bool exceeds = false;
    raise_by_kind(shard, key, kind, &newest);
    VCLOCK_EACH(e, &newest) exceeds |= e->counter > vclock_get(vector, e->replica);
    vclock_fini(&newest);
    return exceeds;
}

/* ------------------------------------------------------------------- writing */

struct listing {
    struct tombstone_writer *writer;
    struct key *key;
    enum kind kind;
    unsigned slot;
    uint64_t left;   /* elements left in this slice */
    struct buf full; /* finished tombstones, as texts. They are stored after the walk */
};

static void begin_key(struct shard *shard, const struct listing *l) {
    struct wire_writer *w = &l->writer->wire;
    struct view view;
    const struct element *expiry = key_expiry_element(l->key, &view);
    if (!w->replicas) {
        wire_init(w, shard->config.replicas);
        wire_bytes(w, buf_bytes(&l->writer->participants));
        wire_vclock(w, &shard->context.applied);
    }
    wire_u64(w, key_hash(shard, l->key));
    wire_u64(w, l->slot);
    wire_u64(w, end_to_number(key_expiry(l->key)));
    wire_u64(w, expiry->sibling_count);
    for (uint32_t i = 0; i < expiry->sibling_count; i++) wire_dot(w, expiry->siblings[i].dot);
}

static void end_message(struct wire_writer *w, struct buf *texts) {
    struct buf message = {0};
    wire_end(w, &message);
    *w = (struct wire_writer){0};
    pack_text(texts, buf_bytes(&message));
    buf_fini(&message);
}

static void store_texts(struct tombstone_writer *w, struct shard *shard, enum tombstone_hash which, struct buf *texts, int64_t now_ms) {
    for (struct unpacker u = {buf_bytes(texts), false}; unpack_more(&u);)
        tombstone_hash_put(shard, which, tombstone_name_of(w->ballot, which == HASH_SEALS ? 0 : w->count++), unpack_text(&u), now_ms);
    w->bytes += texts->len;
    buf_fini(texts);
}

static void list_writes(struct wire_writer *w, const struct element *e) {
    uint64_t count = e->sibling_count;
    for (uint32_t i = 0; i < e->increment_count; i++) count += increment_live(&e->increments[i]);
    wire_u64(w, count);
    for (uint32_t i = 0; i < e->sibling_count; i++) {
        wire_dot(w, e->siblings[i].dot);
        wire_u64(w, 0);
    }
    for (const struct increment *i = e->increments; i && i < e->increments + e->increment_count; i++) {
        if (!increment_live(i)) continue;
        wire_dot(w, dot_make(i->replica, i->n));
        wire_u64(w, i->gen ? i->gen : 1);
        wire_fixed(w, i->total);
        wire_u64(w, i->floor_n);
        if (i->floor_n) wire_fixed(w, i->floor_n >= i->gen ? i->floor : 0);
    }
}

static bool list_element(struct shard *shard, struct handle *handle, void *listing) {
    struct listing *l = listing;
    struct wire_writer *w = &l->writer->wire;
    struct scratch scratch;
    if (kind_of(handle->field_hash) != l->kind) return false;
    if (!element_live(handle->element)) return true;
    if (!l->left--) {
        struct tombstone_cursor *cursor = &l->writer->cursor;
        cursor->is_listed = false;
        cursor->next.field_hash = handle->field_hash;
        cursor->next_name.len = 0;
        if (kind_has_runs(l->kind)) buf_put_bytes(&cursor->next_name, field_name(handle->field));
        return false;
    }
    if (w->body.len >= TOMBSTONE_BYTES) {
        wire_u64(w, 0);
        end_message(w, &l->full);
        begin_key(shard, l);
    }
    struct copied c = copied_from(shard, handle, handle->element, &scratch);
    wire_u64(w, c.field_hash);
    if (kind_has_runs(l->kind)) wire_bytes(w, c.name);
    wire_u64(w, tombstone_check(c.value));
    wire_u64(w, l->writer->ballot - (uint64_t)clock_ms(c.clock));
    if (l->kind == KIND_FIELD) wire_u64(w, end_to_number(c.end_ms));
    list_writes(w, handle->element);
    return true;
}

static void end_key(struct tombstone_cursor *c) {
    vclock_fini(&c->newest);
    buf_fini(&c->next_name);
    *c = (struct tombstone_cursor){0};
}

void tombstones_begin(struct tombstone_writer *w, const struct shard *shard) {
    end_key(&w->cursor);
    w->bytes = 0;
    vclock_replace(&w->began, &shard->context.applied);
}

/* These slices are longer than the copy's slices, and have the same order. So each copied element is listed. */
static void list_slice(struct tombstone_writer *w, struct shard *shard, struct key *key, unsigned slot, bool is_last, int64_t now_ms) {
    struct tombstone_cursor *c = &w->cursor;
    uint64_t most = is_last ? UINT64_MAX : max_u64(SLICE_LEAST, UINT64_C(2) * shard_large(shard));
    struct listing l = {w, key, type_kind(c->type), slot, .left = most};
    begin_key(shard, &l);
    c->is_listed = true;
    key_each_from(shard, key, c->next.key_hash, &c->next, &c->next_name, list_element, &l);
    wire_u64(&w->wire, 0);
    store_texts(w, shard, HASH_TOMBSTONES, &l.full, now_ms);
}

/* A list item that is listed but not copied would remove an equal one. In other types, such an element does no harm. */
bool tombstones_add(struct tombstone_writer *w, struct shard *shard, struct key *key, unsigned slot, bool is_last, int64_t now_ms) {
    struct tombstone_cursor *c = &w->cursor;
    if (!key) return !c->type;
    enum key_type type = key_type(shard, key);
    uint64_t length = type == KEY_LIST ? key_field_count(key, type) : 0;
    if (!c->type) {
        *c = (struct tombstone_cursor){type, .length = length, .next = {key_hash(shard, key), type_kind(type)}};
        if (!is_last) raise_by_kind(shard, key, type_kind(type), &c->newest);
    } else if (type != c->type || length != c->length || kind_exceeds(shard, key, type_kind(type), &c->newest)) {
        return false;
    }
    if (!c->is_listed) list_slice(w, shard, key, slot, is_last, now_ms);
    if (is_last) end_key(c);
    return true;
}

void tombstones_flush(struct tombstone_writer *w, struct shard *shard, int64_t now_ms) {
    struct buf texts = {0};
    if (w->wire.replicas) end_message(&w->wire, &texts);
    store_texts(w, shard, HASH_TOMBSTONES, &texts, now_ms);
}

void tombstones_seal(struct tombstone_writer *w, struct shard *shard, struct bytes slots, int64_t now_ms) {
    struct buf texts = {0};
    tombstones_flush(w, shard, now_ms);
    wire_init(&w->wire, shard->config.replicas);
    wire_bytes(&w->wire, slots);
    wire_vclock(&w->wire, &w->began);
    end_message(&w->wire, &texts);
    store_texts(w, shard, HASH_SEALS, &texts, now_ms);
}

void tombstone_writer_fini(struct tombstone_writer *w) {
    end_key(&w->cursor);
    buf_fini(&w->participants);
    vclock_fini(&w->began);
}

/* ------------------------------------------------------------------- reading */

bool tombstone_open(struct tombstone *r, const struct shard *shard, uint64_t ballot, struct bytes text) {
    *r = (struct tombstone){.ballot = ballot};
    if (!text.len || wire_open_from(&r->wire, text, shard->config.replicas, WIRE_FOREIGN) != STATUS_OK) return false;
    r->participants = wire_read_bytes(&r->wire);
    wire_read_vclock(&r->wire, &r->applied);
    return true;
}

void tombstone_close(struct tombstone *r) {
    wire_close(&r->wire);
    vclock_fini(&r->applied);
}

bool tombstone_next_key(struct wire_reader *at, struct listed_key *out) {
    if (at->bad || at->at >= at->end) return false;
    out->hash = wire_read_u64(at);
    out->slot = wire_read_u64(at);
    out->end_ms = end_of_number(wire_read_u64(at));
    out->expiry_count = wire_read_u64(at);
    out->expiries = *at;
    for (uint64_t i = 0; i < out->expiry_count && !at->bad; i++) wire_read_dot(at);
    return !at->bad;
}

static struct increment read_write(struct wire_reader *at) {
    struct dot dot = wire_read_dot(at);
    struct increment i = {dot_replica(dot), dot_counter(dot), .gen = wire_read_u64(at)};
    if (i.gen) i.total = wire_read_fixed(at);
    if (i.gen) i.floor_n = wire_read_u64(at);
    if (i.floor_n) i.floor = wire_read_fixed(at);
    return i;
}

bool tombstone_next_element(const struct tombstone *r, struct wire_reader *at, struct listed_element *out) {
    *out = (struct listed_element){wire_read_u64(at), .name = IN_NO_RUN, .end_ms = EXPIRY_NEVER, .tombstone = r};
    enum kind kind = kind_of(out->field_hash);
    if (!out->field_hash) return false;
    if (kind_has_runs(kind)) out->name = wire_read_bytes(at);
    out->check = wire_read_u64(at);
    out->written_ms = (int64_t)(r->ballot - wire_read_u64(at));
    if (kind == KIND_FIELD) out->end_ms = end_of_number(wire_read_u64(at));
    out->write_count = wire_read_u64(at);
    out->writes = at->at;
    for (uint64_t i = 0; i < out->write_count && !at->bad; i++) read_write(at);
    at->bad |= type_of_kind(kind) == KEY_UNKNOWN || (kind == KIND_STRING && out->field_hash != KIND_STRING);
    return !at->bad;
}

bool tombstone_next_write(struct listed_element *e, struct increment *out) {
    if (!e->write_count) return false;
    struct wire_reader at = e->tombstone->wire;
    at.at = e->writes;
    *out = read_write(&at);
    e->writes = at.at;
    e->write_count--;
    return true;
}

/* --------------------------------------------------------------------- seals */

static bool has_range(struct bytes slots, uint64_t first, uint64_t last) {
    for (struct unpacker u = {slots, false}; unpack_more(&u);) {
        uint64_t from = unpack_number(&u), to = unpack_number(&u);
        if (from <= last && to >= first) return true;
    }
    return false;
}

bool tombstone_open_seal(struct tombstone *seal, struct shard *shard, uint64_t ballot) {
    return tombstone_open(seal, shard, ballot, tombstone_hash_get(shard, HASH_SEALS, tombstone_name_of(ballot, 0)));
}

static struct bytes slots_of(struct shard *shard, uint64_t ballot) {
    struct tombstone seal;
    if (tombstone_open_seal(&seal, shard, ballot)) tombstone_close(&seal);
    return seal.participants;
}

uint64_t tombstones_ballot(struct shard *shard, unsigned slot) {
    uint64_t newest = 0;
    for (struct tombstone_field f = {0}; tombstone_hash_next(shard, HASH_SEALS, &f);)
        if (f.ballot > newest && has_range(slots_of(shard, f.ballot), slot, slot)) newest = f.ballot;
    return newest;
}

bool tombstones_may_miss(struct shard *shard, uint64_t ballot, uint64_t key_hash) {
    struct tombstone seal;
    if (!ballot || !tombstone_open_seal(&seal, shard, ballot)) return false;
    struct key *key = shard_key_by_hash(shard, key_hash);
    bool is_large = key && (tally_next(key, NULL) || key_is_unfinished(shard, key)); /* the first slice writes an expiry */
    bool misses = is_large ? evicted_dots_exceed(shard, key_hash, &seal.applied) : key_dots_exceed(shard, key_hash, &seal.applied);
    for (enum key_type type = KEY_STRING; is_large && type < KEY_TYPES; type++)
        if (type != KEY_UNKNOWN && !type_table[type].within) misses |= kind_exceeds(shard, key, type_kind(type), &seal.applied);
    tombstone_close(&seal);
    return misses;
}

/* ------------------------------------------------------------------ dropping */

typedef bool field_test(struct shard *shard, uint64_t ballot, struct bytes slots);

static void drop_if(struct shard *shard, enum tombstone_hash which, field_test *goes, struct bytes slots, int64_t now_ms) {
    struct buf names = {0};
    for (struct tombstone_field f = {0}; tombstone_hash_next(shard, which, &f);)
        if (goes(shard, f.ballot, slots)) buf_put(&names, &f.name, sizeof f.name);
    for (size_t at = 0; at < names.len; at += sizeof(struct tombstone_name))
        drop_field(shard, which, (const struct tombstone_name *)(names.data + at), now_ms);
    buf_fini(&names);
}

static bool is_outdated(struct shard *shard, uint64_t ballot, struct bytes slots) {
    struct bytes sealed = slots_of(shard, ballot);
    for (struct unpacker u = {slots, false}; unpack_more(&u);) {
        uint64_t first = unpack_number(&u);
        if (has_range(sealed, first, unpack_number(&u))) return true;
    }
    return !sealed.len;
}

void tombstones_drop_slots(struct shard *shard, struct bytes slots, int64_t now_ms) {
    drop_if(shard, HASH_TOMBSTONES, is_outdated, slots, now_ms);
    drop_if(shard, HASH_SEALS, is_outdated, slots, now_ms);
}

static void drop_hash(struct shard *shard, enum tombstone_hash which, int64_t now_ms) {
    struct key *key = hash_of(shard, which);
    if (key) key_end(shard, key, key_hash(shard, key), REMOVAL_NONE, now_ms);
}

void tombstones_drop_all(struct shard *shard, int64_t now_ms) {
    drop_hash(shard, HASH_SEALS, now_ms);
    drop_hash(shard, HASH_TOMBSTONES, now_ms);
    drop_hash(shard, HASH_DELETES, now_ms);
}

bool tombstones_are_overtaken(struct shard *shard, uint64_t ballot) {
    for (struct tombstone_field f = {0}; tombstone_hash_next(shard, HASH_DELETES, &f);)
        if (f.ballot >= ballot) return true;
    return false;
}

/* Each deleting replica writes the note itself, since only its own writes are sure to arrive before its deletes. */
void tombstones_note_deletes(struct shard *shard, uint64_t ballot, int64_t now_ms) {
    struct replica_id self = replicas_id(shard->config.replicas, self_of(shard));
    struct tombstone_name name = tombstone_name_of(ballot, position_writer_id(self));
    if (ballot && !tombstone_hash_get(shard, HASH_DELETES, name).len) tombstone_hash_put(shard, HASH_DELETES, name, bytes_str("1"), now_ms);
}

uint64_t tombstones_bytes(struct shard *shard) {
    const struct key *tombstones = hash_of(shard, HASH_TOMBSTONES), *seals = hash_of(shard, HASH_SEALS);
    return (tombstones ? key_mem_bytes(tombstones, 0) : 0) + (seals ? key_mem_bytes(seals, 0) : 0);
}

/* ------------------------------------------------------------------ removals */

bool tombstones_have_removals(struct shard *shard) { return tombstone_hash_next(shard, HASH_REMOVALS, &(struct tombstone_field){0}); }

/* Skips the slots that a later attempt has sealed, since that attempt has its own tombstones. */
bool tombstones_next_removals(struct shard *shard, struct tombstone_name *name, struct buf *chunk) {
    struct tombstone_field f = {0};
    if (!tombstone_hash_next(shard, HASH_REMOVALS, &f)) return false;
    *name = f.name;
    for (struct unpacker u = {f.value, false}; unpack_more(&u);) {
        unsigned slot = (unsigned)unpack_at_most(&u, UINT16_MAX);
        struct bytes text = unpack_text(&u);
        if (u.bad || tombstones_ballot(shard, slot) > f.ballot) continue;
        pack_number(chunk, slot);
        pack_text(chunk, text);
    }
    return true;
}

void tombstones_drop_removals(struct shard *shard, const struct tombstone_name *name, int64_t now_ms) {
    drop_field(shard, HASH_REMOVALS, name, now_ms);
}
