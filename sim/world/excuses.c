#include "sim/world/excuses.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>

#define X(name) [EXCUSE_##name] = #name,
static const char *const names[EXCUSE_COUNT] = {EXCUSES(X)};
#undef X

static unsigned long long uses[EXCUSE_COUNT]; /* a process has one run at a time */

bool excuse(enum excuse which, bool applies) {
    uses[which] += applies;
    return applies;
}

void excuses_reset(void) { memset(uses, 0, sizeof uses); }

void excuses_print(bool with_unused) {
    for (int i = EXCUSE_NONE + 1; i < EXCUSE_COUNT; i++) {
        if (!uses[i] && !with_unused) continue;
        printf("excused: ");
        for (const char *c = names[i]; *c; c++) putchar(*c == '_' ? '-' : tolower(*c));
        printf(" %llu\n", uses[i]);
    }
}
