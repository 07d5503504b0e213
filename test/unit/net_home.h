/* Whole nodes with the clock of net_system.h. Each has its options, one client without a socket, and a network in memory. */
#ifndef ANNEAL_TEST_NET_HOME_H
#define ANNEAL_TEST_NET_HOME_H

#include "net/frontend/http/report.h"
#include "net/options/options.h"
#include "net/frontend/resp/client.h"
#include "test/unit/net_system.h"

#define HOMES 4
#define WALL_MS INT64_C(1700000000000) /* when the monotonic clock was 0 */

/* homes[1] has the node id 1 and the address "n1". */
static struct home {
    struct config *config;
    struct node *node;
    struct host host;
    struct worker worker;
    struct session *session;
    struct resp_client *client;
    struct buf out;
    atomic_int wakes, gossip_wakes, shutdowns;
    int64_t ahead_ms;
    _Atomic int64_t look_us; /* each look at the clock takes so long */
    bool cut_off;
    char address[16];
    struct home_link {
        struct home *to;
        bool broadcasts, up;
    } links[GOSSIP_LINKS];
    struct buf frames; /* that have arrived, each behind its length */
} homes[HOMES];
static struct host_traffic traffic; /* what the server would report */
static struct process_usage usage = {.os = "none"};
static _Atomic uint64_t entropy_given;
static uint32_t home_shards = 4;

static inline struct now home_now(void *self) {
    struct home *h = self;
    int64_t look_us = h->look_us, us = atomic_fetch_add(&clock_us, look_us) + look_us;
    return (struct now){WALL_MS + us / 1000 + h->ahead_ms, us};
}
static inline uint64_t home_entropy(void *h) { return (void)h, ++entropy_given; }
static inline void home_wake(void *h) { ((struct home *)h)->wakes++; }
static inline void home_wake_gossip(void *h) { ((struct home *)h)->gossip_wakes++; }
static inline void home_shutdown(void *h) { ((struct home *)h)->shutdowns++; }
static inline void home_traffic(void *h, struct host_traffic *out) {
    (void)h;
    *out = (struct host_traffic){out->at_us, out->commands, traffic.received, traffic.sent, traffic.reads, traffic.writes};
}
static inline struct process_usage home_usage(void *h) { return (void)h, usage; }

static inline enum status home_dial(void *h, int link, const char *address, bool broadcasts) {
    ((struct home *)h)->links[link] = (struct home_link){&homes[atoi(address + 1)], broadcasts, false};
    return STATUS_OK;
}
static inline void home_hangup(void *h, int link) { ((struct home *)h)->links[link] = (struct home_link){0}; }
static inline enum status home_send(void *self, int link, struct bytes frame) {
    struct home *h = self, *to = h->links[link].to;
    if (!to || !to->node || to->cut_off || h->cut_off) return STATUS_OK;
    buf_put(&to->frames, &frame.len, sizeof frame.len);
    buf_put_bytes(&to->frames, frame);
    return STATUS_OK;
}
static inline void home_broadcast(void *h, struct bytes frame) {
    for (int link = 0; link < GOSSIP_LINKS; link++)
        if (((struct home *)h)->links[link].broadcasts) home_send(h, link, frame);
}

/* options: lines of a config file. Other nodes join node 1. */
static inline struct home *open_home_in(int number, const char *region, const char *options) {
    struct home *h = memset(&homes[number], 0, sizeof *h);
    struct node_config config = {.clock = {home_now, home_entropy, h}, .shards = home_shards, .cluster_name = "c", .node_id = (uint64_t)number,
                                 .log_bytes_max = 1 << 20, .gossip = {GOSSIP_CONFIG_DEFAULT}};
    snprintf(h->address, sizeof h->address, "n%d", number);
    config.gossip.address = h->address;
    config.gossip.region = region;
    config.gossip.join = number > 1 ? "n1" : "";
    config.gossip.transport = (struct transport_port){home_dial, home_hangup, home_send, home_broadcast, h};
    config.gossip.wake = home_wake_gossip;
    config.gossip.arg = h;
    h->config = options_new();
    config_set_default(h->config, OPTION_APPENDONLY, "no"); /* it has no disk, unless a test opens one */
    assert_int_equal(config_load_text(h->config, "options", bytes_str(options), &h->out), STATUS_OK);
    h->node = node_new(&config);
    host_init(&h->host, h->node, h->config,
              &(struct host_ports){.wake = home_wake, .shutdown = home_shutdown, .usage = home_usage, .traffic = home_traffic, .arg = h});
    h->node->report.write = report_write;
    h->node->report.arg = &h->host;
    return h;
}
static inline struct home *open_home(int number, const char *options) { return open_home_in(number, "", options); }

static inline void close_home(struct home *h) {
    if (h->client) {
        resp_client_free(h->client);
        session_free(h->session);
        worker_fini(&h->worker);
    }
    host_fini(&h->host);
    node_free(h->node);
    config_free(h->config);
    buf_fini(&h->out);
    buf_fini(&h->frames);
    h->node = NULL;
}

/* Runs commands, one in each line, and returns the replies. */
__attribute__((format(printf, 2, 3))) static inline const char *ask(struct home *h, const char *format, ...) {
    char lines[8192];
    va_list args;
    va_start(args, format);
    vsnprintf(lines, sizeof lines - 1, format, args);
    va_end(args);
    if (!h->client) {
        worker_init(&h->worker, &h->host);
        h->client = resp_client_new(h->session = session_new(&h->worker, 1000, "127.0.0.1:4000", "127.0.0.1:6379", true, &h->out));
    }
    h->out.len = 0;
    for (struct bytes left = bytes_str(strcat(lines, "\n")); left.len && !h->session->wait.parked;) assert_true(resp_client_data(h->client, &left, &h->out));
    (void)!worker_commit(&h->worker);
    worker_flush(&h->worker);
    buf_put_byte(&h->out, 0);
    return (char *)h->out.data;
}

static inline long long info(struct home *h, const char *name) {
    char start[80];
    snprintf(start, sizeof start, "\n%s:", name);
    const char *at = strstr(ask(h, "INFO"), start);
    assert_non_null(at);
    return atoll(at + strlen(start));
}

/* Returns true if frames have arrived. */
static inline bool step_home(struct home *h) {
    struct buf frames = h->frames;
    h->frames = (struct buf){0};
    for (int i = 0; i < GOSSIP_LINKS; i++) {
        struct home_link *l = &h->links[i];
        if (!l->to || l->up == (l->to->node && !l->to->cut_off && !h->cut_off)) continue;
        l->up = !l->up;
        gossip_step(h->node->gossip, &(struct gossip_event){.kind = l->up ? GOSSIP_UP : GOSSIP_DOWN, .link = i}, node_now(h->node));
    }
    for (size_t at = 0, len; at < frames.len; at += sizeof len + len) {
        memcpy(&len, frames.data + at, sizeof len);
        gossip_step(h->node->gossip, &(struct gossip_event){.kind = GOSSIP_FRAME, .frame = bytes_of(frames.data + at + sizeof len, len)}, node_now(h->node));
    }
    gossip_step(h->node->gossip, &(struct gossip_event){.kind = GOSSIP_TICK}, node_now(h->node));
    bool any = frames.len;
    buf_fini(&frames);
    return any;
}

/* The nodes talk for so long. Frames take no time. */
static inline void talk_ms(int ms) {
    for (int passed = 0; passed <= ms; passed += 100) {
        if (passed) clock_us += 100000;
        for (int quiet = 0, i = 0; quiet < 2 * HOMES; i = (i + 1) % HOMES) quiet = homes[i].node && step_home(&homes[i]) ? 0 : quiet + 1;
    }
}

/* Runs one command that may wait for other nodes. */
static inline const char *await(struct home *h, const char *command) {
    ask(h, "%s", command);
    for (int i = 0; h->session->wait.parked; i++) {
        assert_true(i < 100);
        talk_ms(i ? 100 : 0);
        h->out.len = 0;
        request_retry(h->session, &h->out);
        buf_put_byte(&h->out, 0);
    }
    return (char *)h->out.data;
}

/* In the pattern, # is a number, ~ is any text, and ' stands for ". */
static inline bool is_like(const char *text, const char *pattern) {
    for (; *pattern; pattern++) {
        size_t digits = strspn(text, "0123456789");
        if (*pattern == '~') {
            while (!is_like(text, pattern + 1))
                if (!*text++) return false;
            return true;
        }
        if (*pattern == '#' && digits) text += digits;
        else if (*text == *pattern || (*text == '"' && *pattern == '\'')) text++;
        else return false;
    }
    return !*text;
}

#define assert_like(text, pattern)                                       \
    do {                                                                 \
        const char *found = (text);                                      \
        bool fits = is_like(found, pattern);                             \
        if (!fits) fprintf(stderr, "%s\n", found);                       \
        assert_true(fits);                                               \
    } while (0)

#endif
