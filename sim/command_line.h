/* The options of anneal-sim, and the command that replays a seed. */
#ifndef ANNEAL_SIM_COMMAND_LINE_H
#define ANNEAL_SIM_COMMAND_LINE_H

#include "sim/world/swarm.h"

struct command_line {
    uint64_t seed, seeds;
    int64_t memory_mb; /* 0: the limit follows from the size of the run */
    struct swarm given;
    bool verbose, shrink, speed, stop, progress, show, tally, draws;
    const char *watch;
};

/* False: print the usage and run nothing. *help is true if --help was given, and false if an option was wrong. */
bool command_line_read(int argc, char **argv, struct command_line *line, bool *help);
int command_line_usage(int code);
void command_line_replay(uint64_t seed, const struct swarm *given);

/* shrink.c: prints the command with the smallest settings that it finds with which the first seed still fails. Each try runs in its own
 * process, since it may crash or hang. Returns the exit code. */
int shrink(const struct command_line *line, bool (*fails)(const struct command_line *line, void *arg), void *arg);

#endif
