/* Checks job queues: streams that consumer groups read on all nodes.
 *
 * Each job has a number of its own. Clients add jobs, take them with XREADGROUP or XAUTOCLAIM, and acknowledge most of those that they got.
 * The promise: every job that is still in its stream when all faults are over has been delivered to a client, or is delivered now. And once
 * all are acknowledged, none is pending on any node.
 *
 * FLUSHALL removes groups while others still read them, and a flipped bit on a disk may lose any write. After those, no job is checked. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "sim/judges/run.h"

#define QUEUES 2u

struct got {
    char id[48];
    uint32_t number;
};

/* Reads the next job from a reply, in which it stands as: id, "n", number. */
static bool next_job(struct bytes *reply, struct got *out) {
    char text[48], before[48] = "";
    while (next_text(reply, text, sizeof text)) {
        if (strcmp(text, "n") == 0 && next_text(reply, text, sizeof text)) {
            memcpy(out->id, before, sizeof before);
            out->number = (uint32_t)atoi(text);
            return true;
        }
        memcpy(before, text, sizeof text);
    }
    return false;
}

static struct bytes create(struct run *r, uint32_t index, const char *key) {
    return client_ask(r, index, 6, (const char *[]){"XGROUP", "CREATE", key, "workers", "0", "MKSTREAM"});
}

/* Notes the jobs of a reply, and acknowledges so many percent of them. Returns how many jobs there were. */
static uint32_t receive(struct run *r, uint32_t index, const char *key, struct bytes reply, unsigned percent) {
    struct buf copy = {0};
    struct got got;
    uint32_t count = 0;
    buf_put_bytes(&copy, reply); /* it is gone with the next command */
    for (struct bytes rest = buf_bytes(&copy); next_job(&rest, &got); count++) {
        assert(got.number < r->jobs.count);
        r->counts.jobs_again += r->jobs.delivered[got.number];
        r->jobs.delivered[got.number] = true;
        if (rng_percent(world_rng(r->world), percent)) client_ask(r, index, 4, (const char *[]){"XACK", key, "workers", got.id});
    }
    r->counts.jobs += count;
    buf_fini(&copy);
    return count;
}

void jobs_hear(struct run *r, struct bytes reply) {
    for (struct got got; next_job(&reply, &got);) {
        assert(got.number < r->jobs.count);
        r->jobs.delivered[got.number] = true;
    }
}

static void add_job(struct run *r, uint32_t index, const char *key) {
    char number[16];
    if (r->jobs.count == JOBS_MAX) return;
    snprintf(number, sizeof number, "%u", r->jobs.count++);
    client_ask(r, index, 5, (const char *[]){"XADD", key, "*", "n", number});
}

void jobs_act(struct run *r, uint32_t index) {
    struct rng *rng = world_rng(r->world);
    uint64_t what = rng_below(rng, 100);
    char key[16], consumer[16], count[16];
    name_key(key, sizeof key, 'j', rng_below(rng, QUEUES));
    name_key(consumer, sizeof consumer, 'c', index);
    snprintf(count, sizeof count, "%u", 1 + (unsigned)rng_below(rng, 5));
    if (what < 45) {
        add_job(r, index, key);
    } else if (what < 90) {
        struct bytes reply =
            client_ask(r, index, 9, (const char *[]){"XREADGROUP", "GROUP", "workers", consumer, "COUNT", count, "STREAMS", key, ">"});
        if (reply.len > 8 && !memcmp(reply.data, "-NOGROUP", 8)) create(r, index, key);
        else receive(r, index, key, reply, 80);
    } else {
        receive(r, index, key, client_ask(r, index, 8, (const char *[]){"XAUTOCLAIM", key, "workers", consumer, "0", "0", "COUNT", count}), 80);
    }
}

/* Takes and acknowledges all that is left of a queue. A node whose disk had failed refuses writes for another moment. */
static void drain(struct run *r, const char *key) {
    for (int i = 0; i < 100 && was_in_doubt(create(r, 0, key)); i++) world_run(r->world, world_now_us(r->world) + 500000);
    const char *take[] = {"XREADGROUP", "GROUP", "workers", "last", "COUNT", "50", "STREAMS", key, ">"};
    const char *claim[] = {"XAUTOCLAIM", key, "workers", "last", "0", "0", "COUNT", "50"};
    while (receive(r, 0, key, client_ask(r, 0, 9, take), 100)) {}
    while (receive(r, 0, key, client_ask(r, 0, 8, claim), 100)) {}
}

/* Acknowledges the jobs that were lost with all nodes that had them. No worker can claim them any more. */
static void acknowledge_lost(struct run *r, const char *key) {
    struct buf copy = {0};
    char id[48], rest[48], found[48];
    buf_put_bytes(&copy, client_ask(r, 0, 6, (const char *[]){"XPENDING", key, "workers", "-", "+", "100000"}));
    for (struct bytes reply = buf_bytes(&copy); next_text(&reply, id, sizeof id);) {
        for (int i = 0; i < 3; i++) next_text(&reply, rest, sizeof rest); /* the consumer, and two numbers */
        struct bytes entry = client_ask(r, 0, 4, (const char *[]){"XRANGE", key, id, id});
        bool exists = next_text(&entry, found, sizeof found);
        if (excuse(EXCUSE_JOB_LOST, !exists)) client_ask(r, 0, 4, (const char *[]){"XACK", key, "workers", id});
    }
    buf_fini(&copy);
}

static void check_delivered(struct run *r, const char *key) {
    struct buf copy = {0};
    struct got got;
    buf_put_bytes(&copy, client_ask(r, 0, 4, (const char *[]){"XRANGE", key, "-", "+"}));
    for (struct bytes rest = buf_bytes(&copy); next_job(&rest, &got);)
        if (!r->jobs.delivered[got.number]) run_fail(r, 0, "job %u in %s, with id %s, was delivered to nobody", got.number, key, got.id);
    buf_fini(&copy);
}

bool jobs_drain(struct run *r) {
    char key[16];
    if (!r->jobs.count || excuse(EXCUSE_RUN_WITH_FLUSH, r->counts.flushes) || excuse(EXCUSE_BIT_FLIP, r->swarm.rots)) return false;
    for (uint32_t i = 0; i < QUEUES && !r->failed; i++) {
        name_key(key, sizeof key, 'j', i);
        drain(r, key);
        acknowledge_lost(r, key);
        check_delivered(r, key);
    }
    return true;
}

void jobs_check(struct run *r, uint32_t index) {
    char key[16], pending[48] = "";
    for (uint32_t i = 0; i < QUEUES; i++) {
        name_key(key, sizeof key, 'j', i);
        struct bytes reply = client_ask(r, index, 3, (const char *[]){"XPENDING", key, "workers"});
        next_text(&reply, pending, sizeof pending);
        if (strcmp(pending, "0") != 0) run_fail(r, index, "%s has pending entries after all were acknowledged: %s", key, pending);
    }
}
