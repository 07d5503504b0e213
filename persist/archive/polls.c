/* Knows how far each stream has grown since the last checkpoint. A poll takes one LIST, however many old segments the store keeps.
 *
 * While one page reaches from the first stream to the last, each poll lists them all. With a longer history, a poll begins at the newest known
 * segment of one stream, and ends where the old segments of a later stream fill its page. Polls then take turns: every other one goes to the
 * next open stream, and the rest pass through all streams, since an unknown node may sort between two closed ones. */
#include "core/minmax.h"
#include "persist/archive/state.h"

static struct polled *polled_of(struct polls *p, struct replica_id writer) {
    size_t at = p->count;
    while (at && replica_id_compare(p->streams[at - 1].writer, writer) >= 0) at--;
    if (at < p->count && replica_id_compare(p->streams[at].writer, writer) == 0) return &p->streams[at];
    p->streams = mem_realloc(p->streams, (p->count + 1) * sizeof *p->streams);
    memmove(p->streams + at + 1, p->streams + at, (p->count++ - at) * sizeof *p->streams);
    p->streams[at] = (struct polled){.writer = writer};
    return &p->streams[at];
}

/* The first open stream from `from` on, or else the first of all. */
static struct replica_id next_open(struct archive *a, struct replica_id from) {
    const struct polls *p = &a->compactor.polls;
    struct replica_id found = {0};
    bool is_found = false;
    for (size_t i = 0; i < p->count; i++) {
        bool is_later = replica_id_compare(p->streams[i].writer, from) >= 0;
        if ((is_found && !is_later) || !tail_is_open(a, p->streams[i].writer)) continue;
        found = p->streams[i].writer;
        is_found = true;
        if (is_later) break;
    }
    return found;
}

void polls_list(struct archive *a, bool is_for_marks) {
    struct polls *p = &a->compactor.polls;
    struct listing *l = &a->compactor.segments;
    char after[LAYOUT_KEY_BYTES];
    listing_begin(a, l, &a->config.store, "segment/");
    l->is_poll = true;
    l->takes_one_page = !is_for_marks;
    l->bounds.skips_others = is_for_marks;
    for (size_t i = 0; i < p->count; i++)
        if (!is_for_marks || tail_is_open(a, p->streams[i].writer))
            bounds_add(&l->bounds, p->streams[i].writer)->first = p->streams[i].segments;
    if (is_for_marks) bounds_add(&l->bounds, a->config.self);
    p->from = (struct replica_id){0};
    if (is_for_marks || !p->is_long) return;
    p->turn = p->turn == POLL_OPEN ? POLL_ANY : POLL_OPEN;
    p->from = p->turn == POLL_OPEN ? next_open(a, p->next[POLL_OPEN]) : p->next[POLL_ANY];
    bounds_start(&l->bounds, p->from, after);
    listing_start_after(l, after);
}

static void count_listed(struct archive *a) {
    const struct listing *l = &a->compactor.segments;
    struct polled *s = NULL;
    struct replica_id writer;
    uint64_t number;
    for (size_t i = 0; i < l->count && l->is_poll; i++) {
        if (!layout_read_segment_key(bytes_str(l->keys[i].key), &writer, &number)) continue;
        if (!s || replica_id_compare(s->writer, writer) != 0) s = polled_of(&a->compactor.polls, writer);
        s->segments = max_u64(s->segments, number + 1);
        if (number < s->counted) continue;
        s->bytes += l->keys[i].size;
        s->counted = number + 1;
    }
}

/* Forgets the streams and last segments that the listing would have shown. */
static void forget_deleted(struct polls *p, const struct listing *l) {
    struct bounds listed = {0};
    struct replica_id writer;
    uint64_t number;
    size_t kept = 0;
    for (size_t i = 0; i < l->count; i++)
        if (search_is_newest(l, i, &writer, &number)) bounds_add(&listed, writer)->first = number + 1;
    for (size_t i = 0; i < p->count; i++) {
        writer = p->streams[i].writer;
        uint64_t segments = bounds_of(&listed, writer).first;
        bool is_passed = replica_id_compare(writer, p->from) >= 0 && (!l->has_gap || replica_id_compare(writer, l->gap_at) < 0);
        if (is_passed) p->streams[i].segments = segments;
        if (!is_passed || segments) p->streams[kept++] = p->streams[i];
    }
    p->count = kept;
    bounds_fini(&listed);
}

void polls_take(struct archive *a) {
    struct polls *p = &a->compactor.polls;
    const struct listing *l = &a->compactor.segments;
    forget_deleted(p, l);
    count_listed(a);
    if (!l->takes_one_page) return;
    if (!p->is_long) p->turn = POLL_ANY;
    p->next[p->turn] = l->has_gap ? l->gap_at : (struct replica_id){0};
    if (!p->from.node && !p->from.incarnation) p->is_long = l->has_gap;
}

void polls_count_from(struct archive *a, const struct manifest *m) {
    struct polls *p = &a->compactor.polls;
    struct bounds marked = {.skips_others = m->number != 0};
    size_t kept = 0;
    for (uint32_t i = 0; i < m->mark_count; i++) bounds_add(&marked, m->marks[i].writer);
    for (size_t i = 0; i < p->count; i++) { /* a stream that has lost its mark was deleted */
        const struct polled *s = &p->streams[i];
        if (!s->marked || bounds_place_of(&marked, s->writer, 0) == BOUNDS_WITHIN)
            p->streams[kept++] = (struct polled){s->writer, s->segments, 0, 0, 0};
    }
    p->count = kept;
    bounds_fini(&marked);
    for (uint32_t i = 0; i < m->mark_count; i++) {
        struct polled *s = polled_of(p, m->marks[i].writer);
        s->marked = s->counted = m->marks[i].number + 1;
        s->segments = max_u64(s->segments, s->marked);
    }
    count_listed(a);
}

void polls_growth(const struct polls *p, uint64_t *segments, uint64_t *bytes) {
    *segments = *bytes = 0;
    for (size_t i = 0; i < p->count; i++) {
        *segments += sub_or_zero(p->streams[i].segments, p->streams[i].marked);
        *bytes += p->streams[i].bytes;
    }
}

bool polls_any_unreachable(struct archive *a) {
    const struct polls *p = &a->compactor.polls;
    for (size_t i = 0; i < p->count; i++)
        if (tail_is_unheard(a, p->streams[i].writer)) return true;
    return false;
}
