/* SIGHUP: the log file is reopened, and the files of keys and secrets are read again. A thread of its own does that, so it works while
 * the node loads its data, and a slow file holds up no gossip. */
#ifndef ANNEAL_NET_MAIN_RELOAD_POSIX_H
#define ANNEAL_NET_MAIN_RELOAD_POSIX_H

#include "net/main/start_posix.h"

struct reloader;

/* SIGHUP must be blocked in all threads. Needs the node and the host. Returns NULL if no thread can be started. */
void reloader_note_options(struct app *app); /* call it before any option is changed */
struct reloader *reloader_open(struct app *app);
void reloader_close(struct reloader *r);

#endif
