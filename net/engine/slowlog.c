/* Decides that a command was slow, for SLOWLOG, and tells MONITOR of commands.
 *
 * Redis reads the clock before and after every command. That would cost a GET in a pipeline several percent here. So commands with
 * COMMAND_QUICK are timed only if they have many arguments or move many bytes, or if slowlog-log-slower-than is below EXACT_US. Unless it
 * is, a command is taken to have begun when its thread last read the clock, which may be some quick commands earlier. */
#include "net/clients/slowlog.h"

#include "core/hot.h"
#include "core/text.h"
#include "net/clients/session.h"
#include "net/engine/report.h"
#include "net/engine/traits.h"
#include "net/engine/secrets.h"
#include "net/options/options.h"
#include "net/routing/routing.h"

#define EXACT_US 1000

static int64_t clock_us(const struct node *node) { return node->clock.now(node->clock.self).mono_us; }

static bool is_untimed(const struct session *s) { return s->report && s->report->is_untimed; }

INLINED int64_t command_slower_us(const struct session *s) {
    return s->report ? s->report->slower_us : config_integer(s->host->config, OPTION_SLOWLOG_LOG_SLOWER_THAN);
}

INLINED void command_choose_timing(struct session *s) {
    int64_t slower_us = command_slower_us(s);
    s->timing.times_all = slower_us >= 0 && slower_us < EXACT_US;
    s->timing.is_seen = s->report ? s->report->is_monitored : monitors_watch(&s->host->monitors);
    s->timing.follows_all = s->timing.times_all || s->timing.is_seen || s->report;
}

void command_begins(struct session *s) {
    if (!is_untimed(s)) s->timing.timed_us = clock_us(s->host->node);
}

static struct slow_command *entry_of(const struct call *call) {
    struct bytes *argv = mem_alloc(call->argc * sizeof *argv);
    for (size_t i = 0; i < call->argc; i++) argv[i] = secret_hidden(call, i);
    struct slow_command *entry = slow_command_new(argv, call->argc);
    mem_free(argv);
    return entry;
}

static void add(struct session *s, struct slow_command *entry, int64_t took_us) {
    s->timing.was_slow = true;
    entry->at_s = (node_now(s->host->node).wall_ms - took_us / 1000) / 1000;
    entry->took_us = took_us;
    buf_put_str(&entry->peer, s->peer);
    buf_put_bytes(&entry->name, buf_bytes(&s->name));
    slowlog_add(s->host->slowlog, entry, (uint64_t)config_integer(s->host->config, OPTION_SLOWLOG_MAX_LEN));
}

/* +1339518083.107412 [0 127.0.0.1:60866] "keys" "*" */
static void put_line(const struct call *call, const char *from, struct buf *line) {
    if (traits_has_category(call->command, bytes_str("admin"))) return; /* as in Redis, since their arguments may be secret */
    buf_printf(line, "+%lld.%03lld000 [%u %s]", (long long)(call->now_ms / 1000), (long long)(call->now_ms % 1000),
               atomic_load(&call->session->database), from);
    for (size_t i = 0; i < call->argc; i++) {
        buf_put_byte(line, ' ');
        text_put_quoted(line, secret_hidden(call, i));
    }
    buf_put_str(line, "\r\n");
}

#define SCRIPT_LINES_BYTES_MAX (1u << 20)

void command_ran_in_script(const struct call *call) {
    if (call->session->script_lines.len < SCRIPT_LINES_BYTES_MAX) put_line(call, "lua", &call->session->script_lines);
}

/* The commands of a script follow its own line. */
static void put_lines(const struct call *call, struct buf *lines) {
    struct session *s = call->session;
    put_line(call, s->peer, lines);
    buf_pour(&s->script_lines, lines);
}

void command_show_slow(struct session *s, const struct command_record *r) {
    if (r->slow && routing_slow_commands(s)) report_pack_slow(r, routing_slow_commands(s));
    if (r->slow) add(s, r->slow, r->took_us);
    if (r->took_us >= 1000 && !(r->command->flags & COMMAND_EXECUTES)) latency_took(s->host, r->is_quick ? LATENCY_FAST_COMMAND : LATENCY_COMMAND, r->took_us);
}

void command_show(struct session *s, const struct command_record *r) {
    count_time(s->counts, &s->counts->of[command_number(r->command)], (uint64_t)r->took_us, r->is_quick);
    command_show_slow(s, r);
    if (r->lines.len) monitors_tell(&s->host->monitors, r->lines);
}

static void count_wait(struct host *h, int64_t waited_us) {
    atomic_fetch_add_explicit(&h->key_waits, 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&h->key_wait_time, (uint64_t)waited_us, memory_order_relaxed);
    latency_took(h, LATENCY_KEY_WAIT, waited_us);
}

void command_waited(struct session *s, const struct command *first, struct bytes key, int64_t waited_us) {
    int64_t slower_us = command_slower_us(s);
    if (waited_us < EXACT_US) return; /* the counters are shared by all threads */
    count_wait(s->host, waited_us);
    if (slower_us < 0 || waited_us < slower_us || s->timing.was_slow) return;
    struct bytes why = bytes_str("... (waited for another node)"), argv[] = {bytes_str(first->name), key.len ? key : why, why};
    add(s, slow_command_new(argv, key.len ? 3 : 2), waited_us);
}

bool command_ended(struct call *call, bool quick) {
    struct session *s = call->session;
    if (quick && is_untimed(s)) return report_untimed(s->report), false;
    bool is_exec = call->command->flags & COMMAND_EXECUTES; /* the commands of the transaction were timed one by one */
    int64_t slower_us = command_slower_us(s);
    int64_t began_us = s->timing.timed_us > call->mono_us && !is_exec ? s->timing.timed_us : call->mono_us;
    s->timing.timed_us = clock_us(s->host->node);
    int64_t took_us = s->timing.timed_us > began_us ? s->timing.timed_us - began_us : 0;
    struct command_record record = {call->command, quick, call->in_transaction, .took_us = took_us + s->wait.worked_us + s->wait.missed_us};
    struct buf lines = {0};
    if (s->wait.missed_us) count_wait(s->host, s->wait.missed_us);
    s->wait.worked_us = s->wait.missed_us = 0;
    if (slower_us >= 0 && record.took_us >= slower_us && !is_exec && (!quick || s->timing.times_all)) record.slow = entry_of(call);
    if (s->timing.is_seen) put_lines(call, &lines);
    if (lines.len && (s->report || !routing_hold_monitor_lines(s, buf_bytes(&lines)))) record.lines = buf_bytes(&lines);
    if (s->report) report_ran(s->report, &record);
    else command_show(s, &record);
    if (lines.cap) buf_fini(&lines);
    return !s->report;
}

void command_erred(struct session *s, const struct command *c, struct bytes error, bool ran) {
    struct command_count *count = c ? &s->counts->of[command_number(c)] : NULL;
    if (s->report) return; /* the client's node counts the reply */
    atomic_fetch_add_explicit(&s->host->total_error_replies, 1, memory_order_relaxed);
    count_error_code(&s->host->counts, error);
    if (count) count_up(ran ? &count->failed : &count->rejected, 1);
}
