/* Revocations: keys that stay absent until a given time, whatever is written to them.
 *
 * Example: node a revokes the key sess:1 for an hour, because its user has logged out. Node b has not heard of that yet, and writes sess:1. Merged
 * like any other write, this one would bring the session back. Instead, each node that knows the revocation removes it, however late it arrives.
 *
 *   a revocation   is an expiry without a value. Its name is that of the key, behind a head that clients cannot say (database.h). So it is merged,
 *                  sent, compared, logged and stored like any expiry, and of concurrent ones the latest counts.
 *   a write        is void if its clock is before the end of the revocation. A node that finds a void value removes it by a write of its own, like
 *                  a client's DEL. So merges know nothing of revocations, and nodes with equal writes have equal content.
 *   the end        A revocation stays after its end until no void write can arrive any more: all members have applied it, and then all that was
 *                  written until they had. Three rounds of stability (forget.c) take care of that.
 *   its stamp      is the clock of that expiry: the millisecond in which it was made, and its owner (quotas.h). Copies keep the stamp.
 *   a lift         ends a revocation early (UNREVOKE). It is such an expiry, too, with the head twice. Its time is the new end, and it cancels
 *                  the revocations that were made until its clock. So a late copy changes nothing, and a later REVOKE counts.
 *   an import      backdates its stamps and lifts by a year. So its lifts cancel no client's revocation, not even one that is still on its way,
 *                  and the client owns a key that both have revoked.
 *
 * DEL removes the value only. FLUSHALL removes every write that its node has seen, and so writes the revocations again.
 *
 * The shard finds revocations in a table of its own, by the hash of the key. Only a lift lowers an end there, so it also bridges the moment when one
 * revocation was replaced by a longer one that has not arrived yet.
 *
 * Threads: hold the shard's lock. */
#ifndef ANNEAL_LATTICE_REVOKED_H
#define ANNEAL_LATTICE_REVOKED_H

#include "core/table.h"
#include "lattice/invalidation/quotas.h"
#include "lattice/values/database.h"
#include "lattice/values/dot.h"

struct shard;
struct key;
struct key_ref;

struct revocation {
    uint64_t key_hash;
    uint64_t own_hash; /* of the revocation's own name */
    int64_t until_ms;
    uint64_t stamp;    /* the latest one; 0: it is lifted */
    struct lift *lift; /* NULL: there was none */
    uint32_t goes_at;  /* the round from which it may be removed; 0: it has not ended yet */
    uint32_t bytes : 31;     /* about the memory that it takes, with its key */
    uint32_t of_unknown : 1; /* made here, for a key that this node did not know */
};

/* Part of a shard. Starts as {0}. */
struct revoked {
    struct table table;        /* of struct revocation, by the hash of the key */
    struct quotas quotas;
    struct key_until {
        uint64_t key_hash;
        int64_t until_ms;
    } *arrived;                /* keys that may have void values since the last shard_remove_void */
    size_t arrived_count, arrived_cap;
    uint64_t bytes;            /* of all */
    uint64_t waiting;          /* revocations that have ended */
    uint32_t round;            /* all members have applied what was applied here at the round before */
    struct vclock round_at;    /* what was applied here when this round began */
    int64_t look_ms;           /* when to look again for revocations that others have removed */
};

/* NULL: the key is not revoked, or no longer. */
struct revocation *revoked_find(const struct shard *shard, uint64_t key_hash);
/* Something has arrived from elsewhere for the key with this name and hash: a value, a ghost (without a name), or a revocation. */
void revoked_arrives(struct shard *shard, struct bytes name, uint64_t key_hash);
static inline bool revoked_concerns(const struct revoked *r, struct bytes name) {
    return r->table.count || database_of(name) == DATABASE_REVOKED;
}
/* Writes a revocation that another node has made, unless it has ended or one as long is here. Call shard_remove_void next. */
void shard_join_revocation(struct shard *shard, struct bytes key, int64_t until_ms, uint64_t stamp, int64_t now_ms);
/* Ends the key's revocation now. False: it has none. */
bool shard_unrevoke(struct shard *shard, struct key_ref ref, int64_t now_ms);
void shard_unrevoke_imported(struct shard *shard, struct key_ref ref, int64_t now_ms); /* only what an import has revoked */
/* Call it before a client writes the key. A node that got the write before it has heard of the key's lift would remove it. */
void shard_repeat_lift(struct shard *shard, uint64_t key_hash, int64_t now_ms);
/* Call it when stored data are loaded. They may have a revocation and its removal, but not the lift in between. */
void shard_end_removed_revocations(struct shard *shard, int64_t now_ms);

struct revoked_key {
    struct bytes name; /* as stored */
    int64_t until_ms;  /* may have passed */
    unsigned owner;
    struct dot dot; /* of the revocation; {0}: it has several */
};
typedef void revoked_visit(void *arg, const struct revoked_key *key);
/* Cursors are those of table_scan. `visit` must not write. */
uint32_t shard_scan_revocations(const struct shard *shard, uint32_t cursor, size_t want, revoked_visit *visit, void *arg);

/* True if `key` is a revocation that has ended and must stay. */
bool revoked_stays(struct shard *shard, const struct key *key);
/* Forgets revocations that are not there any more, from time to time. */
void revoked_tidy(struct shard *shard, int64_t now_ms);
/* `stable` is that of shard_stable. */
void revoked_stable(struct shard *shard, const struct vclock *stable);
/* For FLUSHALL: copies all revocations, and writes them again. revoked_write frees the copy. */
void revoked_copy(const struct shard *shard, struct buf *out);
void revoked_write(struct shard *shard, struct buf *copy, int64_t now_ms);
uint64_t revoked_keys(const struct shard *shard); /* how many keys the revocations take */
uint64_t revoked_ended_bytes(const struct shard *shard); /* about the memory of those that only wait for members */
void revoked_fini(struct shard *shard);

#endif
