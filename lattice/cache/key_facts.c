#include "lattice/cache/key_facts.h"

#include "lattice/eviction/lacked.h"
#include "lattice/invalidation/note.h"
#include "lattice/ssd/spill.h"
#include "lattice/cache/writes.h"
#include "lattice/replication/conflicts.h"
#include "lattice/values/past.h"

#define SAMPLES 16U

struct scan {
    struct key_facts *facts;
    struct write newest;
};

static bool take_if_newer(struct write w, void *newest) {
    if (clock_of(w.clock) >= clock_of(((struct write *)newest)->clock)) *(struct write *)newest = w;
    return true;
}

static void scan_element(struct shard *shard, struct handle *handle, void *arg) {
    struct scan *s = arg;
    enum kind kind = kind_of(handle->field_hash);
    if (kind == KIND_NOTE) return; /* leases differ between nodes */
    s->facts->digest += handle_hash(shard, handle);
    s->facts->conflicts += conflict_is_in(handle);
    if (kind != KIND_EXPIRY && kind != KIND_FIELD_TTL) each_write_of(handle->element, take_if_newer, &s->newest);
}

/* A ghost has no clock, so any of its writers will do. */
static void scan_ghost(const struct lacked_write *write, void *arg) {
    struct scan *s = arg;
    enum kind kind = kind_of(write->field_hash);
    if (kind == KIND_EXPIRY || kind_is_remark(kind)) return;
    s->facts->type = type_shown(kind);
    s->newest.dot = write->dot;
}

static void read_value(struct shard *shard, struct key *key, struct scan *s) {
    struct key_facts *f = s->facts;
    struct scratch scratch;
    f->where = KEY_IN_MEMORY;
    f->type = key_type(shard, key);
    f->until_ms = key_expiry(key);
    f->bytes = key_mem_bytes(key, SAMPLES);
    if (f->type == KEY_STRING) f->size = key_string(shard, key, &scratch).len;
    if (f->type != KEY_STRING && f->type != KEY_UNKNOWN) f->size = key_field_count(key, f->type);
    if (f->type == KEY_STREAM) f->size -= key_fields_below(key, KEY_STREAM, bytes_of("", 1)); /* its state is no entry */
    if (key_live_elements(key) <= KEY_FACTS_ELEMENTS_MAX) key_each_live(shard, key, scan_element, s);
}

/* Returns the clock of a purge that has removed the key, or 0. */
static uint64_t read_tags(const struct shard *shard, const struct key *key, struct key_facts *f) {
    struct note note;
    if (!key || !key_live(key) || !shard_read_note(shard, key, &note)) return 0;
    struct purge purge = note_purges(shard, &note);
    f->tags = note.tag_count;
    f->is_stale = note.stale || purge.clock[PURGE_SOFT];
    return key_is_purged(shard, key) ? purge.clock[PURGE_HARD] : 0;
}

struct key_facts shard_key_facts(struct shard *shard, struct key_ref ref, int64_t now_ms) {
    bool is_revoked = shard_revoked_until(shard, ref.hash) > now_ms;
    struct key_facts f = {.history = removal_history(shard, database_of(ref.name), ref.hash, is_revoked)};
    struct scan s = {&f, {{0}, 0}};
    struct key *stored = shard_key_by_ref(shard, ref), *key = shard_peek(shard, ref, now_ms);
    uint64_t purged = read_tags(shard, stored, &f);
    int64_t due_ms = expiry_due(shard, stored, ref.hash, NULL);
    if (is_revoked) f.revoked_until_ms = shard_revoked_until(shard, ref.hash);
    if (is_revoked && key_has_value(shard, stored, ref.hash)) { /* a void write, which no client sees */
        if (f.history.last.reason != REMOVAL_REVOKED)
            f.history.last = (struct removed_key){ref.hash, now_ms, .reason = REMOVAL_REVOKED_WRITE};
    } else if (purged) {
        f.history.last = (struct removed_key){ref.hash, clock_ms(purged), .reason = REMOVAL_PURGED};
    } else if (key) {
        read_value(shard, key, &s);
    } else if (shard_is_evicted(shard, ref, now_ms, &f.until_ms)) {
        f.where = shard_is_spilled(shard, ref.hash) ? KEY_ON_SSD : KEY_ON_PEERS;
        lacked_each(shard, ref.hash, scan_ghost, &s);
    } else if (key_has_value(shard, stored, ref.hash)) {
        f.history.last = (struct removed_key){ref.hash, due_ms > 0 && due_ms < now_ms ? due_ms : now_ms, .reason = REMOVAL_EXPIRED};
    }
    uint32_t writer = dot_replica(s.newest.dot);
    if (writer && !replica_is_past(shard->config.replicas, writer)) f.writer = replicas_id(shard->config.replicas, writer).node;
    f.written_ms = clock_ms(s.newest.clock);
    return f;
}

static bool note_write(struct write w, void *oldest_ms) {
    if (!write_is_after(w, oldest_ms)) *(int64_t *)oldest_ms = clock_ms(w.clock);
    return true;
}

static void note_element(struct shard *shard, struct handle *handle, void *oldest_ms) {
    (void)shard;
    each_write_of(handle->element, note_write, oldest_ms);
}

int64_t key_oldest_ms(struct shard *shard, struct key *key) {
    int64_t oldest_ms = INT64_MAX;
    key_each_live(shard, key, note_element, &oldest_ms);
    return oldest_ms;
}
