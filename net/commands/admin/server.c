/* Commands about the server: CONFIG, INFO, TIME, SHUTDOWN, DEBUG and others. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/log.h"
#include "net/clients/accounts.h"
#include "net/clients/user_files.h"
#include "net/clients/events.h"
#include "net/clients/session.h"
#include "net/commands/admin/role.h"
#include "net/engine/audit.h"
#include "net/engine/command.h"
#include "net/engine/secrets.h"
#include "core/glob.h"
#include "lattice/storage/ghosts.h"
#include "net/node/mesh.h"
#include "net/metrics.h"
#include "net/options/options.h"
#include "net/node/tier/tier.h"
#include "persist/disk/keeper.h"

/* ------------------------------------------------------------------ CONFIG */

/* Most patterns begin with letters, which rule out most names. */
static bool may_match(struct bytes pattern, const char *name) {
    for (size_t i = 0; i < pattern.len && (pattern.data[i] | 0x20) >= 'a' && (pattern.data[i] | 0x20) <= 'z'; i++)
        if ((pattern.data[i] | 0x20) != (name[i] | 0x20)) return false;
    return true;
}

static bool is_named(const struct call *call, const char *name) {
    for (size_t i = 2; i < call->argc; i++)
        if (may_match(call->argv[i], name) && glob_match(call->argv[i], bytes_str(name), true)) return true;
    return false;
}

static bool is_wanted(const struct call *call, const struct config_option *o) { return !(o->flags & CONFIG_LINES) && is_named(call, o->name); }

static void put_value(const struct config *config, size_t option, struct buf *out) {
    struct buf text = {0};
    config_text(config, (int)option, &text);
    bool told = !(option_table[option].flags & CONFIG_SECRET) || !text.len;
    resp_bulk(out, told ? buf_bytes(&text) : bytes_str("(secret)"));
    buf_fini(&text);
}

/* Options of Redis that are fixed here, and aliases. Returns how many were named. `out` may be NULL. */
static size_t put_fixed(const struct call *call, struct buf *out) {
    const struct config *config = call->session->host->config;
    size_t count = 0, option;
    for (const struct config_foreign *f = redis_options; f < redis_options + redis_option_count; f++) {
        if (!f->value || f->treatment == CONFIG_REPLACED || !is_named(call, f->name)) continue;
        count++;
        if (!out) continue;
        resp_bulk(out, bytes_str(f->name));
        if (f->treatment == CONFIG_ALIAS && config_find(config, bytes_str(f->value), &option)) put_value(config, option, out);
        else resp_bulk(out, bytes_str(f->value));
    }
    return count;
}

static void config_get(struct call *call) {
    const struct config *config = call->session->host->config;
    size_t count, found = 0;
    const struct config_option *table = config_table(config, &count);
    for (size_t i = 0; i < count; i++) found += is_wanted(call, &table[i]);
    resp_map(call->out, found + put_fixed(call, NULL));
    put_fixed(call, call->out);
    for (size_t i = 0; i < count; i++) {
        if (!is_wanted(call, &table[i])) continue;
        resp_bulk(call->out, bytes_str(table[i].name));
        put_value(config, i, call->out);
    }
}

static void explain_unknown(const struct config *config, struct bytes name, struct buf *out) {
    for (const struct config_foreign *f = redis_options; f < redis_options + redis_option_count; f++) {
        if (!bytes_is(name, f->name)) continue;
        buf_put_str(out, ": this option of Redis would have no effect here");
        if (f->treatment == CONFIG_WARNED) buf_printf(out, ": %s", f->why);
        return;
    }
    config_suggest(config, name, out);
}

static void set_failed(struct call *call, struct bytes name, enum status status, struct buf *why) {
    char text[600];
    int len = (int)(name.len > 64 ? 64 : name.len);
    if (status == STATUS_ERR_NOT_FOUND) explain_unknown(call->session->host->config, name, why);
    buf_put_byte(why, 0);
    snprintf(text, sizeof text, status == STATUS_ERR_NOT_FOUND ? "ERR Unknown option or number of arguments for CONFIG SET - '%.*s'%s"
                                                               : "ERR CONFIG SET failed (possibly related to argument '%.*s') - %s",
             len, (const char *)name.data, (char *)why->data);
    resp_error(call->out, text);
}

static enum status set_options(struct host *h, const struct config_pair *pairs, size_t count, size_t *failed, struct buf *why) {
    return h->ports.set ? h->ports.set(h->ports.arg, pairs, count, failed, why) : config_set(h->config, pairs, count, failed, why);
}

static void config_set_command(struct call *call) {
    struct host *h = call->session->host;
    size_t count = (call->argc - 2) / 2, failed = 0;
    if (call_fail_if(call, call->argc % 2, ERROR_SYNTAX)) return;
    struct config_pair *pairs = mem_alloc(count * sizeof *pairs);
    struct buf why = {0};
    for (size_t i = 0; i < count; i++) pairs[i] = (struct config_pair){call->argv[2 + 2 * i], call->argv[3 + 2 * i]};
    enum status status = set_options(h, pairs, count, &failed, &why);
    if (status == STATUS_OK) {
        log_level_set((enum log_level)config_integer(h->config, OPTION_LOGLEVEL));
        events_choose(h->events);
        host_set_limits(h);
        /* The other options are read from time to time. These are set at once, since a client counts on them after our reply. */
        if (call->node->keeper) keeper_set_sync(call->node->keeper, (enum keeper_sync)config_integer(h->config, OPTION_APPENDFSYNC));
        host_set_room(h);
        host_set_asks(h);
        write_guards_count_peers(h);
        for (size_t i = 0; i < count; i++)
            if (bytes_is(pairs[i].name, "requirepass")) accounts_follow_password(h, call->session);
        for (size_t i = 0; i < count; i++) options_warn(h->config, &pairs[i].name);
        resp_status(call->out, "OK");
    } else {
        set_failed(call, pairs[failed].name, status, &why);
    }
    mem_free(pairs);
    buf_fini(&why);
}

static void config_rewrite_command(struct call *call) {
    struct host *h = call->session->host;
    struct buf why = {0};
    enum status status = STATUS_ERR_INVALID;
    user_files_to_options(h);
    if (h->ports.rewrite)
        status = h->ports.rewrite(h->ports.arg, &why);
    else
        buf_put_str(&why, "the server is running without a config file");
    char text[300];
    snprintf(text, sizeof text, "ERR %.*s", (int)why.len, why.data ? (char *)why.data : "");
    if (status == STATUS_OK)
        resp_status(call->out, "OK");
    else
        resp_error(call->out, text);
    buf_fini(&why);
}

static void config_resetstat(struct call *call) {
    host_reset_stats(call->session->host);
    if (call->node->tier) tier_reset_hits(call->node->tier);
    counts_renew(call->session->host, call->session->counts); /* so that this command is the first one that counts again */
    resp_status(call->out, "OK");
}

/* -------------------------------------------------------------------- INFO */

static void cmd_info(struct call *call) {
    struct buf text = {0};
    struct port_view port;
    if (!role_for_info(call, &port)) return;
    metrics_info(call->session->host, &port, call->argv + 1, call->argc - 1, &text);
    buf_fini(&port.lines);
    resp_text(call->out, buf_bytes(&text));
    buf_fini(&text);
}

/* ------------------------------------------------------- TIME, SHUTDOWN, DEBUG */

static void cmd_time(struct call *call) {
    int64_t ms = node_now(call->node).wall_ms;
    resp_array(call->out, 2);
    resp_bulk_integer(call->out, ms / 1000);
    resp_bulk_integer(call->out, ms % 1000 * 1000);
}

/* Reads NOSAVE, SAVE, NOW, FORCE, ABORT. Returns false after an error. FORCE stops although the last checkpoint
 * fails. ABORT is an error, because a node that stops has no clients any more. */
static bool read_shutdown(struct call *call, bool *save, bool *nosave, bool *now, bool *force) {
    static const char *const words[] = {"nosave", "save", "now", "force", "abort"};
    enum { NOSAVE = 1, SAVE = 2, NOW = 4, FORCE = 8, ABORT = 16 };
    unsigned given = 0;
    for (size_t i = 1; i < call->argc; i++) {
        unsigned word = 0;
        while (word < 5 && !bytes_is(call->argv[i], words[word])) word++;
        given |= 1u << word;
    }
    bool bad = given >= 32 || (given & NOSAVE && given & SAVE) || (given & ABORT && given != ABORT);
    if (bad)
        reply_syntax(call);
    else if (given & ABORT)
        resp_error(call->out, "ERR No shutdown in progress.");
    else
        *save = given & SAVE, *nosave = given & NOSAVE, *now = given & NOW, *force = given & FORCE;
    return !bad && !(given & ABORT);
}

static void turn_off(struct host *h, enum option option, const char *off) {
    struct config_pair none = {bytes_str(option_table[option].name), bytes_str(off)};
    struct buf error = {0};
    size_t failed;
    if (config_set(h->config, &none, 1, &failed, &error) != STATUS_OK) assert(false);
}

static void cmd_shutdown(struct call *call) {
    struct host *h = call->session->host;
    bool save, nosave, now, force;
    if (!read_shutdown(call, &save, &nosave, &now, &force)) return;
    if (save && !atomic_load(&h->loading) && !call_save(call, true)) return; /* while loading, nothing needs to be saved */
    if (call_fail_if(call, !h->ports.shutdown, "ERR Errors trying to SHUTDOWN. Check logs.")) return;
    atomic_store(&h->no_last_save, nosave);
    if (now) turn_off(h, OPTION_SHUTDOWN_TIMEOUT, "0");
    if (force) turn_off(h, OPTION_STOP_WRITES_ON_BGSAVE_ERROR, "no");
    /* Here, so that the log names the command before another thread logs the stop. */
    if (!call->session->wait.is_audited) audit_note(call, "");
    call->session->wait.is_audited = true;
    h->ports.shutdown(h->ports.arg);
    call->session->closing = true;
}

/* Returns false after an error. */
static bool may_debug(struct call *call) {
    enum { NO, YES, LOCAL };
    int64_t allowed = config_integer(call->session->host->config, OPTION_ENABLE_DEBUG_COMMAND);
    if (allowed == YES || (allowed == LOCAL && call->session->local)) return true;
    resp_error(call->out, "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can run it from "
                          "a local connection, otherwise you need to set this option in the configuration file, and then restart the server.");
    return false;
}

#define SLEEP_S_MAX 3600

/* DEBUG SLEEP parks this client only, while Redis stops all of them. */
static void debug_sleep(struct call *call) {
    static const struct wait_reason SLEEP = {.name = "debug sleep", .in_handler = true};
    struct session *s = call->session;
    char text[32] = {0}, *end = text;
    int64_t now_us = node_now(call->node).mono_us;
    if (!may_debug(call)) return;
    if (call->argv[2].len < sizeof text) memcpy(text, call->argv[2].data, call->argv[2].len);
    double seconds = strtod(text, &end);
    if (call_fail_if(call, !*text || *end || !(seconds >= 0 && seconds <= SLEEP_S_MAX), "ERR value is not a valid float")) return;
    int64_t deadline_us = s->wait.begun ? s->wait.deadline_us : now_us + (int64_t)(seconds * 1e6);
    if (now_us >= deadline_us)
        resp_status(call->out, "OK");
    else
        call_park(call, &SLEEP, deadline_us);
}

static void debug_gossip(struct call *call) {
    bool pause = bytes_is(call->argv[2], "pause");
    if (!may_debug(call)) return;
    if (call_fail_if(call, !pause && !bytes_is(call->argv[2], "resume"), ERROR_SYNTAX)) return;
    node_pause(call->node, pause);
    resp_status(call->out, "OK");
}

static void debug_object(struct call *call) {
    struct place place = call_place(call, call->argv[2]);
    struct scratch scratch;
    char text[200];
    if (!may_debug(call)) return;
    if (call_fail_if(call, !place.key, "ERR no such key")) return;
    snprintf(text, sizeof text, "Value at:%p refcount:1 type:%s shard:%u serializedlength:%llu", (void *)place.key, type_table[place.type].name,
             node_shard_of(call->node, call_stored(call, call->argv[2])),
             (unsigned long long)(place.type == KEY_STRING ? key_string(place.shard, place.key, &scratch).len
                                                           : key_field_count(place.key, place.type)));
    resp_status(call->out, text);
}

static bool evict_all(struct call *call, uint32_t index, void *unshared) {
    struct shard *shard = call->node->shards[index];
    struct eviction how = room_eviction(call->node);
    *(size_t *)unshared += call->node->tier ? shard_spill_all(shard, &how, call->now_ms) : shard_evict_all(shard);
    return true;
}

static void debug_evict(struct call *call) {
    size_t unshared = 0;
    if (!may_debug(call)) return;
    if (!call->node->tier && (gossip_company(call->node->gossip) == COMPANY_UNKNOWN || atomic_load(&call->node->room.policy) == ROOM_NOEVICTION)) {
        resp_error(call->out, "ERR DEBUG EVICT needs maxmemory, and a maxmemory-policy that evicts");
        return;
    }
    if (!call->node->tier) atomic_store(&call->node->room.stays_empty, true);
    if (!call->node->tier) gossip_fills(call->node->gossip, false);
    call_each_shard(call, 0, evict_all, &unshared);
    resp_integer(call->out, (int64_t)unshared);
}

#define GHOST_LIST_BYTES (256U << 10)

static bool list_ghosts(struct call *call, uint32_t index, void *text) {
    const struct shard *shard = call->node->shards[index];
    struct ghost ghost;
    for (struct ghost_walk w = ghosts_all(); ((struct buf *)text)->len < GHOST_LIST_BYTES && ghosts_next(shard, &w, &ghost);)
        if (ghost.learned || !call->node->tier)
            buf_printf(text, "%u:%u:%llu\n", index, dot_replica(ghost.dot), (unsigned long long)dot_counter(ghost.dot));
    return true;
}

static void debug_ghosts(struct call *call) {
    struct buf text = {0};
    if (!may_debug(call)) return;
    call_each_shard(call, 0, list_ghosts, &text);
    if (text.len < GHOST_LIST_BYTES) resp_text(call->out, buf_bytes(&text));
    else resp_error(call->out, "ERR too many values are missing to list them");
    buf_fini(&text);
}

#define CONFIG (COMMAND_ADMIN | COMMAND_CLIENT | COMMAND_LOADING | COMMAND_NO_SCRIPT)
#define DEBUG (COMMAND_ADMIN | COMMAND_ALWAYS | COMMAND_CLIENT)

static const struct command rows[] = {
    {"info", cmd_info, -1, COMMAND_READ | COMMAND_CLIENT | COMMAND_LOADING | COMMAND_ALONE, NO_KEYS,
     "stale -readonly @dangerous nondeterministic_output request_policy:all_shards response_policy:special", "[section [section ...]]", "1.0.0", "O(1)",
     "Describe the state of this node"},
    {"time", cmd_time, 1, COMMAND_READ, NO_KEYS, "loading stale fast -readonly nondeterministic_output", "", "2.6.0", "O(1)",
     "Get this node's clock, in seconds and microseconds"},
    {"shutdown", cmd_shutdown, -1, COMMAND_ADMIN | COMMAND_ALWAYS | COMMAND_CLIENT | COMMAND_ALONE | COMMAND_NO_MULTI | COMMAND_NO_SCRIPT, NO_KEYS,
     "stale allow_busy", "[NOSAVE | SAVE] [NOW] [FORCE] [ABORT]", "1.0.0", "O(N) for N keys, if it saves", "Stop this node",
     .audit = secret_hidden},
    {"config", NULL, -2, CONFIG | COMMAND_FAMILY, NO_KEYS, "", "", "2.0.0", "Depends on subcommand.", "Read and change options"},
    {"config|get", config_get, -3, CONFIG, NO_KEYS, "stale", "parameter [parameter ...]", "2.0.0", "O(N) for N options",
     "Get options that match patterns"},
    {"config|resetstat", config_resetstat, 2, CONFIG, NO_KEYS, "stale request_policy:all_nodes response_policy:all_succeeded",
     "", "2.0.0", "O(1)", "Set the counters of INFO to zero"},
    {"config|rewrite", config_rewrite_command, 2, CONFIG, NO_KEYS, "stale request_policy:all_nodes response_policy:all_succeeded",
     "", "2.8.0", "O(1)", "Write the options to the file that the server was started with", .audit = secret_hidden},
    {"config|set", config_set_command, -4, CONFIG | COMMAND_ALONE, NO_KEYS, "stale request_policy:all_nodes response_policy:all_succeeded",
     "parameter value [parameter value ...]", "2.0.0", "O(N) for N options", "Change options: all of them or none", .is_secret = secret_options,
     .audit = secret_hidden},
    COMMAND_HELP("config", "stale"),
    {"debug", NULL, -2, DEBUG | COMMAND_FAMILY | COMMAND_NO_SCRIPT, NO_KEYS, "admin noscript loading stale", "", "1.0.0", "Depends on subcommand.",
     "Tools for tests"},
    {"debug|evict", debug_evict, 2, DEBUG | COMMAND_ALONE, NO_KEYS, "", "", "1.0.0", "O(N) for N keys",
     "Evict all values that other nodes have, and fetch them only for clients from now on. Count the keys that they lack",
     .on_leaf = ON_LEAF_REFUSED},
    {"debug|ghosts", debug_ghosts, 2, DEBUG | COMMAND_ALONE, NO_KEYS, "", "", "1.0.0", "O(N) for N evicted values",
     "List the writes whose values this node has neither in memory nor on its SSD, as shard:replica:counter",
     .on_leaf = ON_LEAF_REFUSED},
    {"debug|gossip", debug_gossip, 3, DEBUG | COMMAND_ALONE, NO_KEYS, "", "(PAUSE | RESUME)", "1.0.0", "O(1)",
     "Stop and resume this node's gossip, in both directions", .on_leaf = ON_LEAF_REFUSED},
    {"debug|object", debug_object, 3, DEBUG, USES("RO access 2"), "", "key", "1.0.0", "O(1)", "Describe how a key is stored", .only_looks = true},
    {"debug|sleep", debug_sleep, 3, DEBUG | COMMAND_ALONE | COMMAND_NO_MULTI, NO_KEYS, "", "seconds", "1.0.0", "O(1)", "Delay this client, and no other"},
    COMMAND_HELP("debug", ""),
};
COMMAND_TABLE(server_commands, "server", rows);
