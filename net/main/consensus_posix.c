#include "net/main/start_posix.h"

#include "core/log.h"
#include "core/thread_posix.h"
#include "net/decided/rule_change/participant.h"
#include "net/decided/voting.h"
#include "net/main/archiver_posix.h"
#include "persist/disk/disk_posix.h"

#define HAND_OVER_US 2000000
#define LOOK_US 5000
#define SETTLE_US 100000 /* the wait for the next leader to answer this node's clients */

struct consensus_threads {
    struct disk *disk;
    struct voting *voting;
    unsigned reloads; /* host.reloads when the encryption keys were last read */
    size_t parts_run; /* the last part runs only with an object store */
    struct stepper parts[VOTING_PARTS];
};

/* Logs nothing, since the archive reports the result of the reload. */
static void follow_keys(struct consensus_threads *v) {
    struct host *h = v->voting->host;
    struct keyring keys = {0};
    struct buf ignored = {0};
    unsigned reloads = atomic_load(&h->reloads);
    if (reloads != v->reloads && archiver_read_keys(h, h->node->cluster_name, &keys, &ignored) && keys.count)
        backup_set_keys(v->voting->backup, &keys);
    v->reloads = reloads;
    explicit_bzero(&keys, sizeof keys);
    buf_fini(&ignored);
}

static int64_t step(struct consensus_threads *v, enum voting_part part) {
    if (part == VOTING_BACKUP) follow_keys(v);
    return us_until(v->voting->host->node, voting_step(v->voting, part));
}

static int64_t step_voter(void *v) { return step(v, VOTING_VOTER); }
static int64_t step_decider(void *v) { return step(v, VOTING_DECIDER); }
static int64_t step_writer(void *v) { return step(v, VOTING_WRITER); }
static int64_t step_backup(void *v) { return step(v, VOTING_BACKUP); }
static int64_t (*const steps[VOTING_PARTS])(void *) = {step_voter, step_decider, step_writer, step_backup};

/* ------------------------------------------------------------------ opening */

struct patience {
    struct host *host;
    struct bell bell;
    bool (*is_interrupted)(void *arg);
    void *arg;
};

static bool waits(struct patience *p, const struct raft_backup *store) {
    archiver_tell_wait(p->host, store->why);
    bell_sleep(&p->bell, SETTLE_US);
    return !p->is_interrupted(p->arg);
}

static bool put(struct raft_backup *home, uint32_t number, struct buf *body, struct patience *p) {
    while (!raft_backup_put(home, &(struct raft_backup_generation){0}, number, body))
        if (!waits(p, home)) return false;
    return true;
}

/* The copy is one generation, whose object 0 is written last. */
static bool copy_objects(struct app *a, struct raft_backup *past, struct raft_backup_reading *r, struct raft_backup *home,
                         struct patience *p) {
    struct buf body = {0};
    uint32_t count = 0;
    bool goes_on = true;
    for (bool is_done = false; goes_on && !is_done;) {
        r->allows_loss = config_bool(a->host.config, OPTION_RESTORE_ALLOW_LOSS);
        is_done = raft_backup_read(past, r);
        if (!r->batches.len) {
            goes_on = is_done || waits(p, past);
            continue;
        }
        bool can_join = raft_backup_has_batches(buf_bytes(&body)) && raft_backup_has_batches(buf_bytes(&r->batches));
        size_t joined = body.len + r->batches.len;
        if (body.len && (!can_join || joined > RAFT_BACKUP_PART_BYTES)) goes_on = put(home, ++count, &body, p);
        buf_pour(&r->batches, &body);
    }
    if (goes_on && r->number && count) {
        goes_on = put(home, ++count, &body, p);
        raft_backup_pack_begin(&body, count);
    }
    if (goes_on && r->number && body.len) goes_on = put(home, 0, &body, p);
    buf_fini(&body);
    return goes_on;
}

/* restore-from may be set on one node alone, which need not be the first leader. So it copies the decided keys to the store that all use. */
static bool copy_past(struct app *a, struct patience *p) {
    struct raft_backup home = {.clock = a->node->clock}, past;
    struct archive_source source = {0};
    if (!archiver_read_keys(&a->host, a->node->cluster_name, &home.keys, &a->error)) return false;
    past = home;
    if (!archiver_open_stores(&a->host, (struct waker){bell_wake, &p->bell}, NULL, &home.store, &source, &a->error)) return false;
    past.store = source.store;
    struct raft_backup_reading reading = {.manifest = source.manifest, .until_ms = source.until_ms};
    bool goes_on = copy_objects(a, &past, &reading, &home, p);
    if (!goes_on) buf_put_str(&a->error, "the decided keys are not restored yet; begin again with an empty directory and store");
    store_close(&home.store);
    store_close(&past.store);
    raft_backup_fini(&home);
    raft_backup_fini(&past);
    buf_fini(&reading.batches);
    return goes_on;
}

static bool restore_past(struct app *a, bool (*is_interrupted)(void *arg), void *arg) {
    struct patience p = {&a->host, .is_interrupted = is_interrupted, .arg = arg};
    char *from = option_text(a, OPTION_RESTORE_FROM);
    bell_init(&p.bell);
    bool is_done = !*from || copy_past(a, &p);
    archiver_tell_wait(&a->host, "");
    bell_fini(&p.bell);
    mem_free(from);
    return is_done;
}

static bool open_store(struct app *a, struct voting_config *config) {
    struct archive_source source = {0};
    if (!archiver_wanted(a->config)) return true;
    bool is_open = archiver_read_keys(&a->host, a->node->cluster_name, &config->keys, &a->error) &&
                   archiver_open_stores(&a->host, config->wakers[VOTING_BACKUP], NULL, &config->store, &source, &a->error);
    if (source.store.submit) store_close(&source.store);
    return is_open;
}

static int64_t step_rule(void *host) {
    const struct host *h = host;
    return us_until(h->node, rule_participant_step(host_consensus(h)->rule_participant));
}

/* Any node may have keys that become decided. The thread sleeps until then. */
static bool start_rule_thread(struct app *a) {
    rule_file_read(&a->host);
    a->rule_thread = mem_zero(1, sizeof *a->rule_thread);
    bell_init(&a->rule_thread->bell);
    rule_participant_wake_by(host_consensus(&a->host)->rule_participant, (struct waker){bell_wake, &a->rule_thread->bell});
    return stepper_start(a->rule_thread, step_rule, &a->host) || BUF_FAIL(&a->error, "cannot start a thread");
}

static void stop_rule_thread(struct app *a) {
    steppers_stop(a->rule_thread, 1);
    rule_participant_wake_by(host_consensus(&a->host)->rule_participant, (struct waker){0});
    bell_fini(&a->rule_thread->bell);
    mem_free(a->rule_thread);
}

/* After a failure nothing is freed, since the process ends. */
bool consensus_threads_open(struct app *a, bool (*is_interrupted)(void *arg), void *arg) {
    if (!restore_past(a, is_interrupted, arg) || !start_rule_thread(a)) return false;
    if (!config_bool(a->config, OPTION_VOTER)) return true;
    struct consensus_threads *v = a->consensus = mem_zero(1, sizeof *v);
    char *dir = option_text(a, OPTION_DIR);
    v->disk = disk_open(dir, &a->error);
    mem_free(dir);
    if (!v->disk) return false;
    struct voting_config config = {.host = &a->host, .disk = disk_port(v->disk)};
    for (enum voting_part i = 0; i < VOTING_PARTS; i++) {
        bell_init(&v->parts[i].bell);
        config.wakers[i] = (struct waker){bell_wake, &v->parts[i].bell};
    }
    if (!open_store(a, &config) || !(v->voting = voting_open(&config, &a->error))) return false;
    v->parts_run = v->voting->backup ? VOTING_PARTS : VOTING_BACKUP;
    for (size_t i = 0; i < VOTING_PARTS; i++)
        if (i < v->parts_run && !stepper_start(&v->parts[i], steps[i], v)) return BUF_FAIL(&a->error, "cannot start a thread");
    return true;
}

/* ------------------------------------------------------------------ closing */

void consensus_threads_hand_over(struct app *a) {
    int64_t end_us = node_now(a->node).mono_us + HAND_OVER_US;
    if (a->consensus && a->consensus->voting->backup) backup_flush(a->consensus->voting->backup, 0);
    if (!a->consensus || voter_hand_over(a->consensus->voting->voter) != CHANGE_PENDING) return;
    do gossip_for(a, LOOK_US);
    while (voter_hand_over(a->consensus->voting->voter) == CHANGE_PENDING && node_now(a->node).mono_us < end_us);
    gossip_for(a, SETTLE_US);
}

static void flush_backup(struct app *a, struct voting *v) {
    uint64_t index = voter_look(v->voter).commit;
    durable_hurry(a->durable);
    while (!backup_flush(v->backup, index) && us_until(a->node, a->store_deadline_us) > 0) gossip_for(a, LOOK_US);
    if (!backup_flush(v->backup, index))
        log_line(LOG_WARNING, "the last writes to decided keys are not in the object store: it did not answer in time. They are in dir");
}

void consensus_threads_close(struct app *a) {
    struct consensus_threads *v = a->consensus;
    if (a->rule_thread) stop_rule_thread(a);
    if (!v) return;
    if (v->voting->backup) flush_backup(a, v->voting);
    steppers_stop(v->parts, v->parts_run);
    voting_close(v->voting);
    for (enum voting_part i = 0; i < VOTING_PARTS; i++) bell_fini(&v->parts[i].bell);
    disk_close(v->disk);
    mem_free(v);
    a->consensus = NULL;
}
