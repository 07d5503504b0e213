/* XADD with IDMP or IDMPAUTO: a stream remembers the latest messages of each producer, so that one which is sent again is not added twice.
 * Functions that return bool return false after they appended an error, unless they say otherwise. */
#ifndef ANNEAL_NET_COMMANDS_PRODUCER_H
#define ANNEAL_NET_COMMANDS_PRODUCER_H

#include "net/commands/types/stream.h"

/* The options as the client gave them. */
struct message_name {
    struct bytes producer; /* empty: neither option was given */
    struct bytes message;  /* empty: IDMPAUTO, so the fields name the message */
};
/* True if argv[at] is one of the options, with enough arguments. Appends no error. */
bool producer_is_option(const struct call *call, size_t at);
/* Reads the option at argv[*at], and moves on to its last argument. */
bool producer_read_option(struct call *call, size_t *at, struct message_name *name);

struct message {
    uint64_t producer, hash;
};
/* The fields of the entry begin at argv[fields]. */
struct message producer_message(const struct call *call, const struct stream *s, const struct message_name *name, size_t fields);
/* True if the stream remembers the message; *id is then that of its entry. Appends no error. */
bool producer_recall(const struct call *call, const struct stream *s, struct message m, struct stream_id *id);
/* Records the message, and reopens the stream. Call it before the entry is written. */
void producer_remember(struct call *call, struct stream *s, struct message m, struct stream_id id);

#endif
