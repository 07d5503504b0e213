#include "net/groups/migration/slot_keys.h"

#include "lattice/transfer/late_changes.h"
#include "net/routing/transfer/key_transfer.h"

#define SLICE_KEYS 1024U
#define SLICE_BYTES (96U << 10)
#define FETCHED_AT_ONCE 256U

struct packed_key {
    uint64_t shard, hash;
};

static struct shard *shard_of(const struct slot_keys *s) { return s->walk.node->shards[s->walk.shard]; }
static bool is_in_slots(const void *slots, struct bytes stored_name) { return slot_set_has(slots, slot_of(database_shown(stored_name))); }

static bool is_filling_up(const struct node *node) {
    uint64_t most = atomic_load(&node->room.most);
    return most && node_mem_about(node) > most - most / 4;
}

/* ----------------------------------------------------------------- tombstones */

static void pack_ranges(const struct slot_set *slots, struct buf *out) {
    for (unsigned slot = 0; slot < SLOTS; slot++) {
        if (!slot_set_has(slots, slot)) continue;
        pack_number(out, slot);
        while (slot + 1 < SLOTS && slot_set_has(slots, slot + 1)) slot++;
        pack_number(out, slot);
    }
}

/* The tombstones of an earlier attempt would make the writes since then seem late. */
static void renew_tombstones(struct slot_keys *s, int64_t now_ms) {
    tombstones_drop_slots(shard_of(s), buf_bytes(&s->ranges), now_ms);
    tombstones_begin(&s->tombstones, shard_of(s));
}

static bool writes_tombstones(const struct slot_keys *s) { return s->tombstones.ballot && !s->is_over_budget; }

static bool add_tombstone(struct slot_keys *s, const struct walked_key *k, bool is_last, int64_t now_ms) {
    unsigned slot = k->is_wanted ? slot_of(database_shown(key_name(k->key))) : 0;
    s->has_changed_key = !tombstones_add(&s->tombstones, shard_of(s), k->is_wanted ? k->key : NULL, slot, is_last, now_ms);
    return !s->has_changed_key;
}

/* A shard has all its tombstones or none. */
static void store_tombstones(struct slot_keys *s, bool is_complete, int64_t now_ms) {
    tombstones_flush(&s->tombstones, shard_of(s), now_ms);
    s->is_over_budget = s->tombstones.bytes > s->tombstone_room;
    if (s->is_over_budget) {
        renew_tombstones(s, now_ms);
    } else if (is_complete) {
        s->tombstone_room -= s->tombstones.bytes;
        tombstones_seal(&s->tombstones, shard_of(s), buf_bytes(&s->ranges), now_ms);
    }
}

/* Returns the ballot of the shard's tombstones, or 0. */
static uint64_t prepare_deletes(struct slot_keys *s, int64_t now_ms) {
    if (s->is_target) renew_tombstones(s, now_ms);
    uint64_t ballot = tombstones_ballot(shard_of(s), (unsigned)unpack_number(&(struct unpacker){buf_bytes(&s->ranges), false}));
    tombstones_note_deletes(shard_of(s), ballot, now_ms);
    return ballot;
}

/* ------------------------------------------------------------------ walking */

void slot_keys_fini(struct slot_keys *s) {
    key_walk_fini(&s->walk);
    buf_fini(&s->packed);
    buf_fini(&s->ranges);
    tombstone_writer_fini(&s->tombstones);
}

static void open_shard(struct slot_keys *s, struct node *node, uint32_t shard, size_t window) {
    const struct packed_key *keys = (const struct packed_key *)(const void *)s->packed.data;
    key_walk_fini(&s->walk);
    s->walk = (struct key_walk){node, shard, is_in_slots, &s->slots, NULL, window, .history = s->walk.history, .is_listed = s->is_rewound};
    s->steps++;
    for (size_t i = 0; s->is_rewound && i < s->packed.len / sizeof *keys; i++)
        if (keys[i].shard == shard) buf_put(&s->walk.hashes, &keys[i].hash, sizeof keys[i].hash);
}

void slot_keys_begin_range(struct slot_keys *s, struct node *node, uint32_t first, uint32_t end, const struct slot_set *slots) {
    slot_keys_fini(s);
    *s = (struct slot_keys){.slots = *slots, .first = first, .end = end, .walk.history = s->walk.history};
    pack_ranges(slots, &s->ranges);
    open_shard(s, node, first, FETCHED_AT_ONCE);
}

void slot_keys_rewind(struct slot_keys *s) {
    s->is_rewound = true;
    open_shard(s, s->walk.node, s->first, 0);
}

/* A full node evicts fetched keys again at once, or they would displace hot keys. */
static void release_fetched(const struct slot_keys *s, const struct walked_key *k) {
    if (k->key && k->was_evicted && !s->is_rewound && is_filling_up(s->walk.node)) room_drop_fetched(s->walk.node, s->walk.shard, k->hash);
}

static enum slice_result end_slice(struct slot_keys *s, enum key_walk_step step) {
    const struct key_walk *w = &s->walk;
    tombstones_flush(&s->tombstones, shard_of(s), node_now(w->node).wall_ms);
    node_unlock(w->node, w->shard);
    if (step != KEY_WALK_END) return step == KEY_WALK_KEY ? SLICE_MORE : SLICE_WAITS;
    if (w->shard + 1 >= s->end) return SLICE_DONE;
    open_shard(s, w->node, w->shard + 1, w->window);
    return SLICE_MORE;
}

enum slice_result slot_keys_pack(struct slot_keys *s, struct buf *batch, uint64_t *keys) {
    struct key_walk *w = &s->walk;
    struct now now = node_now(w->node);
    struct walked_key k;
    enum key_walk_step step;
    if (!node_enter(w->node, w->shard)) return SLICE_WAITS;
    if (!w->is_listed) renew_tombstones(s, now.wall_ms);
    if (!w->is_listed) key_walk_pack_revocations(w, now.wall_ms, true, batch);
    for (size_t end = w->at + SLICE_KEYS; (step = key_walk_next(w, now, &k)) == KEY_WALK_KEY;) {
        enum key_walk_slice slice = key_walk_pack_slice(w, &k, now.wall_ms, batch);
        if (slice == KEY_SLICE_UNKNOWN) return end_slice(s, step), SLICE_FAILED;
        if (slice == KEY_SLICE_WAITS) return end_slice(s, step), SLICE_WAITS;
        if (writes_tombstones(s) && !add_tombstone(s, &k, slice == KEY_SLICE_DONE, now.wall_ms)) return end_slice(s, step), SLICE_FAILED;
        s->steps++;
        if (slice == KEY_SLICE_PART) break;
        if (k.is_wanted) buf_put(&s->packed, &(struct packed_key){w->shard, k.hash}, sizeof(struct packed_key));
        *keys += k.is_wanted;
        release_fetched(s, &k);
        if (w->at >= end || batch->len >= SLICE_BYTES) break;
    }
    if (writes_tombstones(s)) store_tombstones(s, step == KEY_WALK_END, now.wall_ms);
    return end_slice(s, step);
}

/* A large collection is freed lazily, or deleted a slice at a time. */
static size_t work_of_delete(const struct shard *shard, const struct walked_key *k) {
    enum key_type type = k->is_wanted ? key_type(shard, k->key) : KEY_STRING;
    return 1 + (type == KEY_STRING || type == KEY_UNKNOWN ? 0 : key_field_count(k->key, type) / 4);
}

/* A key with a late write stays for the sweep, also if a part of it is deleted already. */
static bool spare(struct slot_keys *s, const struct walked_key *k, uint64_t ballot, int64_t now_ms) {
    struct buf name = {0};
    bool is_deleting = s->walk.is_deleting;
    if (!is_deleting && k->key) s->end_before_hiding_ms = key_expiry(k->key);
    if (!(k->is_wanted || (s->is_rewound && !is_deleting)) || !tombstones_may_miss(shard_of(s), ballot, k->hash)) return false;
    if (!is_deleting) return true;
    buf_put_bytes(&name, key_name(k->key));
    shard_expire(shard_of(s), (struct key_ref){buf_bytes(&name), k->hash}, s->end_before_hiding_ms, now_ms);
    buf_fini(&name);
    s->walk.is_deleting = false;
    return true;
}

enum slice_result slot_keys_delete(struct slot_keys *s) {
    struct key_walk *w = &s->walk;
    struct now now = node_now(w->node);
    struct walked_key k;
    enum key_walk_step step = KEY_WALK_KEY;
    if (!node_enter(w->node, w->shard)) return SLICE_WAITS;
    if (w->is_deleting && slice_pace_waits(&s->pace, w->node, w->shard, now.mono_us)) return end_slice(s, step), SLICE_WAITS;
    uint64_t ballot = prepare_deletes(s, now.wall_ms);
    for (size_t work = 0; work < SLICE_KEYS;) {
        step = key_walk_next(w, now, &k);
        if (step != KEY_WALK_END && step != KEY_WALK_FETCHING && spare(s, &k, ballot, now.wall_ms)) {
            if (step != KEY_WALK_KEY) key_walk_skip(w);
            step = KEY_WALK_KEY;
            s->steps++;
            work++;
            continue;
        }
        if (step == KEY_WALK_UNREACHABLE && s->is_rewound) { /* it was packed, so its slot is known without its name */
            if (shard_delete_slice(shard_of(s), k.hash, REMOVAL_MOVED, now.wall_ms)) return s->steps++, end_slice(s, KEY_WALK_KEY);
            step = key_walk_next(w, now, &k);
        }
        if (step != KEY_WALK_KEY) break;
        s->steps++;
        work += work_of_delete(shard_of(s), &k);
        if (!k.is_wanted) release_fetched(s, &k);
        if (key_walk_delete_slice(w, &k, now.wall_ms) == KEY_SLICE_PART) break;
    }
    if (step == KEY_WALK_END) key_walk_end_revocations(w, now.wall_ms);
    return end_slice(s, step);
}

/* ------------------------------------------------------------------ writing */

enum slice_result slot_writer_write(struct key_writer *w, struct node *node, uint32_t shard, struct bytes batch, uint64_t *keys) {
    struct now now = node_now(node);
    struct buf error = {0};
    struct call call = {.node = node, .out = &error, .now_ms = now.wall_ms, .mono_us = now.mono_us};
    struct unpacker u = {batch, false};
    if (!node_enter(node, shard)) return SLICE_WAITS;
    if (w->has_part && slice_pace_waits(&w->pace, node, shard, now.mono_us)) return node_unlock(node, shard), SLICE_WAITS;
    w->failure = NULL;
    late_changes_set_clock(node->shards[shard], true, now.wall_ms);
    for (struct key_transfer t; !w->failure && key_transfer_unpack(&u, &t); *keys += key_transfer_completes(&t)) {
        struct place to = {.shard = node->shards[shard]};
        w->failure = node_locate(node, t.name, &to.ref) == shard ? key_writer_write(w, &call, &to, &t) : "cannot read the keys";
    }
    node_unlock(node, shard);
    buf_fini(&error);
    if (u.bad) w->failure = "cannot read the keys";
    return w->failure ? SLICE_FAILED : SLICE_DONE;
}

enum slice_result slot_keys_write(struct node *node, uint32_t shard, struct bytes batch, uint64_t *keys) {
    struct key_writer w = {0};
    enum slice_result result = slot_writer_write(&w, node, shard, batch, keys);
    key_writer_fini(&w, node);
    return result;
}
