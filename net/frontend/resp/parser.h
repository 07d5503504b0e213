/* Reads requests in the Redis protocol, which are the same in RESP2 and RESP3 (https://redis.io/docs/reference/protocol-spec). Sans-I/O.
 *
 * The caller keeps the bytes that a client sent, and passes all of them to each call until resp_take says that they are done with. The
 * parser remembers how far it has read, so small fragments cost no more than large ones:
 *
 *     [ returned commands | command in progress ... ]
 *     0                   start      pos            in.len
 *
 * Arguments point into these bytes, or into the parser for an inline command. They are valid until the bytes move or resp_next is called
 * again. Lengths are checked before memory is reserved for them. After RESP_ERROR nobody can tell where the next request begins, so
 * reply with the error and close the connection. One thread at a time. */
#ifndef ANNEAL_NET_RESP_PARSER_H
#define ANNEAL_NET_RESP_PARSER_H

#include "core/bytes.h"
#include "net/clients/limits.h"

enum resp_result { RESP_MORE, RESP_COMMAND, RESP_ERROR };

struct resp_span {
    size_t at, len;
};

/* Callers set only `limits`, which must outlive the parser, and `stranger`. */
struct resp_parser {
    const struct request_limits *limits;
    bool stranger;         /* the client needs a password and has not given it: smaller limits apply */
    size_t start, pos;     /* offsets in the input */
    size_t scan;           /* no line end in [pos, scan) */
    size_t args_left;      /* of an array in progress; 0 between commands */
    bool in_bulk;          /* the length of an argument was read, and its bytes come next */
    size_t bulk_len;       /* that length */
    struct resp_span *spans; /* relative to start, or to text for an inline command */
    struct bytes *argv;
    size_t argc, cap;
    struct buf text; /* arguments of an inline command, without their quotes */
    char error[80];
};

void resp_init(struct resp_parser *p, const struct request_limits *limits);
void resp_fini(struct resp_parser *p);

/* Reads the next request. RESP_COMMAND: it is in *argv and *argc, which is at least 1. RESP_MORE: its end has not arrived yet.
 * RESP_ERROR: p->error explains it. */
enum resp_result resp_next(struct resp_parser *p, struct bytes in, const struct bytes **argv, size_t *argc);
/* Looks ahead in a pipeline. If a whole array with at most `most` arguments and short lengths begins at *pos, stores the arguments, moves *pos
 * behind it, and returns how many they are. Returns 0 if anything else is there. */
size_t resp_peek(struct bytes in, size_t *pos, struct bytes *argv, size_t most);
/* Takes the next request as resp_peek has read it, up to `end`. False: it may exceed a limit, so resp_next must read it. */
bool resp_accept(struct resp_parser *p, size_t end, size_t argc);
/* Frees the memory for arguments, unless a request is in progress. */
void resp_shrink(struct resp_parser *p);
/* Returns how many bytes at the front belong to returned commands. The caller must drop these before it calls resp_next again. */
size_t resp_take(struct resp_parser *p);

#endif
