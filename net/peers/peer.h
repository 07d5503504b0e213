/* Sends frames between nodes, over nng. Frames may be lost.
 *
 *     peers_broadcast   one nng PUB socket, which dials many peers: one call for each frame, however many peers there are
 *     peers_send        one nng PUSH socket for each peer, for messages to that one alone
 *
 * Ports. Both kinds of connection go to the peer's direct port. A node may listen on a broadcast port as well, which peers of 0.5.0 dial.
 *
 * Broadcast. Each link has a queue of broadcast_frames_max frames and broadcast_bytes_max bytes. When it is full, its oldest frame is dropped
 * without an error. So the caller counts the frames that its peers have not confirmed, and stops before that.
 *
 * A **link** is a connection to a peer that this node dials. The caller chooses its number. Each link has a queue of frames to send. A link
 * has a connection of each kind, unless it was dialled without broadcasts. Frames travel one way only, so two nodes have four connections. A received frame does not tell which link belongs to its sender: the frame
 * itself must say, and prove, who sent it.
 *
 * Delivery. The frames of a link arrive in order and at most once. If a connection breaks, the frames that it had taken are lost without
 * an error. A link without a connection keeps its queue and dials again, for ever, so frames may arrive late. A connection that
 * has died silently is replaced (keepalive.h).
 *
 * Limits. The queue of a link holds send_frames_max frames and send_bytes_max bytes. When it is full, peers_send returns ERR_BUSY. The
 * queue of received frames holds recv_frames_max frames and about recv_bytes_max bytes. When it is full, nothing more is read, and TCP
 * slows the senders down. A peer that announces a frame above frame_bytes_max is disconnected.
 *
 * Threads. Any thread may call peers_send. Only one thread at a time may dial or hang up, and none of nng's threads (gossip does both
 * under its lock). One thread, the consumer, makes all other calls. No call waits for a peer. peers_hangup and peers_close wait some
 * milliseconds for nng's threads. The process must not fork without exec after peers_open, since nng aborts in the child. nng's threads
 * stay until the process ends. */
#ifndef ANNEAL_NET_PEERS_PEER_H
#define ANNEAL_NET_PEERS_PEER_H

#include <stdbool.h>
#include <stdint.h>

#include "core/bytes.h"
#include "core/queues.h"
#include "core/status.h"

#define PEER_LINKS 256    /* links are 0 .. PEER_LINKS - 1 */
#define PEER_STRANGERS 64 /* the usual strangers_max */

struct peer_ports {
    uint16_t direct, broadcast; /* they may be equal */
};

struct peers_config {
    const char *host;         /* to listen on: a name, an IPv4 or an IPv6 address; "": every IPv4 address */
    struct peer_ports ports;  /* 0: any free one, which peers_ports returns */
    bool one_port;            /* broadcasts come to the direct port, also if that is any free one */
    bool only_sends;          /* it does not listen, and has no ports or stats: its peers answer to another `struct peers` */
    uint32_t frame_bytes_max; /* largest frame, sent or received */
    uint32_t send_frames_max; /* per link */
    uint64_t send_bytes_max;  /* per link; at least frame_bytes_max */
    uint32_t broadcast_frames_max; /* per link; at most 8192 */
    uint64_t broadcast_bytes_max;  /* of all links together, since they share the frames */
    uint32_t recv_frames_max;
    uint64_t recv_bytes_max;
    uint32_t inbound_max;     /* how many connections peers may have to this node, strangers included */
    uint32_t strangers_max;   /* how many of them may be strangers (inbound.h) */
    uint32_t stranger_ms;     /* how long a connection may stay a stranger */
    uint32_t watchdog_ms;     /* a link that had no connection for this long gets a new dialler */
};

#define PEERS_CONFIG_DEFAULT                                                                  \
    {                                                                                         \
        .host = "", .frame_bytes_max = 1u << 20, .send_frames_max = 64,                       \
        .send_bytes_max = 4u << 20, .broadcast_frames_max = 1024, .recv_frames_max = 256,     \
        .recv_bytes_max = 16u << 20, .inbound_max = 1024, .strangers_max = PEER_STRANGERS, .stranger_ms = 5000,             \
        .watchdog_ms = 10000, .broadcast_bytes_max = 64u << 20                                \
    }

enum peer_event_kind {
    PEER_FRAME, /* a frame arrived; free it with peers_release */
    PEER_UP,    /* the link has its connections */
    PEER_DOWN,  /* the link lost one of them; frames on their way may be lost */
    PEER_SENT,  /* `count` more frames of the link left its queue. Makes peers_fd readable only if peers_send returned ERR_BUSY before */
};

struct peer_event {
    enum peer_event_kind kind;
    int link;           /* -1 for PEER_FRAME */
    uint32_t count;     /* PEER_SENT only */
    struct bytes bytes; /* PEER_FRAME only; valid until peers_release */
    int64_t waited_us;  /* PEER_FRAME only: since it was read from its connection */
    void *owner;        /* used by peers_release */
};

struct peers_stats {
    uint64_t frames_sent, bytes_sent; /* a broadcast counts once */
    uint64_t frames_received, bytes_received;
    uint64_t pauses;                     /* how often the queue of received frames was full */
    uint64_t inbound, inbound_refused;   /* connections that peers have to this node; those that were refused because of inbound_max */
    uint64_t strangers, strangers_ended; /* strangers that are connected; those that were closed (inbound.h) */
    uint64_t diallers_remade;            /* how often a link got a new dialler */
};

struct peers;

/* Listens. Returns NULL on failure, with *status ERR_INVALID for a wrong configuration, ERR_BUSY if a port is taken, or ERR_IO if the
 * address cannot be used for another reason. The configuration is copied. */
struct peers *peers_open(const struct peers_config *config, enum status *status) MUST_CHECK;
/* Release all frames before. No other call may run meanwhile, or follow. */
void peers_close(struct peers *p);
/* Counts all queues there from now on, and keeps its limits too. NULL ends that. */
void peers_count_in(struct peers *p, struct queues *queues);
/* Returns the ports that peers can connect to. */
struct peer_ports peers_ports(const struct peers *p);

/* Connects a link to an address, and again whenever the connection is lost, until peers_hangup. Only a link with `broadcasts` gets
 * those. Returns ERR_INVALID if the link is in use or the address is malformed. */
enum status peers_dial(struct peers *p, int link, const char *host, uint16_t port, bool broadcasts) MUST_CHECK;
/* Closes the connection and drops the queue. No event of this link follows. Does nothing for a link that is not in use. */
void peers_hangup(struct peers *p, int link);

/* Sends a frame to all links that have a connection for it. Copies it once, and never blocks. ERR_TOO_LARGE: it is above frame_bytes_max. */
enum status peers_broadcast(struct peers *p, struct bytes frame) MUST_CHECK;

/* Copies the frame into the link's queue. Returns ERR_BUSY if the queue is full, ERR_TOO_LARGE for a frame above frame_bytes_max, and
 * ERR_NOT_FOUND if the link was not dialled. Never blocks. */
enum status peers_send(struct peers *p, int link, struct bytes frame) MUST_CHECK;

/* Handles frames in the thread that reads them, which saves waking the consumer. `taker` gets each frame that arrives while the
 * consumer has none to handle. If it returns true, the frame is done with, and causes no event.
 *
 * `knows` says whether the cluster's key opens a frame: connections are strangers until they have sent such a frame. NULL: none is.
 *
 * Neither function may block, hang up or close. To stop this, pass NULL. The call returns when neither function runs any more. */
void peers_take(struct peers *p, bool (*taker)(void *arg, struct bytes frame), bool (*knows)(void *arg, struct bytes frame), void *arg);

/* A descriptor that is readable while there may be events. Poll it, but do not read from it. */
int peers_fd(const struct peers *p);
/* Returns the next event, or false if there is none. For a link that lost its connection and has a new one there are two events, DOWN
 * and UP. */
bool peers_next(struct peers *p, struct peer_event *event);
/* Frees the frame of a PEER_FRAME. Does nothing for other events. */
void peers_release(struct peer_event *event);

void peers_stats(struct peers *p, struct peers_stats *stats);

#endif
