/* The tables of options: those of the server, and those of Redis that it does not have. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "net/options/options.h"

static void an_option_is_ours_or_foreign(void **state) {
    (void)state;
    struct config *config = options_new();
    for (size_t i = 0; i < redis_option_count; i++) {
        const struct config_foreign *f = &redis_options[i];
        for (size_t j = 0; j < OPTION_COUNT; j++) assert_string_not_equal(f->name, option_table[j].name);
        for (size_t j = 0; j < i; j++) assert_string_not_equal(f->name, redis_options[j].name);
        assert_true(f->treatment == CONFIG_IGNORED || f->treatment == CONFIG_ALIAS || *f->why);
        assert_int_equal(config_find(config, bytes_str(f->name), &(size_t){0}), f->treatment == CONFIG_ALIAS);
    }
    config_free(config);
}

int main(void) {
    const struct CMUnitTest tests[] = {cmocka_unit_test(an_option_is_ours_or_foreign)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
