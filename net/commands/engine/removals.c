#include "net/commands/engine/removals.h"

#include "core/minmax.h"

#define TIME_MS_MAX ((INT64_C(1) << 51) - 1) /* so that an expiry fits the numbers of a leaf's link */
#define SOON_MS 1000                         /* some libraries end a session by EXPIRE key 1 */

static int64_t expiry_in(const struct call *call, enum removes unit, size_t at) {
    int64_t time;
    if (at >= call->argc || !bytes_to_i64(call->argv[at], &time) || (unit == REMOVES_BY_EXPTIME && !time)) return EXPIRY_NEVER;
    int64_t scale = unit == REMOVES_AFTER_MS || unit == REMOVES_AT_MS ? 1 : 1000;
    if (time > TIME_MS_MAX / scale) return EXPIRY_NEVER;
    int64_t ms = max_i64(time, 0) * scale;
    return unit == REMOVES_AT_S || unit == REMOVES_AT_MS ? ms : call->now_ms + ms;
}

int64_t call_expiry_ms(const struct call *call) {
    static const char *const options[] = {
        [REMOVES_AFTER_S] = "ex", [REMOVES_AFTER_MS] = "px", [REMOVES_AT_S] = "exat", [REMOVES_AT_MS] = "pxat"};
    if (call->command->removes != REMOVES_BY_OPTION) return expiry_in(call, call->command->removes, 2);
    for (enum removes unit = REMOVES_AFTER_S; call->argc > 2 && unit <= REMOVES_AT_MS; unit++)
        if (bytes_is(call->argv[2], options[unit])) return expiry_in(call, unit, 3);
    return EXPIRY_NEVER;
}

bool call_removes(const struct call *call, const struct key_use *use) {
    enum removes how = call->command->removes;
    if (how == REMOVES_BY_FLAGS) return use->flags & (USE_DELETE | USE_MOVES) || call->command->flags & COMMAND_SCRIPT;
    return how == REMOVES_ALWAYS || call_expiry_ms(call) <= call->now_ms + SOON_MS;
}
