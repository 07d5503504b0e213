#include "core/sorted.h"

#include <assert.h>
#include <string.h>

#include "core/table.h"

#define PAGE_MOST 16u /* records in a page, on average, before there are more pages; about */
#define BITS_MOST 28u
#define NEAR 5U /* records beside the likely place that are tried before a binary search */

static size_t page_count(const struct sorted *s) { return (size_t)1 << s->bits; }
static size_t page_of(const struct sorted *s, uint64_t key) { return s->bits ? (size_t)(key >> (64 - s->bits)) : 0; }

static uint64_t key_at(const struct sorted *s, const struct sorted_page *page, uint32_t at) {
    uint64_t key;
    memcpy(&key, page->records + (size_t)at * s->width, sizeof key);
    return key;
}

/* Keys are hashes, so the bits behind those of the page tell the place within a few records. */
static uint32_t likely_place(const struct sorted *s, const struct sorted_page *page, uint64_t key) {
    return (uint32_t)((key << s->bits >> 32) * page->count >> 32);
}

/* The first record whose key is not below this one. */
static uint32_t place_in(const struct sorted *s, const struct sorted_page *page, uint64_t key) {
    uint32_t low = 0, high = page->count;
    for (uint32_t at = likely_place(s, page, key), tried = 0; low < high; tried++) {
        if (tried > NEAR) at = (low + high) / 2;
        if (key_at(s, page, at) < key) low = ++at;
        else high = at--;
    }
    return low;
}

/* Gives the page room for `count` records, and for as many more as its memory takes anyway. */
static void page_resize(const struct sorted *s, struct sorted_page *page, uint32_t count, struct mem_account *account) {
    uint32_t cap = count ? (uint32_t)(mem_usable((size_t)count * s->width) / s->width) : 0;
    if (cap == page->cap) return;
    size_t was = (size_t)page->cap * s->width, bytes = (size_t)cap * s->width;
    if (cap) {
        page->records = mem_retake(account, page->records, was, bytes);
    } else {
        mem_give(account, page->records, was);
        page->records = NULL;
    }
    page->cap = cap;
}

static void set_pages(struct sorted *s, uint32_t bits, struct mem_account *account) {
    struct sorted old = *s;
    s->bits = (uint8_t)bits;
    s->pages = mem_take(account, page_count(s) * sizeof *s->pages);
    memset(s->pages, 0, page_count(s) * sizeof *s->pages);
    for (size_t i = 0; old.pages && i < page_count(&old); i++) {
        struct sorted_page *from = &old.pages[i];
        for (uint32_t at = 0, to; at < from->count; at = to) { /* records that go to the same page */
            struct sorted_page *page = &s->pages[page_of(s, key_at(s, from, at))];
            for (to = at + 1; to < from->count && page_of(s, key_at(s, from, to)) == page_of(s, key_at(s, from, at)); to++) {}
            uint32_t before = page->count;
            page_resize(s, page, before + to - at, account);
            memcpy(page->records + (size_t)before * s->width, from->records + (size_t)at * s->width, (size_t)(to - at) * s->width);
            page->count = before + to - at;
        }
        page_resize(s, from, 0, account);
    }
    if (old.pages) mem_give(account, old.pages, page_count(&old) * sizeof *old.pages);
}

/* All shards grow alike. If their pages split at the same time, none could use the memory that the others have freed. */
static uint8_t page_most_by(uint64_t key) { return (uint8_t)(PAGE_MOST * 3 / 4 + (key >> 24) % (PAGE_MOST * 3 / 4)); }

void sorted_add(struct sorted *s, const void *record, struct mem_account *account) {
    uint64_t key;
    assert(s->width >= sizeof key);
    memcpy(&key, record, sizeof key);
    if (!s->pages) s->page_most = page_most_by(key);
    if (!s->pages) set_pages(s, 0, account);
    else if (s->count >= page_count(s) * s->page_most && s->bits < BITS_MOST) set_pages(s, s->bits + 1u, account);
    struct sorted_page *page = &s->pages[page_of(s, key)];
    uint32_t at = key == UINT64_MAX ? page->count : place_in(s, page, key + 1);
    if (page->count == page->cap) page_resize(s, page, page->count + 1, account);
    uint8_t *place = page->records + (size_t)at * s->width;
    memmove(place + s->width, place, (size_t)(page->count - at) * s->width);
    memcpy(place, record, s->width);
    page->count++;
    s->count++;
}

const void *sorted_guess(const struct sorted *s, uint64_t key) {
    const struct sorted_page *page = &s->pages[page_of(s, key)];
    uint32_t at = likely_place(s, page, key);
    return at ? page->records + (size_t)(at - 1) * s->width : page->records;
}

void sorted_expect(const struct sorted *s, uint64_t key, bool records) {
    const char *first = records ? sorted_guess(s, key) : (const void *)&s->pages[page_of(s, key)];
    table_fetch(first);
    if (records && first) table_fetch(first + 64);
}

struct sorted_at sorted_find(const struct sorted *s, uint64_t key) {
    if (!s->count) return (struct sorted_at){0};
    size_t page = page_of(s, key);
    return (struct sorted_at){page, place_in(s, &s->pages[page], key)};
}

void *sorted_with(const struct sorted *s, struct sorted_at at, uint64_t key) {
    if (!s->count || at.at >= s->pages[at.page].count || key_at(s, &s->pages[at.page], at.at) != key) return NULL;
    return s->pages[at.page].records + (size_t)at.at * s->width;
}

void *sorted_next(const struct sorted *s, struct sorted_at *at) {
    if (!s->count) return NULL;
    for (; at->page < page_count(s); *at = (struct sorted_at){at->page + 1, 0})
        if (at->at < s->pages[at->page].count) return s->pages[at->page].records + (size_t)at->at * s->width;
    return NULL;
}

static void merge_pages(struct sorted *s, struct mem_account *account) {
    while (s->bits && s->count < page_count(s) * PAGE_MOST / 8) set_pages(s, s->bits - 1u, account);
}

/* Takes the records from `from` up to `to` out of the page. */
static void close_gap(struct sorted *s, struct sorted_page *page, uint32_t from, uint32_t to, struct mem_account *account) {
    memmove(page->records + (size_t)from * s->width, page->records + (size_t)to * s->width, (size_t)(page->count - to) * s->width);
    page->count -= to - from;
    s->count -= to - from;
    if (!s->count) sorted_fini(s, account);
    else if (page->count <= page->cap / 2) page_resize(s, page, page->count, account);
    merge_pages(s, account);
}

void sorted_remove(struct sorted *s, struct sorted_at at, struct mem_account *account) {
    assert(at.at < s->pages[at.page].count);
    close_gap(s, &s->pages[at.page], at.at, at.at + 1, account);
}

void sorted_remove_if(struct sorted *s, uint64_t key, bool (*gone)(const void *record, void *arg), void *arg, struct mem_account *account) {
    struct sorted_at at = sorted_find(s, key);
    uint32_t kept = at.at;
    for (const void *record; (record = sorted_with(s, at, key)); at.at++)
        if (!gone(record, arg)) memmove(s->pages[at.page].records + (size_t)kept++ * s->width, record, s->width);
    if (kept != at.at) close_gap(s, &s->pages[at.page], kept, at.at, account);
}

void sorted_remove_all_if(struct sorted *s, bool (*gone)(const void *record, void *arg), void *arg, struct mem_account *account) {
    for (struct sorted_page *page = s->pages; page && page < s->pages + page_count(s); page++) {
        uint32_t kept = 0;
        for (uint32_t at = 0; at < page->count; at++) {
            const uint8_t *record = page->records + (size_t)at * s->width;
            if (!gone(record, arg)) memmove(page->records + (size_t)kept++ * s->width, record, s->width);
        }
        s->count -= page->count - kept;
        page->count = kept;
        if (kept <= page->cap / 2) page_resize(s, page, kept, account);
    }
    if (!s->count) sorted_fini(s, account);
    merge_pages(s, account);
}

struct sorted_at sorted_seek(const struct sorted *s, struct sorted_at at, uint64_t key, uint64_t mask, uint64_t bits) {
    const uint64_t *words = sorted_with(s, at, key);
    if (!words) return at;
    uint32_t count = s->pages[at.page].count, place = at.at;
    for (size_t step = s->width / sizeof *words; place < count && words[0] == key && (words[1] & mask) != bits; words += step) place++;
    return (struct sorted_at){at.page, place};
}

/* A removal may merge pages, so the place is counted from the key's first record. */
void sorted_remove_sought(struct sorted *s, uint64_t key, uint64_t second, bool (*gone)(const void *record, void *arg), void *arg,
                          struct mem_account *account) {
    for (uint32_t passed = 0;;) {
        struct sorted_at first = sorted_find(s, key), at = sorted_seek(s, (struct sorted_at){first.page, first.at + passed}, key, UINT64_MAX, second);
        const void *record = sorted_with(s, at, key);
        if (!record) return;
        passed = at.at - first.at;
        if (gone(record, arg)) sorted_remove(s, at, account);
        else passed++;
    }
}

void sorted_fini(struct sorted *s, struct mem_account *account) {
    for (size_t i = 0; s->pages && i < page_count(s); i++) page_resize(s, &s->pages[i], 0, account);
    if (s->pages) mem_give(account, s->pages, page_count(s) * sizeof *s->pages);
    *s = (struct sorted){.width = s->width};
}
