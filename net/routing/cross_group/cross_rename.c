#include "net/routing/cross_group/cross_rename.h"

#include "core/minmax.h"
#include "net/routing/forwarding/forward_call.h"
#include "net/routing/locating/locate.h"
#include "net/routing/cross_group/rename_steps.h"

#define RETRIES_US 15000000
#define PATIENCE_MS 10U
#define PATIENCE_DOUBLINGS 6U
#define PATIENCE_MS_STAGED 4000U /* a retry would transfer a large key again */
#define PAUSE_MS "10"
#define AWAIT_MS "1000"

struct side {
    size_t at; /* the key's index in argv */
    unsigned database, group;
    bool may_be_reserved;
};

struct renaming {
    enum { IDLE, READING, WRITING, DELETING, PAUSING, ENDING } stage;
    struct side from, to;
    bool replaces, has_more;
    enum { COPIED_NOTHING, COPIED_TO_NEW_NAME, COPIED_OVER_VALUE } copied;
    bool has_yielded, may_restart;
    unsigned reads, retries; /* reads: in this attempt */
    int64_t until_us;        /* the retry deadline */
    struct buf reply;
};

static void end_renaming(struct session *s, void *state) {
    struct renaming *r = state;
    (void)s;
    buf_fini(&r->reply);
    *r = (struct renaming){0};
}

static const struct wait_reason RENAMING = {.name = "rename", .state_bytes = sizeof(struct renaming), .cancel = end_renaming};

bool cross_rename_has_begun(const struct session *s) {
    const struct renaming *r = wait_state(s, &RENAMING);
    return r && r->stage != IDLE;
}

static bool moves(const struct call *call) { return call->command->split != SPLIT_COPY; }

/* ----------------------------------------------------------------- requests */

static void send_step(const struct call *call, enum rename_step step, unsigned group, struct bytes *argv) {
    const struct command *c = rename_step_command(step);
    struct forward_options kind = {call->command, group, c->flags & COMMAND_WRITE && step != STEP_READ, .is_alone = true};
    argv[0] = bytes_str(c->name);
    forward_begin(call->session, &kind, &(struct attached){0});
    forward_put_command(call->session, c, argv, (size_t)c->arity);
}

/* RENAME a b and RENAME b a get different timeouts, so that they do not retry in lockstep. */
static unsigned patience_ms(const struct call *call, const struct renaming *r) {
    if (r->reads > 1) return PATIENCE_MS_STAGED;
    return (bytes_compare(call->argv[1], call->argv[2]) < 0 ? 4 : 1) * PATIENCE_MS << min_u64(r->retries, PATIENCE_DOUBLINGS);
}

static void send_on_key(const struct call *call, struct renaming *r, enum rename_step step, unsigned flags, struct bytes records) {
    struct side *side = step == STEP_READ || step == STEP_DELETE ? &r->from : &r->to, *other = side == &r->to ? &r->from : &r->to;
    bool hurries = other->may_be_reserved && step != STEP_UNDO; /* a copy must not outlast a logout */
    unsigned numbers[] = {side->database, flags | (moves(call) ? STEP_MOVES : 0U), hurries ? patience_ms(call, r) : 0};
    char digits[3][24];
    struct bytes argv[] = {[1] = call->argv[side->at], [5] = records};
    for (size_t i = 0; i < 3; i++) argv[2 + i] = bytes_of(digits[i], bytes_from_i64(numbers[i], digits[i]));
    if (!side->may_be_reserved) {
        struct key_groups where = {.slot_map = host_slot_map(call->session->host)};
        key_groups_add(&where, side->database, argv[1]);
        side->group = where.group;
    }
    side->may_be_reserved = true;
    send_step(call, step, side->group, argv);
}

static void read_source(const struct call *call, struct renaming *r) {
    send_on_key(call, r, STEP_READ, r->reads++ ? 0 : STEP_FIRST, (struct bytes){0});
    r->stage = READING;
}

/* The source may be old and replicated, so its copy must not depend on one node. */
static void write_target(const struct call *call, struct renaming *r, struct bytes records) {
    unsigned flags = (r->reads == 1 ? STEP_FIRST : 0U) | (r->replaces || r->copied ? STEP_REPLACES : 0U);
    r->has_more = records.len && records.data[--records.len];
    if (!r->has_more && !r->copied) flags |= STEP_YIELDS;
    send_on_key(call, r, STEP_WRITE, flags, records);
    if (!r->has_more && moves(call)) send_step(call, STEP_AWAIT, r->to.group, (struct bytes[]){{0}, bytes_str("1"), bytes_str(AWAIT_MS)});
    r->stage = WRITING;
}

static void release(const struct call *call, struct renaming *r, const char *pause_ms) {
    struct bytes argv[] = {{0}, bytes_str(pause_ms)};
    if (r->from.may_be_reserved) send_step(call, STEP_RELEASE, r->from.group, argv);
    if (r->to.may_be_reserved) send_step(call, STEP_RELEASE, r->to.group, argv);
    r->from.may_be_reserved = r->to.may_be_reserved = false;
}

/* ------------------------------------------------------------------ replies */

static void finish(const struct call *call, struct renaming *r, struct bytes reply) {
    buf_put_bytes(&r->reply, reply);
    release(call, r, "0");
    r->stage = ENDING;
}

static void retry(const struct call *call, struct renaming *r) {
    if (!r->retries++) r->until_us = call->mono_us + RETRIES_US;
    r->reads = 0;
    if (call->mono_us >= r->until_us) {
        finish(call, r,
               bytes_str("-TRYAGAIN one of the two keys stays busy, or is moving to another group, or its node has only save and is "
                         "writing a checkpoint; the source is unchanged\r\n"));
    } else if (r->stage == DELETING && !r->has_yielded) { /* the target stays reserved, so no client has used the outdated copy */
        r->has_yielded = true;
        read_source(call, r);
    } else {
        release(call, r, PAUSE_MS);
        r->stage = PAUSING;
    }
}

static void succeed(const struct call *call, struct renaming *r) {
    finish(call, r, bytes_str(call->command->split == SPLIT_RENAME ? "+OK\r\n" : ":1\r\n"));
}

static void take_done(const struct call *call, struct renaming *r, bool has_replaced) {
    if (!r->has_more && !r->copied) r->copied = has_replaced ? COPIED_OVER_VALUE : COPIED_TO_NEW_NAME;
    if (r->has_more) {
        read_source(call, r);
    } else if (r->stage == WRITING && moves(call)) {
        send_on_key(call, r, STEP_DELETE, r->has_yielded ? 0 : STEP_YIELDS, (struct bytes){0});
        r->stage = DELETING;
    } else {
        r->from.may_be_reserved = !moves(call);
        succeed(call, r);
    }
}

static void take_result(const struct call *call, struct renaming *r, int64_t result) {
    if ((result == STEP_DONE || result == STEP_REPLACED) && r->stage != READING) {
        take_done(call, r, result == STEP_REPLACED);
    } else if (result == STEP_MISSING && r->copied == COPIED_OVER_VALUE) { /* the old value is lost, so the delete counts as later */
        succeed(call, r);
    } else if (result == STEP_MISSING) {
        r->from.may_be_reserved = r->retries > 0;
        if (r->copied) send_on_key(call, r, STEP_UNDO, 0, (struct bytes){0});
        finish(call, r, bytes_str(moves(call) ? "-ERR no such key\r\n" : ":0\r\n"));
    } else if (result == STEP_EXISTS || result == STEP_REVOKED) {
        finish(call, r, bytes_str(call->command->split != SPLIT_RENAME ? ":0\r\n" : call->session->resp3 ? "_\r\n" : "$-1\r\n"));
    } else {
        retry(call, r);
    }
}

/* A restarted RENAMENX would take its own copy for an existing key. */
static void end_pause(const struct call *call, struct renaming *r) {
    struct location where;
    locate_call(call, &where);
    if (!(where.used & KEYS_DECIDED))
        read_source(call, r);
    else if (!r->may_restart || (r->copied && !r->replaces))
        finish(call, r, bytes_str("-TRYAGAIN one of the two keys is moving to the voters; the source is unchanged\r\n"));
}

static void take_reply(const struct call *call, struct renaming *r, struct bytes reply) {
    if (r->stage == PAUSING)
        end_pause(call, r);
    else if (reply_is_error(reply))
        finish(call, r, reply);
    else if (r->stage == READING && reply.len && reply.data[0] == '$')
        write_target(call, r, reply_take_text(&reply));
    else
        take_result(call, r, reply.len && reply.data[0] == ':' ? reply_take_line(&reply) : STEP_AGAIN);
}

/* The first reply counts, unless a later one is an error. */
static void take_replies(const struct call *call, struct renaming *r) {
    struct buf first = {0}, later = {0};
    while (routing_has_pending(call->session)) forward_take_reply(call->session, first.len ? &later : &first);
    if (!call->session->closing && r->stage != ENDING) take_reply(call, r, buf_bytes(reply_is_error(buf_bytes(&later)) ? &later : &first));
    buf_fini(&first);
    buf_fini(&later);
}

/* ------------------------------------------------------------------ running */

static bool read_options(struct call *call, struct renaming *r) {
    for (size_t i = 3; i < call->argc; i++) {
        unsigned number;
        if (bytes_is(call->argv[i], "replace")) {
            r->replaces = true;
        } else if (bytes_is(call->argv[i], "db") && i + 1 < call->argc) {
            if (!call_database(call, call->argv[++i], &number)) return false;
            r->to.database = databases_stored(&call->node->databases, number);
        } else {
            return call_fail(call, ERROR_SYNTAX);
        }
    }
    return true;
}

static bool begin(struct call *call) {
    struct renaming r = {.from = {1, .database = call->database}, .to = {2, .database = call->database}};
    r.replaces = call->command->split == SPLIT_RENAME;
    if (!read_options(call, &r)) return false;
    read_source(call, &r);
    *(struct renaming *)wait_keep(call->session, &RENAMING) = r;
    return true;
}

bool cross_rename_advance(struct call *call, bool *must_restart) {
    struct session *s = call->session;
    if (!cross_rename_has_begun(s)) return !begin(call);
    struct renaming *r = wait_state(s, &RENAMING);
    r->may_restart = must_restart;
    take_replies(call, r);
    if (routing_has_pending(s)) return false;
    if (must_restart) *must_restart = r->stage == PAUSING && !s->closing;
    buf_put_bytes(call->out, buf_bytes(&r->reply));
    end_renaming(s, r);
    return true;
}
