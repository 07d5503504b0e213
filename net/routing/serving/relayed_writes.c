#include "net/routing/serving/relayed_writes.h"

#include "gossip/services/written.h"
#include "gossip/services/trips.h"

#define VALUES_US 1000000 /* after this wait a ghost on the peer is enough, since a read fetches its value */
#define PATIENCE_US 30000000
#define ASK_AGAIN_US 20000 /* a question or its answer may be lost */

struct relayed_writes {
    uint64_t *shards;        /* bitmap of the shards that relayed writes have changed; NULL: none */
    uint64_t *unmarked;      /* the shards of `first` that have no mark yet; NULL: none */
    struct buf first, later; /* replies that wait for `marks`, and those behind them */
    struct buf marks;
    struct written *written, *awaited; /* the writes of `shards`, and those of `marks`; may be NULL */
    struct relayed_writes *taken;      /* list of the writes taken from shares */
    uint32_t peers;
    int64_t since_us, ask_us, values_us;
};

static size_t bitmap_words(const struct node *node) { return (node->shard_count + 63) / 64; }

static struct relayed_writes *writes_of(const struct node *node, struct relayed_writes **at) {
    if (!*at) *at = mem_zero(1, sizeof(struct relayed_writes));
    struct relayed_writes *d = *at;
    if (!d->shards) d->shards = mem_zero(bitmap_words(node), sizeof *d->shards);
    return d;
}

void relayed_writes_note(struct relayed_writes **of_share, const struct session *s) {
    if (!s->routing->remote.hops || !s->wrote) return;
    struct relayed_writes *d = writes_of(s->host->node, of_share);
    for (uint32_t shard = 0; session_next_written(s, SINCE_WAIT, &shard); shard++) d->shards[shard / 64] |= UINT64_C(1) << shard % 64;
    written_take(s->host->node->gossip, &d->written, s->written);
}

void relayed_writes_take(struct downstream *whole, struct relayed_writes **of_share) {
    struct relayed_writes *from = *of_share, *to = from ? writes_of(whole->worker->host->node, &whole->relayed) : NULL;
    if (!from) return;
    from->taken = to->taken;
    to->taken = from;
    *of_share = NULL;
}

/* Only in the serving thread, since written_take may lock gossip. */
static void merge_taken(struct node *node, struct relayed_writes *d) {
    for (struct relayed_writes *from = d->taken; from; from = from->taken) {
        for (size_t i = 0; i < bitmap_words(node); i++) d->shards[i] |= from->shards[i];
        written_take(node->gossip, &d->written, from->written);
    }
    relayed_writes_free(d->taken);
    d->taken = NULL;
}

bool relayed_writes_wait(const struct downstream *peer) {
    const struct relayed_writes *d = peer->relayed;
    return d && (d->shards || d->first.len);
}

void relayed_writes_free(struct relayed_writes *list) {
    for (struct relayed_writes *d = list, *next; d; d = next) {
        next = d->taken;
        mem_free(d->shards);
        mem_free(d->unmarked);
        mem_free(d->written);
        mem_free(d->awaited);
        buf_fini(&d->first);
        buf_fini(&d->later);
        buf_fini(&d->marks);
        mem_free(d);
    }
}

static uint32_t count_peers(struct gossip *gossip) {
    size_t room = gossip_members(gossip, NULL, 0);
    struct member_info *members = mem_alloc(room * sizeof *members);
    size_t count = gossip_members(gossip, members, room);
    uint32_t up = 0;
    for (size_t i = 0; i < count && i < room; i++) up += members[i].status == MEMBER_UP;
    mem_free(members);
    return up;
}

static const struct gossip_mark *awaited(const struct relayed_writes *d) { return (const struct gossip_mark *)(const void *)d->marks.data; }
static size_t count_marks(const struct relayed_writes *d) { return d->marks.len / sizeof(struct gossip_mark); }

/* False: a slow script holds a shard. */
static bool take_marks(struct node *node, struct relayed_writes *d) {
    uint64_t incarnation = gossip_self(node->gossip).incarnation;
    d->marks.len = 0;
    for (uint32_t shard = 0; shard < node->shard_count; shard++) {
        if (!(d->unmarked[shard / 64] >> shard % 64 & 1)) continue;
        if (!node_enter(node, shard)) return false;
        buf_put(&d->marks, &(struct gossip_mark){shard, shard_own(node->shards[shard]), incarnation}, sizeof(struct gossip_mark));
        node_unlock(node, shard);
    }
    mem_free(d->unmarked);
    d->unmarked = NULL;
    gossip_request_marks(node->gossip, awaited(d), count_marks(d));
    return true;
}

static void begin(struct node *node, struct relayed_writes *d, int64_t now_us) {
    mem_free(d->unmarked);
    d->unmarked = d->shards;
    d->shards = NULL;
    mem_free(d->awaited);
    d->awaited = d->written;
    d->written = NULL;
    d->values_us = 0;
    d->peers = count_peers(node->gossip);
    d->since_us = now_us;
    d->ask_us = now_us + ASK_AGAIN_US;
}

static bool has_spread(struct node *node, struct relayed_writes *d, int64_t now_us) {
    if (!d->peers) return true;
    if (d->unmarked && !take_marks(node, d)) return false;
    struct awaited_writes writes = {awaited(d), count_marks(d), d->awaited, false};
    bool needs_values = now_us < d->since_us + VALUES_US + 2 * gossip_trip_us(node->gossip);
    bool has_values = !needs_values || gossip_count_holders(node->gossip, &writes) >= d->peers;
    if (has_values && gossip_all_have_applied(node->gossip, writes.marks, writes.count)) return true;
    if (now_us >= d->values_us) d->values_us = now_us + gossip_request_values(node->gossip, &writes, true);
    if (now_us >= d->ask_us) {
        gossip_request_acks(node->gossip);
        d->ask_us = INT64_MAX;
    }
    return false;
}

/* Replies wait in two buffers, so that a stream of relayed writes cannot delay the oldest for ever. */
bool relayed_writes_hold(struct node *node, struct downstream *peer, int64_t now_us) {
    struct relayed_writes *d = peer->relayed;
    if (!relayed_writes_wait(peer)) return false;
    merge_taken(node, d);
    buf_pour(&peer->out, &d->later);
    while (!d->first.len || has_spread(node, d, now_us)) {
        buf_pour(&d->first, &peer->out);
        buf_fini(&d->marks);
        if (!d->shards) {
            buf_pour(&d->later, &peer->out);
            peer->held_bytes = 0;
            return false;
        }
        buf_pour(&d->later, &d->first);
        begin(node, d, now_us);
    }
    peer->has_failed |= now_us > d->since_us + PATIENCE_US;
    peer->held_bytes = d->first.len + d->later.len;
    return true;
}
