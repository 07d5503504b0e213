/* How many cores and how much memory this process may use. */
#ifndef ANNEAL_CORE_CORES_POSIX_H
#define ANNEAL_CORE_CORES_POSIX_H

#include <stdint.h>

/* Those of its affinity, or fewer if a control group limits its processor time. At least 1. */
unsigned os_cores(void);
/* The least CPU quota of the process's control groups (v1 and v2) and of their parents, rounded up to whole cores; UINT_MAX: there is
 * none. `root` stands before /proc and /sys. */
unsigned os_quota_cores(const char *root);

/* The memory of the machine, or less if a control group limits it. */
uint64_t os_memory_bytes(void);
/* The least memory limit of those control groups. Without one it is far more than a machine has. */
uint64_t os_quota_bytes(const char *root);

#endif
