/* The phases of an archive, and the functions that the node calls.
 *
 *   probing --> claiming --> reading --> streaming
 *       \            \           \            \--> stopped: another process is this node, or two copies of it run
 *        \            \           \--> stopped: an object belongs to another cluster, or its key is missing
 *         \            \--> stopped: another process is this node
 *          \--> stopped: the store has no conditional writes
 *
 * archive_step runs the current phase again and again until nothing more happens. Functions that other threads call
 * only set flags and copy data, which the next step then handles. */
#include <assert.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "core/locks.h"
#include "core/minmax.h"
#include "lattice/access/loans.h"
#include "persist/archive/state.h"

#define NOTE_US INT64_C(10000000) /* at most one failure is logged in this time */
#define STEP_US INT64_C(1000000)

/* ------------------------------------------------------------------- texts and logging */

const char *archive_phase_text(enum archive_phase phase) {
    static const char *const texts[] = {
#define X(symbol, text) text,
        ARCHIVE_PHASES(X)
#undef X
    };
    assert(phase <= ARCHIVE_STOPPED);
    return texts[phase];
}

enum archive_phase archive_phase(struct archive *a) { return (enum archive_phase)atomic_load(&a->phase); }

static void report(struct archive *a, const char *format, va_list args) {
    char text[STORE_WHY_BYTES + 128];
    vsnprintf(text, sizeof text, format, args);
    pthread_mutex_lock(&a->lock);
    memcpy(a->status.why, text, sizeof text);
    pthread_mutex_unlock(&a->lock);
    if (a->config.note) a->config.note(a->config.arg, text);
}

void archive_log(struct archive *a, const char *format, ...) {
    va_list args;
    va_start(args, format);
    report(a, format, args);
    va_end(args);
}

void archive_log_failure(struct archive *a, const char *format, ...) {
    va_list args;
    if (a->noted_us && a->now.mono_us - a->noted_us < NOTE_US) return;
    a->noted_us = a->now.mono_us;
    va_start(args, format);
    report(a, format, args);
    va_end(args);
}

void archive_stop(struct archive *a, const char *format, ...) {
    va_list args;
    if (archive_phase(a) == ARCHIVE_STOPPED) return;
    va_start(args, format);
    report(a, format, args);
    va_end(args);
    atomic_store(&a->phase, ARCHIVE_STOPPED);
}

void archive_wake_by(struct archive *a, int64_t at_us) {
    if (at_us < a->due_us) a->due_us = at_us;
}

int64_t archive_random(struct archive *a, int64_t below) {
    return below > 0 ? (int64_t)(a->config.clock.entropy(a->config.clock.self) % (uint64_t)below) : 0;
}

struct vclock *archive_applied(struct archive *a) {
    struct vclock *applied = mem_zero(a->config.shard_count, sizeof *applied);
    for (uint32_t s = 0; s < a->config.shard_count; s++) {
        shard_borrow(a->config.shards[s]);
        vclock_copy(&applied[s], shard_applied(a->config.shards[s]));
        shard_give_back(a->config.shards[s]);
    }
    return applied;
}

void archive_free_vectors(struct archive *a, struct vclock *vectors) {
    for (uint32_t s = 0; vectors && s < a->config.shard_count; s++) vclock_fini(&vectors[s]);
    mem_free(vectors);
}

static bool has_opened(struct archive *a, const char *key, enum object_kind kind, const struct object *out, enum status status) {
    if (status == STATUS_OK && out->kind != kind) status = STATUS_ERR_MALFORMED;
    if (status == STATUS_OK) return true;
    if (status == STATUS_ERR_VERSION && out->level > FORMAT_LEVEL && (out->cluster == a->config.keys.tag || archive_phase(a) != ARCHIVE_STREAMING)) {
        archive_stop(a, "%s was written by a newer version of anneal: it has format level %u, and this release reads levels %d to %d", key, out->level,
                     FORMAT_LEVEL_OLDEST, FORMAT_LEVEL);
    } else if (archive_phase(a) == ARCHIVE_STREAMING) { /* a node that already works does not stop because of one object */
        archive_log_failure(a, "%s cannot be read: %s", key, status_text(status));
        archive_count(a, read_damaged, 1);
    } else if (status == STATUS_ERR_CLUSTER) {
        archive_stop(a, "%s belongs to a cluster with another cluster-name or number of shards", key);
    } else if (status == STATUS_ERR_KEY) {
        archive_stop(a, "%s is encrypted, and no key in object-store-key-file decrypts it", key);
    } else if (status == STATUS_ERR_VERSION) {
        archive_stop(a, "%s was written by a newer version of anneal", key);
    } else {
        archive_log_failure(a, "%s is damaged and was left out", key);
        archive_count(a, read_damaged, 1);
    }
    return false;
}

bool archive_open(struct archive *a, const char *key, enum object_kind kind, struct bytes bytes, struct object *out, struct buf *plain) {
    return has_opened(a, key, kind, out, object_read(bytes, &a->config.keys, out, plain));
}

bool archive_open_text(struct archive *a, struct fetch *f, enum object_kind kind, struct object *out, struct text_reader *text) {
    return has_opened(a, f->key, kind, out, object_read_text(&f->request.data, &a->config.keys, archive_long_bytes(a), out, text));
}

bool archive_read_head(struct archive *a, const char *key, const struct object *object, struct segment_head *out) {
    struct replica_id writer;
    uint64_t number;
    if (object->kind != OBJECT_SEGMENT || segment_head_read(object->head, a->config.replicas, out) != STATUS_OK) return false;
    if (out->shard_count == a->config.shard_count && layout_read_segment_key(bytes_str(key), &writer, &number) &&
        replica_id_compare(writer, out->writer) == 0 && number == out->number)
        return true;
    segment_head_fini(out);
    return false;
}

bool archive_read_manifest(struct archive *a, const char *key, const struct object *object, struct bytes text, struct manifest *out) {
    uint64_t number;
    if (manifest_read(text, a->config.replicas, out) != STATUS_OK) return false;
    manifest_read_floors(object->head, a->config.replicas, out);
    if (out->shard_count == a->config.shard_count && layout_read_manifest_key(bytes_str(key), &number) && number == out->number) return true;
    manifest_fini(out);
    return false;
}

bool archive_open_manifest(struct archive *a, const struct fetch *f, struct buf *text, struct manifest *out) {
    struct object object;
    text->len = 0;
    return f->request.result == STORE_DONE && archive_open(a, f->key, OBJECT_MANIFEST, buf_bytes(&f->request.data), &object, text) &&
           archive_read_manifest(a, f->key, &object, buf_bytes(text), out);
}

/* -------------------------------------------------------------------- life cycle */

struct archive *archive_new(const struct archive_config *config) {
    struct archive *a = mem_zero(1, sizeof *a);
    size_t words = (config->shard_count + 63) / 64;
    a->config = *config;
    a->shards = (struct replay){config->shards, config->shard_count, config->replicas, config->values, config->long_bytes, true};
    a->source = config->source.store.submit ? &a->config.source.store : &a->config.store;
    lanes_init(&a->dirty, words);
    a->stream.owed = mem_zero(words, sizeof *a->stream.owed);
    a->stream.tied = mem_zero(words, sizeof *a->stream.tied);
    a->stream.flushed = mem_zero(config->shard_count, sizeof *a->stream.flushed);
    a->stream.series.after = mem_zero(config->shard_count, sizeof *a->stream.series.after);
    a->stream.sending = mem_zero(config->shard_count, sizeof *a->stream.sending);
    a->stream.stored = mem_zero(config->shard_count, sizeof *a->stream.stored);
    a->stream.imaged = mem_zero(config->shard_count, sizeof *a->stream.imaged);
    a->reader.stored = mem_zero(config->shard_count, sizeof *a->reader.stored);
    lock_init(&a->lock, LOCK_ARCHIVE);
    lock_init(&a->stream.lock, LOCK_ARCHIVE_STREAM);
    replay_deltas_begin(&a->stream.pending, &a->shards);
    archive_set(a, &config->settings);
    if (replicas_intern(config->replicas, config->self, &a->self_index) != STATUS_OK) assert(false);
    for (uint32_t s = 0; s < config->shard_count; s++) {
        shard_lock(config->shards[s]);
        feed_hold(config->shards[s], FEED_STORE, 0);
        shard_unlock(config->shards[s]);
    }
    return a;
}

static void free_reader(struct archive *a) {
    struct reader *r = &a->reader;
    listing_fini(&r->manifests);
    listing_fini(&r->segments);
    unread_fini(&r->unread);
    choice_fini(&r->choice);
    replay_gaps_fini(&r->left_out);
    fetch_fini(&r->fetch);
    sweep_fini(&r->sweep);
    manifest_fini(&r->manifest);
    buf_fini(&r->text);
    fetch_fini(&r->search.fetch);
    creation_fini(&r->creation);
    mem_free(r->upto);
    archive_free_vectors(a, r->had);
    archive_free_vectors(a, r->stored);
    mem_free(r->ends);
    patch_bases_fini(&r->bases);
    *r = (struct reader){0};
}

void archive_free(struct archive *a) {
    free_reader(a);
    compact_fini(a);
    tail_fini(a);
    refill_fini(a);
    wanted_fini(a);
    store_request_fini(&a->probe.request);
    listing_fini(&a->claim.listing);
    fetch_fini(&a->claim.fetch);
    creation_fini(&a->claim.creation);
    sweep_fini(&a->claim.old);
    creation_fini(&a->idle.creation);
    creation_fini(&a->stream.creation);
    fetch_fini(&a->stream.fetch);
    listing_fini(&a->stream.own);
    stream_drop_waiting(a);
    archive_free_vectors(a, a->stream.imaged);
    buf_fini(&a->stream.body);
    pthread_mutex_destroy(&a->stream.lock);
    mem_free(a->stream.owed);
    mem_free(a->stream.tied);
    mem_free(a->stream.flushed);
    mem_free(a->stream.series.after);
    mem_free(a->stream.sending);
    mem_free((void *)a->stream.stored);
    lanes_fini(&a->dirty);
    buf_fini(&a->members);
    pthread_mutex_destroy(&a->lock);
    mem_free(a);
}

/* ------------------------------------------------------------- called by the node */

void archive_dirty(struct archive *a, uint32_t shard) {
    lanes_mark(&a->dirty, shard);
    if (atomic_load(&a->any_dirty)) return;
    if (!atomic_load(&a->dirty_us)) atomic_store(&a->dirty_us, a->config.clock.now(a->config.clock.self).mono_us);
    atomic_store(&a->any_dirty, true);
}

void archive_members(struct archive *a, struct bytes table) {
    pthread_mutex_lock(&a->lock);
    buf_set(&a->members, table);
    a->members_new = true;
    pthread_mutex_unlock(&a->lock);
}

void archive_reset(struct archive *a, struct replica_id self) {
    pthread_mutex_lock(&a->lock);
    a->next_self = self;
    for (uint32_t i = 0; i < a->tails.asked_count; i++) {
        struct asked *it = &a->tails.asked[i];
        it->closed = it->by_others = false;
        it->segments = 0;
    }
    a->tails.stale = true;
    pthread_mutex_unlock(&a->lock);
    pthread_mutex_lock(&a->stream.lock);
    atomic_store(&a->reset, true);
    memset(a->stream.flushed, 0, a->config.shard_count * sizeof *a->stream.flushed);
    series_end(&a->stream.series, a->stream.flushed, a->config.shard_count);
    memset(a->stream.owed, 0, (a->config.shard_count + 63) / 64 * sizeof *a->stream.owed);
    atomic_store(&a->stream.any_owed, false);
    stream_drop_waiting(a); /* these writes were captured as the old replica */
    replay_deltas_begin(&a->stream.pending, &a->shards);
    pthread_mutex_unlock(&a->stream.lock);
}

uint64_t archive_stored(struct archive *a, uint32_t shard) {
    if (archive_phase(a) == ARCHIVE_STOPPED) return UINT64_MAX;
    uint64_t stored = atomic_load(&a->reset) ? 0 : atomic_load(&a->stream.stored[shard]);
    return atomic_load(&a->stream.unlisted_us) ? 0 : stored;
}

bool archive_owes(struct archive *a) {
    enum archive_phase phase = archive_phase(a);
    if (phase != ARCHIVE_STREAMING) return phase != ARCHIVE_STOPPED;
    /* A step that this node agreed to now would cover writes that only the store has, and the next checkpoint would drop them. */
    if ((atomic_load(&a->reset) || atomic_load(&a->tails.reread.shards)) && past_last(a->config.replicas).v) return true;
    return atomic_load(&a->stream.any_owed) || atomic_load(&a->stream.sending_owed) || atomic_load(&a->wanted.own_us);
}

bool archive_is_secure(struct archive *a) {
    pthread_mutex_lock(&a->lock);
    bool waits = a->members_new || a->sending_members || a->status.checkpointing;
    pthread_mutex_unlock(&a->lock);
    waits = waits || atomic_load(&a->tails.has_unread); /* their images may have more writes of the replicas that a step would retire */
    return archive_phase(a) == ARCHIVE_STOPPED || (!waits && !archive_owes(a) && !atomic_load(&a->save));
}

void archive_serves(struct archive *a) { atomic_store(&a->serves, true); }
void archive_save(struct archive *a) { atomic_store(&a->save, true); }
void archive_hurry(struct archive *a) {
    atomic_store(&a->hurries, true);
    if (a->config.wake) a->config.wake(a->config.wake_arg);
}

void archive_flush(struct archive *a) {
    atomic_store(&a->tails.must_hurry, true);
    atomic_store(&a->flushing, true);
}

void archive_set(struct archive *a, const struct archive_settings *settings) {
    atomic_store(&a->segment_us, settings->segment_us);
    atomic_store(&a->rewrite_percent, settings->rewrite_percent);
    atomic_store(&a->rewrite_bytes_min, settings->rewrite_bytes_min);
    atomic_store(&a->checkpoints, settings->checkpoints);
    atomic_store(&a->keep_ms, settings->keep_ms);
    atomic_store(&a->memory_bytes, settings->memory_bytes);
    atomic_store(&a->allows_loss, settings->allows_loss);
}

enum keyring_change archive_set_keys(struct archive *a, const struct keyring *keys) { return keyring_take(&a->config.keys, keys); }

bool archive_is_flushed(struct archive *a) {
    enum archive_phase phase = archive_phase(a);
    return phase == ARCHIVE_STOPPED || (phase == ARCHIVE_STREAMING && stream_is_idle(a) && !idle_delays_stop(a) && !tail_delays_stop(a));
}

bool archive_lacks_writes(struct archive *a, uint64_t *own) {
    *own = 0;
    for (uint32_t s = 0; s < a->config.shard_count; s++) {
        shard_lock(a->config.shards[s]);
        *own += sub_or_zero(shard_own_to_keep(a->config.shards[s]), archive_stored(a, s));
        shard_unlock(a->config.shards[s]);
    }
    return *own || (archive_phase(a) == ARCHIVE_STREAMING && archive_owes(a)) || a->tails.inheritance == INHERITANCE_UNREAD;
}

#define X(...) METRIC_ROW(struct archive_status, __VA_ARGS__)
const struct metric_table archive_metrics = METRIC_TABLE("object_store_", ARCHIVE_COUNTS(X));
#undef X

void archive_status(struct archive *a, int64_t now_us, struct archive_status *out) {
    int64_t dirty_us = atomic_load(&a->dirty_us), out_us = atomic_load(&a->out_us);
    pthread_mutex_lock(&a->lock);
    *out = a->status;
    pthread_mutex_unlock(&a->lock);
    out->phase = archive_phase(a);
    uint32_t owed = stream_owed_shards(a), wanted = atomic_load(&a->wanted.shards);
    out->shards_behind = owed > wanted ? owed : wanted;
    out->failing_uploads = atomic_load(&a->failing_uploads);
    out->is_asking = atomic_load(&a->is_asking);
    out->buffer_bytes = atomic_load(&a->buffer_bytes);
    int64_t since_us = out_us ? out_us : dirty_us, lacked_us = atomic_load(&a->wanted.own_us);
    if (!lacked_us) lacked_us = atomic_load(&a->stream.unlisted_us);
    if (lacked_us && (!since_us || lacked_us < since_us)) since_us = lacked_us;
    bool waits = since_us || atomic_load(&a->any_dirty) || atomic_load(&a->stream.any_owed);
    if (waits) out->behind_us = since_us && now_us > since_us ? now_us - since_us : 1;
    int64_t unreadable_us = atomic_load(&a->unreadable_us), lasted_us = now_us > unreadable_us ? now_us - unreadable_us : 1;
    out->unreadable = unreadable_us != 0;
    if (out->unreadable && lasted_us > out->behind_us) out->behind_us = lasted_us;
}

/* -------------------------------------------------------------------- steps */

static void adopt_new_identity(struct archive *a) {
    if (!atomic_load(&a->reset)) return;
    for (uint32_t s = 0; s < a->config.shard_count; s++) atomic_store(&a->stream.stored[s], 0);
    tail_start_over(a);
    atomic_store(&a->reset, false);
    pthread_mutex_lock(&a->lock);
    a->members_new = true;
    struct replica_id self = a->next_self;
    pthread_mutex_unlock(&a->lock);
    uint32_t index;
    if (replicas_intern(a->config.replicas, self, &index) != STATUS_OK) return;
    a->config.self = self;
    a->self_index = index;
    a->stream.number = a->stream.images_before = a->stream.bytes = 0;
    a->stream.closed = a->stream.force_next = a->stream.shows_series = false;
    a->reader.is_void = true;
    wanted_resync(a);
    a->compactor.was_stored = 0;
    a->stream.stale = a->stream.in_flight;
    /* Writes since archive_reset may not have marked their shards. */
    for (uint32_t s = 0; s < a->config.shard_count; s++) archive_dirty(a, s);
}

static void poll(struct archive *a, const struct store *store) {
    struct store_request *request;
    while (store->submit && (request = store_poll(store))) {
        if (store_probe_owns(&a->probe, request)) store_probe_step(&a->probe);
        else fetch_answered(a, request->user);
        a->progress = true;
    }
}

static void enter(struct archive *a, enum archive_phase phase) {
    if (archive_phase(a) == ARCHIVE_STOPPED) return;
    atomic_store(&a->phase, (int)phase);
    a->progress = true;
}

static void begin_probe(struct archive *a) {
    char key[64];
    a->probing = true;
    snprintf(key, sizeof key, "probe/%016" PRIx64, a->config.clock.entropy(a->config.clock.self));
    if (store_probe_start(&a->probe, &a->config.store, key) != STATUS_OK) {
        a->probing = false;
        a->probe_at_us = a->now.mono_us + STEP_US;
    }
}

static void probe(struct archive *a) {
    if (a->config.unconditional) {
        enter(a, ARCHIVE_CLAIMING);
    } else if (!a->probing) {
        archive_wake_by(a, a->probe_at_us);
        if (a->now.mono_us >= a->probe_at_us) begin_probe(a);
    } else if (a->probe.finished) {
        a->probing = false;
        if (a->probe.result == STORE_DONE) {
            enter(a, ARCHIVE_CLAIMING);
        } else if (a->probe.result == STORE_UNCONDITIONAL && !atomic_load(&a->serves)) {
            archive_stop(a, "the object store has no conditional writes (If-None-Match): two nodes could overwrite each "
                            "other's manifests. If only one node will ever use it, set object-store-unconditional yes");
        } else {
            archive_count(a, failures, 1);
            archive_log_failure(a, "the object store cannot be used yet: %s, %s", store_result_text(a->probe.result), a->probe.why);
            a->probe_at_us = a->now.mono_us + STEP_US;
        }
    }
}

static void read_back(struct archive *a) {
    bool over = read_step(a);
    uint64_t left = a->reader.sweep.items.count - a->reader.sweep.visited;
    pthread_mutex_lock(&a->lock);
    a->status.to_read = left;
    a->status.bytes_to_read = over ? 0 : read_bytes_left(&a->reader);
    a->status.lacks_object = !over && a->reader.pause_us;
    pthread_mutex_unlock(&a->lock);
    if (!over) return;
    free_reader(a);
    tail_begin(a);
    bool own_rest = atomic_load(&a->stream.any_owed) && a->source == &a->config.store;
    a->settled_us = a->now.mono_us + (own_rest ? SETTLE_US : 0);
    enter(a, ARCHIVE_STREAMING);
}

static void update_status(struct archive *a) {
    pthread_mutex_lock(&a->lock);
    a->status.checkpointing = a->compactor.is_put_off || (a->compactor.step >= COMPACT_PARTS && a->compactor.step <= COMPACT_NAMING);
    pthread_mutex_unlock(&a->lock);
}

int64_t archive_step(struct archive *a, struct now now) {
    a->now = now;
    a->due_us = now.mono_us + STEP_US;
    a->shards.long_bytes = archive_long_bytes(a);
    adopt_new_identity(a);
    if (atomic_load(&a->flushing)) store_hurry(&a->config.store);
    do {
        a->progress = false;
        poll(a, &a->config.store);
        if (a->source != &a->config.store) poll(a, a->source);
        switch (archive_phase(a)) {
        case ARCHIVE_PROBING: probe(a); break;
        case ARCHIVE_CLAIMING:
            if (claim_step(a)) enter(a, ARCHIVE_READING);
            break;
        case ARCHIVE_READING: read_back(a); break;
        case ARCHIVE_STREAMING:
            stream_step(a);
            tail_step(a);
            refill_step(a);
            idle_step(a);
            claim_watch(a);
            if (now.mono_us >= a->settled_us) compact_step(a);
            update_status(a);
            archive_wake_by(a, now.mono_us + atomic_load(&a->segment_us) / 2);
            break;
        case ARCHIVE_STOPPED: break;
        }
    } while (a->progress);
    stream_relieve_logs(a);
    archive_count_buffers(a);
    atomic_store(&a->is_asking, a->asking || a->probing);
    return a->due_us > now.mono_us ? a->due_us - now.mono_us : 0;
}
