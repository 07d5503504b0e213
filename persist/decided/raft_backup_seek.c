/* Finds the generations that a restore reads, without listing the history that object-store-keep has kept before them. Keys sort by lineage
 * and Raft index, and a LIST may begin at any key. So the index jumps ahead by doubling strides, and is then bisected. */
#include "core/minmax.h"
#include "persist/decided/raft_backup.h"

#define GENERATIONS_MIN 3U /* a restore passes over an unfinished one, and over a damaged one */
#define STRIDE_GROWTH 4U

static uint64_t probed_index(const struct raft_backup_seek *s) {
    return s->high ? s->low.index + (s->high - s->low.index + 1) / 2 : s->low.index + s->stride;
}

static const struct raft_backup_generation *last_in_time(const struct raft_backup *v, int64_t until_ms) {
    size_t count = v->listed_count;
    while (count && v->listed[count - 1].generation.time_ms > until_ms) count--;
    return count ? &v->listed[count - 1].generation : NULL;
}

static void take_probe(struct raft_backup *v, int64_t until_ms, bool is_all) {
    struct raft_backup_seek *s = &v->seek;
    const struct raft_backup_generation *last = last_in_time(v, until_ms);
    bool has_end = last && (is_all || last != &v->listed[v->listed_count - 1].generation);
    if (last) {
        bool is_same = lineage_is_same(last->lineage, s->low.lineage);
        s->stride = is_same ? 2 * s->stride : s->span;
        if (!is_same || last->index >= s->high) s->high = 0;
        s->low = *last;
    } else {
        s->high = probed_index(s);
    }
    if (!has_end && (!s->high || s->high - s->low.index > s->span)) return;
    s->step = SEEK_LISTING;
    s->stride = 2 * s->span;
}

static uint32_t count_in_time(const struct raft_backup *v, int64_t until_ms) {
    uint32_t count = 0;
    for (size_t i = 0; i < v->listed_count; i++) count += !v->listed[i].number && v->listed[i].generation.time_ms <= until_ms;
    return count;
}

/* False: the page has all that is needed. */
static bool take_first_page(struct raft_backup *v, int64_t until_ms, bool is_all) {
    if (is_all) return false;
    const struct raft_backup_generation *first = &v->listed[0].generation, *last = &v->listed[v->listed_count - 1].generation;
    uint64_t span = max_u64(sub_or_zero(last->index, first->index), STORE_PAGE_MAX);
    v->seek = (struct raft_backup_seek){SEEK_PROBING, *last, 0, span, span};
    return last->time_ms <= until_ms;
}

bool raft_backup_list_until(struct raft_backup *v, int64_t until_ms) {
    struct raft_backup_seek *s = &v->seek;
    for (bool goes_on = true, is_all = false; goes_on;) {
        struct raft_backup_generation from = {s->low.lineage, 0, 0};
        if (s->step != SEEK_FIRST_PAGE) from.index = s->step == SEEK_PROBING ? probed_index(s) : sub_or_zero(s->low.index, s->stride);
        if (!raft_backup_list_some(v, &from, s->step == SEEK_LISTING, until_ms, &is_all)) return false;
        if (s->step == SEEK_FIRST_PAGE) {
            goes_on = take_first_page(v, until_ms, is_all);
        } else if (s->step == SEEK_PROBING) {
            take_probe(v, until_ms, is_all);
        } else {
            goes_on = from.index && count_in_time(v, until_ms) < GENERATIONS_MIN;
            s->stride *= STRIDE_GROWTH;
        }
    }
    *s = (struct raft_backup_seek){0};
    return true;
}
