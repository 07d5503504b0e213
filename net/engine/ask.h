/* Which calls need the gate's step for ask-peers (ask.c). That option has a default, so the other calls must find out in a few instructions.
 *
 * GET runs its handler first. Only if that misses a key which the option covers, its reply is taken back, and the call passes the gate again. */
#ifndef ANNEAL_NET_ENGINE_ASK_H
#define ANNEAL_NET_ENGINE_ASK_H

#include "core/hot.h"
#include "net/clients/session.h"
#include "net/engine/command.h"

static inline bool ask_is_on(const struct node *node) {
    return atomic_load_explicit(&node->farthest_peer, memory_order_relaxed) && atomic_load_explicit(&node->asks, memory_order_relaxed);
}

static inline bool ask_has_far_peers(const struct node *node) {
    return atomic_load_explicit(&node->farthest_peer, memory_order_relaxed) == PEER_FAR && ask_is_on(node);
}

#define ASK_NEW_MS_MOST 16000 /* more than the time for which ask_is_new holds */

/* ask_is_new in fewer instructions. It may err towards true. */
static inline __attribute__((always_inline)) bool ask_may_be_new(const struct call *call) {
    const uint8_t *key = call->argv[1].data;
    if (unlikely(call->first_ref.name.data != key) && call->first_key != key) return true;
    return recent_has(&call->node->new_keys, call->first_ref.hash, call->now_ms, ASK_NEW_MS_MOST);
}

/* A key that exists may be outdated if a far peer has just created it, or if a question for it is under way. A leaf may have seen the key
 * in an earlier answer, so its read must ask before monotonic.h finds that write missing. */
static inline __attribute__((always_inline)) bool ask_trusts_hit(const struct call *call) {
    const struct session *s = call->session;
    if (!s || s->wait.reason || s->lookahead || s->dependencies || call->has_missed) return false;
    return atomic_load_explicit(&call->node->farthest_peer, memory_order_relaxed) == PEER_NEAR || !ask_may_be_new(call);
}

/* SET key value, perhaps with EX or PX. */
static inline bool is_plain_set(const struct call *call) {
    if (call->command->asks_when != ASKS_BY_OPTION) return false;
    if (call->argc != 5) return call->argc == 3;
    int letter = call->argv[3].len ? call->argv[3].data[0] | ' ' : 0;
    return letter == 'e' || letter == 'p';
}

bool ask_may_cover(const struct call *call);                         /* false: the option covers none of its keys */
bool ask_covers(const struct call *call, const struct key_use *use); /* the key has a rule. The call has a session */

static inline __attribute__((always_inline)) bool ask_applies(const struct call *call) {
    if (likely(!ask_is_on(call->node))) return false;
    if (call->command->asks_when == ASKS_AFTER_MISS && ask_trusts_hit(call)) return false;
    return !is_plain_set(call) && ask_may_cover(call);
}

/* The home has run this ordered write for a client of that member, where the client's next writes run. */
void ask_note_forwarded(const struct call *call, uint64_t node);

/* For a handler that has not found its key, and has not begun its reply. True: the call will run again, so this miss does not count. */
bool ask_takes_miss(const struct call *call);
/* For the gate, after a handler that has left call->shown. True: the reply is taken back, and the call must pass the gate again. */
bool ask_takes_reply_back(struct call *call);

#endif
