/* What the disk log needs of a disk: files in one directory that belongs to the node. Files are appended to and read,
 * never overwritten. The server uses a real directory (disk_posix.c). The simulator uses a simulated disk that loses
 * what was not synced.
 *
 * Every call may block. ERR_FULL: no space is left. ERR_IO: any other error; the implementation logs the reason.
 *
 * After an append has failed, the end of the file is undefined until it is cut. After a sync has failed, nothing
 * written since the last good sync is safe, even if a later sync succeeds: the kernel may drop pages that it could
 * not write, and still show them to readers.
 *
 * Threads: any. One at a time may call `append` on a file, while others read or sync it. */
#ifndef ANNEAL_PERSIST_DISK_DISK_H
#define ANNEAL_PERSIST_DISK_DISK_H

#include "core/bytes.h"
#include "core/status.h"

struct disk_port {
    /* Opens the file, or creates it. Its name survives a power failure once the call returns. */
    enum status (*open)(void *self, const char *name, int *file);
    void (*close)(void *self, int file);
    enum status (*append)(void *self, int file, struct bytes bytes);
    enum status (*sync)(void *self, int file);
    enum status (*cut)(void *self, int file, uint64_t size);
    /* Appends `len` bytes to *out, or fewer if the file ends before. */
    enum status (*read)(void *self, int file, uint64_t at, size_t len, struct buf *out);
    /* Replaces `to`. Survives a power failure once the call returns. */
    enum status (*rename)(void *self, const char *from, const char *to);
    enum status (*remove)(void *self, const char *name);
    enum status (*list)(void *self, void (*visit)(void *arg, const char *name, uint64_t size), void *arg);
    void *self;
    void (*expect)(void *self, int file, uint64_t at, size_t len); /* these bytes will be read soon; may be NULL */
    /* Creates an empty file and removes its name, without waiting for a sync. After a crash, the next call reuses what is left. */
    enum status (*open_temporary)(void *self, const char *name, int *file);
    /* An append for several threads at once. Their bytes do not mix, so one that was cut short fails. NULL: `append` does that. */
    enum status (*append_shared)(void *self, int file, struct bytes bytes);
    uint64_t (*free_bytes)(void *self); /* may be NULL */
};

#endif
