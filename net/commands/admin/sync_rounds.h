/* Finds the keys that an export must read again, by the rounds of a backup (net/backup/take.c): those that RENAME and other writes of
 * several keys have touched during the last pass, on any member that is up. No shard may be locked. */
#ifndef ANNEAL_NET_COMMANDS_ADMIN_SYNC_ROUNDS_H
#define ANNEAL_NET_COMMANDS_ADMIN_SYNC_ROUNDS_H

#include "gossip/services/catch_up.h"
#include "gossip/services/touched.h"
#include "net/commands/engine/command.h"

/* Starts as {0}. */
struct sync_rounds {
    enum { ROUND_IDLE, ROUND_POLLS, ROUND_CATCHES_UP } stage;
    struct touched_poll poll; /* has the key ranges of the next pass; empty: all keys */
    struct catch_up catch_up;
    uint64_t members;
    int64_t began_us, read_us, pass_us; /* the start of the last round and pass; the length of the pass before */
    bool is_impatient;                  /* a member has not answered in time */
    const char *doubt;                  /* why the file may lack a renamed key; NULL: no doubt */
};

enum round_result { ROUND_WAITS, ROUND_READS, ROUND_DONE };
/* Call it before the first pass and after each, until it does not wait. */
enum round_result sync_rounds_next(const struct call *call, struct sync_rounds *r);
void sync_rounds_end(struct node *node, struct sync_rounds *r); /* idempotent */

#endif
