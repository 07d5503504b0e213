/* Writes a backup under a temporary name, and renames it once it is complete and synced. So a failure keeps the previous backup. */
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/file_posix.h"
#include "core/os_posix.h"
#include "net/tools/backup/take.h"
#include "net/tools/backup/tool_posix.h"

static bool fail_file(struct tool *t) { return tool_fail(t, t->path, bytes_str(strerror(errno))); }

static bool take_pages(struct tool *t, struct taking *taking, int fd) {
    struct bytes argv[TAKE_ARGS];
    struct tool_reply reply;
    while (taking->stage != TAKE_DONE) {
        tool_queue(t, argv, taking_command(taking, argv));
        if (!tool_receive(t, &reply)) return false;
        taking_reply(taking, reply.text, reply.type != '$', os_mono_us());
        if (taking->stage == TAKE_FAILED) return tool_fail(t, "", buf_bytes(&taking->error));
        if (lseek(fd, (off_t)(taking->at.bytes - taking->out.len), SEEK_SET) < 0 || !file_write(fd, buf_bytes(&taking->out)))
            return fail_file(t);
        tool_progress(t, 100 * taking->shard / (taking->outline.shards + 1), taking->at.counts.keys, buf_bytes(&taking->error));
        if (taking->pause_us) usleep((useconds_t)taking->pause_us);
    }
    return (ftruncate(fd, (off_t)taking->at.bytes) == 0 && fsync(fd) == 0) || fail_file(t);
}

/* Modifies the string `path`. Some file systems cannot sync a folder. */
static bool sync_folder_of(struct tool *t, char *path) {
    int fd = open(dirname(path), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) return true;
    bool is_synced = fsync(fd) == 0 || errno == EINVAL || fail_file(t);
    close(fd);
    return is_synced;
}

/* Counts by reading the file back, since later passes replace keys of earlier ones. */
static bool count_keys(struct tool *t, struct taking *taking, const char *path) {
    struct backup_reader reader;
    int fd;
    if (!taking->at.pass) return true;
    if (!backup_open(path, &fd, &reader)) return fail_file(t);
    bool is_sound = backup_verify(&reader) || tool_fail(t, path, bytes_str(reader.error));
    taking->at.counts = reader.at.counts;
    backup_reader_fini(&reader);
    close(fd);
    return is_sound;
}

static void print_result(const struct taking *taking) {
    struct buf text = {0};
    backup_counts_text(&taking->at.counts, &text);
    printf("the backup is %s: %.*s\n", taking->gaps ? "PARTIAL" : "whole", (int)text.len, (const char *)text.data);
    if (taking->gaps) puts(backup_gaps_text(taking->gaps));
    buf_fini(&text);
}

bool tool_backup(struct tool *t) {
    struct taking taking = {t->patience_us, .is_partial = t->is_partial};
    struct buf name = {0};
    struct stat old;
    if (lstat(t->path, &old) == 0 && !S_ISREG(old.st_mode)) return tool_fail(t, t->path, bytes_str("it is not a regular file"));
    buf_printf(&name, "%s.unfinished.XXXXXX", t->path);
    char *temporary = buf_c_string(&name);
    int fd = mkstemp(temporary);
    bool is_done = fd < 0 ? fail_file(t) : take_pages(t, &taking, fd) && count_keys(t, &taking, temporary);
    is_done = is_done && (rename(temporary, t->path) == 0 || fail_file(t));
    if (fd >= 0) close(fd);
    if (fd >= 0 && !is_done) unlink(temporary);
    is_done = is_done && sync_folder_of(t, temporary);
    if (is_done) print_result(&taking);
    taking_fini(&taking);
    buf_fini(&name);
    return is_done;
}
