#include "net/routing/cross_group/split_exec.h"

#include "net/engine/permit.h"
#include "net/options/options.h"
#include "net/routing/cross_group/cross_rename.h"
#include "net/routing/forwarding/forward_call.h"
#include "net/routing/forwarding/batching.h"
#include "net/routing/cross_group/merge_replies.h"
#include "net/routing/cross_group/multi_key.h"

#define ABORTED "-EXECABORT Transaction discarded because of: "

/* Where and when a command runs. The first three roles run within parts. */
enum role { IN_ONE_PART, IN_ALL_PARTS, BY_KEY, HERE_FIRST, HERE_LAST, HERE_BETWEEN, RENAMES };

struct entry {
    const struct queued *queued;
    enum role role;
    unsigned destination; /* for IN_ONE_PART */
    struct buf groups;    /* for BY_KEY: one byte per key */
    size_t from, to;      /* the command's reply within `replies` */
};

struct splitting {
    struct transaction *transaction;
    struct entry *entries;
    size_t count, at, round_end;
    enum { STAGE_FIRST, STAGE_ROUNDS, STAGE_LAST, STAGE_DONE } stage;
    bool is_by_group, has_run;
    bool has_part[GROUP_NUMBERS]; /* in this round, by destination */
    struct buf replies;
    struct buf failure; /* the reply of the first part that has not run */
};

static void end_splitting(struct session *s, void *state) {
    struct splitting *x = state;
    (void)s;
    for (size_t i = 0; i < x->count; i++) buf_fini(&x->entries[i].groups);
    mem_free(x->entries);
    if (x->transaction) transaction_free(x->transaction);
    buf_fini(&x->replies);
    buf_fini(&x->failure);
}

static const struct wait_reason SPLITTING = {.name = "transaction", .state_bytes = sizeof(struct splitting), .cancel = end_splitting};

bool split_exec_has_begun(const struct session *s) { return wait_state(s, &SPLITTING); }

/* A part is split again if a slot has moved meanwhile. */
bool split_exec_is_allowed(const struct session *s) {
    if (s->transaction->watches || s->transaction->watches_elsewhere) return false;
    return config_integer(s->host->config, OPTION_SPLIT_TRANSACTIONS) || (session_remote(s) && session_remote(s)->is_part);
}

/* ----------------------------------------------------------------- planning */

static enum role role_without_keys(const struct command *c, unsigned destination) {
    if (c->in_forwarded == IN_FORWARDED_BEFORE) return HERE_FIRST;
    if (c->in_forwarded == IN_FORWARDED_ALONG)
        return destination == SPLIT_BY_GROUP ? HERE_BETWEEN : destination == DESTINATION_LEADER ? HERE_LAST : IN_ONE_PART;
    if (c->flags & COMMAND_SELECTS) return IN_ALL_PARTS;
    return locate_is_local_only(c) || c->flags & COMMAND_PUBLISHES ? HERE_LAST : IN_ONE_PART;
}

/* True for a command of the client's node that would mean something else after the other commands, such as HELLO or SCRIPT FLUSH. WAIT
 * would miss their writes. */
static bool depends_on_order(const struct command *c) {
    unsigned flags = COMMAND_WRITE | COMMAND_SUBSCRIBED | COMMAND_NO_AUTH;
    return locate_is_local_only(c) && !c->in_forwarded && (c->flags & flags || c->fan_out);
}

bool split_exec_takes(const struct command *c) { return !depends_on_order(c) && !(c->flags & COMMAND_SWAPS); }

/* False: the command cannot run across groups. */
static bool plan_keys(struct entry *e, const struct call *call, const struct key_groups *keys) {
    enum split split = call->command->split;
    if (keys->has_keys) e->destination = keys->group;
    if (!keys->is_cross_group) return true;
    if (!split_is_by_key(split)) {
        e->role = RENAMES;
        return split != 0;
    }
    if (multi_key_locate(call, &e->groups))
        e->role = BY_KEY;
    else
        e->role = HERE_LAST; /* the command only produces its error */
    return true;
}

/* A command without keys joins the part of the previous command. Returns false after appending EXEC's error. */
static bool plan(struct splitting *x, struct call *exec, const struct location *where, unsigned destination) {
    unsigned selected = atomic_load(&exec->session->database), last = x->is_by_group ? where->key_groups.group : destination;
    for (const struct queued *q = exec->session->transaction->first; q; q = q->next) {
        const struct command *c = q->command;
        struct call call = call_of_queued(exec, q);
        struct location own = *where;
        struct entry *e = &x->entries[x->count++];
        *e = (struct entry){q, command_specs(c)->any ? IN_ONE_PART : role_without_keys(c, destination), .destination = last};
        call.database = (uint8_t)databases_stored(&exec->node->databases, selected);
        own.key_groups = (struct key_groups){.slot_map = where->key_groups.slot_map};
        own.local_only = c;
        if (x->is_by_group && command_specs(c)->any) key_groups_add_call(&own.key_groups, &call, call.database);
        if (x->is_by_group ? !split_exec_takes(c) : depends_on_order(c)) {
            locate_refuse_local_only(exec, &own);
            return false;
        }
        if (!plan_keys(e, &call, &own.key_groups)) {
            locate_refuse_keys(exec, c, &own.key_groups);
            return false;
        }
        if (c->flags & COMMAND_SELECTS) call_is_database(&call, q->argv[1], &selected);
        last = e->destination;
    }
    return true;
}

/* ------------------------------------------------------------------- rounds */

static void queue(struct session *s, const struct command *c, const struct bytes *argv, size_t argc) {
    s->transaction->refused |= !transaction_add(s, c, argv, argc);
}

static bool is_in_part(const struct entry *e, unsigned destination) {
    if (e->role == BY_KEY) return memchr(e->groups.data, (int)destination, e->groups.len);
    return e->role == IN_ALL_PARTS || (e->role == IN_ONE_PART && e->destination == destination);
}

static void send_part(const struct splitting *x, struct call *exec, unsigned destination) {
    struct session *s = exec->session;
    transaction_open(s);
    s->transaction->watches_elsewhere = x->transaction->watches_elsewhere;
    for (const struct entry *e = x->entries + x->at; e < x->entries + x->round_end; e++) {
        struct call call = call_of_queued(exec, e->queued);
        if (!is_in_part(e, destination)) continue;
        struct bytes *own = e->role == BY_KEY ? multi_key_part(&call, e->groups.data, destination, &call.argc) : NULL;
        queue(s, call.command, own ? own : call.argv, call.argc);
        mem_free(own);
    }
    forward_add_call(exec, (struct forward_options){.destination = destination, .is_alone = true, .is_part = x->is_by_group});
    transaction_discard(s);
}

/* With WATCH, even an empty part is sent, since it decides whether the rest runs. */
static void send_round(struct splitting *x, struct call *exec) {
    memset(x->has_part, 0, sizeof x->has_part);
    for (x->round_end = x->at; x->round_end < x->count && x->entries[x->round_end].role < HERE_BETWEEN; x->round_end++) {
        const struct entry *e = &x->entries[x->round_end];
        x->has_part[e->destination] |= e->role < BY_KEY || !x->is_by_group;
        for (size_t i = 0; i < e->groups.len; i++) x->has_part[e->groups.data[i]] = true;
    }
    for (unsigned destination = 0; destination < GROUP_NUMBERS; destination++)
        if (x->has_part[destination]) send_part(x, exec, destination);
}

static bool is_array(struct bytes reply) { return reply.len > 1 && reply.data[0] == '*' && reply.data[1] != '-'; }

static void put_failure(struct buf *out, struct bytes error) {
    size_t skipped = error.len > strlen(ABORTED) && memcmp(error.data, ABORTED, strlen(ABORTED)) == 0 ? strlen(ABORTED) : 1;
    if (!reply_is_error(error)) error = bytes_str("-ERR the reply of another node is malformed\r\n");
    buf_put_byte(out, '-');
    buf_put(out, error.data + skipped, error.len - skipped);
}

struct part {
    unsigned destination;
    struct buf reply;
    struct bytes rest; /* the replies to the part's commands; empty if it has not run */
};

static void take_entry(struct splitting *x, struct entry *e, struct part *parts, size_t count) {
    struct bytes replies[GROUP_NUMBERS], any = {0};
    const struct part *failed = NULL;
    for (struct part *p = parts; p < parts + count; p++) {
        if (!is_in_part(e, p->destination)) continue;
        replies[p->destination] = reply_take_whole(&p->rest);
        if (replies[p->destination].len)
            any = replies[p->destination];
        else
            failed = p;
    }
    e->from = x->replies.len;
    if (failed && !(e->role == IN_ALL_PARTS && any.len))
        put_failure(&x->replies, buf_bytes(&failed->reply));
    else if (e->role == BY_KEY)
        multi_key_merge(e->queued->command, buf_bytes(&e->groups), replies, &x->replies);
    else
        buf_put_bytes(&x->replies, any);
    e->to = x->replies.len;
}

static void take_round(struct splitting *x, struct session *s) {
    struct part parts[GROUP_NUMBERS];
    unsigned selected = atomic_load(&s->database);
    size_t count = 0;
    for (unsigned destination = 0; destination < GROUP_NUMBERS; destination++) {
        if (!x->has_part[destination]) continue;
        struct part *p = &parts[count++];
        *p = (struct part){.destination = destination};
        forward_take_reply(s, &p->reply);
        if (is_array(buf_bytes(&p->reply))) {
            p->rest = buf_bytes(&p->reply);
            reply_take_line(&p->rest);
            selected = atomic_load(&s->database);
            x->has_run = true;
        } else if (!x->failure.len) {
            buf_put_bytes(&x->failure, buf_bytes(&p->reply));
        }
    }
    atomic_store(&s->database, selected);
    for (; x->at < x->round_end; x->at++)
        if (x->entries[x->at].role <= BY_KEY) take_entry(x, &x->entries[x->at], parts, count);
    while (count) buf_fini(&parts[--count].reply);
}

/* ---------------------------------------------------------- single commands */

/* The command runs as a transaction of its own, so it behaves as in any transaction. If that waits, the session keeps it. */
static void run_here(struct splitting *x, struct call *exec, const struct queued *q) {
    struct session *s = exec->session;
    struct buf out = {0};
    struct call own = *exec;
    own.out = &out;
    if (!s->transaction) {
        transaction_open(s);
        queue(s, q->command, q->argv, q->argc);
        s->transaction->alone = q->command->flags & COMMAND_ALONE;
    }
    gate_run(&own);
    struct bytes reply = buf_bytes(&out);
    if (is_array(reply) && reply_take_line(&reply))
        buf_put_bytes(&x->replies, reply);
    else if (!s->wait.parked)
        put_failure(&x->replies, reply);
    buf_fini(&out);
}

static void run_single(struct splitting *x, struct call *exec, struct entry *e) {
    struct session *s = exec->session;
    struct call call = call_of_queued(exec, e->queued);
    call.out = &x->replies;
    call.database = (uint8_t)session_database(s);
    call.mono_us = exec->mono_us;
    e->from = x->replies.len;
    if (e->role != RENAMES && call.command->split)
        reply_arity(&call, call.command->name);
    else if (e->role != RENAMES)
        run_here(x, exec, e->queued);
    else if ((cross_rename_has_begun(s) || login_is_free(&s->login) || permit_queued(&call) == GATE_RUN) &&
             !cross_rename_advance(&call, NULL))
        forward_park(s, exec->argv, exec->argc);
    e->to = x->replies.len;
    x->has_run |= e->role != HERE_FIRST;
    x->at += !s->wait.parked;
}

/* ------------------------------------------------------------------ running */

static void advance(struct splitting *x, struct call *exec) {
    struct session *s = exec->session;
    struct entry *e = &x->entries[x->at];
    if (x->at == x->count) {
        x->stage++;
        x->at = 0;
    } else if (x->stage == STAGE_ROUNDS ? e->role >= HERE_BETWEEN : e->role == (x->stage == STAGE_FIRST ? HERE_FIRST : HERE_LAST)) {
        run_single(x, exec, e);
    } else if (x->stage != STAGE_ROUNDS) {
        x->at++;
    } else if (x->at < x->round_end) {
        take_round(x, s);
    } else {
        send_round(x, exec);
        if (routing_has_pending(s)) forward_park(s, exec->argv, exec->argc);
    }
}

static void put_replies(const struct splitting *x, struct buf *out) {
    resp_array(out, x->count);
    for (const struct entry *e = x->entries; e < x->entries + x->count; e++) {
        if (e->to > e->from)
            buf_put(out, x->replies.data + e->from, e->to - e->from);
        else
            put_failure(out, buf_bytes(&x->failure));
    }
}

void split_exec_resume(struct call *exec) {
    struct session *s = exec->session;
    struct splitting *x = wait_state(s, &SPLITTING);
    while (x->stage != STAGE_DONE && !x->failure.len && !s->wait.parked && (!s->closing || routing_has_pending(s))) advance(x, exec);
    if (s->wait.parked) return;
    if (x->has_run && !s->closing)
        put_replies(x, exec->out);
    else if (!x->is_by_group || !s->closing)
        buf_put_bytes(exec->out, buf_bytes(&x->failure));
}

void split_exec_begin(struct call *exec, const struct location *where, unsigned destination) {
    struct session *s = exec->session;
    struct splitting x = {0};
    unsigned changes;
    bool is_planned;
    do { /* retries if the slot map changes, which could put the commands on one key into two parts */
        end_splitting(s, &x);
        x = (struct splitting){.entries = mem_alloc(s->transaction->count * sizeof *x.entries),
                               .is_by_group = destination == SPLIT_BY_GROUP};
        changes = map_changes(s);
        is_planned = plan(&x, exec, where, destination);
    } while (is_planned && changes != map_changes(s));
    if (!is_planned) {
        end_splitting(s, &x);
        return;
    }
    bool has_waited = s->wait.reason;
    wait_restart(s, NULL);
    x.transaction = transaction_take(s);
    *(struct splitting *)wait_begin(s, &SPLITTING) = x;
    split_exec_resume(exec);
    if (!has_waited && !s->wait.parked) wait_end(s);
}
