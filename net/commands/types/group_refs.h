/* Removes entries to which consumer groups refer: KEEPREF, DELREF and ACKED. */
#ifndef ANNEAL_NET_COMMANDS_GROUP_REFS_H
#define ANNEAL_NET_COMMANDS_GROUP_REFS_H

#include "net/commands/types/stream.h"

enum refs {
    REFS_UNSAID, /* no option given: acts as REFS_KEEP */
    REFS_KEEP,   /* the entry stays pending */
    REFS_DELETE, /* the entry is removed from all pending lists */
    REFS_ACKED,  /* the entry is removed only if all groups have read and acknowledged it */
};
#define REFS_SYNTAX "[KEEPREF | DELREF | ACKED]"

/* Parses KEEPREF, DELREF or ACKED. Returns false for other words, and if *refs is already set. */
bool refs_take(struct bytes word, enum refs *refs);
/* Trims with REFS_DELETE or REFS_ACKED: removes at most `most` of the first `among` entries. Returns how many. */
uint64_t refs_trim(struct call *call, struct stream *s, enum refs refs, uint64_t among, uint64_t most);

#endif
