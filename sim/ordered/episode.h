/* The state of a run with ordered commands. Only the files of this folder include this header.
 *
 * A run is a series of **episodes**. In each, clients use new keys, one fault comes and goes, and the keys are judged when all nodes agree.
 *
 *   episodes.c     the course of a run
 *   faults.c       causes the fault, and says which commands it may disturb
 *   clients.c      sends pipelines, and checks that they are answered in time
 *   shared_keys.c  registers, locks, counters and queues that clients of several nodes use
 *   own_keys.c     local and ordered commands of one client on one key
 *   verdicts.c     judges the history of a shared key */
#ifndef ANNEAL_SIM_ORDERED_EPISODE_H
#define ANNEAL_SIM_ORDERED_EPISODE_H

#include "sim/groups/trial.h"
#include "sim/judges/history.h"
#include "sim/ordered/episodes.h"

#define CLIENTS_PER_NODE 3U
#define QUESTIONS_MAX 6U /* in a pipeline */
#define KEYS_IN_USE 6U
#define SHARED_KEYS_MAX 400U /* in an episode */
#define NEVER_US (INT64_MAX / 2)

/* In the order of --ordered_fault. */
enum episode_fault {
    FAULT_NONE = 1,
    FAULT_STOP,
    FAULT_ROLLING_RESTART,
    FAULT_CRASH,
    FAULT_FREEZE,
    FAULT_BROKEN_LINK,
    FAULT_PARTITION,
    FAULT_MIGRATION,
    FAULT_IDLE, /* clients pause until delegations end */
};

enum shared_kind { SHARED_REGISTER, SHARED_LOCK, SHARED_COUNTER, SHARED_TEXT, SHARED_QUEUE, SHARED_KINDS };

/* Only ordered commands write it. A set of nodes has a bit for each. */
struct shared_key {
    enum shared_kind kind;
    unsigned number;
    uint32_t allowed, users; /* the nodes whose clients may ever use it, and those that do now */
    uint64_t forms;          /* a bit for each form of command that they use now */
    unsigned open;           /* commands that wait for their reply */
    uint64_t last_value;     /* that a client has written or read */
    uint64_t blocking;       /* a bit for each operation that is a blocking pop */
    struct history history;
    struct { /* the key that a lock guards. Its holders read and write it with local commands */
        uint64_t value;
        uint32_t writer;
        bool is_unsure;
        int64_t stale_us; /* when a holder first read another value; 0: never */
    } data;
};

struct episode;
struct episode_client;

/* One command, or several of which only the last reply matters. */
struct question {
    /* The reply is empty unless the outcome is OUTCOME_DONE. */
    void (*on_end)(struct episode *e, struct episode_client *c, const struct question *q, enum outcome outcome, struct bytes reply);
    const char *words; /* see episode_ask */
    const void *form;  /* for on_end */
    struct shared_key *key;
    unsigned key_number;
    uint64_t value, expected;
    struct operation *op; /* NULL: it is in no history */
    int64_t blocks_us, sent_us;
    unsigned replies_left;
    bool is_refused;
};

struct episode_client {
    struct connection connection;
    uint32_t node;
    struct question questions[QUESTIONS_MAX];
    unsigned count, answered;
    int64_t next_us;
    void (*go_on)(struct episode *e, struct episode_client *c); /* sends the next pipeline at once; NULL: the client pauses */
    bool reconnects;                                            /* after this pipeline */
    struct {                                                    /* for go_on */
        struct shared_key *key;
        const struct operation *op;
        uint64_t value;
        int64_t watched_us;
    } shared;
    struct {
        const struct own_step *next;
        unsigned key_number;
        bool is_pipelined, is_given_up;
    } own;
};

struct episode_node {
    struct episode_client clients[CLIENTS_PER_NODE];
    struct shared_key *last_key;
    int64_t down_us, back_us; /* its stop, crash or freeze in this episode */
    bool takes_no_clients;
};

struct episode {
    struct trial *trial;
    const struct swarm *swarm;
    struct episode_node *nodes;
    bool has_clients;
    uint64_t sessions;
    unsigned key_numbers;
    struct shared_key *keys, *in_use[KEYS_IN_USE];
    unsigned key_count;
    int64_t settled_us; /* until then, better candidates may replace the first sequencer */
    enum episode_fault fault;
    int64_t begin_us, end_us; /* of the fault, or NEVER_US */
    uint32_t victim;
    uint32_t side; /* the nodes on one side of a partition; else 0 */
    bool is_drained;
    struct episode_counts counts;
};

static inline int64_t episode_now(const struct episode *e) { return trial_now(e->trial); }
static inline uint32_t episode_draw(struct episode *e, int64_t below) { return trial_draw(e->trial, below); }
static inline uint32_t episode_all_nodes(const struct episode *e) { return (1U << e->trial->nodes) - 1; }
static inline bool episode_has_groups(const struct episode *e) { return e->swarm->groups > 1; }

/* episodes.c */
void episode_say(const struct episode *e, const char *format, ...) __attribute__((format(printf, 2, 3)));
void episode_pass(struct episode *e, int64_t for_us);

/* faults.c */
void episode_draw_fault(struct episode *e);
void episode_cause_fault(struct episode *e); /* returns when it is over */
const char *episode_fault_name(const struct episode *e);
int64_t episode_trip_us(const struct episode *e);                                             /* the longest round trip */
int64_t episode_resume_us(const struct episode *e);                                           /* service resumes so long after a fault */
bool episode_is_down(const struct episode *e, uint32_t node, int64_t from_us, int64_t to_us); /* or has just come back */
bool episode_may_fail(const struct episode *e, uint32_t node, int64_t sent_us, enum outcome outcome);
bool episode_may_be_stale(const struct episode *e); /* a local read that is forwarded to another group */

/* clients.c */
struct trial_clients episode_clients(struct episode *e);
/* Adds a question to the pipeline. Its words have single spaces between them, and ";" between commands. K stands for the key, X and D for
 * two other keys of its slot, V for the value, E for the expected one, and $NAME for a script.
 * One L may stand for V with padding, which reaches other regions after its write. */
void episode_ask(struct episode *e, struct episode_client *c, struct question q);
void episode_await_clients(struct episode *e);
void episode_disconnect_clients(struct episode *e, uint32_t node); /* of a node that has handed over */
/* The numbers in a reply: OK is 1, and a null is 0. Returns how many there are. */
unsigned episode_numbers(struct bytes reply, uint64_t out[ITEMS_MAX]);
uint64_t episode_number(struct bytes reply); /* the first of them, or 0 */

/* shared_keys.c */
void shared_keys_use(struct episode *e, struct episode_client *c); /* may ask nothing */
void shared_keys_replace(struct episode *e);
void shared_keys_read_last(struct episode *e, struct shared_key *k);

/* own_keys.c */
void own_keys_use(struct episode *e, struct episode_client *c);

/* verdicts.c */
void episode_judge(struct episode *e, const struct shared_key *k);

#endif
