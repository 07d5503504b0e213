/* Drives cowsql's raft by raft_step, which does no I/O. The library keeps only the terms of the log. The entries are in the Raft log.
 *
 * Version 0.22 has this undocumented behaviour:
 *   - It frees the `batch` of a message's entries if it drops them. That is NULL here, since their bytes stay the caller's.
 *   - It assumes that a membership change is the first new entry of its message. So messages are split before each change.
 *   - A server without a vote in its own log grants none, and never forgets a leader. See receive_request.
 *   - A follower's commit index can step back, so the voter keeps its own.
 *   - A follower answers new entries only once they are synced, and a leader without answers steps down. See keep_contact.
 *   - A leader may tell its successor to start before that has synced all entries, and the successor ignores it then. See may_start.
 *   - The only voter leads again after a start, in the term that it had. See leads_at_once.
 *   - A late rejection stops a follower for good, so messages must not overtake each other. Streams guarantee that. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "core/log.h"
#include "core/minmax.h"
#include "net/decided/raft/state.h"

#define ADDRESS_BYTES 40
#define HELD_BYTES_MAX (64U << 10) /* further messages are dropped, and Raft repeats them */
#define RESULT_VERSION 2
#define SNAPSHOT_AGAIN_MS 2000 /* Raft then requests the snapshot again; a running transfer continues */

/* The library allocates through core/mem.h, so the simulator attributes its memory to the right process. */
static void *heap_malloc(void *data, size_t size) { return (void)data, mem_alloc(size); }
static void heap_free(void *data, void *old) { (void)data, mem_free(old); }
static void *heap_calloc(void *data, size_t count, size_t size) { return (void)data, mem_zero(count, size); }
static void *heap_realloc(void *data, void *old, size_t size) { return (void)data, mem_realloc(old, size); }
static void set_heap(void) {
    static struct raft_heap heap = {.malloc = heap_malloc, .free = heap_free, .calloc = heap_calloc, .realloc = heap_realloc};
    raft_heap_set(&heap);
}

static void use_own_heap(void) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    pthread_once(&once, set_heap);
}

/* --------------------------------------------------------------- membership */

/* The library needs a unique address for each member. The address starts with the node id. */
static void address_of(uint64_t node, uint64_t id, char out[ADDRESS_BYTES]) {
    snprintf(out, ADDRESS_BYTES, "%016llx-%016llx", (unsigned long long)node, (unsigned long long)id);
}

static uint64_t node_at(const char *address) { return strtoull(address, NULL, 16); }

static struct raft_configuration configuration_of(const struct membership *membership) {
    struct raft_configuration c;
    use_own_heap();
    raft_configuration_init(&c);
    for (const struct raft_member *member = membership->at; member < membership->at + membership->count; member++) {
        char address[ADDRESS_BYTES];
        address_of(member->node, member->id, address);
        int failure = raft_configuration_add(&c, member->id, address, member->votes ? RAFT_VOTER : RAFT_STANDBY);
        assert(!failure);
    }
    return c;
}

static void membership_of(const struct raft_configuration *c, struct membership *out) {
    out->count = c->n < RAFT_MEMBERS_MAX ? c->n : RAFT_MEMBERS_MAX;
    for (size_t i = 0; i < out->count; i++)
        out->at[i] = (struct raft_member){c->servers[i].id, node_at(c->servers[i].address), c->servers[i].role == RAFT_VOTER};
}

struct entry membership_entry(uint64_t term, const struct membership *membership) {
    struct raft_configuration c = configuration_of(membership);
    struct raft_buffer encoded;
    int failure = raft_configuration_encode(&c, &encoded);
    assert(!failure);
    struct entry entry = {term, RAFT_CHANGE, blob_copy(bytes_of(encoded.base, encoded.len))};
    raft_free(encoded.base);
    raft_configuration_close(&c);
    return entry;
}

static struct raft_buffer buffer_of(struct bytes bytes) { return (struct raft_buffer){(void *)(uintptr_t)bytes.data, bytes.len}; }

bool entry_membership(struct bytes data, struct membership *out) {
    struct raft_buffer buffer = buffer_of(data);
    struct raft_configuration c;
    use_own_heap();
    if (data.len < 1 + sizeof(uint64_t) || raft_configuration_decode(&buffer, &c) != 0) return false;
    membership_of(&c, out);
    raft_configuration_close(&c);
    return true;
}

uint64_t membership_after(const struct raft_log *l, uint64_t index, struct membership *out) {
    for (; index > l->snapshot.index; index--) {
        const struct entry *entry = raft_log_at(l, index);
        if (entry->type == RAFT_CHANGE && entry_membership(blob_bytes(entry->data), out)) return index;
    }
    *out = l->snapshot.membership;
    return l->snapshot.membership_index;
}

void membership_now(const struct voter *v, struct membership *out) {
    if (v->raft.runs)
        membership_of(&v->raft.raft.configuration, out);
    else
        membership_after(&v->raft_log, raft_log_last(&v->raft_log), out);
}

static struct raft_snapshot_metadata metadata_of(const struct raft_log_snapshot *s) {
    return (struct raft_snapshot_metadata){s->index, s->term, configuration_of(&s->membership), s->membership_index};
}

/* -------------------------------------------------------------------- steps */

/* Messages wait until the disk has the term and the vote. A leader's entries leave before it has synced them, so that all disks work in parallel. */
void consensus_send(struct voter *v, uint64_t node, const struct raft_message *m) {
    struct buf packed = {0};
    message_pack(v, m, &packed);
    if (m->type == RAFT_INSTALL_SNAPSHOT) {
        snapshots_ship(v, node, buf_bytes(&packed));
    } else if (!v->disk.owes_vote && !v->raft.held.len) {
        if (m->type == RAFT_APPEND_ENTRIES_RESULT) v->raft.answered_us = v->now_us;
        message_send(v, node, buf_bytes(&packed));
    } else if (v->raft.held.len < HELD_BYTES_MAX) {
        pack_number(&v->raft.held, node);
        pack_text(&v->raft.held, buf_bytes(&packed));
    }
    buf_fini(&packed);
}

/* A successor needs the whole log on its disk. If it lacks some, the library tries again at its next answer. */
static bool may_start(struct voter *v, struct raft_peer *successor, uint64_t id) {
    raft_index match = 0;
    if (raft_match_index(&v->raft.raft, id, &match) != 0) return false;
    entries_flush(v, successor);
    return v->raft.raft.leader_state.transferring = match == raft_log_last(&v->raft_log);
}

static void acknowledge_only_saved(const struct voter *v, struct raft_append_entries_result *r) {
    if (!r->rejected) r->last_log_index = min_u64(r->last_log_index, v->disk.saved);
}

static void send_messages(struct voter *v, const struct raft_update *u) {
    for (struct raft_message *m = u->messages.batch; m < u->messages.batch + u->messages.n; m++) {
        struct raft_peer *c = peer_of(v, node_at(m->server_address));
        const struct raft_request_vote_result *vote = &m->request_vote_result;
        if (m->type == RAFT_TIMEOUT_NOW && !may_start(v, c, m->server_id)) continue;
        if (m->type == RAFT_APPEND_ENTRIES_RESULT) acknowledge_only_saved(v, &m->append_entries_result);
        if (m->type == RAFT_REQUEST_VOTE_RESULT && vote->pre_vote && vote->vote_granted) timeouts_note_pre_vote(v, c->node);
        if (m->type == RAFT_APPEND_ENTRIES)
            entries_send(v, c, m);
        else
            consensus_send(v, c->node, m);
    }
}

static void take_entries(struct voter *v, const struct raft_update *u, struct blob *submitted) {
    for (unsigned i = 0; i < u->entries.n; i++) {
        const struct raft_entry *e = &u->entries.batch[i];
        struct bytes data = bytes_of(e->buf.base, e->type == RAFT_BARRIER ? 0 : e->buf.len);
        raft_log_put(&v->raft_log, u->entries.index + i,
                     (struct entry){e->term, (uint8_t)e->type, submitted ? blob_keep(submitted) : blob_copy(data)});
        storage_note_entry(v, u->entries.index + i, data.len);
    }
    if (u->entries.batch == &v->raft.raft.barrier) raft_free(u->entries.batch->buf.base);
}

static void follow_state(struct voter *v) {
    struct raft *r = &v->raft.raft;
    bool leads = raft_state(r) == RAFT_LEADER && !raft_transferee(r);
    if (leads && !v->leadership) log_line(LOG_NOTICE, "voter: this node is the Raft leader, in term %llu", raft_current_term(r));
    if (!leads && v->leadership) log_line(LOG_NOTICE, "voter: this node is no longer the Raft leader");
    if (leads != (v->leadership != 0)) v->leadership = leads ? ++v->leaderships : 0;
    if (leads) timeouts_note_leader(v);
    /* The followers can commit without the leader's disk. Clients must still wait for it, or the unsaved log would grow without limit. */
    uint64_t commit = min_u64(raft_commit_index(r), leads && storage_is_congested(v) ? v->disk.saved : UINT64_MAX);
    if (commit > v->commit && !v->raft.installs) v->commit = commit;
}

static bool is_from_old_leader(const struct raft *r, const struct raft_event *event) {
    const struct raft_message *m = event->type == RAFT_RECEIVE ? event->receive.message : NULL;
    if (m && m->type == RAFT_APPEND_ENTRIES) return m->append_entries.term < raft_current_term(r);
    return m && m->type == RAFT_INSTALL_SNAPSHOT && m->install_snapshot.term < raft_current_term(r);
}

/* The library answers an old leader with an index that it has not set. That node may lead this term by the time the answer arrives, and
 * would count this voter as having entries that it lacks. So the answer only has the term. */
static void clear_indexes(struct raft_update *u) {
    for (struct raft_message *m = u->messages.batch; m < u->messages.batch + u->messages.n; m++)
        if (m->type == RAFT_APPEND_ENTRIES_RESULT) m->append_entries_result.rejected = m->append_entries_result.last_log_index = 0;
}

/* Returns false if the library has refused the event. */
static bool step(struct voter *v, struct raft_event event, struct blob *submitted, struct raft_update *u) {
    struct raft *r = &v->raft.raft;
    *u = (struct raft_update){0};
    event.time = (raft_time)(v->now_us / MS);
    bool is_outdated = is_from_old_leader(r, &event);
    int failure = raft_step(r, &event, u);
    if (failure && event.type != RAFT_SUBMIT && event.type != RAFT_TRANSFER) {
        log_line(LOG_WARNING, "voter: Raft has failed (%s); this node does not vote until it is restarted", raft_strerror(failure));
        v->member.is_broken = true;
    }
    if (failure) return false;
    v->disk.owes_vote |= v->raft_log.term != raft_current_term(r) || v->raft_log.vote != raft_voted_for(r);
    v->raft_log.term = raft_current_term(r);
    v->raft_log.vote = raft_voted_for(r);
    if (u->flags & RAFT_UPDATE_ENTRIES) take_entries(v, u, submitted);
    if (u->flags & RAFT_UPDATE_MESSAGES && is_outdated) clear_indexes(u);
    if (u->flags & RAFT_UPDATE_MESSAGES) send_messages(v, u);
    follow_state(v);
    return true;
}

/* Tells the library that its latest membership is committed, if that entry's index is at most `upto`. */
static void commit_membership(struct voter *v, uint64_t upto) {
    struct raft_update u;
    struct membership membership;
    uint64_t index = v->raft.raft.configuration_uncommitted_index;
    if (!index || index > upto || v->raft.installs) return;
    membership_now(v, &membership);
    step(v, (struct raft_event){.type = RAFT_CONFIGURATION, .configuration = {index, configuration_of(&membership)}}, NULL, &u);
}

static bool feed(struct voter *v, struct raft_event event) {
    struct raft_update u;
    bool is_taken = step(v, event, NULL, &u);
    commit_membership(v, v->commit);
    return is_taken;
}

/* ---------------------------------------------------------------- receiving */

static void receive_part(struct voter *v, struct raft_message message, struct raft_entry *entries, unsigned count) {
    struct raft_append_entries *a = &message.append_entries;
    a->entries = count ? entries : NULL;
    a->n_entries = count;
    /* A leader changes the membership only after the previous change is committed. */
    bool extends = a->term >= v->raft_log.term && raft_log_term_at(&v->raft_log, a->prev_log_index) == a->prev_log_term;
    if (a->entries && a->entries->type == RAFT_CHANGE && extends) commit_membership(v, a->prev_log_index);
    feed(v, (struct raft_event){.type = RAFT_RECEIVE, .receive = {&message}});
}

static void receive_entries(struct voter *v, struct raft_message message) {
    struct raft_append_entries *a = &message.append_entries;
    struct raft_entry *entries = a->entries;
    unsigned from = 0;
    for (unsigned i = 1; i < a->n_entries && !v->member.is_broken; i++) {
        if (entries[i].type != RAFT_CHANGE) continue;
        receive_part(v, message, entries + from, i - from);
        a->prev_log_index += i - from;
        a->prev_log_term = entries[i - 1].term;
        from = i;
    }
    if (!v->member.is_broken) receive_part(v, message, entries ? entries + from : NULL, a->n_entries - from);
}

static void receive_snapshot(struct voter *v, struct raft_message *message, const struct raft_log_snapshot *snapshot) {
    struct raft_update u;
    struct raft_install_snapshot *s = &message->install_snapshot;
    *s = (struct raft_install_snapshot){
        s->version, s->term, snapshot->index, snapshot->term, configuration_of(&snapshot->membership), snapshot->membership_index, {0}};
    if (!step(v, (struct raft_event){.type = RAFT_RECEIVE, .receive = {message}}, NULL, &u) || !(u.flags & RAFT_UPDATE_SNAPSHOT)) {
        spool_drop(snapshot->data);
        return;
    }
    v->raft.installs = true;
    v->raft.installed = u.snapshot.metadata;
    raft_log_restart(&v->raft_log, snapshot);
    v->commit = snapshot->index;
    v->epoch++;
    storage_rewrite(v);
}

/* A candidate asks only its voters. So this node was given a vote by an entry that has not reached it, and the election may need that vote.
 * Granting it is safe. */
static void receive_request(struct voter *v, struct raft_message *message) {
    const struct raft_configuration *c = &v->raft.raft.configuration;
    struct raft_server *own = NULL;
    for (unsigned i = 0; i < c->n; i++)
        if (c->servers[i].id == v->raft_log.id && c->servers[i].role == RAFT_STANDBY) own = &c->servers[i];
    if (own) {
        own->role = RAFT_VOTER;
        message->request_vote.disrupt_leader |= v->now_us - v->raft.leader_seen_us >= election_us(v);
    }
    struct raft_update u;
    step(v, (struct raft_event){.type = RAFT_RECEIVE, .receive = {message}}, NULL, &u);
    if (own) own->role = RAFT_STANDBY;
}

static void note_leader(struct voter *v, const struct raft_message *m) {
    if (m->append_entries.term < v->raft_log.term) return;
    v->raft.leader = (struct raft_member){m->server_id, node_at(m->server_address), true};
    v->raft.leader_term = m->append_entries.term;
    v->raft.leader_seen_us = v->now_us;
    timeouts_note_leader(v);
}

void consensus_receive(struct voter *v, struct raft_message *message, const struct raft_log_snapshot *snapshot) {
    char address[ADDRESS_BYTES];
    struct raft_message from = *message;
    address_of(node_at(message->server_address), message->server_id, address);
    from.server_address = address;
    if (from.type == RAFT_APPEND_ENTRIES) note_leader(v, &from);
    if (from.type == RAFT_APPEND_ENTRIES_RESULT) entries_answered(v, peer_of(v, node_at(address)), &from);
    if (from.type == RAFT_REQUEST_VOTE)
        receive_request(v, &from);
    else if (from.type == RAFT_INSTALL_SNAPSHOT)
        receive_snapshot(v, &from, snapshot);
    else if (from.type == RAFT_APPEND_ENTRIES)
        receive_entries(v, from);
    else
        feed(v, (struct raft_event){.type = RAFT_RECEIVE, .receive = {&from}});
}

/* ------------------------------------------------------------- other events */

/* The only voter leads without an election, so it must raise its term itself. A crash may have lost entries that it has sent to a
 * joining member. In the old term, that member would keep them in place of new entries with the same index. */
static bool leads_at_once(const struct raft_log *l) {
    struct membership membership;
    membership_after(l, raft_log_last(l), &membership);
    const struct raft_member *own = membership_find(&membership, l->id);
    return own && own->votes && membership_voters(&membership) == 1;
}

void consensus_start(struct voter *v) {
    const struct raft_log *l = &v->raft_log;
    struct raft *r = &v->raft.raft;
    char address[ADDRESS_BYTES];
    address_of(v->node, l->id, address);
    use_own_heap();
    memset(r, 0, sizeof *r);
    int failure = raft_init(r, NULL, NULL, l->id, address);
    assert(!failure);
    raft_seed(r, (unsigned)v->config.clock.entropy(v->config.clock.self));
    raft_set_election_timeout(r, v->config.election_ms);
    raft_set_heartbeat_timeout(r, v->config.election_ms / 5);
    raft_set_install_snapshot_timeout(r, SNAPSHOT_AGAIN_MS);
    raft_set_max_inflight_entries(r, INT32_MAX); /* entries.c limits their bytes */
    raft_set_pre_vote(r, true);
    v->raft.runs = true;
    unsigned count = (unsigned)(raft_log_last(l) - l->snapshot.index);
    struct raft_entry *entries = mem_alloc((count + 1) * sizeof *entries);
    for (unsigned i = 0; i < count; i++) {
        const struct entry *e = raft_log_at(l, l->snapshot.index + 1 + i);
        entries[i] = (struct raft_entry){e->term, e->type, buffer_of(blob_bytes(e->data)), NULL};
    }
    struct raft_snapshot_metadata metadata = l->snapshot.index ? metadata_of(&l->snapshot) : (struct raft_snapshot_metadata){0};
    bool leads = leads_at_once(l);
    feed(v, (struct raft_event){.type = RAFT_START,
                                .start = {l->term + leads, leads ? l->id : l->vote, metadata.index ? &metadata : NULL,
                                          l->snapshot.index + 1, entries, count}});
    if (!v->member.is_broken) mem_free(entries);
}

void consensus_stop(struct voter *v) {
    if (v->raft.installs) raft_configuration_close(&v->raft.installed.configuration);
    if (v->raft.runs) raft_close(&v->raft.raft, NULL);
    v->raft.runs = v->raft.installs = false;
    v->leadership = v->raft.leader_term = 0;
    buf_fini(&v->raft.held);
    peers_forget(v);
}

/* A follower that waits for its disk tells the leader that it is alive. The answer acknowledges no entry, so it needs no sync. */
static void keep_contact(struct voter *v) {
    int64_t beat_us = v->raft.raft.heartbeat_timeout * MS;
    if (v->raft.leader_term != v->raft_log.term || !v->raft.leader_term || !v->disk.write.kind) return;
    if (v->now_us - v->raft.answered_us < beat_us) return;
    struct raft_message m = {.type = RAFT_APPEND_ENTRIES_RESULT, .server_id = v->raft.leader.id};
    struct buf packed = {0};
    m.append_entries_result = (struct raft_append_entries_result){.version = RESULT_VERSION, .term = v->raft_log.term};
    message_pack(v, &m, &packed);
    message_send(v, v->raft.leader.node, buf_bytes(&packed));
    buf_fini(&packed);
    v->raft.answered_us = v->now_us;
}

int64_t consensus_tick(struct voter *v) {
    struct raft *r = &v->raft.raft;
    if (!v->raft.runs) return INT64_MAX;
    keep_contact(v);
    timeouts_hold(v);
    if (!raft_is_ready(v) || raft_defers_mail(v)) return v->now_us + r->heartbeat_timeout * MS;
    if ((raft_time)(v->now_us / MS) >= raft_timeout(r)) feed(v, (struct raft_event){.type = RAFT_TIMEOUT});
    int64_t due_us = (int64_t)raft_timeout(r) * MS;
    return due_us > v->now_us ? due_us : v->now_us + v->config.election_ms * MS / 5; /* a non-voting member has no timer */
}

void consensus_saved(struct voter *v) {
    if (v->raft.installs) {
        v->raft.installs = false;
        feed(v, (struct raft_event){.type = RAFT_PERSISTED_SNAPSHOT, .persisted_snapshot = {v->raft.installed, 0, true}});
    }
    if (v->disk.saved > v->raft.raft.last_stored)
        feed(v, (struct raft_event){.type = RAFT_PERSISTED_ENTRIES, .persisted_entries = {v->disk.saved}});
    if (v->disk.owes_vote) return;
    for (struct unpacker u = {buf_bytes(&v->raft.held), false}; unpack_more(&u);) {
        uint64_t node = unpack_number(&u);
        message_send(v, node, unpack_text(&u));
    }
    v->raft.held.len = 0;
}

static uint64_t submit(struct voter *v, struct entry entry) {
    struct raft_update u;
    struct raft_entry e = {entry.term, entry.type, buffer_of(blob_bytes(entry.data)), entry.data};
    bool is_taken = step(v, (struct raft_event){.type = RAFT_SUBMIT, .submit = {&e, 1}}, entry.data, &u);
    blob_drop(entry.data);
    return is_taken ? raft_log_last(&v->raft_log) : 0;
}

uint64_t consensus_submit(struct voter *v, enum raft_entry_type type, struct buf *data) {
    return submit(v, (struct entry){v->raft_log.term, (uint8_t)type, blob_take(data)});
}

bool consensus_submit_membership(struct voter *v, const struct membership *membership) {
    return submit(v, membership_entry(v->raft_log.term, membership));
}

void consensus_compact(struct voter *v, const struct raft_log_snapshot *snapshot, uint64_t trailing) {
    raft_log_compact(&v->raft_log, snapshot, trailing);
    feed(v, (struct raft_event){.type = RAFT_SNAPSHOT, .snapshot = {metadata_of(snapshot), (unsigned)trailing}});
}

bool consensus_transfer(struct voter *v, uint64_t id) {
    v->election.transfer_us = v->now_us;
    return feed(v, (struct raft_event){.type = RAFT_TRANSFER, .transfer = {id}});
}
