/* Replicates cluster-wide state between groups: scripts, libraries, users, purges and the order of databases (global_facts.h).
 *
 * A command writes the hidden keys of its own group, and waits for no other. Its node then sends the **news** to one node of each other
 * group, which writes them there. News may be lost. So about every second each node asks a node of another group for the facts that differ.
 *
 * Sans-I/O. Threads: one thread calls global_state_step, with no lock held. Any thread may call the others, with any locks held. */
#ifndef ANNEAL_NET_GROUPS_GLOBAL_STATE_H
#define ANNEAL_NET_GROUPS_GLOBAL_STATE_H

#include "net/node/mailbox.h"
#include "net/groups/global_facts.h"

struct global_state;

/* Needs node->mesh. Call it before the node loads its data. */
struct global_state *global_state_new(struct node *node);
void global_state_free(struct global_state *c); /* NULL is allowed; no shard may be locked */
void global_state_wake_by(struct global_state *c, struct waker waker);

/* Returns when it is due again, in mono_us. `may_write` is false until the node has loaded its data and has those of its group. */
int64_t global_state_step(struct global_state *c, bool may_write);

/* Sends the facts that stamps_note_* have packed. `c` may be NULL. */
void global_state_tell(struct global_state *c, struct bytes news);

/* Appends this node's recent news, or the received ones `of_others`, after position *since, which starts as 0. Cheap if there is none. */
void global_state_recent(struct global_state *c, bool of_others, uint64_t *since, struct buf *out);
void global_state_receive(struct global_state *c, struct bytes facts); /* that precede a forwarded request. No shard may be locked */

/* False while a node that has just started may lack users or purges of other groups. That ends when it has asked a node that had them
 * all, or one node of each other group that is up. It ends after GLOBAL_STATE_TIMEOUT_MS in any case, and after GLOBAL_STATE_BRIEF_MS if the node's
 * own data had facts of other groups. True for NULL. */
#define GLOBAL_STATE_TIMEOUT_MS 30000
#define GLOBAL_STATE_BRIEF_MS 1000
bool global_state_is_current(const struct global_state *c);

#endif
