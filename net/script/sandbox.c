/* What scripts see: the global variables.
 *
 * Lua's own libraries are opened first. Then the names in ALLOWED are copied to a table of their own, and scripts get only that one. Missing
 * are files, processes, bytecode, and what could change the variables of another script.
 *
 * Read-only tables. Lua 5.1 has none, and Redis has a changed Lua for that. Here a script gets an empty table instead, whose metatable leads to
 * the real one:
 *
 *     string  = {} with the metatable {__index = the real library, __newindex = an error}
 *
 * The functions that look past metatables (pairs, next, rawget, rawset, setmetatable) are replaced by ones that know these tables: the registry
 * has a table SHOWN, from each empty table to the real one.
 *
 * Some functions of Lua 5.1 can run for hours in a single call, or use more of the C stack than there is. These are replaced, too:
 * string.find and its kin (patterns.c), string.rep, table.insert and unpack. */
#include <assert.h>
#include <math.h>
#include <time.h>

#include "net/script/state.h"

static const char SHOWN;   /* registry: from read-only tables to what they show */
static const char GLOBALS; /* registry: the real table of global variables */
static const char LOADING; /* registry: the one of a library that is being loaded */

static void push_registered(lua_State *L, const char *key) {
    lua_pushlightuserdata(L, (void *)(uintptr_t)key);
    lua_rawget(L, LUA_REGISTRYINDEX);
}

static void pop_registered(lua_State *L, const char *key) {
    lua_pushlightuserdata(L, (void *)(uintptr_t)key);
    lua_insert(L, -2);
    lua_rawset(L, LUA_REGISTRYINDEX);
}

/* ----------------------------------------------------------- read-only tables */

static const char REFUSED[] = "Attempt to modify a readonly table";
static int refuse_write(lua_State *L) { return luaL_error(L, REFUSED); }
/* For functions of the script that write. As in Redis, this error does not say where they were called. */
static int refuse_raw(lua_State *L) {
    lua_pushstring(L, REFUSED);
    return lua_error(L);
}

/* Replaces the table on top of the stack by one that shows the same, and cannot be changed. */
static void protect(lua_State *L) {
    int real = lua_gettop(L);
    lua_newtable(L);
    lua_createtable(L, 0, 3);
    lua_pushvalue(L, real);
    lua_setfield(L, -2, "__index");
    lua_pushcfunction(L, refuse_write);
    lua_setfield(L, -2, "__newindex");
    lua_pushboolean(L, false); /* what getmetatable returns */
    lua_setfield(L, -2, "__metatable");
    lua_setmetatable(L, -2);
    push_registered(L, &SHOWN);
    lua_pushvalue(L, -2);
    lua_pushvalue(L, real);
    lua_rawset(L, -3);
    lua_pop(L, 1);
    lua_replace(L, real);
}

/* If the table at this place is read-only, replaces it by the one that it shows, and returns true. */
static bool look_behind(lua_State *L, int at) {
    if (!lua_getmetatable(L, at)) return false; /* as for nearly all tables */
    push_registered(L, &SHOWN);
    lua_pushvalue(L, at);
    lua_rawget(L, -2);
    bool shows = lua_istable(L, -1);
    if (shows) lua_replace(L, at);
    lua_pop(L, shows ? 2 : 3);
    return shows;
}

static int base_next(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    look_behind(L, 1);
    lua_settop(L, 2);
    return lua_next(L, 1) ? 2 : (lua_pushnil(L), 1);
}

/* Returns `next`, the table itself and nil. */
static int base_pairs(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    lua_pushvalue(L, lua_upvalueindex(1));
    lua_pushvalue(L, 1);
    lua_pushnil(L);
    return 3;
}

static int base_rawget(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    luaL_checkany(L, 2);
    look_behind(L, 1);
    lua_settop(L, 2);
    lua_rawget(L, 1);
    return 1;
}

static int base_rawset(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    luaL_checkany(L, 2);
    luaL_checkany(L, 3);
    if (look_behind(L, 1)) return refuse_raw(L);
    lua_settop(L, 3);
    lua_rawset(L, 1);
    return 1;
}

static int base_setmetatable(lua_State *L) {
    int type = lua_type(L, 2);
    luaL_checktype(L, 1, LUA_TTABLE);
    luaL_argcheck(L, type == LUA_TNIL || type == LUA_TTABLE, 2, "nil or table expected");
    if (look_behind(L, 1)) return refuse_raw(L);
    if (luaL_getmetafield(L, 1, "__metatable")) luaL_error(L, "cannot change a protected metatable");
    lua_settop(L, 2);
    lua_setmetatable(L, 1);
    return 1;
}

/* ------------------------------------------------------ functions that replace others */

/* Lua 5.1 computes the number of values in a way that can overflow. */
static int base_unpack(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    int64_t from = luaL_optint(L, 2, 1), to = luaL_opt(L, luaL_checkint, 3, (int)lua_objlen(L, 1));
    if (from > to) return 0;
    if (to - from >= INT16_MAX || !lua_checkstack(L, (int)(to - from) + 1)) return luaL_error(L, "too many results to unpack");
    for (int64_t i = from; i <= to; i++) lua_rawgeti(L, 1, (int)i);
    return (int)(to - from) + 1;
}

/* The name is on the stack, since the compiler needs it. */
static int compile(lua_State *L, struct bytes code, const char *name) {
    if (compile_source(L, code, name) == 0) return 1;
    lua_pushnil(L);
    lua_insert(L, -2);
    return 2;
}

static int base_loadstring(lua_State *L) {
    size_t len;
    const char *code = luaL_checklstring(L, 1, &len);
    return compile(L, bytes_of(code, len), luaL_optstring(L, 2, code));
}

/* load(function): the function returns the source piece by piece. */
static int base_load(lua_State *L) {
    luaL_Buffer code;
    size_t len = 1;
    luaL_checktype(L, 1, LUA_TFUNCTION);
    const char *name = luaL_optstring(L, 2, "=(load)");
    lua_settop(L, 2);
    luaL_buffinit(L, &code);
    while (len) {
        lua_pushvalue(L, 1);
        lua_call(L, 0, 1);
        if (!lua_isnil(L, -1) && !lua_isstring(L, -1)) return luaL_error(L, "reader function must return a string");
        if (!lua_tolstring(L, -1, &len)) len = 0;
        if (len) luaL_addvalue(&code);
        else lua_pop(L, 1);
        vm_step(L);
    }
    luaL_pushresult(&code);
    const char *text = lua_tolstring(L, -1, &len);
    return compile(L, bytes_of(text, len), name);
}

/* A script may collect its garbage, but not change how that is done for later ones. */
static int base_collectgarbage(lua_State *L) {
    static const char *const options[] = {"stop", "restart", "collect", "count", "step", "setpause", "setstepmul", NULL};
    int option = luaL_checkoption(L, 1, "collect", options), step = luaL_optint(L, 2, 0);
    if (option == 3) {
        lua_pushnumber(L, (lua_Number)vm_memory(vm_of(L)) / 1024);
    } else if (option == 4) {
        lua_pushboolean(L, lua_gc(L, LUA_GCSTEP, step));
    } else {
        if (option == 2) lua_gc(L, LUA_GCCOLLECT, 0);
        lua_pushnumber(L, 0);
    }
    return 1;
}

/* Of an error table, as redis.call raises it, scripts get the text, which is what they got before there were such tables. */
static int base_pcall(lua_State *L) {
    luaL_checkany(L, 1);
    lua_pushboolean(L, true);
    lua_insert(L, 1);
    if (lua_pcall(L, lua_gettop(L) - 2, LUA_MULTRET, 0) == 0) return lua_gettop(L);
    if (lua_istable(L, -1)) {
        lua_getfield(L, -1, "err");
        if (!lua_isstring(L, -1)) lua_pop(L, 1);
    }
    lua_pushboolean(L, false);
    lua_insert(L, -2);
    return 2;
}

/* Lua calls the handler where the error is raised. If that is in the hook that stops scripts, no hook is called in the handler, which could then
 * run for ever. So it is called after that. */
static int base_xpcall(lua_State *L) {
    luaL_checkany(L, 2);
    lua_settop(L, 2);
    lua_insert(L, 1);
    bool good = lua_pcall(L, 0, LUA_MULTRET, 0) == 0;
    if (!good && lua_pcall(L, 1, 1, 0) != 0) {
        lua_settop(L, 0);
        lua_pushliteral(L, "error in error handling");
    }
    lua_pushboolean(L, good);
    if (good) lua_replace(L, 1);
    else lua_insert(L, 1);
    return lua_gettop(L);
}

static int string_rep(lua_State *L) {
    size_t len;
    const char *text = luaL_checklstring(L, 1, &len);
    int left = len ? luaL_checkint(L, 2) : 0;
    if (left > 0 && len * (size_t)left > vm_of(L)->memory_max) return raise_no_memory(L);
    luaL_Buffer all;
    luaL_buffinit(L, &all);
    for (; left > 0; left--) {
        luaL_addlstring(&all, text, len);
        vm_step(L);
    }
    luaL_pushresult(&all);
    return 1;
}

/* table.insert(t, value) and table.insert(t, place, value) */
static int table_insert(lua_State *L) {
    luaL_checktype(L, 1, LUA_TTABLE);
    int64_t end = (int64_t)lua_objlen(L, 1) + 1, at = end;
    int count = lua_gettop(L);
    if (count != 2 && count != 3) return luaL_error(L, "wrong number of arguments to 'insert'");
    if (count == 3) at = luaL_checkint(L, 2);
    if (look_behind(L, 1)) return refuse_raw(L);
    for (int64_t i = at > end ? at : end; i > at; i--) {
        lua_rawgeti(L, 1, (int)(i - 1));
        lua_rawseti(L, 1, (int)i);
        vm_step(L);
    }
    lua_pushvalue(L, count);
    lua_rawseti(L, 1, (int)at);
    return 0;
}

/* ------------------------------------------------------------- random numbers */

/* As lrand48 (POSIX). */
static double next_random(struct vm *vm) {
    vm->random = (vm->random * UINT64_C(0x5DEECE66D) + 0xB) & ((UINT64_C(1) << 48) - 1);
    return (double)((vm->random >> 17) % INT32_MAX) / INT32_MAX;
}

static int math_random(lua_State *L) {
    struct vm *vm = vm_of(L);
    if (!vm->run) return raise_text(L, "math.random can only be called inside a script invocation");
    double random = next_random(vm);
    int count = lua_gettop(L);
    if (count == 0) {
        lua_pushnumber(L, random);
        return 1;
    }
    if (count > 2) return luaL_error(L, "wrong number of arguments");
    int from = count == 2 ? luaL_checkint(L, 1) : 1, to = luaL_checkint(L, count);
    luaL_argcheck(L, from <= to, count, "interval is empty");
    lua_pushnumber(L, floor(random * ((double)to - from + 1)) + from);
    return 1;
}

static int math_randomseed(lua_State *L) {
    struct vm *vm = vm_of(L);
    if (!vm->run) return raise_text(L, "math.randomseed can only be called inside a script invocation");
    vm->random = (uint64_t)(uint32_t)luaL_checkint(L, 1) << 16 | 0x330E;
    return 0;
}

/* --------------------------------------------------------------------- globals */

static int refuse_unknown(lua_State *L) {
    return luaL_error(L, "Script attempted to access nonexistent global variable '%s'", lua_tostring(L, 2));
}

void set_global(lua_State *L, const char *name) {
    push_registered(L, &GLOBALS);
    lua_insert(L, -2);
    lua_pushstring(L, name);
    lua_insert(L, -2);
    lua_rawset(L, -3);
    lua_pop(L, 1);
}

static const char *const ALLOWED[] = {"assert", "collectgarbage", "coroutine", "error", "gcinfo", "getmetatable", "ipairs", "load", "loadstring",
                                      "math", "next", "pairs", "pcall", "rawequal", "rawget", "rawset", "select", "setmetatable", "string",
                                      "table", "tonumber", "tostring", "type", "unpack", "xpcall", "_VERSION"};

static void open_lua(lua_State *L) {
    static const luaL_Reg libraries[] = {{"", luaopen_base}, {LUA_TABLIBNAME, luaopen_table}, {LUA_STRLIBNAME, luaopen_string},
                                         {LUA_MATHLIBNAME, luaopen_math}, {NULL, NULL}};
    for (const luaL_Reg *library = libraries; library->func; library++) {
        lua_pushcfunction(L, library->func);
        lua_pushstring(L, library->name);
        lua_call(L, 1, 0);
    }
}

static void replace_functions(lua_State *L) {
    static const luaL_Reg base[] = {{"next", base_next}, {"rawget", base_rawget}, {"rawset", base_rawset}, {"setmetatable", base_setmetatable},
                                    {"unpack", base_unpack}, {"loadstring", base_loadstring}, {"load", base_load}, {"pcall", base_pcall}, {"xpcall", base_xpcall},
                                    {"collectgarbage", base_collectgarbage}, {NULL, NULL}};
    static const luaL_Reg string[] = {{"rep", string_rep}, {NULL, NULL}}, table[] = {{"insert", table_insert}, {NULL, NULL}},
                          math[] = {{"random", math_random}, {"randomseed", math_randomseed}, {NULL, NULL}};
    lua_pushvalue(L, LUA_GLOBALSINDEX);
    luaL_register(L, NULL, base);
    lua_getfield(L, -1, "next");
    lua_pushcclosure(L, base_pairs, 1);
    lua_setfield(L, -2, "pairs");
    lua_getfield(L, -1, "string");
    luaL_register(L, NULL, string);
    patterns_open(L);
    lua_getfield(L, -2, "table");
    luaL_register(L, NULL, table);
    lua_getfield(L, -3, "math");
    luaL_register(L, NULL, math);
    lua_getfield(L, -4, "coroutine");
    coroutines_open(L);
    lua_pop(L, 5);
}

/* Strings have the real library as metatable, for text:upper(). Scripts must not get at it. */
static void protect_strings(lua_State *L) {
    lua_pushstring(L, "");
    lua_getmetatable(L, -1);
    lua_pushboolean(L, false);
    lua_setfield(L, -2, "__metatable");
    lua_pop(L, 2);
}

static void copy_allowed(lua_State *L, int globals) {
    for (size_t i = 0; i < sizeof ALLOWED / sizeof *ALLOWED; i++) {
        lua_getfield(L, LUA_GLOBALSINDEX, ALLOWED[i]);
        assert(!lua_isnil(L, -1));
        if (lua_istable(L, -1)) protect(L);
        lua_setfield(L, globals, ALLOWED[i]);
    }
}

static void add_library(lua_State *L, int globals, const char *name, void (*open)(lua_State *L)) {
    open(L);
    protect(L);
    lua_setfield(L, globals, name);
}

static int os_clock(lua_State *L) {
    lua_pushnumber(L, (lua_Number)clock() / CLOCKS_PER_SEC);
    return 1;
}

/* Of Lua's library, scripts get only the seconds of processor time that the process has used. */
static void os_open(lua_State *L) {
    lua_createtable(L, 0, 1);
    lua_pushcfunction(L, os_clock);
    lua_setfield(L, -2, "clock");
}

/* Makes it an error to read what the table on top of the stack does not have. */
static void refuse_others(lua_State *L) {
    lua_createtable(L, 0, 1);
    lua_pushcfunction(L, refuse_unknown);
    lua_setfield(L, -2, "__index");
    lua_setmetatable(L, -2);
}

/* Scripts for Valkey say `server`. */
static void add_server_alias(lua_State *L, int globals) {
    lua_getfield(L, globals, "redis");
    lua_setfield(L, globals, "server");
}

static void open_loading(lua_State *L) {
    lua_newtable(L);
    loading_open(L);
    refuse_others(L);
    protect(L);
    lua_setfield(L, -2, "redis");
    add_server_alias(L, lua_gettop(L));
    refuse_others(L);
    pop_registered(L, &LOADING);
}

void sandbox_open(struct vm *vm) {
    lua_State *L = vm->lua;
    open_lua(L);
    replace_functions(L);
    protect_strings(L);
    lua_newtable(L);
    pop_registered(L, &SHOWN);
    lua_newtable(L);
    int globals = lua_gettop(L);
    copy_allowed(L, globals);
    add_library(L, globals, "redis", redis_open);
    add_server_alias(L, globals);
    add_library(L, globals, "cjson", json_open);
    add_library(L, globals, "os", os_open);
    add_library(L, globals, "cmsgpack", msgpack_open);
    add_library(L, globals, "struct", struct_open);
    add_library(L, globals, "bit", bit_open);
    lua_pushvalue(L, globals);
    protect(L);
    lua_pushvalue(L, -1);
    lua_setfield(L, globals, "_G");
    lua_replace(L, LUA_GLOBALSINDEX); /* from now on, what is compiled sees only this */
    refuse_others(L);
    pop_registered(L, &GLOBALS);
    if (vm->kind == VM_FUNCTIONS) open_loading(L);
    lua_settop(L, 0);
}

void sandbox_loads(struct vm *vm, bool loads) {
    lua_State *L = vm->lua;
    lua_getmetatable(L, LUA_GLOBALSINDEX);
    push_registered(L, loads ? &LOADING : &GLOBALS);
    lua_setfield(L, -2, "__index");
    lua_pop(L, 1);
}
