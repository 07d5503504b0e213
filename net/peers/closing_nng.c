/* Closes a PUSH connection once more, when all its callbacks have ended: see "Linker wraps" in net/README.md.
 * nng calls the wrapped function for each new connection, to get the functions of its protocol. */
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#define PROTOCOL_PUSH 0x50

/* Laid out as nni_proto_pipe_ops of nng 1. */
struct pipe_functions {
    size_t pipe_bytes;
    void (*others[3])(void);
    void (*close)(void *pipe);
    void (*stop)(void *pipe);
};

const struct pipe_functions *__real_nni_sock_proto_pipe_ops(void *socket);
uint16_t nni_sock_proto_id(void *socket);
const struct pipe_functions *__wrap_nni_sock_proto_pipe_ops(void *socket);

typedef void pipe_function(void *pipe);
static pipe_function *_Atomic push_close, *_Atomic push_stop;

/* GCC reads a pointer that is called directly as if it were not atomic. */
static void stop_and_close(void *pipe) {
    atomic_load (&push_stop)(pipe);
    atomic_load (&push_close)(pipe);
}

const struct pipe_functions *__wrap_nni_sock_proto_pipe_ops(void *socket) {
    static _Thread_local struct pipe_functions fixed; /* the caller copies it */
    const struct pipe_functions *own = __real_nni_sock_proto_pipe_ops(socket);
    if (nni_sock_proto_id(socket) != PROTOCOL_PUSH) return own;
    push_close = own->close;
    push_stop = own->stop;
    fixed = *own;
    fixed.stop = stop_and_close;
    return &fixed;
}
