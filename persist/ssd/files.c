/* Finds, lists, scans and removes whole files. */
#include <stdlib.h>

#include "core/order.h"
#include "persist/disk/keeper_files.h"
#include "persist/ssd/state.h"

#define HEADER_BYTES_MOST 256U
#define WINDOW_BYTES (256U << 10)

/* Slots are used round-robin, so a place is seldom reused while a reader still has it. */
struct file *file_add(struct ssd *s, uint64_t number, enum ssd_file_state state) {
    uint32_t tries = 0;
    for (; tries < PLACE_SLOTS && s->files[s->next_slot]; tries++) s->next_slot = (s->next_slot + 1) % PLACE_SLOTS;
    if (tries == PLACE_SLOTS) return NULL;
    struct file *f = s->files[s->next_slot] = mem_alloc(sizeof *f);
    *f = (struct file){{.slot = s->next_slot, .state = state, .number = number, .turn = number}, .handle = -1};
    if (s->next_slot >= s->slot_end) s->slot_end = s->next_slot + 1;
    s->next_slot = (s->next_slot + 1) % PLACE_SLOTS;
    return f;
}

void file_let_go(struct ssd *s, struct file *f) {
    assert(f->users > 0);
    if (--f->users || !f->is_removed) return;
    s->files[f->shown.slot] = NULL;
    int handle = f->handle;
    mem_free(f);
    pthread_mutex_unlock(&s->lock); /* the last close frees the file's blocks */
    if (handle >= 0) s->config.disk.close(s->config.disk.self, handle);
    pthread_mutex_lock(&s->lock);
}

static int by_number(const void *a, const void *b) {
    return order_u64(&((const struct ssd_file *)a)->number, &((const struct ssd_file *)b)->number);
}

size_t ssd_list(struct ssd *s, struct buf *out) {
    out->len = 0;
    pthread_mutex_lock(&s->lock);
    for (uint32_t slot = 0; slot < s->slot_end; slot++)
        if (s->files[slot] && !s->files[slot]->is_removed) buf_put(out, &s->files[slot]->shown, sizeof(struct ssd_file));
    pthread_mutex_unlock(&s->lock);
    size_t count = out->len / sizeof(struct ssd_file);
    if (count) qsort(out->data, count, sizeof(struct ssd_file), by_number);
    return count;
}

uint64_t ssd_live_bytes(struct ssd *s, uint32_t slot) {
    pthread_mutex_lock(&s->lock);
    uint64_t bytes = s->files[slot]->shown.live_bytes;
    pthread_mutex_unlock(&s->lock);
    return bytes;
}

void ssd_end_turn(struct ssd *s, uint32_t slot) {
    pthread_mutex_lock(&s->lock);
    s->files[slot]->shown.turn = s->next_number++;
    pthread_mutex_unlock(&s->lock);
}

void ssd_hold(struct ssd *s, bool holds) {
    pthread_mutex_lock(&s->lock);
    s->holds += holds ? 1 : UINT32_MAX;
    pthread_mutex_unlock(&s->lock);
}

/* A concurrent ssd_hold protects only live records, and this file has none. */
bool ssd_remove(struct ssd *s, uint32_t slot) {
    const struct disk_port *disk = &s->config.disk;
    char name[KEEPER_NAME_BYTES];
    pthread_mutex_lock(&s->lock);
    struct file *f = s->files[slot];
    bool may_go = !s->holds && !f->shown.live_bytes && f->shown.state != SSD_FILE_OPEN && f->written == f->shown.bytes;
    pthread_mutex_unlock(&s->lock);
    keeper_file_name(name, SSD_FILE_NAME, f->shown.number);
    if (!may_go || disk->remove(disk->self, name) != STATUS_OK) return false;
    pthread_mutex_lock(&s->lock);
    s->status.used_bytes -= (int64_t)f->shown.bytes;
    s->status.is_full = false;
    f->is_removed = true;
    f->users++;
    file_let_go(s, f);
    pthread_mutex_unlock(&s->lock);
    return true;
}

/* ------------------------------------------------------------------ finding */

struct found_file {
    uint64_t number, bytes; /* `number` must be first, for order_u64 */
};

static void collect(void *found, const char *name, uint64_t size) {
    uint64_t number = keeper_file_number(name, SSD_FILE_NAME);
    if (number) buf_put(found, &(struct found_file){number, size}, sizeof(struct found_file));
}

/* A file without a readable header may still have records. */
static enum status read_header(struct ssd *s, struct file *f, const char *name, struct buf *error) {
    const struct disk_port *disk = &s->config.disk;
    struct ssd_buffers b = {0};
    struct spill_record header;
    enum status status = disk->read(disk->self, f->handle, 0, HEADER_BYTES_MOST, &b.raw);
    if (status == STATUS_OK) status = record_read(buf_bytes(&b.raw), &s->config.keys, &b.plain, &header);
    if (status == STATUS_ERR_KEY) {
        buf_printf(error, "%s is encrypted, and ssd-key-file has no key that opens it: add its key", name);
    } else if (status != STATUS_OK) {
        status = STATUS_OK;
    } else if (!bytes_equal(header.message, bytes_str(SSD_FORMAT))) {
        buf_printf(error, "%s has a format that this release does not know: start a newer release", name);
        status = STATUS_ERR_VERSION;
    } else if (header.sum != s->config.keys.tag) {
        buf_printf(error, "%s is of a cluster with another cluster-name or number of shards: choose another directory", name);
        status = STATUS_ERR_CLUSTER;
    } else {
        f->shown.is_foreign = header.key_hash != s->config.node;
    }
    ssd_buffers_fini(&b);
    return status;
}

/* A killed process may have left the file without a sync. If that fails now, the checksums will tell what is left. */
static enum status open_found(struct ssd *s, struct found_file found, struct buf *error) {
    const struct disk_port *disk = &s->config.disk;
    char name[KEEPER_NAME_BYTES];
    int handle;
    keeper_file_name(name, SSD_FILE_NAME, found.number);
    s->next_number = found.number + 1;
    enum status status = disk->open(disk->self, name, &handle);
    struct file *f = status == STATUS_OK ? file_add(s, found.number, SSD_FILE_FOUND) : NULL;
    if (status == STATUS_OK && !f) disk->close(disk->self, handle);
    if (!f) {
        buf_printf(error, "cannot open %s: make it readable, or move it away to start without its values", name);
        return STATUS_ERR_IO;
    }
    f->handle = handle;
    f->shown.bytes = f->written = f->synced = found.bytes;
    if (disk->sync(disk->self, handle) != STATUS_OK) s->status.write_errors++;
    s->status.used_bytes += (int64_t)found.bytes;
    return read_header(s, f, name, error);
}

enum status ssd_find_files(struct ssd *s, struct buf *error) {
    struct buf found = {0};
    enum status status = s->config.disk.list(s->config.disk.self, collect, &found);
    size_t count = found.len / sizeof(struct found_file);
    if (status != STATUS_OK) buf_put_str(error, "cannot list the directory");
    if (count) qsort(found.data, count, sizeof(struct found_file), order_u64);
    for (size_t i = 0; i < count && status == STATUS_OK; i++) status = open_found(s, ((struct found_file *)(void *)found.data)[i], error);
    if (status == STATUS_OK) ssd_open_index(s);
    buf_fini(&found);
    return status;
}

/* ----------------------------------------------------------------- scanning */

/* Returns the bytes at scan->at, or NULL if they cannot be read. */
static const uint8_t *look_at(struct ssd *s, struct ssd_scan *scan, uint64_t bytes) {
    const struct disk_port *disk = &s->config.disk;
    struct buf *window = &scan->window.raw;
    if (scan->at + bytes > scan->file.bytes) return NULL;
    if (scan->at < scan->window_at || scan->at + bytes > scan->window_at + window->len) {
        pthread_mutex_lock(&s->lock);
        int handle = s->files[scan->file.slot]->handle;
        pthread_mutex_unlock(&s->lock);
        window->len = 0;
        scan->window_at = scan->at;
        if (disk->read(disk->self, handle, scan->at, bytes > WINDOW_BYTES ? bytes : WINDOW_BYTES, window) != STATUS_OK) window->len = 0;
        atomic_fetch_add_explicit(&s->read_bytes, window->len, memory_order_relaxed);
    }
    return scan->at + bytes <= scan->window_at + window->len ? window->data + (scan->at - scan->window_at) : NULL;
}

bool ssd_scan_next(struct ssd *s, struct ssd_scan *scan, struct spill_record *record, uint64_t *place) {
    while (scan->at < scan->file.bytes && scan->at <= PLACE_OFFSET_MAX) {
        const uint8_t *head = look_at(s, scan, RECORD_HEAD_BYTES);
        uint64_t length = head ? record_length(head) : 0;
        const uint8_t *all = length ? look_at(s, scan, length) : NULL;
        bool is_whole = all && record_read(bytes_of(all, length), &s->config.keys, &scan->window.plain, record) == STATUS_OK;
        *place = place_make(scan->file.slot, scan->at, length);
        scan->at += !head ? WINDOW_BYTES : length ? length : RECORD_UNIT;
        if (is_whole && record->shard != SSD_HEADER_SHARD) return true;
    }
    return false;
}

void ssd_scan_back(struct ssd_scan *scan, uint64_t place) { scan->at = place_offset(place); }
