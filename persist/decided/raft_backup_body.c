/* Packs and applies the bodies of the objects that raft_backup.h describes. */
#include "persist/decided/raft_backup.h"

static void pack_kind(struct buf *body, enum raft_backup_body kind) {
    assert(!body->len);
    buf_put_byte(body, 0);
    buf_put_byte(body, (uint8_t)kind);
}

void raft_backup_pack_begin(struct buf *body, uint32_t count) {
    pack_kind(body, BODY_BEGIN);
    pack_number(body, count);
}

bool raft_backup_pack_part(struct buf *body, struct spool *snapshot, size_t *chunk, size_t bytes) {
    snapshot_reserve(body, bytes + bytes / 4);
    pack_kind(body, BODY_PART);
    do {
        if (!spool_read(snapshot, (*chunk)++, body)) return false;
    } while (*chunk < spool_chunks(snapshot) && body->len < bytes);
    if (*chunk == spool_chunks(snapshot)) body->data[1] = BODY_LAST_PART;
    return true;
}

static bool apply_batches(const struct batch_reader *to, struct bytes body) {
    for (struct unpacker u = {body, false}; unpack_more(&u);)
        if (!batch_apply(to, unpack_text(&u))) return false;
    return true;
}

bool raft_backup_apply(struct batch_stream *stream, const struct batch_reader *to, struct bytes body) {
    if (raft_backup_has_batches(body)) return !stream->has_time && apply_batches(to, body);
    struct unpacker u = {bytes_of(body.data + 1, body.len - 1), false};
    uint64_t kind = unpack_at_most(&u, BODY_LAST_PART);
    if (u.bad) return false;
    if (kind == BODY_BEGIN) {
        batch_stream_end(stream);
        batch_clear(to);
        return true;
    }
    batch_stream_feed(stream, to, u.rest);
    return kind == BODY_LAST_PART ? batch_stream_end(stream) : !stream->is_invalid;
}
