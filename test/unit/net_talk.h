/* For tests that are dialogues: a node `p` with the clients a, b and c, and replies in a form that is easy to read.
 *
 *     talk(&a, "SET k v; MGET k l; INCR k", "+OK [v nil] -ERR value is not...");
 *
 * [array], {map}, (set), <push>, '' for an empty string; "..." stands for any text. A test also fails if it leaves memory allocated. */
#ifndef ANNEAL_TEST_NET_TALK_H
#define ANNEAL_TEST_NET_TALK_H

#include <stdlib.h>

#include "net/engine/command.h"
#include "net/frontend/server/protocol.h"
#include "test/unit/counted_memory.h"
#include "test/unit/net_place.h"
#include "test/unit/texts.h"

#define SYNTAX "-ERR syntax error"
#define NOT_INTEGER "-ERR value is not an integer or out of range"
#define ARITY(name) "-ERR wrong number of arguments for '" name "' command"

static struct place_to_be *p;
static struct client a, b, c; /* with the ids 1, 2 and 3 */
static int wrong_replies;

/* Appends the reply that begins at `at`, and returns its end. */
static inline const char *put_readable(const char *at, struct buf *out) {
    assert_non_null(strstr(at, "\r\n"));
    const char *next = strstr(at, "\r\n") + 2, *brackets = *at == '*' ? "[]" : *at == '%' ? "{}" : *at == '~' ? "()" : *at == '>' ? "<>" : NULL;
    long count = atol(at + 1);
    if (!brackets && !strchr("$=_", *at)) {
        buf_put(out, at, (size_t)(next - 2 - at));
    } else if (count < 0 || *at == '_') {
        buf_put_str(out, "nil");
    } else if (!brackets) {
        buf_put_bytes(out, count ? bytes_of(next, (size_t)count) : bytes_str("''"));
        next += count + 2;
    } else {
        buf_put(out, brackets, 1);
        for (long i = 0; i < count * (*at == '%' ? 2 : 1); i++) {
            if (i) buf_put_byte(out, ' ');
            next = put_readable(next, out);
        }
        buf_put(out, brackets + 1, 1);
    }
    return next;
}

static inline bool fits(const char *got, const char *want) {
    for (; strncmp(want, "...", 3) != 0; got++, want++)
        if (*got != *want || !*want) return *got == *want;
    while (!fits(got, want + 3))
        if (!*got++) return false;
    return true;
}

/* The test goes on after a wrong reply, and fails at its end. */
static inline void expect(const char *about, const char *got, const char *want) {
    if (fits(got, want)) return;
    fprintf(stderr, "%.200s\n  got  %.900s\n  want %.900s\n", about, got, want);
    wrong_replies++;
}

static inline void on_message(void *session, struct bytes message) {
    struct client *to = ((struct session *)session)->owner;
    resp_protocol.message(to->resp, message, &to->out);
}
static inline void on_full(void *session) { ((struct session *)session)->closing = true; }

static struct buf last_answer;

/* Lets a parked command try again, sends commands, and returns all replies and messages that the client has got. */
static inline const char *answer(struct client *from, const char *commands) {
    if (from->session->wait.parked) request_retry(from->session, &from->out);
    for (const char *at = commands; *at; at++) buf_put_bytes(&from->query, *at == ';' ? bytes_str("\r\n") : bytes_of(at, 1));
    if (*commands) buf_put_str(&from->query, "\r\n");
    if (lookahead_is_wanted(from->session)) send(from, "");
    while (from->query.len && !from->session->wait.parked && send(from, "") && from->session->yields) {}
    (void)worker_commit(from->session->worker);
    outboxes_deliver(&from->session->worker->outboxes, &(struct outbox_receiver){on_message, on_full});
    buf_put_byte(&from->out, 0);
    last_answer.len = 0;
    for (const char *at = (char *)from->out.data; *at; at = put_readable(at, &last_answer))
        if (last_answer.len) buf_put_byte(&last_answer, ' ');
    buf_put_byte(&last_answer, 0);
    from->out.len = 0;
    return (char *)last_answer.data;
}

static inline void talk(struct client *from, const char *commands, const char *want) { expect(commands, answer(from, commands), want); }

/* The command replies after exactly so many microseconds. */
static inline void takes(struct client *from, const char *command, int64_t us, const char *want) {
    talk(from, command, "");
    assert_int_equal(from->session->wait.deadline_us, mono_us + us);
    mono_us += us - 1;
    expect(command, answer(from, ""), "");
    mono_us++;
    expect(command, answer(from, ""), want);
}

static inline void come(struct client *who, struct worker *to, unsigned id) {
    *who = (struct client){0};
    who->session = session_new(to, id, text_of("there:%u", id), "here:1", true, &who->out);
    who->session->owner = who;
    who->resp = resp_client_new(who->session);
}

static inline void go(struct client *who) {
    if (who->session) hang_up(who);
    who->session = NULL;
}

static const char *config_file;
static inline void read_config_file(struct node_config *node, struct config *options) {
    struct buf error = {0};
    (void)node;
    if (config_file && config_load_text(options, "test", bytes_str(config_file), &error) != STATUS_OK) fail_msg("%.*s", (int)error.len, error.data);
}

static inline int begin_talk(void **state) {
    count_memory();
    look_us = wrong_replies = 0;
    config_file = *state;
    if (!before_place_opens) before_place_opens = read_config_file;
    p = open_place("");
    come(&a, &p->worker, 1);
    come(&b, &p->worker, 2);
    come(&c, &p->worker, 3);
    return 0;
}

static inline int end_talk(void **state) {
    (void)state;
    go(&b);
    go(&a);
    go(&c);
    close_place(p);
    buf_fini(&last_answer);
    assert_int_equal(wrong_replies, 0);
    assert_no_leak();
    return 0;
}

#define TALK_WITH(test, config) cmocka_unit_test_prestate_setup_teardown(test, begin_talk, end_talk, (char[]){config})
#define TALK(test) TALK_WITH(test, "")

#endif
