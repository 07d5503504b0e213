#include "net/routing/serving/downstream.h"

#include "core/locks.h"
#include "core/minmax.h"
#include "net/routing/forwarding/pieces.h"
#include "net/routing/invalidation/copy_streams.h"
#include "net/routing/serving/node_request.h"

#define NOTICE_BYTES_MAX (256U << 20)
#define NOTICE_BYTES_MIN (4U << 20)

/* ------------------------------------------------------------------ sending */

void downstream_count_unsent(struct downstream *peer) {
    int64_t bytes = (int64_t)(peer->out.len + peer->held_bytes);
    if (bytes != peer->unsent.own_bytes) atomic_fetch_add(&peer->unsent.bytes, bytes - peer->unsent.own_bytes);
    peer->unsent.own_bytes = bytes;
}

/* Waiting notices count in used_memory beyond the budget of queues. The copy that their stream makes of them when its buffer grows does
 * not, and the memory bound has a sixteenth of maxmemory to spare. */
size_t downstream_notice_limit(const struct downstream *peer) {
    uint64_t most = atomic_load(&host_front(peer->worker->host)->node->room.most);
    return most ? min_u64(NOTICE_BYTES_MIN + most / 16, NOTICE_BYTES_MAX) : NOTICE_BYTES_MAX;
}

/* The rest of the stream's backlog is replies, which have their own flow control. */
void downstream_limit_notices(struct downstream *peer) {
    if (!peer->notice_bytes) return;
    size_t unsent = peer->held_bytes + peer->out.len + peer->stale.len;
    peer->notice_bytes = min_u64(peer->notice_bytes, unsent + gossip_stream_backlog(downstream_gossip(peer), peer->stream));
    peer->has_failed |= peer->notice_bytes > downstream_notice_limit(peer);
}

void downstream_send_at_once(const struct downstream *peer, enum serving_item kind, uint64_t a, uint64_t b) {
    struct buf item = {0};
    pack_number(&item, kind);
    pack_number(&item, a);
    pack_number(&item, b);
    gossip_stream_send(downstream_gossip(peer), peer->stream, buf_bytes(&item));
    buf_fini(&item);
}

/* -------------------------------------------------------------------- items */

/* Skips the next item, and returns true, if it concerns one session. */
static bool skip_session_item(struct unpacker *u, uint64_t *session) {
    uint64_t item = unpack_number(u);
    if (item == ITEM_REQUEST) {
        unpack_number(u);
        *session = unpack_number(&(struct unpacker){unpack_text(u), false});
    } else if (item == ITEM_REQUEST_PIECE) {
        *session = piece_unpack(u).session;
    } else if (item == ITEM_END || item == ITEM_RESUME) {
        *session = unpack_number(u);
    } else if (item == ITEM_UNBLOCK || item == ITEM_LONG_REQUEST || item == ITEM_WAS_KILLED) {
        *session = unpack_number(u);
        unpack_number(u);
    } else {
        return false;
    }
    return true;
}

/* Takes the items at the front that concern one session. A malformed one takes the rest, and fails when it is read. */
static struct session_items take_session_items(const struct downstream *peer, struct unpacker *from) {
    struct session_items items = {{from->rest.data, 0}, 0,
                                  peer->messages,       peer->stage,
                                  peer->wants,          peer->listener,
                                  peer->scripts,        .is_late = peer->late_message && peer->late_message == peer->messages};
    struct unpacker u = *from;
    for (uint64_t next; unpack_more(&u) && skip_session_item(&u, &next) && (!items.bytes.len || next == items.session);) {
        items.bytes.len += from->rest.len - u.rest.len;
        items.session = next;
        from->rest = u.rest;
    }
    return items;
}

static void take_hello(struct downstreams *peers, struct downstream *peer, struct unpacker *u) {
    peer->origin = unpack_number(u);
    peer->lineage = lineage_unpack(u);
    peer->seen = unpack_number(u);
    peer->token = token_unpack(u);
    peer->stage = DOWNSTREAM_GREETED;
    peer->since_us = node_now(peers->worker->host->node).mono_us;
    for (struct downstream *other = peers->first, *next; other && !peers->owner->keeps_earlier_streams; other = next) {
        next = other->next;
        if (other != peer && other->node == peer->node) downstream_close(peers, other);
    }
}

static void take_stream_item(struct downstreams *peers, struct downstream *peer, struct unpacker *u) {
    enum forwarding_item item = (enum forwarding_item)unpack_at_most(u, FORWARDING_ITEMS - 1);
    if (item == ITEM_LATE) {
        peer->late_message = peer->messages;
    } else if ((item == ITEM_HELLO) != (peer->stage == DOWNSTREAM_OPEN) || u->bad) {
        unpack_fail(u);
    } else if (item == ITEM_HELLO) {
        take_hello(peers, peer, u);
    } else if (item == ITEM_WANT) {
        peer->wanted_events = (int64_t)unpack_at_most(u, INT32_MAX);
        peer->events.has_cursor &= (peer->wanted_events & CURSOR_CLASSES) != 0;
        peer->wants = (unsigned)unpack_at_most(u, 2 * WANT_ALL - 1);
        peers->owner->follow_wants(peers);
    } else if (item == ITEM_SCRIPT) {
        forwarded_scripts_add(&peer->scripts, unpack_text(u));
    } else if (item == ITEM_FORGET) {
        forwarded_scripts_drop(&peer->scripts);
    } else if (item == ITEM_EXPIRED_SINCE) {
        peer->events.expired_since_ms = (int64_t)unpack_at_most(u, INT64_MAX);
    } else if (item == ITEM_EVENTS_SINCE) {
        event_cursor_join(&peer->events.cursor, u);
    } else if (item == ITEM_COPIES_PING || item == ITEM_COPY_FORGET) {
        downstream_copies_take(peers, peer, item, u);
    } else {
        peers->owner->take_item(peers, peer, item, u);
    }
}

static void take_message(struct downstreams *peers, struct downstream *peer, struct bytes message) {
    struct unpacker u = {message, false};
    peer->messages++;
    while (unpack_more(&u)) {
        struct session_items items = take_session_items(peer, &u);
        if (!items.bytes.len)
            take_stream_item(peers, peer, &u);
        else if (peer->stage == DOWNSTREAM_OPEN || !peers->owner->pass_on(peers, peer, &items))
            unpack_fail(&u);
    }
    if (u.bad) downstream_close(peers, peer);
}

bool downstreams_try_pass_on(struct downstreams *peers, uint64_t stream, struct bytes message) {
    struct downstream *peer = downstreams_find(peers, stream);
    if (!peer || peer->stage != DOWNSTREAM_WELCOME) return false;
    struct session_items items = take_session_items(peer, &(struct unpacker){message, false});
    if (items.bytes.len < message.len) return false;
    items.message = ++peer->messages;
    items.is_late = false;
    return peers->owner->pass_on(peers, peer, &items);
}

/* ----------------------------------------------------------------- lifetime */

struct downstream *downstreams_find(const struct downstreams *peers, uint64_t stream) {
    struct downstream *peer = peers->first;
    while (peer && peer->stream != stream) peer = peer->next;
    return peer;
}

static struct downstream *add_downstream(struct downstreams *peers, const struct letter *first) {
    struct downstream *peer = mem_zero(1, peers->owner->peer_bytes);
    *peer = (struct downstream){peers->first, peers->worker, .stream = first->stream, .node = first->node};
    lock_init(&peer->copies_lock, LOCK_REMOTE_COPIES);
    return peers->first = peer;
}

void downstreams_take_mail(struct downstreams *peers, struct mailbox *mail) {
    struct letter letter;
    for (struct unpacker letters = mailbox_take(mail); letter_next(&letters, &letter);) {
        struct downstream *peer = downstreams_find(peers, letter.stream);
        if (!letter.is_end)
            take_message(peers, peer ? peer : add_downstream(peers, &letter), letter.bytes);
        else if (peer)
            downstream_close(peers, peer);
    }
}

void downstream_close(struct downstreams *peers, struct downstream *peer) {
    struct downstream **at = &peers->first;
    while (*at != peer) at = &(*at)->next;
    *at = peer->next;
    gossip_stream_close(downstream_gossip(peer), peer->stream);
    peer->stage = DOWNSTREAM_LEFT;
    peers->owner->retire(peers, peer);
    peers->owner->follow_wants(peers);
}

void downstream_free(struct downstream *peer) {
    downstream_copies_end(peer);
    pthread_mutex_destroy(&peer->copies_lock);
    event_cursor_clear(&peer->events.cursor);
    forwarded_scripts_drop(&peer->scripts);
    buf_fini(&peer->stale);
    buf_fini(&peer->out);
    mem_free(peer);
}

void downstreams_fini(struct downstreams *peers) {
    while (peers->first) downstream_close(peers, peers->first);
}
