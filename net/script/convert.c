/* Turns replies into Lua values, and Lua values into replies, as Redis does:
 *
 *     reply                    Lua
 *     integer                  number, without its decimals on the way back
 *     string                   string
 *     array                    table, which ends at the first nil on the way back
 *     null                     false in RESP2, nil in RESP3
 *     status                   {ok = "OK"}
 *     error                    {err = "ERR ..."}
 *
 * and, after redis.setresp(3):
 *
 *     boolean                  true, false
 *     double                   {double = 1.5}
 *     big number               {big_number = "123"}
 *     map                      {map = {key = value}}
 *     set                      {set = {member = true}}
 *     verbatim string          {verbatim_string = {format = "txt", string = "..."}} */
#include <stdlib.h>

#include "lattice/values/score.h"
#include "net/reply/reply.h"
#include "net/script/state.h"

/* ----------------------------------------------------------- reply to value */

/* The replies are our own, so they are well formed. Reads the number up to the end of the line. */
static int64_t read_number(const uint8_t **at) {
    const uint8_t *digit = *at;
    bool minus = *digit == '-';
    uint64_t value = 0;
    for (digit += minus; *digit != '\r'; digit++) value = value * 10 + (uint64_t)(*digit - '0');
    *at = digit + 2;
    return (int64_t)(minus ? -value : value);
}

static struct bytes read_line(const uint8_t **at) {
    const uint8_t *from = *at, *end = from;
    while (*end != '\r') end++;
    *at = end + 2;
    return bytes_of(from, (size_t)(end - from));
}

static void push_bytes(lua_State *L, struct bytes text) { lua_pushlstring(L, (const char *)text.data, text.len); }

/* Pushes {name = text}. */
static void push_named(lua_State *L, const char *name, struct bytes text) {
    lua_createtable(L, 0, 1);
    push_bytes(L, text);
    lua_setfield(L, -2, name);
}

/* Redis marks errors of commands, so that they are not counted again. Scripts can see the mark. */
static void push_command_error(lua_State *L, struct bytes text) {
    push_named(L, "err", text);
    lua_pushboolean(L, true);
    lua_setfield(L, -2, "ignore_error_stats_update");
}

static const uint8_t *push_array(lua_State *L, const uint8_t *at, int64_t count) {
    lua_createtable(L, (int)count, 0);
    for (int64_t i = 1; i <= count; i++) {
        at = push_reply(L, at);
        lua_rawseti(L, -2, (int)i);
    }
    return at;
}

/* A map, or a set, whose members have the value true. The table grows with them, as in Redis: its size decides in which order pairs() finds
 * them. */
static const uint8_t *push_members(lua_State *L, const uint8_t *at, int64_t count, bool map) {
    lua_createtable(L, 0, 1);
    lua_newtable(L);
    for (int64_t i = 0; i < count; i++) {
        at = push_reply(L, at);
        if (map) at = push_reply(L, at);
        else lua_pushboolean(L, true);
        lua_rawset(L, -3);
    }
    lua_setfield(L, -2, map ? "map" : "set");
    return at;
}

static void push_double(lua_State *L, struct bytes digits) {
    lua_createtable(L, 0, 1);
    lua_pushnumber(L, strtod((const char *)digits.data, NULL)); /* a CR follows */
    lua_setfield(L, -2, "double");
}

/* "txt:lines" */
static void push_verbatim(lua_State *L, struct bytes text) {
    lua_createtable(L, 0, 1);
    lua_createtable(L, 0, 2);
    push_bytes(L, bytes_of(text.data + 4, text.len - 4));
    lua_setfield(L, -2, "string");
    push_bytes(L, bytes_of(text.data, 3));
    lua_setfield(L, -2, "format");
    lua_setfield(L, -2, "verbatim_string");
}

static const uint8_t *push_string(lua_State *L, const uint8_t *at, bool verbatim) {
    int64_t len = read_number(&at);
    if (len < 0) {
        lua_pushboolean(L, false);
        return at;
    }
    if (verbatim) push_verbatim(L, bytes_of(at, (size_t)len));
    else push_bytes(L, bytes_of(at, (size_t)len));
    return at + len + 2;
}

static const uint8_t *push_several(lua_State *L, char type, const uint8_t *at) {
    int64_t count = read_number(&at);
    if (count < 0) {
        lua_pushboolean(L, false);
        return at;
    }
    return type == '%' || type == '~' ? push_members(L, at, count, type == '%') : push_array(L, at, count);
}

const uint8_t *push_reply(lua_State *L, const uint8_t *at) {
    char type = (char)*at++;
    luaL_checkstack(L, 6, "the reply of a command is nested too deeply");
    if (type == '$' || type == '=') return push_string(L, at, type == '=');
    if (type == '*' || type == '%' || type == '~' || type == '>') return push_several(L, type, at);
    if (type == ':') lua_pushnumber(L, (lua_Number)read_number(&at));
    else if (type == '+') push_named(L, "ok", read_line(&at));
    else if (type == '-') push_command_error(L, read_line(&at));
    else if (type == ',') push_double(L, read_line(&at));
    else if (type == '(') push_named(L, "big_number", read_line(&at));
    else if (type == '#') lua_pushboolean(L, *read_line(&at).data == 't');
    else read_line(&at), lua_pushnil(L); /* '_' */
    return at;
}

/* ----------------------------------------------------------- value to reply */

/* As a C cast does on x86. */
static int64_t to_integer(lua_Number number) {
    return number >= -0x1p63 && number < 0x1p63 ? (int64_t)number : INT64_MIN;
}

/* True if the table on top of the stack has a field of this type, which is pushed. Metatables do not count. */
static bool has_field(lua_State *L, const char *name, int type) {
    lua_pushstring(L, name);
    lua_rawget(L, -2);
    if (lua_type(L, -1) == type) return true;
    lua_pop(L, 1);
    return false;
}

static size_t count_members(lua_State *L) {
    size_t count = 0;
    for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1)) count++;
    return count;
}

/* The keys of the table on top of the stack, and for a map also its values. */
static void put_members(struct vm *vm, struct buf *out, bool map) {
    lua_State *L = vm->lua;
    if (map) resp_map(out, count_members(L));
    else resp_set(out, count_members(L));
    for (lua_pushnil(L); lua_next(L, -2);) {
        lua_pushvalue(L, -2); /* the key, which lua_next needs again */
        put_value(vm, out);
        if (map) put_value(vm, out);
        else lua_pop(L, 1);
    }
}

/* Line ends behind the text are left out. Others become spaces. */
static void put_error_text(lua_State *L, struct buf *out) {
    const char *text = lua_tostring(L, -1);
    size_t len = strlen(text);
    while (len && (text[len - 1] == '\r' || text[len - 1] == '\n')) len--;
    lua_pushlstring(L, text, len);
    resp_error(out, lua_tostring(L, -1));
    lua_pop(L, 2);
}

/* {format = "txt", string = "..."}, which is on top of the stack. False: a field is missing. */
static bool put_verbatim(lua_State *L, struct buf *out) {
    size_t len = 0;
    int table = lua_gettop(L);
    bool whole = has_field(L, "string", LUA_TSTRING);
    if (whole) {
        lua_insert(L, table);
        whole = has_field(L, "format", LUA_TSTRING);
    }
    const char *text = whole ? lua_tolstring(L, table, &len) : NULL;
    if (whole) resp_verbatim(out, lua_tostring(L, -1), bytes_of(text, len));
    lua_settop(L, table - 1);
    return whole;
}

static void put_number(struct buf *out, double number) {
    char text[SCORE_TEXT_MAX];
    resp_double(out, bytes_of(text, score_print(number, text)));
}

/* The elements up to the first nil. */
static void put_array(struct vm *vm, struct buf *out) {
    lua_State *L = vm->lua;
    int count = 0;
    for (bool more = true; more; count += more) {
        lua_rawgeti(L, -1, count + 1);
        more = !lua_isnil(L, -1);
        lua_pop(L, 1);
    }
    resp_array(out, (size_t)count);
    for (int i = 1; i <= count; i++) {
        lua_rawgeti(L, -1, i);
        put_value(vm, out);
    }
}

/* The first of these fields that the table has says what it means. Without any, it is an array. */
static void put_table(struct vm *vm, struct buf *out) {
    lua_State *L = vm->lua;
    if (has_field(L, "err", LUA_TSTRING)) {
        put_error_text(L, out);
    } else if (has_field(L, "ok", LUA_TSTRING)) {
        resp_status(out, lua_tostring(L, -1));
        lua_pop(L, 1);
    } else if (has_field(L, "double", LUA_TNUMBER)) {
        put_number(out, lua_tonumber(L, -1));
        lua_pop(L, 1);
    } else if (has_field(L, "big_number", LUA_TSTRING)) {
        resp_big_number(out, lua_tostring(L, -1));
        lua_pop(L, 1);
    } else if (has_field(L, "map", LUA_TTABLE)) {
        put_members(vm, out, true);
        lua_pop(L, 1);
    } else if (has_field(L, "set", LUA_TTABLE)) {
        put_members(vm, out, false);
        lua_pop(L, 1);
    } else if (!has_field(L, "verbatim_string", LUA_TTABLE) || !put_verbatim(L, out)) {
        put_array(vm, out);
    }
}

static void put_boolean(const struct vm *vm, struct buf *out, bool is) {
    if (vm->resp3) resp_boolean(out, is);
    else if (is) resp_integer(out, 1);
    else resp_null(out);
}

/* Tables that hold one another many times would make an endless reply. So once it is too long, nothing more is appended. */
void put_value(struct vm *vm, struct buf *out) {
    lua_State *L = vm->lua;
    int type = lua_type(L, -1);
    size_t len = 0;
    vm->too_long = vm->too_long || resp_guard.is_refused || out->len - vm->reply_from > vm->run->reply_bytes_max;
    if (vm->too_long) {
    } else if (!lua_checkstack(L, 6)) {
        resp_error(out, "ERR reached lua stack limit");
    } else if (type == LUA_TSTRING) {
        const char *text = lua_tolstring(L, -1, &len);
        resp_bulk(out, bytes_of(text, len));
    } else if (type == LUA_TNUMBER) {
        resp_integer(out, to_integer(lua_tonumber(L, -1)));
    } else if (type == LUA_TBOOLEAN) {
        put_boolean(vm, out, lua_toboolean(L, -1));
    } else if (type == LUA_TTABLE) {
        put_table(vm, out);
    } else {
        resp_null(out);
    }
    lua_pop(L, 1);
}
