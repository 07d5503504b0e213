/* The shards that a script has locked. It keeps them until it ends, so scripts are atomic on their node.
 *
 * First the shards of KEYS are locked. A script may also use keys whose names it makes itself. Their shards are locked when it does, and that
 * must not end in two scripts that wait for each other (node.h has the rules). So there are three ways to run a script:
 *
 *   light    It never waits for a shard while it holds one. If it would have to, it begins anew in the other way. That is possible because it
 *            has written nothing yet: its first write takes the lock node->growing, if no other thread has it.
 *   heavy    It takes node->growing before it locks the first shard. Then it may wait for any shard.
 *   confined It can use no other keys (net/script/confined.h), so it never takes node->growing.
 *
 * So of the scripts that are not confined, one that writes runs at a time, as in Redis. Those that wrote the last time begin in the heavy way at
 * once.
 *
 * Other clients do not wait for a slow script. Once it says that it is slow (holding_slow), commands that need its shards are set aside, and gossip
 * comes back to them later. In turn, a script that has not written yet is set aside if it needs a shard of a slow one.
 *
 * All writes of a script have the same clock, like those of a transaction. If a shard that is locked later has seen a later clock, the writes
 * from then on have that one. */
#ifndef ANNEAL_NET_COMMANDS_HOLDING_H
#define ANNEAL_NET_COMMANDS_HOLDING_H

#include "net/engine/touching.h"

struct holding {
    struct call *call; /* EVAL and its kin */
    bool every;        /* EXEC has locked all shards, and will unlock them */
    bool heavy;        /* this thread has node->growing */
    bool is_confined;  /* set it after holding_begin */
    bool writes;       /* the script has begun to write */
    bool slow;         /* it has said so */
    bool waits;        /* it may wait for slow scripts: it has a thread of its own */
    uint64_t clock;    /* of its writes */
    bool backed_up;    /* a backup ran when it began, so `touching` has all its keys */
    struct touching touching;
    struct purges_view purges;
    size_t count;
    uint32_t shards[NODE_SHARDS_MAX];        /* in the order in which they were locked */
    uint64_t held[(NODE_SHARDS_MAX + 63) / 64]; /* one bit for each shard */
};

enum held {
    HELD,
    HELD_NOT,  /* the script must begin anew, and be heavy */
    HELD_SLOW, /* the script must begin anew, once a slow script has ended */
};
/* Locks the shards of the call's keys. If it does not return HELD, nothing is locked. */
enum held holding_begin(struct holding *h, struct call *call, bool heavy, bool waits) MUST_CHECK;
/* Before a command of the script runs: locks the shards that it needs. */
enum held holding_add(struct holding *h, struct call *command) MUST_CHECK;
void holding_slow(struct holding *h);
/* A slow script calls this often, between commands (lattice/access/loans.h). */
void holding_lend(const struct holding *h);
/* Unlocks all shards. Peers get the writes to each of them in one piece. */
void holding_end(struct holding *h);

#endif
