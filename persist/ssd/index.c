/* The index of the live records, which a clean stop leaves beside the files. persist/FORMATS.md has its format. */
#include "core/big_endian.h"
#include "core/rng.h"
#include "persist/ssd/state.h"

#define INDEX_NAME "anneal-ssd.index"
#define INDEX_FORMAT "anneal ssd index 1"
#define LABEL_BYTES 24U

/* Numbers the files as ssd_find_files does. Returns a hash of their names and sizes, since an index fits no other files. */
static uint64_t rank_files(struct ssd *s, uint16_t ranks[PLACE_SLOTS]) {
    struct buf list = {0};
    uint64_t hash = s->config.node;
    size_t count = ssd_list(s, &list);
    for (size_t i = 0; i < count; i++) {
        const struct ssd_file *f = (const struct ssd_file *)(const void *)list.data + i;
        hash = rng_mix(&(uint64_t){hash + f->number});
        hash = rng_mix(&(uint64_t){hash + f->bytes});
        ranks[f->slot] = (uint16_t)i;
    }
    buf_fini(&list);
    return hash;
}

static bool append_record(struct ssd *s, int file, const struct spill_record *record) {
    struct buf bytes = {0};
    ssd_encode(s, record, &bytes);
    bool is_written = s->config.disk.append(s->config.disk.self, file, buf_bytes(&bytes)) == STATUS_OK;
    buf_fini(&bytes);
    return is_written;
}

/* It needs no sync: the files are searched for what an unfinished index leaves out. */
void ssd_write_index(struct ssd *s, uint64_t lacked, bool (*next)(void *arg, uint32_t *shard, struct buf *labels), void *arg) {
    const struct disk_port *disk = &s->config.disk;
    struct buf labels = {0};
    uint16_t ranks[PLACE_SLOTS] = {0};
    int file;
    if (ssd_sync(s) != STATUS_OK || disk->open(disk->self, INDEX_NAME, &file) != STATUS_OK) return;
    struct spill_record record = {SSD_HEADER_SHARD, rank_files(s, ranks), lacked, bytes_str(INDEX_FORMAT)};
    bool is_written = disk->cut(disk->self, file, 0) == STATUS_OK && append_record(s, file, &record);
    for (uint32_t shard; is_written && next(arg, &shard, &labels); labels.len = 0) {
        for (uint8_t *at = labels.data; at < labels.data + labels.len; at += LABEL_BYTES) {
            struct ssd_label label;
            _Static_assert(sizeof label == LABEL_BYTES, "it is encoded in place");
            memcpy(&label, at, sizeof label);
            put_big_endian(at, label.key_hash, 8);
            put_big_endian(at + 8, label.sum, 8);
            put_big_endian(at + 16, place_make(ranks[place_slot(label.place)], place_offset(label.place), place_bytes(label.place)), 8);
        }
        is_written = append_record(s, file, &(struct spill_record){shard, .message = buf_bytes(&labels)});
    }
    disk->close(disk->self, file);
    buf_fini(&labels);
}

static bool read_record(struct ssd *s, struct ssd_buffers *b, struct spill_record *out) {
    const struct disk_port *disk = &s->config.disk;
    struct ssd_index *index = &s->index;
    b->raw.len = 0;
    if (disk->read(disk->self, index->file, index->at, RECORD_HEAD_BYTES, &b->raw) != STATUS_OK) return false;
    uint64_t length = b->raw.len == RECORD_HEAD_BYTES ? record_length(b->raw.data) : 0;
    if (!length || index->at + length > index->bytes) return false;
    enum status status = disk->read(disk->self, index->file, index->at + RECORD_HEAD_BYTES, length - RECORD_HEAD_BYTES, &b->raw);
    index->at += length;
    atomic_fetch_add(&s->read_bytes, length);
    return status == STATUS_OK && record_read(buf_bytes(&b->raw), &s->config.keys, &b->plain, out) == STATUS_OK;
}

static void note_size(void *index, const char *name, uint64_t size) {
    if (!strcmp(name, INDEX_NAME)) ((struct ssd_index *)index)->bytes = size;
}

void ssd_open_index(struct ssd *s) {
    const struct disk_port *disk = &s->config.disk;
    struct ssd_index *index = &s->index;
    struct ssd_buffers b = {0};
    struct spill_record header;
    uint16_t ranks[PLACE_SLOTS];
    if (disk->list(disk->self, note_size, index) != STATUS_OK || !index->bytes) return;
    index->is_open = disk->open(disk->self, INDEX_NAME, &index->file) == STATUS_OK;
    if (index->is_open && read_record(s, &b, &header) && bytes_equal(header.message, bytes_str(INDEX_FORMAT)) &&
        header.key_hash == rank_files(s, ranks))
        index->lacked = header.sum;
    else
        ssd_remove_index(s);
    ssd_buffers_fini(&b);
}

void ssd_remove_index(struct ssd *s) {
    const struct disk_port *disk = &s->config.disk;
    if (!s->index.is_open) return;
    disk->close(disk->self, s->index.file);
    disk->remove(disk->self, INDEX_NAME);
    s->index = (struct ssd_index){0};
}

const struct ssd_index *ssd_index(const struct ssd *s) { return &s->index; }

bool ssd_read_index(struct ssd *s, struct ssd_buffers *b, uint32_t *shard, struct buf *labels) {
    struct spill_record record;
    if (!read_record(s, b, &record)) return false;
    *shard = record.shard;
    for (const uint8_t *at = record.message.data; at + LABEL_BYTES <= record.message.data + record.message.len; at += LABEL_BYTES)
        buf_put(labels, &(struct ssd_label){take_big_endian(at, 8), take_big_endian(at + 8, 8), take_big_endian(at + 16, 8)}, LABEL_BYTES);
    return true;
}
