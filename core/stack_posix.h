/* The stack size of all threads. Its default depends on `ulimit -s` and on the C library (128 kB in musl), but a script can use 3 MB. */
#ifndef ANNEAL_CORE_STACK_POSIX_H
#define ANNEAL_CORE_STACK_POSIX_H

#define STACK_BYTES (8U << 20) /* address space; only pages in use take memory */

/* Runs a program's main function with at least this stack, and gives it to all later threads, also those of nng and libcurl.
 * Returns the exit code, or ends the process with it. */
int stack_run_main(int (*run)(int argc, char **argv), int argc, char **argv);

#endif
