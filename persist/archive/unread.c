/* Decides whether a restore has lost writes with the objects that it could not read. A node that went on without them would serve an older
 * state, and its checkpoints would make that state final. */
#include "persist/archive/state.h"

void unread_add(struct unread *u, const char *key) { listing_add(&u->objects, bytes_str(key), 0); }

void unread_set_manifest(struct archive *a, struct bytes text) {
    struct unread *u = &a->reader.unread;
    buf_put_bytes(&u->text, text);
    if (manifest_read(buf_bytes(&u->text), a->config.replicas, &u->manifest) != STATUS_OK) u->manifest = (struct manifest){0};
}

void unread_fini(struct unread *u) {
    listing_fini(&u->objects);
    manifest_fini(&u->manifest);
    buf_fini(&u->text);
    *u = (struct unread){0};
}

/* The node that made a checkpoint had the writes of earlier segments, or has given them up, unless it was partitioned from their writer. */
bool unread_predates_checkpoint(const struct unread *u, struct replica_id writer, uint64_t number) {
    const struct manifest *m = &u->manifest;
    for (uint32_t i = 0; i < m->mark_count; i++)
        if (replica_id_compare(m->marks[i].writer, writer) == 0) return number <= m->marks[i].number;
    return false;
}

/* True if the restore needs this object. An older manifest can stand in for a newer one, since the segments after it are kept. */
static bool is_needed(const struct reader *r, struct bytes key, const struct vclock *applied) {
    const struct manifest *m = &r->unread.manifest;
    struct replica_id writer;
    uint64_t number;
    if (layout_read_segment_key(key, &writer, &number)) return !unread_predates_checkpoint(&r->unread, writer, number);
    if (layout_read_manifest_key(key, &number)) return !r->used && !read_has_all_segments(r);
    for (uint32_t i = 0; i < m->part_count; i++)
        if (bytes_equal(m->parts[i].key, key)) return !compact_is_covered(&m->parts[i], applied);
    return false;
}

static bool lacks_writes_of(const struct archive *a, struct replica_id writer, const struct vclock *applied) {
    uint32_t index;
    if (replicas_intern(a->config.replicas, writer, &index) != STATUS_OK) return false;
    for (uint32_t s = 0; s < a->config.shard_count; s++)
        if (vclock_get(&applied[s], index) < vclock_get(&a->reader.stored[s], index)) return true;
    return false;
}

/* A deleted segment shows only in the one after it, whose head counts its writes. */
static bool find_deleted(const struct archive *a, const struct vclock *applied, char key[LAYOUT_KEY_BYTES]) {
    const struct listing *segments = &a->reader.segments;
    struct replica_id writer;
    uint64_t number;
    for (size_t i = segments->count; i-- > 0;) {
        if (!layout_read_segment_key(bytes_str(segments->keys[i].key), &writer, &number) || !number) continue;
        layout_segment_key(key, writer, number - 1);
        if (i && strcmp(segments->keys[i - 1].key, key) == 0) continue;
        if (is_needed(&a->reader, bytes_str(key), applied) && lacks_writes_of(a, writer, applied)) return true;
    }
    return false;
}

bool unread_find_needed(struct archive *a, char key[LAYOUT_KEY_BYTES]) {
    const struct listing *unread = &a->reader.unread.objects;
    struct vclock *applied = archive_applied(a);
    memcpy(key, a->reader.unread.withheld, LAYOUT_KEY_BYTES);
    bool is_found = *key;
    for (size_t i = 0; i < unread->count && !is_found; i++) {
        memcpy(key, unread->keys[i].key, LAYOUT_KEY_BYTES);
        is_found = is_needed(&a->reader, bytes_str(key), applied);
    }
    is_found = is_found || find_deleted(a, applied, key);
    archive_free_vectors(a, applied);
    return is_found;
}
