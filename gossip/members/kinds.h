/* The kinds of messages: number on the wire, name, reader, flags. gossip/MESSAGES.md has their fields. Only gossip.c uses the readers.
 * The numbers 11 and 12 are reserved. */
#ifndef ANNEAL_GOSSIP_MEMBERS_KINDS_H
#define ANNEAL_GOSSIP_MEMBERS_KINDS_H

#include "gossip/gossip.h"

/* OPEN: a node that is not a member may send it. URGENT: clients wait for it, so any thread may read it (gossip_urgent). */
enum { KIND_OPEN = 1, KIND_URGENT = 2 };

#define MESSAGES(X)                                                                                                                        \
    X(0, MEMBERS, members_read, KIND_OPEN)                                                                                                 \
    X(1, DELTAS, publish_read, KIND_URGENT)                                                                                                \
    X(2, DIGEST, digest_read, 0)                                                                                                           \
    X(3, PULL, pull_read, 0)                                                                                                               \
    X(4, ANSWER, answer_read, 0)                                                                                                           \
    X(5, AUDIT, audit_read, 0)                                                                                                             \
    X(6, TAKEN, taken_read, 0)                                                                                                             \
    X(7, BUNDLE, bundle_read, 0)                                                                                                           \
    X(8, AWAITED, awaited_read, 0)                                                                                                         \
    X(9, POSTS, posts_read, KIND_URGENT)                                                                                                   \
    X(10, VIEWS, views_read, 0)                                                                                                            \
    X(13, MAXMEMORY, maxmemory_read, 0)                                                                                                    \
    X(14, COUNT, census_read, 0)                                                                                                           \
    X(15, COUNTED, census_answer_read, 0)                                                                                                  \
    X(16, ASK, ask_read, 0)                                                                                                                \
    X(17, TOLD, told_read, 0)                                                                                                              \
    X(18, AFTER, publish_read_after, 0)                                                                                                    \
    X(19, SEEK, fetch_read, KIND_URGENT)                                                                                                   \
    X(20, HELD, fetched_read, KIND_URGENT)                                                                                                 \
    X(21, USES, uses_read, 0)                                                                                                              \
    X(22, LACKING, lacking_read, 0)                                                                                                        \
    X(23, LACKED, lacked_read, 0)                                                                                                          \
    X(24, HISTORY, history_read, 0)                                                                                                        \
    X(25, PLAN, plan_read, 0)                                                                                                              \
    X(26, AGREED, agreed_read, 0)                                                                                                          \
    X(27, RECEIPT, receipt_read, KIND_URGENT)                                                                                              \
    X(28, STREAM, streams_read, KIND_URGENT)                                                                                               \
    X(29, ANNOUNCEMENT, announcement_read, 0)                                                                                              \
    X(30, CHUNK, chunk_read, 0)                                                                                                            \
    X(31, PROBE, probe_read, 0)                                                                                                            \
    X(32, ECHO, echo_read, 0)                                                                                                              \
    X(33, WANT, want_read, 0)                                                                                                              \
    X(34, QUERY, query_read, 0)                                                                                                            \
    X(35, HAD, had_read, 0)                                                                                                                \
    X(36, SUFFIX, suffix_read, 0)                                                                                                          \
    X(37, EXPRESS, express_read, 0)                                                                                                        \
    X(38, CLOCK, clock_read, 0)                                                                                                            \
    X(39, UNSENT, publish_read_unsent, 0)                                                                                                  \
    X(40, TOUCHED, touched_read, 0)                                                                                                        \
    X(41, NAME, key_names_read_question, 0)                                                                                                \
    X(42, NAMED, key_names_read_answer, 0)                                                                                                 \
    X(43, INQUIRY, inquiry_read, 0)                                                                                                        \
    X(44, RESPONSE, response_read, 0)                                                                                                      \
    X(45, HEARD, heard_read, 0)                                                                                                            \
    X(46, REPOSTS, reposts_read, 0)

#define X(number, name, reader, flags) MESSAGE_##name = (number),
enum message_kind { MESSAGES(X) MESSAGE_KINDS };
#undef X

struct message {
    struct wire_reader r; /* positioned after the kind */
    struct bytes bytes;
    struct replica_id sender;
    struct member *from; /* NULL: the sender is not a member */
    uint64_t kind;
};
_Static_assert(offsetof(struct message, r) == 0, "message_with casts a reader to its message");

/* A reader sets r->bad if the message is malformed. message_with(r) returns the message's metadata. */
typedef void message_reader(struct gossip *g, struct wire_reader *r, struct member *from);
static inline const struct message *message_with(const struct wire_reader *r) { return (const struct message *)r; }

struct kind_row {
    message_reader *read;
    unsigned flags;
};

#endif
