/* The way of a frame from one node to another:
 *
 *   peers_send ------> ring -> aio -> PUSH socket ~~~ tcp ~~~ inbound -> ring -> peers_next
 *   peers_broadcast ----------------> PUB socket ~~~~ tcp ~~~~~^
 *
 * All links share the PUB socket, which has a dialler for each of them.
 *
 * Each link has its own PUSH socket, so a peer that does not read fills only its own queue. (One PUSH socket with several connections would
 * spread the frames over them.) Frames of peers are read without nng, see inbound.h.
 *
 * Sending. nng calls an asynchronous operation an aio. Each link has one, which sends the frame at the head of the ring. Its callback,
 * on_sent, starts the next. A frame counts as sent when the connection has taken it.
 *
 * Receiving. When the ring is full, the reading thread waits until peers_next has emptied half of it. TCP slows the senders down
 * meanwhile.
 *
 * Locks. `lock` guards the fields that nng's threads use. No function of nng that may wait or call back runs while it is held. `control`
 * is held while links are dialled, hung up, or dialled anew by the watchdog or the finder. Callbacks never take `control`, and on_link only notes what
 * happened, because nng deadlocks if a callback uses its socket.
 *
 * What to know about nng:
 * - The limit on a frame's length belongs to the socket. It is off by default, and must be set before dialling.
 * - Each of its timers costs up to 1 ms of CPU, so dialling a dead peer often is expensive.
 * - If a peer resets the connection during the handshake, the dialler stops for ever. So the watchdog replaces diallers that have had no
 *   connection for a while.
 * - Stopping an aio may return before its callback has run, unless we prevent that: see __wrap_nni_task_abort.
 * - To close: stop the aios, then close the sockets, then free the aios. */
#include "net/peers/peer.h"

#include <assert.h>
#include <errno.h>
#include <nng/nng.h>
#include <nng/protocol/pipeline0/push.h>
#include <nng/protocol/pubsub0/pub.h>
#include <pthread.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "core/clock_posix.h"
#include "core/locks.h"
#include "core/log.h"
#include "core/mem.h"
#include "core/minmax.h"
#include "core/thread_posix.h"
#include "net/dial/target_posix.h"
#include "net/peers/endings_nng.h"
#include "net/peers/inbound.h"
#include "net/peers/keepalive.h"
#include "net/peers/pub_limit_nng.h"

/* The wait between two dials is random. Its limit begins with the first of these, and doubles up to the second. */
#define RECONNECT_MS_MIN 100
#define RECONNECT_MS_MAX 5000
#define REMADE_MAX 4
#define URL_BYTES 300
#define FINDER_IDLE_US 60000000
#define LINK_BYTES_LEAST (16U << 10) /* a link may queue so much, or one frame, however full the others are */

/* Allow another version only after net_peer, net_links and make stress have passed with it. The release 1.10.1 calls itself 1.10.0. */
static_assert(NNG_MAJOR_VERSION == 1 && NNG_MINOR_VERSION == 10 && NNG_PATCH_VERSION == 0,
              "anneal needs nng 1.10.1, since it wraps inner functions of that version");

/* Makes nng wait for an aio that it cannot cancel: see "Linker wraps" in net/README.md. The wait ends, since PUSH and PUB over TCP
 * finish each aio that they begin. */
void __wrap_nni_task_abort(void *task);
void __wrap_nni_task_abort(void *task) { (void)task; }

/* A queue of messages in a fixed array. */
struct ring {
    nng_msg **slots;
    uint32_t cap, head, count;
    uint64_t bytes;
};

struct link {
    struct peers *peers;
    struct ring queue; /* while `busy`, its first frame is being sent */
    nng_socket socket;
    nng_dialer dialer;
    nng_aio *aio;
    char url[URL_BYTES]; /* with the peer's name, for the log file */
    uint16_t port;
    int64_t disconnected_since_ms; /* 0: it has a connection */
    uint32_t remade;               /* how often its dialler was replaced since then; each time after twice as long */
    uint32_t starting;             /* threads in peers_send that are about to start the aio */
    uint32_t sent;                 /* frames sent since the last PEER_SENT */
    nng_pipe pipe;                 /* its connection; id 0: none */
    nng_dialer pub_dialer;         /* its dialler on the PUB socket, */
    nng_pipe pub_pipe;             /* and the connection of that */
    int fd, pub_fd;                /* the sockets of both connections (keepalive.h) */
    bool broadcasts; /* otherwise it has no connection on the PUB socket */
    bool open, closing, busy;
    bool reported_up; /* the last event was PEER_UP, not PEER_DOWN */
    bool interrupted; /* the connection was lost since that event, though there may be a new one */
    bool refused;     /* peers_send returned ERR_BUSY since the last frame was sent */
};

struct peers {
    struct peers_config config;
    pthread_mutex_t lock, control;
    /* These three are used with `lock`. */
    pthread_cond_t started; /* a link's `starting` became 0 */
    pthread_cond_t quiet;   /* `taking` became false */
    pthread_cond_t room;    /* there is room for received frames */
    struct bell stop;       /* ends the watchdog */
    pthread_t watchdog;
    struct stepper finder; /* finds the addresses of links that have a name */
    bool has_finder;
    nng_socket pub;
    nng_aio *pub_aio;
    pthread_mutex_t broadcasting; /* guards pub_aio and pub_limit */
    struct pub_limit pub_limit;
    struct queues *queues; /* changes under both locks */
    uint64_t counted[QUEUE_KIND_COUNT];
    uint64_t link_bytes; /* in the queues of all links */
    struct inbound *inbound;
    struct ring received;
    struct peers_stats stats;
    uint64_t dirty[PEER_LINKS / 64]; /* one bit for each link that may have events */
    uint32_t turn;    /* peers_next looks for events from this link on */
    int fd;           /* the eventfd that peers_fd returns */
    bool frames_turn; /* peers_next looks for a frame before it looks for other events */
    bool (*taker)(void *arg, struct bytes frame);
    bool (*knows)(void *arg, struct bytes frame);
    void *taker_arg;   /* for both functions */
    bool taking;       /* one of them runs */
    bool frame_in_use; /* the consumer may still be handling the frame that it got last */
    bool signalled;    /* fd is readable */
    bool paused;       /* the reading thread waits for room */
    bool closing;
    struct link links[PEER_LINKS];
    struct target targets[PEER_LINKS]; /* of the links; guarded by `control` */
};

static enum status translate(int error) {
    switch (error) {
    case 0: return STATUS_OK;
    case NNG_ENOMEM: return STATUS_ERR_MEMORY;
    case NNG_EINVAL:
    case NNG_EADDRINVAL: return STATUS_ERR_INVALID;
    case NNG_EADDRINUSE: return STATUS_ERR_BUSY;
    default: return STATUS_ERR_IO;
    }
}

static int64_t mono_ms(void) { return os_mono_us() / 1000; }

static void count_bytes(struct peers *p, enum queue_kind kind, uint64_t bytes) { queues_count(p->queues, kind, &p->counted[kind], bytes); }

/* --- rings --- */

static void ring_init(struct ring *r, uint32_t cap) { *r = (struct ring){.slots = mem_zero(cap, sizeof *r->slots), .cap = cap}; }

static void ring_push(struct ring *r, nng_msg *msg) {
    assert(r->count < r->cap);
    r->slots[(r->head + r->count++) % r->cap] = msg;
    r->bytes += nng_msg_len(msg);
}

/* Removes the first message. The caller says how long it was, since it may have been freed. */
static void ring_drop(struct ring *r, size_t len) {
    assert(r->count > 0);
    assert(r->bytes >= len);
    r->slots[r->head] = NULL;
    r->head = (r->head + 1) % r->cap;
    r->count--;
    r->bytes -= len;
}

static void ring_fini(struct ring *r) {
    for (uint32_t i = 0; i < r->count; i++) {
        nng_msg *msg = r->slots[(r->head + i) % r->cap];
        if (msg) nng_msg_free(msg);
    }
    mem_free(r->slots);
    *r = (struct ring){0};
}

/* --- events; `lock` is held --- */

static void wake(struct peers *p) {
    if (p->signalled) return;
    p->signalled = true;
    uint64_t one = 1;
    while (write(p->fd, &one, sizeof one) < 0 && errno == EINTR) {}
}

/* Notes that the link has an event, without waking the consumer. */
static void note(struct link *l) {
    size_t at = (size_t)(l - l->peers->links);
    l->peers->dirty[at / 64] |= UINT64_C(1) << (at % 64);
}

static void mark(struct link *l) {
    note(l);
    wake(l->peers);
}

static bool is_up(const struct link *l) { return l->pipe.id && (l->pub_pipe.id || !l->broadcasts); }

/* Returns one event of the link, or false if it has no more. */
static bool link_event(struct link *l, int number, struct peer_event *event) {
    bool up = is_up(l);
    *event = (struct peer_event){.link = number};
    if (!l->open || l->closing) return false;
    if (l->sent) {
        event->kind = PEER_SENT;
        event->count = l->sent;
        l->sent = 0;
    } else if (l->reported_up && (!up || l->interrupted)) {
        event->kind = PEER_DOWN;
        l->reported_up = l->interrupted = false;
    } else if (!l->reported_up && up) {
        event->kind = PEER_UP;
        l->reported_up = true;
        l->interrupted = false;
    } else {
        return false;
    }
    return true;
}

/* Begins behind the link whose event came last, so that a busy link does not delay the events of others. */
static bool next_link_event(struct peers *p, struct peer_event *event) {
    for (uint32_t i = 0; i <= PEER_LINKS / 64; i++) {
        uint32_t word = (p->turn / 64 + i) % (PEER_LINKS / 64);
        uint64_t mask = i == 0 ? UINT64_MAX << (p->turn % 64) : UINT64_MAX;
        for (uint64_t set; (set = p->dirty[word] & mask) != 0; p->dirty[word] &= ~(set & -set)) {
            int number = (int)(word * 64) + __builtin_ctzll(set);
            if (!link_event(&p->links[number], number, event)) continue;
            p->turn = ((uint32_t)number + 1) % PEER_LINKS;
            return true;
        }
    }
    return false;
}

static bool next_frame(struct peers *p, struct peer_event *event) {
    if (!p->received.count) return false;
    nng_msg *msg = p->received.slots[p->received.head];
    ring_drop(&p->received, nng_msg_len(msg));
    count_bytes(p, QUEUE_RECEIVED, p->received.bytes);
    p->frame_in_use = true;
    uint64_t arrived_us;
    int64_t waited_us = nng_msg_header_trim_u64(msg, &arrived_us) ? 0 : os_mono_us() - (int64_t)arrived_us;
    *event = (struct peer_event){
        .kind = PEER_FRAME, .link = -1, .bytes = bytes_of(nng_msg_body(msg), nng_msg_len(msg)), .waited_us = waited_us, .owner = msg};
    return true;
}

/* --- receiving --- */

static uint64_t recv_bytes_max(const struct peers *p) { return queues_limit(p->queues, QUEUE_RECEIVED, p->config.recv_bytes_max); }

static bool recv_full(const struct peers *p) {
    return p->received.count >= p->config.recv_frames_max || p->received.bytes >= recv_bytes_max(p);
}

static bool recv_half_empty(const struct peers *p) {
    return p->received.count <= p->config.recv_frames_max / 2 && p->received.bytes <= recv_bytes_max(p) / 2;
}

/* Calls `taker` or `knows`. `lock` is held, but not during the call. */
static bool call_out(struct peers *p, bool (*function)(void *arg, struct bytes frame), nng_msg *frame) {
    void *arg = p->taker_arg;
    p->taking = true;
    pthread_mutex_unlock(&p->lock);
    bool answer = function(arg, bytes_of(nng_msg_body(frame), nng_msg_len(frame)));
    pthread_mutex_lock(&p->lock);
    p->taking = false;
    if (!p->taker) pthread_cond_broadcast(&p->quiet);
    return answer;
}

/* Queues the frame for the consumer, then waits until there is room for another. `lock` is held, but not while waiting. */
static void keep(struct peers *p, nng_msg *frame) {
    (void)nng_msg_header_append_u64(frame, (uint64_t)os_mono_us()); /* the header has no other use */
    ring_push(&p->received, frame);
    count_bytes(p, QUEUE_RECEIVED, p->received.bytes);
    wake(p);
    p->paused = recv_full(p);
    p->stats.pauses += p->paused;
    while (p->paused && !p->closing) pthread_cond_wait(&p->room, &p->lock);
}

static bool on_received(void *arg, nng_msg *frame, bool from_stranger) {
    struct peers *p = arg;
    pthread_mutex_lock(&p->lock);
    p->stats.frames_received++;
    p->stats.bytes_received += nng_msg_len(frame);
    bool known = from_stranger && (!p->knows || call_out(p, p->knows, frame));
    bool taken = p->closing || (p->taker && !p->received.count && !p->frame_in_use && call_out(p, p->taker, frame));
    if (!taken) keep(p, frame);
    pthread_mutex_unlock(&p->lock);
    if (taken) nng_msg_free(frame);
    return known;
}

static void quiet(struct peers *p) {
    uint64_t count;
    if (p->signalled) while (read(p->fd, &count, sizeof count) < 0 && errno == EINTR) {}
    p->signalled = false;
}

/* Alternates between frames and other events. Otherwise a consumer that sends another frame after each PEER_SENT would never get to the
 * frames that arrived. */
bool peers_next(struct peers *p, struct peer_event *event) {
    pthread_mutex_lock(&p->lock);
    p->frame_in_use = false;
    p->frames_turn = !p->frames_turn;
    bool found = p->frames_turn ? next_frame(p, event) || next_link_event(p, event)
                                : next_link_event(p, event) || next_frame(p, event);
    if (!found) quiet(p);
    if (p->paused && recv_half_empty(p)) {
        p->paused = false;
        pthread_cond_signal(&p->room);
    }
    pthread_mutex_unlock(&p->lock);
    return found;
}

void peers_take(struct peers *p, bool (*taker)(void *arg, struct bytes frame), bool (*knows)(void *arg, struct bytes frame), void *arg) {
    pthread_mutex_lock(&p->lock);
    p->taker = p->knows = NULL;
    while (p->taking) pthread_cond_wait(&p->quiet, &p->lock);
    p->taker_arg = arg;
    p->taker = taker;
    p->knows = knows;
    pthread_mutex_unlock(&p->lock);
}

void peers_release(struct peer_event *event) {
    if (event->owner) nng_msg_free(event->owner);
    event->owner = NULL;
    event->bytes = (struct bytes){0};
}

/* --- sending --- */

/* Returns the next frame to send, or NULL. `lock` is held. */
static nng_msg *link_head(struct link *l) {
    l->busy = l->queue.count > 0 && !l->closing;
    return l->busy ? l->queue.slots[l->queue.head] : NULL;
}

/* Starts to send. `lock` is not held, the aio is idle, and the link cannot be closed meanwhile. */
static void link_start(struct link *l, nng_msg *msg) {
    nng_aio_set_msg(l->aio, msg);
    nng_send_aio(l->socket, l->aio);
}

/* nng has freed a message that was sent, and tells its length. A message that failed stays in the ring. */
static void on_sent(void *arg) {
    struct link *l = arg;
    bool taken = nng_aio_result(l->aio) == 0;
    size_t len = taken ? nng_aio_count(l->aio) : 0;
    nng_aio_set_msg(l->aio, NULL);
    pthread_mutex_lock(&l->peers->lock);
    if (taken) {
        ring_drop(&l->queue, len);
        count_bytes(l->peers, QUEUE_LINKS, l->peers->link_bytes -= len);
        l->peers->stats.frames_sent++;
        l->peers->stats.bytes_sent += len;
        l->sent++;
        note(l);
        if (l->refused) wake(l->peers); /* the sender waits for room */
        l->refused = false;
    }
    nng_msg *next = link_head(l);
    pthread_mutex_unlock(&l->peers->lock);
    if (next) link_start(l, next);
}

/* `lock` is held. */
static enum status link_room(const struct peers *p, const struct link *l, size_t len) {
    if (!l->open || l->closing) return STATUS_ERR_NOT_FOUND;
    if (l->queue.count >= p->config.send_frames_max) return STATUS_ERR_BUSY;
    if (l->queue.bytes + len > p->config.send_bytes_max) return STATUS_ERR_BUSY;
    if (!l->queue.count || l->queue.bytes + len <= LINK_BYTES_LEAST) return STATUS_OK;
    return p->link_bytes + len <= queues_limit(p->queues, QUEUE_LINKS, UINT64_MAX) ? STATUS_OK : STATUS_ERR_BUSY;
}

enum status peers_send(struct peers *p, int link, struct bytes frame) {
    assert(link >= 0 && link < PEER_LINKS);
    if (frame.len > p->config.frame_bytes_max) return STATUS_ERR_TOO_LARGE;
    struct link *l = &p->links[link];
    pthread_mutex_lock(&p->lock);
    enum status status = link_room(p, l, frame.len);
    if (status == STATUS_ERR_BUSY) l->refused = true;
    nng_msg *msg = NULL, *head = NULL;
    if (status == STATUS_OK && nng_msg_alloc(&msg, frame.len) != 0) status = STATUS_ERR_MEMORY;
    if (status == STATUS_OK) {
        if (frame.len) memcpy(nng_msg_body(msg), frame.data, frame.len);
        ring_push(&l->queue, msg);
        count_bytes(p, QUEUE_LINKS, p->link_bytes += frame.len);
        if (!l->busy) head = link_head(l);
        if (head) l->starting++;
    }
    pthread_mutex_unlock(&p->lock);
    if (!head) return status;

    endings_collect();
    link_start(l, head);
    endings_run();
    pthread_mutex_lock(&p->lock);
    if (--l->starting == 0 && l->closing) pthread_cond_broadcast(&p->started);
    pthread_mutex_unlock(&p->lock);
    return STATUS_OK;
}

/* Takes the message, unless it fails. nng_sendmsg would wait for its aio before the endings have run. It would also make a new aio for each
 * frame, which costs a system call for a random number. */
static int pub_send(struct peers *p, nng_msg *msg) {
    pthread_mutex_lock(&p->broadcasting);
    nng_aio_set_msg(p->pub_aio, msg);
    endings_collect();
    pub_limit_begin(&p->pub_limit, nng_msg_len(msg), queues_limit(p->queues, QUEUE_BROADCASTS, p->config.broadcast_bytes_max));
    nng_send_aio(p->pub, p->pub_aio);
    count_bytes(p, QUEUE_BROADCASTS, pub_limit_end(&p->pub_limit));
    endings_run();
    nng_aio_wait(p->pub_aio);
    int error = nng_aio_result(p->pub_aio);
    nng_aio_set_msg(p->pub_aio, NULL);
    pthread_mutex_unlock(&p->broadcasting);
    return error;
}

enum status peers_broadcast(struct peers *p, struct bytes frame) {
    nng_msg *msg;
    if (frame.len > p->config.frame_bytes_max) return STATUS_ERR_TOO_LARGE;
    if (nng_msg_alloc(&msg, frame.len) != 0) return STATUS_ERR_MEMORY;
    if (frame.len) memcpy(nng_msg_body(msg), frame.data, frame.len);
    int error = pub_send(p, msg);
    if (error) nng_msg_free(msg);
    pthread_mutex_lock(&p->lock);
    p->stats.frames_sent += !error;
    p->stats.bytes_sent += error ? 0 : frame.len;
    pthread_mutex_unlock(&p->lock);
    return translate(error);
}

/* --- links --- */

/* A connection began or ended; `slot` is its field in the link. nng may report a new connection before the end of the old one. `lock` is held. */
static void pipe_changed(struct link *l, nng_pipe *slot, nng_pipe pipe, nng_pipe_ev what, int fd) {
    if (what == NNG_PIPE_EV_ADD_POST) {
        l->interrupted = l->interrupted || slot->id != 0;
        *slot = pipe;
        *(slot == &l->pipe ? &l->fd : &l->pub_fd) = fd;
        if (is_up(l)) l->disconnected_since_ms = l->remade = 0;
        mark(l);
    } else if (slot->id == pipe.id) {
        slot->id = 0;
        l->interrupted = true;
        if (!l->disconnected_since_ms) l->disconnected_since_ms = mono_ms();
        bell_ring(&l->peers->finder.bell);
        mark(l);
    }
}

static void on_link(nng_pipe pipe, nng_pipe_ev what, void *arg) {
    struct link *l = arg;
    int fd = what == NNG_PIPE_EV_ADD_POST ? keepalive_start_pipe(pipe) : -1;
    pthread_mutex_lock(&l->peers->lock);
    pipe_changed(l, &l->pipe, pipe, what, fd);
    pthread_mutex_unlock(&l->peers->lock);
}

static void on_pub_link(nng_pipe pipe, nng_pipe_ev what, void *arg) {
    struct peers *p = arg;
    int dialer = nng_dialer_id(nng_pipe_dialer(pipe));
    int fd = what == NNG_PIPE_EV_ADD_POST ? keepalive_start_pipe(pipe) : -1;
    pthread_mutex_lock(&p->lock);
    for (struct link *l = p->links; l < p->links + PEER_LINKS; l++)
        if (dialer > 0 && l->peers && l->broadcasts && !l->closing && nng_dialer_id(l->pub_dialer) == dialer) pipe_changed(l, &l->pub_pipe, pipe, what, fd);
    pthread_mutex_unlock(&p->lock);
}

/* Writes an address in nng's form, "tcp://host:port". Returns false if it is malformed. */
static bool url_of(char url[URL_BYTES], const char *host, uint16_t port) {
    size_t len = strlen(host);
    if (len > TARGET_HOST_BYTES_MAX || strpbrk(host, "/?#@% \t\r\n[]")) return false;
    const char *form = strchr(host, ':') ? "tcp://[%s]:%u" : "tcp://%s:%u";
    return snprintf(url, URL_BYTES, form, len ? host : "0.0.0.0", (unsigned)port) < URL_BYTES;
}

/* Starts a dialler. *dialer is set before its first connection can begin. `control` is held. */
static int dial_with(struct link *l, nng_socket socket, const char *url, nng_dialer *dialer) {
    nng_dialer made;
    int error = nng_dialer_create(&made, socket, url);
    if (error) return error;
    (void)nng_dialer_set_bool(made, NNG_OPT_TCP_NODELAY, true);
    pthread_mutex_lock(&l->peers->lock);
    *dialer = made;
    pthread_mutex_unlock(&l->peers->lock);
    error = nng_dialer_start(made, NNG_FLAG_NONBLOCK);
    if (error) nng_dialer_close(made);
    return error;
}

/* A link whose name has no address gets no diallers. */
static int link_connect(struct link *l) {
    const char *ip = l->peers->targets[l - l->peers->links].ip;
    char url[URL_BYTES];
    if (!*ip) return 0;
    url_of(url, ip, l->port);
    int error = dial_with(l, l->socket, url, &l->dialer);
    if (error || !l->broadcasts) return error;
    error = dial_with(l, l->peers->pub, url, &l->pub_dialer);
    if (error) nng_dialer_close(l->dialer);
    return error;
}

/* If a new dialler fails to start, the watchdog tries again. */
static void link_reconnect(struct link *l) {
    nng_dialer_close(l->dialer);
    if (l->broadcasts) nng_dialer_close(l->pub_dialer);
    (void)link_connect(l);
}

/* Neither kind of socket receives anything, so the limit on received frames is 1 byte. */
static int set_options(nng_socket socket, nng_pipe_cb on_pipe, void *arg) {
    int error;
    if ((error = nng_socket_set_size(socket, NNG_OPT_RECVMAXSZ, 1)) ||
        (error = nng_socket_set_ms(socket, NNG_OPT_RECONNMINT, RECONNECT_MS_MIN)) ||
        (error = nng_socket_set_ms(socket, NNG_OPT_RECONNMAXT, RECONNECT_MS_MAX)) ||
        (error = nng_pipe_notify(socket, NNG_PIPE_EV_ADD_POST, on_pipe, arg)))
        return error;
    return nng_pipe_notify(socket, NNG_PIPE_EV_REM_POST, on_pipe, arg);
}

static int push_open(struct link *l) {
    int error = nng_push0_open(&l->socket);
    if (error) return error;
    if ((error = set_options(l->socket, on_link, l)) || (error = nng_aio_alloc(&l->aio, on_sent, l))) nng_close(l->socket);
    return error;
}

static int pub_open(struct peers *p) {
    int error = nng_pub0_open(&p->pub);
    if (error) return error;
    if ((error = nng_socket_set_int(p->pub, NNG_OPT_SENDBUF, (int)p->config.broadcast_frames_max)) || (error = set_options(p->pub, on_pub_link, p)) ||
        (error = nng_aio_alloc(&p->pub_aio, NULL, NULL)))
        nng_close(p->pub);
    else
        nng_aio_set_timeout(p->pub_aio, NNG_DURATION_ZERO);
    return error;
}

/* No callback runs any more when this returns. */
static void push_close(struct link *l) {
    if (l->broadcasts) nng_dialer_close(l->pub_dialer);
    nng_aio_stop(l->aio);
    nng_close(l->socket);
    nng_aio_free(l->aio);
    pthread_mutex_lock(&l->peers->lock);
    count_bytes(l->peers, QUEUE_LINKS, l->peers->link_bytes -= l->queue.bytes);
    pthread_mutex_unlock(&l->peers->lock);
    ring_fini(&l->queue);
}

static int64_t find_addresses(void *arg) {
    struct peers *p = arg;
    int64_t sleep_us = FINDER_IDLE_US;
    pthread_mutex_lock(&p->control);
    for (int i = 0; i < PEER_LINKS; i++) {
        pthread_mutex_lock(&p->lock);
        bool is_open = p->links[i].open, is_connected = p->links[i].pipe.id;
        pthread_mutex_unlock(&p->lock);
        if (!is_open) target_end_search(&p->targets[i]);
        else if (target_step(&p->targets[i], is_connected, &sleep_us)) link_reconnect(&p->links[i]);
    }
    pthread_mutex_unlock(&p->control);
    return sleep_us;
}

/* The first link with a name starts the thread. `control` is held. */
static bool wake_finder(struct peers *p) {
    p->has_finder = p->has_finder || stepper_start(&p->finder, find_addresses, p);
    bell_ring(&p->finder.bell);
    return p->has_finder;
}

/* Sets `open` last, since other threads may call peers_send from then on. */
enum status peers_dial(struct peers *p, int link, const char *host, uint16_t port, bool broadcasts) {
    assert(link >= 0 && link < PEER_LINKS);
    struct link *l = &p->links[link];
    char url[URL_BYTES];
    if (l->open || !*host || !port || !url_of(url, host, port)) return STATUS_ERR_INVALID;

    pthread_mutex_lock(&p->control);
    pthread_mutex_lock(&p->lock);
    *l = (struct link){.peers = p, .port = port, .broadcasts = broadcasts, .disconnected_since_ms = mono_ms()};
    memcpy(l->url, url, sizeof url);
    ring_init(&l->queue, p->config.send_frames_max);
    pthread_mutex_unlock(&p->lock);
    target_set(&p->targets[link], host, port);
    int error = p->targets[link].is_name && !wake_finder(p) ? NNG_ENOMEM : push_open(l);
    if (error) ring_fini(&l->queue);
    else if ((error = link_connect(l))) push_close(l);
    if (!error) {
        pthread_mutex_lock(&p->lock);
        l->open = true;
        mark(l); /* it may be connected already */
        pthread_mutex_unlock(&p->lock);
    }
    pthread_mutex_unlock(&p->control);
    return translate(error);
}

void peers_hangup(struct peers *p, int link) {
    assert(link >= 0 && link < PEER_LINKS);
    struct link *l = &p->links[link];
    pthread_mutex_lock(&p->control);
    pthread_mutex_lock(&p->lock);
    bool open = l->open;
    l->closing = true;
    while (l->starting) pthread_cond_wait(&p->started, &p->lock);
    pthread_mutex_unlock(&p->lock);
    if (open) push_close(l);
    pthread_mutex_lock(&p->lock);
    l->open = false;
    l->pub_pipe.id = l->pipe.id = 0;
    bool any = false;
    for (int i = 0; open && i < PEER_LINKS; i++) any = any || p->links[i].pub_pipe.id;
    pthread_mutex_unlock(&p->lock);
    pthread_mutex_lock(&p->broadcasting);
    if (open && !any) count_bytes(p, QUEUE_BROADCASTS, 0); /* no further broadcast may come to count them */
    pthread_mutex_unlock(&p->broadcasting);
    pthread_mutex_unlock(&p->control);
}

/* --- the watchdog --- */

static bool needs_new_dialler(struct peers *p, struct link *l) {
    pthread_mutex_lock(&p->lock);
    int64_t now = mono_ms();
    int64_t patience_ms = (int64_t)p->config.watchdog_ms << l->remade;
    bool waits = l->disconnected_since_ms && now - l->disconnected_since_ms >= patience_ms;
    bool due = l->open && waits;
    if (due) {
        l->remade += l->remade < REMADE_MAX;
        l->disconnected_since_ms = now;
        p->stats.diallers_remade++;
    }
    pthread_mutex_unlock(&p->lock);
    return due;
}

/* Lowers *sleep_ms if a connection may be dead before that. */
static bool has_dead_connection(struct peers *p, struct link *l, int64_t *sleep_ms) {
    pthread_mutex_lock(&p->lock);
    int64_t left_ms = min_i64(l->pipe.id ? keepalive_left_ms(l->fd) : INT64_MAX, l->pub_pipe.id ? keepalive_left_ms(l->pub_fd) : INT64_MAX);
    bool is_dead = l->open && !left_ms;
    pthread_mutex_unlock(&p->lock);
    if (left_ms) *sleep_ms = min_i64(*sleep_ms, left_ms);
    if (is_dead) log_line(LOG_WARNING, "the connection to %s has carried nothing for %d s; reconnecting", l->url, KEEPALIVE_DEAD_MS / 1000);
    return is_dead;
}

/* The watchdog's thread. */
static void *watch(void *arg) {
    struct peers *p = arg;
    int64_t sleep_ms;
    do {
        sleep_ms = p->config.watchdog_ms / 4 + 1;
        pthread_mutex_lock(&p->control);
        for (int i = 0; i < PEER_LINKS; i++) {
            if (!needs_new_dialler(p, &p->links[i]) && !has_dead_connection(p, &p->links[i], &sleep_ms)) continue;
            link_reconnect(&p->links[i]);
        }
        pthread_mutex_unlock(&p->control);
    } while (!bell_sleep(&p->stop, sleep_ms * 1000));
    return NULL;
}

/* --- open and close --- */

/* By default nng starts two threads per core for each of its tasks, which is too many. */
static void few_threads(void) {
    nng_init_set_parameter(NNG_INIT_NUM_TASK_THREADS, 2);
    nng_init_set_parameter(NNG_INIT_NUM_EXPIRE_THREADS, 1);
    nng_init_set_parameter(NNG_INIT_NUM_POLLER_THREADS, 1);
    nng_init_set_parameter(NNG_INIT_NUM_RESOLVER_THREADS, 1);
}

static bool config_is_sane(const struct peers_config *c) {
    return c->host && c->frame_bytes_max && c->send_frames_max && c->send_bytes_max >= c->frame_bytes_max &&
           c->broadcast_frames_max && c->broadcast_frames_max <= 8192 && c->recv_frames_max && c->recv_bytes_max && c->inbound_max && c->strangers_max && c->stranger_ms && c->watchdog_ms;
}

static struct inbound *open_inbound(struct peers *p, const struct peers_config *c, enum status *status) {
    struct inbound_config config = {.host = c->host, .ports = {c->ports.direct, c->ports.broadcast}, .one_port = c->one_port,
                                    .frame_bytes_max = c->frame_bytes_max,
                                    .connections_max = c->inbound_max, .strangers_max = c->strangers_max, .stranger_ms = c->stranger_ms, .take = on_received, .arg = p};
    return inbound_open(&config, status);
}

static struct peers *peers_new(const struct peers_config *config) {
    struct peers *p = mem_zero(1, sizeof *p);
    p->config = *config;
    p->config.host = NULL; /* the caller's */
    bell_init(&p->stop);
    bell_init(&p->finder.bell);
    pthread_cond_init(&p->started, NULL);
    pthread_cond_init(&p->quiet, NULL);
    pthread_cond_init(&p->room, NULL);
    lock_init(&p->lock, LOCK_PEERS);
    lock_init(&p->control, LOCK_PEERS_CONTROL);
    lock_init(&p->broadcasting, LOCK_PEERS_BROADCASTING);
    ring_init(&p->received, config->recv_frames_max);
    pub_limit_init(&p->pub_limit, config->broadcast_frames_max);
    return p;
}

static void peers_free(struct peers *p) {
    ring_fini(&p->received);
    pub_limit_fini(&p->pub_limit);
    if (p->pub_aio) nng_aio_free(p->pub_aio);
    pthread_mutex_destroy(&p->broadcasting);
    pthread_mutex_destroy(&p->control);
    pthread_mutex_destroy(&p->lock);
    pthread_cond_destroy(&p->started);
    pthread_cond_destroy(&p->quiet);
    pthread_cond_destroy(&p->room);
    bell_fini(&p->stop);
    bell_fini(&p->finder.bell);
    for (int i = 0; i < PEER_LINKS; i++) target_end_search(&p->targets[i]);
    mem_free(p);
}

static void stop_receiving(struct peers *p) {
    pthread_mutex_lock(&p->lock);
    p->closing = true;
    pthread_cond_signal(&p->room);
    pthread_mutex_unlock(&p->lock);
    if (p->inbound) inbound_close(p->inbound);
}

struct peers *peers_open(const struct peers_config *config, enum status *status) {
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    char url[URL_BYTES];
    *status = STATUS_ERR_INVALID;
    if (!config_is_sane(config) || !url_of(url, config->host, config->ports.direct)) return NULL;
    pthread_once(&once, few_threads);

    struct peers *p = peers_new(config);
    *status = STATUS_ERR_IO;
    if ((p->fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC)) < 0) goto no_fd;
    if (pub_open(p)) goto no_pub;
    if (!config->only_sends && !(p->inbound = open_inbound(p, config, status))) goto no_inbound;
    if (thread_start(&p->watchdog, watch, p)) return p;

    *status = STATUS_ERR_MEMORY;
    stop_receiving(p);
no_inbound:
    nng_close(p->pub);
no_pub:
    close(p->fd);
no_fd:
    peers_free(p);
    return NULL;
}

void peers_close(struct peers *p) {
    bell_ring(&p->stop);
    pthread_join(p->watchdog, NULL);
    if (p->has_finder) steppers_stop(&p->finder, 1);
    for (int i = 0; i < PEER_LINKS; i++) peers_hangup(p, i);
    nng_close(p->pub);
    stop_receiving(p);
    close(p->fd);
    peers_free(p);
}

void peers_count_in(struct peers *p, struct queues *queues) {
    pthread_mutex_lock(&p->broadcasting);
    pthread_mutex_lock(&p->lock);
    for (enum queue_kind kind = 0; kind < QUEUE_KIND_COUNT; kind++) count_bytes(p, kind, 0);
    p->queues = queues;
    pthread_mutex_unlock(&p->lock);
    pthread_mutex_unlock(&p->broadcasting);
}

struct peer_ports peers_ports(const struct peers *p) { return (struct peer_ports){inbound_port(p->inbound, 0), inbound_port(p->inbound, 1)}; }
int peers_fd(const struct peers *p) { return p->fd; }

void peers_stats(struct peers *p, struct peers_stats *stats) {
    pthread_mutex_lock(&p->lock);
    *stats = p->stats;
    pthread_mutex_unlock(&p->lock);
    struct inbound_stats inbound;
    inbound_stats(p->inbound, &inbound);
    stats->inbound = inbound.connections;
    stats->inbound_refused = inbound.refused;
    stats->strangers = inbound.strangers;
    stats->strangers_ended = inbound.strangers_ended;
}
