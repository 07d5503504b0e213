/* Digests say whether a node loads Redis's files, or keeps its clients waiting for a member that does (net/tools/import/files/peers_posix.h).
 * Any thread; all functions take the lock of gossip. */
#ifndef ANNEAL_GOSSIP_REPLICATION_FILE_LOADS_H
#define ANNEAL_GOSSIP_REPLICATION_FILE_LOADS_H

#include "core/bytes.h"

enum file_load { FILE_LOAD_NONE, FILE_LOAD_RUNS, FILE_LOAD_AWAITED };

struct gossip;
void gossip_tell_file_load(struct gossip *g, enum file_load state);
bool gossip_loads_files(struct gossip *g);                                /* this node reports FILE_LOAD_RUNS */
bool gossip_peer_tells_file_load(struct gossip *g, enum file_load state); /* a peer that is not down reports this state */
/* Returns the node whose load is unfinished, or 0. `last` is the previous result. It stays until that node says otherwise or is gone. */
uint64_t gossip_follow_loader(struct gossip *g, uint64_t last);
/* Appends which load this node waits for, and what an operator can do. False: no load is known. */
bool gossip_describe_file_load(struct gossip *g, struct buf *out);

#endif
