/* Reads a dump or an AOF into the node. In the import's thread; on failure import_last_error says why. */
#ifndef ANNEAL_NET_TOOLS_IMPORT_FILES_READ_POSIX_H
#define ANNEAL_NET_TOOLS_IMPORT_FILES_READ_POSIX_H

#include "net/tools/import/files/find_posix.h"
#include "net/tools/import/importer_posix.h"

struct reading;
struct reading *reading_new(struct importer *importer, struct redis_files *files);
void reading_free(struct reading *r);
/* Checks all files, and writes nothing, since writes reach the peers and cannot be taken back. */
bool reading_prepare(struct reading *r) MUST_CHECK;
/* Writes the keys. The first write comes at once. */
bool reading_fill(struct reading *r) MUST_CHECK;

#endif
