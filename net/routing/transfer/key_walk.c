#include "net/routing/transfer/key_walk.h"

#include "core/minmax.h"
#include "net/node/tier/tier.h"
#include "net/routing/transfer/key_transfer.h"

#define WINDOW_AT_FIRST 2U
#define WINDOW_SHARE 16U /* fetched keys take about 1/16 of maxmemory at most */
#define SIZE_SAMPLES 16U

static const uint64_t *hashes_of(const struct key_walk *w) { return (const uint64_t *)(const void *)w->hashes.data; }
static size_t count_of(const struct key_walk *w) { return w->hashes.len / sizeof(uint64_t); }
static struct shard *shard_of(const struct key_walk *w) { return w->node->shards[w->shard]; }
static bool is_wanted(const struct key_walk *w, struct bytes name) { return database_of(name) < DATABASES_MAX && w->wants(w->arg, name); }

static void move_on(struct key_walk *w) {
    if (w->at < w->pinned_to) room_unpin(&w->node->room, hashes_of(w)[w->at]);
    w->at++;
}

/* Undoes move_on, and pins the key. */
static enum key_walk_slice stay(struct key_walk *w, enum key_walk_slice why) {
    if (w->pinned_to < w->at) w->pinned_to = w->at;
    room_pin(&w->node->room, hashes_of(w)[--w->at]);
    return why;
}

void key_walk_skip(struct key_walk *w) {
    w->history.keys++; /* widens the window, or lost values would be requested two at a time */
    w->cursor = (struct key_cursor){0};
    w->is_deleting = false;
    move_on(w);
}

void key_walk_fini(struct key_walk *w) {
    while (w->at < w->pinned_to) move_on(w);
    buf_fini(&w->hashes);
    buf_fini(&w->sliced_name);
    *w = (struct key_walk){.history = w->history};
}

#define KEYS_PER_POLL 4096U
#define EVICTED_LEAST 256U /* with fewer evicted keys, fetching the values is as fast as asking for the names */

void key_filter_fini(struct key_filter *f, struct node *node) {
    name_scan_end_batch(&f->scan, node, NULL, NULL);
    sorted_fini(&f->unwanted, &f->account);
}

struct answers {
    struct key_filter *filter;
    key_test *wants;
    const void *arg;
    bool skips_lost;
};

static void take_answer(void *answers, const struct key_name *key) {
    const struct answers *a = answers;
    bool is_named = key->type != KEY_NONE && key->name.len && database_of(buf_bytes(&key->name)) < DATABASES_MAX;
    bool is_lost = key->type == KEY_NONE && !key->needs_value;
    if (is_named ? !a->wants(a->arg, buf_bytes(&key->name)) : is_lost && a->skips_lost)
        sorted_add(&a->filter->unwanted, &key->hash, &a->filter->account);
}

enum key_filter_step key_filter_step(struct key_filter *f, struct node *node, uint32_t shard, key_test *wants, const void *arg) {
    struct name_scan *scan = &f->scan;
    if (scan->poll && !key_names_have_come(scan->poll)) return KEY_FILTER_WAIT;
    if (scan->poll) {
        bool skips_lost = key_names_are_complete(scan->poll) && gossip_company_traits(node->gossip) & COMPANY_ALL_EVICT;
        f->unwanted.width = sizeof(uint64_t);
        name_scan_end_batch(scan, node, take_answer, &(struct answers){f, wants, arg, skips_lost});
        return KEY_FILTER_MORE;
    }
    bool pays = atomic_load(&node->memory.ghosts) >= EVICTED_LEAST;
    if (scan->next_shard > shard || !pays) return KEY_FILTER_DONE;
    if (scan->next_shard < shard) *scan = (struct name_scan){.next_shard = shard};
    name_scan_ask(scan, node, KEYS_PER_POLL, NULL);
    return scan->poll || scan->next_shard == shard ? KEY_FILTER_WAIT : KEY_FILTER_DONE;
}

/* True, once, if the key is unwanted. Shards may be locked. */
static bool key_filter_takes(struct key_filter *f, uint64_t key_hash) {
    if (!f->unwanted.count || !sorted_has(&f->unwanted, key_hash)) return false;
    sorted_remove(&f->unwanted, sorted_find(&f->unwanted, key_hash), &f->account);
    return true;
}

/* Both kinds of keys are listed under one lock, or a key that is fetched in between would be missed. */
static void list(struct key_walk *w, int64_t now_ms) {
    struct shard *shard = shard_of(w);
    struct keys_at at = {0};
    for (const struct key *key; (key = shard_key_next(shard, &at, now_ms));) {
        if (!is_wanted(w, key_name(key))) continue;
        uint64_t hash = shard_ref(shard, key_name(key)).hash;
        if (!shard_has_ghosts(shard, hash)) buf_put(&w->hashes, &hash, sizeof hash);
    }
    w->first_evicted = count_of(w);
    for (uint64_t hash = 0; w->window && shard_evicted_keys(shard, hash, &hash, 1);) {
        if (!w->filter || !key_filter_takes(w->filter, hash)) buf_put(&w->hashes, &hash, sizeof hash);
        if (!++hash) break;
    }
    w->is_listed = true;
}

static size_t window_of(const struct key_walk *w) {
    uint64_t maxmemory = atomic_load(&w->node->room.most), fit = 1 + maxmemory / WINDOW_SHARE / (w->history.largest_bytes + 1);
    return maxmemory ? min_u64(w->window, min_u64(fit, WINDOW_AT_FIRST + 2 * w->history.keys)) : w->window;
}

/* Lost keys widen the window too: among equal peers, most evicted keys are lost. */
static void note_fetched(struct key_walk *w, const struct key *key) {
    w->history.keys++;
    if (key) w->history.largest_bytes = max_u64(w->history.largest_bytes, key_mem_bytes(key, SIZE_SAMPLES));
}

static enum key_walk_step fetch_window(struct key_walk *w, int64_t now_us) {
    enum key_walk_step step = KEY_WALK_UNREACHABLE;
    if (w->pinned_to < w->at) w->pinned_to = w->at;
    for (size_t end = min_u64(count_of(w), w->at + window_of(w)); w->pinned_to < end;)
        room_pin(&w->node->room, hashes_of(w)[w->pinned_to++]);
    for (size_t i = w->at; i < w->pinned_to; i++) {
        if (!shard_has_ghosts(shard_of(w), hashes_of(w)[i])) continue;
        bool is_coming = (w->is_optional ? room_fetch_to_read : node_fetch)(w->node, w->shard, hashes_of(w)[i], now_us);
        if (is_coming && i == w->at) step = KEY_WALK_FETCHING;
        if (step == KEY_WALK_UNREACHABLE && w->is_optional) break; /* else each key that is skipped would cost a whole window */
    }
    return step;
}

enum key_walk_step key_walk_next(struct key_walk *w, struct now now, struct walked_key *out) {
    if (!w->is_listed) list(w, now.wall_ms);
    if (w->at == count_of(w)) return KEY_WALK_END;
    *out = (struct walked_key){hashes_of(w)[w->at], .was_evicted = w->at >= w->first_evicted};
    if (shard_has_ghosts(shard_of(w), out->hash)) return fetch_window(w, now.mono_us);
    out->key = shard_peek_hash(shard_of(w), out->hash, now.wall_ms);
    out->is_wanted = out->key && is_wanted(w, key_name(out->key)) && !key_is_purged(shard_of(w), out->key);
    if (w->window && out->was_evicted) note_fetched(w, out->key);
    move_on(w);
    return KEY_WALK_KEY;
}

static void delete_at_once(const struct key_walk *w, const struct walked_key *k, int64_t now_ms) {
    struct buf name = {0}; /* a copy, since the delete frees the key */
    buf_put_bytes(&name, key_name(k->key));
    shard_remove(shard_of(w), (struct key_ref){buf_bytes(&name), k->hash}, REMOVAL_MOVED, now_ms);
    buf_fini(&name);
}

enum key_walk_slice key_walk_pack_slice(struct key_walk *w, const struct walked_key *k, int64_t now_ms, struct buf *out) {
    if (!k->is_wanted) {
        if (w->cursor.type) key_slices_pack_abort(&w->cursor, buf_bytes(&w->sliced_name), out);
        return KEY_SLICE_DONE;
    }
    if (shard_is_filling(shard_of(w), k->hash, now_ms)) return stay(w, KEY_SLICE_WAITS);
    int uses = k->was_evicted ? 0 : shard_key_uses(shard_of(w), k->key);
    w->cursor.uses = uses > 0 ? (unsigned)uses : 0;
    enum packed packed = key_slices_pack(&w->cursor, &(struct rdb_key){shard_of(w), k->key, w->node->replicas, now_ms}, out);
    if (packed != PACKED_PART) return packed == PACKED_ALL ? KEY_SLICE_DONE : KEY_SLICE_UNKNOWN;
    buf_set(&w->sliced_name, key_name(k->key));
    return stay(w, KEY_SLICE_PART);
}

enum key_walk_slice key_walk_delete_slice(struct key_walk *w, const struct walked_key *k, int64_t now_ms) {
    if (w->is_deleting || (k->is_wanted && key_needs_slices(shard_of(w), k->key)))
        w->is_deleting = shard_delete_slice(shard_of(w), k->hash, REMOVAL_MOVED, now_ms);
    else if (k->is_wanted)
        delete_at_once(w, k, now_ms);
    return w->is_deleting ? stay(w, KEY_SLICE_PART) : KEY_SLICE_DONE;
}

struct revocations {
    const struct key_walk *walk;
    int64_t after_ms;
    bool with_owners;
    struct buf *out;
};

static void pack_revocation(void *arg, const struct revoked_key *key) {
    const struct revocations *r = arg;
    if (key->until_ms > r->after_ms && is_wanted(r->walk, key->name)) key_transfer_pack_revocation(key, r->with_owners, r->out);
}

void key_walk_pack_revocations(const struct key_walk *w, int64_t ending_after_ms, bool with_owners, struct buf *out) {
    shard_scan_revocations(shard_of(w), 0, SIZE_MAX, pack_revocation, &(struct revocations){w, ending_after_ms, with_owners, out});
}

void key_walk_end_revocations(const struct key_walk *w, int64_t now_ms) {
    struct buf records = {0};
    struct key_transfer t;
    key_walk_pack_revocations(w, 0, false, &records);
    for (struct unpacker u = {buf_bytes(&records), false}; key_transfer_unpack(&u, &t);)
        shard_unrevoke(shard_of(w), shard_ref(shard_of(w), t.name), now_ms);
    buf_fini(&records);
}
