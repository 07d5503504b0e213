/* Searches among many records of one key by their second word (sorted.h). The search is linear, at about a nanosecond for each record. */
#ifndef ANNEAL_CORE_SORTED_SEEK_H
#define ANNEAL_CORE_SORTED_SEEK_H

#include "core/sorted.h"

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
