/* Writes of clients.
 *
 * A write takes the next dot, removes every dot of its element that this node has seen, adds its own, and appends a record
 * to the log. The record lists the removed dots of other replicas. Those of this node are left out: its newer write implies
 * that they are gone. The shard stays locked for all of this.
 *
 * An invisible key may still have leftovers: an expiry that a concurrent DEL did not remove, or a value that has expired.
 * The next write to the key removes them first. At level 2, each write of a value gets marks (marks.h) by what it finds. */
#include <assert.h>
#include <math.h>

#include "core/hlc.h"
#include "lattice/cache/note.h"
#include "lattice/values/position.h"
#include "lattice/values/score.h"
#include "lattice/replication/units.h"

/* ----------------------------------------------------------------- writing */

uint64_t shard_tick(struct shard *shard, int64_t now_ms) {
    shard_assert_held(shard);
    return hlc_tick(&shard->clock, now_ms);
}

void shard_write_at(struct shard *shard, uint64_t clock) {
    shard_assert_held(shard);
    assert(clock >= shard->clock);
    shard->clock = clock;
    shard->clock_held = true;
}

static uint64_t next_dot(struct shard *shard, int64_t now_ms) {
    shard_assert_held(shard);
    uint64_t n = vclock_get(&shard->context.applied, self_of(shard)) + 1;
    context_apply(&shard->context, self_of(shard), n);
    if (!shard->clock_held) hlc_tick(&shard->clock, now_ms);
    if (shard->removed) shard->removed->count = 0;
    return n;
}

static bool see_and_remove(struct dot dot, const void *arg) {
    struct shard *shard = *(struct shard *const *)arg;
    if (dot_replica(dot) == self_of(shard)) return true;
    uint32_t count = shard->removed ? shard->removed->count : 0;
    if (count == shard->removed_cap) {
        shard->removed_cap = shard->removed_cap ? shard->removed_cap * 2 : 8;
        shard->removed = mem_realloc(shard->removed, sizeof *shard->removed + shard->removed_cap * sizeof(struct dot));
    }
    shard->removed->dot[count] = dot;
    shard->removed->count = count + 1;
    return true;
}

/* Removes all siblings of the element, and resets its increments. An element that is dead already is left alone. While a
 * member is down there may be many of them, and resetting them again would only delay when they are forgotten. */
static void clear_element(struct shard *shard, struct handle *handle, void *arg) {
    (void)arg;
    if (!element_live(handle->element)) return;
    handle_begin_change(shard, handle);
    handle_drop_if(shard, handle, see_and_remove, &shard);
    handle_reset_increments(handle);
    handle_end_change(shard, handle);
}

static inline void log_mutation(struct shard *shard, uint64_t n, uint64_t key_hash, uint64_t field_hash, struct bytes field) {
    struct record record = {.dot = dot_make(self_of(shard), n), .key_hash = key_hash, .field_hash = field_hash, .name = field};
    if (shard->removed) {
        record.removed = shard->removed->dot;
        record.removed_count = shard->removed->count;
    }
    shard_log_add(shard, &record);
}

static bool may_be_tagged_collection(const struct shard *shard, const struct key *key, uint64_t hash) {
    return shard_may_be_purged(shard, hash) || (key && key_part(key, KIND_NOTE) && !(key_live(key) && key_type(shard, key) == KEY_STRING));
}

void key_clear_all(struct shard *shard, struct key *key, uint64_t hash, int64_t now_ms) {
    if (shard->sweep.has_tags && may_be_tagged_collection(shard, key, hash)) shard->sweep.untagged = true;
    bool was_live = key && key_live(key), unseen = key && shard->watched && !key_visible(key, now_ms);
    uint64_t n = next_dot(shard, now_ms);
    if (unseen && was_live) watched_expired(shard, key, hash);
    if (unseen) watched_pause(shard, true); /* only leftovers are removed */
    if (key) key_each_live(shard, key, clear_element, NULL);
    ghosts_drop_if(shard, hash, KIND_KEY, see_and_remove, &shard);
    log_mutation(shard, n, hash, KIND_KEY, (struct bytes){0});
    if (unseen) watched_pause(shard, false);
    if (key) key_settle(shard, key, hash, was_live);
    shard_tell_gone(shard, hash);
}

/* How many elements were written before a clock, and how many later. */
struct ages_around {
    uint64_t clock;
    uint64_t before, later;
    int64_t now_ms;
};

/* A counter is as old as its oldest generation, since a total does not tell which part of it came later. */
static bool is_before(const struct shard *shard, const struct element *e, uint64_t clock) {
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (increment_live(&e->increments[i]) && clock_of(e->increments[i].clock) < clock) return true;
    const struct sibling *newest = element_newest(e, shard->config.replicas);
    return newest && clock_of(newest->clock) < clock;
}

static void count_by_age(struct shard *shard, struct handle *handle, void *arg) {
    struct ages_around *a = arg;
    if (handle->field_hash == KIND_EXPIRY || kind_of(handle->field_hash) == KIND_NOTE || !element_live(handle->element)) return;
    *(is_before(shard, handle->element, a->clock) ? &a->before : &a->later) += 1;
}

static void clear_if_before(struct shard *shard, struct handle *handle, void *arg) {
    const struct ages_around *a = arg;
    if (kind_of(handle->field_hash) == KIND_NOTE) return; /* it belongs to a value, and counts as long as that */
    if (!is_before(shard, handle->element, a->clock)) return;
    struct bytes name = handle->field ? field_name(handle->field) : (struct bytes){0};
    uint64_t n = next_dot(shard, a->now_ms);
    clear_element(shard, handle, NULL);
    log_mutation(shard, n, handle->key_hash, handle->field_hash, name);
}

void key_clear_before(struct shard *shard, uint64_t hash, uint64_t clock, int64_t now_ms) {
    struct key *key = shard_key_by_hash(shard, hash);
    struct ages_around ages = {.clock = clock, .now_ms = now_ms};
    if (!key || !key_live(key)) return;
    key_each_live(shard, key, count_by_age, &ages);
    if (ages.before && !ages.later && !key_is_partial(&shard->ghosts, hash)) {
        key_clear_all(shard, key, hash, now_ms);
    } else if (ages.before) {
        key_each_live(shard, key, clear_if_before, &ages);
        mend_removed(shard, key, hash);
        key_settle(shard, key, hash, true);
        mend_merge_ends(shard);
    }
}

static bool key_has_leftovers(const struct key *key) {
    if (form_of(key) != FORM_LOOSE) return form_of(key) & (FORM_WRITE | FORM_COUNT | FORM_EXPIRY);
    return key->expiry.sibling_count || key->string.sibling_count || key->parts;
}

static bool has_parts(const struct key *key) { return form_of(key) == FORM_LOOSE ? key->parts != NULL : is_small(key); }

static bool has_ghosts(const struct shard *shard, const struct key *key, uint64_t hash) {
    if (!ghosts_count(&shard->ghosts) || (key && key_live(key) && !key_is_partial(&shard->ghosts, hash))) return false;
    return ghosts_have(shard, hash);
}

static inline bool has_marks(const struct shard *shard) { return __atomic_load_n(&shard->level, __ATOMIC_RELAXED) >= LEVEL_LIFETIMES; }

/* Chooses the marks for a write to a key that ends at `at_ms`. */
static inline void choose_marks(struct shard *shard, int64_t at_ms, int64_t now_ms) {
    shard->marks = !has_marks(shard) || at_ms == EXPIRY_NEVER ? 0 : at_ms > now_ms ? MARK_TIMED : MARK_FIRST;
}

/* Call it after next_dot. All writes of the command that begins a key are first ones, so that they have equal clocks. */
static inline uint64_t marked_clock(struct shard *shard, uint64_t key_hash) {
    if (shard->marks == MARK_FIRST) shard->begun.key_hash = key_hash, shard->begun.clock = shard->clock;
    else if (!shard->marks && shard->begun.clock == shard->clock && shard->begun.key_hash == key_hash) shard->marks = MARK_FIRST;
    return shard->clock | shard->marks;
}

#define ORPHAN_MS 5000

/* The writes of a new orphan may be valid: their expiry may only be late. A client's write joins them, as if they had come after it. */
static bool awaits_expiry(const struct shard *shard, const struct key *key, int64_t now_ms) {
    const struct held_key *held = key_verdict(key) == VERDICT_ORPHAN ? held_find(shard, key->hash) : NULL;
    return key_verdict(key) == VERDICT_ORPHAN && (!held || now_ms - held->since_ms < ORPHAN_MS);
}

/* Returns the key for a write; NULL if it does not exist. If it has expired, has leftovers or is evicted, it is cleared first. Dead
 * increments may remain. */
static struct key *key_for_write(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    struct key *key = shard_key_by_ref(shard, ref);
    int64_t at_ms = key && key_live(key) ? key_expiry(key) : INT64_MIN;
    if (held_may_hide(&shard->held, now_ms) && held_is_hidden(shard, ref.hash)) at_ms = INT64_MIN;
    bool stays = !key || at_ms > now_ms || !key_has_leftovers(key) || awaits_expiry(shard, key, now_ms);
    stays = stays && (!ghosts_count(&shard->ghosts) || !has_ghosts(shard, key, ref.hash));
    choose_marks(shard, stays ? at_ms : INT64_MIN, now_ms);
    if (stays) return key;
    key_clear_all(shard, key, ref.hash, now_ms);
    return shard_key_by_ref(shard, ref);
}

/* Call it after each write of a part of a value. The tags are written after the part, because a note takes only earlier writes along (note.h). */
static inline void part_written(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    if (shard->sweep.has_tags) note_repeat_tags(shard, ref, now_ms);
}

/* Returns the score of a member as clients see it, 0 if it has none, and NAN if it does not exist. NAN differs from every score. */
static double shown(const struct shard *shard, const struct handle *handle) {
    if (!element_live(handle->element)) return NAN;
    return kind_of(handle->field_hash) == KIND_SCORED ? score_of(handle->element, shard->config.replicas) : 0;
}

/* A write that adds a member again, or does not change its score, takes a new dot, so that a concurrent removal does not win. Clients that
 * watch the key need not know. So changes of members are not noted between these two calls, but at the end, if there is a difference. All
 * other writes are noted, whatever they write. Call both only if clients watch keys of the shard. */
static bool may_repeat(const struct handle *handle) {
    enum kind kind = kind_of(handle->field_hash);
    return kind == KIND_MEMBER || kind == KIND_SCORED;
}
struct seen {
    double score;
    enum key_type type; /* of a key with two types, the one that was written last is shown */
};
static struct seen what_is_seen(const struct shard *shard, const struct handle *handle) {
    return (struct seen){shown(shard, handle), handle->key ? key_type(shard, handle->key) : KEY_NONE};
}
static struct seen begin_watched(struct shard *shard, const struct handle *handle) {
    if (!may_repeat(handle)) return (struct seen){0};
    watched_pause(shard, true);
    return what_is_seen(shard, handle);
}
static void end_watched(struct shard *shard, const struct handle *handle, struct seen before) {
    if (may_repeat(handle)) {
        watched_pause(shard, false);
        struct seen now = what_is_seen(shard, handle);
        if (now.score == before.score && now.type == before.type) return;
    }
    watched_changed(shard, handle, 1);
}

struct patch {
    size_t at;
    struct bytes bytes;
};

/* Replaces all siblings of the element by one, and resets its increments. With a patch, `value` is the old value of a packed key, and is changed where
 * it lies. */
static void write_dotted(struct shard *shard, struct key_ref ref, struct key *key, uint64_t field_hash, struct bytes field, struct bytes value,
                         const struct patch *patch, uint64_t n, uint64_t clock) {
    struct handle handle;
    handle_make(shard, ref, key, field_hash, field, &handle);
    bool was_live = handle.key && key_live(handle.key);
    struct seen before = {0};
    if (shard->watched) before = begin_watched(shard, &handle);
    clear_element(shard, &handle, NULL);
    if (patch) memcpy((uint8_t *)(uintptr_t)value.data + patch->at, patch->bytes.data, patch->bytes.len);
    handle_begin_change(shard, &handle);
    handle_add(shard, &handle, dot_make(self_of(shard), n), clock, value);
    handle_end_change(shard, &handle);
    log_mutation(shard, n, ref.hash, field_hash, field);
    if (shard->watched) end_watched(shard, &handle, before);
    handle_settle(shard, &handle, was_live);
}

static void write_patched(struct shard *shard, struct key_ref ref, struct key *key, uint64_t field_hash, struct bytes field, struct bytes value,
                          const struct patch *patch, int64_t now_ms) {
    uint64_t n = next_dot(shard, now_ms);
    write_dotted(shard, ref, key, field_hash, field, value, patch, n, marked_clock(shard, ref.hash));
}

static void write_element(struct shard *shard, struct key_ref ref, struct key *key, uint64_t field_hash, struct bytes field, struct bytes value, int64_t now_ms) {
    write_patched(shard, ref, key, field_hash, field, value, NULL, now_ms);
}

static bool is_own(struct dot dot, const void *shard) { return dot_replica(dot) == self_of(shard); }

/* key_for_write, but the leases of other nodes stay. Else two nodes could end each other's leases for ever. */
static struct key *key_for_lease(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    struct key *key = shard_key_by_ref(shard, ref);
    return key && key_is_only_note(key) && !has_ghosts(shard, key, ref.hash) ? key : key_for_write(shard, ref, now_ms);
}

/* Notes of other nodes about the same value stay. Otherwise a third node could hear of the new note before it hears of the value, and delete
 * the key: then the value would arrive there without the flags that its writer gave it. */
void write_note(struct shard *shard, struct key_ref ref, struct key *key, struct bytes name, struct bytes text, uint64_t clock, int64_t now_ms) {
    bool was_live = key != NULL;
    if (!was_live) key = key_for_lease(shard, ref, now_ms);
    uint64_t hash = shard_field_hash(shard, KIND_NOTE, name), n = next_dot(shard, now_ms);
    struct handle handle;
    handle_make(shard, ref, key, hash, name, &handle);
    handle_begin_change(shard, &handle);
    handle_drop_if(shard, &handle, is_own, shard);
    handle_add(shard, &handle, dot_make(self_of(shard), n), clock, text);
    handle_end_change(shard, &handle);
    log_mutation(shard, n, ref.hash, hash, name);
    handle_settle(shard, &handle, was_live);
}

static void write_expiry(struct shard *shard, struct key_ref ref, struct key *key, int64_t at_ms, uint64_t n, uint64_t clock) {
    uint64_t text = htobe64((uint64_t)at_ms);
    write_dotted(shard, ref, key, KIND_EXPIRY, (struct bytes){0}, bytes_of(&text, EXPIRY_BYTES), NULL, n, clock);
}

void key_write_expiry(struct shard *shard, struct key_ref ref, int64_t at_ms, int64_t now_ms) {
    uint64_t n = next_dot(shard, now_ms);
    write_expiry(shard, ref, shard_key_by_ref(shard, ref), at_ms, n, shard->clock);
}

/* For a visible key. */
static void give_expiry(struct shard *shard, struct key_ref ref, struct key *key, int64_t at_ms, int64_t now_ms) {
    uint64_t n = next_dot(shard, now_ms);
    write_expiry(shard, ref, key, at_ms, n, lifetime_expiry_clock(shard, key));
}

/* ---------------------------------------------------- writes that mend lifetimes */

/* A copy of the key's name, since a write may move the key. */
static struct key_ref copy_ref(const struct shard *shard, const struct key *key, struct buf *name) {
    buf_put_bytes(name, key_name(key));
    return (struct key_ref){buf_bytes(name), key_hash(shard, key)};
}

/* The expiries of other nodes stay: they may be for a value that is still to come. */
void key_restore_expiry(struct shard *shard, struct key *key, int64_t at_ms, uint64_t clock, int64_t now_ms) {
    struct buf name = {0};
    struct handle handle;
    uint64_t n = next_dot(shard, now_ms), text = htobe64((uint64_t)at_ms);
    handle_make(shard, copy_ref(shard, key, &name), key, KIND_EXPIRY, (struct bytes){0}, &handle);
    handle_begin_change(shard, &handle);
    handle_drop_if(shard, &handle, is_own, shard);
    handle_add(shard, &handle, dot_make(self_of(shard), n), clock, bytes_of(&text, EXPIRY_BYTES));
    handle_end_change(shard, &handle);
    log_mutation(shard, n, handle.key_hash, KIND_EXPIRY, (struct bytes){0});
    handle_settle(shard, &handle, true);
    buf_fini(&name);
}

void key_clear_expiry(struct shard *shard, struct key *key, int64_t now_ms) {
    struct handle handle;
    if (!handle_find(shard, key, key_hash(shard, key), KIND_EXPIRY, (struct bytes){0}, &handle)) return;
    uint64_t n = next_dot(shard, now_ms);
    clear_element(shard, &handle, NULL);
    log_mutation(shard, n, handle.key_hash, KIND_EXPIRY, (struct bytes){0});
    handle_settle(shard, &handle, key_live(key));
}

struct expired_part {
    int64_t end_ms, now_ms;
    struct buf mixed; /* elements with writes from before the end and after it: hash, length and name of each */
};

static void clear_if_expired(struct shard *shard, struct handle *handle, void *arg) {
    struct expired_part *part = arg;
    const struct element *e = handle->element;
    struct bytes name = handle->field ? field_name(handle->field) : (struct bytes){0};
    bool before = false, after = false;
    if (kind_of(handle->field_hash) == KIND_NOTE) return;
    for (uint32_t i = 0; i < e->sibling_count; i++) {
        bool is_old = handle->field_hash == KIND_EXPIRY ? expiry_time(e->siblings[i].data) <= part->end_ms : clock_ms(e->siblings[i].clock) < part->end_ms;
        *(is_old ? &before : &after) = true;
    }
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (increment_live(&e->increments[i])) *(clock_ms(e->increments[i].clock) < part->end_ms ? &before : &after) = true;
    if (before && !after) {
        uint64_t n = next_dot(shard, part->now_ms);
        clear_element(shard, handle, NULL);
        log_mutation(shard, n, handle->key_hash, handle->field_hash, name);
    } else if (before && handle->field_hash != KIND_EXPIRY) {
        buf_put(&part->mixed, &handle->field_hash, sizeof handle->field_hash);
        buf_put(&part->mixed, &name.len, sizeof name.len);
        buf_put_bytes(&part->mixed, name);
    }
}

/* A write removes all earlier siblings of its replica. So a node with a new sibling leaves the element to the nodes of the old ones. Old
 * siblings of others stay, and are no reason to write: the others would answer that write with one of their own. */
static bool may_clear_mixed(const struct shard *shard, const struct element *e, int64_t end_ms) {
    for (uint32_t i = 0; i < e->sibling_count; i++)
        if (is_own(e->siblings[i].dot, shard)) return clock_ms(e->siblings[i].clock) < end_ms;
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (increment_live(&e->increments[i]) && clock_ms(e->increments[i].clock) < end_ms) return true;
    return false;
}

static void clear_mixed(struct shard *shard, struct key_ref ref, uint64_t field_hash, struct bytes name, const struct expired_part *part) {
    struct handle handle;
    handle_make(shard, ref, shard_key_by_ref(shard, ref), field_hash, name, &handle);
    if (may_clear_mixed(shard, handle.element, part->end_ms)) {
        uint64_t n = next_dot(shard, part->now_ms);
        handle_begin_change(shard, &handle);
        handle_drop_if(shard, &handle, is_own, shard);
        for (uint32_t i = 0; i < handle.element->increment_count; i++) {
            struct increment old = handle.element->increments[i], reset = {.replica = old.replica, .floor_n = old.n, .floor = old.total};
            if (increment_live(&old) && clock_ms(old.clock) < part->end_ms) handle_join_increment(shard, &handle, &reset);
        }
        handle_end_change(shard, &handle);
        log_mutation(shard, n, ref.hash, field_hash, name);
    }
    handle_settle(shard, &handle, true);
}

void key_clear_expired_part(struct shard *shard, struct key *key, int64_t end_ms, int64_t now_ms) {
    struct expired_part part = {.end_ms = end_ms, .now_ms = now_ms};
    struct buf name = {0};
    struct key_ref ref = copy_ref(shard, key, &name);
    key_each_live(shard, key, clear_if_expired, &part);
    key_settle(shard, key, ref.hash, true);
    for (size_t at = 0, len; at < part.mixed.len; at += len) {
        uint64_t field_hash;
        memcpy(&field_hash, part.mixed.data + at, sizeof field_hash);
        memcpy(&len, part.mixed.data + at + sizeof field_hash, sizeof len);
        at += sizeof field_hash + sizeof len;
        clear_mixed(shard, ref, field_hash, bytes_of(part.mixed.data + at, len), &part);
    }
    buf_fini(&part.mixed);
    buf_fini(&name);
}

/* ----------------------------------------------------------------- strings */

#define USES_OF_BACK 2 /* a key that was evicted lately counts as used so often */

static void key_written(struct shard *shard, struct key_ref ref) {
    struct table *table = shard_table(shard, ref.name);
    struct key *key = shard_key_by_ref(shard, ref);
    table_set_notes(table, true, &shard->account); /* the first key makes the table */
    bool comes_back = !heat_count(*table_note(table, ref.hash, key)) && heat_comes_back(&shard->heat, ref.hash);
    for (int uses = comes_back ? USES_OF_BACK : 1; uses > 0; uses--) key_used(shard, key, ref.hash);
}

/* Returns the key for a write that replaces all of it. */
static struct key *key_for_set(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    struct key *key = key_for_write(shard, ref, now_ms);
    choose_marks(shard, INT64_MIN, now_ms);
    if (!key || !(key_has_expiry(key) || has_parts(key))) return key;
    key_clear(shard, key, now_ms);
    return shard_key_by_ref(shard, ref);
}

/* Call it right after the write of a string. */
static void write_own_expiry(struct shard *shard, struct key_ref ref, int64_t at_ms, int64_t now_ms) {
    uint64_t clock = shard->clock | (shard->marks ? MARK_OWN : 0), n = next_dot(shard, now_ms);
    write_expiry(shard, ref, shard_key_by_ref(shard, ref), at_ms, n, clock);
}

/* The write removes the concurrent values, and so an expiry that was a loser's may begin to count. Then it is replaced. */
static void set_keeping_expiry(struct shard *shard, struct key_ref ref, struct bytes value, int64_t now_ms) {
    int64_t at_ms = EXPIRY_NEVER;
    bool evicted = shard_is_evicted(shard, ref, now_ms, &at_ms);
    struct key *key = key_for_write(shard, ref, now_ms);
    bool may_differ = evicted || (key && (form_of(key) == FORM_LOOSE || has_parts(key)));
    bool is_visible = may_differ && key && key_visible(key, now_ms), has_losers = is_visible && lifetime_has_losers(shard, key);
    if (evicted) choose_marks(shard, at_ms, now_ms);
    else at_ms = is_visible ? key_expiry(key) : EXPIRY_NEVER;
    if (key && has_parts(key)) {
        key_clear(shard, key, now_ms);
        key = shard_key_by_ref(shard, ref);
    }
    write_element(shard, ref, key, KIND_STRING, (struct bytes){0}, value, now_ms);
    if (!may_differ || (key_expiry(key = shard_key_by_ref(shard, ref)) == at_ms && !has_losers)) return;
    if (at_ms == EXPIRY_NEVER) key_clear_expiry(shard, key, now_ms);
    else write_own_expiry(shard, ref, at_ms, now_ms);
}

void shard_set(struct shard *shard, struct key_ref ref, struct bytes value, bool keep_ttl, int64_t now_ms) {
    if (keep_ttl) set_keeping_expiry(shard, ref, value, now_ms);
    else write_element(shard, ref, key_for_set(shard, ref, now_ms), KIND_STRING, (struct bytes){0}, value, now_ms);
    if (shard->watches_use) key_written(shard, ref);
}

void shard_set_until(struct shard *shard, struct key_ref ref, struct bytes value, int64_t at_ms, int64_t now_ms) {
    struct key *key = key_for_set(shard, ref, now_ms);
    if (shard->marks && at_ms != EXPIRY_NEVER) shard->marks |= MARK_TIMED;
    write_element(shard, ref, key, KIND_STRING, (struct bytes){0}, value, now_ms);
    if (at_ms != EXPIRY_NEVER) write_own_expiry(shard, ref, at_ms, now_ms);
    if (shard->watches_use) key_written(shard, ref);
}

void shard_edit(struct shard *shard, struct key_ref ref, struct bytes value, int64_t now_ms) {
    const struct key *key = shard_find(shard, ref, now_ms);
    struct note note;
    bool noted = key && shard_read_note(shard, key, &note);
    shard_set(shard, ref, value, true, now_ms);
    if (noted) shard_write_note(shard, ref, &note, now_ms);
}

void shard_patch(struct shard *shard, struct key_ref ref, size_t at, struct bytes part, int64_t now_ms) {
    struct key *key = shard_peek(shard, ref, now_ms);
    struct scratch scratch;
    struct bytes old = key ? key_string(shard, key, &scratch) : (struct bytes){0};
    size_t len = at + part.len > old.len ? at + part.len : old.len;
    assert(part.len > 0);
    if (len == old.len && (form_of(key) & (FORM_PACKED | FORM_COUNTED)) == FORM_PACKED) {
        choose_marks(shard, key_expiry(key), now_ms);
        write_patched(shard, ref, key, KIND_STRING, (struct bytes){0}, old, &(struct patch){at, part}, now_ms);
        return;
    }
    uint8_t *text = mem_alloc(len);
    if (old.len) memcpy(text, old.data, old.len);
    memset(text + old.len, 0, len - old.len);
    memcpy(text + at, part.data, part.len);
    shard_edit(shard, ref, bytes_of(text, len), now_ms);
    mem_free(text);
}

static void increase(struct shard *shard, struct key_ref ref, enum kind kind, struct bytes field, __int128 by,
                     int64_t now_ms) {
    struct key *key = key_for_write(shard, ref, now_ms);
    uint64_t n = next_dot(shard, now_ms), hash = shard_field_hash(shard, kind, field);
    struct handle handle;
    handle_make(shard, ref, key, hash, field, &handle);
    bool was_live = handle.key && key_live(handle.key);
    struct seen before = {0};
    if (shard->watched) before = begin_watched(shard, &handle);
    handle_begin_change(shard, &handle);
    handle_increase(shard, &handle, n, marked_clock(shard, ref.hash), by);
    handle_end_change(shard, &handle);
    log_mutation(shard, n, ref.hash, hash, field);
    if (shard->watched) end_watched(shard, &handle, before);
    handle_settle(shard, &handle, was_live);
    part_written(shard, ref, now_ms);
}

void shard_increase(struct shard *shard, struct key_ref ref, __int128 by, int64_t now_ms) {
    increase(shard, ref, KIND_STRING_INC, (struct bytes){0}, by, now_ms);
}

void shard_add_to_field(struct shard *shard, struct key_ref ref, enum key_type type, struct bytes name, __int128 by, int64_t now_ms) {
    increase(shard, ref, kind_adding(type_kind(type)), name, by, now_ms);
}

void shard_write_field(struct shard *shard, struct key_ref ref, enum key_type type, struct bytes name, struct bytes value, int64_t now_ms) {
    write_element(shard, ref, key_for_write(shard, ref, now_ms), shard_field_hash(shard, type_kind(type), name), name, value, now_ms);
    part_written(shard, ref, now_ms);
}

/* Ends a removal of some fields. If only timed writes are left of a key that did not expire, it must go on doing so. */
static void settle_removal(struct shard *shard, struct key_ref ref, struct handle *handle, int64_t now_ms) {
    const struct key *key = handle->key;
    bool would_end = key_expiry(key) == EXPIRY_NEVER && lifetime_end(key, lifetime_verdict(shard, key)) != EXPIRY_NEVER;
    handle_settle(shard, handle, true);
    if (would_end) give_expiry(shard, ref, shard_key_by_ref(shard, ref), EXPIRY_NEVER, now_ms);
}

/* Removes a live field of a visible key. */
static void remove_field(struct shard *shard, struct key_ref ref, struct key *key, struct field *field, uint64_t hash, int64_t now_ms) {
    /* Removing the last element removes the key and its expiry, as in Redis. */
    uint64_t left = is_small(key) ? small_count(key) : (uint64_t)element_live(&key->string);
    for (const struct part *part = is_small(key) ? NULL : key->parts; part; part = part->next) left += part_live(part) ? part->live : 0;
    if (left == 1) {
        key_clear(shard, key, now_ms);
        return;
    }
    uint64_t n = next_dot(shard, now_ms);
    struct handle handle;
    handle_init(&handle, key, ref.hash, hash);
    handle.field = field;
    handle_refresh(&handle);
    clear_element(shard, &handle, NULL);
    log_mutation(shard, n, ref.hash, hash, field_name(field));
    settle_removal(shard, ref, &handle, now_ms);
}

bool shard_remove_field(struct shard *shard, struct key_ref ref, enum key_type type, struct bytes name, int64_t now_ms) {
    struct key *key = shard_find(shard, ref, now_ms);
    struct field *field = key ? key_field(shard, key, type, name) : NULL;
    if (field) remove_field(shard, ref, key, field, shard_field_hash(shard, type_kind(type), name), now_ms);
    return field != NULL;
}

/* ------------------------------------------------------------------- lists */

static struct bytes name_at(const struct ranked *order, uint64_t rank) {
    return rank < order->count ? field_name(order_at(order, rank)) : (struct bytes){0};
}

/* A position between two others is new. A faulty node may have sent items between which none fits. Then there could be an equal position. */
static bool is_new(struct bytes position, struct bytes right) { return !right.len || bytes_compare(position, right) < 0; }

static void add_item(struct shard *shard, struct key_ref ref, struct key *key, uint64_t rank, struct bytes name, struct bytes value, int64_t now_ms) {
    uint64_t hash = shard_field_hash(shard, KIND_ITEM, name);
    uint64_t n = next_dot(shard, now_ms);
    struct handle handle;
    handle_make_new(shard, ref, key, hash, name, &handle);
    handle.rank = rank;
    bool was_live = handle.key && key_live(handle.key);
    handle_begin_change(shard, &handle);
    handle_add(shard, &handle, dot_make(self_of(shard), n), marked_clock(shard, ref.hash), value);
    handle_end_change(shard, &handle);
    log_mutation(shard, n, ref.hash, hash, name);
    handle_settle(shard, &handle, was_live);
}

void shard_insert_item(struct shard *shard, struct key_ref ref, uint64_t rank, struct bytes value, int64_t now_ms) {
    static const struct ranked nothing;
    struct key *key = key_for_write(shard, ref, now_ms);
    const struct ranked *order = key && key_live(key) ? key_order(key, KEY_LIST) : &nothing;
    if (!shard->writer) shard->writer = position_writer_id(replicas_id(shard->config.replicas, self_of(shard)));
    struct position_writer writer = {shard->writer, shard_own(shard) + 1};
    assert(rank <= order->count);
    struct bytes right = name_at(order, rank);
    position_between(rank ? name_at(order, rank - 1) : (struct bytes){0}, right, writer, &shard->position);
    struct bytes name = buf_bytes(&shard->position);
    if (is_new(name, right)) add_item(shard, ref, key, rank, name, value, now_ms);
    else write_element(shard, ref, key, shard_field_hash(shard, KIND_ITEM, name), name, value, now_ms);
    part_written(shard, ref, now_ms);
}

void shard_replace_item(struct shard *shard, struct key_ref ref, uint64_t rank, struct bytes value, int64_t now_ms) {
    struct bytes name = name_at(key_order(shard_find(shard, ref, now_ms), KEY_LIST), rank);
    shard->position.len = 0;
    buf_put_bytes(&shard->position, name); /* a copy, since the write may move the item */
    shard_write_field(shard, ref, KEY_LIST, buf_bytes(&shard->position), value, now_ms);
}

/* Removes up to `most` elements of a run, from one on. The key must keep another element. Returns how many. */
static uint64_t remove_from_run(struct shard *shard, struct key_ref ref, struct key *key, enum kind kind, struct in_run in, uint64_t most, int64_t now_ms) {
    const struct run *run = in.run;
    struct handle handle;
    uint64_t removed = 0;
    for (unsigned rank = run_rank(run, in.place); removed < most && rank < run->live; removed++) {
        uint64_t n = next_dot(shard, now_ms);
        in.place = (uint16_t)run_place(run, rank);
        struct bytes name = handle_field(shard, key, ref.hash, kind, (struct field *)&in, &handle);
        clear_element(shard, &handle, NULL);
        log_mutation(shard, n, ref.hash, handle.field_hash, name);
    }
    settle_removal(shard, ref, &handle, now_ms);
    return removed;
}

void shard_remove_items(struct shard *shard, struct key_ref ref, enum key_type type, uint64_t rank, uint64_t count, int64_t now_ms) {
    struct key *key = shard_find(shard, ref, now_ms);
    for (uint64_t removed; count; count -= removed) {
        const struct ranked *order = key_order(key, type);
        struct field *field = order_at(order, rank);
        uint64_t left = order->count - 1;
        if (is_in_run(field) && left) {
            removed = remove_from_run(shard, ref, key, type_kind(type), *(struct in_run *)field, count < left ? count : left, now_ms);
        } else {
            remove_field(shard, ref, key, field, field_hash(shard, field, type_kind(type)), now_ms);
            removed = 1;
        }
        if (count > removed) key = shard_key_by_ref(shard, ref); /* it may have become small */
    }
}

void shard_expire(struct shard *shard, struct key_ref ref, int64_t at_ms, int64_t now_ms) {
    struct key *key = shard_find(shard, ref, now_ms);
    if (key) give_expiry(shard, ref, key, at_ms, now_ms);
}

bool shard_delete(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    shard_assert_held(shard);
    struct key *key = shard_key_by_ref(shard, ref);
    int64_t expiry;
    bool evicted = has_ghosts(shard, key, ref.hash);
    if (!key && !evicted) return false;
    bool visible = evicted ? shard_is_evicted(shard, ref, now_ms, &expiry) : key_visible(key, now_ms);
    if (visible || evicted || key_has_leftovers(key)) key_clear_all(shard, key, ref.hash, now_ms);
    return visible;
}

/* True if the key has increments, live or dead. Dead ones matter because a member may not know of their reset yet, and must
 * get it with the FLUSHALL. */
static bool counts(const struct key *key) {
    struct field *field;
    struct view view;
    if (!key_may_count(key)) return false;
    if (key_string_element(key, &view)->increment_count) return true;
    for (const struct part *part = form_of(key) == FORM_LOOSE ? key->parts : NULL; part; part = part->next)
        for (size_t at = 0; kind_may_count(part->kind) && (field = table_next(&part->elements, &at));)
            if (field_element(field, &view)->increment_count) return true;
    return false;
}

/* FLUSHALL is one write that carries this shard's context, and so removes all siblings. Increments need floors, which only
 * a DEL of their key carries. So keys with increments are deleted first, one by one. */
void shard_flush(struct shard *shard, int64_t now_ms) {
    size_t count;
    struct key **keys = keys_list(shard, &count);
    struct flush *flush = mem_zero(1, sizeof *flush);
    struct buf revocations = {0};
    revoked_copy(shard, &revocations);
    if (shard->watched) watched_flush(shard, true);
    for (size_t i = 0; i < count; i++)
        if (counts(keys[i])) {
            key_clear(shard, keys[i], now_ms);
            keys[i] = NULL;
            shard->paths.flush_resets++;
        }
    uint64_t n = next_dot(shard, now_ms);
    while (count--) {
        if (!keys[count]) continue;
        bool was_live = key_live(keys[count]);
        uint64_t hash = key_hash(shard, keys[count]);
        key_each_live(shard, keys[count], clear_element, NULL);
        key_settle(shard, keys[count], hash, was_live);
    }
    mem_free(keys);
    ghosts_drop_all_if(shard, NULL, NULL, dot_is_any, NULL);
    if (shard->watched) watched_flush(shard, false);
    context_copy(&flush->seen, &shard->context);
    shard_log_add(shard, &(struct record){.dot = dot_make(self_of(shard), n), .field_hash = KIND_FLUSH, .flush = flush});
    revoked_write(shard, &revocations, now_ms);
    purges_flushed(shard, now_ms);
}

/* A shard has one context for all databases, and so it cannot tell which writes of the context were to this one. But if it holds no key of
 * another database, not even a hidden one, the writes to these are all dead, and one flush does. (It writes revocations again.) Otherwise each key is deleted. */
void shard_flush_database(struct shard *shard, unsigned database, int64_t now_ms) {
    const struct base *base = database ? base_find(shard, database) : NULL;
    const struct table *table = base ? &base->keys : &shard->keys;
    if (database && (!base || !table->count)) return;
    bool evicted = ghosts_count(&shard->ghosts); /* of database 0 */
    if (table->count + revoked_keys(shard) == shard_key_total(shard) && (!database || !evicted)) {
        shard_flush(shard, now_ms);
        return;
    }
    struct key **keys = mem_alloc((table->count + 1) * sizeof *keys), *key;
    size_t count = 0, at = 0;
    while ((key = table_next(table, &at))) keys[count++] = key;
    if (shard->watched) watched_flush(shard, true);
    while (count--)
        if (key_live(keys[count]) || key_has_leftovers(keys[count])) key_clear(shard, keys[count], now_ms);
    for (uint64_t hash; !database && shard_evicted_keys(shard, 0, &hash, 1);) key_clear_all(shard, NULL, hash, now_ms);
    if (shard->watched) watched_flush(shard, false);
    mem_free(keys);
    shard->paths.databases_deleted++;
}
