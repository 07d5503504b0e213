#include "lattice/replication/feed.h"

#include "core/big_endian.h"
#include "lattice/replication/orders.h"

#define LOG_SHARE 4u    /* a delta is kept for other readers if it takes at most this part of the log's limit */
#define LIMITED_BYTES 4096u /* and at most this on a node with maxmemory, which does not count it */
#define KEPT_BYTES 512u /* memory that is kept for the next delta */

/* True if a reader is at this position and will ask for the writes after it. */
static bool is_expected(const struct feed *f, uint64_t after) {
    for (int i = 0; i < FEED_READERS; i++)
        if (f->readers[i].reads && f->readers[i].position == after) return true;
    return false;
}

static bool take_shared(struct shard *shard, enum feed_reader reader, uint64_t after, struct wire_writer *w) {
    struct feed *f = &replication_of(shard)->feed;
    if (!f->delta.bytes.len || f->after != after || f->upto != shard_own(shard)) return false;
    if ((reader == FEED_STORE && (f->has_patchables || has_added_fields(shard, after))) || !wire_has_room(w, f->delta.bytes.len)) return false;
    return wire_put_part(w, &f->delta);
}

static bool may_keep(const struct shard *shard, size_t len) {
    const struct mem_total *total = shard->config.total;
    bool is_limited = total && !atomic_load_explicit(&total->is_rough, memory_order_relaxed);
    return len <= shard->config.log_bytes_max / LOG_SHARE && (!is_limited || len <= LIMITED_BYTES);
}

static enum status encode(struct shard *shard, enum feed_reader reader, uint64_t after, struct wire_writer *w) {
    struct feed *f = &replication_of(shard)->feed;
    size_t begun = wire_part_begin(w);
    uint64_t upto;
    struct delta_series series = {.is_closed = reader == FEED_STORE, .after = f->series_after};
    enum status status = delta_write(shard, w, after, &upto, &series);
    if (status != STATUS_OK) return status;
    shard->paths.deltas_encoded++;
    if (series.is_closed && series.has_patchables) {
        f->base_bytes += series.whole_bytes;
        return STATUS_OK;
    }
    if (!is_expected(f, after) || !may_keep(shard, w->body.len - begun)) return STATUS_OK;
    wire_part_end(w, begun, &f->delta);
    f->after = after;
    f->upto = upto;
    f->has_patchables = series.has_patchables;
    return STATUS_OK;
}

/* The shard's number stands at `begun`. */
static enum status read_delta(struct shard *shard, enum feed_reader reader, uint64_t *position, struct wire_writer *w, size_t begun) {
    shard_assert_held(shard);
    struct feed *f = &replication_of(shard)->feed;
    uint64_t after = *position, own = shard_own(shard);
    *position = f->readers[reader].position = own; /* before is_expected, which then finds other readers only */
    f->readers[reader].reads = true;
    bool shared = take_shared(shard, reader, after, w);
    enum status status = shared ? STATUS_OK : encode(shard, reader, after, w);
    shard->paths.deltas_shared += shared;
    if (f->delta.bytes.len && (f->upto != own || !is_expected(f, f->after))) wire_part_empty(&f->delta, KEPT_BYTES);
    overtaken_tidy(shard);
    if (status != STATUS_OK) w->body.len = begun;
    return status;
}

enum status feed_read(struct shard *shard, enum feed_reader reader, uint64_t *position, struct wire_writer *w) {
    size_t begun = w->body.len;
    wire_u64(w, shard->index + 1);
    return read_delta(shard, reader, position, w, begun);
}

enum status feed_read_tied(struct shard *shard, enum feed_reader reader, uint64_t *position, struct wire_writer *w) {
    uint8_t number[5] = {FEED_TIED_TAG};
    put_big_endian(number + 1, shard->index + 1, sizeof number - 1);
    buf_put(&w->body, number, sizeof number);
    return read_delta(shard, reader, position, w, w->body.len - sizeof number);
}

void feed_follow_all(struct shard *shard) {
    resets_join(shard, shard_applied(shard));
    wire_part_empty(&replication_of(shard)->feed.delta, KEPT_BYTES);
}

bool feed_reaches(const struct shard *shard, uint64_t position) {
    return vclock_get(&replication_of(shard)->forgotten, shard->config.self) <= position && replication_of(shard)->unlisted <= position;
}

void feed_set_series(struct shard *shard, uint64_t after) { replication_of(shard)->feed.series_after = after; }

uint64_t feed_take_base_bytes(struct shard *shard) {
    uint64_t bytes = replication_of(shard)->feed.base_bytes;
    replication_of(shard)->feed.base_bytes = 0;
    return bytes;
}

void feed_skip(struct shard *shard, enum feed_reader reader) {
    shard_assert_held(shard);
    replication_of(shard)->feed.readers[reader] = (struct feed_place){.position = shard_own(shard)};
}

void feed_hold(struct shard *shard, enum feed_reader reader, uint64_t position) {
    shard_assert_held(shard);
    replication_of(shard)->feed.readers[reader] = (struct feed_place){.position = position, .holds = true};
}

void feed_owe(struct shard *shard, enum feed_reader reader) {
    shard_assert_held(shard);
    replication_of(shard)->feed.readers[reader].is_owed = true;
}

uint64_t feed_read_by_all(const struct shard *shard) {
    const struct feed_place *readers = replication_of(shard)->feed.readers;
    uint64_t least = UINT64_MAX;
    for (int i = 0; i < FEED_READERS; i++)
        if (readers[i].holds && !readers[i].is_owed && readers[i].position < least) least = readers[i].position;
    return least;
}

void feed_reset(struct shard *shard) {
    wire_part_empty(&replication_of(shard)->feed.delta, 0);
    for (int i = 0; i < FEED_READERS; i++) replication_of(shard)->feed.readers[i] = (struct feed_place){.holds = replication_of(shard)->feed.readers[i].holds};
}
