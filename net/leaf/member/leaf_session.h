/* The decoder (net/routing/serving/runner.h) for leaves: a remote session that a service runs for one. It is logged in as the leaf's user,
 * and its commands pass the gate and routing like those of any client. Only the leaf's runner (leaves.h) calls these functions. */
#ifndef ANNEAL_NET_LEAF_MEMBER_LEAF_SESSION_H
#define ANNEAL_NET_LEAF_MEMBER_LEAF_SESSION_H

#include "net/leaf/member/leaves.h"
#include "net/routing/serving/runner.h"

/* Called only within leaf_sessions_step. They may add requests and close sessions. */
struct leaf_session_owner {
    /* Once for each request, in their order, when its writes are in the write-ahead log. */
    void (*reply)(void *arg, uint64_t cookie, struct bytes reply);
    void (*message)(void *arg, struct bytes message); /* from its outbox; may be NULL */
    void (*lost)(void *arg);                          /* a client's connection would close now: no more replies come */
    /* Just before a request runs; may be NULL. False: it is skipped, and its reply is what this has appended to call->out. */
    bool (*admit)(void *arg, uint64_t cookie, struct call *call);
    /* The rest may be NULL. */
    void (*closes)(void *arg); /* the next reply is the last one before `lost` */
    /* Once for a request that blocks, after all earlier replies. The call has the arguments that its handler has kept. */
    void (*blocks)(void *arg, const struct call *call);
};

struct leaf_request {
    uint64_t cookie;
    unsigned database;
    const struct command *command; /* NULL: argv names it */
    const struct bytes *argv;
    size_t argc;
    uint64_t request_tag; /* see struct session */
};

struct leaf_session {
    struct remote_session base; /* must be first */
    struct leaf *leaf;          /* NULL: the session is closed */
    const struct leaf_session_owner *owner;
    void *arg;
    struct leaf_task *first, *unanswered, **end; /* the requests that have begun, until their replies are delivered */
    struct leaf_task *parked;                    /* NULL if the client only waits for forwarded requests */
    uint64_t tasks;                              /* so far */
    struct buf slow_commands;                    /* see routing_slow_commands */
    struct fifo_link served, closed;
    int64_t charged, transaction_bytes;
};

struct leaf_session *leaf_session_open(struct leaf *leaf, const struct leaf_session_owner *owner, void *arg);
void leaf_session_close(struct leaf_session *s);
/* Copies the request, and charges the leaf for it. Requests run as a pipeline, while the leaf has room. */
void leaf_session_add(struct leaf_session *s, const struct leaf_request *request);
static inline struct session *leaf_session_client(const struct leaf_session *s) { return s->base.client; }
static inline bool leaf_session_waits(const struct leaf_session *s) {
    return remote_session_is_aside(&s->base) || s->base.client->wait.parked;
}
bool leaf_session_awaits_reader(struct session *client); /* see struct worker */

/* The sessions of one runner. Starts as {0}. */
struct leaf_sessions {
    struct fifo served, closed; /* served: their replies wait for the commit */
    uint64_t opened;
};
int64_t leaf_sessions_step(struct leaf_runner *r, int64_t now_us); /* for all services; returns when it is due again */
void leaf_sessions_free_closed(struct leaf_sessions *all);

#endif
