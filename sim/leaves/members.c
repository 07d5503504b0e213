/* A member's end of the sockets. Each is an ordinary client's connection, until a command switches its protocol. */
#include "net/leaf/member/leaves.h"
#include "sim/leaves/edge.h"

#define RUNNERS_MAX 3U

/* As in Redis, the right to list keys shows all names. PURGE needs the right to write all keys. */
#define RIGHTS "~page:* ~sess:* ~item:* %W~* &* +@all -keys -scan -randomkey"

static void hang_up(struct sim_socket *s, bool has_died) {
    if (!has_died) connection_close(&s->accepted);
    s->accepted = (struct connection){0};
    sim_socket_close(s, TO_LEAF);
}

static int64_t serve_socket(struct edge *e, struct sim_socket *s) {
    struct connection *c = &s->accepted;
    bool is_open = true;
    while (is_open && sim_socket_due_us(s, TO_MEMBER) <= edge_now(e)) {
        edge_connect(e, c, &e->trial->servers[s->member].worker);
        c->session->owner = c;
        is_open = sim_socket_read(s, TO_MEMBER, &c->query);
        connection_serve(c);
    }
    if (c->session && c->session->wait.parked) connection_serve(c);
    if (c->replies.len) buf_drop_front(&c->replies, sim_socket_write(s, TO_LEAF, buf_bytes(&c->replies)));
    if (c->session && (!is_open || connection_is_lost(c))) hang_up(s, false);
    return min_i64(sim_socket_due_us(s, TO_MEMBER), edge_due_us(c->session));
}

/* A real member has its users before it takes clients. */
static void prepare(struct edge *e, uint32_t index) {
    struct edge_member *m = &e->members[index];
    struct server *server = &e->trial->servers[index];
    struct bytes reply;
    if (!m->admin.session) {
        leaves_serve(server->host.leaves, world_waker(e->trial->world, index, TRIAL_CLIENTS_PART), NULL, RUNNERS_MAX - index % RUNNERS_MAX);
        edge_connect(e, &m->admin, &server->worker);
    }
    if (!m->admin.session->wait.parked) words_put(&m->admin, "ACL SETUSER " EDGE_USER " on >" EDGE_PASSWORD " " RIGHTS);
    connection_serve(&m->admin);
    worker_commit(&server->worker);
    while (connection_reply(&m->admin, &reply)) m->has_user = reply_begins(reply, "+OK");
}

static int64_t serve(void *edge, uint32_t index) {
    struct edge *e = edge;
    struct edge_member *m = &e->members[index];
    for (struct edge_key *k = e->keys + e->hashed_count; e->hashed_count < e->key_count; k++, e->hashed_count++)
        k->hash = journal_key(world_node(e->trial->world, index), k->database, k->name);
    if (!m->has_user) prepare(e, index);
    if (!m->has_user) return INT64_MAX;
    int64_t next_us = edge_clients_step(e, &m->site, &e->trial->servers[index].worker);
    SIM_LEAVES_EACH (l, e)
        SOCKETS_EACH (s, l)
            if (s->member == index) next_us = min_i64(next_us, serve_socket(e, s));
    return next_us;
}

static int64_t step(void *edge, uint32_t index) { return leaves_step(((struct edge *)edge)->trial->servers[index].host.leaves); }

static void end(void *edge, uint32_t index, bool has_died) {
    struct edge *e = edge;
    struct edge_member *m = &e->members[index];
    edge_clients_end(e, &m->site, has_died);
    SIM_LEAVES_EACH (l, e) {
        SOCKETS_EACH (s, l) {
            if (s->member != index) continue;
            s->is_dropped |= world_lost_power(e->trial->world, index);
            hang_up(s, has_died);
        }
    }
    if (m->admin.session && !has_died) {
        connection_close(&m->admin);
        leaves_stop(e->trial->servers[index].host.leaves);
    }
    m->admin = (struct connection){0};
    m->has_user = false;
    edge_judge_forget(e, index);
    /* A failed log lacks the writes that were not acknowledged, although reads may have shown them. */
    if (!e->trial->is_calm && (e->swarm->disk_fails || e->swarm->fulls)) edge_judge_doubt(e, INT64_MAX, EXCUSE_GROUP_REFUSED_WROTE);
}

struct trial_clients edge_members_open(struct edge *e) {
    e->members = mem_zero(e->trial->nodes, sizeof *e->members);
    for (uint32_t i = 0; i < e->trial->nodes; i++) {
        e->members[i].site.index = i;
        snprintf(e->members[i].site.name, sizeof e->members[i].site.name, "n%u", i);
    }
    return (struct trial_clients){serve, step, edge_pushes_deliver, end, edge_judge_doubt, e};
}

unsigned edge_members_sockets(const struct edge *e) {
    unsigned count = 0;
    SIM_LEAVES_EACH (l, e)
        SOCKETS_EACH (s, l) count += s->accepted.session != NULL;
    return count;
}
