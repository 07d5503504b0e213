#define _GNU_SOURCE /* ppoll */
#include "net/peers/replicator_nng.h"

#include <errno.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "net/node/mesh.h"
#include "net/peers/address.h"
#include "net/node/tier/tier.h"

#define EVENTS_AT_ONCE 256 /* then gossip may do what is due */
#define SSD_WAIT_US 200000 /* after one frame at most, so that heartbeats go on */

struct replicator {
    struct peers *peers;
    struct peers *mesh; /* only sends; NULL: the node is in no group */
    struct peers_config config;
    int wake_fd;
};

_Static_assert(GOSSIP_LINKS <= PEER_LINKS, "each link of gossip is a link here");

static enum status dial(void *self, int link, const char *address, bool broadcasts) {
    struct address to;
    if (!address_read(address, &to)) return STATUS_ERR_INVALID;
    return peers_dial(self, link, to.host, to.port, broadcasts);
}

static void hangup(void *self, int link) { peers_hangup(self, link); }

static enum status send_frame(void *self, int link, struct bytes frame) {
    return peers_send(self, link, frame);
}

/* A frame that cannot be sent is lost, as others are: peers notice that its number is missing. */
static void broadcast(void *self, struct bytes frame) {
    if (peers_broadcast(self, frame) != STATUS_OK) return;
}

static struct transport_port port_of(struct peers *peers) { return (struct transport_port){dial, hangup, send_frame, broadcast, peers}; }

struct transport_port replicator_port(struct replicator *r) { return port_of(r->peers); }

enum status replicator_open_mesh(struct replicator *r, struct transport_port *out) {
    enum status status;
    r->config.host = "";
    r->config.only_sends = true;
    r->mesh = peers_open(&r->config, &status);
    if (!r->mesh) return status;
    *out = port_of(r->mesh);
    return STATUS_OK;
}

struct replicator *replicator_open(const struct peers_config *config, enum status *status) {
    struct replicator *r = mem_zero(1, sizeof *r);
    r->config = *config;
    r->wake_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    r->peers = r->wake_fd >= 0 ? peers_open(config, status) : NULL;
    if (r->peers) return r;
    if (r->wake_fd >= 0) close(r->wake_fd);
    else *status = STATUS_ERR_IO;
    mem_free(r);
    return NULL;
}

void replicator_close(struct replicator *r) {
    if (r->mesh) peers_close(r->mesh);
    peers_close(r->peers);
    close(r->wake_fd);
    mem_free(r);
}

void replicator_count_in(struct replicator *r, struct queues *queues) {
    peers_count_in(r->peers, queues);
    if (r->mesh) peers_count_in(r->mesh, queues);
}

struct peer_ports replicator_listens(const struct replicator *r) { return peers_ports(r->peers); }
void replicator_stats(struct replicator *r, struct peers_stats *out) { peers_stats(r->peers, out); }

void replicator_wake(struct replicator *r) {
    uint64_t one = 1;
    while (write(r->wake_fd, &one, sizeof one) < 0 && errno == EINTR) {}
}

static struct gossip_event event_of(const struct peer_event *e) {
    static const enum gossip_event_kind kinds[] = {
        [PEER_FRAME] = GOSSIP_FRAME, [PEER_UP] = GOSSIP_UP, [PEER_DOWN] = GOSSIP_DOWN, [PEER_SENT] = GOSSIP_SENT};
    return (struct gossip_event){.kind = kinds[e->kind], .link = e->link, .frame = e->bytes, .waited_us = e->waited_us};
}

/* Frames stay unread meanwhile, so peers send more slowly, or this node pulls their writes later. True if it has waited. */
static bool await_ssd(struct node *node) {
    if (!node->tier || !tier_lags(node->tier)) return false;
    for (int64_t until_us = node_now(node).mono_us + SSD_WAIT_US; tier_lags(node->tier) && node_now(node).mono_us < until_us;) {
        usleep(1000);
        room_follow(node);
    }
    return true;
}

/* The events of links are for `owner`, and each frame is for the gossip whose tag it has. */
static void take_events(struct peers *peers, struct node *owner) {
    struct peer_event e;
    for (int i = 0; i < EVENTS_AT_ONCE && peers_next(peers, &e); i++) {
        struct gossip_event event = event_of(&e);
        struct node *node = e.kind == PEER_FRAME ? node_of_frame(owner, e.bytes) : owner;
        uint64_t bytes = node->tier ? node_mem_about(node) : UINT64_MAX;
        bool is_part = event.frame.len == GOSSIP_FRAME_BYTES_MAX; /* of a message that takes its memory later */
        gossip_step(node->gossip, &event, node_now(node));
        peers_release(&e);
        expire_revive(node);
        room_follow(node);
        if ((is_part || node_mem_about(node) > bytes) && await_ssd(node)) return;
    }
}

static int64_t tick(struct node *node) { return gossip_step(node->gossip, &(struct gossip_event){.kind = GOSSIP_TICK}, node_now(node)); }

/* Returns when the node's gossip must be called again. */
static int64_t tick_before_sleep(struct node *node) {
    int64_t due_us = tick(node);
    return gossip_may_sleep(node->gossip) ? due_us : tick(node);
}

/* Returns when to call it again. */
static int64_t work(struct replicator *r, struct node *node) {
    take_events(r->peers, node);
    if (!node->mesh) return tick_before_sleep(node);
    take_events(r->mesh, node->mesh);
    int64_t group_us = tick_before_sleep(node), mesh_us = tick_before_sleep(node->mesh);
    if (node_couple(node)) return 0;
    return group_us < mesh_us ? group_us : mesh_us;
}

/* Returns false if extra_fd is readable. */
static bool sleep_until(struct replicator *r, int64_t due_us, int64_t now_us, int extra_fd) {
    int64_t left_us = due_us > now_us ? due_us - now_us : 0;
    struct timespec left = {left_us / 1000000, left_us % 1000000 * 1000};
    struct pollfd fds[] = {{peers_fd(r->peers), POLLIN, 0}, {r->wake_fd, POLLIN, 0}, {extra_fd, POLLIN, 0}, {r->mesh ? peers_fd(r->mesh) : -1, POLLIN, 0}};
    if (ppoll(fds, 4, &left, NULL) <= 0) return true;
    uint64_t count;
    if (fds[1].revents & POLLIN && read(r->wake_fd, &count, sizeof count) < 0) return true;
    return !(fds[2].revents & (POLLIN | POLLHUP | POLLERR));
}

/* Called by the thread that reads frames, which must not wait for the SSD. */
static bool take_urgent(void *arg, struct bytes frame) {
    struct node *node = node_of_frame(arg, frame);
    if (node->tier && tier_has_backlog(node->tier)) return false;
    bool taken = gossip_urgent(node->gossip, frame, node_now(node));
    if (taken) expire_revive(node);
    if (taken) room_follow(node);
    return taken;
}

static bool knows(void *arg, struct bytes frame) { return gossip_can_open(((struct node *)arg)->gossip, frame); }

void replicator_run(struct replicator *r, struct node *node, int extra_fd, int64_t deadline_us) {
    bool going = true;
    peers_take(r->peers, take_urgent, knows, node);
    while (going) {
        int64_t due_us = work(r, node);
        int64_t now_us = node_now(node).mono_us;
        going = sleep_until(r, due_us < deadline_us ? due_us : deadline_us, now_us, extra_fd) &&
                node_now(node).mono_us < deadline_us;
        gossip_awake(node->gossip);
        if (node->mesh) gossip_awake(node->mesh->gossip);
    }
    peers_take(r->peers, NULL, NULL, NULL);
}
