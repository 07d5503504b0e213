#include "lattice/eviction/lacked.h"

#include "lattice/cache/writes.h"
#include "lattice/storage/ghosts.h"

bool lacked_all(const struct shard *shard, uint64_t key_hash, bool (*holds)(enum kind kind, struct dot dot, const void *arg),
                const void *arg) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (ghost_is_value(&ghost) && !holds(kind_of(ghost.field_hash), ghost.dot, arg)) return false;
    return true;
}

void lacked_each(const struct shard *shard, uint64_t key_hash, void (*visit)(const struct lacked_write *write, void *arg), void *arg) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        visit(&(struct lacked_write){ghost.field_hash, ghost.dot, ghost.at_ms}, arg);
}

static bool has_dot(enum kind kind, struct dot dot, const void *other) { return (void)kind, dot.v == ((const struct dot *)other)->v; }

bool lacked_any(const struct shard *shard, uint64_t key_hash, struct dot except) { return !lacked_all(shard, key_hash, has_dot, &except); }

bool lacked_expiries_differ(const struct shard *shard, uint64_t key_hash) {
    int64_t latest_ms = ghosts_expiry(shard, key_hash, &(uint32_t){0});
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_seek(shard, &w, KIND_EXPIRY, &ghost);)
        if (ghost.field_hash == KIND_EXPIRY && ghost.at_ms != latest_ms) return true;
    return false;
}

bool lacked_element(const struct shard *shard, uint64_t key_hash, uint64_t field_hash) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_seek(shard, &w, field_hash, &ghost);)
        if (ghost.field_hash == field_hash) return true;
    return false;
}

bool lacked_has_rest(const struct shard *shard, uint64_t key_hash) {
    const struct key *key = shard_key_by_hash(shard, key_hash);
    return key && key_live(key);
}

bool lacked_is_persistent(const struct shard *shard, uint64_t key_hash) {
    return expiry_due(shard, shard_key_by_hash(shard, key_hash), key_hash, NULL) == EXPIRY_NEVER;
}

uint64_t lacked_count(const struct shard *shard, uint64_t key_hash) { return ghosts_summarise(shard, key_hash).lacked; }

bool lacked_are_timed(const struct shard *shard, uint64_t key_hash) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (!ghost.learned || !ghost_is_value(&ghost) || !ghost.timed) return false;
    return true;
}

/* On peers, a write removes this node's earlier writes to its element. So no write of this node may be missing. */
enum key_type lacked_type(const struct shard *shard, uint64_t key_hash) {
    enum key_type type = KEY_NONE;
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);) {
        enum kind kind = kind_of(ghost.field_hash);
        if (!ghost.learned || !ghost_is_value(&ghost) || !kind_has_field(kind) || kind == KIND_GROUP) return KEY_NONE;
        if (dot_is_own(ghost.dot, shard) || (type != KEY_NONE && type != type_of_kind(kind))) return KEY_NONE;
        type = type_of_kind(kind);
    }
    return type;
}

static bool has_surely_seen(const struct element *expiry, struct dot dot) {
    for (uint32_t i = 0; i < expiry->sibling_count; i++)
        if (dot_replica(expiry->siblings[i].dot) == dot_replica(dot) && expiry->siblings[i].dot.v > dot.v) return true;
    return false;
}

bool lacked_may_be_new(const struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    const struct key *key = shard_lacks_values(shard) ? shard_key_by_hash(shard, key_hash) : NULL;
    if (!key || !key_has_expiry(key) || key_expiry(key) > now_ms) return false;
    int64_t end_ms = key_expiry(key);
    struct view view;
    struct ghost ghost;
    bool lacks = false;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);) {
        if (!ghost.learned || !ghost_is_value(&ghost)) continue;
        if (!ghost.timed && !has_surely_seen(key_expiry_element(key, &view), ghost.dot)) return true;
        lacks = true;
    }
    return lacks && key_begun_ms(key) >= end_ms;
}

/* True unless the writer of the value has given the key an expiry since. */
static bool may_have_no_expiry(const struct shard *shard, const struct key *key, uint64_t key_hash, struct dot value) {
    struct view view;
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (ghost.field_hash == KIND_EXPIRY && dot_replica(ghost.dot) == dot_replica(value) && ghost.dot.v > value.v) return false;
    return !key || !has_surely_seen(key_expiry_element(key, &view), value);
}

/* Ghosts have no clocks, so the expiry may be that of a concurrent SET which has lost. */
static bool string_may_last(const struct shard *shard, const struct key *key, uint64_t key_hash) {
    struct view view;
    struct ghost ghost;
    const struct element *string = key ? key_string_element(key, &view) : &(struct element){0};
    for (uint32_t i = 0; i < string->sibling_count; i++)
        if (!(string->siblings[i].clock & MARK_TIMED) && may_have_no_expiry(shard, key, key_hash, string->siblings[i].dot)) return true;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (ghost.field_hash == KIND_STRING && !ghost.timed && may_have_no_expiry(shard, key, key_hash, ghost.dot)) return true;
    return false;
}

bool lacked_may_last(const struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    const struct key *key = shard_key_by_hash(shard, key_hash);
    if (shard_lacks_key(shard, key_hash) && string_may_last(shard, key, key_hash)) return true;
    if (!shard_lacks_values(shard) || !key || !key_has_expiry(key)) return false;
    bool has_later = lifetime_end(key, VERDICT_LATEST) > now_ms, may_last = lacked_may_be_new(shard, key_hash, now_ms);
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); !may_last && ghosts_next(shard, &w, &ghost);)
        may_last = ghost.learned && ghost_is_value(&ghost) && (has_later || (ghost.field_hash == KIND_STRING && !ghost.timed));
    return may_last;
}

/* True if the key can do without this value. A hash with a TTL is a session or a cached object: its reader expects all fields or none. */
static bool is_item(const struct ghost *ghost, bool is_persistent) {
    enum kind kind = kind_of(ghost->field_hash);
    return ghost->learned &&
           (kind == KIND_ITEM || kind == KIND_ENTRY || kind == KIND_MEMBER || kind == KIND_SCORED || (kind == KIND_FIELD && is_persistent));
}

void lacked_drop(struct shard *shard, uint64_t key_hash, uint64_t field_hash) {
    ghosts_drop_if(shard, key_hash, field_hash, see_and_remove, (const void *)&shard);
}

/* On peers, the write also removes this node's earlier writes to the element. So it removes all of the element here. */
void lacked_remove(struct shard *shard, uint64_t key_hash, uint64_t field_hash, struct bytes name, int64_t now_ms) {
    struct key *key = shard_key_by_hash(shard, key_hash);
    struct handle handle;
    uint64_t n = next_dot(shard, now_ms);
    lacked_drop(shard, key_hash, field_hash);
    bool was_live = key && key_live(key);
    bool found = key && handle_find(shard, key, key_hash, field_hash, name, &handle);
    if (found) clear_element(shard, &handle, NULL);
    log_mutation(shard, n, key_hash, field_hash, name);
    if (found) handle_settle(shard, &handle, was_live);
}

bool shard_end_lost_items(struct shard *shard, uint64_t key_hash, uint64_t sum, int64_t now_ms) {
    shard_assert_held(shard);
    struct ghost ghost;
    const struct key *key = shard_key_by_hash(shard, key_hash);
    if (!key || !key_live(key) || key_is_whole(shard, key_hash)) return false;
    if (sum && shard_evicted_sum(shard, key_hash) != sum) return false;
    bool is_persistent = lacked_is_persistent(shard, key_hash);
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (!is_item(&ghost, is_persistent)) return false;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost); w = ghosts_of(shard, key_hash))
        lacked_remove(shard, key_hash, ghost.field_hash, (struct bytes){0}, now_ms);
    return true;
}

bool shard_limit_to_values(const struct shard *shard, struct vclock *applied) {
    struct ghost ghost;
    if (shard_lacked_count(shard) != shard->ghosts.learned) return false;
    for (struct ghost_walk w = ghosts_all(); ghosts_next(shard, &w, &ghost);)
        if (ghost.learned && (dot_is_own(ghost.dot, shard) || replica_is_retired(shard->config.replicas, dot_replica(ghost.dot))))
            return false;
    for (struct ghost_walk w = ghosts_all(); applied && ghosts_next(shard, &w, &ghost);) {
        if (!ghost.learned || dot_counter(ghost.dot) > vclock_get(applied, dot_replica(ghost.dot))) continue;
        vclock_drop(applied, dot_replica(ghost.dot));
        if (dot_counter(ghost.dot) > 1) vclock_raise(applied, dot_replica(ghost.dot), dot_counter(ghost.dot) - 1);
    }
    return true;
}

bool shard_lacks_own_beyond(const struct shard *shard, uint64_t counter) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_all(); shard_lacked_count(shard) && ghosts_next(shard, &w, &ghost);)
        if ((ghost.learned || !shard->spill) && dot_is_own(ghost.dot, shard) && dot_counter(ghost.dot) > counter) return true;
    return false;
}

bool shard_lacks_within(const struct shard *shard, uint64_t key_hash, const struct vclock *applied) {
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_of(shard, key_hash); ghosts_next(shard, &w, &ghost);)
        if (ghost.learned && dot_counter(ghost.dot) > vclock_get(applied, dot_replica(ghost.dot))) return false;
    return true;
}
