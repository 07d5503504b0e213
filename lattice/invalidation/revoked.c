#include "lattice/invalidation/revoked.h"

#include <endian.h>

#include "core/hot.h"
#include "lattice/cache/losers.h"
#include "lattice/cache/writes.h"

#define ROUNDS 3u /* see revoked_stable */
#define TIDY_MS 10000
#define KEY_BYTES 20u   /* of a revocation's key, besides its name */
#define SLOTS_BYTES 24u /* in two tables */
#define LONG_NAME_BYTES 1024u
#define IMPORT_BACKDATE_MS (INT64_C(365) * 86400 * 1000)

struct lift {
    uint64_t own_hash;
    int64_t until_ms, cancels_ms;
    uint32_t goes_at;
};

/* ------------------------------------------------------------------- the table */

static bool is_of_key(void *item, const void *key_hash) { return ((const struct revocation *)item)->key_hash == *(const uint64_t *)key_hash; }

struct revocation *revoked_find(const struct shard *shard, uint64_t key_hash) {
    return table_find(&cache_of(shard)->revoked.table, key_hash, is_of_key, &key_hash);
}

static void count_total(const struct shard *shard, uint64_t more, uint64_t bytes) {
    cache_of(shard)->revoked.bytes += bytes;
    if (!shard->config.total) return;
    atomic_fetch_add_explicit(&shard->config.total->revoked, more, memory_order_relaxed);
    atomic_fetch_add_explicit(&shard->config.total->revoked_bytes, bytes, memory_order_relaxed);
}

static void count_owner(struct shard *shard, const struct revocation *one, int64_t sign) {
    struct quota_use use = {sign, sign * one->of_unknown, sign * one->bytes};
    if (one->stamp) quotas_add(&cache_of(shard)->revoked.quotas, shard->config.total, owner_of_clock(one->stamp), use);
}

static void set_stamp(struct shard *shard, struct revocation *one, uint64_t stamp) {
    count_owner(shard, one, -1);
    one->stamp = stamp;
    count_owner(shard, one, 1);
}

static void stop_waiting(struct shard *shard, uint32_t *goes_at) {
    cache_of(shard)->revoked.waiting -= *goes_at != 0;
    *goes_at = 0;
}

static void release(struct shard *shard, struct revocation *one) {
    stop_waiting(shard, &one->goes_at);
    if (one->lift) stop_waiting(shard, &one->lift->goes_at);
    if (one->lift) mem_give(&shard->aside, one->lift, sizeof *one->lift);
    count_owner(shard, one, -1);
    count_total(shard, (uint64_t)-1, (uint64_t)0 - one->bytes);
    mem_give(&shard->aside, one, sizeof *one);
}

static void forget(struct shard *shard, struct revocation *one) {
    table_remove(&cache_of(shard)->revoked.table, one->key_hash, one, &shard->aside);
    release(shard, one);
}

static uint64_t bytes_for(struct bytes key) { return mem_held(DATABASE_HEAD_BYTES + key.len + KEY_BYTES) + mem_held(sizeof(struct revocation)) + SLOTS_BYTES; }

/* `own` is the revocation's own name. */
static struct revocation *find_or_add(struct shard *shard, struct bytes own) {
    uint64_t key_hash = shard_ref(shard, database_shown(own)).hash;
    struct revocation *one = revoked_find(shard, key_hash);
    if (one) return one;
    one = mem_take(&shard->aside, sizeof *one);
    *one = (struct revocation){key_hash, shard_ref(shard, own).hash, .bytes = bytes_for(database_shown(own)) & INT32_MAX};
    table_insert(&cache_of(shard)->revoked.table, key_hash, one, &shard->aside);
    count_total(shard, 1, one->bytes);
    return one;
}

static bool is_lift(struct bytes own) { return database_of(database_shown(own)) == DATABASE_REVOKED; }
static bool is_cancelled(const struct revocation *one, uint64_t stamp) { return one && one->lift && clock_ms(stamp) <= one->lift->cancels_ms; }

/* What the concurrent writes of a revocation, or of a lift, say together. */
struct said {
    int64_t until_ms;
    uint64_t stamp;
    bool any, any_cancelled, any_own;
};

/* Leaves out the writes that the lift of `one` cancels. Both may be NULL. */
static struct said said_by(const struct shard *shard, const struct key *key, const struct revocation *one) {
    struct said said = {0};
    struct view view;
    const struct element *e = key ? key_expiry_element(key, &view) : NULL;
    for (uint32_t i = 0; e && i < e->sibling_count; i++) {
        const struct sibling *s = &e->siblings[i];
        said.any_cancelled |= is_cancelled(one, s->clock);
        if (is_cancelled(one, s->clock) || expiry_time(s->data) == EXPIRY_NEVER) continue;
        said.any = true;
        if (expiry_time(s->data) > said.until_ms) said.until_ms = expiry_time(s->data);
        if (clock_of(s->clock) > said.stamp) said.stamp = clock_of(s->clock), said.any_own = false;
        said.any_own |= clock_of(s->clock) == said.stamp && dot_is_own(s->dot, shard);
    }
    return said;
}

static void raise(struct shard *shard, struct revocation *one, struct said said) {
    if (said.stamp > one->stamp) set_stamp(shard, one, said.stamp);
    if (said.until_ms <= one->until_ms) return;
    one->until_ms = said.until_ms;
    stop_waiting(shard, &one->goes_at);
}

static void lower(struct shard *shard, struct revocation *one, struct lift lift) {
    if (one->lift && lift.cancels_ms <= one->lift->cancels_ms) return;
    if (one->lift) stop_waiting(shard, &one->lift->goes_at);
    else one->lift = mem_take(&shard->aside, sizeof *one->lift);
    *one->lift = lift;
    struct said left = said_by(shard, shard_key_by_hash(shard, one->own_hash), one);
    if (!left.any && !is_cancelled(one, one->stamp)) return; /* a later revocation is being replaced */
    set_stamp(shard, one, 0);
    stop_waiting(shard, &one->goes_at);
    one->until_ms = lift.until_ms;
    raise(shard, one, left);
}

/* Brings the table up to date with the key of a revocation or of a lift. */
static struct revocation *follow(struct shard *shard, const struct key *key) {
    struct bytes name = key_name(key);
    struct revocation *one = find_or_add(shard, is_lift(name) ? database_shown(name) : name);
    struct said said = said_by(shard, key, is_lift(name) ? NULL : one);
    if (is_lift(name)) lower(shard, one, (struct lift){key_hash(shard, key), said.until_ms, clock_ms(said.stamp), 0});
    else raise(shard, one, said);
    return one;
}

/* -------------------------------------------------------------------- writing */

/* The name under which the revocation of a key is stored, or the lift of a revocation. */
static struct key_ref name_revocation(const struct shard *shard, struct bytes key, struct buf *name) {
    buf_put(name, DATABASE_HEAD, DATABASE_HEAD_BYTES - 1);
    buf_put_byte(name, DATABASE_REVOKED);
    buf_put_bytes(name, key);
    return shard_ref(shard, buf_bytes(name));
}

static void write_stamped(struct shard *shard, struct key_ref own, struct said said, int64_t now_ms) {
    uint64_t n = next_dot(shard, now_ms);
    write_expiry(shard, own, shard_key_by_ref(shard, own), said.until_ms, n, said.stamp);
}

/* The writes of other nodes stay, so that their deltas still have them. */
static void write_beside(struct shard *shard, struct key_ref own, struct said said, int64_t now_ms) {
    struct handle handle;
    uint64_t n = next_dot(shard, now_ms), text = htobe64((uint64_t)said.until_ms);
    handle_make(shard, own, shard_key_by_ref(shard, own), KIND_EXPIRY, (struct bytes){0}, &handle);
    bool was_live = handle.key && key_live(handle.key);
    handle_begin_change(shard, &handle);
    handle_drop_if(shard, &handle, dot_is_own, shard);
    handle_add(shard, &handle, dot_make(self_of(shard), n), said.stamp, bytes_of(&text, EXPIRY_BYTES));
    handle_end_change(shard, &handle);
    log_mutation(shard, n, own.hash, KIND_EXPIRY, (struct bytes){0});
    handle_settle(shard, &handle, was_live);
}

/* A cancelled revocation would count again when its lift is forgotten. */
static void remove_cancelled(struct shard *shard, const struct revocation *one, int64_t now_ms) {
    struct key *key = shard_key_by_hash(shard, one->own_hash);
    struct said left = said_by(shard, key, one);
    struct buf name = {0};
    if (!left.any_cancelled) return;
    if (left.any) write_stamped(shard, name_revocation(shard, database_shown(key_name(key)), &name), left, now_ms);
    else key_clear_all(shard, key, one->own_hash, REMOVAL_NONE, now_ms);
    buf_fini(&name);
}

/* A lift is removed only after all that it cancels. So a revocation that outlasts it is a later one, from a clock that has gone back. */
static void forget_removed_lift(struct shard *shard, struct revocation *one) {
    const struct key *key = shard_key_by_hash(shard, one->own_hash);
    if (shard_key_by_hash(shard, one->lift->own_hash) || !said_by(shard, key, one).any_cancelled) return;
    one->lift->cancels_ms = 0;
    raise(shard, one, said_by(shard, key, one));
}

/* ------------------------------------------------------------ what is void */

static void look_later(struct shard *shard, const struct revocation *one) {
    struct revoked *r = &cache_of(shard)->revoked;
    struct key_until *last = r->arrived_count ? &r->arrived[r->arrived_count - 1] : NULL;
    if (last && last->key_hash == one->key_hash && last->until_ms == one->until_ms) return;
    if (r->arrived_count == r->arrived_cap) {
        r->arrived_cap = r->arrived_cap ? r->arrived_cap * 2 : 4;
        r->arrived = mem_realloc(r->arrived, r->arrived_cap * sizeof *r->arrived);
    }
    r->arrived[r->arrived_count++] = (struct key_until){one->key_hash, one->until_ms};
    shard->may_repair = true;
}

void revoked_arrives(struct shard *shard, struct bytes name, uint64_t key_hash) {
    bool revokes = database_of(name) == DATABASE_REVOKED;
    const struct key *key = revokes ? shard_key_by_ref(shard, (struct key_ref){name, key_hash}) : NULL;
    if (revokes && (!key || key_expiry(key) == EXPIRY_NEVER)) return;
    const struct revocation *one = revokes ? follow(shard, key) : revoked_find(shard, key_hash);
    if (one && one->lift) look_later(shard, one);
    if (one && (!revokes || !shard_is_whole(shard) || shard_key_by_hash(shard, one->key_hash))) look_later(shard, one);
}

static OUTLINED bool has_repairs(const struct shard *shard) { return repair_is_due(shard); }

bool shard_has_void(const struct shard *shard) {
    return shard->may_repair && has_repairs(shard);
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
    if (handle->field_hash == KIND_EXPIRY || kind_is_remark(kind_of(handle->field_hash)) || !element_live(handle->element)) return;
    *(is_before(shard, handle->element, a->clock) ? &a->before : &a->later) += 1;
}

static void clear_if_before(struct shard *shard, struct handle *handle, void *arg) {
    const struct ages_around *a = arg;
    if (kind_of(handle->field_hash) == KIND_NOTE) return; /* it belongs to a value, and counts as long as that */
    if (!is_before(shard, handle->element, a->clock)) return;
    remove_element(shard, handle, handle->field ? field_name(handle->field) : (struct bytes){0}, a->now_ms);
}

/* Removes what was written to the key before `clock`. The key may not exist, and may be freed. */
static void key_clear_before(struct shard *shard, uint64_t hash, uint64_t clock, int64_t now_ms) {
    struct key *key = shard_key_by_hash(shard, hash);
    struct ages_around ages = {.clock = clock, .now_ms = now_ms};
    if (!key || !key_live(key)) return;
    key_each_live(shard, key, count_by_age, &ages);
    if (ages.before && !ages.later && !key_is_partial(shard, hash)) {
        key_clear_all(shard, key, hash, REMOVAL_REVOKED_WRITE, now_ms);
    } else if (ages.before) {
        key_each_live(shard, key, clear_if_before, &ages);
        repair_removed(shard, key, hash);
        key_settle(shard, key, hash, true);
        repair_merge_ends(shard);
    }
}

static void remove_void(struct shard *shard, struct key_until *at, int64_t now_ms, bool sure) {
    struct revocation *one = revoked_find(shard, at->key_hash);
    if (one && one->lift) {
        forget_removed_lift(shard, one);
        remove_cancelled(shard, one, now_ms);
        at->until_ms = one->until_ms;
        sure = sure && one->stamp; /* this node's time may be a moment behind that of the lift */
    }
    struct key *key = shard_key_by_hash(shard, at->key_hash);
    bool evicted = !key_is_whole(shard, at->key_hash);
    if (!sure || now_ms >= at->until_ms) key_clear_before(shard, at->key_hash, (uint64_t)at->until_ms << 16, now_ms);
    else if (evicted || (key && key_live(key))) key_clear_all(shard, key, at->key_hash, REMOVAL_REVOKED_WRITE, now_ms);
}

/* It does not matter whether the revocation is still there: each node that has got a void value removes it. */
void shard_remove_void(struct shard *shard, int64_t now_ms, bool sure) {
    shard_assert_held(shard);
    struct revoked *r = &cache_of(shard)->revoked;
    for (size_t i = 0; i < r->arrived_count; i++) remove_void(shard, &r->arrived[i], now_ms, sure);
    mem_free(r->arrived);
    r->arrived = NULL;
    r->arrived_count = r->arrived_cap = 0;
    cache_keys_delete_stale(shard, now_ms);
    losers_remove(shard, now_ms); /* before a weak expiry is written for them */
    repair_lifetimes(shard, now_ms);
}

/* ---------------------------------------------------------------- for clients */

int64_t shard_revoked_until(const struct shard *shard, uint64_t key_hash) {
    shard_assert_held(shard);
    const struct revocation *one = revoked_find(shard, key_hash);
    return one ? one->until_ms : INT64_MIN;
}

enum shard_revocable shard_may_revoke(struct shard *shard, struct key_ref ref, unsigned owner, uint64_t *pending_bytes, int64_t now_ms) {
    shard_assert_held(shard);
    const struct quotas *quotas = &cache_of(shard)->revoked.quotas;
    const struct revocation *one = revoked_find(shard, ref.hash);
    int64_t expiry;
    if (one && one->stamp) return REVOCABLE;
    if (!quotas_allow_count(quotas, owner)) return REVOKED_TOO_MANY;
    uint64_t needed = *pending_bytes + (ref.name.len > LONG_NAME_BYTES ? ref.name.len : 0); /* the last short one may exceed the quota */
    if (shard->config.total && !quotas_allow_bytes(shard->config.total, owner, needed)) return REVOKED_TOO_LARGE;
    *pending_bytes += bytes_for(ref.name);
    bool known = quotas_allow_unknown(quotas, owner) || shard_find(shard, ref, now_ms) || shard_is_evicted(shard, ref, now_ms, &expiry);
    return known ? REVOCABLE : REVOKED_TOO_MANY_UNKNOWN;
}

static int64_t backdated_ms(int64_t now_ms) { return now_ms > IMPORT_BACKDATE_MS ? now_ms - IMPORT_BACKDATE_MS : 1; }

/* A revocation keeps its first owner, whose quota has admitted it. Only an import loses it, since it may lift its own. */
static uint64_t new_stamp(const struct revocation *before, unsigned owner, int64_t now_ms) {
    int64_t made_ms = owner == OWNER_IMPORT ? backdated_ms(now_ms) : now_ms;
    if (before && before->lift && before->lift->cancels_ms >= made_ms) made_ms = before->lift->cancels_ms + 1;
    unsigned first = before && before->stamp ? owner_of_clock(before->stamp) : owner;
    bool takes_over = first == OWNER_IMPORT && owner != first;
    if (takes_over && made_ms <= clock_ms(before->stamp)) made_ms = clock_ms(before->stamp) + 1;
    uint64_t stamp = (uint64_t)made_ms << 16 | (takes_over ? owner : first);
    return before && before->stamp > stamp ? before->stamp : stamp;
}

/* A revocation that is no longer than the present one is written, too: another node may have lifted that one. */
bool shard_revoke_as(struct shard *shard, struct key_ref ref, int64_t until_ms, unsigned owner, enum removal_reason reason, int64_t now_ms) {
    shard_assert_held(shard);
    struct buf name = {0};
    const struct revocation *before = revoked_find(shard, ref.hash);
    int64_t ahead_ms = (int64_t)(shard->clock >> 16) - now_ms;
    bool existed = shard_remove(shard, ref, reason, now_ms);
    if (!existed && !before && reason == REMOVAL_REVOKED) removal_note_absent(shard, ref.hash, reason, now_ms);
    if (ahead_ms > 0) until_ms += ahead_ms; /* clocks of writes may be ahead of the time, and decide what is void */
    bool is_longer = !before || until_ms > before->until_ms;
    struct said said = {.until_ms = is_longer ? until_ms : before->until_ms, .stamp = new_stamp(before, owner, now_ms)};
    if (!is_longer && said.stamp == before->stamp) return existed;
    struct key_ref own = name_revocation(shard, ref.name, &name);
    shard_repeat_lift(shard, ref.hash, now_ms);
    (is_longer ? write_stamped : write_beside)(shard, own, said, now_ms);
    struct revocation *one = find_or_add(shard, own.name);
    if (!one->stamp) one->of_unknown = !existed;
    raise(shard, one, said);
    buf_fini(&name);
    return existed;
}

void shard_join_revocation(struct shard *shard, struct bytes key, int64_t until_ms, uint64_t stamp, int64_t now_ms) {
    struct buf name = {0};
    const struct revocation *one = revoked_find(shard, shard_ref(shard, key).hash);
    if (until_ms <= now_ms || (one && until_ms <= one->until_ms) || is_cancelled(one, stamp)) return;
    struct key_ref own = name_revocation(shard, key, &name);
    stamp = filling_avoid(clock_of(stamp));
    write_stamped(shard, own, (struct said){.until_ms = until_ms, .stamp = one && one->stamp > stamp ? one->stamp : stamp}, now_ms);
    revoked_arrives(shard, own.name, own.hash);
    buf_fini(&name);
}

/* ---------------------------------------------------------------------- lifts */

static bool write_lift(struct shard *shard, struct key_ref ref, int64_t made_ms, int64_t now_ms) {
    shard_assert_held(shard);
    struct buf own = {0}, name = {0};
    const struct revocation *one = revoked_find(shard, ref.hash);
    if (!one || !one->stamp || one->until_ms <= now_ms) return false;
    struct key_ref lift = name_revocation(shard, name_revocation(shard, ref.name, &own).name, &name);
    int64_t cancels_ms = clock_ms(one->stamp) > made_ms ? clock_ms(one->stamp) : made_ms;
    write_beside(shard, lift, (struct said){.until_ms = now_ms, .stamp = (uint64_t)cancels_ms << 16}, now_ms);
    remove_cancelled(shard, follow(shard, shard_key_by_ref(shard, lift)), now_ms);
    buf_fini(&own);
    buf_fini(&name);
    return true;
}

bool shard_unrevoke(struct shard *shard, struct key_ref ref, int64_t now_ms) { return write_lift(shard, ref, now_ms, now_ms); }

void shard_unrevoke_imported(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    const struct revocation *one = revoked_find(shard, ref.hash);
    if (one && owner_of_clock(one->stamp) == OWNER_IMPORT) write_lift(shard, ref, backdated_ms(now_ms), now_ms);
}

void shard_repeat_lift(struct shard *shard, uint64_t key_hash, int64_t now_ms) {
    const struct revocation *one = revoked_find(shard, key_hash);
    const struct key *key = one && one->lift ? shard_key_by_hash(shard, one->lift->own_hash) : NULL;
    if (!key) return;
    struct said said = said_by(shard, key, NULL);
    struct buf name = {0};
    if (said.any && !said.any_own) write_beside(shard, name_revocation(shard, database_shown(key_name(key)), &name), said, now_ms);
    buf_fini(&name);
}

void shard_end_removed_revocations(struct shard *shard, int64_t now_ms) {
    struct revocation *one;
    for (size_t at = 0; (one = table_next(&cache_of(shard)->revoked.table, &at));) {
        if (one->until_ms <= now_ms || !one->stamp || shard_key_by_hash(shard, one->own_hash)) continue;
        if (!one->lift) *(one->lift = mem_take(&shard->aside, sizeof *one->lift)) = (struct lift){0}; /* it cancels no copy */
        one->until_ms = clock_ms(one->stamp);
        set_stamp(shard, one, 0);
    }
}

/* ------------------------------------------------------------------- its end */

/* Round 1 ends when all members have applied the revocation, and this node all that they wrote before. So no member makes a void write any more,
 * and each has removed its own. Round 2 ends when all have applied that. One more is needed because the first may have begun before. */
bool revoked_stays(struct shard *shard, const struct key *key) {
    struct bytes name = key_name(key);
    if (database_of(name) != DATABASE_REVOKED) return false;
    struct revocation *one = follow(shard, key);
    uint32_t *goes_at = is_lift(name) ? &one->lift->goes_at : &one->goes_at;
    if (!*goes_at) {
        *goes_at = cache_of(shard)->revoked.round + ROUNDS;
        cache_of(shard)->revoked.waiting++;
        shard->told_quick -= one->bytes; /* as in forget_later */
    }
    if (is_lift(name) && said_by(shard, shard_key_by_hash(shard, one->own_hash), one).any_cancelled) return true;
    return *goes_at > cache_of(shard)->revoked.round;
}

void revoked_stable(struct shard *shard, const struct vclock *stable) {
    struct revoked *r = &cache_of(shard)->revoked;
    if (!r->waiting || !vclock_covers(stable, &r->round_at)) return;
    r->round++;
    vclock_replace(&r->round_at, &shard->context.applied);
}

uint64_t revoked_keys(const struct shard *shard) {
    const struct base *base = shard->bases ? base_find(shard, DATABASE_REVOKED) : NULL;
    return base ? base->keys.count : 0;
}

uint64_t revoked_ended_bytes(const struct shard *shard) {
    const struct revoked *r = &cache_of(shard)->revoked;
    return r->waiting ? r->bytes / r->table.count * r->waiting : 0;
}

void revoked_tidy(struct shard *shard, int64_t now_ms) {
    struct revoked *r = &cache_of(shard)->revoked;
    struct revocation *one, **over;
    size_t at = 0, count = 0;
    if (r->table.count <= revoked_keys(shard) || now_ms < r->look_ms) return;
    r->look_ms = now_ms + TIDY_MS;
    over = mem_alloc(r->table.count * sizeof *over);
    while ((one = table_next(&r->table, &at)))
        if (one->until_ms <= now_ms && !shard_key_by_hash(shard, one->own_hash) && !(one->lift && shard_key_by_hash(shard, one->lift->own_hash)))
            over[count++] = one;
    while (count) forget(shard, over[--count]);
    mem_free(over);
}

/* -------------------------------------------------------------------- listing */

struct listing {
    const struct shard *shard;
    revoked_visit *visit;
    void *arg;
};

static void list_one(void *revocation, void *listing) {
    const struct revocation *one = revocation;
    const struct listing *l = listing;
    const struct key *key = one->stamp ? shard_key_by_hash(l->shard, one->own_hash) : NULL;
    struct view view;
    const struct element *e = key ? key_expiry_element(key, &view) : NULL;
    struct dot dot = e && e->sibling_count == 1 ? e->siblings->dot : (struct dot){0};
    if (key) l->visit(l->arg, &(struct revoked_key){database_shown(key_name(key)), one->until_ms, owner_of_clock(one->stamp), dot});
}

uint32_t shard_scan_revocations(const struct shard *shard, uint32_t cursor, size_t want, revoked_visit *visit, void *arg) {
    return table_scan(&cache_of(shard)->revoked.table, cursor, want, list_one, &(struct listing){shard, visit, arg});
}

/* ------------------------------------------------------------------ FLUSHALL */

void revoked_copy(const struct shard *shard, struct buf *out) {
    const struct base *base = shard->bases ? base_find(shard, DATABASE_REVOKED) : NULL;
    const struct key *key;
    for (size_t at = 0; base && (key = table_next(&base->keys, &at));) {
        struct bytes name = key_name(key);
        struct said said = said_by(shard, key, revoked_find(shard, shard_ref(shard, database_shown(name)).hash));
        if (!said.any) continue;
        buf_put(out, &said, sizeof said);
        buf_put(out, &name.len, sizeof name.len);
        buf_put_bytes(out, name);
    }
}

void revoked_write(struct shard *shard, struct buf *copy, int64_t now_ms) {
    for (size_t at = 0; at < copy->len;) {
        struct said said;
        size_t len;
        memcpy(&said, copy->data + at, sizeof said);
        memcpy(&len, copy->data + at + sizeof said, sizeof len);
        at += sizeof said + sizeof len;
        write_stamped(shard, shard_ref(shard, bytes_of(copy->data + at, len)), said, now_ms);
        at += len;
    }
    buf_fini(copy);
}

void revoked_fini(struct shard *shard) {
    struct revoked *r = &cache_of(shard)->revoked;
    struct revocation *one;
    for (size_t at = 0; (one = table_next(&r->table, &at));) release(shard, one);
    table_fini(&r->table, &shard->aside);
    mem_free(r->arrived);
    vclock_fini(&r->round_at);
    *r = (struct revoked){0};
}
