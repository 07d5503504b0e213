/* Simulated clients. They send RESP in fragments to the server's own sessions, and check that WAIT counts no peer too many. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "lattice/merging/merging.h"
#include "net/node/reclaim.h"
#include "net/clients/accounts.h"
#include "net/engine/command.h"
#include "net/options/options.h"
#include "net/routing/cross_group/redo.h"
#include "net/frontend/server/request.h"
#include "net/node/tier/tier.h"
#include "persist/disk/keeper.h"
#include "sim/connection/padding.h"
#include "sim/devices/memory.h"
#include "sim/judges/decided.h"
#include "sim/judges/far_values.h"
#include "sim/judges/run.h"

/* A command that a client sends to a node. */
struct request {
    struct run *r;
    uint32_t index; /* of the node */
    bool waiter;    /* use the session that sends WAIT */
    bool settles;   /* commit the log after the command, as the server does before it sends replies */
    bool waits;     /* see client_await */
    bool promised;  /* result: the commit succeeded, so the node must keep its writes */
};

static void set_option(struct config *config, const char *name, const char *value) {
    size_t failed;
    struct buf why = {0};
    enum status status = config_set(config, &(struct config_pair){bytes_str(name), bytes_str(value)}, 1, &failed, &why);
    assert(status == STATUS_OK);
}

void client_sets(struct client *c, const char *name, const char *value) { set_option(c->config, name, value); }

static enum room_policy policy_of(const struct run *r, uint32_t index) {
    static const enum room_policy usual[] = {ROOM_ALLKEYS_LRU, ROOM_ALLKEYS_LFU, ROOM_ALLKEYS_RANDOM, ROOM_VOLATILE_TTL};
    return r->swarm.policy ? (enum room_policy)(r->swarm.policy - 1) : usual[r->swarm.caps ? r->seed % 3 : (r->seed + index) % 4];
}

static void limit(struct config *config, int64_t bytes, enum room_policy policy) {
    static const char *const policies[] = {"volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl", "allkeys-lru", "allkeys-lfu", "allkeys-random"};
    char text[24];
    snprintf(text, sizeof text, "%lld", (long long)bytes);
    set_option(config, "maxmemory", text);
    set_option(config, "maxmemory-policy", policies[policy]);
}

static bool may_lack_values(const struct run *r) { return r->swarm.rooms || r->swarm.caps || r->swarm.regions > 1; }

static void open_clients(void *arg) {
    const struct request *q = arg;
    client_up(q->r, q->index);
}

/* DEL of the keys r0, r1 ... is a REVOKE. */
static void make_deletes_final(struct config *config) {
    char text[24];
    snprintf(text, sizeof text, "r %d", SIM_FINAL_SECONDS);
    set_option(config, "final-deletes", text);
}

bool client_goes_by_use(const struct run *r) { return policy_of(r, 0) == ROOM_ALLKEYS_LRU || policy_of(r, 0) == ROOM_ALLKEYS_LFU; }

void client_limit(struct run *r, uint32_t index, int64_t bytes) {
    struct client *c = &r->clients[index];
    struct request q = {.r = r, .index = index};
    if (!world_enter(r->world, index, open_clients, &q)) return;
    limit(c->config, bytes, policy_of(r, index));
    host_set_room(&c->host);
}

/* Limits the memory of a node once it hears another one, and knows of the first large one. Before that, it deletes for good what does not fit, and the model would not know. */
static void limit_soon(struct run *r, uint32_t index) {
    struct client *c = &r->clients[index];
    struct member_info info[16];
    if (r->checking || c->limited || !c->session || swarm_deletes(&r->swarm)) return;
    size_t count = world_members(r->world, index, info, 16), large = 1;
    while (large < count && large < 16 && info[large].id.node != 1) large++;
    if (excuse(EXCUSE_LIMIT_PUT_OFF, large >= count || large == 16 || !*info[large].address)) return; /* one that is known only from the store counts as away */
    if (excuse(EXCUSE_LIMIT_PUT_OFF, !info[1].connected || info[1].status != MEMBER_UP)) return;
    client_limit(r, index, r->swarm.rooms);
    c->limited = true;
}

/* For keys of traveller.c. */
static void ask_peers(struct client *c) {
    set_option(c->config, "ask-peers", "v 50");
    host_set_asks(&c->host);
}

/* The judge of users tries wrong passwords, and needs each answer at once. */
static void share_users(struct config *config) {
    struct buf why = {0};
    enum status status = config_load_text(config, "sim", bytes_str("acl-replicate yes\nlogin-delay-max-ms 0\n"), &why);
    assert(status == STATUS_OK);
}

static bool note_closed(void *client, uint64_t id) {
    assert(id < 64);
    ((struct client *)client)->closed |= UINT64_C(1) << id;
    return true;
}

void client_hang_up(struct client *c, struct session **s, struct resp_client *resp) {
    c->closed &= ~(UINT64_C(1) << (*s)->id);
    resp_client_free(resp);
    session_free(*s);
    *s = NULL;
}

void client_up(struct run *r, uint32_t index) {
    struct client *c = &r->clients[index];
    if (c->session) return;
    c->config = config_new(option_table, OPTION_COUNT);
    set_option(c->config, "shutdown-timeout", "0"); /* ANNEAL LEAVE does not wait, which is the harder case for the others */
    set_option(c->config, "ask-peers", "");         /* only the traveller can wait for an answer */
    world_node(r->world, index)->room.all_sizes = r->seed % 2 && !r->swarm.defaults;
    if (r->swarm.shortages) world_node(r->world, index)->room.oom.floor_bytes = (uint64_t)swarm_limit(&r->swarm, index);
    if (may_lack_values(r)) set_option(c->config, "evicted-reads-ms", "0");
    if (swarm_deletes(&r->swarm) && swarm_limit(&r->swarm, index) && !r->is_over) limit(c->config, swarm_limit(&r->swarm, index), policy_of(r, index));
    if (r->swarm.users) share_users(c->config);
    voters_configure(r, index, c->config);
    host_init(&c->host, world_node(r->world, index), c->config, &(struct host_ports){.kill = note_closed, .arg = c});
    accounts_follow_cluster(&c->host, true);
    if (r->swarm.revokes) make_deletes_final(c->config);
    if (r->swarm.travels) ask_peers(c);
    worker_init(&c->worker, &c->host);
    c->session = session_new(&c->worker, 1, "sim:1", "sim:2", true, &c->reply);
    c->waiter = session_new(&c->worker, 2, "sim:3", "sim:2", true, &c->wait_reply);
    c->cacher = session_new(&c->worker, 3, "sim:4", "sim:2", true, &c->cache_reply);
    c->cacher->owner = c;
    c->cache_resp = resp_client_new(c->cacher);
    c->session_resp = resp_client_new(c->session);
    c->waiter_resp = resp_client_new(c->waiter);
}

static void on_message(void *session, struct bytes message) {
    struct client *c = ((struct session *)session)->owner;
    if (session == c->listener) posts_hear(c, message);
    else if (session == c->noticer) notices_hear(c, message);
    else cache_hears(c, message);
}

void client_hears(struct client *c) {
    static const struct outbox_receiver receiver = {.message = on_message};
    outboxes_deliver(&c->worker.outboxes, &receiver);
}

static void client_free(struct client *c) {
    publisher_free(&c->publisher);
    if (c->noticer) client_hang_up(c, &c->noticer, c->noticer_resp);
    if (c->listener) client_hang_up(c, &c->listener, c->listener_resp);
    buf_fini(&c->noticer_reply);
    if (c->session) {
        resp_client_free(c->session_resp);
        resp_client_free(c->waiter_resp);
        resp_client_free(c->cache_resp);
        session_free(c->cacher);
        session_free(c->session);
        session_free(c->waiter);
        worker_fini(&c->worker);
        host_fini(&c->host);
        config_free(c->config);
    }
    buf_fini(&c->query);
    buf_fini(&c->reply);
    buf_fini(&c->wait_query);
    buf_fini(&c->wait_reply);
    buf_fini(&c->cache_reply);
    buf_fini(&c->listener_reply);
    for (int key = 0; key < MODEL_KEYS; key++) buf_fini(&c->copies[key]);
}

void client_lost(struct run *r, uint32_t index, bool died) {
    struct client *c = &r->clients[index];
    if (!died) client_free(c);
    mem_free(c->wait_marks);
    *c = (struct client){0};
}

static bool take(struct resp_client *c, struct buf *query, struct buf *reply) {
    struct bytes left = buf_bytes(query);
    bool stays = resp_client_data(c, &left, reply);
    buf_drop_front(query, query->len - left.len);
    return stays;
}

/* Passes a command to the session in up to three fragments. There must be no reply before the last one. */
static void feed(struct run *r, struct resp_client *c, struct buf *query, struct bytes whole, struct buf *reply) {
    struct rng *rng = world_rng(r->world);
    size_t at = 0, before = reply->len;
    for (uint64_t cuts = rng_below(rng, 3); cuts > 0; cuts--) {
        size_t to = at + (size_t)rng_below(rng, whole.len - at);
        buf_put(query, whole.data + at, to - at);
        take(c, query, reply);
        assert(reply->len == before);
        at = to;
    }
    buf_put(query, whole.data + at, whole.len - at);
    bool stays = take(c, query, reply);
    assert(stays);
    assert(query->len == 0);
}

/* Commits the disk log, as the server does after a batch of commands and before it sends their replies. It does so after reads as well,
 * because a batch may have a read and another client's write. True: the node must keep what it has written. */
static bool settle(struct node *node, struct worker *w) {
    if (!node->keeper) return false;
    return (w->unsettled ? worker_commit(w) : keeper_commit(node->keeper)) == STATUS_OK;
}

/* For a client that does not wait: the SSD answers at once, and the client gives up if it would wait for a peer, or for room. */
void client_hurries(struct node *node, struct session *s, struct buf *reply) {
    struct ssd_buffers buffers = {0};
    while (s->wait.parked && node->tier && tier_read(node->tier, &buffers))
        if (request_retry(s, reply)) break;
    ssd_buffers_fini(&buffers);
    if (s->wait.parked && (!s->wait.begun || strcmp(s->wait.reason->name, "keys") == 0)) {
        const char *error = strcmp(s->wait.reason->name, "room") == 0 ? "OOM no room yet" : "TRYAGAIN evicted";
        wait_end(s);
        if (transaction_is_open(s->transaction)) s->transaction->refused = true;
        if (s->transaction && s->last && s->last->flags & COMMAND_EXECUTES) transaction_discard(s);
        excuse(EXCUSE_EVICTED_NOT_AWAITED, true);
        resp_error(reply, error);
    }
}

/* A transaction is discarded for the error of an earlier command, unless EXEC names its own. */
static void note_refusal(struct run *r, uint32_t index, struct bytes reply) {
    static const char discarded[] = "-EXECABORT Transaction discarded because of:";
    const struct node *node = world_node(r->world, index);
    uint64_t most = atomic_load(&node->room.most);
    size_t code = reply_begins(reply, discarded) ? sizeof discarded : 1;
    struct bytes error = bytes_of(reply.data + code, reply.len - code);
    if (reply_begins(error, "EXECABORT")) return;
    r->refusal_has_cause = reply_begins(error, "OOM") ? most && node_mem_about(node) > most
                                                      : reply_begins(error, "MISCONF") && node->keeper && keeper_failure(node->keeper) != STATUS_OK;
}

static void serve(void *arg) {
    struct request *q = arg;
    struct client *c = &q->r->clients[q->index];
    client_up(q->r, q->index);
    struct resp_client *resp = q->waiter ? c->waiter_resp : c->session_resp;
    struct buf *query = q->waiter ? &c->wait_query : &c->query, *reply = q->waiter ? &c->wait_reply : &c->reply;
    reply->len = 0;
    c->session->wait.hurries = true; /* its judges need each reply at once, so it does not work in slices */
    if (q->waits) set_option(c->config, "evicted-reads-ms", "auto");
    q->r->attempt = journal_count();
    journal_set_cause(CAUSE_COMMAND);
    if (q->waits && c->session->wait.parked) request_retry(c->session, reply);
    else feed(q->r, resp, query, buf_bytes(&q->r->whole), reply);
    struct node *node = world_node(q->r->world, q->index);
    if (node->tier && !q->waits) client_hurries(node, q->waiter ? c->waiter : c->session, reply);
    journal_set_cause(CAUSE_UPKEEP);
    if (q->waits) set_option(c->config, "evicted-reads-ms", "0");
    if (q->r->swarm.pads) padding_strip(reply, (size_t)q->r->swarm.pad_bytes);
    if (q->settles) q->promised = settle(node, &c->worker);
    if (reply->len && reply->data[0] == '-') note_refusal(q->r, q->index, buf_bytes(reply));
    if (q->r->swarm.writers) worker_flush(&c->worker);
}

/* For --verbose: prints the command and its reply. Long ones are cut off. */
static void say(const struct request *q, int argc, const char *const *argv, bool served) {
    const struct client *c = &q->r->clients[q->index];
    struct bytes reply = served ? buf_bytes(q->waiter ? &c->wait_reply : &c->reply) : bytes_str("no answer");
    printf("%10lld n%u client", (long long)world_now_us(q->r->world), q->index);
    for (int i = 0; i < argc && i < 6; i++) printf(" %s", argv[i]);
    printf("%s ->", argc > 6 ? " ..." : "");
    for (size_t i = 0; i < reply.len && i < 60; i++) putchar(reply.data[i] < ' ' ? ' ' : reply.data[i]);
    printf("\n");
}

#define TICK_US 100000
#define ANSWER_US 120000000

static void tick_all(struct run *r) {
    apps_tick(r);
    for (uint32_t i = 0; i < world_node_count(r->world) && !r->apps; i++)
        if (world_node(r->world, i) && !world_stands_still(r->world, i)) client_expires(r, i);
}

/* Runs the world until the parked command has its reply. False: its process has ended. */
static bool await_reply(struct request *q) {
    struct run *r = q->r;
    const struct client *c = &r->clients[q->index];
    r->counts.waited++;
    for (int64_t step_us = 1000, served_us = 0; c->session->wait.parked; step_us = 2 * step_us < TICK_US ? 2 * step_us : TICK_US) {
        if (step_us == TICK_US) tick_all(r);
        world_run(r->world, world_now_us(r->world) + step_us);
        r->waited_us += step_us;
        r->attempt = journal_count();
        if (!c->session || !c->session->wait.parked) return false;
        if (world_stands_still(r->world, q->index)) continue;
        if ((served_us += step_us) > ANSWER_US) {
            run_fail(r, q->index, "keeps a client waiting for %s without end", c->session->wait.reason->name);
            abort();
        }
        client_touches(r, q->index);
        if (!world_enter(r->world, q->index, serve, q)) return false;
    }
    return true;
}

/* False: the node is down, or died while it handled the command. */
static bool request(struct request q, int argc, const char *const *argv) {
    struct run *r = q.r;
    if (!world_node(r->world, q.index)) return false;
    far_values_put_command(r, argc, argv);
    bool served = world_enter(r->world, q.index, serve, &q);
    if (served && q.waits && r->clients[q.index].session->wait.parked) served = await_reply(&q);
    if (r->verbose && !r->checking) say(&q, argc, argv, served);
    if (served && q.promised) promise_made(r, q.index);
    if (world_process(r->world, q.index)) note_issued(r, world_process(r->world, q.index));
    return served;
}

bool was_lost(struct bytes reply) { return reply.len > 5 && !memcmp(reply.data, "-LOST", 5); }
bool was_in_doubt(struct bytes reply) { return reply.len > 8 && !memcmp(reply.data, "-MISCONF", 8); }

bool was_missing(struct bytes reply) { return reply.len > 9 && !memcmp(reply.data, "-TRYAGAIN", 9); }

#define KEY_BYTES_MAX 32u

struct wanted {
    struct node *node;
    uint32_t shard;
    uint64_t key_hash;
};

static void fetch(void *arg) {
    const struct wanted *w = arg;
    shard_lock(w->node->shards[w->shard]);
    node_fetch_optional(w->node, w->shard, w->key_hash, node_now(w->node).mono_us);
    shard_unlock(w->node->shards[w->shard]);
}

/* True if the command names a key whose value is evicted on the node. The server would keep the client waiting. Here the value is only asked for,
 * and a later command will find it. */
static bool misses(struct run *r, uint32_t index, int argc, const char *const *argv) {
    struct node *node = world_node(r->world, index);
    struct bytes name = bytes_str(argv[0]);
    const struct command *c = command_find(&name, 1);
    bool any = false, blind = c && (command_specs(c)->at->flags & (USE_BLIND | USE_EXISTS));
    for (int i = 1; i < argc && node && (!blind || c->flags & COMMAND_READ); i++) {
        struct key_ref ref;
        int64_t expiry;
        uint8_t stored[DATABASE_HEAD_BYTES + KEY_BYTES_MAX];
        unsigned database = r->clients[index].session ? session_database(r->clients[index].session) : 0;
        struct bytes key = bytes_str(argv[i]);
        uint32_t shard = node_locate(node, database && key.len <= KEY_BYTES_MAX ? database_store(database, key, stored) : key, &ref);
        shard_lock(node->shards[shard]);
        shard_merge_key(node->shards[shard], ref.hash); /* as the command would */
        bool is_only_spilled = node->tier && !shard_lacks_key(node->shards[shard], ref.hash);
        bool evicted = !blind && shard_is_evicted(node->shards[shard], ref, node_now(node).wall_ms, &expiry);
        evicted = !is_only_spilled && (evicted || shard_expiry_is_unsure(node->shards[shard], ref));
        shard_unlock(node->shards[shard]);
        if (evicted && !world_enter(r->world, index, fetch, &(struct wanted){node, shard, ref.hash})) return true;
        any = any || evicted;
    }
    return any;
}

static struct bytes missed(struct run *r) {
    excuse(EXCUSE_EVICTED_NOT_AWAITED, true);
    r->counts.missed++;
    return bytes_str("-TRYAGAIN evicted\r\n");
}

static bool only_reads(const char *command) {
    struct bytes name = bytes_str(command);
    const struct command *c = command_find(&name, 1);
    return c && c->flags & COMMAND_READ;
}

/* In a transaction the server refuses EXEC itself if a value is missing. */
static struct bytes ask(struct run *r, uint32_t index, int argc, const char *const *argv, bool waits) {
    const struct session *session = world_node(r->world, index) ? r->clients[index].session : NULL;
    bool may_miss = (r->swarm.rooms || r->swarm.caps) && !(session && transaction_is_open(session->transaction)) && strcmp(argv[0], "WATCH") != 0;
    if (swarm_limit(&r->swarm, index) && world_node(r->world, index)) limit_soon(r, index);
    r->attempt = journal_count();
    if (may_miss && !waits && misses(r, index, argc, argv)) return missed(r);
    bool served = request((struct request){r, index, .settles = true, .waits = waits}, argc, argv);
    const struct mutation *write = served && !waits ? client_wrote(r, 0) : NULL;
    if (write && write->node == index) r->clients[index].last_write = write->number;
    bool may_find_damage = r->swarm.ssds && r->swarm.ssd_rots; /* a spilled value then turns into an evicted one during the read */
    if (may_miss && (waits || may_find_damage) && served && only_reads(argv[0]) && misses(r, index, argc, argv)) return missed(r);
    struct bytes reply = served ? buf_bytes(&r->clients[index].reply) : bytes_str("-LOST\r\n");
    assert(reply.len > 0);
    if (r->swarm.users) users_note(r, index, argv[0]);
    world_trace_add(r->world, reply);
    *(r->checking ? &r->counts.questions : &r->counts.commands) += served;
    return far_value_missed(r, index, argc, argv, reply) ? bytes_str("-TRYAGAIN on its way\r\n") : reply;
}

struct bytes client_ask(struct run *r, uint32_t index, int argc, const char *const *argv) { return ask(r, index, argc, argv, false); }

struct bytes client_await(struct run *r, uint32_t index, int argc, const char *const *argv) {
    return ask(r, index, argc, argv, may_lack_values(r));
}

struct bytes client_may_await(struct run *r, uint32_t index, int argc, const char *const *argv) {
    bool has_time = !r->is_over && 100 * r->waited_us < r->swarm.patience * world_now_us(r->world);
    return ask(r, index, argc, argv, may_lack_values(r) && (has_time || (r->swarm.shortages && !r->is_over && !only_reads(argv[0]))));
}

const struct mutation *client_wrote(const struct run *r, uint64_t key) {
    for (uint32_t number = journal_count(); number > r->attempt; number--)
        if (journal_at(number)->cause == CAUSE_COMMAND && (!key || journal_at(number)->key == key)) return journal_at(number);
    return NULL;
}

bool client_evicted(const struct run *r, uint64_t key) {
    const struct mutation *last = journal_last(key);
    return last && (last->cause == CAUSE_EVICTION ? last->number : last->earlier_eviction) > r->attempt;
}

unsigned client_database(const struct run *r, uint32_t index) { return r->clients[index].session ? session_database(r->clients[index].session) : 0; }

bool client_lacks(struct run *r, uint32_t index, const char *key) {
    const struct node *node = world_node(r->world, index);
    struct shard *shard = node->shards[node_shard_of(node, bytes_str(key))];
    shard_lock(shard);
    shard_merge_key(shard, journal_key(node, 0, key));
    bool lacks = shard_has_ghosts(shard, journal_key(node, 0, key));
    shard_unlock(shard);
    return lacks;
}

/* Moves a few allocations, as activedefrag does. That must change nothing, so it draws no random number. */
static void defragment(struct client *c, struct node *node, uint64_t seed) {
    struct relocator all = {.move = memory_move, .left = 1 + (int64_t)(seed % 61)};
    for (uint32_t i = 0; i < node->shard_count && i < 8 && all.left > 0; i++) {
        struct shard *shard = node->shards[c->defrag_shard % node->shard_count];
        shard_lock(shard);
        c->defrag_shard += shard_is_merging(shard) || shard_defrag(shard, &all, &c->defrag);
        shard_unlock(shard);
    }
}

static void expire(void *arg) {
    struct request *q = arg;
    struct client *c = &q->r->clients[q->index]; /* before its first command there is no worker */
    while (node_reclaim(world_node(q->r->world, q->index), q->r->seed % 2) && rng_percent(world_rng(q->r->world), 95)) continue;
    q->r->counts.expired += c->session ? worker_expire(&c->worker) : node_expire(world_node(q->r->world, q->index), 0, 1);
    if (q->r->is_over && q->r->swarm.editions) { /* until then, large_renames.c does this part of the tick */
        client_up(q->r, q->index);
        redo_tick(&c->host);
    }
    defragment(c, world_node(q->r->world, q->index), q->r->seed);
}

void client_expires(struct run *r, uint32_t index) {
    const struct node *node = world_node(r->world, index);
    struct request q = {.r = r, .index = index};
    lifetimes_left_to(r, index);
    world_enter(r->world, index, expire, &q);
    note_issued(r, node);
}

static void lock_shards(void *node) {
    for (uint32_t s = 0; s < ((struct node *)node)->shard_count; s++) {
        node_lock(node, s);
        node_unlock(node, s);
    }
}

void client_touches(struct run *r, uint32_t index) {
    struct node *node = world_node(r->world, index);
    if (!node) return;
    world_enter(r->world, index, lock_shards, node);
    note_issued(r, node);
}

/* -------------------------------------------------------------------- WAIT */

static bool has_marked(const struct run *r, const struct client *c, uint32_t peer, uint32_t ids_before) {
    for (uint32_t s = 0; s < r->swarm.shards; s++)
        if (c->wait_marks[s] && journal_ever_applied(peer, ids_before, s, c->wait_self) < c->wait_marks[s]) return false;
    return true;
}

/* WAIT may count a peer of which some process has applied the write. A node that came back under another id
 * is another member. */
static void judge_wait(struct run *r, uint32_t index, uint32_t claimed) {
    struct client *c = &r->clients[index];
    uint32_t could = 0;
    for (uint32_t i = 0; i < world_node_count(r->world); i++)
        for (uint32_t id = 0; id < world_others_before(r->world, i) + (i != index); id++) could += has_marked(r, c, i, id);
    r->counts.waits++;
    if (claimed > could)
        run_fail(r, index, "WAIT counts %u peers, but only %u can have applied the write", claimed, could);
}

static void answered(struct run *r, uint32_t index) {
    struct client *c = &r->clients[index];
    world_trace_add(r->world, buf_bytes(&c->wait_reply));
    if (c->pops) {
        assert(c->wait_reply.len);
        c->pops = false;
        r->counts.awaited++;
        if (r->swarm.jobs) jobs_hear(r, buf_bytes(&c->wait_reply));
        return;
    }
    if (c->travels) {
        c->travels = false;
        traveller_hears(r, index, buf_bytes(&c->wait_reply));
        return;
    }
    assert(c->wait_reply.len && c->wait_reply.data[0] == ':');
    buf_put_byte(&c->wait_reply, 0);
    judge_wait(r, index, (uint32_t)atoi((const char *)c->wait_reply.data + 1));
}

/* The marks of earlier WAITs stay, since each WAIT is about all writes of its client. They end when the node starts over. */
static void take_marks(struct client *c, struct node *node) {
    struct replica_id self = gossip_self(node->gossip);
    if (!c->wait_marks || replica_id_compare(self, c->wait_self) != 0) {
        mem_free(c->wait_marks);
        c->wait_marks = mem_zero(node->shard_count, sizeof *c->wait_marks);
    }
    c->wait_self = self;
    for (uint32_t s = 0; s < node->shard_count; s++)
        if (c->waiter->wrote && c->waiter->wrote[s / 32] >> (2 * s % 64) & SINCE_WAIT) c->wait_marks[s] = shard_own(node->shards[s]);
}

static void be_up(void *arg) {
    const struct request *q = arg;
    client_up(q->r, q->index);
}

void client_wait(struct run *r, uint32_t index) {
    struct rng *rng = world_rng(r->world);
    struct client *c = &r->clients[index];
    char key[16], peers[16], timeout[16];
    struct request q = {r, index, .waiter = true, .settles = true};
    if (!world_enter(r->world, index, be_up, &q) || c->waiter->wait.parked) return;
    name_key(key, sizeof key, 'w', rng_below(rng, 4));
    snprintf(peers, sizeof peers, "%u", 1 + (unsigned)rng_below(rng, world_node_count(r->world)));
    snprintf(timeout, sizeof timeout, "%u", 1 + (unsigned)rng_below(rng, 3000));
    if (!request(q, 3, (const char *[]){"SET", key, "1"})) return;
    if (c->wait_reply.data[0] != '+') return; /* WAIT would be about an earlier write, and peers that had it may have restarted since */
    take_marks(c, world_node(r->world, index));
    q.settles = false;
    if (!request(q, 3, (const char *[]){"WAIT", peers, timeout})) return;
    r->counts.parked += c->waiter->wait.parked;
    if (!c->waiter->wait.parked) answered(r, index);
}

/* Waits for an item, as a worker does that takes jobs. The items that it gets are not checked. The lists must be equal on all nodes afterwards. */
void client_pop(struct run *r, uint32_t index) {
    static const char *const commands[][11] = {
        {"BLPOP", "l0", "l1", "0.5"}, {"BLMOVE", "l1", "l2", "LEFT", "RIGHT", "2"}, {"BRPOP", "l2", "l0", "5"},
        {"XREADGROUP", "GROUP", "workers", "waiter", "BLOCK", "3000", "STREAMS", "j0", ">"},
        {"XREADGROUP", "GROUP", "workers", "waiter", "COUNT", "2", "BLOCK", "500", "STREAMS", "j1", ">"}};
    struct client *c = &r->clients[index];
    struct request q = {r, index, .waiter = true, .settles = true};
    const char *const *argv = commands[rng_below(world_rng(r->world), r->swarm.jobs ? 5 : 3)];
    int argc = 0;
    while (argc < 11 && argv[argc]) argc++;
    if (!world_enter(r->world, index, be_up, &q) || c->waiter->wait.parked) return;
    c->pops = true;
    if (request(q, argc, argv) && !c->waiter->wait.parked) answered(r, index);
}

void client_let_ask(struct run *r, uint32_t index, bool asks) {
    struct node *node = world_node(r->world, index);
    if (node) atomic_store(&node->asks, asks);
}

bool client_travels(struct run *r, uint32_t index, int argc, const char *const *argv) {
    struct client *c = &r->clients[index];
    struct request q = {r, index, .waiter = true};
    if (!world_enter(r->world, index, be_up, &q) || c->waiter->wait.parked) return false;
    c->travels = true;
    if (!request(q, argc, argv)) return false;
    if (!c->waiter->wait.parked) answered(r, index);
    return true;
}

static void retry(void *arg) {
    struct request *q = arg;
    struct client *c = &q->r->clients[q->index];
    if (!request_retry(c->waiter, &c->wait_reply) || !c->pops) return;
    q->promised = settle(world_node(q->r->world, q->index), &c->worker);
    if (q->r->swarm.writers) worker_flush(&c->worker);
}

void clients_retry(struct run *r) {
    for (uint32_t i = 0; i < world_node_count(r->world); i++) {
        const struct client *c = &r->clients[i];
        struct request q = {r, i, .waiter = true};
        bool waits = world_node(r->world, i) && c->waiter && c->waiter->wait.parked;
        const struct node *node = world_node(r->world, i);
        bool served = waits && world_enter(r->world, i, retry, &q);
        if (served && q.promised) promise_made(r, i);
        if (waits) note_issued(r, node);
        if (served && !c->waiter->wait.parked) answered(r, i);
    }
}

/* ----------------------------------------------------------------- replies */

bool next_text(struct bytes *reply, char *out, size_t size) {
    while (reply->len) {
        const char *end = memchr(reply->data, '\r', reply->len);
        assert(end);
        size_t line = (size_t)(end - (const char *)reply->data);
        char kind = (char)reply->data[0];
        long long number = kind == '$' ? atoll((const char *)reply->data + 1) : 0;
        const char *text = (const char *)reply->data + 1;
        size_t len = line - 1, used = line + 2;
        if (kind == '$' && number >= 0) {
            text = end + 2;
            len = (size_t)number;
            used += len + 2;
        }
        *reply = bytes_of(reply->data + used, reply->len - used);
        if (kind == '*' || (kind == '$' && number < 0)) continue;
        snprintf(out, size, "%.*s", (int)len, text);
        return true;
    }
    return false;
}

void name_key(char *out, size_t size, char space, uint64_t number) {
    snprintf(out, size, "%c%llu", space, (unsigned long long)number);
}

int words_to_read(const char *type, const char *key, const char *argv[5]) {
    static const struct {
        const char *type, *command, *rest[3];
    } reads[] = {{"string", "GET", {0}}, {"set", "SMEMBERS", {0}}, {"hash", "HGETALL", {0}}, {"zset", "ZRANGE", {"0", "-1", "WITHSCORES"}},
                 {"list", "LRANGE", {"0", "-1"}}, {"stream", "XRANGE", {"-", "+"}}};
    _Static_assert(sizeof reads / sizeof *reads == KEY_TYPES - 3, "add the command that reads the new type"); /* not none, group, unknown */
    int argc = 0;
    for (size_t i = 0; i < sizeof reads / sizeof *reads; i++) {
        if (strcmp(type, reads[i].type) != 0) continue;
        argv[argc++] = reads[i].command;
        argv[argc++] = key;
        while (argc < 5 && reads[i].rest[argc - 2]) argv[argc] = reads[i].rest[argc - 2], argc++;
    }
    return argc;
}
