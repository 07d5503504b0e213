/* An object store that could not be opened, as when its mount or its credentials file is not there yet. A node with data of its own starts
 * with it anyway. Each request tries to open the store, and is REFUSED with the reason until that works. One thread at a time may use it. */
#ifndef ANNEAL_PERSIST_STORE_REOPEN_POSIX_H
#define ANNEAL_PERSIST_STORE_REOPEN_POSIX_H

#include "persist/store/options.h"

/* Takes the options, and leaves them {0}. */
struct store store_open_on_demand(struct store_options *options);

#endif
