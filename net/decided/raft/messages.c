/* Raft's messages, packed (core/pack.h) and sent on one stream to each voter.
 *
 *   message := lineage sender's-id receiver's-id type version term, the other fields of its type in the order of raft.h */
#include <stdio.h>

#include "net/decided/raft/state.h"

#define BACKLOG_BYTES_MAX (16U << 20) /* per stream. Messages beyond it are dropped, and Raft resends them */

/* -------------------------------------------------------------------- peers */

static void peer_end(struct voter *v, struct raft_peer *c) {
    if (c->stream_out) gossip_stream_close(v->config.gossip, c->stream_out);
    snapshots_end_shipping(v, c);
}

struct raft_peer *peer_of(struct voter *v, uint64_t node) {
    struct raft_peer *all = v->peers.at;
    for (size_t i = 0; i < v->peers.count; i++)
        if (all[i].node == node) return &all[i];
    if (v->peers.count == sizeof v->peers.at / sizeof *all) peers_forget(v); /* most entries are for replaced voters */
    all[v->peers.count] = (struct raft_peer){.node = node};
    return &all[v->peers.count++];
}

void peers_forget(struct voter *v) {
    while (v->peers.count) peer_end(v, &v->peers.at[--v->peers.count]);
}

/* ------------------------------------------------------------------ sending */

static void pack_numbers(struct buf *out, const uint64_t *numbers, size_t count) {
    for (size_t i = 0; i < count; i++) pack_number(out, numbers[i]);
}
#define PACK(out, ...) pack_numbers(out, (const uint64_t[]){__VA_ARGS__}, sizeof(const uint64_t[]){__VA_ARGS__} / sizeof(uint64_t))

static void pack_entries(const struct raft_log *l, const struct raft_append_entries *a, struct buf *out) {
    PACK(out, a->version, a->term, a->prev_log_index, a->prev_log_term, a->leader_commit, a->n_entries);
    for (unsigned i = 1; i <= a->n_entries; i++) entry_pack(out, raft_log_at(l, a->prev_log_index + i));
}

static void pack_result(const struct raft_append_entries_result *r, struct buf *out) {
    PACK(out, r->version, r->term, r->rejected, r->last_log_index);
}

/* The library answers a pre-vote with the candidate's term. A candidate with the longer log would never learn of a later term then, and
 * neither of the two could win. */
static uint64_t term_of_answer(const struct raft_log *l, const struct raft_request_vote_result *r) {
    return r->vote_granted || r->term > l->term ? r->term : l->term;
}

void message_pack(const struct voter *v, const struct raft_message *m, struct buf *out) {
    const struct raft_request_vote *ask = &m->request_vote;
    const struct raft_request_vote_result *vote = &m->request_vote_result;
    lineage_pack(out, v->raft_log.lineage);
    PACK(out, v->raft_log.id, m->server_id, m->type);
    switch (m->type) {
    case RAFT_APPEND_ENTRIES:
        pack_entries(&v->raft_log, &m->append_entries, out);
        break;
    case RAFT_APPEND_ENTRIES_RESULT:
        pack_result(&m->append_entries_result, out);
        break;
    case RAFT_REQUEST_VOTE:
        PACK(out, ask->version, ask->term, ask->last_log_index, ask->last_log_term, ask->disrupt_leader, ask->pre_vote);
        break;
    case RAFT_REQUEST_VOTE_RESULT:
        PACK(out, vote->version, term_of_answer(&v->raft_log, vote), vote->vote_granted, vote->pre_vote);
        break;
    case RAFT_INSTALL_SNAPSHOT:
        PACK(out, m->install_snapshot.version, m->install_snapshot.term);
        raft_log_snapshot_pack(out, &v->raft_log.snapshot);
        break;
    case RAFT_TIMEOUT_NOW:
        PACK(out, m->timeout_now.version, m->timeout_now.term, m->timeout_now.last_log_index, m->timeout_now.last_log_term);
        break;
    }
}

void message_send(struct voter *v, uint64_t node, struct bytes message) {
    struct gossip *g = v->config.gossip;
    struct raft_peer *c = peer_of(v, node);
    if (!c->stream_out) c->stream_out = gossip_stream_open(g, STREAM_RAFT, node, &v->mail.user);
    if (gossip_stream_backlog(g, c->stream_out) < BACKLOG_BYTES_MAX) gossip_stream_send(g, c->stream_out, message);
}

/* ---------------------------------------------------------------- receiving */

/* The entries point into the message. */
static void unpack_entries(struct unpacker *u, struct raft_append_entries *a) {
    a->prev_log_index = unpack_at_most(u, INT64_MAX);
    a->prev_log_term = unpack_at_most(u, a->term);
    a->leader_commit = unpack_number(u);
    a->n_entries = (unsigned)unpack_count(u);
    a->entries = a->n_entries ? mem_zero(a->n_entries, sizeof *a->entries) : NULL;
    for (unsigned i = 0; i < a->n_entries; i++) {
        struct raft_entry *e = &a->entries[i];
        struct membership membership;
        e->term = unpack_at_most(u, a->term);
        e->type = (enum raft_entry_type)unpack_at_most(u, RAFT_CHANGE);
        struct bytes data = unpack_text(u);
        e->buf = (struct raft_buffer){(void *)(uintptr_t)data.data, data.len};
        if (!e->term || !e->type || (e->type == RAFT_CHANGE && !entry_membership(data, &membership))) unpack_fail(u);
    }
}

static void unpack_body(struct unpacker *u, struct raft_message *m, struct raft_log_snapshot *snapshot) {
    unsigned char version = (unsigned char)unpack_at_most(u, UINT8_MAX);
    raft_term term = unpack_at_most(u, INT64_MAX);
    uint64_t n[4] = {0};
    bool has_numbers = m->type != RAFT_APPEND_ENTRIES && m->type != RAFT_INSTALL_SNAPSHOT;
    for (size_t i = 0; has_numbers && i < (m->type == RAFT_REQUEST_VOTE ? 4U : 2U); i++) n[i] = unpack_at_most(u, INT64_MAX);
    switch (m->type) {
    case RAFT_APPEND_ENTRIES:
        m->append_entries = (struct raft_append_entries){.version = version, .term = term};
        unpack_entries(u, &m->append_entries);
        break;
    case RAFT_APPEND_ENTRIES_RESULT:
        m->append_entries_result = (struct raft_append_entries_result){version, term, n[0], n[1], 0, 0};
        break;
    case RAFT_REQUEST_VOTE:
        m->request_vote = (struct raft_request_vote){version, term, m->server_id, n[0], n[1], n[2], n[3]};
        break;
    case RAFT_REQUEST_VOTE_RESULT:
        m->request_vote_result = (struct raft_request_vote_result){version, term, n[0], n[1], 0, 0};
        break;
    case RAFT_INSTALL_SNAPSHOT:
        m->install_snapshot = (struct raft_install_snapshot){.version = version, .term = term};
        raft_log_snapshot_unpack(u, snapshot);
        if (!snapshot->index || !snapshot->term) unpack_fail(u);
        break;
    case RAFT_TIMEOUT_NOW:
        m->timeout_now = (struct raft_timeout_now){version, term, n[0], n[1]};
        break;
    default:
        unpack_fail(u);
    }
}

void message_take(struct voter *v, uint64_t node, struct bytes message, struct spool *snapshot_data) {
    struct unpacker u = {message, false};
    struct raft_log_snapshot snapshot = {0};
    char address[20];
    snprintf(address, sizeof address, "%016llx", (unsigned long long)node);
    struct lineage lineage = lineage_unpack(&u);
    struct raft_message m = {.server_id = unpack_number(&u), .server_address = address};
    bool is_ours = unpack_number(&u) == v->raft_log.id;
    m.type = (enum raft_message_type)unpack_at_most(&u, RAFT_TIMEOUT_NOW);
    unpack_body(&u, &m, &snapshot);
    is_ours = is_ours && !u.bad && m.server_id && !v->member.is_broken && (m.type == RAFT_INSTALL_SNAPSHOT) == (snapshot_data != NULL);
    if (is_ours && v->raft_log.stage == RAFT_LOG_SPARE && m.type == RAFT_APPEND_ENTRIES) membership_invited(v, lineage);
    if (is_ours && raft_is_ready(v) && lineage_is_same(lineage, v->raft_log.lineage)) {
        snapshot.data = spool_keep(snapshot_data);
        consensus_receive(v, &m, &snapshot);
    }
    if (m.type == RAFT_APPEND_ENTRIES) mem_free(m.append_entries.entries);
}

/* A voter's newer stream has the higher number. Messages that still arrive on an older stream are dropped. */
void messages_take_letters(struct voter *v) {
    struct letter letter;
    for (struct unpacker letters = mailbox_take(&v->mail); letter_next(&letters, &letter);) {
        for (size_t i = 0; letter.is_end && i < v->peers.count; i++)
            if (v->peers.at[i].stream_out == letter.stream) v->peers.at[i].stream_out = v->peers.at[i].entries.sent = 0;
        struct raft_peer *c = letter.is_end ? NULL : peer_of(v, letter.node);
        if (!c || letter.stream < c->stream_in) continue;
        c->stream_in = letter.stream;
        message_take(v, letter.node, letter.bytes, NULL);
    }
}
