#include "lattice/replication/lean.h"

#include "lattice/replication/delta.h"
#include "lattice/storage/ghosts.h"

#define HASH_BYTES 8U

bool lean_may_omit(struct bytes key, enum kind kind, struct dot dot) {
    return kind != KIND_EXPIRY && kind != KIND_GROUP && !kind_is_remark(kind) && ghost_takes_dot(dot) && database_of(key) < DATABASES_MAX;
}

/* The bytes of the field's name that the receiver can do without. */
static size_t spare_name(const struct unit *u) {
    return lean_needs_name(kind_of(u->field_hash), u->flags & FLAG_INCREMENTS) ? 0 : u->field.len;
}

static const struct payload *large_value(const struct parsed *p, const struct unit *u, size_t large_bytes) {
    const struct payload *value = u->dots_count ? &p->payloads[u->dots_at] : NULL;
    if (!value || value->clock & MARK_PATCHABLE || value->value.len + spare_name(u) < large_bytes) return NULL;
    return lean_may_omit(u->key, kind_of(u->field_hash), value->dot) ? value : NULL;
}

/* Writes the unit from its kind to its value. There is no dot in that part, so it fits any dictionary. */
static void write_ghost(const struct shard *shard, struct wire_writer *w, const struct unit *u, const struct payload *value) {
    enum kind kind = kind_of(u->field_hash);
    bool by_hash = spare_name(u) > HASH_BYTES;
    wire_u64(w, kind);
    wire_u64(w, (u->flags & ~(uint64_t)(FLAG_LIVE | FLAG_NAMED)) | FLAG_EVICTED | (by_hash ? FLAG_KEYED : FLAG_NAMED));
    wire_bytes(w, u->key);
    if (by_hash)
        wire_u64(w, u->field_hash);
    else if (kind_has_field(kind))
        wire_bytes(w, u->field);
    wire_u64(w, value->clock);
    wire_u64(w, ghost_hash(shard, u->key_hash, u->field_hash, value));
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
        const struct payload *value = valid && large_bytes ? large_value(&d.parsed, u, large_bytes) : NULL;
        if (!value) continue;
        buf_put(&w.body, copied, (size_t)(begin - copied));
        write_ghost(shard, &w, u, value);
        copied = value->value.data + value->value.len;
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
    ghost.timed = wire_read_u64(r) & MARK_TIMED;
    ghost.hash = wire_read_u64(r);
    d->last_value = d->last_ghost = u->n;
    u->ghost_at = (uint32_t)d->parsed.ghost_count;
    *MORE(&d->parsed, ghost) = ghost;
    return true;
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
        buf_put(dots, &ghost.dot, sizeof ghost.dot);
    }
    return has_other;
}
