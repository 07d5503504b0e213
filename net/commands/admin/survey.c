#include "net/commands/admin/survey.h"

#include <stdio.h>

#include "gossip/trips.h"
#include "net/clients/session.h"

#define REPORTS_US 1500000 /* how long the first query waits for other nodes */
#define AGAIN_US 20000

static const struct wait_reason REPORTS = {.name = "sentinel"};

/* A leaf has no gossip address, so it reports the address that the client connected to. */
static void name_own_host(const struct session *client, struct sentinel_node *node) {
    const char *host = client->at + (*client->at == '[');
    snprintf(node->host, sizeof node->host, "%.*s", (int)strcspn(host, *client->at == '[' ? "]" : ":"), host);
}

bool survey(struct call *call, struct survey *s) {
    struct session *client = call->session;
    int64_t deadline_us =
        wait_state(client, &REPORTS) ? client->wait.deadline_us : call->mono_us + REPORTS_US + 2 * gossip_trip_us(node_wide(call->node));
    *s = (struct survey){0};
    if (!sentinel_look(client->host, &s->list) && !call->in_transaction && call->mono_us < deadline_us) {
        buf_fini(&s->list);
        call_park(call, &REPORTS, deadline_us);
        client->wait.due_us = call->mono_us + AGAIN_US;
        return false;
    }
    s->nodes = (struct sentinel_node *)(void *)s->list.data;
    s->count = s->list.len / sizeof *s->nodes;
    if (s->count && !*s->nodes->host) name_own_host(client, s->nodes);
    return true;
}

void survey_id(uint64_t node, char out[SURVEY_ID_BYTES]) { snprintf(out, SURVEY_ID_BYTES, "%040llx", (unsigned long long)node); }

void survey_put_id(struct buf *out, uint64_t node) {
    char id[SURVEY_ID_BYTES];
    survey_id(node, id);
    resp_bulk(out, bytes_str(id));
}
