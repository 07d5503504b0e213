/* Restores a backup by ordinary writes, so the new cluster may have any shape. The file and the cluster are checked before any write. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "lattice/values/database.h"
#include "net/tools/backup/take.h"
#include "net/tools/backup/tool_posix.h"

#define ENTRY_ARGS 5

struct restoring {
    struct tool *tool;
    struct backup_reader file;
    unsigned database; /* the selected database */
    uint64_t left_out;
};

static bool refuse(struct tool *t, const char *why) { return tool_fail(t, "nothing was written", bytes_str(why)); }

static bool select_database(struct restoring *r, unsigned database) {
    char digits[24];
    struct tool_reply reply;
    if (database == r->database) return true;
    r->database = database;
    return TOOL_CALL(r->tool, &reply, bytes_str("SELECT"), bytes_of(digits, bytes_from_i64(database, digits)));
}

/* ----------------------------------------------------------------- checking */

static bool check_file(struct restoring *r) {
    if (!backup_verify(&r->file)) return tool_fail(r->tool, "nothing was written: the file is damaged", bytes_str(r->file.error));
    if (!r->file.gaps || r->tool->is_partial) return true;
    return tool_fail(r->tool, "nothing was written: this backup needs --partial", bytes_str(backup_gaps_text(r->file.gaps)));
}

/* DBSIZE omits the decided keys while there is no Raft leader. A request for a backup page fails then, so it serves as the probe. */
static bool await_leader(struct tool *t) {
    struct buf question = {0};
    struct tool_reply reply;
    backup_question_pack(&(struct backup_question){0}, &question);
    bool leads = TOOL_CALL(t, &reply, bytes_str("ANNEAL"), bytes_str("BACKUP"), bytes_str(BACKUP_DECIDED), buf_bytes(&question));
    buf_fini(&question);
    return leads;
}

static bool check_cluster(struct restoring *r) {
    struct tool *t = r->tool;
    struct backup_outline outline;
    struct tool_reply reply;
    if (!TOOL_CALL(t, &reply, bytes_str("ANNEAL"), bytes_str("BACKUP"), bytes_str(BACKUP_OUTLINE))) return false;
    if (!backup_outline_unpack(reply.text, &outline)) return refuse(t, "the node is of another release");
    if (r->file.at.counts.databases > outline.databases) return refuse(t, "the backup has more databases than the option databases allows");
    if (r->file.at.counts.tagged && !bytes_equal(outline.cluster, buf_bytes(&r->file.cluster)))
        return tool_fail(t, "nothing was written: the backup has tags, which only work with its cluster-name", buf_bytes(&r->file.cluster));
    if (t->replaces || t->only_missing) return true;
    if (outline.rule && !await_leader(t)) return false;
    for (unsigned database = 0; database < outline.databases; database++) {
        if (!select_database(r, database) || !TOOL_CALL(t, &reply, bytes_str("DBSIZE"))) return false;
        if (!bytes_is(reply.text, "0"))
            return refuse(t, "the cluster has keys. Send FLUSHALL first, write over them with --replace, or keep them with --missing");
    }
    return true;
}

/* ------------------------------------------------------------------ writing */

struct write_command {
    struct bytes argv[ENTRY_ARGS];
    size_t argc;
    bool has_failed;
};

static struct write_command command_for(const struct backup_entry *e, struct bytes packed) {
    if (e->kind == BACKUP_SCRIPT) return (struct write_command){{bytes_str("SCRIPT"), bytes_str("LOAD"), e->value}, .argc = 3};
    if (e->kind == BACKUP_LIBRARY)
        return (struct write_command){{bytes_str("FUNCTION"), bytes_str("LOAD"), bytes_str("REPLACE"), e->value}, .argc = 4};
    return (struct write_command){{bytes_str("ANNEAL"), bytes_str("RESTORE"), e->name, packed}, .argc = 4};
}

static bool is_left_out(const struct tool_reply *reply) { return reply->type == ':' && bytes_is(reply->text, "0"); }

/* Sends the commands as one pipeline, and then one by one those that have failed. */
static bool run_all(struct restoring *r, struct write_command *all, size_t count) {
    struct tool_reply reply;
    for (size_t i = 0; i < count; i++) tool_queue(r->tool, all[i].argv, all[i].argc);
    for (size_t i = 0; i < count; i++) {
        if (!tool_receive(r->tool, &reply)) return false;
        all[i].has_failed = reply.type == '-';
        r->left_out += is_left_out(&reply);
    }
    for (size_t i = 0; i < count; i++) {
        if (!all[i].has_failed) continue;
        if (!tool_call(r->tool, all[i].argv, all[i].argc, &reply)) return false;
        r->left_out += is_left_out(&reply);
    }
    return true;
}

static bool write_block(struct restoring *r, struct bytes entries) {
    struct buf commands[DATABASES_MAX] = {{0}};
    struct unpacker u = {entries, false};
    bool is_good = true;
    for (struct backup_entry e; backup_entry_unpack(&u, &e); entries = u.rest) {
        struct write_command command = command_for(&e, bytes_of(entries.data, entries.len - u.rest.len));
        if (r->tool->only_missing && e.kind >= BACKUP_REVOCATION) continue; /* a flush leaves all but the keys */
        if (r->tool->only_missing) command.argv[command.argc++] = bytes_str("NX");
        buf_put(&commands[e.database], &command, sizeof command);
    }
    for (unsigned database = 0; database < DATABASES_MAX; database++) {
        struct write_command *all = (struct write_command *)(void *)commands[database].data;
        if (all && is_good) is_good = select_database(r, database) && run_all(r, all, commands[database].len / sizeof *all);
        buf_fini(&commands[database]);
    }
    return is_good;
}

static bool write_all(struct restoring *r) {
    bool is_good = true;
    r->file.at = (struct backup_position){0};
    for (struct bytes entries; is_good && backup_read(&r->file, &entries);) {
        is_good = write_block(r, entries);
        tool_progress(r->tool, 100 * r->file.at.bytes / r->file.size, r->file.at.counts.keys, bytes_str(""));
    }
    if (r->file.error) is_good = tool_fail(r->tool, "the file has changed", bytes_str(r->file.error));
    if (!is_good)
        buf_printf(&r->tool->error, "\nThe cluster has only a part of the backup. Run the restore again, with %s.",
                   r->tool->only_missing ? "--missing" : "--replace");
    return is_good;
}

/* A node that evicts accepts every write, but may drop keys to make room. */
static bool print_result(struct restoring *r) {
    struct buf text = {0};
    struct tool_reply reply;
    uint64_t held = 0;
    if (r->tool->only_missing) {
        printf("restored %" PRIu64 " keys. %" PRIu64 " were left out, since they exist, have expired or are revoked\n",
               r->file.at.counts.keys - r->left_out, r->left_out);
        return true;
    }
    for (unsigned database = 0; database < r->file.at.counts.databases; database++) {
        int64_t keys = 0;
        if (!select_database(r, database) || !TOOL_CALL(r->tool, &reply, bytes_str("DBSIZE"))) return false;
        if (bytes_to_i64(reply.text, &keys)) held += (uint64_t)keys;
    }
    backup_counts_text(&r->file.at.counts, &text);
    printf("restored %.*s\n", (int)text.len, (const char *)text.data);
    if (r->left_out) printf("%" PRIu64 " of these were left out, since they have expired or their keys are revoked\n", r->left_out);
    if (held + r->left_out < r->file.at.counts.keys)
        printf("DBSIZE counts only %" PRIu64 " keys: the others were evicted, or have ended or moved meanwhile\n", held);
    buf_fini(&text);
    return true;
}

bool tool_restore(struct tool *t) {
    struct restoring r = {.tool = t};
    int fd;
    if (!backup_open(t->path, &fd, &r.file)) return tool_fail(t, t->path, bytes_str(strerror(errno)));
    bool is_done = check_file(&r) && check_cluster(&r) && write_all(&r) && print_result(&r);
    backup_reader_fini(&r.file);
    close(fd);
    return is_done;
}
