#include "net/routing/forwarding/script_kill.h"

#include "gossip/services/trips.h"
#include "net/routing/forwarding/route.h"
#include "net/routing/routing.h"

#define PATIENCE_US 3000000
#define TRIPS 4 /* opening a stream takes one, and the question another */

static void send_number(struct gossip *gossip, uint64_t stream, uint8_t number) {
    gossip_stream_send(gossip, stream, bytes_of(&number, 1));
}

/* ---------------------------------------------------------------- answering */

static void on_question(void *host, uint64_t stream, uint64_t node, struct bytes question) {
    struct host *h = host;
    (void)node;
    if (question.len == 1 && question.data[0] <= 1)
        send_number(node_wide(h->node), stream, (uint8_t)scripts_kill(h->scripts, question.data[0]));
    else
        gossip_stream_close(node_wide(h->node), stream);
}

static void on_asker_gone(void *host, uint64_t stream) { (void)host, (void)stream; }

void script_kill_listen(struct host *h) {
    h->router->kills = (struct stream_user){.message = on_question, .closed = on_asker_gone, .arg = h};
    gossip_listen(node_wide(h->node), STREAM_SCRIPT_KILL, &h->router->kills);
}

void script_kill_stop_listening(struct host *h) { gossip_streams_leave(node_wide(h->node), &h->router->kills); }

/* ------------------------------------------------------------------- asking */

struct questions {
    struct stream_user user;
    struct session *session;
    struct worker *worker;
    int64_t until_us;
    atomic_int unanswered;
    _Atomic enum kill_result result; /* callbacks run one at a time */
};

static void end_questions(struct session *s, void *state) {
    gossip_streams_leave(node_wide(s->host->node), &((struct questions *)state)->user);
}

static const struct wait_reason ANSWERS = {
    .name = "script kill", .state_bytes = sizeof(struct questions), .is_woken = true, .outlasts_input = true, .cancel = end_questions};

/* A node that is down runs no script for this one. */
static void on_closed(void *questions, uint64_t stream) {
    struct questions *q = questions;
    (void)stream;
    if (atomic_fetch_sub(&q->unanswered, 1) == 1) worker_add_ready(q->worker, q->session);
}

static void on_answer(void *questions, uint64_t stream, uint64_t node, struct bytes answer) {
    struct questions *q = questions;
    enum kill_result result = answer.len == 1 && answer.data[0] <= KILL_DONE ? answer.data[0] : KILL_UNANSWERED;
    (void)node;
    if (result > q->result) q->result = result;
    gossip_stream_close(node_wide(q->session->host->node), stream);
    on_closed(q, stream);
}

static size_t list_serving_nodes(struct host *h, uint64_t nodes[GROUPS_MAX + 1]) {
    struct holders holders = host_slot_map(h) ? slot_map_holders(host_slot_map(h)) : (struct holders){0};
    size_t count = 0;
    for (size_t i = 0; i <= holders.count; i++) {
        unsigned destination = i < holders.count ? holders.groups[i] : DESTINATION_LEADER;
        nodes[count] = destination == GROUP_OWN ? 0 : route_look(destination_kind(destination)->route(h, destination)).node;
        count += nodes[count] != 0;
    }
    return count;
}

/* NULL: there is no node to ask. */
static struct questions *ask(struct call *call, bool is_function, enum kill_result own) {
    struct session *s = call->session;
    struct gossip *gossip = node_wide(call->node);
    uint64_t nodes[GROUPS_MAX + 1];
    size_t count = call->in_transaction ? 0 : list_serving_nodes(s->host, nodes);
    if (!count) return NULL;
    int64_t until_us = call->mono_us + PATIENCE_US + TRIPS * gossip_trip_us(gossip);
    struct questions *q = call_park(call, &ANSWERS, until_us);
    *q = (struct questions){{.message = on_answer, .closed = on_closed, .arg = q}, s, s->worker, until_us, (int)count, own};
    while (count--) send_number(gossip, gossip_stream_open(gossip, STREAM_SCRIPT_KILL, nodes[count], &q->user), is_function);
    gossip_streams_flush(gossip);
    return q;
}

bool script_kill_everywhere(struct call *call, bool is_function, enum kill_result *out) {
    const struct questions *q = wait_state(call->session, &ANSWERS);
    if (!q) {
        *out = scripts_kill(call->session->host->scripts, is_function);
        return !ask(call, is_function, *out);
    }
    bool lacks_answers = q->unanswered > 0;
    if (lacks_answers && call->mono_us < q->until_us) {
        call_park(call, &ANSWERS, q->until_us);
        return false;
    }
    *out = lacks_answers && q->result == KILL_NOT_BUSY ? KILL_UNANSWERED : q->result;
    return true;
}
