#include "persist/decided/raft_log_file.h"

#include "persist/crc32c.h"

#define CORRECTED_BYTES_MAX 1024U /* a longer record might be a torn one that only looks flipped */
#define VERSION 1
#define NEXT_FILE RAFT_LOG_FILE ".new"
#define PART_BYTES (2U << 20) /* a part takes only some milliseconds to write, so new entries wait little */
#define PACE 8U /* bytes of parts written per byte of new batches, since the Raft log grows in memory until the file is replaced */

enum { HEAD = 1, PART, BATCH };

/* Each PART is one chunk of the spool. */
static enum status read_from_file(const struct raft_log_file *f, const char *name, struct spool *data, size_t head_bytes) {
    if (spool_bytes(data) <= f->memory_bytes) return STATUS_OK;
    return spool_use_file(data, name, JOURNAL_HEADER_BYTES + head_bytes + JOURNAL_HEADER_BYTES, JOURNAL_HEADER_BYTES);
}

/* ---------------------------------------------------------------- bit flip */

/* Tells a journal record (persist/disk/journal.h) with one flipped bit from a torn write, by its checksum. */

#define POLYNOMIAL 0x82f63b78U /* CRC-32C, reflected */
#define LENGTH_AT 4U
#define CRC_AT 12U

static uint32_t get_u32(const uint8_t *at) { return at[0] | (uint32_t)at[1] << 8 | (uint32_t)at[2] << 16 | (uint32_t)at[3] << 24; }

static bool find_payload(const struct buf *tail, struct bytes *out) {
    *out = bytes_of(tail->data + JOURNAL_HEADER_BYTES, get_u32(tail->data + LENGTH_AT));
    return out->len <= tail->len - JOURNAL_HEADER_BYTES;
}

static uint32_t syndrome_of(const struct buf *tail, struct bytes payload) {
    return crc32c(crc32c(0, bytes_of(tail->data + LENGTH_AT, CRC_AT - LENGTH_AT)), payload) ^ get_u32(tail->data + CRC_AT);
}

static void flip(uint8_t *data, size_t bit) { data[bit / 8] ^= (uint8_t)(1U << bit % 8); }

static bool undo_in_header(struct buf *tail, struct bytes *payload) {
    for (size_t bit = 0; bit / 8 < JOURNAL_HEADER_BYTES; bit++) {
        flip(tail->data, bit);
        if (find_payload(tail, payload) && !syndrome_of(tail, *payload)) return true;
        flip(tail->data, bit);
    }
    return false;
}

/* A CRC is linear, so the syndrome of a flip depends only on its distance from the end. */
static bool undo_in_payload(struct buf *tail, struct bytes payload) {
    uint32_t syndrome = syndrome_of(tail, payload), of_bit = 1;
    for (size_t bit = 8 * payload.len; bit--;) {
        of_bit = of_bit >> 1 ^ (of_bit & 1 ? POLYNOMIAL : 0);
        if (of_bit != syndrome) continue;
        flip(tail->data + JOURNAL_HEADER_BYTES, bit);
        return true;
    }
    return false;
}

/* True if `tail` begins with a record with one flipped bit. Its payload is then corrected in place. A torn record of n bits passes with a
 * chance of n / 2^32. */
static bool bit_flip_undo(struct buf *tail, struct bytes *payload) {
    if (tail->len < JOURNAL_HEADER_BYTES) return false;
    return undo_in_header(tail, payload) || (find_payload(tail, payload) && undo_in_payload(tail, *payload));
}

/* ------------------------------------------------------------------ reading */

struct reading {
    const struct raft_log_file *file;
    struct raft_log *raft_log;
    uint16_t last; /* the kind of the record before */
    uint64_t length;
    size_t head_bytes;
    struct spool *data;
    enum status status;
    bool exists;
};

static void read_head(struct reading *r, struct unpacker *u) {
    struct raft_log *l = r->raft_log;
    struct raft_log_snapshot snapshot;
    r->head_bytes = u->rest.len;
    if (unpack_number(u) != VERSION)
        r->status = STATUS_ERR_VERSION;
    else if (unpack_number(u) != r->file->cluster)
        r->status = STATUS_ERR_CLUSTER;
    l->stage = (enum raft_log_stage)unpack_at_most(u, RAFT_LOG_MEMBER);
    l->id = unpack_number(u);
    l->lineage = lineage_unpack(u);
    raft_log_snapshot_unpack(u, &snapshot);
    r->length = unpack_number(u);
    raft_log_restart(l, &snapshot);
}

static void read_batch(struct raft_log *l, struct unpacker *u) {
    l->term = unpack_number(u);
    l->vote = unpack_number(u);
    uint64_t index = unpack_at_most(u, raft_log_last(l) + 1);
    if (index <= l->snapshot.index) unpack_fail(u);
    while (unpack_more(u)) {
        struct entry entry = {.term = unpack_number(u)};
        entry.type = (uint8_t)unpack_at_most(u, UINT8_MAX);
        struct bytes data = unpack_text(u);
        if (u->bad) return;
        entry.data = blob_copy(data);
        raft_log_put(l, index++, entry);
    }
}

static bool read_record(void *arg, uint16_t kind, struct bytes payload) {
    struct reading *r = arg;
    struct unpacker u = {payload, false};
    bool begins_batches = kind == BATCH && r->last && r->last != BATCH && spool_bytes(r->data) == r->length;
    if (r->status != STATUS_OK) return false;
    if (begins_batches) r->raft_log->snapshot.data = spool_keep(r->data);
    if (kind == HEAD && !r->last)
        read_head(r, &u);
    else if (kind == PART && r->last && r->last != BATCH && payload.len)
        (r->length > r->file->memory_bytes ? spool_note_chunk : spool_append_chunk)(r->data, payload);
    else if (kind == BATCH && (begins_batches || r->last == BATCH))
        read_batch(r->raft_log, &u);
    else
        u.bad = true;
    if (u.bad && r->status == STATUS_OK) r->status = STATUS_ERR_MALFORMED;
    if (!u.bad) r->last = kind;
    return r->status == STATUS_OK;
}

static void note_damage(void *arg, uint64_t at, uint64_t len) {
    (void)at, (void)len;
    ((struct reading *)arg)->status = STATUS_ERR_MALFORMED;
}

static void note_file(void *arg, const char *name, uint64_t size) {
    (void)size;
    ((struct reading *)arg)->exists |= strcmp(name, RAFT_LOG_FILE) == 0;
}

bool raft_log_file_is_removed(const struct raft_log_file *f) {
    struct reading r = {0};
    return f->disk.list(f->disk.self, note_file, &r) == STATUS_OK && !r.exists;
}

/* A batch with a flipped bit may have been acknowledged, so it must not be left out as a torn one is. */
static enum status read_tail(struct reading *r, const struct journal_report *report) {
    const struct disk_port *disk = &r->file->disk;
    struct buf tail = {0};
    struct bytes batch;
    int file;
    enum status status = disk->open(disk->self, RAFT_LOG_FILE, &file);
    if (status != STATUS_OK) return status;
    status = disk->read(disk->self, file, report->bytes, report->torn_bytes, &tail);
    disk->close(disk->self, file);
    if (status == STATUS_OK && bit_flip_undo(&tail, &batch) && (batch.len > CORRECTED_BYTES_MAX || !read_record(r, BATCH, batch)))
        r->status = STATUS_ERR_MALFORMED;
    buf_fini(&tail);
    return status;
}

enum status raft_log_file_read(struct raft_log_file *f, struct raft_log *out) {
    struct reading r = {.file = f, .raft_log = out};
    struct journal_report report = {0};
    enum status status = f->disk.list(f->disk.self, note_file, &r);
    if (status != STATUS_OK || !r.exists) return status;
    r.data = spool_new(&(struct spool_config){f->disk, .memory_bytes = SIZE_MAX});
    status = journal_read(&f->disk, RAFT_LOG_FILE, read_record, note_damage, &r, &report);
    if (status == STATUS_OK && r.status == STATUS_OK && r.last == BATCH && report.torn_bytes) status = read_tail(&r, &report);
    if (status == STATUS_OK && r.last == BATCH) status = read_from_file(f, RAFT_LOG_FILE, r.data, r.head_bytes);
    spool_drop(r.data);
    if (r.last != BATCH) { /* the snapshot is incomplete */
        struct lineage lineage = out->lineage;
        raft_log_fini(out);
        out->lineage = lineage;
        if (r.status == STATUS_OK) r.status = STATUS_ERR_MALFORMED;
    }
    return status == STATUS_OK ? r.status : status;
}

/* ------------------------------------------------------------------ writing */

uint64_t raft_log_pack_batch(const struct raft_log *l, uint64_t first, size_t most, struct buf *out) {
    uint64_t index = first;
    pack_number(out, l->term);
    pack_number(out, l->vote);
    pack_number(out, first);
    for (; index <= raft_log_last(l) && (index == first || out->len < most); index++) entry_pack(out, raft_log_at(l, index));
    return index - 1;
}

static enum status append(struct journal *j, uint16_t kind, struct bytes payload) {
    journal_add(j, kind, payload);
    return journal_sync(j);
}

enum status raft_log_file_append(struct raft_log_file *f, struct bytes batch) {
    f->next.appended += batch.len;
    return append(f->journal, BATCH, batch);
}

static void forget_next(struct raft_log_file *f) {
    if (f->next.journal) journal_free(f->next.journal);
    buf_fini(&f->next.head);
    spool_drop(f->next.data);
    memset(&f->next, 0, sizeof f->next);
}

static enum status give_up(struct raft_log_file *f, enum status status) {
    if (status == STATUS_ERR_FULL) spool_free_disk(f->next.data);
    forget_next(f);
    (void)f->disk.remove(f->disk.self, NEXT_FILE); /* frees space; a failure is harmless, since the next try removes the file */
    return status;
}

void raft_log_file_begin(struct raft_log_file *f, const struct raft_log *l) {
    forget_next(f);
    struct buf *head = &f->next.head;
    f->next.runs = true;
    f->next.data = spool_keep(l->snapshot.data);
    pack_number(head, VERSION);
    pack_number(head, f->cluster);
    pack_number(head, l->stage);
    pack_number(head, l->id);
    lineage_pack(head, l->lineage);
    raft_log_snapshot_pack(head, &l->snapshot);
    pack_number(head, spool_bytes(f->next.data));
}

bool raft_log_file_has_parts(const struct raft_log_file *f) { return !f->next.journal || f->next.written < spool_chunks(f->next.data); }

static enum status open_next(struct raft_log_file *f) {
    enum status status = f->disk.remove(f->disk.self, NEXT_FILE);
    f->next.journal = journal_new(&f->disk);
    if (status == STATUS_OK) status = journal_start(f->next.journal, NEXT_FILE, false);
    journal_add(f->next.journal, HEAD, buf_bytes(&f->next.head));
    return status;
}

static enum status write_chunk(struct raft_log_file *f) {
    struct buf chunk = {0};
    bool is_read = spool_read(f->next.data, f->next.written++, &chunk);
    journal_give(f->next.journal, PART, &chunk);
    return is_read ? journal_write(f->next.journal) : STATUS_ERR_IO;
}

enum status raft_log_file_write_part(struct raft_log_file *f) {
    enum status status = f->next.journal ? STATUS_OK : open_next(f);
    uint64_t end = journal_bytes(f->next.journal) + PART_BYTES + PACE * f->next.appended;
    f->next.appended = 0;
    while (status == STATUS_OK && raft_log_file_has_parts(f) && journal_bytes(f->next.journal) < end) status = write_chunk(f);
    if (status == STATUS_OK && f->next.written) status = journal_sync(f->next.journal);
    return status == STATUS_OK ? status : give_up(f, status);
}

enum status raft_log_file_write_batch(struct raft_log_file *f, struct bytes batch) {
    journal_add(f->next.journal, BATCH, batch);
    enum status status = journal_write(f->next.journal);
    return status == STATUS_OK ? status : give_up(f, status);
}

enum status raft_log_file_end(struct raft_log_file *f, struct bytes batch) {
    enum status status = append(f->next.journal, BATCH, batch);
    /* Before the rename: if the file were removed after it, this would create an empty one. After an error the spool keeps its own copy. */
    if (status == STATUS_OK) (void)read_from_file(f, NEXT_FILE, f->next.data, f->next.head.len);
    if (status == STATUS_OK) status = f->disk.rename(f->disk.self, NEXT_FILE, RAFT_LOG_FILE);
    if (status != STATUS_OK) return give_up(f, status);
    if (f->journal) journal_free(f->journal);
    f->journal = f->next.journal;
    f->next.journal = NULL;
    forget_next(f);
    return STATUS_OK;
}

void raft_log_file_close(struct raft_log_file *f) {
    forget_next(f);
    if (f->journal) journal_free(f->journal);
    f->journal = NULL;
}

enum status raft_log_file_set_aside(struct raft_log_file *f) {
    raft_log_file_close(f);
    enum status status = f->disk.rename(f->disk.self, RAFT_LOG_FILE, RAFT_LOG_FILE_ASIDE);
    return status == STATUS_ERR_NOT_FOUND ? STATUS_OK : status;
}
