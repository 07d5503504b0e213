/* Pending entries, which were delivered and are not acknowledged yet: XPENDING shows them, XCLAIM and XAUTOCLAIM give them to another
 * consumer, and XNACK releases them. */
#include "net/commands/types/stream_group.h"

/* Opens the stream argv[1] and the group argv[2]. Returns false after an error. */
static bool open_both(struct call *call, struct stream *s, struct group *g) {
    if (!open_stream(call, call->argv[1], s)) return false;
    if (open_group(call, s, call->argv[2], g)) return true;
    reply_names(call, NO_KEY_OR_GROUP, call->argv[1], call->argv[2]);
    return false;
}

/* ------------------------------------------------------------------ XPENDING */

/* The arguments of the long form. */
struct asked {
    int64_t idle_ms, count;
    struct stream_id start, end;
    const struct bytes *consumer; /* NULL: all */
};

/* [IDLE min-idle-time] start end count [consumer]. Returns false after an error. */
static bool read_asked(struct call *call, struct asked *a) {
    size_t at = 3;
    *a = (struct asked){0};
    if (bytes_is(call->argv[at], "idle")) {
        if (!call_integer(call, call->argv[at + 1], &a->idle_ms)) return false;
        if (call->argc < 8) return reply_syntax(call), false;
        at += 2;
    }
    if (!read_count(call, call->argv[at + 2], &a->count)) return false;
    if (at + 3 < call->argc) a->consumer = &call->argv[at + 3];
    return read_border(call, call->argv[at], 0, next_id, START_ERROR, &a->start) &&
           read_border(call, call->argv[at + 1], UINT64_MAX, id_before, END_ERROR, &a->end);
}

static void list_pending(struct call *call, const struct stream *s, uint64_t group, const struct asked *a) {
    struct group_walk walk = walk_pending(s, group, a->start);
    struct group_pending pending;
    struct stream_id id;
    struct buf entries = {0};
    int64_t count = 0;
    while (count < a->count && next_pending(s, &walk, &id, &pending) && stream_id_compare(id, a->end) <= 0) {
        int64_t idle = call->now_ms - pending.time_ms;
        bool is_released = group_is_released(&pending);
        if ((a->idle_ms && idle < a->idle_ms && !is_released) || (a->consumer && !group_is_pending_for(pending, *a->consumer))) continue;
        count++;
        resp_array(&entries, 4);
        reply_id(&entries, id);
        resp_bulk(&entries, pending.consumer);
        resp_integer(&entries, is_released ? -1 : idle < 0 ? 0 : idle);
        resp_integer(&entries, (int64_t)pending.deliveries);
    }
    resp_array(call->out, (size_t)count);
    buf_pour(&entries, call->out);
}

/* Replies how many entries are pending, the first and last of them, and how many each consumer has. */
static void sum_up_pending(struct buf *out, const struct stream *s, uint64_t group) {
    struct group_content content;
    size_t busy = 0;
    read_content(s, group, false, &content);
    resp_array(out, 4);
    resp_integer(out, (int64_t)content.pending_count);
    if (content.pending_count) {
        reply_id(out, content.first);
        reply_id(out, content.last);
        for (size_t i = 0; i < content.consumer_count; i++) busy += content.consumers[i].pending > 0;
        resp_array(out, busy);
    } else {
        resp_null(out);
        resp_null(out);
        resp_null_array(out);
    }
    for (size_t i = 0; i < content.consumer_count; i++) {
        if (!content.consumers[i].pending) continue;
        resp_array(out, 2);
        resp_bulk(out, content.consumers[i].name);
        resp_bulk_integer(out, (int64_t)content.consumers[i].pending);
    }
    free_content(&content);
}

/* XPENDING key group [[IDLE min-idle-time] start end count [consumer]] */
static void cmd_xpending(struct call *call) {
    struct asked asked;
    struct stream s;
    struct group g;
    bool whole = call->argc == 3;
    if (call_fail_if(call, !whole && (call->argc < 6 || call->argc > 9), ERROR_SYNTAX)) return;
    if ((!whole && !read_asked(call, &asked)) || !open_both(call, &s, &g)) return;
    if (whole) sum_up_pending(call->out, &s, g.hash);
    else list_pending(call, &s, g.hash, &asked);
    close_group(&g);
}

/* -------------------------------------------------------------------- XCLAIM */

struct claim {
    struct bytes consumer;
    int64_t idle_ms;       /* only entries that were delivered so long ago */
    int64_t time_ms;       /* the new time of delivery */
    int64_t deliveries;    /* the new number of deliveries; -1: one more */
    bool force, just_id;
    struct stream_id last; /* LASTID */
    size_t ids;            /* from argv[5] on */
};

static bool read_ms(struct call *call, struct bytes text, const char *error, int64_t *out) {
    return bytes_to_i64(text, out) || call_fail(call, error);
}

/* Reads one option at argv[*i]. Returns false after an error. */
static bool read_option(struct call *call, size_t *i, struct claim *c) {
    struct bytes word = call->argv[*i];
    bool more = *i + 1 < call->argc;
    if (bytes_is(word, "force")) return c->force = true;
    if (bytes_is(word, "justid")) return c->just_id = true;
    if (bytes_is(word, "idle") && more) {
        if (!read_ms(call, call->argv[++*i], "ERR Invalid IDLE option argument for XCLAIM", &c->time_ms)) return false;
        c->time_ms = (int64_t)((uint64_t)call->now_ms - (uint64_t)c->time_ms);
        return true;
    }
    if (bytes_is(word, "time") && more) return read_ms(call, call->argv[++*i], "ERR Invalid TIME option argument for XCLAIM", &c->time_ms);
    if (bytes_is(word, "retrycount") && more)
        return read_ms(call, call->argv[++*i], "ERR Invalid RETRYCOUNT option argument for XCLAIM", &c->deliveries);
    if (bytes_is(word, "lastid") && more) return read_id(call, call->argv[++*i], 0, ID_STRICT, &c->last, NULL);
    reply_names(call, "ERR Unrecognized XCLAIM option '%.*s'%.*s", word, (struct bytes){0});
    return false;
}

/* Returns how many ids there are: up to the first argument that is none. */
static size_t count_ids(struct call *call) {
    struct buf *out = call->out, errors = {0};
    struct stream_id id;
    size_t count = 0;
    call->out = &errors;
    while (5 + count < call->argc && read_id(call, call->argv[5 + count], 0, ID_STRICT, &id, NULL)) count++;
    call->out = out;
    buf_fini(&errors);
    return count;
}

static bool read_claim(struct call *call, struct claim *c) {
    *c = (struct claim){.consumer = call->argv[3], .time_ms = -1, .deliveries = -1};
    if (!read_ms(call, call->argv[4], "ERR Invalid min-idle-time argument for XCLAIM", &c->idle_ms)) return false;
    c->ids = count_ids(call);
    for (size_t i = 5 + c->ids; i < call->argc; i++)
        if (!read_option(call, &i, c)) return false;
    if (c->time_ms < 0 || c->time_ms > call->now_ms) c->time_ms = call->now_ms;
    return true;
}

static void put_claimed(struct call *call, const struct stream *s, struct stream_id id, bool just_id, struct buf *claimed) {
    struct buf *out = call->out;
    call->out = claimed;
    if (just_id) reply_id(claimed, id);
    else reply_entry(call, s, entries_below(s, id));
    call->out = out;
}

/* `pending`: NULL if the entry is not pending. */
static bool is_due(const struct call *call, const struct claim *c, const struct group_pending *pending) {
    return pending ? c->idle_ms <= 0 || group_is_released(pending) || call->now_ms - pending->time_ms >= c->idle_ms : c->force;
}

/* Gives one entry to the consumer, and appends it to `claimed`. Returns false if it is not in the stream, or not pending for long enough. */
static bool claim_one(struct call *call, struct stream *s, struct group *g, const struct claim *c, struct stream_id id, struct buf *claimed) {
    struct group_pending pending = {.deliveries = 1};
    bool is_pending = find_pending(s, g->hash, id, &pending), exists = has_entry(s, id);
    if (!exists && is_pending && !may_arrive(call, s, &pending)) {
        remove_pending(call, s, g->hash, id);
        open_again(call, s);
    }
    if (!exists || !is_due(call, c, is_pending ? &pending : NULL)) return false;
    put_claimed(call, s, id, c->just_id, claimed);
    struct group_entry entry = entry_for_group(call, s, entries_below(s, id));
    if (c->deliveries >= 0) pending.deliveries = (uint64_t)c->deliveries;
    else if (!c->just_id) pending.deliveries = group_count_delivery(pending.deliveries);
    pending.time_ms = c->time_ms;
    pending.consumer = c->consumer;
    pending.writer = entry.writer;
    pending.counter = entry.counter;
    if (!g->has_own) write_position(call, s, g, call->argv[2]);
    write_pending(call, s, g->hash, id, &pending);
    open_again(call, s);
    return true;
}

/* The size of the entries that XCLAIM would reply with. An id may be named many times. */
static uint64_t claimed_bytes(struct call *call, const struct stream *s, const struct group *g, const struct claim *c) {
    uint64_t bytes = 0;
    for (size_t i = 0; i < c->ids && !c->just_id; i++) {
        struct stream_id id;
        struct group_pending pending;
        if (!read_id(call, call->argv[5 + i], 0, ID_STRICT, &id, NULL) || !has_entry(s, id)) continue;
        if (is_due(call, c, find_pending(s, g->hash, id, &pending) ? &pending : NULL)) bytes += entry_reply_bytes(s, entries_below(s, id));
    }
    return bytes;
}

/* XCLAIM key group consumer min-idle-time id ... [options] */
static void cmd_xclaim(struct call *call) {
    struct stream s;
    struct group g;
    struct claim claim;
    struct buf claimed = {0};
    size_t count = 0;
    if (!open_both(call, &s, &g)) return;
    if (read_claim(call, &claim) && !call_would_exceed(call, call->out->len, claimed_bytes(call, &s, &g, &claim))) {
        if (stream_id_compare(claim.last, group_last(&g.position)) > 0) {
            g.position.base = claim.last;
            write_position(call, &s, &g, call->argv[2]);
            open_again(call, &s);
        }
        for (size_t i = 0; i < claim.ids; i++) {
            struct stream_id id;
            if (read_id(call, call->argv[5 + i], 0, ID_STRICT, &id, NULL)) count += claim_one(call, &s, &g, &claim, id, &claimed);
        }
        see_consumer(call, &s, g.hash, claim.consumer, count > 0);
        resp_array(call->out, count);
        buf_put_bytes(call->out, buf_bytes(&claimed));
    }
    buf_fini(&claimed);
    close_group(&g);
}

/* ---------------------------------------------------------------- XAUTOCLAIM */

#define LOOKS 10                       /* for each entry that is wanted, so many are looked at */
#define AUTO_COUNT_MAX (INT64_MAX / 16) /* as in Redis */
#define ROOM_COUNT_MAX (INT64_C(1) << 40) /* Redis reserves memory for all, and fails beyond its limits */

/* Finds the entries to claim or to drop. Returns their number, and the id from which the next call is to go on. */
struct found {
    struct stream_id *ids;
    size_t count, cap;
};

static void add_found(struct found *f, struct stream_id id) {
    if (f->count == f->cap) f->ids = mem_realloc(f->ids, (f->cap = f->cap ? 2 * f->cap : 8) * sizeof *f->ids);
    f->ids[f->count++] = id;
}

/* Looks for entries that were delivered long enough ago, and for those that were removed from the stream. *next becomes the id from which
 * the next call is to go on, or 0-0 at the end. */
static void find_idle(const struct call *call, const struct stream *s, uint64_t group, int64_t idle_ms, int64_t count, struct found *idle,
                      struct found *gone, struct stream_id *next) {
    struct group_walk walk = walk_pending(s, group, *next);
    struct group_pending pending;
    struct stream_id id;
    for (int64_t looks = count * LOOKS; looks && count && next_pending(s, &walk, &id, &pending); looks--) {
        bool exists = has_entry(s, id);
        if (exists ? idle_ms > 0 && !group_is_released(&pending) && call->now_ms - pending.time_ms < idle_ms : may_arrive(call, s, &pending)) continue;
        add_found(exists ? idle : gone, id);
        count--;
    }
    if (!next_pending(s, &walk, next, &pending)) *next = (struct stream_id){0};
}

struct auto_options {
    int64_t idle_ms, count;
    struct stream_id start;
    bool just_id;
};

/* min-idle-time start [COUNT count] [JUSTID]. Returns false after an error. */
static bool read_auto_options(struct call *call, struct auto_options *o) {
    *o = (struct auto_options){.count = 100};
    if (!read_ms(call, call->argv[4], "ERR Invalid min-idle-time argument for XAUTOCLAIM", &o->idle_ms)) return false;
    if (!read_border(call, call->argv[5], 0, next_id, START_ERROR, &o->start)) return false;
    for (size_t i = 6; i < call->argc; i++) {
        if (bytes_is(call->argv[i], "justid")) {
            o->just_id = true;
        } else if (bytes_is(call->argv[i], "count") && i + 1 < call->argc) {
            if (bytes_to_i64(call->argv[++i], &o->count) && o->count >= 1 && o->count <= AUTO_COUNT_MAX) continue;
            return call_fail(call, "ERR COUNT must be > 0");
        } else {
            return call_fail(call, ERROR_SYNTAX);
        }
    }
    return true;
}

static void auto_claim(struct call *call, struct stream *s, struct group *g, const struct auto_options *o) {
    struct claim claim = {.consumer = call->argv[3], .time_ms = call->now_ms, .deliveries = -1, .just_id = o->just_id};
    struct found idle = {0}, gone = {0};
    struct stream_id next = o->start;
    struct buf claimed = {0};
    find_idle(call, s, g->hash, o->idle_ms, o->count, &idle, &gone, &next);
    for (size_t i = 0; i < gone.count; i++) remove_pending(call, s, g->hash, gone.ids[i]);
    if (gone.count) open_again(call, s);
    for (size_t i = 0; i < idle.count; i++) claim_one(call, s, g, &claim, idle.ids[i], &claimed);
    see_consumer(call, s, g->hash, claim.consumer, idle.count > 0);
    resp_array(call->out, 3);
    reply_id(call->out, next);
    resp_array(call->out, idle.count);
    buf_put_bytes(call->out, buf_bytes(&claimed));
    resp_array(call->out, gone.count);
    for (size_t i = 0; i < gone.count; i++) reply_id(call->out, gone.ids[i]);
    buf_fini(&claimed);
    mem_free(idle.ids);
    mem_free(gone.ids);
}

/* XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID] */
static void cmd_xautoclaim(struct call *call) {
    struct auto_options o;
    struct stream s;
    struct group g;
    if (!read_auto_options(call, &o) || !open_both(call, &s, &g)) return;
    if (o.count > ROOM_COUNT_MAX) resp_error(call->out, "ERR Insufficient memory, failed allocating transient memory, COUNT too high.");
    else auto_claim(call, &s, &g, &o);
    close_group(&g);
}

/* --------------------------------------------------------------------- XNACK */

struct release {
    size_t first, count; /* the ids' position in argv */
    int64_t deliveries;  /* the new number of deliveries; -1: as before, or one less if `is_silent` */
    bool is_silent, force;
};

/* mode IDS numids id ... [RETRYCOUNT count] [FORCE]. Returns false after an error. */
static bool read_release(struct call *call, struct release *r) {
    *r = (struct release){.deliveries = bytes_is(call->argv[3], "fatal") ? INT64_MAX : -1, .is_silent = bytes_is(call->argv[3], "silent")};
    if (r->deliveries < 0 && !r->is_silent && !bytes_is(call->argv[3], "fail")) return call_fail(call, "ERR mode must be SILENT, FAIL, or FATAL");
    for (size_t at = 4; at < call->argc; at++) {
        bool more = at + 1 < call->argc;
        int64_t count;
        if (bytes_is(call->argv[at], "ids") && more) {
            if (!bytes_to_i64(call->argv[++at], &count) || count < 1 || count > INT32_MAX)
                return call_fail(call, "ERR numids must be a positive integer");
            if ((uint64_t)count >= call->argc - at) return call_fail(call, "ERR number of IDs doesn't match numids");
            r->first = at + 1;
            at += r->count = (size_t)count;
        } else if (bytes_is(call->argv[at], "retrycount") && more) {
            if (!call_integer(call, call->argv[++at], &r->deliveries)) return false;
            if (r->deliveries < 0) return call_fail(call, "ERR Invalid RETRYCOUNT value, must be >= 0");
        } else if (bytes_is(call->argv[at], "force")) {
            r->force = true;
        } else {
            return reply_names(call, "ERR Unrecognized XNACK option '%.*s'%.*s", call->argv[at], (struct bytes){0}), false;
        }
    }
    for (size_t i = 0; i < r->count; i++)
        if (!read_id(call, call->argv[r->first + i], 0, ID_STRICT, &(struct stream_id){0}, NULL)) return false;
    return r->count || call_fail(call, "ERR syntax error, expected IDS keyword");
}

static bool release_one(struct call *call, struct stream *s, struct group *g, const struct release *r, struct stream_id id) {
    struct group_pending pending = {0};
    if (!find_pending(s, g->hash, id, &pending) && !(r->force && has_entry(s, id))) return false;
    if (has_entry(s, id)) {
        struct group_entry entry = entry_for_group(call, s, entries_below(s, id));
        pending.writer = entry.writer;
        pending.counter = entry.counter;
    }
    pending.deliveries = r->deliveries >= 0 ? (uint64_t)r->deliveries : pending.deliveries - (r->is_silent && pending.deliveries);
    pending.time_ms = 0;
    pending.consumer = bytes_str("");
    if (!g->has_own) write_position(call, s, g, call->argv[2]);
    write_pending(call, s, g->hash, id, &pending);
    open_again(call, s);
    return true;
}

static void cmd_xnack(struct call *call) {
    struct stream s;
    struct group g;
    struct release r;
    struct stream_id id;
    int64_t count = 0;
    if (!open_both(call, &s, &g)) return;
    if (read_release(call, &r)) {
        for (size_t i = 0; i < r.count; i++)
            if (read_id(call, call->argv[r.first + i], 0, ID_STRICT, &id, NULL)) count += release_one(call, &s, &g, &r, id);
        resp_integer(call->out, count);
    }
    close_group(&g);
}

static const struct command rows[] = {
    {"xpending", cmd_xpending, -3, COMMAND_READ, USES("RO access 1"), "nondeterministic_output", "key group [[IDLE min-idle-time] start end count [consumer]]",
     "5.0.0", "O(N) for N pending entries, and O(log(N)+M) for M entries returned", "Get the entries that were delivered and are not acknowledged",
     .on_leaf = ON_LEAF_UPSTREAM},
    {"xclaim", cmd_xclaim, -6, COMMAND_WRITE | COMMAND_LOOKS | COMMAND_NO_NUMBER, USES("RW update 1"), "fast nondeterministic_output",
     "key group consumer min-idle-time id [id ...] [IDLE ms] [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]", "5.0.0",
     "O(log(N)) for each id", "Give pending entries to another consumer", ORDERED},
    {"xautoclaim", cmd_xautoclaim, -6, COMMAND_WRITE | COMMAND_LOOKS | COMMAND_NO_NUMBER, USES("RW delete 1"), "fast nondeterministic_output",
     "key group consumer min-idle-time start [COUNT count] [JUSTID]", "6.2.0", "O(log(N)) for each entry",
     "Give entries to another consumer that have been pending for long", ORDERED},
    {"xnack", cmd_xnack, -7, COMMAND_WRITE, USES("RW update 1"), "fast",
     "key group (SILENT | FAIL | FATAL) IDS numids id [id ...] [RETRYCOUNT count] [FORCE]", "8.8.0", "O(log(N)) for each id",
     "Release pending entries, so that any consumer can claim them at once", ORDERED},
};
COMMAND_TABLE(group_claim_commands, "stream", rows);
