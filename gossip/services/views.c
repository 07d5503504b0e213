/* Asks the other nodes whom they hear, for people who look at the cluster. A node knows by itself only whom it hears.
 *
 *   VIEWS := 0                                          what do you see?
 *          | 1 count number* count node*                what I tell of myself (config.report), and the members that I do not hear
 *
 * A node asks only while somebody looks: gossip_look says so, and holds for LOOKED_MS. The more members there are, the more seldom it
 * asks, so that a node gets about ANSWERS_A_SECOND. */
#include "gossip/services/services.h"

#define LOOKED_MS 5000
#define ANSWERS_A_SECOND 50

void gossip_look(struct gossip *g) {
    struct now now = g->config.clock.now(g->config.clock.self);
    int64_t before_us = atomic_exchange(&g->services->views.until_us, now.mono_us + LOOKED_MS * MS);
    if (before_us < now.mono_us) wake_sleeper(g);
}

/* ------------------------------------------------------------------- asking */

static void ask(struct gossip *g) {
    struct member *asked[MEMBERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < g->member_count; i++)
        if (g->members[i]->up && member_counts(g->members[i])) asked[count++] = g->members[i];
    if (!count) return;
    struct wire_writer w;
    message_begin(g, &w, MESSAGE_VIEWS);
    wire_u64(&w, 0);
    transfer_send_some(g, asked, count, &w);
}

int64_t views_tick(struct gossip *g) {
    if (atomic_load_explicit(&g->services->views.until_us, memory_order_relaxed) <= g->now.mono_us) return INT64_MAX;
    if (g->now.mono_us < g->services->views.next_us) return g->services->views.next_us;
    int64_t wait_ms = (int64_t)g->member_count * 1000 / ANSWERS_A_SECOND;
    if (wait_ms < g->config.heartbeat_ms) wait_ms = g->config.heartbeat_ms;
    g->services->views.next_us = g->now.mono_us + wait_ms * MS;
    ask(g);
    return g->services->views.next_us;
}

/* ---------------------------------------------------------------- answering */

static void put_numbers(struct wire_writer *w, const uint64_t *numbers, size_t count) {
    wire_u64(w, count);
    for (size_t i = 0; i < count; i++) wire_u64(w, numbers[i]);
}

static void answer(struct gossip *g, struct member *to) {
    uint64_t report[GOSSIP_REPORT_MAX], unheard[MEMBERS_MAX];
    size_t told = g->config.report ? g->config.report(g->config.applied.self, report) : 0, count = 0;
    struct wire_writer w;
    if (!to->up) return;
    for (uint32_t i = 0; i < g->member_count; i++)
        if (member_counts(g->members[i]) && !member_is_heard(g, g->members[i])) unheard[count++] = g->members[i]->id.node;
    message_begin(g, &w, MESSAGE_VIEWS);
    wire_u64(&w, 1);
    put_numbers(&w, report, told);
    put_numbers(&w, unheard, count);
    transfer_send(g, to, &w);
}

/* Appends the count and the numbers. False: there are more than `max`, or they are malformed. */
static bool take_numbers(struct wire_reader *r, uint64_t max, struct buf *out) {
    uint64_t count = wire_read_u64(r);
    if (count > max) r->bad = true;
    buf_put(out, &count, sizeof count);
    for (uint64_t i = 0; i < count && !r->bad; i++) {
        uint64_t number = wire_read_u64(r);
        buf_put(out, &number, sizeof number);
    }
    return !r->bad;
}

void views_read(struct gossip *g, struct wire_reader *r, struct member *from) {
    uint64_t answers = wire_read_u64(r);
    struct buf view = {0};
    if (answers > 1) r->bad = true;
    if (!answers && !r->bad) answer(g, from);
    if (answers && !r->bad && take_numbers(r, GOSSIP_REPORT_MAX, &view) && take_numbers(r, MEMBERS_MAX, &view)) {
        struct buf old = from->services->view.seen;
        from->services->view.seen = view;
        from->services->view.at_us = g->now.mono_us;
        view = old;
    }
    buf_fini(&view);
}

void views_end(struct gossip *g, struct member *m) {
    (void)g;
    buf_fini(&m->services->view.seen);
}

void gossip_views(struct gossip *g, void (*visit)(void *arg, const struct gossip_view *view), void *arg) {
    pthread_mutex_lock(&g->lock);
    int64_t now_us = g->config.clock.now(g->config.clock.self).mono_us;
    for (uint32_t i = 0; i < g->member_count; i++) {
        const struct member *m = g->members[i];
        if (!m->services->view.seen.len) continue;
        const uint64_t *report = (const uint64_t *)(const void *)m->services->view.seen.data, *unheard = report + 1 + report[0];
        struct gossip_view view = {.node = m->id.node, .age_ms = (now_us - m->services->view.at_us) / MS, .report = report + 1, .report_count = report[0],
                                   .unheard = unheard + 1, .unheard_count = unheard[0]};
        visit(arg, &view);
    }
    pthread_mutex_unlock(&g->lock);
}
