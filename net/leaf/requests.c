/* A held read is packed like any request, so that it can still be forwarded. It counts as paused, so routing resumes it in its turn, and
 * only when its client has read the earlier replies. */
#include "net/leaf/requests.h"

#include "net/clients/tracking.h"
#include "net/engine/audit.h"
#include "net/engine/on_leaf.h"
#include "net/engine/timed.h"
#include "net/leaf/blocking.h"
#include "net/leaf/wire/commands.h"
#include "net/routing/forwarding/forward_call.h"

#define LATER_WORDS 512U /* 1 false positive in 200 if a batch uses 1,000 keys */

static void *state_of(const struct session *s, enum leaf_service service) { return upstream_state(s->host->upstream, service); }
static bool is_offline(const struct session *s) { return upstream_stage(s->host->upstream) == UPSTREAM_OFFLINE; }

static struct leaf_batch *batch_of(struct session *s) {
    struct leaf_batch *b = forwarding_batch(forward_sender(s, DESTINATION_SOLE));
    if (!s->routing->count) *b = (struct leaf_batch){0};
    return b;
}

bool requests_have_watch(struct session *s) { return batch_of(s)->has_watch; }

struct call_walk call_walk(const struct call *call) {
    struct call_walk w = {*call, .is_single = !call_is_exec(call)};
    if (w.is_single) return w;
    w.next = call->session->transaction->first;
    w.call.in_transaction = true;
    return w;
}

bool call_walk_next(struct call_walk *w) {
    bool has_call = w->is_single;
    for (w->is_single = false; w->next && !has_call; w->next = w->next->next) {
        const struct queued *q = w->next;
        unsigned selected;
        w->call.command = q->command;
        w->call.argv = q->argv;
        w->call.argc = q->argc;
        if (q->command->flags & COMMAND_SELECTS && call_is_database(&w->call, q->argv[1], &selected)) w->call.database = (uint8_t)selected;
        has_call = command_may_go_upstream(q->command);
    }
    return has_call;
}

static void tell_services(struct call *call, bool is_refused) {
    for (enum leaf_service i = 0; i < LEAF_SERVICES; i++) {
        const struct local_commands *l = local_commands[i];
        if (l && (is_refused ? l->refuses : l->forwards)) (is_refused ? l->refuses : l->forwards)(state_of(call->session, i), call);
    }
}

static void run_nothing(struct call *call) { (void)call; }

/* Also shows the commands in MONITOR. A held EXEC runs while its client is parked, which counts nothing. */
static void count_queued(const struct call *exec) {
    for (struct call_walk w = call_walk(exec); call_walk_next(&w);) command_timed(exec->session, &w.call, exec->out->len, run_nothing);
}

/* ------------------------------------------------------ the keys of a batch */

/* A Bloom filter. */
struct filter {
    uint64_t *words;
    size_t count;
};

/* Returns true if the filter had the hash before. */
static bool filter_probe(struct filter f, uint64_t hash, bool adds) {
    uint64_t *word = &f.words[hash % f.count], bits = UINT64_C(1) << (hash >> 58) | UINT64_C(1) << (hash >> 52) % 64;
    bool had = (*word & bits) == bits;
    if (adds) *word |= bits;
    return had;
}

static bool filter_probe_keys(struct filter f, const struct call *call, bool adds) {
    bool had_any = false;
    for (struct call_walk w = call_walk(call); call_walk_next(&w);) {
        struct description d = {.made = false};
        description_make(&w.call, &d);
        for (size_t i = 0; i < d.keys; i++) had_any |= filter_probe(f, hash_content(w.call.argv[d.at[i].at], 0), adds);
        description_fini(&d);
    }
    return had_any;
}

static struct filter written_by(struct leaf_batch *b) { return (struct filter){b->written, sizeof b->written / sizeof *b->written}; }

/* Returns false if the call may also use keys that it does not name. */
static bool note_keys(struct leaf_batch *b, const struct call *call, bool writes) {
    struct description d = {.made = false};
    description_make(call, &d);
    for (size_t i = 0; i < d.keys; i++) {
        uint64_t hash = hash_content(call->argv[d.at[i].at], 0);
        filter_probe(written_by(b), hash, writes);
        if (b->last_held) buf_put(&b->used_keys, &hash, sizeof hash);
    }
    description_fini(&d);
    bool uses_any_key = call->command->flags & (COMMAND_SCRIPT | COMMAND_EVERY_SHARD);
    b->writes_any_key |= writes && uses_any_key;
    return !uses_any_key && !call->command->fan_out && d.count == d.keys;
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

struct held {
    struct forwarded *request;
    void *handle;
    struct transaction *transaction; /* set for an EXEC */
    struct held *earlier;
    size_t later_keys; /* where the keys of later requests begin in `used_keys` */
};

/* A held read, unpacked into a call. Its session gets the database, transaction and CLIENT CACHING from when the read arrived. */
struct held_call {
    struct call call;
    struct packed_command command;
    struct held *held;
    struct transaction *transaction;
    const struct name *names;
    unsigned selected;
    bool flips_caching;
};

static void held_call_begin(struct held_call *r, const struct forwarded *e, struct buf *out) {
    static const struct bytes EXEC = {(const uint8_t *)"exec", 4};
    struct session *s = e->sender->session;
    struct unpacker u = {buf_bytes(&e->bytes), false};
    struct now now = node_now(s->host->node);
    *r = (struct held_call){.selected = s->database, .flips_caching = s->tracking && tracking_notes_reads(s) != e->tracks};
    r->held = e->held;
    r->names = s->names.newest;
    r->transaction = s->transaction;
    s->transaction = r->held->transaction;
    s->database = (unsigned)commands_unpack_head(&u).database;
    if (!s->transaction) commands_unpack_command(&u, SIZE_MAX, &r->command);
    r->call = (struct call){s->host->node,
                            e->command,
                            s->transaction ? &EXEC : r->command.argv,
                            s->transaction ? 1 : r->command.argc,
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
    r->held->transaction = s->transaction;
    transaction_return(s, r->transaction);
    names_forget(&s->names, r->names);
    mem_free(r->command.argv);
}

static void release(struct forwarded *e) {
    struct held *h = e->held;
    local_commands[LEAF_COPIES]->release(state_of(e->sender->session, LEAF_COPIES), h->handle);
    if (h->transaction) transaction_free(h->transaction);
    mem_free(h);
    e->held = NULL;
    e->is_paused = false;
}

/* A held call may write, as a deferred refresh does. */
static void release_to_forward(struct forwarded *e) {
    struct held_call r;
    held_call_begin(&r, e, NULL);
    tell_services(&r.call, false);
    held_call_end(&r);
    e->writes = command_has_effects(e->command);
    release(e);
}

/* A read of a key that the batch writes would find its copy invalid, and take a second round trip. */
bool requests_hold(struct call *call) {
    struct session *s = call->session;
    struct leaf_batch *b = batch_of(s);
    if (b->writes_any_key) return false;
    bool is_written = s->routing->writes && filter_probe_keys(written_by(b), call, false);
    void *handle = local_commands[LEAF_COPIES]->hold(state_of(s, LEAF_COPIES), call, b->has_forwarded, is_written);
    if (!handle) return false;
    if (call_is_exec(call)) {
        count_queued(call);
        s->routing->bytes += s->transaction->bytes;
    }
    struct forwarded *e = add_request(call, (struct forward_options){0});
    struct held *h = mem_alloc(sizeof *h);
    *h = (struct held){e, handle, transaction_take(s), b->last_held, b->used_keys.len};
    e->held = b->last_held = h;
    e->is_paused = true;
    if (s->routing->count == 1) worker_add_ready(s->worker, s); /* no reply will wake the session */
    return true;
}

void requests_fetch(struct call *call) {
    void *state = state_of(call->session, LEAF_COPIES), *handle = local_commands[LEAF_COPIES]->hold(state, call, false, false);
    if (handle) local_commands[LEAF_COPIES]->release(state, handle);
}

/* A held read runs after the later requests. It must not see their writes, or a newer value than their reads. */
static void release_conflicting(struct leaf_batch *b, struct held *h) {
    struct filter later = {(uint64_t[LATER_WORDS]){0}, LATER_WORDS};
    const uint64_t *hashes = (const void *)b->used_keys.data;
    for (size_t count = b->used_keys.len / sizeof *hashes; h;) {
        struct forwarded *e = h->request;
        struct held_call r;
        while (count > h->later_keys / sizeof *hashes) filter_probe(later, hashes[--count], true);
        held_call_begin(&r, e, NULL);
        bool stays = e->number > b->last_barrier && !filter_probe_keys(later, &r.call, false) &&
                     local_commands[LEAF_COPIES]->stays(state_of(r.call.session, LEAF_COPIES), h->handle, &r.call);
        if (!stays) filter_probe_keys(later, &r.call, true);
        held_call_end(&r);
        h = h->earlier;
        if (!stays) release_to_forward(e);
    }
}

static bool is_open_request(const struct forwarded *e) { return !e->held && !forwarded_has_ended(e); }

static void send_open_requests(struct sender *sender) {
    sender->unsent = NULL;
    for (struct forwarded *e = sender->session->routing->first; e; e = e->next)
        if (is_open_request(e)) forward_queue(e);
    forward_send_queued(sender);
}

static void send_batch(struct sender *sender) {
    struct leaf_batch *b = forwarding_batch(sender);
    struct held *h = b->last_held;
    b->last_held = NULL;
    while (h && h->request->number > sender->last_unsent->number) h = h->earlier;
    if (h) release_conflicting(b, h);
    buf_fini(&b->used_keys);
    (h ? send_open_requests : forwarding_send)(sender);
}

static enum local_outcome run_held(struct forwarded *e) {
    struct buf reply = {0};
    struct held_call r;
    held_call_begin(&r, e, &reply);
    enum local_outcome outcome = local_commands[LEAF_COPIES]->resume(state_of(r.call.session, LEAF_COPIES), r.held->handle, &r.call);
    held_call_end(&r);
    buf_fini(outcome == LOCAL_ANSWERED ? &e->bytes : &reply);
    if (outcome == LOCAL_ANSWERED) e->bytes = reply;
    return outcome;
}

/* If one held read is forwarded, the rest go with it, or each could take a round trip of its own. Only a batch's first lease goes alone.
 * A session has one batch at a time, so the replies of later requests must come first. */
static void forward_held(struct leaf_batch *b, struct forwarded *first) {
    struct forwarded *open = first;
    while (open && !is_open_request(open)) open = open->next;
    if (open) {
        forwarding_resume(open);
        return;
    }
    b->has_missed = false;
    for (struct forwarded *e = first; e; e = b->goes_alone ? NULL : e->next)
        if (e->held) release_to_forward(e);
    b->last_held = NULL;
    send_open_requests(first->sender);
}

static void resume_held(struct forwarded *e) {
    struct session *s = e->sender->session;
    struct leaf_batch *b = forwarding_batch(e->sender);
    enum local_outcome outcome = s->closing || b->has_missed ? LOCAL_FORWARD : run_held(e);
    if (!b->has_missed && outcome >= LOCAL_FORWARD) b->goes_alone = outcome == LOCAL_LEASES && !b->goes_alone;
    b->has_missed = outcome >= LOCAL_FORWARD && !s->closing && !is_offline(s);
    if (b->has_missed) {
        forward_held(b, e);
    } else if (outcome != LOCAL_WAITS) {
        release(e);
        e->state = outcome == LOCAL_ANSWERED ? FORWARDED_REPLIED : FORWARDED_REFUSED;
    }
}

static void resume(struct forwarded *paused) { (paused->held ? resume_held : forwarding_resume)(paused); }

static void drop_sender(struct sender *sender) {
    sender->session->closing = true; /* so its fetches are cancelled */
    for (struct forwarded *e = sender->session->routing->first; e; e = e->next)
        if (e->held) release(e);
    buf_fini(&forwarding_batch(sender)->used_keys);
    forwarding_drop_sender(sender);
}

const struct carrier leaf_carrier = {forwarding_add_sender, drop_sender, send_batch, forwarding_unblock, resume};

/* --------------------------------------------------------------- forwarding */

/* A held read that is forwarded late would wait behind a request that blocks, and end a WATCH. */
void requests_add(struct call *call, bool is_alone) {
    struct session *s = call->session;
    const struct command *c = call->command;
    struct leaf_batch *b = batch_of(s);
    bool blocks = c->flags & COMMAND_WAITS || c->fan_out == FAN_OUT_WRITES || c->fan_out == FAN_OUT_AWAIT;
    bool writes = false, is_barrier = blocks || c->watches;
    for (struct call_walk w = call_walk(call); call_walk_next(&w);) {
        tell_services(&w.call, false);
        if (w.call.command->audit) audit_note(&w.call, ", sent upstream");
        writes |= command_has_effects(w.call.command);
        is_barrier |= !note_keys(b, &w.call, command_has_effects(w.call.command));
    }
    if (call_is_exec(call)) count_queued(call);
    forward_queue(add_request(call, (struct forward_options){.writes = writes, .blocks = blocks, .is_alone = is_alone}));
    if (is_barrier) b->last_barrier = s->routing->numbers;
    if (c->watches) transaction_watch_elsewhere(s, DESTINATION_SOLE, call->argc - 1);
    b->has_forwarded = true;
    b->has_watch |= c->watches;
}

bool requests_forward(struct call *call, bool is_alone) {
    if (is_offline(call->session) && !blocking_timeout_us(call->command, call->argv, call->argc)) {
        for (struct call_walk w = call_walk(call); call_walk_next(&w);) tell_services(&w.call, true);
        forwarding_put_down_error(call->session->host, DESTINATION_SOLE, call->out);
        return false;
    }
    requests_add(call, is_alone);
    return true;
}
