#include "core/access_posix.h"

#include <errno.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static bool could_write(const char *path, bool is_dir, bool makes_parents) {
    struct stat kind;
    char copy[PATH_MAX];
    if (stat(path, &kind) == 0) {
        errno = is_dir ? ENOTDIR : EISDIR;
        return S_ISDIR(kind.st_mode) == is_dir && access(path, is_dir ? W_OK | X_OK : W_OK) == 0;
    }
    if (errno != ENOENT || !*path) return false;
    snprintf(copy, sizeof copy, "%s", path);
    const char *parent = dirname(copy);
    return makes_parents && strcmp(parent, path) != 0 ? could_write(parent, true, true) : access(parent, W_OK | X_OK) == 0;
}

bool access_to_file(const char *path, bool makes_parents) { return could_write(path, false, makes_parents); }
bool access_to_dir(const char *path, bool makes_parents) { return could_write(path, true, makes_parents); }
