#include "lattice/replication/lean.h"

#include <stdlib.h>

#include "lattice/replication/delta.h"
#include "lattice/storage/ghosts.h"

#define HASH_BYTES 8U
#define BYTES_A_LOOK 16U /* each piece takes a pass over its key, so a key of many elements has long pieces */

bool lean_may_omit(struct bytes key, enum kind kind, struct dot dot) {
    return kind != KIND_EXPIRY && kind != KIND_GROUP && !kind_is_remark(kind) && ghost_takes_dot(dot) && database_of(key) < DATABASES_MAX;
}

/* The bytes of the field's name that the receiver can do without. */
static size_t spare_name(const struct unit *u) {
    return lean_needs_name(kind_of(u->field_hash), u->flags & FLAG_INCREMENTS) ? 0 : u->field.len;
}

/* The bytes of the message that a ghost would replace. They are empty if the unit cannot become a ghost. */
static struct bytes value_of(const struct parsed *p, const struct unit *u) {
    if (!(u->flags & FLAG_LIVE) || !lean_may_omit(u->key, kind_of(u->field_hash), p->payloads[u->dots_at].dot)) return (struct bytes){0};
    return !(u->flags & FLAG_PATCH) || u->flags & FLAG_HASHED ? p->last_value : (struct bytes){0};
}

/* Writes the unit from its kind to its value. There is no dot in that part, so it fits any dictionary. */
static void write_ghost(const struct shard *shard, struct wire_writer *w, const struct parsed *p, const struct unit *u) {
    const struct payload *value = &p->payloads[u->dots_at];
    enum kind kind = kind_of(u->field_hash);
    bool by_hash = spare_name(u) > HASH_BYTES;
    wire_u64(w, kind);
    wire_u64(w, (u->flags & ~(uint64_t)(FLAG_LIVE | FLAG_NAMED | FLAG_PATCH | FLAG_HASHED)) | FLAG_EVICTED |
                    (by_hash ? FLAG_KEYED : FLAG_NAMED));
    wire_bytes(w, u->key);
    if (by_hash)
        wire_u64(w, u->field_hash);
    else if (kind_has_field(kind))
        wire_bytes(w, u->field);
    wire_u64(w, value->clock);
    wire_u64(w, u->flags & FLAG_PATCH ? p->splices[u->patch_at].hash : ghost_hash(shard, u->key_hash, u->field_hash, value));
}

bool delta_copy_lean(const struct shard *shard, struct wire_reader *reader, size_t large_bytes, struct buf *out) {
    struct delta d = {.parsed.is_only_copied = true};
    struct wire_writer w = {.body = *out};
    const uint8_t *copied = reader->at;
    bool valid = delta_read_head(reader, &d);
    for (uint64_t past; valid && (past = wire_read_u64(reader));) {
        const uint8_t *begin = reader->at;
        valid = delta_read_unit(shard, reader, &d, past);
        const struct unit *u = &d.parsed.units[d.parsed.unit_count - 1];
        struct bytes value = valid && large_bytes && !u->flush ? value_of(&d.parsed, u) : (struct bytes){0};
        if (!value.data || value.len + spare_name(u) < large_bytes) continue;
        buf_put(&w.body, copied, (size_t)(begin - copied));
        write_ghost(shard, &w, &d.parsed, u);
        copied = value.data + value.len;
    }
    valid = valid && !reader->bad;
    if (valid)
        buf_put(&w.body, copied, (size_t)(reader->at - copied));
    else
        w.body.len = out->len;
    *out = w.body;
    parsed_fini(&d.parsed);
    return valid;
}

bool lean_read_ghost(struct wire_reader *r, struct delta *d, struct unit *u) {
    enum kind kind = kind_of(u->field_hash);
    struct ghost ghost = {.key_hash = u->key_hash,
                          .field_hash = u->field_hash,
                          .dot = dot_make(d->origin, u->n),
                          .database = (uint8_t)database_of(u->key),
                          .key = u->key};
    if (u->flags & FLAG_LIVE || !(u->flags & FLAG_NAMED) == !(u->flags & FLAG_KEYED) || kind == KIND_KEY || kind_adds(kind)) return false;
    if (!lean_may_omit(u->key, kind, ghost.dot) || u->n <= d->last_value) return false;
    ghost.clock = wire_read_u64(r);
    ghost.timed = ghost.clock & MARK_TIMED;
    u->was_patched = ghost.clock & MARK_PATCHABLE;
    ghost.hash = wire_read_u64(r);
    d->last_value = d->last_ghost = u->n;
    u->ghost_at = (uint32_t)d->parsed.ghost_count;
    *MORE(&d->parsed, ghost) = ghost;
    return true;
}

static void tell_replaced(struct shard *shard, uint64_t key_hash) {
    const struct prefix_sink *sink = &replication_of(shard)->prefixes;
    struct key *key = sink->keep ? shard_key_by_hash(shard, key_hash) : NULL;
    struct handle handle;
    if (!key || !handle_find(shard, key, key_hash, KIND_STRING, (struct bytes){0}, &handle) || !handle.element->sibling_count) return;
    sink->keep(sink->arg, key_hash, bytes_of(handle.element->siblings->data, handle.element->siblings->len));
}

void lean_tell_prefixes(struct shard *shard, const struct parsed *p) {
    for (size_t i = 0; p->ghost_count && i < p->unit_count; i++)
        if (p->units[i].was_patched) tell_replaced(shard, p->units[i].key_hash);
}

void lean_guess_prefixes(struct shard *shard, const struct parsed *p) {
    for (size_t i = 0; replication_of(shard)->prefixes.keep && i < p->ghost_count; i++) {
        const struct ghost *ghost = &p->ghosts[i];
        if (ghost->field_hash == KIND_STRING && !context_has(&shard->context, ghost->dot)) tell_replaced(shard, ghost->key_hash);
    }
}

void lean_add_ghost(struct shard *shard, const struct parsed *p, const struct unit *u) {
    const struct ghost *ghost = &p->ghosts[u->ghost_at];
    if (context_has(&shard->context, ghost->dot)) return;
    ghosts_learn(shard, ghost);
    ghost_arrived(shard, ghost, true);
}

bool shard_lacked_dots(const struct shard *shard, uint64_t key_hash, size_t most, struct buf *dots) {
    shard_assert_held(shard);
    const struct key *key = shard_key_by_hash(shard, key_hash);
    bool has_other = key && key_live(key);
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);) {
        if (shard->spill && !ghost.learned) {
            has_other = true;
            continue;
        }
        if (!most--) return false;
        has_other |= ghost.learned && kind_has_field(kind_of(ghost.field_hash)) && !kind_is_remark(kind_of(ghost.field_hash));
        buf_put(dots, &ghost.dot, sizeof ghost.dot);
    }
    return has_other;
}

struct sizes {
    const struct dot *dots;
    size_t count, *bytes;
};

static void note_size(struct shard *shard, struct handle *handle, void *arg) {
    const struct sizes *s = arg;
    (void)shard;
    for (uint32_t i = 0; i < handle->element->sibling_count; i++) {
        const struct sibling *value = &handle->element->siblings[i];
        const struct dot *dot = bsearch(&value->dot, s->dots, s->count, sizeof *dot, dot_compare);
        if (dot) s->bytes[dot - s->dots] = value->len + (handle->field ? field_name(handle->field).len : 0);
    }
}

size_t shard_dots_that_fit(struct shard *shard, uint64_t key_hash, const struct dot *dots, size_t count, size_t bytes) {
    struct key *key = shard_key_by_hash(shard, key_hash);
    if (!key) return count;
    struct sizes s = {dots, count, mem_zero(count, sizeof *s.bytes)};
    size_t fit = 0;
    key_each(shard, key, note_size, &s);
    bytes += key_live_elements(key) * BYTES_A_LOOK;
    for (size_t sum = 0; fit < count && sum < bytes; fit++) sum += s.bytes[fit];
    mem_free(s.bytes);
    return fit;
}

void lean_write_hash(const struct shard *shard, struct wire_writer *w, const struct handle *handle, const struct sibling *value) {
    wire_u64(w, ghost_of_sibling(shard, handle, value).hash);
}

bool lean_patch_ghost(const struct shard *shard, struct parsed *p, struct unit *u) {
    const struct payload *value = &p->payloads[u->dots_at];
    struct ghost base;
    bool found = false;
    if (!(u->flags & FLAG_HASHED) || !lean_may_omit(u->key, KIND_STRING, value->dot)) return false;
    for (struct ghost_walk w = ghosts_of(shard, u->key_hash); !found && ghosts_next(shard, &w, &base);)
        found = base.field_hash == KIND_STRING && dot_replica(base.dot) == dot_replica(value->dot);
    if (!found) return false;
    u->flags = (u->flags & ~(uint64_t)(FLAG_LIVE | FLAG_PATCH | FLAG_HASHED)) | FLAG_EVICTED;
    u->ghost_at = (uint32_t)p->ghost_count;
    *MORE(p, ghost) = (struct ghost){.key_hash = u->key_hash,
                                     .field_hash = KIND_STRING,
                                     .dot = value->dot,
                                     .hash = p->splices[u->patch_at].hash,
                                     .timed = value->clock & MARK_TIMED,
                                     .database = base.database,
                                     .clock = value->clock,
                                     .key = u->key};
    return true;
}
