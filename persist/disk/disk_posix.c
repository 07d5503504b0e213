#include "persist/disk/disk_posix.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <time.h>
#include <unistd.h>

#include "core/file_posix.h"
#include "core/log.h"
#include "core/mem.h"

struct disk {
    int dir;
    const char *files;         /* what the log calls them */
    _Atomic time_t complained; /* of a failed read */
};

static enum status failed(const char *what, const char *name) {
    int error = errno;
    log_line(LOG_WARNING, "cannot %s %s: %s", what, name, strerror(error));
    if (error == ENOENT) return STATUS_ERR_NOT_FOUND;
    return error == ENOSPC || error == EDQUOT || error == EFBIG ? STATUS_ERR_FULL : STATUS_ERR_IO;
}

static enum status sync_dir(const struct disk *d) { return fsync(d->dir) == 0 ? STATUS_OK : failed("sync", "the directory"); }

static enum status disk_open_file(void *self, const char *name, int *file) {
    const struct disk *d = self;
    *file = openat(d->dir, name, O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0640);
    if (*file < 0) return failed("open", name);
    enum status status = sync_dir(d);
    if (status != STATUS_OK) close(*file);
    return status;
}

static enum status disk_open_temporary(void *self, const char *name, int *file) {
    const struct disk *d = self;
    *file = openat(d->dir, name, O_RDWR | O_APPEND | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0640);
    if (*file < 0) return failed("open", name);
    enum status status = unlinkat(d->dir, name, 0) == 0 ? STATUS_OK : failed("remove", name);
    if (status != STATUS_OK) close(*file);
    return status;
}

static void disk_close_file(void *self, int file) {
    (void)self;
    close(file);
}

static enum status disk_append(void *self, int file, struct bytes bytes) {
    return file_write(file, bytes) ? STATUS_OK : failed("write to", ((struct disk *)self)->files);
}

/* With O_APPEND, the kernel keeps the bytes of one write together. It cuts a write short if there is no room for the rest. */
static enum status disk_append_shared(void *self, int file, struct bytes bytes) {
    ssize_t put;
    do put = write(file, bytes.data, bytes.len);
    while (put < 0 && errno == EINTR);
    if (put == (ssize_t)bytes.len) return STATUS_OK;
    if (put >= 0) errno = ENOSPC;
    return failed("write to", ((struct disk *)self)->files);
}

static enum status disk_sync(void *self, int file) {
    return fdatasync(file) == 0 ? STATUS_OK : failed("sync", ((struct disk *)self)->files);
}

static enum status disk_cut(void *self, int file, uint64_t size) {
    (void)self;
    return ftruncate(file, (off_t)size) == 0 ? STATUS_OK : failed("truncate", "the write-ahead log");
}

static enum status disk_read(void *self, int file, uint64_t at, size_t len, struct buf *out) {
    struct disk *d = self;
    if (file_read(file, at, len, out)) return STATUS_OK;
    time_t now = time(NULL);
    return atomic_exchange(&d->complained, now) == now ? STATUS_ERR_IO : failed("read", "a file");
}

static void disk_expect(void *self, int file, uint64_t at, size_t len) {
    (void)self;
    posix_fadvise(file, (off_t)at, (off_t)len, POSIX_FADV_WILLNEED);
}

static enum status disk_rename(void *self, const char *from, const char *to) {
    const struct disk *d = self;
    if (renameat(d->dir, from, d->dir, to) < 0) return failed("rename", from);
    return sync_dir(d);
}

static enum status disk_remove(void *self, const char *name) {
    const struct disk *d = self;
    if (unlinkat(d->dir, name, 0) < 0 && errno != ENOENT) return failed("remove", name);
    return sync_dir(d);
}

static enum status disk_list(void *self, void (*visit)(void *arg, const char *name, uint64_t size), void *arg) {
    const struct disk *d = self;
    int copy = openat(d->dir, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *entries = copy >= 0 ? fdopendir(copy) : NULL;
    struct dirent *entry;
    enum status status = entries ? STATUS_OK : failed("list", "the directory");
    while (status == STATUS_OK && (errno = 0, entry = readdir(entries))) {
        struct stat st;
        if (fstatat(d->dir, entry->d_name, &st, AT_SYMLINK_NOFOLLOW) < 0)
            status = errno == ENOENT ? STATUS_OK : failed("look at", entry->d_name);
        else if (S_ISREG(st.st_mode))
            visit(arg, entry->d_name, (uint64_t)st.st_size);
    }
    /* An incomplete list is an error: files that are not listed would not be read. */
    if (status == STATUS_OK && errno) status = failed("list", "the directory");
    if (entries) closedir(entries);
    else if (copy >= 0) close(copy);
    return status;
}

/* Root may use the reserved blocks. Some file systems report no size at all. */
static uint64_t disk_free_bytes(void *self) {
    struct statvfs fs;
    if (fstatvfs(((struct disk *)self)->dir, &fs) < 0 || !fs.f_blocks) return UINT64_MAX;
    return (uint64_t)(geteuid() ? fs.f_bavail : fs.f_bfree) * fs.f_frsize;
}

struct disk *disk_open(const char *dir, struct buf *error) {
    int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        buf_printf(error, "cannot open the directory %s: %s", dir, strerror(errno));
        return NULL;
    }
    struct disk *d = mem_zero(1, sizeof *d);
    d->dir = fd;
    d->files = "the write-ahead log";
    return d;
}

bool disk_take(struct disk *d, const char *files) {
    d->files = files;
    return flock(d->dir, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK;
}

void disk_keep_node_id(struct disk *d, uint64_t id) {
    struct stat st;
    if (fstatat(d->dir, "node-id", &st, 0) == 0 ? st.st_size != 0 : errno != ENOENT) return;
    int file = openat(d->dir, "node-id", O_WRONLY | O_CREAT | O_CLOEXEC, 0640);
    if (file < 0) return;
    if (dprintf(file, "%016llx\n", (unsigned long long)id) > 0) fsync(file);
    close(file);
}

void disk_close(struct disk *d) {
    close(d->dir);
    mem_free(d);
}

struct disk_port disk_port(struct disk *d) {
    return (struct disk_port){disk_open_file, disk_close_file, disk_append, disk_sync, disk_cut, disk_read,
                              disk_rename, disk_remove, disk_list, d, disk_expect, disk_open_temporary, disk_append_shared, disk_free_bytes};
}
