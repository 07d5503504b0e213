#include "net/routing/cross_group/fan_out.h"

#include <stdio.h>
#include <stdlib.h>

#include "net/engine/gate.h"
#include "net/routing/locating/fence.h"
#include "net/routing/forwarding/forward_call.h"
#include "net/routing/locating/locate.h"
#include "net/routing/cross_group/merge_replies.h"
#include "persist/backup/page.h"

/* -------------------------------------------------------------------- kinds */

/* UNREVOKE has a pattern as KEYS does, and must not miss keys that move. */
static bool has_pattern(const struct call *call) {
    return call->command->fan_out == FAN_OUT_LIST || (call->command->fan_out == FAN_OUT_SUM && call->argc > 1);
}

static struct bytes pattern_of(const struct call *call) {
    struct bytes pattern = bytes_str("*");
    if (has_pattern(call)) return call->argv[1];
    for (size_t i = 2; call->command->fan_out == FAN_OUT_CURSORS && i + 1 < call->argc; i += 2)
        if (bytes_is(call->argv[i], "match")) pattern = call->argv[i + 1];
    return pattern;
}

/* Returns false for an invalid database number: SWAPDB then fails anywhere. */
static bool kinds_of_swap(const struct rule *rule, const struct call *call, enum key_kinds out[2]) {
    for (unsigned i = 0, database; i < 2; i++) {
        if (!call_is_database(call, call->argv[1 + i], &database)) return false;
        out[i] = rule_kinds(rule, database, bytes_str("*")) | rule_stored_kinds(rule, database, bytes_str("*"));
    }
    return true;
}

enum key_kinds fan_out_kinds(const struct rule *rule, unsigned selected, const struct call *call) {
    enum fan_out fan_out = call->command->fan_out;
    enum key_kinds swapped[2];
    if (!fan_out_uses_keys(fan_out)) return KEYS_NONE;
    if (fan_out == FAN_OUT_DATABASES || fan_out == FAN_OUT_EXPORT) return KEYS_BOTH;
    if (fan_out == FAN_OUT_NAMED) return bytes_is(call->argv[2], BACKUP_DECIDED) ? KEYS_DECIDED : KEYS_MERGED;
    if (fan_out == FAN_OUT_SWAP) return kinds_of_swap(rule, call, swapped) ? swapped[0] | swapped[1] : KEYS_NONE;
    enum key_kinds kinds = rule_kinds(rule, selected, pattern_of(call)) | rule_stored_kinds(rule, selected, pattern_of(call));
    /* Stored data of release 0.2.0 may have copies of revocations among the merged keys. UNREVOKE must remove these too. */
    return kinds | (fan_out == FAN_OUT_SUM && has_pattern(call) ? KEYS_MERGED : KEYS_NONE);
}

static bool speaks_for_all_groups(const struct session *s) {
    return host_slot_map(s->host) && !s->cluster_port && !(session_remote(s) && session_remote(s)->is_part);
}

bool fan_out_has_groups(const struct session *s) {
    struct slot_map *map = host_slot_map(s->host);
    return !slot_map_owns_all(map) && speaks_for_all_groups(s) && slot_map_holders(map).count;
}

/* ------------------------------------------------------------- scan cursor */

/* The cursors of SCAN over several destinations. A scan visits the groups by name, and then the decided keys.
 *
 *     cursor := stamp:11 again:1 decided:1 group:8 own:32         53 bits, which a double holds
 *
 * `own` is the cursor at that destination. A key that moves to a group that the scan has passed would be missed. So `stamp` records the map
 * at the start, or that the scan met a migration. If it differs at the end, the groups are scanned `again`, once. */

enum { GROUP_AT = 32, DECIDED_AT = 40, AGAIN_AT = 41, STAMP_AT = 42, STAMPS = 2048, MET_MOVES = STAMPS - 1 };
_Static_assert((uint64_t)NODE_SHARDS_MAX *TABLE_TAGS <= UINT64_C(1) << GROUP_AT, "a node's cursors fit");

struct cursor {
    int64_t own, group, stamp;
    bool is_decided, is_again;
};

static struct cursor cursor_of(int64_t n) {
    return (struct cursor){n & UINT32_MAX, n >> GROUP_AT & UINT8_MAX, n >> STAMP_AT, n >> DECIDED_AT & 1, n >> AGAIN_AT & 1};
}

static int64_t number_of(struct cursor c) {
    int64_t flags = (c.is_decided ? INT64_C(1) << DECIDED_AT : 0) | (c.is_again ? INT64_C(1) << AGAIN_AT : 0);
    return c.own | c.group << GROUP_AT | flags | c.stamp << STAMP_AT;
}

/* Returns false for a cursor that this node cannot have issued. The local SCAN handles it. */
static bool read_cursor(const struct call *call, int64_t *out) {
    if (!call->argv[1].len) return *out = 0, true;
    return bytes_to_i64(call->argv[1], out) && *out >= 0 && *out >> STAMP_AT < STAMPS;
}

/* A scan that began with several groups may go on when one has all slots. */
static bool has_groups(const struct session *s, struct cursor c) {
    return fan_out_has_groups(s) || (c.stamp && host_slot_map(s->host) && slot_map_holders(host_slot_map(s->host)).count);
}

/* Returns false if the call runs here unchanged. Otherwise it goes to *destination, with the cursor *own. */
static bool cursor_leads_away(const struct call *call, enum key_kinds kinds, unsigned *destination, int64_t *own) {
    int64_t number;
    if (!read_cursor(call, &number)) return false;
    struct cursor c = cursor_of(number);
    *destination = DESTINATION_LEADER;
    *own = c.own;
    if (kinds == KEYS_DECIDED || (c.is_decided && kinds == KEYS_BOTH)) return true;
    if (!has_groups(call->session, c)) return false;
    struct holders h = slot_map_holders(host_slot_map(call->session->host));
    *destination = h.groups[(size_t)c.group < h.count ? (size_t)c.group : h.count - 1];
    return true;
}

/* Returns false at the end of the last group. */
static bool step_groups(const struct call *call, bool is_first, struct cursor *c) {
    struct slot_map *slot_map = host_slot_map(call->session->host);
    struct holders h = slot_map_holders(slot_map);
    int64_t stamp = 1 + (int64_t)(h.epoch % (STAMPS - 2));
    if (is_first && !c->stamp) c->stamp = stamp;
    if (slot_map_is_unsettled(slot_map, call->mono_us)) c->stamp = MET_MOVES;
    if (c->own || (size_t)++c->group < h.count) return true;
    bool again = !c->is_again && c->stamp != stamp;
    *c = (struct cursor){.is_again = again, .stamp = again ? stamp : 0};
    return again;
}

/* Replaces the node's cursor in a SCAN reply with the client's next cursor. */
static void cursor_follow(const struct call *call, enum key_kinds kinds, bool saw_moves, struct buf *reply) {
    struct bytes rest = buf_bytes(reply);
    struct buf changed = {0};
    int64_t number;
    if (reply_is_error(rest) || !read_cursor(call, &number)) return;
    struct cursor c = cursor_of(number);
    reply_take_line(&rest);
    reply_take_line(&rest);
    c.own = reply_take_line(&rest) & UINT32_MAX;
    if (saw_moves) c.stamp = MET_MOVES; /* so the scan goes on, even if one group has all slots by now */
    if (kinds == KEYS_DECIDED || (c.is_decided && kinds == KEYS_BOTH))
        c = (struct cursor){c.own, .is_decided = c.own};
    else if (has_groups(call->session, c) ? !step_groups(call, !number, &c) : !c.own)
        c = (struct cursor){.is_decided = kinds == KEYS_BOTH};
    resp_array(&changed, 2);
    resp_bulk_integer(&changed, number_of(c));
    buf_put_bytes(&changed, rest);
    buf_fini(reply);
    *reply = changed;
}

/* ------------------------------------------------------------------ sending */

struct fan_out_state {
    const struct rule *rule; /* the rule that `kinds` came from; may be NULL */
    enum key_kinds kinds;
    bool has_own_part, is_second_round;
    bool holds_rule;     /* the command counts in router.swaps */
    bool leaves_decided; /* a flush has not reached decided keys that may exist */
    uint64_t epoch;      /* epoch_of() at the start; 0: other groups do not concern the client */
    size_t replies;
    struct buf sum;
    uint64_t writers, refresh_id; /* used by ANNEAL AWAIT for slot_map_refresh */
    int64_t began_us;
};

static uint64_t epoch_of(const struct session *s) { return 1 + slot_map_holders(host_slot_map(s->host)).epoch; }

static void release_rule(const struct session *s, struct fan_out_state *st) {
    if (st->holds_rule) atomic_fetch_sub(&s->host->router->swaps, 1);
    st->holds_rule = false;
}

static void end_fan_out(struct session *s, void *state) {
    release_rule(s, state);
    buf_fini(&((struct fan_out_state *)state)->sum);
}

static const struct wait_reason EARLIER_COUNT = {.name = "span", .state_bytes = sizeof(int64_t)};
static const struct wait_reason FAN_OUT = {.name = "span", .state_bytes = sizeof(struct fan_out_state), .cancel = end_fan_out};

static void send_whole(struct call *call, unsigned destination, bool is_part) {
    forward_part(call, destination, call->argv, call->argc, is_part);
}

static void send_with(struct call *call, unsigned destination, size_t at, struct bytes argument) {
    struct bytes *argv = mem_alloc(call->argc * sizeof *argv);
    memcpy(argv, call->argv, call->argc * sizeof *argv);
    argv[at] = argument;
    forward_part(call, destination, argv, call->argc, true);
    mem_free(argv);
}

static void send_scan(struct call *call, struct fan_out_state *st) {
    unsigned destination;
    int64_t own;
    char digits[24];
    st->has_own_part = !cursor_leads_away(call, st->kinds, &destination, &own);
    if (!st->has_own_part) send_with(call, destination, 1, bytes_of(digits, bytes_from_i64(own, digits)));
}

static void send_to_all(struct call *call, struct fan_out_state *st) {
    const struct session *s = call->session;
    if (st->kinds & KEYS_DECIDED && !st->is_second_round) send_whole(call, DESTINATION_LEADER, true);
    st->has_own_part = st->kinds != KEYS_DECIDED;
    if (!st->has_own_part || call->command->fan_out == FAN_OUT_SWAP || !fan_out_has_groups(s))
        return; /* groups share the order of databases */
    struct holders h = slot_map_holders(host_slot_map(s->host));
    for (size_t i = 0; i < h.count; i++)
        if (h.groups[i] != GROUP_OWN) send_whole(call, h.groups[i], true);
}

/* Asks the destinations that the client has used. A node that forwarded the writes again asks in turn. */
static void send_to_used(struct call *call, struct fan_out_state *st) {
    const struct session *s = call->session;
    bool is_token = call->command->fan_out == FAN_OUT_TOKEN;
    for (unsigned destination = GROUP_OWN + is_token; s->routing && destination < s->routing->sender_count; destination++) {
        struct sender *c = s->routing->senders[destination];
        if (is_token && destination_is_home(destination)) continue; /* this node has their writes */
        enum writes_there writes = c ? route_writes_of(c->route, c, is_token || destination_is_home(destination)) : WROTE_NOTHING;
        if (writes == WROTE_ON_LOST_NODE && !st->sum.len)
            buf_put_str(
                &st->sum,
                is_token ? "-ERR the node that took writes of this connection in another group is gone; from now on, tokens count again\r\n"
                         : call->command->lost_reply);
        if (writes == WROTE_THERE || (c && is_token)) send_whole(call, destination, false);
    }
    st->has_own_part = is_token || s->wrote || (!routing_has_pending(s) && !st->sum.len);
}

static uint64_t node_of_token(const uint8_t *from, const uint8_t *end) {
    char digits[17];
    snprintf(digits, sizeof digits, "%.*s", (int)(end - from), (const char *)from);
    return strtoull(digits, NULL, 16);
}

/* While one group has all slots, a token may still come from a node outside it, such as one with `voter only`. */
static bool is_of_empty_group(const struct slot_map *map, struct bytes token) {
    const uint8_t *colon = map && token.len && slot_map_owns_all(map) ? memchr(token.data, ':', token.len) : NULL;
    return colon && !bytes_equal(bytes_of(token.data, (size_t)(colon - token.data)), bytes_str(map->names[GROUP_OWN].text));
}

/* A token is a list of parts such as "a:1f-2e-7". A group that has no slots any more has given its keys to all members of others. */
static void send_awaits(struct call *call, struct fan_out_state *st) {
    const struct session *s = call->session;
    struct bytes rest = call->argv[2];
    st->has_own_part =
        !fan_out_has_groups(s) && !(rest.len && memchr(rest.data, ',', rest.len)) && !is_of_empty_group(host_slot_map(s->host), rest);
    st->has_own_part |=
        !host_slot_map(s->host) || !rest.len || !memchr(rest.data, ':', rest.len) || (session_remote(s) && session_remote(s)->is_part);
    if (st->has_own_part) return;
    struct slot_map *slot_map = host_slot_map(s->host);
    struct holders h = slot_map_holders(slot_map);
    resp_integer(&st->sum, 1);
    st->began_us = call->mono_us;
    for (size_t parts = 0; rest.len; parts++) {
        const uint8_t *comma = memchr(rest.data, ',', rest.len);
        struct bytes part = bytes_of(rest.data, comma ? (size_t)(comma - rest.data) : rest.len);
        const uint8_t *colon = memchr(part.data, ':', part.len);
        struct group_id name = group_named(bytes_of(part.data, colon ? (size_t)(colon - part.data) : 0));
        if (!colon || !*name.text || parts == 2 * (size_t)GROUPS_MAX) {
            replies_merge(FAN_OUT_AWAIT, &st->sum, bytes_str("-ERR invalid token: it must be a reply to ANNEAL TOKEN\r\n"), false);
            return;
        }
        for (size_t i = 0; i < h.count; i++)
            if (group_is(&slot_map->names[h.groups[i]], &name)) send_with(call, h.groups[i], 2, part);
        st->writers |= slot_map_node_bit(node_of_token(colon + 1, part.data + part.len));
        rest = comma ? bytes_of(comma + 1, rest.len - part.len - 1) : (struct bytes){0};
    }
}

/* An unknown name runs here, and the handler refuses it. */
static void send_to_named(struct call *call, struct fan_out_state *st) {
    const struct session *s = call->session;
    struct holders h = host_slot_map(s->host) && !session_remote(s) ? slot_map_holders(host_slot_map(s->host)) : (struct holders){0};
    unsigned destination = st->kinds == KEYS_DECIDED ? DESTINATION_LEADER : GROUP_OWN;
    for (size_t i = 0; i < h.count; i++)
        if (bytes_equal(call->argv[2], bytes_str(host_slot_map(s->host)->names[h.groups[i]].text))) destination = h.groups[i];
    st->has_own_part = destination == GROUP_OWN;
    if (!st->has_own_part) send_whole(call, destination, true);
}

static void send_parts(struct call *call, struct fan_out_state *st) {
    enum fan_out fan_out = call->command->fan_out;
    if (fan_out == FAN_OUT_CURSORS)
        send_scan(call, st);
    else if (fan_out == FAN_OUT_WRITES || fan_out == FAN_OUT_TOKEN)
        send_to_used(call, st);
    else if (fan_out == FAN_OUT_AWAIT)
        send_awaits(call, st);
    else if (fan_out == FAN_OUT_NAMED)
        send_to_named(call, st);
    else
        send_to_all(call, st);
}

/* --------------------------------------------------------- without a leader */

static bool is_flush(const struct call *call) {
    return call->command->fan_out == FAN_OUT_DATABASE || call->command->fan_out == FAN_OUT_DATABASES;
}

static bool is_listing(const struct call *call) {
    enum fan_out how = call->command->fan_out;
    return how == FAN_OUT_LIST || how == FAN_OUT_CURSORS || how == FAN_OUT_ANY || (how == FAN_OUT_SUM && !has_pattern(call));
}

/* Locks come and go, so a database's last key count proves little. A flush or a list of keys is complete only if the decided keys are
 * known to be in other databases. */
static bool may_cover_decided(const struct call *call) {
    const struct router *r = call->session->host->router;
    bool has_seen_any = false;
    for (unsigned i = 0; i < DATABASES_MAX; i++) has_seen_any |= atomic_load(&r->decided.in[i]);
    if (call->command->fan_out == FAN_OUT_DATABASES || !has_seen_any || !atomic_load(&r->decided.is_known)) return true;
    return atomic_load(&r->decided.in[call->session->database]);
}

/* Drops the next reply if it says that no leader has answered, and the command has merged keys to go on with. */
static bool skips_leader(struct call *call, struct fan_out_state *st) {
    struct forwarded *e = call->session->routing->first;
    enum forwarded_state state = atomic_load(&e->state);
    if (!e->sender || e->sender->destination != DESTINATION_LEADER || (state != FORWARDED_REFUSED && state != FORWARDED_UNKNOWN))
        return false;
    if (st->kinds != KEYS_BOTH || !(is_flush(call) || is_listing(call))) return false;
    size_t before = call->out->len;
    atomic_store(&e->state, FORWARDED_REFUSED); /* keeps the connection open */
    bool lists_all = call->command->fan_out == FAN_OUT_LIST || call->command->fan_out == FAN_OUT_CURSORS;
    if (lists_all && may_cover_decided(call)) return false;
    forward_take_reply(call->session, call->out);
    call->out->len = before;
    st->leaves_decided = is_flush(call) && (state == FORWARDED_UNKNOWN || may_cover_decided(call));
    if (call->command->fan_out == FAN_OUT_CURSORS) buf_put_str(&st->sum, "*2\r\n$1\r\n0\r\n*0\r\n");
    return true;
}

static void report_partial_flush(struct buf *out, size_t reply_at) {
    if (out->len > reply_at && out->data[reply_at] == '-') return;
    out->len = reply_at;
    resp_error(out, "TRYAGAIN the merged keys are flushed, but decided keys may be left: these need a majority of the voters, and no "
                    "Raft leader is reachable; see ANNEAL VOTERS");
}

/* ------------------------------------------------------------------ merging */

/* Chooses RANDOMKEY's reply. Without groups, each kind of keys is weighted by its count. */
static bool is_drawn(const struct call *call, const struct fan_out_state *st) {
    struct rng rng = call_rng(call);
    if (fan_out_has_groups(call->session) || st->replies != 2) return !rng_below(&rng, st->replies);
    uint64_t own = node_database_counts(call->node, call->database).keys;
    uint64_t decided = destination_kind(DESTINATION_LEADER)->count_keys(call->session->host, call->session->database);
    return rng_below(&rng, own + decided + 1) < own;
}

static void take_in(struct call *call, struct fan_out_state *st, size_t at) {
    enum fan_out fan_out = call->command->fan_out;
    st->replies++;
    replies_merge(fan_out, &st->sum, bytes_of(call->out->data + at, call->out->len - at), fan_out == FAN_OUT_ANY && is_drawn(call, st));
    call->out->len = at;
}

/* A slot migration may have run since the start, and one group may have had all slots before it or after it. */
static bool has_met_move(const struct session *s, const struct fan_out_state *st) {
    return st->epoch && ((s->routing && s->routing->saw_moves) || st->epoch != epoch_of(s));
}

static bool needs_second_round(const struct call *call, const struct fan_out_state *st) {
    const struct session *s = call->session;
    enum fan_out fan_out = call->command->fan_out;
    if ((!has_pattern(call) && fan_out != FAN_OUT_DATABASE && fan_out != FAN_OUT_DATABASES) || st->is_second_round || !st->has_own_part)
        return false;
    return has_met_move(s, st) || (fan_out_has_groups(s) && slot_map_is_unsettled(host_slot_map(s->host), call->mono_us));
}

/* For flushes and UNREVOKE. Keys may have moved from a part that had not run yet to one that had. */
static bool has_met_rule(const struct call *call, const struct fan_out_state *st) {
    bool removes = is_flush(call) || (call->command->fan_out == FAN_OUT_SUM && call->command->flags & COMMAND_WRITE);
    return removes && host_rule(call->session->host) != st->rule;
}

static void repeat(struct call *call, struct fan_out_state *st, size_t reply_at) {
    take_in(call, st, reply_at);
    struct bytes sum = buf_bytes(&st->sum);
    int64_t count = sum.len && sum.data[0] == ':' ? reply_take_line(&sum) : 0;
    buf_fini(&st->sum);
    fence_restart(call);
    *(int64_t *)wait_keep(call->session, &EARLIER_COUNT) = count;
}

static void park(struct call *call, struct fan_out_state *st) {
    struct fan_out_state *kept = wait_keep(call->session, &FAN_OUT);
    if (kept != st) *kept = *st;
    if (routing_has_pending(call->session) && !call->session->wait.parked) forward_park(call->session, call->argv, call->argc);
}

/* With an older map than the writer's, a read would go to the key's old group. That group answers from a frozen copy, or asks a node that
 * has not awaited the token. Returns true if the call is parked. */
static bool awaits_maps(struct call *call, struct fan_out_state *st) {
    static const struct wait_reason MAPS = {.name = "slot maps", .in_handler = true};
    struct session *s = call->session;
    struct slot_map *map = host_slot_map(s->host);
    int64_t deadline_us;
    if (!st->writers || !bytes_is(buf_bytes(&st->sum), ":1\r\n")) return false;
    if (!st->refresh_id) {
        if (!has_met_move(s, st) && !slot_map_is_unsettled(map, call->mono_us)) return false;
        st->refresh_id = slot_map_refresh(s->host, st->writers);
        wait_restart(s, &FAN_OUT);
    }
    if (atomic_load(&map->refreshes_done) >= st->refresh_id) return false;
    if (!call_deadline(call, call->argv[3], st->began_us, &deadline_us)) return true;
    if (call->mono_us >= deadline_us) {
        st->sum.len = 0;
        resp_integer(&st->sum, 0);
        return false;
    }
    call_park(call, &MAPS, deadline_us);
    return true;
}

static void finish(struct call *call, struct fan_out_state *st) {
    struct session *s = call->session;
    enum fan_out fan_out = call->command->fan_out;
    size_t before = call->out->len;
    bool has_failed = reply_is_error(buf_bytes(&st->sum));
    s->wait.begun |= st->holds_rule && st->replies; /* the leader has swapped, so this part must not get BUSY */
    if (st->has_own_part && !has_failed) gate_run(call);
    if (s->wait.parked) park(call, st);
    if (s->wait.parked) return;
    release_rule(s, st);
    if (has_met_rule(call, st)) {
        repeat(call, st, before);
        return;
    }
    if (fan_out == FAN_OUT_EXPORT && !has_failed) st->sum.len = 0; /* the handler has put the other replies into the file */
    if (st->sum.len || fan_out == FAN_OUT_CURSORS) take_in(call, st, before);
    if (!reply_is_error(buf_bytes(&st->sum)) && needs_second_round(call, st)) {
        st->is_second_round = true;
        wait_restart(s, &FAN_OUT);
        send_parts(call, st);
        if (routing_has_pending(s)) park(call, st);
        if (routing_has_pending(s)) return;
    }
    if (fan_out == FAN_OUT_CURSORS) cursor_follow(call, st->kinds, has_met_move(s, st), &st->sum);
    if (fan_out == FAN_OUT_LIST && st->is_second_round && !reply_is_error(buf_bytes(&st->sum))) reply_drop_repeats(&st->sum);
    if (fan_out == FAN_OUT_AWAIT && host_slot_map(s->host)) hot_invalidate(&host_slot_map(s->host)->staleness, SLOTS);
    buf_pour(&st->sum, call->out);
    if (st->leaves_decided) report_partial_flush(call->out, before);
}

/* ------------------------------------------------------------------ running */

static const char *refusal(const struct call *call, enum key_kinds kinds) {
    enum key_kinds swapped[2];
    if (call->command->fan_out == FAN_OUT_EXPORT && fan_out_has_groups(call->session))
        return "ERR a file holds the keys of one group; ask a node of each group on its cluster-client-port";
    if (call->command->fan_out != FAN_OUT_SWAP || !(kinds & KEYS_DECIDED)) return NULL;
    if (!kinds_of_swap(host_rule(call->session->host), call, swapped) || swapped[0] == swapped[1]) return NULL;
    return "ERR one of these databases is in decided-databases and the other is not, so they cannot be swapped";
}

/* A client of Redis Cluster asks each group, and only one of them may answer for the decided keys. */
static bool has_decided_part(const struct call *call) {
    const struct session *s = call->session;
    if (session_remote(s) && session_remote(s)->is_part) return false;
    if (!s->cluster_port || slot_map_owns_all(host_slot_map(s->host)) || call->command->fan_out == FAN_OUT_SWAP) return true;
    if (call->command->fan_out == FAN_OUT_NAMED) return true;
    return slot_map_holders(host_slot_map(s->host)).groups[0] == GROUP_OWN;
}

/* SWAPDB cannot be repeated, so no key may move between its parts. False: a change of the rule may not have seen it in time. */
static bool hold_rule(const struct session *s, struct fan_out_state *st) {
    atomic_fetch_add(&s->host->router->swaps, 1);
    st->holds_rule = true;
    if (atomic_load(&s->host->router->rule) != st->rule) release_rule(s, st);
    return st->holds_rule;
}

void fan_out_begin(struct call *call, const struct rule *rule, enum key_kinds kinds) {
    struct fan_out_state st = {.rule = rule,
                               .kinds = has_decided_part(call) ? kinds : KEYS_MERGED,
                               .epoch = speaks_for_all_groups(call->session) ? epoch_of(call->session) : 0};
    const char *error = refusal(call, kinds);
    if (error) {
        resp_error(call->out, error);
        return;
    }
    if (call->command->fan_out == FAN_OUT_SWAP && kinds & KEYS_DECIDED && rule_phase(rule) == RULE_COPYING) {
        locate_refuse_changing(call);
        return;
    }
    if (call->command->fan_out == FAN_OUT_SWAP && !hold_rule(call->session, &st)) {
        fence_restart(call);
        return;
    }
    const int64_t *earlier = wait_state(call->session, &EARLIER_COUNT);
    if (earlier && *earlier) resp_integer(&st.sum, *earlier);
    if (call->session->routing) call->session->routing->saw_moves = false;
    send_parts(call, &st);
    if (routing_has_pending(call->session))
        park(call, &st);
    else
        finish(call, &st);
}

bool fan_out_has_begun(const struct session *s) { return wait_state(s, &FAN_OUT); }

bool fan_out_must_end(const struct session *s) {
    const struct fan_out_state *st = wait_state(s, &FAN_OUT);
    return st && st->holds_rule;
}

void fan_out_resume(struct call *call) {
    struct session *s = call->session;
    struct fan_out_state *st = wait_state(s, &FAN_OUT);
    for (size_t before = call->out->len; routing_has_pending(s);) {
        if (skips_leader(call, st)) continue;
        forward_take_reply(s, call->out);
        take_in(call, st, before);
    }
    if (!s->closing && !awaits_maps(call, st)) finish(call, st);
}

struct bytes fan_out_others(const struct call *call) {
    const struct fan_out_state *st = wait_state(call->session, &FAN_OUT);
    return st ? buf_bytes(&st->sum) : (struct bytes){0};
}

void fan_out_ask_leader(struct call *call, const struct bytes *argv, size_t argc) {
    struct fan_out_state *st = wait_state(call->session, &FAN_OUT);
    st->sum.len = 0;
    call->session->wait.begun = false; /* so that only the reply wakes the client */
    forward_part(call, DESTINATION_LEADER, argv, argc, true);
    park(call, st);
}
