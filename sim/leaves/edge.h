/* The state of a run with leaves. Its members are those of sim/groups. Only the files of this folder include this header.
 *
 *   sockets.c    the byte streams between leaves and members
 *   processes.c  runs the shipped threads of a leaf
 *   members.c    accepts leaves on a member, as net/frontend/server does
 *   faults.c     faults of leaves and their links
 *   requests.c   chooses the commands of clients
 *   clients.c    sends them in pipelines, on leaves and members
 *   judge.c      says what the replies may be
 *   pushes.c     judges invalidations and messages
 *   finals.c     the checks after the faults
 *   crowd.c      measures many leaves
 *   leaves.c     the course of a run */
#ifndef ANNEAL_SIM_LEAVES_EDGE_H
#define ANNEAL_SIM_LEAVES_EDGE_H

#include "core/minmax.h"
#include "sim/devices/memory.h"
#include "sim/groups/trial.h"
#include "sim/leaves/leaves.h"

#define EDGE_USER "edge"
#define EDGE_PASSWORD "password"
#define SECRET "secret" /* is in each name and value that this user may not read */
#define PAGE_STALE_MS 30000
#define SESSION_STALE_MS 1000
#define OTHER_STALE_MS 5000          /* the default */
#define RECOVERY_US (10 * SECOND_US) /* errors for missing writes end within this time, by default */
#define LACKS_WRITES "-TRYAGAIN the upstream lacks"
#define EDGE_KEYS_MAX 300U
#define VERSIONS_MAX 16U
#define ELEMENTS 3U /* of each collection */
#define PIPELINE_MAX 4U
#define MGET_MAX 3U
#define DECIDED_DATABASE DATABASES

/* ------------------------------------------------------------------ sockets */

enum direction { TO_MEMBER, TO_LEAF, DIRECTIONS };

struct sim_socket {
    struct sim_socket *next; /* of its leaf */
    struct sim_leaf *leaf;
    uint32_t member;
    uint64_t number; /* by the leaf */
    struct byte_stream {
        struct buf bytes, segments;
        int64_t sent_us;   /* when its last byte leaves */
        int64_t closed_us; /* when its sender closed the socket; 0: not yet */
    } streams[DIRECTIONS];
    size_t window_bytes;
    size_t secret_bytes; /* the stream to the leaf ends with so many of SECRET */
    bool is_dropped;     /* nothing arrives any more, as when a NAT forgets it */
    bool is_reset;
    struct connection accepted; /* by the member */
};

/* --------------------------------------------------------------------- keys */

/* Each write of a key makes its next **version**: a value that names that version in each element, or a removal. Version 0 is the absent key.
 * A write is sent only when it is sure to replace the last one, so versions have one order whatever the clocks say. */
enum version_kind { BY_DEL, BY_REVOKE, BY_EXPIRY, BY_PURGE, BY_FLUSH, BY_VALUE };
struct key_version {
    enum version_kind kind;
    enum { VERSION_OPEN, VERSION_DONE, VERSION_REFUSED } state; /* it stays open without a clear reply */
    int64_t ttl_us;                                             /* it takes effect so long after its command */
    int64_t sent_us, done_us;
    int64_t everywhere_us; /* since then all members have it; 0: unknown */
    uint32_t member;       /* the upstream of the leaf that wrote it */
};

struct edge_key {
    char name[NAME_BYTES];
    unsigned number, database;
    enum shape shape; /* SHAPE_KEYS: a string */
    uint64_t hash;    /* as members have it */
    size_t pad_bytes;
    int64_t stale_us;
    const struct edge_site *mover; /* this leaf has written through a second member before all had its last version */
    bool is_secret;
    bool is_closed;       /* it gets no more writes */
    bool may_vanish;      /* a FLUSHALL was concurrent with its writes */
    bool has_rivals;      /* two of its writes may be concurrent */
    enum excuse loss;     /* why members may have lost one of its writes */
    unsigned count, last; /* versions; the latest that was not refused */
    unsigned replicated;  /* the latest that all members have had */
    unsigned missing;     /* leaves may go on without the versions up to this one, while their members lack them */
    const struct edge_site *writer;
    uint64_t upsets; /* of the trial, when `last` was sent */
    struct key_version versions[VERSIONS_MAX];
};

struct edge_request {
    enum { REQUEST_READ, REQUEST_WRITE, REQUEST_FLUSH, REQUEST_OTHER } kind;
    unsigned count, skips; /* keys; replies that come before its own */
    struct asked_key {
        struct edge_key *key;
        unsigned least, most; /* versions that a read may show. A write makes `most` */
    } keys[MGET_MAX];
    bool is_blind; /* its site had not shown the version that it replaces */
    int64_t sent_us;
};

struct edge_client {
    struct connection connection;
    unsigned database, count, answered;
    struct edge_request requests[PIPELINE_MAX];
    int64_t next_us;
    bool has_subscribed;
    bool is_shared;              /* its pipeline has writes to another key between the requests */
    uint8_t kept[EDGE_KEYS_MAX]; /* the values that it has read, until their invalidation */
};

/* A leaf or a member, as its clients see it. */
struct edge_site {
    char name[12];
    struct sim_leaf *leaf; /* NULL on a member */
    uint32_t index;
    struct edge_client clients[SERVING];
    uint8_t shown[EDGE_KEYS_MAX]; /* the latest version of each key that its process has shown or acknowledged */
};

/* ---------------------------------------------------------------- processes */

struct sim_leaf {
    struct edge *edge;
    struct edge_site site;
    struct memory *memory;
    struct world_timer link_timer, client_timer; /* its two threads */
    struct node *node;                           /* NULL: it is down */
    struct config *config;
    struct host host;
    struct worker worker;
    struct connection own; /* of the last checks */
    struct edge_subscriber {
        struct connection connection;
        bool is_killed, has_message;
    } subscriber;
    struct sim_socket *sockets;
    struct leaf_path {
        int64_t stalled_until_us[DIRECTIONS];
        int64_t detour_us; /* on top of leaf_us */
        int64_t heard_us;  /* when bytes of the member last arrived */
    } * paths;             /* to each member */
    int64_t skew_ms, tick_us;
    int64_t paused_until_us; /* it is down, or stands still */
    int64_t troubled_us;     /* its link has been healthy since then */
    uint32_t upstream;       /* the member that it has heard last */
    uint64_t received_bytes;
};

struct edge_member {
    struct edge_site site;
    struct connection admin; /* makes the leaves' user */
    bool has_user;
    int64_t shown_us[EDGE_KEYS_MAX][VERSIONS_MAX]; /* when it first showed each version; 0: never */
};

struct edge {
    struct trial *trial;
    const struct swarm *swarm;
    struct sim_leaf *leaves;
    struct edge_member *members;
    struct edge_key keys[EDGE_KEYS_MAX];
    unsigned key_count, hashed_count;
    uint64_t sessions, upsets;
    int64_t healed_us; /* since then nothing is wrong anywhere; INT64_MAX before */
    bool has_clients;
    bool wants_flush, is_flushing; /* a FLUSHALL is to be sent; it may still run */
    struct edge_counts counts;
};

#define SIM_LEAVES_EACH(l, e) for (struct sim_leaf * (l) = (e)->leaves; (l) < (e)->leaves + (e)->swarm->leaf_nodes; (l)++)
#define KEYS_EACH(k, e) for (struct edge_key * (k) = (e)->keys; (k) < (e)->keys + (e)->key_count; (k)++)
#define SOCKETS_EACH(s, l) for (struct sim_socket * (s) = (l)->sockets; (s); (s) = (s)->next)
static inline int64_t edge_now(const struct edge *e) { return trial_now(e->trial); }
static inline uint32_t edge_draw(struct edge *e, int64_t below) { return trial_draw(e->trial, below); }
static inline bool edge_has_right_clocks(const struct edge *e) { return !e->swarm->skew_ms && !e->swarm->drift; } /* on members */
void edge_say(const struct edge *e, const char *format, ...) __attribute__((format(printf, 2, 3)));               /* with --verbose */
void edge_pass(struct edge *e, int64_t for_us);

/* sockets.c. The direction is that of the bytes. */
void sim_socket_open(struct sim_leaf *l, uint64_t number, uint32_t member);
size_t sim_socket_write(struct sim_socket *s, enum direction d, struct bytes bytes);
int64_t sim_socket_due_us(const struct sim_socket *s, enum direction d);       /* when there is something to read */
bool sim_socket_read(struct sim_socket *s, enum direction d, struct buf *out); /* when it is due. False: the stream has ended */
void sim_socket_close(struct sim_socket *s, enum direction d);
void sim_socket_wake(struct sim_socket *s, enum direction d); /* its reader */
void sim_sockets_sweep(struct sim_leaf *l);                   /* frees those that both ends have closed */

/* processes.c */
void sim_leaf_init(struct edge *e, uint32_t index);
void sim_leaf_fini(struct sim_leaf *l);
void sim_leaf_end(struct sim_leaf *l, int64_t down_us);
void sim_leaf_trouble(struct sim_leaf *l, int64_t until_us);
bool sim_leaf_is_online(const struct sim_leaf *l);
int64_t sim_leaf_room(const struct sim_leaf *l); /* its maxmemory */
/* As server_send, calm_reply and calm_ask. A reply is empty if the connection was closed. */
void sim_leaf_send(struct sim_leaf *l, const char *words);
struct bytes sim_leaf_reply(struct sim_leaf *l, const char *words);
struct bytes sim_leaf_ask(struct sim_leaf *l, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* members.c */
struct trial_clients edge_members_open(struct edge *e);
unsigned edge_members_sockets(const struct edge *e); /* that they hold open */

/* faults.c */
void edge_faults_act(struct edge *e, int64_t for_us); /* causes those of so much time */
void edge_faults_stall(struct sim_leaf *l, int64_t until_us);
void edge_faults_reset(struct sim_leaf *l);
void edge_faults_end(struct edge *e);

/* requests.c */
struct edge_request edge_request_any(struct edge *e, struct edge_site *site, struct edge_client *c);
void edge_read_words(const struct edge_key *k, char *out, size_t room);

/* clients.c */
void edge_connect(struct edge *e, struct connection *c, struct worker *worker);
int64_t edge_due_us(const struct session *s); /* when it must be served again; it may be NULL */
int64_t edge_clients_step(struct edge *e, struct edge_site *site, struct worker *worker);
void edge_clients_end(struct edge *e, struct edge_site *site, bool has_died);

/* judge.c */
void edge_judge_reply(struct edge *e, struct edge_site *site, struct edge_client *c,
                      struct bytes reply); /* empty: the connection was lost */
void edge_judge_wait(struct edge *e, const struct sim_leaf *l, const struct edge_request *r);
void edge_judge_look(struct edge *e);
void edge_judge_move(struct edge *e);                    /* another process may serve a leaf from now on */
void edge_judge_forget(struct edge *e, uint32_t member); /* what it has shown */
void edge_judge_doubt(void *edge, int64_t since_us, enum excuse why);
int64_t edge_trip_us(const struct edge *e);
uint64_t edge_content(struct bytes reply);                     /* a hash of its strings, in any order */
bool edge_take_string(struct bytes *reply, struct bytes *out); /* the next one; a nil is empty */
unsigned edge_version_in(const struct edge_key *k, struct bytes reply);

/* pushes.c */
unsigned edge_pushes_begin(const struct edge *e, const struct edge_site *site, struct edge_client *c); /* returns the replies to skip */
bool edge_pushes_announce(const struct edge *e, struct edge_client *c); /* may publish the write that the pipeline ends with */
void edge_pushes_deliver(void *session, struct bytes message);
void edge_pushes_take(struct edge *e, struct edge_site *site, struct edge_client *c, struct bytes push);
void edge_pushes_check(struct edge *e, const struct sim_leaf *l, const struct edge_key *k, unsigned version); /* that members have */
void edge_subscriber_step(struct sim_leaf *l);
bool edge_subscriber_kill(void *leaf, uint64_t session_id);
void edge_subscribers_check(struct edge *e);

/* finals.c, large.c, crowd.c */
void edge_await_leaves(struct edge *e);
void edge_finals_agree(struct edge *e);
void edge_choice_check(struct edge *e);    /* choice.c */
void edge_choice_pin(struct sim_leaf *l);  /* to its upstream */
void edge_choice_make_way(struct edge *e); /* the other leaves keep off n0, so the first one has no reason to move */
void edge_sliding_check(struct edge *e);   /* sliding.c */
void edge_finals_check(struct edge *e);
void edge_check_large(struct edge *e, struct sim_leaf *l);
void edge_measure_crowd(struct edge *e);

#endif
