#include "net/routing/cross_group/rename_steps.h"

#include "core/minmax.h"
#include "gossip/services/touched.h"
#include "lattice/access/loans.h"
#include "lattice/replication/reserved.h"
#include "net/clients/events.h"
#include "net/engine/final.h"
#include "net/engine/reply_limit.h"
#include "net/engine/touching.h"
#include "net/routing/forwarding/forward.h"
#include "net/routing/transfer/key_hold.h"
#include "net/routing/transfer/key_transfer.h"
#include "net/routing/locating/locate.h"

#define READ_BYTES (256U << 10)
#define LOOK_US 2000
#define PEERS_US_MOST 250000 /* a reachable but stalled peer must not stop the command */
#define YIELD_US_MOST 1000000
#define NUMBER_MAX 60000
#define SIZE_SAMPLES 64U

enum { ARG_KEY = 1, ARG_DATABASE, ARG_FLAGS, ARG_PATIENCE, ARG_RECORDS };

struct reserved {
    struct shard *shard; /* NULL: no key is reserved */
    uint32_t index;
    struct buf name;
    uint64_t hash;
    struct watch watch;
    bool is_deleting;
    struct key_event *events; /* keyspace events of the slices so far */
};

struct renamed_keys {
    struct reserved source, target;
    struct key_stage stage;
    bool is_cleared, replaces; /* the first record is written; the target had a value */
    struct key_cursor cursor;
    int64_t until_ms; /* the source key's expiry */
    bool has_field_expiries;
    struct waiting_write delayed; /* a write to `delayed_hash` that the last attempt delayed; it may still wait when the next begins */
    uint64_t delayed_hash;
};

/* The state of a step that takes several turns. */
struct progress {
    int64_t since_us;
    struct waiting_write awaited;
};
static const struct wait_reason WORKING = {.name = "key transfer", .state_bytes = sizeof(struct progress), .in_handler = true};
static const struct wait_reason WRITING = {
    .name = "key transfer", .state_bytes = sizeof(struct progress), .in_handler = true, .must_end = true};
static const struct wait_reason RESERVING = {.name = "key to transfer", .state_bytes = sizeof(int64_t)};

static int64_t number_at(const struct call *call, size_t at) {
    int64_t number;
    return bytes_to_i64(call->argv[at], &number) && number >= 0 && number <= NUMBER_MAX ? number : 0;
}

static bool has_flag(const struct call *call, enum step_flag flag) { return number_at(call, ARG_FLAGS) & flag; }
static bool awaits_log(const struct call *call) {
    return has_flag(call, STEP_MOVES) && !key_hold_renames(call->session->host, call->mono_us);
}

static const struct wait_reason *reason_of(const struct call *call) { return call->command->flags & COMMAND_ADDS ? &WRITING : &WORKING; }

static struct progress progress_of(const struct call *call) {
    const struct progress *kept = wait_state(call->session, reason_of(call));
    return kept ? *kept : (struct progress){.since_us = call->mono_us};
}

static void park(struct call *call, struct progress p, int64_t for_us) {
    *(struct progress *)call_park(call, reason_of(call), call->mono_us + for_us) = p;
}

/* ------------------------------------------------------------- reservations */

static struct renamed_keys *keys_of(struct session *s) {
    struct session_routing *f = session_routing(s);
    return f->renamed ? f->renamed : (f->renamed = mem_zero(1, sizeof *f->renamed));
}

static struct key_ref ref_of(const struct reserved *r) { return (struct key_ref){buf_bytes(&r->name), r->hash}; }

static bool is_reserved(const struct reserved *r, const struct call *call) {
    return r->shard && bytes_equal(buf_bytes(&r->name), call_stored(call, call->argv[ARG_KEY]));
}

static bool reserve(struct reserved *r, const struct call *call, const struct place *place) {
    if (r->shard || shard_reserver(place->shard, place->ref.hash)) return is_reserved(r, call);
    *r = (struct reserved){place->shard, node_shard_of(call->node, place->ref.name), .hash = place->ref.hash};
    buf_put_bytes(&r->name, place->ref.name);
    shard_reserve(r->shard, r->hash, call->session);
    shard_watch(r->shard, ref_of(r), call->now_ms, &r->watch);
    return true;
}

/* True: the call is parked. */
static bool gives_way(struct call *call, const struct place *place) {
    static const struct wait_reason QUIET = {.name = "other key transfers"};
    if (!shard_wants_quiet(place->shard, call->mono_us)) return false;
    call_park(call, &QUIET, call->mono_us + LOOK_US);
    return true;
}

static void release(struct reserved *r) {
    shard_unwatch(r->shard, ref_of(r));
    shard_release(r->shard, r->hash);
    buf_fini(&r->name);
    events_drop(r->events);
    *r = (struct reserved){0};
}

static void lock_and_release(struct renamed_keys *keys, struct reserved *r) {
    struct shard *shard = r->shard;
    if (!shard) return;
    shard_borrow(shard);
    keys->delayed = shard_waiting_write(shard, keys->delayed_hash = r->hash);
    release(r);
    shard_give_back(shard);
}

static void release_both(struct renamed_keys *keys, struct node *node) {
    key_stage_fini(&keys->stage, node);
    lock_and_release(keys, &keys->target);
    lock_and_release(keys, &keys->source);
}

void rename_steps_end_session(struct session *s) {
    if (s->routing->renamed) release_both(s->routing->renamed, s->host->node);
    mem_free(s->routing->renamed);
    s->routing->renamed = NULL;
}

/* ------------------------------------------------------------------- slices */

static struct place place_of(struct call *call) {
    struct place place = call_locate(call, call->argv[ARG_KEY]);
    call_place_again(call, &place);
    call->ending = ENDS_NEVER;
    return place;
}

/* A key that changes in slices has one event, at the end. */
static void resume_events(const struct call *call, struct reserved *r) {
    if (events_collected) command_notify_plainly(call);
    if (r->events) events_put_back(&r->events);
}

static void keep_events(struct reserved *r) {
    if (events_collected) r->events = events_take();
}

static void name_events(struct call *call, const char *name, unsigned flags) {
    call_description(call);
    call->description->events = (struct event_names){name, NULL, TELL_WHOLE | flags};
}

static void tell_backups(const struct call *call) {
    struct touching t = {.has_several = true};
    if (!touching_matters(call)) return;
    touching_add(&t, call);
    touching_end(&t, call);
}

static bool waits_for_peers(struct call *call, const struct place *place, struct progress p) {
    if (!call->session->wait.begun || shard_peers_keep_up(place->shard) || call->mono_us >= p.since_us + PEERS_US_MOST) return false;
    gossip_request_acks(call->node->gossip);
    park(call, p, LOOK_US);
    return true;
}

static void end_turn(struct call *call, struct reserved *r) {
    keep_events(r);
    park(call, (struct progress){.since_us = call->mono_us}, 0);
}

/* Removes a slice of a key that is too large for one step. True: more is left, and the call is parked. */
static bool deletes_slice(struct call *call, struct reserved *r, struct place *place) {
    if (!r->is_deleting && !key_needs_slices(place->shard, place->key)) return false;
    r->is_deleting = shard_delete_slice(place->shard, r->hash, REMOVAL_DELETED, call->now_ms);
    call_place_again(call, place);
    if (r->is_deleting) end_turn(call, r);
    return r->is_deleting;
}

/* False: the call is parked. */
static bool delete_reserved(struct call *call, struct reserved *r, struct place *place) {
    if (waits_for_peers(call, place, progress_of(call))) return false;
    resume_events(call, r);
    if (deletes_slice(call, r, place)) return false;
    if (place->key) shard_delete(place->shard, place->ref, call->now_ms);
    tell_backups(call);
    release(r);
    resp_integer(call->out, STEP_DONE);
    return true;
}

/* --------------------------------------------------------------- the source */

static bool is_applied(struct shard *shard, struct waiting_write w) { return vclock_get(shard_applied(shard), w.origin) >= w.counter; }

/* A reserved key still changes by a purge, a revocation or an object store. Its fields expire in the copy too. */
static enum step_result check_source(const struct call *call, struct renamed_keys *keys, const struct place *place) {
    struct reserved *r = &keys->source;
    if (!is_reserved(r, call)) return STEP_AGAIN;
    if (place->key && (keys->has_field_expiries || !shard_watch_broken(r->shard, ref_of(r), &r->watch, call->now_ms))) return STEP_DONE;
    release(r);
    return place->key ? STEP_AGAIN : STEP_MISSING;
}

static enum step_result reserve_source(const struct call *call, struct renamed_keys *keys, const struct place *place) {
    if (!place->key) return STEP_MISSING;
    if (awaits_log(call)) return STEP_AGAIN;
    keys->cursor = (struct key_cursor){0};
    keys->until_ms = key_expiry(place->key);
    keys->has_field_expiries = place->type == KEY_HASH && key_has_field_expiries(place->key);
    tell_backups(call);
    if (!reserve(&keys->source, call, place)) return STEP_AGAIN;
    if (keys->delayed_hash == place->ref.hash && !is_applied(place->shard, keys->delayed))
        reserved_delays(place->shard, place->ref.hash, keys->delayed);
    return STEP_DONE;
}

static void reply_records(struct call *call, struct key_cursor *cursor, const struct place *place) {
    struct rdb_key key = {place->shard, place->key, call->node->replicas, call->now_ms};
    struct buf records = {0};
    enum packed packed;
    do packed = key_slices_pack(cursor, &key, &records);
    while (packed == PACKED_PART && records.len < min_u64(READ_BYTES, reply_limit_bytes(call) / 4));
    buf_put_byte(&records, packed == PACKED_PART);
    if (packed == PACKED_NOTHING)
        resp_error(call->out, "ERR the value has a type that this version of anneal does not know, so it cannot be copied or renamed here");
    else
        resp_bulk(call->out, buf_bytes(&records));
    buf_fini(&records);
}

/* A source that is read again does not give way, since its outdated copy must stay reserved. */
static void step_read(struct call *call) {
    static const struct wait_reason BACKUP = {.name = "end of a backup"};
    struct renamed_keys *keys = keys_of(call->session);
    struct place place = place_of(call);
    bool is_first = has_flag(call, STEP_FIRST);
    if (is_first && touching_matters(call) && touched_must_wait(call->node->gossip, call->mono_us)) {
        call_park(call, &BACKUP, call->mono_us + LOOK_US);
        return;
    }
    if (is_first && !number_at(call, ARG_PATIENCE) && gives_way(call, &place)) return;
    if (is_first && place.key && has_flag(call, STEP_MOVES) && !call_may_delete(call, call->argv[ARG_KEY])) return;
    enum step_result result = (is_first ? reserve_source : check_source)(call, keys, &place);
    call_place_again(call, &place);
    if (result == STEP_DONE && place.key)
        reply_records(call, &keys->cursor, &place);
    else
        resp_integer(call->out, result == STEP_DONE ? STEP_AGAIN : result);
}

static struct waiting_write release_for_peer(const struct call *call, struct reserved *r) {
    if (!is_reserved(r, call) || !has_flag(call, STEP_YIELDS)) return (struct waiting_write){0};
    struct waiting_write write = shard_waiting_write(r->shard, r->hash);
    if (write.counter) release(r);
    return write;
}

static bool awaits_write(const struct call *call, const struct place *place, struct progress p) {
    return p.awaited.counter && !is_applied(place->shard, p.awaited) && call->mono_us < p.since_us + YIELD_US_MOST;
}

/* A peer's write that waits for the reservation may be a logout, which the copy must not outlive. True: the call is parked or answered. */
static bool yields(struct call *call, struct reserved *r, const struct place *place) {
    struct progress p = progress_of(call);
    if (!p.awaited.counter) p.awaited = release_for_peer(call, r);
    if (!p.awaited.counter) return false;
    if (awaits_write(call, place, p))
        park(call, p, LOOK_US);
    else
        resp_integer(call->out, STEP_AGAIN);
    return true;
}

static void step_delete(struct call *call) {
    struct renamed_keys *keys = keys_of(call->session);
    struct reserved *r = &keys->source;
    struct place place = place_of(call);
    if (!r->is_deleting || !is_reserved(r, call)) {
        if (yields(call, r, &place)) return;
        enum step_result result = check_source(call, keys, &place);
        if (result != STEP_DONE) { /* if the source has expired, so has its copy */
            resp_integer(call->out, result == STEP_MISSING && keys->until_ms <= call->now_ms ? STEP_DONE : result);
            return;
        }
        call_place_again(call, &place);
    }
    if (!delete_reserved(call, r, &place)) return;
    call->ending = ENDS_ANYWAY;
    name_events(call, "rename_from", TELL_TAKES);
}

/* --------------------------------------------------------------- the target */

/* A peer's write that waits for the reservation may be another copy, which must not merge with this one. True: the call is parked. */
static bool admits_peers(struct call *call, struct reserved *r, const struct place *place) {
    static const struct wait_reason PEERS = {.name = "writes of peers", .state_bytes = sizeof(struct progress)};
    const struct progress *kept = wait_state(call->session, &PEERS);
    struct progress p = kept ? *kept : (struct progress){.since_us = call->mono_us};
    if (!kept) p.awaited = release_for_peer(call, r);
    if (!awaits_write(call, place, p)) return false;
    *(struct progress *)call_park(call, &PEERS, call->mono_us + LOOK_US) = p;
    return true;
}

static enum step_result reserve_target(const struct call *call, struct renamed_keys *keys, const struct place *place) {
    if (place_refuses_write(call, place)) return STEP_REVOKED;
    if (!has_flag(call, STEP_FIRST) && !keys->stage.records.first) return STEP_AGAIN;
    keys->replaces = place_exists(call, place, NULL);
    if (keys->replaces && !has_flag(call, STEP_REPLACES)) return STEP_EXISTS;
    return !awaits_log(call) && reserve(&keys->target, call, place) ? STEP_DONE : STEP_AGAIN;
}

/* A copy that cannot fit beside the old value must not evict other keys first. */
static bool has_room(struct call *call, const struct key_stage *stage, const struct key *old) {
    uint64_t most = atomic_load(&call->node->room.most), kept = sub_or_zero(node_mem_about(call->node), stage->counted);
    if (room_evicts(call->node) || call->node->tier) kept = old ? key_mem_bytes(old, SIZE_SAMPLES) : 0;
    if (!most || stage->key_bytes <= sub_or_zero(most, kept)) return true;
    return call_fail(call, "OOM the key does not fit into maxmemory of the group of its new name; nothing was changed");
}

/* Returns true if all records of the key have arrived. Otherwise the call is answered or parked. */
static bool stage_records(struct call *call, struct renamed_keys *keys, struct place *place) {
    if (admits_peers(call, &keys->target, place) || (!keys->target.shard && gives_way(call, place))) return false;
    enum step_result result = reserve_target(call, keys, place);
    if (result != STEP_DONE) return resp_integer(call->out, result), false;
    call_place_again(call, place);
    if (has_flag(call, STEP_FIRST)) key_stage_fini(&keys->stage, call->node);
    bool is_taken = key_stage_add(&keys->stage, call->node, call->argv[ARG_RECORDS]) ||
                    call_fail(call, "ERR the node that has the new name cannot read the transferred key");
    if (!is_taken || (has_flag(call, STEP_FIRST) && !has_room(call, &keys->stage, place->key))) {
        key_stage_fini(&keys->stage, call->node);
        return false;
    }
    keys->is_cleared = false;
    if (!keys->stage.is_whole) resp_integer(call->out, STEP_DONE);
    return keys->stage.is_whole;
}

/* False: the call is answered or parked. If a stall has let the earlier slices expire, the source is read again. */
static bool write_record(struct call *call, struct renamed_keys *keys, struct place *place) {
    struct key_transfer t;
    size_t before = call->out->len;
    key_stage_peek(&keys->stage, &t);
    if (t.until_ms <= call->now_ms) shard_delete(place->shard, place->ref, call->now_ms);
    call_place_again(call, place);
    if (!place_is_revoked(call, place) && key_transfer_write(call, place, &t)) {
        key_stage_pop(&keys->stage, call->node);
        return keys->is_cleared = true;
    }
    if (call->session->wait.parked || (!keys->is_cleared && call->out->len > before)) return false;
    call->out->len = before;
    resp_integer(call->out, STEP_AGAIN);
    return false;
}

/* A value is replaced in one step. A crash between two slices would leave neither value, and this group cannot redo the copy. */
static void step_write(struct call *call) {
    struct renamed_keys *keys = keys_of(call->session);
    struct reserved *r = &keys->target;
    struct place place = place_of(call);
    if (!wait_must_end(&call->session->wait) && !stage_records(call, keys, &place)) return;
    bool is_one_step = call->session->wait.hurries || keys->replaces;
    if (!is_one_step && waits_for_peers(call, &place, progress_of(call))) return;
    resume_events(call, r);
    do {
        if (!write_record(call, keys, &place)) return;
    } while (is_one_step && keys->stage.records.first);
    if (keys->stage.records.first) {
        end_turn(call, r);
        return;
    }
    name_events(call, has_flag(call, STEP_MOVES) ? "rename_to" : "copy_to", 0);
    tell_backups(call);
    resp_integer(call->out, keys->replaces ? STEP_REPLACED : STEP_DONE);
}

static void step_undo(struct call *call) {
    struct reserved *r = &keys_of(call->session)->target;
    struct place place = place_of(call);
    if (reserve(r, call, &place)) {
        call_place_again(call, &place);
        delete_reserved(call, r, &place);
    } else {
        resp_integer(call->out, STEP_DONE);
    }
}

static bool has_peer(const struct node *node) {
    struct member_info *members;
    size_t count = node_list_members(node, &members), at = 1;
    while (at < count && members[at].status != MEMBER_UP) at++;
    mem_free(members);
    return at < count;
}

static void step_await(struct call *call) {
    if (!call->session->wait.begun) key_hold_renamed(call->node);
    if (call->session->wait.begun || has_peer(call->node))
        command_at(command_right(call->command))->handler(call);
    else
        resp_integer(call->out, 0);
}

static void step_release(struct call *call) {
    struct renamed_keys *keys = keys_of(call->session);
    struct progress p = progress_of(call);
    bool is_slow = (keys->source.shard && node_is_slow(call->node, keys->source.index)) ||
                   (keys->target.shard && node_is_slow(call->node, keys->target.index));
    if (!is_slow) release_both(keys, call->node);
    if (is_slow || call->mono_us < p.since_us + 1000 * number_at(call, 1))
        park(call, p, LOOK_US);
    else
        resp_integer(call->out, STEP_DONE);
}

/* ------------------------------------------------------------------ running */

static bool stays_merged(const struct call *call, bool has_key) {
    const struct rule *rule = host_rule(call->session->host);
    if (!rule) return true;
    struct database_order order = databases_order(&call->node->databases);
    unsigned selected = database_selected(&order, call->database);
    return (has_key ? rule_stored_kind : rule_kind)(rule, selected, call->argv[ARG_KEY]) == KEYS_MERGED;
}

/* A reserved key skips the fence: a slot migration or a change of the rule waits for this command. */
static void run_on_key(struct call *call, const struct slot_map *map) {
    struct session *s = call->session;
    const struct renamed_keys *keys = keys_of(s);
    const int64_t *kept = wait_state(s, &RESERVING);
    unsigned changes = atomic_load(&map->changes);
    struct key_groups where = {.slot_map = map};
    call->database = (uint8_t)(number_at(call, ARG_DATABASE) % DATABASES_MAX);
    call->first_ref = (struct key_ref){0};
    call->first_key = NULL;
    bool has_key = is_reserved(&keys->source, call) || is_reserved(&keys->target, call);
    if (!stays_merged(call, has_key)) {
        if (s->wait.begun)
            locate_refuse_changing(call);
        else
            resp_integer(call->out, STEP_AGAIN);
        return;
    }
    key_groups_add(&where, call->database, call->argv[ARG_KEY]);
    bool hurries = !has_key && number_at(call, ARG_PATIENCE);
    int64_t until_us = kept ? *kept : call->mono_us + 1000 * number_at(call, ARG_PATIENCE);
    if (s->wait.begun) until_us = progress_of(call).since_us + YIELD_US_MOST;
    if (!key_groups_is_here(&where) || (hurries && call->mono_us >= until_us)) {
        resp_integer(call->out, STEP_AGAIN);
        return;
    }
    s->routing->located_at = has_key ? changes : 0;
    gate_run(call);
    if (!s->wait.parked || !hurries || s->wait.begun) return;
    *(int64_t *)wait_keep(s, &RESERVING) = until_us;
    if (s->wait.due_us > until_us) s->wait.due_us = until_us;
}

void rename_step_run(struct call *call) {
    const struct slot_map *map = host_slot_map(call->session->host);
    if (map && command_specs(call->command)->any)
        run_on_key(call, map);
    else
        gate_run(call);
}

/* COMMAND_ADMIN keeps the steps out of MONITOR. READ counts as a write, so that it reserves no frozen key. */
#define ROW(name, handler, arity, flags, specs, like)                                                                                      \
    {                                                                                                                                      \
        "transfer_" name, handler, arity, COMMAND_CLIENT | COMMAND_NO_AUTH | COMMAND_ADMIN | (flags), USES(specs), "", "", "", "", "",     \
            .split = SPLIT_STEP, .as = (like)                                                                                              \
    }

static const struct command rows[RENAME_STEPS] = {
    [STEP_READ] = ROW("read", step_read, 5, COMMAND_WRITE, "RW access 1", "rename"),
    [STEP_WRITE] = ROW("write", step_write, 6, COMMAND_WRITE | COMMAND_ADDS | COMMAND_SEES_REVOKED, "OW update exists 1", "rename"),
    [STEP_AWAIT] = ROW("await", step_await, 3, COMMAND_ALONE, "", "wait"),
    [STEP_DELETE] = ROW("delete", step_delete, 5, COMMAND_WRITE, "RW delete takes_any 1", "rename"),
    [STEP_UNDO] = ROW("undo", step_undo, 5, COMMAND_WRITE, "RW delete 1", "rename"),
    [STEP_RELEASE] = ROW("release", step_release, 2, COMMAND_ALONE | COMMAND_ALWAYS, "", "rename"),
};
COMMAND_TABLE(rename_step_commands, "generic", rows);
