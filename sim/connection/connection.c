#include "sim/connection/connection.h"

#include <stdlib.h>

#define FIRST_ID 100 /* judges/client.c has the lower ones */

void connection_open(struct connection *c, struct worker *worker, unsigned database) {
    if (c->session) return;
    c->session = session_new(worker, FIRST_ID, "sim:6", "sim:2", true, &c->replies);
    atomic_store(&c->session->database, database);
    c->resp = resp_client_new(c->session);
}

void connection_close(struct connection *c) {
    if (c->resp) resp_client_free(c->resp);
    if (c->session) session_free(c->session);
    buf_fini(&c->query);
    buf_fini(&c->replies);
    *c = (struct connection){0};
}

void connection_put(struct connection *c, const char *const *argv, size_t argc) {
    if (c->taken == c->replies.len) c->taken = c->replies.len = 0;
    resp_array(&c->query, argc);
    for (size_t i = 0; i < argc; i++) resp_bulk(&c->query, bytes_str(argv[i]));
}

void connection_serve(struct connection *c) {
    while (!connection_is_lost(c)) {
        struct bytes left = buf_bytes(&c->query);
        bool has_switched = c->session->next_protocol; /* it writes without a request, and may leave input */
        if (left.len && lookahead_is_wanted(c->session)) resp_client_data(c->resp, &left, &c->replies);
        if (c->session->wait.parked ? !request_retry(c->session, &c->replies) : !left.len && !has_switched) return;
        if (!left.len && !has_switched) continue;
        resp_client_data(c->resp, &left, &c->replies);
        bool lacks_bytes = left.len == c->query.len && !c->session->wait.parked && !c->session->yields;
        buf_drop_front(&c->query, c->query.len - left.len);
        if (has_switched || lacks_bytes) return;
    }
}

/* A node appends only whole replies. */
static const uint8_t *end_of(const uint8_t *reply) {
    const uint8_t *end = reply;
    while (*end++ != '\n') continue;
    long count = strtol((const char *)reply + 1, NULL, 10);
    if ((*reply == '$' || *reply == '=') && count >= 0) return end + count + 2;
    if (*reply == '%') count *= 2;
    for (; strchr("*%>~", *reply) && count > 0; count--) end = end_of(end);
    return end;
}

bool connection_reply(struct connection *c, struct bytes *out) {
    if (c->taken == c->replies.len) return false;
    const uint8_t *reply = c->replies.data + c->taken;
    *out = bytes_of(reply, (size_t)(end_of(reply) - reply));
    c->taken += out->len;
    return true;
}

bool reply_begins(struct bytes reply, const char *with) { return reply.len >= strlen(with) && !memcmp(reply.data, with, strlen(with)); }
