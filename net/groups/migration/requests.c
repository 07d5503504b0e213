/* The coordinator's requests and their answers (state.h). It has a stream to each member of both groups, itself included. */
#include <stdarg.h>
#include <stdio.h>

#include "net/routing/forwarding/protocol.h"
#include "net/groups/migration/state.h"

void coordinator_set_obstacle(struct coordinator *c, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(c->obstacle, sizeof c->obstacle, format, arguments);
    va_end(arguments);
}

/* A smaller node deletes large values that its larger peers do not confirm in time. A node that has evicted would have to fetch values, and
 * one in another region would get them late. */
const struct roster_node *best_node_of(const struct migrator *m, const struct group_id *group, bool wants_near) {
    const struct roster_node *best = NULL;
    unsigned most = 0;
    ROSTER_EACH (f, &m->nodes) {
        unsigned score = 1 + 4U * !(f->announcement.flags & ANNOUNCEMENT_SMALLER) + 2U * !(f->announcement.flags & ANNOUNCEMENT_EVICTS) +
                         (wants_near && f->is_near);
        if (!group_is(&f->group, group) || !roster_node_has(f, ANNOUNCEMENT_SERVES) || score <= most) continue;
        best = f;
        most = score;
    }
    return best;
}

bool coordinator_is_self(const struct migrator *m) {
    const struct roster_node *coordinator = best_node_of(m, m->group, false);
    return coordinator && coordinator->is_self;
}

static const char *obstacle_of(const struct migrator *m, const struct roster_node *f) {
    if (!f->is_reachable) return "is unreachable; if it is lost for good, send ANNEAL FORGET";
    if (!roster_node_has(f, ANNOUNCEMENT_SERVES)) return "is starting or stopping";
    if (!roster_node_has(f, ANNOUNCEMENT_LEVELED)) return "runs release 0.5.0 at format level 1; upgrade it";
    return f->announcement.group_view != roster_nodes_view(&m->nodes, &f->group)
               ? "lists a member in ANNEAL NODES that is down or has no group; restart it, or send ANNEAL FORGET"
               : NULL;
}

bool participants_connect(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    const struct roster_node *receiver = best_node_of(m, &c->move.to, true);
    ROSTER_EACH (f, &m->nodes) {
        const char *obstacle = claim_concerns(&c->move, &f->group) ? obstacle_of(m, f) : NULL;
        if (obstacle) coordinator_set_obstacle(c, "node %016llx of group %s %s", (unsigned long long)f->node, f->group.text, obstacle);
        if (obstacle) return false;
    }
    if (!receiver) coordinator_set_obstacle(c, "group %s has no node", c->move.to.text);
    if (!receiver) return false;
    c->participants = mem_alloc(m->nodes.count * sizeof *c->participants);
    ROSTER_EACH (f, &m->nodes) {
        if (!claim_concerns(&c->move, &f->group)) continue;
        struct participant_stream *p = &c->participants[c->participant_count++];
        *p = (struct participant_stream){f->node, gossip_stream_open(m->mesh, STREAM_MOVE, f->node, &c->mail.user),
                                         .is_source = group_is(&f->group, m->group)};
        if (f->is_self) c->self = p;
        if (f == receiver) c->receiver = p;
    }
    return true;
}

void participants_disconnect(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    while (c->participant_count) gossip_stream_close(m->mesh, c->participants[--c->participant_count].stream);
    mem_free(c->participants);
    c->participants = c->self = c->receiver = NULL;
}

/* ------------------------------------------------------- requests and answers */

void request_one(struct migrator *m, struct participant_stream *p, enum move_request kind, uint64_t number, struct bytes text) {
    transfer_request_send(m->mesh, p->stream, kind, number, text);
    p->unanswered++;
}

void request_all(struct migrator *m, enum audience to, enum move_request kind, uint64_t number, struct bytes text) {
    for (struct participant_stream *p = m->coordinator.participants; p < m->coordinator.participants + m->coordinator.participant_count;
         p++)
        if (to & (p->is_source ? TO_SOURCE : TO_TARGET)) request_one(m, p, kind, number, text);
}

static bool fail_on(struct migrator *m, const struct participant_stream *p, struct bytes what) {
    struct coordinator *c = &m->coordinator;
    if (what.len)
        coordinator_set_obstacle(c, "node %016llx of group %s %.*s", (unsigned long long)p->node,
                                 (p->is_source ? c->move.owner : c->move.to).text, (int)what.len, (const char *)what.data);
    else
        c->obstacle[0] = 0;
    return false;
}

static bool take_answer(struct migrator *m, struct participant_stream *p, const struct letter *letter) {
    struct unpacker u = {letter->bytes, false};
    if (letter->is_end) return fail_on(m, p, bytes_str("was lost"));
    bool is_done = unpack_number(&u);
    p->token = token_unpack(&u);
    p->view = unpack_number(&u);
    struct bytes text = unpack_text(&u);
    if (u.bad || !p->unanswered || (is_done && !grouped_learn_packed(m->grouped, text)))
        return fail_on(m, p, bytes_str("gave an answer that cannot be read"));
    p->unanswered--;
    m->coordinator.progress_us = m->now_us;
    return is_done || fail_on(m, p, text);
}

/* Reads on after a failure, since a later answer may report a commit. */
bool participants_read_answers(struct migrator *m) {
    struct coordinator *c = &m->coordinator;
    struct letter letter;
    char first[OBSTACLE_BYTES] = "";
    bool is_ok = true;
    for (struct unpacker letters = mailbox_take(&c->mail); letter_next(&letters, &letter);) {
        for (size_t i = 0; i < c->participant_count; i++) {
            if (c->participants[i].stream != letter.stream || take_answer(m, &c->participants[i], &letter)) continue;
            if (is_ok) memcpy(first, c->obstacle, sizeof first);
            is_ok = false;
        }
    }
    if (!is_ok) memcpy(c->obstacle, first, sizeof first);
    for (size_t i = 0; i < c->participant_count && is_ok; i++) {
        const struct roster_node *f = roster_nodes_find(&m->nodes, c->participants[i].node);
        if (!f || !f->is_up) return fail_on(m, &c->participants[i], bytes_str("was lost"));
    }
    return is_ok;
}

bool participants_have_answered(const struct coordinator *c) {
    for (size_t i = 0; i < c->participant_count; i++)
        if (c->participants[i].unanswered) return false;
    return true;
}

/* A member that joins later gets the frozen map with the group's data. */
bool participants_are_complete(struct migrator *m) {
    const struct coordinator *c = &m->coordinator;
    uint64_t views[2] = {0};
    for (const struct participant_stream *p = c->participants; p < c->participants + c->participant_count; p++)
        views[p->is_source] = view_with(views[p->is_source], p->node);
    for (const struct participant_stream *p = c->participants; p < c->participants + c->participant_count; p++) {
        bool is_alike =
            p->view == views[p->is_source] && p->view == roster_nodes_view(&m->nodes, p->is_source ? &c->move.owner : &c->move.to);
        if (!is_alike) return fail_on(m, p, bytes_str("has met a new member"));
    }
    return true;
}
