/* Sends the messages of PUBLISH to other nodes, behind their client's writes (gossip/services/post_marks.h).
 *
 * The writes of a transaction or script are known only when it has unlocked its shards. So its messages wait in a queue until then, and
 * later ones behind them. The messages of a slow script are set aside, so that those of other clients pass.
 *
 * Threads: any, with any locks held, unless noted. routing_post and routing_end_command are here, too. */
#ifndef ANNEAL_NET_ROUTING_FORWARDING_MESSAGE_QUEUE_H
#define ANNEAL_NET_ROUTING_FORWARDING_MESSAGE_QUEUE_H

struct host;
struct session;

struct message_queue *message_queue_new(struct host *host);
void message_queue_free(struct message_queue *m);
void message_queue_tick(struct message_queue *m); /* no lock may be held */
void message_queue_release(struct session *s);    /* its command has ended */
/* Later messages of this node wait for the client's writes so far. No other thread may run a command of this client. */
void message_queue_mark_writes(struct session *s);
void message_queue_end_batch(struct session *s); /* with groups, the messages of all clients wait for a write at a home */

#endif
