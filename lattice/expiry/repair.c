#include "lattice/expiry/repair.h"

#include "lattice/eviction/lacked.h"
#include "lattice/transfer/tombstones/tombstones.h"
#include "lattice/cache/writes.h"
#include "lattice/replication/units.h"
#include "lattice/storage/ghosts.h"
#include "lattice/values/group.h"

#define NO_TIME INT64_MIN
#define CLOCKS_AGREE_MS 1000
#define DOUBTS_KEPT 16U /* most merges need an entry briefly, so a few stay allocated */

/* --------------------------------------------------------- writes of a key */

static bool find_begin(struct write w, void *arg) {
    int64_t *began_ms = arg;
    if (w.clock & MARK_FIRST && clock_ms(w.clock) > *began_ms) *began_ms = clock_ms(w.clock);
    return true;
}

int64_t key_begun_ms(const struct key *key) {
    int64_t began_ms = NO_TIME;
    each_write(key, find_begin, &began_ms);
    return began_ms;
}

static bool is_untimed_after(struct write w, void *ms) { return !(w.clock & MARK_TIMED) && clock_ms(w.clock) > *(const int64_t *)ms; }
static bool is_timed_or_until(struct write w, void *until) { return w.clock & MARK_TIMED || clock_of(w.clock) <= *(const uint64_t *)until; }
static bool is_timed_or_from(struct write w, void *ms) { return w.clock & MARK_TIMED || clock_ms(w.clock) >= *(const int64_t *)ms; }

static bool is_later(struct write w, void *clock) { return clock_of(w.clock) > *(const uint64_t *)clock; }

/* During a merge, the shard's context still has only the writes from before it. */
struct known {
    const struct context *context;
    uint64_t clock; /* the clock of the latest write that is not timed */
};

static bool is_timed_or_known(struct write w, void *arg) {
    struct known *known = arg;
    if (w.clock & MARK_TIMED) return true;
    if (clock_of(w.clock) > known->clock) known->clock = clock_of(w.clock);
    return context_has(known->context, w.dot);
}

/* ------------------------------------------------------ leftovers of an expired key */

/* True if no expiry of the key can have seen any of its writes. The walk nearly always ends at the first write. */
static bool expiries_are_left_over(const struct key *key) {
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    int64_t written_ms = NO_TIME;
    for (uint32_t i = 0; i < expiry->sibling_count; i++)
        if (clock_ms(expiry->siblings[i].clock) > written_ms) written_ms = clock_ms(expiry->siblings[i].clock);
    return expiry->sibling_count && each_write(key, is_untimed_after, &written_ms) && key_begun_ms(key) != NO_TIME;
}

/* An expiry whose clock is beyond its own time comes from a clock that was ahead, and tells nothing about the order of events. */
static bool has_passed_at(const struct sibling *expiry, int64_t ms) {
    int64_t at_ms = expiry_time(expiry->data);
    return at_ms <= ms && (clock_ms(expiry->clock) < at_ms || marks_of(expiry->clock) == MARK_WEAK);
}

static bool any_has_passed_at(const struct key *key, int64_t ms) {
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    for (uint32_t i = 0; i < expiry->sibling_count; i++)
        if (has_passed_at(&expiry->siblings[i], ms)) return true;
    return false;
}

/* Returns when the key had expired before it was recreated, or NO_TIME. An expiry that a merge removed counts only if all remaining older
 * writes are timed. Otherwise it was refreshed, not removed with its key. */
static int64_t end_of_old_life(const struct key *key, int64_t lost_ms, int64_t now_ms) {
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    bool lost = lost_ms != NO_TIME && lost_ms <= now_ms;
    if (!lost && !any_has_passed_at(key, now_ms)) return NO_TIME;
    int64_t began_ms = key_begun_ms(key), end_ms = lost && each_write(key, is_timed_or_from, &lost_ms) ? lost_ms : NO_TIME;
    for (uint32_t i = 0; i < expiry->sibling_count; i++) {
        const struct sibling *one = &expiry->siblings[i];
        bool is_of_begin = clock_ms(one->clock) >= began_ms && marks_of(one->clock) != MARK_WEAK;
        if (is_of_begin ? expiry_time(one->data) <= began_ms : clock_ms(one->clock) < began_ms && !has_passed_at(one, began_ms))
            return NO_TIME;
        if (has_passed_at(one, began_ms) && expiry_time(one->data) > end_ms) end_ms = expiry_time(one->data);
    }
    return end_ms <= began_ms && end_ms <= now_ms ? end_ms : NO_TIME;
}

/* -------------------------------------------------------------- during merges */

static struct doubt *last_doubt(struct doubts *d, uint64_t key_hash) {
    return d->count > d->sifted && d->items[d->count - 1].key_hash == key_hash ? &d->items[d->count - 1] : NULL;
}

static struct doubt *doubt(struct shard *shard, uint64_t key_hash) {
    struct doubts *d = &cache_of(shard)->doubts;
    shard->may_repair = true;
    if (last_doubt(d, key_hash)) return &d->items[d->count - 1];
    d->items = array_more(d->items, &d->count, &d->cap, sizeof *d->items);
    d->items[d->count - 1] = (struct doubt){.key_hash = key_hash, .lost_ms = NO_TIME};
    return &d->items[d->count - 1];
}

void repair_expiry_missed(struct shard *shard, uint64_t key_hash, int64_t at_ms) {
    struct doubt *one = doubt(shard, key_hash);
    if (at_ms > one->lost_ms) *one = (struct doubt){.key_hash = key_hash, .lost_ms = at_ms, .lives_meet = one->lives_meet};
}

/* The low bits of the clock of a tied or weak expiry are not a time. A weak one has covered all writes of its millisecond. */
static uint64_t written_at(uint64_t clock) {
    if (marks_of(clock) == MARK_WEAK) return clock_of(clock) | UINT16_MAX;
    return marks_of(clock) == MARK_TIED ? (uint64_t)clock_ms(clock) << 16 : clock_of(clock);
}

void repair_expiry_lost(struct shard *shard, const struct key *key, uint64_t key_hash, const struct sibling *expiry) {
    bool is_weak = marks_of(expiry->clock) == MARK_WEAK;
    struct view view;
    bool has_string = key && key_string_element(key, &view)->sibling_count;
    if (key && key_verdict(key) >= VERDICT_SIBLING && expiry_time(expiry->data) > key_expiry(key)) return; /* the expiry did not apply */
    if (has_string && !is_weak && !lifetime_would_count(shard, key, expiry)) return; /* the expiry was a losing value's */
    repair_expiry_missed(shard, key_hash, expiry_time(expiry->data));
    struct doubt *one = doubt(shard, key_hash);
    if (one->lost_ms != expiry_time(expiry->data) || (key && key_verdict(key) == VERDICT_NEVER)) return;
    /* The expiry noted earlier may cover more. */
    if (is_weak && one->lost_dot.v && key && !lifetime_would_count(shard, key, expiry)) return;
    one->lost_dot = expiry->dot;
    one->lost_clock = expiry->clock;
    one->covered = written_at(expiry->clock);
}

/* True if the lost expiry applied to all remaining writes. Example: a makes a key and gives it an expiry, b refreshes it, and c, which has
 * only b's write, runs FLUSHALL. */
static bool was_covered(const struct shard *shard, const struct key *key, const struct doubt *one) {
    uint64_t clock = one->covered;
    if (!one->lost_clock || one->lost_ms == EXPIRY_NEVER) return false;
    return (!key_has_expiry(key) || lifetime_verdict(shard, key) == VERDICT_NEVER) && each_write(key, is_timed_or_until, &clock) &&
           lifetime_would_count(shard, key, &(struct sibling){.dot = one->lost_dot, .clock = one->lost_clock});
}

static bool may_lives_meet(const struct shard *shard, const struct handle *handle) {
    int64_t began_ms = NO_TIME;
    if (handle->field_hash == KIND_EXPIRY)
        began_ms = clock_ms(shard->clock);
    else
        each_write_of(handle->element, find_begin, &began_ms);
    return began_ms != NO_TIME && (any_has_passed_at(handle->key, began_ms) || expiries_are_left_over(handle->key));
}

/* An EXPIRE removes an expiry and then brings another, and a SET brings its expiry after the value. So most queued repairs are cancelled at
 * once. */
void repair_joined(struct shard *shard, const struct handle *handle) {
    struct doubts *d = &cache_of(shard)->doubts;
    if (!handle->key) return;
    const struct doubt *last = last_doubt(d, handle->key_hash);
    bool is_odd = key_lacks_verdict(shard, handle->key);
    bool replaces = handle->field_hash == KIND_EXPIRY && !key_keeps_verdict(handle->key) && !is_odd && handle->element->sibling_count &&
                    marks_of(handle->element->siblings->clock) != MARK_WEAK;
    if (replaces && last && !last->lives_meet && (last->lost_ms == NO_TIME || last->lost_ms > clock_ms(shard->clock))) d->count--;
    if (key_has_expiry(handle->key) && may_lives_meet(shard, handle))
        doubt(shard, handle->key_hash)->lives_meet = true;
    else if (is_odd)
        doubt(shard, handle->key_hash);
}

void repair_removed(struct shard *shard, const struct key *key, uint64_t key_hash) {
    struct doubts *d = &cache_of(shard)->doubts;
    if (!key_live(key))
        d->count -= last_doubt(d, key_hash) && !key_has_values(shard, key_hash);
    else if (key_lacks_verdict(shard, key))
        doubt(shard, key_hash);
}

static bool may_need_write(const struct shard *shard, const struct key *key, const struct doubt *one) {
    if (one->lives_meet || one->lost_ms == NO_TIME) return one->lives_meet;
    return one->lost_ms <= clock_ms(shard->clock) || lifetime_lacks_expiry(shard, key) || was_covered(shard, key, one) ||
           expiries_are_left_over(key);
}

static void shrink(struct doubts *d) {
    if (d->count || d->cap <= DOUBTS_KEPT) return;
    mem_free(d->items);
    *d = (struct doubts){.waiting = d->waiting};
}

enum expiry_sort { GIVEN, WEAK };

static bool has_expiry(const struct key *key, enum expiry_sort sort) {
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    for (uint32_t i = 0; i < expiry->sibling_count; i++)
        if ((marks_of(expiry->siblings[i].clock) == MARK_WEAK) == (sort == WEAK)) return true;
    return false;
}

/* A weak expiry in place of the lost one shows that another node has applied a DEL that has not arrived here. Until then, the lost
 * expiry also covers the younger writes that were here under it. */
static void note_survivors(const struct shard *shard, const struct key *key, struct doubt *one) {
    struct known known = {&shard->context, one->covered};
    if (one->lost_clock && has_expiry(key, WEAK) && lifetime_verdict(shard, key) == VERDICT_NEVER &&
        each_write(key, is_timed_or_known, &known))
        one->covered = known.clock;
}

/* --------------------------------------------------------------- evicted keys */

/* True if evicted values may need the lost expiry. Ghosts have no names and no clocks, so nothing can be written yet. */
static bool must_wait(const struct shard *shard, const struct key *key, const struct doubt *one) {
    return one->lost_ms != NO_TIME && !key_is_whole(shard, one->key_hash) && !(key && has_expiry(key, GIVEN)) &&
           key_has_values(shard, one->key_hash) && !lacked_element(shard, one->key_hash, KIND_EXPIRY);
}

static void note_evicted_survivors(const struct shard *shard, const struct key *key, struct doubt *one) {
    one->survivor = shard->clock;
    if (key) each_write(key, take_latest_clock, &one->survivor);
    if (one->lost_dot.v && !one->lost_clock && key && has_expiry(key, WEAK)) one->untimed = evicted_untimed_sum(shard, one->key_hash);
}

/* The key is read from the SSD at once, since peers would remove it as an orphan. */
static void wait_for_values(struct shard *shard, const struct doubt *one) {
    struct sorted *waiting = &cache_of(shard)->doubts.waiting;
    struct doubt *earlier = sorted_get(waiting, one->key_hash);
    waiting->width = sizeof *one;
    if (!earlier)
        sorted_add(waiting, one, &shard->aside);
    else if (marks_of(one->lost_clock) == MARK_WEAK && one->lost_ms <= earlier->lost_ms)
        earlier->survivor = one->survivor;
    else
        *earlier = *one;
    shard_want(shard, one->key_hash, false);
}

void repair_may_be_whole(struct shard *shard, uint64_t key_hash) {
    struct doubts *d = &cache_of(shard)->doubts;
    struct sorted_at at = sorted_find(&d->waiting, key_hash);
    const struct doubt *one = sorted_with(&d->waiting, at, key_hash);
    if (!one || !key_is_whole(shard, key_hash)) return;
    const struct key *key = shard_key_by_hash(shard, key_hash);
    if (key && key_live(key) && !has_expiry(key, GIVEN)) {
        d->items = array_more(d->items, &d->count, &d->cap, sizeof *d->items);
        memmove(&d->items[d->sifted + 1], &d->items[d->sifted], (d->count - 1 - d->sifted) * sizeof *one);
        d->items[d->sifted++] = *one;
        shard->may_repair = true;
    }
    sorted_remove(&d->waiting, at, &shard->aside);
}

void repair_list_waiting(struct shard *shard, struct buf *key_hashes) {
    const struct doubt *one;
    for (struct sorted_at at = {0}; (one = sorted_next(&cache_of(shard)->doubts.waiting, &at)); at.at++)
        if (must_wait(shard, shard_key_by_hash(shard, one->key_hash), one)) buf_put(key_hashes, &one->key_hash, sizeof one->key_hash);
}

struct untimed {
    uint64_t sum, first, last; /* the sum of the writes' dots; their first and last clock */
};

static bool add_untimed(struct write w, void *arg) {
    struct untimed *all = arg;
    if (w.clock & MARK_TIMED) return true;
    all->sum += w.dot.v;
    if (clock_of(w.clock) < all->first) all->first = clock_of(w.clock);
    return take_latest_clock(w, &all->last);
}

/* note_survivors for an evicted expiry, whose clock is unknown. The DEL is still to come if the same writes are here as before. */
static void cover_evicted(const struct shard *shard, const struct key *key, struct doubt *one) {
    struct untimed all = {.first = UINT64_MAX};
    each_write(key, add_untimed, &all);
    if (all.sum != one->untimed) return;
    one->lost_clock = lifetime_weak_clock(shard, key, clock_ms(all.first), true);
    one->covered = all.last;
}

/* ---------------------------------------------------------------- after merges */

void repair_merge_ends(struct shard *shard) {
    struct doubts *d = &cache_of(shard)->doubts;
    for (size_t i = d->sifted; i < d->count; i++) {
        struct doubt one = d->items[i];
        struct key *key = shard_key_by_hash(shard, one.key_hash);
        bool lives = key && key_live(key);
        if (lives && one.lost_ms != NO_TIME) note_survivors(shard, key, &one);
        if (must_wait(shard, key, &one)) {
            note_evicted_survivors(shard, key, &one);
            d->items[d->sifted++] = one;
        } else if (lives && may_need_write(shard, key, &one)) {
            if (one.lost_ms != NO_TIME) each_write(key, take_latest_clock, &one.survivor); /* only now, since it reads all elements */
            d->items[d->sifted++] = one;
        }
        if (lives) key_renew_verdict(shard, key, one.key_hash);
    }
    d->count = d->sifted;
    shrink(d);
    fields_merge_ends(shard);
}

/* ---------------------------------------------------- writes that repair lifetimes */

/* A copy of the key's name, since a write may move the key. */
static struct key_ref copy_ref(const struct shard *shard, const struct key *key, struct buf *name) {
    buf_put_bytes(name, key_name(key));
    return (struct key_ref){buf_bytes(name), key_hash(shard, key)};
}

/* The expiries of other nodes stay: they may be for a value that is still to come. */
static void key_restore_expiry(struct shard *shard, struct key *key, int64_t at_ms, uint64_t clock, int64_t now_ms) {
    struct buf name = {0};
    struct handle handle;
    uint64_t n = next_dot(shard, now_ms), text = htobe64((uint64_t)at_ms);
    handle_make(shard, copy_ref(shard, key, &name), key, KIND_EXPIRY, (struct bytes){0}, &handle);
    handle_begin_change(shard, &handle);
    handle_drop_if(shard, &handle, dot_is_own, shard);
    handle_add(shard, &handle, dot_make(self_of(shard), n), clock, bytes_of(&text, EXPIRY_BYTES));
    handle_end_change(shard, &handle);
    log_mutation(shard, n, handle.key_hash, KIND_EXPIRY, (struct bytes){0});
    handle_settle(shard, &handle, true);
    buf_fini(&name);
}

void key_clear_expiry(struct shard *shard, struct key *key, int64_t now_ms) {
    struct handle handle;
    if (!handle_find(shard, key, key_hash(shard, key), KIND_EXPIRY, (struct bytes){0}, &handle)) return;
    remove_element(shard, &handle, (struct bytes){0}, now_ms);
    handle_settle(shard, &handle, key_live(key));
}

struct expired_part {
    int64_t end_ms, now_ms;
    int64_t counts_ms; /* older increments are removed. If the key has a copy all stay, since a revival could count them twice */
    struct buf mixed;  /* elements with writes from before the expiry and after it: hash, length and name of each */
    bool spares_string, spares_own_string; /* an old value stays, since the expiry was another value's */
};

struct span {
    uint64_t after;
    int64_t before_ms;
};

static bool is_outside(struct write w, void *arg) {
    const struct span *span = arg;
    return clock_of(w.clock) <= span->after || clock_ms(w.clock) >= span->before_ms;
}

/* A value without an expiry shows again if a DEL removes only the winner. If it had lost against the expired value, it stays only
 * behind a new SET, or it would show at once. */
static void find_spared(const struct shard *shard, const struct key *key, const struct doubt *one, struct expired_part *part) {
    struct view views[2];
    const struct element *string = key_string_element(key, &views[0]), *expiry = key_expiry_element(key, &views[1]);
    const struct sibling lost = {.dot = one->lost_dot, .clock = one->lost_clock};
    for (uint32_t i = 0; i < string->sibling_count; i++) {
        const struct sibling *value = &string->siblings[i];
        if (value->clock & MARK_TIMED || clock_ms(value->clock) >= part->end_ms) continue;
        bool has_lost = !each_write(key, is_outside, &(struct span){clock_of(value->clock), part->end_ms});
        bool stays = !has_lost || clock_ms(element_newest(string, shard->config.replicas)->clock) >= part->end_ms;
        if (lost.dot.v) stays &= lifetime_spares(shard, string, &lost, value, has_lost);
        for (uint32_t k = 0; k < expiry->sibling_count; k++)
            if (expiry_time(expiry->siblings[k].data) <= part->end_ms)
                stays &= lifetime_spares(shard, string, &expiry->siblings[k], value, has_lost);
        part->spares_string |= stays;
        part->spares_own_string |= stays && dot_is_own(value->dot, shard);
    }
}

static void clear_if_expired(struct shard *shard, struct handle *handle, void *arg) {
    struct expired_part *part = arg;
    const struct element *e = handle->element;
    struct bytes name = handle->field ? field_name(handle->field) : (struct bytes){0};
    bool before = false, after = handle->field_hash == KIND_STRING && part->spares_string;
    if (kind_of(handle->field_hash) == KIND_NOTE || (after && part->spares_own_string)) return;
    for (uint32_t i = 0; i < e->sibling_count; i++) {
        bool is_old = handle->field_hash == KIND_EXPIRY ? expiry_time(e->siblings[i].data) <= part->end_ms
                                                        : clock_ms(e->siblings[i].clock) < part->end_ms;
        *(is_old ? &before : &after) = true;
    }
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (increment_live(&e->increments[i])) *(clock_ms(e->increments[i].clock) < part->counts_ms ? &before : &after) = true;
    if (before && !after) {
        remove_element(shard, handle, name, part->now_ms);
    } else if (before && (handle->field_hash != KIND_EXPIRY || part->counts_ms == NO_TIME)) {
        /* New increments will add to the old ones that stay. The old expiry would remove them all once the copy is gone. */
        buf_put(&part->mixed, &handle->field_hash, sizeof handle->field_hash);
        buf_put(&part->mixed, &name.len, sizeof name.len);
        buf_put_bytes(&part->mixed, name);
    }
}

/* A write removes all earlier siblings of its replica. So a node with a new sibling leaves the element to the writers of the old siblings.
 * Old siblings of others stay, and are no reason to write: the others would answer that write with one of their own. */
static bool may_clear_mixed(const struct shard *shard, const struct element *e, const struct expired_part *part) {
    for (uint32_t i = 0; i < e->sibling_count; i++)
        if (dot_is_own(e->siblings[i].dot, shard)) return clock_ms(e->siblings[i].clock) < part->end_ms;
    for (uint32_t i = 0; i < e->increment_count; i++)
        if (increment_live(&e->increments[i]) && clock_ms(e->increments[i].clock) < part->counts_ms) return true;
    return false;
}

static void clear_mixed(struct shard *shard, struct key_ref ref, uint64_t field_hash, struct bytes name, const struct expired_part *part) {
    struct handle handle;
    handle_make(shard, ref, shard_key_by_ref(shard, ref), field_hash, name, &handle);
    if (may_clear_mixed(shard, handle.element, part)) {
        uint64_t n = next_dot(shard, part->now_ms);
        resets_note_own(shard);
        handle_begin_change(shard, &handle);
        handle_drop_if(shard, &handle, dot_is_own, shard);
        for (uint32_t i = 0; i < handle.element->increment_count; i++) {
            struct increment old = handle.element->increments[i], reset = {.replica = old.replica, .floor_n = old.n, .floor = old.total};
            if (increment_live(&old) && clock_ms(old.clock) < part->counts_ms) handle_join_increment(shard, &handle, &reset);
        }
        handle_end_change(shard, &handle);
        log_mutation(shard, n, ref.hash, field_hash, name);
    }
    handle_settle(shard, &handle, true);
}

/* Removes the writes from before `end_ms`, when the key had expired, and keeps the later ones. */
static void key_clear_expired_part(struct shard *shard, struct key *key, const struct doubt *one, int64_t end_ms, int64_t now_ms) {
    struct expired_part part = {.end_ms = end_ms, .now_ms = now_ms};
    struct buf name = {0};
    struct key_ref ref = copy_ref(shard, key, &name);
    find_spared(shard, key, one, &part);
    part.counts_ms = revival_part_ends(shard, key, ref.hash, end_ms, now_ms) ? NO_TIME : end_ms;
    key_each_live(shard, key, clear_if_expired, &part);
    key_settle(shard, key, ref.hash, true);
    for (size_t at = 0, len; at < part.mixed.len; at += len) {
        uint64_t field_hash;
        memcpy(&field_hash, part.mixed.data + at, sizeof field_hash);
        memcpy(&len, part.mixed.data + at + sizeof field_hash, sizeof len);
        at += sizeof field_hash + sizeof len;
        clear_mixed(shard, ref, field_hash, bytes_of(part.mixed.data + at, len), &part);
    }
    key_may_be_gone(shard, ref.hash, REMOVAL_EXPIRED, end_ms);
    buf_fini(&part.mixed);
    buf_fini(&name);
}

/* ------------------------------------------------------------------ strays */

static bool lacks_stream(const struct key *key) { return key_field_count(key, KEY_GROUP) && !key_field_count(key, KEY_STREAM); }

void strays_note(struct shard *shard, const struct key *key, uint64_t key_hash) {
    struct buf *noted = &cache_of(shard)->strays;
    bool is_last = noted->len && !memcmp(noted->data + noted->len - sizeof key_hash, &key_hash, sizeof key_hash);
    if (is_last || !lacks_stream(key)) return;
    buf_put(noted, &key_hash, sizeof key_hash);
    shard->may_repair = true;
}

static bool has_only_consumers(const struct key *key) {
    struct ranked_walk walk = ranked_walk(key_order(key, KEY_GROUP), 0);
    struct group_name name;
    for (const struct field *field; (field = ranked_next(&walk));)
        if (!group_read_name(field_name(field), &name) || name.part != GROUP_CONSUMER) return false;
    return true;
}

static void remove_consumer(struct shard *shard, struct handle *handle, void *now_ms) {
    if (kind_of(handle->field_hash) == KIND_GROUP) remove_element(shard, handle, field_name(handle->field), *(const int64_t *)now_ms);
}

/* Repairs by local writes, as in repair.h. */
static void strays_remove(struct shard *shard, int64_t now_ms) {
    struct buf *noted = &cache_of(shard)->strays;
    for (size_t at = 0; at < noted->len; at += sizeof(uint64_t)) {
        uint64_t hash;
        memcpy(&hash, noted->data + at, sizeof hash);
        struct key *key = shard_key_by_hash(shard, hash);
        if (!key || !key_is_whole(shard, hash) || !lacks_stream(key) || !has_only_consumers(key)) continue;
        key_each_live(shard, key, remove_consumer, &now_ms);
        key_settle(shard, key, hash, true);
        key_may_be_gone(shard, hash, REMOVAL_REMAINDER, now_ms);
    }
    buf_fini(noted);
}

/* -------------------------------------------------------------------- repairs */

/* NULL if the key is not live, or not whole. Only a node that has all of it may remove something. */
static struct key *whole_key(struct shard *shard, uint64_t hash) {
    struct key *key = shard_key_by_hash(shard, hash);
    return key && key_live(key) && key_is_whole(shard, hash) ? key : NULL;
}

void repair_lacks_less(struct shard *shard, uint64_t key_hash) {
    const struct key *key = whole_key(shard, key_hash);
    if (key && key_has_expiry(key) && (any_has_passed_at(key, clock_ms(shard->clock)) || expiries_are_left_over(key)))
        doubt(shard, key_hash)->lives_meet = true;
}

/* False if the key has this expiry, or a weak one that lasts as long. Also if this node has written a loser's expiry, which its
 * next one would replace: that value shows again if a DEL removes only the winner. The winner's node writes the weak one then. */
static bool may_write_weak(const struct shard *shard, const struct key *key, int64_t at_ms) {
    struct view view;
    const struct element *expiry = key_expiry_element(key, &view);
    for (uint32_t i = 0; i < expiry->sibling_count; i++) {
        const struct sibling *one = &expiry->siblings[i];
        if (marks_of(one->clock) == MARK_WEAK ? expiry_time(one->data) >= at_ms : dot_replica(one->dot) == self_of(shard)) return false;
        if (expiry_time(one->data) == at_ms && lifetime_would_count(shard, key, one)) return false;
    }
    return true;
}

/* True if another node has changed the string after a weak expiry had followed the lost one. Only that node knows which one it saw. */
static bool is_left_to_writer(const struct shard *shard, const struct key *key, const struct doubt *one) {
    struct view views[2];
    const struct element *string = key_string_element(key, &views[0]), *expiry = key_expiry_element(key, &views[1]);
    if (!one->lost_clock || string->sibling_count != 1 || dot_is_own(string->siblings->dot, shard)) return false;
    for (uint32_t i = 0; i < expiry->sibling_count; i++) {
        int64_t written_ms = clock_ms(expiry->siblings[i].clock);
        bool is_between = clock_ms(one->lost_clock) < written_ms && written_ms < clock_ms(string->siblings->clock);
        if (is_between && marks_of(expiry->siblings[i].clock) == MARK_WEAK) return true;
    }
    return false;
}

/* True if a node with a fast clock created the key. That write may be the oldest, whatever its timestamp. */
static bool begins_in_future(const struct key *key, int64_t now_ms) { return key_begun_ms(key) > now_ms + CLOCKS_AGREE_MS; }

/* Writes that came after the lost expiry had passed were made under another one. */
static bool is_of_old_life(const struct key *key, int64_t lost_ms) {
    return key_has_expiry(key) && key_expiry(key) != EXPIRY_NEVER && each_write(key, write_is_after, &lost_ms);
}

/* False if the key does not need the lost expiry. */
static bool restore_lost(struct shard *shard, struct key *key, const struct doubt *one, int64_t now_ms) {
    uint64_t survivor = one->survivor; /* later merges may have replaced the whole value, as when the write-ahead log is replayed */
    if (each_write(key, is_later, &survivor)) return false;
    if (is_of_old_life(key, one->lost_ms)) return false;
    bool covers = !lifetime_lacks_expiry(shard, key);
    if (covers ? !was_covered(shard, key, one) : !may_write_weak(shard, key, one->lost_ms) || is_left_to_writer(shard, key, one))
        return false;
    uint64_t clock = lifetime_weak_clock(shard, key, covers ? clock_ms(one->lost_clock) : now_ms, covers);
    key_restore_expiry(shard, key, one->lost_ms, clock, now_ms);
    return true;
}

/* Repairs a partial key. Each region may lack a large value of another, so there may be no node with the whole key. */
static void repair_partial(struct shard *shard, const struct doubt *one, int64_t now_ms) {
    struct key *key = shard_key_by_hash(shard, one->key_hash);
    if (key && key_live(key) && one->lost_ms > now_ms && lacked_are_timed(shard, one->key_hash)) restore_lost(shard, key, one, now_ms);
    if (must_wait(shard, shard_key_by_hash(shard, one->key_hash), one)) wait_for_values(shard, one);
}

/* A second expiry on the new key means that a node may have refreshed the old key. That node revives it. */
static bool may_be_revived(struct shard *shard, const struct key *key, uint64_t key_hash) {
    enum revival_state state = revival_state_of(shard, key_hash);
    struct view view;
    if (state != REVIVAL_POSSIBLE) return state == REVIVAL_DONE;
    return key_expiry_element(key, &view)->sibling_count > 1 && !any_has_passed_at(key, key_begun_ms(key));
}

static void repair(struct shard *shard, struct doubt *one, int64_t now_ms) {
    struct key *key = whole_key(shard, one->key_hash);
    if (!key) repair_partial(shard, one, now_ms);
    if (key && one->untimed) cover_evicted(shard, key, one);
    bool was_ahead = one->lost_dot.v && clock_ms(one->lost_clock) >= one->lost_ms && marks_of(one->lost_clock) != MARK_WEAK;
    int64_t end_ms = key && !was_ahead ? end_of_old_life(key, one->lost_ms, now_ms) : NO_TIME;
    if (end_ms != NO_TIME && (begins_in_future(key, now_ms) || may_be_revived(shard, key, one->key_hash))) end_ms = NO_TIME;
    if (end_ms != NO_TIME) key_clear_expired_part(shard, key, one, end_ms, now_ms);
    key = whole_key(shard, one->key_hash);
    if (!key) return;
    bool restored = one->lost_ms > end_ms && restore_lost(shard, key, one, now_ms); /* unless it predates the recreation */
    if (!restored && expiries_are_left_over(key) && !begins_in_future(key, now_ms) && !revival_state_of(shard, one->key_hash))
        key_clear_expiry(shard, key, now_ms);
    key = whole_key(shard, one->key_hash);
    if (key) key_renew_verdict(shard, key, one->key_hash);
}

void repair_lifetimes(struct shard *shard, int64_t now_ms) {
    struct doubts *d = &cache_of(shard)->doubts;
    revival_write(shard, now_ms);
    tombstones_write_removals(shard, now_ms);
    fields_restore_ends(shard, now_ms);
    for (uint64_t hash; remainders_next(shard, &hash);) key_evict_remainder(shard, hash, now_ms);
    strays_remove(shard, now_ms);
    for (size_t i = 0; i < d->count; i++) {
        struct doubt one = d->items[i];
        repair(shard, &one, now_ms);
    }
    d->count = d->sifted = 0;
    shrink(d);
}

void repair_fini(struct shard *shard) {
    buf_fini(&cache_of(shard)->strays);
    sorted_fini(&cache_of(shard)->doubts.waiting, &shard->aside);
    mem_free(cache_of(shard)->doubts.items);
    cache_of(shard)->doubts = (struct doubts){0};
}
