/* Bundles (**news**) carry deltas to another region. The fuller the link is, the less they contain:
 *
 *   the link has room              all that was written, also if it must wait for a busy node
 *   large values would delay news  ghosts in their place (lattice/replication/lean.h). The region fetches the values
 *   news waits                     ghosts for values of middle size, too
 *   too much news waits            no deltas for a while. The region pulls, and of many writes to a key it gets only the last
 *
 * A region whose nodes are all small and full always gets ghosts.
 *
 * A delta may be long without any large value, as for a hash with many short fields. It goes as bulk, in its own bundle. Later deltas of
 * its shard follow it there, since they cannot be applied before it. So do the deltas that are tied to any of these. Messages of PUBLISH
 * keep their order in the same way. */
#include "gossip/members/bundles.h"

#include "core/big_endian.h"
#include "core/compress.h"
#include "lattice/replication/feed.h"
#include "lattice/replication/lean.h"

#define MIDDLE_VALUE_BYTES 256U
#define LONG_BYTES (16U << 10)
#define NEWS_BYTES_MAX (1U << 20)
#define LONG_NEWS_BYTES_MAX (4U << 20)
#define PACKED_PART_LEAST 8U /* text seldom compresses better, so bundles too long at this ratio skip compression */
#define FETCH_MS 100         /* the time until a region asks for a new ghost */
#define PULLING_BEATS 3

enum { SHORT, LONG, LENGTHS };

/* Parts that are compressed at most once, however many regions get them. */
struct packing {
    struct bytes parts;
    struct compress_budget *budget; /* NULL: compress without a limit, since a link needs it */
    struct buf compressed;
};

/* One bundle for one region. */
struct sifting {
    struct gossip *g;
    struct member *to;
    size_t large_bytes;
    bool has_deltas, has_ghosts;
    struct buf parts[LENGTHS];
};

void bundles_forget(struct member *m) {
    mem_free(m->bundles.last_long);
    m->bundles = (struct member_bundles){0};
}

/* `stream` is a shard, or the number of shards for PUBLISH. */
static int length_of(struct sifting *s, uint32_t stream, bool is_long) {
    assert(stream <= s->g->config.shard_count);
    uint64_t **last = &s->to->bundles.last_long;
    if (!is_long && (!*last || (*last)[stream] <= flow_last_sent(s->to, TRAFFIC_LONG_NEWS))) return SHORT;
    if (!*last) *last = mem_zero(s->g->config.shard_count + 1, sizeof **last);
    (*last)[stream] = flow_last_queued(s->to, TRAFFIC_LONG_NEWS) + 1;
    return LONG;
}

static struct bytes between(const uint8_t *from, const uint8_t *to) { return bytes_of(from, (size_t)(to - from)); }

static void put_part(struct buf *parts, struct bytes front, struct bytes rest) {
    uint8_t length[BUNDLE_LENGTH_BYTES];
    put_big_endian(length, front.len + rest.len, sizeof length);
    buf_put(parts, length, sizeof length);
    buf_put_bytes(parts, front);
    buf_put_bytes(parts, rest);
}

static bool region_takes_values(const struct gossip *g, const char *region) {
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (!m->far_state.declines_values && member_counts(m) && strcmp(m->region, region) == 0) return true;
    }
    return false;
}

/* Many values of middle size, such as the fields of one hash, are large together. False: the delta is malformed. */
static bool copy_delta(const struct sifting *s, const struct shard *shard, struct wire_reader *r, struct buf *out) {
    struct wire_reader again = *r;
    size_t front = out->len;
    if (!delta_copy_lean(shard, r, s->large_bytes, out)) return false;
    if (out->len < LONG_BYTES) return true;
    out->len = front;
    return delta_copy_lean(shard, &again, MIDDLE_VALUE_BYTES, out);
}

/* Deltas that are tied to each other, or a single one. */
struct tied_deltas {
    struct buf bytes, shards;
    bool is_long;
};

static void put_tied(struct sifting *s, struct tied_deltas *tied, struct buf lists[LENGTHS]) {
    const uint32_t *shards = (const void *)tied->shards.data;
    for (size_t i = 0; tied->is_long && i < tied->shards.len / sizeof *shards; i++) length_of(s, shards[i], true);
    buf_put_bytes(&lists[tied->is_long ? LONG : SHORT], buf_bytes(&tied->bytes));
    tied->bytes.len = tied->shards.len = 0;
    tied->is_long = false;
}

/* Splits DELTAS, read past its kind, into short and long deltas. Both lists get the request for a receipt. */
static void split_deltas(struct sifting *s, struct wire_reader *r, struct buf lists[LENGTHS]) {
    struct buf delta = {0};
    struct tied_deltas tied = {0};
    const uint8_t *begun = r->at;
    for (uint32_t shard; message_next_shard(s->g, r, &shard); begun = r->at) {
        buf_set(&delta, between(begun, r->at));
        r->bad = !copy_delta(s, s->g->config.shards[shard], r, &delta);
        s->has_ghosts = s->has_ghosts || delta.len < between(begun, r->at).len;
        buf_put_bytes(&tied.bytes, buf_bytes(&delta));
        buf_put(&tied.shards, &shard, sizeof shard);
        tied.is_long |= length_of(s, shard, delta.len >= LONG_BYTES) == LONG;
        if (!feed_is_tied(begun)) put_tied(s, &tied, lists);
    }
    put_tied(s, &tied, lists);
    buf_fini(&tied.bytes);
    buf_fini(&tied.shards);
    buf_fini(&delta);
    if (lists[SHORT].len || !lists[LONG].len) buf_put_bytes(&lists[SHORT], between(begun, r->end));
    if (lists[LONG].len) buf_put_bytes(&lists[LONG], between(begun, r->end));
}

static void sift_deltas(struct sifting *s, struct bytes part, struct wire_reader *r) {
    struct buf lists[LENGTHS] = {0};
    struct bytes front = between(part.data, r->at);
    split_deltas(s, r, lists);
    for (int i = 0; i < LENGTHS; i++) {
        if (lists[i].len && !r->bad) put_part(&s->parts[i], front, buf_bytes(&lists[i]));
        buf_fini(&lists[i]);
    }
}

/* AFTER has a whole message of DELTAS inside, for one shard (replication/publish.c). */
static void sift_after(struct sifting *s, struct bytes part, struct wire_reader *r) {
    struct vclock passed = {0};
    struct wire_reader inner;
    struct wire_writer rest = {0};
    struct buf lists[LENGTHS] = {0}, message = {0};
    wire_read_u64(r);
    wire_read_vclock(r, &passed);
    vclock_fini(&passed);
    struct bytes front = between(part.data, r->at), deltas = wire_read_bytes(r);
    if (r->bad || wire_open_from(&inner, deltas, s->g->config.replicas, WIRE_FOREIGN) != STATUS_OK) return;
    wire_read_u64(&inner);
    buf_put_bytes(&message, between(deltas.data, inner.at));
    split_deltas(s, &inner, lists);
    int length = lists[LONG].len ? LONG : SHORT;
    buf_put_bytes(&message, buf_bytes(&lists[length]));
    wire_bytes(&rest, buf_bytes(&message));
    if (!inner.bad) put_part(&s->parts[length], front, buf_bytes(&rest.body));
    wire_close(&inner);
    wire_fini(&rest);
    buf_fini(&message);
    for (int i = 0; i < LENGTHS; i++) buf_fini(&lists[i]);
}

static void sift_part(struct sifting *s, struct bytes part) {
    struct wire_reader r;
    assert(part.len >= PART_HEADER);
    if (wire_open_from(&r, between(part.data + PART_HEADER, part.data + part.len), s->g->config.replicas, WIRE_FOREIGN) != STATUS_OK)
        return;
    uint64_t kind = wire_read_u64(&r);
    if (kind == MESSAGE_DELTAS || kind == MESSAGE_AFTER) {
        if (s->has_deltas) (kind == MESSAGE_DELTAS ? sift_deltas : sift_after)(s, part, &r);
    } else {
        put_part(&s->parts[kind == MESSAGE_POSTS ? length_of(s, s->g->config.shard_count, part.len >= LARGE_VALUE_BYTES) : SHORT], part,
                 (struct bytes){0});
    }
    wire_close(&r);
}

void bundle_write(struct gossip *g, struct wire_writer *w, size_t parts_len, struct bytes compressed) {
    message_begin(g, w, MESSAGE_BUNDLE);
    wire_u64(w, parts_len);
    wire_bytes(w, compressed);
}

static struct bytes compressed(const struct gossip *g, struct packing *p) {
    if (!p->compressed.len) compress_within(p->budget, g->now.mono_us, p->parts, &p->compressed);
    return buf_bytes(&p->compressed);
}

static void send_parts(struct gossip *g, struct member *to, enum traffic traffic, struct packing *p) {
    struct wire_writer w;
    bundle_write(g, &w, p->parts.len, compressed(g, p));
    flow_send(g, to, traffic, &w);
    g->stats.bundles_sent++;
}

static void send_sifted(struct sifting *s, struct packing *whole) {
    struct bytes parts = whole->parts;
    for (size_t at = 0, len; at < parts.len; at += BUNDLE_LENGTH_BYTES + len) {
        len = take_big_endian(parts.data + at, BUNDLE_LENGTH_BYTES);
        assert(at + BUNDLE_LENGTH_BYTES + len <= parts.len);
        sift_part(s, bytes_of(parts.data + at + BUNDLE_LENGTH_BYTES, len));
    }
    bool overflows = s->parts[LONG].len && flow_queued(s->to, TRAFFIC_LONG_NEWS) > LONG_NEWS_BYTES_MAX;
    if (overflows) s->parts[LONG].len = 0;
    s->g->stats.bundles_dropped += overflows || !s->has_deltas;
    if (s->has_ghosts) s->to->bundles.fetches_until_us = s->g->now.mono_us + round_trip_us(s->to) + FETCH_MS * MS;
    s->g->stats.bundles_lean += s->has_ghosts;
    for (int i = 0; i < LENGTHS; i++) {
        struct packing own = {.parts = buf_bytes(&s->parts[i])};
        enum traffic traffic = i == LONG ? TRAFFIC_LONG_NEWS : TRAFFIC_NEWS;
        if (own.parts.len) send_parts(s->g, s->to, traffic, bytes_equal(own.parts, parts) ? whole : &own);
        buf_fini(&own.compressed);
        buf_fini(&s->parts[i]);
    }
}

/* Deltas after a dropped one cannot be applied, and would take bandwidth from the answers to pulls. A fast link has room for both, and
 * without deltas a busy region would keep pulling until the writes end. */
static bool must_pull(struct gossip *g, struct member *to) {
    int64_t *until_us = &to->bundles.pulls_until_us, beat_us = g->config.heartbeat_ms * MS;
    if (flow_is_fast(g, to, 0)) {
        *until_us = 0;
        return flow_queued(to, TRAFFIC_NEWS) > OUTBOX_BYTES_MAX - NEWS_BYTES_MAX;
    }
    if (flow_queued(to, TRAFFIC_NEWS) > NEWS_BYTES_MAX) *until_us = g->now.mono_us + PULLING_BEATS * beat_us;
    if (*until_us <= g->now.mono_us && !flow_queued(to, TRAFFIC_ANSWERS)) *until_us = 0;
    return *until_us;
}

void bundles_note_patches(struct gossip *g, size_t delta_len) { g->relay.has_long_patches |= delta_len >= LARGE_VALUE_BYTES; }

/* True if the bundle can go with all its values. A patch of a string that is about to be fetched would cross the link twice. */
static bool fits_whole(struct gossip *g, struct member *to, struct packing *whole) {
    size_t len = whole->parts.len;
    bool is_fast = flow_is_fast(g, to, len);
    if (flow_queued(to, TRAFFIC_LONG_NEWS)) return false;
    if (len < LARGE_VALUE_BYTES) return is_fast || !flow_queued(to, TRAFFIC_NEWS);
    if (g->relay.has_long_patches && g->now.mono_us < to->bundles.fetches_until_us) return false;
    if (!region_takes_values(g, to->region)) return false;
    if (!is_fast && !(flow_has_room(g, to, len / PACKED_PART_LEAST) && flow_has_room(g, to, compressed(g, whole).len))) return false;
    flow_charge(g, to, compressed(g, whole).len);
    return true;
}

void bundles_send(struct gossip *g, struct member *const *targets, uint32_t count, struct bytes parts) {
    struct packing whole = {.parts = parts, .budget = &g->relay.compression};
    for (uint32_t i = 0; i < count; i++)
        if (flow_needs_compression(g, targets[i])) whole.budget = NULL;
    g->relay.links_have_room = whole.budget;
    for (uint32_t i = 0; i < count; i++) {
        struct sifting s = {.g = g, .to = targets[i], .has_deltas = !must_pull(g, targets[i])};
        s.large_bytes = flow_queued(s.to, TRAFFIC_NEWS) && !flow_is_fast(g, s.to, 0) ? MIDDLE_VALUE_BYTES : LARGE_VALUE_BYTES;
        if (s.has_deltas && fits_whole(g, s.to, &whole))
            send_parts(g, s.to, TRAFFIC_NEWS, &whole);
        else
            send_sifted(&s, &whole);
    }
    buf_fini(&whole.compressed);
}
