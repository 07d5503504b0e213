/* Turns an AOF into a snapshot, as BGREWRITEAOF does. Sans-I/O; one thread at a time.
 *
 * An AOF is a history: it has sessions that were deleted later, and TTLs that have passed but were extended in time. So its commands run
 * on a private node, which has no peers, evicts nothing, revokes nothing, and expires nothing. Only the result reaches the real node.
 *
 * If the result does not fit beside the node's data, the AOF is replayed in several passes, each for a part of the keys:
 *
 *     rewrite_survey for each command
 *     until rewrite_is_done:
 *         rewrite_begin_pass
 *         rewrite_snapshot, rewrite_command ...      if rewrite_is_full, begin the pass again
 *         rewrite_take ... */
#ifndef ANNEAL_NET_TOOLS_IMPORT_FILES_REWRITE_H
#define ANNEAL_NET_TOOLS_IMPORT_FILES_REWRITE_H

#include "net/tools/import/apply.h"

struct rewrite;
struct rewrite *rewrite_new(struct host *real);
void rewrite_free(struct rewrite *r);

/* Returns true if a transaction is open after the command. */
bool rewrite_survey(struct rewrite *r, const struct bytes *argv, size_t argc);

/* False: the last pass was full, and its keys cannot be divided. */
bool rewrite_begin_pass(struct rewrite *r) MUST_CHECK;
void rewrite_begin_file(struct rewrite *r);
/* As in apply.h. Pass no transaction that lacks its EXEC. */
enum applied rewrite_snapshot(struct rewrite *r, struct bytes *bytes);
enum applied rewrite_command(struct rewrite *r, const struct bytes *argv, size_t argc);
bool rewrite_is_full(struct rewrite *r);                        /* call it often, since it also frees memory */
const struct applier *rewrite_applier(const struct rewrite *r); /* this pass's applier, for its counts and its error */
/* Appends the next records of the snapshot, and frees their keys. Returns false after the last records of this pass. */
bool rewrite_take(struct rewrite *r, struct buf *out);
bool rewrite_is_done(const struct rewrite *r);
/* Returns the total progress from 0 to 1, given the share of the AOF that this pass has replayed. */
double rewrite_progress(const struct rewrite *r, double replayed);

#endif
