/* Memory that runs out in simulated processes.
 *
 * core/mem.h never returns NULL: an allocation that is refused ends the process. So a node whose memory runs out crashes, and that may
 * happen anywhere in its code: in the middle of a command, a join, or a write to the disk.
 *
 * Each allocation of a process is registered, so that all its memory can be freed after such an end. Its locks are in that memory, and go
 * with it. Allocations of the simulator itself are not registered. Where code of a process calls the simulator, memory_switch(NULL)
 * says so.
 *
 * While any `struct memory` exists, it replaces the allocator below core/mem.h. One thread. */
#ifndef ANNEAL_SIM_MEMORY_H
#define ANNEAL_SIM_MEMORY_H

#include <stdbool.h>
#include <stdint.h>

struct memory; /* the memory of one process */
struct memory *memory_new(void);
void memory_free(struct memory *m); /* the process must have freed everything */

/* Runs code of a process. Calls must not be nested. False: the process ended inside the code, because an allocation was refused or
 * memory_end was called. None of its code may run again, not even to clean up; call memory_give_back. If `m` is NULL, the code runs as
 * the simulator's, and no allocation is refused. */
bool memory_run(struct memory *m, void (*code)(void *arg), void *arg);
/* From now on, allocations belong to `m`, or to the simulator (NULL). Returns the owner until now, to switch back to. */
struct memory *memory_switch(struct memory *m);
/* Refuses the allocation with this number, counted from now: 1 is the next one. 0: refuses none. */
void memory_arm(struct memory *m, uint64_t allocations);
void memory_spare(struct memory *m, bool spared); /* while spared, allocations are neither counted nor refused */
/* Ends the process whose code is running, as if an allocation were refused. */
_Noreturn void memory_end(void);
uint64_t memory_pieces(const struct memory *m); /* how many allocations the process has not freed */
uint64_t memory_bytes(const struct memory *m);  /* their sizes, as libc rounds them. Slow */
/* A function for struct relocator that moves every piece, and overwrites its old place. It is never refused, and the owner stays. */
void *memory_move(void *unused, void *piece);
/* Frees all that the process has. */
void memory_give_back(struct memory *m);

/* A snapshot of a process, as of a virtual machine. There is one at a time, and memory_revert ends it. */
void memory_save(const struct memory *m);
void memory_revert(struct memory *m);

#endif
