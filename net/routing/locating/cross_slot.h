/* Counts the commands, transactions and scripts whose keys are in several slots, on any node, with or without groups. So an operator knows
 * what a second group would break before any slot moves. Decided keys belong to no group, and do not count.
 *
 * A request counts once, on its client's node. A script that spans slots only by keys outside KEYS counts where it runs. */
#ifndef ANNEAL_NET_ROUTING_LOCATING_CROSS_SLOT_H
#define ANNEAL_NET_ROUTING_LOCATING_CROSS_SLOT_H

#include "net/engine/command.h"

/* False if no call of the command can span slots. */
static inline bool cross_slot_concerns(const struct command *c) {
    return !command_specs(c)->only && (command_specs(c)->any || c->flags & COMMAND_EXECUTES);
}
void cross_slot_note(const struct call *request);
void cross_slot_note_forwarded_watch(const struct call *watch, bool is_first); /* is_first: the transaction's first WATCH */
void cross_slot_note_in_script(const struct call *call);

/* Appends the most frequent commands that would get CROSSSLOT, as "exec=20 sunionstore=3". Appends nothing if there are none. */
void cross_slot_report(const struct host *h, struct buf *out);
void cross_slot_put_info(const struct host *h, struct buf *out); /* a line for each command */
uint64_t cross_slot_total(const struct host *h, enum cross_slot_fate fate);

#endif
