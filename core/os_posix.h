/* Files and resource limits, as the server needs them of the operating system. */
#ifndef ANNEAL_CORE_OS_POSIX_H
#define ANNEAL_CORE_OS_POSIX_H

#include "core/bytes.h"
#include "core/clock_posix.h"
#include "core/log.h"
#include "core/port.h"
#include "core/status.h"

/* Fields of the process only. */
struct process_usage os_usage(void);

/* Raises the limit on open files to `wanted`, or as far as the system allows. Returns the limit. */
uint64_t os_files(uint64_t wanted);

/* Appends the file to `out`. Returns STATUS_ERR_TOO_LARGE if it has more than `max` bytes, or STATUS_ERR_IO, explained in *error. */
enum status os_read_file(const char *path, size_t max, struct buf *out, struct buf *error) MUST_CHECK;
/* Replaces a file. If the machine fails meanwhile, the old file or the new one is there, and never a part of it: a new file is written
 * and flushed, then renamed. The mode stays, since the file may hold a password. Only the owner may read a file that did not exist. */
enum status os_write_file(const char *path, struct bytes bytes, struct buf *error) MUST_CHECK;
/* Like os_write_file, but only the owner may read the new file. */
enum status os_write_private_file(const char *path, struct bytes bytes, struct buf *error) MUST_CHECK;

/* Locks the directory for this process until it ends, and reads the node id that is kept there. If `given` is not 0, it becomes the
 * node id. Otherwise the first start chooses one at random. */
enum status os_claim_dir(const char *dir, uint64_t given, uint64_t *node_id, struct buf *error) MUST_CHECK;
/* Writes a text, with a terminating 0, that identifies the directory and the current boot of this machine. os_claim_dir locks the
 * directory, so only one process at a time can have this text. */
enum status os_place(const char *dir, struct buf *out, struct buf *error) MUST_CHECK;

/* Checks whether this process could write to a path. These functions create nothing. False: errno says why. */

/* True if the path is writable, or is missing and could be created. `makes_parents`: missing directories above it would be created, too. */
bool access_to_file(const char *path, bool makes_parents);
bool access_to_dir(const char *path, bool makes_parents);

#endif
