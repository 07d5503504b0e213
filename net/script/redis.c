/* The table `redis` that scripts use: redis.call and its kin. */
#include "core/log.h"
#include "lattice/values/score.h"
#include "net/script/sha1.h"
#include "net/script/state.h"

/* ------------------------------------------------------------ calling commands */

/* Numbers are printed as scores, since Lua itself would round them to 14 digits. */
static bool is_word(lua_State *L, int at) {
    if (lua_type(L, at) == LUA_TNUMBER) {
        char digits[SCORE_TEXT_MAX];
        lua_pushlstring(L, digits, score_print(lua_tonumber(L, at), digits));
        lua_replace(L, at);
    }
    return lua_type(L, at) == LUA_TSTRING;
}

/* Stores the arguments in vm->argv. They stay in the Lua stack, so they are not copied. Returns an error, or NULL. */
static const char *take_words(lua_State *L, struct vm *vm) {
    int count = lua_gettop(L);
    if (!count) return "Please specify at least one argument for this redis lib call";
    vm->argv.len = 0;
    buf_reserve(&vm->argv, (size_t)count * sizeof(struct bytes));
    struct bytes *argv = (struct bytes *)(void *)vm->argv.data;
    for (int i = 0; i < count; i++) {
        size_t len;
        if (!is_word(L, i + 1)) return "Lua redis lib command arguments must be strings or integers";
        const char *text = lua_tolstring(L, i + 1, &len);
        argv[i] = bytes_of(text, len);
    }
    return NULL;
}

static int call(lua_State *L, bool raises) {
    struct vm *vm = vm_of(L);
    if (!vm->run) return raise_text(L, "redis.call/pcall can only be called inside a script invocation");
    const char *wrong = take_words(L, vm);
    if (wrong) {
        push_error(L, wrong);
        return raises ? raise_table(L) : 1;
    }
    vm->reply.len = 0;
    if (!vm->stopped) vm->stopped = vm->user->call(vm->run->arg, (const struct bytes *)(void *)vm->argv.data, (size_t)lua_gettop(L), vm->resp3, &vm->reply);
    if (vm->stopped) vm_check(L);
    lua_settop(L, 0); /* the arguments may have filled the stack */
    push_reply(L, vm->reply.data);
    return raises && vm->reply.data[0] == '-' ? raise_table(L) : 1;
}

static int redis_call(lua_State *L) { return call(L, true); }
static int redis_pcall(lua_State *L) { return call(L, false); }

/* ------------------------------------------------------------------- replies */

/* True if there is one argument, a string. Otherwise an error table is pushed: it is returned and not raised, as in Redis. */
static bool has_text(lua_State *L) {
    bool has = lua_gettop(L) == 1 && lua_type(L, 1) == LUA_TSTRING;
    if (!has) push_error(L, "wrong number or type of arguments");
    return has;
}

static int redis_status_reply(lua_State *L) {
    if (!has_text(L)) return 1;
    lua_createtable(L, 0, 1);
    lua_pushvalue(L, 1);
    lua_setfield(L, -2, "ok");
    return 1;
}

static int redis_error_reply(lua_State *L) {
    if (!has_text(L)) return 1;
    const char *text = lua_tostring(L, 1);
    push_error(L, *text == '-' ? text : lua_pushfstring(L, "-%s", text));
    return 1;
}

static int redis_setresp(lua_State *L) {
    if (!vm_of(L)->run) return raise_text(L, "redis.setresp can only be called inside a script invocation");
    if (lua_gettop(L) != 1) return raise_text(L, "redis.setresp() requires one argument.");
    lua_Number version = lua_tonumber(L, 1);
    if (version != 2 && version != 3) return raise_text(L, "RESP version must be 2 or 3.");
    vm_of(L)->resp3 = version == 3;
    return 0;
}

/* -------------------------------------------------------------------- others */

static int redis_sha1hex(lua_State *L) {
    char hex[SHA1_HEX_BYTES];
    size_t len = 0;
    if (lua_gettop(L) != 1) return raise_text(L, "wrong number of arguments");
    const char *text = lua_tolstring(L, 1, &len);
    sha1_hex(bytes_of(text, len), hex);
    lua_pushlstring(L, hex, sizeof hex);
    return 1;
}

/* redis.log(level, text, ...) */
static int redis_log(lua_State *L) {
    int count = lua_gettop(L);
    if (count < 2) return raise_text(L, "redis.log() requires two arguments or more.");
    if (!lua_isnumber(L, 1)) return raise_text(L, "First argument must be a number (log level).");
    lua_Number level = lua_tonumber(L, 1);
    if (!(level >= (int)LOG_DEBUG && level <= (int)LOG_WARNING)) return raise_text(L, "Invalid log level.");
    struct buf *text = &vm_of(L)->text;
    text->len = 0;
    for (int i = 2; i <= count && text->len < LOG_LINE_MAX; i++) {
        size_t len;
        const char *word = lua_tolstring(L, i, &len);
        if (!word) continue;
        if (text->len) buf_put_byte(text, ' ');
        buf_put(text, word, len < LOG_LINE_MAX ? len : LOG_LINE_MAX);
    }
    log_line((enum log_level)level, "script: %.*s", (int)text->len, (const char *)text->data);
    return 0;
}

/* Effects always travel, since nodes would differ otherwise. */
static int redis_replicate_commands(lua_State *L) {
    lua_pushboolean(L, true);
    return 1;
}

enum { REPL_NONE, REPL_AOF, REPL_SLAVE, REPL_ALL }; /* REPL_REPLICA is another name of REPL_SLAVE */

static int redis_set_repl(lua_State *L) {
    if (lua_gettop(L) != 1) return raise_text(L, "redis.set_repl() requires one argument.");
    lua_Number flags = lua_tonumber(L, 1);
    if (!(flags >= (int)REPL_NONE && flags <= (int)REPL_ALL)) return raise_text(L, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
    if (flags != (int)REPL_ALL) return raise_text(L, "redis.set_repl: every write goes to all nodes here, so only redis.REPL_ALL is possible.");
    return 0;
}

/* There is no debugger, so these two do what they do in Redis without one. */
static int redis_breakpoint(lua_State *L) {
    lua_pushboolean(L, false);
    return 1;
}
static int redis_debug(lua_State *L) {
    (void)L;
    return 0;
}

static int redis_acl_check_cmd(lua_State *L) {
    struct vm *vm = vm_of(L);
    if (!vm->run) return raise_text(L, "redis.acl_check_cmd can only be called inside a script invocation");
    const char *wrong = take_words(L, vm);
    if (wrong) return raise_text(L, wrong);
    int may = vm->user->may_call(vm->run->arg, (const struct bytes *)(void *)vm->argv.data, (size_t)lua_gettop(L));
    if (may < 0) return raise_text(L, "Invalid command passed to redis.acl_check_cmd()");
    lua_pushboolean(L, may);
    return 1;
}

static const luaL_Reg EVERYWHERE[] = {{"log", redis_log}, {NULL, NULL}};
static const luaL_Reg RUNNING[] = {{"call", redis_call}, {"pcall", redis_pcall}, {"setresp", redis_setresp}, {"sha1hex", redis_sha1hex},
                                   {"error_reply", redis_error_reply}, {"status_reply", redis_status_reply}, {"set_repl", redis_set_repl},
                                   {"acl_check_cmd", redis_acl_check_cmd}, {NULL, NULL}};
static const luaL_Reg IN_SCRIPTS[] = {{"replicate_commands", redis_replicate_commands}, {"breakpoint", redis_breakpoint}, {"debug", redis_debug},
                                      {NULL, NULL}};

struct constant {
    const char *name;
    int value;
};

static void add_constants(lua_State *L, const struct constant *constants, size_t count) {
    for (size_t i = 0; i < count; i++) {
        lua_pushinteger(L, constants[i].value);
        lua_setfield(L, -2, constants[i].name);
    }
}

/* What a library has while it is loaded, and scripts as well. */
static void open_common(lua_State *L) {
    static const struct constant constants[] = {{"LOG_DEBUG", LOG_DEBUG}, {"LOG_VERBOSE", LOG_VERBOSE}, {"LOG_NOTICE", LOG_NOTICE},
                                                {"LOG_WARNING", LOG_WARNING}, {"REDIS_VERSION_NUM", VM_REDIS_VERSION_NUMBER}};
    lua_newtable(L);
    luaL_register(L, NULL, EVERYWHERE);
    add_constants(L, constants, sizeof constants / sizeof *constants);
    lua_pushstring(L, VM_REDIS_VERSION);
    lua_setfield(L, -2, "REDIS_VERSION");
}

void redis_open(lua_State *L) {
    static const struct constant constants[] = {{"REPL_NONE", REPL_NONE}, {"REPL_AOF", REPL_AOF}, {"REPL_SLAVE", REPL_SLAVE},
                                                {"REPL_REPLICA", REPL_SLAVE}, {"REPL_ALL", REPL_ALL}};
    open_common(L);
    luaL_register(L, NULL, RUNNING);
    add_constants(L, constants, sizeof constants / sizeof *constants);
    if (vm_of(L)->kind == VM_SCRIPTS) luaL_register(L, NULL, IN_SCRIPTS);
}

/* ---------------------------------------------------------- register_function */

const char *const script_flag_names[SCRIPT_FLAGS] = {"no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys",
                                                     "allow-key-locking"};

unsigned script_flag_of(struct bytes name) {
    for (unsigned i = 0; i < SCRIPT_FLAGS; i++)
        if (bytes_equal(name, bytes_str(script_flag_names[i]))) return 1u << i;
    return 0;
}

static struct bytes text_at(lua_State *L, int at) {
    size_t len;
    const char *text = lua_tolstring(L, at, &len);
    return bytes_of(text, len);
}

/* Reads {"no-writes", ...}, which is on top of the stack. */
static const char *read_flags(lua_State *L, struct vm_registration *r) {
    if (!lua_istable(L, -1)) return "flags argument to redis.register_function must be a table representing function flags";
    for (int i = 1;; i++) {
        lua_rawgeti(L, -1, i);
        if (lua_isnil(L, -1)) break;
        unsigned flag = lua_type(L, -1) == LUA_TSTRING ? script_flag_of(text_at(L, -1)) : 0;
        if (!flag) return "unknown flag given";
        r->flags |= flag;
        lua_pop(L, 1);
    }
    lua_pop(L, 1);
    return NULL;
}

/* Takes the value on top of the stack, whose name is below it. Texts are kept in the stack, since the text of a number is in no table. */
static const char *read_named(lua_State *L, struct vm_registration *r, int *callback) {
    if (!lua_isstring(L, -2)) return "named argument key given to redis.register_function is not a string";
    struct bytes name = lua_type(L, -2) == LUA_TSTRING ? text_at(L, -2) : (struct bytes){0}; /* a number must stay one for lua_next */
    bool text = lua_isstring(L, -1);
    if (bytes_is(name, "function_name")) {
        if (!text) return "function_name argument given to redis.register_function must be a string";
        r->name = text_at(L, -1);
        lua_replace(L, 3);
    } else if (bytes_is(name, "description")) {
        if (!text) return "description argument given to redis.register_function must be a string";
        r->description = text_at(L, -1);
        r->has_description = true;
        lua_replace(L, 4);
    } else if (bytes_is(name, "callback")) {
        if (!lua_isfunction(L, -1)) return "callback argument given to redis.register_function must be a function";
        lua_pushvalue(L, -1);
        lua_replace(L, *callback = 2);
    } else if (bytes_is(name, "flags")) {
        return read_flags(L, r);
    } else {
        return "unknown argument given to redis.register_function";
    }
    return NULL;
}

/* redis.register_function{function_name = ..., callback = ..., flags = ..., description = ...} */
static const char *read_table(lua_State *L, struct vm_registration *r) {
    int callback = 0;
    const char *wrong = NULL;
    if (!lua_istable(L, 1)) return "calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).";
    lua_settop(L, 4); /* places 2 to 4 are for the function, its name and its description */
    for (lua_pushnil(L); !wrong && lua_next(L, 1); lua_settop(L, 5)) wrong = read_named(L, r, &callback);
    if (wrong) return wrong;
    if (!r->name.data) return "redis.register_function must get a function name argument";
    return callback ? NULL : "redis.register_function must get a callback argument";
}

/* redis.register_function(name, callback) */
static const char *read_pair(lua_State *L, struct vm_registration *r) {
    if (!lua_isstring(L, 1)) return "first argument to redis.register_function must be a string";
    if (!lua_isfunction(L, 2)) return "second argument to redis.register_function must be a function";
    r->name = text_at(L, 1);
    return NULL;
}

static int register_function(lua_State *L) {
    struct vm *vm = vm_of(L);
    struct vm_registration r = {.function = VM_NO_FUNCTION};
    int count = lua_gettop(L);
    if (!vm->add) return raise_text(L, "redis.register_function can only be called on FUNCTION LOAD command");
    if (count < 1 || count > 2) return raise_text(L, "wrong number of arguments to redis.register_function");
    const char *wrong = count == 1 ? read_table(L, &r) : read_pair(L, &r);
    if (wrong) return raise_text(L, wrong);
    lua_pushvalue(L, 2);
    r.function = luaL_ref(L, LUA_REGISTRYINDEX);
    wrong = vm->add(vm->add_arg, &r);
    if (wrong) luaL_unref(L, LUA_REGISTRYINDEX, r.function);
    return wrong ? raise_text(L, wrong) : 0;
}

void loading_open(lua_State *L) {
    open_common(L);
    lua_pushcfunction(L, register_function);
    lua_setfield(L, -2, "register_function");
}
