/* Describes commands from their tables: COMMAND, the HELP subcommands, and commands.md. */
#include <ctype.h>
#include <string.h>

#include "net/engine/command.h"
#include "net/engine/renames.h"
#include "net/engine/syntax.h"
#include "net/engine/traits.h"
#include "net/engine/secrets.h"
#include "core/glob.h"

static bool is_in(const struct command *family, const struct command *c) {
    size_t len = family ? strlen(family->name) : 0;
    return family ? strncmp(c->name, family->name, len) == 0 && c->name[len] == '|' : !command_is_subcommand(c);
}

/* Walks through the subcommands of a family, or through all commands if it is NULL. Start with *at = 0; NULL is the end. */
static const struct command *next_in(const struct command *family, size_t *at) {
    while (*at < command_count()) {
        const struct command *c = command_at((*at)++);
        if (is_in(family, c)) return c;
    }
    return NULL;
}

static size_t count_in(const struct command *family) {
    size_t count = 0, at = 0;
    while (next_in(family, &at)) count++;
    return count;
}

/* Walks through the commands that are not disabled. Renamed ones keep their original names, as in Redis. */
static const struct command *next_enabled(const struct call *call, size_t *at) {
    const struct command *c = next_in(NULL, at);
    while (c && renames_disable(call->session, c)) c = next_in(NULL, at);
    return c;
}

static size_t count_enabled(const struct call *call) {
    size_t count = 0, at = 0;
    while (next_enabled(call, &at)) count++;
    return count;
}

/* ------------------------------------------------------------- COMMAND INFO */

static void put_command(struct buf *out, const struct command *c) {
    size_t at = 0;
    resp_array(out, 10);
    resp_bulk(out, bytes_str(c->name));
    resp_integer(out, c->arity);
    traits_put_flags(out, c);
    traits_put_range(out, c);
    traits_put_categories(out, c);
    traits_put_tips(out, c);
    traits_put_keys(out, c);
    if (c->flags & COMMAND_FAMILY) resp_array(out, count_in(c));
    else resp_set(out, 0); /* as Redis says that there are no subcommands */
    for (const struct command *sub; c->flags & COMMAND_FAMILY && (sub = next_in(c, &at));) put_command(out, sub);
}

static void command_all(struct call *call) {
    size_t at = 0;
    resp_array(call->out, count_enabled(call));
    for (const struct command *c; (c = next_enabled(call, &at));) put_command(call->out, c);
}

static void reply_count(struct call *call) { resp_integer(call->out, (int64_t)count_enabled(call)); }

static void command_info(struct call *call) {
    if (call->argc == 2) {
        command_all(call);
        return;
    }
    size_t start = call->out->len;
    resp_array(call->out, call->argc - 2);
    for (size_t i = 2; i < call->argc && !call_exceeds(call, start); i++) {
        const struct command *c = renames_named(call->session, call->argv[i]);
        if (c)
            put_command(call->out, c);
        else
            resp_null(call->out);
    }
}

/* ------------------------------------------------------------- COMMAND DOCS */

static void put_docs(struct buf *out, const struct command *c) {
    bool old = c->outdated.since, internal = traits_has(c, "syscmd");
    size_t at = 0, subcommands = c->flags & COMMAND_FAMILY ? count_in(c) : 0;
    size_t arguments = *c->syntax != 0, fields = (old ? 7u : 4u + internal) + arguments + (subcommands > 0);
    resp_bulk(out, bytes_str(c->name));
    resp_map(out, fields);
    resp_field_str(out, "summary", c->summary);
    resp_field_str(out, "since", c->since);
    resp_field_str(out, "group", command_group(c));
    resp_field_str(out, "complexity", c->complexity);
    if (old || internal) {
        resp_bulk(out, bytes_str("doc_flags"));
        resp_set(out, 1);
        resp_status(out, old ? "deprecated" : "syscmd");
    }
    if (old) {
        resp_field_str(out, "deprecated_since", c->outdated.since);
        resp_field_str(out, "replaced_by", c->outdated.instead);
    }
    if (arguments) {
        resp_bulk(out, bytes_str("arguments"));
        syntax_reply(c->syntax, out);
    }
    if (!subcommands) return;
    resp_bulk(out, bytes_str("subcommands"));
    resp_map(out, subcommands);
    for (const struct command *sub; (sub = next_in(c, &at));) put_docs(out, sub);
}

static void command_docs(struct call *call) {
    size_t found = call->argc == 2 ? count_enabled(call) : 0, start = call->out->len, at = 0;
    for (size_t i = 2; i < call->argc; i++) found += renames_named(call->session, call->argv[i]) != NULL;
    resp_map(call->out, found);
    for (const struct command *c; call->argc == 2 && (c = next_enabled(call, &at));) put_docs(call->out, c);
    for (size_t i = 2; i < call->argc && !call_exceeds(call, start); i++) {
        const struct command *c = renames_named(call->session, call->argv[i]);
        if (c) put_docs(call->out, c);
    }
}

/* ---------------------------------------------------- COMMAND LIST, GETKEYS */

static void command_list(struct call *call) {
    bool filtered = call->argc == 5 && bytes_is(call->argv[2], "filterby");
    bool by_pattern = filtered && bytes_is(call->argv[3], "pattern"), by_module = filtered && bytes_is(call->argv[3], "module");
    bool by_category = filtered && bytes_is(call->argv[3], "aclcat");
    if (call_fail_if(call, call->argc != 2 && !by_pattern && !by_module && !by_category, ERROR_SYNTAX)) return;
    size_t found = 0;
    struct buf names = {0};
    for (size_t i = 0; i < command_count() && !by_module; i++) { /* there are no modules */
        struct bytes name = bytes_str(command_at(i)->name);
        if (renames_disable(call->session, command_at(i))) continue;
        if (by_pattern && !glob_match(call->argv[4], name, true)) continue;
        if (by_category && !traits_has_category(command_at(i), call->argv[4])) continue;
        resp_bulk(&names, name);
        found++;
    }
    resp_array(call->out, found);
    buf_pour(&names, call->out);
}

/* `flags`: each key comes with what the command does to it. */
static void put_keys(struct call *call, const struct command *c, const struct bytes *argv, size_t argc, bool flags) {
    struct description d;
    struct buf keys = {0};
    size_t count = 0;
    description_make(&(struct call){.node = call->node, .session = call->session, .command = c, .argv = argv, .argc = argc}, &d);
    for (size_t spec = 0; spec < KEY_SPECS_MAX; spec++)
        for (const struct key_use *use = d.at; use < d.at + d.count; use++) {
            if (use->spec != spec || use->flags & (USE_PATTERN | USE_UNLISTED)) continue;
            if (flags) resp_array(&keys, 2);
            resp_bulk(&keys, argv[use->at]);
            if (flags) traits_put_key_flags(&keys, use->flags);
            count++;
        }
    if (count || traits_has(c, "no_mandatory_keys")) resp_array(call->out, count);
    else resp_error(call->out, "ERR Invalid arguments specified for command");
    buf_pour(&keys, call->out);
    description_fini(&d);
}

static void get_keys(struct call *call, bool flags) {
    const struct bytes *argv = call->argv + 2;
    size_t argc = call->argc - 2;
    const struct command *c = renames_find(call->session, argv, argc);
    if (!c)
        resp_error(call->out, "ERR Invalid command specified");
    else if (!command_specs(c)->any)
        resp_error(call->out, "ERR The command has no key arguments");
    else if (!command_arity_fits(c, argc))
        resp_error(call->out, "ERR Invalid number of arguments specified for command");
    else
        put_keys(call, c, argv, argc, flags);
}

static void command_getkeys(struct call *call) { get_keys(call, false); }
static void command_getkeysandflags(struct call *call) { get_keys(call, true); }

/* --------------------------------------------------------- HELP, commands.md */

static void put_capitals(struct buf *out, const char *name) {
    for (; *name; name++) buf_put_byte(out, *name == '|' ? ' ' : (uint8_t)toupper(*name));
}

/* "SET key value [NX | XX]" */
static void put_usage(struct buf *out, const char *name, const struct command *c) {
    put_capitals(out, name);
    if (*c->syntax) buf_printf(out, " %s", c->syntax);
}

static void put_line(struct call *call, struct buf *text) {
    resp_status(call->out, buf_c_string(text));
    text->len = 0;
}

void command_help(struct call *call) {
    const struct command *family = command_named(call->argv[0]);
    size_t at = 0, prefix = strlen(family->name) + 1;
    struct buf text = {0};
    resp_array(call->out, 1 + count_in(family));
    put_capitals(&text, family->name);
    buf_put_str(&text, " <subcommand> [<arg> ...]. Subcommands are:");
    put_line(call, &text);
    for (const struct command *c; (c = next_in(family, &at));) {
        put_usage(&text, c->name + prefix, c);
        buf_printf(&text, " -- %s", c->summary);
        put_line(call, &text);
    }
    buf_fini(&text);
}

static const char *order_note(const struct command *c) {
    if (c->order == ORDER_BY_QUEUE) return ". **Ordered** by its commands, or after WATCH";
    if (c->declares_no_writes) return ". **Ordered**, unless it has the flag no-writes";
    return c->order_of ? ". **Ordered**, depending on its options" : c->order ? ". **Ordered**" : "";
}

static void put_group(struct buf *out, const char *group) {
    buf_printf(out, "\n## %s\n\n", group);
    for (size_t i = 0; i < command_count(); i++) {
        const struct command *c = command_at(i);
        if (strcmp(command_group(c), group) != 0 || c->handler == command_help || !c->handler) continue;
        buf_put_str(out, "- `");
        put_usage(out, c->name, c);
        buf_printf(out, "`: %s%s\n", c->summary, order_note(c));
    }
}

/* True if a command before this one belongs to the same group. */
static bool is_listed(size_t index) {
    for (size_t i = 0; i < index; i++)
        if (strcmp(command_group(command_at(i)), command_group(command_at(index))) == 0) return true;
    return false;
}

void command_list_markdown(struct buf *out) {
    buf_put_str(out, "# Commands\n\n`make commands` writes this list from the tables in `net/commands`. Words in capitals are typed as they "
                     "are, [ ] is optional, and | is a choice.\n`HELP` after the name of a family (CLIENT, CONFIG ...) lists its subcommands.\n"
                     "\nAn **ordered** command runs on one node, the home of its keys, unless they are under `local-keys`. All others run on the "
                     "client's node.\nThe options that make a command ordered are NX, GET, IFEQ and its kin, a bound, and STORE; for ZADD, GEOADD and "
                     "HSETEX any condition.\nBITFIELD is ordered if it writes, and RESTORE if it lacks REPLACE.\n");
    for (size_t i = 0; i < command_count(); i++)
        if (!is_listed(i)) put_group(out, command_group(command_at(i)));
}

#define DESCRIBE (COMMAND_READ | COMMAND_LOADING)

static const struct command rows[] = {
    {"command", command_all, -1, DESCRIBE | COMMAND_FAMILY, NO_KEYS, "stale -readonly @connection nondeterministic_output_order", "", "2.8.13",
     "O(N) for N commands", "Describe all commands"},
    {"command|count", reply_count, 2, DESCRIBE, NO_KEYS, "stale -readonly @connection", "", "2.8.13", "O(1)", "Count the commands"},
    {"command|docs", command_docs, -2, DESCRIBE, NO_KEYS, "stale -readonly @connection nondeterministic_output_order", "[command-name [command-name ...]]",
     "7.0.0", "O(N) for N commands", "Document commands: arguments, summary, since when"},
    {"command|getkeys", command_getkeys, -3, DESCRIBE, NO_KEYS, "stale -readonly @connection", "command [arg [arg ...]]", "2.8.13", "O(N) for N arguments",
     "Find the keys in a whole command", .is_secret = secret_inner_command},
    {"command|getkeysandflags", command_getkeysandflags, -3, DESCRIBE, NO_KEYS, "stale -readonly @connection", "command [arg [arg ...]]", "7.0.0",
     "O(N) for N arguments", "Find the keys in a whole command, and what it does to each", .is_secret = secret_inner_command},
    {"command|info", command_info, -2, DESCRIBE, NO_KEYS, "stale -readonly @connection nondeterministic_output_order", "[command-name [command-name ...]]",
     "2.8.13", "O(N) for N commands", "Describe commands: arity, flags, keys"},
    {"command|list", command_list, -2, DESCRIBE, NO_KEYS, "stale -readonly @connection nondeterministic_output_order",
     "[FILTERBY (MODULE module-name | ACLCAT category | PATTERN pattern)]", "7.0.0", "O(N) for N commands", "List the names of commands"},
    COMMAND_HELP("command", "stale @connection"),
};
COMMAND_TABLE(describe_commands, "server", rows);
