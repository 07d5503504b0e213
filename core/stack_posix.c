#define _GNU_SOURCE /* pthread_setattr_default_np */
#include "core/stack_posix.h"

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

struct program {
    int (*run)(int argc, char **argv);
    int argc;
    char **argv;
    sigset_t blocked;
};

static int set_default_size(void) {
    pthread_attr_t attributes;
    pthread_attr_init(&attributes);
    int error = pthread_attr_setstacksize(&attributes, STACK_BYTES);
    if (!error) error = pthread_setattr_default_np(&attributes);
    pthread_attr_destroy(&attributes);
    return error;
}

/* Calls exit itself, since the first thread is gone after the fork of `daemonize`. */
static void *run_program(void *program) {
    const struct program *p = program;
    pthread_sigmask(SIG_SETMASK, &p->blocked, NULL);
    exit(p->run(p->argc, p->argv));
}

/* Runs the program in a new thread. The first thread only waits, and takes no signal. Returns only on failure. */
static int run_in_thread(struct program *p) {
    pthread_t thread;
    sigset_t all;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &p->blocked);
    int error = pthread_create(&thread, NULL, run_program, p);
    return error ? error : pthread_join(thread, NULL);
}

int stack_run_main(int (*run)(int argc, char **argv), int argc, char **argv) {
    struct rlimit limit;
    int error = set_default_size();
    if (!error && getrlimit(RLIMIT_STACK, &limit) == 0 && limit.rlim_cur >= STACK_BYTES) return run(argc, argv);
    if (!error) error = run_in_thread(&(struct program){.run = run, .argc = argc, .argv = argv});
    fprintf(stderr, "%s: cannot start a thread with a stack of %u MB: %s\n", argv[0], STACK_BYTES >> 20, strerror(error));
    return 1;
}
