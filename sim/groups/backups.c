/* The promises of a backup, and of UNREVOKE. An operator takes a backup, loses all keys and revocations by mistake, and restores it.
 * finals.c lets slots move during each step, and reads all families afterwards. */
#include "net/tools/backup/take.h"
#include "sim/groups/trial.h"

#define PATIENCE_US (120 * SECOND_US)
#define LOGOUTS 8U
#define RENAMED 16U
#define SKEW_US (2 * SECOND_US) /* a revocation ends at a time, which all nodes must have reached */

/* ------------------------------------------------------- commands with any bytes */

struct request_of_tool {
    struct server *server;
    const struct bytes *argv;
    size_t argc;
};

static void send_request(void *request) {
    const struct request_of_tool *r = request;
    struct connection *c = &r->server->own;
    connection_open(c, &r->server->worker, 0);
    c->taken = c->replies.len = 0;
    resp_array(&c->query, r->argc);
    for (size_t i = 0; i < r->argc; i++) resp_bulk(&c->query, r->argv[i]);
    connection_serve(c);
    worker_commit(&r->server->worker);
    worker_flush(&r->server->worker);
}

static struct bytes ask(struct trial *t, uint32_t index, const struct bytes *argv, size_t argc) {
    struct bytes reply;
    world_enter(t->world, index, send_request, &(struct request_of_tool){&t->servers[index], argv, argc});
    for (int64_t start_us = trial_now(t); !t->has_failed; world_run(t->world, trial_now(t) + 300 + (trial_now(t) - start_us) / 4)) {
        t->running = index;
        if (connection_reply(&t->servers[index].own, &reply)) return reply;
        if (trial_now(t) > start_us + PATIENCE_US) trial_fail(t, "n%u does not answer the tool for backups", index);
    }
    return bytes_str("-ERR\r\n");
}

static struct bytes text_of(struct bytes reply) {
    const uint8_t *from = 1 + (reply_begins(reply, "$") ? (const uint8_t *)memchr(reply.data, '\n', reply.len) : reply.data);
    return bytes_of(from, reply.len - (size_t)(from - reply.data) - 2);
}

/* ------------------------------------------------------------------ backups */

/* Clients rename these keys during the backup, unless the new name is in another group. */
static unsigned make_renamed(struct trial *t, uint32_t index) {
    calm_ask(t, index, "SELECT 0");
    for (unsigned i = 0; i < RENAMED; i++) calm_expect(t, calm_ask(t, index, "SET ~%c 1", 'a' + i), "+OK", "for a key to rename");
    return RENAMED;
}

static void rename_one(struct trial *t, unsigned number) {
    uint32_t index = trial_draw(t, t->nodes);
    calm_ask(t, index, "SELECT 0");
    calm_ask(t, index, "RENAME ~%c ~%c2", 'a' + number, 'a' + number);
}

static bool is_renamed(const struct backup_entry *e) { return e->kind == BACKUP_STRING && reply_begins(e->name, "~"); }

static bool read_file(void *file, uint64_t at, size_t len, struct buf *out) {
    buf_put(out, ((struct buf *)file)->data + at, len);
    return true;
}

static void check_renamed(struct trial *t, struct buf *file, unsigned count) {
    struct backup_reader reader = {read_file, file, .size = file->len};
    unsigned found[RENAMED] = {0};
    for (struct bytes entries; backup_read(&reader, &entries);) {
        struct unpacker u = {entries, false};
        for (struct backup_entry e; backup_entry_unpack(&u, &e);)
            if (is_renamed(&e)) found[e.name.data[1] - 'a']++;
    }
    for (unsigned i = 0; i < count; i++)
        if (found[i] != 1) trial_fail(t, "a backup has the renamed key ~%c %u times", 'a' + i, found[i]);
    backup_reader_fini(&reader);
}

void backups_take(struct trial *t, struct buf *file) {
    struct taking taking = {.patience_us = PATIENCE_US};
    struct bytes argv[TAKE_ARGS];
    uint32_t index = trial_draw(t, t->nodes);
    unsigned count = make_renamed(t, index), left = count;
    while (taking.stage < TAKE_DONE) {
        while (left && !taking.at.pass && taking.shard >= taking.outline.shards / 2 && trial_draw(t, 3)) rename_one(t, --left);
        struct bytes reply = ask(t, index, argv, taking_command(&taking, argv));
        taking_reply(&taking, text_of(reply), !reply_begins(reply, "$"), trial_now(t));
        if (reply_begins(reply, "-TRYAGAIN")) operators_forget_replaced(t); /* a lost node with a disk is waited for until then */
        file->len = taking.at.bytes - taking.out.len;
        buf_put_bytes(file, buf_bytes(&taking.out));
        world_run(t->world, trial_now(t) + taking.pause_us + trial_draw(t, 10000));
    }
    if (taking.stage == TAKE_FAILED) trial_fail(t, "a backup through n%u fails: %.*s", index, (int)taking.error.len, taking.error.data);
    check_renamed(t, file, count);
    taking_fini(&taking);
}

void backups_restore(struct trial *t, struct buf *file) {
    struct backup_reader reader = {read_file, file, .size = file->len};
    uint32_t index = trial_draw(t, t->nodes);
    for (struct bytes entries; backup_read(&reader, &entries);) {
        struct unpacker u = {entries, false};
        for (struct backup_entry e; !t->has_failed && backup_entry_unpack(&u, &e); entries = u.rest) {
            struct bytes argv[] = {bytes_str("ANNEAL"), bytes_str("RESTORE"), e.name, bytes_of(entries.data, entries.len - u.rest.len)};
            if (is_renamed(&e)) continue;
            calm_ask(t, index, "SELECT %u", e.database);
            if (e.kind <= BACKUP_REVOCATION) calm_expect(t, ask(t, index, argv, sizeof argv / sizeof *argv), ":", "for a restore");
        }
    }
    if (reader.error || reader.gaps)
        trial_fail(t, "the backup is not whole: %s", reader.error ? reader.error : backup_gaps_text(reader.gaps));
    backup_reader_fini(&reader);
}

/* -------------------------------------------------------------- revocations */

static void ask_for_logouts(struct trial *t, const char *verb, const char *rest, const char *wanted, const char *what) {
    for (unsigned i = 0; i < LOGOUTS; i++) {
        uint32_t index = trial_draw(t, t->nodes);
        calm_ask(t, index, "SELECT %u", i % DATABASES);
        calm_expect(t, calm_ask(t, index, "%s logout%u%s", verb, i, rest), wanted, what);
    }
}

void logouts_make(struct trial *t) { ask_for_logouts(t, "REVOKE", " EX 500000", ":0", "for REVOKE"); }

void logouts_end(struct trial *t) {
    for (unsigned database = 0; database < DATABASES; database++) {
        uint32_t index = trial_draw(t, t->nodes);
        calm_ask(t, index, "SELECT %u", database);
        calm_expect(t, calm_ask(t, index, "UNREVOKE logout*"), ":", "for UNREVOKE");
    }
    calm_await(t, "UNREVOKE");
    trial_run(t, SKEW_US);
    ask_for_logouts(t, "SET", " 7", "+OK", "for a write after UNREVOKE");
    calm_await(t, "writes after UNREVOKE");
    ask_for_logouts(t, "STRLEN", "", ":1", "for a key that was written after UNREVOKE");
}

void logouts_check(struct trial *t) { ask_for_logouts(t, "SET", " 7", "$-1", "for a key whose revocation was restored"); }
