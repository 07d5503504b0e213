/* anneal-inspect: reads the command line and starts what was asked for. */
#include "persist/inspect/inspect.h"

#include <stdio.h>
#include <unistd.h>

#include <sodium.h>

#include "core/config_posix.h"
#include "core/log.h"
#include "core/mem.h"
#include "core/stack_posix.h"
#include "core/version.h"
#include "persist/archive/layout.h"


enum {
#define X(name, symbol, kind, flags, initial, least, most, choices, help) OPTION_##symbol,
    STORE_OPTIONS(X)
#undef X
        OPTION_OBJECT_STORE_KEY_FILE,
    OPTION_KEY_FILE,
    OPTION_CLUSTER_NAME,
    OPTION_GROUP,
    OPTION_SHARDS,
    OPTION_MANIFEST,
    OPTION_UNTIL,
    OPTION_COUNT
};

static const struct config_option option_table[OPTION_COUNT] = {
#define X(name, symbol, kind, flags, initial, least, most, choices, help) {name, kind, flags, initial, least, most, choices, help},
    STORE_OPTIONS(X)
#undef X
        {"object-store-key-file", CONFIG_STRING, 0, "", 0, 0, "",
         "key file of the nodes; without it, only the heads of encrypted objects can be read"},
    {"key-file", CONFIG_STRING, 0, "", 0, 0, "", "short for object-store-key-file"},
    {"cluster-name", CONFIG_STRING, 0, "", 0, 0, "",
     "name of the cluster; data of others are refused. Needed for the keys in an object store, unless the name is " CLUSTER_NAME_DEFAULT},
    {"group", CONFIG_STRING, 0, "", 0, 0, "", "read only this group of an object store; dump and rdb need it if there are several"},
    {"shards", CONFIG_INTEGER, 0, "0", 0, LAYOUT_SHARDS_MAX, "",
     "number of shards of the cluster, if no file has it any more; 0 reads it from the files"},
    {"manifest", CONFIG_INTEGER, 0, "0", 0, INT64_MAX, "", "read only the objects that this manifest names; 0 for the newest one and all segments"},
    {"until", CONFIG_STRING, 0, "", 0, 0, "", "read only what was stored until then: 2026-01-31T12:00:00Z, or Unix milliseconds"},
};

struct arguments {
    const char *words[3]; /* the URL or directory, the action, the object */
    int word_count;
    char **options;
    int option_count;
    bool json, expired, valkey, help, version;
};

static int help(struct config *config) {
    struct buf text = {0};
    config_help(config, 0, SIZE_MAX, &text);
    printf("anneal-inspect %s: lists, verifies and exports the stored data of a node or a cluster. It changes nothing.\n\n"
           "  anneal-inspect URL|DIR [list]           prints a line for each object or file\n"
           "  anneal-inspect URL|DIR verify           reads everything, and reports what is damaged or missing and which data that costs\n"
           "  anneal-inspect FILE verify|rdb          checks or exports a backup of anneal-server --backup\n"
           "  anneal-inspect URL|DIR dump             prints all keys and values as a node would recover them, a line of JSON each\n"
           "  anneal-inspect URL|DIR dump NAME        prints the contents of one object or file\n"
           "  anneal-inspect URL|DIR rdb > dump.rdb   writes all keys and libraries as a file that Redis loads\n\n"
           "URL is an object store: file:///path or s3://bucket/prefix. DIR is the directory of a node (its option dir), with its\n"
           "anneal-log.N and anneal-checkpoint.N. The node may be running.\n\n"
           "  --json      list and verify print JSON\n"
           "  --expired   dump also prints expired keys\n"
           "  --valkey    rdb writes field TTLs for Valkey 9, and not for Redis\n\n%.*s\n"
           "dump prints {\"key\": K, \"type\": T, \"value\": V, \"database\": N, \"expires_at_ms\": MS}; keys of database 0, or without an expiry, lack "
           "these\nfields. V is a string B, a set\n"
           "[B, ...] or a hash [[B, B], ...]. K and B are text if their bytes are UTF-8, else {\"base64\": \"...\"}.\n\n"
           "Exit status: 0 everything is undamaged; 1 something is damaged or missing; 2 nothing can be read, or the arguments are wrong.\n",
           ANNEAL_VERSION, (int)text.len, (char *)text.data);
    buf_fini(&text);
    return INSPECT_WELL;
}

static int complain(const struct buf *error) {
    fprintf(stderr, "anneal-inspect: %.*s\n", (int)error->len, error->data ? (char *)error->data : "");
    return INSPECT_UNREADABLE;
}

/* --------------------------------------------------------------- arguments */

/* Splits the command line into flags, options with a value, and other words. */
static bool split(int argc, char **argv, struct arguments *out, struct buf *error) {
    for (int n = 1; n < argc; n++) {
        const char *arg = argv[n];
        if (!strcmp(arg, "--json"))
            out->json = true;
        else if (!strcmp(arg, "--expired"))
            out->expired = true;
        else if (!strcmp(arg, "--valkey"))
            out->valkey = true;
        else if (!strcmp(arg, "--help") || !strcmp(arg, "-h"))
            out->help = true;
        else if (!strcmp(arg, "--version") || !strcmp(arg, "-v"))
            out->version = true;
        else if (arg[0] == '-') {
            out->options[out->option_count++] = argv[n];
            if (n + 1 < argc) out->options[out->option_count++] = argv[++n];
        } else if (out->word_count < 3)
            out->words[out->word_count++] = arg;
        else {
            return BUF_FAIL(error, "unexpected argument %s; see --help", arg);
        }
    }
    return true;
}

static bool read_action(const struct arguments *args, struct inspect *i) {
    static const char *const names[] = {[INSPECT_LIST] = "list", [INSPECT_VERIFY] = "verify", [INSPECT_DUMP] = "dump", [INSPECT_RDB] = "rdb"};
    const char *word = args->word_count > 1 ? args->words[1] : names[INSPECT_LIST];
    int action = 0;
    while (action <= INSPECT_RDB && strcmp(word, names[action]) != 0) action++;
    i->action = (enum inspect_action)action;
    i->object = args->word_count > 2 ? args->words[2] : NULL;
    if (action > INSPECT_RDB)
        buf_printf(&i->error, "unknown action %s: want list, verify, dump or rdb; see --help", word);
    else if (action == INSPECT_RDB && (i->object || isatty(STDOUT_FILENO)))
        buf_put_str(&i->error, "rdb writes to standard output: anneal-inspect URL|DIR rdb > dump.rdb");
    else if (action == INSPECT_RDB && (args->expired || args->json))
        buf_put_str(&i->error, "rdb takes neither --expired nor --json");
    else if (action != INSPECT_RDB && args->valkey)
        buf_put_str(&i->error, "only rdb takes --valkey");
    else if (i->object && action != INSPECT_DUMP)
        buf_printf(&i->error, "%s: only dump takes the name of an object", i->object);
    return !i->error.len;
}

static bool read_keys(const struct config *config, struct inspect *i) {
    enum status status = config_read_keys(config, OPTION_KEY_FILE, KEYRING_OBJECTS, &i->keys, &i->error);
    if (status == STATUS_ERR_NOT_FOUND) status = config_read_keys(config, OPTION_OBJECT_STORE_KEY_FILE, KEYRING_OBJECTS, &i->keys, &i->error);
    return status == STATUS_OK || status == STATUS_ERR_NOT_FOUND;
}

static bool read_until(const struct config *config, struct inspect *i) {
    struct buf text = {0};
    config_string(config, OPTION_UNTIL, &text);
    bool any = text.len > 0;
    buf_put_byte(&text, 0);
    bool good = !any || inspect_read_time((char *)text.data, &i->until_ms);
    if (!good) buf_printf(&i->error, "until %s: want 2026-01-31T12:00:00Z, or Unix milliseconds", (char *)text.data);
    if (good && any && i->manifest) buf_put_str(&i->error, "until and manifest cannot be used together");
    buf_fini(&text);
    return !i->error.len;
}

static bool read_options(const struct config *config, struct inspect *i) {
    store_options_read(config, OPTION_OBJECT_STORE, &i->store);
    config_string(config, OPTION_CLUSTER_NAME, &i->cluster);
    config_string(config, OPTION_GROUP, &i->group);
    buf_put_byte(&i->group, 0);
    i->shards = (uint32_t)config_integer(config, OPTION_SHARDS);
    i->manifest = (uint64_t)config_integer(config, OPTION_MANIFEST);
    i->until_ms = INT64_MAX;
    return read_keys(config, i) && read_until(config, i);
}

/* The URL or directory comes from the command line, or from --object-store, which the server has as well. */
static bool read_where(const struct arguments *args, struct inspect *i) {
    i->where = args->word_count ? args->words[0] : store_options_url(&i->store);
    if (!*i->where) buf_put_str(&i->error, "a URL or directory is missing; see --help");
    return *i->where;
}

static void log_to_stderr(enum log_level level, const char *line) {
    (void)level;
    fprintf(stderr, "anneal-inspect: %s\n", line);
}

static int run(const struct arguments *args, struct config *config, struct inspect *i) {
    config_know_files(config, &config_os_files);
    bool good = config_load_args(config, args->option_count, args->options, &i->error) == STATUS_OK && read_options(config, i) &&
                read_action(args, i) && read_where(args, i);
    i->json = args->json;
    i->expired = args->expired;
    i->valkey = args->valkey;
    if (!good) return complain(&i->error);
    enum inspect_exit code = strstr(i->where, "://") ? inspect_store(i) : inspect_is_backup(i->where) ? inspect_backup(i) : inspect_dir(i);
    if (fflush(stdout) != 0 || ferror(stdout)) {
        buf_put_str(&i->error, "standard output cannot be written to");
        code = INSPECT_UNREADABLE;
    }
    return code == INSPECT_UNREADABLE ? complain(&i->error) : (int)code;
}

static int run_main(int argc, char **argv) {
    struct config *config = config_new(option_table, OPTION_COUNT);
    struct arguments args = {.options = mem_zero((size_t)argc + 1, sizeof *args.options)};
    struct inspect i = {0};
    int code;
    config_hide_secrets(config, argc, argv);
    log_to(log_to_stderr, LOG_WARNING);
    if (sodium_init() < 0 || !split(argc, argv, &args, &i.error))
        code = complain(&i.error);
    else if (args.help)
        code = help(config);
    else if (args.version)
        code = printf("anneal-inspect %s\n", ANNEAL_VERSION) < 0;
    else
        code = run(&args, config, &i);
    store_options_fini(&i.store);
    sodium_memzero(&i.keys, sizeof i.keys);
    buf_fini(&i.cluster);
    buf_fini(&i.group);
    buf_fini(&i.error);
    mem_free(args.options);
    config_free(config);
    return code;
}

int main(int argc, char **argv) { return stack_run_main(run_main, argc, argv); }
