/* Looks into the object store itself. A process that died may have stored writes that it told no peer and no judge of. */
#ifndef ANNEAL_SIM_JUDGES_STREAMS_H
#define ANNEAL_SIM_JUDGES_STREAMS_H

#include "sim/judges/run.h"

/* True if the node has applied all writes that segments have, and no abandoned upload is still on its way. */
bool streams_are_read(struct run *r, uint32_t index);

#endif
