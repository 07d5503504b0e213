#include "core/config_posix.h"

#include <errno.h>
#include <glob.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "core/os_posix.h"
#include "core/text.h"

#define FILE_BYTES_MAX (1U << 20)

extern char **environ;

static enum status read_file(const char *path, struct buf *out, struct buf *error) {
    return os_read_file(path, FILE_BYTES_MAX, out, error);
}

/* A missing folder has no files. An unreadable folder is an error, since it could hide options. */
static int stops_listing(const char *path, int why) {
    (void)path;
    return why != ENOENT && why != ENOTDIR;
}

static enum status list_files(const char *pattern, struct buf *out, struct buf *error) {
    glob_t found = {0};
    int failed = glob(pattern, 0, stops_listing, &found);
    for (size_t i = 0; !failed && i < found.gl_pathc; i++) buf_put(out, found.gl_pathv[i], strlen(found.gl_pathv[i]) + 1);
    globfree(&found);
    if (!failed || failed == GLOB_NOMATCH) return STATUS_OK;
    buf_printf(error, "cannot list %s: a folder cannot be read", pattern);
    return STATUS_ERR_IO;
}

enum status config_load_all(struct config *config, const char *file, int argc, char *const *argv, struct buf *error) {
    struct buf text = {0};
    config_know_files(config, &config_os_files);
    enum status status = file ? read_file(file, &text, error) : STATUS_OK;
    if (file && status == STATUS_OK) status = config_load_text(config, file, buf_bytes(&text), error);
    if (status == STATUS_OK) status = config_load_environment(config, "ANNEAL_", environ, error);
    if (status == STATUS_OK) status = config_load_args(config, argc, argv, error);
    buf_fini(&text);
    return status;
}

/* Replaces a symlink's target, and keeps the link. */
static enum status replace(const char *file, struct bytes text, bool has_secret, struct buf *error) {
    struct stat old;
    char *real = realpath(file, NULL);
    bool was_open = has_secret && stat(file, &old) == 0 && old.st_mode & (S_IRWXG | S_IRWXO);
    enum status status = (has_secret ? os_write_private_file : os_write_file)(real ? real : file, text, error);
    if (status == STATUS_OK && was_open) log_line(LOG_WARNING, "%s holds a secret now, so only its owner may read it", file);
    free(real);
    return status;
}

static enum status write_secret(const char *path, struct bytes text, struct buf *error) { return replace(path, text, true, error); }

const struct config_files config_os_files = {.read = read_file, .list = list_files, .write_secret = write_secret};

enum status config_save(const struct config *config, const char *file, struct buf *error) {
    struct buf old = {0}, fresh = {0};
    enum status status = read_file(file, &old, error);
    struct bytes text = buf_bytes(&old);
    text_skip_bom(&text);
    if (status == STATUS_OK) {
        bool has_secret = config_rewrite(config, file, text, &fresh);
        status = replace(file, buf_bytes(&fresh), has_secret, error);
    }
    buf_fini(&old);
    buf_fini(&fresh);
    return status;
}

enum status config_read_keys(const struct config *config, int option, const char *purpose, struct keyring *ring, struct buf *error) {
    struct buf path = {0}, text = {0}, why = {0};
    size_t count;
    config_string(config, option, &path);
    buf_put_byte(&path, 0);
    enum status status = path.len > 1 ? read_file((char *)path.data, &text, error) : STATUS_ERR_NOT_FOUND;
    if (status == STATUS_OK) status = keyring_parse(ring, purpose, buf_bytes(&text), &why);
    if (why.len)
        buf_printf(error, "%s %s, %.*s", config_table(config, &count)[option].name, (char *)path.data, (int)why.len, (char *)why.data);
    if (text.data) explicit_bzero(text.data, text.len);
    buf_fini(&path);
    buf_fini(&text);
    buf_fini(&why);
    return status;
}
