/* anneal-server --check-config. It does not listen, dial, lock or write, so it may run beside a node. */
#ifndef ANNEAL_NET_MAIN_CHECK_POSIX_H
#define ANNEAL_NET_MAIN_CHECK_POSIX_H

#include "net/main/start_posix.h"

/* Removes --check-config from the arguments. Returns false if it is not among them. */
bool check_take_flag(int *argc, char **argv);
/* Needs the loaded options. Prints warnings and errors, and returns the exit code. */
bool check_owners(struct app *a); /* of the files in dir and ssd-dir; also for a start. False: a->error says why */
int check_config(struct app *a);

#endif
