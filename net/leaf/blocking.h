/* The timeouts of BLPOP, XREAD with BLOCK and their variants. An offline leaf keeps these commands waiting, since libraries repeat them
 * after a lost connection, but pass an error on to the application. */
#ifndef ANNEAL_NET_LEAF_BLOCKING_H
#define ANNEAL_NET_LEAF_BLOCKING_H

#include "net/engine/command.h"

/* 0: the command does not wait for items, or its timeout is invalid. A command without a limit gets many years. */
int64_t blocking_timeout_us(const struct command *c, const struct bytes *argv, size_t argc);

#endif
