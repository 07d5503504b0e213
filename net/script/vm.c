#include <assert.h>
#include <stdio.h>

#include "core/minmax.h"
#include "net/reply/reply.h"
#include "net/script/state.h"

#define INSTRUCTIONS 10000      /* after so many, the user is asked whether the script may go on */
#define KEPT_BYTES (8u << 20)   /* of memory that a script has left behind; with more, garbage is collected at once */
#define KEPT_BUFFER (64u << 10) /* of each buffer */
#define SOURCE_BYTES_MAX (1u << 30) /* Lua's lexer counts the = of [==[ in an int, and doubles that */

/* ------------------------------------------------------------------ memory */

static void *allocate(void *arg, void *old, size_t was, size_t size) {
    struct vm *vm = arg;
    if (size > was && vm->limited && vm->memory + (size - was) > vm->memory_max) {
        vm->live = 0;
        return NULL;
    }
    vm->memory += size - was;
    if (size) return mem_realloc(old, size);
    mem_free(old);
    return NULL;
}

size_t vm_memory(const struct vm *vm) { return vm->memory; }
bool vm_is_half_full(const struct vm *vm) { return vm->live > vm->memory_max / 2; }

/* Lua 5.1 does not collect when an allocation fails, so garbage must leave room for the next script. A collection visits all that is alive,
 * so only growth may cause one. Each halves Lua's spare buffers. */
static void collect_if_grown(struct vm *vm) {
    vm->live = min_u64(vm->live, vm->memory);
    size_t room = sub_or_zero(vm->memory_max, vm->live), allowed = min_u64(KEPT_BYTES, room / 4), before;
    if (vm->memory - vm->live <= allowed) return;
    for (int i = 0; i < 2 && vm->kind == VM_SCRIPTS; i++) {
        lua_pushnil(vm->lua);
        set_global(vm->lua, i ? "ARGV" : "KEYS");
    }
    do {
        before = vm->memory;
        lua_gc(vm->lua, LUA_GCCOLLECT, 0);
    } while (vm->memory + allowed / 4 < before);
    vm->live = vm->memory;
}

/* ------------------------------------------------------------------- errors */

int raise_table(lua_State *L) { return lua_error(L); }

void push_error(lua_State *L, const char *text) {
    bool coded = *text == '-' && strchr(text, ' ');
    lua_createtable(L, 0, 3);
    if (coded) lua_pushstring(L, text + 1);
    else lua_pushfstring(L, "ERR %s", text + (*text == '-'));
    lua_setfield(L, -2, "err");
}

int raise_text(lua_State *L, const char *text) {
    push_error(L, text);
    return lua_error(L);
}

/* Only a failed allocation raises this kind of error. */
int raise_no_memory(lua_State *L) {
    assert(vm_of(L)->limited);
    lua_newuserdata(L, vm_of(L)->memory_max);
    return 0;
}

static void on_count(lua_State *L, lua_Debug *debug);

/* From now on, each instruction raises the error again, so pcall cannot keep the script alive. */
static void stop(lua_State *L) {
    lua_sethook(L, on_count, LUA_MASKCOUNT, 1);
    raise_text(L, vm_of(L)->stopped);
}

void vm_check(lua_State *L) {
    struct vm *vm = vm_of(L);
    if (!vm->stopped && vm->run) vm->stopped = vm->user->stops(vm->run->arg);
    if (vm->stopped) stop(L);
}

static void on_count(lua_State *L, lua_Debug *debug) {
    (void)debug;
    vm_check(L);
}

/* Called for each error that no pcall catches, where it is raised. Adds the place to it. */
static int describe_error(lua_State *L) {
    lua_Debug at;
    bool known = lua_getstack(L, 1, &at) && lua_getinfo(L, "Sl", &at);
    if (known && *at.what == 'C') known = lua_getstack(L, 2, &at) && lua_getinfo(L, "Sl", &at);
    if (!lua_istable(L, 1)) {
        lua_getglobal(L, "tostring");
        lua_pushvalue(L, 1);
        lua_call(L, 1, 1);
        push_error(L, lua_isstring(L, -1) ? lua_tostring(L, -1) : "");
        lua_replace(L, 1);
        lua_settop(L, 1);
    }
    if (!known) return 1;
    lua_pushstring(L, at.source);
    lua_setfield(L, 1, "source");
    lua_pushinteger(L, at.currentline);
    lua_setfield(L, 1, "line");
    return 1;
}

/* ---------------------------------------------------------------- life time */

static int on_panic(lua_State *L) {
    fprintf(stderr, "Lua: %s\n", lua_tostring(L, -1));
    return 0; /* Lua ends the process */
}

/* Lua makes these strings where no error can be caught. While they exist, that needs no memory. */
static void keep_error_texts(lua_State *L) {
    static const char *const texts[] = {"C stack overflow", "error in error handling", "cannot resume non-suspended coroutine"};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        lua_pushstring(L, texts[i]);
        luaL_ref(L, LUA_REGISTRYINDEX);
    }
}

struct vm *vm_new(enum vm_kind kind, const struct vm_user *user, size_t memory_max, uint64_t seed) {
    struct vm *vm = mem_zero(1, sizeof *vm);
    vm->kind = kind;
    vm->user = user;
    vm->memory_max = memory_max;
    vm->random = seed;
    vm->lua = lua_newstate(allocate, vm);
    assert(vm->lua);
    lua_atpanic(vm->lua, on_panic);
    lua_sethook(vm->lua, on_count, LUA_MASKCOUNT, INSTRUCTIONS);
    sandbox_open(vm);
    keep_error_texts(vm->lua);
    lua_pushcfunction(vm->lua, describe_error);
    vm->handler = luaL_ref(vm->lua, LUA_REGISTRYINDEX);
    return vm;
}

void vm_free(struct vm *vm) {
    if (!vm) return;
    lua_close(vm->lua);
    assert(vm->memory == 0);
    buf_fini(&vm->argv);
    buf_fini(&vm->reply);
    buf_fini(&vm->text);
    mem_free(vm);
}

/* ---------------------------------------------------------------- compiling */

/* Lua takes what begins with the byte 27 for bytecode. With a space in front, it is a syntax error. */
struct source {
    struct bytes code;
    bool has_begun;
};

static const char *next_part(lua_State *L, void *arg, size_t *size) {
    struct source *source = arg;
    struct bytes part = source->code;
    (void)L;
    if (!source->has_begun && part.len && part.data[0] == LUA_SIGNATURE[0]) part = bytes_str(" ");
    else source->code.len = 0;
    source->has_begun = true;
    *size = part.len;
    return part.len ? (const char *)part.data : NULL;
}

int compile_source(lua_State *L, struct bytes code, const char *name) {
    struct source source = {.code = code};
    if (code.len <= SOURCE_BYTES_MAX) return lua_load(L, next_part, &source, name);
    lua_pushliteral(L, "the source is longer than 1 GB");
    return LUA_ERRSYNTAX;
}

/* Moves the error on top of the stack to *error. */
static vm_function take_error(lua_State *L, struct buf *error) {
    if (lua_istable(L, -1)) lua_getfield(L, -1, "err");
    size_t len = 0;
    const char *text = lua_tolstring(L, -1, &len);
    buf_put(error, text, len);
    lua_settop(L, 0);
    return VM_NO_FUNCTION;
}

vm_function vm_compile(struct vm *vm, struct bytes body, struct buf *error) {
    lua_State *L = vm->lua;
    vm_function function = compile_source(L, body, "@user_script") ? take_error(L, error) : luaL_ref(L, LUA_REGISTRYINDEX);
    lua_settop(L, 0);
    collect_if_grown(vm);
    return function;
}

void vm_forget(struct vm *vm, vm_function function) {
    luaL_unref(vm->lua, LUA_REGISTRYINDEX, function);
    vm->live = 0;
}

/* ------------------------------------------------------------------ running */

static void push_words(lua_State *L, const struct bytes *words, size_t count) {
    lua_createtable(L, (int)count, 0);
    for (size_t i = 0; i < count; i++) {
        lua_pushlstring(L, (const char *)words[i].data, words[i].len);
        lua_rawseti(L, -2, (int)i + 1);
    }
}

static void begin(struct vm *vm, const struct vm_run *run) {
    assert(!vm->run);
    vm->stopped = NULL;
    vm->resp3 = false;
    vm->work = 0;
    vm->json = json_defaults;
    vm->run = run;
    vm->limited = true;
}

static void end(struct vm *vm) {
    lua_State *L = vm->lua;
    vm->run = NULL;
    lua_settop(L, 0);
    if (vm->stopped) lua_sethook(L, on_count, LUA_MASKCOUNT, INSTRUCTIONS);
    collect_if_grown(vm);
    buf_empty(&vm->argv, KEPT_BUFFER);
    buf_empty(&vm->reply, KEPT_BUFFER);
    buf_empty(&vm->text, KEPT_BUFFER);
}

/* Pushes a field as a text, or nil. The error may be a table of the script, whose metatable must not run here. */
static const char *push_field(lua_State *L, int table, const char *name) {
    lua_pushstring(L, name);
    lua_rawget(L, table);
    return lua_isstring(L, -1) ? lua_tostring(L, -1) : NULL;
}

/* The error says where in the script it was raised, if that is known. */
static void put_error(struct vm *vm, struct buf *out) {
    lua_State *L = vm->lua;
    struct buf text = {0};
    int error = lua_gettop(L);
    if (lua_istable(L, error)) {
        const char *what = push_field(L, error, "err"), *source = push_field(L, error, "source"), *line = push_field(L, error, "line");
        buf_put_str(&text, what ? what : "ERR unknown error");
        if (source && line) buf_printf(&text, " script: %s, on %s:%s.", vm->run->name, source, line);
    } else {
        buf_printf(&text, "ERR Error running script %s, %.100s", vm->run->name, lua_isstring(L, error) ? lua_tostring(L, error) : "execution failure");
    }
    resp_error_taken(out, &text);
}

bool vm_run(struct vm *vm, const struct vm_run *run, struct buf *out) {
    lua_State *L = vm->lua;
    collect_if_grown(vm); /* after vm_forget */
    lua_rawgeti(L, LUA_REGISTRYINDEX, vm->handler);
    lua_rawgeti(L, LUA_REGISTRYINDEX, run->function);
    push_words(L, run->keys, run->key_count);
    if (vm->kind == VM_SCRIPTS) set_global(L, "KEYS");
    push_words(L, run->args, run->arg_count);
    if (vm->kind == VM_SCRIPTS) set_global(L, "ARGV");
    begin(vm, run);
    bool failed = lua_pcall(L, vm->kind == VM_SCRIPTS ? 0 : 2, 1, 1) != 0;
    vm->limited = false; /* an error for lack of memory would find no pcall from here on */
    vm->too_long = false;
    vm->reply_from = out->len;
    if (failed) put_error(vm, out);
    else put_value(vm, out);
    if (vm->too_long) {
        out->len = vm->reply_from;
        resp_error(out, "ERR the reply would exceed client-output-buffer-limit");
    }
    end(vm);
    return !vm->stopped;
}

/* ------------------------------------------------------------------- libraries */

static const char *text_of_error(lua_State *L) {
    const char *text = lua_istable(L, -1) ? push_field(L, lua_gettop(L), "err") : lua_pushfstring(L, "ERR %s", lua_tostring(L, -1));
    return text ? text : "ERR unknown error";
}

bool vm_load(struct vm *vm, struct bytes code, vm_register *add, void *add_arg, void *user_arg, struct buf *error) {
    lua_State *L = vm->lua;
    struct vm_run run = {.name = "", .arg = user_arg};
    if (compile_source(L, code, "@user_function")) {
        buf_printf(error, "Error compiling function: %s", lua_tostring(L, -1));
        lua_settop(L, 0);
        return false;
    }
    sandbox_loads(vm, true);
    begin(vm, &run);
    vm->add = add;
    vm->add_arg = add_arg;
    bool failed = lua_pcall(L, 0, 0, 0) != 0;
    vm->add = NULL;
    vm->limited = false;
    sandbox_loads(vm, false);
    if (failed) buf_printf(error, "Error registering functions: %s", text_of_error(L));
    end(vm);
    return !failed;
}

uint64_t *vm_random(struct vm *vm) { return &vm->random; }
