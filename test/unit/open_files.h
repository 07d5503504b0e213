/* Counts open files, so that a test finds one that was not closed. */
#ifndef ANNEAL_TEST_OPEN_FILES_H
#define ANNEAL_TEST_OPEN_FILES_H

#include <fcntl.h>
#include <stdbool.h>

static inline bool is_open(int fd) { return fcntl(fd, F_GETFD) >= 0; }

static inline int open_files(void) {
    int count = 0;
    for (int fd = 0; fd < 256; fd++) count += is_open(fd);
    return count;
}

#endif
