#define _GNU_SOURCE /* sched_getaffinity */
#include "core/cores_posix.h"

#include <limits.h>
#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/minmax.h"

#define CORES_MAX 8192 /* the limit of Linux */

/* Reads the first two numbers of a file. Missing numbers and "max" give 0. */
static void read_numbers(const char *mount, const char *group, const char *name, long long out[2]) {
    char path[PATH_MAX], text[64] = "", *rest = text;
    FILE *file = (size_t)snprintf(path, sizeof path, "%s%s/%s", mount, group, name) < sizeof path ? fopen(path, "re") : NULL;
    if (file && !fgets(text, sizeof text, file)) *text = 0;
    if (file) fclose(file);
    for (int i = 0; i < 2; i++) out[i] = strtoll(rest, &rest, 10);
}

static uint64_t cores_of(const char *mount, const char *group, bool is_v2) {
    long long quota[2], period[2];
    read_numbers(mount, group, is_v2 ? "cpu.max" : "cpu.cfs_quota_us", quota);
    if (!is_v2) read_numbers(mount, group, "cpu.cfs_period_us", period);
    long long period_us = is_v2 ? quota[1] : period[0];
    if (quota[0] <= 0 || period_us <= 0 || quota[0] / period_us >= CORES_MAX) return UINT64_MAX;
    return (uint64_t)((quota[0] - 1) / period_us + 1);
}

static uint64_t bytes_in(const char *mount, const char *group, const char *name) {
    long long limit[2];
    read_numbers(mount, group, name, limit);
    return limit[0] > 0 ? (uint64_t)limit[0] : UINT64_MAX;
}

/* Beyond memory.high the kernel all but stops a process that cannot swap. */
static uint64_t memory_of(const char *mount, const char *group, bool is_v2) {
    if (!is_v2) return bytes_in(mount, group, "memory.limit_in_bytes");
    return min_u64(bytes_in(mount, group, "memory.max"), bytes_in(mount, group, "memory.high"));
}

struct controller {
    const char *name;
    uint64_t (*quota_of)(const char *mount, const char *group, bool is_v2); /* UINT64_MAX: the cgroup has no limit */
};

/* In a container the cgroup's folder is often mounted as the root, so folders that do not exist are skipped. */
static uint64_t quota_upwards(struct controller c, const char *mount, char *group, bool is_v2) {
    uint64_t quota = c.quota_of(mount, group, is_v2);
    for (char *slash; (slash = strrchr(group, '/'));) {
        *slash = 0;
        quota = min_u64(quota, c.quota_of(mount, group, is_v2));
    }
    return quota;
}

static bool is_among(const char *name, const char *controllers) {
    size_t len = strlen(name);
    for (const char *at = controllers; (at = strstr(at, name)); at++)
        if ((at == controllers || at[-1] == ',') && (at[len] == ',' || !at[len])) return true;
    return false;
}

/* A line is "0::/group" in v2, and "4:cpu,cpuacct:/group" in v1. */
static uint64_t quota_of_line(struct controller c, const char *root, char *line) {
    char mount[PATH_MAX], *controllers = strchr(line, ':'), *group = controllers ? strchr(++controllers, ':') : NULL;
    if (!group) return UINT64_MAX;
    *group++ = 0;
    group[strcspn(group, "\n")] = 0;
    if (*controllers && !is_among(c.name, controllers)) return UINT64_MAX;
    snprintf(mount, sizeof mount, "%s/sys/fs/cgroup/%s", root, *controllers ? c.name : "");
    return quota_upwards(c, mount, group, !*controllers);
}

static uint64_t least_quota(struct controller c, const char *root) {
    char line[PATH_MAX];
    uint64_t quota = UINT64_MAX;
    snprintf(line, sizeof line, "%s/proc/self/cgroup", root);
    FILE *file = fopen(line, "re");
    while (file && fgets(line, sizeof line, file)) quota = min_u64(quota, quota_of_line(c, root, line));
    if (file) fclose(file);
    return quota;
}

unsigned os_quota_cores(const char *root) { return (unsigned)min_u64(UINT_MAX, least_quota((struct controller){"cpu", cores_of}, root)); }
uint64_t os_quota_bytes(const char *root) { return least_quota((struct controller){"memory", memory_of}, root); }

uint64_t os_memory_bytes(void) { return min_u64((uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE), os_quota_bytes("")); }

unsigned os_cores(void) {
    cpu_set_t sets[CORES_MAX / CPU_SETSIZE];
    int allowed = sched_getaffinity(0, sizeof sets, sets) == 0 ? CPU_COUNT_S(sizeof sets, sets) : 1;
    return (unsigned)min_u64((unsigned)allowed, os_quota_cores(""));
}
