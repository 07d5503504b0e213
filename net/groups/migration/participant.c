/* Each member of the source and target groups is a participant: it runs the coordinator's requests (state.h).
 *
 * A participant commits only by a request on the stream that brought the FREEZE. So a node without that stream has **quit** the attempt,
 * and says so in its announcement. When all but the coordinator have quit, any node may thaw the shard. */
#include "core/log.h"
#include "gossip/replication/grace.h"
#include "lattice/replication/reserved.h"
#include "net/routing/forwarding/protocol.h"
#include "net/groups/migration/state.h"

/* ------------------------------------------------------------------- requests */

/* The functions below return false while the request has to wait. */
static bool fail(struct transfer_request *t, const char *why) {
    t->failure = why;
    return true;
}

static bool take_map(struct migrator *m, struct transfer_request *t) {
    if (!t->has_begun && !grouped_learn_packed(m->grouped, t->text)) return fail(t, "cannot read the map");
    return maps_settle(m);
}

static bool reach(struct migrator *m, struct transfer_request *t) { return tokens_are_reached(m->node, t->text, m->now_us); }

static bool catch_up(struct migrator *m, struct transfer_request *t) {
    struct participant *p = &m->participant;
    if (!reach(m, t)) return false;
    if (!p->attempt.is_frozen || !group_is(&p->attempt.owner, m->group)) return true;
    return key_repairs_run(&p->repairs, m->node, p->attempt.done, claim_span_end(&p->attempt));
}

static bool is_target(const struct migrator *m) {
    return map_find_ballot(&m->map, &m->participant.attempt) && group_is(&m->participant.attempt.to, m->group);
}

static bool lacks_copies(struct migrator *m) {
    struct participant *p = &m->participant;
    if (!is_target(m) || key_hold_values(&p->hold, m->node, p->attempt.done, claim_span_end(&p->attempt), m->now_us)) return false;
    node_flush(m->node);
    return true;
}

/* Waits until the slot map and the marked shards are durable. */
static bool save(struct migrator *m, struct transfer_request *t) {
    if (!m->participant.is_saving) durability_mark_map(m);
    m->participant.is_saving = true;
    if (!key_hold_store(&m->participant.hold, m->node)) return false;
    enum status status = durability_poll(m);
    return status != STATUS_ERR_BUSY && (status == STATUS_OK || fail(t, "cannot write to its disk"));
}

/* A target saves the copies, since the source group deletes its keys next. A source saves the deletes of the previous attempt. */
static bool hold(struct migrator *m, struct transfer_request *t) {
    const struct participant *p = &m->participant;
    if (p->is_saving) return save(m, t);
    if (!reach(m, t) || lacks_copies(m) || !maps_settle(m)) return false;
    if (t->text.len) orphans_witness(m);
    for (uint32_t shard = 0; t->text.len && shard < m->node->shard_count; shard++) durability_mark(m, shard);
    return save(m, t);
}

static bool join(struct migrator *m, struct transfer_request *t) {
    if (!grouped_serves(m->grouped)) return fail(t, "is starting or stopping");
    if (!take_map(m, t)) return false;
    if (t->number && t->number != m->hash) return fail(t, "has another map");
    if (!t->number && m->handover.is_due) return fail(t, "has revocations to hand over first"); /* CLEAR would end them */
    if (!t->number && orphans_flags(m)) return fail(t, "has keys of other groups to sweep first");
    return t->failure || !map_frozen_for(&m->map, m->group) || fail(t, "has a shard that is still frozen");
}

/* A member in its grace period may return with writes to migrated keys, and orphans.c takes care of these. But a migration cannot wait for
 * values that only this member has. And without a record (failed_copies.c), any member of the target may have copies of a failed attempt. */
static void limit_grace(struct migrator *m) {
    struct participant *p = &m->participant;
    const struct roster_node *largest = best_node_of(m, m->group, false);
    bool may_lack = room_evicts(m->node) && largest && largest->is_self && atomic_load(&m->node->memory.ghosts);
    for (uint32_t shard = p->attempt.done; !room_evicts(m->node) && shard < claim_span_end(&p->attempt); shard++)
        may_lack |= shard_lacks_values(m->node->shards[shard]);
    if (may_lack || (is_target(m) && !p->copies.record.len)) gossip_end_grace(m->node->gossip, 0, "slots move without it");
}

/* Waits for commands that began before the freeze and work in slices. */
static bool freeze(struct migrator *m, struct transfer_request *t) {
    struct participant *p = &m->participant;
    if (!take_map(m, t) || t->failure) return t->failure;
    p->attempt.is_frozen = false;
    RANGES_EACH (range, &m->map.claims) {
        const struct claim *c = &range->claim;
        if (c->is_frozen && c->ballot == t->number && c->coordinator == p->coordinator && claim_concerns(c, m->group)) p->attempt = *c;
    }
    if (!p->attempt.is_frozen || claim_span_end(&p->attempt) > m->node->shard_count) return fail(t, "knows that the attempt has ended");
    if (orphans_flags(m) || (is_target(m) && !returns_allow_clear(m))) return fail(t, "has keys of other groups to sweep first");
    limit_grace(m);
    bool is_quiet = true;
    for (uint32_t shard = p->attempt.done + p->shards_quiet; shard < claim_span_end(&p->attempt); shard++) {
        if (!node_enter(m->node, shard)) return false;
        is_quiet &= shard_ask_quiet(m->node->shards[shard], NULL, m->now_us);
        p->shards_quiet += is_quiet; /* later reservations are not of frozen keys */
        node_unlock(m->node, shard);
    }
    return is_quiet;
}

static bool expect(struct migrator *m, struct transfer_request *t) {
    m->participant.copies.are_everywhere = false;
    return failed_copies_begin(m, t->number);
}

static bool clear(struct migrator *m, struct transfer_request *t) {
    struct participant *p = &m->participant;
    struct slot_set slots;
    if (!is_target(m)) return fail(t, "knows that the attempt has ended");
    if (!t->has_begun) {
        map_slots_of_move(&m->map, &p->attempt, &slots);
        slot_keys_begin_range(&p->keys, m->node, p->attempt.done, claim_span_end(&p->attempt), &slots);
        p->keys.is_target = true;
        p->copies.are_everywhere = false;
    }
    uint64_t steps = p->keys.steps;
    enum slice_result result = slot_keys_delete(&p->keys);
    if (p->keys.steps != steps) p->since_us = m->now_us;
    return result == SLICE_DONE;
}

static bool write_keys(struct migrator *m, struct transfer_request *t) {
    struct participant *p = &m->participant;
    uint64_t keys = 0;
    if (!is_target(m)) return fail(t, "knows that the attempt has ended");
    if (t->number >> p->attempt.span_log) return fail(t, "cannot read the keys");
    enum room_admits admits = !t->text.len || room_make(m->node) ? ROOM_TAKES : room_admits(m->node);
    if (admits != ROOM_TAKES) return admits == ROOM_REFUSES && fail(t, "has no room for more keys (maxmemory)");
    enum slice_result result = slot_writer_write(&p->writer, m->node, p->attempt.done + (uint32_t)t->number, t->text, &keys);
    atomic_fetch_add(&m->grouped->moved_keys_received, keys);
    return result == SLICE_FAILED ? fail(t, p->writer.failure) : result == SLICE_DONE;
}

static bool adopt(struct migrator *m, struct transfer_request *t) {
    uint64_t keys = 0;
    enum slice_result result =
        t->number < m->node->shard_count ? slot_keys_write(m->node, (uint32_t)t->number, t->text, &keys) : SLICE_FAILED;
    durability_mark(m, (uint32_t)t->number);
    return result == SLICE_FAILED ? fail(t, "cannot read the revocations") : result == SLICE_DONE;
}

/* A full node takes a returning member's writes, as it would a peer's. Other keys stay in the sender's file. */
static bool merge(struct migrator *m, struct transfer_request *t) {
    struct late_merge *late = &m->participant.merge;
    enum room_admits admits = late->walk.node || room_make(m->node) ? ROOM_TAKES : room_admits(m->node);
    if (admits != ROOM_TAKES && admits != ROOM_REFUSES) return false;
    if (!late->walk.node) late->is_full = admits == ROOM_REFUSES;
    enum slice_result result =
        t->number < m->node->shard_count ? late_writes_merge(late, m->node, (uint32_t)t->number, t->text) : SLICE_FAILED;
    durability_mark(m, (uint32_t)t->number);
    return result == SLICE_FAILED ? fail(t, "cannot read the keys") : result == SLICE_DONE;
}

/* The coordinator's node never commits first: if it then crashed, no other node would know of the commit. */
static bool commit(struct migrator *m, struct transfer_request *t) {
    struct participant *p = &m->participant;
    if (!p->attempt.is_frozen || p->coordinator == m->self) return fail(t, "knows of no such attempt");
    if (!t->has_begun && map_end_attempt(&m->map, &p->attempt, true)) maps_change(m);
    if (!t->has_begun) failed_copies_commit(m);
    return maps_settle(m) && save(m, t);
}

static void answer(struct migrator *m, uint64_t stream, const struct transfer_request *t) {
    struct gossip_token token = {0};
    struct buf out = {0};
    bool has_token = !t->failure && gossip_token(m->node->gossip, m->participant.joined_us, &token) == STATUS_OK;
    pack_number(&out, has_token);
    token_pack(&out, &token);
    pack_number(&out, t->kind == MOVE_FREEZE && has_token ? migrator_read_group(m) : 0);
    if (has_token)
        pack_text(&out, t->kind == MOVE_JOIN || t->kind == MOVE_COMMIT ? buf_bytes(&m->packed) : (struct bytes){0});
    else
        pack_text(&out, bytes_str(t->failure ? t->failure : "has started over"));
    gossip_stream_send(m->mesh, stream, buf_bytes(&out));
    buf_fini(&out);
}

/* ----------------------------------------------------------------- stepping */

static void leave_move(struct migrator *m) {
    struct participant *p = &m->participant;
    if (p->stream) gossip_stream_close(m->mesh, p->stream);
    p->stream = p->coordinator = 0;
    p->is_saving = p->attempt.is_frozen = false;
    p->shards_quiet = 0;
    failed_copies_end(m);
    transfer_requests_fini(&p->requests);
    key_hold_fini(&p->hold);
    key_repairs_fini(&p->repairs);
    slot_keys_fini(&p->keys);
    key_walk_fini(&p->merge.walk);
    key_writer_fini(&p->writer, m->node);
}

static void take_message(struct migrator *m, const struct letter *letter) {
    struct participant *p = &m->participant;
    if (!p->stream && !letter->is_end && letter->bytes.len && letter->bytes.data[0] == MOVE_JOIN) {
        p->stream = letter->stream;
        p->coordinator = letter->node;
        p->joined_us = m->now_us;
    }
    if (letter->stream == p->stream && letter->is_end) {
        leave_move(m);
    } else if (letter->stream == p->stream) {
        transfer_requests_add(&p->requests, letter->bytes, MOVE_KINDS);
    } else if (!letter->is_end) {
        answer(m, letter->stream, &(struct transfer_request){.failure = ""}); /* it is in another move, which is no fault */
        gossip_stream_close(m->mesh, letter->stream);
    }
}

/* Returns false if the first request has to wait. */
static bool run_request(struct migrator *m) {
    static bool (*const handlers[MOVE_KINDS])(struct migrator * m, struct transfer_request * t) = {
        join, take_map, freeze, catch_up, clear, write_keys, hold, commit, adopt, merge, expect};
    struct participant *p = &m->participant;
    struct transfer_request *t = fifo_first(&p->requests);
    if (!t->has_begun) p->since_us = m->now_us;
    t->has_begun = !(t->is_malformed ? fail(t, "cannot read an order") : handlers[t->kind](m, t));
    if (t->has_begun) return false;
    answer(m, p->stream, t);
    fifo_pop(&p->requests);
    p->is_saving = false;
    p->shards_quiet = 0;
    key_hold_fini(&p->hold);
    key_repairs_fini(&p->repairs);
    if (t->failure) leave_move(m);
    mem_free(t);
    return true;
}

int64_t participant_step(struct migrator *m) {
    struct participant *p = &m->participant;
    struct letter letter;
    for (struct unpacker letters = mailbox_take(&p->mail); letter_next(&letters, &letter);) take_message(m, &letter);
    const struct roster_node *coordinator = roster_nodes_find(&m->nodes, p->coordinator);
    if (p->stream && (atomic_load(&m->grouped->stops) || (coordinator && !coordinator->is_up && m->members_read_us > p->joined_us)))
        leave_move(m);
    while (p->requests.first && run_request(m)) node_flush(m->node);
    return p->requests.first ? next_poll_us(m, p->since_us) : INT64_MAX;
}

/* ------------------------------------------------------------------ thawing */

static bool has_quit(const struct announcement *p, uint64_t ballot) {
    for (size_t i = 0; i < p->quit_count; i++)
        if (p->quits[i] == ballot) return true;
    return false;
}

/* A node that is loading may yet find on its disk that it has committed. */
void participant_list_quits(const struct migrator *m, struct announcement *out) {
    RANGES_EACH (range, &m->map.claims) {
        const struct claim *c = &range->claim;
        bool quits = m->stored_us && c->is_frozen && claim_concerns(c, m->group) && m->participant.coordinator != c->coordinator;
        if (quits && out->quit_count < ANNOUNCEMENT_QUITS && !has_quit(out, c->ballot)) out->quits[out->quit_count++] = c->ballot;
    }
}

/* After a restart of all nodes, only a group's own gossip remembers its members that are still down. */
static bool has_group_quit(const struct migrator *m, const struct group_id *group, const struct claim *c) {
    uint64_t view = roster_nodes_view(&m->nodes, group);
    ROSTER_EACH (f, &m->nodes) {
        if (!group_is(&f->group, group) || f->node == c->coordinator) continue;
        if (!has_quit(&f->announcement, c->ballot) || f->announcement.group_view != view) return false;
    }
    return view || group_is(group, &c->owner);
}

void participant_thaw(struct migrator *m) {
    RANGES_EACH (range, &m->map.claims) {
        struct claim c = range->claim;
        if (!c.is_frozen || !claim_concerns(&c, m->group) || !has_group_quit(m, &c.owner, &c) || !has_group_quit(m, &c.to, &c)) continue;
        log_line(LOG_NOTICE, "groups: shard %u of the move from %s to %s takes writes again, since its coordinator is lost", c.done,
                 c.owner.text, c.to.text);
        map_end_attempt(&m->map, &c, false);
        maps_change(m);
        return;
    }
}

void participant_init(struct migrator *m, struct waker waker) {
    mailbox_init(&m->participant.mail, m->mesh, waker);
    gossip_listen(m->mesh, STREAM_MOVE, &m->participant.mail.user);
}

void participant_fini(struct migrator *m) {
    m->participant.copies.are_everywhere = false; /* it is too late to write */
    leave_move(m);
    mailbox_fini(&m->participant.mail);
}
