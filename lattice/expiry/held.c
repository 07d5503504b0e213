#include "lattice/expiry/held.h"

#include "lattice/eviction/awaited.h"
#include "lattice/eviction/evicted_keys.h"
#include "lattice/cache/state.h"

#define SAMPLES 8U /* elements by which the size of a large key is estimated */

static void count_hidden(struct hidden *counts, const struct held_key *one, uint64_t sign) {
    __atomic_store_n(&counts->keys, counts->keys + sign * one->hidden, __ATOMIC_RELAXED);
    __atomic_store_n(&counts->timed, counts->timed + sign * one->timed, __ATOMIC_RELAXED);
}

/* `sign` is 1 or -1. */
static void count(struct shard *shard, const struct held_key *one, uint64_t sign) {
    struct base *base = one->database ? base_find(shard, one->database) : NULL;
    count_hidden(&shard->hidden, one, sign);
    if (base) count_hidden(&base->hidden, one, sign);
    cache_of(shard)->held.bytes += sign * one->bytes;
    if (!shard->config.total) return;
    atomic_fetch_add_explicit(&shard->config.total->held_keys, sign, memory_order_relaxed);
    atomic_fetch_add_explicit(&shard->config.total->held_bytes, sign * one->bytes, memory_order_relaxed);
}

static bool is_hidden(const struct key *key, int64_t now_ms) { return key && key_live(key) && key_expiry(key) <= now_ms; }

static void describe(struct held_key *one, const struct key *key, int64_t now_ms) {
    uint64_t bytes = sizeof *one + sizeof(struct due) + (key ? key_mem_bytes(key, SAMPLES) : EVICTED_KEY_BYTES);
    one->bytes = bytes < UINT32_MAX ? (uint32_t)bytes : UINT32_MAX;
    one->database = key ? (uint8_t)database_of(key_name(key)) : 0;
    one->hidden = is_hidden(key, now_ms);
    bool is_only_expiry = key && !key_live(key) && key_has_expiry(key); /* as when the value is evicted */
    one->timed = (one->hidden || is_only_expiry) && lifetime_end(key, VERDICT_LATEST) != EXPIRY_NEVER;
}

/* A retired writer removes nothing, and each step that retires others may give the key a new sequence number. */
bool held_goes_first(const struct shard *shard, uint32_t origin) {
    return origin == self_of(shard) || (origin && replica_is_retired(shard->config.replicas, origin));
}

int64_t held_next_seq(struct shard *shard) {
    __atomic_store_n(&cache_of(shard)->has_unconfirmed, true, __ATOMIC_RELAXED);
    return ++cache_of(shard)->held.seq;
}

static void renumber(struct shard *shard, struct held_key *one) {
    one->seq = held_next_seq(shard);
    due_push(&cache_of(shard)->held.waiting, (struct due){one->seq, one->key_hash});
}

void held_put_last(struct shard *shard, uint64_t key_hash) { renumber(shard, held_find(shard, key_hash)); }

void held_add(struct shard *shard, const struct key *key, uint64_t key_hash, int64_t now_ms) {
    if (held_find(shard, key_hash)) return;
    struct held_key one = {.key_hash = key_hash, .since_ms = now_ms};
    describe(&one, key, now_ms);
    if (one.hidden && cache_of(shard)->watched) watched_hidden(shard, key, key_hash);
    if (cache_of(shard)->watched) watched_ghosts_expire(shard, key_hash);
    renumber(shard, &one);
    count(shard, &one, 1);
    sorted_add(&cache_of(shard)->held.keys, &one, &shard->aside);
    shard->tells_keys = true;
    evicted_recount(shard, key_hash);
    if (shard->spill) spill_review(shard, key_hash);
    if (now_ms > cache_of(shard)->held.latest_ms) cache_of(shard)->held.latest_ms = now_ms;
}

static void release(struct shard *shard, const struct held_key *one, const struct key *key) {
    struct held_keys *h = &cache_of(shard)->held;
    uint64_t hash = one->key_hash;
    bool is_back = one->hidden && key && key_live(key);
    count(shard, one, UINT64_MAX);
    if (is_back && cache_of(shard)->watched) watched_lives(shard, key, hash, true);
    sorted_remove(&h->keys, sorted_find(&h->keys, hash), &shard->aside);
    evicted_recount(shard, hash);
    if (is_back && cache_of(shard)->watched) watched_shown(shard, key, hash);
    if (shard->spill) spill_review(shard, hash);
    if (h->keys.count) return;
    shard->tells_keys = shard->spill != NULL;
    due_fini(&h->waiting);
    due_fini(&h->ripe);
}

/* A key whose expiry depends on spilled values is read back first (expiry.c), or a live value could be removed. */
static bool needs_spilled(const struct shard *shard, const struct key *key, uint64_t key_hash) {
    return shard_is_spilled(shard, key_hash) && evicted_expiry_is_unsure(shard, key_hash, key);
}

void held_changed(struct shard *shard, const struct key *key, uint64_t key_hash) {
    struct held_key *one = held_find(shard, key_hash);
    bool touched = shard->touched;
    shard->touched = false;
    if (!one) return;
    if (touched && one->seq <= cache_of(shard)->held.asked) renumber(shard, one);
    if (key && key_lacks_verdict(shard, key)) return; /* repair_merge_ends will change it again */
    int64_t due_ms = expiry_due(shard, key, key_hash, NULL);
    int64_t now_ms = cache_of(shard)->expired_ms > one->since_ms ? cache_of(shard)->expired_ms : one->since_ms;
    const struct awaited_key *awaited = watched_awaited(shard, key_hash);
    bool was_reported = awaited && awaited->has_expired; /* so that a value which arrives now is not reported as expired again */
    if (was_reported && due_ms > now_ms) watched_ghosts_extended(shard, key_hash);
    if (due_ms > now_ms || (one->hidden != is_hidden(key, now_ms) && !was_reported) || needs_spilled(shard, key, key_hash)) {
        release(shard, one, key);
        expiry_hint(shard, due_ms, key_hash);
        return;
    }
    count(shard, one, UINT64_MAX);
    describe(one, key, now_ms);
    count(shard, one, 1);
    if (due_ms > one->since_ms) one->since_ms = now_ms;
    if (one->since_ms > cache_of(shard)->held.latest_ms) cache_of(shard)->held.latest_ms = one->since_ms;
}

#define MANY_PARTS 128U

void held_part_changed(struct shard *shard, const struct key *key, uint64_t key_hash) {
    struct held_key *one = held_find(shard, key_hash);
    if (one && one->parts < MANY_PARTS) one->parts++;
    if (!one || one->parts < MANY_PARTS || key_is_whole(shard, key_hash) || one->hidden != is_hidden(key, one->since_ms)) {
        held_changed(shard, key, key_hash);
        return;
    }
    if (shard->touched && one->seq <= cache_of(shard)->held.asked) renumber(shard, one);
    shard->touched = false;
    count(shard, one, UINT64_MAX);
    describe(one, key, one->since_ms);
    count(shard, one, 1);
}

void held_expiry_changes(struct shard *shard, uint64_t key_hash) {
    struct held_key *one = held_find(shard, key_hash);
    if (one) one->parts = 0;
}

void held_check_time(struct shard *shard, int64_t now_ms) {
    struct held_keys *h = &cache_of(shard)->held;
    struct buf later = {0};
    if (now_ms >= h->latest_ms - STEP_BACK_MS) return;
    h->latest_ms = now_ms;
    struct sorted_at at = {0};
    for (struct held_key *one; (one = sorted_next(&h->keys, &at)); at.at++) {
        if (one->since_ms <= now_ms) continue;
        one->since_ms = now_ms;
        buf_put(&later, &one->key_hash, sizeof one->key_hash);
    }
    for (size_t i = 0; i < later.len; i += sizeof(uint64_t)) {
        uint64_t hash;
        memcpy(&hash, later.data + i, sizeof hash);
        held_changed(shard, shard_key_by_hash(shard, hash), hash);
    }
    buf_fini(&later);
}

bool held_next(struct shard *shard, bool confirmed_only, size_t *tries, uint64_t *key_hash) {
    struct held_keys *h = &cache_of(shard)->held;
    for (struct due due; *tries && due_pop(&h->waiting, confirmed_only && h->has_members ? h->confirmed : INT64_MAX, &due);) {
        --*tries;
        const struct held_key *one = held_find(shard, due.key_hash);
        if (!one || one->seq != due.at_ms) continue;
        *key_hash = due.key_hash;
        return true;
    }
    return false;
}

bool held_is_spared(struct shard *shard, uint64_t key_hash) {
    struct held_keys *h = &cache_of(shard)->held;
    if (!h->spared_ms || !h->has_members) return false;
    const struct key *key = shard_key_by_hash(shard, key_hash);
    bool is_spared = !key_is_whole(shard, key_hash) || (key && !each_write(key, write_is_after, &h->spared_ms));
    if (is_spared) held_next_seq(shard); /* so gossip asks again, and finds out when the member is back */
    return is_spared;
}

int64_t shard_first_end_ms(const struct shard *shard, uint64_t key_hash) {
    const struct key *key = shard_key_by_hash(shard, key_hash);
    int64_t key_ms = expiry_due(shard, key, key_hash, NULL);
    int64_t field_ms = key && key_ttl_index(key) ? ttl_index_first_after(key, INT64_MIN) : EXPIRY_NEVER;
    return field_ms < key_ms ? field_ms : key_ms;
}

uint64_t held_queue_bytes(const struct held_keys *h) { return (h->waiting.cap + h->ripe.cap) * sizeof(struct due); }

void held_fini(struct shard *shard) {
    struct held_keys *h = &cache_of(shard)->held;
    struct sorted_at at = {0};
    for (const struct held_key *one; (one = sorted_next(&h->keys, &at)); at.at++) count(shard, one, UINT64_MAX);
    sorted_fini(&h->keys, &shard->aside);
    due_fini(&h->waiting);
    due_fini(&h->ripe);
    *h = HELD_EMPTY;
}

/* ------------------------------------------------------------------ for gossip */

void shard_set_peers(struct shard *shard, bool has_members, int64_t doubt_ms) {
    shard_assert_held(shard);
    cache_of(shard)->held.has_members = has_members;
    cache_of(shard)->held.doubt_ms = doubt_ms;
}

void shard_spare_expired(struct shard *shard, int64_t written_before_ms) {
    shard_assert_held(shard);
    cache_of(shard)->held.spared_ms = written_before_ms;
}

bool shard_has_unconfirmed_expiries(const struct shard *shard) {
    return __atomic_load_n(&cache_of(shard)->has_unconfirmed, __ATOMIC_RELAXED);
}

void shard_ask_about_expiries(struct shard *shard) {
    shard_assert_held(shard);
    cache_of(shard)->held.asked = cache_of(shard)->held.seq;
}

void shard_confirm_expiries(struct shard *shard) {
    shard_assert_held(shard);
    cache_of(shard)->held.confirmed = cache_of(shard)->held.asked;
    bool holds = cache_of(shard)->held.keys.count || cache_of(shard)->fields.held.count;
    __atomic_store_n(&cache_of(shard)->has_unconfirmed, holds && cache_of(shard)->held.seq > cache_of(shard)->held.confirmed,
                     __ATOMIC_RELAXED);
}
