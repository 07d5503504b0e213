/* A voter's slow disk, for a server under test: LD_PRELOAD=slow_sync.so anneal-server --voter yes ...
 *
 * A sync of the Raft log takes as many milliseconds as the file sync-ms beside it has bytes. A change also applies to a sync in progress. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define STEP_MS 50
#define LOG_NAME "/anneal-votes"

int fdatasync(int fildes) {
    int (*next)(int) = dlsym(RTLD_NEXT, "fdatasync");
    char link[PATH_MAX], file[PATH_MAX] = "";
    struct stat mark;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fildes);
    char *name = readlink(link, file, sizeof file - 1) > 0 ? strstr(file, LOG_NAME) : NULL;
    if (name) snprintf(name, sizeof LOG_NAME, "/sync-ms");
    for (off_t ms = 0; name && stat(file, &mark) == 0 && ms < mark.st_size; ms += STEP_MS) usleep(STEP_MS * 1000);
    return next(fildes);
}
