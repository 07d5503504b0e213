/* Checks whether this process could write to a path. These functions create nothing. False: errno says why. */
#ifndef ANNEAL_CORE_ACCESS_POSIX_H
#define ANNEAL_CORE_ACCESS_POSIX_H

#include <stdbool.h>

/* True if the path is writable, or is missing and could be created. `makes_parents`: missing directories above it would be created, too. */
bool access_to_file(const char *path, bool makes_parents);
bool access_to_dir(const char *path, bool makes_parents);

#endif
