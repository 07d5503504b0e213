#include "net/import/files/resume_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "core/file_posix.h"
#include "core/order.h"
#include "core/os_posix.h"
#include "net/commands/engine/final.h"
#include "net/options.h"

#define RECORDS_A_WRITE 64u

/* In this machine's byte order. A record that a crash has lost only makes its key count as not loaded. */
struct record {
    struct replica_id replica;
    uint64_t key_hash;
    uint64_t place; /* the shard in the high bits, the counter in the low bits */
};

void resume_open(struct resume *r, const struct host *host, const struct redis_files *files) {
    struct buf path = {0};
    uint64_t header[2];
    config_string(host->config, OPTION_DIR, &path);
    buf_put(&path, "/anneal-loading", sizeof "/anneal-loading");
    *r = (struct resume){.path = (char *)path.data, .header = {files->size, files->checksum}, .node = host->node};
    r->fd = open(r->path, O_RDWR | O_CLOEXEC);
    if (r->fd < 0 && errno == ENOENT) return;
    r->is_unfinished = true;
    bool is_same = r->fd >= 0 && read(r->fd, header, sizeof header) == sizeof header && memcmp(header, r->header, sizeof header) == 0;
    r->found = is_same && files->path ? RESUME_THESE_FILES : RESUME_OTHER_FILES;
}

static void close_file(struct resume *r) {
    if (r->fd >= 0) close(r->fd);
    r->fd = -1;
}

void resume_close(struct resume *r) {
    close_file(r);
    mem_free(r->path);
    buf_fini(&r->loaded);
    buf_fini(&r->unwritten);
}

void resume_remove(struct resume *r) {
    unlink(r->path);
    r->found = RESUME_NOTHING;
    r->is_unfinished = false;
}

/* Returns the key's shard, locked. The caller frees *stored, to which `ref` may point. */
static uint32_t lock_key(struct node *node, const struct rdb_reader *reader, uint8_t **stored, struct key_ref *ref) {
    unsigned database = databases_stored(&node->databases, (unsigned)reader->database);
    *stored = database || database_has_head(reader->key) ? mem_alloc(DATABASE_HEAD_BYTES + reader->key.len) : NULL;
    uint32_t index = node_locate(node, *stored ? database_store(database, reader->key, *stored) : reader->key, ref);
    node_lock(node, index);
    return index;
}

/* --------------------------------------------------------------------- writing */

/* After a failed write, further records would be misaligned. */
void resume_flush(struct resume *r) {
    if (r->fd >= 0 && !file_write(r->fd, buf_bytes(&r->unwritten))) close_file(r);
    r->unwritten.len = 0;
}

void resume_note_key(struct resume *r, const struct rdb_reader *reader) {
    struct node *node = r->node;
    uint8_t *stored;
    struct key_ref ref;
    uint32_t index = lock_key(node, reader, &stored, &ref);
    const struct shard *shard = node->shards[index];
    struct record record = {replicas_id(node->replicas, shard_self(shard)), ref.hash,
                            (uint64_t)index << DOT_COUNTER_BITS | shard_own(shard)};
    node_unlock(node, index);
    mem_free(stored);
    buf_put(&r->unwritten, &record, sizeof record);
    if (r->unwritten.len >= RECORDS_A_WRITE * sizeof record) resume_flush(r);
}

static bool create(struct resume *r) {
    struct buf error = {0};
    close_file(r);
    if (os_write_file(r->path, bytes_of(r->header, sizeof r->header), &error) == STATUS_OK)
        r->fd = open(r->path, O_WRONLY | O_APPEND | O_CLOEXEC);
    buf_fini(&error);
    return r->fd >= 0;
}

/* -------------------------------------------------------------------- resuming */

static bool has_survived(struct node *node, const struct record *record) {
    uint32_t index = (uint32_t)(record->place >> DOT_COUNTER_BITS), replica = replicas_find(node->replicas, record->replica);
    if (!replica || index >= node->shard_count) return false;
    node_lock(node, index);
    uint64_t applied = vclock_get(shard_applied(node->shards[index]), replica);
    node_unlock(node, index);
    return applied >= (record->place & DOT_COUNTER_MAX);
}

/* Leaves the file's position after its last whole record. */
void resume_read(struct resume *r) {
    struct record records[RECORDS_A_WRITE];
    off_t end = sizeof r->header;
    ssize_t len;
    while ((len = pread(r->fd, records, sizeof records, end)) >= (ssize_t)sizeof *records)
        for (size_t i = 0; i < (size_t)len / sizeof *records; i++, end += (off_t)sizeof *records)
            if (has_survived(r->node, &records[i])) buf_put(&r->loaded, &records[i].key_hash, sizeof(uint64_t));
    if (r->loaded.len) qsort(r->loaded.data, r->loaded.len / sizeof(uint64_t), sizeof(uint64_t), order_u64);
    if (len < 0 || lseek(r->fd, end, SEEK_SET) != end) close_file(r);
}

bool resume_lacks_key(const struct resume *r, const struct rdb_reader *reader, bool is_forwarded) {
    struct node *node = r->node;
    uint8_t *stored;
    struct key_ref ref;
    if (r->found != RESUME_THESE_FILES) return true;
    struct call call = {.now_ms = node_now(node).wall_ms};
    uint32_t index = lock_key(node, reader, &stored, &ref);
    bool exists = !is_forwarded && place_peek(&call, &(struct place){.shard = node->shards[index], .ref = ref});
    node_unlock(node, index);
    mem_free(stored);
    return !exists && !(r->loaded.len && bsearch(&ref.hash, r->loaded.data, r->loaded.len / sizeof ref.hash, sizeof ref.hash, order_u64));
}

bool resume_begin(struct resume *r, struct applier *a) {
    r->is_unfinished = r->is_unfinished || create(r);
    if (r->is_unfinished) return true;
    apply_error(a, "%s cannot be written: %s", r->path, strerror(errno));
    return false;
}
