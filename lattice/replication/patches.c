#include "lattice/replication/patches.h"

#include <stdlib.h>

#include "core/order.h"
#include "lattice/replication/delta.h"

#define RANGE_HEAD_BYTES 8U /* ranges this close are sent as one */

/* ------------------------------------------------------------------ writing */

void patch_trail_add(struct patch_trail *trail, const struct record *record) {
    struct patch_step *step = MORE(trail, step);
    step->n = dot_counter(record->dot);
    memcpy(&step->patch, record->patch, sizeof step->patch);
}

bool patch_trail_follow(struct patch_trail *trail, uint64_t n, uint64_t lo, const struct delta_series *series) {
    bool is_patchable = false;
    trail->range_count = 0;
    for (trail->base = n; trail->base > lo;) {
        const struct patch_step *step = bsearch(&trail->base, trail->steps, trail->step_count, sizeof *step, order_u64);
        if (!step) return false;
        *MORE(trail, range) = step->patch;
        trail->base = step->patch.base;
        is_patchable = step->patch.base_is_patchable;
    }
    return !series->is_closed || (is_patchable && trail->base > series->after);
}

static int by_offset(const void *a, const void *b) {
    const struct record_patch *x = a, *y = b;
    return (x->at > y->at) - (x->at < y->at);
}

static size_t end_of(const struct record_patch *range) { return (size_t)range->at + range->len; }

static void join_ranges(struct patch_trail *trail) {
    struct record_patch *last = trail->ranges;
    qsort(trail->ranges, trail->range_count, sizeof *trail->ranges, by_offset);
    for (const struct record_patch *next = last + 1; next < trail->ranges + trail->range_count; next++) {
        if (next->at > end_of(last) + RANGE_HEAD_BYTES)
            *++last = *next;
        else if (end_of(next) > end_of(last))
            last->len = (uint32_t)(end_of(next) - last->at);
    }
    trail->range_count = (size_t)(last + 1 - trail->ranges);
}

void patch_trail_write(struct patch_trail *trail, struct wire_writer *wire, const struct sibling *value) {
    size_t end = 0;
    join_ranges(trail);
    wire_u64(wire, dot_counter(value->dot) - trail->base);
    wire_u64(wire, trail->range_count);
    for (const struct record_patch *range = trail->ranges; range < trail->ranges + trail->range_count; range++) {
        assert(end_of(range) <= value->len);
        wire_u64(wire, range->at - end);
        wire_bytes(wire, bytes_of(value->data + range->at, range->len));
        end = end_of(range);
    }
}

void patch_trail_fini(struct patch_trail *trail) {
    mem_free(trail->steps);
    mem_free(trail->ranges);
}

/* ------------------------------------------------------------------ reading */

bool patch_read(struct wire_reader *r, struct parsed *p, struct unit *u, struct dot dot) {
    const uint8_t *begun = r->at;
    uint64_t clock = wire_read_u64(r), back = wire_read_u64(r), count = wire_read_u64(r), end = 0;
    if (!(clock & MARK_PATCHABLE) || !back || back >= dot_counter(dot) || !count) return false;
    u->dots_at = (uint32_t)p->payload_count;
    *MORE(p, payload) = (struct payload){.dot = dot, .clock = clock};
    u->patch_at = (uint32_t)p->splice_count;
    *MORE(p, splice) = (struct parsed_patch){.base = dot_counter(dot) - back, .first = p->range_count, .count = count};
    p->has_patchables = true;
    for (uint64_t i = 0; i < count; i++) {
        uint64_t distance = wire_read_u64(r);
        struct bytes part = wire_read_bytes(r);
        if (r->bad || distance > UINT32_MAX || end + distance + part.len > UINT32_MAX) return false;
        *MORE(p, range) = (struct parsed_range){end + distance, part};
        end += distance + part.len;
    }
    if (u->flags & FLAG_HASHED) p->splices[u->patch_at].hash = wire_read_u64(r);
    p->last_value = bytes_of(begun, (size_t)(r->at - begun));
    return !r->bad;
}

/* A string grows only by bytes that the patch has. So a short message cannot ask for much memory. */
static bool fits(const struct parsed *p, const struct unit *u, struct dot dot, size_t len) {
    const struct parsed_patch *patch = &p->splices[u->patch_at];
    struct dot fresh = p->payloads[u->dots_at].dot;
    if (dot_replica(dot) != dot_replica(fresh) || dot_counter(dot) < patch->base || dot_counter(dot) >= dot_counter(fresh)) return false;
    for (const struct parsed_range *range = &p->ranges[patch->first]; range < &p->ranges[patch->first + patch->count]; range++) {
        if (range->at > len) return false;
        if (range->at + range->part.len > len) len = range->at + range->part.len;
    }
    return len > 0;
}

static struct bytes patched(const struct parsed *p, const struct unit *u, struct bytes text) {
    const struct parsed_patch *patch = &p->splices[u->patch_at];
    for (size_t i = patch->first; i < patch->first + patch->count; i++) text = patchable_write(text, p->ranges[i].at, p->ranges[i].part);
    patchable_head(text.data)->is_refilled = false;
    return text;
}

void patch_apply(struct parsed *p, const struct unit *u) {
    if (u->dots_count) p->payloads[u->dots_at].value = patched(p, u, p->payloads[u->dots_at].value);
}

/* Only patchable values have their own is_refilled flag. */
bool patch_base_is_logged(const struct shard *shard, const struct sibling *value) {
    return sibling_is_patchable(value) ? !patchable_head(value->data)->is_refilled : !replication_of(shard)->refills.unlogged;
}

struct bytes patch_base_hold(const struct sibling *value) {
    struct bytes text = bytes_of(value->data, value->len);
    if (!sibling_is_patchable(value)) return patchable_new(text);
    patchable_hold(text, NULL);
    return text;
}

/* A peer's patch goes into the write-ahead log as it is, so its base must be there, too. A patch with a hash is exempt. */
static bool take_from_shard(struct shard *shard, struct parsed *p, struct unit *u, enum wire_source source) {
    struct key *key = shard_key_by_ref(shard, (struct key_ref){u->key, u->key_hash});
    struct handle handle;
    if (!key || !handle_find(shard, key, u->key_hash, KIND_STRING, (struct bytes){0}, &handle)) return false;
    for (uint32_t i = 0; i < handle.element->sibling_count; i++) {
        const struct sibling *one = &handle.element->siblings[i];
        if (!fits(p, u, one->dot, one->len) || (source != WIRE_STORED && !(u->flags & FLAG_HASHED) && !patch_base_is_logged(shard, one)))
            continue;
        p->payloads[u->dots_at].value = patch_base_hold(one);
        u->dots_count = 1;
        return true;
    }
    return false;
}

/* ------------------------------------------------------ the bases of a series */

struct kept_base {
    uint64_t key_hash;
    struct dot dot;
    struct bytes text;
};

static bool has_hash(void *item, const void *hash) { return ((const struct kept_base *)item)->key_hash == *(const uint64_t *)hash; }

void patch_bases_fini(struct patch_bases *bases) {
    size_t at = 0;
    for (struct kept_base *one; (one = table_next(&bases->table, &at));) {
        patchable_release(one->text, NULL);
        mem_free(one);
    }
    table_fini(&bases->table, &bases->account);
}

/* The series copies the bytes, since it is freed without the shard's lock. */
static void keep_whole(struct patch_bases *bases, uint64_t key_hash, const struct payload *value) {
    struct kept_base *kept = table_find(&bases->table, key_hash, has_hash, &key_hash);
    if (kept)
        patchable_release(kept->text, NULL);
    else
        table_insert(&bases->table, key_hash, kept = mem_alloc(sizeof *kept), &bases->account);
    *kept = (struct kept_base){key_hash, value->dot, patchable_new(value->value)};
}

/* Returns the patch's new value; NULL if the series has no base for it. */
static const struct kept_base *keep_patched(struct patch_bases *bases, const struct parsed *p, const struct unit *u) {
    struct kept_base *kept = table_find(&bases->table, u->key_hash, has_hash, &u->key_hash);
    if (!kept || !fits(p, u, kept->dot, kept->text.len)) return NULL;
    kept->text = patched(p, u, kept->text);
    kept->dot = p->payloads[u->dots_at].dot;
    return kept;
}

static bool find_base(struct shard *shard, struct parsed *p, struct unit *u, enum wire_source source, const struct kept_base *kept) {
    struct payload *value = &p->payloads[u->dots_at];
    bool is_new = !context_has(&shard->context, value->dot);
    if (is_new && source == WIRE_STORED && !kept) shard->hooks->needs_base(shard, u->key_hash);
    if (is_new && take_from_shard(shard, p, u, source)) return true;
    if (!kept) return !is_new || lean_patch_ghost(shard, p, u);
    if (!is_new && !dot_is_evicted(shard, u->key_hash, KIND_STRING, value->dot)) return true;
    value->value = patchable_new(kept->text);
    u->dots_count = 1;
    u->flags &= ~(uint64_t)FLAG_PATCH;
    return true;
}

bool patches_find_bases(struct shard *shard, struct parsed *p, enum wire_source source, struct patch_bases *bases, bool is_due) {
    bool found = true;
    for (struct unit *u = p->units; u < p->units + p->unit_count; u++) {
        if (u->flags & FLAG_PATCH) {
            const struct kept_base *kept = bases ? keep_patched(bases, p, u) : NULL;
            bool is_next = found && is_due,
                 has_base = is_next && (find_base(shard, p, u, source, kept) || shard->hooks->is_shed(shard, u->key_hash));
            if (!has_base && !bases && source == WIRE_STORED) shard->hooks->misses_patch(shard, u->key_hash, is_next);
            found = found && (has_base || !is_due);
            shard->paths.patches_read++;
        } else if (bases && u->dots_count && p->payloads[u->dots_at].clock & MARK_PATCHABLE) {
            keep_whole(bases, u->key_hash, &p->payloads[u->dots_at]);
        }
    }
    shard->paths.patches_refused += !found;
    return found;
}
