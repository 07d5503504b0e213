/* Writes and reads images and deltas for the disk log and the object store; replay.h describes them. */
#include "persist/replay.h"

#include <assert.h>
#include <pthread.h>
#include <stdatomic.h>

#include "core/bytes.h"
#include "core/mem.h"
#include "lattice/eviction/lacked.h"
#include "lattice/access/loans.h"
#include "lattice/merging/merging.h"
#include "lattice/replication/exchange.h"
#include "lattice/replication/image.h"
#include "lattice/values/past.h"
#include "persist/crc32c.h"
#include "persist/replay_long.h"

#define RESERVED_BYTES_LEAST (2u << 20)
#define RESERVED_BYTES_MOST (256u << 20)

static const struct shard_summary NOTHING; /* the answer to a peer that has nothing contains everything */

/* ----------------------------------------------------------------- writing */

void replay_finish(struct wire_writer *w, struct buf *out) {
    struct buf body = w->body;
    w->body = (struct buf){0};
    wire_finish(w, out);
    buf_put_taken(out, &body);
}

void replay_write_locked_image(const struct replay *r, uint32_t index, struct buf *out, struct vclock *applied) {
    struct shard *shard = r->shards[index];
    struct wire_writer w;
    wire_init(&w, r->replicas);
    wire_u64(&w, index + 1);
    enum status status = shard_write_answer(shard, &w, &NOTHING);
    if (applied) {
        vclock_replace(applied, shard_applied(shard));
    }
    assert(status == STATUS_OK);
    (void)status;
    replay_finish(&w, out);
    wire_fini(&w);
}

/* A retired replica's entry changes without a record in the replication log. */
static bool has_retired_since(const struct replay *r, const struct shard *shard, const struct vclock *since) {
    VCLOCK_EACH(e, shard_applied(shard))
        if (replica_is_past(r->replicas, e->replica) && e->counter != vclock_get(since, e->replica)) return true;
    return false;
}

bool replay_write_locked_answer(const struct replay *r, uint32_t index, const struct vclock *since, size_t bytes_max, struct buf *out) {
    struct shard *shard = r->shards[index];
    const struct shard_summary asker = {.context.applied = *since};
    struct wire_writer w;
    struct buf rest = {0};
    if (shard_answer_reads_all(shard, &asker) || has_retired_since(r, shard, since)) return false;
    wire_init(&w, r->replicas);
    wire_u64(&w, index + 1);
    wire_vclock(&w, since);
    bool is_whole = shard_write_piece(shard, &w, &asker, &rest, bytes_max) == STATUS_OK && !rest.len;
    if (is_whole) replay_finish(&w, out);
    wire_fini(&w);
    buf_fini(&rest);
    return is_whole;
}

static void begin_slices(const struct replay *r, uint32_t index, struct replay_slices *s) {
    *s = (struct replay_slices){.is_begun = true, .holds = r->values && r->values->read ? r->values : NULL};
    if (s->holds) s->holds->hold(s->holds->self, true);
    wire_init(&s->wire, r->replicas);
    wire_u64(&s->wire, index + 1);
}

void replay_reserve(const struct shard *shard, struct buf *body) {
    uint64_t bytes = shard_mem_bytes(shard);
    if (bytes > RESERVED_BYTES_LEAST && bytes < RESERVED_BYTES_MOST && body->cap < RESERVED_BYTES_LEAST) buf_reserve(body, bytes);
}

/* The shard is still locked for the last of what it has in memory. */
static void note_rest(struct shard *shard, struct replay_slices *s, struct vclock *applied) {
    s->has_ghosts = s->holds ? shard_lacked_count(shard) : shard_evicted_count(shard);
    if (s->holds) spilled_rest_begin(&s->rest, shard);
    if (!applied) return;
    vclock_replace(applied, shard_applied(shard));
    bool has_spilled = s->holds || shard_lacked_count(shard) == shard_evicted_count(shard);
    if (s->has_ghosts && has_spilled && shard_limit_to_values(shard, applied)) s->has_ghosts = false;
}

static bool must_pack(const struct replay *r, const struct replay_slices *s) {
    return r->packs && (s->tail.plain_bytes || s->wire.body.len > r->long_bytes);
}

void replay_pack_body(struct replay_slices *s, bool keeps_end) {
    struct buf *body = &s->wire.body;
    assert(!keeps_end || (body->len && !body->data[body->len - 1]));
    packed_text_add(&s->tail, bytes_of(body->data, body->len - keeps_end));
    body->len = 0;
    if (keeps_end) wire_u64(&s->wire, 0);
}

/* A merge ends first. Waiting for it would not do, since gossip may have stopped. */
bool replay_slice_memory(const struct replay *r, uint32_t index, struct replay_slices *s, size_t elements, struct vclock *applied) {
    struct shard *shard = r->shards[index];
    if (!s->is_begun) {
        begin_slices(r, index, s);
        s->image = image_begin(shard, &s->wire, elements, s->holds);
    }
    if (!s->packing && must_pack(r, s)) long_image_begin(r, index, s, elements);
    if (s->packing) long_image_prepare(s);
    else image_prepare(s->image);
    if (!shard_lock_or_give_up(shard)) return false;
    if (!s->packing) replay_reserve(shard, &s->wire.body);
    s->has_memory = !shard_merge_slice(shard) && (s->packing ? long_image_go_on(s) : image_go_on(s->image));
    if (s->has_memory) note_rest(shard, s, applied);
    else shard_unlock(shard);
    return s->has_memory;
}

/* Returns true after the last value. A record that cannot be read is asked for, so that the node finds out what it has lost. */
static bool add_spilled(struct shard *shard, struct replay_slices *s) {
    struct buf message = {0};
    const struct spilled_key *next;
    if (!s->rest.done) spilled_rest_sort(&s->rest);
    struct spilled_key keys[REPLAY_SLICE_KEYS];
    size_t count = 0;
    while (count < REPLAY_SLICE_KEYS && (next = spilled_rest_ahead(&s->rest, count))) keys[count++] = *next;
    if (count) s->holds->expect(s->holds->self, keys, count);
    for (next = keys; next < keys + count; next++) {
        message.len = 0;
        bool is_read = s->holds->read(s->holds->self, *next, &message);
        shard_borrow(shard);
        bool is_whole = spilled_rest_add(&s->rest, shard, is_read ? &(struct spill_record){.message = buf_bytes(&message)} : NULL, &s->wire);
        if (!is_whole && !replay_hangs(s->holds)) shard_want(shard, next->key_hash, true);
        shard_give_back(shard);
        s->has_ghosts = s->has_ghosts || !is_whole;
        s->has_unread = s->has_unread || !is_whole;
    }
    buf_fini(&message);
    return !spilled_rest_ahead(&s->rest, 0);
}

bool replay_write_slice(const struct replay *r, uint32_t index, struct replay_slices *s, size_t elements, struct buf *out, struct vclock *applied) {
    struct shard *shard = r->shards[index];
    if (!s->is_begun || !s->has_memory) {
        if (!replay_slice_memory(r, index, s, elements, applied)) return false;
        shard_unlock(shard);
    }
    if (s->packing && !long_image_pack(s)) return false;
    if (s->image) {
        image_end(s->image);
        s->image = NULL;
    }
    bool is_done = !s->holds || add_spilled(shard, s);
    if (must_pack(r, s)) replay_pack_body(s, !is_done);
    if (!is_done) return false;
    struct packed_text tail = s->tail;
    s->tail = (struct packed_text){0};
    replay_finish(&s->wire, out);
    replay_slices_fini(s);
    s->tail = tail;
    return true;
}

void replay_slices_fini(struct replay_slices *s) {
    packed_text_fini(&s->tail);
    if (!s->is_begun) return;
    if (s->packing) long_image_free(s->packing);
    if (s->image) image_end(s->image);
    if (s->holds) s->holds->hold(s->holds->self, false);
    spilled_rest_fini(&s->rest);
    wire_fini(&s->wire);
    *s = (struct replay_slices){.has_ghosts = s->has_ghosts, .has_unread = s->has_unread};
}

void replay_pieces_fini(struct replay_pieces *p) {
    buf_fini(&p->rest);
    if (p->gathered) shard_free(p->gathered);
    *p = (struct replay_pieces){0};
}

#define LINK_BYTES 4u

static bool write_piece(const struct replay *r, uint32_t index, struct replay_pieces *p, size_t bytes_max, bool is_slice, struct buf *out) {
    struct wire_writer w;
    bool first = !p->rest.len, may_grow;
    size_t begun = out->len;
    wire_init(&w, r->replicas);
    wire_u64(&w, index + 1);
    enum status status = is_slice ? shard_write_slice(r->shards[index], &w, &NOTHING, &p->rest, bytes_max, &may_grow)
                                  : shard_write_piece(r->shards[index], &w, &NOTHING, &p->rest, bytes_max);
    assert(status == STATUS_OK || is_slice);
    if (status == STATUS_OK) replay_finish(&w, out);
    wire_fini(&w);
    if (status != STATUS_OK || (first && !p->rest.len)) return status == STATUS_OK;
    for (unsigned i = 0; i < LINK_BYTES; i++) buf_put_byte(out, (uint8_t)(p->link >> (8 * i)));
    p->link = crc32c(0, bytes_of(out->data + begun, out->len - begun));
    return true;
}

void replay_write_locked_piece(const struct replay *r, uint32_t index, struct replay_pieces *p, size_t bytes_max, struct buf *out) {
    write_piece(r, index, p, bytes_max, false, out);
}

bool replay_write_short_piece(const struct replay *r, uint32_t index, struct replay_pieces *p, size_t bytes_max, struct buf *out) {
    return write_piece(r, index, p, bytes_max, true, out);
}

#define DELTAS_BYTES_MAX ((size_t)1 << 30) /* leaves room in a record for one more value */

void replay_deltas_begin(struct replay_deltas *d, const struct replay *r) {
    wire_init(&d->wire, r->replicas);
    d->wire.body_bytes_max = DELTAS_BYTES_MAX;
    wire_u64(&d->wire, 0);
    d->empty = d->wire.body.len;
    d->is_tied = false;
}

bool replay_deltas_add_locked(struct replay_deltas *d, const struct replay *r, uint32_t index, enum feed_reader reader, uint64_t *position) {
    enum status status = (d->is_tied ? feed_read_tied : feed_read)(r->shards[index], reader, position, &d->wire);
    return status != STATUS_ERR_GAP && status != STATUS_ERR_TOO_LARGE;
}

bool replay_deltas_end(struct replay_deltas *d, struct buf *out) {
    bool any = d->wire.body.len > d->empty;
    if (any) {
        wire_u64(&d->wire, 0);
        replay_finish(&d->wire, out);
    }
    wire_fini(&d->wire);
    return any;
}

/* ----------------------------------------------------------------- reading */

void replay_make_room(const struct replay_sink *s) {
    if (s->to.values && s->to.values->make_room) s->to.values->make_room(s->to.values->self);
}

static void lock_to_merge(const struct replay_sink *s, struct shard *shard) {
    for (shard_lock(shard); shard_merge_slice(shard); shard_lock(shard)) {
        shard_unlock(shard);
        if (s->pause) s->pause();
    }
}

struct filling {
    const struct replay_sink *sink;
    struct shard *shard;
};

static void pause_filling(void *filling) {
    const struct filling *f = filling;
    shard_unlock(f->shard);
    replay_make_room(f->sink);
    lock_to_merge(f->sink, f->shard);
}

/* An image or a delta also gives ghosts their values, although their writes are no news. The shard is locked. */
static void announce_refills(const struct replay_sink *s, const struct wire_reader *reader, uint32_t index, bool image) {
    struct vclock upto = {0};
    if (!s->to.values || !s->to.values->has_read || !shard_evicted_count(s->to.shards[index])) return;
    if (image) shard_peek_image(s->to.shards[index], *reader, &upto);
    else shard_peek_delta(s->to.shards[index], *reader, &upto);
    s->to.values->has_read(s->to.values->self, index, &(struct vclock){0}, &upto);
    vclock_fini(&upto);
}

static enum status fill(const struct replay_sink *s, struct wire_reader *reader, uint32_t index, bool image) {
    struct shard *shard = s->to.shards[index];
    if (!s->only_fills[index]) return image ? STATUS_OK : shard_skip_delta(shard, reader);
    lock_to_merge(s, shard);
    announce_refills(s, reader, index, image);
    enum status status = image ? shard_refill_from_image(shard, reader, pause_filling, &(struct filling){s, shard})
                               : shard_refill_from_delta(shard, reader, s->bases);
    shard_unlock(shard);
    replay_make_room(s);
    return status;
}

/* Applies a delta or an image to its shard, and calls the callbacks if it brought anything new. `gathered`: the earlier
 * pieces of an image whose last piece this is. */
static enum status apply(const struct replay_sink *s, struct wire_reader *reader, uint64_t number, bool image, struct shard *gathered) {
    if (number < 1 || number > s->to.shard_count) return STATUS_ERR_MALFORMED;
    if (s->only_fills) return fill(s, reader, (uint32_t)(number - 1), image);
    struct shard *shard = s->to.shards[number - 1];
    struct vclock before = {0};
    lock_to_merge(s, shard);
    if (s->changed || s->changing) vclock_copy(&before, shard_applied(shard));
    announce_refills(s, reader, (uint32_t)(number - 1), image);
    enum status status = gathered ? shard_merge_gathered(shard, reader, gathered, s->now_ms)
                         : image ? shard_read_answer(shard, reader, &NOTHING, s->now_ms)
                         : s->is_causal ? shard_offer_delta(shard, reader, s->now_ms)
                               : shard_read_delta_of_series(shard, reader, s->bases, s->now_ms);
    bool news = (s->changed || s->changing) && !vclock_covers(&before, shard_applied(shard));
    if (news && s->changing) s->changing(s->arg, (uint32_t)(number - 1));
    if (news && s->to.values && s->to.values->has_read) s->to.values->has_read(s->to.values->self, (uint32_t)(number - 1), &before, shard_applied(shard));
    shard_unlock(shard);
    vclock_fini(&before);
    if (news && s->changed) s->changed(s->arg, (uint32_t)(number - 1));
    replay_make_room(s);
    return status;
}

void replay_read_rest(const struct replay_sink *s, struct shard *gathered, struct bytes payload) {
    struct wire_reader reader;
    enum status status = wire_open_stored(&reader, payload, s->to.replicas);
    if (status == STATUS_OK) {
        uint64_t number = wire_read_u64(&reader);
        status = reader.bad ? STATUS_ERR_MALFORMED : apply(s, &reader, number, true, gathered);
        wire_close(&reader);
    }
    *(status == STATUS_OK ? &s->counts->images : &s->counts->malformed) += 1;
}

static bool is_long(const struct replay_sink *s, struct bytes payload) { return s->to.long_bytes && payload.len > s->to.long_bytes; }

void replay_read_image(const struct replay_sink *s, struct bytes payload) {
    if (is_long(s, payload)) replay_read_long_image(s, &(struct text_reader){.ready = payload}, payload.len);
    else replay_read_rest(s, NULL, payload);
}

static enum status read_piece(const struct replay_sink *s, struct replay_pieces *p, struct bytes payload) {
    struct wire_reader reader;
    enum status status = wire_open_stored(&reader, payload, s->to.replicas);
    if (status != STATUS_OK) return status;
    uint64_t number = wire_read_u64(&reader);
    if (reader.bad || number < 1 || number > s->to.shard_count) {
        status = STATUS_ERR_MALFORMED;
    } else {
        struct shard *shard = s->to.shards[number - 1];
        shard_lock(shard);
        status = shard_read_piece(shard, &reader, &p->gathered);
        shard_unlock(shard);
    }
    wire_close(&reader);
    return status;
}

/* Removes the link from the end of the payload and returns it. */
static uint32_t take_link(struct bytes *payload) {
    uint32_t link = 0;
    if (payload->len < LINK_BYTES) return 0;
    payload->len -= LINK_BYTES;
    for (unsigned i = 0; i < LINK_BYTES; i++) link |= (uint32_t)payload->data[payload->len + i] << (8 * i);
    return link;
}

void replay_read_piece(const struct replay_sink *s, struct replay_pieces *p, struct bytes payload, bool last) {
    struct bytes piece = payload;
    uint32_t link = take_link(&piece);
    if (!link) replay_pieces_fini(p); /* this is the first piece of an image, so the image before was never finished */
    if (link != p->link || (last && !p->gathered)) {
        s->counts->gaps++;
        if (s->gaps) s->gaps->pieces++;
        replay_pieces_fini(p);
        return;
    }
    p->link = crc32c(0, payload);
    bool good = true;
    if (is_long(s, piece)) good = long_image_read(s, &(struct text_reader){.ready = piece}, piece.len, last ? REPLAY_LAST_PIECE : REPLAY_PIECE, &p->gathered) || last;
    else if (last) replay_read_rest(s, p->gathered, piece);
    else good = read_piece(s, p, piece) == STATUS_OK;
    s->counts->malformed += !good;
    if (last || !good) replay_pieces_fini(p);
}

struct gap {
    uint64_t shard;
    struct dot last;
};

/* `delta` is a copy of the reader from before the delta, which begins with its last write. */
static void note_gap(struct replay_gaps *g, uint64_t shard, struct wire_reader delta) {
    struct gap gap = {shard, wire_read_dot(&delta)};
    buf_put(&g->deltas, &gap, sizeof gap);
}

/* Applying an answer without the writes that it builds on would mark these as seen and removed. */
static enum status read_answer(const struct replay_sink *s, struct wire_reader *reader) {
    struct vclock since = {0};
    uint64_t number = wire_read_u64(reader);
    wire_read_vclock(reader, &since);
    enum status status = reader->bad || number < 1 || number > s->to.shard_count ? STATUS_ERR_MALFORMED : STATUS_OK;
    if (status == STATUS_OK) {
        shard_lock(s->to.shards[number - 1]);
        if (!vclock_covers(shard_applied(s->to.shards[number - 1]), &since)) status = STATUS_ERR_GAP;
        shard_unlock(s->to.shards[number - 1]);
    }
    if (status == STATUS_OK) status = apply(s, reader, number, true, NULL);
    if (status == STATUS_ERR_GAP && s->gaps)
        VCLOCK_EACH(e, &since) buf_put(&s->gaps->deltas, &(struct gap){number - 1, dot_make(e->replica, e->counter)}, sizeof(struct gap));
    vclock_fini(&since);
    return status;
}

void replay_read_answer(const struct replay_sink *s, struct bytes payload) {
    struct wire_reader reader;
    enum status status = wire_open_stored(&reader, payload, s->to.replicas);
    if (status == STATUS_OK) {
        status = read_answer(s, &reader);
        wire_close(&reader);
    }
    *(status == STATUS_OK ? &s->counts->messages : status == STATUS_ERR_GAP ? &s->counts->gaps : &s->counts->malformed) += 1;
}

uint64_t replay_gaps_left(const struct replay_gaps *g, const struct replay *r) {
    uint64_t left = g->pieces;
    struct gap gap;
    for (size_t at = 0; at < g->deltas.len; at += sizeof gap) {
        memcpy(&gap, g->deltas.data + at, sizeof gap);
        struct shard *shard = r->shards[gap.shard];
        shard_lock(shard);
        left += vclock_get(shard_applied(shard), dot_replica(gap.last)) < dot_counter(gap.last);
        shard_unlock(shard);
    }
    return left;
}

void replay_gaps_fini(struct replay_gaps *g) {
    buf_fini(&g->deltas);
    *g = (struct replay_gaps){0};
}

bool replay_has_values(const struct wire_reader *reader, uint64_t first) { return !first && reader->end - reader->at > 1 && !*reader->at; }

void replay_read_values(const struct replay_sink *s, struct wire_reader *reader) {
    for (uint64_t number, lacked; !reader->bad && (number = wire_read_u64(reader)) != 0;) {
        uint64_t key_hash = wire_read_u64(reader);
        if (number > s->to.shard_count) reader->bad = true;
        if (reader->bad) return;
        struct shard *shard = s->to.shards[number - 1];
        lock_to_merge(s, shard);
        if (shard_read_held(shard, reader, key_hash, &lacked) != STATUS_OK) reader->bad = true;
        shard_unlock(shard);
        replay_make_room(s);
    }
}

/* Reads the shard's number of the next delta, or 0. A peer leaves the last delta of a transaction unmarked, so bit 0 of *marks is set for a
 * marked delta, and bit 1 for the one after it. */
static uint64_t next_delta(const struct replay_sink *s, struct wire_reader *reader, unsigned *marks) {
    *marks = (*marks << 1 | (reader->at < reader->end && feed_is_tied(reader->at))) & 3;
    uint64_t number = wire_read_u64(reader);
    reader->bad |= number > s->to.shard_count;
    return reader->bad ? 0 : number;
}

/* True if a part of a transaction follows a lost write. Its other parts alone could, for example, delete a key that it renames. */
static bool transaction_has_gap(const struct replay_sink *s, struct wire_reader reader) {
    unsigned marks = 0;
    for (uint64_t number; (number = next_delta(s, &reader, &marks)) != 0;) {
        shard_lock(s->to.shards[number - 1]);
        enum status status = shard_check_delta(s->to.shards[number - 1], &reader);
        shard_unlock(s->to.shards[number - 1]);
        if (status == STATUS_ERR_GAP && marks) return true;
        reader.bad |= status == STATUS_ERR_MALFORMED;
    }
    return false;
}

void replay_read_deltas(const struct replay_sink *s, struct bytes payload) {
    struct wire_reader reader;
    if (wire_open_stored(&reader, payload, s->to.replicas) != STATUS_OK) {
        s->counts->malformed++;
        return;
    }
    uint64_t number = wire_read_u64(&reader);
    bool has_values = replay_has_values(&reader, number), skips_tied = s->is_causal && transaction_has_gap(s, reader);
    for (unsigned marks = 0; (number = next_delta(s, &reader, &marks)) != 0;) {
        struct wire_reader before = reader;
        enum status status = skips_tied && marks ? STATUS_ERR_GAP : apply(s, &reader, number, false, NULL);
        if (skips_tied && marks) reader.bad = shard_skip_delta(s->to.shards[number - 1], &reader) != STATUS_OK;
        if (status == STATUS_ERR_GAP && s->gaps) note_gap(s->gaps, number - 1, before);
        s->counts->gaps += status == STATUS_ERR_GAP;
        if (status != STATUS_OK && status != STATUS_ERR_GAP) reader.bad = true;
    }
    if (has_values) replay_read_values(s, &reader);
    *(reader.bad ? &s->counts->malformed : &s->counts->messages) += 1;
    wire_close(&reader);
}

/* ------------------------------------------------------------------ batches */

void replay_batch_add(struct replay_batch *b, struct bytes payload) {
    if (b->count == b->cap) {
        b->cap = b->cap ? b->cap * 2 : 16;
        b->images = mem_realloc(b->images, b->cap * sizeof *b->images);
    }
    b->images[b->count++] = payload;
}

struct reading {
    struct replay_batch *batch;
    atomic_size_t *next;
    unsigned number; /* 0: the caller's thread */
    struct replay_counts counts;
    struct replay_sink sink;
};

static void *read_some(void *arg) {
    struct reading *r = arg;
    if (r->number) mem_own_arena(r->number);
    for (size_t i; (i = atomic_fetch_add(r->next, 1)) < r->batch->count;) replay_read_image(&r->sink, r->batch->images[i]);
    return NULL;
}

void replay_batch_read(struct replay_batch *b, const struct replay_sink *s, uint32_t threads) {
    struct reading readings[REPLAY_THREADS_MAX];
    pthread_t others[REPLAY_THREADS_MAX];
    atomic_size_t next = 0;
    uint32_t started = 1;
    if (threads > REPLAY_THREADS_MAX) threads = REPLAY_THREADS_MAX;
    if (threads > b->count) threads = (uint32_t)b->count;
    for (uint32_t i = 0; i < threads || i == 0; i++) {
        readings[i] = (struct reading){.batch = b, .next = &next, .number = i, .sink = *s};
        readings[i].sink.counts = &readings[i].counts;
    }
    while (started < threads && pthread_create(&others[started], NULL, read_some, &readings[started]) == 0) started++;
    read_some(&readings[0]);
    for (uint32_t i = 0; i < started; i++) {
        if (i) pthread_join(others[i], NULL);
        s->counts->images += readings[i].counts.images;
        s->counts->malformed += readings[i].counts.malformed;
    }
    mem_free(b->images);
    *b = (struct replay_batch){0};
}
