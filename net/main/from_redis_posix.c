/* Operators remove the dump once it is loaded, and the options that have no effect. A marker file in dir outlasts both. */
#include "net/main/start_posix.h"

#include <assert.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/glob.h"
#include "core/mem.h"
#include "core/os_posix.h"
#include "core/text.h"
#include "net/import/importer_posix.h"
#include "net/options.h"

#define MARKER "anneal-from-redis"
#define COUNT(table) (sizeof(table) / sizeof *(table))

static const int DATA_OPTIONS[] = {OPTION_DBFILENAME, OPTION_APPENDDIRNAME, OPTION_APPENDFILENAME};

/* The caller frees the result. */
static char *path_in_dir(const struct config *config, const char *name) {
    struct buf path = {0};
    config_string(config, OPTION_DIR, &path);
    buf_printf(&path, "/%s%c", name, 0);
    return (char *)path.data;
}

static bool is_in_dir(const struct config *config, const char *name) {
    char *path = path_in_dir(config, name);
    bool is = *name && access(path, F_OK) == 0;
    mem_free(path);
    return is;
}

/* --------------------------------------------------------------- detection */

static struct bytes take_last_name(struct bytes *path) {
    while (path->len && path->data[path->len - 1] == '/') path->len--;
    struct bytes whole = *path;
    while (path->len && path->data[path->len - 1] != '/') path->len--;
    return text_from(whole, path->len);
}

/* True for paths like my-redis.conf or /etc/redis/6379.conf. */
static bool is_named_for_redis(struct bytes path) {
    static const char *const servers[][2] = {{"*redis*", "redis"}, {"*valkey*", "valkey"}, {"*keydb*", "keydb"}};
    struct bytes file = take_last_name(&path), folder = take_last_name(&path);
    for (size_t i = 0; i < COUNT(servers); i++)
        if (glob_match(bytes_str(servers[i][0]), file, true) || bytes_is(folder, servers[i][1])) return true;
    return false;
}

static bool has_their_file(const struct config *config, struct buf *sign) {
    struct bytes files = config_loaded_files(config);
    while (files.len && !sign->len) {
        struct bytes path = text_take_line(&files);
        if (is_named_for_redis(path)) buf_printf(sign, "the file %.*s", (int)path.len, (const char *)path.data);
    }
    for (size_t i = 0; i < COUNT(DATA_OPTIONS) && !sign->len; i++) {
        char *name = config_c_string(config, DATA_OPTIONS[i]);
        if (is_in_dir(config, name)) buf_printf(sign, "%s in dir", name);
        mem_free(name);
    }
    return sign->len;
}

static bool has_their_option(const struct config *config, struct buf *sign) {
    struct bytes foreign = config_loaded_foreign(config), name = foreign.len ? text_take_line(&foreign) : foreign;
    for (size_t i = 0; i < COUNT(DATA_OPTIONS) && !name.len; i++) {
        char *value = config_c_string(config, DATA_OPTIONS[i]);
        if (*value && config_is_set(config, DATA_OPTIONS[i])) name = bytes_str(option_table[DATA_OPTIONS[i]].name);
        mem_free(value);
    }
    if (name.len) buf_printf(sign, "the option %.*s", (int)name.len, (const char *)name.data);
    return name.len;
}

/* Redis 6 has no option that Redis 7 refuses, but KeyDB has. */
static bool is_from_keydb(const struct config *config) {
    struct bytes foreign = config_loaded_foreign(config);
    return text_has(foreign, "server-threads\n") || text_has(foreign, "active-replica\n");
}

static void write_marker(const struct config *config) {
    char *path = path_in_dir(config, MARKER);
    struct buf why = {0};
    if (os_write_file(path, bytes_str("While this file is here, the option save has the default of Redis.\n"), &why) != STATUS_OK)
        log_line(LOG_WARNING, "write the option save into the configuration, since a later start may lack it: %.*s", (int)why.len,
                 (char *)why.data);
    buf_fini(&why);
    mem_free(path);
}

/* ---------------------------------------------------------------- defaults */

/* CONFIG REWRITE writes the value into the file. */
static void set_default(struct config *config, int option, const char *value, struct bytes sign) {
    struct config_pair pair = {bytes_str(option_table[option].name), bytes_str(value)};
    struct buf error = {0};
    size_t failed;
    if (config_is_set(config, option)) return;
    if (config_set(config, &pair, 1, &failed, &error) != STATUS_OK) assert(false);
    log_line(LOG_NOTICE, "'%s %s' applies, as on the server that this node replaces (it has %.*s); set the option to choose otherwise",
             option_table[option].name, value, (int)sign.len, (const char *)sign.data);
}

/* Redis works in dir, so its relative paths begin there. */
static void find_files_in_dir(struct config *config) {
    static const int options[] = {
        OPTION_ACLFILE,         OPTION_TLS_CERT_FILE,        OPTION_TLS_KEY_FILE,        OPTION_TLS_CA_CERT_FILE,
        OPTION_TLS_CA_CERT_DIR, OPTION_TLS_CLIENT_CERT_FILE, OPTION_TLS_CLIENT_KEY_FILE, OPTION_TLS_CLIENT_CA_CERT_FILE};
    for (size_t i = 0; i < COUNT(options); i++) {
        char *name = config_c_string(config, options[i]), *path = path_in_dir(config, name);
        if (*name != '/' && access(name, F_OK) != 0 && is_in_dir(config, name)) config_put(config, options[i], bytes_str(path));
        mem_free(name);
        mem_free(path);
    }
}

void from_redis_keep_ignoring(const struct config *config) {
    char *path = path_in_dir(config, "node-id");
    struct stat first_start;
    if (!is_in_dir(config, MARKER) && stat(path, &first_start) == 0) importer_ignore_aof_before(config, first_start.st_mtime);
    mem_free(path);
}

bool from_redis_adopt(struct config *config, bool marks_dir) {
    struct buf sign = {0};
    bool has_marker = is_in_dir(config, MARKER), has_file = has_their_file(config, &sign);
    if (!has_file && !has_their_option(config, &sign) && has_marker) buf_put_str(&sign, MARKER " in dir");
    if (!sign.len) return false;
    if (marks_dir && !has_marker) write_marker(config);
    set_default(config, OPTION_SAVE, "3600 1 300 100 60 10000", buf_bytes(&sign));
    /* A stray option is no reason to refuse writes: the node may be a cache of an earlier release, whose disk was never meant for its data. */
    if (has_file && config_integer(config, OPTION_SAVE)) set_default(config, OPTION_STOP_WRITES_ON_BGSAVE_ERROR, "yes", buf_bytes(&sign));
    if (is_from_keydb(config)) set_default(config, OPTION_ACL_PUBSUB_DEFAULT, "allchannels", bytes_str("options of KeyDB"));
    if (!config_is_set(config, OPTION_BIND))
        log_line(LOG_NOTICE, "clients connect only on 127.0.0.1, while Redis listens on all addresses; for that, write: bind * -::*");
    find_files_in_dir(config);
    buf_fini(&sign);
    return true;
}
