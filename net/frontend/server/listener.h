/* Where clients connect, and how their bytes travel. A server takes a table of listeners (server.h). Each names a protocol, which gives the
 * bytes their meaning, and a kind of connection, which carries them. sockets_posix.h has two such kinds.
 *
 * Every connection has a non-blocking socket, which the server accepts and watches. All else goes through the functions of its kind:
 *
 *     open, handshake until it is done, read and write, close
 *
 * Only one thread at a time calls them for a connection, but not always the same one. */
#ifndef ANNEAL_NET_FRONTEND_SERVER_LISTENER_H
#define ANNEAL_NET_FRONTEND_SERVER_LISTENER_H

#include <sys/socket.h>

#include "net/frontend/server/protocol.h"

struct listener {
    const char *address; /* in the form of its kind; only read while the server opens */
    uint16_t port;       /* 0: any free one, which server_port returns */
    const struct protocol *protocol;
    const struct connection_kind *kind;
    void *settings; /* for the kind, such as certificates; must outlive the server */
    int backlog;
    _Atomic int keepalive_s; /* 0: none */
};

/* The part of a connection that its kind sees. The server sets the first two fields, and may move the struct after `open`. */
struct link {
    const struct listener *listener;
    int fd;
    void *state;              /* owned by the connection kind */
    bool wants_write;         /* handshake or read cannot go on until the socket takes bytes; it is called again then */
    bool is_local;            /* the client is on this machine */
    char peer[56], local[56]; /* addresses of the client, and of the server as the client sees it */
};

enum handshake { HANDSHAKE_DONE, HANDSHAKE_WAITS, HANDSHAKE_FAILED };

struct connection_kind {
    /* Appends listening sockets (int) to fds, and sets l->port. Returns false on failure, with errno. The server closes the sockets. */
    bool (*listen)(struct listener *l, struct buf *fds);
    void (*open)(struct link *link, const struct sockaddr_storage *peer);
    /* May be NULL. The handshake must end within linger_ms. Until then the client has no session, and does not count for clients_max. */
    enum handshake (*handshake)(struct link *link);
    /* Like recv and send. After EAGAIN, write gets the same bytes again, maybe more, and maybe at another address. */
    ssize_t (*read)(struct link *link, void *data, size_t len);
    ssize_t (*write)(struct link *link, const void *data, size_t len);
    /* May be NULL. True if read would return buffered bytes that polling the socket does not show. */
    bool (*pending)(const struct link *link);
    /* Returns the written bytes that are not acknowledged, which reveals a slow reader. */
    int (*unacked)(const struct link *link);
    /* Closes the socket, and frees the state. `cut`: unsent replies remain, and the client should notice that. */
    void (*close)(struct link *link, bool cut);
    size_t state_bytes; /* approximate memory per connection */
};

#endif
