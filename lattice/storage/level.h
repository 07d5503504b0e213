/* Format levels. A cluster has one level, and its nodes write and send only what that level allows. So nodes of two releases can run
 * side by side until ANNEAL UPGRADE raises the level. A node reads all levels that it knows, whatever its own is. */
#ifndef ANNEAL_LATTICE_LEVEL_H
#define ANNEAL_LATTICE_LEVEL_H

enum { LEVEL_FIRST = 1, LEVEL_SECOND, LEVEL_THIRD, LEVEL_HIGHEST = LEVEL_THIRD };

/* The level that each ability needs. Code compares a level with the ability that it guards. */
enum {
    LEVEL_LIFETIMES = 2,       /* writes say under which expiry they were made, and fields have TTLs */
    LEVEL_TIME_IN_DIGESTS = 2, /* a digest has its sender's time */
    LEVEL_RECEIPTS = 2,        /* peers confirm the writes that WAIT waits for, without a digest */
    LEVEL_SLICED_COPIES = 2,   /* a large COPY or RENAME fills a hidden key in slices */
    LEVEL_RAFT = 2,            /* decided keys: the Raft log, its snapshots and its backups */

    LEVEL_FAR_LINKS = 3,       /* between regions: traffic classes, flow control, resumed answers, one sender of a large key */
    LEVEL_FAR_GHOSTS = 3,      /* a delta for another region may have ghosts, whose values are fetched later */
    LEVEL_EXPRESS = 3,         /* logouts and purges overtake other writes */
    LEVEL_CLOCK_TABLES = 3,    /* CLOCK messages measure clocks, instead of member tables and digests */
    LEVEL_GRACE = 3,           /* a member that returns within its grace period keeps its writes */
    LEVEL_MESSAGE_ORDER = 3,   /* a published message names the writes that must arrive before it */
    LEVEL_DELTA_BASES = 3,     /* a change names the write that began its key */
    LEVEL_COUNTER_RESETS = 3,  /* a delta names the resets of counters that its writer had */
    LEVEL_FIELD_ORDER = 3,     /* messages have the order of a hash's fields */
    LEVEL_MARKED_DELETES = 3,  /* a delta says that a removal is a client's delete */
    LEVEL_SAFE_EVICTION = 3,   /* members report which values they have and have logged, and an eviction has its cause */
    LEVEL_EVICTED_NAMES = 3,   /* peers send the names of keys that this node has only as ghosts */
    LEVEL_SLICES = 3,          /* a large key is hidden while it is deleted or transferred in slices */
    LEVEL_REVIVAL = 3,         /* a write to a key that only seemed expired keeps the old content */
    LEVEL_UNREVOKE = 3,        /* a revocation can be ended early */
    LEVEL_FILE_LOADS = 3,      /* a member reports that it loads a file of Redis */
    LEVEL_BACKUPS = 3,         /* members report the keys that transactions touch during a backup */
    LEVEL_IDLE_MARKS = 3,      /* a process that seldom writes leaves a mark in the object store */
    LEVEL_ANNOUNCED_PORTS = 3, /* members report their addresses for Sentinel's clients */
    LEVEL_RAFT_PARTS = 3,      /* decided keys are stored, exported and restored in parts */
    LEVEL_VOTER_REPORTS = 3,   /* voters announce their room and sync times, and log keyspace events */
    LEVEL_RULE_CHANGES = 3,    /* a change of decided-keys has its phases in the Raft log */
    LEVEL_FORWARD_REPORTS = 3, /* forwarded commands report statistics, tokens, events and dependencies */
    LEVEL_FORWARD_PIECES = 3,  /* long forwarded requests and replies go in pieces, with backpressure */
    LEVEL_CROSS_GROUP = 3,     /* RENAME and COPY across groups */
    LEVEL_SAFE_MIGRATION = 3,  /* a migration checks room and durability, records its copies, and takes revocations along */
    LEVEL_LATE_WRITES = 3,     /* writes by a stale slot map follow their key to its new group */
};

struct shard;
/* Any thread may call these, without the shard's lock. A new shard has LEVEL_FIRST. shard_reset keeps the level. */
unsigned shard_level(const struct shard *shard);
void shard_set_level(struct shard *shard, unsigned level);

#endif
