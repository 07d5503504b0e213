/* Applications that use keys with a time to live, and judges that know only what the manual promises to them. See apps.c. */
#ifndef ANNEAL_SIM_APPS_H
#define ANNEAL_SIM_APPS_H

#include "core/bytes.h"

#define APP_COUNTS(X)                                                                                                                      \
    X(taken, "writes of applications that were taken")                                                                                     \
    X(whole, "sessions and rate limiters that had all their writes")                                                                       \
    X(prolonged, "sessions that were there after their first expiry")                                                                      \
    X(outlived, "sessions that were there after a node had missed their prolongation")                                                     \
    X(sessions_ended, "sessions that had ended")                                                                                           \
    X(mortal, "rate limiters that had an expiry")                                                                                          \
    X(met_an_end, "rate limiters that had ended, though a write had met a DEL or a new window")                                            \
    X(revived, "sessions that were whole after a write on a node that took them for expired")                                              \
    X(adds_won, "writes under an expiry that were there after a concurrent DEL")                                                           \
    X(hits, "settings and pages that had the expiry of their SET")                                                                         \
    X(winners, "winners of concurrent SETs that had their own expiry")                                                                     \
    X(noticed, "expiries of which a subscriber and a tracking client heard in time")                                                       \
    X(noticed_apart, "expiries of which they heard while a member was unreachable")                                                        \
    X(swept, "nodes that kept no expired key once all members were reachable")                                                             \
    X(fields_prolonged, "fields that were there after their first expiry")                                                                 \
    X(fields_mortal, "fields of rate limiters that had an expiry after a delete")                                                          \
    X(logouts_held, "logouts that held against a concurrent update")                                                                       \
    X(logouts_shown, "deleting nodes that had a void update and did not show it")                                                          \
    X(logouts_restarted, "logouts that held although their node or the writer had restarted")                                              \
    X(old_strings, "strings that did not outlive a later DEL which had not seen them")                                                     \
    X(logins_stayed, "keys and fields that were created beside a concurrent DEL, and stayed")                                              \
    X(saves, "hashes that were there after concurrent saves by DEL and HSET")                                                              \
    X(scores, "scores that a later concurrent ZADD with a condition left alone")                                                           \
    X(claims_refused, "values that a later concurrent NX left alone")                                                                      \
    X(claims_granted, "values of an NX that stayed after the value before was deleted or had expired")                                     \
    X(excused, "keys of applications that may have been lost with a node")

struct app_counts {
#define X(name, help) uint64_t name;
    APP_COUNTS(X)
#undef X
};

struct run;
struct client;

/* apps.c. In runs without applications, r->apps is NULL and these do nothing. */
void apps_open(struct run *r);
void apps_close(struct run *r);
void apps_tick(struct run *r);                /* before each command: nodes remove expired keys, as often as the server does */
void apps_act(struct run *r, uint32_t index); /* a client of an application uses this node */
/* Before and after the node flushes database 0. */
void apps_flush_begins(struct run *r, uint32_t index);
void apps_flush_ends(struct run *r);
void apps_settle(struct run *r); /* all faults are over: lets the seconds pass in which expired keys must go, and checks that */
void apps_judge(struct run *r);  /* all nodes agree: judges all keys on all nodes */
bool hears_all_members(struct run *r, uint32_t index);

/* notices.c */
struct notices;
struct notices *notices_new(void); /* free it with mem_free */
void notices_forget(struct notices *n);
void notices_act(struct run *r, struct notices *n, uint32_t index, int64_t life_ms);
void notices_judge(struct run *r, struct notices *n, uint32_t index); /* the node has just looked for expired keys */
void notices_hear(struct client *c, struct bytes message);

#endif
