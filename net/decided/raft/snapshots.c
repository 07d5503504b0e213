/* Snapshots. The Raft log's reader makes them, and a leader sends its latest to a voter whose next entry is not in the log any more. That
 * takes a stream of its own, so that heartbeats pass it:
 *
 *   the length of the data, with Raft's message after it; then the data, in any number of messages
 *
 * The receiver closes the stream when the snapshot is on its disk. */
#include "core/minmax.h"
#include "net/decided/raft/state.h"

#define BACKLOG_BYTES (4U << 20)
#define LOGS_KEPT 4U        /* this multiple of the usual Raft log is kept for a voter that catches up */
#define PIECES_IN_MEMORY 4U /* a longer snapshot is only on the disk */
#define SHIP_AGAIN_MS 5
#define SHIP_PAUSE_US 200 /* the pause between chunks, so that other threads get the lock */
#define ENTRY_BYTES 256U  /* each entry counts as at least this size, which bounds their number */

/* ------------------------------------------------------------------- taking */

static uint64_t weight(uint64_t bytes, uint64_t entries) { return bytes > entries * ENTRY_BYTES ? bytes : entries * ENTRY_BYTES; }

/* The bytes of Raft log that are kept on each side of the snapshot. */
static uint64_t log_bytes(const struct voter *v) {
    return queues_limit(gossip_queues(v->config.gossip), QUEUE_RAFT, 2 * v->config.log_bytes) / 2;
}

/* The bytes of Raft log that are kept for a voter that catches up. */
static uint64_t catch_up_bytes(const struct voter *v) { return max_u64(LOGS_KEPT * log_bytes(v), footprint_catch_up_bytes_max(v)); }

/* A damaged snapshot is never written to a new file, so the next snapshot does not wait for that file. */
static bool awaits_file(const struct voter *v) { return v->disk.is_long && !spool_is_damaged(v->raft_log.snapshot.data); }

bool snapshot_is_wanted(const struct voter *v) {
    const struct raft_log *l = &v->raft_log;
    bool is_long = weight(l->bytes, raft_log_last(l) - l->snapshot.index) > max_u64(log_bytes(v), footprint_log_bytes_max(v));
    bool is_due = v->offer.is_wanted || is_long || spool_is_damaged(l->snapshot.data);
    return is_due && raft_is_ready(v) && !v->offer.is_there && !awaits_file(v) && v->commit > l->snapshot.index;
}

struct spool_config voter_spool_config(const struct voter *v) {
    return (struct spool_config){v->config.disk, RAFT_LOG_FILE ".made", PIECES_IN_MEMORY * v->config.piece_bytes, v->config.piece_bytes};
}

static void drop_offer(struct voter *v) {
    spool_drop(v->offer.snapshot.data);
    v->offer.snapshot.data = NULL;
    v->offer.is_there = false;
}

void voter_offer_snapshot(struct voter *v, uint64_t epoch, uint64_t leadership, uint64_t index, struct spool *data) {
    pthread_mutex_lock(&v->lock);
    drop_offer(v);
    v->offer.is_there =
        epoch == v->epoch && (index <= v->commit ? !leadership || leadership == v->leadership : leadership && leadership == v->leadership);
    if (v->offer.is_there)
        v->offer.snapshot = (struct raft_log_snapshot){index, raft_log_term_at(&v->raft_log, index), .data = spool_keep(data)};
    v->offer.is_wanted &= !v->offer.is_there;
    pthread_mutex_unlock(&v->lock);
    spool_drop(data);
    waker_ring(&v->config.own);
}

void voter_want_snapshot(struct voter *v) {
    pthread_mutex_lock(&v->lock);
    v->offer.is_wanted = true;
    pthread_mutex_unlock(&v->lock);
}

void voter_want_snapshot_with(struct voter *v, uint64_t index) {
    pthread_mutex_lock(&v->lock);
    v->offer.is_wanted |= (v->offer.is_there ? v->offer.snapshot.index : v->raft_log.snapshot.index) < index;
    pthread_mutex_unlock(&v->lock);
}

void voter_keep_log(struct voter *v, uint64_t index) {
    pthread_mutex_lock(&v->lock);
    v->offer.kept = index;
    pthread_mutex_unlock(&v->lock);
}

/* Returns the first entry that a lagging voter needs. Without it, a slow link would carry one snapshot after the other. */
static uint64_t first_needed(const struct voter *v) {
    uint64_t first = v->offer.kept && v->offer.kept >= v->raft_log.before ? v->offer.kept : UINT64_MAX;
    for (const struct raft_peer *c = v->peers.at; c < v->peers.at + v->peers.count; c++) {
        uint64_t index = c->snapshot_stream ? c->snapshot_index : entries_flow(v, c) ? c->entries.sent : UINT64_MAX;
        if (index >= v->raft_log.before && index < first) first = index;
    }
    return first;
}

/* The entries before a snapshot serve voters that lag a little, and nodes that ask for the replies of a leader that is gone. */
static uint64_t trailing_of(const struct voter *v, uint64_t index) {
    uint64_t count = 0, bytes = 0, needed = first_needed(v), usual = log_bytes(v), most = catch_up_bytes(v);
    while (index - count > v->raft_log.before && weight(bytes, count) < (index - count >= needed ? most : usual))
        bytes += blob_bytes(raft_log_at(&v->raft_log, index - count++)->data).len;
    return count;
}

/* True if the follower would need another snapshot after this one. Sending it would only keep an old file on the disk. */
static bool is_shipped_in_vain(const struct voter *v, const struct raft_peer *c) {
    return c->snapshot && c->snapshot_index < v->raft_log.before;
}

static void take_offer(struct voter *v) {
    struct raft_log_snapshot *snapshot = &v->offer.snapshot;
    if (!v->offer.is_there || !raft_is_ready(v) || awaits_file(v)) return;
    if (snapshot->index <= v->raft_log.snapshot.index || raft_log_term_at(&v->raft_log, snapshot->index) != snapshot->term) {
        drop_offer(v);
    } else if (snapshot->index <= v->disk.saved && snapshot->index <= raft_commit_index(&v->raft.raft)) {
        snapshot->membership_index = membership_after(&v->raft_log, snapshot->index, &snapshot->membership);
        consensus_compact(v, snapshot, trailing_of(v, snapshot->index));
        for (struct raft_peer *c = v->peers.at; c < v->peers.at + v->peers.count; c++)
            if (is_shipped_in_vain(v, c)) snapshots_end_shipping(v, c);
        snapshot->data = NULL;
        v->offer.is_there = false;
        v->disk.is_long = v->disk.restarts_rewrite = true;
    }
}

/* ----------------------------------------------------------------- shipping */

void snapshots_ship(struct voter *v, uint64_t node, struct bytes head) {
    struct raft_peer *c = peer_of(v, node);
    struct buf first = {0};
    if (c->snapshot_stream) return;
    c->snapshot_stream = gossip_stream_open(v->config.gossip, STREAM_SNAPSHOT, node, &v->snapshot_mail.user);
    c->snapshot = spool_keep(v->raft_log.snapshot.data);
    c->snapshot_index = v->raft_log.snapshot.index;
    c->shipped = 0;
    pack_number(&first, spool_bytes(c->snapshot));
    buf_put_bytes(&first, head);
    gossip_stream_send(v->config.gossip, c->snapshot_stream, buf_bytes(&first));
    buf_fini(&first);
}

void snapshots_end_shipping(struct voter *v, struct raft_peer *c) {
    if (c->snapshot_stream) gossip_stream_close(v->config.gossip, c->snapshot_stream);
    storage_drop_later(v, &c->snapshot);
    c->snapshot_stream = 0;
}

/* Sends one chunk in each step, since heartbeats wait while it is read. Returns when to call again. */
static int64_t ship_chunk(struct voter *v, struct raft_peer *c) {
    struct buf chunk = {0};
    if (c->shipped >= spool_chunks(c->snapshot)) {
        storage_drop_later(v, &c->snapshot);
        return INT64_MAX;
    }
    if (gossip_stream_backlog(v->config.gossip, c->snapshot_stream) >= BACKLOG_BYTES) return v->now_us + SHIP_AGAIN_MS * MS;
    if (spool_read(c->snapshot, c->shipped++, &chunk))
        gossip_stream_send(v->config.gossip, c->snapshot_stream, buf_bytes(&chunk));
    else
        snapshots_end_shipping(v, c);
    buf_fini(&chunk);
    return v->config.clock.now(v->config.clock.self).mono_us + SHIP_PAUSE_US;
}

/* ---------------------------------------------------------------- receiving */

static void end_arriving(struct voter *v) {
    if (v->arriving.stream) gossip_stream_close(v->config.gossip, v->arriving.stream);
    buf_fini(&v->arriving.head);
    spool_drop(v->arriving.data);
    v->arriving.data = NULL;
    v->arriving.stream = 0;
}

static void take_letter(struct voter *v, const struct letter *letter) {
    struct unpacker u = {letter->bytes, false};
    if (letter->is_end) {
        for (struct raft_peer *c = v->peers.at; c < v->peers.at + v->peers.count; c++)
            if (c->snapshot_stream == letter->stream) snapshots_end_shipping(v, c);
        if (letter->stream == v->arriving.stream) end_arriving(v);
    } else if (letter->stream > v->arriving.newest) {
        struct spool_config config = voter_spool_config(v);
        config.name = RAFT_LOG_FILE ".received";
        end_arriving(v);
        v->arriving.data = spool_new(&config);
        v->arriving.newest = v->arriving.stream = letter->stream;
        v->arriving.node = letter->node;
        v->arriving.length = unpack_number(&u);
        buf_put_bytes(&v->arriving.head, u.rest);
    } else if (letter->stream == v->arriving.stream) {
        if (v->arriving.head.len) spool_append(v->arriving.data, letter->bytes); /* an installed snapshot must not change */
    } else {
        gossip_stream_close(v->config.gossip, letter->stream);
    }
}

static void install(struct voter *v) {
    struct buf head = v->arriving.head;
    if (head.len && spool_bytes(v->arriving.data) >= v->arriving.length && !v->disk.is_outdated) {
        v->arriving.head = (struct buf){0};
        message_take(v, v->arriving.node, buf_bytes(&head), v->arriving.data);
        buf_fini(&head);
    }
    if (!v->arriving.head.len && !v->raft.installs) end_arriving(v);
}

int64_t snapshots_tick(struct voter *v) {
    struct letter letter;
    int64_t next_us = INT64_MAX;
    for (struct unpacker letters = mailbox_take(&v->snapshot_mail); letter_next(&letters, &letter);) take_letter(v, &letter);
    install(v);
    take_offer(v);
    for (struct raft_peer *c = v->peers.at; c < v->peers.at + v->peers.count; c++) {
        if (!v->leadership) snapshots_end_shipping(v, c);
        next_us = min_i64(next_us, ship_chunk(v, c));
    }
    return next_us;
}

void snapshots_forget(struct voter *v) {
    drop_offer(v);
    end_arriving(v);
}
