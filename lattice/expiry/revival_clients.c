/* A client's write saves a copy of the expired key, and records the removals that a revival must keep (revival.h). */
#include "lattice/expiry/revival.h"
#include "lattice/expiry/revival_facts.h"
#include "lattice/cache/writes.h"

#define FIELDS_MOST 8U     /* a key that is recreated each second would otherwise keep all its copies */
#define REMOVALS_MOST 256U /* each removal rewrites the whole list */

struct dropping {
    uint64_t id;
    int64_t now_ms;
};

static void drop_if_of(struct shard *shard, struct handle *handle, void *arg) {
    const struct dropping *d = arg;
    if (handle->field && facts_id_of(field_name(handle->field)) == d->id)
        remove_element(shard, handle, field_name(handle->field), d->now_ms);
}

/* The oldest copy stays, since it has what nodes beyond a partition know. */
static void make_room(struct shard *shard, struct copy_source of, int64_t now_ms) {
    struct key *key = facts_key(shard, of);
    if (!key || key_live_elements(key) < FIELDS_MOST) return;
    key_each_live(shard, key, drop_if_of, &(struct dropping){facts_of(shard, of, 0, NULL).second, now_ms});
    key_settle(shard, key, key_hash(shard, key), true);
}

static bool makes_copies(const struct shard *shard) { return cache_of(shard)->held.has_members; }

static bool may_be_extended(struct shard *shard, const struct key *key, uint64_t key_hash, int64_t now_ms) {
    const struct held_keys *held = &cache_of(shard)->held;
    if (!makes_copies(shard)) return false;
    const struct held_key *one = held_find(shard, key_hash);
    int64_t end_ms = expiry_due(shard, key, key_hash, NULL);
    return end_ms > EXPIRY_OF_ORPHAN && (one ? !held_is_confirmed(held, one->seq) || held_is_spared(shard, key_hash) : end_ms <= now_ms);
}

bool revival_needs_values(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    return shard_has_ghosts(shard, key_hash) && may_be_extended(shard, shard_key_by_hash(shard, key_hash), key_hash, now_ms);
}

static void write_copy(struct shard *shard, struct key *key, struct copy_source of, const struct copy_head *head, int64_t now_ms) {
    struct buf copy = {0};
    if (!copy_make(shard, key, of, head, &copy)) return;
    make_room(shard, of, now_ms);
    int64_t at_ms = clock_ms(shard->clock) > now_ms ? clock_ms(shard->clock) : now_ms;
    int64_t newest_ms = clock_ms(facts_of(shard, of, 0, NULL).newest);
    if (at_ms <= newest_ms) at_ms = newest_ms + 1;               /* ids must rise, even if a clock that is ahead stands still */
    struct position_writer writer = next_position_writer(shard); /* so that copies of one millisecond differ */
    if (of.field_hash) facts_write_time(shard, copy_of_key(of.key_hash), FACT_FIELDS, at_ms, now_ms);
    facts_write(shard, of, FACT_COPY, (uint64_t)at_ms << 16 | (writer.id & UINT16_MAX), buf_bytes(&copy), now_ms);
    buf_fini(&copy);
}

static void copy_key(struct shard *shard, struct key_ref ref, struct key *key, enum key_type type, enum string_change change,
                     int64_t now_ms) {
    if (!may_be_extended(shard, key, ref.hash, now_ms) || copy_loses_tags(shard, key, ref.hash, type)) return;
    struct copy_head head = {ref.name, type_shown(type_kind(type)), expiry_due(shard, key, ref.hash, NULL), now_ms, change, false};
    write_copy(shard, key, copy_of_key(ref.hash), &head, now_ms);
}

void revival_key_begins(struct shard *shard, struct key_ref ref, struct key *key, enum key_type type, int64_t now_ms) {
    if (type != KEY_NONE) copy_key(shard, ref, key, type, CHANGE_NONE, now_ms);
}

bool revival_string_changes(struct shard *shard, struct key_ref ref, const struct key *visible, enum string_change change, int64_t now_ms) {
    struct view view;
    const struct sibling *value = visible ? element_newest(key_string_element(visible, &view), shard->config.replicas) : NULL;
    if (!makes_copies(shard) || (visible && !(value && clock_has(value->clock, WRITE_IF_ENDED)))) return false;
    if (!visible) copy_key(shard, ref, shard_key_by_ref(shard, ref), KEY_STRING, change, now_ms);
    return revival_state_of(shard, ref.hash) == REVIVAL_POSSIBLE;
}

void revival_field_begins(struct shard *shard, struct key_ref ref, struct key *key, const struct field_life *life, int64_t now_ms) {
    if (!life->is_live || !makes_copies(shard)) return;
    struct copy_head head = {ref.name, KEY_HASH, life->end_ms, now_ms, CHANGE_NONE, false};
    write_copy(shard, key, (struct copy_source){ref.hash, life->field_hash}, &head, now_ms);
}

bool revival_part_ends(struct shard *shard, struct key *key, uint64_t key_hash, int64_t end_ms, int64_t now_ms) {
    if (!revival_state_of(shard, key_hash)) return false;
    write_copy(shard, key, copy_of_key(key_hash),
               &(struct copy_head){key_name(key), key_type(shard, key), end_ms, key_begun_ms(key), CHANGE_NONE, true}, now_ms);
    return true;
}

static void note_deleted(struct shard *shard, struct copy_source of, int64_t now_ms) {
    struct facts f = facts_of(shard, of, 0, NULL);
    int64_t copied_ms = clock_ms(f.newest) > f.fields_ms ? clock_ms(f.newest) : f.fields_ms;
    if (copied_ms > f.deleted_ms) facts_write_time(shard, of, FACT_DELETED, copied_ms > now_ms ? copied_ms : now_ms, now_ms);
}

void revival_key_deleted(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    if (shard->bases) note_deleted(shard, copy_of_key(key_hash), now_ms);
}

struct holding_copies {
    uint64_t field_hash;
    struct buf ids;
};

static void add_if_holding(struct shard *shard, struct handle *handle, void *arg) {
    struct holding_copies *h = arg;
    const struct sibling *s = handle->element->siblings;
    uint64_t id = handle->field && handle->element->sibling_count ? facts_id_of(field_name(handle->field)) : 0;
    (void)shard;
    if (id && field_name(handle->field).data[0] == FACT_COPY && copy_may_have(bytes_of(s->data, s->len), h->field_hash))
        buf_put(&h->ids, &(uint64_t){htobe64(id)}, sizeof id);
}

/* A full list abandons the copy, so that no removal is undone. Values already revived here stay. */
static void note_removed(struct shard *shard, uint64_t key_hash, struct removed_field one, int64_t now_ms) {
    struct buf all = {0}, list = {0};
    struct facts f = facts_of(shard, copy_of_key(key_hash), one.id, &all);
    bool is_known = f.is_revived;
    for (size_t at = 0; at < all.len; at += sizeof one) {
        const struct removed_field *other = (const void *)(all.data + at);
        if (other->id != one.id) continue;
        is_known |= other->field_hash == one.field_hash;
        buf_put(&list, &(uint64_t){htobe64(other->field_hash)}, sizeof one.field_hash);
    }
    buf_put(&list, &(uint64_t){htobe64(one.field_hash)}, sizeof one.field_hash);
    if (!is_known && list.len <= REMOVALS_MOST * sizeof one.field_hash)
        facts_write(shard, copy_of_key(key_hash), FACT_REMOVED, one.id, buf_bytes(&list), now_ms);
    else if (!is_known && !f.newest_revived)
        note_deleted(shard, copy_of_key(key_hash), now_ms);
    buf_fini(&all);
    buf_fini(&list);
}

void revival_field_deleted(struct shard *shard, uint64_t key_hash, enum key_type type, struct bytes name, int64_t now_ms) {
    if (!shard->bases) return;
    struct holding_copies h = {.field_hash = shard_field_hash(shard, type_kind(type), name)};
    if (type == KEY_HASH) note_deleted(shard, (struct copy_source){key_hash, h.field_hash}, now_ms);
    /* Lists and streams reuse no names. */
    if (type_table[type].in_runs || type_table[type].within || !revival_state_of(shard, key_hash)) return;
    key_each_live(shard, facts_key(shard, copy_of_key(key_hash)), add_if_holding, &h);
    for (size_t at = 0; at < h.ids.len; at += sizeof(uint64_t))
        note_removed(shard, key_hash, (struct removed_field){h.field_hash, facts_word_at(h.ids.data + at)}, now_ms);
    buf_fini(&h.ids);
}
