/* Writes and reads images that are too long to be in memory as a whole. That of a list is six times as large as the list.
 *
 * The head of an image comes first, but is known last, and later slices replace elements of earlier ones. So a writer keeps the slices
 * compressed until the last one, and then filters them one by one. A reader gathers the elements like those of pieces. */
#include "persist/replay_long.h"

#include <assert.h>

#include "core/compress.h"
#include "core/mem.h"
#include "core/minmax.h"
#include "lattice/merging/merging.h"
#include "lattice/replication/exchange.h"
#include "lattice/replication/image.h"

#define PART_BYTES (1U << 20)
#define PURGE_BYTES (4U << 20)

/* ------------------------------------------------------------------ writing */

struct long_image {
    struct replay to;
    uint32_t shard;
    size_t elements;
    unsigned failures;
    struct buf taken;  /* the latest slice, until the shard is unlocked */
    struct buf slices; /* struct packed_text */
    size_t packed, bytes, freed_bytes;
};

static struct packed_text *slices_of(const struct long_image *l) { return (struct packed_text *)(void *)l->slices.data; }
static size_t count_slices(const struct long_image *l) { return l->slices.len / sizeof(struct packed_text); }

static void drop_slices(struct long_image *l) {
    for (size_t i = 0; i < count_slices(l); i++) packed_text_fini(&slices_of(l)[i]);
    l->taken.len = l->slices.len = l->bytes = 0;
}

void long_image_free(struct long_image *l) {
    drop_slices(l);
    buf_fini(&l->slices);
    buf_fini(&l->taken);
    mem_free(l);
}

static void begin_again(struct replay_slices *s) {
    struct long_image *l = s->packing;
    drop_slices(l);
    image_end(s->image);
    wire_fini(&s->wire);
    wire_init(&s->wire, l->to.replicas);
    wire_u64(&s->wire, l->shard + 1);
    s->image = image_begin(l->to.shards[l->shard], &s->wire, l->elements, s->holds);
}

void long_image_begin(const struct replay *r, uint32_t shard, struct replay_slices *s, size_t elements) {
    s->packing = mem_alloc(sizeof *s->packing);
    *s->packing = (struct long_image){.to = *r, .shard = shard, .elements = elements};
    begin_again(s);
}

void long_image_prepare(struct replay_slices *s) {
    struct long_image *l = s->packing;
    struct packed_text slice = {0};
    if (!l->taken.len) return;
    packed_text_add(&slice, buf_bytes(&l->taken));
    slice.frames.data = mem_realloc(slice.frames.data, slice.frames.cap = slice.frames.len);
    buf_put(&l->slices, &slice, sizeof slice);
    l->bytes += slice.frames.len;
    l->taken.len = 0;
}

/* After a few tries the shard stays locked for all slices. */
bool long_image_go_on(struct replay_slices *s) {
    struct long_image *l = s->packing;
    for (;; long_image_prepare(s)) {
        enum image_progress progress = image_take_slice(s->image, &l->taken);
        if (progress == IMAGE_OUTDATED) l->failures++, begin_again(s);
        if (progress == IMAGE_DONE || l->failures < SLICED_TRIES) return progress == IMAGE_DONE;
    }
}

bool long_image_pack(struct replay_slices *s) {
    struct long_image *l = s->packing;
    struct buf *plain = &s->wire.body; /* has the head at first */
    long_image_prepare(s);
    /* Growing would copy it. The rest is for the bytes that its object puts in front. */
    if (!l->packed) buf_reserve(&s->tail.frames, l->bytes + 2 * l->to.long_bytes + 2 * PART_BYTES);
    if (l->packed < count_slices(l)) {
        struct packed_text *slice = &slices_of(l)[l->packed++];
        bool is_whole = compress_undo(buf_bytes(&slice->frames), slice->plain_bytes, &l->taken);
        assert(is_whole);
        (void)is_whole;
        image_filter_slice(s->image, buf_bytes(&l->taken), plain);
        l->taken.len = 0;
        l->freed_bytes += slice->frames.len;
        packed_text_fini(slice);
    }
    replay_pack_body(s, s->holds && l->packed == count_slices(l));
    if (l->freed_bytes >= PURGE_BYTES) l->freed_bytes = 0, mem_purge();
    if (l->packed < count_slices(l)) return false;
    long_image_free(l);
    s->packing = NULL;
    return true;
}

/* ------------------------------------------------------------------ reading */

struct long_reading {
    const struct replay_sink *sink;
    struct text_reader *text;
    uint64_t left;
    size_t wanted; /* bytes at a time; more while a head or a unit is longer */
    struct wire_reader wire;
    struct shard *shard;
    struct buf rest; /* the image without its elements */
};

static struct bytes peek(struct long_reading *r) { return text_peek(r->text, min_u64(r->wanted, r->left)); }

static void take(struct long_reading *r, size_t len) {
    text_skip(r->text, len);
    r->left -= len;
    r->wanted = min_u64(PART_BYTES, r->sink->to.long_bytes);
}

/* False if there is no more. */
static bool want_more(struct long_reading *r, struct bytes so_far) {
    r->wanted *= 2;
    return peek(r).len > so_far.len;
}

static bool read_head(struct long_reading *r, struct bytes bytes, enum replay_form form) {
    const struct replay *to = &r->sink->to;
    if (wire_open_stored(&r->wire, bytes, to->replicas) != STATUS_OK) return false;
    uint64_t number = wire_read_u64(&r->wire);
    bool is_good = !r->wire.bad && number >= 1 && number <= to->shard_count;
    if (is_good) {
        shard_lock(r->shard = to->shards[number - 1]);
        is_good = form == REPLAY_PIECE || answer_skip_head(r->shard, &r->wire, true);
        shard_unlock(r->shard);
    }
    if (is_good) buf_put(&r->rest, bytes.data, (size_t)(r->wire.at - bytes.data));
    if (!is_good) wire_close(&r->wire);
    return is_good;
}

/* Returns the length of the whole units. A sink that only fills ghosts takes them as an image of their own. */
static size_t read_units(struct long_reading *r, struct bytes bytes, enum replay_form form, struct shard **gathered) {
    size_t head_bytes = r->rest.len;
    bool only_fills = r->sink->only_fills;
    r->wire.at = bytes.data;
    r->wire.end = bytes.data + bytes.len;
    shard_lock(r->shard);
    shard_read_units(r->shard, &r->wire, form != REPLAY_WHOLE, only_fills ? NULL : gathered, &r->rest);
    shard_unlock(r->shard);
    bytes.len = (size_t)(r->wire.at - bytes.data);
    if (!only_fills) replay_make_room(r->sink);
    if (!only_fills || !bytes.len) return bytes.len;
    struct replay_sink uncounted = *r->sink;
    uncounted.counts = &(struct replay_counts){0};
    r->rest.len = head_bytes;
    buf_put_bytes(&r->rest, bytes);
    buf_put_byte(&r->rest, 0);
    replay_read_rest(&uncounted, NULL, buf_bytes(&r->rest));
    r->rest.len = head_bytes;
    return bytes.len;
}

static bool read_all(struct long_reading *r, enum replay_form form, struct shard **gathered) {
    take(r, 0);
    for (struct bytes bytes; !read_head(r, bytes = peek(r), form);)
        if (!want_more(r, bytes)) return false;
    size_t head_bytes = r->rest.len;
    take(r, head_bytes);
    while (r->left > 1) {
        struct bytes bytes = peek(r);
        size_t len = read_units(r, bytes, form, gathered);
        if (len) take(r, len);
        if (!len && !want_more(r, bytes)) return false;
    }
    struct bytes end = peek(r);
    if (end.len != 1 || end.data[0] || (form == REPLAY_PIECE && r->rest.len > head_bytes)) return false; /* ghosts are in the last piece */
    buf_put_bytes(&r->rest, end);
    take(r, 1);
    return true;
}

bool long_image_read(const struct replay_sink *s, struct text_reader *text, uint64_t len, enum replay_form form, struct shard **gathered) {
    struct long_reading r = {.sink = s, .text = text, .left = len};
    bool is_good = read_all(&r, form, gathered);
    if (form != REPLAY_PIECE && is_good) replay_read_rest(s, *gathered, buf_bytes(&r.rest));
    if (form != REPLAY_PIECE && !is_good) s->counts->malformed++;
    wire_close(&r.wire);
    buf_fini(&r.rest);
    return is_good;
}

bool replay_read_long_image(const struct replay_sink *s, struct text_reader *text, uint64_t len) {
    struct shard *gathered = NULL;
    bool is_good = long_image_read(s, text, len, REPLAY_WHOLE, &gathered);
    if (gathered) shard_free(gathered);
    return is_good;
}
