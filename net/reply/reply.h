/* Commands append their replies to a buffer with these functions, in the protocol of their client: RESP2 or RESP3
 * (https://redis.io/docs/reference/protocol-spec). A command says once what its reply is, and both protocols follow:
 *
 *                          RESP2                   RESP3
 *     resp_map             *4 a 1 b 2              %2 a 1 b 2
 *     resp_set             *2 a b                  ~2 a b
 *     resp_pairs           *4 a 1 b 2              *2 *2 a 1 *2 b 2
 *     resp_named           *2 *2 a 1 *2 b 2        %2 a 1 b 2
 *     resp_double          $3 2.5                  ,2.5
 *     resp_text            $5 lines                =9 txt:lines
 *     resp_null            $-1                     _
 *     resp_null_array      *-1                     _
 *     resp_boolean         :1                      #t
 *     resp_big_number      $3 123                  (123
 *
 * All other replies are the same in both. */
#ifndef ANNEAL_NET_REPLY_H
#define ANNEAL_NET_REPLY_H

#include "core/bytes.h"

/* Sets the protocol for the replies that this thread writes from now on. request.c calls it before the commands of each client. Threads begin with RESP2. */
void resp_speak(bool resp3);

/* Limits one buffer of this thread. Once `grow` has refused, the functions below may leave out anything, so the reply must be replaced.
 * Its first RESP_SHORT_BYTES always fit. engine/reply_limit.h uses this. */
struct resp_guard {
    struct buf *out; /* NULL: none is limited */
    size_t start;    /* of the reply */
    bool (*grow)(struct buf *out, size_t more);
    void *arg;
    size_t claimed; /* bytes that `grow` has counted */
    bool is_refused;
    bool writes; /* the reply is that of a transaction or script that writes */
};
#define RESP_SHORT_BYTES (16u << 10)
extern _Thread_local struct resp_guard resp_guard;
bool resp_grow(struct buf *out, size_t more);
/* buf_reserve and buf_put_bytes under that limit, for parts of a reply that may be long. */
static inline bool resp_reserve(struct buf *out, size_t more) { return out->cap - out->len >= more || resp_grow(out, more); }
static inline void resp_put(struct buf *out, struct bytes bytes) {
    if (resp_reserve(out, bytes.len)) buf_put_bytes(out, bytes);
}
void resp_take_over(struct buf *out, struct buf *from); /* appends a reply and empties *from; a long one is not copied if out is empty */

/* CR and LF in texts of statuses and errors become spaces, since they would end the reply. */
void resp_status(struct buf *out, const char *text);
void resp_error(struct buf *out, const char *text); /* begins with a code: "ERR no such key" */
void resp_errorf(struct buf *out, const char *format, ...) __attribute__((format(printf, 2, 3))); /* of at most 511 bytes */
void resp_error_taken(struct buf *out, struct buf *text);                                         /* frees the text */
void resp_integer(struct buf *out, int64_t value);
void resp_bulk(struct buf *out, struct bytes bytes);
void resp_bulk_integer(struct buf *out, int64_t value);
void resp_double(struct buf *out, struct bytes digits); /* "inf" is a number, too */
void resp_text(struct buf *out, struct bytes lines);    /* for people to read, as INFO */
void resp_verbatim(struct buf *out, const char *format, struct bytes text); /* the same in another format, of three letters, such as "mkd" */
void resp_boolean(struct buf *out, bool is);
void resp_big_number(struct buf *out, const char *digits);
void resp_null(struct buf *out);
void resp_null_array(struct buf *out);
void resp_array(struct buf *out, size_t count); /* `count` replies follow */
void resp_set(struct buf *out, size_t count);   /* the same, in no order */
void resp_map(struct buf *out, size_t count);   /* `count` keys follow, each with its value */
void resp_push(struct buf *out, size_t count);  /* an array in RESP2; a message that is no reply in RESP3 */
/* One key of a map, with its value. */
void resp_field(struct buf *out, const char *name, struct bytes value);
void resp_field_integer(struct buf *out, const char *name, int64_t value);
static inline void resp_field_str(struct buf *out, const char *name, const char *value) { resp_field(out, name, bytes_str(value)); }
/* `count` pairs follow, in their order. Each one begins with resp_pair, and has two replies. */
void resp_pairs(struct buf *out, size_t count);
void resp_pair(struct buf *out);
/* `count` names follow, each with its value. Each one begins with resp_name. */
void resp_named(struct buf *out, size_t count);
void resp_name(struct buf *out, struct bytes name);

/* These read complete replies that a node has written. */
int64_t reply_take_line(struct bytes *reply);         /* takes a line such as "*2" or "17", and returns its number */
struct bytes reply_take_element(struct bytes *reply); /* takes a string, integer or null, with its header */
struct bytes reply_take_text(struct bytes *reply);    /* takes a bulk string, and returns it without its header */
static inline bool reply_is_error(struct bytes reply) { return reply.len && reply.data[0] == '-'; }
/* An error's code is its first word, such as TRYAGAIN. Callers branch only on the code, since the other words may change. */
bool error_has_code(struct bytes error, const char *code); /* `error` has no leading '-' */
bool reply_has_code(struct bytes reply, const char *code); /* false if the reply is not an error */

#endif
