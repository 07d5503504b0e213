#include "net/routing/locating/cross_slot.h"

#include "core/log.h"
#include "net/tools/doctor/signs.h"
#include "net/options/options.h"
#include "net/routing/cross_group/cross_rename.h"
#include "net/routing/cross_group/fan_out.h"
#include "net/routing/forwarding/forward_call.h"
#include "net/routing/cross_group/split_exec.h"

#define REPORTED_MAX 8U
#define PREFIX_BYTES_MAX 16U

/* session.request_slot is one of these, or 1 + the slot of all keys so far. */
enum { NO_SLOT = 0, MANY_SLOTS = SLOTS + 1 };

/* The slots of some keys. */
struct span {
    unsigned slot;
    struct bytes first, other; /* keys in different slots; may be empty */
};

static void add_slot(struct span *span, unsigned slot, struct bytes key) {
    if (slot == NO_SLOT || slot == span->slot || span->slot == MANY_SLOTS) return;
    *(span->slot ? &span->other : &span->first) = key;
    span->slot = span->slot ? MANY_SLOTS : slot;
}

static void add_use(struct span *span, const struct call *call, const struct key_use *use, unsigned selected) {
    const struct rule *rule = host_rule(call->session->host);
    struct bytes key = call->argv[use->at];
    if (use->flags & (USE_OVERRIDDEN | USE_NOT_KEY) || (!key.len && call->command->flags & COMMAND_SCRIPT)) return;
    if (rule && rule_kind(rule, use->flags & USE_ELSEWHERE ? use->database : selected, key) == KEYS_DECIDED) return;
    add_slot(span, use->flags & USE_PATTERN && slot_is_wild(key) ? MANY_SLOTS : 1 + slot_of(key), key);
}

/* Commands like MGET need no description, and the search usually ends at their second key. */
static void add_call(struct span *span, const struct call *call, unsigned selected) {
    const struct key_specs *specs = command_specs(call->command);
    struct description d = {.made = false};
    if (specs->only && specs->only < call->argc) {
        add_use(span, call, &(struct key_use){.at = specs->only}, selected);
    } else if (split_is_by_key(call->command->split)) {
        size_t end = call->argc + 1 - (size_t)-specs->at->numbers[0];
        for (size_t at = 1; at < end && span->slot != MANY_SLOTS; at += (size_t)specs->at->numbers[1])
            add_use(span, call, &(struct key_use){.at = at}, selected);
    } else if (specs->any) {
        description_make(call, &d);
        for (size_t i = 0; i < d.count && span->slot != MANY_SLOTS; i++) add_use(span, call, &d.at[i], selected);
        description_fini(&d);
    }
}

static bool uses_all_slots(const struct call *call, unsigned selected) {
    const struct rule *rule = host_rule(call->session->host);
    if (!fan_out_uses_keys(call->command->fan_out) || call->command->fan_out == FAN_OUT_SWAP) return false;
    return !rule || fan_out_kinds(rule, selected, call) & KEYS_MERGED;
}

static enum cross_slot_fate add_transaction(struct span *span, const struct call *exec, unsigned selected, bool may_split) {
    const struct transaction *t = exec->session->transaction;
    bool splits = !t->watches && !t->watches_elsewhere && may_split;
    if (t->watches_elsewhere) span->slot = exec->session->routing->watched_slot;
    for (const struct watching *w = t->watches; w; w = w->next)
        add_slot(span, 1 + slot_of(database_shown(w->ref.name)), database_shown(w->ref.name));
    for (const struct queued *q = t->first; q && (splits || span->slot != MANY_SLOTS); q = q->next) {
        struct call call = call_of_queued(exec, q);
        struct span own = {.slot = uses_all_slots(&call, selected) ? MANY_SLOTS : NO_SLOT};
        add_call(&own, &call, selected);
        if (own.slot == MANY_SLOTS) *span = own;
        add_slot(span, own.slot, own.first);
        splits &= (own.slot != MANY_SLOTS || q->command->split) && split_exec_takes(q->command);
        if (q->command->flags & COMMAND_SELECTS) call_is_database(&call, q->argv[1], &selected);
    }
    return splits ? CROSS_SLOT_SPLIT : CROSS_SLOT_REFUSED;
}

/* A key may be a secret, such as a session id. So only a short word in front of a colon is shown. */
static void put_prefix(struct buf *text, struct bytes key) {
    size_t len = 0;
    while (len < key.len && len < PREFIX_BYTES_MAX && ((unsigned)(key.data[len] | 0x20) - 'a' < 26 || key.data[len] == '_')) len++;
    if (len + 1 < key.len && key.data[len] == ':') buf_put(text, key.data, len + 1);
    buf_put_byte(text, '*');
}

static void log_first(const struct command *c, const struct span *span, enum cross_slot_fate fate) {
    struct buf keys = {0};
    buf_put_str(&keys, " (");
    put_prefix(&keys, span->first);
    buf_put_str(&keys, " and ");
    put_prefix(&keys, span->other);
    buf_put_byte(&keys, ')');
    if (!memchr(keys.data, ':', keys.len)) keys.len = 0;
    log_line(LOG_NOTICE, "'%s' has used keys of several slots%.*s. Across groups it %s%s. INFO groups counts such calls", c->name,
             (int)keys.len, (const char *)keys.data,
             fate == CROSS_SLOT_SPLIT ? "works, but is not atomic" : "gets CROSSSLOT: give its keys one {tag}",
             fate != CROSS_SLOT_SPLIT && c->flags & COMMAND_EXECUTES ? ", or see split-transactions" : "");
    buf_fini(&keys);
}

static enum cross_slot_remedy remedy_for(const struct call *call) {
    bool would_split = call_is_exec(call) && add_transaction(&(struct span){0}, call, call->session->database, true) == CROSS_SLOT_SPLIT;
    return would_split ? REMEDY_SPLIT : REMEDY_DECIDE;
}

static void count(const struct call *call, const struct command *c, const struct span *span, enum cross_slot_fate fate) {
    const struct session *s = call->session;
    if (fate == CROSS_SLOT_REFUSED && doctor_takes_sample(call, SIGN_CROSS_SLOT, span->other))
        doctor_note_cross_slot(call, span->other, remedy_for(call));
    atomic_bool *is_logged = &s->host->router->has_logged_cross_slot[command_number(c)][fate];
    count_up(&s->counts->cross_slot[command_number(c)][fate], 1);
    if (!atomic_load_explicit(is_logged, memory_order_relaxed) && !atomic_exchange(is_logged, true)) log_first(c, span, fate);
}

/* A transaction on one key, such as a rate limiter's, cannot span slots. */
static bool has_one_key(const struct transaction *t) {
    if (t->watches || t->watches_elsewhere) return false;
    for (const struct queued *q = t->first; q; q = q->next)
        if (command_specs(q->command)->only != 1 || q->argc < 2 || (q != t->first && !bytes_equal(q->argv[1], t->first->argv[1])))
            return false;
    return true;
}

void cross_slot_note(const struct call *request) {
    struct session *s = request->session;
    unsigned selected = atomic_load_explicit(&s->database, memory_order_relaxed);
    enum cross_slot_fate fate = request->command->split ? CROSS_SLOT_SPLIT : CROSS_SLOT_REFUSED;
    struct span span = {0};
    if (request->argc == 2 || s->host->front || (call_is_exec(request) && has_one_key(s->transaction))) return;
    if (call_is_exec(request))
        fate = add_transaction(&span, request, selected, config_integer(s->host->config, OPTION_SPLIT_TRANSACTIONS));
    else
        add_call(&span, request, selected);
    s->request_slot = (uint16_t)span.slot;
    if (span.slot == MANY_SLOTS && !session_remote(s) && !s->imports) count(request, request->command, &span, fate);
}

void cross_slot_note_forwarded_watch(const struct call *watch, bool is_first) {
    struct session *s = watch->session;
    struct span span = {.slot = is_first ? NO_SLOT : s->routing->watched_slot};
    add_call(&span, watch, atomic_load_explicit(&s->database, memory_order_relaxed));
    s->routing->watched_slot = span.slot;
}

void cross_slot_note_in_script(const struct call *call) {
    struct session *s = call->session;
    unsigned selected = atomic_load_explicit(&s->database, memory_order_relaxed);
    struct span span = {.slot = s->request_slot};
    if (span.slot == MANY_SLOTS || s->host->front || !s->last) return;
    if (uses_all_slots(call, selected)) span.slot = MANY_SLOTS;
    add_call(&span, call, selected);
    s->request_slot = (uint16_t)span.slot;
    if (span.slot == MANY_SLOTS) count(call, s->last, &span, CROSS_SLOT_REFUSED);
}

/* ------------------------------------------------------------------ reading */

void cross_slot_report(const struct host *h, struct buf *out) {
    struct cross_slot_totals t;
    counted_cross_slot(h, &t);
    for (unsigned shown = 0; shown <= REPORTED_MAX; shown++) {
        size_t top = 0;
        for (size_t i = 1; i < command_count_all(); i++)
            if (t.of[i][CROSS_SLOT_REFUSED] > t.of[top][CROSS_SLOT_REFUSED]) top = i;
        if (!t.of[top][CROSS_SLOT_REFUSED]) return;
        if (shown == REPORTED_MAX)
            buf_put_str(out, " ...");
        else
            buf_printf(out, "%s%s=%llu", shown ? " " : "", command_at(top)->name, (unsigned long long)t.of[top][CROSS_SLOT_REFUSED]);
        t.of[top][CROSS_SLOT_REFUSED] = 0;
    }
}

void cross_slot_put_info(const struct host *h, struct buf *out) {
    struct cross_slot_totals t;
    counted_cross_slot(h, &t);
    for (size_t i = 0; i < command_count_all(); i++) {
        unsigned long long refused = t.of[i][CROSS_SLOT_REFUSED], split = t.of[i][CROSS_SLOT_SPLIT];
        if (refused || split)
            buf_printf(out, "cross_slot_cmd_%s:unsplittable=%llu,splittable=%llu\r\n", command_at(i)->name, refused, split);
    }
}

uint64_t cross_slot_total(const struct host *h, enum cross_slot_fate fate) {
    struct cross_slot_totals t;
    uint64_t sum = 0;
    counted_cross_slot(h, &t);
    for (size_t i = 0; i < COUNTED_COMMANDS; i++) sum += t.of[i][fate];
    return sum;
}
