/* REVOCATIONS and UNREVOKE: an administrator lists the revocations of the selected database, and ends them. */
#include "core/glob.h"
#include "core/pack.h"
#include "lattice/invalidation/revoked.h"
#include "net/clients/accounts.h"
#include "net/clients/session.h"
#include "net/engine/audit.h"
#include "net/engine/command.h"
#include "net/engine/owners.h"
#include "net/engine/permit.h"
#include "net/routing/destination.h"
#include "net/routing/routing.h"

#define COUNT_USUAL 100
#define COUNT_MOST 16384
#define SLICE 1024U /* revocations per turn */
#define LOOK_US 2000
#define PATIENCE_US 15000000

struct search {
    struct call *call;
    struct bytes pattern, user;
    bool ends;
    int64_t want;
    uint64_t cursor; /* like a SCAN cursor */
    size_t seen, count;
    struct buf found; /* replies, or the stored names of the keys */
};

static bool read_options(struct call *call, struct search *s) {
    bool is_good = call->argc % 2 == 0;
    for (size_t at = 2; is_good && at < call->argc; at += 2) {
        struct bytes word = call->argv[at], value = call->argv[at + 1];
        if (bytes_is(word, "user") && value.len)
            s->user = value;
        else if (bytes_is(word, "match") && !s->ends)
            s->pattern = value;
        else
            is_good = bytes_is(word, "count") && !s->ends && bytes_to_i64(value, &s->want) && s->want > 0;
    }
    if (!is_good) reply_syntax(call);
    if (s->want > COUNT_MOST) s->want = COUNT_MOST;
    return is_good;
}

static bool is_wanted(const struct search *s, const struct revoked_key *r) {
    const struct call *call = s->call;
    struct bytes key = database_shown(r->name);
    if (r->until_ms <= call->now_ms || database_of(r->name) != call->database || !glob_match(s->pattern, key, false)) return false;
    if (s->user.len && !owners_include(call->session, s->user, r->owner)) return false;
    return permit_key(call->session, call->command->name, key, s->ends ? MAY_WRITE : MAY_READ);
}

static uint64_t end_of_cursors(const struct call *call) { return (uint64_t)call->node->shard_count * TABLE_TAGS; }

static void scan(struct search *s, uint32_t index, revoked_visit *visit) {
    uint32_t next = shard_scan_revocations(s->call->node->shards[index], s->cursor % TABLE_TAGS, (size_t)s->want - s->seen, visit, s);
    s->cursor = (uint64_t)index * TABLE_TAGS + next;
}

/* ------------------------------------------------------------------ listing */

static void put_user(struct search *s, const struct revoked_key *r) {
    size_t count, at = 0;
    struct account **accounts = users_list(&host_front(s->call->session->host)->accounts->users, &count);
    while (at < count && !owners_include(s->call->session, accounts[at]->name, r->owner)) at++;
    if (at < count)
        resp_bulk(&s->found, accounts[at]->name);
    else
        resp_null(&s->found);
    users_free_list(accounts, count);
}

static void list_one(void *search, const struct revoked_key *r) {
    struct search *s = search;
    s->seen++;
    if (!is_wanted(s, r) || !routing_shows(s->call->session->host, r->name)) return;
    resp_array(&s->found, 3);
    resp_bulk(&s->found, database_shown(r->name));
    resp_integer(&s->found, (r->until_ms - s->call->now_ms + 999) / 1000);
    put_user(s, r);
    s->count++;
}

static bool list_shard(struct call *call, uint32_t index, void *search) {
    struct search *s = search;
    (void)call;
    scan(s, index, list_one);
    return s->cursor / TABLE_TAGS > index && s->seen < (size_t)s->want;
}

static void cmd_revocations(struct call *call) {
    struct search s = {call, bytes_str("*"), .want = COUNT_USUAL};
    if (!call_scan_cursor(call, call->argv[1], end_of_cursors(call), &s.cursor) || !read_options(call, &s)) return;
    call_each_shard(call, (uint32_t)(s.cursor / TABLE_TAGS), list_shard, &s);
    resp_array(call->out, 2);
    resp_bulk_integer(call->out, s.cursor < end_of_cursors(call) ? (int64_t)s.cursor : 0);
    resp_array(call->out, s.count);
    buf_pour(&s.found, call->out);
}

/* ------------------------------------------------------------------- ending */

struct progress {
    uint64_t cursor;
    size_t count;
    int64_t moved_us;
    uint8_t database; /* the stored database, since SWAPDB may run meanwhile */
};

static const struct wait_reason ENDING = {.name = "unrevoke", .state_bytes = sizeof(struct progress), .in_handler = true};

static void note_one(void *search, const struct revoked_key *r) {
    struct search *s = search;
    s->seen++;
    if (is_wanted(s, r)) pack_text(&s->found, r->name);
}

/* The revocations of a frozen shard may be on their way to another group. */
static bool end_in_shard(struct call *call, uint32_t index, void *search) {
    struct search *s = search;
    struct shard *shard = call->node->shards[index];
    if (slot_map_freezes(host_slot_map(call->session->host), index)) return false;
    scan(s, index, note_one);
    for (struct unpacker names = {buf_bytes(&s->found), false}; unpack_more(&names);) {
        struct bytes name = unpack_text(&names);
        s->count += shard_unrevoke(shard, shard_ref(shard, name), call->now_ms) && routing_shows(call->session->host, name);
    }
    buf_fini(&s->found);
    return s->cursor / TABLE_TAGS > index && s->seen < (size_t)s->want;
}

static void cmd_unrevoke(struct call *call) {
    const struct progress *kept = wait_state(call->session, &ENDING);
    struct progress was = kept ? *kept : (struct progress){.moved_us = call->mono_us, .database = call->database};
    struct search s = {call, call->argv[1], .ends = true, .cursor = was.cursor, .count = was.count};
    bool may_pause = !call->session->host->front;
    if (!read_options(call, &s)) return;
    if (s.user.len && owners_are_shared(call->session, s.user)) {
        resp_error(call->out, "ERR another user's name has the same hash, so its revocations would end too; use a pattern without USER");
        return;
    }
    s.want = may_pause ? SLICE : INT64_MAX;
    call->database = was.database;
    call_each_shard(call, (uint32_t)(s.cursor / TABLE_TAGS), end_in_shard, &s);
    bool has_moved = s.cursor != was.cursor;
    if (s.cursor == end_of_cursors(call))
        resp_integer(call->out, (int64_t)s.count);
    else if (!has_moved && call->mono_us - was.moved_us > PATIENCE_US)
        resp_error(call->out, "TRYAGAIN not all of these revocations have ended, since slots are moving or nodes are starting");
    else
        *(struct progress *)call_park(call, &ENDING, call->mono_us + (has_moved ? 0 : LOOK_US)) =
            (struct progress){s.cursor, s.count, has_moved ? call->mono_us : was.moved_us, was.database};
}

#define OF_ADMINS (COMMAND_ADMIN | COMMAND_CLIENT | COMMAND_EVERY_SHARD | COMMAND_NO_SCRIPT | COMMAND_NO_MULTI)

static const struct command rows[] = {
    {"revocations", cmd_revocations, -2, OF_ADMINS, NO_KEYS, "nondeterministic_output",
     "cursor [MATCH pattern] [COUNT count] [USER username]", "1.0.0", "O(1) a call, O(N) for all N revocations",
     "List the revoked keys, some at a time, each with the seconds that are left and its user", .fan_out = FAN_OUT_CURSORS},
    {"unrevoke", cmd_unrevoke, -2, OF_ADMINS | COMMAND_WRITE, NO_KEYS, "", "pattern [USER username]", "1.0.0", "O(N) for all N revocations",
     "End the revocations of the keys that match a pattern, on all nodes", .fan_out = FAN_OUT_SUM, .audit = audit_key_pattern},
};
COMMAND_TABLE(revocation_commands, "server", rows);
