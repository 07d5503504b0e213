/* A connection to a source that speaks RESP. After a function has failed, dial.error says why. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_LINK_POSIX_H
#define ANNEAL_NET_TOOLS_IMPORT_LINK_POSIX_H

#include "net/tools/import/dial.h"

struct link_owner {
    void (*waits)(void *arg, bool begins); /* called before and after each call that may block */
    bool (*goes_on)(void *arg);            /* asked after each wait */
    const atomic_bool *stops;              /* ends connecting and sending */
    struct config *config;
    void *arg;
};

/* The caller sets `owner` and `silence_s`, and zeroes the other fields. */
struct link {
    const struct link_owner *owner;
    int silence_s; /* timeout for a silent source */
    bool is_open;
    struct dial dial;
    struct buf in, out;
    size_t taken; /* bytes of `in` consumed */
    int64_t heard_us, spoke_us;
};

bool link_open(struct link *l, const struct source_url *url) MUST_CHECK; /* connects and logs in */
void link_close(struct link *l);                                         /* call it after a failure too */
bool link_fail(struct link *l, const char *why, struct bytes detail);    /* returns false */

/* Queues a command: the words, and then `last` unless it is NULL. */
void link_put(struct link *l, const char *words, const struct bytes *last);
bool link_flush(struct link *l) MUST_CHECK;
ssize_t link_receive(struct link *l, int wait_ms) MUST_CHECK; /* how many bytes came, or -1 */
struct bytes link_unread(const struct link *l);

/* These send the queued commands first. The returned texts are valid until the next receive. */
bool link_read_line(struct link *l, struct bytes *line) MUST_CHECK; /* not empty, and without CRLF */
struct link_reply {
    char type; /* the RESP type byte. The elements of an array follow as separate replies */
    struct bytes text;
};
bool link_read(struct link *l, struct link_reply *reply) MUST_CHECK;
bool link_ask(struct link *l, const char *words, struct link_reply *reply) MUST_CHECK;

#endif
