/* Commands of Redis about replicas, clusters, modules and users, of which a node has none. They answer as a Redis that stands alone, so
 * that clients made for one are content. Commands that would change something are refused, with the reason. */
#include <sodium.h>
#include <stdio.h>

#include "net/clients/session.h"
#include "net/commands/engine/command.h"
#include "net/commands/engine/traits.h"
#include "net/commands/engine/secrets.h"
#include "net/options.h"

/* -------------------------------------------------------- replicas, clusters */

static void cmd_role(struct call *call) {
    resp_array(call->out, 3);
    resp_bulk(call->out, bytes_str("master"));
    resp_integer(call->out, 0);
    resp_array(call->out, 0);
}

static void cmd_replicaof(struct call *call) {
    if (bytes_is(call->argv[1], "no") && bytes_is(call->argv[2], "one"))
        resp_status(call->out, "OK");
    else
        resp_error(
            call->out,
            "ERR not supported: nodes are no replicas here, and all of them take writes. The option 'join' names the nodes of a cluster");
}

static void no_cluster(struct call *call) { resp_error(call->out, "ERR This instance has cluster support disabled"); }

static void no_failover(struct call *call) {
    resp_error(call->out, "ERR not supported: all nodes take writes, so none has to take over from another");
}

static void no_migration(struct call *call) {
    resp_error(call->out, "ERR not supported: DUMP here and RESTORE there copy a key to another server, and nodes of this cluster have it already");
}

static void no_stream(struct call *call) {
    resp_error(call->out, "ERR not supported: Redis cannot copy the data of this node as its replica; DUMP and RESTORE copy single keys");
}

/* ------------------------------------------------------------------- modules */

static void module_list(struct call *call) { resp_array(call->out, 0); }
static void no_module(struct call *call) { resp_error(call->out, "ERR not supported: modules of Redis cannot be loaded"); }

/* ----------------------------------------------------------------------- ACL */

static const char ONE_USER[] = "ERR not supported: there is one user, 'default'. CONFIG SET requirepass sets its password";

/* Appends the SHA-256 of the password as 64 hex digits, as Redis shows passwords. Returns false if there is none. */
static bool put_password(const struct call *call, struct buf *out) {
    struct buf password = {0};
    uint8_t hash[crypto_hash_sha256_BYTES];
    config_string(call->session->host->config, OPTION_REQUIREPASS, &password);
    bool has = password.len > 0;
    crypto_hash_sha256(hash, password.data, password.len);
    for (size_t i = 0; i < sizeof hash && has; i++) buf_printf(out, "%02x", hash[i]);
    if (has) sodium_memzero(password.data, password.len);
    buf_fini(&password);
    return has;
}

static void acl_whoami(struct call *call) { resp_bulk(call->out, bytes_str("default")); }

static void acl_users(struct call *call) {
    resp_array(call->out, 1);
    resp_bulk(call->out, bytes_str("default"));
}

static void acl_list(struct call *call) {
    struct buf line = {0}, hash = {0};
    bool has = put_password(call, &hash);
    buf_printf(&line, "user default on %s%.*s ~* &* +@all", has ? "#" : "nopass", (int)hash.len, has ? (char *)hash.data : "");
    resp_array(call->out, 1);
    resp_bulk(call->out, buf_bytes(&line));
    buf_fini(&line);
    buf_fini(&hash);
}

static void put_text(struct buf *out, const char *name, const char *value) {
    resp_bulk(out, bytes_str(name));
    resp_bulk(out, bytes_str(value));
}

static void acl_getuser(struct call *call) {
    struct buf hash = {0};
    if (!bytes_equal(call->argv[2], bytes_str("default"))) {
        resp_null(call->out);
        return;
    }
    bool has = put_password(call, &hash);
    resp_map(call->out, 6);
    resp_bulk(call->out, bytes_str("flags"));
    resp_set(call->out, has ? 1 : 2);
    resp_bulk(call->out, bytes_str("on"));
    if (!has) resp_bulk(call->out, bytes_str("nopass"));
    resp_bulk(call->out, bytes_str("passwords"));
    resp_array(call->out, has);
    if (has) resp_bulk(call->out, buf_bytes(&hash));
    put_text(call->out, "commands", "+@all");
    put_text(call->out, "keys", "~*");
    put_text(call->out, "channels", "&*");
    resp_bulk(call->out, bytes_str("selectors"));
    resp_array(call->out, 0);
    buf_fini(&hash);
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
    buf_put_bytes(call->out, buf_bytes(&names));
    buf_fini(&names);
}

static void acl_cat(struct call *call) {
    char text[128];
    if (call->argc == 2) {
        put_categories(call);
        return;
    }
    for (const char *const *name = traits_categories; *name && call->argc == 3; name++)
        if (bytes_is(call->argv[2], *name)) {
            put_commands_of(call, bytes_str(*name));
            return;
        }
    snprintf(text, sizeof text, "ERR Unknown category '%.*s'", (int)(call->argv[2].len > 64 ? 64 : call->argv[2].len),
             (const char *)call->argv[2].data);
    resp_error(call->out, text);
}

#define PASSWORD_BITS_MAX 4096

/* ACL GENPASS [bits] */
static void acl_genpass(struct call *call) {
    int64_t bits = 256;
    if (call->argc == 3 && !bytes_to_i64(call->argv[2], &bits)) {
        reply_not_integer(call);
        return;
    }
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

/* ACL DRYRUN username command [arg ...]: the user may run every command. */
static void acl_dryrun(struct call *call) {
    char text[160];
    int shown = (int)(call->argv[2].len > 64 ? 64 : call->argv[2].len);
    const struct command *c = command_find(call->argv + 3, call->argc - 3);
    if (!bytes_equal(call->argv[2], bytes_str("default"))) {
        snprintf(text, sizeof text, "ERR User '%.*s' not found", shown, (const char *)call->argv[2].data);
        resp_error(call->out, text);
    } else if (!c) {
        shown = (int)(call->argv[3].len > 64 ? 64 : call->argv[3].len);
        snprintf(text, sizeof text, "ERR Command '%.*s' not found", shown, (const char *)call->argv[3].data);
        resp_error(call->out, text);
    } else if (!command_arity_fits(c, call->argc - 3)) {
        reply_arity(call, c->name);
    } else {
        resp_status(call->out, "OK");
    }
}

/* ACL LOG [count | RESET]: nobody can lack a permission, and wrong passwords are counted in acl_access_denied_auth. */
static void acl_log(struct call *call) {
    int64_t count;
    if (call->argc == 3 && bytes_is(call->argv[2], "reset"))
        resp_status(call->out, "OK");
    else if (call->argc == 3 && !bytes_to_i64(call->argv[2], &count))
        reply_not_integer(call);
    else
        resp_array(call->out, 0);
}

static void no_file(struct call *call) {
    resp_error(
        call->out,
        "ERR This instance is not configured to use an ACL file: there is one user, 'default'. CONFIG SET requirepass sets its password");
}

static void acl_deluser(struct call *call) {
    for (size_t i = 2; i < call->argc; i++)
        if (bytes_equal(call->argv[i], bytes_str("default"))) {
            resp_error(call->out, "ERR The 'default' user cannot be removed");
            return;
        }
    resp_integer(call->out, 0);
}

static void one_user(struct call *call) { resp_error(call->out, ONE_USER); }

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
#define CHANGES "admin stale no_async_loading -loading"
#define TELLS_STATE "stale -loading nondeterministic_output"
#define NO_CLUSTER_HELP "Always an error: there is no Redis Cluster"
#define NO_CLUSTER(name, arity, syntax, since, traits) {"cluster|" name, no_cluster, arity, ALONE, NO_KEYS, traits, syntax, since, "O(1)", NO_CLUSTER_HELP}

static const struct command cluster_rows[] = {
    {"readonly", no_cluster, 1, ALONE, NO_KEYS, "stale fast @connection", "", "3.0.0", "O(1)", "Always an error: there is no Redis Cluster"},
    {"readwrite", no_cluster, 1, ALONE, NO_KEYS, "stale fast @connection", "", "3.0.0", "O(1)", "Always an error: there is no Redis Cluster"},
    {"asking", no_cluster, 1, ALONE, NO_KEYS, "fast -loading @connection", "", "3.0.0", "O(1)", "Always an error: there is no Redis Cluster"},
    {"cluster", NULL, -2, ALONE | COMMAND_FAMILY, NO_KEYS, "", "", "3.0.0", "Depends on subcommand.", "Commands of Redis Cluster. ANNEAL shows this cluster"},
    NO_CLUSTER("addslots", -3, "slot [slot ...]", "3.0.0", CHANGES),
    NO_CLUSTER("addslotsrange", -4, "start-slot end-slot [start-slot end-slot ...]", "7.0.0", CHANGES),
    NO_CLUSTER("bumpepoch", 2, "", "3.0.0", "admin stale no_async_loading -loading nondeterministic_output"),
    NO_CLUSTER("count-failure-reports", 3, "node-id", "3.0.0", "admin stale -loading nondeterministic_output"),
    NO_CLUSTER("countkeysinslot", 3, "slot", "3.0.0", "stale -loading"), NO_CLUSTER("delslots", -3, "slot [slot ...]", "3.0.0", CHANGES),
    NO_CLUSTER("delslotsrange", -4, "start-slot end-slot [start-slot end-slot ...]", "7.0.0", CHANGES),
    NO_CLUSTER("failover", -2, "[FORCE | TAKEOVER]", "3.0.0", CHANGES), NO_CLUSTER("flushslots", 2, "", "3.0.0", CHANGES),
    NO_CLUSTER("forget", 3, "node-id", "3.0.0", CHANGES), NO_CLUSTER("getkeysinslot", 4, "slot count", "3.0.0", TELLS_STATE),
    NO_CLUSTER("info", 2, "", "3.0.0", TELLS_STATE), NO_CLUSTER("keyslot", 3, "key", "3.0.0", "stale -loading"),
    NO_CLUSTER("links", 2, "", "7.0.0", TELLS_STATE), NO_CLUSTER("meet", -4, "ip port [cluster-bus-port]", "3.0.0", CHANGES),
    NO_CLUSTER("myid", 2, "", "3.0.0", "stale -loading"), NO_CLUSTER("nodes", 2, "", "3.0.0", TELLS_STATE),
    NO_CLUSTER("replicas", 3, "node-id", "5.0.0", "admin stale -loading nondeterministic_output"), NO_CLUSTER("replicate", 3, "node-id", "3.0.0", CHANGES),
    {"cluster|reset", no_cluster, -2, ALONE | COMMAND_NO_SCRIPT, NO_KEYS, "admin stale -loading", "[HARD | SOFT]", "3.0.0", "O(1)", NO_CLUSTER_HELP},
    NO_CLUSTER("saveconfig", 2, "", "3.0.0", CHANGES), NO_CLUSTER("set-config-epoch", 3, "config-epoch", "3.0.0", CHANGES),
    NO_CLUSTER("setslot", -4, "slot (STABLE | IMPORTING node-id | MIGRATING node-id | NODE node-id)", "3.0.0", CHANGES),
    NO_CLUSTER("shards", 2, "", "7.0.0", TELLS_STATE),
    {"cluster|slaves", no_cluster, 3, ALONE, NO_KEYS, "admin stale -loading nondeterministic_output", "node-id", "3.0.0", "O(1)", NO_CLUSTER_HELP, .outdated = {"5.0.0", "CLUSTER REPLICAS"}},
    {"cluster|slots", no_cluster, 2, ALONE, NO_KEYS, TELLS_STATE, "", "3.0.0", "O(1)", NO_CLUSTER_HELP, .outdated = {"7.0.0", "CLUSTER SHARDS"}},
    NO_CLUSTER("help", 2, "", "5.0.0", "stale"),
};
COMMAND_TABLE(redis_cluster_commands, "cluster", cluster_rows);

static const struct command rows[] = {
    {"role", cmd_role, 1, ALONE | COMMAND_NO_SCRIPT, NO_KEYS, "stale fast @admin @dangerous", "", "2.8.12", "O(1)",
     "Answer that this node takes writes: master"},
    {"replicaof", cmd_replicaof, 3, REFUSED, NO_KEYS, "stale no_async_loading -loading", "host port", "5.0.0", "O(1)",
     "Accepts NO ONE; nodes are no replicas"},
    {"slaveof", cmd_replicaof, 3, REFUSED, NO_KEYS, "stale no_async_loading -loading", "host port", "1.0.0", "O(1)",
     "The old name of REPLICAOF", .outdated = {"5.0.0", "REPLICAOF"}},
    {"failover", no_failover, -1, REFUSED, NO_KEYS, "stale -loading", "[TO host port [FORCE]] [ABORT] [TIMEOUT milliseconds]", "6.2.0",
     "O(1)", "Always an error: all nodes take writes"},
    {"migrate", no_migration, -6, COMMAND_WRITE | COMMAND_CLIENT, USES("RW access delete 3;RW access delete incomplete KEYS+-2:-1,1,0"),
     "@keyspace @dangerous nondeterministic_output",
     "host port key destination-db timeout [COPY] [REPLACE] [AUTH password] [AUTH2 username password] [KEYS key [key ...]]", "2.6.0", "O(1)",
     "Always an error: DUMP and RESTORE copy keys", .is_secret = secret_remote_login},
    {"sync", no_stream, 1, REFUSED, NO_KEYS, "no_async_loading no_multi -loading", "", "1.0.0", "O(1)",
     "Always an error: Redis cannot be a replica of this node"},
    {"psync", no_stream, -3, REFUSED, NO_KEYS, "no_async_loading no_multi -loading", "replicationid offset [arg ...]", "2.8.0", "O(1)",
     "Always an error: Redis cannot be a replica of this node"},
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
    {"acl", NULL, -2, ALONE | COMMAND_FAMILY, NO_KEYS, "", "", "6.0.0", "Depends on subcommand.", "Users, of which there is one: default"},
    {"acl|cat", acl_cat, -2, ALONE | COMMAND_NO_SCRIPT, NO_KEYS, "stale", "[categoryname]", "6.0.0", "O(N) for N commands",
     "List the categories of commands, or the commands of one"},
    {"acl|deluser", acl_deluser, -3, REFUSED, NO_KEYS, "stale", "username [username ...]", "6.0.0", "O(1)",
     "Removes nobody: there is one user"},
    {"acl|dryrun", acl_dryrun, -4, REFUSED, NO_KEYS, "stale", "username command [arg [arg ...]]", "7.0.0", "O(1)",
     "Check whether a user may run a command", .is_secret = secret_inner_command},
    {"acl|genpass", acl_genpass, -2, ALONE | COMMAND_NO_SCRIPT, NO_KEYS, "stale", "[bits]", "6.0.0", "O(1)", "Make a random password"},
    {"acl|getuser", acl_getuser, 3, REFUSED, NO_KEYS, "stale", "username", "6.0.0", "O(1)", "Describe a user"},
    {"acl|list", acl_list, 2, REFUSED, NO_KEYS, "stale", "", "6.0.0", "O(1)", "List the users and what they may do"},
    {"acl|load", no_file, 2, REFUSED, NO_KEYS, "stale", "", "6.0.0", "O(1)", "Always an error: there is one user"},
    {"acl|log", acl_log, -2, REFUSED, NO_KEYS, "stale", "[count | RESET]", "6.0.0", "O(1)",
     "List what users were not allowed to do: nothing"},
    {"acl|save", no_file, 2, REFUSED, NO_KEYS, "stale", "", "6.0.0", "O(1)", "Always an error: there is one user"},
    {"acl|setuser", one_user, -3, REFUSED, NO_KEYS, "stale", "username [rule [rule ...]]", "6.0.0", "O(1)",
     "Always an error: there is one user", .is_secret = secret_arguments},
    {"acl|users", acl_users, 2, REFUSED, NO_KEYS, "stale", "", "6.0.0", "O(1)", "List the names of users"},
    {"acl|whoami", acl_whoami, 2, ALONE | COMMAND_NO_SCRIPT, NO_KEYS, "stale", "", "6.0.0", "O(1)", "Get the name of the user of this connection"},
    COMMAND_HELP("acl", "stale"),
    {"lolwut", cmd_lolwut, -1, COMMAND_READ | COMMAND_CLIENT, NO_KEYS, "fast", "[VERSION version]", "5.0.0", "O(1)", "See a drawing"},
};
COMMAND_TABLE(alone_commands, "server", rows);
