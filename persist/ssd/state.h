/* The state that the sources of this folder share. */
#ifndef ANNEAL_PERSIST_SSD_STATE_H
#define ANNEAL_PERSIST_SSD_STATE_H

#include <pthread.h>
#include <stdatomic.h>

#include "core/fifo.h"
#include "persist/ssd/ssd.h"

#define SSD_FILE_NAME "anneal-ssd"
#define SSD_PROBE_NAME "anneal-ssd.probe"
#define SSD_FORMAT "anneal ssd 1"
#define SSD_HEADER_SHARD UINT16_MAX /* the shard number in a file's first record */

struct file {
    struct ssd_file shown;
    int handle; /* -1: the file is not created yet */
    uint64_t written, synced;
    uint32_t users; /* threads that use the handle */
    bool is_removed;
};

/* Records that wait for their write. */
struct piece {
    struct fifo_link link;
    struct file *file;
    uint64_t offset;
    struct buf bytes;
};

struct ssd {
    struct ssd_config config;
    _Atomic uint64_t nonces, read_bytes;
    struct ssd_index index;
    pthread_mutex_t writing; /* held while the disk is written */
    pthread_mutex_t lock;    /* guards the fields below, and the files */
    struct file *files[PLACE_SLOTS];
    uint32_t slot_end, next_slot, holds;
    uint64_t next_number;
    struct {
        struct file *file;   /* NULL: the next record begins a new file */
        struct piece *piece; /* NULL: the next record begins a new piece */
    } streams[SSD_STREAMS];
    struct fifo pieces;
    uint64_t waiting_bytes, counted_bytes;
    struct ssd_status status;
};

void ssd_encode(struct ssd *s, const struct spill_record *record, struct buf *out);
void ssd_open_index(struct ssd *s);

/* Hold `lock` for the functions below. */
struct file *file_add(struct ssd *s, uint64_t number, enum ssd_file_state state); /* NULL: too many files */
void file_let_go(struct ssd *s, struct file *f);                                  /* drops a reference */

#endif
