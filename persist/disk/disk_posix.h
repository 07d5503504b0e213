/* The disk of the server: a directory. */
#ifndef ANNEAL_PERSIST_DISK_DISK_POSIX_H
#define ANNEAL_PERSIST_DISK_DISK_POSIX_H

#include "persist/disk/disk.h"

/* Opens an existing directory. NULL, with the reason in *error, if that fails. */
struct disk *disk_open(const char *dir, struct buf *error);
/* For a directory without the lock of a node. `files` is what the log calls them. False: another process has taken it. */
bool disk_take(struct disk *d, const char *files);
/* Writes the file of os_claim_dir if it was removed, or did not fit at the first start. */
void disk_keep_node_id(struct disk *d, uint64_t id);
void disk_close(struct disk *disk);
struct disk_port disk_port(struct disk *disk);

#endif
