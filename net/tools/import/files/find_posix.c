#include "net/tools/import/files/find_posix.h"

#include <dirent.h>
#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/log.h"
#include "core/mem.h"
#include "core/os_posix.h"
#include "core/text.h"
#include "net/tools/import/files/aof.h"
#include "net/options/options.h"

#define MANIFEST_BYTES_MAX (1u << 20)

static char *path_in(const char *folder, const char *name, const char *suffix) {
    struct buf path = {0};
    buf_printf(&path, "%s/%s%s", folder, name, suffix);
    return buf_c_string(&path);
}

/* A file in a folder that this process may not enter must not count as absent, nor a link to a volume that is not mounted. */
static bool may_exist(const char *folder, const char *name, const char *suffix) {
    char *path = path_in(folder, name, suffix);
    bool found = *name && (lstat(path, &(struct stat){0}) == 0 || (errno != ENOENT && errno != ENOTDIR));
    mem_free(path);
    return found;
}

static bool measure(struct redis_file *f) {
    struct stat about;
    if (f->fd < 0 || fstat(f->fd, &about)) return false;
    f->size = (uint64_t)about.st_size;
    if (f->size >= REDIS_CHECKSUM_BYTES && pread(f->fd, &f->checksum, REDIS_CHECKSUM_BYTES, about.st_size - REDIS_CHECKSUM_BYTES) < 0)
        return false;
    f->checksum = le64toh(f->checksum);
    return true;
}

static void add_file(struct redis_files *files, const char *folder, const char *name) {
    struct redis_file f = {.path = path_in(folder, name, "")};
    f.fd = open(f.path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (!measure(&f)) buf_printf(&files->error, "%s cannot be read: %s", name, strerror(errno));
    files->at = mem_realloc(files->at, (files->count + 1) * sizeof f);
    files->at[files->count++] = f;
    files->size += f.size;
    files->checksum ^= f.checksum;
}

static struct redis_files open_single(const char *dir, const char *name) {
    struct redis_files files = {0};
    if (!may_exist(dir, name, "")) return files;
    files.path = path_in(dir, name, "");
    add_file(&files, dir, name);
    return files;
}

/* Files whose marker cannot be read may have been loaded before. */
static void find_marker(struct redis_files *files, const char *dir, const char *name) {
    struct buf text = {0};
    files->marker_path = path_in(dir, name, ".seen");
    if (!files->path || files->error.len || !may_exist(dir, name, ".seen")) return;
    if (os_read_file(files->marker_path, MANIFEST_BYTES_MAX, &text, &files->error) != STATUS_OK)
        buf_put_str(&files->error, ". Make it readable, or remove Redis's files if they were loaded");
    buf_fini(&text);
}

struct redis_files redis_files_open_dump(const struct config *config) {
    char *dir = config_c_string(config, OPTION_DIR), *name = config_c_string(config, OPTION_DBFILENAME);
    struct redis_files files = open_single(dir, name);
    find_marker(&files, dir, name);
    mem_free(dir);
    mem_free(name);
    return files;
}

/* Redis 7 adopts the file of Redis 6 by writing a manifest, and then moving the file. It may have stopped in between. */
static struct redis_files open_listed(const char *dir, const char *folder, const char *name) {
    struct redis_files files = {.path = path_in(folder, name, ".manifest")};
    struct buf text = {0}, names = {0};
    if (os_read_file(files.path, MANIFEST_BYTES_MAX, &text, &files.error) == STATUS_OK &&
        aof_read_manifest(buf_bytes(&text), &names, &files.error)) {
        bool is_unmoved = bytes_equal(buf_bytes(&names), bytes_of(name, strlen(name) + 1)) && !may_exist(folder, name, "");
        for (size_t at = 0; at < names.len && !files.error.len; at += strlen((char *)names.data + at) + 1)
            add_file(&files, is_unmoved ? dir : folder, (char *)names.data + at);
    }
    buf_fini(&text);
    buf_fini(&names);
    return files;
}

/* Files of another name may belong to another Redis in the same directory. */
static struct redis_files find_unlisted(const char *folder, const char *name) {
    struct redis_files files = {0};
    DIR *list = opendir(folder);
    int error = errno;
    if (!list && error != ENOTDIR && lstat(folder, &(struct stat){0}) == 0) {
        files.path = path_in(folder, name, ".manifest");
        buf_printf(&files.error, "its folder cannot be read: %s", strerror(error));
    }
    for (const struct dirent *entry; list && !files.path && (entry = readdir(list));) {
        if (text_has(bytes_str(entry->d_name), ".manifest")) {
            log_line(LOG_WARNING, "%s/%s is not loaded: appendfilename is \"%s\"", folder, entry->d_name, name);
        } else if (*name && text_starts_with(bytes_str(entry->d_name), name) && entry->d_name[strlen(name)] == '.') {
            files.path = path_in(folder, name, ".manifest");
            buf_printf(&files.error, "it is missing, although %s is there. Copy the whole folder, or remove it", entry->d_name);
        }
    }
    if (list) closedir(list);
    return files;
}

struct redis_files redis_files_open_aof(const struct config *config) {
    char *dir = config_c_string(config, OPTION_DIR), *name = config_c_string(config, OPTION_APPENDFILENAME);
    char *folder_name = config_c_string(config, OPTION_APPENDDIRNAME), *folder = path_in(dir, folder_name, "");
    struct redis_files files = may_exist(folder, name, ".manifest") ? open_listed(dir, folder, name) : open_single(dir, name);
    if (!files.path) files = find_unlisted(folder, name);
    files.is_aof = true;
    find_marker(&files, dir, name);
    mem_free(dir);
    mem_free(name);
    mem_free(folder_name);
    mem_free(folder);
    return files;
}

void redis_files_close(struct redis_files *files) {
    for (size_t i = 0; i < files->count; i++) {
        if (files->at[i].fd >= 0) close(files->at[i].fd);
        mem_free(files->at[i].path);
    }
    mem_free(files->at);
    mem_free(files->path);
    mem_free(files->marker_path);
    buf_fini(&files->error);
}
