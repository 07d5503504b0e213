/* The checks after the faults. Most use one leaf, and pages that no other client touches. */
#include <stdio.h>

#include "sim/leaves/edge.h"

#define SETTLE_US (120 * SECOND_US)
#define QUICK_US 100000
#define PAGES 6U
#define PAGE_BYTES 3000U
#define SPARE_BYTES 100000 /* of a small leaf's buffers */
#define WRITE_PAGE                                                                                                                         \
    "EVAL local\tt={}for\ti=1,%u\tdo\tt[i]=redis.sha1hex(KEYS[1]..i)end;return(redis.call('SET',KEYS[1],table.concat(t),'TAG',KEYS[1])) 1"

static void expect(struct sim_leaf *l, struct bytes reply, const char *wanted, const char *when) {
    if (!reply_begins(reply, wanted))
        trial_fail(l->edge->trial, "%s, %s answers %.*s", when, l->site.name, (int)min_u64(reply.len, 150), reply.data);
}

static const char *lack_of(struct edge *e) {
    SIM_LEAVES_EACH (l, e) {
        if (!sim_leaf_is_online(l) || l->troubled_us >= edge_now(e)) return "a leaf does not stay online";
        for (const struct edge_client *c = l->site.clients; c < l->site.clients + SERVING; c++)
            if (c->answered < c->count) return "a client of a leaf still waits";
    }
    return NULL;
}

void edge_await_leaves(struct edge *e) {
    int64_t end_us = edge_now(e) + SETTLE_US;
    do edge_pass(e, SECOND_US / 10);
    while (!e->trial->has_failed && lack_of(e) && edge_now(e) < end_us);
    if (lack_of(e)) trial_fail(e->trial, "long after the faults, %s", lack_of(e));
}

static void settle(struct edge *e) {
    calm_await(e->trial, "the last writes");
    edge_pass(e, SECOND_US + edge_trip_us(e));
}

static void compare(struct edge *e, const struct edge_key *k) {
    char words[100];
    edge_read_words(k, words, sizeof words);
    calm_ask(e->trial, 0, "SELECT %u", k->database);
    struct bytes wanted = calm_ask(e->trial, 0, "%s", words);
    /* An eviction is not synced, so a crash may undo it. A leaf that has shown the key as absent must not go back. */
    bool may_have_returned = e->swarm->caps && e->swarm->power && e->trial->upsets && journal_evicted(k->hash);
    SIM_LEAVES_EACH (l, e) {
        edge_pushes_check(e, l, k, edge_version_in(k, wanted));
        sim_leaf_ask(l, "SELECT %u", k->database);
        sim_leaf_send(l, words);
    }
    SIM_LEAVES_EACH (l, e) {
        struct bytes reply = sim_leaf_reply(l, words);
        bool differs = edge_content(reply) != edge_content(wanted);
        bool may_hide = k->loss && !edge_version_in(k, reply); /* the members have gone back, and the leaf must not */
        if (may_have_returned && !edge_version_in(k, reply)) differs = false;
        if (reply_begins(reply, "-") || !reply.len || (differs && !excuse(k->loss, may_hide)))
            trial_fail(e->trial, "%s and n0 differ for %s: %.*s", l->site.name, words, (int)min_u64(reply.len, 150), reply.data);
    }
}

void edge_finals_agree(struct edge *e) {
    edge_pass(e, SECOND_US); /* the last expiries */
    settle(e);
    KEYS_EACH (k, e)
        if (!k->is_secret) compare(e, k);
    calm_ask(e->trial, 0, "SELECT 0");
    SIM_LEAVES_EACH (l, e) sim_leaf_ask(l, "SELECT 0");
}

/* -------------------------------------------------------------------- pages */

static void write_pages(struct edge *e, unsigned first, unsigned end) {
    for (unsigned i = first; i < end; i++)
        calm_expect(e->trial, calm_ask(e->trial, 0, WRITE_PAGE " page:p%u", PAGE_BYTES / 40, i), "+OK", "for a page");
    settle(e);
}

static void read_pages(struct sim_leaf *l, unsigned first, unsigned end, const char *when) {
    for (unsigned i = first; i < end; i++) expect(l, sim_leaf_ask(l, "GET page:p%u", i), "$3000\r", when);
}

static void expect_hits(struct sim_leaf *l, unsigned first, const char *when) {
    int64_t start_us = edge_now(l->edge);
    read_pages(l, first, PAGES, when);
    if (edge_now(l->edge) != start_us) trial_fail(l->edge->trial, "%s, %s does not answer from its copies", when, l->site.name);
}

static void expect_kept(struct sim_leaf *l, unsigned first, uint64_t before_bytes, const char *when) {
    read_pages(l, first, PAGES, when);
    if (l->received_bytes - before_bytes > (PAGES - first) * PAGE_BYTES / 2)
        trial_fail(l->edge->trial, "%s, %s has received its pages again", when, l->site.name);
    l->edge->counts.kept += PAGES - first;
}

static void check_purge(struct edge *e, struct sim_leaf *l) {
    uint64_t before_bytes = l->received_bytes;
    calm_expect(e->trial, calm_ask(e->trial, l->upstream, "PURGE page:p0"), "+OK", "for PURGE");
    edge_pass(e, edge_trip_us(e));
    expect(l, sim_leaf_ask(l, "GET page:p0"), "$-1", "one trip after PURGE");
    expect_hits(l, 1, "after PURGE of another tag");
    expect_kept(l, 1, before_bytes, "after PURGE of another tag");
}

static void expect_refusal(struct sim_leaf *l, const char *words) {
    int64_t start_us = edge_now(l->edge);
    expect(l, sim_leaf_ask(l, "%s", words), "-TRYAGAIN", "offline");
    if (edge_now(l->edge) > start_us + QUICK_US) trial_fail(l->edge->trial, "offline, %s is slow to refuse %s", l->site.name, words);
}

static void check_offline(struct edge *e, struct sim_leaf *l) {
    expect(l, sim_leaf_ask(l, "MSET sess:last 1 item:last 1"), "+OK", "online");
    settle(e);
    expect(l, sim_leaf_ask(l, "MGET sess:last item:last"), "*2\r\n$1\r\n1\r\n$1", "online");
    uint64_t before_bytes = l->received_bytes;
    int64_t cut_us = edge_now(e);
    edge_faults_stall(l, cut_us + 12 * SECOND_US);
    if (edge_draw(e, 2)) edge_faults_reset(l);
    edge_pass(e, 100 * SESSION_STALE_MS);
    expect(l, sim_leaf_ask(l, "GET sess:last"), "$1", "just after a partition");
    edge_pass(e, 700 * OTHER_STALE_MS);
    expect(l, sim_leaf_ask(l, "GET item:last"), "$1", "offline within leaf-stale-ms");
    calm_ask(e->trial, 0, "DEL page:p1");
    edge_pass(e, 6 * SECOND_US);
    expect_hits(l, 1, "offline within leaf-stale-ms");
    expect_refusal(l, "GET sess:last");
    expect_refusal(l, "MGET page:p2 item:last");
    expect_refusal(l, "GET page:unread");
    expect_refusal(l, "SET page:p2 refused");
    edge_await_leaves(e);
    expect(l, sim_leaf_ask(l, "GET page:p1"), "$-1", "for a page that was deleted while it was offline");
    expect_kept(l, 2, before_bytes, "after a reconnect");
}

/* ------------------------------------------------------------ a lost member */

static void stall_path(struct sim_leaf *l, uint32_t member, int64_t until_us) {
    for (enum direction d = 0; d < DIRECTIONS; d++) l->paths[member].stalled_until_us[d] = until_us;
}

/* The member goes silent with its last writes, and the leaf's next connection is reset during the wait. */
static void lose_upstream(struct edge *e, struct sim_leaf *l) {
    world_isolate(e->trial->world, l->upstream);
    expect(l, sim_leaf_ask(l, "DEL sess:out"), ":1", "in a partition");
    expect(l, sim_leaf_ask(l, "SET item:string new"), "+OK", "in a partition");
    expect(l, sim_leaf_ask(l, "INCR item:count"), ":2", "in a partition");
    stall_path(l, l->upstream, edge_now(e) + RECOVERY_US + 5 * SECOND_US);
    edge_pass(e, RECOVERY_US / 2);
    edge_faults_reset(l);
    edge_pass(e, RECOVERY_US / 2);
}

static void check_lost_member(struct edge *e, struct sim_leaf *l) {
    const char *when = "10 s after the loss of its member";
    sim_leaf_ask(l, "MSET sess:out old item:string old");
    sim_leaf_ask(l, "INCR item:count");
    settle(e);
    lose_upstream(e, l);
    expect(l, sim_leaf_ask(l, "GET sess:out"), "$-1", when);
    struct bytes reply = sim_leaf_ask(l, "GET item:string");
    if (!reply_begins(reply, "$3\r\nnew")) expect(l, reply, e->swarm->leaf_waits ? LACKS_WRITES : "$-1", when);
    if (!e->swarm->leaf_waits) expect(l, sim_leaf_ask(l, "INCR item:count"), ":", when);
    world_mend(e->trial->world);
    edge_pass(e, 5 * SECOND_US);
    settle(e);
    edge_await_leaves(e);
    when = "after the missing writes have arrived";
    expect(l, sim_leaf_ask(l, "MGET sess:out item:string"), "*2\r\n$-1\r\n$3\r\nnew", when);
    expect(l, sim_leaf_ask(l, "INCR item:count"), e->swarm->leaf_waits ? ":3" : ":4", when);
}

static struct bytes ask_for_race(void *leaf, struct bytes words) { return sim_leaf_ask(leaf, "%.*s", (int)words.len, words.data); }

/* -------------------------------------------------------- memory and rights */

static void restart(struct edge *e, struct sim_leaf *l) {
    sim_leaf_end(l, 0);
    edge_await_leaves(e);
}

static void check_small_leaf(struct edge *e, struct sim_leaf *l) {
    uint64_t most_bytes = (uint64_t)(sim_leaf_room(l) * 5 / 4 + SPARE_BYTES);
    unsigned end = PAGES + (unsigned)(most_bytes * 3 / 2 / PAGE_BYTES);
    write_pages(e, PAGES, end);
    restart(e, l);
    edge_choice_pin(l); /* a member of another group may add the fixed table slot_ages */
    uint64_t empty_bytes = memory_bytes(l->memory);
    read_pages(l, PAGES, end, "while it evicts");
    if (memory_bytes(l->memory) > empty_bytes + most_bytes)
        trial_fail(e->trial, "%s has grown by %llu bytes", l->site.name, (unsigned long long)(memory_bytes(l->memory) - empty_bytes));
    e->counts.evicting++;
}

/* sockets.c looks at all bytes. */
static void pry(struct edge *e, struct sim_leaf *l) {
    calm_ask(e->trial, l->upstream, "SET private " SECRET);
    expect(l, sim_leaf_ask(l, "GET private"), "-NOPERM", "for a key of another user");
    sim_leaf_ask(l, "EVAL return(redis.call('GET','private')) 0");
    for (uint32_t i = 0; i < e->trial->nodes; i++) server_set_events(e->trial, i, "KEA");
    sim_leaf_ask(l, "PSUBSCRIBE *");
    settle(e);
    calm_ask(e->trial, l->upstream, "SET " SECRET " 1 PX 100");
    settle(e);
    sim_leaf_ask(l, "RESET");
}

static void check_deleted_user(struct edge *e, struct sim_leaf *l) {
    for (uint32_t i = 0; i < e->trial->nodes; i++) calm_ask(e->trial, i, "ACL DELUSER " EDGE_USER);
    settle(e);
    expect(l, sim_leaf_ask(l, "GET page:p2"), "-", "after its user was deleted");
    SIM_LEAVES_EACH (each, e)
        if (sim_leaf_is_online(each)) trial_fail(e->trial, "%s is online after its user was deleted", each->site.name);
}

void edge_finals_check(struct edge *e) {
    struct sim_leaf *l = e->leaves;
    edge_choice_make_way(e);
    write_pages(e, 0, PAGES);
    restart(e, l);
    read_pages(l, 0, PAGES, "after a restart");
    expect_hits(l, 0, "for a second read");
    if (edge_has_right_clocks(e)) check_purge(e, l);
    check_offline(e, l);
    if (e->swarm->leaf_room && e->swarm->leaf_nodes > 1) check_small_leaf(e, &e->leaves[1]);
    if (e->swarm->groups == 1 && e->trial->nodes > 1 && e->swarm->gone_ms > SETTLE_US / 1000) check_lost_member(e, l);
    edge_choice_pin(l);
    edge_check_large(e, l);
    if (e->swarm->groups == 1) races_check(e->trial, &(struct race_leaf){ask_for_race, l, l->upstream});
    pry(e, l);
    check_deleted_user(e, l);
}
