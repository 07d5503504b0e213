/* The CPU quota and the memory limit of control groups, in made-up trees of /proc and /sys. */
#define _GNU_SOURCE /* nftw */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "core/cores_posix.h"
#include "test/unit/remove_tree.h"

static char root[64];

static int make_root(void **state) { return (void)state, !mkdtemp(strcpy(root, "/tmp/anneal-cores-XXXXXX")); }
static int remove_root(void **state) { return (void)state, !remove_tree(root); }

static void put(const char *name, const char *text) {
    char path[256];
    snprintf(path, sizeof path, "%s/%s", root, name);
    for (char *slash = path + strlen(root) + 1; (slash = strchr(slash, '/')); *slash++ = '/') {
        *slash = 0;
        mkdir(path, 0700);
    }
    FILE *file = fopen(path, "we");
    assert_non_null(file);
    fputs(text, file);
    fclose(file);
}

static void the_least_quota_of_a_group_and_its_parents_counts(void **state) {
    (void)state;
    assert_int_equal(os_quota_cores(root), UINT_MAX);
    put("proc/self/cgroup", "0::/pods/one\n");
    put("sys/fs/cgroup/pods/one/cpu.max", "max 100000\n");
    assert_int_equal(os_quota_cores(root), UINT_MAX);
    put("sys/fs/cgroup/pods/one/cpu.max", "400000 100000\n");
    assert_int_equal(os_quota_cores(root), 4);
    put("sys/fs/cgroup/pods/cpu.max", "250000 100000\n");
    assert_int_equal(os_quota_cores(root), 3);
    put("sys/fs/cgroup/cpu.max", "1000 100000\n");
    assert_int_equal(os_quota_cores(root), 1);
}

static void a_container_of_v1_has_its_group_at_the_top(void **state) {
    (void)state;
    put("proc/self/cgroup", "5:cpuset:/other\n4:cpuacct,cpu:/docker/abc\n0::/\n");
    put("sys/fs/cgroup/cpu/other/cpu.cfs_quota_us", "50000\n");
    put("sys/fs/cgroup/cpu/other/cpu.cfs_period_us", "50000\n");
    put("sys/fs/cgroup/cpu/cpu.cfs_period_us", "50000\n");
    put("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n");
    assert_int_equal(os_quota_cores(root), UINT_MAX);
    put("sys/fs/cgroup/cpu/cpu.cfs_quota_us", "100000\n");
    assert_int_equal(os_quota_cores(root), 2);
}

static void malformed_files_limit_nothing(void **state) {
    (void)state;
    const char *texts[] = {"", "5", "5 0", "x y", "-5 -5", "99999999999999999999999 1"};
    put("proc/self/cgroup", "\nno colon\n1:\n0::\n");
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        put("sys/fs/cgroup/cpu.max", texts[i]);
        assert_int_equal(os_quota_cores(root), UINT_MAX);
    }
}

static void the_least_memory_limit_of_a_group_and_its_parents_counts(void **state) {
    (void)state;
    put("proc/self/cgroup", "0::/pods/one\n");
    put("sys/fs/cgroup/pods/one/memory.max", "max\n");
    assert_int_equal(os_quota_bytes(root), UINT64_MAX);
    put("sys/fs/cgroup/pods/memory.max", "8589934592\n");
    assert_int_equal(os_quota_bytes(root), 8589934592);
    put("sys/fs/cgroup/pods/one/memory.high", "4096\n");
    assert_int_equal(os_quota_bytes(root), 4096);
    put("proc/self/cgroup", "4:cpu:/other\n3:memory:/docker/abc\n0::/\n");
    put("sys/fs/cgroup/memory/other/memory.limit_in_bytes", "1\n");
    put("sys/fs/cgroup/memory/docker/memory.limit_in_bytes", "9223372036854771712\n");
    put("sys/fs/cgroup/memory/memory.limit_in_bytes", "536870912\n");
    assert_int_equal(os_quota_bytes(root), 536870912);
}

int main(void) {
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_least_quota_of_a_group_and_its_parents_counts, make_root, remove_root),
        cmocka_unit_test_setup_teardown(a_container_of_v1_has_its_group_at_the_top, make_root, remove_root),
        cmocka_unit_test_setup_teardown(malformed_files_limit_nothing, make_root, remove_root),
        cmocka_unit_test_setup_teardown(the_least_memory_limit_of_a_group_and_its_parents_counts, make_root, remove_root),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
