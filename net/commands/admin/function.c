/* Libraries of functions: FUNCTION and FCALL. clients/libraries.h explains them. */
#include <stdlib.h>

#include "core/log.h"
#include "lattice/values/hash.h"
#include "net/clients/libraries.h"
#include "net/engine/audit.h"
#include "net/engine/code.h"
#include "persist/rdb/rdb_source.h"
#include "net/commands/admin/script.h"
#include "core/glob.h"
#include "net/routing/forwarding/forward.h"

#define RDB_LIBRARY 0xf5u /* in front of a library in the dump */

/* --------------------------------------------------------- the libraries of a thread */

/* Codes of libraries, sorted by their names, so that all nodes load them in the same order. */
struct codes {
    struct code {
        struct buf name, text;
    } *codes;
    size_t count;
};

static void add_code(void *arg, struct bytes name, struct bytes text) {
    struct codes *all = arg;
    all->codes = mem_realloc(all->codes, (all->count + 1) * sizeof *all->codes);
    struct code *code = &all->codes[all->count++];
    *code = (struct code){0};
    buf_put_bytes(&code->name, name);
    buf_put_bytes(&code->text, text);
}

static int by_name(const void *a, const void *b) {
    return bytes_compare(buf_bytes(&((const struct code *)a)->name), buf_bytes(&((const struct code *)b)->name));
}

static void codes_free(struct codes *all) {
    for (size_t i = 0; i < all->count; i++) {
        buf_fini(&all->codes[i].name);
        buf_fini(&all->codes[i].text);
    }
    mem_free(all->codes);
}

static uint64_t hash_codes(const struct codes *all) {
    uint64_t hash = all->count;
    for (size_t i = 0; i < all->count; i++) hash = hash_content(buf_bytes(&all->codes[i].text), hash);
    return hash;
}

static struct libraries *new_libraries(struct call *call) { return libraries_new(call_new_vm(call, VM_FUNCTIONS)); }

/* Two nodes may have loaded libraries at the same time that register the same function. Then the one whose name comes first has it, on all
 * nodes, and the other one is left out. */
static void load_all(struct call *call, struct libraries *to, const struct codes *all) {
    for (size_t i = 0; i < all->count; i++) {
        struct buf error = {0};
        if (!call_load_library(call, to, buf_bytes(&all->codes[i].text), &error))
            log_line(LOG_WARNING, "The library %.*s cannot be used: %.*s", (int)all->codes[i].name.len, (const char *)all->codes[i].name.data,
                     (int)error.len, (const char *)error.data);
        buf_fini(&error);
    }
}

static void pack_code(void *out, struct bytes name, struct bytes text) {
    pack_text(out, name);
    pack_text(out, text);
}

static void fcall_brings(struct call *call, struct attached *to) {
    struct interpreter *i = call_interpreter(call);
    uint64_t changes = atomic_load(&call->node->code.changes) + 1;
    if (i->packed_changes != changes) {
        struct buf packed = {0};
        code_each(call, CODE_LIBRARY, pack_code, &packed);
        if (i->packed_libraries) script_drop(i->packed_libraries);
        i->packed_libraries = script_new(buf_bytes(&packed));
        i->packed_changes = changes;
        buf_fini(&packed);
    }
    if (!to->libraries) to->libraries = script_keep(i->packed_libraries);
}

static void unpack_codes(struct bytes packed, struct codes *all) {
    for (struct unpacker u = {packed, false}; unpack_more(&u);) {
        struct bytes name = unpack_text(&u);
        add_code(all, name, unpack_text(&u));
    }
}

/* Returns the libraries as all nodes know them, or as the node of a remote session does. They are compiled anew if they have changed. */
static struct libraries *libraries_of(struct call *call) {
    struct interpreter *i = call_interpreter(call);
    const struct script *attached = session_remote(call->session) ? session_remote(call->session)->attached.libraries : NULL;
    uint64_t changes = attached ? attached->hash : atomic_load(&call->node->code.changes) + 1;
    if (i->libraries && i->code_changes == changes) return i->libraries;
    struct codes all = {0};
    if (attached) unpack_codes(attached->body, &all);
    else code_each(call, CODE_LIBRARY, add_code, &all);
    if (all.count) qsort(all.codes, all.count, sizeof *all.codes, by_name);
    uint64_t hash = hash_codes(&all);
    if (!i->libraries || i->code_hash != hash) {
        libraries_free(i->libraries);
        i->libraries = new_libraries(call);
        load_all(call, i->libraries, &all);
    }
    i->code_hash = hash;
    i->code_changes = changes;
    codes_free(&all);
    return i->libraries;
}

/* ---------------------------------------------------------------------- FCALL */

enum { FUNCTION_SEED = 2 }; /* so that no function has the hash of a script */

static bool fcall_no_writes(struct call *call) {
    const struct function *f = libraries_function(libraries_of(call), call->argv[1]);
    return f && f->flags & SCRIPT_NO_WRITES;
}

static void cmd_fcall(struct call *call) {
    int64_t count;
    if (call_collects(call)) return;
    struct libraries *all = libraries_of(call);
    struct function *f = libraries_function(all, call->argv[1]);
    if (!f) resp_error(call->out, "ERR Function not found");
    else if (!bytes_to_i64(call->argv[2], &count)) resp_error(call->out, "ERR Bad number of keys provided");
    if (!f || !bytes_to_i64(call->argv[2], &count) || !call_script_keys(call)) return;
    call_script(call, &(struct script_run){.vm = all->vm, .function = f->function, .name = (const char *)f->name.data, .flags = f->flags, .declares = true,
                                           .read_only = call->command->flags & COMMAND_READ, .is_function = true, .history = &f->history,
                                           .hash = hash_content(buf_bytes(&f->name), FUNCTION_SEED)});
}

/* ------------------------------------------------------------------- FUNCTION */

static void reply_error(struct call *call, struct buf *why) {
    struct buf text = {0};
    buf_put_str(&text, "ERR ");
    buf_put_bytes(&text, buf_bytes(why));
    resp_error_taken(call->out, &text);
}

/* True if no function of the library belongs to another one already. Backups are restored with REPLACE, and those of 0.2.0 may have
 * names that differ only in their capitals. */
static bool is_free(const struct libraries *all, const struct library *fresh, bool replace, struct buf *error) {
    for (const struct function *f = fresh->functions; f; f = f->next) {
        const struct function *there = (replace ? libraries_exact_function : libraries_function)(all, buf_bytes(&f->name));
        if (!there || bytes_equal(buf_bytes(&there->library->name), buf_bytes(&fresh->name))) continue;
        return BUF_FAIL(error, "Function %s already exists", (const char *)f->name.data);
    }
    return true;
}

/* Compiles the library alone, to see whether it is valid. */
static bool may_load(struct call *call, struct bytes code, bool replace, struct buf *error) {
    struct libraries *all = libraries_of(call);
    struct bytes name;
    if (!library_read_name(code, &name, error)) return false;
    if (!replace && libraries_find(all, name))
        return BUF_FAIL(error, "Library '%.*s' already exists", (int)(name.len < 128 ? name.len : 128), (const char *)name.data);
    struct libraries *alone = new_libraries(call);
    bool may = call_load_library(call, alone, code, error) && is_free(all, alone->first, replace, error);
    libraries_free(alone);
    return may;
}

/* FUNCTION LOAD [REPLACE] code */
static void function_load(struct call *call) {
    struct buf error = {0};
    size_t last = call->argc - 1;
    struct bytes name;
    bool replace = last > 2;
    for (size_t i = 2; i < last && !error.len; i++)
        if (!bytes_is(call->argv[i], "replace")) buf_printf(&error, "Unknown option given: %.*s", (int)(call->argv[i].len < 128 ? call->argv[i].len : 128), (const char *)call->argv[i].data);
    if (error.len || !may_load(call, call->argv[last], replace, &error) || !library_read_name(call->argv[last], &name, &error)) {
        reply_error(call, &error);
    } else {
        code_set(call, CODE_LIBRARY, name, call->argv[last]);
        resp_bulk(call->out, name);
    }
    buf_fini(&error);
}

static void function_delete(struct call *call) {
    if (code_remove(call, CODE_LIBRARY, &call->argv[2])) resp_status(call->out, "OK");
    else resp_error(call->out, "ERR Library not found");
}

static void function_flush(struct call *call) {
    if (!call_flush_option(call, "ERR FUNCTION FLUSH only supports SYNC|ASYNC option")) return;
    code_remove(call, CODE_LIBRARY, NULL);
    resp_status(call->out, "OK");
}

/* ----------------------------------------------------------------------- LIST */

static void put_function(struct buf *out, const struct function *f) {
    size_t flags = 0;
    resp_map(out, 3);
    resp_field(out, "name", buf_bytes(&f->name));
    resp_bulk(out, bytes_str("description"));
    if (f->has_description) resp_bulk(out, buf_bytes(&f->description));
    else resp_null(out);
    resp_bulk(out, bytes_str("flags"));
    for (unsigned i = 0; i < SCRIPT_FLAGS; i++) flags += f->flags >> i & 1;
    resp_set(out, flags);
    for (unsigned i = 0; i < SCRIPT_FLAGS; i++)
        if (f->flags >> i & 1) resp_status(out, script_flag_names[i]);
}

static void put_library(struct buf *out, const struct library *library, bool with_code) {
    resp_map(out, with_code ? 4 : 3);
    resp_field(out, "library_name", buf_bytes(&library->name));
    resp_field(out, "engine", bytes_str("LUA"));
    resp_bulk(out, bytes_str("functions"));
    resp_array(out, library->function_count);
    for (const struct function *f = library->functions; f; f = f->next) put_function(out, f);
    if (with_code) resp_field(out, "library_code", buf_bytes(&library->code));
}

/* [LIBRARYNAME pattern] [WITHCODE] */
static bool read_list_options(struct call *call, const struct bytes **pattern, bool *with_code) {
    for (size_t i = 2; i < call->argc; i++) {
        struct bytes word = call->argv[i];
        if (!*with_code && bytes_is(word, "withcode")) {
            *with_code = true;
        } else if (!*pattern && bytes_is(word, "libraryname")) {
            if (i + 1 == call->argc) return resp_error(call->out, "ERR library name argument was not given"), false;
            *pattern = &call->argv[++i];
        } else {
            struct buf error = {0};
            buf_printf(&error, "Unknown argument %.*s", (int)(word.len < 128 ? word.len : 128), (const char *)word.data);
            reply_error(call, &error);
            buf_fini(&error);
            return false;
        }
    }
    return true;
}

static void function_list(struct call *call) {
    const struct bytes *pattern = NULL;
    bool with_code = false;
    size_t count = 0;
    if (!read_list_options(call, &pattern, &with_code)) return;
    const struct libraries *all = libraries_of(call);
    for (const struct library *l = all->first; l; l = l->next) count += !pattern || glob_match(*pattern, buf_bytes(&l->name), true);
    resp_array(call->out, count);
    for (const struct library *l = all->first; l; l = l->next)
        if (!pattern || glob_match(*pattern, buf_bytes(&l->name), true)) put_library(call->out, l, with_code);
}

/* The function that runs for longest, if there is a slow one. */
static void put_running(struct call *call) {
    struct scripts *s = call->session->host->scripts;
    struct running found = {0};
    struct buf command = {0};
    pthread_mutex_lock(&s->lock);
    for (const struct interpreter *i = s->interpreters; i; i = i->next)
        if (i->running.slow && (!found.slow || i->running.since_us < found.since_us)) found = i->running;
    if (found.slow) buf_put_bytes(&command, buf_bytes(&found.command));
    pthread_mutex_unlock(&s->lock);
    resp_bulk(call->out, bytes_str("running_script"));
    if (!found.slow) {
        resp_null(call->out);
        return;
    }
    resp_map(call->out, 3);
    resp_field(call->out, "name", bytes_str(found.name));
    resp_bulk(call->out, bytes_str("command"));
    buf_put_bytes(call->out, buf_bytes(&command));
    resp_field_integer(call->out, "duration_ms", (call->mono_us - found.since_us) / 1000);
    buf_fini(&command);
}

static void function_stats(struct call *call) {
    const struct libraries *all = libraries_of(call);
    resp_map(call->out, 2);
    put_running(call);
    resp_bulk(call->out, bytes_str("engines"));
    resp_map(call->out, 1);
    resp_bulk(call->out, bytes_str("LUA"));
    resp_map(call->out, 2);
    resp_field_integer(call->out, "libraries_count", (int64_t)all->count);
    resp_field_integer(call->out, "functions_count", (int64_t)all->function_count);
}

static void function_kill(struct call *call) { call_kill(call, true); }

/* ------------------------------------------------------------ DUMP and RESTORE */

/* dump := (0xf5 | code)* | version and checksum, as for DUMP of a key */
static void function_dump(struct call *call) {
    struct buf dump = {0};
    for (const struct library *l = libraries_of(call)->first; l; l = l->next) {
        buf_put_byte(&dump, RDB_LIBRARY);
        rdb_put_text(&dump, buf_bytes(&l->code));
    }
    rdb_end(&dump, RDB_OF_REDIS_7_0);
    resp_bulk(call->out, buf_bytes(&dump));
    buf_fini(&dump);
}

/* Reads the codes of a dump, whose checksum is right. */
static bool read_codes(struct bytes dump, struct codes *all, struct buf *error) {
    struct rdb_value texts = {.chunk_bytes_max = RDB_EXPANSION_MAX * (uint64_t)dump.len};
    struct rdb_source s = {.at = dump.data, .end = dump.data + dump.len - RDB_FOOTER_BYTES, .value = &texts};
    while (s.at < s.end && !error->len) {
        struct bytes type = rdb_take(&s, 1), name = {0}, code = {0};
        if (*type.data != RDB_LIBRARY) buf_put_str(error, "given type is not a function");
        else code = rdb_take_text(&s);
        if (s.bad) buf_put_str(error, "failed loading the given functions payload");
        if (!error->len && library_read_name(code, &name, error)) add_code(all, name, code);
    }
    rdb_value_fini(&texts);
    return !error->len;
}

enum policy { POLICY_APPEND, POLICY_FLUSH, POLICY_REPLACE };

static bool read_policy(const struct call *call, enum policy *policy) {
    *policy = POLICY_APPEND;
    if (call->argc == 3 || bytes_is(call->argv[3], "append")) return true;
    *policy = bytes_is(call->argv[3], "flush") ? POLICY_FLUSH : POLICY_REPLACE;
    return *policy == POLICY_FLUSH || bytes_is(call->argv[3], "replace");
}

/* Compiles the libraries together with those that stay, to see whether all of them are valid. */
static bool may_restore(struct call *call, const struct codes *fresh, enum policy policy, struct buf *error) {
    const struct library *old = policy == POLICY_FLUSH ? NULL : libraries_of(call)->first;
    struct libraries *together = new_libraries(call);
    for (size_t i = 0; i < fresh->count && !error->len; i++) {
        bool loaded = call_load_library(call, together, buf_bytes(&fresh->codes[i].text), error);
        (void)loaded; /* if not, there is an error */
    }
    for (; old && !error->len; old = old->next) {
        bool again = libraries_find(together, buf_bytes(&old->name)) != NULL;
        if (again && policy == POLICY_REPLACE) continue;
        if (again) buf_printf(error, "Library %.*s already exists", (int)old->name.len, (const char *)old->name.data);
        else if (!call_load_library(call, together, buf_bytes(&old->code), error)) break;
    }
    libraries_free(together);
    return !error->len;
}

/* FUNCTION RESTORE dump [FLUSH | APPEND | REPLACE] */
static void function_restore(struct call *call) {
    struct codes fresh = {0};
    struct buf error = {0};
    enum policy policy;
    if (call->argc > 4) {
        reply_arity(call, call->command->name);
    } else if (!read_policy(call, &policy)) {
        resp_error(call->out, "ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.");
    } else if (!rdb_is_intact(call->argv[2])) {
        resp_error(call->out, "ERR DUMP payload version or checksum are wrong");
    } else if (!read_codes(call->argv[2], &fresh, &error) || !may_restore(call, &fresh, policy, &error)) {
        reply_error(call, &error);
    } else {
        if (policy == POLICY_FLUSH) code_remove(call, CODE_LIBRARY, NULL);
        for (size_t i = 0; i < fresh.count; i++) code_set(call, CODE_LIBRARY, buf_bytes(&fresh.codes[i].name), buf_bytes(&fresh.codes[i].text));
        resp_status(call->out, "OK");
    }
    codes_free(&fresh);
    buf_fini(&error);
}

#define RUNS (COMMAND_SCRIPT | COMMAND_CLIENT | COMMAND_NO_SCRIPT)
#define READS (COMMAND_CLIENT | COMMAND_EVERY_SHARD)
#define WRITES (READS | COMMAND_WRITE | COMMAND_NO_SCRIPT)

static const struct command rows[] = {
    {"fcall", cmd_fcall, -3, RUNS, USES("RW access update 2#0,1,1"), "stale skip_monitor no_mandatory_keys",
     "function numkeys [key [key ...]] [arg [arg ...]]", "7.0.0", "Depends on the function", "Call a function of a library", .brings = fcall_brings,
     .declares_no_writes = fcall_no_writes, ORDERED_BY(order_of_script)},
    {"fcall_ro", cmd_fcall, -3, RUNS | COMMAND_READ, USES("RO access 2#0,1,1"), "stale skip_monitor no_mandatory_keys",
     "function numkeys [key [key ...]] [arg [arg ...]]", "7.0.0", "Depends on the function", "Call a function that does not write", .brings = fcall_brings},
    {"function", NULL, -2, COMMAND_CLIENT | COMMAND_FAMILY, NO_KEYS, "", "", "7.0.0", "Depends on subcommand.", "Load libraries of functions"},
    {"function|delete", function_delete, 3, WRITES, NO_KEYS, "request_policy:all_shards response_policy:all_succeeded", "library-name",
     "7.0.0", "O(1)", "Delete a library, on all nodes", .import = IMPORT_DELETES_LIBRARY, .audit = secret_hidden},
    {"function|dump", function_dump, 2, READS | COMMAND_NO_SCRIPT, NO_KEYS, "", "", "7.0.0", "O(N) for N functions", "Get all libraries as bytes, for RESTORE"},
    {"function|flush", function_flush, -2, WRITES, NO_KEYS, "request_policy:all_shards response_policy:all_succeeded", "[ASYNC | SYNC]",
     "7.0.0", "O(N) for N functions", "Delete all libraries, on all nodes", .audit = secret_hidden},
    {"function|kill", function_kill, 2, COMMAND_CLIENT | COMMAND_ALWAYS | COMMAND_NO_SCRIPT, NO_KEYS,
     "allow_busy -loading request_policy:all_shards response_policy:one_succeeded", "", "7.0.0", "O(1)", "Stop a slow function that has not written yet",
     .on_leaf = ON_LEAF_UPSTREAM},
    {"function|list", function_list, -2, READS | COMMAND_NO_SCRIPT, NO_KEYS, "nondeterministic_output_order", "[LIBRARYNAME library-name-pattern] [WITHCODE]",
     "7.0.0", "O(N) for N functions", "List libraries and their functions"},
    {"function|load", function_load, -3, WRITES | COMMAND_ADDS, NO_KEYS, "request_policy:all_shards response_policy:all_succeeded",
     "[REPLACE] function-code", "7.0.0", "O(1)", "Load a library, on all nodes", .import = IMPORT_LIBRARY},
    {"function|restore", function_restore, -3, WRITES | COMMAND_ADDS, NO_KEYS, "request_policy:all_shards response_policy:all_succeeded",
     "serialized-value [FLUSH | APPEND | REPLACE]", "7.0.0", "O(N) for N functions", "Load the libraries that DUMP returned"},
    {"function|stats", function_stats, 2, READS | COMMAND_ALWAYS | COMMAND_NO_SCRIPT, NO_KEYS,
     "allow_busy -loading nondeterministic_output request_policy:all_shards response_policy:special", "", "7.0.0", "O(1)",
     "Describe a slow function, and count all"},
    COMMAND_HELP("function", "stale"),
};
COMMAND_TABLE(function_commands, "scripting", rows);
