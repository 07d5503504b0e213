/* The key report of ANNEAL KEY and the dashboard. It gives the state of one key on each reachable node, or why the key is gone.
 *
 * The report is a summary, and a line of name=value fields for each node (net/docs/monitoring.md). It is not routed. So it also works
 * while the key's group or the Raft leader is down, and finds a removal that happened before the key's slot moved.
 *
 * Threads: any, with no lock held. The caller checks the user's rights. */
#ifndef ANNEAL_NET_TOOLS_DOCTOR_KEY_REPORT_H
#define ANNEAL_NET_TOOLS_DOCTOR_KEY_REPORT_H

#include "net/clients/host.h"

#define KEY_REPORT_NAME_BYTES_MAX (64U << 10)

struct key_report *key_report_begin(struct host *h, unsigned database, struct bytes key);
bool key_report_is_done(struct key_report *r); /* all nodes have answered, or the time is over */
int64_t key_report_deadline_us(const struct key_report *r);
/* Appends the summary and the lines, each as a text (core/pack.h), and returns their count. A leaf has only a line for its own copy. */
size_t key_report_put(struct key_report *r, struct buf *texts);
void key_report_free(struct key_report *r);

/* ------------------------------------------------------------- key_answer.c */

/* One node's part of a report. */
struct key_answer {
    enum { ANSWER_NONE, ANSWER_ELSEWHERE, ANSWER_ABSENT, ANSWER_PRESENT } state; /* ELSEWHERE: the key does not belong on that node */
    enum { REMOVED_NEVER, REMOVED_BY_PEER, REMOVED_HERE } cause;                 /* as far as that node remembers */
    uint64_t digest;
    int64_t removed_ms, revoked_until_ms, deletes_ms, expiries_ms; /* the node remembers removals since the last two */
    struct bytes fields, why;
};
void key_answer_write(void *host, struct bytes question, struct buf *out); /* for node.inquiries; a question is: database key */
struct key_answer key_answer_read(struct bytes answer);

#endif
