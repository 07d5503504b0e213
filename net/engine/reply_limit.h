/* Limits a reply to maxmemory-clients while it is built, or to script-memory-max if a script gets it.
 *
 * The reply's buffer asks before it grows (struct resp_guard), so handlers need not know. A command whose reply does not fit still runs to
 * its end, and the reply is then replaced by an error. If it has written, the error says so, and the connection closes. */
#ifndef ANNEAL_NET_ENGINE_REPLY_LIMIT_H
#define ANNEAL_NET_ENGINE_REPLY_LIMIT_H

#include "net/engine/command.h"

#include "core/hot.h"

bool reply_limit_grow(struct buf *out, size_t more);
void reply_limit_settle(struct call *call);

/* Each call with a session runs between reply_limit_begin and reply_limit_end. */
static inline void reply_limit_begin(struct call *call) {
    resp_guard = (struct resp_guard){.out = call->out, .start = call->out->len, .grow = reply_limit_grow, .arg = call};
}
static inline void reply_limit_end(struct call *call) {
    resp_guard.out = NULL;
    if (unlikely(resp_guard.claimed || resp_guard.is_refused)) reply_limit_settle(call);
}

/* Returns the maximum length of the call's reply, for commands that measure it first or collect it elsewhere. */
size_t reply_limit_bytes(const struct call *call);
void reply_limit_refuse(const struct call *call, uint64_t bytes); /* `bytes`: the length that the reply would have */

/* Counts memory that a handler is about to allocate besides its reply, and adds it to *work, which starts as 0. False: it does not fit, and
 * the error was appended. A transaction or script that writes is not refused, since it would be left half done. */
bool reply_limit_reserve(struct call *call, size_t *work, size_t bytes) MUST_CHECK;
void reply_limit_release(const struct call *call, size_t work);

#endif
