/* Checks transactions.
 *
 * A string, a hash and a sorted set are written by transactions only, which write the same number to all three, or delete all three:
 *
 *     MULTI, SET {x0}s 5, HSET {x0}h f 5, ZADD {x0}z 5 m, EXEC
 *
 * All three keys are in one shard. So every node must show the same number three times, or none, at any moment: a peer gets the writes of a
 * transaction to a shard together, and of concurrent transactions one wins everywhere, because the writes of each have one clock.
 *
 * Other triples have no hash tag, and are used only once. A client of another node reads them while their writes arrive. It may see a part
 * only if that node is catching up: it has missed a delta, or gets the writes by a pull or from the store.
 *
 * Some clients watch the keys first, and let time pass before they write. EXEC must then do nothing if the keys have changed meanwhile, and
 * must run if the shard has not changed. */
#include <stdio.h>

#include "gossip/replication/replication.h"
#include "lattice/merging/merging.h"
#include "persist/archive/archive.h"
#include "sim/judges/far_values.h"
#include "sim/judges/run.h"

#define TRIPLES 4u
#define NUMBERS 20u /* few, so that a number often comes again */

struct triple {
    char string[16], hash[16], sorted[16];
    bool *is_torn; /* gets the verdict on a triple without a hash tag */
};

static struct triple pick_triple(struct run *r) {
    struct triple t = {0};
    unsigned number = r->first_triple + (unsigned)rng_below(world_rng(r->world), TRIPLES);
    snprintf(t.string, sizeof t.string, "{x%u}s", number);
    snprintf(t.hash, sizeof t.hash, "{x%u}h", number);
    snprintf(t.sorted, sizeof t.sorted, "{x%u}z", number);
    return t;
}

static void ask_reads(struct run *r, uint32_t index, const struct triple *t) {
    client_ask(r, index, 2, (const char *[]){"GET", t->string});
    client_ask(r, index, 3, (const char *[]){"HGET", t->hash, "f"});
    client_ask(r, index, 3, (const char *[]){"ZSCORE", t->sorted, "m"});
}

/* In any order: if each write had a clock of its own, concurrent transactions would each win some of the keys. */
static void ask_writes(struct run *r, uint32_t index, const struct triple *t) {
    struct rng *rng = world_rng(r->world);
    char number[16];
    snprintf(number, sizeof number, "%u", (unsigned)rng_below(rng, NUMBERS));
    if (rng_percent(rng, 20)) {
        client_ask(r, index, 4, (const char *[]){"DEL", t->string, t->hash, t->sorted});
        return;
    }
    for (uint64_t first = rng_below(rng, 3), i = first; i < first + 3; i++) {
        if (i % 3 == 0) client_ask(r, index, 3, (const char *[]){"SET", t->string, number});
        if (i % 3 == 1) client_ask(r, index, 4, (const char *[]){"HSET", t->hash, "f", number});
        if (i % 3 == 2) client_ask(r, index, 4, (const char *[]){"ZADD", t->sorted, number, "m"});
    }
}

static bool is_script(struct run *r) { return r->swarm.scripts && rng_percent(world_rng(r->world), (unsigned)r->swarm.scripts); }

/* Checks the first three replies of EXEC, and stores the number in `shown`; "" if there is none. False: the reply has none of them, because
 * a command was refused, the node died, or a watched key has changed. */
static bool read_triple(struct run *r, uint32_t index, struct bytes reply, const struct triple *t, char shown[16]) {
    char texts[3][16] = {"", "", ""};
    if (reply.data[0] != '*' || reply.data[1] == '-') return false;
    /* After the array's head, a missing value is "$-1", and others have two lines. */
    const char *at = (const char *)memchr(reply.data, '\n', reply.len) + 1;
    for (int i = 0; i < 3; i++) {
        struct bytes rest = bytes_of(at, reply.len - (size_t)(at - (const char *)reply.data));
        bool missing = at[1] == '-';
        if (missing) rest = bytes_of(at + 5, rest.len - 5);
        else next_text(&rest, texts[i], sizeof texts[i]);
        at = (const char *)rest.data;
    }
    if (key_evicted(r, index, t->string) || key_evicted(r, index, t->hash) || key_evicted(r, index, t->sorted)) {
        r->first_triple++; /* eviction deletes single keys, so clients go on to new triples */
        return false;
    }
    bool has_lost = (strcmp(texts[0], texts[2]) != 0 && far_value_was_lost(r, index, t->string)) ||
                    (strcmp(texts[1], texts[2]) != 0 && far_value_was_lost(r, index, t->hash));
    const char *keys[] = {t->string, t->hash, t->sorted};
    for (int i = 0; i < 3; i++) has_lost = has_lost || (!*texts[i] && far_value_is_away(r, index, keys[i]));
    if (has_lost) return false;
    bool only_string_differs = strcmp(texts[0], texts[1]) != 0 && *texts[1] && strcmp(texts[1], texts[2]) == 0;
    if (excuse(EXCUSE_STRING_OF_TRANSACTION, only_string_differs && journal_has_outdated(world_process(r->world, index), key_of(r, index, t->string)))) {
        r->first_triple++;
        return false;
    }
    bool is_torn = strcmp(texts[0], texts[1]) != 0 || strcmp(texts[0], texts[2]) != 0;
    if (t->is_torn) *t->is_torn = is_torn;
    else if (is_torn)
        run_fail(r, index, "%s, %s and %s show \"%s\", \"%s\" and \"%s\", though all transactions write all three", t->string, t->hash, t->sorted,
                 texts[0], texts[1], texts[2]);
    memcpy(shown, texts[0], 16);
    r->counts.triples++;
    return true;
}

static bool read_now(struct run *r, uint32_t index, const struct triple *t, char shown[16]) {
    client_ask(r, index, 1, (const char *[]){"MULTI"});
    ask_reads(r, index, t);
    return read_triple(r, index, client_ask(r, index, 1, (const char *[]){"EXEC"}), t, shown);
}

/* A hash of the triple's shard, without the writes that were removed again. A merge in slices may have yet to reach the triple. */
static uint64_t content_of(const struct node *node, const struct triple *t) {
    const char *names[] = {t->string, t->hash, t->sorted};
    struct shard *shard = node->shards[node_shard_of(node, bytes_str(t->string))];
    shard_lock(shard);
    for (size_t i = 0; i < 3; i++) shard_merge_key(shard, journal_key(node, 0, names[i]));
    shard_unlock(shard);
    return gossip_digest(node->gossip, node_shard_of(node, bytes_str(t->string)));
}

static uint32_t writes_applied(const struct run *r, uint32_t index, const struct triple *t) {
    const char *names[] = {t->string, t->hash, t->sorted};
    uint32_t count = 0;
    for (size_t i = 0; i < 3; i++) {
        JOURNAL_EACH (m, key_of(r, index, names[i]))
            count += journal_is_applied(m, world_node(r->world, index));
    }
    return count;
}

static void write_watched(struct run *r, uint32_t index, const struct triple *t) {
    struct rng *rng = world_rng(r->world);
    char before[16], now[16];
    client_ask(r, index, 4, (const char *[]){"WATCH", t->string, t->hash, t->sorted});
    if (!read_now(r, index, t, before)) return; /* this EXEC has ended the watch, so it begins anew */
    client_ask(r, index, 4, (const char *[]){"WATCH", t->string, t->hash, t->sorted});
    const struct node *node = world_node(r->world, index);
    if (!node) return;
    struct replica_id self = self_of(node);
    uint64_t content = content_of(node, t);
    uint32_t writes = writes_applied(r, index, t);
    world_run(r->world, world_now_us(r->world) + (int64_t)rng_below(rng, 200000));
    node = world_node(r->world, index);
    if (!node || world_stands_still(r->world, index) || replica_id_compare(self, self_of(node)) != 0) return;
    bool quiet = content_of(node, t) == content && writes_applied(r, index, t) == writes;
    client_ask(r, index, 1, (const char *[]){"MULTI"});
    ask_reads(r, index, t);
    ask_writes(r, index, t);
    struct bytes reply = client_ask(r, index, 1, (const char *[]){"EXEC"});
    bool broken = reply.data[0] == '*' && reply.data[1] == '-';
    r->counts.broken += broken;
    if (broken && quiet) run_fail(r, index, "EXEC did nothing, though nothing was written to the shard since WATCH %s", t->string);
    if (!read_triple(r, index, reply, t, now)) return;
    r->counts.watched++;
    if (strcmp(before, now) != 0) run_fail(r, index, "EXEC ran, though %s was \"%s\" at its WATCH and is \"%s\" now", t->string, before, now);
}

#define LOOKS 12
#define PAGES 2u         /* of a run */
#define PAGE_BYTES 70000 /* fills a message, and makes pacing hold its shard */

/* A number that changes when the node catches up or restarts. 0: the node does not run. */
static uint64_t catch_ups(struct run *r, uint32_t index) {
    const struct node *node = world_node(r->world, index);
    struct gossip_stats gossip;
    struct archive_status store = {0};
    if (!node || world_stands_still(r->world, index)) return 0;
    for (uint32_t i = 0; i < node->shard_count; i++) /* gossip holds deltas back until its own last slice, which may follow the shard's */
        if (node->gossip->replication->shards[i].slices.merge) return 0;
    gossip_stats(node->gossip, &gossip);
    if (node->archive) archive_status(node->archive, 0, &store);
    return self_of(node).incarnation + gossip.deltas_gap + gossip.answers_received + store.read_objects;
}

/* Only the arrival of the rest tells whether the node had to catch up for it. */
static void read_on_arrival(struct run *r, uint32_t reader, const struct triple *t, uint64_t before) {
    char shown[16] = "";
    bool was_torn = false;
    for (int i = 0; i < LOOKS && (!*shown || *t->is_torn); i++) {
        world_run(r->world, world_now_us(r->world) + 1 + (r->swarm.batch_us + r->swarm.latency_us + r->swarm.far_us) * 2 / LOOKS);
        if (!before || catch_ups(r, reader) != before || !read_now(r, reader, t, shown)) return;
        was_torn = was_torn || *t->is_torn;
    }
    if (!*shown || *t->is_torn || catch_ups(r, reader) != before) return;
    if (was_torn) run_fail(r, reader, "has shown a part of the transaction on %s, %s and %s, though it kept up", t->string, t->hash, t->sorted);
    r->counts.untagged++;
}

static void write_untagged(struct run *r, uint32_t index) {
    static char page[PAGE_BYTES];
    const struct swarm *s = &r->swarm;
    struct triple t = {.is_torn = &(bool){false}};
    char beside[24];
    uint32_t reader = (uint32_t)rng_below(world_rng(r->world), world_node_count(r->world)), number = r->next_untagged++;
    uint64_t before = catch_ups(r, reader);
    bool has_page = number < PAGES && !s->rooms && !s->caps && !s->link_kbit;
    snprintf(t.string, sizeof t.string, "xu%us", number);
    snprintf(t.hash, sizeof t.hash, "xu%uh", number);
    snprintf(t.sorted, sizeof t.sorted, "xu%uz", number);
    snprintf(beside, sizeof beside, "{%s}page", t.hash);
    if (has_page) client_ask(r, index, 3, (const char *[]){"SET", beside, memset(page, 'p', sizeof page - 1)});
    if (is_script(r)) {
        script_writes(r, index, t.string, t.hash, t.sorted, "1");
    } else {
        client_ask(r, index, 1, (const char *[]){"MULTI"});
        ask_writes(r, index, &t);
        client_ask(r, index, 1, (const char *[]){"EXEC"});
    }
    read_on_arrival(r, reader, &t, before);
    if (catch_ups(r, index)) client_ask(r, index, 5, (const char *[]){"DEL", t.string, t.hash, t.sorted, beside});
}

void transaction_acts(struct run *r, uint32_t index) {
    struct rng *rng = world_rng(r->world);
    struct triple t = pick_triple(r);
    char shown[16], number[16];
    if (is_script(r) && rng_percent(rng, 10)) {
        library_acts(r, index);
        return;
    }
    if (rng_percent(rng, 15)) {
        write_untagged(r, index);
    } else if (rng_percent(rng, 30)) {
        write_watched(r, index, &t);
    } else if (rng_percent(rng, 50)) {
        if (is_script(r)) read_triple(r, index, script_reads(r, index, t.string), &t, shown);
        else read_now(r, index, &t, shown);
    } else if (is_script(r)) {
        snprintf(number, sizeof number, "%u", (unsigned)rng_below(rng, NUMBERS));
        script_writes(r, index, t.string, t.hash, t.sorted, number);
    } else {
        client_ask(r, index, 1, (const char *[]){"MULTI"});
        ask_writes(r, index, &t);
        client_ask(r, index, 1, (const char *[]){"EXEC"});
    }
}
