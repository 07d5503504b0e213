/* Runs the shipped voters (net/decided/voting.h) on the simulated nodes. Part 0 of a node is the thread of its clients, and the others are
 * those of its voter. */
#include <assert.h>
#include <stdio.h>

#include "core/log.h"
#include "sim/devices/memory.h"
#include "sim/judges/decided.h"

#define TICK_US 100000

_Static_assert(1 + VOTING_PARTS <= WORLD_PARTS, "each thread is a part");

static struct {
    const struct run *run;
    uint32_t index;
} speaker;

static void print_line(enum log_level level, const char *line) {
    (void)level;
    if (!strncmp(line, "voter", strlen("voter")))
        printf("%10lld n%u %s\n", (long long)world_now_us(speaker.run->world), speaker.index, line);
}

void voters_open(struct run *r) {
    if (!r->swarm.voters) return;
    r->decided = mem_zero(1, sizeof *r->decided);
    rng_seed(&r->decided->rng, r->seed ^ 0xdec1de);
    speaker.run = r;
    if (r->verbose) log_to(print_line, LOG_NOTICE);
}

void voters_close(struct run *r) {
    if (r->decided) log_to(NULL, LOG_NOTICE);
    mem_free(r->decided);
}

int64_t decided_timeout_ms(const struct run *r) { return 1000 + 4 * r->swarm.election_ms; }

void voters_configure(const struct run *r, uint32_t index, struct config *config) {
    char text[256];
    struct buf why = {0};
    if (!r->swarm.voters) return;
    snprintf(text, sizeof text,
             "decided-databases 7 8 9\nvoter %s\nvoters %lld\ndecided-election-ms %lld\ndecided-timeout-ms %lld\n"
             "segment-interval-ms %lld\nauto-aof-rewrite-min-size 1mb\n",
             may_vote(r, index) ? "yes" : "no", (long long)r->swarm.voters, (long long)r->swarm.election_ms,
             (long long)decided_timeout_ms(r), (long long)r->swarm.segment_ms + 10);
    enum status status = config_load_text(config, "sim", bytes_str(text), &why);
    assert(status == STATUS_OK);
}

static void open_node(struct run *r, uint32_t index) {
    struct decided_node *n = &r->decided->nodes[index];
    struct client *c = &r->clients[index];
    struct waker clients = world_waker(r->world, index, 0);
    struct buf error = {0};
    client_up(r, index);
    c->worker.outboxes.wake = clients.ring;
    c->worker.outboxes.arg = clients.arg;
    n->is_open = true;
    if (!may_vote(r, index)) return;
    struct voting_config config = {.host = &c->host,
                                   .disk = world_disk(r->world, index),
                                   .log_bytes = (uint64_t)r->swarm.voter_log_bytes,
                                   .piece_bytes = (size_t)r->swarm.voter_piece_bytes};
    config.store = n->store = world_store(r->world, index);
    keyring_cluster(&config.keys, bytes_str("sim"), (uint32_t)r->swarm.shards);
    for (unsigned part = 0; part < VOTING_PARTS; part++) config.wakers[part] = world_waker(r->world, index, 1 + part);
    if (!(n->voting = voting_open(&config, &error))) run_fail(r, index, "cannot vote: %.*s", (int)error.len, (char *)error.data);
    for (unsigned part = 0; n->voting && part < VOTING_PARTS; part++) waker_ring(&config.wakers[part]);
    buf_fini(&error);
}

/* The node may write the users of the cluster again. */
static void tick(struct run *r, uint32_t index) {
    worker_tick(&r->clients[index].worker);
    struct memory *node = memory_switch(NULL);
    note_issued(r, world_node(r->world, index));
    memory_switch(node);
}

static int64_t serve_clients(struct run *r, uint32_t index) {
    struct decided_node *n = &r->decided->nodes[index];
    struct worker *worker = &r->clients[index].worker;
    if (!n->is_open) open_node(r, index);
    if (world_now_us(r->world) >= n->tick_us) {
        n->tick_us = world_now_us(r->world) + TICK_US;
        tick(r, index);
    }
    while (worker_next_ready(worker)) continue; /* all are tried anyway */
    connection_serve(&n->own);
    int64_t next_us = callers_step(r, index);
    int64_t other_commands_us = other_commands_step(r, index);
    if (other_commands_us < next_us) next_us = other_commands_us;
    worker_commit(worker);
    worker_flush(worker);
    return next_us < n->tick_us ? next_us : n->tick_us;
}

static void count_snapshots(struct run *r, struct voter_view was, struct voter_view is) {
    if (is.snapshot <= was.snapshot || !was.lineage.id) return;
    if (is.epoch == was.epoch) r->counts.snapshots_made++;
    if (is.epoch != was.epoch && is.snapshot > 2) r->counts.snapshots_shipped++; /* the founders' has the index 2 */
}

int64_t voters_step(struct run *r, uint32_t index, unsigned part) {
    speaker.index = index;
    if (!part) return serve_clients(r, index);
    struct voting *v = r->decided->nodes[index].voting;
    struct voter_view was = voter_look(v->voter);
    int64_t next_us = voting_step(v, (enum voting_part)(part - 1));
    struct voter_view is = voter_look(v->voter);
    if (part == 1 + VOTING_WRITER && voter_will_sync(v->voter)) world_begin_sync(r->world, index, part);
    uint64_t bytes = atomic_load(&world_node(r->world, index)->beside_bytes);
    if (bytes > r->decided->most_bytes) r->decided->most_bytes = bytes;
    count_snapshots(r, was, is);
    r->counts.elections += is.leadership && is.leadership != was.leadership;
    int64_t answer_us = part == 1 + VOTING_BACKUP && v->backup ? store_sim_next_us(&v->store) : INT64_MAX;
    return answer_us < next_us ? answer_us : next_us;
}

void voters_lost(struct run *r, uint32_t index, bool died) {
    if (!r->decided) return;
    struct decided_node *n = &r->decided->nodes[index];
    for (int i = 0; i < CALLERS && !died; i++) connection_close(&n->callers[i].connection);
    if (!died) connection_close(&n->sundries.connection);
    if (!died) connection_close(&n->own);
    if (died && n->store.submit) store_close(&n->store);
    if (!died && n->voting) voting_close(n->voting);
    *n = (struct decided_node){0};
}

/* ---------------------------------------------------- the node's own client */

struct sending {
    struct connection *connection;
    struct worker *worker;
    void (*put)(struct connection *c, void *arg); /* NULL: nothing is sent */
    void *arg;
};

static void send_anew(void *arg) {
    const struct sending *s = arg;
    connection_close(s->connection);
    if (s->put) connection_open(s->connection, s->worker, DECIDED_DATABASE);
    if (s->put) s->put(s->connection, s->arg);
    connection_serve(s->connection);
    worker_commit(s->worker);
    worker_flush(s->worker);
}

bool voters_send(struct run *r, uint32_t index, void (*put)(struct connection *c, void *arg), void *arg) {
    struct decided_node *n = &r->decided->nodes[index];
    return n->is_open && world_enter(r->world, index, send_anew, &(struct sending){&n->own, &r->clients[index].worker, put, arg});
}

void voters_hang_up(struct run *r, uint32_t index) { voters_send(r, index, NULL, NULL); }
