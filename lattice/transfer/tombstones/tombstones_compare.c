/* Compares an arriving migration tombstone with the keys, before the migration's deletes are merged. A listed write that is in the causal
 * context, but not in its key, was removed on this side of the partition. */
#include "core/big_endian.h"
#include "lattice/eviction/lacked.h"
#include "lattice/transfer/tombstones/tombstone_format.h"
#include "lattice/cache/writes.h"

struct comparing {
    struct shard *shard;
    const struct tombstone *tombstone;
    struct listed_key listed;
    struct key *key;
    bool has_new_expiry;
    bool knows_value; /* an EXPIRE here was meant for the copied value */
    bool keeps_any, keeps_head;
    struct buf removals;
};

static const struct element nothing;

static const struct element *element_here(const struct comparing *c, uint64_t field_hash, struct bytes name, struct handle *handle) {
    return c->key && handle_find(c->shard, c->key, c->listed.hash, field_hash, name, handle) ? handle->element : &nothing;
}

static bool is_late(const struct comparing *c, struct dot dot) {
    return dot_counter(dot) > vclock_get(&c->tombstone->applied, dot_replica(dot));
}

static bool has_late_value(const struct comparing *c, const struct element *e) {
    for (uint32_t i = 0; i < e->sibling_count; i++)
        if (is_late(c, e->siblings[i].dot)) return true;
    return false;
}

static bool is_gone(const struct comparing *c, const struct element *e, uint64_t field_hash, struct dot dot) {
    return context_has(&c->shard->context, dot) && !element_find(e, dot) && !dot_is_evicted(c->shard, c->listed.hash, field_hash, dot);
}

/* Adds to *kept what the reset has not seen. The entry of a retired replica may only have been folded. */
static bool is_reset(const struct comparing *c, const struct element *e, uint64_t field_hash, const struct increment *listed,
                     __int128 *kept) {
    const struct increment *here = element_increment(e, listed->replica);
    bool may_be_folded = element_has_increments(e) && replica_is_retired(c->shard->config.replicas, listed->replica);
    bool is_same = here && here->gen <= listed->n, has_floor = is_same && here->floor_n > listed->floor_n && here->floor_n >= listed->gen;
    if (!is_same && !may_be_folded && is_gone(c, e, field_hash, dot_make(listed->replica, listed->n))) return true;
    if (!has_floor || here->floor_n < listed->n)
        *kept = fixed_add(*kept, total_since(listed->total, has_floor ? here->floor : listed->floor));
    return has_floor;
}

static bool is_removed(struct comparing *c, struct listed_element listed, const struct element *e, __int128 *kept) {
    bool has_lost = false, keeps_value = false;
    for (struct increment w; tombstone_next_write(&listed, &w);) {
        struct dot first = dot_make(w.replica, w.gen ? w.gen : w.n);
        bool goes = w.gen ? is_reset(c, e, listed.field_hash, &w, kept) : is_gone(c, e, listed.field_hash, first);
        c->knows_value |= listed.field_hash != KIND_STRING || context_has(&c->shard->context, first);
        has_lost |= goes;
        keeps_value |= !w.gen && !goes;
    }
    return has_lost && !keeps_value;
}

/* Only HEXPIRE and HPERSIST count. Other writes of the field bring their own TTL. */
static int64_t new_field_end(const struct comparing *c, const struct listed_element *listed, const struct handle *field) {
    struct handle ttl;
    if (kind_of(listed->field_hash) != KIND_FIELD || !key_ttl_index(c->key)) return listed->end_ms;
    bool is_new = has_late_value(c, element_here(c, field_ttl_hash(c->shard, field_name(field->field), FIELD_TTL_GIVEN), IN_NO_RUN, &ttl));
    struct listed_element writes = *listed;
    for (struct increment w; tombstone_next_write(&writes, &w);) is_new &= w.gen || element_find(field->element, dot_make(w.replica, w.n));
    return is_new ? field_life(c->shard, c->key, field_name(field->field)).end_ms : listed->end_ms;
}

static void compare_element(struct comparing *c, const struct listed_element *listed) {
    struct handle handle;
    __int128 kept = 0;
    const struct element *e = element_here(c, listed->field_hash, listed->name, &handle);
    bool goes = is_removed(c, *listed, e, &kept);
    int64_t end_ms = goes || e == &nothing || !element_live(e) ? listed->end_ms : new_field_end(c, listed, &handle);
    c->keeps_any |= !goes;
    c->keeps_head |= !goes && !c->removals.len;
    if (!goes && end_ms == listed->end_ms) return;
    pack_number(&c->removals, listed->field_hash);
    pack_text(&c->removals, kind_of(listed->field_hash) == KIND_ENTRY ? listed->name : IN_NO_RUN);
    pack_number(&c->removals, listed->check);
    pack_number(&c->removals, end_to_number(listed->end_ms));
    pack_number(&c->removals, end_to_number(end_ms));
    pack_fixed(&c->removals, kept);
}

static void look_at_ghost(const struct lacked_write *write, void *comparing) {
    struct comparing *c = comparing;
    c->has_new_expiry |= write->field_hash == KIND_EXPIRY && is_late(c, write->dot);
}

/* Of concurrent expiries the longest wins. */
static int64_t new_end(struct comparing *c) {
    struct handle handle;
    const struct element *e = element_here(c, KIND_EXPIRY, IN_NO_RUN, &handle);
    uint64_t gone = 0;
    c->has_new_expiry = has_late_value(c, e);
    lacked_each(c->shard, c->listed.hash, look_at_ghost, c);
    for (uint64_t i = 0; i < c->listed.expiry_count; i++) gone += is_gone(c, e, KIND_EXPIRY, wire_read_dot(&c->listed.expiries));
    if (!c->has_new_expiry && !gone) return c->listed.end_ms;
    int64_t end_ms = key_is_whole(c->shard, c->listed.hash) ? key_expiry(c->key) : expiry_due(c->shard, c->key, c->listed.hash, NULL);
    bool loses = gone < c->listed.expiry_count && end_ms < c->listed.end_ms;
    return loses || end_ms == EXPIRY_OF_ORPHAN ? c->listed.end_ms : end_ms;
}

/* Both sides of a partition may have forgotten each other, and migrated the same slots. */
static bool has_migrated(const struct comparing *c) {
    uint64_t ballot = tombstones_ballot(c->shard, (unsigned)c->listed.slot);
    return ballot && tombstones_are_overtaken(c->shard, ballot);
}

static void compare_key(struct comparing *c, struct wire_reader *at, struct buf *chunk) {
    struct buf text = {0};
    for (struct listed_element e; tombstone_next_element(c->tombstone, at, &e);) compare_element(c, &e);
    bool exists = (c->key && key_live(c->key)) || !key_is_whole(c->shard, c->listed.hash);
    int64_t end_ms = exists && c->knows_value ? new_end(c) : c->listed.end_ms;
    if (!at->bad && (c->removals.len || end_ms != c->listed.end_ms) && !has_migrated(c)) {
        pack_number(&text, c->listed.hash);
        pack_number(&text, (exists || c->keeps_any ? 0U : REMOVALS_END_KEY) | (c->keeps_head ? REMOVALS_KEEP_HEAD : 0U));
        pack_number(&text, end_to_number(c->listed.end_ms));
        pack_number(&text, end_to_number(end_ms));
        buf_put_bytes(&text, buf_bytes(&c->removals));
        pack_number(chunk, c->listed.slot);
        pack_text(chunk, buf_bytes(&text));
    }
    buf_fini(&text);
    buf_fini(&c->removals);
}

static bool took_part(const struct shard *shard, const struct tombstone *r) {
    for (struct unpacker u = {r->participants, false}; unpack_more(&u);)
        if (unpack_number(&u) == replicas_id(shard->config.replicas, self_of(shard)).node) return true;
    return false;
}

static void compare(struct shard *shard, const struct tombstone *r) {
    _Atomic uint64_t *missed = &shard->config.total->missed_ballot;
    struct wire_reader at = r->wire;
    struct buf chunk = {0};
    for (uint64_t known = atomic_load(missed); known < r->ballot && !atomic_compare_exchange_weak(missed, &known, r->ballot);) continue;
    for (struct listed_key listed; tombstone_next_key(&at, &listed);)
        compare_key(&(struct comparing){shard, r, listed, .key = shard_key_by_hash(shard, listed.hash)}, &at, &chunk);
    if (!chunk.len) return;
    pack_number(&cache_of(shard)->removals, r->ballot);
    pack_text(&cache_of(shard)->removals, buf_bytes(&chunk));
    shard->may_repair = true;
    revival_make_due(shard);
    buf_fini(&chunk);
}

void tombstones_come(struct shard *shard, const struct arrival *a) {
    struct tombstone_hash_name name;
    if (!self_of(shard) || !shard->config.total || a->field.len != sizeof(struct tombstone_name)) return;
    uint64_t ballot = take_big_endian(a->field.data, 8);
    if (a->key.hash != tombstone_hash_ref(shard, HASH_TOMBSTONES, &name).hash || tombstones_are_overtaken(shard, ballot)) return;
    for (uint32_t i = 0; i < a->count; i++) {
        struct tombstone r;
        if (context_has(&shard->context, a->values[i].dot) || !tombstone_open(&r, shard, ballot, a->values[i].value)) continue;
        if (!took_part(shard, &r)) compare(shard, &r);
        tombstone_close(&r);
    }
}

/* Members that find the same removals write the same field. */
void tombstones_write_removals(struct shard *shard, int64_t now_ms) {
    for (struct unpacker u = {buf_bytes(&cache_of(shard)->removals), false}; unpack_more(&u);) {
        uint64_t ballot = unpack_number(&u);
        struct bytes chunk = unpack_text(&u);
        tombstone_hash_put(shard, HASH_REMOVALS, tombstone_name_of(ballot, hash_content(chunk, 0)), chunk, now_ms);
    }
    buf_fini(&cache_of(shard)->removals);
}
