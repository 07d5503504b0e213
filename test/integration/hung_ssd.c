/* An SSD that hangs, for a server under test: LD_PRELOAD=hung_ssd.so HUNG_SSD=FOLDER anneal-server --ssd-dir FOLDER ...
 *
 * Reads of files in FOLDER wait for as long as the file FOLDER.hangs exists. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static void hang(int fd) {
    char name[PATH_MAX], file[PATH_MAX] = "";
    const char *folder = getenv("HUNG_SSD");
    snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
    if (!folder || readlink(name, file, sizeof file - 1) < 0 || strncmp(file, folder, strlen(folder)) != 0) return;
    snprintf(name, sizeof name, "%s.hangs", folder);
    while (access(name, F_OK) == 0) usleep(10000);
}

ssize_t pread(int fd, void *buf, size_t nbytes, off_t offset) {
    ssize_t (*next)(int, void *, size_t, off_t) = dlsym(RTLD_NEXT, "pread");
    hang(fd);
    return next(fd, buf, nbytes, offset);
}
