/* The voter's step, and the functions of voter.h that access the Raft log. */
#include "core/locks.h"
#include "core/log.h"
#include "core/minmax.h"
#include "lattice/values/hash.h"
#include "net/decided/raft/state.h"
#include "persist/decided/raft_log.h"

#define LOOK_MS 100 /* the interval between checks of the voter table */

_Static_assert((int)RAFT_COMMAND == ENTRY_PROPOSAL, "the Raft log must recognise proposals");

void voter_lock(struct voter *v) {
    pthread_mutex_lock(&v->lock);
    v->now_us = v->config.clock.now(v->config.clock.self).mono_us;
}

/* -------------------------------------------------------------- the Raft log */

static const char *refusal_of(const struct voter *v) {
    if (v->rival.stops_writes)
        return "TRYAGAIN two sets of voters began apart; send ANNEAL VOTER RECOVER to the leader whose decided keys must stay";
    if (v->disk.snapshot_failed && !v->succession.has_successor)
        return "MISCONF the leader of the voters cannot write a snapshot of the decided keys; free disk space in its dir";
    return NULL;
}

static struct voter_view view_of(const struct voter *v) {
    const struct raft_log *l = &v->raft_log;
    uint64_t leadership = v->member.is_broken ? 0 : v->leadership;
    return (struct voter_view){.epoch = v->epoch,
                               .leadership = leadership,
                               .lineage = l->lineage,
                               .before = l->before,
                               .commit = v->commit,
                               .snapshot = l->snapshot.index,
                               .wants_snapshot = snapshot_is_wanted(v),
                               .log_bytes = l->bytes,
                               .refusal = refusal_of(v),
                               .disk_fails = v->disk.has_failed || v->disk.snapshot_failed};
}

struct voter_view voter_look(struct voter *v) {
    pthread_mutex_lock(&v->lock);
    struct voter_view view = view_of(v);
    pthread_mutex_unlock(&v->lock);
    return view;
}

static void unlock_after_submit(struct voter *v) {
    bool has_unsent = entries_tick(v) != INT64_MAX;
    pthread_mutex_unlock(&v->lock);
    waker_ring(&v->config.writer);
    gossip_streams_flush(v->config.gossip);
    if (has_unsent) waker_ring(&v->config.own);
}

uint64_t voter_submit(struct voter *v, uint64_t leadership, struct bytes proposal) {
    uint64_t index = 0;
    voter_lock(v);
    for (size_t at = 0, len; leadership == v->leadership && at < proposal.len; at += len) {
        len = proposal.len - at < v->config.piece_bytes ? proposal.len - at : v->config.piece_bytes;
        struct buf piece = {.data = mem_alloc(len + 1), .cap = len + 1};
        buf_put_byte(&piece, (at ? 0 : PROPOSAL_FIRST) | (at + len == proposal.len ? PROPOSAL_LAST : 0));
        buf_put(&piece, proposal.data + at, len);
        if (!(index = consensus_submit(v, RAFT_COMMAND, &piece))) break;
    }
    unlock_after_submit(v);
    return index;
}

/* Each chunk becomes an entry. They are compressed, since an image of short list items is far larger than their memory. */
uint64_t voter_submit_spool(struct voter *v, uint64_t leadership, struct spool *proposal) {
    uint64_t index = 0;
    for (size_t i = 0, count = spool_chunks(proposal); i < count && (index || !i); i++) {
        struct buf piece = {0};
        buf_put_byte(&piece, (i ? 0 : PROPOSAL_FIRST) | (i + 1 < count ? 0 : PROPOSAL_LAST));
        bool is_read = spool_read(proposal, i, &piece);
        piece.data = mem_realloc(piece.data, piece.cap = piece.len);
        piece_compress(&piece);
        voter_lock(v);
        bool follows = is_read && leadership == v->leadership && (!i || index == raft_log_last(&v->raft_log));
        index = follows ? consensus_submit(v, RAFT_COMMAND, &piece) : 0;
        unlock_after_submit(v);
        buf_fini(&piece);
    }
    return index;
}

bool voter_read_pieces(struct voter *v, uint64_t epoch, uint64_t *index, void (*take)(void *arg, struct bytes piece), void *arg) {
    pthread_mutex_lock(&v->lock);
    uint64_t last = epoch == v->epoch && *index >= v->raft_log.before ? raft_log_find_proposal(&v->raft_log, v->commit, index) : 0;
    size_t count = last ? last - *index : 0;
    struct blob **pieces = mem_alloc(count * sizeof(struct blob *));
    for (size_t i = 0; i < count; i++) pieces[i] = blob_keep(raft_log_at(&v->raft_log, ++*index)->data);
    pthread_mutex_unlock(&v->lock);
    for (size_t i = 0; i < count; i++) {
        struct buf scratch = {0};
        take(arg, piece_content(blob_bytes(pieces[i]), &scratch));
        buf_fini(&scratch);
        blob_drop(pieces[i]);
    }
    mem_free(pieces);
    return last;
}

bool voter_read(struct voter *v, uint64_t epoch, uint64_t *index, struct buf *proposal) {
    pthread_mutex_lock(&v->lock);
    bool is_read = epoch == v->epoch && *index >= v->raft_log.before && raft_log_read_proposal(&v->raft_log, v->commit, index, proposal);
    pthread_mutex_unlock(&v->lock);
    return is_read;
}

struct spool *voter_snapshot(struct voter *v, uint64_t *epoch, uint64_t *index) {
    pthread_mutex_lock(&v->lock);
    struct spool *data = spool_keep(v->raft_log.snapshot.data);
    *epoch = v->epoch;
    *index = v->raft_log.snapshot.index;
    pthread_mutex_unlock(&v->lock);
    return data;
}

void voter_fail(struct voter *v) {
    pthread_mutex_lock(&v->lock);
    v->member.is_broken = true;
    pthread_mutex_unlock(&v->lock);
    waker_ring(&v->config.own);
}

/* ------------------------------------------------------------ announcements */

void voter_tell(struct voter *v, const struct summary *summary, uint64_t rule_index, struct bytes rule) {
    pthread_mutex_lock(&v->lock);
    bool has_new_rule = rule_index != v->announced.rule_index;
    v->announced.summary = *summary;
    v->announced.rule_index = rule_index;
    buf_set(&v->announced.rule, rule);
    pthread_mutex_unlock(&v->lock);
    if (has_new_rule) waker_ring(&v->config.own);
}

void voter_tell_capacity(struct voter *v, struct voter_capacity capacity) {
    pthread_mutex_lock(&v->lock);
    v->announced.capacity = capacity;
    pthread_mutex_unlock(&v->lock);
}

static enum voter_role role_of(const struct voter *v) {
    if (v->member.is_broken || v->disk.has_failed) return VOTER_FAILED;
    if (v->raft_log.stage == RAFT_LOG_MEMBER) return v->leadership ? VOTER_LEADER : VOTER_FOLLOWER;
    return v->raft_log.stage == RAFT_LOG_FOUNDING ? VOTER_FOUNDING : VOTER_SPARE;
}

static unsigned own_sync_ms(const struct voter *v) {
    return (unsigned)min_i64(max_i64(storage_busy_us(v), storage_slowest_us(v)) / MS, INT32_MAX);
}

static void announce(struct voter *v) {
    const struct raft_log *l = &v->raft_log;
    struct voter_announcement b = {role_of(v), l->id,         v->member.drawn_ms, l->lineage,
                                   l->term,    v->leadership, raft_log_last(l),   .summary = v->announced.summary};
    b.last_term = raft_log_term_at(l, b.last_index);
    b.trip_ms = v->trip_ms;
    b.sync_ms = own_sync_ms(v);
    b.capacity = v->announced.capacity;
    if (v->disk.snapshot_failed) b.capacity.offered = 0;
    b.is_voter_only = v->config.voter_only;
    b.options = voter_table_options(v->config.voter_table);
    b.rule_index = l->stage == RAFT_LOG_MEMBER ? v->announced.rule_index : 0;
    if (l->stage == RAFT_LOG_FOUNDING) b.last_index = 0;
    if (l->stage == RAFT_LOG_FOUNDING && b.role == VOTER_FAILED) b.lineage = (struct lineage){0}; /* the lineage has not begun */
    membership_now(v, &b.membership);
    b.is_committed = v->leadership && !v->raft.raft.configuration_uncommitted_index;
    for (size_t i = 0; v->leadership && i < b.membership.count; i++) {
        raft_index match = 0;
        if (raft_match_index(&v->raft.raft, b.membership.at[i].id, &match) == 0 && match < v->commit) b.lags[i] = v->commit - match;
    }
    voter_table_announce(v->config.voter_table, &b, buf_bytes(&v->announced.rule));
}

/* A founder announces its promise only after it is synced. */
static void announce_if_due(struct voter *v) {
    const struct raft *r = &v->raft.raft;
    const uint64_t news[] = {role_of(v),
                             v->raft_log.id,
                             v->raft_log.lineage.id,
                             v->leadership,
                             v->announced.rule_index,
                             v->announced.capacity.maxmemory,
                             v->announced.capacity.offered > v->announced.summary.bytes,
                             min_u64(own_sync_ms(v), 2 * VOTER_ANNOUNCE_EVERY_MS) / LOOK_MS, /* other voters' timers must adapt early */
                             v->leadership ? r->configuration_committed_index : 0};
    uint64_t digest = hash_content(bytes_of(news, sizeof news), 0);
    if ((digest == v->announced.digest && v->now_us < v->announced.next_us) || (role_of(v) == VOTER_FOUNDING && v->disk.is_outdated))
        return;
    v->announced.digest = digest;
    v->announced.next_us = v->now_us + VOTER_ANNOUNCE_EVERY_MS * MS;
    announce(v);
}

/* ----------------------------------------------------------------- stepping */

/* A follower applies its entries from time to time, so it is not woken for each. */
static bool has_news(struct voter *v) {
    struct voter_view was = v->shown, is = v->shown = view_of(v);
    return is.epoch != was.epoch || is.leadership != was.leadership || (is.leadership && is.commit != was.commit) ||
           is.wants_snapshot > was.wants_snapshot;
}

int64_t voter_step(struct voter *v, bool has_joined) {
    if (queues_free_memory(gossip_queues(v->config.gossip)) != UINT64_MAX) mem_share_arena();
    voter_lock(v);
    if (v->now_us >= v->member.look_us || v->member.recovers || v->member.is_broken) {
        v->member.look_us = v->now_us + LOOK_MS * MS;
        membership_tick(v, has_joined);
        timeouts_tick(v);
        changes_tick(v);
        succession_tick(v);
        readiness_tick(v, has_joined);
    }
    if (!raft_defers_mail(v)) messages_take_letters(v);
    int64_t next_us = snapshots_tick(v);
    next_us = min_i64(next_us, consensus_tick(v));
    next_us = min_i64(next_us, entries_tick(v));
    announce_if_due(v);
    footprint_count(v);
    if (has_news(v)) waker_ring(&v->config.reader);
    next_us = min_i64(next_us, v->member.look_us);
    bool wakes_writer = storage_has_work(v);
    pthread_mutex_unlock(&v->lock);
    if (wakes_writer) waker_ring(&v->config.writer);
    gossip_streams_flush(v->config.gossip);
    return next_us;
}

int64_t voter_write(struct voter *v) {
    if (queues_free_memory(gossip_queues(v->config.gossip)) != UINT64_MAX) mem_share_arena();
    enum status status = storage_perform(v);
    voter_lock(v);
    bool wakes_own = storage_complete(v, status) || storage_is_congested(v);
    if (has_news(v)) waker_ring(&v->config.reader);
    int64_t next_us = storage_plan(v);
    footprint_count(v);
    pthread_mutex_unlock(&v->lock);
    if (wakes_own) waker_ring(&v->config.own);
    gossip_streams_flush(v->config.gossip);
    return next_us;
}

bool voter_will_sync(const struct voter *v) { return v->disk.write.kind && v->disk.write.kind != WRITE_COPY; }

static bool read_raft_log(struct voter *v, struct buf *error) {
    enum status status = raft_log_file_read(&v->disk.file, &v->raft_log);
    if (status == STATUS_ERR_MALFORMED) {
        log_line(LOG_WARNING,
                 "voter: %s is damaged, so this node has lost its vote. If the leader does not give it back, send ANNEAL VOTER ADD %016llx",
                 RAFT_LOG_FILE, (unsigned long long)v->node);
    } else if (status != STATUS_OK) {
        return BUF_FAIL(error, "cannot use %s in dir: %s", RAFT_LOG_FILE,
                        status == STATUS_ERR_VERSION ? "a later release has written it" : status_text(status));
    }
    membership_begin(v, status == STATUS_ERR_MALFORMED);
    return true;
}

struct voter *voter_open(const struct voter_config *config, struct buf *error) {
    struct voter *v = mem_zero(1, sizeof *v);
    v->config = *config;
    v->node = gossip_self(config->gossip).node;
    v->epoch = 1;
    v->disk.file =
        (struct raft_log_file){.disk = config->disk, .cluster = config->cluster, .memory_bytes = voter_spool_config(v).memory_bytes};
    v->announced.capacity = VOTER_CAPACITY_UNKNOWN;
    v->succession.ceiling = UINT64_MAX;
    readiness_begin(v);
    lock_init(&v->lock, LOCK_VOTER);
    mailbox_init(&v->mail, config->gossip, config->own);
    mailbox_init(&v->snapshot_mail, config->gossip, config->own);
    mailbox_limit(&v->mail);
    mailbox_limit(&v->snapshot_mail);
    if (!read_raft_log(v, error)) {
        voter_close(v);
        return NULL;
    }
    footprint_count(v);
    gossip_listen(config->gossip, STREAM_RAFT, &v->mail.user);
    gossip_listen(config->gossip, STREAM_SNAPSHOT, &v->snapshot_mail.user);
    return v;
}

void voter_close(struct voter *v) {
    consensus_stop(v);
    snapshots_forget(v);
    mailbox_fini(&v->mail);
    mailbox_fini(&v->snapshot_mail);
    storage_close(v);
    raft_log_fini(&v->raft_log);
    queues_count(gossip_queues(v->config.gossip), QUEUE_RAFT, &v->memory.counted, 0);
    buf_fini(&v->announced.rule);
    pthread_mutex_destroy(&v->lock);
    mem_free(v);
}
