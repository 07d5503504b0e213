#include "net/consensus/rule_change/members.h"

#include <stdio.h>

#include "net/routing/forwarding/protocol.h"

bool rule_members_fail(struct rule_members *all, uint64_t node, const char *what) {
    if (node)
        snprintf(all->obstacle, sizeof all->obstacle, "node %016llx %s", (unsigned long long)node, what);
    else
        snprintf(all->obstacle, sizeof all->obstacle, "%s", what);
    return false;
}

/* A node that stores no merged keys forgets its members when it restarts. */
bool rule_members_are_complete(struct rule_members *all) {
    struct join_state join = gossip_join_state(all->mail.gossip);
    if (join.given && !join.answered && all->count == 1 && gossip_roll(all->mail.gossip, NULL, 0) == 1)
        return rule_members_fail(all, 0, "no address of join has answered, so the members are not known; start them, or correct join");
    return !all->missing || rule_members_fail(all, all->missing, "is unreachable or starting; if it is lost for good, send ANNEAL FORGET");
}

bool rule_members_have_one_order(struct rule_members *all) {
    const struct rule_member *last = NULL;
    RULE_MEMBERS_EACH (m, all) {
        if (!m->stream) continue;
        if (last && m->order != last->order) return rule_members_fail(all, 0, "a SWAPDB has not reached all nodes yet");
        last = m;
    }
    return true;
}

void rule_members_connect(struct rule_members *all, bool only_self) {
    struct gossip *g = all->mail.gossip;
    struct member_line *roll;
    size_t count = gossip_current_members(g, &roll);
    if (only_self) count = 1;
    uint64_t bridged[GOSSIP_LINKS];
    size_t bridged_count = only_self ? 0 : gossip_bridged_nodes(g, bridged);
    all->at = mem_zero(count + bridged_count, sizeof *all->at);
    all->missing = 0;
    for (size_t i = 0; i < count; i++) {
        uint64_t node = roll[i].id.node;
        if (!i || roll[i].status == MEMBER_UP)
            all->at[all->count++] = (struct rule_member){node, gossip_stream_open(g, STREAM_RULE, node, &all->mail.user), .is_self = !i};
        else
            all->missing = node;
    }
    for (size_t i = 0; i < bridged_count; i++)
        all->at[all->count++] = (struct rule_member){bridged[i], .stream = gossip_stream_open(g, STREAM_RULE, bridged[i], &all->mail.user)};
    mem_free(roll);
}

void rule_members_disconnect(struct rule_members *all) {
    RULE_MEMBERS_EACH (m, all)
        if (m->stream) gossip_stream_close(all->mail.gossip, m->stream);
    mem_free(all->at);
    all->at = NULL;
    all->count = 0;
}

static void leave_out(struct rule_members *all, struct rule_member *m) {
    gossip_stream_close(all->mail.gossip, m->stream);
    m->stream = m->unanswered = 0;
    all->missing = m->node;
}

/* ----------------------------------------------------------------- requests */

void rule_members_ask(struct rule_members *all, struct rule_member *m, enum rule_request kind, uint64_t number, struct bytes text) {
    m->unanswered++;
    transfer_request_send(all->mail.gossip, m->stream, kind, number, text);
}

void rule_members_ask_all(struct rule_members *all, enum rule_request kind, uint64_t number, struct bytes text) {
    RULE_MEMBERS_EACH (m, all)
        if (m->stream) rule_members_ask(all, m, kind, number, text);
}

void rule_members_ask_to_await(struct rule_members *all, bool delegates) {
    RULE_MEMBERS_EACH (asked, all) {
        struct buf tokens = {0};
        if (!asked->delegate || (asked->delegate == asked) != delegates) continue;
        RULE_MEMBERS_EACH (m, all)
            if (m->delegate == asked->delegate && m != asked) token_pack(&tokens, &m->token);
        if (tokens.len) rule_members_ask(all, asked, RULE_AWAIT, 0, buf_bytes(&tokens));
        buf_fini(&tokens);
    }
}

void rule_members_ask_to_hold(struct rule_members *all) {
    RULE_MEMBERS_EACH (m, all) {
        struct buf token = {0};
        if (!m->delegate) continue;
        token_pack(&token, &m->delegate->token);
        rule_members_ask(all, m, RULE_HOLD, 0, buf_bytes(&token));
        buf_fini(&token);
    }
}

/* ------------------------------------------------------------------ answers */

static void take_join(struct rule_member *m, struct unpacker *u, struct bytes text) {
    struct unpacker joined = {text, false};
    m->has_joined = true;
    m->warm_bytes = m->cold_bytes;
    m->cold_bytes = m->keys = 0;
    m->maxmemory = unpack_number(&joined);
    if (!m->maxmemory) m->maxmemory = UINT64_MAX;
    if (joined.rest.len == sizeof m->slots)
        memcpy(&m->slots, joined.rest.data, sizeof m->slots);
    else
        unpack_fail(u);
}

static bool take_answer(struct rule_members *all, struct rule_member *m, struct bytes answer, struct bytes *batch) {
    struct unpacker u = {answer, false};
    char reason[sizeof all->obstacle / 2];
    enum rule_status status = (enum rule_status)unpack_at_most(&u, RULE_DONE);
    if (status == RULE_PENDING) return true;
    m->token = token_unpack(&u);
    m->keys = unpack_number(&u);
    m->cold_bytes = unpack_at_most(&u, INT64_MAX / GOSSIP_LINKS);
    m->order = unpack_number(&u);
    m->has_more = status == RULE_MORE;
    struct bytes text = unpack_text(&u);
    if (status == RULE_FAILED && text.len) {
        snprintf(reason, sizeof reason, "%.*s", (int)text.len, (const char *)text.data);
        return rule_members_fail(all, m->node, reason);
    }
    if (m->has_joined)
        *batch = text;
    else
        take_join(m, &u, text);
    if (u.bad || status == RULE_FAILED || !m->unanswered) return rule_members_fail(all, m->node, "gave an answer that cannot be read");
    m->unanswered--;
    return true;
}

bool rule_members_read(struct rule_members *all, int64_t now_us, bool (*take)(void *arg, struct bytes batch), void *arg) {
    struct letter letter;
    for (struct unpacker letters = mailbox_take(&all->mail); letter_next(&letters, &letter);) {
        RULE_MEMBERS_EACH (m, all) {
            struct bytes batch = {0};
            if (m->stream != letter.stream) continue;
            all->progress_us = now_us;
            if (letter.is_end && m->has_joined) return rule_members_fail(all, m->node, "was lost");
            if (letter.is_end)
                leave_out(all, m);
            else if (!take_answer(all, m, letter.bytes, &batch) || (batch.len && !take(arg, batch)))
                return false;
        }
    }
    return true;
}

const struct rule_member *rule_members_awaited(const struct rule_members *all) {
    RULE_MEMBERS_EACH (m, all)
        if (m->unanswered) return m;
    return NULL;
}

/* ---------------------------------------------------------------- delegates */

static struct rule_member *delegate_of(const struct rule_members *all, const struct slot_set *slots) {
    struct rule_member *best = NULL;
    RULE_MEMBERS_EACH (m, all)
        if (memcmp(&m->slots, slots, sizeof *slots) == 0 && (!best || m->maxmemory > best->maxmemory)) best = m;
    return best;
}

bool rule_members_choose_delegates(struct rule_members *all) {
    struct slot_set covered = {0};
    unsigned slots = 0;
    RULE_MEMBERS_EACH (m, all) {
        if (m->unanswered) leave_out(all, m);
        if (slot_set_count(&m->slots)) m->delegate = delegate_of(all, &m->slots);
        if (m->delegate != m) continue;
        slots += slot_set_count(&m->slots);
        for (size_t i = 0; i < sizeof covered.bits / sizeof *covered.bits; i++) covered.bits[i] |= m->slots.bits[i];
    }
    if (slots == SLOTS && slot_set_count(&covered) == SLOTS) return true;
    return rule_members_are_complete(all) && rule_members_fail(all, 0, "not all slots have one reachable group; see ANNEAL GROUPS");
}
