/* Finds expired keys, and removes them once they need not be held (held.h). */
#include "lattice/eviction/lacked.h"
#include "lattice/cache/filling.h"
#include "lattice/cache/writes.h"

#define KEYS_READ_A_STEP 4U /* to read the next key of a table is so much quicker than to look one up */
#define TRIES_A_STEP 4U     /* entries of a heap that are looked at for each key that may be removed, since many are out of date */
#define UNSURE_MOST 256U    /* held keys whose evicted value may have no expiry. They stay, also when memory is short */
#define READ_BACK_MS 10

/* One call of shard_expire_due. */
struct pass {
    struct shard *shard;
    int64_t now_ms, grace_ms;
    size_t steps, removed;
    bool is_early; /* the key may have been prolonged, so its removal is an eviction */
};

static void finish(struct pass *p, struct key *key, uint64_t hash) {
    bool stays = key && key_verdict(key) == VERDICT_NEVER && key_is_whole(p->shard, hash);
    bool is_copy = key && database_of(key_name(key)) == DATABASE_EXPIRED;
    if (stays) key_clear_expiry(p->shard, key, p->now_ms);
    else if (key_needs_slices(p->shard, key)) reclaim_later(p->shard, hash, p->is_early ? LEAVES_EVICTED : LEAVES_EXPIRED);
    else if (p->is_early) key_evict(p->shard, key, hash, REMOVAL_EXPIRED_EARLY, p->now_ms);
    else key_end(p->shard, key, hash, key_is_unfinished(p->shard, key) ? REMOVAL_UNFINISHED : REMOVAL_EXPIRED, p->now_ms);
    held_changed(p->shard, held_find(p->shard, hash) ? shard_key_by_hash(p->shard, hash) : NULL, hash); /* ghosts go without a word to held.c */
    p->removed += !stays && !is_copy;
    p->steps++;
}

/* When this node may remove a key that has been due since at_ms. */
static int64_t turn_ms(const struct pass *p, uint32_t origin, int64_t at_ms) {
    int64_t sure_ms = at_ms + cache_of(p->shard)->held.doubt_ms;
    if (origin == self_of(p->shard)) return sure_ms < p->now_ms + LOOK_AGAIN_MS ? sure_ms : p->now_ms + LOOK_AGAIN_MS;
    return p->grace_ms == GRACE_FOREVER ? p->now_ms + LOOK_AGAIN_MS : at_ms + p->grace_ms;
}

/* Leases and revocations are not held: no client can prolong them. */
static void look_at(struct pass *p, uint64_t hash) {
    struct shard *shard = p->shard;
    struct key *key = shard_key_by_hash(shard, hash);
    uint32_t origin = 0;
    int64_t at_ms = expiry_due(shard, key, hash, &origin);
    if (at_ms > p->now_ms || held_find(shard, hash)) return; /* the key is gone, or has another entry */
    const struct unmerged *merge = replication_of(shard)->unmerged; /* it may bring a later expiry, so keys are only held */
    if ((merge && merge->has_large && merge->large == hash) || (shard->spill && spill_delays_expiry(shard, key, hash))) {
        due_push(&cache_of(shard)->due, (struct due){p->now_ms + READ_BACK_MS, hash});
        return;
    }
    bool is_note = key && key_is_only_note(key) && key_is_whole(shard, hash);
    bool is_held = !is_note && !(key && database_of(key_name(key)) == DATABASE_REVOKED);
    if (is_note && !notes_may_go(shard, key, &origin)) return;
    int64_t from_ms = key && revoked_stays(shard, key) ? p->now_ms + LOOK_AGAIN_MS : turn_ms(p, origin, at_ms);
    if (merge) from_ms = p->now_ms + CONFIRMED_GRACE_MS;
    if (unfinished_is_kept(shard, hash, p->now_ms)) from_ms = p->now_ms + LOOK_AGAIN_MS;
    if (from_ms <= p->now_ms && !(is_held && cache_of(shard)->held.has_members)) {
        finish(p, key, hash);
    } else if (is_held) {
        held_add(shard, key, hash, p->now_ms);
        p->steps++;
    } else {
        due_push(&cache_of(shard)->due, (struct due){from_ms, hash});
    }
}

/* The sequence number of a held key is confirmed. A node that has only ghosts of it never goes first: the expiry may be one that does not count,
 * which a node with the value removes meanwhile. */
static void look_at_held(struct pass *p, uint64_t hash, bool has_waited) {
    struct shard *shard = p->shard;
    struct key *key = shard_key_by_hash(shard, hash);
    uint32_t origin = 0;
    int64_t at_ms = expiry_due(shard, key, hash, &origin);
    if (at_ms > p->now_ms) { /* its ghosts are gone, or the time was set back a little */
        held_changed(shard, key, hash);
        if (held_find(shard, hash)) due_push(&cache_of(shard)->held.ripe, (struct due){at_ms, hash});
        return;
    }
    if (!key_is_whole(shard, hash)) origin = cache_of(shard)->held.has_members ? 0 : origin;
    else if (key_verdict(key) == VERDICT_NEVER) origin = self_of(shard);
    int64_t from_ms = turn_ms(p, origin, at_ms);
    if (cache_of(shard)->held.has_members) from_ms = p->now_ms + (has_waited || held_goes_first(shard, origin) ? 0 : CONFIRMED_GRACE_MS);
    if (cache_of(shard)->held.has_members && lacked_may_last(shard, hash, p->now_ms)) from_ms = p->now_ms + CONFIRMED_GRACE_MS;
    if (!(key && key_verdict(key) == VERDICT_NEVER) && held_is_spared(shard, hash)) from_ms = p->now_ms + CONFIRMED_GRACE_MS;
    if (unfinished_is_kept(shard, hash, p->now_ms)) from_ms = p->now_ms + CONFIRMED_GRACE_MS;
    if (from_ms <= p->now_ms) {
        finish(p, key, hash);
    } else {
        due_push(&cache_of(shard)->held.ripe, (struct due){from_ms, hash});
        p->steps++;
    }
}

/* Takes a held key that has waited for another node until `until_ms` or less. */
static bool next_ripe(struct shard *shard, int64_t until_ms, size_t *tries, uint64_t *hash) {
    for (struct due due; *tries && due_pop(&cache_of(shard)->held.ripe, until_ms, &due);) {
        --*tries;
        const struct held_key *one = held_find(shard, *hash = due.key_hash);
        if (one && held_is_confirmed(&cache_of(shard)->held, one->seq)) return true;
    }
    return false;
}

static int64_t next_due_ms(const struct shard *shard, int64_t now_ms) {
    const struct held_keys *h = &cache_of(shard)->held;
    if (cache_of(shard)->hints_tag || (h->waiting.count && held_is_confirmed(h, h->waiting.items[0].at_ms))) return now_ms;
    int64_t next_ms = cache_of(shard)->due.count ? cache_of(shard)->due.items[0].at_ms : EXPIRY_NEVER;
    if (!due_covers(&cache_of(shard)->due, next_ms)) next_ms = cache_of(shard)->due.cut_ms + 1;
    return h->ripe.count && h->ripe.items[0].at_ms < next_ms ? h->ripe.items[0].at_ms : next_ms;
}

/* In a large shard, keys that are due go before more are looked for. So the heap stays short, and no entry is dropped that had to be found again. */
static bool has_backlog(const struct shard *shard, int64_t now_ms) {
    const struct due_heap *due = &cache_of(shard)->due;
    return expiry_goes_in_slices(shard) && due->count && due->items[0].at_ms <= now_ms;
}

uint64_t shard_expiry_work(const struct shard *shard) { return cache_of(shard)->expiry_work; }

size_t shard_expire_due(struct shard *shard, int64_t now_ms, int64_t grace_ms, size_t max, int64_t *next_ms) {
    shard_assert_held(shard);
    struct pass p = {shard, now_ms, grace_ms, 0, 0, false};
    uint64_t hash;
    cache_of(shard)->expired_ms = now_ms;
    if (shard->may_repair) shard->may_repair = repair_is_due(shard);
    if (now_ms < cache_of(shard)->held.latest_ms) held_check_time(shard, now_ms);
    size_t read = 0, most = max < SIZE_MAX / TRIES_A_STEP ? max * TRIES_A_STEP : SIZE_MAX, hints = most, held = most;
    if (expiry_lacks_hints(shard, now_ms) && !has_backlog(shard, now_ms)) read = expiry_renew_hints(shard);
    for (struct due due; p.steps < max && hints && due_pop(&cache_of(shard)->due, now_ms, &due); hints--)
        look_at(&p, due.key_hash);
    p.steps = p.removed; /* removals go on, however many keys expire */
    bool merges = replication_of(shard)->unmerged;
    if (merges) p.steps = max;
    while (cache_of(shard)->held.keys.count && p.steps < max && held_next(shard, true, &held, &hash)) look_at_held(&p, hash, false);
    while (cache_of(shard)->held.keys.count && p.steps < max && next_ripe(shard, now_ms, &held, &hash)) look_at_held(&p, hash, true);
    if (cache_of(shard)->revoked.table.count && !merges) revoked_tidy(shard, now_ms);
    int64_t fields_ms = merges ? EXPIRY_NEVER : fields_expire_due(shard, now_ms, grace_ms, max), keys_ms = next_due_ms(shard, now_ms);
    cache_of(shard)->expiry_work += read / KEYS_READ_A_STEP + (most - hints) + (most - held) + p.removed + (fields_ms <= now_ms ? max : 0);
    *next_ms = fields_ms < keys_ms ? fields_ms : keys_ms;
    return p.removed;
}

size_t shard_expire_early(struct shard *shard, uint64_t bytes, int64_t now_ms, size_t *unconfirmed) {
    shard_assert_held(shard);
    struct pass p = {.shard = shard, .now_ms = now_ms};
    uint64_t hash, aim = cache_of(shard)->held.bytes > bytes ? cache_of(shard)->held.bytes - bytes : 0;
    uint64_t of_fields = bytes - (cache_of(shard)->held.bytes - aim);
    size_t tries = SIZE_MAX, unsure_count = 0;
    struct due unsure[UNSURE_MOST];
    *unconfirmed = 0;
    while (cache_of(shard)->held.bytes > aim && unsure_count < UNSURE_MOST &&
           (next_ripe(shard, EXPIRY_NEVER, &tries, &hash) || held_next(shard, false, &tries, &hash))) {
        struct key *key = shard_key_by_hash(shard, hash);
        bool has_value = (key && key_live(key) && key_verdict(key) != VERDICT_NEVER) || !key_is_whole(shard, hash);
        held_changed(shard, key, hash);
        if (!held_find(shard, hash)) continue;
        if (cache_of(shard)->held.has_members && lacked_may_last(shard, hash, now_ms)) {
            unsure[unsure_count++] = (struct due){held_find(shard, hash)->seq, hash};
            continue;
        }
        p.is_early = has_value && !held_is_confirmed(&cache_of(shard)->held, held_find(shard, hash)->seq);
        *unconfirmed += p.is_early;
        finish(&p, key, hash);
    }
    for (size_t i = 0; i < unsure_count; i++) {
        if (unsure_count < UNSURE_MOST) due_push(&cache_of(shard)->held.waiting, unsure[i]);
        else held_put_last(shard, unsure[i].key_hash); /* or the next call would get no further */
    }
    return p.removed + fields_expire_early(shard, of_fields, now_ms, unconfirmed);
}
