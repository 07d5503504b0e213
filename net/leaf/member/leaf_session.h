/* An ordinary session that a service runs for a leaf. It is logged in as the leaf's user, and its commands pass the gate and routing like
 * those of any client. Only the leaf's runner (leaves.h) calls these functions. */
#ifndef ANNEAL_NET_LEAF_MEMBER_LEAF_SESSION_H
#define ANNEAL_NET_LEAF_MEMBER_LEAF_SESSION_H

#include "net/leaf/member/leaves.h"

struct call;
struct leaf_session;
struct leaf_sessions;

/* Called only within leaf_sessions_step. They may add requests and close sessions. */
struct leaf_session_owner {
    /* Once for each request, in their order, when its writes are in the write-ahead log. */
    void (*reply)(void *arg, uint64_t ticket, struct bytes reply);
    void (*message)(void *arg, struct bytes message); /* from its outbox; may be NULL */
    void (*lost)(void *arg);                          /* a client's connection would close now: no more replies come */
    /* Just before a request runs; may be NULL. False: it is skipped, and its reply is what this has appended to call->out. */
    bool (*admit)(void *arg, uint64_t ticket, struct call *call);
    /* The rest may be NULL. */
    void (*closes)(void *arg); /* the next reply is the last one before `lost` */
    /* Once for a request that blocks, after all earlier replies. The call has the arguments that its handler has kept. */
    void (*blocks)(void *arg, const struct call *call);
    /* While a slow script holds the runner, requests get BUSY, or wait if this is NULL. True: it has appended another reply. */
    bool (*while_busy)(void *arg, uint64_t ticket, struct call *call);
};

struct leaf_request {
    uint64_t ticket;
    unsigned database;
    const struct command *command; /* NULL: argv names it */
    const struct bytes *argv;
    size_t argc;
    uint64_t request_tag; /* see struct session */
};

struct leaf_session *leaf_session_open(struct leaf *leaf, const struct leaf_session_owner *owner, void *arg);
void leaf_session_close(struct leaf_session *s);
struct session *leaf_session_client(struct leaf_session *s);
/* Copies the request, and charges the leaf for it. Requests run as a pipeline, while the leaf has room. */
void leaf_session_add(struct leaf_session *s, const struct leaf_request *request);
struct leaf *leaf_of_session(const struct session *s);                               /* NULL for other sessions */
void leaf_session_pause(struct leaf_session *s, bool is_paused);                     /* no request begins meanwhile */
void leaf_session_unblock(struct leaf_session *s, uint64_t ticket, bool with_error); /* CLIENT UNBLOCK, once that request blocks */

/* The service LEAF_COMMANDS runs the sessions of all services. */
struct leaf_sessions *leaf_sessions_new(struct host *h, struct leaf_runner *r);
void leaf_sessions_free(struct leaf_sessions *all); /* all are closed */
struct leaf_sessions *leaf_sessions_of(const struct leaf_runner *r);
void leaf_sessions_have_room(struct leaf_sessions *all, const struct leaf *leaf);
void leaf_sessions_refuse(struct leaf_sessions *all, const char *busy); /* see leaves_script_is_busy */
int64_t leaf_sessions_step(struct leaf_sessions *all, int64_t now_us);  /* returns when it is due again */

#endif
