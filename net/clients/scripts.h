/* The scripts that a node knows, and the interpreters that run them.
 *
 * Each thread that serves clients has interpreters of its own, and compiles a script when it first runs it. The texts are shared: a script that
 * one client sends with EVAL can be called by others with EVALSHA. Texts that came with SCRIPT LOAD, and libraries, are known to all nodes
 * (engine/code.h).
 *
 * A node keeps the SCRIPTS_MAX most recently used texts that came with EVAL, since some clients send a new one each time.
 *
 * Threads: a lock guards the shared texts. An interpreter belongs to one thread, but others may ask what it runs, and stop it. */
#ifndef ANNEAL_NET_CLIENTS_SCRIPTS_H
#define ANNEAL_NET_CLIENTS_SCRIPTS_H

#include <pthread.h>
#include <stdatomic.h>

#include "core/table.h"
#include "net/script/vm.h"

#define SCRIPTS_MAX 1000
#define SHA_BYTES 40 /* as hex digits */
#define SCRIPTS_QUICK_US 3000
#define SCRIPTS_QUICK_SLOTS 4096u
#define SCRIPTS_BUSY_SCRIPT "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."
#define SCRIPTS_BUSY_FUNCTION "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE."
#define SCRIPTS_KILLED "Script killed by user with SCRIPT KILL..."
#define SCRIPTS_TOO_LONG "A script on decided keys may run for half of decided-timeout-ms. It was stopped, and has changed nothing."

/* A text. It does not change, and is counted by reference. */
struct script {
    atomic_uint refs;
    uint64_t hash;           /* the beginning of its SHA1 */
    char sha[SHA_BYTES + 1]; /* in small letters */
    struct bytes body;
    struct script *newer, *older; /* in scripts.oldest */
};

/* A script that a thread has compiled. */
struct compiled {
    struct script *script;
    uint64_t body_hash;
    uint64_t touched; /* scripts.added when it was last marked as used */
    vm_function function;
    unsigned flags; /* enum script_flag */
    bool declares;  /* it has a line "#!lua ..." */
    struct script_history history;
};

/* A script that runs for longer than SCRIPTS_QUICK_US. Guarded by scripts.lock. Its own thread writes `slow`, and reads it without the lock. */
struct running {
    bool slow, is_function;
    atomic_bool has_written, killed; /* killed: another thread wants it to stop */
    int64_t since_us;
    char name[SHA_BYTES + 88]; /* longer names of functions are cut off */
    struct buf command;        /* EVAL or FCALL with its arguments, as a reply */
};

struct counts;
struct libraries;
struct interpreter {
    const struct scripts *all;
    size_t bytes; /* of the texts that it has compiled */
    struct node *copies; /* of dry runs (commands/admin/dry_run.h), or NULL */
    struct interpreter *next; /* in scripts.interpreters */
    struct interpreter *next_spare;
    struct vm *scripts; /* NULL until the first script */
    struct table by_sha, by_body; /* struct compiled */
    struct mem_account account; /* of the tables */
    uint64_t flushes; /* scripts.flushes when the scripts were compiled */
    struct libraries *libraries; /* NULL until the first function */
    uint64_t code_hash, code_changes; /* of the libraries, and node.code.changes + 1, when they were compiled */
    struct script *packed_libraries; /* their texts for forwarded requests (protocol.h); NULL until one needs them */
    uint64_t packed_changes;         /* node.code.changes + 1, when they were packed */
    struct running running;
    struct counts *counts; /* counts.h; only for threads that run one script, since others have a worker's */
};

struct host;
struct scripts {
    struct host *host;
    size_t bytes; /* of the texts */
    pthread_mutex_t lock;
    struct table texts;
    struct mem_account account;
    struct script *oldest, *newest;
    size_t count;
    _Atomic uint64_t added;   /* how many texts were ever added */
    _Atomic uint64_t flushes; /* how often all texts were forgotten, because of a SCRIPT FLUSH here or on another node */
    uint64_t heard;           /* a hash of how often all nodes have called SCRIPT FLUSH; 0: not looked yet */
    _Atomic uint64_t looked;  /* node.code.changes + 1 when that was read */
    struct interpreter *interpreters;
    struct scripts *decided;   /* while this node is the Raft leader: those of host_init_behind */
    struct interpreter *spare; /* of threads that have ended, for the next ones */
    _Atomic uint64_t quick[SCRIPTS_QUICK_SLOTS];
    atomic_bool ends; /* the server stops, and waits for scripts until busy-reply-threshold */
};

struct scripts *scripts_new(struct host *host);
void scripts_free(struct scripts *s); /* free the interpreters first */
/* Forgets all texts if the hash has changed. */
void scripts_heard(struct scripts *s, uint64_t flushes_hash);
/* Returns a reference to the text, which the caller must drop. */
struct script *scripts_add(struct scripts *s, struct bytes body);
struct script *scripts_find(struct scripts *s, struct bytes sha); /* NULL: it is not known */
struct script *script_new(struct bytes body);       /* that is in no table */
struct script *script_keep(struct script *script); /* NULL is allowed */
void script_drop(struct script *script);
size_t scripts_count(struct scripts *s);
/* Returns when the slow script began that runs for longest, or 0 if there is none. */
int64_t scripts_slow_since(struct scripts *s, bool *is_function);
/* Stops the scripts, or the functions, that have run for busy-reply-threshold and have not written. Of several results, the highest counts.
 * The numbers are part of the wire format. Any thread. */
enum kill_result { KILL_NOT_BUSY, KILL_UNANSWERED, KILL_OTHER_KIND, KILL_UNKILLABLE, KILL_DONE };
enum kill_result scripts_kill(struct scripts *s, bool is_function);
bool scripts_is_too_slow(const struct running *r, const struct host *h, int64_t now_us); /* it has run for busy-reply-threshold */

/* Which scripts and functions ended quickly when they ran last, by a hash of their SHA1 or name. Others run in a thread of their own. The table
 * forgets some when it has many. Any thread. */
bool scripts_is_quick(const struct scripts *s, uint64_t hash);
void scripts_set_quick(struct scripts *s, uint64_t hash, bool quick);

struct interpreter *interpreter_new(struct scripts *s);
void interpreter_free(struct scripts *s, struct interpreter *i);
/* For threads that run one script. */
struct interpreter *interpreter_borrow(struct scripts *s);
void interpreter_give_back(struct scripts *s, struct interpreter *i);
struct counts *interpreter_counts(struct interpreter *i, struct host *h);
/* Return a script that this thread has compiled, or NULL. The pointer is valid until the next call of interpreter_add. */
struct compiled *interpreter_find_body(struct interpreter *i, struct bytes body);
struct compiled *interpreter_find_sha(struct interpreter *i, struct bytes sha);
/* Takes over the reference to the script. */
struct compiled *interpreter_add(struct interpreter *i, const struct compiled *c);
/* Marks its text as recently used, and adds it again if it was evicted. Takes the lock only if texts were added since the last time. */
void interpreter_touch(struct scripts *s, const struct interpreter *i, struct compiled *c);
/* Forgets what it has compiled. */
void interpreter_clear(struct interpreter *i);

#endif
