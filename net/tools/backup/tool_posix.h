/* anneal-server --backup and --restore: a client of one node. It starts no node itself. */
#ifndef ANNEAL_NET_TOOLS_BACKUP_TOOL_POSIX_H
#define ANNEAL_NET_TOOLS_BACKUP_TOOL_POSIX_H

#include "net/tools/import/dial.h"

bool backup_tool_is_meant(int argc, char **argv);
int backup_tool_run(struct config *config, int argc, char **argv); /* frees the options, and returns the exit code */

/* The declarations below are private to this folder. Functions that return false put the reason into `error`. */
struct tool {
    const char *path;
    bool is_partial, replaces, only_missing;
    int64_t patience_us, progress_us;
    struct renames *renames;
    struct dial dial;
    struct buf out, in, error;
    size_t read; /* bytes of `in` consumed */
};

struct tool_reply {
    char type;         /* the RESP2 type byte */
    struct bytes text; /* valid until the next reply */
};

bool tool_fail(struct tool *t, const char *what, struct bytes why);
void tool_queue(struct tool *t, const struct bytes *argv, size_t argc);
bool tool_receive(struct tool *t, struct tool_reply *out) MUST_CHECK; /* sends the queued commands first */
/* Retries the command after transient errors. Any other error is a failure. */
bool tool_call(struct tool *t, const struct bytes *argv, size_t argc, struct tool_reply *out) MUST_CHECK;
#define TOOL_CALL(t, out, ...) tool_call(t, (struct bytes[]){__VA_ARGS__}, sizeof(struct bytes[]){__VA_ARGS__} / sizeof(struct bytes), out)
void tool_progress(struct tool *t, uint64_t percent, uint64_t keys, struct bytes waits_for); /* prints at most one line a second */

bool tool_backup(struct tool *t) MUST_CHECK;  /* backup_posix.c */
bool tool_restore(struct tool *t) MUST_CHECK; /* restore_posix.c */

#endif
