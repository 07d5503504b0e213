/* Checks tokens and ask-peers: a client that changes nodes must find all that it wrote and read before.
 *
 * The traveller writes a key that nobody else writes, and reads a counter that others increase. Then it takes a token (ANNEAL TOKEN) to another node,
 * or stays. If ANNEAL AWAIT answers 1 there, that node must show the key exactly as it was written last, and the counter must not be lower than it was
 * read before. AWAIT may answer 0, for example because the token's node has died. After some times, or if it is unknown whether a write was done, the
 * traveller begins anew with another key.
 *
 * Sometimes it deletes the key. The next node has heard of that, others may not. So if this node asks the others for the key (ask-peers), it must not
 * show what they still have. */
#include <stdio.h>
#include <stdlib.h>

#include "sim/judges/far_values.h"
#include "sim/judges/run.h"

#define PATIENCE 6 /* answers of 0 in a row */

static void begin_anew(struct traveller *t) { *t = (struct traveller){.key = t->key + 1, .counter = t->counter}; }

/* Nothing is known of what was damaged. */
static bool is_strict(const struct run *r) { return !excuse(EXCUSE_BIT_FLIP, r->swarm.rots); }

/* A counter that was flushed or evicted gives way to a new one. */
static const char *counter_name(struct run *r, uint32_t index, char name[24]) {
    struct traveller *t = &r->traveller;
    for (;; t->counter++, t->count = t->next_count = 0) {
        name_key(name, 24, 'c', t->counter);
        if (!key_removed(r, index, name)) return name;
    }
}

/* Reads without asking other nodes, which would hide a wrong answer of AWAIT. */
static bool read_number(struct run *r, uint32_t index, const char *key, int64_t *out) {
    char text[64];
    client_ask(r, index, 1, (const char *[]){"MULTI"});
    client_ask(r, index, 2, (const char *[]){"GET", key});
    client_let_ask(r, index, false);
    struct bytes reply = client_ask(r, index, 1, (const char *[]){"EXEC"});
    client_let_ask(r, index, true);
    *out = 0;
    if (reply.data[0] != '*' || reply.data[1] == '-') return false; /* the session watches a key that has changed */
    if (next_text(&reply, text, sizeof text)) *out = atoll(text);
    return true;
}

static void check(struct run *r, uint32_t index, const char *key) {
    struct traveller *t = &r->traveller;
    int64_t value, count;
    char name[24];
    if (!read_number(r, index, key, &value)) return;
    if (value != t->value && (value || (!key_may_be_absent(r, index, key) && is_strict(r) && !far_value_was_lost(r, index, key))))
        run_fail(r, index, "ANNEAL AWAIT answered 1, and %s is %lld, not %lld as its client left it", key, (long long)value, (long long)t->value);
    if (!read_number(r, index, counter_name(r, index, name), &count) || key_removed(r, index, name)) return;
    if (count < t->count && is_strict(r))
        run_fail(r, index, "ANNEAL AWAIT answered 1, and a counter is %lld after its client had read %lld", (long long)count, (long long)t->count);
    t->next_count = count;
    r->counts.travels++;
}

/* Writes, and takes the next token. */
static void stay(struct run *r, uint32_t index, const char *key) {
    struct traveller *t = &r->traveller;
    char value[24];
    bool deletes = t->value && rng_percent(world_rng(r->world), 30);
    snprintf(value, sizeof value, "%lld", (long long)++t->writes);
    client_let_ask(r, index, false);
    struct bytes reply = deletes ? client_ask(r, index, 2, (const char *[]){"DEL", key}) : client_ask(r, index, 3, (const char *[]){"SET", key, value});
    client_let_ask(r, index, true);
    if (reply.data[0] != (deletes ? ':' : '+')) {
        begin_anew(t);
        return;
    }
    t->value = deletes ? 0 : t->writes;
    reply = client_ask(r, index, 2, (const char *[]){"ANNEAL", "TOKEN"});
    t->count = t->next_count;
    if (reply.data[0] != '$' || !next_text(&reply, t->token, sizeof t->token)) begin_anew(t);
}

static void send_on(struct run *r, uint32_t index, int argc, const char *const *argv) {
    r->traveller.at = index;
    if (!client_travels(r, index, argc, argv)) r->traveller.waits = r->traveller.reads = false;
}

static void arrive(struct run *r, uint32_t index, const char *key) {
    struct traveller *t = &r->traveller;
    t->vain = 0;
    if (*t->token) check(r, index, key);
    if (r->failed || !world_node(r->world, index)) return;
    if (!t->writes || t->value) {
        stay(r, index, key);
        return;
    }
    t->reads = true;
    t->self = self_of(world_node(r->world, index));
    send_on(r, index, 2, (const char *[]){"GET", key});
}

/* A node that has started over since does not know what was deleted. */
static void has_read(struct run *r, uint32_t index, const char *key, struct bytes reply) {
    struct traveller *t = &r->traveller;
    bool same = replica_id_compare(self_of(world_node(r->world, index)), t->self) == 0;
    if (same && reply.data[0] == '$' && reply.data[1] != '-') run_fail(r, index, "%s was deleted, and is shown as another node has it", key);
    r->counts.asked += same;
    if (!r->failed) stay(r, index, key);
}

void traveller_hears(struct run *r, uint32_t index, struct bytes reply) {
    struct traveller *t = &r->traveller;
    bool reads = t->reads;
    char key[24];
    name_key(key, sizeof key, 'v', t->key);
    t->waits = t->reads = false;
    if (reads) has_read(r, index, key, reply);
    else if (reply.data[0] == ':' && reply.data[1] == '1') arrive(r, index, key);
    else if (++t->vain == PATIENCE) begin_anew(t);
}

void traveller_acts(struct run *r, uint32_t index) {
    struct traveller *t = &r->traveller;
    struct rng *rng = world_rng(r->world);
    char key[24], timeout[16];
    if (rng_percent(rng, 30)) {
        client_ask(r, index, 2, (const char *[]){"INCR", counter_name(r, index, key)});
        return;
    }
    if (!r->clients[t->at].travels) t->waits = t->reads = false; /* that node has died */
    if (t->waits || t->reads) return;
    name_key(key, sizeof key, 'v', t->key);
    if (!*t->token) {
        arrive(r, index, key);
        return;
    }
    snprintf(timeout, sizeof timeout, "%u", 1 + (unsigned)rng_below(rng, 2000));
    t->waits = true;
    send_on(r, index, 4, (const char *[]){"ANNEAL", "AWAIT", t->token, timeout});
}
