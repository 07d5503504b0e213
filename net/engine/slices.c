#include "net/engine/slices.h"

#include "lattice/access/loans.h"
#include "lattice/merging/merging.h"
#include "lattice/replication/reserved.h"
#include "net/clients/events.h"
#include "net/engine/steps.h"
#include "net/routing/routing.h"

#define LOOK_US 1000
#define ASK_US 3000
#define PEERS_US_MOST 250000 /* a reachable but stalled peer must not stop the command */

struct reserved_key {
    struct shard *shard;
    struct buf name;
    uint64_t hash;
    struct watch watch;
};

static struct key_ref ref_of(const struct reserved_key *key) { return (struct key_ref){buf_bytes(&key->name), key->hash}; }

static void release(struct reserved_key *key) {
    shard_unwatch(key->shard, ref_of(key));
    shard_release(key->shard, key->hash);
    buf_fini(&key->name);
}

void slices_release(struct slices *job) {
    while (job->key_count) release(&job->keys[--job->key_count]);
}

static void end(struct session *s, void *state) {
    struct slices *job = state;
    (void)s;
    for (struct reserved_key *key = job->keys; job->key_count; job->key_count--, key++) {
        shard_borrow(key->shard);
        release(key);
        shard_give_back(key->shard);
    }
    mem_free(job->keys);
    events_drop(job->events);
}

static const struct wait_reason SLICES = {
    .name = "slices", .state_bytes = sizeof(struct slices), .in_handler = true, .must_end = true, .cancel = end};

struct slices *slices_of(const struct call *call) {
    struct slices *job = call->session && !call->in_transaction ? wait_state(call->session, &SLICES) : NULL;
    if (!job || !job->events) return job;
    if (events_collected) command_notify_plainly(call); /* reports the void values removed when the shards were locked */
    events_put_back(&job->events);
    return job;
}

bool slices_hurry(const struct call *call) { return call->session->wait.hurries; }

struct slices *slices_begin(struct call *call) {
    if (!call->session || call->in_transaction || call->session->imports || call->session->host->front || slices_hurry(call)) return NULL;
    if (routing_has_pending(call->session)) return NULL; /* reserved keys would stay reserved until the forwarded requests end */
    call->session->wait.database = call->database;
    return wait_begin(call->session, &SLICES);
}

bool slices_reserve(struct slices *job, const struct call *call, const struct place *place) {
    if (shard_reserver(place->shard, place->ref.hash)) return false;
    job->keys = mem_realloc(job->keys, (job->key_count + 1) * sizeof *job->keys);
    struct reserved_key *key = &job->keys[job->key_count++];
    *key = (struct reserved_key){.shard = place->shard, .hash = place->ref.hash};
    buf_put_bytes(&key->name, place->ref.name);
    shard_reserve(place->shard, key->hash, call->session);
    shard_watch(place->shard, ref_of(key), call->now_ms, &key->watch);
    return true;
}

struct place slices_place(const struct slices *job, const struct call *call, size_t index) {
    struct place place = {.shard = job->keys[index].shard, .ref = ref_of(&job->keys[index])};
    call_place_again(call, &place);
    return place;
}

bool slices_key_changed(const struct slices *job, const struct call *call, size_t index) {
    const struct reserved_key *key = &job->keys[index];
    return shard_watch_broken(key->shard, ref_of(key), &key->watch, call->now_ms);
}

static void park(struct slices *job, struct call *call, int64_t due_us) {
    if (events_collected) job->events = events_take();
    call_park(call, &SLICES, due_us);
}

void slices_pause(struct slices *job, struct call *call) {
    job->waits_since_us = job->asks_us = call->mono_us;
    park(job, call, call->mono_us);
}

bool slices_wait(struct slices *job, struct call *call) {
    bool sent = true;
    for (size_t i = 0; i < job->key_count; i++) sent = sent && shard_peers_keep_up(job->keys[i].shard);
    if (sent || slices_hurry(call) || call->mono_us >= job->waits_since_us + PEERS_US_MOST) return false;
    if (call->mono_us >= job->asks_us) {
        gossip_request_acks(call->node->gossip);
        job->asks_us = call->mono_us + ASK_US;
    }
    park(job, call, call->mono_us + LOOK_US / 2);
    return true;
}

/* ---------------------------------------------------------------- removals */

static uint64_t size_of(struct cuts cuts) { return cuts.at[0].to - cuts.at[0].from + cuts.at[1].to - cuts.at[1].from; }
static uint64_t count_at(const struct place *place) { return place->key ? key_field_count(place->key, place->type) : 0; }

/* Removes up to `most` ranks. The key may have expired or vanished meanwhile. */
static void cut_some(struct call *call, struct place *place, struct cuts *cuts, rank_removal *remove, uint64_t most) {
    for (struct cut *cut = cuts->at; cut < cuts->at + 2 && most; cut++) {
        uint64_t count = cut->to - cut->from < most ? cut->to - cut->from : most;
        if (cut->to > count_at(place)) cut->to = cut->from;
        if (cut->to == cut->from) continue;
        uint64_t from = cut->from && cut->to == count_at(place) ? cut->to - count : cut->from; /* an interrupted trim leaves no hole */
        remove(call, place, from, from + count);
        call_place_again(call, place);
        cut->to -= count;
        most -= count;
    }
}

bool call_cut(struct call *call, struct place *place, struct cuts cuts, rank_removal *remove, uint64_t *removed) {
    struct slices *job = slices_of(call);
    bool is_freed_lazily = place->type != KEY_STREAM && size_of(cuts) == count_at(place) && !key_needs_slices(place->shard, place->key);
    if (!job && size_of(cuts) > shard_step_most(place->shard) && !is_freed_lazily && (job = slices_begin(call))) {
        slices_reserve(job, call, place);
        memcpy(job->numbers, &cuts, sizeof cuts);
        job->numbers[4] = size_of(cuts);
    }
    *removed = job ? job->numbers[4] : size_of(cuts);
    if (job && slices_wait(job, call)) return false;
    if (job) memcpy(&cuts, job->numbers, sizeof cuts);
    cut_some(call, place, &cuts, remove, job && !slices_hurry(call) ? shard_slice(place->shard) : UINT64_MAX);
    if (!job || !size_of(cuts)) return true;
    memcpy(job->numbers, &cuts, sizeof cuts);
    slices_pause(job, call);
    return false;
}

static struct slices *reserve_sliced(struct call *call) {
    struct slices *job = NULL;
    for (size_t i = 1; i < call->argc; i++) {
        struct place place = call_locate(call, call->argv[i]);
        if (!shard_has_large(place.shard) || !key_needs_slices(place.shard, shard_peek(place.shard, place.ref, call->now_ms))) continue;
        if (!job && !(job = slices_begin(call))) return NULL;
        slices_reserve(job, call, &place);
    }
    return job;
}

bool call_delete_in_slices(struct call *call, uint64_t *removed) {
    struct slices *job = slices_of(call);
    if (!job) job = reserve_sliced(call);
    *removed = job ? job->key_count : 0;
    if (!job) return true;
    if (slices_wait(job, call)) return false;
    for (uint64_t *next = &job->numbers[0]; *next < job->key_count;) {
        *next += !shard_delete_slice(job->keys[*next].shard, job->keys[*next].hash, REMOVAL_DELETED, call->now_ms);
        if (*next < job->key_count && !slices_hurry(call)) return slices_pause(job, call), false;
    }
    return true;
}

/* ---------------------------------------------------------- other clients */

static const struct wait_reason BUSY_KEY = {.name = "key in slices"};

static void after_merge(const struct call *call, struct shard *shard) {
    if (shard_has_void(shard)) shard_remove_void(shard, call->now_ms, gossip_removes_expired(call->node->gossip));
    if (events_collected && call->session) command_notify_plainly(call);
}

/* False if the key is large, and the call may wait for it. */
static bool merge_key(const struct call *call, struct shard *shard, uint64_t hash, bool may_wait) {
    if (!shard_is_merging(shard)) return true;
    if (!may_wait) shard_merge_key(shard, hash);
    if (may_wait && !shard_try_merge_key(shard, hash)) return false;
    after_merge(call, shard);
    return true;
}

void call_merge_key(const struct call *call, struct bytes key) {
    struct place place = call_locate(call, key);
    merge_key(call, place.shard, place.ref.hash, false);
}

static bool is_busy(const struct call *call, struct shard *shard, uint64_t hash) {
    const void *reserver = shard_reserver(shard, hash);
    return reserver ? reserver != call->session : shard_is_filling(shard, hash, call->now_ms);
}

bool call_meets_busy(const struct call *call, struct shard *shard) {
    return !shard_ask_quiet(shard, call->session, call->mono_us) || shard_is_filling_any(shard, call->now_ms);
}

/* FLUSHALL in a transaction touches keys that it does not name. */
static bool touches_busy(const struct call *call) {
    unsigned all = COMMAND_EVERY_SHARD | COMMAND_WRITE;
    bool busy = false;
    if ((call->command->flags & all) != all || !call->holds_every_shard) return false;
    for (uint32_t i = 0; i < call->node->shard_count; i++) busy |= call_meets_busy(call, call->node->shards[i]);
    return busy;
}

static bool has_busy_key(const struct call *call, const struct description *d, bool locks, bool may_wait) {
    bool busy = false;
    for (size_t i = 0; i < d->keys && !(busy && may_wait); i++) {
        struct key_ref ref;
        uint32_t index = use_shard(call, &d->at[i], &ref);
        if (locks && !node_enter_merging(call->node, index)) continue; /* the command will wait for the slow script first */
        busy |= !merge_key(call, call->node->shards[index], ref.hash, may_wait) || is_busy(call, call->node->shards[index], ref.hash);
        if (locks) node_unlock(call->node, index);
    }
    return busy;
}

enum verdict busy_gather(struct call *waiter, const struct call *calls, size_t count) {
    if (waiter->in_transaction) return GATE_RUN;
    bool may_wait = waiter->session && !slices_hurry(waiter);
    for (const struct call *call = calls; call < calls + count; call++) {
        struct description own = {.made = false};
        bool is_described = call->description;
        if (!is_described) description_make(call, &own);
        const struct description *d = is_described ? call_description(call) : &own;
        bool locks = call->command->flags & COMMAND_SCRIPT && !call->in_transaction;
        bool busy = !(call->command->flags & COMMAND_ALONE) && has_busy_key(call, d, locks, may_wait);
        description_fini(&own);
        if (!may_wait || (!busy && !touches_busy(call))) continue;
        call_park(waiter, &BUSY_KEY, waiter->mono_us + LOOK_US);
        return GATE_WAIT;
    }
    return GATE_RUN;
}

/* In a transaction or script, commands like KEYS must agree with the commands around them. */
static void merge_listed_keys(const struct call *call) {
    unsigned lists = COMMAND_EVERY_SHARD | COMMAND_READ;
    if ((call->command->flags & lists) != lists || !call->holds_every_shard) return;
    for (uint32_t i = 0; i < call->node->shard_count; i++) {
        if (!shard_is_merging(call->node->shards[i])) continue;
        shard_finish_merge(call->node->shards[i]);
        after_merge(call, call->node->shards[i]);
    }
}

enum verdict busy_prepare(struct call *call, const struct description *d) {
    if (!call->in_transaction) return busy_gather(call, call, 1);
    merge_listed_keys(call);
    if (!has_busy_key(call, d, false, false)) return GATE_RUN;
    return gate_refuse(call, "TRYAGAIN another command is copying or removing this large key. A script waits for that if KEYS has the key");
}
