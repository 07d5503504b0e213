/* The library `cjson` (www.kyne.com.au/~mark/software/lua-cjson.php): cjson.encode and cjson.decode.
 *
 * A table whose keys are whole numbers from 1 on becomes an array, with null for those that are missing. Any other table, also an empty one,
 * becomes an object. cjson.null stands for null. */
#include <math.h>
#include <stdlib.h>
#include <strings.h>

#include "net/script/state.h"

const struct json_options json_defaults = {.sparse_ratio = 2, .sparse_safe = 10, .encode_depth = 1000, .decode_depth = 1000, .precision = 14,
                                           .keep_buffer = 1, .decode_invalid = 1};

/* --------------------------------------------------------------------- encode */

static void refuse(lua_State *L, int at, const char *why) { luaL_error(L, "Cannot serialise %s: %s", luaL_typename(L, at), why); }

static void put_string(lua_State *L, struct buf *out, struct bytes text) {
    static const char names[] = {['\b'] = 'b', ['\t'] = 't', ['\n'] = 'n', ['\f'] = 'f', ['\r'] = 'r'};
    buf_reserve(out, text.len + 2);
    buf_put_byte(out, '"');
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        char name = c < sizeof names ? names[c] : c == '"' || c == '\\' || c == '/' ? (char)c : 0;
        if (name) buf_put(out, (const char[]){'\\', name}, 2);
        else if (c < 32 || c == 127) buf_printf(out, "\\u%04x", c);
        else buf_put_byte(out, c);
        if (i % 4096 == 4095) vm_wrote(L); /* escapes make it up to six times as long */
    }
    buf_put_byte(out, '"');
}

enum { INVALID_REFUSED, INVALID_ALLOWED, INVALID_NULL }; /* encode_invalid_numbers */

/* The number at this place of the stack */
static void put_number(lua_State *L, struct buf *out, int at) {
    const struct json_options *o = &vm_of(L)->json;
    double number = lua_tonumber(L, at);
    bool valid = isfinite(number);
    if (!valid && o->encode_invalid == INVALID_REFUSED) refuse(L, at, "must not be NaN or Inf");
    if (!valid && o->encode_invalid == INVALID_NULL) buf_put_str(out, "null");
    else if (isnan(number)) buf_put_str(out, "nan");
    else buf_printf(out, "%.*g", o->precision, number);
}

/* Returns the greatest key of the table on top of the stack, or 0 if it is an object. */
static int array_length(lua_State *L) {
    const struct json_options *o = &vm_of(L)->json;
    lua_Number greatest = 0, count = 0;
    for (lua_pushnil(L); lua_next(L, -2); lua_pop(L, 1), count++) {
        lua_Number key = lua_type(L, -2) == LUA_TNUMBER ? lua_tonumber(L, -2) : 0;
        if (!(key >= 1 && floor(key) == key)) {
            lua_pop(L, 2);
            return 0;
        }
        if (key > greatest) greatest = key;
    }
    if (o->sparse_ratio > 0 && greatest > count * o->sparse_ratio && greatest > o->sparse_safe) {
        if (!o->sparse_convert) refuse(L, -1, "excessively sparse array");
        return 0;
    }
    return greatest > INT32_MAX ? INT32_MAX : (int)greatest;
}

static void put(lua_State *L, struct buf *out, int depth);

static void put_array(lua_State *L, struct buf *out, int depth, int length) {
    buf_put_byte(out, '[');
    for (int i = 1; i <= length; i++) {
        if (i > 1) buf_put_byte(out, ',');
        lua_rawgeti(L, -1, i);
        put(L, out, depth);
    }
    buf_put_byte(out, ']');
}

static void put_key(lua_State *L, struct buf *out) {
    size_t len;
    if (lua_type(L, -2) == LUA_TNUMBER) {
        buf_put_byte(out, '"');
        put_number(L, out, -2);
        buf_put_byte(out, '"');
    } else if (lua_type(L, -2) == LUA_TSTRING) {
        const char *text = lua_tolstring(L, -2, &len);
        put_string(L, out, bytes_of(text, len));
    } else {
        refuse(L, -2, "table key must be a number or string");
    }
}

static void put_object(lua_State *L, struct buf *out, int depth) {
    bool first = true;
    buf_put_byte(out, '{');
    for (lua_pushnil(L); lua_next(L, -2); first = false) {
        if (!first) buf_put_byte(out, ',');
        put_key(L, out);
        buf_put_byte(out, ':');
        put(L, out, depth);
    }
    buf_put_byte(out, '}');
}

static void put_table(lua_State *L, struct buf *out, int depth) {
    if (depth > vm_of(L)->json.encode_depth || !lua_checkstack(L, 6)) luaL_error(L, "Cannot serialise, excessive nesting (%d)", depth);
    int length = array_length(L);
    if (length) put_array(L, out, depth, length);
    else put_object(L, out, depth);
}

/* Appends the value on top of the stack, and pops it. `depth`: how many tables it is in. */
static void put(lua_State *L, struct buf *out, int depth) {
    int type = lua_type(L, -1);
    size_t len;
    vm_wrote(L);
    if (type == LUA_TSTRING) {
        const char *text = lua_tolstring(L, -1, &len);
        put_string(L, out, bytes_of(text, len));
    } else if (type == LUA_TNUMBER) {
        put_number(L, out, -1);
    } else if (type == LUA_TBOOLEAN) {
        buf_put_str(out, lua_toboolean(L, -1) ? "true" : "false");
    } else if (type == LUA_TTABLE) {
        put_table(L, out, depth + 1);
    } else if (type == LUA_TNIL || (type == LUA_TLIGHTUSERDATA && !lua_touserdata(L, -1))) {
        buf_put_str(out, "null");
    } else {
        refuse(L, -1, "type not supported");
    }
    lua_pop(L, 1);
}

static int json_encode(lua_State *L) {
    struct buf *out = &vm_of(L)->text;
    luaL_argcheck(L, lua_gettop(L) == 1, 1, "expected 1 argument");
    out->len = 0;
    put(L, out, 0);
    lua_pushlstring(L, (const char *)out->data, out->len);
    return 1;
}

/* --------------------------------------------------------------------- tokens */

#define TOKENS(X) \
    X(OBJ_BEGIN) X(OBJ_END) X(ARR_BEGIN) X(ARR_END) X(STRING) X(NUMBER) X(BOOLEAN) X(NULL) X(COLON) X(COMMA) X(END) X(ERROR)
enum token {
#define X(name) T_##name,
    TOKENS(X)
#undef X
};
static const char *const token_names[] = {
#define X(name) "T_" #name,
    TOKENS(X)
#undef X
};

struct parser {
    lua_State *L;
    const char *text, *at; /* ends with a zero byte, since it is a Lua string */
    int depth;
    /* the current token */
    enum token token;
    size_t from;       /* where it begins */
    const char *wrong; /* ERROR */
    double number;
    bool boolean;
    struct buf *string; /* STRING: the VM's buffer */
};

static void fail(struct parser *p, const char *why) {
    p->token = T_ERROR;
    p->from = (size_t)(p->at - p->text);
    p->wrong = why;
}

static void expected(const struct parser *p, const char *what) {
    const char *found = p->token == T_ERROR ? p->wrong : token_names[p->token];
    luaL_error(p->L, "Expected %s but found %s at character %d", what, found, (int)p->from + 1);
}

/* Returns -1 if there are no four hex digits. */
static int32_t hex4(const char *at) {
    int32_t value = 0;
    for (int i = 0; i < 4; i++) {
        char c = at[i], low = (char)(c | 0x20);
        if (c >= '0' && c <= '9') value = value << 4 | (c - '0');
        else if (low >= 'a' && low <= 'f') value = value << 4 | (low - 'a' + 10);
        else return -1;
    }
    return value;
}

static void put_utf8(struct buf *out, int32_t c) {
    if (c < 0x80) {
        buf_put_byte(out, (uint8_t)c);
        return;
    }
    int more = c < 0x800 ? 1 : c < 0x10000 ? 2 : 3;
    static const uint8_t first[] = {0, 0xc0, 0xe0, 0xf0};
    buf_put_byte(out, (uint8_t)(first[more] | c >> (6 * more)));
    while (more--) buf_put_byte(out, (uint8_t)(0x80 | (c >> (6 * more) & 0x3f)));
}

/* Reads \u0041, or a pair such as \ud83d\ude00. False: it is none. */
static bool read_unicode(struct parser *p) {
    int32_t c = hex4(p->at + 2);
    if (c < 0) return false;
    p->at += 6;
    if ((c & 0xf800) == 0xd800) {
        int32_t low = !(c & 0x400) && p->at[0] == '\\' && p->at[1] == 'u' ? hex4(p->at + 2) : -1;
        if (low < 0 || (low & 0xfc00) != 0xdc00) {
            p->at -= 6;
            return false;
        }
        p->at += 6;
        c = ((c & 0x3ff) << 10 | (low & 0x3ff)) + 0x10000;
    }
    put_utf8(p->string, c);
    return true;
}

static void read_string(struct parser *p) {
    static const char escapes[] = "\"\\/btnfr", meanings[] = "\"\\/\b\t\n\f\r";
    p->token = T_STRING;
    p->string->len = 0;
    for (p->at++; *p->at != '"'; ) {
        const char *plain = p->at;
        while (*p->at && *p->at != '"' && *p->at != '\\') p->at++;
        buf_put(p->string, plain, (size_t)(p->at - plain));
        if (!*p->at) {
            fail(p, "unexpected end of string");
            return;
        }
        if (*p->at == '"') break;
        const char *escape = p->at[1] ? strchr(escapes, p->at[1]) : NULL;
        if (escape) {
            buf_put_byte(p->string, (uint8_t)meanings[escape - escapes]);
            p->at += 2;
        } else if (p->at[1] != 'u' || !read_unicode(p)) {
            fail(p, p->at[1] == 'u' ? "invalid unicode escape code" : "invalid escape code");
            return;
        }
    }
    p->at++;
}

/* True for what strtod reads, but JSON does not have: +1, 0x10, 01, inf, nan. */
static bool is_foreign_number(const char *at) {
    if (*at == '+') return true;
    if (*at == '-') at++;
    if (*at == '0') return (at[1] | 0x20) == 'x' || (at[1] >= '0' && at[1] <= '9');
    return strncasecmp(at, "inf", 3) == 0 || strncasecmp(at, "nan", 3) == 0;
}

static void read_number(struct parser *p) {
    char *end;
    p->token = T_NUMBER;
    p->number = strtod(p->at, &end);
    if (end == p->at) fail(p, "invalid number");
    else p->at = end;
}

static bool read_word(struct parser *p, const char *word, enum token token) {
    if (strncmp(p->at, word, strlen(word)) != 0) return false;
    p->at += strlen(word);
    p->token = token;
    p->boolean = *word == 't';
    return true;
}

static void next_token(struct parser *p) {
    static const char signs[] = "{}[]:,";
    static const enum token tokens[] = {T_OBJ_BEGIN, T_OBJ_END, T_ARR_BEGIN, T_ARR_END, T_COLON, T_COMMA};
    while (*p->at && strchr(" \t\n\r", *p->at)) p->at++;
    p->from = (size_t)(p->at - p->text);
    char c = *p->at;
    const char *sign = c ? strchr(signs, c) : NULL;
    bool allows = vm_of(p->L)->json.decode_invalid;
    if (!c) {
        p->token = T_END;
    } else if (sign) {
        p->token = tokens[sign - signs];
        p->at++;
    } else if (c == '"') {
        read_string(p);
    } else if (c == '-' || (c >= '0' && c <= '9')) {
        if (!allows && is_foreign_number(p->at)) fail(p, "invalid number");
        else read_number(p);
    } else if (read_word(p, "true", T_BOOLEAN) || read_word(p, "false", T_BOOLEAN) || read_word(p, "null", T_NULL)) {
    } else if (allows && is_foreign_number(p->at)) {
        read_number(p);
    } else {
        fail(p, "invalid token");
    }
}

/* --------------------------------------------------------------------- decode */

static void push_value(struct parser *p);

static void descend(struct parser *p) {
    if (++p->depth <= vm_of(p->L)->json.decode_depth && lua_checkstack(p->L, 6)) return;
    luaL_error(p->L, "Found too many nested data structures (%d) at character %d", p->depth, (int)(p->at - p->text));
}

static void push_string(const struct parser *p) { lua_pushlstring(p->L, (const char *)p->string->data, p->string->len); }

static void push_object(struct parser *p) {
    descend(p);
    lua_newtable(p->L);
    next_token(p);
    while (p->token != T_OBJ_END) {
        if (p->token != T_STRING) expected(p, "object key string");
        push_string(p);
        next_token(p);
        if (p->token != T_COLON) expected(p, "colon");
        next_token(p);
        push_value(p);
        lua_rawset(p->L, -3);
        next_token(p);
        if (p->token == T_OBJ_END) break;
        if (p->token != T_COMMA) expected(p, "comma or object end");
        next_token(p);
        if (p->token == T_OBJ_END) expected(p, "object key string");
    }
    p->depth--;
}

static void push_array(struct parser *p) {
    descend(p);
    lua_newtable(p->L);
    next_token(p);
    for (int i = 1; p->token != T_ARR_END; i++) {
        push_value(p);
        lua_rawseti(p->L, -2, i);
        next_token(p);
        if (p->token == T_ARR_END) break;
        if (p->token != T_COMMA) expected(p, "comma or array end");
        next_token(p);
        if (p->token == T_ARR_END) expected(p, "value");
    }
    p->depth--;
}

/* Pushes the value that begins with the current token. */
static void push_value(struct parser *p) {
    vm_step(p->L);
    switch (p->token) {
    case T_STRING: push_string(p); break;
    case T_NUMBER: lua_pushnumber(p->L, p->number); break;
    case T_BOOLEAN: lua_pushboolean(p->L, p->boolean); break;
    case T_NULL: lua_pushlightuserdata(p->L, NULL); break;
    case T_OBJ_BEGIN: push_object(p); break;
    case T_ARR_BEGIN: push_array(p); break;
    default: expected(p, "value");
    }
}

static int json_decode(lua_State *L) {
    size_t len;
    luaL_argcheck(L, lua_gettop(L) == 1, 1, "expected 1 argument");
    const char *text = luaL_checklstring(L, 1, &len);
    if (len >= 2 && (!text[0] || !text[1])) return luaL_error(L, "JSON parser does not support UTF-16 or UTF-32");
    struct parser p = {.L = L, .text = text, .at = text, .string = &vm_of(L)->text};
    next_token(&p);
    push_value(&p);
    next_token(&p);
    if (p.token != T_END) expected(&p, "the end");
    return 1;
}

/* -------------------------------------------------------------------- options */

/* Without an argument, an option is only returned. */
static int integer_option(lua_State *L, int arg, int *option, int least, int most) {
    if (!lua_isnoneornil(L, arg)) {
        int value = luaL_checkint(L, arg);
        if (value < least || value > most) luaL_argerror(L, arg, lua_pushfstring(L, "expected integer between %d and %d", least, most));
        *option = value;
    }
    lua_pushinteger(L, *option);
    return 1;
}

/* `word`: what the value 2 is called; NULL: there is none */
static int switch_option(lua_State *L, int arg, int *option, const char *word) {
    const char *const words[] = {"off", "on", word, NULL};
    if (lua_isboolean(L, arg)) *option = lua_toboolean(L, arg);
    else if (!lua_isnoneornil(L, arg)) *option = luaL_checkoption(L, arg, NULL, words);
    if (*option == 2) lua_pushstring(L, word);
    else lua_pushboolean(L, *option);
    return 1;
}

static struct json_options *options_of(lua_State *L, int args) {
    luaL_argcheck(L, lua_gettop(L) <= args, args + 1, "found too many arguments");
    return &vm_of(L)->json;
}

static int json_encode_sparse_array(lua_State *L) {
    struct json_options *o = options_of(L, 3);
    lua_settop(L, 3);
    switch_option(L, 1, &o->sparse_convert, NULL);
    integer_option(L, 2, &o->sparse_ratio, 0, INT32_MAX);
    integer_option(L, 3, &o->sparse_safe, 0, INT32_MAX);
    return 3;
}
static int json_encode_max_depth(lua_State *L) { return integer_option(L, 1, &options_of(L, 1)->encode_depth, 1, INT32_MAX); }
static int json_decode_max_depth(lua_State *L) { return integer_option(L, 1, &options_of(L, 1)->decode_depth, 1, INT32_MAX); }
static int json_encode_number_precision(lua_State *L) { return integer_option(L, 1, &options_of(L, 1)->precision, 1, 14); }
static int json_encode_keep_buffer(lua_State *L) { return switch_option(L, 1, &options_of(L, 1)->keep_buffer, NULL); }
static int json_encode_invalid_numbers(lua_State *L) { return switch_option(L, 1, &options_of(L, 1)->encode_invalid, "null"); }
static int json_decode_invalid_numbers(lua_State *L) { return switch_option(L, 1, &options_of(L, 1)->decode_invalid, NULL); }

/* cjson.new() returns the same library, whose options are those of the script. */
static int json_new(lua_State *L) {
    json_open(L);
    return 1;
}

void json_open(lua_State *L) {
    static const luaL_Reg functions[] = {{"encode", json_encode}, {"decode", json_decode}, {"encode_sparse_array", json_encode_sparse_array},
                                         {"encode_max_depth", json_encode_max_depth}, {"decode_max_depth", json_decode_max_depth},
                                         {"encode_number_precision", json_encode_number_precision},
                                         {"encode_keep_buffer", json_encode_keep_buffer},
                                         {"encode_invalid_numbers", json_encode_invalid_numbers},
                                         {"decode_invalid_numbers", json_decode_invalid_numbers}, {"new", json_new}, {NULL, NULL}};
    lua_newtable(L);
    luaL_register(L, NULL, functions);
    lua_pushlightuserdata(L, NULL);
    lua_setfield(L, -2, "null");
    lua_pushliteral(L, "cjson");
    lua_setfield(L, -2, "_NAME");
    lua_pushliteral(L, "2.1.0");
    lua_setfield(L, -2, "_VERSION");
}
