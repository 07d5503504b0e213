/* RENAME, RENAMENX and COPY with keys in two groups. The client's node sends the steps of rename_steps.h on the client's own routes, so
 * they follow its earlier writes, and WAIT and tokens cover them.
 *
 *   source:  READ ........ READ ................. DELETE
 *   target:        WRITE ........ WRITE, AWAIT ........... RELEASE
 *
 * Both keys stay reserved until the source is deleted, so the command is atomic for the clients of those two nodes. Two such commands, or
 * one and a slot migration, could wait for each other. So the second key is awaited only briefly; then both are released for a retry. */
#ifndef ANNEAL_NET_ROUTING_CROSS_GROUP_CROSS_RENAME_H
#define ANNEAL_NET_ROUTING_CROSS_GROUP_CROSS_RENAME_H

#include "net/engine/command.h"

bool cross_rename_has_begun(const struct session *s);
/* Begins or continues the command. False: requests are pending; park the client, and call it again with their replies.
 * If a key is going to the voters, it may end without a reply and set `*must_restart`. With NULL there, the command gets TRYAGAIN. */
bool cross_rename_advance(struct call *call, bool *must_restart) MUST_CHECK;

#endif
