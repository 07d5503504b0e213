/* anneal-inspect shows and checks what a node or a cluster has stored. Only the files of this folder include this
 * header.
 *
 * It only reads. To find out what damage costs, it merges everything into shards in memory, as a node does when it
 * starts, and compares the result with what heads, deltas and manifests say should be there. It uses one thread. */
#ifndef ANNEAL_PERSIST_INSPECT_INSPECT_H
#define ANNEAL_PERSIST_INSPECT_INSPECT_H

#include "core/keyring.h"
#include "lattice/invalidation/purges.h"
#include "lattice/shard.h"
#include "lattice/values/past.h"
#include "persist/disk/disk.h"
#include "persist/inspect/json.h"
#include "persist/replay.h"
#include "persist/store/options.h"

enum inspect_exit { INSPECT_WELL, INSPECT_DAMAGED, INSPECT_UNREADABLE };
enum inspect_action { INSPECT_LIST, INSPECT_VERIFY, INSPECT_DUMP, INSPECT_RDB };

struct inspect {
    enum inspect_action action;
    const char *where;  /* the URL of an object store, or a node's directory */
    const char *object; /* the one object or file to dump; NULL: dump all keys */
    bool json, expired, valkey;
    uint64_t manifest;   /* use only this manifest; 0: the newest one until until_ms, and segments */
    int64_t until_ms;    /* ignore what was stored later; INT64_MAX: use everything */
    uint32_t shards;     /* 0: read the number from the files */
    struct buf cluster;  /* refuse the files of another cluster; empty: accept any */
    struct buf group;    /* the only one to read, with a terminating 0; "": all */
    bool has_groups;     /* the store has some below its root */
    struct keyring keys; /* without a key, encrypted bodies cannot be read */
    struct store_options store;
    struct buf error; /* the reason for INSPECT_UNREADABLE */
    uint64_t found;   /* number of damaged or missing objects */
};

enum inspect_exit inspect_store(struct inspect *i); /* store.c */
enum inspect_exit inspect_dir(struct inspect *i);   /* dir_posix.c */
bool inspect_is_backup(const char *path);           /* backup_posix.c */
enum inspect_exit inspect_backup(struct inspect *i);

/* ---- text.c ---- */

/* Reports a damaged or missing object, and what data that costs. Written to standard output, or to standard error if
 * standard output has the dumped values. */
void inspect_problem(struct inspect *i, const char *object, const char *what, const char *cost);
/* Prints a line for people. Prints nothing with --json. */
void inspect_print(const struct inspect *i, const char *format, ...) __attribute__((format(printf, 2, 3)));
void inspect_add_writer(struct json to, const char *name, struct replica_id writer);
/* {"node-incarnation": counter} for each counter that is not 0. */
void inspect_add_vclock(struct json to, const char *name, const struct replicas *replicas, const struct vclock *v);
void inspect_add_time(struct json to, const char *name, int64_t unix_ms);
#define INSPECT_TIME_BYTES 32
#define INSPECT_WRITER_BYTES 40
void inspect_time(char out[INSPECT_TIME_BYTES], int64_t unix_ms); /* ISO 8601 */
bool inspect_read_time(const char *text, int64_t *unix_ms);       /* reads ISO 8601, or Unix milliseconds */
void inspect_writer(char out[INSPECT_WRITER_BYTES], struct replica_id writer);

/* ---- state.c: the recovered data, and what should be in it ---- */

struct state {
    struct replicas *replicas;
    struct shard **shards; /* NULL: the number of shards is not known yet */
    uint32_t shard_count;
    struct vclock *stored; /* by shard: the writes that exist according to the files */
    struct replay_pieces pieces; /* of the current image */
    struct patch_bases bases;    /* of the current series of segments */
    bool has_series;             /* false for a directory, whose logs need none */
    struct purges *purges;
    int64_t now_ms;
    struct state *decided; /* owned, with its replicas; NULL: there are no decided keys */
};
struct tally {
    uint64_t images, messages, gaps, malformed;
};
/* With a wrong name of the cluster, deleted keys would stay (cluster_seed). */
void state_init(struct state *s, struct bytes cluster, uint32_t shard_count, struct replicas *replicas);
void state_fini(struct state *s); /* does not free the replicas */
void state_reset(struct state *s);
void state_image(struct state *s, struct bytes payload, struct tally *tally);
void state_piece(struct state *s, struct bytes payload, bool last, struct tally *tally);
void state_answer(struct state *s, struct bytes payload, struct tally *tally);
void state_deltas(struct state *s, struct bytes payload, struct tally *tally);
struct replay state_replay(const struct state *s);
/* The shard of an image. False if the message is no image. */
bool state_image_shard(const struct state *s, struct bytes payload, uint32_t *shard);
uint64_t state_keys(const struct state *s, int64_t now_ms);
/* Reports the keys of which the files have ghosts in place of values. */
void state_report_ghosts(const struct state *s, struct inspect *i);

struct loss {
    uint64_t mutations;
    uint32_t shards;
};
/* Adds the writes in `of` that the shard lacks to *loss. */
void state_lacks(const struct state *s, uint32_t shard, const struct vclock *of, struct loss *loss);
/* Calls `say` for each writer with missing writes, and returns their sum. */
struct loss state_losses(const struct state *s, void (*say)(void *arg, struct replica_id writer, struct loss loss), void *arg);
/* Appends "nothing is lost", or how much is. */
void state_cost(const struct loss *loss, struct buf *out);
struct database_order state_order(const struct state *s);
/* Prints the keys that clients would see at now_ms, as the action says: a line of JSON for each, or a file for Redis. */
enum inspect_exit state_print(const struct state *s, struct inspect *i, int64_t now_ms);

/* ---- decided.c ---- */

struct batch_stream;
/* As raft_backup_apply. */
bool state_decided_object(struct state *s, struct bytes cluster, struct batch_stream *stream, struct bytes body);
/* Reads a voter's file, if there is one, and reports its damage. Its last writes may not have been committed. */
void state_decided_file(struct state *s, struct inspect *i, struct bytes cluster, struct disk_port disk);

/* ---- export.c ---- */

/* False: the file could not have all keys, so nothing was printed. */
bool state_export(const struct state *s, struct inspect *i, int64_t now_ms);
struct backup_reader;
bool backup_export(struct inspect *i, const struct backup_reader *file); /* false: i->error says why */

#endif
