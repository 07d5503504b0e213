/* anneal-server --init (README.md). */
#ifndef ANNEAL_NET_TOOLS_INIT_INIT_POSIX_H
#define ANNEAL_NET_TOOLS_INIT_INIT_POSIX_H

#include "core/config.h"

/* Takes the arguments after --init, and ends the process. */
_Noreturn void init_run(struct config *config, int argc, char **argv);

#endif
