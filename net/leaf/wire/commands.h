/* The service LEAF_COMMANDS. A frame is a sequence of items. Each begins with its kind and the number of a session, which stands for one
 * client of the leaf. The leaf sends:
 *
 *   LIMITS   rules renames                 for all later requests: the ACL rules of the client's own user, or nothing if it may do all,
 *                                          and the leaf's rename-command (net/engine/renames.h)
 *   BATCH    flags window count request*   opens the session if it is new. All earlier requests of the session have their replies.
 *                                          With BATCH_NOLOOP, the client's number as a writer (messages.h) follows the flags
 *   RESUME                                 answers PAUSED, once the client has read its replies
 *   UNBLOCK  number with-error             CLIENT UNBLOCK
 *   END      unanswered                    the number is never used again. unanswered: the cost of a batch that may be on its way
 *
 *   request := number flags database request-tag watches count command*
 *   command := name argc argument*
 *
 * A request has one command, or those between MULTI and EXEC. `name` is that of a memcached command, else empty. `watches` counts the
 * client's active WATCH commands, so that EXEC fails if this session has not run them all. The member sends:
 *
 *   REPLY    rest bytes                    a piece of the next reply, which has `rest` more bytes
 *   SLOW     bytes                         ahead of a REPLY: (microseconds count argument*)*, the session's new entries of SLOWLOG
 *   CLOSES                                 ahead of a REPLY, after which the client is disconnected
 *   RESOLVED command                       the next request blocks, and this is its command with ids in place of $
 *   PAUSED                                 the replies since BATCH or RESUME fill the window
 *   LOST                                   a client's connection would close now. The leaf answers with END
 *   ENDED    unanswered                    answers an END whose `unanswered` is not 0
 *   PUSH     bytes                         the invalidation, in RESP3, of a key that a request with REQUEST_TRACKS has read
 *   BUDGET   request flight                with session 0: the most that a request may cost, and the long batches on their way */
#ifndef ANNEAL_NET_LEAF_WIRE_COMMANDS_H
#define ANNEAL_NET_LEAF_WIRE_COMMANDS_H

#include "net/leaf/wire/frames.h"

#define LEAF_CLIENTS_MAX 10000U /* open sessions of one leaf */
#define LEAF_RULES_BYTES_MAX (64U << 10)
#define LEAF_RENAMES_BYTES_MAX (16U << 10)

enum command_item { COMMANDS_LIMITS, COMMANDS_BATCH, COMMANDS_RESUME, COMMANDS_UNBLOCK, COMMANDS_END, COMMAND_ITEMS };
enum reply_item {
    COMMANDS_REPLY,
    COMMANDS_PAUSED,
    COMMANDS_LOST,
    COMMANDS_ENDED,
    COMMANDS_PUSH,
    COMMANDS_SLOW,
    COMMANDS_CLOSES,
    COMMANDS_RESOLVED,
    COMMANDS_BUDGET,
    REPLY_ITEMS
};
enum batch_flag { BATCH_RESP3 = 1, BATCH_NO_TOUCH = 2, BATCH_LOST_WRITES = 4, BATCH_NOLOOP = 8 };
enum request_flag { REQUEST_TRANSACTION = 1, REQUEST_TRACKS = 2 };

struct request_head {
    uint64_t number, flags, database, request_tag, watches, count;
};

struct commands_budget {
    uint64_t request_bytes, flight_bytes;
};

/* The arguments point into the frame. Starts as {0}, and may be reused; the owner frees `argv`. */
struct packed_command {
    struct bytes name, *argv;
    size_t argc, cap;
};

void commands_pack_item(struct buf *out, unsigned kind, uint64_t session);
void commands_pack_head(struct buf *out, const struct request_head *head);
struct request_head commands_unpack_head(struct unpacker *u);
void commands_pack_command(struct buf *out, struct bytes name, const struct bytes *argv, size_t argc);
bool commands_unpack_command(struct unpacker *u, size_t argc_max, struct packed_command *out);
size_t commands_cost(struct bytes request); /* estimates the request's memory on the member */
/* Compresses the arguments of the requests that are the last `bytes` of the frame. */
void commands_compress(struct buf *frame, size_t bytes);
/* True if a blocking read may depend on when it starts, as XREAD with $ does. */
bool commands_is_relative(const struct bytes *argv, size_t argc);

#endif
