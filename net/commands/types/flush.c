#include "net/commands/types/flush.h"

#include "net/clients/session.h"
#include "net/clients/tracking.h"
#include "net/engine/code.h"
#include "net/engine/monotonic.h"
#include "net/engine/slices.h"
#include "net/routing/destination.h"

#define FROZEN_LOOK_US 1000

struct flush {
    bool all; /* FLUSHALL rather than FLUSHDB */
    struct slices *job;
    uint64_t next_shard, keys; /* keys: the count flushed in this call */
    uint64_t large_hash;       /* the hash of the large key that is being removed; 0: none */
};

static bool is_flushed(const struct key *key, const void *call) {
    const struct call *c = call;
    return database_of(key_name(key)) == c->database;
}

static bool is_of_clients(const struct key *key, const void *arg) { return (void)arg, !database_is_hidden(database_of(key_name(key))); }

static bool may_pause(struct call *call, struct flush *f) {
    if (!f->job) f->job = slices_begin(call);
    return f->job && !slices_hurry(call);
}

/* Removes a slice of a key that is too large for one step. False: the shard has none. */
static bool delete_slice(struct call *call, struct flush *f, struct shard *shard) {
    const struct key *key = f->large_hash ? NULL : shard_any_needing_slices(shard, f->all ? is_of_clients : is_flushed, call);
    if (key && may_pause(call, f)) {
        struct place place = {.shard = shard, .ref = shard_ref(shard, key_name(key))};
        slices_reserve(f->job, call, &place);
        f->large_hash = place.ref.hash;
    }
    if (!f->large_hash) return false;
    if (!slices_hurry(call) && shard_delete_slice(shard, f->large_hash, REMOVAL_DELETED, call->now_ms)) return true;
    f->large_hash = 0;
    slices_release(f->job);
    return !slices_hurry(call);
}

/* True if keys of the shard may be migrating to or from another group. */
static bool is_frozen(const struct call *call, uint32_t index) {
    return call->node->mesh && call->session && slot_map_freezes(host_slot_map(call->session->host), index);
}

/* Returns false if the command must pause before this shard. */
static bool flush_shard(struct call *call, uint32_t index, void *arg) {
    struct flush *f = arg;
    struct shard *shard = call->node->shards[index];
    /* A migration waits for the large key that this command has reserved, so the command must not wait for the migration. */
    bool is_late = f->keys >= shard_large(shard) || call_meets_busy(call, shard) || (!f->large_hash && is_frozen(call, index));
    if ((is_late && may_pause(call, f)) || (f->large_hash && slices_wait(f->job, call)) || delete_slice(call, f, shard)) return false;
    f->keys += shard_key_count(shard);
    if (f->all)
        code_flush_shard(call, index);
    else
        shard_flush_database(shard, call->database, call->now_ms);
    monotonic_note_flush(call, index, f->all);
    f->next_shard++;
    return true;
}

static bool flush(struct call *call, bool all) {
    struct flush f = {.all = all, .job = slices_of(call)};
    if (f.job) f.next_shard = f.job->numbers[0], f.large_hash = f.job->numbers[1];
    if (call->session) tracking_flush_begins(call->session);
    uint32_t first = (uint32_t)f.next_shard;
    call_each_shard(call, first, flush_shard, &f);
    if (call->session) tracking_flush_ends(call->session, f.next_shard > first);
    if (!f.job || !call->session || f.next_shard == call->node->shard_count) return true;
    f.job->numbers[0] = f.next_shard;
    f.job->numbers[1] = f.large_hash;
    if (!call->session->wait.parked) slices_pause(f.job, call);
    if (!f.large_hash && is_frozen(call, (uint32_t)f.next_shard)) call->session->wait.due_us = call->mono_us + FROZEN_LOOK_US;
    return false;
}

bool call_flush_database(struct call *call) { return flush(call, false); }

static void run(struct call *call, bool all) {
    if (call->argc > 2 || (call->argc == 2 && !bytes_is(call->argv[1], "sync") && !bytes_is(call->argv[1], "async")))
        reply_syntax(call);
    else if ((slices_of(call) || !monotonic_refuses_flush(call)) && flush(call, all))
        resp_status(call->out, "OK");
}

void cmd_flushall(struct call *call) { run(call, true); }
void cmd_flushdb(struct call *call) { run(call, false); }
