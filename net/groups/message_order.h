/* Keeps a message of PUBLISH behind the writes that its node has answered before it, in any group.
 *
 *     publisher's node      b1 (took the write)      b2 (serves the reads)      subscriber's node
 *     SET -----------------> replicates ------------>
 *     <--- WROTE token, reply
 *     PUBLISH: tokens, message ------------------------------------------------> holds the message
 *                                                    <-------------------------- AWAIT token
 *                                                    STALE, REACHED -----------> delivers it
 *
 * A token (gossip/services/tokens.c) stands for all writes that a node has applied. Only a node with subscribers waits, and only for the
 * nodes that it reads from. So the publisher never waits, and a far region delays no near subscriber.
 *
 * sent_messages.c is the publisher's end, and held_messages.c the subscriber's. Threads: any, with any locks held, unless noted. */
#ifndef ANNEAL_NET_GROUPS_MESSAGE_ORDER_H
#define ANNEAL_NET_GROUPS_MESSAGE_ORDER_H

#include "gossip/services/post_order.h"
#include "net/routing/forwarding/protocol.h"
#include "net/groups/group.h"

struct group_token {
    struct group_id group;
    struct gossip_token token;
    int64_t noted_us;
    uint64_t stream, await_id; /* identify the AWAIT that was sent for this token */
};
/* The newest token of each process. A full table drops its oldest one. Starts as {0}. */
struct group_tokens {
    struct group_token *at;
    size_t count;
};
void group_tokens_put(struct group_tokens *all, const struct group_token *t);
void group_tokens_expire(struct group_tokens *all, int64_t oldest_us); /* an empty table holds no memory */
int64_t message_patience_us(const struct node *node);                  /* the wait for a token whose node is unreachable */

struct sent_messages *sent_messages_new(struct host *host);
void sent_messages_free(struct sent_messages *m);
void sent_messages_tick(struct sent_messages *m); /* no lock may be held */
struct gossip_token sent_messages_own_token(struct sent_messages *m);
void sent_messages_note_write(struct sent_messages *m, const struct group_id *group, const struct gossip_token *token);
void sent_messages_add(struct sent_messages *m, const struct post *post);
void sent_messages_end_command(struct sent_messages *m, const struct session *s);

struct held_messages *held_messages_new(struct host *host); /* this and the next two functions need all locks released */
void held_messages_free(struct held_messages *m);
bool held_messages_step(struct held_messages *m); /* true: messages wait, so call it again soon */
void held_messages_note_reached(struct held_messages *m, uint64_t await_id);
void held_messages_note_early(struct held_messages *m); /* messages are about to be delivered without their writes */

/* Lets clients read their own writes, and those that messages have announced, when a route begins or turns to another node.
 *
 * The node keeps the newest token of each process whose writes its clients know of. A new stream sends those of its group as AWAIT, right
 * behind HELLO. The serving node (serving.c) answers WELCOME when it has their writes, or cannot get them any more.
 *
 * Threads: any, with any locks held. */

/* The ids of these AWAIT items. REQUIRED: the route can go back to the token's node, so a node that is partitioned from it must
 * not take the stream. */
enum { AWAIT_IF_REACHABLE, AWAIT_REQUIRED };

struct seen_writes *seen_writes_new(void);
void seen_writes_free(struct seen_writes *w);
void seen_writes_note(struct host *h, const struct group_id *group, const struct gossip_token *token);
void seen_writes_put(const struct route_link *link, struct buf *out);

#endif
