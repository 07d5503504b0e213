#include "core/libraries_posix.h"

#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

/* A mapping with anonymous or swapped pages differs from its file, by relocations or by a debugger's breakpoints, and must stay. */
void libraries_release_pages(void) {
    FILE *maps = fopen("/proc/self/smaps", "re");
    char line[4352], rights[5], *from = NULL, *to = NULL;
    bool is_clean = false;
    if (!maps) return;
    while (fgets(line, sizeof line, maps)) {
        void *first, *end;
        if (sscanf(line, "%p-%p %4s", &first, &end, rights) == 3) {
            from = first, to = end;
            is_clean = rights[1] != 'w' && strstr(line, ".so");
        } else if (!strncmp(line, "Anonymous:", 10)) {
            is_clean = is_clean && !strtoul(line + 10, NULL, 10);
        } else if (!strncmp(line, "Swap:", 5) && is_clean && !strtoul(line + 5, NULL, 10)) {
            madvise(from, (size_t)(to - from), MADV_DONTNEED);
        }
    }
    fclose(maps);
}
