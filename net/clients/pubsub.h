/* Pub/sub: which clients have subscribed to which channels, and messages to them.
 *
 *     PUBLISH on node A -> pubsub_publish -> subscribers on A
 *                                         -> gossip_post -> node B: its subscribers
 *
 * With groups, the node's own gossip takes a message to its group, and the mesh takes it to the others. When gossip has lost
 * a message for good, the clients that should have got it are disconnected.
 *
 * Messages reach the clients through their outboxes (outbox.h), so a slow client delays nobody, and is disconnected if too many wait.
 * They are in RESP2, and begin with '*'. For clients that speak RESP3, resp/client.c makes a '>' of it.
 *
 * Threads: a lock guards the subscribers of all channels. */
#ifndef ANNEAL_NET_CLIENTS_PUBSUB_H
#define ANNEAL_NET_CLIENTS_PUBSUB_H

#include "core/bytes.h"
#include "gossip/gossip.h"

enum subject { SUBJECT_CHANNEL, SUBJECT_PATTERN, SUBJECT_SHARD_CHANNEL };
#define SUBJECTS 3 /* also the length of session->shown.subscribed */

struct host;
struct session;
struct subscriber; /* the subscriptions of one client; session->subscriber is NULL until its first one */
struct channels;   /* all of a host */

struct channels *channels_new(struct host *host); /* from now on it gets the messages of other nodes */
void channels_free(struct channels *c);           /* free the sessions first */

/* Sends the message to the subscribers on this node, and to the other nodes. *receivers: how many subscribers there were here.
 * ERR_TOO_LARGE: nobody gets it, since other nodes would not take it. `by` and `is_nested`: see routing_post. */
enum status pubsub_publish(struct host *h, const struct post *post, struct session *by, bool is_nested, uint64_t *receivers) MUST_CHECK;

/* Sends the message to the subscribers on this node only, and returns how many there were. */
uint64_t pubsub_tell(struct channels *c, const struct post *post);

/* For the client's own thread. They return false if nothing has changed. */
bool pubsub_subscribe(struct session *s, enum subject subject, struct bytes name);
bool pubsub_unsubscribe(struct session *s, enum subject subject, struct bytes name);
void pubsub_leave(struct session *s); /* ends all subscriptions */
void pubsub_free(struct session *s);  /* the session ends */
/* Returns one of the names that the client has subscribed to, the latest, or {0} if there is none. */
struct bytes pubsub_latest(const struct session *s, enum subject subject);
bool pubsub_is_subscribed(const struct session *s); /* to anything. Any thread */

/* A message has arrived in the client's outbox. False: drop it, since the client has unsubscribed after it was sent. */
bool pubsub_accepts(struct session *s, struct bytes message);

/* Calls `visit` for each name that has subscribers, with the lock held. */
void pubsub_each(struct channels *c, enum subject subject, void (*visit)(void *arg, struct bytes name), void *arg);
/* Calls `visit` for each subscription, with the lock held. */
void pubsub_review(struct channels *c, void (*visit)(void *arg, struct session *s, enum subject subject, struct bytes name), void *arg);
uint64_t pubsub_subscribers(struct channels *c, enum subject subject, struct bytes name);
uint64_t pubsub_names(struct channels *c, enum subject subject); /* how many have subscribers */

size_t pubsub_bytes(const struct session *s); /* of a subscriber, as if no other client had its channels */

#endif
