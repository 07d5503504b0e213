#include "core/file_posix.h"

#include <fcntl.h>
#include <sys/stat.h>

#include "persist/backup/file.h"

static bool read_at(void *fd, uint64_t at, size_t len, struct buf *out) { return file_read(*(int *)fd, at, len, out); }

bool backup_open(const char *path, int *fd, struct backup_reader *out) {
    struct stat facts;
    *fd = open(path, O_RDONLY | O_CLOEXEC);
    if (*fd < 0) return false;
    *out = (struct backup_reader){read_at, fd, .size = fstat(*fd, &facts) == 0 ? (uint64_t)facts.st_size : 0};
    return true;
}
