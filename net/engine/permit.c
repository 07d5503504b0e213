/* The mapping from key flags to rights, and the error texts, follow Redis 7.4. */
#include "net/engine/permit.h"

#include <stdio.h>

#include "net/clients/session.h"
#include "net/engine/report.h"
#include "net/engine/traits.h"
#include "net/routing/routing.h"

/* ---------------------------------------------------------------- checking */

static unsigned need_of(unsigned use) { return (use & USE_ACCESS ? MAY_READ : 0U) | (use & (USE_WRITES | USE_DELETE) ? MAY_WRITE : 0U); }

static inline bool has_command(const struct rights *r, const struct call *call) {
    size_t number = command_right(call->command);
    return rights_have_command(r, number) || (call->argc > 1 && !call->command->as && rights_have_first_arg(r, number, call->argv[1]));
}

/* Returns the index of the first denied key, or 0. SORT checks its own patterns. */
static size_t denied_key(const struct rights *r, const struct call *call) {
    struct description d = {.made = false};
    size_t at = 0;
    description_make(call, &d);
    for (size_t i = 0; i < d.keys && !at; i++)
        if (!patterns_allow(&r->keys, call->argv[d.at[i].at], need_of(d.at[i].flags))) at = d.at[i].at;
    description_fini(&d);
    return at;
}

/* A pattern of PSUBSCRIBE must be one of the user's, letter for letter. */
static size_t denied_channel(const struct rights *r, const struct call *call) {
    const struct command *c = call->command;
    size_t end = c->flags & COMMAND_PUBLISHES ? 2 : c->flags & (COMMAND_HEARS | COMMAND_HEARS_PATTERNS) ? call->argc : 0;
    for (size_t at = 1; at < end; at++)
        if (!(c->flags & COMMAND_HEARS_PATTERNS ? patterns_have : patterns_allow)(&r->channels, call->argv[at], 0)) return at;
    return 0;
}

_Static_assert(DATABASES_MAX <= RIGHTS_DATABASES, "each database has a bit");

/* EXEC resolves the databases of its calls in advance, even after a SELECT that is then denied. */
static unsigned database_of_call(const struct call *call) {
    const struct transaction *t = call->session->transaction;
    for (unsigned i = 0; call->in_transaction && i < DATABASES_MAX; i++)
        if (databases_stored(&call->node->databases, i) == call->database) return i;
    return transaction_is_open(t) && t->selects ? t->selected : call->session->database;
}

static bool uses_all_databases(const struct command *c) {
    return c->flags & COMMAND_ANY_KEY || c->fan_out == FAN_OUT_DATABASES || c->fan_out == FAN_OUT_EXPORT || c->fan_out == FAN_OUT_NAMED;
}

static bool uses_database(const struct command *c) {
    if (command_specs(c)->any) return !(c->flags & COMMAND_PUBSUB);
    return fan_out_uses_keys(c->fan_out) || (c->flags & COMMAND_WRITE && traits_has_category(c, bytes_str("write"))); /* not SCRIPT LOAD */
}

/* MOVE and COPY need both of their databases. */
static bool has_databases_of_keys(const struct rights *r, const struct call *call) {
    struct description d = {.made = false};
    bool has = rights_have_database(r, database_of_call(call));
    description_make(call, &d);
    for (size_t i = 0; i < d.keys; i++) has &= !(d.at[i].flags & USE_ELSEWHERE) || rights_have_database(r, d.at[i].database);
    description_fini(&d);
    return has;
}

static struct permit check_databases(const struct rights *r, const struct call *call) {
    const struct command *c = call->command;
    bool names_them = c->flags & (COMMAND_SELECTS | COMMAND_SWAPS);
    unsigned number;
    for (size_t at = 1; names_them && at < call->argc; at++)
        if (call_is_database(call, call->argv[at], &number) && !rights_have_database(r, number))
            return (struct permit){DENIED_DATABASE, at};
    bool is_denied = !names_them && (uses_all_databases(c) || (uses_database(c) && !has_databases_of_keys(r, call)));
    return (struct permit){is_denied ? DENIED_DATABASE : DENIED_NOT, 0};
}

/* Most calls have one key, which the user may read and write. They need no description. */
static inline bool is_plainly_allowed(const struct rights *r, const struct call *call) {
    size_t only = command_specs(call->command)->only;
    return only && only < call->argc && !r->lists_databases && rights_have_command(r, command_right(call->command)) &&
           patterns_allow(&r->keys, call->argv[only], call->command->describe ? MAY_ALL : need_of(command_specs(call->command)->at->flags));
}

static struct permit check_rights(const struct rights *r, const struct call *call) {
    const struct command *c = call->command;
    if (!has_command(r, call)) return (struct permit){DENIED_COMMAND, 0};
    if (c->flags & COMMAND_ANY_KEY && !rights_have_all_keys(r, MAY_WRITE)) return (struct permit){DENIED_KEY, 1};
    size_t at = command_specs(c)->any && !r->keys.all ? denied_key(r, call) : 0;
    if (at) return (struct permit){DENIED_KEY, at};
    at = denied_channel(r, call);
    if (at) return (struct permit){DENIED_CHANNEL, at};
    return r->lists_databases ? check_databases(r, call) : (struct permit){DENIED_NOT, 0};
}

/* If no selector allows the call, the one that came furthest gives the reason. */
struct permit permit_check(const struct user *user, const struct call *call) {
    struct permit furthest = {DENIED_NOT, 0};
    for (size_t i = 0; i <= user->selector_count && !(call->command->flags & COMMAND_NO_AUTH); i++) {
        struct permit p = check_rights(user_rights(user, i), call);
        if (!p.denied) return p;
        if (p.denied > furthest.denied || (p.denied == furthest.denied && p.at > furthest.at)) furthest = p;
    }
    return furthest;
}

struct permit permit_check_session(const struct call *call) {
    const struct user *second = routing_second_user(call->session);
    struct permit p = permit_check(login_user(call->session), call);
    return p.denied || !second ? p : permit_check(second, call);
}

bool permit_key(struct session *s, const char *command, struct bytes key, unsigned need) {
    const struct user *second = routing_second_user(s);
    return user_may_in(login_user(s), command, s->database, key, need) && (!second || user_may_in(second, command, s->database, key, need));
}

static bool reads_all(const struct user *user, const struct call *call) {
    for (size_t i = 0; user && i <= user->selector_count; i++)
        if (rights_have_all_keys(user_rights(user, i), MAY_READ) && !check_rights(user_rights(user, i), call).denied) return true;
    return !user;
}

bool permit_reads_all(const struct call *call) {
    return !call->session || (reads_all(login_user(call->session), call) && reads_all(routing_second_user(call->session), call));
}

/* ---------------------------------------------------------------- refusing */

enum place_of_call { AT_TOP, IN_EXEC, IN_SCRIPT };

/* Keys and channels are not named, since applications log errors. */
static void reply_denied(struct call *call, enum denied denied, enum place_of_call where) {
    static const char *const changed[] = {[DENIED_COMMAND] = "execute the command or subcommand",
                                          [DENIED_KEY] = "touch the specified keys",
                                          [DENIED_CHANNEL] = "access one of the channels used as arguments"};
    char text[400];
    const char *name = catalog_name(command_right(call->command)), *head = where == IN_SCRIPT ? "ERR ACL failure in script:" : "NOPERM";
    struct bytes user = call->session->login.account->name;
    if (denied == DENIED_KEY && call->command->flags & COMMAND_ANY_KEY)
        snprintf(text, sizeof text, "NOPERM this user has no permissions to write all keys, and '%s' may remove any key", name);
    else if (denied == DENIED_DATABASE)
        snprintf(text, sizeof text, "%s No permissions to access database", head);
    else if (where == IN_EXEC)
        snprintf(text, sizeof text,
                 "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no "
                 "longer allowed for the following reason: no permission to %s",
                 changed[denied]);
    else if (denied == DENIED_COMMAND)
        snprintf(text, sizeof text, "%s User %.*s has no permissions to run the '%s' command", head, (int)(user.len > 128 ? 128 : user.len),
                 (const char *)user.data, name);
    else
        snprintf(text, sizeof text, "%s No permissions to access a %s", head, denied == DENIED_KEY ? "key" : "channel");
    resp_error(call->out, text);
}

void permit_log(struct session *s, enum denied reason, bool in_script, bool in_multi, struct bytes object) {
    struct buf client = {0};
    if (s->report) {
        report_denied(s->report, reason, in_script, object);
        return;
    }
    const char *context = in_script ? "lua" : in_multi ? "multi" : "toplevel";
    client_line(s, node_now(s->host->node).mono_us, &client);
    accounts_deny(s->host,
                  (struct denial){reason, context, object, s->login.account->name, .client = bytes_of(client.data, client.len - 1)});
    buf_fini(&client);
}

static enum verdict deny(struct call *call, struct permit p, enum place_of_call where) {
    struct session *s = call->session;
    permit_log(s, p.denied, where == IN_SCRIPT, where == IN_EXEC || transaction_is_open(s->transaction),
               p.at ? call->argv[p.at] : bytes_str(catalog_name(command_right(call->command))));
    reply_denied(call, p.denied, where);
    if (atomic_load(&s->login.account->is_deleted)) s->closing = true;
    return GATE_REFUSE;
}

static inline enum verdict check(struct call *call, const struct user *user, enum place_of_call where) {
    if (is_plainly_allowed(&user->root, call) && !(call->session->routing && routing_second_user(call->session))) return GATE_RUN;
    struct permit p = permit_check_session(call);
    return p.denied ? deny(call, p, where) : GATE_RUN;
}

enum verdict permit_queued(struct call *call) { return check(call, login_user(call->session), IN_EXEC); }

/* ------------------------------------------------------------------ limits */

static void reply_limit(struct call *call, const struct account *account, const char *limit, const char *when) {
    resp_errorf(call->out, "LIMIT the user '%.*s' has reached its %s; try again %s", (int)(account->name.len > 64 ? 64 : account->name.len),
                (const char *)account->name.data, limit, when);
    atomic_fetch_add(&call->session->host->acl_limit_refusals, 1);
}

void reply_too_many_connections(struct call *call, const struct account *account) {
    reply_limit(call, account, user_limit_names[LIMIT_CONNECTIONS], "when one of its connections has closed");
}

/* If MULTI or SELECT were refused, the commands behind them in a pipeline would do harm. A command that has waited was counted before. */
static enum verdict admit_rate(struct call *call, unsigned flags) {
    struct session *s = call->session;
    enum user_limit limit;
    uint64_t bytes = 0;
    char when[48];
    if (call->in_script || (s->wait.reason && !s->wait.is_early)) return GATE_RUN;
    s->wait.is_early = false;
    for (size_t i = 0; i < call->argc; i++) bytes += call->argv[i].len;
    int64_t wait_us = account_admit(s->login.account, s->login.user, bytes, call->mono_us, &limit);
    if (!wait_us || flags & (COMMAND_AT_ONCE | COMMAND_SELECTS)) return GATE_RUN;
    snprintf(when, sizeof when, "in %lld ms", (long long)(wait_us + 999) / 1000);
    size_t before = call->out->len;
    reply_limit(call, s->login.account, user_limit_names[limit], when);
    s->login.unbilled += call->out->len - before;
    return GATE_REFUSE;
}

/* ----------------------------------------------------------- the gate's step */

/* A client that has not given a password is logged in as soon as none is needed any more. */
static bool admit_stranger(struct call *call) {
    struct session *s = call->session;
    if (!login_if_open(s))
        reply_too_many_connections(call, s->login.account);
    else if (!s->authenticated)
        resp_error(call->out, "NOAUTH Authentication required.");
    return s->authenticated;
}

/* A later step refuses a command that is in the wrong place, and Redis gives that error first. A command that has begun to work, and waits
 * for its end, must not be told that it did not run. */
static bool is_left_to_others(const struct call *call, unsigned flags) {
    const struct session *s = call->session;
    if (call->in_script) return flags & COMMAND_NO_SCRIPT;
    return (flags & COMMAND_NO_MULTI && transaction_is_open(s->transaction)) || (s->wait.begun && flags & COMMAND_SCRIPT);
}

/* Over HTTP, the protocol itself sends ANNEAL TOKEN and AWAIT, for any user. The node that forwards one has checked its client. */
static bool is_sync_of_protocol(const struct call *call) {
    const struct session *s = call->session;
    if (call->command->fan_out != FAN_OUT_TOKEN && call->command->fan_out != FAN_OUT_AWAIT) return false;
    return s->has_sync_tokens || s->for_leaf || routing_is_remote_session(s, NULL);
}

enum verdict permit_admit(struct call *call, unsigned flags) {
    struct session *s = call->session;
    struct login *l = &s->login;
    if (flags & COMMAND_NO_AUTH) return GATE_RUN;
    if (!s->authenticated && !admit_stranger(call)) return GATE_REFUSE;
    if (!login_is_current(l) || l->has_all) login_look(s);
    if (is_sync_of_protocol(call)) return GATE_RUN;
    if (flags & (COMMAND_NO_SCRIPT | COMMAND_NO_MULTI) && is_left_to_others(call, flags)) return GATE_RUN;
    enum verdict verdict = check(call, l->user, call->in_script ? IN_SCRIPT : AT_TOP);
    return verdict == GATE_RUN && l->has_rates ? admit_rate(call, flags) : verdict;
}
