/* One client of each leaf speaks RESP3. It keeps what it reads, by CLIENT TRACKING, and after the faults it hears writers announce their
 * versions. Another one only subscribes, amid the faults, and once for each connection as libraries do. */
#include <stdio.h>
#include <stdlib.h>

#include "net/routing/routing.h"
#include "net/frontend/server/protocol.h"
#include "sim/leaves/edge.h"

#define CHANNEL "news"

static bool has_news(const struct edge *e) { return e->swarm->posts && e->healed_us <= edge_now(e); }

unsigned edge_pushes_begin(const struct edge *e, const struct edge_site *site, struct edge_client *c) {
    unsigned replies = 0;
    if (!site->leaf || c != site->clients) return 0;
    if (!c->connection.session->owner) {
        c->connection.session->owner = &c->connection;
        words_put(&c->connection, "HELLO 3");
        words_put(&c->connection, e->swarm->caches ? "CLIENT TRACKING ON" : "PING");
        replies = 2;
    }
    if (has_news(e) && !c->has_subscribed) words_put(&c->connection, "SUBSCRIBE " CHANNEL);
    c->has_subscribed = has_news(e);
    return replies;
}

bool edge_pushes_announce(const struct edge *e, struct edge_client *c) {
    char words[80];
    if (!has_news(e) || !c->count || c->requests[c->count - 1].kind != REQUEST_WRITE) return false;
    const struct edge_key *k = c->requests[c->count - 1].keys[0].key;
    if (k->is_secret || k->versions[k->last].ttl_us) return false;
    snprintf(words, sizeof words, "PUBLISH " CHANNEL " %s=%u", k->name, k->last);
    words_put(&c->connection, words);
    return true;
}

/* As the server does it. A connection that is no owner drops its messages. */
void edge_pushes_deliver(void *session, struct bytes message) {
    struct connection *c = ((struct session *)session)->owner;
    if (!c) return;
    if (c->session->tracking) routing_collect(c->session, &c->replies);
    resp_protocol.message(c->resp, message, &c->replies);
}

void edge_pushes_take(struct edge *e, struct edge_site *site, struct edge_client *c, struct bytes push) {
    struct bytes kind = {0}, text;
    edge_take_string(&push, &kind);
    while (edge_take_string(&push, &text)) {
        char *at = memchr(text.data, ':', text.len);
        edge_say(e, "%s pushes %.*s %.*s", site->name, (int)kind.len, kind.data, (int)text.len, text.data);
        if (!text.len) memset(c->kept, 0, sizeof c->kept);
        if (!at) continue;
        unsigned number = (unsigned)strtoul(at + 1, &at, 10);
        if (bytes_is(kind, "invalidate")) {
            e->counts.invalidations += c->kept[number] != 0;
            c->kept[number] = 0;
        } else {
            e->counts.messages++;
            site->shown[number] = (uint8_t)max_u64(site->shown[number], strtoul(at + 1, NULL, 10));
        }
    }
}

void edge_pushes_check(struct edge *e, const struct sim_leaf *l, const struct edge_key *k, unsigned version) {
    unsigned kept = l->site.clients[0].kept[k->number];
    if (e->swarm->caches && kept && kept != version)
        trial_fail(e->trial, "%s has not told a tracking client that version %u of %s has changed", l->site.name, kept, k->name);
}

/* ----------------------------------------------------------- the subscriber */

bool edge_subscriber_kill(void *leaf, uint64_t session_id) {
    struct edge_subscriber *s = &((struct sim_leaf *)leaf)->subscriber;
    bool is_found = s->connection.session && s->connection.session->id == session_id;
    s->is_killed |= is_found;
    return is_found;
}

void edge_subscriber_step(struct sim_leaf *l) {
    struct edge_subscriber *s = &l->subscriber;
    struct connection *c = &s->connection;
    if (!l->edge->swarm->posts || l->edge->swarm->measures) return;
    if (s->is_killed || connection_is_lost(c)) {
        connection_close(c);
        s->is_killed = false;
        edge_connect(l->edge, c, &l->worker);
        c->session->owner = c;
        words_put(c, "SUBSCRIBE healed");
    }
    connection_serve(c);
    for (struct bytes reply; connection_reply(c, &reply);) {
        s->has_message |= reply_begins(reply, "*3\r\n$7\r\nmessage");
        if (reply_begins(reply, "-")) trial_fail(l->edge->trial, "%s refuses a subscriber: %.*s", l->site.name, (int)reply.len, reply.data);
    }
}

void edge_subscribers_check(struct edge *e) {
    if (!e->swarm->posts || e->trial->has_failed) return;
    uint64_t switches;
    do { /* a leaf that moves disconnects its subscriber */
        switches = e->counts.switches;
        SIM_LEAVES_EACH (l, e) calm_ask(e->trial, l->upstream, "PUBLISH healed 1");
        edge_pass(e, SECOND_US + edge_trip_us(e));
    } while (switches != e->counts.switches);
    SIM_LEAVES_EACH (l, e)
        if (!l->subscriber.has_message) trial_fail(e->trial, "after the faults, the subscriber of %s gets no message", l->site.name);
}
