/* Pulls between the replicas of lattice_nodes.h, whole or piece by piece. */
#ifndef ANNEAL_TEST_LATTICE_PULL_H
#define ANNEAL_TEST_LATTICE_PULL_H

#include "test/unit/exchange.h"
#include "test/unit/lattice_nodes.h"

struct pull {
    int from, to;
    struct shard_summary asked, seen;
    struct buf rest;
    struct shard *gathered;
    size_t pieces;
};

/* `value_bytes` is as in struct shard_summary. */
static inline struct pull pull_begin(int from, int to, uint64_t value_bytes) {
    struct pull p = {.from = from, .to = to};
    shard_summarise(node[to], true, &p.asked);
    exchange_summary(cast.replicas[to], &p.asked, cast.replicas[from], &p.seen);
    p.seen.value_bytes = value_bytes;
    return p;
}

/* Carries one piece. False: it was the last one, and the pull has ended. */
static inline bool pull_next(struct pull *p, size_t bytes) {
    struct wire_writer w;
    wire_init(&w, cast.replicas[p->from]);
    assert_int_equal(shard_write_piece(node[p->from], &w, &p->seen, &p->rest, bytes), STATUS_OK);
    struct buf piece = finished(&w);
    struct wire_reader r = opened(p->to, &piece);
    bool goes_on = p->rest.len;
    if (goes_on) assert_int_equal(shard_read_piece(node[p->to], &r, &p->gathered), STATUS_OK);
    if (!goes_on) assert_int_equal(shard_read_last_piece(node[p->to], &r, &p->asked, p->gathered, now), STATUS_OK);
    assert_true(++p->pieces < 10000);
    wire_close(&r);
    buf_fini(&piece);
    if (goes_on) return true;
    if (p->gathered) shard_free(p->gathered);
    shard_summary_fini(&p->asked);
    shard_summary_fini(&p->seen);
    buf_fini(&p->rest);
    return false;
}

static inline void pull_all(int from, int to) {
    struct pull p = pull_begin(from, to, 0);
    assert_false(pull_next(&p, SIZE_MAX));
}

#endif
