/* Finds the keys of commands in their shards, and locks these shards. */
#include <assert.h>

#include "core/hot.h"
#include "core/minmax.h"
#include "lattice/access/prefetch.h"
#include "lattice/replication/ties.h"
#include "net/clients/session.h"
#include "net/engine/ask.h"
#include "net/engine/command.h"
#include "net/engine/invalidating.h"
#include "net/engine/on_leaf.h"
#include "net/engine/report.h"
#include "net/engine/steps.h"
#include "persist/disk/keeper.h"

_Thread_local struct copied_key copied_key;
_Thread_local struct copied_exec copied_exec;

/* ------------------------------------------------------------------ locking */

static bool is_first(const struct call *call, struct bytes key) {
    return key.data && key.data == call->first_ref.name.data && key.len == call->first_ref.name.len;
}
static bool is_first_elsewhere(const struct call *call, struct bytes key) {
    return unlikely(call->database) && key.data && key.data == call->first_key && key.len + DATABASE_HEAD_BYTES == call->first_ref.name.len;
}

/* Returns the shard of a call with one key. If it was computed before, for the prefetch, that is used. */
static INLINED uint32_t shard_of_one(struct call *call) {
    struct bytes key = call->argv[command_specs(call->command)->only];
    if (unlikely(is_first_elsewhere(call, key))) return call->first_shard;
    if (unlikely(!is_first(call, key)))
        call->first_shard = call_shard_of(call, key, &call->first_ref);
    if (unlikely(call->database)) call->first_key = key.data;
    return call->first_shard;
}

uint32_t command_shard_of_one(struct call *call) { return shard_of_one(call); }

static bool has_one_key(const struct call *call) {
    size_t only = command_specs(call->command)->only;
    return only && only < call->argc;
}

/* A pattern of keys has a *. If it also has a tag in front of that, as {u1}:age_*, all its keys are in one shard. */
static bool has_one_shard(struct bytes pattern) {
    struct bytes tag = hash_tag(pattern);
    return tag.len < pattern.len && tag.data + tag.len < (const uint8_t *)memchr(pattern.data, '*', pattern.len);
}

struct shard_set {
    uint64_t bits[TIED_SHARDS_MAX / 64];
    size_t count;
};

static void set_add(struct shard_set *set, uint32_t shard) {
    set->count += !(set->bits[shard / 64] >> shard % 64 & 1);
    set->bits[shard / 64] |= UINT64_C(1) << shard % 64;
}

/* False: the key may be in any shard. Until the shards are locked, SWAPDB may change which keys another database has. */
static bool add_shard(const struct call *call, struct key_use *use, struct shard_set *set) {
    struct key_ref ref;
    if (use->flags & USE_ELSEWHERE || (use->flags & USE_PATTERN && !has_one_shard(call->argv[use->at]))) return false;
    use->shard = (uint16_t)use_shard(call, use, &ref);
    use->ref = ref;
    set_add(set, use->shard);
    return true;
}

static bool add_shards(struct call *call, struct shard_set *set) {
    if (call->command->flags & COMMAND_ALONE || !command_specs(call->command)->any) return true;
    if (has_one_key(call)) {
        set_add(set, shard_of_one(call));
        return true;
    }
    struct description own;
    own.made = false;
    if (!call->description) description_make(call, &own);
    const struct description *d = own.made ? &own : call_description(call);
    bool known = true;
    for (size_t i = 0; i < d->count && known; i++) known = add_shard(call, &d->at[i], set);
    description_fini(&own);
    return known;
}

static void reserve(struct command_locks *locks, size_t count) {
    if (count > sizeof locks->few / sizeof *locks->few) locks->index = mem_alloc(count * sizeof *locks->index);
}

/* False: any shard may be needed. */
static bool choose_shards(struct call *calls, size_t count, struct command_locks *locks) {
    struct shard_set set;
    uint32_t words = (calls->node->shard_count + 63) / 64;
    memset(set.bits, 0, words * sizeof *set.bits);
    set.count = 0;
    for (size_t i = 0; i < count; i++)
        if (!add_shards(&calls[i], &set)) return false;
    reserve(locks, set.count);
    for (uint32_t word = 0; word < words; word++)
        for (uint64_t rest = set.bits[word]; rest; rest &= rest - 1) locks->index[locks->count++] = word * 64 + (uint32_t)__builtin_ctzll(rest);
    return true;
}

#define FETCHED_TOGETHER 32U

/* Prefetches the keys of a call whose shards are locked, so that their cache misses overlap. */
static OUTLINED void prefetch(const struct call *call) {
    const struct description *d = call->description;
    struct shard *const *shards = call->node->shards;
    bool writes = call->command->flags & COMMAND_WRITE;
    if (!d || !d->made || !d->keys || call->holds_every_shard || !prefetch_pays(shards[d->at->shard], call->node->shard_count)) return;
    for (const struct key_use *from = d->at, *end; from < d->at + d->keys; from = end) {
        const void *keys[FETCHED_TOGETHER];
        size_t found = 0;
        end = from + min_u64(FETCHED_TOGETHER, (size_t)(d->at + d->keys - from));
        for (const struct key_use *use = from; use < end; use++) shard_expect_held(shards[use->shard], use->ref.hash, writes);
        for (const struct key_use *use = from; use < end; use++) found += !!(keys[found] = shard_guess(shards[use->shard], use->ref, writes));
        prefetch_keys(shards[from->shard], keys, found);
    }
}

/* A command on the whole key space needs all shards. */
static OUTLINED void choose_every_shard(struct call *calls, size_t count, struct command_locks *locks) {
    reserve(locks, calls->node->shard_count);
    while (locks->count < calls->node->shard_count) {
        locks->index[locks->count] = (uint32_t)locks->count;
        locks->count++;
    }
    for (size_t i = 0; i < count; i++) calls[i].holds_every_shard = !(calls[i].command->flags & COMMAND_ALONE);
}

static unsigned flags_of(const struct call *calls, size_t count) {
    unsigned flags = calls->command->flags;
    for (size_t i = 1; i < count; i++) flags |= calls[i].command->flags;
    return flags;
}

static uint64_t lock_count_of(const struct node *node, const struct command_locks *locks) {
    uint64_t sum = 0;
    for (size_t i = 0; i < locks->count; i++) sum += shard_lock_count(node->shards[locks->index[i]]);
    return sum;
}

/* All writes of a command get the same clock, though every shard has its own. So if two concurrent commands write the same keys, one of
 * them wins all keys. */
static INLINED void hold_clock(const struct call *call, const struct command_locks *locks, bool group) {
    uint64_t clock = 0;
    for (size_t i = 0; i < locks->count; i++) {
        uint64_t tick = shard_tick(call->node->shards[locks->index[i]], call->now_ms);
        if (tick > clock) clock = tick;
    }
    if (group) clock = clock_aligned(clock);
    for (size_t i = 0; i < locks->count; i++) shard_write_at(call->node->shards[locks->index[i]], clock);
}

/* Chooses the shards that the calls need. Inline, so that the compiler leaves out the code for groups where a call is locked alone, as most are.
 * In a group, a script may use any key. */
static INLINED void choose(struct call *calls, size_t count, bool group, unsigned flags, struct command_locks *locks) {
    locks->index = locks->few;
    locks->count = 0;
    if (!group && likely(has_one_key(calls))) {
        locks->few[locks->count++] = shard_of_one(calls);
    } else if (group || command_specs(calls->command)->any) {
        if ((group && flags & (COMMAND_EVERY_SHARD | COMMAND_SCRIPT)) || !choose_shards(calls, count, locks)) choose_every_shard(calls, count, locks);
    }
}

/* Returns false if a slow script has one of the shards. Then none is locked. */
static INLINED bool lock(struct call *calls, size_t count, bool group, struct command_locks *locks) {
    unsigned flags = flags_of(calls, count);
    choose(calls, count, group, flags, locks);
    bool locked = likely(locks->count == 1) ? node_enter_merging(calls->node, locks->index[0]) : node_enter_several(calls->node, locks->index, locks->count);
    if (unlikely(!locked)) {
        command_chosen(locks);
        return false;
    }
    if (!group && unlikely(locks->count > 1)) prefetch(calls);
    locks->lock_count = lock_count_of(calls->node, locks);
    if (flags & COMMAND_WRITE || (group && flags & COMMAND_SCRIPT)) hold_clock(calls, locks, group);
    if (group && flags & COMMAND_SCRIPT && calls->node->keeper) keeper_script_writes(calls->node->keeper, locks->index, locks->count);
    if (flags & COMMAND_WRITE && unlikely(calls->node->logs)) session_awaits_commit(calls->session);
    return true;
}

bool command_lock(struct call *calls, size_t count, struct command_locks *locks) { return lock(calls, count, true, locks); }
INLINED bool command_lock_one(struct call *call, struct command_locks *locks) { return lock(call, 1, false, locks); }

void command_choose(struct call *call, bool in_script, struct command_locks *locks) {
    choose(call, 1, in_script && !has_one_key(call), call->command->flags, locks);
}
void command_chosen(struct command_locks *locks) {
    if (unlikely(locks->index != locks->few)) mem_free(locks->index);
}

static void unlock(const struct call *call, uint32_t shard) { session_unlock(call->session, call->node, shard); }

void command_unlock(const struct call *calls, struct command_locks *locks) {
    assert(locks->lock_count == lock_count_of(calls->node, locks)); /* no other thread has locked these shards meanwhile */
    if (unlikely(locks->count > 1)) node_tie(calls->node, locks->index, locks->count);
    for (size_t i = locks->count; i > 0; i--) unlock(calls, locks->index[i - 1]);
    command_chosen(locks);
}

bool call_shard(struct call *call, uint32_t index, call_visit visit, void *arg) {
    if (!call->holds_every_shard) session_lock(call->session, call->node, index);
    bool more = visit(call, index, arg);
    if (!call->holds_every_shard) unlock(call, index);
    return more;
}

void call_each_shard(struct call *call, uint32_t first, call_visit visit, void *arg) {
    bool more = true;
    for (uint32_t i = first; more && i < call->node->shard_count; i++) more = call_shard(call, i, visit, arg);
}

int64_t call_later_ms(const struct call *call) { return gossip_later_ms(call->node->gossip, call->mono_us); }

/* --------------------------------------------------------------------- keys */

struct names *call_names(const struct call *call) { return call->session ? &call->session->names : call->names; }

struct bytes call_new_name(const struct call *call, struct bytes key) {
    return call->has_stored_names ? key : names_add(call_names(call), call->database, key);
}

static bool is_located_as(const struct call *call, const struct key_use *use, struct bytes key) {
    return key.data && use->ref.name.data == key.data && use->ref.name.len == key.len && !call->database;
}

/* Tries the key after the last one that was found, that one, and the first. */
static const struct key_use *located_use(const struct call *call, struct bytes key) {
    struct description *d = call->description;
    if (!d || !d->made) return NULL;
    const size_t tries[] = {d->last_found + 1, d->last_found, 0};
    for (size_t i = 0; i < sizeof tries / sizeof *tries; i++)
        if (tries[i] < d->keys && is_located_as(call, &d->at[tries[i]], key)) return &d->at[d->last_found = tries[i]];
    return NULL;
}

static OUTLINED struct shard *locate_anew(const struct call *call, struct bytes key, struct key_ref *ref) {
    const struct key_use *use = located_use(call, key);
    if (use) *ref = use->ref;
    uint32_t index = use ? use->shard : is_first(call, key) || is_first_elsewhere(call, key) ? call->first_shard : call_shard_of(call, key, ref);
    return call->shown ? ask_shown(call, index, ref->hash) : call->node->shards[index];
}

static INLINED struct shard *locate(const struct call *call, struct bytes key, struct key_ref *ref) {
    *ref = call->first_ref;
    if (unlikely(!is_first(call, key) || call->shown)) return locate_anew(call, key, ref);
    if (call->description) call->description->last_found = 0;
    return call->node->shards[call->first_shard];
}

struct place call_locate(const struct call *call, struct bytes key) {
    struct key_ref ref;
    struct shard *shard = locate(call, key, &ref);
    return (struct place){.shard = shard, .ref = ref};
}

void call_looked(const struct call *call, struct bytes key, bool found) {
    if (call->session->report) call->session->report->looked[found]++;
    else count_up(&call->session->counts->looked[found], 1);
    if (!found) command_missed(call, key);
}

/* Of several keys, a command such as SUNIONSTORE only reads some. In a script, arguments that are equal are the same string. */
static bool reads(const struct call *call, struct bytes key) {
    bool named = false;
    if (call->command->flags & COMMAND_READ || command_specs(call->command)->only) return true;
    const struct description *d = call_description(call);
    for (const struct key_use *use = d->at; use < d->at + d->keys; use++) {
        if (call->argv[use->at].data != key.data || call->argv[use->at].len != key.len) continue;
        if (use->flags & USE_ACCESS) return true;
        named = true;
    }
    return !named;
}

static bool is_quick_read(size_t number) { return (command_at(number)->flags & (COMMAND_READ | COMMAND_LOOKS)) == COMMAND_READ; }

void command_lookups(struct host *h, uint64_t *hits, uint64_t *misses) { counted_lookups(&h->counts, command_count_all(), is_quick_read, hits, misses); }

/* For keyspace_hits, keyspace_misses, keymiss and cache-keys. For commands without COMMAND_LOOKS this is only called for keys that do not exist. */
static __attribute__((noinline)) void note_lookup(const struct call *call, struct bytes key, bool found) {
    unsigned flags = call->command->flags;
    if (!call->session || (!found && ask_takes_miss(call))) return;
    if (!found && (!(flags & COMMAND_ADDS) || flags & COMMAND_LOOKS)) invalidating_missed(call, key);
    if (flags & COMMAND_LOOKS) {
        if (reads(call, key)) call_looked(call, key, found);
    } else if (flags & COMMAND_READ && call->in_script) { /* its call is not counted, so `missed` would be taken from other calls' hits */
        call_looked(call, key, false);
    } else if (flags & COMMAND_READ) {
        if (call->session->report) call->session->report->missed++;
        else count_up(&call->session->counts->of[command_number(call->command)].missed, 1);
        command_missed(call, key);
    }
}

struct place call_place(const struct call *call, struct bytes key) {
    struct key_ref ref;
    struct shard *shard = locate(call, key, &ref);
    struct key *found = unlikely(call->no_touch) ? shard_peek(shard, ref, call->now_ms) : shard_find(shard, ref, call->now_ms);
    enum key_type type = found ? key_type(shard, found) : KEY_NONE;
    if (!found || call->command->flags & COMMAND_LOOKS) note_lookup(call, key, found);
    return (struct place){shard, ref, found, type};
}

bool place_exists(const struct call *call, const struct place *place, int64_t *expiry) {
    int64_t at;
    if (!expiry) expiry = &at;
    if (!place->key)
        return shard_is_evicted(place->shard, place->ref, call->now_ms, expiry) && !shard_may_be_purged(place->shard, place->ref.hash) &&
               !evicted_is_absent(call, place);
    *expiry = key_expiry(place->key);
    return true;
}

static struct call call_in(const struct call *call, unsigned database) {
    return (struct call){.node = call->node, .session = call->session, .names = call->names, .database = (uint8_t)database};
}

struct place call_place_in(const struct call *call, unsigned database, struct bytes key) {
    struct call other = call_in(call, database);
    struct place place = call_locate(&other, key);
    call_place_again(call, &place);
    return place;
}

uint32_t use_shard(const struct call *call, const struct key_use *use, struct key_ref *ref) {
    struct bytes key = call->argv[use->at];
    if (use->flags & USE_ELSEWHERE) {
        struct call other = call_in(call, databases_stored(&call->node->databases, use->database));
        return call_shard_of(&other, key, ref);
    }
    if (is_located_as(call, use, key)) return *ref = use->ref, use->shard;
    *ref = call->first_ref;
    return is_first(call, key) || is_first_elsewhere(call, key) ? call->first_shard : call_shard_of(call, key, ref);
}

struct place use_locate(const struct call *call, const struct key_use *use) {
    struct place place = {0};
    uint32_t index = use_shard(call, use, &place.ref);
    place.shard = call->shown ? ask_shown(call, index, place.ref.hash) : call->node->shards[index];
    return place;
}

void call_place_again(const struct call *call, struct place *place) {
    place->key = shard_find(place->shard, place->ref, call->now_ms);
    place->type = place->key ? key_type(place->shard, place->key) : KEY_NONE;
}

bool call_expects(struct call *call, const struct place *place, enum key_type type) {
    if (!place->key || place->type == type) return true;
    return call_fail(call, "WRONGTYPE Operation against a key holding the wrong kind of value");
}
