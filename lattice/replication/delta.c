/* Deltas: own writes of a shard, as they are sent to peers.
 *
 *   delta := origin:hi lo clock units* [resets]  of the origin's writes (lo, hi]
 *   unit  := n-lo kind flags name [clock value | clock patch [hash] | clock hash] [removed dots] [increments] [until] [base] [cause]
 *
 * A unit with a hash in place of the value is a ghost (lean.h).
 *
 * A delta is parsed and checked completely before it changes anything. So a malformed one leaves no trace. README.md ("The
 * log, and deltas") says why each rule is needed. */
#include <stdlib.h>

#include "core/order.h"
#include "lattice/replication/delta.h"
#include "lattice/replication/orders.h"
#include "lattice/replication/patches.h"
#include "lattice/replication/reserved.h"

static bool has_newer_own(const struct element *e, uint32_t self, uint64_t n) {
    for (uint32_t i = 0; i < e->sibling_count; i++) {
        struct dot dot = e->siblings[i].dot;
        if (dot_replica(dot) == self && dot_counter(dot) > n) return true;
    }
    return false;
}

struct delta_writer {
    struct wire_writer *wire;
    uint64_t lo, n;
    uint32_t self;
    struct key *key; /* of the last unit */
    uint64_t key_hash;
    uint64_t timed_key; /* the hash of the key whose expiry the last unit has told */
    uint64_t based_key; /* likewise, its base */
    bool evicted; /* a value of these writes is not here any more */
    uint64_t *removed_keys; /* hashes of keys that were deleted and still hold something; may repeat */
    size_t removed_key_count, removed_key_cap;
    struct patch_trail trail;
    struct delta_series *series;
    struct delta_orders orders;
};

static void write_reset_unit(struct shard *shard, struct handle *handle, void *arg) {
    (void)shard;
    struct delta_writer *d = arg;
    if (!handle->element->increment_count) return;
    wire_u64(d->wire, d->n - d->lo);
    wire_u64(d->wire, kind_adding(kind_of(handle->field_hash)));
    wire_u64(d->wire, FLAG_NAMED | FLAG_INCREMENTS);
    wire_element_name(d->wire, handle);
    wire_floors(d->wire, handle->element, d->self);
}

/* A removed element of a list or stream is named, too, because the receiver finds it by its name (runs.h). If the key's name is longer,
 * hashes are sent. */
#define SHORT_NAME 64u

/* A write that began its key has its expiry in the same delta. */
static bool tells_expiry(struct delta_writer *d, const struct record *record, const struct key *key, uint64_t clock) {
    if (d->timed_key == record->key_hash || !(clock & MARK_TIMED) || record->field_hash == KIND_EXPIRY) return false;
    if ((clock & MARK_FIRST && record->field_hash == KIND_STRING) || !key_has_expiry(key) || key_verdict(key) == VERDICT_NEVER) return false;
    d->timed_key = record->key_hash;
    return true;
}

static struct dot base_for(const struct shard *shard, struct delta_writer *d, const struct record *record, const struct key *key) {
    if (d->based_key == record->key_hash || shard_has_raft_format(shard) || database_is_hidden(database_of(key_name(key)))) return (struct dot){0};
    d->based_key = record->key_hash;
    return remainders_base_of_delta(shard, key, record->key_hash, d->lo);
}

static void write_value(struct delta_writer *d, const struct sibling *value, bool as_patch) {
    wire_u64(d->wire, value->clock);
    if (as_patch) patch_trail_write(&d->trail, d->wire, value);
    else wire_bytes(d->wire, bytes_of(value->data, value->len));
    if (!sibling_is_patchable(value)) return;
    d->series->has_patchables = true;
    if (!as_patch) d->series->whole_bytes += value->len;
}

static struct key *key_for(const struct shard *shard, struct delta_writer *d, const struct record *record) {
    if (!d->key || d->key_hash != record->key_hash) d->key = shard_key_of(shard, record->key_hash, record->dot);
    d->key_hash = record->key_hash;
    return d->key;
}

static void write_unit(struct shard *shard, struct delta_writer *d, const struct record *record) {
    if (record->patch) patch_trail_add(&d->trail, record);
    enum kind kind = kind_of(record->field_hash);
    struct key *key = kind == KIND_FLUSH ? NULL : key_for(shard, d, record);
    struct handle handle;
    bool found = key && kind >= KIND_STRING && handle_find(shard, key, record->key_hash, record->field_hash, record->name, &handle);
    bool named = found || (key && record->name.len && key_name(key).len <= SHORT_NAME);
    bool adds = kind_adds(kind);
    const struct increment *mine = found ? element_increment(handle.element, d->self) : NULL;
    const struct sibling *live = found && !adds ? element_find(handle.element, dot_make(d->self, d->n)) : NULL;
    if (kind >= KIND_STRING && !adds && !live)
        d->evicted = d->evicted || dot_is_evicted(shard, record->key_hash, record->field_hash, dot_make(d->self, d->n));
    uint32_t removed = record->removed_count;
    bool is_left_out = adds ? !mine || mine->n > d->n : found && !live && !removed && has_newer_own(handle.element, d->self, d->n);
    if ((!live || d->orders.for_new_fields) && found && element_of(kind) == KIND_FIELD) delta_orders_note(shard, &d->orders, record, &handle, is_left_out);
    if (is_left_out) return;
    bool resets = found && !adds && handle.element->increment_count > 0;
    bool until = (live || adds) && tells_expiry(d, record, key, live ? live->clock : mine->clock);
    uint64_t deleted = kind == KIND_KEY && last_deletes_any(&replication_of(shard)->deletes) ? last_deletes_word(shard, record->key_hash, record->dot) : 0;
    bool patch = live && record->patch && patch_trail_follow(&d->trail, d->n, d->lo, d->series);
    bool is_part = adds ? mine->gen > d->lo : live && kind_has_field(kind) && !kind_is_remark(kind) && marks_of(live->clock) != MARK_FIRST;
    struct dot base = is_part ? base_for(shard, d, record, key) : (struct dot){0};
    const struct overtaken_value *kept = live || adds ? NULL : overtaken_find(shard, record);
    if (kept) live = &kept->value, named = true;
    bool hashed = patch && __atomic_load_n(&replication_of(shard)->hashes_patches, __ATOMIC_RELAXED);
    if (kind == KIND_KEY) d->timed_key = d->based_key = 0;

    wire_u64(d->wire, d->n - d->lo);
    wire_u64(d->wire, kind);
    wire_u64(d->wire, (named ? FLAG_NAMED : 0u) | (live ? FLAG_LIVE : 0u) | (removed ? FLAG_REMOVED : 0u) |
                          (adds || resets ? FLAG_INCREMENTS : 0u) | (until || deleted ? FLAG_UNTIL : 0u) | (patch ? FLAG_PATCH : 0u) |
                          (hashed ? FLAG_HASHED : 0u) | (base.v ? FLAG_BASE : 0u) | (record->cause ? FLAG_CAUSE : 0u) |
                          (record->is_del ? FLAG_DEL : 0u));
    if (kept) {
        wire_bytes(d->wire, kept->key);
        if (kind_has_field(kind)) wire_bytes(d->wire, kept->field);
    } else if (found)
        wire_element_name(d->wire, &handle);
    else if (named)
        wire_bytes(d->wire, key_name(key)), wire_bytes(d->wire, record->name);
    else
        wire_element_hashes(d->wire, record->key_hash, record->field_hash);
    if (live) write_value(d, live, patch);
    if (hashed) lean_write_hash(shard, d->wire, &handle, live);
    if (removed) {
        wire_u64(d->wire, removed);
        for (uint32_t i = 0; i < removed; i++) wire_dot(d->wire, record_removed(record, i));
    }
    if (adds) {
        wire_u64(d->wire, 1);
        wire_increment(d->wire, mine);
    }
    if (resets) wire_floors(d->wire, handle.element, d->self);
    if (until || deleted) wire_u64(d->wire, deleted ? deleted : (uint64_t)key_expiry(key));
    if (base.v) wire_dot(d->wire, base);
    if (record->cause) wire_u64(d->wire, record->cause);
    if (kind == KIND_KEY && key && key_may_count(key)) *MORE(d, removed_key) = record->key_hash;
}

/* Writes the resets of deleted keys, once for each key: it may have been deleted many times. */
static void write_resets(struct shard *shard, struct delta_writer *d) {
    if (!d->removed_key_count) return;
    qsort(d->removed_keys, d->removed_key_count, sizeof *d->removed_keys, order_u64);
    for (size_t i = 0; i < d->removed_key_count; i++)
        if (i == 0 || d->removed_keys[i] != d->removed_keys[i - 1])
            key_each(shard, shard_key_by_hash(shard, d->removed_keys[i]), write_reset_unit, d);
    mem_free(d->removed_keys);
}

static void write_record(struct shard *shard, struct delta_writer *d, const struct record *record) {
    d->n = dot_counter(record->dot);
    if (!record->flush) {
        write_unit(shard, d, record);
        return;
    }
    wire_u64(d->wire, d->n - d->lo);
    wire_u64(d->wire, KIND_FLUSH);
    wire_u64(d->wire, 0);
    wire_context(d->wire, &record->flush->seen);
}

static void write_last_resets(const struct shard *shard, struct delta_writer *d) {
    const struct vclock *resets = resets_to_tell(shard, d->lo);
    if (!resets) return;
    wire_u64(d->wire, 1);
    wire_u64(d->wire, KIND_FLUSH);
    wire_u64(d->wire, FLAG_RESETS);
    wire_vclock(d->wire, resets);
}

/* Reads up to LOOK_AHEAD own records that belong to the delta. */
static size_t next_own(struct records_at *at, const struct delta_writer *d, struct record records[LOOK_AHEAD]) {
    size_t count = 0;
    while (count < LOOK_AHEAD && records_next(at, &records[count]))
        count += dot_replica(records[count].dot) == d->self && dot_counter(records[count].dot) > d->lo;
    return count;
}

enum status shard_write_delta(struct shard *shard, struct wire_writer *writer, uint64_t after,
                              uint64_t *upto) {
    return delta_write(shard, writer, after, upto, &(struct delta_series){0});
}

enum status delta_write(struct shard *shard, struct wire_writer *writer, uint64_t after, uint64_t *upto, struct delta_series *series) {
    shard_assert_held(shard);
    uint32_t self = shard->config.self;
    uint64_t hi = vclock_get(&shard->context.applied, self);
    if (hi <= after) return STATUS_ERR_NOT_FOUND;
    if (vclock_get(&replication_of(shard)->forgotten, self) > after || replication_of(shard)->unlisted > after) return STATUS_ERR_GAP;
    wire_dot(writer, dot_make(self, hi));
    wire_u64(writer, after);
    wire_u64(writer, shard->clock);
    struct delta_writer d = {.wire = writer, .lo = after, .self = self, .series = series, .orders = delta_orders_begin(shard, after, series->is_closed)};
    struct records_at at = records_own_beyond(&replication_of(shard)->log, after);
    struct record records[LOOK_AHEAD];
    bool fits = true;
    for (size_t count; fits && (count = next_own(&at, &d, records));) {
        if (count > 1) shard_expect_keys(shard, records, count);
        for (size_t i = 0; i < count && fits; i++) {
            write_record(shard, &d, &records[i]);
            fits = wire_has_room(writer, 0);
        }
    }
    write_resets(shard, &d);
    delta_orders_write(shard, &d.orders, writer);
    write_last_resets(shard, &d);
    if (d.trail.steps) patch_trail_fini(&d.trail);
    if (d.evicted) return STATUS_ERR_GAP; /* receivers would take it for removed */
    if (!wire_has_room(writer, 0)) return STATUS_ERR_TOO_LARGE;
    wire_u64(writer, 0); /* 0 ends the units: no unit has n = lo */
    *upto = hi;
    records_mark(&replication_of(shard)->log, hi);
    return STATUS_OK;
}

bool delta_read_unit(const struct shard *shard, struct wire_reader *r, struct delta *d, uint64_t past) {
    struct unit *u = MORE(&d->parsed, unit);
    *u = (struct unit){.n = d->lo + past};
    uint64_t kind = wire_read_u64(r);
    u->flags = wire_read_u64(r);
    uint64_t known = FLAG_ALL | FLAG_UNTIL | (u->flags & FLAG_EVICTED && kind != KIND_FLUSH ? FLAG_EVICTED | FLAG_KEYED : FLAG_PATCH);
    if (u->flags & FLAG_PATCH) known |= FLAG_HASHED;
    if (kind != KIND_FLUSH) known |= kind != KIND_KEY ? FLAG_BASE : u->flags & FLAG_DEL ? FLAG_DEL : FLAG_CAUSE;
    if (r->bad || !kind_exists(kind) || u->flags & ~known || u->n > d->hi) return false;
    u->field_hash = kind;
    if (u->flags & FLAG_PATCH && (kind != KIND_STRING || !(u->flags & FLAG_LIVE))) return false;
    if (kind == KIND_FLUSH && u->flags == FLAG_RESETS) {
        wire_read_vclock(r, &d->parsed.resets);
        return !r->bad;
    }
    if (kind == KIND_FLUSH) {
        u->flush = mem_zero(1, sizeof *u->flush);
        return wire_read_context(r, &u->flush->seen) && (d->parsed.is_only_copied || !context_claims_our_future(shard, &u->flush->seen));
    }
    if (!unit_read_name(shard, r, &d->parsed, u)) return false;
    if (u->flags & (FLAG_LIVE | FLAG_INCREMENTS) && (!(u->flags & FLAG_NAMED) || kind == KIND_KEY)) return false;
    if (u->flags & FLAG_LIVE && unit_only_adds(u)) return false;
    if (u->flags & FLAG_LIVE && u->n <= d->last_ghost) return false; /* no write is both a value and a ghost */
    if (u->flags & FLAG_HASHED && (d->last_ghost = u->n) <= d->last_value) return false; /* it may become a ghost */
    if (u->flags & FLAG_LIVE && u->n > d->last_value) d->last_value = u->n;
    if (u->flags & FLAG_EVICTED) {
        if (!lean_read_ghost(r, d, u)) return false;
    } else if (u->flags & FLAG_PATCH) {
        if (!patch_read(r, &d->parsed, u, dot_make(d->origin, u->n))) return false;
    } else if (u->flags & FLAG_LIVE) {
        u->dots_at = (uint32_t)d->parsed.payload_count;
        u->dots_count = 1;
        if (!unit_read_payload(r, &d->parsed, dot_make(d->origin, u->n), (enum kind)kind)) return false;
    }
    if (u->flags & FLAG_REMOVED) {
        uint64_t count = wire_read_u64(r);
        u->removed_at = (uint32_t)d->parsed.removed_dot_count;
        for (uint64_t i = 0; i < count && !r->bad; i++) {
            struct dot dot = wire_read_dot(r);
            if (!d->parsed.is_only_copied && dot_is_our_future(shard, dot)) return false;
            *MORE(&d->parsed, removed_dot) = dot;
        }
        u->removed_count = (uint32_t)(d->parsed.removed_dot_count - u->removed_at);
        if (u->removed_count > 1) qsort(d->parsed.removed_dots + u->removed_at, u->removed_count, sizeof(struct dot), dot_compare);
    }
    if (u->flags & FLAG_INCREMENTS && !unit_read_increments(shard, r, &d->parsed, u)) return false;
    if (u->flags & FLAG_UNTIL) u->until_ms = (int64_t)wire_read_u64(r);
    if (u->flags & FLAG_BASE) u->base = wire_read_dot(r);
    if (u->flags & FLAG_CAUSE) u->cause = wire_read_u64(r) == CAUSE_EVICTED_TIMED ? CAUSE_EVICTED_TIMED : CAUSE_EVICTED;
    return !r->bad;
}

bool delta_read_head(struct wire_reader *r, struct delta *d) {
    struct dot end = wire_read_dot(r);
    d->origin = dot_replica(end);
    d->hi = dot_counter(end);
    d->lo = wire_read_u64(r);
    d->clock = wire_read_u64(r);
    return !r->bad && d->origin != 0 && d->lo < d->hi;
}

bool delta_parse(const struct shard *shard, struct wire_reader *r, struct delta *d) {
    if (!delta_read_head(r, d)) return false;
    for (;;) {
        uint64_t past = wire_read_u64(r);
        if (r->bad) return false;
        if (past == 0) return true;
        if (!delta_read_unit(shard, r, d, past)) return false;
        const struct unit *u = &d->parsed.units[d->parsed.unit_count - 1];
        if (u->field_hash == KIND_FLUSH && !u->flush) d->parsed.unit_count--; /* the resets are no write */
    }
}

struct superseded {
    uint32_t origin;
    uint64_t n;
    const struct dot *removed; /* sorted */
    uint32_t count;
};

static bool is_superseded(struct dot dot, const void *arg) {
    const struct superseded *s = arg;
    if (dot_replica(dot) == s->origin) return dot_counter(dot) < s->n;
    return s->count && bsearch(&dot, s->removed, s->count, sizeof dot, dot_compare);
}

static bool outlive_write(const struct shard *shard, const struct tally *tally, const void *arg, struct survivors *out) {
    const struct superseded *s = arg;
    struct vclock seen = {.at = &(struct vclock_entry){s->origin, s->n - 1}, .count = s->n > 1};
    return survivors_beyond(shard, tally, &seen, out);
}

static bool outlive_flush(const struct shard *shard, const struct tally *tally, const void *context, struct survivors *out) {
    return survivors_beyond(shard, tally, &((const struct context *)context)->applied, out);
}

static void apply_flush(struct shard *shard, struct unit *u) {
    struct removal removal = {dot_is_seen, &u->flush->seen, NULL, outlive_flush};
    shard->hooks->flushes(shard, true);
    remove_from_keys(shard, NULL, &removal, NULL, NULL);
    shard->hooks->flushes(shard, false);
    context_merge(&shard->context, &u->flush->seen);
    shard->paths.flushes_heard++;
}

/* The floors of increments come at the end of the delta. */
static void remove_key(struct shard *shard, struct parsed *p, uint32_t origin, struct unit *u, struct removal *removal) {
    const struct key *key = u->cause ? shard_key_by_hash(shard, u->key_hash) : NULL;
    bool counts = key && key_may_count(key) && key_has_increments(key);
    uint64_t before = elements_and_ghosts(shard);
    p->deleted_hash = u->key_hash;
    if (u->cause) shard->hooks->eviction_comes(shard, u->key_hash);
    bool survives = remove_from_key(shard, u->key_hash, KIND_KEY, u->field, removal);
    if (u->flags & FLAG_UNTIL && u->n > vclock_get(&shard->context.applied, origin))
        last_deletes_learn(shard, u->key_hash, dot_make(origin, u->n), (uint64_t)u->until_ms, survives);
    if (survives && u->flags & FLAG_DEL && !last_deletes_found(shard, u->key_hash)) p->has_survivors = u->is_survived = true;
    if (u->flags & FLAG_DEL) removal_is_delete(shard, u->key_hash);
    remainders_key_removed(shard, u->key_hash, u->cause && (counts || elements_and_ghosts(shard) < before));
}

/* A SET that replaces a key with an expiry has three units: a removal of the key, the string, and the expiry. */
static size_t apply_timed(struct shard *shard, const struct parsed *p, const struct unit *u, const struct removal *removal) {
    if (u->field_hash == KIND_STRING) return units_join_timed(shard, p, u, NULL);
    if (u->field_hash == KIND_EXPIRY) return units_join_timed(shard, p, u, removal);
    bool is_set = u->field_hash == KIND_KEY && !(u->flags & ~(uint64_t)FLAG_REMOVED) && u + 1 < p->units + p->unit_count &&
                  u[1].field_hash == KIND_STRING && u[1].key_hash == u->key_hash;
    size_t merged = is_set ? units_join_timed(shard, p, u + 1, removal) : 0;
    return merged ? merged + 1 : 0;
}

/* Returns how many units it has applied. */
static size_t apply_delta_unit(struct shard *shard, struct delta *d, struct unit *u) {
    if (u->flush) {
        apply_flush(shard, u);
        return 1;
    }
    struct superseded s = {d->origin, u->n, u->removed_count ? d->parsed.removed_dots + u->removed_at : NULL, u->removed_count};
    struct removal removal = {is_superseded, &s, NULL, outlive_write};
    size_t merged = apply_timed(shard, &d->parsed, u, &removal);
    if (merged) return merged;
    if (unit_replace(shard, &d->parsed, u, &removal)) return 1;
    if (u->flags & FLAG_EVICTED) lean_add_ghost(shard, &d->parsed, u); /* first, so that the key never looks deleted */
    uint64_t elements = shard->elements;
    if (u->field_hash == KIND_KEY) remove_key(shard, &d->parsed, d->origin, u, &removal);
    else if (!unit_only_adds(u)) remove_from_unit(shard, u, &removal);
    if (shard->elements < elements) d->parsed.replaced_hash = u->key_hash;
    if (u->flags & FLAG_PATCH) patch_apply(&d->parsed, u);
    unit_join(shard, &d->parsed, u);
    return 1;
}

/* Adds the write to this node's log, so that others can pull it from here. */
static void log_unit(struct shard *shard, const struct delta *d, struct unit *u) {
    struct record record = {.dot = dot_make(d->origin, u->n), .key_hash = u->key_hash,
                            .field_hash = u->field_hash, .name = u->field, .flush = u->flush, .cause = (uint8_t)u->cause,
                            .is_del = u->flags & FLAG_DEL};
    u->flush = NULL;
    shard_log_add(shard, &record);
}

/* Adds all removed dots to the context at once. One by one would be slow, since each insertion moves the dots behind it. */
static void add_removed(struct shard *shard, struct parsed *p) {
    if (!p->removed_dot_count) return;
    qsort(p->removed_dots, p->removed_dot_count, sizeof *p->removed_dots, dot_compare);
    context_add_all(&shard->context, p->removed_dots, (uint32_t)p->removed_dot_count);
}

#define SEARCH_PASSES 16u /* over a delta, for values that follow its deletes */

static void note_undone_deletes(struct shard *shard, const struct parsed *p, uint64_t applied) {
    const struct unit *end = p->units + p->unit_count;
    size_t steps = 0;
    for (const struct unit *u = p->units; u < end && steps < SEARCH_PASSES * p->unit_count; u++) {
        if (!u->is_survived || u->n <= applied) continue;
        const struct unit *later = u + 1;
        while (later < end && (later->key_hash != u->key_hash || !kind_ends_delete(kind_of(later->field_hash)))) later++;
        steps += (size_t)(later - u);
        if (later == end) conflict_delete_met(shard, u->key_hash);
    }
}

static bool meets_reserved(struct shard *shard, const struct delta *d) {
    bool meets = false;
    for (size_t i = 0; replication_of(shard)->reserved.len && shard_has_reserved(shard, NULL) && i < d->parsed.unit_count; i++)
        meets |= d->parsed.units[i].flush || reserved_delays(shard, d->parsed.units[i].key_hash, (struct waiting_write){d->origin, d->hi});
    return meets;
}

/* True if the delta would show a part of a collection whose other writes are still on their way. */
static bool lacks_base(const struct shard *shard, const struct parsed *p) {
    for (const struct unit *u = p->units; u && u < p->units + p->unit_count; u++)
        if (u->base.v && kind_has_field(kind_of(u->field_hash)) && !context_has(&shard->context, u->base) && !key_has_values(shard, u->key_hash)) return true;
    return false;
}

static enum status check_turn(struct shard *shard, const struct delta *d, uint64_t applied) {
    if (applied >= d->hi) return STATUS_OK;
    if (meets_reserved(shard, d)) return STATUS_ERR_BUSY;
    return applied < d->lo || lacks_base(shard, &d->parsed) || resets_delay(shard, &d->parsed.resets, d->origin) ? STATUS_ERR_GAP : STATUS_OK;
}

enum status shard_check_delta(struct shard *shard, struct wire_reader *reader) {
    shard_assert_held(shard);
    struct delta d = {0};
    table_fetch(shard->context.applied.at);
    enum status status = delta_parse(shard, reader, &d) ? check_turn(shard, &d, vclock_get(&shard->context.applied, d.origin)) : STATUS_ERR_MALFORMED;
    for (size_t i = 0; i < d.parsed.unit_count && i < LOOK_AHEAD; i++) shard_hint(shard, d.parsed.units[i].key_hash, SHARD_HINT_PLACE); /* it is read next */
    parsed_fini(&d.parsed);
    return status;
}

static bool replaces_unseen_value(const struct shard *shard, const struct delta *d, uint64_t key_hash) {
    for (const struct unit *u = d->parsed.units; u < d->parsed.units + d->parsed.unit_count; u++)
        for (uint32_t i = 0; u->key_hash == key_hash && i < u->removed_count; i++) {
            struct dot dot = d->parsed.removed_dots[u->removed_at + i];
            if (dot_replica(dot) != d->origin && !context_has(&shard->context, dot)) return true;
        }
    return false;
}

/* True if an update of a deleted key may be of a valid value: one that it has overtaken, or a field that has survived the delete. */
static bool has_doubtful_update(struct shard *shard, const struct delta *d) {
    for (const struct unit *u = d->parsed.units; u < d->parsed.units + d->parsed.unit_count; u++) {
        bool may_be_update = u->flags & FLAG_EVICTED || (u->dots_count && is_update_clock(d->parsed.payloads[u->dots_at].clock));
        if (!may_be_update || !last_deletes_void_updates(shard, u->key_hash)) continue;
        const struct key *key = shard_key_by_hash(shard, u->key_hash);
        bool has_fields = kind_of(u->field_hash) == KIND_FIELD && ((key && key_live(key)) || !key_is_whole(shard, u->key_hash));
        if (has_fields || replaces_unseen_value(shard, d, u->key_hash)) return true;
    }
    return false;
}

static enum status apply_delta(struct shard *shard, const struct wire_reader *reader, struct delta *d, struct patch_bases *bases, bool may_wait, int64_t now_ms) {
    shard_assert_held(shard);
    if (d->origin == shard->config.self) return STATUS_ERR_MALFORMED;
    uint64_t applied = vclock_get(&shard->context.applied, d->origin);
    bool gap = may_wait ? check_turn(shard, d, applied) != STATUS_OK : applied < d->lo;
    for (size_t i = 0; i < d->parsed.unit_count && !gap; i++)
        gap = d->parsed.units[i].flush && shard_judge_steps(shard, reader, &d->parsed.units[i].flush->seen) == STATUS_ERR_GAP;
    if (d->parsed.has_patchables && !patches_find_bases(shard, &d->parsed, reader->source, bases, !gap)) gap = true;
    d->parsed.is_logged = !gap && reader->source != WIRE_STORED;
    if (applied >= d->hi && !shard_is_whole(shard)) { /* an image with ghosts may have come first */
        refill(shard, &d->parsed);
        shard->hooks->merge_ends(shard);
    }
    if (gap || applied >= d->hi) return gap ? STATUS_ERR_GAP : STATUS_OK;
    /* The delta waited so long that its sender no longer counts. A doubt is enough to refuse it, since a pull then brings what members have. */
    if (shard->paths.resets_forgotten && parsed_is_void(shard, &d->parsed)) return STATUS_ERR_GAP;
    if (last_deletes_any(&replication_of(shard)->deletes) && reader->source != WIRE_STORED && has_doubtful_update(shard, d)) return STATUS_ERR_GAP;
    if (applied > d->lo) refill(shard, &d->parsed);
    shard_observe(shard, d->clock, now_ms); /* first, since the hooks tell by this clock which expiries have passed */
    lean_tell_prefixes(shard, &d->parsed);
    replication_of(shard)->deletes.source = (struct merge_source){.is_peer = reader->source != WIRE_STORED, .clock = d->clock};
    for (size_t i = 0, next = 0; i < d->parsed.unit_count; i++) {
        if (i % LOOK_AHEAD == 0 && (i || !d->is_prefetched)) units_expect(shard, &d->parsed, i);
        if (d->parsed.units[i].field_hash != KIND_STRING && d->parsed.units[i].n > applied) unit_comes(shard, &d->parsed, &d->parsed.units[i]);
        if (i == next) next += apply_delta_unit(shard, d, &d->parsed.units[i]);
        if (d->parsed.units[i].n > applied && !unit_is_order(&d->parsed.units[i])) log_unit(shard, d, &d->parsed.units[i]);
    }
    replication_of(shard)->deletes.source = (struct merge_source){0};
    remove_with_notes(shard);
    removal_merge_ends(shard, d->origin, d->clock, reader->source == WIRE_STORED);
    shard->hooks->merge_ends(shard);
    remainders_merge_ends(shard, NULL);
    if (d->parsed.has_survivors) note_undone_deletes(shard, &d->parsed, applied);
    add_removed(shard, &d->parsed);
    context_apply(&shard->context, d->origin, d->hi);
    resets_join(shard, &d->parsed.resets);
    return STATUS_OK;
}

static enum status read_delta(struct shard *shard, struct wire_reader *reader, struct patch_bases *bases, bool may_wait, int64_t now_ms) {
    struct delta d = {0};
    table_fetch(shard->context.applied.at); /* these arrive while the delta is parsed */
    table_fetch(replication_of(shard)->log.newest);
    enum status status = delta_parse(shard, reader, &d) ? apply_delta(shard, reader, &d, bases, may_wait, now_ms) : STATUS_ERR_MALFORMED;
    parsed_fini(&d.parsed);
    return status;
}

enum status shard_offer_parsed(struct shard *shard, const struct wire_reader *reader, struct delta *d, int64_t now_ms) {
    return parsed_claims_our_future(shard, &d->parsed) ? STATUS_ERR_MALFORMED : apply_delta(shard, reader, d, NULL, true, now_ms);
}

enum status shard_read_delta(struct shard *shard, struct wire_reader *reader, int64_t now_ms) { return read_delta(shard, reader, NULL, false, now_ms); }
enum status shard_offer_delta(struct shard *shard, struct wire_reader *reader, int64_t now_ms) { return read_delta(shard, reader, NULL, true, now_ms); }

enum status shard_read_delta_of_series(struct shard *shard, struct wire_reader *reader, struct patch_bases *bases, int64_t now_ms) {
    return read_delta(shard, reader, bases, false, now_ms);
}

enum status shard_refill_from_delta(struct shard *shard, struct wire_reader *reader, struct patch_bases *bases) {
    shard_assert_held(shard);
    struct delta d = {0};
    bool valid = delta_parse(shard, reader, &d);
    if (valid && d.parsed.has_patchables) patches_find_bases(shard, &d.parsed, reader->source, bases, true);
    if (valid && !shard_is_whole(shard)) {
        refill(shard, &d.parsed);
        shard->hooks->merge_ends(shard);
    }
    parsed_fini(&d.parsed);
    return valid ? STATUS_OK : STATUS_ERR_MALFORMED;
}

void shard_peek_delta(const struct shard *shard, struct wire_reader reader, struct vclock *out) {
    struct delta d = {0};
    if (delta_read_head(&reader, &d) && d.hi <= vclock_get(&shard->context.applied, d.origin)) vclock_raise(out, d.origin, d.hi);
}

bool delta_skip(const struct shard *shard, struct wire_reader *r) {
    struct delta skipped = {0};
    bool valid = delta_parse(shard, r, &skipped);
    parsed_fini(&skipped.parsed);
    return valid;
}
