/* The decided keys in the object store. Each leader writes generations of its own, so no write needs a condition.
 *
 *   decided/BORN-LINEAGE-INDEX-TIME/NUMBER       object 0 of a generation has all keys as of Raft log entry INDEX, and the others follow it
 *   body := (length batch)*                      committed batches (batch.h), packed as core/pack.h says
 *         | 0 BEGIN count                        removes all keys. In object 0: the generation is whole only with the next `count` objects
 *         | 0 PART bytes | 0 LAST_PART bytes     the next bytes of a snapshot
 *
 * Bodies that begin with 0 spread a large object 0 over the following ones, and object 0 is written after these.
 *
 * The four parts of a generation's name have 16 hex digits, and NUMBER has 10 decimal ones. So later generations have greater keys.
 *
 * Sans-I/O, with one request at a time, which is repeated until the store answers. Poll each function that returns bool, with
 * the same arguments, until it returns true. One thread. */
#ifndef ANNEAL_PERSIST_DECIDED_RAFT_BACKUP_H
#define ANNEAL_PERSIST_DECIDED_RAFT_BACKUP_H

#include "core/port.h"
#include "persist/archive/layout.h"
#include "persist/archive/object.h"
#include "persist/decided/batch.h"
#include "persist/decided/raft_log.h"
#include "persist/store/cursor.h"

#define RAFT_BACKUP_PART_BYTES (4U << 20)

enum raft_backup_body { BODY_BEGIN, BODY_PART, BODY_LAST_PART };
static inline bool raft_backup_has_batches(struct bytes body) { return !body.len || body.data[0]; }
void raft_backup_pack_begin(struct buf *body, uint32_t count);
/* Packs about `bytes` of a snapshot, and advances *chunk. False: the snapshot cannot be read. */
bool raft_backup_pack_part(struct buf *body, struct spool *snapshot, size_t *chunk, size_t bytes) MUST_CHECK;
/* Applies the next body of a generation. False: the body is invalid. End the stream after the last one. */
bool raft_backup_apply(struct batch_stream *stream, const struct batch_reader *to, struct bytes body) MUST_CHECK;

struct raft_backup_generation {
    struct lineage lineage; /* {0}: restore-from has copied the generation from another store */
    uint64_t index;
    int64_t time_ms; /* the time of the last batch in the first object */
};

void raft_backup_key(char out[LAYOUT_KEY_BYTES], const struct raft_backup_generation *gen, uint32_t number);
bool raft_backup_read_key(struct bytes key, struct raft_backup_generation *generation, uint32_t *number); /* false: not a backup key */

struct raft_backup_object {
    struct raft_backup_generation generation;
    uint32_t number;
};

/* Set `store`, `clock` and `keys`, and zero the other fields. */
struct raft_backup {
    struct store store;
    struct clock_port clock;
    struct keyring keys;
    uint64_t failures;
    char why[LAYOUT_KEY_BYTES + STORE_WHY_BYTES + 2]; /* the reason for the last failure */
    /* raft_backup.c */
    struct store_request request;
    enum { RAFT_BACKUP_IDLE, RAFT_BACKUP_DUE, RAFT_BACKUP_ASKED } stage;
    int64_t again_us, complain_us;
    bool has_complained;
    char key[LAYOUT_KEY_BYTES];
    struct buf body;
    struct store_cursor cursor;
    struct raft_backup_object *listed; /* sorted by key */
    size_t listed_count, listed_cap;
    bool lists;
    struct raft_backup_seek { /* raft_backup_seek.c */
        enum { SEEK_FIRST_PAGE, SEEK_PROBING, SEEK_LISTING } step;
        struct raft_backup_generation low; /* the last one that is known to be in time */
        uint64_t high;                     /* no generation of its lineage from this index on is; 0: unknown */
        uint64_t span, stride;             /* in indexes: about one page, and the next jump */
    } seek;
    size_t got_bytes; /* the size of the last object that was read; the next one is often as large */
};

/* `batches` has at most OBJECT_PLAIN_BYTES_MAX; the first call frees it. */
bool raft_backup_put(struct raft_backup *v, const struct raft_backup_generation *generation, uint32_t number, struct buf *batches);
/* Deletes the last object of `listed`, and removes it from there. A refusal empties `listed`, since uploads must go on. */
bool raft_backup_delete(struct raft_backup *v);
/* Fills `listed`, from the generation `from` on, or from the first if that is NULL. It ends with the page on which `young` generations
 * have begun after since_ms, or with the first page if `young` is 0. *is_all: no more objects follow. */
bool raft_backup_list_some(struct raft_backup *v, const struct raft_backup_generation *from, uint32_t young, int64_t since_ms,
                           bool *is_all);
static inline bool raft_backup_list(struct raft_backup *v) { return raft_backup_list_some(v, NULL, 1, INT64_MAX, &(bool){false}); }
/* Fills `listed` with at least the last three generations up to until_ms. A bisection skips the history before them. */
bool raft_backup_list_until(struct raft_backup *v, int64_t until_ms);
/* Leaves in `listed` only the objects that can be deleted. The newest `generations` generations up to `own` stay, and those that a restore
 * to a time from since_ms on needs. */
void raft_backup_keep(struct raft_backup *v, const struct raft_backup_generation *own, uint32_t generations, int64_t since_ms);
/* Appends the body of an object to *plain. *status is OK, ERR_NOT_FOUND, or ERR_MALFORMED if it is damaged. An object that needs another
 * key or release counts as a failure of the store. */
bool raft_backup_get(struct raft_backup *v, const char *key, struct buf *plain, enum status *status);
/* Counts and logs a failure, and delays the next request. */
void raft_backup_complain(struct raft_backup *v, const char *key, const char *why);
void raft_backup_fini(struct raft_backup *v); /* close the store first */

/* raft_backup_read.c. Set `manifest` and `until_ms` as in struct archive_source, and zero the other fields. */
struct raft_backup_reading {
    uint64_t manifest;
    int64_t until_ms;
    bool allows_loss;   /* skips missing or damaged objects; may change between calls */
    bool lacks_object;  /* reading has had to wait for an object */
    struct buf batches; /* the body of the last object, for the caller to free */
    bool is_listed, is_checked;
    char lacked[LAYOUT_KEY_BYTES];            /* the object at which reading has stopped, or "" */
    struct raft_backup_generation generation; /* the generation of the last object read */
    size_t passed;                            /* listed objects after the first one of the generation that is read */
    uint32_t number;                          /* the next object's number; 0 at the end: the store has no decided keys */
    uint32_t needed;                          /* the generation is incomplete without the objects up to this number */
    bool is_done;
};
/* Reads the newest generation, and waits while it lacks an object. With allows_loss, it reads the newest one whose snapshot is whole.
 * After each call, apply `batches` and empty it. If it was not empty, call again at once. */
bool raft_backup_read(struct raft_backup *v, struct raft_backup_reading *r);

/* For a reader that has listed the objects, and fetches them itself. */
struct raft_backup_source {
    const struct raft_backup_object *listed; /* sorted by key */
    size_t count;
    bool (*get)(void *arg, const char *key, struct buf *plain, enum status *status); /* as raft_backup_get */
    /* Takes the batches of the last object that `get` gave, in place of raft_backup_reading.batches. False: they are invalid. May be
     * NULL. */
    bool (*take)(void *arg, struct bytes batches);
    void *arg;
};
/* As raft_backup_read, but `manifest` is ignored. */
bool raft_backup_read_from(const struct raft_backup_source *source, struct raft_backup_reading *r);

#endif
