/* Messages to clients that are no replies. Any thread may send them at any time. Pub/sub, MONITOR and client-side caching need this.
 *
 *     sender, any thread                           the client's thread
 *     m = message_new(bytes)
 *     outbox_send(a, m)   -> wake, if it sleeps ->  outboxes_deliver: bytes of m to client a
 *     outbox_send(b, m)                                               bytes of m to client b
 *     message_drop(m)
 *
 * Sending takes no lock, and never waits for the client, its thread or another sender. A message to many clients is stored once. A
 * client gets its messages in the order in which they were sent. If two threads send to two clients at the same time, the two may see a
 * different order.
 *
 * Memory. If more than bytes_max of messages wait for a client, it is disconnected, as Redis does at client-output-buffer-limit. Dropping
 * single messages would be worse: the client would not notice the gap.
 *
 * Lifetime. Outboxes are counted by reference, so one may outlive its client. For example, the list of a channel's subscribers keeps a
 * reference to each outbox, and drops it when outbox_send returns false. `struct outboxes` must outlive all sends. */
#ifndef ANNEAL_NET_CLIENTS_OUTBOX_H
#define ANNEAL_NET_CLIENTS_OUTBOX_H

#include <stdatomic.h>

#include "core/bytes.h"

/* The bytes of a message, in the form of a reply (reply.h). They do not change, and clients share them. Clients that speak RESP2 do not get
 * messages of the type that only RESP3 has (">2 ..."), unless they are redirected to them. Messages of channels begin with '*', and
 * clients that speak RESP3 get '>' instead. */
struct message;
struct message *message_new(struct bytes bytes); /* copies the bytes; the caller has one reference */
void message_count(struct message *m, atomic_size_t *bytes); /* adds its length there until it is freed. Before it is sent */
void message_drop(struct message *m);

struct outbox;
/* The outboxes of one thread in which messages wait. Starts as {0}, with wake and arg set. */
struct outboxes {
    struct outbox *_Atomic waiting;
    void (*wake)(void *arg); /* makes the thread call outboxes_deliver soon; called by any thread; may be NULL */
    void *arg;
};

struct outbox *outbox_new(struct outboxes *thread, void *client, size_t bytes_max); /* the caller has one reference */
void outbox_limit(struct outbox *o, size_t bytes_max); /* changes the limit. Any thread */
void outbox_keep(struct outbox *o);
void outbox_drop(struct outbox *o);
/* Sends a message. Returns false if the client is gone, or its outbox is full. The caller keeps its reference to m. Any thread. */
bool outbox_send(struct outbox *o, struct message *m);
void outbox_ring(struct outbox *o); /* sends an empty message, for a session with a next_protocol */

/* The client is gone: drops its messages. Must be called in the client's thread. */
void outbox_close(struct outbox *o);
void outbox_pause(struct outbox *o, bool paused); /* messages wait meanwhile. In the client's thread */
struct outbox_receiver {
    void (*message)(void *client, struct bytes message);
    void (*full)(void *client); /* the outbox was full; called once, after the messages that it took before */
};
/* Passes all messages that were sent before this call to the clients. Must be called in their thread. */
void outboxes_deliver(struct outboxes *thread, const struct outbox_receiver *to);
void outbox_deliver(struct outbox *o, const struct outbox_receiver *to); /* the same for one client */
/* Call it after the thread has ended, and when no other thread sends any more. */
void outboxes_fini(struct outboxes *thread);

#endif
