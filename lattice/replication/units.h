/* How elements are sent and merged: shared by deltas (delta.c) and answers to pulls (answer_write.c, answer_read.c,
 * cells.c). A message is a list of units. A unit describes one element.
 *
 * Threads: hold the shard's lock for every call. */
#ifndef ANNEAL_LATTICE_UNITS_H
#define ANNEAL_LATTICE_UNITS_H

#include "lattice/replication/state.h"

enum unit_flag {
    FLAG_NAMED = 1,      /* it has names, not hashes */
    FLAG_LIVE = 2,       /* the value of the write is still there */
    FLAG_REMOVED = 4,    /* it has the dots of other replicas that the write removed */
    FLAG_INCREMENTS = 8,
    FLAG_ALL = 15,
    FLAG_GOES_ON = 16, /* more siblings of an element that began in the last piece */
    FLAG_DEL = 16,     /* with KIND_KEY, in a delta: a command has deleted the key, which was visible */
    FLAG_EVICTED = 32, /* a ghost: its sender has the dot, and not the value */
    FLAG_UNTIL = 64,   /* a timed write. A delta then tells when its key expires on the sender, in case a DEL has removed that here.
                        * With KIND_KEY, the word of last_deletes.h follows instead */
    FLAG_DATABASE = 128, /* a ghost outside database 0, whose number follows */
    FLAG_PATCH = 256,    /* with FLAG_LIVE: the changed bytes stand for the value (patches.h) */
    FLAG_KEYED = 512,    /* with FLAG_EVICTED: it has the key's name and the field's hash (lean.h) */
    FLAG_HASHED = 1024,  /* with FLAG_PATCH: the hash for a ghost of the result follows */
    FLAG_BASE = 2048,    /* an older write of the key follows (remainders.h) */
    FLAG_CAUSE = 4096,   /* the key was evicted, and the cause follows */
};
#define FLAG_RESETS 1u   /* with KIND_FLUSH, in a delta: no flush, but the vector of resets.h */
#define SCOPE_RESETS 4u /* added to an answer's scope: that vector and compact floors (floors.h) follow the clock */

/* One part of a message: about an element, a whole key (DEL), or the whole shard (FLUSHALL). */
struct unit {
    uint64_t n; /* counter of the write; deltas only */
    uint64_t flags;
    uint64_t key_hash, field_hash;
    struct bytes key, field; /* with FLAG_NAMED */
    uint32_t dots_at, dots_count;             /* siblings, in `payloads`; a delta has at most one */
    uint32_t removed_at, removed_count;
    uint32_t increments_at, increments_count;
    uint32_t ghost_at;   /* with FLAG_EVICTED: in `ghosts` */
    bool was_patched;    /* with FLAG_EVICTED: the write has changed a part of a string */
    bool is_survived;    /* it deletes a key, and a part of that has stayed */
    uint32_t patch_at;   /* with FLAG_PATCH: in `splices` */
    int64_t until_ms;    /* with FLAG_UNTIL */
    struct dot base;     /* with FLAG_BASE */
    enum record_cause cause;
    struct flush *flush; /* KIND_FLUSH: owned, until it is moved to the log */
};

struct parsed_patch {
    uint64_t base;
    size_t first, count; /* in `ranges` */
    uint64_t hash;       /* with FLAG_HASHED */
};
struct parsed_range {
    size_t at;
    struct bytes part;
};

/* A message after parsing. Names and values point into the message. It holds patchable values in memory of their own. */
struct parsed {
    struct unit *units;
    struct payload *payloads;
    struct dot *removed_dots;
    struct increment *increments;
    struct ghost *ghosts;
    size_t ghost_count, ghost_cap;
    struct parsed_patch *splices;
    struct parsed_range *ranges;
    size_t splice_count, splice_cap, range_count, range_cap;
    struct vclock resets;
    uint64_t replaced_hash; /* the last key of which a delta has removed something */
    uint64_t deleted_hash;  /* the last key that it has deleted. Its counters are reset only at the delta's end */
    bool has_patchables;
    bool is_fetched;
    bool has_survivors;  /* see unit.is_survived */
    bool is_logged;      /* the disk log gets the message if it has a value that was never here */
    struct bytes last_value; /* where the last value or patch lies in the message */
    bool is_only_copied; /* the parser does not look at the shard's state, so it needs no lock */
    size_t unit_count, unit_cap, payload_count, payload_cap, removed_dot_count, removed_dot_cap,
        increment_count, increment_cap;
};
void parsed_fini(struct parsed *p);
void parsed_empty(struct parsed *p); /* keeps memory for the next message */
void *array_more(void *items, size_t *count, size_t *cap, size_t size);
#define MORE(p, name) \
    ((p)->name##s = array_more((p)->name##s, &(p)->name##_count, &(p)->name##_cap, sizeof *(p)->name##s), \
     &(p)->name##s[(p)->name##_count - 1])

static inline bool unit_only_adds(const struct unit *u) { return kind_adds(kind_of(u->field_hash)); }

/* True if a peer claims to know a write that this node has not made yet. Such a message must be refused: else the node's
 * next write would count as seen and removed. */
bool dot_is_our_future(const struct shard *shard, struct dot dot);
bool context_claims_our_future(const struct shard *shard, const struct context *c);
bool parsed_claims_our_future(const struct shard *shard, const struct parsed *p); /* for a delta with `is_only_copied` */

void wire_increment(struct wire_writer *w, const struct increment *i);
void wire_increments(struct wire_writer *w, const struct element *e);
void wire_floors(struct wire_writer *w, const struct element *e, uint32_t self);
void wire_element_name(struct wire_writer *w, const struct handle *handle);
void wire_element_hashes(struct wire_writer *w, uint64_t key_hash, uint64_t field_hash);

/* False if the unit is malformed. */
bool unit_read_name(const struct shard *shard, struct wire_reader *r, const struct parsed *p, struct unit *u);
bool unit_read_payload(struct wire_reader *r, struct parsed *p, struct dot dot, enum kind kind);
bool unit_read_increments(const struct shard *shard, struct wire_reader *r, struct parsed *p, struct unit *u);

/* Where the parts of an answer's pieces begin in the writer's body (image.c). Each ends where the next one begins. */
struct unit_mark {
    struct element_name name; /* of an element; of a key if all of it is gone */
    size_t at;
    enum { MARKS_ELEMENT, MARKS_GONE, MARKS_NOTHING, MARKS_HEAD, MARKS_END } what;
    bool replaces; /* what earlier pieces have of this name */
};
struct unit_marks {
    struct buf list;
    size_t most; /* units in a piece */
};
/* shard_write_piece, which also adds marks. It splits no element, and writes no records. */
enum status answer_write_slice(struct shard *shard, struct wire_writer *w, const struct shard_summary *asker, struct buf *rest, size_t bytes_max,
                               struct unit_marks *marks) MUST_CHECK;

/* lean.c: true if a lean message may have a ghost for this value. */
bool lean_may_omit(struct bytes key, enum kind kind, struct dot dot);
/* Lists and streams find elements by name, and increments need an element to stay in. Other names count as a part of the value. */
static inline bool lean_needs_name(enum kind kind, bool has_increments) { return has_increments || kind_has_runs(kind); }

/* Units of an answer: one value of an element that another message has, and a ghost. */
void answer_write_value(struct wire_writer *w, const struct unit *of, const struct payload *value);
void answer_write_ghost(struct wire_writer *w, const struct ghost *ghost);

/* --------------------------------------------------------------- joining */

static inline void remove_from_unit(struct shard *shard, const struct unit *u, struct removal *removal) {
    remove_from_key(shard, u->key_hash, u->field_hash, u->field, removal);
}
/* For removal.survivors: lists the elements with writes beyond `seen`. False if the log does not have all of them. */
bool survivors_beyond(const struct shard *shard, const struct tally *tally, const struct vclock *seen, struct survivors *out);
void survivors_add(struct survivors *out, uint64_t field_hash, struct bytes name);
/* Find the names of elements in lists and streams that are only known by their hashes: see names_find. */
void *records_find_names(const struct shard *shard, struct record *records, size_t count);
void *units_find_names(const struct shard *shard, struct parsed *p);

/* True if the unit has a value that this shard has not heard of. */
bool unit_has_new_dot(const struct shard *shard, const struct parsed *p, const struct unit *u);
/* Adds the unit's values that this shard has not heard of, and merges its increments. */
void unit_join(struct shard *shard, const struct parsed *p, const struct unit *u);
/* remove_from_unit and unit_join in one change, for a unit with a new value. False: nothing was done. */
bool unit_replace(struct shard *shard, const struct parsed *p, const struct unit *u, const struct removal *removal);
/* A fast path for a string and its expiry, or for an expiry alone, which begin at `u`. See struct timed_write. Returns how many units it has
 * merged, or 0. */
size_t units_join_timed(struct shard *shard, const struct parsed *p, const struct unit *u, const struct removal *removal);
/* Call it before the removals that come with the unit. */
void unit_comes(struct shard *shard, const struct parsed *p, const struct unit *u);
/* For those that read messages into shards of their own. The first two return false if the message is malformed. */
bool read_wholes(const struct shard *shard, struct wire_reader *r, struct parsed *p, bool in_pieces);
bool delta_skip(const struct shard *shard, struct wire_reader *r);
void add_parsed(struct shard *shard, const struct parsed *p);
void gathered_add(struct shard *gathered, struct parsed *p); /* each element replaces what earlier pieces said of it */
/* ------------------------------------------- refill.c: evicted values that come back */

/* Replaces ghosts by the values of the message that are exactly theirs. */
void refill(struct shard *shard, const struct parsed *p);
void refill_with_pauses(struct shard *shard, const struct parsed *p, void (*pause)(void *arg), void *arg);
/* An answer in pieces is on its way: from now on the shard notes at which keys values come back. */
void refills_note(struct shard *shard);
/* The keys at which values have come back since refills.count was `since`. False: the shard has not noted all of them. */
bool refills_since(const struct shard *shard, uint64_t since, const uint64_t **hashes, size_t *count);

/* Moves the shard's clock forward to the sender's. */
void shard_observe(struct shard *shard, uint64_t clock, int64_t now_ms);

#define LOOK_AHEAD 16u /* keys that are prefetched together */
void shard_expect_keys(const struct shard *shard, const struct record *records, size_t count);
void units_expect(const struct shard *shard, const struct parsed *p, size_t from);

/* ----------------------------------------------------- cells.c, for answers */

/* The content of an answer to a pull: the elements that the log names, the cells that differ, or everything. */
enum scope { SCOPE_NAMED, SCOPE_CELLS, SCOPE_ALL };
enum scope answer_scope(const struct shard *shard, const struct shard_summary *asker);
bool shard_flushed_since(const struct shard *shard, const struct vclock *since);

/* The cells, and parts of cells, that an answer has. A cell that is divided into parts has a bit for each part. */
struct mask {
    const struct shard_refinement *refinement;
    uint8_t *bits; /* one for each cell, then one for each part */
};
/* Free `bits`. `fine` has the shard's finer sums; NULL: they are added up now. */
struct mask mask_new(struct shard *shard, const struct shard_summary *asker, const uint32_t *fine);
size_t parts_count(const struct shard_refinement *r);
bool cell_part(const struct shard_refinement *r, uint64_t key_hash, uint64_t field_hash, size_t *out);
/* answer_write.c: sets *rest for an answer by cells whose finer sums began when the shard had applied `first`. */
void answer_begin_with_sums(struct shard *shard, const struct shard_summary *asker, const uint32_t *fine, const struct vclock *first, struct buf *rest);
size_t mask_bytes(const struct shard_refinement *r);
bool mask_has(const struct mask *mask, uint64_t key_hash, uint64_t field_hash);

/* True if the sender of a delta may have increments whose reset was forgotten here, because all members had applied it. The sender was no
 * member then, and has them from a node that was declared gone. They would count again, because no node knows any more how
 * much of the total was reset. */
bool parsed_is_void(struct shard *shard, const struct parsed *p);

#endif
