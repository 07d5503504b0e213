#include "net/frontend/resp/client.h"

#include "core/hot.h"
#include "net/clients/fieldsets.h"
#include "net/engine/renames.h"
#include "net/frontend/resp/parser.h"
#include "net/frontend/server/pipeline.h"
#include "net/frontend/server/protocol.h"

struct resp_client {
    struct session *session;
    struct resp_parser parser;
    uint64_t taken, seen; /* offsets in the connection's input: of the query, and behind the last request of start_misses */
    void *next; /* the client of session->next_protocol, which gets all calls from then on */
};

struct resp_client *resp_client_new(struct session *s) {
    struct resp_client *c = mem_alloc(sizeof *c);
    c->session = s;
    c->next = NULL;
    c->taken = c->seen = 0;
    resp_init(&c->parser, &s->host->limits);
    return c;
}

void resp_client_free(struct resp_client *c) {
    if (c->next) c->session->next_protocol->close(c->next);
    resp_fini(&c->parser);
    mem_free(c);
}

/* A browser, which any page may make post any lines to us: they are not its user's commands. */
static bool is_http(struct bytes name) {
    return (name.len == 4 && bytes_is(name, "post")) || (name.len == 5 && bytes_is(name, "host:"));
}

#define IDLE_ARGS 1024u /* longer arrays are freed after a turn */
#define AHEAD_ARGS 128u

/* Requests that are parsed, and whose keys are prefetched. They point into the query. */
struct ahead {
    struct pipeline keys;
    size_t count, next;
    struct parsed {
        const struct command *command;
        const struct bytes *argv;
        size_t argc, end;
    } requests[PIPELINE_AHEAD];
    struct bytes args[AHEAD_ARGS];
};

static OUTLINED bool all_need_values(const struct ahead *a) {
    for (const struct parsed *r = a->requests; r < a->requests + a->count; r++)
        if (r->command && command_specs(r->command)->any && command_specs(r->command)->at->flags & (USE_BLIND | USE_EXISTS)) return false;
    return true;
}

/* request_run looks these up again. */
static OUTLINED void forget_renamed(struct ahead *a, const struct renames *renames) {
    for (struct parsed *r = a->requests; r < a->requests + a->count; r++)
        if (r->command && renames_concern(renames, r->command)) r->command = NULL;
}

static OUTLINED void look_ahead(struct ahead *a, struct session *s, struct bytes query, size_t at) {
    unsigned flags = 0;
    pipeline_init(&a->keys);
    a->count = a->next = 0;
    for (size_t used = 0, argc; a->count < PIPELINE_AHEAD && (argc = resp_peek(query, &at, a->args + used, AHEAD_ARGS - used)); used += argc) {
        const struct bytes *argv = a->args + used;
        const struct command *command = command_find(argv, argc);
        a->requests[a->count++] = (struct parsed){command, argv, argc, at};
        if (!command || argc < 2 || !command_specs(command)->any) continue;
        flags |= command->flags;
        pipeline_add(&a->keys, s, argv[1]);
    }
    if (unlikely(s->host->renames)) forget_renamed(a, s->host->renames);
    a->keys.writes = flags & COMMAND_WRITE;
    a->keys.needs_values = s->host->node->tier && !a->keys.writes && !s->transaction && all_need_values(a);
    pipeline_fetch(&a->keys, s->host->node);
}

/* Limits are checked only now, since the requests before this one may have changed them. */
static enum resp_result next_request(struct resp_client *c, struct ahead *a, struct bytes query, struct call *call) {
    struct resp_parser *parser = &c->parser;
    parser->stranger = !c->session->authenticated;
    if (a->next == a->count && parser->pos < query.len && !parser->args_left && !parser->stranger) look_ahead(a, c->session, query, parser->pos);
    const struct parsed *r = a->next < a->count ? &a->requests[a->next++] : NULL;
    if (unlikely(!r || !resp_accept(parser, r->end, r->argc))) return resp_next(parser, query, &call->argv, &call->argc);
    call->command = r->command;
    call->argv = r->argv;
    call->argc = r->argc;
    pipeline_take(&a->keys, call);
    return RESP_COMMAND;
}

/* A request's position is the offset of its end. */
static OUTLINED void start_misses(struct resp_client *c, struct bytes query) {
    struct session *s = c->session;
    struct resp_parser parser;
    const struct bytes *argv;
    size_t argc, at = c->seen > c->taken ? c->seen - c->taken : 0;
    if (at >= query.len) return;
    resp_init(&parser, &s->host->limits);
    while (lookahead_is_wanted(s) && resp_next(&parser, bytes_of(query.data + at, query.len - at), &argv, &argc) == RESP_COMMAND) {
        c->seen = c->taken + at + parser.start;
        gate_look_ahead(s, renames_resolve(s, argv, argc), argv, argc, c->seen);
    }
    resp_fini(&parser);
}

static OUTLINED void bind_fieldset(struct session *s, struct call *call) {
    const struct command *c = call->command ? call->command : renames_find(s, call->argv, call->argc);
    if (c && c->fieldset_at) call->argv = fieldsets_bind(s->fieldsets, call->argv, call->argc, c->fieldset_at);
}

static void *next_client(struct resp_client *c) {
    if (!c->next) c->next = c->session->next_protocol->open(c->session);
    c->session->yields = false;
    return c->next;
}

bool resp_client_data(struct resp_client *c, struct bytes *query, struct buf *out) {
    struct session *s = c->session;
    struct resp_parser *parser = &c->parser;
    struct turn turn;
    struct ahead ahead;
    enum resp_result r = RESP_COMMAND; /* the turn may be over before anything is parsed */
    if (unlikely(s->next_protocol)) return s->next_protocol->data(next_client(c), query, out);
    turn_begin(&turn, s, out);
    ahead.count = ahead.next = 0;
    while (parser->start < query->len && turn_goes_on(&turn)) {
        struct call call = {0};
        if ((r = next_request(c, &ahead, *query, &call)) != RESP_COMMAND) break;
        s->position = c->taken + parser->start;
        if (unlikely(s->fieldsets)) bind_fieldset(s, &call);
        if (unlikely(!call.command) && is_http(call.argv[0])) request_refuse(&turn, "Protocol error: HTTP is not spoken here");
        else request_run(&turn, &call);
    }
    if (unlikely(r == RESP_ERROR)) request_refuse(&turn, parser->error);
    if (unlikely(r == RESP_MORE && !s->authenticated && query->len - parser->start >= REQUEST_STRANGER_BYTES_MAX))
        request_refuse(&turn, "Protocol error: unauthenticated request is too long");
    turn_end(&turn);
    if (unlikely(!s->authenticated || parser->cap > IDLE_ARGS)) resp_shrink(parser);
    size_t taken = resp_take(parser);
    if (taken) *query = bytes_of(query->data + taken, query->len - taken);
    c->taken += taken;
    if (unlikely(s->wait.parked)) start_misses(c, *query);
    return !s->closing;
}

static void *open_client(struct session *s) { return resp_client_new(s); }
static void close_client(void *client) { resp_client_free(client); }
static bool take_data(void *client, struct bytes *query, struct buf *out) { return resp_client_data(client, query, out); }

static struct bytes first_key(struct bytes query, bool *may_write) {
    struct bytes argv[8];
    size_t at = 0, argc = resp_peek(query, &at, argv, sizeof argv / sizeof *argv);
    const struct command *command = argc > 1 ? command_find(argv, argc) : NULL;
    if (!command || !command_specs(command)->any) return (struct bytes){0};
    *may_write |= command->flags & COMMAND_WRITE;
    return argv[1];
}

static size_t argument_bytes(const void *client) {
    const struct resp_client *c = client;
    const struct resp_parser *parser = &c->parser;
    if (c->next) return c->session->next_protocol->bytes(c->next);
    return parser->cap > AHEAD_ARGS ? parser->cap * (sizeof *parser->spans + sizeof *parser->argv) : 0;
}

static bool begins(struct bytes text, const char *with) { return text.len >= strlen(with) && memcmp(text.data, with, strlen(with)) == 0; }

/* A client that speaks RESP2 can have the messages of another one's CLIENT TRACKING (REDIRECT), in the form of messages of a channel. */
static void put_invalidation(const struct session *s, struct bytes message, struct buf *out) {
    static const char HEAD[] = ">2\r\n$10\r\ninvalidate\r\n", NONE[] = "_\r\n";
    bool redirected = pubsub_is_subscribed(s) && atomic_load_explicit(&s->shown.redirect, memory_order_relaxed) != 0;
    if (!redirected || !begins(message, HEAD)) return;
    struct bytes keys = bytes_of(message.data + strlen(HEAD), message.len - strlen(HEAD));
    buf_put_str(out, "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n");
    buf_put_bytes(out, begins(keys, NONE) ? bytes_str("$-1\r\n") : keys);
}

/* Messages that begin with '>' are only for RESP3: in RESP2 they would be taken for replies. Messages of channels begin with '*', and are
 * for both. */
static void put_message(void *client, struct bytes message, struct buf *out) {
    struct session *s = ((struct resp_client *)client)->session;
    if (s->next_protocol) s->next_protocol->message(next_client(client), message, out);
    if (s->next_protocol || !pubsub_accepts(s, message)) return;
    if (!s->resp3 && begins(message, ">")) {
        put_invalidation(s, message, out);
        return;
    }
    size_t at = out->len;
    buf_put_bytes(out, message);
    if (s->resp3 && begins(message, "*")) out->data[at] = '>';
}

static void *open_for_clusters(struct session *s) {
    s->cluster_port = CLUSTER_PORT_PLAIN;
    return resp_client_new(s);
}

static void *open_for_tls_clusters(struct session *s) {
    s->cluster_port = CLUSTER_PORT_TLS;
    return resp_client_new(s);
}

static void *open_as_sentinel(struct session *s) {
    s->sentinel_port = SENTINEL_PORT_PLAIN;
    return resp_client_new(s);
}

static void *open_as_tls_sentinel(struct session *s) {
    s->sentinel_port = SENTINEL_PORT_TLS;
    return resp_client_new(s);
}

#define RESP .close = close_client, .data = take_data, .first_key = first_key, .message = put_message, .bytes = argument_bytes, .too_many = "-ERR max number of clients reached\r\n"
const struct protocol resp_protocol = {.open = open_client, RESP};
const struct protocol resp_cluster_protocol = {.open = open_for_clusters, RESP};
const struct protocol resp_cluster_tls_protocol = {.open = open_for_tls_clusters, RESP};
const struct protocol resp_sentinel_protocol = {.open = open_as_sentinel, RESP};
const struct protocol resp_sentinel_tls_protocol = {.open = open_as_tls_sentinel, RESP};
