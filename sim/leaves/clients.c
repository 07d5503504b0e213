/* The clients of a leaf or member. Each sends a pipeline, waits for the replies, and pauses. */
#include "sim/leaves/edge.h"

#define POLL_US 2000

void edge_connect(struct edge *e, struct connection *c, struct worker *worker) {
    if (c->session) return;
    connection_open(c, worker, 0);
    c->session->id = ++e->sessions;
}

int64_t edge_due_us(const struct session *s) {
    if (!s || !s->wait.parked || s->closing) return INT64_MAX;
    return max_i64(s->wait.due_us, node_now(s->host->node).mono_us + POLL_US);
}

static void hang_up(struct edge *e, struct edge_site *site, struct edge_client *c, bool has_died) {
    for (; c->answered < c->count; c->answered++) edge_judge_reply(e, site, c, bytes_str(""));
    if (!has_died) connection_close(&c->connection);
    *c = (struct edge_client){.next_us = c->next_us};
}

static void send_pipeline(struct edge *e, struct edge_site *site, struct edge_client *c, struct worker *worker) {
    edge_connect(e, &c->connection, worker);
    c->count = c->answered = 0;
    c->is_shared = !edge_draw(e, 6);
    unsigned skips = edge_pushes_begin(e, site, c);
    for (unsigned count = 1 + edge_draw(e, PIPELINE_MAX); c->count < count; c->count++)
        c->requests[c->count] = edge_request_any(e, site, c);
    c->requests[0].skips += skips;
    c->next_us = edge_now(e) + edge_draw(e, edge_draw(e, 2) ? (site->leaf ? 12 : 24) * e->swarm->pause_us : 2000);
}

static void judge_replies(struct edge *e, struct edge_site *site, struct edge_client *c) {
    for (struct bytes reply; connection_reply(&c->connection, &reply);) {
        if (reply_begins(reply, ">")) {
            edge_pushes_take(e, site, c, reply);
        } else if (c->answered == c->count) {
            trial_fail(e->trial, "%s sends a reply to no command: %.*s", site->name, (int)reply.len, reply.data);
        } else if (!c->requests[c->answered].skips--) {
            edge_judge_reply(e, site, c, reply);
            c->answered++;
        }
    }
    if (site->leaf && c->answered < c->count) edge_judge_wait(e, site->leaf, &c->requests[c->answered]);
}

int64_t edge_clients_step(struct edge *e, struct edge_site *site, struct worker *worker) {
    int64_t next_us = INT64_MAX;
    for (struct edge_client *c = site->clients; c < site->clients + SERVING; c++) {
        bool sends = e->has_clients && c->answered == c->count && edge_now(e) >= c->next_us;
        if (sends) send_pipeline(e, site, c, worker);
        connection_serve(&c->connection);
        worker_commit(worker);
        judge_replies(e, site, c);
        if (connection_is_lost(&c->connection) || (sends && !e->trial->is_calm && !edge_draw(e, 100))) hang_up(e, site, c, false);
        next_us = min_i64(next_us, e->has_clients && c->answered == c->count ? c->next_us : edge_due_us(c->connection.session));
    }
    return next_us;
}

void edge_clients_end(struct edge *e, struct edge_site *site, bool has_died) {
    for (struct edge_client *c = site->clients; c < site->clients + SERVING; c++) hang_up(e, site, c, has_died);
    memset(site->shown, 0, sizeof site->shown);
}
