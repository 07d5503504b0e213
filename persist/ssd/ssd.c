/* Buffers records, writes them to the SSD, and reads them back. */
#include "core/big_endian.h"
#include "core/locks.h"
#include "persist/disk/keeper_files.h"
#include "persist/ssd/state.h"

#define FILE_BYTES_LEAST 256U
#define WAITING_BYTES_MOST (16U << 20)
#define WAITING_BYTES_LEAST 4096U
#define PIECES 16U /* pieces in the write buffer */
#define PROBE_BYTES 4096U

static uint64_t within(uint64_t number, uint64_t least, uint64_t most) { return number < least ? least : number > most ? most : number; }

static uint64_t waiting_bytes_max(const struct ssd *s) {
    return queues_limit(s->config.queues, QUEUE_SSD, within(s->config.bytes_max / 32, WAITING_BYTES_LEAST, WAITING_BYTES_MOST));
}

static void set_waiting_bytes(struct ssd *s, uint64_t bytes) {
    s->waiting_bytes = bytes;
    queues_count(s->config.queues, QUEUE_SSD, &s->counted_bytes, bytes);
}

struct ssd *ssd_new(const struct ssd_config *config) {
    struct ssd *s = mem_zero(1, sizeof *s);
    s->config = *config;
    s->next_number = 1;
    s->status.limit_bytes = (int64_t)config->bytes_max;
    s->status.file_bytes = within(config->bytes_max / SSD_FILES, FILE_BYTES_LEAST, PLACE_OFFSET_MAX);
    lock_init(&s->writing, LOCK_SSD_WRITING);
    lock_init(&s->lock, LOCK_SSD);
    return s;
}

static void drop_first_piece(struct ssd *s) {
    struct piece *p = fifo_pop(&s->pieces);
    assert(s->waiting_bytes >= p->bytes.len);
    set_waiting_bytes(s, s->waiting_bytes - p->bytes.len);
    buf_fini(&p->bytes);
    mem_free(p);
}

void ssd_free(struct ssd *s) {
    while (s->pieces.first) drop_first_piece(s);
    for (uint32_t slot = 0; slot < s->slot_end; slot++) {
        if (s->files[slot] && s->files[slot]->handle >= 0) s->config.disk.close(s->config.disk.self, s->files[slot]->handle);
        mem_free(s->files[slot]);
    }
    if (s->index.is_open) s->config.disk.close(s->config.disk.self, s->index.file);
    pthread_mutex_destroy(&s->writing);
    pthread_mutex_destroy(&s->lock);
    mem_free(s);
}

struct ssd_status ssd_status(struct ssd *s) {
    pthread_mutex_lock(&s->lock);
    struct ssd_status status = s->status;
    status.has_waiting = s->pieces.first;
    pthread_mutex_unlock(&s->lock);
    status.read_bytes = atomic_load(&s->read_bytes);
    return status;
}

bool ssd_is_congested(struct ssd *s) {
    pthread_mutex_lock(&s->lock);
    bool is_congested = s->status.failure == STATUS_OK && s->waiting_bytes >= waiting_bytes_max(s);
    pthread_mutex_unlock(&s->lock);
    return is_congested;
}

void ssd_limit(struct ssd *s, uint64_t bytes) {
    pthread_mutex_lock(&s->lock);
    s->status.limit_bytes = (int64_t)(bytes < s->config.bytes_max ? bytes : s->config.bytes_max);
    s->status.is_full = false;
    pthread_mutex_unlock(&s->lock);
}

/* ------------------------------------------------------------------ putting */

void ssd_encode(struct ssd *s, const struct spill_record *record, struct buf *out) {
    uint8_t nonce[RECORD_NONCE_BYTES];
    put_big_endian(nonce, s->config.entropy[0], 8);
    put_big_endian(nonce + 8, s->config.entropy[1], 8);
    put_big_endian(nonce + 16, s->config.keys.count ? atomic_fetch_add(&s->nonces, 1) : 0, 8);
    record_write(record, &s->config.keys, nonce, out);
}

/* Returns true if a piece has become long enough to be written. A long record is a piece by itself, which takes over its buffer. */
static bool append(struct ssd *s, enum ssd_stream stream, struct buf *record) {
    struct bytes bytes = buf_bytes(record);
    bool is_long = bytes.len >= waiting_bytes_max(s) / PIECES;
    struct file *f = s->streams[stream].file;
    struct piece *p = s->streams[stream].piece;
    if (!p || is_long) {
        p = s->streams[stream].piece = mem_alloc(sizeof *p);
        *p = (struct piece){.file = f, .offset = f->shown.bytes};
        fifo_add(&s->pieces, &p->link, p);
    }
    if (is_long) {
        p->bytes = *record;
        *record = (struct buf){0};
    } else {
        buf_put_bytes(&p->bytes, bytes);
    }
    f->shown.bytes += bytes.len;
    set_waiting_bytes(s, s->waiting_bytes + bytes.len);
    s->status.used_bytes += (int64_t)bytes.len;
    s->status.put_bytes += bytes.len;
    if (p->bytes.len >= waiting_bytes_max(s) / PIECES) s->streams[stream].piece = NULL;
    return !s->streams[stream].piece;
}

static bool begin_file(struct ssd *s, enum ssd_stream stream) {
    struct buf header = {0};
    if (!(s->streams[stream].file = file_add(s, s->next_number++, SSD_FILE_OPEN))) return false;
    ssd_encode(s, &(struct spill_record){SSD_HEADER_SHARD, s->config.node, s->config.keys.tag, bytes_str(SSD_FORMAT)}, &header);
    append(s, stream, &header);
    buf_fini(&header);
    return true;
}

static void end_file(struct ssd *s, enum ssd_stream stream) {
    if (s->streams[stream].file) s->streams[stream].file->shown.state = SSD_FILE_CLOSED;
    s->streams[stream].file = NULL;
    s->streams[stream].piece = NULL;
}

void ssd_close_file(struct ssd *s, uint32_t slot) {
    pthread_mutex_lock(&s->lock);
    for (enum ssd_stream stream = 0; stream < SSD_STREAMS; stream++)
        if (s->streams[stream].file == s->files[slot]) end_file(s, stream);
    s->files[slot]->shown.state = SSD_FILE_CLOSED;
    pthread_mutex_unlock(&s->lock);
}

/* Two files' worth is reserved for compaction. Copies may exceed the limit, since they free a file, which may be the largest. */
static bool has_room(struct ssd *s, enum ssd_stream stream, size_t bytes) {
    if (s->status.failure != STATUS_OK || s->status.is_closed) return false;
    if (stream == SSD_COPIES) return true;
    bool fits = (uint64_t)s->status.used_bytes + bytes + 2 * s->status.file_bytes <= (uint64_t)s->status.limit_bytes;
    s->status.is_full |= !fits;
    return fits && s->waiting_bytes < waiting_bytes_max(s);
}

bool ssd_put(struct ssd *s, enum ssd_stream stream, const struct spill_record *record, uint64_t *place) {
    struct buf bytes = {0};
    if (record->message.len > RECORD_MESSAGE_BYTES_MAX) return false;
    ssd_encode(s, record, &bytes);
    pthread_mutex_lock(&s->lock);
    bool was_idle = !s->pieces.first, is_put = has_room(s, stream, bytes.len) && (s->streams[stream].file || begin_file(s, stream)),
         wakes = false;
    if (is_put) {
        struct ssd_file *f = &s->streams[stream].file->shown;
        *place = place_make(f->slot, f->bytes, bytes.len);
        f->live_bytes += bytes.len;
        s->status.live_bytes += (int64_t)bytes.len;
        s->status.moved_bytes += stream == SSD_FRESH ? bytes.len : 0;
        wakes = append(s, stream, &bytes) || was_idle;
        if (f->bytes >= s->status.file_bytes) end_file(s, stream);
    }
    pthread_mutex_unlock(&s->lock);
    buf_fini(&bytes);
    if (wakes && s->config.wake) s->config.wake(s->config.arg);
    return is_put;
}

static void count_live(struct ssd *s, uint64_t place, int64_t sign) {
    pthread_mutex_lock(&s->lock);
    s->files[place_slot(place)]->shown.live_bytes += (uint64_t)sign * place_bytes(place);
    s->status.live_bytes += sign * (int64_t)place_bytes(place);
    pthread_mutex_unlock(&s->lock);
}

void ssd_release(struct ssd *s, uint64_t place) { count_live(s, place, -1); }
void ssd_retain(struct ssd *s, uint64_t place) { count_live(s, place, 1); }

/* ------------------------------------------------------------------ reading */

void ssd_buffers_fini(struct ssd_buffers *b) {
    buf_fini(&b->raw);
    buf_fini(&b->plain);
}

static void copy_waiting(const struct ssd *s, const struct file *f, uint64_t place, struct buf *out) {
    uint64_t from = place_offset(place), to = from + place_bytes(place);
    for (const struct piece *p = fifo_first(&s->pieces); p; p = fifo_next(&p->link))
        if (p->file == f && from >= p->offset && to <= p->offset + p->bytes.len)
            buf_put(out, p->bytes.data + (from - p->offset), to - from);
}

/* Returns NULL if the record is not in a file. If it waits for its write, it is appended to *waiting, which may be NULL. */
static struct file *use_file(struct ssd *s, uint64_t place, struct buf *waiting) {
    pthread_mutex_lock(&s->lock);
    struct file *f = s->files[place_slot(place)];
    if (f && waiting && place_offset(place) >= f->written) copy_waiting(s, f, place, waiting);
    if (f && (f->is_removed || place_offset(place) >= f->written)) f = NULL;
    if (f) f->users++;
    pthread_mutex_unlock(&s->lock);
    return f;
}

static void end_use(struct ssd *s, struct file *f) {
    pthread_mutex_lock(&s->lock);
    file_let_go(s, f);
    pthread_mutex_unlock(&s->lock);
}

enum status ssd_read(struct ssd *s, uint64_t place, struct ssd_buffers *b, struct spill_record *out) {
    const struct disk_port *disk = &s->config.disk;
    b->raw.len = 0;
    struct file *f = use_file(s, place, &b->raw);
    if (f) {
        enum status status = disk->read(disk->self, f->handle, place_offset(place), place_bytes(place), &b->raw);
        end_use(s, f);
        if (status != STATUS_OK) return STATUS_ERR_IO;
        atomic_fetch_add_explicit(&s->read_bytes, b->raw.len, memory_order_relaxed);
    }
    return record_read(buf_bytes(&b->raw), &s->config.keys, &b->plain, out) == STATUS_OK ? STATUS_OK : STATUS_ERR_MALFORMED;
}

void ssd_expect(struct ssd *s, uint64_t place) {
    const struct disk_port *disk = &s->config.disk;
    struct file *f = disk->expect ? use_file(s, place, NULL) : NULL;
    if (!f) return;
    disk->expect(disk->self, f->handle, place_offset(place), place_bytes(place));
    end_use(s, f);
}

/* ------------------------------------------------------------------ writing */

static void fail(struct ssd *s, enum status failure) {
    s->status.failure = failure;
    s->status.write_errors++;
}

/* Closes the piece to further appends. */
static struct piece *take_piece(struct ssd *s, bool all) {
    struct piece *p = s->status.failure == STATUS_OK ? fifo_first(&s->pieces) : NULL;
    for (enum ssd_stream stream = 0; p && stream < SSD_STREAMS; stream++) {
        if (s->streams[stream].piece != p) continue;
        if (!all && !fifo_next(&p->link)) return NULL;
        s->streams[stream].piece = NULL;
    }
    return p;
}

/* Needs both locks. Releases `lock` during I/O. */
static void write_piece(struct ssd *s, const struct piece *p) {
    const struct disk_port *disk = &s->config.disk;
    char name[KEEPER_NAME_BYTES];
    int handle = p->file->handle;
    keeper_file_name(name, SSD_FILE_NAME, p->file->shown.number);
    pthread_mutex_unlock(&s->lock);
    enum status opened = handle < 0 ? disk->open(disk->self, name, &handle) : STATUS_OK;
    enum status status = opened == STATUS_OK ? disk->append(disk->self, handle, buf_bytes(&p->bytes)) : opened;
    pthread_mutex_lock(&s->lock);
    if (opened == STATUS_OK && p->file->handle < 0) p->file->handle = handle;
    if (status != STATUS_OK) {
        fail(s, status);
        return;
    }
    p->file->written += p->bytes.len;
    s->status.written_bytes += p->bytes.len;
    drop_first_piece(s);
}

/* Later pieces are left for the next call, so that this one ends. */
bool ssd_write(struct ssd *s, bool all) {
    bool wrote = false;
    pthread_mutex_lock(&s->writing);
    pthread_mutex_lock(&s->lock);
    for (const struct piece *last = fifo_last(&s->pieces), *p; last && (p = take_piece(s, all)); wrote = true) {
        if (p == last) last = NULL;
        write_piece(s, p);
    }
    pthread_mutex_unlock(&s->lock);
    pthread_mutex_unlock(&s->writing);
    return wrote;
}

static void sync_file(struct ssd *s, struct file *f) {
    const struct disk_port *disk = &s->config.disk;
    uint64_t written = f->written;
    f->users++;
    pthread_mutex_unlock(&s->lock);
    enum status status = disk->sync(disk->self, f->handle);
    pthread_mutex_lock(&s->lock);
    if (status == STATUS_OK)
        f->synced = written;
    else
        fail(s, status);
    file_let_go(s, f);
}

enum status ssd_sync(struct ssd *s) {
    uint64_t put_bytes = ssd_status(s).put_bytes;
    ssd_write(s, true);
    pthread_mutex_lock(&s->lock);
    for (uint32_t slot = 0; slot < s->slot_end && s->status.failure == STATUS_OK; slot++) {
        struct file *f = s->files[slot];
        if (f && !f->is_removed && f->synced < f->written) sync_file(s, f);
    }
    enum status status = s->status.failure;
    if (status == STATUS_OK) s->status.synced_bytes = put_bytes;
    pthread_mutex_unlock(&s->lock);
    return status;
}

bool ssd_is_unsafe(void *ssd, uint64_t place) {
    struct ssd *s = ssd;
    pthread_mutex_lock(&s->lock);
    bool is_unsafe = place_offset(place) >= s->files[place_slot(place)]->synced;
    pthread_mutex_unlock(&s->lock);
    return is_unsafe;
}

/* Partly written tails stay in the files. They only waste space until the files are removed. */
void ssd_recover(struct ssd *s) {
    pthread_mutex_lock(&s->writing);
    pthread_mutex_lock(&s->lock);
    for (enum ssd_stream stream = 0; stream < SSD_STREAMS; stream++) end_file(s, stream);
    while (s->pieces.first) drop_first_piece(s);
    for (uint32_t slot = 0; slot < s->slot_end; slot++) {
        struct file *f = s->files[slot];
        if (!f || f->is_removed) continue;
        s->status.used_bytes -= (int64_t)(f->shown.bytes - f->written);
        f->shown.bytes = f->synced = f->written;
    }
    s->status.failure = STATUS_OK;
    s->status.is_closed = true;
    s->status.synced_bytes = s->status.put_bytes;
    pthread_mutex_unlock(&s->lock);
    pthread_mutex_unlock(&s->writing);
}

bool ssd_probe(struct ssd *s) {
    static const uint8_t zeros[PROBE_BYTES];
    const struct disk_port *disk = &s->config.disk;
    int handle;
    if (disk->open(disk->self, SSD_PROBE_NAME, &handle) != STATUS_OK) return false;
    size_t bytes = s->status.file_bytes < sizeof zeros ? s->status.file_bytes : sizeof zeros;
    bool works = disk->append(disk->self, handle, bytes_of(zeros, bytes)) == STATUS_OK && disk->sync(disk->self, handle) == STATUS_OK;
    disk->close(disk->self, handle);
    works &= disk->remove(disk->self, SSD_PROBE_NAME) == STATUS_OK;
    pthread_mutex_lock(&s->lock);
    s->status.is_closed = !works;
    pthread_mutex_unlock(&s->lock);
    return works;
}
