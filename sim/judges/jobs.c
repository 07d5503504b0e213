/* Checks job queues: streams that consumer groups read on all nodes.
 *
 * Each job has a number of its own. Clients add jobs, take them with XREADGROUP or XAUTOCLAIM, and acknowledge most of those that they got.
 * The promise: when all faults are over, every job that the nodes have applied is in its stream. It has been delivered to a client, or is delivered now. And once
 * all are acknowledged, none is pending on any node.
 *
 * A queue that was flushed or evicted gives way to a new one. A flipped bit on a disk may lose any write, so no job is checked after that. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "sim/judges/far_values.h"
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

static void name_queue(struct run *r, uint32_t index, uint64_t queue, char key[16]) {
    for (;; r->jobs.removed[queue]++) {
        name_key(key, 16, 'j', queue + (uint64_t)QUEUES * r->jobs.removed[queue]);
        if (!key_removed(r, index, key)) return;
    }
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
    const struct mutation *added = client_wrote(r, key_of(r, index, key));
    r->jobs.added[r->jobs.count - 1] = added ? added->number : 0;
}

void jobs_act(struct run *r, uint32_t index) {
    struct rng *rng = world_rng(r->world);
    uint64_t what = rng_below(rng, 100);
    char key[16], consumer[16], count[16];
    name_queue(r, index, rng_below(rng, QUEUES), key);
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

/* A delivery may have reached the nodes without its job, which no worker can claim then. check_delivered demands all other jobs. */
static void acknowledge_lost(struct run *r, const char *key) {
    struct buf copy = {0};
    char id[48], rest[48], found[48];
    buf_put_bytes(&copy, client_ask(r, 0, 6, (const char *[]){"XPENDING", key, "workers", "-", "+", "100000"}));
    for (struct bytes reply = buf_bytes(&copy); next_text(&reply, id, sizeof id);) {
        for (int i = 0; i < 3; i++) next_text(&reply, rest, sizeof rest); /* the consumer, and two numbers */
        struct bytes entry = client_ask(r, 0, 4, (const char *[]){"XRANGE", key, id, id});
        bool exists = next_text(&entry, found, sizeof found);
        if (!exists) client_ask(r, 0, 4, (const char *[]){"XACK", key, "workers", id});
    }
    buf_fini(&copy);
}

static void check_delivered(struct run *r, const char *key) {
    struct buf copy = {0};
    struct got got;
    bool is_there[JOBS_MAX] = {0};
    buf_put_bytes(&copy, client_ask(r, 0, 4, (const char *[]){"XRANGE", key, "-", "+"}));
    for (struct bytes rest = buf_bytes(&copy); next_job(&rest, &got); is_there[got.number] = true)
        if (!r->jobs.delivered[got.number]) run_fail(r, 0, "job %u in %s, with id %s, was delivered to nobody", got.number, key, got.id);
    buf_fini(&copy);
    for (uint32_t job = 0; job < r->jobs.count; job++) {
        const struct mutation *added = journal_at(r->jobs.added[job]);
        if (is_there[job] || !added || added->key != key_of(r, 0, key) || !journal_is_applied(added, world_node(r->world, 0))) continue;
        if (!far_value_was_lost(r, 0, key)) run_fail(r, 0, "job %u is missing in %s", job, key);
    }
}

uint32_t jobs_missing(struct run *r) {
    char key[16];
    uint32_t count = 0;
    for (uint32_t i = 0; i < QUEUES; i++) {
        name_queue(r, 0, i, key);
        JOURNAL_EACH (m, key_of(r, 0, key)) count += !journal_is_applied(m, world_node(r->world, 0));
    }
    return count;
}

bool jobs_drain(struct run *r) {
    char key[16];
    if (!r->jobs.count || excuse(EXCUSE_BIT_FLIP, r->swarm.rots)) return false;
    for (uint32_t i = 0; i < QUEUES && !r->failed; i++) {
        name_queue(r, 0, i, key);
        drain(r, key);
        acknowledge_lost(r, key);
        check_delivered(r, key);
    }
    return true;
}

void jobs_check(struct run *r, uint32_t index) {
    char key[16], pending[48] = "";
    for (uint32_t i = 0; i < QUEUES; i++) {
        name_queue(r, 0, i, key);
        struct bytes reply = client_ask(r, index, 3, (const char *[]){"XPENDING", key, "workers"});
        next_text(&reply, pending, sizeof pending);
        if (strcmp(pending, "0") != 0) run_fail(r, index, "%s has pending entries after all were acknowledged: %s", key, pending);
    }
}
