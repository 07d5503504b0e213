/* The subcommands of ACL. Replies follow Redis 7.4. */
#include <sodium.h>
#include <stdio.h>

#include "net/clients/session.h"
#include "net/clients/user_files.h"
#include "net/engine/audit.h"
#include "net/engine/permit.h"
#include "net/engine/renames.h"
#include "net/engine/secrets.h"
#include "net/engine/traits.h"

#define SHOWN(text) (int)((text).len > 64 ? 64 : (text).len), (const char *)(text).data

static struct users *users_of(const struct call *call) { return &call->session->host->accounts->users; }

/* Returns a reference, or NULL. */
static struct user *find_user(const struct call *call, struct bytes name) {
    struct account *account = users_find(users_of(call), name);
    struct user *user = account ? users_user(users_of(call), account) : NULL;
    account_drop(account);
    return user;
}

static void reply_outcome(struct call *call, bool good, struct buf *why) {
    struct buf error = {0};
    buf_printf(&error, "ERR %.*s%c", (int)why->len, why->len ? (char *)why->data : "", 0);
    if (good)
        resp_status(call->out, "OK");
    else
        resp_error(call->out, (char *)error.data);
    buf_fini(&error);
    buf_fini(why);
}

static bool has_few_arguments(struct call *call) {
    if (call->argc > 3) reply_subcommand_or_arity(call);
    return call->argc <= 3;
}

/* ---------------------------------------------------------------- changing */

/* A node that has not synced with the others yet could create a duplicate user. */
static bool may_change(struct call *call) {
    struct host *h = call->session->host;
    if (!h->accounts->shared) return true;
    if (atomic_load(&h->loading))
        resp_error(call->out, "LOADING this node has just started, and does not know the users of the cluster yet");
    else if (!call->in_transaction && node_is_slow(call->node, call->node->code.shard))
        command_set_aside(call);
    else
        return !gate_disk_failed(call);
    return false;
}

static void acl_setuser(struct call *call) {
    struct host *h = call->session->host;
    struct user_rules rules = accounts_rules(h, call->argv + 3, call->argc - 3);
    struct buf why = {0};
    if (may_change(call)) reply_outcome(call, accounts_set(h, call->argv[2], &rules, call->session, &why), &why);
}

static void acl_deluser(struct call *call) {
    int64_t deleted = 0;
    for (size_t i = 2; i < call->argc; i++) {
        if (!bytes_equal(call->argv[i], bytes_str(USER_DEFAULT))) continue;
        resp_error(call->out, "ERR The 'default' user cannot be removed");
        return;
    }
    if (!may_change(call)) return;
    for (size_t i = 2; i < call->argc; i++) deleted += accounts_delete(call->session->host, call->argv[i], call->session);
    resp_integer(call->out, deleted);
}

static bool has_aclfile(struct call *call) {
    if (user_files_has_aclfile(call->session->host)) return true;
    return call_fail(call,
                     "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER "
                     "command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store "
                     "users in the Redis configuration.");
}

static void acl_load(struct call *call) {
    struct buf why = {0};
    if (has_aclfile(call) && may_change(call)) reply_outcome(call, user_files_load(call->session->host, call->session, &why), &why);
}

static void acl_save(struct call *call) {
    struct buf why = {0};
    if (has_aclfile(call)) reply_outcome(call, user_files_save(call->session->host, &why), &why);
}

/* -------------------------------------------------------------- describing */

static void acl_whoami(struct call *call) { resp_bulk(call->out, call->session->login.account->name); }

static void list_users(struct call *call, bool with_rules) {
    size_t count;
    struct account **list = users_list(users_of(call), &count);
    struct buf line = {0};
    resp_array(call->out, count);
    for (size_t i = 0; i < count; i++) {
        struct user *user = users_user(users_of(call), list[i]);
        line.len = 0;
        buf_put_str(&line, with_rules ? "user " : "");
        buf_put_bytes(&line, list[i]->name);
        user_put(user, with_rules ? USER_ALL_PARTS : 0, &line);
        resp_bulk(call->out, buf_bytes(&line));
        user_drop(user);
    }
    users_free_list(list, count);
    buf_fini(&line);
}

static void acl_users(struct call *call) { list_users(call, false); }
static void acl_list(struct call *call) { list_users(call, true); }

/* The field "databases" is there only if the rights list some. */
static size_t field_count(const struct rights *r) { return r->lists_databases ? 4 : 3; }

static void put_rights(struct buf *out, const struct rights *r) {
    static const struct {
        const char *name;
        void (*put)(const struct rights *r, struct buf *out);
    } fields[] = {{"commands", rights_put_commands},
                  {"keys", rights_put_keys},
                  {"channels", rights_put_channels},
                  {"databases", rights_put_databases}};
    for (size_t i = 0; i < field_count(r); i++) {
        struct buf text = {0};
        fields[i].put(r, &text);
        resp_field(out, fields[i].name, buf_bytes(&text));
        buf_fini(&text);
    }
}

static void put_login(struct buf *out, const struct user *user) {
    char digits[2 * USER_HASH_BYTES + 1];
    resp_bulk(out, bytes_str("flags"));
    resp_set(out, 1U + user->nopass + (user->sanitize != SANITIZE_UNSAID));
    resp_bulk(out, bytes_str(user->enabled ? "on" : "off"));
    if (user->nopass) resp_bulk(out, bytes_str("nopass"));
    if (user->sanitize) resp_bulk(out, bytes_str(user->sanitize == SANITIZE ? "sanitize-payload" : "skip-sanitize-payload"));
    resp_bulk(out, bytes_str("passwords"));
    resp_array(out, user->hashes.len / USER_HASH_BYTES);
    for (size_t at = 0; at < user->hashes.len; at += USER_HASH_BYTES)
        resp_bulk(out, bytes_str(sodium_bin2hex(digits, sizeof digits, user->hashes.data + at, USER_HASH_BYTES)));
}

/* The field "limits" is there only if the user has some. */
static void put_user(struct buf *out, const struct user *user) {
    struct buf limits = {0};
    user_put(user, 1U << USER_LIMITS, &limits);
    resp_map(out, field_count(&user->root) + (limits.len ? 4 : 3));
    put_login(out, user);
    put_rights(out, &user->root);
    resp_bulk(out, bytes_str("selectors"));
    resp_array(out, user->selector_count);
    for (size_t i = 0; i < user->selector_count; i++) {
        resp_map(out, field_count(&user->selectors[i]));
        put_rights(out, &user->selectors[i]);
    }
    if (limits.len) {
        resp_field(out, "limits", bytes_of(limits.data + 1, limits.len - 1));
    }
    buf_fini(&limits);
}

static void acl_getuser(struct call *call) {
    struct user *user = find_user(call, call->argv[2]);
    if (user)
        put_user(call->out, user);
    else
        resp_null(call->out);
    user_drop(user);
}

static void put_categories(struct call *call) {
    size_t count = 0;
    while (traits_categories[count]) count++;
    resp_array(call->out, count);
    for (size_t i = 0; i < count; i++) resp_bulk(call->out, bytes_str(traits_categories[i]));
}

static void put_commands_of(struct call *call, struct bytes category) {
    struct buf names = {0};
    size_t count = 0;
    for (size_t i = 0; i < command_count(); i++) {
        if (!traits_has_category(command_at(i), category)) continue;
        resp_bulk(&names, bytes_str(command_at(i)->name));
        count++;
    }
    resp_array(call->out, count);
    buf_pour(&names, call->out);
}

static void acl_cat(struct call *call) {
    char text[128];
    if (!has_few_arguments(call)) return;
    if (call->argc == 2) {
        put_categories(call);
        return;
    }
    for (const char *const *name = traits_categories; *name; name++)
        if (bytes_is(call->argv[2], *name)) {
            put_commands_of(call, bytes_str(*name));
            return;
        }
    snprintf(text, sizeof text, "ERR Unknown category '%.*s'", SHOWN(call->argv[2]));
    resp_error(call->out, text);
}

#define PASSWORD_BITS_MAX 4096

/* ACL GENPASS [bits] */
static void acl_genpass(struct call *call) {
    int64_t bits = 256;
    if (!has_few_arguments(call)) return;
    if (call->argc == 3 && !call_integer(call, call->argv[2], &bits)) return;
    if (bits <= 0 || bits > PASSWORD_BITS_MAX) {
        resp_error(call->out, "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096");
        return;
    }
    size_t digits = ((size_t)bits + 3) / 4;
    struct buf password = {0};
    for (size_t i = 0; i < digits; i += 16)
        buf_printf(&password, "%016llx", (unsigned long long)call->node->clock.entropy(call->node->clock.self));
    resp_bulk(call->out, bytes_of(password.data, digits));
    sodium_memzero(password.data, password.len);
    buf_fini(&password);
}

static void reply_permit(struct call *call, const struct call *tried, struct permit p) {
    struct buf text = {0};
    const char *verb = p.denied == DENIED_COMMAND ? "run the '" : p.denied == DENIED_DATABASE ? "access database " : "access the '";
    buf_printf(&text, "User %.*s has no permissions to %s", SHOWN(call->argv[2]), verb);
    buf_put_bytes(&text, p.at ? tried->argv[p.at] : bytes_str(tried->command->name));
    if (p.denied != DENIED_DATABASE)
        buf_put_str(&text, p.denied == DENIED_COMMAND ? "' command" : p.denied == DENIED_KEY ? "' key" : "' channel");
    if (p.denied)
        resp_bulk(call->out, buf_bytes(&text));
    else
        resp_status(call->out, "OK");
    buf_fini(&text);
}

/* ACL DRYRUN username command [arg ...] */
static void acl_dryrun(struct call *call) {
    char text[200];
    struct user *user = find_user(call, call->argv[2]);
    struct call tried = {.node = call->node, .session = call->session, .argv = call->argv + 3, .argc = call->argc - 3};
    tried.command = renames_find(call->session, tried.argv, tried.argc);
    if (!user || !tried.command) {
        snprintf(text, sizeof text, "ERR %s '%.*s' not found", user ? "Command" : "User", SHOWN(call->argv[user ? 3 : 2]));
        resp_error(call->out, text);
    } else if (!command_arity_fits(tried.command, tried.argc)) {
        reply_arity(call, tried.command->name);
    } else {
        reply_permit(call, &tried, permit_check(user, &tried));
    }
    user_drop(user);
}

/* --------------------------------------------------------------------- LOG */

struct logging {
    struct buf entries;
    int64_t now_ms;
};

static void put_denial(void *logging, const struct denial *d) {
    static const char *const reasons[] = {[DENIED_COMMAND] = "command",
                                          [DENIED_KEY] = "key",
                                          [DENIED_AUTH] = "auth",
                                          [DENIED_CHANNEL] = "channel",
                                          [DENIED_DATABASE] = "database"};
    struct logging *l = logging;
    struct buf *out = &l->entries;
    resp_map(out, 10);
    resp_field_integer(out, "count", (int64_t)d->count);
    resp_field(out, "reason", bytes_str(reasons[d->reason]));
    resp_field(out, "context", bytes_str(d->context));
    resp_field(out, "object", d->object);
    resp_field(out, "username", d->user);
    resp_bulk(out, bytes_str("age-seconds"));
    reply_score(out, l->now_ms > d->at_ms ? (double)(l->now_ms - d->at_ms) / 1000 : 0);
    resp_field(out, "client-info", d->client);
    resp_field_integer(out, "entry-id", d->id);
    resp_field_integer(out, "timestamp-created", d->first_ms);
    resp_field_integer(out, "timestamp-last-updated", d->at_ms);
}

/* ACL LOG [count | RESET] */
static void acl_log(struct call *call) {
    struct denials *denials = &call->session->host->accounts->denials;
    struct logging l = {.now_ms = call->now_ms};
    int64_t most = 10;
    if (!has_few_arguments(call)) return;
    if (call->argc == 3 && bytes_is(call->argv[2], "reset")) {
        denials_reset(denials);
        resp_status(call->out, "OK");
    } else if (call->argc == 3 && !bytes_to_i64(call->argv[2], &most)) {
        reply_not_integer(call);
    } else {
        resp_array(call->out, denials_each(denials, most < 0 ? 0 : (size_t)most, put_denial, &l));
        buf_pour(&l.entries, call->out);
    }
}

#define ANYBODY (COMMAND_CLIENT | COMMAND_LOADING | COMMAND_NO_SCRIPT)
#define ADMIN (COMMAND_ADMIN | ANYBODY)

// clang-format off
static const struct command rows[] = {
    {"acl", NULL, -2, COMMAND_CLIENT | COMMAND_LOADING | COMMAND_FAMILY, NO_KEYS, "", "", "6.0.0", "Depends on subcommand.", "Manage users"},
    {"acl|cat", acl_cat, -2, ANYBODY, NO_KEYS, "stale", "[categoryname]", "6.0.0", "O(N) for N commands",
     "List the categories of commands, or the commands of one"},
    {"acl|deluser", acl_deluser, -3, ADMIN | COMMAND_ALONE, NO_KEYS, "stale request_policy:all_nodes response_policy:all_succeeded",
     "username [username ...]", "6.0.0", "O(N) for N connections", "Delete users, and close their connections", .is_secret = secret_arguments,
     .audit = audit_user_rules},
    {"acl|dryrun", acl_dryrun, -4, ADMIN, NO_KEYS, "stale", "username command [arg [arg ...]]", "7.0.0", "O(1)",
     "Check whether a user may run a command", .is_secret = secret_inner_command},
    {"acl|genpass", acl_genpass, -2, ANYBODY, NO_KEYS, "stale", "[bits]", "6.0.0", "O(1)", "Make a random password"},
    {"acl|getuser", acl_getuser, 3, ADMIN, NO_KEYS, "stale", "username", "6.0.0", "O(N) for N rules", "Describe a user",
     .is_secret = secret_arguments},
    {"acl|list", acl_list, 2, ADMIN, NO_KEYS, "stale", "", "6.0.0", "O(N) for N users", "List the users and what they may do"},
    {"acl|load", acl_load, 2, ADMIN | COMMAND_ALONE, NO_KEYS, "stale", "", "6.0.0", "O(N) for N users", "Replace the users by those of aclfile",
     .audit = secret_hidden},
    {"acl|log", acl_log, -2, ADMIN, NO_KEYS, "stale", "[count | RESET]", "6.0.0", "O(N) for N entries",
     "List the logins and commands that this node has refused lately"},
    {"acl|save", acl_save, 2, ADMIN | COMMAND_ALONE, NO_KEYS, "stale request_policy:all_nodes response_policy:all_succeeded", "",
     "6.0.0", "O(N) for N users", "Write the users to aclfile"},
    {"acl|setuser", acl_setuser, -3, ADMIN | COMMAND_ALONE, NO_KEYS, "stale request_policy:all_nodes response_policy:all_succeeded",
     "username [rule [rule ...]]", "6.0.0", "O(N) for N connections", "Make or change a user", .is_secret = secret_arguments,
     .audit = audit_user_rules},
    {"acl|users", acl_users, 2, ADMIN, NO_KEYS, "stale", "", "6.0.0", "O(N) for N users", "List the names of users"},
    {"acl|whoami", acl_whoami, 2, ANYBODY, NO_KEYS, "stale", "", "6.0.0", "O(1)", "Get the name of the user of this connection"},
    COMMAND_HELP("acl", "stale"),
};
// clang-format on
COMMAND_TABLE(acl_commands, "server", rows);
