/* Checks the features that span groups while slots move. Each is prepared on one node before the move, and judged through another one while
 * it goes on. */
#include <stdio.h>

#include "sim/groups/trial.h"

#define KEYS 6U /* of each feature, so that some of them move */
#define ARRIVAL_US (5 * SECOND_US)
#define LEADER_US (60 * SECOND_US)
#define FIRST_LIFE_MS 20000

struct pair {
    struct trial *t;
    uint32_t first, second;
    int64_t expiry_us; /* the first one of the sessions */
};

static unsigned times_in(struct bytes text, const char *part) {
    unsigned times = 0;
    for (size_t at = 0; at < text.len; at++) times += reply_begins(bytes_of(text.data + at, text.len - at), part);
    return times;
}

static unsigned times_pushed(const struct pair *p, const char *format, unsigned number) {
    const struct buf *pushed = &p->t->servers[p->second].pushed;
    char part[NAME_BYTES];
    snprintf(part, sizeof part, format, number);
    for (int64_t end_us = trial_now(p->t) + ARRIVAL_US; !times_in(buf_bytes(pushed), part) && trial_now(p->t) < end_us;)
        trial_run(p->t, SECOND_US / 20);
    return times_in(buf_bytes(pushed), part);
}

/* ---------------------------------------------------------------- sessions */

static void make_sessions(struct pair *p) {
    for (unsigned i = 0; i < KEYS; i++) {
        calm_expect(p->t, calm_ask(p->t, p->first, "HSET sess:%u user ann cart 1", i), ":2", "for a new session");
        calm_expect(p->t, calm_ask(p->t, p->first, "PEXPIRE sess:%u %d", i, FIRST_LIFE_MS), ":1", "for a new session");
    }
    p->expiry_us = trial_now(p->t) + INT64_C(1000) * FIRST_LIFE_MS;
}

/* The sessions with odd numbers are extended, unless the move has taken all their time. */
static void judge_sessions(struct pair *p) {
    bool local_only[KEYS] = {0};
    for (unsigned i = 1; i < KEYS; i += 2) local_only[i] = reply_begins(calm_ask(p->t, p->second, "EXPIRE sess:%u 9000", i), ":1");
    while (trial_now(p->t) < p->expiry_us + 2 * SECOND_US) trial_run(p->t, SECOND_US);
    calm_await(p->t, "a plan");
    for (unsigned i = 0; i < KEYS; i++)
        calm_expect(p->t, calm_ask(p->t, p->first, "HLEN sess:%u", i), local_only[i] ? ":2" : ":0", "for a session after its first expiry");
}

/* -------------------------------------------------------------------- jobs */

static void take_one_of_two_jobs(struct pair *p) {
    for (unsigned i = 0; i < KEYS; i++) {
        calm_ask(p->t, p->first, "XGROUP CREATE j%u workers 0 MKSTREAM", i);
        calm_ask(p->t, p->first, "XADD j%u * job taken", i);
        calm_ask(p->t, p->first, "XADD j%u * job waiting", i);
        calm_ask(p->t, p->first, "XREADGROUP GROUP workers a COUNT 1 STREAMS j%u >", i);
    }
}

static void judge_jobs(struct pair *p) {
    for (unsigned i = 0; i < KEYS; i++) {
        if (!times_in(calm_ask(p->t, p->second, "XAUTOCLAIM j%u workers b 0 0", i), "taken"))
            trial_fail(p->t, "the pending job of j%u cannot be claimed", i);
        if (!times_in(calm_ask(p->t, p->second, "XREADGROUP GROUP workers b STREAMS j%u >", i), "waiting"))
            trial_fail(p->t, "the waiting job of j%u is not delivered", i);
    }
}

/* ------------------------------------------------------------------ tokens */

static void judge_tokens(struct pair *p) {
    for (unsigned i = 0; i < KEYS; i++) {
        calm_expect(p->t, calm_ask(p->t, p->first, "SET v%u 1", i), "+OK", "for SET");
        struct bytes reply = calm_ask(p->t, p->first, "ANNEAL TOKEN");
        calm_expect(p->t, reply, "$", "for ANNEAL TOKEN");
        if (p->t->has_failed) return;
        const uint8_t *token = (const uint8_t *)memchr(reply.data, '\n', reply.len) + 1;
        reply = calm_ask(p->t, p->second, "ANNEAL AWAIT %.*s 10000", (int)(reply.data + reply.len - 2 - token), token);
        if (reply_begins(reply, ":1")) calm_expect(p->t, calm_ask(p->t, p->second, "GET v%u", i), "$1", "after ANNEAL AWAIT answered 1");
    }
}

/* ------------------------------------------------- tracking, and channels */

static void track(struct pair *p) {
    unsigned database = trial_draw(p->t, DATABASES);
    calm_ask(p->t, p->first, "SELECT %u", database);
    calm_ask(p->t, p->second, "SELECT %u", database);
    calm_ask(p->t, p->second, "CLIENT TRACKING ON");
    for (unsigned i = 0; i < KEYS; i++) calm_ask(p->t, p->second, "STRLEN copy:%u", i);
}

/* An invalidation without keys stands for all. */
static void judge_tracking(struct pair *p) {
    for (unsigned i = 0; i < KEYS; i++) calm_expect(p->t, calm_ask(p->t, p->first, "SET copy:%u 1", i), "+OK", "for SET");
    for (unsigned i = 0; i < KEYS && !times_in(buf_bytes(&p->t->servers[p->second].pushed), "invalidate\r\n_"); i++)
        if (!times_pushed(p, "copy:%u", i) && !times_pushed(p, "invalidate\r\n_", 0))
            trial_fail(p->t, "copy:%u has changed, and its client on n%u was not told", i, p->second);
}

static void subscribe(struct pair *p) { calm_ask(p->t, p->second, "SUBSCRIBE news"); }

static void judge_messages(struct pair *p) {
    for (unsigned i = 0; i < KEYS; i++) calm_ask(p->t, p->first, "PUBLISH news post:%u", i);
    for (unsigned i = KEYS; i--;)
        if (times_pushed(p, "post:%u", i) != 1) trial_fail(p->t, "the subscriber on n%u has not got post:%u once", p->second, i);
}

/* ------------------------------------------------- users, and decided keys */

static void make_user(struct pair *p) {
    calm_expect(p->t, calm_ask(p->t, p->first, "ACL SETUSER ann on nopass allkeys +get +set"), "+OK", "for ACL SETUSER");
    trial_run(p->t, ARRIVAL_US);
}

static void judge_user(struct pair *p) {
    calm_expect(p->t, calm_ask(p->t, p->second, "ACL SETUSER ann -set"), "+OK", "for ACL SETUSER");
    trial_run(p->t, ARRIVAL_US);
    for (uint32_t i = 0; i < p->t->nodes; i++) {
        calm_expect(p->t, calm_ask(p->t, i, "ACL DRYRUN ann GET k"), "+OK", "for a right that was given");
        calm_expect(p->t, calm_ask(p->t, i, "ACL DRYRUN ann SET k v"), "$", "for a right that was taken away");
    }
}

void services_await_leader(struct trial *t) {
    int64_t end_us = trial_now(t) + LEADER_US;
    for (uint32_t i = 0; i < t->nodes && t->swarm->voters; i++) {
        calm_ask(t, i, "SELECT %u", DATABASES);
        while (!reply_begins(calm_ask(t, i, "EXISTS tickets"), ":") && !t->has_failed) {
            if (trial_now(t) > end_us) trial_fail(t, "n%u does not serve decided keys", i);
            trial_run(t, SECOND_US / 10);
        }
    }
}

static void await_leader(struct pair *p) { services_await_leader(p->t); }

static void judge_decided(struct pair *p) {
    char wanted[NAME_BYTES];
    for (uint32_t i = 0; i < p->t->nodes; i++) {
        snprintf(wanted, sizeof wanted, ":%u\r", i + 1);
        calm_expect(p->t, calm_ask(p->t, i, "INCR tickets"), wanted, "for the next number of a decided counter");
    }
}

void services_check(struct trial *t) {
    const struct swarm *s = t->swarm;
    const struct {
        bool is_drawn;
        void (*prepare)(struct pair *p), (*judge)(struct pair *p);
    } all[] = {{s->apps, make_sessions, judge_sessions}, {s->jobs, take_one_of_two_jobs, judge_jobs}, {s->travels, NULL, judge_tokens},
               {s->caches, track, judge_tracking},       {s->posts, subscribe, judge_messages},       {s->users, make_user, judge_user},
               {s->voters, await_leader, judge_decided}};
    for (size_t i = 0; i < sizeof all / sizeof *all && !t->has_failed; i++) {
        if (!all[i].is_drawn) continue;
        struct pair p = {.t = t, .first = trial_draw(t, t->nodes)};
        p.second = (p.first + 1 + trial_draw(t, t->nodes - 1)) % t->nodes;
        server_send(t, p.first, NULL);
        server_send(t, p.second, NULL);
        calm_ask(t, p.second, "HELLO 3");
        if (all[i].prepare) all[i].prepare(&p);
        trial_run(t, 2 * SECOND_US);
        calm_await(t, "some writes");
        finals_begin_move(t, p.first);
        all[i].judge(&p);
        server_send(t, p.second, NULL);
        calm_await(t, "a plan");
        t->counts.services++;
    }
    forwarding_check(t);
}
