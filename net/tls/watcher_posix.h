/* The thread that checks for renewed certificates. It polls, since inotify sees neither NFS nor a symbolic link that is swapped further up
 * the path. */
#ifndef ANNEAL_NET_TLS_WATCHER_POSIX_H
#define ANNEAL_NET_TLS_WATCHER_POSIX_H

#include <stdint.h>

struct tls_watcher;

/* Calls `check` after pause_s, and again after the seconds that it returns. A pause of 0 is infinite. Returns NULL if no thread can be
 * started. */
struct tls_watcher *tls_watcher_open(int64_t pause_s, int64_t (*check)(void *arg), void *arg);
/* Ends the current pause. Any thread. */
void tls_watcher_wake(struct tls_watcher *w);
void tls_watcher_close(struct tls_watcher *w);

#endif
