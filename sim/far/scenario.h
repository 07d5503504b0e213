/* The state of a run of pages. Only the files of this folder include this header.
 *
 *   0 s             START_US        LOAD_US       OUTAGE_US                      LOAD_US + load_ms
 *   nodes meet      small writes    pages, too    a partition or foreign traffic    writes end, and all pages must arrive
 *
 * Each key has one writer, and each value ends with the number of its write. So a read tells since when its value is out of date. */
#ifndef ANNEAL_SIM_FAR_SCENARIO_H
#define ANNEAL_SIM_FAR_SCENARIO_H

#include "sim/connection/connection.h"
#include "sim/far/far.h"
#include "sim/world/bandwidth.h"

#define SECOND_US INT64_C(1000000)
#define START_US (6 * SECOND_US)
#define LOAD_US (8 * SECOND_US)
#define OUTAGE_US (11 * SECOND_US)
#define STEP_US 2000
#define NEVER_US (INT64_MAX / 2)
#define NUMBER_DIGITS 8
#define NAME_BYTES 24

enum promise {
    PROMISE_ANSWER,
    PROMISE_IN_TIME,
    PROMISE_NOT_STALE,
    PROMISE_CATCH_UP,
    PROMISE_BYTES,
    PROMISE_TIME,
    PROMISE_LAST_WRITER,
    PROMISE_ALIVE,
    PROMISE_PULLS
};
enum change { CHANGE_DEL, CHANGE_PURGE, CHANGE_EXPIRE, CHANGE_REVOKE, CHANGE_SMALL, CHANGE_PAGE, CHANGES };

/* Writes are numbered from 1. The number 0 stands for no write, and for a miss. */
struct write {
    enum change change;
    char key[NAME_BYTES], field[NAME_BYTES]; /* the field of a string is "" */
    uint32_t writer, previous, next;         /* the last two are writes of the same key and field */
    uint32_t appends;                        /* since the last SET */
    int64_t at_us;
    size_t len, packed_len;
    uint64_t hash;
    int64_t carried_us[WORLD_REGIONS_MAX]; /* see traffic.c; NEVER_US until then */
};

struct site {
    struct config *config; /* NULL: the node has not started */
    struct host host;
    struct worker worker;
    struct connection prompt, patient; /* only the second waits for values */
    int64_t started_us, ready_us;      /* NEVER_US until then */
    uint32_t visited;                  /* the page that `patient` waits for */
    uint64_t pulls_failed;
};

struct scenario {
    uint64_t seed;
    const struct swarm *swarm;
    struct world *world;
    struct rng rng;
    bool is_verbose;
    unsigned broken; /* a bit for each promise */
    uint32_t nodes, regions;
    int64_t now_us, outage_end_us; /* 0: the run has no outage */
    struct site *sites;
    struct buf writes;
    struct writers *writers;
    struct readers *readers;
    struct traffic *traffic;
    struct far_counts counts;
};

static inline uint32_t write_count(const struct scenario *s) { return (uint32_t)(s->writes.len / sizeof(struct write)); }
static inline struct write *write_at(const struct scenario *s, uint32_t number) {
    return (struct write *)(void *)s->writes.data + number - 1;
}
static inline uint32_t scenario_draw(struct scenario *s, int64_t below) { return (uint32_t)rng_below(&s->rng, (uint64_t)below); }
static inline bool site_is_small(const struct scenario *s, uint32_t index) { return s->swarm->small_bytes && index + 1 == s->nodes; }
static inline bool site_is_ready(const struct scenario *s, uint32_t index) { return s->sites[index].ready_us != NEVER_US; }
static inline int64_t later_of(int64_t a_us, int64_t b_us) { return a_us > b_us ? a_us : b_us; }

/* far.c. Prints the first failure of each promise. The run goes on, so that its figures are complete. */
void scenario_fail(struct scenario *s, enum promise promise, const char *format, ...) __attribute__((format(printf, 3, 4)));
int64_t scenario_recovered_us(const struct scenario *s); /* from then on, the outage explains no delay of small writes */

/* sites.c: the servers. A command ends with NULL. Replies last until the next call. */
void sites_step(struct scenario *s);
void sites_close(struct scenario *s);
struct bytes site_ask(struct scenario *s, uint32_t index, const char *const *argv);
bool site_await(struct scenario *s, uint32_t index, const char *const *argv, struct bytes *reply); /* false: call it again, without argv */

/* writers.c */
void writers_open(struct scenario *s);
void writers_step(struct scenario *s);
void writers_close(struct scenario *s);

/* readers.c */
void readers_open(struct scenario *s);
void readers_expect(struct scenario *s, uint32_t number);
void readers_step(struct scenario *s);
bool readers_are_done(const struct scenario *s);
void readers_close(struct scenario *s);

/* traffic.c */
void traffic_open(struct scenario *s);
void traffic_written(struct scenario *s, const struct write *w);
void traffic_visited(struct scenario *s, uint32_t index, const struct write *w);
void traffic_step(struct scenario *s);
void traffic_close(struct scenario *s);

#endif
