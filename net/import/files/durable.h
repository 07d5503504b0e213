/* Waits until a crash cannot lose the loaded keys. They are then on the peers, and on the disk, or without one in the object
 * store. Sans-I/O. */
#ifndef ANNEAL_NET_IMPORT_FILES_DURABLE_H
#define ANNEAL_NET_IMPORT_FILES_DURABLE_H

#include "net/import/apply.h"

/* Returns false if the disk has failed (see import_last_error), or the node stops. */
bool import_await_durable(struct applier *a) MUST_CHECK;

#endif
