/* Finds the files that a Redis has left in `dir`, and opens them for reading only. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_FILES_FIND_POSIX_H
#define ANNEAL_NET_TOOLS_IMPORT_FILES_FIND_POSIX_H

#include "core/config.h"

#define REDIS_CHECKSUM_BYTES 8u

struct redis_file {
    char *path;
    int fd;
    uint64_t size;
    uint64_t checksum;                  /* the file's last bytes, which in an RDB file are its checksum */
    uint64_t commands_at, commands_end; /* where a checked AOF has its commands. A snapshot may precede them, and a torn write may follow */
};

/* A dump, or all files of an AOF. */
struct redis_files {
    char *path; /* the dump, the manifest, or the only file of an AOF; NULL: no files */
    char *marker_path;
    struct buf error; /* why the files cannot be loaded; empty if they can */
    struct redis_file *at;
    size_t count;
    uint64_t size, checksum; /* totals that identify this set of files */
    bool is_aof;
};

struct redis_files redis_files_open_dump(const struct config *config);
struct redis_files redis_files_open_aof(const struct config *config);
void redis_files_close(struct redis_files *files);

#endif
