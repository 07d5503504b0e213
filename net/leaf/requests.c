/* A held read is packed like any request, so that it can still be forwarded. It counts as paused, so routing resumes it in its turn, and
 * only when its client has read the earlier replies. */
#include "net/leaf/requests.h"

#include "net/clients/tracking.h"
#include "net/commands/engine/on_leaf.h"
#include "net/commands/engine/timed.h"
#include "net/leaf/wire/commands.h"
#include "net/routing/forward_call.h"

static void *state_of(const struct session *s, enum leaf_service service) { return upstream_state(s->host->upstream, service); }
static bool is_offline(const struct session *s) { return upstream_stage(s->host->upstream) == UPSTREAM_OFFLINE; }

static struct leaf_batch *batch_of(struct session *s) {
    struct leaf_batch *b = forwarding_batch(forward_sender(s, DESTINATION_SOLE));
    if (!s->routing->count) *b = (struct leaf_batch){0};
    return b;
}

bool requests_have_watch(struct session *s) { return batch_of(s)->has_watch; }

/* Returns true if the batch may write a key of the call. */
static bool look_up_keys(struct leaf_batch *b, const struct call *call, bool writes) {
    struct description d = {.made = false};
    bool is_written = false;
    description_make(call, &d);
    for (size_t i = 0; i < d.keys; i++) {
        uint64_t bit = hash_content(call->argv[d.at[i].at], 0) % (8 * sizeof b->written);
        is_written |= b->written[bit / 64] >> bit % 64 & 1;
        b->written[bit / 64] |= (uint64_t)writes << bit % 64;
    }
    if (writes && call->command->flags & (COMMAND_SCRIPT | COMMAND_EVERY_SHARD)) memset(b->written, 0xff, sizeof b->written);
    description_fini(&d);
    return is_written;
}

static void tell_services(struct call *call) {
    for (enum leaf_service i = 0; i < LEAF_SERVICES; i++)
        if (local_commands[i] && local_commands[i]->forwards) local_commands[i]->forwards(state_of(call->session, i), call);
}

/* ------------------------------------------------------------------ packing */

static void put_command(struct buf *out, const struct command *c, const struct bytes *argv, size_t argc) {
    commands_pack_command(out, bytes_str(command_number(c) < command_count() ? "" : c->name), argv, argc);
}

static struct forwarded *add_request(const struct call *call, struct forward_options kind) {
    struct session *s = call->session;
    const struct transaction *t = call_is_exec(call) ? s->transaction : NULL;
    kind.command = call->command;
    struct forwarded *e = forward_add(s, &kind);
    struct request_head head = {e->number, t ? REQUEST_TRANSACTION : 0, s->database, s->request_tag, .count = !t};
    head.flags |= e->tracks ? REQUEST_TRACKS : 0U;
    head.watches = s->transaction ? s->transaction->watches_elsewhere : 0;
    for (const struct queued *q = t ? t->first : NULL; q; q = q->next) head.count += command_is_queued_upstream(q->command);
    commands_pack_head(&e->bytes, &head);
    for (const struct queued *q = t ? t->first : NULL; q; q = q->next)
        if (command_is_queued_upstream(q->command)) put_command(&e->bytes, q->command, q->argv, q->argc);
    if (!t) put_command(&e->bytes, call->command, call->argv, call->argc);
    e->keeps_database = true;
    s->routing->bytes += commands_cost(buf_bytes(&e->bytes));
    return e;
}

/* --------------------------------------------------------------- held reads */

/* A held read as a call again. Its session has the database and the CLIENT CACHING of that time. */
struct held_call {
    struct call call;
    struct packed_command command;
    unsigned selected;
    bool flips_caching;
};

static void held_call_begin(struct held_call *r, const struct forwarded *e, struct buf *out) {
    struct session *s = e->sender->session;
    struct unpacker u = {buf_bytes(&e->bytes), false};
    struct now now = node_now(s->host->node);
    *r = (struct held_call){.selected = s->database, .flips_caching = s->tracking && tracking_notes_reads(s) != e->tracks};
    s->database = (unsigned)commands_unpack_head(&u).database;
    commands_unpack_command(&u, SIZE_MAX, &r->command);
    r->call = (struct call){s->host->node,
                            e->command,
                            r->command.argv,
                            r->command.argc,
                            out,
                            now.wall_ms,
                            now.mono_us,
                            s,
                            .in_transaction = true,
                            .no_touch = s->no_touch,
                            .database = (uint8_t)s->database};
    if (r->flips_caching) tracking_except(s, !tracking_excepts(s));
    resp_speak(s->resp3);
}

static void held_call_end(struct held_call *r) {
    struct session *s = r->call.session;
    if (r->flips_caching) tracking_except(s, !tracking_excepts(s));
    s->database = r->selected;
    mem_free(r->command.argv);
}

static struct forwarded *release_first(struct leaf_batch *b) {
    struct forwarded *e = b->held;
    local_commands[LEAF_COPIES]->release(state_of(e->sender->session, LEAF_COPIES), e->held);
    b->held = e->later;
    e->held = e->later = NULL;
    e->is_paused = false;
    return e;
}

static void forward_held(struct leaf_batch *b) {
    while (b->held) {
        struct forwarded *e = release_first(b);
        struct held_call r;
        held_call_begin(&r, e, NULL);
        tell_services(&r.call);
        held_call_end(&r);
        e->writes = command_has_effects(e->command);
        forward_queue(e);
    }
}

/* A read of a key that the batch writes would find its copy invalid, and take a second round trip. */
bool requests_hold(struct call *call) {
    struct session *s = call->session;
    struct leaf_batch *b = batch_of(s);
    if (s->routing->writes && look_up_keys(b, call, false)) return false;
    void *handle = local_commands[LEAF_COPIES]->hold(state_of(s, LEAF_COPIES), call, b->has_forwarded);
    if (!handle) return false;
    struct forwarded *e = add_request(call, (struct forward_options){0});
    e->held = handle;
    e->is_paused = true;
    *(b->held ? &b->last_held->later : &b->held) = e;
    b->last_held = e;
    if (s->routing->count == 1) worker_add_ready(s->worker, s); /* no reply will wake it */
    return true;
}

static enum local_outcome run_held(struct forwarded *e) {
    struct session *s = e->sender->session;
    const struct name *names = s->names.newest;
    struct buf reply = {0};
    struct held_call r;
    held_call_begin(&r, e, &reply);
    enum local_outcome outcome = local_commands[LEAF_COPIES]->resume(state_of(s, LEAF_COPIES), e->held, &r.call);
    held_call_end(&r);
    names_forget(&s->names, names);
    buf_fini(outcome == LOCAL_ANSWERED ? &e->bytes : &reply);
    if (outcome == LOCAL_ANSWERED) e->bytes = reply;
    return outcome;
}

/* If one held read is forwarded, the rest go with it, or each could take a round trip of its own. */
static void resume_held(struct forwarded *e) {
    struct session *s = e->sender->session;
    struct leaf_batch *b = forwarding_batch(e->sender);
    enum local_outcome outcome = s->closing ? LOCAL_FORWARD : run_held(e);
    if (outcome == LOCAL_WAITS) return;
    if (outcome == LOCAL_ANSWERED || s->closing || is_offline(s)) {
        release_first(b)->state = outcome == LOCAL_ANSWERED ? FORWARDED_REPLIED : FORWARDED_REFUSED;
        return;
    }
    forward_held(b);
    forward_send_queued(e->sender);
}

static void resume(struct forwarded *paused) { (paused->held ? resume_held : forwarding_resume)(paused); }

static void drop_sender(struct sender *sender) {
    while (forwarding_batch(sender)->held) release_first(forwarding_batch(sender));
    forwarding_drop_sender(sender);
}

const struct carrier leaf_carrier = {forwarding_add_sender, drop_sender, forwarding_send, forwarding_unblock, resume};

/* --------------------------------------------------------------- forwarding */

static bool note_call(struct leaf_batch *b, struct call *call) {
    bool writes = command_has_effects(call->command);
    tell_services(call);
    if (writes) look_up_keys(b, call, true);
    return writes;
}

static void run_nothing(struct call *call) { (void)call; }

/* Also counts the commands, and shows them in MONITOR. Returns true if one writes. */
static bool note_queued(struct leaf_batch *b, const struct call *exec) {
    struct session *s = exec->session;
    unsigned selected = s->database;
    bool writes = false;
    for (const struct queued *q = s->transaction->first; q; q = q->next) {
        struct call call = {exec->node,
                            q->command,
                            q->argv,
                            q->argc,
                            exec->out,
                            exec->now_ms,
                            exec->mono_us,
                            s,
                            .in_transaction = true,
                            .database = (uint8_t)selected};
        if (q->command->flags & COMMAND_SELECTS) call_is_database(&call, q->argv[1], &selected);
        if (!command_may_go_upstream(q->command)) continue;
        writes |= note_call(b, &call);
        command_timed(s, &call, exec->out->len, run_nothing);
    }
    return writes;
}

void requests_add(struct call *call, bool is_alone) {
    struct session *s = call->session;
    const struct command *c = call->command;
    struct leaf_batch *b = batch_of(s);
    forward_held(b);
    bool writes = call_is_exec(call) ? note_queued(b, call) : note_call(b, call);
    bool blocks = c->flags & COMMAND_WAITS || c->fan_out == FAN_OUT_WRITES || c->fan_out == FAN_OUT_AWAIT;
    forward_queue(add_request(call, (struct forward_options){.writes = writes, .blocks = blocks, .is_alone = is_alone}));
    if (c->watches) transaction_watch_elsewhere(s, DESTINATION_SOLE, call->argc - 1);
    b->has_forwarded = true;
    b->has_watch |= c->watches;
}

bool requests_forward(struct call *call, bool is_alone) {
    if (is_offline(call->session)) {
        forwarding_put_down_error(call->session->host, DESTINATION_SOLE, call->out);
        return false;
    }
    requests_add(call, is_alone);
    return true;
}
