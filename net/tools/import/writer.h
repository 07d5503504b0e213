/* The client by which an import writes. Its commands pass the gate as all others do, so they are logged and reach the peers. It has all
 * rights, may write while the node loads, and is in no list of clients. Sans-I/O; one thread at a time. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_WRITER_H
#define ANNEAL_NET_TOOLS_IMPORT_WRITER_H

#include "net/frontend/server/request.h"

struct writer {
    struct session session;
    struct import_hints hints;
    struct worker worker;
    struct turn turn;
    bool in_turn;
    struct buf reply;
    /* Sleeps for a moment while a command waits, as for CLIENT PAUSE. False: the command is given up, and gets an error. */
    bool (*rest)(void *arg);
    void *arg;
    size_t rests; /* calls of `rest` for the last command that waited */
};

/* The writer must not move in memory. */
void writer_init(struct writer *w, struct host *host, struct counts *counts, bool (*rest)(void *arg), void *arg);
void writer_fini(struct writer *w);
/* Returns the reply in RESP2, which is valid until the next command. call->command may be NULL. */
struct bytes writer_call(struct writer *w, struct call *call);
#define WRITER_RUN(w, ...)                                                                                                                 \
    writer_call(w,                                                                                                                         \
                &(struct call){.argv = (struct bytes[]){__VA_ARGS__}, .argc = sizeof(struct bytes[]){__VA_ARGS__} / sizeof(struct bytes)})
/* Passes the writes to the write-ahead log and the peers. Call it before the thread sleeps. */
void writer_flush(struct writer *w);

#endif
