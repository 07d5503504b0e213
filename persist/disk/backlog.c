#include "persist/disk/backlog.h"

#include <assert.h>

#include "core/locks.h"
#include "core/mem.h"

static void count(struct backlog *b) {
    atomic_store(&b->bytes, b->messages.len);
    queues_count(b->queues, QUEUE_DISK, &b->counted, b->messages.len);
}

void backlog_init(struct backlog *b, uint32_t shard_count, struct queues *queues) {
    *b = (struct backlog){.patches = mem_zero(shard_count, sizeof *b->patches), .queues = queues};
    lock_init(&b->lock, LOCK_BACKLOG);
}

void backlog_fini(struct backlog *b) {
    pthread_mutex_destroy(&b->lock);
    buf_fini(&b->messages);
    mem_free(b->patches);
}

void backlog_clear(struct backlog *b, uint32_t shard_count) {
    memset(b->patches, 0, shard_count * sizeof *b->patches);
    buf_fini(&b->messages);
    count(b);
}

bool backlog_note(struct backlog *b, uint32_t shard, uint64_t patch) {
    if (b->patches[shard] == patch) return false;
    b->patches[shard] = patch;
    b->must_wait = true;
    return true;
}

bool backlog_takes(struct backlog *b, struct bytes message) {
    if (!b->must_wait && !backlog_bytes(b)) return false;
    b->must_wait = false;
    pthread_mutex_lock(&b->lock);
    buf_put(&b->messages, &message.len, sizeof message.len);
    buf_put_bytes(&b->messages, message);
    count(b);
    pthread_mutex_unlock(&b->lock);
    return true;
}

void backlog_write(struct backlog *b, size_t bytes, struct journal *log, uint16_t kind) {
    pthread_mutex_lock(&b->lock);
    assert(bytes <= b->messages.len);
    for (size_t at = 0, len = 0; at < bytes; at += sizeof len + len) {
        memcpy(&len, b->messages.data + at, sizeof len);
        journal_add(log, kind, bytes_of(b->messages.data + at + sizeof len, len));
    }
    buf_drop_front(&b->messages, bytes);
    if (!b->messages.len) buf_fini(&b->messages);
    count(b);
    pthread_mutex_unlock(&b->lock);
}
