/* The parts of a VM, for the sources in this folder. Other folders use vm.h only.
 *
 * Errors in Lua are longjmps. So a function that Lua calls keeps nothing on its C stack that must be freed: buffers belong to the VM. */
#ifndef ANNEAL_NET_SCRIPT_STATE_H
#define ANNEAL_NET_SCRIPT_STATE_H

#include <lauxlib.h>
#include <lua.h>
#include <lualib.h>

#include "core/mem.h"
#include "net/script/vm.h"

/* The options of the library cjson. A script may change them for itself. */
struct json_options {
    int sparse_convert, sparse_ratio, sparse_safe;
    int encode_depth, decode_depth, precision, keep_buffer;
    int encode_invalid, decode_invalid;
};
extern const struct json_options json_defaults;

struct vm {
    lua_State *lua;
    enum vm_kind kind;
    const struct vm_user *user;
    size_t memory, memory_max;
    size_t live;               /* memory after the last full collection; 0: unknown */
    bool limited;              /* while a script runs: beyond memory_max, Lua raises an error */
    const struct vm_run *run;  /* NULL: none runs */
    const char *stopped;       /* why the script must stop; NULL: it may go on */
    bool resp3;                /* redis.setresp(3) */
    size_t reply_from;         /* where the script's reply begins */
    bool too_long;             /* it exceeds reply_bytes_max */
    uint64_t random;           /* the state of math.random */
    unsigned work;             /* steps of library functions since the user was last asked */
    struct json_options json;
    struct buf argv, reply;    /* of redis.call */
    struct buf text;           /* for library functions that build a string */
    vm_register *add;          /* of vm_load */
    void *add_arg;
    int handler; /* reference to the function that describes errors */
};

/* The allocator's argument is the VM, so every Lua function finds it. */
static inline struct vm *vm_of(lua_State *L) {
    void *vm;
    lua_getallocf(L, &vm);
    return vm;
}

/* -------------------------------------------------------------------- vm.c */

/* Raises the error table that is on top of the stack, or the text. Does not return. */
int raise_table(lua_State *L);
int raise_text(lua_State *L, const char *text);
int raise_no_memory(lua_State *L);
/* Pushes {err = text}. A text that begins with '-' has an error code already; others get "ERR". */
void push_error(lua_State *L, const char *text);
/* As luaL_loadbuffer, but for sources only: bytecode could do anything to the interpreter. */
int compile_source(lua_State *L, struct bytes code, const char *name);
/* Asks whether the script may go on, and raises an error if not. */
void vm_check(lua_State *L);
/* Library functions call this in loops that a script can make long. */
static inline void vm_step(lua_State *L) {
    if (++vm_of(L)->work % 16384 == 0) vm_check(L);
}

/* Library functions that build a string in vm->text call this for each value. Tables that hold one another many times would make it endless. */
static inline void vm_wrote(lua_State *L) {
    const struct vm *vm = vm_of(L);
    vm_step(L);
    if (vm->text.len > vm->memory_max) luaL_error(L, "not enough memory");
}

/* --------------------------------------------------------------- convert.c */

/* Pushes the value of a reply, and returns where the reply ends. */
const uint8_t *push_reply(lua_State *L, const uint8_t *at);
/* Appends the value on top of the stack as a reply, and pops it. */
void put_value(struct vm *vm, struct buf *out);

/* --------------------------------------------------------------- sandbox.c */

/* Makes the global variables of a VM, with all libraries. */
void sandbox_open(struct vm *vm);
/* While a library is loaded, it sees `redis` only, and only some of that. */
void sandbox_loads(struct vm *vm, bool loads);
/* Sets a global variable to the value on top of the stack, and pops it. */
void set_global(lua_State *L, const char *name);

/* ------------------------------------------------------------- libraries */

/* Each pushes the table of its library. */
void redis_open(lua_State *L);   /* redis.c */
void loading_open(lua_State *L); /* redis.c: what a library sees while it is loaded */
void json_open(lua_State *L);
void msgpack_open(lua_State *L);
void struct_open(lua_State *L);
void bit_open(lua_State *L);
void patterns_open(lua_State *L); /* adds string.find, match, gmatch and gsub to the table on top of the stack */
void coroutines_open(lua_State *L); /* replaces resume and wrap in the table on top of the stack */

#endif
