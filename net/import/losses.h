/* Finds the nodes, of any group, that may have lost keys during an import: by an eviction, or by a restart. Sans-I/O. */
#ifndef ANNEAL_NET_IMPORT_LOSSES_H
#define ANNEAL_NET_IMPORT_LOSSES_H

#include "net/clients/host.h"

struct import_losses {
    struct host *host;
    int64_t began_us, ended_us;
    struct buf members; /* the members when the import began, as struct member_line */
    /* The result of the last import_losses_look. */
    struct buf text;     /* "; " and a clause for each node that may have lost keys */
    bool some_tell_none; /* a member has answered without its evictions, as 0.3.0 does */
};

void import_losses_init(struct import_losses *l, struct host *host);
void import_losses_fini(struct import_losses *l);
/* Call it after the import's last write, until it returns true. It waits some seconds for a member's answer. */
bool import_losses_look(struct import_losses *l);

#endif
