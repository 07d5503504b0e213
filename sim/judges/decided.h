/* Runs with voters. All keys of the databases 7 to 9 are decided, and the other judges use lower ones as ever.
 *
 *   voters.c      runs the shipped voters on the nodes
 *   callers.c     clients that use decided keys on all nodes at once
 *   entities.c    their commands, and the history of each key
 *   other_commands.c    clients that send commands of all types
 *   voter_changes.c   an operator who changes the voters, and replaces those that have lost their disks
 *   verdicts.c    the checks after the faults */
#ifndef ANNEAL_SIM_DECIDED_H
#define ANNEAL_SIM_DECIDED_H

#include "net/decided/voting.h"
#include "sim/connection/connection.h"
#include "sim/judges/history.h"
#include "sim/judges/run.h"

#define DECIDED_DATABASE 7
#define CALLERS 2 /* of each node */
#define PIPELINE_MAX 3U
#define OPS_IN_USE 30U /* of a history; the rest is for the last reads */
#define ENTITIES_MAX 400U

enum entity_kind { ENTITY_REGISTER, ENTITY_PAIR, ENTITY_COUNTER, ENTITY_LOCK, ENTITY_QUEUE, ENTITY_KINDS };

struct entity {
    enum entity_kind kind;
    uint64_t seen; /* the value that a client has heard of last */
    struct history history;
};

/* An operation that waits for its replies. */
struct order {
    const struct form *form;
    struct entity *entity;
    struct operation *op;
    unsigned replies; /* that are still to come */
    bool was_refused; /* one of them */
};

struct decided {
    struct rng rng;
    bool is_calm; /* clients and the operator begin nothing new */
    struct decided_node {
        struct voting *voting; /* NULL: the node is down, or has `voter no` */
        struct store store;    /* its voter's */
        bool is_open;
        int64_t tick_us;
        struct connection own; /* of the operator, and of the checks */
        struct caller {
            struct connection connection;
            struct order orders[PIPELINE_MAX];
            unsigned count, answered;
            int64_t next_us;
        } callers[CALLERS];
        struct sundries {
            struct connection connection;
            unsigned replies; /* that are still to come */
            int64_t next_us;
        } sundries;
    } nodes[WORLD_NODES_MAX];
    uint64_t most_bytes; /* that decided keys have taken on any voter */
    struct entity *in_use[ENTITY_KINDS];
    struct entity entities[ENTITIES_MAX];
    unsigned entity_count;
    struct {
        bool waits;  /* for a reply */
        uint32_t at; /* of this node */
        int64_t look_us, change_us, give_up_us;
        int64_t doubt_us;             /* until then a command without a reply may go on */
        bool is_whole;                /* all voters have their logs, and no change is under way */
        size_t least;                 /* voters that have their logs, in any membership that may be in force; 0 after the loss of a disk */
        struct membership membership; /* when it was last whole */
    } admin;                          /* the operator */
};

/* voters.c. These do nothing in runs without voters. */
void voters_open(struct run *r);
void voters_close(struct run *r);
void voters_configure(const struct run *r, uint32_t index, struct config *config);
int64_t voters_step(struct run *r, uint32_t index, unsigned part); /* inside the node's code */
void voters_lost(struct run *r, uint32_t index, bool died);        /* before client_lost */
static inline bool may_vote(const struct run *r, uint32_t index) { return index < r->swarm.voters + r->swarm.spares; }
int64_t decided_timeout_ms(const struct run *r);
/* These use the node's own connection, which drops what it had before. False: the node is down. */
bool voters_send(struct run *r, uint32_t index, void (*put)(struct connection *c, void *arg), void *arg);
void voters_hang_up(struct run *r, uint32_t index);

/* callers.c and other_commands.c. The steps run inside the node's code, and return when to call again. */
int64_t other_commands_step(struct run *r, uint32_t index);
int64_t callers_step(struct run *r, uint32_t index);
bool callers_are_idle(const struct run *r);

/* entities.c */
struct entity *entity_to_use(struct decided *d); /* NULL: there is no room for another one */
/* These begin an operation and put its commands: any; the transaction that follows a WATCH; and a read of the whole entity. */
struct order order_any(struct run *r, uint32_t index, struct entity *e, struct connection *c, bool is_last);
struct order order_after_watch(struct run *r, const struct order *watch, struct connection *c);
struct order order_reading(struct run *r, uint32_t index, struct entity *e, struct connection *c);
bool order_watches(const struct order *order);
/* Takes the replies that are there. True: the order has ended. */
bool order_hears(struct run *r, struct order *order, struct connection *c);
void entities_check(struct run *r); /* all histories are linearizable */

/* voter_changes.c */
void voter_changes_acts(struct run *r);
/* True if the voters can do without the node's disk. The caller then throws it away. */
bool voter_changes_allows_loss(struct run *r, uint32_t index);
void voter_changes_explain(struct run *r); /* prints the announcements */
uint32_t node_of_member(const struct raft_member *member);

/* verdicts.c. These do nothing in runs without voters. */
void verdicts_calm(struct run *r);                 /* before check_settled */
void verdicts_settled(struct run *r);              /* after check_settled */
void verdicts_last(struct run *r);                 /* after all other checks */
bool verdicts_wait(struct run *r, int64_t end_us); /* lets a moment pass. False: the time is over, or the run has failed */
/* `words` ends with NULL. Returns the reply, which is empty if the connection is closed. */
struct bytes verdicts_ask(struct run *r, uint32_t index, const char **words, int64_t within_us);

void voter_operation_check(struct run *r); /* voter_operation.c: slow disks, and a rolling restart */

#endif
