/* Removes expired keys.
 *
 * A heap has entries (time, key) for the keys that expire first (due.h). Entries are hints: a new expiry adds one, and the old one is
 * ignored when its time comes. The heap is built anew when it has doubled, and when the time has come at which it was cut. */
#include "lattice/shard_state.h"

int64_t expiry_latest(const struct element *expiry) {
    if (!expiry->sibling_count) return EXPIRY_NEVER;
    int64_t latest = INT64_MIN;
    for (uint32_t i = 0; i < expiry->sibling_count; i++) {
        int64_t at = expiry_time(expiry->siblings[i].data);
        if (at > latest) latest = at;
    }
    return latest;
}

#define HINTS_SPARE 64u /* a heap with so few entries is left as it is */
#define KEYS_A_HINT 16u /* one of so many keys has an entry. So as many keys are read for each one that expires */

/* When the key is to be looked at. A PERSIST or a note that outlived its key is due at once, since nothing else would remove it. */
static int64_t key_due(const struct key *key) {
    int64_t at = key_expiry(key);
    if (at != EXPIRY_NEVER || key_live(key)) return at;
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    uint64_t clock = UINT64_MAX;
    for (uint32_t i = 0; i < expiry->sibling_count; i++)
        if (expiry->siblings[i].clock < clock) clock = expiry->siblings[i].clock;
    if (expiry->sibling_count) return (int64_t)(clock >> 16);
    return key_is_only_note(key) ? notes_due(key) : EXPIRY_NEVER;
}

/* The replica that wrote the expiry that applies. */
static uint16_t expiry_origin(const struct key *key) {
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    int64_t at = key_expiry(key);
    for (uint32_t i = 0; i < expiry->sibling_count; i++)
        if (expiry_time(expiry->siblings[i].data) == at) return dot_replica(expiry->siblings[i].dot);
    return 0;
}

/* key_due for a key of which something is evicted. `key` is NULL if nothing else of it is here. *origin wrote the expiry that applies. */
static int64_t evicted_due(const struct shard *shard, uint64_t key_hash, const struct key *key, uint16_t *origin) {
    int64_t at = ghosts_expiry(shard, key_hash, origin);
    if (key && key_has_expiry(key) && key_expiry(key) >= at) {
        at = key_expiry(key);
        *origin = expiry_origin(key);
    }
    if (at == INT64_MIN) return EXPIRY_NEVER;
    return at == EXPIRY_NEVER && !(key && key_live(key)) && !ghosts_have_value(shard, key_hash) ? 0 : at; /* a PERSIST that outlived its key */
}

static size_t hints_wanted(const struct shard *shard) { return HINTS_SPARE + (shard_key_total(shard) + shard->ghosts.timed) / KEYS_A_HINT; }

static void add_hint(struct due_heap *h, int64_t at_ms, uint64_t key_hash) {
    if (at_ms != EXPIRY_NEVER && due_covers(h, at_ms)) due_push(h, (struct due){at_ms, key_hash});
}

/* Builds the heap from all keys, when the time has come at which it was cut. */
static void renew_from_keys(struct shard *shard) {
    struct key *one;
    struct ghost ghost;
    due_fini(&shard->due);
    for (struct keys_at at = {0}; (one = keys_next(shard, &at));) add_hint(&shard->due, key_due(one), key_hash(shard, one));
    for (struct ghost_walk w = ghosts_all(); shard->ghosts.timed && ghosts_next(shard, &w, &ghost);)
        if (ghost.field_hash == KIND_EXPIRY) add_hint(&shard->due, ghost.at_ms, ghost.key_hash);
    due_cut(&shard->due, shard->expired_ms, hints_wanted(shard));
}

/* Builds the heap from the keys that it names, when it has too many entries. */
static void renew_from_hints(struct shard *shard) {
    struct due_heap old = shard->due;
    shard->due = (struct due_heap){.is_cut = old.is_cut, .cut_ms = old.cut_ms};
    for (size_t i = 0; i < old.count; i++) {
        uint64_t hash = old.items[i].key_hash;
        const struct key *key = shard_key_by_hash(shard, hash);
        uint16_t origin;
        bool evicted = shard->ghosts.timed && ghosts_have(shard, hash);
        add_hint(&shard->due, evicted ? evicted_due(shard, hash, key, &origin) : key ? key_due(key) : EXPIRY_NEVER, hash);
    }
    due_fini(&old);
    due_cut(&shard->due, shard->expired_ms, hints_wanted(shard));
}

void expiry_hint(struct shard *shard, int64_t at_ms, uint64_t key_hash) {
    add_hint(&shard->due, at_ms, key_hash);
    if (shard->due.count > 2 * shard->due.kept + HINTS_SPARE) renew_from_hints(shard);
}

void expiry_note_due(struct shard *shard, const struct key *key) {
    int64_t at_ms = key_due(key);
    if (due_covers(&shard->due, at_ms)) expiry_hint(shard, at_ms, key_hash(shard, key));
}

void expiry_end_change(struct shard *shard, struct handle *handle) {
    bool expiring = handle->element->sibling_count > 0, timed = expiry_latest(handle->element) != EXPIRY_NEVER;
    shard->expiring += (uint64_t)expiring - (uint64_t)handle->was_expiring;
    uint64_t more = (uint64_t)timed - (uint64_t)(handle->was_due != EXPIRY_NEVER);
    __atomic_store_n(&shard->timed, shard->timed + more, __ATOMIC_RELAXED);
    struct base *base = shard->bases && more ? base_find(shard, database_of(key_name(handle->key))) : NULL;
    if (base) __atomic_store_n(&base->timed, base->timed + more, __ATOMIC_RELAXED);
    if (expiring) expiry_note_due(shard, handle->key);
}

#define LOOK_AGAIN_MS 30000 /* at keys that may not be removed yet; there may be many */

size_t shard_expire_due(struct shard *shard, int64_t now_ms, int64_t grace_ms, size_t max, int64_t *next_ms) {
    shard_assert_held(shard);
    struct due due;
    size_t removed = 0;
    shard->expired_ms = now_ms;
    if (!due_covers(&shard->due, now_ms)) renew_from_keys(shard);
    while (removed < max && due_pop(&shard->due, now_ms, &due)) {
        struct key *key = shard_key_by_hash(shard, due.key_hash);
        uint16_t origin = 0;
        bool evicted = ghosts_count(&shard->ghosts) && ghosts_have(shard, due.key_hash);
        int64_t at = evicted ? evicted_due(shard, due.key_hash, key, &origin) : key ? key_due(key) : EXPIRY_NEVER;
        if (at > now_ms) continue; /* the key is gone, or expires later and has another entry */
        if (!evicted) origin = expiry_origin(key);
        if (!evicted && key_is_only_note(key) && !notes_may_go(shard, key, &origin)) continue;
        if (key && revoked_stays(shard, key)) {
            due_push(&shard->due, (struct due){now_ms + LOOK_AGAIN_MS, due.key_hash});
            continue;
        }
        bool stays = grace_ms == GRACE_FOREVER;
        if (origin == self_of(shard) || (!stays && now_ms - grace_ms >= at)) {
            key_clear_all(shard, key, due.key_hash, now_ms);
            removed++;
        } else {
            due_push(&shard->due, (struct due){stays ? now_ms + LOOK_AGAIN_MS : at + grace_ms, due.key_hash});
        }
    }
    if (shard->revoked.table.count) revoked_tidy(shard, now_ms);
    *next_ms = shard->due.count ? shard->due.items[0].at_ms : EXPIRY_NEVER;
    if (!due_covers(&shard->due, *next_ms)) *next_ms = shard->due.cut_ms + 1;
    return removed;
}
