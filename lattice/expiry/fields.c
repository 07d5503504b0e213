#include "lattice/expiry/fields.h"

#include "lattice/cache/writes.h"

#define HELD_BYTES 112U /* a held field's overhead: its TTL, its entry in the TTL index, and its sequence number */

static struct expiring_fields *fields_of(const struct shard *shard) { return &cache_of(shard)->fields; }

/* ------------------------------------------------------------------- writing */

static bool find_live(struct shard *shard, struct key_ref ref, enum kind kind, struct bytes name, struct handle *out) {
    struct key *key = shard_key_by_ref(shard, ref);
    return key && handle_find(shard, key, ref.hash, shard_field_hash(shard, kind, name), name, out) && element_live(out->element);
}

static void drop_ttl(struct shard *shard, struct key_ref ref, struct bytes name, enum field_ttl_sort sort, int64_t now_ms) {
    struct buf ttl = {0};
    struct handle handle;
    field_ttl_name(&ttl, name, sort);
    if (find_live(shard, ref, KIND_FIELD_TTL, buf_bytes(&ttl), &handle)) {
        bool was_live = key_live(handle.key);
        remove_element(shard, &handle, buf_bytes(&ttl), now_ms);
        handle_settle(shard, &handle, was_live);
    }
    buf_fini(&ttl);
}

void field_drop_ttls(struct shard *shard, struct key_ref ref, struct bytes name, int64_t now_ms) {
    for (enum field_ttl_sort sort = 0; sort < FIELD_TTL_SORTS; sort++) drop_ttl(shard, ref, name, sort, now_ms);
}

/* The value is removed first, so that an expired field does not show for a moment. */
void field_drop(struct shard *shard, struct key_ref ref, struct bytes name, int64_t now_ms) {
    struct handle handle;
    if (find_live(shard, ref, KIND_FIELD, name, &handle)) {
        remove_element(shard, &handle, name, now_ms);
        settle_removal(shard, ref, &handle, now_ms);
    }
    field_drop_ttls(shard, ref, name, now_ms);
}

void field_write_ttl(struct shard *shard, struct key_ref ref, struct bytes name, enum field_ttl_sort sort, struct bytes text, bool alone,
                     int64_t now_ms) {
    struct buf ttl = {0};
    struct handle handle;
    field_ttl_name(&ttl, name, sort);
    uint64_t hash = shard_field_hash(shard, KIND_FIELD_TTL, buf_bytes(&ttl)), n = next_dot(shard, now_ms);
    handle_make(shard, ref, shard_key_by_ref(shard, ref), hash, buf_bytes(&ttl), &handle);
    handle_begin_change(shard, &handle);
    if (alone)
        handle_drop_if(shard, &handle, see_and_remove, &shard);
    else
        handle_drop_if(shard, &handle, dot_is_own, shard);
    handle_add(shard, &handle, dot_make(self_of(shard), n), shard->clock, text);
    handle_end_change(shard, &handle);
    log_mutation(shard, n, ref.hash, hash, buf_bytes(&ttl));
    if (cache_of(shard)->watched && sort == FIELD_TTL_GIVEN && handle.is_unseen) { /* the time is the same, but a client has asked for it */
        handle.is_unseen = false;
        watched_changed(shard, &handle, 1);
    }
    handle_settle(shard, &handle, true);
    buf_fini(&ttl);
}

/* ----------------------------------------------------------------- lost expiries */

struct lost_end {
    uint64_t key_hash, field_hash;
    int64_t at_ms;
    uint32_t root;
};

static struct lost_end *lost_ends(const struct shard *shard) { return (struct lost_end *)(void *)fields_of(shard)->lost.data; }
static size_t lost_count(const struct shard *shard) { return fields_of(shard)->lost.len / sizeof(struct lost_end); }

/* Notes a field that has lost its expiry. Usually the next change brings a new one, and cancels the note. */
static void note_lost_end(struct shard *shard, uint64_t key_hash, const struct field_life *life) {
    const struct field_life *was = &shard->was_life;
    const struct lost_end *last = lost_count(shard) ? &lost_ends(shard)[lost_count(shard) - 1] : NULL;
    if (life->has_end && last && last->key_hash == key_hash && last->field_hash == life->field_hash)
        fields_of(shard)->lost.len -= sizeof *last;
    if (life->is_live && !life->has_end && life_is_timed(was) && was->root && cache_of(shard)->held.has_members)
        buf_put(&fields_of(shard)->lost, &(struct lost_end){key_hash, life->field_hash, was->end_ms, was->root}, sizeof *last);
    if (lost_count(shard)) shard->may_repair = true;
}

static bool find_endless(struct shard *shard, const struct lost_end *lost, struct handle *out) {
    struct key *key = key_is_whole(shard, lost->key_hash) ? shard_key_by_hash(shard, lost->key_hash) : NULL;
    if (!key || !handle_find(shard, key, lost->key_hash, lost->field_hash, IN_NO_RUN, out)) return false;
    return field_tie(shard, key, field_name(out->field)) == lost->root && !field_life(shard, key, field_name(out->field)).has_end;
}

void fields_merge_ends(struct shard *shard) {
    struct handle handle;
    while (lost_count(shard) && !find_endless(shard, &lost_ends(shard)[lost_count(shard) - 1], &handle))
        fields_of(shard)->lost.len -= sizeof(struct lost_end);
    if (!lost_count(shard) && fields_of(shard)->lost.data) buf_fini(&fields_of(shard)->lost);
}

void fields_restore_ends(struct shard *shard, int64_t now_ms) {
    while (lost_count(shard)) {
        struct lost_end lost = lost_ends(shard)[lost_count(shard) - 1];
        struct buf key = {0}, name = {0}, text = {0};
        struct handle handle;
        fields_of(shard)->lost.len -= sizeof lost;
        if (!find_endless(shard, &lost, &handle)) continue;
        buf_put_bytes(&key, key_name(handle.key));
        buf_put_bytes(&name, field_name(handle.field));
        field_ttl_text(shard, handle.key, buf_bytes(&name), FIELD_TTL_CARRIED, lost.at_ms, &text);
        field_write_ttl(shard, (struct key_ref){buf_bytes(&key), lost.key_hash}, buf_bytes(&name), FIELD_TTL_CARRIED, buf_bytes(&text),
                        false, now_ms);
        buf_fini(&key);
        buf_fini(&name);
        buf_fini(&text);
    }
    buf_fini(&fields_of(shard)->lost);
}

/* ------------------------------------------------------------------- holding */

static uint64_t id_of(uint64_t key_hash, uint64_t field_hash) {
    uint64_t state = key_hash;
    return rng_mix(&state) ^ field_hash;
}

static void count_bytes(const struct shard *shard, uint64_t more) {
    if (shard->config.total) atomic_fetch_add_explicit(&shard->config.total->held_bytes, more, memory_order_relaxed);
}

static void release(struct shard *shard, uint64_t id) {
    struct sorted *held = &fields_of(shard)->held;
    if (!held->count) return;
    struct sorted_at at = sorted_find(held, id);
    const struct held_field *one = sorted_with(held, at, id);
    if (!one) return;
    count_bytes(shard, -one->bytes);
    sorted_remove(held, at, &shard->aside);
}

static void hold(struct shard *shard, uint64_t key_hash, const struct field_life *life, uint64_t bytes) {
    struct held_field one = {
        id_of(key_hash, life->field_hash), key_hash, life->field_ttl_hash, held_next_seq(shard), 0, HELD_BYTES + bytes};
    release(shard, one.id);
    sorted_add(&fields_of(shard)->held, &one, &shard->aside);
    count_bytes(shard, one.bytes);
}

static void schedule(struct shard *shard, const struct key *key, uint64_t key_hash) {
    struct pairs *all = &fields_of(shard)->schedule;
    struct ttl_index *ttl_index = key_ttl_index(key);
    int64_t next_ms = ttl_index_bound_after(key, ttl_index->held_until_ms);
    if (next_ms == EXPIRY_NEVER) next_ms = 0;
    if (next_ms == ttl_index->next_ms) return;
    if (ttl_index->next_ms) pairs_remove(all, (struct pair){ttl_index->next_ms, key_hash}, &shard->aside);
    if (next_ms) pairs_add(all, (struct pair){next_ms, key_hash}, &shard->aside);
    ttl_index->next_ms = next_ms;
}

static bool is_due(const struct field_life *life, int64_t now_ms) {
    return life->field_ttl_hash && (!life->has_end || life->end_ms <= now_ms);
}

void fields_life_changed(struct shard *shard, const struct key *key, uint64_t key_hash, const struct field_life *life) {
    note_lost_end(shard, key_hash, life);
    if (is_due(life, key_ttl_index(key)->held_until_ms))
        hold(shard, key_hash, life, 0);
    else
        release(shard, id_of(key_hash, life->field_hash));
    schedule(shard, key, key_hash);
}

struct holding {
    struct shard *shard;
    const struct key *key;
    uint64_t key_hash;
    int64_t now_ms;
    size_t count, max;
};

static bool hold_expired(const struct field *field, int64_t end_ms, void *arg) {
    struct holding *h = arg;
    struct ttl_index *ttl_index = key_ttl_index(h->key);
    struct view view;
    if (end_ms > h->now_ms || (h->count >= h->max && end_ms > ttl_index->held_until_ms)) return false;
    struct field_life life = field_life(h->shard, h->key, field_name(field));
    const struct element *value = field_element(field, &view);
    ttl_index->held_until_ms = end_ms;
    hold(h->shard, h->key_hash, &life, field_name(field).len + (value->sibling_count ? value->siblings->len : 0));
    h->count++;
    return true;
}

/* Holds about `max` fields, and returns how many. Fields with equal times stay together. */
static size_t hold_some(struct shard *shard, const struct key *key, uint64_t key_hash, int64_t now_ms, size_t max) {
    struct ttl_index *ttl_index = key_ttl_index(key);
    struct holding h = {shard, key, key_hash, now_ms, 0, max};
    if (now_ms < ttl_index->held_until_ms - STEP_BACK_MS) {
        ttl_index->held_until_ms = now_ms;
        schedule(shard, key, key_hash);
    }
    if (!ttl_index->next_ms || ttl_index->next_ms > now_ms) return 0;
    ttl_index_each_after(key, ttl_index->held_until_ms, hold_expired, &h);
    schedule(shard, key, key_hash);
    if (h.count && cache_of(shard)->watched && key_expiry(key) > now_ms) watched_fields_expired(shard, key, key_hash);
    return h.count;
}

void fields_hold(struct shard *shard, const struct key *key, uint64_t key_hash, int64_t now_ms) {
    if (key && key_ttl_index(key)) hold_some(shard, key, key_hash, now_ms, SIZE_MAX);
}

/* ------------------------------------------------------------------ removing */

/* A held field, with copies of its names, since a removal frees the key. */
struct found {
    struct buf key, name;
    struct field_life life;
};

/* False: the field is no longer due, and was released. */
static bool find_held(struct shard *shard, struct held_field one, int64_t now_ms, struct found *out) {
    struct key *key = shard_key_by_hash(shard, one.key_hash);
    struct handle handle;
    bool found = key && handle_find(shard, key, one.key_hash, one.field_ttl_hash, IN_NO_RUN, &handle);
    if (found) {
        out->key.len = out->name.len = 0;
        buf_put_bytes(&out->key, key_name(key));
        buf_put_bytes(&out->name, field_ttl_field(field_name(handle.field)));
        out->life = field_life(shard, key, buf_bytes(&out->name));
        if (is_due(&out->life, now_ms + STEP_BACK_MS)) return true;
        fields_hold(shard, key, one.key_hash, now_ms); /* the time was set back */
    }
    release(shard, one.id);
    return false;
}

static void finish(struct shard *shard, struct held_field one, const struct found *found, int64_t now_ms) {
    struct key_ref ref = {buf_bytes(&found->key), one.key_hash};
    bool was_live = key_live(shard_key_by_hash(shard, ref.hash)) && !database_is_hidden(database_of(ref.name));
    if (found->life.has_end)
        field_drop(shard, ref, buf_bytes(&found->name), now_ms);
    else
        field_drop_ttls(shard, ref, buf_bytes(&found->name), now_ms);
    if (was_live) key_may_be_gone(shard, ref.hash, REMOVAL_EXPIRED, now_ms);
    release(shard, one.id);
}

/* When this node may remove a field whose sequence number is confirmed. The node that wrote the TTL goes first. A node that lacks evicted values
 * of the key leaves it to the others. */
static int64_t turn_ms(const struct shard *shard, const struct held_field *one, const struct field_life *life, int64_t now_ms,
                       int64_t grace_ms) {
    const struct held_keys *h = &cache_of(shard)->held;
    bool is_own = life->origin == self_of(shard);
    int64_t end_ms = life->has_end ? life->end_ms : 0;
    if (!key_is_whole(shard, one->key_hash) || (!is_own && !h->has_members && grace_ms == GRACE_FOREVER)) return now_ms + LOOK_AGAIN_MS;
    if (!h->has_members && end_ms + h->doubt_ms > now_ms) return end_ms + h->doubt_ms;
    if (end_ms > now_ms) return end_ms;
    return held_goes_first(shard, life->origin) || one->from_ms ? now_ms : now_ms + CONFIRMED_GRACE_MS;
}

static struct held_field *next_held(const struct shard *shard, uint64_t id) {
    const struct sorted *held = &fields_of(shard)->held;
    struct sorted_at at = sorted_find(held, id);
    return sorted_next(held, &at);
}

/* No deadline is beyond LOOK_AGAIN_MS, unless the clock was set back. */
static bool has_come(int64_t turn_ms, int64_t now_ms) { return turn_ms <= now_ms || turn_ms > now_ms + LOOK_AGAIN_MS; }

static void look_at_held(struct shard *shard, struct held_field *one, struct found *found, int64_t now_ms, int64_t grace_ms) {
    struct expiring_fields *f = fields_of(shard);
    if (!held_is_confirmed(&cache_of(shard)->held, one->seq)) return;
    if (has_come(one->from_ms, now_ms)) {
        if (!find_held(shard, *one, now_ms, found)) return;
        int64_t from_ms = turn_ms(shard, one, &found->life, now_ms, grace_ms);
        if (from_ms <= now_ms && held_is_spared(shard, one->key_hash)) from_ms = now_ms + CONFIRMED_GRACE_MS;
        one->from_ms = from_ms < now_ms + LOOK_AGAIN_MS ? from_ms : now_ms + LOOK_AGAIN_MS;
    }
    if (one->from_ms <= now_ms)
        finish(shard, *one, found, now_ms);
    else if (!f->round.again_ms || one->from_ms < f->round.again_ms)
        f->round.again_ms = one->from_ms;
}

/* A round begins when more sequence numbers are confirmed, or a field has waited long enough. */
static void go_round(struct shard *shard, int64_t now_ms, int64_t grace_ms, size_t max) {
    struct expiring_fields *f = fields_of(shard);
    const struct held_keys *h = &cache_of(shard)->held;
    int64_t confirmed = h->has_members ? h->confirmed : h->seq;
    struct found found = {0};
    if (!f->round.runs) {
        if (confirmed == f->round.confirmed && !(f->round.again_ms && has_come(f->round.again_ms, now_ms))) return;
        f->round.id = 0;
        f->round.confirmed = confirmed;
        f->round.again_ms = 0;
    }
    struct held_field *one = NULL;
    for (size_t steps = 0; steps < max && (one = next_held(shard, f->round.id)); steps++) {
        f->round.id = one->id + 1;
        look_at_held(shard, one, &found, now_ms, grace_ms);
    }
    f->round.runs = one && f->round.id;
    buf_fini(&found.key);
    buf_fini(&found.name);
}

int64_t fields_expire_due(struct shard *shard, int64_t now_ms, int64_t grace_ms, size_t max) {
    struct expiring_fields *f = fields_of(shard);
    for (size_t steps = 0; steps < max && pairs_count(&f->schedule) && pairs_at(&f->schedule, 0).key <= now_ms;) {
        uint64_t hash = pairs_at(&f->schedule, 0).value;
        steps += 1 + hold_some(shard, shard_key_by_hash(shard, hash), hash, now_ms, max - steps);
    }
    if (f->held.count) go_round(shard, now_ms, grace_ms, max);
    int64_t next_ms = pairs_count(&f->schedule) ? pairs_at(&f->schedule, 0).key : EXPIRY_NEVER;
    if (!f->held.count) return next_ms;
    if (f->round.runs) return now_ms;
    return f->round.again_ms && f->round.again_ms < next_ms ? f->round.again_ms : next_ms;
}

size_t fields_expire_early(struct shard *shard, uint64_t bytes, int64_t now_ms, size_t *unconfirmed) {
    struct found found = {0};
    size_t removed = 0;
    uint64_t id = 0, freed = 0;
    for (const struct held_field *next; freed < bytes && (next = next_held(shard, id));) {
        struct held_field one = *next;
        if (key_is_whole(shard, one.key_hash) && find_held(shard, one, now_ms, &found) && is_due(&found.life, now_ms)) {
            *unconfirmed += found.life.has_end && !held_is_confirmed(&cache_of(shard)->held, one.seq);
            finish(shard, one, &found, now_ms);
            freed += one.bytes;
            removed++;
        }
        if (!(id = one.id + 1)) break;
    }
    buf_fini(&found.key);
    buf_fini(&found.name);
    return removed;
}

void fields_fini(struct shard *shard) {
    struct expiring_fields *f = fields_of(shard);
    struct sorted_at at = {0};
    for (const struct held_field *one; (one = sorted_next(&f->held, &at)); at.at++) count_bytes(shard, -one->bytes);
    sorted_fini(&f->held, &shard->aside);
    pairs_fini(&f->schedule, &shard->aside);
    buf_fini(&f->lost);
    *f = FIELDS_EMPTY;
}
