/* Passes SCRIPT KILL and FUNCTION KILL on to the nodes that run this node's forwarded requests. The thread that reads those requests may be
 * running the script itself. So each question has a stream of its own, which is answered in the callback of gossip.
 *
 *   question := is-function
 *   answer   := enum kill_result */
#ifndef ANNEAL_NET_ROUTING_FORWARDING_SCRIPT_KILL_H
#define ANNEAL_NET_ROUTING_FORWARDING_SCRIPT_KILL_H

#include "net/clients/scripts.h"
#include "net/engine/command.h"

void script_kill_listen(struct host *h);
void script_kill_stop_listening(struct host *h);
/* Kills slow scripts here and at all destinations. False: the client is parked, and its handler must call again. */
bool script_kill_everywhere(struct call *call, bool is_function, enum kill_result *out);

#endif
