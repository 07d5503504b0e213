/* Removes a folder with all that is in it. Define _GNU_SOURCE before the first include. */
#ifndef ANNEAL_TEST_REMOVE_TREE_H
#define ANNEAL_TEST_REMOVE_TREE_H

#include <ftw.h>
#include <stdbool.h>
#include <stdio.h>

static inline int remove_entry(const char *path, const struct stat *about, int kind, struct FTW *walk) {
    (void)about, (void)kind, (void)walk;
    return remove(path);
}

static inline bool remove_tree(const char *path) { return nftw(path, remove_entry, 8, FTW_DEPTH | FTW_PHYS) == 0; }

#endif
