#include "core/hash_set.h"

#include <assert.h>
#include <string.h>

#include "core/big_endian.h"
#include "core/bytes.h"

#define PARTS 256U
#define WIDTH 7U /* bytes of a stored number */
#define LOW_BITS (8 * WIDTH)
#define LOW_MASK (UINT64_MAX >> 8)
#define PAGE_MOST UINT64_C(1024) /* numbers in a page, on average. Smaller pages fragment the heap as they grow */
#define PAGE_LEAST UINT64_C(256)

struct page {
    uint8_t *at;
    size_t count;
};

struct hash_set_part {
    struct page *pages; /* 1 << bits pages */
    uint64_t count;
    unsigned bits;
};

/* -------------------------------------------------------------------- pages */

/* Two overlapping loads, since a copy of 7 bytes goes through the stack. */
static uint64_t low_at(const struct page *p, size_t i) {
    uint32_t high, low;
    memcpy(&high, p->at + i * WIDTH, sizeof high);
    memcpy(&low, p->at + (i + 1) * WIDTH - sizeof low, sizeof low);
    return (uint64_t)be32toh(high) << (LOW_BITS - 32) | be32toh(low);
}

static size_t count_below(const struct page *p, uint64_t low) {
    size_t from = 0, to = p->count;
    while (from < to) {
        size_t middle = from + (to - from) / 2;
        if (low_at(p, middle) < low)
            from = middle + 1;
        else
            to = middle;
    }
    return from;
}

static size_t bytes_for(size_t count) { return count ? mem_usable(count * WIDTH) : 0; }

static void resize(struct hash_set *s, struct page *p, size_t count) {
    size_t was = bytes_for(p->count), size = bytes_for(count);
    p->count = count;
    if (size == was) return;
    if (size) {
        p->at = was ? mem_retake(&s->account, p->at, was, size) : mem_take(&s->account, size);
        return;
    }
    mem_give(&s->account, p->at, was);
    p->at = NULL;
}

/* -------------------------------------------------------------------- parts */

static struct hash_set_part *part_of(const struct hash_set *s, uint64_t number) { return &s->parts[number >> LOW_BITS]; }
static size_t page_count(const struct hash_set_part *part) { return part->pages ? (size_t)1 << part->bits : 0; }
static uint64_t end_of_page(const struct hash_set_part *part, uint64_t number) { return number | LOW_MASK >> part->bits; }

static struct page *page_of(const struct hash_set_part *part, uint64_t number) {
    return &part->pages[(number & LOW_MASK) >> (LOW_BITS - part->bits)];
}

static void free_pages(struct hash_set *s, struct hash_set_part *part) {
    for (size_t i = 0; i < page_count(part); i++) resize(s, &part->pages[i], 0);
    if (part->pages) mem_give(&s->account, part->pages, page_count(part) * sizeof *part->pages);
}

static void make_pages(struct hash_set *s, struct hash_set_part *part, unsigned bits) {
    struct buf all = {0};
    for (size_t i = 0; i < page_count(part); i++)
        if (part->pages[i].count) buf_put(&all, part->pages[i].at, part->pages[i].count * WIDTH);
    free_pages(s, part);
    part->bits = bits;
    part->pages = memset(mem_take(&s->account, sizeof *part->pages << bits), 0, sizeof *part->pages << bits);
    for (struct page rest = {all.data, all.len / WIDTH}; rest.count;) {
        struct page *p = page_of(part, low_at(&rest, 0));
        resize(s, p, count_below(&rest, end_of_page(part, low_at(&rest, 0)) + 1));
        assert(p->at);
        memcpy(p->at, rest.at, p->count * WIDTH);
        rest = (struct page){rest.at + p->count * WIDTH, rest.count - p->count};
    }
    buf_fini(&all);
}

/* ------------------------------------------------------------------ the set */

bool hash_set_add(struct hash_set *s, uint64_t number) {
    if (!s->parts) s->parts = memset(mem_take(&s->account, PARTS * sizeof *s->parts), 0, PARTS * sizeof *s->parts);
    struct hash_set_part *part = part_of(s, number);
    if (!part->pages) make_pages(s, part, 0);
    struct page *p = page_of(part, number);
    size_t at = count_below(p, number & LOW_MASK);
    if (at < p->count && low_at(p, at) == (number & LOW_MASK)) return false;
    resize(s, p, p->count + 1);
    assert(p->at);
    memmove(p->at + (at + 1) * WIDTH, p->at + at * WIDTH, (p->count - 1 - at) * WIDTH);
    put_big_endian(p->at + at * WIDTH, number & LOW_MASK, WIDTH);
    s->count++;
    if (++part->count > PAGE_MOST << part->bits) make_pages(s, part, part->bits + 1);
    return true;
}

bool hash_set_find(const struct hash_set *s, uint64_t first, uint64_t last, uint64_t *out) {
    while (s->count) {
        const struct hash_set_part *part = part_of(s, first);
        struct page p = part->pages ? *page_of(part, first) : (struct page){0};
        size_t at = count_below(&p, first & LOW_MASK);
        if (at < p.count) {
            uint64_t found = (first & ~LOW_MASK) | low_at(&p, at);
            if (found <= last) *out = found;
            return found <= last;
        }
        if (end_of_page(part, first) >= last) break;
        first = end_of_page(part, first) + 1;
    }
    return false;
}

/* `first` must be in the set. */
static void remove_from_page(struct hash_set *s, uint64_t first, uint64_t last, bool (*goes)(uint64_t number, void *arg), void *arg) {
    struct hash_set_part *part = part_of(s, first);
    struct page *p = page_of(part, first);
    uint64_t high = first & ~LOW_MASK;
    size_t at = count_below(p, first & LOW_MASK), kept = at;
    for (; at < p->count && (high | low_at(p, at)) <= last; at++)
        if (!goes(high | low_at(p, at), arg)) memmove(p->at + kept++ * WIDTH, p->at + at * WIDTH, WIDTH);
    memmove(p->at + kept * WIDTH, p->at + at * WIDTH, (p->count - at) * WIDTH);
    resize(s, p, p->count - (at - kept));
    s->count -= at - kept;
    part->count -= at - kept;
    if (part->bits && part->count < PAGE_LEAST << part->bits) make_pages(s, part, part->bits - 1);
}

void hash_set_remove_if(struct hash_set *s, uint64_t first, uint64_t last, bool (*goes)(uint64_t number, void *arg), void *arg) {
    while (hash_set_find(s, first, last, &first)) {
        uint64_t end = end_of_page(part_of(s, first), first);
        remove_from_page(s, first, last, goes, arg);
        if (end >= last) break;
        first = end + 1;
    }
    if (!s->count) hash_set_fini(s);
}

void hash_set_fini(struct hash_set *s) {
    for (size_t i = 0; s->parts && i < PARTS; i++) free_pages(s, &s->parts[i]);
    mem_free(s->parts);
    *s = (struct hash_set){0};
}
