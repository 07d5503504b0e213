/* A client's connection whose replies come later, as those of decided keys do. It is in the memory of its node, so the simulator must
 * call all functions but connection_reply inside that node's code (world_enter). Starts as {0}, and is so again when it is closed. */
#ifndef ANNEAL_SIM_CONNECTION_H
#define ANNEAL_SIM_CONNECTION_H

#include "net/frontend/resp/client.h"

struct connection {
    struct session *session;
    struct resp_client *resp;
    struct buf query, replies;
    size_t taken; /* of the replies */
};

void connection_open(struct connection *c, struct worker *worker, unsigned database); /* unless it is open */
void connection_close(struct connection *c);
void connection_put(struct connection *c, const char *const *argv, size_t argc);
void connection_serve(struct connection *c);                    /* lets the node run what it can */
bool connection_reply(struct connection *c, struct bytes *out); /* takes the next whole one */
static inline bool connection_is_lost(const struct connection *c) { return !c->session || c->session->closing; }

bool reply_begins(struct bytes reply, const char *with);

#endif
