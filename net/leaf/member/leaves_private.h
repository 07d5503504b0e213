/* Shared by leaves.c, runner.c, leaf_session.c, connection.c (a leaf's client thread) and roster.c. */
#ifndef ANNEAL_NET_LEAF_MEMBER_LEAVES_PRIVATE_H
#define ANNEAL_NET_LEAF_MEMBER_LEAVES_PRIVATE_H

#include "net/engine/dependencies.h"
#include "net/leaf/member/leaf_session.h"
#include "net/leaf/member/roster.h"
#include "net/leaf/wire/channel.h"
#include "net/routing/invalidation/copy_index.h"

struct leaf_runner {
    struct runner base; /* must be first */
    struct leaves *all;
    struct leaf_sessions sessions;
    void *shared[LEAF_SERVICES];
    struct copy_changes changes;
    bool is_open;           /* the worker and the services are */
    _Atomic int64_t due_us; /* when leaves_step must wake it */

    /* Guarded by the lock of `all`. */
    struct fifo due; /* leaves with work */
    size_t leaf_count;
    LINE_GAP(behind);
};

struct leaves {
    struct host *host;
    void *_Atomic common[LEAF_SERVICES];
    struct waker timer;
    struct leaf_runner *runners;
    atomic_uint runner_count;
    bool has_threads;
    atomic_bool is_served, says_goodbye;
    atomic_size_t count;   /* without probes */
    pthread_mutex_t lock;  /* guards the rest */
    struct fifo connected; /* in the order of check_us */
    struct leaves_status past;
};

struct leaf {
    struct leaves *all;
    struct leaf_runner *runner;
    struct account *account;
    struct outbox *outbox;
    void *states[LEAF_SERVICES];
    struct fifo stalled; /* sessions that wait for room; only the runner uses it */
    int64_t since_us;
    bool is_probe;
    _Atomic int64_t pinged_us, heard_us;
    atomic_bool is_attached, has_failed, is_rung;

    /* Only the connection's thread uses these. */
    struct session *session;
    struct user *user;
    struct channel_reader reader;
    size_t counted; /* leaf_bytes, at the last write */
    bool is_held, has_goodbye;

    /* Guarded by the lock of `all`. */
    struct fifo_link connected, due;
    int64_t check_us;

    pthread_mutex_t lock; /* guards the rest */
    struct channel channel;
    struct buf inbox; /* service and text of each frame for its runner */
    size_t charged, arriving;
    bool wants_room, wants_large_room;
    struct leaf_info info;
};

#define LEAF_INBOX_BYTES (1U << 20) /* beyond this, the leaf is told to hold its bulk frames */

/* Loops over the services that have this function. */
#define SERVICES_EACH(i, function)                                                                                                         \
    for (size_t i = 0; (i) < LEAF_SERVICES; (i)++)                                                                                         \
        if (member_services[i] && member_services[i]->function)

void leaf_runner_stop(struct leaf_runner *r);
void leaves_add(struct leaf *leaf);
void leaves_remove(struct leaf *leaf); /* its runner then frees it */
void leaves_make_due(struct leaf *leaf);
void leaf_ring(struct leaf *leaf);   /* makes the connection's thread write */
void leaf_refuse(struct leaf *leaf); /* leaf_fail, for bad input */
void leaf_free(struct leaf *leaf);
/* These two need the leaf's lock. */
size_t leaf_bytes(const struct leaf *leaf);
bool leaf_has_new_room(const struct leaf *leaf);

/* The member's end of net/leaf/wire/copies.h. */
extern const struct member_service copies_member_service;

/* The member's end of LEAF_ORDER. Its frames hold items of net/engine/dependencies.h. */

extern const struct member_service order_member_service;

struct dependencies *leaf_dependencies(const struct leaf *leaf); /* for its sessions */

/* LEAF_MESSAGES on a member (../wire/messages.h): pub/sub, keyspace events and CLIENT TRACKING for the clients of leaves. */

extern const struct member_service messages_member_service;

/* Prepares a leaf session for a forwarded command. `tracks`: its client caches the reply, so invalidations come to the session's outbox.
 * `writer`: the client's number on the leaf, if it has NOLOOP. */
void messages_prepare_tracking(struct session *s, bool tracks, uint32_t writer);

#endif
