/* The slices are the pieces of an answer (answer_write.c): a first pass over all elements, and further passes over those that were written
 * meanwhile. A peer would merge such pieces. Here they are put together as bytes instead, by a list of where each unit begins:
 *
 *     slices   a b c d | b' (c is gone) | head d'
 *     image    head a b' d'
 *
 * The replication log says what was written meanwhile, so it keeps its records for as long as an image is in progress. */
#include "lattice/replication/image.h"

#include <stdlib.h>

#include "core/pack.h"
#include "lattice/replication/exchange.h"
#include "lattice/replication/units.h"

#define SLICE_BYTES (1U << 20)

/* For each element or key that a later pass has written, its last mark. Sorted by names. */
struct latest {
    struct unit_mark *marks;
    size_t count;
};

struct image {
    struct shard *shard;
    struct wire_writer *to;
    size_t begin; /* the image's offset in the body of `to` */
    struct buf rest;
    struct unit_marks marks;
    struct shard_summary nothing;
    bool is_in_slices, is_done;
    unsigned failures;
    struct {
        size_t units, filtered; /* a mark's `at` is the number of units before it */
        struct buf replacing;   /* marks */
        struct latest latest;
        bool is_done;
    } taken;
};

struct image *image_begin(struct shard *shard, struct wire_writer *to, size_t elements, bool omits_spilled) {
    struct image *image = mem_alloc(sizeof *image);
    *image = (struct image){.shard = shard, .to = to, .begin = to->body.len, .marks = {.most = elements}};
    image->nothing.omits_spilled = omits_spilled;
    shard_keep_log(shard, true);
    return image;
}

void image_prepare(struct image *image) {
    if (!image->is_in_slices) return;
    size_t so_far = image->to->body.len - image->begin;
    buf_reserve(&image->to->body, 2 * (so_far < SLICE_BYTES ? so_far : SLICE_BYTES));
    buf_reserve(&image->marks.list, 2 * image->marks.most * sizeof(struct unit_mark));
}

bool image_go_on(struct image *image) {
    enum status status = answer_write_slice(image->shard, image->to, &image->nothing, &image->rest, SLICE_BYTES, &image->marks);
    if (status != STATUS_OK) {
        image->to->body.len = image->begin;
        image->is_in_slices = false;
        image->marks.list.len = 0;
        if (shard_is_large(image->shard) && ++image->failures < SLICED_TRIES) return false;
        status = shard_write_answer(image->shard, image->to, &image->nothing);
        assert(status == STATUS_OK);
    }
    image->is_done = !image->rest.len;
    image->is_in_slices = image->is_in_slices || !image->is_done;
    return image->is_done;
}

/* ------------------------------------------------------------ putting together */

static int by_name(const void *a, const void *b) {
    return element_name_compare(&((const struct unit_mark *)a)->name, &((const struct unit_mark *)b)->name);
}

static int by_name_and_place(const void *a, const void *b) {
    const struct unit_mark *x = a, *y = b;
    int order = by_name(a, b);
    return order ? order : (x->at > y->at) - (x->at < y->at);
}

static struct latest latest_of(const struct unit_mark *marks, size_t count) {
    struct buf found = {0};
    size_t kept = 0;
    for (size_t i = 0; i < count; i++)
        if (marks[i].replaces) buf_put(&found, &marks[i], sizeof *marks);
    struct unit_mark *all = (struct unit_mark *)(void *)found.data;
    count = found.len / sizeof *all;
    if (count) qsort(all, count, sizeof *all, by_name_and_place);
    for (size_t i = 0; i < count; i++)
        if (i + 1 == count || by_name(&all[i], &all[i + 1])) all[kept++] = all[i];
    return (struct latest){all, kept};
}

static bool comes_again(const struct latest *latest, struct element_name name, size_t at) {
    if (!latest->count) return false;
    const struct unit_mark *last = bsearch(&(struct unit_mark){.name = name}, latest->marks, latest->count, sizeof *last, by_name);
    return last && last->at > at;
}

static bool stays(const struct latest *latest, const struct unit_mark *mark) {
    if (mark->what != MARKS_ELEMENT) return mark->what == MARKS_END;
    return !comes_again(latest, mark->name, mark->at) &&
           !comes_again(latest, (struct element_name){mark->name.key_hash, KIND_KEY}, mark->at);
}

static void put_together(struct image *image) {
    const struct unit_mark *marks = (const struct unit_mark *)(void *)image->marks.list.data;
    size_t count = image->marks.list.len / sizeof *marks, end = image->begin;
    struct buf *body = &image->to->body, head = {0};
    struct latest latest = latest_of(marks, count);
    for (size_t i = 0; i < count; i++) {
        size_t len = (i + 1 < count ? marks[i + 1].at : body->len) - marks[i].at;
        if (marks[i].what == MARKS_HEAD) buf_put(&head, body->data + marks[i].at, len);
        if (!stays(&latest, &marks[i])) continue;
        memmove(body->data + end, body->data + marks[i].at, len);
        end += len;
    }
    assert(head.len);
    memmove(body->data + image->begin + head.len, body->data + image->begin, end - image->begin);
    memcpy(body->data + image->begin, head.data, head.len);
    body->len = end + head.len;
    buf_fini(&head);
    mem_free(latest.marks);
}

/* --------------------------------------------------------- slices that are taken
 *
 *     slice := (key-hash field-hash unit)*          packed as core/pack.h says */

static void release_log(const struct image *image) { shard_keep_log(image->shard, false); }

/* Returns the length of the head, which only the last slice has, at its beginning. */
static size_t take_units(struct image *image, struct buf *out) {
    const struct unit_mark *marks = (const struct unit_mark *)(void *)image->marks.list.data;
    const struct buf *body = &image->to->body;
    size_t count = image->marks.list.len / sizeof *marks, head_bytes = 0;
    for (size_t i = 0; i < count; i++) {
        struct unit_mark mark = marks[i];
        struct bytes unit = bytes_of(body->data + mark.at, (i + 1 < count ? marks[i + 1].at : body->len) - mark.at);
        assert(mark.what != MARKS_HEAD || mark.at == image->begin);
        mark.at = image->taken.units;
        if (mark.replaces) buf_put(&image->taken.replacing, &mark, sizeof mark);
        if (mark.what == MARKS_HEAD) head_bytes = unit.len;
        if (mark.what != MARKS_ELEMENT && mark.what != MARKS_END) continue;
        pack_number(out, mark.name.key_hash);
        pack_number(out, mark.name.field_hash);
        pack_text(out, unit);
        image->taken.units++;
    }
    return head_bytes;
}

enum image_progress image_take_slice(struct image *image, struct buf *out) {
    struct buf *replacing = &image->taken.replacing;
    image->marks.list.len = 0;
    if (answer_write_slice(image->shard, image->to, &image->nothing, &image->rest, SLICE_BYTES, &image->marks) != STATUS_OK)
        return IMAGE_OUTDATED;
    image->to->body.len = image->begin + take_units(image, out);
    if (image->rest.len) return IMAGE_GOES_ON;
    image->taken.latest = latest_of((const void *)replacing->data, replacing->len / sizeof(struct unit_mark));
    image->taken.is_done = true;
    buf_fini(replacing);
    release_log(image);
    return IMAGE_DONE;
}

void image_filter_slice(struct image *image, struct bytes slice, struct buf *out) {
    assert(image->taken.is_done);
    for (struct unpacker u = {slice, false}; unpack_more(&u);) {
        struct unit_mark mark = {.name.key_hash = unpack_number(&u), .at = image->taken.filtered++, .what = MARKS_ELEMENT};
        mark.name.field_hash = unpack_number(&u);
        struct bytes unit = unpack_text(&u);
        if (stays(&image->taken.latest, &mark)) buf_put_bytes(out, unit);
    }
}

void image_end(struct image *image) {
    if (!image->taken.is_done) release_log(image);
    buf_fini(&image->taken.replacing);
    mem_free(image->taken.latest.marks);
    if (image->is_done && image->is_in_slices) put_together(image);
    buf_fini(&image->rest);
    buf_fini(&image->marks.list);
    mem_free(image);
}

/* -------------------------------------------------------------- image read */

#define UNITS_AT_ONCE 512U

static bool read_head(struct image_reader *r, struct shard *shard, struct bytes bytes) {
    if (wire_open_stored(&r->wire, bytes, shard->config.replicas) != STATUS_OK) return false;
    bool is_ours = wire_read_u64(&r->wire) == shard->index + 1;
    const uint8_t *head = r->wire.at;
    if (is_ours && answer_skip_head(shard, &r->wire, false))
        buf_put(&r->head, head, (size_t)(r->wire.at - head));
    else
        wire_close(&r->wire);
    return r->head.len;
}

/* Moves the reader only over a unit that is whole. */
static bool read_unit(const struct shard *shard, struct wire_reader *wire, struct parsed *p) {
    struct wire_reader ahead = *wire;
    if (!read_whole(shard, &ahead, p, wire_read_u64(&ahead), false) || p->ghost_count) return false;
    *wire = ahead;
    return true;
}

static size_t join_units(struct shard *shard, struct wire_reader *wire) {
    struct parsed p = {0};
    size_t count = 0;
    while (count < UNITS_AT_ONCE && read_unit(shard, wire, &p)) count++;
    for (size_t i = 0; i < count; i++) unit_join(shard, &p, &p.units[i]);
    parsed_fini(&p);
    return count;
}

static void point_at(struct wire_reader *wire, struct bytes bytes) {
    wire->at = bytes.data;
    wire->end = bytes.data + bytes.len;
}

size_t image_read_more(struct image_reader *r, struct shard *shard, struct bytes bytes) {
    if (!bytes.len) return 0;
    point_at(&r->wire, bytes);
    if (!r->head.len && !read_head(r, shard, bytes)) return 0;
    while (join_units(shard, &r->wire) == UNITS_AT_ONCE) continue;
    return (size_t)(r->wire.at - bytes.data);
}

bool image_read_end(struct image_reader *r, struct shard *shard, struct bytes rest, int64_t now_ms) {
    if (!r->head.len || rest.len != 1 || rest.data[0]) return false;
    buf_put_bytes(&r->head, rest);
    point_at(&r->wire, buf_bytes(&r->head));
    return answer_merge_head(shard, &r->wire, now_ms) == STATUS_OK;
}

void image_reader_fini(struct image_reader *r) {
    wire_close(&r->wire);
    buf_fini(&r->head);
}
