/* Two walks over all copies in the background: one checks the suspect ones, and one reports their use. */
#include "net/leaf/copies/state.h"

#define CHECKS_OPEN_MAX 512U /* a client's miss waits behind at most this many checks */
#define CHECK_VISITS_AT_ONCE 16384U
#define CHECKS_AGAIN_US SECOND_US /* the retry interval for failed checks */
#define COOLING_US (30 * SECOND_US)
#define USES_US_LEAST (SECOND_US / 2)
#define USED_BYTES_A_SECOND 8192U /* an average. A full member must learn of a use before it evicts the key */
#define USE_VISITS_A_TICK 2048U
#define USED_BYTES_A_TICK 2048U

static const uint8_t LEAST_USES_BY_PASS[] = {COPY_USES_MAX, 1, 0};

static void check(struct copies *all, struct copy *c, const void *arg) {
    (void)arg;
    if (c->state == STATE_SUSPECT && !copy_is_silent(all, c) && !c->fetch && c->uses >= LEAST_USES_BY_PASS[all->checks.pass])
        fetches_begin(all, c, FETCH_CHECK);
}

void sweep_restart_checks(struct copies *all) { memset(&all->checks, 0, sizeof all->checks); }

static bool may_check(const struct copies *all, int64_t now_us) {
    return all->counts.suspect_copies && now_us >= all->checks.due_us && all->fetches.count < CHECKS_OPEN_MAX && fetches_have_room(all);
}

void sweep_checks(struct copies *all, int64_t now_us) {
    for (size_t visits = 0; visits < CHECK_VISITS_AT_ONCE && may_check(all, now_us);) {
        visits += copies_visit_some(all, &all->checks.at, check, NULL);
        fetches_flush(all);
        if (all->checks.at.shard < all->node->shard_count) continue;
        all->checks.at.shard = 0;
        all->checks.pass = (all->checks.pass + 1) % sizeof LEAST_USES_BY_PASS;
        if (!all->checks.pass) all->checks.due_us = now_us + CHECKS_AGAIN_US;
    }
}

/* Unread copies cool down, and invalid ones are then removed, so that deleted values do not stay in a leaf that has room. */
static void report_use(struct copies *all, struct copy *c, const void *arg) {
    struct buf *frame = *(struct buf *const *)arg;
    if (c->is_used && c->uses && c->content == CONTENT_VALUE && c->state == STATE_VALID) {
        pack_number(frame, COPY_USED);
        copy_pack_key(c, frame);
    }
    bool was_used = c->was_used || c->is_used;
    c->was_used = was_used && !all->uses.cools;
    c->is_used = false;
    if (was_used || !all->uses.cools) return;
    if (c->uses)
        c->uses--;
    else if (c->state == STATE_INVALID && !copy_is_pinned(c))
        copy_remove(all, c);
}

static void plan_next_sweep(struct copies *all, int64_t now_us) {
    int64_t pause_us = (int64_t)(all->uses.sent_bytes * SECOND_US / USED_BYTES_A_SECOND);
    if (all->uses.cools || !all->uses.cooled_us) all->uses.cooled_us = now_us;
    all->uses.at.shard = 0;
    all->uses.sent_bytes = 0;
    all->uses.due_us = now_us + max_i64(USES_US_LEAST, min_i64(pause_us, COOLING_US));
    all->uses.cools = all->uses.due_us - all->uses.cooled_us >= COOLING_US;
}

void sweep_uses(struct copies *all, int64_t now_us) {
    struct buf frame = {0}, *out = &frame;
    if (!copies_are_online(all)) return;
    for (size_t visits = 0; now_us >= all->uses.due_us && visits < USE_VISITS_A_TICK && frame.len < USED_BYTES_A_TICK;) {
        size_t before = frame.len;
        visits += copies_visit_some(all, &all->uses.at, report_use, &out);
        all->uses.sent_bytes += frame.len - before;
        if (all->uses.at.shard >= all->node->shard_count) plan_next_sweep(all, now_us);
    }
    if (frame.len) upstream_send(all->host->upstream, all->connection, LEAF_COPIES, LANE_BULK, buf_bytes(&frame));
    buf_fini(&frame);
}
