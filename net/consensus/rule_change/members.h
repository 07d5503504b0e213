/* The leader's streams to the participants of one attempt (participant.h). Nodes with the same slots are a group. Its node with the most
 * memory is its **delegate**, which reads and writes the keys for it. */
#ifndef ANNEAL_NET_CONSENSUS_RULE_CHANGE_MEMBERS_H
#define ANNEAL_NET_CONSENSUS_RULE_CHANGE_MEMBERS_H

#include "net/consensus/rule_change/participant.h"
#include "net/routing/locating/slots.h"

struct rule_member {
    uint64_t node, stream; /* stream 0: it takes no part */
    bool is_self, has_joined, has_more;
    unsigned unanswered;
    struct gossip_token token;
    uint64_t maxmemory, warm_bytes, cold_bytes, keys; /* the last three count the keys that become decided */
    uint64_t order;                                   /* a hash of its order of databases */
    struct slot_set slots;
    struct rule_member *delegate; /* NULL: it takes no part, or has no slots */
};

struct rule_members {
    struct mailbox mail;
    struct rule_member *at;
    size_t count;
    uint64_t missing; /* a member of the cluster that takes no part, or 0 */
    int64_t progress_us;
    char obstacle[200];
};
#define RULE_MEMBERS_EACH(m, all) for (struct rule_member * (m) = (all)->at; (m) && (m) < (all)->at + (all)->count; (m)++)

/* The functions that return false have set `obstacle`. */
bool rule_members_fail(struct rule_members *all, uint64_t node, const char *what); /* node 0: `what` is the whole sentence */
bool rule_members_are_complete(struct rule_members *all);
bool rule_members_have_one_order(struct rule_members *all); /* of databases */

void rule_members_connect(struct rule_members *all, bool only_self);
void rule_members_disconnect(struct rule_members *all);
void rule_members_ask(struct rule_members *all, struct rule_member *m, enum rule_request kind, uint64_t number, struct bytes text);
void rule_members_ask_all(struct rule_members *all, enum rule_request kind, uint64_t number, struct bytes text);
void rule_members_ask_to_await(struct rule_members *all, bool delegates); /* asks either the delegates or all other members */
void rule_members_ask_to_hold(struct rule_members *all);                  /* each member saves its delegate's writes */
/* Reads the answers that have come, and passes their batches to `take`. */
bool rule_members_read(struct rule_members *all, int64_t now_us, bool (*take)(void *arg, struct bytes batch), void *arg);
const struct rule_member *rule_members_awaited(const struct rule_members *all); /* NULL: all have answered */
bool rule_members_choose_delegates(struct rule_members *all);                   /* members that have not answered JOIN are left out */

#endif
