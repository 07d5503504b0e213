/* A session that works for a leaf's client is logged in as the leaf's upstream user. The client's own user and the leaf's rename-command
 * **restrict** it further, also in its scripts and at the destinations that it forwards to. */
#ifndef ANNEAL_NET_ROUTING_SERVING_RESTRICTIONS_H
#define ANNEAL_NET_ROUTING_SERVING_RESTRICTIONS_H

#include "net/clients/session.h"

struct restrictions {
    struct user *user; /* NULL: it may do all */
    struct buf rules;
    struct buf renames; /* in place of the host's; empty: those apply */
};

struct user *user_of_rules(struct bytes rules); /* invalid ACL rules allow nothing */
void restrictions_set(struct session *s, struct bytes rules, struct bytes renames);
void restrictions_copy(struct session *to, const struct session *from);
/* A forwarded request has the second user's rules behind those of the first. */
void restrictions_put_rules(const struct session *s, struct buf *rules);
struct bytes restrictions_take_rules(struct bytes *rules);
void restrictions_free(struct restrictions *r); /* may be NULL */

#endif
