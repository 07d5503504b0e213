/* Aborts the program when a thread breaks the order of core/lock_order.h. The Makefile links it by LOCKS_WRAPPED. */
#ifndef ANNEAL_SIM_LOCKS_CHECKER_H
#define ANNEAL_SIM_LOCKS_CHECKER_H

/* Forgets the locks of this thread: a simulated process has died while it held them. */
void lock_checker_forget(void);

#endif
