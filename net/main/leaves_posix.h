/* Serves a member's leaves on its client threads, with one further thread as their timer (net/leaf/member/leaves.h). */
#ifndef ANNEAL_NET_MAIN_LEAVES_POSIX_H
#define ANNEAL_NET_MAIN_LEAVES_POSIX_H

#include "net/main/start_posix.h"

bool leaves_thread_open(struct app *a);
void leaves_thread_hand_over(struct app *a); /* says goodbye, and waits briefly until the leaves have gone */
void leaves_thread_stop(struct app *a);      /* after the clients' connections are closed */
void leaves_thread_free(struct app *a);      /* when no other thread runs */

#endif
