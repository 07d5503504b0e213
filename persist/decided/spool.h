/* A long byte string that is kept on the disk, and written and read in chunks: a voter's snapshot.
 *
 * The first chunks stay in memory, so a short spool needs no disk. The others go to a temporary file, which has no name and is never
 * synced. If that file cannot be written, all chunks are kept in memory. Each chunk on the disk has a checksum.
 *
 * Threads: one thread adds the chunks. After that, any thread may use the spool. NULL is an empty spool. */
#ifndef ANNEAL_PERSIST_DECIDED_SPOOL_H
#define ANNEAL_PERSIST_DECIDED_SPOOL_H

#include "persist/disk/disk.h"

struct spool_config {
    struct disk_port disk;
    const char *name;    /* the temporary file's name until it is unlinked. Each thread needs its own */
    size_t memory_bytes; /* bytes that stay in memory */
    size_t chunk_bytes;  /* for spool_append */
};

struct spool *spool_new(const struct spool_config *config); /* the caller has one reference */
struct spool *spool_keep(struct spool *s);
void spool_drop(struct spool *s);

void spool_append(struct spool *s, struct bytes bytes); /* in chunks of at most chunk_bytes */
void spool_append_chunk(struct spool *s, struct bytes chunk);
void spool_prepend_chunk(struct spool *s, struct bytes chunk);

uint64_t spool_bytes(const struct spool *s);
size_t spool_chunks(const struct spool *s);
uint64_t spool_memory_bytes(const struct spool *s);
/* Appends a chunk to *out. False: the disk has failed, or the checksum is wrong. */
bool spool_read(struct spool *s, size_t chunk, struct buf *out) MUST_CHECK;
bool spool_is_damaged(const struct spool *s);      /* a read has failed */
void spool_discard(struct spool *s, size_t chunk); /* the chunk will not be read again */

/* Backs the spool by chunks in another file, with `gap` bytes after each. Note the chunks that the spool lacks, then call spool_use_file.
 * The spool frees its own copies, and keeps the file open. After an error it is unchanged. */
void spool_note_chunk(struct spool *s, struct bytes chunk);
enum status spool_use_file(struct spool *s, const char *name, uint64_t first_at, size_t gap);
/* For a full disk: moves the chunks of the temporary file to memory. */
void spool_free_disk(struct spool *s);

#endif
