/* A voter's slow disk, for a server under test: LD_PRELOAD=slow_sync.so anneal-server --voter yes ...
 *
 * A sync of the Raft log takes as many milliseconds as the file sync-ms beside it has bytes. The file read-ms does that for its reads,
 * and dir-ms for syncs of its directory. A change also applies to a call in progress. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define STEP_MS 50
#define LOG_NAME "/anneal-votes"

/* The mark's name replaces `part` in the path of the file. NULL: it is appended. */
static void delay(int fildes, const char *part, const char *mark_name) {
    char link[PATH_MAX], file[PATH_MAX + NAME_MAX] = "";
    struct stat mark;
    snprintf(link, sizeof link, "/proc/self/fd/%d", fildes);
    if (readlink(link, file, PATH_MAX) <= 0) return;
    char *name = part ? strstr(file, part) : file + strlen(file);
    if (name) snprintf(name, NAME_MAX, "/%s", mark_name);
    for (off_t ms = 0; name && stat(file, &mark) == 0 && ms < mark.st_size; ms += STEP_MS) usleep(STEP_MS * 1000);
}

ssize_t pread(int fd, void *buf, size_t nbytes, off_t offset) {
    ssize_t (*next)(int, void *, size_t, off_t) = dlsym(RTLD_NEXT, "pread");
    delay(fd, LOG_NAME, "read-ms");
    return next(fd, buf, nbytes, offset);
}

int fsync(int fd) {
    int (*next)(int) = dlsym(RTLD_NEXT, "fsync");
    delay(fd, NULL, "dir-ms");
    return next(fd);
}

int fdatasync(int fildes) {
    int (*next)(int) = dlsym(RTLD_NEXT, "fdatasync");
    delay(fildes, LOG_NAME, "sync-ms");
    return next(fildes);
}
