#include "net/frontend/rest/commands.h"

#include <sodium.h>
#include <yyjson.h>

#include "core/text.h"
#include "net/clients/session.h"
#include "net/engine/reply_limit.h"
#include "net/engine/renames.h"
#include "net/engine/traits.h"
#include "net/leaf/blocking.h"

#define FAIL(status, ...) (buf_printf(error, __VA_ARGS__), status##U)

static size_t arg_count(const struct rest_commands *c) { return c->args.len / sizeof(struct bytes); }
static void add_arg(struct rest_commands *c, struct bytes arg) { buf_put(&c->args, &arg, sizeof arg); }

void rest_commands_add(struct rest_commands *c, const char *name, const struct bytes *argv, size_t argc) {
    struct rest_command one = {.row = command_named(bytes_str(name)), .at = arg_count(c), .argc = argc};
    buf_put(&c->args, argv, argc * sizeof *argv);
    buf_put(&c->list, &one, sizeof one);
}

void rest_commands_clear(struct rest_commands *c, size_t kept_bytes) {
    buf_empty(&c->list, kept_bytes);
    buf_empty(&c->args, kept_bytes);
    *c = (struct rest_commands){.list = c->list, .args = c->args};
}

/* ------------------------------------------------------- offered commands */

/* A proxy passes the requests of many clients over one connection, so none may leave a state there. */
static bool changes_connection(const struct command *row) {
    if (row->on_http) return row->on_http == ON_HTTP_REFUSED;
    return row->flags & (COMMAND_NO_AUTH | COMMAND_AT_ONCE | COMMAND_SELECTS | COMMAND_KEEPS_CACHING) ||
           (row->flags & COMMAND_SUBSCRIBED && row->flags & COMMAND_PUBSUB);
}

static const char *why_not_offered(const struct command *row, const struct bytes *argv, size_t argc) {
    if (changes_connection(row))
        return "ERR commands about the connection are not offered over HTTP; for transactions and subscriptions, use /multi-exec and "
               "/subscribe";
    bool blocks = row->flags & COMMAND_WAITS && command_arity_fits(row, argc) && blocking_timeout_us(row, argv, argc);
    return blocks ? "ERR blocking commands are not offered over HTTP" : NULL;
}

/* Some commands of operators have COMMAND_READ because they change no key. */
static bool only_reads(const struct command *row) {
    return row->flags & COMMAND_READ && (command_specs(row)->any || !traits_has_category(row, bytes_str("admin")));
}

/* Makes a command of the arguments from `at` on. */
static void end_command(struct rest_commands *c, const struct session *s, size_t at, const char *refusal) {
    struct rest_command one = {.refusal = refusal, .at = at, .argc = arg_count(c) - at};
    if (!refusal && !one.argc) one.refusal = "ERR empty command";
    if (!one.refusal) one.row = renames_resolve(s, rest_command_argv(c, &one), one.argc);
    if (one.row && c->route != REST_SUBSCRIPTION) {
        one.refusal = why_not_offered(one.row, rest_command_argv(c, &one), one.argc);
        c->may_write |= !one.refusal && !only_reads(one.row);
    }
    buf_put(&c->list, &one, sizeof one);
}

/* --------------------------------------------------------------------- JSON */

#define SHORT_BODY_BYTES 4096U
#define DEPTH_MAX 1000U /* requests need 2, but an object as an argument must fail only its own command */
#define VALUE_BYTES 80U /* yyjson's array while it grows, and the entries of rest_commands */

/* Returns the offset of the quote that ends the string which begins at `start`, or the length of the text. */
static size_t string_end(struct bytes text, size_t start) {
    const uint8_t *quote = text.data + start;
    while ((quote = memchr(quote + 1, '"', (size_t)(text.data + text.len - quote - 1)))) {
        const uint8_t *escapes = quote;
        while (escapes[-1] == '\\') escapes--;
        if ((quote - escapes) % 2 == 0) return (size_t)(quote - text.data);
    }
    return text.len;
}

/* Counts at least as many values as the text has, so that their memory is known in advance. SIZE_MAX: they are nested too deeply. */
static size_t count_values(struct bytes text) {
    size_t values = 1, depth = 0;
    for (size_t at = 0; at < text.len; at++) {
        uint8_t c = text.data[at];
        if (c == '"') at = string_end(text, at);
        if ((c == '[' || c == '{') && ++depth > DEPTH_MAX) return SIZE_MAX;
        depth -= depth && (c == ']' || c == '}');
        values += c == '[' || c == '{' || c == ',' || c == ':';
    }
    return values;
}

static void read_array(struct rest_commands *c, const struct session *s, yyjson_val *array) {
    size_t at = arg_count(c), index, count;
    const char *refusal = yyjson_is_arr(array) ? NULL : "ERR each command must be a JSON array, such as [\"GET\",\"key\"]";
    yyjson_val *value;
    yyjson_arr_foreach(array, index, count, value) {
        if (yyjson_is_bool(value))
            add_arg(c, bytes_str(yyjson_is_true(value) ? "true" : "false"));
        else if (!yyjson_is_str(value) && !yyjson_is_raw(value))
            refusal = "ERR arguments must be strings, numbers or booleans, not null, arrays or objects";
        else if (yyjson_get_len(value) > s->host->limits.bulk_bytes_max)
            refusal = "ERR an argument is longer than proto-max-bulk-len";
        else
            add_arg(c, bytes_of(yyjson_is_str(value) ? yyjson_get_str(value) : yyjson_get_raw(value), yyjson_get_len(value)));
    }
    end_command(c, s, at, refusal);
}

/* Returns the UTF-16 code unit of the escape at text[at], such as \ud83d, or 0. */
static unsigned escaped_unit(struct bytes text, size_t at) {
    uint8_t unit[2];
    if (text.len - at < 6 || text.data[at] != '\\' || text.data[at + 1] != 'u') return 0;
    return sodium_hex2bin(unit, 2, (const char *)text.data + at + 2, 4, NULL, NULL, NULL) ? 0 : (unsigned)unit[0] << 8 | unit[1];
}

static bool is_surrogate(unsigned unit) { return unit >= 0xd800 && unit <= 0xdfff; }
static bool is_low_surrogate(unsigned unit) { return unit >= 0xdc00 && unit <= 0xdfff; }

/* JavaScript may cut a text within an emoji, and RFC 8259 allows the half. yyjson would refuse the whole pipeline for it. So the half
 * becomes U+FFFD, as with Node.js's clients of Redis. */
static void replace_lone_surrogates(struct bytes text) {
    for (size_t at = 0; at < text.len;) {
        uint8_t *escape = memchr((uint8_t *)text.data + at, '\\', text.len - at);
        if (!escape) return;
        at = (size_t)(escape - text.data);
        unsigned unit = escaped_unit(text, at);
        bool is_pair = is_surrogate(unit) && !is_low_surrogate(unit) && is_low_surrogate(escaped_unit(text, at + 6));
        if (is_surrogate(unit) && !is_pair) memset(escape + 2, 'f', 3), escape[5] = 'd';
        at += is_pair ? 12 : 2;
    }
}

/* Numbers stay text, so that 64-bit integers keep all their digits. Python writes an infinite score as Infinity. */
static unsigned parse_json(struct rest_commands *c, struct buf *body, const struct session *s, struct buf *error) {
    yyjson_read_err why;
    yyjson_val *value;
    size_t index, count;
    buf_put(body, (char[YYJSON_PADDING_SIZE]){0}, YYJSON_PADDING_SIZE);
    struct bytes text = bytes_of(body->data, body->len - YYJSON_PADDING_SIZE);
    text_skip_bom(&text);
    replace_lone_surrogates(text);
    yyjson_read_flag flags = YYJSON_READ_INSITU | YYJSON_READ_NUMBER_AS_RAW | YYJSON_READ_ALLOW_INF_AND_NAN;
    yyjson_doc *doc = yyjson_read_opts((char *)text.data, text.len, flags, NULL, &why);
    if (!doc) return FAIL(400, "ERR the body is not JSON: %s, at byte %zu", why.msg, why.pos);
    yyjson_val *root = yyjson_doc_get_root(doc);
    if (c->route == REST_COMMAND || !yyjson_is_arr(root))
        read_array(c, s, root);
    else
        yyjson_arr_foreach(root, index, count, value) read_array(c, s, value);
    bool is_list = yyjson_arr_size(root);
    yyjson_doc_free(doc);
    return is_list || c->route == REST_COMMAND ? 0 : FAIL(400, "ERR the body must be a JSON array of at least one command");
}

static unsigned read_json(struct rest_commands *c, struct buf *body, struct session *s, struct buf *error) {
    if (!body->len) return FAIL(400, "ERR the request has no body; POST a JSON array, such as [\"GET\",\"key\"]");
    if (body->len <= SHORT_BODY_BYTES) return parse_json(c, body, s, error);
    size_t values = count_values(buf_bytes(body)), work = 0;
    if (values == SIZE_MAX) return FAIL(400, "ERR the JSON is nested too deeply");
    if (values > s->host->limits.args_max) return FAIL(413, "ERR the request has more than %zu arguments", s->host->limits.args_max);
    struct buf unread = {0};
    struct call call = {.session = s, .out = &unread};
    bool fits = reply_limit_reserve(&call, &work, values * VALUE_BYTES);
    buf_fini(&unread);
    if (!fits) return FAIL(413, "ERR the commands of the request would exceed maxmemory-clients; send fewer at once");
    unsigned status = parse_json(c, body, s, error);
    reply_limit_release(&call, work);
    return status;
}

/* --------------------------------------------------------------------- path */

/* Undoes percent-encoding in place. False: an escape is broken. */
static bool add_decoded(struct rest_commands *c, struct bytes text, bool is_query) {
    uint8_t *to = (uint8_t *)text.data;
    size_t len = 0;
    for (size_t at = 0; at < text.len; at++) {
        uint8_t byte = is_query && text.data[at] == '+' ? ' ' : text.data[at];
        if (byte == '%') {
            if (text.len - at < 3 || sodium_hex2bin(&byte, 1, (const char *)text.data + at + 1, 2, NULL, NULL, NULL)) return false;
            at += 2;
        }
        to[len++] = byte;
    }
    add_arg(c, bytes_of(to, len));
    return true;
}

/* POST /set/k?EX=100 is SET k BODY EX 100. */
static unsigned read_path(struct rest_commands *c, struct bytes path, struct bytes query, struct bytes body, const struct session *s,
                          struct buf *error) {
    bool is_good = true;
    while (path.len && is_good) is_good = add_decoded(c, text_take_until(&path, '/'), false);
    if (body.len && c->route == REST_COMMAND) add_arg(c, body);
    while (query.len && is_good && c->route == REST_COMMAND) {
        struct bytes value = text_take_until(&query, '&'), name = text_take_until(&value, '=');
        if (bytes_is(name, "_token")) return FAIL(400, "ERR remove _token from the URL, where proxies log it");
        is_good = (!name.len || add_decoded(c, name, true)) && (!value.len || add_decoded(c, value, true));
    }
    if (!is_good) return FAIL(400, "ERR the URL has a %% that two hex digits do not follow");
    end_command(c, s, 0, body.len > s->host->limits.bulk_bytes_max ? "ERR the body is longer than proto-max-bulk-len" : NULL);
    return 0;
}

static enum rest_route route_of(struct bytes path) {
    struct bytes first = text_take_until(&path, '/');
    if (bytes_is(first, "subscribe") || bytes_is(first, "psubscribe")) return REST_SUBSCRIPTION;
    return path.len                        ? REST_COMMAND
           : bytes_is(first, "pipeline")   ? REST_PIPELINE
           : bytes_is(first, "multi-exec") ? REST_TRANSACTION
                                           : REST_COMMAND;
}

/* A proxy may send a whole URL (RFC 9112, 3.2.2). */
static struct bytes without_origin(struct bytes target) {
    struct bytes rest = target, scheme = text_take_until(&rest, ':');
    if (!(bytes_is(scheme, "http") || bytes_is(scheme, "https")) || !text_take_prefix(&rest, bytes_str("//"))) return target;
    text_take_until(&rest, '/');
    return text_from(target, target.len - rest.len - (rest.len > 0));
}

static bool is_compressed(const struct rest_request *r) {
    struct bytes coding = rest_field(r, FIELD_CONTENT_CODING);
    return coding.len && !bytes_is(coding, "identity");
}

unsigned rest_commands_read(struct rest_commands *c, struct rest_request *r, struct session *s, struct buf *error) {
    struct bytes query = rest_field(r, FIELD_TARGET), path = without_origin(text_take_until(&query, '?'));
    if (text_take_until(&path, '/').len) return FAIL(400, "ERR the request's target must be a path");
    c->route = route_of(path);
    if (c->route == REST_TRANSACTION) rest_commands_add(c, "multi", (struct bytes[]){bytes_str("multi")}, 1);
    bool is_json = !path.len || c->route == REST_PIPELINE || c->route == REST_TRANSACTION;
    if (is_json && is_compressed(r)) return FAIL(415, "ERR send the JSON uncompressed, without Content-Encoding");
    unsigned status = is_json ? read_json(c, &r->body, s, error) : read_path(c, path, query, buf_bytes(&r->body), s, error);
    if (status) return status;
    if (c->may_write && rest_is_safe(r)) return FAIL(405, "ERR a GET request may only read; send this one with POST");
    if (c->route != REST_TRANSACTION) return 0;
    for (size_t i = 0; i < rest_commands_count(c); i++)
        if (rest_command_at(c, i)->refusal) return FAIL(400, "%s", rest_command_at(c, i)->refusal);
    rest_commands_add(c, "exec", (struct bytes[]){bytes_str("exec")}, 1);
    return 0;
}
