/* A forwarded command shows in MONITOR, SLOWLOG, LATENCY, ACL LOG and INFO at its client's node, and only there. So the node that runs it
 * collects these records in a **report** (session->report), which goes back with the reply.
 *
 *   report := misses hits record*                                    packed as in core/pack.h
 *   record := RAN name is-quick microseconds missed lines count argument*     name: of a command in a transaction, else empty
 *           | FAILED name has-run error                              a command in a transaction
 *           | MISSED                                                 in place of the RAN of an untimed read that missed
 *           | DENIED reason in-script object
 *           | DEPENDENCIES items                                     for a leaf (dependencies.h)
 *
 * Only the session's thread calls these functions. */
#ifndef ANNEAL_NET_ENGINE_REPORT_H
#define ANNEAL_NET_ENGINE_REPORT_H

#include "net/engine/command.h"
#include "net/users/denials.h"

struct command_report {
    bool is_monitored;
    bool is_untimed;            /* fast commands get no RAN record */
    int64_t slower_us;          /* slowlog-log-slower-than of the client's node */
    uint64_t looked[2], missed; /* as in counts.h */
    struct buf records;
};

/* A command that has ended. */
struct command_record {
    const struct command *command;
    bool is_quick, is_queued;
    int64_t took_us;
    uint64_t missed;
    struct bytes lines;        /* for MONITOR */
    struct slow_command *slow; /* for SLOWLOG, or NULL. A function that gets the record takes it over */
};

/* Defined in slowlog.c. */
void command_show(struct session *s, const struct command_record *record); /* in MONITOR, SLOWLOG and LATENCY; the caller counts the call */
void command_show_slow(struct session *s, const struct command_record *record); /* only in SLOWLOG and LATENCY */
int64_t command_slower_us(const struct session *s);                             /* the threshold of SLOWLOG for this client */
void command_choose_timing(struct session *s);                                  /* sets session->timing */

void report_ran(struct command_report *r, const struct command_record *record);
void report_untimed(struct command_report *r);
void report_failed(struct command_report *r, const struct command *queued, struct bytes error, bool has_run);
void report_denied(struct command_report *r, enum denied reason, bool in_script, struct bytes object);
void report_dependencies(struct command_report *r, struct bytes items);
void report_add(struct command_report *to, const struct command_report *from);
void report_clear(struct command_report *r);
void report_pack(const struct command_report *r, struct buf *out); /* packs the report as one text */

enum report_of {
    REPORT_OF_WHOLE,     /* the request was the whole command, which is counted even if the report is empty */
    REPORT_OF_PART,      /* the command is counted when it ends, with the time of its slowest part (wait.worked_us) */
    REPORT_OF_LATE_PART, /* the command was counted when it was sent. Its time is added, and its first slow part is logged */
};
/* Shows the report of a request that the client's `command` has caused. A remote session passes the report on instead. */
void report_show(struct session *s, const struct command *command, enum report_of of, struct bytes report);

/* A leaf gets no reports, since its commands must be logged on the member. The leaf gets copies of the SLOWLOG entries, which any thread
 * may show while the client waits for `command`. */
void report_pack_slow(const struct command_record *record, struct buf *out);
void report_show_slow(struct session *s, const struct command *command, struct bytes entries);

/* A read of a hot copy counts as the same hit or miss as the read that made the copy. The returned byte encodes which. */
uint8_t report_lookup(struct bytes report);
void report_repeat_lookup(const struct call *call, uint8_t lookup);

#endif
