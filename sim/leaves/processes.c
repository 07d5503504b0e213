/* The process of a leaf, as net/main starts it. One thread drives its link, and one serves its clients. */
#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "net/leaf/driver.h"
#include "net/options/options.h"
#include "sim/leaves/edge.h"

#define TICK_US 100000
#define ANSWER_US (20 * SECOND_US)
#define RECHECK_US (2 * SECOND_US) /* a leaf that is online again has checked its copies by then */
#define ROOM_BYTES (64 << 20)

void sim_leaf_trouble(struct sim_leaf *l, int64_t until_us) { l->troubled_us = max_i64(l->troubled_us, until_us); }
bool sim_leaf_is_online(const struct sim_leaf *l) { return l->node && upstream_stage(l->host.upstream) == UPSTREAM_ONLINE; }
int64_t sim_leaf_room(const struct sim_leaf *l) {
    return l->site.index % 2 && l->edge->swarm->leaf_room ? l->edge->swarm->leaf_room : ROOM_BYTES;
}

/* -------------------------------------------------------------------- ports */

static struct now read_clock(void *leaf) {
    const struct sim_leaf *l = leaf;
    return (struct now){world_time_ms(l->edge->trial->world) + l->skew_ms, edge_now(l->edge)};
}

static uint64_t entropy(void *leaf) { return rng_next(&((struct sim_leaf *)leaf)->edge->trial->rng); }

/* A thread runs a little after it was woken, so the two overtake each other. */
static void wake(struct sim_leaf *l, struct world_timer *timer) {
    world_set_timer(l->edge->trial->world, timer, edge_now(l->edge) + edge_draw(l->edge, l->edge->swarm->wake_us));
}

static void wake_link(void *leaf) { wake(leaf, &((struct sim_leaf *)leaf)->link_timer); }
static void wake_clients(void *leaf) { wake(leaf, &((struct sim_leaf *)leaf)->client_timer); }

static struct sim_socket *socket_of(struct sim_leaf *l, uint64_t number) {
    SOCKETS_EACH (s, l)
        if (s->number == number && !s->streams[TO_MEMBER].closed_us) return s;
    return NULL;
}

static void dial(void *leaf, uint64_t number, const char *address) {
    sim_socket_open(leaf, number, (uint32_t)strtoul(address + 1, NULL, 10));
}

static size_t write_socket(void *leaf, uint64_t number, struct bytes bytes) {
    struct sim_socket *s = socket_of(leaf, number);
    assert(s);
    return sim_socket_write(s, TO_MEMBER, bytes);
}

static void close_socket(void *leaf, uint64_t number) {
    struct sim_socket *s = socket_of(leaf, number);
    if (s) sim_socket_close(s, TO_MEMBER);
}

static void put_password(void *leaf, struct buf *out) {
    (void)leaf;
    buf_put_str(out, EDGE_PASSWORD);
}

/* ------------------------------------------------------------ start and end */

static void configure(struct sim_leaf *l) {
    struct buf text = {0}, why = {0};
    uint32_t members = l->edge->trial->nodes;
    for (uint32_t i = 0; i < members; i++) buf_printf(&text, "%sn%u:6379", i ? "," : "upstream ", (l->site.index + i) % members);
    buf_printf(&text, "\nupstream-user " EDGE_USER "\nleaf-name %s\nleaf-stale-ms page: %d sess: %d\nmaxmemory %lld\n", l->site.name,
               PAGE_STALE_MS, SESSION_STALE_MS, (long long)sim_leaf_room(l));
    l->config = config_new(option_table, OPTION_COUNT);
    enum status status = config_load_text(l->config, "sim", buf_bytes(&text), &why);
    assert(status == STATUS_OK);
    buf_fini(&text);
}

static void start(struct sim_leaf *l) {
    const struct swarm *swarm = l->edge->swarm;
    struct node_config config = {.clock = {read_clock, entropy, l},
                                 .shards = 4,
                                 .cluster_name = "leaf",
                                 .node_id = entropy(l) | 1,
                                 .large = (uint32_t)swarm->large,
                                 .log_bytes_max = 1 << 16,
                                 .gossip = {GOSSIP_CONFIG_DEFAULT}};
    l->skew_ms = edge_draw(l->edge, 2 * swarm->leaf_skew_ms + 1) - swarm->leaf_skew_ms;
    edge_say(l->edge, "%s starts, with a clock that is %lld ms ahead", l->site.name, (long long)l->skew_ms);
    configure(l);
    l->node = node_new(&config);
    host_init(&l->host, l->node, l->config, &(struct host_ports){.wake = wake_clients, .kill = edge_subscriber_kill, .arg = l});
    worker_init(&l->worker, &l->host);
    l->worker.outboxes.wake = wake_clients;
    l->worker.outboxes.arg = l;
    upstream_drive(l->host.upstream, &(struct upstream_driver){dial, write_socket, close_socket, put_password, l, .waker = {wake_link, l}});
    wake_clients(l);
}

static void end(void *leaf) {
    struct sim_leaf *l = leaf;
    edge_clients_end(l->edge, &l->site, false);
    connection_close(&l->own);
    connection_close(&l->subscriber.connection);
    upstream_drive(l->host.upstream, NULL);
    worker_fini(&l->worker);
    host_fini(&l->host);
    node_free(l->node);
    config_free(l->config);
    l->node = NULL;
}

void sim_leaf_end(struct sim_leaf *l, int64_t down_us) {
    struct trial *t = l->edge->trial;
    if (l->node) memory_run(l->memory, end, l);
    if (memory_pieces(l->memory)) trial_fail(t, "%s ends, and leaks %llu bytes", l->site.name, (unsigned long long)memory_bytes(l->memory));
    memory_give_back(l->memory);
    l->paused_until_us = trial_now(t) + down_us;
    world_set_timer(t->world, &l->link_timer, l->paused_until_us);
}

/* ------------------------------------------------------------------ threads */

/* A leaf with two sockets only tries the younger one. */
static bool is_oldest(const struct sim_socket *s) {
    while ((s = s->next))
        if (!s->streams[TO_MEMBER].closed_us) return false;
    return true;
}

static void note_heard(struct sim_leaf *l, uint32_t member) {
    struct edge *e = l->edge;
    const struct node *was = world_node(e->trial->world, l->upstream), *is = world_node(e->trial->world, member);
    if (member != l->upstream && l->received_bytes) {
        edge_judge_move(e);
        e->counts.switches++;
        e->counts.lagging += e->swarm->groups == 1 && was && is && gossip_digest(was->gossip, -1) != gossip_digest(is->gossip, -1);
    }
    l->upstream = member;
    l->paths[member].heard_us = edge_now(e);
}

static void receive(struct sim_leaf *l, struct sim_socket *s) {
    struct buf bytes = {0};
    if (sim_socket_read(s, TO_LEAF, &bytes)) {
        if (is_oldest(s)) note_heard(l, s->member);
        l->received_bytes += bytes.len;
        upstream_received(l->host.upstream, s->number, buf_bytes(&bytes));
    } else {
        sim_socket_close(s, TO_MEMBER);
        upstream_closed(l->host.upstream, s->number, "connection reset");
    }
    buf_fini(&bytes);
}

static void step_link(void *leaf) {
    struct sim_leaf *l = leaf;
    int64_t now_us = edge_now(l->edge);
    if (!l->node) start(l);
    if (!sim_leaf_is_online(l)) sim_leaf_trouble(l, now_us + RECHECK_US);
    SOCKETS_EACH (s, l)
        while (sim_socket_due_us(s, TO_LEAF) <= now_us) receive(l, s);
    int64_t next_us = upstream_step(l->host.upstream);
    sim_sockets_sweep(l);
    SOCKETS_EACH (s, l) next_us = min_i64(next_us, sim_socket_due_us(s, TO_LEAF));
    world_set_timer(l->edge->trial->world, &l->link_timer, next_us);
}

static void step_clients(void *leaf) {
    struct sim_leaf *l = leaf;
    if (!l->node) return;
    if (edge_now(l->edge) >= l->tick_us) {
        l->tick_us = edge_now(l->edge) + TICK_US;
        worker_expire(&l->worker);
        worker_tick(&l->worker);
    }
    while (worker_next_ready(&l->worker)) continue;
    outboxes_deliver(&l->worker.outboxes, &(struct outbox_receiver){.message = edge_pushes_deliver});
    connection_serve(&l->own);
    edge_subscriber_step(l);
    int64_t next_us = min_i64(edge_clients_step(l->edge, &l->site, &l->worker), l->tick_us);
    worker_flush(&l->worker);
    world_set_timer(l->edge->trial->world, &l->client_timer, min_i64(next_us, edge_due_us(l->own.session)));
}

static void run_thread(struct sim_leaf *l, struct world_timer *timer, void (*step)(void *leaf)) {
    if (edge_now(l->edge) < l->paused_until_us)
        world_set_timer(l->edge->trial->world, timer, l->paused_until_us + edge_draw(l->edge, 100));
    else
        memory_run(l->memory, step, l);
}

static void run_link(void *leaf) { run_thread(leaf, &((struct sim_leaf *)leaf)->link_timer, step_link); }
static void run_clients(void *leaf) { run_thread(leaf, &((struct sim_leaf *)leaf)->client_timer, step_clients); }

void sim_leaf_init(struct edge *e, uint32_t index) {
    struct sim_leaf *l = &e->leaves[index];
    l->edge = e;
    l->site = (struct edge_site){.leaf = l, .index = index};
    snprintf(l->site.name, sizeof l->site.name, "l%u", index);
    l->memory = memory_new();
    l->paths = mem_zero(e->trial->nodes, sizeof *l->paths);
    l->link_timer = (struct world_timer){run_link, l, 0};
    l->client_timer = (struct world_timer){run_clients, l, 0};
    wake_link(l);
}

void sim_leaf_fini(struct sim_leaf *l) {
    sim_sockets_sweep(l);
    assert(!l->sockets);
    mem_free(l->paths);
    memory_free(l->memory);
}

/* ------------------------------------------------------------------- asking */

struct question {
    struct sim_leaf *leaf;
    const char *words;
};

static void send_question(void *question) {
    struct question *q = question;
    if (connection_is_lost(&q->leaf->own)) connection_close(&q->leaf->own);
    edge_connect(q->leaf->edge, &q->leaf->own, &q->leaf->worker);
    words_put(&q->leaf->own, q->words);
    step_clients(q->leaf);
}

void sim_leaf_send(struct sim_leaf *l, const char *words) {
    if (l->edge->trial->has_failed) return;
    edge_say(l->edge, "%s gets %s", l->site.name, words);
    memory_run(l->memory, send_question, &(struct question){l, words});
}

struct bytes sim_leaf_reply(struct sim_leaf *l, const char *words) {
    struct trial *t = l->edge->trial;
    struct bytes reply = bytes_str("");
    for (int64_t end_us = trial_now(t) + ANSWER_US; !t->has_failed && !connection_reply(&l->own, &reply) && !connection_is_lost(&l->own);) {
        if (trial_now(t) > end_us) trial_fail(t, "%s does not answer %s", l->site.name, words);
        world_run(t->world, trial_now(t) + 1000);
    }
    return reply;
}

struct bytes sim_leaf_ask(struct sim_leaf *l, const char *format, ...) {
    char words[200];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(words, sizeof words, format, arguments);
    va_end(arguments);
    sim_leaf_send(l, words);
    return sim_leaf_reply(l, words);
}
