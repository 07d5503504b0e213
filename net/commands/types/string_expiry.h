/* The options EX, PX, EXAT and PXAT of the commands for strings and hash fields. */
#ifndef ANNEAL_NET_COMMANDS_STRING_EXPIRY_H
#define ANNEAL_NET_COMMANDS_STRING_EXPIRY_H

#include "net/engine/command.h"

struct expiry_unit {
    const char *word;
    bool seconds, absolute;
};
/* NULL if the word is none of these options. */
const struct expiry_unit *string_expiry_unit(struct bytes word);
/* Converts the time after the option to Unix time. False after an error. */
bool string_expiry_read(struct call *call, const struct expiry_unit *unit, struct bytes time, int64_t *at_ms);

#define STRING_EXPIRY_SYNTAX "EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds"

#endif
