/* Verifies or exports the file of a backup. Only one block is in memory at a time. */
#include <errno.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#include "persist/backup/file.h"
#include "persist/inspect/inspect.h"

bool inspect_is_backup(const char *path) {
    struct stat facts;
    return stat(path, &facts) == 0 && S_ISREG(facts.st_mode);
}

static void print_summary(const struct inspect *i, const struct backup_reader *r) {
    struct buf text = {0};
    char time[INSPECT_TIME_BYTES];
    inspect_time(time, r->began_ms);
    backup_counts_text(&r->at.counts, &text);
    if (r->cluster.len)
        inspect_print(i, "a backup of the cluster \"%.*s\", begun at %s\n", (int)r->cluster.len, (const char *)r->cluster.data, time);
    if (!r->error) inspect_print(i, "the backup is %s: %.*s\n", r->gaps ? "PARTIAL" : "whole", (int)text.len, (const char *)text.data);
    if (i->json) {
        struct json line = json_new_about("summary");
        json_add_bytes(line, "cluster", buf_bytes(&r->cluster));
        json_add_text(line, "began", time);
        json_add_number(line, "found", i->found);
        json_add_number(line, "keys", r->at.counts.keys);
        json_add_number(line, "revocations", r->at.counts.revocations);
        json_print(line);
    }
    buf_fini(&text);
}

static enum inspect_exit verify(struct inspect *i, struct backup_reader *r) {
    char what[160];
    if (!backup_verify(r) && !r->at.bytes) {
        buf_printf(&i->error, "%s: Not a directory, and %s", i->where, r->error);
        return INSPECT_UNREADABLE;
    }
    if (i->action == INSPECT_DUMP) {
        buf_printf(&i->error, "%s: a backup can only be verified or exported. To see its keys, restore it into a new node", i->where);
        return INSPECT_UNREADABLE;
    }
    if (r->error) {
        snprintf(what, sizeof what, "damaged behind byte %" PRIu64 ": %s", r->at.bytes, r->error);
        inspect_problem(i, i->where, what, "it cannot be restored");
    } else if (r->gaps) {
        inspect_problem(i, i->where, "it was made with --partial", backup_gaps_text(r->gaps));
    }
    if (i->action != INSPECT_RDB) print_summary(i, r);
    if (i->action == INSPECT_RDB && !r->error && !backup_export(i, r)) return INSPECT_UNREADABLE;
    return i->found ? INSPECT_DAMAGED : INSPECT_WELL;
}

enum inspect_exit inspect_backup(struct inspect *i) {
    struct backup_reader r;
    int fd;
    if (!backup_open(i->where, &fd, &r)) {
        buf_printf(&i->error, "cannot open %s: %s", i->where, strerror(errno));
        return INSPECT_UNREADABLE;
    }
    enum inspect_exit code = verify(i, &r);
    backup_reader_fini(&r);
    close(fd);
    return code;
}
