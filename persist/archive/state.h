/* The state of an archive. Only the files of this folder include this header.
 *
 *   archive.c ----> claim.c      make sure that only one process acts as this node
 *   (phases)   ---> read.c       read what the store has that the disk lacks
 *                   choice.c     find the manifest with which that begins
 *                   unread.c     decide whether unreadable objects were needed
 *              ---> stream.c     store this node's writes as segments
 *              ---> tail.c       take care of the last writes of processes that died
 *              ---> compact.c    make checkpoints and manifests, then delete garbage (garbage.c)
 *                   polls.c      know how far each stream has grown
 *                   floors.c     find the first segment of each stream that a new manifest needs
 *              ---> wanted.c     know which values the store lacks until the next checkpoint
 *              ---> idle.c       send few requests while nothing happens
 *
 *   all use    ---> exchange.c   one request, repeated until the store has answered it
 *                   listing.c    many objects
 *                   memory.c     the sizes of buffers
 *                   search.c     how much of a stream is contained in a checkpoint */
#ifndef ANNEAL_PERSIST_ARCHIVE_STATE_H
#define ANNEAL_PERSIST_ARCHIVE_STATE_H

#include <pthread.h>
#include <stdatomic.h>

#include "core/mem.h"
#include "lattice/values/past.h"
#include "persist/archive/archive.h"
#include "persist/archive/bounds.h"
#include "persist/archive/layout.h"
#include "persist/archive/object.h"
#include "persist/archive/series.h"
#include "persist/store/cursor.h"
#include "persist/replay.h"

#define SETTLE_US INT64_C(10000000)             /* how long the cluster needs to tell this node that it was declared gone */
#define AT_ONCE 8u                              /* requests that a sweep sends at the same time */
#define ORPHAN_US (INT64_C(6) * 3600 * 1000000) /* age at which an object that no manifest names is deleted: a checkpoint may still need it */
#define CHECKPOINT_US (ORPHAN_US / 2)           /* a checkpoint that takes longer is given up, before its objects are deleted as garbage */
#define VANISHED_MAX 3u /* how often an object may be listed or named but missing before it counts as lost */
#define KEPT_SEGMENTS 2u                        /* buffers keep memory for this many segments */

/* ---- exchange.c: requests that are repeated until the store gives a final answer ---- */

struct fetch {
    enum { FETCH_IDLE, FETCH_DUE, FETCH_OUT, FETCH_OVER } state;
    struct store_request request; /* its result when over: DONE, EXISTS or MISSING; of GET also TOO_LARGE; of DELETE also REFUSED */
    const struct store *store;
    char key[LAYOUT_KEY_BYTES];
    int64_t at_us;
    uint32_t failures;
    struct store_cursor *cursor; /* LIST: the place of its list */
    struct archive *counted_in;  /* not NULL: it is one of that archive's failing_reads or failing_uploads */
};
void fetch_begin(struct archive *a, struct fetch *f, const struct store *store, enum store_op op, const char *key);
void fetch_get(struct archive *a, struct fetch *f, const struct store *store, const char *key, uint64_t offset, uint64_t len, uint64_t bytes_max);
bool fetch_over(struct archive *a, struct fetch *f); /* submits the request when it is due; true once it has a final answer */
void fetch_next_page(struct archive *a, struct fetch *f); /* LIST, when it is over: asks for the page at its cursor */
void fetch_answered(struct archive *a, struct fetch *f);
void fetch_fini(struct fetch *f);

/* Creates an object whose name only one writer may take. TAKEN: another writer has created it. */
struct creation {
    enum { CREATION_IDLE, CREATION_LOOKING, CREATION_SENDING, CREATION_COMPARING, CREATION_MADE, CREATION_TAKEN } state;
    struct fetch fetch;
    char key[LAYOUT_KEY_BYTES];
    uint8_t nonce[OBJECT_NONCE_BYTES];
    struct buf object;
};
void creation_begin(struct archive *a, struct creation *c, const char *key, enum object_kind kind, struct bytes head, struct bytes plain);
/* May leave `plain` empty. */
void creation_begin_taking(struct archive *a, struct creation *c, const char *key, enum object_kind kind, struct bytes head, struct buf *plain,
                           struct packed_text *tail);
bool creation_over(struct archive *a, struct creation *c);
void creation_repeat(struct archive *a, struct creation *c); /* after TAKEN: tries again after a pause */
void creation_fini(struct creation *c);

/* ---- listing.c: many objects ---- */

/* Lists all keys under a prefix, in order.
 *
 * A store may list new objects late. listing_begin_exact therefore looks for the end of each row (layout.h) by name:
 * it asks for the object after the last listed one. `first` is the key of a row that may exist although nothing of it
 * is listed yet, or NULL. This works because garbage collection always leaves at least one listed object in each row. */
struct listed {
    char key[LAYOUT_KEY_BYTES];
    uint64_t size;
};
struct listing {
    struct fetch fetch;
    struct store_cursor cursor;
    struct listed *keys;
    size_t count, cap;
    struct rows *beyond; /* owned: rows whose end is being looked for; NULL: done, or not wanted */
    char first[LAYOUT_KEY_BYTES];
    bool paging;
    struct bounds bounds;     /* of a listing of segments */
    bool is_poll;             /* it keeps the keys that came although they are below the bounds */
    bool takes_one_page;      /* after a page's worth of names it ends, unless the last one is a segment within the bounds */
    bool has_gap;             /* it has ended early, or has jumped over streams that it does not know, */
    struct replica_id gap_at; /* first at this stream */
};
void listing_begin(struct archive *a, struct listing *l, const struct store *store, const char *prefix);
void listing_begin_exact(struct archive *a, struct listing *l, const struct store *store, const char *prefix, const char *first);
/* Lists only the row of `first`. */
void listing_begin_row(struct archive *a, struct listing *l, const struct store *store, const char *first, bool exact);
/* Call these right after a begin. A stream's newest segment stays in the listing even if it is below the bounds. */
void listing_start_after(struct listing *l, const char *key);
void listing_keep_within(struct listing *l, const struct bounds *bounds);
void listing_drop_below_bounds(struct listing *l); /* listing_over does that, except for a poll */
bool listing_over(struct archive *a, struct listing *l);
void listing_add(struct listing *l, struct bytes key, uint64_t size);
bool listing_has(const struct listing *l, struct bytes key);
void listing_fini(struct listing *l);

/* Sends one request for each of many objects, some at the same time, and visits the answers in order. */
struct sweep {
    struct listing items;
    size_t asked, visited;
    struct fetch slots[AT_ONCE];
};
/* Empties the sweep. Then add the keys with listing_add(&s->items, ...). */
void sweep_begin(struct sweep *s);
/* Sends `op` for each item: DELETE, HEAD, or GET of the whole object. Calls `visit`, if not NULL, for each answer.
 * HEAD stores the size of the object in the item, or SWEEP_MISSING. True once all items are visited. */
#define SWEEP_MISSING UINT64_MAX
bool sweep_over(struct archive *a, struct sweep *s, const struct store *store, enum store_op op,
                void (*visit)(struct archive *a, const struct listed *item, struct fetch *f));
uint64_t sweep_bytes(const struct sweep *s); /* of the objects that were asked for and not visited yet */
void sweep_fini(struct sweep *s);

/* ---- search.c: how much of each stream is contained in vectors ---- */

struct search {
    const struct listing *segments; /* all pointers here belong to the caller */
    const struct store *store;
    const struct vclock *covered;   /* by shard: the writes to compare with */
    size_t from, to;                /* the current stream is segments->keys[from, to) */
    size_t low, high, middle, asked; /* asked: the segment whose head was requested */
    size_t reached;
    uint64_t asked_series, series;  /* segment_head.series: of the segment that is being judged, and of the first one that is needed */
    bool keeps_series;              /* a series that its writer may go on with counts as not covered */
    bool needs_missing;             /* a missing segment counts as unreadable, not as deleted garbage */
    bool covers;                    /* the middle is covered, if the earlier segments with images are covered too */
    bool vanished;                  /* a segment was deleted during the search */
    struct fetch fetch;
};
/* True if the segment has images from before a forgotten step. They may name replicas that no node knows as retired any more. */
bool search_predates_history(struct archive *a, const struct segment_head *head);
bool search_covers(struct archive *a, const struct vclock *covered, const struct segment_head *head); /* a vector for each shard */
/* True if the key at i is the newest segment of its stream. Also returns its writer and number. */
bool search_is_newest(const struct listing *segments, size_t i, struct replica_id *writer, uint64_t *number);
bool search_same_stream(const struct listed *x, const struct listed *y);
void search_begin(struct search *s, const struct listing *segments, const struct store *store, const struct vclock *covered);
/* Calls `visit` for each stream: segments [from, covered) are covered, [covered, to) are not, or cannot be read. A series (series.h)
 * is covered as a whole or not at all.
 * Calls `saw`, if not NULL, for each head that was read, including that of the newest segment of each stream. True
 * once all streams are visited. */
bool search_over(struct archive *a, struct search *s, void (*visit)(struct archive *a, size_t from, size_t covered, size_t to),
                 void (*saw)(struct archive *a, const struct segment_head *head));

/* ---- claim.c ---- */

struct claim {
    enum { CLAIM_BEGIN, CLAIM_LISTING, CLAIM_LOOKING, CLAIM_LOOKING_CLOSER, CLAIM_MAKING, CLAIM_CHECKING, CLAIM_WAITING, CLAIM_LOOKING_FOR_MARK, CLAIM_JUDGING,
           CLAIM_READING_VERDICT, CLAIM_OURS, CLAIM_WATCHING, CLAIM_OBJECTING, CLAIM_READING_ANSWER, CLAIM_LISTING_OURS, CLAIM_SWEEPING,
           CLAIM_LOOKING_FOR_OURS, CLAIM_LISTING_GREATER } step;
    struct listing listing;
    struct fetch fetch;
    struct creation creation;
    struct sweep old;
    uint64_t number;  /* of our claim */
    uint64_t before;  /* of the earlier claim that is being examined */
    uint64_t watched; /* of the next claim that another process could make */
    int64_t at_us;
    int64_t asked_us, watched_us; /* when the current check for other claims began; when the last check that found none began */
    uint32_t watches;
    bool saw_mark;    /* the process that made the last claim is idle (idle.c), so this one waits longer */
    bool is_slow;     /* our idle mark was stored before the last check began, and that check found no claim */
    bool had_gap;     /* before the current check, another process had the time to take over */
    bool from_here;   /* the last claim came from this directory and this boot of the machine */
    bool at_once;     /* the process that made the last claim is dead, so there is no need to wait for it */
};
bool claim_step(struct archive *a);  /* true once this process may act as the node */
void claim_watch(struct archive *a); /* to be called from then on: refuses later claims of other processes */
/* False if this process was suspended for so long that its stream may have been closed and deleted meanwhile. It must
 * not send segments before claim_watch has checked that it still is the node. */
bool claim_is_fresh(const struct archive *a);

/* ---- unread.c ---- */

struct unread {
    struct listing objects;   /* that were missing or damaged */
    char withheld[LAYOUT_KEY_BYTES]; /* a segment that the store has not sent as listed, so a later try may get it; or "" */
    struct manifest manifest; /* the newest one that was read, and its text */
    struct buf text;
};
void unread_add(struct unread *u, const char *key);
void unread_set_manifest(struct archive *a, struct bytes text);
bool unread_predates_checkpoint(const struct unread *u, struct replica_id writer, uint64_t number); /* that segment does */
bool unread_find_needed(struct archive *a, char key[LAYOUT_KEY_BYTES]); /* after all is read: true if the writes of this object are lacking */
void unread_fini(struct unread *u);

/* ---- choice.c ---- */

struct choice {
    bool is_listed;
    struct listing manifests;
    struct fetch fetch;
    size_t low, high, asked; /* indexes: manifests before `low` are in time for restore-to, and those from `high` on are too late */
    uint64_t number;         /* of the chosen manifest; 0: there is none, or reading has given it up */
    uint64_t too_late;       /* the number of the first manifest that is too late; 0: there is none */
    struct bounds bounds;    /* the segments that are needed with the chosen manifest */
};
void choice_begin(struct archive *a);
bool choice_over(struct archive *a);
void choice_drop_floors(struct choice *c);
void choice_fini(struct choice *c);

/* ---- read.c ---- */

struct reader {
    enum { READ_BEGIN, READ_CHECKING, READ_CHOOSING, READ_LISTING_OWN, READ_OWN_HEADS, READ_CLOSING, READ_LISTING_SEGMENTS, READ_LISTING, READ_MANIFEST, READ_PARTS, READ_SEARCHING, READ_SEGMENTS,
           READ_WAITING } step;
    struct choice choice;
    bool is_short;            /* restore-to needs segments beyond the bounds of the choice */
    bool has_only_parts;      /* `had` is what the checkpoint has brought */
    struct unread unread;
    int64_t pause_us, again_us; /* of the wait for a lacking object */
    struct replica_id too_late; /* the rest of its stream is later than the time to restore */
    struct listing manifests, segments;
    struct fetch fetch;
    struct sweep sweep;
    struct search search;
    struct vclock *had;       /* by shard: the writes that were here before, from the disk; NULL: none */
    struct creation creation; /* closes the streams of this node's earlier processes */
    struct replica_id predecessor;
    struct replica_id handled; /* streams after this one are already closed, or given up */
    uint64_t *upto, images_before;
    bool is_closed, by_others;
    char taken[LAYOUT_KEY_BYTES]; /* the last name for a closing segment that was taken; or "" */
    size_t next;              /* index: manifests before it are not read yet */
    uint64_t oldest;          /* number of the oldest manifest; 0: there is none */
    uint64_t used;            /* number of the newest manifest that could be read */
    struct manifest manifest; /* the current manifest, and its text */
    struct buf text;
    bool parts_damaged, vanished;
    struct replay_gaps left_out;
    struct patch_bases bases; /* of the series that is being read, also by tail.c */
    uint64_t gaps, images;    /* found in segments */
    bool second;              /* the segments are read a second time: an image may have filled a gap */
    bool broken;              /* something in the store is damaged or missing */
    bool judged;              /* the data from the disk was checked: see disk_data_checked */
    bool again;               /* reading has started again; again_from was the newest readable manifest then */
    uint64_t again_from;
    bool refills;             /* it reads again for values that the node had no room for at first */
    struct vclock *stored;    /* by shard: the writes that the store has */
    /* Closing segments that were read. If one is the last of its stream, the stream counts as closed once everything
     * is read. */
    struct end {
        struct replica_id writer;
        uint64_t number;
        bool by_others;
    } *ends;
    size_t end_count;
    bool is_void;             /* the node has started over since: read everything again */
};
/* Applies a segment that was fetched, and passes its head to `saw`. Sets reader.vanished if the object is missing. True if it was whole. */
bool read_segment(struct archive *a, const struct listed *item, struct fetch *f, void (*saw)(struct archive *a, const struct segment_head *head));
/* The same for an object of a checkpoint; true if it was whole. */
bool read_part(struct archive *a, const struct listed *item, struct fetch *f);
bool read_has_all_segments(const struct reader *r); /* true if none was deleted as garbage yet */
uint64_t read_bytes_left(const struct reader *r);   /* as far as known */
bool read_step(struct archive *a); /* true once everything is read. Shards that have more than the store are then marked as owed */

/* ---- stream.c ---- */

struct stream {
    uint64_t number, images_before; /* of the next segment */
    uint64_t bytes;  /* size of the last segment */
    bool force_next;       /* send a segment even if it is empty */
    bool skips_images;     /* the last segment left its images to the next one */
    bool shows_series;     /* the last segment belongs to a series */
    bool in_flight;      /* a segment is being uploaded */
    bool stale;      /* that segment is from before the node started over */
    bool closed;     /* other nodes have closed our stream */
    struct fetch fetch;
    struct creation creation;
    struct listing own;          /* see awaits_listing */
    bool lists;
    int64_t list_at_us;
    _Atomic int64_t unlisted_us; /* since when the first segment is stored and no list has shown the stream; 0: that is not so */
    struct buf body;            /* body of the segment that is being built; keeps its memory for the next one */
    struct packed_text tail;    /* the rest of a long image that ends it */
    uint64_t *sending;        /* by shard: own writes up to here are in the segment that is being uploaded */
    _Atomic uint64_t *stored; /* by shard: own writes up to here are stored */
    atomic_bool sending_owed;       /* the segment that is being uploaded has owed images */
    int64_t next_us, relieved_us, told_us;
    int64_t slow_since_us; /* since when each attempt has met a slow script; 0: the last one has not */
    int64_t retry_us; /* no segment is made before, since a slow script has had a shard */
    uint32_t next_dirty, next_owed; /* the shards with which the next segment begins, so that each gets its turn */
    atomic_bool overflowed;   /* writes have found no room to wait, and the log has not said so yet */
    atomic_bool any_owed;
    pthread_mutex_t lock; /* guards what follows */
    struct replay_deltas pending; /* own writes that were captured and not sent yet */
    struct batch {                /* earlier ones, oldest first. Each fills a segment, since a small node could not read a larger one */
        struct replay_deltas deltas;
        uint64_t *upto;
    } *batches;
    size_t batch_count, batch_bytes;
    struct vclock *imaged; /* by shard: the store has these writes before it gets any that is captured from now on */
    uint64_t *flushed; /* by shard: own writes up to here were captured, into `pending` or an image */
    struct series series;
    uint64_t *owed;    /* one bit for each shard: its whole image must be sent */
    uint64_t *tied;    /* one bit for each shard: it has the rest of a command whose first part is in `pending` */
};
void stream_step(struct archive *a);
/* Called when a checkpoint contains everything in our stream. Garbage collection always keeps the last segment of a
 * stream, so if that is large, an empty one is sent after it. Returns how many segments the stream will have then. */
uint64_t stream_shorten_end(struct archive *a);
bool stream_has_stored(struct archive *a, uint64_t segments);
bool stream_is_idle(struct archive *a);
size_t stream_waiting_bytes(struct archive *a);
uint32_t stream_owed_shards(struct archive *a);
void stream_relieve_logs(struct archive *a);
void stream_drop_waiting(struct archive *a); /* call with the stream's lock */

/* ---- memory.c ---- */

uint64_t archive_waiting_bytes(const struct archive *a);
uint64_t archive_segment_bytes(const struct archive *a);
uint64_t archive_part_bytes(const struct archive *a);
bool archive_exceeds_buffers(const struct archive *a, uint64_t bytes);
uint64_t archive_long_bytes(const struct archive *a); /* see replay.long_bytes */
uint64_t archive_ahead_bytes(const struct archive *a); /* of the objects that a sweep asks for at the same time */
void archive_count_buffers(struct archive *a);
bool archive_shard_is_large(const struct archive *a, uint32_t shard);
bool archive_segment_may_image(const struct archive *a, uint32_t shard);
/* Before a large shard, the checkpoint waits for the segment that is under way, and for one more. So neither starves the other. */
bool archive_checkpoint_may_image(struct archive *a, uint32_t shard);

/* ---- wanted.c ---- */

struct wanted {
    struct vclock *writes, *covered; /* by shard, or NULL. `covered`: by the manifests that were seen */
    _Atomic uint32_t shards;         /* that have any */
    _Atomic int64_t own_us;          /* since when some are of this process; 0: none is */
    int64_t again_us;
    unsigned attempts;
};
void wanted_add(struct archive *a, uint32_t shard, uint32_t writer, uint64_t counter);
void wanted_saw_head(struct archive *a, const struct segment_head *head);
void wanted_saw_manifest(struct archive *a, const struct manifest *m); /* which is in the store */
bool wanted_is_due(struct archive *a);  /* a checkpoint of this node would bring some */
void wanted_attempt(struct archive *a); /* a checkpoint begins */
void wanted_resync(struct archive *a);
void wanted_fini(struct archive *a);

/* ---- tail.c ---- */

struct tails {
    enum { TAIL_IDLE, TAIL_LISTING, TAIL_SEARCHING, TAIL_READING, TAIL_MANIFESTS, TAIL_MANIFEST, TAIL_PARTS, TAIL_CLOSING, TAIL_CLOSED } step;
    struct replica_id id;     /* the process whose stream is being read */
    bool close;               /* close the stream if nobody has */
    bool for_good;            /* close it also if only the node's own next process has closed it */
    bool is_closed, by_others;
    bool owes;                /* store the writes of this process that are here and not in the store */
    bool collected;           /* an empty stream means that it was deleted: a segment that was on its way would have arrived by now */
    char taken[LAYOUT_KEY_BYTES]; /* the last name for a closing segment that was taken; or "" */
    uint64_t next, images_before; /* for the segment after the last one */
    struct creation creation;
    uint64_t *stored;         /* by shard: its writes up to here are in the store */
    struct vclock *had;
    struct listing listing, manifests;
    size_t look;              /* index: manifests before it are not read yet */
    bool has_floors;          /* the listing leaves out the segments that a recent checkpoint covers */
    bool second;              /* the segments are read again, because images may have filled the gaps before them */
    bool is_damaged;          /* some of these images could not be read */
    atomic_bool must_hurry;   /* archive_flush was called */
    size_t before_stop;       /* so many of `lost` must be looked at before the node stops */
    enum { INHERITANCE_NONE, INHERITANCE_UNREAD, INHERITANCE_READ } inheritance; /* the streams of processes that were dead when the stop began */
    bool turn;                /* alternates between dead processes and streams that gossip asks about */
    struct search search;
    struct sweep sweep;
    struct fetch fetch;
    struct replica_id *alive; /* guarded by the archive's lock, like alive_count */
    size_t alive_count;
    struct buf doubted;       /* the ids of archive_doubt; guarded by the archive's lock */
    struct vclock sums;       /* by replica: how many of its writes were here at the last check at which it was alive */
    int64_t look_at_us;
    /* Streams that gossip asks about, sorted by replica; guarded by the archive's lock, like asked_count
     * and stale. */
    struct asked {
        uint32_t replica;
        int64_t asked_us;     /* when gossip last asked; 0: never */
        bool close, for_good; /* what gossip asks for */
        bool closed, by_others; /* what is true */
        int64_t since_us;     /* when the stream was first read; 0: not yet */
        int64_t at_us;        /* when to read it again if it is not closed */
        uint64_t segments;    /* how many of its segments have been read */
        uint32_t vanished;    /* how many attempts to read it found objects missing */
    } *asked;
    uint32_t asked_count;
    bool stale;               /* the node has started over since the current stream was begun */
    atomic_bool has_unread;   /* after a resync, streams of dead processes wait to be read */
    struct reread {
        _Atomic uint32_t shards; /* that lack the writes of retired replicas since the node has started over; UINT32_MAX: not counted yet */
        uint32_t attempts_left;
        int64_t looked_us, at_us;
        bool runs; /* `id` is the past, and `listing` has all streams */
    } reread;
    struct lost {
        struct replica_id id;
        int64_t at_us; /* when to read its stream */
        bool owes;     /* store the writes of this process that are here and not in the store */
    } *lost;
    size_t lost_count;
};
/* Creates an empty segment that closes the stream of `writer`. If that is an earlier process of our own node, the
 * segment says that it was closed by the next process. */
void close_stream(struct archive *a, struct creation *c, struct replica_id writer, uint64_t number, const uint64_t *upto, uint64_t images_before);
void tail_begin(struct archive *a); /* called when everything in memory is in the store or owed */
void tail_was_read(struct archive *a, struct replica_id id, uint64_t segments); /* this many segments of its stream were read */
/* Reads the new segments of processes that are not alive. They may have been listed late, or have arrived after their
 * writer died. */
void tail_check_listed(struct archive *a, const struct listing *segments);
bool tail_is_open(struct archive *a, struct replica_id id); /* its stream is not known to be closed */
bool tail_is_unheard(struct archive *a, struct replica_id id); /* it is open, and its process is not alive. It may be cut off, and write on */
void tail_was_closed(struct archive *a, struct replica_id id, bool by_others); /* its stream is closed, and was read */
bool tail_delays_stop(struct archive *a);
void tail_start_over(struct archive *a);
void tail_step(struct archive *a);
void tail_fini(struct archive *a);

/* ---- polls.c ---- */

struct polls {
    struct polled {
        struct replica_id writer;
        uint64_t segments; /* the number of its newest one + 1 */
        uint64_t marked;   /* so many were there when the last checkpoint began */
        uint64_t counted;  /* `bytes` has the segments from `marked` up to before this one */
        uint64_t bytes;
    } *streams; /* sorted by writer */
    size_t count;
    struct replica_id from;    /* the stream at which the current listing began */
    struct replica_id next[2]; /* where the next poll of each turn begins */
    enum { POLL_OPEN, POLL_ANY } turn;
    bool is_long; /* one page does not reach from the first stream to the last */
};
void polls_list(struct archive *a, bool is_for_marks); /* begins compactor.segments */
void polls_take(struct archive *a);                    /* when that listing is over */
void polls_count_from(struct archive *a, const struct manifest *m);
void polls_growth(const struct polls *p, uint64_t *segments, uint64_t *bytes);
bool polls_any_unreachable(struct archive *a);

/* ---- floors.c ---- */

void floors_begin(struct archive *a);
bool floors_over(struct archive *a); /* compactor.mine has them then */

/* ---- compact.c, garbage.c ---- */

struct seen {
    char key[LAYOUT_KEY_BYTES];
    int64_t since_us;
    uint64_t round;
};
struct compactor {
    enum { COMPACT_IDLE, COMPACT_LISTING, COMPACT_LISTING_MANIFESTS, COMPACT_MISSING, COMPACT_READING, COMPACT_JITTER, COMPACT_PARTS, COMPACT_STREAM, COMPACT_STREAM_END,
           COMPACT_MERGE, COMPACT_MERGE_READ, COMPACT_FLOORS, COMPACT_NAMING, GARBAGE_WAITING, GARBAGE_LISTED, GARBAGE_MANIFESTS, GARBAGE_SEGMENTS, GARBAGE_HEADS,
           GARBAGE_PARTS, GARBAGE_DELETING } step;
    int64_t at_us;
    int64_t until_us;         /* when to stop waiting until the new manifest is listed */
    struct listing segments, manifests, parts;
    struct fetch fetch;
    struct creation creation;
    struct sweep sweep;
    bool second_look;
    bool is_put_off;          /* a checkpoint is due when the SSD answers again */
    size_t look;              /* index: manifests before it are not read yet */
    uint64_t was_stored;      /* how many segments our stream had at the last check */
    uint64_t known;           /* number of the newest manifest that was read; then the bytes of its objects */
    uint64_t manifest_bytes;
    struct bounds floors, older_floors; /* of that manifest, and of the one that was known before it */
    struct polls polls;
    struct manifest_mark *here; /* owned; the marks of the streams when the checkpoint began */
    uint32_t here_count;
    /* The checkpoint that is being made. */
    int64_t began_ms, began_us, last_began_ms;
    uint64_t began_at;        /* the newest manifest at that time */
    uint32_t shard;           /* the next shard to store */
    struct replay_slices slices; /* of its image */
    struct buf body;          /* of the part that is being made, */
    bool has_part;            /* if there is one */
    enum { TURN_NONE, TURN_ASKED, TURN_HELD } turn; /* for a large shard, until its part is stored */
    uint64_t turn_number;     /* the stream's `number` when `turn` last changed */
    uint32_t vanished;        /* how many manifests were listed but missing */
    uint64_t end;             /* our stream must have this many segments before the manifest is written */
    uint32_t self_index;      /* our replica when it began */
    struct manifest mine;
    struct buf keys;          /* keys of its objects, LAYOUT_KEY_BYTES each */
    struct buf newest_text;
    struct manifest newest;   /* the newest manifest of others, to merge with */
    bool has_newest;
    struct buf *texts;
    struct manifest *all;     /* all manifests, in order; number 0: it cannot be read */
    size_t all_count, base;   /* index of the oldest manifest to keep */
    bool is_partial;          /* `all` lacks the newest manifests of a long history */
    uint32_t young;           /* so many of `all` are younger than keep_ms */
    int64_t orphans_at_us;    /* with is_partial, objects of checkpoints are not listed before */
    struct vclock *covered;   /* by shard: the writes that the manifest at `base` contains, or the new one for floors.c */
    struct bounds new_floors;
    bool is_searching;        /* floors.c has its listing */
    struct search search;
    struct replica_id closed; /* the last writer whose stream was found closed */
    bool by_next;             /* it was closed by the next process of its own node */
    struct seen *seen;
    size_t seen_count;
    uint64_t round;
    struct sweep to_delete;
    struct listing given_up; /* objects that the operator has given up, so that new manifests do not name them */
};
void compact_step(struct archive *a);
void compact_idle(struct archive *a); /* waits until the next check */
void compact_fini(struct archive *a);
void compact_remember(struct archive *a, const struct manifest *m); /* the newest manifest of the store */
/* Lists the manifests from this number on, including those that the store lists late. */
void manifests_list(struct archive *a, struct listing *l, const struct store *store, uint64_t from);
void manifests_list_recent(struct archive *a, struct listing *l); /* the newest ones, with some that can stand in for a damaged one */
uint64_t manifests_newest(const struct listing *manifests); /* number of the newest manifest; 0: there is none */
/* Fetches the newest of the first *left manifests and reduces *left. False: there are no more. Objects with other
 * names are skipped. */
bool manifests_fetch(struct archive *a, struct fetch *f, const struct store *store, const struct listing *manifests, size_t *left);
/* The writes that a manifest contains, by shard. Free with archive_free_vectors. */
struct vclock *compact_coverage(struct archive *a, const struct manifest *m);
bool compact_is_covered(const struct manifest_part *part, const struct vclock *covered);
void garbage_begin(struct archive *a);
void garbage_step(struct archive *a);
void garbage_fini(struct archive *a);

/* ---- refill.c ---- */

#define REFILL_REPEATS 3u
struct refill {
    atomic_bool runs;
    bool *shards;
    enum { REFILL_BEGIN, REFILL_LISTING_SEGMENTS, REFILL_LISTING, REFILL_MANIFEST, REFILL_PARTS, REFILL_SEGMENTS } step;
    struct listing segments, manifests;
    size_t manifests_left;
    struct fetch fetch;
    struct sweep sweep;
    struct patch_bases bases;
    struct vclock *sought; /* by shard: what was applied when the last search began; NULL: none has */
    bool has_missed; /* an object */
    uint32_t repeats;
};
void refill_step(struct archive *a);
void refill_fini(struct archive *a);

/* ---- idle.c ---- */

#define IDLE_MARK_NUMBER 0u /* the idle mark is the verdict of this number, which no claim has */
struct idle {
    bool has_no_work; /* the last whole check found nothing to do */
    bool is_quiet;    /* and there was no reason for one since */
    uint64_t state_hash, list_hash;
    int64_t changed_us; /* when one of the two last changed */
    int64_t list_at_us;
    uint32_t lists;
    enum { MARK_NONE, MARK_INHERITED, MARK_CREATING, MARK_STORED, MARK_DELETING } mark; /* INHERITED: an earlier process may have left one */
    struct creation creation;
    int64_t asked_us;
    uint64_t segments, steady; /* begun in all, and since the last pause */
    int64_t segment_us;        /* when the last one was begun */
};
bool idle_skips_check(struct archive *a); /* call it when a check is due */
bool idle_ends_check(struct archive *a);  /* call it when the check has listed the segments */
void idle_begin(struct archive *a, bool may_have_mark);
void idle_step(struct archive *a);
bool idle_delays_stop(const struct archive *a);

/* ---- archive.c ---- */

struct archive {
    struct archive_config config;
    struct now now; /* the time of the current step */
    bool progress;  /* something happened in the current step, so run it again */
    int64_t due_us; /* when the next step is due */
    _Atomic int phase;
    uint32_t self_index;
    const struct store *source; /* the store that is read: our own, or the one to restore from */
    struct replay shards;
    struct store_probe probe;
    bool probing;
    int64_t probe_at_us;
    struct claim claim;
    struct reader reader;
    struct stream stream;
    struct tails tails;
    struct compactor compactor;
    struct refill refill;
    struct idle idle;
    struct wanted wanted;
    uint32_t asking;                /* requests that the store has */
    uint32_t failing_reads;         /* requests that a restore would need too, and that keep failing */
    _Atomic int64_t unreadable_us; /* since when there are any; 0: there are none */
    _Atomic uint32_t failing_uploads;
    atomic_bool is_asking;
    int64_t noted_us; /* when a failure was last logged */
    int64_t settled_us; /* until then the cluster may still say that the data from the disk must be dropped, so it is not stored */

    LINE_GAP(before_dirty);
    struct lanes dirty; /* one bit for each shard: has own writes to capture */
    atomic_bool any_dirty;
    LINE_GAP(behind_dirty);
    atomic_bool flushing, save, hurries, serves, allows_loss;
    /* Archive_reset was called, and the next step has not seen it yet: send nothing as the old replica. Set with the
     * stream's lock. */
    atomic_bool reset;
    _Atomic int64_t dirty_us, out_us; /* since when a shard has been dirty, or a segment on its way; 0: none */
    _Atomic int64_t segment_us, keep_ms;
    _Atomic uint32_t checkpoints;
    _Atomic uint64_t rewrite_percent, rewrite_bytes_min, memory_bytes, buffer_bytes;

    pthread_mutex_t lock; /* guards what follows */
    struct buf members;
    bool members_new; /* changed since they were last stored */
    bool sending_members; /* the segment that is being uploaded has them */
    struct replica_id next_self;
    struct archive_status status;
};

/* Adds n to a counter of ARCHIVE_COUNTS. */
#define archive_count(a, name, n)                                              \
    do {                                                                       \
        pthread_mutex_lock(&(a)->lock);                                        \
        (a)->status.name += (n);                                               \
        pthread_mutex_unlock(&(a)->lock);                                      \
    } while (0)

/* Ends a record that replay_write_locked_image has written. If the image is larger than an object may be, the record is
 * removed, and `applied` says that it contains nothing. */
void archive_end_image(struct archive *a, struct buf *body, size_t begun, struct packed_text *tail, uint32_t shard, struct vclock *applied);
void archive_log(struct archive *a, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Logs a failure, but at most one in 10 s, since failures repeat while the store is away. */
void archive_log_failure(struct archive *a, const char *format, ...) __attribute__((format(printf, 2, 3)));
void archive_stop(struct archive *a, const char *format, ...) __attribute__((format(printf, 2, 3)));
void archive_wake_by(struct archive *a, int64_t at_us); /* archive_step must be called again by then */
int64_t archive_random(struct archive *a, int64_t below);
/* The writes that are here, by shard. Free with archive_free_vectors. */
struct vclock *archive_applied(struct archive *a);
void archive_free_vectors(struct archive *a, struct vclock *vectors); /* may be NULL */
/* Reads a whole object. False if that fails. At the start, an object of another cluster or with an unknown key stops
 * the archive; damage is counted and logged. */
bool archive_open(struct archive *a, const char *key, enum object_kind kind, struct bytes bytes, struct object *out, struct buf *plain);
bool archive_open_text(struct archive *a, struct fetch *f, enum object_kind kind, struct object *out, struct text_reader *text);
void archive_read_records(struct text_reader *body, const struct replay_sink *sink, uint32_t threads);
/* Reads the head of a segment. False if it is not the segment that the key names. */
bool archive_read_head(struct archive *a, const char *key, const struct object *object, struct segment_head *out);
/* Reads a manifest. False if it is not the one that the key names. `out` points into the text. */
bool archive_read_manifest(struct archive *a, const char *key, const struct object *object, struct bytes text, struct manifest *out);
/* The same for an object that was fetched. */
bool archive_open_manifest(struct archive *a, const struct fetch *f, struct buf *text, struct manifest *out);

#endif
