/* Chooses among the cases of a unit test. The linker puts this function in front of cmocka's own.
 *
 *     CASES='a_key_expires *_after_a_restart' build/test/unit/NAME      runs these
 *     CASES=list build/test/unit/NAME                                   prints all names */
#include <fnmatch.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

__typeof__(_cmocka_run_group_tests) __real__cmocka_run_group_tests, __wrap__cmocka_run_group_tests;

static bool is_among(const char *name, const char *patterns) {
    char pattern[256];
    for (int used; sscanf(patterns, "%255s%n", pattern, &used) == 1; patterns += used)
        if (!fnmatch(pattern, name, 0)) return true;
    return false;
}

int __wrap__cmocka_run_group_tests(const char *group, const struct CMUnitTest *const all, const size_t count, CMFixtureFunction setup,
                                   CMFixtureFunction teardown) {
    const char *patterns = getenv("CASES") ? getenv("CASES") : "*";
    struct CMUnitTest chosen[count];
    size_t chosen_count = 0;
    for (size_t i = 0; i < count; i++) {
        if (!strcmp(patterns, "list")) puts(all[i].name);
        else if (is_among(all[i].name, patterns)) chosen[chosen_count++] = all[i];
    }
    return chosen_count ? __real__cmocka_run_group_tests(group, chosen, chosen_count, setup, teardown) : 0;
}
