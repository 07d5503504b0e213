#include "net/routing/invalidation/hot_copies.h"

#include "core/mem.h"
#include "core/rng.h"
#include "lattice/values/hash.h"

#define CELLS 8192U
#define HOT_READS 3U
#define COUNTS_ONE_IN 8U
#define QUESTION_BYTES_MAX 4096U
#define TICKS_TO_COOL 8U /* ticks for one sweep over all cells */

struct copy {
    uint64_t fill_id;
    uint32_t stamp;
    int64_t asked_us, until_us;
    size_t question_len, reply_len; /* reply_len is 0 until the reply arrives */
    uint8_t bytes[];
};

/* Reads that hash to one cell compete, and the most frequent one wins. */
struct cell {
    uint32_t mark, reads;
    struct copy *copy;
};

struct hot_cache {
    struct staleness *shared;
    uint64_t bytes, bytes_max, counted_bytes, hits, fill_ids;
    unsigned ticks;
    uint64_t draws;
    struct slot_set wanted[2]; /* slots with hot keys, in this sweep and the previous one */
    struct buf scratch;
    struct cell cells[CELLS];
};

static size_t weight_of(const struct copy *c) { return sizeof *c + c->question_len + c->reply_len; }

static void drop(struct hot_cache *s, struct cell *cell) {
    if (cell->copy) s->bytes -= weight_of(cell->copy);
    mem_free(cell->copy);
    cell->copy = NULL;
}

struct hot_cache *hot_cache_new(struct staleness *shared) {
    struct hot_cache *s = mem_zero(1, sizeof *s);
    s->shared = shared;
    return s;
}

void hot_cache_free(struct hot_cache *s) {
    if (!s) return;
    for (struct cell *cell = s->cells; cell < s->cells + CELLS; cell++) drop(s, cell);
    buf_fini(&s->scratch);
    mem_free(s);
}

bool hot_cache_cares(struct hot_cache *s, unsigned slot) {
    if (!s->bytes_max) return false;
    return slot_set_has(&s->wanted[0], slot) || slot_set_has(&s->wanted[1], slot) || rng_mix(&s->draws) % COUNTS_ONE_IN == 0;
}

struct buf *hot_cache_scratch(struct hot_cache *s) {
    buf_empty(&s->scratch, QUESTION_BYTES_MAX);
    return &s->scratch;
}

static bool vote(struct cell *cell, uint32_t mark) {
    if (!cell->reads) cell->mark = mark;
    if (cell->mark != mark) return cell->reads--, false;
    cell->reads += cell->reads < 2 * HOT_READS;
    return cell->reads >= HOT_READS;
}

static uint64_t order(struct hot_cache *s, struct cell *cell, const struct hot_lookup *q) {
    struct copy *c = cell->copy = mem_alloc(sizeof *c + q->text.len);
    *c = (struct copy){
        ++s->fill_ids * CELLS + (uint64_t)(cell - s->cells), q->stamp, q->now_us, q->now_us + COPY_MS * INT64_C(1000), q->text.len, 0};
    memcpy(c->bytes, q->text.data, q->text.len);
    s->bytes += weight_of(c);
    return c->fill_id;
}

struct bytes hot_cache_find(struct hot_cache *s, const struct hot_lookup *q, uint64_t *fill_id) {
    uint64_t hash = hash_content(q->text, 0);
    struct cell *cell = &s->cells[hash % CELLS];
    const struct copy *c = cell->copy;
    bool is_hot = vote(cell, (uint32_t)(hash >> 32)), is_its = c && bytes_equal(bytes_of(c->bytes, c->question_len), q->text);
    *fill_id = 0;
    if (is_hot) slot_set_add(&s->wanted[0], q->slot);
    if (c && (q->now_us >= c->until_us || (is_its ? c->stamp != q->stamp : is_hot))) drop(s, cell);
    if (cell->copy && is_its) {
        if (q->must_miss) return (struct bytes){0};
        s->hits += c->reply_len != 0;
        return bytes_of(c->bytes + c->question_len, c->reply_len);
    }
    if (is_hot && q->text.len <= QUESTION_BYTES_MAX && s->bytes + sizeof *c + q->text.len <= s->bytes_max && q->may_keep(q->arg))
        *fill_id = order(s, cell, q);
    return (struct bytes){0};
}

void hot_cache_fill(struct hot_cache *s, uint64_t fill_id, struct bytes reply, uint64_t lasts_ms) {
    struct cell *cell = &s->cells[fill_id % CELLS];
    if (!cell->copy || cell->copy->fill_id != fill_id || !lasts_ms || s->bytes + reply.len > s->bytes_max) return;
    struct copy *c = cell->copy = mem_realloc(cell->copy, weight_of(cell->copy) + reply.len);
    memcpy(c->bytes + c->question_len, reply.data, c->reply_len = reply.len);
    if (lasts_ms < COPY_MS) c->until_us = c->asked_us + (int64_t)(lasts_ms - 1) * 1000; /* the first ms is partly over */
    s->bytes += reply.len;
}

void hot_cache_tick(struct hot_cache *s, uint64_t bytes_max, int64_t now_us) {
    struct cell *cell = s->cells + (size_t)(s->ticks++ % TICKS_TO_COOL) * (CELLS / TICKS_TO_COOL), *end = cell + CELLS / TICKS_TO_COOL;
    for (; cell < end; cell++) {
        cell->reads /= 2;
        if (cell->copy && (now_us >= cell->copy->until_us || s->bytes > bytes_max)) drop(s, cell);
    }
    if (end == s->cells + CELLS) {
        s->wanted[1] = s->wanted[0];
        s->wanted[0] = (struct slot_set){0};
    }
    s->bytes_max = bytes_max;
    atomic_fetch_add(&s->shared->bytes, s->bytes - s->counted_bytes);
    atomic_fetch_add(&s->shared->hits, s->hits);
    s->counted_bytes = s->bytes;
    s->hits = 0;
}
