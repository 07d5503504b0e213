/* Checks the users of a cluster (acl-replicate).
 *
 * Operators give and take single rights on all nodes. A right that was taken must be refused everywhere in the end, unless a later change gave
 * it again. A change on a node that still allowed the right does not count: that node had not heard of the loss. The judge asks as a client
 * would, by ACL DRYRUN, AUTH and ACL GETUSER, and knows nothing of how users are stored.
 *
 * Users last as data do. So what operators did during the faults is judged only if none of it was lost with a node. */
#include "sim/judges/users.h"

#include <assert.h>
#include <stdio.h>

#include "net/clients/accounts.h"
#include "sim/judges/run.h"

enum right { EXISTS, LOGIN, PASSWORD_1, PASSWORD_2, GET, SET, PUBLISH, KEYS_A, KEYS_B, CHANNELS, NO_LIMIT, RIGHTS };
#define BIT(right) (1U << (right))
#define ALL (BIT(RIGHTS) - 1)
#define PASSWORDS (BIT(PASSWORD_1) | BIT(PASSWORD_2))
#define COMMANDS (BIT(GET) | BIT(SET) | BIT(PUBLISH))
#define KEYS (BIT(KEYS_A) | BIT(KEYS_B))
#define LIMIT "max-connections"
#define CLIENT_ID 60U

static const char *const right_names[RIGHTS] = {"being there", "logging in", "the password one", "the password two", "GET",     "SET",
                                                "PUBLISH",     "keys a:*",   "keys b:*",         "channels",         "no limit"};
static const char *const names[SIM_USERS] = {"ann", "bob", "cy"};

static const struct rule {
    const char *words[2];
    unsigned gives, takes;
} rules[] = {
    {{"on"}, BIT(LOGIN), 0},
    {{"off"}, 0, BIT(LOGIN)},
    {{">one"}, BIT(PASSWORD_1), 0},
    {{">two"}, BIT(PASSWORD_2), 0},
    {{"nopass"}, PASSWORDS, 0},
    {{"resetpass", ">one"}, BIT(PASSWORD_1), BIT(PASSWORD_2)},
    {{"resetpass", ">two"}, BIT(PASSWORD_2), BIT(PASSWORD_1)},
    {{"+get"}, BIT(GET), 0},
    {{"+@write"}, BIT(SET), 0},
    {{"+@all"}, COMMANDS, 0},
    {{"+@all", "-set"}, COMMANDS & ~BIT(SET), BIT(SET)},
    {{"-get"}, 0, BIT(GET)},
    {{"-@string"}, 0, BIT(GET) | BIT(SET)},
    {{"-publish"}, 0, BIT(PUBLISH)},
    {{"allkeys"}, KEYS, 0},
    {{"resetkeys", "~a:*"}, BIT(KEYS_A), BIT(KEYS_B)},
    {{"resetkeys", "~b:?"}, BIT(KEYS_B), BIT(KEYS_A)},
    {{"allchannels"}, BIT(CHANNELS), 0},
    {{"resetchannels", "&news:*"}, BIT(CHANNELS), 0},
    {{"resetchannels"}, 0, BIT(CHANNELS)},
    {{LIMIT "=0"}, BIT(NO_LIMIT), 0},
    {{LIMIT "=54321"}, 0, BIT(NO_LIMIT)},
};

/* A command that runs proves all the rights that it needs. */
static const struct probe {
    const char *words[3];
    unsigned needs;
} probes[] = {
    {{"GET", "a:1"}, BIT(GET) | BIT(KEYS_A)},
    {{"GET", "b:1"}, BIT(GET) | BIT(KEYS_B)},
    {{"SET", "a:1", "x"}, BIT(SET) | BIT(KEYS_A)},
    {{"SET", "b:1", "x"}, BIT(SET) | BIT(KEYS_B)},
    {{"PUBLISH", "news:1", "x"}, BIT(PUBLISH) | BIT(CHANNELS)},
};

/* ------------------------------------------------------------------ probes */

struct connection {
    struct session *session;
    struct resp_client *resp;
    struct buf reply;
};

static bool logs_in(struct run *r, uint32_t index, struct connection *c, const char *name, const char *password) {
    char line[64];
    snprintf(line, sizeof line, "AUTH %s %s\r\n", name, password);
    struct bytes left = bytes_str(line);
    c->session = session_new(&r->clients[index].worker, CLIENT_ID, "sim:9", "sim:2", true, &c->reply);
    c->resp = resp_client_new(c->session);
    resp_client_data(c->resp, &left, &c->reply);
    return c->reply.len && c->reply.data[0] == '+';
}

static void hang_up(struct connection *c) {
    resp_client_free(c->resp);
    session_free(c->session);
    buf_fini(&c->reply);
}

/* For code that runs in the node's process, which may end there. */
struct visit {
    struct run *r;
    uint32_t index;
    const char *name, *password;
    bool is_taken;
};

static void try_password(void *arg) {
    struct visit *v = arg;
    struct connection c = {0};
    client_up(v->r, v->index);
    v->is_taken = logs_in(v->r, v->index, &c, v->name, v->password);
    hang_up(&c);
}

static bool takes_password(struct run *r, uint32_t index, const char *name, const char *password) {
    struct visit v = {r, index, name, password, false};
    return world_enter(r->world, index, try_password, &v) && v.is_taken;
}

static bool has_text(struct bytes reply, const char *text) {
    size_t len = strlen(text);
    for (size_t at = 0; at + len <= reply.len; at++)
        if (memcmp(reply.data + at, text, len) == 0) return true;
    return false;
}

/* The rights that the user certainly has on this node. */
static unsigned rights_on(struct run *r, uint32_t index, const char *name) {
    struct bytes reply = client_ask(r, index, 3, (const char *[]){"ACL", "GETUSER", name});
    if (reply.data[0] != '*' || reply.data[1] == '-') return 0;
    unsigned has = BIT(EXISTS) | (has_text(reply, "54321") ? 0 : BIT(NO_LIMIT)) | (has_text(reply, "\non\r") ? BIT(LOGIN) : 0);
    for (const struct probe *p = probes; p != probes + sizeof probes / sizeof *probes; p++) {
        reply = client_ask(r, index, p->words[2] ? 6 : 5, (const char *[]){"ACL", "DRYRUN", name, p->words[0], p->words[1], p->words[2]});
        if (reply.data[0] == '+') has |= p->needs;
    }
    if (takes_password(r, index, name, "one")) has |= BIT(LOGIN) | BIT(PASSWORD_1);
    if (takes_password(r, index, name, "two")) has |= BIT(LOGIN) | BIT(PASSWORD_2);
    return has;
}

static void expect_none(struct run *r, uint32_t index, const char *name, unsigned wrong, const char *verb) {
    for (enum right right = 0; right < RIGHTS; right++)
        if (wrong & BIT(right)) run_fail(r, index, "the user %s %s: %s", name, verb, right_names[right]);
}

/* --------------------------------------------------------------- operators */

static void tick(void *arg) {
    const struct visit *v = arg;
    client_up(v->r, v->index);
    worker_tick(&v->r->clients[v->index].worker);
}

void users_tick(struct run *r, uint32_t index) { world_enter(r->world, index, tick, &(struct visit){.r = r, .index = index}); }

static void follow(void *host) { accounts_follow_cluster(host, true); }

/* FLUSHALL writes the users again. */
void users_note(struct run *r, uint32_t index, const char *command) {
    struct user_story *story = &r->users;
    const struct node *node = world_node(r->world, index);
    if (!node || (strcmp(command, "ACL") != 0 && strncmp(command, "FLUSH", strlen("FLUSH")) != 0)) return;
    struct user_writer now = {self_of(node), shard_own(node->shards[node->code.shard])};
    uint32_t at = 0;
    while (at < story->writer_count && replica_id_compare(story->writers[at].by, now.by) != 0) at++;
    assert(at < USER_WRITERS_MAX);
    story->writers[at] = now;
    if (at == story->writer_count) story->writer_count++;
}

static void change(struct run *r, uint32_t index, unsigned user, const struct rule *rule) {
    unsigned had = 0, *forbidden = &r->users.forbidden[user];
    if (rng_percent(world_rng(r->world), 70)) { /* the other changes meet a node that may not have looked at its latest merges */
        world_enter(r->world, index, follow, &r->clients[index].host);
        had = rights_on(r, index, names[user]);
    }
    struct bytes reply =
        client_ask(r, index, rule->words[1] ? 5 : 4, (const char *[]){"ACL", "SETUSER", names[user], rule->words[0], rule->words[1]});
    bool is_done = reply.data[0] == '+';
    unsigned of_new_user = had & BIT(EXISTS) ? 0 : BIT(EXISTS) | BIT(NO_LIMIT);
    *forbidden &= ~((rule->gives & ~had) | of_new_user);
    if (!is_done) return;
    *forbidden |= rule->takes;
    r->counts.user_changes++;
    expect_none(r, index, names[user], rights_on(r, index, names[user]) & rule->takes, "keeps what was just taken away");
}

void users_act(struct run *r, uint32_t index) {
    struct rng *rng = world_rng(r->world);
    unsigned user = (unsigned)rng_below(rng, SIM_USERS);
    if (!rng_percent(rng, 4)) {
        change(r, index, user, &rules[rng_below(rng, sizeof rules / sizeof *rules)]);
        return;
    }
    struct bytes reply = client_ask(r, index, 3, (const char *[]){"ACL", "DELUSER", names[user]});
    if (bytes_equal(reply, bytes_str(":1\r\n"))) r->users.forbidden[user] = ALL & ~BIT(NO_LIMIT);
}

/* ----------------------------------------------------------------- the end */

static bool nothing_is_lost(struct run *r) {
    const struct node *node = world_node(r->world, 0);
    for (const struct user_writer *w = r->users.writers; w != r->users.writers + r->users.writer_count; w++)
        if (applied_of(node, node->code.shard, w->by) < w->counter) return false;
    return true;
}

static uint64_t list_on(struct run *r, uint32_t index) {
    users_tick(r, index);
    return hash_content(client_ask(r, index, 2, (const char *[]){"ACL", "LIST"}), 1);
}

static void expect_one_list(struct run *r) {
    r->users.list = list_on(r, 0);
    for (uint32_t i = 1; i < world_node_count(r->world); i++)
        if (list_on(r, i) != r->users.list) run_fail(r, i, "has another ACL LIST than node 0");
}

static void judge_losses(struct run *r) {
    expect_one_list(r);
    for (unsigned user = 0; user < SIM_USERS; user++) {
        for (uint32_t i = 0; i < world_node_count(r->world); i++)
            expect_none(r, i, names[user], rights_on(r, i, names[user]) & r->users.forbidden[user], "has what was taken away");
        r->counts.rights_refused += (unsigned)__builtin_popcount(r->users.forbidden[user]);
    }
}

static void give_all(struct run *r, uint32_t index, const char *name) {
    static const char no_limit[] = LIMIT "=0";
    const char *argv[] = {"ACL", "SETUSER", name, "on", ">one", ">two", "+@all", "allkeys", "allchannels", no_limit};
    for (int tries = 0; tries < 100 && was_in_doubt(client_ask(r, index, sizeof argv / sizeof *argv, argv)); tries++)
        world_run(r->world, world_now_us(r->world) + 100000); /* its write-ahead log has failed, and has not been tried again yet */
}

/* The other nodes hear of the deletion and of the new user at once. */
static void judge_connections(struct run *r, uint32_t at, const char *name, void (*settle)(struct run *r)) {
    uint32_t nodes = world_node_count(r->world);
    struct connection *connections = mem_zero(nodes, sizeof *connections);
    for (uint32_t i = 0; i < nodes; i++) {
        r->clients[i].closed &= ~(UINT64_C(1) << CLIENT_ID);
        if (!logs_in(r, i, &connections[i], name, "one")) run_fail(r, i, "the user %s cannot log in", name);
    }
    client_ask(r, at, 3, (const char *[]){"ACL", "DELUSER", name});
    give_all(r, at, name);
    settle(r);
    for (uint32_t i = 0; i < nodes; i++) {
        users_tick(r, i);
        if (!(r->clients[i].closed >> CLIENT_ID & 1)) run_fail(r, i, "a connection of the deleted user %s goes on", name);
        hang_up(&connections[i]);
    }
    mem_free(connections);
}

void users_judge(struct run *r, void (*settle)(struct run *r)) {
    uint32_t nodes = world_node_count(r->world), at = (uint32_t)rng_below(world_rng(r->world), nodes);
    if (!excuse(EXCUSE_USER_CHANGE_LOST, !nothing_is_lost(r))) judge_losses(r);
    for (unsigned user = 0; user < SIM_USERS; user++) { /* these changes are concurrent with none */
        give_all(r, at, names[user]);
    }
    settle(r);
    for (uint32_t i = 0; i < nodes && !r->failed; i++) {
        users_tick(r, i);
        for (unsigned user = 0; user < SIM_USERS; user++)
            expect_none(r, i, names[user], ALL & ~rights_on(r, i, names[user]), "lacks what was given last");
    }
    if (!r->failed) judge_connections(r, at, names[0], settle);
    if (!r->failed) expect_one_list(r);
}

void users_are_back(struct run *r) {
    for (uint32_t i = 0; i < world_node_count(r->world); i++)
        if (list_on(r, i) != r->users.list) run_fail(r, i, "comes back from the object store with other users");
}
