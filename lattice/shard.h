/* A shard holds a part of the key space: its keys and values, the context that merges need, and a log of what was written.
 * A node locks and replicates each shard by itself. README.md explains how values are merged.
 *
 * Ownership: the shard copies the names and values that it is given.
 * Threads: hold the shard's lock for every call below, unless its comment says otherwise. Returned pointers are valid until
 * you release the lock or change the shard.
 * Time: `now_ms` is Unix time in milliseconds. It decides which keys have expired, and moves the clock that orders writes. */
#ifndef ANNEAL_LATTICE_SHARD_H
#define ANNEAL_LATTICE_SHARD_H

#include "core/bytes.h"
#include "core/ranked.h"
#include "core/rng.h"
#include "core/status.h"
#include "core/table.h"
#include "lattice/values/database.h"
#include "lattice/values/dot.h"
#include "lattice/values/element.h"
#include "lattice/values/hash.h"
#include "lattice/values/type.h"
#include "lattice/values/wire.h"

struct conflicts;
struct purges;
struct shard;
struct key;
struct field; /* a member of a set, a field of a hash, ... */

#define EXPIRY_NEVER INT64_MAX
#define SHARD_CELLS 256u                      /* the hash space is divided into so many cells, to compare two copies of a shard */
#define SHARD_CELLS_BYTES (SHARD_CELLS / 8)   /* one bit for each cell */
#define SHARD_FINE_BITS_MOST 12u              /* a cell can be divided further, into up to 1 << 12 = 4,096 parts */

struct shard_config {
    struct replicas *replicas; /* shared by all shards of the node; free it after them */
    struct hash_seed seed;     /* the same on every node of the cluster */
    uint16_t self;             /* this process's replica index */
    uint64_t log_bytes_max;    /* a longer log loses its oldest records */
    bool shared;               /* several threads use the shard; builds that check locks check this one */
    struct conflicts *conflicts; /* keeps the last concurrent writes that met (conflicts.h); free it after the shards. NULL: nobody asks */
    struct mem_total *total;   /* counts the memory of all shards of a node; NULL: nobody needs to know */
    struct purges *purges;     /* the purged tags of the node (purges.h); free it after the shards. NULL: no tag is ever purged */
};

struct shard *shard_new(uint32_t index, const struct shard_config *config);
void shard_free(struct shard *shard);
/* Empties the shard. Its next writes are those of replica `self`. A node does this when the others have declared it gone. */
void shard_reset(struct shard *shard, uint16_t self);

void shard_lock(struct shard *shard);
/* Returns false if another thread has the lock. */
bool shard_try_lock(struct shard *shard) MUST_CHECK;
/* The same, but waits until this time of the monotonic clock. */
bool shard_lock_until(struct shard *shard, int64_t mono_us) MUST_CHECK;
/* The thread that has the lock will keep it for long. Others then do not wait, if they can come back later. Any thread may ask, without the lock. */
void shard_set_slow(struct shard *shard, bool slow);
bool shard_is_slow(const struct shard *shard);
/* Everything that was written since shard_lock is one group: other nodes get all of it, or nothing. */
void shard_unlock(struct shard *shard);
/* How often the shard was locked. Code that must not release the lock in between compares two of these counts. Only builds
 * with LOCKS_CHECKED count (sanitizers and planted faults); others return 0. Such a build also aborts if a thread uses a
 * shared shard without its lock. */
#ifdef LOCKS_CHECKED
uint64_t shard_lock_count(const struct shard *shard);
#else
static inline uint64_t shard_lock_count(const struct shard *shard) { return (void)shard, 0; }
#endif
/* A command that writes several elements gives all of them one clock, so that it wins or loses against a concurrent command
 * as a whole. shard_tick returns a clock that is later than all writes in this shard. All writes have the clock that is
 * given to shard_write_at, until shard_unlock. */
uint64_t shard_tick(struct shard *shard, int64_t now_ms);
void shard_write_at(struct shard *shard, uint64_t clock);

/* ---------------------------------------------------------------- reading */

/* A key's name, as it is stored (database.h), and its hash, which is computed only once. */
struct key_ref {
    struct bytes name;
    uint64_t hash;
};
struct key_ref shard_ref(const struct shard *shard, struct bytes name);

/* Prefetches a key that will be looked up soon. Commands further down a pipeline use this, so that their cache misses
 * overlap. Call it for all keys with the first step, then for all with the next one: the slot in the table, then the key. */
enum shard_hint { SHARD_HINT_PLACE, SHARD_HINT_KEY, SHARD_HINTS };
void shard_hint(const struct shard *shard, uint64_t key_hash, enum shard_hint step);

/* NULL if the key does not exist, was removed, or has expired. */
struct key *shard_find(struct shard *shard, struct key_ref ref, int64_t now_ms);
struct key *shard_peek(struct shard *shard, struct key_ref ref, int64_t now_ms); /* the same, but does not count as a use of the key */
enum key_type key_type(const struct shard *shard, const struct key *key);
const char *key_encoding(const struct key *key, enum key_type type); /* for OBJECT ENCODING; NULL for a string, whose value decides */
struct bytes key_name(const struct key *key);
int64_t key_expiry(const struct key *key); /* EXPIRY_NEVER if it has none */

/* The string as clients see it: the value that was written last, plus the increments if it is a number. */
struct bytes key_string(const struct shard *shard, const struct key *key, struct scratch *scratch);
bool key_is_counter(const struct key *key); /* the string has increments */

uint64_t key_field_count(const struct key *key, enum key_type type); /* without removed ones */
struct field *key_field(const struct shard *shard, const struct key *key, enum key_type type,
                        struct bytes name);
/* The dot of the newest write to a live field; {0} if it only has increments. */
struct dot key_field_dot(const struct shard *shard, const struct key *key, const struct field *field);
/* The live fields, sorted, for a type that has an order, such as sorted sets. key_field_rank is a field's position there. */
const struct ranked *key_order(const struct key *key, enum key_type type);
uint64_t key_field_rank(const struct shard *shard, const struct key *key, enum key_type type, const struct field *field);
/* The items of a list and the entries of a stream are asked for like this: others than ranked_at, these functions know how they are
 * stored. An element that they return is valid until they were called ORDER_SHOWN times more, and its name as long. */
#define ORDER_SHOWN 8u
struct field *order_at(const struct ranked *order, uint64_t rank);
uint64_t order_below(const struct ranked *order, struct bytes name); /* how many elements have lower names */
/* Walks over the elements, forwards or backwards, like ranked_walk. */
struct order_walk {
    const struct ranked *order;
    uint64_t rank;
    struct ranked_run at; /* the run that has the last element */
};
static inline struct order_walk order_walk(const struct ranked *order, uint64_t rank) { return (struct order_walk){.order = order, .rank = rank}; }
struct field *order_next(struct order_walk *walk);
struct field *order_prev(struct order_walk *walk);

/* Returns how many fields have names below this one, for a type whose order is that of names. */
uint64_t key_fields_below(const struct key *key, enum key_type type, struct bytes name);
/* Goes through the live fields. Start with *at = 0; NULL is the end. */
struct field *key_field_next(const struct key *key, enum key_type type, size_t *at);
struct bytes field_name(const struct field *field);
/* The field's value; empty for members of sets. */
struct bytes field_value(const struct shard *shard, enum key_type type, const struct field *field, struct scratch *scratch);
/* as clients see it */
struct bytes field_text(const struct shard *shard, enum key_type type, const struct field *field, struct scratch *scratch);
double field_score(const struct shard *shard, const struct field *field); /* of a member of a sorted set */

uint64_t shard_key_count(const struct shard *shard); /* of all databases; needs no lock */
uint64_t shard_expiring_count(const struct shard *shard); /* keys with a time to live; needs no lock */
struct database_counts {
    uint64_t keys, expiring;
};
struct database_counts shard_database_counts(const struct shard *shard, unsigned database); /* needs no lock */
/* Goes through the visible keys of all databases. Start with {0}; NULL is the end. */
struct keys_at {
    const struct base *base; /* NULL: database 0 */
    size_t slot;
};
struct key *shard_key_next(struct shard *shard, struct keys_at *at, int64_t now_ms);

/* A random visible key, or a random live field; NULL if there is none. All are nearly equally likely, unless most keys of
 * the database are hidden (expired, or removed). */
struct key *shard_key_random(struct shard *shard, unsigned database, struct rng *rng, int64_t now_ms);
struct field *key_field_random(const struct key *key, enum key_type type, struct rng *rng);
/* For SCAN: visits at least `want` keys from `cursor` on, and returns the next cursor. Cursors begin at 0 and end at
 * TABLE_TAGS. A key that exists during the whole scan is visited. */
uint32_t shard_key_scan(struct shard *shard, unsigned database, uint32_t cursor, size_t want, int64_t now_ms,
                        void (*visit)(struct key *key, void *arg), void *arg);
uint32_t key_field_scan(const struct shard *shard, const struct key *key, enum key_type type, uint32_t cursor, size_t want,
                        void (*visit)(struct field *field, void *arg), void *arg);

/* ---------------------------------------------------------------- writing Each call is one or more writes, each with a dot
 * of its own. If the key has expired, its old content is removed first. */

void shard_set(struct shard *shard, struct key_ref ref, struct bytes value, bool keep_ttl,
               int64_t now_ms);
/* shard_set with an expiry that belongs to this value: it does not count if a concurrent SET wins. EXPIRY_NEVER: there is none. */
void shard_set_until(struct shard *shard, struct key_ref ref, struct bytes value, int64_t at_ms, int64_t now_ms);
/* Replaces the string by one that was made from it, as APPEND does. The key keeps its expiry and its note (note.h). */
void shard_edit(struct shard *shard, struct key_ref ref, struct bytes value, int64_t now_ms);
/* shard_edit for a change of some bytes, as SETRANGE makes it. A string that is too short gets zeros first. A long one is usually not copied. */
void shard_patch(struct shard *shard, struct key_ref ref, size_t at, struct bytes part, int64_t now_ms);
/* Adds `by` to the string, which must be a number or absent. The caller has checked that the sum is in range. */
void shard_increase(struct shard *shard, struct key_ref ref, __int128 by, int64_t now_ms);
/* Writes a field of a hash, a member of a set, and so on. Members of sets have an empty value. */
void shard_write_field(struct shard *shard, struct key_ref ref, enum key_type type, struct bytes name, struct bytes value, int64_t now_ms);
void shard_add_to_field(struct shard *shard, struct key_ref ref, enum key_type type, struct bytes name, __int128 by, int64_t now_ms);
static inline void shard_add_member(struct shard *shard, struct key_ref ref, struct bytes member, int64_t now_ms) {
    shard_write_field(shard, ref, KEY_SET, member, (struct bytes){0}, now_ms);
}
static inline void shard_set_field(struct shard *shard, struct key_ref ref, struct bytes field, struct bytes value, int64_t now_ms) {
    shard_write_field(shard, ref, KEY_HASH, field, value, now_ms);
}
static inline void shard_increase_field(struct shard *shard, struct key_ref ref, struct bytes field, __int128 by, int64_t now_ms) {
    shard_add_to_field(shard, ref, KEY_HASH, field, by, now_ms);
}
/* True if the field existed. */
bool shard_remove_field(struct shard *shard, struct key_ref ref, enum key_type type,
                        struct bytes name, int64_t now_ms);
/* Items of lists. The key must be a list, or absent for an insertion. `rank` counts from 0. An inserted item comes before the one that had
 * this rank, or at the end. A replaced one keeps its place among items that other nodes insert. */
void shard_insert_item(struct shard *shard, struct key_ref ref, uint64_t rank, struct bytes value, int64_t now_ms);
void shard_replace_item(struct shard *shard, struct key_ref ref, uint64_t rank, struct bytes value, int64_t now_ms);
/* Removes neighbours, of a list or a stream, beginning with this rank. */
void shard_remove_items(struct shard *shard, struct key_ref ref, enum key_type type, uint64_t rank, uint64_t count, int64_t now_ms);
static inline void shard_remove_item(struct shard *shard, struct key_ref ref, uint64_t rank, int64_t now_ms) {
    shard_remove_items(shard, ref, KEY_LIST, rank, 1, now_ms);
}
/* `at_ms` is Unix time. EXPIRY_NEVER is PERSIST, which wins over concurrent expiries. */
void shard_expire(struct shard *shard, struct key_ref ref, int64_t at_ms, int64_t now_ms);
/* True if the key was visible. An invisible key may have leftovers, such as an expiry; they are removed as well. */
bool shard_delete(struct shard *shard, struct key_ref ref, int64_t now_ms);
/* FLUSHALL. It removes all writes that this shard has heard of, also on nodes that get them later. */
void shard_flush(struct shard *shard, int64_t now_ms);
/* FLUSHDB. It does the same to the keys of one database only. */
void shard_flush_database(struct shard *shard, unsigned database, int64_t now_ms);

/* ------------------------------------------------------------------ expiry
 * Reads hide an expired key at once. It is held until no member can have prolonged it (held.h), and removed then. */

/* Holds or removes expired keys, at most `max`, and returns how many it has removed. *next_ms is when to call it again. The node that
 * wrote an expiry removes the key. The others do so only `grace_ms` later, in case that node is down. With GRACE_FOREVER they never do,
 * and look again every half minute. */
#define GRACE_FOREVER INT64_MAX
size_t shard_expire_due(struct shard *shard, int64_t now_ms, int64_t grace_ms, size_t max, int64_t *next_ms);
/* Removes held keys of about so many bytes, the oldest first, and returns how many. *unconfirmed of them might have been prolonged. */
size_t shard_expire_early(struct shard *shard, uint64_t bytes, int64_t now_ms, size_t *unconfirmed);
/* A shard without other members, as a new one, removes expired keys without a confirmation. Its time may be up to `doubt_ms` ahead, so
 * what needs no confirmation is removed that much later. */
void shard_set_company(struct shard *shard, bool has_members, int64_t doubt_ms);
bool shard_has_tickets(const struct shard *shard); /* held keys may wait for a confirmation; needs no lock */
void shard_ask_tickets(struct shard *shard);
/* No member can have prolonged the keys that were held at the last shard_ask_tickets, and have not changed since. */
void shard_confirm_tickets(struct shard *shard);

/* ---------------------------------------------------------------- eviction
 * A shard that takes too much memory drops the bytes of values that other nodes have, and keeps ghosts of them (ghosts.h). To reads such a key
 * is absent. A write that does not depend on the old value replaces it, as it would replace the value. */

enum evict_by {
    EVICT_UNUSED, /* keys that were used least often lately first; one that comes back soon after it was evicted counts more (heat.h) */
    EVICT_RANDOM,
    EVICT_TTL,    /* those that expire first */
};
enum evict_how {
    EVICT_VALUES,   /* values that other nodes have; ghosts stay */
    EVICT_UNSHARED, /* keys with a write that no other node has. They are deleted, since no node could give them back */
    EVICT_KEYS,     /* any keys. They are deleted, for all nodes */
    EVICT_GHOSTS,   /* keys whose values are evicted already, in the same way */
};
struct eviction {
    enum evict_by by;
    enum evict_how how;
    bool expiring; /* only keys that expire */
    bool all_sizes; /* also keys that take less memory than their ghosts, for tests */
};
/* Evicts keys until about `bytes` are free, and returns how many. Fewer, or 0, if nothing is left that may go. */
size_t shard_evict(struct shard *shard, const struct eviction *how, struct rng *rng, uint64_t bytes, int64_t now_ms);
/* From now on, the shard remembers which keys are used, for EVICT_UNUSED; or no more. Call it again from time to time, since the
 * memory for that grows with the number of keys. */
void shard_watch_use(struct shard *shard, bool on);
/* `held` says for each replica up to which counter some other member has its writes. A value with a later dot is not evicted. `set` forgets what
 * was said before. */
void shard_set_elsewhere(struct shard *shard, const struct vclock *held);
void shard_add_elsewhere(struct shard *shard, const struct vclock *held);

/* True if a peer has told of values that it had evicted itself, and that have not come from elsewhere yet. Needs no lock. */
bool shard_lacks_values(const struct shard *shard);
/* How often the key was used lately, up to 31. -1: the shard does not count that, since it never evicts. */
int shard_key_uses(struct shard *shard, const struct key *key);
uint64_t shard_evicted_count(const struct shard *shard); /* ghosts; a hash has one for each field */
/* True if the key exists, and something of it is evicted. *expiry is when it expires. */
bool shard_is_evicted(struct shard *shard, struct key_ref ref, int64_t now_ms, int64_t *expiry);
/* True if concurrent values of the key are evicted, and only their winner can tell which expiry counts. */
bool shard_expiry_is_unsure(struct shard *shard, struct key_ref ref);
bool shard_has_ghosts(const struct shard *shard, uint64_t key_hash); /* something of the key is evicted */
/* Stores the hashes of some evicted keys, in order from `from` on, and returns how many. A key may be there twice. */
size_t shard_evicted_keys(const struct shard *shard, uint64_t from, uint64_t *out, size_t most);
/* Appends what is here of a key, for a node on which it is evicted. */
void shard_write_key(struct shard *shard, struct wire_writer *writer, uint64_t key_hash);
/* Makes a shard that shows the key as another node has sent it (shard_write_key), but without what was removed here. Only this thread uses it, and
 * frees it. NULL: the message is malformed. */
struct shard *shard_shown(struct shard *shard, struct wire_reader *reader);
/* Gives values back to ghosts. It takes only those that are exactly the evicted ones. */
enum status shard_read_key(struct shard *shard, struct wire_reader *reader) MUST_CHECK;

/* -------------------------------------------------------------- revocations
 * A revoked key stays absent until a given time: writes that were made before it are removed, however late they arrive (revoked.h). */

/* Deletes the key, and revokes it until then, or longer if it is revoked for longer already. True if the key was visible. */
bool shard_revoke(struct shard *shard, struct key_ref ref, int64_t until_ms, int64_t now_ms);
/* Until when the key is revoked. A time that has passed, or INT64_MIN, if it is not. Clients may not write it before then. */
int64_t shard_revoked_until(const struct shard *shard, uint64_t key_hash);
/* A shard takes only so many revocations from clients, and fewer for keys that it does not know. */
enum shard_revocable { REVOCABLE, REVOKED_TOO_MANY, REVOKED_TOO_MANY_UNKNOWN };
enum shard_revocable shard_may_revoke(struct shard *shard, struct key_ref ref, int64_t now_ms);
/* True if writes have arrived that may be void, or that need a write of this node for the lifetime of their key (mend.h). Call shard_remove_void then, before a client uses the shard. `sure`: the time is right, so nothing
 * that has come for a key is valid before the end of its revocation. Else the clocks of the writes decide, as they do after the end. */
bool shard_has_void(const struct shard *shard);
void shard_remove_void(struct shard *shard, int64_t now_ms, bool sure);

/* ---------------------------------------------------------------- listening */

/* Learns of each element that is added or written, by a client or by a peer, at keys that hold several: lists, sets, and so on. */
struct shard_listener {
    /* `writer` is the replica that wrote it. The shard is locked. */
    void (*added)(void *arg, uint64_t key_hash, enum key_type type, uint16_t writer);
    /* A key was removed, or written anew as a whole, or shard_tell_gone was called. */
    void (*gone)(void *arg, uint64_t key_hash);
    void *arg;
};
/* NULL: nobody listens any more. The listener must stay until then. */
void shard_listen(struct shard *shard, const struct shard_listener *listener);
/* Tells the listener that something of the key is gone for which clients wait: a consumer group. */
void shard_tell_gone(const struct shard *shard, uint64_t key_hash);

/* --------------------------------------------------------------- watching */

/* The state of a key when a client began to watch it, as with WATCH. */
struct watch {
    uint64_t state;
    bool existed, had_expired;
};
/* Begins to watch a key, which need not exist. Call shard_unwatch once for each call. Watching takes memory for each key,
 * and a moment of each write to the shard. */
void shard_watch(struct shard *shard, struct key_ref ref, int64_t now_ms, struct watch *out);
/* True if the key has changed since then: it was written or removed, here or on another node, or it has expired. Adding a
 * member that the key has already is no change. */
bool shard_watch_broken(struct shard *shard, struct key_ref ref, const struct watch *watch, int64_t now_ms);
void shard_unwatch(struct shard *shard, struct key_ref ref);

/* Learns which keys change, for clients that keep copies of them (CLIENT TRACKING). */
struct shard_tracker {
    /* Called when a key changes, while the shard is locked, so it must not wait. The first change after shard_lock is enough. {0}: all keys
     * of the shard may have changed. An expired key changes when shard_expire_due finds it. */
    void (*changed)(void *arg, uint32_t shard, struct key_ref key);
    void *arg;
};
/* NULL: nobody needs to know any more. The tracker must stay until then. */
void shard_track(struct shard *shard, const struct shard_tracker *tracker);

/* Something that has changed at a key, for those who tell clients of each change (notify-keyspace-events). */
struct shard_change {
    uint32_t shard;
    struct key_ref key; /* the name is valid during the call */
    enum shard_change_kind {
        CHANGE_ELEMENT, /* an element of the type `type` was written or removed */
        CHANGE_EXPIRY,  /* the key got another expiry, or none */
        CHANGE_EXPIRED, /* the key has expired, and is about to be held or removed */
        CHANGE_BEGINS,  /* the key exists now */
        CHANGE_ENDS     /* the key exists no longer */
    } kind;
    enum key_type type;
    bool hidden;     /* the observer was told before that the key has expired */
    bool lives;      /* the element, or an expiry, is there now */
    int64_t was_due; /* for CHANGE_EXPIRY: when the key would have expired */
    uint64_t by;     /* the sum of these is 0 if a merge has removed something and put it back */
};
struct shard_observer {
    /* Both are called while the shard is locked, so they must not wait. */
    void (*changed)(void *arg, const struct shard_change *change);
    void (*unlocks)(void *arg); /* after changes, right before the lock is released */
    void *arg;
};
/* NULL: nobody needs to know any more. The observer must stay until then. FLUSHALL, and shard_reset, are not told. */
void shard_observe_changes(struct shard *shard, const struct shard_observer *observer);

/* ------------------------------------------------------------ replication */

/* For each replica, up to which counter all of its writes were applied here. */
const struct vclock *shard_applied(const struct shard *shard);
uint16_t shard_self(const struct shard *shard);
/* The counter of this node's last write. */
uint64_t shard_own(const struct shard *shard);
/* A hash of the live content: equal on nodes whose copies are equal. */
uint64_t shard_digest(const struct shard *shard);
/* By how much the process has grown for this shard: for its data, and for the log of its writes. */
uint64_t shard_mem_bytes(const struct shard *shard);
uint64_t shard_mem_about(const struct shard *shard); /* about that, when it was last unlocked; needs no lock */
uint64_t shard_log_bytes(const struct shard *shard); /* the part of it that is the log */
/* The memory that the key takes. Of its fields, only `samples` are looked at, and the others are taken to be as large; 0: all are. */
uint64_t key_mem_bytes(const struct key *key, uint64_t samples);

/* Appends a delta of all own writes after `after`. *upto becomes the counter of the last one. A delta always ends at the
 * newest write. It has the elements as they are now; if it ended earlier, the receiver would get values of later writes,
 * and could not tell later that they were removed.
 * STATUS_ERR_NOT_FOUND: there are no such writes. STATUS_ERR_GAP: the log no longer has all of them. STATUS_ERR_TOO_LARGE:
 * the delta is longer than the writer's limit; discard what was appended. The peers, the disk log and the object store use
 * feed.h. */
enum status shard_write_delta(struct shard *shard, struct wire_writer *writer, uint64_t after,
                              uint64_t *upto) MUST_CHECK;
/* Applies a delta, or changes nothing. STATUS_ERR_GAP: earlier writes are missing here, so pull them. STATUS_ERR_MALFORMED:
 * it is not a valid delta. */
enum status shard_read_delta(struct shard *shard, struct wire_reader *reader, int64_t now_ms) MUST_CHECK;
/* Reads over a delta without applying it. Needs no lock. */
enum status shard_skip_delta(const struct shard *shard, struct wire_reader *reader) MUST_CHECK;

/* A list of cells, as bits, and into how many parts (1 << bits) each of them is divided. */
struct shard_refinement {
    uint8_t bits;
    uint8_t cells[SHARD_CELLS_BYTES];
};

/* The writes that a node has of a shard. It sends this with a pull, so that the other node can tell what is missing. If the logs do
 * not reach back far enough, cells say which parts of the hash space differ. Only `context.applied` and the cells are sent.
 * The asker keeps the whole summary until the answer is here. */
struct shard_summary {
    struct context context;
    bool has_cells;
    uint64_t cells[SHARD_CELLS]; /* sums of the elements' hashes; only the high 32 bits are sent if there are `fine` ones */
    struct shard_refinement refinement; /* the cells that `fine` has; 0 bits: none */
    uint32_t *fine;                     /* owned: the low 32 bits of each part's sum, cell by cell */
};
void shard_summarise(const struct shard *shard, bool cells, struct shard_summary *out);
/* A summary with cells, and with finer sums for those that the answer to the last summary asked for. It reads every key. */
void shard_summarise_finely(struct shard *shard, const struct shard_refinement *refinement, struct shard_summary *out);
void shard_summary_fini(struct shard_summary *summary);
void shard_write_summary(struct wire_writer *writer, const struct shard_summary *summary);
/* False if it is malformed. Then the reader is `bad`, and `out` needs no fini. */
bool shard_read_summary(struct wire_reader *reader, struct shard_summary *out);

/* True if the asker should pull again with the finer cells in `out`: its answer would be much shorter. The sender may also
 * answer as it is. Do not release the lock between this call and the answer. */
bool shard_wants_finer(struct shard *shard, const struct shard_summary *asker, struct shard_refinement *out);
void shard_write_refinement(struct wire_writer *writer, const struct shard_refinement *refinement);
bool shard_read_refinement(struct wire_reader *reader, struct shard_refinement *out);

/* Appends the answer to a pull: all writes that the asker lacks, by any replica.
 * STATUS_ERR_GAP: the log does not reach back far enough. The asker has to send its cells. */
enum status shard_write_answer(struct shard *shard, struct wire_writer *writer,
                               const struct shard_summary *asker) MUST_CHECK;
/* Applies an answer, or changes nothing. `asked` is the summary that this node sent; empty when an image is read from a
 * disk or an object store.
 * STATUS_ERR_STALE: the sender still has increments whose reset all members had applied and have forgotten. It must start
 * over with the others' data. This is not checked for images. */
enum status shard_read_answer(struct shard *shard, struct wire_reader *reader,
                              const struct shard_summary *asked, int64_t now_ms) MUST_CHECK;

/* Writes the next piece of an answer that is too long for one message. A piece has about bytes_max bytes, or one large
 * value. *rest is empty before the first piece. Each call stores there what the next call needs. If *rest is empty
 * afterwards, this was the last piece: read it with shard_read_last_piece, all others with shard_read_piece. `asker`
 * matters for the first piece only. After any error, begin anew. STATUS_ERR_GAP: as in shard_write_answer, or too much was
 * written since the first piece. */
enum status shard_write_piece(struct shard *shard, struct wire_writer *writer, const struct shard_summary *asker, struct buf *rest,
                              size_t bytes_max) MUST_CHECK;
/* Adds a piece to *gathered, a shard that holds the pieces so far. It is NULL before the first piece, and the caller frees
 * it. `shard` itself does not change yet. */
enum status shard_read_piece(struct shard *shard, struct wire_reader *reader, struct shard **gathered) MUST_CHECK;
/* Applies the last piece together with those in `gathered`, as one answer. Afterwards `gathered` can only be freed. NULL:
 * the last piece is the only one. */
enum status shard_read_last_piece(struct shard *shard, struct wire_reader *reader, const struct shard_summary *asked,
                                  struct shard *gathered, int64_t now_ms) MUST_CHECK;

/* How often rare things have happened since the shard was made. The simulator checks that its runs cover them. */
#define SHARD_PATHS(X)                                                            \
    X(answers_named, "answers read: elements from the log")                       \
    X(answers_cells, "answers read: cells that differ")                           \
    X(answers_finer, "answers read: parts of cells that differ")                  \
    X(answers_whole, "answers read: the whole shard")                             \
    X(answers_in_pieces, "answers that came in pieces")                           \
    X(pieces, "pieces of answers, without the last ones")                         \
    X(learned_late, "writes that came after a pull, and that its answer removed") \
    X(flushes_heard, "FLUSHALLs of other nodes")                                  \
    X(flush_resets, "keys with increments that a FLUSHALL here reset")            \
    X(databases_deleted, "FLUSHDBs that deleted each key of their database")      \
    X(resets_forgotten, "elements whose dead increments were forgotten")          \
    X(records_cut, "records cut from the log before they were stable")            \
    X(deltas_encoded, "deltas of own writes that were encoded")                   \
    X(deltas_shared, "deltas of own writes that were encoded for another reader already")
struct shard_paths {
#define X(name, help) uint64_t name;
    SHARD_PATHS(X)
#undef X
};
const struct shard_paths *shard_paths(const struct shard *shard);

/* Tells the shard that all members have applied the writes up to `stable`. It removes them from its log, and forgets
 * increments whose reset all members have applied. */
void shard_stable(struct shard *shard, const struct vclock *stable);
bool shard_remembers(const struct shard *shard); /* whether shard_stable will have something to forget */

#endif
