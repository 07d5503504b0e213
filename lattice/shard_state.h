/* The parts of a shard, for the sources in this folder. Other folders use shard.h only. (Fuzz targets read this as
 * well, to recount what a shard holds.) */
#ifndef ANNEAL_LATTICE_SHARD_STATE_H
#define ANNEAL_LATTICE_SHARD_STATE_H

#include <pthread.h>

#include "core/ranked.h"
#include "core/table.h"
#include "lattice/values/database.h"
#include "lattice/cache/due.h"
#include "lattice/replication/feed.h"
#include "lattice/storage/ghosts.h"
#include "lattice/cache/heat.h"
#include "lattice/cache/held.h"
#include "lattice/storage/level.h"
#include "lattice/storage/lifetime.h"
#include "lattice/cache/mend.h"
#include "lattice/storage/packed.h"
#include "lattice/cache/purges.h"
#include "lattice/replication/records.h"
#include "lattice/cache/revoked.h"
#include "lattice/storage/runs.h"
#include "lattice/storage/small.h"

/* Keys and fields are stored in one of three forms. The first byte says which (form_of).
 *
 *   packed   one allocation: name, value, expiry. The usual form of a string, and of a field (packed.h)
 *   small    one allocation for a hash, set or sorted set with few short elements (small.h)
 *   loose    the structs below, with separate allocations. Takes everything, such as concurrent writes
 *
 * Most elements of lists and streams are no fields of their own, but in runs (runs.h).
 *
 * So a `struct key *` or `struct field *` may point to packed bytes: check form_of before you read members. */
struct field {
    uint8_t form;
    uint32_t name_len;
    uint64_t hash; /* the low bits are the kind */
    struct element element;
    uint8_t name[];
};

struct key {
    uint8_t form;
    bool lighter; /* since the last check an element was removed or got smaller, so the key may fit into a small collection again */
    uint16_t verdict; /* which expiry counts: lifetime.h */
    uint32_t name_len;
    uint64_t hash;
    struct element string;
    struct element expiry; /* siblings with EXPIRY_BYTES each */
    struct part *parts; /* one for each kind of element, sorted by kind; usually one */
    uint8_t name[];
};

/* The elements of one type at a key: all fields of a hash, all members of a set. */
struct part {
    struct part *next;
    enum kind kind;
    uint32_t live; /* elements that clients see */
    uint32_t timed; /* of these, the ones that were written under an expiry: element_is_timed */
    struct table elements; /* without those in runs */
    struct ranked order[]; /* one if the type has an order: its live elements, sorted; else none */
};

/* The dots of other replicas that the current write removes. They go into its log record. */
struct dots {
    uint32_t count;
    struct dot dot[];
};

/* The writes that a FLUSHALL had seen, and removes on all nodes. */
struct flush {
    struct context seen;
};

/* A list of elements, by their names' hashes. Elements may repeat. */
struct element_names {
    struct element_name *names;
    size_t count, cap;
};

/* When something was written: clock, then replica id. {0}: never. */
struct age {
    uint64_t clock;
    struct replica_id id;
};

/* A cache for the key with several types that was looked up last: when each type was written last. Every command asks for
 * the type, and to find out means to read all elements. */
#define TYPE_AGES_MAX 4u
struct type_ages {
    bool there;
    uint64_t key_hash;
    struct type_age {
        enum kind kind; /* KIND_FLUSH: the entry is free */
        bool known;     /* an element is exactly as new as `age` */
        struct age age; /* no element is newer */
    } ages[TYPE_AGES_MAX];
};

/* The readers of this node's own writes: see feed.h. */
struct feed {
    struct feed_place {
        uint64_t position;
        bool holds; /* the log keeps own records after `position` */
        bool reads; /* the reader has read before, and will read again from `position` on */
    } readers[FEED_READERS];
    struct wire_part delta; /* the writes (after, upto], encoded, for the next reader at `after`; may be empty */
    uint64_t after, upto;
};

/* The keys of a database other than 0. It stays until the shard is freed, since other threads read the counts without the lock. */
struct base {
    struct base *next;
    unsigned database;
    struct table keys;
    uint64_t live, timed; /* its part of the shard's */
    struct hidden hidden;
};

struct shard {
    pthread_mutex_t lock;
#ifdef LOCKS_CHECKED
    const void *holder; /* address that identifies the thread that has the lock */
    uint64_t lock_count;
#endif
    uint32_t index;
    bool slow; /* atomic: see shard_set_slow */
    unsigned level; /* atomic: see level.h */
    struct shard_config config;
    struct type_ages *type_ages;
    uint64_t told_bytes, told_quick; /* config.total knows that the shard takes so much memory; and what a quicker count gave then */
    const struct shard_listener *listener; /* NULL: there is none */
    struct watched *watched; /* keys that clients watch, the tracker and the observer; NULL: none of them */
    struct unread *unread; /* what groups of streams have not read; NULL: there are no notes */
    uint64_t told; /* the tracker was told last of the key with this hash; 0: since the shard was locked, nobody was told of a change */
    struct base *bases; /* one for each other database that has had keys here */
    struct table keys;  /* of database 0 */
    uint64_t live; /* keys that clients see, of all databases; read without the lock, so atomic */
    uint64_t elements; /* live elements */
    struct context context;
    uint64_t clock;
    bool clock_held; /* all writes get `clock` until the lock is released: see shard_write_at */
    struct mem_account account;
    struct shard_paths paths;
    uint64_t cells[SHARD_CELLS]; /* read them with shard_cells */
    struct element_name put_off; /* a long string whose hash is not in the sum of its cell yet; {0}: none */
    struct records log;
    /* Elements with dead increments, which are forgotten once all members have applied their resets. `dead_waiting`: they
     * were dead when this shard had applied `dead_waiting_at`. `dead_recent`: they may have died later. */
    struct element_names dead_recent, dead_waiting;
    struct vclock dead_waiting_at;
    struct due_heap due; /* when keys expire */
    int64_t expired_ms;  /* when shard_expire_due was called last */
    uint64_t expiring;   /* keys with an expiry */
    uint64_t timed;      /* of these, the ones without PERSIST */
    struct held_keys held;
    struct hidden hidden; /* of `live` and `timed`, the keys that are held */
    bool has_tickets;     /* atomic: see shard_has_tickets */
    struct doubts doubts;
    uint64_t marks; /* of the current write: marks.h */
    struct {
        uint64_t key_hash, clock;
    } begun; /* the key that a client began last. The other writes of that command are first ones, too */
    struct vclock forgotten; /* for each replica, up to which counter records may be missing in the log */
    struct ghosts ghosts;
    struct mem_account aside; /* their memory, and that of `revoked` */
    struct revoked revoked;
    struct sweep sweep;
    struct heat heat;
    bool watches_use; /* the table of keys has notes for it */
    struct vclock elsewhere; /* for each replica, up to which counter another member has its writes */
    struct feed feed;
    struct dots *removed; /* used by the current write */
    uint32_t removed_cap;
    struct buf doubted_notes; /* used by the current merge: see note_may_be_removed */
    struct buf position; /* of the item of a list that is being written */
    uint64_t writer; /* position_writer_id of this node; 0: not computed yet */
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
    struct in_run in; /* `field` points here if the element is in a run */
    uint64_t rank;    /* the one that a new element of a list gets, if it is known; else RANK_UNKNOWN */
    uint64_t was_hash; /* what it was before the change, as the next ones */
    bool was_live, was_expiring, was_timed;
    int64_t was_due; /* for an expiry: its time; else EXPIRY_NEVER */
};

/* Hold the shard's lock for every call below. */
#ifdef LOCKS_CHECKED
void shard_assert_held(const struct shard *shard);
#else
static inline void shard_assert_held(const struct shard *shard) { (void)shard; }
#endif

static inline uint16_t self_of(const struct shard *shard) { return shard->config.self; }

/* ----------------------------------------------- items.c: keys and fields in memory */

struct base *base_find(const struct shard *shard, unsigned database); /* NULL: it has never had keys here */
/* The table in which a key with this name is, if it exists. */
struct table *table_among_bases(const struct shard *shard, struct bytes name);
static inline struct table *shard_table(const struct shard *shard, struct bytes name) {
    return shard->bases ? table_among_bases(shard, name) : (struct table *)(uintptr_t)&shard->keys;
}
struct table *table_make(struct shard *shard, unsigned database); /* the table for new keys of the database */
uint64_t shard_key_total(const struct shard *shard); /* of all databases, with hidden keys */
struct key *keys_next(const struct shard *shard, struct keys_at *at); /* as shard_key_next, but also hidden keys */
/* Returns them in an array, which the caller frees, for loops that remove keys. They go backwards, since removing the last item moves no
 * others. */
struct key **keys_list(const struct shard *shard, size_t *count);
void tables_trim(struct shard *shard); /* frees the slots of tables without keys */

uint64_t shard_field_hash(const struct shard *shard, enum kind kind, struct bytes name);
uint64_t key_hash(const struct shard *shard, const struct key *key);
uint64_t field_hash(const struct shard *shard, const struct field *field, enum kind kind);
struct key *shard_key_by_ref(const struct shard *shard, struct key_ref ref);
struct key *shard_key_by_hash(const struct shard *shard, uint64_t key_hash);
struct key *shard_key_of(const struct shard *shard, const struct record *record); /* the key that the record names */
/* To find fields with table_find: arg is a struct bytes, or a struct hash_ref. */
struct hash_ref {
    const struct shard *shard;
    uint64_t hash;
};
bool field_is_named(void *item, const void *arg);
bool field_has_hash(void *item, const void *arg);

size_t part_size(enum kind kind);
/* True if clients see something of the part. A key with nothing but a note does not exist. */
static inline bool part_live(const struct part *part) { return part->live && part->kind != KIND_NOTE; }
bool part_is_empty(const struct part *part);
/* The key's elements of this kind; NULL if there are none. */
static inline struct part *key_part(const struct key *key, enum kind kind) {
    struct part *part = form_of(key) == FORM_LOOSE ? key->parts : NULL;
    while (part && part->kind != kind) part = part->next;
    return part;
}
struct field *small_by_hash(const struct shard *shard, const struct key *small, uint64_t field_hash);
const struct table *key_fields(const struct key *key, enum kind kind); /* an empty table if there are none */
struct part *part_make(struct shard *shard, struct key *key, enum kind kind);
void part_free(struct shard *shard, struct key *key, struct part *part);
void parts_free(struct shard *shard, struct key *key); /* with their fields */

/* The number by which the elements of a kind are sorted. Without `by` it is 0 for all, so their names decide. */
struct order_key {
    double (*by)(const struct element *e, const struct replicas *replicas);
    const struct replicas *replicas;
};
struct order_key order_key(const struct shard *shard, enum kind kind);
double order_number(const struct order_key *key, const struct element *e);
/* The elements of a small collection in their order. The array is valid until this thread calls the function again. */
const struct ranked *small_order(const void *small);
uint64_t order_rank(const struct shard *shard, enum kind kind, const struct ranked *order, const struct element *e, struct bytes name);
uint64_t part_rank(const struct shard *shard, const struct part *part, const struct field *field);
void part_leave_order(struct shard *shard, struct part *part, const struct field *field);
void part_join_order(struct shard *shard, struct part *part, struct field *field);

/* Returns the element of a field or key, whatever its form. In a small collection it has no dot and no clock; a handle
 * shows them. */
static inline const struct element *field_element(const struct field *field, struct view *view) {
    const struct in_run *in = (const struct in_run *)field;
    if (form_of(field) == FORM_LOOSE) return &field->element;
    if (is_in_run(field)) return run_view(in->run, in->place, view);
    return is_small(field) ? small_view(NULL, field, view) : packed_view(field, view);
}
static inline const struct element *key_string_element(const struct key *key, struct view *view) {
    static const struct element nothing;
    if (form_of(key) == FORM_LOOSE) return &key->string;
    return is_small(key) ? &nothing : packed_view(key, view);
}
static inline const struct element *key_expiry_element(const struct key *key, struct view *view) {
    return form_of(key) == FORM_LOOSE ? &key->expiry : packed_view_expiry(key, view);
}
static inline bool field_live(const struct field *field) {
    const struct in_run *in = (const struct in_run *)field;
    if (form_of(field) == FORM_LOOSE) return element_live(&field->element);
    if (is_in_run(field)) return run_has(in->run, in->place);
    return is_small(field) ? small_live(field) : packed_live(field);
}
static inline bool key_has_expiry(const struct key *key) {
    return form_of(key) == FORM_LOOSE ? key->expiry.sibling_count > 0 : form_of(key) & FORM_EXPIRY;
}
bool key_live(const struct key *key); /* `key` must not be NULL */
bool key_is_only_note(const struct key *key); /* the note has outlived the value, or has come before it */
bool key_may_count(const struct key *key); /* false: the key has no increments, not even dead ones */

/* Converts a key or a field to the loose form, because an element no longer fits into its present one. `old` may be NULL. */
struct key *key_loosen(struct shard *shard, struct key *old, struct key_ref ref);
struct field *field_loosen(struct shard *shard, struct table *table, struct field *old, uint64_t hash, struct bytes name);
/* Call one of these after the last change. They free what is empty, store what got smaller in a smaller form, and update
 * the shard's count of keys. field_settle looks at one field, key_shape at the key without its fields, key_settle at the
 * key and all of its fields. */
void field_settle(struct shard *shard, struct key *key, struct field *field, uint64_t hash);
void key_shape(struct shard *shard, struct key *key, uint64_t hash, bool was_live);
void key_settle(struct shard *shard, struct key *key, uint64_t hash, bool was_live);
void field_free(struct shard *shard, struct field *field);
void key_free(struct shard *shard, struct key *key);

/* --------------------------------------------------- handle.c: one element at a time */

/* False if the element does not exist. `name` is that of the field. If it is not known, it is {0}: then the search may take long in a
 * list or stream (runs.h). */
#define IN_NO_RUN bytes_of("", 0) /* in place of the name, for elements that have increments */
bool handle_find(struct shard *shard, struct key *key, uint64_t key_hash, uint64_t field_hash, struct bytes name, struct handle *out);
/* Finds the element, or prepares to create it. `key` is what a lookup of `ref` returned. The names must outlive the handle. */
void handle_make(struct shard *shard, struct key_ref ref, struct key *key, uint64_t field_hash, struct bytes field_name,
               struct handle *out);
/* The same for an element that is known not to exist. A search would read other elements, which are seldom in the processor's cache. */
void handle_make_new(struct shard *shard, struct key_ref ref, struct key *key, uint64_t field_hash, struct bytes field_name, struct handle *out);
/* For callers that have the key or field already: call handle_init, set `field`, then call handle_refresh, which sets
 * `element`. */
void handle_init(struct handle *handle, struct key *key, uint64_t key_hash, uint64_t field_hash);
void handle_refresh(struct handle *handle);
/* Does all that for a field of this kind. Returns its name. */
struct bytes handle_field(const struct shard *shard, struct key *key, uint64_t key_hash, enum kind kind, struct field *field, struct handle *out);
/* Every change of an element stands between these two calls. They update the sums and counts that the element is part of. */
void handle_begin_change(struct shard *shard, struct handle *handle);
void handle_end_change(struct shard *shard, struct handle *handle);
/* The changes. The last three may move the item in memory, so they need a handle from handle_make. */
void handle_drop_if(struct shard *shard, struct handle *handle, bool (*gone)(struct dot dot, const void *arg), const void *arg);
void handle_drop_increments_if(struct shard *shard, struct handle *handle, bool (*gone)(const struct increment *i, const void *arg), const void *arg);
void handle_reset_increments(struct handle *handle);
void handle_add(struct shard *shard, struct handle *handle, struct dot dot, uint64_t clock, struct bytes value);
/* merges the entry of another node: see increment_heard */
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

/* The high 8 bits are the number of the element's cell. The bits below them number the parts that a cell can be divided
 * into. */
static inline uint64_t cell_bits(uint64_t key_hash, uint64_t field_hash) {
    return (key_hash ^ element_of(field_hash)) * 0x9e3779b97f4a7c15u;
}
static inline unsigned cell_index(uint64_t key_hash, uint64_t field_hash) {
    return (unsigned)(cell_bits(key_hash, field_hash) >> 56);
}

/* ------------------------------------------ walk.c: elements in the order of their names */

/* Visits all elements from `from` on, in the order of element_name_compare. {0} is before all others. If `visit` returns false, they stop
 * and return false. `name` is that of the element `from`. The elements of a list or stream are then visited in their own order, which is
 * faster, also for the node that reads them. If it is NULL, they are visited in the order of their hashes, too. */
typedef bool element_visit(struct shard *shard, struct handle *handle, void *arg);
bool shard_each_from(struct shard *shard, const struct element_name *from, const struct buf *name, element_visit *visit, void *arg);
bool key_each_from(struct shard *shard, struct key *key, uint64_t hash, const struct element_name *from, const struct buf *name, element_visit *visit,
                   void *arg);
/* Compares by key, then by kind, then by field. */
int element_name_compare(const struct element_name *a, const struct element_name *b);

/* ------------------------------------------------------- newest.c: which type was written last */

int age_compare(struct age a, struct age b);
struct age shard_age(const struct shard *shard, const struct element *e);
/* Called before and after an element changes, to update `type_ages`. */
void ages_begin_change(struct shard *shard, const struct handle *handle);
void ages_end_change(struct shard *shard, const struct handle *handle);

/* --------------------------------------------------------- expiry.c: when keys expire */

int64_t expiry_latest(const struct element *expiry); /* the latest of concurrent expiries; EXPIRY_NEVER if there is none */
void expiry_hint(struct shard *shard, int64_t at_ms, uint64_t key_hash); /* the key is to be looked at then */
/* When the key is to be looked at, also if some of it is evicted. `key` and `origin` may be NULL. *origin wrote the expiry that counts. */
int64_t expiry_due(const struct shard *shard, const struct key *key, uint64_t key_hash, uint16_t *origin);
void expiry_note_due(struct shard *shard, const struct key *key);
void expiry_end_change(struct shard *shard, struct handle *handle); /* the part of handle_end_change for expiries */

/* ------------------------------------------------------ note.c: flags, tags, leases */

/* For a key with nothing but notes: when its last lease ends, or 0. */
int64_t notes_due(const struct key *key);
/* For a key with nothing but notes: false if a value that they belong to may still arrive. *origin is the replica that removes them first. */
bool notes_may_go(const struct shard *shard, const struct key *key, uint16_t *origin);
void note_arrives(struct shard *shard, struct bytes text); /* from another node, a disk or a store */
/* Writes the tags of a visible key again, if it has some. */
void note_repeat_tags(struct shard *shard, struct key_ref ref, int64_t now_ms);

/* --------------------------------------------------- watch.c: keys that clients watch */

/* Call these only if shard->watched is not NULL. `by`: how the sum of the hashes of the key's elements has changed, or 1 for a write of
 * this node. */
void watched_changed(struct shard *shard, const struct handle *handle, uint64_t by);
void watched_expired(struct shard *shard, const struct key *key, uint64_t key_hash); /* the key is about to be removed */
void watched_hidden(struct shard *shard, const struct key *key, uint64_t key_hash); /* the key is about to be held */
void watched_shown(struct shard *shard, const struct key *key, uint64_t key_hash);  /* a held key is back */
/* All keys are about to be removed, one by one, and are so when this is called again. */
void watched_flush(struct shard *shard, bool begins);
void watched_pause(struct shard *shard, bool pause); /* changes do not count meanwhile */
void watched_lives(struct shard *shard, const struct key *key, uint64_t key_hash, bool lives); /* the key exists now, or no longer */
void watched_unlocks(struct shard *shard);
void watched_reset(struct shard *shard); /* all keys have changed */
void watched_free(struct shard *shard);

/* ------------------------------------------ conflicts.c: concurrent writes that met */

/* A merge has left several values in the element. Needs a handle from handle_make. */
void conflict_met(const struct shard *shard, const struct handle *handle);

/* -------------------------------------------- feed.c: who has read which own writes */

uint64_t feed_read_by_all(const struct shard *shard); /* up to here, no reader needs the log's own records */
void feed_reset(struct shard *shard);                 /* all readers begin anew; the log still keeps records for those that asked for it */

/* ------------------------------------------------- read.c, write.c, forget.c, shard.c */

static inline uint16_t key_verdict(const struct key *key) { return form_of(key) == FORM_LOOSE ? key->verdict : VERDICT_LATEST; }
static inline bool key_visible(const struct key *key, int64_t now_ms) { return key_live(key) && key_expiry(key) > now_ms; }
static inline enum kind type_kind(enum key_type type) { return type_table[type].kind; }
/* One write that removes everything that this node has seen of the key, also what is evicted. `key` is NULL if nothing else is here. The key may
 * be freed. */
void key_clear_all(struct shard *shard, struct key *key, uint64_t hash, int64_t now_ms);
static inline void key_clear(struct shard *shard, struct key *key, int64_t now_ms) { key_clear_all(shard, key, key_hash(shard, key), now_ms); }
/* Removes what was written to the key before `clock`. The key may not exist, and may be freed. */
void key_clear_before(struct shard *shard, uint64_t hash, uint64_t clock, int64_t now_ms);
void key_write_expiry(struct shard *shard, struct key_ref ref, int64_t at_ms, int64_t now_ms); /* also if the key does not exist */
/* For mend.c and expiry.c. The key may be freed. */
void key_restore_expiry(struct shard *shard, struct key *key, int64_t at_ms, uint64_t clock, int64_t now_ms);
void key_clear_expiry(struct shard *shard, struct key *key, int64_t now_ms);
/* Removes the writes from before `end_ms`, when the key had expired, and keeps the later ones. */
void key_clear_expired_part(struct shard *shard, struct key *key, int64_t end_ms, int64_t now_ms);
/* Writes a note with the clock of the value that it belongs to: see note.c. `key` is NULL if clients do not see it. */
void write_note(struct shard *shard, struct key_ref ref, struct key *key, struct bytes name, struct bytes text, uint64_t clock, int64_t now_ms);
void note_use(struct shard *shard, const struct key *key, uint64_t hash); /* evict.c */
static inline void key_used(struct shard *shard, const struct key *key, uint64_t hash) {
    if (shard->watches_use) note_use(shard, key, hash);
}
/* if increments of the element are dead, shard_stable will forget them */
void forget_later(struct shard *shard, const struct handle *handle);
void shard_log_add(struct shard *shard, const struct record *record);
void shard_log_drop(struct shard *shard); /* the oldest record */

#endif
