/* The checks of large values, after the faults. They count the bytes that one leaf receives. */
#include "sim/leaves/edge.h"
#include "net/leaf/driver.h"

#define PAGES 8U
#define PAGE_BYTES 70000U /* hexadecimal digits, which shrink to about half */
#define READ_PAGES "MGET page:l0 page:l1 page:l2 page:l3 page:l4 page:l5 page:l6 page:l7"
#define WRITE_PAGE "EVAL local\tt={}for\ti=1,%u\tdo\tt[i]=redis.sha1hex(ARGV[1]..i)end;return(redis.call('SET',KEYS[1],table.concat(t))) 1"

static void write_page(struct sim_leaf *l, unsigned page, unsigned version) {
    struct bytes reply = calm_ask(l->edge->trial, l->upstream, WRITE_PAGE " page:l%u %u", PAGE_BYTES / 40, page, version);
    calm_expect(l->edge->trial, reply, "+OK", "for a large page");
}

static void let_arrive(struct sim_leaf *l) {
    int64_t end_us = edge_now(l->edge) + 60 * SECOND_US;
    do edge_pass(l->edge, SECOND_US / 5 + 4 * edge_trip_us(l->edge));
    while (!l->edge->trial->has_failed && edge_now(l->edge) < end_us && upstream_is_busy(l->host.upstream));
}

static void expect_bytes(const struct sim_leaf *l, uint64_t before, uint64_t most, const char *what) {
    if (l->received_bytes - before > most)
        trial_fail(l->edge->trial, "%s has received %llu bytes for %s", l->site.name, (unsigned long long)(l->received_bytes - before),
                   what);
}

static void expect_hit(struct sim_leaf *l, const char *words, const char *what) {
    int64_t start_us = edge_now(l->edge);
    if (sim_leaf_ask(l, "%s", words).len < PAGE_BYTES || edge_now(l->edge) != start_us)
        trial_fail(l->edge->trial, "%s has no copy of %s", l->site.name, what);
}

static void hang_up(void *connection) { connection_close(connection); }

static void check_abandoned(struct sim_leaf *l) {
    uint64_t before = l->received_bytes;
    for (unsigned i = 0; i < 2; i++) {
        sim_leaf_send(l, READ_PAGES);
        memory_run(l->memory, hang_up, &l->own);
        let_arrive(l);
    }
    expect_hit(l, READ_PAGES, "pages whose clients keep hanging up");
    expect_bytes(l, before, PAGES * PAGE_BYTES * 3 / 4, "pages that can be compressed");
}

static void check_changing(struct edge *e, struct sim_leaf *l) {
    for (unsigned i = 1; i <= 4; i++) {
        write_page(l, 0, i);
        let_arrive(l);
        uint64_t before = l->received_bytes;
        calm_expect(e->trial, sim_leaf_ask(l, "STRLEN page:l0"), ":70000", "for a large page");
        if (i > 2) expect_bytes(l, before, PAGE_BYTES / 4, "the length of a page that keeps changing");
    }
    for (unsigned i = 0; i < 2; i++) {
        sim_leaf_ask(l, "GET page:l0");
        let_arrive(l);
    }
    expect_hit(l, "GET page:l0", "a page that is read whole again");
}

void edge_check_large(struct edge *e, struct sim_leaf *l) {
    if (e->swarm->rooms || e->swarm->caps || e->swarm->ssds) return; /* their members have no room for the pages */
    calm_ask(e->trial, l->upstream, "SELECT 0");
    for (unsigned i = 0; i < PAGES; i++) write_page(l, i, 0);
    calm_await(e->trial, "the large pages");
    check_abandoned(l);
    check_changing(e, l);
    e->counts.large++;
}
