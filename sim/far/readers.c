/* The clients that read, and the promises about what they see.
 *
 * After each write, all other nodes are read until the old value is gone, and after a page also until the new one is there. Other reads
 * pick keys at random, since an old value might come back later. */
#include <stdlib.h>

#include "sim/far/scenario.h"

#define IDLE_MARGIN_US 20000
#define LOADED_MARGIN_US 200000
#define CATCH_UP_MARGIN_US (5 * SECOND_US)
#define GIVE_UP_US (20 * SECOND_US) /* after a promise was broken */
#define CAUGHT_UP_US SECOND_US      /* for the figures: no page is missing that is older than this and three one-way delays */
#define PAGE_LOOK_US 20000
#define RANDOM_EVERY_US 20000
#define VISIT_EVERY_US 500000
#define RECENT_WRITES 100

enum { FIGURE_IDLE = CHANGES, FIGURE_OUTAGE, FIGURE_ARRIVAL, FIGURES };
static const char *const FIGURE_NAMES[FIGURES] = {"DEL",
                                                  "PURGE",
                                                  "PEXPIRE",
                                                  "REVOKE",
                                                  "small SET",
                                                  "rewrite of a page",
                                                  "all, on idle links",
                                                  "all, after the outage",
                                                  "value of a page"};

struct probe {
    uint32_t number, node;
    bool wants_page;
    int64_t next_us;
};

struct readers {
    struct buf probes;
    struct buf delays[FIGURES]; /* int64_t: beyond the one-way delay */
    int64_t behind_us;          /* when an old page was last missing */
    uint64_t visits_missed;
};

void readers_open(struct scenario *s) { s->readers = mem_zero(1, sizeof *s->readers); }

bool readers_are_done(const struct scenario *s) { return !s->readers->probes.len; }

static int64_t earliest_us(const struct scenario *s, const struct write *w, uint32_t node) {
    return w->at_us + swarm_far_us(s->swarm, w->writer, node);
}

static bool is_on_idle_link(const struct scenario *s, const struct write *w) { return w->at_us < LOAD_US && !s->swarm->late; }

static bool meets_outage(const struct scenario *s, const struct write *w, uint32_t node) {
    return earliest_us(s, w, node) + LOADED_MARGIN_US >= OUTAGE_US && w->at_us < scenario_recovered_us(s);
}

/* From then on, the node must not show what the write has replaced. */
static int64_t due_us(const struct scenario *s, const struct write *w, uint32_t node) {
    int64_t due = earliest_us(s, w, node) + (is_on_idle_link(s, w) ? IDLE_MARGIN_US : LOADED_MARGIN_US);
    return meets_outage(s, w, node) ? later_of(due, scenario_recovered_us(s)) : due;
}

static int64_t page_due_us(const struct scenario *s, const struct write *w, uint32_t node) {
    int64_t from_us = later_of(w->carried_us[swarm_region(s->swarm, node)], s->sites[node].started_us);
    return (from_us + CATCH_UP_MARGIN_US >= OUTAGE_US ? later_of(from_us, s->outage_end_us) : from_us) + CATCH_UP_MARGIN_US;
}

/* ------------------------------------------------------------------ reading */

static bool is_whole(const struct scenario *s, const struct write *w, struct bytes value) {
    for (;; w = write_at(s, w->previous)) {
        if (value.len < w->len) return false;
        value.len -= w->len;
        if (hash_content(bytes_of(value.data + value.len, w->len), 0) != w->hash) return false;
        if (!w->appends) return !value.len;
    }
}

/* Checks the reply to a read of the key of `asked`, and returns the write that it shows. */
static uint32_t judge_reply(struct scenario *s, uint32_t node, const struct write *asked, struct bytes reply) {
    if (reply_begins(reply, "$-1")) return 0;
    size_t len = reply_begins(reply, "$") ? strtoul((const char *)reply.data + 1, NULL, 10) : 0;
    const uint8_t *end = reply.data + reply.len - 2;
    uint32_t number = len < NUMBER_DIGITS ? 0 : (uint32_t)strtoul((const char *)end - NUMBER_DIGITS, NULL, 16);
    const struct write *w = number && number <= write_count(s) ? write_at(s, number) : NULL;
    if (!w || strcmp(w->key, asked->key) != 0 || strcmp(w->field, asked->field) != 0 || !is_whole(s, w, bytes_of(end - len, len))) {
        scenario_fail(s, PROMISE_ANSWER, "n%u shows a value of %s that no client has written", node, asked->key);
        return 0;
    }
    const struct write *next = w->next ? write_at(s, w->next) : NULL;
    if (next && s->now_us > due_us(s, next, node))
        scenario_fail(s, next->change == CHANGE_PAGE ? PROMISE_NOT_STALE : PROMISE_IN_TIME,
                      "n%u shows the old %s, %lld ms after the %s on n%u (write %u)", node, w->key,
                      (long long)(s->now_us - next->at_us) / 1000, FIGURE_NAMES[next->change], next->writer, w->next);
    return number;
}

#define READ_OF(w) ((const char *[]){*(w)->field ? "HGET" : "GET", (w)->key, *(w)->field ? (w)->field : NULL, NULL})

static uint32_t read_now(struct scenario *s, uint32_t node, const struct write *w) {
    return judge_reply(s, node, w, site_ask(s, node, READ_OF(w)));
}

static uint32_t any_recent(struct scenario *s) {
    return write_count(s) - scenario_draw(s, write_count(s) < RECENT_WRITES ? write_count(s) : RECENT_WRITES);
}

/* A client that waits for a page makes its node fetch the value. */
static void visit(struct scenario *s, uint32_t node) {
    struct site *site = &s->sites[node];
    struct bytes reply;
    bool begins = !site->visited;
    if (begins && s->now_us % VISIT_EVERY_US) return;
    uint32_t number = begins ? any_recent(s) : site->visited;
    const struct write *w = write_at(s, number);
    if (begins && (w->change != CHANGE_PAGE || w->next)) return;
    site->visited = site_await(s, node, begins ? READ_OF(w) : NULL, &reply) ? 0 : number;
    if (site->visited && begins) traffic_visited(s, node, w);
    if (site->visited) return;
    bool is_miss = !judge_reply(s, node, w, reply);
    s->counts.visits += !begins;
    s->readers->visits_missed += !begins && is_miss;
}

/* ------------------------------------------------------------------- probes */

void readers_expect(struct scenario *s, uint32_t number) {
    const struct write *w = write_at(s, number);
    for (uint32_t node = 0; node < s->nodes; node++) {
        struct probe probe = {number, node, false, earliest_us(s, w, node)};
        if (node == w->writer) continue;
        if (w->previous && site_is_ready(s, node)) buf_put(&s->readers->probes, &probe, sizeof probe);
        probe.wants_page = true;
        if (w->change == CHANGE_PAGE && !site_is_small(s, node)) buf_put(&s->readers->probes, &probe, sizeof probe);
    }
}

static void note_delay(struct scenario *s, const struct probe *p) {
    const struct write *w = write_at(s, p->number);
    int64_t delay_us = s->now_us - earliest_us(s, w, p->node);
    unsigned figure = is_on_idle_link(s, w) ? FIGURE_IDLE : (unsigned)w->change;
    if (swarm_region(s->swarm, w->writer) == swarm_region(s->swarm, p->node)) return;
    if (p->wants_page) {
        figure = FIGURE_ARRIVAL;
    } else if (meets_outage(s, w, p->node)) {
        if (s->now_us < s->outage_end_us) return;
        figure = FIGURE_OUTAGE;
        delay_us = s->now_us - later_of(s->outage_end_us, earliest_us(s, w, p->node));
    }
    s->counts.timed += !p->wants_page;
    buf_put(&s->readers->delays[figure], &delay_us, sizeof delay_us);
}

static bool shows_change(struct scenario *s, const struct probe *p) {
    const struct write *w = write_at(s, p->number);
    uint32_t shown = read_now(s, p->node, w);
    if (shown) return shown >= p->number;
    if (w->change != CHANGE_SMALL || site_is_small(s, p->node)) return true;
    if (s->now_us > due_us(s, w, p->node))
        scenario_fail(s, PROMISE_IN_TIME, "n%u misses the small value of %s (write %u)", p->node, w->key, p->number);
    return false;
}

static bool shows_page(struct scenario *s, const struct probe *p) {
    const struct write *w = write_at(s, p->number);
    if (site_is_ready(s, p->node) && read_now(s, p->node, w) >= p->number) return true;
    if (s->now_us > w->at_us + CAUGHT_UP_US + 3 * s->swarm->far_us) s->readers->behind_us = s->now_us;
    if (s->now_us > page_due_us(s, w, p->node))
        scenario_fail(s, PROMISE_CATCH_UP, "n%u %s %s (write %u) after %lld ms, and the link had room for it", p->node,
                      site_is_ready(s, p->node) ? "lacks" : "is not ready to show", w->key, p->number,
                      (long long)(s->now_us - w->at_us) / 1000);
    return false;
}

/* True: the probe has ended. An old probe looks seldom, but always when its time is over. */
static bool look(struct scenario *s, struct probe *p) {
    const struct write *w = write_at(s, p->number);
    if (p->wants_page && w->next) return true;
    int64_t due = p->wants_page ? page_due_us(s, w, p->node) : due_us(s, w, p->node);
    if ((p->wants_page ? shows_page(s, p) : shows_change(s, p)) || s->now_us > due + GIVE_UP_US) {
        note_delay(s, p);
        return true;
    }
    int64_t waited_us = s->now_us - earliest_us(s, w, p->node);
    p->next_us = s->now_us + (p->wants_page ? PAGE_LOOK_US : 0) + (waited_us < 4 * SECOND_US ? waited_us / 16 : SECOND_US / 4);
    if (s->now_us <= due && p->next_us > due) p->next_us = due + 1;
    return false;
}

void readers_step(struct scenario *s) {
    struct probe *probes = (void *)s->readers->probes.data;
    size_t count = s->readers->probes.len / sizeof *probes;
    for (size_t i = count; i--;)
        if (probes[i].next_us <= s->now_us && look(s, &probes[i])) probes[i] = probes[--count];
    s->readers->probes.len = count * sizeof *probes;
    if (s->now_us < START_US || s->now_us % RANDOM_EVERY_US) return;
    for (uint32_t node = 0; node < s->nodes; node++)
        if (site_is_ready(s, node) && s->swarm->page_visits) visit(s, node);
    uint32_t node = scenario_draw(s, s->nodes), number = scenario_draw(s, 2) ? any_recent(s) : 1 + scenario_draw(s, write_count(s));
    if (site_is_ready(s, node)) read_now(s, node, write_at(s, number));
}

/* ------------------------------------------------------------------ figures */

static int compare_delays(const void *a, const void *b) {
    return (*(const int64_t *)a > *(const int64_t *)b) - (*(const int64_t *)a < *(const int64_t *)b);
}

static void print_figures(const struct scenario *s) {
    printf("%-30s %7s %7s %7s %7s\n", "ms beyond the one-way delay", "count", "median", "p99", "most");
    for (unsigned figure = 0; figure < FIGURES; figure++) {
        int64_t *delays = (void *)s->readers->delays[figure].data;
        size_t count = s->readers->delays[figure].len / sizeof *delays;
        if (!count) continue;
        qsort(delays, count, sizeof *delays, compare_delays);
        printf("%-30s %7zu %7lld %7lld %7lld\n", FIGURE_NAMES[figure], count, (long long)delays[count / 2] / 1000,
               (long long)delays[count * 99 / 100] / 1000, (long long)delays[count - 1] / 1000);
    }
    int64_t since_us = s->outage_end_us ? s->outage_end_us : LOAD_US + 1000 * s->swarm->load_ms;
    printf("catch-up: %lld ms after the %s\n", (long long)later_of(0, s->readers->behind_us - since_us) / 1000,
           s->outage_end_us ? "outage" : "last write");
    if (s->counts.visits)
        printf("reads that waited: %llu, of which %llu missed\n", (unsigned long long)s->counts.visits,
               (unsigned long long)s->readers->visits_missed);
}

void readers_close(struct scenario *s) {
    if (s->swarm->measures || s->is_verbose) print_figures(s);
    for (unsigned figure = 0; figure < FIGURES; figure++) buf_fini(&s->readers->delays[figure]);
    buf_fini(&s->readers->probes);
    mem_free(s->readers);
}
