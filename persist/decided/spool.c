#include "persist/decided/spool.h"

#include <assert.h>
#include <pthread.h>

#include "core/locks.h"
#include "core/log.h"
#include "core/mem.h"
#include "core/minmax.h"
#include "persist/crc32c.h"

struct chunk {
    uint8_t *data; /* NULL: the chunk is in the file */
    uint64_t at;
    size_t len;
    uint32_t crc;
};

struct spool {
    struct spool_config config;
    atomic_uint references;
    atomic_bool is_damaged;
    _Atomic uint64_t memory_bytes;
    uint64_t bytes, file_bytes;
    size_t count, cap;

    pthread_mutex_t lock; /* guards the fields below */
    struct chunk *chunks;
    enum { NO_FILE, TEMPORARY_FILE, OTHER_FILE } place;
    int file;
};

struct spool *spool_new(const struct spool_config *config) {
    struct spool *s = mem_zero(1, sizeof *s);
    s->config = *config;
    s->references = 1;
    lock_init(&s->lock, LOCK_RAFT_SPOOL);
    return s;
}

struct spool *spool_keep(struct spool *s) {
    if (s) atomic_fetch_add(&s->references, 1);
    return s;
}

static void close_file(struct spool *s) {
    if (s->place != NO_FILE) s->config.disk.close(s->config.disk.self, s->file);
    s->place = NO_FILE;
}

void spool_discard(struct spool *s, size_t chunk) {
    assert(chunk < s->count);
    struct chunk *c = &s->chunks[chunk];
    if (c->data) s->memory_bytes -= c->len;
    mem_free(c->data);
    c->data = NULL;
}

void spool_drop(struct spool *s) {
    if (!s || atomic_fetch_sub(&s->references, 1) > 1) return;
    for (size_t i = 0; i < s->count; i++) spool_discard(s, i);
    close_file(s);
    pthread_mutex_destroy(&s->lock);
    mem_free(s->chunks);
    mem_free(s);
}

uint64_t spool_bytes(const struct spool *s) { return s ? s->bytes : 0; }
size_t spool_chunks(const struct spool *s) { return s ? s->count : 0; }
uint64_t spool_memory_bytes(const struct spool *s) { return s ? s->memory_bytes : 0; }
bool spool_is_damaged(const struct spool *s) { return s && s->is_damaged; }

/* ------------------------------------------------------------------ reading */

static bool read_from_file(const struct spool *s, const struct chunk *c, struct buf *out) {
    const struct disk_port *disk = &s->config.disk;
    size_t before = out->len;
    bool is_read = s->place != NO_FILE && disk->read(disk->self, s->file, c->at, c->len, out) == STATUS_OK && out->len - before == c->len &&
                   crc32c(0, bytes_of(out->data + before, c->len)) == c->crc;
    if (!is_read) out->len = before;
    return is_read;
}

bool spool_read(struct spool *s, size_t chunk, struct buf *out) {
    assert(chunk < s->count);
    pthread_mutex_lock(&s->lock);
    const struct chunk *c = &s->chunks[chunk];
    if (c->data) buf_put(out, c->data, c->len);
    bool is_read = c->data || read_from_file(s, c, out);
    pthread_mutex_unlock(&s->lock);
    if (!is_read && !atomic_exchange(&s->is_damaged, true))
        log_line(LOG_WARNING, "voter: cannot read its snapshot back from dir; check the disk");
    return is_read;
}

/* ------------------------------------------------------------------ writing */

static void keep_in_memory(struct spool *s, struct chunk *c, const uint8_t *data) {
    c->data = memcpy(mem_alloc(c->len), data, c->len);
    s->memory_bytes += c->len;
}

static void move_to_memory(struct spool *s) {
    struct buf read = {0};
    log_line(LOG_WARNING, "voter: a snapshot stays in memory, since it cannot be written to dir; free disk space");
    pthread_mutex_lock(&s->lock);
    for (size_t i = 0; i < s->count; i++, read.len = 0)
        if (!s->chunks[i].data && read_from_file(s, &s->chunks[i], &read)) keep_in_memory(s, &s->chunks[i], read.data);
    close_file(s);
    pthread_mutex_unlock(&s->lock);
    s->config.memory_bytes = SIZE_MAX;
    buf_fini(&read);
}

void spool_free_disk(struct spool *s) {
    if (s && s->place == TEMPORARY_FILE) move_to_memory(s);
}

static bool open_temporary(struct spool *s) {
    const struct disk_port *disk = &s->config.disk;
    if (disk->open_temporary(disk->self, s->config.name, &s->file) != STATUS_OK) return false;
    s->place = TEMPORARY_FILE;
    return true;
}

static bool write_to_file(struct spool *s, struct bytes chunk) {
    const struct disk_port *disk = &s->config.disk;
    bool is_written = (s->place != NO_FILE || open_temporary(s)) && disk->append(disk->self, s->file, chunk) == STATUS_OK;
    if (!is_written) move_to_memory(s);
    return is_written;
}

void spool_note_chunk(struct spool *s, struct bytes chunk) {
    assert(chunk.len);
    if (s->count == s->cap) s->chunks = mem_realloc(s->chunks, (s->cap = 2 * s->cap + 4) * sizeof *s->chunks);
    s->chunks[s->count++] = (struct chunk){NULL, s->file_bytes, chunk.len, crc32c(0, chunk)};
    s->bytes += chunk.len;
}

void spool_append_chunk(struct spool *s, struct bytes chunk) {
    bool is_in_file = s->bytes + chunk.len > s->config.memory_bytes && write_to_file(s, chunk);
    spool_note_chunk(s, chunk);
    if (is_in_file)
        s->file_bytes += chunk.len;
    else
        keep_in_memory(s, &s->chunks[s->count - 1], chunk.data);
}

void spool_append(struct spool *s, struct bytes bytes) {
    for (size_t at = 0, len; at < bytes.len; at += len)
        spool_append_chunk(s, bytes_of(bytes.data + at, len = min_u64(bytes.len - at, s->config.chunk_bytes)));
}

void spool_prepend_chunk(struct spool *s, struct bytes chunk) {
    spool_append_chunk(s, chunk);
    struct chunk first = s->chunks[s->count - 1];
    memmove(s->chunks + 1, s->chunks, (s->count - 1) * sizeof first);
    s->chunks[0] = first;
}

enum status spool_use_file(struct spool *s, const char *name, uint64_t first_at, size_t gap) {
    const struct disk_port *disk = &s->config.disk;
    int file, old = s->file;
    bool had_file = s->place != NO_FILE;
    enum status status = disk->open(disk->self, name, &file);
    if (status != STATUS_OK) return status;
    pthread_mutex_lock(&s->lock);
    for (size_t i = 0; i < s->count; first_at += s->chunks[i++].len + gap) {
        spool_discard(s, i);
        s->chunks[i].at = first_at;
    }
    s->file = file;
    s->place = OTHER_FILE;
    pthread_mutex_unlock(&s->lock);
    if (had_file) disk->close(disk->self, old); /* without the lock, since deleting a large file is slow */
    return STATUS_OK;
}
