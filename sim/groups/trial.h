/* The state of a run with groups. Only the files of this folder, sim/leaves and sim/ordered, and tests in test/unit, include this header.
 *
 *   servers.c    runs the shipped threads of a node
 *   families.c   the commands of clients, and what their replies may be
 *   visits.c     clients that send these commands, to any node
 *   losses.c     says which writes a cluster without groups might have lost, too
 *   saves.c      checkpoints of nodes without a write-ahead log
 *   operators.c  plan moves, and stop and forget nodes
 *   calm.c       waits until all is well, and asks nodes
 *   finals.c     the checks after the faults
 *   services.c   those of sessions, jobs, tokens, tracking, channels, users and decided keys
 *   large_keys.c moves large keys in slices
 *   stale_maps.c migrates slots while a forgotten member writes
 *   forwarding.c those of pipelines, long values and the order of messages
 *   renames.c    RENAME and transactions across groups
 *   races.c      deletes and conditional writes that conflict in a partition
 *   watchers.c   those of keyspace events, NOLOOP and statistics
 *   backups.c    takes and restores a backup, and ends revocations
 *   plans.c      previews, refuses and cancels plans
 *   rules.c      changes which keys are decided
 *   groups.c     the course of a run */
#ifndef ANNEAL_SIM_GROUPS_TRIAL_H
#define ANNEAL_SIM_GROUPS_TRIAL_H

#include "net/groups/group.h"
#include "net/clients/worker.h"
#include "sim/connection/connection.h"
#include "sim/groups/groups.h"
#include "sim/judges/journal.h"
#include "sim/world/world.h"

#define SECOND_US INT64_C(1000000)
#define DATABASES 3U     /* of families; the next one is decided */
#define RULE_DATABASE 1U /* is decided while trial.decides_families is set */
#define ITEMS 16U
#define FAMILIES_MAX 200U
#define SERVING 2U /* clients of each node */
#define ORDERS_MAX 3U
#define NAME_BYTES 24U

/* A **family** has up to ITEMS items, each of which is added once, and removed once at most. They are the elements of one key, the digits
 * of a counter, or keys of their own. So a read gives a set of bits. */
enum shape { SHAPE_COUNTER, SHAPE_SET, SHAPE_HASH, SHAPE_ZSET, SHAPE_LIST, SHAPE_KEYS, SHAPES };
struct change {
    enum { WRITE_NONE, WRITE_OPEN, WRITE_DONE, WRITE_UNSURE } state;
    int64_t done_us;
    uint64_t by, upsets; /* its connection, and trial.upsets when it was sent */
    uint64_t splits;     /* trial.splits when it was sent */
    enum excuse loss;    /* why it is unsure, although it was acknowledged */
    bool was_slow, got_error;
};
struct family {
    enum shape shape;
    unsigned number, database, count;
    bool is_settled;     /* it was read after the last eviction */
    unsigned blind_pops; /* whose reply has not come */
    struct item {
        struct change add, removal;
        bool is_revoked;
    } items[ITEMS];
};

struct order {
    enum { ORDER_ADD, ORDER_REMOVE, ORDER_POP, ORDER_READ } kind;
    struct family *family;
    unsigned item, count;
    unsigned skips; /* replies that come before its own */
    bool is_transaction;
    uint64_t by, upsets, splits, losses;
    int64_t sure_us; /* a read must show the changes that were done by then */
    int64_t sent_us;
};

struct visit_of_client {
    struct connection connection;
    uint64_t number;
    unsigned database, count, answered;
    struct order orders[ORDERS_MAX];
    int64_t next_us;
};

/* The process of a node. Its pointers lead into that node's memory. */
struct server {
    struct trial *trial;
    struct config *config; /* NULL: its threads have not begun */
    struct host host;
    struct worker worker;
    struct migrator *migrator;
    struct serving *serving, *ordered_serving;
    unsigned replying; /* a bit for each runner that has yet to send its replies */
    struct visit_of_client visits[SERVING];
    struct connection own; /* of the operator, and of the last checks */
    bool decides_families; /* by its options */
    struct buf pushed;     /* the messages to that connection */
    struct voting *voting; /* NULL: the node is no voter */
    uint64_t lost_keys, awaited_save;
    uint64_t watched; /* the hash of what --watch has printed last */
    bool has_joined, is_limited, has_closed_routes;
    int64_t tick_us, stop_us;
    unsigned changes;
    uint64_t takes; /* a bit for each of some keys whose writes it would take */
    uint64_t aims, incarnation;
};

/* Clients that take the place of those of visits.c. Functions that return a time say when they are due again. */
struct trial_clients {
    int64_t (*serve)(void *arg, uint32_t index); /* in the node's client thread */
    int64_t (*step)(void *arg, uint32_t index);  /* in the part TRIAL_CLIENTS_PART */
    void (*message)(void *session, struct bytes message);
    void (*end)(void *arg, uint32_t index, bool has_died);
    void (*doubt)(void *arg, int64_t since_us, enum excuse why); /* later writes may be lost */
    void *arg;                                                   /* NULL: there are none */
};
#define TRIAL_CLIENTS_PART (WORLD_PARTS - 1U)

struct trial {
    struct trial_clients clients;
    uint64_t seed;
    const struct swarm *swarm;
    struct world *world;
    struct rng rng;
    const char *watch; /* a key, or NULL */
    bool is_verbose, has_failed, is_calm;
    bool decides_families;
    uint32_t nodes, running;
    struct server servers[WORLD_NODES_MAX];
    struct family families[FAMILIES_MAX];
    unsigned family_count;
    uint64_t connections, ballot, founded;
    int64_t plan_us, operator_us;
    int64_t lacked_us; /* when a node last lacked a value, in a run with padding */
    struct group_counts counts;
    /* losses.c */
    uint64_t losses; /* times that writes may have been lost */
    uint64_t upsets; /* times that a node has ended, or has chosen another node of a group */
    uint64_t splits; /* times that a node has ended, or was seen not to reach its whole group */
    uint64_t epoch;  /* the highest that any map has had */
    bool has_given_up, has_lost_group, has_two_maps, has_lifted_limits;
    enum excuse why_two_maps;
    bool has_lost_data, has_checked_ssd;
    struct {
        bool is_behind; /* it may have lost something since its group last agreed */
        uint64_t times_given_up;
    } standings[WORLD_NODES_MAX];
    struct {
        int64_t agreed_us, stored_us; /* when all its nodes last had the same writes; and the object store, too */
        struct tail {                 /* writes of processes that have ended, which their peers may not have stored yet */
            int64_t from_us, to_us;   /* to_us is 0 if there are none */
            int64_t due_us;           /* 0 until the group agrees again */
        } tail;
        struct saving {
            int64_t saved_us; /* the checkpoints of all its nodes have the writes from before */
            int64_t begun_us, due_us;
        } saving;
    } groups[WORLD_GROUPS_MAX];
};

static inline int64_t trial_now(const struct trial *t) { return world_now_us(t->world); }
static inline uint32_t trial_draw(struct trial *t, int64_t below) { return (uint32_t)rng_below(&t->rng, (uint64_t)below); }
static inline bool trial_is_in(const struct trial *t, uint32_t index, uint32_t group) { return swarm_group(t->swarm, index) == group; }
struct trial *trial_open(uint64_t seed, const struct swarm *swarm, bool is_verbose, const char *watch);
struct group_result trial_close(struct trial *t);
void trial_fail(struct trial *t, const char *format, ...) __attribute__((format(printf, 2, 3)));
void trial_run(struct trial *t, int64_t for_us);

/* servers.c */
int64_t server_step(void *trial, uint32_t index, unsigned part);
void server_lost(struct trial *t, uint32_t index, bool has_died);
bool server_runs(const struct trial *t, uint32_t index);
struct server *server_up(struct trial *t, uint32_t index); /* NULL unless it serves clients */
/* Sends a command, whose words have single spaces between them, on the node's own connection. NULL closes that. */
void server_send(struct trial *t, uint32_t index, const char *words);
void server_send_while_loading(struct trial *t, uint32_t index, const char *words);
void server_limit(struct server *s, int64_t bytes);
void server_set_events(struct trial *t, uint32_t index, const char *letters);     /* notify-keyspace-events */
void words_put_padded(struct connection *c, const char *words, size_t pad_bytes); /* the last word gets the padding */
void words_put(struct connection *c, const char *words);

/* families.c */
void family_key(const struct family *f, unsigned item, char out[NAME_BYTES]);
struct order order_any_of_family(struct trial *t, struct visit_of_client *v);
void order_put_read(const struct family *f, struct buf *words);
void order_answered(struct trial *t, const struct order *o, struct bytes reply);      /* empty: the connection was lost */
uint32_t family_check(struct trial *t, const struct order *read, struct bytes reply); /* returns the items that the reply shows */

/* visits.c */
int64_t visits_step(struct trial *t, struct server *s);
void visits_end(struct trial *t, struct server *s, bool has_died);

/* losses.c */
void losses_doubt_all(struct trial *t);
void losses_note_lacks(struct trial *t);
void losses_watch(struct trial *t);
void losses_note_given_up(struct trial *t, uint32_t index); /* if it has left or was forgotten since the last look */
void losses_note_end(struct trial *t, uint32_t index, bool has_died);
void losses_note_resync(struct trial *t, uint32_t index);
int64_t losses_agreed_us(const struct trial *t); /* all nodes have all writes from before; 0 while one is behind */

/* saves.c */
void saves_look(struct trial *t, uint32_t first, uint32_t end); /* these nodes, a group, agree now */
void saves_await_all(struct trial *t);
void saves_crash_in_move(struct trial *t); /* or soon after it */

/* operators.c */
void operators_act(struct trial *t);
void operators_forget_replaced(struct trial *t);
void operators_end_grace(struct trial *t, uint32_t index); /* of replaced members, if the node still waits for values */

/* calm.c */
void calm_await(struct trial *t, const char *after);
void calm_expect(struct trial *t, struct bytes reply, const char *wanted, const char *what); /* that the reply begins so */
bool calm_is_frozen(struct trial *t, uint32_t index);
void calm_expect_words(struct trial *t, struct bytes reply, const char *words, const char *what); /* a space for each line break */
void calm_run(struct trial *t, uint32_t index, const char *commands); /* with semicolons between them. None may fail */
/* The reply lasts until the node's next one. Empty: the run has failed. */
struct bytes calm_ask(struct trial *t, uint32_t index, const char *format, ...) __attribute__((format(printf, 3, 4)));
struct bytes calm_reply(struct trial *t, uint32_t index, const char *words); /* to the words that server_send has sent */

/* renames.c */
void renames_check(struct trial *t);

/* races.c */
struct race_leaf {
    struct bytes (*ask)(void *arg, struct bytes words);
    void *arg;
    uint32_t upstream;
};
void races_check(struct trial *t, const struct race_leaf *leaf); /* `leaf` may be NULL. Else there must be only one group */

/* plans.c */
void plans_cancel(struct trial *t, uint32_t index);   /* the running plan, if there is one */
void plans_overfill(struct trial *t, uint32_t index); /* drains a group into full ones, and cancels that */

/* rules.c */
void rules_act(struct trial *t, int64_t op);
void rules_follow(struct trial *t, struct server *s); /* gives the running node the operator's options */
void rules_await(struct trial *t);
void rules_take_back(struct trial *t);

/* backups.c */
void backups_take(struct trial *t, struct buf *file);
void backups_restore(struct trial *t, struct buf *file);
void logouts_make(struct trial *t);
void logouts_end(struct trial *t);   /* and checks that their keys can be written */
void logouts_check(struct trial *t); /* they are in force */

void large_keys_check(struct trial *t);
void stale_maps_check(struct trial *t);
void stale_maps_check_target(struct trial *t);

void ssds_look(struct trial *t, uint32_t index); /* after each step of its gossip */
bool ssds_break_one(struct trial *t);            /* false: none has values that are safe elsewhere */
void services_await_leader(struct trial *t);     /* of decided keys, if the run has voters */
void forwarding_check(struct trial *t);
void services_check(struct trial *t);
void watchers_check(struct trial *t);
void finals_begin_move(struct trial *t, uint32_t index);
void finals_settle(struct trial *t); /* waits until all is well after the faults, and lifts the memory limits */
void finals_scan(struct trial *t);
void finals_check(struct trial *t);

#endif
