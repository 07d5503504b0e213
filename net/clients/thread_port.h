/* The interface that a client thread offers to the background work that it runs between requests. */
#ifndef ANNEAL_NET_CLIENTS_THREAD_PORT_H
#define ANNEAL_NET_CLIENTS_THREAD_PORT_H

#include <stdbool.h>

struct thread_port {
    void (*wake)(void *arg); /* makes the thread step its work soon. Any thread, with any locks held */
    /* Before a long step: a new thread takes over this thread's work until come_back. Returns false if none did. Both are NULL in the
     * simulator. */
    bool (*step_aside)(void *arg);
    void (*come_back)(void *arg);
    void *arg;
};

#endif
