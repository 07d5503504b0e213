/* Writes and reads log files; journal.h describes the format.
 *
 *     added_end      all records that were ever added end here     (in memory)
 *     written_end    ... written                                   (in the kernel)
 *     synced_end     ... synced                                    (on the disk)
 *
 * Each position only grows. A thread that wants its records to be synced remembers added_end and waits until
 * synced_end has reached it. If no other thread is writing or syncing, it does that itself.
 *
 * While all added records are written, journal_append goes past the buffer and these positions, directly to the file.
 * Each lane counts the bytes that it has appended so, and a sync covers their sum. A thread that writes the buffer or
 * changes the file first waits for the direct appends that have begun. */
#include "persist/disk/journal.h"

#include <assert.h>
#include <endian.h>
#include <pthread.h>

#include "core/bytes.h"
#include "core/locks.h"
#include "core/mem.h"
#include "persist/crc32c.h"
#include "persist/disk/sections.h"

static const uint8_t MAGIC[4] = {'A', 'N', 'R', 'L'};
static const uint8_t TOGETHER[8] = {'t', 'o', 'g', 'e', 't', 'h', 'e', 'r'};

#define MARKER_PAYLOAD_BYTES 16U
#define MARKER_BYTES (JOURNAL_HEADER_BYTES + MARKER_PAYLOAD_BYTES)
#define KEPT_BYTES (256u << 10) /* of the buffer, for the next records */
#define DIRECT_BYTES (1u << 30) /* the kernel would split a much longer write */

struct journal {
    struct disk_port disk;
    struct sections appends; /* the direct ones */
    struct lanes direct_bytes;
    atomic_bool is_direct; /* they are allowed */
    LINE_GAP(before_lock);
    pthread_mutex_t lock;
    pthread_cond_t done;
    struct buf added;    /* records that are not written yet */
    uint64_t added_end, written_end, synced_end; /* how far each step is, in bytes of all records that were ever added */
    uint64_t lost_from, lost_end; /* records between these two positions are lost ... */
    enum status lost_to;          /* ... because of this error */
    uint64_t losses;              /* how often that has happened */
    uint64_t direct_synced, direct_before; /* of direct_bytes: synced or lost; in earlier files */
    uint64_t bytes;      /* of whole records that went from the buffer to this file */
    uint64_t group_from; /* the position of the open group's first marker */
    int file;
    bool open, switching, has_group;
    atomic_bool writing, syncing; /* a thread is doing that; both may happen at the same time */
    _Atomic enum status failed;
    bool is_paused;
    uint64_t pause_bytes_max, pause_bytes; /* added in pauses, since the last good write of the buffer */
    struct queues *queues;
    uint64_t counted, writing_bytes;
};

/* ---------------------------------------------------------------- records */

static void put_u32(uint8_t *at, uint32_t value) {
    value = htole32(value);
    memcpy(at, &value, sizeof value);
}
static uint32_t get_u32(const uint8_t *at) {
    uint32_t value;
    memcpy(&value, at, sizeof value);
    return le32toh(value);
}

/* The field that holds the kind and the check of length and kind. */
static uint32_t kind_and_check(const uint8_t *length, uint16_t kind) {
    const uint8_t kind_bytes[2] = {(uint8_t)kind, (uint8_t)(kind >> 8)};
    uint32_t crc = crc32c(crc32c(0, bytes_of(length, 4)), bytes_of(kind_bytes, 2));
    return (uint32_t)kind | crc << 16;
}

static uint32_t record_crc(const uint8_t *header, struct bytes payload) {
    return crc32c(crc32c(0, bytes_of(header + 4, 8)), payload);
}

static void make_header(uint8_t header[JOURNAL_HEADER_BYTES], uint16_t kind, struct bytes payload) {
    assert(payload.len <= JOURNAL_PAYLOAD_BYTES_MAX);
    memcpy(header, MAGIC, sizeof MAGIC);
    put_u32(header + 4, (uint32_t)payload.len);
    put_u32(header + 8, kind_and_check(header + 4, kind));
    put_u32(header + 12, record_crc(header, payload));
}

/* ---------------------------------------------------------------- writing */

struct journal *journal_new(const struct disk_port *disk) {
    struct journal *j = mem_zero(1, sizeof *j);
    j->disk = *disk;
    if (!disk->append_shared) j->disk.append_shared = disk->append;
    sections_init(&j->appends, LOCK_JOURNAL_APPENDS);
    lanes_init(&j->direct_bytes, 1);
    lock_init(&j->lock, LOCK_JOURNAL);
    pthread_cond_init(&j->done, NULL);
    return j;
}

void journal_count_in(struct journal *j, struct queues *queues) { j->queues = queues; }

static void count(struct journal *j) { queues_count(j->queues, QUEUE_DISK, &j->counted, j->added.len + j->writing_bytes); }

void journal_may_pause(struct journal *j, uint64_t bytes_max) { j->pause_bytes_max = bytes_max; }

static bool is_whole(const struct journal *j) { return j->failed == STATUS_OK || j->is_paused; }

/* Returns true if the journal pauses. The caller then puts its unwritten records back. */
static bool fail(struct journal *j, enum status status, bool may_pause) {
    j->is_paused = may_pause && status == STATUS_ERR_FULL && j->pause_bytes_max && is_whole(j);
    j->failed = status;
    return j->is_paused;
}

static bool is_lost(const struct journal *j, uint64_t end) { return end > j->lost_from && end <= j->lost_end; }

static void unlock(struct journal *j) {
    bool is_direct = j->open && !j->switching && j->failed == STATUS_OK && j->written_end == j->added_end && !is_lost(j, j->added_end);
    if (j->is_direct != is_direct) j->is_direct = is_direct;
    pthread_mutex_unlock(&j->lock);
}

static uint64_t file_bytes(const struct journal *j) { return j->bytes + lanes_sum(&j->direct_bytes) - j->direct_before; }

static void close_file(struct journal *j) {
    if (j->open) j->disk.close(j->disk.self, j->file);
    j->open = false;
}

void journal_free(struct journal *j) {
    close_file(j);
    buf_fini(&j->added);
    count(j);
    sections_fini(&j->appends);
    lanes_fini(&j->direct_bytes);
    pthread_mutex_destroy(&j->lock);
    pthread_cond_destroy(&j->done);
    mem_free(j);
}

static bool takes_records(const struct journal *j) { return j->is_paused || (j->open && j->failed == STATUS_OK); }

/* `owner` has the payload, and may be used up. It may be NULL. */
static void add(struct journal *j, uint16_t kind, struct bytes payload, struct buf *owner) {
    uint8_t header[JOURNAL_HEADER_BYTES];
    make_header(header, kind, payload);
    pthread_mutex_lock(&j->lock);
    if (j->is_paused) {
        j->pause_bytes += JOURNAL_HEADER_BYTES + payload.len;
        j->is_paused = j->pause_bytes <= queues_limit(j->queues, QUEUE_DISK, j->pause_bytes_max);
    }
    if (takes_records(j)) {
        buf_put(&j->added, header, sizeof header);
        if (owner) buf_put_taken(&j->added, owner);
        else buf_put_bytes(&j->added, payload);
        j->added_end += JOURNAL_HEADER_BYTES + payload.len;
        count(j);
    }
    unlock(j);
}

void journal_add(struct journal *j, uint16_t kind, struct bytes payload) { add(j, kind, payload, NULL); }

void journal_give(struct journal *j, uint16_t kind, struct buf *payload) {
    add(j, kind, buf_bytes(payload), payload);
    buf_fini(payload);
}

static void make_marker(uint8_t marker[MARKER_BYTES], uint64_t bytes) {
    uint8_t *payload = marker + JOURNAL_HEADER_BYTES;
    bytes = htole64(bytes);
    memcpy(payload, TOGETHER, sizeof TOGETHER);
    memcpy(payload + sizeof TOGETHER, &bytes, sizeof bytes);
    make_header(marker, JOURNAL_MARKER_KIND, bytes_of(payload, MARKER_PAYLOAD_BYTES));
}

static void add_marker(struct journal *j) {
    uint8_t marker[MARKER_BYTES];
    make_marker(marker, 0);
    buf_put(&j->added, marker, sizeof marker);
    j->added_end += sizeof marker;
}

void journal_begin_group(struct journal *j) {
    pthread_mutex_lock(&j->lock);
    if (!j->has_group && takes_records(j)) {
        j->has_group = true;
        j->group_from = j->added_end;
        add_marker(j);
    }
    unlock(j);
}

void journal_end_group(struct journal *j) {
    pthread_mutex_lock(&j->lock);
    uint64_t bytes = j->added_end - j->group_from;
    if (j->has_group && takes_records(j)) {
        assert(bytes <= j->added.len);
        make_marker(j->added.data + j->added.len - bytes, bytes);
        add_marker(j);
    }
    j->has_group = false;
    pthread_cond_broadcast(&j->done);
    unlock(j);
}

/* The part that a failed append leaves is not cut off, since another thread's record may follow it. Readers skip it. */
static void append_directly(struct journal *j, uint16_t kind, struct buf *record) {
    uint64_t counted = 0;
    buf_reserve(record, JOURNAL_HEADER_BYTES);
    memmove(record->data + JOURNAL_HEADER_BYTES, record->data, record->len);
    make_header(record->data, kind, bytes_of(record->data + JOURNAL_HEADER_BYTES, record->len));
    record->len += JOURNAL_HEADER_BYTES;
    queues_count(j->queues, QUEUE_DISK, &counted, record->len);
    enum status status = j->disk.append_shared(j->disk.self, j->file, buf_bytes(record));
    if (counted) queues_count(j->queues, QUEUE_DISK, &counted, 0);
    if (status == STATUS_OK) {
        /* Not lanes_add, which is relaxed: a sync that counts these bytes must find them in the file. */
        atomic_fetch_add(lanes_at(&j->direct_bytes, lanes_own(&j->direct_bytes)), record->len);
    } else {
        pthread_mutex_lock(&j->lock);
        if (fail(j, status, true)) {
            j->added_end += record->len;
            buf_put_taken(&j->added, record);
            count(j);
        }
        unlock(j);
    }
    buf_fini(record);
}

void journal_append(struct journal *j, uint16_t kind, struct buf *payload) {
    /* If busy threads refilled the buffer during each of its writes, they would never append directly again. */
    if (!j->is_direct && j->writing && journal_write(j) != STATUS_OK) {}
    struct section own = sections_enter(&j->appends, lanes_own(&j->direct_bytes));
    bool is_direct = j->is_direct && payload->len <= DIRECT_BYTES;
    if (is_direct) append_directly(j, kind, payload);
    sections_leave(&j->appends, own);
    if (!is_direct) journal_give(j, kind, payload);
}

enum status journal_add_copy(struct journal *j, struct journal *from, uint64_t at, size_t len) {
    struct buf part = {0};
    enum status status = journal_status(from);
    if (status == STATUS_OK) status = from->disk.read(from->disk.self, from->file, at, len, &part);
    if (status == STATUS_OK && part.len < len) status = STATUS_ERR_IO;
    if (status == STATUS_OK) {
        pthread_mutex_lock(&j->lock);
        buf_put_taken(&j->added, &part);
        j->added_end += len;
        count(j);
        unlock(j);
    }
    buf_fini(&part);
    return status;
}

uint64_t journal_unwritten_bytes(struct journal *j) {
    pthread_mutex_lock(&j->lock);
    uint64_t bytes = j->added.len + j->writing_bytes;
    unlock(j);
    return bytes;
}

/* Writes all added records. Call with the lock, which is released during the write. If an append fails, its part is
 * cut off, so that the file ends with a whole record. If that fails too, readers skip it as an unfinished write. */
static void write_added(struct journal *j) {
    struct buf taken = j->added;
    uint64_t end = j->added_end;
    j->added = (struct buf){0};
    j->writing = true;
    j->writing_bytes = taken.len;
    unlock(j);
    sections_await_all(&j->appends);
    enum status status = j->failed;
    bool is_torn = false;
    if (status == STATUS_OK) {
        status = j->disk.append(j->disk.self, j->file, buf_bytes(&taken));
        is_torn = status != STATUS_OK && j->disk.cut(j->disk.self, j->file, file_bytes(j)) != STATUS_OK;
    }
    pthread_mutex_lock(&j->lock);
    j->writing = false;
    j->writing_bytes = 0;
    if (status == STATUS_OK) {
        j->written_end = end;
        j->bytes += taken.len;
        j->pause_bytes = 0;
    } else if (fail(j, status, !is_torn)) {
        buf_put_taken(&taken, &j->added);
        j->added = taken;
        taken = (struct buf){0};
    }
    count(j);
    if (!j->added.cap && taken.cap <= KEPT_BYTES) {
        taken.len = 0;
        j->added = taken;
    } else {
        buf_fini(&taken);
    }
    pthread_cond_broadcast(&j->done);
}

/* Syncs all written records. Call with the lock, which is released during the sync. Other threads may write
 * meanwhile, so a slow sync delays only threads that need it. */
static void sync_written(struct journal *j, int file) {
    uint64_t end = j->written_end, direct = lanes_sum(&j->direct_bytes);
    j->syncing = true;
    unlock(j);
    enum status status = j->disk.sync(j->disk.self, file);
    pthread_mutex_lock(&j->lock);
    j->syncing = false;
    if (status == STATUS_OK) {
        j->synced_end = end;
        j->direct_synced = direct;
    } else {
        fail(j, status, false);
    }
    pthread_cond_broadcast(&j->done);
}

/* Writes, or also syncs, everything that was added before. Call with the lock. One thread does the work; the others
 * wait for it and check again. */
static enum status advance(struct journal *j, bool sync) {
    uint64_t goal = j->added_end, direct = sync ? lanes_sum(&j->direct_bytes) : 0, losses = j->losses;
    while (((sync ? j->synced_end : j->written_end) < goal || j->direct_synced < direct) && j->failed == STATUS_OK) {
        bool write = j->written_end < goal;
        if (write ? j->writing || j->has_group : j->syncing)
            pthread_cond_wait(&j->done, &j->lock);
        else if (write)
            write_added(j);
        else
            sync_written(j, j->file);
    }
    return is_lost(j, goal) || j->losses != losses ? j->lost_to : j->failed;
}

enum status journal_write(struct journal *j) {
    if (j->is_direct) return STATUS_OK;
    pthread_mutex_lock(&j->lock);
    enum status status = advance(j, false);
    unlock(j);
    return status;
}

enum status journal_sync(struct journal *j) {
    pthread_mutex_lock(&j->lock);
    enum status status = advance(j, true);
    unlock(j);
    return status;
}

/* Marks all records that were not synced as lost. Call with the lock. */
static void lose_unsynced(struct journal *j) {
    j->lost_from = j->synced_end;
    j->lost_end = j->added_end;
    j->lost_to = j->failed;
    j->losses++;
    j->direct_synced = lanes_sum(&j->direct_bytes);
    j->added.len = 0;
    j->failed = STATUS_OK;
    pthread_cond_broadcast(&j->done);
}

/* Call with the lock. Afterwards no thread uses the file until the lock is released. */
static void await_file(struct journal *j) {
    j->switching = true;
    unlock(j);
    sections_await_all(&j->appends);
    pthread_mutex_lock(&j->lock);
    while (j->writing || j->syncing) pthread_cond_wait(&j->done, &j->lock);
    j->switching = false;
}

enum status journal_start(struct journal *j, const char *name, bool lose) {
    int file, old;
    enum status status = j->disk.open(j->disk.self, name, &file);
    if (status != STATUS_OK) {
        pthread_mutex_lock(&j->lock);
        if (!j->open && j->pause_bytes_max) fail(j, status, true);
        unlock(j);
        return status;
    }
    if (j->open && journal_sync(j) != STATUS_OK) {} /* checked below */
    pthread_mutex_lock(&j->lock);
    await_file(j);
    if (j->is_paused && !lose) j->failed = STATUS_OK;
    j->is_paused = false;
    if (j->failed != STATUS_OK && !lose) {
        status = j->failed;
        unlock(j);
        j->disk.close(j->disk.self, file);
        return status;
    }
    bool had = j->open, failed = j->failed != STATUS_OK;
    old = j->file;
    if (failed) lose_unsynced(j);
    j->open = true;
    j->file = file;
    j->bytes = 0;
    j->direct_before = lanes_sum(&j->direct_bytes);
    j->written_end = j->added_end - j->added.len;
    if (!had || failed) j->synced_end = j->written_end;
    if (j->synced_end < j->written_end || j->direct_synced < j->direct_before)
        sync_written(j, old); /* other threads may have written to it after the last sync */
    status = j->is_paused ? STATUS_OK : j->failed; /* another thread may have found the disk full meanwhile */
    unlock(j);
    if (had) j->disk.close(j->disk.self, old);
    return status;
}

bool journal_resume_empty(struct journal *j) {
    pthread_mutex_lock(&j->lock);
    bool resumes = j->is_paused && j->open && !file_bytes(j);
    if (resumes) {
        j->failed = STATUS_OK;
        j->is_paused = false;
    }
    unlock(j);
    return resumes;
}

bool journal_is_whole(struct journal *j) {
    pthread_mutex_lock(&j->lock);
    bool is = is_whole(j);
    unlock(j);
    return is;
}

uint64_t journal_written_bytes(struct journal *j) {
    pthread_mutex_lock(&j->lock);
    uint64_t bytes = file_bytes(j);
    unlock(j);
    return bytes;
}

void journal_stop(struct journal *j) {
    pthread_mutex_lock(&j->lock);
    if (j->failed == STATUS_OK) j->failed = STATUS_ERR_NOT_FOUND;
    await_file(j);
    close_file(j);
    buf_fini(&j->added);
    j->bytes = 0;
    j->direct_before = lanes_sum(&j->direct_bytes);
    count(j);
    unlock(j);
}

enum status journal_status(struct journal *j) { return j->failed; }

uint64_t journal_bytes(struct journal *j) {
    pthread_mutex_lock(&j->lock);
    uint64_t bytes = file_bytes(j) + j->writing_bytes + j->added.len;
    unlock(j);
    return bytes;
}

/* ---------------------------------------------------------------- reading */

#define READ_BYTES (1u << 20)

/* A window of the file: window.data[0] is the byte at `start`. */
struct reader {
    const struct disk_port *disk;
    int file;
    struct buf window;
    uint64_t start;
    size_t at; /* the current position, in the window */
    bool ended;
    enum status status;
};

/* Reads until the window has `len` bytes from `at` on. False: the file ends before. */
static bool fill(struct reader *r, size_t len) {
    if (r->at > READ_BYTES) {
        r->start += r->at;
        buf_drop_front(&r->window, r->at);
        r->at = 0;
    }
    while (r->window.len - r->at < len && !r->ended && r->status == STATUS_OK) {
        size_t before = r->window.len, want = len > READ_BYTES ? len : READ_BYTES;
        r->status = r->disk->read(r->disk->self, r->file, r->start + before, want, &r->window);
        r->ended = r->window.len - before < want;
    }
    return r->window.len - r->at >= len;
}

static bool is_record(struct reader *r, uint16_t *kind, struct bytes *payload) {
    if (!fill(r, JOURNAL_HEADER_BYTES)) return false;
    const uint8_t *header = r->window.data + r->at;
    if (memcmp(header, MAGIC, sizeof MAGIC) != 0) return false;
    size_t len = get_u32(header + 4);
    *kind = (uint16_t)(header[8] | header[9] << 8);
    if (get_u32(header + 8) != kind_and_check(header + 4, *kind)) return false;
    if (len > JOURNAL_PAYLOAD_BYTES_MAX || !fill(r, JOURNAL_HEADER_BYTES + len)) return false;
    header = r->window.data + r->at; /* the window may have moved */
    *payload = bytes_of(header + JOURNAL_HEADER_BYTES, len);
    return get_u32(header + 12) == record_crc(header, *payload);
}

/* True if the reader is at the first marker of a group, and the file has neither the second one nor any later record. */
static bool is_torn_group(struct reader *r, uint16_t kind, struct bytes payload) {
    uint64_t bytes;
    if (kind != JOURNAL_MARKER_KIND || payload.len != MARKER_PAYLOAD_BYTES || memcmp(payload.data, TOGETHER, sizeof TOGETHER) != 0) return false;
    memcpy(&bytes, payload.data + sizeof TOGETHER, sizeof bytes);
    bytes = le64toh(bytes);
    if (!bytes || bytes > INT64_MAX / 2) return false;
    struct reader end = {.disk = r->disk, .file = r->file, .start = r->start + r->at + bytes};
    end.status = r->disk->read(r->disk->self, r->file, end.start, MARKER_BYTES, &end.window); /* fill would read much more */
    while (fill(&end, 1) && !is_record(&end, &kind, &payload)) end.at++;
    bool is_torn = !fill(&end, 1);
    if (end.status != STATUS_OK) r->status = end.status;
    buf_fini(&end.window);
    return is_torn;
}

#define HOLE_BYTES 8U /* a hole may be only the end of a sector */

static enum status read_all(struct reader *r, bool (*visit)(void *arg, uint16_t kind, struct bytes payload),
                            void (*refused)(void *arg, uint64_t at, uint64_t len), void *arg, struct journal_report *report) {
    uint64_t skipped = 0, zeros = 0;
    uint16_t kind;
    struct bytes payload;
    bool going = true;
    while (going && fill(r, 1)) {
        if (!is_record(r, &kind, &payload)) {
            zeros = r->window.data[r->at] ? 0 : zeros + 1;
            report->has_hole |= zeros >= HOLE_BYTES;
            skipped++;
            r->at++;
            continue;
        }
        if (skipped) {
            report->damaged++;
            report->damaged_bytes += skipped;
            if (refused) refused(arg, r->start + r->at - skipped, skipped);
            skipped = zeros = 0;
        }
        if (is_torn_group(r, kind, payload)) {
            for (; fill(r, 1); r->at = r->window.len) skipped += r->window.len - r->at;
            break;
        }
        report->records++;
        report->bytes += JOURNAL_HEADER_BYTES + payload.len;
        r->at += JOURNAL_HEADER_BYTES + payload.len;
        going = visit(arg, kind, payload);
    }
    report->torn_bytes += skipped;
    return r->status;
}

enum status journal_read(const struct disk_port *disk, const char *name,
                         bool (*visit)(void *arg, uint16_t kind, struct bytes payload),
                         void (*refused)(void *arg, uint64_t at, uint64_t len), void *arg, struct journal_report *report) {
    struct reader r = {.disk = disk};
    enum status status = disk->open(disk->self, name, &r.file);
    if (status != STATUS_OK) return status;
    status = read_all(&r, visit, refused, arg, report);
    disk->close(disk->self, r.file);
    buf_fini(&r.window);
    return status;
}
