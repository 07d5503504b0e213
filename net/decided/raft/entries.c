/* Sends a leader's entries to each follower, as fast as the stream takes them.
 *
 * The library limits unacknowledged entries by their number. A small limit holds a far voter back. With a large one, it puts megabytes into
 * one message, which outlasts an election timeout, and repeats them at each heartbeat until the first answer. So the library has no limit
 * here, and only finds the index where a follower's log matches. From there on, each entry is sent once, in short messages. That is safe: a
 * leader may send any part of its log at any time. */
#include "net/decided/raft/state.h"

#define MESSAGE_BYTES (32U << 10) /* a longer entry travels alone */
#define PROBE_BYTES (4U << 10)    /* size limit of a message that may be rejected */
#define ENTRY_HEAD_BYTES 8U
/* Entries for a far follower are collected for a small part of the round trip, since a frame has more bytes than most entries. */
#define FAR_MS 40
#define MESSAGES_A_TRIP 32
#define COLLECT_MS_MAX 10

static unsigned count_fitting(const struct raft_log *l, uint64_t after, size_t most_bytes) {
    unsigned count = 0;
    for (size_t bytes = 0; after + count < raft_log_last(l); count++) {
        bytes += ENTRY_HEAD_BYTES + blob_bytes(raft_log_at(l, after + count + 1)->data).len;
        if (bytes > most_bytes) break;
    }
    return count;
}

static bool can_go_on_after(const struct raft_log *l, uint64_t index) { return index >= l->before && raft_log_term_at(l, index); }

bool entries_flow(const struct voter *v, const struct raft_peer *c) {
    return c->entries.sent && v->raft.runs && v->raft.raft.state == RAFT_LEADER && c->entries.term == v->raft_log.term &&
           can_go_on_after(&v->raft_log, c->entries.sent);
}

static bool has_room(const struct voter *v, const struct raft_peer *c) {
    return !c->stream_out || gossip_stream_has_room(v->config.gossip, c->stream_out);
}

static void send_next(struct voter *v, struct raft_peer *c) {
    const struct raft_log *l = &v->raft_log;
    unsigned count = count_fitting(l, c->entries.sent, MESSAGE_BYTES);
    struct raft_message m = {.type = RAFT_APPEND_ENTRIES, .server_id = c->entries.id};
    m.append_entries = (struct raft_append_entries){.version = c->entries.version,
                                                    .term = l->term,
                                                    .prev_log_index = c->entries.sent,
                                                    .prev_log_term = raft_log_term_at(l, c->entries.sent),
                                                    .leader_commit = raft_commit_index(&v->raft.raft),
                                                    .n_entries = count ? count : c->entries.sent < raft_log_last(l)};
    c->entries.sent += m.append_entries.n_entries;
    int64_t collect_us = c->trip_us < FAR_MS * MS || !m.append_entries.n_entries ? 0 : c->trip_us / MESSAGES_A_TRIP;
    c->entries.next_us = v->now_us + (collect_us < COLLECT_MS_MAX * MS ? collect_us : COLLECT_MS_MAX * MS);
    consensus_send(v, c->node, &m);
}

static bool has_more(const struct voter *v, const struct raft_peer *c) {
    return entries_flow(v, c) && c->entries.sent < raft_log_last(&v->raft_log) && !v->raft.held.len && has_room(v, c);
}

void entries_flush(struct voter *v, struct raft_peer *c) {
    while (has_more(v, c)) send_next(v, c);
}

void entries_send(struct voter *v, struct raft_peer *c, const struct raft_message *wanted) {
    struct raft_message probe = *wanted;
    struct raft_append_entries *a = &probe.append_entries;
    c->entries.version = a->version;
    if (c->entries.id != wanted->server_id || !entries_flow(v, c)) { /* a node that has lost its disk has two Raft ids for a while */
        if (a->n_entries) a->n_entries = count_fitting(&v->raft_log, a->prev_log_index, PROBE_BYTES);
        if (has_room(v, c)) consensus_send(v, c->node, &probe);
    } else if (v->now_us >= c->entries.next_us && has_room(v, c)) {
        send_next(v, c);
        entries_flush(v, c);
    }
}

static bool is_member(const struct voter *v, uint64_t id) {
    raft_index match;
    return raft_match_index(&v->raft.raft, id, &match) == 0;
}

void entries_answered(struct voter *v, struct raft_peer *c, const struct raft_message *answer) {
    const struct raft_append_entries_result *r = &answer->append_entries_result;
    if (r->term != v->raft_log.term || !is_member(v, answer->server_id)) return;
    if (r->rejected || c->entries.id != answer->server_id || !entries_flow(v, c)) c->entries.sent = 0;
    if (r->rejected || r->last_log_index <= c->entries.sent || !can_go_on_after(&v->raft_log, r->last_log_index)) return;
    c->entries.id = answer->server_id;
    c->entries.term = r->term;
    c->entries.sent = r->last_log_index;
    snapshots_end_shipping(v, c);
}

int64_t entries_tick(struct voter *v) {
    int64_t next_us = INT64_MAX;
    for (struct raft_peer *c = v->peers.at; raft_is_ready(v) && c < v->peers.at + v->peers.count; c++) {
        if (!is_member(v, c->entries.id)) c->entries.sent = 0;
        if (v->now_us >= c->entries.next_us) entries_flush(v, c);
        if (has_more(v, c) && c->entries.next_us < next_us) next_us = c->entries.next_us;
    }
    return next_us;
}
