/* Many small records of equal size, in little memory: the order is that of their keys, which are the first 8 bytes, and hashes.
 *
 *   page 0    [ 03.. | 1f.. | 1f.. | 3a.. ]       keys that begin with the bits 00
 *   page 1    [ 4c.. | 71.. ]                     01
 *   ...
 *
 * Records are copied into pages, whose number doubles as they fill. A page has 6 to 23 records on average, so a search halves its way
 * through one page, and an insertion moves the records behind it. There are no pointers and few free places: a record takes about a sixth
 * more than its size. Several records may have the same key.
 *
 * Starts as {.width = bytes of a record, a multiple of 8}. Not thread-safe. */
#ifndef ANNEAL_CORE_SORTED_H
#define ANNEAL_CORE_SORTED_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "core/mem.h"

struct sorted {
    struct sorted_page {
        uint8_t *records;
        uint32_t count, cap;
    } *pages; /* 1 << bits of them; NULL: there are no records */
    uint8_t bits;
    uint8_t page_most; /* the pages double when they have so many records on average */
    uint32_t width;
    uint64_t count;
};

/* A place in the order. It is valid until a record is added, or another one removed. */
struct sorted_at {
    size_t page;
    uint32_t at;
};

/* Puts the record behind those with the same key, so that many of them are added without moving each other. */
void sorted_add(struct sorted *s, const void *record, struct mem_account *account);
/* The place of the first record with this key. */
struct sorted_at sorted_find(const struct sorted *s, uint64_t key);
/* The record at the place, if it has this key; else NULL. */
void *sorted_with(const struct sorted *s, struct sorted_at at, uint64_t key);
static inline void *sorted_get(const struct sorted *s, uint64_t key) { return s->count ? sorted_with(s, sorted_find(s, key), key) : NULL; }
static inline bool sorted_has(const struct sorted *s, uint64_t key) { return sorted_with(s, sorted_find(s, key), key); }
/* Returns the record at the place, or the next one behind it, and moves the place to it. NULL is the end. Start with {0}; add 1 to at->at to
 * go on. */
void *sorted_next(const struct sorted *s, struct sorted_at *at);
/* Removes the record at the place. The one behind it is there then. */
void sorted_remove(struct sorted *s, struct sorted_at at, struct mem_account *account);
/* Removes the records with this key for which gone() is true, in one pass. It is called once for each. */
void sorted_remove_if(struct sorted *s, uint64_t key, bool (*gone)(const void *record, void *arg), void *arg, struct mem_account *account);
void sorted_fini(struct sorted *s, struct mem_account *account); /* leaves it without records */
/* Prefetches the page of a key, and in a later call its records. There must be records. */
void sorted_expect(const struct sorted *s, uint64_t key, bool records);

/* Searches among many records of one key by their second word. The search is linear, at about a nanosecond for each record. */

/* The first record from `at` on whose second word, masked, equals `bits`; else the end of the key's records. */
struct sorted_at sorted_seek(const struct sorted *s, struct sorted_at at, uint64_t key, uint64_t mask, uint64_t bits);
/* As sorted_remove_if, for the records with that second word. */
void sorted_remove_sought(struct sorted *s, uint64_t key, uint64_t second, bool (*gone)(const void *record, void *arg), void *arg,
                          struct mem_account *account);
/* As sorted_remove_if, for the records of all keys. */
void sorted_remove_all_if(struct sorted *s, bool (*gone)(const void *record, void *arg), void *arg, struct mem_account *account);
/* For prefetching: a search for the key probably reads the two cache lines from here on. NULL: it reads none. There must be records. */
const void *sorted_guess(const struct sorted *s, uint64_t key);

#endif
