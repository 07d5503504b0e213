/* An **inquiry** puts an operator's question, such as ANNEAL KEY, to all reachable nodes. Gossip does not read questions or answers: see
 * gossip_config.answer. Any thread, with no shard locked. */
#ifndef ANNEAL_GOSSIP_SERVICES_INQUIRIES_H
#define ANNEAL_GOSSIP_SERVICES_INQUIRIES_H

#include "core/bytes.h"

struct gossip;
struct inquiry;
struct inquiry *gossip_inquire(struct gossip *g, struct bytes question);
/* Moves the new answers to *answers, each as a node id and a text (core/pack.h). Returns true if all nodes have answered. */
bool gossip_inquiry_collect(struct gossip *g, struct inquiry *q, struct buf *answers);
void gossip_inquiry_free(struct gossip *g, struct inquiry *q);

#endif
