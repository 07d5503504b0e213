#include "sim/judges/large_renames.h"

#include <stdio.h>
#include <stdlib.h>

#include "net/frontend/resp/client.h"
#include "net/routing/cross_group/redo.h"
#include "net/frontend/server/request.h"
#include "sim/judges/run.h"

#define TEXT_MAX 32

/* The number of a name decides on its type. A key with counters is deleted in slices. */
static const struct shape {
    const char *add, *before, *after; /* the command, and what stands around each element */
    const char *read[3], *trim[2];
} SHAPES[] = {
    {"SADD", NULL, NULL, {"SMEMBERS"}, {NULL}},
    {"HSET", NULL, "v", {"HKEYS"}, {NULL}},
    {"RPUSH", NULL, NULL, {"LRANGE", "0", "-1"}, {"LTRIM", "-1"}},
    {"ZADD", "1", NULL, {"ZRANGE", "0", "-1"}, {"ZREMRANGEBYRANK", "-1"}},
    {"ZINCRBY", "1", NULL, {"ZRANGE", "0", "-1"}, {NULL}},
};
static const struct shape *shape_of(uint32_t name) { return &SHAPES[name % (sizeof SHAPES / sizeof *SHAPES)]; }

struct act {
    struct run *r;
    uint32_t index;
    struct publisher *p;
};

static uint32_t size_of(const struct run *r) { return 5 * (uint32_t)r->swarm.large + 3; }

static struct bytes text_of(char text[TEXT_MAX], const char *format, uint32_t a, uint32_t b) {
    return bytes_of(text, (size_t)snprintf(text, TEXT_MAX, format, a, b));
}

static void put_words(struct buf *query, const char *const *words, size_t most) {
    for (size_t i = 0; i < most && words[i]; i++) resp_bulk(query, bytes_str(words[i]));
}

static void begin(struct buf *query, size_t argc, const char *command, const char *format, uint32_t name) {
    char key[TEXT_MAX];
    resp_array(query, argc);
    resp_bulk(query, bytes_str(command));
    resp_bulk(query, text_of(key, format, name, 0));
}

static void send_all(struct resp_client *resp, struct session *s, struct buf *query, struct buf *reply) {
    struct bytes left = buf_bytes(query);
    while (left.len && resp_client_data(resp, &left, reply) && !s->wait.parked) continue;
    buf_fini(query);
}

/* ---------------------------------------------------------------- publishing */

/* One transaction, so that a draft is whole or absent. One that will be trimmed has twice the size. */
static void build(const struct act *a, struct buf *query) {
    const struct shape *shape = shape_of(a->p->name);
    char text[TEXT_MAX];
    a->p->edition++;
    buf_put_bytes(query, bytes_str("MULTI\r\n"));
    begin(query, 2, "DEL", "draft:%u", a->p->name);
    for (uint32_t i = 0; i < size_of(a->r) * (shape->trim[0] ? 2 : 1); i++) {
        begin(query, shape->before || shape->after ? 4 : 3, shape->add, "draft:%u", a->p->name);
        put_words(query, &shape->before, 1);
        resp_bulk(query, text_of(text, "%u:%04u", a->p->edition, i));
        put_words(query, &shape->after, 1);
    }
    buf_put_bytes(query, bytes_str("EXEC\r\n"));
}

static void next_command(const struct act *a, struct buf *query) {
    struct publisher *p = a->p;
    char text[TEXT_MAX];
    if (p->next == BUILDS) {
        build(a, query);
        p->next = shape_of(p->name)->trim[0] ? TRIMS : RENAMES;
    } else if (p->next == TRIMS) {
        begin(query, 4, shape_of(p->name)->trim[0], "draft:%u", p->name);
        resp_bulk(query, text_of(text, "%u", size_of(a->r), 0));
        put_words(query, &shape_of(p->name)->trim[1], 1);
        p->next = RENAMES;
    } else {
        begin(query, 3, p->edition % 4 ? "RENAME" : "COPY", "draft:%u", p->name);
        resp_bulk(query, text_of(text, "edition:%u", p->name, 0));
        p->next = BUILDS;
    }
}

static void open_publisher(const struct act *a) {
    struct client *c = &a->r->clients[a->index];
    struct publisher *p = a->p;
    client_up(a->r, a->index);
    struct replica_id self = self_of(world_node(a->r->world, a->index));
    if (p->session && replica_id_compare(p->self, self) == 0) return;
    publisher_free(p);
    *p = (struct publisher){.self = self, .name = a->r->large_rename_names++};
    p->session = session_new(&c->worker, 6, "sim:7", "sim:2", true, &p->reply);
    p->reader = session_new(&c->worker, 7, "sim:8", "sim:2", true, &p->reply);
    p->resp = resp_client_new(p->session);
    p->reader_resp = resp_client_new(p->reader);
}

static void publish(void *arg) {
    const struct act *a = arg;
    struct publisher *p = a->p;
    struct worker *worker = &a->r->clients[a->index].worker;
    struct buf query = {0};
    open_publisher(a);
    p->reply.len = 0;
    if (p->session->wait.parked) {
        a->r->counts.slices++;
        request_retry(p->session, &p->reply);
    } else {
        next_command(a, &query);
        send_all(p->resp, p->session, &query, &p->reply);
    }
    bool failed = worker_commit(worker) != STATUS_OK || (p->reply.len && p->reply.data[0] == '-');
    if (failed && !p->session->wait.parked) p->next = BUILDS;
    if (a->r->swarm.writers) worker_flush(worker);
}

/* ------------------------------------------------------------------- reading */

static void judge(const struct act *a, uint32_t name, struct bytes reply) {
    char text[TEXT_MAX];
    unsigned long count = 0, edition = 0;
    if (reply.data[0] != '*') return;
    for (; next_text(&reply, text, sizeof text); count++) {
        if (count && strtoul(text, NULL, 10) != edition) run_fail(a->r, a->index, "edition:%u mixes two editions", name);
        edition = strtoul(text, NULL, 10);
    }
    if (count && count != size_of(a->r)) run_fail(a->r, a->index, "edition:%u has %lu of its %u elements", name, count, size_of(a->r));
    a->r->counts.large_renames_whole += count > 0;
}

static void read_one(void *arg) {
    const struct act *a = arg;
    struct buf query = {0};
    open_publisher(a);
    redo_tick(a->p->reader->host);
    uint32_t recent = a->r->large_rename_names < 8 ? a->r->large_rename_names : 8;
    uint32_t name = a->r->large_rename_names - 1 - (uint32_t)rng_below(world_rng(a->r->world), recent);
    const char *const *read = shape_of(name)->read;
    a->p->reply.len = 0;
    begin(&query, read[1] ? 4 : 2, read[0], "edition:%u", name);
    put_words(&query, read + 1, 2);
    send_all(a->p->reader_resp, a->p->reader, &query, &a->p->reply);
    a->r->counts.large_renames_awaited += a->p->reader->wait.parked;
    if (a->p->reader->wait.parked)
        wait_end(a->p->reader);
    else
        judge(a, name, buf_bytes(&a->p->reply));
}

/* False if the node has ended meanwhile. */
static bool enter(struct act *a, void (*act)(void *arg)) {
    const struct node *node = world_node(a->r->world, a->index);
    bool lives = world_enter(a->r->world, a->index, act, a);
    note_issued(a->r, node);
    return lives;
}

void large_renames_act(struct run *r, uint32_t index) {
    struct act a = {r, index, &r->clients[index].publisher};
    bool reads = rng_percent(world_rng(r->world), 30);
    int slices = 1 + (int)rng_below(world_rng(r->world), 6);
    if (reads) enter(&a, read_one);
    while (!reads && slices-- && enter(&a, publish)) {
        world_run(r->world, world_now_us(r->world) + 1 + r->swarm.batch_us);
        if (!world_node(r->world, index) || world_stands_still(r->world, index)) break;
    }
}

static void finish(void *arg) {
    struct act *a = arg;
    request_finish(a->p->session);
    wait_end(a->p->session);
    if (a->r->swarm.writers) worker_flush(&a->r->clients[a->index].worker);
}

void large_renames_finish(struct run *r) {
    for (uint32_t i = 0; i < world_node_count(r->world); i++) {
        struct act a = {r, i, &r->clients[i].publisher};
        if (world_node(r->world, i) && a.p->session) enter(&a, finish);
    }
}

void publisher_free(struct publisher *p) {
    if (p->session) {
        resp_client_free(p->resp);
        resp_client_free(p->reader_resp);
        session_free(p->session);
        session_free(p->reader);
    }
    buf_fini(&p->reply);
}
