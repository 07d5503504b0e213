/* A client thread, as seen by work that it does besides serving its connections. */
#ifndef ANNEAL_NET_CLIENTS_THREAD_PORT_H
#define ANNEAL_NET_CLIENTS_THREAD_PORT_H

#include <stdbool.h>

struct thread_port {
    void (*wake)(void *arg); /* makes the thread step its work soon. Any thread, with any locks held */
    /* For a step that takes long: a new thread takes this one's place, and steps the same work, until come_back. False: nothing has
     * changed. Both are NULL in the simulator. */
    bool (*step_aside)(void *arg);
    void (*come_back)(void *arg);
    void *arg;
};

#endif
