/* Lets the thread that sends a frame also run nng's completion callbacks: see "Linker wraps" in net/README.md.
 *
 * Callbacks of operations that end at once are collected between the two calls below. All other callbacks run in nng's threads. */
#ifndef ANNEAL_NET_PEERS_ENDINGS_NNG_H
#define ANNEAL_NET_PEERS_ENDINGS_NNG_H

/* Until endings_run, this thread may begin operations of nng, but must not wait for one. */
void endings_collect(void);
/* Runs the callbacks. No lock may be held that they take. */
void endings_run(void);

#endif
