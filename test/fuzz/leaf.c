/* A leaf and its member, whose connection damages and forges frames. The leaf's user may use only the keys that begin with k.
 *
 * input := (step arguments)*, see `enum step` */
#define _GNU_SOURCE /* memmem */
#include "net/engine/dependencies.h"
#include "net/leaf/driver.h"
#include "net/leaf/member/leaves.h"
#include "net/leaf/wire/channel.h"
#include "net/frontend/server/protocol.h"
#include "test/fuzz/host.h"

#define SECRET "4f1d9c27b6e8a350"
#define ROUNDS 4

enum side { LEAF, MEMBER };
enum step { ASK, FORGE, DAMAGE, RAW, SETTLE, WAIT, CUT, STORE, HANG_UP, STEPS };

static const char *const COMMANDS[] = {
    "GET k",
    "SET k v EX 9",
    "MGET k k1 k2",
    "DEL k kh",
    "HSET kh f v",
    "HGETALL kh",
    "HEXPIRE kh 5 FIELDS 1 f",
    "RPUSH kl a b",
    "LRANGE kl 0 -1",
    "BLPOP kl 1",
    "ZADD kz 1 m",
    "ZRANGE kz 0 -1",
    "XADD kx * f v",
    "XRANGE kx - +",
    "SADD ks m",
    "SMEMBERS ks",
    "INCR k1",
    "SETRANGE k2 9000 x",
    "GET other",
    "WATCH k",
    "MULTI",
    "EXEC",
    "HELLO 3",
    "SUBSCRIBE c",
    "PSUBSCRIBE c*",
    "PUBLISH c m",
    "CLIENT TRACKING ON",
    "SELECT 1",
    "EVAL return(1) 0",
    "SET k v TAG t",
    "PURGE t",
    "UNSUBSCRIBE",
    "STRLEN k2",
    "GETDEL k2",
};
#define COMMAND_COUNT (sizeof COMMANDS / sizeof *COMMANDS)

struct client {
    struct session *session;
    struct resp_client *resp;
    struct buf in, out;
};

static struct fuzz_host hosts[2];
static struct client clients[2], wire; /* wire: the member's end of the leaf's connection */
static uint64_t socket_number;

static void open_client(struct client *c, enum side side, uint64_t id) {
    c->session = session_new(&hosts[side].worker, id, "fuzz:1", "fuzz:2", true, &c->out);
    c->session->owner = c;
    c->resp = resp_client_new(c->session);
}

static void close_client(struct client *c) {
    request_finish(c->session);
    resp_client_free(c->resp);
    session_free(c->session);
    buf_fini(&c->in);
    buf_fini(&c->out);
    *c = (struct client){0};
}

static void serve(struct client *c) {
    struct bytes left = buf_bytes(&c->in);
    if (!c->session || c->session->closing || (c->session->wait.parked && !request_retry(c->session, &c->out)) || !left.len) return;
    resp_client_data(c->resp, &left, &c->out);
    buf_drop_front(&c->in, c->in.len - left.len);
}

static void take_message(void *session, struct bytes message) {
    struct client *c = ((struct session *)session)->owner;
    resp_protocol.message(c->resp, message, &c->out);
}

static void take_full(void *session) { ((struct session *)session)->closing = true; }

static void dial(void *arg, uint64_t socket, const char *address) {
    (void)address;
    if (wire.session) return; /* a second socket gets no answer */
    socket_number = socket;
    open_client(arg, MEMBER, 10 + socket);
}

static size_t write_wire(void *arg, uint64_t socket, struct bytes bytes) {
    if (wire.session && socket == socket_number) buf_put_bytes(&((struct client *)arg)->in, bytes);
    return bytes.len;
}

static void close_wire(void *arg, uint64_t socket) {
    if (wire.session && socket == socket_number) close_client(arg);
}

static void cut(void) {
    close_client(&wire);
    upstream_closed(hosts[LEAF].host.upstream, socket_number, "cut");
}

static void run_side(enum side side) {
    if (side == LEAF && wire.session) {
        CHECK(!wire.out.len || !memmem(wire.out.data, wire.out.len, SECRET, strlen(SECRET)));
        upstream_received(hosts[LEAF].host.upstream, socket_number, buf_bytes(&wire.out));
        wire.out.len = 0;
        if (wire.session->closing) cut();
    }
    while (worker_next_ready(&hosts[side].worker)) {
    }
    serve(&clients[side]);
    worker_flush(&hosts[side].worker);
    if (side == LEAF) {
        upstream_step(hosts[LEAF].host.upstream);
    } else {
        serve(&wire);
        for (int i = 0; i < ROUNDS; i++) leaves_step(hosts[MEMBER].host.leaves);
    }
    outboxes_deliver(&hosts[side].worker.outboxes, &(struct outbox_receiver){take_message, take_full});
}

static void settle(void) {
    for (int i = 0; i < 2 * ROUNDS; i++) run_side(i % 2 ? MEMBER : LEAF);
}

static void pass_time(int64_t ms) {
    for (int i = 0; i < 2; i++) fuzz_clock_move(&hosts[i].clock, ms);
    fuzz_host_tick(&hosts[MEMBER]);
}

static void forge(struct input *in, struct buf *out) {
    struct channel channel;
    enum leaf_service service = input_below(in, LEAF_SERVICES);
    channel_init(&channel);
    channel_send(&channel, service, LANE_URGENT, input_bytes(in, input_byte(in)));
    channel_write(&channel, 0, out);
    channel_clear(&channel);
}

static void damage(struct input *in, struct buf *travelling) {
    size_t at = input_byte(in);
    if (travelling->len) travelling->data[at % travelling->len] = input_byte(in);
}

static void store(struct input *in, struct buf *out) {
    int len = 1 + 300 * input_byte(in);
    buf_printf(out, "*3\r\n$3\r\nSET\r\n$2\r\nk2\r\n$%d\r\n%*d\r\n", len, len, 0);
}

/* Each step concerns the bytes that one side has just sent. */
static void take_step(struct input *in) {
    unsigned choice = input_below(in, 2 * STEPS);
    enum side side = choice % 2;
    enum step step = choice / 2;
    struct buf *travelling = side == LEAF ? &wire.in : &wire.out;
    if (step == ASK) buf_printf(&clients[side].in, "%s\r\n", COMMANDS[input_below(in, COMMAND_COUNT)]);
    if (step == STORE) store(in, &clients[side].in);
    if (step == HANG_UP && side == LEAF) {
        close_client(&clients[LEAF]);
        open_client(&clients[LEAF], LEAF, 1);
    }
    if (step == WAIT) pass_time(INT64_C(20) * input_byte(in));
    if (step == SETTLE) settle();
    run_side(side);
    if (!wire.session) return;
    if (step == FORGE) forge(in, travelling);
    if (step == DAMAGE) damage(in, travelling);
    if (step == RAW) buf_put_bytes(travelling, input_bytes(in, input_below(in, 16)));
    if (step == CUT) cut();
}

static void administer(const char *commands, const char *replies) {
    struct client admin = {0};
    open_client(&admin, MEMBER, 2);
    buf_put_str(&admin.in, commands);
    serve(&admin);
    CHECK(bytes_equal(buf_bytes(&admin.out), bytes_str(replies)));
    close_client(&admin);
}

static void begin(void) {
    fuzz_host_open(&hosts[LEAF], "upstream member:1\nupstream-user edge\n");
    fuzz_host_open(&hosts[MEMBER], "proto-max-bulk-len 1mb\nlogin-delay-max-ms 0\n");
    for (enum side side = LEAF; side <= MEMBER; side++) open_client(&clients[side], side, 1);
    administer("SET other " SECRET "\r\nACL SETUSER edge on nopass ~k* &c* +@all -@dangerous -@admin +anneal|leaf\r\n"
               "ACL SETUSER default >" SECRET "\r\n",
               "+OK\r\n+OK\r\n+OK\r\n");
    pass_time(0);
    leaves_serve(hosts[MEMBER].host.leaves, (struct waker){0}, NULL, 1);
    upstream_drive(hosts[LEAF].host.upstream,
                   &(struct upstream_driver){.dial = dial, .write = write_wire, .close = close_wire, .arg = &wire});
    settle();
    CHECK(upstream_stage(hosts[LEAF].host.upstream) == UPSTREAM_ONLINE);
}

static void end(void) {
    upstream_drive(hosts[LEAF].host.upstream, NULL);
    for (int i = 0; i < 2; i++) close_client(&clients[i]);
    for (int i = 0; i < 2; i++) fuzz_host_close(&hosts[i]);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size) {
    if (size && memmem(data, size, SECRET, strlen(SECRET) / 2)) return 0; /* the leaf could have it echoed */
    begin();
    for (struct input in = input_of(data, size); in.left;) take_step(&in);
    settle();
    administer("AUTH " SECRET "\r\nGET other\r\n", "+OK\r\n$16\r\n" SECRET "\r\n");
    fuzz_show("replies", buf_bytes(&clients[LEAF].out));
    end();
    return 0;
}

/* Writes k, forges a dependency of it on a missing write, and reads it. A leaf that has got the item hands it over after a cut. */
static void seed_dependency(struct dependency d, enum side side) {
    struct buf item = {0}, processes = {0}, seed = {0};
    dependency_pack(&item, &processes, &d);
    const uint8_t before[] = {ASK + (int)MEMBER, 1, (uint8_t)(2 * FORGE + side), LEAF_ORDER, (uint8_t)item.len};
    const uint8_t after[] = {2 * SETTLE, 2 * (side == LEAF ? SETTLE : CUT), 2 * WAIT, 150, 2 * SETTLE, 2 * WAIT, 9, ASK, 0, 2 * SETTLE, ASK,
                             3};
    buf_put(&seed, before, sizeof before);
    buf_pour(&item, &seed);
    buf_put(&seed, after, sizeof after);
    fuzz_seed(buf_bytes(&seed));
    buf_fini(&item);
    buf_fini(&processes);
    buf_fini(&seed);
}

static void seed_dependencies(void) {
    struct key_ref ref;
    begin();
    struct node *node = hosts[MEMBER].host.node;
    struct named_dot dots[] = {{gossip_self(node->gossip), 99}, {{1, 1}, 1}};
    struct dependency d = {.shard = node_locate(node, bytes_str("k"), &ref), .count = 2, .dots = dots};
    d.until_ms = node_now(node).wall_ms + 60000;
    d.clock = (uint64_t)d.until_ms << 16;
    end();
    for (; d.kind < DEPENDENCY_KINDS; d.kind++) {
        d.id = d.kind == DEPENDS_FLUSH ? 0 : ref.hash;
        for (enum side side = LEAF; side <= MEMBER; side++) seed_dependency(d, side);
    }
}

static uint8_t number_of(const char *command) {
    uint8_t i = 0;
    while (strcmp(COMMANDS[i], command) != 0) i++;
    return i;
}

/* A large value is stored, abandoned and fetched. Then it keeps changing. */
static void seed_large_values(void) {
    const uint8_t all = number_of("MGET k k1 k2"), part = number_of("STRLEN k2");
    const uint8_t first[] = {2 * STORE, 255, 2 * SETTLE, ASK, all, 2 * HANG_UP, 2 * SETTLE, ASK, all, 2 * SETTLE};
    const uint8_t change[] = {2 * STORE + MEMBER, 255, 2 * SETTLE, ASK, part, 2 * SETTLE};
    const uint8_t last[] = {ASK, all, 2 * SETTLE, 2 * WAIT, 9, 2 * STORE, 9, 2 * DAMAGE, 40, 1};
    struct buf seed = {0};
    buf_put(&seed, first, sizeof first);
    for (int i = 0; i < 3; i++) buf_put(&seed, change, sizeof change);
    buf_put(&seed, last, sizeof last);
    fuzz_seed(buf_bytes(&seed));
    buf_fini(&seed);
}

/* Each seed runs some commands, and then disturbs the next request or its answer. */
void fuzz_seeds(void) {
    seed_dependencies();
    seed_large_values();
    for (unsigned first = 0; first < COMMAND_COUNT; first++)
        for (uint8_t side = 0; side < 2; side++) {
            const uint8_t one = (uint8_t)first, next = (uint8_t)(first + 1);
            const uint8_t seed[] = {ASK,
                                    one,
                                    2 * SETTLE,
                                    ASK,
                                    next,
                                    2 * DAMAGE + side,
                                    20,
                                    1,
                                    2 * SETTLE,
                                    2 * CUT,
                                    2 * WAIT,
                                    50,
                                    2 * SETTLE,
                                    ASK,
                                    next,
                                    2 * FORGE + side,
                                    one % LEAF_SERVICES,
                                    4,
                                    one / LEAF_SERVICES,
                                    1,
                                    0,
                                    0};
            fuzz_seed(bytes_of(seed, sizeof seed));
        }
}
