/* Follows a Redis, Valkey or KeyDB as its replica does:
 *
 *     AUTH, REPLCONF ...      ->
 *     PSYNC id offset         ->      "? -1" the first time
 *                             <-      +CONTINUE [id], or +FULLRESYNC id offset and a snapshot
 *                             <-      its writes, as commands
 *     REPLCONF ACK offset     ->      every second, and when the source asks
 *
 * snapshot := "$" length CRLF | RDB file                        from its disk
 * snapshot := "$EOF:" mark CRLF | RDB file | mark               diskless. The mark has 40 random bytes, and no command follows before an ACK
 *
 * The offset counts the bytes of the commands. It does not move inside a transaction, so after a disconnect the source resends all of it.
 * A side that has nothing to say yet sends newlines, to show that it is alive. */
#include "net/tools/import/follow_posix.h"

#include <stdio.h>
#include <unistd.h>

#include "core/clock_posix.h"
#include "core/log.h"
#include "core/minmax.h"
#include "core/thread_posix.h"
#include "net/tools/import/lag.h"
#include "net/frontend/resp/parser.h"

#define ID_BYTES SOURCE_ID_BYTES
#define SILENCE_S 60 /* Redis's repl-timeout. A source sends PING every 10 s */
#define QUERY_SILENCE_S 10
#define DRAIN_US (5 * SECOND_US) /* how long END follows a source that still writes and reports no offset */
#define RETRY_MS_MIN 100
#define RETRY_MS_MAX 5000

static struct applier *applier_of(struct follower *f) { return &f->source.applier; }
static bool is_ending(const struct follower *f) { return atomic_load(&f->live->importer->ends); }
static bool cut(struct follower *f, const char *why, struct bytes detail) { return link_fail(&f->link, why, detail); }

/* An ended import cannot be resumed, so END reconnects once. */
bool follower_may_reach_end(const struct follower *f) {
    return f->state == FOLLOWER_FOLLOWING || f->is_awaited || (*f->history && !f->end.has_retried);
}

static bool goes_on(void *follower) {
    struct follower *f = follower;
    return !atomic_load(&f->stops) && live_goes_on(f->live) && (!is_ending(f) || follower_may_reach_end(f));
}

static void show(struct follower *f, enum follower_state state) {
    struct source *s = &f->source;
    f->state = state;
    if (!s->can_fetch || !s->stale.wanted.count) s->applier.status.import_offset = f->offset;
    writer_flush(&s->applier.writer);
    live_show(f->live);
}

/* A source may refuse each of these. Valkey sends the expiries of fields only to a replica of version 9. KeyDB warns of a replica that
 * does not expire keys by itself. */
static bool introduce(struct follower *f) {
    char port[48];
    struct link_reply reply;
    snprintf(port, sizeof port, "REPLCONF listening-port %u", atomic_load(&f->live->importer->host->port));
    const char *const sentences[] = {port, "REPLCONF capa eof capa psync2 capa activeExpire", "REPLCONF version 9.0.0"};
    for (size_t i = 0; i < sizeof sentences / sizeof *sentences; i++)
        if (!link_ask(&f->link, sentences[i], &reply)) return false;
    return query_introduce(f);
}

/* ------------------------------------------------------------------ snapshot */

struct transfer {
    int64_t left; /* bytes of the file not consumed yet; -1: a mark ends the file */
    uint8_t mark[ID_BYTES];
};

static bool read_transfer(struct follower *f, struct transfer *t) {
    struct bytes line;
    if (!link_read_line(&f->link, &line)) return false;
    t->left = -1;
    if (line.len == 5 + ID_BYTES && memcmp(line.data, "$EOF:", 5) == 0) {
        memcpy(t->mark, line.data + 5, ID_BYTES);
        return true;
    }
    if (*line.data == '$' && bytes_to_i64(bytes_of(line.data + 1, line.len - 1), &t->left) && t->left >= 0) return true;
    return cut(f, "the source sends no snapshot: ", line);
}

/* Sets *file to the bytes of the file that have arrived. Returns true if they include its end. */
static bool look_at_file(const struct follower *f, const struct transfer *t, struct bytes *file) {
    *file = link_unread(&f->link);
    if (t->left >= 0) {
        if (file->len > (uint64_t)t->left) file->len = (size_t)t->left;
        return file->len == (uint64_t)t->left;
    }
    if (file->len < ID_BYTES) return file->len = 0, false;
    file->len -= ID_BYTES;
    return memcmp(file->data + file->len, t->mark, ID_BYTES) == 0;
}

/* An incomplete record is parsed again only when twice as many bytes have arrived, so a large key takes linear time. */
static bool load_snapshot(struct follower *f) {
    struct transfer t;
    if (!read_transfer(f, &t)) return false;
    applier_of(f)->status.import_total_bytes = t.left > 0 ? t.left : 0;
    for (size_t wanted = 1;;) {
        struct bytes file;
        bool is_last = look_at_file(f, &t, &file);
        if (is_last || file.len >= wanted) {
            size_t before = file.len;
            enum applied applied = apply_snapshot(applier_of(f), &file);
            f->link.taken += before - file.len;
            if (t.left >= 0) t.left -= (int64_t)(before - file.len);
            wanted = 2 * file.len + 1;
            live_note_progress(f->live);
            show(f, FOLLOWER_LOADING);
            if (applied == APPLIED_ALL && is_last && !file.len) break;
            f->has_failed = applied != APPLIED_PART || is_last;
            if (applied == APPLIED_REFUSED) return false;
            if (f->has_failed) return cut(f, "the snapshot does not end where the source says", bytes_str(""));
        }
        if (link_receive(&f->link, DIAL_LOOK_MS) < 0) return false;
        if (os_mono_us() - f->link.spoke_us < SECOND_US) continue;
        buf_put_byte(&f->link.out, '\n');
        if (!link_flush(&f->link)) return false;
    }
    if (t.left < 0) f->link.taken += ID_BYTES;
    return true;
}

static bool take_id(struct bytes *line, char id[ID_BYTES + 1]) {
    struct bytes word = bytes_take_word(line);
    if (word.len == ID_BYTES) snprintf(id, ID_BYTES + 1, "%.*s", (int)ID_BYTES, (const char *)word.data);
    return word.len == ID_BYTES;
}

static bool synchronise(struct follower *f) {
    struct import_status *status = &applier_of(f)->status;
    char request[96] = "PSYNC ? -1", id[ID_BYTES + 1];
    struct bytes line;
    int64_t offset;
    if (*f->history) snprintf(request, sizeof request, "PSYNC %s %lld", f->history, (long long)f->offset + 1);
    link_put(&f->link, request, NULL);
    if (!link_read_line(&f->link, &line)) return false;
    struct bytes rest = line, word = bytes_take_word(&rest);
    if (*f->history && bytes_is(word, "+continue")) {
        take_id(&rest, f->history); /* a failover changes the replication id */
        status->import_partial_syncs++;
        return true;
    }
    if (!bytes_is(word, "+fullresync") || !take_id(&rest, id) || !bytes_to_i64(bytes_take_word(&rest), &offset) || offset < 0 ||
        offset > INT64_MAX / SLOTS)
        return cut(f, "the source refuses PSYNC: ", line);
    if (is_ending(f) && !f->is_awaited) return cut(f, "the source cannot resume without a new snapshot", bytes_str(""));
    *f->history = 0;
    status->import_full_syncs++;
    status->import_offset = f->offset = f->source.offset = f->source.expired.offset = f->source.evicted.offset = 0;
    f->source.level_ms = 1;
    apply_begin_snapshot(applier_of(f));
    show(f, FOLLOWER_LOADING);
    if (!load_snapshot(f)) return false;
    memcpy(f->history, id, sizeof id);
    f->offset = offset;
    log_line(LOG_NOTICE, "import from %s: %lld keys are loaded, %lld left out", status->import_source, (long long)status->import_keys,
             (long long)applier_of(f)->skipped.total);
    return true;
}

/* ------------------------------------------------------------------ commands */

static bool acknowledge(struct follower *f) {
    char words[48];
    applier_of(f)->wants_ack = false;
    show(f, FOLLOWER_FOLLOWING);
    snprintf(words, sizeof words, "REPLCONF ACK %lld", (long long)f->offset);
    link_put(&f->link, words, NULL);
    return link_flush(&f->link);
}

/* Applies the complete commands that have arrived. The source's offset also counts those of an open transaction. */
static bool apply_commands(struct follower *f, struct resp_parser *parser) {
    struct applier *a = applier_of(f);
    const struct bytes *argv;
    size_t argc;
    enum resp_result result;
    f->source.lag_ms = (os_mono_us() - f->level_us) / 1000;
    while ((result = resp_next(parser, link_unread(&f->link), &argv, &argc)) == RESP_COMMAND) {
        if (atomic_load(&f->stops)) return false;
        size_t len = resp_take(parser);
        f->source.offset += (int64_t)len;
        bool is_applied = apply_command(a, argv, argc) == APPLIED_ALL;
        if (!a->in_transaction) f->offset = f->source.offset - (is_applied ? 0 : (int64_t)len);
        f->link.taken += len;
        if (!f->end.began_us || f->offset <= f->end.offset) live_note_progress(f->live);
        if (!is_applied || (!a->in_transaction && !query_apply(f)) || (a->wants_ack && !acknowledge(f))) return false;
    }
    f->has_failed = result == RESP_ERROR;
    if (f->has_failed) return cut(f, "a command of the source cannot be read: ", bytes_str(parser->error));
    if (a->has_multi) return true;
    query_step(f);
    return query_apply(f);
}

static ssize_t await_commands(struct follower *f, struct lag_sample *sample) {
    bool is_between = !f->link.in.len && !applier_of(f)->in_transaction;
    int64_t began_us = os_mono_us();
    ssize_t got = link_receive(&f->link, f->source.stale.wanted.count && f->source.can_fetch ? DIAL_LOOK_MS / 10 : DIAL_LOOK_MS);
    int64_t waited_us = (got > 0 ? f->link.heard_us : os_mono_us()) - began_us;
    if (waited_us > SECOND_US / 2) *sample = (struct lag_sample){0}; /* this process has stalled */
    lag_note_wait(sample, source_node(&f->source), waited_us, is_between, got > 0, &f->source.level_ms);
    return got;
}

/* Without the source's offset, a pause in its stream is the time to ask whether more is on its way. */
static void approach_end(struct follower *f, bool is_level) {
    int64_t now_us = os_mono_us();
    if (!f->end.began_us) {
        f->end.began_us = now_us;
        f->end.fewest_stale = UINT64_MAX;
        f->query.open_us = 0;
        f->end.offset = query_look(f) ? f->query.offset : -1;
    }
    bool pauses = now_us - f->link.heard_us >= DIAL_LOOK_MS * INT64_C(1000);
    if (f->end.offset >= 0)
        f->end.is_reached = f->offset >= f->end.offset;
    else if (is_level && !f->end.is_reached)
        f->end.is_reached = (now_us - f->end.began_us > DRAIN_US && f->link.heard_us > f->end.began_us) || (pauses && query_is_level(f));
    if (!f->end.is_reached || f->source.stale.wanted.count >= f->end.fewest_stale) return;
    f->end.fewest_stale = f->source.stale.wanted.count;
    live_note_progress(f->live);
}

/* A diskless source may miss the first ACK, and sends nothing until the next one. So ACKs are frequent until data arrive. */
static void follow_commands(struct follower *f) {
    struct request_limits limits = apply_limits(applier_of(f));
    struct resp_parser parser;
    struct lag_sample sample = {0};
    struct link *link = &f->link;
    int64_t began_us = os_mono_us();
    f->source.offset = f->offset;
    f->is_awaited = f->end.is_reached = false;
    f->end.began_us = 0;
    resp_init(&parser, &limits);
    for (bool good = acknowledge(f); good && apply_commands(f, &parser);) {
        ssize_t got = link_receive(link, 0);
        bool is_level = !got && !link->in.len;
        if (is_level) f->level_us = os_mono_us();
        if (got >= 0 && is_ending(f)) approach_end(f, is_level);
        show(f, FOLLOWER_FOLLOWING);
        good = (got ? got : await_commands(f, &sample)) >= 0;
        if (good && os_mono_us() - link->spoke_us >= (link->heard_us < began_us ? SECOND_US / 10 : SECOND_US)) good = acknowledge(f);
    }
    resp_fini(&parser);
}

/* ------------------------------------------------------------------ attempts */

static void attempt(struct follower *f) {
    if (link_open(&f->link, &f->url) && introduce(f) && synchronise(f)) follow_commands(f);
    if (*f->link.dial.error) apply_error(applier_of(f), "%s", f->link.dial.error);
    link_close(&f->link);
    query_close(f);
    apply_disconnected(applier_of(f));
    f->state = FOLLOWER_CONNECTING;
}

static void *follow(void *follower) {
    struct follower *f = follower;
    const struct import_status *status = &applier_of(f)->status;
    char logged[METRIC_TEXT_BYTES] = "";
    pthread_mutex_lock(&f->live->lock);
    log_line(LOG_NOTICE, "import from %s begins", status->import_source);
    for (int retry_ms = RETRY_MS_MIN; goes_on(f); retry_ms = retry_ms < RETRY_MS_MAX / 2 ? 2 * retry_ms : RETRY_MS_MAX) {
        int64_t offset = f->offset;
        bool was_ending = is_ending(f);
        attempt(f);
        bool has_advanced = f->offset > offset;
        f->end.has_retried = was_ending && (!has_advanced || f->end.is_reached);
        if (f->has_failed || !goes_on(f)) break;
        if (has_advanced) retry_ms = RETRY_MS_MIN;
        if (has_advanced || strcmp(logged, status->import_last_error) != 0)
            log_line(LOG_WARNING, "import from %s: %s. Retrying", status->import_source, status->import_last_error);
        memcpy(logged, status->import_last_error, sizeof logged);
        show(f, FOLLOWER_CONNECTING);
        for (int waited_ms = 0; waited_ms < retry_ms && goes_on(f) && is_ending(f) == was_ending; waited_ms += DIAL_LOOK_MS)
            live_sleep(f->live, DIAL_LOOK_MS);
    }
    f->is_running = false;
    pthread_mutex_unlock(&f->live->lock);
    return NULL;
}

/* ----------------------------------------------------------------- followers */

/* A sibling must not take a key for which a command is queued. */
static void waits(void *follower, bool begins) {
    struct follower *f = follower;
    if (applier_of(f)->in_transaction) return;
    if (begins) writer_flush(&applier_of(f)->writer);
    (begins ? pthread_mutex_unlock : pthread_mutex_lock)(&f->live->lock);
}

/* Most waits are for a node nearby. */
static bool rest(void *follower) {
    struct follower *f = follower;
    usleep((useconds_t)min_u64(20 * (applier_of(f)->writer.rests + 1), 1000));
    return live_goes_on(f->live);
}

struct follower *follower_new(struct live *l) {
    struct follower *f = mem_zero(1, sizeof *f);
    struct source *s = &f->source;
    f->live = l;
    f->owner = (struct link_owner){waits, goes_on, &f->stops, l->owner.config, f};
    f->link = (struct link){.owner = &f->owner, .silence_s = SILENCE_S};
    f->query.link = f->query.other = (struct link){.owner = &f->owner, .silence_s = QUERY_SILENCE_S};
    f->query.offset = -1;
    f->level_us = os_mono_us();
    s->port = query_port;
    s->applier.source = s;
    s->applier.remembers = true;
    writer_init(&s->applier.writer, l->importer->host, l->importer->counts, rest, f);
    s->sibling = l->followers ? l->followers->source.sibling : s;
    if (l->followers) l->followers->source.sibling = s;
    f->next = l->followers;
    return l->followers = f;
}

void follower_start(struct follower *f, const struct cluster_node *node) {
    f->url = node ? topology_url(node, &f->live->url) : f->live->url;
    if (node) memcpy(f->source.node_id, node->id, sizeof node->id);
    source_url_name(&f->url, applier_of(f)->status.import_source, METRIC_TEXT_BYTES);
    f->end.is_reached = f->end.has_retried = false;
    atomic_store(&f->stops, false);
    f->is_running = f->has_thread = thread_start(&f->thread, follow, f);
    f->has_failed |= !f->has_thread;
    if (!f->has_thread) apply_error(applier_of(f), "no thread can be started");
}

void follower_stop(struct follower *f) {
    if (!f->has_thread) return;
    atomic_store(&f->stops, true);
    pthread_mutex_unlock(&f->live->lock);
    pthread_join(f->thread, NULL);
    pthread_mutex_lock(&f->live->lock);
    f->has_thread = false;
}

void follower_free(struct follower *f) {
    struct follower **at = &f->live->followers;
    while (*at != f) at = &(*at)->next;
    *at = f->next;
    tally_merge(&f->live->failed, &applier_of(f)->failed);
    source_fini(&f->source);
    mem_free(f);
}
