/* Runs commands: finds their keys, and locks the shards of these keys. */
#include <assert.h>
#include <sched.h>
#include <stdlib.h>

#include "net/clients/events.h"
#include "net/clients/session.h"
#include "net/clients/tracking.h"
#include "net/commands/engine/final.h"
#include "net/commands/engine/traits.h"

/* ------------------------------------------------------------------ locking */

static int by_index(const void *a, const void *b) {
    uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;
    return (x > y) - (x < y);
}

static bool is_first(const struct call *call, struct bytes key) {
    return key.data && key.data == call->first_ref.name.data && key.len == call->first_ref.name.len;
}
static bool is_first_elsewhere(const struct call *call, struct bytes key) {
    return call->database && key.data && key.data == call->first_key && key.len + DATABASE_HEAD_BYTES == call->first_ref.name.len;
}

/* Returns the shard of a call with one key. If it was computed before, for the prefetch, that is used. */
static uint32_t shard_of_one(struct call *call) {
    struct bytes key = call->argv[call->command->first_key];
    if (is_first_elsewhere(call, key)) return call->first_shard;
    if (!is_first(call, key))
        call->first_shard = call_shard_of(call, key, &call->first_ref);
    if (call->database) call->first_key = key.data;
    return call->first_shard;
}

static bool has_one_key(const struct call *call) {
    const struct command *c = call->command;
    return c->first_key && c->first_key == c->last_key && (size_t)c->first_key < call->argc && !(c->flags & (COMMAND_STORES | COMMAND_PATTERNS | COMMAND_DATABASES));
}

/* A pattern of keys has a *. If it also has a tag in front of that, as {u1}:age_*, all its keys are in one shard. */
static bool is_pattern(struct bytes text) { return text.len && memchr(text.data, '*', text.len); }
static bool has_one_shard(struct bytes pattern) {
    struct bytes tag = hash_tag(pattern);
    return tag.len < pattern.len && tag.data + tag.len < (const uint8_t *)memchr(pattern.data, '*', pattern.len);
}

/* True if the command names another database. Until the shards are locked, SWAPDB may change which keys that means. */
static bool names_database(const struct call *call) {
    unsigned number;
    for (size_t i = (size_t)call->command->last_key + 1; call->command->flags & COMMAND_DATABASES && i < call->argc; i++)
        if (call_is_database(call, call->argv[i], &number)) return true;
    return false;
}

/* True if a command of the group may use keys of any shard. */
static bool uses_any_shard(const struct call *calls, size_t count) {
    for (const struct call *call = calls; call < calls + count; call++) {
        if (names_database(call)) return true;
        for (size_t i = 2; call->command->flags & COMMAND_PATTERNS && i < call->argc; i++)
            if (is_pattern(call->argv[i]) && !has_one_shard(call->argv[i])) return true;
    }
    return false;
}

static void add_shard(const struct call *call, struct bytes key, struct command_locks *locks) {
    struct key_ref ref;
    locks->index[locks->count++] = call_shard_of(call, key, &ref);
}

static void add_shards(struct call *call, struct command_locks *locks) {
    if (call->command->flags & COMMAND_ALONE) return;
    if (has_one_key(call)) {
        locks->index[locks->count++] = shard_of_one(call);
        return;
    }
    if (!call->command->first_key) return;
    size_t *at = mem_alloc((call->argc + 1) * sizeof *at), keys = command_keys(call->command, call->argv, call->argc, at);
    for (size_t i = 0; i < keys; i++) add_shard(call, call->argv[at[i]], locks);
    for (size_t i = 2; call->command->flags & COMMAND_PATTERNS && i < call->argc; i++)
        if (is_pattern(call->argv[i])) add_shard(call, call->argv[i], locks);
    mem_free(at);
}

static void reserve(struct command_locks *locks, size_t count) {
    if (count > sizeof locks->few / sizeof *locks->few) locks->index = mem_alloc(count * sizeof *locks->index);
}

/* Locks are taken in the order of the shards, so that two commands never wait for each other. */
static void choose_shards(struct call *calls, size_t count, struct command_locks *locks) {
    size_t most = 0, chosen = 0;
    for (size_t i = 0; i < count; i++) most += calls[i].command->first_key ? calls[i].argc : 0;
    reserve(locks, most);
    for (size_t i = 0; i < count; i++) add_shards(&calls[i], locks);
    qsort(locks->index, locks->count, sizeof *locks->index, by_index);
    for (size_t i = 0; i < locks->count; i++)
        if (i == 0 || locks->index[i] != locks->index[i - 1]) locks->index[chosen++] = locks->index[i];
    locks->count = chosen;
}

/* A command on the whole key space needs all shards. */
static void choose_every_shard(struct call *calls, size_t count, struct command_locks *locks) {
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
static void hold_clock(const struct call *call, const struct command_locks *locks) {
    uint64_t clock = 0;
    for (size_t i = 0; i < locks->count; i++) {
        uint64_t tick = shard_tick(call->node->shards[locks->index[i]], call->now_ms);
        if (tick > clock) clock = tick;
    }
    for (size_t i = 0; i < locks->count; i++) shard_write_at(call->node->shards[locks->index[i]], clock);
}

/* Chooses the shards that the calls need. Inline, so that the compiler leaves out the code for groups where a call is locked alone, as most are.
 * In a group, a script may use any key. */
static inline void choose(struct call *calls, size_t count, bool group, unsigned flags, struct command_locks *locks) {
    locks->index = locks->few;
    locks->count = 0;
    if (!group && has_one_key(calls)) {
        locks->few[locks->count++] = shard_of_one(calls);
    } else if ((group && flags & (COMMAND_EVERY_SHARD | COMMAND_SCRIPT)) || (flags & (COMMAND_PATTERNS | COMMAND_DATABASES) && uses_any_shard(calls, count))) {
        choose_every_shard(calls, count, locks);
    } else if (group || calls->command->first_key) {
        choose_shards(calls, count, locks);
    }
}

/* Returns false if a slow script has one of the shards. Then none is locked. */
static inline bool lock(struct call *calls, size_t count, bool group, struct command_locks *locks) {
    unsigned flags = flags_of(calls, count);
    choose(calls, count, group, flags, locks);
    bool locked = locks->count == 1 ? node_enter(calls->node, locks->index[0]) : node_enter_several(calls->node, locks->index, locks->count);
    if (!locked) {
        command_chosen(locks);
        return false;
    }
    locks->lock_count = lock_count_of(calls->node, locks);
    if (flags & COMMAND_WRITE) hold_clock(calls, locks);
    return true;
}

bool command_lock(struct call *calls, size_t count, struct command_locks *locks) { return lock(calls, count, true, locks); }

void command_choose(struct call *call, bool in_script, struct command_locks *locks) {
    choose(call, 1, in_script && !has_one_key(call), call->command->flags, locks);
}
void command_chosen(struct command_locks *locks) {
    if (locks->index != locks->few) mem_free(locks->index);
}

static void unlock(const struct call *call, uint32_t shard) {
    if (node_unlock(call->node, shard) && call->session) session_wrote(call->session, shard);
}

static inline void unlock_all(const struct call *calls, struct command_locks *locks) {
    assert(locks->lock_count == lock_count_of(calls->node, locks)); /* no other thread has locked these shards meanwhile */
    for (size_t i = locks->count; i > 0; i--) unlock(calls, locks->index[i - 1]);
    command_chosen(locks);
}

void command_unlock(const struct call *calls, struct command_locks *locks) { unlock_all(calls, locks); }

bool call_shard(struct call *call, uint32_t index, call_visit visit, void *arg) {
    if (!call->holds_every_shard) node_lock(call->node, index);
    bool more = visit(call, index, arg);
    if (!call->holds_every_shard) unlock(call, index);
    return more;
}

void call_each_shard(struct call *call, uint32_t first, call_visit visit, void *arg) {
    bool more = true;
    for (uint32_t i = first; more && i < call->node->shard_count; i++) more = call_shard(call, i, visit, arg);
}

/* ------------------------------------------------------------------ running */

static void note_reads(struct call *call) {
    if (!(call->command->flags & COMMAND_READ) || !call->command->first_key || call->command->flags & COMMAND_SCRIPT) return;
    size_t *at = mem_alloc((call->argc + 1) * sizeof *at), keys = command_keys(call->command, call->argv, call->argc, at);
    for (size_t i = 0; i < keys; i++) {
        struct key_ref ref;
        uint32_t shard = call_shard_of(call, call->argv[at[i]], &ref);
        tracking_read(call->session, shard, ref);
    }
    mem_free(at);
}

static inline void handle(struct call *call) {
    if (command_may_miss(call->node) && command_misses(call)) return;
    if (command_may_be_refused(call->node) && command_is_refused(call)) return;
    if (purges_heard(&call->node->purges)) command_remove_purged(call);
    if (final_concerns(call)) final_handle(call);
    else call->command->handler(call);
    if (events_collected && call->session) command_notify(call);
    if (call->session && call->session->tracking) note_reads(call);
}

void command_handle(struct call *call) { handle(call); }

/* Commands that use all keys lock one shard after the other, and would have to wait in the middle. */
static bool needs_slow_shard(const struct call *call) {
    return call->command->flags & COMMAND_EVERY_SHARD && !(call->command->flags & COMMAND_ALWAYS) && node_has_slow(call->node);
}

/* For nodes with ask-peers. */
static __attribute__((noinline)) void handle_or_ask(struct call *call) {
    if ((command_may_miss(call->node) && command_awaits(call)) || command_asks(call)) return;
    handle(call);
    if (call->shown) shard_free(call->shown);
    call->shown = NULL;
}

void command_call(struct call *call) {
    struct command_locks locks;
    if (call->command->flags & COMMAND_SCRIPT) {
        if (!command_may_miss(call->node) || !script_awaits(call)) call->command->handler(call);
        return;
    }
    if (call->session && (needs_slow_shard(call) || !lock(call, 1, false, &locks))) {
        command_set_aside(call);
        return;
    }
    while (!call->session && !lock(call, 1, false, &locks)) sched_yield(); /* without a client, nobody could come back later */
    if (command_may_ask(call->node)) handle_or_ask(call);
    else if (!command_may_miss(call->node) || !command_awaits(call)) handle(call);
    unlock_all(call, &locks);
}

/* Replies as a client that has not said HELLO 3 would get them. */
void command_run(struct node *node, const struct bytes *argv, size_t argc, struct buf *out) {
    const struct command *c = command_find(argv, argc);
    struct now now = node_now(node);
    struct names names = {0};
    struct call call = {.node = node, .command = c, .argv = argv, .argc = argc, .out = out, .now_ms = now.wall_ms, .mono_us = now.mono_us, .names = &names};
    size_t before = out->len;
    resp_speak(false);
    if (command_check(&call)) command_call(&call);
    names_forget(&names, NULL);
    assert(out->len > before);
}

int64_t call_later_ms(const struct call *call) { return gossip_later_ms(call->node->gossip, call->mono_us); }

/* --------------------------------------------------------------------- keys */

struct names *call_names(const struct call *call) { return call->session ? &call->session->names : call->names; }

struct bytes call_new_name(const struct call *call, struct bytes key) {
    return call->has_stored_names ? key : names_add(call_names(call), call->database, key);
}

struct place call_locate(const struct call *call, struct bytes key) {
    struct place place = {.ref = call->first_ref};
    uint32_t index = call->first_shard;
    if (!is_first(call, key) && !is_first_elsewhere(call, key)) index = call_shard_of(call, key, &place.ref);
    place.shard = call->shown ? call->shown : call->node->shards[index];
    return place;
}

void call_looked(const struct call *call, struct bytes key, bool found) {
    count_up(&call->session->counts->looked[found], 1);
    if (!found) command_missed(call, key);
}

/* Of several keys, a command such as SUNIONSTORE only reads some. In a script, arguments that are equal are the same string. */
static bool reads(const struct call *call, struct bytes key) {
    const struct command *c = call->command;
    bool named = false;
    if (c->flags & COMMAND_READ || (c->first_key == c->last_key && !(c->flags & COMMAND_STORES))) return true;
    for (size_t at = 1; at < call->argc; at++) {
        if (call->argv[at].data != key.data || call->argv[at].len != key.len) continue;
        if (traits_reads_key(c, call->argv, call->argc, at)) return true;
        named = true;
    }
    return !named;
}

/* Quick reads look up one key in each call, and count only those that they miss. */
void command_lookups(struct host *h, uint64_t *hits, uint64_t *misses) {
    struct command_totals *totals = mem_alloc(sizeof *totals);
    counted_lookups(&h->counts, hits, misses);
    for (size_t i = 0; i < command_count_all(); i++) {
        unsigned flags = command_at(i)->flags;
        if (!(flags & COMMAND_READ) || flags & COMMAND_LOOKS || !command_totals(h, i, totals)) continue;
        *misses += totals->missed;
        *hits += totals->calls - totals->missed;
    }
    mem_free(totals);
}

/* For keyspace_hits, keyspace_misses and keymiss. For commands without COMMAND_LOOKS this is only called for keys that do not exist. */
static __attribute__((noinline)) void note_lookup(const struct call *call, struct bytes key, bool found) {
    unsigned flags = call->command->flags;
    if (!call->session) return;
    if (flags & COMMAND_LOOKS) {
        if (reads(call, key)) call_looked(call, key, found);
    } else if (flags & COMMAND_READ) {
        count_up(&call->session->counts->of[command_number(call->command)].missed, 1);
        command_missed(call, key);
    }
}

struct place call_place(const struct call *call, struct bytes key) {
    struct place place = call_locate(call, key);
    place.key = shard_find(place.shard, place.ref, call->now_ms);
    if (place.key) place.type = key_type(place.shard, place.key);
    if (!place.key || call->command->flags & COMMAND_LOOKS) note_lookup(call, key, place.key);
    return place;
}

bool place_exists(const struct call *call, const struct place *place, int64_t *expiry) {
    int64_t at;
    if (!expiry) expiry = &at;
    if (!place->key) return shard_is_evicted(place->shard, place->ref, call->now_ms, expiry) && !shard_may_be_purged(place->shard, place->ref.hash);
    *expiry = key_expiry(place->key);
    return true;
}

struct place call_place_in(const struct call *call, unsigned database, struct bytes key) {
    struct call other = *call;
    other.database = (uint8_t)database;
    other.first_ref = (struct key_ref){0};
    other.first_key = NULL;
    struct place place = call_locate(&other, key);
    if (database != call->database) shard_remove_purged(place.shard, place.ref, call->now_ms);
    call_place_again(&other, &place);
    return place;
}

void call_place_again(const struct call *call, struct place *place) {
    place->key = shard_find(place->shard, place->ref, call->now_ms);
    place->type = place->key ? key_type(place->shard, place->key) : KEY_NONE;
}

bool call_expects(struct call *call, const struct place *place, enum key_type type) {
    if (!place->key || place->type == type) return true;
    resp_error(call->out, "WRONGTYPE Operation against a key holding the wrong kind of value");
    return false;
}
