/* Scripts: EVAL, EVALSHA, and SCRIPT. holding.h says how a script is atomic, vm.h what it can do. */
#include "core/text.h"
#include "gossip/services/written.h"
#include "net/commands/admin/script.h"

#include <stdio.h>

#include "net/clients/job.h"
#include "net/clients/libraries.h"
#include "net/clients/session.h"
#include "net/commands/admin/dry_run.h"
#include "net/engine/code.h"
#include "net/engine/dependencies.h"
#include "net/engine/reply_limit.h"
#include "net/engine/gate.h"
#include "net/engine/holding.h"
#include "net/engine/permit.h"
#include "net/engine/renames.h"
#include "net/engine/secrets.h"
#include "net/script/confined.h"
#include "net/routing/locating/fence.h"
#include "net/routing/locating/locate.h"
#include "net/routing/serving/node_session.h"
#include "net/routing/serving/restrictions.h"
#include "net/routing/forwarding/script_kill.h"
#include "net/engine/steps.h"
#include "net/options/options.h"
#include "persist/disk/keeper.h"

#define DRY_LOOKS_MOST 1000 /* a script that computes for long does not do so twice */
#define LOAD_US 500000 /* a library has so long to register its functions */

/* A script while it runs. */
struct execution {
    struct call *call;
    const struct script_run *run;
    struct interpreter *interpreter;
    struct holding holding;
    enum held held;   /* not HELD: it was stopped because it needs a shard that it must not wait for (holding.h) */
    bool moves;       /* it was stopped because it takes long, and must go on in a thread of its own */
    unsigned goes_to; /* it was stopped because its first key is not here: see fence_sends_script */
    struct call *listing; /* it was stopped at this SCAN or KEYS, to get the names of evicted keys with no shard locked; or NULL */
    bool has_prefetched;
    int64_t prefetch_us; /* does not count towards busy-reply-threshold */
    int64_t first_us; /* when it first asked whether it may go on */
    bool may_lack_keys, is_dry;
    struct dry_run dry;
    unsigned dry_looks; /* how often the dry run has asked whether it may go on */
    bool reads_only;
    bool full;        /* the data take more than maxmemory */
    bool loads; /* it is the code of a library that registers its functions; `run`, `interpreter` and `holding` are not set */
};

/* ------------------------------------------------------- commands of a script */

/* A script that declares no key runs in the group of the first one that it uses. */
static bool is_unplaced(const struct execution *e) {
    return e->call->node->mesh && !e->holding.count && !e->holding.every && !e->holding.writes && !e->holding.slow && !slot_map_owns_all(host_slot_map(e->call->session->host));
}

/* The copy has its arguments in the same allocation, so it outlasts the script's strings. */
static struct call *copy_call(const struct call *call) {
    size_t bytes = sizeof *call + call->argc * sizeof *call->argv;
    for (size_t i = 0; i < call->argc; i++) bytes += call->argv[i].len;
    struct call *copy = memcpy(mem_alloc(bytes), call, sizeof *call);
    struct bytes *argv = (struct bytes *)(copy + 1);
    uint8_t *at = (uint8_t *)(argv + call->argc);
    for (size_t i = 0; i < call->argc; at += argv[i++].len) argv[i] = bytes_of(memcpy(at, call->argv[i].data, call->argv[i].len), call->argv[i].len);
    copy->argv = argv;
    return copy;
}

static bool stops_to_prefetch(struct execution *e, const struct call *call) {
    if (e->has_prefetched || e->holding.writes || e->holding.every || !call_needs_names(call)) return false;
    e->has_prefetched = true;
    e->listing = copy_call(call);
    e->held = HELD_NOT;
    return true;
}

static void prefetch_names(struct execution *e) {
    int64_t began_us = node_now(e->call->node).mono_us;
    call_prefetch_names(e->listing);
    mem_free(e->listing);
    e->listing = NULL;
    e->prefetch_us = node_now(e->call->node).mono_us - began_us;
}

static const char *call_command(void *arg, const struct bytes *argv, size_t argc, bool resp3, struct buf *reply) {
    struct execution *e = arg;
    const struct command *c = renames_resolve(e->call->session, argv, argc);
    struct session *s = e->call->session;
    const struct name *names = s->names.newest;
    uint8_t database = e->holding.is_confined ? e->call->database : (uint8_t)session_database(s); /* SWAPDB must not move its keys */
    struct call call = {.node = e->call->node, .command = c, .argv = argv, .argc = argc, .out = reply, .now_ms = e->call->now_ms,
                        .mono_us = e->call->mono_us, .session = s, .in_transaction = true, .in_script = true,
                        .database = database, .reads_only = e->reads_only, .is_full = e->full && !e->holding.writes,
                        .holding = &e->holding, .no_touch = e->call->no_touch};
    e->call->passes_secret |= secret_is_in(&call);
    if (gate_admit(&call) != GATE_RUN) return NULL;
    if (is_unplaced(e) && (e->goes_to = fence_sends_script(&call))) return "The script goes to the group of its keys.";
    if (s->has_claimed_keys && !dry_run_is_declared(e->call, &call) && !routing_uses_undeclared(e->call, &call, e->holding.writes)) {
        e->goes_to = GROUP_OWN;
        return "The script begins anew.";
    }
    if (c->flags & COMMAND_EVERY_SHARD && stops_to_prefetch(e, &call)) return "The script begins anew.";
    e->held = holding_add(&e->holding, &call);
    if (e->holding.count) locate_keep_rule(s->host);
    bool goes_on = e->held == HELD;
    if (e->may_lack_keys && !e->run->history->has_undeclared) e->run->history->has_undeclared = !dry_run_is_declared(e->call, &call);
    if (goes_on) {
        resp_speak(resp3);
        if (s->timing.is_seen) command_ran_in_script(&call);
        struct resp_guard outer = resp_guard;
        reply_limit_begin(&call);
        if (e->is_dry && e->holding.writes) goes_on = dry_run_command(&e->dry, &e->interpreter->copies, &call);
        else gate_run_locked(&call);
        reply_limit_end(&call);
        resp_guard = outer;
        resp_guard.writes |= e->holding.writes;
        resp_speak(s->resp3);
    }
    names_forget(&s->names, names);
    return goes_on ? NULL : "The script begins anew.";
}

static int may_call(void *arg, const struct bytes *argv, size_t argc) {
    const struct call *script = ((struct execution *)arg)->call;
    struct call call = {.node = script->node, .session = script->session, .command = renames_find(script->session, argv, argc), .argv = argv, .argc = argc};
    if (!call.command) return -1;
    const struct user *user = login_user(call.session);
    return command_arity_fits(call.command, argc) ? !permit_check_session(&call).denied : user_may(user, call.command->name, NULL, 0);
}

/* ----------------------------------------------------------------- running */

/* Other clients see a script only once it is slow. So others cost no lock. */
static void begin_slow(struct execution *e) {
    struct running *r = &e->interpreter->running;
    struct scripts *s = e->call->session->host->scripts;
    holding_slow(&e->holding);
    pthread_mutex_lock(&s->lock);
    r->slow = true;
    r->is_function = e->run->is_function;
    r->since_us = e->call->mono_us + e->prefetch_us;
    snprintf(r->name, sizeof r->name, "%s", e->run->name);
    resp_array(&r->command, e->call->argc);
    for (size_t i = 0; i < e->call->argc; i++) resp_bulk(&r->command, e->call->argv[i]);
    pthread_mutex_unlock(&s->lock);
}

/* The clients that were set aside try again. */
static void wake_others(const struct host *h) {
    if (h->ports.wake) h->ports.wake(h->ports.arg);
}

static void end_slow(struct execution *e) {
    struct running *r = &e->interpreter->running;
    struct host *h = e->call->session->host;
    if (!r->slow) return;
    remote_script_ends(e->call->session, atomic_load(&r->killed));
    pthread_mutex_lock(&h->scripts->lock);
    buf_fini(&r->command);
    *r = (struct running){0};
    pthread_mutex_unlock(&h->scripts->lock);
}

/* A script can go on in a thread of its own if it has not written yet. CLIENT TRACKING needs the session of the client. */
static bool may_move(const struct call *call) {
    const struct session *s = call->session;
    return s->host->ports.run && !s->background && !call->in_transaction && !s->tracking && !s->noloop && !routing_tracks_reads(s);
}

/* All other commands on decided keys wait for a script, and their nodes would give the leader up. Its writes can be undone, since they are not
 * in the log yet. */
static bool stops_at_leader(const struct execution *e, int64_t now_us) {
    const struct session *s = e->call->session;
    if (now_us - e->call->mono_us < config_integer(s->host->config, OPTION_DECIDED_TIMEOUT_MS) * 1000 / 2) return false;
    session_remote(s)->must_be_undone |= e->holding.writes || e->call->in_transaction;
    return true;
}

static const char *stops(void *arg) {
    struct execution *e = arg;
    const struct host *h = e->call->session->host;
    int64_t now_us = h->node->clock.now(h->node->clock.self).mono_us;
    if (e->loads) return now_us - e->call->mono_us > LOAD_US ? "FUNCTION LOAD timeout" : NULL;
    if (h->front && stops_at_leader(e, now_us)) return SCRIPTS_TOO_LONG;
    struct running *r = &e->interpreter->running;
    if (!e->first_us) e->first_us = now_us;
    if (!r->slow && now_us - e->first_us > SCRIPTS_QUICK_US) {
        scripts_set_quick(h->scripts, e->run->hash, false);
        e->moves = may_move(e->call) && !e->holding.writes;
        if (e->moves) return "The script moves to another thread.";
        begin_slow(e);
    }
    holding_lend(&e->holding);
    if (e->dry.commands && ++e->dry_looks > DRY_LOOKS_MOST) return "The dry run ends.";
    if (r->slow && e->holding.writes) atomic_store(&r->has_written, true);
    if (atomic_load(&h->scripts->ends) && scripts_is_too_slow(r, h, now_us)) return "The server stops.";
    if (scripts_is_too_slow(r, h, now_us)) remote_script_is_busy(e->call->session, r->is_function);
    return atomic_load(&r->killed) ? SCRIPTS_KILLED : NULL;
}

static const struct vm_user vm_user = {.call = call_command, .stops = stops, .may_call = may_call};

struct interpreter *call_interpreter(const struct call *call) {
    struct worker *w = call->session->worker;
    if (!w->interpreter) w->interpreter = interpreter_new(w->host->scripts);
    return w->interpreter;
}

struct vm *call_new_vm(const struct call *call, enum vm_kind kind) {
    size_t memory_max = (size_t)config_integer(call->session->host->config, OPTION_SCRIPT_MEMORY_MAX);
    return vm_new(kind, &vm_user, memory_max, call->node->clock.entropy(call->node->clock.self));
}

static struct vm *scripts_vm(const struct call *call) {
    struct interpreter *i = call_interpreter(call);
    if (!i->scripts) i->scripts = call_new_vm(call, VM_SCRIPTS);
    return i->scripts;
}

bool call_load_library(struct call *call, struct libraries *to, struct bytes code, struct buf *error) {
    struct execution e = {.call = call, .loads = true};
    return libraries_add(to, code, &e, error);
}

bool call_script_keys(struct call *call) {
    int64_t count;
    if (!bytes_to_i64(call->argv[2], &count)) reply_not_integer(call);
    else if (count > (int64_t)call->argc - 3) resp_error(call->out, "ERR Number of keys can't be greater than number of args");
    else if (count < 0) resp_error(call->out, "ERR Number of keys can't be negative");
    else return true;
    return false;
}

static struct vm_run describe(struct execution *e) {
    const struct call *call = e->call;
    int64_t keys = 0;
    bool valid = bytes_to_i64(call->argv[2], &keys);
    (void)valid; /* call_script_keys has checked it */
    return (struct vm_run){.function = e->run->function, .name = e->run->name, .keys = call->argv + 3, .key_count = (size_t)keys,
                           .args = call->argv + 3 + keys, .arg_count = call->argc - 3 - (size_t)keys,
                           .reply_bytes_max = call->session->host->out_bytes_max, .arg = e};
}

/* Scripts that say which flags they have are refused as a whole. Others fail at the first write. */
static bool may_run(struct call *call, const struct script_run *run) {
    bool writes = run->declares && !(run->flags & SCRIPT_NO_WRITES);
    if (writes && gate_disk_failed(call)) return false;
    if (writes && run->read_only) resp_error(call->out, "ERR Can not execute a script with write flag using *_ro command.");
    else return true;
    return false;
}

/* True if writes are refused. The gate has waited for room already, unless no command may wait. A transaction has locked all shards, so nothing can be evicted. */
static bool is_full(const struct call *call) {
    struct node *node = call->node;
    if (!atomic_load_explicit(&node->room.most, memory_order_relaxed)) return false;
    enum room_admits admits = !call->holds_every_shard && room_make(node) ? ROOM_TAKES : room_admits(node);
    if (admits != ROOM_WAITS) return admits == ROOM_REFUSES;
    return !node->tier && !config_integer(call->session->host->config, OPTION_EVICTED_READS_MS) && !oom_lends(node);
}

/* ---------------------------------------------------- scripts that may take long */

/* EVAL or FCALL in a thread of its own. It has a session that is in no list, and that gets what the client's session would. */
struct script_job {
    struct job job;
    struct session session;
    struct worker worker;
    struct call call;
    struct buf words, out;
    unsigned goes_to;
    int64_t took_us;
    struct bytes *argv;
};

static void job_free(struct job *job) {
    struct script_job *j = (struct script_job *)job;
    names_forget(&j->session.names, NULL);
    login_fini(&j->session);
    routing_end_session(&j->session);
    buf_fini(&j->session.script_lines);
    matcher_drop(j->session.final_keys);
    matcher_drop(j->session.asked_keys);
    mem_free(j->session.wrote);
    mem_free(j->session.written);
    buf_fini(&j->words);
    buf_fini(&j->out);
    mem_free(j->argv);
    mem_free(j);
}

static void job_run(struct job *job) {
    struct script_job *j = (struct script_job *)job;
    struct host *h = j->session.host;
    struct now now = node_now(h->node);
    j->call.now_ms = now.wall_ms;
    j->call.mono_us = now.mono_us;
    struct interpreter *i = j->worker.interpreter = interpreter_borrow(h->scripts);
    j->session.counts = interpreter_counts(i, h);
    resp_speak(j->session.resp3);
    reply_limit_begin(&j->call);
    j->call.command->handler(&j->call);
    reply_limit_end(&j->call);
    j->took_us = node_now(h->node).mono_us - now.mono_us;
    interpreter_give_back(h->scripts, i);
    routing_end_command(&j->session);
    node_flush(h->node);
}

static struct script_job *job_new(const struct call *call) {
    struct script_job *j = mem_zero(1, sizeof *j);
    const struct session *s = call->session;
    size_t total = 0;
    j->job = (struct job){.refs = 1, .run = job_run, .free = job_free};
    j->worker.host = s->host;
    j->session = (struct session){.host = s->host, .worker = &j->worker, .id = s->id, .resp3 = s->resp3, .background = true,
                                  .database = s->database, .has_awaited = s->has_awaited, .no_evict = s->no_evict,
                                  .last = call->command, .request_slot = s->request_slot, .has_claimed_keys = s->has_claimed_keys};
    login_copy(&j->session, s);
    restrictions_copy(&j->session, s);
    j->session.dependencies = dependencies_keep(s->dependencies);
    session_copy_written(&j->session, s, SINCE_MESSAGE);
    if (session_remote(s)) {
        session_routing(&j->session)->is_remote = true;
        attached_copy(&j->session.routing->remote.attached, &session_remote(s)->attached);
        buf_put_bytes(&j->session.routing->remote.renames, renames_packed(s));
        if (s->report) j->session.report = &j->session.routing->remote.report;
    }
    j->session.timing.is_seen = s->timing.is_seen;
    memcpy(j->session.peer, s->peer, sizeof s->peer);
    for (size_t i = 0; i < call->argc; i++) total += call->argv[i].len;
    buf_reserve(&j->words, total + 1);
    j->argv = mem_alloc(call->argc * sizeof *j->argv);
    for (size_t i = 0; i < call->argc; i++) {
        j->argv[i] = bytes_of(j->words.data + j->words.len, call->argv[i].len);
        buf_put_bytes(&j->words, call->argv[i]);
    }
    j->call = (struct call){.node = call->node, .command = call->command, .argv = j->argv, .argc = call->argc, .out = &j->out, .session = &j->session,
                            .database = call->database, .no_touch = call->no_touch};
    return j;
}

static void leave_job(struct session *s, void *state) {
    (void)s;
    job_drop(&(*(struct script_job **)state)->job);
}

static const struct wait_reason JOB = {.name = "script job", .state_bytes = sizeof(struct script_job *), .in_handler = true, .cancel = leave_job};

/* Earlier writes may need an image of their shard, for which a later commit would wait until the script ends. */
static void log_earlier_writes(const struct call *call) {
    if (call->node->keeper && !call->in_transaction && !call->session->background) keeper_flush(call->node->keeper);
}

/* If there are too many threads already, the client tries again later. */
static void begin_job(struct call *call) {
    struct session *s = call->session;
    struct script_job *j = job_new(call);
    log_earlier_writes(call);
    if (s->host->ports.run(s->host->ports.arg, &j->job)) {
        *(struct script_job **)call_park(call, &JOB, INT64_MAX) = j;
    } else {
        job_drop(&j->job);
        command_set_aside(call);
    }
}

bool call_collects(struct call *call) {
    struct session *s = call->session;
    struct script_job **kept = wait_state(s, &JOB), *j = kept ? *kept : NULL;
    if (!j) return false;
    if (!atomic_load(&j->job.done)) {
        call_park(call, &JOB, INT64_MAX);
        return true;
    }
    if (!j->out.len) { /* its keys are not here, or have begun to move */
        fence_restart_script(call, j->goes_to ? j->goes_to : GROUP_OWN);
        return true;
    }
    resp_take_over(call->out, &j->out);
    s->closing |= j->session.closing;
    s->unsettled.awaits_commit = j->session.unsettled.awaits_commit;
    if (session_remote(s)) buf_pour(&session_remote(&j->session)->posts, &session_remote(s)->posts);
    s->wait.worked_us = j->took_us;
    if (s->report) report_add(s->report, j->session.report);
    call->passes_secret = j->call.passes_secret;
    buf_set(&s->script_lines, buf_bytes(&j->session.script_lines));
    if (j->session.written) session_list_writes(s);
    written_take(call->node->gossip, &s->written, j->session.written);
    for (uint32_t i = 0; session_next_written(&j->session, SINCE_WAIT, &i); i++) session_wrote(s, i);
    session_copy_written(s, &j->session, SINCE_MESSAGE);
    return true;
}

/* A script that has only used declared keys so far needs no more dry runs. */
static void run_locked(struct execution *e, const struct vm_run *described) {
    struct call *call = e->call;
    struct script_history *history = e->run->history;
    unsigned selected = atomic_load(&call->session->database);
    uint64_t random = *vm_random(e->run->vm);
    size_t before = call->out->len;
    e->may_lack_keys = !e->reads_only && dry_run_is_needed(call);
    e->is_dry = e->may_lack_keys && !e->full && (history->has_undeclared || !history->had_dry_run);
    vm_run(e->run->vm, described, call->out);
    if (!e->dry.commands) return;
    history->had_dry_run = true;
    call->out->len = before;
    resp_guard.is_refused = false;
    buf_put_bytes(call->out, buf_bytes(&e->dry.refusal));
    dry_run_fini(&e->dry, e->interpreter->copies);
    e->is_dry = false;
    call->session->script_lines.len = 0;
    atomic_store(&call->session->database, selected);
    *vm_random(e->run->vm) = random;
    if (call->out->len == before) vm_run(e->run->vm, described, call->out);
}

static void end_holding(struct execution *e) {
    if (!e->holding.every) locate_release_rule();
    holding_end(&e->holding);
}

/* rename-command may give a name to another command. */
static bool is_confined(const struct call *call, const struct script_run *run) { return run->history->is_confined && !call->session->host->renames; }

/* Runs it once. Returns false if it must begin anew. */
static bool run_once(struct execution *e, const struct vm_run *described, bool heavy) {
    struct call *call = e->call;
    unsigned selected = atomic_load(&call->session->database);
    call->session->script_lines.len = 0; /* of a run that was given up */
    e->moves = false;
    e->first_us = 0;
    e->held = holding_begin(&e->holding, call, heavy, call->session->background);
    if (e->held != HELD) return false;
    e->holding.is_confined = is_confined(call, e->run);
    if (e->holding.count) locate_keep_rule(call->session->host);
    if (routing_needs_fence(call) && routing_fence_all(call, call, 1) != GATE_RUN) {
        end_holding(e);
        return true;
    }
    run_locked(e, described);
    e->run->history->writes = e->holding.writes;
    end_holding(e);
    if (e->holding.slow) wake_others(call->session->host);
    atomic_store(&call->session->database, selected); /* SELECT in a script holds for the script only */
    return e->held == HELD && !e->moves && !e->goes_to;
}

static void send_away(struct call *call, const struct script_run *run, unsigned group) {
    scripts_set_quick(call->session->host->scripts, run->hash, true); /* its part here is */
    if (call->session->background && !call->session->imports)
        ((struct script_job *)(void *)((char *)call - offsetof(struct script_job, call)))->goes_to = group;
    else
        fence_restart_script(call, group);
}

void call_script(struct call *call, const struct script_run *run) {
    struct execution e = {.call = call, .run = run, .interpreter = call_interpreter(call)};
    struct scripts *scripts = call->session->host->scripts;
    size_t before = call->out->len;
    e.reads_only = run->read_only || (run->declares && run->flags & SCRIPT_NO_WRITES);
    if (!may_run(call, run)) return;
    e.full = !(run->flags & SCRIPT_ALLOW_OOM) && is_full(call);
    if (e.full && run->declares && !e.reads_only) {
        evicted_refuse_full(call, "OOM allow-oom flag is not set on the script, can not run it when used memory > 'maxmemory'");
        return;
    }
    bool is_quick = scripts_is_quick(scripts, run->hash);
    if (!is_quick && may_move(call)) {
        begin_job(call);
        return;
    }
    if (!is_quick) log_earlier_writes(call);
    struct vm_run described = describe(&e);
    bool heavy = run->history->writes && !e.reads_only && !is_confined(call, run);
    while (!run_once(&e, &described, heavy)) {
        call->out->len = before;
        heavy = true;
        end_slow(&e); /* its next run must say anew that it is slow */
        if (e.listing) prefetch_names(&e);
        if (e.held != HELD_SLOW && !e.moves && !e.goes_to) continue;
        if (e.goes_to) send_away(call, run, e.goes_to);
        else if (e.moves) begin_job(call);
        else command_set_aside(call);
        return;
    }
    if (!is_quick && !e.interpreter->running.slow) scripts_set_quick(scripts, run->hash, true);
    end_slow(&e);
}

/* ---------------------------------------------------------------- compiling */

static void complain(struct buf *error, const char *what, struct bytes word) {
    buf_put_str(error, what);
    buf_put(error, word.data, word.len > 128 ? 128 : word.len);
}

/* Reads "flags=no-writes,allow-oom". */
static bool read_flags(struct bytes list, unsigned *flags, struct buf *error) {
    while (list.len) {
        struct bytes name = text_take_until(&list, ',');
        unsigned flag = script_flag_of(name);
        if (!flag) complain(error, "Unexpected flag in script shebang: ", name);
        if (!flag) return false;
        *flags |= flag;
    }
    return true;
}

/* Reads the first line, "#!lua flags=...", if there is one. *code is what follows it, with the line end, so that lines keep their numbers. */
static bool read_shebang(struct bytes body, struct compiled *c, struct bytes *code, struct buf *error) {
    *code = body;
    if (body.len < 2 || memcmp(body.data, "#!", 2) != 0) return true;
    struct bytes line = text_take_until(code, '\n');
    if (line.len == body.len) return complain(error, "Invalid script shebang", (struct bytes){0}), false;
    *code = bytes_of(body.data + line.len, body.len - line.len);
    struct bytes word = bytes_take_word(&line);
    c->declares = true;
    if (!bytes_equal(word, bytes_str("#!lua"))) return complain(error, "Unexpected engine in script shebang: ", word), false;
    while ((word = bytes_take_word(&line)).len) {
        if (word.len < 6 || memcmp(word.data, "flags=", 6) != 0) return complain(error, "Unknown lua shebang option: ", word), false;
        if (!read_flags(bytes_of(word.data + 6, word.len - 6), &c->flags, error)) return false;
    }
    return true;
}

static enum command_keys keys_of(struct bytes name) {
    const struct command *c = command_find(&name, 1);
    if (!c || c->flags & (COMMAND_FAMILY | COMMAND_EVERY_SHARD)) return TAKES_OTHER_KEYS;
    const struct key_specs *specs = command_specs(c);
    if (specs->only) return specs->only == 1 ? TAKES_ONE_KEY : TAKES_OTHER_KEYS;
    if (bytes_is(name, "time")) return TAKES_NO_KEY;
    return bytes_is(name, "del") || bytes_is(name, "unlink") || bytes_is(name, "exists") || bytes_is(name, "mget") ? TAKES_ONLY_KEYS : TAKES_OTHER_KEYS;
}

/* Compiles a text in this thread. NULL: an error was appended. */
static struct compiled *compile(struct call *call, struct bytes body) {
    struct compiled c = {.function = VM_NO_FUNCTION};
    struct vm *vm = scripts_vm(call);
    struct buf error = {0};
    struct bytes code;
    buf_put_str(&error, "ERR ");
    if (read_shebang(body, &c, &code, &error)) {
        buf_put_str(&error, "Error compiling script (new function): ");
        c.function = vm_compile(vm, code, &error);
    }
    buf_put_byte(&error, 0);
    if (c.function == VM_NO_FUNCTION) resp_error(call->out, (const char *)error.data);
    buf_fini(&error);
    if (c.function == VM_NO_FUNCTION) return NULL;
    c.history.is_confined = script_is_confined(code, keys_of);
    c.script = scripts_add(call->session->host->scripts, body);
    return interpreter_add(call_interpreter(call), &c);
}

/* --------------------------------------------------------------------- EVAL */

static void run_compiled(struct call *call, struct compiled *c) {
    bool read_only = call->command->flags & COMMAND_READ; /* EVAL_RO, EVALSHA_RO */
    interpreter_touch(call->session->host->scripts, call_interpreter(call), c);
    call_script(call, &(struct script_run){.vm = scripts_vm(call), .function = c->function, .name = c->script->sha, .flags = c->flags,
                                           .declares = c->declares, .read_only = read_only, .history = &c->history, .hash = c->script->hash});
}

/* SCRIPT FLUSH may have been called in another thread. */
static void forget_flushed(const struct call *call) {
    struct interpreter *i = call_interpreter(call);
    uint64_t flushes = atomic_load(&call->session->host->scripts->flushes);
    if (i->flushes != flushes) interpreter_clear(i);
    i->flushes = flushes;
}

/* EVAL script numkeys key ... arg ... */
static void cmd_eval(struct call *call) {
    if (call_collects(call)) return;
    if (!call_script_keys(call)) return;
    forget_flushed(call);
    struct compiled *c = interpreter_find_body(call_interpreter(call), call->argv[1]);
    if (!c) c = compile(call, call->argv[1]);
    if (c) run_compiled(call, c);
}

/* SCRIPT FLUSH may have been called on another node. */
static void hear_flushes(struct call *call) {
    struct scripts *s = call->session->host->scripts;
    uint64_t changes = atomic_load(&call->node->code.changes) + 1;
    if (atomic_load(&s->looked) != changes) {
        struct buf count = {0};
        code_get(call, CODE_FLUSHES, (struct bytes){0}, &count);
        scripts_heard(s, hash_content(buf_bytes(&count), 1));
        atomic_store(&s->looked, changes);
        buf_fini(&count);
    }
    forget_flushed(call);
}

/* Appends the text of a script that clients of this node have sent, or that all nodes know. */
static bool find_text(struct call *call, struct bytes sha, struct buf *text) {
    uint8_t small[SHA_BYTES];
    if (sha.len != SHA_BYTES) return false;
    struct script *script = scripts_find(call->session->host->scripts, sha);
    if (script) {
        buf_put_bytes(text, script->body);
        script_drop(script);
        return true;
    }
    for (size_t i = 0; i < SHA_BYTES; i++) small[i] = sha.data[i] >= 'A' && sha.data[i] <= 'Z' ? sha.data[i] | 0x20 : sha.data[i];
    return code_get(call, CODE_SCRIPT, bytes_of(small, sizeof small), text);
}

static bool has_no_writes_flag(struct bytes body) {
    struct compiled c = {0};
    struct buf error = {0};
    bool is_valid = read_shebang(body, &c, &body, &error);
    buf_fini(&error);
    return is_valid && c.flags & SCRIPT_NO_WRITES;
}

static bool eval_no_writes(struct call *call) { return has_no_writes_flag(call->argv[1]); }

static bool evalsha_no_writes(struct call *call) {
    if (call->argv[1].len != SHA_BYTES) return false;
    const struct compiled *c = interpreter_find_sha(call_interpreter(call), call->argv[1]);
    if (c) return c->flags & SCRIPT_NO_WRITES;
    struct script *script = scripts_find(call->session->host->scripts, call->argv[1]);
    struct buf text = {0};
    bool has = (script || find_text(call, call->argv[1], &text)) && has_no_writes_flag(script ? script->body : buf_bytes(&text));
    if (script) script_drop(script);
    buf_fini(&text);
    return has;
}

/* EVALSHA on this node may follow, and the leader need not hear of the text again. */
static void eval_brings(struct call *call, struct attached *to) {
    (void)to;
    hear_flushes(call);
    script_drop(scripts_add(call->session->host->scripts, call->argv[1]));
}

static void evalsha_brings(struct call *call, struct attached *to) {
    struct scripts *all = call->session->host->scripts;
    struct buf text = {0};
    hear_flushes(call);
    struct script *script = scripts_find(all, call->argv[1]);
    attached_add(to, !script && find_text(call, call->argv[1], &text) ? scripts_add(all, buf_bytes(&text)) : script);
    buf_fini(&text);
}

/* The scripts that a remote session may run are those that its own node knows. */
static void run_attached(struct call *call, const struct script *script) {
    struct compiled *c = interpreter_find_sha(call_interpreter(call), call->argv[1]);
    if (!c) c = compile(call, script->body);
    if (c) run_compiled(call, c);
}

static void cmd_evalsha(struct call *call) {
    static const char unknown[] = "NOSCRIPT No matching script. Please use EVAL.";
    if (call_collects(call)) return;
    if (call_fail_if(call, call->argv[1].len != SHA_BYTES, unknown)) return;
    if (!call_script_keys(call)) return;
    if (session_remote(call->session)) {
        const struct script *script = attached_find(&session_remote(call->session)->attached, call->argv[1]);
        if (script) run_attached(call, script);
        else resp_error(call->out, unknown);
        return;
    }
    hear_flushes(call);
    struct compiled *c = interpreter_find_sha(call_interpreter(call), call->argv[1]);
    struct buf text = {0};
    bool known = c || find_text(call, call->argv[1], &text);
    if (!c && known) c = compile(call, buf_bytes(&text));
    buf_fini(&text);
    if (c) run_compiled(call, c);
    else if (!known) resp_error(call->out, unknown);
}

/* -------------------------------------------------------------------- SCRIPT */

static void script_load(struct call *call) {
    hear_flushes(call); /* else the first flush that this node hears of would count as older than the script */
    struct compiled *c = interpreter_find_body(call_interpreter(call), call->argv[2]);
    if (!c) c = compile(call, call->argv[2]);
    if (!c) return;
    struct bytes sha = bytes_str(c->script->sha);
    if (!code_get(call, CODE_SCRIPT, sha, NULL)) code_set(call, CODE_SCRIPT, sha, call->argv[2]);
    resp_bulk(call->out, sha);
}

static void script_exists(struct call *call) {
    hear_flushes(call);
    resp_array(call->out, call->argc - 2);
    for (size_t i = 2; i < call->argc; i++) {
        struct buf text = {0};
        resp_integer(call->out, find_text(call, call->argv[i], &text));
        buf_fini(&text);
    }
}

bool call_flush_option(struct call *call, const char *error) {
    bool valid = call->argc == 2 || (call->argc == 3 && (bytes_is(call->argv[2], "sync") || bytes_is(call->argv[2], "async")));
    return valid || call_fail(call, error);
}

static void script_flush(struct call *call) {
    if (!call_flush_option(call, "ERR SCRIPT FLUSH only support SYNC|ASYNC option")) return;
    hear_flushes(call);
    code_remove(call, CODE_SCRIPT, NULL);
    code_count_flush(call);
    hear_flushes(call);
    resp_status(call->out, "OK");
}

static void script_debug(struct call *call) { resp_error(call->out, "ERR SCRIPT DEBUG is not supported: there is no debugger for Lua here"); }

void call_kill(struct call *call, bool function) {
    const char *const errors[] = {
        [KILL_NOT_BUSY] = "NOTBUSY No scripts in execution right now.",
        [KILL_UNANSWERED] = "TRYAGAIN no slow script was found, but the leader or a node of another group has not answered",
        [KILL_OTHER_KIND] = function ? SCRIPTS_BUSY_SCRIPT : SCRIPTS_BUSY_FUNCTION,
        [KILL_UNKILLABLE] = ("UNKILLABLE Sorry the script already executed write commands against the dataset. You can either wait the script termination or "
                             "kill the server in a hard way using the SHUTDOWN NOSAVE command.")};
    enum kill_result result;
    if (!script_kill_everywhere(call, function, &result)) return;
    if (result == KILL_DONE) resp_status(call->out, "OK");
    else resp_error(call->out, errors[result]);
}

static void script_kill(struct call *call) { call_kill(call, false); }

#define RUNS (COMMAND_SCRIPT | COMMAND_CLIENT | COMMAND_NO_SCRIPT)
#define ADMINISTERS (COMMAND_CLIENT | COMMAND_EVERY_SHARD | COMMAND_NO_SCRIPT)

static const struct command rows[] = {
    {"eval", cmd_eval, -3, RUNS, USES("RW access update 2#0,1,1"), "stale skip_monitor no_mandatory_keys",
     "script numkeys [key [key ...]] [arg [arg ...]]", "2.6.0", "Depends on the script", "Run a Lua script", .brings = eval_brings,
     .declares_no_writes = eval_no_writes, ORDERED_BY(order_of_script)},
    {"evalsha", cmd_evalsha, -3, RUNS, USES("RW access update 2#0,1,1"), "stale skip_monitor no_mandatory_keys",
     "sha1 numkeys [key [key ...]] [arg [arg ...]]", "2.6.0", "Depends on the script", "Run a script that the node knows, by its SHA1", .brings = evalsha_brings,
     .declares_no_writes = evalsha_no_writes, ORDERED_BY(order_of_script)},
    {"eval_ro", cmd_eval, -3, RUNS | COMMAND_READ, USES("RO access 2#0,1,1"), "stale skip_monitor no_mandatory_keys",
     "script numkeys [key [key ...]] [arg [arg ...]]", "7.0.0", "Depends on the script", "Run a Lua script that may not write", .brings = eval_brings},
    {"evalsha_ro", cmd_evalsha, -3, RUNS | COMMAND_READ, USES("RO access 2#0,1,1"), "stale skip_monitor no_mandatory_keys",
     "sha1 numkeys [key [key ...]] [arg [arg ...]]", "7.0.0", "Depends on the script", "Run a known script that may not write", .brings = evalsha_brings},
    {"script", NULL, -2, COMMAND_CLIENT | COMMAND_FAMILY, NO_KEYS, "", "", "2.6.0", "Depends on subcommand.", "Load scripts, and stop them"},
    {"script|debug", script_debug, 3, COMMAND_CLIENT | COMMAND_NO_SCRIPT, NO_KEYS, "", "(YES | SYNC | NO)", "3.2.0", "O(1)",
     "Always an error: there is no debugger"},
    {"script|exists", script_exists, -3, ADMINISTERS, NO_KEYS, "request_policy:all_shards response_policy:agg_logical_and",
     "sha1 [sha1 ...]", "2.6.0", "O(N) for N scripts", "Check which scripts are known"},
    {"script|flush", script_flush, -2, ADMINISTERS | COMMAND_WRITE, NO_KEYS,
     "-write request_policy:all_nodes response_policy:all_succeeded", "[ASYNC | SYNC]", "2.6.0", "O(N) for N scripts", "Forget all scripts, on all nodes",
     .audit = secret_hidden},
    {"script|kill", script_kill, 2, COMMAND_CLIENT | COMMAND_ALWAYS | COMMAND_NO_SCRIPT, NO_KEYS,
     "allow_busy -loading request_policy:all_shards response_policy:one_succeeded", "", "2.6.0", "O(1)", "Stop a slow script that has not written yet",
     .on_leaf = ON_LEAF_UPSTREAM},
    {"script|load", script_load, 3, ADMINISTERS | COMMAND_WRITE, NO_KEYS,
     "stale -write request_policy:all_nodes response_policy:all_succeeded", "script", "2.6.0", "O(N) for N bytes",
     "Let all nodes know a script, and return its SHA1", .in_forwarded = IN_FORWARDED_BEFORE},
    COMMAND_HELP("script", "stale"),
};
COMMAND_TABLE(script_commands, "scripting", rows);
