#include "net/decided/decider.h"

#include "core/log.h"
#include "net/decided/capacity.h"
#include "net/decided/destination.h"
#include "net/decided/leadership.h"
#include "net/node/defrag.h"
#include "net/routing/serving/served_sessions.h"

#define FOLLOW_MS 20
#define SUMMARY_MS 100
#define ROOM_MS 2000
#define SNAPSHOT_AGAIN_MS 1000
#define SNAPSHOT_PACE 24U      /* snapshot bytes written for each byte that the Raft log grows meanwhile */
#define LARGE_BYTES (4U << 20) /* a smaller snapshot does not matter for memory */

struct decider {
    struct decider_config config;
    struct mailbox mail;
    struct replica replica;
    uint64_t epoch, applied; /* epoch 0: the replica must be rebuilt */
    struct batch_stream batch;
    struct leadership *leadership;
    uint64_t elected, first_index; /* the voter's leadership for which a first batch was submitted, and its index */
    struct forwarded_id stopped;
    struct logged_events events;
    struct buf batch_events;
    bool is_broken;
    int64_t began_us, summary_us;
    uint64_t published_rule;
    uint64_t log_bytes; /* the Raft log's size when the snapshot began */
    uint64_t snapshot_index;
    int64_t snapshot_us; /* the earliest retry after a failed snapshot */
    uint64_t peak_bytes; /* the largest size of the keys since they last shrank */
    struct defrag_aside defrag;
};

static struct gossip *gossip_of(const struct decider *d) { return node_wide(d->config.host->node); }

/* The allocator keeps freed pages for a second, and a large piece seldom fits into them. */
static void purge_before(uint64_t bytes) {
    if (bytes > LARGE_BYTES) mem_purge();
}

/* Evicts in advance, since eviction could not keep up with a snapshot or a proposal that holds all keys. False: too little could go. */
static bool evict_at_once(struct node *front) {
    for (;;) {
        uint64_t before = node_mem_about(front);
        room_shrink(front);
        if (!room_make(front)) return false;
        if (node_mem_about(front) >= before) return true;
    }
}

/* ---------------------------------------------------------------- following */

static void fail(struct decider *d, const char *source) {
    log_line(LOG_WARNING,
             "voter: %s is damaged, or has an entry that this release cannot apply; this node does not vote until it is restarted", source);
    d->is_broken = true;
    voter_fail(d->config.voter);
}

static void apply_piece(void *arg, struct bytes piece) {
    struct decider *d = arg;
    struct batch_reader reader = replica_reader(&d->replica);
    reader.events = &d->batch_events;
    batch_stream_feed(&d->batch, &reader, piece);
}

static void load_snapshot(struct decider *d) {
    struct spool *snapshot = voter_snapshot(d->config.voter, &d->epoch, &d->applied);
    node_show_decided(d->replica.front, NULL);
    replica_reset(&d->replica);
    purge_before(spool_bytes(snapshot));
    struct batch_reader reader = replica_reader(&d->replica);
    if (!d->is_broken && !batch_apply_spool(&reader, snapshot)) fail(d, "the snapshot");
    spool_drop(snapshot);
    node_show_decided(d->replica.front, d->replica.node);
}

/* The voter has counted the keys of its snapshot, but a node that starts can evict for them only when it has heard its peers. */
static bool awaits_room(const struct decider *d, int64_t now_us) {
    struct node *front = d->config.host->node;
    return !d->epoch && now_us < d->began_us + ROOM_MS * MS && !evict_at_once(front) && room_is_coming(front);
}

/* Applies entries only up to the view's commit index, so that steady writes do not postpone the next snapshot. */
static void follow(struct decider *d, const struct voter_view *view) {
    if (d->epoch != view->epoch || d->applied < view->before) load_snapshot(d);
    while (!d->is_broken && d->applied < view->commit && voter_read_pieces(d->config.voter, d->epoch, &d->applied, apply_piece, d)) {
        if (!batch_stream_end(&d->batch)) fail(d, "the Raft log");
        logged_events_apply(&d->events, d->applied, buf_bytes(&d->batch_events));
        buf_fini(&d->batch_events);
    }
    if (!d->is_broken) replica_tidy(&d->replica);
}

/* Closes the streams of forwarded requests, so that their senders look for the leader again. */
static void refuse_requests(struct decider *d) {
    struct letter letter;
    for (struct unpacker letters = mailbox_take(&d->mail); letter_next(&letters, &letter);)
        gossip_stream_close(gossip_of(d), letter.stream);
}

/* ------------------------------------------------------------------ leading */

static void make_room_for(struct decider *d, uint64_t proposal_bytes) {
    struct node *front = d->config.host->node;
    uint64_t counted = 0;
    node_set_beside(front, node_mem_about(d->replica.node));
    queues_count(&front->queues, QUEUE_RAFT, &counted, proposal_bytes);
    evict_at_once(front);
    queues_count(&front->queues, QUEUE_RAFT, &counted, 0);
    purge_before(proposal_bytes);
}

/* The restored keys are one proposal, so that the voters have all or none of them. It is also the next snapshot. */
static bool propose_restored(struct decider *d) {
    struct spool_config config = voter_spool_config(d->config.voter);
    struct spool *snapshot;
    while (!replica_snapshot(&d->replica, &config, &snapshot)) continue;
    make_room_for(d, spool_bytes(snapshot));
    d->applied = voter_submit_spool(d->config.voter, d->elected, snapshot);
    if (d->applied) voter_offer_snapshot(d->config.voter, d->epoch, d->elected, d->applied, spool_keep(snapshot));
    if (!d->applied) d->epoch = 0;
    spool_drop(snapshot);
    return d->applied;
}

/* Returns false while the object store has not answered. */
static bool restore(struct decider *d, bool *is_restored) {
    struct backup *backup = d->config.backup;
    struct restored restored = {0};
    if (d->replica.rule_number) return true;
    if (atomic_load(&d->config.host->loading) || (backup && !backup_restore(backup, d->elected, &restored))) return false;
    *is_restored = restored.bytes;
    if (!*is_restored) return true;
    if (restored.replica.time_ms < d->replica.time_ms) restored.replica.time_ms = d->replica.time_ms;
    node_show_decided(d->replica.front, restored.replica.node);
    replica_fini(&d->replica);
    d->replica = restored.replica;
    if (restored.is_invalid) fail(d, "the object store");
    return !d->is_broken && propose_restored(d);
}

/* A new leader learns the commit index only by committing an entry of its own. */
static void try_to_lead(struct decider *d, const struct voter_view *view) {
    struct leadership_config config = {
        d->config.host, d->config.voter, &d->replica, *view, .stopped = &d->stopped, .backup = d->config.backup, .waker = d->config.waker};
    config.events = &d->events;
    if (d->elected != view->leadership) {
        struct buf batch = {0};
        pack_number(&batch, (uint64_t)d->replica.time_ms);
        d->first_index = voter_submit(d->config.voter, d->elected = view->leadership, buf_bytes(&batch));
        buf_fini(&batch);
    }
    if (!d->first_index || d->applied < d->first_index || d->epoch != view->epoch || !restore(d, &config.is_restored)) return;
    config.index = d->applied;
    d->leadership = leadership_begin(&config);
}

static void end_leadership(struct decider *d) {
    leadership_end(d->leadership);
    d->leadership = NULL;
    d->epoch = d->elected = 0;
}

/* ----------------------------------------------------------------- stepping */

/* Writes during a snapshot grow the Raft log in memory, so they wait while the snapshot lags. */
static bool snapshot_lags(const struct decider *d, const struct voter_view *view) {
    return view->log_bytes > d->log_bytes + snapshot_writer_bytes(d->replica.snapshot) / SNAPSHOT_PACE;
}

/* A leader's snapshot must end at a batch, so pending writes are sealed before each slice. Returns true if more slices follow. */
static bool make_snapshot(struct decider *d, const struct voter_view *view, int64_t now_us) {
    struct spool_config config = voter_spool_config(d->config.voter);
    struct spool *snapshot;
    if (!d->epoch || d->is_broken || (!d->replica.snapshot && (!view->wants_snapshot || now_us < d->snapshot_us))) return false;
    if (!d->replica.snapshot) d->log_bytes = view->log_bytes;
    if (!d->replica.snapshot || snapshot_writer_reads_keys(d->replica.snapshot)) {
        d->snapshot_index = d->leadership ? leadership_seal(d->leadership) : d->applied;
        if (d->snapshot_index <= view->snapshot) return false;
    }
    while (!replica_snapshot(&d->replica, &config, &snapshot))
        if (!snapshot_lags(d, view)) return true;
    if (snapshot)
        voter_offer_snapshot(d->config.voter, d->epoch, d->leadership ? d->elected : 0, d->snapshot_index, snapshot);
    else
        d->snapshot_us = now_us + SNAPSHOT_AGAIN_MS * MS;
    return false;
}

/* Deletes add little to the Raft log, so the old snapshot would keep the deleted keys, and a restart would load them. */
static void note_size(struct decider *d, uint64_t bytes) {
    bool has_shrunk = 2 * bytes + LARGE_BYTES < d->peak_bytes;
    if (has_shrunk) voter_want_snapshot(d->config.voter);
    if (has_shrunk || bytes > d->peak_bytes) d->peak_bytes = bytes;
}

static void publish_summary(struct decider *d, int64_t now_us) {
    const struct node *node = d->replica.node;
    if (!d->epoch) return; /* the replica has a rule that was never proposed */
    if ((now_us < d->summary_us && d->published_rule == d->replica.rule_number) ||
        (d->leadership && leadership_has_new_rule(d->leadership)))
        return;
    struct summary summary = {.bytes = node_mem_about(node)};
    d->summary_us = now_us + SUMMARY_MS * MS;
    node_set_beside(d->config.host->node, summary.bytes);
    if (!d->replica.snapshot) note_size(d, summary.bytes);
    for (unsigned i = 0; i < DATABASES_MAX; i++) summary.databases[i] = node_database_counts(node, databases_stored(&node->databases, i));
    for (unsigned i = 0; d->leadership && i < DATABASES_MAX; i++)
        if (summary.databases[i].keys) summary.ttls[i] = node_database_ttls(node, databases_stored(&node->databases, i));
    if (!atomic_load(&d->config.host->loading)) voter_tell_capacity(d->config.voter, voter_capacity_of(d->config.host, summary.bytes));
    voter_tell(d->config.voter, &summary, d->published_rule = d->replica.rule_number, buf_bytes(&d->replica.rule));
}

int64_t decider_step(struct decider *d) {
    struct voter_view view = voter_look(d->config.voter);
    int64_t now_us = node_now(d->config.host->node).mono_us, next_us = now_us + FOLLOW_MS * MS;
    if (atomic_load(&d->config.host->node->room.most)) mem_share_arena();
    if (awaits_room(d, now_us)) return next_us;
    atomic_store(&host_consensus(d->config.host)->disk_fails, view.disk_fails);
    atomic_store(&host_consensus(d->config.host)->refusal, view.leadership ? view.refusal : NULL);
    logged_events_follow(&d->events, view.lineage);
    if (!d->leadership) follow(d, &view);
    voter_tell_applied(d->config.voter, d->leadership ? UINT64_MAX : view.commit); /* a leader applies before it commits */
    if (!d->leadership && view.leadership && !d->is_broken) try_to_lead(d, &view);
    if (!d->leadership && !view.leadership) refuse_requests(d);
    if (d->leadership) next_us = leadership_step(d->leadership, &view, &d->mail);
    if (!next_us) {
        end_leadership(d);
        gossip_streams_flush(gossip_of(d));
        return now_us;
    }
    if (d->config.backup && d->leadership && d->replica.rule_number && !leadership_has_new_rule(d->leadership))
        backup_begin(d->config.backup, d->elected);
    if (defrag_follow(d->config.host->node->defrag, d->replica.node->shards[0], &d->defrag) && next_us > now_us + MS) next_us = now_us + MS;
    if (make_snapshot(d, &view, now_us)) next_us = now_us;
    publish_summary(d, now_us);
    gossip_streams_flush(gossip_of(d));
    return next_us;
}

uint64_t decider_digest(struct decider *d) { return gossip_digest(d->replica.node->gossip, -1); }

struct decider *decider_new(const struct decider_config *config) {
    struct decider *d = mem_zero(1, sizeof *d);
    d->config = *config;
    d->began_us = node_now(config->host->node).mono_us;
    d->events.node = config->host->node;
    d->replica.front = config->host->node;
    replica_reset(&d->replica);
    mailbox_init(&d->mail, gossip_of(d), config->waker);
    mailbox_limit(&d->mail);
    gossip_listen(gossip_of(d), STREAM_DECIDER, &d->mail.user);
    return d;
}

void decider_free(struct decider *d) {
    if (d->leadership) end_leadership(d);
    event_backlog_clear(&d->events.backlog, d->events.node);
    mailbox_fini(&d->mail);
    node_set_beside(d->config.host->node, 0);
    node_show_decided(d->replica.front, NULL);
    replica_fini(&d->replica);
    mem_free(d);
}
