/* Finds expired keys, and removes them once they need not be held (held.h).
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

/* When the key is to be looked at. A PERSIST or a note that outlived its key is due at once, since nothing else would remove it. So
 * are expiries that do not count, since a node that has evicted the key would go by them. */
static int64_t key_due(const struct key *key) {
    if (key_verdict(key) == VERDICT_NEVER) return 0;
    int64_t at = key_expiry(key);
    if (at != EXPIRY_NEVER || key_live(key)) return at;
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    uint64_t clock = UINT64_MAX;
    for (uint32_t i = 0; i < expiry->sibling_count; i++)
        if (clock_of(expiry->siblings[i].clock) < clock) clock = clock_of(expiry->siblings[i].clock);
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

int64_t expiry_due(const struct shard *shard, const struct key *key, uint64_t key_hash, uint16_t *origin) {
    uint16_t unwanted;
    if (shard_has_ghosts(shard, key_hash)) return evicted_due(shard, key_hash, key, origin ? origin : &unwanted);
    if (key && origin) *origin = expiry_origin(key);
    return key ? key_due(key) : EXPIRY_NEVER;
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
        add_hint(&shard->due, expiry_due(shard, shard_key_by_hash(shard, hash), hash, NULL), hash);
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
    if (handle->loose) handle->key->verdict = VERDICT_LATEST; /* until key_shape looks at the key as it is now */
    bool expiring = handle->element->sibling_count > 0, timed = expiry_latest(handle->element) != EXPIRY_NEVER;
    shard->expiring += (uint64_t)expiring - (uint64_t)handle->was_expiring;
    uint64_t more = (uint64_t)timed - (uint64_t)(handle->was_due != EXPIRY_NEVER);
    __atomic_store_n(&shard->timed, shard->timed + more, __ATOMIC_RELAXED);
    struct base *base = shard->bases && more ? base_find(shard, database_of(key_name(handle->key))) : NULL;
    if (base) __atomic_store_n(&base->timed, base->timed + more, __ATOMIC_RELAXED);
    if (expiring) expiry_note_due(shard, handle->key);
}

#define LOOK_AGAIN_MS 30000 /* at keys that may not be removed yet; there may be many */

#define CONFIRMED_GRACE_MS 3000 /* for the node that wrote the expiry, whose confirmation comes at about the same time */

/* One call of shard_expire_due. */
struct pass {
    struct shard *shard;
    int64_t now_ms, grace_ms;
    size_t steps, removed;
};

static void finish(struct pass *p, struct key *key, uint64_t hash) {
    bool stays = key && key_verdict(key) == VERDICT_NEVER && !shard_has_ghosts(p->shard, hash);
    if (stays) key_clear_expiry(p->shard, key, p->now_ms);
    else key_clear_all(p->shard, key, hash, p->now_ms);
    held_changed(p->shard, shard_key_by_hash(p->shard, hash), hash); /* ghosts go without a word to held.c */
    p->removed += !stays;
    p->steps++;
}

/* When this node may remove a key that has been due since at_ms. */
static int64_t turn_ms(const struct pass *p, uint16_t origin, int64_t at_ms) {
    int64_t sure_ms = at_ms + p->shard->held.doubt_ms;
    if (origin == self_of(p->shard)) return sure_ms < p->now_ms + LOOK_AGAIN_MS ? sure_ms : p->now_ms + LOOK_AGAIN_MS;
    return p->grace_ms == GRACE_FOREVER ? p->now_ms + LOOK_AGAIN_MS : at_ms + p->grace_ms;
}

/* Leases and revocations are not held: no client can prolong them. */
static void look_at(struct pass *p, uint64_t hash) {
    struct shard *shard = p->shard;
    struct key *key = shard_key_by_hash(shard, hash);
    uint16_t origin = 0;
    int64_t at_ms = expiry_due(shard, key, hash, &origin);
    if (at_ms > p->now_ms || held_find(shard, hash)) return; /* the key is gone, or has another entry */
    bool is_note = key && key_is_only_note(key) && !shard_has_ghosts(shard, hash);
    bool is_held = !is_note && !(key && database_of(key_name(key)) == DATABASE_REVOKED);
    if (is_note && !notes_may_go(shard, key, &origin)) return;
    int64_t from_ms = key && revoked_stays(shard, key) ? p->now_ms + LOOK_AGAIN_MS : turn_ms(p, origin, at_ms);
    if (from_ms <= p->now_ms && !(is_held && shard->held.has_members)) {
        finish(p, key, hash);
    } else if (is_held) {
        held_add(shard, key, hash, p->now_ms);
        p->steps++;
    } else {
        due_push(&shard->due, (struct due){from_ms, hash});
    }
}

/* The ticket of a held key is confirmed. A node that has only ghosts of it never goes first: the expiry may be one that does not count,
 * which a node with the value removes meanwhile. */
static void look_at_held(struct pass *p, uint64_t hash, bool has_waited) {
    struct shard *shard = p->shard;
    struct key *key = shard_key_by_hash(shard, hash);
    uint16_t origin = 0;
    int64_t at_ms = expiry_due(shard, key, hash, &origin);
    if (at_ms > p->now_ms) { /* its ghosts are gone, or the time was set back a little */
        held_changed(shard, key, hash);
        if (held_find(shard, hash)) due_push(&shard->held.ripe, (struct due){at_ms, hash});
        return;
    }
    if (shard_has_ghosts(shard, hash)) origin = shard->held.has_members ? 0 : origin;
    else if (key_verdict(key) == VERDICT_NEVER) origin = self_of(shard);
    int64_t from_ms = turn_ms(p, origin, at_ms);
    if (shard->held.has_members) from_ms = p->now_ms + (has_waited || origin == self_of(shard) ? 0 : CONFIRMED_GRACE_MS);
    if (from_ms <= p->now_ms) {
        finish(p, key, hash);
    } else {
        due_push(&shard->held.ripe, (struct due){from_ms, hash});
        p->steps++;
    }
}

/* Takes a held key that has waited for another node until `until_ms` or less. */
static bool next_ripe(struct shard *shard, int64_t until_ms, uint64_t *hash) {
    for (struct due due; due_pop(&shard->held.ripe, until_ms, &due);) {
        const struct held_key *one = held_find(shard, *hash = due.key_hash);
        if (one && held_is_confirmed(&shard->held, one->ticket)) return true;
    }
    return false;
}

static int64_t next_due_ms(const struct shard *shard, int64_t now_ms) {
    const struct held_keys *h = &shard->held;
    if (h->waiting.count && held_is_confirmed(h, h->waiting.items[0].at_ms)) return now_ms;
    int64_t next_ms = shard->due.count ? shard->due.items[0].at_ms : EXPIRY_NEVER;
    if (!due_covers(&shard->due, next_ms)) next_ms = shard->due.cut_ms + 1;
    return h->ripe.count && h->ripe.items[0].at_ms < next_ms ? h->ripe.items[0].at_ms : next_ms;
}

size_t shard_expire_due(struct shard *shard, int64_t now_ms, int64_t grace_ms, size_t max, int64_t *next_ms) {
    shard_assert_held(shard);
    struct pass p = {shard, now_ms, grace_ms, 0, 0};
    uint64_t hash;
    shard->expired_ms = now_ms;
    if (now_ms < shard->held.latest_ms) held_check_time(shard, now_ms);
    if (!due_covers(&shard->due, now_ms)) renew_from_keys(shard);
    for (struct due due; p.steps < max && due_pop(&shard->due, now_ms, &due);) look_at(&p, due.key_hash);
    p.steps = p.removed; /* removals go on, however many keys expire */
    while (shard->held.keys.count && p.steps < max && held_next(shard, true, &hash)) look_at_held(&p, hash, false);
    while (shard->held.keys.count && p.steps < max && next_ripe(shard, now_ms, &hash)) look_at_held(&p, hash, true);
    if (shard->revoked.table.count) revoked_tidy(shard, now_ms);
    *next_ms = next_due_ms(shard, now_ms);
    return p.removed;
}

size_t shard_expire_early(struct shard *shard, uint64_t bytes, int64_t now_ms, size_t *unconfirmed) {
    shard_assert_held(shard);
    struct pass p = {.shard = shard, .now_ms = now_ms};
    uint64_t hash, aim = shard->held.bytes > bytes ? shard->held.bytes - bytes : 0;
    *unconfirmed = 0;
    while (shard->held.bytes > aim && (next_ripe(shard, EXPIRY_NEVER, &hash) || held_next(shard, false, &hash))) {
        struct key *key = shard_key_by_hash(shard, hash);
        bool has_value = (key && key_live(key) && key_verdict(key) != VERDICT_NEVER) || shard_has_ghosts(shard, hash);
        held_changed(shard, key, hash);
        if (!held_find(shard, hash)) continue;
        *unconfirmed += has_value && !held_is_confirmed(&shard->held, held_find(shard, hash)->ticket);
        finish(&p, key, hash);
    }
    return p.removed;
}
