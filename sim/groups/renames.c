/* Judges what an application does with keys of several groups, while slots move: a login renames its session, and a transaction writes
 * several keys and purges their pages. Names are drawn so that most pairs are in two groups. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "sim/groups/trial.h"

#define SESSIONS 10U
#define FIELDS_MOST 60U
#define FIELDS_AT_ONCE 16U
#define EXPIRY "4102444800000"

enum upset { UPSET_NONE, UPSET_HANG_UP, UPSET_WRITE, UPSET_LOGOUT, UPSET_PARTITION, UPSETS };

struct login_of_user {
    enum upset upset;
    unsigned fields;
    bool is_renamed, has_late_write, replaces;
};

static long number_of(struct trial *t, struct bytes reply) {
    calm_expect(t, reply, ":", "for a renamed session");
    return t->has_failed ? 0 : strtol((const char *)reply.data + 1, NULL, 10);
}

static void make_session(struct trial *t, uint32_t index, unsigned n, struct login_of_user *l) {
    struct buf fields = {0};
    l->upset = (enum upset)trial_draw(t, n + 1 < SESSIONS ? UPSET_PARTITION : UPSETS);
    l->fields = 1 + trial_draw(t, FIELDS_MOST);
    for (unsigned i = 1; i <= l->fields; i++) {
        buf_printf(&fields, " %u 1", i);
        if (i % FIELDS_AT_ONCE && i < l->fields) continue;
        calm_expect(t, calm_ask(t, index, "HSET guest:%u%.*s", n, (int)fields.len, fields.data), ":", "for a new session");
        fields.len = 0;
    }
    calm_ask(t, index, "PEXPIREAT guest:%u " EXPIRY, n);
    l->replaces = l->upset == UPSET_PARTITION || (l->upset != UPSET_LOGOUT && trial_draw(t, 2));
    if (l->replaces) calm_expect(t, calm_ask(t, index, "HSET user:%u previous 1", n), ":1", "for a session that will be replaced");
    buf_fini(&fields);
}

static void log_in(struct trial *t, uint32_t first, uint32_t second, unsigned n, struct login_of_user *l) {
    char words[3 * NAME_BYTES];
    int64_t trip_us = 1 + t->swarm->latency_us + t->swarm->wake_us + t->swarm->batch_us + (t->swarm->regions ? t->swarm->far_us : 0);
    snprintf(words, sizeof words, "RENAME guest:%u user:%u", n, n);
    if (l->upset == UPSET_LOGOUT) calm_expect(t, calm_ask(t, first, "REVOKE user:%u EX 9000", n), ":0", "for a logout");
    server_send(t, first, words);
    trial_run(t, trial_draw(t, 6 * trip_us));
    if (l->upset == UPSET_WRITE) l->has_late_write = reply_begins(calm_ask(t, second, "HSET guest:%u late 1", n), ":1");
    if (l->upset == UPSET_PARTITION) {
        world_isolate(t->world, trial_draw(t, t->nodes));
        trial_run(t, trial_draw(t, 5 * SECOND_US));
        world_heal(t->world);
    }
    if (l->upset == UPSET_HANG_UP || l->upset == UPSET_PARTITION) {
        server_send(t, first, NULL);
        return;
    }
    l->is_renamed = l->upset != UPSET_LOGOUT;
    calm_expect(t, calm_reply(t, first, words), l->is_renamed ? "+OK" : "$-1", "for RENAME");
}

/* A RENAME goes on after its client has hung up. The partition of a later login could leave both of its names. */
static void await_hung_up(struct trial *t, uint32_t index, const struct login_of_user *logins, unsigned count) {
    int64_t end_us = trial_now(t) + 20 * SECOND_US;
    for (unsigned n = 0; n < count; n++)
        while (logins[n].upset == UPSET_HANG_UP && trial_now(t) < end_us && number_of(t, calm_ask(t, index, "EXISTS guest:%u", n)))
            trial_run(t, SECOND_US / 20);
}

/* True if the name has the whole session. A part of it is a failure. */
static bool has_session(struct trial *t, uint32_t index, const char *name, unsigned n, const struct login_of_user *l, long *lates) {
    long late = number_of(t, calm_ask(t, index, "HEXISTS %s:%u late", name, n));
    long fields = number_of(t, calm_ask(t, index, "HLEN %s:%u", name, n)) - late;
    if (fields && fields != l->fields) trial_fail(t, "%s:%u has %ld of %u fields after RENAME", name, n, fields, l->fields);
    if (fields) calm_expect(t, calm_ask(t, index, "PEXPIRETIME %s:%u", name, n), ":" EXPIRY, "for the expiry of a renamed session");
    *lates += late;
    return fields;
}

static void judge_login(struct trial *t, uint32_t index, unsigned n, const struct login_of_user *l) {
    long lates = 0;
    bool has_previous = number_of(t, calm_ask(t, index, "HEXISTS user:%u previous", n));
    bool has_old = has_session(t, index, "guest", n, l, &lates), has_new = !has_previous && has_session(t, index, "user", n, l, &lates);
    if (has_previous) calm_expect(t, calm_ask(t, index, "HLEN user:%u", n), ":1\r\n", "for the target of a RENAME that has failed");
    if (l->replaces && !has_previous && !has_new) trial_fail(t, "a RENAME that has failed has removed user:%u", n);
    if (!has_old && !has_new) trial_fail(t, "RENAME has lost guest:%u", n);
    if (has_old && has_new && l->upset != UPSET_PARTITION) trial_fail(t, "RENAME has left both guest:%u and user:%u", n, n);
    if (has_new ? l->upset == UPSET_LOGOUT : l->is_renamed) trial_fail(t, "user:%u is not as RENAME has answered", n);
    if (l->has_late_write && lates != 1) trial_fail(t, "a write to guest:%u during its RENAME is there %ld times", n, lates);
}

static void judge_transaction(struct trial *t, uint32_t index, unsigned n) {
    bool purges = !excuse(EXCUSE_PURGE_WRONG_CLOCK, t->swarm->skew_ms || t->swarm->drift);
    calm_expect(t, calm_ask(t, index, "SET page:%u old TAG cart%u", n, n), "+OK", "for a page");
    calm_ask(t, index, "MULTI");
    calm_ask(t, index, "INCRBY cart:%u 2", n);
    calm_ask(t, index, "INCRBY total:%u 3", n);
    calm_ask(t, index, "MGET total:%u cart:%u", n, n);
    calm_ask(t, index, purges ? "PURGE cart%u" : "DEL page:%u", n);
    calm_expect(t, calm_ask(t, index, "EXEC"), "*4\r\n:2\r\n:3\r\n*2\r\n$1\r\n3\r\n$1\r\n2\r\n", "for a split transaction");
    calm_expect(t, calm_ask(t, index, "EXISTS page:%u", n), ":0", "for a page that a transaction has purged");
}

void renames_check(struct trial *t) {
    struct login_of_user logins[SESSIONS] = {0};
    for (uint32_t i = 0; i < t->nodes; i++) {
        if (t->has_failed) return;
        server_send(t, i, NULL);
        calm_expect(t, calm_ask(t, i, "CONFIG SET split-transactions yes"), "+OK", "for an option");
    }
    assert(t->nodes > 1);
    uint32_t first = trial_draw(t, t->nodes), second = (first + 1 + trial_draw(t, t->nodes - 1)) % t->nodes;
    for (unsigned n = 0; n < SESSIONS; n++) make_session(t, first, n, &logins[n]);
    calm_await(t, "some writes");
    finals_begin_move(t, first);
    for (unsigned n = 0; n < SESSIONS && !t->has_failed; n++) {
        if (n % 2) judge_transaction(t, second, n);
        if (logins[n].upset == UPSET_PARTITION) await_hung_up(t, second, logins, n);
        log_in(t, first, second, n, &logins[n]);
    }
    calm_await(t, "a plan");
    trial_run(t, 2 * SECOND_US); /* for the commands whose clients have hung up */
    calm_await(t, "some logins");
    for (unsigned n = 0; n < SESSIONS && !t->has_failed; n++) judge_login(t, second, n, &logins[n]);
    for (uint32_t i = 0; i < t->nodes && !t->has_failed; i++)
        if (atomic_load(&world_node(t->world, i)->staged_bytes)) trial_fail(t, "n%u keeps records of a RENAME that has ended", i);
}
