/* The storage layer of a shard, for the sources in lattice/. Other folders use shard.h only. */
#ifndef ANNEAL_LATTICE_STORAGE_STATE_H
#define ANNEAL_LATTICE_STORAGE_STATE_H

#include <pthread.h>

#include "core/latch.h"
#include "core/sorted.h"
#include "lattice/storage/forms.h"
#include "lattice/storage/lazy_free.h"
#include "lattice/storage/hooks.h"
#include "lattice/storage/removal_log.h"

/* When something was written: clock, then replica id. {0}: never. */
struct age {
    uint64_t clock;
    struct replica_id id;
};

/* Caches when each type was last written, for the last multi-type key that was looked up. Every command needs the type, and computing it
 * reads all elements. */
#define TYPE_AGES_MAX 4u
struct type_ages {
    uint64_t key_hash;
    struct type_age {
        enum kind kind; /* KIND_FLUSH: the entry is free */
        bool known;     /* an element is exactly as new as `age` */
        struct age age; /* no element is newer */
    } ages[TYPE_AGES_MAX];
};

/* Hidden keys of a shard or a database. Other threads read them without the lock. */
struct hidden {
    uint64_t keys, timed;
};

/* The keys of a database other than 0. The struct stays until the shard is freed, since other threads read the counts without the lock. */
struct base {
    struct base *next;
    unsigned database;
    struct table keys;
    uint64_t live, timed; /* this database's share of the shard's counts */
    struct hidden hidden, spilled, evicted;
};

/* The overflow ghosts of a large collection. Its expiries, and at least one ghost, stay in `others`. */
struct ghost_overflow {
    uint64_t key_hash;
    struct sorted fields; /* field hash, dot, hash; never empty */
};

/* Evicted values: see ghosts.h. */
struct ghosts {
    struct sorted strings;      /* key hash, dot, hash */
    struct sorted others;       /* key hash, field hash, dot, hash */
    uint64_t overflowed;        /* ghosts in `overflows` */
    struct sorted partial;      /* hashes of partial keys; entries may be stale */
    struct sorted overflows;    /* struct ghost_overflow */
    uint64_t timed;             /* expiries among the ghosts */
    uint64_t learned;           /* ghosts that peers sent; read without the lock, so atomic */
    uint32_t *busy, busy_count; /* replicas with long counters (ghosts.c) */
};
#define GHOSTS_EMPTY                                                                                                                       \
    ((struct ghosts){.strings.width = 24, .others.width = 32, .overflows.width = sizeof(struct ghost_overflow), .partial.width = 8})

static inline uint64_t ghosts_count(const struct ghosts *g) { return g->strings.count + g->others.count + g->overflowed; }

/* The storage layer of a shard: the first member of struct shard_replication, which is the first member of struct shard_cache.
 * In all three, the members that every command uses stand together, and shard_expect prefetches them. */
struct shard {
    pthread_mutex_t lock;
    uint64_t last_read;   /* atomic: see shard_is_hot */
    uint64_t own_marked;  /* see shard_mark_own */
    uint64_t own_bytes;   /* see shard_bytes_since_mark */
    uint64_t own_added;   /* see shard_added_bytes */
    struct latch latch;   /* readers.h */
    bool slow;            /* atomic: see shard_set_slow */
    _Atomic uint8_t loan; /* loans.h */
    bool tells_all;       /* the hooks want every change, with its hash */
    bool has_ages;        /* `type_ages` has a key */
    bool may_repair;      /* false: no merge has queued repairs (shard_has_void) */
    uint64_t told_quick;  /* the quick estimate of the memory when `told_bytes` was reported */
    struct base *bases;   /* one for each other database that has had keys here */
    struct homes {        /* atomic: the table that key_guess read last; may be stale */
        uintptr_t slots;
        uint32_t cap;
    } homes;
    struct shard_config config;
    uint64_t lock_waits, shared_reads; /* read without the lock, so atomic */
#ifdef LOCKS_CHECKED
    const void *holder; /* address that identifies the thread that has the lock */
    uint64_t lock_count;
#endif
    uint32_t index;
    uint32_t reclaims;               /* atomic: see shard_count_reclaims */
    void *allocation;                /* the block that contains the shard */
    struct removal_log *removal_log; /* NULL: removals are not recorded */
    const struct hooks *hooks;
    struct type_ages *type_ages;
    uint64_t own_logged; /* see shard_note_logged */
    uint64_t told_bytes; /* the memory last reported to config.total */
    struct spill *spill; /* ssd/spill.h; NULL: no value goes to a file */
    uint64_t clock;
    struct table keys; /* the keys of database 0. shard_reset clears this and all that follows */
    uint64_t elements; /* live elements */
    bool tells_keys;   /* the hooks want every change of a key */
    bool touched;      /* an element has changed since the hooks cleared this */
    struct context context;
    struct mem_account account;
    struct mem_account aside;    /* memory of ghosts and of the upper layers */
    struct element_name put_off; /* a long string whose hash is not in the sum of its cell yet; {0}: none */
    struct ghosts ghosts;
    uint64_t live;           /* keys that clients see, of all databases; read without the lock, so atomic */
    uint64_t counted_bytes;  /* the sum of field_counted_bytes */
    uint64_t expiring;       /* keys with an expiry */
    uint64_t timed;          /* the part of `expiring` without PERSIST */
    struct hidden hidden;    /* the held keys among `live` and `timed` */
    struct hidden spilled;   /* visible keys that are entirely on the SSD */
    struct hidden evicted;   /* keys and expiries that only ghosts stand for, including `spilled` */
    uint64_t retired_writes; /* writes that the vector no longer lists */
    uint64_t field_added;    /* the counter of this node's last write that has added a field to a hash */
    bool has_later_clock;    /* a peer's clock was too far ahead to adopt, so own writes may seem older than those before them */
    struct shard_paths paths;
    uint64_t cells[SHARD_CELLS]; /* read them with shard_cells */
    struct tally *tallies;
    struct lazy_free lazy_free;
    struct field_life was_life; /* the previous state of the field being changed, if its key has field TTLs */
    struct buf doubted_notes;   /* used by the current merge: see note_may_be_removed */
    struct sorted orders;       /* see field_order_keep */
};

/* A handle leads to one element, in whatever form it is stored, or to the place where a new one goes. Read the element
 * through `element`. Change it with the functions of handle.c only. Handles must not be copied: `element` may point into
 * `view`. */
struct handle {
    struct key *key;     /* NULL: does not exist yet */
    struct field *field; /* NULL: does not exist yet, or the element is the key's string or expiry */
    uint64_t key_hash, field_hash;
    struct bytes key_name, field_name; /* only if handle_make was used */
    const struct element *element;
    struct element *loose; /* the element itself if it has the loose form; else NULL */
    struct view view;
    struct in_run in;             /* `field` points here if the element is in a run */
    struct noted_field note;      /* `field` points here for the note of a packed key */
    struct shown_ttl ttl;         /* `field` points here for an inline field TTL */
    uint64_t rank;                /* the rank of a new list item, or of a field whose hash has become loose; or RANK_UNKNOWN */
    bool keeps_place;             /* the field was live when the handle was made, so a write keeps its place in its hash */
    bool has_added;               /* the change has added a value or an increment to a field of a hash */
    bool pins;                    /* it may overwrite the field, so its clock does not say when the field was added (field_order.h) */
    struct ranked_place in_order; /* the field's place in its part's order before the change; RANK_UNKNOWN: it has none */
    uint64_t was_hash;            /* `was_` fields: the state before the change */
    bool was_live, was_expiring, was_timed;
    bool is_same;    /* the change surely had no effect, as when a pull repeats a write */
    bool is_unseen;  /* clients cannot see the change: the field has expired, or its expiry is the same (field_ttl.h) */
    bool field_ends; /* after a field TTL has changed: the field expires */
    int64_t was_due; /* for an expiry: its time; else EXPIRY_NEVER */
};

/* Hold the shard's lock for every call below. */
#ifdef LOCKS_CHECKED
void shard_assert_held(const struct shard *shard);
void note_holder(struct shard *shard, bool held);
void note_borrower(struct shard *shard);     /* this thread takes over from the holder (loans.h) */
void note_reader(const struct shard *shard); /* this thread has entered the shard (readers.h); NULL: it has left */
#else
static inline void shard_assert_held(const struct shard *shard) { (void)shard; }
static inline void note_holder(const struct shard *shard, bool held) { (void)shard, (void)held; }
static inline void note_borrower(const struct shard *shard) { (void)shard; }
static inline void note_reader(const struct shard *shard) { (void)shard; }
#endif
static inline void count_lock_wait(struct shard *shard) { __atomic_store_n(&shard->lock_waits, shard->lock_waits + 1, __ATOMIC_RELAXED); }

static inline uint64_t part_count(const struct part *part) { return part->live > part->elements.count ? part->live : part->elements.count; }
/* True if the part has a tally, or must get one. */
static inline bool part_is_tallied(const struct shard *shard, const struct part *part) {
    return part->tally || part_count(part) >= shard_tallied(shard);
}

static inline uint32_t self_of(const struct shard *shard) { return shard->config.self; }

/* ----------------------------------------------- items.c: keys and fields in memory */

struct base *base_find(const struct shard *shard, unsigned database); /* NULL: the database has never had keys here */
static inline const struct table *base_keys(const struct shard *shard, unsigned database) {
    static const struct table none;
    const struct base *base = database ? base_find(shard, database) : NULL;
    return !database ? &shard->keys : base ? &base->keys : &none;
}
/* The table for keys with this name. */
struct table *table_among_bases(const struct shard *shard, struct bytes name);
static inline struct table *shard_table(const struct shard *shard, struct bytes name) {
    return shard->bases ? table_among_bases(shard, name) : (struct table *)(uintptr_t)&shard->keys;
}
struct table *table_make(struct shard *shard, unsigned database); /* the table for new keys of the database */
uint64_t shard_key_total(const struct shard *shard);              /* counts the keys of all databases, including hidden ones */
/* Frees up to `most` keys without hooks, and their tables after the last one. Returns what is left of `most`. Until that is more than 0, the
 * shard must have no other use. */
size_t storage_free_keys(struct shard *shard, struct keys_at *at, size_t most);
struct key *keys_next(const struct shard *shard, struct keys_at *at); /* as shard_key_next, but also hidden keys */
/* Returns all keys in an array that the caller frees. Loops that remove keys go backwards, since removing the last item moves no others. */
struct key **keys_list(const struct shard *shard, size_t *count);
void tables_trim(struct shard *shard); /* frees the slots of tables without keys */

uint64_t shard_field_hash(const struct shard *shard, enum kind kind, struct bytes name);
uint64_t key_hash(const struct shard *shard, const struct key *key);
uint64_t field_hash(const struct shard *shard, const struct field *field, enum kind kind);
struct key *shard_key_by_ref(const struct shard *shard, struct key_ref ref);
struct key *shard_key_by_hash(const struct shard *shard, uint64_t key_hash);
struct key *shard_key_of(const struct shard *shard, uint64_t key_hash, struct dot dot); /* quicker if the key still has this write */
bool key_live(const struct key *key);                                                   /* `key` must not be NULL */
bool key_is_only_note(const struct key *key);      /* the note has outlived the value, or has come before it */
uint64_t key_live_elements(const struct key *key); /* excludes the expiry and notes */
bool key_has_increments(const struct key *key);    /* live or dead */
bool key_may_count(const struct key *key);         /* false: the key has no increments, not even dead ones */

/* Call it after the last change of several elements. It frees what is empty, perhaps the key, and compacts the rest. */
void key_settle(struct shard *shard, struct key *key, uint64_t hash, bool was_live);
/* key_settle, if no part with a tally has changed. */
void key_settle_small(struct shard *shard, struct key *key, uint64_t hash, bool was_live);
/* A merge may leave a key that needs a verdict and has no room for one. key_renew_verdict makes room if so, and may move the key. */
static inline bool key_lacks_verdict(const struct shard *shard, const struct key *key) {
    return !key_keeps_verdict(key) && lifetime_verdict(shard, key) != VERDICT_LATEST;
}
void key_renew_verdict(struct shard *shard, struct key *key, uint64_t hash);
void storage_init(struct shard *shard);
void storage_clear(struct shard *shard); /* frees all keys without calling hooks */
/* True if the key is a hash whose fields have all expired. From now on, reads of the key leave out the fields that have expired by then. */
static inline bool key_fields_ended(const struct key *key, int64_t now_ms) {
    struct ttl_index *ttl_index = key_ttl_index(key);
    return ttl_index && ttl_index_look(key, ttl_index, now_ms);
}
static inline bool key_visible(const struct key *key, int64_t now_ms) {
    return key_live(key) && key_expiry(key) > now_ms && !key_fields_ended(key, now_ms);
}
static inline enum kind type_kind(enum key_type type) { return type_table[type].kind; }

/* ------------------------------------------------------------- guess.c: prefetching */

void key_expect(const struct shard *shard, uint64_t key_hash); /* needs no lock */
const void *key_guess(struct shard *shard, struct key_ref ref);

/* --------------------------------------------------- handle.c: one element at a time */

/* False if the element does not exist. `name` is the field's name, or {0} if unknown: then the search may take long in a
 * list or stream (runs.h). */
#define IN_NO_RUN bytes_of("", 0) /* in place of the name, for elements that have increments */
bool handle_find(struct shard *shard, struct key *key, uint64_t key_hash, uint64_t field_hash, struct bytes name, struct handle *out);
/* Finds the element, or prepares to create it. `key` is what a lookup of `ref` returned. The names must outlive the handle. */
void handle_make(struct shard *shard, struct key_ref ref, struct key *key, uint64_t field_hash, struct bytes field_name,
                 struct handle *out);
/* handle_make for an element that is known to be absent. It skips the search and its CPU cache misses. */
void handle_make_new(struct shard *shard, struct key_ref ref, struct key *key, uint64_t field_hash, struct bytes field_name,
                     struct handle *out);
/* For callers that have the key or field already: call handle_init, set `field`, then call handle_refresh, which sets
 * `element`. */
void handle_init(struct handle *handle, struct key *key, uint64_t key_hash, uint64_t field_hash);
void handle_refresh(struct handle *handle);
/* Initialises a handle for a field. Returns the field's name. */
struct bytes handle_field(const struct shard *shard, struct key *key, uint64_t key_hash, enum kind kind, struct field *field,
                          struct handle *out);
void handle_note(const struct shard *shard, struct key *noted, uint64_t key_hash, struct handle *out); /* see noted.h */
/* Every change of an element stands between these two calls. They update the sums and counts that the element is part of. */
void handle_begin_change(struct shard *shard, struct handle *handle);
void handle_end_change(struct shard *shard, struct handle *handle);
/* Call it between a removal and the write that replaces it. They are one change, but hooks that want every change see the element end. */
void handle_change_again(struct shard *shard, struct handle *handle);
/* The expiry of a key has changed from one time to another: updates `timed` of the shard and the database. */
void count_timed(struct shard *shard, struct bytes key_name, int64_t was_ms, int64_t is_ms);
/* Changes of an element. handle_add, handle_join_increment and handle_increase may move the item in memory, so they need a handle from
 * handle_make. */
void handle_drop_if(struct shard *shard, struct handle *handle, bool (*gone)(struct dot dot, const void *arg), const void *arg);
void handle_drop_increments_if(struct shard *shard, struct handle *handle, bool (*gone)(const struct increment *i, const void *arg),
                               const void *arg);
/* Drops dead increments. They are in no checksum, so handle_begin_change is not needed. */
void handle_forget_if(struct shard *shard, struct handle *handle, bool (*gone)(const struct increment *i, const void *arg),
                      const void *arg);
/* The approximate memory of a field or member with live increments that has an allocation of its own; else 0. */
uint64_t field_counted_bytes(const struct handle *handle);
uint64_t element_dead_bytes(const struct handle *handle); /* about what the element takes only because of its dead increments */
void handle_reset_increments(struct handle *handle);
/* Pads a dropped string with zeros, and returns its bytes for handle_add with `dot`. Requires key_changes_in_place. */
struct bytes handle_lengthen(struct shard *shard, struct handle *handle, size_t len, struct dot dot);
void handle_mark_timed(struct handle *handle, struct dot dot); /* strings only; no other node may have seen the write yet */
void handle_add(struct shard *shard, struct handle *handle, struct dot dot, uint64_t clock, struct bytes value);
/* Merges the entry of another node: see increment_heard. */
void handle_join_increment(struct shard *shard, struct handle *handle, const struct increment *from);
void handle_increase(struct shard *shard, struct handle *handle, uint64_t n, uint64_t clock, __int128 by);
void handle_settle(struct shard *shard, struct handle *handle, bool key_was_live); /* call it after the last change */
/* The sums of all cells. A long string that changes often, such as a HyperLogLog, is only hashed when they are needed. */
const uint64_t *shard_cells(const struct shard *shard);
uint64_t handle_hash(const struct shard *shard, const struct handle *handle); /* what the element adds to the sum of its cell */

/* Calls `visit` for every element of the key. `visit` may remove something, between handle_begin_change and
 * handle_end_change. Then call key_settle. */
void key_each(struct shard *shard, struct key *key, void (*visit)(struct shard *, struct handle *, void *), void *arg);
void key_each_live(struct shard *shard, struct key *key, void (*visit)(struct shard *, struct handle *, void *), void *arg);
/* Visits up to `most` elements of a list or stream, from `first` on, as far as they are stored together. `visit` must remove each, and
 * finds its name in field_name. Settle *last afterwards. Returns how many; 0 if `first` is stored by itself. */
uint64_t key_each_beside(struct shard *shard, struct key *key, uint64_t key_hash, enum kind kind, const struct field *first, uint64_t most,
                         void (*visit)(struct shard *, struct handle *, void *), void *arg, struct handle *last);

/* The high 8 bits are the number of the element's cell. The bits below them number the parts that a cell can be divided
 * into. */
static inline uint64_t cell_bits(uint64_t key_hash, uint64_t field_hash) {
    return (key_hash ^ element_of(field_hash)) * 0x9e3779b97f4a7c15u;
}
static inline unsigned cell_index(uint64_t key_hash, uint64_t field_hash) { return (unsigned)(cell_bits(key_hash, field_hash) >> 56); }

/* ------------------------------------------ walk.c: elements in the order of their names */

/* Visits all elements from `from` on, in the order of element_name_compare. {0} is before all others. If `visit` returns false, the walk
 * stops and returns false. `name` is the name of the element `from`. The elements of a list or stream are then visited in their own order,
 * which is faster, also for the node that reads them. If `name` is NULL, they are visited in the order of their hashes, too. */
typedef bool element_visit(struct shard *shard, struct handle *handle, void *arg);
bool shard_each_from(struct shard *shard, const struct element_name *from, const struct buf *name, element_visit *visit, void *arg);
bool key_each_from(struct shard *shard, struct key *key, uint64_t hash, const struct element_name *from, const struct buf *name,
                   element_visit *visit, void *arg);
struct write {
    struct dot dot;
    uint64_t clock;
};
typedef bool write_visit(struct write write, void *arg); /* returns false to end the walk */
bool each_write_of(const struct element *e, write_visit *visit, void *arg);
/* Visits the live writes of the value, without expiries and notes. False if `visit` has ended the walk. */
bool each_write(const struct key *key, write_visit *visit, void *arg);
static inline bool write_is_after(struct write w, void *ms) { return clock_ms(w.clock) > *(const int64_t *)ms; }
static inline bool take_latest_clock(struct write w, void *clock) {
    if (clock_of(w.clock) > *(uint64_t *)clock) *(uint64_t *)clock = clock_of(w.clock);
    return true;
}
/* Compares by key, then by kind, then by field. */
int element_name_compare(const struct element_name *a, const struct element_name *b);

/* ------------------------------------------------------- newest.c: which type was written last */

int age_compare(struct age a, struct age b);
struct age shard_age(const struct shard *shard, const struct element *e);
static inline bool ages_are_of(const struct shard *shard, uint64_t key_hash) {
    return shard->has_ages && shard->type_ages->key_hash == key_hash;
}
/* Called before and after an element changes, to update `type_ages`. */
void ages_begin_change(struct shard *shard, const struct handle *handle);
void ages_end_change(struct shard *shard, const struct handle *handle);

/* ------------------------------ ghosts.c: keys with evicted values */

#define EVICTED_KEY_BYTES 63U /* the memory of an evicted string with an expiry */
static inline bool shard_is_whole(const struct shard *shard) { return !ghosts_count(&shard->ghosts); }
static inline bool key_is_whole(const struct shard *shard, uint64_t key_hash) { return !shard_has_ghosts(shard, key_hash); }
/* True if only part of the key is in memory, so clients must not see it. */
static inline bool key_is_partial(const struct shard *shard, uint64_t key_hash) {
    const struct ghosts *g = &shard->ghosts;
    return sorted_get(&g->partial, key_hash);
}
void key_note_partial(struct shard *shard, uint64_t key_hash); /* part of the key is in memory now */
/* !key_is_whole, but quicker for a key that was looked up. `key` may be NULL. */
static inline bool key_lacks_values(const struct shard *shard, const struct key *key, uint64_t hash) {
    if (!ghosts_count(&shard->ghosts) || (key && key_live(key) && !key_is_partial(shard, hash))) return false;
    return shard_has_ghosts(shard, hash);
}
/* Advances *key_hash to the first evicted key of these databases at or after it. False: there is none. */
bool evicted_next_of(const struct shard *shard, unsigned first, unsigned last, uint64_t *key_hash);
bool evicted_are_all_of(const struct shard *shard, unsigned database);
bool key_lacks_notes(const struct shard *shard, uint64_t key_hash);
bool evicted_expiry_is_unsure(const struct shard *shard, uint64_t key_hash, const struct key *key); /* see shard_expiry_is_unsure */
bool dot_is_evicted(const struct shard *shard, uint64_t key_hash, uint64_t field_hash, struct dot dot);
/* The expiry time of a key with evicted parts. `key` is NULL if nothing of it is here. *origin wrote the expiry that applies. */
int64_t evicted_due(const struct shard *shard, uint64_t key_hash, const struct key *key, uint32_t *origin);
static inline uint64_t evicted_expiries(const struct shard *shard) { return shard->ghosts.timed; }
/* Visits the evicted expiries of keys with hash tags (core/table.h) from `from` up to `to`. */
void evicted_each_expiry(const struct shard *shard, uint32_t from, uint32_t to, void (*visit)(int64_t at_ms, uint64_t key_hash, void *arg),
                         void *arg);
uint32_t evicted_tag_after(const struct shard *shard, uint32_t from, size_t count); /* a `to` that spans about `count` ghosts */

#endif
