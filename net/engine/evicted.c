/* Commands whose keys this node has evicted.
 *
 * The node fetches the values from its peers, and parks the client until they are here (clients/wait.h). The keys are pinned meanwhile.
 * Then the command runs as usual. It is run from the beginning, since it has not been run yet, so `wait.begun` stays false.
 *
 * If the values do not come within evicted-reads-ms, a plain read takes the key to be absent, as a miss of any cache. A **strict** command would
 * store or return something wrong then. So it waits for evicted-writes-ms, and is refused after that. Strict are writes, all commands of transactions and scripts,
 * reads that combine keys, and reads between WATCH and EXEC.
 *
 * The writes of an ordered command may come back to its client's node without their large values. So that client's reads wait as long as
 * strict commands do.
 *
 * A value on the SSD is waited for in the same way, and is never taken to be absent. Nor is any value on a node that evicts nothing, if it or a
 * member has an SSD and `noeviction`.
 *
 * A command that needs less than the value (keys.h) runs at once if a node without a limit has all values, or if the writer of a far value is heard.
 * Otherwise the key may be lost, and so absent, which only a fetch finds out. partial.h has the commands that need only some elements.
 *
 * A transaction or a script waits for all keys that it declares before it begins. A key that it names later is fetched **in place**: it may have
 * written already, so it keeps its shards locked, and says that it is slow. */
#include <time.h>

#include "gossip/members/bundles.h"
#include "gossip/fetch/holders.h"
#include "lattice/eviction/lacked.h"
#include "net/clients/events.h"
#include "net/clients/session.h"
#include "net/engine/holding.h"
#include "net/engine/invalidating.h"
#include "lattice/expiry/revival.h"
#include "net/engine/patience.h"
#include "net/engine/steps.h"
#include "net/options/options.h"
#include "net/node/tier/tier.h"
#include "net/routing/routing.h"

#define ROOM_LOOK_US 2000
#define BEGUN_LOOK_US 5000 /* a client that waits for items is not woken when a fetch ends */
#define IN_PLACE_US_LEAST 20
#define IN_PLACE_US_MOST 1000

enum lack { LACKS_NOTHING, LACKS_PROOF, LACKS_VALUE };

static bool may_be_lost(const struct node *node) {
    unsigned traits = gossip_company_traits(node->gossip);
    return traits & COMPANY_GONE || (!(traits & COMPANY_BACKED) && gossip_company(node->gossip) != COMPANY_CUT_OFF);
}

/* A write that only asks whether the key exists goes by the expiry that is here, unless there are several. */
static enum lack lack_of(const struct call *call, enum need need, struct shard *shard, struct key_ref ref) {
    int64_t expiry;
    if (!shard_has_ghosts(shard, ref.hash) || shard_lacked_purged(shard, ref.hash) == PURGED_SURELY) return LACKS_NOTHING;
    bool evicted = shard_is_evicted(shard, ref, call->now_ms, &expiry);
    if (evicted && (need == NEEDS_VALUE || shard_may_be_purged(shard, ref.hash))) return LACKS_VALUE;
    bool changes = need == NEEDS_VALUE && call->command->flags & COMMAND_WRITE;
    if (changes && shard_is_spilled(shard, ref.hash) && revival_needs_values(shard, ref.hash, call->now_ms)) return LACKS_VALUE;
    bool needs_expiry = need == NEEDS_VALUE || call->command->flags & COMMAND_READ || lacked_expiries_differ(shard, ref.hash);
    if (needs_expiry && (shard_expiry_is_unsure(shard, ref) || lacked_may_be_new(shard, ref.hash, call->now_ms))) return LACKS_VALUE;
    if (evicted && gossip_reaches_holders(call->node->gossip, shard, ref.hash)) return LACKS_NOTHING;
    return evicted && may_be_lost(call->node) && shard_lacks_key(shard, ref.hash) ? LACKS_PROOF : LACKS_NOTHING;
}

static bool is_strict(const struct call *call, unsigned use_flags) {
    const struct transaction *t = call->session ? call->session->transaction : NULL;
    if (!room_evicts(call->node) && (call->node->tier || gossip_has_met_spiller(call->node->gossip))) return true;
    if (invalidating_reads_tags(call)) return true;
    return call->command->flags & (COMMAND_WRITE | COMMAND_SCRIPT) || call->in_transaction || use_flags & USE_EXACT || transaction_has_watches(t);
}

/* Nothing is written because of what such a call sees. So it takes a value for absent that only a gone member has, and deletes no key. */
static bool only_reads(const struct call *call) {
    const struct transaction *t = call->session ? call->session->transaction : NULL;
    return call->in_transaction ? call->reads_only : call->command->flags & COMMAND_READ && !transaction_has_watches(t);
}

static bool takes_for_absent(const struct call *call, uint32_t index, uint64_t hash) {
    return only_reads(call) && room_is_out_of_reach(call->node, index, hash);
}

bool evicted_is_absent(const struct call *call, const struct place *place) {
    return call->in_transaction && takes_for_absent(call, node_shard_of(call->node, place->ref.name), place->ref.hash);
}

/* 0: the client does not wait. */
static int64_t patience_us(const struct call *call, bool strict) {
    if (!call->session) return 0;
    const struct host *h = call->session->host;
    if (!strict && !call->session->has_ordered) return patience_of_reads_us(h);
    return call->node->tier ? patience_with_ssd_us(h) : patience_of_writes_us(h);
}

static enum verdict refuse(struct call *call) {
    if (call->node->tier) {
        resp_error(call->out, "TRYAGAIN the value is not in memory, and has not come from the SSD or another node in time; nothing was written");
        return GATE_REFUSE;
    }
    resp_error(call->out, "TRYAGAIN the old value was evicted here, and no other node has sent it in time; nothing was written");
    return GATE_REFUSE;
}

/* -------------------------------------------------------------------- parking */

struct awaited_values {
    int64_t since_us; /* 0: nothing is missing */
    struct sorted pinned;
    struct mem_account account;
};

static void unpin_all(struct session *s, void *state) {
    struct awaited_values *v = state;
    struct sorted_at at = {0};
    for (const uint64_t *hash; (hash = sorted_next(&v->pinned, &at)); at.at++) room_unpin(&s->host->node->room, *hash);
    sorted_fini(&v->pinned, &v->account);
}

static const struct wait_reason VALUES = {.name = "evicted values", .state_bytes = sizeof(struct awaited_values), .is_for_nodes = true,
                                          .cancel = unpin_all};

static void pin(struct node *node, struct awaited_values *v, uint64_t hash) {
    v->pinned.width = sizeof hash;
    if (sorted_has(&v->pinned, hash)) return;
    sorted_add(&v->pinned, &hash, &v->account);
    room_pin(&node->room, hash);
}

/* The evicted keys of one command or transaction. */
struct missing {
    bool strict;             /* a strict call lacks a value */
    bool coming, coming_strict;
    bool misses;             /* a plain read lacks one */
    struct sorted replaced;  /* keys that an earlier call of the transaction replaces as a whole */
    struct mem_account account;
    struct awaited_values *pins; /* if not NULL, the keys are pinned and nothing else is done */
};

/* Another member may have prolonged the expired key, and evicted it too. Then only this write can bring it the values. */
static bool fetches_expired(const struct call *call, const struct key_use *use, uint32_t index, uint64_t hash) {
    struct node *node = call->node;
    if (use_need(use) != NEEDS_VALUE || !(call->command->flags & (COMMAND_WRITE | COMMAND_SCRIPT))) return false;
    if (!(gossip_company_traits(node->gossip) & COMPANY_BACKED)) return false;
    return revival_needs_values(node->shards[index], hash, call->now_ms) && patience_us(call, false) &&
           node_fetch_optional(node, index, hash, call->mono_us);
}

static void look_at_key(const struct call *call, const struct key_use *use, struct missing *m) {
    struct key_ref ref;
    uint32_t index = use_shard(call, use, &ref);
    if (use_need(use) == NEEDS_NOTHING) {
        if (call->locks && use->flags & (USE_OW | USE_RM)) sorted_add(&m->replaced, &ref.hash, &m->account);
        return;
    }
    if (m->pins) pin(call->node, m->pins, ref.hash);
    bool locks = call->command->flags & COMMAND_SCRIPT && !call->in_transaction;
    if (m->pins || sorted_has(&m->replaced, ref.hash) || (locks && !node_enter_merging(call->node, index))) return; /* the command will wait for the slow script first */
    struct shard *shard = call->node->shards[index];
    if (!call->session && call->node->tier) tier_read_now(call->node->tier, index, ref.hash); /* no client's thread runs it */
    enum lack lack = lack_of(call, use_need(use), shard, ref);
    if (lack != LACKS_NOTHING && partial_is_enough(call, use)) lack = LACKS_NOTHING;
    bool is_spilled = lack != LACKS_NOTHING && shard_is_spilled(shard, ref.hash), strict = is_spilled || (lack != LACKS_NOTHING && is_strict(call, use->flags));
    if (is_spilled && call->command->flags & COMMAND_READ && !shard_wants(shard, ref.hash)) tier_count_hit(call->node->tier);
    bool is_needed = strict && !only_reads(call);
    bool coming = lack != LACKS_NOTHING && patience_us(call, strict) && (is_needed ? node_fetch : room_fetch_to_read)(call->node, index, ref.hash, call->mono_us);
    if (strict && !coming && takes_for_absent(call, index, ref.hash)) strict = false;
    if (lack == LACKS_NOTHING) coming = fetches_expired(call, use, index, ref.hash);
    if (locks) node_unlock(call->node, index);
    m->strict = m->strict || (strict && lack == LACKS_VALUE);
    m->misses = m->misses || (!strict && lack == LACKS_VALUE);
    m->coming = m->coming || coming;
    m->coming_strict = m->coming_strict || (coming && strict);
}

static void look_at_calls(const struct call *calls, size_t count, struct missing *m) {
    m->replaced.width = sizeof(uint64_t);
    for (const struct call *call = calls; call < calls + count; call++) {
        struct description own = {.made = false};
        if (!call->description) description_make(call, &own);
        const struct description *d = own.made ? &own : call_description(call);
        for (size_t i = 0; i < d->keys && !(call->command->flags & COMMAND_ALONE); i++) look_at_key(call, &d->at[i], m);
        description_fini(&own);
    }
    sorted_fini(&m->replaced, &m->account);
}

/* Returns NULL if the time is over. A client that waits for items goes on waiting until its own timeout. */
static struct awaited_values *park(struct call *call, bool strict) {
    struct session *s = call->session;
    const struct awaited_values *kept = wait_state(s, &VALUES);
    int64_t since_us = kept && kept->since_us ? kept->since_us : call->mono_us, until_us = since_us + patience_us(call, strict);
    if (call->mono_us >= until_us && !(s->wait.begun && call->mono_us < s->wait.deadline_us)) return NULL;
    int64_t look_us = BEGUN_LOOK_US + (call->mono_us - since_us < 1000000 ? (call->mono_us - since_us) / 4 : 250000);
    struct awaited_values *v = call_park(call, &VALUES, s->wait.begun ? call->mono_us + look_us : until_us);
    v->since_us = since_us;
    return v;
}

/* The miss may be all of an invalidation (invalidating.h), so the value of a cache key must not come back after it. */
static void drop_missed_entries(const struct call *call) {
    const struct description *d = call_description(call);
    for (const struct key_use *use = d->at; use < d->at + d->keys; use++) {
        if (!invalidating_covers(call, call->argv[use->at])) continue;
        struct place place = use_locate(call, use);
        if (lack_of(call, use_need(use), place.shard, place.ref) != LACKS_VALUE || partial_is_enough(call, use)) continue;
        shard_drop_entry(place.shard, place.ref.hash, call->now_ms);
        shard_remove_void(place.shard, call->now_ms, gossip_removes_expired(call->node->gossip));
    }
}

static enum verdict await(struct call *waiter, const struct call *calls, size_t count) {
    struct missing m = {0};
    look_at_calls(calls, count, &m);
    bool begun = waiter->session && waiter->session->wait.begun;
    struct awaited_values *v = m.coming || (m.strict && begun) ? park(waiter, m.coming_strict) : NULL;
    if (v) look_at_calls(calls, count, &(struct missing){.pins = v});
    if (v) return GATE_WAIT;
    if (waiter->session && (v = wait_state(waiter->session, &VALUES))) {
        wait_note_miss(&waiter->session->wait, waiter->mono_us - v->since_us);
        if (begun) v->since_us = 0;
    }
    if (m.misses && !m.strict && (waiter->command->flags & (COMMAND_READ | COMMAND_SCRIPT)) == COMMAND_READ) drop_missed_entries(waiter);
    return m.strict ? refuse(waiter) : GATE_RUN;
}

enum verdict evicted_gather(struct call *waiter, const struct call *calls, size_t count) {
    if (waiter->in_transaction || (waiter->session && waiter->session->wait.begun)) return GATE_RUN; /* EXEC has done it; the script has begun */
    return await(waiter, calls, count);
}

bool evicted_start_early(const struct call *call, const struct key_use *use, uint32_t index, struct key_ref ref) {
    struct shard *shard = call->node->shards[index];
    if (use_need(use) == NEEDS_NOTHING || lack_of(call, use_need(use), shard, ref) == LACKS_NOTHING) return false;
    if (shard_is_spilled(shard, ref.hash) || !patience_us(call, false)) return false;
    if (call_description(call)->keys == 1 && partial_is_enough(call, use)) return false;
    return node_fetch_optional(call->node, index, ref.hash, call->mono_us);
}

static const char UNCONFIRMED[] = "TRYAGAIN this node has no room until a larger node has confirmed its values; nothing was written";
static const struct wait_reason ROOM = {.name = "room", .state_bytes = sizeof(int64_t)}; /* since when */

static enum verdict park_for_room(struct call *call) {
    int64_t *since_us = call_park(call, &ROOM, call->mono_us + ROOM_LOOK_US);
    if (!*since_us) *since_us = call->mono_us;
    return GATE_WAIT;
}

/* A command that has waited for values was admitted before, and its pinned keys may be what takes the room. */
enum verdict evicted_await_room(struct call *call) {
    if (wait_state(call->session, &VALUES)) return GATE_RUN;
    enum room_admits admits = room_admits(call->node);
    if (admits != ROOM_WAITS) return admits == ROOM_TAKES ? GATE_RUN : GATE_REFUSE;
    if (!patience_us(call, true)) return oom_lends(call->node) ? GATE_RUN : GATE_REFUSE;
    return park_for_room(call);
}

enum verdict evicted_refuse_full(struct call *call, const char *oom_error) {
    resp_error(call->out, oom_awaits_peer(call->node) ? UNCONFIRMED : oom_error);
    return GATE_REFUSE;
}

/* The first argument is a key or a script. */
static bool has_large_value(const struct command *command, const struct bytes *argv, size_t argc) {
    if (!(command->flags & COMMAND_ADDS) && (command->flags & (COMMAND_SCRIPT | COMMAND_READ)) != COMMAND_SCRIPT) return false;
    for (size_t i = 2; i < argc; i++)
        if (argv[i].len >= LARGE_VALUE_BYTES) return true;
    return false;
}

/* A transaction waits at EXEC. */
static bool is_large_write(const struct call *call) {
    const struct transaction *t = call->session->transaction;
    if (!transaction_is_open(t)) return has_large_value(call->command, call->argv, call->argc);
    for (const struct queued *q = t->first; q && call->command->flags & COMMAND_EXECUTES; q = q->next)
        if (has_large_value(q->command, q->argv, q->argc)) return true;
    return false;
}

enum verdict evicted_await_share(struct call *call) {
    if (!is_large_write(call) || wait_state(call->session, &VALUES)) return GATE_RUN;
    int64_t wait_us = patience_us(call, true);
    if (unconfirmed_admits(call->node, wait_us) || routing_stores_elsewhere(call)) return GATE_RUN;
    const int64_t *since_us = wait_state(call->session, &ROOM);
    if ((since_us ? call->mono_us - *since_us : 0) < wait_us) return park_for_room(call);
    resp_error(call->out, UNCONFIRMED);
    return GATE_REFUSE;
}

/* ------------------------------------------------------------------- in place */

static void say_slow(const struct call *call, bool slow) {
    struct session *s = call->session;
    if (call->holding) {
        holding_slow(call->holding); /* until the script ends */
        return;
    }
    for (size_t i = 0; call->locks && i < call->locks->count; i++) node_set_slow(call->node, call->locks->index[i], slow);
    if (slow && s->takes_long) s->takes_long(s->owner);
}

static bool has_written(const struct call *call) { return !call->holding || call->holding->writes; } /* a transaction may have */

static int64_t mono_us(const struct node *node) { return node->clock.now(node->clock.self).mono_us; }

/* Returns `has_come`. */
static bool tidy_up(const struct call *call, uint32_t index, bool has_come) {
    struct shard *shard = call->node->shards[index];
    if (has_come && events_collected && call->session) command_notify_plainly(call);
    if (shard_has_void(shard)) shard_remove_void(shard, call->now_ms, gossip_removes_expired(call->node->gossip));
    return has_come;
}

/* A long value may take any time to cross a link, and that must not leave a script half done. */
static bool gives_up(const struct call *call, uint64_t hash, int64_t waited_us) {
    if (waited_us < patience_us(call, true)) return false;
    return !has_written(call) || config_is_set(call->session->host->config, OPTION_EVICTED_WRITES_MS) ||
           !gossip_value_is_crossing(call->node->gossip, hash);
}

/* Only a server has other threads, which can fetch meanwhile. */
static bool may_wait_in_place(const struct call *call) {
    return patience_us(call, true) && call->session->host->ports.run && (call->holding || call->locks);
}

/* Returns the time afterwards. */
static int64_t sleep_a_little(const struct call *call, int64_t waited_us) {
    if (call->holding) holding_lend(call->holding);
    int64_t sleep_us = IN_PLACE_US_LEAST + waited_us / 8;
    nanosleep(&(struct timespec){.tv_nsec = 1000 * (sleep_us < IN_PLACE_US_MOST ? sleep_us : IN_PLACE_US_MOST)}, NULL);
    return mono_us(call->node);
}

void call_wait_in_place(const struct call *call, bool (*is_over)(const struct call *call, void *arg), void *arg) {
    if (!call->session->host->ports.run) return;
    int64_t began_us = mono_us(call->node), now_us = began_us;
    say_slow(call, true);
    while (!is_over(call, arg)) now_us = sleep_a_little(call, now_us - began_us);
    say_slow(call, false);
}

bool call_fetch_in_place(const struct call *call, uint32_t index, uint64_t hash) {
    struct node *node = call->node;
    bool has_others = may_wait_in_place(call);
    if (shard_is_spilled(node->shards[index], hash)) {
        if (has_others) say_slow(call, true);
        tier_read_now(node->tier, index, hash);
        if (has_others) say_slow(call, false);
        if (!shard_has_ghosts(node->shards[index], hash)) return tidy_up(call, index, true);
    }
    if (!has_others) return false;
    int64_t began_us = mono_us(node), now_us = began_us;
    bool is_needed = !only_reads(call) || room_read_needs(node, index, hash);
    enum fetch_news news;
    say_slow(call, true);
    while ((news = gossip_fetch_locked(node->gossip, index, hash, now_us, is_needed, gives_up(call, hash, now_us - began_us))) == FETCH_COMING)
        now_us = sleep_a_little(call, now_us - began_us);
    say_slow(call, false);
    if (news == FETCH_FAILED) return tidy_up(call, index, takes_for_absent(call, index, hash));
    return tidy_up(call, index, news != FETCH_IS_LOST || room_end_lost(node, index, hash, 0));
}

enum verdict evicted_prepare(struct call *call, const struct description *d) {
    if (!call->in_transaction) return await(call, call, 1);
    for (const struct key_use *use = d->at; use < d->at + d->keys; use++) {
        struct key_ref ref;
        if (use_need(use) == NEEDS_NOTHING) continue;
        uint32_t index = use_shard(call, use, &ref);
        /* A later command of the script may find the value lost, after EXISTS has said that the key is there. */
        enum need need = call->in_script && call->command->flags & COMMAND_READ ? NEEDS_VALUE : use_need(use);
        enum lack lack = lack_of(call, need, call->node->shards[index], ref);
        if (lack == LACKS_NOTHING || (lack == LACKS_PROOF && !call->in_script)) continue;
        if (takes_for_absent(call, index, ref.hash)) continue;
        bool can_run = partial_effect_of(call, use) != PARTIAL_WRONG;
        if (can_run && (!call->in_script || partial_is_enough(call, use))) continue; /* EXEC has waited for its keys */
        if (!call_fetch_in_place(call, index, ref.hash) && !(can_run && has_written(call))) return refuse(call);
    }
    return GATE_RUN;
}

/* --------------------------------------------------- keys that a handler names */

/* The first look finds out that the client has to wait, and later ones pin what is missing. */
bool call_has_late(struct call *call, struct bytes key) {
    struct key_ref ref;
    if (!atomic_load_explicit(&call->node->memory.evicts, memory_order_relaxed)) return true;
    uint32_t index = call_shard_of(call, key, &ref);
    struct awaited_values *v = call->session && !call->in_transaction ? wait_state(call->session, &VALUES) : NULL;
    if (v) pin(call->node, v, ref.hash);
    if (lack_of(call, NEEDS_VALUE, call->node->shards[index], ref) == LACKS_NOTHING) return true;
    if (call->late == LATE_FAILED) return false;
    if (call->in_transaction && call_fetch_in_place(call, index, ref.hash)) return true;
    bool coming = !call->in_transaction && patience_us(call, true) &&
                  (only_reads(call) ? room_fetch_to_read : node_fetch)(call->node, index, ref.hash, call->mono_us);
    if (!coming && takes_for_absent(call, index, ref.hash)) return true;
    call->late = coming ? LATE_COMING : LATE_FAILED;
    return false;
}

void call_await_late(struct call *call) {
    if (call->late != LATE_COMING || !park(call, true)) refuse(call);
}
