/* Runs the requests of a line of cases.txt on the pair. README.md has their syntax. */
#ifndef ANNEAL_TEST_COSTS_SCRIPT_H
#define ANNEAL_TEST_COSTS_SCRIPT_H

#include "net/engine/command.h"
#include "test/costs/pair.h"

struct sizes {
    size_t values, keys; /* elements of a large value; other keys */
};

struct outcome {
    struct cost cost; /* of the last request */
    char error[200];  /* empty: all went well */
};

void script_run(struct bytes script, struct sizes sizes, struct outcome *out);
/* The command of the last request; NULL if it has none. */
const struct command *script_command(struct bytes script);

#endif
