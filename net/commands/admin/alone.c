/* Commands of Redis about replicas and modules, of which a node has none. They answer as a Redis that stands alone, so
 * that clients made for one are content. Commands that would change something are refused, with the reason. */
#include "net/clients/session.h"
#include "net/commands/admin/role.h"
#include "net/engine/command.h"
#include "net/engine/secrets.h"

/* ------------------------------------------------------------------ replicas */

static void cmd_replicaof(struct call *call) {
    if (bytes_is(call->argv[1], "no") && bytes_is(call->argv[2], "one"))
        resp_status(call->out, "OK");
    else
        resp_error(
            call->out,
            "ERR not supported: nodes are no replicas here, and all of them take writes. The option 'join' names the nodes of a cluster");
}

static void no_failover(struct call *call) {
    resp_error(call->out, "ERR not supported: all nodes take writes, so none has to take over from another");
}

static void no_migration(struct call *call) {
    resp_error(call->out, "ERR not supported: DUMP here and RESTORE there copy a key to another server, and nodes of this cluster have it already");
}

/* ------------------------------------------------------------------- modules */

static void module_list(struct call *call) { resp_array(call->out, 0); }
static void no_module(struct call *call) { resp_error(call->out, "ERR not supported: modules of Redis cannot be loaded"); }

/* ------------------------------------------------------------------- LOLWUT */

/* LOLWUT [VERSION version]: a drawing. Here, two nodes that write, part, and agree again. */
static void cmd_lolwut(struct call *call) {
    static const char drawing[] = "   o---.       .---o\n"
                                  "        \\     /\n"
                                  "   x     >-+-<     y\n"
                                  "        /     \\\n"
                                  "   o---'       '---o\n"
                                  "anneal, as Redis ver. " VERSION_AS_REDIS "\n";
    resp_text(call->out, bytes_str(drawing));
}

#define ALONE (COMMAND_CLIENT | COMMAND_LOADING)
#define REFUSED (COMMAND_ADMIN | COMMAND_CLIENT | COMMAND_LOADING | COMMAND_NO_SCRIPT)

static const struct command rows[] = {
    {"role", cmd_role, 1, ALONE | COMMAND_ALONE | COMMAND_NO_SCRIPT, NO_KEYS, "stale fast @admin @dangerous", "", "2.8.12", "O(1)",
     "Answer master, or the role that cluster clients or Sentinel clients expect on their port"},
    {"replicaof", cmd_replicaof, 3, REFUSED, NO_KEYS, "stale no_async_loading -loading", "host port", "5.0.0", "O(1)",
     "Accepts NO ONE; nodes are no replicas"},
    {"slaveof", cmd_replicaof, 3, REFUSED, NO_KEYS, "stale no_async_loading -loading", "host port", "1.0.0", "O(1)",
     "The old name of REPLICAOF", .outdated = {"5.0.0", "REPLICAOF"}},
    {"failover", no_failover, -1, REFUSED, NO_KEYS, "stale -loading", "[TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]", "6.2.0",
     "O(1)", "Always an error: all nodes take writes"},
    {"migrate", no_migration, -6, COMMAND_WRITE | COMMAND_CLIENT, USES("RW access delete 3;RW access delete incomplete KEYS+-2:-1,1,0"),
     "@keyspace @dangerous nondeterministic_output",
     "host port key destination-db timeout [COPY] [REPLACE] [AUTH password] [AUTH2 username password] [KEYS key [key ...]]", "2.6.0", "O(1)",
     "Always an error: DUMP and RESTORE copy keys", .is_secret = secret_remote_login, .on_leaf = ON_LEAF_HERE},
    {"module", NULL, -2, REFUSED | COMMAND_FAMILY, NO_KEYS, "", "", "4.0.0", "Depends on subcommand.", "Modules of Redis, of which there are none"},
    {"module|list", module_list, 2, REFUSED, NO_KEYS, "-loading nondeterministic_output_order", "", "4.0.0", "O(1)",
     "List the modules: none"},
    {"module|unload", no_module, 3, REFUSED, NO_KEYS, "no_async_loading -loading", "name", "4.0.0", "O(1)",
     "Always an error: there are no modules"},
    {"module|loadex", no_module, -3, REFUSED, NO_KEYS, "no_async_loading -loading",
     "path [CONFIG name value [CONFIG name value ...]] [ARGS arg [ARGS arg ...]]", "7.0.0", "O(1)", "Always an error: modules cannot be loaded"},
    {"module|load", no_module, -3, REFUSED, NO_KEYS, "no_async_loading -loading", "path [arg [arg ...]]", "4.0.0", "O(1)",
     "Always an error: modules cannot be loaded"},
    COMMAND_HELP("module", "stale"),
    {"lolwut", cmd_lolwut, -1, COMMAND_READ | COMMAND_CLIENT, NO_KEYS, "fast", "[VERSION version]", "5.0.0", "O(1)", "See a drawing"},
};
COMMAND_TABLE(alone_commands, "server", rows);
