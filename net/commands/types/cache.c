/* Tags (lattice/invalidation/purges.h), and leases (cache.h). */
#include "net/commands/types/cache.h"

#include "gossip/services/express.h"
#include "net/engine/code.h"
#include "net/engine/on_leaf.h"
#include "net/engine/monotonic.h"
#include "net/tools/doctor/signs.h"
#include "net/routing/forwarding/reply_posts.h"
#include "net/routing/routing.h"
#include "net/groups/global_facts.h"

/* -------------------------------------------------------------------- tags */

bool call_add_tags(struct call *call, const struct place *place, size_t from, struct note *note) {
    _Static_assert(NOTE_TAGS_MAX == 64, "the error names the limit");
    if (call->session && call->session->host->front) { /* PURGE would have to wait for the voters */
        return call_fail(call, "ERR a decided key cannot have tags; nothing was written");
    }
    for (size_t i = from; i < call->argc; i++) {
        if (note_add_tag(note, shard_tag(place->shard, call->argv[i], call->now_ms))) continue;
        return call_fail(call, "ERR a value can have at most 64 tags; nothing was written");
    }
    return true;
}

static void cmd_tag(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    struct note note;
    if (place.key) {
        shard_read_note(place.shard, place.key, &note);
        if (!call_add_tags(call, &place, 2, &note)) return;
        shard_write_note(place.shard, place.ref, &note, call->now_ms);
    }
    resp_integer(call->out, place.key != NULL);
}

static void send_ahead(struct node *node, struct bytes tag, enum purge_how how) {
    uint32_t index = node->purges.shard;
    uint64_t clock = purges_of(&node->purges, shard_ref(node->shards[index], tag).hash).clock[how];
    gossip_express(node->gossip, &(struct express_copy){how == PURGE_SOFT ? EXPRESS_SOFT_PURGE : EXPRESS_PURGE, index, tag, clock, 0});
}

static bool is_soft(const struct call *call) { return call->argc > 2 && bytes_is(call->argv[call->argc - 1], "soft"); }
static bool is_forwarded(const struct call *call) { return call->session && routing_is_remote_session(call->session, NULL); }

static bool purge(struct call *call, uint32_t index, void *arg) {
    (void)arg;
    bool soft = is_soft(call);
    int64_t latest_ms = gossip_latest_ms(call->node->gossip, call->mono_us);
    int64_t widest_ms = gossip_latest_ms(node_wide(call->node), call->mono_us);
    enum purge_how how = soft ? PURGE_SOFT : PURGE_HARD;
    struct buf news = {0};
    for (size_t i = 1; i < call->argc - soft; i++) {
        shard_purge(call->node->shards[index], call->argv[i], how, latest_ms > widest_ms ? latest_ms : widest_ms, call->now_ms);
        facts_note_purge(call->node, call->argv[i], how, &news);
        send_ahead(call->node, call->argv[i], how);
        monotonic_note_purge(call, call->argv[i], how);
    }
    if (is_forwarded(call)) reply_posts_add(call->session, POST_FACTS, (struct bytes){0}, buf_bytes(&news));
    call_tell_groups(call, &news);
    return true;
}

/* Decided keys have no tags. The client's node purges the merged keys once the script's writes are committed. */
static void purge_after_commit(struct call *call) {
    for (size_t i = 1; i < call->argc - is_soft(call); i++)
        reply_posts_add(call->session, POST_PURGE, call->argv[i], bytes_str(is_soft(call) ? "soft" : ""));
}

static void cmd_purge(struct call *call) {
    if (!is_forwarded(call) || !call->session->host->front) call_shard(call, call->node->purges.shard, purge, NULL);
    else purge_after_commit(call);
    resp_status(call->out, "OK");
}

/* ------------------------------------------------------------------ leases */

/* After a soft purge, only the member knows the version. */
static void read_copied(struct cached *out) {
    out->version = copied_key.version;
    out->stale = copied_key.is_stale;
    out->leased = copied_key.is_leased;
    if (out->stale && !out->leased) copy_leaves_to_member();
}

void cached_read(const struct call *call, const struct place *place, struct cached *out) {
    out->place = *place;
    out->leased = shard_read_lease(place->shard, place->ref, call->now_ms, &out->lease);
    out->version = out->leased ? out->lease.version : 0;
    out->stale = false;
    note_clear(&out->note);
    if (!place->key) return;
    bool noted = shard_read_note(place->shard, place->key, &out->note);
    out->stale = noted && (out->note.stale || note_purges(place->shard, &out->note).clock[PURGE_SOFT]);
    if (copied_key.is_copy) {
        read_copied(out);
        return;
    }
    out->version = shard_version(place->shard, place->key, noted ? &out->note : NULL);
    out->leased = out->leased && out->lease.version == out->version;
}

bool cached_needs_refresh(const struct call *call, const struct cached *c, int64_t early_ms) {
    if (c->leased || call->shown || place_is_revoked(call, &c->place)) return false;
    if (!c->place.key || c->stale) return true;
    int64_t expiry = key_expiry(c->place.key);
    return expiry != EXPIRY_NEVER && expiry - call->now_ms < early_ms;
}

void cached_lease(const struct call *call, struct cached *c, int64_t until_ms) {
    if (copy_leaves_to_member()) {
        copied_key.lease_ms = c->place.key ? (uint32_t)(until_ms - call->now_ms) : 0;
        return;
    }
    if (!c->leased) {
        struct bytes key = database_shown(c->place.ref.name);
        if (doctor_takes_sample(call, SIGN_LEASE, key)) doctor_note_lease(call, key);
        uint64_t token = shard_new_version(c->place.shard, call->now_ms);
        if (!c->place.key) c->version = token;
        c->lease = (struct lease){.token = token, .version = c->version, .heard = purges_heard(&call->node->purges), .of_value = c->place.key};
    }
    c->lease.until_ms = until_ms < call->now_ms + LEASE_MS_MAX ? until_ms : call->now_ms + LEASE_MS_MAX;
    c->leased = true;
    shard_write_lease(c->place.shard, c->place.ref, &c->lease, call->now_ms);
    call_place_again(call, &c->place);
}

bool cached_is_outdated(const struct cached *c, const struct note *fresh) { return note_purges(c->place.shard, fresh).heard > c->lease.heard; }

void cached_mark_stale(const struct call *call, struct cached *c) {
    c->note.stale = shard_new_version(c->place.shard, call->now_ms);
    if (c->note.stale <= c->version) c->note.stale = c->version + 1; /* the value was written by a clock that is far ahead */
    shard_write_note(c->place.shard, c->place.ref, &c->note, call->now_ms);
}

static bool read_span(struct call *call, struct bytes text, int64_t *ms) {
    if (bytes_to_i64(text, ms) && *ms > 0 && *ms <= LEASE_MS_MAX) return true;
    return call_fail(call, "ERR the time must be 1 to 3600000 milliseconds");
}

static void reply_leased(struct call *call, const struct cached *c, bool wins) {
    struct scratch scratch;
    resp_array(call->out, 3);
    if (c->place.key) resp_bulk(call->out, place_text(&c->place, &scratch));
    else resp_null(call->out);
    resp_boolean(call->out, c->stale);
    if (wins) resp_bulk_integer(call->out, (int64_t)c->lease.token);
    else resp_null(call->out);
}

/* GETLEASE key milliseconds [EARLY milliseconds]. Replies the value, whether it is stale, and the lease if this client has got it. */
static void cmd_getlease(struct call *call) {
    int64_t lasts_ms, early_ms = 0;
    struct cached c;
    if (call_fail_if(call, call->argc != 3 && (call->argc != 5 || !bytes_is(call->argv[3], "early")), ERROR_SYNTAX)) return;
    if (!read_span(call, call->argv[2], &lasts_ms) || (call->argc == 5 && !read_span(call, call->argv[4], &early_ms))) return;
    struct place place = call_place(call, call->argv[1]);
    if (!call_expects(call, &place, KEY_STRING)) return;
    cached_read(call, &place, &c);
    bool wins = cached_needs_refresh(call, &c, early_ms);
    if (wins) cached_lease(call, &c, call->now_ms + lasts_ms);
    reply_leased(call, &c, wins && c.leased);
}

static void cmd_stale(struct call *call) {
    struct place place = call_place(call, call->argv[1]);
    struct cached c;
    if (!call_expects(call, &place, KEY_STRING)) return;
    resp_integer(call->out, place.key != NULL);
    cached_read(call, &place, &c);
    if (place.key) cached_mark_stale(call, &c);
    else shard_delete(place.shard, place.ref, call->now_ms); /* ends its leases */
}

static const struct command rows[] = {
    {"tag", cmd_tag, -3, COMMAND_WRITE | COMMAND_ADDS, USES("RW access update 1"), "-denyoom", "key tag [tag ...]", "1.0.0", "O(N) for N tags",
     "Give tags to the value at a key, for PURGE"},
    {"purge", cmd_purge, -2, COMMAND_WRITE | COMMAND_EVERY_SHARD | COMMAND_ANY_KEY, NO_KEYS, "", "tag [tag ...] [SOFT]", "1.0.0", "O(N) for N tags",
     "Remove all values with these tags on all nodes, or with SOFT mark them as stale", .in_forwarded = IN_FORWARDED_ALONG,
     .removes = REMOVES_TAGGED},
    {"getlease", cmd_getlease, -3, COMMAND_WRITE | COMMAND_ADDS | COMMAND_LOOKS | COMMAND_SEES_REVOKED, USES("RW access update 1"), "-denyoom",
     "key milliseconds [EARLY milliseconds]", "1.0.0", "O(1)", "Get a string, whether it is stale, and a lease if this client is to compute a new one",
     .on_leaf = ON_LEAF_COPY},
    {"stale", cmd_stale, 2, COMMAND_WRITE, USES("RW access update 1"), "", "key", "1.0.0", "O(1)",
     "Mark a string as stale, so that GETLEASE lets one client refresh it"},
};
COMMAND_TABLE(cache_commands, "generic", rows);
