/* There are two forms of request:
 *
 *     *2\r\n $3\r\nGET\r\n $1\r\nk\r\n     an array: the number of arguments, then each with its length
 *     GET k\r\n                            an inline command: a line of words
 *
 * For an array, the parser counts the arguments that are left (args_left), and skips their bytes without reading them. An inline command
 * is split only when the whole line has arrived. `scan` remembers how far the search for a line end has come, so that many small
 * fragments of a long line do not make the parser read it from the start each time. */
#include "net/frontend/resp/parser.h"

#include <assert.h>
#include <ctype.h>
#include <stdio.h>

#include "core/hot.h"
#include "core/mem.h"
#include "core/text.h"

#define KEEP_ARGS 64         /* spans kept between commands */
#define KEEP_TEXT (4u << 10) /* inline text kept between commands */

void resp_init(struct resp_parser *p, const struct request_limits *limits) {
    *p = (struct resp_parser){.limits = limits};
}

void resp_fini(struct resp_parser *p) {
    mem_free(p->spans);
    mem_free(p->argv);
    buf_fini(&p->text);
    *p = (struct resp_parser){0};
}

size_t resp_take(struct resp_parser *p) {
    size_t taken = p->start;
    p->pos -= taken;
    p->scan = p->scan > taken ? p->scan - taken : 0;
    p->start = 0;
    return taken;
}

static enum resp_result fail(struct resp_parser *p, const char *text) {
    snprintf(p->error, sizeof p->error, "Protocol error: %s", text);
    return RESP_ERROR;
}

/* The arrays grow with the arguments that arrived. So a client that announces a million arguments reserves no memory. */
static void grow(struct resp_parser *p) {
    p->cap = p->cap ? p->cap * 2 : 8;
    p->spans = mem_realloc(p->spans, p->cap * sizeof *p->spans);
    p->argv = mem_realloc(p->argv, p->cap * sizeof *p->argv);
}

static inline void add(struct resp_parser *p, size_t at, size_t len) {
    if (p->argc == p->cap) grow(p);
    p->spans[p->argc++] = (struct resp_span){at, len};
}

static void free_args(struct resp_parser *p) {
    mem_free(p->spans);
    mem_free(p->argv);
    p->spans = NULL;
    p->argv = NULL;
    p->cap = 0;
}

void resp_shrink(struct resp_parser *p) {
    if (p->args_left) return;
    free_args(p);
    buf_fini(&p->text);
}

static void begin(struct resp_parser *p) {
    p->argc = 0;
    if (p->cap > KEEP_ARGS) free_args(p);
    buf_empty(&p->text, KEEP_TEXT);
}

static enum resp_result finish(struct resp_parser *p, const uint8_t *base, const struct bytes **argv, size_t *argc) {
    for (size_t i = 0; i < p->argc; i++) p->argv[i] = bytes_of(base + p->spans[i].at, p->spans[i].len);
    p->start = p->scan = p->pos;
    *argv = p->argv;
    *argc = p->argc;
    return RESP_COMMAND;
}

/* Reads a number of one to six digits, and the end of its line. Returns what follows, or NULL if this is another line, or not all is here.
 * Nearly all lines are such ones. The byte after CR is not checked, as in Redis. */
static inline const uint8_t *short_number(const uint8_t *from, const uint8_t *end, size_t *out) {
    if (end - from < 3) return NULL;
    const uint8_t *at = from, *last = end - 2; /* where CR may be */
    uint32_t value = 0;
    for (uint32_t digit; (digit = (uint32_t)*at - '0') <= 9; at++) {
        if (at == last || at == from + 6) return NULL;
        value = value * 10 + digit;
    }
    if (*at != '\r' || at == from || (*from == '0' && at > from + 1)) return NULL;
    *out = value;
    return at + 2;
}

/* Reads a line such as "*2" or "$3", however long it is. RESP_COMMAND: the number is in *value, and pos is behind the line. */
static enum resp_result any_length_line(struct resp_parser *p, struct bytes in, int64_t *value, const char *long_text, const char *bad_text) {
    size_t from = p->scan > p->pos ? p->scan : p->pos;
    const uint8_t *cr = memchr(in.data + from, '\r', in.len - from);
    size_t end = cr ? (size_t)(cr - in.data) : in.len;
    p->scan = end;
    if (end - p->pos > p->limits->inline_bytes_max) return fail(p, long_text);
    if (end + 2 > in.len) return RESP_MORE;
    if (!bytes_to_i64(bytes_of(in.data + p->pos + 1, end - p->pos - 1), value)) return fail(p, bad_text);
    p->pos = p->scan = end + 2;
    return RESP_COMMAND;
}

static inline enum resp_result length_line(struct resp_parser *p, struct bytes in, int64_t *value, const char *long_text, const char *bad_text) {
    size_t number;
    const uint8_t *end = short_number(in.data + p->pos + 1, in.data + in.len, &number);
    if (!end) return any_length_line(p, in, value, long_text, bad_text);
    *value = (int64_t)number;
    p->pos = p->scan = (size_t)(end - in.data);
    return RESP_COMMAND;
}

static enum resp_result array_header(struct resp_parser *p, struct bytes in) {
    int64_t count = 0;
    enum resp_result r = length_line(p, in, &count, "too big mbulk count string", "invalid multibulk length");
    if (r != RESP_COMMAND) return r;
    if (count > 0 && (uint64_t)count > p->limits->args_max) return fail(p, "invalid multibulk length");
    if (p->stranger && count > 0 && (uint64_t)count > p->limits->stranger_args_max)
        return fail(p, "unauthenticated multibulk length");
    /* An array without arguments is ignored, as in Redis. */
    if (count <= 0) p->start = p->pos;
    p->args_left = count > 0 ? (size_t)count : 0;
    return RESP_COMMAND;
}

static enum resp_result bulk_header(struct resp_parser *p, struct bytes in) {
    if (p->pos == in.len) return RESP_MORE;
    uint8_t type = in.data[p->pos];
    if (type != '$') {
        char text[32];
        snprintf(text, sizeof text, "expected '$', got '%c'", isprint(type) ? type : '?');
        return fail(p, text);
    }
    int64_t len = 0;
    enum resp_result r = length_line(p, in, &len, "too big bulk count string", "invalid bulk length");
    if (r != RESP_COMMAND) return r;
    if (len < 0 || (uint64_t)len > p->limits->bulk_bytes_max) return fail(p, "invalid bulk length");
    if (p->stranger && (uint64_t)len > p->limits->stranger_bulk_bytes_max)
        return fail(p, "unauthenticated bulk length");
    if (p->pos - p->start + (size_t)len > p->limits->query_bytes_max) return fail(p, "too big request");
    p->in_bulk = true;
    p->bulk_len = (size_t)len;
    return RESP_COMMAND;
}

static enum resp_result array_args(struct resp_parser *p, struct bytes in) {
    while (p->args_left) {
        if (!p->in_bulk) {
            enum resp_result r = bulk_header(p, in);
            if (r != RESP_COMMAND) return r;
        }
        if (in.len - p->pos < p->bulk_len + 2) return RESP_MORE;
        add(p, p->pos - p->start, p->bulk_len);
        p->pos += p->bulk_len + 2;
        p->scan = p->pos;
        p->in_bulk = false;
        p->args_left--;
    }
    return RESP_COMMAND;
}

/* Reads a quoted argument; s is behind its opening quote. Returns the place behind the closing quote, or NULL if there is none, or if no
 * space follows. */
static const uint8_t *quoted(struct buf *text, const uint8_t *s, const uint8_t *end, uint8_t quote) {
    for (; s < end; s++) {
        if (*s == quote) return s + 1 == end || isspace(s[1]) ? s + 1 : NULL;
        uint8_t c = *s;
        if (quote == '"' && c == '\\' && end - s > 3 && s[1] == 'x' && text_hex_digit(s[2]) >= 0 && text_hex_digit(s[3]) >= 0) {
            c = (uint8_t)(text_hex_digit(s[2]) * 16 + text_hex_digit(s[3]));
            s += 3;
        } else if (quote == '"' && c == '\\' && end - s > 1) {
            c = text_unescape(*++s);
        } else if (quote == '\'' && c == '\\' && end - s > 1 && s[1] == '\'') {
            c = *++s;
        }
        buf_put_byte(text, c);
    }
    return NULL;
}

static bool split(struct resp_parser *p, const uint8_t *s, const uint8_t *end) {
    for (;;) {
        while (s < end && isspace(*s)) s++;
        if (s == end) return true;
        size_t at = p->text.len;
        while (s < end && !isspace(*s)) {
            if (*s == '"' || *s == '\'') {
                s = quoted(&p->text, s + 1, end, *s);
                if (!s) return false;
                break; /* a closing quote ends the argument */
            }
            buf_put_byte(&p->text, *s++);
        }
        add(p, at, p->text.len - at);
    }
}

static enum resp_result inline_line(struct resp_parser *p, struct bytes in) {
    size_t from = p->scan > p->pos ? p->scan : p->pos;
    const uint8_t *lf = memchr(in.data + from, '\n', in.len - from);
    size_t end = lf ? (size_t)(lf - in.data) : in.len;
    p->scan = end;
    if (end - p->pos > p->limits->inline_bytes_max) return fail(p, "too big inline request");
    if (!lf) return RESP_MORE;
    size_t stop = end > p->pos && in.data[end - 1] == '\r' ? end - 1 : end;
    buf_reserve(&p->text, stop - p->pos + 1); /* so that even empty arguments have an address */
    if (!split(p, in.data + p->pos, in.data + stop)) return fail(p, "unbalanced quotes in request");
    p->pos = p->scan = end + 1;
    if (!p->argc) p->start = p->pos;
    return RESP_COMMAND;
}

/* Reads a short line such as "$3", and returns what follows; else NULL. Most have one digit or two. */
static INLINED const uint8_t *short_line(const uint8_t *at, const uint8_t *end, uint8_t type, size_t *out) {
    if (unlikely(end - at < 6 || *at != type)) return NULL;
    size_t first = (size_t)at[1] - '0', second = (size_t)at[2] - '0';
    if (first <= 9 && at[2] == '\r') return *out = first, at + 4;
    if (first - 1 <= 8 && second <= 9 && at[3] == '\r') return *out = first * 10 + second, at + 5;
    return short_number(at + 1, end, out);
}

INLINED size_t resp_peek(struct bytes in, size_t *pos, struct bytes *argv, size_t most) {
    size_t argc, len;
    if (*pos >= in.len) return 0;
    const uint8_t *end = in.data + in.len, *at = short_line(in.data + *pos, end, '*', &argc);
    if (unlikely(!at || !argc || argc > most)) return 0;
    for (size_t i = 0; i < argc; i++, at += len + 2) {
        if (unlikely(!(at = short_line(at, end, '$', &len)) || (size_t)(end - at) < len + 2)) return 0;
        argv[i] = bytes_of(at, len);
    }
    *pos = (size_t)(at - in.data);
    return argc;
}

INLINED bool resp_accept(struct resp_parser *p, size_t end, size_t argc) {
    if (unlikely(p->stranger || argc > p->limits->args_max || end - p->pos > p->limits->bulk_bytes_max || end - p->start > p->limits->query_bytes_max)) return false;
    p->start = p->scan = p->pos = end;
    return true;
}

/* Nearly all requests are plain arrays far below the limits. These need none of the state that lets the parser go on in the middle of a request. */
static bool take_plain(struct resp_parser *p, struct bytes in) {
    size_t end = p->pos, argc = p->stranger ? 0 : resp_peek(in, &end, p->argv, p->cap);
    if (!argc || !resp_accept(p, end, argc)) return false;
    p->argc = argc;
    return true;
}

enum resp_result resp_next(struct resp_parser *p, struct bytes in, const struct bytes **argv, size_t *argc) {
    assert(p->start <= p->pos);
    assert(p->pos <= in.len);
    enum resp_result r = RESP_COMMAND;
    while (r == RESP_COMMAND) {
        if (!p->args_left) {
            if (p->pos == in.len) return RESP_MORE;
            begin(p);
            if (take_plain(p, in)) return *argv = p->argv, *argc = p->argc, RESP_COMMAND;
            if (in.data[p->pos] != '*') {
                r = inline_line(p, in);
                if (r == RESP_COMMAND && p->argc) return finish(p, p->text.data, argv, argc);
                continue;
            }
            r = array_header(p, in);
            if (r != RESP_COMMAND || !p->args_left) continue;
        }
        r = array_args(p, in);
        if (r == RESP_COMMAND) return finish(p, in.data + p->start, argv, argc);
    }
    if (r == RESP_MORE && in.len - p->start > p->limits->query_bytes_max) return fail(p, "too big request");
    return r;
}
