/* Subtracts the tombstones from a key of the old group. */
#include <stdlib.h>

#include "core/order.h"
#include "lattice/transfer/tombstones/tombstone_format.h"
#include "lattice/expiry/revival_copy.h"
#include "lattice/cache/writes.h"
#include "lattice/transfer/late_changes.h"
#include "lattice/values/past.h"

struct indexed_key {
    uint64_t hash;
    size_t tombstone;
    const uint8_t *at;
};

static struct tombstone *tombstones_of(const struct tombstone_index *index) { return (struct tombstone *)(void *)index->tombstones.data; }

void tombstone_index_fini(struct tombstone_index *index) {
    for (size_t i = 0; i < index->tombstones.len / sizeof(struct tombstone); i++) tombstone_close(&tombstones_of(index)[i]);
    buf_fini(&index->tombstones);
    buf_fini(&index->keys);
}

static void build_index(struct shard *shard, struct tombstone_index *index) {
    struct tombstone r;
    for (struct tombstone_field f = {0}; tombstone_hash_next(shard, HASH_TOMBSTONES, &f);) {
        if (!tombstone_open(&r, shard, f.ballot, f.value)) continue;
        struct wire_reader at = r.wire;
        struct indexed_key one = {0, index->tombstones.len / sizeof r, at.at};
        for (struct listed_key key; tombstone_next_key(&at, &key); one.at = at.at) {
            one.hash = key.hash;
            buf_put(&index->keys, &one, sizeof one);
            for (struct listed_element e; tombstone_next_element(&r, &at, &e);) continue;
        }
        buf_put(&index->tombstones, &r, sizeof r);
    }
}

struct packing {
    enum kind kind;
    struct buf listed; /* struct listed_element, by field hash */
    struct bytes head; /* the position of the first listed item */
    int64_t listed_end_ms, listed_ms, now_ms;
    struct tombstone seal;
    struct buf *out;
};

static void read_listed(struct packing *p, const struct tombstone *r, const uint8_t *from) {
    struct wire_reader at = r->wire;
    struct listed_key key;
    at.at = from;
    if (tombstone_next_key(&at, &key)) p->listed_end_ms = key.end_ms;
    for (struct listed_element e; tombstone_next_element(r, &at, &e);) {
        buf_put(&p->listed, &e, sizeof e);
        if (e.written_ms > p->listed_ms) p->listed_ms = e.written_ms;
        if (kind_of(e.field_hash) == KIND_ITEM && (!p->head.len || bytes_compare(e.name, p->head) < 0)) p->head = e.name;
    }
}

static void find_listed(struct packing *p, const struct tombstone_index *index, uint64_t ballot, uint64_t hash) {
    const struct indexed_key *keys = (const struct indexed_key *)(const void *)index->keys.data;
    for (size_t i = 0; i < index->keys.len / sizeof *keys; i++)
        if (keys[i].hash == hash && tombstones_of(index)[keys[i].tombstone].ballot == ballot)
            read_listed(p, &tombstones_of(index)[keys[i].tombstone], keys[i].at);
    if (p->listed.len) qsort(p->listed.data, p->listed.len / sizeof(struct listed_element), sizeof(struct listed_element), order_u64);
}

static bool lists_value(struct listed_element listed, struct dot dot) {
    for (struct increment w; tombstone_next_write(&listed, &w);)
        if (!w.gen && dot_make(w.replica, w.n).v == dot.v) return true;
    return false;
}

/* A losing sibling counts only in a HyperLogLog, which is read as the union of its values. */
static bool has_late_value(const struct shard *shard, const struct element *e, const struct listed_element *listed) {
    const struct sibling *newest = element_newest(e, shard->config.replicas);
    bool unites = newest && listed->field_hash == KIND_STRING && hll_is(bytes_of(newest->data, newest->len));
    for (uint32_t i = 0; newest && i < e->sibling_count; i++)
        if ((unites || &e->siblings[i] == newest) && !lists_value(*listed, e->siblings[i].dot)) return true;
    return false;
}

/* The entry of a past may have absorbed listed increments, which must not count twice. */
static bool pack_increments(const struct shard *shard, struct increment i, struct listed_element listed, struct buf *out) {
    const struct replicas *replicas = shard->config.replicas;
    for (struct increment w; tombstone_next_write(&listed, &w);) {
        if (w.gen && replica_is_past(replicas, i.replica) && (w.replica == i.replica || replica_is_retired(replicas, w.replica)))
            return false;
        if (!w.gen || w.replica != i.replica || w.n < i.gen || w.n <= i.floor_n) continue;
        i.floor_n = w.n;
        i.floor = w.total;
    }
    if (!increment_live(&i)) return false;
    struct replica_id id = replicas_id(replicas, i.replica);
    uint64_t words[] = {htobe64(id.node), htobe64(id.incarnation), htobe64(i.gen)};
    pack_number(out, hash_content(bytes_of(words, sizeof words), 0));
    pack_number(out, i.n);
    pack_fixed(out, i.total);
    pack_number(out, i.floor_n);
    pack_fixed(out, total_since(i.total, increment_value(&i)));
    return true;
}

/* True if the migration saw this value and left it out, since it had expired. A delete in the new group has then found nothing to
 * remove. */
static bool had_expired(const struct shard *shard, struct packing *p, const struct element *e) {
    const struct sibling *newest = element_newest(e, shard->config.replicas);
    if (!newest || dot_counter(newest->dot) > vclock_get(&p->seal.applied, dot_replica(newest->dot))) return false;
    if (p->listed.len) return true;
    p->listed_end_ms = 0;
    if (clock_ms(newest->clock) > p->listed_ms) p->listed_ms = clock_ms(newest->clock);
    return true;
}

static bool pack_element(struct shard *shard, struct handle *handle, void *packing) {
    struct packing *p = packing;
    const struct element *e = handle->element, values = {.siblings = e->siblings, .sibling_count = e->sibling_count};
    struct scratch scratch;
    struct buf increments = {0};
    uint64_t count = 0;
    if (kind_of(handle->field_hash) != p->kind || !element_live(e)) return true;
    const struct listed_element *found =
        p->listed.len ? bsearch(&handle->field_hash, p->listed.data, p->listed.len / sizeof *found, sizeof *found, order_u64) : NULL;
    struct listed_element listed = found ? *found : (struct listed_element){0};
    bool has_value = (found || !had_expired(shard, p, e)) && has_late_value(shard, e, &listed);
    for (uint32_t i = 0; i < e->increment_count; i++) count += pack_increments(shard, e->increments[i], listed, &increments);
    if (!has_value && !count) return true;
    struct copied c = copied_from(shard, handle, has_value ? &values : e, &scratch);
    unsigned flags = (has_value ? ADDITION_HAS_VALUE : 0U) | (found ? ADDITION_IS_LISTED : 0U);
    /* A timestamp in the future is from a wrong clock. If the copy won by it, the removal that the late value implies would lose the
     * key. */
    if (clock_ms(c.clock) >= listed.written_ms || listed.written_ms > p->now_ms) flags |= ADDITION_BEATS_COPY;
    if (p->head.len && bytes_compare(c.name, p->head) < 0) flags |= ADDITION_IS_AT_HEAD;
    pack_text(p->out, c.name);
    pack_number(p->out, flags);
    pack_text(p->out, has_value ? c.value : (struct bytes){0});
    pack_number(p->out, (uint64_t)clock_ms(c.clock));
    pack_number(p->out, listed.check);
    pack_number(p->out, end_to_number(c.end_ms));
    pack_text(p->out, buf_bytes(&increments));
    buf_fini(&increments);
    return true;
}

static bool begins_no_key(struct write w, void *listed_ms) { return !(w.clock & MARK_FIRST) || !write_is_after(w, listed_ms); }

bool late_changes_pack(struct shard *shard, struct tombstone_index *index, uint64_t ballot, struct key *key, int64_t now_ms,
                       struct buf *out) {
    struct buf additions = {0};
    struct packing p = {type_kind(key_type(shard, key)), .listed_end_ms = EXPIRY_NEVER, .now_ms = now_ms, .out = &additions};
    uint64_t hash = key_hash(shard, key);
    if (ballot && !index->tombstones.len) build_index(shard, index);
    if (ballot) find_listed(&p, index, ballot, hash);
    bool is_sealed = tombstone_open_seal(&p.seal, shard, ballot);
    key_each_from(shard, key, hash, &(struct element_name){0}, &(struct buf){0}, pack_element, &p);
    if (is_sealed) tombstone_close(&p.seal);
    pack_number(out, p.kind);
    bool is_part = p.kind != KIND_STRING && each_write(key, begins_no_key, &p.listed_ms);
    pack_number(out, (ballot ? ADDITIONS_ARE_SURE : 0U) | (is_part ? ADDITIONS_ARE_PART : 0U));
    pack_number(out, end_to_number(p.listed_end_ms));
    pack_number(out, (uint64_t)p.listed_ms);
    bool has_any = additions.len;
    buf_pour(&additions, out);
    buf_fini(&p.listed);
    return has_any;
}
