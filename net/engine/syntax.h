/* Turns the description of a command's arguments, as people read it, into the tree that COMMAND DOCS returns:
 *
 *     key value [NX | XX] [EX seconds | PX milliseconds]
 *     key field value [field value ...]
 *     (ON | OFF) [LIMIT offset count]
 *
 * A word in lower case is an argument. A word in capitals is typed as it is, and the arguments right behind it belong to it. [ ] is
 * optional, ( | ) is a choice, and `x [x ...]`, `x ...` or `(x | y) ...` means once or more. */
#ifndef ANNEAL_NET_COMMANDS_SYNTAX_H
#define ANNEAL_NET_COMMANDS_SYNTAX_H

#include "core/bytes.h"

/* Appends an array with a map for each argument. The text must be correct: test/unit/net_command_table.c checks those of all commands. */
void syntax_reply(const char *syntax, struct buf *out);

#endif
