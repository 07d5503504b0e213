#include "net/consensus/serving.h"

#include "net/consensus/replica.h"

struct served_node {
    struct downstream peer; /* must be first */
    struct share share;     /* zero until its first session */
    uint64_t unseen_busy;   /* BUSY items without a BUSY_SEEN */
    uint64_t busy_at;       /* peer.messages at the first of them */
};

static struct leader_serving *serving_of(struct node_runner *r) { return (void *)((char *)r - offsetof(struct leader_serving, runner)); }

static void log_outcome(struct share *share, const struct session *s, struct bytes outcome) {
    (void)s;
    if (outcome.len) batch_put(&serving_of(share->runner)->outcomes, PART_OUTCOME, outcome);
}

static void tell_busy(struct node_runner *r, enum busy busy) {
    struct leader_serving *l = serving_of(r);
    if (l->busy == busy) return;
    l->busy = busy;
    for (struct downstream *peer = l->downstreams.first; peer; peer = peer->next) {
        struct served_node *n = (struct served_node *)peer;
        if (peer->stage != DOWNSTREAM_WELCOME) continue;
        if (busy && !n->unseen_busy++) n->busy_at = peer->messages;
        downstream_send_at_once(peer, ITEM_BUSY, busy, peer->messages);
    }
}

static void take_busy_seen(struct downstreams *peers, struct downstream *peer, enum forwarding_item item, struct unpacker *u) {
    struct served_node *n = (struct served_node *)peer;
    (void)peers;
    if (item != ITEM_BUSY_SEEN) unpack_fail(u);
    n->unseen_busy -= n->unseen_busy > 0;
    share_drop_long_requests(&n->share); /* the downstream has refused those that it was still sending */
}

static bool run_items(struct downstreams *peers, struct downstream *peer, const struct session_items *items) {
    struct served_node *n = (struct served_node *)peer;
    if (!n->share.whole) n->share = (struct share){.runner = &((struct leader_serving *)peers)->runner, .whole = peer};
    fifo_add(&n->share.runner->shares, &n->share.link, &n->share);
    n->share.drops_requests = n->unseen_busy && peer->messages > n->busy_at;
    return share_take(&n->share, items);
}

static void retire(struct downstreams *peers, struct downstream *peer) {
    struct served_node *n = (struct served_node *)peer;
    (void)peers;
    if (n->share.whole) share_fini(&n->share);
    downstream_free(peer);
}

int64_t leader_serving_step(struct leader_serving *l, struct mailbox *mail, int64_t now_us) {
    for (struct downstream *peer = l->downstreams.first; peer; peer = peer->next) downstream_count_unsent(peer);
    if (mail) downstreams_take_mail(&l->downstreams, mail);
    int64_t due_us = node_runner_step(&l->runner, now_us);
    for (const struct fifo_link *link = l->runner.shares.first; link; link = link->behind) {
        struct share *share = link->item;
        buf_pour(&share->out, &share->whole->out);
        share_count_unsent(share);
    }
    return due_us;
}

void leader_serving_init(struct leader_serving *l, struct host *h, void (*follow_wants)(struct downstreams *peers)) {
    *l = (struct leader_serving){.downstreams = {.owner = &l->owner, .worker = &l->runner.base.worker},
                                 .owner = {sizeof(struct served_node), run_items, take_busy_seen, follow_wants, retire},
                                 .runner = {.note_reply = log_outcome, .note_busy = tell_busy}};
    worker_init(&l->runner.base.worker, h);
}

void leader_serving_fini(struct leader_serving *l) {
    downstreams_fini(&l->downstreams);
    node_runner_fini(&l->runner);
    buf_fini(&l->outcomes);
}
