/* Estimates each member's clock, whatever the delay (clocks.c). time.c derives the cluster time from them. */
#ifndef ANNEAL_GOSSIP_MEMBERS_CLOCKS_H
#define ANNEAL_GOSSIP_MEMBERS_CLOCKS_H

#include "gossip/members/kinds.h"

#define CLOCK_AGREE_MS 1000 /* clocks agree if they differ by no more than this */
#define CLOCK_STEADY_MS 10  /* smaller differences do not change the time */

/* An offset says by how much a member's wall clock is ahead of this node's monotonic clock. */
struct clock_heard {
    bool heard, known; /* heard: a message carried the clock; known: offset_ms is more than a guess */
    bool is_indirect;  /* learned from other members */
    int64_t offset_ms;
    int64_t least_ms, heard_us; /* the lower bound that the last message gave, and when */

    int64_t reported_gap_ms; /* by how much the clocks in the member's last table looked behind */
    int64_t asked_us;        /* when the member was last asked for its clock; 0: never */
    int64_t answered_us;     /* the send time of the last answered request */
};

/* True if the last message was late by more than a second, or the clock was set back. An answer will tell which. */
static inline bool clock_is_doubted(const struct clock_heard *c) { return c->offset_ms - c->least_ms > CLOCK_AGREE_MS; }

void clocks_write_own(struct gossip *g, struct wire_writer *w); /* for digests */
/* Returns the approximate cluster time at which the digest was sent. */
int64_t clocks_read_own(struct gossip *g, struct wire_reader *r, struct member *from);
void clocks_write(const struct gossip *g, struct wire_writer *w); /* the clocks of others, for member tables */
void clocks_read(struct gossip *g, struct wire_reader *r, uint64_t answered);
void clocks_ask(struct gossip *g, struct member *m); /* asks a member for its clock, if that is due */
bool clocks_are_awaited(const struct gossip *g);     /* this node's clock may be far ahead, and the first answers will tell */
message_reader clock_read;

#endif
