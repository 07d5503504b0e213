/* Turns a source's replication stream into writes of this node: first a snapshot, which is an RDB file, and then commands. Sans-I/O. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_APPLY_H
#define ANNEAL_NET_TOOLS_IMPORT_APPLY_H

#include "net/clients/import_status.h"
#include "persist/rdb/rdb_reader.h"
#include "net/tools/import/forms.h"
#include "net/tools/import/imported.h"
#include "net/tools/import/tally.h"
#include "net/tools/import/writer.h"

/* Selects the keys, libraries and unsupported records of a snapshot, and is notified of each written key. Both functions may be NULL. */
struct snapshot_filter {
    bool (*wants)(void *arg, enum rdb_found found, const struct rdb_reader *reader);
    void (*loaded)(void *arg, const struct rdb_reader *reader);
    void *arg;
    bool replaces_nothing; /* `wants` may set this per key: an existing key is then kept, and counted as skipped */
};

/* An active replica of KeyDB wraps each command:
 *
 *     RREPLAY author commands [database [clock]]
 *
 * `commands` is in RESP, and has an RREPLAY again if the write has come from another server. An author's clock rises, so a write that has
 * come by two ways is known by it. Sans-I/O. */

#define ENVELOPE_AUTHORS 64U /* each server start is a new author; beyond this count, the longest silent is forgotten */

/* Starts as {0}. */
struct envelopes {
    struct author {
        uint64_t hash;
        int64_t clock, committed_clock;
    } authors[ENVELOPE_AUTHORS];
    size_t count;
    unsigned depth;
    int64_t sent_ms; /* the time of the last envelope; 0: none yet */
};

/* Starts as {0}; then call writer_init. */
struct applier {
    struct writer writer;
    struct import_status status; /* the caller fills in the fields that the applier cannot know */
    struct tally skipped, failed;
    bool remembers;        /* commands follow the snapshot, so expired keys are kept for them */
    struct source *source; /* NULL for a file */
    struct buf libraries;  /* library names, each followed by a space */
    struct rdb_reader reader;
    struct snapshot_filter filter;
    struct form form;
    int64_t database, settled_database; /* the source's selected database: now, and before its open transaction */
    int64_t selected;                   /* the writer's selected database plus 1; 0: unknown */
    struct envelopes envelopes;
    bool has_multi;      /* the source is between MULTI and EXEC */
    bool in_transaction; /* the source's transaction is queued here too, since this node has all keys */
    bool is_no_logout;   /* the present command or transaction revokes no key */
    bool wants_ack;      /* the source has asked for the offset; the caller clears it */
    struct buf queued;   /* the commands of the open transaction, as struct pending */
};

enum applied {
    APPLIED_ALL,
    APPLIED_PART,    /* the snapshot needs more bytes */
    APPLIED_REFUSED, /* the node cannot write now, as when it is full, or the snapshot is damaged: see import_last_error */
};

void apply_begin_snapshot(struct applier *a);
/* Advances *bytes past the loaded records. */
enum applied apply_snapshot(struct applier *a, struct bytes *bytes);
/* An unknown or failed command is counted as a failure, unless its keys can be fetched (source.h). */
enum applied apply_command(struct applier *a, const struct bytes *argv, size_t argc);
/* Call it when the connection is lost. The source will resend its open transaction. */
void apply_disconnected(struct applier *a);
void apply_error(struct applier *a, const char *format, ...) __attribute__((format(printf, 2, 3))); /* sets import_last_error */
void applier_fini(struct applier *a);
struct request_limits apply_limits(const struct applier *a); /* for reading commands */

/* The declarations below are private to the applier. A step is a command that the applier issues itself. It joins an open transaction. */
struct bytes apply_step(struct applier *a, unsigned database, const struct bytes *argv, size_t argc);
#define APPLY_STEP(a, database, ...)                                                                                                       \
    apply_step(a, database, (struct bytes[]){__VA_ARGS__}, sizeof(struct bytes[]){__VA_ARGS__} / sizeof(struct bytes))
struct bytes apply_restore(struct applier *a, const struct source_key *key, struct bytes dump, int64_t end_ms);
bool apply_delete(struct applier *a, const struct source_key *key, bool is_logout); /* false: the node refuses writes */
typedef bool key_visit(struct applier *a, const struct source_key *key, const void *arg);
bool apply_scan(struct applier *a, int64_t database, key_visit *visit, const void *arg); /* database -1: all. Not in a transaction */
bool apply_select(struct applier *a, uint64_t database, struct tally *tally);
bool apply_is_refused(struct applier *a, struct bytes reply);
void apply_count_error(struct tally *tally, const char *name, struct bytes reply);
void apply_note_library(struct applier *a, struct bytes reply); /* takes the reply of FUNCTION LOAD */
struct source_key apply_key(const struct applier *a, const struct call *call, const struct key_use *use);
size_t apply_queued(const struct applier *a);     /* commands of the open transaction */
int64_t apply_first_end(const struct applier *a); /* the earliest expiry in the current command's arguments; 0: none */

#endif
