#include "net/users/rights.h"

#include "net/engine/traits.h"

_Static_assert(CATALOG_MAX >= COUNTED_COMMANDS, "each command has a bit");
#define CATEGORIES_MAX 32

static uint64_t categories[CATEGORIES_MAX][CATALOG_MAX / 64];

size_t catalog_count(void) { return command_count(); }
const char *catalog_name(size_t number) { return command_at(number)->name; }
bool catalog_is_family(size_t number) { return command_at(number)->flags & COMMAND_FAMILY; }

bool catalog_find(struct bytes name, size_t *number) {
    const struct command *c = command_named(name);
    if (c) *number = command_number(c);
    return c;
}

static void fill_categories(void) {
    for (size_t c = 0; traits_categories[c]; c++)
        for (size_t i = 0; i < command_count(); i++)
            categories[c][i / 64] |= (uint64_t)traits_has_category(command_at(i), bytes_str(traits_categories[c])) << i % 64;
}

bool catalog_category(struct bytes name, uint64_t members[CATALOG_MAX / 64]) {
    static pthread_once_t filled = PTHREAD_ONCE_INIT;
    size_t c = 0;
    pthread_once(&filled, fill_categories);
    while (traits_categories[c] && !bytes_is(name, traits_categories[c])) c++;
    if (traits_categories[c]) memcpy(members, categories[c], sizeof categories[c]);
    return traits_categories[c];
}
