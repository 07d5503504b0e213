/* How long keys have been unused on this node (net/clients/key_uses.h). */
#ifndef ANNEAL_NET_ENGINE_IDLE_H
#define ANNEAL_NET_ENGINE_IDLE_H

#include "net/engine/command.h"

/* The current call is not counted yet. The results mean nothing for a key that does not exist. Returns false if the node only now starts to
 * record uses; *ms is then 0. */
bool call_idle_ms(const struct call *call, const struct place *place, int64_t *ms, bool *was_read);

/* Records a use in place of the gate, for a write that did not read the key though its row says that it may. `is_new`: the value was
 * replaced, so it counts as unread. */
void call_note_write(struct call *call, struct bytes key, bool is_new);

/* The gate's step after the handler. */
void idle_finish(struct call *call, const struct description *d);

#endif
