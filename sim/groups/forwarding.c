/* Judges that forwarded commands act as local ones: a pipeline runs in order, a long value arrives whole, and a subscriber reads the write
 * that a message tells of. */
#include <stdio.h>

#include "net/reply/reply.h"
#include "sim/groups/trial.h"

#define KEYS 6U
#define HOT_READS 48U
#define VALUE_BYTES 1100000U /* travels in pieces both ways */
#define PATIENCE_US (60 * SECOND_US)

struct pipeline_text {
    struct connection *connection;
    const char *text;
    size_t pad_bytes;
};

static void put_commands(void *arg) {
    const struct pipeline_text *p = arg;
    char words[200];
    for (const char *at = p->text, *end; (end = strchr(at, ';')); at = end + 1) {
        snprintf(words, sizeof words, "%.*s", (int)(end - at), at);
        words_put_padded(p->connection, words, at == p->text ? p->pad_bytes : 0);
    }
}

/* Each command ends with a semicolon, and the first one is padded. PING follows them. */
static void send_pipeline(struct trial *t, uint32_t index, const char *text, size_t pad_bytes) {
    calm_ask(t, index, "PING");
    if (t->has_failed) return;
    world_enter(t->world, index, put_commands, &(struct pipeline_text){&t->servers[index].own, text, pad_bytes});
    server_send(t, index, "PING");
}

static void run_briefly(struct trial *t, int64_t since_us, const char *awaited) {
    if (trial_now(t) > since_us + PATIENCE_US) trial_fail(t, "%s does not arrive", awaited);
    world_run(t->world, trial_now(t) + 50 + (trial_now(t) - since_us) / 64);
}

static struct bytes next_reply(struct trial *t, uint32_t index) {
    struct bytes reply = bytes_str("");
    for (int64_t since_us = trial_now(t); !t->has_failed && !connection_reply(&t->servers[index].own, &reply);)
        run_briefly(t, since_us, "the reply to a pipeline");
    t->running = index;
    return reply;
}

static void skip_replies(struct trial *t, uint32_t index) {
    while (!t->has_failed && !reply_begins(next_reply(t, index), "+PONG")) continue;
}

static void judge_order(struct trial *t, uint32_t index, unsigned a, unsigned b) {
    static const char *const replies[] = {"+OK", ":2", "+OK", "+QUEUED", "*1\r\n:6", "*2\r\n$1\r\n2\r\n$1\r\n6", ":2", ":0", "+PONG"};
    char text[200];
    snprintf(text, sizeof text, "MSET o%u 1 o%u 5;INCR o%u;MULTI;INCR o%u;EXEC;MGET o%u o%u;DEL o%u o%u;EXISTS o%u;", a, b, a, b, a, b, a,
             b, a);
    send_pipeline(t, index, text, 0);
    for (size_t i = 0; i < sizeof replies / sizeof *replies; i++) calm_expect(t, next_reply(t, index), replies[i], "in a pipeline");
}

/* The script stores nothing, so that small nodes can run it too. */
static void judge_long_value(struct trial *t, uint32_t index) {
    char text[100];
    snprintf(text, sizeof text, "EVAL return{#ARGV[1],ARGV[1]} 1 o%u v;", trial_draw(t, 100));
    send_pipeline(t, index, text, VALUE_BYTES);
    struct bytes reply = next_reply(t, index), rest = reply;
    reply_take_line(&rest);
    size_t sent = (size_t)reply_take_line(&rest);
    if (sent < VALUE_BYTES || reply_take_text(&rest).len != sent) trial_fail(t, "n%u returns %zu bytes of a long value", index, reply.len);
    skip_replies(t, index);
}

static void judge_message(struct trial *t, uint32_t writer, uint32_t reader, unsigned key) {
    const struct buf *pushed = &t->servers[reader].pushed;
    char text[100];
    for (unsigned i = 0; i < HOT_READS; i++) calm_ask(t, reader, "GET told:%u", key);
    size_t before = pushed->len;
    snprintf(text, sizeof text, "%sSET told:%u 1;PUBLISH changes told;%s", key % 2 ? "MULTI;" : "", key, key % 2 ? "EXEC;" : "");
    send_pipeline(t, writer, text, 0);
    for (int64_t since_us = trial_now(t); !t->has_failed && pushed->len == before;) run_briefly(t, since_us, "a message");
    calm_expect(t, calm_ask(t, reader, "GET told:%u", key), "$1", "for a key whose change a message has told");
    skip_replies(t, writer);
}

void forwarding_check(struct trial *t) {
    uint32_t writer = trial_draw(t, t->nodes), reader = (writer + 1 + trial_draw(t, t->nodes - 1)) % t->nodes;
    if (t->has_failed) return;
    server_send(t, writer, NULL);
    server_send(t, reader, NULL);
    for (unsigned i = 0; i < KEYS; i++) judge_order(t, writer, i, KEYS + i);
    if (!t->swarm->link_kbit && !trial_draw(t, 4)) judge_long_value(t, writer);
    calm_ask(t, reader, "HELLO 3");
    calm_ask(t, reader, "SUBSCRIBE changes");
    for (unsigned key = 0; key < KEYS; key++) judge_message(t, writer, reader, key);
    server_send(t, reader, NULL);
    calm_await(t, "some writes");
}
